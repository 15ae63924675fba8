//! The keys that a script sees. It reads a key in the applied state, unless that is out of date. A store
//! of its own adopts the other keys from the unapplied entries, and the keys of its writes. That copies
//! little, because long values and large collections are shared until somebody changes them.

use super::Unapplied;
use super::census::Census;
use super::clock::Clock;
use super::places::Places;
use raftkv_kv::ScriptGrowth;
use raftkv_kv::collections::Type;
use raftkv_kv::entry::op::Op;
use raftkv_kv::redis::{Db, Keyspace, Sees, WOULD_WRITE};
use raftkv_kv::{
    Budget, Failure, Found, Held, ITEM_BYTES, Item, Key, Range, ReadOp, Stay, Store, Value,
    WrittenKey, merged,
};
use raftkv_raft::Index;
use std::cell::{OnceCell, RefCell, RefMut};
use std::collections::BTreeMap;
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

/// No log gets so far.
pub(super) const SCRATCH_INDEX: Index = 1 << 62;
/// A shorter copy of a value is not worth releasing.
const RELEASED_BYTES_MIN: usize = 16;
/// When so many keys are put back or taken out, the node's pulse goes on.
const KEYS_PER_PULSE: usize = 1024;
/// So many keys are found faster in a list than in a map.
const FEW_KEYS: usize = 16;
/// Beyond so many keys, memory matters more than a second lookup.
const MANY_KEYS: usize = 1024;

/// The scratch keeps so many copies of keys that were only read.
const KEPT_COPIES: usize = 256;

/// The steps of a search between two looks at the clock.
const STEPS_PER_LOOK: usize = 64 * 1024;

const NOT_READ: &str = "ERR the key was not read yet; the script runs again";
const NO_SEARCH: &str = "ERR a script cannot search for keys under this leader; nothing was done";

/// Where the items of the keys are.
#[derive(Debug, Clone, Copy)]
pub enum KnownKeys<'a> {
    /// The state of this node, and what will change soon.
    All { store: &'a Store, unapplied: Option<&'a Unapplied> },
    /// Only these strings of database 0 are known. A script that uses other keys ends with
    /// [`super::Ran::Needs`].
    Only(&'a BTreeMap<Rc<[u8]>, Option<Item>>),
}

/// A key that was used.
#[derive(Debug)]
pub struct Seen {
    pub db: Db,
    pub key: Key,
    /// The index of its last change before the script; 0 if it did not exist.
    pub version: Index,
    /// An entry that is not applied yet has written it.
    pub is_unapplied: bool,
    /// It or one of its fields had reached its expiry time, so this run does not count.
    pub is_due: bool,
    /// The whole key had, so its removal leaves nothing.
    pub has_expired: bool,
    /// What it took in the store before the script, in bytes. 0 until it is adopted.
    stored_bytes: usize,
    /// The elements that it had then.
    elements: usize,
    /// Its version after the newest command.
    latest: Index,
    /// [`Checkpoint::saved`] has it.
    is_saved: bool,
    /// It is unchanged, and the scratch has not adopted it, or has released it.
    is_outside: bool,
}

/// What undoes the present script. Keys that it was the first to use are simply adopted again.
#[derive(Default)]
struct Checkpoint {
    seen: usize,
    flushed: usize,
    saved: Vec<(usize, Held)>,
}

pub(super) struct Keys<'a> {
    known: KnownKeys<'a>,
    pub store: &'a mut Store,
    now_ms: u64,
    /// Of the present command. All are later than those of the log.
    pub index: Index,
    /// The present command is a read.
    pub is_read: bool,
    seen: Vec<Seen>,
    /// The places of those after the first [`FEW_KEYS`].
    places: Places,
    /// The place of the key that was used last. A command asks for its key several times.
    recent: usize,
    clock: Rc<Clock>,
    /// What the keys that were used took in the store before.
    adopted_bytes: usize,
    /// The places of the keys that the present command may change.
    touched: Vec<usize>,
    /// The places of the copies that [`Keys::release_copies`] has not looked at yet.
    copies: Vec<usize>,
    /// The scratch has had a key.
    has_adopted: bool,
    /// The databases that were emptied. `None` stands for all.
    flushed: Vec<Option<Db>>,
    checkpoint: Checkpoint,
    /// Of the databases whose keys were counted or drawn.
    censuses: RefCell<BTreeMap<Db, Census>>,
    pub missing: Vec<Rc<[u8]>>,
    /// Why a command was last refused a key.
    pub refusal: Option<String>,
    /// The first error that [`Keys::exhaust`] has passed on.
    pub exhaustion: OnceCell<String>,
    pub has_searched: bool,
    /// The entry will change a key without changing its version.
    pub has_amended: bool,
    /// A search has met unapplied entries, so this run does not count.
    pub needs_applied_log: bool,
    /// An entry that is not executed yet may change a key, so this run does not count.
    pub needs_replay: bool,
}

