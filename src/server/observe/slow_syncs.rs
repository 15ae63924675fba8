//! Tells an operator who has not chosen an `appendfsync` what the syncs of this disk cost. Redis's
//! default waits for none, so a node in its place may seem slow for no reason.

use std::time::Duration;

/// The syncs of the log are judged in series of this many, so a node with few writes says nothing.
const SERIES_SYNCS: u32 = 1000;
/// At this mean, a lone client gets less than a tenth of the rate that it has without syncs.
const SLOW_SYNC: Duration = Duration::from_millis(1);

#[derive(Debug, Default)]
pub(super) struct SlowSyncs {
    count: u32,
    total: Duration,
    /// The mean of the last series, if that was slow.
    slow_mean: Option<Duration>,
    is_told: bool,
}

impl SlowSyncs {
    pub fn observe(&mut self, took: Duration) {
        self.count += 1;
        self.total += took;
        if self.count == SERIES_SYNCS {
            self.slow_mean = Some(self.total / SERIES_SYNCS).filter(|mean| *mean >= SLOW_SYNC);
            (self.count, self.total) = (0, Duration::ZERO);
        }
    }

    /// The line for the log, at most once.
    pub fn take_advice(&mut self) -> Option<String> {
        let micros = self.slow_mean.filter(|_| !self.is_told)?.as_micros();
        self.is_told = true;
        Some(format!(
            "every write waits for a sync, which takes {micros} microseconds here. With appendfsync \
             everysec it would not, but a power cut of all nodes would lose about the last second. \
             To keep every write and silence this line, set appendfsync always"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_series_of_slow_syncs_gives_advice_and_only_once() {
        let mut syncs = SlowSyncs::default();
        let mut advice_after = |count, took| {
            (0..count).for_each(|_| syncs.observe(took));
            syncs.take_advice()
        };
        assert_eq!(advice_after(SERIES_SYNCS, SLOW_SYNC / 2), None);
        assert_eq!(advice_after(SERIES_SYNCS - 1, 3 * SLOW_SYNC), None);
        assert!(advice_after(1, 3 * SLOW_SYNC).unwrap().contains("takes 3000 microseconds"));
        assert_eq!(advice_after(SERIES_SYNCS, 3 * SLOW_SYNC), None);
    }
}
