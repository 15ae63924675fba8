//! What the entries in the leader's log will do, while it has not applied them. A script goes on from
//! there, so it waits for no commit, and many clients can share one key.
//!
//! The results of scripts are known as soon as they have run. Other entries are only noted
//! ([`UnappliedKeys`]), and all executed here when a script uses one of their keys (`replay.rs`). No
//! script between them has used their keys, so they find the keys as they will when they are applied.
//!
//! A script's transaction watches these keys with the index at which each was last changed:
//! the place which the leader has just given to the earlier script. The later one is in the log
//! of the same leader, so it is committed only behind the earlier one (Log Matching, section 5.3). If
//! that one turns out to do nothing, the index differs, and neither does the later one.

use super::keys::written_key;
use raftkv_kv::collections::{Collection, Slot};
use raftkv_kv::redis::{ByDb, Db};
use raftkv_kv::{Held, Item, Key, UnappliedKeys, WrittenKey};
use raftkv_raft::{Entry as LogEntry, Index, Term};
use std::collections::hash_map::Entry;
use std::collections::{HashMap, VecDeque};
use std::rc::Rc;

/// The capacity that an empty map keeps.
const IDLE_KEYS: usize = 256;

/// A key, and what is there now.
pub type WrittenItem = (Rc<[u8]>, Option<Item>);

/// The newest result for a key.
#[derive(Debug)]
struct Version {
    index: Index,
    held: Held,
    /// The most that it does not share with the store. An entry without a recording edits the store's
    /// tree, so two trees may drift apart for as long as the key is here.
    copied_bytes: usize,
}

#[derive(Debug, Default)]
pub struct Unapplied {
    /// The term that this node leads.
    term: Term,
    /// Nothing iterates over these, so their random order decides nothing.
    databases: ByDb<HashMap<Key, Version>>,
    copied_bytes: usize,
    /// The same keys, the oldest entry first.
    order: VecDeque<(Index, Db, Key)>,
    pub unexecuted: UnappliedKeys,
    /// The newest entry that was added or noted, and the newest that is applied.
    newest: Index,
    applied: Index,
    /// The results of some entry are unknown, so no script may run until the whole log is applied.
    is_invalid: bool,
    /// The revision of an entry minus its index.
    pub revision_offset: u64,
    /// Large collections that it no longer needs. The store may have deleted them, so that freeing them
    /// at once would take long.
    pub discarded: Vec<Collection>,
}

impl Unapplied {
    /// Forgets what is applied, and everything of another term.
    pub fn look(&mut self, term: Term, applied: Index) {
        let is_over = std::mem::replace(&mut self.term, term) != term;
        if is_over {
            self.newest = 0;
            self.is_invalid = false;
        }
        self.applied = applied;
        self.unexecuted.forget_upto(if is_over { Index::MAX } else { applied });
        while self.order.front().is_some_and(|(index, ..)| is_over || *index <= applied) {
            let (index, db, key) = self.order.pop_front().expect("it was just seen");
            let keys = self.databases.of(db);
            if let Entry::Occupied(entry) = keys.entry(key)
                && entry.get().index == index
            {
                let version = entry.remove();
                if keys.is_empty() {
                    keys.shrink_to(IDLE_KEYS);
                }
                self.discard(version);
            }
        }
    }

    /// See [`Version::copied_bytes`].
    pub fn copied_bytes(&self) -> usize {
        self.copied_bytes
    }

    /// Whether [`Unapplied::look`] has anything left to free.
    #[inline]
    pub fn has_results(&self) -> bool {
        !self.order.is_empty()
    }

    fn discard(&mut self, version: Version) {
        self.copied_bytes -= version.copied_bytes;
        if let Held::Slot(slot) = version.held
            && slot.collection.is_tree()
        {
            self.discarded.push(slot.collection);
        }
    }

    /// What an entry has written to a key of database 0. A collection is no item.
    pub fn get(&self, key: &[u8]) -> Option<&Option<Item>> {
        self.held(0, key).map(|held| if let Held::Item(item) = held { item } else { &None })
    }

    pub(super) fn held(&self, db: Db, key: &[u8]) -> Option<&Held> {
        self.databases.get(db)?.get(key).map(|version| &version.held)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.newest <= self.applied
    }

