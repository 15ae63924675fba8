//! Receives a leader's snapshot, which replaces this node's state. Each piece is written and decoded as
//! it arrives. The last one installs the snapshot, exactly as it was at the leader or not at all.

use super::Replica;
use super::taking::RETRY_TICKS;
use crate::kv::Loader;
use crate::raft::{Distrust, Position, SnapshotChunk, Term};
use crate::wal::{Disk, SnapshotKind, WalError};

/// A snapshot that a leader sends.
pub(super) struct Receiving {
    term: Term,
    position: Position,
    loader: Loader,
}

impl<D: Disk> Replica<D> {
    /// Takes a piece of a leader's snapshot. Without room on the disk, the piece and all before it are
    /// dropped, as if the network had lost them. After a while the node accepts the leader's next
    /// attempt.
    pub(super) fn receive(&mut self, chunk: SnapshotChunk) -> Result<(), WalError> {
        if self.waits_for_space() || self.node.now_ticks() < self.receive_after_ticks {
            return Ok(());
        }
        match self.receive_piece(chunk) {
            Err(error) if error.is_full() => {
                self.receiving = None;
                self.wait_for_space("the leader's snapshot", &error);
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
            let loader = Loader::with_history(self.node.machine().history().limits());
            self.receiving = Some(Receiving { term, position, loader });
        }
        let progress = self.wal.snapshot_progress(SnapshotKind::Incoming);
        let have = progress.map_or(0, |(_, bytes)| bytes);
        if chunk.offset != have {
            self.node.snapshot_received(&chunk, have);
            return Ok(());
        }
        let receiving = self.receiving.as_mut().expect("it was just begun");
        if let Err(malformed) = receiving.loader.feed(&chunk.data) {
            return self.refuse_snapshot(&chunk, malformed.0);
        }
        self.unlooked_bytes += chunk.data.len() as u64;
        self.wal.append_snapshot(SnapshotKind::Incoming, &chunk.data)?;
        if chunk.done {
            return self.install(&chunk);
        }
        self.node.snapshot_received(&chunk, have + chunk.data.len() as u64);
        Ok(())
    }

    fn install(&mut self, chunk: &SnapshotChunk) -> Result<(), WalError> {
        let receiving = self.receiving.take().expect("its last piece was just written");
        let machine = match receiving.loader.finish() {
            Ok(machine) if machine.applied() != chunk.position.index => {
                return self.refuse_snapshot(chunk, "it is the state at another index");
            }
            Ok(machine) if !self.node.raft().can_become(machine.membership()) => {
                return self
                    .refuse_snapshot(chunk, "it names members that this cluster cannot have");
            }
            Ok(machine) => machine,
            Err(malformed) => return self.refuse_snapshot(chunk, malformed.0),
        };
        let file = self.wal.finish_snapshot(SnapshotKind::Incoming)?;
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
