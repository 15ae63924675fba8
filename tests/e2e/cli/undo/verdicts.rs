//! Each row of the table in docs/guides/undo.md, the options, and the list of mistakes.

use super::{command, exits, last_index, listed_undo, mistake, send, single_node};
use crate::support::processes::await_condition;
use crate::support::processes::http::etcd_call;
use std::io::Write;
use std::process::Stdio;

#[test]
fn a_flush_that_nobody_has_followed_is_undone_exactly_and_only_after_a_yes() {
    let (cluster, mut client) = single_node(&[]);
    let lease = client.ask("LEASE GRANT 900");
    let long = (0..9000).map(|n| n.to_string()).collect::<Vec<_>>().join(" ");
    let before = [
        "SET plain v",
        "SET expiring v EX 9000",
        &format!("SET leased v LEASE {}", &lease[1..]),
        "HSET small z 1 a 2",
        "HSET timed f 1 g 2",
        "HEXPIRE timed 9000 FIELDS 1 f",
        &format!("RPUSH list {long}"),
        &format!("SADD set {}", &long[..1001]),
        &format!("ZADD board {}", long.split(" 1000 ").next().unwrap()),
        "XADD stream 1-1 f v",
        "XADD stream 2-1 f v",
        "XGROUP CREATE stream g 0",
        "XREADGROUP GROUP g c COUNT 1 STREAMS stream >",
        "XGROUP CREATE empty g $ MKSTREAM",
        "SELECT 3",
        "SET other v",
        "SELECT 0",
    ];
    send(&mut client, before);
    let digest = cluster.client().digest().unwrap();
    send(&mut client, ["FLUSHALL"]);
    let undo = listed_undo(&cluster, "FLUSHALL");
    assert!(exits(0, &cluster, &format!("{undo} --dry-run")).contains("keys that come back  11"));
    exits(3, &cluster, &undo);
    assert_eq!(cluster.client().digest().unwrap().keys, 0);

    let mut asking = command(&cluster, &undo);
    let mut asking = asking.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    asking.stdin.take().unwrap().write_all(b"y\n").unwrap();
    let output = asking.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && said.starts_with("entry "), "no second table: {said}");
    assert_eq!(cluster.client().digest().unwrap().digest, digest.digest);
    client.expect(&[("HGETALL small", "[z 1 a 2]")]);

    let index = last_index(&cluster);
    assert!(exits(0, &cluster, &format!("{undo} --yes")).contains("nothing is left"));
    assert_eq!(last_index(&cluster), index);
    for (status, line) in
        [(3, "undo 1"), (3, "undo 0"), (3, "undo 999999"), (2, "undo --yes"), (2, "undo x")]
    {
        exits(status, &cluster, line);
    }
}

#[test]
fn a_key_that_was_made_again_gets_its_expiry_time_unless_a_client_has_chosen_one() {
    let (cluster, mut client) = single_node(&[]);
    let keys = ["session", "kept", "later"];
    send(&mut client, keys.map(|key| format!("HSET {key} user 1")));
    send(&mut client, keys.map(|key| format!("EXPIREAT {key} 9000000000")));
    send(&mut client, ["SET count 5 EXAT 9000000000", "FLUSHALL", "INCR count"]);
    send(&mut client, keys.map(|key| format!("HSET {key} seen 1")));
    send(&mut client, ["PERSIST kept", "EXPIREAT later 9000000001"]);
    exits(0, &cluster, &(listed_undo(&cluster, "FLUSHALL") + " --yes"));
    let times =
        ["session", "count", "kept", "later"].map(|key| client.ask(&format!("EXPIRETIME {key}")));
    assert_eq!(times, [":9000000000", ":9000000000", ":-1", ":9000000001"]);
    client.expect(&[("GET count", "6"), ("HLEN session", ":2")]);
}

