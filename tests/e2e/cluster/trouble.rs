//! Real processes that are misused or set up wrongly: what still works, and what the log says.

use crate::support::processes::{Cluster, QUICK, STEADY, await_condition, run};
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::thread;
use std::time::Duration;

/// The memory that a node has now, in bytes.
fn resident_bytes(cluster: &Cluster, node: usize) -> u64 {
    let path = format!("/proc/{}/statm", cluster.process_id(node));
    let pages = fs::read_to_string(path).expect("the process runs");
    let pages: u64 = pages.split(' ').nth(1).and_then(|it| it.parse().ok()).expect("a number");
    pages * 4096
}

/// Sends one line, and returns the first line of the reply.
fn ask(stream: &mut TcpStream, line: &str) -> String {
    stream.write_all(format!("{line}\n").as_bytes()).expect("it is sent");
    let mut answer = Vec::new();
    let mut byte = [0];
    while !answer.ends_with(b"\r\n") && stream.read(&mut byte).expect("it answers") == 1 {
        answer.push(byte[0]);
    }
    String::from_utf8(answer).expect("text").trim_end().to_string()
}

/// A short request may have a reply of a megabyte, and a client may send very many at once. Their cost
/// is bounded, at the leader and at a node that has to ask the leader.
#[test]
fn many_requests_for_a_large_value_cost_neither_memory_nor_leadership() {
    const VALUE_BYTES: usize = 1_000_000;
    const REQUESTS: usize = 200;
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let term = cluster.info(leader).expect("it answers")["raft_term"].clone();
    cluster.client().put(b"large", &vec![b'v'; VALUE_BYTES]).expect("it is written");
    for node in [leader, (leader + 1) % 3] {
        let mut stream = cluster.connect(node);
        let mut asking = stream.try_clone().expect("a second handle");
        let asked = thread::spawn(move || {
            asking.write_all("GET large\n".repeat(REQUESTS).as_bytes()).expect("it is sent");
        });
        let one = format!("${VALUE_BYTES}\r\n").len() + VALUE_BYTES + 2;
        let mut left = REQUESTS * one;
        let mut buffer = vec![0; 1 << 16];
        while left > 0 {
            let bytes = stream.read(&mut buffer).expect("the answers come");
            assert!(bytes > 0, "{left} bytes are missing from node {node}");
            left -= bytes;
        }
        asked.join().expect("it was sent");
    }
    for node in 0..3 {
        assert!(cluster.peak_mib(node) < 80, "node {node} took {} MiB", cluster.peak_mib(node));
        assert_eq!(cluster.info(node).expect("it answers")["raft_term"], term, "no election");
    }
}

