//! The memory of a table's records.
//!
//! Each size class is an array without gaps: when a record leaves, the last one of its class takes its
//! slot. So memory follows the live data at once, and there is nothing to clean. The array consists of
//! segments that are large enough for the allocator to return them to the kernel.
//!
//! There are sixteen classes for each doubling of the size, so a slot wastes 3 % on average.

use super::Data;
use super::record::{KeyRecord, key_in};
use crate::store::evacuation::Evacuation;

/// The number of a segment, and that of a slot in it. A place is local to a node, and decides no result.
pub(super) type Place = u32;

const SLOT_BITS: u32 = 13;
const SEGMENT_BYTES: usize = 512 * 1024;
const LARGE_CLASS_SEGMENTS: usize = 16;
const SLOT_BYTES_MIN: usize = 16;
/// A segment gives back its unused end when that has become so long, or a quarter of the rest.
const SLACK_BYTES: usize = 64 * 1024;
/// An empty class keeps a segment up to this size, so that a short queue or a script allocates nothing.
const IDLE_BYTES_MAX: usize = 1024;

#[derive(Default)]
struct Segment {
    bytes: Vec<u8>,
    /// One for each slot, or none, depending on the class.
    shared: Vec<Data>,
    slot_bytes: usize,
    len: u32,
    class: u32,
}

#[derive(Default)]
pub(super) struct Segments {
    all: Vec<Segment>,
    unused: Vec<u32>,
    /// The segments of each class. All but the last are full.
    classes: Vec<Vec<u32>>,
}

/// The class of a record, and the size of its slots.
#[inline]
fn class_of(record: &KeyRecord<'_>) -> (u32, usize) {
    let last = record.encoded_bytes().max(SLOT_BYTES_MIN) - 1;
    let shift = (last | 64).ilog2() - 4;
    let steps = last >> shift;
    (
        2 * (16 * (shift - 2) + steps as u32) + u32::from(record.shared.is_some()),
        (steps + 1) << shift,
    )
}

#[inline(always)]
fn split(place: Place) -> (usize, usize) {
    ((place >> SLOT_BITS) as usize, (place % (1 << SLOT_BITS)) as usize)
}

