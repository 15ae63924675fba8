//! Each key that an undo leaves out is named, and an option brings it back.

use super::{command, exits, last_index, mistake, send, single_node};
use crate::support::processes::{await_condition, run};

#[track_caller]
fn names(said: &str, lines: &[&str]) {
    for line in lines {
        assert!(said.lines().any(|it| it.replace("db 0, ", "") == *line), "{line}: {said}");
    }
}

#[test]
fn a_poll_of_a_batch_worker_is_a_conflict_and_overwrite_keeps_the_new_jobs() {
    let (cluster, mut client) = single_node(&[]);
    send(&mut client, ["RPUSH jobs a b", "HSET counts a 1", "SET hits 5"]);
    let undo = format!("undo {} --yes", mistake(&cluster, &mut client, &["FLUSHALL"]));
    send(&mut client, ["MULTI", "LRANGE jobs 0 -1", "DEL jobs", "EXEC", "RPUSH jobs c"]);
    send(&mut client, ["MULTI", "HGETALL counts", "DEL counts", "EXEC", "GETDEL hits"]);
    names(&exits(1, &cluster, &undo), &["conflict: jobs", "conflict: counts", "conflict: hits"]);
    exits(0, &cluster, &format!("{undo} --on-conflict overwrite"));
    client.expect(&[("LRANGE jobs 0 -1", "[a b c]"), ("HGET counts a", "1"), ("GET hits", "5")]);
    exits(0, &cluster, &undo);
}

#[test]
fn what_clients_and_scripts_have_deleted_since_comes_back_only_on_request() {
    let (cluster, mut client) = single_node(&[]);
    send(&mut client, ["MSET ann 1 bob 1 eve 1", "ZADD delayed 1 a 2 b"]);
    let undo = format!("undo {} --yes", mistake(&cluster, &mut client, &["FLUSHALL"]));
    let cancel = "redis.call('del','eve')redis.call('zrem','delayed','a')redis.call('incr','n')";
    send(&mut client, ["DEL bob", &format!("EVAL {cancel} 0")]);
    names(&exits(0, &cluster, &undo), &["deleted: bob", "deleted: eve", "deleted: delayed"]);
    client.expect(&[("EXISTS ann bob eve", ":1"), ("ZRANGE delayed 0 -1", "[b]")]);
    exits(0, &cluster, &format!("{undo} --with-deleted"));
    client.expect(&[("EXISTS ann bob eve", ":3"), ("ZRANGE delayed 0 -1", "[a b]")]);
}

#[test]
fn a_wrong_lifetime_goes_unless_a_client_has_chosen_one_since() {
    let (cluster, mut client) = single_node(&[]);
    let keys = ["bits", "kept", "same", "persisted"];
    send(&mut client, keys.map(|key| format!("SET {key} 1")));
    send(&mut client, ["RPUSH twice x", "EXPIREAT persisted 9000000001"]);
    let lines = [
        "EXPIRE bits 900",
        "EXPIRE kept 900",
        "EXPIREAT same 9000000000",
        "PERSIST persisted",
        "EXPIRE twice 900",
        "EXPIRE twice 800",
    ];
    let undo = format!("undo {} --yes", mistake(&cluster, &mut client, &lines));
    send(&mut client, ["SETBIT bits 9 1", "SET kept 2 KEEPTTL", "EXPIREAT same 9000000000"]);
    let said = exits(1, &cluster, &undo);
    assert_eq!(said.matches("conflict: ").count(), 1, "{said}");
    let times = ["bits", "kept", "twice", "same", "persisted"];
    let times = times.map(|key| client.ask(&format!("EXPIRETIME {key}")));
    assert_eq!(times, [":-1", ":-1", ":-1", ":9000000000", ":9000000001"]);
    exits(0, &cluster, &format!("{undo} --on-conflict overwrite"));
    client.expect(&[("TTL same", ":-1"), ("GET kept", "2")]);
}

