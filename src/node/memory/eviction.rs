//! A cache beside other data. Near the limit of the store, the leader removes keys that `--evictable`
//! or `maxmemory-policy` marks. It does so through the log, so all nodes have the same keys.
//!
//! The leader takes the least recently or frequently used keys of a random sample. The store knows when
//! a key was written, and the members report which keys are read (`cache.rs`).
//!
//! An eviction takes effect only when it is committed, so it begins below the limit. Writes that reach
//! the limit meanwhile wait (`leader/gate.rs`). Their estimates never evict a key.

use super::growth::lower;
use super::recency::{Recency, key_hash};
use crate::Node;
use raftkv_kv::redis::Db;
use raftkv_kv::{Candidate, Candidates, Eviction, EvictionPolicy, Key};
use raftkv_raft::{Index, Payload, Term};
use std::collections::{BTreeSet, VecDeque};

/// The leader evicts this part of the store more than it has to, so that not every write needs an entry.
const EXTRA_PART: usize = 128;
const EXTRA_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The keys of one sample, and the part of them that is evicted.
const SAMPLE_KEYS: usize = 64;
const EVICTED_PART: usize = 4;
/// The samples of one turn, how many of them may be empty, and the bytes of their keys.
const SAMPLES_PER_TURN: usize = 512;
const EMPTY_SAMPLES_MAX: usize = 16;
const SAMPLED_BYTES_PER_TURN: usize = 2 * 1024 * 1024;
/// An entry ends with the key that takes it beyond this. So it fits into a frame between any nodes.
const ENTRY_BYTES: usize = 16 * 1024;

#[derive(Debug, Default)]
pub(crate) struct Evictions {
    /// Keys that this process has seen evicted.
    pub count: u64,
    /// The entries that this leader has proposed in `term`, and not applied.
    proposed: VecDeque<(Index, Vec<Candidate>)>,
    term: Term,
    /// The keys of those entries, and what they take in the store.
    chosen: BTreeSet<(Db, Key)>,
    chosen_bytes: usize,
    /// After a search in vain, the next one waits for this tick.
    rests_until: u64,
}

impl Evictions {
    fn forget(&mut self, keys: Vec<Candidate>) {
        for Candidate { db, key, bytes, .. } in keys {
            self.chosen.remove(&(db, key));
            self.chosen_bytes -= bytes;
        }
    }

    fn forget_ended(&mut self, term: Term, applied: Index) {
        let is_new_term = std::mem::replace(&mut self.term, term) != term;
        while self.proposed.front().is_some_and(|(index, _)| is_new_term || *index <= applied) {
            let (_, keys) = self.proposed.pop_front().expect("it was just seen");
            self.forget(keys);
        }
    }
}

/// The keys with the lowest worth in a sample are evicted.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Worth {
    frequency: u8,
    /// Decides among keys of the same frequency.
    rank: u64,
}

fn worth(candidate: &Candidate, policy: EvictionPolicy, recency: &Recency, now: Index) -> Worth {
    use EvictionPolicy::*;
    let hash = key_hash(candidate.db, &candidate.key);
    let rank = match policy {
        VolatileTtl => candidate.expires_at,
        VolatileRandom | AllKeysRandom => fastrand::Rng::with_seed(hash ^ now).u64(..),
        VolatileLru | VolatileLfu | AllKeysLru | AllKeysLfu | NoEviction => {
            candidate.modified.max(recency.last_read(hash, now))
        }
    };
    Worth { frequency: if recency.counts_reads { recency.frequency(hash) } else { 0 }, rank }
}

/// Chooses keys that take about `wanted_bytes` and are not `chosen` yet, as far as one turn allows.
fn choose(
    candidates: &Candidates<'_>,
    worth: impl Fn(&Candidate) -> Worth,
    chosen: &mut BTreeSet<(Db, Key)>,
    mut wanted_bytes: usize,
    seed: u64,
) -> Vec<Candidate> {
    let (mut rng, count) = (fastrand::Rng::with_seed(seed), candidates.count);
    let (mut keys, mut sampled_bytes, mut empty_samples) = (Vec::new(), 0, 0);
    for _ in 0..SAMPLES_PER_TURN {
        let numbers = (0..count.min(SAMPLE_KEYS))
            .map(|next| if count <= SAMPLE_KEYS { next } else { rng.usize(..count) });
        let sample = numbers.filter_map(|number| candidates.get(number, &mut sampled_bytes));
        let mut sample: Vec<_> =
            sample.filter(|it| !chosen.contains(&(it.db, it.key.clone()))).collect();
        empty_samples += usize::from(sample.is_empty());
        sample.sort_by_cached_key(&worth);
        sample.truncate(sample.len().div_ceil(EVICTED_PART));
        for candidate in sample {
            if wanted_bytes > 0 && chosen.insert((candidate.db, candidate.key.clone())) {
                wanted_bytes = wanted_bytes.saturating_sub(candidate.bytes);
                keys.push(candidate);
            }
        }
        if wanted_bytes == 0
            || empty_samples == EMPTY_SAMPLES_MAX
            || sampled_bytes >= SAMPLED_BYTES_PER_TURN
        {
            break;
        }
    }
    keys
}

impl Node {
    /// How many keys this process has seen evicted.
    pub fn evicted_keys(&self) -> u64 {
        self.evictions.count
    }

