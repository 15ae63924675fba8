//! `SORTBY`: keeps the rows that come first.

use super::row::Row;
use super::table::Table;
use crate::meter::Meter;

/// So many rows more than twice the wanted ones gather before the surplus is dropped.
const SPARE_ROWS: usize = 64;

pub(super) struct Sorting {
    /// Columns, and whether their order is descending.
    pub keys: Vec<(usize, bool)>,
    /// How many rows are wanted. It is above 0.
    pub count: usize,
}

#[derive(Default)]
pub(super) struct Sorter {
    pub table: Table,
    /// The key of the last wanted row when the surplus was last dropped. No later key is wanted.
    threshold: Option<Vec<u8>>,
    offered: u64,
}

impl Sorter {
    pub fn offer(&mut self, sorting: &Sorting, row: &mut Row) -> Result<(), String> {
        let (mut bytes, mut place) = (Vec::new(), 0);
        self.offered += 1;
        for (column, is_descending) in &sorting.keys {
            row.charge(row.values[*column].bytes())?;
            row.values[*column].put_ordered(&mut bytes, *is_descending);
            // As in Redis, the direction of the last key also orders equal rows.
            place = if *is_descending { !self.offered } else { self.offered };
        }
        bytes.extend(place.to_be_bytes());
        if self.threshold.as_ref().is_none_or(|threshold| bytes < *threshold) {
            let key_bytes = bytes.len();
            row.put(&mut bytes)?;
            self.table.push(&bytes[..key_bytes], &bytes[key_bytes..], row.meter);
        }
        Ok(())
    }

    pub fn has_surplus(&self, sorting: &Sorting) -> bool {
        self.table.len().saturating_sub(SPARE_ROWS) / 2 >= sorting.count
    }

    /// Leaves the wanted rows, in order.
    pub async fn settle(&mut self, sorting: &Sorting, meter: &Meter) {
        self.table.sort(meter).await;
        if self.table.len() <= sorting.count {
            return;
        }
        let mut kept = Table::default();
        for at in 0..sorting.count {
            let (key, row) = (self.table.key(at), self.table.payload(at));
            kept.push(key, row, meter);
            meter.spend(30 + (key.len() + row.len()) / 4).await;
        }
        self.threshold = Some(kept.key(sorting.count - 1).to_vec());
        self.table.clear(meter);
        self.table = kept;
    }
}