impl<'a> Keys<'a> {
    /// `store` is empty, and [`Keys::finish`] empties it again.
    pub fn new(known: KnownKeys<'a>, store: &'a mut Store, now_ms: u64, clock: Rc<Clock>) -> Self {
        if let KnownKeys::All { store: target, .. } = known {
            store.begin_recording(target);
        }
        Keys {
            known,
            store,
            now_ms,
            index: SCRATCH_INDEX,
            is_read: false,
            seen: Vec::new(),
            places: Places::default(),
            recent: 0,
            clock,
            adopted_bytes: 0,
            touched: Vec::new(),
            copies: Vec::new(),
            has_adopted: false,
            flushed: Vec::new(),
            checkpoint: Checkpoint::default(),
            censuses: RefCell::default(),
            missing: Vec::new(),
            refusal: None,
            exhaustion: OnceCell::new(),
            has_searched: false,
            has_amended: false,
            needs_applied_log: false,
            needs_replay: false,
        }
    }

    /// What is dropped here was either made by the script, within its time, or has other owners.
    pub fn finish(
        &mut self,
        lists_written: bool,
        pulse: &dyn Fn(),
    ) -> (Vec<Seen>, Vec<WrittenKey>, ScriptGrowth) {
        let (mut written, mut growth) = (Vec::new(), ScriptGrowth::default());
        for (place, Seen { db, key, version, latest, stored_bytes, elements, is_outside, .. }) in
            (1_usize..).zip(&self.seen)
        {
            if place.is_multiple_of(KEYS_PER_PULSE) {
                pulse();
            }
            if *is_outside {
                continue;
            }
            let held = self.store.database_mut(*db).take_held(key);
            if latest != version {
                growth.add_key(*stored_bytes, bytes_of(key, &held));
                growth.add_elements(*elements, elements_of(&held));
                if lists_written {
                    written.push(written_key(*db, key.clone(), held));
                }
            }
        }
        if self.has_adopted || self.has_flushed() {
            self.store.tidy_scratch(self.seen.len());
        }
        (std::mem::take(&mut self.seen), written, growth)
    }

    /// The store would grow by at least so much.
    pub fn growth_bytes(&self) -> usize {
        self.store.stored_bytes().saturating_sub(self.adopted_bytes)
    }

    pub fn written_count(&self) -> usize {
        self.seen.iter().filter(|seen| seen.latest != seen.version).count()
    }

    pub fn exchanged_at(&self) -> Index {
        if let KnownKeys::All { store, .. } = self.known { store.exchanged_at() } else { 0 }
    }

    pub fn has_flushed(&self) -> bool {
        !self.flushed.is_empty()
    }

    fn is_flushed(&self, db: Db) -> bool {
        self.flushed.iter().any(|it| it.is_none_or(|it| it == db))
    }

    fn place(&self, db: Db, key: &[u8]) -> Option<usize> {
        let is_it = |seen: &Seen| seen.db == db && *seen.key == *key;
        let among_few = self.seen.iter().take(FEW_KEYS).position(is_it);
        among_few.or_else(|| self.places.find(db, key, |place| is_it(&self.seen[place])))
    }

    /// Makes space for one more key after the first [`FEW_KEYS`].
    fn reserve_place(&mut self) -> Result<(), String> {
        let count = self.seen.len();
        if count == self.seen.capacity() {
            self.clock.take_memory(size_of_val(&self.seen[..]))?;
            // The pages that stay unused cost nothing, and each growth is a copy.
            self.seen.reserve_exact(if count > MANY_KEYS { 15 * count } else { count });
        }
        if count >= self.places.capacity() {
            self.clock.take_memory(4 * count * size_of::<u32>())?;
            self.places = Places::with_capacity(2 * count);
            for (place, seen) in self.seen.iter().enumerate().skip(FEW_KEYS) {
                self.places.insert(seen.db, &seen.key, place);
            }
        }
        Ok(())
    }

