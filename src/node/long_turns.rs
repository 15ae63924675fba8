//! What a node knows of work that may keep it, or another member, silent for long.

use super::Node;
use raftkv_raft::{Index, Message, NodeId};

/// Entries with fewer bytes are not remembered.
const LARGE_ENTRY_BYTES: usize = 1024 * 1024;
/// An entry of this part of the free memory may take a third of it, with its copies.
const PROMISED_PART: usize = 16;

/// The large entries that are not applied yet.
#[derive(Debug, Default)]
pub(super) struct LargeEntries {
    last: Index,
    longest_bytes: usize,
}

impl Node {
    /// A member has announced that it may be silent for so many ticks.
    pub fn excuse_silence(&mut self, peer: NodeId, ticks: u64) {
        self.raft.excuse_silence(peer, ticks);
    }

    /// A member has said so. If this node took it for the leader, it no longer waits for it.
    pub fn peer_does_not_lead(&mut self, peer: NodeId) {
        self.raft.forget_leader(peer);
    }

    /// A member has said that its long turn is over.
    pub fn end_excuse(&mut self, peer: NodeId) {
        self.raft.end_excuse(peer);
    }

    /// Ticks in which the leader works on a long script or a large entry do not count towards the
    /// timeouts of requests.
    pub(super) fn excuse_busy_leader(&mut self, ticks: u64) {
        if ticks > 0 && (self.machine.is_applying() || self.raft.is_leader_excused()) {
            self.excused_ticks += ticks;
        }
    }

    /// Whether committed entries take this node several turns. What waits for them is not overdue.
    pub(crate) fn is_busy_with_log(&self) -> bool {
        self.has_backlog || self.machine.is_applying()
    }

    /// Whether this node works on a long entry that has come since its start.
    pub fn is_applying_news(&self) -> bool {
        let is_busy = self.machine.is_applying() || self.largest_unapplied_bytes() > 0;
        is_busy && self.has_caught_up_once()
    }

    /// The log has got an entry of this length.
    #[inline]
    pub(super) fn note_entry(&mut self, index: Index, bytes: usize) {
        if bytes >= LARGE_ENTRY_BYTES {
            let longest_bytes = bytes.max(self.largest_unapplied_bytes());
            self.large_entries = LargeEntries { last: index, longest_bytes };
        }
    }

    /// The length of the largest entry that the next flush may write or apply, if it is large. It is 0
    /// without a leader, because then the entry may wait for ever.
    #[inline]
    pub fn largest_unapplied_bytes(&self) -> usize {
        let LargeEntries { last, longest_bytes } = self.large_entries;
        let finished = self.machine.applied().min(self.raft.log().durable_index());
        let is_pending = last > finished && self.raft.leader().is_some();
        if is_pending { longest_bytes } else { 0 }
    }

    /// Whether long requests have to wait, because a large entry needs much of the free memory. That
    /// lasts until a measurement shows what is free after it.
    #[inline]
    pub fn is_memory_promised(&self) -> bool {
        let LargeEntries { last, longest_bytes } = self.large_entries;
        last > self.measured_index()
            && last <= self.raft.log().last().index
            && longest_bytes > self.free_memory_bytes() / PROMISED_PART
            && self.raft.leader().is_some()
    }

    pub(super) fn note_entries(&mut self, message: &Message) {
        let Message::AppendEntries { entries, .. } = message else { return };
        for entry in entries {
            self.note_entry(entry.index, entry.payload.len());
        }
    }
}
