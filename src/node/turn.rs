//! The part of a turn's flush that needs no disk. `Replica` calls these functions from top to bottom.
//! First it takes the entries to write and the messages to send. Once the entries are on disk, it sends
//! the messages that waited for that, applies what is committed, and answers requests. Work that may be
//! long is spread over several turns.

use super::audit::is_point;
use super::long_outcomes::{self, LEFT_OUT};
use super::snapshot::entry_at;
use super::{Node, NodeMessage, Origin, SyncPolicy, TurnOutput, Unreadable};
use raftkv_kv::{
    Command, EntryKind, Envelope, Executed, FreeBudget, KeyEvent, LOOK_AHEAD_KEYS, LoggedMessage,
    Outcome, Progress, check_members,
};
use raftkv_raft::{Distrust, Entry, Index, Message, NodeId, Notice, Payload, Ready, Term, Waits};
use raftkv_util::codec::Malformed;

/// Entries applied per turn. The machine's history keeps far more than a turn applies, so a change
/// stream that was up to date misses nothing.
pub(super) const APPLY_ENTRIES_PER_TURN: Index = 16_384;

/// Items whose memory is freed per turn after they were flushed, replaced or deleted. If many wait, a
/// turn frees a fraction of them, up to a maximum, so that it stays short. The maximum is about what one
/// turn can add, so the backlog does not grow.
const FREED_PER_TURN: usize = 16 * 1024;
const FREED_FRACTION: usize = 32;
const FREED_PER_TURN_MAX: usize = 128 * 1024;
/// Like `FREED_PER_TURN_MAX`, but in bytes of values.
const FREED_BYTES_PER_TURN: usize = 64 * 1024 * 1024;

/// A snapshot is due when the log since the last one has reached the configured size, and also this
/// fraction of the state. Otherwise snapshots of a large state would cost many times its changes.
const SNAPSHOT_STATE_FRACTION: usize = 4;
/// Twice as much log halves that cost, and makes a start slower. The addition takes at most this
/// fraction of the disk space that is to spare. The disk has it before the newest snapshot, and after.
const LONGER_LOG_FRACTION: usize = 8;
/// Like `SNAPSHOT_STATE_FRACTION`, but for the history in a snapshot.
const SNAPSHOT_HISTORY_FRACTION: usize = 2;
/// Costly entries count as a longer log, so that a start replays only a few seconds of them.
const WORK_PER_LOG_BYTE: u64 = 64;

impl Node {
    /// Whether the flush has any work, apart from what is deferred.
    pub fn has_work(&self, waits: Waits) -> bool {
        self.raft.has_ready(waits)
            || !self.messages.is_empty()
            || !self.answers.is_empty()
            || self.has_backup_reads()
            || self.sync_rules().has_sync_to_begin()
            || self.reads.has_searches()
            || self.has_index_work()
            || self.has_pipelines_to_advance()
            || self.may_release_queue()
            || self.has_waiters_to_wake()
            || (self.machine.applied() < self.raft.commit_index() && !self.awaits_reader())
    }

    /// What the caller has to write, and the messages that it may send before that: a leader's entries
    /// and forwarded requests. While a `Ready` is outstanding, there is nothing to write.
    pub fn begin_flush(&mut self, waits: Waits) -> (Ready, Vec<(NodeId, NodeMessage)>) {
        self.evict_log();
        self.excuse_empty_voters();
        self.advance_pipelines();
        self.ask_for_read_index();
        // Renewals of leases wait for an entry that is partly applied, and so does their end.
        if !self.queue.defers_writes() && !self.machine.is_applying() && !self.is_below_floor() {
            self.remove_expired();
            self.end_leases();
            self.evict_cache();
            self.serve_listed_pops();
        }
        self.raft.want_stretch(self.sync_rules().own_sync_policy() == SyncPolicy::EverySecond);
        self.raft.set_has_unsynced(self.syncing.has_unsynced());
        let mut ready = if self.raft.is_persisting() {
            self.raft.take_early(waits)
        } else {
            self.raft.take_ready(waits)
        };
        let mut early = std::mem::take(&mut self.messages);
        let appends = std::mem::take(&mut ready.early);
        early.extend(appends.into_iter().map(|(to, message)| (to, NodeMessage::Raft(message))));
        self.raft.request_lease();
        self.add_notices(&mut early);
        (ready, early)
    }

