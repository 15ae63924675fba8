//! Whether a user may send a binary request. It has the same rules as the Redis command that does the
//! same.

use super::databases::{check_databases, check_first_database, used_by_request};
use super::permissions::{Audited, BACKUP, Denial, Subject, check_all_keys};
use crate::redis::find;
use crate::redis::shard_channels::{channel_name, shard_name};
use raftkv_kv::entry::op::{Op, Ops, Report, Step};
use raftkv_kv::etcd::{Touch, TouchKind, is_single_write, touched, touched_by_range};
use raftkv_kv::following::FollowStep;
use raftkv_kv::{
    BackupRequest, Command, Databases, EntryKind, IndexChange, Key, KeyAccess, LeaseChange,
    LeaseRequest, Load, LoadStep, MemberRequest, QueuesChange, Range, ReadOp, Request, User,
    UsersChange,
};
use raftkv_search::Definition;

/// What a node checks when a request arrives, in every protocol. It goes on to check the keys of leases
/// ([`super::LeaseUse`]). Three kinds of request need less than [`check_request`] demands.
pub fn admit_request(user: &User, request: &Request) -> Result<(), Denial> {
    admit_request_in(user, request, || used_by_request(request))
}

/// [`admit_request`], for a request that stands for the same one in other databases.
pub fn admit_request_in(
    user: &User,
    request: &Request,
    databases: impl FnOnce() -> Databases,
) -> Result<(), Denial> {
    check_databases(user, databases)?;
    match request {
        Request::Write { command } if EntryKind::of(command) != EntryKind::Command => {
            check_entry(user, command)
        }
        Request::Write { command } => match Command::decode(command) {
            Ok(Command::Lease(LeaseChange::End(_))) => check_subcommand(user, "lease", "revoke"),
            // Put, DeleteRange and Lock of etcd's API come as transactions, and need no `EXEC`.
            Ok(Command::Txn(txn)) if is_single_write(txn.request) => {
                check_touched(user, txn.request)
            }
            command => command.map_or(Ok(()), |command| check_write(user, command)),
        },
        // Whoever may read the values of a range may read its keys, without `SCAN`.
        Request::Read(op @ ReadOp::Range(range)) => check_step(user, &op.step())
            .or_else(|denial| check_range(user, range).map_err(|_| denial)),
        Request::Get { .. }
        | Request::Read(_)
        | Request::Digest
        | Request::Member(_)
        | Request::Backup(_)
        | Request::Lease(_) => check_in_any_database(user, request),
    }
}

/// What taking the lock or entering the election `name` needs besides writing the own key: to read the
/// queue, as clients do that queue by themselves.
pub fn check_lock(user: &User, name: &[u8]) -> Result<(), Denial> {
    check_first_database(user)?;
    check_name(user, "range")?;
    check_prefix(user, &[name, b"/"].concat())
}

/// What `Proclaim` and `Resign` need. Their transaction compares one key of the queue and writes it, so
/// whoever may campaign needs neither `EXEC` nor `GET` for it.
pub fn check_leader_change(user: &User, txn: &[u8]) -> Result<(), Denial> {
    check_first_database(user)?;
    check_each_touch(txn, |touch| match touch.kind {
        TouchKind::Read if !touch.is_past => {
            check_touch(user, touch).or_else(|_| check(user, "range", [touch.key], KeyAccess::READ))
        }
        TouchKind::Read | TouchKind::Put | TouchKind::Delete => check_touch(user, touch),
    })
}

