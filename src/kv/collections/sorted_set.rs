//! The layout of sorted sets. Each member has two elements:
//!
//! | key | value |
//! |---|---|
//! | 0, score 8, member | |
//! | 1, hash of the member 4, member | score 8 |
//!
//! Scores are encoded so that their bytes have the order of the numbers. So the rank of a member's first
//! element is its rank in the set. In memory, both share the bytes of a long member (`long.rs`).

use super::entry_words::FieldNames;
use super::fields::{HASHED_BYTES, hashed_key, prefixed};
use super::{Bytes, Collection, Pair, number_at};

pub(super) const BY_SCORE: u8 = 0;
pub(super) const BY_MEMBER: u8 = 1;
/// The section and the score before a member.
pub(super) const SCORED_BYTES: usize = 9;
const SIGN: u64 = 1 << 63;

/// A member with its score.
pub type Scored<'a> = (Bytes<'a>, f64);

/// A number with the order of the scores. Both zeros are the same score.
pub(crate) fn ordered(score: f64) -> u64 {
    let bits = (score + 0.0).to_bits();
    if bits & SIGN == 0 { bits | SIGN } else { !bits }
}

pub(super) fn score_at(bytes: &[u8], at: usize) -> f64 {
    let number = number_at(bytes, at);
    let score = f64::from_bits(if number & SIGN == 0 { !number } else { number & !SIGN });
    // Only a malformed element has one, and no reply could show it.
    if score.is_nan() { 0.0 } else { score }
}

fn score_key(ordered: u64, member: &[u8]) -> Vec<u8> {
    let mut prefix = [BY_SCORE; SCORED_BYTES];
    prefix[1..].copy_from_slice(&ordered.to_be_bytes());
    prefixed(prefix, member)
}

/// What either element of a member says.
pub(crate) fn scored<'a>((key, value): Pair<'a>) -> Scored<'a> {
    let (skipped, score) = match key.first() {
        Some(&BY_SCORE) => (SCORED_BYTES, score_at(&key, 1)),
        _ => (HASHED_BYTES, score_at(&value, 0)),
    };
    (key.skip(skipped), score)
}

/// Where the second element of a member is or belongs, until the set changes.
pub struct MemberPlace {
    key: Vec<u8>,
    rank: usize,
    /// `None`: the set does not have the member.
    pub score: Option<f64>,
}

impl Collection {
    pub fn find_member(&self, member: &[u8]) -> MemberPlace {
        let key = hashed_key(BY_MEMBER, member);
        let (rank, score) = match self.search(&key) {
            Ok((rank, element)) => (rank, Some(score_at(&element.value(FieldNames::NONE), 0))),
            Err(rank) => (rank, None),
        };
        MemberPlace { key, rank, score }
    }

    pub fn score(&self, member: &[u8]) -> Option<f64> {
        self.find_member(member).score
    }

    pub fn member_at(&self, rank: usize) -> Scored<'_> {
        self.at(rank).map(scored).unwrap_or_default()
    }

    pub fn set_score(&mut self, member: &[u8], score: f64) {
        self.set_score_at(self.find_member(member), member, score);
    }

    pub fn set_score_at(&mut self, place: MemberPlace, member: &[u8], score: f64) {
        let old = place.score;
        self.put_by_member(place, score);
        if let Some(old) = old {
            self.delete(&score_key(ordered(old), member));
        }
        self.put_by_score(member, score);
    }

    /// One of the two elements of a member. The set is whole once each member has both.
    /// This frees the place, which has a copy of the member.
    #[inline]
    pub fn put_by_member(&mut self, place: MemberPlace, score: f64) {
        let MemberPlace { key, rank, score: old } = place;
        self.splice(rank, old.is_some(), Some((&key, &ordered(score).to_be_bytes())));
    }

    /// The other one.
    pub fn put_by_score(&mut self, member: &[u8], score: f64) {
        self.put(&score_key(ordered(score), member), &[]);
    }

    /// Returns whether the member was there.
    pub fn remove_member(&mut self, member: &[u8]) -> bool {
        let MemberPlace { rank, score: Some(score), .. } = self.find_member(member) else {
            return false;
        };
        self.remove_at(rank);
        self.delete(&score_key(ordered(score), member));
        true
    }

    /// Returns the length of the member, in bytes.
    pub fn remove_member_at(&mut self, rank: usize) -> usize {
        let Some((member, _)) = self.at(rank).map(scored) else { return 0 };
        let key = hashed_key(BY_MEMBER, &member);
        self.remove_at(rank);
        self.delete(&key);
        key.len()
    }

    /// Removes the second elements of some members, in the leaf that has this rank. Their first elements
    /// have the keys from `lowest` to `highest`. Returns the first rank of the next leaf.
    pub fn remove_from_index(&mut self, rank: usize, lowest: &[u8], highest: &[u8]) -> usize {
        let (low, high) = (number_at(lowest, 1), number_at(highest, 1));
        self.remove_in_leaf(rank, &|element| {
            let score = number_at(&element.value(FieldNames::NONE), 0);
            if !(low..=high).contains(&score) {
                return false;
            }
            let key = element.key();
            let member = key.get(HASHED_BYTES..);
            key.first() == Some(&BY_MEMBER)
                && (score > low || member >= lowest.get(SCORED_BYTES..))
                && (score < high || member <= highest.get(SCORED_BYTES..))
        })
    }

    pub fn member_rank(&self, member: &[u8], score: f64) -> usize {
        self.rank(&score_key(ordered(score), member))
    }

    /// How many members have a lower score, or, if `or_equal`, also the same one.
    pub fn members_below(&self, score: f64, or_equal: bool) -> usize {
        self.rank(&score_key(ordered(score) + u64::from(or_equal), &[]))
    }

    /// How many members at the beginning match. As in Redis, the result is meaningful only if all scores
    /// are equal.
    pub fn members_while(&self, matches: impl Fn(&[u8]) -> bool) -> usize {
        let (mut low, mut high) = (0, self.cardinality());
        while low < high {
            let middle = low.midpoint(high);
            if matches(&self.member_at(middle).0) { low = middle + 1 } else { high = middle }
        }
        low
    }
}
