//! The newest flushes that this node has applied. The dashboard shows them with the command that undoes
//! each.

use raftkv_kv::{Envelope, Flush};
use raftkv_node::Node;
use raftkv_util::json::Object;
use std::collections::VecDeque;

/// The leader dates one entry in 100 ms, so a date is among so many entries up to a flush.
const UNDATED_ENTRIES_MAX: u64 = 1 << 16;

#[derive(Debug, Default)]
pub(crate) struct Flushes {
    /// Oldest first, each with its time if the log in memory had one.
    dated: VecDeque<(Flush, Option<u64>)>,
}

impl Flushes {
    #[inline]
    pub fn look(&mut self, node: &Node) {
        let known = self.dated.back().map_or(0, |(flush, _)| flush.index);
        let flushes = node.machine().store().newest_flushes();
        if flushes.last().is_some_and(|it| it.index > known) && !node.machine().is_applying() {
            for flush in flushes.iter().filter(|it| it.index > known) {
                self.add(*flush, node);
            }
        }
    }

    #[cold]
    fn add(&mut self, flush: Flush, node: &Node) {
        let indexes = (flush.index.saturating_sub(UNDATED_ENTRIES_MAX)..=flush.index).rev();
        let mut entries = indexes.map_while(|index| node.raft().log().get(index));
        if self.dated.len() == Flush::KEPT_MAX {
            self.dated.pop_front();
        }
        self.dated.push_back((flush, entries.find_map(|it| Envelope::time_of(&it.payload))));
    }

    /// The newest first.
    pub fn json(&self) -> impl Iterator<Item = Object> {
        self.dated.iter().rev().map(|(flush, at_ms)| {
            let object = Object::default().with("index", flush.index).with("at_ms", *at_ms);
            object.with("db", flush.db.map(u32::from)).with("keys", flush.keys)
        })
    }
}
