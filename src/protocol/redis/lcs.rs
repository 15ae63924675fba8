//! `LCS`: the longest common subsequence of two values. If there are several, it is the one that
//! Redis finds.

use super::args::{SYNTAX_ERROR, integer};
use crate::protocol::redis::resp::{Version, put_array, put_bulk, put_error, put_integer, put_map};

/// The most pairs of bytes that one `LCS` compares: the product of both lengths. They take about 2
/// ms, and a byte of memory each.
pub const LCS_PAIRS_MAX: usize = 1024 * 1024;

/// What the client wants to know of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lcs {
    Bytes,
    Length,
    /// Where its parts are in both values. The last part comes first.
    Matches {
        /// Shorter parts are left out.
        bytes_min: usize,
        with_length: bool,
    },
}

/// A part of it that both values have in one piece: where it begins in each of them, and its length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Match {
    first: (usize, usize),
    bytes: usize,
}

pub(super) fn options(mut words: &[&[u8]]) -> Result<Lcs, String> {
    let (mut length, mut matches, mut with_length, mut bytes_min) = (false, false, false, 0);
    while let Some((word, rest)) = words.split_first() {
        words = rest;
        match (word.to_ascii_lowercase().as_slice(), rest) {
            (b"len", _) => length = true,
            (b"idx", _) => matches = true,
            (b"withmatchlen", _) => with_length = true,
            (b"minmatchlen", [number, rest @ ..]) => {
                bytes_min = usize::try_from(integer(number)?).unwrap_or(0);
                words = rest;
            }
            _ => return Err(SYNTAX_ERROR.to_owned()),
        }
    }
    match (length, matches) {
        (true, true) => {
            Err("ERR If you want both the length and indexes, please just use IDX.".to_owned())
        }
        (true, false) => Ok(Lcs::Length),
        (false, true) => Ok(Lcs::Matches { bytes_min, with_length }),
        (false, false) => Ok(Lcs::Bytes),
    }
}

impl Lcs {
    pub(super) fn put(self, out: &mut Vec<u8>, version: Version, a: &[u8], b: &[u8]) {
        if pairs(a, b) > LCS_PAIRS_MAX {
            let error = format!(
                "ERR LCS of {} and {} bytes: the product of both lengths may be up to {LCS_PAIRS_MAX}",
                a.len(),
                b.len()
            );
            return put_error(out, &error);
        }
        let table = Table::new(a, b);
        let (bytes_min, with_length) = match self {
            Lcs::Length => return put_integer(out, table.length as i64),
            Lcs::Bytes => {
                let parts = table.matches().into_iter().rev();
                let parts = parts.map(|Match { first, bytes }| &a[first.0..first.0 + bytes]);
                return put_bulk(out, &parts.collect::<Vec<_>>().concat());
            }
            Lcs::Matches { bytes_min, with_length } => (bytes_min, with_length),
        };
        let mut matches = table.matches();
        matches.retain(|part| part.bytes >= bytes_min);
        put_map(out, version, 2);
        put_bulk(out, b"matches");
        put_array(out, matches.len());
        for Match { first, bytes } in matches {
            put_array(out, 2 + usize::from(with_length));
            for first in [first.0, first.1] {
                put_array(out, 2);
                put_integer(out, first as i64);
                put_integer(out, (first + bytes - 1) as i64);
            }
            if with_length {
                put_integer(out, bytes as i64);
            }
        }
        put_bulk(out, b"len");
        put_integer(out, table.length as i64);
    }
}

/// How many pairs of bytes are compared.
fn pairs(a: &[u8], b: &[u8]) -> usize {
    a.len().saturating_mul(b.len())
}

/// For each pair of bytes, which way the subsequence goes.
struct Table<'a> {
    a: &'a [u8],
    b: &'a [u8],
    /// For each pair: the subsequence up to here is longer without the byte of `a` than without
    /// that of `b`.
    skips_a: Vec<bool>,
    length: usize,
}

impl<'a> Table<'a> {
    fn new(a: &'a [u8], b: &'a [u8]) -> Self {
        let mut skips_a = Vec::with_capacity(pairs(a, b));
        // The longest lengths up to a byte of `a`, and each of `b`.
        let mut lengths = vec![0_u32; b.len()];
        for x in a {
            let (mut diagonal, mut left) = (0, 0);
            for (y, length) in b.iter().zip(&mut lengths) {
                let above = *length;
                skips_a.push(above > left);
                left = if x == y { diagonal + 1 } else { above.max(left) };
                diagonal = above;
                *length = left;
            }
        }
        let length = lengths.last().map_or(0, |length| *length as usize);
        Table { a, b, skips_a, length }
    }

    /// The last part comes first.
    fn matches(&self) -> Vec<Match> {
        let mut matches: Vec<Match> = Vec::new();
        let (mut i, mut j) = (self.a.len(), self.b.len());
        while i > 0 && j > 0 {
            if self.a[i - 1] == self.b[j - 1] {
                match matches.last_mut() {
                    Some(part) if part.first == (i, j) => {
                        *part = Match { first: (i - 1, j - 1), bytes: part.bytes + 1 };
                    }
                    _ => matches.push(Match { first: (i - 1, j - 1), bytes: 1 }),
                }
                (i, j) = (i - 1, j - 1);
            } else if self.skips_a[(i - 1) * self.b.len() + j - 1] {
                i -= 1;
            } else {
                j -= 1;
            }
        }
        matches
    }
}