    /// What the key holds outside, and whether an unapplied entry says so.
    fn look_up(&mut self, db: Db, key: &[u8]) -> Result<(Held, bool), String> {
        match self.known {
            KnownKeys::All { unapplied: Some(it), .. } if it.unexecuted.may_use(key) => {
                self.needs_replay = true;
                Err(NOT_READ.to_owned())
            }
            KnownKeys::All { store, unapplied } => {
                Ok(match unapplied.and_then(|unapplied| unapplied.held(db, key)) {
                    Some(held) => (held.clone(), true),
                    None => (store.database(db).map_or(Held::NOTHING, |it| it.held(key)), false),
                })
            }
            KnownKeys::Only(_) if db != 0 => Err("ERR only database 0 is known".to_owned()),
            KnownKeys::Only(items) => match items.get(key) {
                Some(item) => Ok((Held::Item(item.clone()), false)),
                None => {
                    self.missing.push(key.into());
                    Err(NOT_READ.to_owned())
                }
            },
        }
    }

    /// Notes that a limit of the whole scratch is reached, and returns its error.
    pub fn exhaust(&self, error: String) -> String {
        self.exhaustion.get_or_init(|| error.clone());
        error
    }

    /// The place of a key that was used before.
    #[inline]
    fn find(&mut self, db: Db, key: &[u8]) -> Option<usize> {
        if !self.seen.get(self.recent).is_some_and(|seen| seen.db == db && *seen.key == *key) {
            self.recent = self.place(db, key)?;
        }
        Some(self.recent)
    }

    /// Returns the place of a key at its first use.
    fn add(&mut self, seen: Seen) -> Result<usize, String> {
        let place = self.seen.len();
        self.clock.take_memory(size_of::<Seen>() + seen.key.len())?;
        if place == 0 {
            self.seen.reserve(FEW_KEYS / 2);
        } else if place >= FEW_KEYS {
            self.reserve_place()?;
            self.places.insert(seen.db, &seen.key, place);
        }
        self.seen.push(seen);
        self.recent = place;
        Ok(place)
    }

    /// Makes sure that the scratch has the key. Returns its place.
    fn adopt(&mut self, db: Db, key: &[u8]) -> Result<usize, String> {
        if let Some(place) = self.find(db, key) {
            return self.adopt_at(place).map(|()| place);
        }
        let (held, is_unapplied) = self.look_up(db, key)?;
        self.clock.take_memory(held.copied_bytes())?;
        let is_due = held.is_due(self.now_ms);
        let has_expired = is_due && held.has_expired(self.now_ms);
        let seen =
            Seen { is_unapplied, is_due, has_expired, ..Seen::new(db, key, held.modified()) };
        let place = self.add(seen)?;
        self.take_in(place, held);
        Ok(place)
    }

    #[inline]
    fn adopt_at(&mut self, place: usize) -> Result<(), String> {
        if self.seen[place].is_outside {
            let (held, _) = self.look_up(self.seen[place].db, &self.seen[place].key.clone())?;
            self.clock.take_memory(held.copied_bytes())?;
            self.take_in(place, held);
        }
        Ok(())
    }

    /// `held` is what the key holds outside.
    fn take_in(&mut self, place: usize, held: Held) {
        let seen = &mut self.seen[place];
        let stored_bytes = bytes_of(&seen.key, &held);
        self.adopted_bytes +=
            stored_bytes - std::mem::replace(&mut seen.stored_bytes, stored_bytes);
        seen.elements = elements_of(&held);
        let db = seen.db;
        self.put(place, if self.is_flushed(db) { Held::NOTHING } else { held });
    }

