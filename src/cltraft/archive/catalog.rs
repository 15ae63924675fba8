//! What an archive holds, according to the names of its objects.

use super::format::{LogName, ObjectName, PartName, StateName};
use crate::raft::Index;

#[derive(Debug, Default)]
pub(super) struct Catalog {
    /// By their first entry. They may overlap, because two archivers may run for a moment.
    pub logs: Vec<LogName>,
    /// Sorted, and including those of snapshots that were not finished.
    pub parts: Vec<PartName>,
}

impl Catalog {
    /// Fails if the names are those of several clusters.
    pub fn of(names: &[String]) -> Result<Self, String> {
        let mut catalog = Catalog::default();
        for name in names.iter().filter_map(|name| ObjectName::parse(name)) {
            match name {
                ObjectName::Log(log) => catalog.logs.push(log),
                ObjectName::Part(part) => catalog.parts.push(part),
            }
        }
        catalog.logs.sort_unstable();
        catalog.parts.sort_unstable();
        let first = catalog.cluster();
        let other = catalog.clusters().find(|it| Some(*it) != first);
        match first.zip(other) {
            Some((one, other)) => Err(format!(
                "has pieces of two clusters: move away the names that begin with {one:016x}, or those \
                 with {other:016x}"
            )),
            None => Ok(catalog),
        }
    }

    fn clusters(&self) -> impl Iterator<Item = u64> {
        self.parts.iter().map(|it| it.state.cluster).chain(self.logs.iter().map(|it| it.cluster))
    }

    pub fn cluster(&self) -> Option<u64> {
        self.clusters().next()
    }

    /// The last parts of the finished snapshots, oldest first.
    pub fn states(&self) -> impl DoubleEndedIterator<Item = PartName> {
        self.parts.iter().copied().filter(|it| it.is_last)
    }

    pub fn newest_state(&self) -> Option<StateName> {
        self.states().next_back().map(|it| it.state)
    }

    pub fn log_with(&self, index: Index) -> Option<LogName> {
        let begun = &self.logs[..self.logs.partition_point(|it| it.first <= index)];
        begun.iter().rfind(|it| it.last >= index).copied()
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
        states.chain(self.logs.iter().map(|it| (it.last, it.time_ms)))
    }

    /// The objects that no state from this time on needs, in the order of their removal: a snapshot
    /// loses its last part first, and goes before its log. So an interruption leaves no gap.
    pub fn obsolete(&self, since_ms: u64) -> Vec<String> {
        let base = self.states().rfind(|it| it.state.time_ms <= since_ms).map(|it| it.state);
        let newest = self.newest_state();
        let is_abandoned = |it: &PartName| {
            Some(it.state) < newest && !self.states().any(|last| last.state == it.state)
        };
        let mut parts: Vec<_> =
            self.parts.iter().filter(|it| Some(it.state) < base || is_abandoned(it)).collect();
        parts.sort_by_key(|it| (it.state, !it.is_last));
        let logs = self.logs.iter().filter(|it| base.is_some_and(|base| it.last <= base.index));
        parts.into_iter().map(PartName::to_string).chain(logs.map(LogName::to_string)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(first: Index, last: Index) -> String {
        LogName { first, last, time_ms: 10 * last, cluster: 1 }.to_string()
    }

    fn part(index: Index, number: u64, is_last: bool) -> String {
        let state = StateName { index, time_ms: 10 * index, cluster: 1 };
        PartName { state, number, is_last }.to_string()
    }

    #[test]
    fn pruning_keeps_the_snapshot_before_the_oldest_wanted_time_and_the_log_after_it() {
        let (old, kept) =
            ([part(2, 1, true), part(2, 0, false)], [part(6, 0, true), part(9, 0, true)]);
        let unfinished = [part(7, 0, false), part(12, 0, false)];
        let logs = [log(3, 4), log(5, 7), log(6, 6), log(8, 12), log(14, 15)];
        let catalog = Catalog::of(&[&old[..], &kept, &unfinished, &logs].concat()).unwrap();
        assert_eq!(catalog.reach_from(2), 12);
        assert_eq!(catalog.obsolete(59), [part(7, 0, false)]);
        assert_eq!(
            catalog.obsolete(89),
            [&old[..], &[part(7, 0, false), log(3, 4), log(6, 6)]].concat()
        );
    }
}
