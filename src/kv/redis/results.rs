//! What a collection counts that a builder stores, from feature level 10 on.
//!
//! All nodes must give up the same builder, also if their releases lay out collections differently. So
//! these sizes are part of the log's format, and a test compares them with the heap.

use crate::collections::{Collection, Type};

/// An allowance is half of the free memory, which leaves the other half to a reply. A builder replies
/// with a number, so its result may have seven quarters of the allowance. The rest is for gaps.
pub fn share_of_allowance(result_bytes: usize) -> usize {
    result_bytes.saturating_mul(4).div_ceil(7)
}

/// The largest result within this allowance.
pub fn result_bytes_max(allowance_bytes: usize) -> usize {
    (allowance_bytes / 4).saturating_mul(7)
}

/// An element of a list, a set or a hash. Size classes add up to a quarter, and a leaf has only few
/// long elements.
pub(super) fn member_bytes(length: usize) -> usize {
    let in_sparse_leaf = if (256..384).contains(&length) { length / 5 } else { 0 };
    8 + length + length / 4 + length.saturating_sub(64).min(64) + in_sparse_leaf
}

/// A member of a sorted set, whose two elements share it if it is long.
pub(super) fn scored_bytes(length: usize) -> usize {
    if length < 96 { 32 + length * 11 / 4 } else { 128 + length + length / 4 }
}

/// A copy, once it no longer shares its memory.
pub(super) fn copy_bytes(collection: &Collection) -> usize {
    let in_snapshot = collection.snapshot_bytes() / collection.len().max(1);
    // A snapshot also has lengths, hashes and scores.
    match collection.key_type() {
        Type::SortedSet => collection.cardinality() * scored_bytes(in_snapshot.saturating_sub(19)),
        _ => collection.len() * member_bytes(in_snapshot.saturating_sub(12)),
    }
}
