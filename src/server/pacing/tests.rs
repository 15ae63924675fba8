//! Whole nodes with their pacing, in simulated time: how long requests take, and how many messages and
//! syncs they cost.

use super::Pacing;
use raftkv_kv::{Answer, Command, Machine, Request, WriteOp};
use raftkv_node::{Node, NodeConfig, NodeMessage, Peer, Routing, Standing, testing};
use raftkv_protocol::binary::hello::VERSION_MAX;
use raftkv_raft::{Index, NodeId, RaftConfig, Ready, Restored, Waits};
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

const US: Duration = Duration::from_micros(1);
const MS: Duration = Duration::from_millis(1);
const TICK: Duration = Duration::from_millis(10);
/// The poll loop may wake up this much after a deadline.
const TIMER_STEP: Duration = MS;
const LOOPBACK: Duration = Duration::from_micros(100);
const SYNC: Duration = Duration::from_micros(300);
/// The CPU time of a turn.
const TURN: Duration = Duration::from_micros(20);
const LEADER: NodeId = 1;
const FOLLOWER: NodeId = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Load {
    Reads,
    Writes,
    /// Reads and writes in turns, on one connection.
    Multiplexed,
}

enum Input {
    Message(NodeId, NodeMessage),
    /// The next request of this client.
    Client(u64),
}

struct Host {
    node: Node,
    pacing: Pacing,
    /// By time of arrival, and then in the order of sending.
    inbox: BTreeMap<(Instant, u64), Input>,
    /// The end of its last turn.
    free_at: Instant,
    timer: Instant,
    next_tick: Instant,
    /// What waits for its sync, and when that ends.
    outstanding: Option<(Ready, Instant)>,
}

#[derive(Debug, Default)]
struct Counts {
    answers: u32,
    latency: Duration,
    /// Between the leader and the others, one way.
    messages_to_leader: u32,
    leader_syncs: u32,
    leader_turns: u32,
}

impl Counts {
    fn mean(&self) -> Duration {
        self.latency / self.answers
    }
}

struct Cluster {
    hosts: BTreeMap<NodeId, Host>,
    /// The round trip between two nodes is the longer of theirs.
    trips: Vec<Duration>,
    sync: Duration,
    now: Instant,
    inputs: u64,
    rng: fastrand::Rng,
    load: Load,
    /// The longest time that a client takes to ask again.
    think: Duration,
    asked_at: BTreeMap<u64, Instant>,
    /// The requests of a multiplexed connection in their order, and whether each has its answer.
    replies: VecDeque<(u64, bool)>,
    last_write: Index,
    counts: Counts,
}

fn node(id: NodeId, voters: u64) -> Node {
    let mut raft = RaftConfig::new(id, 1..=voters, id);
    if id == LEADER {
        (raft.election_ticks_min, raft.election_ticks_max) = (20, 20);
    }
    let config = NodeConfig {
        initial: BTreeMap::new(),
        auto_members: false,
        tick: TICK,
        ..testing::config(raft)
    };
    let mut node = Node::new(config, Restored::default(), Machine::default());
    for id in (1..=voters).filter(|other| *other != id) {
        let (name, address) = (format!("raft-{id}"), String::new());
        let (standing, version) = (Standing::Member { cluster_id: 0 }, VERSION_MAX);
        node.peer_connected(Peer { id, name, address, standing, limits: None, version });
    }
    node
}

impl Cluster {
    /// Node 1 leads, and the others have these round trips to it.
    fn new(trips: &[Duration], sync: Duration) -> Cluster {
        let (now, voters) = (Instant::now(), trips.len() as u64 + 1);
        let host = |id| Host {
            node: node(id, voters),
            pacing: Pacing::default(),
            inbox: BTreeMap::new(),
            free_at: now,
            timer: now,
            next_tick: now,
            outstanding: None,
        };
        let mut cluster = Cluster {
            hosts: (1..=voters).map(|id| (id, host(id))).collect(),
            trips: [&[Duration::ZERO], trips].concat(),
            sync,
            now,
            inputs: 0,
            rng: fastrand::Rng::with_seed(1),
            load: Load::Reads,
            think: 400 * US,
            asked_at: BTreeMap::new(),
            replies: VecDeque::new(),
            last_write: 0,
            counts: Counts::default(),
        };
        cluster.run(600 * MS);
        assert!(cluster.host(LEADER).node.raft().is_leader());
        cluster
    }

    /// Clients that each have one request in flight, for 20 round trips after as many to settle.
    fn measure(mut self, load: Load, at: NodeId, clients: u64) -> Counts {
        self.load = load;
        (0..clients).for_each(|client| self.ask_again(at, client, self.now));
        let time = 20 * (self.trips[1] + self.sync + self.think + MS);
        self.run(time);
        self.counts = Counts::default();
        self.run(time);
        self.counts
    }

