//! The keys of one moment, written to a snapshot while the store keeps changing. Each table has a pin,
//! which advances with the snapshot.

use super::{Store, TableKind};
use crate::collections::CollectionSaver;
use crate::table::{ALL_KEYS, KeyRecord, Pin, PinKind};
use raftkv_raft::Index;
use raftkv_util::codec::{put_blob, put_sized, put_u64};
use std::collections::VecDeque;

/// What it costs to pass a key, expressed in bytes of a piece. Even a key that adds nothing to the piece
/// takes time.
const PASSED_KEY_BYTES: usize = 32;

#[derive(Debug)]
pub(super) struct Saving {
    /// A collection that is partly written.
    collection: Option<CollectionSaver>,
    tables: VecDeque<SavedTable>,
}

#[derive(Debug)]
struct SavedTable {
    pin: Pin,
    kind: TableKind,
    /// If it is not set, the strings have no versions.
    counted_since: Option<Index>,
}

fn put_string(out: &mut Vec<u8>, record: KeyRecord<'_>, counted_since: Option<Index>) {
    let stat = record.stat(counted_since);
    put_blob(out, record.key);
    put_u64(out, stat.mod_revision);
    stat.stay.encode(out);
    if counted_since.is_some() {
        put_u64(out, stat.create_revision);
        put_u64(out, stat.version);
    }
    match record.shared_value() {
        Ok(value) => put_sized(out, |out| value.copy_to(out)),
        Err(bytes) => put_blob(out, bytes),
    }
}

impl Store {
    /// Freezes the present contents for `take_frozen`. `applied` is the newest entry in them.
    pub(crate) fn freeze(&mut self, applied: Index) {
        self.thaw();
        let pin_both = |store: &mut Store| {
            let counted_since = store.counted_since;
            [
                (TableKind::Collections, &mut store.collections),
                (TableKind::Strings, &mut store.strings),
            ]
            .map(|(kind, table)| SavedTable {
                pin: table.pin(ALL_KEYS, PinKind::Firm(applied)),
                kind,
                counted_since,
            })
        };
        let [first, last] = pin_both(self);
        let tables = [first]
            .into_iter()
            .chain(self.others.0.iter_mut().filter(|it| it.key_count() > 0).flat_map(pin_both))
            .chain([last])
            .collect();
        let collection = self.intake.unfinished.clone().map(CollectionSaver::new);
        self.saving = Some(Saving { collection, tables });
    }

    pub(crate) fn is_frozen(&self) -> bool {
        self.saving.is_some()
    }

    pub(crate) fn thaw(&mut self) {
        if let Some(saver) = self.saving.take().and_then(|saving| saving.collection) {
            self.discard_collection(saver.slot.collection);
        }
    }

    /// Appends the next keys, until `out` has at least `bytes_max` bytes. Also stops after very many
    /// keys that are newer than the snapshot. Returns whether that was all.
    pub(crate) fn take_frozen(&mut self, out: &mut Vec<u8>, bytes_max: usize) -> bool {
        let Some(mut saving) = self.saving.take() else { return true };
        if let Some(saver) = saving.collection.take_if(|saver| saver.take(out, bytes_max)) {
            self.discard_collection(saver.slot.collection);
        }
        while saving.collection.is_none() {
            let Some(table) = saving.tables.front() else { return true };
            if !self.save_table(table, &mut saving.collection, out, bytes_max) {
                break;
            }
            saving.tables.pop_front();
        }
        self.saving = Some(saving);
        false
    }

    fn save_table(
        &self,
        table: &SavedTable,
        unfinished: &mut Option<CollectionSaver>,
        out: &mut Vec<u8>,
        bytes_max: usize,
    ) -> bool {
        let keys =
            self.table_of(&table.pin).expect("a firm pin keeps its table").pinned(&table.pin);
        let mut keys = keys.enumerate().peekable();
        while let Some((passed, (key, record))) = keys.next_if(|_| out.len() < bytes_max) {
            match (record, table.kind) {
                (None, _) => {}
                (Some(record), TableKind::Strings) => put_string(out, record, table.counted_since),
                (Some(record), TableKind::Collections) => {
                    let mut saver = CollectionSaver::new(record.slot());
                    *unfinished = (!saver.take(out, bytes_max)).then_some(saver);
                }
            }
            if out.len().max((passed + 1) * PASSED_KEY_BYTES) >= bytes_max {
                table.pin.advance_past(key);
                return false;
            }
        }
        keys.peek().is_none()
    }
}
