//! A bounded ring of changes, copied into pages. So recording a change allocates nothing. And forgetting
//! the oldest ones does not read them, which would be slow as they are no longer in the cache.

use super::record::{Effect, KeptChange};
use crate::kv::Value;
use crate::kv::store::BufferId;
use crate::raft::Index;
use crate::util::codec::Reader;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;

/// The default of `--history-bytes`: the most memory for the history. A longer change is kept alone. If
/// several changes of one index are longer together, none of them is kept.
pub const HISTORY_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Changes are forgotten in pages of this size, in bytes. A longer change has a page of its own.
const PAGE_BYTES: usize = 16 * 1024;

/// The most bytes of long values and of buffers per page. With more, a new page begins. So they too are
/// forgotten in small parts.
const PAGE_VALUE_BYTES: usize = 256 * 1024;

pub struct History {
    pages: VecDeque<HistoryPage>,
    /// The memory of the last forgotten page, for the next one.
    spare: Vec<u8>,
    /// The memory of all pages and values.
    bytes: usize,
    bytes_max: usize,
    /// The history is complete from this index on.
    first: Index,
    /// No keys were removed without their names from this index on.
    named_since: Index,
    /// The entry that is being applied. 0: none, and nothing is recorded.
    current: Index,
    /// How many pages were ever forgotten.
    forgotten: usize,
    /// Where the changes of the current entry begin.
    mark: Mark,
    /// Buffers that are no longer in the store.
    buffers: BTreeMap<BufferId, Value>,
    /// The entry that removed each of them, in order.
    buffers_by_age: VecDeque<(Index, BufferId)>,
    /// Bytes of all these buffers.
    buffer_bytes: usize,
    /// Bytes of long values and buffers since the last page began.
    page_value_bytes: usize,
}

impl Default for History {
    fn default() -> Self {
        History {
            pages: VecDeque::new(),
            spare: Vec::new(),
            bytes: 0,
            bytes_max: HISTORY_BYTES_MAX,
            first: 0,
            named_since: 0,
            current: 0,
            forgotten: 0,
            mark: Mark::default(),
            buffers: BTreeMap::new(),
            buffers_by_age: VecDeque::new(),
            buffer_bytes: 0,
            page_value_bytes: 0,
        }
    }
}

/// Indexes with their changes, in order.
#[derive(Default)]
struct HistoryPage {
    bytes: Vec<u8>,
    /// Long values, which the store shares or has shared.
    shared: Vec<Value>,
    /// The length of these values together. One that is there twice counts twice.
    shared_bytes: usize,
    last: Index,
}

#[derive(Default)]
struct Mark {
    /// The number of the page, counted from the first one ever.
    page: usize,
    bytes: usize,
    shared: usize,
    shared_bytes: usize,
    named_since: Index,
}

/// Where a change begins: its page, among the present ones, and the byte in it.
pub(super) type ChangePlace = (usize, usize);

/// A change with its index and place.
pub(in crate::kv) struct KeptAt<'a> {
    pub index: Index,
    pub change: KeptChange<'a>,
    pub(super) place: ChangePlace,
}

impl History {
    /// The history is complete from this index on.
    pub fn first(&self) -> Index {
        self.first
    }

    /// The same for those who must know each key that was removed.
    pub(in crate::kv) fn first_named(&self) -> Index {
        self.first.max(self.named_since)
    }

    /// Memory of what is kept, in bytes. The store shares some of it.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(in crate::kv) fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Sets the most memory for the history, in bytes.
    pub(in crate::kv) fn limit(&mut self, bytes_max: usize) {
        self.bytes_max = bytes_max;
        self.forget_oldest();
    }

