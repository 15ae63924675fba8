//! Connections are closed when all together have too much: those that hold most, as many as it takes.

use crate::net::ConnId;
use crate::util::sorting;
use std::cmp::Reverse;
use std::time::{Duration, Instant};

/// The least time between two log lines about it.
const TOLD_EVERY: Duration = Duration::from_secs(10);

/// A connection that may be closed, and the bytes that it makes this node hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holder {
    pub conn: ConnId,
    pub bytes: usize,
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

/// Those that hold most, as many as it takes to free `to_free` bytes.
pub fn greediest(mut holders: Vec<Holder>, to_free: usize) -> Vec<Holder> {
    sorting::sort_by_key(&mut holders, |one| Reverse(one.bytes));
    let mut freed = 0;
    let is_needed = |one: &Holder| {
        let is_needed = freed < to_free;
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

    #[test]
    fn the_clients_with_most_unread_bytes_are_closed_and_no_more_than_needed() {
        let holders: Vec<_> = [5, 90, 10, 80, 0, 20]
            .iter()
            .zip(0..)
            .map(|(bytes, slot)| Holder { conn: ConnId::for_test(slot), bytes: *bytes })
            .collect();
        let closed = |to_free| {
            greediest(holders.clone(), to_free).iter().map(|one| one.bytes).collect::<Vec<_>>()
        };
        assert_eq!(closed(90), [90]);
        assert_eq!(closed(91), [90, 80]);
        assert_eq!(closed(0), [0; 0]);
        assert_eq!(closed(1000).len(), holders.len());
    }

    #[test]
    fn the_log_says_it_once_in_a_while_and_leaves_none_out() {
        let (mut closed, start) = (ClosedCount::default(), Instant::now());
        let one = [Holder { conn: ConnId::for_test(1), bytes: 1 }];
        assert_eq!(closed.add(&[], start), None);
        assert_eq!(closed.add(&one, start), Some(1));
        assert_eq!(closed.add(&one, start + TOLD_EVERY / 2), None);
        assert_eq!(closed.add(&one, start + TOLD_EVERY), Some(2));
        assert_eq!(closed.count, 3);
    }
}
