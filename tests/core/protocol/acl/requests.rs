//! Binary requests, and what the other protocols turn into them, have the rules of the text command that
//! does the same.

use super::{is_enough, user};
use raftkv_kv::{
    AuthAction, AuthChange, BackupRequest, Blobs, Command, Condition, EndedLeases, Expiry,
    KeyAccess, LeaseChange, LeaseRequest, MemberRequest, Range, ReadOp, Request, StepBuffer,
    TimeCondition, TimedOp, Transaction, TransactionStep, UsersChange, WatchedBuffer, WriteOp,
};
use raftkv_protocol::acl::{
    Audited, Denial, audited_request, check_changes, check_leased, check_request, check_status,
    check_users, check_watch,
};
use raftkv_util::protobuf::{put_bytes, put_message, put_number};

const KEY: &[u8] = b"a";
const VALUE: &[u8] = b"1";

fn command(command: Command<'_>) -> Request {
    Request::Write { command: command.to_bytes().into() }
}

fn write(op: WriteOp<'_>) -> Request {
    command(Command::Write { request: None, op })
}

fn set(condition: Condition<'_>, get: bool) -> Request {
    write(WriteOp::Set { key: KEY, value: VALUE, condition, get })
}

fn timed(op: TimedOp<'_>) -> Request {
    write(WriteOp::Timed { stamp: 0, op })
}

fn set_until(condition: Condition<'_>, get: bool) -> Request {
    let expiry = Expiry::After(1000);
    timed(TimedOp::Set { key: KEY, value: VALUE, condition, get, expiry })
}

fn expire(get: bool) -> Request {
    let (expiry, condition) = (Expiry::After(1000), TimeCondition::Always);
    timed(TimedOp::Expire { key: KEY, expiry, condition, get })
}

