//! The commands with many options: what to scan, to measure and to verify.

use super::typed::Given;
use crate::kv::VALUE_BYTES_MAX;
use std::time::Duration;

/// The most connections of `bench`, and requests in flight on each. A node allows as many by default.
const BENCH_CLIENTS_MAX: u64 = 10_000;
const PIPELINE_MAX: u64 = 1024;
/// The highest `--rate` of `bench`, in requests a second.
const RATE_MAX: u64 = 10_000_000;
/// Each client of `verify` is a thread.
const VERIFY_CLIENTS_MAX: u64 = 256;
const VERIFY_KEYS_MAX: u64 = 10_000;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Scan {
    pub prefix: Vec<u8>,
    /// The first key.
    pub start: Option<Vec<u8>>,
    /// The scan ends before this key.
    pub end: Option<Vec<u8>>,
    pub limit: Option<u64>,
    pub keys_only: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BenchPlan {
    /// Connections.
    pub clients: usize,
    /// Requests in flight on each connection.
    pub pipeline: usize,
    pub duration: Duration,
    /// Not measured.
    pub warmup: Duration,
    pub value_bytes: usize,
    /// Number of different keys.
    pub keys: u64,
    /// Share of reads. The other requests are writes.
    pub reads_percent: u64,
    /// Requests a second, however long answers take. `None`: a closed loop.
    pub rate: Option<u64>,
    pub seed: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VerifyPlan {
    pub clients: usize,
    pub keys: usize,
    /// `None`: until a signal comes.
    pub duration: Option<Duration>,
    pub seed: u64,
    pub prefix: String,
}

pub(super) fn scan(words: &[Vec<u8>], given: &Given) -> Result<Scan, String> {
    Ok(Scan {
        prefix: words.first().cloned().unwrap_or_default(),
        start: given.bytes("start").map(<[u8]>::to_vec),
        end: given.bytes("end").map(<[u8]>::to_vec),
        limit: given.number("limit", 1..=u64::MAX)?,
        keys_only: given.has("keys-only"),
    })
}

pub(super) fn bench(given: &Given) -> Result<BenchPlan, String> {
    let number =
        |name, range, default| Ok::<_, String>(given.number(name, range)?.unwrap_or(default));
    Ok(BenchPlan {
        clients: number("clients", 1..=BENCH_CLIENTS_MAX, 16)? as usize,
        // In an open loop, this is only a limit that it should not reach.
        pipeline: number("pipeline", 1..=PIPELINE_MAX, if given.has("rate") { 64 } else { 1 })?
            as usize,
        duration: given.duration("duration")?.unwrap_or(Duration::from_secs(10)),
        warmup: given.duration("warmup")?.unwrap_or(Duration::from_secs(1)),
        value_bytes: number("value-size", 0..=VALUE_BYTES_MAX as u64, 100)? as usize,
        keys: number("keys", 1..=u64::MAX, 10_000)?,
        reads_percent: number("reads", 0..=100, 0)?,
        rate: given.number("rate", 1..=RATE_MAX)?,
        seed: number("seed", 0..=u64::MAX, fastrand::u64(..))?,
    })
}

pub(super) fn verify(given: &Given) -> Result<VerifyPlan, String> {
    let number =
        |name, range, default| Ok::<_, String>(given.number(name, range)?.unwrap_or(default));
    let seed = number("seed", 0..=u64::MAX, fastrand::u64(..))?;
    Ok(VerifyPlan {
        clients: number("clients", 1..=VERIFY_CLIENTS_MAX, 8)? as usize,
        keys: number("keys", 1..=VERIFY_KEYS_MAX, 5)? as usize,
        // Without an option, it runs until a signal comes.
        duration: given.duration("duration")?,
        seed,
        prefix: match given.text("prefix") {
            Some(prefix) => prefix.to_owned(),
            None => format!("verify-{:08x}/", fastrand::u32(..)),
        },
    })
}
