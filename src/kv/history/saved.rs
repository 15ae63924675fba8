//! The long history in a snapshot. With it, a node that has restarted or was sent a snapshot serves the
//! same watches and old revisions as the others.
//!
//! It follows the last key, newest change first. So each value is written once: what a change has set is
//! what the next change of its key has replaced, or else the value in the snapshot. And the section may
//! end anywhere, when the node has forgotten the rest meanwhile or has no disk space for it.
//!
//! Snapshots are also backups, so the section has no value that a compaction has given up. The changes
//! of the compacted revision itself can still be watched, but what they have replaced is saved as an
//! empty value and never shown, as in etcd. Where that is not possible, the section ends before them.
//!
//! ```text
//! version 1, index 8 of the newest write through etcd's API
//! any number of blocks: 1, length 4, number 4 of the oldest change among those of its entry, changes
//! change: index 8, key (length 4, bytes), kind 1 (0 set, 1 deleted, 2 new lifetime), lifetime 8,
//!   length 4 of the new value, what was before 1 (0 nothing, 1 another value, 2 a prefix of it);
//!   unless nothing: create revision 8, mod revision 8, version 8, lifetime 8, length 4 of the value;
//!   for another value: its bytes
//! end: 0, index 8 from which on the changes are complete
//! ```

use super::History;
use super::page::{Address, ChangeId, HistoryPage, KeptAt};
use super::record::{Effect, KeptChange, KeptItem, KeptValue, LONG_SHARED_BYTES_MIN};
use super::retention::HistoryLimits;
use crate::rules::HISTORY_WITHOUT_VALUES;
use crate::{FeatureLevel, KeyStat, Stay, Store, Value};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_sized, put_u8, put_u32, put_u64};
use std::collections::BTreeMap;

const VERSION: u8 = 1;

const END: u8 = 0;
const BLOCK: u8 = 1;

const SET: u8 = 0;
const DELETED: u8 = 1;
const RESCHEDULED: u8 = 2;

const NOTHING: u8 = 0;
const OTHER_VALUE: u8 = 1;
const PREFIX: u8 = 2;

/// A block is a page. No configuration allows a change that is as long as this.
const SAVED_BLOCK_BYTES_MAX: usize = 256 * 1024 * 1024;

/// Writes the history as it was when a snapshot began.
#[derive(Debug)]
pub(crate) struct HistorySaver {
    /// Until the section has begun.
    etcd_write: Option<Index>,
    /// The changes from `first` to `newest` are saved.
    first: Index,
    newest: Index,
    /// The oldest revision that clients have not given up.
    compacted: Index,
    /// Whether all members know that the changes of that revision lack what they have replaced.
    may_omit_values: bool,
    /// The next page, going back.
    page: i64,
    /// How many more bytes the section may take.
    room: usize,
    /// The length of the old versions of ropes so far.
    rope_bytes: usize,
}

impl HistorySaver {
    /// `None` if the history is short. `level` is that of the members.
    pub fn new(store: &Store, level: FeatureLevel, bytes_max: usize) -> Option<Self> {
        Some(HistorySaver {
            etcd_write: Some(store.history().retention.etcd_write?),
            first: store.compact_revision(),
            newest: store.revision(),
            compacted: store.revisions().oldest,
            may_omit_values: level >= HISTORY_WITHOUT_VALUES,
            page: store.history().end().page,
            room: bytes_max,
            rope_bytes: 0,
        })
    }

    /// Whether the compacted revision has to be left out because of this change.
    fn would_reveal(&self, kept: &KeptAt<'_>) -> bool {
        let Some(before) = kept.change.before.filter(|_| kept.index == self.compacted) else {
            return false;
        };
        // An earlier change of the same revision has set that value, and cannot be saved without it.
        let is_needed = before.stat.mod_revision == kept.index;
        is_needed || !(self.may_omit_values || keeps_old_value(&kept.change))
    }

