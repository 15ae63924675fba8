//! The addresses and ports of a node that is started without a name and without peers.

use crate::support::processes::{Cluster, await_condition};
use crate::support::resp::Resp;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

/// It stands for the address of a container.
const OTHER_HOST: &str = "127.0.0.7";

fn start(cluster: &mut Cluster, flags: &[&str]) {
    let mut node = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    node.env_clear()
        .args(["--port", &cluster.port(0)])
        .args(flags)
        .arg("--dir")
        .arg(cluster.data_dir(0));
    cluster.start_command(0, node);
}

fn connect(cluster: &Cluster) -> TcpStream {
    TcpStream::connect(format!("{OTHER_HOST}:{}", cluster.port(0))).expect("the node listens")
}

fn etcd_members(cluster: &Cluster, headers: &str) -> String {
    let (mut stream, mut answer) = (connect(cluster), String::new());
    write!(
        stream,
        "POST /v3/cluster/member/list HTTP/1.0\r\n{headers}Content-Length: 2\r\n\r\n{{}}"
    )
    .unwrap();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

fn check_named_address(cluster: &Cluster, host: &str, port: &str) {
    cluster.await_leader();
    let mut client = Resp::over(connect(cluster));
    for (command, part) in [
        ("CLUSTER SLOTS", format!("[{host} :{port} ")),
        ("CLUSTER SHARDS", format!("endpoint {host} ")),
        ("CLUSTER NODES", format!(" {host}:{port}@")),
        ("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster", format!("[{host} {port}]")),
        ("SENTINEL MASTERS", format!("ip {host} port {port} ")),
        ("RAFT LEADER", format!("{host}:{port}")),
        ("INFO everything", format!("address={host}:{port}")),
    ] {
        let reply = client.ask(command);
        assert!(reply.contains(&part), "{command}: {reply}");
    }
    let members = etcd_members(cluster, "");
    assert!(members.contains(&format!(r#""clientURLs":["http://{host}:{port}"]"#)), "{members}");
}

#[test]
fn on_every_address_it_names_the_one_that_a_client_has_reached_unless_it_is_given_one() {
    let mut cluster = Cluster::stopped(1, &[]);
    let flags = ["--bind", "0.0.0.0", "--http", "127.0.0.1:0", "--cluster-enabled", "on"];
    start(&mut cluster, &flags);
    check_named_address(&cluster, OTHER_HOST, &cluster.port(0));
    let published = "Host: localhost:12379\r\n";
    assert!(etcd_members(&cluster, published).contains("http://localhost:12379"));

    cluster.kill(0);
    start(&mut cluster, &[&flags[..], &["--advertise", "127.0.0.1:16379"]].concat());
    check_named_address(&cluster, "127.0.0.1", "16379");
    assert!(etcd_members(&cluster, published).contains("http://127.0.0.1:16379"));
}

#[test]
fn a_taken_port_for_the_page_stops_it_only_if_somebody_has_asked_for_that_port() {
    let mut cluster = Cluster::stopped(1, &[]);
    // No other test uses this host, so the port above the node's is nobody's.
    cluster.move_to(0, "127.0.0.71");
    let page = format!("127.0.0.71:{}", cluster.port(0).parse::<u16>().unwrap() + 100);
    let mut taken = None;
    await_condition("the port of the page", || {
        taken = TcpListener::bind(&page).ok();
        taken.is_some()
    });
    start(&mut cluster, &["--bind", "127.0.0.71", "--http", &page]);
    assert!(!cluster.await_exit(0).success());
    start(&mut cluster, &["--bind", "127.0.0.71"]);
    Resp::connect(&cluster, cluster.await_leader()).expect(&[("SET a 1", "+OK")]);
    cluster.await_log(0, "the page is only on the main port");
    cluster.await_log(0, &format!("a browser: http://{}/", cluster.address(0)));
}
