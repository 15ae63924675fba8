//! This node's own snapshots: when it takes one, how fast it writes it, and what it removes afterwards.
//! Also watches the room on the disk for the next one.
//!
//! While entries arrive, the snapshot is written slowly, so that they do not wait for it. If there is no
//! room for the next snapshot, the log could never be cut. So the node first removes the older of its
//! two snapshots, and then refuses writes that make the state larger.

use super::{Replica, Room};
use raftkv_raft::Position;
use raftkv_wal::{BLOCK_BYTES, Disk, SnapshotKind, UndoLimits, WalError};

/// Turns between two attempts to make the reserve on a full disk again.
const FILL_RESERVE_TURNS: u64 = 64;
/// A node checks the room on its disk in every tick, and whenever it has written this fraction of a
/// segment. Otherwise one busy tick could use up the room for the next snapshot.
const LOOKS_PER_SEGMENT: u64 = 16;
/// An idle node checks only after so many ticks, while it has this many times the room that it needs.
const IDLE_LOOK_TICKS: u64 = 50;
const AMPLE_ROOM_TIMES: u64 = 16;
/// Checksums add at most one part in this many to the payload of a snapshot.
const CHECKSUMS_FRACTION: usize = 1024;
/// Files that are only kept for an undo take one part in this many of the disk space that is to spare,
/// and one snapshot more.
const UNDO_FRACTION: u64 = 4;
/// Ticks between two attempts to write a snapshot to a full disk, be it this node's or a leader's. Also
/// ticks until the node accepts a leader's snapshot again after one that could not be read.
pub(super) const RETRY_TICKS: u64 = 256;
/// Segments of the log that are removed at once, before their room is freed.
const SEGMENTS_PER_TURN: usize = 2;
/// Removed files are freed by one step in each tick, and by one for so many bytes of new log. Otherwise
/// a fast writer would fill a small disk before the next snapshot may begin.
const LOG_BYTES_PER_FREEING: usize = 256 * 1024;
/// While a snapshot is taken, each turn writes at least twice as much of it as of the log, up to this
/// many bytes. So the log grows by half of the state meanwhile, or by more if turns are very large. But
/// no turn becomes much longer.
const PIECE_BYTES_MAX: usize = 1 << 20;
/// On a disk that the log would fill meanwhile, a turn writes this many times as much as of the log.
const CATCH_UP_TIMES: usize = 8;
const CATCH_UP_BYTES_MAX: usize = 16 << 20;
/// At least this many pieces are written per tick. A disk can do that beside the log. Without a limit,
/// the snapshot would be written as fast as possible, and every entry would wait for it.
const PIECES_PER_TICK: usize = 2;
/// Ticks without entries after which a snapshot need not be slow: no client waits.
const IDLE_TICKS: u64 = 100;

/// A piece of this node's snapshot. One with a large value is written over several turns.
#[derive(Default)]
pub(super) struct Piece {
    bytes: Vec<u8>,
    written_bytes: usize,
    is_last: bool,
}

/// This node's snapshot, while it is written.
#[derive(Debug, Clone, Copy)]
pub(super) struct Taking {
    position: Position,
    stage: TakingStage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum TakingStage {
    Writing,
    /// All is written, and the synced log has to reach the snapshot.
    AwaitsLog,
    /// Its last sync and its name are in flight.
    Sealed,
}

impl<D: Disk> Replica<D> {
    /// Ticks since the last turn that worked on snapshots.
    pub(super) fn ticks_passed(&mut self) -> u64 {
        let now = self.node.now_ticks();
        now - std::mem::replace(&mut self.seen_ticks, now)
    }

    /// Whether there have been no entries for a while.
    pub(super) fn is_idle(&self) -> bool {
        self.node.now_ticks() - self.written_at_ticks > IDLE_TICKS
    }

    /// How many bytes of the present snapshot are due, `ticks` after the last piece.
    fn due_bytes(&self, ticks: u64) -> usize {
        let piece_bytes = self.node.config().snapshot_piece_bytes;
        if self.node.hurries_snapshot() {
            return PIECE_BYTES_MAX;
        }
        if self.is_idle() {
            return piece_bytes;
        }
        let ticks = usize::try_from(ticks).unwrap_or(usize::MAX);
        let paced = piece_bytes.saturating_mul(PIECES_PER_TICK).saturating_mul(ticks);
        paced.max(2 * self.turn_bytes).min(PIECE_BYTES_MAX)
    }

