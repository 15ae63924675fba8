//! Commands in a cluster that is held at the previous release's feature level.

use crate::support::processes::{Cluster, STEADY, await_condition, cltraft_exits};
use crate::support::resp::Resp;

fn await_level(cluster: &Cluster, level: u16) {
    for node in 0..cluster.size() {
        let (mut client, line) = (Resp::connect(cluster, node), format!("feature_level:{level}\r"));
        await_condition("the node has the level", || client.ask("INFO").contains(&line));
    }
}

/// Sends the commands as a pipeline, and returns the last reply.
fn last_of(client: &mut Resp, lines: &str) -> String {
    client.pipeline(&Vec::from_iter(lines.split("; "))).pop().expect("there is a command")
}

const WRITE: &str = "JSON.DEL d $[?(@[*]!=1)]";
const WRITE_IN_SCRIPT: &str = "EVAL return(redis.call('json.del','d','$[?(@[*]!=1)]')) 0";

#[test]
fn a_command_of_level_13_needs_the_agreement_and_then_only_a_majority() {
    let mut cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let forms = [
        (WRITE.to_owned(), ":1"),
        (WRITE_IN_SCRIPT.to_owned(), ":1"),
        (format!("MULTI; SET a 1; {WRITE}; EXEC"), "[+OK :1]"),
        (format!("MULTI; SET a 1; EVAL return(1) 0; {WRITE}; EXEC"), "[+OK :1 :1]"),
    ];
    let nodes = [leader, (leader + 1) % 3];
    let cases = || nodes.iter().flat_map(|node| forms.iter().map(move |it| (*node, it)));
    let mut admin = Resp::connect(&cluster, leader);
    admin.expect(&[("JSON.SET d $ [[2,3]]", "+OK"), ("RAFT LEVEL 12", "+OK")]);
    await_level(&cluster, 12);
    for (node, (lines, _)) in cases() {
        let replies = Resp::connect(&cluster, node).pipeline(&Vec::from_iter(lines.split("; ")));
        let is_refusal = |it: &String| it.contains("needs feature level 13");
        assert!(replies.iter().any(is_refusal), "{lines}: {replies:?}");
        admin.expect(&[("JSON.GET d", "[[2,3]]"), ("EXISTS a", ":0")]);
    }

    admin.expect(&[("RAFT LEVEL 13", "+OK")]);
    cluster.kill((leader + 2) % 3);
    for (node, (lines, reply)) in cases() {
        admin.expect(&[("JSON.SET d $ [[2,3]]", "+OK")]);
        assert_eq!(last_of(&mut Resp::connect(&cluster, node), lines), *reply, "{lines}");
        admin.expect(&[("EXISTS d", ":0")]);
    }
}

#[test]
fn the_status_names_the_command_that_raises_the_level() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let advice = format!("run: cltraft member level {}", raftkv::kv::NEWEST_LEVEL);
    let advises = || cltraft_exits(&cluster, &["status"], 0).contains(&advice);
    assert!(!advises());
    Resp::connect(&cluster, 0).expect(&[("RAFT LEVEL 12", "+OK")]);
    await_condition("the status has the advice", advises);
}
