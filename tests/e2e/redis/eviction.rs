//! Eviction: its policies, and a cache beside data that has to stay.

use crate::support::processes::http::metrics;
use crate::support::processes::{Cluster, STEADY, await_condition};
use crate::support::resp::Resp;

fn start(size: usize, rules: &str) -> Cluster {
    Cluster::start(
        size,
        &[&STEADY[..], &["--store-bytes-max", "1MiB", "--evictable", rules]].concat(),
    )
}

fn evicted(cluster: &Cluster, node: usize) -> usize {
    cluster.info(node).expect("it answers")["evicted_keys"].parse().expect("a number")
}

#[test]
fn a_growing_cache_never_stops_the_queue_and_all_nodes_lose_the_same_keys() {
    const ROUNDS: usize = 300;
    let cluster = start(3, "1,0:cache:*");
    let follower = (cluster.await_leader() + 1) % 3;
    let [mut client, mut listener] = [follower; 2].map(|node| Resp::connect(&cluster, node));
    client.expect(&[("CONFIG SET notify-keyspace-events Ee", "+OK"), ("SET cached 1", "+OK")]);
    listener.ask("SUBSCRIBE __keyevent@0__:evicted");
    let lease = client.ask("LEASE GRANT 600");
    client.expect(&[(&format!("SET cache:lock 1 LEASE {}", &lease[1..]), "+OK")]);
    let value = "v".repeat(5000);
    for round in 1..=ROUNDS {
        let (set, hset) = (format!("SET cache:{round} {value}"), format!("HSET {round} f {value}"));
        let replies = client.pipeline(&[&set, "SELECT 1", &hset, "SELECT 0", "RPUSH jobs job"]);
        assert_eq!(replies, ["+OK", "+OK", ":1", "+OK", &format!(":{round}")]);
    }
    let stays = format!("EXISTS cached cache:lock jobs cache:{ROUNDS}");
    client.expect(&[(&stays, ":4"), ("EXISTS cache:1 cache:2 cache:3", ":0")]);
    assert!(listener.hear().starts_with("[message __keyevent@0__:evicted cache:"));
    await_condition("every node has counted the keys that are gone", || {
        let keys = cluster.client().digest().expect("it answers").keys as usize;
        (0..3).all(|node| evicted(&cluster, node) == 2 * ROUNDS + 3 - keys)
    });
    let count = evicted(&cluster, follower);
    assert!((400..480).contains(&count), "{count}");
    assert_eq!(metrics(&cluster, follower)["raftkv_evicted_keys_total"], count as f64);
}

#[test]
fn other_data_push_the_cache_out_and_then_fill_the_store() {
    let cluster = start(1, "0:cache:*");
    cluster.await_leader();
    let (mut client, value) = (Resp::connect(&cluster, 0), "v".repeat(50_000));
    (0..10).for_each(|key| client.expect(&[(&format!("SET cache:{key} {value}"), "+OK")]));
    let taken = (0..100).take_while(|key| client.ask(&format!("SET job:{key} {value}")) == "+OK");
    assert_eq!(taken.count(), 21);
    assert!(client.ask("SET cache:new 1").starts_with("-OOM "));
    assert_eq!((evicted(&cluster, 0), &*client.ask("DBSIZE")), (10, ":21"));
}

#[test]
fn a_small_result_of_large_sources_neither_fills_the_store_nor_evicts() {
    let cluster = start(3, "0:cache:*");
    let leader = cluster.await_leader();
    for node in [leader, (leader + 1) % 3] {
        let mut client = Resp::connect(&cluster, node);
        let members: String = (0..2000).map(|number| format!(" {number} m{number}")).collect();
        client.pipeline(&["FLUSHALL", "SET cache:a 1", &format!("ZADD z{members}")]);
        let round = ["ZRANGESTORE top z 0 4"; 9].into_iter().chain(["RPUSH jobs a", "LLEN jobs"]);
        let replies = client.pipeline(&round.collect::<Vec<_>>().repeat(10));
        let expected = (1..=10).flat_map(|jobs| [5; 9].into_iter().chain([jobs; 2]));
        assert_eq!(replies, expected.map(|number| format!(":{number}")).collect::<Vec<_>>());
        client.expect(&[("GET cache:a", "1")]);
        // A read that comes while its client's write waits has to see that write.
        for round in 0..50 {
            client.send_line("ZINTERSTORE none 9 missing z z z z z z z z");
            client.send_line(&format!("SET k {round}"));
            assert_eq!(client.hear(), ":0");
            client.send_line("GET k");
            assert_eq!([client.hear(), client.hear()], ["+OK", &round.to_string()]);
        }
    }
}

