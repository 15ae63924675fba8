//! Requests that still wait when their client leaves.

use crate::support::processes::Cluster;
use crate::support::resp::Resp;
use std::io::{Read, Write};
use std::net::Shutdown;

const FLAGS: [&str; 4] = ["--election", "1500ms", "--request-timeout", "60s"];

/// Sends a pipeline and leaves. The node closes the connection, which shows that it has noticed.
fn abandon(cluster: &Cluster, node: usize, lines: &[&str]) {
    let mut client = Resp::connect(cluster, node);
    lines.iter().for_each(|line| client.send(&Vec::from_iter(line.split(' '))));
    client.shut_sending();
    client.hear_all_text();
}

#[test]
fn what_waits_for_a_leader_ends_with_its_connection_unless_it_comes_from_a_pipe() {
    let mut cluster = Cluster::start(3, &FLAGS);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let (node, third) = ((leader + 1) % 3, (leader + 2) % 3);
    let mut client = Resp::connect(&cluster, node);
    client.expect(&[("RPUSH jobs kept", ":1"), ("LLEN jobs", ":1")]);
    cluster.kill(third);
    cluster.kill(leader);
    abandon(&cluster, node, &["RPUSH jobs late"]);
    abandon(&cluster, node, &["GET a", "SET a late"]);
    abandon(&cluster, node, &["MULTI", "SET b late", "EXEC"]);
    abandon(&cluster, node, &["EVAL redis.call('set','c','late') 0"]);
    abandon(&cluster, node, &["BLPOP jobs 0"]);
    let (mut etcd, body) = (cluster.connect(node), r#"{"key":"ZA==","value":"ZA=="}"#);
    let head = "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json";
    write!(etcd, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    etcd.shutdown(Shutdown::Write).unwrap();
    etcd.read_to_end(&mut Vec::new()).unwrap();
    // The node finds the line together with its end, however slow this test is.
    cluster.pause(node);
    let mut pipe = Resp::connect(&cluster, node);
    pipe.send_line("SET piped 1");
    pipe.shut_sending();
    cluster.resume(node);
    cluster.start_node(third);
    assert_eq!(pipe.hear(), "+OK");
    client.expect(&[("KEYS *", "[jobs piped]"), ("LRANGE jobs 0 -1", "[kept]")]);
}

#[test]
fn a_write_that_waits_for_the_end_of_a_pause_ends_with_its_connection() {
    let cluster = Cluster::start(1, &[]);
    let mut operator = Resp::connect(&cluster, cluster.await_leader());
    operator.expect(&[("CLIENT PAUSE 600000 WRITE", "+OK")]);
    abandon(&cluster, 0, &["INCR n"]);
    operator.expect(&[("CLIENT UNPAUSE", "+OK"), ("INCR n", ":1")]);
}
