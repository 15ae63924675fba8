//! Scripts as queue libraries use them: on collections and databases, inside `MULTI`, and in pipelines.

use crate::support::processes::{Cluster, STEADY, await_condition};
use crate::support::resp::Resp;

fn eval(client: &mut Resp, script: &str) -> String {
    client.send(&["EVAL", script, "0"]);
    client.hear()
}

/// A cluster, its leader, and a client of a follower.
fn start() -> (Cluster, usize, Resp) {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let client = Resp::connect(&cluster, (leader + 1) % 3);
    (cluster, leader, client)
}

/// Queues commands whose words are separated by `|`.
fn queue(client: &mut Resp, commands: &[&str]) {
    assert_eq!(client.ask("MULTI"), "+OK");
    for command in commands {
        client.send(&command.split('|').collect::<Vec<_>>());
        assert_eq!(client.hear(), "+QUEUED", "{command}");
    }
}

#[test]
fn the_log_repeats_the_random_choices_and_the_time_of_a_script() {
    let (_cluster, _, mut client) = start();
    let fill = "local t = {} for i = 1, 7000 do t[i] = i end
        return redis.call('sadd', 'set', unpack(t))";
    assert_eq!(eval(&mut client, fill), ":7000");
    let popped = eval(&mut client, "return redis.call('spop', 'set')");
    client.expect(&[(&format!("SISMEMBER set {popped}"), ":0"), ("SCARD set", ":6999")]);
    let id = eval(&mut client, "return redis.call('xadd', 'stream', '*', 'a', 'b')");
    assert_eq!(client.ask("XRANGE stream - +"), format!("[[{id} [a b]]]"));
    assert_eq!(eval(&mut client, "return redis.call('blpop', 'none', 0) == false"), ":1");
}

#[test]
fn a_script_begins_in_the_database_of_its_client_and_selects_only_for_itself() {
    let (_cluster, _, mut client) = start();
    client.expect(&[("SELECT 3", "+OK")]);
    let script = "redis.call('set', 'a', 3) redis.call('select', 0) redis.call('rpush', 'a', 0)";
    eval(&mut client, script);
    client.expect(&[("GET a", "3"), ("SELECT 0", "+OK"), ("LRANGE a 0 -1", "[0]")]);
}

#[test]
fn a_script_that_changes_nothing_is_no_entry() {
    let (cluster, _, mut client) = start();
    client.expect(&[("HSET hash a 1", ":1"), ("SET string 1", "+OK")]);
    let applied = cluster.await_same_applied();
    let idle = "redis.call('rpoplpush', 'none', 'other') redis.call('hsetnx', 'hash', 'a', 2)
        redis.call('set', 'string', 2, 'nx') redis.call('del', 'none')
        return redis.call('hgetall', 'hash')";
    assert_eq!(eval(&mut client, idle), "[a 1]");
    let failing = "redis.call('hset', 'hash', 'a', 2) return redis.call('get', 'hash')";
    assert!(eval(&mut client, failing).starts_with("-WRONGTYPE "));
    assert_eq!(cluster.await_same_applied(), applied);
}

#[test]
fn a_search_sees_the_state_and_what_its_script_has_written() {
    let (_cluster, _, mut client) = start();
    client.expect(&[("MSET a 1 b 1", "+OK"), ("SADD d 1", ":1")]);
    let search = "redis.call('del', 'b') redis.call('rpush', 'c', 1)
        return {redis.call('keys', '*'), redis.call('dbsize'), redis.call('scan', 0, 'type', 'list')}";
    assert_eq!(eval(&mut client, search), "[[a c d] :3 [0 [c]]]");
    let flush = "redis.call('get', 'a') redis.call('flushdb') redis.call('set', 'e', 1)
        return {redis.call('exists', 'a', 'd'), redis.call('randomkey'), redis.call('dbsize')}";
    assert_eq!(eval(&mut client, flush), "[:0 e :1]");
    client.expect(&[("KEYS *", "[e]")]);
}

/// Promise: Scripts are atomic and isolated; one that fails writes nothing.
#[test]
fn a_transaction_with_scripts_is_one_entry_and_a_failing_one_is_undone() {
    let (cluster, leader, mut client) = start();
    let mut subscriber = Resp::connect(&cluster, leader);
    subscriber.ask("SUBSCRIBE news");
    client.expect(&[("RPUSH list a", ":1")]);
    let hash = client.ask("SCRIPT LOAD return(redis.call('rpush','list','c'))");
    let applied = cluster.await_same_applied();
    let failing = "EVAL|redis.call('lpop', 'list') redis.call('flushall') redis.call('get', 'old')
        redis.call('publish', 'news', 'never') error('no')|0";
    let by_hash = format!("EVALSHA|{hash}|0");
    let publishing = "EVAL|return redis.call('publish', 'news', 'second')|0";
    queue(&mut client, &["RPUSH|list|b", "PUBLISH|news|first", failing, &by_hash, "EVALSHA|0|0"]);
    client.send(&publishing.split('|').collect::<Vec<_>>());
    assert_eq!(client.hear(), "+QUEUED");
    client.expect(&[("LRANGE list 0 -1", "+QUEUED")]);
    let said = client.ask("EXEC");
    assert!(said.starts_with("[:2 :1 -ERR "), "{said}");
    assert!(said.contains(" :3 -NOSCRIPT ") && said.ends_with(" :1 [a b c]]"), "{said}");
    assert_eq!(cluster.await_same_applied(), applied + 1);
    client.expect(&[("LRANGE list 0 -1", "[a b c]")]);
    assert_eq!(subscriber.hear(), "[message news first]");
    assert_eq!(subscriber.hear(), "[message news second]");
}

