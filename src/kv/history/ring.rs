//! A bounded ring of changes, copied into pages. So recording a change in the short history allocates
//! nothing. And forgetting the oldest ones does not read them, which would be slow as they are no longer
//! in the cache. The long history gives that up for its index, and for sharing values with the store.

use super::collections::{CollectionChange, CollectionChanges, CollectionEffect};
use super::index::KeyIndex;
use super::page::{Address, ChangeId, HistoryPage, KeptAt, SharedAt};
use super::record::{Effect, KeptChange, LONG_SHARED_BYTES_MIN, SHARED_BYTES_MIN};
use super::retention::{BYTES_PER_ETCD_WRITE, HISTORY_BYTES_MAX, HistoryLimits, Hold, Retention};
use crate::Value;
use crate::store::evacuation::Evacuation;
use raftkv_raft::Index;
use std::cell::Cell;
use std::collections::VecDeque;
use std::fmt;

/// Changes are forgotten in pages of this size, in bytes. A longer change has a page of its own.
const PAGE_BYTES: usize = 16 * 1024;

/// The most bytes of long values per page. With more, a new page begins. So they too are
/// forgotten in small parts.
const PAGE_VALUE_BYTES: usize = 256 * 1024;

/// What a turn does for the history besides recording: pages that it forgets, and keys that it adds to
/// an index that is behind or frees of one that was replaced. Each takes a few milliseconds.
const FORGOTTEN_PAGES_PER_TURN: usize = 64;
const INDEXED_PER_TURN: usize = 8 * 1024;

pub struct History {
    pages: VecDeque<HistoryPage>,
    /// The number of the oldest page.
    oldest_page: i64,
    /// The memory of the last forgotten page, for the next one.
    spare: Vec<u8>,
    /// The memory of all pages and values.
    bytes: usize,
    pub(super) retention: Retention,
    /// Recording forgets old changes to stay below this many bytes. It is above the limit while the
    /// history shrinks, which takes several turns.
    ceiling: usize,
    /// The history is complete from this index on.
    first: Index,
    /// No keys were removed without their names from this index on.
    named_since: Index,
    /// The changes of this index have come in a snapshot, without the values that they replaced.
    pub(crate) without_old_values: Option<Index>,
    /// The next change of the entry that is being applied. Index 0: none, and nothing is recorded.
    current: ChangeId,
    /// That entry goes on in a later turn.
    is_unfinished: bool,
    /// Where the changes of the current entry begin.
    mark: Mark,
    pub(super) index: KeyIndex,
    /// The index has the changes before this address.
    pub(super) indexed: Address,
    /// A reader has searched much of a short history, which has no index of its own accord.
    pub(super) index_is_wanted: Cell<bool>,
    collections: CollectionChanges,
    /// Bytes of long values since the last page began.
    page_value_bytes: usize,
    /// The newest place that [`History::replace_shared`] may overwrite. No other change may rely on it,
    /// or on those before it.
    replaceable: Option<SharedAt>,
    /// The ropes that flushes have removed in this turn and in the one before: the last page that may
    /// hold them, and their bytes. They count only then, so that streams can send that page first.
    flushed_ropes: [(i64, usize); 2],
    /// Histories that this one has replaced, until their memory is freed.
    replaced: Vec<History>,
}

impl Default for History {
    fn default() -> Self {
        History {
            pages: VecDeque::new(),
            oldest_page: 0,
            spare: Vec::new(),
            bytes: 0,
            retention: Retention::default(),
            ceiling: HISTORY_BYTES_MAX,
            first: 0,
            named_since: 0,
            without_old_values: None,
            current: ChangeId::default(),
            is_unfinished: false,
            mark: Mark::default(),
            index: KeyIndex::default(),
            indexed: Address::default(),
            index_is_wanted: Cell::new(false),
            collections: CollectionChanges::default(),
            page_value_bytes: 0,
            replaceable: None,
            flushed_ropes: [(0, 0); 2],
            replaced: Vec::new(),
        }
    }
}

#[derive(Default)]
struct Mark {
    address: Address,
    shared: usize,
    shared_bytes: usize,
    borrowed_bytes: usize,
    named_since: Index,
    /// No change is newer.
    newest: Index,
}

// Reading.

