//! Snapshots, and the log that they replace: when the node wants one, and what changes when one was
//! taken or received. `Replica` moves their bytes.

use super::answers::{OUTCOME_UNKNOWN_ADVICE, failure};
use super::backups::PINNED_LOG_TIMES;
use super::turn::APPLY_ENTRIES_PER_TURN;
use super::{Node, NodeConfig, NodeMessage};
use raftkv_kv::{Answer, FailureCode, FreeBudget, Machine};
use raftkv_raft::{Entry, Index, LogRead, NodeId, Position, Raft, SnapshotChunk, SnapshotRead};
use std::ops::RangeInclusive;
use std::rc::Rc;

/// Bytes of the log that stay in memory for followers that are a little behind. Older entries are read
/// from the disk, if they are not much older than the newest snapshot.
const LOG_IN_MEMORY_BYTES: usize = 8 * 1024 * 1024;
/// A start leaves the older part of the log on disk. Each turn reads this many bytes of it to apply
/// them.
pub const REREAD_BYTES: usize = 1024 * 1024;
/// The most entries that one turn drops from memory. It is more than a turn can add. If each has a KiB,
/// this takes some milliseconds.
const EVICTED_PER_TURN: usize = 2 * APPLY_ENTRIES_PER_TURN as usize;

/// Bytes of the log that stay in memory once they are applied and on disk. A start reads as many into
/// memory.
pub fn log_in_memory_bytes(config: &NodeConfig) -> usize {
    LOG_IN_MEMORY_BYTES.min(config.snapshot_log_bytes)
}

/// An entry that is in memory, as a part of the log or because it was read again.
#[inline]
pub(super) fn entry_at<'a>(raft: &'a Raft, reread: &'a [Entry], index: Index) -> Option<&'a Entry> {
    let read_again = || {
        let first = reread.first()?.index;
        reread.get(usize::try_from(index.checked_sub(first)?).ok()?)
    };
    raft.log().get(index).or_else(read_again)
}

impl Node {
    pub fn wants_snapshot(&self) -> bool {
        let is_long = self.log_growth.is_long(1) && !self.is_backed_up();
        let is_wanted = is_long || self.backup_wants_snapshot() || self.may_lower_level();
        let is_needed = self.snapshot_is_due || !self.raft.log_connects_to_snapshot();
        is_needed || (is_wanted && !self.is_older_sent())
    }

    /// Whether a follower is receiving a snapshot and makes progress.
    pub fn is_sending_snapshot(&self) -> bool {
        self.raft.snapshot_being_sent().is_some()
    }

    /// Whether the next snapshot would remove one that a follower is receiving. The next one then waits,
    /// within limits.
    fn is_older_sent(&self) -> bool {
        let newest = self.newest_snapshot();
        let is_older = self.raft.snapshot_being_sent().is_some_and(|sent| sent.index < newest);
        is_older && !self.log_growth.is_long(PINNED_LOG_TIMES)
    }

    /// The file of a snapshot that a follower was receiving is gone.
    pub fn snapshot_is_gone(&mut self, position: Position) {
        self.raft.snapshot_is_gone(position);
    }

    /// See [`raftkv_raft::Raft::snapshot_read`].
    pub fn snapshot_read(&mut self, read: &SnapshotRead, bytes: usize, is_last: bool) {
        self.raft.snapshot_read(read, bytes, is_last);
    }

    /// Asks for a new snapshot, because the newest one cannot be read.
    pub fn take_snapshot_soon(&mut self) {
        self.snapshot_is_due = true;
    }

    /// Begins a snapshot of the applied state.
    pub fn begin_snapshot(&mut self) -> Position {
        self.log_growth.restart();
        self.snapshot_is_due = false;
        self.machine.begin_snapshot_within(self.saved_history_bytes_max());
        let index = self.machine.applied();
        let term = self.raft.log().term_at(index).expect("what is applied is in the log");
        let position = Position { index, term };
        // What older nodes cannot apply does not stay for followers that are a little behind.
        let droppable = match self.may_lower_level() {
            true => self.durable_part(position),
            false => self.raft.log().evicted(),
        };
        self.keeps_log_after = droppable.min(position);
        position
    }

    /// A leader may apply entries that are not yet on its own disk. The log must keep those.
    fn durable_part(&self, upto: Position) -> Position {
        let log = self.raft.log();
        let index = upto.index.min(log.durable_index());
        log.term_at(index).map_or(log.before(), |term| Position { index, term })
    }

