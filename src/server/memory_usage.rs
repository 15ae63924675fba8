//! Measures the memory of this process, and passes the figures to the node, the connections and the
//! other members.

use super::Server;
use super::admission::allocator::purge;
use super::admission::history::{LONG_HISTORY_TIME, history_limits};
use super::admission::memory::{Buffers, KERNEL_SOCKET_BYTES};
use super::admission::resident::available_memory_bytes;
use log::info;
use raftkv_node::{MemoryUsage, store_share};
use raftkv_protocol::binary::message::MemoryReport;
use raftkv_wal::Disk;
use std::time::Instant;

/// The pressure is rounded up to this, so that a busy node does not report it in every turn.
const PRESSURE_STEP_BYTES: usize = 1024 * 1024;
/// For the same reason, the memory of connections is rounded down to this part of the limit.
const CONNECTIONS_STEP_PART: usize = 32;

impl<D: Disk> Server<D> {
    pub(super) fn measure_memory(&mut self, buffers: Buffers, now: Instant) {
        let Server { config, replica, net, peers, admission, handlers, .. } = self;
        let Some(limit_bytes) = config.memory_limit else { return };
        let Some(mut own_bytes) = admission.memory.meter.recent_bytes(limit_bytes, now) else {
            return;
        };
        admission.memory.purging.adapt(own_bytes, limit_bytes);
        // The next request needs the memory of a replaced value, or of the copies of a large entry.
        let has_ended = replica.node().has_freed_memory();
        if has_ended {
            purge();
        }
        if has_ended || admission.memory.purging.purge_if_risen(own_bytes, limit_bytes) {
            own_bytes = admission.memory.meter.measure(now).unwrap_or(own_bytes);
        }
        let (held_bytes, kernel_bytes) =
            (buffers.total(), net.connections_known() * KERNEL_SOCKET_BYTES);
        let connection_bytes = held_bytes + kernel_bytes;
        let (voters_pressure_bytes, voters_connection_bytes) = peers.highest_memory_reports();
        replica.inputs().set_memory(MemoryUsage {
            limit_bytes,
            resident_bytes: own_bytes + kernel_bytes,
            kernel_bytes,
            voters_limit_bytes: peers.lowest_memory_limit(),
            voters_pressure_bytes,
            voters_extra_bytes: voters_connection_bytes.saturating_sub(connection_bytes),
            sends_removed: handlers.redis.streamed.sends_removed(),
        });
        replica.inputs().defragment(connection_bytes);
        let node = replica.node();
        let pressure_bytes = node.memory_pressure_bytes(held_bytes - buffers.connections);
        let pressure = MemoryReport::Pressure(pressure_bytes.next_multiple_of(PRESSURE_STEP_BYTES));
        let step_bytes = (limit_bytes / CONNECTIONS_STEP_PART).max(1);
        let connections = MemoryReport::Connections(connection_bytes / step_bytes * step_bytes);
        peers.share_memory(net, [MemoryReport::Limit(limit_bytes), pressure, connections]);
        let kept_bytes = held_bytes.saturating_sub(node.overdrawn_memory_bytes());
        let (free_bytes, fatal_bytes) =
            (node.free_memory_bytes(), held_bytes + node.unused_memory_bytes());
        admission.share_memory(config, kept_bytes, free_bytes, kernel_bytes, fatal_bytes);
        if node.is_entry_out_of_memory() {
            admission.take_back_memory(kept_bytes.max(buffers.connections + buffers.peers));
        }
        let members = node.raft().membership().members.len();
        admission.limit_requests(config, node.free_memory_bytes(), members);
        net.limit_unserved(admission.memory.unserved_bytes_max);
    }

    /// Kubernetes and systemd can change the limit of a running process. A node follows that, unless it
    /// was given another limit than its cgroup's.
    pub(super) fn follow_cgroup_limit(&mut self) {
        let Server { config, replica, admission, .. } = self;
        let Some(before) = admission.memory.detected_limit_bytes else { return };
        let Some(limit) = available_memory_bytes().filter(|limit| *limit != before) else { return };
        info!("the memory limit has changed from {} to {} MiB", before >> 20, limit >> 20);
        admission.memory.detected_limit_bytes = Some(limit);
        config.memory_limit = Some(limit);
        let node = replica.inputs();
        if config.store_bytes_max == Some(store_share(before)) {
            config.store_bytes_max = Some(store_share(limit));
        }
        if node.maxmemory() == Some(store_share(before)) {
            node.limit_store(Some(store_share(limit)));
        }
        node.set_history_limits(history_limits(config), config.ticks(LONG_HISTORY_TIME));
    }
}
