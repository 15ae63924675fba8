//! A second, simple implementation of what the committed log means: every version of every key, and
//! every outcome. The judge compares answers to clients with it.
//!
//! An answer names the log index at which it happened. The judge checks two things: the answer was true
//! at that index, and no answer that was given before the request began names a later index. Then the
//! log itself is an order that explains what all clients saw. This is linearizability.

use super::faults::{Counts, Fault};
use super::redis::{Job, RedisModel};
use super::revisions::{Swap, without_header};
use raftkv_kv::{
    self as kv, Answer, Command, Condition, Expiry, Found, LeaseChange, LeaseId, Outcome, Range,
    ReadOp, Refusal, Request, RequestId, SESSION_VALUE_BYTES_MAX, Stay, StepOutcome, TimeCondition,
    TimedOp, Transaction, TransactionStep, WriteOp,
};
use raftkv_raft::{Bytes, Entry, Index, Payload};
use std::collections::BTreeMap;
use std::rc::Rc;

type Value = Option<Rc<[u8]>>;

/// The state of a key from one entry on.
#[derive(Debug, Clone)]
pub struct Version {
    pub begins: Index,
    /// `None`: the key does not exist.
    pub value: Value,
    pub stay: Stay,
}

#[derive(Default)]
pub struct Model {
    /// All versions of each key, oldest first.
    versions: BTreeMap<Vec<u8>, Vec<Version>>,
    /// The latest stamp in the log.
    clock_ms: u64,
    pub seen: Counts,
    /// The newest request of each session, with its outcome.
    sessions: BTreeMap<u64, Option<(u64, Executed)>>,
    /// The command of each entry and its outcome, if it was first executed there. Begins with index 1.
    log: Vec<Option<(Rc<[u8]>, Executed)>>,
    /// The index of each command without a session. Clients send such a command only once.
    places: BTreeMap<Rc<[u8]>, Index>,
    /// Commands without a session whose clients heard "not done".
    not_done: BTreeMap<Rc<[u8]>, &'static str>,
    keys: i64,
    /// The index at which each lease was granted.
    leases: BTreeMap<LeaseId, Index>,
    /// Leases that have ended since somebody looked.
    pub ended_leases: Vec<LeaseId>,
    pub redis: RedisModel,
}

type Executed = (Index, Outcome);

/// The command in an entry, as `docs/internals/peer-protocol.md` describes it. `None`: the entry is a
/// fence.
fn without_envelope(bytes: &[u8]) -> Option<&[u8]> {
    const ENVELOPE: u8 = 29;
    // No client sends a script, so the reply after the node and the id is empty.
    const HEAD_BYTES: usize = 1 + 8 + 8 + 4;
    Some(if bytes[0] == ENVELOPE { &bytes[HEAD_BYTES..] } else { bytes })
        .filter(|it| !it.is_empty())
}

impl Model {
    pub fn applied(&self) -> Index {
        self.log.len() as Index
    }

    /// How many keys exist at the end of the log.
    pub fn keys(&self) -> u64 {
        self.keys as u64
    }

    /// All keys that ever existed, with their state at the end of the log.
    pub fn newest(&self) -> impl Iterator<Item = (&[u8], &Version)> {
        self.versions
            .iter()
            .map(|(key, versions)| (&key[..], versions.last().expect("a key has a version")))
    }

    pub fn clock_ms(&self) -> u64 {
        self.clock_ms
    }

    /// The newest request of each session that had one, with its outcome.
    pub fn newest_requests(&self) -> impl Iterator<Item = (RequestId, kv::Executed)> {
        self.sessions.iter().filter_map(|(session, newest)| {
            let (sequence, (index, outcome)) = newest.clone()?;
            let executed = kv::Executed { index, outcome };
            Some((RequestId { session: *session, sequence }, executed))
        })
    }

