//! Load delays a request, and never refuses it.

use crate::support::processes::{Cluster, sleep, unix_time};
use crate::support::resp::Resp;
use std::time::Duration;

fn send_many(client: &mut Resp, count: usize, line: impl Fn(usize) -> String) -> Vec<String> {
    let lines: Vec<String> = (0..count).map(line).collect();
    client.pipeline(&Vec::from_iter(lines.iter().map(String::as_str)))
}

#[test]
fn small_builders_share_a_commit_whatever_they_might_have_built() {
    let cluster = Cluster::start(3, &["--election", "2s", "--store-bytes-max", "4MiB"]);
    let follower = (cluster.await_voters(&[0, 1, 2]) + 1) % 3;
    let mut client = Resp::connect(&cluster, follower);
    send_many(&mut client, 2000, |it| format!("ZADD large {it} {it:0200}"));
    client.expect(&[("ZADD small 1 a 2 b", ":2"), ("MSET name:a A name:b B", "+OK")]);
    cluster.set_latency(Duration::from_millis(50));
    let began = unix_time();
    let replies = send_many(&mut client, 200, |it| match it % 5 {
        0 => format!("SORT small ALPHA GET name:* STORE sorted{it}"),
        1 => format!("COPY sorted{} copy{it}", it - 1),
        2 => format!("ZADD small {it} a"),
        3 => format!("ZDIFFSTORE rest{it} 2 small large"),
        _ => format!("ZRANGESTORE top{it} large 0 1"),
    });
    assert!(unix_time() - began < Duration::from_millis(400), "{:?}", unix_time() - began);
    assert_eq!(replies, [":2", ":1", ":0", ":2", ":2"].repeat(40));
    // A script builds on the results that the leader has tried.
    let script = "EVAL return(redis.call('lrange','last',0,-1)) 0";
    let replies = client.pipeline(&["SORT small ALPHA DESC GET name:* STORE last", script]);
    assert_eq!(replies, [":2", "[B A]"]);
}

#[test]
fn writes_and_scripts_wait_behind_a_large_builder_while_the_commit_is_slow() {
    let cluster = Cluster::start(3, &["--election", "8s", "--request-timeout", "1s"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let [mut builder, mut writer, mut worker] = [(); 3].map(|()| Resp::connect(&cluster, leader));
    builder.expect(&[("SETBIT bits 16000000 1", ":0")]);
    let followers = [1, 2].map(|it| (leader + it) % 3);
    followers.iter().for_each(|it| cluster.pause(*it));
    builder.send_line("BITOP NOT other bits");
    sleep(Duration::from_millis(100));
    writer.send_line("SET visits 1");
    worker.send(&["EVAL", "return redis.call('incr', 'jobs')", "0"]);
    sleep(Duration::from_secs(4));
    followers.iter().for_each(|it| cluster.resume(*it));
    assert_eq!([builder.hear(), writer.hear(), worker.hear()], [":2000001", "+OK", ":1"]);
}

#[test]
fn a_full_cache_takes_bursts_of_writes_and_scripts() {
    let flags = ["--maxmemory", "2MiB", "--maxmemory-policy", "allkeys-lru"];
    let cluster = Cluster::start(3, &flags);
    cluster.await_voters(&[0, 1, 2]);
    for node in 0..3 {
        let replies = send_many(&mut Resp::connect(&cluster, node), 60, |it| match it % 2 {
            0 => format!("SETRANGE a{node}:{it} 199999 x"),
            _ => format!("EVAL return(redis.call('setrange',KEYS[1],199999,'x')) 1 b{node}:{it}"),
        });
        assert_eq!(replies, [":200000"; 60]);
    }
}

#[test]
fn a_full_store_takes_the_writes_for_which_their_pipeline_has_made_space() {
    let cluster = Cluster::start(3, &["--store-bytes-max", "64KiB"]);
    cluster.await_voters(&[0, 1, 2]);
    let set = format!("SET k {}", "v".repeat(70_000));
    Resp::connect(&cluster, 0).expect(&[(&set, "+OK")]);
    for node in 0..3 {
        let lines = ["EXISTS k", "DEL k", &set, "DEL k", &set, "DEL none", "SET other 1"];
        let replies = Resp::connect(&cluster, node).pipeline(&lines);
        assert_eq!(replies[..6], [":1", ":1", "+OK", ":1", "+OK", ":0"]);
        assert!(replies[6].starts_with("-OOM"), "{replies:?}");
    }
}

#[test]
fn scripts_make_and_use_space_in_a_full_store_as_commands_do() {
    let cluster = Cluster::start(3, &["--store-bytes-max", "64KiB"]);
    cluster.await_voters(&[0, 1, 2]);
    let set = format!("SET k {}", "v".repeat(70_000));
    let script_set = format!("EVAL return(redis.call('set','k',ARGV[1])) 0 {}", "v".repeat(70_000));
    let script_del = "EVAL return(redis.call('del',ARGV[1])) 0";
    Resp::connect(&cluster, 0).expect(&[(&set, "+OK")]);
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        for del in ["DEL", script_del] {
            for set in [&set, &script_set] {
                let replies = client.pipeline(&[&format!("{del} k"), set, "EXISTS k"]);
                assert_eq!(replies, [":1", "+OK", ":1"], "{del}, {} at {node}", &set[..4]);
                let replies =
                    client.pipeline(&[&format!("{del} none"), &set.replace('k', "other")]);
                assert!(replies[1].starts_with("-OOM"), "{replies:?}");
            }
        }
    }
}

#[test]
fn a_waiting_worker_gets_its_job_although_estimates_fill_the_store() {
    let cluster = Cluster::start(3, &["--store-bytes-max", "2MiB"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let mut workers: Vec<_> = (0..9).map(|it| Resp::connect(&cluster, it % 3)).collect();
    workers.iter_mut().for_each(|it| it.send_line("BRPOPLPUSH jobs active 0"));
    sleep(Duration::from_millis(100));
    let transaction = ["MULTI", "SETBIT seen 9000000 1", "LPUSH jobs job", "EXEC"];
    Resp::connect(&cluster, leader).pipeline(&transaction.repeat(9));
    workers.iter_mut().for_each(|it| assert_eq!(it.hear(), "job"));
}
