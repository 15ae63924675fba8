//! A long string after a partial write: blocks that its versions share.
//!
//! ```text
//! root -> 8 children -> ... -> block of 1,008 bytes     a missing block is that of `base`, or zeros
//! ```
//!
//! A write copies the blocks that it touches and the nodes above them. So the history, a transaction and
//! a reader keep an old version for little more than a block. `base` is the value that the rope began
//! with, which therefore is not copied. It is dropped when a quarter of it has been replaced.

use crate::store::evacuation::Evacuation;
use std::cell::RefCell;
use std::ops::Range;
use std::rc::{Rc, Weak};
use std::sync::LazyLock;
use twox_hash::XxHash3_64;
use xxhash_rust::xxh3::{Xxh3, xxh3_64};

/// Part of the replicated digest: a change needs a feature level. With its two reference counts, a block
/// takes 1 KiB.
pub(crate) const BLOCK_BYTES: usize = 1008;
/// What a new version takes besides its blocks, at most. Part of the log's format from level 9 on.
pub(crate) const VERSION_BYTES: usize = 2048;
const CHILD_BITS: u32 = 3;
const CHILDREN: usize = 1 << CHILD_BITS;
/// The memory of a block, with its share of the nodes.
const BLOCK_HEAP_BYTES: usize = 1056;

static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];
static HASH_OF_ZEROS: LazyLock<u64> = LazyLock::new(|| xxh3_64(&ZEROS));

#[derive(Clone, Default)]
enum Node {
    #[default]
    Missing,
    Block(Rc<[u8]>),
    Inner(Rc<[Node; CHILDREN]>),
}

#[derive(Default)]
pub(crate) struct Rope {
    pub len: usize,
    root: Node,
    height: u32,
    base: Option<Rc<[u8]>>,
    /// How many blocks hide a part of `base`.
    replaced_blocks: usize,
    /// See [`sum_of_blocks`].
    pub sum: u64,
    /// The `sum` and the length of the version before, and what only that version keeps alive.
    parent: (u64, usize),
    parent_bytes: usize,
    /// A seed, and the hash of all bytes under it. Appends keep it up to date.
    pub running_hash: RefCell<Option<Box<(u64, Xxh3)>>>,
    /// All bytes in one piece, while a reader has them.
    joined: RefCell<Weak<Vec<u8>>>,
}

/// Zeros add nothing, so that a write far beyond the end costs no more than any other.
fn hash_of_block(number: usize, bytes: &[u8]) -> u64 {
    let block = if bytes.len() == BLOCK_BYTES { bytes } else { &padded(bytes) };
    let hash = XxHash3_64::oneshot(block);
    hash.wrapping_sub(*HASH_OF_ZEROS).wrapping_mul(xxh3_64(&(number as u64).to_be_bytes()) | 1)
}

fn padded(bytes: &[u8]) -> [u8; BLOCK_BYTES] {
    let mut block = ZEROS;
    block[..bytes.len()].copy_from_slice(bytes);
    block
}

/// A hash that a partial write can update.
pub(crate) fn sum_of_blocks(bytes: &[u8]) -> u64 {
    let hashes =
        bytes.chunks(BLOCK_BYTES).enumerate().map(|(number, it)| hash_of_block(number, it));
    hashes.fold(0, u64::wrapping_add)
}

fn block_of(base: Option<&[u8]>, number: usize) -> &[u8] {
    base.and_then(|base| base.chunks(BLOCK_BYTES).nth(number)).unwrap_or_default()
}

impl Rope {
    pub fn over(base: Rc<[u8]>) -> Self {
        Rope { len: base.len(), sum: sum_of_blocks(&base), base: Some(base), ..Rope::default() }
    }

    /// The same bytes, to be changed.
    pub fn next_version(&self) -> Self {
        Rope {
            root: self.root.clone(),
            base: self.base.clone(),
            parent: (self.sum, self.len),
            parent_bytes: 0,
            running_hash: self.running_hash.clone(),
            joined: RefCell::default(),
            ..*self
        }
    }

    /// Missing blocks count too, because a node that loads a snapshot gets them.
    pub fn heap_bytes(&self) -> usize {
        let of_base = self.base.as_ref().map_or(0, |base| base.len());
        of_base
            + (self.replaced_blocks + (self.len - of_base).div_ceil(BLOCK_BYTES)) * BLOCK_HEAP_BYTES
    }

    /// What this version keeps alive beside the one that has replaced it.
    pub fn bytes_beside(&self, next: &Rope) -> usize {
        if next.parent == (self.sum, self.len) {
            next.parent_bytes.min(self.heap_bytes())
        } else {
            self.heap_bytes()
        }
    }

