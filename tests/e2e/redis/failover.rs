//! What clients notice when a leader is killed, frozen or stopped, or a connection between nodes ends.

use crate::support::processes::{Cluster, await_condition};
use crate::support::resp::Resp;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

const COUNT: &str = "EVAL return(redis.call('incr',KEYS[1])) 1";
const LOOK: &str = "EVAL return(redis.call('incrby',KEYS[1],0)) 1";

/// One pipeline after the other. Each reply shows that everything before it was done once, in order.
fn count_on(mut client: Resp, name: usize, rounds: &AtomicUsize, stop: &AtomicBool) {
    let (key, mut count) = (format!("n{name}"), 0);
    while !stop.load(Relaxed) {
        let reads = format!("EVAL return(tonumber(redis.call('get',KEYS[1]))) 1 {key}");
        let lines = match name % 3 {
            0 => format!("INCR {key};GET {key};MULTI;INCR {key};EXEC"),
            1 => format!("{COUNT} {key};{reads};{COUNT} {key};{LOOK} {key}"),
            _ => format!("RPUSH {key} {count};BRPOP {key} 0;LLEN {key}"),
        };
        let (one, two) = (count + 1, count + 2);
        let expected = match name % 3 {
            0 => format!(":{one};{one};+OK;+QUEUED;[:{two}]"),
            1 => format!(":{one};:{one};:{two};:{two}"),
            _ => format!(":1;[{key} {count}];:0"),
        };
        assert_eq!(client.pipeline(&lines.split(';').collect::<Vec<_>>()).join(";"), expected);
        count += 2;
        rounds.fetch_add(1, Relaxed);
    }
}

/// Clients of the nodes other than the leader count while `fault` strikes it.
fn survive(times: usize, fault: impl Fn(&mut Cluster, usize)) {
    let mut cluster = Cluster::start(3, &["--election", "500ms", "--request-timeout", "30s"]);
    for time in 0..times {
        let leader = cluster.await_voters(&[0, 1, 2]);
        let (stop, rounds) = (&AtomicBool::new(false), &AtomicUsize::new(0));
        std::thread::scope(|scope| {
            let clients: Vec<_> = (0..6)
                .map(|at| {
                    let client = Resp::connect(&cluster, (leader + 1 + at % 2) % 3);
                    scope.spawn(move || count_on(client, 6 * time + at, rounds, stop))
                })
                .collect();
            let go_on = || {
                let more = rounds.load(Relaxed) + 60;
                let has_failed = || clients.iter().any(|client| client.is_finished());
                await_condition("further rounds", || rounds.load(Relaxed) >= more || has_failed());
            };
            go_on();
            fault(&mut cluster, leader);
            go_on();
            stop.store(true, Relaxed);
        });
    }
}

fn others(leader: usize) -> [usize; 2] {
    [(leader + 1) % 3, (leader + 2) % 3]
}

#[test]
fn clients_of_other_nodes_notice_nothing_when_the_leader_is_killed() {
    survive(3, |cluster, leader| {
        cluster.kill(leader);
        cluster.await_leader_among(&others(leader));
        cluster.start_node(leader);
    });
}

#[test]
fn clients_of_other_nodes_notice_nothing_when_the_leader_stops() {
    survive(3, |cluster, leader| {
        assert!(cluster.terminate(leader).success());
        cluster.start_node(leader);
    });
}

#[test]
fn clients_of_other_nodes_notice_nothing_when_the_leader_is_frozen() {
    survive(2, |cluster, leader| {
        cluster.pause(leader);
        cluster.await_leader_among(&others(leader));
        cluster.resume(leader);
    });
}

#[test]
fn a_stopping_node_serves_on_and_then_closes_blocked_clients_without_a_reply() {
    let mut cluster = Cluster::start(3, &["--election", "1500ms", "--stop-delay", "3s"]);
    let leader = cluster.await_leader();
    let (mut client, mut waiter) =
        (Resp::connect(&cluster, leader), Resp::connect(&cluster, leader));
    waiter.send_line("BRPOP jobs 0");
    cluster.ask_to_stop(leader);
    cluster.await_log(leader, "is unready");
    client.expect(&[("INCR n", ":1"), ("GET n", "1")]);
    assert!(waiter.is_over() && client.is_over() && cluster.await_exit(leader).success());
}

