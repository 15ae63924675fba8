//! The keys that a script sees: a small state machine of its own, with copies of the items. So commands
//! do in a script exactly what they do elsewhere, and nothing is changed yet.

#![warn(clippy::wildcard_enum_match_arm)]

use super::{Done, Inputs, Ran, SCRIPT_PUBLISHED_BYTES_MAX, Unapplied, WrittenItem};
use crate::kv::{
    Answer, Budget, Command, ENTRY_COPIES_BYTES_MAX, EntryMoment, Item, Outcome, Refusal, Request,
    STEPS_MAX, StepBuffer, Store, TimedOp, TransactionStep, WriteOp,
};
use crate::protocol::redis::resp::{
    Version, error_reply, put_array, put_bulk, put_integer, put_simple,
};
use crate::protocol::redis::{self, Action, Call, Edited, Local, Published, Spec};
use crate::raft::Index;
use std::collections::BTreeMap;
use std::rc::Rc;

/// No log gets so far.
const SCRATCH_INDEX: Index = 1 << 62;

/// The most keys that one script may use.
const SCRIPT_KEYS_MAX: usize = 16 * 1024;

const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";
const READ_ONLY: &str = "ERR Write commands are not allowed from read-only scripts.";
const NO_LEASE: &str = "ERR a script cannot give another lease to a key";
const NOT_READ: &str = "ERR the key was not read yet; the script runs again";

/// Where the items of the keys are.
#[derive(Debug, Clone, Copy)]
pub enum KnownKeys<'a> {
    /// The state of this node, and what will change soon.
    All { store: &'a Store, unapplied: Option<&'a Unapplied> },
    /// Only these keys are known. A script that uses others ends with [`Ran::Needs`].
    Only(&'a BTreeMap<Rc<[u8]>, Option<Item>>),
}

/// What a script asks of the node besides keys.
pub trait Host {
    /// Whether the client may send a command. The error is the reply.
    fn permit(&mut self, spec: &'static Spec, words: &[&[u8]]) -> Result<(), String>;
    /// The same for any command of the table, also one that has no [`Spec`]. A host that only implements
    /// [`Host::permit`] refuses those.
    fn permit_words(&mut self, words: &[&[u8]]) -> Result<(), String> {
        self.permit(redis::look_up(words)?, words)
    }
    /// How many clients of this node get messages of a channel.
    fn listeners(&mut self, channel: &[u8]) -> usize;
}

pub struct Scratch<'a> {
    inputs: &'a Inputs<'a>,
    known: KnownKeys<'a>,
    host: &'a mut dyn Host,
    store: &'a mut Store,
    /// Of the newest write. All are later than those of the log.
    index: Index,
    /// The keys that were seen, with the index of their last change.
    seen: BTreeMap<Rc<[u8]>, Index>,
    seen_bytes: usize,
    missing: Vec<Rc<[u8]>>,
    steps: StepBuffer,
    /// Bytes of the commands that have become steps, and of the values that were copied to append to
    /// them.
    written_bytes: usize,
    copied_bytes: usize,
    published: Vec<Published>,
    published_bytes: usize,
}

impl<'a> Scratch<'a> {
    /// `store` is empty, and will be so again.
    pub fn new(
        inputs: &'a Inputs<'a>,
        known: KnownKeys<'a>,
        host: &'a mut dyn Host,
        store: &'a mut Store,
    ) -> Self {
        Scratch {
            inputs,
            known,
            host,
            store,
            index: SCRATCH_INDEX,
            seen: BTreeMap::new(),
            seen_bytes: 0,
            missing: Vec::new(),
            written_bytes: 0,
            copied_bytes: 0,
            steps: StepBuffer::default(),
            published: Vec::new(),
            published_bytes: 0,
        }
    }

    pub fn finish(self, reply: Vec<u8>, has_failed: bool) -> Ran {
        let is_done = self.missing.is_empty() && !has_failed;
        let written = if is_done { self.written() } else { Vec::new() };
        self.store.empty_scratch(self.seen.keys().map(|key| &**key));
        if !self.missing.is_empty() {
            return Ran::Needs(self.missing);
        }
        let (steps, published) = match has_failed {
            true => Default::default(),
            false => (self.steps, self.published),
        };
        Ran::Done(Done { reply, seen: self.seen.into_iter().collect(), steps, written, published })
    }

    fn written(&self) -> Vec<WrittenItem> {
        let written = self.seen.iter().filter_map(|(key, version)| {
            let item = self.store.item(key);
            let is_written = item.map_or(*version > 0, |item| item.modified > SCRATCH_INDEX);
            is_written.then(|| (key.clone(), item.cloned()))
        });
        written.collect()
    }

    /// The reply to a command of the script, in the version of RESP that the script has chosen.
    pub fn execute(&mut self, words: &[&[u8]], version: Version) -> Vec<u8> {
        self.try_execute(words, version).unwrap_or_else(|error| error_reply(&error))
    }

