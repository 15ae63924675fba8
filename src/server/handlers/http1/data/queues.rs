//! `/queues.json`: the lists, sorted sets and streams of all databases, and who waits for them.
//!
//! The node keeps no index and no samples for this, so it costs nothing while nobody looks. Each
//! request passes a part of the collections. The page puts the parts together, and compares them with
//! those of its earlier passes.

use super::libraries::{self, JobState, LibraryKey};
use super::text::{self, Query};
use super::{PAGE_LOOKED_KEYS_MAX, PAGE_ROWS_MAX, Refusal, Viewer};
use raftkv_kv::collections::{Collection, EntryId, PendingList, Type};
use raftkv_kv::redis::waiting::Source;
use raftkv_kv::redis::{DATABASES, Db, USUAL_DATABASES};
use raftkv_kv::{KeyRecord, PARKED_PREFIX, has_known_jobs};
use raftkv_util::base64;
use raftkv_util::json::Object;
use raftkv_util::sorting;
use raftkv_util::vec_map::VecMap;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The most collections that one request passes. Most are hashes and sets, which cost next to nothing.
const PAGE_PASSED_KEYS_MAX: usize = 20_000;
/// The most consumer groups that a stream shows.
const PAGE_GROUPS_MAX: usize = 16;
/// A group with a longer name is left out, because each look-up copies the name.
const PAGE_GROUP_NAME_BYTES_MAX: usize = 1024;
/// How much of a key a cursor has, so that it fits into the head of a request.
const CURSOR_KEY_BYTES: usize = 1024;
/// How much of each end of an element tells it from others.
const FINGERPRINT_BYTES: usize = 1024;

/// A place among the collections: so many after the first whose name is not below `start`.
#[derive(Default)]
struct Cursor {
    db: Db,
    skipped: usize,
    start: Vec<u8>,
}

impl Cursor {
    fn parse(text: &[u8]) -> Option<Cursor> {
        let mut parts = str::from_utf8(text).ok()?.splitn(3, '.');
        let db = parts.next()?.parse().ok().filter(|db| usize::from(*db) < DATABASES)?;
        let skipped = parts.next()?.parse().ok()?;
        Some(Cursor { db, skipped, start: base64::decode(parts.next()?.as_bytes())? })
    }

    fn text(&self) -> String {
        format!("{}.{}.{}", self.db, self.skipped, base64::encode(&self.start))
    }
}

struct Candidate<'a> {
    db: Db,
    key: &'a [u8],
    key_type: Type,
    /// `None`: the key does not exist, but clients wait for it or hold its elements.
    collection: Option<KeyRecord<'a>>,
    length: usize,
    library: Option<LibraryKey<'a>>,
    blocked: usize,
}

/// How many elements of each key were popped and are not confirmed yet, and the type of that key.
type Held<'a> = BTreeMap<(Db, &'a [u8]), (usize, Type)>;

impl<'a> Viewer<'a> {
    /// The queues in one part of the store: those of libraries and those with waiters first, and then
    /// the longest. `next` has the beginning of a key, so the user must be allowed to list all keys.
    pub(super) fn queues(&mut self, query: &Query<'_>) -> Result<Object, Refusal> {
        // Whoever may use these may use all.
        for db in 0..USUAL_DATABASES as Db {
            self.db = db;
            self.check_listing(&[], None)?;
        }
        let parse = |text: Vec<u8>| Cursor::parse(&text).ok_or(Refusal::Invalid("from"));
        let from = query.bytes("from")?.map(parse).transpose()?;
        let held = self.held();
        let mut found = if from.is_none() { self.missing_keys(&held) } else { Vec::new() };
        let next = self.pass_collections(&from.unwrap_or_default(), &mut found);
        let held_of =
            |it: &Candidate<'_>| held.get(&(it.db, it.key)).map_or(0, |(count, _)| *count);
        let is_in_use = |it: &Candidate<'_>| it.library.is_some() || it.blocked + held_of(it) > 0;
        sorting::sort_by_key(&mut found, |it| Reverse((is_in_use(it), it.length)));
        let row = |it| self.queue_row(it).with("held_elements", held_of(it));
        let rows: Vec<_> = found.iter().take(PAGE_ROWS_MAX).map(row).collect();
        let object = Object::default().with("omitted", found.len() - rows.len());
        Ok(object.with_all("queues", rows).with("next", next.map(|it| it.text()).as_ref()))
    }

