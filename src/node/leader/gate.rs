//! The gate before the leader's log. Load closes it, and requests then wait in the lanes of their
//! sources (`queue.rs`) instead of being refused. They stay in flight at their clients' nodes, which
//! therefore stop reading.
//!
//! The gate is closed only for entries that are in the log, so it opens as long as the cluster commits:
//!
//! - while the pending writes have too much work or too many bytes, or this disk lacks too many;
//! - while the pending writes, their indexing or evictions decide whether a request has space;
//! - while it is too early to tell the size of a search index (`memory/indexes.rs`);
//! - while scripts or lanes wait and committed entries take further turns. A turn proposes those for a
//!   fixed time but applies a fixed work, so on a fast processor the queue would only grow;
//! - before and after a large *builder*, which is a command that makes a value out of whole keys.
//!
//! Nothing bounds the result of a builder, so the caller tries it on the state at the end of the log. A
//! small builder then has a known growth, and shares its commit. A large one runs alone.

use super::pending_writes::PENDING_WORK_MAX;
use super::queue::{Gate, RequestSource};
use crate::checks::Checked;
use crate::{NoGrowth, Node};
use raftkv_kv::Failure;

impl Node {
    #[inline]
    pub fn is_gate_closed(&self) -> bool {
        // The other half is for the last write, and for the leader's own entries.
        let is_pending =
            |index| index > self.machine.applied() || self.writes.index_debt.has_upto(index);
        let is_busy = matches!(self.queue.gate, Gate::Awaits(index) if is_pending(index))
            || self.awaits_index_sizes()
            || (self.has_backlog && !self.queue.is_empty())
            || self.writes.work() >= PENDING_WORK_MAX
            || self.raft.uncommitted_bytes().max(self.raft.disk_backlog_bytes())
                >= self.config.raft.uncommitted_bytes_max.div_ceil(2);
        is_busy && !self.is_stalled()
    }

    /// Whether a new write or script gets a lane. It must not take the place of those that wait.
    #[inline]
    pub(super) fn is_gate_taken(&self) -> bool {
        self.queue.gate != Gate::Clear || self.is_gate_closed()
    }

    /// Closes the gate until the log is applied and indexed. Returns false if that may never happen.
    pub(super) fn await_log(&mut self) -> bool {
        self.queue.gate = Gate::Awaits(self.raft.log().last().index);
        self.is_gate_closed()
    }

    /// Whether pending writes, and not the store itself, may be the cause of a lack of space.
    pub(crate) fn is_space_in_doubt(&self) -> bool {
        (self.writes.growth_bytes() > 0 || self.largest_unapplied_bytes() > 0)
            && self.no_growth() != Some(NoGrowth::Store)
    }

    /// Whether a new request with this failure gets a lane, where it is checked again.
    pub(crate) fn may_get_space(&self, failure: &Failure) -> bool {
        failure.is_store_full() && self.raft.is_leader()
    }

    /// Space is lacking. Closes the gate, and returns true, if the log may change that. In a full store,
    /// a write waits only for removals of its own client: waiting for all would slow their draining.
    #[cold]
    pub(super) fn await_space(&mut self, follows_removal: bool) -> bool {
        let is_applying = self.machine.is_applying();
        if !is_applying {
            self.evict_cache();
        }
        (follows_removal || is_applying || self.is_evicting() || self.is_space_in_doubt())
            && self.await_log()
    }

    /// Whether the next script may run. It gets Redis's `OOM` only from a store that stays full.
    #[inline]
    pub fn admit_script(&mut self) -> bool {
        !(self.is_gate_closed()
            || (self.is_store_full() && self.await_space(false))
            || (self.has_much_index_debt() && self.await_log()))
    }

    /// A script has got that `OOM`. Returns whether it has to run again after the gate has opened.
    pub fn await_removals_of(&mut self, source: RequestSource) -> bool {
        self.writes.has_removal_of(source) && self.await_log()
    }

    /// The next entry is of this source. If it adds nothing, it may make space in a full store.
    #[inline]
    pub(super) fn note_next_write(&mut self, source: RequestSource, checked: &Checked) {
        if checked.growth_bytes == 0 && self.is_store_full() {
            self.writes.note_removal(source, self.raft.log().last().index + 1);
        }
    }

