//! Redis's collections and databases in the simulator.
//!
//! In some runs, the clients of `clients.rs` also send *jobs*: a command, or a transaction of several.
//! `jobs.rs` chooses them, and `commands.rs` says what they mean, with plain maps and lists.
//! The judge remembers the words of each job by its request, so it never decodes what the node has
//! encoded. Jobs have keys of their own, which a flush and the removal of expired keys share with the
//! other clients.

mod commands;
mod documents;
mod holds;
mod jobs;
mod streams;

use super::faults::{Counts, Fault};
use commands::{Data, Held, Keys, LARGE};
use raftkv_kv::{Budget, Found, Outcome, ReadOp, Request, StepOutcome, Store};
use raftkv_protocol::redis::store_request;
use raftkv_raft::Index;
use std::collections::BTreeMap;
use std::rc::Rc;

const DATABASES: [u8; 2] = [0, 3];
/// Each key mostly has the type of its name.
const KEYS: [&str; 8] = ["List", "List2", "Hash", "Set", "Set2", "Zset", "Xstream", "Json"];

/// A command in a database.
#[derive(Debug, Clone)]
pub struct Call {
    db: u8,
    words: Vec<String>,
}

#[derive(Debug)]
enum Step {
    Call(Call),
    /// It is the only step of its job.
    Queue(holds::QueueJob),
    /// A database, a key, and the entry that must have been the last to change it.
    Watch(u8, &'static str, Index),
}

#[derive(Debug)]
pub struct Job {
    steps: Vec<Step>,
    is_transaction: bool,
    /// No other job has the same words.
    pub is_unique: bool,
}

#[derive(Default)]
pub struct RedisModel {
    writes: BTreeMap<Rc<[u8]>, Rc<Job>>,
    reads: Vec<(ReadOp, Call)>,
    /// The keys from each entry on that has changed them.
    states: Vec<(Index, Keys)>,
    holds: holds::Holds,
}

impl Call {
    fn new(db: u8, line: &str) -> Call {
        Call { db, words: line.split(' ').map(str::to_owned).collect() }
    }

    fn request(&self) -> Request {
        let words: Vec<&[u8]> = self.words.iter().map(String::as_bytes).collect();
        store_request(self.db, &words).unwrap_or_else(|| panic!("{self:?} is refused"))
    }

    /// The reply with its members in rising order, if their order is the node's choice.
    fn in_order(&self, found: &Found) -> String {
        let Found::Etcd(Ok(reply)) = found else { return format!("{found:?}") };
        let reply = String::from_utf8_lossy(reply);
        let lines_per_member = match &*self.words[0] {
            "HGETALL" => 4,
            "SMEMBERS" | "SUNION" => 2,
            _ => return reply.into_owned(),
        };
        let lines: Vec<&str> = reply.split_inclusive('\n').collect();
        let mut members: Vec<_> = lines[1..].chunks(lines_per_member).map(<[_]>::concat).collect();
        members.sort();
        lines[0].to_owned() + &members.concat()
    }

    fn check(&self, found: &Found, keys: &Keys) -> Result<(), String> {
        let Outcome::Etcd(expected) = keys.clone().execute(self) else {
            unreachable!("{self:?} replies in RESP")
        };
        let expected = self.in_order(&Found::Etcd(expected));
        match self.in_order(found) {
            found if found == expected => Ok(()),
            found => Err(format!("{self:?} gives {expected:?}, not {found:?}")),
        }
    }
}

impl RedisModel {
    pub fn job(&self, command: &[u8]) -> Option<Rc<Job>> {
        self.writes.get(command).cloned()
    }

    fn at(&self, index: Index) -> Keys {
        let count = self.states.partition_point(|(begins, _)| *begins <= index);
        self.states[..count].last().map(|(_, keys)| keys.clone()).unwrap_or_default()
    }

    /// `moment` is the index of the entry and the time of the log.
    fn change<T>(&mut self, moment: (Index, u64), change: impl FnOnce(&mut Keys) -> T) -> T {
        let mut keys = self.at(Index::MAX);
        (keys.index, keys.now_ms) = moment;
        let result = change(&mut keys);
        self.states.push((keys.index, keys));
        result
    }

    pub fn execute(&mut self, job: &Job, moment: (Index, u64), seen: &mut Counts) -> Outcome {
        seen.add(Fault::JobCommitted);
        let mut holds = std::mem::take(&mut self.holds);
        let outcome = self.change(moment, |keys| {
            let (before, mut outcomes) = (keys.clone(), Vec::new());
            for step in &job.steps {
                match step {
                    Step::Queue(job) => return holds.execute(job, keys, seen),
                    Step::Call(call) if !job.is_transaction => return keys.execute(call),
                    Step::Call(call) => outcomes.push(match keys.execute(call) {
                        Outcome::Etcd(reply) => StepOutcome::Found(Found::Etcd(reply)),
                        outcome => StepOutcome::Written(outcome),
                    }),
                    Step::Watch(db, key, version) if keys.version(*db, key) == *version => {}
                    Step::Watch(..) => {
                        if !outcomes.is_empty() {
                            seen.add(Fault::JobUndone);
                        }
                        *keys = before;
                        return Outcome::Transaction(None);
                    }
                }
            }
            Outcome::Transaction(Some(outcomes))
        });
        self.holds = holds;
        outcome
    }

    pub fn flush(&mut self, moment: (Index, u64)) {
        self.change(moment, |keys| keys.execute(&Call::new(0, "FLUSHDB")));
    }

    /// Returns how many keys have expired. Jobs never have more of them, and of fields, than one entry
    /// removes.
    pub fn remove_expired(&mut self, moment: (Index, u64), seen: &mut Counts) -> usize {
        self.change(moment, |keys| keys.remove_expired(seen))
    }

    /// Each key of database 0 and, if it is a string, its value, expiry time and last change.
    pub fn strings(&self) -> Vec<(&'static str, Option<StringState>)> {
        let keys = self.at(Index::MAX);
        let string = |key| match keys.get(0, key)? {
            Held { data: Data::String(value), expires_at, modified } => {
                Some((value.clone(), *expires_at, *modified))
            }
            _ => None,
        };
        KEYS.map(|key| (key, string(key))).into()
    }

    /// `None`: the read is no job.
    pub fn check_read(&self, op: &ReadOp, found: &Found, at: Index) -> Option<Result<(), String>> {
        let (_, call) = self.reads.iter().rfind(|(known, _)| known == op)?;
        Some(call.check(found, &self.at(at)))
    }

    /// Reads all keys of a node that has applied everything.
    pub fn check_store(&self, store: &Store) -> Result<(), String> {
        if self.writes.is_empty() {
            return Ok(());
        }
        let keys = self.at(Index::MAX);
        let of_db =
            |db| KEYS.into_iter().flat_map(jobs::whole_reads).map(move |line| Call::new(db, &line));
        for call in DATABASES.into_iter().flat_map(of_db).chain(holds::whole_reads()) {
            let Request::Read(op) = call.request() else { unreachable!("{call:?} reads") };
            let found = op.carry_out(store, &mut Budget::of(usize::MAX), 0, 0);
            call.check(&found.map_err(|failure| failure.message)?, &keys)?;
        }
        Ok(())
    }

    /// Whether a collection has become a tree, and its whole reads have taken more than one turn.
    pub fn had_large_collection(&self) -> bool {
        self.states.iter().any(|(_, keys)| keys.longest() >= LARGE)
    }
}

/// A value, its expiry time and its last change.
type StringState = (String, u64, Index);