impl History {
    /// The history is complete from this index on.
    pub fn first(&self) -> Index {
        self.first
    }

    /// The first index that is complete, with the changes of collections.
    pub fn first_with_collections(&self) -> Index {
        self.first.max(self.collections.first)
    }

    /// The changes of collections in the finished entries from this index on.
    pub fn collection_changes(
        &self,
        from: Index,
    ) -> impl Iterator<Item = &CollectionChange> + Clone {
        let unfinished = self.unfinished();
        self.collections.since(from).take_while(move |change| Some(change.index) != unfinished)
    }

    /// The same for those who must know each key that was removed.
    pub(crate) fn first_named(&self) -> Index {
        self.first.max(self.named_since)
    }

    /// Memory of what is kept, in bytes. The store shares some of it.
    pub fn bytes(&self) -> usize {
        self.bytes + self.index.bytes()
    }

    /// Whether etcd's API is in use.
    pub fn is_long(&self) -> bool {
        self.retention.etcd_write.is_some()
    }

    pub fn limits(&self) -> HistoryLimits {
        self.retention.limits
    }

    /// The newest index with changes, as far as they are there.
    pub(crate) fn newest(&self) -> Index {
        self.pages.back().map_or(0, |page| page.last)
    }

    /// The entry that is partly applied. Nobody may see its changes yet.
    pub(crate) fn unfinished(&self) -> Option<Index> {
        self.is_unfinished.then_some(self.current.index)
    }

    /// Protects the changes of this index and later ones.
    pub(crate) fn hold(&self, from: Index) -> Hold {
        self.retention.hold(from)
    }

    pub(super) fn page(&self, number: i64) -> Option<&HistoryPage> {
        self.pages.get(usize::try_from(number - self.oldest_page).ok()?)
    }

    /// The address after the newest change.
    pub(super) fn end(&self) -> Address {
        let page = self.oldest_page + self.pages.len() as i64;
        let in_last = |last: &HistoryPage| Address { page: page - 1, offset: last.bytes.len() };
        self.pages.back().map_or(Address { page, offset: 0 }, in_last)
    }

    pub(super) fn change_at(&self, at: Address) -> (Index, KeptChange<'_>) {
        let page = self.page(at.page).expect("the index names no forgotten page");
        let (index, change, _) = page.change_at(at.offset);
        (index, change)
    }

    /// The changes from this address on. `id` is that of the first one, if the caller needs the ids.
    pub(super) fn changes_from(
        &self,
        at: Address,
        id: ChangeId,
    ) -> impl Iterator<Item = KeptAt<'_>> {
        let later = (at.page + 1..).map_while(|number| Some(self.page(number)?.all(number)));
        self.page(at.page)
            .into_iter()
            .flat_map(move |page| page.changes(at, id))
            .chain(later.flatten())
    }

    /// This change and later ones that are there.
    pub(crate) fn changes_at(&self, from: ChangeId) -> impl Iterator<Item = KeptAt<'_>> {
        let at = self.pages.partition_point(|page| page.first <= from).saturating_sub(1);
        let at = at + usize::from(self.pages.get(at).is_some_and(|page| page.last < from.index));
        let first = self.pages.get(at).map_or(from, |page| page.first);
        let address = Address { page: self.oldest_page + at as i64, offset: 0 };
        self.changes_from(address, first).skip_while(move |it| it.id() < from)
    }

    /// The changes of this index and later ones that are there.
    pub(crate) fn since(&self, from: Index) -> impl Iterator<Item = KeptAt<'_>> {
        self.changes_at(ChangeId::first_of(from))
    }
}

// Recording.

impl History {
    /// Begins anew. No key has changed since the entry at `newest`.
    pub(crate) fn start_after(&mut self, newest: Index) {
        let old = std::mem::replace(self, History { first: newest + 1, ..History::default() });
        self.succeed(old);
    }

    /// This history has replaced `old`, and takes over its limits and its readers.
    pub(crate) fn succeed(&mut self, mut old: History) {
        self.retention.inherit(&old.retention);
        // A watch may have sent a part of those events with their old values. The rest would not fit.
        let was_reached = |index: &Index| old.newest() >= *index || old.first > *index;
        if let Some(index) = self.without_old_values.filter(was_reached) {
            self.named_since = self.named_since.max(index + 1);
        }
        self.ceiling = self.retention.bytes_max().max(self.bytes());
        self.replaced.append(&mut old.replaced);
        if !old.pages.is_empty() {
            self.replaced.push(old);
        }
    }

