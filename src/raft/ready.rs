//! The work of one turn of the loop: what to send at once, what to write, and what to send after the
//! sync. A leader may also defer some work to a later turn.

use super::persistence::LEADER_WRITE_BYTES_MAX;
use super::role::RoleState;
use super::{
    ConfirmedRead, Entry, HardState, LogRead, Message, NodeId, Raft, ReadId, SnapshotChunk,
    SnapshotRead,
};

/// What a leader defers to a later turn, so that more entries share a message or a sync.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Waits {
    /// New entries stay in its log and are not sent yet.
    pub sending: bool,
    /// Entries are sent, but not yet written to the leader's own disk. The disks of the others commit
    /// them.
    pub own_disk: bool,
}

/// The work of one turn of the loop. The caller handles the fields from top to bottom.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Ready {
    /// May leave at once, like a leader's AppendEntries. `outbox.rs` says which do, and why.
    pub early: Vec<(NodeId, Message)>,
    /// Write it, if there is one.
    pub hard_state: Option<HardState>,
    /// Write them next. If an index is on disk already, the new entry replaces that one and all after
    /// it.
    pub entries: Vec<Entry>,
    /// Write as many as possible, then report with `snapshot_received` or `install_snapshot`.
    pub snapshot_chunks: Vec<SnapshotChunk>,
    /// Read them from disk and send them. This need not wait for the sync, because the snapshot was
    /// synced long ago.
    pub snapshot_reads: Vec<SnapshotRead>,
    /// Read them from the log on disk and pass them to `log_read`. This need not wait for the sync
    /// either.
    pub log_reads: Vec<LogRead>,
    /// Send them once everything is synced: votes, requests for votes, acknowledgements.
    pub messages: Vec<(NodeId, Message)>,
}

impl Raft {
    /// Whether `take_ready` would return any work.
    pub fn has_ready(&self, waits: Waits) -> bool {
        let owes_append = match &self.role {
            RoleState::Leader(leadership) => {
                let last_index = self.log.last().index;
                // Until there is a snapshot, a follower that needs one waits for it.
                let has_snapshot = self.snapshot_to_send().is_some();
                leadership.progress.values().any(|progress| {
                    progress.owes_message
                        || !waits.sending && progress.may_send_entries(last_index, &self.config)
                        || has_snapshot && progress.owes_chunk()
                }) || leadership.reads_may_begin(self.commit_index, last_index, waits)
                    || self.may_tell_successor()
            }
            _ => false,
        };
        let needs_disk = self.hard_state_unwritten
            || !waits.own_disk && self.log.has_unwritten()
            || self.outbox.has_after_sync()
            || !self.snapshot_chunks.is_empty();
        owes_append
            || needs_disk && !self.is_persisting()
            || self.outbox.has_early()
            || !self.notices.is_empty()
            || !self.confirmed_reads.is_empty()
            || !self.aborted_reads.is_empty()
    }

    /// Takes the work of this turn, without what is deferred. A later call returns that. The caller must
    /// do the work, and call `persisted`, before the next call.
    pub fn take_ready(&mut self, waits: Waits) -> Ready {
        let early = self.take_early(waits);
        let entries = if waits.own_disk {
            Vec::new()
        } else if self.disk_backlog_bytes() > LEADER_WRITE_BYTES_MAX && self.is_leader() {
            self.log.take_some_unwritten(LEADER_WRITE_BYTES_MAX)
        } else {
            self.log.take_unwritten()
        };
        let hard_state = std::mem::take(&mut self.hard_state_unwritten).then_some(self.hard_state);
        let ready = Ready {
            hard_state,
            entries,
            snapshot_chunks: std::mem::take(&mut self.snapshot_chunks),
            messages: self.outbox.take_after_sync(),
            ..early
        };
        self.begin_persisting(&ready);
        ready
    }

    /// The part of [`Raft::take_ready`] that needs no write. A `Ready` may be outstanding meanwhile.
    #[inline]
    pub fn take_early(&mut self, waits: Waits) -> Ready {
        self.begin_read_round(waits);
        self.fill_appends(waits.sending);
        Ready {
            early: self.outbox.take_early(),
            snapshot_reads: std::mem::take(&mut self.snapshot_reads),
            log_reads: std::mem::take(&mut self.log_reads),
            ..Ready::default()
        }
    }

    /// All of the outstanding `Ready` is on disk.
    pub fn persisted(&mut self) {
        self.end_persisting();
        let hard_state = self.durable_hard_state();
        self.note_stretches_persisted(hard_state == self.hard_state);
        if hard_state == self.hard_state {
            self.report_log_end();
            if hard_state.voted_for == Some(self.config.id) {
                self.count_vote(self.config.id, true);
            }
        }
        self.advance_commit();
        self.commit_announced();
        // The members that a read round waited for may have been removed.
        self.confirm_read_round();
        self.notice_whole();
    }

    /// What the caller may defer of what it wants to. Only a leader may defer its entries, and it may
    /// defer its own disk only while a majority keeps up without it. "The leader may even commit an
    /// entry before it has been written to its own disk, if a majority of followers have written it to
    /// their disks" (thesis 10.2.1).
    pub fn may_wait(&self, wanted: Waits) -> Waits {
        let RoleState::Leader(leadership) = &self.role else { return Waits::default() };
        let keeps_up =
            |id| leadership.progress.get(&id).is_some_and(|peer| peer.keeps_up(&self.config));
        let sending = wanted.sending && leadership.handover.is_none();
        Waits { sending, own_disk: sending || wanted.own_disk && self.is_majority(keeps_up) }
    }

    pub fn take_reads(&mut self) -> Vec<ConfirmedRead> {
        std::mem::take(&mut self.confirmed_reads)
    }

    /// Reads that fail, because this leader stepped down before it could confirm them.
    pub fn take_aborted_reads(&mut self) -> Vec<ReadId> {
        std::mem::take(&mut self.aborted_reads)
    }
}
