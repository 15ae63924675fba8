//! What a script or a builder has done to a scratch, so that the leader can do the same to its store
//! without executing the entry again (`machine/recordings.rs`).
//!
//! The scratch notes each change where it makes it, whichever command causes it. Installing repeats the
//! changes of strings one by one, because the history has each of their values. The history has only the
//! name of a collection, so a collection is stored once, in its last version.
//!
//! A recording also has the version and the digest of each key that the scratch has adopted. It is
//! installed only if the store has the same. So a script that has seen a wrong state cannot make
//! replicas differ, and a recording can be dropped at any time.

use super::{EventClass, Held, Store, Written};
use crate::collections::Slot;
use crate::history::{CollectionEffect, KeptValue};
use crate::redis::Db;
use crate::{FeatureLevel, Key, Stay, Value};
use raftkv_raft::Index;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::Rc;

/// A scratch gives up a recording with more notes, because it would be installed within one turn.
const NOTES_MAX: usize = 4096;
/// The same for the keys and values that the notes have copied, in bytes.
const COPIED_BYTES_MAX: usize = 256 * 1024;
/// The same for the long values that they share, which the scratch could not free meanwhile.
const SHARED_BYTES_MAX: usize = 1024 * 1024;
/// The capacity that a scratch keeps for its next recording.
const IDLE_NOTES: usize = 256;
const IDLE_BYTES: usize = 16 * 1024;

/// A part of [`Notes::bytes`].
type Span = Range<u32>;

/// The last change and the digest of a key. Both are 0 if the key does not exist.
type Fingerprint = (Index, u64);

#[derive(Debug)]
pub(super) enum Note {
    /// The key was like this before its first change.
    Found(Fingerprint),
    Created,
    /// The value follows the key in [`Notes::bytes`].
    Put(Stay),
    PutShared(Value, Stay),
    Rescheduled(Stay),
    Deleted,
    Collection(CollectionEffect),
    Event(EventClass, &'static str),
    /// The key is the channel, and the message follows it.
    Message,
}

#[derive(Debug, Default)]
struct Notes {
    /// Each with its key, and the end of the bytes that follow the key.
    all: Vec<(Db, Span, u32, Note)>,
    bytes: Vec<u8>,
    shared_bytes: usize,
}

impl Notes {
    fn iter(&self) -> impl Iterator<Item = (Db, &[u8], &[u8], &Note)> {
        self.all.iter().map(|(db, key, end, note)| {
            let both = &self.bytes[key.start as usize..*end as usize];
            let (key, value) = both.split_at(key.len());
            (*db, key, value, note)
        })
    }
}

/// The recording that a scratch is making. All its databases share it.
#[derive(Debug, Default)]
pub(super) struct Recorder {
    notes: Notes,
    /// The notes have all that has happened since the recording began.
    is_complete: bool,
    /// They include the events that only listeners need.
    pub has_events: bool,
    level: FeatureLevel,
    /// [`Store::changes`] and [`Store::work`] of the scratch when the recording began.
    changes_before: u64,
    work_before: u64,
    /// The present command has a note about a key that is no [`Note::Found`].
    has_unsettled: bool,
    /// [`Store::changes`] before that command.
    settled_changes: u64,
}

pub(super) type SharedRecorder = Option<Rc<RefCell<Recorder>>>;

impl Recorder {
    fn add(&mut self, db: Db, key: &[u8], value: &[u8], note: Note) {
        if !self.is_complete {
            return;
        }
        let Notes { all, bytes, shared_bytes } = &mut self.notes;
        let (start, end) = (bytes.len(), bytes.len() + key.len() + value.len());
        if let Note::PutShared(value, _) = &note {
            *shared_bytes += value.len();
        }
        if all.len() == NOTES_MAX || end > COPIED_BYTES_MAX || *shared_bytes > SHARED_BYTES_MAX {
            return self.clear();
        }
        self.has_unsettled |= !matches!(note, Note::Found(_) | Note::Message);
        bytes.extend_from_slice(key);
        bytes.extend_from_slice(value);
        all.push((db, start as u32..(start + key.len()) as u32, end as u32, note));
    }

