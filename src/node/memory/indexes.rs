//! Search indexes within the memory limit. There is one rule: **an index counts with its whole size from
//! the moment that it is owed.** So the store counts, besides what the indexes have:
//!
//! - the forecast of each build, also after a restart, and also if the build is suspended;
//! - what the largest indexed key needs while it is read, because each restart reads it again;
//! - at the leader, the *debt*: the most that the admitted writes can cost the indexes, until they are
//!   indexed. Like every estimate of pending writes, it only delays others (`leader/gate.rs`).
//!
//! While the leader cannot tell these sizes, all writes wait. That takes a commit and some milliseconds.
//! If the first keys of a build suggest that the store is full, they wait until its survey has ended.
//!
//! A cache counts no forecast, because an evicted key cannot come back if the forecast was too high.
//!
//! | resident memory | what happens |
//! |---|---|
//! | up to 28/32 of the limit | the last write may take the indexes so far |
//! | 29/32 | a build is suspended |
//! | 31/32 | an index that grows gives way |

use super::{ALLOWANCE_BYTES_MIN, Memory, PROGRAM_BYTES, growth_mark};
use crate::answers::failure;
use crate::checks::Checked;
use crate::{NoGrowth, Node};
use raftkv_kv::{Command, Failure, FailureCode, Load, STORE_IS_FULL, Seen};
use raftkv_raft::Index;
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub(crate) struct IndexDebt {
    /// The entries that are not indexed yet, with their costs.
    entries: VecDeque<(Index, usize)>,
    bytes: usize,
    /// The entries up to this one have an unknown cost.
    unknown_upto: Option<Index>,
}

impl IndexDebt {
    /// That of a new leader, whose predecessors have admitted the entries up to this one.
    pub fn inherited(upto: Option<Index>) -> Self {
        IndexDebt { unknown_upto: upto, ..IndexDebt::default() }
    }

    #[inline]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The write has got the entry at this index.
    #[inline]
    pub fn add(&mut self, index: Index, write: &Checked) {
        if write.index_bytes > 0 {
            self.entries.push_back((index, write.index_bytes));
            self.bytes += write.index_bytes;
        }
        if write.defines_index {
            self.unknown_upto = Some(index);
        }
    }

    /// Whether a part of it is for entries up to this one.
    #[inline]
    pub fn has_upto(&self, index: Index) -> bool {
        self.entries.front().is_some_and(|first| first.0 <= index)
            || self.unknown_upto.is_some_and(|upto| upto <= index)
    }

    /// The indexes have all entries up to this one.
    pub fn settle(&mut self, index: Index) {
        self.unknown_upto.take_if(|upto| *upto <= index);
        while let Some(&(_, bytes)) = self.entries.front().filter(|first| first.0 <= index) {
            self.entries.pop_front();
            self.bytes -= bytes;
        }
    }
}

impl Node {
    /// The last measurement, and what the store has grown since.
    fn present_bytes(&self, memory: &Memory) -> usize {
        let unmeasured = self.machine.store().stored_bytes().saturating_sub(memory.store_bytes);
        memory.resident_bytes.get() + unmeasured
    }

    fn room_up_to(&self, parts_of_32: usize) -> usize {
        self.capacity.memory.as_ref().map_or(usize::MAX, |memory| {
            (memory.limit_bytes / 32 * parts_of_32).saturating_sub(self.present_bytes(memory))
        })
    }

    /// The memory that builds may still take.
    pub(crate) fn index_room_bytes(&self) -> usize {
        self.room_up_to(29)
    }

    /// The same for stale keys. They come before connections, which give memory back from 30/32 on.
    pub(crate) fn update_room_bytes(&self) -> usize {
        self.room_up_to(31)
    }

    /// The most debt for which every voter has memory.
    fn index_debt_bytes_max(&self) -> usize {
        let Some(memory) = &self.capacity.memory else { return usize::MAX };
        let store = self.machine.store();
        let used_bytes = self.present_bytes(memory).max(store.stored_bytes() + PROGRAM_BYTES);
        let promised_bytes = self.capacity.reserved_bytes(store) + self.writes.data_growth_bytes();
        let bytes =
            (memory.lowest_limit_bytes / 32 * 28).saturating_sub(used_bytes + promised_bytes);
        // A move into a prefix adds no data, so nothing else refuses it in a full store.
        let is_full = self.no_growth() == Some(NoGrowth::Store);
        if is_full { bytes } else { bytes.max(ALLOWANCE_BYTES_MIN) }
    }

    /// Whether the leader cannot tell what the indexes will take.
    #[inline]
    pub(crate) fn awaits_index_sizes(&self) -> bool {
        self.writes.index_debt.unknown_upto.is_some()
            || (self.machine.uses_indexes()
                && self.raft.is_leader()
                && (!self.machine.knows_index_sizes() || self.awaits_survey()))
    }

    /// Whether only an extrapolated forecast leaves this leader no room. That must refuse no write.
    pub(crate) fn awaits_survey(&self) -> bool {
        let (store, capacity) = (self.machine.store(), &self.capacity);
        let reserved_bytes = capacity.reserved_bytes(store);
        let lacks_memory =
            |it: &Memory| it.settled_bytes + reserved_bytes >= growth_mark(it.limit_bytes);
        store.is_reserve_extrapolated()
            && reserved_bytes > 0
            && self.raft.is_leader()
            && capacity.store_bytes_max().is_none_or(|max| store.stored_bytes() < max)
            && (self.is_store_full() || capacity.memory.as_ref().is_some_and(lacks_memory))
    }

