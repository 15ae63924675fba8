//! Gives memory back, a bounded amount in each turn.

use super::{Store, TableKind};
use crate::redis::Db;
use crate::store::evacuation::Evacuation;
use crate::table::{Pin, Table, TablePart};
use crate::{Data, FreeBudget};
use std::fmt;

#[derive(Default)]
pub(super) struct Reclaimed {
    /// Tables that a flush or a snapshot has replaced. Their readers go on.
    pub tables: Vec<(TableKind, Table)>,
    evacuation: Evacuation,
    /// The table that the evacuation has reached, counted through all databases, and the place in it.
    evacuated: (usize, TablePart),
    /// The history comes after the tables.
    history_page: Option<i64>,
    /// The last turn has had more to free than its budget allowed.
    is_freeing: bool,
    /// [`Store::stored_bytes`] at the end of that turn, and what [`Store::keep_size`] has made of it.
    settled_bytes: usize,
    pub stored_bytes_min: usize,
    /// The memory of this node's search indexes.
    pub index_bytes: usize,
    /// The memory of the jobs that have left their keys, and may return (`kv/queues/`).
    pub held_bytes: usize,
    reserved_bytes: usize,
}

impl fmt::Debug for Reclaimed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reclaimed")
    }
}

impl Store {
    pub(crate) fn set_held_bytes(&mut self, bytes: usize) {
        self.reclaimed.held_bytes = bytes;
    }

    pub(super) fn replace_table(&mut self, kind: TableKind, new: Table) {
        let table =
            if kind == TableKind::Strings { &mut self.strings } else { &mut self.collections };
        table.revoke_pins(usize::MAX);
        self.reclaimed.tables.push((kind, std::mem::replace(table, new)));
    }

    fn replaced_tables(&self) -> impl Iterator<Item = &Table> {
        self.databases().flat_map(|(_, store)| &store.reclaimed.tables).map(|(_, table)| table)
    }

    fn all_tables(&self) -> impl Iterator<Item = &Table> {
        let present = self.databases().flat_map(|(_, store)| [&store.strings, &store.collections]);
        present.chain(self.replaced_tables())
    }

    /// The table of a pin in any database. `None`: the pin is lost.
    pub(crate) fn table_of(&self, pin: &Pin) -> Option<&Table> {
        self.all_tables().find(|table| table.has_pin(pin))
    }

    /// The same without a search of all databases, unless the table has left `db` since it was pinned.
    pub(crate) fn table_from(&self, db: Db, pin: &Pin) -> Option<&Table> {
        let mut present =
            self.database(db).into_iter().flat_map(|it| [&it.strings, &it.collections]);
        present.find(|table| table.has_pin(pin)).or_else(|| self.table_of(pin))
    }

    /// Frees another store little by little, like flushed items.
    pub(crate) fn free_slowly(&mut self, mut other: Store) {
        self.history.succeed(std::mem::take(&mut other.history));
        self.views = std::mem::take(&mut other.views);
        self.changes.count += other.changes();
        other.commit();
        other.thaw();
        for mut database in std::mem::take(&mut other.others.0).into_iter().chain([other]) {
            database.replace_table(TableKind::Strings, Table::default());
            database.replace_table(TableKind::Collections, Table::default());
            self.reclaimed.tables.append(&mut database.reclaimed.tables);
            self.garbage.append(database.garbage);
            self.garbage
                .add(database.intake.unfinished.map(|slot| Data::Collection(slot.collection)));
        }
    }

    /// Frees some of the memory that the store no longer uses.
    pub(crate) fn free_some(&mut self, mut budget: FreeBudget) {
        self.free_own(&mut budget);
        for other in &mut self.others.0 {
            other.free_own(&mut budget);
        }
        self.reclaimed.is_freeing = !budget.has_some();
        self.reclaimed.settled_bytes = self.stored_bytes();
        if self.history.may_raise_limit() && self.serves_kubernetes() {
            self.history.raise_limit(usize::MAX);
        }
        self.history.maintain(self.revisions.oldest, self.reclaimed.settled_bytes);
    }

