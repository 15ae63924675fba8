//! Key specs: where the keys of a command are among its arguments, and what it does with them.
//!
//! Positions count from 0, after the name and the subcommand. A row lists its specs in order:
//!
//! | command | key specs |
//! |---|---|
//! | `RENAME key new` | `key(0, ReadWrite), key(1, Write)` |
//! | `BLPOP key [key ...] timeout` | `keys_from(0, ReadWrite).except_last(1)` |
//! | `ZUNIONSTORE destination numkeys key [key ...]` | `key(0, Write), counted(1, Read)` |
//! | `XREAD ... STREAMS key [key ...] id [id ...]` | `found_by(streams, Read)` |
//! | `SORT key ... [STORE destination]` | `key(0, Read), found_by(destination, Write)` |

use crate::{KeyAccess, parse_integer};
use std::ops::Range;

#[derive(Debug, Clone, Copy)]
pub struct KeySpec {
    positions: Positions,
    access: Access,
}

/// What ACL rules must allow for a key.
#[derive(Debug, Clone, Copy)]
pub enum Access {
    Read,
    Write,
    /// It writes, and its reply says something about the old value.
    ReadWrite,
    /// Any rule for the key is enough to see whether it exists, and how long it is.
    Metadata,
    /// A script declares the key. As in Redis, it counts as read, and as written unless the command
    /// is read-only. The rules also apply to each command that the script calls.
    Declared,
    /// It depends on the arguments.
    DependsOn(fn(&[&[u8]]) -> KeyAccess),
}

#[derive(Debug, Clone, Copy)]
enum Positions {
    One(usize),
    ToEnd { first: usize, step: usize, except_last: usize },
    Counted { count_at: usize, step: usize },
    FoundBy(fn(&[&[u8]]) -> Range<usize>),
}

pub const fn key(position: usize, access: Access) -> KeySpec {
    KeySpec { positions: Positions::One(position), access }
}

/// All arguments from `first` on.
pub const fn keys_from(first: usize, access: Access) -> KeySpec {
    KeySpec { positions: Positions::ToEnd { first, step: 1, except_last: 0 }, access }
}

/// Keys and values in turn.
pub const fn pairs(access: Access) -> KeySpec {
    KeySpec { positions: Positions::ToEnd { first: 0, step: 2, except_last: 0 }, access }
}

/// Each key is followed by two other arguments.
pub const fn triples(access: Access) -> KeySpec {
    KeySpec { positions: Positions::ToEnd { first: 0, step: 3, except_last: 0 }, access }
}

/// The argument at `count_at` says how many keys follow it.
pub const fn counted(count_at: usize, access: Access) -> KeySpec {
    KeySpec { positions: Positions::Counted { count_at, step: 1 }, access }
}

/// The argument at `count_at` says how many pairs of a key and a value follow it.
pub const fn counted_pairs(count_at: usize, access: Access) -> KeySpec {
    KeySpec { positions: Positions::Counted { count_at, step: 2 }, access }
}

/// For keys that only a parser of the options can find.
pub const fn found_by(find: fn(&[&[u8]]) -> Range<usize>, access: Access) -> KeySpec {
    KeySpec { positions: Positions::FoundBy(find), access }
}

impl KeySpec {
    /// After [`keys_from`]: the last arguments are not keys.
    pub const fn except_last(self, except_last: usize) -> KeySpec {
        let Positions::ToEnd { first, step, .. } = self.positions else {
            panic!("only keys that reach the end can leave out the last arguments")
        };
        KeySpec { positions: Positions::ToEnd { first, step, except_last }, ..self }
    }

    /// The arguments may be invalid. Then it finds the keys that are there, or none.
    pub fn keys<'a>(&self, args: &'a [&'a [u8]]) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        self.places(args).map(|place| args[place])
    }

