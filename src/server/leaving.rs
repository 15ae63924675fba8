//! A node that leaves its cluster for good, and empties its folder. An operator asks for that with the
//! file `leave` in the data folder, and then stops the node. Without the file, a node that is stopped
//! stays a member.
//!
//! The folder is emptied only when the removal is known to be committed. The node may learn that later,
//! after a crash or without a quorum: members refuse it then, and say that it was removed. The refusal
//! counts only if this node has asked for its removal.

use super::Server;
use log::{error, info, warn};
use raftkv_raft::Raft;
use raftkv_wal::Disk;
use std::time::{Duration, Instant};

/// How long a node that is stopped tries to be removed. Kubernetes kills it after 30 s, and a hook may
/// have taken some of them.
const REMOVED_WITHIN: Duration = Duration::from_secs(20);

/// How far a node is on its way out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaveStage {
    /// Nobody has asked for it.
    No,
    /// An earlier process had asked to be removed. If the node is still a member at this time, it stays.
    AskedBefore { settled_at: Instant },
    /// The node asks to be removed.
    Asks { until: Instant },
    /// It has asked in vain.
    GaveUp,
}

impl LeaveStage {
    pub fn at_start(is_leaving: bool, now: Instant) -> Self {
        match is_leaving {
            true => LeaveStage::AskedBefore { settled_at: now + REMOVED_WITHIN },
            false => LeaveStage::No,
        }
    }
}

impl<D: Disk> Server<D> {
    /// The node is told to stop. Returns whether it leaves the cluster for good.
    pub(super) fn begin_to_leave(&mut self, now: Instant) -> bool {
        let is_wanted = self.replica.accept_leave().unwrap_or_else(|error| {
            error!(
                "{} stays a member, as it cannot do what its directory asks: {error}",
                self.config.name
            );
            false
        });
        if is_wanted {
            self.departure = LeaveStage::Asks { until: now + REMOVED_WITHIN };
        }
        is_wanted
    }

    /// Whether the node was removed, and had asked for it.
    pub(super) fn has_left(&self) -> bool {
        self.departure != LeaveStage::No
            && (self.replica.node().has_left() || self.peers.is_removed())
    }

    /// Whether the node still tries to be removed. Says so when it has tried in vain.
    pub(super) fn is_being_removed(&mut self, now: Instant) -> bool {
        let LeaveStage::Asks { until } = self.departure else { return false };
        let node = self.replica.node();
        if self.has_left() || !node.raft().is_founded() {
            return false;
        }
        if now < until && !node.is_last_voter() {
            return true;
        }
        let (name, why) = (&self.config.name, node.why_not_removed());
        warn!(
            "{name} is still a member, and keeps its data: {why}. Start it again, or tell the others \
             with 'cltraft member remove {name}'"
        );
        self.departure = LeaveStage::GaveUp;
        false
    }

    /// Empties the folder of a node that has left.
    pub(super) fn empty_folder(&mut self) {
        let (name, folder) = (&self.config.name, self.config.data_dir.display());
        match self.replica.leave_folder() {
            Ok(()) => {
                info!("{name} has left the cluster, and {folder} is empty: it can join again")
            }
            Err(error) => {
                error!("{name} has left the cluster; the next start empties {folder}: {error}")
            }
        }
    }

    /// What an earlier process has asked for may have happened, or may not happen any more.
    pub(super) fn look_at_departure(&mut self, now: Instant) {
        let LeaveStage::AskedBefore { settled_at } = self.departure else { return };
        let is_settled = |raft: &Raft| {
            let is_member = raft.committed_membership().contains(raft.id());
            raft.leader().is_some() && raft.membership_is_committed() && is_member
        };
        if self.has_left() && self.stopping.is_none() {
            self.stop_soon("it was removed, as it had asked".to_string(), now);
        } else if now >= settled_at && is_settled(self.replica.node().raft()) {
            match self.replica.stay() {
                Ok(()) => self.departure = LeaveStage::No,
                Err(error) => warn!("{} stays a member: {error}", self.config.name),
            }
        }
    }
}