    /// There is about one hold for each connection of the cluster.
    fn held(&mut self) -> Held<'a> {
        let mut held = Held::new();
        for hold in self.machine.queues().holds() {
            let (count, _) = held.entry((hold.db, &*hold.key)).or_insert((0, hold.key_type()));
            *count += hold.elements();
            self.other_steps += 1;
        }
        held
    }

    /// An empty list has no key, but its workers show that it is a queue.
    fn missing_keys(&mut self, held: &Held<'a>) -> Vec<Candidate<'a>> {
        let waited_for = self.waiting.waited_keys().map(|(db, key, it)| ((db, key), it.key_type()));
        let keys = held.iter().map(|(key, (_, key_type))| (*key, *key_type)).chain(waited_for);
        let keys: VecMap<_, _> = keys.take(PAGE_LOOKED_KEYS_MAX).collect();
        let mut found = Vec::new();
        for ((db, key), key_type) in keys {
            if self.has_looked_enough() {
                break;
            }
            match self.store.database(db).and_then(|store| store.collections().get(key)) {
                Some(_) => self.look_at(key),
                None => found.extend(self.candidate(db, key, key_type, None)),
            }
        }
        found
    }

    /// Returns where the next request goes on. It passes at least one key, so every pass ends.
    fn pass_collections(
        &mut self,
        from: &Cursor,
        found: &mut Vec<Candidate<'a>>,
    ) -> Option<Cursor> {
        let (store, mut passed) = (self.store, 0);
        for (db, store) in store.databases().skip(usize::from(from.db)) {
            let all = store.collections();
            let rank_of = |key: &[u8]| all.ranks(key, None).start;
            let first = match db == from.db {
                true => rank_of(&from.start).saturating_add(from.skipped).min(all.len()),
                false => 0,
            };
            for (rank, record) in (first..).zip(all.iter(first..all.len())) {
                if passed >= PAGE_PASSED_KEYS_MAX || (passed > 0 && self.has_looked_enough()) {
                    let start = record.key[..record.key.len().min(CURSOR_KEY_BYTES)].to_vec();
                    self.other_steps += passed as u64;
                    return Some(Cursor { db, skipped: rank - rank_of(&start), start });
                }
                passed += 1;
                let key_type = record.key_type();
                if matches!(key_type, Type::List | Type::SortedSet | Type::Stream) {
                    found.extend(self.candidate(db, record.key, key_type, Some(record)));
                }
            }
        }
        self.other_steps += passed as u64;
        None
    }

    /// `None`: the user may not read the key, or nobody waits for it and it is no queue. That holds for
    /// a library's own records, and for unknown keys that expire, such as those of rate limiters.
    fn candidate(
        &mut self,
        db: Db,
        key: &'a [u8],
        key_type: Type,
        collection: Option<KeyRecord<'a>>,
    ) -> Option<Candidate<'a>> {
        self.look_at(key);
        self.db = db;
        self.check_elements(key, key_type).ok()?;
        let store = self.store.database(db);
        let exists = |other: &[u8]| store.is_some_and(|store| store.is_collection(other));
        let library = match key.strip_prefix(PARKED_PREFIX) {
            Some(queue) => libraries::recognise(queue, &exists)
                .map(|found| LibraryKey { state: JobState::Parked, ..found }),
            None => libraries::recognise(key, &exists),
        };
        let blocked = self.waiting.waiters_of(db, key).map(|(_, waiters)| waiters).sum();
        let is_internal = library.as_ref().is_some_and(|it| it.state == JobState::Internal);
        let length = collection.map_or(0, |record| record.collection().cardinality());
        let found = Candidate { db, key, key_type, collection, length, library, blocked };
        let is_temporary = key_type != Type::Stream
            && collection.is_some_and(|record| record.stay().expires_at() > 0)
            && found.library.is_none()
            && !self.is_protected(&found);
        (blocked > 0 || !(is_internal || is_temporary)).then_some(found)
    }

    fn is_protected(&self, found: &Candidate<'_>) -> bool {
        let (queues, level) = (self.machine.queues(), self.machine.membership().level);
        let is_of_celery = found.library.as_ref().is_some_and(|it| it.library == "Celery");
        let store = self.machine.store().database(found.db);
        match found.key_type {
            _ if store.is_some_and(|store| has_known_jobs(store, found.key)) => true,
            Type::List if is_of_celery && queues.covers_celery(level) => true,
            Type::List | Type::SortedSet => queues.rule_of(found.key).is_some(),
            _ => false,
        }
    }

    fn queue_row(&self, found: &Candidate<'_>) -> Object {
        let Candidate { db, key, key_type, collection, blocked, .. } = *found;
        let mut row = Object::default()
            .with("db", u32::from(db))
            .with("key", &text::line(key))
            .with("type", key_type.name())
            .with("elements", found.length)
            .with("blocked_clients", blocked)
            .with("protected", self.is_protected(found));
        if let Some(LibraryKey { library, queue, state }) = &found.library {
            row = row.with("library", *library).with("queue", &text::line(queue));
            row = row.with("state", state.name());
        }
        match &collection.map(|record| record.collection()) {
            Some(stream) if key_type == Type::Stream => self.with_groups(row, db, key, stream),
            Some(collection) => row.with_all("ends", &ends(collection)),
            None => row,
        }
    }

    /// Adds the consumer groups of a stream, if the user may run `XINFO GROUPS`.
    pub(super) fn with_groups(
        &self,
        row: Object,
        db: Db,
        key: &[u8],
        stream: &Collection,
    ) -> Object {
        if self.check_command(db, &[b"xinfo", b"groups", key]).is_err() {
            return row;
        }
        let (count, groups) = stream.groups();
        let groups = groups
            .take(PAGE_GROUPS_MAX)
            .filter(|(name, _)| name.len() <= PAGE_GROUP_NAME_BYTES_MAX);
        let groups = groups.map(|(name, group)| {
            let after = |first| stream.entries_between(first, EntryId::MAX).len();
            let is_group = |source: &Source| matches!(source, Source::Group(it) if **it == *name);
            let waiters = self.waiting.waiters_of(db, key).find(|(source, _)| is_group(source));
            Object::default()
                .with("name", &super::collections::shortened(name))
                .with("lag", group.last_delivered.next().map_or(0, after))
                .with("pending", stream.pending_ranks(&PendingList::of_group(name)).len())
                .with("consumers", stream.consumers(name).0)
                .with("last_delivered_id", &group.last_delivered.to_string())
                .with("blocked_clients", waiters.map_or(0, |(_, waiters)| waiters))
        });
        row.with("group_count", count).with_all("groups", groups)
    }
}

/// Fingerprints of the two ends of a list. Pushes change one end and pops the other, so they show that a
/// queue moves although its length stays the same. Workers take the lowest scores of a sorted set, so
/// there the first member stands for both ends.
fn ends(collection: &Collection) -> [String; 2] {
    let ends = match collection.key_type() {
        _ if collection.cardinality() == 0 => Default::default(),
        Type::SortedSet => [0, 0].map(|rank| collection.member_at(rank).0),
        _ => [0, collection.len() - 1].map(|rank| collection.at(rank).unwrap_or_default().1),
    };
    ends.map(|element| {
        let length = element.len().min(FINGERPRINT_BYTES);
        let (head, tail) = (&element[..length], &element[element.len() - length..]);
        format!("{:016x}", xxh3_64_with_seed(head, xxh3_64(tail)))
    })
}
