//! What the client hears if a command makes no sense. The texts are those of Redis to the letter.

use super::*;

#[test]
fn an_unknown_command_is_repeated_but_not_as_a_whole() {
    let unknown =
        |rest: &str| format!("ERR unknown command 'foo', with args beginning with: {rest}");
    assert_eq!(error("foo a b"), unknown("'a' 'b' "));
    assert_eq!(error("foo"), unknown(""));
    // Redis stops as soon as it has shown 128 bytes.
    let word = "x".repeat(125);
    assert_eq!(error(&format!("foo {word} b")), unknown(&format!("'{word}' ")));
    let long = "x".repeat(1_000_000);
    assert!(error(&[&*long; 5].join(" ")).len() < 400);
}

#[test]
fn a_wrong_number_of_arguments_is_told_with_the_name_of_the_command() {
    for (line, name) in [
        ("GET", "get"),
        ("get a b", "get"),
        ("SET a", "set"),
        ("CAS a 1", "cas"),
        ("MSET a 1 b", "mset"),
        ("PING a b", "ping"),
        ("AUTH", "auth"),
        ("PUBLISH a", "publish"),
        ("PUBSUB NUMPAT x", "pubsub|numpat"),
        ("CLIENT SETNAME", "client|setname"),
        ("CLIENT KILL", "client|kill"),
        ("OBJECT ENCODING", "object|encoding"),
        ("MEMORY USAGE", "memory|usage"),
        ("CONFIG GET", "config|get"),
        ("SESSION OPEN x", "session"),
        ("SESSION 1 1", "session"),
        ("SESSION 1 1 INCR", "incr"),
    ] {
        assert_eq!(error(line), format!("ERR wrong number of arguments for '{name}' command"));
    }
    let words = [&b"INFO"[..]; ARGUMENTS_MAX + 1];
    let expected = "ERR 1025 arguments, the limit is 1024".to_owned();
    assert_eq!(action_of(&words, &Limits::default()), Action::Local(Local::Error(expected)));
    let most = action_of(&words[1..], &Limits::default());
    assert!(matches!(most, Action::Local(Local::Info { .. })));
    let keys = action_of(&[&b"DEL"[..]; ARGUMENTS_MAX + 1], &Limits::default());
    assert!(matches!(keys, Action::Store { .. }));
}

#[test]
fn a_command_that_stays_out_says_so() {
    for (line, what) in [
        ("ft.explain index a", "this command of search"),
        ("BF.ADD a b", "modules"),
        ("VSIM a ELE b", "vector sets"),
        ("PSYNC ? -1", "Redis's replication"),
    ] {
        let name = line.split(' ').next().unwrap();
        let expected = format!("ERR unknown command '{name}': raftkv does not support {what}");
        assert!(error(line).starts_with(&expected), "{}", error(line));
    }
}

#[test]
fn an_unknown_subcommand_is_told_with_those_that_exist() {
    for (line, name, advice) in [
        ("CLIENT FOO", "FOO", "Try CLIENT HELP."),
        ("PUBSUB FOO", "FOO", "Try PUBSUB HELP."),
        ("CONFIG FOO", "FOO", "Try CONFIG HELP."),
        ("OBJECT FOO", "FOO", "Try OBJECT HELP."),
        ("FUNCTION FOO", "FOO", "Try FUNCTION HELP."),
        ("COMMAND FOO", "FOO", "Try COMMAND HELP."),
    ] {
        assert_eq!(error(line), format!("ERR unknown subcommand '{name}'. {advice}"), "{line}");
    }
}

