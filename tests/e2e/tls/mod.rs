//! Real processes that speak TLS with each other and with clients.

mod older_clients;
mod renewal;
mod transports;
mod unusual;

use crate::support::certificates::Certificates;
use crate::support::load::{await_progress, check_told, with_writers};
use crate::support::processes::{Cluster, STEADY, await_condition, run};
use crate::support::resp::Resp;
use raftkv::client::{Client, ClientConfig};
use raftkv_net::tls::TlsStream;
use std::io::{Read, Write};
use std::process::Command;
use std::time::Duration;

const ALL: [usize; 3] = [0, 1, 2];
const PASSWORD: &str = "0123456789abcdef0123456789abcdef";

/// Starts a node as `who`, with these modes for peers and clients.
pub(crate) fn start(
    cluster: &mut Cluster,
    node: usize,
    who: &Certificates,
    peers: &str,
    clients: &str,
) {
    let mut command = cluster.command(node);
    if peers != "plain" {
        with_certificate(&mut command, &format!("raft-{node}"), who);
        command.args(["--tls-peers", peers, "--tls-clients", clients]);
    }
    cluster.start_command(node, command);
}

pub(crate) fn with_certificate(command: &mut Command, name: &str, certificates: &Certificates) {
    command.arg("--tls-ca").arg(certificates.file("ca.pem"));
    command.arg("--tls-cert").arg(certificates.file(&format!("{name}.pem")));
    command.arg("--tls-key").arg(certificates.file(&format!("{name}-key.pem")));
}

fn encrypted(cluster: &Cluster, node: usize) -> String {
    cluster.info(node).map_or(String::new(), |info| info["encrypted_connections"].clone())
}

/// Optional everywhere first, then required, and the same way back. A node that does not know TLS yet
/// stands for the previous version.
#[test]
fn a_cluster_gets_tls_and_loses_it_again_node_by_node_while_clients_write() {
    let certificates = Certificates::new();
    let mut cluster = Cluster::start(3, &STEADY);
    cluster.await_voters(&ALL);
    let told = with_writers(&mut cluster, |cluster| {
        for mode in ["optional", "required", "optional", "plain"] {
            for node in ALL {
                cluster.terminate(node);
                start(cluster, node, &certificates, mode, "optional");
                let leader = cluster.await_voters(&ALL);
                await_progress(cluster, leader);
            }
            let expected = if mode == "plain" { "0" } else { "2" };
            await_condition(&format!("{mode}: all peers to speak the same"), || {
                ALL.iter().all(|node| encrypted(cluster, *node) == expected)
            });
        }
    });
    check_told(&cluster, &told);
}

#[test]
fn only_nodes_with_a_certificate_for_their_name_get_in() {
    let (certificates, strangers) = (Certificates::new(), Certificates::new());
    certificates.make(&["--nodes", "", "--clients", "raft-4"]);
    strangers.make(&["--nodes", "raft-3", "--clients", ""]);
    let mut cluster = Cluster::with_joiners(5, 3, &STEADY);
    for node in ALL {
        start(&mut cluster, node, &certificates, "required", "optional");
    }
    cluster.await_voters(&ALL);
    start(&mut cluster, 3, &strangers, "required", "optional");
    cluster.await_log(3, "comes from another CA");
    cluster.kill(3);
    cluster.start_node(3);
    cluster.await_log(3, "demands a certificate for raft-3: it does not speak TLS");

    // A client may have any name, and is no node.
    start(&mut cluster, 4, &certificates, "required", "optional");
    assert_eq!(cluster.await_exit(4).code(), Some(1));
    cluster.await_log(4, "not made for this purpose");
    cluster.client().put(b"a", b"1").expect("it is written");
    cluster.await_voters(&ALL);
}

