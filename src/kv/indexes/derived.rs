//! The contents of a node's indexes, which follow its keys a slice at a time.
//!
//! The table of collections notes every written key under an index's prefix as *stale*
//! (`table/watch.rs`). An update reads each stale key again, and corrects its indexes. A new index also
//! needs a *build*, which walks the keys that are older than the index. So an index equals the keys
//! whenever its build has ended and no key is stale.
//!
//! A flush, a swap of databases or a snapshot may replace the whole table. Then all indexes begin anew.
//!
//! A part of an index serves nobody. So when memory runs out, the largest build is *suspended*: it is
//! freed, and begins anew once there is room for all of it.

use super::IndexBudget;
use super::content::state_of;
use super::definitions::{Definitions, SavedIndex};
use crate::kv::collections::Collection;
use crate::kv::search::{Remains, SearchIndex};
use crate::kv::table::{Table, Watch};
use crate::kv::{KeyRecord, Store};
use crate::raft::Index;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::mem::{replace, take};
use std::rc::Rc;

/// The work of finding a key, besides what an index does with it.
const KEY_WORK: u64 = 300;
/// The work of taking a byte of a definition.
const DEFINITION_BYTE_WORK: u64 = 20;
/// Indexing a short key takes about as long as so many further bytes would.
const KEY_BACKLOG_BYTES: usize = 1024;
/// The memory of a stale key, roughly.
const STALE_KEY_BYTES: usize = 96;

#[derive(Default)]
pub(super) struct Derived {
    /// Whether `live` has the present definitions.
    pub is_current: bool,
    /// In the order of their names. The watch knows each by its place.
    live: Vec<LiveIndex>,
    watch: Rc<RefCell<Watch>>,
    /// The places of the indexes that are within the update of a key.
    busy: Vec<usize>,
    /// That key's tree. The key may be deleted meanwhile, and then the store has to free the tree.
    busy_tree: Option<Collection>,
    /// The places of the indexes whose builds have not ended.
    unbuilt: VecDeque<usize>,
    /// The places of the indexes that are suspended.
    suspended: Vec<usize>,
    remains: Vec<Remains>,
    /// The memory of `live` and `remains`.
    bytes: usize,
}

pub(super) struct LiveIndex {
    saved: SavedIndex,
    pub index: SearchIndex,
    /// In order, and none begins with another.
    pub prefixes: Vec<Vec<u8>>,
    build: Option<Build>,
}

struct Build {
    /// Keys with later revisions have become stale, so the build passes them.
    revision: Index,
    /// The lowest key that the build has not passed.
    next: Vec<u8>,
    passed_keys: usize,
    all_keys: usize,
    /// While it is suspended: the memory that it had taken for each key.
    key_bytes: Option<usize>,
}

/// The lowest key above all that have this prefix.
pub(super) fn end_of(prefix: &[u8]) -> Option<Vec<u8>> {
    let last = prefix.iter().rposition(|byte| *byte != u8::MAX)?;
    Some([&prefix[..last], &[prefix[last] + 1]].concat())
}

/// The records from `start` on that have one of these prefixes, in order.
pub(super) fn records_under<'a>(
    table: &'a Table,
    prefixes: &'a [Vec<u8>],
    start: &'a [u8],
) -> impl Iterator<Item = KeyRecord<'a>> {
    let passed = prefixes.partition_point(|it| **it < *start && !start.starts_with(it));
    prefixes[passed..].iter().flat_map(move |prefix| {
        let records = table.between(start.max(prefix), None);
        records.take_while(|record| record.key.starts_with(prefix))
    })
}

fn count_under(table: &Table, prefixes: &[Vec<u8>]) -> usize {
    prefixes.iter().map(|prefix| table.ranks(prefix, end_of(prefix).as_deref()).len()).sum()
}

impl LiveIndex {
    /// `None`: this version cannot read the definition.
    fn new(saved: &SavedIndex, table: &Table, revision: Index) -> Option<Self> {
        let definition = saved.parse().ok()?;
        let mut prefixes = definition.prefixes.clone();
        prefixes.sort_unstable();
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
        let all_keys = count_under(table, &prefixes);
        let build =
            Some(Build { revision, next: Vec::new(), passed_keys: 0, all_keys, key_bytes: None });
        let index = SearchIndex::new(Rc::new(definition));
        Some(LiveIndex { saved: saved.clone(), index, prefixes, build })
    }

    pub fn is_built(&self) -> bool {
        self.build.is_none()
    }

    /// What a suspended index would take for the present keys. `None` for other indexes.
    fn needed_bytes(&self, table: &Table) -> Option<usize> {
        let key_bytes = self.build.as_ref()?.key_bytes?;
        Some(key_bytes.saturating_mul(count_under(table, &self.prefixes) + 1))
    }

