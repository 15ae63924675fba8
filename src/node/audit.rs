//! Checks that all replicas hold the same state: they compare digests at the same log indexes.
//!
//! Every node notes its digest whenever it applies an index that is a multiple of [`POINT_EVERY`].
//! Followers report theirs to the leader. Once a majority of the voters agree on one, the leader tells
//! every node that has another; that may be the leader itself. No node believes a single other one, so
//! one broken state cannot spoil the sound ones.

use raftkv_raft::{Index, NodeId, quorum};
use raftkv_util::vec_map::VecMap;
use std::collections::VecDeque;

/// Indexes between two points of comparison.
pub const POINT_EVERY: Index = 512;
/// How many points a node remembers. A follower may be this many points behind and still be compared.
const POINTS_MAX: usize = 64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Point {
    pub index: Index,
    pub digest: u64,
}

impl Point {
    /// Whether nodes compare their states at this index.
    pub fn is_one(self) -> bool {
        is_point(self.index)
    }
}

/// Whether nodes compare their states after this entry.
#[inline]
pub(super) fn is_point(index: Index) -> bool {
    index.is_multiple_of(POINT_EVERY)
}

#[derive(Debug, Default)]
pub struct Audit {
    own: VecDeque<Point>,
    /// At the leader: the digests that the voters reported.
    reports: VecMap<Index, VecMap<NodeId, u64>>,
    /// Points that all voters have reported.
    compared: u64,
}

impl Audit {
    /// Notes the state after `index`, and returns the point if this is one.
    pub fn applied(&mut self, index: Index, digest: u64) -> Option<Point> {
        let point = Point { index, digest };
        if !point.is_one() {
            return None;
        }
        if self.own.len() == POINTS_MAX {
            self.own.pop_front();
        }
        self.own.push_back(point);
        Some(point)
    }

    /// Notes the report of one voter, which may be the leader itself. If a majority agrees now, returns
    /// the point, and the voters that differ from it.
    pub fn report(
        &mut self,
        from: NodeId,
        point: Point,
        voters: usize,
    ) -> Option<(Point, Vec<NodeId>)> {
        while self.reports.len() >= POINTS_MAX && !self.reports.contains_key(&point.index) {
            self.reports.pop_first();
        }
        let reports = self.reports.entry(point.index).or_default();
        reports.insert(from, point.digest);
        let agreeing = |digest: u64| reports.values().filter(|other| **other == digest).count();
        let digest = reports
            .values()
            .copied()
            .find(|digest| agreeing(*digest) >= quorum::majority(voters))?;
        let differing: Vec<NodeId> =
            reports.iter().filter(|(_, other)| **other != digest).map(|(id, _)| *id).collect();
        if reports.len() == voters {
            self.reports.remove(&point.index);
            self.compared += 1;
        }
        Some((Point { index: point.index, digest }, differing))
    }

    /// Whether this node had another state at that point. `false` if it has forgotten the point.
    pub fn contradicts(&self, agreed: Point) -> bool {
        self.own.iter().any(|own| own.index == agreed.index && own.digest != agreed.digest)
    }

    /// Points at which all voters were compared under this leader.
    pub fn compared(&self) -> u64 {
        self.compared
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn point(digest: u64) -> Point {
        Point { index: POINT_EVERY, digest }
    }

    #[test]
    fn the_one_that_differs_from_a_majority_is_named_whoever_reports_first() {
        for order in [[1, 2, 3], [3, 2, 1], [2, 3, 1]] {
            let mut audit = Audit::default();
            let mut named = Vec::new();
            for node in order {
                let digest = if node == 3 { 7 } else { 5 };
                if let Some((agreed, differing)) = audit.report(node, point(digest), 3) {
                    assert_eq!(agreed, point(5));
                    named.extend(differing);
                }
            }
            assert_eq!(named, [3]);
        }
    }

    #[test]
    fn without_a_majority_nobody_is_named() {
        let mut audit = Audit::default();
        assert_eq!(audit.report(1, point(1), 3), None);
        assert_eq!(audit.report(2, point(2), 3), None);
        assert_eq!(audit.report(3, point(3), 3), None);
    }

    #[test]
    fn reports_without_a_majority_do_not_pile_up() {
        let mut audit = Audit::default();
        for index in 1..=1000 {
            audit.report(1, Point { index: index * POINT_EVERY, digest: 5 }, 3);
        }
        assert_eq!(audit.reports.len(), POINTS_MAX);
        let newest = Point { index: 1000 * POINT_EVERY, digest: 5 };
        assert_eq!(audit.report(2, newest, 3), Some((newest, vec![])));
    }

    #[test]
    fn a_node_contradicts_only_a_point_that_it_remembers() {
        let mut audit = Audit::default();
        assert!(audit.applied(1, 5).is_none());
        audit.applied(POINT_EVERY, 5).expect("a point");
        assert!(audit.contradicts(point(6)));
        assert!(!audit.contradicts(point(5)));
        for later in 2..=POINTS_MAX as u64 + 1 {
            audit.applied(later * POINT_EVERY, 5).expect("a point");
        }
        assert!(!audit.contradicts(point(6)), "forgotten");
    }
}
