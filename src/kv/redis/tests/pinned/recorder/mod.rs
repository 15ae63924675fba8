//! Generates the steps of a recording.

mod known_jobs;
mod level_13;

use super::super::*;
use super::{
    DIRECTORY, ENTRY, LEVEL, READ, RECORDED_LEVEL, RESET, SNAPSHOT, hash, machine_at, observe,
};
use crate::collections::Type;
use crate::{
    AddPolicy, Candidate, ClusterSetting, Envelope, Eviction, Function, FunctionsChange, HeldPop,
    Holder, IndexChange, LEVEL_8, LEVEL_10, LEVEL_12, LEVEL_13, Library, Load, LoadStep, Override,
    Protected, QueuesChange, Range, ReadOp, RemoveDue, SavedIndex, SettingChange, Stamp, TimeShift,
    UsersChange,
};
use raftkv_search::Definition;
use raftkv_util::codec::{Reader, put_blob, put_u8, put_u32};
use raftkv_util::resp::Version;

const EARLIER_ENTRIES: usize = 3000;
const RANDOM_ENTRIES: usize = 5000;
/// So many entries lie between two looks at the whole state.
const INSPECTION_ENTRIES: usize = 50;
const POPS: &str =
    "lpop l; rpop l 3; blpop l2 l 0; lmove l l2 left right; zpopmin z 2; bzpopmax z 0";
/// The digest does not depend on the order of a list, nor on that of any reply.
const ORDERED: &str =
    "lrange l 0 -1; lrange l2 0 -1; hgetall h; smembers s; zrange z 0 -1; xrange x - +";
