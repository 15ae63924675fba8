//! Requests that wait for a leader, so that their clients notice nothing of an election or a short
//! outage.

use crate::kv::Request;
use crate::node::{NodeConfig, Origin, Routing};
use crate::raft::{NodeId, Term};

/// A request that is not routed yet.
#[derive(Debug)]
pub(in crate::node) struct HeldRequest {
    pub origin: Origin,
    pub request: Request,
    pub routing: Routing,
}

#[derive(Debug, Default)]
pub(in crate::node) struct Held {
    /// Oldest first, each with the tick until which it waits even if this node has long had no leader.
    requests: Vec<(u64, HeldRequest)>,
    /// Requests wait for a leader until this tick.
    until_ticks: u64,
    /// Like `until_ticks`, but for those that this node would forward. Their clients know no other node
    /// to ask.
    forwarded_until_ticks: u64,
    /// The leader that has said that it has stepped down, and its term.
    former_leader: Option<(NodeId, Term)>,
}

impl Held {
    pub fn len(&self) -> usize {
        self.requests.len()
    }

    pub fn is_empty(&self) -> bool {
        self.requests.is_empty()
    }

    pub fn push(&mut self, request: HeldRequest, deadline_ticks: u64) {
        self.requests.push((deadline_ticks, request));
    }

    /// Adds requests that came before all that wait here.
    pub fn prepend(&mut self, earlier: impl IntoIterator<Item = HeldRequest>) {
        drop(self.requests.splice(0..0, earlier.into_iter().map(|request| (0, request))));
    }

    pub fn take(&mut self) -> Vec<HeldRequest> {
        self.take_if(|_| true)
    }

    pub fn take_if(&mut self, is_taken: impl Fn(&HeldRequest) -> bool) -> Vec<HeldRequest> {
        self.requests.extract_if(.., |(_, it)| is_taken(it)).map(|(_, it)| it).collect()
    }

    pub fn has_overdue(&self, now_ticks: u64) -> bool {
        self.requests.first().is_some_and(|(deadline_ticks, _)| *deadline_ticks <= now_ticks)
    }

    /// Takes the oldest requests, as far as their time is over.
    pub fn take_overdue(&mut self, now_ticks: u64) -> Vec<HeldRequest> {
        let overdue = self.requests.iter().take_while(|(ticks, _)| *ticks <= now_ticks).count();
        self.requests.drain(..overdue).map(|(_, it)| it).collect()
    }

    /// From now on, new requests wait for the next leader, but not for long. Returns until which tick.
    pub fn wait_for_leader(&mut self, now_ticks: u64, config: &NodeConfig) -> u64 {
        self.until_ticks = now_ticks + 2 * u64::from(config.raft.election_ticks_max);
        self.wait_to_forward(now_ticks, config);
        self.until_ticks
    }

    /// Only the requests that this node would forward wait, as they do after its start.
    pub fn wait_to_forward(&mut self, now_ticks: u64, config: &NodeConfig) {
        self.forwarded_until_ticks = now_ticks + config.forward_timeout_ticks;
    }

    #[inline]
    pub fn waits_to_forward(&self, now_ticks: u64) -> bool {
        now_ticks < self.forwarded_until_ticks
    }

    #[inline]
    pub fn waits_for_leader(&self, now_ticks: u64) -> bool {
        now_ticks < self.until_ticks
    }

    pub fn set_former_leader(&mut self, leader: (NodeId, Term)) {
        self.former_leader = Some(leader);
    }

    /// Whether this leader has just said that it has stepped down.
    #[inline]
    pub fn has_left(&self, leader: (NodeId, Term), now_ticks: u64) -> bool {
        self.former_leader == Some(leader) && self.waits_for_leader(now_ticks)
    }
}
