//! What follows from `--memory-limit` for the settings that no flag has set.
//!
//! Each queue has its default size from [`FULL_SIZE_BYTES`] on, and its smallest at
//! [`SMALLEST_SIZE_BYTES`]. In between it grows linearly. `node/memory/mod.rs` has the budget itself.

use super::Config;
use raftkv_kv::{ENTRY_COPIES_BYTES_MAX, Limits};
use raftkv_protocol::binary::peer_frame_bytes_max;
use std::collections::BTreeSet;

const MIB: usize = 1024 * 1024;
const FULL_SIZE_BYTES: usize = 1024 * 1024 * 1024;
const SMALLEST_SIZE_BYTES: usize = 128 * 1024 * 1024;

/// The defaults of `--key-bytes-max`, `--value-bytes-max` and `--buffers-bytes-max`.
const DEFAULT_KEY_BYTES: u32 = 64 * 1024;
const DEFAULT_VALUE_BYTES: usize = 128 * 1024 * 1024;
const DEFAULT_BUFFERS_BYTES: usize = 256 * 1024 * 1024;
/// The default of `--client-outbox-bytes-max`.
const DEFAULT_OUTBOX_BYTES: usize = 4 * MIB;
/// The longest value in etcd's API, whatever the flag says.
const ETCD_VALUE_BYTES_MAX: u32 = 31 * 1024 * 1024;

/// Bytes of the requests that all clients of this node may have in flight, with their expected
/// answers. Beyond it requests wait unread. It bounds what one turn copies, and what one node asks
/// of the leader.
const UNDER_WAY_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The most that a node keeps of the applied log.
const APPLIED_LOG_BYTES: usize = 8 * 1024 * 1024;

/// The default of `--value-bytes-max` is this part of the limit.
const VALUE_PART: usize = 8;

/// The lowest limit with which a node is planned, and takes a value of this length.
pub fn smallest_memory_limit(value_bytes: usize) -> usize {
    (value_bytes.min(DEFAULT_VALUE_BYTES) * VALUE_PART).max(SMALLEST_SIZE_BYTES)
}

impl Config {
    fn scaled(&self, smallest: usize, full: usize) -> usize {
        let limit = self.memory_limit.unwrap_or(FULL_SIZE_BYTES);
        let above = limit.clamp(SMALLEST_SIZE_BYTES, FULL_SIZE_BYTES) - SMALLEST_SIZE_BYTES;
        let growth =
            full.saturating_sub(smallest) * above / (FULL_SIZE_BYTES - SMALLEST_SIZE_BYTES);
        full.min(smallest + growth)
    }

    /// Shrinks the defaults. `given`: the flags that the user has set.
    pub(super) fn fit_memory_limit(mut self, given: &BTreeSet<&str>) -> Self {
        let fit = |flag: &str, smallest: usize, value: usize| match given.contains(flag) {
            true => value,
            false => self.scaled(smallest, value),
        };
        let frame = peer_frame_bytes_max(&self.limits.ordinary());
        let buffers = fit("buffers-bytes-max", 24 * MIB, self.buffers_bytes_max);
        let part = |flag: &str, value: usize| match given.contains(flag) {
            true => value.min(buffers / 2),
            false => buffers / 4,
        };
        let unread = part("unread-bytes-max", self.unread_bytes_max);
        let unserved = part("unserved-bytes-max", self.unserved_bytes_max);
        // The clients of three nodes may have their longest requests in flight at once.
        let uncommitted =
            fit("uncommitted-bytes-max", (3 * frame).max(12 * MIB), self.uncommitted_bytes_max);
        let history = fit("history-bytes", 4 * MIB, self.history_bytes_max);
        let outbox = fit("client-outbox-bytes-max", MIB, self.client_outbox_bytes_max);
        self.buffers_bytes_max = buffers;
        (self.unread_bytes_max, self.unserved_bytes_max) = (unread, unserved);
        self.uncommitted_bytes_max = uncommitted;
        self.history_bytes_max = history;
        self.client_outbox_bytes_max = outbox;
        if !given.contains("value-bytes-max") {
            self.limits.value_bytes_max = self.default_value_bytes();
        }
        self
    }

    fn default_value_bytes(&self) -> u32 {
        (self.memory_limit.unwrap_or(usize::MAX) / VALUE_PART).min(DEFAULT_VALUE_BYTES) as u32
    }

    /// The limits of etcd's API: those of etcd, unless a flag has set others.
    pub fn modest_limits(&self) -> Limits {
        let (Limits { key_bytes_max: key, value_bytes_max: value }, usual) =
            (self.limits, Limits::default());
        Limits {
            key_bytes_max: if key == DEFAULT_KEY_BYTES { usual.key_bytes_max } else { key },
            value_bytes_max: match value == self.default_value_bytes() {
                true => usual.value_bytes_max,
                false => value.min(ETCD_VALUE_BYTES_MAX),
            },
        }
    }

    /// Whether connections may use all free memory, because no flag caps what they hold.
    pub fn buffers_borrow_memory(&self) -> bool {
        let buffers = self.scaled(24 * MIB, DEFAULT_BUFFERS_BYTES);
        (self.buffers_bytes_max, self.unread_bytes_max, self.unserved_bytes_max)
            == (buffers, buffers / 4, buffers / 4)
    }

    /// What a subscriber may leave unread, as in Redis, unless a flag has set the size of outboxes.
    pub fn lag_bytes_min(&self) -> usize {
        let is_default = self.client_outbox_bytes_max == self.scaled(MIB, DEFAULT_OUTBOX_BYTES);
        self.memory_limit.filter(|_| is_default).map_or(0, |limit| (limit / 8).min(32 * MIB))
    }

    /// What all clients may have in flight, with the expected answers.
    pub fn under_way_bytes_max(&self) -> usize {
        self.scaled(2 * MIB, UNDER_WAY_BYTES_MAX)
    }

    /// What stays in memory of the log that is applied and on disk.
    pub fn applied_log_bytes(&self) -> usize {
        self.scaled(MIB, APPLIED_LOG_BYTES)
    }

    /// The old values that running reads may keep.
    pub fn view_bytes_max(&self) -> usize {
        self.scaled(4 * MIB, ENTRY_COPIES_BYTES_MAX)
    }
}
