//! What a new user types: `srvraft` alone, `cltraft demo`, and the usual mistakes.

use crate::support::certificates::Certificates;
use crate::support::processes::{Cluster, await_condition, free_ports, run, skip_outside_ci};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

fn cltraft(words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.env_clear().args(words);
    command
}

/// The directory of a cluster, which is removed with it.
fn directory(cluster: &Cluster) -> impl AsRef<Path> {
    cluster.data_dir(0).parent().expect("it has one").to_owned()
}

/// Loopback addresses stand for machines.
#[test]
fn a_node_without_a_name_serves_alone_and_grows_into_a_cluster() {
    let mut cluster = Cluster::stopped(3, &[]);
    let mut alone = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    let page = format!("localhost:{}", free_ports(1)[0]);
    alone.env_clear().args([
        "--listen",
        &format!("localhost:{}", cluster.port(0)),
        "--http",
        &page,
    ]);
    alone.arg("--data-dir").arg(cluster.data_dir(0));
    cluster.start_command(0, alone);
    cluster.await_log(0, &format!("redis-cli -h 127.0.0.1 -p {}", cluster.port(0)));
    cluster.client().put(b"colour", b"blue").unwrap();
    assert!(cluster.terminate(0).success());

    cluster.move_to(0, "127.0.0.2");
    (0..3).for_each(|node| cluster.start_node(node));
    cluster.await_voters(&[0, 1, 2]);
    assert!(cluster.terminate(0).success());
    cluster.wipe(0);
    cluster.start_node(0);
    let servers = [1, 2].map(|node| cluster.address(node)).join(",");
    await_condition("raft-0 to vote under its new address", || {
        let members = run(&mut cltraft(&["--servers", &servers, "member", "list"])).1;
        members.lines().any(|row| row.contains("voter") && row.contains(&cluster.address(0)))
    });
    assert_eq!(cluster.client().get(b"colour").unwrap().value.as_deref(), Some(&b"blue"[..]));
}

#[test]
fn a_node_starts_with_the_flags_of_redis() {
    let mut cluster = Cluster::stopped(1, &[]);
    let mut node = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    node.env_clear().args(["--bind", "127.0.0.1", "--port", &cluster.port(0).to_string()]);
    node.args(["--maxmemory", "1mb", "--http", "127.0.0.1:0", "--http-keys", "true"]);
    node.arg("--dir").arg(cluster.data_dir(0));
    cluster.start_command(0, node);
    cluster.await_log(0, "leads term");
    assert!(cluster.nc(0, "CONFIG GET maxmemory\n").contains("1048576"));
    assert!(cluster.data_dir(0).join("LOCK").exists());
}

/// The default ports are free in a new network namespace. Its first process takes all others with it.
#[test]
#[ignore = "needs unshare with user namespaces, ip and curl"]
fn status_and_why_are_content_beside_a_bare_srvraft() {
    let unshare = ["--map-root-user", "--net", "--pid", "--fork", "--kill-child"];
    if run(Command::new("unshare").args(unshare).args(["ip", "link"])).0 != Some(0) {
        return skip_outside_ci("no network namespace can be made");
    }
    let script = "ip link set lo up; \"$0\" & \"$1\" put a 1 --timeout 1m && test -d data/raft-0 &&
        \"$1\" status && \"$1\" why && curl -sS --noproxy '*' http://127.0.0.1:6100/readyz";
    let cluster = Cluster::stopped(1, &[]);
    let mut command = Command::new("unshare");
    command.args(unshare).args(["sh", "-c", script]).current_dir(directory(&cluster));
    command.args([env!("CARGO_BIN_EXE_srvraft"), env!("CARGO_BIN_EXE_cltraft")]);
    let (status, said, log) = run(&mut command);
    assert!(
        status == Some(0) && said.ends_with("ready\n") && !said.contains("6001"),
        "{said}{log}"
    );
    assert!(log.contains("  cltraft put colour blue") && !log.contains("WARN"), "{log}");
}

