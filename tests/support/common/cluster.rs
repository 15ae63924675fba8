//! A cluster of Raft cores in memory. The caller decides everything: when a disk finishes, what it
//! loses, and when the network delivers a message.

use super::core::{command, config};
use raftkv_raft::Waits;
use raftkv_raft::{
    ConfirmedRead, Entry, HardState, Index, Message, NodeId, Position, ProposeError, Raft,
    RaftConfig, ReadId, Ready, Restored, SnapshotChunk, SnapshotRead,
};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Turns that a server may need in a row before it waits. A core that needs more spins.
const TURNS_MAX: usize = 10;

/// What a server still has after a crash.
#[derive(Debug, Clone, Default)]
pub struct Disk {
    pub hard_state: HardState,
    /// From index 1 on. Those up to `snapshot` stand for the state in it.
    pub entries: Vec<Entry>,
    pub snapshot: Option<Position>,
}

impl Disk {
    /// Writes the first `records` records of the `Ready`, in its order.
    fn write(&mut self, ready: &Ready, records: usize) {
        let mut left = records;
        if let Some(hard_state) = ready.hard_state {
            if left == 0 {
                return;
            }
            self.hard_state = hard_state;
            left -= 1;
        }
        for entry in ready.entries.iter().take(left) {
            assert!(entry.index <= self.entries.len() as u64 + 1, "a gap before {}", entry.index);
            self.entries.truncate(entry.index as usize - 1);
            self.entries.push(entry.clone());
        }
    }

    pub fn holds(&self, entry: &Entry) -> bool {
        self.entries.get(entry.index as usize - 1) == Some(entry)
    }
}

/// One node: its disk, and a core unless it has crashed.
#[derive(Debug)]
pub struct Server {
    config: RaftConfig,
    pub disk: Disk,
    core: Option<Raft>,
    /// The disk may not have finished this.
    writing: Option<Ready>,
    /// The disk finishes only when the caller says so.
    pub disk_is_slow: bool,
    /// Confirmed and aborted reads that no test has looked at yet.
    pub confirmed_reads: Vec<ConfirmedRead>,
    pub aborted_reads: Vec<ReadId>,
    starts: u64,
}

impl Server {
    fn new(config: RaftConfig) -> Self {
        let mut server = Server {
            config,
            disk: Disk::default(),
            core: None,
            writing: None,
            disk_is_slow: false,
            confirmed_reads: Vec::new(),
            aborted_reads: Vec::new(),
            starts: 0,
        };
        server.start();
        server
    }

    fn start(&mut self) {
        let Disk { hard_state, mut entries, snapshot } = self.disk.clone();
        let base = snapshot.unwrap_or_default();
        entries.drain(..base.index as usize);
        let restored = Restored { hard_state, snapshot, base, entries, ..Restored::default() };
        let seed = self.config.seed.wrapping_add(self.starts << 32);
        self.core = Some(Raft::restore(RaftConfig { seed, ..self.config.clone() }, restored));
        self.starts += 1;
    }

    pub fn is_up(&self) -> bool {
        self.core.is_some()
    }

    /// The core of a server that has not crashed.
    pub fn raft(&self) -> &Raft {
        self.core.as_ref().expect("the server is up")
    }

    /// For what no message can ask.
    pub fn core_mut(&mut self) -> &mut Raft {
        self.raft_mut()
    }

    pub fn core(&self) -> Option<&Raft> {
        self.core.as_ref()
    }

    fn raft_mut(&mut self) -> &mut Raft {
        self.core.as_mut().expect("the server is up")
    }

    /// The entries from `first` on, with those that a snapshot has replaced.
    pub fn entries_from(&self, first: Index) -> impl Iterator<Item = &Entry> {
        let log = self.raft().log();
        let replaced = &self.disk.entries[..log.before().index as usize];
        let kept = log.iter_from(first.max(log.before().index + 1));
        replaced.iter().skip(first as usize - 1).chain(kept)
    }

    pub fn entry(&self, index: Index) -> Option<&Entry> {
        self.entries_from(index).next()
    }

    /// Takes a snapshot of all that is committed, and drops those entries from the log.
    pub fn compact(&mut self) {
        let last = self.entry(self.raft().commit_index()).expect("an entry is committed");
        assert!(self.disk.holds(last), "the log on disk reaches the snapshot");
        let position = Position { index: last.index, term: last.term };
        self.disk.snapshot = Some(position);
        self.raft_mut().compact(position, position);
    }

    /// As in a real node, the snapshot is durable at once, while the `Ready` still waits for its sync.
    fn install(&mut self, chunk: &SnapshotChunk, covered: Vec<Entry>) {
        if self.raft_mut().is_covered(chunk) {
            return;
        }
        if !self.disk.entries.starts_with(&covered) {
            self.disk.entries = covered;
        }
        self.disk.snapshot = Some(chunk.position);
        let is_void = self.raft_mut().install_snapshot(chunk, Rc::default());
        let ready = self.writing.as_mut().expect("a Ready has brought the chunk");
        ready.entries.retain(|entry| !is_void && entry.index > chunk.position.index);
    }

