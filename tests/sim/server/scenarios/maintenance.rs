//! What busy clients see of an operator's work.

use crate::server::cluster::{Cluster, join};
use crate::world::{MS, SECOND};
use raftkv_wal::{Disk, LEAVE_FILE};

const PIPELINES: usize = 400;

/// Sends a pipeline every millisecond during the work. Returns how many were answered, all without an
/// error.
fn answered_during(cluster: &Cluster, node: usize, lines: &[&str], work: impl Future) -> usize {
    cluster.tcp.borrow_mut().latency = (2 * MS, 2 * MS);
    let mut client = cluster.connect(node);
    let send = async {
        for _ in 0..PIPELINES {
            client.send(lines);
            cluster.sleep(MS).await;
        }
    };
    let work = async {
        cluster.sleep(50 * MS).await;
        work.await;
    };
    cluster.run(join(vec![Box::pin(send), Box::pin(work)]));
    for answered in 0..PIPELINES {
        let Ok(replies) = cluster.run(client.receive_many(lines.len())) else { return answered };
        assert!(replies.iter().all(|it| !it.starts_with('-')), "{replies:?}");
    }
    PIPELINES
}

fn start() -> (Cluster, usize, usize) {
    let cluster = Cluster::start(3, &[]);
    let leader = cluster.run(cluster.await_leader());
    (cluster, leader, (leader + 1) % 3)
}

async fn change(cluster: &Cluster, node: usize, line: &str) {
    let reply = cluster.connect(node).ask(line).await;
    assert!(!reply.starts_with('-'), "{line}: {reply}");
}

#[test]
fn the_removal_of_the_leader_fails_no_command_at_another_node() {
    let (cluster, leader, follower) = start();
    let line = format!("RAFT REMOVE raft-{leader}");
    let removal = change(&cluster, leader, &line);
    assert_eq!(answered_during(&cluster, follower, &["INCR n"], removal), PIPELINES);
}

#[test]
fn a_node_that_leaves_answers_its_clients_first() {
    let (cluster, _, follower) = start();
    cluster.nodes[follower]
        .machine
        .disk
        .borrow_mut()
        .create(LEAVE_FILE, 0)
        .expect("there is space");
    assert_eq!(answered_during(&cluster, follower, &["INCR n"], cluster.stop(follower)), PIPELINES);
    assert_eq!(cluster.journal.borrow().state.membership().voter_count(), 2);
}

#[test]
fn a_transaction_with_a_script_runs_at_a_leader_that_has_never_seen_it() {
    let (cluster, leader, follower) = start();
    let line = format!("RAFT TRANSFER raft-{}", (leader + 2) % 3);
    let lines = ["MULTI", "EVAL return(redis.call('incr','n')) 0", "EXEC", "INCR n"];
    let transfer = change(&cluster, leader, &line);
    assert_eq!(answered_during(&cluster, follower, &lines, transfer), PIPELINES);
}

#[test]
fn a_node_that_is_cut_off_calls_no_password_wrong() {
    let (cluster, leader, follower) = start();
    cluster.tcp.borrow_mut().cuts.extend((0..3).map(|other| (follower, other)));
    cluster.run(async {
        change(&cluster, leader, "ACL SETUSER app on >new").await;
        for _ in 0..2 {
            let reply = cluster.connect(follower).ask("AUTH app new").await;
            assert!(reply.starts_with("-LOADING"), "{reply}");
            cluster.sleep(SECOND).await;
        }
    });
}
