//! Which text commands a user may run.

use super::{is_enough, user, words};
use raftkv_protocol::acl::{Audited, Denial, audited_call, check_call, check_sets, names_in};
use raftkv_protocol::redis::{Call, Flag, names, rows};
use std::collections::BTreeSet;

const CATEGORIES: [&str; 22] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
    "json",
];

/// `None`: the user may run it.
fn denied(rules: &str, line: &str) -> Option<Denial> {
    let args = words(line);
    let call = Call::new(&args).expect("a command");
    check_call(&user(rules), &call, 0).err()
}

fn command(name: &str) -> Option<Denial> {
    Some(Denial::Command(name.to_owned()))
}

fn key(name: &str) -> Option<Denial> {
    Some(Denial::Key(name.into()))
}

fn channel(name: &str) -> Option<Denial> {
    Some(Denial::Channel(name.into()))
}

#[test]
fn a_command_has_the_categories_of_redis() {
    for (name, expected) in [
        ("get", "read string fast"),
        ("getrange", "read string slow"),
        ("setbit", "write bitmap slow"),
        ("set", "write string slow"),
        ("incr", "write string fast"),
        ("exists", "keyspace read fast"),
        ("keys", "keyspace read slow dangerous"),
        ("del", "keyspace write slow"),
        ("unlink", "keyspace write fast"),
        ("expire", "keyspace write fast"),
        ("multi", "fast transaction"),
        ("exec", "slow transaction"),
        ("info", "slow dangerous"),
        ("role", "admin fast dangerous"),
        ("time", "fast"),
        ("ping", "fast connection"),
        ("wait", "slow connection"),
        ("subscribe", "pubsub slow"),
        ("publish", "pubsub fast"),
        ("eval", "slow scripting"),
        ("acl|whoami", "slow"),
        ("acl|setuser", "admin slow dangerous"),
        ("client|id", "slow connection"),
        ("client|kill", "admin slow dangerous connection"),
        ("command|docs", "slow connection"),
        ("config|get", "admin slow dangerous"),
        ("function|flush", "write slow scripting"),
        ("memory|usage", "read slow"),
        ("object|encoding", "keyspace read slow"),
        ("pubsub|numsub", "pubsub slow"),
        ("script|load", "slow scripting"),
        // Redis has no such commands, or they are `@admin` only here.
        ("flushall", "keyspace write admin slow dangerous"),
        ("json.get", "read slow json"),
        ("cas", "write string fast"),
        ("lease|grant", "keyspace write fast"),
        ("lease|ttl", "keyspace read slow"),
        ("raft|status", "slow"),
        ("raft|remove", "admin slow dangerous"),
    ] {
        let has = |category: &&str| names_in(category).iter().any(|known| known == name);
        let found: BTreeSet<&str> = CATEGORIES.into_iter().filter(has).collect();
        assert_eq!(found, expected.split(' ').collect(), "{name}");
    }
}

#[test]
fn every_command_is_in_a_category() {
    let all: BTreeSet<String> =
        CATEGORIES.into_iter().chain(["search"]).flat_map(names_in).collect();
    names().for_each(|name| assert!(all.contains(name), "{name}"));
}

#[test]
fn the_last_rule_that_fits_a_command_decides() {
    for (rules, line, expected) in [
        ("", "GET a", command("get")),
        ("+get", "GET a", None),
        ("+get", "MGET a", command("mget")),
        ("+@read", "MGET a", None),
        ("+@read", "SET a 1", command("set")),
        ("+@all -@dangerous", "GET a", None),
        ("+@all -@dangerous", "KEYS a", command("keys")),
        ("+@all -@write +set", "SET a 1", None),
        ("+@all -@write +set", "DEL a", command("del")),
        ("+@all +set -@write", "SET a 1", command("set")),
        ("+client|id", "CLIENT ID", None),
        ("+client|id", "client id", None),
        ("+client|id", "CLIENT LIST", command("client|list")),
        ("+client|list", "ACL LIST", command("acl|list")),
        ("+client", "CLIENT LIST", None),
        ("+@all -client|list", "CLIENT LIST", command("client|list")),
        ("+@all -client|list", "CLIENT ID", None),
        ("+@all -client|list", "ACL LIST", None),
        ("+sentinel|masters", "SENTINEL MASTERS", None),
        ("+sentinel|masters", "SENTINEL MYID", command("sentinel|myid")),
        // There is no such subcommand, so nobody knows whether it does harm.
        ("+@all", "CLIENT FOO", command("client")),
        ("+@all", "COMMAND FOO", command("command")),
        // This one lists all commands. Libraries send it first.
        ("", "COMMAND", None),
        ("", "COMMAND COUNT", command("command|count")),
    ] {
        assert_eq!(denied(&format!("~* {rules}"), line), expected, "{rules}: {line}");
    }
}

