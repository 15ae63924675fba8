//! The value of a string outside a record. A clone shares its bytes.
//!
//! A long value becomes a rope (`rope.rs`) at its first partial write, so that a write costs what it
//! touches. Which form a node has is no part of the state.

use super::rope::{self, Rope};
use crate::store::evacuation::Evacuation;
use std::borrow::Cow;
use std::cell::OnceCell;
use std::fmt;
use std::ops::{Deref, Range};
use std::rc::Rc;
use twox_hash::XxHash3_64;
use xxhash_rust::xxh3::Xxh3;

/// A value of at least this many bytes is long. A shorter one lies in its key's record, and is copied,
/// which takes less than a microsecond. Part of the log's format: a change needs a feature level.
pub const BUFFER_BYTES_MIN: usize = 4 * 1024;

/// The bytes of a value. It dereferences to `[u8]`, and is cheap to clone.
#[derive(Clone)]
pub struct Value(ValueBytes);

#[derive(Clone)]
enum ValueBytes {
    Whole(Rc<[u8]>),
    Rope(Box<RopeHandle>),
}

struct RopeHandle {
    rope: Rc<Rope>,
    /// The copy that `Deref` lends. A clone does not inherit it, so it ends with its reader.
    joined: OnceCell<Rc<Vec<u8>>>,
}

impl Clone for RopeHandle {
    fn clone(&self) -> Self {
        RopeHandle { rope: Rc::clone(&self.rope), joined: OnceCell::new() }
    }
}

impl Value {
    /// The length in bytes.
    #[inline]
    pub fn len(&self) -> usize {
        match &self.0 {
            ValueBytes::Whole(bytes) => bytes.len(),
            ValueBytes::Rope(handle) => handle.rope.len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    #[inline]
    fn rope(&self) -> Option<&Rope> {
        if let ValueBytes::Rope(handle) = &self.0 { Some(&handle.rope) } else { None }
    }

    /// Whether reading it as one slice takes a copy.
    #[inline]
    #[doc(hidden)]
    pub fn is_rope(&self) -> bool {
        self.rope().is_some()
    }

    /// Whether both are clones of one version of a rope.
    pub(crate) fn is_same_rope(&self, other: &Value) -> bool {
        self.rope().zip(other.rope()).is_some_and(|(one, other)| std::ptr::eq(one, other))
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.rope().map_or(self.len(), Rope::heap_bytes)
    }

    /// What this value keeps alive beside the one that has replaced it.
    pub(crate) fn bytes_beside(&self, next: &Value) -> usize {
        self.rope().zip(next.rope()).map_or(self.heap_bytes(), |(old, next)| old.bytes_beside(next))
    }

    /// The bytes of a range, as far as the value has them. The rest of a rope is not read.
    #[doc(hidden)]
    pub fn part(&self, range: Range<usize>) -> Cow<'_, [u8]> {
        let end = range.end.min(self.len());
        let range = range.start.min(end)..end;
        match &self.0 {
            ValueBytes::Whole(bytes) => Cow::Borrowed(&bytes[range]),
            ValueBytes::Rope(handle) => Cow::Owned(handle.rope.copy(range)),
        }
    }

    /// Appends all bytes to `out`, without a further copy.
    #[doc(hidden)]
    pub fn copy_to(&self, out: &mut Vec<u8>) {
        let Some(rope) = self.rope() else { return out.extend_from_slice(self) };
        out.reserve(rope.len);
        for piece in rope.pieces(0..rope.len) {
            out.extend_from_slice(piece);
        }
    }

    /// Overwrites or appends bytes. A gap before `at` is filled with zeros.
    pub(crate) fn write(&mut self, at: usize, bytes: &[u8]) {
        let length = self.len().max(at + bytes.len());
        let mut rope = match &mut self.0 {
            ValueBytes::Whole(whole) if length < BUFFER_BYTES_MIN => {
                if length > whole.len() {
                    let mut longer: Rc<[u8]> = std::iter::repeat_n(0, length).collect();
                    Rc::make_mut(&mut longer)[..whole.len()].copy_from_slice(whole);
                    *whole = longer;
                }
                return Rc::make_mut(whole)[at..at + bytes.len()].copy_from_slice(bytes);
            }
            ValueBytes::Whole(whole) => Rope::over(Rc::clone(whole)),
            ValueBytes::Rope(handle) => match Rc::get_mut(&mut handle.rope) {
                Some(rope) => {
                    handle.joined.take();
                    return rope.write(at, bytes);
                }
                None => handle.rope.next_version(),
            },
        };
        rope.write(at, bytes);
        self.0 =
            ValueBytes::Rope(Box::new(RopeHandle { rope: Rc::new(rope), joined: OnceCell::new() }));
    }

    /// The same hash as `xxh3_64_with_seed`. `None`: that would have to read a whole rope.
    pub(crate) fn hash(&self, seed: u64) -> Option<u64> {
        let Some(rope) = self.rope() else {
            return Some(XxHash3_64::oneshot_with_seed(seed, self));
        };
        rope.running_hash.borrow().as_ref().filter(|it| it.0 == seed).map(|it| it.1.digest())
    }

    /// Like `hash`, whatever it costs.
    pub(crate) fn compute_hash(&self, seed: u64) -> u64 {
        if let Some(rope) = self.rope().filter(|_| self.hash(seed).is_none()) {
            let mut hasher = Xxh3::with_seed(seed);
            for piece in rope.pieces(0..rope.len) {
                hasher.update(piece);
            }
            rope.running_hash.replace(Some(Box::new((seed, hasher))));
        }
        self.hash(seed).expect("it was just computed")
    }

    pub(crate) fn sum_of_blocks(&self) -> u64 {
        self.rope().map_or_else(|| rope::sum_of_blocks(self), |rope| rope.sum)
    }

    /// Like `evacuate`, but it makes a copy of bytes that others share, so that those can move too.
    pub(crate) fn evacuate_copy(&mut self, evacuation: &mut Evacuation) {
        match &mut self.0 {
            ValueBytes::Whole(bytes) => evacuation.copy(bytes),
            ValueBytes::Rope(_) => self.evacuate(evacuation),
        }
    }

    pub(crate) fn evacuate(&mut self, evacuation: &mut Evacuation) {
        match &mut self.0 {
            ValueBytes::Whole(bytes) => evacuation.bytes(bytes),
            ValueBytes::Rope(handle) => {
                if let Some(rope) = evacuation.rc(&mut handle.rope) {
                    rope.evacuate(evacuation);
                }
            }
        }
    }
}

impl Deref for Value {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        match &self.0 {
            ValueBytes::Whole(bytes) => bytes,
            ValueBytes::Rope(handle) => handle.joined.get_or_init(|| handle.rope.joined()),
        }
    }
}