    /// All of the `Ready` is on disk. Returns the messages that may be sent now, so that they need not
    /// wait for this node's state machine.
    pub fn note_persisted(&mut self, ready: Ready) -> Vec<(NodeId, NodeMessage)> {
        self.raft.persisted();
        self.service.awaits_disk = false;
        self.notice_lost_leadership();
        self.announce_synced();
        // A candidate must know that a vote is sure before that vote elects it.
        let mut messages = Vec::new();
        self.add_notices(&mut messages);
        let synced = ready.messages.into_iter();
        messages.extend(synced.map(|(to, message)| (to, NodeMessage::Raft(message))));
        messages
    }

    #[inline]
    fn add_notices(&mut self, messages: &mut Vec<(NodeId, NodeMessage)>) {
        for (to, term, notice) in self.raft.take_notices() {
            let is_of_stretch = matches!(
                notice,
                Notice::WantsStretch(_)
                    | Notice::SureVote
                    | Notice::LogEnd(_)
                    | Notice::WantsBarrier
            );
            if self.peers.contains(to) && (!is_of_stretch || self.syncing.has_sync_setting()) {
                messages.push((to, NodeMessage::Notice { term, notice }));
            }
        }
    }

    /// Applies committed entries, and answers every request that can be answered.
    pub fn end_flush(&mut self) -> Result<TurnOutput, Unreadable> {
        self.abort_reads();
        for read in self.raft.take_reads() {
            // A read that waits for the log may depend on an entry that is lost.
            if !self.pipelines.is_in_flight(read.id) {
                self.confirm_read(read.id);
            }
        }
        self.apply_committed()?;
        self.note_catch_up();
        self.wake_waiters();
        if !self.machine.is_applying() {
            self.execute_local_reads();
            self.advance_pipelines();
            self.search();
            self.serve_indexes();
        }
        self.follow_rebuild();
        self.continue_commands();
        self.free_some();
        Ok(self.take_outgoing())
    }

    /// Messages and answers that have come up since the last call. None of them depends on the disk.
    pub fn take_outgoing(&mut self) -> TurnOutput {
        let messages = std::mem::take(&mut self.messages);
        TurnOutput { messages, answers: std::mem::take(&mut self.answers) }
    }

    /// Sets how much work ([`raftkv_kv::Needs`]) a turn spends on one large entry. It changes no result.
    pub fn limit_entry_work(&mut self, work_per_turn: u64) {
        self.machine.limit_entry_work(work_per_turn);
    }

    /// At the leader: followers learn the commit index in the next flush, and not only at the next tick.
    pub fn spread_commit(&mut self) {
        self.raft.tell_commit_to_all();
    }

    /// As [`Node::spread_commit`], for one follower.
    pub fn send_commit_to(&mut self, follower: NodeId) {
        self.raft.tell_commit(follower);
    }

    /// See [`raftkv_kv::Machine::take_events`].
    pub fn take_events(&mut self, keeps_listening: bool) -> Option<Vec<KeyEvent>> {
        let events = self.machine.take_events(keeps_listening);
        self.machine
            .store()
            .lend_to_events(self.free_memory_bytes() / 8, self.unused_memory_bytes());
        events
    }

    /// See [`raftkv_kv::Machine::take_messages`].
    pub fn take_messages(&mut self, keeps_listening: bool) -> Option<Vec<LoggedMessage>> {
        self.machine.take_messages(keeps_listening)
    }

    fn free_some(&mut self) {
        let items = self.machine.store().garbage_items() / FREED_FRACTION;
        let items = items.clamp(FREED_PER_TURN, FREED_PER_TURN_MAX);
        self.machine.free_some(FreeBudget::of(items, FREED_BYTES_PER_TURN));
    }

