//! The length of the turns of raftkv's loops, from the nodes' own histograms.

use crate::servers::metrics;
use std::net::SocketAddr;

/// No turn should take longer.
pub const TURN_SECONDS_MAX: f64 = 0.05;

/// The histogram of one node: the number of turns up to each bound, in seconds. The last bound is
/// infinite.
#[derive(Debug, Clone)]
struct Buckets(Vec<(f64, u64)>);

/// The histograms of all nodes, from their start until now.
#[derive(Debug, Clone)]
pub struct Turns(Vec<Buckets>);

impl Turns {
    pub fn of(nodes: &[SocketAddr]) -> Self {
        Self::from_metric(nodes, "raftkv_loop_turn_seconds")
    }

    /// The same without the time in which the turns waited for the disk.
    pub fn unsynced(nodes: &[SocketAddr]) -> Self {
        Self::from_metric(nodes, "raftkv_loop_turn_unsynced_seconds")
    }

    fn from_metric(nodes: &[SocketAddr], name: &str) -> Self {
        Turns(nodes.iter().map(|node| Buckets::parse(&metrics(*node), name)).collect())
    }

    /// One histogram for all nodes. It is empty if one of them has not answered.
    pub fn merged(self) -> Self {
        let add = |sum: Buckets, next: Buckets| {
            Buckets(sum.0.iter().zip(next.0).map(|(sum, next)| (sum.0, sum.1 + next.1)).collect())
        };
        Turns(self.0.into_iter().reduce(add).into_iter().collect())
    }

    /// For each node: how many turns since `before` were too long, and an upper bound for the longest.
    pub fn since(&self, before: &Turns) -> String {
        let nodes = self.0.iter().zip(&before.0).map(|(now, before)| now.since(before));
        nodes.collect::<Vec<String>>().join(", ")
    }
}

impl Buckets {
    fn parse(said: &str, name: &str) -> Self {
        let bucket = |line: &str| {
            let rest = line.strip_prefix(name)?.strip_prefix("_bucket{le=\"")?;
            let (bound, count) = rest.split_once("\"} ")?;
            let bound = if bound == "+Inf" { f64::INFINITY } else { bound.parse().ok()? };
            Some((bound, count.trim().parse().ok()?))
        };
        Buckets(said.lines().filter_map(bucket).collect())
    }

    fn since(&self, before: &Buckets) -> String {
        let grown: Vec<(f64, u64)> =
            self.0.iter().zip(&before.0).map(|(now, old)| (now.0, now.1 - old.1)).collect();
        let Some((_, all)) = grown.last().copied() else { return "unknown".to_string() };
        let longest =
            grown.iter().find(|(_, count)| *count == all).map_or(0.0, |(bound, _)| *bound);
        let short = grown.iter().filter(|(bound, _)| *bound <= TURN_SECONDS_MAX).map(|(_, n)| *n);
        let long = all - short.max().unwrap_or(0);
        format!("<={:.0} ms ({long} of {all} too long)", longest * 1e3)
    }
}
