//! The JSON commands. Replies are those of Redis 8.8 with RedisJSON 8.4, except as COMMANDS.md says.

use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::Resp;

const NO_KEY: &str = "-ERR could not perform this operation on a key that doesn't exist";
const TOO_DEEP: &str = "-ERR a document can have 128 levels at most; nothing was done";

fn started(flags: &[&str]) -> (Cluster, Resp) {
    let cluster = Cluster::start(1, &[&STEADY[..], flags].concat());
    cluster.await_leader();
    let client = Resp::connect(&cluster, 0);
    (cluster, client)
}

#[test]
fn values_are_set_and_read_by_both_kinds_of_paths() {
    let (_cluster, mut client) = started(&[]);
    client.expect(&[
        (r#"JSON.SET d $ {"a":{"x":[1,2.0,"é\n"],"e":{}},"b-c":true}"#, "+OK"),
        ("JSON.GET d $..x[?(@>1)]", "[2.0]"),
        ("JSON.GET d a.x[-1]", r#""é\n""#),
        ("JSON.GET d .b-c $.no", r#"{".b-c":[true],"$.no":[]}"#),
        ("JSON.GET d .b-c .a.e .b-c", r#"{".b-c":true,".a.e":{}}"#),
        ("JSON.GET d .no", "-ERR Path does not exist"),
        (
            "JSON.GET d INDENT > NEWLINE | SPACE _ a",
            r#"{|>"x":_[|>>1,|>>2.0,|>>"é\n"|>],|>"e":_{}|}"#,
        ),
        ("JSON.MGET d none $.b-c", "[[true] (nil2)]"),
        ("JSON.TYPE d $.a.x[*]", "[integer number string]"),
        ("JSON.STRLEN d $.a.x[1:]", "[(nil2) :3]"),
        ("JSON.OBJKEYS d a", "[x e]"),
        ("JSON.OBJLEN d $.*", "[:2 (nil2)]"),
        ("JSON.ARRINDEX d a.x 2.0", ":1"),
        ("JSON.ARRINDEX d a.x 2", ":-1"),
        ("JSON.RESP d a", "[+{ x [+[ :1 2 é\n] e [+{]]"),
        ("JSON.DEBUG MEMORY d b-c", ":4"),
        ("JSON.ARRLEN none", "(nil2)"),
        ("JSON.ARRLEN none $", NO_KEY),
        ("JSON.SET none $.a 1", "-ERR new objects must be created at the root"),
        ("JSON.SET d $.p.q 1", "(nil2)"),
        ("JSON.SET d $.c 1 XX", "(nil2)"),
        ("JSON.SET d $.a.e.c 1 NX", "+OK"),
        ("JSON.SET d $.a.e.c 2 NX", "(nil2)"),
        ("JSON.SET d $.a.x[9] 1", "-ERR array index out of range"),
        ("JSON.SET d $.a.x[0,2] null", "+OK"),
        (r#"JSON.MERGE d $ {"b-c":null,"a":{"e":{"c":null,"d":{"n":null}}},"z":1}"#, "+OK"),
        ("JSON.GET d", r#"{"a":{"x":[null,2.0,null],"e":{"d":{}}},"z":1}"#),
        ("JSON.MSET d $.z 2 e $ [] e $[0] 1", "-ERR array index out of range"),
        ("JSON.MSET e $ {} e $.a 1", "+OK"),
        ("JSON.MGET d e $..['z','a']", r#"[[1,{"x":[null,2.0,null],"e":{"d":{}}}] [1]]"#),
        ("JSON.DEL d $..*", ":2"),
        ("JSON.FORGET e", ":1"),
        ("DBSIZE", ":0"),
    ]);
}

#[test]
fn each_match_of_the_right_kind_is_changed_in_both_versions_of_resp() {
    let (_cluster, mut client) = started(&[]);
    client.expect(&[
        (r#"JSON.SET d . {"n":1,"s":"a","t":true,"l":[[],[1,2,3]]}"#, "+OK"),
        ("JSON.NUMINCRBY d $.* 1.5", "[2.5,null,null,null]"),
        ("JSON.NUMMULTBY d n 2", "5.0"),
        ("JSON.NUMMULTBY d $..* 1e308", "-ERR numeric overflow"),
        (r#"JSON.STRAPPEND d s "\"""#, ":2"),
        ("JSON.TOGGLE d t", "false"),
        ("JSON.TOGGLE d s", "-ERR Path does not exist or not a bool"),
        ("JSON.ARRINSERT d $.l[*] -1 0", "-ERR index out of bounds"),
        ("JSON.ARRINSERT d $.l[*] 0 8 9", "[:2 :5]"),
        ("JSON.ARRAPPEND d $.l..* 7", "[:3 :6 (nil2) (nil2) (nil2) (nil2) (nil2) (nil2) (nil2)]"),
        ("JSON.ARRTRIM d l[1] 1 -2", ":4"),
        ("JSON.ARRPOP d $.l[*] 1", "[9 1]"),
        ("JSON.GET d", r#"{"n":5.0,"s":"a\"","t":false,"l":[[8,7],[9,2,3]]}"#),
        ("JSON.CLEAR d $.*", ":2"),
        ("JSON.ARRPOP d l", "(nil2)"),
    ]);
    assert!(client.ask("HELLO 3").contains("{name ReJSON ver :80400"));
    client.expect(&[
        ("JSON.NUMINCRBY d n 2", "[:2]"),
        ("JSON.NUMINCRBY d $['n','s'] 0.5", "[,2.5 (nil)]"),
        ("JSON.TYPE d", "[object]"),
        ("JSON.TYPE d $.l", "[[array]]"),
        ("JSON.TYPE none", "[(nil)]"),
    ]);
}

#[test]
fn a_document_is_a_key_like_any_other() {
    let (cluster, mut client) = started(&["--notify-keyspace-events", "Ed"]);
    let mut listener = Resp::connect(&cluster, 0);
    listener.ask("PSUBSCRIBE *");
    let copy = "EVAL return(redis.call('restore','copy',0,redis.call('dump','d'))) 0";
    client.expect(&[
        ("SET plain 1", "+OK"),
        ("JSON.SET plain $ 1", "-Existing key has wrong Redis type"),
        ("JSON.SET d $ [1]", "+OK"),
        ("PEXPIREAT d 9000000000000", ":1"),
        ("JSON.SET d $ [2]", "+OK"),
        ("MULTI", "+OK"),
        ("JSON.ARRAPPEND d . 3", "+QUEUED"),
        ("JSON.GET d", "+QUEUED"),
        ("EXEC", "[:2 [2,3]]"),
        ("PEXPIRETIME d", ":9000000000000"),
        ("TYPE d", "+ReJSON-RL"),
        ("SCAN 0 TYPE ReJSON-RL", "[0 [d]]"),
        ("SORT d", "-WRONGTYPE Operation against a key holding the wrong kind of value"),
        (copy, "+OK"),
        ("EVAL return(redis.call('json.arrpop',KEYS[1])) 1 copy", "3"),
        ("JSON.DEL copy [0]", ":1"),
        ("ACL SETUSER ann on nopass ~d +@json -@write", "+OK"),
    ]);
    assert_ne!(client.ask("MEMORY USAGE d"), "(nil2)");
    assert!(client.ask("INFO modules").contains("module:name=ReJSON,ver=80400"));
    for event in ["set d", "set d", "arrappend d", "arrpop copy", "del copy"] {
        assert_eq!(listener.hear(), format!("[pmessage * __keyevent@0__:json.{event}]"));
    }
    client.expect(&[("AUTH ann any", "+OK"), ("JSON.MGET d .", "[[2,3]]")]);
    for line in ["JSON.MGET d plain .", "JSON.DEBUG MEMORY plain", "JSON.CLEAR d", "GET d"] {
        assert!(client.ask(line).starts_with("-NOPERM"), "{line}");
    }
}

#[test]
fn documents_expire_and_are_evicted() {
    let (_cluster, mut client) =
        started(&["--store-bytes-max", "1MiB", "--evictable", "0:cache:*"]);
    client.expect(&[("JSON.SET d $ 1", "+OK"), ("PEXPIRE d 0", ":1"), ("JSON.GET d", "(nil2)")]);
    for number in 0..300 {
        let line = format!("JSON.SET cache:{number} $ \"{}\"", "v".repeat(10_000));
        client.expect(&[(&line, "+OK")]);
    }
    assert!(client.ask("DBSIZE")[1..].parse::<usize>().expect("a number") < 120);
}

/// Promise: No command or restored element crashes a node.
#[test]
fn no_write_takes_a_document_beyond_its_limits() {
    let (_cluster, mut client) = started(&["--value-bytes-max", "64KiB"]);
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    let too_long = "-ERR the document would be longer than --value-bytes-max; nothing was done";
    let too_costly =
        "-ERR the path passes the same values too often; nothing was done, simplify it";
    client.expect(&[
        (&format!("JSON.SET d $ {}", nested(129)), TOO_DEEP),
        (&format!("JSON.SET d $ {}", nested(128)), "+OK"),
        ("JSON.SET d $..* [[]]", TOO_DEEP),
        ("JSON.ARRAPPEND d $..* []", TOO_DEEP),
        (&format!("JSON.ARRAPPEND d $..* \"{}\"", "x".repeat(1000)), too_long),
        ("JSON.GET d $..*..*..*..*..*", too_costly),
        (
            &format!("JSON.GET d {}", "a".repeat(20_000)),
            "-ERR a path can have 16384 bytes at most; nothing was done",
        ),
        ("JSON.GET d", &nested(128)),
    ]);
    assert!(client.ask("JSON.RESP d").starts_with("[+[ [+[ "));
}

#[test]
fn a_transaction_holds_only_the_first_and_the_last_version_of_each_document() {
    let (_cluster, mut client) = started(&["--memory-limit", "128MiB"]);
    let mut transact = |lines: Vec<String>| {
        client.expect(&[("MULTI", "+OK")]);
        lines.iter().for_each(|line| client.expect(&[(line, "+QUEUED")]));
        client.ask("EXEC")
    };
    let set = |key: usize| format!("JSON.SET {key} $ [0,\"{}\"]", "x".repeat(1_000_000));
    transact(vec![set(0)]);
    let replies = transact(vec!["JSON.NUMINCRBY 0 [0] 1".to_owned(); 200]);
    assert!(replies.ends_with(" 199 200]"), "{replies}");

    // The undo keeps each of these documents, also under the name that the transaction has written.
    for key in 1..50 {
        assert_eq!(transact(vec![set(key)]), "[+OK]");
    }
    let renamed = (0..50).flat_map(|key| {
        ["JSON.SET d $ 1", "RENAME # d", "JSON.SET d [0] 1", "RENAME d #"]
            .map(|line| line.replace('#', &key.to_string()))
    });
    let refusal = transact(renamed.collect());
    assert!(refusal.starts_with("-ERR the transaction is too much work"), "{refusal}");
}

#[test]
fn numbers_are_raised_to_a_power() {
    started(&[]).1.expect(&[
        ("JSON.SET d $ [3,1.5,null]", "+OK"),
        ("JSON.NUMPOWBY d $[*] 2", "[9,2.25,null]"),
        ("JSON.NUMPOWBY d $[0] 99", "-ERR numeric overflow"),
        ("JSON.NUMPOWBY d $[0] -1", "-ERR numeric overflow"),
        ("JSON.NUMPOWBY d $[*] 0.5", "[3.0,1.5,null]"),
        // Replicas must agree on every bit, so a new version of `libm` must not change this.
        ("JSON.NUMPOWBY d [0] 0.5", "1.7320508075688772"),
    ]);
}