    /// The turn waits for room on the disk, and this node promises nothing. Everything that promises
    /// nothing goes on: the leader serves a follower's clients, and clients learn which requests cannot
    /// be done.
    pub fn postpone_flush(&mut self) -> TurnOutput {
        self.service.awaits_disk = true;
        self.has_backlog = false;
        self.raft.drop_messages();
        self.abort_reads();
        self.notice_lost_leadership();
        self.advance_pipelines();
        self.take_outgoing()
    }

    pub(super) fn abort_reads(&mut self) {
        for id in self.raft.take_aborted_reads() {
            self.abort_read(id);
        }
    }

    fn apply_committed(&mut self) -> Result<(), Unreadable> {
        let (mut bytes, mut looked_ahead, mut has_members) = (0, 0, false);
        let (bytes_max, work_max) = self.apply_limits();
        self.machine.set_affordable_work(self.affordable_work());
        let upto = self.raft.commit_index().min(self.machine.applied() + APPLY_ENTRIES_PER_TURN);
        let work_before = self.machine.store().work();
        self.answers
            .reserve(self.writes.len().min(upto.saturating_sub(self.machine.applied()) as usize));
        // A turn that completes a large entry begins no other. So readers and snapshots get their turn.
        let mut upto = if self.machine.is_applying() { self.machine.applied() + 1 } else { upto };
        while self.machine.applied() < upto
            && bytes < bytes_max
            && !self.has_index_backlog()
            && self.machine.store().work() < work_before + work_max
        {
            let index = self.machine.applied() + 1;
            if index > looked_ahead {
                looked_ahead = self.look_ahead(index, upto);
            }
            self.read_before_entry(index);
            let level = self.machine.membership().level;
            let Some(entry) = entry_at(&self.raft, &self.reread, index) else {
                assert!(index <= self.raft.log().evicted().index, "a committed entry is on disk");
                break;
            };
            let (term, cost_bytes) = (entry.term, entry.cost_bytes());
            let progress = self.machine.apply_some(entry, self.awaits_entry(index, &entry.payload));
            let Progress::Whole(executed) =
                progress.map_err(|cause| Unreadable { index, cause })?
            else {
                break;
            };
            bytes += cost_bytes;
            let command = Envelope::command_in(&entry.payload);
            let kind = EntryKind::of(command);
            if let Some(Executed { outcome: Outcome::Counter(keys), .. }) = executed {
                self.tally.expired += u64::from(Command::removes_expired(command)) * keys as u64;
                self.evictions.count += u64::from(kind == EntryKind::Eviction) * keys as u64;
            }
            if let Payload::Members(_) = entry.payload {
                self.newer.note_members(index, level);
                has_members = true;
            }
            // The caller follows new settings between two turns, and they hold from the next entry on.
            upto = if kind == EntryKind::Settings { index } else { upto };
            let changes_leases = Command::changes_leases(command) || kind == EntryKind::Load;
            let is_long = executed
                .as_ref()
                .is_some_and(|it| long_outcomes::is_left_out(&entry.payload, &it.outcome));
            let has_waiters = self.has_waiters();
            let needs_payload = changes_leases || has_waiters || self.pipelines.has_in_flight();
            let payload = if needs_payload { entry.payload.clone() } else { Payload::Noop };
            if changes_leases {
                self.leases_changed(Envelope::command_in(&payload), executed.as_ref());
            }
            if is_point(index) {
                self.audit_point(index);
            }
            if has_waiters {
                self.note_entry_for_waiters((index, term), &payload, executed.as_ref());
            }
            self.answer_entry((index, term), &payload, executed, is_long);
            self.carry_out_reads(index);
            self.trace_term(term);
            self.note_start_messages();
        }
        self.finish_applying(has_members);
        self.note_work(work_before, bytes);
        Ok(())
    }

    #[cold]
    fn audit_point(&mut self, index: Index) {
        if let Some(point) = self.audit.applied(index, self.machine.digest()) {
            self.report(point);
        }
    }

