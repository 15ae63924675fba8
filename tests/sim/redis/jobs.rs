//! Chooses jobs. It looks at the model, so that most jobs have an effect, and the state stays small.

use super::commands::{Data, Held, Keys, LARGE};
use super::holds::QueueJob;
use super::{Call, DATABASES, Job, KEYS, RedisModel, Step};
use raftkv_kv::{
    Command, Request, RequestId, StepBuffer, TimedOp, Transaction, TransactionStep, WatchedBuffer,
    WriteOp,
};
use raftkv_protocol::redis::watch_step;
use raftkv_raft::Index;
use std::rc::Rc;

/// With more members than this, jobs only delete. Snapshots have to fit through the slowest network.
const MEMBERS_MAX: usize = 2 * LARGE;
/// Most commands name members below this number, so that they meet. Only these fields expire.
const COMMON: usize = 12;
/// An element with a longer value makes its collection a tree.
const PACKED_VALUE_BYTES_MAX: usize = 255;

/// Reads that together show all that a key holds, whatever its type.
pub fn whole_reads(key: &str) -> [String; 9] {
    let fields: Vec<String> = (0..COMMON).map(|number| format!("m{number}")).collect();
    [
        format!("LRANGE {key} 0 -1"),
        format!("HGETALL {key}"),
        format!("HPEXPIRETIME {key} FIELDS {COMMON} {}", fields.join(" ")),
        format!("SMEMBERS {key}"),
        format!("ZRANGE {key} 0 -1 WITHSCORES"),
        format!("XRANGE {key} - +"),
        format!("XPENDING {key} g"),
        format!("MGET {key}"),
        format!("JSON.GET {key}"),
    ]
}

struct Chooser<'a> {
    rng: &'a mut fastrand::Rng,
    keys: Keys,
    /// No other job has this number.
    unique: u64,
}

