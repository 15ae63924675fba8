//! The replies that wait until the log has granted this node's claim to their deliveries
//! (`kv/queues/deliveries/claims.rs`). The claims of one turn share an entry.

use super::WaiterId;
use super::settling::propose;
use crate::handlers::requests::{ReplyTo, Requests};
use raftkv_kv::{Answer, QueuesChange};
use raftkv_node::{Node, Ticket};
use raftkv_raft::Index;
use std::time::Instant;

#[derive(Debug)]
pub(super) struct ClaimedReply {
    pub waiter: WaiterId,
    /// Of the pop's entry.
    pub index: Index,
    pub reply: Vec<u8>,
    /// After this time, a request that fails is not repeated.
    pub deadline: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Claims {
    due: Vec<ClaimedReply>,
    asked: Vec<(Ticket, Vec<ClaimedReply>)>,
    /// They are due again after the next tick.
    failed: Vec<ClaimedReply>,
    /// Each with whether it may be sent.
    pub decided: Vec<(ClaimedReply, bool)>,
}

impl Claims {
    pub fn add(&mut self, reply: ClaimedReply) {
        self.due.push(reply);
    }

    pub fn has_work(&self) -> bool {
        !self.due.is_empty() || !self.decided.is_empty()
    }

    pub fn is_empty(&self) -> bool {
        !self.has_work() && self.asked.is_empty() && self.failed.is_empty()
    }

    pub fn tick(&mut self) {
        self.due.append(&mut self.failed);
    }

    /// Once per turn, after the node's answers.
    pub fn ask(&mut self, node: &mut Node, requests: &mut Requests, now: Instant) {
        while !self.due.is_empty() {
            let later = self.due.split_off(self.due.len().min(QueuesChange::SETTLED_POPS_MAX));
            let replies = std::mem::replace(&mut self.due, later);
            let claim = QueuesChange::ClaimDeliveries(replies.iter().map(|it| it.index).collect());
            self.asked.push((propose(&claim, ReplyTo::Claims, node, requests, now), replies));
        }
    }

    pub fn note_answer(&mut self, ticket: Ticket, answer: &Answer, now: Instant) {
        let Some(place) = self.asked.iter().position(|it| it.0 == ticket) else { return };
        let granted = match answer {
            Answer::Written { outcome, .. } => outcome.as_reply().map(QueuesChange::pops_in_reply),
            _ => None,
        };
        for it in self.asked.remove(place).1 {
            match granted.as_ref().map(|granted| granted.binary_search(&it.index).is_ok()) {
                None if now < it.deadline => self.failed.push(it),
                is_granted => self.decided.push((it, is_granted == Some(true))),
            }
        }
    }
}