    /// Entries of so many `bytes` were applied since the store's work was `work_before`.
    fn note_work(&mut self, work_before: u64, bytes: usize) {
        self.tally.applied_bytes += bytes as u64;
        let work = self.machine.store().work().saturating_sub(work_before);
        self.has_backlog = work > 0 && self.machine.applied() < self.raft.commit_index();
        let bytes = bytes.max((work / WORK_PER_LOG_BYTE) as usize);
        if bytes > 0 {
            self.log_growth.add(bytes, self.snapshot_log_bytes());
        }
    }

    #[inline]
    fn finish_applying(&mut self, has_members: bool) {
        if has_members {
            self.update_limits();
        }
        // Subscribers and readers of streams at followers wait until their node learns of the commit.
        if self.machine.take_has_published() {
            self.raft.tell_commit_to_all();
        }
        self.forget_applied_expiries();
        self.release_early_answers();
        self.drop_applied_reread();
    }

    /// `is_long`: the outcome is too long to be sent to another node.
    #[inline]
    fn answer_entry(
        &mut self,
        (index, term): (Index, Term),
        payload: &Payload,
        executed: Option<Executed>,
        is_long: bool,
    ) {
        let Some(write) = self.writes.remove(index) else {
            if self.pipelines.has_in_flight() {
                self.trace_entry(index, term, payload, executed);
            }
            return;
        };
        if self.pipelines.has_in_flight() {
            self.trace_entry(index, term, &Payload::Noop, None);
        }
        assert_eq!(write.term, term, "pending writes end with the leadership they began in");
        match (executed, write.origin) {
            (Some(executed), Origin::Peer { .. }) if is_long => {
                self.answer_written(write.origin, Executed { outcome: LEFT_OUT, ..executed });
            }
            (Some(executed), origin) => self.answer_written(origin, executed),
            (None, origin) => self.answer_changed(origin, index),
        }
    }

    /// The bytes of log after which a snapshot is due.
    fn snapshot_log_bytes(&self) -> usize {
        let bytes = self.machine.store().total_bytes();
        let state = bytes / SNAPSHOT_STATE_FRACTION;
        let history = self.saved_history_bytes() / SNAPSHOT_HISTORY_FRACTION;
        // The space of an older snapshot that was given up, and of its log, must not go to this log.
        let spare = self.spare_disk_bytes().unwrap_or(0).saturating_sub(2 * bytes);
        let longer = state.min(spare / LONGER_LOG_FRACTION);
        self.config.snapshot_log_bytes.max(state + longer + history)
    }

    fn drop_applied_reread(&mut self) {
        if self.reread.last().is_some_and(|last| last.index <= self.machine.applied()) {
            self.reread = Vec::new();
        }
    }

    /// What cannot be applied must not get into the log: the node would stop there, and again after each
    /// restart.
    pub(super) fn check_entries(&self, message: &Message) -> Result<(), Distrust> {
        let Message::AppendEntries { entries, .. } = message else { return Ok(()) };
        for &Entry { index, ref payload, .. } in entries {
            match payload {
                Payload::Noop => {}
                Payload::Command(bytes) => {
                    let unreadable = |Malformed(cause)| Distrust::Unreadable { index, cause };
                    Command::check_form(bytes).map_err(unreadable)?;
                }
                Payload::Members(members)
                    if !members.is_empty()
                        && check_members(members).is_ok()
                        && self.raft.can_become(members) => {}
                Payload::Members(_) => return Err(Distrust::Members { index }),
            }
        }
        Ok(())
    }

    /// Prefetches the keys of the next entries. Returns the last of these entries.
    fn look_ahead(&self, index: Index, upto: Index) -> Index {
        let upto = upto.min(index + LOOK_AHEAD_KEYS as Index - 1);
        let mut keys = (index..=upto).filter_map(|index| {
            Command::key(Envelope::command_in(&entry_at(&self.raft, &self.reread, index)?.payload))
        });
        self.machine.look_ahead(&mut keys);
        upto
    }
}
