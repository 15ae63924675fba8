//! Which keys the operator has marked as a cache, and the entry that evicts some of them. The leader
//! decides when and which (`node/memory/eviction.rs`), so the rules are no part of the state.
//!
//! ```text
//! entry: opcode 1; up to the end: database 1, key, index of its last change 8
//! ```

use crate::entry::opcode::Opcode;
use crate::redis::{DATABASES, Db, database, put_db, read_db};
use crate::table::Table;
use crate::{EventClass, Key, Stay, Store, glob};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_u8, put_u64};
use std::ops::Range;

/// The longest pattern. Matching a key takes up to the product of both lengths.
const EVICTABLE_PATTERN_BYTES_MAX: usize = 256;

/// The value of `--evictable`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Evictable(Vec<(Range<Db>, Vec<u8>)>);

/// Redis's `maxmemory-policy`. The numbers are part of the peer protocol.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum EvictionPolicy {
    VolatileLru = 0,
    VolatileLfu = 1,
    VolatileRandom = 2,
    VolatileTtl = 3,
    AllKeysLru = 4,
    AllKeysLfu = 5,
    AllKeysRandom = 6,
    /// Only `--evictable` marks keys. Queue libraries check for this policy.
    #[default]
    NoEviction = 7,
}

impl EvictionPolicy {
    /// In the order of their numbers.
    pub const ALL: [(Self, &str); 8] = [
        (Self::VolatileLru, "volatile-lru"),
        (Self::VolatileLfu, "volatile-lfu"),
        (Self::VolatileRandom, "volatile-random"),
        (Self::VolatileTtl, "volatile-ttl"),
        (Self::AllKeysLru, "allkeys-lru"),
        (Self::AllKeysLfu, "allkeys-lfu"),
        (Self::AllKeysRandom, "allkeys-random"),
        (Self::NoEviction, "noeviction"),
    ];

    pub fn parse(text: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|(_, name)| text.eq_ignore_ascii_case(name));
        found.map(|(policy, _)| policy).ok_or_else(|| {
            let names = Self::ALL.map(|(_, name)| name).join(", ");
            format!("argument(s) must be one of the following: {names}")
        })
    }

    pub fn name(self) -> &'static str {
        Self::ALL[self as usize].1
    }

    /// A key with a lease may be a lock, so it stays.
    fn spares(self, stay: Stay) -> bool {
        stay.lease().is_some() || (self.is_volatile() && stay.expires_at() == 0)
    }

    fn is_volatile(self) -> bool {
        matches!(
            self,
            Self::VolatileLru | Self::VolatileLfu | Self::VolatileRandom | Self::VolatileTtl
        )
    }
}

/// A key that may be evicted.
#[derive(Debug, Clone)]
pub struct Candidate {
    pub db: Db,
    pub key: Key,
    pub modified: Index,
    /// In milliseconds of Unix time; 0: never.
    pub expires_at: u64,
    /// What it takes in the store.
    pub bytes: usize,
}

/// The keys that begin as a pattern does, numbered from 0 on, so that they can be sampled.
pub struct Candidates<'a> {
    sections: Vec<Section<'a>>,
    pub count: usize,
    policy: EvictionPolicy,
}

/// The strings or the collections of one rule in one database.
struct Section<'a> {
    db: Db,
    table: &'a Table,
    pattern: &'a [u8],
    /// The ranks are those among the keys that expire, because these are fewer.
    is_by_time: bool,
    ranks: Range<usize>,
}

impl Evictable {
    /// Rules with commas between them. Each is a database or `*`, and optionally a colon and a pattern.
    pub fn parse(text: &str) -> Result<Self, String> {
        let rule = |rule: &str| {
            let (db, pattern) = rule.split_once(':').unwrap_or((rule, "*"));
            let databases = match database(db.as_bytes()) {
                Ok(db) => db..db + 1,
                Err(_) if db == "*" => 0..DATABASES as Db,
                Err(_) => {
                    return Err(format!("'{rule}' begins with no database; write 1 or 0:cache:*"));
                }
            };
            match pattern.len() {
                1..=EVICTABLE_PATTERN_BYTES_MAX => Ok((databases, pattern.into())),
                _ => Err(format!("a pattern has 1 to {EVICTABLE_PATTERN_BYTES_MAX} bytes")),
            }
        };
        let rules = text.split(',').map(str::trim).filter(|rule| !rule.is_empty());
        rules.map(rule).collect::<Result<_, _>>().map(Evictable)
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Rules confine a policy, so that no `CONFIG SET` can expose the data beside a cache.
    fn rules(&self, policy: EvictionPolicy) -> impl Iterator<Item = (Range<Db>, &[u8])> {
        let takes_all = self.is_empty() && policy != EvictionPolicy::NoEviction;
        let all = takes_all.then_some((0..DATABASES as Db, &b"*"[..]));
        self.0.iter().map(|(databases, pattern)| (databases.clone(), &pattern[..])).chain(all)
    }

    /// Whether a leader may evict this key.
    pub fn covers(&self, policy: EvictionPolicy, db: Db, key: &[u8], stay: Stay) -> bool {
        let fits =
            |(all, pattern): (Range<Db>, _)| all.contains(&db) && glob::matches(pattern, key);
        !policy.spares(stay) && self.rules(policy).any(fits)
    }

    pub fn candidates<'a>(&'a self, store: &'a Store, policy: EvictionPolicy) -> Candidates<'a> {
        let mut sections = Vec::new();
        for (databases, pattern) in self.rules(policy) {
            let start = glob::literal_prefix(pattern);
            let end = glob::after_prefix(start);
            for (db, store) in store.databases().filter(|(db, _)| databases.contains(db)) {
                for table in [store.strings(), store.collections()] {
                    if policy.is_volatile() && table.totals().expiring == 0 {
                        continue;
                    }
                    let by_name = table.ranks(start, end.as_deref());
                    let is_by_time = policy.is_volatile() && table.due_len() < by_name.len();
                    let ranks = if is_by_time { 0..table.due_len() } else { by_name };
                    sections.push(Section { db, table, pattern, is_by_time, ranks });
                }
            }
        }
        Candidates { count: sections.iter().map(|it| it.ranks.len()).sum(), sections, policy }
    }
}

/// As [`Evictable::parse`] reads it.
impl std::fmt::Display for Evictable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (at, (databases, pattern)) in self.0.iter().enumerate() {
            let db = if databases.len() > 1 { "*".to_owned() } else { databases.start.to_string() };
            write!(
                f,
                "{}{db}:{}",
                if at > 0 { "," } else { "" },
                String::from_utf8_lossy(pattern)
            )?;
        }
        Ok(())
    }
}