    /// A script that has run cannot wait any more. So it waits before, unless much room is left.
    #[inline]
    pub(crate) fn has_much_index_debt(&self) -> bool {
        let bytes = self.writes.index_debt.bytes();
        bytes > 0 && bytes > self.index_debt_bytes_max() / 2
    }

    /// The most that a write costs the indexes. `entry` is the same command.
    #[inline]
    pub(crate) fn index_cost_of(&self, command: &Command<'_>, entry: &[u8]) -> usize {
        self.index_cost_after(self.writes.data_growth_bytes(), command, entry)
    }

    #[inline]
    fn index_cost_after(&self, pending_bytes: usize, command: &Command<'_>, entry: &[u8]) -> usize {
        match command {
            Command::Write { op, .. } if self.machine.uses_indexes() && self.raft.is_leader() => {
                self.machine.index_cost_of(op.ops(), entry, pending_bytes)
            }
            _ => 0,
        }
    }

    /// Returns the cost of a write, unless the indexes cannot afford it.
    #[inline]
    pub(crate) fn check_index_cost_of(
        &self,
        command: &Command<'_>,
        entry: &[u8],
        is_of_script: bool,
    ) -> Result<usize, Failure> {
        let bytes = self.index_cost_of(command, entry);
        let Err(failure) = self.check_index_cost(bytes) else { return Ok(bytes) };
        match command {
            // A retry costs nothing.
            Command::Write { request: Some(id), .. }
                if matches!(self.machine.sessions().seen(*id), Seen::Before(_)) =>
            {
                Ok(0)
            }
            // What the pending writes may bring is a guess, which must not refuse a script.
            _ if is_of_script => {
                self.check_index_cost(self.index_cost_after(0, command, entry)).map(|()| bytes)
            }
            _ => Err(failure),
        }
    }

    /// The same for a step of a restore, an import or an undo.
    pub(crate) fn check_index_cost_of_load(&self, load: &Load<'_>) -> Result<usize, Failure> {
        let bytes = self.machine.index_cost_of_load(load, self.writes.data_growth_bytes());
        self.check_index_cost(bytes).map(|()| bytes)
    }

    #[inline]
    fn check_index_cost(&self, bytes: usize) -> Result<(), Failure> {
        if bytes == 0 || !self.judges_space() {
            return Ok(());
        }
        let free = self.index_debt_bytes_max().saturating_sub(self.writes.index_debt.bytes());
        if bytes <= free {
            return Ok(());
        }
        let message = format!(
            "{STORE_IS_FULL} for the search indexes of this write: they may need {bytes} bytes of \
             memory, and {free} are free (--memory-limit); nothing was done, delete keys, drop an \
             index or send less at a time"
        );
        Err(failure(FailureCode::Overloaded, message))
    }
}

#[cfg(test)]
mod tests {
    use crate::Node;
    use crate::testing::*;

    /// Like `finish`, at a node that takes 80 MiB besides its store. Returns its most MiB.
    fn finish_measured(node: &mut Node) -> usize {
        let mut most_mib = 0;
        while node.has_work(Default::default()) || node.has_index_steps() {
            let mib = 80 + node.machine().store().stored_bytes().div_ceil(MIB);
            measure(node, mib);
            most_mib = most_mib.max(mib);
            turn(node);
            assert!(!node.machine().has_suspended_index());
        }
        most_mib
    }

    fn create_vector_indexes(node: &mut Node) {
        for number in 0..30 {
            let field = "v VECTOR FLAT 6 TYPE FLOAT32 DIM 4096 DISTANCE_METRIC L2";
            create_index(node, &format!("i{number} PREFIX 1 doc: SCHEMA {field}"));
        }
    }

    fn new_node() -> Node {
        let mut node = leader();
        node.limit_store(Some(88 * MIB));
        node
    }

    #[test]
    fn a_pipeline_fills_many_indexes_only_up_to_the_limit_even_right_behind_their_creation() {
        let node = &mut new_node();
        create_vector_indexes(node);
        send_many(node, 200, |it| format!("hset doc:{it} v {}", "x".repeat(16_384)));
        assert!((103..=114).contains(&finish_measured(node)));
        assert!((35..60).contains(&node.machine().store().key_count()));
    }

    #[test]
    fn moves_into_a_prefix_pay_also_for_the_writes_before_them() {
        let node = &mut new_node();
        create_vector_indexes(node);
        finish_measured(node);
        for number in 0..200 {
            send(node, &format!("hset new v {}", "x".repeat(16_384)));
            send(node, &format!("rename new doc:{number}"));
        }
        assert!((103..=114).contains(&finish_measured(node)));
    }

    #[test]
    fn a_text_that_its_index_cannot_afford_is_refused_and_another_field_is_not() {
        let node = &mut new_node();
        create_index(node, "i SCHEMA t TEXT");
        finish_measured(node);
        let text: String = (0..300_000).map(|word| format!("w{word},")).collect();
        for line in [format!("hset a t {text}"), format!("hset b other {text}")] {
            send(node, &line);
        }
        finish_measured(node);
        let store = node.machine().store();
        assert_eq!([b"a", b"b"].map(|key| store.is_collection(key)), [false, true]);
    }

    #[test]
    fn a_build_keeps_its_room_from_other_keys() {
        let node = &mut new_node();
        send_many(node, 44, |it| format!("hset doc:{it} v {}", "x".repeat(16_384)));
        create_vector_indexes(node);
        for number in 0..200 {
            send(node, &format!("rpush list{number} {}", "x".repeat(100_000)));
            measure(node, 80 + node.machine().store().stored_bytes().div_ceil(MIB));
            turn(node);
        }
        assert!(finish_measured(node) <= 108);
    }
}