    /// The next changes belong to the entry at `index`.
    pub(crate) fn begin(&mut self, index: Index) {
        self.current = ChangeId::first_of(index);
        let last = self.pages.back();
        self.mark = Mark {
            address: self.end(),
            shared: last.map_or(0, |last| last.shared.len()),
            shared_bytes: last.map_or(0, |last| last.shared_bytes),
            borrowed_bytes: last.map_or(0, |last| last.borrowed_bytes),
            named_since: self.named_since,
            newest: self.newest().max(self.first.saturating_sub(1)),
        };
    }

    /// The current entry has come through etcd's API.
    pub(crate) fn note_etcd_write(&mut self) {
        self.retention.etcd_write = Some(self.current.index);
        self.raise_limit(BYTES_PER_ETCD_WRITE);
    }

    /// Lets the long history take so much more, up to its configured limit.
    pub(crate) fn raise_limit(&mut self, bytes: usize) {
        self.retention.earned_bytes = self.retention.earned_bytes.saturating_add(bytes);
        self.ceiling = self.ceiling.max(self.retention.bytes_max());
    }

    #[inline]
    pub(crate) fn may_raise_limit(&self) -> bool {
        self.is_long() && self.retention.earned_bytes < self.retention.limits.long
    }

    /// Whether the current entry goes on in a later turn. Until it is finished, all its changes are
    /// kept, and streams do not see them.
    pub(crate) fn set_unfinished(&mut self, is_unfinished: bool) {
        self.is_unfinished = is_unfinished;
    }

    /// The store and the history share a value of at least this many bytes.
    pub(crate) fn shared_bytes_min(&self) -> usize {
        if self.is_long() { LONG_SHARED_BYTES_MIN } else { SHARED_BYTES_MIN }
    }

    /// Whether changes of the current entry are kept. They are not while a snapshot is loaded, or if the
    /// entry has too many.
    fn is_recording(&self) -> bool {
        self.current.index != 0 && self.first <= self.current.index
    }

    pub(crate) fn record(&mut self, change: KeptChange<'_>) {
        if !self.is_recording() {
            return;
        }
        let (bytes_before, is_long) = (self.bytes(), self.is_long());
        let (shared_bytes, borrowed_bytes) = match is_long {
            true => change.owned_and_borrowed_bytes(),
            false => (change.shared_bytes(), 0),
        };
        let shared_bytes = shared_bytes + change.rope_bytes();
        // A snapshot writes a page of the long history at once, with each old value in full.
        let saved_bytes =
            change.before.and_then(|it| it.value.rope()).filter(|_| is_long).map_or(0, Value::len);
        self.make_room(change.record_bytes(), shared_bytes + saved_bytes);
        let page = self.pages.back_mut().expect("there is room for it");
        change.encode(self.current.index, &mut page.bytes, &mut page.shared);
        page.last = self.current.index;
        page.shared_bytes += shared_bytes;
        page.borrowed_bytes += borrowed_bytes;
        self.current = self.current.next();
        self.bytes += shared_bytes;
        self.page_value_bytes += shared_bytes + saved_bytes;
        if let Effect::Flushed = change.effect {
            self.note_flush();
        }
        if is_long || self.index_is_wanted.get() {
            // One more than was added, so that an index that is behind catches up.
            self.index_some(2);
        }
        self.retention.burst_bytes += self.bytes() - bytes_before;
        if is_long && self.retention.etcd_write == Some(self.current.index) {
            self.raise_limit(self.bytes() - bytes_before);
        }
        self.forget_oldest();
    }

    /// The place of the long value that the newest change has set, if that change is kept.
    pub(crate) fn newest_shared(&mut self) -> Option<SharedAt> {
        let slot =
            self.pages.back().filter(|_| self.is_recording())?.shared.len().checked_sub(1)?;
        self.replaceable = Some(SharedAt { page: self.end().page, slot });
        self.replaceable
    }

