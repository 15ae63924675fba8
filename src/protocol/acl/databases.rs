//! Which databases a command or a request uses. One set of a user's rules must allow all of them.
//!
//! As in Valkey, channels, scripts and functions belong to no database. So keyspace notifications
//! follow the rules for channels, and client tracking those for keys.

use super::permissions::Denial;
use crate::redis::Call;
use raftkv_kv::entry::op::{Op, Step};
use raftkv_kv::redis::{Db, database};
use raftkv_kv::{Command, Databases, EntryKind, Request, User};

/// `used` is not called for a user who may use all databases.
pub(super) fn check_databases(user: &User, used: impl FnOnce() -> Databases) -> Result<(), Denial> {
    if user.databases() == Databases::ALL {
        return Ok(());
    }
    user.databases().first_missing(used()).map_or(Ok(()), |db| Err(Denial::of_database(db)))
}

pub(super) fn check_first_database(user: &User) -> Result<(), Denial> {
    check_databases(user, || Databases::FIRST)
}

/// For a connection or a script that has selected `db`.
pub(super) fn used_by_call(call: &Call<'_>, db: Db) -> Databases {
    let is_on_data = !call.row.keys.is_empty()
        || ["keyspace", "read", "write", "search"]
            .iter()
            .any(|it| call.row.categories.contains(it));
    let selected = if is_on_data { Databases::only(db) } else { Databases::NONE };
    used_by_words(call.row.name, call.args, selected)
}

/// A command that names an invalid database fails by itself.
fn used_by_words(name: &str, args: &[&[u8]], selected: Databases) -> Databases {
    let with = |set: Databases, word: &&[u8]| {
        database(word).map_or(set, |db| set.and(Databases::only(db)))
    };
    match name {
        "select" | "swapdb" => args.iter().fold(Databases::NONE, with),
        "move" => args.iter().skip(1).fold(selected, with),
        // No other option has a number.
        "copy" => args.iter().skip(2).fold(selected, with),
        "flushall" | "monitor" | "sync" | "replicaof" | "slaveof" | "queues|protect"
        | "queues|unprotect" | "queues|unpark" => Databases::ALL,
        _ if name == "changes" || name.starts_with("ft.") || name.starts_with("lease|") => {
            Databases::FIRST
        }
        _ => selected,
    }
}

pub(super) fn used_by_step(step: &Step<'_>) -> Databases {
    let own = Databases::only(step.db);
    match step.op {
        Op::Publish { .. } => Databases::NONE,
        Op::FlushAll => Databases::ALL,
        Op::Command(command) => {
            used_by_words(command.row.signature.name, &Vec::from_iter(command.arguments()), own)
        }
        _ => own,
    }
}

pub(super) fn used_by_request(request: &Request) -> Databases {
    match request {
        Request::Digest | Request::Member(_) => Databases::NONE,
        Request::Get { .. } | Request::Lease(_) => Databases::FIRST,
        Request::Backup(_) => Databases::ALL,
        Request::Read(op) => used_by_step(&op.step()),
        Request::Write { command } => match (EntryKind::of(command), Command::decode(command)) {
            (EntryKind::Functions | EntryKind::Settings, _) => Databases::NONE,
            (EntryKind::Index, _) => Databases::FIRST,
            (EntryKind::Command, Ok(command)) => used_by_command(command),
            _ => Databases::ALL,
        },
    }
}

fn used_by_command(command: Command<'_>) -> Databases {
    match command {
        Command::OpenSession | Command::Users(_) => Databases::NONE,
        Command::Lease(_) | Command::Txn(_) | Command::Compact { .. } => Databases::FIRST,
        Command::Write { op, .. } => {
            let mut used = Databases::NONE;
            op.ops().for_each_step(|step| used = used.and(used_by_step(step)));
            used
        }
    }
}
