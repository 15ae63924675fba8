//! What the arguments of commands mean.

use super::*;
use raftkv_kv::Type;

fn increment(delta: i64) -> Action {
    write(WriteOp::Increment { key: b"n", delta })
}

#[test]
fn each_command_is_understood_in_any_case() {
    let (key, value) = (&b"a"[..], &b"1"[..]);
    let swap = WriteOp::CompareAndSet { key, expected: Some(b"0"), value };
    for (line, expected) in [
        ("SET a 1", write(WriteOp::Put { key, value })),
        ("set a 1", write(WriteOp::Put { key, value })),
        ("Get a", ask(Request::Get { key: key.into() }, Shape::Plain)),
        ("DEL a", write(WriteOp::Delete { key })),
        ("CAS a 0 1", write(swap)),
        ("INCR n", increment(1)),
        ("DECR n", increment(-1)),
        ("INCRBY n -7", increment(-7)),
        ("DECRBY n 7", increment(-7)),
        ("INCRBY n -9223372036854775808", increment(i64::MIN)),
        ("DIGEST", ask(Request::Digest, Shape::Plain)),
        ("DBSIZE", ask(Request::Read(ReadOp::Digest), Shape::KeyCount)),
        ("PING", Action::Local(Local::Ping(None))),
        ("PING hi", Action::Local(Local::Ping(Some(b"hi".to_vec())))),
        ("ECHO hi", Action::Local(Local::Echo(b"hi".to_vec()))),
        ("INFO", Action::Local(Local::Info { sections: vec![] })),
        ("INFO Raft", Action::Local(Local::Info { sections: vec!["raft".to_owned()] })),
        ("HELP", Action::Local(Local::Help { topics: vec![] })),
        ("QUIT", Action::Local(Local::Quit)),
        ("RESET", Action::Local(Local::Reset)),
        ("TIME", Action::Local(Local::Time)),
        ("READONLY", Action::Local(Local::ReadOnly(true))),
        ("READWRITE", Action::Local(Local::ReadOnly(false))),
        ("SELECT 0", Action::Local(Local::Select(0))),
        ("AUTH default x", Action::Local(Local::Auth(credentials("default")))),
        ("ruok", Action::Local(Local::Word(FourLetterWord::Ruok))),
        (
            "CONFIG GET a b",
            Action::Local(Local::Config(ConfigQuery::Get(vec![b"a".into(), b"b".into()]))),
        ),
        ("COMMAND COUNT", Action::Local(Local::Commands(CommandQuery::Count))),
        (
            "COMMAND INFO get x",
            Action::Local(Local::Commands(CommandQuery::Info(vec![Some("get"), None]))),
        ),
        ("COMMAND DOCS get x", Action::Local(Local::Commands(CommandQuery::Docs(vec!["get"])))),
    ] {
        assert_eq!(parse(line), expected, "{line}");
    }
}

/// One operation happens as a whole or not at all.
#[test]
fn each_write_is_one_operation_however_many_keys_it_has() {
    let (key, value) = (&b"a"[..], &b"1"[..]);
    let set = |condition, get, shape| write_as(WriteOp::Set { key, value, condition, get }, shape);
    let remove = |expected, get, shape| write_as(WriteOp::Remove { key, expected, get }, shape);
    let many = Blobs::to_bytes([key, b"1", b"b", b"2"]);
    let many = Blobs::new(&many).unwrap();
    let keys = Blobs::to_bytes([key, b"b"]);
    let keys = Blobs::new(&keys).unwrap();
    let bytes_max = Limits::default().value_bytes_max;
    for (line, expected) in [
        ("SET a 1 NX", set(Condition::Absent, false, Shape::OkOrNull)),
        ("SET a 1 xx get", set(Condition::Present, true, Shape::Old)),
        ("SET a 1 NX NX", set(Condition::Absent, false, Shape::OkOrNull)),
        ("SET a 1 IFEQ 0", set(Condition::Equals(b"0"), false, Shape::OkOrNull)),
        ("SET a 1 GET", set(Condition::Always, true, Shape::Old)),
        ("SETNX a 1", set(Condition::Absent, false, Shape::Flag)),
        ("GETSET a 1", set(Condition::Always, true, Shape::Old)),
        ("GETDEL a", remove(None, true, Shape::Old)),
        ("DELIFEQ a 1", remove(Some(value), false, Shape::Flag)),
        ("DEL a b", write(WriteOp::DeleteMany { keys })),
        ("UNLINK a b", write(WriteOp::DeleteMany { keys })),
        ("MSET a 1 b 2", write(WriteOp::PutMany { pairs: many })),
        ("APPEND a 1", write(WriteOp::Append { key, value, bytes_max })),
    ] {
        assert_eq!(parse(line), expected, "{line}");
    }
}

