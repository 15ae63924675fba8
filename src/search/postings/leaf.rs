//! A leaf of the postings.
//!
//! ```text
//! values:  the value of each group
//! groups:  where its value ends: 2, where its entries end: 2, the high half of its numbers: 2
//! entries: the low half of a number: 2, its summary: 1
//! ```
//!
//! So a posting takes 3 bytes, and is found by bisection, which differences in varints would not allow.

use super::{make_space, partition, vector_bytes};
use crate::numbers::first_bytes;
use crate::summary::Summary;
use raftkv_util::cpu::{warm, warm_bytes};
use std::hint::select_unpredictable;
use std::ops::Range;

type Entry = [u8; 3];

#[inline]
fn low_half(entry: &Entry) -> u16 {
    u16::from_le_bytes([entry[0], entry[1]])
}

/// Neighbouring postings of one value, in the order of their numbers.
#[derive(Clone, Copy, Default)]
pub(crate) struct Run<'a> {
    pub value: &'a [u8],
    high_bits: u32,
    entries: &'a [Entry],
}

impl<'a> Run<'a> {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    #[inline]
    fn read(&self, entry: &Entry) -> (u32, Summary) {
        (self.high_bits | u32::from(low_half(entry)), Summary(entry[2]))
    }

    #[inline]
    pub fn postings(self) -> impl Iterator<Item = (u32, Summary)> {
        self.entries.iter().map(move |entry| self.read(entry))
    }

    /// Whether it has no posting from this number on.
    #[inline]
    pub fn ends_before(&self, number: u32) -> bool {
        self.entries.last().is_none_or(|last| self.read(last).0 < number)
    }

    /// Takes away the postings before this number, and returns them.
    #[inline]
    pub fn take_before(&mut self, number: u32) -> Run<'a> {
        let is_before = |entry: &Entry| self.read(entry).0 < number;
        let any = self.entries.first().is_some_and(is_before);
        let count = if any { self.entries.partition_point(is_before) } else { 0 };
        let (entries, rest) = self.entries.split_at(count);
        self.entries = rest;
        Run { entries, ..*self }
    }

    pub fn get(mut self, number: u32) -> Option<Summary> {
        self.take_before(number);
        self.postings().next().filter(|it| it.0 == number).map(|it| it.1)
    }
}

#[derive(Clone, Copy, Default)]
struct Group {
    value_end: u16,
    entries_end: u16,
    high_half: u16,
}

#[derive(Clone, Default)]
pub(super) struct Leaf {
    values: Vec<u8>,
    groups: Vec<Group>,
    entries: Vec<Entry>,
}

impl Leaf {
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn weight(&self) -> usize {
        self.values.len() + size_of_val(&self.groups[..]) + size_of_val(&self.entries[..])
    }

    pub fn heap_bytes(&self) -> usize {
        vector_bytes(&self.values) + vector_bytes(&self.groups) + vector_bytes(&self.entries)
    }

    #[inline]
    fn before(&self, group: usize) -> Group {
        group.checked_sub(1).map_or(Group::default(), |before| self.groups[before])
    }

    #[inline]
    fn value(&self, group: usize) -> &[u8] {
        &self.values[self.before(group).value_end.into()..self.groups[group].value_end.into()]
    }

    #[inline]
    fn ranks(&self, group: usize) -> Range<usize> {
        self.before(group).entries_end.into()..self.groups[group].entries_end.into()
    }

    pub fn group_at(&self, rank: usize) -> usize {
        self.groups.partition_point(|it| usize::from(it.entries_end) <= rank)
    }

