//! The row that is passing through the steps.

use super::value::Value;
use crate::arguments::past_limit;
use crate::meter::Meter;
use raftkv_json::Pace;

/// The most bytes that the steps may load, compute and copy for one row, up to the next `SORTBY` or
/// `GROUPBY`. A copy or a function cannot pause, so this also bounds how long they take.
pub(crate) const ROW_BYTES_MAX: usize = 32 * 1024 * 1024;
const VALUE_WORK: usize = 30;

pub(super) fn row_too_large() -> String {
    past_limit("a row of an aggregation", ROW_BYTES_MAX, "bytes")
}

pub(super) struct Row<'a> {
    /// By the numbers of their columns.
    pub values: Vec<Value>,
    /// The number of its hit. It means nothing after a `GROUPBY`.
    pub hit: usize,
    pub meter: &'a Meter,
    made_bytes: usize,
}

impl<'a> Row<'a> {
    pub fn new(width: usize, meter: &'a Meter) -> Self {
        Row { values: vec![Value::Missing; width], hit: 0, meter, made_bytes: 0 }
    }

    /// Counts bytes that are made for this row as work, as memory, and towards its limit.
    pub fn charge(&mut self, bytes: usize) -> Result<(), String> {
        self.made_bytes += bytes;
        self.meter.hold(bytes);
        self.meter.count_work(VALUE_WORK + bytes);
        if self.made_bytes > ROW_BYTES_MAX { Err(row_too_large()) } else { Ok(()) }
    }

    /// Becomes the row of this hit, with these encoded values.
    pub fn begin(&mut self, hit: usize, mut encoded: &[u8]) {
        self.meter.release(std::mem::take(&mut self.made_bytes));
        self.meter.count_work(VALUE_WORK + 5 * self.values.len() + encoded.len());
        self.hit = hit;
        self.values.iter_mut().for_each(|value| *value = Value::take(&mut encoded));
    }

    /// Becomes the row that [`Row::put`] has written.
    pub fn restore(&mut self, stored: &[u8]) {
        let (hit, encoded) = stored.split_first_chunk().expect("a stored row names its hit");
        self.begin(usize::from_le_bytes(*hit), encoded);
    }

    pub fn put(&mut self, out: &mut Vec<u8>) -> Result<(), String> {
        out.extend(self.hit.to_le_bytes());
        for column in 0..self.values.len() {
            self.charge(self.values[column].bytes())?;
            self.values[column].put(out);
        }
        Ok(())
    }
}