impl Segments {
    #[inline(always)]
    pub fn get(&self, place: Place) -> KeyRecord<'_> {
        let (number, slot) = split(place);
        let segment = &self.all[number];
        KeyRecord::decode(&segment.bytes[slot * segment.slot_bytes..], segment.shared.get(slot))
    }

    #[inline(always)]
    pub fn slot(&self, place: Place) -> &[u8] {
        let (number, slot) = split(place);
        let segment = &self.all[number];
        &segment.bytes[slot * segment.slot_bytes..][..segment.slot_bytes]
    }

    #[inline(always)]
    pub fn key(&self, place: Place) -> &[u8] {
        key_in(self.slot(place))
    }

    #[inline]
    pub fn fits(&self, place: Place, record: &KeyRecord<'_>) -> bool {
        self.all[split(place).0].class == class_of(record).0
    }

    /// The record must fit. Returns what the old one has shared.
    #[inline]
    pub fn overwrite(&mut self, place: Place, record: &KeyRecord<'_>) -> Option<Data> {
        let (number, slot) = split(place);
        let segment = &mut self.all[number];
        record.encode(&mut segment.bytes[slot * segment.slot_bytes..]);
        record.shared.map(|data| std::mem::replace(&mut segment.shared[slot], data.clone()))
    }

    /// The record must share a value.
    #[inline]
    pub fn shared_mut(&mut self, place: Place) -> &mut Data {
        let (number, slot) = split(place);
        &mut self.all[number].shared[slot]
    }

    /// The record must share a value.
    #[inline]
    pub fn slot_and_shared_mut(&mut self, place: Place) -> (&mut [u8], &mut Data) {
        let (number, slot) = split(place);
        let Segment { bytes, shared, slot_bytes, .. } = &mut self.all[number];
        (&mut bytes[slot * *slot_bytes..], &mut shared[slot])
    }

    pub fn add(&mut self, record: &KeyRecord<'_>) -> Place {
        self.insert(record, false)
    }

    /// Like `add`, but a large class gets each further segment whole, so that it is never copied.
    pub fn add_one_of_many(&mut self, record: &KeyRecord<'_>) -> Place {
        self.insert(record, true)
    }

    fn insert(&mut self, record: &KeyRecord<'_>, expects_more: bool) -> Place {
        let (class, slot_bytes) = class_of(record);
        let slots_max = (SEGMENT_BYTES / slot_bytes).clamp(1, 1 << SLOT_BITS);
        if self.classes.len() <= class as usize {
            self.classes.resize_with(class as usize + 1, Vec::new);
        }
        let numbers = &mut self.classes[class as usize];
        if numbers.last().is_none_or(|last| self.all[*last as usize].len as usize == slots_max) {
            let number = self.unused.pop().unwrap_or_else(|| {
                self.all.push(Segment::default());
                self.all.len() as u32 - 1
            });
            assert!(number <= Place::MAX >> SLOT_BITS, "the leader refuses writes long before");
            self.all[number as usize] = Segment { slot_bytes, class, ..Segment::default() };
            numbers.push(number);
        }
        let number = numbers[numbers.len() - 1];
        let segment = &mut self.all[number as usize];
        let start = segment.len as usize * slot_bytes;
        // The length of `bytes` is what was ever written, and so what is resident.
        if start == segment.bytes.len() {
            if start == segment.bytes.capacity() {
                let rest = slots_max * slot_bytes - start;
                let is_whole = expects_more && numbers.len() > LARGE_CLASS_SEGMENTS;
                let bytes = if is_whole { rest } else { start.clamp(slot_bytes, rest) };
                segment.bytes.reserve_exact(bytes);
            }
            segment.bytes.resize(start + slot_bytes, 0);
        }
        record.encode(&mut segment.bytes[start..]);
        segment.shared.extend(record.shared.cloned());
        segment.len += 1;
        number << SLOT_BITS | (segment.len - 1)
    }

    /// Returns what the record has shared, and the former place of the record that now has this one.
    pub fn remove(&mut self, place: Place) -> (Option<Data>, Option<Place>) {
        let (number, slot) = split(place);
        let Segment { class, slot_bytes, .. } = self.all[number];
        let numbers = &mut self.classes[class as usize];
        let last_number = numbers[numbers.len() - 1];
        let last = &mut self.all[last_number as usize];
        last.len -= 1;
        let (from, end) = (last_number << SLOT_BITS | last.len, last.len as usize * slot_bytes);
        let mut shared = last.shared.pop();
        if from != place {
            let (source, to) = (end..end + slot_bytes, slot * slot_bytes);
            match self.all.get_disjoint_mut([number, last_number as usize]) {
                Ok([gap, last]) => {
                    gap.bytes[to..to + slot_bytes].copy_from_slice(&last.bytes[source])
                }
                Err(_) => self.all[number].bytes.copy_within(source, to),
            }
            shared =
                shared.map(|moved| std::mem::replace(&mut self.all[number].shared[slot], moved));
        }
        let last = &mut self.all[last_number as usize];
        if end == 0 && (numbers.len() > 1 || last.bytes.len() > IDLE_BYTES_MAX) {
            *last = Segment::default();
            self.unused.extend(numbers.pop());
        } else if last.bytes.len() - end
            > (end / 4).clamp(IDLE_BYTES_MAX, SLACK_BYTES).max(slot_bytes)
        {
            // The allocator would shrink it in place, and keep the pages.
            last.bytes = last.bytes[..end].to_vec();
            last.shared.shrink_to_fit();
        }
        (shared, Some(from).filter(|from| *from != place))
    }

    /// The last segment of a class may be small. Returns the segment to go on from, if any.
    pub fn evacuate(&mut self, number: usize, evacuation: &mut Evacuation) -> Option<usize> {
        let segment = self.all.get_mut(number)?;
        evacuation.vec(&mut segment.bytes);
        evacuation.vec(&mut segment.shared);
        Some(number + 1)
    }

    /// The first shared value at this place or after it.
    pub fn shared_from(&mut self, place: Place) -> Option<(Place, &mut Data)> {
        let (first, mut slot) = split(place);
        self.all.iter_mut().enumerate().skip(first).find_map(|(number, segment)| {
            let slot = std::mem::take(&mut slot);
            Some(((number << SLOT_BITS | slot) as Place, segment.shared.get_mut(slot)?))
        })
    }

    /// Frees a segment of a table that is no longer used. Returns its length and what it has shared.
    pub fn free_one(&mut self) -> Option<(usize, Vec<Data>)> {
        self.all.pop().map(|segment| (segment.bytes.len(), segment.shared))
    }

    #[cfg(test)]
    pub fn resident_bytes(&self) -> usize {
        self.all.iter().map(|segment| segment.bytes.len()).sum()
    }
}
