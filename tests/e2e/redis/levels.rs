//! Commands in a cluster below the newest feature level: those with two forms, and those of level 8.

use crate::support::processes::{Cluster, STEADY, await_condition, cltraft_exits};
use crate::support::resp::Resp;

fn await_level(cluster: &Cluster, level: u16) {
    for node in 0..cluster.size() {
        let (mut client, line) = (Resp::connect(cluster, node), format!("feature_level:{level}\r"));
        await_condition("the node has the level", || client.ask("INFO").contains(&line));
    }
}

/// As after an upgrade. Also returns the leader and a follower.
fn at_level_4() -> (Cluster, [usize; 2]) {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    Resp::connect(&cluster, leader).expect(&[("RAFT LEVEL 4", "+OK")]);
    await_level(&cluster, 4);
    (cluster, [leader, (leader + 1) % 3])
}

/// Sends the commands as a pipeline, and returns the last reply.
fn last_of(client: &mut Resp, lines: &str) -> String {
    client.pipeline(&Vec::from_iter(lines.split("; "))).pop().expect("there is a command")
}

const READS: &str = "EXISTS k none; TOUCH k; TYPE k; MGET k; OBJECT ENCODING k; KEYS *; RANDOMKEY";
const FLUSH: &str = "EVAL return(redis.call('flushall')) 0";

#[test]
fn they_do_not_raise_the_level_nor_need_every_member() {
    let (mut cluster, nodes) = at_level_4();
    cluster.kill((nodes[0] + 2) % 3);
    for node in nodes {
        let client = &mut Resp::connect(&cluster, node);
        let replies = last_of(client, &format!("MULTI; SET k v; {READS}; FLUSHALL; DBSIZE; EXEC"));
        assert_eq!(replies, "[+OK :1 :1 +string [v] embstr [k] k +OK :0]");
        for flush in ["FLUSHALL", FLUSH, "MULTI; EVAL return(1) 0; FLUSHALL; EXEC"] {
            assert_eq!(last_of(client, &format!("SET k v; RENAME k m; {flush}; DBSIZE")), ":0");
        }
        assert!(client.ask("INFO").contains("feature_level:4\r"));
    }
}

#[test]
fn they_see_the_first_collection_and_the_first_key_of_another_database() {
    let in_script = "EVAL return(redis.call('select',1)and(redis.call('set','a',1))) 0";
    let cases = [
        (format!("MULTI; RPUSH k a; {READS}; EXEC"), "[:1 :1 :1 +list [(nil2)] listpack [k] k]"),
        (format!("RPUSH k a; MULTI; {READS}; EXEC"), "[:1 :1 +list [(nil2)] listpack [k] k]"),
        ("MULTI; EVAL return(redis.call('sadd','k',1)) 0; TYPE k; EXEC".into(), "[:1 +set]"),
        ("RPUSH k a; RENAME k m; LLEN m".into(), ":1"),
        ("SELECT 1; SET a 1; SELECT 0; FLUSHALL; SELECT 1; DBSIZE".into(), ":0"),
        (format!("{in_script}; {FLUSH}; SELECT 1; DBSIZE"), ":0"),
    ];
    let (cluster, nodes) = at_level_4();
    for node in nodes {
        for (lines, expected) in &cases {
            let client = &mut Resp::connect(&cluster, node);
            assert_eq!(last_of(client, lines), *expected, "{lines}");
            client.expect(&[("FLUSHALL", "+OK")]);
            await_level(&cluster, 4);
        }
    }
}

#[test]
fn a_follower_that_is_behind_gives_them_their_full_effect() {
    let (cluster, [leader, follower]) = at_level_4();
    let mut writer = Resp::connect(&cluster, leader);
    for (before, line, reply, after, expected) in [
        ("SELECT 1; SET a 1", "FLUSHALL", "+OK", "DBSIZE", ":0"),
        ("SELECT 0; RPUSH k a", "COPY k m", ":1", "LLEN m", ":1"),
    ] {
        let mut client = Resp::connect(&cluster, follower);
        client.expect(&[("PING", "+PONG")]);
        cluster.pause(follower);
        client.send_line(line);
        last_of(&mut writer, before);
        cluster.resume(follower);
        assert_eq!((&*client.hear(), &*writer.ask(after)), (reply, expected), "{line}");
        writer.expect(&[("FLUSHALL", "+OK")]);
        await_level(&cluster, 4);
    }
}

const HGETEX: &str = "HGETEX h PERSIST FIELDS 1 f";
const HGETEX_IN_SCRIPT: &str = "EVAL return(redis.call('hgetex','h','persist','fields',1,'f')) 0";

#[test]
fn a_command_of_level_8_needs_the_agreement_and_then_only_a_majority() {
    let mut cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let nodes = [leader, (leader + 1) % 3];
    let forms = [
        (HGETEX.to_owned(), "[1]"),
        (HGETEX_IN_SCRIPT.to_owned(), "[1]"),
        (format!("MULTI; SET a 1; {HGETEX}; EXEC"), "[+OK [1]]"),
        (format!("MULTI; SET a 1; EVAL return(1) 0; {HGETEX}; EXEC"), "[+OK :1 [1]]"),
    ];
    let mut admin = Resp::connect(&cluster, leader);
    admin.expect(&[("HSET h f 1", ":1"), (HGETEX, "[1]"), ("RAFT LEVEL 7", "+OK")]);
    await_level(&cluster, 7);
    admin.expect(&[("HEXPIRE h 9999 FIELDS 1 f", "[:1]")]);
    for (node, (lines, _)) in nodes.iter().flat_map(|node| forms.iter().map(move |it| (node, it))) {
        let replies = Resp::connect(&cluster, *node).pipeline(&Vec::from_iter(lines.split("; ")));
        let is_refusal = |it: &String| it.contains("`cltraft member level 8`; nothing was done");
        assert!(replies.iter().any(is_refusal), "{lines}: {replies:?}");
        assert_ne!(admin.ask("HTTL h FIELDS 1 f"), "[:-1]", "{lines}");
        assert_eq!(admin.ask("EXISTS a"), ":0", "{lines}");
    }
    await_level(&cluster, 7);

    admin.expect(&[("RAFT LEVEL 8", "+OK")]);
    cluster.kill((leader + 2) % 3);
    for (node, (lines, reply)) in
        nodes.iter().flat_map(|node| forms.iter().map(move |it| (node, it)))
    {
        admin.expect(&[("HEXPIRE h 9999 FIELDS 1 f", "[:1]")]);
        assert_eq!(last_of(&mut Resp::connect(&cluster, *node), lines), *reply, "{lines}");
        admin.expect(&[("HTTL h FIELDS 1 f", "[:-1]")]);
    }
}

#[test]
fn the_status_names_the_command_that_raises_the_level() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let advice = format!("run: cltraft member level {}", raftkv::kv::NEWEST_LEVEL);
    let advises = || cltraft_exits(&cluster, &["status"], 0).contains(&advice);
    assert!(!advises());
    Resp::connect(&cluster, 0).expect(&[("RAFT LEVEL 10", "+OK")]);
    await_condition("the status has the advice", advises);
}