    /// The further bytes of this turn, if turns like it would fill half of the spare disk before the
    /// snapshot ends.
    fn extra_bytes(&self) -> usize {
        let is_outrun = self.room.is_some_and(|Room { free, needed }| {
            let turns = needed / PIECE_BYTES_MAX as u64;
            (turns * self.turn_bytes as u64).max(needed / 2) > free.saturating_sub(needed) / 2
        });
        if is_outrun { (CATCH_UP_TIMES * self.turn_bytes).min(CATCH_UP_BYTES_MAX) } else { 0 }
    }

    /// Whether the snapshot can go on without waiting for the disk.
    pub(super) fn may_write_snapshot(&self) -> bool {
        self.taking.is_some_and(|it| it.stage == TakingStage::Writing)
            && !self.wal.has_snapshot_backlog()
    }

    /// Goes on with this node's snapshot, or begins one if it is due.
    #[inline]
    pub(super) fn take_snapshot(&mut self, ticks: u64) -> Result<(), WalError> {
        if self.taking.is_some() {
            let went_on = self.go_on_taking(ticks);
            return self.abandon_if_full(went_on);
        }
        let is_possible =
            self.tidying.is_none() && !self.waits_for_space() && !self.node.machine().is_applying();
        if is_possible && (self.node.wants_snapshot() || self.needs_snapshot_for_space()) {
            let position = self.node.begin_snapshot();
            self.taking = Some(Taking { position, stage: TakingStage::Writing });
            self.piece = Piece::default();
            let begun = self.wal.begin_snapshot(SnapshotKind::Own, position);
            return self.abandon_if_full(begun);
        }
        Ok(())
    }

    fn go_on_taking(&mut self, ticks: u64) -> Result<(), WalError> {
        let Some(Taking { position, mut stage }) = self.taking else { return Ok(()) };
        if self.may_write_snapshot() && self.write_due_pieces(ticks)? {
            stage = TakingStage::AwaitsLog;
        }
        if stage == TakingStage::AwaitsLog && self.may_name_snapshot(position) {
            self.wal.seal_snapshot(SnapshotKind::Own)?;
            stage = TakingStage::Sealed;
        } else if stage == TakingStage::AwaitsLog {
            self.node.syncing_mut().want_sync();
        }
        self.taking = Some(Taking { position, stage });
        let Some(file) = self.wal.poll_snapshot(SnapshotKind::Own, false)? else { return Ok(()) };
        self.node.snapshot_is_there(file.position, file.payload_bytes);
        self.taking = None;
        self.tidying = Some(position);
        self.told_no_space = false;
        self.insufficient_bytes = None;
        if self.is_low {
            self.snapshot_after_ticks = self.node.now_ticks() + RETRY_TICKS;
            self.give_up_older()?;
        }
        Ok(())
    }

    /// A start ignores the tail of a log that ends before the snapshot. A full disk may get room only
    /// from the snapshot, so there it is enough that the tail has no acknowledged entry beyond it.
    fn may_name_snapshot(&self, position: Position) -> bool {
        let covers_tail =
            !self.node.syncing().has_unsynced() || position.index == self.node.machine().applied();
        position.index <= self.node.synced_index() || (self.is_refused() && covers_tail)
    }

    /// Returns whether the snapshot has ended.
    fn write_due_pieces(&mut self, ticks: u64) -> Result<bool, WalError> {
        let due_bytes = self.due_bytes(ticks);
        if due_bytes == 0 {
            return Ok(false);
        }
        let mut is_last = self.write_piece(due_bytes)?;
        // One larger piece would need more memory.
        let mut extra_bytes = self.extra_bytes();
        while extra_bytes > 0 && !is_last {
            let bytes = extra_bytes.min(PIECE_BYTES_MAX);
            extra_bytes -= bytes;
            is_last = self.write_piece(bytes)?;
        }
        Ok(is_last)
    }

