//! `EVAL` and its relatives.

use super::*;
use raftkv_protocol::redis::{ScriptCall, ScriptName, ScriptQuery};

fn call(script: ScriptName, may_write: bool) -> ScriptCall {
    let (keys, arguments) = (vec![b"k"[..].into()], vec![b"x".to_vec(), b"y".to_vec()]);
    ScriptCall { script, keys, arguments, may_write, request: None }
}

#[test]
fn a_call_has_its_keys_before_its_arguments() {
    let (script, hash) = (ScriptName::Text(b"s".to_vec()), ScriptName::Hash("s".to_owned()));
    for (command, expected) in [
        ("EVAL", call(script.clone(), true)),
        ("EVALSHA", call(hash.clone(), true)),
        ("EVAL_RO", call(script, false)),
        ("EVALSHA_RO", call(hash, false)),
    ] {
        assert_eq!(parse(&format!("{command} s 1 k x y")), Action::Script(expected));
    }
    for (line, expected) in [
        ("EVAL s -1 k", "ERR Number of keys can't be negative"),
        ("EVAL s 2 k", "ERR Number of keys can't be greater than number of args"),
        ("EVAL s k", "ERR value is not an integer or out of range"),
        ("EVAL s", "ERR wrong number of arguments for 'eval' command"),
    ] {
        assert_eq!(error(line), expected, "{line}");
    }
}

#[test]
fn a_node_is_asked_about_the_scripts_that_it_knows() {
    let hashes = vec!["a".to_owned(), "b".to_owned()];
    for (line, expected) in [
        ("SCRIPT LOAD return", ScriptQuery::Load(b"return".to_vec())),
        ("SCRIPT exists a b", ScriptQuery::Exists(hashes)),
        ("SCRIPT FLUSH", ScriptQuery::Flush),
        ("SCRIPT FLUSH async", ScriptQuery::Flush),
        ("SCRIPT FLUSH SYNC", ScriptQuery::Flush),
        ("SCRIPT KILL", ScriptQuery::Kill),
    ] {
        assert_eq!(parse(line), Action::Local(Local::Scripts(expected)), "{line}");
    }
    for line in ["FLUSH NOW", "FLUSH SYNC SYNC", "LOAD", "EXISTS", "KILL 7"] {
        let error = error(&format!("SCRIPT {line}"));
        assert!(!error.contains("unknown subcommand"), "{line}: {error}");
    }
    assert!(error("SCRIPT DEBUG YES").starts_with("ERR unknown subcommand 'DEBUG'. "));
}