    /// `latest_wall_ms`: the latest time that any clock has shown.
    pub fn apply(&mut self, entry: &Entry, latest_wall_ms: u64) {
        assert_eq!(entry.index, self.applied() + 1);
        let Payload::Command(bytes) = &entry.payload else { return self.log.push(None) };
        let Some(bytes) = without_envelope(bytes) else { return self.log.push(None) };
        let Ok(command) = Command::decode(bytes) else {
            let job = self.redis.job(bytes).expect("only changes of queues are no commands");
            let outcome = self.redis.execute(&job, (entry.index, self.clock_ms), &mut self.seen);
            return self.log.push(Some((bytes.into(), (entry.index, outcome))));
        };
        if let Command::Write { op: WriteOp::Timed { stamp, .. }, .. } = command {
            let latest = latest_wall_ms.max(self.clock_ms);
            assert!(stamp <= latest, "entry {} has the time {stamp}: it is {latest}", entry.index);
            assert!(stamp > 0, "entry {} has no time", entry.index);
        }
        let bytes = &without_stamp(&bytes.into());
        let job = self.redis.job(bytes);
        let execute = |model: &mut Model, op| match &job {
            Some(job) => model.execute_job(entry.index, op, job),
            None => model.execute(entry.index, op),
        };
        let executed = match command {
            Command::OpenSession => {
                self.sessions.insert(entry.index, None);
                (entry.index, Outcome::SessionOpened { session: entry.index })
            }
            Command::Users(_) | Command::Compact { .. } => unreachable!("no client sends it"),
            Command::Txn(txn) => {
                self.check_once(bytes, entry.index, &command);
                (entry.index, self.swap(entry.index, &Swap::read(txn.request)))
            }
            Command::Lease(change) => (entry.index, self.change_leases(entry.index, change)),
            Command::Write { request: None, op } => {
                self.check_once(bytes, entry.index, &command);
                (entry.index, execute(self, op))
            }
            Command::Write { request: Some(id), op } => {
                self.execute_once(entry.index, id, |model| execute(model, op))
            }
        };
        self.log.push(Some((bytes.clone(), executed)));
    }

    fn swap(&mut self, index: Index, swap: &Swap) -> Outcome {
        let is_done = self.version(&swap.key, index) == swap.modified;
        if is_done {
            self.set(&swap.key, index, Some(&swap.value), Stay::FOREVER);
        }
        if !is_done || swap.clears.is_none() {
            return Swap::outcome(index, is_done);
        }
        let exists = |key: &&Vec<u8>| swap.deletes(key) && self.value_at(key, index).is_some();
        let keys: Vec<Vec<u8>> = self.versions.keys().filter(exists).cloned().collect();
        keys.iter().for_each(|key| self.remove(key, index));
        Swap::outcome_of_clearing(index, keys.len())
    }

    fn execute_once(
        &mut self,
        index: Index,
        id: RequestId,
        execute: impl FnOnce(&mut Model) -> Outcome,
    ) -> Executed {
        let refused = |refusal| (index, Outcome::Refused(refusal));
        match self.sessions.get(&id.session) {
            None => return refused(Refusal::UnknownSession),
            Some(Some((newest, executed))) if *newest == id.sequence => return executed.clone(),
            Some(Some((newest, _))) if *newest > id.sequence => {
                return refused(Refusal::StaleSequence);
            }
            Some(_) => {}
        }
        let executed = (index, execute(self));
        let mut remembered = executed.clone();
        if is_forgotten(&executed.1) {
            remembered.1 = Outcome::Refused(Refusal::AnswerForgotten);
        }
        self.sessions.insert(id.session, Some((id.sequence, remembered)));
        executed
    }

    fn execute_job(&mut self, index: Index, op: WriteOp<'_>, job: &Job) -> Outcome {
        if let WriteOp::Timed { stamp, .. } = op {
            self.clock_ms = self.clock_ms.max(stamp);
        }
        let outcome = self.redis.execute(job, (index, self.clock_ms), &mut self.seen);
        // The other clients see the strings that jobs have in database 0.
        for (key, string) in self.redis.strings() {
            match string {
                Some((value, expires_at, modified)) if modified == index => {
                    self.set(
                        key.as_bytes(),
                        index,
                        Some(value.as_bytes()),
                        Stay::until(expires_at),
                    );
                }
                Some(_) => {}
                None => self.remove(key.as_bytes(), index),
            }
        }
        outcome
    }

