//! `QUEUES`, which protects job queues (`kv/queues/`).

use super::prelude::*;
use crate::redis::resp::{Version, put_array, put_bulk, put_integer, put_map};
use raftkv_kv::{
    LEVEL_8, LEVEL_9, PROTECTED_PATTERNS_MAX, Protected, Queues, QueuesChange, Request, glob,
};

pub(super) const FAMILY: Family = Family { group: "server", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("queues", at_least(1), NoScript, "@slow", &[], unknown_subcommand)
        .doc("QUEUES PROTECT|UNPROTECT|UNPARK|LIST|HELP [name ...]", "queues that lose no popped job")
        .differs("Only in raftkv: [protected queues](docs/guides/queues.md#protected-queues).")
        .with_subcommands(QUEUES),
];

#[rustfmt::skip]
const QUEUES: &[Row] = &[
    command("queues|protect", at_least(1), TopLevel, "@admin @slow @dangerous", &[],
        |args| change(args, QueuesChange::Protect))
        .doc("QUEUES PROTECT name [name ...]",
            "sidekiq, celery, celery:QUEUE, rq, huey, resque, delivered:PATTERN or next-pop:PATTERN")
        .needs_level(LEVEL_8),
    command("queues|unprotect", at_least(1), TopLevel, "@admin @slow @dangerous", &[],
        |args| change(args, QueuesChange::Unprotect))
        .doc("QUEUES UNPROTECT name [name ...]", "end that, but for the known libraries' jobs")
        .needs_level(LEVEL_8),
    command("queues|unpark", between(0, 1), TopLevel, "@admin @slow @dangerous", &[], unpark)
        .doc("QUEUES UNPARK [pattern]", "put back parked jobs; repeat it until it answers 0")
        .needs_level(LEVEL_9),
    command("queues|list", exactly(0), NoScript, "@slow", &[], |_| local(Local::Queues))
        .doc("QUEUES LIST", "each pattern with its rule and its held elements, as this node knows them"),
    command("queues|help", exactly(0), NoScript, "@slow", &[], |_| local(Local::Subcommands("queues")))
        .doc("QUEUES HELP", "this text"),
];

fn change(args: &mut Args<'_>, make: fn(Vec<Protected>) -> QueuesChange) -> Parsed {
    let names = args.rest();
    if names.len() > PROTECTED_PATTERNS_MAX {
        return Err(format!("ERR at most {PROTECTED_PATTERNS_MAX} names; nothing was done"));
    }
    let queues = Protected::parse_all(names.iter().copied())
        .map_err(|why| format!("ERR {why}; nothing was done"))?;
    ask(Request::Write { command: make(queues).to_bytes().into() }, Shape::Plain)
}

fn unpark(args: &mut Args<'_>) -> Parsed {
    let change = QueuesChange::Unpark(args.rest().first().map_or(b"*".to_vec(), |it| it.to_vec()));
    ask(Request::Write { command: change.to_bytes().into() }, Shape::Plain)
}

pub fn put_queues(queues: &Queues, out: &mut Vec<u8>, version: Version) {
    put_array(out, queues.patterns().len());
    for Protected { pattern, rule } in queues.patterns() {
        let holds = queues.holds().filter(|hold| glob::matches(&pattern, &hold.key));
        put_map(out, version, 3);
        for word in [b"pattern", &pattern[..], b"rule", rule.name().as_bytes(), b"held"] {
            put_bulk(out, word);
        }
        put_integer(out, holds.map(|hold| hold.elements() as i64).sum());
    }
}
