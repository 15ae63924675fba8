//! The units in which the state machine counts time and memory, and the budget for freeing memory.

/// A unit of work is about a nanosecond. An operation costs this much besides its bytes.
pub(crate) const OP_WORK: u64 = 500;
/// Bytes that are hashed and copied per unit.
pub(crate) const BYTES_PER_WORK: u64 = 4;

/// What a key counts besides its name and its value, in bytes: the numbers in its record, its places in
/// two indexes, and the rounding of a short record (`table/`).
pub const ITEM_BYTES: usize = 40;
/// What an expiry time adds to that.
pub const EXPIRY_BYTES: usize = 16;

/// How much may be freed at a time.
#[derive(Debug, Clone, Copy)]
pub struct FreeBudget {
    items: usize,
    /// Bytes of values.
    bytes: usize,
}

impl FreeBudget {
    /// At most `items`, and about `bytes`: the last item may exceed them.
    pub fn of(items: usize, bytes: usize) -> Self {
        FreeBudget { items, bytes }
    }

    pub(crate) fn has_some(&self) -> bool {
        self.items > 0 && self.bytes > 0
    }

    /// An item with this many bytes is freed.
    pub(crate) fn take(&mut self, bytes: usize) {
        self.items -= 1;
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// Memory is freed that belongs to no single item.
    pub(crate) fn take_bytes(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes);
    }

    /// Takes as many of these items as it allows, and returns their number.
    pub(crate) fn take_up_to(&mut self, items: usize) -> usize {
        let taken = items.min(self.items);
        self.items -= taken;
        taken
    }

    /// A node of a tree is freed with its items.
    pub(crate) fn take_several(&mut self, items: usize, bytes: usize) {
        self.items = self.items.saturating_sub(1 + items);
        self.bytes = self.bytes.saturating_sub(bytes);
    }
}
