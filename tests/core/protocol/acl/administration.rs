//! The command `ACL`, and how a client becomes a user.

use super::{users, words};
use crate::protocol::action_of;
use raftkv_kv::{Command, Limits, Request, UsersChange, hex};
use raftkv_protocol::acl::{
    AclQuery, Credentials, PASSWORD_CHARS_MIN, hash_password, names_in, put_rules, put_user,
    put_users, user_of,
};
use raftkv_protocol::redis::resp::Version;
use raftkv_protocol::redis::{self, Action, Local, PasswordChange, Shape};
use std::collections::BTreeSet;

fn parse(line: &str) -> Action {
    action_of(&words(line), &Limits::default())
}

/// A rule with the hash of a password.
fn password(text: &str) -> String {
    format!("#{}", hex(&hash_password(text.as_bytes())))
}

#[test]
fn each_question_is_understood() {
    let dry_run =
        AclQuery::DryRun { user: "me".to_owned(), args: vec![b"GET".into(), b"a".into()] };
    for (line, expected) in [
        ("ACL CAT Scripting", AclQuery::Cat(names_in("scripting"))),
        ("acl dryrun me GET a", dry_run),
        ("ACL GENPASS", AclQuery::GenPass { digits: 64 }),
        ("ACL GENPASS 1", AclQuery::GenPass { digits: 1 }),
        ("ACL GENPASS 4096", AclQuery::GenPass { digits: 1024 }),
        ("ACL GETUSER Me", AclQuery::GetUser("Me".to_owned())),
        ("ACL HELP", AclQuery::Help),
        ("ACL LIST", AclQuery::List),
        ("ACL LOG", AclQuery::Log(10)),
        ("ACL LOG 3", AclQuery::Log(3)),
        ("ACL LOG -1", AclQuery::Log(0)),
        ("ACL LOG Reset", AclQuery::ResetLog),
        ("ACL USERS", AclQuery::Users),
        ("ACL WHOAMI", AclQuery::WhoAmI),
    ] {
        assert_eq!(parse(line), Action::Local(Local::Acl(expected)), "{line}");
    }
    let Action::Local(Local::Acl(AclQuery::Cat(all))) = parse("ACL CAT") else {
        panic!("the categories")
    };
    assert_eq!((all.len(), &*all[0], &*all[20]), (23, "keyspace", "scripting"));
}

#[test]
fn what_makes_no_sense_is_refused_with_the_words_of_redis() {
    let genpass = "ERR ACL GENPASS argument must be the number of bits for the output password, a \
                   positive number up to 4096";
    let no_name = "ERR Usernames can't contain spaces or null characters";
    let no_file = "ERR This Redis instance is not configured to use an ACL file while it runs. \
        ACL SETUSER is durable, but each start restores the users of aclfile and of the settings: to \
        change those, edit the file and restart";
    for (line, expected) in [
        ("ACL GENPASS 0", genpass),
        ("ACL GENPASS 4097", genpass),
        ("ACL GENPASS -1", genpass),
        ("ACL GENPASS x", "ERR value is not an integer or out of range"),
        ("ACL CAT foo", "ERR Unknown category 'foo'"),
        ("ACL DRYRUN me", "ERR wrong number of arguments for 'acl|dryrun' command"),
        ("ACL List a", "ERR wrong number of arguments for 'acl|list' command"),
        ("ACL SETUSER", "ERR wrong number of arguments for 'acl|setuser' command"),
        ("ACL DELUSER", "ERR wrong number of arguments for 'acl|deluser' command"),
        ("ACL FOO", "ERR unknown subcommand 'FOO'. Try ACL HELP."),
        ("ACL SETUSER a\0 on", no_name),
        ("ACL DELUSER a b\0", no_name),
        ("ACL DELUSER a default", "ERR The 'default' user cannot be removed"),
        ("ACL LOAD", no_file),
        ("ACL SAVE", no_file),
        ("AUTH a b c", "ERR syntax error"),
    ] {
        assert_eq!(parse(line), Action::Local(Local::Error(expected.to_owned())), "{line}");
    }
}

#[test]
fn a_change_has_hashes_in_place_of_passwords_and_only_rules_that_mean_something() {
    let long = "x".repeat(PASSWORD_CHARS_MIN);
    let short = &long[1..];
    let hash = password(&long);
    let removed = hash.replace('#', "!");
    let syntax = "Syntax error";
    let unknown = "Unknown command or category name in ACL";
    let no_hash = "The password hash must be exactly 64 characters and contain only lowercase \
                   hexadecimal characters";
    for (rule, expected) in [
        (&*format!(">{long}"), Ok(&*hash)),
        (&format!("<{long}"), Ok(&removed)),
        ("<a", Ok(&format!("!{}", &password("a")[1..]))),
        (&hash, Ok(&hash)),
        ("", Ok("")),
        ("%R~a", Ok("%R~a")),
        ("+@all", Ok("+@all")),
        ("-@Read", Ok("-@Read")),
        ("+GET", Ok("+GET")),
        ("+client|list", Ok("+client|list")),
        ("+backup", Ok("+backup")),
        ("+slaveof", Ok("+slaveof")),
        ("-@JSON", Ok("-@JSON")),
        ("+backup|all", Err(unknown)),
        ("-get|all", Err(unknown)),
        ("+client|foo", Err(unknown)),
        ("+foo", Err(unknown)),
        ("+@foo", Err(unknown)),
        ("foo", Err(syntax)),
        ("#12", Err(no_hash)),
        ("!12", Err(no_hash)),
        (&format!(">{short}"), Ok(&password(short))),
    ] {
        let expected = match expected {
            Ok(rules) => {
                let change = UsersChange::Set { name: "me", rules: rules.as_bytes() };
                let command = Command::Users(change).to_bytes().into();
                let request = Request::Write { command };
                if rule == format!(">{short}") {
                    let short_for = Some("me".to_owned());
                    Action::Local(Local::SetPassword(PasswordChange {
                        request,
                        short_for,
                        required: None,
                    }))
                } else {
                    Action::Store { request, format: Shape::Plain.into() }
                }
            }
            Err(why) => Action::Local(Local::Error(format!(
                "ERR Error in ACL SETUSER modifier '{rule}': {why}"
            ))),
        };
        assert_eq!(parse(&format!("ACL SETUSER me {rule}")), expected, "{rule}");
    }
}