impl From<Rc<[u8]>> for Value {
    fn from(bytes: Rc<[u8]>) -> Self {
        Value(ValueBytes::Whole(bytes))
    }
}

impl From<Value> for Rc<[u8]> {
    fn from(value: Value) -> Self {
        Rc::from(&*value)
    }
}

impl AsRef<[u8]> for Value {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

impl From<&[u8]> for Value {
    fn from(bytes: &[u8]) -> Self {
        Value(ValueBytes::Whole(bytes.into()))
    }
}

impl From<Vec<u8>> for Value {
    fn from(bytes: Vec<u8>) -> Self {
        Value(ValueBytes::Whole(bytes.into()))
    }
}

impl<const N: usize> From<[u8; N]> for Value {
    fn from(bytes: [u8; N]) -> Self {
        Value(ValueBytes::Whole(bytes.into()))
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Value {}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use xxhash_rust::xxh3::xxh3_64_with_seed;

    const SEED: u64 = 7;

    #[test]
    fn a_value_takes_no_more_than_a_shared_slice() {
        assert_eq!(size_of::<Value>(), 16);
    }

    #[test]
    fn an_old_version_of_a_long_value_keeps_little_alive() {
        let mut value = Value::from(vec![1; 1 << 20]);
        value.write(0, b"x");
        let old = value.clone();
        value.write(500_000, b"y");
        assert!(old.bytes_beside(&value) < 4096);
        assert!(old.bytes_beside(&Value::from([])) >= 1 << 20);
    }

    #[test]
    fn the_hash_by_blocks_sees_where_a_block_is() {
        let [one, other] = [1, 2].map(|byte| [byte; rope::BLOCK_BYTES]);
        assert_ne!(
            rope::sum_of_blocks(&[one, other].concat()),
            rope::sum_of_blocks(&[other, one].concat())
        );
    }

    proptest! {
        /// This holds for any pieces, under another seed, and while somebody shares the value.
        #[test]
        fn a_value_that_was_written_in_parts_is_like_one_that_was_written_whole(
            first in 0..30_000_usize,
            writes in prop::collection::vec(
                (prop::option::of(0..80_000_usize), 0..9000_usize, 0..4_u64),
                1..20,
            ),
        ) {
            let mut model = vec![9; first];
            let (mut value, mut shared) = (Value::from(model.clone()), Vec::new());
            for (round, (at, length, choice)) in writes.into_iter().enumerate() {
                let piece: Vec<u8> = (0..length).map(|at| (at * 31 + round) as u8).collect();
                let (at, seed) = (at.unwrap_or(model.len()), SEED + choice / 3);
                shared.extend((choice == 0).then(|| (value.clone(), model.clone())));
                value.write(at, &piece);
                model.resize(model.len().max(at + length), 0);
                model[at..at + length].copy_from_slice(&piece);
                prop_assert!(*value == *model && *value.part(at / 2..at) == model[at / 2..at]);
                prop_assert_eq!(value.compute_hash(seed), xxh3_64_with_seed(&model, seed));
                prop_assert_eq!(value.sum_of_blocks(), rope::sum_of_blocks(&model));
            }
            prop_assert!(shared.iter().all(|(value, model)| **value == **model));
        }
    }
}
