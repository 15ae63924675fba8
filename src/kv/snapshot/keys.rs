//! Reads a snapshot key by key, so it needs only the memory of the largest key.
//!
//! It checks the form of every key, their order, their number and the digest. Unlike a
//! [`super::Loader`], it cannot notice a name that is both a string and a collection.

use super::returns::Returns;
use super::{HEAD_BYTES_MAX, Head, Incomplete, NextItem, next_item, read_head};
use crate::collections::{CollectionLoader, Digests, Slot};
use crate::entry::blobs::next_field;
use crate::entry::level::members_count_versions;
use crate::history::HistoryLoader;
use crate::redis::{ByDb, Db};
use crate::rules::SAVED_HISTORY;
use crate::store::databases::digests_of_database;
use crate::table::Meta;
use crate::{
    Data, Definitions, EntryMoment, Functions, Item, Key, KeyStat, Leases, Protected, Stay, Store,
    Users,
};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader};
use std::collections::VecDeque;

/// A key of a snapshot or of one of Redis's files.
pub struct SavedKey {
    pub db: usize,
    pub key: Key,
    pub data: Data,
    /// In milliseconds of Unix time; 0: never.
    pub expires_at: u64,
    /// The time to live of its lease, if it has one.
    pub lease_ms: Option<u64>,
    /// Of a string in a snapshot: its revisions, and its lease.
    pub stat: Option<KeyStat>,
}

impl SavedKey {
    pub fn new(db: usize, key: Key, data: Data, expires_at: u64) -> Self {
        SavedKey { db, key, data, expires_at, lease_ms: None, stat: None }
    }

    pub(super) fn of_slot(db: usize, slot: &Slot) -> Self {
        let data = Data::Collection(slot.collection.clone());
        SavedKey::new(db, slot.key.clone(), data, slot.expires_at)
    }

    /// Redis has no leases, so a key with one expires after the lease's time to live.
    pub fn end_lease_from(&mut self, now_ms: u64) {
        self.expires_at = self.lease_ms.map_or(self.expires_at, |ms| now_ms.saturating_add(ms));
    }

    /// What a read with `Sees::Digests` finds in a store that has just this key.
    pub fn digest(&self) -> u64 {
        let Data::String(value) = &self.data else {
            return self.digests_of_collection().unwrap_or_default().new;
        };
        let meta = Meta { modified: 0, created: 0, version: 0, stay: self.stay() };
        Item::with_meta(&self.key, value.clone(), meta).digests().new
    }

    pub fn stay(&self) -> Stay {
        self.stat.as_ref().map_or(Stay::until(self.expires_at), |stat| stat.stay)
    }

    fn digests_of_collection(&self) -> Option<Digests> {
        let Data::Collection(collection) = &self.data else { return None };
        let (key, collection) = (self.key.clone(), collection.clone());
        Some(Slot { key, collection, modified: 0, expires_at: self.expires_at }.digests())
    }
}

/// What a snapshot has besides its keys.
pub struct SavedState {
    /// With the held jobs in their queues, if the stream has returned them.
    pub keys: u64,
    pub digests: Digests,
    pub summary: SnapshotSummary,
    pub revision: Index,
    pub users: Users,
    pub leases: Leases,
    pub functions: Functions,
    pub definitions: Definitions,
    pub protected: Vec<Protected>,
}

/// For each database, the number of its keys and the sum of their digests.
#[derive(Default)]
struct Sums(ByDb<(u64, Digests)>);

impl Sums {
    fn add(&mut self, db: usize, digests: Digests) {
        let (keys, sum) = self.0.of(db as Db);
        *keys += 1;
        sum.add(digests);
    }

    fn keys(&self) -> u64 {
        self.0.iter().map(|(keys, _)| keys).sum()
    }

    fn digests(&self) -> Digests {
        let mut digests = self.0.get(0).copied().unwrap_or_default().1;
        for (db, (_, sum)) in
            (0..).zip(self.0.iter().copied()).skip(1).filter(|(_, (keys, _))| *keys > 0)
        {
            digests.add(digests_of_database(db, sum));
        }
        digests
    }
}

/// What a whole snapshot holds.
#[derive(Clone, Copy)]
pub struct SnapshotSummary {
    pub keys: u64,
    pub digest: u64,
    pub applied: Index,
    pub cluster_id: u64,
    /// A restore or an import had begun.
    pub is_incomplete: bool,
}

#[derive(Clone, Copy, PartialEq)]
enum SectionKind {
    /// The collection that a load has begun, which has no name yet.
    Unfinished,
    Collections,
    Strings,
}

/// Keys that follow each other in order.
struct Section {
    db: usize,
    kind: SectionKind,
    left: u64,
}

#[derive(Default)]
pub struct KeyStream {
    unread: Vec<u8>,
    head: Option<Head>,
    sections: VecDeque<Section>,
    /// The last key of the present section.
    last: Option<Key>,
    collections: CollectionLoader,
    history: HistoryLoader,
    /// Of the keys in the snapshot, and of those that were passed on.
    read: Sums,
    passed: Sums,
    returns_jobs: bool,
    /// Until the last key is read.
    returns: Option<Returns>,
}

fn sections_of(head: &Head) -> VecDeque<Section> {
    let section = |db, kind, left| Section { db, kind, left };
    let mut sections = VecDeque::new();
    sections.push_back(section(0, SectionKind::Unfinished, head.has_unfinished.into()));
    for (db, &(collections, strings)) in head.databases.iter().enumerate() {
        sections.push_back(section(db, SectionKind::Collections, collections));
        sections.push_back(section(db, SectionKind::Strings, if db > 0 { strings } else { 0 }));
    }
    sections.push_back(section(0, SectionKind::Strings, head.figures.keys));
    sections
}

