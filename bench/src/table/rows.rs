//! The rows of the table, in their order.

use super::mixed::{Mixed, Placement};
use crate::servers::{Kind, Safety, Setup};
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

/// Name, clients, commands in flight for each, whether those are one batch, placement.
const MIXED: [(&str, usize, usize, bool, Placement); 6] = [
    ("leader-1", 1, 1, false, Placement::Leader),
    ("leader-64", 64, 1, false, Placement::Leader),
    ("spread-64", 64, 1, false, Placement::Spread),
    ("zones-64", 64, 1, false, Placement::Zones),
    ("shared", 1, 100, false, Placement::Spread),
    ("batches", 1, 100, true, Placement::Spread),
];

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

/// What the scripts of queue libraries spend their time on: name, calls in a round, script.
const SCRIPTS: [(&str, u64, &str); 8] = [
    ("job", 6_000, JOB),
    ("arithmetic", 400, "local s = 0 for i = 1, 50000 do s = s + i % 7 end return s"),
    (
        "tables",
        200,
        "local t, s = {}, 0 for i = 1, 10000 do table.insert(t, i) end \
         for _, v in ipairs(t) do s = s + v end return s",
    ),
    (
        "strings",
        200,
        "local n = 0 for i = 1, 3000 do \
         n = n + #string.format('%s:%d', 'job' .. i, i) + #string.sub('queue:name', 1, 5) end return n",
    ),
    (
        "cjson",
        200,
        "local t = {name = 'mail', to = {'a', 'b'}, n = 1} \
         for i = 1, 500 do t = cjson.decode(cjson.encode(t)) end return 1",
    ),
    (
        "cmsgpack",
        200,
        "local t = {name = 'mail', to = {'a', 'b'}, n = 1} \
         for i = 1, 500 do t = cmsgpack.unpack(cmsgpack.pack(t)) end return 1",
    ),
    (
        "reads",
        200,
        "for i = 1, 1000 do \
         redis.call('HGET', 'meta', 'paused') redis.call('EXISTS', 'job:' .. i) end return 1",
    ),
    (
        "writes",
        200,
        "for i = 1, 500 do \
         redis.call('HSET', 'job:' .. i, 'n', i) redis.call('DEL', 'job:' .. i) end return 1",
    ),
];
/// Takes one job through its life.
const JOB: &str = "local id = redis.call('INCR', 'q:id') local job = 'q:' .. id
    redis.call('HMSET', job, 'name', 'mail', 'data', cjson.encode({to = 'a@example.org', id = id}), 'at', 1)
    redis.call('LPUSH', 'q:wait', id)
    redis.call('XADD', 'q:events', 'MAXLEN', '~', 1000, '*', 'event', 'waiting', 'id', id)
    redis.call('RPOPLPUSH', 'q:wait', 'q:active') redis.call('SET', job .. ':lock', 'token', 'PX', 30000)
    redis.call('HINCRBY', job, 'attempts', 1) redis.call('HGETALL', job)
    redis.call('LREM', 'q:active', -1, id)
    redis.call('ZADD', 'q:done', id, id) redis.call('ZREMRANGEBYRANK', 'q:done', 0, -101)
    return redis.call('DEL', job, job .. ':lock')";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Put,
    Range,
}

#[derive(Debug, Clone, Copy)]
pub enum Load {
    Mixed(Mixed),
    /// One Redis command, sent by redis-benchmark.
    Command {
        requests: u64,
        clients: usize,
        pipeline: usize,
        words: &'static [&'static str],
    },
    /// A script that is loaded once, and then called in pipelines on one connection.
    Script {
        calls: u64,
        text: &'static str,
    },
    /// Jobs that go through BullMQ.
    Jobs {
        jobs: u64,
    },
    /// SET and GET in turns on one connection, each sent by itself.
    Multiplexed {
        requests: u64,
        at_follower: bool,
    },
    /// One method of etcd's API, called by h2load.
    Grpc {
        method: Method,
        clients: usize,
    },
}

pub struct Row {
    pub name: String,
    pub load: Load,
    /// Neighbouring rows with the same peer and setup share their servers.
    pub peer: Kind,
    pub setup: Setup,
}

/// Three nodes in three zones.
fn deployed() -> Vec<Row> {
    let round_trip = Duration::from_millis(2);
    let rows = |(prefix, safety)| {
        MIXED.map(|(name, clients, depth, is_batched, placement)| Row {
            name: format!("{prefix}-{name}"),
            load: Load::Mixed(Mixed { clients, depth, is_batched, placement, write_percent: 50 }),
            peer: Kind::Redis,
            setup: Setup { round_trip, nodes: Some(3), safety, ..Setup::default() },
        })
    };
    let mostly_reads = Row {
        name: "waitaof-zones-64-leases".to_owned(),
        load: Load::Mixed(Mixed {
            clients: 64,
            depth: 1,
            is_batched: false,
            placement: Placement::Zones,
            write_percent: 10,
        }),
        peer: Kind::Redis,
        setup: Setup {
            flags: &["--lease-reads", "all"],
            round_trip,
            nodes: Some(3),
            safety: Safety::Replicated,
        },
    };
    [("waitaof", Safety::Replicated), ("everysec", Safety::EverySecond)]
        .map(rows)
        .into_iter()
        .flatten()
        .chain([mostly_reads])
        .collect()
}

pub fn all() -> Vec<Row> {
    let redis = |name: &str, load, nodes, flags| {
        let setup = Setup { flags, nodes, ..Setup::default() };
        Row { name: name.to_owned(), load, peer: Kind::Redis, setup }
    };
    let commands = COMMANDS.map(|(name, requests, clients, pipeline, words)| {
        (name, Load::Command { requests, clients, pipeline, words })
    });
    let mut rows = deployed();
    rows.extend(SCRIPTS.map(|(name, calls, text)| {
        redis(&format!("lua-{name}"), Load::Script { calls, text }, Some(1), &[])
    }));
    for (size, nodes) in [("one", 1), ("three", 3)] {
        let row = |(name, load)| redis(&format!("{size}-{name}"), load, Some(nodes), &[]);
        rows.extend(commands.map(row));
    }
    let multiplexed = |requests, at_follower| Load::Multiplexed { requests, at_follower };
    rows.push(redis("three-bullmq", Load::Jobs { jobs: 2_000 }, Some(3), &[]));
    rows.push(redis("three-multiplexed", multiplexed(50_000, false), Some(3), &[]));
    // A replica of Redis takes no writes, so this peer is one server.
    rows.push(redis("single-set-64", commands[1].1, None, &[]));
    rows.push(redis("single-multiplexed-follower", multiplexed(20_000, true), None, &[]));
    rows.push(redis("three-get-1-lease", commands[3].1, Some(3), &["--lease-reads", "on"]));
    for milliseconds in [0, 2, 20] {
        // The election timeout is etcd's default.
        let round_trip = Duration::from_millis(milliseconds);
        let setup = Setup { flags: &["--election", "1s"], round_trip, ..Setup::default() };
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