    /// Appends blocks until `out` has `bytes_max` bytes. Returns whether that was all.
    pub fn save(&mut self, store: &Store, out: &mut Vec<u8>, bytes_max: usize) -> bool {
        if let Some(etcd_write) = self.etcd_write.take() {
            put_u8(out, VERSION);
            put_u64(out, etcd_write);
        }
        let mut known_from = self.first.max(store.history().first()).min(self.newest + 1);
        while let Some(page) =
            store.history().page(self.page).filter(|page| page.last >= known_from)
        {
            let saved = known_from..=self.newest;
            let mut changes: Vec<_> =
                page.all(self.page).filter(|it| saved.contains(&it.index)).collect();
            if changes.iter().any(|kept| self.would_reveal(kept)) {
                (self.first, known_from) = (self.compacted + 1, self.compacted + 1);
                changes.retain(|kept| kept.index >= known_from);
            }
            let replacing =
                changes.iter().map(|kept| kept.change).filter(|it| !keeps_old_value(it));
            self.rope_bytes +=
                replacing.filter_map(|it| it.before?.value.rope()).map(Value::len).sum::<usize>();
            // A node that loads these versions has each in full, and would not keep more of them.
            if self.rope_bytes > store.history().retention.bytes_max() {
                self.room = 0;
            }
            if let (0, Some(newest)) = (self.room, changes.last()) {
                return end(out, newest.index + 1);
            }
            let begin = out.len();
            if let Some(oldest) = changes.first() {
                put_u8(out, BLOCK);
                put_sized(out, |out| {
                    put_u32(out, oldest.nth);
                    for kept in changes.iter().rev() {
                        put_change(store, kept, kept.index == self.compacted, out);
                    }
                });
            }
            self.room = self.room.saturating_sub(out.len() - begin);
            self.page -= 1;
            if out.len() >= bytes_max {
                return false;
            }
        }
        end(out, known_from)
    }
}

fn end(out: &mut Vec<u8>, first: Index) -> bool {
    put_u8(out, END);
    put_u64(out, first);
    true
}

/// Whether the new value is the old one, or begins with it.
fn keeps_old_value(change: &KeptChange<'_>) -> bool {
    matches!(change.effect, Effect::Rescheduled { .. })
        || matches!(change.before, Some(KeptItem { value: KeptValue::Beginning, .. }))
}

fn put_change(store: &Store, kept: &KeptAt<'_>, is_compacted: bool, out: &mut Vec<u8>) {
    let KeptChange { key, before, effect } = kept.change;
    let (kind, stay, length) = match effect {
        Effect::Set { stay, value } => (SET, stay, value.len() as u32),
        Effect::Rescheduled { stay } => {
            (RESCHEDULED, stay, before.map_or(0, |before| before.stat.value_bytes))
        }
        Effect::Deleted => (DELETED, Stay::FOREVER, 0),
        Effect::Flushed => unreachable!("the saved changes begin after the last flush"),
    };
    put_u64(out, kept.index);
    put_blob(out, key);
    put_u8(out, kind);
    stay.encode(out);
    put_u32(out, length);
    let Some(KeptItem { stat, value }) = before else { return put_u8(out, NOTHING) };
    let is_prefix = keeps_old_value(&kept.change);
    put_u8(out, if is_prefix { PREFIX } else { OTHER_VALUE });
    for number in [stat.create_revision, stat.mod_revision, stat.version] {
        put_u64(out, number);
    }
    stat.stay.encode(out);
    match (is_prefix, is_compacted) {
        (true, _) => put_u32(out, stat.value_bytes),
        (false, true) => put_blob(out, b""),
        (false, false) => put_blob(out, store.kept_bytes(value)),
    }
}

/// Reads the section. By default it only checks the framing, and keeps nothing.
#[derive(Debug, Default)]
pub(crate) struct HistoryLoader {
    limits: Option<HistoryLimits>,
    history: History,
    /// Once the section has begun.
    etcd_write: Option<Index>,
    /// The oldest change that was loaded.
    oldest: Option<ChangeId>,
    /// The newest index of which a change found no room.
    skipped: Option<Index>,
    /// Once the section has ended.
    first: Option<Index>,
}

/// The first bytes of a value.
type Prefix = (Value, usize);

/// A change of a block, with its values.
struct Loaded<'a> {
    index: Index,
    key: &'a [u8],
    kind: u8,
    stay: Stay,
    new: Option<Prefix>,
    /// Without a value: a prefix of the new one.
    before: Option<(KeyStat, Option<Value>)>,
}

