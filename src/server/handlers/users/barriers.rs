//! Clients take a refused password or permission for final. So a node first makes sure that it has every
//! acknowledged change of users: it sends a barrier, and does not read the connection until the answer.
//! Then it judges the request again.
//!
//! A Redis client's barrier has a place among its replies, so `redis/gate.rs` sends that one.

use super::Login;
use crate::admission::{Pause, Step};
use crate::handlers::context::Context;
use crate::handlers::requests::ReplyTo;
use raftkv_kv::{Answer, Request};
use raftkv_net::ConnId;
use raftkv_node::Routing;
use raftkv_protocol::acl::Credentials;
use raftkv_raft::Index;
use std::collections::BTreeMap;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Barrier {
    InFlight,
    Reached,
    /// The barrier has failed, or the leader has answered it because this node is far behind.
    Missed,
}

/// A connection has at most one barrier.
#[derive(Debug, Default)]
pub(crate) struct UserBarriers(BTreeMap<ConnId, Barrier>);

impl UserBarriers {
    #[inline]
    pub fn holds(&self, conn: ConnId) -> bool {
        self.0.get(&conn) == Some(&Barrier::InFlight)
    }

    pub fn note_answer(&mut self, conn: ConnId, answer: &Answer, applied: Index) {
        if let Some(barrier) = self.0.get_mut(&conn) {
            let is_reached = matches!(answer, Answer::Found { index, .. } if *index <= applied);
            *barrier = if is_reached { Barrier::Reached } else { Barrier::Missed };
        }
    }

    pub fn forget(&mut self, conn: ConnId) {
        self.0.remove(&conn);
    }
}

impl Context<'_> {
    /// Takes in a message that may have to wait for a barrier. The answer counts only for that message,
    /// because the next one may follow a later change of users.
    #[inline]
    pub(crate) fn with_user_barrier(&mut self, receive: impl FnOnce(&mut Self) -> Step) -> Step {
        let barrier = self.shared.access.barriers.0.get(&self.conn).copied();
        if barrier == Some(Barrier::InFlight) {
            return Err(Pause::Stalled);
        }
        receive(self)?;
        if barrier.is_some() {
            self.shared.access.barriers.forget(self.conn);
        }
        Ok(())
    }

    /// Comes before a denial. After an error, the caller keeps the request, and judges it again later.
    #[cold]
    pub(crate) fn await_users(&mut self) -> Step {
        if !self.shared.access.barriers.0.contains_key(&self.conn)
            && self.can_confirm_users()
            && self.node.may_lag()
        {
            self.shared.access.barriers.0.insert(self.conn, Barrier::InFlight);
            let recipient = self.recipient(ReplyTo::UserBarrier);
            let routing = Routing::Forward { client: 0, after: 0 };
            let login = &mut Login::of_operator();
            self.shared.requests.submit(self.node, login, recipient, Request::barrier(), routing);
        }
        if self.is_awaiting_users() { Err(Pause::Stalled) } else { Ok(()) }
    }

    pub(crate) fn is_awaiting_users(&self) -> bool {
        self.shared.access.barriers.holds(self.conn)
    }

    fn can_confirm_users(&self) -> bool {
        self.node.service().is_up_to_date() && !self.node.is_cut_off()
    }

    /// Whether a password may be right although it is still refused after [`Context::await_users`].
    pub(crate) fn may_lack_password(&self, wanted: &Credentials) -> bool {
        let access = &self.shared.access;
        let is_of_flag = access.required_passwords().iter().any(|it| it.hash == wanted.password);
        !self.can_confirm_users()
            || access.barriers.0.get(&self.conn) == Some(&Barrier::Missed)
            || (is_of_flag && !access.knows_passwords(self.node))
    }
}