/// A port for the demo: the next two are free, too, and the three that are 100 above them.
fn demo_port() -> u16 {
    let is_in_one_row = |ports: &Vec<u16>| ports.windows(2).all(|pair| pair[0] + 1 == pair[1]);
    std::iter::repeat_with(|| free_ports(103)).find(is_in_one_row).expect("it has no end")[0]
}

#[test]
fn the_demo_verifies_values_and_leaves_only_its_data() {
    let (cluster, port) = (Cluster::stopped(1, &[]), demo_port());
    let demo = |more: &[&str]| {
        let words = ["demo", "--port", &port.to_string(), "--count", "2", "--interval", "0"];
        run(cltraft(&words).args(more).current_dir(directory(&cluster)))
    };
    let (status, said, log) = demo(&[]);
    assert!(status == Some(0) && said.ends_with("Correct value read: b = 2\n"), "{said}{log}");
    assert!((port..port + 3).all(|port| TcpStream::connect(("127.0.0.1", port)).is_err()));

    let (status, said, log) = demo(&["--tls"]);
    assert!(status == Some(0) && said.ends_with("Correct value read: d = 4\n"), "{said}{log}");

    let broken = directory(&cluster).as_ref().join("raftkv-demo/raft-1");
    std::fs::remove_dir_all(&broken).and_then(|()| std::fs::write(&broken, "a file")).unwrap();
    let (status, _, log) = demo(&[]);
    assert!(status == Some(3) && log.contains("raft-1 exited at once"), "{log}");
    assert!(TcpStream::connect(("127.0.0.1", port)).is_err(), "raft-0 is stopped");
}

/// With this timeout, a client that goes on trying would not end within the test.
#[test]
fn a_client_that_disagrees_with_the_servers_on_tls_says_so_without_waiting() {
    let (certificates, others) = (Certificates::new(), Certificates::new());
    let file = |of: &Certificates, name| of.file(name).display().to_string();
    let [ca, cert, key] =
        ["ca.pem", "raft-0.pem", "raft-0-key.pem"].map(|it| file(&certificates, it));
    let secure = Cluster::start(1, &["--tls-ca", &ca, "--tls-cert", &cert, "--tls-key", &key]);
    let plain = Cluster::start(1, &[]);
    let nobody = format!("127.0.0.1:{}", free_ports(1)[0]);
    for (cluster, words, why) in [
        (&secure, &["put", "a", "1"][..], "clients have to speak TLS here (cltraft --tls-ca"),
        (&secure, &["changes"], "clients have to speak TLS here"),
        (&secure, &["get", "a", "--tls-ca", &file(&others, "ca.pem")], "comes from another CA"),
        (&plain, &["get", "a", "--tls-ca", &ca], "the server does not speak TLS"),
    ] {
        cluster.await_log(0, "leads term");
        let servers = format!("{nobody},{}", cluster.address(0));
        let (status, _, said) =
            run(cltraft(words).args(["--servers", &servers, "--timeout", "2m"]));
        assert_eq!(status, Some(3), "{said}");
        assert!(said.contains("not done: the TLS settings") && said.contains(why), "{said}");
    }
}

#[test]
fn a_scan_for_a_pattern_says_that_it_takes_a_prefix() {
    let cluster = Cluster::start(1, &[]);
    let scan = |prefix| run(&mut cltraft(&["--servers", &cluster.address(0), "scan", prefix]));
    cluster.client().put(b"user:1", b"Ann").unwrap();
    assert!(scan("*").2.ends_with("not a pattern. For all keys: cltraft scan\n"));
    assert!(scan("user:*").2.ends_with("not a pattern. Try: cltraft scan 'user:'\n"));
    assert_eq!(scan("none"), (Some(0), String::new(), String::new()));
    cluster.client().put(b"*", b"star").unwrap();
    assert_eq!(scan("*"), (Some(0), "*\tstar\n".to_owned(), String::new()));
}
