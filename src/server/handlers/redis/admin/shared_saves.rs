//! Saves at the standalone port of a cluster that keeps Redis's files.
//!
//! A backup job reaches any member through a balancer, perhaps another one with each command, and then
//! copies the files of one member. So a save there is an order to all members, which travels as a
//! survey. Each member reports every change of its saves to the others, so that any node can tell how
//! far all have come.
//!
//! The reports repeat the newest order. A member that has missed it, or has lost it in a restart, thus
//! saves when it returns. Until then the save counts as failed, and `LASTSAVE` stays.
//!
//! `LASTSAVE` cannot simply be the oldest of the members' times: that changes as soon as the member with
//! the oldest file has saved. So it is a number of its own, which stays while an order is in flight.

use super::saves::Saves;
use raftkv_host::stamp::unix_ms;
use raftkv_node::Node;
use raftkv_protocol::binary::message::{MemberSaves, SaveLedger, SaveOrder, SaveReport};
use raftkv_raft::NodeId;
use raftkv_takeover::FileKinds;
use std::collections::BTreeMap;

/// The low bits of an order's number name its node, so that no two orders have the same number.
const NODE_BITS: u32 = 16;

#[derive(Default)]
pub struct SharedSaves {
    pub ledger: SaveLedger,
    /// The newest order for which this node has asked for a save.
    begun: u64,
    ended: u64,
    /// This node's unfinished saves by their numbers, each with the newest order that it fulfils.
    unfinished: BTreeMap<u64, u64>,
    /// The members that keep files, or may.
    savers: Vec<Saver>,
    is_in_force: bool,
}

struct Saver {
    id: NodeId,
    /// `None`: it has not reported since this node's start. A member of 0.9.0 never does.
    saves: Option<MemberSaves>,
    /// It is connected, and obeys orders.
    is_present: bool,
}

impl Saver {
    fn lacks(&self, order: u64) -> bool {
        self.saves.is_none_or(|it| it.ended < order)
    }
}

impl SharedSaves {
    /// Makes a new order, which includes what an unsettled one has asked for.
    pub(crate) fn give_order(&mut self, wanted: SaveOrder, own_number: u64) -> SaveOrder {
        let last = self.ledger.order;
        let open = self.kinds_if(true);
        // A node that has just started may not know the newest order, but its clock is later.
        let time = unix_ms().max((last.number >> NODE_BITS) + 1);
        self.ledger.order = SaveOrder {
            number: time.saturating_mul(1 << NODE_BITS) | u64::from(own_number as u16),
            rdb: wanted.rdb || open.rdb,
            aof: wanted.aof || open.aof,
            lifts_mark: wanted.lifts_mark || (last.lifts_mark && !self.is_settled()),
        };
        self.ledger.order
    }

    /// The save for a higher order may have begun before the client's command. So it takes another.
    pub(crate) fn receive_order(&mut self, order: SaveOrder, own_number: u64) {
        if order.number < self.ledger.order.number {
            self.give_order(order, own_number);
        } else {
            self.ledger.order = order;
        }
    }

    fn is_settled(&self) -> bool {
        self.ledger.settled >= self.ledger.order.number
    }

    /// The kinds of an unsettled order, if `holds`.
    fn kinds_if(&self, holds: bool) -> FileKinds {
        let (order, holds) = (self.ledger.order, holds && !self.is_settled());
        FileKinds { rdb: holds && order.rdb, aof: holds && order.aof }
    }

    fn reports(&self) -> impl Iterator<Item = MemberSaves> {
        self.savers.iter().filter_map(|it| it.saves)
    }

    /// Whether a member is still at work for this order, or has yet to report how that has ended.
    pub(super) fn awaits(&self, order: u64) -> bool {
        self.savers.iter().any(|it| it.is_present && it.lacks(order))
    }

    pub fn in_progress(&self) -> FileKinds {
        let order = self.ledger.order;
        let is_awaited = self.awaits(order.number);
        FileKinds { rdb: is_awaited && order.rdb, aof: is_awaited && order.aof }
    }

    pub fn failed(&self) -> FileKinds {
        let order = self.ledger.order.number;
        let missed = self.kinds_if(self.savers.iter().any(|it| !it.is_present && it.lacks(order)));
        FileKinds {
            rdb: missed.rdb || self.reports().any(|it| it.has_rdb_failed),
            aof: missed.aof || self.reports().any(|it| it.has_aof_failed),
        }
    }

    /// Whether the `dump.rdb` of some member may lack a write.
    pub fn has_changes(&self) -> bool {
        self.kinds_if(true).rdb || self.reports().any(|it| it.has_changes)
    }

    fn names(&self, node: &Node, is_meant: &dyn Fn(&Saver) -> bool) -> Option<String> {
        let members = &node.raft().membership().members;
        let meant = self.savers.iter().filter(|it| is_meant(it));
        let names: Vec<&str> = meant.filter_map(|it| Some(&*members.get(&it.id)?.name)).collect();
        (!names.is_empty()).then(|| names.join(", "))
    }

