//! `collections`: the commands that touch all elements of very large keys, under a writer. All are sent
//! to a follower.

use crate::large::{measure, print_header, under_writer};
use crate::redis::{self, Redis, Words, words};
use crate::servers::{Cluster, Kind, await_that, info};
use crate::{Options, data};
use std::net::SocketAddr;

/// In this order, each command finds its keys full. A write to a copy shows what copying on write costs.
/// The whole stream would exceed the limit of a reply.
const COMMANDS: [&str; 25] = [
    "HGETALL hash",
    "LRANGE list 0 -1",
    "SMEMBERS set",
    "ZRANGE zset 0 -1 WITHSCORES",
    "XRANGE stream - + COUNT 250000",
    "SUNIONSTORE union set small",
    "ZUNIONSTORE zunion 2 zset set",
    "SORT list ALPHA",
    "SORT list ALPHA STORE sorted",
    "COPY hash hash2",
    "HSET hash2 new 1",
    "COPY list list2",
    "RPUSH list2 new",
    "COPY set set2",
    "SADD set2 new",
    "COPY zset zset2",
    "ZADD zset2 1 new",
    "COPY stream stream2",
    "XADD stream2 * new 1",
    "LREM list 0 repeated",
    "LTRIM list2 0 0",
    "ZREMRANGEBYSCORE zset 2 +inf",
    "XTRIM stream MAXLEN 1",
    "DEL union",
    "DEL hash hash2 set set2 zset2 stream2 sorted",
];

pub fn run(options: &Options) -> Result<(), String> {
    let (count, size) = (options.elements, options.nodes.unwrap_or(3));
    let cluster = Cluster::start(Kind::Raftkv, size, &options.raftkv, &options.data)?;
    let nodes = cluster.addresses();
    let (leader, follower) = (nodes[cluster.await_writable()?], nodes[cluster.follower()?]);
    println!("{count} elements in one key of each type, {size} nodes\n");
    print_header();
    let keys: [(&str, Box<dyn Iterator<Item = Words>>); 5] = [
        ("hash", Box::new(data::hash(count))),
        ("list", Box::new(data::list(count))),
        ("set", Box::new(data::set(count).chain([words("SADD small one")]))),
        ("zset", Box::new(data::sorted_set(count))),
        ("stream", Box::new(data::stream(count))),
    ];
    for (name, commands) in keys {
        let load = || redis::load(leader, commands).map(|()| "done".to_owned());
        if !measure(&cluster, &format!("load {name}"), load) {
            return Err(format!("the {name} could not be loaded"));
        }
    }
    let write = || words("SET ready 1");
    under_writer(leader, write, || {
        let snapshot = || cluster.take_snapshot().map(|()| "done".to_owned());
        let mut results = vec![measure(&cluster, "snapshot", snapshot)];
        for line in COMMANDS {
            results.push(measure(&cluster, &format!("`{line}`"), || call(follower, line)));
        }
        results.push(measure(&cluster, "expiry of zunion", || expire(follower, "zunion")));
        !results.contains(&false)
    })
}

fn call(node: SocketAddr, line: &str) -> Result<String, String> {
    let reply = Redis::connect(node)?.call(&words(line))?;
    Ok(match reply.split_at(1) {
        ("*", count) => format!("{count} elements"),
        ("$", bytes) => format!("{bytes} bytes"),
        (_, text) => text.to_owned(),
    })
}

/// Lets a key expire, and waits until the node has removed it.
fn expire(node: SocketAddr, key: &str) -> Result<String, String> {
    let keys = || info(node, "keys").and_then(|count| count.parse::<u64>().ok());
    let before = keys().ok_or("INFO has no number of keys")?;
    if call(node, &format!("PEXPIRE {key} 10"))? != "1" {
        return Err(format!("{key} does not exist"));
    }
    await_that("the key is removed", || keys().is_some_and(|now| now < before))?;
    Ok("removed".to_owned())
}