impl KeyStream {
    /// Held jobs return to their queues. Those queues stay in memory until the last key is read.
    pub fn returning_jobs() -> Self {
        KeyStream { returns_jobs: true, ..KeyStream::default() }
    }

    /// Takes the next piece, and returns the keys that end in it.
    pub fn feed(&mut self, piece: &[u8]) -> Result<Vec<SavedKey>, Malformed> {
        let mut unread = std::mem::take(&mut self.unread);
        unread.extend_from_slice(piece);
        let (mut rest, mut keys) = (&unread[..], Vec::new());
        if self.head.is_none() {
            let mut reader = Reader::new(rest);
            match read_head(&mut reader) {
                Ok(head) => {
                    (self.sections, rest) = (sections_of(&head), reader.rest());
                    self.head = Some(head);
                }
                Err(Incomplete::NeedMore) if rest.len() < HEAD_BYTES_MAX => {}
                Err(Incomplete::NeedMore) => return Err(Malformed("snapshot: head")),
                Err(Incomplete::Malformed(malformed)) => return Err(malformed),
            }
        }
        while self.read_key(&mut rest, &mut keys)? {}
        let has_history = self.head.as_ref().is_some_and(|it| it.membership.level >= SAVED_HISTORY);
        if has_history && self.sections.is_empty() {
            // A loader without limits skips the changes, so it needs no keys.
            rest = self.history.feed(rest, &Store::default())?;
        }
        unread.drain(..unread.len() - rest.len());
        self.unread = unread;
        Ok(keys)
    }

    /// Returns false if it needs more bytes, or if no key is left.
    fn read_key(&mut self, rest: &mut &[u8], keys: &mut Vec<SavedKey>) -> Result<bool, Malformed> {
        if let Some(head) = self.head.as_mut().filter(|head| head.missing_holds > 0) {
            let Some((hold, after)) = next_field(rest)? else { return Ok(false) };
            head.queues.load_hold(hold)?;
            (head.missing_holds, *rest) = (head.missing_holds - 1, after);
            return Ok(true);
        }
        let (Some(head), Some(section)) = (&self.head, self.sections.front_mut()) else {
            return Ok(false);
        };
        let Section { db, kind, left } = *section;
        if std::mem::take(&mut self.returns_jobs) {
            let (index, now_ms) = (head.figures.applied_revision(), head.figures.clock_ms);
            let at = EntryMoment { index, now_ms };
            self.returns = Some(Returns::new(&head.queues, head.membership.level, at));
        }
        if left == 0 {
            self.sections.pop_front();
            self.last = None;
            // A string of database 0 may be in the way of a job, and these strings come last.
            if let Some(returns) = self.returns.take_if(|_| self.sections.is_empty()) {
                for saved in returns.finish() {
                    self.passed.add(saved.db, saved.digests_of_collection().unwrap_or_default());
                    keys.push(saved);
                }
            }
            return Ok(true);
        }
        let (saved, digest) = if kind == SectionKind::Strings {
            let has_versions = db == 0 && members_count_versions(&head.membership);
            let Some(NextItem { key, value, meta, after }) = next_item(rest, has_versions)? else {
                return Ok(false);
            };
            let item = Item::with_meta(key, value.into(), meta);
            let ttl_of = |id| head.leases.get(id).ok_or(Malformed("snapshot: lease of a key"));
            let lease_ms = item.stay.lease().map(ttl_of).transpose()?.map(|lease| lease.ttl_ms);
            if item.modified > head.figures.applied_revision() {
                return Err(Malformed("snapshot: index of a key"));
            }
            *rest = after;
            let digest = item.digests();
            let expires_at = item.expires_at();
            let stat = Some(item.stat(has_versions.then_some(0)));
            let data = Data::String(item.value);
            (SavedKey { db, key: key.into(), data, expires_at, lease_ms, stat }, digest)
        } else {
            let Some(slot) = self.collections.feed(rest)? else { return Ok(false) };
            (SavedKey::of_slot(db, &slot), slot.digests())
        };
        section.left -= 1;
        if self.last.replace(saved.key.clone()).is_some_and(|last| *last >= *saved.key) {
            return Err(Malformed("snapshot: order of keys"));
        }
        if kind != SectionKind::Unfinished {
            self.read.add(db, digest);
            if !self.returns.as_mut().is_some_and(|returns| returns.withholds(&saved)) {
                self.passed.add(db, digest);
                keys.push(saved);
            }
        }
        Ok(true)
    }

    /// Known before the first key.
    pub fn definitions(&self) -> Option<&Definitions> {
        self.head.as_ref().map(|head| &head.definitions)
    }

    /// After the last piece.
    pub fn finish(self) -> Result<SavedState, Malformed> {
        let Head { figures, membership, users, leases, functions, definitions, queues, .. } =
            self.head.ok_or(Malformed("snapshot: no head"))?;
        if !self.unread.is_empty() || !self.sections.is_empty() {
            return Err(Malformed("snapshot: number of keys"));
        }
        if self.read.digests().old != figures.digest {
            return Err(Malformed("snapshot: digest"));
        }
        let revision = figures.applied_revision();
        self.history.finish(revision)?;
        let summary = SnapshotSummary {
            keys: self.read.keys(),
            digest: self.read.digests().at(membership.level),
            applied: figures.applied,
            cluster_id: membership.cluster_id,
            is_incomplete: figures.loads.is_incomplete(),
        };
        let (keys, digests) = (self.passed.keys(), self.passed.digests());
        let protected = queues.patterns().collect();
        Ok(SavedState {
            keys,
            digests,
            summary,
            revision,
            users,
            leases,
            functions,
            definitions,
            protected,
        })
    }
}
