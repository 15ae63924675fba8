use super::*;
use crate::redis::{RedisOp, Writing, row_named};
use crate::{Command, LEVEL_8, LEVEL_9, LEVEL_10, LEVEL_12, LEVEL_13, Loader, Machine, WriteOp};
use raftkv_raft::{Entry, Membership, Payload};
use raftkv_util::resp::Version;

fn apply(machine: &mut Machine, command: Vec<u8>) -> String {
    let (index, payload) = (machine.applied() + 1, Payload::Command(command.into()));
    let outcome = machine.apply(&Entry { index, term: 1, payload }).unwrap().unwrap().outcome;
    let reply = String::from_utf8_lossy(outcome.as_reply().unwrap_or_default()).into_owned();
    let words = reply.split_terminator("\r\n").filter(|line| !line.starts_with(['*', '$']));
    words.collect::<Vec<_>>().join(" ")
}

fn holder(connection: u64, pop: u64) -> Holder {
    Holder { node: 1, connection, pop }
}

fn run_as(machine: &mut Machine, line: &str, version: Version, holder: Option<[u8; 32]>) -> String {
    run_in(machine, 0, line, version, holder)
}

fn run_in(
    machine: &mut Machine,
    db: Db,
    line: &str,
    version: Version,
    holder: Option<[u8; 32]>,
) -> String {
    let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
    let row = row_named(line.split(' ').next().unwrap());
    let words = &Invocation::encode_words(row.signature.name, &words[1..]);
    let plain = Invocation::new(row, words, 1000);
    let invocation =
        Invocation { version, level: LEVEL_8, holder: holder.as_ref().map(|it| &it[..]), ..plain };
    let op = RedisOp::to_write(db, Writing::Command(invocation));
    apply(machine, Command::Write { request: None, op }.to_bytes())
}

fn run(machine: &mut Machine, line: &str) -> String {
    run_as(machine, line, Version::Resp2, None)
}

fn pop(machine: &mut Machine, line: &str, holder: Holder, confirmed: u64) -> String {
    run_as(machine, line, Version::Resp2, Some(holder.to_bytes(confirmed)))
}

fn give_back(machine: &mut Machine, returned: &[Holder]) -> String {
    let change = QueuesChange::Settle { confirmed: Vec::new(), returned: returned.to_vec() };
    assert_eq!(QueuesChange::decode(&change.to_bytes()).as_ref(), Ok(&change));
    apply(machine, change.to_bytes())
}

fn protected() -> Machine {
    let (mut machine, queues) =
        (Machine::default(), Protected::parse_list("delivered:q*").unwrap());
    assert_eq!(apply(&mut machine, QueuesChange::Protect(queues).to_bytes()), ":1");
    machine
}

fn finish_and_load_snapshot(machine: &mut Machine) -> (Vec<u8>, Machine) {
    let (mut snapshot, mut loader) = (Vec::new(), Loader::default());
    loop {
        let (piece, is_last) = machine.snapshot_piece(1);
        snapshot.extend(piece);
        if is_last {
            snapshot.chunks(1).for_each(|piece| loader.feed(piece).unwrap());
            return (snapshot, loader.finish().unwrap());
        }
    }
}

#[test]
fn every_pop_returns_its_elements_to_where_they_were() {
    let lists = "lpop q;rpop q;lpop q 2;rpop q 9;blpop x q 0;brpop x q 0;lmpop 2 left q RIGHT count 2;\
                 blmpop 0 2 right q left count 2;lmove q w left right;blmove q w right left 0;rpoplpush q w";
    let sets =
        "zpopmin q;zpopmax q 2;bzpopmin x q 0;bzpopmax q 0;zmpop 1 q min count 2;bzmpop 0 1 q max";
    let kinds = [
        ("rpush q a \r\n c", "lrange q 0 -1", lists),
        ("zadd q 0.1 a -inf b 3e300 c", "zrange q 0 -1 withscores", sets),
    ];
    for (fill, show, pops) in kinds {
        for (line, version) in
            pops.split(';').flat_map(|it| [(it, Version::Resp2), (it, Version::Resp3)])
        {
            let machine = &mut protected();
            run(machine, fill);
            let (before, digest) = (run(machine, show), machine.digest());
            run_as(machine, line, version, Some(holder(1, 1).to_bytes(0)));
            assert!(run(machine, show) != before && machine.queues().held_elements() > 0, "{line}");
            assert_ne!(machine.digest(), digest);
            assert_eq!(give_back(machine, &[holder(1, 1), holder(1, 1)]), ":1", "{line}");
            assert_eq!(
                (run(machine, show), run(machine, "llen w")),
                (before, ":0".into()),
                "{line}"
            );
            assert_eq!(give_back(machine, &[holder(1, 1)]), ":0");
        }
    }
}

