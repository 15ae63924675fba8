//! Which requests a change of users concerns.
//!
//! The node that a client is connected to checks its requests, and may be behind. So each request
//! carries a [`Grant`], which names its user and that user's permissions. If the leader knows other
//! permissions of that user, it checks the request itself. Thus a change holds for every request that
//! comes after its answer, at any node, and fails only the requests that it forbids.
//!
//! A request that names no user carries the version of the users instead, and the leader refuses an
//! older one than its own.

use super::answers::{failure, users_have_changed};
use super::snapshot::entry_at;
use super::{Node, Origin, Routing, Submission, Submitted, Ticket};
use raftkv_kv::{Command, Envelope, Failure, FailureCode, Grant, Request, User};
use raftkv_raft::Index;

/// Whether a user may send a request. Only the protocols know what rules mean.
pub(super) type AclCheck = fn(&User, &Submission) -> bool;

impl Node {
    pub fn set_acl_check(&mut self, check: AclCheck) {
        self.acl_check = check;
    }

    /// As [`Node::request`]. `users` is the encoded grant, or the version of the users, that has
    /// allowed the request.
    #[inline]
    pub fn request_as(
        &mut self,
        users: Index,
        ticket: Ticket,
        request: impl Into<Submission>,
        routing: Routing,
    ) -> usize {
        let origin = Origin::Client { ticket, users, arrival: self.next_id() };
        self.submit(Submitted { origin, submission: request.into(), routing })
    }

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
    pub fn may_lack_users(&self) -> bool {
        !self.has_caught_up_once() && (!self.knows_users() || self.raft.is_damaged())
    }

    /// Whether this node has a state that it may show. A new leader keeps the one that it has shown as a
    /// follower, although it takes no request until it knows the users.
    pub fn has_state(&self) -> bool {
        self.machine.applied() > 0
            && self.divergence.is_none()
            && (self.has_caught_up_once() || self.knows_users())
            && !self.may_outrun_users()
    }

    /// Whether this node leads, and has applied every write that any client has had an answer to.
    pub fn has_applied_all_answered(&self) -> bool {
        let is_applied = |index| index <= self.machine.applied();
        self.term_in_charge().is_some() && self.raft.read_index().is_some_and(is_applied)
    }

    /// Whether this node leads, and a follower may have acknowledged a write that changes this read.
    pub fn misses_announced(&mut self, read: &Request) -> bool {
        self.raft.is_leader()
            && self.reads.conflicts.affect(
                read,
                self.raft.announced_index(),
                &self.raft,
                &self.machine,
            )
    }

    /// Like `has_applied_all_answered`, but for the writes that change this read.
    pub fn has_applied_all_for(&mut self, read: &Request) -> bool {
        match self.raft.read_index() {
            Some(index) => {
                self.term_in_charge().is_some()
                    && !self.reads.conflicts.affect(read, index, &self.raft, &self.machine)
            }
            None => self.admit_lease_read(read),
        }
    }

    /// Whether this node is the only member, and leads.
    pub fn leads_alone(&self) -> bool {
        self.term_in_charge().is_some()
            && self.raft.membership().members.len() == 1
            && self.raft.membership_is_committed()
    }

    /// Whether this node may lack an acknowledged write. A leader may have been deposed without knowing.
    pub fn may_lag(&self) -> bool {
        self.raft.membership().voter_count() > 1 || !self.has_applied_all_answered()
    }

    /// Whether the present users allow a request. A node that is behind may always ask how far it is.
    #[inline]
    pub(super) fn is_allowed_still(
        &self,
        origin: Origin,
        request: &(impl Clone + Into<Submission>),
    ) -> bool {
        let users = origin.users();
        self.allows(users, request) || request.clone().into().is_barrier()
    }

    #[inline]
    fn allows(&self, users: Index, request: &(impl Clone + Into<Submission>)) -> bool {
        let present = self.machine.users();
        let Some(grant) = Grant::decode(users) else { return users >= present.version() };
        present.honour(grant)
            || present
                .holder_of(grant)
                .is_some_and(|user| (self.acl_check)(user, &request.clone().into()))
    }

    /// The answer to a request that is not [allowed still](Node::is_allowed_still).
    pub(super) fn refusal_by_users(&self, origin: Origin) -> Failure {
        let users = origin.users();
        let error = match Grant::decode(users).map(|it| self.machine.users().holder_of(it)) {
            None => return users_have_changed(),
            Some(None) => "NOAUTH Authentication required; nothing was done",
            Some(Some(_)) => {
                "NOPERM The user has just lost a permission for this; nothing was done"
            }
        };
        failure(FailureCode::NotPossible, error.to_owned())
    }
}
