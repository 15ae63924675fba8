//! Pops with holders of the libraries' jobs, which no pattern names; their records; and claims.

use super::*;

/// Commands that prepare the store, a key, and an element. A key with `@` in front is a sorted set. Then
/// come the library's record of the job, and whether a pop holds the element. `#` numbers the jobs.
const QUEUES: &str = "\
    ; queue:a; {\"class\":\"M\",\"jid\":\"j#\"}; rpush queue:a ELEMENT; held
    ; app:queue:a; {\"jid\":\"j#\",\"class\":\"M\"}; rpush app:queue:a ELEMENT; held
    ; queue:a; {\"jid\":\"j#\"}; rpush queue:a ELEMENT; plain
    ; queue:a; permit#; rpush queue:a ELEMENT; plain
    ; mail; {\"class\":\"M\",\"jid\":\"j#\"}; rpush queue:a ELEMENT; plain
    ; @retry; {\"class\":\"M\",\"jid\":\"j#\"}; lpush queue:a ELEMENT; held
    ; @app:schedule; {\"class\":\"M\",\"jid\":\"j#\"}; lpush app:queue:a ELEMENT; held
    ; @schedule; {\"jid\":\"j#\"}; lpush queue:a ELEMENT; plain
    ; @dead; {\"class\":\"M\",\"jid\":\"j#\"}; lpush queue:a ELEMENT; plain
    ; mail; {\"headers\":{\"task\":\"add\"},\"delivery_tag\":\"t#\"}; hset unacked t# x; held
    ; mail\x06\x169; {\"headers\":{\"task\":\"add\"},\"delivery_tag\":\"t#\"}; hset own t# x; held
    ; mail; {\"correlation_id\":1,\"reply_to\":2,\"delivery_tag\":\"t#\"}; hset unacked t# x; held
    ; mail; {\"correlation_id\":1,\"delivery_tag\":\"t#\"}; hset unacked t# x; plain
    ; mail; {\"task\":\"add#\"}; hset unacked t# x; plain
    hset rq:job:j# status queued; rq:queue:a; j#; hset rq:job:j# status started; held
    hset rq:job:j# status queued; rq:queue:a; j#; zrem rq:wip:a j#:run; held
    hset rq:job:j# status queued; rq:queue:a; j#; zadd rq:wip:a 1 j#:run; held
    hset a:rq:job:j# s q; a:rq:queue:a; j#; hmset a:rq:job:j# a b status started; held
    ; rq:queue:a; none#; hset rq:job:none# status started; plain
    sadd own:queues own:queue:a, hset own:job:j# s q; own:queue:a; j#; hset own:job:j# s r; held
    hset other:job:j# s q; other:queue:a; j#; hset other:job:j# status started; plain
    ; resque:queue:a; {\"class\":\"M\",\"args\":[#]}; SET resque:worker x; held
    ; resque:queue:a; {\"class\":\"M#\"}; SET resque:worker x; plain
    sadd shop:queues a; shop:queue:a; {\"class\":\"M\",\"args\":[#]}; SET shop:worker x; held
    sadd shop:queues a; shop:queue:b; {\"class\":\"M\",\"args\":[#]}; SET shop:worker x; plain
    ; huey.redis.a; huey.registry,UUID#; SET result x; held
    ; huey.redis.a; \u{1f}\u{8b}#; SET result x; held
    ; huey.redis.a; x\u{9c}#; SET result x; held
    ; @huey.redis.p; 12345678x\u{da}#; SET result x; held
    ; huey.redis.a; xy#; SET result x; plain
    ; @huey.schedule.a; huey.registry,UUID#; lpush huey.redis.a ELEMENT; held
    ; @huey.schedule.a; huey.registry,UUID#; zadd huey.redis.p 0 ELEMENT; held
    ; @huey.schedule.a; x\x01#; lpush huey.redis.a ELEMENT; held
    ; @huey.schedule.a; UUID#; lpush huey.redis.a ELEMENT; plain";
/// It lacks its last digit.
const UUID: &str = "0b9c6d1e-4f3a-4c2b-9d7e-5a1f2b3c4d5";
const LIST_POPS: &str = "brpop K 0; blpop none K 0; lpop K; rpop K 2; blmpop 0 1 K left count 2; \
    lmove K working left right; brpoplpush K working 0; rpoplpush K K";
const SET_POPS: &str = "zpopmin K; zpopmin K 3; bzpopmin K 0; bzpopmax K 0; zmpop 1 K min count 2";
/// Other writes that a hold or a delivery may meet. `E` is a job.
const DISTURBANCES: &str = "DEL K; DEL K; DEL working; lrem K 0 E; lrem working 1 E; zrem K E; \
    ltrim K 1 0; PEXPIRE K 30; rename K other; SET K text; move K 2; swapdb 0 2; FLUSHDB; FLUSHALL";
const RANDOM_STEPS: usize = 150;

/// One job of a line of [`QUEUES`].
struct Job {
    preparation: String,
    key: String,
    is_in_set: bool,
    element: String,
    record: String,
    is_held: bool,
}

impl Job {
    fn new(line: &str, number: u32) -> Job {
        let line = line.trim().replace("UUID", UUID).replace('#', &number.to_string());
        let [preparation, key, element, record, kind] = line.split("; ").collect::<Vec<_>>()[..]
        else {
            panic!("not five fields: {line}");
        };
        Job {
            preparation: preparation.to_owned(),
            key: key.trim_start_matches('@').to_owned(),
            is_in_set: key.starts_with('@'),
            element: element.to_owned(),
            record: record.replace("ELEMENT", element),
            is_held: kind == "held",
        }
    }

    fn fill(&self, template: &str) -> String {
        let words = template.split(' ').map(|word| match word {
            "K" => self.key.as_str(),
            "E" => &self.element,
            word => word,
        });
        words.collect::<Vec<_>>().join(" ")
    }

    fn pops(&self) -> Vec<String> {
        let pops = if self.is_in_set { SET_POPS } else { LIST_POPS };
        pops.split("; ").map(|pop| self.fill(pop)).collect()
    }
}

/// Who has sent a pop.
#[derive(Debug, Clone, Copy)]
enum Taker {
    Client,
    /// A script that has written nothing else.
    Script,
    /// A script that has also stored something.
    StoringScript,
    /// A waiting client of the leader or of a follower. A pop that seems to take no job names only the
    /// node.
    Waiter {
        awaits_claim: bool,
        names_connection: bool,
    },
}

impl Recorder {
    fn write(&mut self, db: Db, line: &str) {
        let is_row = line.starts_with(char::is_lowercase);
        self.propose(if is_row { with_bytes(line, |it| entry(db, it)) } else { single(db, line) });
    }

    fn add_job(&mut self, db: Db, job: &Job) {
        job.preparation.split_terminator(", ").for_each(|line| self.write(db, line));
        self.write(db, &job.fill(if job.is_in_set { "zadd K 1 E" } else { "lpush K E" }));
    }

    /// The pop confirms the earlier ones of its connection if `confirms`.
    fn take(&mut self, db: Db, line: &str, taker: Taker, connection: u64, confirms: bool) {
        let (pop, moment) = (self.machine.applied(), Some((self.now_ms(), 1)));
        let holder = Holder { node: 1, connection, pop }.to_bytes(u64::from(confirms) * (pop - 1));
        let node = Holder { node: 1, ..Holder::default() }.to_bytes(0);
        self.propose(with_bytes(line, |plain| {
            let pop = plain.held_by(&holder);
            match taker {
                Taker::Client => entry(db, pop),
                Taker::Script => script_of(db, &[Invocation { moment, ..pop }]),
                Taker::StoringScript => with_bytes("sadd taken x", |store| {
                    script_of(db, &[pop, store].map(|it| Invocation { moment, ..it }))
                }),
                Taker::Waiter { awaits_claim, names_connection } => {
                    let holder = Some(if names_connection { &holder[..] } else { &node });
                    let level = LEVEL_13;
                    entry(db, Invocation { level, holder, is_delivery: true, awaits_claim, ..pop })
                }
            }
        }));
    }

    fn change_queues(&mut self, change: QueuesChange) {
        self.propose(change.to_bytes());
        self.step(SNAPSHOT, &[]);
    }

    fn return_all_holds(&mut self) {
        self.change_queues(QueuesChange::Settle {
            confirmed: Vec::new(),
            returned: self.holders(),
        });
    }

    /// The record of each job comes in time, after the job has returned, or after it was parked.
    pub(super) fn known_jobs(&mut self) {
        for job in QUEUES.lines().map(|line| Job::new(line, 1)) {
            for returns in [0, 1, 10].into_iter().filter(|it| job.is_held || *it == 1) {
                self.step(RESET, &[]);
                self.add_job(0, &job);
                for _ in 0..returns.max(1) {
                    self.take(0, &job.pops()[0], Taker::Client, 1, false);
                    assert_eq!(self.holders().len(), usize::from(job.is_held), "{}", job.element);
                    if returns > 0 {
                        self.return_all_holds();
                    }
                }
                self.step(SNAPSHOT, &[]);
                self.write(0, &job.record);
                self.return_all_holds();
                self.change_queues(QueuesChange::Unpark(b"*".to_vec()));
            }
        }
    }

    /// Each kind of job meets all kinds of pops, records, settlements and other writes, and sometimes
    /// the elements of the next line.
    pub(super) fn known_jobs_in_any_order(&mut self) {
        let lines: Vec<&str> = QUEUES.lines().collect();
        for at in (0..lines.len()).filter(|at| Job::new(lines[*at], 1).is_held) {
            self.step(RESET, &[]);
            let db = [0, 0, 2, 300][at % 4];
            for number in 1..=RANDOM_STEPS {
                let line = lines[at + usize::from(self.rng.u32(0..8) == 0)];
                let job = Job::new(line, self.rng.u32(0..4));
                self.any_step_of_queue(db, &job);
                if number % 10 == 0 {
                    self.step(SNAPSHOT, &[]);
                }
            }
            self.return_all_holds();
        }
    }

    fn any_step_of_queue(&mut self, db: Db, job: &Job) {
        match self.rng.u32(0..100) {
            0..30 => self.add_job(db, job),
            30..58 => self.any_pop(db, job),
            58..66 => self.write(db, &job.record),
            66..68 if job.record.starts_with(char::is_lowercase) => {
                self.propose(with_bytes(&job.record, |record| script_of(db, &[record, record])));
            }
            66..82 => {
                let (confirmed, returned) = self.some_of(self.holders());
                self.change_queues(QueuesChange::Settle { confirmed, returned });
            }
            82..84 => self.change_queues(QueuesChange::Release(self.holders())),
            84..95 => self.any_decision(),
            95 => {
                let rule = ["delivered", "next-pop"][self.rng.usize(..2)];
                let queues = Protected::parse_list(&format!("{rule}:*a*")).expect("it is a rule");
                let change = [QueuesChange::Protect, QueuesChange::Unprotect][self.rng.usize(..2)];
                self.change_queues(change(queues));
            }
            _ => {
                let line = self.rng.choice(DISTURBANCES.split("; ").collect::<Vec<_>>());
                self.write(db, &job.fill(line.expect("there are some")));
            }
        }
    }

    fn any_pop(&mut self, db: Db, job: &Job) {
        let pop = self.rng.choice(job.pops()).expect("there are some");
        let taker = match self.rng.u32(0..10) {
            0..6 if pop.starts_with('b') => {
                Taker::Waiter { awaits_claim: self.rng.bool(), names_connection: self.rng.bool() }
            }
            0..3 => Taker::Script,
            3 => Taker::StoringScript,
            9 => return self.write(db, &pop),
            _ => Taker::Client,
        };
        let (connection, confirms) = (self.rng.u64(1..4), self.rng.bool());
        self.take(db, &pop, taker, connection, confirms);
    }

    /// Two random parts, which may leave out some.
    fn some_of<T>(&mut self, mut all: Vec<T>) -> (Vec<T>, Vec<T>) {
        all.retain(|_| self.rng.u32(0..4) > 0);
        all.into_iter().partition(|_| self.rng.u32(0..3) == 0)
    }

    /// It also names an entry that may be no open delivery.
    fn any_decision(&mut self) {
        let open = self.machine.queues().deliveries().open().map(|(index, _)| index);
        let mut pops: Vec<_> = open.collect();
        pops.push(self.machine.applied().saturating_sub(self.rng.u64(0..20)));
        let (sent, returned) = self.some_of(pops);
        let change = match self.rng.u32(0..3) {
            0 => QueuesChange::ClaimDeliveries(returned),
            1 => QueuesChange::RevokeDeliveries(returned),
            _ => QueuesChange::SettleDeliveries { sent, returned },
        };
        self.change_queues(change);
    }

    /// Each kind of waiting pop meets each order of a claim, a revocation, a report and a deletion.
    pub(super) fn claims(&mut self) {
        let pops =
            "blpop l 0; blmove l l2 left right 0; bzpopmax z 0; xreadgroup group g c streams x >";
        let adds =
            ["rpush l a b", "zadd z 1 a 2 b", "xgroup|create x g 0 mkstream", "xadd x * f v"];
        let orders = ["CS", "CB", "CCRS", "RC", "RRB", "B", "SC", "FC", "CFB", "RFC"];
        for (pop, awaits_claim) in pops.split("; ").flat_map(|pop| [(pop, false), (pop, true)]) {
            for order in orders {
                self.step(RESET, &[]);
                self.propose(transaction(&lines(0, &adds), ANSWER_BYTES));
                self.take(
                    0,
                    pop,
                    Taker::Waiter { awaits_claim, names_connection: false },
                    0,
                    false,
                );
                let index = self.machine.applied();
                assert!(self.machine.queues().deliveries().is_open(index), "{pop}");
                self.step(SNAPSHOT, &[]);
                order.chars().for_each(|letter| self.decide(letter, vec![index]));
            }
        }
    }

    /// Claims, revokes, reports as sent, gives back, or flushes.
    fn decide(&mut self, letter: char, pops: Vec<Index>) {
        let change = match letter {
            'C' => QueuesChange::ClaimDeliveries(pops),
            'R' => QueuesChange::RevokeDeliveries(pops),
            'S' => QueuesChange::SettleDeliveries { sent: pops, returned: Vec::new() },
            'B' => QueuesChange::SettleDeliveries { sent: Vec::new(), returned: pops },
            _ => return self.write(0, "FLUSHDB"),
        };
        self.change_queues(change);
    }

    /// The level falls to 12 and rises again, while there are claims, a hold and the copy of a job.
    pub(super) fn lowered_level(&mut self) {
        let job = Job::new(QUEUES.lines().next().expect("there are some"), 1);
        self.add_job(20, &job);
        self.take(20, "rpop queue:a", Taker::Client, 1, false);
        self.return_all_holds();
        self.write(20, "rpop queue:a");
        self.add_job(0, &job);
        self.take(0, "rpop queue:a", Taker::Client, 1, false);
        self.write(0, "rpush l a b c");
        let [claimed, revoked, awaited] = [false, true, true].map(|awaits_claim| {
            self.take(
                0,
                "blpop l 0",
                Taker::Waiter { awaits_claim, names_connection: false },
                0,
                false,
            );
            self.machine.applied()
        });
        self.decide('R', vec![revoked]);
        self.step(LEVEL, &LEVEL_12.to_be_bytes());
        self.step(SNAPSHOT, &[]);
        self.decide('B', vec![claimed, awaited]);
        self.return_all_holds();
        self.take(0, "rpop queue:a", Taker::Client, 1, false);
        self.step(LEVEL, &RECORDED_LEVEL.to_be_bytes());
        self.decide('C', vec![revoked]);
    }
}

fn script_of(db: Db, commands: &[Invocation<'_>]) -> Vec<u8> {
    let (watched, mut steps) = (WatchedBuffer::default(), StepBuffer::default());
    for command in commands {
        steps.push(&RedisOp::to_write(db, Writing::Command(*command)).into());
    }
    let (watched, steps, reply) = (watched.watched(), steps.steps(), Some(&b"+reply\r\n"[..]));
    let transaction = Transaction { watched, answer_bytes_max: ANSWER_BYTES, steps, reply };
    encode(WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(transaction) })
}
