//! An aborted transaction does nothing, not even to its connection or its node.

use crate::support::processes::{Cluster, QUICK};
use crate::support::resp::Resp;

/// The SHA-1 of `return(1)`.
const HASH: &str = "930269f31393d0be681588b6ab08dccee7d6bb67";

/// A command, a question whose reply it changes, and a part of the changed reply.
const EFFECTS: [(&str, &str, &str); 11] = [
    ("SELECT 1", "CLIENT INFO", " db=1 "),
    ("CLIENT SETNAME other", "CLIENT GETNAME", "other"),
    ("CLIENT SETINFO LIB-NAME other", "CLIENT INFO", "lib-name=other"),
    ("CLIENT TRACKING ON", "CLIENT GETREDIR", ":0"),
    ("CLIENT KILL TYPE pubsub", "PUBSUB NUMSUB news", ":0"),
    ("CONFIG SET timeout 77", "CONFIG GET timeout", "77"),
    ("CONFIG SET maxmemory-policy volatile-ttl", "CONFIG GET maxmemory-policy", "volatile-ttl"),
    ("CONFIG RESETSTAT", "INFO commandstats", "!cmdstat_echo"),
    ("SCRIPT LOAD return(1)", "SCRIPT EXISTS 930269f31393d0be681588b6ab08dccee7d6bb67", ":1"),
    ("ACL LOG RESET", "ACL LOG", "!nobody"),
    ("FLUSHALL", "EXISTS kept", ":0"),
];

#[derive(Debug, Clone, Copy)]
enum Abort {
    WatchedKey,
    WatchedKeyBesideScript,
    Discard,
    UnknownCommand,
    LostPermission,
}

fn at_leader_and_follower(check: impl Fn(&Cluster, usize)) {
    for distance in [0, 1] {
        let cluster = Cluster::start(3, &QUICK);
        check(&cluster, (cluster.await_voters(&[0, 1, 2]) + distance) % 3);
    }
}

fn exec(client: &mut Resp, lines: &[&str]) -> String {
    client.pipeline(&[&["MULTI"], lines, &["EXEC"]].concat()).pop().expect("EXEC has a reply")
}

fn abort(client: &mut Resp, other: &mut Resp, command: &str, how: Abort) {
    client.expect(&[("WATCH w", "+OK"), ("MULTI", "+OK"), (command, "+QUEUED")]);
    client.expect(&[("SETEX n 100 1", "+QUEUED")]);
    let (end, reply) = match how {
        Abort::WatchedKey | Abort::WatchedKeyBesideScript => {
            if matches!(how, Abort::WatchedKeyBesideScript) {
                client.expect(&[("EVAL return(2) 0", "+QUEUED")]);
            }
            other.expect(&[("SET w 1", "+OK")]);
            ("EXEC", "(nil")
        }
        Abort::Discard => ("DISCARD", "+OK"),
        Abort::UnknownCommand => {
            assert!(client.ask("NOSUCH").starts_with("-ERR"));
            ("EXEC", "-EXECABORT")
        }
        Abort::LostPermission => {
            other.expect(&[("ACL SETUSER default -setex", "+OK"), ("EXISTS w", ":1")]);
            ("EXEC", "-EXECABORT")
        }
    };
    let said = client.ask(end);
    assert!(said.starts_with(reply), "{command}, {how:?}: {said}");
}

#[test]
fn a_queued_command_takes_effect_only_with_its_transaction() {
    use Abort::{Discard, LostPermission, UnknownCommand, WatchedKey, WatchedKeyBesideScript};
    for (command, question, part) in EFFECTS {
        at_leader_and_follower(|cluster, node| {
            let [mut client, mut other, mut listener] =
                [node; 3].map(|it| Resp::connect(cluster, it));
            listener.ask("SUBSCRIBE news");
            other.pipeline(&["SET kept 1", "ECHO a", "AUTH nobody wrong"]);
            let is_changed = |client: &mut Resp| match part.strip_prefix('!') {
                Some(gone) => !client.ask(question).contains(gone),
                None => client.ask(question).contains(part),
            };
            for how in [WatchedKey, WatchedKeyBesideScript, Discard, UnknownCommand, LostPermission]
            {
                abort(&mut client, &mut other, command, how);
                assert!(!is_changed(&mut client), "{command}, {how:?}");
            }
            assert!(exec(&mut client, &[command, "INCR n"]).ends_with(" :1]"), "{command}");
            assert!(is_changed(&mut client), "{command}");
        });
    }
}

