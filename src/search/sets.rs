//! Sets of documents. A search goes through the numbers a *window* at a time. A document's *place* is
//! its number within its window.

use super::meter::Meter;

const MASK_WORDS: usize = 32;
/// The scores of a window fit into the CPU's first cache, and a step on it into a slice of work.
pub(super) const WINDOW_SLOTS: usize = 64 * MASK_WORDS;
/// Up to so many numbers are sorted in a list. More get a bit for each slot of the index.
const LISTED_MAX: usize = 512;

#[inline]
pub(super) fn window_of(number: u32) -> usize {
    number as usize / WINDOW_SLOTS
}

#[inline]
pub(super) fn place_of(number: u32) -> usize {
    number as usize % WINDOW_SLOTS
}

#[inline]
pub(super) fn number_at(window: usize, place: usize) -> u32 {
    (window * WINDOW_SLOTS + place) as u32
}

/// Some places of a window.
#[derive(Clone, Copy, Default)]
pub(super) struct Mask(pub [u64; MASK_WORDS]);

impl Mask {
    #[inline]
    pub fn has(&self, place: usize) -> bool {
        self.0[place / 64] >> (place % 64) & 1 == 1
    }

    #[inline]
    pub fn add(&mut self, place: usize) {
        self.0[place / 64] |= 1 << (place % 64);
    }

    pub fn remove(&mut self, place: usize) {
        self.0[place / 64] &= !(1 << (place % 64));
    }

    pub fn len(&self) -> usize {
        self.0.iter().filter(|word| **word != 0).map(|word| word.count_ones() as usize).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.0.iter().fold(0, |any, word| any | word) == 0
    }

    pub fn and(&self, other: &Mask) -> Mask {
        Mask(std::array::from_fn(|at| self.0[at] & other.0[at]))
    }

    pub fn or(&self, other: &Mask) -> Mask {
        Mask(std::array::from_fn(|at| self.0[at] | other.0[at]))
    }

    pub fn without(&self, other: &Mask) -> Mask {
        Mask(std::array::from_fn(|at| self.0[at] & !other.0[at]))
    }

    pub fn last(&self) -> Option<usize> {
        let at = self.0.iter().rposition(|word| *word != 0)?;
        Some(64 * at + self.0[at].ilog2() as usize)
    }

    #[inline]
    pub fn places(&self) -> impl Iterator<Item = usize> {
        let (mut at, mut word) = (0, self.0[0]);
        std::iter::from_fn(move || {
            while word == 0 {
                at += 1;
                word = *self.0.get(at)?;
            }
            let bit = word.trailing_zeros() as usize;
            word &= word - 1;
            Some((64 * at + bit) % WINDOW_SLOTS)
        })
    }
}

/// A mask for each window of an index.
#[derive(Default)]
pub(super) struct Marks(pub Vec<Mask>);

impl Marks {
    pub fn new(windows: usize, meter: &Meter) -> Marks {
        meter.hold(windows * size_of::<Mask>());
        Marks(vec![Mask::default(); windows])
    }

    #[inline]
    pub fn add(&mut self, number: u32) {
        self.0[window_of(number)].add(place_of(number));
    }

    #[inline]
    pub fn has(&self, number: u32) -> bool {
        self.0[window_of(number)].has(place_of(number))
    }
}

/// A set whose cost does not depend on the size of the index while it is small.
pub(super) struct DocumentSet {
    windows: usize,
    /// Empty once there are marks.
    listed: Vec<u32>,
    marks: Marks,
}

impl DocumentSet {
    pub fn new(windows: usize) -> Self {
        DocumentSet { windows, listed: Vec::new(), marks: Marks::default() }
    }

    #[inline]
    pub fn add(&mut self, number: u32, meter: &Meter) {
        if !self.marks.0.is_empty() {
            return self.marks.add(number);
        }
        self.listed.push(number);
        if self.listed.len() > LISTED_MAX {
            self.marks = Marks::new(self.windows, meter);
            self.listed.drain(..).for_each(|number| self.marks.add(number));
        }
    }

    /// Ends the additions, and returns its size.
    pub async fn finish(&mut self, meter: &Meter) -> usize {
        self.listed.sort_unstable();
        self.listed.dedup();
        let mut len = self.listed.len();
        for mask in &self.marks.0 {
            len += mask.len();
            meter.spend(MASK_WORDS).await;
        }
        len
    }

    /// All its numbers while they are few, and otherwise none.
    pub fn listed(&self) -> &[u32] {
        &self.listed
    }

    /// The first window from this one on that may have any of the set, with their places.
    pub fn window_from(&self, window: usize) -> Option<(usize, Mask)> {
        if let Some(mask) = self.marks.0.get(window) {
            return Some((window, *mask));
        }
        let later = &self.listed[self.listed.partition_point(|it| window_of(*it) < window)..];
        let (window, mut mask) = (window_of(*later.first()?), Mask::default());
        for number in later.iter().take_while(|it| window_of(**it) == window) {
            mask.add(place_of(*number));
        }
        Some((window, mask))
    }
}
