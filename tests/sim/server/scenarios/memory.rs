//! Nodes whose memory differs, or that do not know yet how full the store is.

use crate::support::processes::{Cluster, await_condition, sleep, unix_time};
use crate::support::resp::Resp;
use std::time::Duration;

#[test]
fn the_store_does_not_grow_while_a_connected_follower_is_short_of_memory() {
    let mut cluster = Cluster::start(3, &["--memory-limit", "96MiB"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let (follower, mut client) = ((leader + 1) % 3, Resp::connect(&cluster, leader));
    (0..3).for_each(|node| cluster.machine(node).resident_bytes.set(50 << 20));
    for key in ["a", "b", "c"] {
        assert_eq!(client.ask(&format!("SETRANGE {key} 10000000 x")), ":10000001");
    }
    let mut await_reply = |start: &str| {
        await_condition(start, || client.ask("RPUSH list element").starts_with(start));
        assert_eq!(client.ask("EXISTS a"), ":1");
    };
    for (resident_mib, start) in [(80, "-OOM"), (50, ":"), (80, "-OOM")] {
        cluster.machine(follower).resident_bytes.set(resident_mib << 20);
        await_reply(start);
    }
    cluster.kill(follower);
    await_reply(":");
}

#[test]
fn a_node_that_has_not_applied_a_delete_refuses_no_write() {
    for is_leader_lost in [false, true] {
        let mut cluster = Cluster::start(3, &["--store-bytes-max", "1MiB"]);
        let leader = cluster.await_voters(&[0, 1, 2]);
        let mut clients = [0, 1].map(|after| Resp::connect(&cluster, (leader + after) % 3));
        clients[0].expect(&[(&format!("SET filler {}", "v".repeat(1 << 20)), "+OK")]);
        assert!(clients[1].ask("SET k v").starts_with("-OOM"));
        cluster.set_latency(Duration::from_millis(10));
        clients[0].expect(&[("DEL filler", ":1")]);
        if is_leader_lost {
            cluster.kill(leader);
            let mut other = Resp::connect(&cluster, (leader + 2) % 3);
            other.send_line("SET k v");
            assert_eq!([clients[1].ask("SET k v"), other.hear()], ["+OK", "+OK"]);
        } else {
            let replies = clients[1].pipeline(&["MULTI", "SET k v", "EXEC"]);
            assert_eq!(replies, ["+OK", "+QUEUED", "[+OK]"]);
        }
    }
}

#[test]
fn workers_reserve_jobs_of_any_size_when_scripts_may_add_nothing_more() {
    let cluster = Cluster::start(1, &["--memory-limit", "96MiB"]);
    let mut client = Resp::connect(&cluster, cluster.await_voters(&[0]));
    let sizes = [5, 300, 3000, 100_000];
    for size in sizes {
        for job in 0..200 {
            let push = format!("RPUSH ready:{size} {job:03}{}", "j".repeat(size));
            assert_eq!(client.ask(&push), format!(":{}", job + 1));
        }
    }
    client.expect(&[("CONFIG SET maxmemory 1mb", "+OK")]);
    let add = "redis.call('del','none')return(redis.call('setrange',KEYS[1],ARGV[1],'x'))";
    let mut keys = 0..;
    for length in [1_000_000, 10_000, 100, 0] {
        let mut replies =
            keys.by_ref().map(|key| client.ask(&format!("EVAL {add} 1 {key} {length}")));
        let refusal = replies.find(|reply| !reply.starts_with(':')).expect("the keys never end");
        assert!(refusal.starts_with("-OOM"), "{refusal}");
    }
    let reserve = "return(redis.call('zadd',KEYS[2],1,redis.call('lpop',KEYS[1])))";
    for size in sizes {
        for _ in 0..30 {
            client.expect(&[(&format!("EVAL {reserve} 2 ready:{size} reserved:{size}"), ":1")]);
        }
    }
    assert!(client.ask(&format!("EVAL {add} 1 further 0")).starts_with("-OOM"));
}

#[test]
fn the_reply_of_a_transaction_that_drains_is_never_given_up() {
    let cluster = Cluster::start(3, &["--memory-limit", "96MiB"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let set_resident = |mib: usize| {
        (0..3).for_each(|it| cluster.machine(it).resident_bytes.set(mib << 20));
        sleep(Duration::from_secs(1));
    };
    let words = |part| (0..100).map(|it| format!(" {it} {part}:{it:01000}")).collect::<String>();
    for node in [leader, (leader + 1) % 3] {
        let [mut client, mut other] = [node; 2].map(|it| Resp::connect(&cluster, it));
        set_resident(50);
        for part in 0..32 {
            let pushes = ["RPUSH l", "ZADD z"].map(|head| format!("{head}{}", words(part)));
            client.pipeline(&[&pushes[0], &pushes[1], "SET a 1"]);
        }
        let reads = ["LRANGE l 0 -1", "ZRANGEBYSCORE z -inf +inf WITHSCORES", "MGET a b a"];
        let found = reads.map(|line| client.ask(line)).join(" ");
        set_resident(73);
        client.pipeline(
            &[&["MULTI"], &reads[..], &["PING", "ZREMRANGEBYSCORE z 0 98", "DEL l z"]].concat(),
        );
        client.send_line("EXEC");
        await_condition("the transaction", || other.ask("EXISTS l") == ":0");
        set_resident(91);
        let reply = client.hear();
        assert!(reply == format!("[{found} +PONG :3168 :2]"), "{reply:.200}");
        other.expect(&[("DEL a", ":1")]);
    }
}

#[test]
fn a_long_read_does_not_give_way_if_a_pop_waits_behind_it() {
    let cluster = Cluster::start(1, &["--memory-limit", "96MiB"]);
    cluster.await_leader();
    cluster.machine(0).resident_bytes.set(70 << 20);
    let [mut client, mut other] = [0; 2].map(|it| Resp::connect(&cluster, it));
    let push = format!("RPUSH log{}", format!(" {:01000}", 0).repeat(100));
    for _ in 0..60 {
        client.ask(&push);
    }
    client.expect(&[("RPUSH jobs a", ":1")]);
    client.send_at_once(&["LRANGE log 0 -1", "LPOP jobs"]);
    await_condition("the pop", || other.ask("EXISTS jobs") == ":0");
    sleep(Duration::from_secs(1));
    cluster.machine(0).resident_bytes.set(91 << 20);
    sleep(Duration::from_secs(1));
    assert_eq!(client.hear().len(), 6000 * 1001 + 1);
    assert_eq!(client.hear(), "a");
}

#[test]
fn workers_at_followers_wait_while_their_jobs_exceed_the_buffers_of_the_leader() {
    let cluster = Cluster::start(5, &["--memory-limit", "128MiB", "--election", "2s"]);
    let leader = cluster.await_voters(&[0, 1, 2, 3, 4]);
    let mut producer = Resp::connect(&cluster, leader);
    for job in 0..400 {
        producer.ask(&format!("RPUSH jobs {job:050000}"));
    }
    let connect = |number: usize| Resp::connect(&cluster, (leader + 1 + number % 4) % 5);
    let mut workers: Vec<_> = (0..200).map(connect).collect();
    workers.iter_mut().for_each(|it| it.expect(&[("LLEN jobs", ":400")]));
    cluster.set_latency(Duration::from_millis(20));
    workers.iter_mut().for_each(|it| it.send_at_once(&["LPOP jobs"; 2]));
    for worker in &mut workers {
        let [first, second] = [worker.hear(), worker.hear()];
        assert!(first.len() == 50_000 && first < second, "{first:.99} {second:.99}");
    }
    producer.expect(&[("LLEN jobs", ":0")]);
}

#[test]
fn builders_take_turns_for_longer_than_the_timeout() {
    let flags = ["--store-bytes-max", "3MiB", "--election", "500ms", "--request-timeout", "2s"];
    let cluster = Cluster::start(3, &flags);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let connect = |node: usize| Resp::connect(&cluster, node % 3);
    let mut clients: Vec<_> = [leader; 100].into_iter().chain([leader + 1]).map(connect).collect();
    for member in 0..100 {
        clients[0].ask(&format!("ZADD big {member} {member:010000}"));
    }
    cluster.set_latency(Duration::from_millis(20));
    let began = unix_time();
    clients.iter_mut().for_each(|it| it.send_line("ZRANGESTORE top big 0 -1"));
    clients.iter_mut().for_each(|it| assert_eq!(it.hear(), ":100"));
    assert!(unix_time() - began > Duration::from_secs(3));
}

#[test]
fn reads_and_timeouts_at_a_follower_pass_the_writes_that_wait_at_the_leader() {
    let cluster = Cluster::start(3, &["--memory-limit", "128MiB"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let connect = |after: usize| Resp::connect(&cluster, (leader + after) % 3);
    let [mut reader, mut waiter] = [1, 1].map(connect);
    let mut workers: Vec<_> = (0..300).map(|it| connect(1 + it % 2)).collect();
    for job in 0..300 {
        reader.ask(&format!("RPUSH jobs {job:050000}"));
    }
    reader.expect(&[("SETBIT bits 7999999 1", ":0"), ("SET due 1 PX 500", "+OK")]);
    cluster.set_latency(Duration::from_millis(20));
    let began = unix_time();
    waiter.send_line("BLPOP empty 0.5");
    workers.iter_mut().for_each(|it| it.send_at_once(&["BITOP NOT other bits", "LPOP jobs"]));
    await_condition("the key to expire", || reader.ask("EXISTS due") == ":0");
    assert!(!waiter.hear().starts_with('-'));
    assert!(unix_time() - began < Duration::from_secs(1));
    for worker in &mut workers {
        assert_eq!((worker.hear().as_str(), worker.hear().len()), (":1000000", 50_000));
    }
}

#[test]
fn a_full_follower_forwards_few_requests_at_once_however_many_clients_send_one() {
    let cluster = Cluster::start(3, &["--memory-limit", "128MiB", "--election", "2s"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let mut workers: Vec<_> = (0..800).map(|_| Resp::connect(&cluster, (leader + 1) % 3)).collect();
    (0..3).for_each(|it| cluster.machine(it).resident_bytes.set(112 << 20));
    workers.iter_mut().for_each(|it| it.expect(&[("PING", "+PONG")]));
    let mut observer = Resp::connect(&cluster, (leader + 1) % 3);
    cluster.set_latency(Duration::from_millis(100));
    workers.iter_mut().for_each(|it| it.send_line(&format!("LREM jobs 1 {:03900}", 0)));
    sleep(Duration::from_millis(100));
    let info = observer.ask("INFO everything");
    let bytes = info.lines().find_map(|line| line.strip_prefix("buffers_under_way_bytes:"));
    let bytes: usize = bytes.expect("it has that field").parse().expect("a number");
    assert!((500_000..1_500_000).contains(&bytes), "{bytes}");
    workers.iter_mut().for_each(|it| assert_eq!(it.hear(), ":0"));
}
