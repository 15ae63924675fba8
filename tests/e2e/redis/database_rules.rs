//! Valkey's ACL rules for databases. The replies are those of Valkey 9.1.

use crate::support::processes::http::etcd_request;
use crate::support::processes::{Cluster, STEADY, await_condition, cltraft, run};
use crate::support::resp::Resp;

const DENIED: &str = "-NOPERM No permissions to access database";

/// An administrator at the leader, and the user `app` at the last other node, if there is one.
fn started(nodes: usize, rules: &str) -> (Cluster, Resp, Resp) {
    let cluster = Cluster::start(nodes, &STEADY);
    let leader = cluster.await_leader();
    let mut admin = Resp::connect(&cluster, leader);
    admin.expect(&[("SET k secret", "+OK"), (&format!("ACL SETUSER app on >pw {rules}"), "+OK")]);
    let mut app = Resp::connect(&cluster, (leader + 1) % nodes);
    app.expect(&[("AUTH app pw", "+OK")]);
    (cluster, admin, app)
}

#[test]
fn no_command_reaches_another_database() {
    let (_cluster, mut admin, mut app) = started(3, "~* &* +@all db=2,1");
    for line in ["GET k", "KEYS *", "DBSIZE", "FLUSHDB", "WATCH k", "MOVE k 1", "COPY k j DB 1"] {
        assert_eq!(app.ask(line), DENIED, "{line}");
    }
    app.expect(&[
        ("PING", "+PONG"),
        ("PUBLISH c m", ":0"),
        ("SELECT 1", "+OK"),
        ("SET k 1", "+OK"),
    ]);
    let others = "SELECT 0; MOVE k 0; COPY k j DB 0; COPY k j DB 2 DB 0; SWAPDB 1 0; FLUSHALL; \
        MONITOR; SYNC; CHANGES; LEASE LIST; QUEUES UNPARK; SESSION 1 1 MOVE k 0";
    for line in others.split("; ") {
        assert_eq!(app.ask(line), DENIED, "{line}");
    }
    for call in ["'select',0", "'move','k',0", "'flushall'"] {
        let reply = app.ask(&format!("EVAL return(redis.call({call})) 0"));
        assert!(reply.contains("No permissions to access database"), "{call}: {reply}");
    }
    app.expect(&[
        ("COPY k 0 DB 2", ":1"),
        ("SWAPDB 1 2", "+OK"),
        ("EVAL redis.call('select',2);return(redis.call('get','k')) 0", "1"),
        ("MULTI", "+OK"),
        ("SELECT 0", DENIED),
        ("DISCARD", "+OK"),
    ]);
    admin.expect(&[
        ("GET k", "secret"),
        ("ACL DRYRUN app SELECT 5", "User app has no permissions to access database 5"),
        (
            "ACL SETUSER app db=16",
            "-ERR Error in ACL SETUSER modifier 'db=16': The provided database ID is out of range",
        ),
    ]);
    assert!(admin.ask("ACL LIST").contains(" ~* &* db=1,2 +@all"));
    assert!(admin.ask("ACL GETUSER app").contains(" databases db=1,2 selectors "));
    assert!(app.ask("ACL LOG 1").contains("reason database context multi object 0 "));
}

#[test]
fn one_selector_must_allow_the_command_in_the_database_that_it_will_have() {
    let (_cluster, _, mut app) = started(1, "db=1 ~* +@all (db=0 ~public +get +select +exec)");
    app.expect(&[
        ("GET public", "(nil2)"),
        ("GET k", "-NOPERM No permissions to access a key"),
        ("MULTI", "+OK"),
        ("SELECT 1", "+QUEUED"),
        ("SET k 1", "+QUEUED"),
        ("SELECT 0", "+QUEUED"),
        ("SET public 1", DENIED),
        ("DISCARD", "+OK"),
        ("SELECT 1", "+OK"),
    ]);
    let reply = app.ask("EVAL redis.call('select',0);return(redis.call('get','k')) 0");
    assert!(reply.contains("No permissions to access a key"), "{reply}");
}

#[test]
fn a_lost_database_ends_queued_and_waiting_commands() {
    let (cluster, mut admin, mut app) = started(1, "~* +@all db=1");
    let mut worker = Resp::connect(&cluster, 0);
    worker.expect(&[("AUTH app pw", "+OK"), ("SELECT 1", "+OK")]);
    worker.send(&["BLPOP", "jobs", "0"]);
    await_condition("the worker waits", || admin.ask("INFO").contains("blocked_clients:1"));
    app.expect(&[("SELECT 1", "+OK"), ("MULTI", "+OK"), ("SET k 1", "+QUEUED")]);
    admin.expect(&[("ACL SETUSER app db=2", "+OK"), ("SELECT 1", "+OK"), ("RPUSH jobs a", ":1")]);
    assert!(app.ask("EXEC").starts_with('-'));
    assert!(worker.hear().starts_with("-NOPERM"));
    admin.expect(&[("EXISTS k", ":0"), ("LLEN jobs", ":1")]);
}

#[test]
fn the_other_protocols_need_their_databases_whatever_a_role_allows() {
    let (cluster, mut admin, _) = started(1, "~* +@all +role:root db=1");
    let file = cluster.data_dir(0).with_extension("backup").display().to_string();
    let refuses = |words: &[&str]| {
        let mut command = cltraft(&cluster, &[&["--user", "app"], words].concat());
        let (status, _, said) = run(command.env("RAFTKV_PASSWORD", "pw"));
        status != Some(0) && said.contains("No permissions to access database")
    };
    for words in [&["get", "k"][..], &["put", "k", "1"], &["backup", &file]] {
        assert!(refuses(words), "{words:?}");
    }
    admin.expect(&[("ACL SETUSER app db=0", "+OK")]);
    assert!(!refuses(&["get", "k"]) && refuses(&["backup", &file]));

    admin.expect(&[("ACL SETUSER default db=1", "+OK")]);
    for path in ["kv/range", "kv/put", "kv/deleterange"] {
        let answer = cluster.nc(0, &etcd_request(path, r#"{"key": "aw=="}"#));
        assert!(answer.starts_with("HTTP/1.1 403 "), "{path}: {answer}");
    }
    admin.expect(&[("SELECT 1", "+OK"), ("SET k ours", "+OK")]);
    let status = |path: &str| {
        let answer = cluster.nc(0, &format!("GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n"));
        answer.split(' ').nth(1).expect("a status").to_owned()
    };
    for path in
        ["/keys.json", "/keys.json?db=2", "/value.json?key=k", "/queues.json", "/leases.json"]
    {
        assert_eq!(status(path), "403", "{path}");
    }
    for path in ["/keys.json?db=1", "/value.json?db=1&key=k", "/metrics"] {
        assert_eq!(status(path), "200", "{path}");
    }
}
