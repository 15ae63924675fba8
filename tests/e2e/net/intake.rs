//! Many clients with long messages on real sockets. `Net` limits what it reads ahead, and forgets no
//! client.

use crate::support::net_bench::{Node, PATIENCE, config};
use raftkv_net::{ConnId, NetConfig, NetEvent};
use std::io::Write;
use std::net::TcpStream;
use std::time::{Duration, Instant};

const LONGEST: usize = 64 * 1024;
const MAX: usize = 4 * LONGEST;
/// What each client may have sent, however much the others have.
const FEW: usize = 4 * 1024;
const CLIENTS: usize = 40;
/// The length of a message without its end.
const BODY: usize = 60_000;
const END: u8 = b'!';

fn node(silent_timeout: Duration) -> Node {
    let config = config(None);
    Node::start(NetConfig { unserved_bytes_max: MAX, silent_timeout, ..config })
}

/// Clients that have sent a long message without its end.
fn with_halves(node: &Node) -> Vec<TcpStream> {
    let mut clients: Vec<TcpStream> = (0..CLIENTS).map(|_| node.connect()).collect();
    clients.iter_mut().for_each(|client| client.write_all(&[b'x'; BODY]).unwrap());
    clients
}

/// Takes all complete messages. Returns how many, and which connections were closed.
fn turn(node: &mut Node) -> (usize, Vec<ConnId>) {
    let (mut taken, mut closed) = (0, Vec::new());
    for event in node.turn() {
        match event {
            NetEvent::Readable(conn) => {
                node.net.mark_spoken(conn);
                let inbox = node.net.inbox(conn).unwrap();
                if let Some(end) = inbox.iter().position(|byte| *byte == END) {
                    node.net.consume(conn, end + 1);
                    taken += 1;
                }
            }
            NetEvent::Closed { conn, by_other_side: false, reason, .. } => {
                assert!(reason.contains("did not end within"), "{reason}");
                closed.push(conn);
            }
            other => panic!("{other:?}"),
        }
    }
    let unserved = node.net.clients_unserved();
    assert!(unserved <= MAX + CLIENTS * FEW, "{unserved} bytes wait");
    (taken, closed)
}

/// Turns the loop until it reads nothing more.
fn read_what_there_is_room_for(node: &mut Node) {
    let (mut before, mut quiet) = (0, 0);
    while quiet < 3 {
        assert_eq!(turn(node), (0, vec![]));
        let read = node.net.received_bytes();
        quiet = if read > 0 && read == before { quiet + 1 } else { 0 };
        before = read;
    }
}

#[test]
fn long_messages_of_many_clients_take_turns_and_all_are_completed() {
    let mut node = node(Duration::from_secs(60));
    let mut clients = with_halves(&node);
    read_what_there_is_room_for(&mut node);
    assert!(node.net.clients_unserved() > MAX / 2, "as much as there is room for");
    let mut small = node.connect();
    small.write_all(b"small!").unwrap();
    let deadline = Instant::now() + PATIENCE;
    while turn(&mut node).0 == 0 {
        assert!(Instant::now() < deadline, "a small message is still read");
    }
    // The clients that were read first end their messages last.
    clients.iter_mut().rev().for_each(|client| client.write_all(&[END]).unwrap());
    let mut taken = 0;
    while taken < CLIENTS {
        assert!(Instant::now() < deadline, "{taken} came to their end");
        taken += turn(&mut node).0;
    }
    assert_eq!((node.net.clients_unserved(), node.net.unserved_closed()), (0, 0));
}

#[test]
fn clients_whose_messages_do_not_end_are_closed_if_others_wait() {
    let mut node = node(Duration::from_millis(100));
    let _halves = with_halves(&node);
    let mut whole = node.connect();
    whole.write_all(&[b'x'; BODY]).unwrap();
    whole.write_all(&[END]).unwrap();
    let (mut taken, mut closed) = (0, Vec::new());
    let deadline = Instant::now() + PATIENCE;
    while taken == 0 || closed.is_empty() {
        assert!(Instant::now() < deadline, "{taken} taken, {} closed", closed.len());
        let (more, ended) = turn(&mut node);
        taken += more;
        closed.extend(ended);
    }
    assert_eq!(node.net.unserved_closed(), closed.len() as u64);
    assert!(closed.len() < CLIENTS, "clients that delay nobody may stay");
}

/// Its message has filled the few bytes exactly, so its socket may seem to have more.
#[test]
fn a_client_that_has_nothing_more_to_send_keeps_nobody_waiting() {
    let mut node = node(Duration::from_secs(600));
    let (mut done, conn) = node.client();
    let before = node.net.inbox(conn).unwrap().len();
    node.net.consume(conn, before);
    node.net.be_short_of_memory(true);
    done.write_all(&[b'x'; FEW]).unwrap();
    node.inbox_of(conn, FEW);
    node.turn();
    node.net.consume(conn, FEW);
    let mut other = node.connect();
    other.write_all(&[&[b'x'; BODY][..], &[END]].concat()).unwrap();
    let deadline = Instant::now() + PATIENCE;
    while turn(&mut node).0 == 0 {
        assert!(Instant::now() < deadline, "the other message ends");
    }
    assert_eq!(node.net.unserved_closed(), 0);
}

#[test]
fn unfinished_messages_are_forgotten_with_their_client() {
    let mut node = node(Duration::from_secs(60));
    let (mut closed, conn) = node.client();
    closed.write_all(&[b'x'; 1000]).unwrap();
    let before = node.net.inbox(conn).unwrap().len();
    node.inbox_of(conn, before + 1000);
    assert_eq!(node.net.clients_unserved(), before + 1000);
    node.net.consume(conn, 500);
    assert_eq!(node.net.clients_unserved(), before + 500);
    node.net.close(conn);
    assert_eq!(node.net.clients_unserved(), 0);
}

/// Ten thousand idle clients would keep much memory if each kept some.
/// Promise: Connection memory is bounded.
#[test]
fn memory_that_idle_clients_keep_is_bounded() {
    const KEPT: usize = 3 * 10_000;
    let mut node = Node::start(NetConfig { kept_bytes_max: KEPT, ..config(None) });
    let mut clients: Vec<TcpStream> = (0..CLIENTS).map(|_| node.connect()).collect();
    for round in 0..3 {
        clients.iter_mut().for_each(|client| client.write_all(&[b'x'; 10_000]).unwrap());
        let (mut taken, mut most) = (0, 0);
        while taken < CLIENTS * 10_000 {
            let events = node.turn();
            most = most.max(node.net.clients_held());
            for event in events {
                let NetEvent::Readable(conn) = event else { panic!("{event:?}") };
                let bytes = node.net.inbox(conn).unwrap().len();
                node.net.mark_spoken(conn);
                node.net.consume(conn, bytes);
                taken += bytes;
            }
        }
        assert!(most >= 10_000, "what is there counts");
        let held = node.net.clients_held();
        assert!(held > 0 && held <= KEPT, "{held} bytes are held after round {round}");
    }
    drop(clients);
    let begun = Instant::now();
    while node.net.connections() > 0 {
        for event in node.turn() {
            if let NetEvent::Readable(conn) = event {
                node.net.close(conn);
            }
        }
        assert!(begun.elapsed() < PATIENCE);
    }
    assert_eq!(node.net.clients_held(), 0);
}