#[test]
fn a_pop_confirms_only_what_its_own_connection_has_received() {
    let machine = &mut protected();
    run(machine, "rpush q a b c d e");
    run(machine, "rpush other x");
    for (holder, confirmed) in
        [(holder(1, 1), 0), (holder(2, 1), 0), (holder(1, 2), 0), (holder(1, 3), 1)]
    {
        pop(machine, "lpop q", holder, confirmed);
    }
    assert_eq!(pop(machine, "lpop other", holder(3, 1), 0), "x");
    let all: Vec<_> = machine.queues().holds().map(|hold| hold.holder).collect();
    assert_eq!(give_back(machine, &all), ":3");
    assert_eq!(run(machine, "lrange q 0 -1"), "b c d e");
    assert_eq!(run(machine, "llen other"), ":0");
}

#[test]
fn an_element_that_keeps_returning_is_parked_and_so_is_one_without_its_list() {
    let machine = &mut protected();
    run(machine, "rpush q poison");
    for connection in 1..=RETURNS_MAX.into() {
        assert_eq!(pop(machine, "lpop q", holder(connection, 1), 0), "poison");
        give_back(machine, &[holder(connection, 1)]);
    }
    assert_eq!(run(machine, "llen q"), ":0");
    run(machine, "rpush q homeless");
    pop(machine, "rpop q", holder(99, 1), 0);
    run(machine, "sadd q member");
    give_back(machine, &[holder(99, 1)]);
    assert_eq!(run(machine, "lrange raftkv:parked:q 0 -1"), "poison homeless");
    assert_eq!((parked_elements(machine.store()), machine.queues().returned_elements()), (2, 9));
}

#[test]
fn deleting_a_queue_drops_its_holds_although_it_is_empty() {
    for op in [WriteOp::Delete { key: b"q" }, WriteOp::Flush] {
        let machine = &mut protected();
        run(machine, "rpush q a");
        pop(machine, "lpop q", holder(1, 1), 0);
        apply(machine, Command::Write { request: None, op }.to_bytes());
        assert_eq!((machine.queues().held_elements(), machine.queues().patterns().len()), (0, 1));
    }
}

#[test]
fn a_snapshot_has_the_holds_of_its_moment() {
    let machine = &mut protected();
    run(machine, "rpush q a b c");
    (1..=3).for_each(|connection| drop(pop(machine, "lpop q", holder(connection, 1), 0)));
    give_back(machine, &[holder(3, 1)]);
    let (queues, digest, bytes_max) =
        (machine.queues().clone(), machine.digest(), machine.snapshot_bytes());
    machine.begin_snapshot();
    give_back(machine, &[holder(1, 1)]);
    let (snapshot, mut loaded) = finish_and_load_snapshot(machine);
    assert_eq!((loaded.queues(), loaded.digest(), loaded.level()), (&queues, digest, LEVEL_8));
    assert!(snapshot.len() <= bytes_max);
    loaded.give_back_all_holds();
    assert_eq!(run(&mut loaded, "lrange q 0 -1"), "a b c");
}

/// Pops for a waiting client. Returns the index of the entry.
fn deliver(machine: &mut Machine, name: &str, arguments: &str) -> Index {
    deliver_at(machine, (LEVEL_10, false), name, arguments)
}

fn deliver_at(
    machine: &mut Machine,
    (level, awaits_claim): (FeatureLevel, bool),
    name: &str,
    arguments: &str,
) -> Index {
    let arguments: Vec<&[u8]> = arguments.split(' ').map(str::as_bytes).collect();
    let (words, node) = (&Invocation::encode_words(name, &arguments), holder(0, 0).to_bytes(0));
    let plain = Invocation::new(row_named(name), words, 1000);
    let pop = Invocation { level, holder: Some(&node), is_delivery: true, awaits_claim, ..plain };
    let op = RedisOp::to_write(0, Writing::Command(pop));
    apply(machine, Command::Write { request: None, op }.to_bytes());
    machine.applied()
}

