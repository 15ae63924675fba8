//! Valkey's rules for databases: `db=1,2`, `alldbs` and `resetdbs`. They need feature level 11.

use crate::redis::{Db, USUAL_DATABASES};

/// A set of the first 16 databases. Only the set of them all includes the further ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Databases(u16);

const _: () = assert!(USUAL_DATABASES == u16::BITS as usize);

impl Databases {
    pub const NONE: Databases = Databases(0);
    pub const ALL: Databases = Databases(u16::MAX);
    /// The only one for the other protocols, leases and change streams.
    pub const FIRST: Databases = Databases::only(0);

    pub const fn only(db: Db) -> Self {
        if (db as usize) < USUAL_DATABASES { Databases(1 << db) } else { Databases::ALL }
    }

    pub fn and(self, other: Databases) -> Self {
        Databases(self.0 | other.0)
    }

    /// The lowest of `wanted` that is missing here.
    pub fn first_missing(self, wanted: Databases) -> Option<Db> {
        Databases(wanted.0 & !self.0).iter().next()
    }

    fn iter(self) -> impl Iterator<Item = Db> {
        (0..USUAL_DATABASES as Db).filter(move |db| self.0 & (1 << db) != 0)
    }

    /// The set that replaces the earlier one. `None`: the word is no valid rule for databases.
    pub fn of_rule(word: &[u8]) -> Option<Self> {
        match std::str::from_utf8(word).ok()?.to_ascii_lowercase().as_str() {
            "alldbs" => Some(Databases::ALL),
            "resetdbs" => Some(Databases::NONE),
            word => {
                word.strip_prefix("db=")?.split(',').try_fold(Databases::NONE, |set, number| {
                    let db =
                        number.parse().ok().filter(|db: &Db| usize::from(*db) < USUAL_DATABASES)?;
                    Some(set.and(Databases::only(db)))
                })
            }
        }
    }

    /// What the last such rule in a word says. The word may be a selector.
    pub(super) fn in_word(word: &[u8]) -> Option<Self> {
        let inner = word.strip_prefix(b"(").and_then(|it| it.strip_suffix(b")")).unwrap_or(word);
        inner.rsplit(|byte| *byte == b' ').find_map(Databases::of_rule)
    }

    /// Empty for all databases, so that older releases can read a user without such a rule.
    pub fn rule(self) -> String {
        match self {
            Databases::ALL => String::new(),
            Databases::NONE => "resetdbs".to_owned(),
            _ => format!("db={}", Vec::from_iter(self.iter().map(|it| it.to_string())).join(",")),
        }
    }
}
