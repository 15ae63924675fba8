//! The rows of the commands on lists. `kv/redis/commands/` executes them.

use super::prelude::*;

pub(super) const FAMILY: Family = Family { group: "list", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("lpush", at_least(2), Anywhere, "write denyoom fast @write @list @fast",
        &[key(0, Write)], invoke)
        .doc("LPUSH key element [element ...]", "add at the head: the new length"),
    command("rpush", at_least(2), Anywhere, "write denyoom fast @write @list @fast",
        &[key(0, Write)], invoke)
        .doc("RPUSH key element [element ...]", "add at the tail: the new length"),
    command("lpushx", at_least(2), Anywhere, "write denyoom fast @write @list @fast",
        &[key(0, Write)], invoke)
        .doc("LPUSHX key element [element ...]", "add at the head if the list exists"),
    command("rpushx", at_least(2), Anywhere, "write denyoom fast @write @list @fast",
        &[key(0, Write)], invoke)
        .doc("RPUSHX key element [element ...]", "add at the tail if the list exists"),
    command("lpop", at_least(1), Anywhere, "write fast @write @list @fast", &[key(0, ReadWrite)], invoke)
        .doc("LPOP key [count]", "take from the head"),
    command("rpop", at_least(1), Anywhere, "write fast @write @list @fast", &[key(0, ReadWrite)], invoke)
        .doc("RPOP key [count]", "take from the tail"),
    command("lmpop", at_least(3), Anywhere, "write @write @list @slow", &[counted(0, ReadWrite)], invoke)
        .doc("LMPOP numkeys key [key ...] LEFT|RIGHT [COUNT n]", "take from the first list that exists"),
    command("lmove", exactly(4), Anywhere, "write denyoom @write @list @slow",
        &[key(0, ReadWrite), key(1, Write)], invoke)
        .doc("LMOVE source destination LEFT|RIGHT LEFT|RIGHT", "move an element between lists"),
    command("rpoplpush", exactly(2), Anywhere, "write denyoom @write @list @slow",
        &[key(0, ReadWrite), key(1, Write)], invoke)
        .doc("RPOPLPUSH source destination", "the same from the tail to the head"),
    command("blpop", at_least(2), Anywhere, "write blocking @write @list @slow @blocking",
        &[keys_from(0, ReadWrite).except_last(1)], invoke)
        .doc("BLPOP key [key ...] timeout", "take from the head, or wait"),
    command("brpop", at_least(2), Anywhere, "write blocking @write @list @slow @blocking",
        &[keys_from(0, ReadWrite).except_last(1)], invoke)
        .doc("BRPOP key [key ...] timeout", "take from the tail, or wait"),
    command("blmpop", at_least(4), Anywhere, "write blocking @write @list @slow @blocking",
        &[counted(1, ReadWrite)], invoke)
        .doc("BLMPOP timeout numkeys key [key ...] LEFT|RIGHT [COUNT n]", "LMPOP, or wait"),
    command("blmove", exactly(5), Anywhere, "write denyoom blocking @write @list @slow @blocking",
        &[key(0, ReadWrite), key(1, Write)], invoke)
        .doc("BLMOVE source destination LEFT|RIGHT LEFT|RIGHT timeout", "LMOVE, or wait"),
    command("brpoplpush", exactly(3), Anywhere, "write denyoom blocking @write @list @slow @blocking",
        &[key(0, ReadWrite), key(1, Write)], invoke)
        .doc("BRPOPLPUSH source destination timeout", "RPOPLPUSH, or wait"),
    command("llen", exactly(1), Anywhere, "readonly fast @read @list @fast", &[key(0, Metadata)], invoke)
        .doc("LLEN key", "the length of the list"),
    command("lindex", exactly(2), Anywhere, "readonly @read @list @slow", &[key(0, Read)], invoke)
        .doc("LINDEX key index", "one element"),
    command("lrange", exactly(3), Anywhere, "readonly @read @list @slow", &[key(0, Read)], invoke)
        .doc("LRANGE key first last", "the elements in a range"),
    command("lpos", at_least(2), Anywhere, "readonly @read @list @slow", &[key(0, Read)], invoke)
        .doc("LPOS key element [RANK n] [COUNT n] [MAXLEN n]", "where an element is"),
    command("lset", exactly(3), Anywhere, "write denyoom @write @list @slow", &[key(0, Write)], invoke)
        .doc("LSET key index element", "replace one element"),
    command("linsert", exactly(4), Anywhere, "write denyoom @write @list @slow",
        &[key(0, Write)], invoke)
        .doc("LINSERT key BEFORE|AFTER pivot element", "add beside another element"),
    command("lrem", exactly(3), Anywhere, "write @write @list @slow", &[key(0, Write)], invoke)
        .doc("LREM key count element", "remove equal elements: how many"),
    command("ltrim", exactly(3), Anywhere, "write @write @list @slow", &[key(0, Write)], invoke)
        .doc("LTRIM key first last", "keep only a range"),
];