    #[inline]
    pub(super) fn places(&self, args: &[&[u8]]) -> impl Iterator<Item = usize> + use<> {
        let (positions, step) = match self.positions {
            Positions::One(at) => (at..at + 1, 1),
            Positions::ToEnd { first, step, except_last } => {
                (first..args.len().saturating_sub(except_last), step)
            }
            Positions::Counted { count_at, step } => {
                let count = args.get(count_at).and_then(|count| parse_integer(count));
                let count = count.and_then(|count| usize::try_from(count).ok()).unwrap_or(0);
                (count_at + 1..count.saturating_mul(step).saturating_add(count_at + 1), step)
            }
            Positions::FoundBy(find) => (find(args), 1),
        };
        if positions.end <= args.len() { positions } else { 0..0 }.step_by(step)
    }

    /// `None`: a script declares these keys, and may not use them at all.
    pub fn access(&self, args: &[&[u8]]) -> Option<KeyAccess> {
        match self.access {
            Access::Read => Some(KeyAccess::READ),
            Access::Write => Some(KeyAccess::WRITE),
            Access::ReadWrite => Some(KeyAccess::BOTH),
            Access::Metadata => Some(KeyAccess::NONE),
            Access::Declared => None,
            Access::DependsOn(access) => Some(access(args)),
        }
    }

    /// How many of the arguments [`KeySpec::places`] needs at most.
    pub(super) fn arguments_needed(&self) -> usize {
        if let Positions::One(at) = self.positions { at + 1 } else { usize::MAX }
    }

    /// Whether the positions depend on the arguments.
    pub fn is_movable(&self) -> bool {
        self.fixed_range().is_none()
    }

    const fn fixed_range(&self) -> Option<(i64, i64, i64)> {
        match self.positions {
            Positions::One(at) => Some((at as i64 + 1, at as i64 + 1, 1)),
            Positions::ToEnd { first, step, except_last } => {
                Some((first as i64 + 1, -1 - except_last as i64, step as i64))
            }
            Positions::Counted { .. } | Positions::FoundBy(_) => None,
        }
    }
}

/// The first key, the last key and the step between keys, as `COMMAND INFO` reports them: the name is at
/// 0, negative positions count from the end, and movable keys are left out. All 0: there is no key.
pub const fn reported_range(mut specs: &[KeySpec]) -> (i64, i64, i64) {
    let mut range = (0, 0, 0);
    while let [spec, rest @ ..] = specs {
        if let Some((first, last, step)) = spec.fixed_range() {
            range = (if range.0 == 0 { first } else { range.0 }, last, step);
        }
        specs = rest;
    }
    range
}

#[cfg(test)]
mod tests {
    use super::Access::Read;
    use super::*;

    #[test]
    fn keys_are_found_wherever_they_are_and_invalid_arguments_have_none() {
        let last = found_by(|args| args.len() - 1..args.len(), Read);
        for (spec, line, expected) in [
            (key(1, Read), "a b c", "b"),
            (key(1, Read), "a", ""),
            (pairs(Read), "a 1 b 2", "a b"),
            (keys_from(0, Read).except_last(1), "a b 0", "a b"),
            (keys_from(2, Read).except_last(1), "a", ""),
            (counted(1, Read), "x 2 a b LEFT", "a b"),
            (counted_pairs(0, Read), "2 a 1 b 2 NX", "a b"),
            (counted(0, Read), "3 a b", ""),
            (counted(0, Read), "-1 a", ""),
            (counted(0, Read), "9223372036854775807 a", ""),
            (last, "a STORE b", "b"),
        ] {
            let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
            let keys = spec.keys(&args).collect::<Vec<_>>().join(&b' ');
            assert_eq!(keys, expected.as_bytes(), "{line}");
        }
    }

    /// Redis reports the same for `BLPOP` and `ZUNIONSTORE`.
    #[test]
    fn only_fixed_positions_are_reported() {
        assert_eq!(reported_range(&[keys_from(0, Read).except_last(1)]), (1, -2, 1));
        assert_eq!(reported_range(&[key(0, Read), counted(1, Read)]), (1, 1, 1));
    }
}
