//! Commits from memory, for `appendfsync everysec`. An *unsynced* entry is only in a node's page
//! cache. Such an entry counts as durable here, and is acknowledged as usual. A power cut may take
//! it, so three rules replace the assumption of stable storage.
//!
//! 1. **The log says what may stay unsynced.** The leader opens a *stretch* with a marker entry. Its
//!    term, a no-op or a change of members closes it. Only commands of data within a stretch stay
//!    unsynced. Every other entry is a *barrier*, which a node syncs, with all before it, before it
//!    acknowledges.
//! 2. **An entry that may be unsynced commits when all voters have it,** or with a later barrier, which
//!    needs only a majority. While members change, it waits for the barrier.
//! 3. **A candidate needs a majority with one sure voter in it, or else a majority that includes all
//!    voters with data.** A node that may have had unsynced entries when its process ended is *unsure*,
//!    until it has synced a new barrier. A voter is without data if it is back, but empty or damaged.
//!
//! Every voter had an entry that committed from memory, so a sure voter has it, and votes only for a
//! candidate that has it too. An unsure node can have forgotten only entries after its last barrier. A
//! new barrier follows these in the log of their leader, and every later leader has the committed ones.
//!
//! If nobody is sure, the best log of all voters with data wins. So a committed entry is lost only if
//! every voter has lost it, and one that any voter has synced is as safe as that voter's disk. A barrier
//! is on a majority of the disks, and so on one of those that vote.
//!
//! A stretch is open only while all members are voters, want it and keep up. A learner would outlast the
//! voters' power cut with entries that they have lost. The other two conditions decide only speed.

use super::role::RoleState;
use super::{Entry, Index, NodeId, Notice, Payload, Raft};
use std::collections::VecDeque;
use std::ops::Range;

/// A voter lags if it lacks what a majority had so many ticks ago. Its leader then closes the stretch.
const REVIEW_TICKS: u32 = 2;

/// What Raft has to know about commands for this purpose.
#[derive(Debug)]
pub struct StretchRules {
    /// The command that opens a stretch. Within one, it is only a barrier.
    pub marker: Payload,
    /// Whether an entry is a barrier even within a stretch. All nodes must agree on this.
    pub needs_disk: fn(&Payload) -> bool,
    /// A leader that no sure voter has elected begins its term with this, in place of the no-op.
    pub after_loss: Payload,
}

/// Whether a node can have forgotten an entry that it has acknowledged.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Certainty {
    #[default]
    Sure,
    /// The log has no barrier that this process has appended.
    Unsure,
    /// The node is unsure until its disk has the barrier at this index.
    SureAt(Index),
}

#[derive(Debug, Default)]
pub(super) struct Stretches {
    /// `None`: this node syncs every entry.
    rules: Option<StretchRules>,
    is_wanted: bool,
    /// The log ends in a stretch of the present term, and this process has seen its marker.
    is_open: bool,
    /// The entries that may be unsynced, and that no committed barrier follows yet. Oldest first.
    runs: VecDeque<Range<Index>>,
    certainty: Certainty,
    /// The candidate that learns of this node's sure vote after the next sync.
    owes_sure_vote: Option<NodeId>,
    /// A sure voter has voted for this node in the present term.
    has_sure_vote: bool,
    /// The voters for which this candidate does not wait in the present term.
    without_data: Vec<NodeId>,
    has_won_unsure: bool,
    ticks: u32,
    /// At the leader: what a majority had at the last review, and for how long no voter has lagged.
    reviewed_index: Index,
    steady_ticks: u32,
}

impl Stretches {
    #[inline]
    pub fn appended(&mut self, entry: &Entry, is_of_present_term: bool) {
        let Some(rules) = &self.rules else { return };
        if !self.is_open && self.certainty == Certainty::Sure {
            self.is_open = entry.payload == rules.marker && is_of_present_term;
        } else if (rules.needs_disk)(&entry.payload) {
            if self.certainty == Certainty::Unsure {
                self.certainty = Certainty::SureAt(entry.index);
            }
            self.is_open &= matches!(entry.payload, Payload::Command(_));
            self.is_open |= entry.payload == rules.marker && is_of_present_term;
        } else if self.is_open {
            match self.runs.back_mut() {
                Some(run) if run.end == entry.index => run.end += 1,
                _ => self.runs.push_back(entry.index..entry.index + 1),
            }
        }
    }

    pub fn truncated_from(&mut self, index: Index) {
        self.runs.retain_mut(|run| {
            run.end = run.end.min(index);
            run.start < index
        });
        if matches!(self.certainty, Certainty::SureAt(at) if at >= index) {
            self.certainty = Certainty::Unsure;
        }
    }

    #[inline]
    pub fn committed(&mut self, index: Index) {
        while self.runs.front().is_some_and(|run| run.end <= index) {
            self.runs.pop_front();
        }
    }

    /// A leader's snapshot may cover the entry that has closed the stretch.
    pub fn installed(&mut self, index: Index, is_void: bool) {
        self.is_open = false;
        self.committed(index);
        if is_void {
            self.runs.clear();
        }
    }

