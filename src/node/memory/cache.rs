//! What eviction depends on besides the state: its settings, and which keys clients read.
//!
//! Each node reports the reads to all members, because any of them may be the next leader. A report
//! may be lost: a key that matters is read again.

use super::recency::{LfuSettings, Recency, key_hash};
use crate::{Node, store_share};
use raftkv_kv::redis::Db;
use raftkv_kv::{ClusterSetting, Evictable, EvictionPolicy};
use raftkv_raft::Index;
use std::time::Duration;

/// A report waits for the next tick, unless it has so many reads, or so many entries were applied since
/// the one before.
const REPORT_READS: usize = 1024;
const REPORT_ENTRIES: Index = 16;
/// The further reads of one turn count only at their own node.
const REPORT_READS_MAX: usize = 32 * 1024;

#[derive(Debug, Default)]
pub(crate) struct Cache {
    pub rules: Evictable,
    policy_of_flag: EvictionPolicy,
    /// `None` while eviction is off.
    pub recency: Option<Recency>,
    unreported: Vec<u64>,
    reported_at: Index,
    is_report_due: bool,
}

impl Node {
    /// Sets which keys this node evicts while it leads.
    pub fn allow_eviction(&mut self, rules: Evictable, policy: EvictionPolicy) {
        self.cache.rules = rules;
        self.cache.policy_of_flag = policy;
        self.switch_eviction();
    }

    pub fn limit_cache_to_disk(&mut self, bytes: Option<usize>) {
        self.capacity.disk_cache_bytes = bytes;
    }

    fn switch_eviction(&mut self) {
        let policy = self.eviction_policy();
        if self.cache.rules.is_empty() && policy == EvictionPolicy::NoEviction {
            self.cache.recency = None;
            self.capacity.has_cache = false;
        } else {
            self.cache.recency.get_or_insert_with(Recency::new).counts_reads =
                matches!(policy, EvictionPolicy::VolatileLfu | EvictionPolicy::AllKeysLfu);
        }
    }

    #[inline]
    pub fn is_eviction_on(&self) -> bool {
        self.cache.recency.is_some()
    }

    pub fn eviction_policy(&self) -> EvictionPolicy {
        let configured = self.configured(ClusterSetting::Policy);
        configured.map_or(self.cache.policy_of_flag, |it| EvictionPolicy::ALL[it as usize].0)
    }

    pub fn set_lfu_settings(&mut self, settings: LfuSettings) {
        if let Some(recency) = &mut self.cache.recency {
            recency.lfu = settings;
        }
    }

    pub fn evictable(&self) -> &Evictable {
        &self.cache.rules
    }

    pub fn policy_of_flag(&self) -> EvictionPolicy {
        self.cache.policy_of_flag
    }

    /// The value from `CONFIG SET`.
    pub fn configured(&self, setting: ClusterSetting) -> Option<u64> {
        self.machine.settings().get(setting)
    }

    /// `--store-bytes-max`, until `CONFIG SET maxmemory` changes it.
    pub fn maxmemory(&self) -> Option<usize> {
        self.capacity.own_store_bytes_max()
    }

    /// The configured values may have changed. The parameters are this node's flags.
    pub fn follow_cache_settings(
        &mut self,
        store_bytes_max: Option<usize>,
        memory_limit: Option<usize>,
    ) {
        self.limit_store(match self.configured(ClusterSetting::MaxMemory) {
            Some(0) => memory_limit.map(store_share),
            Some(bytes) => Some(bytes as usize),
            None => store_bytes_max,
        });
        self.switch_eviction();
    }

    /// A read is more recent than the writes that it has seen.
    pub(crate) fn recency_time(&self) -> Index {
        self.machine.applied_revision() + 1
    }

    /// A client of this node, or a script, uses this key.
    pub fn touch(&mut self, db: Db, key: &[u8]) {
        let now = self.recency_time();
        let cache = &mut self.cache;
        let Some(recency) = &mut cache.recency else { return };
        let hash = key_hash(db, key);
        if recency.note(hash, now) && cache.unreported.len() < REPORT_READS_MAX {
            cache.unreported.push(hash);
            cache.is_report_due |=
                cache.unreported.len() >= REPORT_READS || now >= cache.reported_at + REPORT_ENTRIES;
        }
    }

    /// As in Redis, a write raises the frequency of a key, unless it makes the key.
    pub fn count_write(&mut self, db: Db, key: &[u8]) {
        if self.cache.recency.as_ref().is_some_and(|it| it.counts_reads) && self.has_key(db, key) {
            self.touch(db, key);
        }
    }

    /// As far as this node has applied the log, which is enough for statistics.
    pub fn has_key(&self, db: Db, key: &[u8]) -> bool {
        let store = self.machine.store().database(db);
        store.is_some_and(|store| store.string(key).is_some() || store.is_collection(key))
    }

    /// `None`: the policy counts none.
    pub fn frequency(&self, db: Db, key: &[u8]) -> Option<u8> {
        let recency = self.cache.recency.as_ref().filter(|it| it.counts_reads)?;
        Some(recency.frequency(key_hash(db, key)))
    }

    pub fn note_reported_reads(&mut self, hashes: &[u64]) {
        let now = self.recency_time();
        let Some(recency) = &mut self.cache.recency else { return };
        for hash in hashes {
            recency.note(*hash, now);
        }
    }

    pub(crate) fn tick_cache(&mut self) {
        let cache = &mut self.cache;
        if let Some(recency) = &mut cache.recency {
            recency.fit(self.machine.store().total_keys());
            if recency.lfu.decay_minutes > 0 {
                let time = Duration::from_secs(recency.lfu.decay_minutes.saturating_mul(60));
                let ticks = (time.div_duration_f64(self.config.tick) as u64).clamp(1, 1 << 32);
                recency.decay(self.now_ticks % ticks, ticks);
            }
        }
        cache.is_report_due |= !cache.unreported.is_empty();
    }

    /// The hashes of the keys that this node's clients have read, once their report is due.
    #[inline]
    pub fn take_cache_report(&mut self) -> Option<Vec<u64>> {
        if !std::mem::take(&mut self.cache.is_report_due) {
            return None;
        }
        self.cache.reported_at = self.recency_time();
        Some(std::mem::take(&mut self.cache.unreported))
    }
}
