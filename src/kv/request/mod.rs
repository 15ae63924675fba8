//! The requests that a client can send, and the answers to them, in any protocol.

pub(super) mod cause;
pub(super) mod read;
pub(super) mod read_codec;

use super::redis::RedisRead;
use super::{COLLECTIONS_LEVEL, EtcdResult, FeatureLevel, LeaseId, Opcode, Outcome, Stay, Value};
use raftkv_raft::{Bytes, Index, NodeId, Term};
use std::rc::Rc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Linearizable.
    Get { key: Rc<[u8]> },
    /// The bytes of a [`super::Command`]; they become the log entry as they are.
    Write { command: Bytes },
    /// A hash of the whole state, linearizable.
    Digest,
    /// Reads several keys at one moment; linearizable.
    Read(ReadOp),
    /// The whole state, in pieces.
    Backup(BackupRequest),
    /// To the leader: changes the members of the cluster, or its leader.
    Member(MemberRequest),
    /// To the leader: renews a lease, or tells of leases.
    Lease(LeaseRequest),
}

/// What only the leader knows of leases. [`super::LeaseChange`] makes and ends them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeaseRequest {
    /// These leases get their whole time to live again.
    KeepAlive {
        ids: Vec<LeaseId>,
    },
    Find {
        id: LeaseId,
        with_keys: bool,
    },
    /// The ids of all leases.
    List,
}

/// A read of more than one value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ReadOp {
    /// The values of these keys. Together they are at most [`super::Limits::answer_bytes_max`] long.
    Values(Vec<Rc<[u8]>>),
    /// The lengths of the values of these keys.
    Lengths(Vec<Rc<[u8]>>),
    Range(Range),
    /// Any key, or none if there is none.
    RandomKey,
    /// When this key expires.
    Expiry(Rc<[u8]>),
    /// The last log entry that changed each of these keys.
    Versions(Vec<Rc<[u8]>>),
    /// A hash of the whole state.
    Digest,
    /// What the store knows of this key. Not in a transaction.
    Stat(Rc<[u8]>),
    /// A `RangeRequest` of etcd's. Not in a transaction.
    Etcd(Rc<[u8]>),
    /// Only the Redis protocol makes it.
    Redis(Rc<RedisRead>),
}

/// Keys in order, from `start` on and before `end`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Range {
    pub start: Rc<[u8]>,
    pub end: Option<Rc<[u8]>>,
    /// From the last key to the first.
    pub reverse: bool,
    /// Only keys that match this pattern, written as for Redis's `KEYS`.
    pub pattern: Option<Rc<[u8]>>,
    /// Each key is followed by its value.
    pub with_values: bool,
    /// The most keys in the answer. If the answer may be partial, the most keys to look at.
    pub keys_max: u32,
    /// The answer may end early, and then says where to go on. If this is not set, too long an answer is
    /// an error, and nothing is left out silently.
    pub partial: bool,
}

/// In a request for a piece of a backup, this term names the log. No snapshot has it.
pub const LOG_TERM: Term = 0;
/// In a request for a piece, a term with this flag asks for the node's past (`replica/past.rs`).
pub const PAST_TERM_FLAG: u64 = 1 << 63;
/// This term then names the log. With the offset 1, only a leader that has caught up answers.
pub const PAST_LOG_TERM: u64 = u64::MAX;
/// In place of a report's time: an operator has ended the archive.
pub const ARCHIVE_ENDED: u64 = u64::MAX;

/// A step of a backup. All steps go to the node that answered the first one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupRequest {
    /// Begins a backup; linearizable. The answer has the index that the backup will reach at least.
    Begin,
    /// Asks for a snapshot at this index or a later one.
    Find { index: Index },
    /// Bytes of the snapshot at this position, from `offset` on.
    Piece { index: Index, term: Term, offset: u64 },
}

/// The answer to a [`BackupRequest`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupPart {
    Begun,
    NotYet,
    /// The length of the snapshot in bytes, and the term of its last entry.
    Found {
        term: Term,
        bytes: u64,
    },
    Piece(Rc<[u8]>),
}

