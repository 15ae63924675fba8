//! When a leader lets entries wait, so that more of them share a message and a sync. Nothing waits
//! while nothing else is under way.
//!
//! A sync costs the same for one entry as for a hundred. So entries that arrive while others are
//! being committed wait for that. Then the clients that were just answered get a moment to ask again,
//! unless they have just failed to: requests that arrive at their own pace gain nothing by that wait.
//!
//! While a leader syncs, it answers nobody. The other disks are a majority without it. So as long as
//! they keep up, the leader syncs rarely, and then many entries at once.
//!
//! If the followers are far away, waiting for a commit would double the latency. Then groups overlap,
//! at the pace of [`Rounds`]. The leader's own disk catches up before the first acknowledgement is due,
//! so that the nearest followers are a majority with it. But if that would take a sync for nearly every
//! one of the overlapping groups, it relies on the others' disks as it does when they are near.

use super::rounds::{RecentMinimum, Rounds, TIMER_STEP};
use crate::raft::{Index, Raft, Waits};
use std::time::{Duration, Instant};

/// Entries wait for those before them for twice the time of a commit, within these bounds. On a busy
/// machine a commit takes much longer than the fastest ones, which are what is measured.
const COMMIT_PATIENCE_MIN: Duration = Duration::from_millis(2);
const COMMIT_PATIENCE_MAX: Duration = Duration::from_millis(10);
/// How long they wait for as many as there were before. It is the time that clients take to ask again,
/// which has nothing to do with the disk or the followers.
const GATHER_PATIENCE: Duration = Duration::from_millis(1);
/// After a wait in vain, how long nobody is expected. A large group is worth its wait even so, because
/// on a busy machine some clients are always late.
const UNEXPECTANT: Duration = Duration::from_millis(50);
const LARGE_GROUP_ENTRIES: Index = 16;
/// A commit of more entries or bytes may be slow because of its size, so it shows no distance.
const TIMED_ENTRIES_MAX: Index = 128;
const TIMED_BYTES_MAX: usize = 64 * 1024;
/// Entries that do not wait for more; and bytes of those that are not committed.
const GATHERED_MAX: Index = 1024;
const GATHERED_BYTES_MAX: usize = 256 * 1024;
/// How long what the others have committed may be missing on this disk.
const LAG_MAX: Duration = Duration::from_millis(10);
/// How many bytes may be missing: it bounds what one sync writes.
const LAG_BYTES_MAX: usize = 1024 * 1024;
/// How long an entry that was sent waits for the others' disks; then it is written to this one as well.
const LAG_PATIENCE: Duration = Duration::from_millis(2);
/// Large groups take the others longer, and a leader that has them is short of time. So both times grow
/// by themselves for each so many bytes in flight, up to this factor.
const STRETCH_BYTES: usize = 64 * 1024;
const STRETCH_MAX: usize = 5;
/// After the others were too slow, how long this disk is not late again.
const DISTRUST: Duration = Duration::from_millis(200);

#[derive(Debug, Default)]
pub struct GroupCommit {
    /// The newest entry that was sent.
    sent: Index,
    /// How many were sent with it.
    batch: Index,
    /// All writes and reads until then, and how many had come since the sending before.
    asked: u64,
    asked_for_batch: u64,
    /// The bytes in flight when a group was sent, smoothed.
    in_flight_bytes: usize,
    /// When the oldest entry that was not sent arrived.
    gathering: Option<Instant>,
    /// They have waited for clients that were just answered.
    has_expected: bool,
    expects_nobody_until: Option<Instant>,
    /// What was sent and is not on this disk: since when, and the newest of it at that time.
    lagging: Option<(Instant, Index)>,
    /// At a distance: how soon this disk catches up, if it does not rely on the others.
    early_lag: Option<Duration>,
    /// The others were too slow.
    distrusts_until: Option<Instant>,
    /// When a flush is due although nothing happens.
    deadline: Option<Instant>,
    /// The groups that are not committed, by their last index.
    groups: Rounds,
    /// How long this disk takes for a group. It stands for the others' disks too.
    syncs: RecentMinimum,
}

impl GroupCommit {
    pub fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    pub fn synced(&mut self, took: Duration, now: Instant) {
        self.syncs.observe(took, now);
    }

    /// The acknowledgements that the leader has processed had arrived by this time.
    pub fn received(&mut self, raft: &Raft, arrived: Instant) {
        self.groups.ended(raft.commit_index(), arrived);
    }

    /// What the next flush should leave for later. `reads`: how many this node was ever asked for.
    pub fn wanted(&mut self, raft: &Raft, reads: u64, now: Instant) -> Waits {
        if !raft.is_leader() {
            return Waits::default();
        }
        self.deadline = None;
        Waits { sending: self.gathers(raft, reads, now), own_disk: self.lags(raft, now) }
    }