    fn try_execute(&mut self, words: &[&[u8]], version: Version) -> Result<Vec<u8>, String> {
        let call = Call::new(words)?;
        self.host.permit_words(words)?;
        let action = call.action(&self.inputs.limits);
        if !call.is_allowed_in_scripts() {
            let Action::Local(Local::Error(error)) = action else {
                return Err(NOT_ALLOWED.to_owned());
            };
            return Err(error);
        }
        if matches!(&action, Action::Store { request, .. } if request.needs_collections()) {
            return Err(NOT_ALLOWED.to_owned());
        }
        // Only these keys are copied, so a command that searches for keys is not allowed in scripts.
        call.keys().try_for_each(|key| self.see(key))?;
        match action {
            Action::Store { request, format } => {
                let mut reply = Vec::new();
                format.put_answer(&self.ask(request)?, version, &mut reply);
                Ok(reply)
            }
            Action::Edit(edit) => self.edit(&edit),
            Action::Local(local) => self.answer_locally(local),
            Action::Script(_) | Action::Scan { .. } | Action::Transaction(_) => {
                Err(NOT_ALLOWED.to_owned())
            }
        }
    }

    fn answer_locally(&mut self, local: Local) -> Result<Vec<u8>, String> {
        let mut reply = Vec::new();
        match local {
            Local::Ok | Local::Select(0) => put_simple(&mut reply, "OK"),
            Local::Error(error) => return Err(error),
            Local::Ping(None) => put_simple(&mut reply, "PONG"),
            Local::Ping(Some(message)) | Local::Echo(message) => put_bulk(&mut reply, &message),
            Local::Publish { channel, message } => {
                put_integer(&mut reply, self.publish(channel, message)? as i64);
            }
            Local::Time => {
                let now_ms = self.inputs.now_ms;
                put_array(&mut reply, 2);
                put_bulk(&mut reply, (now_ms / 1000).to_string().as_bytes());
                put_bulk(&mut reply, (now_ms % 1000 * 1000).to_string().as_bytes());
            }
            // These need the client's connection or its node.
            Local::Info { .. }
            | Local::Help { .. }
            | Local::Subcommands(_)
            | Local::Select(_)
            | Local::Quit
            | Local::Reset
            | Local::Hello(_)
            | Local::Auth(_)
            | Local::Acl(_)
            | Local::Client(_)
            | Local::Scripts(_)
            | Local::ReadOnly(_)
            | Local::Wait
            | Local::Config(_)
            | Local::Commands(_)
            | Local::Word(_)
            | Local::Why
            | Local::Raft(_)
            | Local::Changes { .. }
            | Local::Subscribe(_)
            | Local::PubSub(_)
            | Local::Sentinel(_)
            | Local::Unblock { .. }
            | Local::Configure(_)
            | Local::ResetStats
            | Local::SlowLog(_)
            | Local::Role => return Err(NOT_ALLOWED.to_owned()),
        }
        Ok(reply)
    }

    /// Nobody is told before the script has taken effect.
    fn publish(&mut self, channel: Rc<[u8]>, message: Rc<[u8]>) -> Result<usize, String> {
        if !self.inputs.may_write {
            return Err(READ_ONLY.to_owned());
        }
        self.published_bytes += size_of::<Published>() + channel.len() + message.len();
        if self.published_bytes > SCRIPT_PUBLISHED_BYTES_MAX {
            return Err(format!("ERR a script may publish {SCRIPT_PUBLISHED_BYTES_MAX} bytes"));
        }
        let listeners = self.host.listeners(&channel);
        self.published.push((channel, message));
        Ok(listeners)
    }

    /// Copies the item of a key before its first use.
    fn see(&mut self, key: &[u8]) -> Result<(), String> {
        if self.seen.contains_key(key) {
            return Ok(());
        }
        let bytes_max = self.inputs.limits.command_bytes_max();
        if self.seen.len() >= SCRIPT_KEYS_MAX || self.seen_bytes + key.len() > bytes_max {
            return Err(format!(
                "ERR a script may use {SCRIPT_KEYS_MAX} keys, of {bytes_max} bytes in all"
            ));
        }
        self.seen_bytes += key.len();
        let item = match self.known {
            KnownKeys::All { store, unapplied } => {
                let newer = unapplied.and_then(|unapplied| unapplied.get(key));
                newer.cloned().unwrap_or_else(|| store.item(key).cloned())
            }
            KnownKeys::Only(items) => match items.get(key) {
                Some(item) => item.clone(),
                None => {
                    self.missing.push(key.into());
                    return Err(NOT_READ.to_owned());
                }
            },
        };
        self.seen.insert(key.into(), item.as_ref().map_or(0, |item| item.modified));
        if let Some(item) = item {
            self.store.adopt(key, item);
        }
        Ok(())
    }

