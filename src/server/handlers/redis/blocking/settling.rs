//! Tells the log whether this node has sent the replies to its held pops (`kv/queues/deliveries/`).
//!
//! A delivery returns if its client has left, or its answer was lost. Those from before a restart are in
//! doubt, as are those of a silent node, which the leader settles (`../held_pops/settling.rs`).

use crate::handlers::requests::{Recipient, ReplyTo, Requests};
use raftkv_kv::{Grant, QueuesChange, Request};
use raftkv_net::ConnId;
use raftkv_node::{Node, Routing, Ticket, WaiterId};
use raftkv_raft::Index;
use std::collections::BTreeMap;
use std::time::Instant;

/// The client as which this node settles. No connection has that number.
const SETTLING_CLIENT: u64 = u64::MAX - 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Dispatch {
    /// The reply waits for its claim (`claims.rs`).
    Undecided,
    Sent,
    Unsent,
    /// An earlier process had the client. The pop returns unless that process has claimed it.
    Unclaimed,
}

#[derive(Debug)]
struct AnsweredPop {
    dispatch: Dispatch,
    /// A session or a protected queue seems to keep its elements, so it is reported only if the state
    /// shows a delivery. The others do not wait for this node to apply them.
    is_kept_elsewhere: bool,
    is_reported: bool,
}

#[derive(Debug, Default)]
pub(super) struct Settlements {
    /// By the index of their entries, until the state shows that they are settled.
    answered: BTreeMap<Index, AnsweredPop>,
    /// The waiters that have sent a held pop themselves, each with the applied index of that moment.
    /// This node may apply such a pop before it gets the answer.
    in_flight: BTreeMap<WaiterId, Index>,
    /// An earlier process may have sent the replies to the pops up to this index.
    caught_up_at: Option<Index>,
    is_due: bool,
    has_ticked: bool,
    /// A report has failed, so all are repeated after the next tick.
    pub has_failed: bool,
}

impl Settlements {
    pub fn add_in_flight(&mut self, id: WaiterId, node: &Node) {
        self.in_flight.insert(id, node.machine().applied());
    }

    pub fn is_in_flight(&self, id: WaiterId) -> bool {
        self.in_flight.contains_key(&id)
    }

    pub fn remove_in_flight(&mut self, id: WaiterId) {
        self.in_flight.remove(&id);
    }

    pub fn note(&mut self, index: Index, dispatch: Dispatch, is_kept_elsewhere: bool) {
        let pop = AnsweredPop { dispatch, is_kept_elsewhere, is_reported: false };
        self.answered.insert(index, pop);
        self.is_due = true;
    }

    /// Like `note`, after a claim. A claimed pop stays done anyway, so the report of a reply can share a
    /// later entry.
    pub fn note_claimed(&mut self, index: Index, dispatch: Dispatch) {
        let was_due = self.is_due;
        self.note(index, dispatch, false);
        self.is_due = was_due || dispatch == Dispatch::Unsent;
    }

    pub fn tick(&mut self, node: &Node) {
        self.has_ticked = true;
        if node.has_caught_up_once() {
            self.caught_up_at.get_or_insert(node.machine().applied());
        }
        self.is_due = !self.answered.is_empty() || !node.machine().queues().deliveries().is_empty();
    }

    /// Whether the log has been asked to note each reply.
    pub fn are_reported(&self) -> bool {
        self.answered.values().all(|pop| pop.is_reported && !self.has_failed)
    }

    /// Once per turn, after the node's answers.
    #[inline]
    pub fn settle(&mut self, node: &mut Node, requests: &mut Requests, now: Instant) {
        if std::mem::take(&mut self.is_due) {
            self.report(node, requests, now);
        }
    }

    fn compare_with_state(&mut self, node: &Node) {
        let (deliveries, applied) =
            (node.machine().queues().deliveries(), node.machine().applied());
        let has_failed = std::mem::take(&mut self.has_failed);
        self.answered.retain(|index, pop| {
            pop.is_reported &= !has_failed;
            match pop.dispatch {
                Dispatch::Unclaimed => deliveries.awaits_claim(*index),
                _ => *index > applied || deliveries.is_open(*index),
            }
        });
        let decided = self.in_flight.values().copied().min().unwrap_or(applied);
        let own = deliveries
            .open()
            .filter(|(index, holder)| *holder == node.raft().id() && *index <= decided);
        let mut unknown: Vec<Index> =
            own.map(|(index, _)| index).filter(|it| !self.answered.contains_key(it)).collect();
        if let Some(caught_up_at) = self.caught_up_at.filter(|_| !unknown.is_empty()) {
            node.retain_unanswerable(&mut unknown);
            for index in unknown {
                let dispatch = if index <= caught_up_at && deliveries.awaits_claim(index) {
                    Dispatch::Unclaimed
                } else if index > caught_up_at || deliveries.returns_in_doubt(index) {
                    Dispatch::Unsent
                } else {
                    Dispatch::Sent
                };
                self.note(index, dispatch, false);
            }
        }
    }

    fn report(&mut self, node: &mut Node, requests: &mut Requests, now: Instant) {
        if std::mem::take(&mut self.has_ticked) {
            self.compare_with_state(node);
        }
        if !node.reaches_leader() {
            return;
        }
        let deliveries = node.machine().queues().deliveries();
        let unreported = self.answered.iter_mut().filter(|(index, pop)| {
            !pop.is_reported
                && pop.dispatch != Dispatch::Undecided
                && (!pop.is_kept_elsewhere || deliveries.is_open(**index))
        });
        let (mut sent, mut returned, mut revoked) = (Vec::new(), Vec::new(), Vec::new());
        for (index, pop) in unreported.take(QueuesChange::SETTLED_POPS_MAX) {
            pop.is_reported = true;
            match pop.dispatch {
                Dispatch::Sent => sent.push(*index),
                Dispatch::Unsent => returned.push(*index),
                Dispatch::Unclaimed => revoked.push(*index),
                Dispatch::Undecided => {}
            }
        }
        self.is_due = sent.len() + returned.len() + revoked.len() == QueuesChange::SETTLED_POPS_MAX;
        if !sent.is_empty() || !returned.is_empty() {
            let change = QueuesChange::SettleDeliveries { sent, returned };
            propose(&change, ReplyTo::ReturnedPop, node, requests, now);
        }
        if !revoked.is_empty() {
            let change = QueuesChange::RevokeDeliveries(revoked);
            propose(&change, ReplyTo::ReturnedPop, node, requests, now);
        }
    }
}

pub(super) fn propose(
    change: &QueuesChange,
    reply: ReplyTo,
    node: &mut Node,
    requests: &mut Requests,
    now: Instant,
) -> Ticket {
    let request = Request::Write { command: change.to_bytes().into() };
    let ticket = requests.enter(Recipient::new(ConnId::NONE, reply, now), &request);
    node.request_as(
        Grant::UNCONDITIONAL.encode(),
        ticket,
        request,
        Routing::Forward { client: SETTLING_CLIENT, after: 0 },
    );
    ticket
}
