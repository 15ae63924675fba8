//! Several operations as one: all of them, with nothing in between, or none (Redis's `MULTI`).
//!
//! It is one entry of the log, and carries the keys that its client has watched with the index at which
//! each was last changed. So it means the same, whichever node forwards it and however often the client
//! retries it.

use super::opcode::{Family, Keys, Opcode};
use crate::redis::level_of_db;
use crate::redis::{RedisOp, Writing};
use crate::{COLLECTIONS_LEVEL, Command, FeatureLevel, ReadOp, RequestId, TimedOp, WriteOp};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_u8, put_u32, put_u64};
use std::fmt;
use std::ops::Range;

/// The most operations in one transaction below feature level 8.
pub const STEPS_MAX: usize = 16 * 1024;
/// The most keys that one client may watch below feature level 8.
pub const WATCHED_KEYS_MAX: usize = 1024;

/// The least bytes of each step in the answer.
pub const STEP_ANSWER_BYTES: usize = 16;

/// The initial capacity of collected steps. A few short ones need no more.
const STEPS_CAPACITY_BYTES: usize = 256;

/// The kind of a step that reads. Steps that write have the kinds of commands.
const READ: u8 = 128;

/// Decoding checks the parts, so iterating cannot fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Transaction<'a> {
    /// If one of these keys has changed, nothing is done.
    pub watched: Watched<'a>,
    /// If the answers would be longer than this many bytes, nothing is done. The limit is in the log
    /// because all nodes must come to the same result, whatever their own configuration says.
    pub answer_bytes_max: u32,
    pub steps: Steps<'a>,
    /// A script has one. It is the answer, in place of the outcomes of the steps. So a session remembers
    /// what the script has replied. Not all releases know it.
    pub reply: Option<&'a [u8]>,
}

/// Keys, each with the index of the last entry that changed it. A key that does not exist has 0, or a
/// version that says since when it is missing (`store/creations.rs`).
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Watched<'a> {
    count: u32,
    bytes: &'a [u8],
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Steps<'a> {
    count: u32,
    bytes: &'a [u8],
    /// One of them gives a lease to a key.
    names_lease: bool,
    /// See [`Steps::redis_level`].
    redis_level: FeatureLevel,
}

/// One operation of a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TransactionStep<'a> {
    /// An operation without a stamp.
    Write(WriteOp<'a>),
    /// An operation that uses the stamp of the whole transaction. It cannot be a transaction itself.
    Timed(TimedOp<'a>),
    Read(ReadOp),
}

/// Watched keys that are being collected.
#[derive(Debug, Clone, Default)]
pub struct WatchedBuffer {
    count: u32,
    bytes: Vec<u8>,
}

/// Steps that are being collected.
#[derive(Debug, Clone, Default)]
pub struct StepBuffer {
    count: u32,
    bytes: Vec<u8>,
    names_lease: bool,
    redis_level: FeatureLevel,
}

/// The end of a [`StepBuffer`] at some time.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct StepMark {
    count: u32,
    bytes: usize,
    names_lease: bool,
    redis_level: FeatureLevel,
}

/// A decoded transaction without its bytes. Decoding checks every step, so an entry that takes many
/// turns would take quadratic time if each turn decoded it again.
#[derive(Debug)]
pub(crate) struct Outline {
    request: Option<RequestId>,
    stamp: u64,
    /// All its bytes are empty. The ranges say where they are in the entry.
    transaction: Transaction<'static>,
    watched: Range<usize>,
    steps: Range<usize>,
    reply: Option<Range<usize>>,
}

impl Outline {
    /// `None` unless the command, which was decoded from `entry`, is a transaction.
    pub fn of(command: &Command<'_>, entry: &[u8]) -> Option<Box<Self>> {
        let Command::Write { request, op: WriteOp::Timed { stamp, op: TimedOp::Transaction(it) } } =
            *command
        else {
            return None;
        };
        let range = |part: &[u8]| {
            let start = part.as_ptr().addr() - entry.as_ptr().addr();
            start..start + part.len()
        };
        let Steps { count, names_lease, redis_level, .. } = it.steps;
        let transaction = Transaction {
            watched: Watched { count: it.watched.count, bytes: &[] },
            answer_bytes_max: it.answer_bytes_max,
            steps: Steps { count, bytes: &[], names_lease, redis_level },
            reply: None,
        };
        let (watched, steps) = (range(it.watched.bytes), range(it.steps.bytes));
        let reply = it.reply.map(range);
        Some(Box::new(Outline { request, stamp, transaction, watched, steps, reply }))
    }

    pub fn command<'a>(&self, entry: &'a [u8]) -> Command<'a> {
        let mut transaction: Transaction<'a> = self.transaction;
        transaction.watched.bytes = &entry[self.watched.clone()];
        transaction.steps.bytes = &entry[self.steps.clone()];
        transaction.reply = self.reply.clone().map(|range| &entry[range]);
        let op = WriteOp::Timed { stamp: self.stamp, op: TimedOp::Transaction(transaction) };
        Command::Write { request: self.request, op }
    }
}

