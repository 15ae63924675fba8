//! What a node says about its commands and keys: `SLOWLOG`, `INFO`, `CLIENT LIST` and `COMMAND`.

use crate::support::processes::http::metrics;
use crate::support::processes::{Cluster, QUICK, await_condition};
use crate::support::resp::Resp;

fn one_node() -> (Cluster, Resp) {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let client = Resp::connect(&cluster, 0);
    (cluster, client)
}

/// The words of the commands in the slow log, the oldest first.
fn logged(client: &mut Resp) -> Vec<String> {
    let log = client.ask("SLOWLOG GET -1");
    let words = log.rsplit('[').filter(|part| part.contains("] 127.0.0.1:"));
    words.map(|part| part.split(']').next().unwrap().to_owned()).collect()
}

#[test]
fn the_slow_log_has_the_words_of_pipelined_commands_and_no_passwords() {
    let (_cluster, mut client) = one_node();
    client.expect(&[("CONFIG SET slowlog-log-slower-than 0", "+OK"), ("SLOWLOG RESET", "+OK")]);
    let pipeline = ["SET a 1", "RPUSH b 1 2", "INCR a"];
    pipeline.iter().for_each(|line| client.send_line(line));
    assert_eq!([(); 3].map(|()| client.hear()), ["+OK", ":2", ":2"]);
    let members: Vec<String> = (0..40).map(|number| number.to_string()).collect();
    let (long, many) = ("x".repeat(128), members[..29].join(" "));
    let shown = [
        (format!("SET a {long}{}", "y".repeat(105)), format!("SET a {long}... (105 more bytes)")),
        (format!("SADD s {}", members.join(" ")), format!("SADD s {many} ... (11 more arguments)")),
        ("ACL SETUSER ann >secret".into(), "ACL SETUSER (redacted) (redacted)".into()),
        ("AUTH ann secret".into(), "AUTH (redacted) (redacted)".into()),
        ("HELLO 2 AUTH ann secret".into(), "HELLO 2 AUTH (redacted) (redacted)".into()),
        ("CONFIG SET requirepass secret".into(), "CONFIG SET requirepass (redacted)".into()),
    ];
    shown.iter().for_each(|(line, _)| drop(client.ask(line)));
    let log = logged(&mut client);
    assert_eq!(log[..4], ["SLOWLOG RESET", pipeline[0], pipeline[1], pipeline[2]]);
    assert_eq!(log[4..], shown.map(|(_, words)| words));
}

#[test]
fn the_slow_log_keeps_to_its_settings_and_its_memory() {
    let (_cluster, mut client) = one_node();
    client.expect(&[
        ("CONFIG GET slowlog*", "[slowlog-log-slower-than 10000 slowlog-max-len 128]"),
        ("CONFIG SET slowlog-log-slower-than 600000000", "+OK"),
        ("SLOWLOG RESET", "+OK"),
        ("SET a 1", "+OK"),
        ("SLOWLOG LEN", ":0"),
        ("CONFIG SET slowlog-log-slower-than 0 slowlog-max-len 2", "+OK"),
        ("PING", "+PONG"),
        ("MULTI", "+OK"),
        ("GET a", "+QUEUED"),
        ("EXEC", "[1]"),
    ]);
    assert_eq!(logged(&mut client), ["PING", "EXEC"]);
    client.expect(&[("CONFIG SET slowlog-max-len 1000000", "+OK")]);
    let wide = format!("EXISTS {}", vec!["k".repeat(128); 31].join(" "));
    (0..300).for_each(|_| client.expect(&[(&wide, ":0")]));
    let entries: usize = client.ask("SLOWLOG LEN")[1..].parse().unwrap();
    assert!((200..260).contains(&entries), "{entries}");
}

#[test]
fn figures_count_all_types_and_databases() {
    let (cluster, mut client) = one_node();
    client.expect(&[
        ("SET a 1", "+OK"),
        ("HSET h f 1", ":1"),
        ("SELECT 15", "+OK"),
        ("RPUSH l 1", ":1"),
        ("EXPIRE l 1000", ":1"),
        ("CONFIG GET databases", "[databases 16]"),
    ]);
    let info = cluster.info(0).expect("it runs");
    assert_eq!(info["db0"], "keys=2,expires=0,avg_ttl=0");
    let ttl = info["db15"].strip_prefix("keys=1,expires=1,avg_ttl=").expect("one key");
    assert!((900_000..=1_000_000).contains(&ttl.parse::<u64>().unwrap()), "{ttl}");
    assert_eq!((&*info["keys"], &*info["expiring_keys"], info.get("db1")), ("3", "1", None));
    assert_eq!(metrics(&cluster, 0)["raftkv_keys"], 3.0);
    assert!(cluster.nc(0, "srvr\n").contains("Node count: 3"));
    assert!(client.ask("CLIENT INFO").contains(" db=15 "));
    assert!(client.ask("LPUSH l").starts_with("-ERR"));
    assert!(client.ask("INFO stats").contains("total_error_replies:1\r"));
    client.expect(&[("CONFIG RESETSTAT", "+OK")]);
    assert!(client.ask("INFO stats").contains("total_error_replies:0\r"));
}

