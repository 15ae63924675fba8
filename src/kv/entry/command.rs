//! The commands in log entries, and their encoding. A client's request, the log and the followers all
//! use the same bytes, so nobody encodes them again.

#![warn(clippy::wildcard_enum_match_arm)]

use super::level::{
    COLLECTIONS_LEVEL, FIRST_LEVEL, FeatureLevel, LARGE_LEVEL, NEWEST_LEVEL, USERS_LEVEL,
};
use super::op::Ops;
use super::opcode::{Cost, Family, Keys, NAMES_LEASE, OF_SESSION, Opcode, Traits};
use crate::lifetime::leases::is_negative;
use crate::redis::Invocation;
use crate::redis::USUAL_DATABASES;
use crate::{
    Blobs, EntryKind, Envelope, EtcdTxn, Eviction, FunctionsChange, LEVEL_8, LeaseChange, Load,
    Outcome, QueuesChange, RemoveDue, TimeShift, TimedOp, Transaction, UsersChange,
};
use raftkv_raft::{Bytes, Index};
use raftkv_util::codec::{
    Malformed, Reader, put_blob, put_bool, put_i64, put_option, put_u8, put_u32, put_u64,
};
use std::ops::Range;

/// Names one request of one client for exactly-once execution (Raft thesis 6.3).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct RequestId {
    /// The session: the log index of the `OpenSession` that began it. Never 0.
    pub session: u64,
    /// Rising within the session; a retry repeats the number.
    pub sequence: u64,
}