#[test]
fn patterns_and_options_make_a_range() {
    let shared = |text: &str| -> Rc<[u8]> { text.as_bytes().into() };
    let all = Range {
        start: shared(""),
        end: None,
        reverse: false,
        pattern: None,
        with_values: false,
        keys_max: 10,
        partial: true,
    };
    let fitting = |start: &str, end: &str, pattern: &str| Range {
        start: shared(start),
        end: Some(shared(end)),
        pattern: Some(shared(pattern)),
        ..all.clone()
    };
    let scan = |cursor, range: Range| Action::Scan { cursor, range, only: None };
    let of_type = |only, range: Range| Action::Scan { cursor: 0, range, only: Some(only) };
    let plain = |range: Range| ask(Request::Read(ReadOp::Range(range)), Shape::Plain);
    let every = Range { keys_max: u32::MAX, partial: false, ..all.clone() };
    let valued = Range { with_values: true, ..every.clone() };
    for (line, expected) in [
        ("SCAN 0", scan(0, all.clone())),
        ("SCAN 7 MATCH *", scan(7, all.clone())),
        (
            "SCAN 7 count 20 match a:*",
            scan(7, Range { keys_max: 20, ..fitting("a:", "a;", "a:*") }),
        ),
        ("SCAN 0 MATCH a[b]", scan(0, fitting("a", "b", "a[b]"))),
        ("SCAN 0 TYPE string", of_type(Type::String, all.clone())),
        ("SCAN 0 TYPE hash", of_type(Type::Hash, all.clone())),
        ("SCAN 0 TYPE none", scan(0, Range { end: Some(shared("")), ..all.clone() })),
        (
            "RANGE a b",
            plain(Range { start: shared("a"), end: Some(shared("b")), ..valued.clone() }),
        ),
        ("RANGE a  rev limit 3", {
            plain(Range { start: shared("a"), reverse: true, keys_max: 3, ..valued.clone() })
        }),
    ] {
        assert_eq!(parse(line), expected, "{line}");
    }
    for (line, expected) in [
        ("SCAN x", "ERR invalid cursor"),
        ("SCAN 0 COUNT 0", "ERR syntax error"),
        ("SCAN 0 COUNT many", "ERR value is not an integer or out of range"),
        ("SCAN 0 MATCH", "ERR syntax error"),
        ("RANGE a b LIMIT", "ERR syntax error"),
        ("RANGE a b LIMIT -1", "ERR value is out of range, must be positive"),
        ("RANGE a", "ERR wrong number of arguments for 'range' command"),
    ] {
        assert_eq!(parse(line), Action::Local(Local::Error(expected.to_owned())), "{line}");
    }
}

#[test]
fn integers_are_taken_as_redis_takes_them() {
    for (text, value) in [
        ("0", 0),
        ("-1", -1),
        ("9223372036854775807", i64::MAX),
        ("-9223372036854775808", i64::MIN),
    ] {
        assert_eq!(parse_integer(text.as_bytes()), Some(value));
    }
    for text in ["", "-", "+1", "01", "-0", "-01", " 1", "1 ", "9223372036854775808", "1x", "ñ"] {
        assert_eq!(parse_integer(text.as_bytes()), None, "{text}");
    }
}

#[test]
fn a_session_names_writes_transactions_and_scripts() {
    use redis::{ScriptCall, ScriptName};
    let id = RequestId { session: 7, sequence: 1 };
    let script = ScriptName::Text(b"s".to_vec());
    let (keys, arguments) = (vec![], vec![]);
    let call = ScriptCall { script, keys, arguments, may_write: true, request: Some(id) };
    let named =
        Command::Write { request: Some(id), op: WriteOp::Increment { key: b"n", delta: 1 } };
    for (line, expected) in [
        ("SESSION open", ask(command_request(&Command::OpenSession), Shape::Plain)),
        ("SESSION 7 1 INCR n", ask(command_request(&named), Shape::Plain)),
        ("SESSION 7 1 EXEC", Action::Transaction(TransactionCommand::Exec(Some(id)))),
        ("SESSION 7 1 EVAL s 0", Action::Script(call)),
    ] {
        assert_eq!(parse(line), expected, "{line}");
    }
    // A lease has an id of its own, and a named command has one already.
    for command in ["LEASE GRANT 30", "SESSION 7 2 INCR n", "SESSION OPEN", "GET a", "MULTI"] {
        let error = error(&format!("SESSION 7 1 {command}"));
        assert_eq!(error, "ERR SESSION takes a command that writes, EXEC or a script", "{command}");
    }
}

#[test]
fn everything_is_removed_at_once_or_in_the_background() {
    for line in ["FLUSHALL", "FLUSHALL ASYNC", "FLUSHDB sync"] {
        Client::default().expect(&[("SET a 1", "+OK"), (line, "+OK"), ("DBSIZE", ":0")]);
    }
    for line in ["FUNCTION FLUSH", "FUNCTION flush async", "FUNCTION FLUSH SYNC"] {
        assert_eq!(parse(line), Action::Local(Local::Functions(FunctionCommand::Flush)), "{line}");
    }
}

#[test]
fn searches_see_the_keys_of_all_types() {
    Client::default().expect(&[("RPUSH a 1", ":1"), ("KEYS *", "*1 $1 a"), ("RANDOMKEY", "$1 a")]);
}

/// An exclusive bound of the range must not leave out a key, whatever its bytes are.
#[test]
fn a_pattern_finds_keys_with_the_highest_byte() {
    for (pattern, end) in [(&b"a\xff*"[..], Some(&b"b"[..])), (b"\xff\xff?", None)] {
        let Action::Scan { range, .. } =
            action_of(&[b"SCAN", b"0", b"MATCH", pattern], &Limits::default())
        else {
            panic!("SCAN reads a range")
        };
        assert_eq!(&*range.start, &pattern[..2]);
        assert_eq!(range.end.as_deref(), end);
    }
}

#[test]
fn several_values_are_stored_only_if_no_key_exists() {
    Client::default().expect(&[
        // The example of Redis's documentation.
        ("MSETNX key1 Hello key2 there", ":1"),
        ("MSETNX key2 new key3 world", ":0"),
        ("MGET key1 key2 key3", "*3 $5 Hello $5 there $-1"),
        ("MSETNX a 1 a 2", ":1"),
        ("GET a", "$1 2"),
        ("MSETNX a 1 b", "-ERR wrong number of arguments for 'msetnx' command"),
    ]);
}