/// What a rule must allow for the first key, and for the others: to read (`R`), to write (`W`), both, or
/// anything at all. Redis's key specifications say the same.
#[test]
fn each_key_needs_what_the_command_does_with_it() {
    for (line, of_first, of_others) in [
        ("GET a", "R", ""),
        ("MGET a b", "R", "R"),
        ("GETRANGE a 0 1", "R", ""),
        ("GETBIT a 0", "R", ""),
        ("BITCOUNT a", "R", ""),
        ("LCS a b", "R", "R"),
        ("TTL a", "R", ""),
        ("STAT a", "R", ""),
        ("SET a 1", "W", ""),
        ("SET a 1 NX", "W", ""),
        ("SET a get", "W", ""),
        ("SET a 1 GET", "RW", ""),
        ("SET a 1 IFEQ 0", "RW", ""),
        ("MSET a 1 b 2", "W", "W"),
        ("APPEND a 1", "W", ""),
        ("SETRANGE a 0 1", "W", ""),
        ("DEL a b", "W", "W"),
        ("PERSIST a", "W", ""),
        ("EXPIRE a 1", "W", ""),
        ("GETSET a 1", "RW", ""),
        ("GETDEL a", "RW", ""),
        ("SETBIT a 0 1", "RW", ""),
        ("INCR a", "RW", ""),
        ("CAS a 0 1", "RW", ""),
        ("DELIFEQ a 1", "RW", ""),
        ("RENAME a b", "RW", "W"),
        ("COPY a b", "R", "W"),
        ("EXISTS a b", "any", "any"),
        ("STRLEN a", "any", ""),
        ("WATCH a b", "any", "any"),
        ("MEMORY USAGE a", "any", ""),
        ("SESSION 1 1 GETSET a 1", "RW", ""),
    ] {
        for has in ["", "R", "W", "RW"] {
            let rule = |key| if has.is_empty() { String::new() } else { format!(" %{has}~{key}") };
            let first = if is_enough(of_first, has) { None } else { key("a") };
            assert_eq!(denied(&format!("+@all ~b{}", rule("a")), line), first, "{line}: {has}");
            let other = if is_enough(of_others, has) { None } else { key("b") };
            assert_eq!(denied(&format!("+@all ~a{}", rule("b")), line), other, "{line}: {has}");
        }
    }
}

