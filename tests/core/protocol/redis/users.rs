//! Commands about users.

use super::*;

#[test]
fn changes_of_users_are_checked_and_hashed_before_anybody_keeps_them() {
    let users = |change| {
        let command = Command::Users(change).to_bytes();
        ask(Request::Write { command: command.into() }, Shape::Plain)
    };
    // SHA-256 of it, from FIPS 180.
    let (long, hash) = (
        "abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq",
        "248d6a61d20638b8e5c026930c3e6039a33ce45964ff2167f6ecedd419db06c1",
    );
    let rules = format!("on #{hash} ~a +GET");
    assert_eq!(
        parse(&format!("ACL SETUSER me on >{long} ~a +GET")),
        users(UsersChange::Set { name: "me", rules: rules.as_bytes() })
    );
    assert_eq!(parse("ACL DELUSER a b"), users(UsersChange::Delete { names: "a b" }));
    assert_eq!(parse("ACL GENPASS 5"), Action::Local(Local::Acl(AclQuery::GenPass { digits: 2 })));
    let error = |line: &str| match parse(line) {
        Action::Local(Local::Error(error)) => error,
        other => panic!("{line}: {other:?}"),
    };
    for (rule, what) in [
        ("+foo", "Unknown command or category name in ACL"),
        ("-@foo", "Unknown command or category name in ACL"),
        ("+client|foo", "Unknown command or category name in ACL"),
        ("hey", "Syntax error"),
        ("-select|0", "Unknown command or category name in ACL"),
        ("(on)", "Syntax error"),
        ("(~a))", "Syntax error"),
        ("(+foo)", "Unknown command or category name in ACL"),
    ] {
        let expected = format!("ERR Error in ACL SETUSER modifier '{rule}': {what}");
        assert_eq!(error(&format!("ACL SETUSER me {rule}")), expected);
    }
    let unmatched = "ERR Unmatched parenthesis in acl selector starting at '(~a'.";
    assert_eq!(error("ACL SETUSER me (~a +get"), unmatched);
    let without_password = "ERR Error in ACL SETUSER modifier '(~a >...': Syntax error";
    assert_eq!(error("ACL SETUSER me (~a >secret)"), without_password);
    assert_eq!(error("ACL DELUSER default"), "ERR The 'default' user cannot be removed");
}

/// Every subcommand that a rule may name exists.
#[test]
fn rules_name_only_what_there_is() {
    for name in ["slow", "admin", "connection"].into_iter().flat_map(acl::names_in) {
        if let Some((name, subcommand)) = name.split_once('|')
            && let Action::Local(Local::Error(error)) = parse(&format!("{name} {subcommand}"))
        {
            assert!(!error.contains("unknown subcommand"), "{name} {subcommand}: {error}");
        }
    }
}
