//! The limits on keys, values and requests.

use crate::entry::op::{Longest, Op, Ops, Step};
use crate::etcd::{ETCD_ANSWER_BYTES_MAX, EtcdError, check_range, check_txn};
use crate::{
    Command, EntryKind, Failure, FailureCode, FunctionsChange, IndexChange, LeaseRequest, Load,
    QueuesChange, Range, ReadOp, Request, STEPS_MAX, Transaction, WATCHED_KEYS_MAX, WriteOp,
};

/// The limit of a key in etcd's API and below feature level 8, in bytes, unless a flag sets one.
pub const KEY_BYTES_MAX: usize = 4 * 1024;
/// The limit of a value in those cases. etcd accepts requests of this size.
pub const VALUE_BYTES_MAX: usize = 1536 * 1024;

/// Largest key and value that a node accepts. All nodes of a cluster should have the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Limits {
    /// In bytes.
    pub key_bytes_max: u32,
    /// In bytes.
    pub value_bytes_max: u32,
}

impl Default for Limits {
    fn default() -> Self {
        Limits { key_bytes_max: KEY_BYTES_MAX as u32, value_bytes_max: VALUE_BYTES_MAX as u32 }
    }
}

/// The most keys of one read.
pub const READ_KEYS_MAX: usize = 1024;

/// The least capacity of an answer with several keys or values, in bytes, however low their limits are.
const ANSWER_BYTES_MIN: usize = 32 * 1024;

/// What a command and its frame may have besides keys and values, in bytes.
const COMMAND_OVERHEAD_BYTES: usize = 1024;

/// The least capacity of a command, in bytes, however low the limits are. A status, an error message,
/// and a typed line with a length before each word must fit.
const COMMAND_BYTES_MIN: usize = 72 * 1024;

/// Bytes of a key and its value in an answer besides their own.
const PAIR_BYTES: usize = 16;

/// Whether a request may have any number of steps and keys. Those of etcd's API and of the client
/// library may not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Counts {
    Limited,
    Unlimited,
}

impl Counts {
    fn check(self, what: &str, number: usize, limit: usize) -> Result<(), Failure> {
        if self == Counts::Unlimited { Ok(()) } else { few(what, number, limit) }
    }
}

impl Limits {
    /// These limits as far as nearly all requests need them. Buffers, pages and estimates are sized by
    /// these, and larger requests borrow free memory.
    #[inline]
    pub fn ordinary(&self) -> Limits {
        Limits {
            key_bytes_max: self.key_bytes_max.min(KEY_BYTES_MAX as u32),
            value_bytes_max: self.value_bytes_max.min(VALUE_BYTES_MAX as u32),
        }
    }

    /// Keys and values that one answer may have in all, in bytes: it has to fit into a frame between
    /// nodes.
    pub fn answer_bytes_max(&self) -> usize {
        let longest = self.value_bytes_max as usize + self.key_bytes_max as usize;
        (longest + PAIR_BYTES).max(ANSWER_BYTES_MIN)
    }

    /// The longest command, in bytes: a compare-and-set of the longest key and two of the longest
    /// values.
    pub fn command_bytes_max(&self) -> usize {
        let values = (self.value_bytes_max as usize).saturating_mul(2);
        let longest = values.saturating_add(self.key_bytes_max as usize);
        longest.saturating_add(COMMAND_OVERHEAD_BYTES).max(COMMAND_BYTES_MIN)
    }

    /// Refuses what a node with these limits would have to store, but would not accept itself. It does
    /// not check the limits on answers, as each node may have its own.
    pub fn check_lengths(
        &self,
        command: &Command<'_>,
        command_bytes: usize,
    ) -> Result<(), Failure> {
        let (key_bytes, value_bytes) = match command {
            Command::Write { op, .. } => {
                let longest = op.ops().longest();
                (longest.key_bytes, longest.value_bytes)
            }
            Command::Txn(txn) => txn.longest(),
            Command::OpenSession
            | Command::Users(_)
            | Command::Lease(_)
            | Command::Compact { .. } => (0, 0),
        };
        within("key", key_bytes, self.key_bytes_max)?;
        within("value", value_bytes, self.value_bytes_max)?;
        let limit = u32::try_from(self.command_bytes_max()).unwrap_or(u32::MAX);
        within("command", command_bytes, limit)
    }

