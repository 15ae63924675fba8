//! Passwords as people have them with Redis: short ones, and `requirepass`.

use crate::support::processes::{Cluster, QUICK, STEADY, await_condition, run};
use crate::support::resp::Resp;
use std::io::{Read, Write};

const NO_AUTH: &str = "-NOAUTH Authentication required.";

fn status_line(cluster: &Cluster, path: &str, headers: &str) -> String {
    let (mut stream, mut response) = (cluster.connect(0), String::new());
    let head =
        format!("GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n");
    stream.write_all(head.as_bytes()).expect("the node reads");
    stream.read_to_string(&mut response).expect("it answers");
    response.lines().next().unwrap_or_default().to_owned()
}

#[test]
fn short_passwords_work_with_a_warning() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let (mut operator, mut other) = (Resp::connect(&cluster, 0), Resp::connect(&cluster, 0));
    other.expect(&[("PING", "+PONG")]);
    operator.expect(&[
        ("ACL SETUSER ann on >hunter2 +info +slaveof -config|rewrite +json.get", "+OK"),
        ("CONFIG GET requirepass", "[requirepass ]"),
        ("CONFIG SET requirepass secret", "+OK"),
        ("CONFIG GET requirepass", "[]"),
        ("SET a 1", "+OK"),
    ]);
    other.expect(&[("GET a", "1"), ("RESET", "+RESET")]);
    Resp::connect(&cluster, 0).expect(&[("GET a", NO_AUTH)]);
    other.expect(&[("GET a", NO_AUTH), ("AUTH ann hunter2", "+OK"), ("AUTH secret", "+OK")]);
    cluster.await_log(0, "the new password of user ann has fewer than 22 characters");
    cluster.await_log(0, "the new password of user default has fewer than 22 characters");
    assert!(!cluster.log(0).contains("hunter2"));
    let bearer =
        |token| status_line(&cluster, "/metrics", &format!("Authorization: Bearer {token}\r\n"));
    assert!(bearer("secret").contains(" 200 ") && bearer("hunter2").contains(" 401 "));
    operator.send(&["CONFIG", "SET", "requirepass", ""]);
    assert_eq!(operator.hear(), "+OK");
    Resp::connect(&cluster, 0).expect(&[("GET a", "1")]);
}

#[test]
fn in_a_cluster_a_first_password_shuts_out_open_connections() {
    let cluster = Cluster::start(2, &STEADY);
    let leader = cluster.await_voters(&[0, 1]);
    let mut other = Resp::connect(&cluster, leader);
    other.expect(&[("SET a 1", "+OK")]);
    Resp::connect(&cluster, leader).expect(&[("CONFIG SET requirepass secret", "+OK")]);
    other.expect(&[("GET a", NO_AUTH)]);
}

#[test]
fn a_node_with_requirepass_never_serves_a_client_without_it() {
    let mut cluster = Cluster::stopped(2, &STEADY);
    let start = |cluster: &mut Cluster, node, password: &str| {
        let mut command = cluster.command(node);
        command.env("RAFTKV_REQUIREPASS", password);
        cluster.start_command(node, command);
    };
    start(&mut cluster, 0, "first");
    cluster.await_log(0, "listens on");
    let mut early = Resp::connect(&cluster, 0);
    early.send_line("ACL WHOAMI");
    assert!(status_line(&cluster, "/metrics", "").contains(" 401 "));
    start(&mut cluster, 1, "first");
    assert_eq!(early.hear(), NO_AUTH);
    early.expect(&[("AUTH first", "+OK"), ("SET a 1", "+OK")]);
    cluster.kill(1);
    start(&mut cluster, 1, "second");
    let log_in = |password| Resp::connect(&cluster, 0).ask(&format!("AUTH {password}"));
    await_condition("the new flag holds at all nodes", || log_in("second") == "+OK");
    assert!(log_in("first").starts_with("-WRONGPASS"));
}

