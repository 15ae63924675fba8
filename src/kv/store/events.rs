//! What has happened to keys, under the names of Redis's keyspace notifications, and what was published.
//! The server takes both in every turn. They are no part of the state, and are only kept while somebody
//! listens.

use super::recording::SharedRecorder;
use super::{Key, Note, Store};
use crate::collections::Type;
use crate::redis::Db;
use raftkv_raft::Index;
use std::cell::RefCell;
use std::fmt;
use std::rc::Rc;

/// The events of one turn, or of one entry that takes several turns, may have so much memory, unless
/// that is more than half of what is left.
const EVENTS_BYTES_MIN: usize = 16 * 1024 * 1024;

/// The classes of `notify-keyspace-events`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventClass {
    Generic,
    Of(Type),
    Expired,
    Evicted,
    New,
    /// The database was emptied or exchanged, and the key is empty. Redis notifies nobody of that.
    Flushed,
    /// The key was changed by a command for which Redis has no notification, such as `XACK`.
    Unnamed,
}

#[derive(Debug, Clone)]
pub struct KeyEvent {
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

/// A message that an entry has published.
#[derive(Debug, Clone)]
pub struct LoggedMessage {
    pub index: Index,
    /// So many of the key events that are taken with it come before it.
    pub events_before: usize,
    pub channel: Rc<[u8]>,
    pub message: Rc<[u8]>,
}

/// An entry that has emptied one database, or all.
#[derive(Debug, Clone, Copy)]
pub struct Flush {
    pub index: Index,
    pub db: Option<Db>,
    pub keys: usize,
}

impl Flush {
    pub const KEPT_MAX: usize = 32;
}

/// How many events and messages were kept before a transaction.
#[derive(Debug, Clone, Copy)]
pub(super) struct EventsMark {
    events: usize,
    messages: usize,
}

/// Where one database notes its events.
#[derive(Default)]
pub(super) struct Events {
    pub db: Db,
    /// Only of a scratch.
    pub recorder: SharedRecorder,
    /// All databases share it, which keeps their events in order. `None`: nobody listens.
    kept: Option<Rc<RefCell<Kept>>>,
    /// Only the first database has them.
    published: Published,
}

#[derive(Default)]
struct Published {
    /// The entry that is being applied.
    index: Index,
    /// `None`: nobody listens.
    messages: Option<Vec<LoggedMessage>>,
    /// There was a message, whether or not it is kept, or a stream has changed.
    has_news: bool,
    /// The newest ones, oldest first. They are kept whether or not somebody listens.
    flushes: Vec<Flush>,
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
    /// What they may have, if the memory is measured. It does not change while there are any.
    bytes_max: Option<usize>,
}

impl Kept {
    fn is_complete(&self) -> bool {
        self.bytes <= self.bytes_max.unwrap_or(EVENTS_BYTES_MIN)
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
        Events {
            db,
            recorder: self.recorder.clone(),
            kept: self.kept.clone(),
            published: Published::default(),
        }
    }

    /// A transaction begins. Returns the place to which [`Events::take_back`] goes back.
    pub fn mark(&mut self) -> EventsMark {
        let events = self.kept.as_ref().map_or(0, |kept| {
            let mut kept = kept.borrow_mut();
            kept.settled = kept.events.len();
            kept.settled
        });
        EventsMark { events, messages: self.published.messages.as_ref().map_or(0, Vec::len) }
    }

    pub fn take_back(&mut self, mark: EventsMark) {
        if let Some(kept) = &self.kept {
            let mut kept = kept.borrow_mut();
            kept.events.truncate(mark.events);
            kept.settled = kept.events.len();
        }
        if let Some(messages) = &mut self.published.messages {
            messages.truncate(mark.messages);
        }
        let Published { flushes, index, .. } = &mut self.published;
        flushes.retain(|flush| flush.index != *index);
    }
}

impl Store {
    #[inline]
    pub(crate) fn note_event(&mut self, class: EventClass, name: &'static str, key: &[u8]) {
        let is_news = class == EventClass::Of(Type::Stream);
        self.events.published.has_news |= is_news;
        if self.is_recording() && (is_news || self.keeps_events()) {
            self.add_note(key, Note::Event(class, name));
        }
        if let Some(kept) = &self.events.kept {
            let mut kept = kept.borrow_mut();
            let index = kept.index;
            kept.add(KeyEvent { index, db: self.events.db, class, name, key: key.into() });
        }
    }

