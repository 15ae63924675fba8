//! Memory that the store no longer uses and has not freed yet. Freeing a gigabyte in one turn would take
//! so long that a leader loses its leadership.

use super::record::OwnedRecord;
use super::{Data, Table, UndoRecords};
use crate::collections::BlockRemains;
use crate::{FreeBudget, Value};

/// A value shorter than this many bytes is freed at once, which costs no more than writing it did.
const KEPT_BYTES_MIN: usize = 4 * 1024;

/// The old records of a transaction are freed at once if they are fewer than this.
const KEPT_RECORDS_MIN: usize = 1024;

#[derive(Default)]
pub(crate) struct Garbage {
    /// What committed transactions had kept to be undone.
    undone: Vec<UndoRecords>,
    values: Vec<Value>,
    /// How many bytes the values have.
    value_bytes: usize,
    collections: BlockRemains,
}

impl Garbage {
    #[inline]
    pub fn add(&mut self, data: Option<Data>) {
        match data {
            Some(Data::Collection(tree)) if tree.is_tree() => self.collections.add(tree),
            // An old version of a rope shares nearly all its blocks with the next.
            Some(Data::String(value)) if value.len() >= KEPT_BYTES_MIN && !value.is_rope() => {
                self.value_bytes += value.len();
                self.values.push(value);
            }
            _ => {}
        }
    }

    pub(super) fn add_undo(&mut self, records: UndoRecords) {
        if records.len() >= KEPT_RECORDS_MIN {
            return self.undone.push(records);
        }
        for record in records.into_values().flatten() {
            self.add(record.into_shared());
        }
    }

    pub fn append(&mut self, mut other: Garbage) {
        self.undone.append(&mut other.undone);
        self.values.append(&mut other.values);
        self.value_bytes += other.value_bytes;
        self.collections.append(other.collections);
    }

    pub fn free_some(&mut self, budget: &mut FreeBudget) {
        while budget.has_some() {
            if let Some(value) = self.values.pop() {
                self.value_bytes -= value.len();
                budget.take(value.len());
            } else if let Some(records) = self.undone.last_mut() {
                match records.pop_first() {
                    Some((_, record)) => self.add(record.and_then(OwnedRecord::into_shared)),
                    None => drop(self.undone.pop()),
                }
                budget.take(0);
            } else if !self.collections.free_node(budget) {
                return;
            }
        }
    }

    /// How many items are not freed yet.
    pub fn items(&self) -> usize {
        self.undone.iter().map(UndoRecords::len).sum::<usize>()
            + self.values.len()
            + self.collections.len()
    }

    /// Bytes of the values among them.
    pub fn bytes(&self) -> usize {
        self.value_bytes
    }

    pub fn collection_bytes(&self) -> usize {
        self.collections.bytes()
    }
}

impl std::fmt::Debug for Garbage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Garbage")
    }
}

impl Table {
    /// Ends a turn. Returns whether the journal has only what its pins need.
    #[inline]
    pub(crate) fn free_some(&mut self, budget: &mut FreeBudget, garbage: &mut Garbage) -> bool {
        self.copies.end_turn();
        self.journal.is_idle() || self.journal.free_some(budget, garbage)
    }

    /// Frees a part of a table that a flush or a snapshot has replaced, unless a reader or a transaction
    /// still needs the table. Returns whether nothing is left.
    pub(crate) fn dismantle(&mut self, budget: &mut FreeBudget, garbage: &mut Garbage) -> bool {
        self.free_some(budget, garbage);
        while budget.has_some() && self.journal.is_idle() && self.undo.is_none() {
            if let Some((bytes, shared)) = self.segments.free_one() {
                let of_values: usize = shared.iter().map(Data::heap_bytes).sum();
                self.totals.bytes = self.totals.bytes.saturating_sub(bytes + of_values);
                budget.take_up_to(shared.len());
                budget.take_bytes(bytes);
                for data in shared {
                    garbage.add(Some(data));
                }
            } else if let Some(mut keys) = self.leased.first_entry() {
                if keys.get_mut().pop_first().is_none() {
                    keys.remove();
                }
                budget.take(0);
            } else if self.order.free_one()
                || self.due.free_one()
                || self.deferred.pop_first().is_some()
            {
                budget.take_bytes(KEPT_BYTES_MIN);
            } else if let Some(keys) = self.hashes.free_some(budget) {
                self.len -= keys;
            } else {
                return true;
            }
        }
        false
    }
}
