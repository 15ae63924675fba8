//! The indexed keys by their numbers: a copy-on-write array of two levels.
//!
//! A number is that of a free slot, so it differs between nodes, and must decide nothing.

use super::record::Record;
use super::sets::{Mask, WINDOW_SLOTS};
use super::sketches::Sketches;
use raftkv_util::allocation::{allocation_bytes, shared_bytes};
use raftkv_util::cpu::warm;
use std::rc::Rc;

const PAGE_SLOTS: usize = 128;
/// What an index takes for its first key, besides the key's own memory.
pub const FIRST_PAGE_BYTES: usize = size_of::<Page>();

/// An indexed hash or JSON document.
#[derive(Clone)]
pub(super) struct Document {
    pub record: Record,
    pub modified: u64,
    pub digest: u64,
    /// The factor of its scores.
    pub score: f32,
    /// Its words, each counted with the weight of its field.
    pub length: u32,
    /// The same for its most frequent word.
    pub top_frequency: u32,
}

impl Document {
    /// It decides between the keys of one transaction. Redis has them in the order of their writes,
    /// which the store does not keep. Shorter names come first, so `item:9` precedes `item:10` too.
    #[inline]
    pub fn name_order(&self) -> (usize, &[u8]) {
        (self.record.key().len(), self.record.key())
    }
}

#[derive(Clone)]
pub(super) struct Page {
    /// A bit for each slot that has a document.
    used: [u64; PAGE_SLOTS / 64],
    slots: [Option<Document>; PAGE_SLOTS],
    /// A copy of each document's length. Scores need that of every candidate, and the rest only of hits.
    lengths: [u32; PAGE_SLOTS],
    /// By slot. Empty until a document has any.
    sketches: Vec<Option<Sketches>>,
}

impl Page {
    /// At most.
    pub fn allocations(&self) -> usize {
        PAGE_SLOTS + self.sketches.len()
    }

    /// Keeps `bytes` at the memory of all sketches.
    fn set_sketches(&mut self, slot: usize, new: Option<Sketches>, bytes: &mut usize) {
        if self.sketches.is_empty() && new.is_some() {
            self.sketches = vec![None; PAGE_SLOTS];
            *bytes += self.table_bytes();
        }
        let Some(place) = self.sketches.get_mut(slot) else { return };
        let bytes_of = |it: &Option<Sketches>| it.as_ref().map_or(0, |it| shared_bytes(it.bytes()));
        *bytes = *bytes + bytes_of(&new) - bytes_of(place);
        *place = new;
    }

    fn table_bytes(&self) -> usize {
        allocation_bytes(size_of_val(&self.sketches[..]))
    }
}

#[derive(Clone, Default)]
pub(super) struct Documents {
    /// A page without documents is freed.
    pages: Rc<Vec<Option<Rc<Page>>>>,
    len: usize,
    total_length: u64,
    /// The memory of the pages and the records.
    content_bytes: usize,
    sketch_bytes: usize,
}

impl Documents {
    pub fn len(&self) -> usize {
        self.len
    }

    /// All numbers are below this.
    pub fn slots(&self) -> usize {
        self.pages.len() * PAGE_SLOTS
    }

    pub fn windows(&self) -> usize {
        self.slots().div_ceil(WINDOW_SLOTS)
    }

    /// The places of all documents of a window.
    pub fn places_in(&self, window: usize) -> Mask {
        let (mut places, pages) =
            (Mask::default(), &self.pages[window * WINDOW_SLOTS / PAGE_SLOTS..]);
        for (words, page) in places.0.as_chunks_mut().0.iter_mut().zip(pages) {
            *words = page.as_ref().map(|it| it.used).unwrap_or_default();
        }
        places
    }

    pub fn average_length(&self) -> f64 {
        self.total_length as f64 / self.len.max(1) as f64
    }

    pub fn heap_bytes(&self) -> usize {
        let table_bytes = allocation_bytes(self.pages.capacity() * size_of::<usize>());
        self.content_bytes + self.sketch_bytes + table_bytes
    }

    /// A part of `heap_bytes`.
    pub fn sketch_bytes(&self) -> usize {
        self.sketch_bytes
    }

    #[inline]
    pub fn sketches_at(&self, number: u32) -> Option<&Sketches> {
        let page = self.pages[number as usize / PAGE_SLOTS].as_ref()?;
        page.sketches.get(number as usize % PAGE_SLOTS)?.as_ref()
    }

    pub fn set_modified(&mut self, number: u32, modified: u64) {
        let document = Document { modified, ..self.at(number).clone() };
        self.replace(number, Some(document), self.sketches_at(number).cloned());
    }

    /// The number must be that of a document.
    #[inline]
    pub fn at(&self, number: u32) -> &Document {
        let (page, slot) =
            (&self.pages[number as usize / PAGE_SLOTS], number as usize % PAGE_SLOTS);
        page.as_ref().and_then(|it| it.slots[slot].as_ref()).expect("only documents have postings")
    }

    /// The number must be that of a document.
    #[inline]
    pub fn length_at(&self, number: u32) -> u32 {
        let page = self.pages[number as usize / PAGE_SLOTS].as_ref();
        page.expect("only documents have postings").lengths[number as usize % PAGE_SLOTS]
    }

    #[inline]
    pub fn warm(&self, number: u32) {
        if let Some(page) = &self.pages[number as usize / PAGE_SLOTS] {
            warm(&page.lengths[number as usize % PAGE_SLOTS]);
            warm(&page.slots[number as usize % PAGE_SLOTS]);
        }
    }

    /// Returns what the slot had.
    pub fn replace(
        &mut self,
        number: u32,
        new: Option<Document>,
        sketches: Option<Sketches>,
    ) -> Option<Document> {
        let (pages, number) = (Rc::make_mut(&mut self.pages), number as usize);
        pages.resize(pages.len().max(number / PAGE_SLOTS + 1), None);
        let place = &mut pages[number / PAGE_SLOTS];
        let page = Rc::make_mut(place.get_or_insert_with(|| {
            self.content_bytes += shared_bytes(size_of::<Page>());
            let (used, sketches) = Default::default();
            let (slots, lengths) = ([const { None }; PAGE_SLOTS], [0; PAGE_SLOTS]);
            Rc::new(Page { used, slots, lengths, sketches })
        }));
        page.set_sketches(number % PAGE_SLOTS, sketches, &mut self.sketch_bytes);
        if let Some(new) = &new {
            self.len += 1;
            page.lengths[number % PAGE_SLOTS] = new.length;
            self.total_length += u64::from(new.length);
            self.content_bytes += shared_bytes(new.record.bytes());
        }
        let (word, bit) = (&mut page.used[number % PAGE_SLOTS / 64], 1 << (number % 64));
        *word = if new.is_some() { *word | bit } else { *word & !bit };
        let old = std::mem::replace(&mut page.slots[number % PAGE_SLOTS], new);
        if let Some(old) = &old {
            self.len -= 1;
            self.total_length -= u64::from(old.length);
            self.content_bytes -= shared_bytes(old.record.bytes());
        }
        if page.used.iter().all(|word| *word == 0) {
            self.sketch_bytes -= page.table_bytes();
            *place = None;
            self.content_bytes -= shared_bytes(size_of::<Page>());
        }
        old
    }

    /// The pages, unless a clone has them too.
    pub fn into_pages(self) -> Vec<Option<Rc<Page>>> {
        Rc::into_inner(self.pages).unwrap_or_default()
    }
}