/// A command borrows from the bytes of its log entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Command<'a> {
    /// Begins a session; its id is the index of this entry.
    OpenSession,
    Write {
        /// `None`: the command is executed every time it is in the log.
        request: Option<RequestId>,
        op: WriteOp<'a>,
    },
    /// Changes users. Only proposed while all members know how.
    Users(UsersChange<'a>),
    /// Grants or ends leases. Repeating it does no harm, so it needs no session.
    Lease(LeaseChange<'a>),
    /// A transaction of etcd's. Its client repeats it at its own risk, so it has no session.
    Txn(EtcdTxn<'a>),
    /// Revisions before this one may be forgotten.
    Compact { revision: Index },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteOp<'a> {
    Put {
        key: &'a [u8],
        value: &'a [u8],
    },
    Delete {
        key: &'a [u8],
    },
    /// Writes `value` if the key has the `expected` value (`None`: if it does not exist).
    CompareAndSet {
        key: &'a [u8],
        expected: Option<&'a [u8]>,
        value: &'a [u8],
    },
    /// Adds to a decimal integer; a missing key counts as 0.
    Increment {
        key: &'a [u8],
        delta: i64,
    },
    /// Writes `value` if the condition holds.
    Set {
        key: &'a [u8],
        value: &'a [u8],
        condition: Condition<'a>,
        /// Whether the outcome has the old value.
        get: bool,
    },
    /// Removes the key. If `expected` is given, only if the key has that value.
    Remove {
        key: &'a [u8],
        expected: Option<&'a [u8]>,
        /// Whether the outcome has the old value.
        get: bool,
    },
    /// Keys and their values alternate. If a key is there twice, its last value counts.
    PutMany {
        pairs: Blobs<'a>,
    },
    DeleteMany {
        keys: Blobs<'a>,
    },
    /// Adds to the end of the value, unless it would then be longer than `bytes_max`. The limit is in
    /// the log because all nodes must come to the same result, whatever their own configuration says.
    Append {
        key: &'a [u8],
        value: &'a [u8],
        bytes_max: u32,
    },
    /// Removes all keys of the database.
    Flush,
    /// An operation that depends on the time.
    Timed {
        /// In milliseconds of Unix time; 0 until the leader writes it ([`Command::stamp`]).
        stamp: u64,
        op: TimedOp<'a>,
    },
}

/// The condition for writing a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Condition<'a> {
    Always,
    /// The key does not exist.
    Absent,
    /// The key exists.
    Present,
    /// The key has this value.
    Equals(&'a [u8]),
}

const ALWAYS: u8 = 0;
const ABSENT: u8 = 1;
const PRESENT: u8 = 2;
const EQUALS: u8 = 3;

impl<'a> WriteOp<'a> {
    /// True if a script lost a `WATCH` conflict, or a blocking command found nothing. It runs again with
    /// the same sequence number, so the session must not cache this outcome.
    pub(crate) fn is_tried_again(&self, outcome: &Outcome) -> bool {
        let has_reply =
            || matches!(self.ops(), Ops::Transaction(Transaction { reply: Some(_), .. }));
        (matches!(outcome, Outcome::Transaction(None)) && has_reply())
            || self.goes_on_waiting(outcome)
    }

    fn names_lease(&self) -> bool {
        matches!(self, WriteOp::Timed { op, .. } if op.names_lease())
    }

    #[inline]
    pub(crate) fn opcode(&self) -> Opcode {
        match self {
            WriteOp::Put { .. } => Opcode::Put,
            WriteOp::Delete { .. } => Opcode::Delete,
            WriteOp::CompareAndSet { .. } => Opcode::CompareAndSet,
            WriteOp::Increment { .. } => Opcode::Increment,
            WriteOp::Set { .. } => Opcode::Set,
            WriteOp::Remove { .. } => Opcode::Remove,
            WriteOp::PutMany { .. } => Opcode::PutMany,
            WriteOp::DeleteMany { .. } => Opcode::DeleteMany,
            WriteOp::Append { .. } => Opcode::Append,
            WriteOp::Flush => Opcode::Flush,
            WriteOp::Timed { op, .. } => op.opcode(),
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            WriteOp::Put { key, value } => {
                put_blob(out, key);
                put_blob(out, value);
            }
            WriteOp::Delete { key } => put_blob(out, key),
            WriteOp::CompareAndSet { key, expected, value } => {
                put_blob(out, key);
                put_option(out, expected, put_blob);
                put_blob(out, value);
            }
            WriteOp::Increment { key, delta } => {
                put_blob(out, key);
                put_i64(out, delta);
            }
            WriteOp::Set { key, value, condition, get } => {
                put_blob(out, key);
                condition.encode(out);
                put_bool(out, get);
                put_blob(out, value);
            }
            WriteOp::Remove { key, expected, get } => {
                put_blob(out, key);
                put_option(out, expected, put_blob);
                put_bool(out, get);
            }
            WriteOp::PutMany { pairs: items } | WriteOp::DeleteMany { keys: items } => {
                items.encode(out);
            }
            WriteOp::Append { key, value, bytes_max } => {
                put_blob(out, key);
                put_u32(out, bytes_max);
                put_blob(out, value);
            }
            WriteOp::Flush => {}
            WriteOp::Timed { stamp, op } => {
                put_u64(out, stamp);
                op.encode(out);
            }
        }
    }

    /// Reads an operation that has no timestamp.
    #[inline(always)]
    pub(crate) fn read(opcode: Opcode, reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let expected = |reader: &mut Reader<'a>| {
            reader.option("expected value", |reader| reader.blob("expected value"))
        };
        Ok(match opcode {
            Opcode::Put => WriteOp::Put { key: reader.blob("key")?, value: reader.blob("value")? },
            Opcode::Delete => WriteOp::Delete { key: reader.blob("key")? },
            Opcode::CompareAndSet => WriteOp::CompareAndSet {
                key: reader.blob("key")?,
                expected: expected(reader)?,
                value: reader.blob("value")?,
            },
            Opcode::Increment => {
                WriteOp::Increment { key: reader.blob("key")?, delta: reader.i64("delta")? }
            }
            Opcode::Set => WriteOp::Set {
                key: reader.blob("key")?,
                condition: Condition::read(reader)?,
                get: reader.bool("whether the old value is wanted")?,
                value: reader.blob("value")?,
            },
            Opcode::Remove => WriteOp::Remove {
                key: reader.blob("key")?,
                expected: expected(reader)?,
                get: reader.bool("whether the old value is wanted")?,
            },
            Opcode::PutMany => WriteOp::PutMany { pairs: read_pairs(reader)? },
            Opcode::DeleteMany => WriteOp::DeleteMany { keys: Blobs::read(reader)? },
            Opcode::Append => WriteOp::Append {
                key: reader.blob("key")?,
                bytes_max: reader.u32("longest value")?,
                value: reader.blob("value")?,
            },
            Opcode::Flush => WriteOp::Flush,
            Opcode::OpenSession
            | Opcode::TimedSet
            | Opcode::Expire
            | Opcode::RemoveExpired
            | Opcode::Transaction
            | Opcode::SetUser
            | Opcode::DeleteUsers
            | Opcode::GrantLease
            | Opcode::EndLeases
            | Opcode::EtcdTxn
            | Opcode::Compact
            | Opcode::Script
            | Opcode::ChangeAuth
            | Opcode::Redis
            | Opcode::RedisTransaction
            | Opcode::RedisScript
            | Opcode::LeveledTransaction
            | Opcode::LeveledScript
            | Opcode::RemoveDue
            | Opcode::ShiftTime
            | Opcode::ShiftGuess
            | Opcode::Evict
            | Opcode::ChangeFunctions
            | Opcode::ChangeIndex
            | Opcode::Configure
            | Opcode::ProtectQueues
            | Opcode::SettleHolds
            | Opcode::ReturnPop
            | Opcode::ReleaseHolds
            | Opcode::SettleDeliveries
            | Opcode::DecideDeliveries
            | Opcode::Unpark
            | Opcode::Load => return Err(Malformed("command kind")),
        })
    }
}

impl Ops<'_> {
    /// The oldest feature level whose nodes know the leases that it attaches keys to.
    pub(crate) fn level_of_leases(&self) -> FeatureLevel {
        let mut level = FIRST_LEVEL;
        self.for_each_step(|step| {
            step.op.for_each_key(|used| match used.lease {
                Some(id) if is_negative(id) => level = LARGE_LEVEL,
                Some(_) => level = level.max(USERS_LEVEL),
                None => {}
            });
        });
        level
    }
}

