//! A page of the history: encoded changes in log order, and the values that they share.

use super::record::KeptChange;
use crate::Value;
use raftkv_raft::Index;
use raftkv_util::codec::Reader;

/// Names a change, alike on every node: its entry, and how many changes of that entry precede it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ChangeId {
    pub index: Index,
    pub nth: u32,
}

impl ChangeId {
    pub fn first_of(index: Index) -> Self {
        ChangeId { index, nth: 0 }
    }

    /// No change lies between this one and the result.
    pub fn next(self) -> Self {
        ChangeId { nth: self.nth + 1, ..self }
    }
}

/// Where a change begins in this node's history.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Address {
    /// Pages keep their numbers. Those of a snapshot are loaded newest first, and count down from -1.
    pub page: i64,
    pub offset: usize,
}

/// Where a page holds a value that it shares.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SharedAt {
    pub(super) page: i64,
    pub(super) slot: usize,
}

/// A change with its place in the log and in memory.
pub(crate) struct KeptAt<'a> {
    pub index: Index,
    pub nth: u32,
    pub change: KeptChange<'a>,
    pub(super) address: Address,
}

impl KeptAt<'_> {
    pub fn id(&self) -> ChangeId {
        ChangeId { index: self.index, nth: self.nth }
    }
}

#[derive(Default)]
pub(super) struct HistoryPage {
    pub bytes: Vec<u8>,
    /// Values that the store shares or has shared.
    pub shared: Vec<Value>,
    /// The memory of these values that counts against the limit of the history.
    pub shared_bytes: usize,
    /// The length of the others. They count as data, or with the change that has replaced them.
    pub borrowed_bytes: usize,
    pub first: ChangeId,
    pub last: Index,
}

impl HistoryPage {
    pub fn counted_bytes(&self) -> usize {
        self.bytes.capacity() + self.shared_bytes
    }

    /// The change that begins at `offset`, its index, and where it ends.
    pub fn change_at(&self, offset: usize) -> (Index, KeptChange<'_>, usize) {
        let mut reader = Reader::new(&self.bytes[offset..]);
        let (index, change) =
            KeptChange::read(&mut reader, &self.shared).expect("it is kept as it was written");
        (index, change, self.bytes.len() - reader.rest().len())
    }

    /// The changes from this address on. `id` is that of the first one.
    pub fn changes(&self, mut at: Address, mut id: ChangeId) -> impl Iterator<Item = KeptAt<'_>> {
        std::iter::from_fn(move || {
            (at.offset < self.bytes.len()).then(|| {
                let (index, change, end) = self.change_at(at.offset);
                let nth = if index == id.index { id.nth } else { 0 };
                let kept = KeptAt { index, nth, change, address: at };
                (at.offset, id) = (end, kept.id().next());
                kept
            })
        })
    }

    /// All its changes. `number` is that of the page.
    pub fn all(&self, number: i64) -> impl Iterator<Item = KeptAt<'_>> {
        self.changes(Address { page: number, offset: 0 }, self.first)
    }
}