    /// The postings of a group from the first of these ranks on, as far as both go.
    #[inline]
    pub fn run(&self, group: usize, ranks: Range<usize>) -> Run<'_> {
        let Group { entries_end, high_half, .. } = self.groups[group];
        Run {
            value: self.value(group),
            high_bits: u32::from(high_half) << 16,
            entries: &self.entries[ranks.start..ranks.end.min(entries_end.into())],
        }
    }

    #[inline]
    pub fn warm_groups(&self) {
        warm_bytes(&self.values);
        warm(&self.groups[..]);
    }

    /// Those that a change of this posting searches or moves. An insertion mostly ends its group.
    pub fn warm_entries(&self, value: &[u8], number: u32, is_insertion: bool) {
        let group = self.find_group(value, number).map(|it| it + usize::from(is_insertion));
        let start = usize::from(self.before(group.unwrap_or_else(|it| it)).entries_end);
        warm_bytes(self.entries[start.saturating_sub(1)..].as_flattened());
    }

    /// The group of a posting, or where that would be.
    #[inline]
    fn find_group(&self, value: &[u8], number: u32) -> Result<usize, usize> {
        let wanted = (first_bytes(value, value.len()), (number >> 16) as u16);
        let order = |group: usize| {
            let Group { value_end, high_half, .. } = self.groups[group];
            let (start, end) = (usize::from(self.before(group).value_end), usize::from(value_end));
            first_bytes(&self.values[start..], end - start)
                .cmp(&wanted.0)
                .then_with(|| (&self.values[start..end], high_half).cmp(&(value, wanted.1)))
        };
        let (mut low, mut high) = (0, self.groups.len());
        while low < high {
            let middle = low.midpoint(high);
            let order = order(middle);
            if order.is_eq() {
                return Ok(middle);
            }
            (low, high) = select_unpredictable(order.is_lt(), (middle + 1, high), (low, middle));
        }
        Err(low)
    }

    /// The rank of a posting of this group, or where it would be.
    #[inline]
    fn find_entry(&self, group: usize, number: u32) -> Result<usize, usize> {
        let (ranks, low) = (self.ranks(group), number as u16);
        // New keys mostly get the highest numbers.
        if ranks.is_empty() || low_half(&self.entries[ranks.end - 1]) < low {
            return Err(ranks.end);
        }
        let found = self.entries[ranks.clone()].binary_search_by_key(&low, low_half);
        found.map(|at| ranks.start + at).map_err(|at| ranks.start + at)
    }

    /// How many postings come before this one.
    pub fn rank(&self, value: &[u8], number: u32) -> usize {
        self.warm_groups();
        match self.find_group(value, number) {
            Ok(group) if number as u16 == 0 => self.ranks(group).start,
            Ok(group) => {
                warm_bytes(self.entries[self.ranks(group)].as_flattened());
                self.find_entry(group, number).unwrap_or_else(|rank| rank)
            }
            Err(group) => self.before(group).entries_end.into(),
        }
    }

    fn shift(&mut self, from_group: usize, value_bytes: i16, entries: i16) {
        for group in &mut self.groups[from_group..] {
            group.value_end = group.value_end.wrapping_add_signed(value_bytes);
            group.entries_end = group.entries_end.wrapping_add_signed(entries);
        }
    }

    /// Returns whether it has begun a group.
    pub fn insert(&mut self, value: &[u8], number: u32, summary: Summary) -> bool {
        let found = self.find_group(value, number);
        let group = found.unwrap_or_else(|group| {
            let empty = Group { high_half: (number >> 16) as u16, ..self.before(group) };
            make_space(&mut self.values, value.len());
            self.values.extend_from_slice(value);
            self.values[empty.value_end.into()..].rotate_right(value.len());
            make_space(&mut self.groups, 1);
            self.groups.insert(group, empty);
            self.shift(group, value.len() as i16, 0);
            group
        });
        let entry = [number as u8, (number >> 8) as u8, summary.0];
        match self.find_entry(group, number) {
            Ok(rank) => self.entries[rank] = entry,
            Err(rank) => {
                make_space(&mut self.entries, 1);
                self.entries.insert(rank, entry);
                self.shift(group, 0, 1);
            }
        }
        found.is_err()
    }

    /// Returns whether it has ended a group.
    pub fn remove(&mut self, value: &[u8], number: u32) -> bool {
        let Ok(group) = self.find_group(value, number) else { return false };
        let Ok(rank) = self.find_entry(group, number) else { return false };
        self.entries.remove(rank);
        make_space(&mut self.entries, 0);
        self.shift(group, 0, -1);
        let is_empty = self.ranks(group).is_empty();
        if is_empty {
            let end = usize::from(self.groups.remove(group).value_end);
            self.values.drain(end - value.len()..end);
            self.shift(group, -(value.len() as i16), 0);
            make_space(&mut self.values, 0);
            make_space(&mut self.groups, 0);
        }
        is_empty
    }

    /// Appends some postings of another leaf, which all come after this leaf's.
    pub fn append(&mut self, other: &Leaf, mut ranks: Range<usize>) {
        make_space(&mut self.entries, ranks.len());
        while !ranks.is_empty() {
            let run = other.run(other.group_at(ranks.start), ranks.clone());
            let high_half = (run.high_bits >> 16) as u16;
            let goes_on = |last| (self.value(last), self.groups[last].high_half);
            if self.groups.len().checked_sub(1).map(goes_on) == Some((run.value, high_half)) {
                self.groups.pop();
            } else {
                make_space(&mut self.values, run.value.len());
                self.values.extend_from_slice(run.value);
            }
            self.entries.extend_from_slice(run.entries);
            make_space(&mut self.groups, 1);
            let (value_end, entries_end) = (self.values.len() as u16, self.entries.len() as u16);
            self.groups.push(Group { value_end, entries_end, high_half });
            ranks.start += run.len();
        }
    }

    /// Moves the upper half of its weight to a new leaf.
    pub fn split(&mut self) -> Leaf {
        let (whole, mut upper) = (std::mem::take(self), Leaf::default());
        let is_lower = |rank: usize| {
            let group = whole.group_at(rank);
            let value_bytes = usize::from(whole.groups[group].value_end);
            value_bytes + size_of::<Group>() * group + size_of::<Entry>() * rank
                < whole.weight() / 2
        };
        let middle = partition(whole.len(), is_lower).clamp(1, whole.len() - 1);
        self.append(&whole, 0..middle);
        upper.append(&whole, middle..whole.len());
        upper
    }

    /// The value and the number of its first posting.
    pub fn first(&self) -> (&[u8], u32) {
        let run = self.run(0, 0..1);
        (run.value, run.read(&run.entries[0]).0)
    }
}
