//! While there is no leader, voters tell each other how far their logs go. That serves two purposes:
//!
//! - A candidate learns that a damaged voter has nothing to add (rule 3 of `stretch.rs`).
//! - If no election can succeed, all survivors name the same one of them for `srvraft recover`.

use super::{NodeId, Notice, Position, Raft};
use crate::util::vec_map::VecMap;
use std::cmp::Reverse;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LogEnd {
    Whole(Position),
    /// The log counts as lost, except up to this entry, which the voter knows to be committed.
    Damaged(Position),
}

#[derive(Debug, Default)]
pub(super) struct LogEnds {
    /// What the other voters have reported since this node last knew a leader.
    pub reported: VecMap<NodeId, LogEnd>,
    /// This node, or another one, has asked for votes. So this node reports after the next sync.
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
        if self.leader().is_some() || !self.has_stretch_rules() {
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

    pub(super) fn handle_log_end(&mut self, from: NodeId, end: LogEnd) {
        if self.leader().is_none() {
            self.log_ends.reported.insert(from, end);
        }
        if matches!(end, LogEnd::Damaged(committed) if self.has_all_up_to(committed)) {
            self.note_voter_without_data(from);
        }
    }

    /// As in section 5.4.1, with the roles exchanged.
    fn has_all_up_to(&self, other: Position) -> bool {
        let own = self.log.last();
        (own.term, own.index) >= (other.term, other.index)
    }

    /// Of this node and these others, the whole voter whose log goes furthest. Among equals it is the
    /// one with the lowest id. `None`: there is no such voter, or one of the others has not reported.
    pub(crate) fn best_survivor(&self, others: impl Iterator<Item = NodeId>) -> Option<NodeId> {
        let others = others.map(|id| Some((id, *self.log_ends.reported.get(&id)?)));
        let ends: Vec<_> =
            others.chain([Some((self.config.id, self.log_end()))]).collect::<Option<_>>()?;
        let ranks = ends.into_iter().filter_map(|(id, end)| match end {
            LogEnd::Whole(last) => {
                Some((self.membership().is_voter(id), last.term, last.index, Reverse(id)))
            }
            LogEnd::Damaged(_) => None,
        });
        ranks.max().map(|(.., Reverse(id))| id)
    }
}