    /// Puts another value of the same length there, unless the page is forgotten.
    pub(crate) fn replace_shared(&mut self, at: SharedAt, value: &Value) {
        let page = usize::try_from(at.page - self.oldest_page).ok();
        if let Some(page) = page.and_then(|page| self.pages.get_mut(page)) {
            page.shared[at.slot] = value.clone();
        }
    }

    pub(crate) fn record_collection(&mut self, effect: CollectionEffect, key: &[u8]) {
        if self.is_recording() {
            let ChangeId { index, nth: after } = self.current;
            let change = CollectionChange { index, after, effect, key: key.into() };
            self.collections.record(change, self.retention.limits.short);
        }
    }

    /// Collections may have changed up to this index, and nobody remembers which.
    pub(crate) fn lack_collections_upto(&mut self, index: Index) {
        self.collections.first = index + 1;
    }

    /// The store is emptied, so only the history holds the values that it has borrowed.
    fn note_flush(&mut self) {
        // Streams go on. Readers of etcd's events cannot.
        self.named_since = self.current.index + 1;
        let with_borrowed = self.pages.iter_mut().filter(|page| page.borrowed_bytes > 0);
        for page in with_borrowed {
            let bytes = std::mem::take(&mut page.borrowed_bytes);
            page.shared_bytes += bytes;
            self.bytes += bytes;
            self.ceiling = self.ceiling.saturating_add(bytes);
        }
        self.mark.shared_bytes += std::mem::take(&mut self.mark.borrowed_bytes);
    }

    /// Counts blocks of ropes that leave the store, and that the changes so far may keep alive.
    pub(crate) fn count_retained(&mut self, bytes: usize) {
        if let Some(page) = self.pages.back_mut() {
            page.shared_bytes += bytes;
            self.bytes += bytes;
            self.page_value_bytes += bytes;
            self.retention.burst_bytes += bytes;
        }
    }

    /// The next change is a flush of ropes with so many bytes.
    pub(crate) fn flush_ropes(&mut self, bytes: usize) {
        if bytes > 0 {
            self.flushed_ropes[0] = (self.end().page, self.flushed_ropes[0].1 + bytes);
            self.page_value_bytes += PAGE_VALUE_BYTES + 1;
        }
    }

    fn count_flushed_ropes(&mut self) {
        self.flushed_ropes.swap(0, 1);
        let (number, bytes) = std::mem::take(&mut self.flushed_ropes[0]);
        if let Some(page) =
            usize::try_from(number - self.oldest_page).ok().and_then(|at| self.pages.get_mut(at))
        {
            page.shared_bytes += bytes;
            self.bytes += bytes;
        }
    }

    /// An append has made the rope `new` of `old`. A change names only the first bytes of its value, so
    /// those in the last page can do with the new version. A run of appends then keeps no old one.
    pub(crate) fn lengthen(&mut self, old: &Value, new: &Value) {
        let first =
            self.replaceable.filter(|at| at.page == self.end().page).map_or(0, |at| at.slot + 1);
        let mut shared =
            self.pages.back_mut().into_iter().flat_map(|page| page.shared.iter_mut().skip(first));
        match shared.rfind(|value| value.is_same_rope(old)) {
            Some(value) => *value = new.clone(),
            None if old.is_rope() => self.count_retained(old.bytes_beside(new)),
            None => {}
        }
    }

    /// Makes sure that the last page has space for `bytes` more, and for long values of this length.
    fn make_room(&mut self, bytes: usize, shared_bytes: usize) {
        let has_room = |page: &HistoryPage| page.bytes.capacity() - page.bytes.len() >= bytes;
        let has_long_values = self.page_value_bytes + shared_bytes > PAGE_VALUE_BYTES;
        if self.pages.back().is_some_and(has_room) && !has_long_values {
            return;
        }
        self.page_value_bytes = 0;
        let spare = std::mem::take(&mut self.spare);
        let mut page = HistoryPage { bytes: spare, first: self.current, ..HistoryPage::default() };
        page.bytes.reserve_exact(bytes.max(PAGE_BYTES));
        self.bytes += page.bytes.capacity();
        self.pages.push_back(page);
    }

