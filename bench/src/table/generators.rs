//! Sends the load of a row. Where another project has a generator for it, that one is used.

use super::mixed::{self, Placement};
use super::rows::{Load, Method, Row, VALUE};
use crate::Options;
use crate::load::key;
use crate::redis::{Redis, encode};
use crate::servers::{Cluster, Kind, Safety};
use raftkv_script::Script;
use raftkv_util::protobuf::put_bytes;
use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::mpsc;
use std::time::{Duration, Instant};

/// Requests in flight on the multiplexed connection.
const IN_FLIGHT: usize = 100;
/// Calls of a script that are sent at once.
const SCRIPT_PIPELINE: usize = 20;
/// h2load spreads its clients over at most this many connections.
const CONNECTIONS_MAX: usize = 16;
/// The length of one round of h2load. Calls in flight at its end do not count, which would favour the
/// faster server if there are many. So rounds with many clients are twice as long.
const GRPC_ROUND: Duration = Duration::from_secs(1);
const MIXED_ROUND: Duration = Duration::from_secs(3);
const MANY_CLIENTS: usize = 256;
/// A generator that takes longer is stopped, so that one row cannot hold up the table.
const TIMEOUT_SECONDS: f64 = 60.0;
/// Answers to the same gRPC call differ by a few bytes, with their revision. An error has no message.
const ANSWER_SHARE_MIN: f64 = 0.9;

/// What a generator reports about one round.
pub struct Sent {
    pub requests: f64,
    pub per_second: f64,
    pub mean_ms: f64,
}

pub fn send(
    row: &Row,
    cluster: &Cluster,
    leader: usize,
    options: &Options,
) -> Result<Sent, String> {
    let nodes = cluster.addresses();
    let (target, follower) = (nodes[leader], nodes[(leader + 1) % nodes.len()]);
    let scaled = |requests: u64| (requests as f64 * options.length).ceil() as u64;
    match row.load {
        Load::Mixed(load) => {
            let (is_redis, trip) = (cluster.kind == Kind::Redis, row.setup.round_trip);
            let route = |client: usize| match (load.placement, (leader + 1 + client) % nodes.len())
            {
                (Placement::Zones, node) if is_redis && node != leader => (target, trip),
                (Placement::Spread | Placement::Zones, node) if !is_redis => {
                    (nodes[node], Duration::ZERO)
                }
                _ => (target, Duration::ZERO),
            };
            let routes: Vec<_> = (0..load.clients).map(route).collect();
            let waits = is_redis && row.setup.safety == Safety::Replicated;
            let round = MIXED_ROUND.mul_f64(options.length);
            mixed::send(&routes, load, waits, options.work.value_bytes, round)
        }
        Load::Command { requests, clients, pipeline, words } => {
            let requests = scaled(requests).next_multiple_of(pipeline as u64);
            redis_benchmark(target, requests, (clients, pipeline), words, options)
        }
        Load::Script { calls, text } => script(target, scaled(calls), text),
        Load::Jobs { jobs } => bullmq(target, scaled(jobs), options),
        Load::Multiplexed { requests, at_follower } => {
            multiplexed(if at_follower { follower } else { target }, scaled(requests), options)
        }
        Load::Grpc { method, clients } => {
            h2load(target, method, clients, cluster.folder(), options)
        }
    }
}

/// Runs a program to its end, and returns what it has printed.
fn output(program: &Path, arguments: &[String], options: &Options) -> Result<String, String> {
    let seconds = (TIMEOUT_SECONDS * options.length.max(1.0)).to_string();
    // In the foreground, the program also gets the user's Ctrl-C.
    let ended = Command::new("timeout")
        .args(["--foreground", &seconds])
        .arg(program)
        .args(arguments)
        .output()
        .map_err(|error| format!("timeout (coreutils): {error}"))?;
    if ended.status.success() {
        return Ok(String::from_utf8_lossy(&ended.stdout).into_owned());
    }
    let complaint = String::from_utf8_lossy(&ended.stderr);
    let last = complaint.lines().rfind(|line| !line.trim().is_empty());
    Err(last.map_or_else(|| format!("{}: {}", program.display(), ended.status), String::from))
}

/// redis-benchmark exits with 1 at the first error reply.
fn redis_benchmark(
    target: SocketAddr,
    requests: u64,
    (clients, pipeline): (usize, usize),
    words: &[&str],
    options: &Options,
) -> Result<Sent, String> {
    let (host, port, keys) = (target.ip(), target.port(), options.work.keys);
    let flags =
        format!("-h {host} -p {port} --csv -r {keys} -n {requests} -c {clients} -P {pipeline}");
    let value = "v".repeat(options.work.value_bytes);
    let words = words.iter().map(|word| if *word == VALUE { value.as_str() } else { word });
    let arguments: Vec<String> = flags.split(' ').chain(words).map(String::from).collect();
    let said = output(&options.benchmark, &arguments, options)?;
    // The columns are the command, the rate, the mean latency, and five other latencies.
    let line = said.lines().last().unwrap_or_default();
    let column = |from_end| line.rsplit(',').nth(from_end)?.trim_matches('"').parse().ok();
    let (per_second, mean_ms) =
        column(6).zip(column(5)).ok_or(format!("redis-benchmark printed {line:?}"))?;
    Ok(Sent { requests: requests as f64, per_second, mean_ms })
}