#[test]
fn a_client_becomes_the_user_whose_password_it_knows() {
    assert_eq!(
        hex(&hash_password(b"abc")),
        "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
        "SHA-256, so that Redis's tools can hash it as well"
    );
    let rules = |state, text| format!("{state} {}", password(text));
    let users = users(&[
        ("a", &rules("off", "locked")),
        ("b", &rules("on", "one")),
        ("c", &rules("on", "two")),
    ]);
    for (name, password, expected) in [
        (Some("b"), "one", Some("b")),
        (Some("b"), "two", None),
        (Some("c"), "two", Some("c")),
        (Some("a"), "locked", None),
        (Some("d"), "one", None),
        // Over HTTP, the password is enough.
        (None, "two", Some("c")),
        (None, "locked", None),
        (None, "three", None),
    ] {
        let wanted = Credentials::new(name.map(str::as_bytes), password.as_bytes());
        let found = user_of(&users, &wanted).map(|(name, _)| name);
        assert_eq!(found, expected, "{name:?} {password}");
    }
    for (line, name) in [("AUTH one", None), ("AUTH b one", Some("b".to_owned()))] {
        let password = hash_password(b"one");
        assert_eq!(
            parse(line),
            Action::Local(Local::Auth(Credentials { name, password })),
            "{line}"
        );
    }
}

fn bytes(put: impl FnOnce(&mut Vec<u8>)) -> String {
    let mut out = Vec::new();
    put(&mut out);
    String::from_utf8(out).expect("text")
}

#[test]
fn lists_show_all_users_with_their_rules() {
    let users = users(&[("app", "on ~a &b +get")]);
    assert_eq!(
        bytes(|out| put_rules(out, &users)),
        "*2\r\n$42\r\nuser app on ~a resetchannels &b -@all +get\r\n\
         $34\r\nuser default on nopass ~* &* +@all\r\n"
    );
    assert_eq!(bytes(|out| put_users(out, &users)), "*2\r\n$3\r\napp\r\n$7\r\ndefault\r\n");
}

#[test]
fn one_user_is_shown_with_the_fields_of_redis() {
    let hash = &password("one")[1..];
    let users = users(&[("app", &format!("on #{hash} ~a &b +get"))]);
    let show = |name: &str, version| {
        bytes(|out| put_user(out, version, users.get(name).expect("it is there")))
    };
    let app = format!(
        "$5\r\nflags\r\n*1\r\n$2\r\non\r\n$9\r\npasswords\r\n*1\r\n$64\r\n{hash}\r\n\
         $8\r\ncommands\r\n$10\r\n-@all +get\r\n$4\r\nkeys\r\n$2\r\n~a\r\n\
         $8\r\nchannels\r\n$2\r\n&b\r\n$9\r\nselectors\r\n*0\r\n"
    );
    assert_eq!(show("app", Version::Resp2), format!("*12\r\n{app}"));
    let default = "%6\r\n$5\r\nflags\r\n~2\r\n$2\r\non\r\n$6\r\nnopass\r\n$9\r\npasswords\r\n*0\r\n\
                   $8\r\ncommands\r\n$5\r\n+@all\r\n$4\r\nkeys\r\n$2\r\n~*\r\n\
                   $8\r\nchannels\r\n$2\r\n&*\r\n$9\r\nselectors\r\n*0\r\n";
    assert_eq!(show("default", Version::Resp3), default);
}

/// A user with rules about commands can use no other, and an audit shows no other.
#[test]
fn each_subcommand_that_exists_can_stand_in_a_rule() {
    let texts = [redis::help(), redis::raft_help(), redis::CLIENT_HELP.concat()];
    let texts = texts.concat().to_ascii_lowercase();
    let words: BTreeSet<&str> =
        texts.split(|c: char| !c.is_ascii_alphabetic() && c != '-').collect();
    let mut found = 0;
    for name in redis::rows().filter(|row| !row.subcommands.is_empty()).map(|row| row.name) {
        for word in words.iter().filter(|word| !word.is_empty()) {
            let exists = match parse(&format!("{name} {word}")) {
                // This one only explains why it cannot exist here.
                _ if name == "object" && *word == "idletime" => false,
                Action::Local(Local::Error(error)) => error.contains("wrong number of arguments"),
                _ => true,
            };
            let rule = parse(&format!("ACL SETUSER me +{name}|{word}"));
            assert!(
                !exists || !matches!(rule, Action::Local(Local::Error(_))),
                "{name} {word}: {rule:?}"
            );
            found += u32::from(exists);
        }
    }
    assert!(found > 40, "only {found}");
}
