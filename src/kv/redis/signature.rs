//! The plain data that every Redis command has, whether the state machine or the client's node executes
//! it: its name, arity, flags, ACL categories, keys, feature level and texts.

use super::key_specs::KeySpec;
use crate::{FIRST_LEVEL, FeatureLevel};

#[derive(Debug, Clone, Copy)]
pub struct Signature {
    /// In lower case. A subcommand is named as in Redis: `client|list`.
    pub name: &'static str,
    pub arity: Arity,
    pub nesting: Nesting,
    flags: u32,
    pub categories: Categories,
    pub keys: &'static [KeySpec],
    /// The feature level that the cluster needs for the command. An option may need a higher one.
    pub level: FeatureLevel,
    pub usage: &'static str,
    pub summary: &'static str,
    /// What differs from Redis, in Markdown.
    pub differences: &'static str,
}

impl Signature {
    /// `flags` has the names of [`Flag`]s, and ACL categories with `@`.
    pub const fn new(
        name: &'static str,
        arity: Arity,
        nesting: Nesting,
        flags: &str,
        keys: &'static [KeySpec],
    ) -> Self {
        let (flags, categories) = parse_flags(flags);
        let (level, usage, summary, differences) = (FIRST_LEVEL, "", "", "");
        Signature {
            name,
            arity,
            nesting,
            flags,
            categories,
            keys,
            level,
            usage,
            summary,
            differences,
        }
    }

    #[inline]
    pub const fn has(&self, flag: Flag) -> bool {
        self.flags & (1 << flag as u32) != 0
    }

    pub fn reported_flags(&self) -> impl Iterator<Item = &'static str> {
        REPORTED_FLAGS.into_iter().filter(|(_, flag)| self.has(*flag)).map(|(name, _)| name)
    }
}

/// How many arguments follow the name, or the name of the subcommand.
#[derive(Debug, Clone, Copy)]
pub struct Arity {
    pub min: usize,
    pub max: usize,
}

pub const fn exactly(count: usize) -> Arity {
    between(count, count)
}

pub const fn at_least(min: usize) -> Arity {
    between(min, usize::MAX)
}

pub const fn between(min: usize, max: usize) -> Arity {
    Arity { min, max }
}

impl Arity {
    pub fn allows(self, count: usize) -> bool {
        (self.min..=self.max).contains(&count)
    }
}

/// Whether `MULTI` may queue the command, and whether a script may call it.
#[derive(Debug, Clone, Copy)]
pub enum Nesting {
    Anywhere,
    NoScript,
    /// A transaction runs it as a script.
    NoMulti,
    /// No script may call it, and no entry can have it as a step. So a transaction executes its commands
    /// one by one, which is atomic if only one of them uses keys.
    Apart,
    /// Neither.
    TopLevel,
}

#[derive(Debug, Clone, Copy)]
pub enum Flag {
    Write,
    ReadOnly,
    DenyOom,
    /// If there is nothing to return, its client may wait.
    Blocking,
    Fast,
    /// A client may send it before it has authenticated.
    NoAuth,
    /// A RESP2 client may send it while it has subscriptions.
    Subscribed,
    /// A client may send it while it receives `CHANGES`.
    Streaming,
    /// It is not in `@write`, but the audit log treats it as a write.
    MayWrite,
    /// Another command follows its second argument. ACL rules and the audit log apply to that one too.
    Wraps,
    /// It deletes the keys of a lease, which it does not name.
    EndsLease,
    /// Its reply for one key is a number or a word, whatever the key holds.
    ShortReply,
    /// Unless it names a key, it uses all keys, and the scratch store of scripts has only those that
    /// were named.
    WholeStore,
    /// As in Redis, it does not keep its keys from being evicted.
    NoTouch,
}

/// The flags that `COMMAND INFO` reports, under Redis's names.
const REPORTED_FLAGS: [(&str, Flag); 5] = [
    ("write", Flag::Write),
    ("readonly", Flag::ReadOnly),
    ("denyoom", Flag::DenyOom),
    ("blocking", Flag::Blocking),
    ("fast", Flag::Fast),
];

const INTERNAL_FLAGS: [(&str, Flag); 9] = [
    ("no_auth", Flag::NoAuth),
    ("subscribed", Flag::Subscribed),
    ("streaming", Flag::Streaming),
    ("may_write", Flag::MayWrite),
    ("wraps", Flag::Wraps),
    ("ends_lease", Flag::EndsLease),
    ("short_reply", Flag::ShortReply),
    ("whole_store", Flag::WholeStore),
    ("no_touch", Flag::NoTouch),
];

/// All ACL categories of Redis 7, in its order, and those of its modules. Some have no command here.
pub const CATEGORIES: [&str; 23] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
    "json",
    "search",
];

/// A set of [`CATEGORIES`].
#[derive(Debug, Clone, Copy)]
pub struct Categories(u32);

impl Categories {
    /// The words of `text` that begin with `@`.
    pub const fn of(text: &str) -> Self {
        parse_flags(text).1
    }

    pub fn contains(self, category: &str) -> bool {
        let mut bits = self.0;
        while bits != 0 && CATEGORIES[bits.trailing_zeros() as usize] != category {
            bits &= bits - 1;
        }
        bits != 0
    }
}

/// Parses flags and categories with a space between two, such as `write denyoom @write @string @slow`.
const fn parse_flags(text: &str) -> (u32, Categories) {
    let (mut flags, mut categories) = (0, 0);
    let mut rest = text.as_bytes();
    while !rest.is_empty() {
        let mut end = 0;
        while end < rest.len() && rest[end] != b' ' {
            end += 1;
        }
        let (word, after) = rest.split_at(end);
        match word {
            [b'@', name @ ..] => categories |= category_bit(name),
            name => {
                let bit = flag_bit(name, &REPORTED_FLAGS) | flag_bit(name, &INTERNAL_FLAGS);
                assert!(bit != 0, "a row of the command table has an unknown flag");
                flags |= bit;
            }
        }
        rest = after.trim_ascii_start();
    }
    assert!(categories != 0, "a row of the command table has no ACL category");
    (flags, Categories(categories))
}

const fn category_bit(name: &[u8]) -> u32 {
    let mut at = 0;
    while at < CATEGORIES.len() {
        if name.eq_ignore_ascii_case(CATEGORIES[at].as_bytes()) {
            return 1 << at;
        }
        at += 1;
    }
    panic!("a row of the command table has an unknown ACL category")
}

const fn flag_bit(name: &[u8], mut flags: &[(&str, Flag)]) -> u32 {
    while let [(known, flag), rest @ ..] = flags {
        if name.eq_ignore_ascii_case(known.as_bytes()) {
            return 1 << *flag as u32;
        }
        flags = rest;
    }
    0
}