fn transaction(watched: &[&[u8]], steps: &[TransactionStep<'_>]) -> Request {
    let (mut watched_keys, mut buffer) = (WatchedBuffer::default(), StepBuffer::default());
    watched.iter().for_each(|key| watched_keys.push(key, 1));
    steps.iter().for_each(|step| buffer.push(step));
    let (watched, steps) = (watched_keys.watched(), buffer.steps());
    timed(TimedOp::Transaction(Transaction { watched, answer_bytes_max: 100, steps, reply: None }))
}

fn range(start: &str, end: Option<&str>, with_values: bool) -> Request {
    Request::Read(ReadOp::Range(Range {
        start: start.as_bytes().into(),
        end: end.map(|end| end.as_bytes().into()),
        reverse: false,
        pattern: None,
        with_values,
        keys_max: 10,
        partial: true,
    }))
}

/// A `RangeRequest`, and the beginning of a `DeleteRangeRequest`.
fn etcd_keys(key: &str, range_end: &str) -> Vec<u8> {
    let mut message = Vec::new();
    put_bytes(&mut message, 1, key.as_bytes());
    put_bytes(&mut message, 2, range_end.as_bytes());
    message
}

fn etcd_range(key: &str, range_end: &str) -> Request {
    Request::Read(ReadOp::Etcd(etcd_keys(key, range_end).into()))
}

/// A `TxnRequest` with one operation, whose field is `kind`.
fn etcd_txn(kind: u64, message: &[u8]) -> Request {
    etcd_txn_of(&[(kind, message.to_vec())])
}

/// The same with several operations.
fn etcd_txn_of(operations: &[(u64, Vec<u8>)]) -> Request {
    let mut txn = Vec::new();
    for (kind, message) in operations {
        let mut operation = Vec::new();
        put_message(&mut operation, *kind, message);
        put_message(&mut txn, 2, &operation);
    }
    Request::Write { command: Command::txn_bytes(&txn, 100).into() }
}

const ETCD_RANGE: u64 = 1;
const ETCD_PUT: u64 = 2;
const ETCD_DELETE: u64 = 3;

fn etcd_put(with_old: bool) -> Request {
    let mut put = etcd_keys("a", "1");
    put_number(&mut put, 4, u64::from(with_old));
    etcd_txn(ETCD_PUT, &put)
}

fn auth_change() -> Request {
    let action = AuthAction::DeleteRole;
    command(Command::Users(UsersChange::Auth(AuthChange { action, name: "r", value: b"" })))
}

fn end_of_lease() -> Request {
    let ids = EndedLeases::to_bytes([(1, 0)]);
    command(Command::Lease(LeaseChange::End(EndedLeases::new(&ids))))
}

/// Requests about key `a` or no key, the commands that a user needs for each, and what it must be
/// allowed to do with the key.
fn requests() -> Vec<(Request, &'static [&'static str], &'static str)> {
    let keys = || vec![KEY.into()];
    let pairs = Blobs::to_bytes([KEY, VALUE]);
    let pairs = Blobs::new(&pairs).expect("just encoded");
    let many = Blobs::to_bytes([KEY]);
    let many = Blobs::new(&many).expect("just encoded");
    let (key, value, expected) = (KEY, VALUE, Some(VALUE));
    let name = || "raft-1".to_owned();
    let put = TransactionStep::Write(WriteOp::Put { key, value });
    let removed = TransactionStep::Timed(TimedOp::Expire {
        key,
        expiry: Expiry::Never,
        condition: TimeCondition::Always,
        get: false,
    });
    let read = TransactionStep::Read(ReadOp::Values(keys()));
    vec![
        (Request::Get { key: KEY.into() }, &["get"], "R"),
        (write(WriteOp::Put { key, value }), &["set"], "W"),
        (write(WriteOp::Delete { key }), &["del"], "W"),
        (write(WriteOp::CompareAndSet { key, expected, value }), &["cas"], "RW"),
        (write(WriteOp::Increment { key, delta: 1 }), &["incrby"], "RW"),
        (set(Condition::Absent, false), &["set"], "W"),
        (set(Condition::Always, true), &["set"], "RW"),
        (set(Condition::Equals(VALUE), false), &["set"], "RW"),
        (write(WriteOp::Remove { key, expected: None, get: true }), &["getdel"], "RW"),
        (write(WriteOp::Remove { key, expected, get: false }), &["delifeq"], "RW"),
        (write(WriteOp::PutMany { pairs }), &["mset"], "W"),
        (write(WriteOp::DeleteMany { keys: many }), &["del"], "W"),
        (write(WriteOp::Append { key, value, bytes_max: 100 }), &["append"], "W"),
        (write(WriteOp::Flush), &["flushall"], ""),
        (set_until(Condition::Always, false), &["set"], "W"),
        (set_until(Condition::Always, true), &["set"], "RW"),
        (expire(false), &["expire"], "W"),
        (expire(true), &["getex"], "RW"),
        (transaction(&[], &[]), &["exec"], ""),
        (transaction(&[], &[put]), &["exec", "set"], "W"),
        (transaction(&[], &[removed]), &["exec", "expire"], "W"),
        (transaction(&[], &[read]), &["exec", "mget"], "R"),
        (transaction(&[KEY], &[]), &["exec", "watch"], "any"),
        (Request::Digest, &["digest"], ""),
        (Request::Read(ReadOp::Values(keys())), &["mget"], "R"),
        (Request::Read(ReadOp::Lengths(keys())), &["exists"], "any"),
        (Request::Read(ReadOp::Versions(keys())), &["watch"], "any"),
        (Request::Read(ReadOp::Expiry(KEY.into())), &["ttl"], "R"),
        (Request::Read(ReadOp::Stat(KEY.into())), &["stat"], "R"),
        (Request::Read(ReadOp::RandomKey), &["randomkey"], ""),
        (Request::Read(ReadOp::Digest), &["digest"], ""),
        (range("", None, false), &["scan"], ""),
        (range("a", Some("a\0"), true), &["range"], "R"),
        (etcd_range("a", ""), &["get"], "R"),
        (etcd_range("a", "a\0"), &["range"], "R"),
        (etcd_put(false), &["exec", "set"], "W"),
        (etcd_put(true), &["exec", "set", "get"], "RW"),
        (etcd_txn(ETCD_DELETE, &etcd_keys("a", "a\0")), &["exec", "del"], "W"),
        (etcd_txn(ETCD_DELETE, &etcd_keys("a", "")), &["exec", "del"], "W"),
        (Request::Member(MemberRequest::Add { name: name() }), &["raft|add"], ""),
        (Request::Member(MemberRequest::Promote { name: name() }), &["raft|promote"], ""),
        (Request::Member(MemberRequest::Remove { name: name() }), &["raft|remove"], ""),
        (Request::Member(MemberRequest::Transfer { to: None }), &["raft|transfer"], ""),
        (Request::Member(MemberRequest::Level { level: 4 }), &["raft|level"], ""),
        (Request::Lease(LeaseRequest::KeepAlive { ids: vec![1] }), &["lease|keepalive"], ""),
        (Request::Lease(LeaseRequest::Find { id: 1, with_keys: true }), &["lease|ttl"], ""),
        (Request::Lease(LeaseRequest::List), &["lease|list"], ""),
        (command(Command::Lease(LeaseChange::Grant { id: 1, ttl_ms: 1 })), &["lease|grant"], ""),
        (
            command(Command::Users(UsersChange::Set { name: "a", rules: b"on" })),
            &["acl|setuser"],
            "",
        ),
        (command(Command::Users(UsersChange::Delete { names: "a" })), &["acl|deluser"], ""),
        (auth_change(), &["acl|setuser"], ""),
        (command(Command::OpenSession), &[], ""),
    ]
}