    pub fn begin_term(&mut self) {
        self.is_open = false;
        self.has_sure_vote = false;
        self.without_data.clear();
        self.owes_sure_vote = None;
        self.reviewed_index = 0;
        self.steady_ticks = 0;
    }

    #[inline]
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    #[inline]
    pub fn is_wanted(&self) -> bool {
        self.is_wanted
    }

    pub fn has_runs(&self) -> bool {
        !self.runs.is_empty()
    }

    fn run_with(&self, index: Index) -> Option<&Range<Index>> {
        self.runs
            .get(self.runs.partition_point(|run| run.end <= index))
            .filter(|it| it.start <= index)
    }
}

/// Rules 1 and 2.
impl Raft {
    pub fn set_stretch_rules(&mut self, rules: StretchRules) {
        self.stretches.rules = Some(rules);
    }

    pub(super) fn has_stretch_rules(&self) -> bool {
        self.stretches.rules.is_some()
    }

    /// Whether this node would skip syncs now. Whatever it says, it may sync more than it must.
    #[inline]
    pub fn want_stretch(&mut self, is_wanted: bool) {
        self.stretches.is_wanted = is_wanted;
        if !is_wanted && self.stretches.is_open {
            self.close_stretch();
        }
    }

    /// Whether data at the end of the log may stay unsynced. A node without a leader syncs, so that it
    /// is sure if it fails next.
    #[inline]
    pub fn is_in_stretch(&self) -> bool {
        self.stretches.is_open && self.leader().is_some()
    }

    /// Whether a committed entry may be missing on the disks of a majority.
    pub fn awaits_barrier(&self, index: Index) -> bool {
        self.stretches.run_with(index).is_some()
    }

    /// Makes a majority sync the present end of the log, if it may not have.
    pub fn want_barrier(&mut self) {
        if !self.stretches.is_open || !self.awaits_barrier(self.log.last().index) {
            return;
        }
        match self.role {
            RoleState::Leader(_) => self.append_marker(),
            RoleState::Follower { leader: Some(leader) } => {
                self.notify(leader, Notice::WantsBarrier)
            }
            _ => {}
        }
    }

    /// At the leader: opens a stretch, if that is safe.
    pub fn open_stretch(&mut self) {
        let membership = self.membership();
        if membership.voter_count() == membership.members.len() && self.membership_is_committed() {
            self.append_marker();
        }
    }

    fn append_marker(&mut self) {
        if let Some(rules) = &self.stretches.rules {
            self.append_own(rules.marker.clone());
        }
    }

    pub(super) fn close_stretch(&mut self) {
        self.stretches.steady_ticks = 0;
        if self.stretches.is_open {
            self.append_own(Payload::Noop);
        }
    }

    /// A successor needs the whole log, and its term closes the stretch anyway.
    fn append_own(&mut self, payload: Payload) {
        let (term, index) = (self.hard_state.term, self.log.last().index + 1);
        if let RoleState::Leader(leadership) = &mut self.role
            && leadership.handover.is_none()
        {
            let entry = Entry { term, index, payload };
            leadership.uncommitted_bytes += entry.cost_bytes();
            self.append_entry(entry);
        }
    }

    /// At the leader: what may commit if a majority has the log up to `replicated`.
    #[inline]
    pub(super) fn safe_part(&self, replicated: Index) -> Index {
        let Some(run) = self.stretches.run_with(replicated) else { return replicated };
        // The voters of the earlier membership may still elect a leader, and one of them may be sure.
        let of_all = if self.membership_is_committed() { self.index_of_all() } else { 0 };
        of_all.clamp(run.start - 1, replicated)
    }

    /// Rule 1. These entries are about to be acknowledged without a sync.
    #[inline]
    pub fn assert_may_stay_unsynced(&self, first: Index, last: Index) {
        assert!(self.is_sure(), "an unsure node syncs, so that its next barrier makes it sure");
        assert!(
            self.stretches.run_with(first).is_some_and(|run| last < run.end)
                || self.other_members().next().is_none(),
            "only data within a stretch stay unsynced, or those of a sole member"
        );
    }

    /// Rule 2. The leader is about to commit this entry.
    #[inline]
    pub(super) fn assert_may_commit(&self, index: Index) {
        assert!(
            !self.awaits_barrier(index)
                || (self.membership_is_committed() && index <= self.index_of_all()),
            "an entry that may be unsynced commits with all voters, or with a later barrier"
        );
    }

    fn index_of_all(&self) -> Index {
        self.other_voters()
            .map(|id| self.match_index(id))
            .fold(self.log.durable_index(), Index::min)
    }

