//! The times of one command, in buckets. Each power of two microseconds has eight, so a percentile is at
//! most an eighth too high.

use raftkv_protocol::redis::resp::{Version, put_bulk, put_integer, put_map};
use raftkv_util::vec_map::VecMap;
use std::time::Duration;

const STEPS: u64 = 8;
/// The last bucket begins at about a minute.
const BUCKETS: usize = 192;

/// It takes no memory until it has a time.
#[derive(Debug, Default, Clone)]
pub(super) struct Latencies(Vec<u64>);

/// Bucket `n` below `2 * STEPS` has the times from `n` up to `n + 1` microseconds.
#[inline]
fn bucket_of(micros: u64) -> usize {
    let shift = (micros | STEPS).ilog2() - STEPS.ilog2();
    ((u64::from(shift) * STEPS + (micros >> shift)) as usize).min(BUCKETS - 1)
}

/// In microseconds.
fn end_of(bucket: usize) -> u64 {
    let shift = (bucket as u64 / STEPS).saturating_sub(1);
    (bucket as u64 - shift * STEPS + 1) << shift
}

impl Latencies {
    #[inline]
    pub fn note_times(&mut self, time: Duration, count: u32) {
        if self.0.is_empty() {
            self.0 = vec![0; BUCKETS];
        }
        self.0[bucket_of(time.as_secs() * 1_000_000 + u64::from(time.subsec_micros()))] +=
            u64::from(count);
    }

    pub fn sum<'a>(all: impl Iterator<Item = &'a Latencies>) -> Self {
        let mut sums = vec![0; BUCKETS];
        for (bucket, count) in all.flat_map(|it| it.0.iter().enumerate()) {
            sums[bucket] += count;
        }
        Latencies(sums)
    }

    pub fn buckets(&self) -> &[u64] {
        &self.0
    }

    /// The counts come from other nodes, so they are capped where their sum could overflow.
    pub fn of_buckets(count_of: impl Fn(usize) -> u64) -> Self {
        Latencies(
            (0..BUCKETS).map(|bucket| count_of(bucket).min(u64::MAX / BUCKETS as u64)).collect(),
        )
    }

    pub fn count(&self) -> u64 {
        self.0.iter().sum()
    }

    /// The end of each bucket that is not empty, with the number of times up to there.
    fn cumulative(&self) -> impl Iterator<Item = (u64, u64)> {
        let filled = self.0.iter().enumerate().filter(|(_, count)| **count > 0);
        filled.scan(0, |sum, (bucket, count)| {
            *sum += count;
            Some((end_of(bucket), *sum))
        })
    }

    /// In microseconds.
    pub fn percentile(&self, percent: f64) -> u64 {
        let rank = self.count() as f64 * percent / 100.0;
        self.cumulative().find(|(_, sum)| *sum as f64 >= rank).map_or(0, |(end, _)| end)
    }

    /// As in Redis, the buckets of the reply end at the powers of two.
    pub fn put_histogram(&self, out: &mut Vec<u8>, version: Version) {
        let buckets = self.cumulative().map(|(end, sum)| (end.next_power_of_two(), sum));
        let buckets: VecMap<u64, u64> = buckets.collect();
        put_map(out, version, 2);
        put_bulk(out, b"calls");
        put_integer(out, self.count() as i64);
        put_bulk(out, b"histogram_usec");
        put_map(out, version, buckets.len());
        for (end, sum) in buckets {
            put_integer(out, end as i64);
            put_integer(out, sum as i64);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentile_is_above_its_time_by_at_most_an_eighth() {
        for micros in (0..100).chain((100..60_000_000).step_by(99_991)) {
            let mut latencies = Latencies::default();
            for time in [0, micros, 61_000_000] {
                latencies.note_times(Duration::from_micros(time), 1);
            }
            let median = latencies.percentile(50.0);
            assert!(micros < median && median <= micros + micros / 8 + 1, "{micros}: {median}");
        }
    }
}
