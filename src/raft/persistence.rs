//! What this node's disk has, and what Raft may do while it waits for more.
//!
//! One [`Ready`] is outstanding at a time, usually for several turns. Meanwhile the node takes every
//! input, so its term, its vote and its log may have changed when the disk reports. `outbox.rs` decides
//! which messages leave in that time.

use super::log::Position;
use super::{HardState, Raft, Ready};

/// A leader's disk may lag far behind. It catches up in parts of this size, which bounds their copies.
pub(super) const LEADER_WRITE_BYTES_MAX: usize = 4 << 20;

#[derive(Debug)]
pub(super) struct Persistence {
    /// What the outstanding `Ready` will have made durable: the term, and the end of the log.
    outstanding: Option<(HardState, Position)>,
    hard_state: HardState,
    /// Some entries count as durable, but are only in the page cache (`stretch.rs`).
    pub has_unsynced: bool,
}

impl Persistence {
    pub fn new(hard_state: HardState) -> Self {
        Persistence { outstanding: None, hard_state, has_unsynced: false }
    }
}

impl Raft {
    /// The caller is about to write `ready`.
    #[inline]
    pub(super) fn begin_persisting(&mut self, ready: &Ready) {
        let (durable, next) = (self.persistence.hard_state, self.hard_state);
        let last = self.log.last_written();
        assert!(!self.is_persisting(), "one Ready is outstanding at a time");
        assert!(ready.hard_state.unwrap_or(durable) == next, "a new term or vote is written");
        assert!(durable.term <= next.term, "the term on disk never falls");
        assert!(
            durable.term < next.term || durable.voted_for.is_none() || durable == next,
            "a vote on disk stands for its whole term"
        );
        assert!(self.log.durable_index() <= last.index, "only what was written is durable");
        if let Some((first, newest)) = ready.entries.first().zip(ready.entries.last()) {
            assert!(self.log.durable_index() < first.index, "no write cuts off a durable entry");
            assert!(newest.index == last.index, "the Ready has all entries that count as written");
        }
        self.persistence.outstanding = Some((next, last));
    }

    /// The outstanding `Ready` is on disk.
    #[inline]
    pub(super) fn end_persisting(&mut self) {
        let (hard_state, last) =
            self.persistence.outstanding.take().expect("a Ready is outstanding");
        assert!(hard_state.term <= self.hard_state.term, "the disk is never ahead of memory");
        self.persistence.hard_state = hard_state;
        self.log.mark_durable(last);
    }

    /// A caller that skips syncs reports this before it takes the work of a turn.
    #[inline]
    pub fn set_has_unsynced(&mut self, has_unsynced: bool) {
        self.persistence.has_unsynced = has_unsynced;
    }

    /// Whether a `Ready` is outstanding.
    #[inline]
    pub fn is_persisting(&self) -> bool {
        self.persistence.outstanding.is_some()
    }

    /// The term and the vote that the disk has for certain.
    #[inline]
    pub fn durable_hard_state(&self) -> HardState {
        self.persistence.hard_state
    }

    /// The bytes of entries that wait in memory behind a slow disk.
    #[inline]
    pub fn disk_backlog_bytes(&self) -> usize {
        self.log.unwritten_bytes()
    }

    /// At the leader: whether the other voters commit what this disk lacks. Then they can also elect a
    /// successor without it.
    pub fn commits_without_own_disk(&self) -> bool {
        self.commit_index > self.log.durable_index()
            && self.is_majority(|id| id != self.config.id && self.was_heard_lately(id))
    }

    /// Nobody has heard of this node's vote yet, so the time says nothing about the election.
    #[inline]
    pub(super) fn awaits_own_vote(&self) -> bool {
        self.persistence.hard_state != self.hard_state
            && self.hard_state.voted_for.is_some()
            && self.leader().is_none()
    }
}
