//! Protected queues: what confirms a pop, and what gives its elements back.

use super::blocking::registered;
use crate::support::processes::{Cluster, STEADY, await_condition, sleep};
use crate::support::resp::Resp;
use std::time::Duration;

fn await_held(cluster: &Cluster, node: usize, held: usize) {
    let has = || cluster.info(node).is_some_and(|info| info["held_elements"] == held.to_string());
    await_condition(&format!("{held} held elements"), has);
}

/// A socket that is closed with an unread reply resets its connection.
fn reset(mut worker: Resp) {
    worker.send_line("PING");
    sleep(Duration::from_millis(100));
}

/// A script that takes the due jobs of this key, as a scheduler does.
fn take_due(key: &str) -> String {
    let due = "redis.call('zrangebyscore',KEYS[1],'-inf',2)";
    format!("EVAL return({{{due},redis.call('zremrangebyscore',KEYS[1],'-inf',2)}})[1] 1 {key}")
}

/// A script that takes this job, and returns it.
fn take(key: &str, job: &str) -> String {
    format!("EVAL return({{false,ARGV[1]}})[redis.call('zrem',KEYS[1],ARGV[1])+1] 1 {key} {job}")
}

/// Promise: An element of a protected queue returns unless its library has recorded it, or its delivery
/// is confirmed.
#[test]
fn the_pops_of_a_killed_node_return_whether_it_comes_back_or_not() {
    let mut cluster = Cluster::start(3, &[&STEADY[..], &["--protect-queues", "celery"]].concat());
    for comes_back in [true, false] {
        let leader = cluster.await_voters(&[0, 1, 2]);
        let (victim, mut client) = ((leader + 1) % 3, Resp::connect(&cluster, leader));
        let mut worker = Resp::connect(&cluster, victim);
        await_condition("the protection", || worker.ask("QUEUES LIST").contains("celery"));
        worker.expect(&[("RPUSH celery job", ":1"), ("BRPOP celery 0", "[celery job]")]);
        cluster.kill(victim);
        if comes_back {
            cluster.start_node(victim);
        }
        await_held(&cluster, leader, 0);
        client.expect(&[("LRANGE celery 0 -1", "[job]"), ("DEL celery", ":1")]);
    }
}

#[test]
fn a_stopping_node_closes_a_worker_between_two_jobs_and_not_amid_a_pipeline() {
    let (mut cluster, leader, victim) = protecting("celery");
    let mut worker = Resp::connect(&cluster, victim);
    worker.expect(&[("RPUSH celery next last first", ":3"), ("RPOP celery", "first")]);
    cluster.ask_to_stop(victim);
    cluster.await_log(victim, "stops: SIGTERM");
    assert_eq!(worker.pipeline(&["INCR n", "RPOP celery"]), [":1", "last"]);
    worker.send_line("BRPOP celery 0");
    assert!(worker.is_over() && cluster.await_exit(victim).success());
    await_held(&cluster, leader, 0);
    Resp::connect(&cluster, leader).expect(&[("LRANGE celery 0 -1", "[next]")]);
}

const MESSAGE: &str = r#"{"headers":{"task":"add"},"properties":{"delivery_tag":"t"}}"#;

/// Promise: An element of a protected queue returns unless its library has recorded it, or its delivery
/// is confirmed.
#[test]
fn a_recorded_task_of_any_queue_stays_with_its_worker_whatever_ends() {
    let (mut cluster, leader, victim) = protecting("celery");
    let mut client = Resp::connect(&cluster, leader);
    let mut worker = Resp::connect(&cluster, victim);
    client.expect(&[(&format!("LPUSH mail {MESSAGE}"), ":1")]);
    worker.expect(&[("BRPOP mail 0", &format!("[mail {MESSAGE}]"))]);
    cluster.kill(victim);
    await_held(&cluster, leader, 1);
    client.pipeline(&["MULTI", "ZADD unacked_index 1 t", "HSET unacked t message", "EXEC"]);
    sleep(Duration::from_secs(20));
    await_held(&cluster, leader, 0);
    client.expect(&[("LLEN mail", ":0")]);
}

