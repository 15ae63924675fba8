//! Commands about the whole store, and about this node.

use super::prelude::*;
use super::settings::{CONFIG, SLOWLOG};
use raftkv_kv::redis::flush_all;
use raftkv_kv::{ReadOp, Request, WriteOp, parse_integer};

/// `FLUSHALL`, `FLUSHDB` and `SWAPDB` are `@admin`, unlike in Redis, so that a user with `+@all -@admin`
/// cannot delete everybody's data.
pub(super) const FAMILY: Family = Family { group: "server", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("flushall", at_least(0), Anywhere, "@keyspace @write @admin @slow @dangerous", &[], flush)
        .doc("FLUSHALL [ASYNC|SYNC]", "remove the keys of all databases")
        .differs("Memory is freed in the background, also with `SYNC`."),
    command("flushdb", at_least(0), Anywhere, "@keyspace @write @admin @slow @dangerous", &[], flush)
        .doc("FLUSHDB [ASYNC|SYNC]", "remove the keys of this database"),
    command("dbsize", exactly(0), Anywhere, "readonly @keyspace @read @fast", &[], dbsize)
        .doc("DBSIZE", "how many keys this database has"),
    command("digest", between(0, 1), Anywhere, "whole_store @keyspace @read @slow", &[key(0, Read)],
        |args| if args.is_empty() { ask(Request::Digest, Shape::Plain) } else { invoke(args) })
        .doc("DIGEST [key]", "a hash of a string, or of everything stored")
        .differs("Without a key, it hashes the whole store, and replies with a map of `digest`, \
            `keys`, and `index`, the last [revision](docs/guides/backup.md#revisions) that it \
            includes. Scripts must name a key.")
        .also_logged(),
    command("info", at_least(0), Anywhere, "@slow @dangerous", &[], info)
        .doc("INFO [section ...]", "the state of this node")
        .differs("Redis's fields that mean something here, and the sections `Raft`, `Members`, \
            `Peers` and `Health`. `redis_version` is the Redis that it is compatible with; `version` \
            is the node's own. `used_memory` counts keys, values and the buffers of connections. The \
            times of commands include the wait for a commit."),
    command("why", exactly(0), NoScript, "@slow @dangerous", &[], |_| local(Local::Why))
        .doc("WHY", "why there is no leader, or what else is wrong, in words")
        .differs("Not in Redis. It works without a leader."),
    command("wait", exactly(2), Anywhere, "@slow @connection", &[], wait)
        .doc("WAIT replicas milliseconds", "wait until so many followers have this connection's writes")
        .differs("`WAIT 1` returns at once with three nodes, and `WAIT 2` with five: acknowledged \
            writes are already replicated. In scripts and transactions it never waits."),
    command("time", exactly(0), Anywhere, "@fast", &[], |_| local(Local::Time))
        .doc("TIME", "the cluster's time: seconds, microseconds"),
    command("config", at_least(1), NoScript, "@slow", &[], unknown_subcommand)
        .doc("CONFIG GET|SET|RESETSTAT|HELP [argument ...]", "some settings, under Redis's names")
        .differs("Each setting is [obeyed, has no effect, or is \
            refused](docs/reference/redis-settings.md).")
        .with_subcommands(CONFIG),
    command("slowlog", at_least(1), Anywhere, "@slow", &[], unknown_subcommand)
        .doc("SLOWLOG GET|LEN|RESET|HELP [count]", "the newest slow commands")
        .differs("The time is from reading a command to its reply, so it includes the commit. \
            Slow pipelined reads may show as their first.")
        .with_subcommands(SLOWLOG),
    command("ruok", exactly(0), NoScript, "@fast @connection", &[],
        |_| local(Local::Word(FourLetterWord::Ruok)))
        .doc("ruok", "imok")
        .differs("ZooKeeper's. If you type it as a line, the answer is plain text and the connection \
            ends. The four words below work alike."),
    command("srvr", exactly(0), NoScript, "@slow @dangerous", &[],
        |_| local(Local::Word(FourLetterWord::Srvr)))
        .doc("srvr", "this node in a few lines"),
    command("mntr", exactly(0), NoScript, "@slow @dangerous", &[],
        |_| local(Local::Word(FourLetterWord::Mntr)))
        .doc("mntr", "names and values for monitoring"),
    command("isro", exactly(0), NoScript, "@fast @connection", &[],
        |_| local(Local::Word(FourLetterWord::Isro)))
        .doc("isro", "rw if there is a leader, else ro"),
    command("conf", exactly(0), NoScript, "@slow @dangerous", &[],
        |_| local(Local::Word(FourLetterWord::Conf)))
        .doc("conf", "the configuration of this node"),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigQuery {
    /// Patterns for names.
    Get(Vec<Vec<u8>>),
}

/// `ASYNC` and `SYNC` make no difference, because everything is gone at once.
pub(super) fn accept_flush_mode(args: &mut Args<'_>) -> Result<(), String> {
    if !args.accept("async") {
        args.accept("sync");
    }
    args.end()
}

fn flush(args: &mut Args<'_>) -> Parsed {
    accept_flush_mode(args)?;
    write(if args.name == "flushall" { flush_all() } else { WriteOp::Flush }, Shape::Plain)
}

fn dbsize(_: &mut Args<'_>) -> Parsed {
    read(ReadOp::Digest, Shape::KeyCount)
}

fn info(args: &mut Args<'_>) -> Parsed {
    let sections =
        args.rest().iter().map(|name| String::from_utf8_lossy(name).to_ascii_lowercase());
    local(Local::Info { sections: sections.collect() })
}

fn wait(args: &mut Args<'_>) -> Parsed {
    let [replicas, timeout] = args.take()?;
    let replicas = integer(replicas)?;
    match parse_integer(timeout) {
        Some(0) => local(Local::Wait { replicas, timeout: None }),
        Some(ms @ 1..) => {
            let timeout = Some(std::time::Duration::from_millis(ms as u64));
            local(Local::Wait { replicas, timeout })
        }
        Some(_) => Err("ERR timeout is negative".to_owned()),
        None => Err("ERR timeout is not an integer or out of range".to_owned()),
    }
}