#[test]
fn deliveries_keep_their_order_across_a_snapshot_that_older_programs_can_read() {
    let machine = &mut Machine::default();
    machine.store_to_read().set_agreed_level(LEVEL_10);
    let settle = |machine: &mut Machine, sent: &[Index], returned: &[Index]| {
        let (sent, returned) = (sent.to_vec(), returned.to_vec());
        apply(machine, QueuesChange::SettleDeliveries { sent, returned }.to_bytes())
    };
    run(machine, "rpush q a b c d");
    for stream in ["s", "t"] {
        run(machine, &format!("xadd {stream} 1 f v"));
        run(machine, &format!("xgroup|create {stream} g 0"));
    }
    let [a, b, c] = [(); 3].map(|()| deliver(machine, "blpop", "q 0"));
    let read = deliver(machine, "xreadgroup", "group g old streams s t > >");
    assert_eq!(settle(machine, &[], &[a, a]), format!(":{a}"));

    machine.begin_snapshot();
    let (snapshot, mut loaded) = finish_and_load_snapshot(machine);
    assert_eq!(loaded.queues(), machine.queues());
    assert!(snapshot.len() <= machine.snapshot_bytes());
    assert_eq!(settle(&mut loaded, &[b], &[a, c, read]), format!(":{c} :{read}"));
    assert_eq!(run(&mut loaded, "lrange q 0 -1"), "a c d");
    assert_eq!(run(&mut loaded, "xreadgroup group g new streams s t > >"), "s 1-0 f v t 1-0 f v");
    assert_eq!(loaded.queues(), &Queues::default());
}

#[test]
fn the_first_of_a_claim_and_a_revocation_wins_also_across_a_snapshot() {
    let machine = &mut Machine::default();
    let at_level = |level| Rc::new(Membership { level, ..Membership::default() });
    machine.set_membership(0, at_level(LEVEL_13));
    let claim = |pops: &[Index]| QueuesChange::ClaimDeliveries(pops.to_vec()).to_bytes();
    let revoke = |pops: &[Index]| QueuesChange::RevokeDeliveries(pops.to_vec()).to_bytes();
    assert_eq!(claim(&[7]), b"\x35\x01\0\0\0\x01\0\0\0\0\0\0\0\x07");
    assert_eq!(revoke(&[]), b"\x35\0\0\0\0\0");
    run(machine, "rpush q own early late open");
    let [own, early, late, open] =
        [false, true, true, true].map(|it| deliver_at(machine, (LEVEL_13, it), "blpop", "q 0"));
    assert_eq!(apply(machine, claim(&[early])), format!(":{early}"));
    assert_eq!(apply(machine, revoke(&[own, early, late])), format!(":{late}"));
    let ends: Vec<_> =
        machine.queues().deliveries.saved().map(|it| it.words[0].last().copied()).collect();
    assert_eq!(ends, [Some(2), Some(2), Some(1), Some(1), None]);

    machine.begin_snapshot();
    let (snapshot, mut loaded) = finish_and_load_snapshot(machine);
    assert_eq!((loaded.queues(), loaded.digest()), (machine.queues(), machine.digest()));
    assert!(snapshot.len() <= machine.snapshot_bytes());
    assert_eq!(apply(&mut loaded, claim(&[early, late])), format!(":{early}"));
    assert_eq!(run(&mut loaded, "lrange q 0 -1"), "late");
    apply(&mut loaded, Command::Write { request: None, op: WriteOp::Flush }.to_bytes());
    loaded.begin_snapshot();
    loaded = finish_and_load_snapshot(&mut loaded).1;
    assert_eq!(apply(&mut loaded, claim(&[late, open])), format!(":{open}"));

    machine.set_membership(0, at_level(LEVEL_12));
    let deliveries = machine.queues().deliveries();
    assert!(!deliveries.is_claimed(own) && !deliveries.awaits_claim(open));
    assert_eq!(deliveries.saved_count(), 4);
}

#[test]
fn a_moved_element_does_not_return_once_its_worker_has_removed_it() {
    let machine = &mut protected();
    run(machine, "rpush q a");
    pop(machine, "lmove q working left right", holder(1, 1), 0);
    run(machine, "lrem working 1 a");
    assert_eq!(give_back(machine, &[holder(1, 1)]), ":1");
    assert_eq!((run(machine, "llen q"), machine.queues().held_elements()), (":0".into(), 0));
}

const UUID: &str = "0b9c6d1e-4f3a-4c2b-9d7e-5a1f2b3c4d5e";

