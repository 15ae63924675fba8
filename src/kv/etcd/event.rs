//! Keys with their values and revisions, and what has happened to them (`kv.proto` of etcd).

use super::range::PAIR_BYTES;
use crate::history::{Effect, KeptChange, KeptItem, KeptValue};
use crate::{ChangeId, Compacted, KeyRecord, KeyStat, LeaseId, Store};
use raftkv_raft::Index;
use raftkv_util::protobuf::{put_bytes, put_nested, put_number};

/// A key at some revision.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyValue<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub create_revision: Index,
    pub mod_revision: Index,
    pub version: u64,
    /// 0: none.
    pub lease: LeaseId,
}

/// A change of one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Event<'a> {
    pub key: &'a [u8],
    pub revision: Index,
    /// `None`: the key was deleted.
    pub put: Option<KeyValue<'a>>,
    /// `None`: the key did not exist, or its revision was compacted.
    pub before: Option<KeyValue<'a>>,
}

const DELETE: u64 = 1;

impl<'a> KeyValue<'a> {
    #[inline]
    pub(crate) fn of(
        store: &'a Store,
        record: KeyRecord<'a>,
        counted_since: Option<Index>,
    ) -> Self {
        KeyValue::new(record.key, store.bytes_of(record), record.stat(counted_since))
    }

    fn new(key: &'a [u8], value: &'a [u8], stat: KeyStat) -> Self {
        let KeyStat { create_revision, mod_revision, version, stay, .. } = stat;
        let lease = stay.lease().unwrap_or(0);
        KeyValue { key, value, create_revision, mod_revision, version, lease }
    }

    /// Appends a `mvccpb.KeyValue`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_bytes(out, 1, self.key);
        put_number(out, 2, self.create_revision);
        put_number(out, 3, self.mod_revision);
        put_number(out, 4, self.version);
        put_bytes(out, 5, self.value);
        put_number(out, 6, self.lease);
    }
}

impl Event<'_> {
    /// More than its encoding can take.
    pub fn bytes_max(&self) -> usize {
        self.bytes_max_with(true)
    }

    /// Like `bytes_max`, but with or without what it has replaced.
    pub fn bytes_max_with(&self, with_before: bool) -> usize {
        let before = self.before.iter().filter(|_| with_before);
        let values = self.put.iter().chain(before).map(|pair| pair.value.len());
        2 * (PAIR_BYTES + self.key.len()) + values.sum::<usize>()
    }

    /// Appends a `mvccpb.Event`.
    pub fn encode(&self, with_before: bool, out: &mut Vec<u8>) {
        match &self.put {
            Some(put) => put_nested(out, 2, |out| put.encode(out)),
            None => {
                put_number(out, 1, DELETE);
                put_nested(out, 2, |out| {
                    put_bytes(out, 1, self.key);
                    put_number(out, 3, self.revision);
                });
            }
        }
        if let Some(before) = self.before.as_ref().filter(|_| with_before) {
            put_nested(out, 3, |out| before.encode(out));
        }
    }
}

impl Store {
    /// For a watch that begins now at this revision, the first one whose events may show what they have
    /// replaced; 0 if all may. As in etcd, that is not so for the compacted revision.
    pub fn old_values_from(&self, start: Index) -> Index {
        if start == self.revisions().oldest { start + 1 } else { 0 }
    }

    /// The events from this one on, with their ids. It also has those that clients have given up, as
    /// long as they are there. Reading a rope takes a copy, so `wants` sees such an event without its
    /// values first. It says `None` if those stay empty, and otherwise whether the old value is needed.
    pub fn events_at(
        &self,
        from: ChangeId,
        wants: impl Fn(&Event<'_>) -> Option<bool>,
    ) -> Result<impl Iterator<Item = (ChangeId, Event<'_>)>, Compacted> {
        if from.index < self.history().first_named() {
            return Err(Compacted { first: self.compact_revision() });
        }
        let unfinished = self.history().unfinished();
        let finished =
            self.history().changes_at(from).take_while(move |it| Some(it.index) != unfinished);
        Ok(finished.filter_map(move |mut kept| {
            if kept.change.has_ropes() {
                let bare = kept.change.without_values();
                kept.change = match wants(&self.event(kept.index, bare)?) {
                    None => bare,
                    Some(false) => kept.change.without_old_value(),
                    Some(true) => kept.change,
                };
            }
            Some((kept.id(), self.event(kept.index, kept.change)?))
        }))
    }

    /// The events that a watch of all keys with their old values gets from this revision on.
    pub fn events_since(&self, from: Index) -> Result<impl Iterator<Item = Event<'_>>, Compacted> {
        let first = self.compact_revision();
        if from < first {
            return Err(Compacted { first });
        }
        let old_values_from = self.old_values_from(from);
        Ok(self.events_at(ChangeId::first_of(from), |_| Some(true))?.map(move |(_, event)| Event {
            before: event.before.filter(|_| event.revision >= old_values_from),
            ..event
        }))
    }

    fn event<'a>(&'a self, index: Index, change: KeptChange<'a>) -> Option<Event<'a>> {
        let before = self.key_before(&change);
        let shown = before.filter(|_| self.history().without_old_values != Some(index));
        let (stay, value) = match change.effect {
            Effect::Set { stay, value } => (stay, self.kept_bytes(value)),
            Effect::Rescheduled { stay } => (stay, before.map_or(&b""[..], |before| before.value)),
            Effect::Deleted => {
                return Some(Event { key: change.key, revision: index, put: None, before: shown });
            }
            // Nobody can ask for events from before it.
            Effect::Flushed => return None,
        };
        let (create_revision, version) = match before {
            None => (index, 1),
            // Several changes in one entry are one version.
            Some(before) => {
                let is_later = index > before.mod_revision;
                (before.create_revision, before.version + u64::from(is_later))
            }
        };
        let lease = stay.lease().unwrap_or(0);
        let put = KeyValue {
            key: change.key,
            value,
            create_revision,
            mod_revision: index,
            version,
            lease,
        };
        Some(Event { key: change.key, revision: index, put: Some(put), before: shown })
    }

    /// The key as it was before a change; `None` if it did not exist.
    pub(crate) fn key_before<'a>(&'a self, change: &KeptChange<'a>) -> Option<KeyValue<'a>> {
        let KeptItem { stat, value } = change.before?;
        let value = match (value, change.effect) {
            (KeptValue::Beginning, Effect::Set { value, .. }) => {
                &self.kept_bytes(value)[..stat.value_bytes as usize]
            }
            (value, _) => self.kept_bytes(value),
        };
        Some(KeyValue::new(change.key, value, stat))
    }
}