    /// Adds up to this many changes to the index.
    fn index_some(&mut self, mut changes: usize) {
        while changes > 0 && self.indexed < self.end() {
            let Address { page: number, offset } = self.indexed;
            let page = &self.pages[(number - self.oldest_page) as usize];
            if offset == page.bytes.len() {
                self.indexed = Address { page: number + 1, offset: 0 };
                continue;
            }
            let (_, change, end) = page.change_at(offset);
            self.index.add(change.key, self.indexed);
            self.indexed.offset = end;
            changes -= 1;
        }
    }

    /// The current entry is undone. Forgets its changes, and does not record those that undo it.
    pub(crate) fn take_back(&mut self) {
        self.collections.take_back(self.current.index);
        while self.take_back_page().is_some() {}
        self.unindex_last_page();
        if let Some(page) = self.pages.back_mut() {
            page.bytes.truncate(self.mark.address.offset);
            page.shared.truncate(self.mark.shared);
            self.bytes -= page.shared_bytes - self.mark.shared_bytes;
            (page.shared_bytes, page.last) = (self.mark.shared_bytes, self.mark.newest);
            page.borrowed_bytes = self.mark.borrowed_bytes;
        }
        self.indexed = self.indexed.min(self.end());
        self.named_since = self.mark.named_since;
        self.first = self.first.min(self.mark.newest + 1);
        (self.current, self.is_unfinished) = (ChangeId::default(), false);
    }

    /// A part of [`History::take_back`]: drops the last page if the current entry has begun it. Returns
    /// how many changes it had.
    pub(crate) fn take_back_page(&mut self) -> Option<usize> {
        let number = Some(self.end().page).filter(|last| *last > self.mark.address.page)?;
        self.unindex_last_page();
        let page = self.pages.pop_back()?;
        self.bytes -= page.counted_bytes();
        self.indexed = self.indexed.min(self.end());
        Some(page.all(number).count())
    }

    /// Removes the current entry's changes in the last page from the index.
    fn unindex_last_page(&mut self) {
        let Some(page) = self.pages.back() else { return };
        let indexed = self.mark.address..self.indexed;
        let undone = page.all(self.end().page).filter(|it| indexed.contains(&it.address));
        for kept in undone.collect::<Vec<_>>().into_iter().rev() {
            self.index.remove(kept.change.key, kept.address);
        }
    }

    /// Adds a page of a snapshot, which is older than all others.
    pub(super) fn load_page(&mut self, page: HistoryPage) {
        self.oldest_page -= 1;
        for kept in page.all(self.oldest_page).collect::<Vec<_>>().into_iter().rev() {
            self.index.add(kept.change.key, kept.address);
        }
        self.bytes += page.counted_bytes();
        self.pages.push_front(page);
        self.indexed = self.end();
    }

    /// The pages of a snapshot are loaded, and are complete from `first` on.
    pub(super) fn loaded(&mut self, first: Index, etcd_write: Index) {
        self.first = first;
        self.retention.etcd_write = Some(etcd_write);
        self.retention.earned_bytes = self.bytes();
        self.ceiling = self.retention.bytes_max().max(self.bytes());
    }
}

// Forgetting.

impl History {
    pub(crate) fn limit(&mut self, limits: HistoryLimits) {
        self.retention.limits = limits;
        self.ceiling = self.retention.bytes_max();
        self.forget_oldest();
    }

    /// The oldest index whose changes a reader or the current entry still needs.
    fn needed_from(&self) -> Index {
        let held = self.retention.held_from(self.first);
        held.into_iter().chain(self.unfinished()).min().unwrap_or(Index::MAX)
    }

    /// Whether the oldest page has to go for the history to fit into `bytes_max`.
    fn exceeds(&self, bytes_max: usize) -> bool {
        self.bytes() > bytes_max && self.pages.len() != 1
    }

    /// Frees memory for what was just recorded.
    pub(crate) fn forget_oldest(&mut self) {
        if self.bytes() <= self.ceiling {
            return;
        }
        let needed_from = self.needed_from();
        while self.exceeds(self.ceiling)
            && self.pages.front().is_some_and(|page| page.last < needed_from)
        {
            self.forget_page();
        }
        if self.current.index != 0 && !self.is_recording() {
            // A part of an entry's changes is of no use.
            self.forget_some(0);
        }
    }

    /// Forgets the changes of this index and earlier ones, as soon as no reader holds them.
    pub(crate) fn forget_upto(&mut self, index: Index) {
        self.retention.expired = self.retention.expired.max(index);
        self.forget_some(0);
    }

