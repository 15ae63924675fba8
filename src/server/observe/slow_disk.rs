//! Decides whether this node reports its disk as slow.
//!
//! The report makes `cltraft status` fail for a minute, so it needs evidence against the disk itself.
//! The time for applying entries is none, nor is the time that a large entry is expected to take.
//! A single long wait is none either: a process that is frozen during a sync measures the same.
//! A request that is seen to hang is reported at once, and only for as long as it hangs.

use crate::peers::long_turns::long_turn_for;
use std::time::{Duration, Instant};

/// A flush that waits so long for the disk is slow.
const SLOW_WAIT: Duration = Duration::from_millis(500);
/// A write or a sync that is in flight for so long hangs.
const HANGING: Duration = Duration::from_secs(1);
/// Slow flushes are forgotten after so long without another.
const CALM: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct SlowDisk {
    series: Option<SlowFlushes>,
}

/// Slow flushes with less than [`CALM`] between them.
#[derive(Debug, Clone, Copy)]
struct SlowFlushes {
    longest_wait: Duration,
    last: Instant,
    is_repeated: bool,
}

impl SlowDisk {
    /// A flush has written so many bytes of entries, and the disk has taken so long for that.
    #[inline]
    pub fn note_flush(&mut self, wait: Duration, written_bytes: usize, now: Instant) {
        if wait < SLOW_WAIT + long_turn_for(written_bytes).unwrap_or_default() {
            return;
        }
        let earlier = self.recent(now);
        let longest_wait = earlier.map_or(wait, |it| it.longest_wait.max(wait));
        // One stall delays all requests in flight.
        let is_repeated = earlier.is_some_and(|it| it.is_repeated || it.last + wait <= now);
        self.series = Some(SlowFlushes { longest_wait, last: now, is_repeated });
    }

    /// What to report, if the oldest request has been `in_flight` for so long.
    pub fn problem(&self, in_flight: Duration, now: Instant) -> Option<String> {
        let what = if in_flight >= HANGING {
            format!("has been in flight for {} ms", in_flight.as_millis())
        } else {
            format!("took {} ms", self.longest_wait(now)?.as_millis())
        };
        Some(format!("its disk is slow: a write or a sync {what}"))
    }

    /// The longest wait, while the disk counts as slow.
    fn longest_wait(&self, now: Instant) -> Option<Duration> {
        self.recent(now).filter(|it| it.is_repeated).map(|it| it.longest_wait)
    }

    fn recent(&self, now: Instant) -> Option<SlowFlushes> {
        self.series.filter(|it| now.saturating_duration_since(it.last) < CALM)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_disk_is_slow_until_a_minute_has_passed_without_a_slow_flush() {
        let (mut disk, start) = (SlowDisk::default(), Instant::now());
        disk.note_flush(2 * SLOW_WAIT, 100, start);
        for second in 1..100 {
            disk.note_flush(SLOW_WAIT, 100, start + second * SECOND);
            disk.note_flush(Duration::ZERO, 100, start + second * SECOND);
            assert_eq!(disk.longest_wait(start + second * SECOND), Some(2 * SLOW_WAIT));
        }
        assert_eq!(disk.longest_wait(start + 98 * SECOND + CALM), Some(2 * SLOW_WAIT));
        assert_eq!(disk.longest_wait(start + 99 * SECOND + CALM), None);
    }

    #[test]
    fn a_process_that_is_frozen_now_and_then_has_no_slow_disk() {
        let (mut disk, start) = (SlowDisk::default(), Instant::now());
        for minute in 0..3 {
            disk.note_flush(10 * SECOND, 100, start + minute * CALM);
            assert_eq!(disk.longest_wait(start + minute * CALM), None);
        }
    }

    #[test]
    fn a_large_entry_may_take_its_time() {
        let (mut disk, now) = (SlowDisk::default(), Instant::now());
        (0..2).for_each(|at| disk.note_flush(2 * SECOND, 128 << 20, now + at * 2 * SECOND));
        assert_eq!(disk.longest_wait(now + 2 * SECOND), None);
        (1..3).for_each(|at| disk.note_flush(20 * SECOND, 128 << 20, now + at * 30 * SECOND));
        assert_eq!(disk.longest_wait(now + 60 * SECOND), Some(20 * SECOND));
    }

    #[test]
    fn one_stall_is_a_problem_only_while_it_lasts_however_many_requests_it_delays() {
        let (mut disk, now) = (SlowDisk::default(), Instant::now());
        assert_eq!(disk.problem(SLOW_WAIT, now), None);
        assert!(disk.problem(2 * SECOND, now).unwrap().ends_with("in flight for 2000 ms"));
        (0..2).for_each(|at| disk.note_flush(2 * SECOND, 100, now + at * SLOW_WAIT));
        assert_eq!(disk.problem(Duration::ZERO, now + SECOND), None);
    }
}