#[test]
fn a_transaction_with_scripts_obeys_watched_keys_and_sessions() {
    let (cluster, leader, mut client) = start();
    let (mut other, count) =
        (Resp::connect(&cluster, leader), "EVAL|return redis.call('incr', 'n')|0");
    client.expect(&[("SELECT 1", "+OK"), ("WATCH list", "+OK")]);
    other.expect(&[("SELECT 1", "+OK"), ("RPUSH list a", ":1")]);
    queue(&mut client, &[count]);
    assert!(!client.ask("EXEC").starts_with(['-', '[']), "it is null");
    let exec = format!("SESSION {} 1 EXEC", client.ask("SESSION OPEN"));
    for _ in 0..2 {
        client.expect(&[("WATCH list", "+OK")]);
        queue(&mut client, &[count, "GET|n"]);
        client.expect(&[(&exec, "[:1 1]"), ("GET n", "1")]);
    }
}

#[test]
fn pipelined_scripts_build_on_each_other_before_any_is_committed() {
    let (cluster, leader, _) = start();
    let mut client = Resp::connect(&cluster, leader);
    client.expect(&[("SELECT 1", "+OK"), ("RPUSH list 0", ":1")]);
    let (applied, followers) = (cluster.await_same_applied(), [(leader + 1) % 3, (leader + 2) % 3]);
    followers.iter().for_each(|node| cluster.pause(*node));
    for _ in 0..3 {
        client.send(&[
            "EVAL",
            "return redis.call('rpush', 'list', redis.call('llen', 'list'))",
            "0",
        ]);
    }
    client.send(&["EVAL", "return redis.call('lrange', 'list', 0, -1)", "0"]);
    client.send(&["EVAL", "return redis.call('keys', '*')", "0"]);
    client.send(&["EVAL", "return redis.call('del', 'list')", "0"]);
    await_condition("the entries of the scripts", || {
        let info = cluster.info(leader).expect("the node answers");
        info["raft_last_log_index"] == (applied + 3).to_string()
    });
    followers.iter().for_each(|node| cluster.resume(*node));
    for expected in [":2", ":3", ":4", "[0 1 2 3]", "[list]", ":1"] {
        assert_eq!(client.hear(), expected);
    }
}

#[test]
fn a_followers_pipeline_keeps_its_order_although_the_leader_lacks_scripts() {
    let (_cluster, _, mut client) = start();
    // The transactions conflict before the leader compiles these, so only the follower knows them.
    let hashes = ["a", "b", "c"].map(|name| {
        let text = format!("return(redis.call('rpush','list','{name}'))");
        client.pipeline(&["WATCH w", "SET w 1", "MULTI", &format!("EVAL {text} 0"), "EXEC"]);
        raftkv_script::Script::new(text.into()).hash
    });
    hashes.iter().cycle().take(60).for_each(|hash| client.send(&["EVALSHA", hash, "0"]));
    (1..=60).for_each(|length| assert_eq!(client.hear(), format!(":{length}")));
}

#[test]
fn garbage_is_collected_before_a_long_string_is_decoded() {
    let cluster = Cluster::start(1, &[&STEADY[..], &["--memory-limit", "128MiB"]].concat());
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    let script = r#"local s = string.rep('a', 4500000) return #cjson.decode('"'..s..s..s..'"')"#;
    assert_eq!(eval(&mut client, script), ":13500000");
}

#[test]
fn a_script_that_only_reads_may_sort_by_patterns() {
    let (_cluster, _, mut client) = start();
    client.expect(&[("RPUSH ids 2 1", ":2"), ("MSET w1 a w2 b", "+OK")]);
    client.expect(&[("EVAL_RO return(redis.call('sort_ro','ids','get','w*')) 0", "[a b]")]);
}

/// The leader has the memory for each of these bitmaps, and the smallest voter only for the first.
#[test]
fn a_script_is_acknowledged_only_if_the_smallest_voter_can_apply_it() {
    let mut cluster = Cluster::stopped(3, &["--election", "2s"]);
    for (node, limit) in ["2GiB", "2GiB", "128MiB"].into_iter().enumerate() {
        let mut command = cluster.command(node);
        command.args(["--memory-limit", limit, "--value-bytes-max", "64MiB"]);
        cluster.start_command(node, command);
    }
    let leader = cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, 1);
    if leader != 0 {
        client.expect(&[("RAFT TRANSFER raft-0", "+OK")]);
    }
    let mut set = |key: &str, bit: usize| {
        let reply =
            client.ask(&format!("EVAL return(redis.call('setbit',KEYS[1],{bit},1)) 1 {key}"));
        (reply, client.ask(&format!("GETBIT {key} {bit}")))
    };
    assert_eq!(set("small", 8 << 20), (":0".to_owned(), ":1".to_owned()));
    let (reply, bit) = set("large", 480 << 20);
    assert!(reply.contains("OOM") && bit == ":0", "{reply}, {bit}");
}