/// The result of a read. A read of several keys has one item for each, in the order of the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Found {
    /// `None`: the key does not exist.
    Values(Vec<Option<Value>>),
    /// The lengths of values, in bytes. `None`: the key does not exist.
    Lengths(Vec<Option<u32>>),
    /// Keys, or keys and values in turn. If the answer is partial, `next` is the first key that was not
    /// looked at.
    Keys {
        items: Vec<Value>,
        next: Option<Rc<[u8]>>,
    },
    /// The lifetime of the key (`None`: it does not exist), and the time of the read, in milliseconds of
    /// Unix time.
    Expiry {
        stay: Option<Stay>,
        now: u64,
    },
    /// For each key, the index of the last entry that changed it; 0 if the key does not exist.
    Versions(Vec<Index>),
    /// A hash of all data, and the number of keys.
    Digest {
        digest: u64,
        keys: u64,
    },
    /// `None`: there is no such lease, or it has ended.
    Lease(Option<FoundLease>),
    /// The ids of all leases, in order.
    Leases(Vec<LeaseId>),
    /// For each renewed lease, its time to live in milliseconds; 0: there is no such lease.
    Renewed(Vec<u64>),
    /// `None`: the key does not exist.
    Stat(Option<KeyStat>),
    Etcd(EtcdResult),
}

/// What the store knows of a key besides its value. The names are etcd's. A revision is the index of a
/// log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyStat {
    /// The entry that made the key.
    pub create_revision: Index,
    /// The last entry that changed it.
    pub mod_revision: Index,
    /// How many entries have changed it, beginning with the one that made it.
    pub version: u64,
    /// When the key expires.
    pub stay: Stay,
    /// The length of its value.
    pub value_bytes: u32,
}

/// A lease as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundLease {
    /// The time to live that each renewal restores, in milliseconds.
    pub ttl_ms: u64,
    /// The remaining time to live, in milliseconds.
    pub left_ms: u64,
    /// The keys that are attached to the lease, if the request has asked for them.
    pub keys: Vec<Rc<[u8]>>,
}

/// A change of the members, their feature level or their leader. Names are those of nodes: `raft-2`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MemberRequest {
    /// Admits a waiting node as a learner.
    Add {
        name: String,
    },
    /// Makes a learner a voter, if it has caught up.
    Promote {
        name: String,
    },
    Remove {
        name: String,
    },
    /// Raises or lowers the feature level of the cluster. All members must know that level.
    Level {
        level: FeatureLevel,
    },
    /// Transfers leadership to this voter, or to the one that is best prepared.
    Transfer {
        to: Option<String>,
    },
}

impl Request {
    /// A linearizable read of no keys. Its answer proves that the leader still leads, and names the
    /// entry that a node must have applied to know every acknowledged write. Leaders of all releases
    /// know it.
    pub fn barrier() -> Request {
        Request::Read(ReadOp::Versions(Vec::new()))
    }

    #[inline]
    pub fn is_barrier(&self) -> bool {
        matches!(self, Request::Read(ReadOp::Versions(keys)) if keys.is_empty())
    }

    /// Whether it uses Redis's collections or databases, which older nodes cannot decode.
    pub fn needs_collections(&self) -> bool {
        match self {
            Request::Read(op) => matches!(op, ReadOp::Redis(_)),
            Request::Write { command } => Opcode::of(command).is_some_and(|opcode| {
                opcode.level() >= COLLECTIONS_LEVEL
                    && !matches!(
                        opcode,
                        Opcode::ChangeFunctions
                            | Opcode::ChangeIndex
                            | Opcode::ProtectQueues
                            | Opcode::Unpark
                    )
            }),
            _ => false,
        }
    }

    /// Whether it asks for the digests of single keys, as `cltraft restore` does.
    pub fn reads_digests(&self) -> bool {
        let Request::Read(ReadOp::Redis(read)) = self else { return false };
        matches!(read.what, super::redis::Reading::Typed(_, super::redis::Sees::Digests))
    }

