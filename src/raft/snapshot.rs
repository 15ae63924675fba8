//! Compaction and InstallSnapshot (section 7, Figure 13).
//!
//! Raft never sees the bytes of a snapshot, only positions and offsets. When a follower needs entries
//! that the leader's log no longer has, the leader sends it the newest snapshot, one chunk per turn.
//! Through `Ready` it asks its caller to read each chunk and send it. Up to `inflight_bytes_max` are in
//! flight, so distance does not limit the rate.
//!
//! The follower answers how many bytes it has, and the leader goes on from there. So a transfer resumes
//! after a lost connection, and starts again if the follower threw away what it had. A transfer belongs
//! to one leader's term. Chunks of another term are not mixed in.

use super::log::Position;
use super::membership::Membership;
use super::progress::{Pace, Transfer};
use super::role::{Leadership, RoleState};
use super::{AppendOutcome, HardState, Index, Message, NodeId, Raft, Term};
use std::rc::Rc;

/// A chunk that the caller reads from a snapshot file and sends as [`Message::InstallSnapshot`] of this
/// term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotRead {
    pub to: NodeId,
    pub term: Term,
    pub position: Position,
    pub offset: u64,
}

/// A piece of a snapshot that a leader sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SnapshotChunk {
    pub from: NodeId,
    pub term: Term,
    pub position: Position,
    pub offset: u64,
    pub data: Rc<[u8]>,
    pub done: bool,
}

impl Raft {
    /// A snapshot at `newest` is on disk, and nobody will read the log up to `kept_from` from disk
    /// again. Section 7: "once a server completes writing a snapshot, it may delete all log entries up
    /// through the last included index". The log keeps more than it must, so that slow followers catch
    /// up from it.
    pub fn compact(&mut self, newest: Position, kept_from: Position) {
        assert!(newest.index <= self.commit_index, "only what is committed is in a snapshot");
        assert!(kept_from.index <= newest.index, "the snapshot covers what the log drops");
        self.snapshot = Some(newest);
        self.log.compact(kept_from);
    }

    /// The oldest snapshot that a follower is still making progress with. The caller should keep its
    /// file, and the log after it.
    pub fn snapshot_being_sent(&self) -> Option<Position> {
        let RoleState::Leader(leadership) = &self.role else { return None };
        let sent = leadership.progress.values().filter_map(|peer| match &peer.pace {
            Pace::Snapshot(transfer) if transfer.is_alive() => Some(transfer.position),
            _ => None,
        });
        sent.filter(|position| self.log.connects_to(*position)).min()
    }

    /// The file of a snapshot is gone. Followers that were receiving it get the newest one instead.
    pub fn snapshot_is_gone(&mut self, position: Position) {
        let Some(newest) = self.snapshot.filter(|newest| *newest != position) else { return };
        let RoleState::Leader(leadership) = &mut self.role else { return };
        for peer in leadership.progress.values_mut() {
            if let Pace::Snapshot(transfer) = &mut peer.pace
                && transfer.position == position
            {
                *transfer = Transfer::new(newest);
            }
        }
    }

    /// The newest snapshot, unless the log after it is lost. A follower would install that one, and
    /// still need a snapshot.
    pub(super) fn snapshot_to_send(&self) -> Option<Position> {
        self.snapshot.filter(|newest| self.log.connects_to(*newest))
    }

    /// Asks the caller to read the next chunk for `to`, if that needs a snapshot and its window is not
    /// full.
    pub(super) fn read_for(&mut self, to: NodeId) {
        let Some(newest) = self.snapshot_to_send() else { return };
        let term = self.hard_state.term;
        let RoleState::Leader(Leadership { progress, .. }) = &mut self.role else { return };
        let progress = progress.get_mut(&to).expect("the peer is a member");
        let Pace::Snapshot(transfer) = &mut progress.pace else { return };
        // A follower goes on with the snapshot that it has begun. If it started over with each newer
        // one, it might never finish.
        let goes_on = transfer.offset > 0 && self.log.connects_to(transfer.position);
        if transfer.position != newest && !goes_on {
            *transfer = Transfer::new(newest);
        }
        if !std::mem::replace(&mut transfer.awaiting, true) {
            let Transfer { position, next_offset: offset, .. } = *transfer;
            self.snapshot_reads.push(SnapshotRead { to, term, position, offset });
        }
    }

