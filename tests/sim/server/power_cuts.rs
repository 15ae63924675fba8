//! Random runs of a cluster with `appendfsync everysec`, in which several voters fail at once. One
//! client counts, so the counter tells how much is lost.

use super::client::Client;
use super::cluster::Cluster;
use super::everysec::{draw_slow_syncs, highest_safe};
use super::grpc::{Grpc, message};
use super::plan::any;
use super::{Counts, logging};
use crate::faults::QUEUES;
use crate::seeds::{self, say};
use crate::trace::Trace;
use crate::world::{MS, Micros, SECOND};
use raftkv_raft::Role;

const RUNS: u64 = 24;
/// Longer than any election takes.
const ELECTION_MAX: Micros = 2 * SECOND;

struct Run<'a> {
    cluster: &'a Cluster,
    is_slow: bool,
    /// Each acknowledged value of the counter since the last failure, with its time.
    acknowledged: Vec<(u64, Micros)>,
    /// The counter has this value at least, whatever happens.
    confirmed: u64,
    value: u64,
    /// The newest revision of the counter that a client has seen.
    revision: u64,
    counts: Counts,
}

impl Run<'_> {
    fn count(&mut self, what: &str) {
        *self.counts.entry(what.to_owned()).or_default() += 1;
    }

    /// The running nodes, in any order.
    fn shuffled(&self) -> Vec<usize> {
        let all = 0..self.cluster.nodes.len();
        let mut nodes: Vec<usize> = all.filter(|it| self.cluster.is_running(*it)).collect();
        fastrand::shuffle(&mut nodes);
        nodes
    }

    async fn increment(&mut self, client: &mut Client<'_>) {
        self.value += 1;
        assert_eq!(client.ask("INCR n").await, format!(":{}", self.value));
        self.acknowledged.push((self.value, self.cluster.now()));
        let stat = client.ask("STAT n").await;
        let (_, rest) = stat.split_once("mod_revision :").expect(&stat);
        let revision: u64 = rest.split([' ', ']']).next().unwrap().parse().expect(&stat);
        assert!(revision > self.revision, "revision {revision} after {}", self.revision);
        self.revision = revision;
    }

    async fn work(&mut self) {
        let (cluster, node) = (self.cluster, self.shuffled()[0]);
        let mut client = cluster.connect(node);
        for _ in 0..fastrand::usize(1..20) {
            cluster.sleep(any(&[0, 0, 0, 20 * MS, 300 * MS])).await;
            self.increment(&mut client).await;
            match fastrand::u8(..40) {
                0 => assert!(client.ask("WAITAOF 1 0 0").await.starts_with("[:1")),
                1 => assert!(!client.ask("WAITAOF 0 1 0").await.ends_with(":0]")),
                2 => {
                    let put = message(&[(1, b"etcd"), (2, b"value")], &[]);
                    let mut etcd = Grpc::over(cluster.connect(node));
                    assert!(etcd.call("KV/Put", &put).await.is_ok_and(|it| it.is_some()));
                }
                3 => {
                    client.ask("BGSAVE").await;
                    continue;
                }
                _ => continue,
            }
            self.confirmed = self.value;
        }
    }

    /// The journal follows the best log, because that wins when all voters are back.
    fn start(&mut self, nodes: &[usize]) {
        let cluster = self.cluster;
        nodes.iter().for_each(|node| cluster.start_node(*node));
        let ends =
            (0..cluster.nodes.len()).map(|node| cluster.inspect(node, |it| it.raft().log().last()));
        let Some(ends) = ends.collect::<Option<Vec<_>>>() else { return };
        let best = ends.iter().max_by_key(|end| (end.term, end.index)).expect("there are nodes");
        if best.index < cluster.journal.borrow().state.applied() {
            cluster.journal.borrow_mut().lose_after(best.index);
            self.count("a power cut of all loses writes");
        }
    }

    async fn check_counter(&mut self) {
        self.cluster.await_leader().await;
        let found = match self.cluster.connect(self.shuffled()[0]).ask("GET n").await.as_str() {
            "(nil)" => 0,
            reply => reply.parse().expect(reply),
        };
        assert!((self.confirmed..=self.value).contains(&found), "{found} after {}", self.confirmed);
        self.acknowledged.clear();
        self.confirmed = found;
        self.value = found;
    }

    async fn fail_all(&mut self, keeps_one_cache: bool) {
        let (cluster, nodes) = (self.cluster, self.shuffled());
        let is_held = nodes.iter().all(|it| cluster.nodes[*it].has_unsynced.get());
        let safe = highest_safe(&self.acknowledged, (!self.is_slow).then_some(cluster.now()));
        self.confirmed = self.confirmed.max(safe);
        nodes[1..].iter().for_each(|node| cluster.cut_power(*node));
        if keeps_one_cache {
            cluster.kill(nodes[0]);
            self.confirmed = self.value;
        } else {
            cluster.cut_power(nodes[0]);
        }
        self.start(&nodes[1..]);
        // A further power cut must not make the unsure voters forget that they are.
        if fastrand::bool() {
            cluster.sleep(fastrand::u64(..SECOND)).await;
            nodes[1..].iter().for_each(|node| cluster.cut_power(*node));
            self.start(&nodes[1..]);
        }
        if is_held {
            cluster.sleep(ELECTION_MAX).await;
            assert_eq!(cluster.leader(), None, "raft-{} may have more", nodes[0]);
            self.count("unsure voters wait for the last one");
        }
        self.start(&nodes[..1]);
    }

    /// One voter stays up, and only as many others return as a majority needs.
    async fn fail_all_but_one(&mut self) -> Vec<usize> {
        let (cluster, nodes) = (self.cluster, self.shuffled());
        self.confirmed = self.value;
        nodes[1..].iter().for_each(|node| cluster.cut_power(*node));
        cluster.sleep(fastrand::u64(..SECOND)).await;
        let (back, missing) = nodes[1..].split_at(nodes.len() / 2);
        self.start(back);
        missing.to_vec()
    }

    /// All voters fail. One keeps its page cache, and another one returns with an empty disk.
    async fn fail_all_and_lose_a_disk(&mut self) {
        let (cluster, nodes) = (self.cluster, self.shuffled());
        self.confirmed = self.value;
        nodes[1..].iter().for_each(|node| cluster.cut_power(*node));
        cluster.kill(nodes[0]);
        cluster.nodes[nodes[1]].machine.replace_disk();
        self.start(&nodes);
        let votes = |node: &raftkv_node::Node| {
            node.raft().role() == Role::Follower && node.raft().membership_is_committed()
        };
        let has_joined = async || cluster.inspect(nodes[1], votes) == Some(true);
        cluster.await_condition("the empty node to become a voter", has_joined).await;
        self.count("a disk is lost in a crash of all");
    }

    /// One voter fails, and a while later all others.
    async fn fail_in_turn(&mut self) -> Vec<usize> {
        let (cluster, nodes) = (self.cluster, self.shuffled());
        cluster.cut_power(nodes[0]);
        cluster.sleep(ELECTION_MAX).await;
        self.work().await;
        self.confirmed = self.value;
        nodes[1..].iter().for_each(|node| cluster.cut_power(*node));
        self.start(&nodes[1..]);
        nodes[..1].to_vec()
    }

    async fn live(&mut self) {
        let size = self.cluster.nodes.len();
        self.start(&Vec::from_iter(0..size));
        for _ in 0..2 {
            self.check_counter().await;
            self.work().await;
            let missing = match fastrand::u8(..6) {
                0 if size > 2 => self.fail_in_turn().await,
                5 if size > 2 => {
                    self.fail_all_and_lose_a_disk().await;
                    Vec::new()
                }
                1 => self.fail_all_but_one().await,
                kind => {
                    self.fail_all(kind == 2).await;
                    Vec::new()
                }
            };
            self.check_counter().await;
            self.start(&missing);
        }
    }
}

