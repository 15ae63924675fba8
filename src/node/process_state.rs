//! What belongs to the process, and not to its log: connections, settings, clocks and counters. A node
//! that discards its log and state (`divergence.rs`) keeps exactly this.

use super::aging::Aging;
use super::cluster_time::Clocks;
use super::limits::AnnouncedLimits;
use super::memory::cache::Cache;
use super::memory::growth::Capacity;
use super::peers::Peers;
use super::submission::RequestIds;
use super::syncing::Syncing;
use super::users::AclCheck;
use super::{Node, NodeConfig, Tally};
use std::mem::{replace, take};

pub(super) struct ProcessState {
    pub peers: Peers,
    pub limits: AnnouncedLimits,
    pub capacity: Capacity,
    pub cache: Cache,
    pub syncing: Syncing,
    pub acl_check: AclCheck,
    pub ids: RequestIds,
    pub aging: Aging,
    pub wall_ms: u64,
    pub clocks: Clocks,
    pub tally: Tally,
}

impl ProcessState {
    pub fn new(config: &NodeConfig, rng: &mut fastrand::Rng) -> Self {
        ProcessState {
            peers: Peers::default(),
            limits: AnnouncedLimits::new(config.limits),
            capacity: Capacity::default(),
            cache: Cache::default(),
            syncing: Syncing::default(),
            acl_check: |user, _| user.may_do_everything(),
            ids: RequestIds::new(rng),
            aging: Aging::default(),
            wall_ms: 0,
            clocks: Clocks::default(),
            tally: Tally::default(),
        }
    }

    /// For the successor of this node, whose disk is empty and whose ticks begin at 0.
    pub fn take_from(node: &mut Node) -> Self {
        ProcessState {
            peers: take(&mut node.peers),
            limits: replace(&mut node.limits, AnnouncedLimits::new(node.config.limits)),
            capacity: node.capacity.with_empty_disk(),
            cache: take(&mut node.cache),
            syncing: node.syncing.with_empty_log(),
            acl_check: node.acl_check,
            ids: node.ids,
            aging: node.aging.restarted(),
            wall_ms: node.wall_ms,
            clocks: take(&mut node.clocks),
            tally: node.tally,
        }
    }
}
