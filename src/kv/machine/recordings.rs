//! The leader executes a script or a builder before it proposes the entry, and keeps what that has done
//! (`store/recording.rs`). When the entry is applied, the leader installs this. Its followers execute
//! the entry.
//!
//! So the leader must be sure that they will not give the entry up. The entry of a script has no bounds.
//! A builder has run within lower bounds than any entry has. A client's transaction has a budget for its
//! undo, which a scratch does not count, so the leader executes that again.

use crate::entry::op::{Op, Ops};
use crate::redis::Bounds;
use crate::store::Recording;
use crate::{EntryMoment, Store};
use raftkv_raft::Position;
use std::collections::VecDeque;

/// The execution of an entry on a scratch.
#[derive(Debug)]
pub struct RecordedEntry {
    pub recording: Recording,
    /// The time of the entry, in milliseconds of Unix time.
    pub now_ms: u64,
    /// Its commands have stayed within these.
    pub bounds: Bounds,
    /// The number of its steps. Those that only watch a key may come before them.
    pub steps: usize,
    /// The reply of its only step, if that is a command.
    pub reply: Option<Vec<u8>>,
}

impl RecordedEntry {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.recording.bytes() + self.reply.as_ref().map_or(0, Vec::len)
    }

    /// Whether executing the entry within these `bounds` would do what is recorded.
    pub(super) fn fits(
        &self,
        store: &Store,
        (ops, at): (&Ops<'_>, EntryMoment),
        bounds: Bounds,
    ) -> bool {
        let has_no_conflict = match ops {
            Ops::One(_) => true,
            Ops::Transaction(it) => {
                let watches = it.steps.count().saturating_sub(self.steps);
                it.watched.iter().all(|(key, version)| store.is_unchanged(0, key, version))
                    && it.steps.iter().take(watches).all(|it| {
                        let step = it.step();
                        matches!(step.op, Op::Watch { key, version }
                            if store.is_unchanged(step.db, key, version))
                    })
            }
        };
        self.now_ms == at.now_ms
            && bounds.exceeded_by(self.bounds).is_none()
            && has_no_conflict
            && self.recording.fits(store)
    }
}

/// Those of a leader's unapplied entries, in their order.
#[derive(Default)]
pub(crate) struct Recordings {
    /// Each with its bytes.
    waiting: VecDeque<(Position, usize, Box<RecordedEntry>)>,
    bytes: usize,
    /// The entry that is being applied.
    present: Position,
}

impl Recordings {
    /// All together may take `bytes_max`. An entry that finds no room is executed.
    pub fn add(&mut self, entry: Position, recorded: Box<RecordedEntry>, bytes_max: usize) {
        let bytes = recorded.bytes();
        if self.bytes + bytes <= bytes_max {
            self.bytes += bytes;
            self.waiting.push_back((entry, bytes, recorded));
        }
    }

    /// Forgets those of earlier entries, and of entries that another leader has replaced.
    #[inline]
    pub fn begin_entry(&mut self, entry: Position, store: &mut Store) {
        self.present = entry;
        let is_over =
            |it: Position| it != entry && (it.index <= entry.index || it.term < entry.term);
        while let Some(recorded) = self.pop_if(is_over) {
            recorded.recording.discard(store);
        }
    }

    /// That of the present entry.
    #[inline]
    pub fn take(&mut self) -> Option<Box<RecordedEntry>> {
        let present = self.present;
        self.pop_if(|entry| entry == present)
    }

    #[inline]
    fn pop_if(&mut self, is_meant: impl Fn(Position) -> bool) -> Option<Box<RecordedEntry>> {
        self.waiting.front().filter(|(entry, ..)| is_meant(*entry))?;
        let (_, bytes, recorded) = self.waiting.pop_front()?;
        self.bytes -= bytes;
        Some(recorded)
    }
}
