//! The rows of the commands on sorted sets. `kv/redis/commands/` executes them.

use super::prelude::*;

pub(super) const FAMILY: Family = Family { group: "sorted-set", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("zadd", at_least(3), Anywhere, "write denyoom fast @write @sortedset @fast",
        &[key(0, Write)], invoke)
        .doc("ZADD key [NX|XX] [GT|LT] [CH] [INCR] score member [score member ...]",
            "add members, or change their scores"),
    command("zincrby", exactly(3), Anywhere, "write denyoom fast @write @sortedset @fast",
        &[key(0, ReadWrite)], invoke)
        .doc("ZINCRBY key n member", "add n to a score, the result"),
    command("zrem", at_least(2), Anywhere, "write fast @write @sortedset @fast",
        &[key(0, Write)], invoke)
        .doc("ZREM key member [member ...]", "remove members: how many there were"),
    command("zcard", exactly(1), Anywhere, "readonly fast @read @sortedset @fast",
        &[key(0, Metadata)], invoke)
        .doc("ZCARD key", "how many members there are"),
    command("zscore", exactly(2), Anywhere, "readonly fast @read @sortedset @fast",
        &[key(0, Read)], invoke)
        .doc("ZSCORE key member", "the score of a member"),
    command("zmscore", at_least(2), Anywhere, "readonly fast @read @sortedset @fast",
        &[key(0, Read)], invoke)
        .doc("ZMSCORE key member [member ...]", "the scores of several members"),
    command("zrank", at_least(2), Anywhere, "readonly fast @read @sortedset @fast",
        &[key(0, Read)], invoke)
        .doc("ZRANK key member [WITHSCORE]", "the place of a member, from the lowest score"),
    command("zrevrank", at_least(2), Anywhere, "readonly fast @read @sortedset @fast",
        &[key(0, Read)], invoke)
        .doc("ZREVRANK key member [WITHSCORE]", "the same from the highest score"),
    command("zcount", exactly(3), Anywhere, "readonly fast @read @sortedset @fast",
        &[key(0, Read)], invoke)
        .doc("ZCOUNT key min max", "how many members have a score in a range"),
    command("zlexcount", exactly(3), Anywhere, "readonly fast @read @sortedset @fast",
        &[key(0, Read)], invoke)
        .doc("ZLEXCOUNT key min max", "how many members are in a range"),
    command("zrange", at_least(3), Anywhere, "readonly @read @sortedset @slow", &[key(0, Read)], invoke)
        .doc("ZRANGE key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count] [WITHSCORES]",
            "the members in a range"),
    command("zrangestore", at_least(4), Anywhere, "write denyoom @write @sortedset @slow",
        &[key(0, Write), key(1, Read)], invoke)
        .doc("ZRANGESTORE destination key start stop [BYSCORE|BYLEX] [REV] [LIMIT offset count]",
            "store them"),
    command("zrevrange", at_least(3), Anywhere, "readonly @read @sortedset @slow",
        &[key(0, Read)], invoke)
        .doc("ZREVRANGE key start stop [WITHSCORES]", "ZRANGE with REV"),
    command("zrangebyscore", at_least(3), Anywhere, "readonly @read @sortedset @slow",
        &[key(0, Read)], invoke)
        .doc("ZRANGEBYSCORE key min max [WITHSCORES] [LIMIT offset count]", "ZRANGE with BYSCORE"),
    command("zrevrangebyscore", at_least(3), Anywhere, "readonly @read @sortedset @slow",
        &[key(0, Read)], invoke)
        .doc("ZREVRANGEBYSCORE key max min [WITHSCORES] [LIMIT offset count]",
            "ZRANGE with BYSCORE and REV"),
    command("zrangebylex", at_least(3), Anywhere, "readonly @read @sortedset @slow",
        &[key(0, Read)], invoke)
        .doc("ZRANGEBYLEX key min max [LIMIT offset count]", "ZRANGE with BYLEX"),
    command("zrevrangebylex", at_least(3), Anywhere, "readonly @read @sortedset @slow",
        &[key(0, Read)], invoke)
        .doc("ZREVRANGEBYLEX key max min [LIMIT offset count]", "ZRANGE with BYLEX and REV"),
    command("zremrangebyrank", exactly(3), Anywhere, "write @write @sortedset @slow",
        &[key(0, Write)], invoke)
        .doc("ZREMRANGEBYRANK key start stop", "remove a range of places"),
    command("zremrangebyscore", exactly(3), Anywhere, "write @write @sortedset @slow",
        &[key(0, Write)], invoke)
        .doc("ZREMRANGEBYSCORE key min max", "remove a range of scores"),
    command("zremrangebylex", exactly(3), Anywhere, "write @write @sortedset @slow",
        &[key(0, Write)], invoke)
        .doc("ZREMRANGEBYLEX key min max", "remove a range of members"),
    command("zpopmin", at_least(1), Anywhere, "write fast @write @sortedset @fast",
        &[key(0, ReadWrite)], invoke)
        .doc("ZPOPMIN key [count]", "take the members with the lowest scores"),
    command("zpopmax", at_least(1), Anywhere, "write fast @write @sortedset @fast",
        &[key(0, ReadWrite)], invoke)
        .doc("ZPOPMAX key [count]", "take the members with the highest scores"),
    command("zmpop", at_least(3), Anywhere, "write @write @sortedset @slow",
        &[counted(0, ReadWrite)], invoke)
        .doc("ZMPOP numkeys key [key ...] MIN|MAX [COUNT n]", "take from the first set that exists"),
    command("bzpopmin", at_least(2), Anywhere, "write blocking fast @write @sortedset @fast @blocking",
        &[keys_from(0, ReadWrite).except_last(1)], invoke)
        .doc("BZPOPMIN key [key ...] timeout", "ZPOPMIN, or wait"),
    command("bzpopmax", at_least(2), Anywhere, "write blocking fast @write @sortedset @fast @blocking",
        &[keys_from(0, ReadWrite).except_last(1)], invoke)
        .doc("BZPOPMAX key [key ...] timeout", "ZPOPMAX, or wait"),
    command("bzmpop", at_least(4), Anywhere, "write blocking @write @sortedset @slow @blocking",
        &[counted(1, ReadWrite)], invoke)
        .doc("BZMPOP timeout numkeys key [key ...] MIN|MAX [COUNT n]", "ZMPOP, or wait"),
    command("zrandmember", at_least(1), Anywhere, "readonly @read @sortedset @slow",
        &[key(0, Read)], invoke)
        .doc("ZRANDMEMBER key [count [WITHSCORES]]", "members at random"),
    command("zscan", at_least(2), Anywhere, "readonly @read @sortedset @slow", &[key(0, Read)], invoke)
        .doc("ZSCAN key cursor [MATCH pattern] [COUNT n]", "members in steps")
        .differs("A cursor is valid at every node."),
    command("zunion", at_least(2), Anywhere, "readonly @read @sortedset @slow",
        &[counted(0, Read)], invoke)
        .doc("ZUNION numkeys key [key ...] [WEIGHTS n ...] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]",
            "the members of any of the sets"),
    command("zinter", at_least(2), Anywhere, "readonly @read @sortedset @slow",
        &[counted(0, Read)], invoke)
        .doc("ZINTER numkeys key [key ...] [WEIGHTS n ...] [AGGREGATE SUM|MIN|MAX] [WITHSCORES]",
            "the members of all of the sets"),
    command("zdiff", at_least(2), Anywhere, "readonly @read @sortedset @slow",
        &[counted(0, Read)], invoke)
        .doc("ZDIFF numkeys key [key ...] [WITHSCORES]", "the members of only the first set"),
    command("zintercard", at_least(2), Anywhere, "readonly @read @sortedset @slow",
        &[counted(0, Read)], invoke)
        .doc("ZINTERCARD numkeys key [key ...] [LIMIT n]", "the size of the intersection"),
    command("zunionstore", at_least(3), Anywhere, "write denyoom @write @sortedset @slow",
        &[key(0, Write), counted(1, Read)], invoke)
        .doc("ZUNIONSTORE destination numkeys key [key ...] [WEIGHTS n ...] [AGGREGATE SUM|MIN|MAX]",
            "store the union"),
    command("zinterstore", at_least(3), Anywhere, "write denyoom @write @sortedset @slow",
        &[key(0, Write), counted(1, Read)], invoke)
        .doc("ZINTERSTORE destination numkeys key [key ...] [WEIGHTS n ...] [AGGREGATE SUM|MIN|MAX]",
            "store the intersection"),
    command("zdiffstore", at_least(3), Anywhere, "write denyoom @write @sortedset @slow",
        &[key(0, Write), counted(1, Read)], invoke)
        .doc("ZDIFFSTORE destination numkeys key [key ...]", "store the difference"),
];
