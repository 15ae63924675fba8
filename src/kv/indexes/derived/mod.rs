//! The contents of a node's indexes, which follow its keys a slice at a time.
//!
//! The table of collections notes every written key under an index's prefix as *stale*
//! (`table/watch.rs`). An update reads each stale key again, and corrects its indexes. A new index also
//! needs a build (`live.rs`). So an index equals the keys whenever its build has ended and no key is
//! stale. Only one index at a time is within a key, because reading a key may take much memory.
//!
//! A flush, a swap of databases or a snapshot may replace the whole table. Then all indexes begin anew.
//!
//! The leader admits only what the indexes can afford (`node/memory/indexes.rs`). If memory runs out
//! nevertheless, an index gives way and the node goes on: the largest build, or else the largest index.

mod forecast;
mod large_keys;
mod live;
mod machine;
mod ranges;
mod rate_table;
mod write_cost;

pub(super) use live::LiveIndex;
pub(super) use ranges::{end_of, records_under};

use super::IndexBudget;
use super::definitions::Definitions;
use crate::Store;
use crate::collections::Collection;
use crate::store::{Certainty, Reserve};
use crate::table::{Table, Watch};
use large_keys::LARGE_SCRATCH_BYTES;
use live::KEY_WORK;
use raftkv_raft::Index;
use raftkv_search::Remains;
use slab::Slab;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::mem::take;
use std::rc::Rc;
use write_cost::RateTables;

/// The work of taking a byte of a definition.
const DEFINITION_BYTE_WORK: u64 = 20;
/// The memory of a stale key, roughly.
const STALE_KEY_BYTES: usize = 96;
/// The work of all builds together before their forecasts count.
const SAMPLE_WORK: u64 = 4_000_000;
/// What the indexes may take beyond their room, so that a busy moment of the node costs no index.
const OVERDRAFT_BYTES: usize = 2 * LARGE_SCRATCH_BYTES;

#[derive(Default)]
pub(super) struct Derived {
    /// Whether `live` has the present definitions.
    pub is_current: bool,
    /// The watch knows each by its place.
    live: Slab<LiveIndex>,
    /// The places by name.
    places: BTreeMap<Vec<u8>, usize>,
    watch: Rc<RefCell<Watch>>,
    rates: RateTables,
    /// A key that was stale, and the places of the indexes that have yet to read it.
    unread: (Vec<u8>, Vec<usize>),
    /// The place of the index that is within a key.
    busy: Option<usize>,
    /// That key's tree. The key may be deleted meanwhile, and then the store has to free the tree.
    busy_tree: Option<Collection>,
    /// The places of the builds that go on, and of those that are suspended.
    unbuilt: VecDeque<usize>,
    suspended: Vec<usize>,
    remains: Vec<Remains>,
    sums: Sums,
    /// The memory beyond which an index gives way.
    bytes_max: usize,
}

/// The sums over all indexes.
#[derive(Default)]
struct Sums {
    /// With the remains.
    bytes: usize,
    owed_bytes: usize,
    /// The highest, and not the sum.
    scratch_bytes: usize,
    without_forecast: usize,
    first_attempts: usize,
    extrapolated: usize,
}

impl Sums {
    fn add(&mut self, live: &LiveIndex) {
        self.bytes += live.memory_bytes();
        self.owed_bytes += live.needs().kept_bytes;
        self.scratch_bytes = self.scratch_bytes.max(live.needs().scratch_bytes);
        self.without_forecast += usize::from(live.lacks_forecast());
        self.first_attempts += usize::from(live.is_in_first_attempt());
        self.extrapolated += usize::from(live.is_extrapolated());
    }

    fn subtract(&mut self, live: &LiveIndex) {
        self.bytes -= live.memory_bytes();
        self.owed_bytes -= live.needs().kept_bytes;
        self.without_forecast -= usize::from(live.lacks_forecast());
        self.first_attempts -= usize::from(live.is_in_first_attempt());
        self.extrapolated -= usize::from(live.is_extrapolated());
    }
}

impl Derived {
    pub fn find(&self, name: &[u8]) -> Option<&LiveIndex> {
        Some(&self.live[*self.places.get(name)?])
    }

