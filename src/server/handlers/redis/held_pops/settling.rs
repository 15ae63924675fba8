//! Compares the holds in the state with what this node knows, and proposes the difference.

use super::HeldPops;
use super::receipts::{Taker, Verdict};
use crate::kv::{HeldPop, QueuesChange, Request};
use crate::net::Net;
use crate::node::{Node, Routing, Ticket};
use crate::protocol::redis::Flag;
use crate::raft::NodeId;
use crate::server::handlers::table::RedisClients;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// It lies between the tickets of clients and those of scripts.
pub const SETTLE_TICKET: Ticket = 1 << 62;

const LOOK_EVERY: Duration = Duration::from_millis(100);
/// The leader returns the holds of a node that it has not heard for so long.
const SILENT_NODE_TIMEOUT: Duration = Duration::from_secs(5);
/// The receipts of an ended connection are kept for so long, because this node may lag behind the
/// answers.
const RECEIPTS_KEPT: Duration = Duration::from_secs(30);
/// One entry ends so many holds, and returns about so many bytes.
const SETTLED_HOLDS_MAX: usize = 4096;
const RETURNED_BYTES_MAX: usize = 4 * 1024 * 1024;

impl HeldPops {
    /// Once per tick.
    pub fn settle(
        &mut self,
        clients: &mut RedisClients<'_>,
        node: &mut Node,
        net: &mut Net,
        now: Instant,
    ) {
        self.is_protecting = !node.machine().queues().is_empty();
        if now < self.next_look || (self.receipts.is_empty() && !self.may_hold(node)) {
            return;
        }
        self.next_look = now + LOOK_EVERY;
        self.receipts.retain(|_, it| it.ended_at.is_none_or(|ended| now < ended + RECEIPTS_KEPT));
        let reaches_leader = node.reaches_leader();
        for receipts in self.receipts.values_mut().filter(|it| it.ended_at.is_none()) {
            let Some(client) = clients.get_mut(receipts.conn) else { continue };
            let is_answered = client.slots.len() == 0;
            if is_answered {
                receipts.note_written(net, now);
            }
            let is_blocked = client.command.is_some_and(|row| row.has(Flag::Blocking));
            if reaches_leader && (is_answered || is_blocked) {
                receipts.note_served(now);
            }
            // Its pushes fail now, possibly on another connection of its pool.
            if receipts.taker == Taker::Scheduler && node.is_cut_off() {
                receipts.ended_at = Some(now);
            }
        }
        if self.is_settling || !reaches_leader || !node.has_caught_up_once() {
            return;
        }
        if let Some(change) = self.missing_patterns(node).or_else(|| self.settlement(node, now)) {
            self.is_settling = true;
            let request = Request::Write { command: change.to_bytes().into() };
            node.request(
                SETTLE_TICKET,
                request,
                Routing::Forward { client: u64::MAX - 1, after: 0 },
            );
        }
    }
}

impl HeldPops {
    /// Whatever the answer is, the next look starts from the state again.
    pub fn note_settled(&mut self) {
        self.is_settling = false;
    }

    fn missing_patterns(&self, node: &Node) -> Option<QueuesChange> {
        let is_missing = self.configured.iter().any(|it| !node.machine().queues().has(it));
        let is_due = is_missing && node.raft().is_leader() && node.traces_requests();
        is_due.then(|| QueuesChange::Protect(self.configured.clone()))
    }

    fn settlement(&mut self, node: &Node, now: Instant) -> Option<QueuesChange> {
        let (queues, silent) = (node.machine().queues(), self.silent_nodes(node, now));
        let own = queues.holds_of(node.raft().id()).map(|hold| (hold, self.judge(hold, node)));
        let orphans = silent.into_iter().flat_map(|id| queues.holds_of(id));
        let (mut confirmed, mut returned, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (hold, verdict) in own.chain(orphans.map(|hold| (hold, Verdict::Returns))) {
            match verdict {
                Verdict::Confirmed => confirmed.push(hold.holder),
                Verdict::Returns if bytes < RETURNED_BYTES_MAX => {
                    bytes += hold.bytes();
                    returned.push(hold.holder);
                }
                Verdict::Returns | Verdict::Stays => {}
            }
            if confirmed.len() + returned.len() >= SETTLED_HOLDS_MAX {
                break;
            }
        }
        let is_needed = !confirmed.is_empty() || !returned.is_empty();
        is_needed.then_some(QueuesChange::Settle { confirmed, returned })
    }

    fn judge(&self, hold: &HeldPop, node: &Node) -> Verdict {
        let rule = node.machine().queues().rule_of(&hold.key);
        let receipts = self.receipts.get(&hold.holder.connection);
        receipts.map_or(Verdict::Returns, |receipts| receipts.judge(hold.holder.pop, rule))
    }

    fn silent_nodes(&mut self, node: &Node, now: Instant) -> Vec<NodeId> {
        let raft = node.raft();
        let holds = node.machine().queues().holds().take_while(|_| raft.is_leader());
        let is_silent = |id: &NodeId| *id != raft.id() && !raft.was_heard_lately(*id);
        let silent: BTreeSet<_> = holds.map(|hold| hold.holder.node).filter(is_silent).collect();
        self.silent_since.retain(|id, _| silent.contains(id));
        let is_over =
            |id: &NodeId| now >= *self.silent_since.entry(*id).or_insert(now) + SILENT_NODE_TIMEOUT;
        silent.into_iter().filter(is_over).collect()
    }
}
