//! Whether a user may send a binary request. It has the same rules as the text command that does the
//! same.

use super::permissions::{Audited, BACKUP, Denial, Subject, check_all_keys};
use crate::kv::etcd::{Touch, TouchKind, is_single_write, touched, touched_by_range};
use crate::kv::{
    BackupRequest, Command, Condition, Key, KeyAccess, LeaseChange, LeaseRequest, Load, LoadStep,
    MemberRequest, Range, ReadOp, Request, TimedOp, Transaction, TransactionStep, User,
    UsersChange, WriteOp,
};
use crate::protocol::redis::find;

/// What a node checks when a request arrives, in every protocol. It goes on to check the keys of leases
/// ([`super::LeaseUse`]). Three kinds of request need less than [`check_request`] demands.
pub(crate) fn admit_request(user: &User, request: &Request) -> Result<(), Denial> {
    match request {
        Request::Write { command } if Load::is_one(command) => check_request(user, request),
        Request::Write { command } => match Command::decode(command) {
            Ok(Command::Lease(LeaseChange::End(_))) => check_subcommand(user, "lease", "revoke"),
            // Put, DeleteRange and Lock of etcd's API come as transactions, and need no `EXEC`.
            Ok(Command::Txn(txn)) if is_single_write(txn.request) => {
                check_touched(user, txn.request)
            }
            command => command.map_or(Ok(()), |command| check_write(user, command)),
        },
        // Whoever may read the values of a range may read its keys, without `SCAN`.
        Request::Read(op @ ReadOp::Range(range)) => {
            check_read(user, op).or_else(|denial| check_range(user, range).map_err(|_| denial))
        }
        Request::Get { .. }
        | Request::Read(_)
        | Request::Digest
        | Request::Member(_)
        | Request::Backup(_)
        | Request::Lease(_) => check_request(user, request),
    }
}

/// What taking the lock or entering the election `name` needs besides writing the own key: to read the
/// queue, as clients do that queue by themselves.
pub(crate) fn check_lock(user: &User, name: &[u8]) -> Result<(), Denial> {
    check_name(user, "range")?;
    check_prefix(user, &[name, b"/"].concat())
}

/// What `Proclaim` and `Resign` need. Their transaction compares one key of the queue and writes it, so
/// whoever may campaign needs neither `EXEC` nor `GET` for it.
pub(crate) fn check_leader_change(user: &User, txn: &[u8]) -> Result<(), Denial> {
    check_each_touch(txn, |touch| match touch.kind {
        TouchKind::Read => {
            check_touch(user, touch).or_else(|_| check(user, "range", [touch.key], KeyAccess::READ))
        }
        TouchKind::Put | TouchKind::Delete => check_touch(user, touch),
    })
}

