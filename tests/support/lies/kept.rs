//! What a node may not take back: its term, its vote, and what it knows to be committed.

use crate::support::mem_disk::MemDisk;
use raftkv_raft::{Entry, HardState, Index, Position};
use raftkv_replica::Replica;
use std::collections::BTreeMap;

#[derive(Default)]
pub struct Kept {
    hard_state: HardState,
    /// Committed entries that are on this disk, as far as they were in memory.
    committed: BTreeMap<Index, Entry>,
    /// The last one of them.
    pub last: Position,
    /// The digest of the state after an index.
    pub digest: (Index, u64),
}

impl Kept {
    /// Call this after each flush. Returns whether the node has dropped its state. It does that if its
    /// leader says that the state is wrong, and has to believe it: see docs/reference/reliability.md.
    pub fn look(&mut self, replica: &Replica<MemDisk>) -> bool {
        let raft = replica.node().raft();
        self.check_promises(raft.hard_state());
        let has_dropped = raft.is_damaged() && raft.commit_index() < self.last.index;
        if has_dropped {
            *self = Kept { hard_state: self.hard_state, ..Kept::default() };
        }
        let last = self.last.index;
        assert!(raft.commit_index() >= last, "the commit index falls from {last}");
        self.check_entries(replica);
        let upto = raft.commit_index().min(raft.log().durable_index());
        if upto > last {
            let term = raft.log().term_at(upto).expect("what is committed is in the log");
            self.last = Position { index: upto, term };
            // A snapshot may have skipped any number of entries.
            let first = last.max(raft.log().before().index) + 1;
            let new = (first..=upto).filter_map(|index| raft.log().get(index).cloned());
            self.committed.extend(new.map(|entry| (entry.index, entry)));
        }
        let machine = replica.node().machine();
        if machine.applied() <= upto {
            self.digest = (machine.applied(), machine.store().digest());
        }
        has_dropped
    }

    fn check_promises(&mut self, now: HardState) {
        let HardState { term, voted_for } = self.hard_state;
        assert!(now.term >= term, "the term falls from {term} to {}", now.term);
        let is_same = now.term > term || voted_for.is_none() || now.voted_for == voted_for;
        assert!(is_same, "a second vote in term {term}: {voted_for:?}, then {:?}", now.voted_for);
        self.hard_state = now;
    }

    /// Committed entries are where they were, unless a snapshot has replaced them.
    fn check_entries(&self, replica: &Replica<MemDisk>) {
        let log = replica.node().raft().log();
        for (index, entry) in self.committed.range(log.before().index + 1..) {
            assert_eq!(log.term_at(*index), Some(entry.term), "committed entry {index}");
            let held = log.get(*index);
            assert!(held.is_none_or(|held| held == entry), "committed entry {index} is {held:?}");
        }
    }

    /// A start finds everything. But the node has forgotten which entries are committed, so a new leader
    /// may replace those that are not in a snapshot.
    pub fn check_start(&mut self, replica: &Replica<MemDisk>) {
        let raft = replica.node().raft();
        self.check_promises(raft.hard_state());
        self.check_entries(replica);
        let (last, log) = (self.last, raft.log());
        let is_there =
            log.before().index >= last.index || log.term_at(last.index) == Some(last.term);
        assert!(is_there, "{last:?} is lost, the log ends with {:?}", log.last());
    }

    /// From now on, only what the new process knows to be committed counts.
    pub fn forget_all_but_the_known(&mut self, replica: &Replica<MemDisk>) {
        let known = replica.node().raft().commit_index();
        self.committed.retain(|index, _| *index <= known);
        let term = replica.node().raft().log().term_at(known).unwrap_or(0);
        self.last = Position { index: known, term };
    }
}