#[test]
fn a_full_store_lets_fields_expire() {
    let cluster = start(1, "1");
    cluster.await_leader();
    let (mut client, value) = (Resp::connect(&cluster, 0), "v".repeat(200_000));
    client.expect(&[("HSET h a 1 b 2", ":2")]);
    while !client.ask(&format!("RPUSH jobs {value}")).starts_with("-OOM ") {}
    client.expect(&[
        ("HEXPIRE h 900 FIELDS 1 a", "[:1]"),
        ("HEXPIREAT h 9000000000 FIELDS 1 a", "[:1]"),
        ("EVAL return(redis.call('hpexpire','h',900000,'fields',1,'b')) 0", "[:1]"),
        ("MULTI", "+OK"),
        ("HPEXPIREAT h 1 FIELDS 1 b", "+QUEUED"),
        ("EXEC", "[[:2]]"),
    ]);
    assert!(client.ask("HSETEX h EX 900 FIELDS 1 c 3").starts_with("-OOM "));
}

#[test]
fn keys_that_are_read_stay_wherever_and_however_they_are_read() {
    let flags = ["--maxmemory", "1mb", "--maxmemory-policy", "allkeys-lru"];
    let cluster = Cluster::start(3, &[&STEADY[..], &flags].concat());
    let leader = cluster.await_leader();
    let follower = (leader + 1) % 3;
    let [mut writer, mut reader, mut local, mut untouching] =
        [leader, follower, follower, leader].map(|node| Resp::connect(&cluster, node));
    let (mut binary, value) = (cluster.client(), "v".repeat(4000));
    writer
        .expect(&[("MSET a 1 b 1 c 1 queued 1 script 1 binary 1 asked 1 untouched 1 h 1", "+OK")]);
    local.expect(&[
        ("SELECT 1", "+OK"),
        ("HSET h f 1", ":1"),
        ("HLEN h", ":1"),
        ("READONLY", "+OK"),
    ]);
    untouching.expect(&[("CLIENT NO-TOUCH ON", "+OK")]);
    for round in 0..200 {
        let sets = (0..8).map(|key| format!("SET {round}:{key} {value}")).collect::<Vec<_>>();
        assert_eq!(writer.pipeline(&sets.iter().map(|it| &**it).collect::<Vec<_>>()), ["+OK"; 8]);
        assert_eq!(writer.pipeline(&["GET a", "GET b"]), ["1"; 2]);
        reader.expect(&[("GET c", "1"), ("EVAL return(redis.call('get','script')) 0", "1")]);
        assert_eq!(reader.pipeline(&["MULTI", "GET queued", "EXEC", "TTL asked"])[2], "[1]");
        local.expect(&[("HGET h f", "1")]);
        assert!(binary.get(b"binary").expect("it answers").value.is_some());
        untouching.pipeline(&["GET untouched"; 2]);
    }
    writer.expect(&[("EXISTS asked untouched h", ":0")]);
}