    fn clear(&mut self) {
        let Notes { all, bytes, shared_bytes } = &mut self.notes;
        *shared_bytes = 0;
        all.clear();
        all.shrink_to(IDLE_NOTES);
        bytes.clear();
        bytes.shrink_to(IDLE_BYTES);
        self.is_complete = false;
    }
}

/// A key, and what it holds after a script or an entry.
#[derive(Debug, Clone)]
pub struct WrittenKey {
    pub db: Db,
    pub key: Key,
    pub held: Held,
    /// The memory that it shares with no earlier version.
    pub own_bytes: usize,
}

#[derive(Debug)]
pub struct Recording {
    notes: Notes,
    written: Vec<WrittenKey>,
    has_events: bool,
    level: FeatureLevel,
    changes: u64,
    work: u64,
}

/// On a scratch.
impl Store {
    /// A scratch that can record what is done to it.
    pub fn recording_scratch() -> Self {
        let mut store = Store::scratch();
        store.events.recorder = Some(Rc::default());
        store
    }

    /// Begins a recording for the `target`, if this scratch makes any. The scratch must be empty.
    pub fn begin_recording(&self, target: &Store) {
        if let Some(recorder) = &self.events.recorder {
            let recorder = &mut *recorder.borrow_mut();
            recorder.clear();
            recorder.is_complete = true;
            (recorder.has_events, recorder.level) = (target.keeps_events(), target.agreed_level);
            (recorder.changes_before, recorder.work_before) = (self.changes(), self.work());
            (recorder.has_unsettled, recorder.settled_changes) = (false, recorder.changes_before);
        }
    }

    /// Ends a command. One that has changed no key is no step of its entry, so no follower would have
    /// its events.
    pub fn settle_recording(&self, has_changed_key: bool) {
        if let Some(recorder) = &self.events.recorder {
            let (recorder, changes) = (&mut *recorder.borrow_mut(), self.changes());
            let has_counted = std::mem::replace(&mut recorder.settled_changes, changes) != changes;
            if (std::mem::take(&mut recorder.has_unsettled) || has_counted) && !has_changed_key {
                recorder.clear();
            }
        }
    }

    /// For a change that no note can express, or that is undone.
    pub fn abandon_recording(&self) {
        if let Some(recorder) = &self.events.recorder {
            recorder.borrow_mut().clear();
        }
    }

    /// `written` has all keys that have changed. `work` is that of the commands besides their changes.
    pub fn end_recording(&self, written: &[WrittenKey], work: u64) -> Option<Recording> {
        let recorder = &mut *self.events.recorder.as_ref()?.borrow_mut();
        let recording = recorder.is_complete.then(|| Recording {
            notes: Notes {
                #[expect(clippy::drain_collect, reason = "the scratch keeps its capacity")]
                all: recorder.notes.all.drain(..).collect(),
                bytes: recorder.notes.bytes.clone(),
                shared_bytes: recorder.notes.shared_bytes,
            },
            written: written.to_vec(),
            has_events: recorder.has_events,
            level: recorder.level,
            changes: self.changes() - recorder.changes_before,
            work: work + (self.work() - recorder.work_before),
        });
        recorder.clear();
        recording
    }

    #[inline(always)]
    pub(super) fn is_recording(&self) -> bool {
        self.events.recorder.is_some()
    }

    #[inline(always)]
    pub(super) fn add_note(&self, key: &[u8], note: Note) {
        if self.is_recording() {
            self.add_note_with(key, &[], note);
        }
    }

    #[inline(never)]
    pub(super) fn add_note_with(&self, key: &[u8], value: &[u8], note: Note) {
        if let Some(recorder) = &self.events.recorder {
            recorder.borrow_mut().add(self.events.db, key, value, note);
        }
    }

