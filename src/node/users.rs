//! Which requests a change of users concerns.
//!
//! The node that a client is connected to checks its requests, and may be behind: it has just started,
//! or lost its state. So each request carries the version of the users that allowed it, and the leader
//! refuses those of an older version than its own. Thus a change holds for every request that comes
//! after its answer, at any node.

use super::snapshot::entry_at;
use super::{Node, Origin};
use crate::kv::{Command, Envelope, Request};
use crate::raft::Index;

impl Node {
    /// Finds the last entry that this node has yet to apply, and that may change users. What is only on
    /// disk may do so.
    pub(super) fn look_for_users(&mut self) {
        let may_change = |index: &Index| match entry_at(&self.raft, &self.reread, *index) {
            Some(entry) => Command::changes_users(Envelope::command_in(&entry.payload)),
            None => true,
        };
        let mut unapplied = self.machine.applied() + 1..=self.raft.log().last().index;
        self.users_known_at = unapplied.rfind(may_change).unwrap_or(0);
    }

    /// Whether this node has applied every change of users that was in its log when it started, or began
    /// to lead. Entries that a new leader has replaced do not count.
    #[inline]
    pub(super) fn knows_users(&self) -> bool {
        let applied = self.machine.applied();
        applied >= self.users_known_at || applied >= self.raft.log().last().index
    }

    /// Whether this node may have had users before its start that it has not applied again.
    pub(crate) fn may_lack_users(&self) -> bool {
        !self.has_caught_up_once() && (!self.knows_users() || self.raft.is_damaged())
    }

    /// Whether this node has a state that it may show.
    pub fn has_state(&self) -> bool {
        self.machine.applied() > 0 && self.divergence.is_none() && self.knows_users()
    }

    /// Whether a connected member speaks only protocol versions before this one.
    pub(crate) fn has_member_before(&self, version: u16) -> bool {
        let mut peers = self.peers.iter();
        peers.any(|peer| peer.version < version && self.raft.membership().contains(peer.id))
    }

    /// Whether this node leads, and has applied every write that any client has had an answer to.
    pub(crate) fn has_applied_all_answered(&self) -> bool {
        let is_applied = |index| index <= self.machine.applied();
        self.term_in_charge().is_some() && self.raft.read_index().is_some_and(is_applied)
    }

    /// At the leader: whether the users that allowed a request are not older than the present ones. A
    /// node that is behind may always ask how far it is.
    pub(super) fn is_allowed_still(&self, origin: Origin, request: &Request) -> bool {
        let (Origin::Client { users, .. } | Origin::Peer { users, .. }) = origin;
        users >= self.machine.users().version() || *request == Request::barrier()
    }
}
