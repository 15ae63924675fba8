//! etcd's clients act on what they see, so they must never see a write that a power cut can take back.
//! A message that is made while this node has unsynced entries leaves only after the next sync.
//!
//! That sync is enough, also for an answer of the leader. Every voter has an entry that has committed
//! from memory, and one synced copy of it is as safe as its disk (`raft/stretch.rs`).

use super::EtcdCalls;
use raftkv_net::{ConnId, Net};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// Shared by all clients of a node.
#[derive(Default)]
pub struct SyncGate {
    is_closed: Cell<bool>,
    waiting: RefCell<Vec<ConnId>>,
}

impl SyncGate {
    /// Call this after each flush, before anybody is answered.
    #[inline]
    pub fn set_closed(&self, is_closed: bool) {
        self.is_closed.set(is_closed);
    }

    #[inline]
    pub fn has_waiting(&self) -> bool {
        !self.waiting.borrow().is_empty()
    }
}

/// One connection's place at the gate.
pub(super) struct GatedOutput {
    gate: Rc<SyncGate>,
    conn: ConnId,
    is_waiting: bool,
}

impl GatedOutput {
    pub fn new(gate: &Rc<SyncGate>, conn: ConnId) -> Self {
        GatedOutput { gate: Rc::clone(gate), conn, is_waiting: false }
    }

    /// A message, or a piece of one, has been made out of the present state.
    #[inline]
    pub fn note_message(&mut self) {
        if self.gate.is_closed.get() && !std::mem::replace(&mut self.is_waiting, true) {
            self.gate.waiting.borrow_mut().push(self.conn);
        }
    }

    #[inline]
    pub fn is_waiting(&self) -> bool {
        self.is_waiting
    }
}

impl EtcdCalls<'_> {
    /// Sends what has waited for a sync that is over. Returns the connections concerned.
    #[inline]
    pub(super) fn release_synced(&mut self, net: &mut Net, outbox_max: usize) -> Vec<ConnId> {
        let gate = &self.etcd.sync_gate;
        let released = if gate.is_closed.get() { Vec::new() } else { gate.waiting.take() };
        for conn in &released {
            if let Some(client) = self.clients.get_mut(*conn) {
                client.output.is_waiting = false;
            }
            self.send_more(*conn, net, outbox_max);
        }
        released
    }
}
