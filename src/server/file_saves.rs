//! What saves of Redis's files and transfers of RDB files need from the server: steps
//! (`spare_time.rs`), and disk space.

use super::{Server, ServerError};
use raftkv_host as host;
use raftkv_takeover::NewestFiles;
use raftkv_wal::Disk;
use std::time::Instant;

impl<D: Disk> Server<D> {
    /// Whether a save or a transfer can go on without further input.
    #[inline]
    pub(super) fn saves_have_work(&self) -> bool {
        let redis = &self.handlers.redis;
        redis.saves.has_work() || redis.rdb_transfers.has_work(self.replica.node(), &self.net)
    }

    /// Takes one step of the save and of each transfer. Returns whether another can follow at once.
    pub(super) fn step_saves(&mut self, now: Instant) -> Result<bool, ServerError> {
        let Server { handlers, replica, net, .. } = self;
        let transfers = &mut handlers.redis.rdb_transfers;
        if !transfers.is_empty() {
            let answered = transfers.send(&mut handlers.all.redis(), replica.inputs(), net, now);
            for conn in answered {
                self.note_answered(conn);
            }
        }
        if let Some(files) = &mut self.handlers.redis.saves.files {
            let wal = self.replica.wal();
            let snapshot = wal.snapshots().last().map_or(0, |it| it.position.index);
            let node = self.replica.node();
            let newest = NewestFiles {
                segment: wal.active_segment(),
                snapshot,
                users: node.machine().users().version(),
                members: node.raft().membership().members.len() as u64,
            };
            files.note_newest(newest, node);
            files.go_on(self.replica.inputs(), now);
            files.append(&self.replica, self.replica.node(), now);
            if files.lacks_space() && !self.replica.free_space().map_err(ServerError::Wal)? {
                // The end of a snapshot makes the one before it needless, and most of the log.
                files.note_no_more_space(self.replica.storage().is_taking_snapshot, now);
            }
        }
        Ok(self.saves_have_work())
    }

    /// The node has stopped serving, so this takes all steps at once.
    pub(super) fn save_at_stop(&mut self) -> Result<(), ServerError> {
        let is_member = !self.has_left();
        let Some(files) = self.handlers.redis.saves.files.as_mut().filter(|_| is_member) else {
            return Ok(());
        };
        let is_sigint = self.stopping.as_ref().is_some_and(|stopping| stopping.why == "SIGINT");
        let by_signal = if is_sigint { files.saves_at_sigint } else { files.saves_at_sigterm };
        if !files.begin_at_stop(by_signal, self.replica.inputs(), host::now()) {
            files.close_journal();
            return Ok(());
        }
        while files.is_running() {
            files.wait_for_disk();
            files.go_on(self.replica.inputs(), host::now());
            if files.lacks_space() && !self.replica.free_space().map_err(ServerError::Wal)? {
                files.note_no_more_space(false, host::now());
            }
        }
        files.close_journal();
        files.result_at_stop().map_err(ServerError::Files)
    }
}
