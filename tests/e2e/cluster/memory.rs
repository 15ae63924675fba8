//! Clients and peers try to make real processes hold more than they may. The tests measure the cost, and
//! check that others are served meanwhile.

use crate::support::processes::forger::{Forger, member, standing_of_a_member, stranger};
use crate::support::processes::{Cluster, Info, PATIENCE, QUICK, STEADY, await_condition};
use crate::support::resp::Resp;
use raftkv_kv::{Answer, FailureCode, Request};
use raftkv_node::NodeMessage;
use raftkv_protocol::binary::forward::of_fields;
use raftkv_protocol::binary::hello::{HelloReply, RefusedCode};
use raftkv_protocol::binary::peer;
use raftkv_raft::MEMBERS_MAX;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

const MIB: u64 = 1024 * 1024;

fn number(info: &Info, name: &str) -> u64 {
    info[name].parse().unwrap_or_else(|_| panic!("{name}: {}", info[name]))
}

fn field(cluster: &Cluster, node: usize, name: &str) -> u64 {
    number(&cluster.info(node).expect("it answers"), name)
}

fn command(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend_from_slice(format!("${}\r\n", word.len()).as_bytes());
        bytes.extend_from_slice(word);
        bytes.extend_from_slice(b"\r\n");
    }
    bytes
}

/// A line without its line ending.
fn line(stream: &mut TcpStream) -> String {
    let (mut line, mut byte) = (Vec::new(), [0]);
    while !line.ends_with(b"\r\n") && stream.read(&mut byte).expect("it answers") == 1 {
        line.push(byte[0]);
    }
    String::from_utf8(line).expect("text").trim_end().to_string()
}

fn ask(stream: &mut TcpStream, words: &[&[u8]]) -> String {
    stream.write_all(&command(words)).expect("it is sent");
    line(stream)
}

/// `WATCH` of 500 keys of 4,000 bytes.
fn watch_much(client: usize) -> Vec<u8> {
    let keys: Vec<Vec<u8>> = (0..500)
        .map(|key| [format!("{client:04}{key:04}").as_bytes(), &[b'k'; 3992]].concat())
        .collect();
    let mut words: Vec<&[u8]> = vec![b"WATCH"];
    words.extend(keys.iter().map(Vec::as_slice));
    command(&words)
}

/// `count` requests for the value of `k`, as a node passes them on for its clients.
fn forwards(count: u64) -> Vec<NodeMessage> {
    let request = || Request::Get { key: b"k"[..].into() };
    (0..count).map(|id| NodeMessage::Forward(of_fields(id, 0, request()))).collect()
}

/// The answers to these requests.
fn answers(peer: &mut Forger, count: usize) -> Vec<Answer> {
    let mut answers = Vec::new();
    while answers.len() < count {
        match peer::read_message(&peer.next_payload().expect("it answers")).expect("a message") {
            NodeMessage::ForwardReply { answer, .. } => answers.push(answer),
            NodeMessage::Raft(_)
            | NodeMessage::Standing { .. }
            | NodeMessage::NodeStatus { .. } => {}
            message => panic!("{message:?}"),
        }
    }
    answers
}

