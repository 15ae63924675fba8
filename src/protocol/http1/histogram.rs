//! Counts values in buckets without allocating: a few numbers for each turn of the loop, read when
//! somebody asks.

use super::exposition::{Buckets, Decimal};
use std::time::Duration;

pub const BUCKETS: usize = 16;

/// From the sync of a fast disk to a pause that makes a leader step down.
pub const SECONDS: [Decimal; BUCKETS] = micros([
    100, 250, 500, 1000, 2500, 5000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 5_000_000, 10_000_000,
]);
pub const ENTRIES: [Decimal; BUCKETS] = powers_of_two(1);
pub const BYTES: [Decimal; BUCKETS] = powers_of_two(64);

/// The buckets of etcd's histograms. Its alerts interpolate between them, and sums over a mixed fleet
/// need equal bounds.
pub const ETCD_DISK_SECONDS: [Decimal; 14] = doubling_micros(1000);
pub const ETCD_ROUND_TRIP_SECONDS: [Decimal; 16] = doubling_micros(100);
pub const GRPC_SECONDS: [Decimal; 11] = micros([
    5000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000, 5_000_000,
    10_000_000,
]);

const fn doubling_micros<const N: usize>(first: u64) -> [Decimal; N] {
    let mut values = [0; N];
    let mut at = 0;
    while at < N {
        values[at] = first << at;
        at += 1;
    }
    micros(values)
}

const fn micros<const N: usize>(values: [u64; N]) -> [Decimal; N] {
    let mut bounds = [Decimal::whole(0); N];
    let mut at = 0;
    while at < N {
        bounds[at] = Decimal::seconds(Duration::from_micros(values[at]));
        at += 1;
    }
    bounds
}

const fn powers_of_two(first: u64) -> [Decimal; BUCKETS] {
    let mut bounds = [Decimal::whole(0); BUCKETS];
    let mut at = 0;
    while at < BUCKETS {
        bounds[at] = Decimal::whole(first << at);
        at += 1;
    }
    bounds
}

#[derive(Debug)]
pub struct Histogram {
    bounds: &'static [Decimal],
    /// Values up to each bound that are above the one before.
    counts: [u64; BUCKETS],
    count: u64,
    sum: Decimal,
}

impl Histogram {
    pub const fn new(bounds: &'static [Decimal; BUCKETS]) -> Self {
        Self::with_bounds(bounds)
    }

    /// A histogram with up to [`BUCKETS`] bounds.
    pub const fn with_bounds(bounds: &'static [Decimal]) -> Self {
        assert!(bounds.len() <= BUCKETS);
        Histogram { bounds, counts: [0; BUCKETS], count: 0, sum: Decimal::whole(0) }
    }

    pub fn observe(&mut self, value: Decimal) {
        self.observe_times(value, 1);
    }

    #[inline]
    pub fn observe_times(&mut self, value: Decimal, count: u32) {
        if let Some(at) = self.bounds.iter().position(|bound| value <= *bound) {
            self.counts[at] += u64::from(count);
        }
        self.count += u64::from(count);
        self.sum += value.times(count);
    }

    pub fn buckets(&self) -> Buckets<'_> {
        Buckets { bounds: self.bounds, counts: &self.counts, count: self.count, sum: self.sum }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_counts_up_to_the_first_bound_that_is_not_below_it() {
        let mut histogram = Histogram::new(&ENTRIES);
        let thousandths = |count| Decimal::seconds(Duration::from_millis(count));
        for value in [0, 1000, 1500, 2000, 32_768_000, 32_769_000].map(thousandths) {
            histogram.observe(value);
        }
        assert_eq!(histogram.counts[..2], [2, 2]);
        assert_eq!(histogram.counts[BUCKETS - 1], 1);
        assert_eq!(histogram.counts.iter().sum::<u64>(), 5, "one is above all bounds");
        assert_eq!((histogram.count, histogram.sum), (6, thousandths(65_541_500)));
    }

    #[test]
    fn bounds_ascend() {
        for bounds in [SECONDS, ENTRIES, BYTES] {
            assert!(bounds.is_sorted_by(|one, next| one < next), "{bounds:?}");
        }
        assert_eq!(ENTRIES[BUCKETS - 1], Decimal::whole(32_768));
        assert_eq!(BYTES[BUCKETS - 1], Decimal::whole(2_097_152));
    }
}
