//! The clock of `appendfsync everysec`, and the log lines that say which promise holds.
//! `node/syncing.rs` has the rules.

use super::Server;
use log::{info, warn};
use raftkv_node::{AppendFsync, SyncPolicy};
use raftkv_raft::Index;
use raftkv_wal::Disk;
use std::time::{Duration, Instant};

/// A busy cluster may fall back to its disks several times a second. The log tells of it only so often.
const FALLBACK_LOGGED_EVERY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct SyncTimer {
    /// When the next sync begins, unless something else causes it.
    pub due: Option<Instant>,
    /// The synced index of which the clients in `WAITAOF` have learnt.
    served_index: Index,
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
        self.replica
            .inputs()
            .syncing_mut()
            .set_appendfsync(self.handlers.redis.node_settings.appendfsync);
    }

    /// Call this before a flush.
    #[inline]
    pub(super) fn plan_sync(&mut self, now: Instant) {
        let node = self.replica.inputs();
        // The stronger promise covers the writes of this turn already, and the weaker one does not.
        if self.handlers.redis.node_settings.appendfsync == AppendFsync::Always {
            node.syncing_mut().set_appendfsync(AppendFsync::Always);
        }
        node.syncing_mut().time_syncs(now);
        if self.handlers.etcd.sync_gate.has_waiting() {
            node.syncing_mut().await_sync();
        }
    }

    /// Call this after the flush that has begun at this time.
    #[inline]
    pub(super) fn follow_sync(&mut self, begun: Instant, now: Instant) {
        let (node, timer) = (self.replica.inputs(), &mut self.sync_timer);
        node.syncing_mut().set_appendfsync(self.handlers.redis.node_settings.appendfsync);
        if node.sync_rules().may_have_lost_writes()
            && !std::mem::replace(&mut timer.has_logged_loss, true)
        {
            warn!(
                "the last process of each voter did not stop cleanly. No write is lost unless the \
                 machines or volumes of all voters have failed: then the writes of about the last \
                 second may be. Revisions jump ahead, so that none repeats"
            );
        }
        if node.sync_rules().sync_policy() != timer.logged && node.has_caught_up_once() {
            timer.log_change(node.sync_rules().sync_policy(), now);
        }
        timer.due = node.syncing_mut().time_syncs(begun);
        // Clients in `WAITAOF` need not wait for the next tick.
        if self.handlers.redis.saves.has_log_waiters()
            && std::mem::replace(&mut timer.served_index, node.synced_index())
                != node.synced_index()
        {
            self.serve_operators(now);
        }
    }

    /// Once a second.
    pub(super) fn advise_on_slow_syncs(&mut self) {
        if !self.handlers.redis.node_settings.is_appendfsync_given
            && let Some(advice) = self.records.take_sync_advice()
        {
            info!("{advice}");
        }
    }

    /// Once a tick. The entry that a client in `WAITAOF` waits for may have arrived only now, and a
    /// request for a barrier may be lost.
    pub(super) fn sync_for_waiters(&mut self) {
        let (saves, node) = (&self.handlers.redis.saves, self.replica.inputs());
        if saves.has_log_waiters() {
            node.want_sync_of_all();
        }
    }
}