    /// Writes about `due_bytes` more of the snapshot. Returns whether that was its end.
    fn write_piece(&mut self, due_bytes: usize) -> Result<bool, WalError> {
        let mut piece = std::mem::take(&mut self.piece);
        if piece.bytes.is_empty() {
            (piece.bytes, piece.is_last) = self.node.snapshot_piece(due_bytes);
        }
        let rest = &piece.bytes[piece.written_bytes..];
        let part = &rest[..rest.len().min(4 * PIECE_BYTES_MAX)];
        self.unlooked_bytes += part.len() as u64;
        self.wal.append_snapshot(SnapshotKind::Own, part)?;
        piece.written_bytes += part.len();
        if piece.written_bytes == piece.bytes.len() {
            return Ok(piece.is_last);
        }
        self.piece = piece;
        Ok(false)
    }

    /// A new snapshot is on disk. The node removes the log that the *older* one of two covers, a part in
    /// every turn. If the newest turns out to be unreadable, the older one and the log after it still
    /// give the state.
    pub(super) fn tidy(&mut self, ticks: u64) -> Result<(), WalError> {
        self.unfreed_bytes += self.turn_bytes;
        let steps = self.unfreed_bytes / LOG_BYTES_PER_FREEING;
        self.unfreed_bytes %= LOG_BYTES_PER_FREEING;
        for _ in 0..steps.max(usize::from(ticks > 0)) {
            self.wal.free_some()?;
        }
        let Some(newest) = self.tidying else { return Ok(()) };
        self.node.snapshot_saved(newest);
        if self.wal.is_freeing() {
            return Ok(());
        }
        let is_done = match self.wal.snapshots() {
            [older, _] => {
                let upto = older.position.index;
                self.wal.compact_some(upto, SEGMENTS_PER_TURN.max(steps))?
            }
            _ => true,
        };
        if is_done {
            self.tidying = None;
        }
        Ok(())
    }

    // The room on the disk.

    /// Keeps the files that the log no longer needs for this long.
    pub fn keep_for_undo(&mut self, time: std::time::Duration) {
        self.undo_time = Some(time);
    }

    /// Checks the room on the disk. While the reserve is used up, or there is no room for the next
    /// snapshot, the node refuses writes that make the state larger.
    pub(super) fn look_for_space(&mut self) -> Result<(), WalError> {
        let now = Some(self.node.now_ticks());
        let is_much = self.unlooked_bytes >= self.wal.segment_bytes() / LOOKS_PER_SEGMENT;
        if is_much || (self.looked_at_ticks != now && !self.may_skip_look()) {
            self.unlooked_bytes = 0;
            self.looked_at_ticks = now;
            let mut has_room = self.has_room_for_snapshot()?;
            if !has_room {
                self.give_up_older()?;
                has_room = self.has_room_for_snapshot()?;
            }
            self.lacks_room = !has_room;
            if has_room {
                self.end_wait_for_space();
            }
        }
        if self.wal.is_low() {
            self.low_turns += 1;
            if self.low_turns.is_multiple_of(FILL_RESERVE_TURNS) {
                self.wal.fill_reserve()?;
            }
        }
        self.is_low = self.wal.is_low() || self.is_refused() || self.lacks_room;
        self.node.refuse_growth(self.is_low);
        Ok(())
    }

    fn may_skip_look(&self) -> bool {
        self.is_idle()
            && self.taking.is_none()
            && !self.is_low
            && self.room.is_some_and(|room| room.free / AMPLE_ROOM_TIMES >= room.needed)
            && self.looked_at_ticks.is_some_and(|at| self.node.now_ticks() < at + IDLE_LOOK_TICKS)
    }

    /// Whether a new snapshot would free room: log can be removed after it, and the state may have
    /// become smaller. But the snapshot before it goes too. So while a follower is receiving a snapshot,
    /// a new one must free at least a segment.
    fn needs_snapshot_for_space(&self) -> bool {
        let newest = self.wal.snapshots().last().map_or(0, |file| file.position.index);
        let is_worth_it = !self.node.is_sending_snapshot() || self.wal.segments() > 1;
        self.is_low && self.node.machine().applied() > newest && is_worth_it
    }

    /// Whether a new spare would leave room for the next snapshot.
    pub(super) fn has_room_for_spare(&self) -> bool {
        self.room.is_none_or(|room| room.free >= room.needed + self.wal.segment_bytes())
    }

