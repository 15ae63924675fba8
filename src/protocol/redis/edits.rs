//! `SETRANGE`, `SETBIT`, `INCRBYFLOAT`, `RENAME`, `RENAMENX` and `COPY` below feature level 7, where the
//! log has no operation for them.
//!
//! The client's node reads the value, and runs the command's function on a scratch store. It writes the
//! changed keys as typed operations, but only if nobody has changed them meanwhile, as a client does
//! with `WATCH`. Both steps are transactions, so nodes of every version understand them.

use super::action::{Action, Parsed, write_request};
use super::args::Args;
use crate::kv::redis::{Bounds, Invocation, Keyspace, ReadOnly, Row, Run, Writable};
use crate::kv::{
    Blobs, Cause, Command, Condition, EntryMoment, Expiry, Found, Limits, ReadOp, Request,
    RequestId, StepBuffer, StepOutcome, Store, TimedOp, Transaction, TransactionStep,
    WatchedBuffer, WriteOp,
};
use crate::raft::Index;
use std::rc::Rc;

/// The versions in the scratch store: of a key as it was read, and of one that the command has written.
const READ: Index = 1;
const WRITTEN: Index = 2;

#[derive(Debug, Clone, PartialEq)]
pub struct Edit {
    row: &'static Row,
    /// Those of an [`Invocation`].
    words: Vec<u8>,
    /// The command may use the value of the first. Of a second one, it only asks whether it exists.
    keys: Vec<Rc<[u8]>>,
}

/// The result after a key was read.
#[derive(Debug, PartialEq)]
pub enum Edited {
    /// Nothing to write: this is the reply.
    Reply(Vec<u8>),
    /// Write this. If that succeeds, send this reply.
    Write { request: Request, reply: Vec<u8> },
}

/// The handler of these commands. An error that comes before the first look at a key needs no read.
pub(super) fn edit(args: &mut Args<'_>) -> Parsed {
    let call = args.call;
    let edit = Edit {
        row: call.row.logged.expect("the state machine has its function"),
        words: Invocation::encode_words(call.row.name, call.args),
        keys: call.keys().map(Rc::from).collect(),
    };
    let reply = edit.run(&mut ReadOnly(None), args.limits);
    match String::from_utf8_lossy(&reply).trim_end().strip_prefix('-') {
        Some(error) if Cause::of_reply(&reply) != Some(Cause::WouldWrite) => Err(error.to_owned()),
        _ => Ok(Action::Edit(edit)),
    }
}

impl Edit {
    /// Bytes of memory that it keeps.
    pub fn bytes(&self) -> usize {
        size_of::<Edit>() + self.words.len() + self.keys.iter().map(|key| key.len()).sum::<usize>()
    }

    /// Returns the reply, which is the same in RESP2 and RESP3. None of the commands asks for the time.
    fn run(&self, keyspace: &mut dyn Keyspace, limits: &Limits) -> Vec<u8> {
        let invocation = Invocation::new(self.row, &self.words, limits.value_bytes_max);
        let mut run = Run::new((0, &invocation), (0, 0), keyspace, Bounds::MAX);
        run.resume(keyspace, u64::MAX).expect("it pauses only when it has used up its work")
    }

    /// The read before the write.
    pub fn read(&self, limits: &Limits) -> Request {
        let mut steps = StepBuffer::default();
        steps.push(&TransactionStep::Read(ReadOp::Versions(self.keys.clone())));
        steps.push(&TransactionStep::Read(ReadOp::Values(vec![self.keys[0].clone()])));
        steps.push(&TransactionStep::Read(ReadOp::Expiry(self.keys[0].clone())));
        transaction(&WatchedBuffer::default(), &steps, limits)
    }

    /// What follows from the read. Fails if another node has answered something else.
    pub fn go_on(&self, read: &[StepOutcome], limits: &Limits) -> Result<Edited, String> {
        if read.get(1).and_then(StepOutcome::as_reply).is_some() {
            return Err(
                "TRYAGAIN the key holds the cluster's first collection; nothing was done".into()
            );
        }
        let [
            StepOutcome::Found(Found::Versions(versions)),
            StepOutcome::Found(Found::Values(values)),
            StepOutcome::Found(Found::Expiry { stay, .. }),
        ] = read
        else {
            return Err("ERR the leader has answered something else".to_owned());
        };
        let value = values.first().and_then(|value| value.as_deref());
        let other = versions.get(1).filter(|version| **version > 0).map(|_| &b""[..]);
        let mut scratch = Store::default();
        // Both keys may be the same, so the value comes last.
        for (key, value) in self.keys.iter().zip([value, other]).rev() {
            if let Some(value) = value {
                scratch.apply(WriteOp::Put { key, value }, EntryMoment { index: READ, now_ms: 0 });
            }
        }
        let reply = self.run(&mut Writable(&mut scratch, WRITTEN), limits);
        let mut steps = StepBuffer::default();
        // The first key keeps its expiry time and its lease, and a second one gets them.
        let expiries = [Expiry::Keep, Expiry::from(stay.unwrap_or_default())];
        for (key, expiry) in self.keys.iter().zip(expiries) {
            if let Some(value) = &scratch.get(key).filter(|_| scratch.modified(key) == WRITTEN) {
                let (condition, get) = (Condition::Always, false);
                steps.push(&TransactionStep::Timed(TimedOp::Set {
                    key,
                    value,
                    condition,
                    get,
                    expiry,
                }));
            }
        }
        if value.is_some() && scratch.get(&self.keys[0]).is_none() {
            steps.push(&TransactionStep::Write(WriteOp::Delete { key: &self.keys[0] }));
        }
        if steps.steps().count() == 0 {
            return Ok(Edited::Reply(reply));
        }
        let mut watched = WatchedBuffer::default();
        for (key, version) in self.keys.iter().zip(versions) {
            watched.push(key, *version);
        }
        Ok(Edited::Write { request: transaction(&watched, &steps, limits), reply })
    }
}

/// Asks for these steps, unless a watched key has changed.
pub fn transaction(watched: &WatchedBuffer, steps: &StepBuffer, limits: &Limits) -> Request {
    transaction_once(None, watched, steps, limits)
}

/// Like `transaction`, but as a request of a session, which remembers the reply.
pub fn transaction_once(
    once: Option<(RequestId, &[u8])>,
    watched: &WatchedBuffer,
    steps: &StepBuffer,
    limits: &Limits,
) -> Request {
    let answer_bytes_max = limits.answer_bytes_max() as u32;
    let (watched, steps) = (watched.watched(), steps.steps());
    let (request, reply) = once.unzip();
    let transaction = Transaction { watched, answer_bytes_max, steps, reply };
    let op = WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(transaction) };
    write_request(&Command::Write { request, op })
}

/// `MSETNX`: one transaction that happens only if none of the keys exists.
pub(super) fn put_absent(pairs: &[&[u8]], limits: &Limits) -> Result<Request, String> {
    let mut watched = WatchedBuffer::default();
    const ABSENT: Index = 0;
    for key in pairs.iter().step_by(2) {
        if !watched.contains(key) {
            watched.push(key, ABSENT);
        }
    }
    let pairs = Blobs::to_bytes(pairs.iter().copied());
    let pairs = Blobs::new(&pairs).map_err(|malformed| format!("ERR {malformed}"))?;
    let mut steps = StepBuffer::default();
    steps.push(&TransactionStep::Write(WriteOp::PutMany { pairs }));
    Ok(transaction(&watched, &steps, limits))
}
