//! What operators type: `MONITOR`, `CLIENT PAUSE`, `SAVE`, `WAITAOF`, `SHUTDOWN` and `LATENCY`.

use crate::support::processes::{Cluster, QUICK, STEADY, await_condition};
use crate::support::resp::Resp;

fn one_node() -> (Cluster, Resp, Resp) {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let (one, other) = (Resp::connect(&cluster, 0), Resp::connect(&cluster, 0));
    (cluster, one, other)
}

#[test]
fn a_monitor_sees_each_command_once_without_passwords_until_it_may_not() {
    let (_cluster, mut monitor, mut client) = one_node();
    let password = "x".repeat(22);
    client.expect(&[(&format!("ACL SETUSER eye on >{password} +monitor"), "+OK")]);
    monitor.expect(&[(&format!("AUTH eye {password}"), "+OK"), ("MONITOR", "+OK")]);
    client.pipeline(&["GET a", "GET b", "SET a \"\n'é", "CONFIG GET port", "SELECT 2", "DBSIZE"]);
    client.ask("AUTH default secret");
    client.ask(&format!("SET a {} NX", "v".repeat(20_000)));
    let mut heard = || {
        let line = monitor.hear();
        let (head, words) = line.split_once("] ").expect("time, database and address");
        format!("{} {words}", head.split([' ', '[']).nth(2).expect("a database"))
    };
    for expected in [
        r#"0 "GET" "a""#,
        r#"0 "GET" "b""#,
        r#"0 "SET" "a" "\"\n'\xc3\xa9""#,
        r#"0 "SELECT" "2""#,
        r#"2 "DBSIZE""#,
        r#"2 "AUTH" "(redacted)" "(redacted)""#,
    ] {
        assert_eq!(heard(), expected);
    }
    let long = heard();
    assert!(long.len() < 17_000 && long.ends_with(r#"more bytes)" "... (1 more arguments)""#));
    client.expect(&[("ACL SETUSER eye -monitor", "+OK")]);
    assert!(monitor.is_over());
}

#[test]
fn paused_commands_wait_for_the_end_of_the_pause() {
    let (cluster, mut operator, mut client) = one_node();
    let mut queued = Resp::connect(&cluster, 0);
    queued.expect(&[("MULTI", "+OK"), ("SET b 1", "+QUEUED")]);
    operator.expect(&[("CLIENT PAUSE 9223372036854775807 WRITE", "+OK")]);
    client.send_line("SET a 1\nGET a");
    queued.send_line("EXEC");
    await_condition("the node has both writes", || {
        operator.ask("CLIENT LIST").lines().filter(|line| !line.contains(" qbuf=0 ")).count() == 2
    });
    operator.expect(&[
        ("EXISTS a b", ":0"),
        ("CLIENT PAUSE 0 ALL", "+OK"),
        ("CLIENT UNPAUSE", "+OK"),
    ]);
    assert_eq!([client.hear(), client.hear(), queued.hear()], ["+OK", "1", "[+OK]"]);
    operator.expect(&[("CLIENT PAUSE 50", "+OK"), ("GET a", "1")]);
}

#[test]
fn a_follower_saves_waits_for_its_disk_and_shuts_down() {
    let mut cluster = Cluster::start(3, &STEADY);
    let follower = (cluster.await_leader() + 1) % 3;
    let mut client = Resp::connect(&cluster, follower);
    let number = |name: &str| cluster.info(follower).unwrap()[name].parse::<u64>().unwrap();
    let replies = client.pipeline(&["SET a 1", "WAITAOF 1 1 0", "SAVE", "GET a"]);
    assert_eq!(replies, ["+OK", "[:1 :1]", "+OK", "1"]);
    await_condition("INFO shows the snapshot", || number("raft_snapshot_index") > 0);
    let first = number("raft_snapshot_index");
    assert_eq!(cluster.nc(follower, "SAVE\n").trim(), "+OK", "although nothing has changed");
    client.expect(&[("SET a 2", "+OK"), ("BGSAVE", "+Background saving started")]);
    await_condition("the snapshot is written", || {
        number("rdb_bgsave_in_progress") == 0 && number("raft_snapshot_index") > first
    });
    assert_eq!(client.ask("LASTSAVE"), format!(":{}", number("rdb_last_save_time")));
    client.expect(&[("SHUTDOWN SAVE NOSAVE", "-ERR syntax error")]);
    client.send_line("SHUTDOWN NOSAVE\nSET a 3");
    assert!(client.is_over() && cluster.await_exit(follower).success());
    cluster.start_node(follower);
    cluster.await_leader();
    Resp::connect(&cluster, follower).expect(&[("GET a", "2")]);
}

#[test]
fn a_long_turn_is_a_latency_event_and_memory_has_its_figures() {
    let (_cluster, mut client, _) = one_node();
    client.expect(&[
        ("LATENCY LATEST", "[]"),
        ("CONFIG SET latency-monitor-threshold 5", "+OK"),
        ("CONFIG GET latency-*", "[latency-monitor-threshold 5]"),
        ("MODULE LIST", "[]"),
        ("SET a 1", "+OK"),
    ]);
    client.send(&["EVAL", "local begun = os.clock() while os.clock() < begun + 0.02 do end", "0"]);
    client.hear();
    assert!(client.ask("LATENCY LATEST").contains("[command :"));
    client.expect(&[
        ("CONFIG SET latency-monitor-threshold 0", "+OK"),
        ("LATENCY RESET command other", ":1"),
        ("LATENCY HISTORY command", "[]"),
    ]);
    assert!(client.ask("MEMORY STATS").contains(" keys.count :1 "));
    for name in ["COMMAND", "LATENCY", "MEMORY", "OBJECT", "SCRIPT"] {
        assert!(client.ask(&format!("{name} HELP")).starts_with(&format!("[+{name} <subcommand>")));
    }
}