#[test]
fn streams_merge_by_id_unless_a_group_has_passed_entries_that_it_never_got() {
    let (cluster, mut client) = single_node(&[]);
    for key in ["merged", "regrouped", "passed"] {
        send(&mut client, (1..=3).map(|id| format!("XADD {key} {id}-0 n {id}")));
        send(&mut client, [format!("XGROUP CREATE {key} g 0")]);
        send(&mut client, [format!("XREADGROUP GROUP g c COUNT 2 STREAMS {key} >")]);
    }
    send(&mut client, ["FLUSHDB"]);
    let later = [
        "XADD merged 7-0 n 7",
        "XACK merged g 1-0",
        "XDEL merged 1-0",
        "XGROUP CREATE regrouped g $ MKSTREAM",
        "XGROUP CREATE passed g $ MKSTREAM",
        "XADD passed 7-0 n 7",
        "XREADGROUP GROUP g c STREAMS passed >",
    ];
    send(&mut client, later);
    let undo = listed_undo(&cluster, "FLUSHDB") + " --yes";
    assert!(exits(1, &cluster, &undo).contains("conflict: db 0, passed\n"));
    client.expect(&[
        ("XRANGE merged - +", "[[2-0 [n 2]] [3-0 [n 3]] [7-0 [n 7]]]"),
        ("XPENDING merged g", "[:1 2-0 2-0 [[c 1]]]"),
        ("XREADGROUP GROUP g c STREAMS merged >", "[[merged [[3-0 [n 3]] [7-0 [n 7]]]]]"),
        ("XREADGROUP GROUP g c STREAMS regrouped >", "[[regrouped [[3-0 [n 3]]]]]"),
        ("XLEN passed", ":1"),
    ]);
    exits(0, &cluster, &format!("{undo} --on-conflict overwrite"));
    client.expect(&[(
        "XREADGROUP GROUP g c STREAMS passed >",
        "[[passed [[3-0 [n 3]] [7-0 [n 7]]]]]",
    )]);

    let range =
        mistake(&cluster, &mut client, &["XTRIM merged MAXLEN 1", "XGROUP DESTROY merged g"]);
    exits(0, &cluster, &format!("undo {range} --yes"));
    client.expect(&[("XLEN merged", ":3"), ("XPENDING merged g", "[:3 2-0 7-0 [[c 3]]]")]);
}

#[test]
fn conflicts_stay_whole_and_are_refused_or_overwritten_on_request() {
    let (cluster, mut client) = single_node(&[]);
    send(
        &mut client,
        ["SET text old", "HSET hash a 1 b 1", "RPUSH typed x", "SET free v", "FLUSHALL"],
    );
    send(&mut client, ["SET text new", "HSET hash a 2 c 2", "SET typed new"]);
    let undo = listed_undo(&cluster, "FLUSHALL") + " --yes";
    exits(3, &cluster, &format!("{undo} --on-conflict refuse"));
    client.expect(&[("EXISTS free", ":0")]);
    let said = exits(1, &cluster, &undo);
    assert!(
        ["text", "hash", "typed"]
            .iter()
            .all(|key| said.contains(&format!("conflict: db 0, {key}\n")))
    );
    client.expect(&[("MGET free text typed", "[v new new]"), ("HGETALL hash", "[a 2 c 2]")]);
    exits(0, &cluster, &format!("{undo} --on-conflict overwrite"));
    client.expect(&[
        ("GET text", "old"),
        ("HMGET hash a b c", "[1 1 2]"),
        ("LRANGE typed 0 -1", "[x]"),
    ]);
    exits(0, &cluster, &undo);
}

