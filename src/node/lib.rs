//! One node, pure: Raft, the state machine, and the requests that wait for them. Everything from outside
//! is an input here. Everything that goes out is collected until the turn's flush. There is no socket,
//! file or clock.
//!
//! Each request gets exactly one answer. A write that reached this leader's log is answered when its
//! entry (index *and* term) is applied. A read is answered when it is confirmed and the state has
//! caught up. If the leader steps down first, the client's node finds out what has become of the
//! request, and repeats it if it had no effect (`pipeline/recovery.rs`). Where it cannot, the answer is
//! "outcome unknown" or "not done".
//!
//! Where to read:
//!
//! - The inputs are in this file, and `turn.rs` is the flush: it applies entries and answers.
//! - `checks.rs` checks a request, and `pipeline/` keeps it in its client's queue until it is answered.
//! - `leader/` proposes writes, `reads/` executes reads, and `waiters/` serves blocking commands.
//! - `message.rs` has what nodes send each other.
//! - `service.rs` says whether this node can serve clients.
//! - `members/` bootstraps a cluster, changes its members and transfers leadership.
//! - `expiry.rs` and `leases.rs` propose the entries that remove keys when their time has come.
//! - `cluster_time.rs` compares the voters' clocks, and `log_time.rs` corrects the log's time by them.
//! - `memory/` refuses growth, evicts and defragments.
//! - `level.rs` raises the feature level. It and `limits.rs` refuse what a member could not apply.
//! - `audit.rs` and `divergence.rs` notice and repair a state that differs from the others'.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

mod aging;
mod answers;
mod archiving;
mod audit;
mod backups;
mod checks;
mod clock;
mod cluster_time;
mod divergence;
mod expiry;
mod in_order;
mod leader;
mod leases;
mod level;
mod limits;
mod log_growth;
mod log_time;
mod long_outcomes;
mod long_turns;
mod members;
mod memory;
mod message;
mod peers;
mod pipeline;
mod process_state;
mod read_lease;
mod reads;
mod rebuild;
mod service;
mod snapshot;
mod submission;
mod syncing;
#[cfg(any(test, feature = "simulation"))]
pub mod testing;
mod turn;
mod users;
mod waiters;

pub use answers::{incomplete, overloaded};
pub use archiving::ARCHIVE_LAG_MAX;
pub use archiving::LOG_PIECE_BYTES;
pub use backups::{BackupBytes, BackupRead, BackupTicket};
pub use cluster_time::ClockReading;
pub use divergence::Divergence;
pub use expiry::DueKeys;
pub(crate) use leader::queue::LeaderQueue;
pub use leader::queue::RequestSource;
pub use leader::release::{Builder, BuilderSize};
pub use leader::scripts::{ScriptRequest, ScriptSite};
pub use leader::write_runs::{RUN_WRITE_BYTES_MAX, WriteRun};
pub use level::BELOW_FLOOR;
pub use limits::ClusterLimits;
pub use long_outcomes::{FORWARDED_OUTCOME_BYTES_MAX, LEFT_OUT};
pub use members::{Applicant, Standing};
pub use memory::growth::{DiskSpace, NoGrowth};
pub use memory::recency::LfuSettings;
pub use memory::{MemoryUsage, check_data_fit, load_warning, memory_needed, store_share};
pub use message::{Forward, ForwardBody, NodeMessage, TermTag, TurnOutput};
pub use peers::Peer;
pub use pipeline::{RequestKind, Sequence};
pub use reads::BINARY_CLIENT;
pub use rebuild::SearchState;
pub use service::{PresumedUntil, Service};
pub use snapshot::{REREAD_BYTES, log_in_memory_bytes};
pub use submission::request_bytes;
pub use submission::{SCRIPT_STATE_BYTES, Submission, write_bytes};
pub use syncing::{AppendFsync, SyncPolicy, TailDemand};
pub use waiters::{ParkedCommand, WaitQueues, WaiterId};

use aging::Aging;
use audit::{Audit, Point};
use backups::Backups;
use expiry::Expirations;
pub use leader::pending_writes::PENDING_WORK_MAX;
use leader::pending_writes::{PendingWrite, PendingWrites};
use leases::LeaseTimers;
use level::NewerEntries;
use limits::AnnouncedLimits;
use log_growth::LogGrowth;
use members::Members;
use memory::cache::Cache;
use memory::eviction::Evictions;
use memory::growth::Capacity;
use peers::{PeerStatus, Peers};
use pipeline::{ForwardedAnswers, LeaderWait, Pipelines, ReadIndexes, Recovery};
use process_state::ProcessState;
use raftkv_kv::{Answer, Limits, Machine, Request};
use raftkv_raft::{self as raft, Distrust, Entry, Index, NodeId, Position, Raft, Restored, Term};
use raftkv_util::codec::Malformed;
use reads::Reads;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use submission::{Origin, RequestIds, Submitted};
use waiters::Waiters;

