//! `LCS`: the longest common subsequence of two values. If there are several, it is the one that
//! Redis finds.

use super::args::{SYNTAX_ERROR, integer};
use crate::redis::resp::{Version, put_array, put_bulk, put_error, put_integer, put_map};

/// The most pairs of bytes that one `LCS` compares: the product of both lengths, as in Redis.
pub const LCS_PAIRS_MAX: usize = 128 * 1024 * 1024;
/// So many pairs are compared in one step.
pub(super) const PAIRS_PER_STEP: usize = u64::BITS as usize;
/// The table is kept only for so many rows at a time, and computed again on the way back.
const BLOCK_ROWS: usize = 256;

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
                "ERR LCS of {} and {} bytes: the product of both lengths, with the shorter one \
                 rounded up to a multiple of 64, may be up to {LCS_PAIRS_MAX}",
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

/// How many pairs of bytes are compared. The shorter value fills whole steps.
fn pairs(a: &[u8], b: &[u8]) -> usize {
    a.len().min(b.len()).next_multiple_of(PAIRS_PER_STEP).saturating_mul(a.len().max(b.len()))
}

/// The usual table of the lengths for all prefixes of both values, as bits (Crochemore and others, "A
/// fast and practical bit-vector algorithm for the longest common subsequence problem"). It has a row
/// for each byte of the longer value. A bit of a row is clear if its byte of the shorter value makes the
/// subsequence longer.
struct Table<'a> {
    a: &'a [u8],
    b: &'a [u8],
    /// The length of a row.
    words: usize,
    /// For each of the 256 bytes, a row that says where the shorter value has it.
    places: Vec<u64>,
    /// The row before each block.
    beginnings: Vec<u64>,
    length: usize,
}

impl<'a> Table<'a> {
    fn new(a: &'a [u8], b: &'a [u8]) -> Self {
        let (long, short) = if a.len() >= b.len() { (a, b) } else { (b, a) };
        let words = short.len().div_ceil(PAIRS_PER_STEP);
        let mut places = vec![0; 256 * words];
        for (place, byte) in short.iter().enumerate() {
            places[usize::from(*byte) * words + place / PAIRS_PER_STEP] |=
                1 << (place % PAIRS_PER_STEP);
        }
        let mut table = Table { a, b, words, places, beginnings: Vec::new(), length: 0 };
        let mut row = vec![u64::MAX; words];
        for block in long.chunks(BLOCK_ROWS).take_while(|_| words > 0) {
            table.beginnings.extend(&row);
            block.iter().for_each(|byte| table.advance(&mut row, *byte, |_, _| {}));
        }
        table.length = row.iter().map(|word| word.count_zeros() as usize).sum();
        table
    }

    /// Makes the next row. `visit` gets each of its words, and the bits at which the subsequence is
    /// longer than in the row before.
    fn advance(&self, row: &mut [u64], byte: u8, mut visit: impl FnMut(u64, u64)) {
        let mut carry = false;
        for (word, places) in row.iter_mut().zip(&self.places[usize::from(byte) * self.words..]) {
            let equal = *word & places;
            let sum;
            (sum, carry) = word.carrying_add(equal, carry);
            let carries = equal | (*word & !sum);
            *word = sum | (*word & !places);
            visit(*word, carries);
        }
    }

    /// For each pair of a block, whether its byte of `b` makes the subsequence longer.
    fn needs_of_b(&self, block: usize) -> Vec<u64> {
        let is_a_long = self.a.len() >= self.b.len();
        let long = if is_a_long { self.a } else { self.b };
        let mut row = self.beginnings[block * self.words..][..self.words].to_vec();
        let mut needs = Vec::with_capacity(BLOCK_ROWS * self.words);
        for byte in long[block * BLOCK_ROWS..].iter().take(BLOCK_ROWS) {
            self.advance(&mut row, *byte, |word, carries| {
                needs.push(if is_a_long { !word } else { carries });
            });
        }
        needs
    }

    /// The last part comes first.
    fn matches(&self) -> Vec<Match> {
        let mut matches: Vec<Match> = Vec::new();
        let (mut i, mut j) = (self.a.len(), self.b.len());
        let (mut block, mut needs) = (usize::MAX, Vec::new());
        let mut needs_b = |i: usize, j: usize| {
            let (row, bit) = if self.a.len() >= self.b.len() { (i, j) } else { (j, i) };
            if block != row / BLOCK_ROWS {
                block = row / BLOCK_ROWS;
                needs = self.needs_of_b(block);
            }
            let word = needs[row % BLOCK_ROWS * self.words + bit / PAIRS_PER_STEP];
            word >> (bit % PAIRS_PER_STEP) & 1 == 1
        };
        while i > 0 && j > 0 {
            if self.a[i - 1] == self.b[j - 1] {
                match matches.last_mut() {
                    Some(part) if part.first == (i, j) => {
                        *part = Match { first: (i - 1, j - 1), bytes: part.bytes + 1 };
                    }
                    _ => matches.push(Match { first: (i - 1, j - 1), bytes: 1 }),
                }
                (i, j) = (i - 1, j - 1);
            } else if needs_b(i - 1, j - 1) {
                i -= 1;
            } else {
                j -= 1;
            }
        }
        matches
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The pairs of places that the whole table of lengths gives, with Redis's choice among equals.
    fn by_the_book(a: &[u8], b: &[u8]) -> Vec<(usize, usize)> {
        let mut lengths = vec![vec![0; b.len() + 1]; a.len() + 1];
        for (i, x) in a.iter().enumerate() {
            for (j, y) in b.iter().enumerate() {
                let without = lengths[i][j + 1].max(lengths[i + 1][j]);
                lengths[i + 1][j + 1] = if x == y { lengths[i][j] + 1 } else { without };
            }
        }
        let (mut i, mut j, mut pairs) = (a.len(), b.len(), Vec::new());
        while i > 0 && j > 0 {
            if a[i - 1] == b[j - 1] {
                (i, j) = (i - 1, j - 1);
                pairs.push((i, j));
            } else if lengths[i - 1][j] > lengths[i][j - 1] {
                i -= 1;
            } else {
                j -= 1;
            }
        }
        pairs
    }

    #[test]
    fn bits_give_the_same_subsequence_as_the_table_of_lengths() {
        for seed in 0..500 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let highest = [1, 3, 25, 255][rng.usize(..4)];
            let [a, b] = [(); 2].map(|()| {
                let length = [0, 1, 64, 256, rng.usize(..70), rng.usize(..700)][rng.usize(..6)];
                Vec::from_iter((0..length).map(|_| rng.u8(..=highest)))
            });
            let (table, expected) = (Table::new(&a, &b), by_the_book(&a, &b));
            let pairs = table.matches().into_iter().flat_map(|Match { first: (i, j), bytes }| {
                (0..bytes).rev().map(move |offset| (i + offset, j + offset))
            });
            assert_eq!(table.length, expected.len(), "seed {seed}");
            assert_eq!(pairs.collect::<Vec<_>>(), expected, "seed {seed}");
        }
    }
}