    fn execute(&mut self, index: Index, op: WriteOp<'_>) -> Outcome {
        match op {
            WriteOp::Put { key, value } => {
                self.set(key, index, Some(value), Stay::FOREVER);
                Outcome::Put
            }
            WriteOp::Delete { key } => {
                let exists = self.value_at(key, index).is_some();
                self.remove(key, index);
                Outcome::Deleted(exists)
            }
            WriteOp::CompareAndSet { key, expected, value } => {
                let swaps = self.value_at(key, index).as_deref() == expected;
                if swaps {
                    self.set(key, index, Some(value), Stay::FOREVER);
                }
                Outcome::Swapped(swaps)
            }
            WriteOp::Increment { key, delta } => {
                let current = self.value_at(key, index);
                let number = match current.as_deref().map(std::str::from_utf8) {
                    None => Some(0),
                    Some(Ok(text)) => text.parse().ok().filter(|n: &i64| n.to_string() == text),
                    Some(Err(_)) => None,
                };
                match number.map(|number| number.checked_add(delta)) {
                    None => Outcome::Refused(Refusal::NotAnInteger),
                    Some(None) => Outcome::Refused(Refusal::Overflow),
                    Some(Some(sum)) => {
                        let stay = self.stay(key, index);
                        self.set(key, index, Some(sum.to_string().as_bytes()), stay);
                        Outcome::Counter(sum)
                    }
                }
            }
            WriteOp::Flush => {
                self.seen.add(Fault::Flushed);
                self.redis.flush((index, self.clock_ms));
                let keys: Vec<Vec<u8>> = self.versions.keys().cloned().collect();
                keys.iter().for_each(|key| self.remove(key, index));
                Outcome::Put
            }
            WriteOp::Timed { stamp, op } => {
                if stamp < self.clock_ms {
                    self.seen.add(Fault::StampBehind);
                }
                self.clock_ms = self.clock_ms.max(stamp);
                self.execute_timed(index, op)
            }
            other => unreachable!("no client of the simulation sends {other:?}"),
        }
    }

    fn execute_timed(&mut self, index: Index, op: TimedOp<'_>) -> Outcome {
        match op {
            TimedOp::Set { key, value, condition: Condition::Always, get: false, expiry } => {
                let stay = match expiry {
                    Expiry::After(after) => self.after(after),
                    Expiry::Lease(id) if self.leases.contains_key(&id) => Stay::with_lease(id),
                    Expiry::Lease(_) => return Outcome::Refused(Refusal::UnknownLease),
                    _ => unreachable!("all are relative"),
                };
                self.set(key, index, Some(value), stay);
                Outcome::Changed { done: true, old: None }
            }
            TimedOp::Expire { key, expiry, condition: TimeCondition::Always, get: false } => {
                let current = self.value_at(key, index);
                let stay = match expiry {
                    Expiry::After(after) => self.after(after),
                    _ => Stay::FOREVER,
                };
                let before = self.stay(key, index);
                let done = current.is_some() && (stay, before) != (Stay::FOREVER, Stay::FOREVER);
                if done {
                    self.set(key, index, current.as_deref(), stay);
                }
                Outcome::Changed { done, old: None }
            }
            TimedOp::RemoveExpired { keys_max } => {
                let now = self.clock_ms;
                let mut due: Vec<(u64, Vec<u8>)> = self
                    .newest()
                    .filter(|(_, newest)| newest.value.is_some())
                    .filter(|(_, newest)| (1..=now).contains(&newest.stay.expires_at()))
                    .map(|(key, newest)| (newest.stay.expires_at(), key.to_vec()))
                    .collect();
                due.sort();
                due.truncate(keys_max as usize);
                for (_, key) in &due {
                    self.seen.add(Fault::KeyExpired);
                    self.remove(key, index);
                }
                let is_of_job = |key: &[u8]| key[0].is_ascii_uppercase();
                let of_jobs = self.redis.remove_expired((index, now), &mut self.seen);
                let others = due.iter().filter(|(_, key)| !is_of_job(key)).count();
                Outcome::Counter((of_jobs + others) as i64)
            }
            TimedOp::Transaction(transaction) => self.execute_together(index, transaction),
            other => unreachable!("no client of the simulation sends {other:?}"),
        }
    }

    /// `answer_bytes_max` is so high that no transaction of the simulation reaches it.
    fn execute_together(&mut self, index: Index, transaction: Transaction<'_>) -> Outcome {
        let before = index - 1;
        if transaction.watched.iter().any(|(key, version)| self.version(key, before) != version) {
            self.seen.add(Fault::TransactionAborted);
            return Outcome::Transaction(None);
        }
        let steps = transaction.steps.iter().map(|step| match step {
            TransactionStep::Write(op) => StepOutcome::Written(self.execute(index, op)),
            TransactionStep::Timed(op) => StepOutcome::Written(self.execute_timed(index, op)),
            TransactionStep::Read(op) => {
                StepOutcome::Found(self.found(&op, index).expect("clients read values"))
            }
        });
        Outcome::Transaction(Some(steps.collect()))
    }

    fn remove(&mut self, key: &[u8], index: Index) {
        if self.value_at(key, index).is_some() {
            self.set(key, index, None, Stay::FOREVER);
        }
    }