impl HistoryLoader {
    /// Keeps the newest changes, within these limits.
    pub fn within(limits: HistoryLimits) -> Self {
        HistoryLoader { limits: Some(limits), ..HistoryLoader::default() }
    }

    /// Reads the whole blocks in `bytes`, and returns the rest. `store` has all keys of the snapshot.
    pub fn feed<'a>(&mut self, mut bytes: &'a [u8], store: &Store) -> Result<&'a [u8], Malformed> {
        loop {
            let mut reader = Reader::new(bytes);
            let Ok(tag) = reader.u8("tag") else { return Ok(bytes) };
            match (self.etcd_write, self.first, tag) {
                (None, _, VERSION) | (Some(_), None, END) => {
                    let Ok(index) = reader.u64("index") else { return Ok(bytes) };
                    match self.etcd_write {
                        None => self.etcd_write = Some(index),
                        Some(_) => self.first = Some(index),
                    }
                }
                (Some(_), None, BLOCK) => {
                    let Ok(length) = reader.u32("length") else { return Ok(bytes) };
                    if length as usize > SAVED_BLOCK_BYTES_MAX {
                        return Err(Malformed("snapshot: length of a block of the history"));
                    }
                    let Ok(block) = reader.take(length as usize, "block") else { return Ok(bytes) };
                    self.load_block(block, store)?;
                }
                _ => return Err(Malformed("snapshot: bytes after the keys")),
            }
            bytes = reader.rest();
        }
    }

    /// The history of the state at `revision`, if the snapshot has one and it is wanted.
    pub fn finish(mut self, revision: Index) -> Result<Option<History>, Malformed> {
        let Some(etcd_write) = self.etcd_write else { return Ok(None) };
        let first = self.first.filter(|first| *first <= revision.saturating_add(1));
        let first = first.ok_or(Malformed("snapshot: end of the history"))?;
        self.history.loaded(first.max(self.skipped.map_or(0, |index| index + 1)), etcd_write);
        Ok(self.limits.map(|_| self.history))
    }

    fn load_block(&mut self, block: &[u8], store: &Store) -> Result<(), Malformed> {
        let Some(limits) = self.limits.filter(|_| self.skipped.is_none()) else { return Ok(()) };
        let mut reader = Reader::new(block);
        let nth = reader.u32("snapshot: number of a change")?;
        let mut changes: Vec<Loaded<'_>> = Vec::new();
        // For each key, its oldest change in this block so far.
        let mut oldest_of: BTreeMap<&[u8], usize> = BTreeMap::new();
        while changes.is_empty() || !reader.rest().is_empty() {
            let change = read_change(&mut reader, |key| match oldest_of.get(key) {
                Some(later) => changes[*later].replaced(),
                None => self.value_before_loaded(key, store),
            })?;
            let later = changes.last().map(|later| later.index).or(self.oldest.map(|id| id.index));
            if change.index > later.unwrap_or(store.revision()) {
                return Err(Malformed("snapshot: order of changes"));
            }
            oldest_of.insert(change.key, changes.len());
            changes.push(change);
        }
        if nth.checked_add(changes.len() as u32).is_none() {
            return Err(Malformed("snapshot: number of a change"));
        }
        if self.history.bytes() >= limits.long_beside(store.stored_bytes()) {
            self.skipped = Some(changes[0].index);
            return Ok(());
        }
        let first = ChangeId { index: changes[changes.len() - 1].index, nth };
        let mut page = HistoryPage { first, last: changes[0].index, ..HistoryPage::default() };
        changes.iter().rev().for_each(|change| change.put(&mut page));
        // The store does not share a value that lies in its record.
        let present = changes
            .iter()
            .filter_map(|it| store.string(it.key).filter(|now| now.modified() == it.index));
        let copies = present.filter_map(|record| Some(record.shared_value().err()?.len()));
        let copied_bytes = copies
            .filter(|bytes| *bytes >= LONG_SHARED_BYTES_MIN)
            .sum::<usize>()
            .min(page.borrowed_bytes);
        page.borrowed_bytes -= copied_bytes;
        page.shared_bytes += copied_bytes;
        page.bytes.shrink_to_fit();
        self.oldest = Some(first);
        if first.index == store.revisions().oldest {
            self.history.without_old_values = Some(first.index);
        }
        self.history.load_page(page);
        Ok(())
    }

    /// The value that a key had before all changes that are loaded.
    fn value_before_loaded(&self, key: &[u8], store: &Store) -> Option<Prefix> {
        let anywhere = Address { page: i64::MIN, offset: 0 };
        let Some(oldest) = self.history.index.get(key).and_then(|all| all.first_from(anywhere))
        else {
            return store.string(key).map(|record| (record.value(), record.value_bytes()));
        };
        let (_, change) = self.history.change_at(oldest);
        let before = change.before?;
        let value = match (before.value, change.effect) {
            (KeptValue::Beginning, Effect::Set { value, .. }) | (value, _) => value,
        };
        let value = match value {
            KeptValue::Shared { value, .. } => value.clone(),
            copied => store.kept_bytes(copied).into(),
        };
        Some((value, before.stat.value_bytes as usize))
    }
}