/// Together, their requests are longer than the outbox of the connection to the leader.
/// Promise: Clients cannot cost a follower its connection to the leader; what it did not forward is not
/// done.
#[test]
fn a_followers_clients_wait_for_the_leader_and_never_cost_it_its_connection() {
    const CLIENTS: usize = 100;
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let follower = (leader + 1) % 3;
    let term = field(&cluster, leader, "raft_term");
    let clients: Vec<_> = (0..CLIENTS)
        .map(|client| {
            let mut stream = cluster.connect(follower);
            thread::spawn(move || {
                let set = command(&[b"SET", format!("k{client}").as_bytes(), &[b'v'; 500_000]]);
                stream.write_all(&set).expect("it is read some time");
                line(&mut stream)
            })
        })
        .collect();
    let mut small = cluster.connect(follower);
    let set = |round| ask(&mut small, &[b"SET", format!("small{round}").as_bytes(), b"v"]);
    // On a busy machine, a few turns take so long that the node sheds whatever has waited for them.
    let shed: Vec<_> = (0..20).map(set).filter(|said| said != "+OK").collect();
    assert!(shed.len() <= 5, "{shed:?}");
    assert!(shed.iter().all(|said| said.starts_with("-TRYAGAIN more is asked")), "{shed:?}");
    for client in clients {
        let said = client.join().expect("it is answered");
        // If the leader cannot take more, the clients hear that in time, and nothing was done.
        assert!(said == "+OK" || said.starts_with("-TRYAGAIN more is asked"), "{said}");
    }
    for node in 0..3 {
        let log = cluster.log(node);
        assert!(!log.contains("is disconnected"), "{log}");
    }
    assert_eq!(field(&cluster, leader, "raft_term"), term, "no election");
}

#[test]
fn an_overloaded_node_refuses_no_worker_of_a_queue() {
    const WORKERS: usize = 600;
    let cluster = Cluster::start(1, &[]);
    let node = cluster.await_leader();
    let pops = ["LPOP jobs", "RPOPLPUSH jobs active", "EVAL return(redis.call('lpop','jobs')) 0"]
        .repeat(4);
    let push = format!("RPUSH jobs{}", format!(" {:010000}", 0).repeat(3));
    let mut workers: Vec<_> = (0..WORKERS).map(|_| Resp::connect(&cluster, node)).collect();
    for worker in &mut workers {
        worker.pipeline(&[push.as_str(); 4]);
    }
    workers.iter_mut().for_each(|it| it.send_at_once(&pops));
    for worker in &mut workers {
        for pop in &pops {
            let job = worker.hear();
            assert_eq!(job.len(), 10_000, "{pop}: {job}");
        }
    }
}

/// The follower asks for very much and reads nothing, as if its machine were too slow.
/// Promise: Replies that peers leave unread are bounded.
#[test]
fn replies_that_a_peer_does_not_read_are_bounded_until_it_hangs() {
    const ASKED: u64 = 200;
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    cluster.client().put(b"k", &vec![b'v'; 1_000_000]).expect("it is written");
    let node = (leader + 1) % 3;
    let info = cluster.info(node).expect("it answers");
    let speaker = member(&cluster, node, &info);
    cluster.kill(node);
    // The forger sends no heartbeats, so on a slow machine it is connected but silent.
    let is_connected = || {
        let state = &cluster.info(leader).expect("it answers")[&format!("peer_raft-{node}")];
        state == "connected" || state.starts_with("silent for ")
    };
    await_condition("the leader to miss the node", || !is_connected());
    let (mut peer, reply) = Forger::connect(&cluster, leader, speaker);
    assert!(matches!(reply, HelloReply::Welcome(_)), "{reply:?}");
    peer.send(&forwards(ASKED));
    let held = || field(&cluster, leader, "buffers_peers_bytes");
    await_condition("much to wait for it", || held() > 25 * MIB);
    assert!(held() < 40 * MIB, "{}", held());
    assert_eq!(cluster.nc(leader, "SET others served\n"), "+OK\r\n");
    let answers = answers(&mut peer, ASKED as usize);
    assert!(answers.iter().all(|answer| matches!(answer, Answer::Value { .. })));
    assert!(is_connected());
    // From now on it reads nothing at all.
    peer.send(&forwards(ASKED));
    await_condition("it to be given up", || !is_connected());
    await_condition("nothing to be left", || held() < 3 * MIB);
    assert!(cluster.peak_mib(leader) < 130, "{} MiB", cluster.peak_mib(leader));
}

