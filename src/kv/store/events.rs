//! What has happened to keys, under the names of Redis's keyspace notifications. The server takes these
//! events in every turn. They are no part of the state, and are only kept while somebody listens.

use super::creations::Creations;
use super::{Key, Store};
use crate::kv::collections::Type;
use crate::kv::redis::Db;
use crate::raft::Index;
use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

/// The events of one turn, or of one entry that takes several turns, may always have so much memory.
const EVENTS_BYTES_MIN: usize = 16 * 1024 * 1024;

/// The classes of `notify-keyspace-events`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EventClass {
    Generic,
    Of(Type),
    Expired,
    Evicted,
    New,
    /// The database was emptied, and the key is empty. Redis notifies nobody of that.
    Flushed,
    /// The key was changed by a command for which Redis has no notification, such as `XACK`.
    Unnamed,
}

#[derive(Debug, Clone)]
pub(crate) struct KeyEvent {
    /// The entry that has caused it.
    pub index: Index,
    pub db: Db,
    pub class: EventClass,
    pub name: &'static str,
    pub key: Key,
}

impl KeyEvent {
    pub fn memory_bytes(&self) -> usize {
        size_of::<KeyEvent>() + self.key.len()
    }
}

/// Where one database notes its events.
#[derive(Default)]
pub(super) struct Events {
    pub db: Db,
    pub creations: Creations,
    /// All databases share it, which keeps their events in order. `None`: nobody listens.
    kept: Option<Rc<RefCell<Kept>>>,
}

#[derive(Default)]
struct Kept {
    /// The entry that is being applied.
    index: Index,
    events: Vec<KeyEvent>,
    /// So many of them come before the newest transaction, and have to stay as they are.
    settled: usize,
    /// It also counts those that found no room, or were undone.
    bytes: usize,
    /// What they may borrow from the free memory. It does not change while there are any.
    spare_bytes: usize,
}

impl Kept {
    fn is_complete(&self) -> bool {
        self.bytes <= EVENTS_BYTES_MIN.max(self.spare_bytes)
    }

    fn add(&mut self, event: KeyEvent) {
        // A command changes its key first, and then says what it has done.
        let is_named_by_it = |last: &&mut KeyEvent| {
            last.class == EventClass::Unnamed && last.db == event.db && *last.key == *event.key
        };
        if let Some(last) = self.events[self.settled..].last_mut().filter(is_named_by_it) {
            *last = event;
            return;
        }
        self.bytes += event.memory_bytes();
        if self.is_complete() {
            self.events.push(event);
        }
    }
}

impl Events {
    /// The same for another database.
    pub fn of_database(&self, db: Db) -> Events {
        Events { db, creations: self.creations.clone(), kept: self.kept.clone() }
    }

    /// A transaction begins. Returns the place to which [`Events::take_back`] goes back.
    pub fn mark(&mut self) -> usize {
        self.kept.as_ref().map_or(0, |kept| {
            let mut kept = kept.borrow_mut();
            kept.settled = kept.events.len();
            kept.settled
        })
    }

    pub fn take_back(&mut self, mark: usize) {
        if let Some(kept) = &self.kept {
            let mut kept = kept.borrow_mut();
            kept.events.truncate(mark);
            kept.settled = kept.events.len();
        }
    }
}

impl Store {
    #[inline]
    pub(in crate::kv) fn note_event(&mut self, class: EventClass, name: &'static str, key: &[u8]) {
        if let Some(kept) = &self.events.kept {
            let mut kept = kept.borrow_mut();
            let index = kept.index;
            kept.add(KeyEvent { index, db: self.events.db, class, name, key: key.into() });
        }
    }

    /// The events from now on belong to this entry.
    #[inline]
    pub(in crate::kv) fn note_events_of(&mut self, index: Index) {
        if let Some(kept) = &self.events.kept {
            kept.borrow_mut().index = index;
        }
    }

    /// The next events may take so much memory.
    #[inline]
    pub(crate) fn lend_to_events(&self, spare_bytes: usize) {
        if let Some(kept) = self.events.kept.as_ref().filter(|it| it.borrow().bytes == 0) {
            kept.borrow_mut().spare_bytes = spare_bytes;
        }
    }

    /// Whether somebody listens.
    pub(crate) fn keeps_events(&self) -> bool {
        self.events.kept.is_some()
    }

    /// Returns the events since the last call, in order, and says whether to keep further ones. `None`:
    /// they are unknown, because nobody was listening, a snapshot has replaced the state, or they were
    /// too many.
    pub(in crate::kv) fn take_events(&mut self, keeps_listening: bool) -> Option<Vec<KeyEvent>> {
        let taken = self.events.kept.as_ref().map(|kept| kept.take());
        if keeps_listening != self.keeps_events() {
            self.events.kept = keeps_listening.then(Rc::default);
            for other in &mut self.others.0 {
                other.events.kept.clone_from(&self.events.kept);
            }
        }
        taken.filter(Kept::is_complete).map(|kept| kept.events)
    }
}

/// Shows no contents: events are not part of the state.
impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(store: &mut Store) -> Option<Vec<(Db, &'static str)>> {
        store.take_events(true).map(|all| all.iter().map(|it| (it.db, it.name)).collect())
    }

    #[test]
    fn events_of_all_databases_keep_their_order_and_undone_ones_are_gone() {
        let mut store = Store::default();
        assert_eq!(names(&mut store), None);
        store.database_mut(2).note_event(EventClass::Unnamed, "changed", b"a");
        store.database_mut(2).note_event(EventClass::Generic, "move_from", b"a");
        store.note_event(EventClass::Unnamed, "changed", b"a");
        store.begin();
        store.note_event(EventClass::Generic, "del", b"a");
        store.database_mut(1).note_event(EventClass::Generic, "del", b"a");
        store.roll_back();
        assert_eq!(names(&mut store), Some(vec![(2, "move_from"), (0, "changed")]));
    }

    #[test]
    fn too_many_events_are_unknown() {
        let mut store = Store::default();
        store.take_events(true);
        let key = [0; 4096];
        for _ in 0..EVENTS_BYTES_MIN / key.len() {
            store.note_event(EventClass::Generic, "del", &key);
        }
        assert_eq!(names(&mut store), None);
        assert_eq!(names(&mut store), Some(Vec::new()));
    }
}
