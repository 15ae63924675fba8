//! An outbox that also sends bytes that others hold, so that a long entry of the log is in memory once
//! however many peers get it.

use super::buffer::{Flushed, Outbox};
use std::collections::VecDeque;
use std::io::{self, Write};
use std::ops::Deref;

/// So much of the shared bytes is copied at a time.
const PART_BYTES: usize = 256 * 1024;

pub(crate) type SharedBytes = Box<dyn Deref<Target = [u8]>>;

#[derive(Default)]
pub(super) struct SharingOutbox {
    next: Outbox,
    /// What follows `next`. Few connections ever have any.
    later: Option<Box<Later>>,
}

#[derive(Default)]
struct Later {
    pieces: VecDeque<SharedBytes>,
    /// How much of the first piece has been passed on, and how much of all has not.
    passed: usize,
    left: usize,
    /// What was appended after the last piece.
    tail: Vec<u8>,
}

impl SharingOutbox {
    pub fn keep_for_peer(&mut self) {
        self.next.keep_for_peer();
    }

    pub fn give_back(&mut self) {
        self.next.give_back();
    }

    #[inline]
    pub fn filling(&mut self) -> &mut Vec<u8> {
        self.later.as_mut().map_or(self.next.filling(), |later| &mut later.tail)
    }

    pub fn share(&mut self, bytes: SharedBytes) {
        let later = self.later.get_or_insert_default();
        later.left += later.tail.len() + bytes.len();
        later.pieces.push_back(Box::new(std::mem::take(&mut later.tail)));
        later.pieces.push_back(bytes);
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.next.len() + self.later.as_ref().map_or(0, |later| later.left + later.tail.len())
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The allocated memory, without what is shared.
    pub fn held(&self) -> usize {
        self.next.held() + self.later.as_ref().map_or(0, |later| later.tail.capacity())
    }

    /// Writes until everything is written or the writer would block.
    pub fn flush(&mut self, to: &mut impl Write) -> io::Result<Flushed> {
        while self.next.flush(to)? == Flushed::Everything {
            let Some(later) = &mut self.later else { return Ok(Flushed::Everything) };
            let Some(piece) = later.pieces.front() else {
                *self.next.filling() = std::mem::take(&mut later.tail);
                self.later = None;
                continue;
            };
            let part = &piece[later.passed..piece.len().min(later.passed + PART_BYTES)];
            self.next.filling().extend_from_slice(part);
            later.passed += part.len();
            later.left -= part.len();
            if later.passed == piece.len() {
                later.passed = 0;
                later.pieces.pop_front();
            }
        }
        Ok(Flushed::Part)
    }
}

#[cfg(test)]
mod tests {
    use super::super::buffer::tests::Taker;
    use super::*;

    #[test]
    fn shared_and_appended_bytes_keep_their_order_and_shared_ones_take_little_memory() {
        let (mut rng, mut outbox) = (fastrand::Rng::with_seed(1), SharingOutbox::default());
        let (mut taker, mut written) = (Taker { appetite: 0, taken: Vec::new() }, Vec::new());
        for round in 0..100 {
            let is_shared = rng.bool();
            let len = rng.usize(..if is_shared { 4 * PART_BYTES } else { 100 });
            let bytes: Vec<u8> = (0..len).map(|at| (at / 251 + round) as u8).collect();
            written.extend_from_slice(&bytes);
            if is_shared {
                outbox.share(Box::new(bytes))
            } else {
                outbox.filling().extend(bytes)
            }
            taker.appetite = if round == 99 { usize::MAX } else { rng.usize(..3 * PART_BYTES) };
            assert_eq!(outbox.flush(&mut taker).unwrap() == Flushed::Everything, outbox.is_empty());
            assert_eq!(outbox.len(), written.len() - taker.taken.len());
            assert!(outbox.held() < 2 * PART_BYTES);
        }
        assert!(taker.taken == written);
    }
}