/// Like Lettuce, the client never pauses, reads only now and then, and drops its unread replies when a
/// send fails. Returns the number of replies.
fn count_until_closed(mut stream: TcpStream, at_first_reply: impl Fn()) -> usize {
    stream.set_nodelay(true).unwrap();
    stream.set_nonblocking(true).unwrap();
    let (mut answered, mut replies) = (0, [0; 64 * 1024]);
    loop {
        for _ in 0..50 {
            if stream.write_all(b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n").is_err() {
                return answered;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        while let Ok(length) = stream.read(&mut replies) {
            if length == 0 {
                return answered;
            }
            assert!(!replies[..length].contains(&b'-'), "{}", replies[..length].escape_ascii());
            if answered == 0 {
                at_first_reply();
            }
            answered += replies[..length].iter().filter(|byte| **byte == b':').count();
        }
    }
}

/// A write that is done but not answered would be sent again.
#[test]
fn planned_stops_answer_every_write_that_they_do_on_a_shared_connection() {
    let mut cluster = Cluster::start(3, &["--election", "1s"]);
    let mut answered = 0;
    for stop in 0..6 {
        let node = (cluster.await_voters(&[0, 1, 2]) + stop % 2) % 3;
        answered += count_until_closed(cluster.connect(node), || cluster.ask_to_stop(node));
        assert!(cluster.await_exit(node).success());
        assert_eq!(Resp::connect(&cluster, others(node)[0]).ask("GET n"), answered.to_string());
        cluster.start_node(node);
    }
}

#[test]
fn a_stopping_node_ends_with_clients_that_wait_for_the_replies_to_long_commands() {
    let mut cluster = Cluster::start(1, &["--election", "300ms"]);
    cluster.await_leader();
    let queues: String = (0..300).map(|queue| format!(" queue:{queue}")).collect();
    let commands = [format!("RPUSH jobs {}\n", "j".repeat(2000)), format!("BRPOP{queues} 1\n")];
    let clients = commands.map(|command| {
        let mut client = cluster.connect(0);
        let mut replies = BufReader::new(client.try_clone().unwrap()).lines();
        let mut ask = move || {
            client.write_all(command.as_bytes()).ok()?;
            replies.next()?.ok().inspect(|reply| assert!(!reply.starts_with('-'), "{reply}"))
        };
        assert!(ask().is_some());
        std::thread::spawn(move || std::iter::from_fn(ask).count())
    });
    assert!(cluster.terminate(0).success());
    clients.into_iter().for_each(|client| assert!(client.join().is_ok()));
}

#[test]
fn a_stopping_node_awaits_the_reply_to_a_long_command_and_lets_its_client_read() {
    let mut cluster = Cluster::start(3, &["--election", "300ms", "--script-timeout", "100ms"]);
    let follower = others(cluster.await_voters(&[0, 1, 2]))[0];
    let mut client = Resp::connect(&cluster, follower);
    client.expect(&[("SETRANGE long 5000000 x", ":5000001")]);
    // TCP would hold a second write back until the first is acknowledged, which looks like a pause.
    client.send_at_once(&["EVAL while(true)do\tend 0", "GET long"]);
    cluster.ask_to_stop(follower);
    let reply = client.hear();
    assert!(reply.contains("--script-timeout"), "{reply}");
    assert_eq!(client.hear().len(), 5_000_001);
    assert!(cluster.await_exit(follower).success());
}

#[test]
fn a_deposed_leader_repeats_the_reads_and_writes_of_a_pipeline_in_their_order() {
    let mut cluster = Cluster::start(3, &["--election", "1s", "--request-timeout", "60s"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, leader);
    client.expect(&[("QUEUES PROTECT rq", ":1")]);
    let mut reader = Resp::connect(&cluster, leader);
    reader.expect(&[("SET fixed 7", "+OK")]);
    let received =
        |it: &Cluster| it.info(leader).expect("it answers")["raft_last_log_index"].clone();
    let mut getter = cluster.connect(leader);
    let before = received(&cluster);
    others(leader).into_iter().for_each(|node| cluster.kill(node));
    getter.write_all(&b"*2\r\n$3\r\nGET\r\n$5\r\nfixed\r\n".repeat(3)).unwrap();
    (0..8).for_each(|_| reader.send(&["EVAL", "return redis.call('get', 'fixed')", "0"]));
    (0..20).flat_map(|_| ["INCR n", "GET n"]).for_each(|line| client.send_line(line));
    await_condition("the first write to be in the log", || received(&cluster) != before);
    cluster.pause(leader);
    others(leader).into_iter().for_each(|node| cluster.start_node(node));
    cluster.await_leader_among(&others(leader));
    cluster.resume(leader);
    for count in 1..=20 {
        assert_eq!([client.hear(), client.hear()], [format!(":{count}"), count.to_string()]);
    }
    (0..8).for_each(|_| assert_eq!(reader.hear(), "7"));
    let mut replies = [0; 21];
    getter.read_exact(&mut replies).unwrap();
    assert_eq!(String::from_utf8_lossy(&replies), "$1\r\n7\r\n".repeat(3));
}
