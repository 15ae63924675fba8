//! Generates entries on a few keys, so that they meet each other's values, types and expiry times.

use raftkv_kv::{
    AuthAction, AuthChange, Command, EndedLeases, LeaseChange, Machine, ReadOp, Request, RequestId,
    StepBuffer, TimedOp, Transaction, TransactionStep, UsersChange, WatchedBuffer, WriteOp,
};
use raftkv_protocol::redis::{store_request, watch_step};
use raftkv_raft::Bytes;
use raftkv_util::codec::{put_u8, put_u64};
use raftkv_util::protobuf::{put_bytes, put_message, put_number};

pub const COUNT: usize = 5000;
/// The time that passes from one entry to the next.
const ENTRY_MS: u64 = 10;
const KEYS: [&str; 8] = ["a", "b", "c", "l", "h", "s", "z", "x"];

/// `K` stands for any key, `A` for a key that is mostly a string, `M` for a member, `N` for a number,
/// `T` for a time and `I` for the id of a stream's entry.
const TYPED: &str = "\
    set A M; set A N; set K M nx; set K M xx get; set K M ifeq M; set A N px N; set K M keepttl; \
    set A M pxat T get; set K M lease 1; set A M lease 2 nx; getset K M; getdel K; getex K px N; \
    getex K persist; cas K M M; delifeq K M; incrby K N; incrby A 9223372036854775807; append K M; \
    mset A M K N; del K; del K K K; pexpire K N; pexpire K N gt; pexpire K N lt; pexpire K N nx; \
    pexpireat K T xx; persist K; get K; strlen K; ttl K; getrange K 0 1; keys *; randomkey; dbsize";
const LOGGED: &str = "\
    rpush l M M M; lpush K M; lpushx l M; lpop l N; rpop l; ltrim l 1 -1; lrem l 0 M; linsert l after M M; \
    lset l 0 M; lmove l K left right; rpoplpush l l; lrange l 0 -1; blpop l K 0; blmpop 0 1 l left count 2; \
    sort l alpha store K; sort s by * get # alpha; hset h M N M N; hdel h M; hincrby h M N; \
    hincrbyfloat h M 0.1; hsetnx K M M; hgetall h; hpexpire h N fields 2 M M; hpexpireat h T gt fields 1 M; \
    hpersist h fields 1 M; hpttl h fields 1 M; hrandfield h 3; sadd s M M N; srem s M; spop s; spop s 2; \
    smove s K M; sunionstore K s K; sinterstore K s z; sdiffstore s s K; zadd z N M N M; zincrby z 0.5 M; \
    zrem z M; zpopmax z 2; bzpopmin z 0; zmpop 1 z min; zrangestore K z 0 1; zremrangebyrank z 0 0; \
    zunionstore K 2 z s weights 2 N; zrange z 0 -1 withscores; xadd x * M M; xadd x maxlen 9 * f M; \
    xtrim x minid I; xdel x I; xsetid x I; xgroup create x g 0 mkstream; xreadgroup group g M streams x >; \
    xreadgroup group g M count 1 block 1 streams x >; xreadgroup group g M streams x 0; xack x g I; \
    xautoclaim x g M 0 0; xclaim x g M 0 I force; xgroup delconsumer x g M; xinfo stream x full; \
    rename K K; renamenx K K; copy K K replace; copy K K db 2; move K 2; move K 0; setrange K N M; \
    setbit K N 1; incrbyfloat K 0.1; msetnx K M K M; mget K K; exists K K; type K; dump K";
const RARE: &str = "flushdb; flushall; swapdb 0 2; xgroup destroy x g";

pub struct Generator {
    rng: fastrand::Rng,
    now_ms: u64,
    /// The newest request of the open session.
    request: Option<RequestId>,
}

impl Generator {
    pub fn new() -> Self {
        Generator { rng: fastrand::Rng::with_seed(1), now_ms: 0, request: None }
    }

    /// The next entry for a machine that has applied all earlier ones.
    pub fn next(&mut self, machine: &Machine) -> Vec<u8> {
        self.now_ms += ENTRY_MS;
        let command = match self.rng.u32(0..100) {
            0 => {
                self.request = Some(RequestId { session: machine.applied() + 1, sequence: 1 });
                Command::OpenSession.to_bytes()
            }
            1..4 => self.lease(),
            4 => self.users(),
            5..11 => self.etcd(),
            11 => Command::Compact { revision: self.rng.u64(..machine.applied() + 9) }.to_bytes(),
            12..17 => {
                let op = TimedOp::RemoveExpired { keys_max: self.rng.u32(1..4) };
                Command::Write { request: None, op: WriteOp::Timed { stamp: 0, op } }.to_bytes()
            }
            17 if self.rng.u32(0..4) == 0 => raise_revision(machine.store().revision() + 5),
            18..45 => self.transaction(machine),
            _ => self.single(),
        };
        // A new leader's clock may be behind.
        let (mut command, stamp) =
            (Bytes::from(command), self.now_ms.saturating_sub(self.rng.u64(0..30)));
        Command::stamp(&mut command, stamp);
        command.to_vec()
    }

