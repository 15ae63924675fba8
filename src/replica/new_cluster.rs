//! The state of one cluster as the beginning of another: what `srvraft recover` and
//! `cltraft restore --data-dir` share.

use raftkv_kv::Machine;
use raftkv_node::SNAPSHOT_PIECE_BYTES;
use raftkv_raft::{Index, Position};
use raftkv_wal::{Disk, SnapshotKind, Wal, WalError};

/// The distance from the newest entry of the old cluster that a node or a backup has to the beginning of
/// the new log. The old cluster may have gone on, but not that far.
pub const INDEX_JUMP: Index = 1_000_000_000_000;

/// Writes the snapshot with which the new cluster begins, but does not name it.
pub fn write_first_snapshot<D: Disk>(
    wal: &mut Wal<D>,
    machine: &mut Machine,
    position: Position,
) -> Result<(), WalError> {
    wal.begin_snapshot(SnapshotKind::Own, position)?;
    machine.begin_snapshot();
    loop {
        let (piece, is_last) = machine.snapshot_piece(SNAPSHOT_PIECE_BYTES);
        wal.append_snapshot(SnapshotKind::Own, &piece)?;
        if is_last {
            return Ok(());
        }
    }
}
