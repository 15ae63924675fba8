//! What the commands of a script have found and changed, so that the leader need not execute them again
//! when it applies the script's entry.
//!
//! A command depends only on its invocation, the feature level, and the keys that it looks at. So if
//! apply finds the same bytes in those keys, it makes the recorded changes. Otherwise it executes the
//! command, as the followers do. A recording can thus be dropped at any time, and a script that has seen
//! a wrong state cannot make replicas differ.
//!
//! Only commands on packed collections are recorded. A tree is edited in place, and keeping each of its
//! versions would copy a path for every command.

use super::context::Change;
use super::{Bounds, Db, Invocation, Run, Writable};
use crate::kv::store::{Data, Stored};
use crate::kv::{FeatureLevel, Key, Store};
use crate::raft::{Index, Position};
use std::collections::VecDeque;

/// The memory of one script's recording, and of all that wait for their entries.
const RECORDING_BYTES_MAX: usize = 64 * 1024;
const RECORDINGS_BYTES_MAX: usize = 1024 * 1024;

#[derive(Debug)]
enum Access {
    Found(Option<Stored>),
    Changed(Change),
}

#[derive(Debug)]
struct Note {
    /// The random seed of its command, which differs for each command of an entry.
    seed: u64,
    db: Db,
    key: Key,
    access: Access,
}

#[derive(Debug, Default)]
pub(crate) struct Recording {
    notes: VecDeque<Note>,
    bytes: usize,
    level: FeatureLevel,
    /// It includes the events that only listeners need.
    has_events: bool,
    /// The seed of the command that is being recorded.
    present: Option<u64>,
}

fn packed(stored: &Stored) -> Option<&[u8]> {
    if let Data::Collection(collection) = &stored.data { collection.packed() } else { None }
}

/// While a script runs.
impl Recording {
    /// For commands whose entry will be applied to this store.
    pub fn for_store(store: &Store) -> Self {
        let (level, has_events) = (store.agreed_level(), store.keeps_events());
        Recording { level, has_events, ..Recording::default() }
    }

    pub fn has_events(&self) -> bool {
        self.has_events
    }

    pub fn begin_command(&mut self, seed: u64) {
        self.present = Some(seed);
    }

    /// Only a command that has become a step of the entry stays.
    pub fn end_command(&mut self, is_step: bool) {
        let Some(seed) = self.present.take().filter(|_| !is_step) else { return };
        while self.notes.back().is_some_and(|note| note.seed == seed) {
            self.notes.pop_back();
        }
    }

    pub(super) fn note_found(&mut self, db: Db, key: &Key, found: Option<&Stored>) {
        if let Some(seed) = self.admit(key, found) {
            let access = Access::Found(found.cloned());
            self.notes.push_back(Note { seed, db, key: key.clone(), access });
        }
    }

    pub(super) fn note_change(&mut self, db: Db, key: &Key, change: &Change) {
        let stored = match change {
            Change::Set(stored) | Change::Place(stored) => Some(stored),
            Change::Delete | Change::Event(..) => None,
            Change::Amend(_) | Change::Return(_) => return self.end_command(false),
        };
        if let Some(seed) = self.admit(key, stored) {
            let access = Access::Changed(change.clone());
            self.notes.push_back(Note { seed, db, key: key.clone(), access });
        }
    }

    /// Returns the seed of the present command, unless this value ends its recording.
    fn admit(&mut self, key: &Key, stored: Option<&Stored>) -> Option<u64> {
        self.present?;
        let value = stored.map_or(Some(&[][..]), packed);
        // The notes may have twice the capacity that they need.
        let bytes = value.map(|it| self.bytes + 2 * size_of::<Note>() + key.len() + it.len());
        match bytes {
            Some(bytes @ ..=RECORDING_BYTES_MAX) => self.bytes = bytes,
            _ => self.end_command(false),
        }
        self.present
    }
}

/// While its entry is applied.
impl Recording {
    /// Makes the changes of the entry's next command. Returns false if that has to be executed.
    pub(in crate::kv) fn install(
        &mut self,
        store: &mut Store,
        command: (Db, &Invocation<'_>),
        at: Index,
    ) -> bool {
        let seed = command.1.moment.map(|(_, seed)| seed);
        let count = self.notes.iter().take_while(|note| Some(note.seed) == seed).count();
        let is_valid = count > 0
            && self.level == store.agreed_level()
            && (self.has_events || !store.keeps_events())
            && self.notes.range(..count).all(|note| note.holds_in(store));
        let expected = (cfg!(debug_assertions) && is_valid)
            .then(|| executed_aside(store, command, self.notes.range(..count), at));
        for Note { db, key, access, .. } in self.notes.drain(..count).filter(|_| is_valid) {
            if let Access::Changed(change) = access {
                change.make(store.database_mut(db), &key, at);
            }
        }
        for note in expected.iter().flatten() {
            assert!(note.holds_in(store), "{:?} differs from its recording", command.1);
        }
        is_valid
    }
}

impl Note {
    fn holds_in(&self, store: &Store) -> bool {
        let Access::Found(found) = &self.access else { return true };
        let record = store.database(self.db).and_then(|it| it.record(&self.key));
        record.map(|it| (it.packed_collection(), it.stay()))
            == found.as_ref().map(|it| (packed(it), it.stay))
    }
}

/// What the noted keys hold after the command has run on copies of them.
fn executed_aside<'a>(
    store: &Store,
    command: (Db, &Invocation<'_>),
    notes: impl Iterator<Item = &'a Note> + Clone,
    at: Index,
) -> Vec<Note> {
    let mut copy = Store::scratch();
    copy.set_agreed_level(store.agreed_level());
    for Note { db, key, .. } in notes.clone() {
        if let Some(database) = store.database(*db) {
            copy.database_mut(*db).adopt_held(key, database.held(key));
        }
    }
    let keyspace = &mut Writable(&mut copy, at);
    Run::new(command, (0, 0), keyspace, Bounds::NONE).resume(keyspace, u64::MAX);
    let found = |note: &Note| {
        let access = Access::Found(copy.database(note.db).and_then(|it| it.stored(&note.key)));
        Note { key: note.key.clone(), access, ..*note }
    };
    notes.map(found).collect()
}

/// The recordings of a leader's unapplied entries, in their order.
#[derive(Default)]
pub(in crate::kv) struct Recordings {
    waiting: VecDeque<(Position, Box<Recording>)>,
    bytes: usize,
}

impl Recordings {
    pub fn add(&mut self, entry: Position, recording: Recording) {
        if !recording.notes.is_empty() && self.bytes + recording.bytes <= RECORDINGS_BYTES_MAX {
            self.bytes += recording.bytes;
            self.waiting.push_back((entry, Box::new(recording)));
        }
    }

    /// Also forgets those of earlier entries, and of entries that another leader has replaced.
    #[inline]
    pub fn take(&mut self, entry: Position) -> Option<Box<Recording>> {
        let is_due = |it: &Position| it.index <= entry.index || it.term < entry.term;
        while self.waiting.front().is_some_and(|(position, _)| is_due(position)) {
            let (position, recording) = self.waiting.pop_front()?;
            self.bytes -= recording.bytes;
            if position == entry {
                return Some(recording);
            }
        }
        None
    }
}
