//! A small collection as one string of bytes, which commands read without unpacking it.
//!
//! ```text
//! | layout 1 | digest 8 | len 2 | bytes 2 | allocated bytes 2 | wide 1 | order 8 | block |
//! ```
//!
//! The five numbers after the layout are the [`Totals`]. Only a list has the hash of its order. These
//! bytes never leave a node's memory, so their format may change with any release.

use super::block::{Block, size_of_record, span, write_record, zeroed};
use super::entry_words::FieldNames;
use super::order::OrderHash;
use super::record::Encoded;
use super::totals::{Footprint, RawPair, Totals};
use super::{Layout, number_at};
use std::rc::Rc;

const HEAD_BYTES: usize = 16;
const ORDER_BYTES: usize = 8;
/// Each change copies all bytes.
const PACKED_BYTES_MAX: usize = 3584;
/// Far enough below [`PACKED_BYTES_MAX`] that the elements fit with their lengths and padding.
const REPACKED_BYTES_MAX: usize = 2048;

/// A change in the middle of a packed list hashes up to half of its elements, so a list gets fewer.
fn elements_max(layout: Layout) -> usize {
    if layout == Layout::List { 256 } else { 512 }
}

/// Whether these elements leave enough space that the next few additions would not need a tree again.
pub(super) fn fits_easily(layout: Layout, totals: Totals) -> bool {
    totals.bytes <= REPACKED_BYTES_MAX && totals.len <= elements_max(layout) / 2
}

/// What a command with so many arguments and bytes adds to the store by bringing the collection closer
/// to a tree, in which numbers take several times as much. The shares of all commands that reach the
/// tree together add up to its whole cost, although none sees the others.
pub(super) fn share_of_unpacking(bytes: &[u8], arguments: usize, added_bytes: usize) -> usize {
    let (layout, totals) = (layout(bytes), totals(bytes));
    if matches!(layout, Layout::List | Layout::Stream) {
        return 0;
    }
    let whole = (totals.snapshot_bytes() / 4 * 5).saturating_sub(bytes.len());
    let share = |added: usize, left: usize| whole * added.min(left + 1) / (left + 1);
    share(arguments, elements_max(layout) - totals.len)
        .max(share(added_bytes, PACKED_BYTES_MAX - bytes.len()))
}

fn block_start(layout: u8) -> usize {
    HEAD_BYTES + if layout == Layout::List as u8 { ORDER_BYTES } else { 0 }
}

/// Every edit of a tree or of a new key begins with one. Packed bytes never change, so all share them.
pub(super) fn empty(layout: Layout) -> Rc<[u8]> {
    thread_local! {
        static BY_LAYOUT: [Rc<[u8]>; Layout::ALL.len()] = Layout::ALL.map(|layout| {
            let mut bytes = [0; HEAD_BYTES + ORDER_BYTES];
            bytes[0] = layout as u8;
            bytes[..block_start(bytes[0])].into()
        });
    }
    BY_LAYOUT.with(|all| Rc::clone(&all[layout as usize]))
}

#[inline]
pub(super) fn layout(bytes: &[u8]) -> Layout {
    Layout::from_byte(bytes[0]).expect("`empty` has written the layout")
}

#[inline]
pub(super) fn totals(bytes: &[u8]) -> Totals {
    let head = &bytes[..HEAD_BYTES];
    let short = |at: usize| usize::from(u16::from_le_bytes([head[at], head[at + 1]]));
    Totals {
        digest: number_at(head, 1),
        len: short(9),
        bytes: short(11),
        allocated_bytes: short(13),
        wide: usize::from(head[15]),
    }
}

fn write_totals(head: &mut [u8], totals: Totals) -> Option<()> {
    head[1..9].copy_from_slice(&totals.digest.to_be_bytes());
    for (at, number) in [(9, totals.len), (11, totals.bytes), (13, totals.allocated_bytes)] {
        head[at..at + 2].copy_from_slice(&u16::try_from(number).ok()?.to_le_bytes());
    }
    head[15] = u8::try_from(totals.wide).ok()?;
    Some(())
}

#[inline]
pub(super) fn order_hash(bytes: &[u8]) -> u64 {
    if bytes[0] == Layout::List as u8 { number_at(bytes, HEAD_BYTES) } else { 0 }
}

