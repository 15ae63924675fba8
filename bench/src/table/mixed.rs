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
    /// They are sent together, so one wait covers all their writes. Otherwise each write has its own.
    pub is_batched: bool,
    pub placement: Placement,
    pub write_percent: u8,
}

/// Where a client connects, and the round trip that it adds to each request. It sleeps for that time,
/// because a forwarder would take CPU time from the servers.
pub type Route = (SocketAddr, Duration);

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

/// One client for each route. With `waits`, a write counts when Redis and a replica have synced it.
pub fn send(
    routes: &[Route],
    load: Mixed,
    waits: bool,
    value_bytes: usize,
    round: Duration,
) -> Result<Sent, String> {
    let connections = routes.iter().map(|(target, trip)| Ok((Redis::connect(*target)?, *trip)));
    let connections = connections.collect::<Result<Vec<_>, String>>()?;
    // A replica composes its answer to `WAITAOF` before it syncs, and reports again a second later. The
    // questions of other clients end that wait early. A lone client has to ask twice.
    let waits: &[&str] = match (waits, routes.len()) {
        (false, _) => &[],
        (true, 1) => &["WAIT 1 0", "WAITAOF 1 1 0"],
        (true, _) => &["WAITAOF 1 1 0"],
    };
    let (batch, depth) = if load.is_batched { (load.depth, 1) } else { (1, load.depth) };
    let (value, until) = ("v".repeat(value_bytes), Instant::now() + round);
    let plan = &Plan { batch, depth, waits, value, until, write_percent: load.write_percent };
    let results = std::thread::scope(|scope| {
        let start = |(redis, trip)| scope.spawn(move || plan.run(redis, trip));
        let clients: Vec<_> = connections.into_iter().map(start).collect();
        let results = clients.into_iter().map(|client| client.join().expect("it does not panic"));
        results.collect::<Result<Vec<_>, _>>()
    })?;
    let batches = results.iter().map(|(batches, _)| *batches).sum::<u64>() as f64;
    let waited: Duration = results.iter().map(|(_, waited)| *waited).sum();
    let requests = batches * batch as f64;
    let per_second = requests / round.as_secs_f64();
    Ok(Sent { requests, per_second, mean_ms: waited.as_secs_f64() * 1e3 / batches })
}

/// What each client does.
struct Plan {
    /// Requests that are sent together, and how many such batches are in flight.
    batch: usize,
    depth: usize,
    /// These commands follow a batch that writes.
    waits: &'static [&'static str],
    value: String,
    until: Instant,
    write_percent: u8,
}

impl Plan {
    fn next_batch(&self) -> Vec<Words> {
        let (mut commands, mut has_write) = (Vec::new(), false);
        for _ in 0..self.batch {
            let number = fastrand::u64(..KEYS_PER_TYPE * TYPES);
            let is_write = fastrand::u8(..100) < self.write_percent;
            has_write |= is_write;
            commands.push(match is_write {
                true => write(number, fastrand::u64(..1 << 32), &self.value),
                false => read(number),
            });
        }
        commands.extend(self.waits.iter().filter(|_| has_write).map(|line| words(line)));
        commands
    }

    /// Returns the number of the batches that were answered in time, and the sum of their latencies.
    fn run(&self, mut redis: Redis, round_trip: Duration) -> Result<(u64, Duration), String> {
        let mut stream = redis.sender()?;
        let (mut in_flight, mut batches, mut waited) = (VecDeque::new(), 0, Duration::ZERO);
        loop {
            while in_flight.len() < self.depth && Instant::now() < self.until {
                let commands = self.next_batch();
                let bytes: Vec<u8> = commands.iter().flat_map(|words| encode(words)).collect();
                in_flight.push_back((Instant::now(), commands.len()));
                std::thread::sleep(round_trip);
                stream.write_all(&bytes).map_err(|error| error.to_string())?;
            }
            let Some((sent, replies)) = in_flight.pop_front() else { return Ok((batches, waited)) };
            (0..replies).try_for_each(|_| redis.reply().map(drop))?;
            if Instant::now() < self.until {
                (batches, waited) = (batches + 1, waited + sent.elapsed());
            }
        }
    }
}
