//! Receives a leader's snapshot, which replaces this node's state. Each piece is written and decoded as
//! it arrives. The last one installs the snapshot, exactly as it was at the leader or not at all.
//!
//! If both states do not fit into memory, the pieces are only written. The node then frees its old
//! state, and reads the new one from the disk as a start does.

use super::taking::RETRY_TICKS;
use super::{Replica, load};
use raftkv_kv::{Loader, Machine};
use raftkv_raft::{Distrust, Position, SnapshotChunk, Term};
use raftkv_wal::{Disk, SnapshotFile, SnapshotKind, WalError};

/// The most pieces that wait behind a gap. The leader sends further ones again.
const EARLY_PIECES_MAX: usize = 256;

/// A snapshot that a leader sends.
pub(super) struct Receiving {
    term: Term,
    position: Position,
    /// `None`: memory has become short.
    loader: Option<Loader>,
    /// Pieces that have come after a gap. With them, a lost piece does not cost the whole window.
    early: Vec<SnapshotChunk>,
}

impl Receiving {
    fn keep_early(&mut self, chunk: SnapshotChunk, bytes_max: usize) {
        let bytes: usize = self.early.iter().map(|it| it.data.len()).sum();
        if self.early.len() < EARLY_PIECES_MAX && bytes < bytes_max {
            self.early.push(chunk);
        }
    }

    fn take_early(&mut self, offset: u64) -> Option<SnapshotChunk> {
        self.early.extract_if(.., |it| it.offset <= offset).filter(|it| it.offset == offset).last()
    }
}

impl<D: Disk> Replica<D> {
    /// Takes a piece of a leader's snapshot. Without room on the disk, the piece and all before it are
    /// dropped, as if the network had lost them. The node accepts the leader's next attempt once it has
    /// more space, or after a while.
    pub(super) fn receive(&mut self, chunk: SnapshotChunk) -> Result<(), WalError> {
        // The pause after a snapshot that has succeeded concerns only this node's own snapshots.
        let lacks_space = self.waits_for_space() && self.insufficient_bytes.is_some();
        if lacks_space || self.node.now_ticks() < self.receive_after_ticks {
            return Ok(());
        }
        // After a failure, the length of the file may no longer be known.
        let progress = self.wal.snapshot_progress(SnapshotKind::Incoming);
        let early = self.receiving.iter().flat_map(|it| &it.early);
        let arrived: usize = early.chain([&chunk]).map(|it| it.data.len()).sum();
        let written = progress.map_or(0, |(_, bytes)| bytes) + arrived as u64;
        match self.receive_piece(chunk) {
            Err(error) if error.is_full() => {
                self.receiving = None;
                self.wait_for_space("the leader's snapshot", written, &error)?;
                self.wal.abandon_snapshot(SnapshotKind::Incoming)?;
                self.give_up_older()
            }
            other => other,
        }
    }