impl<'a> Condition<'a> {
    pub fn holds(&self, current: Option<&[u8]>) -> bool {
        match *self {
            Condition::Always => true,
            Condition::Absent => current.is_none(),
            Condition::Present => current.is_some(),
            Condition::Equals(value) => current == Some(value),
        }
    }

    /// The length of the value in the condition, in bytes.
    pub(crate) fn value_bytes(&self) -> usize {
        match self {
            Condition::Equals(value) => value.len(),
            Condition::Always | Condition::Absent | Condition::Present => 0,
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            Condition::Always => put_u8(out, ALWAYS),
            Condition::Absent => put_u8(out, ABSENT),
            Condition::Present => put_u8(out, PRESENT),
            Condition::Equals(value) => {
                put_u8(out, EQUALS);
                put_blob(out, value);
            }
        }
    }

    pub(crate) fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(match reader.u8("condition")? {
            ALWAYS => Condition::Always,
            ABSENT => Condition::Absent,
            PRESENT => Condition::Present,
            EQUALS => Condition::Equals(reader.blob("expected value")?),
            _ => return Err(Malformed("condition")),
        })
    }
}

impl<'a> Command<'a> {
    /// The opcode, the session and sequence number if there is a session, the timestamp of a timed
    /// command, and then the fields.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let (request, op) = match self {
            Command::OpenSession => return put_u8(out, Opcode::OpenSession as u8),
            Command::Users(change) => {
                put_u8(out, change.opcode() as u8);
                return change.encode(out);
            }
            Command::Lease(change) => {
                put_u8(out, change.opcode() as u8);
                return change.encode(out);
            }
            Command::Txn(txn) => {
                put_u8(out, Opcode::EtcdTxn as u8);
                return txn.encode(out);
            }
            Command::Compact { revision } => {
                put_u8(out, Opcode::Compact as u8);
                return put_u64(out, *revision);
            }
            Command::Write { request, op } => (request, op),
        };
        let first = op.opcode() as u8 | if op.names_lease() { NAMES_LEASE } else { 0 };
        match request {
            None => put_u8(out, first),
            Some(RequestId { session, sequence }) => {
                put_u8(out, first | OF_SESSION);
                put_u64(out, *session);
                put_u64(out, *sequence);
            }
        }
        op.encode(out);
    }

    /// Nodes below level 6 cannot decode such a command. They can decode a transaction of etcd's and the
    /// end of a lease, and find no such lease.
    fn names_negative_lease(&self) -> bool {
        match self {
            Command::Lease(LeaseChange::Grant { id, .. }) => is_negative(*id),
            Command::Write { op, .. } => op.ops().level_of_leases() == LARGE_LEVEL,
            Command::OpenSession
            | Command::Users(_)
            | Command::Lease(LeaseChange::End(_))
            | Command::Txn(_)
            | Command::Compact { .. } => false,
        }
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.encode(&mut out);
        out
    }

    /// Whether the bytes are something that a log entry may hold.
    pub fn check_form(bytes: &[u8]) -> Result<(), Malformed> {
        match EntryKind::of(bytes) {
            EntryKind::Command => Command::decode(bytes).map(drop),
            EntryKind::Envelope => Envelope::check_form(bytes),
            EntryKind::Eviction => Eviction::decode(bytes).map(drop),
            EntryKind::Functions => FunctionsChange::decode(bytes).map(drop),
            EntryKind::Index => crate::IndexChange::decode(bytes).map(drop),
            EntryKind::Load => Load::decode(bytes).map(drop),
            EntryKind::Queues => QueuesChange::decode(bytes).map(drop),
            EntryKind::RemoveDue => RemoveDue::decode(bytes).map(drop),
            EntryKind::Settings => crate::SettingChange::of_entry(bytes).map(drop),
            EntryKind::TimeShift => TimeShift::decode(bytes).map(drop),
        }
    }

    pub fn decode(bytes: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes);
        let command = Self::read(&mut reader)?;
        reader.finish("command: bytes after its end")?;
        Ok(command)
    }

    #[inline(always)]
    fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let first = reader.u8("command kind")?;
        let opcode = Opcode::of(&[first]).ok_or(Malformed("command kind"))?;
        let mut request = || (first & OF_SESSION != 0).then(|| RequestId::read(reader)).transpose();
        let (request, op) = match opcode.traits().family {
            Family::Write => (request()?, WriteOp::read(opcode, reader)?),
            Family::TimedWrite => {
                let (request, stamp) = (request()?, reader.u64("stamp")?);
                (request, WriteOp::Timed { stamp, op: TimedOp::read(opcode, reader)? })
            }
            // Only writes have flags.
            _ if first != opcode as u8 => return Err(Malformed("command kind")),
            Family::Other(_) => return Err(Malformed("command kind: it has a type of its own")),
            Family::OpenSession => return Ok(Command::OpenSession),
            Family::Users => return UsersChange::read(opcode, reader).map(Command::Users),
            Family::Lease => return LeaseChange::read(opcode, reader).map(Command::Lease),
            Family::EtcdTxn => return EtcdTxn::read(reader).map(Command::Txn),
            Family::Compact => return Ok(Command::Compact { revision: reader.u64("revision")? }),
        };
        if op.opcode() != opcode {
            return Err(Malformed("command kind: the level of its steps"));
        }
        if op.names_lease() != (first & NAMES_LEASE != 0) {
            return Err(Malformed("command kind: whether it names a lease"));
        }
        Ok(Command::Write { request, op })
    }
}