    /// An API server needs minutes of history however little it writes. It has its objects under this
    /// prefix by default, and the key of its compactions under any prefix.
    fn serves_kubernetes(&self) -> bool {
        self.strings.between(b"/registry/", Some(b"/registry0")).next().is_some()
            || self.string(b"compact_rev_key").is_some()
    }

    /// Whether the next turn will free more. Garbage that a reader or a transaction keeps does not
    /// count.
    #[inline]
    pub fn is_freeing(&self) -> bool {
        self.reclaimed.is_freeing
    }

    /// A command takes the collections that it edits out of the store. So between its slices, the store
    /// is at least as large as it was at the end of the turn before.
    #[inline]
    pub(crate) fn keep_size(&mut self, is_paused: bool) {
        self.reclaimed.stored_bytes_min = if is_paused { self.reclaimed.settled_bytes } else { 0 };
    }

    /// Indexes count as a part of the store, so that its limits and eviction see them.
    pub(crate) fn set_index_bytes(&mut self, bytes: usize) {
        self.reclaimed.index_bytes = bytes;
    }

    pub(crate) fn set_reserved_bytes(&mut self, bytes: usize) {
        self.reclaimed.reserved_bytes = bytes;
    }

    /// The memory that the indexes do not have now, but will need.
    #[inline]
    pub fn reserved_bytes(&self) -> usize {
        self.reclaimed.reserved_bytes
    }

    pub fn index_bytes(&self) -> usize {
        self.reclaimed.index_bytes
    }

    fn free_own(&mut self, budget: &mut FreeBudget) {
        if self.strings.free_some(budget, &mut self.garbage) {
            self.views.enforce(&mut self.strings);
        }
        self.collections.free_some(budget, &mut self.garbage);
        self.garbage.free_some(budget);
        if !self.reclaimed.tables.is_empty() {
            self.reclaimed
                .tables
                .retain_mut(|(_, table)| !table.dismantle(budget, &mut self.garbage));
            self.garbage.free_some(budget);
        }
    }

    /// Items that the store no longer uses, but has not freed yet.
    pub fn garbage_items(&self) -> usize {
        let mut items = 0;
        for (_, store) in self.databases() {
            items += store.garbage.items()
                + store.strings.unpinned_records()
                + store.collections.unpinned_records();
            for (_, table) in &store.reclaimed.tables {
                items += table.len() + table.unpinned_records();
            }
        }
        items
    }

    /// The approximate bytes of their values.
    pub fn garbage_bytes(&self) -> usize {
        let of_tables: usize = self.replaced_tables().map(|table| table.totals().bytes).sum();
        of_tables + self.databases().map(|(_, store)| store.garbage.bytes()).sum::<usize>()
    }

    /// What becomes free without a delete: garbage, and the old versions that readers keep.
    pub fn reclaimable_bytes(&self) -> usize {
        let of_collections: usize =
            self.databases().map(|(_, it)| it.garbage.collection_bytes()).sum();
        self.garbage_bytes()
            + of_collections
            + self.all_tables().map(Table::journal_bytes).sum::<usize>()
    }

    /// Goes on with the present round of `evacuation.rs`. Returns whether that round has ended.
    pub(crate) fn evacuate(&mut self, budget_bytes: &mut usize, with_history: bool) -> bool {
        let Reclaimed { evacuation, evacuated: (number, part), history_page, .. } =
            &mut self.reclaimed;
        let others = self.others.0.iter_mut().flat_map(|it| [&mut it.strings, &mut it.collections]);
        evacuation.budget_bytes = std::mem::take(budget_bytes);
        for table in
            [&mut self.strings, &mut self.collections].into_iter().chain(others).skip(*number)
        {
            while let Some(next) = table.evacuate(std::mem::take(part), evacuation) {
                *part = next;
                if evacuation.is_paused() {
                    return false;
                }
            }
            *number += 1;
        }
        if with_history && !self.history.evacuate(history_page, evacuation) {
            return false;
        }
        *number = 0;
        *history_page = None;
        *budget_bytes = evacuation.budget_bytes;
        evacuation.end_round();
        true
    }
}