/// How a library adds a job, takes it, and records that it has the job.
const JOBS: [[&str; 3]; 5] = [
    [
        r#"lpush mail {"headers":{"task":"add"},"properties":{"delivery_tag":"t"}}"#,
        "brpop mail 0",
        "hset unacked t x",
    ],
    ["rpush rq:queue:a j", "blpop rq:queue:a 0", "zadd rq:wip:a 1 j:run"],
    ["rpush rq:queue:b k", "blpop rq:queue:b 0", "hset rq:job:k status started"],
    ["rpush rq:queue:c l", "blpop rq:queue:c 0", "zrem rq:wip:c l:run"],
    [r#"zadd retry 1 {"jid":"a"}"#, "zpopmin retry", r#"lpush queue:q {"jid":"a"}"#],
];

struct Recorder {
    machine: Machine,
    rng: fastrand::Rng,
    file: Vec<u8>,
}

pub fn record() -> Vec<u8> {
    let rng = fastrand::Rng::with_seed(1);
    let mut recorder = Recorder { machine: machine_at(RECORDED_LEVEL), rng, file: Vec::new() };
    for part in [
        Recorder::earlier_entries,
        Recorder::random_entries,
        Recorder::many_keys,
        Recorder::jobs,
        Recorder::long_values,
        Recorder::deliveries,
        Recorder::settings_and_time_shifts,
        Recorder::guessed_times,
        Recorder::skipped_revisions,
        Recorder::moves_to_deleted_lists,
        Recorder::rules_for_databases,
        Recorder::filters,
        Recorder::indexes,
        Recorder::known_jobs,
        Recorder::known_jobs_in_any_order,
        Recorder::claims,
        Recorder::lowered_level,
        Recorder::further_databases,
        Recorder::aliases,
        Recorder::puts_over_collections,
        Recorder::restored_cbor,
        Recorder::bounded_json_writes,
    ] {
        recorder.step(RESET, &[]);
        part(&mut recorder);
    }
    recorder.file
}

/// The cursor in an encoded result that ends with a reply to `SCAN` or one of its relatives.
fn cursor_in(result: &[u8]) -> u64 {
    let text = String::from_utf8_lossy(result);
    let (_, reply) = text.split_once("*2\r\n").expect("a cursor and a page");
    reply.lines().nth(1).and_then(|it| it.parse().ok()).expect("a cursor")
}

fn saved_index(line: &str) -> SavedIndex {
    let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
    SavedIndex::of(&Definition::parse(&words).expect("it is a definition"))
}

fn with_arguments<T>(name: &str, arguments: &[&[u8]], then: impl FnOnce(Invocation<'_>) -> T) -> T {
    let words = &Invocation::encode_words(name, arguments);
    let plain = Invocation::new(row_named(name), words, 1 << 20);
    then(Invocation { level: plain.row.level_with(arguments), ..plain })
}

/// Like `with_words`, but each character stands for one byte.
fn with_bytes<T>(line: &str, then: impl FnOnce(Invocation<'_>) -> T) -> T {
    let (name, arguments) = line.split_once(' ').expect("a command with arguments");
    let bytes: Vec<u8> = arguments.chars().map(|it| it as u8).collect();
    with_arguments(name, &Vec::from_iter(bytes.split(|byte| *byte == b' ')), then)
}

fn entry(db: Db, command: Invocation<'_>) -> Vec<u8> {
    encode(RedisOp::to_write(db, Writing::Command(command)))
}

impl Recorder {
    /// Returns the first observation.
    fn step(&mut self, kind: u8, input: &[u8]) -> Vec<u8> {
        put_u8(&mut self.file, kind);
        put_blob(&mut self.file, input);
        let observations = observe(&mut self.machine, kind, input);
        observations.iter().for_each(|(_, bytes)| put_u32(&mut self.file, hash(bytes)));
        observations.into_iter().next().unwrap_or_default().1
    }

    fn now_ms(&self) -> u64 {
        self.machine.applied() * ENTRY_MS
    }

    /// Stamps the command as a leader does, and sometimes treats it as a forwarded one.
    fn propose(&mut self, mut command: Vec<u8>) -> Vec<u8> {
        let allowances = [None, None, Some(2 << 20), Some(Stamp::MEASURED_BYTES)];
        let allowance_bytes = allowances[self.rng.usize(..allowances.len())];
        let stamp = Stamp { now_ms: self.now_ms(), allowance_bytes }.encode();
        if self.rng.u32(0..10) == 0 {
            let envelope = Envelope { node: 1, id: stamp, reply: &[], command: &command };
            let date_ms = self.rng.bool().then_some(self.now_ms());
            return self.step(ENTRY, &envelope.seal_dated(stamp, date_ms));
        }
        Command::stamp_in_place(&mut command, stamp);
        self.step(ENTRY, &command)
    }

    fn scan(&mut self, db: Db, keys_max: u32, pattern: Option<&str>, only: Option<Type>) {
        let range = Range {
            start: [].into(),
            end: None,
            reverse: false,
            pattern: pattern.map(|it| it.as_bytes().into()),
            with_values: false,
            keys_max,
            partial: true,
        };
        let mut cursor = 0;
        loop {
            let mut read = Vec::new();
            ReadOp::page(db, cursor, range.clone(), only).encode(&mut read);
            cursor = cursor_in(&self.step(READ, &read));
            if cursor == 0 {
                return;
            }
        }
    }

    fn inspect(&mut self) {
        self.step(SNAPSHOT, &[]);
        [0, 2].into_iter().for_each(|db| self.scan(db, 10, None, None));
    }

    /// These have sessions, leases, users, etcd's transactions and all typed operations.
    fn earlier_entries(&mut self) {
        let file = std::fs::read(format!("{DIRECTORY}/a6c336ad.entries")).expect("the fixture");
        let mut reader = Reader::new(&file);
        for number in 1..=EARLIER_ENTRIES {
            self.step(ENTRY, reader.blob("command").expect("the fixture is whole"));
            for _ in 0..6 {
                reader.u64("result at an earlier level").expect("the fixture is whole");
            }
            if number % INSPECTION_ENTRIES == 0 {
                self.inspect();
            }
        }
    }

    fn random_entries(&mut self) {
        for number in 1..=RANDOM_ENTRIES {
            let command = self.any_entry();
            self.propose(command);
            if number % INSPECTION_ENTRIES == 0 {
                let reads: Vec<&str> = ORDERED.split("; ").collect();
                self.propose(transaction(&lines(0, &reads), ANSWER_BYTES));
                self.inspect();
            }
        }
    }

    fn any_entry(&mut self) -> Vec<u8> {
        let key = KEYS[self.rng.usize(..KEYS.len())];
        match self.rng.u32(0..100) {
            0..3 => RemoveDue { stamp: self.now_ms(), key: key.as_bytes() }.to_bytes(),
            3 => {
                let (key, mut command) = (key.as_bytes(), Vec::new());
                let modified = self.machine.store().modified(key) + self.rng.u64(0..2);
                let candidate =
                    Candidate { db: 0, key: key.into(), modified, expires_at: 0, bytes: 0 };
                Eviction::push(&mut command, &candidate);
                command
            }
            4 => self.functions(key).to_bytes(),
            5 => {
                let rules = b"reset on nopass (~a* +get) +select|0";
                Command::Users(UsersChange::Set { name: key, rules }).to_bytes()
            }
            6..10 => self.queues().to_bytes(),
            10..15 => {
                let line = self.rng.choice(POPS.split("; ").collect::<Vec<_>>());
                self.held_pop(line.expect("there are some"))
            }
            15..22 => self.script(),
            22 => encode(RedisOp::to_write(
                0,
                Writing::Publish { channel: key.as_bytes(), message: b"m" },
            )),
            23 => self.returned_pop(),
            _ => any_command(&mut self.rng),
        }
    }

    fn functions(&mut self, name: &str) -> FunctionsChange {
        let function = Function { name: name[..1].into(), flags: 1, description: None };
        let library = Library::new(name.into(), b"code".to_vec(), vec![function]);
        match self.rng.u32(0..8) {
            0 => FunctionsChange::Add(AddPolicy::Append, vec![library]),
            1 => FunctionsChange::Add(AddPolicy::Replace, vec![library]),
            2 => FunctionsChange::Add(AddPolicy::Flush, vec![library]),
            3 => FunctionsChange::Delete(name.into()),
            _ => FunctionsChange::Load { replaces: self.rng.bool(), library },
        }
    }

    fn queues(&mut self) -> QueuesChange {
        let patterns = ["delivered:l*", "next-pop:l", "next-pop:z"][self.rng.usize(..3)];
        let queues = Protected::parse_list(patterns).expect("they are rules");
        match self.rng.u32(0..10) {
            0 => QueuesChange::Unprotect(queues),
            1..4 => QueuesChange::Protect(queues),
            4 => QueuesChange::Release(self.holders()),
            _ => {
                let holders = self.holders().into_iter();
                let (confirmed, returned) = holders.partition(|_| self.rng.u32(0..4) == 0);
                QueuesChange::Settle { confirmed, returned }
            }
        }
    }

    fn holders(&self) -> Vec<Holder> {
        self.machine.queues().holds().map(|hold| hold.holder).collect()
    }

    fn returned_pop(&mut self) -> Vec<u8> {
        let (line, reply) = [
            ("blpop l 0", "*2\r\n$1\r\nl\r\n$1\r\nm\r\n"),
            ("bzpopmax z 0", "*3\r\n$1\r\nz\r\n$1\r\nm\r\n$1\r\n7\r\n"),
        ][self.rng.usize(..2)];
        let origin = (Holder::default(), self.machine.applied());
        let taken = with_words(line, |pop| HeldPop::of_reply(origin, (0, &pop), reply.as_bytes()));
        QueuesChange::Return(taken.expect("the reply has an element")).to_bytes()
    }

    fn held_pop(&mut self, line: &str) -> Vec<u8> {
        let pop = self.machine.applied();
        let holder = Holder { node: 1, connection: self.rng.u64(1..4), pop };
        let holder = holder.to_bytes(self.rng.u64(0..2) * (pop - 1));
        with_words(line, |plain| {
            let pop = Invocation { level: LEVEL_8, holder: Some(&holder), ..plain };
            encode(RedisOp::to_write(0, Writing::Command(pop)))
        })
    }

    /// Commands in RESP3 that have a script's time and seed, with or without a script's reply.
    fn script(&mut self) -> Vec<u8> {
        let (watched, mut steps) = (WatchedBuffer::default(), StepBuffer::default());
        let moment = Some((self.now_ms(), self.rng.u64(..)));
        let lines = std::iter::repeat_with(|| any_line(&mut self.rng));
        for (db, line) in lines.filter(|it| it.1.starts_with(char::is_lowercase)).take(2) {
            with_words(&line, |plain| {
                let command = Invocation { moment, version: Version::Resp3, ..plain };
                steps.push(&RedisOp::to_write(db, Writing::Command(command)).into());
            });
        }
        let reply = self.rng.bool().then_some(&b"+reply\r\n"[..]);
        let (watched, steps) = (watched.watched(), steps.steps());
        let transaction = Transaction { watched, answer_bytes_max: ANSWER_BYTES, steps, reply };
        encode(WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(transaction) })
    }

    /// The record of a job comes in time, after the job has returned, or after it was parked.
    fn jobs(&mut self) {
        let queues = Protected::parse_list("celery,rq,sidekiq").expect("they are libraries");
        self.propose(QueuesChange::Protect(queues).to_bytes());
        for [add, take, record] in JOBS {
            for returns in [0, 1, 12] {
                self.propose(single(0, add));
                for _ in 0..returns.max(1) {
                    let pop = self.held_pop(take);
                    self.propose(pop);
                    let returned = if returns > 0 { self.holders() } else { Vec::new() };
                    self.propose(
                        QueuesChange::Settle { confirmed: Vec::new(), returned }.to_bytes(),
                    );
                }
                self.inspect();
                self.propose(single(0, record));
                self.propose(QueuesChange::Unpark(b"*".to_vec()).to_bytes());
                self.inspect();
            }
        }
    }

    /// Pops for waiting clients, whose replies are sent or whose elements return.
    fn deliveries(&mut self) {
        let node = Holder { node: 1, ..Holder::default() }.to_bytes(0);
        self.propose(single(0, "xgroup|create x g 0 mkstream"));
        let pops = POPS.split("; ").filter(|pop| pop.starts_with('b'));
        for line in pops.chain(["blmove l l2 left right 0", "xreadgroup group g c streams x >"]) {
            for is_sent in [true, false] {
                let adds = ["rpush l a b", "zadd z 1 a 2 b", "xadd x * f v"];
                self.propose(transaction(&lines(0, &adds), ANSWER_BYTES));
                self.propose(with_words(line, |plain| {
                    let holder = Some(&node[..]);
                    let pop = Invocation { level: LEVEL_10, holder, is_delivery: true, ..plain };
                    encode(RedisOp::to_write(0, Writing::Command(pop)))
                }));
                self.inspect();
                let (sent, returned) = [self.machine.applied()].into_iter().partition(|_| is_sent);
                self.propose(QueuesChange::SettleDeliveries { sent, returned }.to_bytes());
                self.inspect();
            }
        }
    }

    fn settings_and_time_shifts(&mut self) {
        for (setting, value) in [(ClusterSetting::MaxMemory, 1 << 30), (ClusterSetting::Policy, 1)]
        {
            let it = Override { setting, value, node: 1, flag: 0 };
            for change in [SettingChange::Set, SettingChange::Remove, SettingChange::Set] {
                self.propose(SettingChange::to_entry(&[change(it)]));
                self.inspect();
            }
        }
        for (key, lifetime_ms) in [("a", 5000), ("b", 6000), ("c", 900_000)] {
            let writes = [format!("SET {key} v"), format!("PEXPIRE {key} {lifetime_ms}")];
            self.propose(transaction(&lines(0, &[&writes[0], &writes[1]]), ANSWER_BYTES));
        }
        let (from_ms, after) = (self.now_ms(), self.machine.applied() - 2);
        let (to_ms, until_ms) = (from_ms - 50, 9000);
        self.propose(TimeShift { from_ms, to_ms, after, until_ms, doubt_ms: None }.to_bytes());
        self.inspect();
    }

    /// A guess is logged, moves forward, and is corrected. Keys, fields and idle times move with it.
    fn guessed_times(&mut self) {
        let writes = "SET a v; PEXPIRE a 5000; rpush l a; PEXPIRE l 900000; hset h f 1 g 2; \
            hpexpire h 7000 fields 1 f; xadd x * f v; xgroup|create x g 0; \
            xreadgroup group g c streams x >";
        for line in writes.split("; ") {
            self.propose(single(0, line));
        }
        let mut from_ms = self.now_ms();
        for (step_ms, doubt_ms) in [(0, 60_000), (10_000, 50_000), (3000, 0)] {
            let (to_ms, doubt_ms) = (from_ms + step_ms, Some(doubt_ms));
            let shift = TimeShift { from_ms, to_ms, after: 0, until_ms: u64::MAX, doubt_ms };
            self.step(ENTRY, &shift.to_bytes());
            self.inspect();
            from_ms = to_ms;
        }
    }

    /// What a leader writes after all voters may have lost unsynced entries.
    fn skipped_revisions(&mut self) {
        for line in ["SET a 1", "rpush l a", "SET a 2"] {
            self.propose(single(0, line));
            self.inspect();
            self.step(ENTRY, &Load { id: 1, step: LoadStep::SkipRevisions }.to_bytes());
        }
    }

    /// The list to which a job was moved is deleted before its delivery is settled.
    fn moves_to_deleted_lists(&mut self) {
        let node = Holder { node: 1, ..Holder::default() }.to_bytes(0);
        for is_sent in [true, false] {
            self.propose(single(0, "rpush l a b"));
            self.propose(with_words("blmove l l2 left right 0", |plain| {
                let holder = Some(&node[..]);
                let pop = Invocation { level: LEVEL_10, holder, is_delivery: true, ..plain };
                encode(RedisOp::to_write(0, Writing::Command(pop)))
            }));
            let (sent, returned) = [self.machine.applied()].into_iter().partition(|_| is_sent);
            self.propose(single(0, "DEL l2"));
            self.inspect();
            self.propose(QueuesChange::SettleDeliveries { sent, returned }.to_bytes());
            self.inspect();
        }
    }

    fn rules_for_databases(&mut self) {
        for rules in ["on nopass db=1,2 +get", "(resetdbs +set)", "alldbs clearselectors"] {
            let change = UsersChange::Set { name: "app", rules: rules.as_bytes() };
            self.propose(Command::Users(change).to_bytes());
            self.inspect();
        }
    }

    /// Each operator of a filter, with none, one and several matches on either side.
    fn filters(&mut self) {
        let set =
            r#"json.set j $ {"n":[1,2],"i":[{"t":[]},{"t":[1]},{"t":[1,2]},{"t":["a",3]},{}]}"#;
        let conditions = ["==", "!=", "<", "<=", ">", ">="].into_iter().flat_map(|operator| {
            [("@.t[*]", "1"), ("2", "@.t[*]"), ("@.t[0]", "$.n[*]"), ("@.t[*]", "$.n[*]")]
                .map(|(left, right)| format!("{left}{operator}{right}"))
        });
        let others = ["@.t[*]", "@..*", r#"@.t[*]=~"a""#, "@.t[-3]", "@.t[*]==1&&@.t[*]==2"];
        for condition in conditions.chain(others.map(String::from)) {
            self.propose(single(0, set));
            for write in ["json.set j #.seen true", "json.get j #", "json.del j #"] {
                self.propose(single(0, &write.replace('#', &format!("$.i[?({condition})]"))));
            }
        }
        self.inspect();
    }

    fn indexes(&mut self) {
        let first_deletion = self.machine.applied();
        for change in [
            IndexChange::Create(saved_index("a PREFIX 1 h SCHEMA t TEXT SORTABLE n NUMERIC")),
            IndexChange::Create(saved_index("a SCHEMA g TAG")),
            IndexChange::Replace(saved_index("a SCHEMA g TAG")),
            IndexChange::Create(saved_index("b ON JSON SCHEMA $.t AS t TEXT SORTABLE")),
            IndexChange::Create(saved_index("c SCHEMA g GEO")),
            IndexChange::Drop(b"a".to_vec()),
            IndexChange::Drop(b"a".to_vec()),
            IndexChange::DropEmptied { name: b"b".to_vec(), first_deletion },
        ] {
            self.step(ENTRY, &change.to_bytes());
            self.inspect();
        }
        for flush in [single(2, "FLUSHDB"), single(0, "swapdb 0 2"), single(0, "FLUSHDB")] {
            self.propose(flush);
            self.inspect();
        }
    }

    /// The digest hashes a long string by blocks, and a long list by the order of its elements.
    fn long_values(&mut self) {
        self.propose(single(0, &format!("SET a {}", "0123456".repeat(3000))));
        let elements: String = (0..2000).map(|it| format!(" {}", it % 700)).collect();
        self.propose(single(0, &format!("rpush l{elements}")));
        for line in
            ["setbit a 9 1", "setrange a 1000 x", "bitcount a", "lrem l 0 5", "ltrim l 3 40"]
        {
            self.propose(single(0, line));
            self.inspect();
        }
    }

    /// Enough keys and members for many pages. The keys expire at the same time, a few per entry.
    fn many_keys(&mut self) {
        let forms =
            ["SET # v", "rpush # a", "hset # f v", "sadd # m", "zadd # 1 m", "xadd # * f v"];
        for number in 0..420 {
            let key = format!("{}:{number}", "k".repeat(1 + number % 37));
            let write = forms[number % forms.len()].replace('#', &key);
            let expiry = format!("PEXPIRE {key} {}", 5000 - self.now_ms());
            let db = if number % 7 == 0 { 2 } else { 0 };
            self.propose(transaction(&lines(db, &[&write, &expiry]), ANSWER_BYTES));
        }
        self.inspect();
        self.scan(0, 25, Some("*:1*"), None);
        self.scan(0, 100, None, Some(Type::List));
        let fills = [("h", "hset", " m# #"), ("s", "sadd", " m#"), ("z", "zadd", " # m#")];
        for (key, add, form) in fills {
            let members: String = (0..700).map(|it| form.replace('#', &it.to_string())).collect();
            self.propose(single(0, &format!("{add} {key}{members}")));
            let mut cursor = 0;
            loop {
                let page = single(0, &format!("{key}scan {key} {cursor} count 20"));
                cursor = cursor_in(&self.propose(page));
                if cursor == 0 {
                    break;
                }
            }
        }
        for keys_max in [1, 7, 100, 100, u32::MAX] {
            self.propose(remove_expired(keys_max));
            self.inspect();
        }
        assert_eq!(self.machine.store().total_keys(), fills.len());
    }
}
