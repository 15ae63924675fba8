//! Keys and fields of hashes whose expiry time has come. They are *due* until an entry removes them.

use super::{Data, EventClass, Held, Key, Store, Stored};
use crate::collections::Type;
use crate::redis::Db;
use crate::{EXPIRED_PER_ENTRY_MAX, EntryMoment, LOOK_AHEAD_KEYS};

/// The most due keys or fields that one read looks at, to find out whether its answer depends on them.
const EXAMINED_ITEMS_MAX: usize = 10_000;

impl Held {
    /// Whether the key or one of its fields is due.
    pub fn is_due(&self, now_ms: u64) -> bool {
        match self {
            Held::Item(item) => item.as_ref().is_some_and(|item| item.stay.is_over(now_ms)),
            Held::Slot(slot) => slot.is_due(now_ms),
        }
    }
}

impl Store {
    /// When the next key or field of any database expires, in milliseconds of Unix time.
    #[inline]
    pub fn next_expiry(&self) -> Option<u64> {
        let of_others = self.others.0.iter().filter_map(Store::next_own_expiry);
        of_others.chain(self.next_own_expiry()).min()
    }

    #[inline]
    fn next_own_expiry(&self) -> Option<u64> {
        self.strings.next_due_at().into_iter().chain(self.collections.next_due_at()).min()
    }

    /// Whether a key of this name, or one of its fields, is due in any database.
    pub fn is_due(&self, key: &[u8], now_ms: u64) -> bool {
        let has_any = |store: &&Store| store.next_own_expiry().is_some_and(|at| at <= now_ms);
        let mut databases = self.databases().map(|(_, store)| store).filter(has_any);
        databases.any(|store| store.is_due_here(key, now_ms))
    }

    /// Whether this database has such a key, and it or one of its fields is due.
    pub fn is_due_here(&self, key: &[u8], now_ms: u64) -> bool {
        self.record(key).is_some_and(|record| record.is_due(now_ms))
    }

    /// Whether a string of this database from `start` on, and before `end`, may be due.
    pub fn may_have_due_in(&self, start: &[u8], end: Option<&[u8]>, now_ms: u64) -> bool {
        let due = self.strings.due(now_ms).map(|record| record.key);
        let is_inside = |key: &[u8]| start <= key && end.is_none_or(|end| key < end);
        due.enumerate().any(|(count, key)| count >= EXAMINED_ITEMS_MAX || is_inside(key))
    }

    /// A scratch whose database `db` has these keys as they will be once nothing is due. `None`: that
    /// takes too long to find out.
    pub fn without_due(&self, db: Db, keys: &[Key], now_ms: u64) -> Option<Store> {
        let mut scratch = Store::scratch();
        let Some(source) = self.database(db) else { return Some(scratch) };
        scratch.agreed_level = self.agreed_level;
        keys.iter().for_each(|key| scratch.database_mut(db).adopt_held(key, source.held(key)));
        let at = EntryMoment { index: 1, now_ms };
        let (_, has_more) = scratch.remove_due(None, EXAMINED_ITEMS_MAX as u32, at);
        (!has_more).then_some(scratch)
    }

    /// How many keys and fields of all databases are due. It stops counting at `count_max`.
    pub fn count_due(&self, now_ms: u64, count_max: usize) -> usize {
        let mut count = 0;
        for (_, store) in self.databases() {
            for record in store.strings.due(now_ms).chain(store.collections.due(now_ms)) {
                count += if record.stay().is_over(now_ms) {
                    1
                } else {
                    record.collection().due_fields(now_ms)
                };
                if count >= count_max {
                    return count_max;
                }
            }
        }
        count
    }

    /// Removes up to `items_max` due keys and fields from all databases, the earliest of each first.
    /// With a `name`, it removes only from the keys of that name. Returns how many keys it has removed,
    /// and whether more may be due.
    pub(crate) fn remove_due(
        &mut self,
        name: Option<&[u8]>,
        items_max: u32,
        at: EntryMoment,
    ) -> (i64, bool) {
        let (mut left, mut keys) = (items_max, 0);
        let mut digest_before = None;
        for db in 0..self.databases().count() {
            if self.database_mut(db as crate::redis::Db).next_due(name, at.now_ms).is_none() {
                continue;
            }
            digest_before.get_or_insert_with(|| self.digest());
            let store = self.database_mut(db as crate::redis::Db);
            while left > 0
                && let Some(key) = store.next_due(name, at.now_ms)
            {
                if store.stay_of(&key).is_some_and(|stay| stay.is_over(at.now_ms)) {
                    store.remove_uncounted(&key, at.index);
                    store.note_event(EventClass::Expired, "expired", &key);
                    (left, keys) = (left - 1, keys + 1);
                    if (keys as usize).is_multiple_of(LOOK_AHEAD_KEYS) {
                        store.strings.look_ahead_at_due();
                        store.collections.look_ahead_at_due();
                    }
                } else {
                    store.uncounted(|store| store.remove_due_fields(&key, &mut left, at));
                }
            }
        }
        if let Some(before) = digest_before {
            let taken = before.wrapping_sub(self.digest());
            self.changes.expired_digest = self.changes.expired_digest.wrapping_add(taken);
        }
        (keys, left == 0)
    }

    /// Goes on until nothing is due, or until the store's work has reached `work_max`. Adds the removed
    /// keys to `keys`, and returns whether it has ended.
    pub(crate) fn remove_all_due(
        &mut self,
        name: Option<&[u8]>,
        at: EntryMoment,
        work_max: u64,
        keys: &mut i64,
    ) -> bool {
        loop {
            let (removed, has_more) = self.remove_due(name, EXPIRED_PER_ENTRY_MAX, at);
            *keys += removed;
            if !has_more || self.work() >= work_max {
                return !has_more;
            }
        }
    }

    /// The key of this database to remove from next. Strings come before collections.
    fn next_due(&self, name: Option<&[u8]>, now_ms: u64) -> Option<Key> {
        if let Some(name) = name {
            return self.is_due_here(name, now_ms).then(|| name.into());
        }
        self.strings
            .due(now_ms)
            .chain(self.collections.due(now_ms))
            .next()
            .map(|record| record.key.into())
    }

    fn remove_due_fields(&mut self, key: &[u8], left: &mut u32, at: EntryMoment) {
        let Some(Stored { data: Data::Collection(mut hash), stay }) = self.lend(key, Type::Hash)
        else {
            unreachable!("only a hash is due before it expires")
        };
        while *left > 0 && hash.remove_due_field(at.now_ms) {
            self.count_work(0);
            *left -= 1;
        }
        self.note_event(EventClass::Of(Type::Hash), "hexpired", key);
        if hash.is_empty() {
            self.remove_collection(key);
            self.note_event(EventClass::Generic, "del", key);
        } else {
            self.set_stored(key, Stored { data: Data::Collection(hash), stay }, at.index);
        }
    }
}