#[test]
fn the_command_after_exec_goes_to_the_database_of_the_outcome() {
    at_leader_and_follower(|cluster, node| {
        let [mut client, mut other] = [node; 2].map(|it| Resp::connect(cluster, it));
        for queued in ["SET a 1", "EVAL return(1) 0", "CLIENT SETNAME n"] {
            for (change, in_first) in [("SET w 1", ":1"), ("GET w", ":0")] {
                other.pipeline(&["FLUSHALL", "SET w 0"]);
                client.pipeline(&["SELECT 0", "WATCH w"]);
                other.ask(change);
                client.pipeline(&["MULTI", "SELECT 1", queued, "EXEC", "SET next 1"]);
                assert_eq!(other.ask("EXISTS next"), in_first, "{queued}, {change}");
            }
        }
    });
}

#[test]
fn a_transaction_that_the_leader_refuses_does_nothing() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, (leader + 1) % 3);
    // The connection outlasts `CLUSTERDOWN`.
    client.pipeline(&["READONLY", "MULTI", "SELECT 1", "CONFIG SET timeout 77", "SET a 1"]);
    cluster.kill(leader);
    cluster.kill((leader + 2) % 3);
    assert!(client.ask("EXEC").starts_with('-'));
    client.expect(&[("CONFIG GET timeout", "[timeout 0]")]);
    assert!(client.ask("CLIENT INFO").contains(" db=0 "));
}

#[test]
fn deferred_commands_keep_their_order_and_their_places_in_the_reply() {
    at_leader_and_follower(|cluster, node| {
        let [mut client, mut other] = [node; 2].map(|it| Resp::connect(cluster, it));
        let run = format!("EVALSHA {HASH} 0");
        let lines = ["CLIENT GETNAME", "INCR n", "CLIENT SETNAME a", "INCR n", "CLIENT GETNAME"];
        assert_eq!(exec(&mut client, &lines), "[(nil2) :1 +OK :2 a]");
        let said = exec(&mut client, &["SCRIPT LOAD return(1)", &run, "SCRIPT FLUSH", &run]);
        assert!(said.starts_with(&format!("[{HASH} :1 +OK -NOSCRIPT")), "{said}");
        let lines =
            ["CONFIG SET maxmemory-policy volatile-ttl", "CONFIG GET maxmemory-policy", "GET n"];
        assert_eq!(exec(&mut client, &lines), "[+OK [maxmemory-policy volatile-ttl] 2]");

        client.ask("HELLO 3");
        assert_eq!(exec(&mut client, &["CLIENT TRACKING ON", "GET n"]), "[+OK 2]");
        client.expect(&[("PING", "+PONG")]);
        other.expect(&[("INCR n", ":3")]);
        assert_eq!(client.hear(), ">[invalidate [n]]");

        let kill = format!("CLIENT KILL ID {} SKIPME no", &other.ask("CLIENT ID")[1..]);
        assert_eq!(exec(&mut other, &[&kill, "INCR n", "PING"]), "[:1 :4 +PONG]");
        assert!(other.is_over());
    });
}

#[test]
fn a_script_with_a_denied_key_aborts_its_transaction() {
    at_leader_and_follower(|cluster, node| {
        let [mut client, mut admin] = [node; 2].map(|it| Resp::connect(cluster, it));
        admin.expect(&[("ACL SETUSER shop on nopass ~shop:* ~more:* %R~read:* +@all", "+OK")]);
        client.expect(&[("AUTH shop any", "+OK"), ("EVAL_RO return(1) 1 read:a", ":1")]);
        let by_hash = format!("EVALSHA {HASH}");
        let names = ["EVAL return(1)", "EVAL_RO return(1)", &by_hash, "FCALL f", "FCALL_RO f"];
        let scripts = names.map(|name| format!("{name} 2 shop:a other:a"));
        for script in scripts.iter().map(String::as_str).chain(["EVAL return(1) 1 read:a"]) {
            let said = client.pipeline(&[script, "MULTI", "INCR shop:n", script, "EXEC"]);
            assert!(said[0].starts_with("-NOPERM") && said[3] == said[0], "{script}: {said:?}");
            assert!(said[4].starts_with("-EXECABORT"), "{script}: {said:?}");
        }
        client.pipeline(&["MULTI", "INCR shop:n", "EVAL return(1) 1 more:a"]);
        admin.expect(&[("ACL SETUSER shop resetkeys ~shop:*", "+OK")]);
        assert!(client.ask("EXEC").starts_with('-'));
        admin.expect(&[("DBSIZE", ":0")]);
    });
}

#[test]
fn a_script_flush_in_a_transaction_keeps_the_scripts_after_it() {
    let cluster = Cluster::start(3, &[]);
    let mut client = Resp::connect(&cluster, (cluster.await_voters(&[0, 1, 2]) + 1) % 3);
    let by_hash = format!("EVALSHA {} 0", client.ask("SCRIPT LOAD return(7)"));
    let said =
        client.pipeline(&["MULTI", "SCRIPT FLUSH", "EVAL return(7) 0", &by_hash, "EXEC", &by_hash]);
    assert_eq!(said[4..], ["[+OK :7 :7]", ":7"]);
}