/// Promise: An element of a protected queue returns unless its library has recorded it, or its delivery
/// is confirmed.
#[test]
fn a_job_without_a_record_returns_a_grace_period_after_its_reset() {
    let (cluster, leader, follower) = protecting("rq");
    let mut client = Resp::connect(&cluster, leader);
    let mut worker = Resp::connect(&cluster, follower);
    worker.expect(&[("RPUSH rq:queue:a 7", ":1"), ("LPOP rq:queue:a", "7")]);
    sleep(Duration::from_secs(8));
    reset(worker);
    sleep(Duration::from_secs(4));
    client.expect(&[("LLEN rq:queue:a", ":0")]);
    sleep(Duration::from_secs(2));
    client.expect(&[
        ("LLEN rq:queue:a", ":1"),
        ("ZADD rq:wip:a 1 7:run", ":1"),
        ("LLEN rq:queue:a", ":1"),
        ("HSET rq:job:7 status started", ":1"),
        ("LLEN rq:queue:a", ":0"),
    ]);
}

#[test]
fn pipelined_reads_confirm_the_pop_before_them() {
    let (cluster, leader, _) = protecting("next-pop:q");
    let mut client = Resp::connect(&cluster, leader);
    for read in ["GET a", "MGET a", "HGET h f", "EXISTS a"] {
        let mut worker = Resp::connect(&cluster, leader);
        worker.expect(&[("RPUSH q done open", ":2"), ("LPOP q", "done")]);
        assert_eq!(worker.pipeline(&[read, read, "LPOP q"])[2], "open");
        drop(worker);
        await_held(&cluster, leader, 0);
        client.expect(&[("LRANGE q 0 -1", "[open]"), ("DEL q", ":1")]);
    }
}

#[test]
fn the_due_jobs_that_huey_has_not_pushed_return_after_a_failure_however_long_it_has_pushed() {
    let (mut cluster, leader, follower) = protecting("huey");
    let mut huey = Resp::connect(&cluster, follower);
    let jobs: Vec<_> = (0..5000).map(|it| format!("{it:08}-4f3a-4c2b-9d7e-5a1f2b3c4d5e")).collect();
    let take_due = &take_due("huey.schedule.a");
    huey.expect(&[(&format!("ZADD huey.schedule.a 1 {}", jobs.join(" 1 ")), ":5000")]);
    assert_eq!(huey.ask(take_due), format!("[{}]", jobs.join(" ")));
    for job in &jobs[..3] {
        sleep(Duration::from_secs(8));
        huey.ask(&format!("LPUSH huey.redis.a {job}"));
    }
    cluster.kill(3 - leader - follower);
    sleep(Duration::from_secs(1));
    huey.expect(&[(take_due, "[]")]);
    await_held(&cluster, leader, 0);
    huey.expect(&[("ZCARD huey.schedule.a", ":4997")]);
}

#[test]
fn a_job_that_cannot_be_pushed_into_a_full_store_is_never_parked() {
    let (cluster, _, follower) = protecting("sidekiq");
    let mut scheduler = Resp::connect(&cluster, follower);
    let job = r#"{"jid":"a"}"#;
    scheduler
        .expect(&[(&format!("ZADD schedule 1 {job}"), ":1"), ("CONFIG SET maxmemory 1", "+OK")]);
    let push = format!("LPUSH queue:a {job}");
    for lines in [&[&*push][..], &["MULTI", &push, "EXEC"]].repeat(12) {
        sleep(Duration::from_secs(1));
        scheduler.expect(&[(&take("schedule", job), job)]);
        assert!(scheduler.pipeline(lines).iter().any(|reply| reply.starts_with("-OOM")));
    }
}