#[test]
fn expiry_times_and_leases_come_back_unless_they_have_ended() {
    let (cluster, mut client) = single_node(&[]);
    let lease = client.ask("LEASE GRANT 900")[1..].to_owned();
    let before =
        ["SET shortened v", "RPUSH expired a b", "SET renewed v", "SET overwritten v EX 9000"];
    send(&mut client, before);
    send(&mut client, [format!("SET leased v LEASE {lease}"), "SET short v EX 9000".to_owned()]);
    let lines = [
        "EXPIRE shortened 5000",
        "PEXPIRE expired 1",
        "EXPIRE renewed 5000",
        "SET overwritten bad",
        "DEL leased",
    ];
    let range = mistake(&cluster, &mut client, &lines);
    send(&mut client, ["EXPIRE renewed 7000", "PEXPIRE short 1", &format!("LEASE REVOKE {lease}")]);
    await_condition("the expiry", || client.ask("EXISTS expired short") == ":0");
    assert!(
        exits(1, &cluster, &format!("undo {range} --yes")).contains("conflict: db 0, renewed\n")
    );
    client.expect(&[
        ("TTL shortened", ":-1"),
        ("LRANGE expired 0 -1", "[a b]"),
        ("TTL expired", ":-1"),
        ("GET overwritten", "v"),
        ("EXISTS leased short", ":0"),
    ]);
    for (key, seconds) in [("renewed", 6000..=7000), ("overwritten", 8000..=9000)] {
        assert!(
            seconds.contains(&client.ask(&format!("TTL {key}"))[1..].parse().unwrap()),
            "{key}"
        );
    }
    send(&mut client, ["RPOP expired", "RPOP expired"]);
    exits(1, &cluster, &format!("undo {range} --yes"));
    client.expect(&[("EXISTS expired", ":0")]);
}

#[test]
fn a_range_spares_the_work_of_the_application() {
    let (cluster, mut client) = single_node(&[]);
    let due = raftkv_host::stamp::unix_time().as_secs() - 5;
    send(
        &mut client,
        ["LPUSH jobs a b c", "SET user v", "SET hits 10", &format!("ZADD schedule {due} job")],
    );
    let lines = [
        "RPUSH batch x",
        "MULTI",
        "LRANGE batch 0 -1",
        "DEL batch",
        "EXEC",
        "RPOP jobs",
        "RPOPLPUSH jobs active",
        "LREM active 1 b",
        "ZREM schedule job",
        "SET lock v",
        "DEL lock",
        "INCR hits",
        "DEL user",
        "DEL user",
        "LPUSH jobs d",
        "DEL jobs",
        "SET added v",
    ];
    let range = mistake(&cluster, &mut client, &lines);
    exits(1, &cluster, &format!("undo {range} --yes"));
    client.expect(&[
        ("LRANGE jobs 0 -1", "[d c]"),
        ("EXISTS active schedule lock batch", ":0"),
        ("MGET user hits added", "[v 11 v]"),
    ]);
    // One index means that entry, whatever it is.
    send(&mut client, ["RPOP jobs 2"]);
    let popped = last_index(&cluster);
    send(&mut client, ["DECRBY hits 100"]);
    for index in [popped, popped + 1] {
        exits(0, &cluster, &format!("undo {index} --yes"));
    }
    client.expect(&[("LRANGE jobs 0 -1", "[d c]"), ("GET hits", "11")]);
}

/// The model found this: the last entry made the first loss a conflict.
#[test]
fn a_list_that_a_range_has_shortened_and_then_overwritten_is_no_conflict() {
    let (cluster, mut client) = single_node(&[]);
    send(&mut client, ["RPUSH l a b c"]);
    let range = mistake(&cluster, &mut client, &["LREM l 0 b", "DEL l", "SET l bad"]);
    exits(0, &cluster, &format!("undo {range} --on-conflict refuse --yes"));
    client.expect(&[("LRANGE l 0 -1", "[a b c]")]);
}

#[test]
fn overlapping_undos_bring_everything_back_once() {
    let (cluster, mut client) = single_node(&[]);
    send(
        &mut client,
        ["LPUSH jobs a", "SET count 100", "SET text good", "SELECT 1", "SET db1 v", "SELECT 0"],
    );
    let first = last_index(&cluster) + 1;
    let lines = [
        "SET text bad",
        "SET text worse",
        "FLUSHALL",
        "LPUSH jobs b",
        "INCRBY count 10",
        "FLUSHALL",
    ];
    let range = mistake(&cluster, &mut client, &lines);
    send(&mut client, ["LPUSH jobs c", "INCR count"]);
    exits(0, &cluster, &format!("undo {} --yes", first + 5));
    exits(0, &cluster, &format!("undo {} --db 0 --yes", first + 2));
    client.expect(&[
        ("GET text", "worse"),
        ("SELECT 1", "+OK"),
        ("EXISTS db1", ":0"),
        ("SELECT 0", "+OK"),
    ]);
    exits(0, &cluster, &format!("undo {} --yes", first + 1));
    client.expect(&[("GET text", "bad")]);
    for _ in 0..2 {
        exits(0, &cluster, &format!("undo {range} --yes"));
        client.expect(&[("LRANGE jobs 0 -1", "[c b a]"), ("MGET count text", "[111 good]")]);
    }
}

