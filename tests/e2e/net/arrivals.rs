//! Every byte that has arrived is read, however it was cut and whenever it came.
//!
//! One thread drives both ends, so a seed decides which bytes are in the socket at each read.

use crate::support::certificates::Certificates;
use crate::support::net_bench::{Node, PATIENCE, config, pattern};
use fastrand::Rng;
use raftkv_net::tls::{TlsMode, TlsStream};
use raftkv_net::transport::Transport;
use raftkv_net::{ConnId, NetConfig};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::time::Instant;

/// A socket whose outgoing bytes wait until the test releases them, also in the middle of a TLS record.
struct Valve {
    socket: TcpStream,
    held: VecDeque<u8>,
}

impl Valve {
    fn release(&mut self, bytes_max: usize) {
        let held = self.held.make_contiguous();
        match self.socket.write(&held[..bytes_max.min(held.len())]) {
            Ok(sent) => drop(self.held.drain(..sent)),
            Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
        }
    }
}

impl Read for Valve {
    fn read(&mut self, place: &mut [u8]) -> io::Result<usize> {
        self.socket.read(place)
    }
}

impl Write for Valve {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.held.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Link {
    node: Node,
    conn: ConnId,
    sender: Transport<Valve>,
}

impl Link {
    /// `certificates`: the link speaks TLS.
    fn open(config: NetConfig, certificates: Option<&Certificates>) -> Link {
        let mut node = Node::start(config);
        let valve = Valve { socket: node.connect(), held: VecDeque::new() };
        valve.socket.set_nonblocking(true).unwrap();
        let mut sender = if let Some(certificates) = certificates {
            node.net.use_tls(certificates.of(Some("raft-0")), TlsMode::Off);
            let mut tls = TlsStream::connect(valve, &certificates.of(None), "localhost").unwrap();
            let deadline = Instant::now() + PATIENCE;
            while let Err(error) = tls.shake_hands() {
                assert!(error.kind() == ErrorKind::WouldBlock && Instant::now() < deadline);
                tls.socket_mut().release(usize::MAX);
                node.turn();
            }
            Transport::Tls(Box::new(tls))
        } else {
            Transport::Plain(valve)
        };
        sender.write_all(b"?").unwrap();
        sender.socket_mut().release(usize::MAX);
        let conn = node.readable();
        node.net.consume(conn, 1);
        Link { node, conn, sender }
    }

    fn turn_without_waiting(&mut self) {
        let now = Instant::now();
        self.node.net.wait(now, now, &mut Vec::new()).unwrap();
    }

    /// Consumes bytes of the inbox, which have to be the first of `expected`.
    fn consume(&mut self, bytes_max: usize, expected: &mut &[u8]) {
        let inbox = self.node.net.inbox(self.conn).expect("the connection is open");
        let bytes = inbox.len().min(bytes_max);
        assert!(inbox[..bytes] == expected[..bytes], "other bytes have arrived");
        *expected = &expected[bytes..];
        self.node.net.consume(self.conn, bytes);
    }

    /// Sends `bytes` between random turns. Nothing follows them, as after a request.
    fn transfer(&mut self, bytes: &[u8], rng: &mut Rng) {
        let (mut unsent, mut expected) = (bytes, bytes);
        while !unsent.is_empty() {
            let (record, rest) = unsent.split_at(any_size(rng, bytes.len()).min(unsent.len()));
            self.sender.write_all(record).unwrap();
            unsent = rest;
        }
        let deadline = Instant::now() + PATIENCE;
        while !expected.is_empty() {
            assert!(Instant::now() < deadline, "{} bytes were never read", expected.len());
            match rng.u8(..8) {
                0..2 => self.sender.socket_mut().release(any_size(rng, bytes.len())),
                2..5 => self.turn_without_waiting(),
                5..7 => self.consume(any_size(rng, bytes.len()), &mut expected),
                _ => self.node.net.pause_reading(self.conn, rng.u8(..4) == 0),
            }
        }
    }
}

/// Sizes of every magnitude up to `max`, and often large ones.
fn any_size(rng: &mut Rng, max: usize) -> usize {
    let shift = if rng.bool() { 0 } else { rng.u32(..=max.ilog2()) };
    rng.usize(1..=max >> shift)
}

/// Each configuration ends reads at another limit: the inbox, the turn, or the memory of all clients.
fn all_bytes_arrive(certificates: Option<&Certificates>) {
    let small_inbox = NetConfig { inbox_bytes_max: 5000, ..config(None) };
    let large_inbox = || NetConfig { inbox_bytes_max: 4 << 20, ..config(None) };
    // The node never dials it.
    let with_peer = config(Some(([127, 0, 0, 1], 1).into()));
    let rng = &mut Rng::with_seed(1);
    for (config, is_peer, is_short_of_memory, bytes_max) in [
        (small_inbox, false, false, 20_000),
        (large_inbox(), false, false, 600_000),
        (large_inbox(), false, true, 20_000),
        (with_peer, true, false, 600_000),
    ] {
        let (mut link, bytes) = (Link::open(config, certificates), pattern(bytes_max));
        if is_peer {
            link.node.net.attach_peer(link.conn, 1);
        }
        link.node.net.be_short_of_memory(is_short_of_memory);
        for _ in 0..300 {
            link.transfer(&bytes[..any_size(rng, bytes_max)], rng);
        }
    }
}

/// Promise: Every byte that has arrived is read.
#[test]
fn all_bytes_arrive_over_tcp() {
    all_bytes_arrive(None);
}

#[test]
fn all_bytes_arrive_over_tls() {
    all_bytes_arrive(Some(&Certificates::new()));
}
