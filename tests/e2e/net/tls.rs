//! TLS below the loop: on real sockets, beside plain connections, and with every way to end.

use crate::support::certificates::Certificates;
use crate::support::net_bench::{Node, PATIENCE, config, pattern};
use raftkv_net::tls::{TlsMode, TlsStream};
use raftkv_net::{ConnId, NetEvent};
use std::io::{ErrorKind, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::time::Instant;

/// Much more than the buffers of a loopback connection hold.
const A_LOT: usize = 12 * 1024 * 1024;

fn node(certificates: &Certificates) -> Node {
    let mut node = Node::start(config(None));
    node.net.use_tls(certificates.of(Some("raft-0")), TlsMode::Off);
    node
}

/// A client that blocks, and has shaken hands. The node's loop must turn meanwhile.
fn shake_hands(
    certificates: &Certificates,
    as_who: Option<&str>,
    socket: TcpStream,
) -> std::io::Result<TlsStream<TcpStream>> {
    let credentials = certificates.of(as_who);
    let mut stream = TlsStream::connect(socket, &credentials, "localhost").expect("a valid name");
    stream.shake_hands().map(|()| stream)
}

/// Answers every byte with itself, until the clients have gone.
fn echo(node: &mut Node, is_over: impl Fn() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !is_over() {
        assert!(Instant::now() < deadline);
        for event in node.turn() {
            let NetEvent::Readable(conn) = event else { continue };
            let inbox = node.net.inbox(conn).unwrap_or_default().to_vec();
            node.net.consume(conn, inbox.len());
            if let Some(outbox) = node.net.outbox(conn) {
                outbox.extend_from_slice(&inbox);
            }
            if node.net.half_closed(conn) {
                node.net.close_after_flush(conn);
            }
        }
    }
}

#[test]
fn plain_and_encrypted_streams_are_echoed_on_one_port() {
    let certificates = Certificates::new();
    let mut node = node(&certificates);
    let (plain, encrypted) = (node.connect(), node.connect());
    let sent = pattern(A_LOT);
    std::thread::scope(|scope| {
        let encrypted = scope.spawn(|| {
            let mut stream = shake_hands(&certificates, None, encrypted).expect("it accepts");
            // Bounded pieces, because one thread writes and reads.
            let mut echo = vec![0; 64 * 1024];
            for piece in sent.chunks(echo.len()) {
                stream.write_all(piece).expect("it is sent");
                stream.flush().expect("it is sent");
                stream.read_exact(&mut echo[..piece.len()]).expect("it is echoed");
                assert!(echo[..piece.len()] == *piece);
            }
            stream.write_all(b"last").expect("it is sent");
            stream.close();
            stream.flush().expect("it is sent");
            let mut last = String::new();
            // Without an end that the node has announced, this would be an error.
            stream.read_to_string(&mut last).expect("a whole answer");
            assert_eq!(last, "last", "a half-closed client gets its answers");
        });
        let plain = scope.spawn(|| {
            let mut stream = plain;
            let mut echo = vec![0; 1024];
            for piece in sent[..1024 * 1024].chunks(echo.len()) {
                stream.write_all(piece).expect("it is sent");
                stream.read_exact(&mut echo).expect("it is echoed");
                assert!(echo == piece);
            }
        });
        echo(&mut node, || encrypted.is_finished() && plain.is_finished());
    });
}

#[test]
fn a_connection_that_is_cut_is_not_taken_for_one_that_has_ended() {
    let certificates = Certificates::new();
    let mut node = node(&certificates);
    let socket = node.connect();
    let cut = socket.try_clone().unwrap();
    let mut stream = node.while_turning(|| shake_hands(&certificates, None, socket)).unwrap();
    stream.write_all(b"SET a 1").unwrap();
    stream.flush().unwrap();
    let conn = node.readable();
    assert_eq!(node.inbox_of(conn, 7), b"SET a 1");
    cut.shutdown(Shutdown::Write).unwrap();
    let (_, by_other_side, reason) = node.closed(conn);
    assert!(by_other_side && reason == "closed by the other side", "{reason}");
}

#[test]
fn a_hello_that_comes_byte_by_byte_is_one_of_tls() {
    let certificates = Certificates::new();
    let mut node = node(&certificates);
    let (socket, listener) = (node.connect(), TcpListener::bind("127.0.0.1:0").unwrap());
    // Between the two, somebody passes on one byte at a time.
    let near = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    let (far, _) = listener.accept().unwrap();
    let pass_on = |mut from: TcpStream, mut to: TcpStream| {
        move || {
            let mut byte = [0];
            while from.read_exact(&mut byte).is_ok() && to.write_all(&byte).is_ok() {}
        }
    };
    std::thread::spawn(pass_on(far.try_clone().unwrap(), socket.try_clone().unwrap()));
    std::thread::spawn(pass_on(socket, far));
    node.while_turning(|| shake_hands(&certificates, None, near)).expect("it accepts");
}

#[test]
fn only_a_nodes_certificate_proves_its_name() {
    let (certificates, strangers) = (Certificates::new(), Certificates::new());
    certificates.make(&["--nodes", "", "--clients", "raft-1"]);
    let mut node = node(&certificates);
    let mut conn_of = |certificates: &Certificates, name: Option<&str>| -> ConnId {
        let socket = node.connect();
        let stream = node.while_turning(|| shake_hands(certificates, name, socket));
        let mut stream = stream.expect("it accepts");
        stream.write_all(b"?").unwrap();
        stream.flush().unwrap();
        let conn = node.readable();
        std::mem::forget(stream);
        conn
    };
    let (good, client) =
        (conn_of(&certificates, Some("raft-2")), conn_of(&certificates, Some("raft-1")));
    let without = conn_of(&certificates, None);
    assert_eq!(node.net.judge_node(good, "raft-2"), Ok(()));
    for (conn, name, expected) in [
        (good, "raft-1", "is not for raft-1, but for"),
        (client, "raft-1", "not made for this purpose"),
        (without, "raft-2", "it has no certificate"),
    ] {
        let judged = node.net.judge_node(conn, name).expect_err(name);
        assert!(judged.contains(expected), "{judged}");
    }
    let socket = node.connect();
    let refused = node.while_turning(|| shake_hands(&strangers, None, socket));
    let error = refused.map(|_| ()).expect_err("the node's CA is another one");
    assert!(error.to_string().contains("comes from another CA"), "{error}");
    assert_ne!(error.kind(), ErrorKind::WouldBlock);
}