    /// Prepares a read of this key. Returns the applied state if the key is read there, and not on the
    /// scratch.
    fn see(&mut self, db: Db, key: &[u8]) -> Result<Option<&'a Store>, String> {
        let KnownKeys::All { store, unapplied } = self.known else {
            return self.adopt(db, key).map(|_| None);
        };
        let is_named = |it: &Unapplied| it.unexecuted.may_use(key) || it.held(db, key).is_some();
        match self.find(db, key) {
            Some(place) if self.seen[place].is_outside && !self.seen[place].is_unapplied => {}
            Some(place) => return self.adopt_at(place).map(|()| None),
            None if unapplied.is_some_and(is_named) || self.is_flushed(db) => {
                return self.adopt(db, key).map(|_| None);
            }
            None => {
                let record = store.database(db).and_then(|it| it.record(key));
                // The scratch learns of a lease with its key, and the script may give it to another.
                if record.is_some_and(|it| it.stay().lease().is_some()) {
                    return self.adopt(db, key).map(|_| None);
                }
                self.add(Seen {
                    is_due: record.is_some_and(|it| it.is_due(self.now_ms)),
                    has_expired: record.is_some_and(|it| it.stay().is_over(self.now_ms)),
                    ..Seen::new(db, key, record.map_or(0, |it| it.modified()))
                })?;
            }
        }
        Ok(Some(store))
    }

    /// The store that has all keys of this typed read.
    pub fn store_for(&mut self, db: Db, read: Op<'_>) -> Result<&Store, String> {
        let (mut applied, mut needs_scratch) = (None, false);
        read.try_for_each_key(|used| {
            let store = self.see(db, used.key)?;
            needs_scratch |= store.is_none();
            applied = applied.or(store);
            Ok::<(), String>(())
        })?;
        match applied {
            Some(store) if !needs_scratch => return Ok(store),
            Some(_) => read.try_for_each_key(|used| self.adopt(db, used.key).map(drop))?,
            None => {}
        }
        Ok(self.store)
    }

    /// As [`Store::modified`].
    pub fn modified(&mut self, db: Db, key: &[u8]) -> Result<Index, String> {
        self.see(db, key).map(|_| self.seen[self.recent].latest)
    }

    /// Call this between two commands. A script may then read more keys than could be copied at once.
    #[inline]
    pub fn release_copies(&mut self) {
        if self.copies.len() < KEPT_COPIES || !self.touched.is_empty() {
            return;
        }
        for place in std::mem::take(&mut self.copies) {
            if let Some(seen) = self.seen.get(place).filter(|it| it.latest == it.version) {
                self.store.database_mut(seen.db).take_held(&seen.key);
                self.set_outside(place, true);
            }
        }
    }

    #[inline]
    fn set_outside(&mut self, place: usize, is_outside: bool) {
        let seen = &mut self.seen[place];
        let was_outside = std::mem::replace(&mut seen.is_outside, is_outside);
        if let Some(census) = self.censuses.get_mut().get_mut(&seen.db)
            && seen.version > 0
        {
            census.adopted = census.adopted + usize::from(was_outside) - usize::from(is_outside);
        }
    }

    /// The key at this place is not in the store.
    fn put(&mut self, place: usize, held: Held) {
        self.set_outside(place, false);
        self.has_adopted = true;
        let seen = &mut self.seen[place];
        seen.latest = held.modified();
        if held.copied_bytes() >= RELEASED_BYTES_MIN {
            self.copies.push(place);
        }
        self.store.database_mut(seen.db).adopt_held(&seen.key, held);
    }

    /// Adopts a key that the present command may change.
    pub fn touch(&mut self, db: Db, key: &[u8]) -> Result<(), String> {
        self.adopt(db, key).map(|place| self.touch_at(place))
    }

    /// Like `touch`, if the present command deletes the key without looking at it. One command may name
    /// more values than could be copied.
    pub fn touch_to_remove(&mut self, db: Db, key: &[u8]) -> Result<(), String> {
        let place = self.adopt(db, key)?;
        self.touch_at(place);
        if let modified @ 1.. = self.seen[place].latest
            && self.touched.len() > FEW_KEYS
        {
            self.store.abandon_recording();
            let empty = Item::new(key, Value::from(&[][..]), modified, Stay::FOREVER);
            self.replace(place, Held::Item(Some(empty)));
        }
        Ok(())
    }

    fn touch_at(&mut self, place: usize) {
        let seen = &mut self.seen[place];
        if place < self.checkpoint.seen && !std::mem::replace(&mut seen.is_saved, true) {
            self.checkpoint.saved.push((place, self.store.database_mut(seen.db).held(&seen.key)));
        }
        if self.touched.last() != Some(&place) {
            self.touched.push(place);
        }
    }

    /// The present command empties this database, or all.
    pub fn touch_all(&mut self, db: Option<Db>) -> Result<(), String> {
        self.store.abandon_recording();
        (0..self.seen.len()).try_for_each(|place| self.adopt_at(place))?;
        if !self.flushed.contains(&db) {
            self.flushed.push(db);
        }
        for place in 0..self.seen.len() {
            if db.is_none_or(|db| self.seen[place].db == db) {
                self.touch_at(place);
            }
        }
        Ok(())
    }

    /// Ends a command. Returns whether it has changed a key.
    pub fn settle(&mut self) -> bool {
        let mut is_changed = false;
        for place in self.touched.drain(..) {
            let seen = &mut self.seen[place];
            let store = self.store.database_mut(seen.db);
            store.drop_garbage();
            let latest = store.modified(&seen.key);
            is_changed |= std::mem::replace(&mut seen.latest, latest) != latest;
        }
        self.store.settle_recording(is_changed);
        self.forget_missing();
        is_changed
    }

    /// Scripts that remove many jobs delete several names for each, of which few exist. A key that is
    /// still missing in the applied state needs no record, because it would be adopted alike again.
    fn forget_missing(&mut self) {
        let kept = self.checkpoint.seen.max(MANY_KEYS);
        let is_missing = |it: &mut Seen| it.version == 0 && it.latest == 0 && !it.is_unapplied;
        while self.seen.len() > kept
            && matches!(self.known, KnownKeys::All { unapplied: Some(_), .. })
            && let Some(Seen { db, key, .. }) = self.seen.pop_if(is_missing)
        {
            self.store.database_mut(db).take_held(&key);
            self.places.remove_newest(db, &key, self.seen.len());
        }
    }

    /// A script begins.
    pub fn set_checkpoint(&mut self) {
        for (place, _) in self.checkpoint.saved.drain(..) {
            self.seen[place].is_saved = false;
        }
        (self.checkpoint.seen, self.checkpoint.flushed) = (self.seen.len(), self.flushed.len());
    }

    /// Undoes what it has written. Its keys still count as seen, because its error depends on them.
    pub fn roll_back(&mut self, pulse: &dyn Fn()) {
        self.touched.clear();
        self.censuses.get_mut().clear();
        self.store.abandon_recording();
        self.flushed.truncate(self.checkpoint.flushed);
        for (place, held) in std::mem::take(&mut self.checkpoint.saved) {
            self.seen[place].is_saved = false;
            self.replace(place, held);
        }
        for place in self.checkpoint.seen..self.seen.len() {
            if (place + 1).is_multiple_of(KEYS_PER_PULSE) {
                pulse();
            }
            self.replace(place, Held::NOTHING);
            // Copies of all of them might not fit, so each is adopted at its next use.
            if !self.is_flushed(self.seen[place].db) {
                let seen = &mut self.seen[place];
                seen.latest = seen.version;
                seen.is_outside = true;
            }
        }
    }

    fn replace(&mut self, place: usize, held: Held) {
        let Seen { db, key, .. } = &self.seen[place];
        self.store.database_mut(*db).take_held(key);
        self.put(place, held);
    }

    /// The state of this node, if it has applied the whole log. Otherwise this run does not count.
    pub fn applied_store(&mut self) -> Result<&'a Store, String> {
        let KnownKeys::All { store, unapplied } = self.known else {
            return Err(NO_SEARCH.to_owned());
        };
        if unapplied.is_some_and(|unapplied| !unapplied.is_empty()) {
            self.needs_applied_log = true;
            return Err(NOT_READ.to_owned());
        }
        Ok(store)
    }

    /// Prepares a read of keys that it does not name. No entry could watch those, so the log has to be
    /// applied.
    pub fn begin_search(&mut self, db: Db, may_search: bool) -> Result<Search<'_>, String> {
        if !may_search {
            return Err(NO_SEARCH.to_owned());
        }
        let store = self.applied_store()?;
        self.has_searched = true;
        let applied = (!self.is_flushed(db)).then_some(store);
        Ok(Search { keys: self, applied, db })
    }
}

