//! Reads a snapshot key by key, and keeps none of them. So it needs only the memory of the largest key.
//!
//! It checks the form of every key, their order, their number and the digest. Unlike a
//! [`super::Loader`], it cannot notice a name that is both a string and a collection.

use super::{HEAD_BYTES_MAX, Head, Incomplete, next_item, read_head};
use crate::kv::blobs::next_field;
use crate::kv::collections::{CollectionLoader, Collections};
use crate::kv::history::HistoryLoader;
use crate::kv::level::members_count_versions;
use crate::kv::redis::{DATABASES, Db};
use crate::kv::store::databases::digest_of_database;
use crate::kv::{Data, Key, LARGE_LEVEL, Store};
use crate::raft::Index;
use crate::util::codec::{Malformed, Reader};
use std::collections::VecDeque;

/// A key of a snapshot or of one of Redis's files.
pub(crate) struct SavedKey {
    pub db: usize,
    pub key: Key,
    pub data: Data,
    /// In milliseconds of Unix time; 0: never.
    pub expires_at: u64,
    /// The time to live of its lease, if it has one.
    pub lease_ms: Option<u64>,
}

/// What a whole snapshot holds.
#[derive(Clone, Copy)]
pub(crate) struct SnapshotSummary {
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
pub(crate) struct KeyStream {
    unread: Vec<u8>,
    head: Option<Head>,
    sections: VecDeque<Section>,
    /// The last key of the present section.
    last: Option<Key>,
    collections: CollectionLoader,
    history: HistoryLoader,
    /// For each database, the number of its keys and the sum of their digests.
    sums: [(u64, u64); DATABASES],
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
        let has_history = self.head.as_ref().is_some_and(|it| it.membership.level >= LARGE_LEVEL);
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
        if left == 0 {
            self.sections.pop_front();
            self.last = None;
            return Ok(true);
        }
        let (saved, digest) = if kind == SectionKind::Strings {
            let has_versions = db == 0 && members_count_versions(&head.membership);
            let Some((key, item, after)) = next_item(rest, has_versions)? else { return Ok(false) };
            let ttl_of = |id| head.leases.get(id).ok_or(Malformed("snapshot: lease of a key"));
            let lease_ms = item.stay.lease().map(ttl_of).transpose()?.map(|lease| lease.ttl_ms);
            if item.modified > head.figures.applied_revision() {
                return Err(Malformed("snapshot: index of a key"));
            }
            *rest = after;
            let (digest, expires_at) = (item.digest(), item.expires_at());
            let data = Data::String(item.value);
            (SavedKey { db, key: key.into(), data, expires_at, lease_ms }, digest)
        } else {
            let mut one = Collections::default();
            self.collections.feed(rest, &mut one, 1)?;
            let Some(slot) = one.iter(0..1).next().cloned() else { return Ok(false) };
            let (data, expires_at) = (Data::Collection(slot.collection), slot.expires_at);
            (SavedKey { db, key: slot.key, data, expires_at, lease_ms: None }, one.digest())
        };
        section.left -= 1;
        if self.last.replace(saved.key.clone()).is_some_and(|last| *last >= *saved.key) {
            return Err(Malformed("snapshot: order of keys"));
        }
        if kind != SectionKind::Unfinished {
            let (count, sum) = self.sums[db];
            self.sums[db] = (count + 1, sum.wrapping_add(digest));
            keys.push(saved);
        }
        Ok(true)
    }

    /// The code of each library of functions.
    pub fn libraries(&self) -> impl Iterator<Item = &[u8]> {
        self.head.iter().flat_map(|head| head.functions.libraries()).map(|it| &it.code[..])
    }

    /// Whether elements of protected queues are held for clients, and so are in no key.
    pub fn has_holds(&self) -> bool {
        self.head.as_ref().is_some_and(|head| head.queues.holds().next().is_some())
    }

    /// After the last piece.
    pub fn finish(self) -> Result<SnapshotSummary, Malformed> {
        let Head { figures, membership, .. } = self.head.ok_or(Malformed("snapshot: no head"))?;
        if !self.unread.is_empty() || !self.sections.is_empty() {
            return Err(Malformed("snapshot: number of keys"));
        }
        let others = self.sums.iter().enumerate().skip(1).filter(|(_, (keys, _))| *keys > 0);
        let others = others.map(|(db, (_, sum))| digest_of_database(db as Db, *sum));
        if others.fold(self.sums[0].1, u64::wrapping_add) != figures.digest {
            return Err(Malformed("snapshot: digest"));
        }
        self.history.finish(figures.applied_revision())?;
        Ok(SnapshotSummary {
            keys: self.sums.iter().map(|(keys, _)| keys).sum(),
            digest: figures.digest,
            applied: figures.applied,
            cluster_id: membership.cluster_id,
            is_incomplete: figures.loads.is_incomplete(),
        })
    }
}
