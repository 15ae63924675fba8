//! While there is no leader, members tell each other how far their logs go. That serves two purposes:
//!
//! - A candidate learns that a damaged voter has nothing to add (rule 3 of `stretch.rs`).
//! - If no election can succeed, all survivors name the same one of them for `srvraft recover`.

use super::{NodeId, Notice, Position, Raft, Term};
use raftkv_util::vec_map::VecMap;
use std::cmp::Reverse;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogEnd {
    Whole(Position),
    /// The log counts as lost, except up to this entry, which the voter knows to be committed.
    Damaged(Position),
}

#[derive(Debug, Default)]
pub(super) struct LogEnds {
    /// What the other members have reported since this node last heard a leader.
    pub reported: VecMap<NodeId, LogEnd>,
    /// This node reports after the next sync, because that one has asked for votes or has timed out.
    pub asked_by: Option<NodeId>,
}

impl Raft {
    fn log_end(&self) -> LogEnd {
        if !self.is_damaged() {
            return LogEnd::Whole(self.log.last());
        }
        let term = self.log.term_at(self.commit_index).expect("the log reaches what is committed");
        LogEnd::Damaged(Position { index: self.commit_index, term })
    }

    /// Call this only when the disk has the present term. From then on, no leader of an older term can
    /// change the log.
    #[inline]
    pub(super) fn report_log_end(&mut self) {
        let Some(candidate) = self.log_ends.asked_by.take() else { return };
        // No message may have the term 0: its receiver would close the connection.
        if self.hard_state.term == 0 || self.hears_a_leader() || !self.has_stretch_rules() {
            return;
        }
        // A damaged log may have lost the members too.
        let mut receivers: Vec<NodeId> = self.other_members().collect();
        if candidate != self.config.id && !receivers.contains(&candidate) {
            receivers.push(candidate);
        }
        let end = self.log_end();
        receivers.into_iter().for_each(|id| self.notify(id, Notice::LogEnd(end)));
    }

    pub(super) fn handle_log_end(&mut self, from: NodeId, term: Term, end: LogEnd) {
        if !self.hears_a_leader() {
            self.log_ends.reported.insert(from, end);
        }
        let has_nothing_to_add =
            matches!(end, LogEnd::Damaged(committed) if self.has_all_up_to(committed));
        if has_nothing_to_add && term == self.hard_state.term && self.membership().is_voter(from) {
            self.note_voter_without_data(from);
        }
    }

    /// A learner or a damaged voter asks for no votes, so it reports whenever it would.
    pub(super) fn report_instead_of_campaign(&mut self) {
        if self.election_elapsed_ticks.is_multiple_of(self.config.election_ticks_max) {
            self.log_ends.asked_by = Some(self.config.id);
        }
    }

    fn log_end_of(&self, id: NodeId) -> Option<LogEnd> {
        if id == self.config.id {
            Some(self.log_end())
        } else {
            self.log_ends.reported.get(&id).copied()
        }
    }

    pub fn is_known_as_damaged(&self, id: NodeId) -> bool {
        matches!(self.log_end_of(id), Some(LogEnd::Damaged(_)))
    }

    /// Whether this member's snapshot has entries that the log of this node lacks.
    pub fn is_damaged_and_ahead(&self, id: NodeId) -> bool {
        matches!(self.log_end_of(id), Some(LogEnd::Damaged(it)) if !self.has_all_up_to(it))
    }

    /// As in section 5.4.1, with the roles exchanged.
    fn has_all_up_to(&self, other: Position) -> bool {
        let own = self.log.last();
        (own.term, own.index) >= (other.term, other.index)
    }

    /// Of this node and these others, the whole one whose log goes furthest. Among equals it is the
    /// voter with the lowest id. `None`: none is whole, or one of the others has not reported.
    pub fn best_survivor(&self, others: impl Iterator<Item = NodeId>) -> Option<NodeId> {
        let ends = others.chain([self.config.id]).map(|id| Some((id, self.log_end_of(id)?)));
        let ends: Vec<_> = ends.collect::<Option<_>>()?;
        let ranks = ends.into_iter().filter_map(|(id, end)| match end {
            LogEnd::Whole(last) => {
                Some((last.term, last.index, self.membership().is_voter(id), Reverse(id)))
            }
            LogEnd::Damaged(_) => None,
        });
        ranks.max().map(|(.., Reverse(id))| id)
    }
}
