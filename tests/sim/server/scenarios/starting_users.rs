//! Whom a node admits that has started again, and has no majority.

use crate::support::processes::http::etcd_request;
use crate::support::processes::{Cluster, QUICK, sleep};
use crate::support::resp::Resp;
use std::io::{Read, Write};
use std::time::Duration;

const USERS: [&str; 2] = ["ACL SETUSER admin on >one ~* &* +@all", "ACL SETUSER default off"];

/// Returns a cluster of which only the former leader runs. Its log ends with the `uncommitted` change.
fn restart_after(committed: &[&str], uncommitted: Option<&str>) -> (Cluster, usize) {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let mut root = Resp::connect(&cluster, leader);
    root.expect(&[("ACL SETUSER root on >root ~* &* +@all", "+OK"), ("AUTH root root", "+OK")]);
    for change in USERS.iter().chain(committed) {
        assert!(!root.ask(change).starts_with('-'), "{change}");
    }
    (1..3).for_each(|distance| cluster.kill((leader + distance) % 3));
    if let Some(change) = uncommitted {
        root.send_line(change);
    }
    sleep(Duration::from_millis(50));
    // The second process has applied nothing, and must not forget what the first one knew.
    for _ in 0..2 {
        cluster.kill(leader);
        cluster.start_node(leader);
        sleep(Duration::from_secs(1));
    }
    (cluster, leader)
}

fn admits(cluster: &Cluster, node: usize, login: &str) -> bool {
    let said = Resp::connect(cluster, node).ask(&format!("AUTH {login}"));
    assert!(said == "+OK" || said.starts_with("-LOADING"), "{login}: {said}");
    said == "+OK"
}

/// Promise: A starting node admits only users that are committed.
#[test]
fn a_login_needs_a_committed_password_that_the_log_does_not_take_away() {
    let (ghost, rotation) = ("ACL SETUSER ghost on >one +@all", "ACL SETUSER admin resetpass >two");
    let cases: [(&[&str], Option<&str>, &[&str]); 9] = [
        (&[], None, &["admin one"]),
        (&[ghost], None, &["admin one", "ghost one"]),
        (&[], Some(ghost), &["admin one"]),
        (&[rotation], None, &["admin two"]),
        (&[], Some(rotation), &[]),
        (&[], Some("ACL SETUSER admin >two"), &["admin one"]),
        (&["ACL DELUSER admin"], None, &[]),
        (&[], Some("ACL DELUSER admin"), &[]),
        (&[], Some("ACL SETUSER default on"), &["admin one"]),
    ];
    for (committed, uncommitted, expected) in cases {
        let (cluster, node) = restart_after(committed, uncommitted);
        let mut logins = vec!["admin one", "admin two", "ghost one", "default any"];
        logins.retain(|login| admits(&cluster, node, login));
        assert_eq!(logins, expected, "{committed:?}, then {uncommitted:?}");
    }
}

#[test]
fn an_uncommitted_permission_stops_no_node() {
    let committed = ["ACL SETUSER eye on >one +info"];
    let (cluster, node) = restart_after(&committed, Some("ACL SETUSER eye +@all ~* &*"));
    let mut eye = Resp::connect(&cluster, node);
    eye.expect(&[("AUTH eye one", "+OK")]);
    assert!(eye.ask("SHUTDOWN").starts_with("-NOPERM"));
    // Neither version is known to include the other, and `NOPERM` would be wrong for `INFO`.
    let (cluster, node) = restart_after(&committed, Some("ACL SETUSER eye +shutdown"));
    assert!(!admits(&cluster, node, "eye one"));
}

#[test]
fn an_uncommitted_opening_brings_no_replaced_password_back() {
    let mut cluster = Cluster::start(3, &[&QUICK[..], &["--requirepass", "old"]].concat());
    sleep(Duration::from_secs(5));
    let (leader, mut root) = (0..3)
        .map(|node| (node, Resp::connect(&cluster, node)))
        .find_map(|(node, mut client)| {
            client.expect(&[("AUTH old", "+OK")]);
            client.ask("INFO").contains("raft_role:leader").then_some((node, client))
        })
        .expect("one node leads");
    root.expect(&[("ACL SETUSER default resetpass >new", "+OK")]);
    (1..3).for_each(|distance| cluster.kill((leader + distance) % 3));
    root.send_line("ACL SETUSER default nopass");
    sleep(Duration::from_millis(50));
    cluster.kill(leader);
    cluster.start_node(leader);
    sleep(Duration::from_secs(1));
    assert!(!admits(&cluster, leader, "old"));
}

#[test]
fn an_uncommitted_user_gets_neither_the_page_nor_a_token() {
    let (cluster, node) = restart_after(&[], Some("ACL SETUSER ghost on >one ~* &* +@all"));
    let page = |login| format!("GET /status.json HTTP/1.0\r\nAuthorization: Basic {login}\r\n\r\n");
    let token = etcd_request("auth/authenticate", r#"{"name":"ghost","password":"one"}"#);
    for (request, is_served) in
        [(page("YWRtaW46b25l"), true), (page("Z2hvc3Q6b25l"), false), (token, false)]
    {
        let (mut stream, mut answer) = (cluster.connect(node), String::new());
        stream.write_all(request.as_bytes()).expect("the node reads");
        stream.read_to_string(&mut answer).expect("the node answers");
        assert_eq!(answer.contains(" 200 OK"), is_served, "{request}: {answer}");
    }
}

#[test]
fn a_user_whose_entry_commits_after_the_start_logs_in_then() {
    let (mut cluster, node) = restart_after(&[], Some("ACL SETUSER late on >one ~* +@all"));
    assert!(!admits(&cluster, node, "late one"));
    // Only the longer log can win.
    cluster.start_node((node + 1) % 3);
    sleep(Duration::from_secs(5));
    Resp::connect(&cluster, node).expect(&[("AUTH late one", "+OK"), ("INCR n", ":1")]);
}