    /// Takes note of the entries up to `last` that are new. Call [`Unapplied::look`] first.
    pub fn follow_log<'a>(
        &mut self,
        last: Index,
        entry_at: impl Fn(Index) -> Option<&'a LogEntry>,
    ) {
        self.is_invalid &= self.applied < last;
        self.newest = self.newest.max(self.applied);
        while self.newest < last && !self.is_invalid {
            self.newest += 1;
            // Only this leader's stamps are known to rise.
            let entry = entry_at(self.newest).filter(|entry| entry.term == self.term);
            self.is_invalid = !entry.is_some_and(|entry| self.unexecuted.note(entry));
        }
    }

    pub fn is_valid(&self) -> bool {
        !self.is_invalid
    }

    /// Nothing more shall build on the entries here. They have to be applied first.
    pub fn invalidate(&mut self) {
        self.is_invalid = true;
    }

    /// The entry at `index` will write these strings of database 0.
    pub fn add(&mut self, index: Index, written: Vec<WrittenItem>) {
        let written = written
            .into_iter()
            .map(|(key, item)| written_key(0, Key::from(&*key), Held::Item(item)));
        self.add_written(index, written.collect());
    }

    /// The same for keys of any type and database.
    pub fn add_written(&mut self, index: Index, written: Vec<WrittenKey>) {
        self.newest = self.newest.max(index);
        for WrittenKey { db, key, mut held, own_bytes } in written {
            match &mut held {
                Held::Item(None) => {}
                Held::Item(Some(item)) => item.modified = index + self.revision_offset,
                Held::Slot(slot) => slot.modified = index + self.revision_offset,
            }
            self.order.push_back((index, db, key.clone()));
            let nothing = Version { index, held: Held::NOTHING, copied_bytes: 0 };
            let version = self.databases.of(db).entry(key).or_insert(nothing);
            let copied_bytes = match &held {
                Held::Slot(Slot { collection, .. }) if collection.is_tree() => {
                    collection.heap_bytes().min(version.copied_bytes + own_bytes)
                }
                _ => own_bytes,
            };
            self.copied_bytes += copied_bytes;
            let old = std::mem::replace(version, Version { index, held, copied_bytes });
            self.discard(old);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftkv_kv::Stay;
    use raftkv_kv::collections::Layout;

    #[test]
    fn the_copies_of_a_tree_add_up_until_its_last_entry_is_applied() {
        let mut stored = Collection::new(Layout::List);
        (0..20_000).for_each(|_| stored.push(&[], &[7; 100]));
        let (mut unapplied, mut sizes) = (Unapplied::default(), Vec::new());
        for index in 1..1000 {
            let mut collection = match unapplied.held(0, b"a") {
                Some(Held::Slot(slot)) => slot.collection.clone(),
                _ => stored.clone(),
            };
            collection.remove_at(index as usize * 19);
            let slot = Slot { key: b"a"[..].into(), collection, modified: 0, expires_at: 0 };
            unapplied.add_written(index, vec![written_key(0, slot.key.clone(), Held::Slot(slot))]);
            unapplied.look(0, index - 1);
            sizes.push(unapplied.copied_bytes());
        }
        assert!((1000..10_000).contains(&sizes[0]), "{}", sizes[0]);
        assert!((1_900_000..=stored.heap_bytes()).contains(&sizes[998]), "{}", sizes[998]);
        unapplied.look(0, 999);
        assert_eq!(unapplied.copied_bytes(), 0);
    }

    #[test]
    fn a_key_is_known_until_its_newest_entry_is_applied_or_the_term_ends() {
        let item = |value: &[u8]| Some(Item::new(b"a", value.to_vec().into(), 0, Stay::FOREVER));
        let mut unapplied = Unapplied::default();
        unapplied.look(3, 10);
        unapplied.add(11, vec![(b"a"[..].into(), item(b"1"))]);
        unapplied.add(12, vec![(b"a"[..].into(), item(b"2")), (b"b"[..].into(), None)]);
        unapplied.look(3, 11);
        let known = unapplied.get(b"a").expect("entry 12 is not applied").as_ref();
        assert_eq!(known.map(|item| (&*item.value, item.modified)), Some((&b"2"[..], 12)));
        assert_eq!(unapplied.get(b"b"), Some(&None));
        unapplied.look(3, 12);
        assert_eq!((unapplied.get(b"a"), unapplied.order.len()), (None, 0));
        unapplied.add(13, vec![(b"a"[..].into(), None)]);
        unapplied.look(4, 12);
        assert_eq!(unapplied.get(b"a"), None);
    }
}
