//! The load of an application: reads and writes of five types, among a million keys.

use super::generators::Sent;
use crate::redis::{Redis, Words, encode, words};
use std::collections::VecDeque;
use std::io::Write;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Keys of each of the five types.
const KEYS_PER_TYPE: u64 = 200_000;
const TYPES: u64 = 5;

/// Where the clients are, and which nodes they use. Those of Redis always use its primary.
#[derive(Debug, Clone, Copy)]
pub enum Placement {
    /// At the leader.
    Leader,
    /// At all nodes in turn, the first at a follower. No client is delayed.
    Spread,
    /// As `Spread`, but each client is in the zone of its node. So two thirds are distant from Redis.
    Zones,
}

#[derive(Debug, Clone, Copy)]
pub struct Mixed {
    pub clients: usize,
    /// Commands in flight on each connection.
    pub depth: usize,
    pub placement: Placement,
}

/// The commands that create the keys.
pub fn fill(value_bytes: usize) -> impl Iterator<Item = Words> {
    let value = "v".repeat(value_bytes);
    (0..KEYS_PER_TYPE * TYPES).map(move |number| write(number, number, &value))
}

/// A key has the type `number % TYPES`. Collections of named members do not grow beyond eight.
fn write(number: u64, random: u64, value: &str) -> Words {
    let member = random % 8;
    words(&match number % TYPES {
        0 => format!("SET key:{number:012} {value}"),
        1 => format!("HSET key:{number:012} field:{member} {random:016}"),
        2 => format!("LPUSH key:{number:012} {random:016}"),
        3 => format!("SADD key:{number:012} member:{member}"),
        _ => format!("ZADD key:{number:012} {random} member:{member}"),
    })
}

fn read(number: u64) -> Words {
    words(&match number % TYPES {
        0 => format!("GET key:{number:012}"),
        1 => format!("HGETALL key:{number:012}"),
        2 => format!("LRANGE key:{number:012} 0 9"),
        3 => format!("SMEMBERS key:{number:012}"),
        _ => format!("ZRANGE key:{number:012} 0 9"),
    })
}

/// One client for each target. With `waits`, a write counts when Redis and a replica have synced it.
pub fn send(
    targets: &[SocketAddr],
    depth: usize,
    waits: bool,
    value_bytes: usize,
    round: Duration,
) -> Result<Sent, String> {
    let value = "v".repeat(value_bytes);
    let connections = targets.iter().map(|target| Redis::connect(*target));
    let connections = connections.collect::<Result<Vec<_>, _>>()?;
    // A replica answers the question of `WAITAOF` before it has synced, and reports again a second
    // later. The questions of other clients end that wait early. A lone client has to ask twice.
    let waits: &[&str] = match (waits, targets.len()) {
        (false, _) => &[],
        (true, 1) => &["WAIT 1 0", "WAITAOF 1 1 0"],
        (true, _) => &["WAITAOF 1 1 0"],
    };
    let until = Instant::now() + round;
    let results = std::thread::scope(|scope| {
        let value = value.as_str();
        let start = |redis| scope.spawn(move || client(redis, depth, waits, value, until));
        let clients: Vec<_> = connections.into_iter().map(start).collect();
        let results = clients.into_iter().map(|client| client.join().expect("it does not panic"));
        results.collect::<Result<Vec<_>, _>>()
    })?;
    let requests = results.iter().map(|(requests, _)| *requests).sum::<u64>() as f64;
    let waited: Duration = results.iter().map(|(_, waited)| *waited).sum();
    let per_second = requests / round.as_secs_f64();
    Ok(Sent { requests, per_second, mean_ms: waited.as_secs_f64() * 1e3 / requests })
}

/// Returns the number of the requests that were answered in time, and the sum of their latencies.
fn client(
    mut redis: Redis,
    depth: usize,
    waits: &[&str],
    value: &str,
    until: Instant,
) -> Result<(u64, Duration), String> {
    let mut stream = redis.sender()?;
    let wait: Vec<u8> = waits.iter().flat_map(|line| encode(&words(line))).collect();
    let (mut in_flight, mut requests, mut waited) = (VecDeque::new(), 0, Duration::ZERO);
    loop {
        while in_flight.len() < depth && Instant::now() < until {
            let (number, is_write) = (fastrand::u64(..KEYS_PER_TYPE * TYPES), fastrand::bool());
            let mut request = encode(&match is_write {
                true => write(number, fastrand::u64(..1 << 32), value),
                false => read(number),
            });
            if is_write {
                request.extend_from_slice(&wait);
            }
            in_flight.push_back((Instant::now(), 1 + usize::from(is_write) * waits.len()));
            stream.write_all(&request).map_err(|error| error.to_string())?;
        }
        let Some((sent, replies)) = in_flight.pop_front() else { return Ok((requests, waited)) };
        (0..replies).try_for_each(|_| redis.reply().map(drop))?;
        if Instant::now() < until {
            (requests, waited) = (requests + 1, waited + sent.elapsed());
        }
    }
}
