//! What has happened to keys, under the names of Redis's keyspace notifications. The server takes these
//! events in every turn. They are no part of the state, and are only kept while somebody listens.

use super::{Key, Store};
use crate::kv::collections::Type;
use crate::kv::redis::Db;
use std::fmt;

/// The classes of `notify-keyspace-events`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EventClass {
    Generic,
    Of(Type),
    Expired,
    New,
    /// The database was emptied, and the key is empty. Redis notifies nobody of that.
    Flushed,
}

#[derive(Debug, Clone)]
pub(crate) struct KeyEvent {
    pub db: Db,
    pub class: EventClass,
    pub name: &'static str,
    pub key: Key,
}

#[derive(Default)]
pub(super) struct Events {
    pub is_listening: bool,
    pub db: Db,
    pub kept: Vec<KeyEvent>,
}

impl Store {
    #[inline]
    pub(in crate::kv) fn note_event(&mut self, class: EventClass, name: &'static str, key: &[u8]) {
        if self.events.is_listening {
            self.events.kept.push(KeyEvent { db: self.events.db, class, name, key: key.into() });
        }
    }

    /// Returns the events since the last call, database by database, and says whether to keep further
    /// ones. `None`: nobody was listening, or a snapshot has replaced the state, so they are unknown.
    pub(in crate::kv) fn take_events(&mut self, keeps_listening: bool) -> Option<Vec<KeyEvent>> {
        let mut events = std::mem::take(&mut self.events.kept);
        for other in &mut self.others.0 {
            events.extend(other.take_events(keeps_listening).unwrap_or_default());
        }
        std::mem::replace(&mut self.events.is_listening, keeps_listening).then_some(events)
    }
}

/// Shows no contents: events are not part of the state.
impl fmt::Debug for Events {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Events").finish_non_exhaustive()
    }
}
