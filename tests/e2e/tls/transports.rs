//! The replies depend neither on the transport, nor on how the bytes of the requests were cut.

use super::{ALL, with_certificate};
use crate::support::certificates::Certificates;
use crate::support::net_bench::PATIENCE;
use crate::support::processes::{Cluster, STEADY};
use fastrand::Rng;
use raftkv_net::tls::TlsStream;
use std::io::{Read, Write};
use std::os::unix::net::UnixStream;

trait Socket: Read + Write {}
impl<T: Read + Write> Socket for T {}

/// Around the sizes of a read from TLS, of its record, and of a turn's reading.
const VALUE_BYTES: [usize; 7] = [1, 100, 4096, 16_384, 65_536, 262_144, 700_000];

/// Writes and a read, and their replies. The read comes last, so the client can send before it reads.
fn any_pipeline(rng: &mut Rng) -> (String, String) {
    let (mut requests, mut replies, mut whole) = (String::new(), String::new(), String::new());
    for at in 0..rng.usize(1..6) {
        let bytes = rng.choice(VALUE_BYTES).unwrap().saturating_sub(rng.usize(..40));
        let value: String = std::iter::repeat_with(|| rng.alphanumeric()).take(bytes).collect();
        let command = if at == 0 { "$3\r\nSET" } else { "$6\r\nAPPEND" };
        requests += &format!("*3\r\n{command}\r\n$1\r\nk\r\n${bytes}\r\n{value}\r\n");
        whole += &value;
        replies += &if at == 0 { "+OK\r\n".to_owned() } else { format!(":{}\r\n", whole.len()) };
    }
    requests += "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n";
    (requests, format!("{replies}${}\r\n{whole}\r\n", whole.len()))
}

fn send_in_pieces(socket: &mut dyn Socket, mut bytes: &[u8], rng: &mut Rng) {
    while !bytes.is_empty() {
        let bytes_max = 1 << rng.u32(..20);
        let (piece, rest) = bytes.split_at(rng.usize(1..=bytes_max).min(bytes.len()));
        socket.write_all(piece).and_then(|()| socket.flush()).expect("the node reads");
        bytes = rest;
        if rng.bool() {
            std::thread::yield_now();
        }
    }
}

/// The follower forwards the writes over TLS, and gets them back as entries.
#[test]
fn a_follower_gives_the_same_replies_over_tcp_tls_and_a_unix_socket() {
    let certificates = Certificates::new();
    let mut cluster = Cluster::stopped(3, &STEADY);
    let path_of = |node: usize| certificates.file(&format!("{node}.sock"));
    for node in ALL {
        let mut command = cluster.command(node);
        with_certificate(&mut command, &format!("raft-{node}"), &certificates);
        command.args(["--tls-clients", "optional", "--unixsocket"]).arg(path_of(node));
        cluster.start_command(node, command);
    }
    let follower = (cluster.await_voters(&ALL) + 1) % 3;
    let tls = TlsStream::connect(cluster.connect(follower), &certificates.of(None), "localhost");
    let mut tls = tls.expect("a valid name");
    tls.shake_hands().expect("the node accepts");
    let mut unix = UnixStream::connect(path_of(follower)).expect("the node listens");
    unix.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut sockets: [(&str, &mut dyn Socket); 3] =
        [("TCP", &mut cluster.connect(follower)), ("TLS", &mut tls), ("Unix", &mut unix)];
    let rng = &mut Rng::with_seed(1);
    for round in 0..20 {
        let (requests, expected) = any_pipeline(rng);
        for (name, socket) in &mut sockets {
            send_in_pieces(*socket, requests.as_bytes(), rng);
            let mut replies = vec![0; expected.len()];
            socket.read_exact(&mut replies).unwrap_or_else(|it| panic!("{name}, {round}: {it}"));
            assert!(replies == expected.as_bytes(), "{name}, {round}: other replies");
        }
    }
}
