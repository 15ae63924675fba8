//! Protected mode: what other machines get of a cluster without a password.
//!
//! Each test runs again in a network namespace with only a loopback device. Its nodes listen on
//! 192.0.2.N, and every connection comes from another address than theirs.

use super::nodes::await_serving;
use crate::support::processes::http::etcd_request;
use crate::support::processes::{
    Cluster, PATIENCE, await_condition, cltraft_at, run, skip_outside_ci,
};
use crate::support::resp::Resp;
use crate::upgrades::packed::unpack;
use socket2::{Domain, Socket, Type};
use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;

const ALL: [usize; 3] = [0, 1, 2];
/// The source of every connection that chooses none.
const CLIENT: &str = "192.0.2.99";
const STRANGER: &str = "192.0.2.77";
/// Every change of members waits for an election timeout.
const FLAGS: [&str; 6] = ["--heartbeat", "50ms", "--election", "1s", "--trusted-hosts", CLIENT];
/// A cluster without a password takes any.
const LOGIN: &str = "default secret";

/// Returns false outside the namespace, after the test has passed in it.
fn is_in_namespace(test: &str) -> bool {
    const INSIDE: &str = "TEST_IS_IN_NAMESPACE";
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    let unshare = ["--map-root-user", "--net"];
    if run(Command::new("unshare").args(unshare).args(["ip", "link"])).0 != Some(0) {
        skip_outside_ci("there are no user namespaces");
        return false;
    }
    let script = format!(
        "ip link set lo up; ip address add {CLIENT}/32 dev lo
        ip route add local 192.0.2.0/28 dev lo src {CLIENT}; ip address add {STRANGER}/32 dev lo
        exec \"$0\" --ignored --exact access::strangers::{test}"
    );
    let mut command = Command::new("unshare");
    command.args(unshare).args(["sh", "-ec", &script]).env(INSIDE, "1");
    let (_, output, errors) = run(command.arg(std::env::current_exe().expect("it runs")));
    assert!(output.contains("test result: ok. 1 passed"), "{output}{errors}");
    false
}

fn machines(size: usize, initial: usize, flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::with_joiners(size, initial, flags);
    (0..size).for_each(|node| cluster.move_to(node, &format!("192.0.2.{}", node + 1)));
    cluster
}

fn start(cluster: &mut Cluster, node: usize, flags: &[&str]) {
    let mut command = cluster.command(node);
    command.args(flags);
    fs::write(cluster.log_path(node), "").expect("the log is the test's own");
    cluster.start_command(node, command);
}

fn connect(source: &str, address: &str) -> TcpStream {
    let parse = |text: &str| text.parse::<SocketAddr>().expect("an address").into();
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    socket.bind(&parse(&format!("{source}:0"))).expect("the namespace has that address");
    socket.connect(&parse(address)).expect("the node accepts");
    socket.set_read_timeout(Some(PATIENCE)).expect("every socket has this option");
    socket.into()
}

fn get(source: &str, cluster: &Cluster) -> String {
    Resp::over(connect(source, &cluster.address(0))).ask("GET a")
}

fn http(source: &str, address: &str, request: &str) -> String {
    let (mut stream, mut answer) = (connect(source, address), String::new());
    stream.write_all(request.as_bytes()).expect("the node reads");
    stream.read_to_string(&mut answer).expect("the node answers");
    answer
}

fn page(source: &str, address: &str, path: &str) -> String {
    http(source, address, &format!("GET {path} HTTP/1.0\r\n\r\n"))
}

fn is_denied(answer: &str) -> bool {
    answer.starts_with("HTTP/1.1 403 ") && answer.contains("--requirepass")
}

