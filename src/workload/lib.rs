//! The load generator of `cltraft bench`, and of the comparisons in `bench/`.
//!
//! One thread drives many connections, in the same way for every kind of server.
//!
//! In a *closed loop*, each connection has up to `pipeline` requests under way, and sends the next ones
//! when all of them are answered.
//!
//! In an *open loop*, requests are due at a fixed rate, whatever the server does, and their latency
//! counts from that moment. So if a server stops for a second, all requests show it that were due in
//! that second. A closed loop would leave them out, and look good ("coordinated omission").

mod connection;
mod driver;
pub mod resp;
mod schedule;

pub use driver::{drive, fill};

use hdrhistogram::Histogram;
use raftkv_net::tls::TlsCredentials;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Counts latencies between a microsecond and a minute.
const LATENCY_US_MAX: u64 = 60_000_000;
/// Different errors that are counted separately. So a server's messages cannot fill the memory.
const ERRORS_MAX: usize = 32;

/// The protocol of a server. The oldest request is answered first.
pub trait Wire {
    /// Writes the client's first message.
    fn greet(&mut self, _out: &mut Vec<u8>) {}

    /// Whether the server has answered the greeting, so that requests can be sent.
    fn is_ready(&self) -> bool {
        true
    }

    fn put(&mut self, key: &[u8], value: &[u8], out: &mut Vec<u8>);

    /// The strictest read of the server.
    fn get(&mut self, key: &[u8], out: &mut Vec<u8>);

    /// Reads the next message in `inbox`. Writes what the client must answer to `out`.
    fn receive(&mut self, inbox: &[u8], out: &mut Vec<u8>) -> Result<Received, String>;
}

/// The next message on a connection.
#[derive(Debug, PartialEq, Eq)]
pub enum Received {
    /// It is incomplete.
    NeedMore,
    /// This many bytes answer no request, such as a greeting.
    Passed(usize),
    /// The answer to the oldest request.
    Answer { consumed: usize, result: Result<(), String> },
}

#[derive(Debug, Clone)]
pub struct Work {
    /// Connections.
    pub clients: usize,
    /// Requests under way on each connection.
    pub pipeline: usize,
    /// How many different keys there are, and the key of each number.
    pub keys: u64,
    pub key: fn(u64) -> Vec<u8>,
    pub value_bytes: usize,
    /// Share of reads. The other requests are writes.
    pub reads_percent: u64,
    /// Requests a second in all. `None`: a closed loop.
    pub rate: Option<f64>,
    /// Not measured.
    pub warmup: Duration,
    pub duration: Duration,
    /// How long after the end answers still count for their latency. Later ones are errors. Zero: what
    /// is under way at the end does not count at all.
    pub drain: Duration,
    /// After this time without an answer, a connection is closed, and its requests have failed.
    pub timeout: Option<Duration>,
    /// `None`: without TLS.
    pub tls: Option<LoadTls>,
    pub seed: u64,
}

#[derive(Debug, Clone)]
pub struct LoadTls {
    pub credentials: Arc<TlsCredentials>,
    /// For each address, the name that the server's certificate must have.
    pub names: Vec<String>,
}

/// Follows a load while it runs.
pub trait Watcher {
    fn measuring_begins(&mut self) {}

    fn measuring_ends(&mut self) {}

    /// Called many times a second with the latest results. The load ends when it returns false.
    fn goes_on(&mut self, _recent: &mut Recent) -> bool {
        true
    }
}

/// A request of an open loop.
#[derive(Debug, Clone, Copy)]
pub struct Timed {
    /// When it was due.
    pub begun: Instant,
    pub took: Duration,
}

/// The outcome of the requests that were due while it was measured.
#[derive(Debug)]
pub struct Measured {
    pub seconds: f64,
    /// Valid answers that came while it was measured.
    pub operations: u64,
    /// In microseconds.
    pub reads: Histogram<u64>,
    pub writes: Histogram<u64>,
    /// Every request of an open loop. The one that was answered first stands first.
    pub each: Vec<Timed>,
    /// Errors by their text.
    pub errors: BTreeMap<String, u64>,
    /// Requests that were due, but found no free connection in time.
    pub unsent: u64,
    /// The longest time without a valid answer.
    pub longest_gap: Duration,
}

/// Results since the watcher last took them.
#[derive(Debug)]
pub struct Recent {
    /// In microseconds.
    pub latency: Histogram<u64>,
    pub errors: u64,
}

impl Default for Recent {
    fn default() -> Self {
        Recent { latency: new_histogram(), errors: 0 }
    }
}

impl Measured {
    fn new() -> Self {
        Measured {
            seconds: 0.0,
            operations: 0,
            reads: new_histogram(),
            writes: new_histogram(),
            each: Vec::new(),
            errors: BTreeMap::new(),
            unsent: 0,
            longest_gap: Duration::ZERO,
        }
    }

    /// Of reads and writes, in microseconds.
    pub fn latency(&self) -> Histogram<u64> {
        let mut all = self.reads.clone();
        all.add(&self.writes).expect("both have the same bounds");
        all
    }

    pub fn per_second(&self) -> f64 {
        if self.seconds > 0.0 { self.operations as f64 / self.seconds } else { 0.0 }
    }

    pub fn errors_in_all(&self) -> u64 {
        self.errors.values().sum()
    }

    fn error(&mut self, what: &str) {
        let is_known = self.errors.contains_key(what) || self.errors.len() < ERRORS_MAX;
        let what = if is_known { what } else { "other" };
        *self.errors.entry(what.to_owned()).or_default() += 1;
    }
}

fn new_histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, LATENCY_US_MAX, 3).expect("the bounds are sound")
}

fn microseconds(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX).max(1)
}