#[test]
fn config_set_of_the_limit_and_the_policy_reaches_all_nodes_and_outlasts_a_restart() {
    let mut cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let [one, other] = [1, 2].map(|it| (leader + it) % 3);
    let await_settings = |cluster: &Cluster, bytes: &str, policy: &str| {
        let wanted = format!("[maxmemory {bytes} maxmemory-policy {policy}]");
        await_condition("all nodes have the settings", || {
            (0..3).all(|node| Resp::connect(cluster, node).ask("CONFIG GET maxmemory*") == wanted)
        });
    };
    let (mut client, value) = (Resp::connect(&cluster, one), "v".repeat(50_000));
    for wrong in ["maxmemory -1", "maxmemory 9999999999gb", "maxmemory 1 maxmemory-policy lru"] {
        assert!(client.ask(&format!("CONFIG SET {wrong}")).starts_with("-ERR CONFIG SET failed"));
    }
    client.expect(&[("CONFIG SET maxmemory 1MB", "+OK")]);
    Resp::connect(&cluster, other).expect(&[("CONFIG SET maxmemory-policy volatile-ttl", "+OK")]);
    await_settings(&cluster, "1048576", "volatile-ttl");
    cluster.kill(other);
    cluster.start_node(other);
    await_condition("the node is back", || cluster.info(other).is_some());
    await_settings(&cluster, "1048576", "volatile-ttl");
    client.expect(&[("SET stays 1", "+OK"), ("SET late 1 EX 90000", "+OK")]);
    (0..40).for_each(|key| client.expect(&[(&format!("SET {key} {value} EX 900"), "+OK")]));
    client.expect(&[("EXISTS stays late", ":2"), ("EXISTS 0", ":0")]);
    client.expect(&[("CONFIG SET maxmemory 100 maxmemory-policy noeviction", "+OK")]);
    await_settings(&cluster, "100", "noeviction");
    assert!(client.ask("SET new 1").starts_with("-OOM "));
    client.expect(&[("EXISTS late", ":1"), ("CONFIG SET maxmemory 0", "+OK")]);
    await_settings(&cluster, "0", "noeviction");
    client.expect(&[("SET new 1", "+OK")]);
}

#[test]
fn a_policy_covers_only_the_keys_that_are_marked_as_evictable() {
    let cluster = start(1, "0:cache:*");
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("MSET job 1 cache:a 1", "+OK")]);
    client.expect(&[("CONFIG SET maxmemory 1 maxmemory-policy allkeys-random", "+OK")]);
    await_condition("an eviction", || evicted(&cluster, 0) > 0);
    client.expect(&[("KEYS *", "[job]")]);
    let info = cluster.info(0).expect("it answers");
    assert_eq!([&*info["maxmemory"], &*info["maxmemory_policy"]], ["1", "allkeys-random"]);
}

#[test]
fn lfu_keeps_keys_that_were_often_used_long_ago_and_every_node_tells_their_frequency() {
    let flags = [
        "--maxmemory 1mb",
        "--maxmemory-policy allkeys-lfu",
        "--lfu-log-factor 0",
        "--lfu-decay-time 0",
    ];
    let cluster = Cluster::start(3, &[&STEADY[..], &flags].concat());
    let leader = cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, (leader + 1) % 3);
    client.expect(&[
        ("MSET read 1 written 1 cold 1", "+OK"),
        ("OBJECT FREQ cold", ":5"),
        ("OBJECT FREQ missing", "(nil2)"),
        // A script uses each key that it looks at.
        ("EVAL redis.call([[set]],1,1)return(redis.call([[object]],[[freq]],1)) 0", ":6"),
        ("EVAL return(redis.call([[object]],[[freq]],[[missing]])) 0", "(nil2)"),
    ]);
    client.pipeline(&["GET read", "SET written 2"].repeat(20));
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        await_condition("the reports of the uses", || {
            client.pipeline(&["OBJECT FREQ read", "OBJECT FREQ written"]) == [":25", ":25"]
        });
    }
    let value = "x".repeat(10_000);
    for key in 0..400 {
        client.pipeline(&[&format!("SET {key} {value}"), &format!("GET {key}")]);
    }
    client.expect(&[
        ("MGET read written cold", "[1 2 (nil2)]"),
        ("CONFIG SET maxmemory-policy allkeys-lru", "+OK"),
    ]);
    await_condition("the new policy", || client.ask("OBJECT FREQ read").starts_with("-ERR An LFU"));
}
