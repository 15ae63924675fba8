//! Bytes of commands, shared by all owners.

use std::fmt;
use std::ops::{Deref, Range};
use std::rc::Rc;

/// A part of a block of bytes. The commands of one message are parts of one block: receiving them is one
/// allocation, and dropping one does not touch its bytes.
///
/// A block stays in memory as long as any part of it does. So an owner that keeps a part for long must
/// count the whole block, or [detach](Bytes::detach) the part.
///
/// The log drops its oldest entries first. Dropped entries stay in memory only if they share a block
/// with its first entry. Each time the end of the log was replaced, this can add one more block. A block
/// is as large as one message.
#[derive(Clone)]
pub struct Bytes {
    block: Rc<[u8]>,
    start: u32,
    end: u32,
}

impl Bytes {
    pub fn part_of(block: &Rc<[u8]>, part: Range<usize>) -> Self {
        assert!(part.start <= part.end && part.end <= block.len(), "a part lies in its block");
        Bytes { block: Rc::clone(block), start: place(part.start), end: place(part.end) }
    }

    /// The last `length` bytes, in the same block.
    pub fn suffix(&self, length: usize) -> Self {
        let Range { start, end } = self.range();
        Bytes::part_of(&self.block, start.max(end.saturating_sub(length))..end)
    }

    /// The same bytes as `part`, without a copy, if they lie in this block.
    pub fn share(&self, part: &[u8]) -> Option<Self> {
        let start = part.as_ptr().addr().checked_sub(self.block.as_ptr().addr())?;
        let end = start + part.len();
        (end <= self.block.len()).then(|| Bytes::part_of(&self.block, start..end))
    }

    /// Gives the bytes a block of their own, if they are only a part of one.
    pub fn detach(&mut self) {
        if self.len() < self.block.len() {
            *self = (&**self).into();
        }
    }

    /// The bytes, for writing. Other owners keep them as they were.
    pub fn make_mut(&mut self) -> &mut [u8] {
        if Rc::get_mut(&mut self.block).is_none() {
            *self = (&**self).into();
        }
        let range = self.range();
        &mut Rc::get_mut(&mut self.block).expect("nobody else has it")[range]
    }

    fn range(&self) -> Range<usize> {
        self.start as usize..self.end as usize
    }
}

fn place(at: usize) -> u32 {
    u32::try_from(at).expect("a block is shorter than 4 GiB")
}

impl Deref for Bytes {
    type Target = [u8];

    #[inline]
    fn deref(&self) -> &[u8] {
        &self.block[self.range()]
    }
}

impl From<Rc<[u8]>> for Bytes {
    fn from(block: Rc<[u8]>) -> Self {
        let end = place(block.len());
        Bytes { block, start: 0, end }
    }
}

impl From<&[u8]> for Bytes {
    fn from(bytes: &[u8]) -> Self {
        Rc::<[u8]>::from(bytes).into()
    }
}

impl From<Vec<u8>> for Bytes {
    fn from(bytes: Vec<u8>) -> Self {
        bytes.as_slice().into()
    }
}

impl PartialEq for Bytes {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Bytes {}

impl fmt::Debug for Bytes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"{}\"", self.escape_ascii())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slice_of_the_same_block_is_shared() {
        let [bytes, other] = [(); 2].map(|()| Bytes::from(&b"0123456789"[..]));
        let shared = bytes.suffix(8).share(&bytes[4..]).unwrap();
        assert!(std::ptr::eq(&*shared, &bytes[4..]));
        assert_eq!((bytes.share(&other[4..]), other.share(&bytes[4..])), (None, None));
    }

    #[test]
    fn a_part_is_its_bytes_and_is_detached_from_all_others() {
        let block: Rc<[u8]> = (*b"0123456789").into();
        let gone = Rc::downgrade(&block);
        let mut part = Bytes::part_of(&block, 2..5);
        let mut whole = Bytes::from(block);
        assert_eq!((&*part, &*whole), (&b"234"[..], &b"0123456789"[..]));
        assert_eq!(part, Bytes::from(b"234".to_vec()));
        whole.detach();
        assert!(Rc::ptr_eq(&whole.block, &part.block), "a whole block is nobody else's to keep");
        part.detach();
        drop(whole);
        assert!(gone.upgrade().is_none());
        assert_eq!(&*part, b"234");
    }

    #[test]
    fn writing_leaves_others_as_they_are_and_copies_only_for_them() {
        let mut bytes = Bytes::from(b"abc".to_vec());
        let place = bytes.as_ptr();
        bytes.make_mut()[0] = b'x';
        assert_eq!((&*bytes, bytes.as_ptr()), (&b"xbc"[..], place));
        let kept = bytes.clone();
        bytes.make_mut()[1] = b'y';
        assert_eq!((&*bytes, &*kept), (&b"xyc"[..], &b"xbc"[..]));
    }
}