#[test]
fn clients_that_have_to_speak_tls_hear_it_in_every_language() {
    let certificates = Certificates::new();
    let mut cluster = Cluster::stopped(1, &[]);
    start(&mut cluster, 0, &certificates, "required", "required");
    cluster.await_log(0, "leads term");
    assert!(cluster.nc(0, "GET a\n").contains("ERR clients have to speak TLS here"));
    for path in ["/", "/metrics", "/keys.json"] {
        let answer = cluster.nc(0, &format!("GET {path} HTTP/1.0\n\n"));
        assert!(answer.contains("426 Upgrade Required"), "{path}: {answer}");
    }
    // A balancer's check passes, and opens no way for a second request.
    let checks = "GET /readyz?close-clients HTTP/1.1\nHost: a\n\nGET /keys.json HTTP/1.0\n\n";
    await_condition("the check passes", || cluster.nc(0, checks).starts_with("HTTP/1.1 200 "));
    assert_eq!(cluster.nc(0, checks).matches("HTTP/1.1 ").count(), 1);
    let mut plain = cluster.client_of(0, Duration::from_millis(500));
    let refused = plain.get(b"a").expect_err("it is refused").to_string();
    assert!(refused.contains("clients have to speak TLS here"), "{refused}");

    let mut config = ClientConfig::new([cluster.address(0)]);
    config.tls = Some(certificates.of(None));
    Client::new(config).put(b"a", b"1").expect("it is written");
    let cltraft = |arguments: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        command
            .args(["--servers", &cluster.address(0), "--tls-ca"])
            .arg(certificates.file("ca.pem"));
        run(command.args(arguments))
    };
    assert_eq!(cltraft(&["get", "a"]).1, "1\n");
    let bench = ["bench", "--duration", "300ms", "--warmup", "0s", "--clients", "4"];
    assert_eq!(cltraft(&bench).0, Some(0));
}

#[test]
fn info_counts_the_clients_without_tls() {
    let certificates = Certificates::new();
    let mut cluster = Cluster::stopped(3, &STEADY);
    ALL.iter().for_each(|node| start(&mut cluster, *node, &certificates, "optional", "optional"));
    cluster.await_voters(&ALL);
    let await_count = |count: usize| {
        await_condition(&format!("{count} clients without TLS"), || {
            let info = ask(&cluster, &certificates, None, "INFO clients\n");
            info.contains(&format!("\nunencrypted_clients:{count}\r"))
        });
    };
    await_count(0);
    let mut plain = Resp::connect(&cluster, 0);
    plain.expect(&[("PING", "+PONG")]);
    await_count(1);
    drop(plain);
    await_count(0);
}

/// They look at the files every 10 s.
#[test]
fn nodes_use_new_certificates_without_a_restart_and_only_if_they_fit() {
    let certificates = Certificates::new();
    let mut cluster = Cluster::stopped(1, &[]);
    start(&mut cluster, 0, &certificates, "required", "optional");
    cluster.await_log(0, "leads term");
    let key = certificates.file("raft-0-key.pem");
    std::fs::copy(certificates.file("raft-1-key.pem"), &key).expect("the files are the test's own");
    cluster.await_log(0, "its new certificates are not used, the old ones stay in use");
    let mut config = ClientConfig::new([cluster.address(0)]);
    config.tls = Some(certificates.of(None));
    Client::new(config.clone()).put(b"a", b"1").expect("the old ones are in use");
    certificates.make(&["--hosts", "node.example"]);
    cluster.await_log(0, "new certificates are in use");
    Client::new(config).put(b"a", b"2").expect("the new ones are in use");
}

/// A node with the users `shop`, which has a certificate, and `admin`.
fn node_with_users(certificates: &Certificates) -> Cluster {
    certificates.make(&["--nodes", "", "--clients", "shop"]);
    let mut cluster = Cluster::stopped(1, &[]);
    start(&mut cluster, 0, certificates, "required", "required");
    cluster.await_log(0, "leads term");
    let users = format!(
        "ACL SETUSER shop on ~shop:* +@all\nACL SETUSER admin on >{PASSWORD} ~* &* +@all\n"
    );
    assert_eq!(ask(&cluster, certificates, None, &users), "+OK\r\n+OK\r\n");
    cluster
}

/// Runs a line of shell, which has to print this.
fn expect(line: &str, expected: &str) {
    let (status, said, errors) = run(Command::new("sh").args(["-c", line]));
    assert_eq!((status, &*said), (Some(0), expected), "{line}: {errors}");
}

/// Nobody of this project wrote them.
#[test]
#[ignore = "needs openssl, curl, redis-cli, and python3 with redis"]
fn tools_and_libraries_speak_tls_with_a_node() {
    let certificates = Certificates::new();
    let cluster = node_with_users(&certificates);
    let (port, folder) = (cluster.port(0), certificates.folder.display());
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/redis/redis_py.py");
    let python = std::env::var("PYTHON").unwrap_or("python3".to_owned());
    expect(
        &format!("redis-cli --tls --cacert {folder}/ca.pem -h localhost -p {port} PING"),
        "PONG\n",
    );
    expect(
        &format!("curl -sS --cacert {folder}/ca.pem https://localhost:{port}/readyz"),
        "ready\n",
    );
    let by_hand = format!(
        "printf 'PING\\r\\nQUIT\\r\\n' | openssl s_client -quiet -verify_return_error \
         -CAfile {folder}/ca.pem -connect localhost:{port} 2>/dev/null"
    );
    expect(&by_hand, "+PONG\r\n+OK\r\n");
    expect(&format!("{python} {script} tls {port} {folder} {PASSWORD}"), "");
}

