//! Real processes over HTTP, on the port of the text commands: liveness, readiness and hosts.

use crate::support::certificates::Certificates;
use crate::support::processes;
use crate::support::processes::http::metrics;
use crate::support::processes::{Cluster, QUICK, await_condition};
use raftkv_kv::MemberRequest;
use raftkv_net::tls::TlsStream;
use std::io::{Read, Write};
use std::net::TcpStream;

#[derive(Debug)]
struct Answer {
    status: u16,
    head: String,
    body: String,
}

/// Reads one answer. The head says how long the body is, and whether there is one.
fn read_answer(stream: &mut TcpStream, is_head: bool) -> Answer {
    let mut head = Vec::new();
    let mut byte = [0];
    while !head.ends_with(b"\r\n\r\n") {
        assert_eq!(stream.read(&mut byte).expect("it answers"), 1, "{}", head.escape_ascii());
        head.push(byte[0]);
    }
    let head = String::from_utf8(head).expect("a head is text");
    let length = head.split("Content-Length: ").nth(1).and_then(|rest| rest.lines().next());
    let length: usize = length.and_then(|length| length.parse().ok()).expect("a length");
    let mut body = vec![0; if is_head { 0 } else { length }];
    stream.read_exact(&mut body).expect("the whole body");
    let status = head[9..12].parse().expect("a status");
    Answer { status, head, body: String::from_utf8(body).expect("a body is text") }
}