    /// A block that is shorter than the others goes on with zeros.
    fn block(&self, number: usize) -> &[u8] {
        let (mut node, mut shift) = (&self.root, self.height * CHILD_BITS);
        if number >> shift == 0 {
            while let Node::Inner(children) = node {
                shift -= CHILD_BITS;
                node = &children[(number >> shift) % CHILDREN];
            }
            if let Node::Block(bytes) = node {
                return bytes;
            }
        }
        block_of(self.base.as_deref(), number)
    }

    /// The bytes of a range within the rope, in pieces.
    pub fn pieces(&self, mut range: Range<usize>) -> impl Iterator<Item = &[u8]> {
        std::iter::from_fn(move || {
            let (number, offset) = (range.start / BLOCK_BYTES, range.start % BLOCK_BYTES);
            let block = Some(self.block(number)).filter(|it| it.len() > offset).unwrap_or(&ZEROS);
            let piece = &block[offset..block.len().min(offset + range.len())];
            range.start += piece.len();
            (!piece.is_empty()).then_some(piece)
        })
    }

    pub fn copy(&self, range: Range<usize>) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(range.len());
        for piece in self.pieces(range) {
            bytes.extend_from_slice(piece);
        }
        bytes
    }

    /// Readers of the same version share one copy.
    pub fn joined(&self) -> Rc<Vec<u8>> {
        let mut shared = self.joined.borrow_mut();
        let bytes = shared.upgrade().unwrap_or_else(|| Rc::new(self.copy(0..self.len)));
        *shared = Rc::downgrade(&bytes);
        bytes
    }

    /// A block of this version's own tree, which other versions may still share.
    fn block_mut(&mut self, number: usize) -> &mut Rc<[u8]> {
        while number >> (self.height * CHILD_BITS) > 0 {
            let mut children = <[Node; CHILDREN]>::default();
            children[0] = std::mem::take(&mut self.root);
            self.root = Node::Inner(Rc::new(children));
            self.height += 1;
        }
        let (mut node, mut shift) = (&mut self.root, self.height * CHILD_BITS);
        loop {
            match node {
                Node::Missing if shift > 0 => *node = Node::Inner(Rc::default()),
                Node::Missing => {
                    let bytes = block_of(self.base.as_deref(), number);
                    self.replaced_blocks += usize::from(!bytes.is_empty());
                    *node = Node::Block(padded(bytes).into());
                }
                Node::Inner(children) => {
                    shift -= CHILD_BITS;
                    node = &mut Rc::make_mut(children)[(number >> shift) % CHILDREN];
                }
                Node::Block(bytes) => return bytes,
            }
        }
    }

    /// A gap before `at` is filled with zeros.
    pub fn write(&mut self, mut at: usize, mut bytes: &[u8]) {
        match self.running_hash.get_mut() {
            Some(running) if at == self.len => running.1.update(bytes),
            running => *running = None,
        }
        self.joined.take();
        self.parent_bytes += VERSION_BYTES + bytes.len().min(self.len.saturating_sub(at));
        self.len = self.len.max(at + bytes.len());
        while !bytes.is_empty() {
            let (number, offset) = (at / BLOCK_BYTES, at % BLOCK_BYTES);
            let (piece, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - offset));
            let block = Rc::make_mut(self.block_mut(number));
            let before = hash_of_block(number, block);
            block[offset..offset + piece.len()].copy_from_slice(piece);
            let difference = hash_of_block(number, block).wrapping_sub(before);
            self.sum = self.sum.wrapping_add(difference);
            at += piece.len();
            bytes = rest;
        }
        let base_bytes = self.base.as_ref().map_or(0, |base| base.len());
        if self.replaced_blocks * BLOCK_BYTES > base_bytes / 4 {
            for number in 0..base_bytes.div_ceil(BLOCK_BYTES) {
                self.block_mut(number);
            }
            self.base = None;
            self.replaced_blocks = 0;
            self.parent_bytes += base_bytes;
        }
    }

    pub fn evacuate(&mut self, evacuation: &mut Evacuation) {
        if let Some(base) = &mut self.base {
            evacuation.bytes(base);
        }
        self.root.evacuate(evacuation);
    }
}

impl Node {
    fn evacuate(&mut self, evacuation: &mut Evacuation) {
        match self {
            Node::Missing => {}
            Node::Block(bytes) => evacuation.bytes(bytes),
            Node::Inner(children) => {
                for child in evacuation.rc(children).into_iter().flatten() {
                    child.evacuate(evacuation);
                }
            }
        }
    }
}
