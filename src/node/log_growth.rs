//! How far the log has grown towards the next snapshot. Writing a snapshot slows down the syncs on that
//! disk, and at most a minority of the disks should be slow at the same time. So the nodes of a cluster
//! count in a way that spreads their snapshots.

use raftkv_raft::{NodeId, number};

/// The length at which a snapshot is taken.
const WHOLE: u64 = 1 << 40;
/// New nodes start at this many different points, by their numbers. They keep that distance, because an
/// entry counts for the same share at every node.
const PHASES: u64 = 3;

#[derive(Debug)]
pub(super) struct LogGrowth(u64);

impl LogGrowth {
    /// The growth at the start of a node. Only a fresh node, without log or snapshot, starts at its own
    /// point.
    pub fn new(id: NodeId, is_fresh: bool) -> Self {
        LogGrowth(if is_fresh { WHOLE / PHASES * (number(id) % PHASES) } else { 0 })
    }

    /// Entries of so many `bytes` were applied, and a snapshot is taken after `bytes_max`.
    pub fn add(&mut self, bytes: usize, bytes_max: usize) {
        let share = u128::from(WHOLE) * bytes as u128 / bytes_max.max(1) as u128;
        self.0 = self.0.saturating_add(u64::try_from(share).unwrap_or(u64::MAX));
    }

    /// Whether the log is at least `times` as long as it has to be for a snapshot.
    pub fn is_long(&self, times: u64) -> bool {
        self.0 >= WHOLE * times
    }

    /// A snapshot begins, or one was received.
    pub fn restart(&mut self) {
        self.0 = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftkv_raft::node_id;

    const QUICK: usize = 300;
    const SLOW: usize = 1200;

    /// The entries after which a new node takes its snapshots. The first half of the entries reach the
    /// limit quickly.
    fn snapshots_of(at: u64, entries: usize) -> Vec<usize> {
        let mut growth = LogGrowth::new(node_id(at, 1), true);
        let mut taken = Vec::new();
        for entry in 1..=entries {
            growth.add(100, 100 * if entry <= entries / 2 { QUICK } else { SLOW });
            if growth.is_long(1) {
                growth.restart();
                taken.push(entry);
            }
        }
        taken
    }

    #[test]
    fn new_nodes_take_turns_with_their_snapshots_also_when_the_limit_changes() {
        let entries = 48 * QUICK;
        let mut taken: Vec<usize> = (0..3).flat_map(|at| snapshots_of(at, entries)).collect();
        taken.sort_unstable();
        let gaps = |from: usize, to: usize| {
            let taken: Vec<usize> =
                taken.iter().copied().filter(|entry| (from..to).contains(entry)).collect();
            assert!(taken.len() > 6, "{taken:?}");
            taken.windows(2).map(|pair| pair[1] - pair[0]).min().expect("several were taken")
        };
        // Rounding makes each a few entries late.
        assert!(gaps(1, entries / 2) >= QUICK / 3 - 10);
        assert!(gaps(entries / 2 + SLOW, entries) >= SLOW / 3 - 10);
    }

    #[test]
    fn a_node_that_has_a_log_begins_where_it_ends() {
        let mut growth = LogGrowth::new(node_id(2, 1), false);
        growth.add(99, 100);
        assert!(!growth.is_long(1));
        growth.add(2, 100);
        assert!(growth.is_long(1) && !growth.is_long(2));
    }
}