    fn stale_keys(&self) -> usize {
        self.watch.borrow().stale_keys()
    }

    pub fn backlog_bytes(&self) -> usize {
        self.watch.borrow().backlog_bytes() + self.unread.1.len()
    }

    pub fn memory_bytes(&self) -> usize {
        let stale_keys = if self.live.is_empty() { 0 } else { self.stale_keys() };
        self.sums.bytes + stale_keys * STALE_KEY_BYTES
    }

    /// What the builds have yet to take, and what the largest key needs whenever it is read.
    fn reserve(&self) -> Reserve {
        let scratch_bytes = self.sums.scratch_bytes.saturating_sub(self.used_scratch_bytes());
        let certainty = match (self.sums.first_attempts, self.sums.extrapolated) {
            (0, _) => Certainty::Proven,
            (_, 0) => Certainty::Forecast,
            _ => Certainty::Extrapolated,
        };
        Reserve { bytes: self.sums.owed_bytes + scratch_bytes, certainty }
    }

    fn used_scratch_bytes(&self) -> usize {
        self.busy.map_or(0, |place| self.live[place].present_key_bytes())
    }

    pub fn is_unused(&self) -> bool {
        self.is_current && self.live.is_empty() && !self.is_freeing()
    }

    #[inline]
    fn follows(&self, store: &Store) -> bool {
        self.is_current && store.collections.has_watch(&self.watch)
    }

    #[inline]
    pub fn knows_sizes(&self, store: &Store) -> bool {
        self.follows(store) && self.sums.without_forecast == 0
    }

    /// Whether each index that is built equals the keys.
    pub fn is_fresh(&self, store: &Store) -> bool {
        self.follows(store)
            && self.stale_keys() == 0
            && self.unread.1.is_empty()
            && self.busy.is_none_or(|place| !self.live[place].is_built())
    }

    pub fn is_freeing(&self) -> bool {
        !self.remains.is_empty() || (self.busy.is_none() && self.busy_tree.is_some())
    }

    #[cfg(any(test, feature = "simulation"))]
    pub fn has_suspended(&self) -> bool {
        !self.suspended.is_empty()
    }

    pub fn has_builds(&self, room_bytes: usize) -> bool {
        !self.unbuilt.is_empty() || self.suspended_with_work(room_bytes).is_some()
    }

    pub fn has_work(&self, store: &Store, room_bytes: usize) -> bool {
        !self.is_fresh(store) || self.is_freeing() || self.has_builds(room_bytes)
    }

    /// Its position in `suspended`.
    fn suspended_with_work(&self, room_bytes: usize) -> Option<usize> {
        self.suspended.iter().position(|place| self.live[*place].may_reconsider(room_bytes))
    }

    /// Frees it over the next turns.
    pub fn discard(&mut self, remains: Remains) {
        self.sums.bytes += remains.memory_bytes();
        self.remains.push(remains);
    }

    pub fn discard_all(&mut self, other: Derived) {
        other.live.into_iter().for_each(|(_, live)| self.discard(live.index.into_remains()));
        other.remains.into_iter().for_each(|remains| self.discard(remains));
    }

    /// Follows the definitions, and indexes stale keys anew.
    pub fn update(
        &mut self,
        definitions: &Definitions,
        store: &mut Store,
        revision: Index,
        IndexBudget { mut work, room_bytes }: IndexBudget,
    ) {
        if !self.follows(store) {
            self.follow(definitions, store, revision, work);
        }
        self.set_room(room_bytes);
        while self.follows(store)
            && !self.is_fresh(store)
            && self.finish_key(store, revision, &mut work)
            && work > 0
        {
            self.begin_stale_key(&store.collections);
            work = work.saturating_sub(KEY_WORK);
        }
        store.set_reserve(self.reserve());
    }