#[test]
fn options_that_are_unknown_or_contradict_each_other_are_a_syntax_error() {
    for line in [
        "SET a 1 NX XX",
        "SET a 1 XX NX",
        "SET a 1 NX IFEQ 1",
        "SET a 1 IFEQ 1 NX",
        "SET a 1 IFEQ 1 XX",
        "SET a 1 IFEQ",
        "SET a 1 nonsense",
        "SET a 1 EX",
        "SET a 1 EX soon NONSENSE",
        "SET a 1 EX 1 PX 1",
        "SET a 1 EX 1 KEEPTTL",
        "SET a 1 KEEPTTL PXAT 1",
        "SET a 1 PERSIST",
        "GETEX a KEEPTTL",
        "GETEX a EX 1 PERSIST",
        "FLUSHALL NOW",
        "FLUSHDB ASYNC SYNC",
        "CLIENT LIST ID",
        "CLIENT KILL SKIPME maybe",
        "CLIENT KILL ID 1 ADDR",
        "CLIENT REPLY x",
        "CLIENT NO-EVICT x",
        "CLIENT TRACKING MAYBE",
        "AUTH a b c",
    ] {
        assert_eq!(error(line), "ERR syntax error", "{line}");
    }
    let incompatible =
        |what: &str| format!("ERR {what} options at the same time are not compatible");
    assert_eq!(error("EXPIRE a 1 NX XX"), incompatible("NX and XX, GT or LT"));
    assert_eq!(error("EXPIRE a 1 LT NX"), incompatible("NX and XX, GT or LT"));
    assert_eq!(error("EXPIRE a 1 XX GT LT"), incompatible("GT and LT"));
}

#[test]
fn a_number_that_cannot_be_is_refused() {
    for line in [
        "INCRBY n 1.5",
        "INCRBY n 9223372036854775808",
        "SET a 1 EX soon",
        "SETEX a x 1",
        "EXPIRE a x",
        "SESSION 0 1 DEL a",
        "SESSION 1 x DEL a",
        "SELECT one",
        "CLIENT UNBLOCK x",
    ] {
        assert_eq!(error(line), "ERR value is not an integer or out of range", "{line}");
    }
    for (line, command) in [
        ("SET a 1 EX 0", "set"),
        ("SET a 1 PX -1", "set"),
        ("SET a 1 EXAT 0", "set"),
        ("SET a 1 EX 9223372036854776", "set"),
        ("SET a 1 PX 9223372036854775807", "set"),
        ("SETEX a 0 1", "setex"),
        ("PSETEX a -5 1", "psetex"),
        ("EXPIRE a 9223372036854776", "expire"),
        ("EXPIRE a -9223372036854776", "expire"),
        ("PEXPIRE a 9223372036854775807", "pexpire"),
        ("EXPIREAT a 9223372036854776", "expireat"),
    ] {
        assert_eq!(
            error(line),
            format!("ERR invalid expire time in '{command}' command"),
            "{line}"
        );
    }
}

#[test]
fn some_commands_have_errors_of_their_own() {
    for (line, expected) in [
        ("DECRBY n -9223372036854775808", "ERR decrement would overflow"),
        ("SETRANGE k -1 x", "ERR offset is out of range"),
        ("EXPIRE a x SOON", "ERR Unsupported option SOON"),
        ("FUNCTION FLUSH x", "ERR FUNCTION FLUSH only supports SYNC|ASYNC option"),
        ("SELECT -1", "ERR DB index is out of range"),
        ("HELLO 4", "NOPROTO unsupported protocol version"),
        ("HELLO x", "ERR Protocol version is not an integer or out of range"),
        ("HELLO 3 FOO", "ERR Syntax error in HELLO option 'FOO'"),
        ("CLIENT SETINFO a b", "ERR Unrecognized option 'a'"),
        ("CLIENT LIST TYPE foo", "ERR Unknown client type 'foo'"),
        ("CLIENT LIST ID x", "ERR Invalid client ID"),
        ("CLIENT KILL ID 0", "ERR client-id should be greater than 0"),
        ("CLIENT KILL MAXAGE 0", "ERR maxage should be greater than 0"),
        ("CLIENT UNBLOCK 1 FOO", "ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR"),
        ("CLIENT TRACKING ON OPTIN OPTOUT", {
            "ERR You can't specify both OPTIN mode and OPTOUT mode"
        }),
    ] {
        assert_eq!(error(line), expected, "{line}");
    }
}