    /// In place of `wanted`, while entries have no sync and no message to share.
    pub fn wait_for_nothing(&mut self) -> Waits {
        self.deadline = None;
        Waits::default()
    }

    fn gathers(&mut self, raft: &Raft, reads: u64, now: Instant) -> bool {
        let (last, commit) = (raft.log().last().index, raft.commit_index());
        let new = last.saturating_sub(self.sent);
        let is_much = new >= GATHERED_MAX || raft.uncommitted_bytes() >= GATHERED_BYTES_MAX;
        if new == 0 || self.sent == 0 || is_much {
            return false;
        }
        let begun = *self.gathering.get_or_insert(now);
        let until = match () {
            () if self.distance().is_some() => match commit < self.sent {
                true => self.groups.next_at().unwrap_or(now),
                false => return false,
            },
            () if commit < self.sent => begun + self.commit_patience(),
            () if self.misses_clients(new, last + reads, now) => {
                let until = begun + GATHER_PATIENCE;
                if self.has_expected && now >= until && new < LARGE_GROUP_ENTRIES {
                    self.expects_nobody_until = Some(now + UNEXPECTANT);
                }
                self.has_expected = true;
                until
            }
            () => return false,
        };
        if now < until {
            self.due(until);
        }
        now < until
    }

    /// A client that wrote before may read now. If as many ask as before, nobody is missing.
    fn misses_clients(&self, new: Index, asked: u64, now: Instant) -> bool {
        new < self.batch
            && asked.saturating_sub(self.asked) < self.asked_for_batch
            && self.expects_nobody_until.is_none_or(|until| now >= until)
    }

    /// The round trip to the followers that commit, if it is long enough for groups to overlap.
    pub fn distance(&self) -> Option<Duration> {
        self.groups.distance(self.syncs.get())
    }

    fn commit_patience(&self) -> Duration {
        (2 * self.groups.shortest()).clamp(COMMIT_PATIENCE_MIN, COMMIT_PATIENCE_MAX)
    }

    fn lags(&mut self, raft: &Raft, now: Instant) -> bool {
        let is_distrusted = self.distrusts_until.is_some_and(|until| now < until);
        if self.lagging.is_none() {
            let overlaps = raft.commit_index() < self.sent;
            let relies_on_others = overlaps && !is_distrusted && self.lag_patience() < LAG_MAX;
            self.early_lag = self.lag_at_distance().filter(|_| !relies_on_others);
        }
        let may_lag = self.early_lag.map_or(!is_distrusted, |lag| !lag.is_zero());
        if !may_lag || raft.log().unwritten_bytes() >= LAG_BYTES_MAX {
            return false;
        }
        let Some(lagging) = self.lagging else { return true };
        let (until, is_committed) = self.may_lag_until(lagging, raft);
        if now >= until && !is_committed && self.early_lag.is_none() {
            self.distrusts_until = Some(now + DISTRUST);
        }
        now < until
    }

    /// Overlapping groups may find a follower busy with the sync of an earlier one.
    fn lag_patience(&self) -> Duration {
        match self.distance() {
            Some(_) => (self.groups.shortest() + 2 * self.syncs.get()).min(LAG_MAX),
            None => LAG_PATIENCE * self.stretch(),
        }
    }

    fn stretch(&self) -> u32 {
        (1 + self.in_flight_bytes / STRETCH_BYTES).min(STRETCH_MAX) as u32
    }

    /// Half of the time that this disk can lose and still be done before the first acknowledgement.
    fn lag_at_distance(&self) -> Option<Duration> {
        let spare = self.distance()?.saturating_sub(self.syncs.get() + TIMER_STEP);
        Some((spare / 2).min(LAG_MAX))
    }

    /// Until when this disk may be late with what is late since then, and whether the others have
    /// committed that.
    fn may_lag_until(&self, (since, index): (Instant, Index), raft: &Raft) -> (Instant, bool) {
        let is_committed = raft.commit_index() >= index;
        let relying = if is_committed { LAG_MAX * self.stretch() } else { self.lag_patience() };
        (since + self.early_lag.unwrap_or(relying), is_committed)
    }

    fn due(&mut self, at: Instant) {
        self.deadline = Some(self.deadline.map_or(at, |deadline| deadline.min(at)));
    }