#[test]
fn a_command_waits_its_whole_timeout_for_a_majority() {
    let mut cluster = Cluster::start(3, &["--request-timeout", "20s"]);
    let node = (cluster.await_voters(&[0, 1, 2]) + 1) % 3;
    let others = [(node + 1) % 3, (node + 2) % 3];
    others.into_iter().for_each(|other| cluster.kill(other));
    sleep(Duration::from_secs(60));
    let [mut early, mut late] = [(); 2].map(|()| Resp::connect(&cluster, node));
    early.send_line("INCR early");
    sleep(Duration::from_secs(15));
    late.send_line("INCR late");
    assert!(early.hear().starts_with("-CLUSTERDOWN"));
    others.into_iter().for_each(|other| cluster.start_node(other));
    assert_eq!([late.hear(), late.ask("EXISTS early")], [":1", ":0"]);
}

#[test]
fn del_drops_the_holds_of_a_queue_but_getdel_does_not() {
    let (cluster, leader, _) = protecting("celery");
    let mut client = Resp::connect(&cluster, leader);
    for (removal, left) in [("DEL celery", "[]"), ("GETDEL celery", "[a b]")] {
        let mut worker = Resp::connect(&cluster, leader);
        worker.expect(&[("RPUSH celery a b", ":2"), ("RPOP celery", "b")]);
        client.ask(removal);
        drop(worker);
        await_held(&cluster, leader, 0);
        client.expect(&[("LRANGE celery 0 -1", left)]);
    }
}

#[test]
fn without_a_majority_redis_py_is_disconnected_and_other_clients_get_an_error() {
    let flags = ["--election", "1s", "--request-timeout", "2s"];
    let mut cluster = Cluster::start(3, &flags);
    let node = (cluster.await_leader() + 1) % 3;
    let (mut python, mut other) = (Resp::connect(&cluster, node), Resp::connect(&cluster, node));
    other.expect(&[("QUEUES PROTECT rq", ":1")]);
    python.expect(&[("CLIENT SETINFO LIB-NAME redis-py", "+OK")]);
    python.send_line("BLPOP rq:queue:a 0");
    [1, 2].into_iter().for_each(|next| cluster.kill((node + next) % 3));
    assert!(other.ask("GET a").starts_with("-CLUSTERDOWN"));
    assert!(python.is_over());
    assert!(other.is_over(), "it is to find another node");
    // Celery records its jobs on a connection that never pops.
    let mut python = Resp::connect(&cluster, node);
    python.expect(&[("CLIENT SETINFO LIB-NAME redis-py", "+OK")]);
    python.send_line("GET unacked_mutex");
    assert!(python.is_over());
}

const SIDEKIQ_JOB: &str = r#"{"class":"Mail","args":[],"jid":"a"}"#;
const CELERY_TASK: &str = r#"{"body":"","headers":{"task":"add"},"properties":{"delivery_tag":"t","routing_key":"task"}}"#;