fn protecting_libraries(level: FeatureLevel) -> Machine {
    let mut machine = Machine::default();
    machine.store_to_read().set_agreed_level(level);
    let queues = Protected::parse_list("celery,rq,sidekiq,huey").unwrap();
    apply(&mut machine, QueuesChange::Protect(queues).to_bytes());
    machine
}

#[test]
fn a_known_job_is_held_without_a_pattern_from_level_13_on() {
    for (level, held) in [(LEVEL_12, 0), (LEVEL_13, 1)] {
        let machine = &mut Machine::default();
        machine.store_to_read().set_agreed_level(level);
        run(machine, r#"rpush queue:a {"class":"Mail","jid":"a"} permit"#);
        pop(machine, "rpop queue:a", holder(1, 1), 0);
        pop(machine, "rpop queue:a", holder(2, 1), 0);
        assert_eq!(machine.queues().held_elements(), held);
        machine.give_back_all_holds();
        run(machine, "rpush other a");
        assert_eq!(machine.queues().returned_elements(), held as u64);
        machine.begin_snapshot();
        assert_eq!(finish_and_load_snapshot(machine).1.queues(), machine.queues());
    }
}

#[test]
fn from_level_14_on_only_the_marks_of_its_entry_make_an_element_a_job() {
    let job = r#"{"class":"Mail","jid":"a"}"#;
    let other_library = Marks(b"id name\nticket\n");
    for (marks, element, held) in [
        (Marks::NONE, job, 0),
        (Marks::ANY, "permit", 1),
        (other_library, "name,id", 1),
        (other_library, "ticket", 1),
        (other_library, job, 0),
    ] {
        let machine = &mut Machine::default();
        machine.store_to_read().set_agreed_level(MARKED_JOBS);
        run(machine, &format!("rpush queue:a {element}"));
        let words = &Invocation::encode_words("rpop", &[b"queue:a"]);
        let holder = Holder::marked(&holder(1, 1).to_bytes(0), marks);
        let pop = Invocation::new(row_named("rpop"), words, 1000).held_by(&holder);
        let op = RedisOp::to_write(0, Writing::Command(pop));
        assert_eq!(apply(machine, Command::Write { request: None, op }.to_bytes()), element);
        assert_eq!(machine.queues().held_elements(), held, "{element}");
        assert_eq!(machine.store().stored_bytes() > 0, held > 0);
    }
}

#[test]
fn a_job_that_has_returned_to_an_emptied_database_does_not_keep_level_13() {
    let machine = &mut protecting_libraries(LEVEL_13);
    run_in(machine, 20, r#"rpush queue:a {"class":"Mail","jid":"a"}"#, Version::Resp2, None);
    run_in(machine, 20, "rpop queue:a", Version::Resp2, Some(holder(1, 1).to_bytes(0)));
    assert_eq!(give_back(machine, &[holder(1, 1)]), ":1");
    run_in(machine, 20, "rpop queue:a", Version::Resp2, None);
    assert_eq!(machine.queues().copies.len(), 1);
    machine.set_membership(0, Rc::new(Membership { level: LEVEL_12, ..Membership::default() }));
    assert!(machine.queues().copies.is_empty());
}

/// For each library: how a job is added and taken, the record of another job, and its own.
fn recorded_jobs() -> [[String; 4]; 6] {
    let other_uuid = UUID.replace('0', "1");
    [
        [
            r#"lpush mail {"headers":{"task":"add"},"properties":{"delivery_tag":"t1"}}"#,
            "brpop mail 0",
            "hset unacked t2 x",
            "hset unacked t1 x",
        ]
        .map(str::to_owned),
        [
            "rpush rq:queue:a j1",
            "blpop rq:queue:a 0",
            "zadd rq:wip:a 1 j12:run",
            "zadd rq:wip:a 1 j1:run",
        ]
        .map(str::to_owned),
        ["rpush rq:queue:a j1", "lpop rq:queue:a", "zadd rq:failed:a 1 j1", "zadd rq:wip:a 1 j1"]
            .map(str::to_owned),
        [
            r#"zadd retry 1 {"args":[{"jid":"b"}],"jid":"a"}"#,
            "zpopmin retry",
            r#"lpush queue:q {"jid":"b"}"#,
            r#"lpush queue:q {"args":[{"jid":"b"}],"jid":"a","enqueued_at":2}"#,
        ]
        .map(str::to_owned),
        [
            r#"lpush queue:q {"jid":"a"}"#,
            "rpop queue:q",
            r#"lpush queue:r {"jid":"a"}"#,
            r#"rpush queue:r {"jid":"a"}"#,
        ]
        .map(str::to_owned),
        [
            format!("zadd huey.schedule.a 1 x{UUID}y"),
            "zpopmin huey.schedule.a".to_owned(),
            format!("lpush huey.redis.a {other_uuid}"),
            format!("lpush huey.redis.a z{UUID}"),
        ],
    ]
}

#[test]
fn the_record_of_a_job_ends_its_hold_from_level_9_on() {
    for [add, take, other, record] in recorded_jobs() {
        let machine = &mut protecting_libraries(LEVEL_9);
        run(machine, &add);
        pop(machine, &take, holder(1, 1), 0);
        run(machine, &other);
        assert_eq!(machine.queues().held_elements(), 1, "{other}");
        run(machine, &record);
        assert_eq!(machine.queues().held_elements(), 0, "{record}");

        let older = &mut protecting_libraries(LEVEL_8);
        run(older, &add);
        pop(older, &take, holder(1, 1), 0);
        run(older, &record);
        assert_eq!(older.queues().held_elements(), usize::from(!add.contains("mail")), "{record}");
    }
}

#[test]
fn a_late_record_takes_back_the_copy_that_still_waits_also_after_a_snapshot() {
    for [add, take, other, record] in recorded_jobs() {
        let (machine, queue) = (&mut protecting_libraries(LEVEL_9), add.split(' ').nth(1).unwrap());
        run(machine, &add);
        pop(machine, &take, holder(1, 1), 0);
        machine.give_back_all_holds();
        let (mut head, bytes_max) = (Vec::new(), machine.queues().bytes());
        machine.queues().encode_head(&mut head);
        assert_eq!(Queues::decode_head(&head[4..]), Ok((machine.queues().clone(), 0)));
        assert!(head.len() <= bytes_max);
        run(machine, &other);
        assert!(machine.store().is_collection(queue.as_bytes()), "{other}");
        run(machine, &record);
        assert!(!machine.store().is_collection(queue.as_bytes()), "{record}");
    }
}

/// RQ 3.1 drops a job of `rq:wip` that does not have the status yet.
#[test]
fn from_level_12_on_rq_records_a_job_by_its_status_or_its_end() {
    for record in [
        "hset rq:job:a:1 last_heartbeat 1 status started",
        "hmset rq:job:a:1 status started",
        "zrem rq:wip:q b:run a:1:run",
        "zrem rq:wip:q a:1",
    ] {
        let machine = &mut protecting_libraries(LEVEL_12);
        run(machine, "rpush rq:queue:q a:1");
        pop(machine, "blpop rq:queue:q 0", holder(1, 1), 0);
        for other in [
            "zadd rq:wip:q 1 a:1:run",
            "hset rq:job:a:1 status queued",
            "hset rq:job:a:1 description status started 1",
            "hset rq:job:1 status started",
            "zremrangebyscore rq:wip:q 0 1",
            "zrem rq:wip:q a:2:run",
            "zrem rq:scheduled:q a:1",
        ] {
            run(machine, other);
            assert_eq!(machine.queues().held_elements(), 1, "{other}");
        }
        run(machine, record);
        assert_eq!(machine.queues().held_elements(), 0, "{record}");
    }
}

#[test]
fn the_name_celery_holds_no_other_elements() {
    let machine = &mut protecting_libraries(LEVEL_9);
    run(machine, r#"rpush permits 1 {"task":"delivery_tag"} {"delivery_tag":"of-a-result"}"#);
    (1..=3).for_each(|connection| drop(pop(machine, "lpop permits", holder(connection, 1), 0)));
    assert_eq!(machine.queues().held_elements(), 0);
}

#[test]
fn each_due_job_of_huey_needs_its_own_record() {
    let (machine, other) = (&mut protecting_libraries(LEVEL_9), UUID.replace('0', "1"));
    run(machine, &format!("zadd huey.schedule.a 1 {UUID} 2 {other}"));
    pop(machine, "zpopmin huey.schedule.a 2", holder(1, 1), 0);
    run(machine, &format!("lpush huey.redis.a {UUID}"));
    pop(machine, "zpopmin huey.schedule.a 2", holder(1, 2), 1);
    assert!(machine.queues().holds().all(|hold| hold.holder.whole() == holder(1, 1)));
    machine.give_back_all_holds();
    assert_eq!(run(machine, "zrange huey.schedule.a 0 -1 withscores"), format!("{other} 2"));
}

#[test]
fn a_release_never_parks() {
    let machine = &mut protected();
    run(machine, "rpush q job");
    for connection in 1..=2 * u64::from(RETURNS_MAX) {
        assert_eq!(pop(machine, "lpop q", holder(connection, 1), 0), "job");
        let release = QueuesChange::Release(vec![holder(connection, 1)]).to_bytes();
        assert_eq!((&release[..5], release.len()), (&b"\x2d\0\0\0\x01"[..], 29));
        assert_eq!(apply(machine, release), ":1");
    }
}

#[test]
fn parked_elements_of_both_types_go_back_unless_their_queue_has_another_type() {
    let machine = &mut protected();
    for line in [
        "rpush raftkv:parked:q1 a b",
        "zadd raftkv:parked:q2 0.1 c -inf d",
        "rpush raftkv:parked:x e",
    ] {
        run(machine, line);
    }
    run(machine, "sadd x member");
    assert_eq!(apply(machine, b"\x2e\0\0\0\x02q*".to_vec()), ":4");
    assert_eq!(run(machine, "lrange q1 0 -1"), "a b");
    assert_eq!(run(machine, "zrange q2 0 -1 withscores"), "d -inf c 0.1");
    assert!(
        apply(machine, QueuesChange::Unpark(b"*".to_vec()).to_bytes()).starts_with("-ERR 'x' has")
    );
    assert_eq!(parked_elements(machine.store()), 1);
}

/// Connections pop, confirm and end at random, entries are repeated, and the node restarts from
/// snapshots.
#[test]
fn in_random_histories_each_element_is_confirmed_once_or_still_there() {
    const POPS: [&str; 5] =
        ["lpop q1", "rpop q2 2", "brpop q1 q2 0", "blpop q2 q1 0", "lmpop 2 q1 q2 left count 3"];
    for seed in 0..200 {
        let (mut rng, mut machine) = (fastrand::Rng::with_seed(seed), protected());
        let (mut pushed, mut confirmed) = (Vec::new(), Vec::new());
        // Each connection has its number, the number of its last pop, and its unconfirmed pops.
        let mut connections = [1, 2, 3].map(|number| (number, 0, Vec::<(u64, String)>::new()));
        for step in 0..200 {
            let (number, pops, open) = &mut connections[rng.usize(..3)];
            let arrived = open.drain(..rng.usize(..=open.len())).collect::<Vec<_>>();
            let holders = |pops: &[(u64, String)]| {
                pops.iter().map(|(pop, _)| holder(*number, *pop)).collect::<Vec<_>>()
            };
            if rng.bool() {
                let up_to = arrived.last().map_or(0, |(pop, _)| *pop);
                *pops += 1;
                let line = POPS[rng.usize(..POPS.len())];
                open.push((*pops, pop(&mut machine, line, holder(*number, *pops), up_to)));
            } else {
                let has_ended = rng.bool();
                let returned = if has_ended { holders(&std::mem::take(open)) } else { Vec::new() };
                let change = QueuesChange::Settle { confirmed: holders(&arrived), returned };
                (0..rng.u32(1..3)).for_each(|_| drop(apply(&mut machine, change.to_bytes())));
                *number += if has_ended { 3 } else { 0 };
            }
            confirmed.extend(arrived.into_iter().map(|(_, reply)| reply));
            if rng.bool() {
                pushed.push(format!("job{step}"));
                run(&mut machine, &format!("rpush q{} job{step}", rng.u32(1..3)));
            }
            if rng.u32(..20) == 0 {
                machine.begin_snapshot();
                machine = finish_and_load_snapshot(&mut machine).1;
            }
        }
        machine.give_back_all_holds();
        let lists = ["q1", "q2", "raftkv:parked:q1", "raftkv:parked:q2"];
        confirmed.extend(lists.map(|list| run(&mut machine, &format!("lrange {list} 0 -1"))));
        let words = confirmed.iter().flat_map(|reply| reply.split(' '));
        let mut found: Vec<_> = words.filter(|word| word.starts_with("job")).collect();
        found.sort_unstable();
        pushed.sort_unstable();
        assert_eq!(found, pushed, "seed {seed}");
    }
}
