//! An outbox that also sends bytes that others hold, so that a long entry of the log, or a long value,
//! is in memory once however many connections get it.

use super::buffer::{Flushed, Outbox};
use std::collections::VecDeque;
use std::io::{self, ErrorKind, IoSlice, Write};
use std::ops::Deref;

/// The most parts of one write.
const PARTS_MAX: usize = 16;
/// See [`SharingOutbox::seal_if_long`].
const SEALED_BYTES_MIN: usize = 256 * 1024;

pub type SharedBytes = Box<dyn Deref<Target = [u8]>>;

#[derive(Default)]
pub(super) struct SharingOutbox {
    next: Outbox,
    /// What follows `next`. Few connections ever have any.
    later: Option<Box<Later>>,
}

#[derive(Default)]
struct Later {
    pieces: VecDeque<SharedBytes>,
    /// How much of the first piece has been sent, and how much of all has not.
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

    /// Begins a new vector if the socket has left much of the present one. A vector is copied when it
    /// grows, which would need as much memory again as a stalled reader holds.
    #[inline]
    pub fn seal_if_long(&mut self) {
        if self.filling().len() >= SEALED_BYTES_MIN {
            self.share(Box::new(Vec::new()));
        }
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

    /// The bytes of the pieces that it keeps in memory. Each stays whole until its last byte is sent.
    #[inline]
    pub fn shared(&self) -> usize {
        self.later.as_ref().map_or(0, |later| later.passed + later.left)
    }

    /// Writes until everything is written or the writer would block.
    pub fn flush(&mut self, to: &mut impl Write) -> io::Result<Flushed> {
        while let Some(later) = &self.later {
            match later.write_after(&self.next, to) {
                Ok(0) if !self.is_empty() => return Err(ErrorKind::WriteZero.into()),
                Ok(bytes) => self.taken(bytes),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(Flushed::Part),
                Err(error) => return Err(error),
            }
        }
        self.next.flush(to)
    }

    /// The socket took so many bytes off the front.
    fn taken(&mut self, mut bytes: usize) {
        let Some(later) = &mut self.later else { return };
        let of_next = bytes.min(self.next.len());
        if of_next > 0 {
            self.next.taken(of_next);
            bytes -= of_next;
        }
        if !self.next.is_empty() {
            return;
        }
        while let Some(piece) = later.pieces.front() {
            let of_piece = bytes.min(piece.len() - later.passed);
            later.passed += of_piece;
            later.left -= of_piece;
            bytes -= of_piece;
            if later.passed < piece.len() {
                return;
            }
            later.passed = 0;
            later.pieces.pop_front();
        }
        if bytes < later.tail.len() {
            *self.next.filling() = std::mem::take(&mut later.tail);
            self.next.taken(bytes);
        }
        self.later = None;
    }
}

impl Later {
    fn write_after(&self, next: &Outbox, to: &mut dyn Write) -> io::Result<usize> {
        let mut passed = self.passed;
        let pieces = self.pieces.iter().map(|piece| &piece[std::mem::take(&mut passed)..]);
        let all = next.parts().into_iter().chain(pieces).chain([&self.tail[..]]);
        let (mut parts, mut count) = ([IoSlice::new(&[]); PARTS_MAX], 0);
        for (place, part) in parts.iter_mut().zip(all.filter(|part| !part.is_empty())) {
            (*place, count) = (IoSlice::new(part), count + 1);
        }
        to.write_vectored(&parts[..count])
    }
}

#[cfg(test)]
mod tests {
    use super::super::buffer::tests::Taker;
    use super::*;

    const PART_BYTES: usize = 256 * 1024;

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
            assert!(outbox.held() < 4096);
        }
        assert!(taker.taken == written);
    }

    #[test]
    fn the_replies_of_a_stalled_reader_are_counted_and_never_copied_together() {
        let mut outbox = SharingOutbox::default();
        let replies = [1, 2, 3, 4].map(|byte| vec![byte; PART_BYTES]);
        for reply in &replies {
            assert!(outbox.filling().is_empty());
            outbox.filling().extend_from_slice(reply);
            outbox.seal_if_long();
        }
        assert_eq!(outbox.held() + outbox.shared(), 4 * PART_BYTES);
        let mut taker = Taker { appetite: usize::MAX, taken: Vec::new() };
        assert_eq!(outbox.flush(&mut taker).unwrap(), Flushed::Everything);
        assert!(taker.taken == replies.concat());
    }

    #[test]
    fn a_piece_counts_whole_until_all_of_it_is_sent() {
        let mut outbox = SharingOutbox::default();
        outbox.share(Box::new(vec![0; PART_BYTES]));
        for (appetite, shared) in [(0, PART_BYTES), (PART_BYTES - 1, PART_BYTES), (1, 0)] {
            outbox.flush(&mut Taker { appetite, taken: Vec::new() }).unwrap();
            assert_eq!(outbox.shared(), shared);
        }
    }
}