    /// The reply to a command whose order has not reached all members with files.
    pub(crate) fn error_of_order(&self, node: &Node, confirmed: &[NodeId]) -> Option<String> {
        let is_confirmed = |id| id == node.raft().id() || confirmed.contains(&id);
        let names = self.names(node, &|it| !it.is_present || !is_confirmed(it.id))?;
        Some(format!(
            "ERR the save is not done at {names}: not reached, not serving, or of an older release. \
             The other nodes save"
        ))
    }

    /// The reply to a `SAVE` that has failed at another member.
    pub(super) fn error_of_save(&self, node: &Node, order: u64) -> Option<String> {
        let has_failed =
            |it: &Saver| it.lacks(order) || it.saves.is_some_and(|it| it.has_rdb_failed);
        let names = self.names(node, &has_failed)?;
        Some(format!("ERR the save is not done at {names}: see cltraft why. The other nodes save"))
    }

    /// Moves the ledger on, if all members have ended the newest order.
    fn settle(&mut self) {
        let order = self.ledger.order.number;
        let Some(oldest) = self.reports().map(|it| it.last_at_s).min() else { return };
        if self.savers.iter().any(|it| it.lacks(order)) {
            return;
        }
        // Only the first time may be that of a start, as in Redis.
        let is_first = self.ledger.last_at_s == 0;
        let have_saved = self.reports().all(|it| it.has_saved && !it.has_rdb_failed);
        if have_saved && (self.kinds_if(true).rdb || oldest > self.ledger.last_at_s) {
            self.ledger.count = self.ledger.count.saturating_add(1);
        }
        if have_saved || (is_first && !self.failed().rdb) {
            self.ledger.last_at_s = self.ledger.last_at_s.max(oldest);
        }
        self.ledger.settled = self.ledger.settled.max(order);
    }
}

impl Saves {
    /// `None`: a save concerns only this node, because it is alone or no member keeps Redis's files.
    pub fn of_all(&self, is_standalone: bool) -> Option<&SharedSaves> {
        (is_standalone && self.shared.is_in_force).then_some(&self.shared)
    }

    /// Takes in the other members' last reports, and obeys a new order. `heard` also tells whether the
    /// member is connected. Returns this node's report.
    #[cold]
    pub(crate) fn follow_members(
        &mut self,
        node: &Node,
        heard: &dyn Fn(NodeId) -> Option<(SaveReport, bool)>,
    ) -> SaveReport {
        let (own_id, members) = (node.raft().id(), &node.raft().membership().members);
        for (report, _) in members.keys().filter_map(|id| heard(*id)) {
            self.shared.ledger.merge(&report.ledger);
        }
        let own = self.obey_order(node);
        let shared = &mut self.shared;
        shared.savers.clear();
        for &id in members.keys() {
            let (saves, is_connected) = match heard(id) {
                _ if id == own_id => (own, true),
                Some((report, is_connected)) => (report.own, is_connected),
                None => {
                    shared.savers.push(Saver { id, saves: None, is_present: false });
                    continue;
                }
            };
            let is_present = is_connected && saves.is_some_and(|it| it.is_ready);
            shared.savers.extend(saves.is_some().then_some(Saver { id, saves, is_present }));
        }
        // A node that catches up may not know all members yet.
        if node.has_caught_up_once() {
            shared.settle();
        }
        let has_seen_files = shared.ledger.last_at_s > 0 || shared.reports().next().is_some();
        shared.is_in_force = members.len() > 1 && !shared.savers.is_empty() && has_seen_files;
        SaveReport { ledger: shared.ledger, own }
    }

    fn obey_order(&mut self, node: &Node) -> Option<MemberSaves> {
        let (order, is_ready) = (self.shared.ledger.order, node.has_caught_up_once());
        if self.shared.begun < order.number && self.shared.is_settled() {
            // It has ended before this process began, or before this node was a member.
            self.shared.begun = order.number;
            self.shared.ended = order.number;
        } else if self.shared.begun < order.number && is_ready {
            let kinds = FileKinds { rdb: order.rdb, aof: order.aof };
            let save = self.want_files(kinds, order.lifts_mark, node.raft().known_commit())?;
            self.shared.begun = order.number;
            self.shared.unfinished.insert(save, order.number);
        }
        let (files, shared) = (self.files.as_deref()?, &mut self.shared);
        while let Some(save) =
            shared.unfinished.first_entry().filter(|it| files.has_ended(*it.key()))
        {
            shared.ended = shared.ended.max(save.remove());
        }
        if !shared.unfinished.is_empty() && files.in_progress() == FileKinds::default() {
            // `CONFIG SET appendonly no` has dropped the save, so the order is due again.
            shared.unfinished.clear();
            shared.begun = shared.ended;
        }
        Some(MemberSaves {
            ended: shared.ended,
            last_at_s: files.last_at_s,
            has_saved: files.count > 0,
            // A node with a full disk never gets the entries that its save waits for.
            is_ready: is_ready && !node.is_stalled() && !node.raft().is_damaged(),
            has_changes: !is_ready || files.rdb.changes(node) > 0,
            has_rdb_failed: files.rdb.error.is_some(),
            has_aof_failed: files.aof.error.is_some(),
        })
    }
}