#[test]
fn a_peer_that_asks_for_far_more_than_its_clients_may_is_refused() {
    const ASKED: u64 = 50_000;
    let mut cluster = Cluster::start(3, &[&STEADY[..], &["--memory-limit", "128MiB"]].concat());
    let leader = cluster.await_voters(&[0, 1, 2]);
    cluster.client().put(b"k", &vec![b'v'; 1_000_000]).expect("it is written");
    let node = (leader + 1) % 3;
    let speaker = member(&cluster, node, &cluster.info(node).expect("it answers"));
    cluster.kill(node);
    let (mut peer, reply) = Forger::connect(&cluster, leader, speaker);
    assert!(matches!(reply, HelloReply::Welcome(_)), "{reply:?}");
    peer.send(&forwards(ASKED));
    let is_refused = |answer: &Answer| match answer {
        Answer::Failed(failure) => failure.code == FailureCode::Overloaded,
        _ => false,
    };
    assert!((0..1000).any(|_| answers(&mut peer, 1).iter().any(is_refused)));
    assert!(field(&cluster, leader, "buffers_peers_bytes") < 32 * MIB);
}

/// As many as a cluster may have beside its three nodes.
/// Promise: Replies that peers leave unread are bounded.
#[test]
fn replies_that_many_peers_do_not_read_share_a_limit_and_cost_no_leadership() {
    const PEERS: u64 = MEMBERS_MAX as u64 - 3;
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    cluster.client().put(b"k", &vec![b'v'; 1_000_000]).expect("it is written");
    let info = || cluster.info(leader).expect("it answers");
    let term = field(&cluster, leader, "raft_term");
    let standing = standing_of_a_member(&info());
    let mut peers: Vec<Forger> = (100..100 + PEERS)
        .map(|number| Forger::connect(&cluster, leader, stranger(number, standing)).0)
        .collect();
    // Nothing is done for others.
    await_condition("all to be members", || {
        let info = info();
        info.keys().filter(|name| name.starts_with("member_")).count() == MEMBERS_MAX
    });
    for peer in &mut peers {
        peer.send(&forwards(100));
    }
    let held = || field(&cluster, leader, "buffers_peers_bytes");
    await_condition("much to wait for them", || held() > 20 * MIB);
    // A quarter of the memory for connections, and one reply for each.
    assert!(held() < (64 + PEERS) * MIB, "{}", held());
    assert_eq!(cluster.nc(leader, "SET others served\n"), "+OK\r\n");
    await_condition("all to be given up", || held() < 3 * MIB);
    assert!(cluster.peak_mib(leader) < 200, "{} MiB", cluster.peak_mib(leader));
    assert_eq!(field(&cluster, leader, "raft_term"), term, "the leader keeps its place");
}