    /// The next piece of the snapshot, of about `bytes_max`, and whether it is the last one.
    pub fn snapshot_piece(&mut self, bytes_max: usize) -> (Vec<u8>, bool) {
        self.machine.snapshot_piece(bytes_max)
    }

    /// The snapshot at `newest` is on disk. Drops the log before it, but keeps a part for followers that
    /// are a little behind. If a follower is receiving an older snapshot, keeps the log after that one
    /// too.
    pub fn snapshot_saved(&mut self, newest: Position) {
        let sent = self.raft.snapshot_being_sent().unwrap_or(newest);
        self.raft.compact(newest, self.keeps_log_after.min(sent));
    }

    /// Drops entries from memory that are applied and on disk, but keeps the newest part.
    pub(super) fn evict_log(&mut self) {
        let kept = self.capacity.log_in_memory_bytes(log_in_memory_bytes(&self.config));
        // A node may receive entries faster than it applies them, as during a replay or a snapshot. Once
        // memory is short, or older ones have to be read back anyway, committed entries wait on disk.
        let applied = self.machine.applied();
        let is_behind = self.raft.log().evicted().index > applied;
        let may_reread = !self.keeps_nothing();
        let upto = if may_reread && (is_behind || self.is_short_of_memory()) {
            Index::MAX
        } else {
            applied
        };
        self.raft.evict(upto.min(self.synced_index()), kept, EVICTED_PER_TURN);
    }

    /// The committed entries that this node must apply next, if they are only on disk.
    pub fn lacks_entries(&self) -> Option<RangeInclusive<Index>> {
        let next = self.machine.applied() + 1;
        let last = self.raft.log().evicted().index.min(self.raft.commit_index());
        let is_missing = next <= last && entry_at(&self.raft, &self.reread, next).is_none();
        is_missing.then_some(next..=last)
    }

    /// These entries were read from the disk to be applied.
    pub fn entries_reread(&mut self, entries: Vec<Entry>) {
        self.reread = entries;
    }

    /// Entries that were read from the disk for a follower; none if they cannot be read. Then the
    /// follower gets a snapshot. If the log does not connect to the newest one, a new one is taken.
    pub fn send_read_entries(
        &mut self,
        read: LogRead,
        entries: Vec<Entry>,
    ) -> Option<(NodeId, NodeMessage)> {
        let message = self.raft.log_read(read, entries);
        message.map(|(to, message)| (to, NodeMessage::Raft(message)))
    }

    pub fn abandon_snapshot(&mut self) {
        self.machine.abandon_snapshot();
    }

    /// Whether this node no longer needs a piece of a leader's snapshot. If so, tells the leader.
    pub fn snapshot_is_covered(&mut self, chunk: &SnapshotChunk) -> bool {
        self.raft.is_covered(chunk)
    }

    pub fn snapshot_received(&mut self, chunk: &SnapshotChunk, next: u64) {
        self.raft.snapshot_received(chunk, next);
    }

    /// Frees the state at once, to make space for that of a leader's snapshot.
    /// [`Node::install_snapshot`] must follow before any other input.
    pub fn free_state(&mut self) {
        let old = std::mem::take(&mut self.machine);
        self.machine.free_slowly(old);
        self.machine.free_some(FreeBudget::of(usize::MAX, usize::MAX));
    }

    /// A leader's snapshot is on disk, and `machine` is its state. Returns whether the log is void.
    pub fn install_snapshot(&mut self, chunk: &SnapshotChunk, machine: Machine) -> bool {
        let is_void = self.raft.install_snapshot(chunk, Rc::clone(machine.membership()));
        self.reread.clear();
        let old = std::mem::replace(&mut self.machine, machine);
        self.machine.free_slowly(old);
        self.log_growth.restart();
        self.service.rebuild = Default::default();
        // These writes were committed, but their results are only in the state now.
        self.lose_traces();
        for (_, write) in self.writes.extract(|index, _| *index <= chunk.position.index) {
            let what = format!("the write's entry is in a snapshot; {OUTCOME_UNKNOWN_ADVICE}");
            self.answer(write.origin, Answer::Failed(failure(FailureCode::OutcomeUnknown, what)));
        }
        // Such a read would see what its own client has written after it.
        self.abort_early_reads(|_, index| index <= chunk.position.index);
        is_void
    }
}
