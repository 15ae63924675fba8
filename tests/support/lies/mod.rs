//! A whole replica with its disk, among nodes that lie. An input of bytes chooses all that happens to
//! it: messages of members and strangers, requests, ticks, lost connections, power cuts.
//!
//! The input comes from a fuzzer (`fuzz/src/targets/lying_members.rs`), or from a seed
//! (`tests/core/replica/liars.rs`).
//!
//! Whatever happens, these hold:
//! - The node does not end, and starts again from its disk.
//! - It keeps its term, its vote, and what it knows to be committed (`kept.rs`).
//! - In the end, an honest leader brings it up to date (`honest.rs`).

mod honest;
mod kept;
mod messages;

use crate::support::mem_disk::MemDisk;
use crate::targets::input::Input;
use kept::Kept;
use raftkv_kv::{
    BackupRequest, Command, Limits, MemberRequest, Range, ReadOp, Request, RequestId, WriteOp,
};
use raftkv_node::{self as node, NodeMessage, Peer, Routing, Standing};
use raftkv_protocol::binary::hello::VERSION_MAX;
use raftkv_protocol::binary::peer;
use raftkv_raft::{NodeId, RaftConfig, Waits, node_id, number};
use raftkv_replica::Replica;
use raftkv_wal::WalConfig;

/// Small enough for several snapshots in one run, and for a log that is partly on disk only.
const SNAPSHOT_LOG_BYTES: usize = 2 << 10;
const SEGMENT_BYTES: u64 = 4 << 10;
const SNAPSHOT_PIECE_BYTES: usize = 200;
/// More ticks than any election timeout has.
const TICKS_AT_ONCE_MAX: u8 = 32;

/// How often something came of it. A run in which the node believes nothing would check nothing.
#[derive(Debug, Clone, Copy, Default)]
pub struct Seen {
    /// Leaderships that began.
    pub led: usize,
    /// Runs that ended with entries applied, and with a snapshot as the begin of the log.
    pub applied: usize,
    pub installed: usize,
    /// Messages that the node has refused.
    pub refused: usize,
    /// States that the node has dropped, because its leader said that they are wrong.
    pub dropped: usize,
}

/// Two members, a node that has the name of one of them, and a stranger.
fn others() -> [NodeId; 4] {
    [node_id(2, 1), node_id(3, 1), node_id(2, 2), node_id(9, 1)]
}

fn own_id() -> NodeId {
    node_id(1, 1)
}

fn name(id: NodeId) -> String {
    format!("raft-{}", number(id))
}

fn address(id: NodeId) -> String {
    format!("{}:6000", name(id))
}

/// Runs one input. Panics if a promise is broken.
pub fn run(bytes: &[u8]) -> Seen {
    let mut victim = Victim::new(Input::new(bytes));
    while !victim.input.is_empty() {
        victim.step();
    }
    victim.flush(Waits::default());
    let node = victim.replica.node();
    victim.seen.applied += usize::from(node.machine().applied() > 0);
    victim.seen.installed += usize::from(node.raft().log().before().index > 0);
    victim.restart();
    victim.follow_honest_leader();
    victim.seen
}

struct Victim<'a> {
    input: Input<'a>,
    disk: MemDisk,
    replica: Replica<MemDisk>,
    /// Voters that the configuration names. None: the node waits to be founded or admitted.
    voters: u64,
    /// What the node has sent, for others to answer.
    sent: Vec<(NodeId, NodeMessage)>,
    kept: Kept,
    seen: Seen,
}

fn open(disk: &MemDisk, voters: u64) -> Replica<MemDisk> {
    let raft = RaftConfig {
        heartbeat_ticks: 2,
        election_ticks_min: 10,
        election_ticks_max: 20,
        append_bytes_max: 1000,
        inflight_messages_max: 4,
        ..RaftConfig::new(own_id(), (1..=voters).map(|at| node_id(at, 1)), 1)
    };
    let config = node::NodeConfig {
        raft,
        name: name(own_id()),
        address: address(own_id()),
        initial: (1..=3).map(|at| (at, format!("raft-{at}"))).collect(),
        auto_members: true,
        limits: Limits::default(),
        forward_timeout_ticks: 50,
        tick: std::time::Duration::from_millis(10),
        snapshot_log_bytes: SNAPSHOT_LOG_BYTES,
        snapshot_piece_bytes: SNAPSHOT_PIECE_BYTES,
    };
    let wal = WalConfig { segment_bytes: SEGMENT_BYTES, salt_seed: 7 };
    Replica::open(config, disk.clone(), wal).expect("it starts from its own disk").0
}

impl<'a> Victim<'a> {
    fn new(mut input: Input<'a>) -> Self {
        let disk = MemDisk::default();
        let voters = [0, 1, 3, 3][usize::from(input.byte() % 4)];
        let replica = open(&disk, voters);
        let (sent, kept, seen) = (Vec::new(), Kept::default(), Seen::default());
        let mut victim = Victim { input, disk, replica, voters, sent, kept, seen };
        victim.meet_all();
        victim
    }

    /// A number below `end`.
    fn below(&mut self, end: usize) -> usize {
        usize::from(self.input.byte()) % end
    }

    fn other(&mut self) -> NodeId {
        let choice = self.below(8);
        // Mostly members.
        others()[if choice < 4 { choice } else { choice % 2 }]
    }

