//! Transactions. The tables keep the old records. A table that is flushed meanwhile keeps its own, and
//! returns as a whole in a rollback.

use super::rewrites::Rewritable;
use super::{Key, KeyRecord, OP_WORK, Revisions, Store};
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

/// What the current transaction needs besides the old records.
#[derive(Debug)]
pub(super) struct Undo {
    revisions: Revisions,
    is_flushed: bool,
    changes: super::ChangeCount,
    events: super::events::EventsMark,
    creations: usize,
    pub rewritable: BTreeMap<Key, Rewritable>,
    /// The keys whose documents JSON commands of this transaction have made, so the undo shares none.
    pub documents: BTreeSet<Key>,
}

impl Store {
    /// Begins a transaction, which [`Store::roll_back`] can undo.
    pub(crate) fn begin(&mut self) {
        self.undo = Some(Undo {
            revisions: self.revisions,
            is_flushed: self.is_flushed,
            changes: self.changes,
            events: self.events.mark(),
            creations: self.mark_creations(),
            rewritable: BTreeMap::new(),
            documents: BTreeSet::new(),
        });
        self.strings.begin();
        self.collections.begin();
    }

    #[inline]
    pub(crate) fn can_undo(&self) -> bool {
        self.undo.is_some()
    }

    /// What had this name in any database when the present transaction began.
    pub(crate) fn records_before<'a>(
        &'a self,
        key: &'a [u8],
    ) -> impl Iterator<Item = KeyRecord<'a>> {
        self.databases().flat_map(move |(_, store)| {
            let flushed =
                store.reclaimed.tables.iter().map(|it| &it.1).filter(|it| it.is_in_transaction());
            let present = [&store.strings, &store.collections].into_iter();
            let original = present.filter(|it| it.is_in_transaction() == store.can_undo());
            original.chain(flushed).filter_map(move |table| table.get_before_transaction(key))
        })
    }

    /// What the old records of the transaction have grown by since the last call, in all databases.
    pub(crate) fn take_undo_bytes(&mut self) -> usize {
        let others =
            self.others.0.iter_mut().filter(|it| it.can_undo()).map(Store::take_undo_bytes);
        others.sum::<usize>()
            + take(&mut self.strings.undo_bytes)
            + take(&mut self.collections.undo_bytes)
    }

    pub(crate) fn commit(&mut self) {
        if self.undo.take().is_some() {
            self.strings.commit(&mut self.garbage);
            self.collections.commit(&mut self.garbage);
            for (_, table) in &mut self.reclaimed.tables {
                table.commit(&mut self.garbage);
            }
            self.others.0.iter_mut().for_each(Store::commit);
        }
    }

    /// Undoes all changes since `begin`.
    pub(crate) fn roll_back(&mut self) {
        self.roll_back_some(&mut { u64::MAX });
    }

    /// Like `roll_back`, but for about as much work as is `left`, which it reduces. Returns whether all
    /// is undone. Until then nothing else may change the store.
    pub(crate) fn roll_back_some(&mut self, left: &mut u64) -> bool {
        let mut others = self.others.0.iter_mut().filter(|other| other.undo.is_some());
        if !others.all(|other| other.roll_back_some(left)) {
            return false;
        }
        while let Some(at) = self.reclaimed.tables.iter().position(|it| it.1.is_in_transaction()) {
            let (kind, flushed) = self.reclaimed.tables.swap_remove(at);
            self.replace_table(kind, flushed);
        }
        while *left > 0 {
            let work_before = self.meter.0;
            if !self.undo_next() {
                self.history.take_back();
                if let Some(undo) = self.undo.take() {
                    self.is_flushed = undo.is_flushed;
                    self.events.take_back(undo.events);
                    self.take_back_creations(undo.creations);
                    self.revisions = undo.revisions;
                    self.changes = undo.changes;
                }
                return true;
            }
            *left = left.saturating_sub(self.meter.0 - work_before);
        }
        false
    }

    /// Undoes one key, or one page of the history. Returns whether there was any.
    fn undo_next(&mut self) -> bool {
        let tables = [&mut self.strings, &mut self.collections];
        let undone = tables.into_iter().find_map(|table| table.undo_next(&mut self.garbage));
        if let Some(key) = undone {
            self.count_work(key.len());
            return true;
        }
        let changes = self.history.take_back_page();
        self.add_work(OP_WORK * changes.unwrap_or(0) as u64);
        changes.is_some()
    }
}
