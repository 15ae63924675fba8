//! Clients that wait in `BLPOP`, `XREAD BLOCK` and their relatives.

use crate::support::processes::{Cluster, QUICK, STEADY, await_condition};
use crate::support::resp::Resp;
use std::collections::BTreeSet;
use std::sync::mpsc;

/// Returns the leader and then the followers.
fn three_nodes(flags: &[&str]) -> (Cluster, [usize; 3]) {
    let cluster = Cluster::start(3, flags);
    let leader = cluster.await_voters(&[0, 1, 2]);
    (cluster, [0, 1, 2].map(|after| (leader + after) % 3))
}

fn number(cluster: &Cluster, node: usize, field: &str) -> usize {
    cluster.info(node).expect("the node answers")[field].parse().expect("a number")
}

fn await_blocked(cluster: &Cluster, node: usize, clients: usize) {
    await_condition(&format!("{clients} blocked clients at node {node}"), || {
        number(cluster, node, "blocked_clients") == clients
    });
}

fn block_on(cluster: &Cluster, node: usize, client: &mut Resp, lines: &str) {
    let before = number(cluster, node, "blocked_clients");
    client.send_line(lines);
    await_blocked(cluster, node, before + 1);
}

fn blocked(cluster: &Cluster, node: usize, lines: &str) -> Resp {
    let mut client = Resp::connect(cluster, node);
    block_on(cluster, node, &mut client, lines);
    client
}

/// Promise: An element is not lost to a waiting client that has left, or whose node has failed.
#[test]
fn nothing_is_lost_to_a_client_that_has_left_or_timed_out() {
    let (cluster, [leader, follower, _]) = three_nodes(&STEADY);
    let mut writer = Resp::connect(&cluster, leader);
    for node in [leader, follower] {
        for lines in ["BLPOP jobs 0", "BLPOP jobs 0\nBLPOP jobs 0\nSET later 1"] {
            let closed = blocked(&cluster, node, lines);
            let mut half_closed = blocked(&cluster, node, lines);
            let mut next = blocked(&cluster, node, "BLPOP jobs 0");
            drop(closed);
            half_closed.shut_sending();
            writer.expect(&[("RPUSH jobs a b", ":2")]);
            // The leader may pop before it knows who has left. Those elements return.
            let mut popped = [next.hear(), writer.ask("BLPOP jobs 0")];
            popped.sort();
            assert_eq!(popped, ["[jobs a]", "[jobs b]"]);
            assert!(half_closed.is_over());
            writer.expect(&[("LLEN jobs", ":0"), ("GET later", "(nil2)")]);

            drop(blocked(&cluster, node, lines));
            await_blocked(&cluster, node, 0);
        }
        let mut late = Resp::connect(&cluster, node);
        late.expect(&[("BLPOP jobs 0.01", "(nil2)"), ("RPUSH jobs a", ":1"), ("LPOP jobs", "a")]);
    }
}

/// Pops until it gets `stop`. It reports each reply.
fn work(mut client: Resp, node: usize, replies: mpsc::Sender<(usize, String)>) {
    loop {
        let reply = client.ask("BLPOP jobs 0");
        if reply == "[jobs stop]" || replies.send((node, reply)).is_err() {
            return;
        }
    }
}

/// Promise: Waiting costs no log entry. The oldest waiter of all nodes is served before the next
/// command.
#[test]
fn the_waiters_of_all_nodes_get_a_fair_share() {
    let (cluster, nodes) = three_nodes(&["--heartbeat", "400ms", "--election", "2s"]);
    let (sender, replies) = mpsc::channel();
    let workers = nodes.map(|node| {
        let (client, sender) = (Resp::connect(&cluster, node), sender.clone());
        std::thread::spawn(move || work(client, node, sender))
    });
    let (mut writer, mut shares) = (Resp::connect(&cluster, nodes[0]), [0; 3]);
    for job in 0..60 {
        nodes.into_iter().for_each(|node| await_blocked(&cluster, node, 1));
        cluster.await_same_applied();
        writer.expect(&[(&format!("RPUSH jobs {job}"), ":1")]);
        let (node, reply) = replies.recv().expect("a worker replies");
        assert_eq!(reply, format!("[jobs {job}]"));
        shares[node] += 1;
    }
    assert!(shares.iter().all(|share| *share >= 10), "{shares:?}");
    writer.expect(&[("RPUSH jobs stop stop stop", ":3")]);
    workers.into_iter().for_each(|worker| worker.join().expect("it ends"));
}

/// Promise: An element is not lost to a waiting client that has disconnected or timed out, or whose node
/// fails before the reply. It reaches at most one client, unless that node fails between the reply and
/// its report to the leader. `BLMOVE`, `BRPOPLPUSH` and `XREADGROUP` stay done if their reply may have
/// left.
#[test]
fn an_element_reaches_at_most_one_client_while_leaders_are_deposed() {
    const JOBS: usize = 600;
    let (cluster, nodes) = three_nodes(&QUICK);
    let (sender, replies) = mpsc::channel();
    let workers = [nodes, nodes].concat().into_iter().map(|node| {
        let (client, sender) = (Resp::connect(&cluster, node), sender.clone());
        std::thread::spawn(move || work(client, node, sender))
    });
    let workers: Vec<_> = workers.collect();
    drop(sender);
    let mut acknowledged = BTreeSet::new();
    for first in (0..JOBS).step_by(JOBS / 3) {
        let leader = cluster.await_leader();
        let mut writer = Resp::connect(&cluster, leader);
        for job in (first..first + JOBS / 3).step_by(20) {
            let jobs: Vec<String> = (job..job + 20).map(|job| job.to_string()).collect();
            if writer.ask(&format!("RPUSH jobs {}", jobs.join(" "))).starts_with(':') {
                acknowledged.extend(jobs.iter().map(|job| format!("[jobs {job}]")));
            }
        }
        cluster.pause(leader);
        cluster.await_leader_among(&[(leader + 1) % 3, (leader + 2) % 3]);
        cluster.resume(leader);
    }
    let mut writer = Resp::connect(&cluster, cluster.await_leader());
    assert!(writer.ask(&format!("RPUSH jobs{}", " stop".repeat(12))).starts_with(':'));
    workers.into_iter().for_each(|worker| worker.join().expect("it ends"));
    let (errors, jobs): (Vec<String>, Vec<String>) =
        replies.iter().map(|(_, reply)| reply).partition(|reply| reply.starts_with('-'));
    let distinct: BTreeSet<String> = jobs.iter().cloned().collect();
    assert_eq!(distinct.len(), jobs.len());
    let unknown = errors.iter().filter(|error| error.starts_with("-INDETERMINATE")).count();
    assert!(acknowledged.difference(&distinct).count() <= unknown, "{errors:?}");
}
