//! Copies of ropes, for callers that need a value as one slice.

use super::Table;
use crate::Value;
use elsa::FrozenVec;
use std::cell::Cell;

#[derive(Default)]
pub(super) struct Copies {
    /// The ropes that were read as one slice in this turn and in the one before. A reader that sends
    /// one in pieces therefore joins its blocks only once.
    joined: [FrozenVec<Box<Value>>; 2],
    uncharged_bytes: Cell<usize>,
}

impl Copies {
    pub fn end_turn(&mut self) {
        self.joined.swap(0, 1);
        self.joined[0].as_mut().clear();
        self.uncharged_bytes.set(0);
    }
}

impl Table {
    /// The bytes of a value that the store keeps. Dereferencing a rope itself would keep the copy for as
    /// long as the rope.
    #[inline]
    pub(crate) fn bytes_of<'a>(&'a self, value: &'a Value) -> &'a [u8] {
        if !value.is_rope() {
            return value;
        }
        self.copies.uncharged_bytes.update(|bytes| bytes + value.len());
        self.copies.joined[0].push_get(Box::new(value.clone()))
    }

    /// For a table that has no turns.
    #[inline]
    pub(crate) fn drop_copies(&mut self) {
        self.copies.joined[0].as_mut().clear();
    }

    /// What [`Table::bytes_of`] has copied since the last call, so that a reader can pause in time.
    #[inline]
    pub(crate) fn take_copied_bytes(&self) -> usize {
        self.copies.uncharged_bytes.take()
    }
}