    /// Whether requests wait in lanes, and the gate is closed.
    #[cfg(feature = "simulation")]
    pub fn has_requests_at_closed_gate(&self) -> bool {
        self.queue.delays_requests() && self.is_gate_closed()
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::*;
    use crate::{BuilderSize, Node, Routing};
    use raftkv_kv::{Evictable, EvictionPolicy};

    fn exists(node: &Node, key: &str) -> bool {
        node.machine().store().is_collection(key.as_bytes())
    }

    #[test]
    fn writes_beyond_the_uncommitted_bytes_wait_however_long() {
        let mut node = leader();
        send_many(&mut node, 80, |it| format!("rpush l{it} {}", "x".repeat(MIB)));
        assert!(node.is_gate_closed() && !node.may_release_queue());
        (0..1000).for_each(|_| node.tick());
        finish(&mut node);
        assert_eq!(node.machine().store().key_count(), 80);
    }

    #[test]
    fn a_large_builder_runs_alone() {
        let mut node = leader();
        for line in ["sadd s 1", "sadd s 2", "sdiffstore d s", "sadd s 3", "sadd s 4"] {
            send(&mut node, line);
        }
        assert_eq!([(); 3].map(|()| turn(&mut node)), [2, 1, 2]);
    }

    #[test]
    fn a_pipeline_waits_only_for_one_large_builder_of_each_other_client() {
        let mut node = leader();
        send_many(&mut node, 10, |it| format!("sdiffstore d{it} s"));
        assert_eq!(turn(&mut node), 1);
        for member in 0..40 {
            send_as(
                &mut node,
                Routing::Forward { client: 7, after: 0 },
                &format!("sadd s {member}"),
            );
        }
        assert_eq!([(); 3].map(|()| turn(&mut node)), [1, 40, 1]);
    }

    #[test]
    fn small_builders_are_proposed_no_faster_than_they_are_applied() {
        let mut node = leader();
        add_sorted_sets(&mut node, 1);
        send_many(&mut node, 400, |it| format!("zunionstore d{it} 1 z0"));
        let mut most_unapplied = 0;
        while !node.queue.is_empty() {
            let mut tried = 0;
            node.release_queue(|node, builder| {
                node.release_builder(builder, BuilderSize::Small { growth_bytes: 0 });
                tried += 1;
                tried < 40
            });
            let unapplied = node.raft().log().last().index - node.machine().applied();
            most_unapplied = most_unapplied.max(unapplied);
            assert!(flush(&mut node) < 40, "a turn must not keep up with the proposals");
        }
        assert_eq!(most_unapplied, 40);
    }

    #[test]
    fn an_estimate_delays_a_write_and_only_a_full_store_refuses_it() {
        let mut node = leader();
        node.limit_store(Some(2 * MIB));
        // Each counts as a new string of a megabyte, until the first is applied.
        send_many(&mut node, 50, |it| format!("setbit bits {} 1", 8_000_000 - it));
        send(&mut node, "rpush done 1");
        send_many(&mut node, 3, |it| format!("rpush l{it} {}", "x".repeat(600_000)));
        send(&mut node, "lpop l0");
        finish(&mut node);
        assert_eq!(
            ["done", "l0", "l1", "l2"].map(|key| exists(&node, key)),
            [true, false, true, false]
        );
    }

    #[test]
    fn a_write_to_a_full_store_waits_for_the_removals_of_its_own_client_only() {
        let mut node = leader();
        node.limit_store(Some(MIB));
        let push = |key: &str| format!("rpush {key} {}", "x".repeat(MIB));
        send(&mut node, &push("a"));
        finish(&mut node);
        for (removed, added) in [("a", "b"), ("b", "c"), ("none", "d")] {
            send(&mut node, &format!("lpop {removed}"));
            send(&mut node, &push(added));
        }
        finish(&mut node);
        assert_eq!(["a", "b", "c", "d"].map(|key| exists(&node, key)), [false, false, true, false]);
        send(&mut node, "lpop none");
        send_as(&mut node, Routing::Forward { client: 7, after: 0 }, &push("e"));
        node.release_queue_untried();
        assert!(node.queue.is_empty() && !node.is_gate_closed());
    }

    #[test]
    fn a_small_disk_evicts_no_cache_beside_permanent_keys() {
        let mut node = leader();
        node.limit_cache_to_disk(Some(MIB));
        node.allow_eviction(Evictable::parse("0:cache*").unwrap(), EvictionPolicy::NoEviction);
        for key in ["kept1", "kept2", "cache"] {
            send(&mut node, &format!("rpush {key} {}", "x".repeat(MIB)));
            finish(&mut node);
            turn(&mut node);
        }
        assert!(exists(&node, "cache"));
    }

    #[test]
    fn a_write_to_a_cache_waits_for_eviction_also_after_its_limit_has_fallen() {
        let mut node = leader();
        node.allow_eviction(Evictable::default(), EvictionPolicy::AllKeysLru);
        for limit in [8 * MIB, MIB] {
            node.limit_store(Some(limit));
            let before = node.tally().proposals;
            send_many(&mut node, 100, |it| format!("rpush l{it} {}", "x".repeat(200_000)));
            finish(&mut node);
            assert_eq!(node.tally().proposals - before, 100);
            assert!(node.machine().store().stored_bytes() < limit + 300_000);
        }
    }
}