impl Chooser<'_> {
    fn db(&mut self) -> u8 {
        DATABASES[usize::from(self.rng.u32(0..3) == 0)]
    }

    fn any_key(&mut self) -> &'static str {
        KEYS[self.rng.usize(..KEYS.len())]
    }

    /// Mostly a key whose name begins so.
    fn key(&mut self, first: char) -> &'static str {
        let fitting = KEYS.into_iter().filter(|key| key.starts_with(first));
        let key = self.rng.choice(fitting.collect::<Vec<_>>()).expect("each type has a key");
        if self.rng.u32(0..20) == 0 { self.any_key() } else { key }
    }

    fn value(&mut self) -> String {
        let padding = if self.rng.u32(0..25) == 0 { PACKED_VALUE_BYTES_MAX } else { 0 };
        format!("u{}{}", self.unique, "x".repeat(padding))
    }

    /// A few members, or sometimes many, each with these words before and after it.
    fn members(&mut self, before: &str, after: &str) -> String {
        let numbers = if self.rng.u32(0..15) == 0 { 0..LARGE } else { self.few() };
        let members = numbers.map(|number| format!("{before}m{number}{after}"));
        members.collect::<Vec<_>>().join(" ")
    }

    fn few(&mut self) -> std::ops::Range<usize> {
        let first = self.rng.usize(..COMMON);
        first..COMMON.min(first + self.rng.usize(1..4))
    }

    fn count(&mut self) -> usize {
        [1, 1, 2, 5, LARGE][self.rng.usize(0..5)]
    }

    fn write(&mut self, db: u8) -> String {
        let [list, hash, set, sorted] = ['L', 'H', 'S', 'Z'].map(|first| self.key(first));
        let (key, other_db) = (self.any_key(), DATABASES[usize::from(db == 0)]);
        let (value, score, ms) = (self.value(), self.rng.i64(-9..30), self.rng.u32(1..=600));
        let first = key.chars().next().expect("it has a name");
        let is_full = self.keys.members() > MEMBERS_MAX;
        match if is_full { 0 } else { self.rng.u32(0..46) } {
            0 => format!("DEL {key} {}", self.any_key()),
            1 if db != 0 && self.rng.bool() => "FLUSHDB".to_owned(),
            1 => format!("PEXPIRE {key} {ms}"),
            2 if self.rng.bool() => format!("SET {key} {}", self.unique),
            2 => format!("INCR {key}"),
            3 => format!("RENAME {key} {}", self.key(first)),
            4 => format!("COPY {key} {} DB {other_db} REPLACE", self.key(first)),
            5 => format!("MOVE {key} {other_db}"),
            6..9 => format!("RPUSH {list} {} {value}", self.members("", "")),
            9 => format!("LPUSH {list} {value}"),
            10 | 11 => format!("LPOP {list} {}", self.count()),
            12 => format!("LREM {list} 0 m{}", self.few().start),
            13 | 14 => format!("RPOPLPUSH {list} {}", self.key('L')),
            15..18 => format!("HSET {hash} {} last {value}", self.members("", " v")),
            18 => format!("HDEL {hash} last {}", self.members("", "")),
            19 | 20 => {
                let fields: Vec<_> = self.few().map(|number| format!("m{number}")).collect();
                format!("HPEXPIRE {hash} {ms} FIELDS {} {}", fields.len(), fields.join(" "))
            }
            21 | 22 => format!("SADD {set} {} {value}", self.members("", "")),
            23 => format!("SREM {set} {}", self.members("", "")),
            24 => format!("SUNIONSTORE {set} {} {}", self.key('S'), self.key('S')),
            25 => format!("SDIFFSTORE {set} {} {}", self.key('S'), self.key('S')),
            26 | 27 => format!("ZADD {sorted} {}", self.members(&format!("{score} "), "")),
            28 => format!("ZINCRBY {sorted} {score} m{}", self.few().start),
            29 => format!("ZPOPMIN {sorted} {}", self.count()),
            30 => format!("ZREMRANGEBYSCORE {sorted} {score} {}", score + 5),
            31..37 => self.write_to_document(),
            _ => self.write_to_stream(db, &value),
        }
    }

    fn write_to_document(&mut self) -> String {
        let (key, name, unique) =
            (self.key('J'), self.rng.choice(["a", "b", "c"]).unwrap(), self.unique);
        let numbers = vec![unique.to_string(); self.count()].join(",");
        let path = if self.rng.bool() { "*" } else { name };
        match self.rng.u32(0..8) {
            0 => format!("JSON.SET {key} $ {{\"{name}\":[{numbers}]}}"),
            1..4 => format!("JSON.MERGE {key} $ {{\"{name}\":[{numbers}]}}"),
            4 => format!("JSON.ARRAPPEND {key} $.{path} {unique}"),
            5 => format!("JSON.ARRPOP {key} $.{path}"),
            6 => format!("JSON.NUMINCRBY {key} $..[0] 1"),
            _ => format!("JSON.DEL {key} $.{name}"),
        }
    }

    fn write_to_stream(&mut self, db: u8, value: &str) -> String {
        let (key, consumer) = (self.key('X'), self.rng.u32(0..3));
        match self.rng.u32(0..9) {
            0..4 => format!("XADD {key} MAXLEN {} * f {value}", [3, 40, 40][self.rng.usize(0..3)]),
            4 => format!("XGROUP CREATE {key} g 0 MKSTREAM"),
            5 | 6 => {
                format!("XREADGROUP GROUP g c{consumer} COUNT {} STREAMS {key} >", self.count())
            }
            7 => format!("XAUTOCLAIM {key} g c{consumer} 0 0 COUNT 1000 JUSTID"),
            _ => {
                let mut ids = vec!["1-1".to_owned()];
                if let Some(Held { data: Data::Stream(stream), .. }) = self.keys.get(db, key) {
                    ids.extend(stream.pending_ids().filter(|_| self.rng.bool()));
                }
                format!("XACK {key} g {}", ids.join(" "))
            }
        }
    }

    /// The model knows the exact reply of the first few kinds. A transaction has only those.
    fn read(&mut self, is_exact: bool) -> String {
        match self.rng.u32(0..if is_exact { 10 } else { 14 }) {
            0 | 1 => format!("LRANGE {} 0 -1", self.key('L')),
            2 => format!("LLEN {}", self.key('L')),
            3 => format!("HMGET {} last {}", self.key('H'), self.members("", "")),
            4 => format!("SCARD {}", self.key('S')),
            5 => format!("ZRANGE {} 0 -1 WITHSCORES", self.key('Z')),
            6 => format!("XRANGE {} - +", self.key('X')),
            7 => format!("XPENDING {} g", self.key('X')),
            8 => format!("MGET {}", self.any_key()),
            9 => format!("JSON.GET {}", self.key('J')),
            10 => whole_reads(self.key('H'))[2].clone(),
            11 => format!("SMEMBERS {}", self.key('S')),
            12 => format!("HGETALL {}", self.key('H')),
            _ => format!("SUNION {} {}", self.key('S'), self.key('S')),
        }
    }

    fn call(&mut self, is_read: bool) -> Step {
        let db = self.db();
        Step::Call(Call::new(db, &if is_read { self.read(true) } else { self.write(db) }))
    }

    /// A watch may come after changes, which then have to be undone.
    fn transaction(&mut self) -> Vec<Step> {
        let mut steps: Vec<Step> = (0..self.rng.u32(1..5)).map(|at| self.call(at == 2)).collect();
        let (db, key) = (self.db(), self.any_key());
        let is_stream = matches!(self.keys.get(db, key), Some(Held { data: Data::Stream(_), .. }));
        if !is_stream && self.rng.bool() {
            let version = if self.rng.u32(0..3) == 0 { 1 } else { self.keys.version(db, key) };
            steps.insert(self.rng.usize(0..=steps.len()), Step::Watch(db, key, version));
        }
        steps
    }
}