    /// The caller has read a chunk of this length, so the next one need not wait for an answer.
    pub fn snapshot_read(&mut self, read: &SnapshotRead, bytes: usize, is_last: bool) {
        if let RoleState::Leader(leadership) = &mut self.role
            && let Some(progress) = leadership.progress.get_mut(&read.to)
            && let Pace::Snapshot(transfer) = &mut progress.pace
            && (transfer.position, transfer.next_offset) == (read.position, read.offset)
        {
            transfer.sent(read.offset + bytes as u64, is_last);
        }
    }

    /// A follower has this much of the snapshot.
    pub(super) fn handle_snapshot_reply(&mut self, from: NodeId, position: Position, next: u64) {
        let RoleState::Leader(Leadership { progress, .. }) = &mut self.role else { return };
        let Some(progress) = progress.get_mut(&from) else { return };
        progress.was_heard();
        if let Pace::Snapshot(transfer) = &mut progress.pace
            && transfer.position == position
        {
            transfer.answered(next, self.config.inflight_bytes_max as u64);
        }
    }

    /// A chunk has arrived from the leader of the current term.
    pub(super) fn handle_install_snapshot(&mut self, chunk: SnapshotChunk) {
        if !self.is_covered(&chunk) {
            self.snapshot_chunks.push(chunk);
        }
    }

    /// Whether the chunk is late or a duplicate. A node that has committed as much needs no snapshot,
    /// and tells the leader so. The caller asks again before it writes a chunk, because another chunk of
    /// the same turn may have completed the snapshot.
    pub fn is_covered(&mut self, chunk: &SnapshotChunk) -> bool {
        let is_covered = chunk.position.index <= self.commit_index;
        if is_covered {
            self.accept(chunk, self.commit_index);
        }
        is_covered
    }

    fn accept(&mut self, chunk: &SnapshotChunk, match_index: Index) {
        let term = self.hard_state.term;
        if chunk.term == term {
            let outcome = AppendOutcome::Accepted { match_index };
            self.send(chunk.from, Message::AppendReply { term, round: 0, outcome });
        }
    }

    /// The follower has the first `next` bytes on disk, and asks the leader to go on from there.
    pub fn snapshot_received(&mut self, chunk: &SnapshotChunk, next: u64) {
        if chunk.term == self.hard_state.term {
            let SnapshotChunk { position, term, .. } = *chunk;
            let reply = Message::SnapshotReply {
                term,
                last_included_index: position.index,
                last_included_term: position.term,
                offset: next,
            };
            self.send(chunk.from, reply);
        }
    }

    /// The whole snapshot is on disk and has become the state, with these members. Returns whether the
    /// log is void. Figure 13, steps 6 and 7: "if existing log entry has same index and term as
    /// snapshot's last included entry, retain log entries following it", else "discard the entire log".
    pub fn install_snapshot(&mut self, chunk: &SnapshotChunk, membership: Rc<Membership>) -> bool {
        let position = chunk.position;
        assert!(position.index > self.commit_index, "older snapshots are not installed");
        let is_void = self.log.install(position);
        let first = self.config.or_voters(membership);
        self.memberships.installed(position.index, first, is_void);
        self.stretches.installed(position.index, is_void);
        self.commit_index = position.index;
        self.snapshot = Some(position);
        self.accept(chunk, position.index);
        is_void
    }

    /// A damaged node has lost a part of its log that it had acknowledged. It is whole again once it
    /// holds an entry that the leader of a *later* term has committed in its own term.
    ///
    /// Nodes that have lost nothing elected that leader. So the leader had everything that was ever
    /// committed with this node's help, and all of it comes before that entry in the log (section
    /// 5.4.3).
    pub(super) fn notice_whole(&mut self) {
        let term = self.hard_state.term;
        let held = self.commit_index.min(self.log.durable_index());
        if term > self.lost_in_term && self.log.term_at(held) == Some(term) {
            self.lost_in_term = 0;
        }
    }

    /// Something was lost in this term. Its leader may still commit entries by counting what this node
    /// acknowledged, so entries of this term cannot prove that the node is whole. The damaged node
    /// therefore begins a new term, without a vote, and the others elect a leader.
    pub(super) fn leave_lost_terms(&mut self) {
        if self.is_damaged() && self.hard_state.term <= self.lost_in_term {
            self.hard_state = HardState { term: self.lost_in_term + 1, voted_for: None };
            self.hard_state_unwritten = true;
        }
    }
}
