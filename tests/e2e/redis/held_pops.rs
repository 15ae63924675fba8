//! Protected queues: what confirms a pop, and what gives its elements back.

use crate::support::processes::http::metrics;
use crate::support::processes::{Cluster, STEADY, await_condition, cltraft_at, run};
use crate::support::resp::Resp;

fn await_held(cluster: &Cluster, node: usize, held: usize) {
    let has = || cluster.info(node).is_some_and(|info| info["held_elements"] == held.to_string());
    await_condition(&format!("{held} held elements"), has);
}

fn cltraft(cluster: &Cluster, args: &[&str]) -> String {
    let (status, out, error) = run(&mut cltraft_at(&cluster.address(0), args));
    assert_eq!(status, Some(0), "{error}");
    out
}

/// Promise: An element of a protected queue returns unless its library has recorded it, or its delivery
/// is confirmed.
#[test]
fn each_rule_has_its_confirmation_and_other_keys_have_none() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[
        ("QUEUES PROTECT sidekiq celery", ":5"),
        ("QUEUES PROTECT sidekiq", ":0"),
        ("RPUSH queue:a 1 2 3", ":3"),
        ("RPUSH celery 1 2", ":2"),
        ("RPUSH permits 1", ":1"),
    ]);
    assert!(client.ask("QUEUES PROTECT sidekik").starts_with("-ERR 'sidekik' names no queues"));
    let connect = || Resp::connect(&cluster, 0);
    let (mut sidekiq, mut celery, mut semaphore) = (connect(), connect(), connect());
    semaphore.expect(&[("BLPOP permits 0", "[permits 1]")]);
    sidekiq.expect(&[("BRPOP queue:a 0", "[queue:a 3]"), ("BRPOP queue:a 0", "[queue:a 2]")]);
    celery.expect(&[("BRPOP celery 0", "[celery 2]"), ("PING", "+PONG")]);
    await_held(&cluster, 0, 2);
    assert!(client.ask("QUEUES LIST").contains("[pattern queue:* rule delivered held :1]"));
    // An orderly close confirms with `delivered`, and not with `next-pop`.
    drop(sidekiq);
    await_held(&cluster, 0, 1);
    connect().expect(&[("RPOP queue:a", "1")]);
    drop((celery, semaphore));
    await_held(&cluster, 0, 0);
    client.expect(&[("LRANGE celery 0 -1", "[1 2]"), ("EXISTS queue:a permits", ":0")]);
    // The next pop confirms, even if it finds nothing.
    let mut celery = connect();
    celery.expect(&[("RPOP celery 2", "[2 1]"), ("BRPOP celery 0.01", "(nil2)")]);
    drop(celery);
    await_held(&cluster, 0, 0);
    client.expect(&[("EXISTS celery", ":0")]);
    assert_eq!(metrics(&cluster, 0)["raftkv_returned_elements_total"], 1.0);
}

#[test]
fn a_backup_has_the_held_elements_in_their_queues_and_the_protection() {
    let (source, target) = (Cluster::start(1, &STEADY), Cluster::start(1, &STEADY));
    source.await_leader();
    target.await_leader();
    let shown = cltraft(&source, &["queues", "protect", "huey"]);
    assert_eq!(
        shown,
        "protected by the rule delivered: the queues huey.redis.*\n\
         protected by the rule delivered: the queues huey.schedule.*\n\
         elements: 0 held, 0 returned, 0 parked\n"
    );
    let mut worker = Resp::connect(&source, 0);
    worker.expect(&[
        ("ZADD huey.redis.a 1.5 job", ":1"),
        ("BZPOPMIN huey.redis.a 0", "[huey.redis.a job 1.5]"),
    ]);
    let file = source.data_dir(0).with_extension("backup");
    cltraft(&source, &["backup", file.to_str().unwrap()]);
    cltraft(&target, &["restore", file.to_str().unwrap()]);
    assert_eq!(cltraft(&target, &["queues", "list"]), shown);
    Resp::connect(&target, 0).expect(&[("ZRANGE huey.redis.a 0 -1 WITHSCORES", "[job 1.5]")]);
    assert!(
        cltraft(&target, &["queues", "unprotect", "huey"]).starts_with("no queue is protected")
    );
    assert!(cltraft(&target, &["queues", "protect", "celery:mail"]).starts_with(
        "protected by the rule next-pop: the queue mail\n\
         protected by the rule next-pop: the priorities of Celery's queue mail\n"
    ));
}

#[test]
fn parked_jobs_are_reported_everywhere_and_one_command_puts_them_back() {
    let cluster =
        Cluster::start(1, &[&STEADY[..], &["--protect-queues", "next-pop:jobs"]].concat());
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    await_condition("the protection", || client.ask("QUEUES LIST").contains("jobs"));
    client.expect(&[("RPUSH jobs poison", ":1")]);
    assert_eq!(metrics(&cluster, 0)[r#"raftkv_queue_length{db="0",queue="jobs"}"#], 1.0);
    for _ in 0..10 {
        Resp::connect(&cluster, 0).expect(&[("BLPOP jobs 0", "[jobs poison]")]);
    }
    cluster.await_log(0, "jobs are parked, and do not run: 1 in all, also of 'jobs'");
    assert!(client.ask("WHY").contains("cltraft queues unpark"));
    assert!(cltraft(&cluster, &["queues", "unpark"]).ends_with(" 0 parked\n"));
    client.expect(&[("LRANGE jobs 0 -1", "[poison]"), ("QUEUES UNPARK", ":0")]);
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
fn a_stop_does_not_repeat_a_job_that_is_running() {
    let (mut cluster, leader, victim) = protecting("sidekiq");
    let mut worker = Resp::connect(&cluster, victim);
    worker.expect(&[("RPUSH queue:a long", ":1"), ("BRPOP queue:a 0", "[queue:a long]")]);
    cluster.ask_to_stop(victim);
    assert!(worker.is_over() && cluster.await_exit(victim).success());
    await_held(&cluster, leader, 0);
    Resp::connect(&cluster, leader).expect(&[("LLEN queue:a", ":0")]);
}

/// The simulator has no kernel whose acknowledgements could be misread.
#[test]
fn the_kernel_tells_a_reply_that_has_arrived_from_one_that_meets_a_closed_socket() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("RPUSH huey.redis.a unread piped", ":2")]);
    let mut piping = Resp::connect(&cluster, 0);
    cluster.pause(0);
    piping.send_line("RPOP huey.redis.a");
    piping.shut_sending();
    cluster.resume(0);
    assert!(piping.hear_all_text().contains("piped"));
    await_held(&cluster, 0, 0);
    let mut leaving = Resp::connect(&cluster, 0);
    leaving.expect(&[("PING", "+PONG")]);
    cluster.pause(0);
    leaving.send_line("RPOP huey.redis.a");
    drop(leaving);
    cluster.resume(0);
    let has_returned = || cluster.info(0).is_some_and(|info| info["returned_elements"] == "1");
    await_condition("the return", has_returned);
    client.expect(&[("LRANGE huey.redis.a 0 -1", "[unread]")]);
}
