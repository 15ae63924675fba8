//! `MEMORY STATS`: those of Redis's figures that this node counts, in Redis's order.

use super::View;
use crate::admission::memory::resident_bytes;
use raftkv_protocol::redis::resp::{Version, put_bulk, put_fraction, put_integer, put_map};

impl View<'_> {
    pub(super) fn put_memory_stats(&self, version: Version, out: &mut Vec<u8>) {
        let (store, buffers) = (self.node.machine().store(), self.buffers());
        let (used, data, keys) = (self.used_memory(), store.stored_bytes(), store.total_keys());
        let peak = self.admission.memory.peak.max(used);
        let resident = resident_bytes().unwrap_or(0) as usize;
        let counts = [
            ("peak.allocated", peak),
            ("total.allocated", used),
            ("replication.backlog", 0),
            ("clients.slaves", 0),
            ("clients.normal", buffers.clients),
            ("cluster.links", buffers.peers),
            ("lua.caches", self.handlers.script_bytes()),
            ("overhead.total", used - data),
            ("keys.count", keys),
            ("keys.bytes-per-key", data.checked_div(keys).unwrap_or(0)),
            ("dataset.bytes", data),
        ];
        let ratio = |part: usize, whole: usize| part as f64 / whole.max(1) as f64;
        let ratios = [
            ("dataset.percentage", 100.0 * ratio(data, used)),
            ("peak.percentage", 100.0 * ratio(used, peak)),
            ("fragmentation", ratio(resident, used)),
        ];
        put_map(out, version, counts.len() + ratios.len() + 1);
        for (name, count) in counts {
            put_bulk(out, name.as_bytes());
            put_integer(out, count as i64);
        }
        for (name, ratio) in ratios {
            put_bulk(out, name.as_bytes());
            put_fraction(out, version, ratio);
        }
        put_bulk(out, b"fragmentation.bytes");
        put_integer(out, resident.saturating_sub(used) as i64);
    }
}
