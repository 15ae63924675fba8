//! A key and a value in a tree. A short pair lies in the leaf itself, so it needs no allocation.

use crate::kv::tree::{Keyed, head_of, places_of};
use std::cmp::Ordering;
use std::rc::Rc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// With these, an [`Element`] has 40 bytes.
const SHORT_PAIR_BYTES_MAX: usize = 37;
const HEAD_BYTES: usize = 16;
/// The memory of an element in its leaf, with its share of the nodes.
const IN_LEAF_BYTES: usize = 48;
/// The memory of an allocation besides its bytes.
const ALLOCATION_BYTES: usize = 32;

#[derive(Clone)]
pub(super) enum Element {
    Inline {
        key_len: u8,
        len: u8,
        bytes: [u8; SHORT_PAIR_BYTES_MAX],
    },
    Shared {
        key_len: u32,
        /// The beginning of the key. It decides most comparisons without a cache miss. After an empty
        /// key, as in a list, the second half has the hash of the element.
        head: [u8; HEAD_BYTES],
        bytes: Rc<[u8]>,
    },
}

/// The parts one after the other. Unlike `concat` and `into`, it allocates once.
#[inline]
pub(super) fn joined<const N: usize>(parts: [&[u8]; N]) -> Rc<[u8]> {
    let mut all: Rc<[u8]> = std::iter::repeat_n(0, parts.iter().map(|it| it.len()).sum()).collect();
    let mut rest = Rc::get_mut(&mut all).expect("it is new");
    for part in parts {
        let place;
        (place, rest) = rest.split_at_mut(part.len());
        place.copy_from_slice(part);
    }
    all
}

pub(super) fn hash_of((key, value): super::totals::RawPair<'_>) -> u64 {
    xxh3_64_with_seed(value, xxh3_64(key))
}

impl Element {
    pub fn new(key: &[u8], value: &[u8]) -> Self {
        let len = key.len() + value.len();
        if len <= SHORT_PAIR_BYTES_MAX {
            let mut bytes = [0; SHORT_PAIR_BYTES_MAX];
            bytes[..key.len()].copy_from_slice(key);
            bytes[key.len()..len].copy_from_slice(value);
            return Element::Inline { key_len: key.len() as u8, len: len as u8, bytes };
        }
        let mut head = [0; HEAD_BYTES];
        head.iter_mut().zip(key).for_each(|(to, byte)| *to = *byte);
        if key.is_empty() {
            head[HEAD_BYTES / 2..].copy_from_slice(&hash_of((key, value)).to_be_bytes());
        }
        let bytes = if key.is_empty() { value.into() } else { joined([key, value]) };
        Element::Shared { key_len: key.len() as u32, head, bytes }
    }

    #[inline]
    pub fn pair(&self) -> (&[u8], &[u8]) {
        match self {
            Element::Inline { key_len, len, bytes } => {
                bytes[..usize::from(*len)].split_at(usize::from(*key_len))
            }
            Element::Shared { key_len, bytes, .. } => bytes.split_at(*key_len as usize),
        }
    }

    /// The [`head_of`] its key.
    #[inline]
    fn head(&self) -> u64 {
        match self {
            Element::Inline { key_len, bytes, .. } => {
                let of_value = u64::MAX.checked_shr(8 * u32::from(*key_len)).unwrap_or(0);
                head_of(bytes) & !of_value
            }
            Element::Shared { head, .. } => head_of(head),
        }
    }

    #[inline]
    fn compare(&self, key: &[u8]) -> Ordering {
        let of_heads = match self {
            Element::Inline { .. } => Ordering::Equal,
            Element::Shared { key_len, head, .. } => {
                head[..HEAD_BYTES.min(*key_len as usize)].cmp(&key[..HEAD_BYTES.min(key.len())])
            }
        };
        of_heads.then_with(|| self.key().cmp(key))
    }

    pub fn memory_bytes(&self) -> usize {
        match self {
            Element::Inline { .. } => IN_LEAF_BYTES,
            Element::Shared { bytes, .. } => IN_LEAF_BYTES + ALLOCATION_BYTES + bytes.len(),
        }
    }
}

impl Keyed for Element {
    fn key(&self) -> &[u8] {
        self.pair().0
    }

    #[inline]
    fn find(items: &[Self], key: &[u8], head: u64) -> Result<usize, usize> {
        let tied = places_of(items, Element::head, head);
        let start = tied.start;
        let found = items[tied].binary_search_by(|item| item.compare(key));
        found.map(|at| start + at).map_err(|at| start + at)
    }
}
