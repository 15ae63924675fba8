//! Random runs of a single node with `appendfsync everysec`, in which power cuts may lose acknowledged
//! writes. One client counts, so the counter tells how much is lost. In the end the node may grow to
//! three, under the same faults.

use super::client::{Client, Lost};
use super::cluster::Cluster;
use super::grpc::{Grpc, message};
use super::plan::any;
use super::tcp::{PORT, address};
use super::{Counts, logging};
use crate::disk::Failure;
use crate::faults::QUEUES;
use crate::seeds::{self, say};
use crate::trace::Trace;
use crate::world::{MS, Micros, SECOND};

const RUNS: u64 = 20;
/// A second, and the time of a fast sync.
const LOSS_MAX: Micros = SECOND + 50 * MS;
/// However slow the disk is, the writes that a power cut loses were acknowledged within this time.
const LOST_SPAN_MAX: Micros = 1300 * MS;
/// The replies to these commands promise that all earlier writes are on disk.
const CONFIRMING: [&str; 6] = [
    "WAITAOF 1 0 0",
    "ACL SETUSER somebody on",
    "LEASE GRANT 100",
    "CONFIG SET maxmemory 0",
    "CONFIG SET appendfsync always",
    "QUEUES PROTECT delivered:jobs",
];

/// Makes all syncs of some runs so slow that failures often meet one in flight. Returns whether it has.
pub fn draw_slow_syncs(cluster: &Cluster) -> bool {
    let slowness = any(&[0, 0, 20 * MS, 150 * MS]);
    for node in &cluster.nodes {
        node.machine.disk.borrow().device().slow_syncs(slowness, Micros::MAX);
    }
    slowness > 0
}

/// The highest of these values that a power cut spares. `synced_until`: the disks were fast until then.
pub fn highest_safe(acknowledged: &[(u64, Micros)], synced_until: Option<Micros>) -> u64 {
    let newest = acknowledged.last().map_or(0, |(_, at)| *at);
    let is_safe = |at: Micros| {
        at + LOST_SPAN_MAX < newest || synced_until.is_some_and(|it| at + LOSS_MAX < it)
    };
    acknowledged.iter().filter(|(_, at)| is_safe(*at)).map(|(value, _)| *value).max().unwrap_or(0)
}

struct Run<'a> {
    cluster: &'a Cluster,
    is_slow: bool,
    /// Each acknowledged value of the counter since the last start, with its time.
    acknowledged: Vec<(u64, Micros)>,
    /// The counter has this value at least, whatever happens.
    confirmed: u64,
    /// The highest value that an increment can have given it.
    sent: u64,
    /// The newest revision of the counter that a client has seen.
    revision: u64,
    counts: Counts,
}

impl<'a> Run<'a> {
    fn count(&mut self, what: &str) {
        *self.counts.entry(what.to_owned()).or_default() += 1;
    }

