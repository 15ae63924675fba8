//! The rows of the table, in their order.

use crate::servers::{Kind, Setup};
use std::time::Duration;

/// redis-benchmark puts a random number of twelve digits in the place of `__rand_int__`.
const KEY: &str = "key:__rand_int__";
/// This word stands for a value of `--value-bytes`.
pub const VALUE: &str = "VALUE";
/// The usual rate limiter.
const SCRIPT: &str = "local n = redis.call('incr', KEYS[1]) \
    if n == 1 then redis.call('pexpire', KEYS[1], 60000) end return n";
const SET: &[&str] = &["SET", KEY, VALUE];
const GET: &[&str] = &["GET", KEY];

/// Name, requests in a round, clients, pipeline, command.
const COMMANDS: [(&str, u64, usize, usize, &[&str]); 12] = [
    ("set-1", 2_000, 1, 1, SET),
    ("set-64", 50_000, 64, 1, SET),
    ("set-pipelined", 200_000, 64, 16, SET),
    ("get-1", 10_000, 1, 1, GET),
    ("get-64", 80_000, 64, 1, GET),
    ("get-pipelined", 500_000, 64, 16, GET),
    ("script", 30_000, 64, 1, &["EVAL", SCRIPT, "1", "n:__rand_int__"]),
    ("script-one-key", 30_000, 64, 1, &["EVAL", SCRIPT, "1", "n"]),
    ("lpush", 50_000, 64, 1, &["LPUSH", "list", VALUE]),
    ("hset", 50_000, 64, 1, &["HSET", "hash", KEY, VALUE]),
    ("zadd", 50_000, 64, 1, &["ZADD", "zset", "__rand_int__", KEY]),
    ("xadd", 50_000, 64, 1, &["XADD", "stream", "*", "field", VALUE]),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Put,
    Range,
}

#[derive(Debug, Clone, Copy)]
pub enum Load {
    /// One Redis command, sent by redis-benchmark.
    Command { requests: u64, clients: usize, pipeline: usize, words: &'static [&'static str] },
    /// SET and GET in turns on one connection, each sent by itself.
    Multiplexed { requests: u64, at_follower: bool },
    /// One method of etcd's API, called by h2load.
    Grpc { method: Method, clients: usize },
}

pub struct Row {
    pub name: String,
    pub load: Load,
    /// Neighbouring rows with the same peer and setup share their servers.
    pub peer: Kind,
    pub setup: Setup,
}

pub fn all() -> Vec<Row> {
    let redis = |name: &str, load, flags| {
        let setup = Setup { flags, ..Setup::default() };
        Row { name: name.to_owned(), load, peer: Kind::Redis, setup }
    };
    let commands = COMMANDS.map(|(name, requests, clients, pipeline, words)| {
        redis(name, Load::Command { requests, clients, pipeline, words }, &[])
    });
    let mut rows = Vec::from(commands);
    let multiplexed = |requests, at_follower| Load::Multiplexed { requests, at_follower };
    rows.push(redis("multiplexed", multiplexed(50_000, false), &[]));
    rows.push(redis("multiplexed-follower", multiplexed(20_000, true), &[]));
    let one_reader = Load::Command { requests: 10_000, clients: 1, pipeline: 1, words: GET };
    rows.push(redis("get-1-lease", one_reader, &["--lease-reads", "on"]));
    for milliseconds in [0, 2, 20] {
        // The election timeout is etcd's default.
        let round_trip = Duration::from_millis(milliseconds);
        let setup = Setup { flags: &["--election", "1s"], round_trip };
        for (name, method) in [("put", Method::Put), ("range", Method::Range)] {
            rows.extend([1, 64, 1024].map(|clients| Row {
                name: format!("{name}-{milliseconds}ms-{clients}"),
                load: Load::Grpc { method, clients },
                peer: Kind::Etcd,
                setup,
            }));
        }
    }
    rows
}
