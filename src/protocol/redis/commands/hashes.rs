//! The rows of the commands on hashes. `kv/redis/commands/` executes them.

use super::prelude::*;

pub(super) const FAMILY: Family = Family { group: "hash", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("hset", at_least(3), Anywhere, "write denyoom fast @write @hash @fast",
        &[key(0, Write)], invoke)
        .doc("HSET key field value [field value ...]", "store fields: how many are new"),
    command("hmset", at_least(3), Anywhere, "write denyoom fast @write @hash @fast",
        &[key(0, Write)], invoke)
        .doc("HMSET key field value [field value ...]", "the same, with the reply OK"),
    command("hsetnx", exactly(3), Anywhere, "write denyoom fast @write @hash @fast",
        &[key(0, Write)], invoke)
        .doc("HSETNX key field value", "store a field if it does not exist: 1 if so, else 0"),
    command("hget", exactly(2), Anywhere, "readonly fast @read @hash @fast", &[key(0, Read)], invoke)
        .doc("HGET key field", "the value of a field, or nothing"),
    command("hmget", at_least(2), Anywhere, "readonly fast @read @hash @fast", &[key(0, Read)], invoke)
        .doc("HMGET key field [field ...]", "the values of several fields"),
    command("hdel", at_least(2), Anywhere, "write fast @write @hash @fast", &[key(0, Write)], invoke)
        .doc("HDEL key field [field ...]", "remove fields: how many there were"),
    command("hlen", exactly(1), Anywhere, "readonly fast @read @hash @fast", &[key(0, Metadata)], invoke)
        .doc("HLEN key", "how many fields there are"),
    command("hstrlen", exactly(2), Anywhere, "readonly fast @read @hash @fast",
        &[key(0, Metadata)], invoke)
        .doc("HSTRLEN key field", "the length of a field's value"),
    command("hexists", exactly(2), Anywhere, "readonly fast @read @hash @fast",
        &[key(0, Metadata)], invoke)
        .doc("HEXISTS key field", "1 if the field exists, else 0"),
    command("hkeys", exactly(1), Anywhere, "readonly @read @hash @slow", &[key(0, Read)], invoke)
        .doc("HKEYS key", "all fields"),
    command("hvals", exactly(1), Anywhere, "readonly @read @hash @slow", &[key(0, Read)], invoke)
        .doc("HVALS key", "all values"),
    command("hgetall", exactly(1), Anywhere, "readonly @read @hash @slow", &[key(0, Read)], invoke)
        .doc("HGETALL key", "all fields with their values"),
    command("hincrby", exactly(3), Anywhere, "write denyoom fast @write @hash @fast",
        &[key(0, ReadWrite)], invoke)
        .doc("HINCRBY key field n", "add n to a field, the result"),
    command("hincrbyfloat", exactly(3), Anywhere, "write denyoom fast @write @hash @fast",
        &[key(0, ReadWrite)], invoke)
        .doc("HINCRBYFLOAT key field n", "add a number with a fraction, the result"),
    command("hrandfield", at_least(1), Anywhere, "readonly @read @hash @slow", &[key(0, Read)], invoke)
        .doc("HRANDFIELD key [count [WITHVALUES]]", "fields at random"),
    command("hscan", at_least(2), Anywhere, "readonly @read @hash @slow", &[key(0, Read)], invoke)
        .doc("HSCAN key cursor [MATCH pattern] [COUNT n] [NOVALUES]", "fields in steps")
        .differs("A cursor is valid at every node."),
    command("hexpire", at_least(5), Anywhere, "write denyoom fast @write @hash @fast",
        &[key(0, Write)], invoke)
        .doc("HEXPIRE key seconds [NX|XX|GT|LT] FIELDS n field [field ...]",
            "let fields expire after some time"),
    command("hpexpire", at_least(5), Anywhere, "write denyoom fast @write @hash @fast",
        &[key(0, Write)], invoke)
        .doc("HPEXPIRE key milliseconds [NX|XX|GT|LT] FIELDS n field [field ...]",
            "the same in milliseconds"),
    command("hexpireat", at_least(5), Anywhere, "write denyoom fast @write @hash @fast",
        &[key(0, Write)], invoke)
        .doc("HEXPIREAT key unix-seconds [NX|XX|GT|LT] FIELDS n field [field ...]",
            "let fields expire at a time"),
    command("hpexpireat", at_least(5), Anywhere, "write denyoom fast @write @hash @fast",
        &[key(0, Write)], invoke)
        .doc("HPEXPIREAT key unix-milliseconds [NX|XX|GT|LT] FIELDS n field [field ...]",
            "the same in milliseconds"),
    command("hpersist", at_least(4), Anywhere, "write fast @write @hash @fast", &[key(0, Write)], invoke)
        .doc("HPERSIST key FIELDS n field [field ...]", "remove the expiry times of fields"),
    command("httl", at_least(4), Anywhere, "readonly fast @read @hash @fast", &[key(0, Read)], invoke)
        .doc("HTTL key FIELDS n field [field ...]", "the seconds until fields expire"),
    command("hpttl", at_least(4), Anywhere, "readonly fast @read @hash @fast", &[key(0, Read)], invoke)
        .doc("HPTTL key FIELDS n field [field ...]", "the same in milliseconds"),
    command("hexpiretime", at_least(4), Anywhere, "readonly fast @read @hash @fast",
        &[key(0, Read)], invoke)
        .doc("HEXPIRETIME key FIELDS n field [field ...]", "the times at which fields expire"),
    command("hpexpiretime", at_least(4), Anywhere, "readonly fast @read @hash @fast",
        &[key(0, Read)], invoke)
        .doc("HPEXPIRETIME key FIELDS n field [field ...]", "the same in milliseconds"),
];
