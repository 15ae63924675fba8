//! Finds a member of a large object by its name, without a copy of the names.

use super::pace::{Pace, VALUE_WORK};
use std::collections::BTreeSet;

/// Only the beginning of a longer name is hashed.
const HASHED_BYTES_MAX: usize = 1024;
/// The work and the memory of one name in the index.
const NAME_WORK: usize = 150;
const NAME_BYTES: usize = 32;

/// The hashes of names, each with a number by which its owner finds the name.
#[derive(Default)]
pub(super) struct NameIndex(BTreeSet<(u64, usize)>);

/// FNV-1a.
fn hash(name: &[u8]) -> u64 {
    let mix = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
    name.iter().take(HASHED_BYTES_MAX).fold(0xcbf2_9ce4_8422_2325 ^ name.len() as u64, mix)
}

impl NameIndex {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn insert(&mut self, name: &[u8], number: usize, pace: &dyn Pace) {
        pace.count_work(NAME_WORK);
        pace.count_memory(NAME_BYTES);
        self.0.insert((hash(name), number));
    }

    /// The number for which `name_of` gives this name.
    pub fn find<'a>(
        &self,
        name: &[u8],
        name_of: impl Fn(usize) -> &'a [u8],
        pace: &dyn Pace,
    ) -> Option<usize> {
        pace.count_work(NAME_WORK);
        let hash = hash(name);
        self.0.range((hash, 0)..=(hash, usize::MAX)).map(|(_, number)| *number).find(|number| {
            pace.count_work(VALUE_WORK + name.len() / 4);
            name_of(*number) == name
        })
    }
}