    #[inline(never)]
    pub(super) fn record_put(&self, key: &[u8], value: KeptValue<'_>, stay: Stay, how: Written) {
        match (value, how) {
            (KeptValue::Copied(value), Written::Replaced) => {
                self.add_note_with(key, value, Note::Put(stay));
            }
            (KeptValue::Shared { value, .. }, Written::Replaced) => {
                self.add_note(key, Note::PutShared(value.clone(), stay));
            }
            // The history lets the old value of an append be the beginning of the new one.
            (KeptValue::Beginning, _) | (_, Written::Appended) => self.abandon_recording(),
        }
    }

    pub(super) fn fingerprint(&self, key: &[u8]) -> Fingerprint {
        self.record(key).map_or((0, 0), |record| (record.modified(), record.digest()))
    }
}

impl Recording {
    /// The memory that only it may keep.
    pub fn bytes(&self) -> usize {
        let of_collection =
            |it: &WrittenKey| if let Held::Slot(_) = it.held { it.own_bytes } else { 0 };
        size_of_val(&self.notes.all[..])
            + size_of_val(&self.written[..])
            + 2 * self.notes.bytes.len()
            + self.notes.shared_bytes
            + self.written.iter().map(of_collection).sum::<usize>()
    }

    /// The keys that the scratch has adopted.
    pub(crate) fn found_keys(&self) -> impl Iterator<Item = (Db, &[u8])> {
        let found = self.notes.iter().filter(|it| matches!(it.3, Note::Found(_)));
        found.map(|(db, key, ..)| (db, key))
    }

    /// Whether the store is what the scratch has taken it for.
    pub(crate) fn fits(&self, store: &Store) -> bool {
        self.level == store.agreed_level
            && (self.has_events || !store.keeps_events())
            && self.notes.iter().all(|(db, key, _, note)| match note {
                Note::Found(found) => {
                    store.database(db).map_or((0, 0), |it| it.fingerprint(key)) == *found
                }
                _ => true,
            })
    }

    /// Makes the changes as the entry with this revision. The recording must [fit](Recording::fits).
    pub(crate) fn install(self, store: &mut Store, at: Index) {
        let work_before = store.work();
        for (db, key, value, note) in self.notes.iter() {
            if !matches!(note, Note::Found(_)) {
                store.database_mut(db).uncounted(|store| store.repeat(key, value, note, at));
            }
        }
        for WrittenKey { db, key, held, .. } in self.written {
            let store = store.database_mut(db);
            match held {
                Held::Slot(slot) => store.put_slot(Slot { modified: at, ..slot }),
                Held::Item(_) => drop(store.drop_collection(&key)),
            }
        }
        store.changes.count += self.changes;
        // A start executes the entry, so it counts in full towards the next snapshot.
        store.add_work(self.work.saturating_sub(store.work() - work_before));
    }

    /// Frees it over the next turns. It may be the last owner of a large collection.
    pub(crate) fn discard(self, store: &mut Store) {
        for WrittenKey { held, .. } in self.written {
            if let Held::Slot(slot) = held {
                store.discard_collection(slot.collection);
            }
        }
    }
}

impl Store {
    fn repeat(&mut self, key: &[u8], value: &[u8], note: &Note, at: Index) {
        match *note {
            Note::Found(_) => {}
            Note::Created => self.note_creation(key),
            Note::Put(stay) => drop(self.put_bytes(key, value, stay, at)),
            Note::PutShared(ref value, stay) => {
                self.put_value(key, value, stay, at, Written::Replaced);
            }
            Note::Rescheduled(stay) => self.reschedule(key, stay, at),
            Note::Deleted => drop(self.delete(key, at)),
            Note::Collection(effect) => self.history.record_collection(effect, key),
            Note::Event(class, name) => self.note_event(class, name, key),
            Note::Message => self.note_message(key, value),
        }
    }
}