/// Promise: An element of a protected queue returns unless its library has recorded it, or its delivery
/// is confirmed.
#[test]
fn without_a_setting_the_jobs_of_the_known_libraries_return_and_nothing_else() {
    let (of_sidekiq, of_huey) = (take_due("schedule"), take_due("huey.schedule.a"));
    let resque_job = r#"{"class":"Mail","args":[]}"#;
    let queues = [
        ("LPUSH queue:a", SIDEKIQ_JOB, "BRPOP queue:a 0"),
        ("LPUSH shop:queue:a", SIDEKIQ_JOB, "BRPOP queue:none shop:queue:a 0"),
        ("ZADD schedule 1", SIDEKIQ_JOB, &of_sidekiq),
        ("LPUSH mail", CELERY_TASK, "BRPOP mail 0"),
        ("RPUSH rq:queue:a", "7", "LPOP rq:queue:a"),
        ("RPUSH resque:queue:a", resque_job, "LPOP resque:queue:a"),
        ("LPUSH huey.redis.a", "in-any-encoding", "BRPOP huey.redis.a 0"),
        ("ZADD huey.schedule.a 1", "in-any-encoding", &of_huey),
    ];
    for (are_jobs, is_at_leader) in [(true, false), (true, true), (false, false), (false, true)] {
        let mut cluster = Cluster::start(3, &STEADY);
        let leader = cluster.await_voters(&[0, 1, 2]);
        let victim = if is_at_leader { leader } else { (leader + 1) % 3 };
        let mut client = Resp::connect(&cluster, (leader + 2) % 3);
        client.expect(&[("HSET rq:job:7 status queued", ":1")]);
        let _workers = queues.map(|(push, job, pop)| {
            let element = if are_jobs { job } else { r#"{"jid":"a"}"# };
            let mut worker = Resp::connect(&cluster, victim);
            worker.expect(&[(&format!("{push} {element}"), ":1")]);
            assert!(!worker.ask(pop).starts_with('-'), "{pop}");
            worker
        });
        client.expect(&[("DBSIZE", ":1")]);
        cluster.kill(victim);
        sleep(Duration::from_secs(30));
        // The keys of RQ and Huey are nobody else's.
        client.expect(&[("DBSIZE", if are_jobs { ":9" } else { ":4" })]);
        client.expect(&[("EXISTS rq:queue:a huey.redis.a huey.schedule.a", ":3")]);
    }
}

/// Promise: An element of a protected queue returns unless its library has recorded it, or its delivery
/// is confirmed.
#[test]
fn the_other_settings_of_a_library_do_not_end_the_protection() {
    let envelope = |more| {
        format!(
            r#"{{"body":"","headers":{{}},"properties":{{"correlation_id":"c",{more}"delivery_tag":"t"}}}}"#
        )
    };
    let (of_protocol_1, result) = (envelope(r#""reply_to":"","#), envelope(""));
    let wrapped = r#"{"class":"Sidekiq::ActiveJob::Wrapper","wrapped":"Mail","args":[{"job_id":"j"}],"jid":"a"}"#;
    let resque_job = r#"{"class":"Mail","args":[]}"#;
    // Each has a queue, an element, its pop, and whether it is a job.
    let lists = [
        ("old", &*of_protocol_1, "BRPOP old old:9 0", true),
        ("results", &result, "BRPOP results results:9 0", false),
        ("app:mail", CELERY_TASK, "BRPOP app:mail app:mail:3 app:mail:6 app:mail:9 0", true),
        ("queue:rails", wrapped, "BRPOP queue:rails 0", true),
        ("jobs:queue:a", "7", "BLPOP jobs:queue:a 0", true),
        ("jobs:queue:unlisted", "7", "BLPOP jobs:queue:unlisted 0", false),
        ("resque:shop:queue:a", resque_job, "BLPOP resque:shop:queue:a 0", true),
        ("resque:shop:queue:b", "permit", "BLPOP resque:shop:queue:b 0", false),
    ];
    let mut cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let (victim, mut client) = ((leader + 1) % 3, Resp::connect(&cluster, leader));
    client.pipeline(&[
        "SADD jobs:workers w",
        "SADD jobs:queues jobs:queue:a",
        "HSET jobs:job:7 status queued",
        "SADD resque:shop:queues a b",
    ]);
    cluster.await_same_applied();
    let _workers = lists.map(|(queue, element, pop, _)| {
        let mut worker = registered(&cluster, victim, pop);
        client.expect(&[(&format!("RPUSH {queue} {element}"), ":1")]);
        assert!(worker.hear().contains(element), "{pop}");
        worker
    });
    let mut huey = registered(&cluster, victim, "BZPOPMIN huey.redis.a 0");
    client.expect(&[("ZADD huey.redis.a 0 12345678..huey.registry..", ":1")]);
    huey.hear();
    cluster.kill(victim);
    sleep(Duration::from_secs(30));
    client.expect(&[("ZCARD huey.redis.a", ":1")]);
    for (queue, _, _, is_job) in lists {
        client.expect(&[(&format!("LLEN {queue}"), if is_job { ":1" } else { ":0" })]);
    }
}

#[test]
fn without_a_setting_a_job_that_ends_its_workers_is_parked_and_del_drops_a_hold() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("HSET rq:job:7 status queued", ":1"), ("RPUSH rq:queue:a 7", ":1")]);
    for _ in 0..10 {
        let mut worker = Resp::connect(&cluster, 0);
        worker.expect(&[("LPOP rq:queue:a", "7")]);
        reset(worker);
        sleep(Duration::from_secs(6));
    }
    client.expect(&[("LLEN rq:queue:a", ":0"), ("QUEUES UNPARK", ":1"), ("LPOP rq:queue:a", "7")]);
    await_held(&cluster, 0, 1);
    client.expect(&[("DEL rq:queue:a", ":0")]);
    await_held(&cluster, 0, 0);
}

