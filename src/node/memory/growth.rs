//! Decides when the leader refuses writes that make the state larger: the disk is nearly full, or the
//! store has reached its limit. A leader decides that before it proposes anything. Reads, deletes and
//! the removal of expired keys go on. Writes are accepted again as soon as there is space.

use super::Memory;
use crate::answers::failure;
use raftkv_kv::{Command, Failure, FailureCode, LeaseChange, Machine, STORE_IS_FULL, Seen, Store};

/// Eviction keeps this part of the configured limit free, for the writes that come until it takes
/// effect.
const EVICTION_MARGIN_PART: usize = 8;

/// The free space on a node's disk.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum DiskSpace {
    #[default]
    Ok,
    /// There is no space for the next snapshot, or the log's reserve is in use. A leader refuses writes
    /// that make the state larger.
    Low,
    /// There is no space for the log. The node acknowledges nothing.
    Full,
}

impl DiskSpace {
    pub const ALL: [DiskSpace; 3] = [DiskSpace::Ok, DiskSpace::Low, DiskSpace::Full];

    /// Its name in `INFO` and in the metrics.
    pub fn name(self) -> &'static str {
        match self {
            DiskSpace::Ok => "ok",
            DiskSpace::Low => "low",
            DiskSpace::Full => "none",
        }
    }
}

/// Why a leader refuses writes that make the state larger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoGrowth {
    /// There is no space for the log or the next snapshot.
    Disk,
    /// The store has reached `--store-bytes-max`.
    Store,
}

impl NoGrowth {
    pub const ALL: [NoGrowth; 2] = [NoGrowth::Disk, NoGrowth::Store];

    pub fn name(self) -> &'static str {
        match self {
            NoGrowth::Disk => "disk",
            NoGrowth::Store => "store",
        }
    }

    /// A message for operators, to follow the node's name and a colon.
    pub fn in_words(self) -> &'static str {
        match self {
            NoGrowth::Disk => "its disk is nearly full: writes that need space are refused",
            NoGrowth::Store => {
                "its store is full: writes that would make it larger are refused; delete keys, or give \
                 every node more memory (--memory-limit, and --store-bytes-max if that is set)"
            }
        }
    }
}

/// How much more this node can store.
#[derive(Debug, Default)]
pub(crate) struct Capacity {
    is_disk_low: bool,
    store_bytes_max: Option<usize>,
    /// The size from which eviction keeps the log and the snapshots within the disk.
    pub disk_cache_bytes: Option<usize>,
    /// Eviction can make space now.
    pub has_cache: bool,
    /// There are search indexes, and keys that eviction may give up for them.
    pub evicts_for_indexes: bool,
    /// A lower limit than the usual one, for a node with little memory.
    log_in_memory_bytes: Option<usize>,
    /// `None`: nobody measures it, as in a simulation.
    pub memory: Option<Memory>,
}

impl Capacity {
    pub fn is_disk_low(&self) -> bool {
        self.is_disk_low
    }

    pub fn set_disk_low(&mut self, is_low: bool) {
        self.is_disk_low = is_low;
    }

    pub fn limit_store(&mut self, bytes_max: Option<usize>) {
        self.store_bytes_max = bytes_max.map(|bytes| bytes.min(super::STORE_BYTES_MAX));
    }

    pub fn own_store_bytes_max(&self) -> Option<usize> {
        self.store_bytes_max
    }

    pub fn limit_memory(&mut self, log_bytes: usize) {
        self.log_in_memory_bytes = Some(log_bytes);
    }

    /// The size that the store may have now: its configured limit, or less if memory is short.
    #[inline]
    pub fn store_bytes_max(&self) -> Option<usize> {
        // The measured limit falls quickly. A cache only gives up as much as memory is short.
        let measured = |it: &Memory| {
            if self.has_cache { it.eviction_mark() } else { it.store_bytes_max() }
        };
        lower(self.configured_bytes_max(), self.memory.as_ref().and_then(measured))
    }

    #[inline]
    fn configured_bytes_max(&self) -> Option<usize> {
        lower(self.store_bytes_max, self.memory.as_ref().and_then(Memory::smaller_store_share))
    }

    /// The size beyond which the leader evicts.
    pub fn eviction_mark(&self) -> Option<usize> {
        let configured =
            self.configured_bytes_max().map(|bytes| bytes - bytes / EVICTION_MARGIN_PART);
        lower(configured, self.memory.as_ref().and_then(Memory::eviction_mark))
    }

