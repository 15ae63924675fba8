//! The memory that an allocation takes.

/// From this size on, an allocation has pages of its own, and moving it would free nothing.
const OWN_PAGES_BYTES: usize = 128 << 10;

/// What mimalloc takes for a request: it has four size classes for each power of two.
#[inline]
pub fn allocation_bytes(bytes: usize) -> usize {
    let step: usize = if bytes < OWN_PAGES_BYTES { 1 << ((bytes | 64).ilog2() - 2) } else { 4096 };
    (bytes + step - 1) & !(step - 1)
}

/// The same for an `Rc`, which also has two counts.
#[inline]
pub fn shared_bytes(bytes: usize) -> usize {
    allocation_bytes(2 * size_of::<usize>() + bytes)
}