/// How many requests may wait for an answer. At the limit, a server holds those of its peers.
pub const REQUESTS_MAX: usize = 65_536;

/// The usual [`NodeConfig::snapshot_piece_bytes`]: a piece of this size is written in a millisecond.
pub const SNAPSHOT_PIECE_BYTES: usize = 256 * 1024;

/// Identifies a request. The caller chooses it, and the answer carries it.
pub type Ticket = u64;

/// What to do with a request when another node leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Routing {
    /// Forward it to the leader, and pass the answer on. The leader carries out the requests of one
    /// client in sequence, and `client` tells clients apart. A read sees the entries up to `after`, and
    /// nothing that the client writes later.
    Forward { client: u64, after: Index },
    /// Tell the client who leads.
    Redirect,
}

#[derive(Debug, Clone)]
pub struct NodeConfig {
    pub raft: raft::RaftConfig,
    /// This node's own name, such as `raft-2`.
    pub name: String,
    /// `host:port` where other nodes and clients reach this node.
    pub address: String,
    /// Number and name of each initial member of a new cluster.
    pub initial: BTreeMap<u64, String>,
    /// Whether a leader admits nodes and promotes learners automatically.
    pub auto_members: bool,
    pub limits: Limits,
    /// How many ticks a forwarded request waits for the leader's answer.
    pub forward_timeout_ticks: u64,
    /// The length of a tick.
    pub tick: Duration,
    /// Log bytes after which a snapshot is taken.
    pub snapshot_log_bytes: usize,
    /// Bytes of a snapshot that are written or sent at a time; at least 1. A key is never split, so a
    /// piece may be larger.
    pub snapshot_piece_bytes: usize,
}

#[derive(Debug)]
pub struct Node {
    raft: Raft,
    machine: Machine,
    config: NodeConfig,
    now_ticks: u64,
    missed_ticks: clock::MissedTicks,
    /// In milliseconds of Unix time.
    wall_ms: u64,
    clocks: cluster_time::Clocks,
    aging: Aging,
    expirations: Expirations,
    evictions: Evictions,
    cache: Cache,
    /// At the leader.
    lease_timers: LeaseTimers,
    ids: RequestIds,
    /// Writes in this leader's log, by index.
    writes: PendingWrites,
    announcing: leader::announcing::Announcing,
    checked_work: u64,
    reads: Reads,
    pipelines: Pipelines,
    forwarded_answers: ForwardedAnswers,
    read_indexes: ReadIndexes,
    recovery: Recovery,
    /// The ticks that do not count towards the timeouts of requests.
    excused_ticks: u64,
    /// The last turn has worked on the log, and has had no time for all that is committed.
    has_backlog: bool,
    /// At the leader: the id of the newest fence of each process of a peer.
    fences: BTreeSet<(NodeId, u64)>,
    queue: LeaderQueue,
    waiters: Waiters,
    /// The approximate bytes of the unanswered requests that each peer has forwarded, and of their
    /// answers.
    forwarded: BTreeMap<NodeId, usize>,
    leader_wait: LeaderWait,
    abandoned: BTreeSet<Ticket>,
    peers: Peers,
    members: Members,
    audit: Audit,
    snapshot_is_due: bool,
    backups: Backups,
    archiving: archiving::Archiving,
    syncing: syncing::Syncing,
    capacity: Capacity,
    limits: AnnouncedLimits,
    /// Why this node must discard its log and state.
    divergence: Option<Divergence>,
    log_growth: LogGrowth,
    large_entries: long_turns::LargeEntries,
    /// Entries that were left on disk at the start, and have been read to be applied.
    reread: Vec<Entry>,
    newer: NewerEntries,
    /// Entries up to this one may change users.
    users_known_at: Index,
    acl_check: users::AclCheck,
    service: service::ServiceState,
    /// When the present snapshot is on disk, the log after this position stays.
    keeps_log_after: Position,
    /// The term this node leads, as of the last input.
    led_term: Option<Term>,
    tally: Tally,
    messages: Vec<(NodeId, NodeMessage)>,
    answers: Vec<(Ticket, Answer)>,
}

/// Counters since this process started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tally {
    pub proposals: u64,
    pub reads: u64,
    /// Those of the reads that needed no round, because this node had a read lease.
    pub lease_reads: u64,
    pub forwards: u64,
    /// Keys that were removed because they had expired.
    pub expired: u64,
    /// About the bytes of the entries that were applied.
    pub applied_bytes: u64,
}

/// A committed entry that is not a command of this version. Nothing after it can be applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Unreadable {
    pub index: Index,
    pub cause: Malformed,
}

