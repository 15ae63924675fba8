//! Serves a node's past to `cltraft undo` and `cltraft history`: its snapshots and its log, with the
//! files that it keeps for `--undo-time`. Every node answers, and remembers nothing about the reader.

use super::Replica;
use raftkv_kv::{PAST_LOG_TERM, PAST_TERM_FLAG};
use raftkv_node::{BackupBytes, BackupRead, LOG_PIECE_BYTES};
use raftkv_raft::payload::put_payload;
use raftkv_raft::{Entry, Index, Position};
use raftkv_util::codec::{put_bool, put_sized, put_u64};
use raftkv_wal::Disk;

impl<D: Disk> Replica<D> {
    /// wire-protocol.md has the requests and the answers.
    pub(super) fn read_past(&mut self, read: BackupRead, bytes_max: usize) -> BackupBytes {
        let BackupRead { position: Position { index, term }, offset } = read;
        if term != PAST_LOG_TERM {
            let position = Position { index, term: term & !PAST_TERM_FLAG };
            let piece = self.wal.read_kept_snapshot(position, offset, bytes_max);
            return piece.map_or(BackupBytes::Gone, BackupBytes::Read);
        }
        let (machine, mut out) = (self.node.machine(), Vec::new());
        put_u64(&mut out, machine.membership().cluster_id);
        put_u64(&mut out, self.node.now_ms());
        put_u64(&mut out, machine.applied());
        if index == 0 {
            put_bool(&mut out, false);
            for state in self.wal.kept_states() {
                put_u64(&mut out, state.index);
                put_u64(&mut out, state.term);
            }
        } else {
            self.put_entries(index, &mut out);
        }
        BackupBytes::Read(out)
    }

    fn put_entries(&mut self, first: Index, out: &mut Vec<u8>) {
        let (wanted, log) = (self.node.applied_from(first), self.node.raft().log());
        let is_on_disk = !wanted.is_empty() && log.get(first).is_none();
        let is_searching = is_on_disk && self.wal.look_further_back(first);
        put_bool(out, is_searching);
        let mut put = |entry: &Entry| {
            put_u64(out, entry.term);
            put_sized(out, |out| put_payload(out, &entry.payload));
            out.len() < LOG_PIECE_BYTES
        };
        if !is_on_disk {
            wanted.map_while(|index| log.get(index)).all(put);
        } else if !is_searching {
            // An operator may have deleted the file. The reader then reports a gap.
            for entry in self.wal.read_kept_entries(wanted, LOG_PIECE_BYTES).unwrap_or_default() {
                put(&entry);
            }
        }
    }
}
