//! Entries of a key and a payload, which can be sorted by their keys.
//!
//! A table has a few large allocations. So growing copies no entry, and an aggregation that is given up
//! frees a million rows without stalling the node.

use crate::meter::Meter;
use std::mem::{swap, take};

const CHUNK_BYTES_MIN: usize = 256;
const CHUNK_BYTES_MAX: usize = 1024 * 1024;
/// Sorting needs the list of entries twice.
const ENTRY_BYTES: usize = 2 * size_of::<Entry>();
const COMPARISON_WORK: usize = 15;

#[derive(Clone, Copy)]
struct Entry {
    chunk: u32,
    start: u32,
    key_end: u32,
    end: u32,
}

#[derive(Default)]
pub(super) struct Table {
    chunks: Vec<Vec<u8>>,
    entries: Vec<Entry>,
    /// Its memory, which the meter holds.
    bytes: usize,
}

impl Table {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The limit of a row keeps an entry far below 4 GiB.
    pub fn push(&mut self, key: &[u8], payload: &[u8], meter: &Meter) {
        let (len, before) = (key.len() + payload.len(), self.bytes);
        if self.chunks.last().is_none_or(|last| last.capacity() - last.len() < len) {
            let capacity = self.bytes.clamp(CHUNK_BYTES_MIN, CHUNK_BYTES_MAX).max(len);
            self.chunks.push(Vec::with_capacity(capacity));
            self.bytes += capacity;
        }
        let chunk = self.chunks.len() - 1;
        let start = self.chunks[chunk].len();
        self.chunks[chunk].extend_from_slice(key);
        self.chunks[chunk].extend_from_slice(payload);
        let [chunk, start, key_end, end] =
            [chunk, start, start + key.len(), start + len].map(|it| it as u32);
        self.entries.push(Entry { chunk, start, key_end, end });
        self.bytes += ENTRY_BYTES;
        meter.hold(self.bytes - before);
    }

    fn key_of(&self, entry: Entry) -> &[u8] {
        &self.chunks[entry.chunk as usize][entry.start as usize..entry.key_end as usize]
    }

    pub fn key(&self, at: usize) -> &[u8] {
        self.key_of(self.entries[at])
    }

    pub fn payload(&self, at: usize) -> &[u8] {
        let entry = self.entries[at];
        &self.chunks[entry.chunk as usize][entry.key_end as usize..entry.end as usize]
    }

    /// Whether this entry is the last of those with its key, in a sorted table.
    pub fn ends_run(&self, at: usize) -> bool {
        at + 1 == self.len() || self.key(at) != self.key(at + 1)
    }

    pub fn clear(&mut self, meter: &Meter) {
        meter.release(take(self).bytes);
    }

    /// A stable merge sort. Unlike [`Meter::sort`], it can pause after each comparison, because a key
    /// may have megabytes.
    pub async fn sort(&mut self, meter: &Meter) {
        let (mut width, mut merged) = (1, Vec::with_capacity(self.len()));
        while width < self.len() {
            while merged.len() < self.len() {
                let (start, len) = (merged.len(), self.len());
                let pair = &self.entries[start..len.min(start + 2 * width)];
                let (mut left, mut right) = pair.split_at(width.min(pair.len()));
                while let ([one, ..], [other, ..]) = (left, right) {
                    let (one, other) = (self.key_of(*one), self.key_of(*other));
                    merged.extend(
                        if one <= other { &mut left } else { &mut right }.split_off_first(),
                    );
                    meter.spend(COMPARISON_WORK + one.len().min(other.len()) / 8).await;
                }
                merged.extend_from_slice(left);
                merged.extend_from_slice(right);
            }
            swap(&mut self.entries, &mut merged);
            merged.clear();
            width *= 2;
        }
    }
}