#[test]
fn a_list_that_a_restore_has_brought_back_gets_no_job_twice() {
    let (cluster, mut client) = single_node(&[]);
    send(&mut client, ["LPUSH jobs a b", "LPUSH done x", "FLUSHALL"]);
    let (index, dir) = (last_index(&cluster), cluster.data_dir(0).display().to_string());
    exits(0, &cluster, &format!("restore {dir} --before {index} --keep-existing"));
    send(&mut client, ["RPOP jobs", "RPOP done"]);
    exits(1, &cluster, &format!("undo {index} --yes"));
    client.expect(&[("LRANGE jobs 0 -1", "[b]"), ("EXISTS done", ":0")]);
}

#[test]
fn deletions_beside_as_many_new_keys_are_listed_with_the_command_that_undoes_only_them() {
    let (cluster, mut client) = single_node(&[]);
    send(
        &mut client,
        (0..300).flat_map(|n| [format!("SET user:{n} v"), format!("SET session:old{n} v")]),
    );
    send(&mut client, ["SET a v", "SET b v", "SET c v"]);
    let beside = |n| match n % 30 {
        0 => format!("DEL session:old{n}"),
        _ => format!("SET session:{n} v"),
    };
    send(&mut client, (0..300).flat_map(|n| [beside(n), format!("DEL user:{n}")]));
    let listed = exits(0, &cluster, "undo");
    assert!(
        listed.lines().count() == 3 && listed.contains(" 300 ") && listed.contains("user:0, "),
        "{listed}"
    );
    exits(0, &cluster, &(listed_undo(&cluster, "series") + " --yes"));
    client.expect(&[
        ("EXISTS user:0 user:299", ":2"),
        ("EXISTS session:old30", ":0"),
        ("DBSIZE", ":883"),
    ]);
    let since = last_index(&cluster);
    assert!(exits(0, &cluster, &format!("undo --since {since}")).contains("none of them"));
}

#[test]
fn the_history_of_a_key_names_each_command_that_has_changed_it() {
    let (cluster, mut client) = single_node(&[]);
    let lines = [
        "SET k 1",
        "SET other 1",
        "INCR k",
        "SET k 2 NX",
        "DEL k",
        "DEL k",
        "HSET k f v",
        "FLUSHALL",
    ];
    send(&mut client, lines);
    exits(0, &cluster, &(listed_undo(&cluster, "FLUSHALL") + " --yes"));
    send(&mut client, ["PEXPIRE k 1"]);
    await_condition("the expiry", || client.ask("EXISTS k") == ":0");
    etcd_call(&cluster, 0, "kv/put", r#"{"key":"aw==","value":"dg=="}"#);
    etcd_call(&cluster, 0, "kv/deleterange", r#"{"key":"aw==","range_end":"bA=="}"#);
    let commands = |line: &str| {
        let said = exits(0, &cluster, line);
        let cells = |row: &str| row.split_whitespace().skip(3).collect::<Vec<_>>().join(" ");
        said.lines().skip(1).map(cells).collect::<Vec<_>>().join(", ")
    };
    let all = "SET written k, INCRBY written k, DEL removed k, HSET written k, FLUSHALL removed k, \
               UNDO written k, EXPIRE written k, EXPIRED removed k, \
               ETCD PUT written k, ETCD DELETE removed k";
    assert_eq!(commands("history k --since 1h"), all);
    let source = cluster.data_dir(0).display().to_string();
    let of_other = "SET written other, FLUSHALL removed other, UNDO written other";
    assert_eq!(commands(&format!("history --match o* --source {source}")), of_other);
    assert_eq!(
        commands(&format!("history k --since {}", last_index(&cluster))),
        "ETCD DELETE removed k"
    );
}