    /// The names whose definitions are not those in `live`.
    fn changed_names(&self, all: &Definitions) -> Vec<Vec<u8>> {
        let (mut own, mut names) = (self.places.iter().peekable(), Vec::new());
        for saved in all.iter() {
            while let Some((name, _)) = own.next_if(|(name, _)| name[..] < *saved.name()) {
                names.push(name.clone());
            }
            let live = own.next_if(|(name, _)| name[..] == *saved.name());
            if live.is_none_or(|(_, place)| self.live[*place].saved != *saved) {
                names.push(saved.name().to_vec());
            }
        }
        names.extend(own.map(|(name, _)| name.clone()));
        names
    }

    /// Drops the indexes that have lost their definition or their table, and begins the missing ones.
    fn follow(&mut self, all: &Definitions, store: &mut Store, revision: Index, mut work: u64) {
        if !store.collections.has_watch(&self.watch) {
            let old = take(self);
            self.discard_all(old);
            store.collections.set_watch(&self.watch);
        }
        self.is_current = false;
        for name in self.changed_names(all) {
            if work == 0 {
                return;
            }
            self.remove(&name);
            if let Some(mut live) = all.get(&name).and_then(LiveIndex::new) {
                work = work.saturating_sub(live.saved.bytes() as u64 * DEFINITION_BYTE_WORK);
                let sample_work = SAMPLE_WORK / all.iter().len() as u64;
                live.begin_build(&store.collections, revision, sample_work);
                self.insert(name, live);
            }
        }
        self.is_current = true;
    }

    fn insert(&mut self, name: Vec<u8>, live: LiveIndex) {
        let place = self.live.vacant_key();
        live.prefixes.iter().for_each(|prefix| self.watch.borrow_mut().add_prefix(prefix, place));
        self.rates.count(&live, usize::saturating_add);
        self.sums.add(&live);
        self.live.insert(live);
        self.places.insert(name, place);
        self.unbuilt.push_back(place);
    }

    fn remove(&mut self, name: &[u8]) {
        let Some(place) = self.places.remove(name) else { return };
        let live = self.live.remove(place);
        live.prefixes
            .iter()
            .for_each(|prefix| self.watch.borrow_mut().remove_prefix(prefix, place));
        self.rates.count(&live, usize::saturating_sub);
        self.sums.subtract(&live);
        self.note_lower_scratch(live.needs().scratch_bytes);
        self.unlist(place);
        self.discard(live.index.into_remains());
    }

    fn unlist(&mut self, place: usize) {
        self.busy.take_if(|busy| *busy == place);
        self.unread.1.retain(|other| *other != place);
        self.unbuilt.retain(|other| *other != place);
        self.suspended.retain(|other| *other != place);
    }

    /// An index no longer needs so much for its largest key.
    fn note_lower_scratch(&mut self, former_bytes: usize) {
        if former_bytes > 0 && former_bytes == self.sums.scratch_bytes {
            let needs = self.live.iter().map(|(_, live)| live.needs().scratch_bytes);
            self.sums.scratch_bytes = needs.max().unwrap_or(0);
        }
    }

    /// Keeps the sums right while `change` works on an index.
    fn with_index<T>(&mut self, place: usize, change: impl FnOnce(&mut LiveIndex) -> T) -> T {
        let live = &mut self.live[place];
        let scratch_bytes = live.needs().scratch_bytes;
        self.sums.subtract(live);
        let result = change(live);
        self.sums.add(live);
        if live.needs().scratch_bytes < scratch_bytes {
            self.note_lower_scratch(scratch_bytes);
        }
        result
    }

    /// A large key counts with memory that it has not touched yet, and that no measurement shows. So it
    /// keeps the room with which it began.
    fn set_room(&mut self, room_bytes: usize) {
        let bytes_max = (self.sums.bytes + OVERDRAFT_BYTES).saturating_add(room_bytes);
        if self.used_scratch_bytes() < LARGE_SCRATCH_BYTES {
            self.bytes_max = if room_bytes > 0 || self.bytes_max == 0 {
                bytes_max
            } else {
                bytes_max.min(self.bytes_max)
            };
        }
    }

