//! The order in which `SCAN` meets keys of all types (`store/scan.rs`).

use xxhash_rust::xxh3::xxh3_64;

/// The place of a key in a scan. Cursors go from node to node, so it must not change with a release.
pub type ScanHash = u32;

#[inline]
pub(crate) fn scan_hash(key: &[u8]) -> ScanHash {
    (xxh3_64(key) >> 32) as ScanHash
}