    /// Refuses a request whose key or value is too long, or whose command cannot be read.
    pub fn check(&self, request: &Request) -> Result<(), Failure> {
        self.check_with(request, Counts::Limited)
    }

    pub fn check_with(&self, request: &Request, counts: Counts) -> Result<(), Failure> {
        match request {
            Request::Lease(LeaseRequest::KeepAlive { ids }) => {
                few("leases", ids.len(), READ_KEYS_MAX)
            }
            Request::Get { key } => within("key", key.len(), self.key_bytes_max),
            Request::Write { command } => match EntryKind::of(command) {
                EntryKind::Load => self.decode_load(command).map(drop),
                EntryKind::Functions => self.check_functions(command),
                EntryKind::Index => self.decode_index_change(command).map(drop),
                EntryKind::Queues => self.check_queues(command),
                // No client may send the other kinds, and decoding refuses them.
                EntryKind::Command
                | EntryKind::Settings
                | EntryKind::Envelope
                | EntryKind::Eviction
                | EntryKind::RemoveDue
                | EntryKind::TimeShift => self.decode_with(command, counts).map(drop),
            },
            Request::Read(op) => self.check_read(&op.step(), counts),
            Request::Digest | Request::Backup(_) | Request::Member(_) | Request::Lease(_) => Ok(()),
        }
    }

    /// Refuses a change of queues that is too long, or cannot be read.
    pub fn check_queues(&self, command: &[u8]) -> Result<(), Failure> {
        let change = QueuesChange::decode(command);
        let has_elements = matches!(change, Ok(QueuesChange::Return(_)));
        let bytes_max = if has_elements { self.command_bytes_max() } else { COMMAND_BYTES_MIN };
        within("command", command.len(), u32::try_from(bytes_max).unwrap_or(u32::MAX))?;
        change.map(drop).map_err(|malformed| refused(FailureCode::Malformed, malformed.to_string()))
    }

    /// Refuses a change of functions that is too long, or cannot be read.
    pub fn check_functions(&self, command: &[u8]) -> Result<(), Failure> {
        within(
            "command",
            command.len(),
            u32::try_from(self.command_bytes_max()).unwrap_or(u32::MAX),
        )?;
        let change = FunctionsChange::decode(command);
        change.map(drop).map_err(|malformed| refused(FailureCode::Malformed, malformed.to_string()))
    }

    /// Refuses a change of an index that is too long, or whose definition no node could use.
    pub fn decode_index_change(&self, command: &[u8]) -> Result<IndexChange, Failure> {
        let bytes_max = u32::try_from(self.command_bytes_max()).unwrap_or(u32::MAX);
        within("command", command.len(), bytes_max)?;
        let change = IndexChange::decode(command).map_err(|malformed| malformed.to_string());
        #[cfg(feature = "server")]
        let change = change.and_then(|it| it.added().map(|it| it.parse()).transpose().and(Ok(it)));
        change.map_err(|why| refused(FailureCode::Malformed, why))
    }

