//! What a command asks for, key by key, whether or not it succeeds. An undo needs that where the state
//! cannot tell: a `DEL` of a missing key changes nothing, and yet that key must not come back.
//!
//! No result of an entry depends on this file, so it may change without a feature level.

use super::{Load, LoadStep, Record};
use crate::collections::{Collection, EntryId};
use crate::entry::op::{Op, Report, Step};
use crate::etcd::{TouchKind, is_single_write, touched};
use crate::following::FollowStep;
use crate::redis::{DATABASES, Db, Invocation, Reading, database};
use crate::{Command, EntryKind, parse_integer};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IntentKind {
    /// Removes the key or the element by its name.
    Remove,
    /// Removes at most so many equal elements of a list; 0: all.
    RemoveEqual(u64),
    /// Gives a field or a member its value.
    Set,
    /// The element of a string has the empty name.
    Increment,
    PushLeft,
    PushRight,
    /// Takes or acknowledges a job.
    Take,
    /// Removes or changes elements without naming them.
    Trim,
    /// Adds to the key in another way.
    Extend,
    /// May do anything to the key.
    Replace,
    /// Changes the lifetime of the key or the field.
    Expire,
    /// Removes the strings from `key` up to `element`, which is the end of a range of etcd's.
    RemoveRange,
    /// Removes or exchanges all keys of the database.
    Flush,
}

#[derive(Debug, Clone, Copy)]
pub struct Intent<'a> {
    pub db: Db,
    pub key: &'a [u8],
    pub element: Option<&'a [u8]>,
    pub kind: IntentKind,
    /// In lower case. A typed operation has the name of the usual command for it.
    pub command: &'static str,
}