    /// Writes a piece, and installs the snapshot with the last one.
    fn receive_piece(&mut self, chunk: SnapshotChunk) -> Result<(), WalError> {
        // A leader goes on to newer snapshots, never back: a chunk of an older one is late.
        let is_late = |receiving: &Receiving| {
            receiving.term == chunk.term && receiving.position > chunk.position
        };
        if self.node.snapshot_is_covered(&chunk) || self.receiving.as_ref().is_some_and(is_late) {
            return Ok(());
        }
        let is_same = |receiving: &Receiving| {
            receiving.term == chunk.term && receiving.position == chunk.position
        };
        if !self.receiving.as_ref().is_some_and(is_same) {
            if self.receiving.take().is_some() {
                self.wal.abandon_snapshot(SnapshotKind::Incoming)?;
            }
            self.wal.begin_snapshot(SnapshotKind::Incoming, chunk.position)?;
            let SnapshotChunk { term, position, .. } = chunk;
            let loader = Some(Loader::with_history(self.node.machine().history().limits()));
            self.receiving = Some(Receiving { term, position, loader, early: Vec::new() });
        }
        let progress = self.wal.snapshot_progress(SnapshotKind::Incoming);
        let have = progress.map_or(0, |(_, bytes)| bytes);
        let receiving = self.receiving.as_mut().expect("it was just begun");
        if chunk.offset != have {
            self.node.snapshot_received(&chunk, have);
            if chunk.offset > have {
                receiving.keep_early(chunk, self.node.config().raft.inflight_bytes_max);
            }
            return Ok(());
        }
        if self.node.is_short_of_memory() {
            receiving.loader = None;
        }
        if let Some(Err(malformed)) = receiving.loader.as_mut().map(|it| it.feed(&chunk.data)) {
            return self.refuse_snapshot(&chunk, malformed.0);
        }
        self.unlooked_bytes += chunk.data.len() as u64;
        self.wal.append_snapshot(SnapshotKind::Incoming, &chunk.data)?;
        if chunk.done {
            return self.install(&chunk);
        }
        let have = have + chunk.data.len() as u64;
        if let Some(next) = receiving.take_early(have) {
            return self.receive_piece(next);
        }
        self.node.snapshot_received(&chunk, have);
        Ok(())
    }

    fn install(&mut self, chunk: &SnapshotChunk) -> Result<(), WalError> {
        let receiving = self.receiving.take().expect("its last piece was just written");
        let loaded = receiving.loader.map(|loader| {
            loader.finish().map_err(|malformed| malformed.0).and_then(|it| self.checked(it, chunk))
        });
        let loaded = match loaded.transpose() {
            Ok(loaded) => loaded,
            Err(cause) => return self.refuse_snapshot(chunk, cause),
        };
        let file = self.wal.finish_snapshot(SnapshotKind::Incoming)?;
        let machine = match loaded {
            Some(machine) => machine,
            None => self.load_in_place(&file, chunk)?,
        };
        self.node.snapshot_is_there(file.position, file.payload_bytes);
        self.tidying = None;
        self.told_no_space = false;
        if self.taking.take().is_some() {
            self.wal.abandon_snapshot(SnapshotKind::Own)?;
        }
        if self.node.install_snapshot(chunk, machine) {
            self.wal.reset(chunk.position);
        }
        Ok(())
    }

    fn checked(&self, machine: Machine, chunk: &SnapshotChunk) -> Result<Machine, &'static str> {
        if machine.applied() != chunk.position.index {
            return Err("it is the state at another index");
        }
        if !self.node.raft().can_become(machine.membership()) {
            return Err("it names members that this cluster cannot have");
        }
        Ok(machine)
    }

    /// The old state is gone by the time that an error shows, so an error ends the process.
    fn load_in_place(
        &mut self,
        file: &SnapshotFile,
        chunk: &SnapshotChunk,
    ) -> Result<Machine, WalError> {
        log::info!(
            "memory is short: this node frees its state before it loads the leader's snapshot"
        );
        let mut loader = Loader::with_history(self.node.machine().history().limits());
        loader.memory_limit = self.node.memory_limit_bytes();
        self.node.free_state();
        let machine = load(&mut self.wal, file, self.node.config().snapshot_piece_bytes, loader)?;
        self.checked(machine, chunk).map_err(|cause| self.wal.bad_snapshot(file, cause))
    }

    /// The snapshot cannot be read, so it is discarded. After a while the node accepts the leader's next
    /// attempt, which may fail too.
    fn refuse_snapshot(
        &mut self,
        chunk: &SnapshotChunk,
        cause: &'static str,
    ) -> Result<(), WalError> {
        let index = chunk.position.index;
        self.distrusted = Some((chunk.from, Distrust::Snapshot { index, cause }));
        self.receiving = None;
        self.receive_after_ticks = self.node.now_ticks() + RETRY_TICKS;
        self.wal.abandon_snapshot(SnapshotKind::Incoming)
    }
}