#[test]
fn command_finds_the_keys_of_commands_on_collections() {
    let (_cluster, mut client) = one_node();
    client.expect(&[
        ("COMMAND GETKEYS ZUNIONSTORE d 2 a b WEIGHTS 1 2", "[d a b]"),
        ("COMMAND GETKEYS BLMPOP 0 2 a b LEFT", "[a b]"),
        ("COMMAND GETKEYS BLPOP a b 0", "[a b]"),
        ("COMMAND GETKEYS XREADGROUP GROUP g c COUNT 1 STREAMS a b > >", "[a b]"),
        ("COMMAND GETKEYS XGROUP CREATE s g 0", "[s]"),
        ("COMMAND GETKEYS SORT a STORE d", "[a d]"),
        (
            "COMMAND INFO hset",
            "[[hset :-4 [+write +denyoom +fast] :1 :1 :1 [+@write +@hash +@fast] [] [] []]]",
        ),
    ]);
}

/// The line of `INFO all` for a field, without its times.
fn counted(client: &mut Resp, field: &str) -> String {
    let info = client.ask("INFO all");
    let line = info.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
    let parts = line.unwrap_or_default().split(',').filter(|part| !part.starts_with("usec"));
    parts.collect::<Vec<_>>().join(",")
}

#[test]
fn info_counts_commands_by_name_and_errors_by_code() {
    let (cluster, mut client) = one_node();
    let mut reader = Resp::connect(&cluster, 0);
    client.expect(&[("XGROUP CREATE s g 0 MKSTREAM", "+OK"), ("CONFIG RESETSTAT", "+OK")]);
    reader.send_line("XREADGROUP GROUP g ann BLOCK 0 STREAMS s >");
    await_condition("a reader", || counted(&mut client, "total_blocking_keys_on_nokey") == "1");
    let pipeline =
        ["INCR n", "INCR s", "INCR", "GET n", "GET n", "XGROUP DESTROY s g", "SELECT 99"];
    pipeline.iter().for_each(|line| client.send_line(line));
    client.send(&["EVAL", "return {err = 'OWN'}", "0"]);
    (0..=pipeline.len()).for_each(|_| drop(client.hear()));
    assert!(reader.hear().starts_with("-NOGROUP"));
    for (field, expected) in [
        ("cmdstat_incr", "calls=2,rejected_calls=1,failed_calls=1"),
        ("cmdstat_get", "calls=2,rejected_calls=0,failed_calls=0"),
        ("cmdstat_select", "calls=1,rejected_calls=0,failed_calls=1"),
        ("cmdstat_eval", "calls=1,rejected_calls=0,failed_calls=1"),
        ("cmdstat_xreadgroup", "calls=1,rejected_calls=0,failed_calls=1"),
        ("cmdstat_xgroup|destroy", "calls=1,rejected_calls=0,failed_calls=0"),
        ("cmdstat_xgroup|create", ""),
        ("errorstat_ERR", "count=2"),
        ("errorstat_OWN", "count=1"),
        ("errorstat_NOGROUP", "count=1"),
        ("total_blocking_keys_on_nokey", "0"),
        ("number_of_cached_scripts", "1"),
    ] {
        assert_eq!(counted(&mut client, field), expected, "{field}");
    }
    assert!(!client.ask("INFO").contains("cmdstat_"));
}

#[test]
fn config_set_knows_every_name_of_config_get() {
    let (_cluster, mut client) = one_node();
    client.expect(&[("CONFIG SET latency-tracking-info-percentiles 99", "+OK")]);
    let settings = client.ask("CONFIG GET *");
    for name in settings[1..].split(' ').step_by(2).filter(|name| *name != "requirepass") {
        let said = client.ask(&format!("CONFIG SET {name} ?"));
        assert!(said.starts_with("-ERR CONFIG SET failed"), "{name}: {said}");
    }
}