    fn ask(&mut self, request: Request) -> Result<Answer, String> {
        let (index, leader) = (self.index, 0);
        Ok(match request {
            Request::Get { key } => Answer::Value { value: self.store.get(&key), index, leader },
            Request::Read(op) => {
                let mut budget = Budget::of(self.inputs.limits.answer_bytes_max());
                match op.carry_out(self.store, &mut budget, 0, self.inputs.now_ms) {
                    Ok(found) => Answer::Found { found, index, leader },
                    Err(failure) => Answer::Failed(failure),
                }
            }
            Request::Write { command } => {
                Answer::Written { outcome: self.write(&command)?, index, leader }
            }
            Request::Digest | Request::Member(_) | Request::Backup(_) | Request::Lease(_) => {
                return Err(NOT_ALLOWED.to_owned());
            }
        })
    }

    /// A command that reads first, and then writes what follows from that.
    fn edit(&mut self, edit: &redis::Edit) -> Result<Vec<u8>, String> {
        let limits = &self.inputs.limits;
        let Request::Write { command } = edit.read(limits) else {
            unreachable!("it reads in a transaction")
        };
        let Outcome::Transaction(Some(read)) = self.apply(operation(&command)?) else {
            unreachable!("it watches no key")
        };
        match edit.go_on(&read, limits)? {
            Edited::Reply(reply) => Ok(reply),
            Edited::Write { request: Request::Write { command }, reply } => {
                self.write(&command)?;
                Ok(reply)
            }
            Edited::Write { .. } => unreachable!("it writes"),
        }
    }

    /// Does it here, and notes it for the transaction.
    fn write(&mut self, command: &[u8]) -> Result<Outcome, String> {
        if !self.inputs.may_write {
            return Err(READ_ONLY.to_owned());
        }
        let op = operation(command)?;
        self.count_write(op, command.len())?;
        let outcome = self.apply(op);
        match (op, &outcome) {
            // Only the leases of its keys are known here.
            (_, Outcome::Refused(Refusal::UnknownLease)) => return Err(NO_LEASE.to_owned()),
            (_, Outcome::Refused(_) | Outcome::Transaction(None)) => {}
            (WriteOp::Timed { op: TimedOp::Transaction(transaction), .. }, _) => {
                let writes = |step: &TransactionStep<'_>| !matches!(step, TransactionStep::Read(_));
                let steps = transaction.steps.iter().filter(writes);
                steps.for_each(|step| self.steps.push(&step));
            }
            (op, _) => self.steps.push(&without_old_value(op.into())),
        }
        Ok(outcome)
    }

    /// Refuses a write that the script's entry could not hold, before it takes memory.
    fn count_write(&mut self, op: WriteOp<'_>, bytes: usize) -> Result<(), String> {
        let bytes_max = self.inputs.limits.command_bytes_max();
        if self.steps.steps().count() >= STEPS_MAX || self.written_bytes + bytes > bytes_max {
            return Err(format!(
                "ERR a script may write {STEPS_MAX} times, and {bytes_max} bytes in all"
            ));
        }
        let shared = match op {
            WriteOp::Append { key, .. } => self.store.item(key),
            WriteOp::Put { .. }
            | WriteOp::Delete { .. }
            | WriteOp::CompareAndSet { .. }
            | WriteOp::Increment { .. }
            | WriteOp::Set { .. }
            | WriteOp::Remove { .. }
            | WriteOp::PutMany { .. }
            | WriteOp::DeleteMany { .. }
            | WriteOp::Flush
            | WriteOp::Timed { .. } => None,
        };
        let shared = shared.filter(|item| item.modified < SCRATCH_INDEX);
        let copied_bytes = self.copied_bytes + shared.map_or(0, |item| item.value.len());
        if copied_bytes > ENTRY_COPIES_BYTES_MAX {
            return Err(format!(
                "ERR a script may append to values of {ENTRY_COPIES_BYTES_MAX} bytes in all"
            ));
        }
        (self.written_bytes, self.copied_bytes) = (self.written_bytes + bytes, copied_bytes);
        Ok(())
    }

    fn apply(&mut self, op: WriteOp<'_>) -> Outcome {
        self.index += 1;
        self.store.apply(op, EntryMoment { index: self.index, now_ms: self.inputs.now_ms })
    }
}

/// The script has the old value already. In the outcome of its entry, it would only count towards the
/// limit of an answer.
fn without_old_value(mut step: TransactionStep<'_>) -> TransactionStep<'_> {
    if let TransactionStep::Write(WriteOp::Set { get, .. } | WriteOp::Remove { get, .. })
    | TransactionStep::Timed(TimedOp::Set { get, .. } | TimedOp::Expire { get, .. }) = &mut step
    {
        *get = false;
    }
    step
}

fn operation(command: &[u8]) -> Result<WriteOp<'_>, String> {
    match Command::decode(command) {
        Ok(Command::Write { request: None, op }) => Ok(op),
        _ => Err(NOT_ALLOWED.to_owned()),
    }
}