#[test]
#[ignore = "needs unshare with user namespaces, and ip"]
fn another_machine_gets_only_health_checks() {
    if !is_in_namespace("another_machine_gets_only_health_checks") {
        return;
    }
    let (own, pages) = ("192.0.2.1", "192.0.2.1:6100");
    let mut cluster = machines(1, 1, &["--http", pages, "--http-keys", "on"]);
    cluster.start_node(0);
    cluster.await_log(0, "listens on");
    let main = &cluster.address(0);
    let mut local = Resp::over(connect(own, main));
    await_condition("a write", || local.ask("SET a value") == "+OK");

    assert!(get(STRANGER, &cluster).starts_with("-DENIED "));
    let said = run(&mut cltraft_at(main, &["--timeout", "3s", "get", "a"])).2;
    assert!(said.contains("DENIED"), "{said}");
    assert!(is_denied(&http(STRANGER, main, &etcd_request("kv/range", r#"{"key":"YQ=="}"#))));
    for (address, path) in [(&**main, "/keys.json"), (main, "/metrics"), (pages, "/keys.json")] {
        assert!(is_denied(&page(STRANGER, address, path)), "{address}{path}");
        assert!(page(own, address, path).starts_with("HTTP/1.1 200 "), "{address}{path}");
    }
    for (address, path) in [(&**main, "/readyz"), (pages, "/readyz"), (pages, "/metrics")] {
        assert!(page(STRANGER, address, path).starts_with("HTTP/1.1 200 "), "{address}{path}");
    }

    local.expect(&[("FT.CREATE acme SCHEMA a TAG", "+OK"), ("FT.SEARCH acme *", "[:0]")]);
    for path in ["/metrics", "/status.json"] {
        let [foreign, local] = [STRANGER, own].map(|source| page(source, pages, path));
        assert!(foreign.contains("(hidden)") && !foreign.contains("acme"), "{foreign}");
        assert!(local.contains("acme"), "{local}");
    }

    local.expect(&[("CONFIG SET protected-mode no", "+OK")]);
    assert_eq!(get(STRANGER, &cluster), "value");
    local.expect(&[("CONFIG SET protected-mode yes", "+OK")]);
    assert!(get(STRANGER, &cluster).starts_with("-DENIED "));
    local.expect(&[("CONFIG SET requirepass secret", "+OK")]);
    Resp::over(connect(STRANGER, main)).expect(&[("AUTH secret", "+OK"), ("GET a", "value")]);
}

#[test]
#[ignore = "needs unshare with user namespaces, and ip"]
fn trust_follows_the_address_of_a_name() {
    if !is_in_namespace("trust_follows_the_address_of_a_name") {
        return;
    }
    let mut cluster = machines(1, 1, &["--trusted-hosts", "absent.test,client.test"]);
    let hosts = cluster.data_dir(0).with_extension("hosts");
    let place = |address| fs::write(&hosts, format!("{address} client.test\n")).expect("a file");
    place(CLIENT);
    let files = ["--hosts", hosts.to_str().expect("text"), "--resolv-conf", "/dev/null"];
    start(&mut cluster, 0, &files);
    await_serving(&cluster, &[0], LOGIN);
    assert!(get(STRANGER, &cluster).starts_with("-DENIED "));
    place(STRANGER);
    await_condition("the new address", || get(STRANGER, &cluster) == "1");
    assert!(get(CLIENT, &cluster).starts_with("-DENIED "));
}

#[test]
#[ignore = "needs unshare with user namespaces, and ip"]
fn no_stray_node_joins_but_a_lost_disk_heals_and_a_listed_node_joins() {
    if !is_in_namespace("no_stray_node_joins_but_a_lost_disk_heals_and_a_listed_node_joins") {
        return;
    }
    let mut cluster = machines(4, 3, &FLAGS);
    ALL.iter().for_each(|node| cluster.start_node(*node));
    await_serving(&cluster, &ALL, LOGIN);
    start(&mut cluster, 3, &["--requirepass", "takeover"]);
    for node in ALL {
        cluster.await_log(3, &format!("raft-{node} demands proof of nodes"));
    }
    cluster.kill(3);
    assert!(!Resp::connect(&cluster, 0).ask("RAFT MEMBERS").contains("raft-3"));

    cluster.kill(0);
    cluster.wipe(0);
    cluster.start_node(0);
    await_serving(&cluster, &ALL, LOGIN);

    let peers: Vec<_> = (0..4).map(|it| format!("raft-{it}={}", cluster.address(it))).collect();
    for node in ALL {
        cluster.kill(node);
        start(&mut cluster, node, &["--peers", &peers.join(",")]);
    }
    cluster.start_node(3);
    await_serving(&cluster, &[0, 1, 2, 3], LOGIN);
}

#[test]
#[ignore = "needs unshare with user namespaces, and ip"]
fn an_open_cluster_of_an_older_level_waits_for_a_choice() {
    if !is_in_namespace("an_open_cluster_of_an_older_level_waits_for_a_choice") {
        return;
    }
    let started_on = |fixture: &str, flags: &[&str]| {
        let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/e2e/upgrades/fixtures");
        let mut cluster = machines(1, 1, &FLAGS);
        unpack(&fixtures.join(fixture), &cluster.data_dir(0));
        start(&mut cluster, 0, flags);
        cluster
    };
    let (open, with_password) = ("level-12/documents", "bf263c0a/held-at-12");
    let mut refused = started_on(open, &[]);
    assert_eq!(refused.await_exit(0).code(), Some(1));
    assert!(refused.log(0).contains("choose one of these"));
    for (fixture, choice, reply) in [
        (open, &["--protected-mode", "no"][..], "1"),
        (open, &["--protected-mode", "yes"], "-DENIED "),
        (open, &["--requirepass", "secret"], "-NOAUTH "),
        (with_password, &[], "-NOAUTH "),
    ] {
        let cluster = started_on(fixture, choice);
        await_serving(&cluster, &[0], LOGIN);
        assert!(get(STRANGER, &cluster).starts_with(reply), "{fixture} {choice:?}");
    }
}