    /// The flag that has set this limit of the store.
    fn flag_of(&self, bytes_max: usize) -> &'static str {
        if self.memory.as_ref().and_then(Memory::smaller_store_share) == Some(bytes_max) {
            return "--memory-limit of the voter with the least memory";
        }
        let is_measured = self.store_bytes_max != Some(bytes_max);
        match is_measured || self.memory.as_ref().is_some_and(|memory| memory.gives(bytes_max)) {
            true => "--memory-limit, which defaults to the memory of the container or machine",
            false => "--store-bytes-max",
        }
    }

    pub fn log_in_memory_bytes(&self, usual: usize) -> usize {
        self.log_in_memory_bytes.map_or(usual, |bytes| bytes.min(usual))
    }

    /// The same limits, for a node that has emptied its disk.
    pub fn with_empty_disk(&self) -> Self {
        Capacity { is_disk_low: false, memory: self.memory.clone(), ..*self }
    }

    /// The room that is kept for search indexes. A cache keeps none for a forecast: it loses keys only
    /// as the index really grows, or once the build has run out of memory.
    #[inline]
    pub fn reserved_bytes(&self, store: &Store) -> usize {
        if self.evicts_for_indexes && store.is_reserve_forecast() {
            0
        } else {
            store.reserved_bytes()
        }
    }

    /// The same, if it is known well enough to refuse a write (`indexes.rs`).
    pub fn known_reserved_bytes(&self, store: &Store) -> usize {
        if store.is_reserve_extrapolated() { 0 } else { self.reserved_bytes(store) }
    }

    /// The size that counts towards the store's limit. Tests of applications set `maxmemory` to 1 to get
    /// a full store, even if it has no keys.
    #[inline]
    pub fn counted_bytes(&self, store: &Store) -> usize {
        (store.stored_bytes() + self.reserved_bytes(store)).max(1)
    }

    pub fn no_growth(&self, store: &Store) -> Option<NoGrowth> {
        if self.is_disk_low {
            return Some(NoGrowth::Disk);
        }
        let is_full = |max: usize| self.counted_bytes(store) >= max;
        self.store_bytes_max().is_some_and(is_full).then_some(NoGrowth::Store)
    }

    /// Refuses a command that makes the state larger if there is no space for it. The writes that are
    /// proposed but not applied will add `pending_bytes`.
    pub fn check(
        &self,
        command: &Command<'_>,
        machine: &Machine,
        pending_bytes: usize,
    ) -> Result<(), Failure> {
        self.check_within(0, command, machine, pending_bytes)
    }

    /// As [`Capacity::check`], but the store may be `beyond_bytes` over its limit.
    pub fn check_within(
        &self,
        beyond_bytes: usize,
        command: &Command<'_>,
        machine: &Machine,
        pending_bytes: usize,
    ) -> Result<(), Failure> {
        let store = machine.store();
        let bytes = self.counted_bytes(store) + pending_bytes;
        // A limit that admits no key at all also refuses to replace a value.
        let needs_space = |max| command.growth_bytes(store) > 0 || (max == 1 && grows(command));
        let what = match self.store_bytes_max() {
            _ if self.is_disk_low && grows(command) => {
                "the disk is full: nothing was done; delete keys or make space".to_string()
            }
            Some(max) if bytes >= max.saturating_add(beyond_bytes) && needs_space(max) => {
                let flag = self.flag_of(max);
                let reserved = match self.reserved_bytes(store) {
                    0 => String::new(),
                    bytes => format!(" with {bytes} that search indexes will need"),
                };
                let limit = match max {
                    0 => "and no memory is left for more".to_string(),
                    _ => format!("the limit is {max}"),
                };
                format!(
                    "{STORE_IS_FULL}: it has {bytes} bytes{reserved}, {limit} ({flag}); \
                     nothing was done, delete keys"
                )
            }
            _ => return Ok(()),
        };
        // A retry makes nothing larger.
        match command {
            Command::Write { request: Some(id), .. }
                if matches!(machine.sessions().seen(*id), Seen::Before(_)) =>
            {
                Ok(())
            }
            _ => Err(failure(FailureCode::Overloaded, what)),
        }
    }
}

#[inline]
pub(super) fn lower(one: Option<usize>, other: Option<usize>) -> Option<usize> {
    match (one, other) {
        (Some(one), Some(other)) => Some(one.min(other)),
        _ => one.or(other),
    }
}

/// Whether a command can make the state larger. Opening a session does not count: the table of sessions
/// has a limit of its own, and a delete may need a session.
pub(crate) fn grows(command: &Command<'_>) -> bool {
    match command {
        Command::Write { op, .. } => op.grows(),
        // An operator may have to lock somebody out, and there are few users.
        Command::OpenSession | Command::Users(_) | Command::Compact { .. } => false,
        Command::Txn(txn) => txn.grows(),
        Command::Lease(change) => matches!(change, LeaseChange::Grant { .. }),
    }
}
