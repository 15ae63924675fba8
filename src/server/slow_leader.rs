//! A leader whose disk hangs transfers leadership.
//!
//! A slow disk alone delays nobody, because the followers' disks commit without it. But the entries that
//! it lacks stay in memory, and the leader can neither take a snapshot nor change its term.

use super::Server;
use log::warn;
use raftkv_wal::Disk;
use std::time::{Duration, Instant};

/// After a transfer, this node's own clients wait for its disk. So a stall that ends is better sat out.
const HUNG_SYNC: Duration = Duration::from_secs(3);

/// The sync of the log that is in flight.
#[derive(Debug, Clone, Copy)]
pub(super) struct SyncInFlight {
    number: u64,
    begun: Instant,
    /// Writes wait during a transfer, so a failed one is not repeated at once.
    next_transfer: Instant,
}

impl<D: Disk> Server<D> {
    /// Call this after the flush from `begun` to `now`.
    #[inline]
    pub(super) fn time_sync(&mut self, begun: Instant, now: Instant) {
        let number = self.replica.sync_in_flight();
        if let Some(ended) = self.sync_in_flight.take_if(|it| Some(it.number) != number) {
            self.pacing.synced(begun - ended.begun, now);
        }
        if let Some(number) = number {
            let next_transfer = begun + HUNG_SYNC;
            self.sync_in_flight.get_or_insert(SyncInFlight { number, begun, next_transfer });
        }
    }

    /// Once a tick.
    pub(super) fn transfer_if_disk_hangs(&mut self, now: Instant) {
        let Some(sync) = self.sync_in_flight.as_mut().filter(|it| now >= it.next_transfer) else {
            return;
        };
        let node = self.replica.inputs();
        // Otherwise the election would need this disk, and end the reads as well.
        if !node.raft().commits_without_own_disk() {
            return;
        }
        let voters: Vec<_> = node.raft().membership().voters().collect();
        if let Some(voter) = voters.into_iter().find(|voter| node.transfer_if_fit(*voter)) {
            sync.next_transfer = now + HUNG_SYNC;
            let name = &node.raft().membership().members[&voter].name;
            warn!(
                "a sync has taken {:.1?} so far, so this node transfers leadership to {name}. Check \
                 this disk",
                now - sync.begun
            );
        }
    }
}