    pub(crate) fn note_message(&mut self, channel: &[u8], message: &[u8]) {
        self.add_note_with(channel, message, Note::Message);
        let Events { kept, published, .. } = &mut self.events;
        published.has_news = true;
        if let Some(messages) = &mut published.messages {
            let events_before = kept.as_ref().map_or(0, |kept| kept.borrow().events.len());
            let (index, channel, message) = (published.index, channel.into(), message.into());
            messages.push(LoggedMessage { index, events_before, channel, message });
        }
    }

    /// This entry is about to empty that database, or all.
    #[cold]
    pub(crate) fn note_flush(&mut self, db: Option<Db>) {
        let keys = db.map_or(self.total_keys(), |db| self.database(db).map_or(0, Store::key_count));
        let Published { flushes, index, .. } = &mut self.events.published;
        if keys > 0 {
            flushes.drain(..(flushes.len() + 1).saturating_sub(Flush::KEPT_MAX));
            flushes.push(Flush { index: *index, db, keys });
        }
    }

    #[cfg(feature = "server")]
    #[inline]
    pub fn newest_flushes(&self) -> &[Flush] {
        &self.events.published.flushes
    }

    /// Whether something was published, or added to a stream, since the last call.
    #[inline]
    pub(crate) fn take_has_published(&mut self) -> bool {
        std::mem::take(&mut self.events.published.has_news)
    }

    pub fn keeps_messages(&self) -> bool {
        self.events.published.messages.is_some()
    }

    /// Like [`Store::take_events`], but messages are never too many: their entries are in memory anyway.
    #[inline]
    pub(crate) fn take_messages(&mut self, keeps_listening: bool) -> Option<Vec<LoggedMessage>> {
        std::mem::replace(&mut self.events.published.messages, keeps_listening.then(Vec::new))
    }

    /// The events from now on belong to this entry.
    #[inline]
    pub(crate) fn note_events_of(&mut self, index: Index) {
        self.events.published.index = index;
        if let Some(kept) = &self.events.kept {
            kept.borrow_mut().index = index;
        }
    }

    /// The next events may borrow `spare_bytes`. The node has `unused_bytes` below its limit.
    #[inline]
    pub fn lend_to_events(&self, spare_bytes: usize, unused_bytes: usize) {
        if let Some(kept) = self.events.kept.as_ref().filter(|it| it.borrow().bytes == 0) {
            let least = (unused_bytes / 2).clamp(EVENTS_BYTES_MIN / 8, EVENTS_BYTES_MIN);
            kept.borrow_mut().bytes_max = Some(least.max(spare_bytes));
        }
    }

    /// Visits the events of the entry that was applied last. Returns false if they are unknown.
    pub fn visit_events_of(&self, index: Index, visit: impl FnMut(&KeyEvent)) -> bool {
        let Some(kept) = self.events.kept.as_ref().map(|kept| kept.borrow()) else { return false };
        let own = kept.events.iter().rev().take_while(|event| event.index == index).count();
        kept.events[kept.events.len() - own..].iter().for_each(visit);
        kept.is_complete()
    }

    /// Whether somebody listens, or will when the recording of this scratch is installed.
    #[inline]
    pub fn keeps_events(&self) -> bool {
        let Events { kept, recorder, .. } = &self.events;
        kept.is_some() || recorder.as_ref().is_some_and(|it| it.borrow().has_events)
    }

    /// Returns the events since the last call, in order, and says whether to keep further ones. `None`:
    /// they are unknown, because nobody was listening, a snapshot has replaced the state, or they were
    /// too many.
    pub(crate) fn take_events(&mut self, keeps_listening: bool) -> Option<Vec<KeyEvent>> {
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
    fn messages_know_their_place_among_the_events_and_undone_ones_are_gone() {
        let mut store = Store::default();
        store.take_events(true);
        assert!(store.take_messages(true).is_none());
        store.note_event(EventClass::Generic, "del", b"a");
        store.note_message(b"c", b"kept");
        store.begin();
        store.note_message(b"c", b"undone");
        store.roll_back();
        let messages = store.take_messages(false).unwrap();
        let found: Vec<_> = messages.iter().map(|it| (it.events_before, &*it.message)).collect();
        assert_eq!(found, [(1, &b"kept"[..])]);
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
