//! Real processes that prove to each other that they know the cluster's secret, and strangers that do
//! not.

use crate::support::load::{await_progress, check_told, with_writers};
use crate::support::processes::forger::{Forger, member};
use crate::support::processes::{Cluster, STEADY};
use raftkv_node::NodeMessage;
use raftkv_protocol::binary::frame;
use raftkv_protocol::binary::hello::{HelloReply, RefusedCode, Speaker};
use raftkv_protocol::binary::proof::{Greetings, Secrets};
use raftkv_raft::Message;
use std::fs;
use std::path::PathBuf;

const ALL: [usize; 3] = [0, 1, 2];
const SECRET: &str = "a secret of the tests, and of nobody else";
const OTHER: &str = "another secret of the tests, as long as that";

/// The file of one node. Nodes never share it, as on different machines.
fn secret_file(cluster: &Cluster, node: usize, text: &str) -> PathBuf {
    let path = cluster.data_dir(node).with_extension("secret");
    fs::write(&path, text).expect("the file is written");
    path
}

fn start_with_secret(cluster: &mut Cluster, node: usize, text: &str, flags: &[&str]) {
    let file = secret_file(cluster, node, text);
    let mut command = cluster.command(node);
    command.arg("--cluster-secret-file").arg(file).args(flags);
    cluster.start_command(node, command);
}

/// Promise: With a secret, only nodes that know it join; it changes online.
#[test]
fn only_nodes_that_know_the_secret_get_in() {
    let mut cluster = Cluster::with_joiners(5, 3, &[]);
    for node in ALL {
        start_with_secret(&mut cluster, node, SECRET, &[]);
    }
    cluster.await_voters(&ALL);
    cluster.start_node(3);
    start_with_secret(&mut cluster, 4, OTHER, &[]);
    cluster.await_log(3, "demands the cluster's secret: give every node the same");
    cluster.await_log(4, "different secrets");
    cluster.client().put(b"a", b"1").expect("it is written");
    cluster.await_voters(&ALL);

    cluster.kill(4);
    start_with_secret(&mut cluster, 4, SECRET, &[]);
    cluster.await_voters(&[0, 1, 2, 4]);
}

/// It forges a member, and guesses. `tests/e2e/cluster/forged.rs` has those that prove nothing.
/// Promise: With a secret, only nodes that know it join; it changes online.
#[test]
fn who_proves_another_secret_is_refused_before_its_first_message() {
    let mut cluster = Cluster::stopped(3, &STEADY);
    for node in ALL {
        start_with_secret(&mut cluster, node, SECRET, &[]);
    }
    let leader = cluster.await_voters(&ALL);
    let forged = (leader + 1) % 3;
    let before = cluster.info(leader).expect("it answers");
    let mut speaker = member(&cluster, forged, &cluster.info(forged).expect("it answers"));
    if let Speaker::Peer { nonce, .. } = &mut speaker {
        *nonce = Some([7; 32]);
    }
    let (mut forger, said) = Forger::connect(&cluster, leader, speaker);
    assert!(matches!(said, HelloReply::Welcome(_)), "{said:?}");
    let [hello, welcome] = forger.greetings.clone();
    let guess = Secrets::parse(OTHER).expect("it is long enough");
    let mut proof = Vec::new();
    let greetings = Greetings { hello, welcome, has_dialled: true };
    frame::put_frame(&mut proof, |out| guess.prove(&greetings).encode(out));
    forger.send_bytes(&proof);
    let term = before["raft_term"].parse::<u64>().expect("a number") + 5;
    let (last_log_index, last_log_term, by_leader) = (1 << 40, term, true);
    let vote = Message::RequestVote { term, last_log_index, last_log_term, by_leader };
    forger.send(&[NodeMessage::Raft(vote)]);
    let refused = HelloReply::decode(&forger.next_payload().expect("it is told why"));
    let Ok(HelloReply::Refused(refused)) = refused else { panic!("{refused:?}") };
    assert_eq!(refused.code, RefusedCode::Secret);

    cluster.await_log(leader, &format!("raft-{forged} and raft-{leader} know different secrets"));
    cluster.client().put(b"a", b"1").expect("it is written");
    let after = cluster.info(leader).expect("it answers");
    for field in ["raft_term", "raft_role", &format!("peer_raft-{forged}")] {
        assert_eq!(after[field], before[field], "{field}");
    }
}

/// Promise: With a secret, only nodes that know it join; it changes online.
#[test]
fn a_running_cluster_gets_a_secret_and_changes_it_while_clients_write() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.await_voters(&ALL);
    let told = with_writers(&mut cluster, |cluster| {
        for flags in [&["--cluster-secret-optional", "on"][..], &[]] {
            for node in ALL {
                assert_eq!(cluster.terminate(node).code(), Some(0));
                start_with_secret(cluster, node, SECRET, flags);
                let leader = cluster.await_voters(&ALL);
                await_progress(cluster, leader);
            }
        }
        // No restart is needed for another one.
        for (text, read) in [(format!("{OTHER}\n{SECRET}\n"), "2 lines"), (OTHER.into(), "1 line ")]
        {
            for node in ALL {
                secret_file(cluster, node, &text);
            }
            for node in ALL {
                cluster.await_log(node, &format!("read the cluster's secret again: {read}"));
            }
            let leader = cluster.await_leader();
            await_progress(cluster, leader);
        }
        // A connection made from here on needs the new one.
        let leader = cluster.await_leader();
        let follower = (leader + 1) % 3;
        cluster.kill(follower);
        start_with_secret(cluster, follower, OTHER, &[]);
        let leader = cluster.await_voters(&ALL);
        await_progress(cluster, leader);
    });
    check_told(&cluster, &told);
}

#[test]
fn a_node_does_not_start_with_a_secret_that_it_cannot_use() {
    let mut cluster = Cluster::stopped(1, &[]);
    start_with_secret(&mut cluster, 0, "letmein", &[]);
    assert_eq!(cluster.await_exit(0).code(), Some(1));
    let log = cluster.log(0);
    assert!(log.contains("a secret has 7 characters, and needs 32"), "{log}");
    assert!(!log.contains("letmein"), "{log}");
}

/// Promise: With a secret, only nodes that know it join; it changes online.
#[test]
fn a_comment_lets_no_node_in() {
    const COMMENT: &str = "# The secret of the cluster. Do not share it.";
    let mut cluster = Cluster::with_joiners(2, 1, &[]);
    start_with_secret(&mut cluster, 0, &format!("{COMMENT}\n{SECRET}\n"), &[]);
    cluster.await_voters(&[0]);
    start_with_secret(&mut cluster, 1, &format!("{COMMENT}\n{OTHER}\n"), &[]);
    cluster.await_log(1, "different secrets");
    cluster.kill(1);
    start_with_secret(&mut cluster, 1, COMMENT, &[]);
    assert_eq!(cluster.await_exit(1).code(), Some(1));
    cluster.await_log(1, "comments do not count");
}
