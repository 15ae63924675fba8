//! The table of all commands, and what clients ask about it.

use super::*;

#[test]
fn help_has_a_line_for_every_command() {
    let help = redis::help();
    for line in help.lines().filter(|line| line.contains("  ")) {
        let name = line.split(' ').next().unwrap().as_bytes();
        let unknown = matches!(parse(std::str::from_utf8(name).unwrap()), Action::Local(Local::Error(text))
            if text.contains("unknown command"));
        assert!(!unknown, "{line}");
    }
    for name in redis::names() {
        let lines = help.lines().filter(|line| {
            line.split(' ').next().is_some_and(|word| word.eq_ignore_ascii_case(name))
        });
        assert_eq!(lines.count(), 1, "{name}");
    }
}

/// The reply, in RESP2 and RESP3.
fn replies(line: &str) -> [String; 2] {
    let Action::Local(Local::Commands(query)) = parse(line) else {
        panic!("{line} asks for commands")
    };
    [Version::Resp2, Version::Resp3].map(|version| {
        let mut reply = Vec::new();
        query.put_reply(&mut reply, version);
        said(&reply)
    })
}

/// Libraries decide by it where a command goes. Names, numbers and keys are those of Redis.
#[test]
fn clients_learn_how_many_arguments_a_command_has_and_which_are_keys() {
    for (name, arity, flags, keys) in [
        ("get", 2, "*1 +readonly", ":1 :1 :1"),
        ("set", -3, "*2 +write +denyoom", ":1 :1 :1"),
        ("mset", -3, "*2 +write +denyoom", ":1 :-1 :2"),
        ("del", -2, "*1 +write", ":1 :-1 :1"),
        ("expire", -3, "*2 +write +fast", ":1 :1 :1"),
        ("rename", 3, "*2 +write +fast", ":1 :2 :1"),
        ("watch", -2, "*0", ":1 :-1 :1"),
        ("dbsize", 1, "*1 +readonly", ":0 :0 :0"),
        ("eval", -3, "*2 +noscript +movablekeys", ":0 :0 :0"),
        ("eval_ro", -3, "*3 +readonly +noscript +movablekeys", ":0 :0 :0"),
        ("ping", -1, "*1 +fast", ":0 :0 :0"),
        ("publish", 3, "*4 +pubsub +noscript +loading +stale", ":0 :0 :0"),
    ] {
        let head = format!("*10 ${} {name} :{arity}", name.len());
        let [two, three] = replies(&format!("COMMAND INFO {name}"));
        assert!(two.starts_with(&format!("*1 {head} {flags} {keys} *")), "{two}");
        assert!(
            three.replace('~', "*") == two && three.contains(&flags.replace('*', "~")),
            "{three}"
        );
    }
    let [get, _] = replies("COMMAND INFO get");
    assert!(get.ends_with(":1 *3 +@read +@string +@fast *0 *0 *0"), "{get}");
}

#[test]
fn clients_ask_about_all_commands_or_about_some() {
    // Each command has a row below the two lines of the header.
    let all = redis::markdown_table().lines().count() - 2;
    let both = |reply: &str| [reply.to_owned(), reply.to_owned()];
    assert_eq!(replies("COMMAND COUNT"), both(&format!(":{all}")));
    assert_eq!(replies("COMMAND INFO nothing"), ["*1 $-1", "*1 _"]);
    assert_eq!(replies("COMMAND LIST FILTERBY PATTERN *GETE?"), both("*2 $5 getex $6 hgetex"));
    assert_eq!(replies("COMMAND LIST FILTERBY PATTERN *|no-e*"), both("*1 $15 client|no-evict"));
    let sketches = "*3 $5 pfadd $7 pfcount $7 pfmerge";
    assert_eq!(replies("COMMAND LIST FILTERBY ACLCAT HyperLogLog"), both(sketches));
    assert_eq!(replies("COMMAND LIST FILTERBY MODULE json"), both("*0"));
    for line in ["COMMAND", "COMMAND INFO"] {
        let [reply, _] = replies(line);
        assert!(reply.starts_with(&format!("*{all} ")), "{line}");
    }
    let [two, three] = replies("COMMAND DOCS");
    assert!(two.starts_with(&format!("*{} $3 set *6 ", 2 * all)));
    assert!(three.starts_with(&format!("%{all} $3 set %3 ")));
    for (name, group) in [
        ("get", "string"),
        ("set", "string"),
        ("expire", "generic"),
        ("multi", "transactions"),
        ("eval", "scripting"),
        ("info", "server"),
        ("ping", "connection"),
        ("publish", "pubsub"),
    ] {
        let [reply, _] = replies(&format!("COMMAND DOCS {name} nothing"));
        assert!(reply.starts_with(&format!("*2 ${} {name} *6 $7 summary $", name.len())));
        assert!(reply.ends_with(&format!(" $5 group ${} {group}", group.len())), "{reply}");
    }
}

#[test]
fn the_keys_among_the_words_of_a_command_are_found() {
    for (line, keys) in [
        ("GET a", "*1 $1 a"),
        ("SET a 1 EX 1", "*1 $1 a"),
        ("MSET a 1 b 2", "*2 $1 a $1 b"),
        ("DEL a b c", "*3 $1 a $1 b $1 c"),
        ("COPY a b REPLACE", "*2 $1 a $1 b"),
        ("OBJECT ENCODING a", "*1 $1 a"),
        ("EVAL script 2 a b c", "*2 $1 a $1 b"),
    ] {
        assert_eq!(replies(&format!("COMMAND GETKEYS {line}"))[0], keys, "{line}");
    }
    for (line, expected) in [
        ("GETKEYS", "ERR wrong number of arguments for 'command|getkeys' command"),
        ("GETKEYS nothing a", "ERR Invalid command specified"),
        ("GETKEYS GET", "ERR Invalid number of arguments specified for command"),
        ("GETKEYS PING", "ERR The command has no key arguments"),
        ("COUNT x", "ERR wrong number of arguments for 'command|count' command"),
        ("LIST FILTERBY NAME x", "ERR syntax error"),
        ("LIST SORTBY PATTERN x", "ERR syntax error"),
    ] {
        assert_eq!(error(&format!("COMMAND {line}")), expected, "{line}");
    }
}

/// `CLIENT LIST` shows it.
#[test]
fn the_second_word_of_some_commands_is_a_part_of_their_name() {
    let has_subcommands =
        |name: &&str| !redis::find(name.as_bytes()).expect("a command").subcommands.is_empty();
    assert!(["acl", "client", "command", "config", "pubsub", "script"].iter().all(has_subcommands));
    assert!(!["get", "set", "info", "session", "subscribe"].iter().any(has_subcommands));
}
