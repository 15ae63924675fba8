//! `--standalone-port` and `--sentinel-port`.

use crate::support::certificates::Certificates;
use crate::support::processes::{
    Cluster, PATIENCE, QUICK, STEADY, await_condition, free_ports, run,
};
use crate::support::resp::Resp;
use raftkv_net::tls::TlsStream;
use std::collections::BTreeSet;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

const NO_AUTH: &str = "-NOAUTH Authentication required.";
const WRONG_PASSWORD: &str = "-WRONGPASS invalid username-password pair or user is disabled.";

/// Nodes that each have both ports.
pub(super) struct Nodes {
    pub(super) cluster: Cluster,
    standalone_ports: Vec<u16>,
    sentinel_ports: Vec<u16>,
}

impl Nodes {
    fn stopped(size: usize, flags: &[&str]) -> Nodes {
        let cluster = Cluster::stopped(size, flags);
        Nodes { cluster, standalone_ports: free_ports(size), sentinel_ports: free_ports(size) }
    }

    pub(super) fn start(size: usize, flags: &[&str]) -> Nodes {
        let mut nodes = Nodes::stopped(size, flags);
        for node in 0..size {
            nodes.start_command(node, nodes.command(node));
        }
        nodes
    }

    pub(super) fn command(&self, node: usize) -> Command {
        let mut command = self.cluster.command(node);
        command.args(["--standalone-port", &self.standalone_ports[node].to_string()]);
        command.args(["--sentinel-port", &self.sentinel_ports[node].to_string()]);
        command
    }

    pub(super) fn start_command(&mut self, node: usize, command: Command) {
        self.cluster.start_command(node, command);
        self.cluster.await_log(node, "is a sentinel for Redis clients on 127.0.0.1:");
    }

    pub(super) fn standalone(&self, node: usize) -> Resp {
        Resp::over(connect(self.standalone_ports[node]))
    }

    fn sentinel(&self, node: usize) -> Resp {
        Resp::over(connect(self.sentinel_ports[node]))
    }

    /// The main address as a sentinel's messages have it.
    fn place(&self, node: usize) -> String {
        self.cluster.address(node).replace(':', " ")
    }
}

fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).expect("the node listens");
    stream.set_read_timeout(Some(PATIENCE)).expect("the socket is open");
    stream
}

#[track_caller]
fn expect_parts(client: &mut Resp, command: &str, parts: &[&str]) -> String {
    let reply = client.ask(command);
    for part in parts {
        assert!(reply.contains(part), "{command} lacks {part:?}: {reply}");
    }
    reply
}

#[test]
fn every_node_is_a_lone_master_at_its_standalone_port_even_in_cluster_mode() {
    let nodes = Nodes::start(3, &[&STEADY[..], &["--cluster-enabled", "on"]].concat());
    let leader = nodes.cluster.await_leader();
    for (node, port) in nodes.standalone_ports.iter().enumerate() {
        let client = &mut nodes.standalone(node);
        client.expect(&[
            ("SET a 1", "+OK"),
            ("CONFIG GET port", &format!("[port {port}]")),
            ("CONFIG GET cluster-enabled", "[cluster-enabled no]"),
            ("CONFIG GET replicaof slave-read-only", "[replicaof  slave-read-only yes]"),
            ("CLUSTER SLOTS", "-ERR This instance has cluster support disabled"),
            (
                "SENTINEL masters",
                "-ERR unknown command 'SENTINEL', with args beginning with: 'masters'",
            ),
            ("READONLY", "+OK"),
        ]);
        expect_parts(client, "CLIENT INFO", &[&format!("laddr=127.0.0.1:{port} "), "flags=N "]);
        client.expect(&[("RESET", "+RESET"), ("AUTH sentinel any", "+OK")]);
        expect_parts(client, "HELLO 2", &["mode standalone role master"]);
        expect_parts(client, "ROLE", &["[master :", " []]"]);
        let tcp_port = format!("tcp_port:{port}\r");
        let master = "\nrole:master\r\nconnected_slaves:0\r\n";
        let parts = [master, "redis_mode:standalone", "cluster_enabled:0", &tcp_port];
        let info = expect_parts(client, "INFO everything", &parts);
        assert!(!info.contains("master_host") && !info.contains("slave0"), "{info}");
        let queued = client.pipeline(&["MULTI", "ROLE", "EXEC"]);
        assert!(queued[2].starts_with("[[master :"), "{queued:?}");

        let main = &mut Resp::connect(&nodes.cluster, node);
        let role = if node == leader { "master" } else { "replica" };
        expect_parts(main, "HELLO 2", &[&format!("mode cluster role {role}")]);
        assert_eq!(main.ask("CONFIG GET replicaof"), "[]");
    }
}

