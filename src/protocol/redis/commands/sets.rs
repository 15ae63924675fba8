//! The rows of the commands on sets. `kv/redis/commands/` executes them.

use super::prelude::*;

pub(super) const FAMILY: Family = Family { group: "set", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("sadd", at_least(2), Anywhere, "write denyoom fast @write @set @fast",
        &[key(0, Write)], invoke)
        .doc("SADD key member [member ...]", "add members: how many are new"),
    command("srem", at_least(2), Anywhere, "write fast @write @set @fast", &[key(0, Write)], invoke)
        .doc("SREM key member [member ...]", "remove members: how many there were"),
    command("scard", exactly(1), Anywhere, "readonly fast @read @set @fast", &[key(0, Metadata)], invoke)
        .doc("SCARD key", "how many members there are"),
    command("sismember", exactly(2), Anywhere, "readonly fast @read @set @fast",
        &[key(0, Metadata)], invoke)
        .doc("SISMEMBER key member", "1 if it is a member, else 0"),
    command("smismember", at_least(2), Anywhere, "readonly fast @read @set @fast",
        &[key(0, Read)], invoke)
        .doc("SMISMEMBER key member [member ...]", "the same for several"),
    command("smembers", exactly(1), Anywhere, "readonly @read @set @slow", &[key(0, Read)], invoke)
        .doc("SMEMBERS key", "all members"),
    command("smove", exactly(3), Anywhere, "write fast @write @set @fast",
        &[key(0, ReadWrite), key(1, Write)], invoke)
        .doc("SMOVE source destination member", "move a member between sets"),
    command("spop", at_least(1), Anywhere, "write fast @write @set @fast", &[key(0, ReadWrite)], invoke)
        .doc("SPOP key [count]", "take members at random"),
    command("srandmember", at_least(1), Anywhere, "readonly @read @set @slow", &[key(0, Read)], invoke)
        .doc("SRANDMEMBER key [count]", "members at random"),
    command("sscan", at_least(2), Anywhere, "readonly @read @set @slow", &[key(0, Read)], invoke)
        .doc("SSCAN key cursor [MATCH pattern] [COUNT n]", "members in steps")
        .differs("A cursor is valid at every node."),
    command("sunion", at_least(1), Anywhere, "readonly @read @set @slow", &[keys_from(0, Read)], invoke)
        .doc("SUNION key [key ...]", "the members of any of the sets"),
    command("sinter", at_least(1), Anywhere, "readonly @read @set @slow", &[keys_from(0, Read)], invoke)
        .doc("SINTER key [key ...]", "the members of all of the sets"),
    command("sdiff", at_least(1), Anywhere, "readonly @read @set @slow", &[keys_from(0, Read)], invoke)
        .doc("SDIFF key [key ...]", "the members of only the first set"),
    command("sintercard", at_least(2), Anywhere, "readonly @read @set @slow",
        &[counted(0, Read)], invoke)
        .doc("SINTERCARD numkeys key [key ...] [LIMIT n]", "the size of the intersection"),
    command("sunionstore", at_least(2), Anywhere, "write denyoom @write @set @slow",
        &[key(0, Write), keys_from(1, Read)], invoke)
        .doc("SUNIONSTORE destination key [key ...]", "store the union"),
    command("sinterstore", at_least(2), Anywhere, "write denyoom @write @set @slow",
        &[key(0, Write), keys_from(1, Read)], invoke)
        .doc("SINTERSTORE destination key [key ...]", "store the intersection"),
    command("sdiffstore", at_least(2), Anywhere, "write denyoom @write @set @slow",
        &[key(0, Write), keys_from(1, Read)], invoke)
        .doc("SDIFFSTORE destination key [key ...]", "store the difference"),
];