impl<'a> Transaction<'a> {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_u32(out, self.watched.count);
        out.extend_from_slice(self.watched.bytes);
        put_u32(out, self.answer_bytes_max);
        put_u32(out, self.steps.count);
        out.extend_from_slice(self.steps.bytes);
        if let Some(reply) = self.reply {
            put_blob(out, reply);
        }
    }

    pub(crate) fn read(reader: &mut Reader<'a>, has_reply: bool) -> Result<Self, Malformed> {
        Ok(Transaction {
            watched: Watched::read(reader)?,
            answer_bytes_max: reader.u32("longest answer")?,
            steps: Steps::read(reader)?,
            reply: has_reply.then(|| reader.blob("reply")).transpose()?,
        })
    }
}

impl<'a> Watched<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let count = reader.u32("number of watched keys")?;
        let whole = reader.rest();
        for _ in 0..count {
            watched(reader)?;
        }
        let bytes = &whole[..whole.len() - reader.rest().len()];
        Ok(Watched { count, bytes })
    }

    pub fn count(&self) -> usize {
        self.count as usize
    }

    pub fn iter(&self) -> impl Iterator<Item = (&'a [u8], Index)> + use<'a> {
        let mut reader = Reader::new(self.bytes);
        std::iter::from_fn(move || watched(&mut reader).ok())
    }
}

fn watched<'a>(reader: &mut Reader<'a>) -> Result<(&'a [u8], Index), Malformed> {
    Ok((reader.blob("watched key")?, reader.u64("index of a watched key")?))
}

impl<'a> Steps<'a> {
    fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let count = reader.u32("number of steps")?;
        let whole = reader.rest();
        let (mut names_lease, mut redis_level) = (false, 0);
        for _ in 0..count {
            let step = TransactionStep::read(reader)?;
            names_lease |= step.names_lease();
            redis_level = redis_level.max(step.redis_level());
        }
        let bytes = &whole[..whole.len() - reader.rest().len()];
        Ok(Steps { count, bytes, names_lease, redis_level })
    }

    pub(crate) fn names_lease(&self) -> bool {
        self.names_lease
    }

    pub fn count(&self) -> usize {
        self.count as usize
    }

    /// The length of their encoding.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub fn needs_collections(&self) -> bool {
        self.redis_level >= COLLECTIONS_LEVEL
    }

    /// The highest level of the steps that use collections or databases; 0 if there is no such step.
    pub fn redis_level(&self) -> FeatureLevel {
        self.redis_level
    }

    /// The step whose encoding begins at this byte, and where it ends.
    pub(crate) fn at(&self, start: usize) -> Option<(TransactionStep<'a>, usize)> {
        let mut reader = Reader::new(&self.bytes[start..]);
        let step = TransactionStep::read(&mut reader).ok()?;
        Some((step, self.bytes.len() - reader.rest().len()))
    }

    /// The bytes of each step.
    pub fn encodings(self) -> impl Iterator<Item = &'a [u8]> {
        let mut end = 0;
        std::iter::from_fn(move || {
            let start = end;
            end = self.at(start).map_or(start, |(_, end)| end);
            (end > start).then(|| &self.bytes[start..end])
        })
    }

    pub fn iter(&self) -> impl Iterator<Item = TransactionStep<'a>> + use<'a> {
        let mut reader = Reader::new(self.bytes);
        std::iter::from_fn(move || TransactionStep::read(&mut reader).ok())
    }
}

impl<'a> From<WriteOp<'a>> for TransactionStep<'a> {
    fn from(op: WriteOp<'a>) -> Self {
        match op {
            WriteOp::Timed { op, .. } => TransactionStep::Timed(op),
            op => TransactionStep::Write(op),
        }
    }
}

impl<'a> TransactionStep<'a> {
    fn names_lease(&self) -> bool {
        matches!(self, TransactionStep::Timed(op) if op.names_lease())
    }

    /// See [`Steps::redis_level`].
    pub fn redis_level(&self) -> FeatureLevel {
        match self {
            TransactionStep::Timed(TimedOp::Redis(op)) => level_of_db(op.db).max(match op.what {
                Writing::Command(invocation) => invocation.level,
                Writing::Op(_) | Writing::Watch { .. } | Writing::FlushAll => COLLECTIONS_LEVEL,
                Writing::Publish { .. } => crate::LEVEL_9,
            }),
            TransactionStep::Read(op) => op.redis_level(),
            TransactionStep::Write(_) | TransactionStep::Timed(_) => 0,
        }
    }