    fn key(&mut self) -> &'static str {
        KEYS[self.rng.usize(..KEYS.len())]
    }

    fn db(&mut self) -> u8 {
        if self.rng.u32(0..5) == 0 { 2 } else { 0 }
    }

    /// Mostly none. Otherwise a new request, a repeated one, a stale one, or one of an unknown session.
    fn request_id(&mut self) -> Option<RequestId> {
        let newest = self.request.as_mut().filter(|_| self.rng.u32(0..4) == 0)?;
        newest.sequence += u64::from(self.rng.u32(0..4) > 0);
        Some(match self.rng.u32(0..20) {
            0 => RequestId { sequence: 1, ..*newest },
            1 => RequestId { session: 1, ..*newest },
            _ => *newest,
        })
    }

    fn request(&mut self, is_typed: bool) -> Request {
        let templates = match self.rng.u32(0..100) {
            0 => RARE,
            1..45 => TYPED,
            _ if is_typed => TYPED,
            _ => LOGGED,
        };
        let template =
            self.rng.choice(templates.split("; ").collect::<Vec<_>>()).expect("there are some");
        let fill = |word| match word {
            "K" => self.key().to_owned(),
            "A" => KEYS[self.rng.usize(..3)].to_owned(),
            "M" if self.rng.u32(0..30) == 0 => "long".repeat(30),
            "M" => format!("m{}", self.rng.u32(0..4)),
            "N" => self.rng.u32(1..300).to_string(),
            "T" => (self.now_ms + self.rng.u64(0..400)).saturating_sub(100).max(1).to_string(),
            "I" => format!("{}-0", self.now_ms.saturating_sub(ENTRY_MS * self.rng.u64(0..50))),
            word => word.to_owned(),
        };
        let words: Vec<String> = template.split(' ').map(fill).collect();
        let words: Vec<&[u8]> = words.iter().map(String::as_bytes).collect();
        let db = if is_typed { 0 } else { self.db() };
        store_request(db, &words).unwrap_or_else(|| panic!("{template} is a request"))
    }

    fn single(&mut self) -> Vec<u8> {
        loop {
            if let Request::Write { command } = self.request(false) {
                return Command::Write { request: self.request_id(), op: operation(&command) }
                    .to_bytes();
            }
        }
    }

    fn transaction(&mut self, machine: &Machine) -> Vec<u8> {
        let (mut watched, mut steps) = (WatchedBuffer::default(), StepBuffer::default());
        let (is_typed, key) = (self.rng.bool(), self.key().as_bytes());
        let version = machine.store().modified(key) + u64::from(self.rng.u32(0..4) == 0);
        match self.rng.u32(0..6) {
            0 | 1 => watched.push(key, version),
            2 if !is_typed => steps.push(&watch_step(self.db(), key, version)),
            _ => {}
        }
        for _ in 0..self.rng.u32(1..5) {
            match self.request(is_typed) {
                Request::Write { command } => steps.push(&operation(&command).into()),
                Request::Get { key } => {
                    steps.push(&TransactionStep::Read(ReadOp::Values(vec![key])))
                }
                Request::Read(op) => steps.push(&TransactionStep::Read(op)),
                _ => steps.push(&TransactionStep::Read(ReadOp::Digest)),
            }
        }
        // Small limits make transactions fail at their first step, or half way.
        let answer_bytes_max = [self.rng.u32(0..120), 100_000, 100_000][self.rng.usize(..3)];
        let reply = (self.rng.u32(0..4) == 0).then_some(&b"+reply\r\n"[..]);
        let (watched, steps) = (watched.watched(), steps.steps());
        let op = TimedOp::Transaction(Transaction { watched, answer_bytes_max, steps, reply });
        Command::Write { request: self.request_id(), op: WriteOp::Timed { stamp: 0, op } }
            .to_bytes()
    }

    fn lease(&mut self) -> Vec<u8> {
        let id = self.rng.u64(1..3);
        let ended = EndedLeases::to_bytes([(id, 0)]);
        Command::Lease(match self.rng.u32(0..4) {
            0 => LeaseChange::End(EndedLeases::new(&ended)),
            _ => LeaseChange::Grant { id, ttl_ms: 1000 },
        })
        .to_bytes()
    }

    fn users(&mut self) -> Vec<u8> {
        let name = self.key();
        Command::Users(match self.rng.u32(0..3) {
            0 => UsersChange::Set { name, rules: b"on nopass ~a* +get" },
            1 => UsersChange::Delete { names: name },
            _ => UsersChange::Auth(AuthChange { action: AuthAction::AddRole, name, value: b"" }),
        })
        .to_bytes()
    }

    /// A `TxnRequest` that puts a key if another has a low version, and otherwise deletes a range.
    fn etcd(&mut self) -> Vec<u8> {
        let [mut compare, mut put, mut delete, mut success, mut failure, mut txn] =
            Default::default();
        put_number(&mut compare, 1, 2);
        put_bytes(&mut compare, 3, self.key().as_bytes());
        put_number(&mut compare, 4, 3);
        put_bytes(&mut put, 1, self.key().as_bytes());
        put_bytes(&mut put, 2, b"7");
        put_number(&mut put, 3, self.rng.u64(0..2));
        put_number(&mut put, 4, 1);
        put_bytes(&mut delete, 1, b"b");
        put_bytes(&mut delete, 2, b"m");
        put_message(&mut success, 2, &put);
        put_message(&mut failure, 3, &delete);
        for (field, message) in [(1, compare), (2, success), (3, failure)] {
            put_message(&mut txn, field, &message);
        }
        Command::txn_bytes(&txn, [20, 100_000, 100_000][self.rng.usize(..3)])
    }
}

fn operation(command: &[u8]) -> WriteOp<'_> {
    match Command::decode(command) {
        Ok(Command::Write { op, .. }) => op,
        other => panic!("{other:?}"),
    }
}

/// The step `Raise` of a load, as `wire-protocol.md` describes it. The upgrade tests replay whole loads.
fn raise_revision(above: u64) -> Vec<u8> {
    let mut command = vec![43];
    put_u64(&mut command, 1);
    put_u8(&mut command, 4);
    put_u64(&mut command, above);
    command
}