fn read_pairs<'a>(reader: &mut Reader<'a>) -> Result<Blobs<'a>, Malformed> {
    let pairs = Some(Blobs::read(reader)?).filter(|it| it.count().is_multiple_of(2));
    pairs.ok_or(Malformed("number of keys: the last one has no value"))
}

/// What the bytes of a command tell without being decoded.
impl<'a> Command<'a> {
    /// The key of a command that has exactly one. Does not look at the bytes after the key.
    #[inline]
    pub fn key(bytes: &'a [u8]) -> Option<&'a [u8]> {
        Traits::of(bytes).filter(|traits| traits.keys == Keys::One)?;
        let at = stamp_at(bytes).map_or(head_bytes(bytes[0]), |stamp| stamp.end);
        Reader::new(bytes.get(at..)?).blob("key").ok()
    }

    /// Whether commands of this kind may cost much more than their length suggests ([`Command::needs`]).
    pub fn may_be_heavy(bytes: &[u8]) -> bool {
        Traits::of(bytes).is_some_and(|traits| traits.cost == Cost::ByState)
    }

    pub fn opens_session(bytes: &[u8]) -> bool {
        bytes.first() == Some(&(Opcode::OpenSession as u8))
    }

    /// Whether it removes expired keys.
    pub fn removes_expired(bytes: &[u8]) -> bool {
        matches!(Opcode::of(bytes), Some(Opcode::RemoveExpired | Opcode::RemoveDue))
    }

    /// Whether it may use collections or databases.
    pub fn needs_collections(bytes: &[u8]) -> bool {
        Self::level(bytes) >= crate::COLLECTIONS_LEVEL
    }

    /// The oldest version of the protocol whose nodes can apply it.
    pub fn level(bytes: &[u8]) -> FeatureLevel {
        let Some(first) = bytes.first() else { return FIRST_LEVEL };
        if *first == Opcode::EtcdTxn as u8
            && bytes[1..].starts_with(&EtcdTxn::UNLIMITED.to_be_bytes())
        {
            return LARGE_LEVEL;
        }
        if EntryKind::of(bytes) == EntryKind::Load {
            return Load::level(bytes);
        } else if EntryKind::of(bytes) == EntryKind::Index {
            return crate::IndexChange::level(bytes);
        }
        let Some(Traits { level: of_opcode, family, .. }) = Traits::of(bytes) else {
            let least = if Envelope::is_dated(bytes) { crate::LEVEL_9 } else { LEVEL_8 };
            let of_envelope = |it: Envelope<'_>| Command::level(it.command).max(least);
            let envelope =
                Envelope::of(bytes).filter(|it| EntryKind::of(it.command) != EntryKind::Envelope);
            return envelope.map_or(NEWEST_LEVEL, of_envelope);
        };
        if of_opcode >= COLLECTIONS_LEVEL {
            return of_opcode.max(level_of_logged_commands(bytes));
        }
        if family == Family::Users
            && let Ok(Command::Users(change)) = Command::decode(bytes)
            && let Some(level) = change.level_of_rules()
        {
            return level;
        }
        let of_flags = if first & NAMES_LEASE != 0 { USERS_LEVEL } else { FIRST_LEVEL };
        let may_name_lease = of_flags == USERS_LEVEL || *first == Opcode::GrantLease as u8;
        if may_name_lease && Command::decode(bytes).is_ok_and(|it| it.names_negative_lease()) {
            return LARGE_LEVEL;
        }
        of_opcode.max(of_flags)
    }

    /// Whether it changes users.
    pub fn changes_users(bytes: &[u8]) -> bool {
        Traits::of(bytes).is_some_and(|traits| traits.family == Family::Users)
    }

    /// Whether it grants or ends leases.
    pub fn changes_leases(bytes: &[u8]) -> bool {
        Traits::of(bytes).is_some_and(|traits| traits.family == Family::Lease)
    }

    /// Whether it needs the versions of keys.
    pub fn needs_versions(bytes: &[u8]) -> bool {
        Traits::of(bytes).is_some_and(|traits| match traits.family {
            Family::EtcdTxn | Family::Compact | Family::Other(EntryKind::Load) => true,
            Family::OpenSession
            | Family::Write
            | Family::TimedWrite
            | Family::Users
            | Family::Other(_)
            | Family::Lease => false,
        })
    }

    /// The command for a `TxnRequest` of etcd's. If its answer would be longer than `answer_bytes_max`,
    /// nothing is done.
    pub fn txn_bytes(request: &[u8], answer_bytes_max: u32) -> Vec<u8> {
        Command::Txn(EtcdTxn { answer_bytes_max, request }).to_bytes()
    }

    /// Writes the time, in milliseconds of Unix time, into a command that needs it.
    pub fn stamp(bytes: &mut Bytes, now_ms: u64) {
        let Some(at) = stamp_at(bytes) else { return };
        if bytes.len() >= at.end {
            bytes.make_mut()[at].copy_from_slice(&now_ms.to_be_bytes());
        }
    }

    pub fn stamp_in(bytes: &[u8]) -> Option<u64> {
        Reader::new(bytes.get(stamp_at(bytes)?)?).u64("stamp").ok()
    }

    pub(crate) fn stamp_in_place(bytes: &mut [u8], stamp: u64) {
        if let Some(place) = stamp_at(bytes).and_then(|at| bytes.get_mut(at)) {
            place.copy_from_slice(&stamp.to_be_bytes());
        }
    }
}

/// The highest level among the Redis commands in an entry, or 0 if its opcode tells that level.
fn level_of_logged_commands(command: &[u8]) -> FeatureLevel {
    let opcode = Opcode::of(command);
    if opcode == Some(Opcode::Redis) {
        // The database and the kind of the operation come first. Kind 0 is a command.
        let fields = stamp_at(command).and_then(|stamp| command.get(stamp.end..));
        match fields {
            Some([db, ..]) if usize::from(*db) >= USUAL_DATABASES => return crate::LEVEL_13,
            Some([_, 0, invocation @ ..]) => return Invocation::level_of(invocation),
            Some([_, crate::redis::PUBLISH, ..]) => return crate::LEVEL_9,
            _ => {}
        }
    } else if matches!(opcode, Some(Opcode::LeveledTransaction | Opcode::LeveledScript))
        && let Ok(Command::Write { op: WriteOp::Timed { op, .. }, .. }) = Command::decode(command)
        && let TimedOp::Transaction(transaction) = op
    {
        return transaction.steps.redis_level();
    }
    0
}

/// The length in bytes of the opcode, session and sequence number of a command with this first byte.
fn head_bytes(first: u8) -> usize {
    if first & OF_SESSION != 0 { 1 + 8 + 8 } else { 1 }
}

/// Where the timestamp of a command is, if it has one.
#[inline]
fn stamp_at(command: &[u8]) -> Option<Range<usize>> {
    Traits::of(command).filter(|traits| traits.family == Family::TimedWrite)?;
    let start = head_bytes(command[0]);
    Some(start..start + 8)
}

impl RequestId {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let session = reader.u64("session")?;
        if session == 0 {
            return Err(Malformed("session: 0 is none"));
        }
        Ok(RequestId { session, sequence: reader.u64("sequence")? })
    }
}