    /// The command that these bytes are, if it passes [`Limits::check`].
    pub fn decode<'a>(&self, command: &'a [u8]) -> Result<Command<'a>, Failure> {
        self.decode_with(command, Counts::Limited)
    }

    fn decode_with<'a>(&self, command: &'a [u8], counts: Counts) -> Result<Command<'a>, Failure> {
        self.decode_visiting(command, counts, |_| {})
    }

    /// Also shows each step of a write to `visit`. Every further pass would decode all steps again.
    #[inline]
    pub fn decode_visiting<'a>(
        &self,
        command: &'a [u8],
        counts: Counts,
        visit: impl FnMut(&Step<'_>),
    ) -> Result<Command<'a>, Failure> {
        let command = Command::decode(command)
            .map_err(|malformed| refused(FailureCode::Malformed, malformed.to_string()))?;
        if let Command::Write { request, op } = &command {
            // A log may contain it, so only this check refuses it.
            if request.is_some_and(|request| request.sequence == 0) {
                let what = "sequence: 0 is none, the first one is 1".to_string();
                return Err(refused(FailureCode::Malformed, what));
            }
            self.check_write(op, counts, visit)?;
        }
        if let Command::Txn(txn) = &command {
            let (key_bytes, value_bytes) = txn.longest();
            within("key", key_bytes, self.key_bytes_max)?;
            within("value", value_bytes, self.value_bytes_max)?;
            if !txn.is_unlimited() {
                few("bytes of answers", txn.answer_bytes_max as usize, ETCD_ANSWER_BYTES_MAX)?;
            }
            check_txn(txn.request).map_err(refused_by_etcd)?;
        }
        Ok(command)
    }

    /// The step of a load that these bytes are, if it passes [`Limits::check`].
    pub fn decode_load<'a>(&self, command: &'a [u8]) -> Result<Load<'a>, Failure> {
        let load = Load::decode(command)
            .map_err(|malformed| refused(FailureCode::Malformed, malformed.to_string()))?;
        load.longest_put().map_or(Ok(()), |put| self.check_lengths(&put, command.len()))?;
        Ok(load)
    }

    pub fn check_key(&self, bytes: usize) -> Result<(), Failure> {
        within("key", bytes, self.key_bytes_max)
    }

    /// For an argument of a command, which may be a key or a value.
    pub fn check_value(&self, bytes: usize) -> Result<(), Failure> {
        within("value", bytes, self.value_bytes_max.max(self.key_bytes_max))
    }

    #[inline]
    fn check_write(
        &self,
        op: &WriteOp<'_>,
        counts: Counts,
        mut visit: impl FnMut(&Step<'_>),
    ) -> Result<(), Failure> {
        let ops = op.ops();
        let (mut longest, mut reads) = (Longest::default(), Ok(()));
        ops.for_each_step(|step| {
            longest.include(step.op.longest());
            if step.op.is_read() && reads.is_ok() {
                reads = self.check_read(step, counts);
            }
            visit(step);
        });
        within("key", longest.key_bytes, self.key_bytes_max)?;
        within("value", longest.value_bytes, self.value_bytes_max)?;
        match ops {
            Ops::One(Step { op: Op::RemoveExpired { .. }, .. }) => {
                let what = "only a leader removes keys because their time has come".to_string();
                Err(refused(FailureCode::Malformed, what))
            }
            Ops::One(_) => Ok(()),
            Ops::Transaction(transaction) => {
                self.check_transaction(&transaction, counts).and(reads)
            }
        }
    }

    fn check_transaction(
        &self,
        transaction: &Transaction<'_>,
        counts: Counts,
    ) -> Result<(), Failure> {
        let Transaction { watched, answer_bytes_max, steps, reply } = transaction;
        counts.check("watched keys", watched.count(), WATCHED_KEYS_MAX)?;
        counts.check("steps of a transaction", steps.count(), STEPS_MAX)?;
        // Where requests may be large, the entry's allowance bounds the answers of the steps.
        counts.check("bytes of answers", *answer_bytes_max as usize, self.answer_bytes_max())?;
        few("bytes of answers", reply.map_or(0, <[u8]>::len), self.answer_bytes_max())
    }

    /// Passes any step that is not a typed read.
    fn check_read(&self, step: &Step<'_>, counts: Counts) -> Result<(), Failure> {
        let Op::Read(op, _) = step.op else { return Ok(()) };
        if let ReadOp::Range(Range { partial: true, keys_max: 0, .. }) = op {
            let what = "range: a partial answer that looks at 0 keys never comes to an end";
            return Err(refused(FailureCode::Malformed, what.to_string()));
        }
        if let ReadOp::Etcd(request) = op {
            check_range(request).map_err(refused_by_etcd)?;
        }
        counts.check("keys", op.keys(), READ_KEYS_MAX)?;
        within("key", op.limited_key_bytes(), self.key_bytes_max)
    }
}

fn few(what: &str, number: usize, limit: usize) -> Result<(), Failure> {
    if number <= limit {
        return Ok(());
    }
    let message = format!("{number} {what}, the limit is {limit}: ask for fewer");
    Err(refused(FailureCode::TooLarge, message))
}

/// Clients of etcd's API have received these errors before the request gets here.
fn refused_by_etcd(error: EtcdError) -> Failure {
    refused(FailureCode::Malformed, format!("request of etcd's: {error:?}"))
}

fn refused(code: FailureCode, message: String) -> Failure {
    Failure { code, message, leader: None }
}

#[inline]
fn within(what: &str, bytes: usize, limit: u32) -> Result<(), Failure> {
    if bytes <= limit as usize {
        return Ok(());
    }
    let flag = if what == "key" { "--key-bytes-max" } else { "--value-bytes-max" };
    let message = format!(
        "{what} of {bytes} bytes, the limit is {limit} bytes: send a shorter {what}, or raise {flag}"
    );
    Err(refused(FailureCode::TooLarge, message))
}