    fn host(&mut self, id: NodeId) -> &mut Host {
        self.hosts.get_mut(&id).expect("a member")
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        while self.now < end {
            let wakes_at = |host: &Host| {
                let input = host.inbox.keys().next().map_or(host.timer, |(at, _)| *at);
                let synced = host.outstanding.as_ref().map_or(host.timer, |(_, at)| *at);
                input.min(host.timer).min(synced).max(host.free_at)
            };
            let next = self.hosts.iter().map(|(id, host)| (wakes_at(host), *id)).min();
            let (now, id) = next.expect("there are nodes");
            self.now = now;
            self.turn(id);
        }
    }

    /// As `Server::run` does it.
    fn turn(&mut self, id: NodeId) {
        let now = self.now;
        while let Some(input) = self.host(id).inbox.first_entry().filter(|it| it.key().0 <= now) {
            match input.remove_entry() {
                (_, Input::Message(from, message)) => {
                    self.host(id).node.receive(from, message).expect("a correct node");
                }
                ((sent_at, _), Input::Client(client)) => self.request(id, client, sent_at),
            }
        }
        let host = self.host(id);
        if now >= host.next_tick {
            host.next_tick += TICK;
            host.node.tick();
        }
        let begun = now + TURN;
        let wanted = host.pacing.wanted(&mut host.node, now, begun);
        let (waits, ended) = (self.flush(id, wanted, begun), begun);
        self.counts.leader_turns += u32::from(id == LEADER);
        let host = self.host(id);
        let due = host.pacing.deadline(&host.node).unwrap_or(host.next_tick).min(host.next_tick);
        let wait = due.saturating_duration_since(ended);
        let steps = wait.as_nanos().div_ceil(TIMER_STEP.as_nanos()) as u32;
        host.timer = if host.node.has_work(waits) { ended } else { ended + TIMER_STEP * steps };
        host.free_at = ended;
    }

    /// As `Replica::flush` does it. Returns what it has deferred.
    fn flush(&mut self, id: NodeId, wanted: Waits, now: Instant) -> Waits {
        let sync = self.sync;
        let Host { node, pacing, outstanding, .. } = self.host(id);
        let waits = node.raft().may_wait(wanted);
        if waits.sending && outstanding.is_none() && !node.has_work(waits) {
            return waits;
        }
        node.release_queue_untried();
        let (ready, mut messages) = node.begin_flush(waits);
        let syncs = !ready.entries.is_empty();
        outstanding.get_or_insert((ready, if syncs { now + sync } else { now }));
        if let Some((ready, _)) = outstanding.take_if(|(_, at)| *at <= now) {
            if !ready.entries.is_empty() {
                pacing.synced(sync, now);
            }
            messages.extend(node.note_persisted(ready));
        }
        let outgoing = node.end_flush().expect("entries can be applied");
        pacing.flushed(node, waits, now, now);
        messages.extend(outgoing.messages);
        self.counts.leader_syncs += u32::from(syncs && id == LEADER);
        for (to, message) in messages {
            let trip = self.trips[id as usize - 1].max(self.trips[to as usize - 1]);
            self.counts.messages_to_leader += u32::from(to == LEADER);
            self.deliver(to, now + trip / 2, Input::Message(id, message));
        }
        for (client, answer) in outgoing.answers {
            assert!(!matches!(answer, Answer::Failed(_)), "{answer:?}");
            self.answer(id, client, now);
        }
        waits
    }

    fn deliver(&mut self, to: NodeId, at: Instant, input: Input) {
        self.inputs += 1;
        let key = (at, self.inputs);
        self.host(to).inbox.insert(key, input);
    }

    fn request(&mut self, at: NodeId, client: u64, sent_at: Instant) {
        let (key, is_multiplexed) = (b"key", self.load == Load::Multiplexed);
        let is_write = self.load == Load::Writes || is_multiplexed && client.is_multiple_of(2);
        let command = Command::Write { request: None, op: WriteOp::Put { key, value: b"value" } };
        let request = match is_write {
            true => Request::Write { command: command.to_bytes().into() },
            false => Request::Get { key: key[..].into() },
        };
        let routing = match is_multiplexed {
            true => Routing::Forward { client: 0, after: self.last_write },
            false => Routing::Forward { client, after: 0 },
        };
        self.asked_at.insert(client, sent_at);
        self.host(at).node.request(client, request, routing);
        if is_multiplexed {
            self.replies.push_back((client, false));
            self.last_write = self.host(at).node.raft().log().last().index;
        }
    }

    fn answer(&mut self, at: NodeId, client: u64, now: Instant) {
        let Some(reply) = self.replies.iter_mut().find(|reply| reply.0 == client) else {
            return self.ask_again(at, client, now);
        };
        reply.1 = true;
        while let Some(&(client, true)) = self.replies.front() {
            self.replies.pop_front();
            self.ask_again(at, client, now);
        }
    }

