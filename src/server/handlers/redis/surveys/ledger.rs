//! The counters of all nodes, whose sums never fall.
//!
//! Each node keeps the highest value that it has seen of each counter of each node. So a node that is
//! down still counts with its last values, and the order of messages does not matter. A node adds only
//! increases to its own counters. After a restart, it thus continues from what the others remember.
//!
//! `CONFIG RESETSTAT` begins a new epoch, which replaces the older ones wherever it arrives.

use crate::handlers::Handlers;
use raftkv_protocol::binary::message::{Counter, CounterKind, Counters, Message};

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    own_number: u16,
    epoch: u64,
    counters: Counters,
    /// The counts of this process that `counters` includes.
    recorded: Counters,
    is_shared: bool,
    /// The expired and the evicted keys that this process has seen, and has seen as the leader.
    removals_seen: [u64; 2],
    pub removals_led: [u64; 2],
}

impl Ledger {
    pub fn new(own_number: u64) -> Self {
        Ledger { own_number: own_number as u16, ..Ledger::default() }
    }

    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Whether another member has ever sent its counters.
    pub fn is_shared(&self) -> bool {
        self.is_shared
    }

    /// The counters of commands are most of the bytes, and few clients ask for them.
    pub fn counters(&self, with_commands: bool) -> Counters {
        self.counters.only(&|kind| with_commands || kind != CounterKind::Command)
    }

    pub fn message(&self, with_commands: bool) -> Message {
        Message::Counters { epoch: self.epoch, counters: self.counters(with_commands) }
    }

    /// Every node applies every removal, so only the leader's count enters the sum.
    pub fn note_removals(&mut self, seen: [u64; 2], leads: bool) {
        let before = std::mem::replace(&mut self.removals_seen, seen);
        if leads {
            for (place, led) in self.removals_led.iter_mut().enumerate() {
                *led += seen[place].saturating_sub(before[place]);
            }
        }
    }

    /// Adds what this process has counted since the last call.
    #[cold]
    pub fn record(&mut self, counts: &Counters) {
        for Counter { kind, name, values, .. } in counts.iter() {
            let recorded = self.recorded.values(*kind, name, 0, values.len());
            let own = self.counters.values(*kind, name, self.own_number, values.len());
            for ((own, recorded), value) in own.iter_mut().zip(recorded).zip(values) {
                let increase = value.saturating_sub(*recorded);
                *own = own.saturating_add(increase);
                *recorded += increase;
            }
        }
    }

    /// Call [`Ledger::record`] first, or else earlier counts enter the new epoch.
    pub fn begin_epoch(&mut self, epoch: u64) {
        self.epoch = epoch;
        self.counters = self.counters.only(&|kind| kind == CounterKind::CpuMicros);
    }

    #[cold]
    pub fn merge(&mut self, epoch: u64, counters: &Counters) {
        self.is_shared = true;
        if epoch != self.epoch {
            return;
        }
        for Counter { kind, name, node, values } in counters.iter() {
            let known = self.counters.values(*kind, name, *node, values.len());
            for (known, value) in known.iter_mut().zip(values) {
                *known = (*known).max(*value);
            }
        }
    }
}

impl Handlers {
    /// Resets the statistics of this node alone. The sums of all nodes keep what it has counted.
    #[cold]
    pub(crate) fn reset_own_stats(&mut self) {
        let ledger = &mut self.redis.ledger;
        ledger.record(&self.counts.commands.counters(true));
        ledger.recorded = ledger
            .recorded
            .only(&|kind| !matches!(kind, CounterKind::Command | CounterKind::Error));
        self.counts.reset_stats();
    }
}