    pub(super) fn changes_from(&self, mut place: ChangePlace) -> impl Iterator<Item = KeptAt<'_>> {
        std::iter::from_fn(move || {
            let mut page = self.pages.get(place.0)?;
            while place.1 == page.bytes.len() {
                place = (place.0 + 1, 0);
                page = self.pages.get(place.0)?;
            }
            let mut reader = Reader::new(&page.bytes[place.1..]);
            let (index, change) =
                KeptChange::read(&mut reader, &page.shared).expect("it is kept as it was written");
            let kept = KeptAt { index, change, place };
            place.1 = page.bytes.len() - reader.rest().len();
            Some(kept)
        })
    }

    /// The changes of this index and later ones that are there.
    pub(in crate::kv) fn since(&self, from: Index) -> impl Iterator<Item = KeptAt<'_>> {
        let page = self.pages.partition_point(|page| page.last < from);
        self.changes_from((page, 0)).skip_while(move |it| it.index < from)
    }

    /// Begins anew after this state.
    pub(in crate::kv) fn start_after(&mut self, applied: Index) {
        let bytes_max = self.bytes_max;
        *self = History { first: applied + 1, bytes_max, ..History::default() };
    }

    /// The next changes belong to the entry at `index`.
    pub(in crate::kv) fn begin(&mut self, index: Index) {
        self.current = index;
        let page = self.forgotten + self.pages.len();
        self.mark = match self.pages.back() {
            None => Mark { page, ..Mark::default() },
            Some(last) => Mark {
                page: page - 1,
                bytes: last.bytes.len(),
                shared: last.shared.len(),
                shared_bytes: last.shared_bytes,
                named_since: 0,
            },
        };
        self.mark.named_since = self.named_since;
    }

    /// Whether changes of the current entry are kept. They are not while a snapshot is loaded, or if the
    /// entry has too many.
    fn is_recording(&self) -> bool {
        self.current != 0 && self.first <= self.current
    }

    pub(in crate::kv) fn record(&mut self, change: KeptChange<'_>) {
        if !self.is_recording() {
            return;
        }
        let shared_bytes = change.shared_bytes();
        self.make_room(change.record_bytes(), shared_bytes);
        let page = self.pages.back_mut().expect("there is room for it");
        change.encode(self.current, &mut page.bytes, &mut page.shared);
        page.last = self.current;
        page.shared_bytes += shared_bytes;
        self.bytes += shared_bytes;
        self.page_value_bytes += shared_bytes;
        if let Effect::Flushed = change.effect {
            self.named_since = self.current + 1;
        }
        self.forget_oldest();
    }

    /// Keeps to the limit.
    pub(in crate::kv) fn forget_oldest(&mut self) {
        while self.pages.len() > 1 && self.bytes > self.bytes_max {
            self.forget_page();
        }
        if self.first > self.current || self.buffer_bytes > self.bytes_max {
            while !self.pages.is_empty() {
                self.forget_page();
            }
        }
    }

    /// The newest index with changes, as far as they are there.
    pub(in crate::kv) fn newest(&self) -> Index {
        self.pages.back().map_or(0, |page| page.last)
    }

    /// Forgets the changes of this index and earlier ones.
    pub(in crate::kv) fn forget_upto(&mut self, index: Index) {
        while self.pages.front().is_some_and(|page| page.last <= index) {
            self.forget_page();
        }
        self.first = self.first.max(index + 1);
    }

    /// The current entry removes a buffer from the store. Readers of earlier changes still need it.
    pub(in crate::kv) fn keep_buffer(&mut self, value: &Value) {
        let Some(id) = value.buffer().filter(|_| self.is_recording()) else { return };
        self.bytes += value.len();
        self.buffer_bytes += value.len();
        self.page_value_bytes += value.len();
        self.buffers.insert(id, value.clone());
        self.buffers_by_age.push_back((self.current, id));
    }

    fn forget_buffer(&mut self, id: BufferId) {
        let bytes = self.buffers.remove(&id).map_or(0, |value| value.len());
        self.bytes -= bytes;
        self.buffer_bytes -= bytes;
    }

    /// A buffer that is no longer in the store.
    pub(in crate::kv) fn kept_buffer(&self, id: BufferId) -> Option<&Value> {
        self.buffers.get(&id)
    }

    /// Makes sure that the last page has room for `bytes` more, and for long values of this length.
    fn make_room(&mut self, bytes: usize, shared_bytes: usize) {
        let has_room = |page: &HistoryPage| page.bytes.capacity() - page.bytes.len() >= bytes;
        let has_long_values = self.page_value_bytes + shared_bytes > PAGE_VALUE_BYTES;
        if self.pages.back().is_some_and(has_room) && !has_long_values {
            return;
        }
        self.page_value_bytes = 0;
        let mut page =
            HistoryPage { bytes: std::mem::take(&mut self.spare), ..HistoryPage::default() };
        page.bytes.reserve_exact(bytes.max(PAGE_BYTES));
        self.bytes += page.bytes.capacity();
        self.pages.push_back(page);
    }

    /// Forgets the oldest page.
    fn forget_page(&mut self) {
        let Some(mut page) = self.pages.pop_front() else { return };
        self.forgotten += 1;
        self.first = page.last + 1;
        self.bytes -= page.bytes.capacity() + page.shared_bytes;
        // Only changes up to its removal from the store name a buffer.
        while let Some((index, id)) = self.buffers_by_age.front().copied()
            && index < self.first
        {
            self.buffers_by_age.pop_front();
            self.forget_buffer(id);
        }
        if page.bytes.capacity() == PAGE_BYTES {
            page.bytes.clear();
            self.spare = page.bytes;
        }
    }

    /// The current entry is undone. Forgets its changes, and does not record those that undo it.
    pub(in crate::kv) fn take_back(&mut self) {
        while self.forgotten + self.pages.len() > self.mark.page + 1
            && let Some(page) = self.pages.pop_back()
        {
            self.bytes -= page.bytes.capacity() + page.shared_bytes;
        }
        if let Some(page) = self.pages.back_mut() {
            page.bytes.truncate(self.mark.bytes);
            page.shared.truncate(self.mark.shared);
            self.bytes -= page.shared_bytes - self.mark.shared_bytes;
            (page.shared_bytes, page.last) = (self.mark.shared_bytes, self.current - 1);
        }
        while let Some((index, id)) = self.buffers_by_age.back().copied()
            && index == self.current
        {
            self.buffers_by_age.pop_back();
            self.forget_buffer(id);
        }
        self.named_since = self.mark.named_since;
        self.current = 0;
    }
}

/// Shows no contents: the history is not part of the state, and may differ between two equal states.
impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("History").finish_non_exhaustive()
    }
}