/// Many clients announce the longest value, and keep its last byte back. Their cost is bounded, and
/// others are served meanwhile. Each of them is answered once its request is complete.
/// Promise: Garbage, stalls and floods on a connection stop no other client.
/// Promise: Connection memory is bounded.
#[test]
fn half_requests_of_many_clients_need_bounded_memory() {
    const CLIENTS: usize = 100;
    const VALUE_BYTES: usize = 1024 * 1024;
    const UNSERVED_MAX: u64 = 16 * 1024 * 1024;
    let cluster = Cluster::start(1, &["--unserved-bytes-max", "16MiB"]);
    let node = cluster.await_leader();
    let unserved = || -> u64 {
        cluster.info(node).expect("it answers")["unserved_bytes"].parse().expect("a number")
    };
    let (go_on, waits) = std::sync::mpsc::channel::<()>();
    let waits = std::sync::Arc::new(std::sync::Mutex::new(waits));
    let clients: Vec<_> = (0..CLIENTS)
        .map(|number| {
            let (mut stream, waits) = (cluster.connect(node), waits.clone());
            thread::spawn(move || {
                let head = format!("*3\r\n$3\r\nSET\r\n$2\r\nk{}\r\n$", number % 8);
                let half = [head.as_bytes(), format!("{VALUE_BYTES}\r\n").as_bytes()].concat();
                stream.write_all(&half).expect("it is sent");
                stream.write_all(&vec![b'v'; VALUE_BYTES]).expect("it is read some time");
                // All threads wait until the channel is closed.
                let told = waits.lock().expect("no thread panics with the lock").recv();
                assert!(told.is_err(), "nothing is sent");
                stream.write_all(b"\r\n").expect("the end is sent");
                let mut answer = String::new();
                BufReader::new(stream).read_line(&mut answer).expect("it answers");
                answer
            })
        })
        .collect();
    await_condition("more to be said than there is room for", || unserved() > UNSERVED_MAX / 2);
    for round in 0..20 {
        assert_eq!(cluster.nc(node, &format!("SET small {round}\n")), "+OK\r\n");
        assert!(unserved() <= UNSERVED_MAX, "{}", unserved());
    }
    drop(go_on);
    let answers: Vec<_> = clients.into_iter().map(|it| it.join().expect("an answer")).collect();
    // A node that cannot write 100 MiB in time sheds load. Only that may keep a client from being
    // served.
    let shed =
        answers.iter().filter(|answer| answer.starts_with("-TRYAGAIN more is asked")).count();
    let served = answers.iter().filter(|answer| *answer == "+OK\r\n").count();
    assert!(served > 0 && served + shed == CLIENTS, "{answers:?}");
    assert_eq!(cluster.info(node).expect("it answers")["unserved_clients_closed"], "0");
    await_condition("nothing to be left", || unserved() < 100);
    // 8 MiB of values, as much log, and the requests that wait.
    assert!(cluster.peak_mib(node) < 90, "it took {} MiB", cluster.peak_mib(node));
}

/// As in Redis with `maxmemory` and `noeviction`. The node recovers by itself.
/// Promise: A full store refuses growth, accepts deletes, and recovers.
#[test]
fn a_full_store_says_so_everywhere_and_accepts_deletes() {
    let cluster = Cluster::start(3, &[&QUICK[..], &["--store-bytes-max", "1MiB"]].concat());
    let leader = cluster.await_leader();
    let follower = (leader + 1) % 3;
    let mut stream = cluster.connect(follower);
    let value = "v".repeat(50_000);
    let set =
        |stream: &mut TcpStream, key: &str, value: &str| ask(stream, &format!("SET {key} {value}"));
    let taken =
        (0..100).take_while(|key| set(&mut stream, &format!("k{key}"), &value) == "+OK").count();
    assert!((20..=22).contains(&taken), "{taken} values of {} bytes", value.len());
    for node in [leader, follower] {
        let mut stream = cluster.connect(node);
        let refused = set(&mut stream, "new", &value);
        assert!(
            refused.starts_with("-OOM command not allowed when used memory > 'maxmemory'."),
            "{refused}"
        );
        assert!(refused.contains("nothing was done"), "{refused}");
        assert_eq!(set(&mut stream, "k0", &value), "+OK", "no longer than before");
        assert_eq!(ask(&mut stream, "STRLEN k1"), format!(":{}", value.len()));
        assert_eq!(ask(&mut stream, "EXISTS new"), ":0");
        assert_eq!(ask(&mut stream, "MULTI"), "+OK");
        // A node that knows that the store is full refuses the command, and any other one the whole.
        let replies = ["SET new 1", "EXEC"].map(|line| ask(&mut stream, line));
        let codes = replies.each_ref().map(|it| it.split(' ').next().unwrap_or_default());
        assert!(matches!(codes, ["-OOM", "-EXECABORT"] | ["+QUEUED", "-OOM"]), "{replies:?}");
    }
    let info = cluster.info(leader).expect("it answers");
    assert_eq!((&*info["growth_refused"], &*info["store_bytes_max"]), ("store", "1048576"));
    assert!(cluster.nc(leader, "WHY\n").contains("its store is full: "));
    let get = |path: &str| cluster.nc(leader, &format!("GET {path} HTTP/1.0\r\n\r\n"));
    let ready = get("/readyz");
    assert!(ready.starts_with("HTTP/1.0 200") || ready.starts_with("HTTP/1.1 200"), "{ready}");
    assert!(ready.contains("ready, but\n") && ready.contains("its store is full"), "{ready}");
    assert!(get("/metrics").contains("raftkv_growth_refused{reason=\"store\"} 1\n"));
    await_condition("the log to say so", || cluster.log(leader).contains("its store is full"));
    let servers = cluster.address(leader);
    let mut status = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    let (_, out, err) = run(status.args(["--servers", &servers, "status"]));
    assert!((out + &err).contains("its store is full: "));
    let mut put = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    let (code, _, err) =
        run(put.args(["--servers", &servers, "--timeout", "2s", "put", "new", "1"]));
    assert!(code == Some(3) && err.contains("not done: the store is still full"), "{err}");
    // Expiry and deletes make room.
    assert_eq!(ask(&mut stream, "PEXPIRE k2 1"), ":1");
    assert_eq!(ask(&mut stream, "DEL k3"), ":1");
    await_condition("room for another value", || set(&mut stream, "new", &value) == "+OK");
    await_condition("the node to say so", || {
        set(&mut stream, "k4", "");
        cluster.info(leader).is_some_and(|info| info["growth_refused"].is_empty())
    });
    assert_eq!(get("/readyz").lines().last(), Some("ready"));
}