impl Seen {
    /// An applied key that is not adopted, and not due.
    fn new(db: Db, key: &[u8], version: Index) -> Self {
        Seen {
            db,
            key: key.into(),
            version,
            is_unapplied: false,
            is_due: false,
            has_expired: false,
            stored_bytes: 0,
            elements: 0,
            latest: version,
            is_saved: false,
            is_outside: true,
        }
    }
}

/// The scratch no longer has what the key holds.
pub fn written_key(db: Db, key: Key, held: Held) -> WrittenKey {
    let own_bytes = match &held {
        Held::Slot(slot) if slot.collection.is_tree() => slot.collection.unshared_bytes(),
        _ => bytes_of(&key, &held),
    };
    WrittenKey { db, key, held, own_bytes }
}

/// What a key with this content takes in the store.
fn bytes_of(key: &[u8], held: &Held) -> usize {
    match held {
        Held::Item(item) => {
            item.as_ref().map_or(0, |item| ITEM_BYTES + key.len() + item.value.len())
        }
        Held::Slot(slot) => ITEM_BYTES + key.len() + slot.collection.heap_bytes(),
    }
}

fn elements_of(held: &Held) -> usize {
    if let Held::Slot(slot) = held { slot.collection.len() } else { 0 }
}

impl Keyspace for Keys<'_> {
    fn to_read(&mut self, db: Db, key: &[u8]) -> Result<Option<&Store>, String> {
        // What a write finds belongs to the recording, so the scratch adopts it.
        let applied =
            if self.is_read { self.see(db, key) } else { self.adopt(db, key).map(|_| None) };
        let applied = applied.inspect_err(|error| self.refusal = Some(error.clone()))?;
        Ok(applied.unwrap_or(self.store).database(db))
    }

    fn to_write(&mut self, db: Db, key: &[u8]) -> Result<(&mut Store, Index), String> {
        if self.is_read {
            return Err(WOULD_WRITE.to_owned());
        }
        self.touch(db, key).inspect_err(|error| self.refusal = Some(error.clone()))?;
        Ok((self.store.database_mut(db), self.index))
    }

    fn is_read_only(&self) -> bool {
        self.is_read
    }

    fn wants_events(&self) -> bool {
        self.is_read || self.store.keeps_events()
    }

    /// On the scratch, versions tell what a command has changed.
    fn may_keep_version(&mut self) -> bool {
        self.has_amended = true;
        false
    }

    fn agreed_level(&self) -> raftkv_kv::FeatureLevel {
        if let KnownKeys::All { store, .. } = self.known { store.agreed_level() } else { 0 }
    }
}

