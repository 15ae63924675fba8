//! Lock and Campaign calls that end without the lock, and elections with clients of two protocols.

use super::{Grpc, JSON, RST_STREAM, begin_post, call, field, number, post, with_alice};
use crate::support::processes::http::etcd_request;
use crate::support::processes::{Cluster, QUICK, STEADY, await_condition, wait_for_exit};
use crate::support::resp::Resp;
use raftkv_util::base64;
use raftkv_util::protobuf::{put_bytes, put_number};
use rustix::process::{Pid, Signal, kill_process};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};

const LOCK: &str = "/v3lockpb.Lock/Lock";
const CANCEL: [u8; 4] = 8u32.to_be_bytes();

/// A cluster with the leases 1 to 4, which outlast every test. Returns its leader, too.
fn with_leases(size: usize, flags: &[&str]) -> (Cluster, usize) {
    let cluster = Cluster::start(size, flags);
    let leader = cluster.await_leader();
    let mut client = cluster.client();
    for id in 1..=4 {
        client.grant_lease_as(id, std::time::Duration::from_secs(600)).expect("a lease");
    }
    (cluster, leader)
}

/// A request for the lock or the election `l`.
fn json(lease: u64) -> String {
    format!(r#"{{"name":"bA==","lease":{lease}}}"#)
}

fn message(lease: u64) -> Vec<u8> {
    let mut message = Vec::new();
    put_bytes(&mut message, 1, b"l");
    put_number(&mut message, 2, lease);
    message
}

fn begin_lock(cluster: &Cluster, node: usize, lease: u64) -> BufReader<TcpStream> {
    begin_post(cluster, node, "/v3/lock/lock", JSON, &json(lease))
}

fn answer(mut call: BufReader<TcpStream>) -> String {
    let mut answer = String::new();
    call.read_to_string(&mut answer).expect("an answer");
    answer
}

fn await_queue(cluster: &Cluster, wanted: &[&str]) {
    let mut client = cluster.client();
    await_condition(&format!("the queue {wanted:?}"), || {
        let (queue, _) = client.candidates(b"l").expect("there is a leader");
        queue.iter().map(|one| &one.key[..]).eq(wanted.iter().map(|key| key.as_bytes()))
    });
}

fn others(node: usize) -> [usize; 2] {
    [(node + 1) % 3, (node + 2) % 3]
}

#[test]
fn calls_that_are_given_up_while_there_is_no_leader_leave_the_queue() {
    let (mut cluster, node) = with_leases(3, &QUICK);
    cluster.client().put(b"l/1", b"").expect("the holder");
    let mut grpc = Grpc::connect(&cluster, node);
    let cancelled = grpc.begin(LOCK, None, &message(2));
    await_queue(&cluster, &["l/1", "l/2"]);
    let closed = begin_post(&cluster, node, "/v3/election/campaign", JSON, &json(3));
    await_queue(&cluster, &["l/1", "l/2", "l/3"]);
    others(node).into_iter().for_each(|other| cluster.kill(other));
    await_condition("no leader", || cluster.info(node).is_some_and(|it| it["raft_leader"] == "-1"));
    grpc.send(RST_STREAM, 0, cancelled, &CANCEL);
    drop(closed);
    // The removals have failed by the time that this later request has.
    assert!(!answer(begin_lock(&cluster, node, 4)).starts_with("HTTP/1.1 200"));
    others(node).into_iter().for_each(|other| cluster.start_node(other));
    await_queue(&cluster, &["l/1"]);
}

/// The followers are gone, so the key is in the leader's log and not committed when the call fails.
fn fail_with_unknown_outcome() -> (Cluster, usize) {
    let (mut cluster, _) = with_leases(3, &STEADY);
    let leader = cluster.await_leader();
    cluster.await_same_applied();
    others(leader).into_iter().for_each(|other| cluster.kill(other));
    let failed = answer(begin_lock(&cluster, leader, 1));
    assert!(failed.contains("request timed out"), "{failed}");
    (cluster, leader)
}

/// Promise: A failed lock call leaves the queue, and removes no holder.
#[test]
fn a_key_that_is_committed_after_its_call_has_failed_is_removed() {
    let (mut cluster, leader) = fail_with_unknown_outcome();
    // Of these two, only the former leader can win, so its entry is committed.
    cluster.start_node(others(leader)[0]);
    assert_eq!(cluster.await_leader(), leader);
    assert!(answer(begin_lock(&cluster, leader, 2)).starts_with("HTTP/1.1 200"));
    await_queue(&cluster, &["l/2"]);
}

#[test]
fn a_key_that_two_failed_calls_have_written_is_removed() {
    let (mut cluster, _) = with_leases(3, &STEADY);
    let leader = cluster.await_leader();
    cluster.await_same_applied();
    others(leader).into_iter().for_each(|other| cluster.kill(other));
    for call in [begin_lock(&cluster, leader, 1), begin_lock(&cluster, leader, 1)] {
        let failed = answer(call);
        assert!(failed.contains("request timed out"), "{failed}");
    }
    cluster.start_node(others(leader)[0]);
    assert_eq!(cluster.await_leader(), leader);
    await_queue(&cluster, &[]);
}

/// Promise: A failed lock call leaves the queue, and removes no holder.
#[test]
fn a_failed_call_leaves_the_key_with_which_its_retry_holds_the_lock() {
    let (mut cluster, former) = fail_with_unknown_outcome();
    cluster.pause(former);
    others(former).into_iter().for_each(|other| cluster.start_node(other));
    let leader = cluster.await_leader_among(&others(former));
    await_condition("the new leader to apply its log", || {
        cluster.info(leader).is_some_and(|it| it["raft_last_applied"] == it["raft_last_log_index"])
    });
    let held = number(&call(&cluster, leader, "/v3/lock/lock", &json(1)), "revision");
    cluster.resume(former);
    await_condition("the former leader to look at the key", || cluster.await_same_applied() > held);
    // This write follows whatever that node has decided.
    Resp::connect(&cluster, former).expect(&[("SET a 1", "+OK"), ("EXISTS l/1", ":1")]);
}

#[test]
fn the_last_call_of_a_lease_has_its_place_in_the_queue() {
    let (cluster, _) = with_leases(1, &QUICK);
    let mut redis = Resp::connect(&cluster, 0);
    call(&cluster, 0, "/v3/lock/lock", &json(1));
    let first = begin_lock(&cluster, 0, 2);
    await_queue(&cluster, &["l/1", "l/2"]);
    let rewritten = begin_lock(&cluster, 0, 3);
    await_queue(&cluster, &["l/1", "l/2", "l/3"]);
    let second = begin_lock(&cluster, 0, 2);
    await_condition("the second call", || redis.ask("STAT l/2").contains("version :2"));
    redis.expect(&[("SET l/3 new LEASE 3", "+OK")]);
    drop((first, rewritten));
    await_queue(&cluster, &["l/1", "l/2"]);
    redis.expect(&[("DEL l/1", ":1")]);
    assert!(answer(second).starts_with("HTTP/1.1 200"));
    // The holder asks again, and gives up at once.
    drop(begin_lock(&cluster, 0, 2));
    await_condition("the third call", || redis.ask("STAT l/2").contains("version :3"));
    cluster.await_same_applied();
    redis.expect(&[("SET a 1", "+OK"), ("SET a 2", "+OK"), ("EXISTS l/2", ":1")]);
}

#[test]
fn a_waiting_call_fails_as_soon_as_its_key_is_gone() {
    let (cluster, _) = with_leases(1, &QUICK);
    let mut redis = Resp::connect(&cluster, 0);
    call(&cluster, 0, "/v3/lock/lock", &json(1));
    let created_again = ["MULTI", "DEL l/1 l/4", "SET l/3 x", "SET l/4 x LEASE 4", "EXEC"];
    for (lease, commands) in [(2, &["LEASE REVOKE 2"][..]), (3, &["DEL l/3"]), (4, &created_again)]
    {
        let waiter = begin_lock(&cluster, 0, lease);
        await_queue(&cluster, &["l/1", &format!("l/{lease}")]);
        commands.iter().for_each(|command| drop(redis.ask(command)));
        assert!(answer(waiter).contains("mutex: session is expired"), "{commands:?}");
    }
}

#[test]
fn a_call_leaves_the_queue_at_its_deadline_although_its_client_does_not_cancel_it() {
    let (cluster, _) = with_leases(1, &QUICK);
    let mut grpc = Grpc::connect(&cluster, 0);
    let fail = |grpc: &mut Grpc, timeout| {
        let late = grpc.begin(LOCK, Some(("grpc-timeout", timeout)), &message(1));
        assert!(String::from_utf8_lossy(&grpc.answer(late).1).contains("deadline exceeded"));
    };
    fail(&mut grpc, "1n");
    assert_eq!(field(&grpc.call(LOCK, &message(2)).0, 2), b"l/2");
    fail(&mut grpc, "300m");
    await_queue(&cluster, &["l/2"]);
}

#[test]
fn a_waiter_that_loses_its_permission_leaves_the_queue() {
    let (cluster, mut redis, headers) = with_alice("l/*");
    redis.expect(&[("LEASE GRANT 600 2", ":2"), ("SET l/1 holder", "+OK")]);
    let waiter = begin_post(&cluster, 0, "/v3/lock/lock", &headers, &json(2));
    await_condition("the waiter", || redis.ask("EXISTS l/2") == ":1");
    redis.expect(&[("ACL SETUSER alice resetkeys ~b*", "+OK"), ("DEL l/1", ":1")]);
    assert!(answer(waiter).contains("permission denied"));
    await_condition("its key to go", || redis.ask("EXISTS l/2") == ":0");
}

#[test]
fn a_node_that_stops_takes_its_waiters_out_of_the_queue() {
    let (mut cluster, leader) = with_leases(3, &QUICK);
    cluster.client().put(b"l/1", b"").expect("the holder");
    for node in [others(leader)[0], leader] {
        let waiter = begin_lock(&cluster, node, 2);
        await_queue(&cluster, &["l/1", "l/2"]);
        cluster.terminate(node);
        assert!(answer(waiter).starts_with("HTTP/1.1 503"));
        await_queue(&cluster, &["l/1"]);
        cluster.start_node(node);
        cluster.await_leader();
    }
}

#[test]
fn a_node_that_stops_gives_a_free_lock_but_lets_nobody_wait() {
    let (mut cluster, leader) = with_leases(3, &["--election", "2s"]);
    let node = others(leader)[0];
    let [first, second, mut late] = [(); 3].map(|()| cluster.connect(node));
    let lock = |mut stream: TcpStream, lease| {
        stream.write_all(etcd_request("lock/lock", &json(lease)).as_bytes()).unwrap();
        answer(BufReader::new(stream))
    };
    // The beginning of a command keeps the node from ending at once.
    let mut slow = cluster.connect(node);
    slow.write_all(b"PING\r\nPI").unwrap();
    slow.read_exact(&mut [0; 7]).unwrap();
    cluster.ask_to_stop(node);
    cluster.await_log(node, "stops: SIGTERM");
    assert!(lock(first, 1).starts_with("HTTP/1.1 200"));
    assert!(lock(second, 2).starts_with("HTTP/1.1 503"));
    late.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").unwrap();
    assert_eq!(late.read(&mut [0]).unwrap(), 0, "no gRPC client gets in after GOAWAY");
    drop(slow);
    assert!(cluster.await_exit(node).success());
    await_queue(&cluster, &["l/1"]);
}

/// Promise: A lock has one holder across all protocols, and its tokens rise.
#[test]
fn writing_a_key_again_moves_nobody_in_an_election() {
    let (cluster, _) = with_leases(1, &QUICK);
    let start = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        command.env("RAFTKV_SERVERS", cluster.address(0)).args(words).stdout(Stdio::piped());
        let mut child = command.spawn().expect("it starts");
        let said = BufReader::new(child.stdout.take().expect("a pipe"));
        (child, said.lines().map(|line| line.expect("text")))
    };
    let (mut client, mut redis) = (cluster.client(), Resp::connect(&cluster, 0));
    let mut queue_of = |length| {
        await_condition("a candidate", || client.candidates(b"l").unwrap().0.len() == length);
        client.candidates(b"l").unwrap().0
    };
    let token = number(&call(&cluster, 0, "/v3/election/campaign", &json(1)), "rev");
    let (observer, mut seen) = start(&["observe", "l"]);
    assert_eq!(seen.next(), Some(format!("{token} ")));
    let (second, mut second_says) = start(&["elect", "l", "second"]);
    queue_of(2);
    let (third, _third_says) = start(&["elect", "l", "third"]);
    let queue = queue_of(3);
    let leader = format!(r#""leader":{{"key":"{}","rev":{token}}}"#, base64::encode(b"l/1"));
    let proclaim = format!(r#"{{{leader},"value":"{}"}}"#, base64::encode(b"new"));
    assert_eq!(post(&cluster, 0, "/v3/election/proclaim", JSON, &proclaim).0, 200);
    assert!(redis.ask("STAT l/1").contains("lease :1"), "a Proclaim without a lease keeps it");
    assert_eq!(seen.next(), Some(format!("{token} new")));
    kill_process(Pid::from_child(&observer), Signal::STOP).expect("it runs");
    (0..5).for_each(|value| drop(redis.ask(&format!("SET l/1 {value} LEASE 1"))));
    kill_process(Pid::from_child(&observer), Signal::CONT).expect("it runs");
    (0..5).for_each(|value| assert_eq!(seen.next(), Some(format!("{token} {value}"))));
    redis.ask(&format!("APPEND {} !", String::from_utf8_lossy(&queue[1].key)));
    assert_eq!(queue_of(3), queue);
    call(&cluster, 0, "/v3/election/resign", &format!("{{{leader}}}"));
    assert_eq!(second_says.next(), Some(queue[1].token.to_string()));
    assert_eq!(seen.next(), Some(format!("{} second!", queue[1].token)));
    for (mut child, status) in [(third, 3), (second, 0), (observer, 0)] {
        kill_process(Pid::from_child(&child), Signal::TERM).expect("it runs");
        assert_eq!(wait_for_exit(&mut child).code(), Some(status));
    }
}
