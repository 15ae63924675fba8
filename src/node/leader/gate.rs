//! The gate before the leader's log. Load closes it, and requests then wait in the lanes of their
//! sources (`scripts.rs`) instead of being refused. They stay in flight at their clients' nodes, which
//! therefore stop reading.
//!
//! The gate is closed only for entries that are in the log, so it opens as long as the cluster commits:
//!
//! - while the pending writes have too much work or too many bytes;
//! - while the pending writes or evictions decide whether a request has space;
//! - while scripts or lanes wait and committed entries take further turns. A turn proposes those for a
//!   fixed time but applies a fixed work, so on a fast processor the queue would only grow;
//! - before and after a large *builder*, which is a command that makes a value out of whole keys.
//!
//! Nothing bounds the result of a builder, so the caller tries it on the state at the end of the log. A
//! small builder then has a known growth, and shares its commit. A large one runs alone.
//!
//! Only a caller that runs scripts releases lanes. Without it, the same limits refuse a request.

use super::pending_writes::PENDING_WORK_MAX;
use super::scripts::RequestSource;
use crate::kv::{Answer, Failure, Request};
use crate::node::checks::Checked;
use crate::node::{NoGrowth, Node, Submitted};
use crate::raft::{Bytes, Index};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::node) enum Gate {
    /// Only the load of the pending writes can close it.
    #[default]
    Clear,
    /// Load has closed it, so the lanes go before new requests.
    LanesFirst,
    /// It is closed until this entry is applied, and the lanes go first after that.
    Awaits(Index),
}

/// The first request of the lane whose turn it is.
#[derive(Debug)]
pub(crate) struct Next {
    source: RequestSource,
    request: Submitted,
    checked: Checked,
}

impl Next {
    pub fn command(&self) -> Option<&Bytes> {
        if let Request::Write { command } = self.request.submission.request()? {
            Some(command)
        } else {
            None
        }
    }
}

impl Node {
    #[inline]
    pub(crate) fn is_gate_closed(&self) -> bool {
        // The other half is for the last write, and for the leader's own entries.
        let is_busy = matches!(self.gate, Gate::Awaits(index) if index > self.machine.applied())
            || (self.has_backlog && self.has_lanes())
            || self.writes.work() >= PENDING_WORK_MAX
            || self.raft.uncommitted_bytes() >= self.config.raft.uncommitted_bytes_max.div_ceil(2);
        is_busy && self.scripts.is_enabled && !self.is_stalled()
    }

    /// Whether a new write or script gets a lane. It must not take the place of those that wait.
    #[inline]
    pub(super) fn is_gate_taken(&self) -> bool {
        self.gate != Gate::Clear || self.is_gate_closed()
    }

    /// Closes the gate until the present log is applied. Returns false if that may never happen.
    fn await_log(&mut self) -> bool {
        self.gate = Gate::Awaits(self.raft.log().last().index);
        self.is_gate_closed()
    }

    /// Whether pending writes, and not the store itself, may be the cause of a lack of space.
    pub(in crate::node) fn is_space_in_doubt(&self) -> bool {
        (self.writes.growth_bytes() > 0 || self.largest_unapplied_bytes() > 0)
            && self.no_growth() != Some(NoGrowth::Store)
    }

    /// Whether a new request with this failure gets a lane, where it is checked again.
    pub(in crate::node) fn may_get_space(&self, failure: &Failure) -> bool {
        failure.is_store_full() && self.scripts.is_enabled && self.raft.is_leader()
    }

    /// Space is lacking. Closes the gate, and returns true, if the log may change that. In a full store,
    /// a write waits only for removals of its own client: waiting for all would slow their draining.
    #[cold]
    fn await_space(&mut self, follows_removal: bool) -> bool {
        let is_applying = self.machine.is_applying();
        if !is_applying {
            self.evict_cache();
        }
        (follows_removal || is_applying || self.is_evicting() || self.is_space_in_doubt())
            && self.await_log()
    }

    /// Whether the next script may run. It gets Redis's `OOM` only from a store that stays full.
    #[inline]
    pub(crate) fn admit_script(&mut self) -> bool {
        !(self.is_gate_closed() || (self.is_store_full() && self.await_space(false)))
    }

    /// A script has got that `OOM`. Returns whether it has to run again after the gate has opened.
    pub(crate) fn await_removals_of(&mut self, source: RequestSource) -> bool {
        self.writes.has_removal_of(source) && self.await_log()
    }

    /// The next entry is of this source. If it adds nothing, it may make space in a full store.
    #[inline]
    pub(super) fn note_next_write(&mut self, source: RequestSource, checked: &Checked) {
        if checked.growth_bytes == 0 && self.is_store_full() {
            self.writes.note_removal(source, self.raft.log().last().index + 1);
        }
    }

    /// Whether [`Node::release_writes`] would release any request.
    pub(crate) fn may_release_writes(&self) -> bool {
        !self.scripts.turns.is_empty() && !self.is_gate_closed()
    }