/// Promise: Connection memory is bounded.
#[test]
fn memory_for_what_clients_collect_is_bounded_for_all_together() {
    let cluster = Cluster::start(1, &["--buffers-bytes-max", "64MiB"]);
    let node = cluster.await_leader();
    let mut clients: Vec<_> = (0..20).map(|_| cluster.connect(node)).collect();
    let mut said = Vec::new();
    for (client, stream) in clients.iter_mut().enumerate() {
        stream.write_all(&watch_much(client)).expect("it is sent");
        said.push(line(stream));
    }
    let watched = said.iter().filter(|said| *said == "+OK").count();
    let refused = said.iter().filter(|said| said.starts_with("-TRYAGAIN")).count();
    assert!(watched > 0 && refused > 10 && watched + refused == 20, "{said:?}");
    assert!(said[19].contains("nothing was done"), "{}", said[19]);
    // If a `WATCH` fails, so does the next `EXEC`.
    let last = clients.last_mut().expect("there are some");
    assert_eq!(ask(last, &[b"MULTI"]), "+OK");
    assert_eq!(ask(last, &[b"SET", b"k", b"v"]), "+QUEUED");
    assert!(ask(last, &[b"EXEC"]).starts_with("-EXECABORT"));
    assert_eq!(cluster.nc(node, "GET k\n"), "$-1\r\n");
    // If a command was refused, so is the transaction.
    let mut queueing = vec![cluster.connect(node)];
    let mut queued = 0;
    await_condition("a command to be refused", || {
        let other = queueing.last_mut().expect("there is one");
        if queued % 40 == 0 {
            assert_eq!(ask(other, &[b"MULTI"]), "+OK");
        }
        queued += 1;
        let said = ask(other, &[b"SET", b"k", &[b'v'; 50_000]]);
        if queued % 40 == 0 {
            queueing.push(cluster.connect(node));
        }
        said.starts_with("-TRYAGAIN")
    });
    let other = queueing.last_mut().expect("there is one");
    assert!(ask(other, &[b"EXEC"]).starts_with("-EXECABORT"));
    assert_eq!(cluster.nc(node, "GET k\n"), "$-1\r\n");
    let queueing: Vec<_> = queueing.drain(..).rev().skip(1).collect();
    let long = [b's'; 100];
    let names: Vec<Vec<u8>> =
        (0..64u8).map(|name| [&long[..], &[b'a' + name % 26, name]].concat()).collect();
    let mut words: Vec<&[u8]> = vec![b"SUBSCRIBE"];
    words.extend(names.iter().map(Vec::as_slice));
    let mut listeners: Vec<TcpStream> = Vec::new();
    await_condition("a subscription to be refused", || {
        let mut listener = cluster.connect(node);
        let said = ask(&mut listener, &words);
        listeners.push(listener);
        said.starts_with("-TRYAGAIN")
    });
    assert!(field(&cluster, node, "buffers_kept_bytes") <= 8 * MIB);
    assert!(field(&cluster, node, "buffers_requests_refused") > 10);
    let is_told = || cluster.nc(node, "WHY\n").contains("--buffers-bytes-max");
    assert!(is_told(), "{}", cluster.nc(node, "WHY\n"));
    drop((clients, queueing, listeners));
    await_condition("nothing to be left", || field(&cluster, node, "buffers_kept_bytes") == 0);
    assert!(!is_told());
    let mut again = cluster.connect(node);
    again.write_all(&watch_much(0)).expect("it is sent");
    assert_eq!(line(&mut again), "+OK");
}

/// Side by side, they would take several times what clients may collect.
#[test]
fn long_transactions_are_done_or_refused_whole_and_the_refused_ones_keep_no_memory() {
    const CLIENTS: usize = 60;
    const COMMANDS: usize = 20;
    let cluster = Cluster::start(1, &["--buffers-bytes-max", "64MiB"]);
    let node = cluster.await_leader();
    let mut clients: Vec<_> = (0..CLIENTS).map(|_| Resp::connect(&cluster, node)).collect();
    clients.iter_mut().for_each(|it| it.expect(&[("MULTI", "+OK")]));
    let push = format!("RPUSH jobs {}", "j".repeat(20_000));
    for _ in 0..COMMANDS {
        for client in &mut clients {
            let reply = client.ask(&push);
            assert!(reply == "+QUEUED" || reply.starts_with("-TRYAGAIN"), "{reply}");
        }
    }
    let replies = clients.iter_mut().map(|it| it.ask("EXEC"));
    let done = replies.filter(|reply| !reply.starts_with("-EXECABORT")).count();
    assert!((5..CLIENTS).contains(&done), "{done}");
    clients[0].expect(&[("LLEN jobs", &format!(":{}", done * COMMANDS))]);
}