/// Whether the user may send the request, whatever keys leases have.
pub fn check_request(user: &User, request: &Request) -> Result<(), Denial> {
    match request {
        Request::Get { key } => check(user, "get", [&**key], KeyAccess::READ),
        Request::Write { command } if Load::is_one(command) => {
            check_name(user, "flushall")?;
            check_name(user, "set")?;
            check_subcommand(user, "lease", "grant").and(check_all_keys(user))
        }
        // What cannot be read is refused for that.
        Request::Write { command } => {
            Command::decode(command).map_or(Ok(()), |command| check_write(user, command))
        }
        Request::Digest => check_name(user, "digest"),
        Request::Read(op) => check_read(user, op),
        // A backup has all values, and the hashes of all passwords.
        Request::Backup(_) => BACKUP.check(user).and(check_prefix(user, b"")),
        Request::Member(request) => check_subcommand(user, "raft", member_subcommand(request)),
        Request::Lease(LeaseRequest::KeepAlive { .. }) => {
            check_subcommand(user, "lease", "keepalive")
        }
        Request::Lease(LeaseRequest::Find { .. }) => check_subcommand(user, "lease", "ttl"),
        Request::Lease(LeaseRequest::List) => check_subcommand(user, "lease", "list"),
    }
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

/// The same for an audit: `None` if the request neither administrates nor writes.
pub fn audited_request(request: &Request) -> Option<Audited> {
    let (name, subcommand, key) = match request {
        Request::Member(request) => ("raft", member_subcommand(request), None),
        Request::Backup(BackupRequest::Begin) => return BACKUP.audited(None),
        Request::Write { command } if Load::is_one(command) => {
            match Load::decode(command).ok()?.step {
                LoadStep::Begin { .. } => ("flushall", "", None),
                LoadStep::Leases(_) => ("lease", "grant", None),
                LoadStep::Keys(keys) => ("mset", "", Some(keys.first()?.key)),
                LoadStep::Records { .. } => ("restore", "", None),
                LoadStep::Finish { .. }
                | LoadStep::Raise { .. }
                | LoadStep::Open
                | LoadStep::Close => return None,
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
            Command::Write { op, .. } => {
                let (name, key) = audited_op(&op)?;
                (name, "", key)
            }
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
fn audited_op<'a>(op: &WriteOp<'a>) -> Option<(&'static str, Option<&'a [u8]>)> {
    let WriteOp::Timed { op: TimedOp::Transaction(transaction), .. } = op else {
        return Some((name_of(op), op.first_key()));
    };
    transaction.steps.iter().find_map(|step| match step {
        TransactionStep::Write(op) => audited_op(&op),
        TransactionStep::Timed(op) => audited_op(&WriteOp::Timed { stamp: 0, op }),
        TransactionStep::Read(_) => None,
    })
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

/// The end of a lease removes these keys.
pub fn check_lease_end(user: &User, keys: &[Key]) -> Result<(), Denial> {
    check_subcommand(user, "lease", "revoke")?;
    check_leased(user, keys, KeyAccess::WRITE)
}

/// A user who sees a lease learns the names of its keys, and one who renews it keeps them.
pub fn check_leased(user: &User, keys: &[Key], access: KeyAccess) -> Result<(), Denial> {
    check_keys(user, keys.iter().map(|key| &**key), access)
}

/// What others may do.
pub fn check_users(user: &User) -> Result<(), Denial> {
    check_subcommand(user, "acl", "getuser")
}

pub fn check_changes(user: &User, prefix: &[u8]) -> Result<(), Denial> {
    check_name(user, "changes")?;
    check_prefix(user, prefix)
}

/// The same for keys from `start` on and before `end`.
pub fn check_watch(user: &User, start: &[u8], end: Option<&[u8]>) -> Result<(), Denial> {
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

pub(super) fn check_subcommand(user: &User, name: &str, subcommand: &str) -> Result<(), Denial> {
    subject(name, subcommand).check(user)
}

fn check_name(user: &User, name: &str) -> Result<(), Denial> {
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

fn check_keys<'a>(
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
        Command::Write { op, .. } => check_op(user, op),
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

/// Etcd's reads count as `GET` and `RANGE`, and its writes as `SET` and `DEL`.
fn check_touch(user: &User, touch: Touch<'_>) -> Result<(), Denial> {
    let Touch { key, range_end, kind } = touch;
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

/// The text command that does the same.
fn name_of(op: &WriteOp<'_>) -> &'static str {
    match op {
        WriteOp::Put { .. } | WriteOp::Set { .. } => "set",
        WriteOp::Delete { .. } | WriteOp::DeleteMany { .. } => "del",
        WriteOp::CompareAndSet { .. } => "cas",
        WriteOp::Increment { .. } => "incrby",
        WriteOp::Remove { get: true, .. } => "getdel",
        WriteOp::Remove { .. } => "delifeq",
        WriteOp::PutMany { .. } => "mset",
        WriteOp::Append { .. } => "append",
        WriteOp::Flush => "flushall",
        WriteOp::Timed { op, .. } => name_of_timed(op),
    }
}

pub(super) fn name_of_timed(op: &TimedOp<'_>) -> &'static str {
    match op {
        TimedOp::Set { .. } => "set",
        TimedOp::Expire { get: true, .. } => "getex",
        TimedOp::Expire { .. } => "expire",
        TimedOp::RemoveExpired { .. } => "del",
        TimedOp::Transaction(_) | TimedOp::Redis(_) => "exec",
    }
}

fn check_op(user: &User, op: WriteOp<'_>) -> Result<(), Denial> {
    use KeyAccess as Access;
    let name = name_of(&op);
    match op {
        WriteOp::Put { key, .. } | WriteOp::Delete { key } | WriteOp::Append { key, .. } => {
            check(user, name, [key], Access::WRITE)
        }
        WriteOp::CompareAndSet { key, .. }
        | WriteOp::Increment { key, .. }
        | WriteOp::Remove { key, .. } => check(user, name, [key], Access::BOTH),
        WriteOp::Set { key, condition, get, .. } => {
            check(user, name, [key], set_access(condition, get))
        }
        WriteOp::PutMany { pairs } => {
            check(user, name, pairs.pairs().map(|(key, _)| key), Access::WRITE)
        }
        WriteOp::DeleteMany { keys } => check(user, name, keys.iter(), Access::WRITE),
        WriteOp::Flush => check_name(user, name),
        WriteOp::Timed { op, .. } => check_timed(user, op),
    }
}

/// With the old value, or a condition on it, the answer says something about it.
fn set_access(condition: Condition<'_>, get: bool) -> KeyAccess {
    let tells = get || matches!(condition, Condition::Equals(_));
    if tells { KeyAccess::BOTH } else { KeyAccess::WRITE }
}

fn check_timed(user: &User, op: TimedOp<'_>) -> Result<(), Denial> {
    let name = name_of_timed(&op);
    match op {
        TimedOp::Set { key, condition, get, .. } => {
            check(user, name, [key], set_access(condition, get))
        }
        TimedOp::Expire { key, get: true, .. } => check(user, name, [key], KeyAccess::BOTH),
        TimedOp::Expire { key, .. } => check(user, name, [key], KeyAccess::WRITE),
        // Only leaders send it, and a client is refused for that.
        TimedOp::RemoveExpired { .. } => Ok(()),
        // Only text commands become such a write, and their rows say what they need.
        TimedOp::Redis(_) => check_all_keys(user),
        TimedOp::Transaction(transaction) => check_transaction(user, transaction),
    }
}

fn check_transaction(user: &User, transaction: Transaction<'_>) -> Result<(), Denial> {
    check_name(user, "exec")?;
    if transaction.watched.count() > 0 {
        let watched = transaction.watched.iter().map(|(key, _)| key);
        check(user, "watch", watched, KeyAccess::NONE)?;
    }
    for step in transaction.steps.iter() {
        match step {
            TransactionStep::Write(op) => check_op(user, op)?,
            TransactionStep::Timed(op) => check_timed(user, op)?,
            TransactionStep::Read(op) => check_read(user, &op)?,
        }
    }
    Ok(())
}

fn check_read(user: &User, op: &ReadOp) -> Result<(), Denial> {
    match op {
        ReadOp::Values(keys) => check(user, "mget", keys.iter().map(|key| &**key), KeyAccess::READ),
        ReadOp::Lengths(keys) => {
            check(user, "exists", keys.iter().map(|key| &**key), KeyAccess::NONE)
        }
        ReadOp::Versions(keys) => {
            check(user, "watch", keys.iter().map(|key| &**key), KeyAccess::NONE)
        }
        ReadOp::Expiry(key) => check(user, "ttl", [&**key], KeyAccess::READ),
        ReadOp::Stat(key) => check(user, "stat", [&**key], KeyAccess::READ),
        // What cannot be read is refused for that.
        ReadOp::Etcd(request) => {
            touched_by_range(request).map_or(Ok(()), |touch| check_touch(user, touch))
        }
        // Only text commands become such a read, and their rows say what they need.
        ReadOp::Redis(_) => check_all_keys(user),
        ReadOp::RandomKey => check_name(user, "randomkey"),
        ReadOp::Digest => check_name(user, "digest"),
        ReadOp::Range(Range { with_values: false, .. }) => check_name(user, "scan"),
        ReadOp::Range(range) => check_range(user, range),
    }
}

fn check_range(user: &User, Range { start, end, .. }: &Range) -> Result<(), Denial> {
    check_name(user, "range")?;
    let may_read = user.may_use_range(start, end.as_deref(), KeyAccess::READ);
    if may_read { Ok(()) } else { Err(Denial::Key(start.to_vec())) }
}