    fn set(&mut self, key: &[u8], index: Index, value: Option<&[u8]>, stay: Stay) {
        let existed = self.value_at(key, index).is_some();
        self.keys += i64::from(value.is_some()) - i64::from(existed);
        let versions = self.versions.entry(key.to_vec()).or_default();
        versions.push(Version { begins: index, value: value.map(Rc::from), stay });
    }

    /// The state of a key after the entry at `index`.
    fn at(&self, key: &[u8], index: Index) -> Option<&Version> {
        let versions = self.versions.get(key)?;
        let count = versions.partition_point(|version| version.begins <= index);
        versions[..count].last()
    }

    fn value_at(&self, key: &[u8], index: Index) -> Value {
        self.at(key, index)?.value.clone()
    }

    fn stay(&self, key: &[u8], index: Index) -> Stay {
        self.at(key, index).map_or(Stay::FOREVER, |version| version.stay)
    }

    fn after(&self, ms: i64) -> Stay {
        Stay::until(self.clock_ms.checked_add_signed(ms).expect("it is later"))
    }

    fn change_leases(&mut self, index: Index, change: LeaseChange<'_>) -> Outcome {
        let ended = match change {
            LeaseChange::Grant { id, .. } => {
                if self.leases.contains_key(&id) {
                    return Outcome::Refused(Refusal::LeaseExists);
                }
                self.leases.insert(id, index);
                return Outcome::Counter(id as i64);
            }
            LeaseChange::End(ended) => ended,
        };
        let (mut leases, mut keys) = (0, 0);
        for (id, granted_at) in ended.iter() {
            if self.leases.get(&id) != Some(&granted_at) {
                continue;
            }
            self.leases.remove(&id);
            self.ended_leases.push(id);
            leases += 1;
            let leased =
                |version: &Version| version.value.is_some() && version.stay == Stay::with_lease(id);
            let gone: Vec<Vec<u8>> = self
                .newest()
                .filter(|(_, newest)| leased(newest))
                .map(|(key, _)| key.to_vec())
                .collect();
            gone.iter().for_each(|key| self.remove(key, index));
            keys += gone.len();
        }
        match leases {
            0 => Outcome::Refused(Refusal::UnknownLease),
            _ => Outcome::Counter(keys as i64),
        }
    }

    /// 0: the key does not exist.
    fn version(&self, key: &[u8], index: Index) -> Index {
        let version = self.at(key, index).filter(|version| version.value.is_some());
        version.map_or(0, |version| version.begins)
    }

    /// The result of a read. `None`: the model does not know such reads.
    fn found(&self, op: &ReadOp, index: Index) -> Option<Found> {
        match op {
            ReadOp::Values(keys) => Some(Found::Values(
                keys.iter().map(|key| self.value_at(key, index).map(kv::Value::from)).collect(),
            )),
            ReadOp::Versions(keys) => {
                Some(Found::Versions(keys.iter().map(|key| self.version(key, index)).collect()))
            }
            // Clients ask for all keys or none.
            ReadOp::Range(Range { with_values: true, .. }) => {
                let keys = self.versions.keys();
                let pair = |key: &Vec<u8>| {
                    let value = self.value_at(key, index)?;
                    Some([Rc::from(&key[..]), value].map(kv::Value::from))
                };
                Some(Found::Keys { items: keys.filter_map(pair).flatten().collect(), next: None })
            }
            _ => None,
        }
    }

    /// A command without a session is unique, unless it deletes. So it may be in the log only once.
    fn check_once(&mut self, bytes: &Rc<[u8]>, index: Index, op: &Command<'_>) {
        if !self.is_sent_once(bytes, op) {
            return;
        }
        if let Some(told) = self.not_done.get(bytes) {
            panic!("entry {index}, {op:?}, is committed, but its client was told {told:?}");
        }
        if let Some(before) = self.places.insert(bytes.clone(), index) {
            panic!("{op:?} was sent once and is committed twice, at {before} and {index}");
        }
    }

    fn is_sent_once(&self, bytes: &[u8], command: &Command<'_>) -> bool {
        is_sent_once(command) && self.redis.job(bytes).is_none_or(|job| job.is_unique)
    }

    /// A client heard that a command without a session was certainly not done.
    pub fn not_done(&mut self, command: &[u8], told: &'static str) {
        if let Ok(op) = Command::decode(command)
            && self.is_sent_once(command, &op)
        {
            let place = self.places.get(command);
            assert_eq!(place, None, "{op:?} is committed, but its client was told {told:?}");
            self.not_done.insert(command.into(), told);
        }
    }