/// Promise: Few non-members may connect, and they leave nothing behind.
/// Promise: A hello alone creates no member and no log line.
#[test]
fn strangers_are_few_and_leave_nothing_behind() {
    const MAX: usize = 32;
    let cluster = Cluster::start(1, &["--auto-members", "off"]);
    let node = cluster.await_leader();
    let standing = standing_of_a_member(&cluster.info(node).expect("it answers"));
    let speaker = |number| stranger(number, standing);
    let mut strangers = Vec::new();
    for number in 100..100 + MAX as u64 {
        let (stream, reply) = Forger::connect(&cluster, node, speaker(number));
        assert!(matches!(reply, HelloReply::Welcome(_)), "{reply:?}");
        strangers.push(stream);
    }
    let (_, reply) = Forger::connect(&cluster, node, speaker(1000));
    assert!(
        matches!(&reply, HelloReply::Refused(refused) if refused.code == RefusedCode::Busy),
        "{reply:?}"
    );
    strangers[0].send(&forwards(3));
    for answer in answers(&mut strangers[0], 3) {
        let Answer::Failed(failure) = answer else { panic!("{answer:?}") };
        assert!(failure.message.contains("nothing was done"), "{failure:?}");
    }
    drop(strangers);
    let others = || {
        let info = cluster.info(node).expect("it answers");
        info.keys().filter(|name| name.starts_with("peer_")).count()
    };
    await_condition("all of them to be forgotten", || others() == 0);
    let (_stream, reply) = Forger::connect(&cluster, node, speaker(1000));
    assert!(matches!(reply, HelloReply::Welcome(_)), "{reply:?}");
    let log = cluster.log(node);
    assert!(!log.contains("is connected"), "whoever comes often fills no log: {log}");
}

/// Each kind of memory stays within its own limit, and all together within the common one.
/// Promise: Connection memory is bounded.
#[test]
fn all_kinds_of_client_memory_together_stay_within_memory_needed_max() {
    const MAX: u64 = 64 * MIB;
    let cluster = Cluster::start(1, &["--buffers-bytes-max", "64MiB"]);
    let node = cluster.await_leader();
    let before = cluster.peak_mib(node);
    cluster.client().put(b"k", &vec![b'v'; 1_000_000]).expect("it is written");
    let half = command(&[b"SET", b"half", &vec![b'v'; 1_000_000]]);
    let mut transaction = command(&[b"MULTI"]);
    (0..30).for_each(|_| transaction.extend(command(&[b"SET", b"queued", &[b'v'; 50_000]])));
    let mut pings = command(&[b"SET", b"a", b"b"]);
    (0..900).for_each(|_| pings.extend(command(&[b"PING"])));
    let kinds = [
        command(&[b"GET", b"k"]).repeat(30),
        half[..half.len() - 5].to_vec(),
        transaction,
        watch_much(1),
        pings,
        command(&[b"CHANGES", &[b'p'; 4000]]),
        [command(&[b"CLIENT", b"SETNAME", &[b'n'; 100]]), command(&[b"ECHO", &[b'e'; 15_000]])]
            .concat(),
    ];
    let mut clients = Vec::new();
    for round in 0..40 {
        for (kind, bytes) in kinds.iter().enumerate() {
            let mut stream = cluster.connect(node);
            let bytes = bytes.clone();
            stream.set_write_timeout(Some(Duration::from_millis(200))).expect("a timeout is set");
            // A client that is not read from has sent all that it can.
            clients.push((
                stream.try_clone().expect("a second handle"),
                thread::spawn(move || {
                    drop(stream.write_all(&bytes));
                }),
            ));
            if kind == 0 && round % 10 == 0 {
                assert_eq!(cluster.nc(node, "SET small served\n"), "+OK\r\n");
            }
        }
    }
    let deadline = Instant::now() + PATIENCE;
    let mut highest = 0;
    for _ in 0..20 {
        let info = cluster.info(node).expect("it answers");
        highest = highest.max(number(&info, "buffers_bytes"));
        assert_eq!(cluster.nc(node, "SET small served\n"), "+OK\r\n");
        assert!(Instant::now() < deadline, "it is slow");
    }
    let info = cluster.info(node).expect("it answers");
    assert!(highest > MAX / 4, "it was worth a test: {highest}");
    // The node counts the bytes of a turn only at its end.
    assert!(highest < MAX + MAX / 4, "{highest}");
    let needed = number(&info, "memory_needed_max_bytes") / MIB;
    let peak = cluster.peak_mib(node);
    assert!(peak < before + 64 + 50 && peak < needed, "{peak} MiB, at most {needed} are needed");
    for (stream, writer) in clients {
        stream.shutdown(Shutdown::Both).ok();
        writer.join().expect("it has written all that it could");
    }
    await_condition("nothing to be left", || field(&cluster, node, "buffers_bytes") < 4 * MIB);
}