    fn collect_reads(&mut self) {
        let confirmed = self.raft_mut().take_reads();
        self.confirmed_reads.extend(confirmed);
        let aborted = self.raft_mut().take_aborted_reads();
        self.aborted_reads.extend(aborted);
    }

    pub fn is_writing(&self) -> bool {
        self.writing.is_some()
    }

    /// The number of records that the disk is writing.
    pub fn records_being_written(&self) -> usize {
        self.writing
            .as_ref()
            .map_or(0, |ready| usize::from(ready.hard_state.is_some()) + ready.entries.len())
    }
}

#[derive(Debug, Clone)]
pub struct Envelope {
    pub from: NodeId,
    pub to: NodeId,
    pub message: Message,
}

/// A snapshot has no bytes here, so it is one chunk.
fn whole_snapshot(read: &SnapshotRead) -> (NodeId, Message) {
    let message = Message::InstallSnapshot {
        term: read.term,
        last_included_index: read.position.index,
        last_included_term: read.position.term,
        offset: 0,
        data: Rc::default(),
        done: true,
    };
    (read.to, message)
}

pub struct Cluster {
    servers: BTreeMap<NodeId, Server>,
    /// Messages under way, oldest first.
    pub in_flight: Vec<Envelope>,
    cut: BTreeSet<(NodeId, NodeId)>,
}

impl Cluster {
    pub fn new(voters: u64) -> Self {
        Self::with(voters, |_| {})
    }

    /// A cluster whose configuration `adjust` has changed.
    pub fn with(voters: u64, adjust: impl Fn(&mut RaftConfig)) -> Self {
        let server = |id| {
            let mut config = config(id, voters);
            adjust(&mut config);
            (id, Server::new(config))
        };
        Cluster {
            servers: (1..=voters).map(server).collect(),
            in_flight: Vec::new(),
            cut: BTreeSet::new(),
        }
    }

    pub fn ids(&self) -> Vec<NodeId> {
        self.servers.keys().copied().collect()
    }

    pub fn up(&self) -> Vec<NodeId> {
        self.servers.iter().filter(|(_, server)| server.is_up()).map(|(id, _)| *id).collect()
    }

    pub fn servers(&self) -> impl Iterator<Item = (NodeId, &Server)> {
        self.servers.iter().map(|(id, server)| (*id, server))
    }

    pub fn server(&self, id: NodeId) -> &Server {
        &self.servers[&id]
    }

    pub fn server_mut(&mut self, id: NodeId) -> &mut Server {
        self.servers.get_mut(&id).expect("the server exists")
    }

    pub fn raft(&self, id: NodeId) -> &Raft {
        self.server(id).raft()
    }

    /// The leader of the newest term, if it is up.
    pub fn leader(&self) -> Option<NodeId> {
        self.servers()
            .filter_map(|(_, server)| server.core())
            .filter(|raft| raft.is_leader())
            .max_by_key(|raft| raft.term())
            .map(Raft::id)
    }

    // Inputs. None of them begins a turn.

    pub fn tick(&mut self, id: NodeId) {
        self.server_mut(id).raft_mut().tick();
    }

    pub fn propose(&mut self, id: NodeId, text: &str) -> Result<Position, ProposeError> {
        self.server_mut(id).raft_mut().propose(command(text))
    }

    pub fn read(&mut self, id: NodeId, read: ReadId) -> bool {
        self.server_mut(id).raft_mut().read(read)
    }

    pub fn peer_connected(&mut self, id: NodeId, peer: NodeId) {
        self.server_mut(id).raft_mut().peer_connected(peer);
    }

    pub fn peer_unreachable(&mut self, id: NodeId, peer: NodeId) {
        self.server_mut(id).raft_mut().peer_unreachable(peer);
    }

    pub fn peer_process_ended(&mut self, id: NodeId, peer: NodeId) {
        self.server_mut(id).raft_mut().peer_process_ended(peer);
    }

    /// Whether a message to `to` can arrive now.
    pub fn is_connected(&self, from: NodeId, to: NodeId) -> bool {
        !self.cut.contains(&(from, to)) && self.server(to).is_up()
    }

    /// Hands a message to its receiver. Returns whether it arrived.
    pub fn arrive(&mut self, envelope: Envelope) -> bool {
        let Envelope { from, to, message } = envelope;
        if !self.is_connected(from, to) {
            return false;
        }
        let step = self.server_mut(to).raft_mut().step(from, message);
        step.expect("no two leaders of one term");
        true
    }

    // The two halves of a server's turn.

    /// Asks the core what to do. Messages that may leave early do so. The rest goes to the disk, or waits
    /// if that is busy.
    pub fn begin_turn(&mut self, id: NodeId) {
        let server = self.server_mut(id);
        let is_busy = server.is_writing();
        let take = if is_busy { Raft::take_early } else { Raft::take_ready };
        let mut ready = take(server.raft_mut(), Waits::default());
        let mut early = std::mem::take(&mut ready.early);
        early.extend(ready.snapshot_reads.iter().map(whole_snapshot));
        let chunks = std::mem::take(&mut ready.snapshot_chunks);
        server.writing.get_or_insert(ready);
        server.collect_reads();
        self.post(id, early);
        for chunk in chunks {
            let covered = &self.server(chunk.from).disk.entries[..chunk.position.index as usize];
            let covered = covered.to_vec();
            self.server_mut(id).install(&chunk, covered);
        }
    }