    /// Whether a client of the binary protocol may not send it.
    pub fn is_only_for_nodes(&self) -> bool {
        self.needs_collections() && !self.reads_digests()
    }

    /// Whether executing it twice may differ from executing it once.
    pub fn is_write(&self) -> bool {
        matches!(self, Request::Write { .. } | Request::Member(_))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// `index` is the last log index that the read saw.
    Value {
        value: Option<Value>,
        index: Index,
        leader: NodeId,
    },
    /// `index` is the log index of the write; for a retry that of its first execution.
    Written {
        outcome: Outcome,
        index: Index,
        leader: NodeId,
    },
    Digest {
        digest: u64,
        keys: u64,
        index: Index,
        leader: NodeId,
    },
    Found {
        found: Found,
        index: Index,
        leader: NodeId,
    },
    /// `index` is the index of the state.
    Backup {
        part: BackupPart,
        index: Index,
        leader: NodeId,
    },
    /// The log entry at `index` has changed the members. After a handover, `leader` has led since that
    /// index.
    Member {
        index: Index,
        leader: NodeId,
    },
    Failed(Failure),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    pub code: FailureCode,
    /// What happened, to what, and what to do.
    pub message: String,
    /// Where to go instead, if known.
    pub leader: Option<LeaderHint>,
}

/// How the message begins if the store has reached its limit. There is no separate code for that,
/// because a node of version 0.1.0 that forwarded the request would close its connection.
pub const STORE_IS_FULL: &str = "the store is full";

/// Like `STORE_IS_FULL`, but if the users that allowed the request are no longer the present ones.
pub const USERS_HAVE_CHANGED: &str = "users have changed";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderHint {
    pub id: NodeId,
    /// `host:port` as the answering node knows it.
    pub address: String,
}

/// Below 128: certainly not done. From 128 on: the outcome is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum FailureCode {
    /// This node is not the leader; `leader` is, if known.
    NotLeader = 1,
    /// No leader is known at the moment.
    NoLeader = 2,
    /// Key, value or frame beyond the limit.
    TooLarge = 3,
    /// The request could not be understood.
    Malformed = 4,
    /// A limit on unfinished work is reached.
    Overloaded = 5,
    /// The node is leaving.
    ShuttingDown = 6,
    /// The members cannot be changed in this way, or not now.
    NotPossible = 7,
    /// The requested changes are no longer remembered.
    Compacted = 8,
    /// The leader stepped down, or the connection to it was lost, after it had got the write.
    OutcomeUnknown = 128,
    /// No answer within the request timeout.
    TimedOut = 129,
}

impl FailureCode {
    pub const ALL: [FailureCode; 10] = [
        FailureCode::NotLeader,
        FailureCode::NoLeader,
        FailureCode::TooLarge,
        FailureCode::Malformed,
        FailureCode::Overloaded,
        FailureCode::ShuttingDown,
        FailureCode::NotPossible,
        FailureCode::Compacted,
        FailureCode::OutcomeUnknown,
        FailureCode::TimedOut,
    ];

    pub fn from_u8(code: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|known| *known as u8 == code)
    }

    /// The code in words, for people.
    pub fn in_words(self) -> &'static str {
        match self {
            FailureCode::NotLeader => "not the leader",
            FailureCode::NoLeader => "no leader known",
            FailureCode::TooLarge => "too large",
            FailureCode::Malformed => "not understood",
            FailureCode::Overloaded => "overloaded",
            FailureCode::ShuttingDown => "shutting down",
            FailureCode::NotPossible => "not possible",
            FailureCode::Compacted => "compacted",
            FailureCode::OutcomeUnknown => "outcome unknown",
            FailureCode::TimedOut => "timed out",
        }
    }

    /// Whether the request may have been, or may yet be, carried out.
    pub fn outcome_is_unknown(self) -> bool {
        self as u8 >= 128
    }
}