#[test]
fn a_node_stays_within_a_memory_limit_of_128_mib_with_a_full_store_and_large_requests() {
    let cluster = Cluster::start(1, &["--memory-limit", "128MiB", "--snapshot-log-bytes", "64MiB"]);
    let node = cluster.await_leader();
    let value = vec![b'v'; 1_000_000];
    let set = |stream: &mut TcpStream, key: usize| {
        ask(stream, &[b"SET", key.to_string().as_bytes(), &value])
    };
    let mut first = cluster.connect(node);
    let keys = (0..100).take_while(|key| set(&mut first, *key) == "+OK").count();
    assert!((50..=93).contains(&keys), "the store is full with {keys} keys");
    for key in ["0", "1", "2", "3", "4", "5"] {
        assert_eq!(ask(&mut first, &[b"DEL", key.as_bytes()]), ":1");
    }
    // Together they send more than the limit.
    thread::scope(|scope| {
        for client in 0..140 {
            let mut stream = cluster.connect(node);
            // The last one waits for all others.
            stream.set_write_timeout(Some(10 * PATIENCE)).expect("a timeout is set");
            stream.set_read_timeout(Some(10 * PATIENCE)).expect("a timeout is set");
            scope.spawn(move || assert_eq!(set(&mut stream, 6 + client % 6), "+OK"));
        }
    });
    assert!(cluster.peak_mib(node) < 128, "{} MiB", cluster.peak_mib(node));
}

fn start_within(cluster: &mut Cluster, node: usize, limit: &str) {
    let mut command = cluster.command(node);
    command.args(["--memory-limit", limit]);
    cluster.start_command(node, command);
}

/// Promise: a node whose data do not fit says so while it loads them, before the kernel can end it.
#[test]
fn a_load_beyond_the_memory_limit_warns_and_then_exits() {
    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Source {
        Log,
        Snapshot,
        Leader,
    }
    for (source, keys) in [(Source::Log, 100), (Source::Snapshot, 1), (Source::Leader, 100)] {
        let log_bytes = if source == Source::Log { "1GiB" } else { "64MiB" };
        let flags = [&STEADY[..], &["--snapshot-log-bytes", log_bytes]].concat();
        let mut cluster = Cluster::with_joiners(2, 1, &flags);
        start_within(&mut cluster, 0, "1GiB");
        cluster.await_leader();
        let value = vec![b'x'; (100 * MIB / keys) as usize];
        for key in 0..keys {
            let key = key.to_string();
            assert_eq!(ask(&mut cluster.connect(0), &[b"SET", key.as_bytes(), &value]), "+OK");
        }
        if source != Source::Log {
            assert_eq!(Resp::connect(&cluster, 0).ask("SAVE"), "+OK");
            await_condition("a snapshot", || field(&cluster, 0, "raft_snapshot_index") > keys);
        }
        let node = usize::from(source == Source::Leader);
        if node == 0 {
            cluster.kill(0);
        }
        start_within(&mut cluster, node, "96MiB");
        assert_eq!(cluster.await_exit(node).code(), Some(1), "{source:?}");
        let log = cluster.log(node);
        let (_, rest) = log.split_once("loading the data takes").unwrap_or_default();
        assert!(rest.contains("the data do not fit into memory"), "{source:?}: {log}");
    }
}
