//! An element in an allocation of its own, so that a change of its neighbours does not copy it.
//!
//! The two elements of a sorted set's member (`sorted_set.rs`) share one allocation, which holds the key
//! of the first. The second has only its section and its hash for itself, in `head`.

use super::block::zeroed;
use super::bytes::Bytes;
use super::fields::{HASHED_BYTES, hashed_key};
use super::sorted_set::{BY_MEMBER, BY_SCORE, SCORED_BYTES};
use super::totals::{Footprint, RawPair};
use crate::store::evacuation::Evacuation;
use raftkv_util::allocation::shared_bytes;
use raftkv_util::sorting::head_of;
use std::cmp::Ordering;
use std::rc::Rc;

/// Two records of a shorter member take less than one allocation and two references to it.
const SHARED_MEMBER_BYTES_MIN: usize = 96;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Contents {
    KeyAndValue,
    ByScore,
    ByMember,
}

#[derive(Clone)]
pub(super) struct LongElement {
    bytes: Rc<[u8]>,
    contents: Contents,
    key_len: u32,
    /// The [`head_of`] the key, which decides most comparisons without a cache miss.
    head: u64,
    hash: u64,
}

fn joined(parts: &[&[u8]]) -> Rc<[u8]> {
    let mut bytes = zeroed(parts.iter().map(|part| part.len()).sum());
    let mut place = Rc::get_mut(&mut bytes).expect("the allocation is new");
    for part in parts {
        place[..part.len()].copy_from_slice(part);
        place = &mut place[part.len()..];
    }
    bytes
}

impl LongElement {
    pub fn new((key, value): RawPair<'_>, hash: u64) -> Self {
        let bytes = if key.is_empty() { value.into() } else { joined(&[key, value]) };
        LongElement::of(bytes, Contents::KeyAndValue, key, hash)
    }

    fn of(bytes: Rc<[u8]>, contents: Contents, key: &[u8], hash: u64) -> Self {
        let key_len = u32::try_from(key.len()).expect("a key is shorter than 4 GiB");
        LongElement { bytes, contents, key_len, head: head_of(key), hash }
    }

    /// For an element of a sorted set. `None`: its member is short, or it is malformed.
    #[inline]
    pub fn of_member((key, value): RawPair<'_>, hash: u64) -> Option<Self> {
        let is_long = |prefix_bytes| key.len() >= prefix_bytes + SHARED_MEMBER_BYTES_MIN;
        let (bytes, contents) = match (key.first(), value.len()) {
            (Some(&BY_SCORE), 0) if is_long(SCORED_BYTES) => (key.into(), Contents::ByScore),
            (Some(&BY_MEMBER), 8) if is_long(HASHED_BYTES) => {
                (joined(&[&[BY_SCORE], value, &key[HASHED_BYTES..]]), Contents::ByMember)
            }
            _ => return None,
        };
        Some(LongElement::of(bytes, contents, key, hash))
    }

    /// The key of the other element of the same member.
    pub fn partner_key(&self) -> Bytes<'_> {
        match self.contents {
            Contents::ByScore => Bytes::Long(hashed_key(BY_MEMBER, &self.bytes[SCORED_BYTES..])),
            Contents::ByMember | Contents::KeyAndValue => Bytes::Stored(&self.bytes),
        }
    }

    /// Takes the allocation of the other element, if that has the same bytes.
    pub fn share_with(&mut self, partner: &LongElement) {
        if self.bytes == partner.bytes {
            self.bytes = Rc::clone(&partner.bytes);
        }
    }

    #[inline]
    pub fn key(&self) -> Bytes<'_> {
        match self.contents {
            Contents::ByMember => self.key_by_member(),
            _ => Bytes::Stored(&self.bytes[..self.key_len as usize]),
        }
    }

    #[inline(never)]
    fn key_by_member(&self) -> Bytes<'_> {
        Bytes::Long(
            [&self.head.to_be_bytes()[..HASHED_BYTES], &self.bytes[SCORED_BYTES..]].concat(),
        )
    }

    #[inline]
    pub fn value(&self) -> &[u8] {
        match self.contents {
            Contents::ByMember => &self.bytes[1..SCORED_BYTES],
            _ => &self.bytes[self.key_len as usize..],
        }
    }

    /// `head` is the [`head_of`] the key.
    #[inline]
    pub fn compare(&self, key: &[u8], head: u64) -> Ordering {
        self.head.cmp(&head).then_with(|| match (self.contents, key.get(HASHED_BYTES..)) {
            (Contents::ByMember, Some(member)) => self.bytes[SCORED_BYTES..].cmp(member),
            _ => self.key()[..].cmp(key),
        })
    }

    pub fn footprint(&self) -> Footprint {
        Footprint { hash: self.hash, key_len: self.key_len as usize, value_len: self.value().len() }
    }

    /// Each element of a member counts half of their allocation.
    pub fn heap_bytes(&self) -> usize {
        shared_bytes(self.bytes.len()) / if self.contents == Contents::KeyAndValue { 1 } else { 2 }
    }

    /// Returns whether a member has moved. The caller must then let its other element share it again.
    pub fn evacuate(&mut self, evacuation: &mut Evacuation) -> bool {
        if self.contents != Contents::ByScore || Rc::strong_count(&self.bytes) > 2 {
            evacuation.bytes(&mut self.bytes);
            return false;
        }
        let before = self.bytes.as_ptr();
        evacuation.copy(&mut self.bytes);
        self.bytes.as_ptr() != before
    }

    #[cfg(test)]
    pub fn owners(&self) -> usize {
        Rc::strong_count(&self.bytes)
    }
}