#[test]
fn a_sentinel_names_main_ports_for_the_data_and_the_ports_of_the_other_sentinels() {
    let mut nodes = Nodes::start(3, &STEADY);
    let leader = nodes.cluster.await_leader();
    let (node, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let client = &mut nodes.sentinel(node);
    await_condition("the ports of the others", || {
        client.ask("SENTINEL MASTER mymaster").contains("num-other-sentinels 2 ")
    });
    let master = format!("[{}]", nodes.place(leader));
    client.expect(&[
        ("SENTINEL get-master-addr-by-name mymaster", &master),
        ("SENTINEL GET-PRIMARY-ADDR-BY-NAME raftkv", &master),
        ("SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 1 0 *", "[:0 * :0]"),
        ("SENTINEL RESET my*", ":1"),
        ("SENTINEL MASTER", "-ERR wrong number of arguments for 'sentinel|master' command"),
        ("SENTINEL frob", "-ERR unknown subcommand 'frob'. Try SENTINEL HELP."),
        ("ROLE", "[sentinel [raftkv mymaster]]"),
    ]);
    let address = nodes.cluster.address(leader);
    let line =
        format!("master1:name=mymaster,status=ok,address={address},slaves=2,sentinels=3\r\n");
    expect_parts(client, "INFO sentinel", &[&line]);
    let replicas = client.ask("SENTINEL REPLICAS mymaster");
    let sentinels = client.ask("SENTINEL SENTINELS mymaster");
    for (member, port) in nodes.sentinel_ports.iter().enumerate() {
        let main_port = format!(" port {} ", nodes.cluster.port(member));
        assert_eq!(replicas.contains(&main_port), member != leader, "{replicas}");
        assert_eq!(sentinels.contains(&format!(" port {port} ")), member != node, "{sentinels}");
    }

    nodes.cluster.kill(other);
    await_condition("the sentinel to be down", || {
        client.ask("SENTINEL SENTINELS mymaster").contains("sentinel,s_down")
    });
    nodes.cluster.start_node(other);
    await_condition("a node without the port to be no sentinel", || {
        client.ask("SENTINEL MASTER mymaster").contains("num-other-sentinels 1 ")
    });
}

#[test]
fn a_node_that_guesses_its_address_still_names_its_main_port() {
    let mut cluster = Cluster::stopped(1, &[]);
    let port = free_ports(1)[0];
    let mut command = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    command.env_clear().arg("--dir").arg(cluster.data_dir(0));
    command.args(["--bind", "0.0.0.0", "--port", &cluster.port(0), "--http", "127.0.0.1:0"]);
    command.args(["--sentinel-port", &port.to_string()]);
    cluster.start_command(0, command);
    cluster.await_leader();
    let master = Resp::over(connect(port)).ask("SENTINEL get-master-addr-by-name mymaster");
    assert_eq!(master, format!("[127.0.0.1 {}]", cluster.port(0)));
}

#[test]
fn a_sentinel_knows_only_the_commands_and_the_clients_of_a_sentinel() {
    let nodes = Nodes::start(1, &QUICK);
    nodes.cluster.await_leader();
    let mut data = nodes.standalone(0);
    data.expect(&[("SET a secret", "+OK"), ("CLIENT SETNAME application", "+OK")]);
    let (client, other) = (&mut nodes.sentinel(0), &mut nodes.sentinel(0));
    let own = "acl auth client command hello info ping psubscribe publish punsubscribe quit role \
        sentinel subscribe unsubscribe";
    let all = data.ask("COMMAND LIST");
    let names = all.trim_matches(['[', ']']).split(' ').filter(|name| !name.contains('|'));
    for name in names.filter(|name| !own.split(' ').any(|own| own == *name)) {
        let reply = client.ask(&format!("{name} a"));
        assert!(reply.starts_with("-ERR unknown command"), "{name}: {reply}");
    }
    for refused in [
        "ACL LIST",
        "ACL SETUSER default off",
        "CLIENT PAUSE 10000",
        "PUBLISH a b",
        "SENTINEL FAILOVER mymaster",
        "SENTINEL REMOVE mymaster",
        "AUTH any",
    ] {
        assert!(client.ask(refused).starts_with("-ERR "), "{refused}");
    }
    client.expect(&[
        ("COMMAND COUNT", ":15"),
        ("COMMAND INFO get", "[(nil2)]"),
        ("COMMAND LIST FILTERBY PATTERN *ing", "[ping client|caching client|tracking]"),
        ("CLIENT SETINFO LIB-NAME library", "+OK"),
        ("AUTH default any", "+OK"),
        ("INFO keyspace", ""),
    ]);
    let hello = expect_parts(client, "HELLO 3 SETNAME watcher", &["proto :3 ", "mode sentinel "]);
    assert!(!hello.contains("role"), "{hello}");
    assert_eq!(other.ask("PING"), "+PONG");
    let info = expect_parts(client, "INFO all", &["redis_mode:sentinel", "connected_clients:2\r"]);
    assert!(!info.contains("keys") && !info.contains("role"), "{info}");
    assert!(!expect_parts(client, "CLIENT LIST", &["name=watcher "]).contains("application"));
    assert!(!data.ask("CLIENT LIST").contains("watcher"));
    assert_eq!(client.ask("CLIENT KILL TYPE normal"), ":1");
    assert!(other.is_over());
    assert_eq!(data.ask("GET a"), "secret");
    assert_eq!(client.ask("QUIT"), "+OK");
    assert!(client.is_over());
}

#[test]
fn a_sentinel_speaks_no_other_protocol_and_takes_no_long_command() {
    let nodes = Nodes::start(1, &QUICK);
    nodes.cluster.await_leader();
    let answer_to = |request: &[u8]| {
        let (mut stream, mut answer) = (connect(nodes.sentinel_ports[0]), Vec::new());
        stream.write_all(request).expect("the node reads");
        stream.read_to_end(&mut answer).expect("the node closes the connection");
        String::from_utf8_lossy(&answer).into_owned()
    };
    for request in [
        &b"GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"[..],
        b"POST /v3/kv/range HTTP/1.1\r\nContent-Length: 2\r\n\r\n{}",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
        b"\xd2KV\x01",
    ] {
        assert_eq!(answer_to(request), "", "{}", request.escape_ascii());
    }
    assert!(answer_to(b"*2\r\n$4\r\nPING\r\n$100000\r\n").starts_with("-ERR "));
}

/// Promise: Sentinel clients get the current leader or none.
#[test]
fn a_sentinel_without_a_leader_gives_libraries_no_answer_that_they_take_for_final() {
    let mut nodes = Nodes::start(3, &[&QUICK[..], &["--request-timeout", "2s"]].concat());
    let leader = nodes.cluster.await_voters(&[0, 1, 2]);
    let node = (leader + 1) % 3;
    let mut client = nodes.sentinel(node);
    nodes.cluster.kill((leader + 2) % 3);
    nodes.cluster.kill(leader);
    let question = "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster";
    let ask_as_line = || {
        let mut person = connect(nodes.sentinel_ports[node]);
        person.write_all(format!("{question}\nQUIT\n").as_bytes()).expect("the node reads");
        Resp::over(person).hear()
    };
    await_condition("the leader to be missed", || ask_as_line() == "(nil2)");
    client.send(&Vec::from_iter(question.split(' ')));
    assert!(client.is_over(), "it waits for an election, and then the node is cut off");
    let mut client = nodes.sentinel(node);
    assert!(client.ask("SENTINEL CKQUORUM mymaster").starts_with("-NOQUORUM"));
    client.send(&["PING"]);
    assert!(client.is_over());
    assert_eq!(ask_as_line(), "(nil2)");

    nodes.start_command(leader, nodes.command(leader));
    let master = nodes.place(nodes.cluster.await_leader_among(&[leader, node]));
    nodes.sentinel(node).expect(&[(question, &format!("[{master}]"))]);
}

#[test]
fn a_sentinel_tells_of_a_failover_and_of_nothing_that_concerns_the_data() {
    let mut nodes = Nodes::start(3, &[&STEADY[..], &["--notify-keyspace-events", "KEA"]].concat());
    let leader = nodes.cluster.await_leader();
    let (node, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let (mut by_name, mut by_pattern) = (nodes.sentinel(node), nodes.sentinel(node));
    let patterns: String = (0..17).map(|number| format!(" {number}*")).collect();
    assert!(by_name.ask(&format!("PSUBSCRIBE{patterns}")).starts_with("-ERR "));
    by_name.expect(&[
        ("UNSUBSCRIBE", "[unsubscribe (nil2) :0]"),
        ("SUBSCRIBE +switch-master", "[subscribe +switch-master :1]"),
        ("SUBSCRIBE news", "[subscribe news :2]"),
        ("PING", "[pong ]"),
    ]);
    assert!(by_name.ask("ROLE").starts_with("-ERR Can't execute 'role'"));
    by_pattern.ask("HELLO 3");
    assert_eq!(by_pattern.ask("PSUBSCRIBE *"), ">[psubscribe * :1]");
    nodes.standalone(node).expect(&[("SET a 1", "+OK"), ("PUBLISH news secret", ":0")]);
    let mut application = nodes.standalone(node);
    application.expect(&[("PSUBSCRIBE [+-]*", "[psubscribe [+-]* :1]")]);

    nodes.cluster.kill(leader);
    let next = nodes.cluster.await_leader_among(&[node, other]);
    let (from, to) = (nodes.place(leader), nodes.place(next));
    let mut heard = std::iter::repeat_with(|| by_pattern.hear())
        .filter(|it| !it.contains("+sdown master ") && !it.contains("+odown master "));
    for name in ["raftkv", "mymaster"] {
        let message = format!("+switch-master {name} {from} {to}");
        assert_eq!(by_name.hear(), format!("[message {message}]"));
        assert_eq!(heard.next(), Some(format!(">[pmessage * {message}]")));
    }
    application.expect(&[("PING", "[pong ]")]);
}

/// Without a leader, the cluster cannot even set the password of the data.
#[test]
fn the_password_of_a_sentinel_works_without_a_leader() {
    let mut nodes = Nodes::stopped(3, &["--requirepass", "data", "--sentinel-requirepass", "own"]);
    nodes.start_command(0, nodes.command(0));
    let client = &mut nodes.sentinel(0);
    client.expect(&[
        ("AUTH data", WRONG_PASSWORD),
        ("AUTH other own", WRONG_PASSWORD),
        ("INFO", NO_AUTH),
        ("AUTH own", "+OK"),
    ]);
    expect_parts(client, "INFO sentinel", &["status=odown"]);

    (1..3).for_each(|node| nodes.start_command(node, nodes.command(node)));
    await_condition("a leader", || client.ask("INFO sentinel").contains("status=ok"));
    let client = &mut nodes.sentinel(0);
    assert!(client.ask("HELLO 3").starts_with("-NOAUTH "));
    for command in ["PING", "INFO", "SENTINEL MASTERS", "SUBSCRIBE +sdown", "CLIENT LIST"] {
        assert_eq!(client.ask(command), NO_AUTH);
    }
    expect_parts(&mut nodes.sentinel(0), "HELLO 3 AUTH default own", &["mode sentinel"]);
}

#[test]
fn the_file_of_a_sentinels_password_is_read_again_and_opens_no_data() {
    let mut nodes = Nodes::stopped(1, &["--requirepass", "data"]);
    let file = nodes.cluster.data_dir(0).with_file_name("password");
    std::fs::write(&file, "old\nnew\n").expect("the directory is the test's own");
    let mut command = nodes.command(0);
    command.env("RAFTKV_SENTINEL_REQUIREPASS_FILE", &file);
    nodes.start_command(0, command);
    nodes.cluster.await_log(0, "leads term");
    let mut early = nodes.sentinel(0);
    early.expect(&[("PING", NO_AUTH), ("AUTH new", "+OK"), ("AUTH old", "+OK")]);
    std::fs::write(&file, "new\n").expect("the file is the test's own");
    nodes.standalone(0).expect(&[("GET a", NO_AUTH), ("AUTH new", WRONG_PASSWORD)]);
    nodes.cluster.await_log(0, "now has the password of --sentinel-requirepass-file");
    assert_eq!(nodes.sentinel(0).ask("AUTH old"), WRONG_PASSWORD);
    assert_eq!(nodes.sentinel(0).ask("AUTH new"), "+OK");
    assert_eq!(early.ask("PING"), "+PONG");
}

#[test]
fn all_ports_share_the_limit_of_connections_and_close_with_the_node() {
    let mut nodes = Nodes::start(1, &["--connections-max", "2"]);
    nodes.cluster.await_log(0, "leads term");
    let mut admitted = [nodes.standalone(0), nodes.sentinel(0)];
    admitted.iter_mut().for_each(|client| client.expect(&[("PING", "+PONG")]));
    for mut client in [nodes.standalone(0), nodes.sentinel(0), Resp::connect(&nodes.cluster, 0)] {
        assert_eq!(client.ask("PING"), "-ERR max number of clients reached");
    }
    assert!(nodes.cluster.terminate(0).success());
    assert!(admitted.iter_mut().all(Resp::is_over));
}

#[test]
fn both_ports_demand_tls_as_the_main_port_does() {
    let (certificates, mut nodes) = (Certificates::new(), Nodes::stopped(1, &[]));
    let mut command = nodes.command(0);
    crate::tls::with_certificate(&mut command, "raft-0", &certificates);
    nodes.start_command(0, command);
    for (port, role) in
        [(nodes.standalone_ports[0], "master"), (nodes.sentinel_ports[0], "sentinel")]
    {
        let refused = Resp::over(connect(port)).ask("PING");
        assert!(refused.starts_with("-ERR clients have to speak TLS here"), "{refused}");
        let stream = TlsStream::connect(connect(port), &certificates.of(None), "localhost");
        let (mut stream, mut answer) = (stream.expect("a valid name"), Vec::new());
        stream.shake_hands().expect("the node accepts");
        stream.write_all(b"ROLE\r\nQUIT\r\n").expect("the node reads");
        // The connection may end without the last message of TLS.
        stream.read_to_end(&mut answer).ok();
        assert!(String::from_utf8_lossy(&answer).contains(role), "{}", answer.escape_ascii());
    }
}

#[test]
fn a_node_does_not_start_with_ports_that_cannot_work() {
    let cluster = Cluster::stopped(1, &[]);
    let taken = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let taken_port = taken.local_addr().expect("it listens").port().to_string();
    for (flags, status, error) in [
        (
            ["--sentinel-port", &cluster.port(0)],
            2,
            "--sentinel-port and --listen both have the port",
        ),
        (["--standalone-port", "65536"], 2, "not a number from 1 to 65535"),
        (["--sentinel-requirepass", "own"], 2, "protects only --sentinel-port, which is off"),
        (["--standalone-port", &taken_port], 1, "--standalone-port: cannot listen on 127.0.0.1:"),
    ] {
        let (code, _, log) = run(cluster.command(0).args(flags));
        assert!(code == Some(status) && log.contains(error), "{flags:?}: {code:?} {log}");
    }
}

#[test]
fn a_client_id_names_one_connection_among_all_ports_nodes_and_restarts() {
    let mut nodes = Nodes::start(2, &STEADY);
    let mut ids = BTreeSet::new();
    for is_restarted in [false, true] {
        if is_restarted {
            nodes.cluster.kill(1);
            nodes.start_command(1, nodes.command(1));
        }
        nodes.cluster.await_voters(&[0, 1]);
        for node in [0, 1].repeat(50) {
            let main = Resp::connect(&nodes.cluster, node);
            for mut client in [main, nodes.standalone(node), nodes.sentinel(node)] {
                let id: u64 = client.ask("CLIENT ID")[1..].parse().expect("a number");
                assert!((1..1 << 53).contains(&id) && ids.insert(id), "{id}");
            }
        }
    }
}

#[test]
fn info_keeps_to_the_grammar_of_redis_whatever_its_texts_contain() {
    let nodes = Nodes::start(1, &STEADY);
    let mut main = Resp::connect(&nodes.cluster, nodes.cluster.await_leader());
    main.expect(&[("SET a 1", "+OK")]);
    main.expect(&[("QUEUES PROTECT delivered:a,b=c", ":1")]);
    main.ask("EVAL return{err='A:b,c'} 0");
    for client in [&mut main, &mut nodes.standalone(0), &mut nodes.sentinel(0)] {
        let info = client.ask("INFO everything");
        for line in info.lines().filter(|line| line.contains(',') && line.contains('=')) {
            let (_, value) = line.split_once(':').expect("a field");
            assert!(value.split(',').all(|item| item.contains('=')), "{line}");
        }
    }
    assert!(main.ask("INFO queues").contains("a,b\\x3dc"));
    assert!(main.ask("INFO errorstats").lines().all(|line| line.matches(':').count() <= 1));
    assert!(main.ask("INFO members").contains("member_raft-0:role=voter,incarnation="));
    let mut standalone = nodes.standalone(0);
    standalone.expect(&[("INFO keyspace", "# Keyspace\r\ndb0:keys=1,expires=0,avg_ttl=0\r\n")]);
    assert!(standalone.ask("INFO store").contains("\r\nkeys:1\r\n"));
    // Released versions of cltraft read this form.
    let status = nodes.cluster.client().leader_status().expect("the node leads");
    assert!(status.iter().any(|it| it.0 == "member_raft-0" && it.1.starts_with("voter,inc")));
}
