//! A hash table of commands by name that is built at compile time, so a lookup costs the same however
//! many commands there are.

/// A power of two, and at least twice the number of commands.
const SLOTS: usize = 1024;

/// It uses linear probing.
pub struct NameIndex<T: 'static> {
    slots: [Option<(&'static [u8], &'static T)>; SLOTS],
    count: usize,
}

impl<T> NameIndex<T> {
    pub const EMPTY: Self = NameIndex { slots: [None; SLOTS], count: 0 };

    pub const fn insert(&mut self, name: &'static str, row: &'static T) {
        let slot = self.slot_of(name.as_bytes());
        assert!(self.slots[slot].is_none(), "two commands have the same name");
        self.slots[slot] = Some((name.as_bytes(), row));
        self.count += 1;
        assert!(2 * self.count <= SLOTS, "the index of commands needs more SLOTS");
    }

    /// The row with this name, in any case.
    #[inline]
    pub const fn find(&self, name: &[u8]) -> Option<&'static T> {
        match self.slots[self.slot_of(name)] {
            Some((_, row)) => Some(row),
            None => None,
        }
    }

    /// The row with exactly this name.
    #[inline]
    pub fn find_exact(&self, name: &[u8]) -> Option<&'static T> {
        let mut slot = first_slot(name);
        loop {
            let (known, row) = self.slots[slot % SLOTS]?;
            if known == name {
                return Some(row);
            }
            slot += 1;
        }
    }

    /// The slot of the row with this name in any case, or else a free slot.
    #[inline]
    const fn slot_of(&self, name: &[u8]) -> usize {
        let mut slot = first_slot(name);
        while let Some((known, _)) = self.slots[slot % SLOTS] {
            if name.eq_ignore_ascii_case(known) {
                break;
            }
            slot += 1;
        }
        slot % SLOTS
    }
}

/// Only the length and three bytes count, so a long name costs nothing. 0x20 makes a letter small.
#[inline]
const fn first_slot(name: &[u8]) -> usize {
    let [first, .., before_last, last] = *name else { return 0 };
    let letters = [first | 0x20, before_last | 0x20, last | 0x20, name.len() as u8];
    let hash = u32::from_le_bytes(letters).wrapping_mul(0x9E37_79B1);
    (hash >> (u32::BITS - SLOTS.ilog2())) as usize
}