    /// A follower speaks up while the log is not as it wants. The leader opens and closes stretches.
    #[inline]
    pub(super) fn tick_stretches(&mut self) {
        let Stretches { is_wanted, is_open, .. } = self.stretches;
        if !is_wanted && !is_open {
            return;
        }
        self.stretches.ticks = self.stretches.ticks.wrapping_add(1);
        let is_due = |ticks| self.stretches.ticks.is_multiple_of(ticks);
        match self.role {
            RoleState::Leader(_) if is_due(REVIEW_TICKS) => self.review_stretch(),
            RoleState::Follower { leader: Some(leader) }
                if is_wanted != is_open && is_due(self.config.heartbeat_ticks) =>
            {
                self.notify(leader, Notice::WantsStretch(is_wanted));
            }
            _ => {}
        }
    }

    fn review_stretch(&mut self) {
        let replicated = self.replicated_index();
        let due = std::mem::replace(&mut self.stretches.reviewed_index, replicated);
        let RoleState::Leader(leadership) = &self.role else { return };
        let followers = &leadership.progress;
        // A sole member needs no stretch, because nobody can contradict its log.
        let is_steady = self.other_members().next().is_some()
            && self.log.durable_index() >= due
            && followers.values().all(|peer| {
                peer.wants_stretch && peer.keeps_up(&self.config) && peer.match_index >= due
            });
        if !is_steady {
            return self.close_stretch();
        }
        self.stretches.steady_ticks = self.stretches.steady_ticks.saturating_add(REVIEW_TICKS);
        if !self.stretches.is_open && self.stretches.steady_ticks >= self.config.election_ticks_min
        {
            self.open_stretch();
        }
    }

    pub(super) fn handle_wants_stretch(&mut self, from: NodeId, is_wanted: bool) {
        if let RoleState::Leader(leadership) = &mut self.role {
            leadership.progress.entry(from).and_modify(|peer| peer.wants_stretch = is_wanted);
        }
    }
}

/// Rule 3.
impl Raft {
    /// The last process may have had unsynced entries. Call this before the first input.
    pub fn become_unsure(&mut self) {
        self.stretches.certainty = Certainty::Unsure;
    }

    /// Whether this node has every committed entry that it has acknowledged, unless it is damaged.
    #[inline]
    pub fn is_sure(&self) -> bool {
        self.stretches.certainty == Certainty::Sure
    }

    /// Whether this process has begun a term that may lack committed entries.
    pub fn has_won_unsure(&self) -> bool {
        self.stretches.has_won_unsure
    }

    pub(super) fn note_vote_for(&mut self, candidate: NodeId) {
        if self.is_sure() && self.has_stretch_rules() {
            self.stretches.owes_sure_vote = Some(candidate);
        }
    }

    /// `has_vote`: the disk has the present term and vote. Before that, a restart could return this node
    /// to the old term, where its acknowledgement would commit an entry that the candidate has lost.
    #[inline]
    pub(super) fn note_stretches_persisted(&mut self, has_vote: bool) {
        let durable_index = self.log.durable_index();
        if matches!(self.stretches.certainty, Certainty::SureAt(at) if at <= durable_index) {
            self.stretches.certainty = Certainty::Sure;
        }
        if let Some(candidate) = self.stretches.owes_sure_vote.take_if(|_| has_vote) {
            self.notify(candidate, Notice::SureVote);
        }
    }

    pub(super) fn handle_sure_vote(&mut self, from: NodeId) {
        if matches!(self.role, RoleState::Candidate { .. }) && self.membership().is_voter(from) {
            self.stretches.has_sure_vote = true;
            // The vote itself may have come first.
            if let Some(granted) = self.vote_of(from) {
                self.count_vote(from, granted);
            }
        }
    }

    /// Whether this candidate needs more than a majority.
    #[inline]
    pub fn awaits_all_voters(&self) -> bool {
        matches!(self.role, RoleState::Candidate { .. }) && !self.is_vouched_for()
    }

    /// This voter is back, but empty or damaged. So it knows of no entry that this log lacks.
    pub fn note_voter_without_data(&mut self, voter: NodeId) {
        if self.awaits_all_voters() && !self.stretches.without_data.contains(&voter) {
            self.stretches.without_data.push(voter);
            self.count_vote(voter, false);
        }
    }

    /// Whether the majority that has voted for this candidate is enough.
    pub(super) fn may_take_office(&self) -> bool {
        let has_nothing_to_add =
            |id| self.vote_of(id) == Some(true) || self.stretches.without_data.contains(&id);
        self.is_vouched_for() || self.membership().voters().all(has_nothing_to_add)
    }

    /// Rule 3. This candidate is about to lead.
    pub(super) fn assert_may_take_office(&self) {
        assert!(
            self.may_take_office(),
            "a leader has a sure vote, or the votes of all voters with data"
        );
    }

    fn is_vouched_for(&self) -> bool {
        self.is_sure() || self.stretches.has_sure_vote
    }

    /// The first entry of a term makes other nodes sure, so no later one could tell of the loss.
    pub(super) fn first_payload(&mut self) -> Payload {
        let Some(rules) = self.stretches.rules.as_ref().filter(|_| !self.is_vouched_for()) else {
            return Payload::Noop;
        };
        let payload = rules.after_loss.clone();
        self.stretches.has_won_unsure = true;
        payload
    }
}