/// `value_after` tells what a key was after the change.
fn read_change<'a>(
    reader: &mut Reader<'a>,
    value_after: impl FnOnce(&[u8]) -> Option<Prefix>,
) -> Result<Loaded<'a>, Malformed> {
    const WHAT: &str = "snapshot: a change in the history";
    let (index, key, kind) = (reader.u64(WHAT)?, reader.blob(WHAT)?, reader.u8(WHAT)?);
    let (stay, length) = (Stay::read(reader)?, reader.u32(WHAT)? as usize);
    let (new, was) = (value_after(key), reader.u8(WHAT)?);
    let mut before = None;
    if was != NOTHING {
        let stat = KeyStat {
            create_revision: reader.u64(WHAT)?,
            mod_revision: reader.u64(WHAT)?,
            version: reader.u64(WHAT)?,
            stay: Stay::read(reader)?,
            value_bytes: reader.u32(WHAT)?,
        };
        let value = (was == OTHER_VALUE).then(|| reader.take(stat.value_bytes as usize, WHAT));
        before = Some((stat, value.transpose()?.map(Value::from)));
    }
    let old_length = before.as_ref().map_or(0, |(stat, _)| stat.value_bytes as usize);
    let is_set = new.as_ref().is_some_and(|(_, after)| *after == length);
    let is_sound = match (kind, was) {
        (SET, NOTHING | OTHER_VALUE) => is_set,
        (SET, PREFIX) => is_set && old_length <= length,
        (RESCHEDULED, PREFIX) => is_set && old_length == length,
        (DELETED, OTHER_VALUE) => new.is_none(),
        _ => false,
    };
    // An event counts the version up.
    let has_version = before.as_ref().is_none_or(|(stat, _)| stat.version < u64::MAX);
    (is_sound && has_version)
        .then_some(Loaded { index, key, kind, stay, new, before })
        .ok_or(Malformed(WHAT))
}

impl Loaded<'_> {
    /// The value before the change.
    fn replaced(&self) -> Option<Prefix> {
        let (stat, value) = self.before.as_ref()?;
        let value = value.as_ref().or(self.new.as_ref().map(|(value, _)| value))?;
        Some((value.clone(), stat.value_bytes as usize))
    }

    fn put(&self, page: &mut HistoryPage) {
        let new =
            self.new.as_ref().map(|(value, length)| KeptValue::Shared { value, length: *length });
        let before = self.before.as_ref().map(|(stat, value)| {
            let value = match (value, new) {
                (Some(value), _) => KeptValue::of(value),
                (None, Some(same)) if self.kind == RESCHEDULED => same,
                (None, _) => KeptValue::Beginning,
            };
            KeptItem { stat: *stat, value }
        });
        let effect = match new {
            None => Effect::Deleted,
            Some(_) if self.kind == RESCHEDULED => Effect::Rescheduled { stay: self.stay },
            Some(value) => Effect::Set { stay: self.stay, value },
        };
        let change =
            KeptChange { key: self.key, before, effect }.copying_below(LONG_SHARED_BYTES_MIN);
        // Appends share one value here, as if to a rope.
        let is_append = matches!(before, Some(KeptItem { value: KeptValue::Beginning, .. }));
        let (owned, borrowed) = change.owned_and_borrowed_bytes();
        page.shared_bytes += if is_append { size_of::<Value>() } else { owned };
        page.borrowed_bytes += borrowed;
        change.encode(self.index, &mut page.bytes, &mut page.shared);
    }
}
