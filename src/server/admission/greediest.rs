//! Connections are closed when all together have too much: those that hold most, as many as it takes.
//!
//! Closing cannot free everything, for example not the buffers of members. Connections that hold little
//! do not pay for that: they are closed only as far as they themselves take half of the limit.

use raftkv_net::ConnId;
use raftkv_util::sorting;
use std::cmp::Reverse;
use std::time::{Duration, Instant};

/// The least time between two log lines about it.
const TOLD_EVERY: Duration = Duration::from_secs(10);
/// A connection with no more bytes holds little.
pub const MODEST_BYTES: usize = 64 * 1024;
/// When connections are closed, this part of the limit becomes free, so that it does not happen for each
/// reply.
pub const FREED_PART: usize = 16;

/// A connection that may be closed, and the bytes that it makes this node hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holder {
    pub conn: ConnId,
    pub bytes: usize,
    /// Its client would never learn what it has removed, so it is closed only to save the process.
    pub is_spared: bool,
}

/// How many connections were closed for one reason.
#[derive(Debug, Default)]
pub struct ClosedCount {
    pub count: u64,
    /// When the last log line was written, and their number then.
    told: Option<(Instant, u64)>,
}

impl ClosedCount {
    /// Counts these connections. If a log line is due, returns the number of those since the last line.
    pub fn add(&mut self, holders: &[Holder], now: Instant) -> Option<u64> {
        self.count += holders.len() as u64;
        let is_due = |(at, _)| now.saturating_duration_since(at) >= TOLD_EVERY;
        if holders.is_empty() || !self.told.is_none_or(is_due) {
            return None;
        }
        let before = self.told.replace((now, self.count)).map_or(0, |(_, count)| count);
        Some(self.count - before)
    }
}

/// Those that hold most, as many as it takes to free `to_free` bytes of the limit `max`.
pub fn greediest(mut holders: Vec<Holder>, to_free: usize, max: usize) -> Vec<Holder> {
    sorting::sort_by_key(&mut holders, |one| Reverse(one.bytes));
    let (all, mut freed) = (sum(&holders), 0);
    let is_needed = |one: &Holder| {
        let is_needed = freed < to_free && (one.bytes > MODEST_BYTES || all - freed > max / 2);
        freed += one.bytes;
        is_needed
    };
    holders.into_iter().take_while(is_needed).collect()
}

pub fn sum(holders: &[Holder]) -> usize {
    holders.iter().map(|one| one.bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn holder(kib: usize) -> Holder {
        Holder { conn: ConnId::for_test(kib as u32), bytes: kib << 10, is_spared: false }
    }

    #[test]
    fn the_greediest_are_closed_and_modest_ones_only_for_their_own_bytes() {
        let closed = |to_free_kib: usize, max_kib: usize| {
            let holders = [5, 90, 10, 80, 0, 20].map(holder).to_vec();
            let chosen = greediest(holders, to_free_kib << 10, max_kib << 10);
            Vec::from_iter(chosen.iter().map(|one| one.bytes >> 10))
        };
        assert_eq!(closed(0, 100), [0; 0]);
        assert_eq!(closed(90, 100), [90]);
        assert_eq!(closed(91, 100), [90, 80]);
        assert_eq!(closed(1000, 70), [90, 80]);
        assert_eq!(closed(1000, 20), [90, 80, 20, 10]);
        assert_eq!(closed(171, 20), [90, 80, 20]);
    }

    #[test]
    fn the_log_says_it_once_in_a_while_and_leaves_none_out() {
        let (mut closed, start) = (ClosedCount::default(), Instant::now());
        let one = [holder(1)];
        assert_eq!(closed.add(&[], start), None);
        assert_eq!(closed.add(&one, start), Some(1));
        assert_eq!(closed.add(&one, start + TOLD_EVERY / 2), None);
        assert_eq!(closed.add(&one, start + TOLD_EVERY), Some(2));
        assert_eq!(closed.count, 3);
    }
}