fn check_entry(user: &User, command: &[u8]) -> Result<(), Denial> {
    match EntryKind::of(command) {
        // What cannot be read is refused for that.
        EntryKind::Command => Command::decode(command).map_or(Ok(()), |it| check_write(user, it)),
        EntryKind::Load => {
            if let Ok(Load { step: LoadStep::Follow(_), .. }) = Load::decode(command) {
                check_name(user, "replicaof")?;
                check_subcommand(user, "function", "restore")?;
            }
            check_name(user, "flushall")?;
            check_name(user, "set")?;
            check_subcommand(user, "lease", "grant").and(check_all_keys(user))
        }
        // It can do whatever the other subcommands can.
        EntryKind::Functions => check_subcommand(user, "function", "restore"),
        EntryKind::Index => check_index_change(user, command),
        EntryKind::Queues
            if QueuesChange::is_for_clients(command)
                && !QueuesChange::changes_patterns(command) =>
        {
            check_subcommand(user, "queues", "unpark")
        }
        EntryKind::Queues => check_subcommand(user, "queues", "protect").and(check_subcommand(
            user,
            "queues",
            "unprotect",
        )),
        EntryKind::Settings => check_subcommand(user, "config", "set"),
        // Only a leader makes these, and a node refuses them as malformed.
        EntryKind::Envelope | EntryKind::Eviction | EntryKind::RemoveDue | EntryKind::TimeShift => {
            Ok(())
        }
    }
}

/// The node of a Redis client checks the prefixes of an index that it drops. Here they are unknown.
fn check_index_change(user: &User, command: &[u8]) -> Result<(), Denial> {
    let change = IndexChange::decode(command);
    if let Some(index) = change.as_ref().ok().and_then(IndexChange::added) {
        check_name(user, "ft.create").and(check_definition(user, &index.words()))?;
    }
    let name = match &change {
        Ok(IndexChange::Create(_)) => return Ok(()),
        Ok(IndexChange::Replace(_)) | Err(_) => "ft.dropindex",
        Ok(change) => change.command(),
    };
    check_name(user, name).and(check_prefix(user, b""))
}

/// A user may index only what it may read. Words that define no index are refused later.
pub fn check_definition(user: &User, words: &[&[u8]]) -> Result<(), Denial> {
    let prefixes = Definition::parse(words).map_or_else(|_| Vec::new(), |it| it.prefixes);
    let hidden = prefixes.into_iter().find(|prefix| !user.may_read_prefix(prefix));
    hidden.map_or(Ok(()), |prefix| Err(Denial::Key([&prefix[..], b"*"].concat())))
}

/// Whether the user may send the request, whatever keys leases have.
pub fn check_request(user: &User, request: &Request) -> Result<(), Denial> {
    check_databases(user, || used_by_request(request))?;
    check_in_any_database(user, request)
}

fn check_in_any_database(user: &User, request: &Request) -> Result<(), Denial> {
    match request {
        Request::Get { key } => check(user, "get", [&**key], KeyAccess::READ),
        Request::Write { command } => check_entry(user, command),
        Request::Digest => check_name(user, "digest"),
        // A hash of a value can give that value away.
        Request::Read(_) if request.reads_digests() => {
            check_name(user, "dump").and(check_prefix(user, b""))
        }
        Request::Read(op) => check_step(user, &op.step()),
        Request::Backup(_) => check_backup(user),
        Request::Member(request) => check_subcommand(user, "raft", member_subcommand(request)),
        Request::Lease(LeaseRequest::KeepAlive { .. }) => {
            check_subcommand(user, "lease", "keepalive")
        }
        Request::Lease(LeaseRequest::Find { .. }) => check_subcommand(user, "lease", "ttl"),
        Request::Lease(LeaseRequest::List) => check_subcommand(user, "lease", "list"),
    }
}

/// A backup has all values, and the hashes of all passwords. So a category allows it only to a user who
/// may read those hashes anyway. Other users need the rule `+backup` itself.
fn check_backup(user: &User) -> Result<(), Denial> {
    BACKUP.check(user)?;
    let sees_hashes = check_users(user).or_else(|_| check_subcommand(user, "acl", "list")).is_ok();
    if !sees_hashes && !user.command_rules().split(' ').any(|rule| rule == "+backup") {
        return Err(Denial::Command("backup".to_owned()));
    }
    check_prefix(user, b"")
}