    fn step(&mut self) {
        let was_leader = self.replica.node().raft().is_leader();
        match self.below(40) {
            0 => {
                self.restart();
                self.kept.forget_all_but_the_known(&self.replica);
            }
            1 => {
                let other = self.other();
                self.replica.inputs().peer_unreachable(other);
            }
            2 => {
                let other = self.other();
                self.replica.inputs().peer_process_ended(other);
            }
            3 => {
                let other = self.other();
                self.meet(other);
            }
            4 => {
                for _ in 0..self.input.byte() % TICKS_AT_ONCE_MAX {
                    self.replica.inputs().tick();
                    self.flush(Waits::default());
                }
            }
            5 => {
                let wall_ms = 1000 * u64::from(self.input.u16());
                self.replica.inputs().set_time(wall_ms);
            }
            6..9 => self.replica.inputs().tick(),
            9..13 => self.ask(),
            13..18 => self.flush(Waits::default()),
            18 => {
                let waits = Waits { sending: self.below(2) == 1, own_disk: true };
                self.flush(waits);
            }
            19..26 => self.answer_as_asked(),
            26 => {
                let (from, bytes) = (self.other(), self.input.blob());
                self.hear_bytes(from, bytes);
            }
            _ => {
                let (from, lie) = (self.other(), self.lie());
                self.hear(from, &lie);
            }
        }
        self.seen.led += usize::from(!was_leader && self.replica.node().raft().is_leader());
    }

    /// A turn of the real server.
    fn flush(&mut self, wanted: Waits) {
        let sent = &mut self.sent;
        self.replica.inputs().release_queue_untried();
        let outgoing = self.replica.flush_turn(wanted, |_, spoken| sent.extend(spoken));
        sent.extend(outgoing.expect("no message ends a node").messages);
        self.seen.dropped += usize::from(self.kept.look(&self.replica));
    }

    /// The power fails. Some of what was not synced survives.
    fn restart(&mut self) {
        let chance = self.input.byte();
        let mut sector = 0;
        self.disk = self.disk.after_power_cut(|| {
            sector += 1;
            chance >> (sector % 8) & 1 == 1
        });
        self.replica = open(&self.disk, self.voters);
        self.kept.check_start(&self.replica);
        self.sent.clear();
        self.meet_all();
    }

    fn meet_all(&mut self) {
        others().into_iter().for_each(|id| self.meet(id));
    }

    fn meet(&mut self, id: NodeId) {
        let cluster_id = self.replica.node().raft().membership().cluster_id;
        let standing = match self.below(8) {
            0..3 if self.voters == 0 && cluster_id == 0 => Standing::Empty,
            0 => Standing::Empty,
            1 => Standing::Contacted,
            2 => Standing::Lost,
            3 => Standing::Member { cluster_id: cluster_id.wrapping_add(1) },
            _ => Standing::Member { cluster_id },
        };
        self.meet_as(id, standing);
    }

    fn meet_as(&mut self, id: NodeId, standing: Standing) {
        let (name, address) = (name(id), address(id));
        let (limits, version) = (None, VERSION_MAX);
        let peer = Peer { id, name, address, standing, limits, version };
        self.replica.inputs().peer_connected(peer);
    }

    fn hear(&mut self, from: NodeId, message: &NodeMessage) {
        let mut bytes = Vec::new();
        peer::put_message(message, &mut bytes);
        self.hear_bytes(from, &bytes);
    }

    /// Only what can come over a connection arrives. What is refused closes it, and the liar dials
    /// again.
    fn hear_bytes(&mut self, from: NodeId, bytes: &[u8]) {
        let Ok(message) = peer::read_message(bytes) else { return };
        if self.replica.inputs().receive(from, message).is_err() {
            self.seen.refused += 1;
            self.replica.inputs().peer_unreachable(from);
            self.meet(from);
        }
    }

    /// A client sends a request.
    fn ask(&mut self) {
        let routing = match self.below(2) {
            0 => Routing::Redirect,
            _ => Routing::Forward { client: 1, after: 0 },
        };
        let request = self.request();
        self.replica.inputs().request(1, request, routing);
    }

    fn request(&mut self) -> Request {
        let member = name(self.other());
        match self.below(16) {
            0 => Request::Member(MemberRequest::Transfer { to: None }),
            1 => Request::Member(MemberRequest::Remove { name: member }),
            2 => Request::Member(MemberRequest::Add { name: member }),
            3 => Request::Member(MemberRequest::Promote { name: member }),
            4 => Request::Backup(BackupRequest::Begin),
            5 => Request::Backup(BackupRequest::Find { index: self.index() }),
            6 => {
                let (index, term) = (self.index(), self.term());
                Request::Backup(BackupRequest::Piece { index, term, offset: self.offset() })
            }
            7 => Request::Digest,
            8 => Request::Get { key: b"k1"[..].into() },
            9 => Request::Read(ReadOp::Range(Range {
                start: b""[..].into(),
                end: None,
                reverse: false,
                pattern: None,
                with_values: true,
                keys_max: 10,
                partial: true,
            })),
            10 => Request::Write { command: Command::OpenSession.to_bytes().into() },
            _ => self.put(),
        }
    }

    fn put(&mut self) -> Request {
        let (key, length) = (format!("k{}", self.below(4)), 4 * usize::from(self.input.byte()));
        let request = match self.below(4) {
            0 => Some(RequestId { session: self.index(), sequence: 1 }),
            _ => None,
        };
        let op = WriteOp::Put { key: key.as_bytes(), value: &vec![7; length] };
        Request::Write { command: Command::Write { request, op }.to_bytes().into() }
    }
}