#[test]
#[ignore = "needs go, and go-redis as Debian installs it"]
fn go_redis_speaks_tls_with_a_node() {
    let certificates = Certificates::new();
    let cluster = node_with_users(&certificates);
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/interop/redis/go_redis.go");
    let (port, folder) = (cluster.port(0), certificates.folder.display());
    expect(
        &format!("GO111MODULE=off GOPATH=/usr/share/gocode go run {script} {port} {folder}"),
        "",
    );
}

/// Its first command arrives together with the end of the connection.
#[test]
fn a_client_that_is_killed_is_not_taken_for_one_without_tls() {
    let certificates = Certificates::new();
    let mut cluster = Cluster::stopped(1, &[]);
    start(&mut cluster, 0, &certificates, "required", "required");
    cluster.await_log(0, "leads term");
    for _ in 0..20 {
        let stream = TlsStream::connect(cluster.connect(0), &certificates.of(None), "localhost");
        let mut stream = stream.expect("a valid name");
        stream.shake_hands().expect("it accepts");
        cluster.pause(0);
        stream.write_all(b"SET a 1\n").expect("it is sent");
        drop(stream);
        cluster.resume(0);
    }
    // By its reply the node has handled all that the killed clients sent.
    assert_eq!(ask(&cluster, &certificates, None, "PING\n"), "+PONG\r\n");
    assert!(!cluster.log(0).contains("clients have to speak TLS"));
}