    /// Call this before the turn is written, and not while an entry is partly applied.
    #[inline]
    pub(crate) fn evict_cache(&mut self) {
        self.capacity.evicts_for_indexes = self.machine.uses_indexes()
            && self.is_eviction_on()
            && self.cache.rules.candidates(self.machine.store(), self.eviction_policy()).count > 0;
        // A node that replays its log passes through settings that were replaced since.
        if self.is_eviction_on() && self.has_caught_up_once() {
            self.capacity.has_cache = self.try_to_evict();
        }
    }

    /// Whether an eviction of this leader is not applied yet.
    pub(crate) fn is_evicting(&self) -> bool {
        let newest =
            self.evictions.proposed.back().filter(|_| self.evictions.term == self.raft.term());
        newest.is_some_and(|(index, _)| *index > self.machine.applied())
    }

    /// The disk bounds only a store that is all cache. Beside permanent keys that take the disk's
    /// share, every new key of the cache would be evicted at once.
    fn eviction_mark(&self) -> Option<usize> {
        let (store, policy) = (self.machine.store(), self.eviction_policy());
        let is_all_cache =
            || self.cache.rules.candidates(store, policy).count >= store.total_keys();
        let of_disk = self.capacity.disk_cache_bytes;
        let of_disk = of_disk.filter(|bytes| store.stored_bytes() >= *bytes && is_all_cache());
        lower(self.capacity.eviction_mark(), of_disk)
    }

    /// Returns false if eviction is known to be no help now.
    fn try_to_evict(&mut self) -> bool {
        self.evictions.forget_ended(self.raft.term(), self.machine.applied());
        // A restore compares the keys with its backup at the end.
        if self.is_below_floor() || self.machine.is_incomplete() || self.machine.is_following() {
            return false;
        }
        let Some(mark) = self.raft.is_leader().then(|| self.eviction_mark()).flatten() else {
            return true;
        };
        let Some(recency) = &self.cache.recency else { return false };
        let (policy, now) = (self.eviction_policy(), self.recency_time());
        let (store, evictions) = (self.machine.store(), &mut self.evictions);
        // A store that has reached its limit is full, and the mark may be that limit.
        let excess_bytes =
            (self.capacity.counted_bytes(store) + 1).saturating_sub(mark + evictions.chosen_bytes);
        if excess_bytes == 0 {
            return true;
        }
        if self.now_ticks >= evictions.rests_until {
            let wanted_bytes = excess_bytes + (mark / EXTRA_PART).min(EXTRA_BYTES_MAX);
            let seed = self.raft.log().last().index.rotate_left(32) ^ self.now_ticks;
            let keys = choose(
                &self.cache.rules.candidates(store, policy),
                |candidate| worth(candidate, policy, recency, now),
                &mut evictions.chosen,
                wanted_bytes,
                seed,
            );
            evictions.chosen_bytes += keys.iter().map(|it| it.bytes).sum::<usize>();
            if keys.is_empty() && evictions.proposed.is_empty() {
                evictions.rests_until = self.now_ticks + 1;
            }
            self.propose_evictions(keys);
        }
        !self.evictions.proposed.is_empty()
    }

    fn propose_evictions(&mut self, keys: Vec<Candidate>) {
        let mut keys = keys.into_iter().peekable();
        while keys.peek().is_some() {
            let (mut command, mut of_entry) = (Vec::new(), Vec::new());
            while let Some(key) = keys.next_if(|_| command.len() < ENTRY_BYTES) {
                Eviction::push(&mut command, &key);
                of_entry.push(key);
            }
            match self.raft.propose(Payload::Command(command.into())) {
                Ok(position) => {
                    self.evictions.proposed.push_back((position.index, of_entry));
                }
                // A later turn tries again.
                Err(_) => self.evictions.forget(of_entry),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftkv_kv::{EntryMoment, Evictable, Store, WriteOp};
    use std::collections::BTreeMap;

    #[test]
    fn on_a_zipf_load_the_hit_rate_is_within_a_point_of_exact_lru() {
        const KEYS: usize = 5000;
        const READS: u64 = 100_000;
        let (mut store, mut recency) = (Store::default(), Recency::new());
        let (rules, policy) = (Evictable::default(), EvictionPolicy::AllKeysLru);
        let (mut by_key, mut by_time) = (BTreeMap::new(), BTreeMap::new());
        let (mut rng, mut misses, mut exact_misses) = (fastrand::Rng::with_seed(1), 0, 0);
        for now in 1..=READS {
            let key = (100_000_f64.powf(rng.f64()) as u32).to_be_bytes();
            exact_misses +=
                u64::from(by_key.insert(key, now).and_then(|at| by_time.remove(&at)).is_none());
            by_time.insert(now, key);
            if by_time.len() > KEYS {
                by_time.pop_first();
            }
            let at = EntryMoment { index: now, now_ms: 0 };
            recency.fit(store.total_keys());
            recency.note(key_hash(0, &key), now);
            if store.item(&key).is_none() {
                misses += 1;
                store.apply(WriteOp::Put { key: &key, value: b"v" }, at);
            }
            if store.total_keys() > KEYS {
                let (candidates, bytes) =
                    (rules.candidates(&store, policy), store.stored_bytes() / EXTRA_PART);
                let worth = |it: &Candidate| worth(it, policy, &recency, now);
                for evicted in choose(&candidates, worth, &mut BTreeSet::new(), bytes, now) {
                    store.apply(WriteOp::Delete { key: &evicted.key }, at);
                }
            }
        }
        assert!(misses < exact_misses + READS / 100, "{misses} against {exact_misses}");
    }
}
