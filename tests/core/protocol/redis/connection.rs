//! Commands about connections and the server.

use super::*;

#[test]
fn a_greeting_says_the_version_and_a_name() {
    let greeting = |version, name: Option<&str>| {
        Action::Local(Local::Hello(Greeting {
            version,
            name: name.map(str::to_owned),
            credentials: None,
        }))
    };
    for (line, expected) in [
        ("HELLO", greeting(None, None)),
        ("HELLO 2", greeting(Some(Version::Resp2), None)),
        ("hello 3 setname me", greeting(Some(Version::Resp3), Some("me"))),
        (
            "HELLO 3 AUTH default x SETNAME me",
            Action::Local(Local::Hello(Greeting {
                version: Some(Version::Resp3),
                name: Some("me".to_owned()),
                credentials: Some(credentials("default")),
            })),
        ),
        ("AUTH sentinel x", Action::Local(Local::Auth(credentials("sentinel")))),
    ] {
        assert_eq!(parse(line), expected, "{line}");
    }
}

#[test]
fn the_options_of_a_connection_are_checked() {
    assert_eq!(parse("WAIT 1 0"), Action::Local(Local::Wait { replicas: 1, timeout: None }));
    for (line, expected) in [
        ("HELLO 3 LOGIN default x", "ERR Syntax error in HELLO option 'LOGIN'"),
        ("HELLO 3 AUTH default", "ERR Syntax error in HELLO option 'AUTH'"),
        ("HELLO 3 NAME me", "ERR Syntax error in HELLO option 'NAME'"),
        ("HELLO 3 SETNAME \t", {
            "ERR Client names cannot contain spaces, newlines or special characters."
        }),
        ("SELECT -1", "ERR DB index is out of range"),
        (
            "SELECT 2147483648",
            "ERR value is out of range, value must between -2147483648 and 2147483647",
        ),
        ("WAIT x 0", "ERR value is not an integer or out of range"),
        ("WAIT 1 -1", "ERR timeout is negative"),
        ("WAIT 1 x", "ERR timeout is not an integer or out of range"),
        ("WAIT 1", "ERR wrong number of arguments for 'wait' command"),
    ] {
        assert_eq!(error(line), expected, "{line}");
    }
}

/// In RESP2, a reply could not be told from a message.
#[test]
fn a_connection_that_receives_messages_takes_few_commands() {
    use redis::AllowedCommands;
    for (name, if_subscribed, if_streaming) in [
        ("ping", true, true),
        ("quit", true, true),
        ("reset", true, true),
        ("subscribe", true, false),
        ("punsubscribe", true, false),
        ("get", false, false),
        ("changes", false, false),
    ] {
        let row = redis::find(name.as_bytes()).expect("a command");
        assert_eq!(AllowedCommands::SUBSCRIBED.check_row(row).is_ok(), if_subscribed, "{name}");
        assert_eq!(AllowedCommands::STREAMING.check_row(row).is_ok(), if_streaming, "{name}");
    }
    let get = redis::find(b"GET").expect("a command");
    let error = "ERR Can't execute 'get': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
                 RESET are allowed in this context";
    assert_eq!(AllowedCommands::SUBSCRIBED.check_row(get), Err(error.to_owned()));
}

#[test]
fn the_first_line_of_another_protocol_is_told_from_a_typo() {
    for (line, what) in [
        ("PROXY TCP4 10.0.0.1 10.0.0.2 5000 6000", "a PROXY header"),
        ("PRI * HTTP/2.0", "HTTP/2"),
        ("ehlo example.com", "SMTP"),
        ("HELO example.com", "SMTP"),
        ("USER anonymous", "FTP"),
        ("NICK me", "IRC"),
        ("SSH-2.0-OpenSSH_9.9", "no command begins so"),
    ] {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let error = redis::other_protocol(&args).expect("another protocol");
        assert!(error.starts_with("ERR Protocol error: this is another protocol ("), "{error}");
        assert!(error.contains(what), "{error}");
    }
    // The names of two commands have more than letters.
    for line in ["GET a", "GTE a", "eval_ro s 0", "EVALSHA_RO s 0"] {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        assert_eq!(redis::other_protocol(&args), None, "{line}");
    }
    assert_eq!(redis::other_protocol(&[]), None);
}