#[test]
fn a_request_needs_the_rules_of_the_command_that_does_the_same() {
    for (request, names, needed) in requests() {
        let check = |rules: &str| check_request(&user(rules), &request);
        let allowed: String = names.iter().map(|name| format!(" +{name}")).collect();
        assert_eq!(check(&format!("~a{allowed}")), Ok(()), "{request:?}");
        for name in names {
            let denied = Err(Denial::Command((*name).to_owned()));
            assert_eq!(check(&format!("~* +@all -{name}")), denied, "{request:?}");
        }
        for has in ["", "R", "W", "RW"] {
            let rule = if has.is_empty() { String::new() } else { format!("%{has}~a") };
            let expected =
                if is_enough(needed, has) { Ok(()) } else { Err(Denial::Key(KEY.to_vec())) };
            assert_eq!(check(&format!("+@all ~b {rule}")), expected, "{has}: {request:?}");
        }
    }
}

#[test]
fn a_request_about_keys_that_it_does_not_name_needs_a_rule_for_all_of_them() {
    let compact = command(Command::Compact { revision: 1 });
    let delete = etcd_txn(ETCD_DELETE, &etcd_keys("app:a", "app:b"));
    for (request, allowed, refused, denied) in [
        (range("app:a", Some("app:b"), true), "%R~app:*", "%W~*", "app:a"),
        (range("app:a", None, true), "%R~*", "~app:*", "app:a"),
        (etcd_range("app:a", "app:b"), "%R~app:*", "%W~*", "app:a"),
        (etcd_range("app:a", "\0"), "%R~*", "~app:*", "app:a"),
        (delete, "%W~app:*", "%R~*", "app:a"),
        (end_of_lease(), "%W~*", "%R~* ~app:*", "*"),
        (compact, "%W~*", "%R~* ~app:*", "*"),
        (Request::Backup(BackupRequest::Begin), "%R~*", "~app:*", ""),
    ] {
        let check = |rules: &str| check_request(&user(&format!("+@all {rules}")), &request);
        assert_eq!(check(allowed), Ok(()), "{request:?}");
        assert_eq!(check(refused), Err(Denial::Key(denied.into())), "{request:?}");
    }
    let backup = Request::Backup(BackupRequest::Begin);
    for (rules, expected) in [
        ("~* +backup", Ok(())),
        ("~* +@admin", Ok(())),
        ("~* +@all -acl +backup", Ok(())),
        ("~* +@read", Err(Denial::Command("backup".to_owned()))),
        ("~* +@keyspace", Err(Denial::Command("backup".to_owned()))),
        ("~* +@all -acl", Err(Denial::Command("backup".to_owned()))),
        ("~* +@all -@dangerous", Err(Denial::Command("backup".to_owned()))),
    ] {
        assert_eq!(check_request(&user(rules), &backup), expected, "{rules}");
    }
}

#[test]
fn what_cannot_be_read_is_left_to_those_who_refuse_it_for_that() {
    for request in [
        Request::Write { command: vec![0xff].into() },
        Request::Read(ReadOp::Etcd(vec![0xff].into())),
    ] {
        assert_eq!(check_request(&user(""), &request), Ok(()), "{request:?}");
    }
}

