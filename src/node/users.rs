//! Which requests a change of users concerns.
//!
//! The node that a client is connected to checks its requests, and may be behind: it has just started,
//! or lost its state. So each request carries the version of the users that allowed it, and the leader
//! refuses those of an older version than its own. Thus a change holds for every request that comes
//! after its answer, at any node.

use super::requests::own_reads::question;
use super::snapshot::entry_at;
use super::{Node, Origin};
use crate::kv::{Answer, Command, Request};
use crate::raft::{Index, Payload};

impl Node {
    /// Finds the last entry that this node has yet to apply, and that may change users. What is only on
    /// disk may do so.
    pub(super) fn look_for_users(&mut self) {
        let may_change = |index: &Index| match entry_at(&self.raft, &self.reread, *index) {
            Some(entry) => matches!(&entry.payload,
                Payload::Command(command) if Command::changes_users(command)),
            None => true,
        };
        let mut unapplied = self.machine.applied() + 1..=self.raft.log().last().index;
        self.users_known_at = unapplied.rfind(may_change).unwrap_or(0);
    }

    /// Whether this node has applied every change of users that was in its log when it started, or began
    /// to lead. Entries that a new leader has replaced do not count.
    #[inline]
    pub(super) fn knows_users(&self) -> bool {
        self.machine.applied() >= self.users_known_at.min(self.raft.log().last().index)
    }

    /// Whether this node has a state that it may show.
    pub fn has_state(&self) -> bool {
        self.machine.applied() > 0 && self.divergence.is_none() && self.knows_users()
    }

    /// Whether a connected member speaks only protocol versions before this one.
    pub(crate) fn has_member_before(&self, version: u16) -> bool {
        let mut peers = self.connected.values().map(|connected| &connected.peer);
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
        users >= self.machine.users().version() || *request == question()
    }

    /// The leader has answered a forwarded request. Its client hears of a change of users once this node
    /// has applied it too. So what the client does next sees it.
    pub(super) fn end_when_applied(&mut self, id: u64, answer: Answer) {
        let changes_users = self.forwards.get(&id).is_some_and(|forwarded| {
            matches!(&forwarded.request, Request::Write { command } if Command::changes_users(command))
        });
        match answer {
            Answer::Written { index, .. } if changes_users && index > self.machine.applied() => {
                self.early_answers.push((index, id, answer));
            }
            answer => self.end_forward(id, answer),
        }
    }

    pub(super) fn release_early_answers(&mut self) {
        let applied = self.machine.applied();
        while let Some(at) = self.early_answers.iter().position(|(index, ..)| *index <= applied) {
            let (_, id, answer) = self.early_answers.remove(at);
            self.end_forward(id, answer);
        }
    }
}