fn script(target: SocketAddr, calls: u64, text: &str) -> Result<Sent, String> {
    let mut redis = Redis::connect(target)?;
    redis.call(&["SCRIPT".into(), "LOAD".into(), text.into()])?;
    let hash = Script::new(text.into()).hash;
    let pipeline = encode(&["EVALSHA".into(), hash.into(), "0".into()]).repeat(SCRIPT_PIPELINE);
    let (mut stream, pipelines) = (redis.sender()?, calls.div_ceil(SCRIPT_PIPELINE as u64));
    let begun = Instant::now();
    for _ in 0..pipelines {
        stream.write_all(&pipeline).map_err(|error| error.to_string())?;
        (0..SCRIPT_PIPELINE).try_for_each(|_| redis.reply().map(drop))?;
    }
    let (requests, seconds) =
        (pipelines as f64 * SCRIPT_PIPELINE as f64, begun.elapsed().as_secs_f64());
    Ok(Sent { requests, per_second: requests / seconds, mean_ms: seconds * 1e3 / pipelines as f64 })
}

fn bullmq(target: SocketAddr, jobs: u64, options: &Options) -> Result<Sent, String> {
    let program = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/bullmq_rate.py"));
    let said = output(program, &[target.to_string(), jobs.to_string()], options)?;
    let mut figures = said.split_whitespace().filter_map(|word| word.parse().ok());
    let (per_second, mean_ms) =
        figures.next().zip(figures.next()).ok_or(format!("BullMQ's driver printed {said:?}"))?;
    Ok(Sent { requests: jobs as f64, per_second, mean_ms })
}

/// Sends as libraries do that share one connection among all threads of a program: each command has its
/// own system call, and does not wait for the replies to those before it.
fn multiplexed(target: SocketAddr, requests: u64, options: &Options) -> Result<Sent, String> {
    let mut redis = Redis::connect(target)?;
    let mut stream = redis.sender()?;
    let (keys, value) = (options.work.keys, vec![b'v'; options.work.value_bytes]);
    let (replied, permits) = mpsc::channel();
    let begun = Instant::now();
    // The sum of all latencies is the sum of the times of the replies, less that of the requests.
    let sender = std::thread::spawn(move || {
        let permits = std::iter::repeat_n((), IN_FLIGHT).chain(permits);
        let mut sum = Duration::ZERO;
        for (number, ()) in (0..requests).zip(permits) {
            let key = key(fastrand::u64(..keys));
            let request = match number % 2 {
                0 => encode(&["SET".into(), key, value.clone()]),
                _ => encode(&["GET".into(), key]),
            };
            sum += begun.elapsed();
            stream.write_all(&request).map_err(|error| error.to_string())?;
        }
        Ok::<_, String>(sum)
    });
    let mut sum = Duration::ZERO;
    for _ in 0..requests {
        redis.reply()?;
        sum += begun.elapsed();
        // The sender ends before the last replies come.
        let _ = replied.send(());
    }
    let (requests, seconds) = (requests as f64, begun.elapsed().as_secs_f64());
    let waited = sum - sender.join().expect("it does not panic")?;
    let mean_ms = waited.as_secs_f64() * 1e3 / requests;
    Ok(Sent { requests, per_second: requests / seconds, mean_ms })
}

/// h2load needs far less CPU time than etcd's own client. All calls are about one key.
fn h2load(
    target: SocketAddr,
    method: Method,
    clients: usize,
    scratch: &Path,
    options: &Options,
) -> Result<Sent, String> {
    let mut message = Vec::new();
    put_bytes(&mut message, 1, &key(0));
    if method == Method::Put {
        put_bytes(&mut message, 2, &vec![b'v'; options.work.value_bytes]);
    }
    let body = scratch.join("request");
    let framed = [&[0][..], &(message.len() as u32).to_be_bytes(), &message].concat();
    std::fs::write(&body, framed).map_err(|error| format!("{}: {error}", body.display()))?;
    let connections = clients.min(CONNECTIONS_MAX);
    let round = if clients < MANY_CLIENTS { GRPC_ROUND } else { 2 * GRPC_ROUND };
    let milliseconds = round.mul_f64(options.length).as_millis().max(1);
    let call = |load: &[String]| {
        let call = [
            format!("--data={}", body.display()),
            "--header=content-type: application/grpc".to_owned(),
            "--header=te: trailers".to_owned(),
            format!("http://{target}/etcdserverpb.KV/{method:?}"),
        ];
        let said = output(Path::new("h2load"), &[load, &call].concat(), options)?;
        parse_h2load(&said).ok_or("h2load printed no figures".to_owned())
    };
    let (_, answer_bytes, _) = call(&["--requests=1".to_owned()])?;
    let (requests, bytes, mean_ms) = call(&[
        format!("--duration={milliseconds}ms"),
        format!("--clients={connections}"),
        format!("--max-concurrent-streams={}", clients / connections),
    ])?;
    // h2load counts gRPC's errors as successes, because their HTTP status is 200.
    if requests * answer_bytes == 0.0 || bytes < requests * answer_bytes * ANSWER_SHARE_MIN {
        return Err(format!("{requests} answers carry {bytes} bytes, and one has {answer_bytes}"));
    }
    Ok(Sent { requests, per_second: requests * 1e3 / milliseconds as f64, mean_ms })
}

/// The number of answers, the bytes of their bodies, and their mean latency in milliseconds.
fn parse_h2load(said: &str) -> Option<(f64, f64, f64)> {
    let before = |end: &str| said.split_once(end)?.0.rsplit([' ', '(']).next()?.parse().ok();
    let mean = said.split_once("time for request:")?.1.split_whitespace().nth(2)?;
    let mean_ms = [("us", 1e-3), ("ms", 1.0), ("s", 1e3)]
        .into_iter()
        .find_map(|(unit, factor)| Some(mean.strip_suffix(unit)?.parse::<f64>().ok()? * factor))?;
    Some((before(" succeeded")?, before(") data")?, mean_ms))
}
