//! Checks requests against the keys of the leases that they use ([`LeaseUse`]).
//!
//! The check needs every key that was attached before the request came. A leader has them. Another node
//! may be behind, so it defers the request: it asks the leader for a read of no keys, which is answered
//! once this node has caught up, and then decides. A refusal always takes that way.

use super::Login;
use super::denials::Asker;
use crate::handlers::Handlers;
use crate::handlers::requests::ReplyTo;
use raftkv_kv::{Answer, Failure, FailureCode, Request};
use raftkv_net::Net;
use raftkv_node::{Node, Routing, Ticket};
use raftkv_protocol::acl::{Denial, LeaseUse};
use raftkv_raft::Index;

/// The work of comparing one key with a user's rules, in the unit of `kv/costs/work.rs`.
const KEY_CHECK_WORK: u64 = 128;

/// A request that waits until this node has caught up.
#[derive(Debug)]
pub struct DeferredRequest {
    pub request: Request,
    pub routing: Routing,
    pub login: Login,
    /// What has allowed its command and its own keys ([`Login::authority`]).
    pub authority: Index,
}

impl Login {
    /// Whether the request has to be deferred. Adds the cost of the check to `work`.
    #[inline]
    pub fn must_defer(&mut self, request: &Request, node: &Node, work: &mut u64) -> bool {
        if self.is_unrestricted(node.users()) {
            return false;
        }
        let Some(used) = LeaseUse::of(request, node.machine().store()) else { return false };
        !node.has_applied_all_answered() || self.check_leases(&used, node, work).is_err()
    }

    pub fn check_leases(&self, used: &LeaseUse, node: &Node, work: &mut u64) -> Result<(), Denial> {
        let user = self.user(node.users()).ok_or(Denial::Command("lease".to_owned()))?;
        let mut steps = 0;
        let checked = used.check(user, node.machine().store(), &mut steps);
        *work += steps * KEY_CHECK_WORK;
        checked
    }
}

impl Handlers {
    /// Returns the answer for the client. `None`: it answered the barrier of a deferred request,
    /// which the node now has under the same ticket.
    #[inline]
    pub fn resume_deferred(
        &mut self,
        ticket: Ticket,
        answer: Answer,
        node: &mut Node,
        net: &Net,
    ) -> Option<Answer> {
        let Some((recipient, deferred)) = self.requests.take_deferred(ticket) else {
            return Some(answer);
        };
        let DeferredRequest { request, routing, login, authority } = deferred;
        let is_awaited = match recipient.reply {
            ReplyTo::Call(id, _) => self.etcd_calls().has_call(recipient.conn, id),
            _ => self.all.get(&recipient.conn).is_some(),
        };
        let remote = net.remote_addr(recipient.conn).filter(|_| is_awaited);
        let failure = match (answer, remote) {
            (Answer::Failed(failure), _) => failure,
            // The key of a lock must not be written after its removal.
            (_, None) => try_again("the client has gone"),
            (Answer::Found { index, .. }, _) if index > node.machine().applied() => {
                try_again("this node is far behind the leader")
            }
            (_, Some(remote)) => {
                let work = &mut self.requests.work;
                let used = LeaseUse::of(&request, node.machine().store());
                let Some(Err(denial)) = used.map(|it| login.check_leases(&it, node, work)) else {
                    node.request_as(authority, ticket, request, routing);
                    return None;
                };
                let asker =
                    Asker { user: login.name(), client: None, remote, at: recipient.arrived };
                self.access.note_denial(asker, &denial, "toplevel", &mut self.counts);
                let message = lease_error(&denial, asker.user);
                Failure { code: FailureCode::NotPossible, message, leader: None }
            }
        };
        Some(Answer::Failed(failure))
    }
}

/// The error for a user who may not use a key of a lease.
pub fn lease_error(denial: &Denial, user: &str) -> String {
    format!("{} of the lease; nothing was done", denial.error(user))
}

fn try_again(why: &str) -> Failure {
    let message = format!("{why}; nothing was done, try again");
    Failure { code: FailureCode::Overloaded, message, leader: None }
}
