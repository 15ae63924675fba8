//! Commands on keys that they name, whatever their type.

use super::admin::{Admin, admin};
use super::prelude::*;
use raftkv_kv::{Blobs, Command, ReadOp, Request, USERS_LEVEL, WriteOp};

pub(super) const FAMILY: Family = Family { group: "generic", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    logged("exists"),
    logged("type"),
    command("del", at_least(1), Anywhere, "write @keyspace @write @slow", &[keys_from(0, Write)],
        del)
        .doc("DEL key [key ...]", "remove keys: how many there were"),
    command("unlink", at_least(1), Anywhere, "write @keyspace @write @fast",
        &[keys_from(0, Write)], del)
        .doc("UNLINK key [key ...]", "the same as DEL"),
    logged("rename"),
    logged("renamenx"),
    logged("copy"),
    logged("touch"),
    command("object", between(1, 2), Anywhere, "readonly @slow", &[key(1, Metadata)], object)
        .doc("OBJECT ENCODING key|FREQ key|HELP",
            "what Redis would call the form of the value, or how often the key is used")
        .with_subcommands(OBJECT),
    command("memory", between(1, 4), Anywhere, "readonly @slow", &[key(1, Metadata)],
        unknown_subcommand)
        .doc("MEMORY USAGE key [SAMPLES n]|STATS|MALLOC-STATS|DOCTOR|PURGE|HELP",
            "the bytes that a key takes, or this node")
        .differs("`USAGE` is what the key counts towards `maxmemory` there.")
        .with_subcommands(MEMORY),
    command("stat", exactly(1), TopLevel, "readonly @keyspace @read @fast", &[key(0, Read)], stat)
        .doc("STAT key", "what the store knows of a key: revisions, version, lease, size")
        .differs("A revision is an index of the log, plus [an \
            offset](docs/guides/backup.md#revisions) after a restore or an import. Not in Redis.")
        .needs_level(USERS_LEVEL),
];

#[rustfmt::skip]
const OBJECT: &[Row] = &[
    logged("object|encoding"),
    command("object|freq", exactly(1), Anywhere, "readonly no_touch @keyspace @read @slow",
        &[key(0, Metadata)], |args| local(Local::Frequency(args.scope.db, args.value()?.to_vec())))
        .doc("OBJECT FREQ key", "the logarithmic counter of its uses, under an LFU policy"),
    command("object|help", exactly(0), Anywhere, "@keyspace @slow", &[],
        |_| local(Local::Subcommands("object")))
        .doc("OBJECT HELP", "this list"),
];

#[rustfmt::skip]
const MEMORY: &[Row] = &[
    command("memory|doctor", exactly(0), Anywhere, "@slow", &[], |_| local(Local::Why))
        .doc("MEMORY DOCTOR", "the same as WHY, which says whether memory is short"),
    command("memory|help", exactly(0), Anywhere, "@slow", &[], |_| local(Local::Subcommands("memory")))
        .doc("MEMORY HELP", "this list"),
    command("memory|malloc-stats", exactly(0), Anywhere, "@slow", &[],
        |_| local(Local::Info { sections: vec!["memory".to_owned()] }))
        .doc("MEMORY MALLOC-STATS", "the section Memory of INFO"),
    command("memory|purge", exactly(0), Anywhere, "@slow", &[], |_| local(Local::Ok))
        .doc("MEMORY PURGE", "nothing, because a node returns free memory by itself"),
    command("memory|stats", exactly(0), Anywhere, "@slow", &[], |_| admin(Admin::MemoryStats))
        .doc("MEMORY STATS", "what this node's memory is used for"),
    command("memory|usage", between(1, 3), Anywhere, "readonly no_touch @read @slow",
        &[key(0, Metadata)], memory_usage)
        .doc("MEMORY USAGE key [SAMPLES n]", "the bytes that a key takes"),
];

fn del(args: &mut Args<'_>) -> Parsed {
    let keys = args.rest();
    if let [key] = keys {
        return write(WriteOp::Delete { key }, Shape::Plain);
    }
    // The list is freed before the command is copied, because a full node has little memory.
    let command = {
        let keys = Blobs::to_bytes(keys.iter().copied());
        let keys = Blobs::new(&keys).map_err(|malformed| format!("ERR {malformed}"))?;
        Command::Write { request: None, op: WriteOp::DeleteMany { keys } }.to_bytes()
    };
    ask(Request::Write { command: command.into() }, Shape::Plain)
}

/// Explains one of Redis's subcommands that cannot exist here.
fn object(args: &mut Args<'_>) -> Parsed {
    if !args.accept("idletime") {
        return unknown_subcommand(args);
    }
    Err(match args.is_empty() {
        true => wrong_number("object|idletime"),
        false => "ERR it is not known here when keys are read".to_owned(),
    })
}

/// The node always looks at the whole value, so the number of samples does not matter.
fn memory_usage(args: &mut Args<'_>) -> Parsed {
    let [key] = args.take()?;
    if args.accept("samples") {
        args.integer()?;
    }
    args.end()?;
    let key_bytes = u32::try_from(key.len()).unwrap_or(u32::MAX);
    read(args.scope.read_keys(ReadOp::Lengths(vec![key.into()]), None), Shape::Memory(key_bytes))
}

fn stat(args: &mut Args<'_>) -> Parsed {
    let [key] = args.take()?;
    read(ReadOp::Stat(key.into()), Shape::Plain)
}