#[test]
fn the_other_questions_of_clients_have_a_command_as_well() {
    let denied = |name: &str| Err(Denial::Command(name.to_owned()));
    let denied_key = |key: &str| Err(Denial::Key(key.into()));
    for (rules, status, others) in [
        ("+info", Ok(()), denied("acl|getuser")),
        ("+acl|getuser", denied("info"), Ok(())),
        ("+acl|list", denied("info"), denied("acl|getuser")),
    ] {
        assert_eq!(check_status(&user(rules)), status, "{rules}");
        assert_eq!(check_users(&user(rules)), others, "{rules}");
    }
    for (rules, changes, watch) in [
        ("~app:* +@all -changes", denied("changes"), denied("changes")),
        ("%R~app:* +changes", Ok(()), Ok(())),
        ("~app:a* +changes", denied_key("app:"), Ok(())),
        ("%W~app:* +changes", denied_key("app:"), denied_key("app:a")),
    ] {
        assert_eq!(check_changes(&user(rules), b"app:"), changes, "{rules}");
        assert_eq!(check_watch(&user(rules), b"app:a", Some(b"app:b")), watch, "{rules}");
    }
    let keys = [&b"a"[..], b"b"].map(raftkv_kv::Key::from);
    for (rules, renewed, seen) in [
        ("~a ~b +lease", Ok(()), Ok(())),
        ("~a %R~b +lease", denied_key("b"), Ok(())),
        ("~a %W~b +lease", Ok(()), denied_key("b")),
    ] {
        assert_eq!(check_leased(&user(rules), &keys, KeyAccess::WRITE), renewed, "{rules}");
        assert_eq!(check_leased(&user(rules), &keys, KeyAccess::READ), seen, "{rules}");
    }
}

#[test]
fn an_audit_hears_of_binary_requests_by_the_same_names() {
    let audited = |name: &str, is_admin, key: Option<&[u8]>| {
        Some(Audited { name: name.to_owned(), is_admin, key: key.map(<[u8]>::to_vec) })
    };
    let admin = |name| audited(name, true, None);
    let (pairs, keys) = (Blobs::to_bytes([KEY, VALUE]), Blobs::to_bytes([KEY]));
    let (pairs, keys) = (Blobs::new(&pairs).expect("encoded"), Blobs::new(&keys).expect("encoded"));
    let read = TransactionStep::Read(ReadOp::Values(vec![KEY.into()]));
    let delete = TransactionStep::Write(WriteOp::Delete { key: KEY });
    for (request, expected) in [
        (Request::Get { key: KEY.into() }, None),
        (Request::Digest, None),
        (Request::Lease(LeaseRequest::List), None),
        (Request::Member(MemberRequest::Add { name: "a".to_owned() }), admin("raft|add")),
        (Request::Member(MemberRequest::Transfer { to: None }), admin("raft|transfer")),
        (Request::Member(MemberRequest::Level { level: 4 }), admin("raft|level")),
        (Request::Backup(BackupRequest::Begin), admin("backup")),
        (Request::Backup(BackupRequest::Find { index: 1 }), None),
        (write(WriteOp::Put { key: KEY, value: VALUE }), audited("set", false, Some(KEY))),
        (write(WriteOp::Flush), admin("flushall")),
        (write(WriteOp::Delete { key: KEY }), audited("del", false, Some(KEY))),
        (expire(false), audited("expire", false, Some(KEY))),
        (write(WriteOp::PutMany { pairs }), audited("mset", false, Some(KEY))),
        (write(WriteOp::DeleteMany { keys }), audited("del", false, Some(KEY))),
        (transaction(&[KEY], &[read.clone(), delete]), audited("del", false, Some(KEY))),
        (transaction(&[KEY], &[read]), None),
        (etcd_put(true), audited("set", false, Some(KEY))),
        (etcd_txn(ETCD_DELETE, &etcd_keys("a", "b")), audited("del", false, Some(KEY))),
        (etcd_txn(ETCD_RANGE, &etcd_keys("a", "")), None),
        (command(Command::Users(UsersChange::Delete { names: "a" })), admin("acl|deluser")),
        (auth_change(), admin("acl|setuser")),
        (
            command(Command::Lease(LeaseChange::Grant { id: 1, ttl_ms: 1 })),
            audited("lease|grant", false, None),
        ),
        (end_of_lease(), audited("lease|revoke", false, None)),
        (command(Command::OpenSession), None),
        (command(Command::Compact { revision: 1 }), None),
        (Request::Write { command: vec![0xff].into() }, None),
    ] {
        assert_eq!(audited_request(&request), expected, "{request:?}");
    }
}

#[test]
fn an_audit_hears_of_the_first_write_in_a_transaction_of_etcd() {
    let operations = [(ETCD_RANGE, "read"), (ETCD_PUT, "first"), (ETCD_DELETE, "second")];
    let request = etcd_txn_of(&operations.map(|(kind, key)| (kind, etcd_keys(key, ""))));
    let expected = Audited { name: "set".to_owned(), is_admin: false, key: Some(b"first".into()) };
    assert_eq!(audited_request(&request), Some(expected));
}
