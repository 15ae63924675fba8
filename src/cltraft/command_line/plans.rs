//! The commands with many options: what to scan, to measure and to verify.

use super::values::{Bytes, above_zero, bytes, number};
use clap::Args;
use clap::builder::ArgPredicate;
use raftkv_kv::VALUE_BYTES_MAX;
use raftkv_util::duration::parse_duration;
use std::time::Duration;

/// The most connections of `bench`, and requests in flight on each. A node allows as many by default.
const BENCH_CLIENTS_MAX: u64 = 10_000;
const PIPELINE_MAX: u64 = 1024;
/// The highest `--rate` of `bench`, in requests a second.
const RATE_MAX: u64 = 10_000_000;
/// Each client of `verify` is a thread.
const VERIFY_CLIENTS_MAX: u64 = 256;
const VERIFY_KEYS_MAX: u64 = 10_000;

#[derive(Debug, Default, PartialEq, Eq, Args)]
pub struct Scan {
    /// only the keys that begin with it
    #[arg(value_parser = bytes(), default_value = "", hide_default_value = true)]
    pub prefix: Bytes,
    /// begin at this key
    #[arg(long, value_name = "KEY", value_parser = bytes())]
    pub start: Option<Bytes>,
    /// end before this key
    #[arg(long, value_name = "KEY", value_parser = bytes())]
    pub end: Option<Bytes>,
    /// end after N keys
    #[arg(long, value_name = "N", value_parser = above_zero)]
    pub limit: Option<u64>,
    /// leave out the values
    #[arg(long)]
    pub keys_only: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct BenchPlan {
    /// connections, all driven by one thread
    #[arg(long, value_name = "N", default_value_t = 16)]
    #[arg(value_parser = number::<usize>(1..=BENCH_CLIENTS_MAX))]
    pub clients: usize,
    /// requests in flight on each; 64 with --rate
    #[arg(long, value_name = "N", value_parser = number::<usize>(1..=PIPELINE_MAX))]
    #[arg(default_value_t = 1, default_value_if("rate", ArgPredicate::IsPresent, "64"))]
    pub pipeline: usize,
    /// measured time
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "10s")]
    pub duration: Duration,
    /// time before that
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "1s")]
    pub warmup: Duration,
    /// size of a value
    #[arg(long = "value-size", value_name = "BYTES", default_value_t = 100)]
    #[arg(value_parser = number::<usize>(0..=VALUE_BYTES_MAX as u64))]
    pub value_bytes: usize,
    /// different keys
    #[arg(long, value_name = "N", value_parser = above_zero, default_value_t = 10_000)]
    pub keys: u64,
    /// share of linearizable reads
    #[arg(long = "reads", value_name = "PERCENT", default_value_t = 0)]
    #[arg(value_parser = number::<u64>(0..=100))]
    pub reads_percent: u64,
    /// open loop: N requests a second in all, whether answers come or not
    #[arg(long, value_name = "N", value_parser = number::<u64>(1..=RATE_MAX))]
    pub rate: Option<u64>,
    /// seed for the choice of keys
    #[arg(long, value_name = "N", default_value_t = fastrand::u64(..), hide_default_value = true)]
    pub seed: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct VerifyPlan {
    /// number of clients, each with one operation in flight
    #[arg(long, value_name = "N", default_value_t = 8)]
    #[arg(value_parser = number::<usize>(1..=VERIFY_CLIENTS_MAX))]
    pub clients: usize,
    /// fewer keys find more errors
    #[arg(long, value_name = "N", default_value_t = 5)]
    #[arg(value_parser = number::<usize>(1..=VERIFY_KEYS_MAX))]
    pub keys: usize,
    /// end after this time
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub duration: Option<Duration>,
    /// seed for the operations; their times differ in each run
    #[arg(long, value_name = "N", default_value_t = fastrand::u64(..), hide_default_value = true)]
    pub seed: u64,
    /// the keys are TEXTk0.0 and so on (verify-RANDOM/); they are deleted at the end
    #[arg(long, value_name = "TEXT", hide_default_value = true)]
    #[arg(default_value_t = format!("verify-{:08x}/", fastrand::u32(..)))]
    pub prefix: String,
}