fn get(cluster: &Cluster, node: usize, path: &str) -> Answer {
    let mut stream = cluster.connect(node);
    let request = format!("GET {path} HTTP/1.1\r\nHost: n\r\nConnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).expect("it is sent");
    let answer = read_answer(&mut stream, false);
    assert_eq!(stream.read(&mut [0]).expect("its end"), 0, "it closes, as it was asked to");
    answer
}

fn is_alive(cluster: &Cluster, node: usize) -> bool {
    let answer = get(cluster, node, "/livez");
    (answer.status, answer.body.as_str()) == (200, "alive\n")
}

fn is_ready(cluster: &Cluster, node: usize) -> bool {
    let answer = get(cluster, node, "/readyz");
    // A node that is ready may still report problems.
    assert_eq!(answer.status == 200, answer.body.starts_with("ready"), "{answer:?}");
    answer.status == 200
}

/// Waits until a node is not ready for this reason. It is still alive, and its own status says the same.
fn await_reason(cluster: &Cluster, node: usize, reason: &str) {
    await_condition(&format!("raft-{node} not to be ready: {reason}"), || {
        let answer = get(cluster, node, "/readyz");
        answer.status == 503 && answer.body.contains(reason)
    });
    assert!(is_alive(cluster, node), "alive does not depend on {reason}");
    assert_eq!(metrics(cluster, node)["raftkv_ready"], 0.0);
}

fn role(cluster: &Cluster, node: usize) -> String {
    let metrics = metrics(cluster, node);
    let roles =
        metrics.iter().filter(|(name, value)| name.starts_with("raftkv_role{") && **value == 1.0);
    let roles: Vec<&str> = roles.map(|(name, _)| name.split('"').nth(1).expect("a role")).collect();
    assert_eq!(roles.len(), 1, "{roles:?}");
    roles[0].to_string()
}

/// Promise: Ready means able to serve; alive needs no leader.
#[test]
fn a_node_is_alive_without_a_leader_and_ready_only_with_one() {
    let mut cluster = Cluster::stopped(3, &QUICK);
    cluster.start_node(0);
    await_condition("the node to answer", || cluster.info(0).is_some());
    await_reason(&cluster, 0, "it belongs to no cluster: it waits for all initial members");
    assert_eq!(role(&cluster, 0), "waiting");
    cluster.start_node(1);
    cluster.start_node(2);
    await_condition("all to be ready", || (0..3).all(|node| is_ready(&cluster, node)));
    let leader = cluster.await_leader();
    for node in 0..3 {
        assert!(is_alive(&cluster, node));
        let expected = if node == leader { "leader" } else { "follower" };
        assert_eq!(role(&cluster, node), expected);
    }
    let (alone, other) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.kill(leader);
    cluster.kill(other);
    await_reason(&cluster, alone, "it knows no leader in term");
    cluster.start_node(leader);
    await_condition("two to be ready", || [alone, leader].iter().all(|n| is_ready(&cluster, *n)));
}

/// Promise: Ready means able to serve; alive needs no leader.
#[test]
fn a_leader_that_is_cut_off_is_not_ready_and_alive() {
    let cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let others: Vec<usize> = (0..3).filter(|node| *node != leader).collect();
    others.iter().for_each(|node| cluster.pause(*node));
    await_reason(&cluster, leader, "it knows no leader in term");
    others.iter().for_each(|node| cluster.resume(*node));
    await_condition("all to be ready again", || (0..3).all(|node| is_ready(&cluster, node)));
}

/// Promise: Ready means able to serve; alive needs no leader.
#[test]
fn a_node_that_stops_is_not_ready_before_it_ends() {
    let mut cluster = Cluster::start(1, &["--stop-delay", "60s"]);
    cluster.await_leader();
    await_condition("the node to be ready", || is_ready(&cluster, 0));
    cluster.ask_to_stop(0);
    await_reason(&cluster, 0, "it is stopping");
    assert_eq!(cluster.terminate(0).code(), Some(0));
}

/// Promise: Ready means able to serve; alive needs no leader.
#[test]
fn a_node_that_was_removed_is_not_ready() {
    let cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let removed = (leader + 1) % 3;
    let request = MemberRequest::Remove { name: format!("raft-{removed}") };
    cluster.client().member(request).expect("it is a member");
    await_reason(&cluster, removed, "it was removed from the cluster");
    assert_eq!(role(&cluster, removed), "removed");
    await_condition("the leader to be ready", || is_ready(&cluster, leader));
    assert_eq!(metrics(&cluster, leader)["raftkv_members{counts_as=\"voter\"}"], 2.0);
}

/// Promise: Ready means able to serve; alive needs no leader.
#[test]
fn a_node_whose_disk_lost_data_is_not_ready() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let mut client = cluster.client();
    for key in 0..100 {
        client.put(format!("k{key}").as_bytes(), &[b'v'; 300]).expect("it is written");
    }
    (0..3).for_each(|node| cluster.kill(node));
    cluster.damage_log(leader);
    cluster.start_node(leader);
    await_condition("the node to answer", || cluster.info(leader).is_some());
    await_reason(&cluster, leader, "its disk has lost data");
    assert_eq!(metrics(&cluster, leader)["raftkv_damaged"], 1.0);
    cluster.start_node((leader + 1) % 3);
    cluster.start_node((leader + 2) % 3);
    await_condition("the node to be ready", || is_ready(&cluster, leader));
}

