//! The rows of the commands on streams. `kv/redis/commands/` executes them.

use super::prelude::*;

pub(super) const FAMILY: Family = Family { group: "stream", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("xadd", at_least(4), Anywhere, "write denyoom fast @write @stream @fast",
        &[key(0, Write)], invoke)
        .doc("XADD key [NOMKSTREAM] [MAXLEN|MINID [=|~] threshold [LIMIT n]] *|id field value [field \
              value ...]",
            "add an entry: its id"),
    command("xtrim", at_least(3), Anywhere, "write @write @stream @slow", &[key(0, Write)], invoke)
        .doc("XTRIM key MAXLEN|MINID [=|~] threshold [LIMIT n]", "remove the oldest entries: how many")
        .differs("`~` removes entries in blocks of 100."),
    command("xdel", at_least(2), Anywhere, "write fast @write @stream @fast", &[key(0, Write)], invoke)
        .doc("XDEL key id [id ...]", "remove entries: how many there were"),
    command("xsetid", at_least(2), Anywhere, "write denyoom fast @write @stream @fast",
        &[key(0, Write)], invoke)
        .doc("XSETID key id [ENTRIESADDED n] [MAXDELETEDID id]", "set the last id of a stream"),
    command("xlen", exactly(1), Anywhere, "readonly fast @read @stream @fast",
        &[key(0, Metadata)], invoke)
        .doc("XLEN key", "how many entries there are"),
    command("xrange", at_least(3), Anywhere, "readonly @read @stream @slow", &[key(0, Read)], invoke)
        .doc("XRANGE key first last [COUNT n]", "the entries in a range"),
    command("xrevrange", at_least(3), Anywhere, "readonly @read @stream @slow", &[key(0, Read)], invoke)
        .doc("XREVRANGE key last first [COUNT n]", "the same, newest first"),
    command("xread", at_least(3), Anywhere, "readonly blocking @read @stream @slow @blocking",
        &[found_by(streams, Read)], invoke)
        .doc("XREAD [COUNT n] [BLOCK ms] STREAMS key [key ...] id [id ...]",
            "the entries after an id, or wait"),
    command("xreadgroup", at_least(6), Anywhere, "write blocking @write @stream @slow @blocking",
        &[found_by(streams, ReadWrite)], invoke)
        .doc("XREADGROUP GROUP group consumer [COUNT n] [BLOCK ms] [NOACK] STREAMS key [key ...] id \
              [id ...]",
            "deliver entries to a consumer, or wait"),
    command("xack", at_least(3), Anywhere, "write fast @write @stream @fast", &[key(0, Write)], invoke)
        .doc("XACK key group id [id ...]", "acknowledge entries: how many were pending"),
    command("xpending", at_least(2), Anywhere, "readonly @read @stream @slow", &[key(0, Read)], invoke)
        .doc("XPENDING key group [[IDLE ms] first last count [consumer]]",
            "the entries that are not acknowledged"),
    command("xclaim", at_least(5), Anywhere, "write fast @write @stream @fast",
        &[key(0, ReadWrite)], invoke)
        .doc("XCLAIM key group consumer idle-ms id [id ...] [IDLE ms] [TIME ms] [RETRYCOUNT n] \
              [FORCE] [JUSTID] [LASTID id]",
            "give pending entries to another consumer"),
    command("xautoclaim", at_least(5), Anywhere, "write fast @write @stream @fast",
        &[key(0, ReadWrite)], invoke)
        .doc("XAUTOCLAIM key group consumer idle-ms first [COUNT n] [JUSTID]",
            "the same for all that are idle"),
    command("xgroup", at_least(1), Anywhere, "@slow", &[], unknown_subcommand)
        .doc("XGROUP CREATE|SETID|DESTROY|CREATECONSUMER|DELCONSUMER ...", "manage consumer groups")
        .with_subcommands(XGROUP),
    command("xinfo", at_least(1), Anywhere, "@slow", &[], unknown_subcommand)
        .doc("XINFO STREAM|GROUPS|CONSUMERS ...", "about a stream, its groups and their consumers")
        .differs("The figures of the radix tree are estimates.")
        .with_subcommands(XINFO),
];

#[rustfmt::skip]
const XGROUP: &[Row] = &[
    command("xgroup|create", at_least(3), Anywhere, "write denyoom @write @stream @slow",
        &[key(0, Write)], invoke)
        .doc("XGROUP CREATE key group id|$ [MKSTREAM] [ENTRIESREAD n]", "make a group"),
    command("xgroup|setid", at_least(3), Anywhere, "write @write @stream @slow",
        &[key(0, Write)], invoke)
        .doc("XGROUP SETID key group id|$ [ENTRIESREAD n]", "set where a group goes on"),
    command("xgroup|destroy", exactly(2), Anywhere, "write @write @stream @slow",
        &[key(0, Write)], invoke)
        .doc("XGROUP DESTROY key group", "remove a group"),
    command("xgroup|createconsumer", exactly(3), Anywhere, "write denyoom @write @stream @slow",
        &[key(0, Write)], invoke)
        .doc("XGROUP CREATECONSUMER key group consumer", "make a consumer"),
    command("xgroup|delconsumer", exactly(3), Anywhere, "write @write @stream @slow",
        &[key(0, Write)], invoke)
        .doc("XGROUP DELCONSUMER key group consumer", "remove a consumer and its pending entries"),
    command("xgroup|help", exactly(0), Anywhere, "@stream @slow", &[],
        |_| local(Local::Subcommands("xgroup")))
        .doc("XGROUP HELP", "these lines"),
];

#[rustfmt::skip]
const XINFO: &[Row] = &[
    command("xinfo|stream", at_least(1), Anywhere, "readonly @read @stream @slow",
        &[key(0, Read)], invoke)
        .doc("XINFO STREAM key [FULL [COUNT n]]", "about a stream"),
    command("xinfo|groups", exactly(1), Anywhere, "readonly @read @stream @slow",
        &[key(0, Read)], invoke)
        .doc("XINFO GROUPS key", "about its groups"),
    command("xinfo|consumers", exactly(2), Anywhere, "readonly @read @stream @slow",
        &[key(0, Read)], invoke)
        .doc("XINFO CONSUMERS key group", "about the consumers of a group"),
    command("xinfo|help", exactly(0), Anywhere, "@stream @slow", &[],
        |_| local(Local::Subcommands("xinfo")))
        .doc("XINFO HELP", "these lines"),
];

/// Where the keys of `XREAD` and `XREADGROUP` are. It skips the values of options as the command does,
/// because a group or a consumer may be named "streams", and ACL rules must see the real keys.
pub(crate) fn streams(args: &[&[u8]]) -> std::ops::Range<usize> {
    let mut at = 0;
    while let Some(option) = args.get(at) {
        at += match &*Keyword::new(option) {
            b"streams" => return at + 1..at + 1 + (args.len() - at - 1) / 2,
            b"group" => 3,
            b"count" | b"block" => 2,
            _ => 1,
        };
    }
    0..0
}