fn member_subcommand(request: &MemberRequest) -> &'static str {
    match request {
        MemberRequest::Add { .. } => "add",
        MemberRequest::Promote { .. } => "promote",
        MemberRequest::Remove { .. } => "remove",
        MemberRequest::Transfer { .. } => "transfer",
        MemberRequest::Level { .. } => "level",
    }
}

/// What the audit log says of a request: `None` if it neither administrates nor writes.
pub fn audited_request(request: &Request) -> Option<Audited> {
    let (name, subcommand, key) = match request {
        Request::Member(request) => ("raft", member_subcommand(request), None),
        Request::Backup(BackupRequest::Begin) => return BACKUP.audited(None),
        Request::Write { command } if EntryKind::of(command) == EntryKind::Load => {
            match Load::decode(command).ok()?.step {
                LoadStep::Begin { .. } => ("flushall", "", None),
                LoadStep::Leases(_) => ("lease", "grant", None),
                LoadStep::Keys(keys) => ("mset", "", Some(keys.first()?.key)),
                LoadStep::Records { .. } | LoadStep::Abort | LoadStep::Undo(_) => {
                    ("restore", "", None)
                }
                LoadStep::Follow(FollowStep::Functions(_)) => ("function", "restore", None),
                LoadStep::Follow(FollowStep::KeepAlive) => return None,
                LoadStep::Follow(_) => ("replicaof", "", None),
                LoadStep::Finish { .. }
                | LoadStep::Raise { .. }
                | LoadStep::SkipRevisions
                | LoadStep::Open
                | LoadStep::Close => return None,
            }
        }
        Request::Write { command } if EntryKind::of(command) == EntryKind::Functions => {
            ("function", "restore", None)
        }
        Request::Write { command } if EntryKind::of(command) == EntryKind::Index => {
            (IndexChange::decode(command).ok()?.command(), "", None)
        }
        Request::Write { command } if EntryKind::of(command) == EntryKind::Queues => {
            match QueuesChange::decode(command) {
                Ok(QueuesChange::Unprotect(_)) => ("queues", "unprotect", None),
                Ok(QueuesChange::Unpark(_)) => ("queues", "unpark", None),
                _ => ("queues", "protect", None),
            }
        }
        Request::Write { command } => match Command::decode(command).ok()? {
            Command::OpenSession => return None,
            Command::Users(UsersChange::Delete { .. }) => ("acl", "deluser", None),
            Command::Users(_) => ("acl", "setuser", None),
            Command::Lease(LeaseChange::Grant { .. }) => ("lease", "grant", None),
            Command::Lease(LeaseChange::End(_)) => ("lease", "revoke", None),
            Command::Txn(txn) => return audited_txn(txn.request),
            Command::Compact { .. } => return None,
            Command::Write { op, .. } => return audited_write(&op.ops()),
        },
        Request::Get { .. }
        | Request::Read(_)
        | Request::Digest
        | Request::Backup(_)
        | Request::Lease(_) => return None,
    };
    subject(name, subcommand).audited(key)
}

/// A transaction counts as its first write.
fn audited_write(ops: &Ops<'_>) -> Option<Audited> {
    let mut first = None;
    ops.for_each_step(|Step { names_db, op, .. }| {
        if first.is_none() && !op.is_read() && !matches!(op, Op::Watch { .. }) {
            let name = if *names_db { "exec" } else { name_of(op) };
            first = Some(subject(name, "").audited(op.first_key()));
        }
    });
    first.flatten()
}

fn audited_txn(txn: &[u8]) -> Option<Audited> {
    let mut first = None;
    touched(txn, &mut |touch| {
        if touch.kind != TouchKind::Read && first.is_none() {
            first = subject(name_of_touch(touch), "").audited(Some(touch.key));
        }
    });
    first
}

/// The status of a node.
pub fn check_status(user: &User) -> Result<(), Denial> {
    check_name(user, "info")
}

/// A user who sees a lease learns the names of its keys, and one who renews it keeps them.
pub fn check_leased(user: &User, keys: &[Key], access: KeyAccess) -> Result<(), Denial> {
    check_first_database(user)?;
    check_keys(user, keys.iter().map(|key| &**key), access)
}

