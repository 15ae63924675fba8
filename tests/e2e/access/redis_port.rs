//! A port that stands in for Redis answers HTTP and gRPC only after a login.

use crate::support::processes::http::etcd_request;
use crate::support::processes::{Cluster, PATIENCE, await_condition, free_ports};
use crate::support::resp::Resp;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// `default:any` and `shop:secret`, as a library sends them if a URL has them.
const ANY_PASSWORD: &str = "Authorization: Basic ZGVmYXVsdDphbnk=\r\n";
const SHOP: &str = "Authorization: Basic c2hvcDpzZWNyZXQ=\r\n";

fn connect(port: u16) -> TcpStream {
    await_condition("the port", || TcpStream::connect(("127.0.0.1", port)).is_ok());
    let stream = TcpStream::connect(("127.0.0.1", port)).expect("the node accepts");
    stream.set_read_timeout(Some(PATIENCE)).expect("every socket has this option");
    stream
}

fn http(port: u16, request: &str, header: &str) -> String {
    let (mut stream, mut answer) = (connect(port), String::new());
    let request = request.replacen("\r\n", &format!("\r\n{header}"), 1);
    stream.write_all(request.as_bytes()).expect("the node reads");
    stream.read_to_string(&mut answer).expect("the node answers");
    answer
}

fn page(path: &str) -> String {
    format!("GET {path} HTTP/1.0\r\n\r\n")
}

fn assert_needs_login(redis_port: u16, main_port: Option<u16>) {
    let mut client = Resp::over(connect(redis_port));
    await_condition("a write", || client.ask("SET a value") == "+OK");
    client.expect(&[("ACL SETUSER shop on >secret ~* +@all", "+OK")]);
    let delete = etcd_request("kv/deleterange", r#"{"key":"YQ=="}"#);
    let range = etcd_request("kv/range", r#"{"key":"YQ=="}"#);
    let reads = [page("/keys.json"), page("/value.json?key=a"), page("/metrics"), range];
    for request in reads.iter().chain([&delete]) {
        for header in ["", ANY_PASSWORD] {
            let answer = http(redis_port, request, header);
            assert!(answer.starts_with("HTTP/1.1 403 ") && answer.contains("--http"), "{answer}");
        }
    }
    client.expect(&[("GET a", "value")]);
    let logged_in = reads.iter().map(|request| http(redis_port, request, SHOP));
    let elsewhere = main_port.iter().flat_map(|port| reads.iter().map(|it| http(*port, it, "")));
    let probe = http(redis_port, &page("/readyz?close-clients"), "");
    for answer in logged_in.chain(elsewhere).chain([probe]) {
        assert!(answer.starts_with("HTTP/1.1 200 "), "{answer}");
    }
}

#[test]
fn the_standalone_port_needs_a_login() {
    let port = free_ports(1)[0];
    let cluster = Cluster::start(1, &["--standalone-port", &port.to_string()]);
    assert_needs_login(port, cluster.port(0).parse().ok());
}

#[test]
fn the_port_of_redis_server_needs_a_login_in_any_mode() {
    let [port, main] = free_ports(2)[..] else { unreachable!("there are two") };
    let listen = format!("127.0.0.1:{main}");
    for (flags, main) in [
        (["--protected-mode", "no"], None),
        (["--cluster-enabled", "yes"], None),
        (["--listen", &listen], Some(main)),
    ] {
        let mut cluster = Cluster::stopped(1, &[]);
        fs::create_dir_all(cluster.data_dir(0)).expect("a directory");
        let mut command = Command::new(env!("CARGO_BIN_EXE_srvraft"));
        command.arg0("redis-server").env_clear().current_dir(cluster.data_dir(0));
        command.args(["--bind", "127.0.0.1", "--port", &port.to_string()]).args(flags);
        cluster.start_command(0, command);
        assert_needs_login(port, main);
    }
}
