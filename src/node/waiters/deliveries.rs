//! What keeps the elements of a parked pop until its client has been sent them.
//!
//! That is a delivery in the state (`kv/queues/deliveries/`).

use crate::Node;
use raftkv_kv::redis::{Invocation, RedisOp, Writing};
use raftkv_kv::rules::CLAIMED_DELIVERIES;
use raftkv_kv::{Answer, Command, HeldPop, Holder, Request};
use raftkv_raft::{Index, NodeId};

impl Node {
    /// The pop of a client of `node`, marked so that apply holds its elements. `None`: no change.
    pub fn as_delivery(&self, pop: &Request, node: NodeId) -> Option<Request> {
        let (db, pop, None) = pop.invocation()? else { return None };
        let of_node = Holder { node, ..Holder::default() }.to_bytes(0);
        let pop = Writing::Command(Invocation {
            holder: pop.holder.or(Some(&of_node)),
            level: pop.level.max(CLAIMED_DELIVERIES),
            is_delivery: true,
            awaits_claim: node != self.raft.id(),
            ..pop
        });
        let command = Command::Write { request: None, op: RedisOp::to_write(db, pop) };
        Some(Request::Write { command: command.to_bytes().into() })
    }

    /// Whether a session remembers this reply, or a protected queue holds its elements.
    pub fn is_kept_elsewhere(&self, pop: &Request, reply: &[u8]) -> bool {
        let Some((db, pop, None)) = pop.invocation() else { return true };
        let (queues, store) = (self.machine.queues(), self.machine.store());
        pop.holder.is_some()
            && HeldPop::of_reply((Holder::default(), 0), (db, &pop), reply)
                .is_some_and(|taken| queues.protects(&taken, self.marks_of(db, &pop), store))
    }

    /// Whether this node has applied a pop of its own clients for which the leader's answer is missing.
    pub fn has_unanswered_pops(&self) -> bool {
        self.waiters.registrations.applied_pops().is_some_and(|pops| !pops.is_empty())
    }

    /// Of these applied pops, keeps those whose replies this node is not going to give to its caller.
    pub fn retain_unanswerable(&self, pops: &mut Vec<Index>) {
        let Some(mut awaited) = self.waiters.registrations.applied_pops() else {
            return pops.clear();
        };
        for (_, answer) in &self.answers {
            if let Answer::Written { index, .. } = answer {
                awaited.insert(*index);
            }
        }
        pops.retain(|index| !awaited.contains(index));
    }
}
