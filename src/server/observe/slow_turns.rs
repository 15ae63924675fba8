//! How long the turns of the loop take, and what is slow in a slow one. It may be the disk, or work
//! that this program should have cut into pieces.

use crate::observe::timed_disk::DiskTime;
use raftkv_protocol::http1::exposition::Decimal;
use raftkv_protocol::http1::histogram::{Histogram, SECONDS};
use std::time::{Duration, Instant};

/// A turn that takes longer is worth a line.
pub(super) const SLOW_TURN: Duration = Duration::from_millis(50);
/// The least time between two such lines.
const TOLD_EVERY: Duration = Duration::from_secs(10);

/// The time that a turn took, from the end of the wait on, and the part that went to the disk.
#[derive(Debug, Clone, Copy, Default)]
pub struct TurnTime {
    pub whole: Duration,
    pub disk: DiskTime,
}

impl TurnTime {
    /// Without its waits for syncs, which take as long as the disk takes.
    pub fn unsynced(self) -> Duration {
        self.whole.saturating_sub(self.disk.syncs)
    }

    fn in_words(self) -> String {
        let disk = self.disk.total();
        let rest = self.whole.saturating_sub(disk);
        let cause = match disk > rest {
            true => "the disk is slow, or others use it",
            false => "the machine is busy, or very much was asked",
        };
        format!(
            "a turn took {} ms, and every client waited for it: {} ms for the disk, {} ms for \
             requests ({cause})",
            self.whole.as_millis(),
            disk.as_millis(),
            rest.as_millis()
        )
    }
}

#[derive(Debug)]
pub struct SlowTurns {
    pub all: Histogram,
    pub unsynced: Histogram,
    pub slowest: Duration,
    pub slowest_unsynced: Duration,
    told: Option<Instant>,
    /// Slow ones since then.
    untold: u64,
}

impl SlowTurns {
    pub fn new() -> Self {
        SlowTurns {
            all: Histogram::new(&SECONDS),
            unsynced: Histogram::new(&SECONDS),
            slowest: Duration::ZERO,
            slowest_unsynced: Duration::ZERO,
            told: None,
            untold: 0,
        }
    }

    /// Returns a line for the log, if the turn was slow.
    pub fn ended(&mut self, turn: TurnTime, now: Instant) -> Option<String> {
        let (whole, unsynced) = (turn.whole, turn.unsynced());
        self.all.observe(Decimal::seconds(whole));
        self.unsynced.observe(Decimal::seconds(unsynced));
        self.slowest = self.slowest.max(whole);
        self.slowest_unsynced = self.slowest_unsynced.max(unsynced);
        if whole < SLOW_TURN {
            return None;
        }
        if self.told.is_some_and(|told| now - told < TOLD_EVERY) {
            self.untold += 1;
            return None;
        }
        self.told = Some(now);
        let words = turn.in_words();
        Some(match std::mem::take(&mut self.untold) {
            0 => words,
            untold => format!("{words} (and {untold} slow ones since the last such line)"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_slow_turn_is_told_with_its_parts_and_not_too_often() {
        let mut turns = SlowTurns::new();
        let start = Instant::now();
        let disk = DiskTime { syncs: 45 * MS, files: 4 * MS };
        let slow = TurnTime { whole: 63 * MS, disk };
        let fast = TurnTime { whole: SLOW_TURN - MS, ..TurnTime::default() };
        let told = turns.ended(slow, start).expect("the first one");
        let words = "a turn took 63 ms, and every client waited for it: 49 ms for the disk, 14 ms \
            for requests (the disk is slow, or others use it)";
        assert_eq!(told, words);
        for turn in [slow, slow, fast] {
            assert_eq!(turns.ended(turn, start + TOLD_EVERY - MS), None);
        }
        let told = turns.ended(slow, start + TOLD_EVERY);
        let more = format!("{words} (and 2 slow ones since the last such line)");
        assert_eq!(told, Some(more));
        assert_eq!((turns.slowest, turns.slowest_unsynced), (63 * MS, SLOW_TURN - MS));
    }
}