    /// The changes of this index and earlier ones stay only as far as the short history has space.
    pub(crate) fn shorten_upto(&mut self, index: Index) {
        self.retention.aged = index;
    }

    /// Ends a turn. Clients have given up the revisions before `compacted`, and the store has
    /// `data_bytes`.
    pub(crate) fn maintain(&mut self, compacted: Index, data_bytes: usize) {
        self.retention.data_bytes = data_bytes;
        self.count_flushed_ropes();
        if !self.is_unfinished && self.retention.burst_bytes > 0 {
            self.retention.end_burst(self.first, self.newest());
        }
        self.forget_some(compacted);
        if self.retention.etcd_write.is_some_and(|index| index < self.first) {
            self.retention.etcd_write = None;
            self.retention.earned_bytes = 0;
            self.index_is_wanted.set(false);
        }
        self.ceiling = self.retention.bytes_max().max(self.bytes());
        if self.is_long() || self.index_is_wanted.get() {
            self.index_some(INDEXED_PER_TURN);
        }
        if let Some(old) = self.replaced.last_mut() {
            old.pages.truncate(old.pages.len().saturating_sub(FORGOTTEN_PAGES_PER_TURN));
            if old.index.drop_some(INDEXED_PER_TURN) && old.pages.is_empty() {
                self.replaced.pop();
            }
        }
    }

    /// A few old values would keep many sparse pages of the heap. Goes on from the page with the number
    /// `next`, and returns whether it has passed all.
    pub(crate) fn evacuate(&mut self, next: &mut Option<i64>, evacuation: &mut Evacuation) -> bool {
        let first = next.take().map_or(self.oldest_page, |next| next.max(self.oldest_page));
        for (number, page) in
            (first..).zip(self.pages.iter_mut().skip((first - self.oldest_page) as usize))
        {
            if evacuation.is_paused() {
                *next = Some(number);
                return false;
            }
            evacuation.vec(&mut page.bytes);
            for value in &mut page.shared {
                // A page that borrows nothing counts each value as if it were a copy already.
                if page.borrowed_bytes == 0 {
                    value.evacuate_copy(evacuation)
                } else {
                    value.evacuate(evacuation)
                }
            }
        }
        true
    }

    /// Forgets a turn's share of the pages that have to go.
    fn forget_some(&mut self, compacted: Index) {
        let Retention { limits, expired, aged, .. } = self.retention;
        if expired >= self.first {
            self.first = self.first.max(self.needed_from().min(expired + 1));
        }
        let bytes_max = self.retention.bytes_max();
        for _ in 0..FORGOTTEN_PAGES_PER_TURN {
            let Some(last) = self.pages.front().map(|page| page.last) else { return };
            let needed_from = self.needed_from();
            let has_to_go = if last < self.first {
                true
            } else if last >= needed_from {
                let allowed = bytes_max.saturating_add(self.retention.allowance(needed_from));
                self.exceeds(allowed) && self.unfinished() != Some(last)
            } else {
                // Streams of changes know nothing of compaction, and keep what they have without it.
                self.exceeds(bytes_max)
                    || last < compacted && self.exceeds(limits.short.min(HISTORY_BYTES_MAX))
                    || last <= aged && self.exceeds(limits.short)
            };
            if !has_to_go {
                return;
            }
            self.forget_page();
        }
    }

    /// Forgets the oldest page.
    fn forget_page(&mut self) {
        let Some(mut page) = self.pages.pop_front() else { return };
        let number = self.oldest_page;
        if self.indexed > (Address { page: number, offset: 0 }) {
            for kept in page.all(number).take_while(|it| it.address < self.indexed) {
                self.index.remove(kept.change.key, kept.address);
            }
        }
        self.oldest_page += 1;
        self.indexed = self.indexed.max(Address { page: self.oldest_page, offset: 0 });
        self.first = self.first.max(page.last + 1);
        self.bytes -= page.counted_bytes();
        if page.bytes.capacity() == PAGE_BYTES {
            page.bytes.clear();
            self.spare = page.bytes;
        }
    }
}

/// Shows no contents: the history is not part of the state, and may differ between two equal states.
impl fmt::Debug for History {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("History").finish_non_exhaustive()
    }
}
