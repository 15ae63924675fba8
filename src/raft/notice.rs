//! The messages that save round trips or syncs (`follower_commit.rs`, `granted_leases.rs`, `stretch.rs`,
//! `log_ends.rs`). Their loss costs only time. A notice counts only in its own term, and never changes
//! a term.

use super::{Index, LogEnd, NodeId, Raft, Term};
use std::time::Duration;

/// `asked_at` and `at` are times of the follower's clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    /// The leader's disk has its log up to `index`, and the receiver's disk completes a majority. The
    /// `holders` of read leases must have an entry too before it is committed.
    Synced {
        index: Index,
        holders: Vec<NodeId>,
    },
    /// From such a holder to the other followers: its disk has the leader's log up to `index`.
    HolderSynced {
        index: Index,
    },
    RequestLease {
        asked_at: Duration,
    },
    /// For `length`, no entry after `floor` is committed without the receiver.
    GrantLease {
        asked_at: Duration,
        length: Duration,
        floor: Index,
    },
    /// The leader asks for [`Notice::ReturnLease`].
    RecallLease,
    /// The sender uses no lease that it has asked for up to `at`.
    ReturnLease {
        at: Duration,
    },
    /// To the leader: whether the sender would skip syncs.
    WantsStretch(bool),
    /// To the leader: a client of the sender waits until a majority has synced the log.
    WantsBarrier,
    /// To a candidate: the sender has voted for it, and has forgotten no entry.
    SureVote,
    /// From a member without a leader, to all others. Advice to people may use it in any term.
    LogEnd(LogEnd),
}

impl Raft {
    pub fn step_notice(&mut self, from: NodeId, term: Term, notice: Notice) {
        if !self.knows_member(from) {
            return;
        }
        match notice {
            Notice::LogEnd(end) => self.handle_log_end(from, term, end),
            _ if term != self.hard_state.term => {}
            Notice::HolderSynced { index } => self.handle_holder_synced(from, index),
            Notice::RequestLease { asked_at } => self.handle_lease_request(from, asked_at),
            Notice::ReturnLease { at } => self.handle_returned_lease(from, at),
            Notice::WantsStretch(is_wanted) => self.handle_wants_stretch(from, is_wanted),
            Notice::WantsBarrier if self.is_leader() => self.want_barrier(),
            Notice::WantsBarrier => {}
            Notice::SureVote => self.handle_sure_vote(from),
            _ if self.leader() != Some(from) => {}
            Notice::Synced { index, holders } => self.handle_synced(index, holders),
            Notice::GrantLease { asked_at, length, floor } => {
                self.handle_grant(asked_at, length, floor)
            }
            Notice::RecallLease => self.return_lease(),
        }
    }

    pub(super) fn notify(&mut self, to: NodeId, notice: Notice) {
        self.notices.push((to, self.hard_state.term, notice));
    }

    #[inline]
    pub fn take_notices(&mut self) -> Vec<(NodeId, Term, Notice)> {
        std::mem::take(&mut self.notices)
    }
}