#[test]
fn what_a_command_touches_without_naming_a_key_is_checked_as_well() {
    for (rules, line, expected) in [
        ("&news", "SUBSCRIBE news", None),
        ("&news", "SUBSCRIBE news other", channel("other")),
        ("&n*", "SUBSCRIBE news", None),
        ("&n*", "PSUBSCRIBE n*", None),
        ("&n*", "PSUBSCRIBE news", channel("news")),
        ("&news", "PUBLISH news other", None),
        ("&news", "PUBLISH other news", channel("other")),
        ("", "UNSUBSCRIBE news", None),
        ("%R~app:*", "RANGE app:a app:b", None),
        ("%R~app:*", "RANGE app:a b", key("app:a")),
        ("%W~app:*", "RANGE app:a app:b", key("app:a")),
        ("%R~app:*", "RANGE app:a ", key("app:a")),
        ("~*", "RANGE app:a ", None),
        ("%R~app:*", "CHANGES PREFIX app:a", None),
        ("%R~app:*", "CHANGES FROM 1 prefix app:a", None),
        ("%R~app:*", "CHANGES PREFIX a", key("a")),
        ("%R~app:*", "CHANGES", key("")),
        ("%R~app:*", "CHANGES PREFIX app: PREFIX b", key("b")),
        // The end of a lease removes keys that nobody names.
        ("%W~*", "LEASE REVOKE 1", None),
        ("~app:*", "LEASE REVOKE 1", key("*")),
        ("~app:*", "LEASE TTL 1", None),
        ("~app:*", "SESSION 1 1 SET b 1", key("b")),
        ("-set ~*", "SESSION 1 1 SET b 1", command("set")),
        ("", "SESSION OPEN", None),
        ("", "SESSION 1 1", None),
        // It is refused for that.
        ("", "SESSION 1 1 FOO", None),
    ] {
        assert_eq!(denied(&format!("+@all {rules}"), line), expected, "{rules}: {line}");
    }
}

#[test]
fn a_request_needs_only_one_set_of_rules_that_allows_it() {
    let args = words("GET a");
    let call = Call::new(&args).expect("a command");
    let check = |rules: &str| check_sets(&user(rules), |rules| check_call(rules, &call, 0)).err();
    assert_eq!(check(""), command("get"));
    assert_eq!(check("+get ~a"), None);
    assert_eq!(check("+role:root"), None);
    assert_eq!(check("+get ~b"), key("a"));
}

#[test]
fn a_refusal_has_the_words_of_redis() {
    for (denial, error, in_words, reason, object) in [
        (
            command("client|list"),
            "NOPERM User app has no permissions to run the 'client|list' command",
            "User app has no permissions to run the 'client|list' command",
            "command",
            "client|list",
        ),
        (
            key("secret"),
            "NOPERM No permissions to access a key",
            "User app has no permissions to access the 'secret' key",
            "key",
            "secret",
        ),
        (
            channel("news"),
            "NOPERM No permissions to access a channel",
            "User app has no permissions to access the 'news' channel",
            "channel",
            "news",
        ),
    ] {
        let denial = denial.expect("a refusal");
        assert_eq!(denial.error("app"), error);
        assert_eq!(denial.in_words("app"), in_words);
        assert_eq!((denial.reason(), &*denial.object()), (reason, object));
    }
}

#[test]
fn an_audit_hears_of_writes_and_of_administration() {
    let audited = |name: &str, is_admin, key: Option<&str>| {
        let key = key.map(|key| key.as_bytes().to_vec());
        Some(Audited { name: name.to_owned(), is_admin, key })
    };
    for (line, expected) in [
        ("GET a", None),
        ("SET a 1", audited("set", false, Some("a"))),
        ("MSET a 1 b 2", audited("mset", false, Some("a"))),
        ("LEASE GRANT 5", audited("lease|grant", false, None)),
        ("LEASE TTL 5", None),
        ("FLUSHALL", audited("flushall", true, None)),
        ("ACL SETUSER app on", audited("acl|setuser", true, None)),
        ("ACL WHOAMI", None),
        ("EVAL text 1 a b", audited("eval", false, Some("a"))),
        ("EVALSHA hash 0 b", audited("evalsha", false, None)),
        ("EVAL_RO text 1 a", None),
        ("SESSION 1 1 SET a 1", audited("set", false, Some("a"))),
        ("SESSION 1 1 GET a", None),
        ("SESSION 1 1", None),
        ("SESSION OPEN", None),
    ] {
        let args = words(line);
        let call = Call::new(&args).expect("a command");
        assert_eq!(audited_call(&call), expected, "{line}");
    }
}

#[test]
fn who_has_not_logged_in_can_only_do_that_or_leave() {
    for row in rows() {
        let name = row.name;
        assert_eq!(
            row.has(Flag::NoAuth),
            ["hello", "auth", "quit", "reset"].contains(&name),
            "{name}"
        );
    }
}