impl Candidates<'_> {
    /// The key with this number, if its pattern fits it. Adds the length of the key to `bytes`.
    pub fn get(&self, mut number: usize, bytes: &mut usize) -> Option<Candidate> {
        let Section { db, table, pattern, is_by_time, ranks } = self
            .sections
            .iter()
            .find(|it| number.checked_sub(it.ranks.len()).map(|rest| number = rest).is_none())?;
        let (db, rank) = (*db, ranks.start + number);
        let record = if *is_by_time { table.by_due_time(rank).next() } else { table.at(rank) }?;
        let key = record.key.into();
        let (modified, expires_at) = (record.modified(), record.stay().expires_at());
        let candidate = Candidate { db, key, modified, expires_at, bytes: record.stored_bytes() };
        *bytes += candidate.key.len();
        let stays = self.policy.spares(record.stay());
        (!stays && glob::matches(pattern, &candidate.key)).then_some(candidate)
    }
}

/// An entry that removes keys unless they have changed. Its outcome counts those that it has removed.
#[derive(Debug, PartialEq, Eq)]
pub struct Eviction<'a>(Vec<(Db, &'a [u8], Index)>);

impl<'a> Eviction<'a> {
    /// Adds a key to an entry, which may be empty so far.
    pub fn push(command: &mut Vec<u8>, Candidate { db, key, modified, .. }: &Candidate) {
        if command.is_empty() {
            put_u8(command, Opcode::Evict as u8);
        }
        put_db(command, *db);
        put_blob(command, key);
        put_u64(command, *modified);
    }

    pub fn decode(command: &'a [u8]) -> Result<Self, Malformed> {
        let (mut reader, mut keys) = (Reader::new(command), Vec::new());
        reader.u8("command kind")?;
        while !reader.is_empty() {
            keys.push((read_db(&mut reader)?, reader.blob("key")?, reader.u64("index")?));
        }
        Ok(Eviction(keys))
    }

    pub fn keys(&self) -> impl Iterator<Item = &'a [u8]> {
        self.0.iter().map(|(_, key, _)| *key)
    }

    pub(crate) fn apply(&self, store: &mut Store, at: Index) -> i64 {
        let mut evicted = 0;
        for &(db, key, modified) in &self.0 {
            let store = store.database_mut(db);
            if store.modified(key) == modified
                && store.lease_of(key).is_none()
                && store.remove_uncounted(key, at)
            {
                store.note_event(EventClass::Evicted, "evicted", key);
                evicted += 1;
            }
        }
        evicted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Stay;

    fn all(rules: &str, store: &Store) -> Vec<Candidate> {
        let rules = Evictable::parse(rules).unwrap();
        let candidates = rules.candidates(store, EvictionPolicy::NoEviction);
        (0..candidates.count).filter_map(|number| candidates.get(number, &mut 0)).collect()
    }

    #[test]
    fn only_marked_keys_that_have_not_changed_are_evicted() {
        let store = &mut Store::default();
        for (db, key) in [(0, "c:1"), (0, "c:22"), (0, "job"), (1, "job"), (2, "c:1")] {
            store.database_mut(db).put(key.as_bytes(), b"v", Stay::FOREVER, 1);
        }
        assert_eq!(
            ["", "1", "0:c:?", "*:c:*", "*:*b, 2", "*"].map(|it| all(it, store).len()),
            [0, 1, 1, 3, 3, 5]
        );
        let mut command = Vec::new();
        all("0:c:*,1", store).iter().for_each(|it| Eviction::push(&mut command, it));
        store.put(b"c:1", b"new", Stay::FOREVER, 2);
        assert_eq!(Eviction::decode(&command).unwrap().apply(store, 3), 2);
        assert!(store.item(b"c:1").is_some() && store.total_keys() == 3);
        assert!(Eviction::decode(&command[..command.len() - 1]).is_err());
    }

    #[test]
    fn a_rule_without_a_database_or_with_an_empty_pattern_is_refused() {
        for rules in ["cache:*", "4096", "1:", "1,x"] {
            assert!(Evictable::parse(rules).is_err(), "{rules}");
        }
    }
}