#[test]
fn a_bad_value_whose_predecessor_would_have_expired_is_a_conflict() {
    let (cluster, mut client) = single_node(&[]);
    send(&mut client, ["MSET price good gone v"]);
    let mut lines = vec!["PEXPIRE price 2000", "PEXPIRE gone 2000"];
    lines.extend(["SET price bad", "DEL gone", "SET fresh good PX 2000", "SET fresh bad"]);
    lines.push("SET clock v PX 2000");
    send(&mut client, lines);
    let last = last_index(&cluster);
    await_condition("the expiry", || client.ask("EXISTS clock") == ":0");
    let first = exits(0, &cluster, "history price");
    let first = first.lines().last().and_then(|it| it.split(' ').next()).unwrap();
    let undo = format!("undo --from {first} --to {last} --yes");
    names(&exits(1, &cluster, &undo), &["conflict: price", "expired: gone", "new: fresh"]);
    exits(0, &cluster, &format!("{undo} --on-conflict overwrite --match price"));
    await_condition("the bad value is gone", || client.ask("EXISTS price") == ":0");
    exits(0, &cluster, &format!("{undo} --with-expired --match gone"));
    client.expect(&[("GET gone", "v"), ("TTL gone", ":-1")]);
}

#[test]
fn a_range_names_the_work_that_it_spares_and_reverts_it_on_request() {
    let (cluster, mut client) = single_node(&[]);
    send(&mut client, ["RPUSH jobs a b c", "SET hits 10", "HSET user name ann"]);
    let lines =
        ["LPOP jobs", "DECRBY hits 3", "INCR hits", "SET added v", "HSET user x 1", "HDEL user x"];
    let undo = format!("undo {} --yes", mistake(&cluster, &mut client, &lines));
    send(&mut client, ["INCRBY hits 100", "RPUSH jobs d"]);
    names(&exits(1, &cluster, &undo), &["worker: jobs", "worker: hits", "new: user"]);
    exits(0, &cluster, &format!("{undo} --with-work --with-new"));
    client.expect(&[("LRANGE jobs 0 -1", "[a b c d]"), ("GET hits", "110"), ("HLEN user", ":2")]);
}

#[test]
fn a_dry_run_names_each_key_that_would_change_and_only_counts_the_added_ones() {
    let (cluster, mut client) = single_node(&[]);
    let keys = ["a", "b", "c", "d", "e"];
    send(&mut client, keys.map(|key| format!("MSET {key} 1 gone:{key} 1")));
    let lines = ["MSET a 2 b 2 c 2 d 2 e 2 fresh 1", "DEL gone:a gone:b gone:c gone:d gone:e"];
    let undo = format!("undo {} --dry-run", mistake(&cluster, &mut client, &lines));
    let [said, json] =
        [undo.clone(), format!("--output json {undo}")].map(|it| exits(0, &cluster, &it));
    for key in keys {
        names(&said, &[&format!("reverted: {key}"), &format!("missing: gone:{key}")]);
        assert!(json.contains(&format!("\"gone:{key}\"")), "{json}");
    }
    assert!(!said.contains("added: "), "{said}");
}

#[test]
fn the_list_has_the_smaller_batches_of_a_large_deletion() {
    let (cluster, mut client) = single_node(&[]);
    let keys: Vec<_> = (0..340).map(|n| format!("user:{n}")).collect();
    send(&mut client, keys.iter().map(|key| format!("SET {key} v")));
    let batches = [&keys[..20], &keys[20..170], &keys[170..320], &keys[320..]];
    send(&mut client, batches.map(|keys| format!("DEL {}", keys.join(" "))));
    let listed = exits(0, &cluster, "undo");
    for offered in listed.split("  ").filter_map(|cell| cell.trim().strip_prefix("cltraft ")) {
        exits(0, &cluster, &format!("{} --yes", offered.replace('\'', "")));
    }
    client.expect(&[("DBSIZE", ":340")]);
}

#[test]
fn a_range_is_told_in_utc_takes_the_times_of_history_and_must_meet_the_log() {
    let (cluster, mut client) = single_node(&[]);
    send(&mut client, ["SET price 1", "SET clock v PX 5"]);
    await_condition("a later time", || client.ask("EXISTS clock") == ":0");
    send(&mut client, ["SET price 0"]);
    let in_zone = |line: &str| run(command(&cluster, line).env("TZ", "XXX-2"));
    let history = in_zone("history price").1;
    let time = history.lines().last().and_then(|it| it.split_whitespace().nth(1)).unwrap();
    let (status, _, said) = in_zone(&format!("undo --from {time} --to {time} --match price --yes"));
    assert!(status == Some(0) && said.contains(&format!("from {time} to {time} has")), "{said}");
    client.expect(&[("GET price", "1")]);
    let (status, _, said) = in_zone("undo --from 2020-01-31T14:05 --to 2020-01-31T14:06 --yes");
    let understood = "from 2020-01-31T12:05:00.000Z to 2020-01-31T12:06:59.999Z";
    assert!(status == Some(3) && said.contains(understood), "{said}");
}
