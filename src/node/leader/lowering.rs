//! Chooses between the two forms of a command (`kv/redis/lowering.rs`) by what the log holds.

use crate::kv::{COLLECTIONS_LEVEL, Command, FeatureLevel, redis};
use crate::node::Node;
use crate::node::snapshot::entry_at;
use crate::raft::Payload;

impl Node {
    /// At the leader: whether a new entry may meet collections or further databases.
    pub(crate) fn may_have_collections(&self) -> bool {
        if self.has_collections_level() || self.level_in_flight() >= COLLECTIONS_LEVEL {
            return true;
        }
        // An earlier leader may have proposed the first such entry. What is only on disk may be one.
        let (log, applied) = (self.raft.log(), self.machine.applied());
        let may_need_level = |index| {
            entry_at(&self.raft, &self.reread, index).is_none_or(|entry| {
                matches!(&entry.payload, Payload::Command(it) if Command::level(it) >= COLLECTIONS_LEVEL)
            })
        };
        log.term_at(applied) != Some(self.raft.term())
            && (applied + 1..=log.last().index).any(may_need_level)
    }

    /// What is proposed in place of this command, whose level is `level`.
    #[inline]
    pub(in crate::node) fn lowered(&self, command: &[u8], level: FeatureLevel) -> Option<Vec<u8>> {
        self.may_lower(level).then(|| redis::lowered(command)).flatten()
    }

    #[inline]
    fn may_lower(&self, level: FeatureLevel) -> bool {
        level == COLLECTIONS_LEVEL && !self.may_have_collections()
    }

    /// The level of the entry that this command would become.
    #[inline]
    pub(in crate::node) fn level_of_entry(
        &self,
        command: &[u8],
        level: FeatureLevel,
    ) -> FeatureLevel {
        self.may_lower(level).then(|| redis::lowered_level(command)).flatten().unwrap_or(level)
    }
}