    fn without_old_value(mut self) -> Self {
        if let TransactionStep::Write(WriteOp::Set { get, .. } | WriteOp::Remove { get, .. })
        | TransactionStep::Timed(TimedOp::Set { get, .. } | TimedOp::Expire { get, .. }) =
            &mut self
        {
            *get = false;
        }
        self
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            TransactionStep::Write(op) => {
                put_u8(out, op.opcode() as u8);
                op.encode(out);
            }
            TransactionStep::Timed(op) => {
                put_u8(out, op.opcode() as u8);
                op.encode(out);
            }
            TransactionStep::Read(op) => {
                put_u8(out, READ);
                op.encode(out);
            }
        }
    }

    pub fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        const REFUSED: Malformed = Malformed("kind of a step");
        let first = reader.u8("kind of a step")?;
        if first == READ {
            let op = ReadOp::read(reader)?;
            return op.may_be_step().then_some(TransactionStep::Read(op)).ok_or(REFUSED);
        }
        let opcode = Opcode::from_byte(first).ok_or(REFUSED)?;
        match opcode.traits().family {
            Family::Write => WriteOp::read(opcode, reader).map(TransactionStep::Write),
            // A nested transaction is refused before it is read, so that decoding never recurses.
            Family::TimedWrite if opcode.traits().keys == Keys::One || opcode == Opcode::Redis => {
                TimedOp::read(opcode, reader).map(TransactionStep::Timed)
            }
            Family::TimedWrite
            | Family::OpenSession
            | Family::Users
            | Family::Lease
            | Family::EtcdTxn
            | Family::Compact
            | Family::Other(_) => Err(REFUSED),
        }
    }
}

impl ReadOp {
    /// Whether a transaction may contain this read.
    pub fn may_be_step(&self) -> bool {
        match self {
            ReadOp::Values(_)
            | ReadOp::Lengths(_)
            | ReadOp::Range(_)
            | ReadOp::RandomKey
            | ReadOp::Expiry(_)
            | ReadOp::Versions(_)
            | ReadOp::Digest => true,
            ReadOp::Redis(_) => !self.is_page() && self.index_read().is_none(),
            ReadOp::Stat(_) | ReadOp::Etcd(_) => false,
        }
    }
}

impl WatchedBuffer {
    pub fn push(&mut self, key: &[u8], modified: Index) {
        self.bytes.reserve(size_of::<u32>() + key.len() + size_of::<Index>());
        put_blob(&mut self.bytes, key);
        put_u64(&mut self.bytes, modified);
        self.count += 1;
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.watched().iter().any(|(watched, _)| watched == key)
    }

    pub fn watched(&self) -> Watched<'_> {
        Watched { count: self.count, bytes: &self.bytes }
    }

    /// Length of the encoding, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }
}

impl StepBuffer {
    pub fn push(&mut self, step: &TransactionStep<'_>) {
        if self.count == 0 {
            self.bytes.reserve(STEPS_CAPACITY_BYTES);
        }
        step.encode(&mut self.bytes);
        self.names_lease |= step.names_lease();
        self.redis_level = self.redis_level.max(step.redis_level());
        self.count += 1;
    }

    /// Adds what a script has to log for a step that it has executed: no reads, and no wish for the old
    /// value, which would only count towards the limit of the entry's answer.
    pub fn push_writes_of(&mut self, step: TransactionStep<'_>) {
        match step {
            TransactionStep::Timed(TimedOp::Transaction(transaction)) => {
                let writes = transaction.steps.iter().filter(|it| !it.step().op.is_read());
                writes.for_each(|step| self.push(&step));
            }
            TransactionStep::Timed(TimedOp::Redis(RedisOp { db, what: Writing::Op(encoded) })) => {
                let typed = RedisOp::read_typed(encoded).expect("decoding has checked it");
                let mut encoded = Vec::with_capacity(encoded.len());
                TransactionStep::from(typed).without_old_value().encode(&mut encoded);
                self.push(&RedisOp::to_write(db, Writing::Op(&encoded)).into());
            }
            step => self.push(&step.without_old_value()),
        }
    }

    /// The length of the encoding.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    /// Makes space for an encoding of this length in all.
    pub fn reserve_upto(&mut self, bytes: usize) {
        self.bytes.reserve_exact(bytes.saturating_sub(self.bytes.len()));
    }

    pub fn mark(&self) -> StepMark {
        let StepBuffer { count, ref bytes, names_lease, redis_level } = *self;
        StepMark { count, bytes: bytes.len(), names_lease, redis_level }
    }

    /// Removes the steps after the mark.
    pub fn truncate(&mut self, mark: StepMark) {
        self.bytes.truncate(mark.bytes);
        (self.count, self.names_lease) = (mark.count, mark.names_lease);
        self.redis_level = mark.redis_level;
    }

    pub fn steps(&self) -> Steps<'_> {
        let StepBuffer { count, ref bytes, names_lease, redis_level } = *self;
        Steps { count, bytes, names_lease, redis_level }
    }
}

impl fmt::Debug for Watched<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let shown = |(key, index): (&[u8], Index)| (key.escape_ascii().to_string(), index);
        f.debug_list().entries(self.iter().map(shown)).finish()
    }
}

impl fmt::Debug for Steps<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}
