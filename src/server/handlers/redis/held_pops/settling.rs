//! Compares the holds in the state with what this node knows, and proposes the difference.

use super::HeldPops;
use super::receipts::{Ending, Receipts};
use crate::handlers::table::RedisClients;
use raftkv_kv::{Confirmation, Grant, HeldPop, Holder, QueuesChange, Request};
use raftkv_net::{ConnId, Net};
use raftkv_node::{Node, Routing, Ticket};
use raftkv_raft::{Index, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// It lies between the tickets of clients and those of scripts.
pub const SETTLE_TICKET: Ticket = 1 << 62;

const LOOK_EVERY: Duration = Duration::from_millis(100);
/// A client that has acknowledged a reply has received it if nothing fails for so long.
const RECEIPT_TIME: Duration = Duration::from_secs(10);
/// After a failure, a hold waits so long for the record of its job, or for its silent node.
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
    /// It is confirmed unless something fails within [`RECEIPT_TIME`].
    Acknowledged,
    /// It returns unless its job is recorded within the grace period.
    Unrecorded,
    Returns,
}

/// A pop has had this verdict, for so many of its jobs, since this time.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wait {
    verdict: Verdict,
    jobs: usize,
    since: Instant,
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
    #[inline]
    pub fn is_look_due(&self, now: Instant) -> bool {
        now >= self.next_look
    }

    /// Returns the connections that need not stay open for an acknowledgement any more.
    pub fn look(
        &mut self,
        clients: &mut RedisClients<'_>,
        node: &mut Node,
        net: &mut Net,
        now: Instant,
    ) -> Vec<ConnId> {
        self.is_protecting = node.machine().queues().is_protecting() || !self.receipts.is_empty();
        self.next_look = now + LOOK_EVERY;
        self.receipts.retain(|_, it| it.ended.is_none_or(|(_, at)| now < at + RECEIPTS_KEPT));
        let acknowledged = self.look_at_connections(clients, net);
        if node.machine().queues().is_idle() && self.configured.is_empty() {
            self.silent_since.clear();
            self.waits.clear();
        } else if node.reaches_leader() {
            self.settle(node, now);
        } else {
            // No record can be written now, so all waits begin anew.
            self.waits.clear();
        }
        acknowledged
    }

    fn look_at_connections(
        &mut self,
        clients: &mut RedisClients<'_>,
        net: &mut Net,
    ) -> Vec<ConnId> {
        let mut awaited = Vec::new();
        let is_open = |it: &&mut Receipts| it.has_open_pops() || it.awaits_acknowledgement();
        for receipts in self.receipts.values_mut().filter(is_open) {
            receipts.limit_unacknowledged(net);
            awaited.push(receipts.conn);
        }
        awaited.retain(|conn| {
            clients.get_mut(*conn).is_some_and(|client| {
                let was_awaited = client.consumer.awaits_acknowledgement;
                self.look_at(client, net);
                was_awaited && !client.consumer.awaits_acknowledgement
            })
        });
        awaited
    }

    fn settle(&mut self, node: &mut Node, now: Instant) {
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
        self.note_waits(&all, now);
        let has_waited =
            |hold: &HeldPop, time| now >= self.waits[&hold.holder.whole()].since + time;
        let (mut confirmed, mut returned, mut bytes) = (Vec::new(), Vec::new(), 0);
        for (hold, verdict) in all {
            match verdict {
                Verdict::Stays => {}
                Verdict::Acknowledged if !has_waited(hold, RECEIPT_TIME) => {}
                Verdict::Acknowledged | Verdict::Confirmed => confirmed.push(hold.holder),
                Verdict::Unrecorded if !has_waited(hold, GRACE_PERIOD) => {}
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

    /// The wait of a pop begins anew whenever one of its jobs is recorded, because Huey's scheduler
    /// takes all due jobs at once, and pushes them one by one.
    fn note_waits(&mut self, holds: &[(&Rc<HeldPop>, Verdict)], now: Instant) {
        let mut waits = BTreeMap::new();
        for &(hold, verdict) in holds {
            if matches!(verdict, Verdict::Acknowledged | Verdict::Unrecorded) {
                let first = Wait { verdict, jobs: 0, since: now };
                waits.entry(hold.holder.whole()).or_insert(first).jobs += 1;
            }
        }
        for (pop, wait) in &mut waits {
            let goes_on = |it: &&Wait| it.verdict == wait.verdict && it.jobs == wait.jobs;
            wait.since = self.waits.get(pop).filter(goes_on).map_or(now, |it| it.since);
        }
        self.waits = waits;
    }

    fn judge(&self, hold: &HeldPop, node: &Node) -> Verdict {
        let (queues, pop) = (node.machine().queues(), hold.holder.whole().pop);
        let awaits_record = queues.awaits_record(hold);
        let after_failure = if awaits_record { Verdict::Unrecorded } else { Verdict::Returns };
        let Some(receipts) = self.receipts.get(&hold.holder.connection) else {
            return after_failure;
        };
        let has_arrived = pop <= receipts.acknowledged
            && !(awaits_record && pop <= receipts.doubted)
            && queues.rule_of(&hold.key) != Some(Confirmation::NextPop);
        // The failure of another node may have caused the close, and takes time to become known here.
        let may_hear_of_failure =
            awaits_record && !self.is_closing && node.raft().membership().members.len() > 1;
        match receipts.ended {
            _ if pop <= receipts.followed => Verdict::Confirmed,
            None if has_arrived => Verdict::Acknowledged,
            // A worker that runs a job in its only thread reads the next one afterwards.
            None => Verdict::Stays,
            Some((Ending::InOrder, _)) if has_arrived && may_hear_of_failure => {
                Verdict::Acknowledged
            }
            Some((Ending::InOrder, _)) if has_arrived => Verdict::Confirmed,
            Some(_) if receipts.is_refused => Verdict::Returns,
            Some(_) => after_failure,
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