#[test]
fn requests_on_one_connection_are_answered_in_order_and_others_close_it() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut stream = cluster.connect(0);
    let requests = "GET /livez HTTP/1.1\r\nHost: n\r\n\r\nHEAD /metrics HTTP/1.1\r\nHost: n\r\n\r\n\
        GET / HTTP/1.0\r\nConnection: keep-alive\r\n\r\nGET /none?a=b HTTP/1.1\r\nHost: n\r\n\r\n";
    // Byte by byte, as on the slowest network.
    for byte in requests.as_bytes() {
        stream.write_all(&[*byte]).expect("it is sent");
    }
    let alive = read_answer(&mut stream, false);
    assert_eq!((alive.status, alive.body.as_str()), (200, "alive\n"));
    let head = read_answer(&mut stream, true);
    assert!(head.head.contains("\r\nContent-Type: text/plain; version=0.0.4"), "{head:?}");
    assert!(!head.head.contains("Content-Length: 0\r\n"), "{head:?}");
    let page = read_answer(&mut stream, false);
    assert!(page.head.contains("\r\nConnection: keep-alive\r\n"), "{page:?}");
    assert!(page.body.starts_with("<!doctype html>"), "{page:?}");
    let missing = read_answer(&mut stream, false);
    assert_eq!(missing.status, 404);
    for path in ["/ ", "/status.json", "/livez", "/readyz", "/metrics"] {
        assert!(missing.body.contains(&format!("\n{path}")), "{missing:?}");
    }
    stream.write_all(&requests.repeat(500).into_bytes()).expect("it is sent");
    for _ in 0..500 {
        let heads = [false, true, false, false];
        let statuses = heads.map(|is_head| read_answer(&mut stream, is_head).status);
        assert_eq!(statuses, [200, 200, 200, 404]);
    }
    stream.write_all(b"DELETE /livez HTTP/1.1\r\nHost: n\r\n\r\n").expect("it is sent");
    assert_eq!(read_answer(&mut stream, false).status, 405);
    assert_eq!(stream.read(&mut [0]).expect("its end"), 0);
}

/// Promise: Ambiguous or oversized HTTP is refused.
#[test]
fn invalid_http_requests_get_their_status_or_are_closed() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let long = format!("GET / HTTP/1.1\r\nHost: n\r\nX: {}\r\n\r\n", "x".repeat(9000));
    let long_line = format!("GET /{} HTTP/1.1\r\nHost: n\r\n\r\n", "x".repeat(9000));
    for (request, status) in [
        ("GET / HTTP/1.1\r\n\r\n", "400"),
        ("PUT / HTTP/1.1\r\nHost: n\r\nContent-Length: 2\r\n\r\nhi", "405"),
        (&long_line, "414"),
        (&long, "431"),
    ] {
        let answer = cluster.nc(0, request);
        assert!(answer.starts_with(&format!("HTTP/1.1 {status} ")), "{request}: {answer}");
        assert!(answer.contains("\r\nConnection: close\r\n"), "{answer}");
    }
    let mut stream = cluster.connect(0);
    stream.write_all(b"Host: n\r\n\r\n").expect("it is sent");
    let mut answer = Vec::new();
    // A reset is fine, too.
    let _ = stream.read_to_end(&mut answer);
    assert_eq!(answer, b"");
    // A client that does not wait still gets an answer. One that sends half a request is closed.
    assert!(cluster.nc(0, "GET /livez HTTP/1.0\n\n").ends_with("\r\n\r\nalive\n"));
    assert_eq!(cluster.nc(0, "GET /livez HTTP/1.0\nHos"), "");
    assert_eq!(cluster.nc(0, "GET /liv"), "");
}

/// A page can send any method to its own site, and DNS may say that this is a node.
#[test]
fn a_page_of_another_site_cannot_send_commands() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    for request in ["SET /a HTTP/1.1\r\nHost: n\r\n\r\n", "INCR /a HTTP/1.1\r\nHost: n\r\n\r\n"] {
        let answer = cluster.nc(0, request);
        assert!(answer.starts_with("HTTP/1.1 405 "), "{request}: {answer}");
    }
    assert_eq!(cluster.nc(0, "GET /a\n"), "$-1\r\n");
}

