//! Compares the holds in the state with what this node knows, and proposes the difference.

use super::HeldPops;
use crate::kv::{Confirmation, Grant, HeldPop, Holder, QueuesChange, Recorder, Request};
use crate::net::Net;
use crate::node::{Node, Routing, Ticket};
use crate::raft::{Index, NodeId};
use crate::server::handlers::table::RedisClients;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

/// It lies between the tickets of clients and those of scripts.
pub const SETTLE_TICKET: Ticket = 1 << 62;

const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How long a hold waits for the record of its job, or for its silent node.
const GRACE_PERIOD: Duration = Duration::from_secs(5);
/// The receipts of an ended connection are kept for so long, because this node may lag behind the
/// answers.
const RECEIPTS_KEPT: Duration = Duration::from_secs(30);
/// One entry ends so many holds, and returns about so many bytes.
const SETTLED_HOLDS_MAX: usize = 2048;
const RETURNED_BYTES_MAX: usize = 4 * 1024 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    Stays,
    Confirmed,
    /// It returns unless its job is recorded within the grace period.
    Unrecorded,
    Returns,
}

/// Only its node knows whether a claimed delivery was sent, so it stays open until that is removed.
fn settlement_of_deliveries(node: &Node, silent: &[NodeId]) -> Option<QueuesChange> {
    let deliveries = node.machine().queues().deliveries();
    let (mut unclaimed, mut in_doubt) = (Vec::new(), Vec::new());
    for (index, id) in deliveries.open().filter(|(_, id)| silent.contains(id)) {
        if deliveries.awaits_claim(index) {
            unclaimed.push(index);
        } else if !deliveries.is_claimed(index) || !node.raft().membership().contains(id) {
            in_doubt.push(index);
        }
        if unclaimed.len() + in_doubt.len() == QueuesChange::SETTLED_POPS_MAX {
            break;
        }
    }
    if !unclaimed.is_empty() {
        return Some(QueuesChange::RevokeDeliveries(unclaimed));
    }
    (!in_doubt.is_empty()).then(|| deliveries.settlement_in_doubt(in_doubt.into_iter()))
}