    /// Compares an answer that is no failure with the log. Returns the index at which it happened.
    ///
    /// # Errors
    ///
    /// What is wrong with the answer.
    pub fn check(&self, request: &Request, answer: &Answer) -> Result<Index, String> {
        match (request, answer) {
            (Request::Get { key }, Answer::Value { value, index, .. }) => {
                self.check_known(*index)?;
                let expected = self.value_at(key, *index);
                if expected.as_deref() != value.as_deref() {
                    return Err(format!("the value is {expected:?} at {index}"));
                }
                Ok(*index)
            }
            (Request::Write { command }, Answer::Written { outcome, index, .. }) => {
                self.check_known(*index)?;
                match &self.log[*index as usize - 1] {
                    Some((logged, executed)) if *logged == without_stamp(command) => {
                        // The client lost the first answer. A retry only learns that the command was
                        // carried out.
                        let is_retry = *outcome == Outcome::Refused(Refusal::AnswerForgotten)
                            && is_forgotten(&executed.1);
                        let is_job = self.redis.job(command).is_some();
                        let outcome =
                            if is_job { outcome.clone() } else { without_header(outcome) };
                        if *executed != (*index, outcome) && !is_retry {
                            return Err(format!("the outcome is {executed:?}"));
                        }
                        Ok(*index)
                    }
                    other => Err(format!("{other:?} is at {index}")),
                }
            }
            (Request::Read(op), Answer::Found { found, index, .. }) => {
                self.check_known(*index)?;
                if let Some(checked) = self.redis.check_read(op, found, *index) {
                    return checked.map(|()| *index);
                }
                let expected = self.found(op, *index);
                if expected.as_ref() != Some(found) {
                    return Err(format!("{expected:?} is there at {index}"));
                }
                Ok(*index)
            }
            (Request::Digest, Answer::Digest { index, .. }) => {
                self.check_known(*index)?;
                Ok(*index)
            }
            _ => Err("the answer is of another kind than the request".to_owned()),
        }
    }

    fn check_known(&self, index: Index) -> Result<(), String> {
        if index <= self.applied() {
            return Ok(());
        }
        Err(format!("nothing beyond {} is committed", self.applied()))
    }
}

/// Whether a session does not remember this outcome.
fn is_forgotten(outcome: &Outcome) -> bool {
    const STEP_BYTES: usize = 16;
    const ITEM_BYTES: usize = 5;
    let steps = match outcome {
        Outcome::Transaction(Some(steps)) => steps,
        Outcome::Etcd(Ok(reply)) => return reply.len() > SESSION_VALUE_BYTES_MAX,
        _ => return false,
    };
    let bytes = |step: &StepOutcome| match step {
        StepOutcome::Found(Found::Values(values)) => values
            .iter()
            .map(|value| ITEM_BYTES + value.as_ref().map_or(0, |value| value.len()))
            .sum(),
        StepOutcome::Found(Found::Etcd(Ok(reply))) => ITEM_BYTES + reply.len(),
        _ => 0,
    };
    let bytes: usize = steps.iter().map(|step| STEP_BYTES + bytes(step)).sum();
    bytes > SESSION_VALUE_BYTES_MAX
}

/// The command as the client sent it. The leader writes the time into it.
fn without_stamp(command: &Bytes) -> Rc<[u8]> {
    let mut bytes = command.clone();
    Command::stamp(&mut bytes, 0);
    (*bytes).into()
}

fn is_sent_once(command: &Command<'_>) -> bool {
    match command {
        Command::Write { request: None, op } => is_unique(op),
        Command::Txn(_) => true,
        _ => false,
    }
}

/// Whether no client sends the same command twice.
fn is_unique(op: &WriteOp<'_>) -> bool {
    match op {
        WriteOp::Delete { .. } | WriteOp::Flush => false,
        WriteOp::Timed { op: TimedOp::Expire { .. } | TimedOp::RemoveExpired { .. }, .. } => false,
        WriteOp::Timed { op: TimedOp::Transaction(transaction), .. } => {
            transaction.steps.iter().any(|step| match step {
                TransactionStep::Write(op) => is_unique(&op),
                TransactionStep::Timed(op) => is_unique(&WriteOp::Timed { stamp: 0, op }),
                TransactionStep::Read(_) => false,
            })
        }
        _ => true,
    }
}