#[test]
fn the_backup_of_an_open_cluster_does_not_open_another() {
    let [source, target] = [(); 2].map(|()| Cluster::start(1, &QUICK));
    source.await_leader();
    target.await_leader();
    Resp::connect(&source, 0).expect(&[("ACL SETUSER exporter on >metrics +info", "+OK")]);
    Resp::connect(&target, 0).expect(&[("CONFIG SET requirepass secret", "+OK")]);
    let file = source.data_dir(0).with_extension("backup");
    let url = format!("redis://:secret@{}", target.address(0));
    for (server, verb) in [(source.address(0), "backup"), (url, "restore --with-users")] {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_cltraft"));
        let (status, _, said) =
            run(command.args(["--servers", &server]).args(verb.split(' ')).arg(&file));
        assert_eq!(status, Some(0), "{said}");
    }
    let mut client = Resp::connect(&target, 0);
    assert!(client.ask("GET a").starts_with("-NOAUTH"));
    client.expect(&[("AUTH secret", "+OK"), ("AUTH exporter metrics", "+OK")]);
}

#[test]
fn a_cluster_that_begins_with_a_backup_takes_the_configured_password() {
    let source = Cluster::start(1, &QUICK);
    Resp::connect(&source, source.await_leader())
        .expect(&[("SET a 1", "+OK"), ("CONFIG SET requirepass old", "+OK")]);
    let file = source.data_dir(0).with_extension("backup");
    let cltraft = |servers: &str, words: &[&str]| {
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_cltraft"));
        let (status, _, said) = run(command.args(["--servers", servers]).args(words).arg(&file));
        assert_eq!(status, Some(0), "{said}");
    };
    cltraft(&format!("redis://:old@{}", source.address(0)), &["backup"]);

    let mut cluster = Cluster::stopped(3, &[&STEADY[..], &["--requirepass", "new"]].concat());
    [1, 2].into_iter().for_each(|node| cluster.start_node(node));
    let (servers, directory) = ([0, 1, 2].map(|node| cluster.address(node)), cluster.data_dir(0));
    let directory = directory.to_str().expect("text");
    cltraft(&servers.join(","), &["restore", "--name", "raft-0", "--data-dir", directory]);
    cluster.start_node(0);
    cluster.await_log(0, "listens on");
    for node in 0..3 {
        await_condition("the node to serve with the new password", || {
            Resp::connect(&cluster, node).pipeline(&["AUTH new", "GET a"]) == ["+OK", "1"]
        });
    }
    assert!(Resp::connect(&cluster, 0).ask("AUTH old").starts_with("-WRONGPASS"));
}

#[test]
fn the_first_password_keeps_the_clients_that_have_given_it() {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let connect = |login: &str| {
        let mut client = Resp::connect(&cluster, (leader + 1) % 3);
        client.ask(login);
        client
    };
    let mut right = ["AUTH default first", "HELLO 3 AUTH default first", "AUTH first"].map(connect);
    let mut wrong = ["AUTH default other", "AUTH other", "AUTH sentinel any", "PING"].map(connect);
    let [mut subscriber, mut worker] = ["AUTH default first"; 2].map(connect);
    subscriber.ask("SUBSCRIBE news");
    let mut operator = Resp::connect(&cluster, leader);
    for password in ["first", "second"] {
        worker.send_line("BLPOP jobs 0");
        await_condition("the worker to wait", || {
            right[0].ask("INFO clients").contains("blocked_clients:1")
        });
        assert_eq!(operator.ask(&format!("CONFIG SET requirepass {password}")), "+OK");
        operator.pipeline(&["PUBLISH news hello", "RPUSH jobs a"]);
        assert_eq!(subscriber.hear(), "[message news hello]");
        assert_eq!(worker.hear(), "[jobs a]");
        for client in &mut right {
            client.expect(&[("SET a 1", "+OK"), ("EVAL return(redis.call('GET','a')) 0", "1")]);
        }
        for client in &mut wrong {
            client.expect(&[("GET a", NO_AUTH)]);
        }
    }
}