/// What a text client gets that speaks TLS as `who`.
fn ask(cluster: &Cluster, certificates: &Certificates, who: Option<&str>, lines: &str) -> String {
    let credentials = certificates.of(who);
    let stream = TlsStream::connect(cluster.connect(0), &credentials, "localhost");
    let mut stream = stream.expect("a valid name");
    stream.shake_hands().expect("it accepts");
    stream.write_all(lines.as_bytes()).expect("it is sent");
    stream.close();
    stream.flush().expect("it is sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("it answers");
    answer
}

#[test]
fn a_clients_certificate_names_its_user() {
    let certificates = Certificates::new();
    certificates.make(&["--nodes", "", "--clients", "shop"]);
    let mut cluster = Cluster::stopped(1, &[]);
    start(&mut cluster, 0, &certificates, "required", "optional");
    cluster.await_log(0, "leads term");
    let users = format!(
        "ACL SETUSER shop on ~shop:* +@all -@admin\nACL SETUSER admin on >{PASSWORD} ~* +@all\n"
    );
    assert_eq!(cluster.nc(0, &users), "+OK\r\n+OK\r\n");

    let said = ask(&cluster, &certificates, Some("shop"), "ACL WHOAMI\nSET shop:a 1\nGET a\n");
    assert!(said.starts_with("$4\r\nshop\r\n+OK\r\n-NOPERM "), "{said}");
    let said = ask(&cluster, &certificates, None, "ACL WHOAMI\nAUTH shop x\n");
    assert!(said.starts_with("$7\r\ndefault\r\n-WRONGPASS "), "{said}");
    let login = format!("AUTH admin {PASSWORD}\nACL WHOAMI\n");
    assert_eq!(ask(&cluster, &certificates, None, &login), "+OK\r\n$5\r\nadmin\r\n");
    let again = format!("AUTH admin {PASSWORD}\nRESET\nACL WHOAMI\n");
    let said = ask(&cluster, &certificates, Some("shop"), &again);
    assert_eq!(said, "+OK\r\n+RESET\r\n$4\r\nshop\r\n", "as at the start of the connection");
}

/// A request over HTTP/1 as `admin`. With a body, it is a call of etcd's API.
fn as_admin(host: &str, path: &str, body: &str) -> String {
    let credentials = raftkv_util::base64::encode(format!("admin:{PASSWORD}").as_bytes());
    let (method, length) = (if body.is_empty() { "GET" } else { "POST" }, body.len());
    let length = if length == 0 { String::new() } else { format!("Content-Length: {length}\r\n") };
    format!(
        "{method} {path} HTTP/1.1\r\nHost: {host}\r\nContent-Type: application/json\r\n\
         Connection: close\r\n{length}Authorization: Basic {credentials}\r\n\r\n{body}"
    )
}

#[test]
fn clients_without_tls_log_in_and_get_plain_urls_until_tls_is_required() {
    let certificates = Certificates::new();
    let mut cluster = Cluster::start(1, &[]);
    cluster.await_leader();
    let users = format!("ACL SETUSER admin on >{PASSWORD} ~* &* +@all\nACL SETUSER default off\n");
    assert_eq!(cluster.nc(0, &users), "+OK\r\n+OK\r\n");
    let (address, list) = (cluster.address(0), as_admin("n", "/v3/cluster/member/list", "{}"));
    let urls = |peer: &str, client: &str| {
        format!(r#""peerURLs":["{peer}://{address}"],"clientURLs":["{client}://{address}"]"#)
    };
    for (peers, peer_scheme, clients) in [("required", "https", "off"), ("off", "http", "optional")]
    {
        cluster.terminate(0);
        start(&mut cluster, 0, &certificates, peers, clients);
        let mut config = ClientConfig::new([&*address]);
        config.user = Some(("admin".to_owned(), PASSWORD.to_owned()));
        Client::new(config).put(b"a", b"1").expect("it is written");
        let login = format!("AUTH admin {PASSWORD}\nRESET\nAUTH admin {PASSWORD}\nGET a\n");
        assert_eq!(cluster.nc(0, &login), "+OK\r\n+RESET\r\n+OK\r\n$1\r\n1\r\n");
        let login = format!(r#"{{"name":"admin","password":"{PASSWORD}"}}"#);
        for (request, expected) in [
            (as_admin("n", "/v3/auth/authenticate", &login), "\"token\":".to_owned()),
            (as_admin("n", "/status.json", ""), format!("\"http://{address}/\"")),
            (list.clone(), urls(peer_scheme, "http")),
        ] {
            let said = cluster.nc(0, &request);
            assert!(said.contains(&expected), "{clients}: {said}");
        }
    }
    let said = ask(&cluster, &certificates, None, &list);
    assert!(said.contains(&urls("http", "https")), "{said}");
    let said = ask(&cluster, &certificates, None, &as_admin("n", "/status.json", ""));
    assert!(said.contains(&format!("\"https://{address}/\"")), "{said}");
}

#[test]
fn the_gateway_answers_to_the_names_in_the_certificate_and_tells_others_the_flag() {
    let certificates = Certificates::new();
    certificates.make(&["--hosts", "etcd.db.example,*.nodes.example"]);
    let cluster = node_with_users(&certificates);
    for (path, body) in [("/v3/maintenance/status", "{}"), ("/status.json", "")] {
        let ask = |host| ask(&cluster, &certificates, None, &as_admin(host, path, body));
        for host in ["etcd.db.example:2379", "ETCD.db.example.", "one.nodes.example"] {
            assert!(ask(host).starts_with("HTTP/1.1 200 "), "{host}{path}");
        }
        for host in ["db.example", "nodes.example", "a.b.nodes.example", "etcd.db.example.org"] {
            let said = ask(host);
            assert!(said.starts_with("HTTP/1.1 421 "), "{said}");
            assert!(said.ends_with(&format!("add --http-hosts {host}\n")), "{said}");
        }
    }
}

/// In a roll-out, every node is such a one for a moment.
#[test]
fn a_node_that_has_just_restarted_calls_no_right_password_wrong() {
    let mut cluster = Cluster::start(2, &STEADY);
    let leader = cluster.await_voters(&[0, 1]);
    let user = format!("ACL SETUSER admin on >{PASSWORD} ~* &* +@all\n");
    assert_eq!(cluster.nc(leader, &user), "+OK\r\n");
    // A node notes the committed users at the end of the turn that has applied them.
    cluster.await_same_applied();
    assert_eq!(cluster.nc(0, "PING\n"), "+PONG\r\n");
    cluster.kill(0);
    cluster.kill(1);
    cluster.start_node(0);
    await_condition("the node to answer", || cluster.info(0).is_some());
    let login = format!("AUTH admin {PASSWORD}\n");
    assert_eq!(cluster.nc(0, &login), "+OK\r\n");
    assert!(cluster.nc(0, "AUTH admin newer\n").starts_with("-LOADING "));
    let call = cluster.nc(0, &as_admin("n", "/v3/maintenance/status", "{}"));
    assert!(call.starts_with("HTTP/1.1 200 "), "{call}");
    cluster.start_node(1);
    let mut config = ClientConfig::new([cluster.address(0)]);
    config.user = Some(("admin".to_owned(), PASSWORD.to_owned()));
    config.total_timeout = Some(crate::support::processes::PATIENCE);
    Client::new(config).put(b"a", b"1").expect("it tries again");
    assert_eq!(cluster.nc(0, &login), "+OK\r\n");
}
