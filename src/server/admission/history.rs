//! The memory for the history of changes.
//!
//! The short history has its own part of what a node needs ([`super::memory::needed`]). Under
//! `--memory-limit`, the long one only borrows what the data leave of three quarters of theirs. So it
//! is gone before the store is full.

use super::memory::ALLOCATOR_PART;
use raftkv_config::Config;
use raftkv_kv::{History, HistoryLimits};
use raftkv_node::store_share;
use std::time::Duration;

/// Without `--history-time`, older changes stay only as far as the short history has room. Kubernetes
/// compacts those that are ten minutes old at the latest.
pub const LONG_HISTORY_TIME: Duration = Duration::from_secs(15 * 60);

/// The limits that the flags give the history.
pub fn history_limits(config: &Config) -> HistoryLimits {
    HistoryLimits {
        short: config.history_bytes_max,
        long: config.long_history_bytes_max,
        with_data: config.memory_limit.map_or(usize::MAX, |limit| store_share(limit) / 4 * 3),
    }
}

/// What the history may take beyond [`super::memory::needed`].
pub fn long_history_bytes(config: &Config, history: &History) -> usize {
    let bytes = config.long_history_bytes_max.saturating_sub(config.history_bytes_max);
    let is_needed = history.is_long();
    if is_needed { bytes + bytes / ALLOCATOR_PART } else { 0 }
}