impl Node {
    /// A node as restored from its disk. `machine` is the state of its newest snapshot.
    pub fn new(config: NodeConfig, restored: Restored, machine: Machine) -> Self {
        let mut rng = fastrand::Rng::with_seed(config.raft.seed);
        let process = ProcessState::new(&config, &mut rng);
        Node::in_process(process, config, restored, machine, rng)
    }

    fn in_process(
        process: ProcessState,
        config: NodeConfig,
        restored: Restored,
        machine: Machine,
        rng: fastrand::Rng,
    ) -> Self {
        let mut raft = Raft::restore(config.raft.clone(), restored);
        raft.set_stretch_rules(syncing::stretch_rules());
        let is_fresh = raft.log().last().index == 0;
        let log_growth = LogGrowth::new(config.raft.id, is_fresh);
        assert_eq!(machine.applied(), raft.commit_index(), "the state is that of the snapshot");
        let mut node = Node {
            service: service::ServiceState::new(raft.log().last().index),
            raft,
            machine,
            ids: process.ids,
            members: Members::new(rng),
            limits: process.limits,
            config,
            now_ticks: 0,
            missed_ticks: clock::MissedTicks::default(),
            wall_ms: process.wall_ms,
            clocks: process.clocks,
            aging: process.aging,
            expirations: Expirations::default(),
            evictions: Evictions::default(),
            cache: process.cache,
            lease_timers: LeaseTimers::default(),
            writes: PendingWrites::default(),
            announcing: Default::default(),
            checked_work: 0,
            reads: Reads::default(),
            pipelines: Pipelines::default(),
            forwarded_answers: ForwardedAnswers::default(),
            read_indexes: ReadIndexes::default(),
            recovery: Recovery::default(),
            excused_ticks: 0,
            has_backlog: false,
            fences: BTreeSet::new(),
            queue: LeaderQueue::default(),
            waiters: Waiters::default(),
            forwarded: BTreeMap::new(),
            leader_wait: LeaderWait::default(),
            abandoned: BTreeSet::new(),
            peers: process.peers,
            audit: Audit::default(),
            snapshot_is_due: false,
            backups: Backups::default(),
            archiving: archiving::Archiving::default(),
            syncing: process.syncing,
            capacity: process.capacity,
            divergence: None,
            log_growth,
            large_entries: long_turns::LargeEntries::default(),
            reread: Vec::new(),
            newer: NewerEntries::default(),
            users_known_at: 0,
            acl_check: process.acl_check,
            keeps_log_after: Position::default(),
            led_term: None,
            tally: process.tally,
            messages: Vec::new(),
            answers: Vec::new(),
        };
        node.look_for_users();
        node.leader_wait.begin_for_forwards(0, &node.config);
        node
    }

    pub fn raft(&self) -> &Raft {
        &self.raft
    }

    pub fn config(&self) -> &NodeConfig {
        &self.config
    }

    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    #[inline]
    pub fn queue(&self) -> &LeaderQueue {
        &self.queue
    }

    /// Requests that have no answer yet.
    pub fn requests_pending(&self) -> usize {
        self.pipelines.len() + self.writes.len() + self.reads.len() + self.queue.waiting()
    }

    /// Steps that searches through keys have taken since this process started.
    pub fn search_steps(&self) -> u64 {
        self.reads.search_steps()
    }

    pub fn tally(&self) -> Tally {
        self.tally
    }

    /// Whether there is a working connection to this node.
    pub fn is_connected(&self, id: NodeId) -> bool {
        self.peers.contains(id)
    }

    /// The wall clock, in milliseconds of Unix time. A server corrects it by those of the other voters.
    pub fn wall_ms(&self) -> u64 {
        self.wall_ms
    }

    /// Ticks since this process started.
    pub fn now_ticks(&self) -> u64 {
        self.now_ticks
    }

    /// What all members accept.
    pub fn cluster_limits(&self) -> &ClusterLimits {
        self.limits.smallest()
    }

    /// Why this node refuses growth now, or would if it led.
    pub fn no_growth(&self) -> Option<NoGrowth> {
        self.capacity.no_growth(self.machine.store())
    }

    /// The members that refuse growth now, or would if they led, as far as this node knows.
    pub fn members_without_room(&self) -> impl Iterator<Item = NodeId> {
        let is_short = |id: &NodeId| match *id == self.raft.id() {
            true => self.no_growth().is_some(),
            false => self.disk_of(*id).is_some_and(|disk| disk != DiskSpace::Ok),
        };
        self.raft.membership().members.keys().copied().filter(is_short)
    }

    // Inputs.

    /// The disk is nearly full: refuse writes that make the state larger.
    pub fn refuse_growth(&mut self, refuse: bool) {
        self.capacity.set_disk_low(refuse);
    }