    /// The memory of the whole index and of one key, to judge by the built part, if there is one.
    fn estimated_bytes(&self) -> Option<(usize, usize)> {
        let build = self.build.as_ref().filter(|it| it.passed_keys > 0)?;
        let key_bytes = self.index.memory_bytes().div_ceil(build.passed_keys);
        Some((key_bytes.saturating_mul(build.all_keys), key_bytes))
    }

    /// From 0 to 1, which only a whole index reaches.
    pub fn built_share(&self) -> f64 {
        let share =
            |it: &Build| it.passed_keys as f64 / (it.all_keys.max(it.passed_keys) + 1) as f64;
        self.build.as_ref().map_or(1.0, share)
    }

    /// Goes on with the build. It may pause within a key.
    fn build_some(&mut self, table: &Table, work: &mut u64) {
        let Some(build) = &mut self.build else { return };
        let start = take(&mut build.next);
        for record in records_under(table, &self.prefixes, &start) {
            build.passed_keys += 1;
            *work = work.saturating_sub(KEY_WORK);
            if record.modified() <= build.revision {
                let state = state_of(record, self.index.definition().key_type);
                self.index.begin_update(record.key, state);
            }
            if !self.index.resume(work) || *work == 0 {
                build.next = [record.key, &[0]].concat();
                return;
            }
        }
        self.build = None;
    }
}

impl Derived {
    pub fn find(&self, name: &[u8]) -> Option<&LiveIndex> {
        let place = self.live.binary_search_by(|live| live.saved.name().cmp(name)).ok()?;
        Some(&self.live[place])
    }

    fn stale_keys(&self) -> usize {
        self.watch.borrow().stale_keys()
    }

    pub fn backlog_bytes(&self) -> usize {
        self.stale_keys() * KEY_BACKLOG_BYTES + self.watch.borrow().stale_bytes()
    }

    pub fn memory_bytes(&self) -> usize {
        self.bytes + self.stale_keys() * STALE_KEY_BYTES
    }

    pub fn is_unused(&self) -> bool {
        self.is_current && self.live.is_empty() && self.remains.is_empty()
    }

    fn follows(&self, store: &Store) -> bool {
        self.is_current && store.collections.has_watch(&self.watch)
    }

    /// Whether each index that is built equals the keys.
    pub fn is_fresh(&self, store: &Store) -> bool {
        self.follows(store)
            && self.stale_keys() == 0
            && self.busy.iter().all(|place| !self.live[*place].is_built())
    }

    fn is_freeing(&self) -> bool {
        !self.remains.is_empty()
    }

    pub fn has_work(&self, store: &Store, room_bytes: usize) -> bool {
        let has_build = match room_bytes {
            0 => self.largest_build().is_some(),
            _ => !self.unbuilt.is_empty() || self.suspended_within(store, room_bytes).is_some(),
        };
        !self.is_fresh(store) || !self.busy.is_empty() || self.is_freeing() || has_build
    }

    /// Its memory for each key, and its place.
    fn largest_build(&self) -> Option<(usize, usize)> {
        let estimate = |&place: &usize| Some((self.live[place].estimated_bytes()?, place));
        self.unbuilt.iter().filter_map(estimate).max().map(|((_, key_bytes), at)| (key_bytes, at))
    }

    /// The place of a suspended index that now fits. Other builds have the room first.
    fn suspended_within(&self, store: &Store, room_bytes: usize) -> Option<usize> {
        let fits =
            |place: &usize| self.live[*place].needed_bytes(&store.collections) < Some(room_bytes);
        self.suspended.iter().copied().find(fits).filter(|_| self.unbuilt.is_empty())
    }

    /// Frees it over the next turns.
    pub fn discard(&mut self, remains: Remains) {
        self.bytes += remains.memory_bytes();
        self.remains.push(remains);
    }

    fn discard_index(&mut self, live: LiveIndex) {
        self.discard(live.index.into_remains());
    }

    pub fn discard_all(&mut self, other: Derived) {
        other.live.into_iter().for_each(|live| self.discard_index(live));
        other.remains.into_iter().for_each(|remains| self.discard(remains));
    }

    pub fn update(
        &mut self,
        definitions: &Definitions,
        store: &mut Store,
        revision: Index,
        budget: IndexBudget,
    ) {
        if !self.follows(store) {
            self.follow(definitions, store, revision, budget.work);
        }
        if self.is_current {
            self.refresh(store, budget.work);
        }
        if self.is_current && budget.room_bytes > 0 {
            if let Some(place) = self.suspended_within(store, budget.room_bytes) {
                self.begin_anew(place, None, &store.collections, revision);
            }
            self.build(&store.collections, budget.work);
        } else if self.is_current
            && !self.is_freeing()
            && let Some((bytes, place)) = self.largest_build()
        {
            self.begin_anew(place, Some(bytes), &store.collections, revision);
        }
        self.free(budget.work);
    }