/// The reply to a `SET` with a value of this length.
fn set(cluster: &Cluster, node: usize, bytes: usize) -> String {
    let mut stream = cluster.connect(node);
    write!(stream, "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${bytes}\r\n").expect("it reads");
    stream.write_all(&vec![b'v'; bytes]).expect("it reads");
    ask(&mut stream, "\r")
}

/// This happens while somebody changes the limits node by node.
/// Promise: The members' smallest key and value limits apply; larger, earlier values still replicate.
#[test]
fn a_member_with_smaller_limits_deposes_no_leader_and_is_named() {
    const LARGER: [&str; 2] = ["--value-bytes-max", "4MiB"];
    let mut cluster = Cluster::stopped(3, &STEADY);
    for node in 0..3 {
        let mut command = cluster.command(node);
        command.args(if node == 1 { ["--value-bytes-max", "1536KiB"] } else { LARGER });
        cluster.start_command(node, command);
    }
    cluster.await_leader();
    await_condition("a leader that would take more than raft-1", || {
        let leader = cluster.await_leader();
        leader != 1 || {
            cluster.nc(1, "RAFT TRANSFER raft-0\n");
            false
        }
    });
    let leader = cluster.await_leader();
    let term = cluster.info(leader).expect("it answers")["raft_term"].clone();
    for node in [leader, 2 - leader] {
        let refused = set(&cluster, node, 2 << 20);
        assert!(refused.contains("the limit is 1572864 bytes"), "{refused}");
        assert!(refused.contains("raft-1 takes no more") && refused.contains("nothing was done"));
    }
    assert_eq!(set(&cluster, leader, 1 << 20), "+OK");
    assert_eq!(cluster.nc(leader, "MULTI\nAPPEND k x\nEXEC\n").lines().count(), 4);
    let info = cluster.info(leader).expect("it answers");
    assert_eq!(info["raft_term"], term, "nobody was deposed");
    assert!(info["limits_differ"].contains("raft-1 takes 1572864"), "{}", info["limits_differ"]);
    assert!(cluster.nc(leader, "WHY\n").contains("and raft-1 takes 1572864"));
    await_condition("the log to say it", || cluster.log(leader).contains("raft-1 takes"));
    // raft-1 gets the value, too, although it would not accept it from a client. It comes with the log,
    // and with a snapshot.
    cluster.terminate(1);
    let mut command = cluster.command(1);
    command.args(LARGER);
    cluster.start_command(1, command);
    await_condition("raft-1 to take as much as the others", || {
        cluster.info(leader).is_some_and(|info| info["limits_differ"].is_empty())
    });
    assert_eq!(set(&cluster, leader, 2 << 20), "+OK");
    for wipe in [false, true] {
        cluster.terminate(1);
        if wipe {
            cluster.wipe(1);
        }
        let mut command = cluster.command(1);
        command.args(["--value-bytes-max", "1536KiB"]);
        cluster.start_command(1, command);
        cluster.await_voters(&[0, 1, 2]);
        cluster.await_same_applied();
    }
    assert_eq!(cluster.nc(1, "READONLY\nSTRLEN k\n"), format!("+OK\r\n:{}\r\n", 2 << 20));
    let status = run(Command::new(env!("CARGO_BIN_EXE_cltraft")).args([
        "--servers",
        &cluster.address(leader),
        "status",
    ]));
    assert!(status.1.contains("raft-1 takes 1572864") || status.2.contains("raft-1 takes 1572864"));
}