    fn connect(&self) -> Client<'a> {
        let mut client = self.cluster.connect(0);
        client.timeout = 2 * SECOND;
        client
    }

    fn newest(&self) -> u64 {
        self.acknowledged.last().map_or(self.confirmed, |(value, _)| *value)
    }

    async fn increment(&mut self, client: &mut Client<'_>) -> Result<(), Lost> {
        self.sent += 1;
        let members = self.cluster.journal.borrow().state.membership().members.len();
        let reply = client.try_ask("INCR n").await?;
        let Some(value) = reply.strip_prefix(':').and_then(|it| it.parse().ok()) else {
            return Err(Lost::Closed);
        };
        assert!(value > self.newest() && value <= self.sent, "{value} after {}", self.newest());
        self.acknowledged.push((value, self.cluster.now()));
        if members > 1 {
            self.confirmed = value;
        }
        Ok(())
    }

    /// A new value of the counter has a revision that no client has seen.
    async fn check_revision(&mut self, client: &mut Client<'_>) -> Result<(), Lost> {
        self.increment(client).await?;
        // A read of etcd's would make the node sync.
        let stat = client.try_ask("STAT n").await?;
        if !stat.starts_with('-') {
            let (_, rest) = stat.split_once("mod_revision :").expect(&stat);
            let revision: u64 = rest.split([' ', ']']).next().unwrap().parse().expect(&stat);
            assert!(revision > self.revision, "revision {revision} after {}", self.revision);
            self.revision = revision;
        }
        Ok(())
    }

    async fn step(&mut self, client: &mut Client<'_>) -> Result<(), Lost> {
        match fastrand::u8(..40) {
            0 => {
                self.increment(client).await?;
                let line = any(&CONFIRMING);
                if !client.try_ask(line).await?.starts_with('-') {
                    self.confirmed = self.newest();
                }
                client.try_ask("CONFIG SET appendfsync everysec").await?;
            }
            1 => {
                let put = message(&[(1, b"etcd"), (2, b"value")], &[]);
                let range = message(&[(1, b"n")], &[]);
                let (method, request) =
                    if fastrand::bool() { ("KV/Put", put) } else { ("KV/Range", range) };
                if Grpc::over(self.connect()).call(method, &request).await?.is_some() {
                    self.confirmed = self.newest();
                }
            }
            2 => drop(client.try_ask("BGSAVE").await?),
            3..6 => self.cluster.sleep(fastrand::u64(..700 * MS)).await,
            6..12 => {
                let line = format!("SET ballast {} PX 300", "b".repeat(fastrand::usize(1..9000)));
                client.try_ask(&line).await?;
            }
            12..20 => self.check_revision(client).await?,
            _ => self.increment(client).await?,
        }
        Ok(())
    }

    /// Ends the process, and returns whether its machine has lost power.
    async fn work_and_fail(&mut self) -> bool {
        let (cluster, mut client) = (self.cluster, self.connect());
        let disk = cluster.nodes[0].machine.disk.borrow().clone();
        let steps = fastrand::usize(..60);
        let (fails_at, fills_at) = (fastrand::usize(..=2 * steps), fastrand::usize(..=4 * steps));
        for step in 0..steps {
            if step == fails_at {
                let failure = any(&[Failure::Crash, Failure::Crash, Failure::Write, Failure::Sync]);
                disk.arm(failure, fastrand::u32(..6));
            }
            if step == fills_at {
                disk.set_full(true);
            }
            if self.step(&mut client).await.is_err() {
                break;
            }
        }
        // A disk that refuses every write, or a process that has ended, syncs nothing more.
        let syncs_until = if cluster.is_running(0) && !disk.is_full() {
            cluster.now()
        } else {
            self.acknowledged.last().map_or(0, |(_, at)| *at).min(cluster.now())
        };
        let is_healthy = cluster.is_running(0) && !disk.is_full() && fails_at >= steps;
        if is_healthy && fastrand::u8(..4) == 0 {
            drop(client);
            cluster.stop(0).await;
            self.confirmed = self.newest();
        }
        let safe = highest_safe(&self.acknowledged, (!self.is_slow).then_some(syncs_until));
        self.confirmed = self.confirmed.max(safe);
        disk.set_full(false);
        let loses_power = fastrand::bool();
        if loses_power {
            cluster.cut_power(0)
        } else {
            cluster.kill(0)
        }
        loses_power
    }

    /// Some processes end before they serve.
    async fn restart(&mut self, mut has_lost_power: bool) {
        let cluster = self.cluster;
        loop {
            let flags = ["--appendfsync", any(&["everysec", "everysec", "always"])];
            cluster.nodes[0].flags.borrow_mut().splice(..2, flags.map(String::from));
            cluster.start_node(0);
            let last = cluster.inspect(0, |it| it.raft().log().last().index).expect("it runs");
            // A member of a cluster may lag, which is no loss.
            let is_alone = cluster.journal.borrow().state.membership().members.len() == 1;
            if is_alone && last < cluster.journal.borrow().state.applied() {
                assert!(has_lost_power, "a kill has lost the entries after {last}");
                cluster.journal.borrow_mut().lose_after(last);
                self.count("a power cut loses writes");
            }
            if fastrand::u8(..3) > 0 {
                break;
            }
            cluster.sleep(fastrand::u64(..600 * MS)).await;
            cluster.cut_power(0);
            has_lost_power = true;
        }
        let found = self.read_counter(0).await;
        assert!((self.confirmed..=self.sent).contains(&found), "{found} after {}", self.confirmed);
        self.acknowledged.clear();
        self.confirmed = found;
        self.sent = found;
        self.connect().ask("CONFIG SET appendfsync everysec").await;
    }

    async fn read_counter(&self, node: usize) -> u64 {
        self.cluster.await_leader().await;
        loop {
            match self.cluster.connect(node).ask("GET n").await.as_str() {
                "(nil)" => return 0,
                reply if reply.starts_with('-') => self.cluster.sleep(10 * MS).await,
                reply => return reply.parse().expect("a counter"),
            }
        }
    }

    async fn live(&mut self) {
        let cluster = self.cluster;
        cluster.start_node(0);
        self.read_counter(0).await;
        let grows_at = fastrand::usize(3..12);
        for round in 0..8 {
            if round == grows_at {
                // A new node has to find the leader, which need not be the first node.
                let peers = [0, 1, 2].map(|it| format!("raft-{it}={}", address(it, PORT)));
                for node in 1..3 {
                    let flags = ["--peers".to_owned(), peers.join(",")];
                    cluster.nodes[node].flags.borrow_mut().extend(flags);
                    cluster.start_node(node);
                }
            }
            let has_lost_power = self.work_and_fail().await;
            if !has_lost_power {
                self.confirmed = self.newest();
            }
            self.restart(has_lost_power).await;
        }
        if cluster.is_running(1) {
            let voters = async || cluster.journal.borrow().state.membership().voter_count() == 3;
            cluster.await_condition("three voters", voters).await;
            for node in 1..3 {
                assert_eq!(self.read_counter(node).await, self.confirmed);
            }
            self.count("the node grows to three");
        }
    }
}

fn run(seed: u64, is_told: bool) -> Counts {
    logging::print_lines(is_told);
    let mut cluster = Cluster::stopped(seed, 3, &[], Trace::new(is_told));
    cluster.initial_members = 1;
    cluster.queues.set(any(&QUEUES));
    let flags = ["--appendfsync", "everysec", "--snapshot-log-bytes", any(&["16KiB", "1MiB"])];
    for node in &cluster.nodes {
        node.flags.replace(flags.map(String::from).to_vec());
    }
    let (acknowledged, counts) = Default::default();
    let is_slow = draw_slow_syncs(&cluster);
    let mut run = Run {
        cluster: &cluster,
        is_slow,
        acknowledged,
        confirmed: 0,
        sent: 0,
        revision: 0,
        counts,
    };
    cluster.run(run.live());
    run.counts
}

/// Promise: With `everysec`, nothing is lost unless all voters lose power.
/// Promise: No revision repeats after unsynced writes were lost.
#[test]
fn a_single_node_loses_only_the_last_second_and_only_in_a_power_cut() {
    let mut sum = Counts::new();
    let search = seeds::search(RUNS, run, |_, counts| {
        counts.into_iter().for_each(|(what, times)| *sum.entry(what).or_default() += times);
    });
    say(&format!("\na single node, {search}: {sum:?}"));
    for what in ["a power cut loses writes", "the node grows to three"] {
        assert!(search.runs < RUNS || sum.contains_key(what), "never happened: {what}");
    }
}