/// Three nodes that protect the queues of these libraries, their leader and a follower.
fn protecting(libraries: &str) -> (Cluster, usize, usize) {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let follower = (leader + 1) % 3;
    let reply = Resp::connect(&cluster, follower).ask(&format!("QUEUES PROTECT {libraries}"));
    assert!(reply.starts_with(':'), "{reply}");
    (cluster, leader, follower)
}

#[test]
fn the_due_jobs_that_a_script_has_taken_return_if_its_node_fails() {
    let (mut cluster, leader, victim) = protecting("sidekiq huey");
    let (mut sidekiq, mut huey) =
        (Resp::connect(&cluster, victim), Resp::connect(&cluster, victim));
    let (take, take_due) = (|job| take("retry", job), &take_due("huey.schedule.a"));
    sidekiq.expect(&[
        ("ZADD retry 1 pushed 2.5 taken 3 later 4 last", ":4"),
        (&take("last"), "last"),
        (&take("missing"), "(nil2)"),
        (&take("pushed"), "pushed"),
        (&take("taken"), "taken"),
        ("ZRANGE retry 0 -1", "[later]"),
    ]);
    huey.expect(&[
        ("SELECT 1", "+OK"),
        ("ZADD huey.schedule.a 1 a 2 b 3 c", ":3"),
        (take_due, "[a b]"),
    ]);
    // A worker that borrows the connection confirms nothing for the scheduler.
    huey.expect(&[("BRPOP huey.redis.a 0.01", "(nil2)")]);
    await_held(&cluster, leader, 3);
    cluster.kill(victim);
    cluster.start_node(victim);
    await_held(&cluster, leader, 0);
    let mut client = Resp::connect(&cluster, leader);
    client.expect(&[("ZRANGE retry 0 -1 WITHSCORES", "[taken 2.5 later 3]"), ("SELECT 1", "+OK")]);
    client.expect(&[(take_due, "[a b]"), (take_due, "[]")]);
    await_held(&cluster, leader, 0);
    client.expect(&[("ZRANGE huey.schedule.a 0 -1", "[c]")]);
    let moves =
        "EVAL return(redis.call('zrem',KEYS[1],'c')+redis.call('lpush','q','c')) 1 huey.schedule.a";
    client.expect(&[(moves, ":2")]);
    assert_eq!(cluster.info(leader).expect("it answers")["held_elements"], "0");
}

#[test]
fn a_job_returns_if_the_next_command_of_its_worker_finds_no_majority() {
    let mut cluster = Cluster::start(3, &["--election", "1s", "--request-timeout", "2s"]);
    let node = (cluster.await_voters(&[0, 1, 2]) + 1) % 3;
    let (others, mut worker) = ([(node + 1) % 3, (node + 2) % 3], Resp::connect(&cluster, node));
    worker.expect(&[
        ("QUEUES PROTECT rq", ":1"),
        ("RPUSH rq:queue:a 7", ":1"),
        ("LPOP rq:queue:a", "7"),
    ]);
    await_held(&cluster, node, 1);
    others.into_iter().for_each(|other| cluster.kill(other));
    assert!(worker.ask("HGETALL rq:job:7").starts_with("-CLUSTERDOWN"));
    others.into_iter().for_each(|other| cluster.start_node(other));
    await_held(&cluster, node, 0);
    Resp::connect(&cluster, node).expect(&[("LRANGE rq:queue:a 0 -1", "[7]")]);
}

