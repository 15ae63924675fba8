//! What follows from the size of the data directory's file system, such as a small tmpfs.
//!
//! At its fullest, a disk has a snapshot, the next one, and the log since the first, which may be as
//! long as a snapshot. That is three times the data, and about five segments: the active one, the
//! reserve, the tail, and the margins of `replica/taking.rs`.
//!
//! The whole size counts, and not what is free, so that a node has the same sizes at each start.

use super::Config;
use raftkv_kv::EvictionPolicy;
use std::path::Path;

const MIB: u64 = 1024 * 1024;
/// A node does not start on a smaller disk, unless it has `--segment-bytes`.
const DISK_BYTES_MIN: u64 = 8 * MIB;
/// The default of `--segment-bytes` on a large disk.
const SEGMENT_BYTES_MAX: u64 = 16 * MIB;
/// The parts of a disk that a segment, the log between two snapshots, and a cache take at most.
const SEGMENT_PART: u64 = 32;
const SNAPSHOT_LOG_PART: u64 = 8;
const CACHE_PART: u64 = 4;
/// The same for a cache that also keeps Redis's file, and writes its successor beside it.
const SAVED_CACHE_PART: u64 = 6;

/// The directory need not exist yet. `None`: the file system tells no size.
fn disk_bytes(directory: &Path) -> Option<u64> {
    let directory = std::path::absolute(directory).ok()?;
    let disk = directory.ancestors().find_map(|path| rustix::fs::statvfs(path).ok())?;
    Some(disk.f_blocks.saturating_mul(disk.f_frsize)).filter(|bytes| *bytes > 0)
}

/// The default of `--segment-bytes` for this directory.
pub fn segment_bytes_in(directory: &Path) -> u64 {
    let disk_bytes = disk_bytes(directory).unwrap_or(u64::MAX).max(DISK_BYTES_MIN);
    SEGMENT_BYTES_MAX.min(1 << (disk_bytes / SEGMENT_PART).ilog2())
}

impl Config {
    /// Shrinks the defaults of the log, and sets the size from which a cache evicts for its disk.
    ///
    /// # Errors
    ///
    /// The disk is too small for any data.
    #[cold]
    pub fn fit_disk(&mut self) -> Result<(), String> {
        let Some(bytes) = disk_bytes(&self.data_dir).filter(|_| !self.redis.keeps_nothing) else {
            return Ok(());
        };
        let disk = format!("the disk of {} has {} MiB", self.data_dir.display(), bytes / MIB);
        if !self.given.contains("segment-bytes") {
            if bytes < DISK_BYTES_MIN {
                return Err(format!(
                    "{disk}, but a node needs {} MiB, and four times its data",
                    DISK_BYTES_MIN / MIB
                ));
            }
            self.segment_bytes = segment_bytes_in(&self.data_dir);
        }
        let part = |part| usize::try_from(bytes / part).unwrap_or(usize::MAX);
        if !self.given.contains("snapshot-log-bytes") {
            self.snapshot_log_bytes = self.snapshot_log_bytes.min(part(SNAPSHOT_LOG_PART));
        }
        let times = if self.redis.saves_files { SAVED_CACHE_PART } else { CACHE_PART };
        let cache_bytes = part(times);
        self.disk_cache_bytes = Some(cache_bytes);
        let evicts = self.redis.eviction_policy != EvictionPolicy::NoEviction
            || !self.redis.evictable.is_empty();
        if evicts && self.store_bytes_max.is_some_and(|max| max > cache_bytes) {
            let cache_mib = cache_bytes as u64 / MIB;
            log::warn!(
                "{disk}, so eviction begins at {cache_mib} MiB if every key may be evicted: a cache \
                 needs {times} times its size. Beside a key that must stay, a full disk refuses writes"
            );
        }
        Ok(())
    }
}