/// DNS may lead the name of any site to a node, and its pages could then read what the node answers.
/// Promise: DNS rebinding exposes neither the dashboard nor data.
#[test]
fn only_names_that_no_other_site_has_get_more_than_probes_and_metrics() {
    let cluster = Cluster::start(1, &["--http-hosts", "raft.example.org"]);
    cluster.await_leader();
    let ask = |host: &str, path: &str| {
        let mut stream = cluster.connect(0);
        let request = format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).expect("it is sent");
        read_answer(&mut stream, false)
    };
    for path in ["/", "/status.json", "/history.json", "/none"] {
        let answer = ask("evil.example:6000", path);
        assert_eq!(answer.status, 421, "{path}: {answer:?}");
        assert!(answer.body.ends_with("add --http-hosts evil.example\n"), "{answer:?}");
        let expected = if path == "/none" { 404 } else { 200 };
        for host in ["10.1.2.3:6100", "[::1]:6100", "localhost:1", "raft-0", "raft.example.org"] {
            assert_eq!(ask(host, path).status, expected, "{host}{path}");
        }
    }
    for path in ["/livez", "/version", "/metrics"] {
        assert_eq!(ask("evil.example", path).status, 200, "{path}");
    }
    assert!([200, 503].contains(&ask("evil.example", "/readyz").status));
    assert!(cluster.nc(0, "GET /status.json HTTP/1.0\r\n\r\n").starts_with("HTTP/1.1 200 "));
    let answer = ask("\u{202e}<b>.example", "/");
    assert!(answer.status == 421 && !answer.body.contains('\u{202e}'), "{answer:?}");
}

