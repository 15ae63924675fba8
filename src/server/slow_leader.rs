//! A leader whose disk is far slower than a follower's transfers leadership.
//!
//! A node has one thread, so all clients of the cluster wait while the leader syncs. A slow follower
//! delays only its own clients. Each follower therefore reports the time of its syncs, and the leader
//! compares it with its own.

use super::Server;
use crate::node::{Feature, Service};
use crate::protocol::binary::message::Message;
use crate::raft::NodeId;
use crate::util::vec_map::VecMap;
use crate::wal::Disk;
use log::warn;
use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

/// A disk is judged by the median of so many syncs, which a large entry or a pause does not move.
const SYNCS_KEPT: usize = 9;
/// Faster syncs are not worth a transfer.
const SLOW_SYNC: Duration = Duration::from_millis(20);
/// The disk of a successor is at least so many times as fast.
const SPEED_FACTOR: u32 = 5;
const REPORT_EVERY: Duration = Duration::from_millis(250);
/// So many reports in a row must show a faster disk, each after another slow sync of the leader. One may
/// date from before all disks became slow, and equal disks differ by chance while they are busy.
const REPORTS_NEEDED: u32 = 3;
/// Writes wait during a transfer, so a node begins no further one for so long.
const RETRY_DELAY: Duration = Duration::from_secs(30);

#[derive(Debug, Default)]
pub(super) struct DiskSpeeds {
    /// This node's newest syncs of the log.
    syncs: VecDeque<Duration>,
    sync_count: u64,
    faster: VecMap<NodeId, FasterReports>,
    /// The voters whose last report has shown a far slower disk.
    slower: BTreeSet<NodeId>,
    reported_at: Option<Instant>,
    transferred_at: Option<Instant>,
}

/// A voter's reports in a row that have shown a far faster disk.
#[derive(Debug, Default)]
struct FasterReports {
    count: u32,
    /// [`DiskSpeeds::sync_count`] at the last one.
    sync_count: u64,
}

impl DiskSpeeds {
    #[inline]
    pub fn note_sync(&mut self, took: Duration) {
        self.syncs.truncate(SYNCS_KEPT - 1);
        self.syncs.push_front(took);
        self.sync_count += 1;
    }

    /// Missing syncs count as fast ones.
    fn median(&self) -> Duration {
        let mut syncs = Vec::from(self.syncs.clone());
        syncs.resize(SYNCS_KEPT, Duration::ZERO);
        *syncs.select_nth_unstable(SYNCS_KEPT / 2).1
    }

    /// A disk that has just become slow must not attract the leadership, so its newest sync counts too.
    fn report(&self) -> Option<Duration> {
        self.syncs.front().map(|newest| self.median().max(*newest))
    }

    pub fn is_far_slower(&self, voter: NodeId) -> bool {
        self.slower.contains(&voter)
    }

    /// Returns whether the voter should lead instead of this node.
    fn note_report(&mut self, voter: NodeId, time: Duration) -> bool {
        let is_far_longer = |one, other: Duration| one >= SLOW_SYNC.max(other * SPEED_FACTOR);
        if self.report().is_some_and(|own| is_far_longer(time, own)) {
            self.slower.insert(voter);
        } else {
            self.slower.remove(&voter);
        }
        if self.syncs.front().is_none_or(|newest| !is_far_longer(self.median().min(*newest), time))
        {
            self.faster.remove(&voter);
            return false;
        }
        let reports = self.faster.entry(voter).or_default();
        let has_synced =
            std::mem::replace(&mut reports.sync_count, self.sync_count) != self.sync_count;
        reports.count = reports.count.saturating_add(has_synced.into());
        reports.count >= REPORTS_NEEDED
    }
}

impl<D: Disk> Server<D> {
    /// Once a tick.
    pub(super) fn report_to_leader(&mut self, now: Instant) {
        let (speeds, raft) = (&mut self.disk_speeds, self.replica.node().raft());
        if raft.is_leader() || speeds.reported_at.is_some_and(|at| now < at + REPORT_EVERY) {
            return;
        }
        speeds.reported_at = Some(now);
        speeds.faster.clear();
        let (Some(leader), None) = (raft.leader(), &self.stopping) else { return };
        let node = self.replica.node();
        let unreached = node.unreached_voters();
        // An older leader would transfer without asking whom this node reaches.
        let is_fit = self.service == Service::Serving
            && (unreached.is_empty() || node.peer_has(leader, Feature::UnreachedVoters));
        let reports = [
            Some(Message::UnreachedVoters(unreached)),
            speeds.report().map(Message::SyncTime),
            is_fit.then_some(Message::LeaderPriority(self.priorities.own)),
        ];
        for report in reports.iter().flatten() {
            self.peers.send_ahead(&mut self.net, leader, report, now);
        }
    }

    pub(super) fn receive_sync_time(&mut self, from: NodeId, time: Duration, now: Instant) {
        let (speeds, node) = (&mut self.disk_speeds, self.replica.inputs());
        if node.raft().membership().is_voter(from)
            && speeds.note_report(from, time)
            && speeds.transferred_at.is_none_or(|at| now >= at + RETRY_DELAY)
            && node.transfer_if_fit(from)
        {
            speeds.transferred_at = Some(now);
            let (name, own) = (&node.raft().membership().members[&from].name, speeds.median());
            warn!(
                "a sync takes {own:.1?} here and {:.1?} at {name}, so this node transfers leadership. \
                 Check this disk",
                time
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(syncs_ms: &[u64]) -> DiskSpeeds {
        let mut speeds = DiskSpeeds::default();
        syncs_ms.iter().for_each(|ms| speeds.note_sync(Duration::from_millis(*ms)));
        speeds
    }

    /// The number of the first report after which a leader would transfer. Its syncs begin anew after
    /// each report.
    fn transfers_at(syncs_ms: &[u64], reports_ms: &[u64]) -> Option<usize> {
        let mut speeds = DiskSpeeds::default();
        reports_ms.iter().position(|report_ms| {
            syncs_ms.iter().for_each(|ms| speeds.note_sync(Duration::from_millis(*ms)));
            speeds.note_report(2, Duration::from_millis(*report_ms))
        })
    }

    #[test]
    fn only_a_disk_that_stays_slow_beside_a_fast_one_loses_the_leadership() {
        assert_eq!(transfers_at(&[100; 5], &[2; 9]), Some(2));
        assert_eq!(transfers_at(&[100; 9], &[2, 2, 100, 2, 100]), None, "all disks are slow");
        assert_eq!(transfers_at(&[1, 900, 1, 1, 900, 900, 1, 1, 900], &[1; 9]), None, "outliers");
        assert_eq!(transfers_at(&[10; 9], &[0; 9]), None, "fast enough");
        assert_eq!(transfers_at(&[[100; 9], [1; 9]].concat(), &[1; 9]), None, "it has recovered");
    }

    #[test]
    fn a_burst_of_slow_syncs_that_has_ended_does_not_cost_the_leadership() {
        let fast = Duration::from_millis(4);
        let mut idle = after(&[35; 9]);
        assert!(!(0..9).any(|_| idle.note_report(2, fast)));
        let mut busy = after(&[35; 9]);
        for _ in 0..9 {
            assert!(!busy.note_report(2, fast));
            busy.note_sync(fast);
        }
    }
}