    /// The disk has finished, and the other messages leave.
    pub fn finish_turn(&mut self, id: NodeId) {
        let server = self.server_mut(id);
        let ready = server.writing.take().expect("the disk is writing something");
        server.disk.write(&ready, usize::MAX);
        server.raft_mut().persisted();
        server.collect_reads();
        self.post(id, ready.messages);
    }

    fn post(&mut self, from: NodeId, messages: Vec<(NodeId, Message)>) {
        let envelopes = messages.into_iter().map(|(to, message)| Envelope { from, to, message });
        self.in_flight.extend(envelopes);
    }

    /// Repeats turns while the core has work that need not wait for the disk.
    pub fn turn(&mut self, id: NodeId) {
        for _ in 0..TURNS_MAX {
            let server = self.server(id);
            if !server.core().is_some_and(|raft| raft.has_ready(Waits::default())) {
                return;
            }
            let was_writing = server.is_writing();
            self.begin_turn(id);
            if !was_writing && !self.server(id).disk_is_slow {
                self.finish_turn(id);
            }
        }
        panic!("server {id} has work after {TURNS_MAX} turns without any input");
    }

    // Faults.

    /// The process ends. The disk has the first `records` records of what it was writing.
    pub fn crash(&mut self, id: NodeId, records: usize) {
        let server = self.server_mut(id);
        if let Some(ready) = server.writing.take() {
            server.disk.write(&ready, records);
        }
        server.core = None;
        server.confirmed_reads.clear();
        server.aborted_reads.clear();
    }

    /// The process starts again from its disk.
    pub fn restart(&mut self, id: NodeId) {
        assert!(!self.server(id).is_up(), "server {id} is up");
        self.server_mut(id).start();
    }

    /// Cuts one direction of a connection.
    pub fn cut(&mut self, from: NodeId, to: NodeId) {
        self.cut.insert((from, to));
    }

    /// Cuts both directions between one group and the other.
    pub fn partition(&mut self, group: &[NodeId], others: &[NodeId]) {
        for (a, b) in group.iter().flat_map(|a| others.iter().map(move |b| (*a, *b))) {
            self.cut(a, b);
            self.cut(b, a);
        }
    }

    pub fn isolate(&mut self, id: NodeId) {
        let others: Vec<NodeId> = self.ids().into_iter().filter(|other| *other != id).collect();
        self.partition(&[id], &others);
    }

    pub fn heal(&mut self) {
        self.cut.clear();
    }

    // Time without new faults.

    /// Delivers messages until none is under way. Every receiver takes its turn. Returns how many
    /// arrived.
    pub fn settle(&mut self) -> usize {
        let mut arrived = 0;
        while !self.in_flight.is_empty() {
            let envelope = self.in_flight.remove(0);
            let to = envelope.to;
            if self.arrive(envelope) {
                arrived += 1;
                self.turn(to);
            }
        }
        arrived
    }

    /// Ticks all servers and delivers everything, `ticks` times. Returns how many messages arrived.
    pub fn run(&mut self, ticks: u32) -> usize {
        let mut arrived = 0;
        for _ in 0..ticks {
            for id in self.up() {
                self.tick(id);
                self.turn(id);
            }
            arrived += self.settle();
        }
        arrived
    }

    /// Runs until `condition` holds. Returns the ticks it took.
    pub fn run_until(&mut self, ticks_max: u32, condition: impl Fn(&Cluster) -> bool) -> u32 {
        for ticks in 0..=ticks_max {
            if condition(self) {
                return ticks;
            }
            self.run(1);
        }
        panic!("not within {ticks_max} ticks: {}", self.summary());
    }

    /// Runs until a leader has committed its no-op, and returns the leader.
    pub fn elect(&mut self) -> NodeId {
        let is_settled = |cluster: &Cluster| {
            cluster.leader().is_some_and(|id| {
                let raft = cluster.raft(id);
                raft.log().term_at(raft.commit_index()) == Some(raft.term())
            })
        };
        self.run_until(20 * super::core::ELECTION_TICKS_MAX, is_settled);
        self.leader().expect("there is a leader")
    }

    /// Only `id` ticks, until it asks for pre-votes.
    pub fn campaign(&mut self, id: NodeId) {
        for _ in 0..=super::core::ELECTION_TICKS_MAX {
            self.tick(id);
            let asks = self.raft(id).has_ready(Waits::default());
            self.turn(id);
            if asks {
                return;
            }
        }
        panic!("server {id} did not time out");
    }

    pub fn summary(&self) -> String {
        let of = |(id, server): (NodeId, &Server)| match server.core() {
            None => format!("{id} crashed"),
            Some(raft) => format!(
                "{id}@{} {} last={} commit={}",
                raft.term(),
                raft.role().name(),
                raft.log().last().index,
                raft.commit_index()
            ),
        };
        self.servers().map(of).collect::<Vec<_>>().join("; ")
    }
}