impl HeldPops {
    /// Once per tick.
    pub fn settle(
        &mut self,
        clients: &mut RedisClients<'_>,
        node: &mut Node,
        net: &mut Net,
        now: Instant,
    ) {
        self.is_protecting = node.machine().queues().is_protecting() || !self.receipts.is_empty();
        if self.receipts.is_empty()
            && node.machine().queues().is_idle()
            && !self.may_have_patterns(node)
        {
            return self.silent_since.clear();
        }
        if now < self.next_look {
            return;
        }
        self.next_look = now + LOOK_EVERY;
        self.receipts.retain(|_, it| it.ended_at.is_none_or(|ended| now < ended + RECEIPTS_KEPT));
        if !node.reaches_leader() {
            // No record can be written now, so the grace period begins anew.
            return self.unrecorded.clear();
        }
        for receipts in self.receipts.values_mut().filter(|it| it.ended_at.is_none()) {
            if clients.get_mut(receipts.conn).is_some_and(|client| client.slots.len() == 0) {
                receipts.note_idle(net, now);
            }
        }
        if self.is_settling || !node.has_caught_up_once() {
            return;
        }
        if let Some(change) = self.missing_patterns(node).or_else(|| self.settlement(node, now)) {
            self.is_settling = true;
            let request = Request::Write { command: change.to_bytes().into() };
            node.request_as(
                Grant::UNCONDITIONAL.encode(),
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
        let is_due = is_missing && node.raft().is_leader();
        is_due.then(|| QueuesChange::Protect(self.configured.clone()))
    }

    /// Whether this node has told all that only it knows. A follower passes a reply on before its state
    /// has the hold.
    pub fn are_settled(&self, node: &Node) -> bool {
        let mut own = node.machine().queues().holds_of(node.raft().id());
        own.all(|hold| self.judge(hold, node) == Verdict::Unrecorded)
            && (self.receipts.is_empty() || node.machine().applied() >= self.answered)
    }

    fn settlement(&mut self, node: &mut Node, now: Instant) -> Option<QueuesChange> {
        let silent = self.silent_nodes(node, now);
        // What this leader has not answered yet has certainly reached no client.
        if !silent.iter().all(|id| node.return_pops_of(*id)) {
            return None;
        }
        if let Some(change) = settlement_of_deliveries(node, &silent) {
            return Some(change);
        }
        let queues = node.machine().queues();
        let own = queues.holds_of(node.raft().id()).map(|hold| (hold, self.judge(hold, node)));
        let orphans = silent.into_iter().flat_map(|id| queues.holds_of(id));
        let all: Vec<_> = own.chain(orphans.map(|hold| (hold, Verdict::Returns))).collect();
        let unrecorded = all.iter().filter(|(_, verdict)| *verdict == Verdict::Unrecorded);
        self.note_unrecorded(unrecorded.map(|(hold, _)| hold.holder), now);
        let is_overdue =
            |hold: &HeldPop| now >= self.unrecorded[&hold.holder.whole()].1 + GRACE_PERIOD;
        let (mut confirmed, mut returned, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (hold, verdict) in all {
            match verdict {
                Verdict::Stays => {}
                Verdict::Confirmed => confirmed.push(hold.holder),
                Verdict::Unrecorded if !is_overdue(hold) => {}
                Verdict::Unrecorded | Verdict::Returns if bytes >= RETURNED_BYTES_MAX => {}
                Verdict::Unrecorded | Verdict::Returns => {
                    bytes += hold.bytes();
                    returned.push(hold.holder);
                }
            }
            if confirmed.len() + returned.len() >= SETTLED_HOLDS_MAX {
                break;
            }
        }
        let is_full = node.no_growth().is_some();
        let is_refused =
            |it: &Holder| self.receipts.get(&it.connection).is_some_and(|it| it.is_refused);
        let blameless: Vec<_> =
            returned.iter().copied().filter(|it| is_full || is_refused(it)).collect();
        if !blameless.is_empty() {
            return Some(QueuesChange::Release(blameless));
        }
        let is_needed = !confirmed.is_empty() || !returned.is_empty();
        is_needed.then_some(QueuesChange::Settle { confirmed, returned })
    }

    /// The grace period of a pop begins anew whenever one of its jobs is recorded.
    fn note_unrecorded(&mut self, holders: impl Iterator<Item = Holder>, now: Instant) {
        let mut pops = BTreeMap::new();
        holders.for_each(|holder| pops.entry(holder.whole()).or_insert((0, now)).0 += 1);
        for (pop, (jobs, since)) in &mut pops {
            *since = self.unrecorded.get(pop).filter(|it| it.0 == *jobs).map_or(now, |it| it.1);
        }
        self.unrecorded = pops;
    }

    fn judge(&self, hold: &HeldPop, node: &Node) -> Verdict {
        let (queues, pop) = (node.machine().queues(), hold.holder.pop);
        let recorder = queues.recorder_of(hold, node.machine().membership().level);
        let needs_pop =
            recorder.is_some() || queues.rule_of(&hold.key) == Some(Confirmation::NextPop);
        match self.receipts.get(&hold.holder.connection) {
            Some(it) if pop <= it.followed || (pop <= it.delivered && !needs_pop) => {
                Verdict::Confirmed
            }
            Some(it) if it.is_refused => Verdict::Returns,
            // Its pushes may fail on any connection of a pool.
            _ if hold.recorder() == Some(Recorder::HueyScheduler)
                && hold.holder != hold.holder.whole() =>
            {
                Verdict::Unrecorded
            }
            // A worker that runs a job in its only thread reads the next one afterwards.
            Some(it) if it.ended_at.is_none() => Verdict::Stays,
            _ if recorder.is_some() => Verdict::Unrecorded,
            _ => Verdict::Returns,
        }
    }

    /// A node with a full disk still answers, but its log stands still before the pops of its clients.
    fn silent_nodes(&mut self, node: &Node, now: Instant) -> Vec<NodeId> {
        let (raft, queues) = (node.raft(), node.machine().queues());
        let holds = queues.holds().map(|hold| (hold.index, hold.holder.node));
        let pops = holds.chain(queues.deliveries().open()).take_while(|_| raft.is_leader());
        let is_silent = |&(index, id): &(Index, NodeId)| {
            id != raft.id() && (!raft.was_heard_lately(id) || raft.match_index(id) < index)
        };
        let silent: BTreeSet<_> = pops.filter(is_silent).map(|(_, id)| id).collect();
        self.silent_since
            .retain(|id, (end, _)| silent.contains(id) && *end == raft.match_index(*id));
        let is_over = |id: &NodeId| {
            let (_, since) = self.silent_since.entry(*id).or_insert((raft.match_index(*id), now));
            now >= *since + GRACE_PERIOD
        };
        silent.into_iter().filter(is_over).collect()
    }
}
