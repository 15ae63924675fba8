//! When a leader lets entries wait, so that more of them share a message and a sync. Nothing waits
//! while nothing else is under way.
//!
//! A sync costs the same for one entry as for a hundred. So entries that arrive while others are
//! being committed wait for that. Then the clients that were just answered get a moment to ask again,
//! unless they have just failed to: requests that arrive at their own pace gain nothing by that wait.
//!
//! If the followers are far away, waiting for a commit would double the latency. Then groups overlap,
//! at the pace of [`Rounds`].

use super::rounds::{RecentMinimum, Rounds};
use raftkv_raft::{Index, Raft, Waits};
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

#[derive(Debug, Default)]
pub struct GroupCommit {
    /// The newest entry that was sent.
    sent: Index,
    /// How many were sent with it.
    batch: Index,
    /// All writes and reads until then, and how many had come since the sending before.
    asked: u64,
    asked_for_batch: u64,
    /// When the oldest entry that was not sent arrived.
    gathering: Option<Instant>,
    /// They have waited for clients that were just answered.
    has_expected: bool,
    expects_nobody_until: Option<Instant>,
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

    /// In place of `gathers`, while entries have no sync and no message to share.
    pub fn wait_for_nothing(&mut self) -> Waits {
        self.deadline = None;
        Waits::default()
    }

    /// Whether new entries wait for a later flush. `reads`: how many this node was ever asked for.
    pub fn gathers(&mut self, raft: &Raft, reads: u64, now: Instant) -> bool {
        self.deadline = None;
        let (last, commit) = (raft.log().last().index, raft.commit_index());
        let new = last.saturating_sub(self.sent);
        let is_much = new >= GATHERED_MAX || raft.uncommitted_bytes() >= GATHERED_BYTES_MAX;
        if !raft.is_leader() || new == 0 || self.sent == 0 || is_much {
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
            self.deadline = Some(until);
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
                let is_small =
                    self.batch <= TIMED_ENTRIES_MAX && raft.uncommitted_bytes() <= TIMED_BYTES_MAX;
                self.groups.begun(last, is_small, self.syncs.get(), now);
                // A leader that is the only voter has committed them already.
                self.groups.ended(raft.commit_index(), now);
            }
            (self.gathering, self.has_expected) = (None, false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftkv_raft::Restored;
    use raftkv_raft::{AppendOutcome, Message, NodeId, Payload, RaftConfig};

    const SENDS: Waits = Waits { sending: false, own_disk: false };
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
                    let term = if raft.role() == raftkv_raft::Role::PreCandidate {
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
            assert_eq!(leader.turn(0), SENDS);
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
            let sending = self.pace.gathers(&self.raft, self.reads, self.now);
            let waits = self.raft.may_wait(Waits { sending, own_disk: false });
            for (_, message) in self.raft.take_ready(waits).early {
                let Message::AppendEntries { round, .. } = message else { continue };
                self.round = round;
            }
            self.raft.persisted();
            self.pace.flushed(&self.raft, self.reads, waits, self.now);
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
}