/// What others may do.
pub fn check_users(user: &User) -> Result<(), Denial> {
    check_subcommand(user, "acl", "getuser")
}

pub fn check_changes(user: &User, prefix: &[u8]) -> Result<(), Denial> {
    check_first_database(user)?;
    check_name(user, "changes")?;
    check_prefix(user, prefix)
}

/// Whether the user may watch the keys from `start` on and before `end`.
pub fn check_watch(user: &User, start: &[u8], end: Option<&[u8]>) -> Result<(), Denial> {
    check_first_database(user)?;
    check_name(user, "changes")?;
    let may_read = user.may_use_range(start, end, KeyAccess::READ);
    if may_read { Ok(()) } else { Err(Denial::Key(start.to_vec())) }
}

/// Whether it may read all keys with this prefix.
pub(super) fn check_prefix(user: &User, prefix: &[u8]) -> Result<(), Denial> {
    if user.may_read_prefix(prefix) { Ok(()) } else { Err(Denial::Key(prefix.to_vec())) }
}

/// `subcommand` is empty if the command has none.
fn subject(name: &str, subcommand: &str) -> Subject {
    let row = find(name.as_bytes()).expect("the command is in the table");
    Subject::of(match subcommand {
        "" => row,
        word => row.subcommand(word.as_bytes()).expect("the subcommand is in the table"),
    })
}

pub fn check_subcommand(user: &User, name: &str, subcommand: &str) -> Result<(), Denial> {
    subject(name, subcommand).check(user)
}

pub(super) fn check_name(user: &User, name: &str) -> Result<(), Denial> {
    check_subcommand(user, name, "")
}

fn check<'a>(
    user: &User,
    name: &str,
    keys: impl IntoIterator<Item = &'a [u8]>,
    access: KeyAccess,
) -> Result<(), Denial> {
    check_name(user, name)?;
    check_keys(user, keys, access)
}

pub(super) fn check_keys<'a>(
    user: &User,
    keys: impl IntoIterator<Item = &'a [u8]>,
    access: KeyAccess,
) -> Result<(), Denial> {
    match keys.into_iter().find(|key| !user.may_use_key(key, access)) {
        Some(key) => Err(Denial::Key(key.to_vec())),
        None => Ok(()),
    }
}

fn check_write(user: &User, command: Command<'_>) -> Result<(), Denial> {
    match command {
        // It makes a write safe to repeat, and does nothing by itself.
        Command::OpenSession => Ok(()),
        Command::Users(UsersChange::Delete { .. }) => check_subcommand(user, "acl", "deluser"),
        Command::Users(_) => check_subcommand(user, "acl", "setuser"),
        Command::Lease(LeaseChange::Grant { .. }) => check_subcommand(user, "lease", "grant"),
        Command::Lease(LeaseChange::End(_)) => {
            check_subcommand(user, "lease", "revoke")?;
            check_all_keys(user)
        }
        Command::Txn(txn) => {
            check_name(user, "exec")?;
            check_touched(user, txn.request)
        }
        // It takes old values from all readers.
        Command::Compact { .. } => check_all_keys(user),
        Command::Write { op, .. } => match op.ops() {
            Ops::One(step) => check_step(user, &step),
            Ops::Transaction(transaction) => {
                check_name(user, "exec")?;
                transaction.try_for_each_step(|step| check_step(user, step))
            }
        },
    }
}

fn check_touched(user: &User, txn: &[u8]) -> Result<(), Denial> {
    check_each_touch(txn, |touch| check_touch(user, touch))
}