type Visit<'v> = &'v mut dyn FnMut(Intent<'_>);

/// Leaves out expiry, eviction, the end of leases, the return of jobs, and the steps of an undo.
pub fn visit_intents(command: &[u8], visit: Visit<'_>) {
    if EntryKind::of(command) == EntryKind::Load {
        if let Ok(load) = Load::decode(command) {
            visit_load(&load, visit);
        }
        return;
    }
    match Command::decode(command) {
        Ok(Command::Write { op, .. }) => op.ops().for_each_step(|step| visit_step(step, visit)),
        Ok(Command::Txn(txn)) => {
            let is_single = is_single_write(txn.request);
            touched(txn.request, &mut |touch| {
                let (kind, command) = match touch.kind {
                    TouchKind::Read => return,
                    TouchKind::Put => (IntentKind::Replace, "etcd put"),
                    _ if !touch.range_end.is_empty() => (IntentKind::RemoveRange, "etcd delete"),
                    _ if is_single => (IntentKind::Remove, "etcd delete"),
                    // Its branch may not be chosen.
                    TouchKind::Delete => (IntentKind::Replace, "etcd delete"),
                };
                let element = (kind == IntentKind::RemoveRange).then_some(touch.range_end);
                visit(Intent { db: 0, key: touch.key, element, kind, command });
            });
        }
        _ => {}
    }
}

fn visit_flush_of_all(command: &'static str, visit: Visit<'_>) {
    for db in 0..DATABASES as Db {
        visit(Intent { db, key: b"", element: None, kind: IntentKind::Flush, command });
    }
}

fn visit_load(load: &Load<'_>, visit: Visit<'_>) {
    let (kind, command) = (IntentKind::Replace, "restore or import");
    if let LoadStep::Begin { .. } | LoadStep::Follow(FollowStep::Begin { .. }) = load.step {
        visit_flush_of_all(command, visit);
    }
    for loaded in load.keys() {
        visit(Intent { db: 0, key: loaded.key, element: None, kind, command });
    }
    for record in load.records() {
        if let Record::String(to, _) | Record::End(to) = record {
            visit(Intent { db: to.db, key: to.key, element: None, kind, command });
        }
    }
}

fn visit_step(step: &Step<'_>, visit: Visit<'_>) {
    use IntentKind::*;
    let db = step.db;
    let (kinds, command): (&[_], _) = match step.op {
        Op::Set { .. } => (&[Replace], "set"),
        Op::SetMany(_) => (&[Replace], "mset"),
        Op::Remove { expected: Some(_), .. } => (&[Replace], "delex"),
        Op::Remove { report: Report::OldValue, .. } => (&[Take, Remove], "getdel"),
        Op::Remove { .. } | Op::RemoveMany(_) => (&[Remove], "del"),
        Op::Increment { .. } => (&[Increment], "incrby"),
        Op::Append { .. } => (&[Extend], "append"),
        Op::Expire { .. } => (&[Expire], "expire"),
        Op::Flush => {
            return visit(Intent { db, key: b"", element: None, kind: Flush, command: "flushdb" });
        }
        Op::FlushAll => return visit_flush_of_all("flushall", visit),
        Op::Command(invocation) => return visit_command(db, &invocation, visit),
        // A worker takes a batch with `LRANGE` and `DEL` or `LTRIM` in one transaction.
        Op::ReadCommand(encoded) => {
            let read =
                Some(Reading::invocation(encoded)).filter(|it| it.row.signature.name == "lrange");
            if let Some((key, _)) = read.and_then(|it| it.first_argument()) {
                visit(Intent { db, key, element: None, kind: Take, command: "lrange" });
            }
            return;
        }
        Op::RemoveExpired { .. } | Op::Watch { .. } | Op::Publish { .. } | Op::Read(..) => return,
    };
    step.op.for_each_key(|used| {
        for &kind in kinds {
            let element = (kind == Increment).then_some(&b""[..]);
            visit(Intent { db, key: used.key, element, kind, command });
        }
    });
}

/// The place of the first word after the key that is this option.
fn place_of(option: &str, args: &[&[u8]]) -> Option<usize> {
    args.iter().skip(1).position(|it| it.eq_ignore_ascii_case(option.as_bytes())).map(|at| at + 1)
}

/// For a command that names fields or members: what it does with them, the place of the first one, and
/// the distance to the next.
fn named_elements(name: &str, args: &[&[u8]]) -> Option<(IntentKind, usize, usize)> {
    use IntentKind::*;
    let after_fields = || place_of("fields", args).map(|at| at + 2);
    let flags = || {
        let is_flag = |word: &[u8]| {
            let mut flags = ["nx", "xx", "gt", "lt", "ch", "incr"].iter();
            flags.any(|flag| word.eq_ignore_ascii_case(flag.as_bytes()))
        };
        args.iter().skip(1).take_while(|word| is_flag(word)).count()
    };
    Some(match name {
        "hdel" | "srem" | "zrem" => (Remove, 1, 1),
        "hgetdel" => (Remove, after_fields()?, 1),
        "hset" | "hmset" | "hsetnx" => (Set, 1, 2),
        "hsetex" => (Set, after_fields()?, 2),
        "hexpire" | "hexpireat" | "hpexpire" | "hpexpireat" | "hpersist" | "hgetex" => {
            (Expire, after_fields()?, 1)
        }
        "hincrby" | "hincrbyfloat" => (Increment, 1, 2),
        "zincrby" => (Increment, 2, 1),
        "sadd" => (Set, 1, 1),
        "zadd" if place_of("incr", args).is_some_and(|at| at <= flags()) => {
            (Increment, flags() + 2, 2)
        }
        "zadd" => (Set, flags() + 2, 2),
        "geoadd" => (Set, flags() + 3, 3),
        "lrem" => (RemoveEqual(parse_integer(args.get(1)?)?.unsigned_abs()), 2, 1),
        _ => return None,
    })
}

/// What a command does with each of its keys, unless it has a case of its own.
fn kind_of(name: &str, arguments: usize) -> IntentKind {
    use IntentKind::*;
    match name {
        // The result of arithmetic is only a part of a document, so an undo cannot add to it.
        "json.numincrby" | "json.nummultby" | "json.numpowby" => Extend,
        "json.strappend" | "json.arrappend" | "json.arrinsert" => Extend,
        "lpush" | "lpushx" => PushLeft,
        "rpush" | "rpushx" => PushRight,
        "xreadgroup" | "xclaim" | "xautoclaim" => Take,
        _ if name.contains("pop") => Take,
        "ltrim" | "lset" | "xtrim" | "xgroup|delconsumer" => Trim,
        _ if name.starts_with("zremrange") => Trim,
        "linsert" | "pfadd" => Extend,
        _ if name.starts_with('x') => Extend,
        "delex" if arguments == 1 => Remove,
        _ => Replace,
    }
}

fn visit_command(db: Db, invocation: &Invocation<'_>, visit: Visit<'_>) {
    use IntentKind::*;
    let (command, args) =
        (invocation.row.signature.name, invocation.arguments().collect::<Vec<_>>());
    let arg = |at: usize| args.get(at).copied().unwrap_or_default();
    let db_at = |at| database(arg(at)).unwrap_or(db);
    let mut add = |kind, db, key: &[u8], element: Option<&[u8]>| {
        visit(Intent { db, key, element, kind, command });
    };
    if let Some((kind, first, step)) = named_elements(command, &args) {
        for element in args.iter().skip(first).step_by(step) {
            add(kind, db, arg(0), Some(element));
        }
        return;
    }
    match command {
        "json.del" | "json.forget" if matches!(arg(1), b"" | b"$" | b".") => {
            add(Remove, db, arg(0), None)
        }
        "incrbyfloat" => add(Increment, db, arg(0), Some(b"")),
        "rpoplpush" | "brpoplpush" | "lmove" | "blmove" => {
            let is_right = command.ends_with("move") && arg(3).eq_ignore_ascii_case(b"right");
            add(Take, db, arg(0), None);
            add(if is_right { PushRight } else { PushLeft }, db, arg(1), None);
        }
        "smove" => {
            add(Remove, db, arg(0), Some(arg(2)));
            add(Set, db, arg(1), Some(arg(2)));
        }
        "xgroup|destroy" => add(Remove, db, arg(0), Some(&Collection::group_key(arg(1)))),
        "xack" | "xackdel" | "xdel" | "xdelex" => {
            let acknowledges = command.starts_with("xack");
            let usual = 1 + usize::from(acknowledges);
            let first = place_of("ids", &args).filter(|at| *at >= usual).map_or(usual, |at| at + 2);
            for id in args.iter().skip(first).filter_map(|word| entry_id(word)) {
                if acknowledges {
                    add(Take, db, arg(0), None);
                    add(Remove, db, arg(0), Some(&Collection::pending_key(arg(1), id)));
                }
                if command != "xack" {
                    add(Remove, db, arg(0), Some(&Collection::entry_key(id)));
                }
            }
        }
        "swapdb" => [0, 1].into_iter().for_each(|at| add(Flush, db_at(at), b"", None)),
        "move" => [db, db_at(1)].into_iter().for_each(|db| add(Replace, db, arg(0), None)),
        "copy" => {
            let to = place_of("db", &args[args.len().min(1)..]).map_or(db, |at| db_at(at + 2));
            add(Replace, to, arg(1), None);
        }
        _ => {
            for key in invocation.keys() {
                add(kind_of(command, args.len()), db, key, None);
            }
        }
    }
}

fn entry_id(word: &[u8]) -> Option<EntryId> {
    let text = std::str::from_utf8(word).ok()?;
    let (ms, sequence) = text.split_once('-').unwrap_or((text, "0"));
    Some(EntryId::new(ms.parse().ok()?, sequence.parse().ok()?))
}