/// Each has a push, a pop, and the library's record of the job.
const RECORDED: [[&str; 3]; 2] = [
    ["RPUSH rq:queue:a 7", "LPOP rq:queue:a", "HSET rq:job:7 status started"],
    [
        r#"RPUSH mail {"body":"","headers":{"task":"add"},"properties":{"delivery_tag":"t"}}"#,
        "BRPOP mail mail:9 0",
        "HSET unacked t message",
    ],
];

fn returned_elements(cluster: &Cluster, node: usize) -> String {
    cluster.info(node).expect("it answers")["returned_elements"].clone()
}

/// Promise: While nothing fails, no popped element returns.
#[test]
fn while_nothing_fails_no_job_returns_and_every_hold_ends() {
    let clients: [fn(Resp, &str) -> Option<Resp>; 4] = [
        |mut pooled, pop| {
            pooled.ask(pop);
            Some(pooled)
        },
        |mut one_shot, pop| {
            one_shot.ask(pop);
            None
        },
        |mut quitting, pop| {
            quitting.pipeline(&[pop, "QUIT"]);
            None
        },
        |mut piping, pop| {
            piping.send_line(pop);
            piping.shut_sending();
            assert!(!piping.hear_all_text().is_empty());
            None
        },
    ];
    for size in [1, 3] {
        let cluster = Cluster::start(size, &STEADY);
        let leader = cluster.await_voters(&Vec::from_iter(0..size));
        cluster.set_latency(Duration::from_millis(20));
        let mut client = Resp::connect(&cluster, leader);
        for ([push, pop, _], take) in RECORDED.iter().flat_map(|it| clients.map(|take| (it, take)))
        {
            client.expect(&[(push, ":1")]);
            let _open = take(Resp::connect(&cluster, (leader + 1) % size), pop);
            sleep(Duration::from_secs(11));
            assert_eq!(cluster.info(leader).expect("it answers")["held_elements"], "0", "{pop}");
            client.expect(&[("DBSIZE", ":0")]);
        }
        assert_eq!(returned_elements(&cluster, leader), "0");
    }
}

/// Promise: An element of a protected queue returns unless its library has recorded it, or its delivery
/// is confirmed.
#[test]
fn a_job_returns_if_the_node_that_was_to_record_it_fails_and_its_worker_closes_in_order() {
    let failures: [fn(&mut Cluster, usize, &str); 6] = [
        |cluster, node, _| cluster.kill(node),
        |cluster, node, _| cluster.cut_power(node),
        |cluster, node, _| cluster.pause(node),
        |cluster, node, _| cluster.ask_to_stop(node),
        |cluster, node, record| {
            let mut recorder = Resp::connect(cluster, node);
            recorder.expect(&[("CONFIG SET maxmemory 1", "+OK")]);
            assert!(recorder.ask(record).starts_with("-OOM"));
        },
        |cluster, node, _| {
            let mut recorder = Resp::connect(cluster, node);
            let kill = format!("CLIENT KILL ID {}", &recorder.ask("CLIENT ID")[1..]);
            Resp::connect(cluster, node).expect(&[(&kill, ":1")]);
        },
    ];
    // A worker notices at once, or after its timeout.
    for (fail, seconds) in failures.into_iter().flat_map(|it| [(it, 0), (it, 20)]) {
        for [push, pop, record] in RECORDED {
            let mut cluster = Cluster::start(3, &["--election", "5s"]);
            let leader = cluster.await_voters(&[0, 1, 2]);
            let mut worker = Resp::connect(&cluster, (leader + 1) % 3);
            worker.expect(&[(push, ":1")]);
            worker.ask(pop);
            fail(&mut cluster, (leader + 2) % 3, record);
            sleep(Duration::from_secs(seconds));
            drop(worker);
            sleep(Duration::from_secs(15));
            Resp::connect(&cluster, leader).expect(&[("DBSIZE", ":1")]);
        }
    }
}

