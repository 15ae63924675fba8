//! The clock of `appendfsync everysec`, and the log lines that say which promise holds.
//! `node/syncing.rs` has the rules.

use super::Server;
use crate::node::{AppendFsync, SyncPolicy};
use crate::wal::Disk;
use log::{info, warn};
use std::time::{Duration, Instant};

/// How long the oldest unsynced entry waits. Ticks would not do, because long turns miss some.
const SYNC_DELAY: Duration = Duration::from_secs(1);
/// A follower waits longer, because its leader makes all voters sync at once.
const FOLLOWER_SYNC_DELAY: Duration = Duration::from_millis(1100);
/// A busy cluster may fall back to its disks several times a second. The log tells of it only so often.
const FALLBACK_LOGGED_EVERY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct SyncTimer {
    /// `None`: everything is synced.
    pub due: Option<Instant>,
    logged: SyncPolicy,
    fallback_logged_at: Option<Instant>,
    has_logged_loss: bool,
}

impl SyncTimer {
    /// Only a stronger promise may go unmentioned, so the log never claims too much.
    #[cold]
    fn log_change(&mut self, policy: SyncPolicy, now: Instant) {
        if (self.logged, policy) == (SyncPolicy::EverySecondInCluster, SyncPolicy::AlwaysForMembers)
        {
            if self.fallback_logged_at.is_some_and(|at| now - at < FALLBACK_LOGGED_EVERY) {
                return;
            }
            self.fallback_logged_at = Some(now);
        }
        self.logged = policy;
        info!("{}", policy.promise());
    }
}

impl<D: Disk> Server<D> {
    /// Call this once, when the node has its settings.
    #[cold]
    pub(super) fn begin_syncing(&mut self) {
        self.replica.inputs().set_appendfsync(self.handlers.redis.node_settings.appendfsync);
    }

    /// Call this before a flush. Returns whether entries wait for a sync.
    #[inline]
    pub(super) fn plan_sync(&mut self, now: Instant) -> bool {
        let node = self.replica.inputs();
        // The stronger promise covers the writes of this turn already, and the weaker one does not.
        if self.handlers.redis.node_settings.appendfsync == AppendFsync::Always {
            node.set_appendfsync(AppendFsync::Always);
        }
        if self.sync_timer.due.take_if(|due| *due <= now).is_some() {
            node.want_sync_of_all();
        }
        if self.handlers.etcd.sync_gate.has_waiting() {
            node.want_sync();
        }
        node.owes_sync()
    }

    /// Call this after the flush that has begun at this time.
    #[inline]
    pub(super) fn follow_sync(&mut self, had_unsynced: bool, begun: Instant, now: Instant) {
        let (node, timer) = (self.replica.inputs(), &mut self.sync_timer);
        node.set_appendfsync(self.handlers.redis.node_settings.appendfsync);
        if node.may_have_lost_writes() && !std::mem::replace(&mut timer.has_logged_loss, true) {
            warn!(
                "the last process of each voter did not stop cleanly. No write is lost unless the \
                 machines or volumes of all voters have failed: then the writes of about the last \
                 second may be. Revisions jump ahead, so that none repeats"
            );
        }
        if node.sync_policy() != timer.logged && node.has_caught_up_once() {
            timer.log_change(node.sync_policy(), now);
        }
        if node.owes_sync() {
            let delay = if node.raft().is_leader() { SYNC_DELAY } else { FOLLOWER_SYNC_DELAY };
            timer.due.get_or_insert(begun + delay);
        } else if had_unsynced {
            timer.due = None;
            // Clients in `WAITAOF` need not wait for the next tick.
            self.serve_operators(now);
        }
    }
}