    /// Stops deferring writes. A lane goes on up to a request that has to follow an unplaced script,
    /// and goes last once it has closed the gate. Returns a builder, which the caller must give to
    /// [`Node::release_builder`] before it calls this again.
    pub(crate) fn release_writes(&mut self) -> Option<Next> {
        let has_deferred = std::mem::take(&mut self.scripts.defers_writes);
        if !self.raft.is_leader() || self.is_holding() {
            return None;
        }
        // Scripts that never stop coming must not keep keys and leases alive.
        if has_deferred && !self.machine.is_applying() {
            self.remove_expired();
            self.end_leases();
        }
        let mut served = None;
        while !self.is_gate_closed() {
            self.gate = Gate::Clear;
            let (source, mut request) = self.scripts.take_next()?;
            let checked = match self.check_limits(&mut request) {
                Ok(checked) => checked,
                Err(failure)
                    if failure.is_store_full()
                        && self.await_space(self.writes.has_removal_of(source)) =>
                {
                    self.scripts.put_first(source, request);
                    if served == Some(source) {
                        self.rotate_lanes();
                    }
                    break;
                }
                Err(failure) => {
                    self.answer(request.origin, Answer::Failed(failure));
                    self.end_release(source);
                    continue;
                }
            };
            if checked.builds {
                return Some(Next { source, request, checked });
            }
            self.execute_at_leader(request, &checked);
            self.end_release(source);
            served = Some(source);
        }
        if self.gate == Gate::Clear {
            self.gate = Gate::LanesFirst;
        }
        None
    }

    fn end_release(&mut self, source: RequestSource) {
        if self.scripts.count_out(source) && self.is_gate_closed() {
            self.rotate_lanes();
        }
    }

    /// The first lane has had its share, and goes last.
    pub(crate) fn rotate_lanes(&mut self) {
        let turns = &mut self.scripts.turns;
        turns.rotate_left(turns.len().min(1));
    }

    /// `growth_bytes` is `None` unless the builder has proved small. Returns the index of its entry, if
    /// that is the only new one.
    pub(crate) fn release_builder(
        &mut self,
        next: Next,
        growth_bytes: Option<usize>,
    ) -> Option<Index> {
        let Next { source, request, checked } = next;
        let is_first = self.writes.len() == 0
            && self.raft.first_own_index() <= Some(self.machine.applied() + 1);
        if growth_bytes.is_none() && !is_first && self.await_log() {
            self.scripts.put_first(source, request);
            return None;
        }
        let index = self.raft.log().last().index + 1;
        let checked = Checked { growth_bytes: growth_bytes.unwrap_or(0), ..checked };
        self.execute_at_leader(request, &checked);
        if growth_bytes.is_none() {
            self.await_log();
        }
        self.end_release(source);
        (self.raft.log().last().index == index && self.writes.contains(index)).then_some(index)
    }
}

#[cfg(test)]
mod tests {
    use crate::kv::{Evictable, EvictionPolicy};
    use crate::node::testing::*;
    use crate::node::{Node, Routing};

    fn server() -> Node {
        let mut node = leader_at_level_10();
        node.enable_scripts();
        node
    }

    fn exists(node: &Node, key: &str) -> bool {
        node.machine().store().is_collection(key.as_bytes())
    }

    #[test]
    fn writes_beyond_the_uncommitted_bytes_wait_however_long() {
        let mut node = server();
        send_many(&mut node, 80, |it| format!("rpush l{it} {}", "x".repeat(MIB)));
        assert!(node.is_gate_closed() && !node.may_release_writes());
        (0..1000).for_each(|_| node.tick());
        finish(&mut node);
        assert_eq!(node.machine().store().key_count(), 80);
    }

    #[test]
    fn a_large_builder_runs_alone() {
        let mut node = server();
        for line in ["sadd s 1", "sadd s 2", "sdiffstore d s", "sadd s 3", "sadd s 4"] {
            send(&mut node, line);
        }
        assert_eq!([(); 3].map(|()| turn(&mut node)), [2, 1, 2]);
    }

    #[test]
    fn a_pipeline_waits_only_for_one_large_builder_of_each_other_client() {
        let mut node = server();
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
        let mut node = server();
        add_sorted_sets(&mut node, 1);
        send_many(&mut node, 400, |it| format!("zunionstore d{it} 1 z0"));
        let mut most_unapplied = 0;
        while node.has_lanes() {
            for _ in 0..40 {
                let Some(builder) = node.release_writes() else { break };
                node.release_builder(builder, Some(0));
            }
            let unapplied = node.raft().log().last().index - node.machine().applied();
            most_unapplied = most_unapplied.max(unapplied);
            assert!(flush(&mut node) < 40, "a turn must not keep up with the proposals");
        }
        assert_eq!(most_unapplied, 40);
    }

    #[test]
    fn an_estimate_delays_a_write_and_only_a_full_store_refuses_it() {
        let mut node = server();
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
        let mut node = server();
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
        assert!(node.release_writes().is_none() && !node.has_lanes() && !node.is_gate_closed());
    }

    #[test]
    fn a_small_disk_evicts_no_cache_beside_permanent_keys() {
        let mut node = server();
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
        let mut node = server();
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