    /// Whether there is room for the rest of the present snapshot, or for the whole next one. Once room
    /// was lacking, it takes an eighth more until there is enough again.
    fn has_room_for_snapshot(&mut self) -> Result<bool, WalError> {
        let Some(free) = self.wal.free_bytes()? else { return Ok(true) };
        let payload = self.node.machine().snapshot_bytes();
        let whole = (payload + payload / CHECKSUMS_FRACTION + BLOCK_BYTES) as u64;
        let progress = self.wal.snapshot_progress(SnapshotKind::Own);
        let written = progress.map_or(0, |(_, bytes)| bytes);
        let wanted = whole.saturating_sub(written) + self.wal.segment_bytes();
        let more = if self.lacks_room { wanted / 8 } else { 0 };
        self.room = Some(Room { free, needed: wanted + more });
        let spare = free.saturating_sub(wanted + more);
        self.node.note_spare_disk(spare);
        if let Some(time) = self.undo_time {
            let (now, seconds) = (self.node.wall_ms() / 1000, time.as_secs());
            // The margin takes what is written until the next check.
            let bytes_with_largest = spare.saturating_sub(self.wal.segment_bytes());
            let bytes = spare / UNDO_FRACTION;
            self.wal.limit_undo(UndoLimits { now, seconds, bytes, bytes_with_largest })?;
        }
        Ok(free >= wanted + more)
    }

    /// If the disk is full, gives up the snapshot for now. Removes the older of two, and with it the log
    /// that only that one needs. After a while the node tries again.
    fn abandon_if_full(&mut self, result: Result<(), WalError>) -> Result<(), WalError> {
        match result {
            Err(error) if error.is_full() => {
                self.taking = None;
                let progress = self.wal.snapshot_progress(SnapshotKind::Own);
                self.wait_for_space("a snapshot", progress.map_or(0, |(_, bytes)| bytes), &error)?;
                self.node.abandon_snapshot();
                self.node.take_snapshot_soon();
                self.wal.abandon_snapshot(SnapshotKind::Own)?;
                self.give_up_older()
            }
            other => other,
        }
    }

    /// `written`: the bytes of the failed snapshot, which are about to be freed.
    pub(super) fn wait_for_space(
        &mut self,
        what: &str,
        written: u64,
        error: &WalError,
    ) -> Result<(), WalError> {
        if !std::mem::replace(&mut self.told_no_space, true) {
            let name = &self.node.config().name;
            log::warn!(
                "{name}: no space for {what} ({error}). It is tried again until there is some"
            );
        }
        self.snapshot_after_ticks = self.node.now_ticks() + RETRY_TICKS;
        let free = self.wal.free_bytes()?.unwrap_or(0);
        self.insufficient_bytes =
            Some(free.saturating_add(written + written / CHECKSUMS_FRACTION as u64));
        Ok(())
    }

    /// A follower that needs a snapshot serves nobody, so it must not wait longer than space is lacking.
    /// What the failed attempt has freed is no new space, or the node would fill its disk without pause.
    fn end_wait_for_space(&mut self) {
        let free = self.room.map_or(0, |room| room.free).saturating_sub(self.wal.segment_bytes());
        if self.insufficient_bytes.take_if(|bytes| free > *bytes).is_some() {
            self.snapshot_after_ticks = 0;
        }
    }

    pub(super) fn waits_for_space(&self) -> bool {
        self.node.now_ticks() < self.snapshot_after_ticks
    }

    /// Frees some of what the node can do without, for another file on its disk. Returns whether a
    /// further call would free more.
    pub fn free_space(&mut self) -> Result<bool, WalError> {
        if self.wal.is_freeing() {
            return self.wal.free_some().map(|()| true);
        }
        self.give_up_older()?;
        Ok(self.wal.is_freeing())
    }

    pub(super) fn give_up_older(&mut self) -> Result<(), WalError> {
        self.wal.drop_undo()?;
        self.wal.drop_spares()?;
        self.wal.drop_older_snapshot()?;
        if let [newest] = self.wal.snapshots() {
            let upto = newest.position.index;
            self.wal.compact(upto)?;
            // The files that the log no longer needs have become spare ones.
            self.wal.drop_spares()?;
        }
        Ok(())
    }
}
