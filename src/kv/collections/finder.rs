//! Looks for many members in one set or sorted set, as an intersection does.
//!
//! Large sets of both types keep their members in the order of their hashes. So a search for the members
//! of another large set mostly ends in the leaf of the search before, and goes on from there. A small
//! set has no order, and gets a hash table.

use super::block::{Block, StoredElement};
use super::entry_words::FieldNames;
use super::fields::{COPIED_FIELD_BYTES_MAX, FIELD, hashed_prefix};
use super::sorted_set::{BY_MEMBER, score_at};
use super::{Bytes, Collection, Layout, SMALL_FIELDS_MAX};
use xxhash_rust::xxh3::xxh3_64;

/// Hashing a small set takes about as long as so many linear searches in it.
const LINEAR_SEARCHES_MAX: usize = 4;
/// A byte chooses a slot. At least half of them stay empty.
const SLOTS: usize = 1 << u8::BITS;
const _: () = assert!(2 * SMALL_FIELDS_MAX <= SLOTS);

/// A hash table with linear probing.
struct SmallTable<'a> {
    members: Vec<Bytes<'a>>,
    /// A place in `members`, counted from 1. An empty slot has 0.
    slots: [u8; SLOTS],
}

impl<'a> SmallTable<'a> {
    fn of(set: &'a Collection) -> Box<Self> {
        let members = Vec::with_capacity(set.len().min(SMALL_FIELDS_MAX));
        let mut table = Box::new(SmallTable { members, slots: [0; SLOTS] });
        for (member, _) in set.iter(0..SMALL_FIELDS_MAX) {
            if let Some(slot) = table.free_slot_for(&member) {
                table.members.push(member);
                table.slots[slot] = table.members.len() as u8;
            }
        }
        table
    }

    /// `None`: the table has the member.
    fn free_slot_for(&self, member: &[u8]) -> Option<usize> {
        let mut slot = xxh3_64(member) as u8;
        while let Some(at) = self.slots[usize::from(slot)].checked_sub(1) {
            if self.members[usize::from(at)] == member {
                return None;
            }
            slot = slot.wrapping_add(1);
        }
        Some(slot.into())
    }
}

/// Members may come in any order, which decides only the speed.
pub(crate) struct Finder<'a> {
    set: &'a Collection,
    linear_searches: usize,
    table: Option<Box<SmallTable<'a>>>,
    /// The leaf of the last search, from about where that ended.
    rest: Block<'a>,
    /// The key of the last search, kept for its allocation.
    key: Vec<u8>,
}

impl<'a> Finder<'a> {
    pub fn new(set: &'a Collection) -> Self {
        Finder { set, linear_searches: 0, table: None, rest: Block::default(), key: Vec::new() }
    }

    /// The same as [`Collection::operand_score`].
    pub fn score(&mut self, member: &[u8]) -> Option<f64> {
        match self.set.layout() {
            _ if member.len() > COPIED_FIELD_BYTES_MAX => self.set.operand_score(member),
            Layout::Set => self.seek(FIELD, member).map(|_| 1.0),
            Layout::SortedSet => {
                self.seek(BY_MEMBER, member).map(|it| score_at(&it.value(FieldNames::NONE), 0))
            }
            _ if self.linear_searches < LINEAR_SEARCHES_MAX => {
                self.linear_searches += 1;
                self.set.operand_score(member)
            }
            _ => {
                let table = self.table.get_or_insert_with(|| SmallTable::of(self.set));
                table.free_slot_for(member).is_none().then_some(1.0)
            }
        }
    }

    fn seek(&mut self, section: u8, member: &[u8]) -> Option<StoredElement<'a>> {
        self.key.clear();
        self.key.extend_from_slice(&hashed_prefix(section, member));
        self.key.extend_from_slice(member);
        if !self.rest.encloses(&self.key) {
            self.rest = self.set.block_for(&self.key);
        }
        self.rest.skip_to(&self.key)
    }
}

impl Collection {
    /// The score of a member of a sorted set. A member of a set has the score 1.
    pub fn operand_score(&self, member: &[u8]) -> Option<f64> {
        match self.layout() {
            Layout::SortedSet => self.score(member),
            _ => self.field(member).map(|_| 1.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Numbers, words, and some that are too long for a leaf or for a copy.
    fn member(number: usize, has_long_ones: bool) -> Vec<u8> {
        let width = match number % 50 {
            7 if has_long_ones => 500,
            9 if has_long_ones => 2000,
            rest => rest % 2 * 12,
        };
        format!("{number:x<width$}").into_bytes()
    }

    #[test]
    fn it_finds_what_a_search_from_the_root_finds_in_any_order() {
        let sizes = [(0, false), (128, false), (100, true), (200, false), (3000, true)];
        for ((len, has_long_ones), is_sorted) in
            sizes.into_iter().flat_map(|size| [(size, false), (size, true)])
        {
            let mut set =
                Collection::new(if is_sorted { Layout::SortedSet } else { Layout::SmallSet });
            let mut wanted: Vec<_> = (0..3 * len + 9).map(|it| member(it, has_long_ones)).collect();
            for (number, member) in wanted.iter().step_by(3).take(len).enumerate() {
                if is_sorted {
                    set.set_score(member, number as f64);
                } else {
                    set.add_member(member);
                }
            }
            let mut finder = Finder::new(&set);
            let mut count_found = |members: &mut dyn Iterator<Item = &Vec<u8>>| {
                let is_found = |member: &&Vec<u8>| {
                    let score = finder.score(member);
                    assert_eq!(score, set.operand_score(member), "{len} members");
                    score.is_some()
                };
                members.filter(is_found).count()
            };
            assert_eq!(count_found(&mut wanted.iter()), len);
            wanted.sort_by_cached_key(|member| hashed_prefix(FIELD, member));
            assert_eq!(count_found(&mut wanted.iter()), len);
            assert_eq!(count_found(&mut wanted.iter().rev()), len);
            assert!(count_found(&mut wanted.iter().step_by(40)) <= len);
        }
    }
}