/// One database as a script sees it: the keys that it has used, and the other ones of the applied state.
pub(super) struct Search<'a> {
    keys: &'a Keys<'a>,
    /// `None`: the script has emptied the database.
    applied: Option<&'a Store>,
    db: Db,
}

impl Search<'_> {
    pub fn count(&self) -> usize {
        let (own, applied) = self.stores();
        let others = applied.map_or(0, |it| it.key_count() - self.census(it).adopted);
        own.map_or(0, Store::key_count) + others
    }

    fn census(&self, applied: &Store) -> RefMut<'_, Census> {
        let is_adopted = |it: &&Seen| it.db == self.db && it.version > 0 && !it.is_outside;
        let take =
            || Census::new(applied.key_count(), self.keys.seen.iter().filter(is_adopted).count());
        RefMut::map(self.keys.censuses.borrow_mut(), |all| all.entry(self.db).or_insert_with(take))
    }

    fn read(
        &self,
        store: &Store,
        (op, only): (ReadOp, Option<Type>),
        budget: &mut Budget,
    ) -> Result<Vec<Value>, Failure> {
        Ok(
            match op.execute_in(store, (self.db, Sees::Keys(only)), budget, (self.keys.index, 0))? {
                Found::Keys { items, .. } => items,
                _ => Vec::new(),
            },
        )
    }

    fn is_hidden(&self, key: &[u8]) -> bool {
        self.keys.place(self.db, key).is_some_and(|place| !self.keys.seen[place].is_outside)
    }

    /// The keys of the script, and those of the applied state.
    fn stores(&self) -> (Option<&Store>, Option<&Store>) {
        (self.keys.store.database(self.db), self.applied.and_then(|it| it.database(self.db)))
    }

    /// As [`Store::scan`].
    pub fn scan(&self, cursor: u64, range: &Range) -> impl Iterator<Item = (u32, &[u8], Type)> {
        let (own, applied) = self.stores();
        let [own, applied] = [own, applied].map(|it| it.map(|it| it.scan(cursor, range)));
        let others = applied.into_iter().flatten().filter(|(_, key, _)| !self.is_hidden(key));
        merged(own.into_iter().flatten(), others, |one, other| one.0 < other.0)
    }

    /// The result of `KEYS`.
    pub fn names(
        &self,
        range: &Range,
        check_time: &dyn Fn() -> Result<(), String>,
    ) -> Result<Vec<Value>, String> {
        let (own, applied) = self.stores();
        let [own, applied] = [own, applied].map(|store| {
            let keys = store.map(|it| it.keys_of_all_types(&range.start, range.end.as_deref()));
            keys.into_iter().flatten().map(|(key, _)| key)
        });
        let (mut found, mut steps) = (Vec::new(), 0);
        for key in merged(own, applied.filter(|key| !self.is_hidden(key)), |one, other| one < other)
        {
            steps += 1 + key.len();
            if range.matches(key, &mut steps).map_err(|it| format!("ERR {}", it.message))? {
                if found.len() == found.capacity() {
                    self.keys.clock.take_memory(size_of_val(&found[..]))?;
                }
                found.push(key.into());
            }
            if steps >= STEPS_PER_LOOK {
                check_time()?;
                steps = 0;
            }
        }
        Ok(found)
    }

    /// The whole range, in one answer.
    pub fn range(
        &self,
        range: &Range,
        only: Option<Type>,
        budget: &mut Budget,
    ) -> Result<Vec<Value>, Failure> {
        // Each key that the script has used may hide one of the applied state.
        let keys_max = range.keys_max.saturating_add(self.keys.seen.len() as u32);
        let op = || (ReadOp::Range(Range { keys_max, partial: false, ..range.clone() }), only);
        let own = self.read(self.keys.store, op(), budget)?;
        let applied = self.applied.map(|store| self.read(store, op(), budget));
        let applied = applied.transpose()?.unwrap_or_default();
        let width = 1 + usize::from(range.with_values);
        let others = applied.chunks(width).filter(|it| !self.is_hidden(&it[0]));
        let mut all: Vec<&[Value]> = others.chain(own.chunks(width)).collect();
        all.sort_by(|one, other| one[0][..].cmp(&other[0]));
        if range.reverse {
            all.reverse();
        }
        Ok(all.into_iter().take(range.keys_max as usize).flatten().cloned().collect())
    }

    /// Draws among the keys of the scratch and the candidates of the applied state. A candidate counts
    /// unless the scratch has adopted it, so each key that exists has one chance.
    pub fn random_key(
        &self,
        seed: u64,
        check_time: &dyn Fn() -> Result<(), String>,
    ) -> Result<Option<Value>, String> {
        let (own, applied) = self.stores();
        let mut random = fastrand::Rng::with_seed(xxh3_64(&seed.to_be_bytes()));
        let own_count = own.map_or(0, Store::key_count);
        loop {
            let candidates = applied.map_or(0, |it| self.census(it).candidates());
            let Some(place) = random.choice(0..candidates + own_count) else { return Ok(None) };
            let Some(applied) = applied.filter(|_| place < candidates) else {
                return Ok(own.and_then(|it| it.key_at(place - candidates)).map(Value::from));
            };
            let mut census = self.census(applied);
            let key =
                applied.key_at(census.rank_at(place)).expect("the applied state is unchanged");
            match self.keys.place(self.db, key).map(|place| &self.keys.seen[place]) {
                None | Some(Seen { is_outside: true, .. }) => return Ok(Some(key.into())),
                // An unchanged copy may be released, so its key stays a candidate.
                Some(seen) if seen.latest == seen.version => {}
                Some(_) => census.remove_candidate(place),
            }
            check_time()?;
        }
    }
}
