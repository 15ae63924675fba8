//! The indexed keys by their numbers: a copy-on-write array of two levels.
//!
//! A number is that of a free slot, so it differs between nodes, and must decide nothing.

use super::record::Record;
use crate::kv::collections::{allocation_bytes, shared_bytes};
use std::rc::Rc;

pub(super) const PAGE_SLOTS: usize = 128;
/// What an index takes for its first key, besides the key's own memory.
pub(crate) const FIRST_PAGE_BYTES: usize = size_of::<Page>();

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

pub(super) type Page = [Option<Document>; PAGE_SLOTS];

#[derive(Clone, Default)]
pub(super) struct Documents {
    /// A page without documents is freed.
    pages: Rc<Vec<Option<Rc<Page>>>>,
    len: usize,
    total_length: u64,
    /// The memory of the pages and the records.
    content_bytes: usize,
}

impl Documents {
    pub fn len(&self) -> usize {
        self.len
    }

    /// All numbers are below this.
    pub fn slots(&self) -> usize {
        self.pages.len() * PAGE_SLOTS
    }

    pub fn average_length(&self) -> f64 {
        self.total_length as f64 / self.len.max(1) as f64
    }

    pub fn heap_bytes(&self) -> usize {
        self.content_bytes + allocation_bytes(self.pages.capacity() * size_of::<usize>())
    }

    #[inline]
    pub fn get(&self, number: u32) -> Option<&Document> {
        let number = number as usize;
        self.pages.get(number / PAGE_SLOTS)?.as_ref()?[number % PAGE_SLOTS].as_ref()
    }

    /// Returns what the slot had.
    pub fn replace(&mut self, number: u32, new: Option<Document>) -> Option<Document> {
        let (pages, number) = (Rc::make_mut(&mut self.pages), number as usize);
        pages.resize(pages.len().max(number / PAGE_SLOTS + 1), None);
        let place = &mut pages[number / PAGE_SLOTS];
        let page = Rc::make_mut(place.get_or_insert_with(|| {
            self.content_bytes += shared_bytes(size_of::<Page>());
            Rc::new([const { None }; PAGE_SLOTS])
        }));
        if let Some(new) = &new {
            self.len += 1;
            self.total_length += u64::from(new.length);
            self.content_bytes += shared_bytes(new.record.bytes());
        }
        let is_removal = new.is_none();
        let old = std::mem::replace(&mut page[number % PAGE_SLOTS], new);
        if let Some(old) = &old {
            self.len -= 1;
            self.total_length -= u64::from(old.length);
            self.content_bytes -= shared_bytes(old.record.bytes());
        }
        if is_removal && page.iter().all(Option::is_none) {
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