/// Promise: Closed connections leak nothing.
#[test]
fn connections_that_have_ended_cost_nothing() {
    const COUNT: usize = 10_000;
    /// If the node forgot to remove a map's entry, a connection would cost more than this.
    const EACH: u64 = 16;
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let long = "x".repeat(20_000);
    assert_eq!(cluster.nc(0, &format!("SET long {long}\n")), "+OK\r\n");
    let conversations: [(&str, &str); 6] = [
        ("GET long\n", "xxx\r\n"),
        ("GET /livez HTTP/1.1\r\nHost: a\r\n\r\n", "alive\n"),
        ("SUBSCRIBE a\n", "a\r\n:1\r\n"),
        ("CHANGES\n", "changes\r\n"),
        ("WATCH long\nMULTI\nGET long\n", "+QUEUED\r\n"),
        ("SCAN 0\n", "long\r\n"),
    ];
    for (said, answer_end) in conversations {
        let mut buffer = vec![0; 32 * 1024];
        let mut converse = |count| {
            for _ in 0..count {
                let mut stream = cluster.connect(0);
                stream.write_all(said.as_bytes()).expect("the node reads");
                let mut heard = Vec::new();
                while !String::from_utf8_lossy(&heard).contains(answer_end) {
                    let read = stream.read(&mut buffer).expect("the node answers");
                    assert!(
                        read > 0,
                        "{said:?} is answered by {:?}",
                        String::from_utf8_lossy(&heard)
                    );
                    heard.extend_from_slice(&buffer[..read]);
                }
            }
            await_condition("all to be closed", || {
                cluster.info(0).is_some_and(|info| info["connected_clients"] == "1")
            });
            resident_bytes(&cluster, 0)
        };
        let before = converse(COUNT / 10);
        let after = converse(COUNT);
        let each = after.saturating_sub(before) / COUNT as u64;
        assert!(each < EACH, "{each} bytes remain of each {said:?}");
    }
}

/// Promise: The idle timeout spares subscribers.
#[test]
fn a_client_that_asks_nothing_is_closed_if_that_is_wanted() {
    let cluster = Cluster::start(1, &["--client-idle-timeout", "1s"]);
    cluster.await_leader();
    assert!(cluster.nc(0, "CONFIG GET timeout\n").ends_with("\r\n$1\r\n1\r\n"));
    let [mut subscriber, mut streaming] = ["SUBSCRIBE news", "CHANGES"].map(|command| {
        let mut stream = cluster.connect(0);
        assert!(ask(&mut stream, command).starts_with('*'));
        BufReader::new(stream)
    });
    let mut idle = cluster.connect(0);
    assert_eq!(ask(&mut idle, "PING"), "+PONG");
    let mut half = cluster.connect(0);
    assert_eq!(ask(&mut half, "PING"), "+PONG");
    half.write_all(b"*2\r\n$3\r\nGET\r\n").expect("it is sent");
    for mut stream in [idle, half] {
        assert_eq!(stream.read(&mut [0]).expect("its end"), 0);
    }
    assert_eq!(cluster.nc(0, "PUBLISH news hello\nSET k v\n"), ":1\r\n+OK\r\n");
    for (stream, awaited) in [(&mut subscriber, "hello"), (&mut streaming, "k")] {
        while line(stream) != awaited {}
    }
}