#[test]
fn the_version_of_etcd_is_one_that_kubeadm_accepts() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let text = get(&cluster, 0, "/version").body;
    let words: Vec<&str> = text.split('"').collect();
    let ["{", "etcdserver", ":", server, ",", "etcdcluster", ":", of_cluster, "}"] = words[..]
    else {
        panic!("{text}");
    };
    let numbers: Vec<u32> = server.split('.').map(|part| part.parse().expect("a number")).collect();
    assert!(numbers >= vec![3, 5, 24], "{server}");
    assert_eq!(of_cluster, format!("{}.{}.0", numbers[0], numbers[1]));
    let request = "POST /v3/maintenance/status HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}";
    let status = cluster.nc(0, request);
    assert!(status.contains(&format!(r#""version":"{server}""#)), "{status}");
    assert!(status.contains(&format!(r#""storageVersion":"{of_cluster}""#)), "{status}");
}

#[test]
fn a_key_may_look_like_a_path() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let answer = cluster.nc(0, "GET /livez\nSET /livez 1\nGET /livez\nGET /livez HTTP/1.1\n");
    assert!(answer.starts_with("$-1\r\n+OK\r\n$1\r\n1\r\n-ERR "), "{answer}");
}

/// Promise: Health checks work at the connection limit.
#[test]
fn a_probe_is_answered_even_with_too_many_clients() {
    let cluster = Cluster::start(1, &["--connections-max", "8"]);
    cluster.await_leader();
    let mut clients: Vec<TcpStream> = (0..8).map(|_| cluster.connect(0)).collect();
    for client in &mut clients {
        client.write_all(b"PING\n").expect("it is sent");
        let mut answer = [0; 7];
        client.read_exact(&mut answer).expect("it has a place");
        assert_eq!(&answer, b"+PONG\r\n");
    }
    assert_eq!(cluster.nc(0, "PING\n"), "-ERR max number of clients reached\r\n");
    let call = "POST /v3/maintenance/status HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}";
    assert!(cluster.nc(0, call).starts_with("HTTP/1.1 503 "));
    let mut stream = cluster.connect(0);
    stream.write_all(b"GET /livez HTTP/1.1\r\nHost: n\r\n\r\n").expect("it is sent");
    let answer = read_answer(&mut stream, false);
    assert!(
        answer.head.contains("\r\nConnection: close\r\n"),
        "it takes nobody's place: {answer:?}"
    );
    assert_eq!((answer.status, answer.body.as_str()), (200, "alive\n"));
    assert_eq!(stream.read(&mut [0]).expect("its end"), 0);
}

/// Promise: Ambiguous or oversized HTTP is refused.
#[test]
fn only_a_connection_with_half_a_request_is_closed_for_its_silence() {
    let certificates = Certificates::new();
    let mut cluster = Cluster::stopped(1, &QUICK);
    crate::tls::start(&mut cluster, 0, &certificates, "required", "optional");
    cluster.await_leader();
    let request = b"GET /livez HTTP/1.1\r\nHost: n\r\n\r\n";
    let call = b"POST /v3/maintenance/status HTTP/1.1\r\nHost: n\r\nContent-Length: 2\r\n\r\n{}";
    let after = |requests: &[&[u8]], then: &[u8]| {
        let mut stream = cluster.connect(0);
        for request in requests {
            stream.write_all(request).expect("it is sent");
            assert_eq!(read_answer(&mut stream, false).status, 200);
        }
        stream.write_all(then).expect("it is sent");
        stream
    };
    let encrypted = TlsStream::connect(cluster.connect(0), &certificates.of(None), "localhost");
    let mut encrypted = encrypted.expect("a valid name");
    encrypted.shake_hands().expect("it accepts");
    let pooled = [after(&[], b""), after(&[request], b""), after(&[call, request], b"")];
    let half_a_handshake = b"\x16\x03\x01";
    let halves =
        [after(&[request], b"GET /li"), after(&[], b"GET /li"), after(&[], half_a_handshake)];
    for mut stream in halves {
        assert_eq!(stream.read(&mut [0]).expect("its end"), 0);
    }
    for mut stream in pooled {
        stream.write_all(request).expect("it is sent");
        assert_eq!(read_answer(&mut stream, false).status, 200);
    }
    encrypted.write_all(b"PING\n").expect("it is sent");
    let mut answer = [0; 7];
    encrypted.read_exact(&mut answer).expect("it is still connected");
    assert_eq!(&answer, b"+PONG\r\n");
}

#[test]
fn unused_connections_keep_no_client_out_and_end_with_the_idle_timeout() {
    let mut cluster = Cluster::start(1, &["--connections-max", "8"]);
    cluster.await_leader();
    let _unused: Vec<TcpStream> = (0..200).map(|_| cluster.connect(0)).collect();
    assert_eq!(cluster.nc(0, "PING\n"), "+PONG\r\n");
    cluster.client().put(b"a", b"1").expect("it is written");

    cluster.terminate(0);
    let mut command = cluster.command(0);
    command.args(["--client-idle-timeout", "1s"]);
    cluster.start_command(0, command);
    cluster.await_leader();
    assert_eq!(cluster.connect(0).read(&mut [0]).expect("its end"), 0);
}

/// The address of a node's HTTP port, from its log.
pub(super) fn http_address(cluster: &Cluster, node: usize) -> String {
    let log = cluster.log(node);
    let after = log.split("metrics on http://").nth(1).expect("the log names it");
    after.split('/').next().expect("an address").to_string()
}

/// The answer of an HTTP port to a probe.
fn probe(address: &str) -> Answer {
    let mut stream = TcpStream::connect(address).expect("it accepts");
    stream.set_read_timeout(Some(processes::PATIENCE)).expect("a timeout is set");
    stream.write_all(b"GET /livez HTTP/1.1\r\nHost: n\r\n\r\n").expect("it is sent");
    read_answer(&mut stream, false)
}

/// Promise: Idle connections cannot exhaust the `--http` port.
#[test]
fn clients_and_silent_connections_do_not_keep_probes_out_of_the_port_for_http() {
    let cluster = Cluster::start(1, &["--connections-max", "50", "--http", "127.0.0.1:0"]);
    cluster.await_leader();
    let address = http_address(&cluster, 0);
    let _clients: Vec<TcpStream> = (0..200).map(|_| cluster.connect(0)).collect();
    assert_eq!(probe(&address).status, 200);
    // More than may be open at a time.
    let silent = || TcpStream::connect(&address).expect("it accepts");
    let _silent: Vec<TcpStream> = (0..200).map(|_| silent()).collect();
    assert_eq!(probe(&address).body, "alive\n");
    let mut stream = silent();
    stream.write_all(b"SET a 1\r\n\r\n").expect("it is sent");
    assert_eq!(read_answer(&mut stream, false).status, 400, "it speaks nothing but HTTP");
}