    /// Goes on within the present key. Returns whether another may begin.
    fn finish_key(&mut self, store: &mut Store, revision: Index, work: &mut u64) -> bool {
        if self.sums.bytes > self.bytes_max {
            self.give_way(store, revision, work);
            return false;
        }
        if let Some(place) = self.busy
            && (*work == 0 || !self.with_index(place, |live| live.resume(work)))
        {
            return false;
        }
        self.busy = None;
        self.free_tree(store);
        true
    }

    fn begin_stale_key(&mut self, table: &Table) {
        let (mut key, mut places) = take(&mut self.unread);
        if places.is_empty() {
            let mut watch = self.watch.borrow_mut();
            let Some(stale) = watch.take_stale() else { return };
            places.extend(watch.followers_of(&stale));
            key = stale.to_vec();
        }
        if let Some(place) = places.pop() {
            self.busy_tree = self.with_index(place, |live| live.begin_update(&key, table));
            self.busy = (!self.live[place].index.is_idle()).then_some(place);
        }
        self.unread = (key, places);
    }

    /// Memory has run out. What is being freed may be enough.
    #[cold]
    fn give_way(&mut self, store: &mut Store, revision: Index, work: &mut u64) {
        let former_bytes = self.sums.bytes;
        self.free(store, work);
        if self.is_freeing() || self.sums.bytes < former_bytes {
            return;
        }
        let active = self.live.iter().filter(|(_, live)| !live.is_suspended());
        let largest = active.max_by_key(|(_, live)| (!live.is_built(), live.memory_bytes()));
        let Some((place, _)) = largest else { return self.bytes_max = self.sums.bytes };
        self.unlist(place);
        let remains = match self.with_index(place, LiveIndex::suspend) {
            Some(remains) => {
                self.suspended.push(place);
                remains
            }
            // Only a build shows how much the index needs.
            None => {
                self.unbuilt.push_back(place);
                self.with_index(place, |live| {
                    live.begin_build(&store.collections, revision, 0);
                    live.take_contents()
                })
            }
        };
        self.discard(remains);
    }

    /// The builds take turns, so that a small one does not wait for a large one. They have the room
    /// before those that are suspended.
    pub fn build(&mut self, store: &mut Store, revision: Index, budget: IndexBudget) {
        let IndexBudget { mut work, room_bytes } = budget;
        if !self.follows(store) {
            return;
        }
        if self.unbuilt.is_empty() {
            return self.reconsider(&store.collections, revision, budget);
        }
        if room_bytes == 0 {
            return self.give_way(store, revision, &mut work);
        }
        self.set_room(room_bytes);
        let share = (work / self.unbuilt.len() as u64).max(1);
        while self.finish_key(store, revision, &mut work)
            && work > 0
            && let Some(place) = self.unbuilt.pop_front()
        {
            let room_bytes = self.bytes_max.saturating_sub(self.sums.bytes);
            let (given, mut left) = (share.min(work), share.min(work));
            self.busy_tree = self.with_index(place, |live| {
                live.build_some(&store.collections, room_bytes, &mut left)
            });
            self.busy = (!self.live[place].index.is_idle()).then_some(place);
            self.unbuilt.extend((!self.live[place].is_built()).then_some(place));
            work = work.saturating_sub(given - left + KEY_WORK);
        }
    }

    fn reconsider(&mut self, table: &Table, revision: Index, budget: IndexBudget) {
        let IndexBudget { mut work, room_bytes } = budget;
        let Some(position) = self.suspended_with_work(room_bytes) else { return };
        let place = self.suspended.remove(position);
        self.with_index(place, |live| live.reconsider(table, revision, room_bytes, &mut work));
        match self.live[place].is_suspended() {
            true => self.suspended.push(place),
            false => self.unbuilt.push_back(place),
        }
    }

    fn free_tree(&mut self, store: &mut Store) {
        if let Some(tree) = self.busy_tree.take_if(|_| self.busy.is_none()) {
            store.discard_collection(tree);
        }
    }

    pub fn free(&mut self, store: &mut Store, work: &mut u64) {
        self.free_tree(store);
        while *work > 0
            && let Some(mut remains) = self.remains.pop()
        {
            self.sums.bytes -= remains.memory_bytes();
            if !remains.free(work) {
                return self.discard(remains);
            }
        }
    }
}