/// The cluster remembers a limited number, and forgets those of others for them.
/// Promise: Opening sessions is rate-limited per address.
#[test]
fn a_client_that_opens_sessions_without_end_has_to_wait_and_others_do_not_notice() {
    const ASKED: usize = 2000;
    let cluster = Cluster::start(1, &[]);
    cluster.await_leader();
    let said = cluster.nc(0, &"SESSION OPEN\n".repeat(ASKED));
    let refused = said.matches("-TRYAGAIN this address opens too many sessions; nothing was done");
    let (refused, opened) = (refused.count(), said.matches('$').count());
    assert!(opened >= 1024 && refused > 0 && opened + refused == ASKED, "{opened}, {refused}");
    // It opens a session as well, and tries until it may.
    cluster.client().put(b"k", b"v").expect("it is written");
}

/// The first line of a reply, without its line ending.
fn line(stream: &mut impl BufRead) -> String {
    let mut line = String::new();
    assert!(stream.read_line(&mut line).expect("it answers") > 0, "the connection has ended");
    line.trim_end().to_string()
}

/// No turn reaches all these clients.
#[test]
fn redis_clients_of_an_overloaded_node_wait_and_are_not_refused() {
    const CLIENTS: usize = 200;
    const EACH: usize = 1000;
    let cluster = Cluster::start(1, &[]);
    let node = cluster.await_leader();
    let mut clients: Vec<_> = (0..CLIENTS).map(|_| BufReader::new(cluster.connect(node))).collect();
    for (number, client) in clients.iter_mut().enumerate() {
        let all = format!("INCR c{number}\n").repeat(EACH);
        client.get_mut().write_all(all.as_bytes()).expect("it is sent");
    }
    for client in &mut clients {
        (1..=EACH).for_each(|count| assert_eq!(line(client), format!(":{count}")));
    }
}

#[test]
fn one_client_too_many_is_refused_and_members_still_connect() {
    let mut cluster = Cluster::start(3, &["--connections-max", "10"]);
    let leader = cluster.await_leader();
    let follower = (leader + 1) % 3;
    // Two of the ten connections may belong to members. A client that has sent something stays.
    let mut clients = Vec::new();
    let refused = loop {
        let mut client = cluster.connect(leader);
        match ask(&mut client, "PING").as_str() {
            "+PONG" => clients.push(client),
            other => break other.to_string(),
        }
        assert!(clients.len() <= 10, "there is a limit");
    };
    assert_eq!(refused, "-ERR max number of clients reached");
    assert!(clients.len() >= 8, "{} had a place", clients.len());
    let mut another = cluster.client_of(leader, Duration::from_millis(100));
    let error = another.get(b"a").expect_err("it is full").to_string();
    assert!(error.contains("Busy"), "{error}");

    cluster.kill(follower);
    cluster.start_node(follower);
    await_condition("the member to follow the leader again", || {
        cluster.info(follower).is_some_and(|info| info["raft_leader"] == leader.to_string())
    });
    assert!(cluster.log(leader).contains("Busy: raft-"), "{}", cluster.log(leader));
}

/// The node's command line with another limit of open files.
fn with_open_files(cluster: &Cluster, node: usize, ulimit: &str) -> Command {
    let given = cluster.command(node);
    let mut command = Command::new("bash");
    command.args(["-c", &format!("ulimit {ulimit}; exec \"$0\" \"$@\"")]).arg(given.get_program());
    command.args(given.get_args());
    command
}

#[test]
fn clients_do_not_take_the_files_that_the_log_needs() {
    let flags = ["--segment-bytes", "4KiB", "--connections-max", "1000"];
    let mut cluster = Cluster::stopped(1, &flags);
    cluster.start_command(0, with_open_files(&cluster, 0, "-n 130"));
    cluster.await_leader();
    assert!(cluster.log(0).contains("connections are limited to 31, not to 1000"));
    let mut writer = cluster.connect(0);
    assert_eq!(ask(&mut writer, "PING"), "+PONG");
    let _others: Vec<TcpStream> = (0..300).map(|_| cluster.connect(0)).collect();
    for key in 0..100 {
        assert_eq!(ask(&mut writer, &format!("SET k{key} {}", "v".repeat(1000))), "+OK");
    }
}