fn run(seed: u64, is_told: bool) -> Counts {
    logging::print_lines(is_told);
    let size = [2, 3, 3, 3, 4, 5][seed as usize % 6];
    let cluster = Cluster::stopped(seed, size, &[], Trace::new(is_told));
    cluster.queues.set(any(&QUEUES));
    let flags = [
        ["--appendfsync", "everysec"],
        ["--snapshot-log-bytes", any(&["16KiB", "1MiB"])],
        ["--lease-reads", any(&["off", "on", "all"])],
    ];
    for node in &cluster.nodes {
        node.flags.replace(flags.iter().flatten().map(|it| it.to_string()).collect());
    }
    let (acknowledged, counts) = Default::default();
    let is_slow = draw_slow_syncs(&cluster);
    let mut run = Run {
        cluster: &cluster,
        is_slow,
        acknowledged,
        confirmed: 0,
        value: 0,
        revision: 0,
        counts,
    };
    cluster.run(run.live());
    run.counts
}

/// Promise: With `everysec`, nothing is lost unless all voters lose power.
#[test]
fn a_cluster_loses_only_the_last_second_and_only_if_all_voters_lose_power() {
    let mut sum = Counts::new();
    let search = seeds::search(RUNS, run, |_, counts| {
        counts.into_iter().for_each(|(what, times)| *sum.entry(what).or_default() += times);
    });
    say(&format!("\npower cuts in a cluster, {search}: {sum:?}"));
    for what in [
        "a power cut of all loses writes",
        "unsure voters wait for the last one",
        "a disk is lost in a crash of all",
    ] {
        assert!(search.runs < RUNS || sum.contains_key(what), "never happened: {what}");
    }
}