#[test]
fn a_job_returns_if_its_worker_meets_a_stale_connection_to_a_node_that_has_restarted_or_left() {
    for has_left in [false, true] {
        let mut cluster = Cluster::start(3, &STEADY);
        let leader = cluster.await_voters(&[0, 1, 2]);
        let (other, mut client) = ((leader + 1) % 3, Resp::connect(&cluster, leader));
        sleep(Duration::from_secs(1));
        if has_left {
            client.expect(&[(&format!("RAFT REMOVE raft-{other}"), "+OK")]);
        } else {
            cluster.cut_power(other);
            sleep(Duration::from_secs(1));
            cluster.start_node(other);
        }
        sleep(Duration::from_secs(10));
        client.expect(&[("RPUSH rq:queue:a 7", ":1")]);
        Resp::connect(&cluster, leader).expect(&[("LPOP rq:queue:a", "7")]);
        sleep(Duration::from_secs(10));
        client.expect(&[("LRANGE rq:queue:a 0 -1", "[7]")]);
    }
}

#[test]
fn a_move_and_a_cancellation_stay_done_after_a_failure_and_so_does_a_pop_long_after_it() {
    let mut cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let victim = (leader + 1) % 3;
    let [mut operator, mut client] = [victim, leader].map(|node| Resp::connect(&cluster, node));
    let cancel =
        format!("EVAL return(redis.call('zrem',KEYS[1],ARGV[1])) 1 schedule {SIDEKIQ_JOB}");
    operator.expect(&[
        ("RPUSH rq:queue:a 7", ":1"),
        ("RPOPLPUSH rq:queue:a rq:queue:b", "7"),
        (&format!("ZADD schedule 1 {SIDEKIQ_JOB}"), ":1"),
        (&cancel, ":1"),
    ]);
    cluster.kill(victim);
    sleep(Duration::from_secs(40));
    client.expect(&[("KEYS *", "[rq:queue:b]")]);
    Resp::connect(&cluster, leader).expect(&[("LPOP rq:queue:b", "7")]);
    sleep(Duration::from_secs(20));
    client.expect(&[("DBSIZE", ":0")]);
}

/// Promise: While nothing fails, no popped element returns.
#[test]
fn overlapping_pops_are_confirmed_one_by_one_and_count_as_data_until_then() {
    let job = |number| format!(r#"{{"class":"Mail","args":"{:x<5000}","jid":"{number}"}}"#, "");
    for (in_flight, is_reset) in [(2, false), (2, true), (32, false), (32, true)] {
        let cluster = Cluster::start(3, &STEADY);
        let leader = cluster.await_voters(&[0, 1, 2]);
        let mut producer = Resp::connect(&cluster, leader);
        let mut worker = Resp::connect(&cluster, (leader + 1) % 3);
        let figure = |name: &str| -> usize {
            cluster.info(leader).expect("it answers")[name].parse().expect("a number")
        };
        worker.send_at_once(&vec!["BRPOP queue:a 0"; in_flight]);
        for number in 0..100 {
            producer.ask(&format!("LPUSH queue:a {}", job(number)));
            assert_eq!(worker.hear(), format!("[queue:a {}]", job(number)));
            worker.send_line("BRPOP queue:a 0");
        }
        sleep(Duration::from_secs(1));
        let held = figure("held_elements");
        assert!((1..=2).contains(&held) && figure("used_memory_dataset") > 5000 * held, "{held}");
        if is_reset {
            producer.ask(&format!("LPUSH queue:a {}", job(100)));
            sleep(Duration::from_secs(1));
        }
        drop(worker);
        await_held(&cluster, leader, 0);
        let returned = figure("returned_elements");
        assert!(if is_reset { (1..=2).contains(&returned) } else { returned == 0 }, "{returned}");
    }
}