    fn ask_again(&mut self, at: NodeId, client: u64, now: Instant) {
        if let Some(asked_at) = self.asked_at.remove(&client) {
            self.counts.answers += 1;
            self.counts.latency += now - asked_at;
        }
        let think = US * self.rng.u32(1..=self.think.as_micros() as u32);
        self.deliver(at, now + think, Input::Client(client));
    }
}

/// Checks that 64 clients take at most so many percent of the time of one, and returns the time of one.
fn assert_overlap(cluster: impl Fn() -> Cluster, load: Load, at: NodeId, percent: u32) -> Duration {
    let [one, many] = [1, 64].map(|clients| cluster().measure(load, at, clients).mean());
    assert!(many * 100 <= one * percent, "{load:?} at node {at}: {many:?}, one client {one:?}");
    one
}

#[test]
fn at_a_distance_many_clients_take_little_longer_than_one() {
    for (trip, percent) in [(20 * MS, 110), (2 * MS, 130)] {
        for (load, at, floor) in [
            (Load::Reads, LEADER, trip),
            (Load::Reads, FOLLOWER, trip),
            (Load::Writes, LEADER, trip + SYNC),
            (Load::Writes, FOLLOWER, 2 * trip + SYNC),
        ] {
            // Clients that ask again at once stay in step, and those that take their time do not.
            for think in [400 * US, trip] {
                let cluster = || Cluster { think, ..Cluster::new(&[trip; 2], SYNC) };
                let one = assert_overlap(cluster, load, at, percent);
                assert!(one <= floor + SYNC + 5 * TURN, "{load:?} at node {at}: {one:?}");
            }
        }
    }
}

#[test]
fn overlapping_groups_lose_little_to_slow_disks() {
    let cluster = || Cluster { think: 2 * MS, ..Cluster::new(&[2 * MS; 2], MS) };
    assert_overlap(cluster, Load::Writes, LEADER, 140);
}

/// The leader cannot answer such a question without a round of its own.
#[test]
fn questions_of_a_follower_overlap_among_five_nodes_too() {
    let cluster = || Cluster { think: 20 * MS, ..Cluster::new(&[20 * MS; 4], SYNC) };
    assert_overlap(cluster, Load::Reads, FOLLOWER, 110);
}

#[test]
fn a_write_waits_for_the_nearest_follower_only() {
    let cluster = || Cluster::new(&[4 * MS, 40 * MS], SYNC);
    let one = assert_overlap(cluster, Load::Writes, LEADER, 120);
    assert!(one <= 4 * MS + SYNC + 5 * TURN, "{one:?}");
}

#[test]
fn at_a_distance_rounds_and_syncs_are_bounded_by_time_and_not_by_requests() {
    for load in [Load::Reads, Load::Writes] {
        let cluster = Cluster { think: 20 * MS, ..Cluster::new(&[20 * MS; 2], SYNC) };
        let counts = cluster.measure(load, LEADER, 256);
        // It measures for 42 round trips. Each has 16 rounds, 2 ticks, and 2 followers that answer.
        assert!(counts.messages_to_leader <= 42 * (16 + 2) * 2, "{load:?}: {counts:?}");
        assert!(counts.leader_syncs <= 42 * 16, "{load:?}: {counts:?}");
        assert!(counts.leader_turns <= counts.answers * 3 / 2, "it spins: {load:?}: {counts:?}");
    }
}

#[test]
fn near_nodes_keep_their_large_groups_even_with_slow_disks() {
    for (load, at, sync, answers_per_message) in [
        (Load::Reads, LEADER, SYNC, 10),
        (Load::Reads, FOLLOWER, SYNC, 25),
        (Load::Writes, LEADER, SYNC, 25),
        (Load::Writes, LEADER, 5 * MS, 12),
    ] {
        let counts = Cluster::new(&[LOOPBACK; 2], sync).measure(load, at, 64);
        let is_batched = counts.answers >= answers_per_message * counts.messages_to_leader;
        assert!(is_batched, "{load:?} at node {at}: {counts:?}");
    }
}

#[test]
fn reads_behind_writes_of_their_connection_share_the_messages_of_those() {
    let [writes, mixed] = [Load::Writes, Load::Multiplexed]
        .map(|load| Cluster::new(&[LOOPBACK; 2], SYNC).measure(load, LEADER, 100));
    let per_answer = |counts: &Counts| 1000 * counts.messages_to_leader / counts.answers;
    // A follower answers a round at once, and the entries that carry it after its sync.
    assert!(per_answer(&mixed) <= per_answer(&writes) * 4, "{mixed:?}, {writes:?}");
    assert!(mixed.mean() <= writes.mean() * 5 / 4, "{mixed:?}, {writes:?}");
}
