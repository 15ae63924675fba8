//! What an archive holds of one cluster, according to the names of its objects.

use super::format::{LogName, ObjectName, PartName, StateName};
use super::target::{Stored, Target};
use raftkv_raft::Index;
use std::ops::{ControlFlow, Range};

#[derive(Debug, Default)]
pub(super) struct Catalog {
    pub cluster: u64,
    /// By their first entry. They may overlap, because two archivers may run for a moment.
    pub logs: Vec<Stored<LogName>>,
    /// Pieces that begin before this entry may be missing from `logs`: a week has 300,000.
    pub listed_from: Index,
    /// Sorted, and including those of snapshots that were not finished.
    pub parts: Vec<Stored<PartName>>,
}

impl Catalog {
    /// The pieces whose first entry is in this range.
    pub fn list_logs(
        &self,
        target: &dyn Target,
        firsts: Range<Index>,
    ) -> Result<Vec<Stored<LogName>>, String> {
        let (end, mut logs) = (LogName::bound(self.cluster, firsts.end), Vec::new());
        target.list(&LogName::bound(self.cluster, firsts.start), &mut |page| {
            for Stored { name, bytes } in page {
                if name > end {
                    return ControlFlow::Break(());
                }
                if let Some(ObjectName::Log(name)) = ObjectName::parse(&name) {
                    logs.push(Stored { name, bytes });
                }
            }
            ControlFlow::Continue(())
        })?;
        logs.sort_unstable();
        Ok(logs)
    }

    /// Lists the pieces that begin at this entry or later.
    pub fn list_from(&mut self, target: &dyn Target, first: Index) -> Result<(), String> {
        if first < self.listed_from {
            let earlier = self.list_logs(target, first..self.listed_from)?;
            self.logs.splice(..0, earlier);
            self.listed_from = first;
        }
        Ok(())
    }

    /// Lists the piece with this entry, and the later ones. A name tells where its piece ends, but a
    /// listing cannot go backwards. So this steps back from one snapshot to the one before.
    pub fn list_back_to(&mut self, target: &dyn Target, index: Index) -> Result<(), String> {
        while self.listed_from > 0 && self.logs.first().is_none_or(|it| it.name.first > index) {
            let end = self.listed_from.min(index);
            let from = self.states().map(|it| it.state.index).rfind(|it| *it < end);
            self.list_from(target, from.unwrap_or(0))?;
        }
        Ok(())
    }

    /// Lists the log after the newest snapshot.
    pub fn list_newest(&mut self, target: &dyn Target) -> Result<(), String> {
        self.list_back_to(target, self.newest_state().map_or(0, |it| it.index + 1))
    }

    /// The last parts of the finished snapshots, oldest first.
    pub fn states(&self) -> impl DoubleEndedIterator<Item = PartName> {
        self.parts.iter().map(|it| it.name).filter(|it| it.is_last)
    }

    pub fn newest_state(&self) -> Option<StateName> {
        self.states().next_back().map(|it| it.state)
    }

    pub fn parts_of(&self, state: StateName) -> &[Stored<PartName>] {
        let from = &self.parts[self.parts.partition_point(|it| it.name.state < state)..];
        &from[..from.partition_point(|it| it.name.state == state)]
    }

    /// Whether all parts before this last one are there.
    pub fn has_parts_before(&self, last: PartName) -> bool {
        let parts = self.parts_of(last.state).iter();
        parts.filter(|it| it.name.number < last.number).count() as u64 == last.number
    }

    /// The piece with this entry, and the later ones. Empty if no piece has it.
    pub fn logs_from(&self, index: Index) -> &[Stored<LogName>] {
        let begun = &self.logs[..self.logs.partition_point(|it| it.name.first <= index)];
        begun.iter().rposition(|it| it.name.last >= index).map_or(&[], |at| &self.logs[at..])
    }

    pub fn log_with(&self, index: Index) -> Option<LogName> {
        self.logs_from(index).first().map(|it| it.name)
    }

    /// The last entry to which the log leads from this one without a gap.
    pub fn reach_from(&self, mut index: Index) -> Index {
        while let Some(log) = self.log_with(index + 1) {
            index = log.last;
        }
        index
    }

    /// The last entry and the time of each piece of the log and of each finished snapshot.
    pub fn ends(&self) -> impl Iterator<Item = (Index, u64)> {
        let states = self.states().map(|it| (it.state.index, it.state.time_ms));
        states.chain(self.logs.iter().map(|it| (it.name.last, it.name.time_ms)))
    }

    pub fn last_index(&self) -> Index {
        self.ends().map(|(index, _)| index).max().unwrap_or(0)
    }

    /// The parts of snapshots that lack their last one.
    pub fn unfinished(&self) -> impl Iterator<Item = Stored<PartName>> {
        let states = self.parts.chunk_by(|one, other| one.name.state == other.name.state);
        states.filter(|parts| !parts.iter().any(|it| it.name.is_last)).flatten().copied()
    }

    pub fn bytes(&self) -> u64 {
        bytes_of(&self.logs) + bytes_of(&self.parts)
    }
}

pub(super) fn bytes_of<N>(objects: &[Stored<N>]) -> u64 {
    objects.iter().map(|it| it.bytes).fold(0, u64::saturating_add)
}