    /// Sets the most bytes that the store may have ([`raftkv_kv::Store::stored_bytes`]).
    pub fn limit_store(&mut self, bytes_max: Option<usize>) {
        self.capacity.limit_store(bytes_max);
    }

    /// Lowers what stays in memory of the applied log, and of the old values that running reads keep.
    pub fn limit_memory(&mut self, log_bytes: usize, view_bytes: usize) {
        self.capacity.limit_memory(log_bytes);
        self.machine.limit_views(view_bytes);
    }

    /// Sets the most memory for the newest changes, in bytes.
    pub fn limit_history(&mut self, bytes_max: usize) {
        self.machine.limit_history(bytes_max);
    }

    pub fn tick(&mut self) {
        self.now_ticks += 1;
        self.raft.tick();
        self.tick_read_lease();
        self.excuse_busy_leader(1);
        self.notice_lost_leadership();
        self.expire_requests();
        self.tick_waiters();
        self.tick_members();
        self.update_limits();
        self.advance_pipelines();
        self.transfer_if_disk_is_low();
        self.forget_old_changes();
        self.tick_cache();
        self.machine.age_cursors(self.config.tick, self.capacity.bounds_of_read().built_bytes);
        self.archive_keeper().watch();
        self.tick_service();
    }

    /// A client sends a request, and the present users allow that. A later flush returns the answer
    /// under the same ticket. Returns the approximate length of the answer in bytes, as far as this node
    /// knows.
    pub fn request(&mut self, ticket: Ticket, request: Request, routing: Routing) -> usize {
        self.request_as(self.machine.users().version(), ticket, request, routing)
    }

    fn next_id(&mut self) -> u64 {
        self.ids.next()
    }

    fn client_origin(&mut self, ticket: Ticket) -> Origin {
        Origin::Client { ticket, users: self.machine.users().version(), arrival: self.next_id() }
    }

    pub fn receive(&mut self, from: NodeId, message: NodeMessage) -> Result<(), Distrust> {
        match message {
            NodeMessage::Raft(message) => {
                self.check_sender(from)?;
                self.check_entries(&message)?;
                self.note_entries(&message);
                self.raft.step(from, message)?;
                self.notice_lost_leadership();
                self.advance_pipelines();
            }
            NodeMessage::Notice { term, notice } => {
                self.check_sender(from)?;
                self.raft.step_notice(from, term, notice);
                self.notice_lost_leadership();
            }
            NodeMessage::Forward(forward) => self.take_forward(from, forward),
            NodeMessage::ForwardReply { id, answer } => {
                self.forward_answered(from, id, answer);
            }
            NodeMessage::DigestReport { index, digest } => {
                self.compare(from, Point { index, digest });
            }
            NodeMessage::Diverged { index, digest } => {
                if self.raft.leader() == Some(from) {
                    self.learn_majority_state(Point { index, digest });
                }
            }
            NodeMessage::Found(first) => self.accept_first_entry(first),
            NodeMessage::Applies(applicant) => self.add_applicant(applicant),
            NodeMessage::AskStanding { question } => self.send_standing(from, question),
            NodeMessage::Standing { question, standing } => {
                self.learn_standing(from, question, standing)?;
            }
            NodeMessage::Acknowledged { leader_term, index, term } => {
                if self.raft.leader() == Some(from) && self.raft.term() == leader_term {
                    self.compare_log(Position { index, term });
                }
            }
            NodeMessage::NodeStatus { disk, http_port, stays_learner } => {
                self.peers.set_status(from, PeerStatus { disk, http_port, stays_learner });
            }
            NodeMessage::RequestPromise { term, asked_at } => {
                self.answer_promise_request(from, term, asked_at);
            }
            NodeMessage::Promise { term, asked_at, length } => {
                self.raft.handle_promise(from, term, asked_at, length)?;
            }
        }
        Ok(())
    }

    pub fn peer_connected(&mut self, peer: Peer) {
        self.raft.peer_connected(peer.id);
        self.limits.add(&peer, &self.peers, self.raft.membership());
        self.peers.connect(peer, self.ids.last());
        self.send_fence();
    }

    /// The connection to a peer is gone. Requests that were forwarded to it may or may not have been
    /// carried out.
    pub fn peer_unreachable(&mut self, peer: NodeId) {
        self.peers.disconnect(peer);
        self.raft.peer_unreachable(peer);
        self.doubt_forwards_to(peer);
        self.doubt_registrations_with(peer);
        self.dismiss_pops_of(peer);
    }

    /// The peer closed its connection, and refused a new one.
    pub fn peer_process_ended(&mut self, peer: NodeId) {
        self.raft.peer_process_ended(peer);
    }
}