    /// What the flush has left for later.
    pub fn flushed(&mut self, raft: &Raft, reads: u64, waits: Waits, now: Instant) {
        if !raft.is_leader() {
            return;
        }
        let last = raft.log().last().index;
        if !waits.sending {
            if last > self.sent {
                self.batch = if self.sent == 0 { 1 } else { last - self.sent };
                let asked = last + reads;
                self.asked_for_batch =
                    asked.saturating_sub(std::mem::replace(&mut self.asked, asked));
                self.sent = last;
                self.in_flight_bytes = (3 * self.in_flight_bytes + raft.uncommitted_bytes()) / 4;
                let is_small =
                    self.batch <= TIMED_ENTRIES_MAX && raft.uncommitted_bytes() <= TIMED_BYTES_MAX;
                self.groups.begun(last, is_small, self.syncs.get(), now);
                // A leader that is the only voter has committed them already.
                self.groups.ended(raft.commit_index(), now);
            }
            (self.gathering, self.has_expected) = (None, false);
        }
        if !waits.own_disk {
            self.lagging = None;
        } else if !waits.sending {
            let lagging = *self.lagging.get_or_insert((now, last));
            self.due(self.may_lag_until(lagging, raft).0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::Restored;
    use crate::raft::{AppendOutcome, Message, NodeId, Payload, RaftConfig};

    const SENDS: Waits = Waits { sending: false, own_disk: true };
    const GATHERS: Waits = Waits { sending: true, own_disk: true };

    /// A leader of three that both others follow, and its pace.
    struct Leader {
        raft: Raft,
        pace: GroupCommit,
        now: Instant,
        /// The round of the newest reads that were sent.
        round: u64,
        reads: u64,
    }

    impl Leader {
        fn new() -> Leader {
            let mut raft = Raft::restore(RaftConfig::new(1, 1..=3, 1), Restored::default());
            while raft.leader().is_none() {
                raft.tick();
                for id in 2..=3 {
                    let term = raft.term();
                    let term = if raft.role() == crate::raft::Role::PreCandidate {
                        term + 1
                    } else {
                        term
                    };
                    let _ = raft.step(id, Message::PreVoteReply { term, granted: true });
                    let _ = raft.step(id, Message::VoteReply { term, granted: true });
                }
                raft.take_ready(Waits::default());
                raft.persisted();
            }
            let (pace, now) = (GroupCommit::default(), Instant::now());
            let mut leader = Leader { raft, pace, now, round: 0, reads: 0 };
            assert_eq!(leader.turn(0), Waits::default(), "nobody keeps up yet");
            leader.acknowledged_by(2..=3);
            assert_eq!(leader.turn(0), SENDS);
            leader
        }

        /// A turn that brings so many writes; says what it leaves for later.
        fn turn(&mut self, writes: usize) -> Waits {
            for _ in 0..writes {
                self.raft.propose(Payload::Command(vec![0; 10].into())).expect("a leader");
            }
            self.pace.received(&self.raft, self.now);
            let wanted = self.pace.wanted(&self.raft, self.reads, self.now);
            let waits = self.raft.may_wait(wanted);
            for (_, message) in self.raft.take_ready(waits).early {
                let Message::AppendEntries { round, .. } = message else { continue };
                self.round = round;
            }
            self.raft.persisted();
            let is_late = waits.own_disk && self.raft.log().has_unwritten();
            self.pace.flushed(
                &self.raft,
                self.reads,
                Waits { own_disk: is_late, ..waits },
                self.now,
            );
            waits
        }

        fn acknowledged_by(&mut self, nodes: impl IntoIterator<Item = NodeId>) {
            let outcome = AppendOutcome::Accepted { match_index: self.pace.sent };
            let term = self.raft.term();
            for id in nodes {
                let reply = Message::AppendReply { term, round: self.round, outcome };
                self.raft.step(id, reply).expect("no other leader");
            }
        }

        /// Reads arrive before the next turn.
        fn reads(&mut self, reads: u64) {
            (0..reads).for_each(|id| assert!(self.raft.read(id)));
            self.reads += reads;
        }

        fn passes(&mut self, time: Duration) {
            self.now += time;
        }
    }

    #[test]
    fn a_write_that_comes_alone_never_waits() {
        let mut leader = Leader::new();
        for _ in 0..5 {
            assert_eq!(leader.turn(1), SENDS);
            leader.acknowledged_by(2..=3);
        }
    }

    #[test]
    fn what_arrives_while_others_are_under_way_waits_for_them_but_not_for_long() {
        let mut leader = Leader::new();
        assert_eq!(leader.turn(1), SENDS);
        assert_eq!(leader.turn(1), GATHERS);
        leader.acknowledged_by(2..=3);
        assert_eq!(leader.turn(0), SENDS, "as many as before are here");
        assert_eq!(leader.turn(1), GATHERS);
        let deadline = leader.pace.deadline().expect("it will not wait for ever");
        assert_eq!(deadline, leader.now + COMMIT_PATIENCE_MIN);
        leader.passes(COMMIT_PATIENCE_MIN);
        assert!(!leader.turn(0).sending);
    }

    #[test]
    fn as_many_writers_as_were_answered_get_a_moment_to_ask_again() {
        let mut leader = Leader::new();
        assert_eq!(leader.turn(3), SENDS);
        leader.acknowledged_by(2..=3);
        assert_eq!(leader.turn(2), GATHERS, "one is missing");
        assert_eq!(leader.turn(1), SENDS);
        leader.acknowledged_by(2..=3);
        assert_eq!(leader.turn(1), GATHERS);
        leader.passes(GATHER_PATIENCE);
        assert_eq!(leader.turn(0), SENDS, "nobody else came");
        leader.acknowledged_by(2..=3);
        assert_eq!(leader.turn(1), SENDS, "and nobody else is expected");
    }

    #[test]
    fn after_a_wait_in_vain_small_groups_do_not_wait_for_a_while() {
        let waits_after = |leader: &mut Leader, before, writes| {
            leader.turn(before);
            leader.acknowledged_by(2..=3);
            let waits = leader.turn(writes).sending;
            leader.passes(GATHER_PATIENCE);
            assert!(!leader.turn(0).sending);
            leader.acknowledged_by(2..=3);
            waits
        };
        let (mut leader, large) = (Leader::new(), LARGE_GROUP_ENTRIES as usize);
        assert!(waits_after(&mut leader, 3, 1));
        assert!(!waits_after(&mut leader, 3, 1));
        leader.passes(UNEXPECTANT);
        assert!(waits_after(&mut leader, 2 * large, large));
        assert!(waits_after(&mut leader, 2 * large, large), "some were only late");
    }

    #[test]
    fn who_wrote_before_and_reads_now_is_not_missing() {
        let mut leader = Leader::new();
        leader.reads(1);
        assert_eq!(leader.turn(3), SENDS);
        leader.acknowledged_by(2..=3);
        leader.reads(2);
        assert_eq!(leader.turn(1), GATHERS, "three of four are here");
        leader.reads(1);
        assert_eq!(leader.turn(0), SENDS);
    }

    #[test]
    fn much_does_not_wait_for_more() {
        let mut leader = Leader::new();
        assert_eq!(leader.turn(1), SENDS);
        assert_eq!(leader.turn(GATHERED_MAX as usize), SENDS);
    }

    #[test]
    fn the_own_disk_is_late_for_a_bounded_time() {
        let mut leader = Leader::new();
        assert_eq!(leader.turn(1), SENDS);
        leader.acknowledged_by(2..=3);
        leader.passes(LAG_MAX);
        assert_eq!(leader.turn(0), Waits::default());
        assert_eq!(leader.turn(1), SENDS, "and then again");
    }

    #[test]
    fn large_groups_get_more_time_until_groups_are_small_again() {
        let mut leader = Leader::new();
        let lags_for = |leader: &mut Leader, bytes| {
            leader.raft.propose(Payload::Command(vec![0; bytes].into())).expect("a leader");
            leader.turn(0);
            let time = leader.pace.deadline().expect("the own disk is late") - leader.now;
            leader.acknowledged_by(2..=3);
            leader.passes(LAG_MAX * STRETCH_MAX as u32);
            assert_eq!(leader.turn(0), Waits::default(), "it has caught up");
            time
        };
        let large: Vec<_> = (0..9).map(|_| lags_for(&mut leader, 8 * STRETCH_BYTES)).collect();
        assert_eq!(large.last(), Some(&(LAG_PATIENCE * STRETCH_MAX as u32)));
        let small: Vec<_> = (0..9).map(|_| lags_for(&mut leader, 10)).collect();
        assert_eq!(small.last(), Some(&LAG_PATIENCE));
    }

    #[test]
    fn others_that_are_too_slow_cost_a_moment_once_and_not_every_write() {
        let mut leader = Leader::new();
        assert_eq!(leader.turn(1), SENDS);
        leader.acknowledged_by([2]);
        leader.passes(LAG_PATIENCE);
        assert_eq!(leader.turn(0), Waits::default());
        assert_eq!(
            leader.raft.commit_index(),
            leader.pace.sent,
            "the own disk commits with the other"
        );
        for _ in 0..3 {
            assert_eq!(
                leader.turn(1),
                Waits::default(),
                "no disk is waited for that may not answer"
            );
            leader.acknowledged_by([2]);
        }
        leader.passes(DISTRUST);
        leader.acknowledged_by([3]);
        assert_eq!(leader.turn(1), SENDS);
    }
}