impl Job {
    fn command(&self, request: Option<RequestId>) -> Vec<u8> {
        let mut steps = StepBuffer::default();
        for step in &self.steps {
            match step {
                Step::Queue(job) => return job.command(),
                Step::Watch(db, key, version) => {
                    steps.push(&watch_step(*db, key.as_bytes(), *version));
                }
                Step::Call(call) => match call.request() {
                    Request::Read(op) => steps.push(&TransactionStep::Read(op)),
                    Request::Write { command } => match Command::decode(&command) {
                        Ok(Command::Write { op, .. }) if self.is_transaction => {
                            steps.push(&op.into());
                        }
                        Ok(Command::Write { op, .. }) => {
                            return Command::Write { request, op }.to_bytes();
                        }
                        other => unreachable!("{call:?} is {other:?}"),
                    },
                    other => unreachable!("{call:?} is {other:?}"),
                },
            }
        }
        let watched = WatchedBuffer::default();
        let op = TimedOp::Transaction(Transaction {
            watched: watched.watched(),
            answer_bytes_max: 100_000,
            steps: steps.steps(),
            reply: None,
        });
        Command::Write { request, op: WriteOp::Timed { stamp: 0, op } }.to_bytes()
    }
}

impl RedisModel {
    /// A new job. `request` is its number in a session, if it writes.
    pub fn choose(
        &mut self,
        rng: &mut fastrand::Rng,
        unique: u64,
        request: Option<RequestId>,
    ) -> Request {
        let mut chooser = Chooser { rng, keys: self.at(Index::MAX), unique };
        let (steps, is_transaction) = match chooser.rng.u32(0..14) {
            0..3 => {
                let call = Call::new(chooser.db(), &chooser.read(false));
                let Request::Read(op) = call.request() else { unreachable!("{call:?} reads") };
                self.reads.push((op.clone(), call));
                return Request::Read(op);
            }
            3..5 => (chooser.transaction(), true),
            5..10 => (vec![chooser.call(false)], false),
            _ => (vec![Step::Queue(self.holds.choose(chooser.rng, unique))], false),
        };
        let mark = format!("u{unique}");
        let is_unique = steps.iter().any(|step| match step {
            Step::Call(call) => call.words.contains(&mark),
            step => matches!(step, Step::Queue(QueueJob::Push(_) | QueueJob::Pop(..))),
        });
        let job = Job { steps, is_transaction, is_unique };
        let command = job.command(request);
        self.writes.insert(command.as_slice().into(), Rc::new(job));
        Request::Write { command: command.into() }
    }
}
