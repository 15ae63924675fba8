//! What the journal reads of a node.

use raftkv_raft::{Entry, Index, Position};
use raftkv_replica::Replica;
use raftkv_wal::{Disk, SnapshotFile};

/// About the most that one record of the journal has.
const JOURNAL_RECORD_BYTES: usize = 1 << 20;

/// The node whose data are copied. Each call returns a bounded part.
pub trait JournalSource {
    fn applied(&self) -> Index;
    /// About the bytes of all entries that were applied since the start.
    fn applied_bytes(&self) -> u64;
    fn newest_snapshot(&self) -> Option<SnapshotFile>;
    fn snapshot_piece(&self, position: Position, offset: u64) -> Option<Vec<u8>>;
    /// Passes none if the node no longer has the first.
    fn read_applied(&self, first: Index, each: &mut dyn FnMut(&Entry));
}

impl<D: Disk> JournalSource for Replica<D> {
    fn applied(&self) -> Index {
        self.node().machine().applied()
    }

    fn applied_bytes(&self) -> u64 {
        self.node().tally().applied_bytes
    }

    fn newest_snapshot(&self) -> Option<SnapshotFile> {
        self.wal().snapshots().last().copied()
    }

    fn snapshot_piece(&self, position: Position, offset: u64) -> Option<Vec<u8>> {
        self.wal().read_kept_snapshot(position, offset, JOURNAL_RECORD_BYTES)
    }

    fn read_applied(&self, first: Index, each: &mut dyn FnMut(&Entry)) {
        let (log, applied) = (self.node().raft().log(), JournalSource::applied(self));
        if log.get(first).is_none() {
            let entries = self.wal().read_kept_entries(first..=applied, JOURNAL_RECORD_BYTES);
            return entries.unwrap_or_default().iter().for_each(each);
        }
        let mut bytes = 0;
        for entry in log.iter_from(first).take_while(|entry| entry.index <= applied) {
            bytes += entry.cost_bytes();
            if bytes > JOURNAL_RECORD_BYTES && entry.index > first {
                return;
            }
            each(entry);
        }
    }
}