#[test]
fn the_limit_of_open_files_is_raised_as_far_as_it_is_needed() {
    let mut cluster = Cluster::stopped(1, &["--connections-max", "200"]);
    cluster.start_command(0, with_open_files(&cluster, 0, "-S -n 64"));
    cluster.await_leader();
    let clients: Vec<TcpStream> = (0..150)
        .map(|_| {
            let mut client = cluster.connect(0);
            assert_eq!(ask(&mut client, "PING"), "+PONG");
            client
        })
        .collect();
    assert_eq!(clients.len(), 150);

    let cluster = Cluster::stopped(1, &[]);
    let (status, _, errors) = run(&mut with_open_files(&cluster, 0, "-n 64"));
    assert_eq!(status, Some(1));
    assert!(errors.contains("the limit of open files is 64"), "{errors}");
}

#[test]
fn a_mistake_in_one_nodes_peers_does_not_fill_anothers_log() {
    let mut cluster = Cluster::stopped(3, &["--log-level", "debug"]);
    for node in [0, 1] {
        cluster.start_node(node);
    }
    let peers = format!(
        "raf-0={},raf-1={},raft-2={}",
        cluster.address(0),
        cluster.address(1),
        cluster.address(2)
    );
    let mut command = cluster.command(2);
    command.args(["--peers", &peers]);
    cluster.start_command(2, command);
    await_condition("the wrong one to try again and again", || {
        cluster.log(1).matches("WrongNode").count() >= 5
    });
    let log = cluster.log(1);
    assert_eq!(log.matches("raft-2: it refuses this node").count(), 1, "{log}");
    assert!(
        !log.contains("raft-2 is connected") && !log.contains("raft-2 is disconnected"),
        "{log}"
    );
    assert!(cluster.log(2).contains("number 1 is raf-1 to raft-2, not raft-1"));
    let info = cluster.info(1).expect("it answers");
    assert!(info["peer_raft-2"].contains("number 1 is raf-1"), "{}", info["peer_raft-2"]);
    cluster.kill(2);
    cluster.start_node(2);
    cluster.await_leader();
    await_condition("the right one to be welcome", || {
        cluster.log(1).contains("raft-2 is connected")
    });
}

#[test]
fn a_node_without_a_leader_says_once_what_is_missing() {
    let mut cluster = Cluster::start(3, &["--heartbeat", "10ms", "--election", "50ms"]);
    cluster.await_leader();
    let before = cluster.log(0).matches("has had no leader").count();
    cluster.kill(1);
    cluster.kill(2);
    await_condition("a line that says what is missing", || {
        cluster.log(0).contains("raft-0 has had no leader for")
    });
    assert!(cluster.log(0).contains("2 of 3 voters must reach each other: raft-1: "));
    cluster.start_node(1);
    cluster.await_leader();
    let after = cluster.log(0).matches("has had no leader").count();
    assert_eq!(after, before + 1, "{}", cluster.log(0));
}

#[test]
fn a_leader_that_has_lost_its_majority_says_so() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    for node in (0..3).filter(|node| *node != leader) {
        cluster.kill(node);
    }
    await_condition("the leader to say that it is none any more", || {
        let log = cluster.log(leader);
        let line = format!("raft-{leader} no longer leads term");
        log.lines().any(|said| {
            said.contains(" WARN ") && said.contains(&line) && said.contains("majority")
        })
    });
}

#[test]
fn the_log_names_the_signal_that_ended_a_node() {
    let mut cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    assert_eq!(cluster.terminate(0).code(), Some(0));
    assert!(cluster.log(0).contains("raft-0 stops: SIGTERM"), "{}", cluster.log(0));
}
