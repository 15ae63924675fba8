//! When the next round of reads begins: a leader's exchange with a majority, or the question of another
//! node to the leader. A read that comes alone never waits.
//!
//! Between near nodes one round is in flight at a time. A node that does not lead also waits for the
//! clients that were just answered, because they often ask again at once. So one question does for all,
//! and the leader has less to do. Between distant nodes rounds overlap, at the pace of [`Rounds`].

use super::rounds::Rounds;
use raftkv_raft::ReadProgress;
use std::time::{Duration, Instant};

/// How long after an answer the next question may wait, as long as writes wait for each other. The
/// kernel may add up to a millisecond.
const READS_PATIENCE: Duration = Duration::from_micros(1900);

#[derive(Debug, Default)]
pub struct ReadRounds {
    /// How many there were, and until when clients may ask again.
    known: u64,
    until: Option<Instant>,
    deadline: Option<Instant>,
    rounds: Rounds,
    /// When waiting reads may have a round that overlaps others, if they may not now.
    overlaps_at: Option<Instant>,
}

impl ReadRounds {
    /// When a round is due although nothing happens.
    pub fn deadline(&self, progress: impl FnOnce() -> ReadProgress) -> Option<Instant> {
        self.deadline.or(self.overlaps_at.filter(|_| progress().has_waiting))
    }

    /// Notes the rounds that had begun or ended by this time.
    pub fn observe(&mut self, progress: ReadProgress, now: Instant) {
        self.rounds.begun(progress.begun, true, Duration::ZERO, now);
        self.rounds.ended(progress.confirmed, now);
    }

    fn is_distant(&self) -> bool {
        self.rounds.distance(Duration::ZERO).is_some()
    }

    /// Whether a round may begin now although others are in flight.
    pub fn overlaps(&mut self, now: Instant) -> bool {
        let is_distant = self.is_distant();
        self.overlaps_at = self.rounds.next_at().filter(|at| is_distant && now < *at);
        is_distant && self.overlaps_at.is_none()
    }

    /// Whether to wait for more reads. `rounds` is what the node says of them.
    pub fn gathers(&mut self, (_, is_missing): (u64, bool), now: Instant) -> bool {
        self.deadline = self.until.filter(|until| is_missing && now < *until && !self.is_distant());
        self.deadline.is_some()
    }

    /// The node may have answered reads.
    pub fn flushed(&mut self, (rounds, _): (u64, bool), now: Instant) {
        if std::mem::replace(&mut self.known, rounds) != rounds {
            self.until = Some(now + READS_PATIENCE);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_that_were_just_answered_are_awaited_for_a_moment_only() {
        let (mut rounds, now) = (ReadRounds::default(), Instant::now());
        assert!(!rounds.gathers((0, true), now), "nobody was answered");
        rounds.flushed((1, true), now);
        assert!(rounds.gathers((1, true), now));
        assert_eq!(rounds.deadline(ReadProgress::default), Some(now + READS_PATIENCE));
        assert!(!rounds.gathers((1, false), now), "all of them are there");
        assert_eq!(rounds.deadline(ReadProgress::default), None);
        rounds.flushed((1, true), now + READS_PATIENCE / 2);
        assert!(!rounds.gathers((1, true), now + READS_PATIENCE), "a lone read comes later");
    }
}
