//! Scripts and transactions near the memory limit, which have to copy what they touch.

use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::Resp;

fn start() -> (Cluster, Resp) {
    let cluster = Cluster::start(1, &[&STEADY[..], &["--memory-limit", "128MiB"]].concat());
    let client = Resp::connect(&cluster, cluster.await_leader());
    (cluster, client)
}

/// Sends the command for each number, and returns the last reply.
fn for_each(client: &mut Resp, count: usize, command: impl Fn(usize) -> String) -> String {
    let (numbers, mut replies) = (Vec::from_iter(0..count), Vec::new());
    for part in numbers.chunks(100) {
        let commands: Vec<String> = part.iter().map(|number| command(*number)).collect();
        replies = client.pipeline(&commands.iter().map(String::as_str).collect::<Vec<_>>());
    }
    replies.pop().expect("there was a command")
}

#[test]
fn a_script_reads_and_deletes_more_short_values_than_it_could_copy() {
    let ((_cluster, mut client), value) = (start(), "v".repeat(4000));
    assert_eq!(for_each(&mut client, 9000, |key| format!("SET {key} {value}")), "+OK");
    let sum = |call| format!("for i = 0, 8999 do n = n + redis.call('{call}', i) end");
    let script = format!("local n = 0 {} {} return n", sum("exists"), sum("del"));
    client.send(&["EVAL", &script, "0"]);
    assert_eq!([client.hear(), client.ask("DBSIZE")], [":18000", ":0"]);
}

#[test]
fn a_transaction_that_would_copy_every_tree_edits_them_in_place() {
    const HASHES: usize = 13_000;
    let (cluster, mut client) = start();
    let fields: String = (0..13).map(|field| format!(" {field} {}", "v".repeat(300))).collect();
    assert_eq!(for_each(&mut client, HASHES, |key| format!("HSET {key}{fields}")), ":13");
    client.expect(&[("MULTI", "+OK")]);
    for_each(&mut client, HASHES, |key| format!("HDEL {key} 0 12"));
    assert_eq!(client.ask("EXEC").matches(":2").count(), HASHES);
    assert!(cluster.peak_mib(0) < 128, "{} MiB", cluster.peak_mib(0));
}

#[test]
fn a_script_deletes_a_full_store_by_a_pattern() {
    let ((cluster, mut client), value) = (start(), "v".repeat(3000));
    assert!(
        for_each(&mut client, 32_000, |key| format!("SET page:{key} {value}")).starts_with("-OOM")
    );
    let script = "local keys = redis.call('keys', 'page:*') \
        for i = 1, #keys, 7000 do redis.call('del', unpack(keys, i, math.min(i + 6999, #keys))) end \
        return redis.call('dbsize')";
    client.send(&["EVAL", script, "0"]);
    assert_eq!([client.hear(), client.ask("DBSIZE")], [":0", ":0"]);
    assert!(cluster.peak_mib(0) < 128, "{} MiB", cluster.peak_mib(0));
}

#[test]
fn a_script_finds_each_key_once_after_it_has_read_and_deleted_some() {
    let ((_cluster, mut client), value) = (start(), "v".repeat(300));
    assert_eq!(for_each(&mut client, 2000, |key| format!("SET {key} {value}")), "+OK");
    let script = "for _, key in ipairs(redis.call('keys', '*')) do \
        redis.call(key % 4 == 0 and 'del' or 'get', key) end \
        local cursor, scanned = '0', 0 repeat local page = redis.call('scan', cursor) \
        cursor, scanned = page[1], scanned + #page[2] until cursor == '0' \
        return {#redis.call('keys', '*'), scanned, redis.call('dbsize')}";
    client.send(&["EVAL", script, "0"]);
    assert_eq!(client.hear(), "[:1500 :1500 :1500]");
}

#[test]
fn a_follower_moves_and_returns_a_backlog_within_the_memory_of_every_node() {
    const JOBS: usize = 12_000;
    let cluster = Cluster::start(3, &[&STEADY[..], &["--memory-limit", "128MiB"]].concat());
    let mut client = Resp::connect(&cluster, (cluster.await_voters(&[0, 1, 2]) + 1) % 3);
    assert_eq!(for_each(&mut client, JOBS, |job| format!("ZADD delayed 1 {job:j>990}")), ":1");
    let script = "local due = redis.call('zrange', 'delayed', 0, -1) redis.call('del', 'delayed') \
        for i = 1, #due, 100 do redis.call('rpush', 'ready', unpack(due, i, i + 99)) end return due";
    client.send(&["EVAL", script, "0"]);
    let reply = client.hear();
    assert_eq!(reply.split(' ').count(), JOBS, "{reply:.300}");
    assert_eq!(client.ask("LLEN ready"), format!(":{JOBS}"));
    let peaks = [0, 1, 2].map(|node| cluster.peak_mib(node));
    assert!(peaks.iter().all(|peak| *peak < 128), "{peaks:?} MiB");
}

#[test]
fn a_key_has_one_size_alone_in_a_transaction_and_in_a_script() {
    let (cluster, mut client) = start();
    let ids: String = (0..1000).map(|id| format!(" {}", 10_000_000 + id)).collect();
    for_each(&mut client, 100, |_| format!("RPUSH ids{ids}"));
    let size = format!(":{}", cluster.info(0).expect("it answers")["store_bytes"]);
    client.expect(&[
        ("MEMORY USAGE ids", &size),
        ("EVAL return(redis.call('memory','usage','ids')) 0", &size),
    ]);
    let replies = client.pipeline(&["MULTI", "MEMORY USAGE ids", "DEL ids", "EXEC"]);
    assert_eq!(replies[3], format!("[{size} :1]"));
}

/// Keys with one hash lie in one chain, and Lua lists a chain in the reverse order of its insertion.
#[test]
fn lua_hashes_every_byte_of_a_job() {
    let (_cluster, mut client) = start();
    let script = "local jobs, neighbours, last = {}, 0, 0 \
        for id = 100, 999 do jobs[('x'):rep(ARGV[1]) .. id .. ('x'):rep(ARGV[2])] = id end \
        for _, id in pairs(jobs) do \
        if math.abs(id - last) == 1 then neighbours = neighbours + 1 end last = id end return neighbours";
    for [before, after] in [["0", "900"], ["453", "447"], ["900", "0"], ["901", "0"], ["29", "0"]] {
        client.send(&["EVAL", script, "0", before, after]);
        let neighbours: usize = client.hear()[1..].parse().expect("a number");
        assert!(neighbours < 100, "{neighbours}: is Lua built with src/script/raftkv_lua.h?");
    }
}

#[test]
fn pipelined_hgets_have_the_replies_of_single_ones() {
    let (_cluster, mut client) = start();
    for_each(&mut client, 1000, |field| format!("HSET tree {field} v"));
    client.pipeline(&[
        "HSET small 1 a",
        "HSET timed 1 b",
        "HEXPIRE timed 900 FIELDS 1 1",
        "SADD set 1",
        "SET text 1",
    ]);
    let keys = ["small", "timed", "tree", "none", "set", "text"];
    let commands =
        keys.map(|key| [format!("HGET {key} 1"), format!("hget {key} no"), format!("GET {key}")]);
    let commands: Vec<&str> = commands.iter().flatten().map(String::as_str).collect();
    let alone: Vec<String> = commands.iter().map(|command| client.ask(command)).collect();
    assert_eq!([&alone[0], &alone[3], &alone[6]], ["a", "b", "v"]);
    assert_eq!(client.pipeline(&commands), alone);
}