#[inline]
pub(super) fn block(bytes: &[u8]) -> Block<'_> {
    Block::new(&bytes[block_start(bytes[0])..], totals(bytes).len, &[])
}

/// Packs elements that come in order, and writes each of them once.
#[derive(Debug, Default)]
pub(super) struct Packer {
    bytes: Vec<u8>,
    sizes: Vec<u8>,
    totals: Totals,
    order: u64,
}

impl Packer {
    pub fn begin(&mut self, layout: Layout) {
        self.bytes.clear();
        self.bytes.resize(block_start(layout as u8), 0);
        self.bytes[0] = layout as u8;
        self.sizes.clear();
        self.totals = Totals::default();
        self.order = 0;
    }

    /// Returns false, and changes nothing, if the result would be too large to be packed.
    pub fn push(&mut self, pair: RawPair<'_>) -> bool {
        let (layout, start, rank) = (layout(&self.bytes), self.bytes.len(), self.sizes.len());
        let record = Encoded::for_packed(layout, pair);
        let fits = |size: &u8| {
            start + span(*size) + rank < PACKED_BYTES_MAX && rank < elements_max(layout)
        };
        let Some(size) = size_of_record(&record).filter(fits) else { return false };
        self.bytes.resize(start + span(size), 0);
        write_record(&mut self.bytes[start..], &record);
        self.sizes.push(size);
        let footprint = Footprint::of(pair);
        self.totals.exchange(None, Some(footprint));
        if layout == Layout::List {
            self.order = OrderHash::joined(self.order, rank, footprint.hash);
        }
        true
    }

    /// `None`: the totals do not fit into the head.
    pub fn finish(&mut self) -> Option<Rc<[u8]>> {
        write_totals(&mut self.bytes[..HEAD_BYTES], self.totals)?;
        if layout(&self.bytes) == Layout::List {
            self.bytes[HEAD_BYTES..][..ORDER_BYTES].copy_from_slice(&self.order.to_be_bytes());
        }
        self.bytes.append(&mut self.sizes);
        Some(self.bytes[..].into())
    }
}

/// Removes the element at this rank if `removes`, and then inserts `new` there. `None`: the result would
/// be too large to be packed.
pub(super) fn splice(
    bytes: &[u8],
    rank: usize,
    removes: bool,
    new: Option<RawPair<'_>>,
) -> Option<Rc<[u8]>> {
    let (layout, block, mut totals) = (layout(bytes), block(bytes), totals(bytes));
    let rank = rank.min(totals.len);
    let record = new.map(|pair| Encoded::for_packed(layout, pair));
    let size = match &record {
        Some(record) => Some(size_of_record(record)?),
        None => None,
    };
    let (before, mut after) = block.split_at(rank);
    let old = if removes { after.pop_front() } else { None };
    let old = old.map(|old| old.footprint(FieldNames::NONE));
    let new = new.map(Footprint::of);
    totals.exchange(old, new);
    let start = block_start(bytes[0]) + before.records.len();
    let end = start + size.map_or(0, span);
    let len = end + after.records.len() + totals.len;
    if len > PACKED_BYTES_MAX || totals.len > elements_max(layout) {
        return None;
    }

    let mut result = zeroed(len);
    let out = Rc::get_mut(&mut result).expect("the allocation is new");
    out[..start].copy_from_slice(&bytes[..start]);
    // The records after the change and the sizes before it are adjacent.
    let sizes_start = bytes.len() - block.sizes.len();
    let middle = &bytes[sizes_start - after.records.len()..sizes_start + rank];
    out[end..][..middle.len()].copy_from_slice(middle);
    out[len - after.sizes.len()..].copy_from_slice(after.sizes);
    if let (Some(record), Some(size)) = (&record, size) {
        write_record(&mut out[start..end], record);
        out[end + middle.len()] = size;
    }
    write_totals(&mut out[..HEAD_BYTES], totals)?;
    if layout == Layout::List {
        let mut order = OrderHash::of(order_hash(bytes));
        if old.is_none() || new.is_none() {
            order.seek(rank, block.sizes.len(), |ranks| {
                block.slice(ranks).elements().map(|it| it.footprint(FieldNames::NONE).hash)
            });
        }
        order.splice(rank, old.map(|it| it.hash), new.map(|it| it.hash));
        out[HEAD_BYTES..][..ORDER_BYTES].copy_from_slice(&order.value.to_be_bytes());
    }
    Some(result)
}
