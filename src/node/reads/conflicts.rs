//! Whether a read depends on entries that this node has not applied.
//!
//! A node with a read lease has every acknowledged write in its log, but does not know which of the
//! newest entries those are. If none of them touches the keys of a read, that does not matter: the
//! applied state gives the same reply as any later one.

use raftkv_kv::{
    Command, EntryKind, Envelope, Eviction, Machine, RemoveDue, Request, UnappliedKeys,
};
use raftkv_raft::{Entry, Index, Payload, Raft, Term};

/// A read looks at no more new entries than these, so that a backlog does not make its turn long.
const NOTED_ENTRIES_MAX: Index = 16_384;

/// Entries are noted when the first read follows them. No log loses entries under a lease of one term.
#[derive(Debug, Default)]
pub(crate) struct Conflicts {
    term: Term,
    noted: Index,
    keys: UnappliedKeys,
    /// The newest entry that may change keys which it does not name, or who may read them.
    unnamed: Index,
    /// The newest entry that removes due keys, and its time. The leader's clock may be ahead.
    sweep: Index,
    sweep_ms: u64,
}

impl Conflicts {
    /// Whether an unapplied entry up to `upto` may change the reply to this read.
    pub fn affect(&mut self, read: &Request, upto: Index, raft: &Raft, machine: &Machine) -> bool {
        let applied = machine.applied();
        if self.term != raft.term() {
            *self = Conflicts { term: raft.term(), ..Conflicts::default() };
        }
        self.keys.forget_upto(applied);
        if upto <= applied {
            return false;
        }
        self.noted = self.noted.max(applied);
        if upto > self.noted + NOTED_ENTRIES_MAX {
            return true;
        }
        // What later entries change may depend on the state after an unnamed one.
        while self.noted < upto && self.unnamed <= applied {
            self.noted += 1;
            if !raft
                .log()
                .get(self.noted)
                .is_some_and(|it| !machine.queues().may_take_back(it) && self.note(it))
            {
                self.unnamed = self.noted;
            }
        }
        let is_swept = |key: &[u8]| {
            self.sweep > applied
                && (machine.is_applying() || machine.store().is_due(key, self.sweep_ms))
        };
        self.unnamed > applied || !read.reads_only(&|key| !self.keys.may_use(key) && !is_swept(key))
    }

    /// Returns false if the entry may concern any read.
    fn note(&mut self, entry: &Entry) -> bool {
        let command = Envelope::command_in(&entry.payload);
        let mut add = |key| self.keys.add(key, entry.index);
        match EntryKind::of(command) {
            // The entries before a leader's first one may advance the time beyond that of its sweeps.
            _ if entry.payload == Payload::Noop => false,
            EntryKind::Eviction => {
                Eviction::decode(command).map(|it| it.keys().for_each(add)).is_ok()
            }
            EntryKind::RemoveDue => RemoveDue::decode(command).map(|it| add(it.key)).is_ok(),
            _ if Command::removes_expired(command) => {
                self.sweep = entry.index;
                self.sweep_ms = Command::stamp_in(command).unwrap_or(u64::MAX);
                true
            }
            _ => self.keys.note(entry),
        }
    }
}