fn check_each_touch(
    txn: &[u8],
    check: impl Fn(Touch<'_>) -> Result<(), Denial>,
) -> Result<(), Denial> {
    let mut checked = Ok(());
    touched(txn, &mut |touch| {
        if checked.is_ok() {
            checked = check(touch);
        }
    });
    checked
}

/// Etcd's reads count as `GET` and `RANGE`, and its writes as `SET` and `DEL`. A read at a revision
/// also needs `CHANGES`.
fn check_touch(user: &User, touch: Touch<'_>) -> Result<(), Denial> {
    let Touch { key, range_end, kind, is_past } = touch;
    if is_past {
        check_name(user, "changes")?;
    }
    let access = if kind == TouchKind::Read { KeyAccess::READ } else { KeyAccess::WRITE };
    if range_end.is_empty() {
        return check(user, name_of_touch(touch), [key], access);
    }
    check_name(user, name_of_touch(touch))?;
    let end = Some(range_end).filter(|end| **end != [0]);
    let may_use = user.may_use_range(key, end, access);
    if may_use { Ok(()) } else { Err(Denial::Key(key.to_vec())) }
}

fn name_of_touch(touch: Touch<'_>) -> &'static str {
    match touch.kind {
        TouchKind::Read if touch.range_end.is_empty() => "get",
        TouchKind::Read => "range",
        TouchKind::Put => "set",
        TouchKind::Delete => "del",
    }
}

/// The Redis command that does the same.
pub(super) fn name_of(op: &Op<'_>) -> &'static str {
    match op {
        Op::Set { report: Report::Swapped, .. } => "cas",
        Op::Set { .. } => "set",
        Op::Remove { report: Report::OldValue, .. } => "getdel",
        Op::Remove { report: Report::Changed, .. } => "delifeq",
        Op::Remove { .. } | Op::RemoveMany(_) | Op::RemoveExpired { .. } => "del",
        Op::SetMany(_) => "mset",
        Op::Increment { .. } => "incrby",
        Op::Append { .. } => "append",
        Op::Expire { get: true, .. } => "getex",
        Op::Expire { .. } => "expire",
        Op::Flush | Op::FlushAll => "flushall",
        Op::Publish { channel, .. } if shard_name(channel).is_some() => "spublish",
        Op::Publish { .. } => "publish",
        Op::Watch { .. } | Op::Read(ReadOp::Versions(_), _) => "watch",
        Op::Read(ReadOp::Values(_), _) => "mget",
        Op::Read(ReadOp::Lengths(_), _) => "exists",
        Op::Read(ReadOp::Expiry(_), _) => "ttl",
        Op::Read(ReadOp::Stat(_), _) => "stat",
        Op::Read(ReadOp::RandomKey, _) => "randomkey",
        Op::Read(ReadOp::Digest, _) => "digest",
        Op::Read(ReadOp::Range(Range { with_values: false, .. }), _) => "scan",
        Op::Read(ReadOp::Range(_) | ReadOp::Etcd(_), _) => "range",
        Op::Command(_) | Op::ReadCommand(_) | Op::Read(ReadOp::Redis(_), _) => "exec",
    }
}

pub(super) fn check_step(user: &User, step: &Step<'_>) -> Result<(), Denial> {
    match step.op {
        Op::Publish { channel, .. } => {
            check_name(user, name_of(&step.op))?;
            let name = channel_name(channel);
            if user.may_use_channel(name) { Ok(()) } else { Err(Denial::Channel(name.to_vec())) }
        }
        // Only Redis commands become such a step, and their rows say what they need.
        _ if step.names_db => check_all_keys(user),
        // Only leaders send it, and a client is refused for that.
        Op::RemoveExpired { .. } => Ok(()),
        // What cannot be read is refused for that.
        Op::Read(ReadOp::Etcd(request), _) => {
            touched_by_range(request).map_or(Ok(()), |touch| check_touch(user, touch))
        }
        Op::Read(ReadOp::Range(range), _) if range.with_values => check_range(user, range),
        op => {
            check_name(user, name_of(&op))?;
            op.try_for_each_key(|used| check_keys(user, [used.key], used.access))
        }
    }
}

fn check_range(user: &User, Range { start, end, .. }: &Range) -> Result<(), Denial> {
    check_name(user, "range")?;
    let may_read = user.may_use_range(start, end.as_deref(), KeyAccess::READ);
    if may_read { Ok(()) } else { Err(Denial::Key(start.to_vec())) }
}