    /// Empties an index. With `key_bytes`, it is suspended.
    fn begin_anew(
        &mut self,
        place: usize,
        key_bytes: Option<usize>,
        table: &Table,
        revision: Index,
    ) {
        let empty = LiveIndex::new(&self.live[place].saved, table, revision);
        let mut empty = empty.expect("its definition was read before");
        empty.build.as_mut().expect("it is new").key_bytes = key_bytes;
        self.bytes -= self.live.iter().map(|live| live.index.memory_bytes()).sum::<usize>();
        let old = replace(&mut self.live[place], empty);
        self.discard_index(old);
        self.list_places();
    }

    /// Drops the indexes that have lost their definition or their table, and begins the missing ones.
    fn follow(&mut self, all: &Definitions, store: &mut Store, revision: Index, mut work: u64) {
        let has_table = store.collections.has_watch(&self.watch);
        if !has_table {
            self.watch = Rc::default();
            store.collections.set_watch(&self.watch);
        }
        let mut kept = BTreeMap::new();
        for live in take(&mut self.live) {
            self.bytes -= live.index.memory_bytes();
            match all.get(live.saved.name()).filter(|saved| has_table && **saved == live.saved) {
                Some(saved) => _ = kept.insert(saved.name(), live),
                None => self.discard_index(live),
            }
        }
        self.is_current = true;
        for saved in all.iter() {
            if let Some(live) = kept.remove(saved.name()) {
                self.live.push(live);
            } else if work == 0 {
                self.is_current = false;
            } else if let Some(live) = LiveIndex::new(saved, &store.collections, revision) {
                work = work.saturating_sub(saved.bytes() as u64 * DEFINITION_BYTE_WORK);
                self.live.push(live);
            }
        }
        self.list_places();
    }

    fn list_places(&mut self) {
        let mut watch = self.watch.borrow_mut();
        watch.forget_prefixes();
        self.busy.clear();
        self.unbuilt.clear();
        self.suspended.clear();
        for (place, live) in self.live.iter().enumerate() {
            self.bytes += live.index.memory_bytes();
            if live.build.as_ref().is_some_and(|build| build.key_bytes.is_some()) {
                self.suspended.push(place);
                continue;
            }
            live.prefixes.iter().for_each(|prefix| watch.add_prefix(prefix, place));
            self.busy.extend((!live.index.is_idle()).then_some(place));
            self.unbuilt.extend((!live.is_built()).then_some(place));
        }
    }

    /// Keeps the sum of the memory right while `change` works on an index.
    fn with_index<T>(&mut self, place: usize, change: impl FnOnce(&mut LiveIndex) -> T) -> T {
        let live = &mut self.live[place];
        self.bytes -= live.index.memory_bytes();
        let result = change(live);
        self.bytes += live.index.memory_bytes();
        result
    }

    /// Indexes stale keys anew.
    fn refresh(&mut self, store: &mut Store, mut work: u64) {
        let watch = Rc::clone(&self.watch);
        loop {
            while let Some(&place) = self.busy.last() {
                if work == 0 || !self.with_index(place, |live| live.index.resume(&mut work)) {
                    return;
                }
                self.busy.pop();
            }
            if let Some(tree) = self.busy_tree.take() {
                store.discard_collection(tree);
            }
            let mut watch = watch.borrow_mut();
            let Some(key) = (work > 0).then(|| watch.take_stale()).flatten() else { return };
            let record = store.collections.get(&key);
            self.busy_tree = record.and_then(|record| record.shared_collection()).cloned();
            for place in watch.followers_of(&key) {
                self.with_index(place, |LiveIndex { index, .. }| {
                    let key_type = index.definition().key_type;
                    index.begin_update(&key, record.and_then(|it| state_of(it, key_type)));
                });
                self.busy.push(place);
            }
            work = work.saturating_sub(KEY_WORK * self.busy.len().max(1) as u64);
        }
    }

    /// The indexes take turns, so that a small one does not wait for a large one.
    fn build(&mut self, table: &Table, mut work: u64) {
        for _ in 0..self.unbuilt.len() {
            let Some(place) = (work > 0).then(|| self.unbuilt.pop_front()).flatten() else {
                return;
            };
            self.with_index(place, |live| {
                if live.index.resume(&mut work) {
                    live.build_some(table, &mut work);
                }
            });
            self.busy.retain(|other| *other != place);
            self.busy.extend((!self.live[place].index.is_idle()).then_some(place));
            self.unbuilt.extend((!self.live[place].is_built()).then_some(place));
            work = work.saturating_sub(KEY_WORK);
        }
    }

    fn free(&mut self, mut work: u64) {
        while work > 0
            && let Some(mut remains) = self.remains.pop()
        {
            self.bytes -= remains.memory_bytes();
            if !remains.free(&mut work) {
                return self.discard(remains);
            }
        }
    }
}
