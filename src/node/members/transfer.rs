//! Leadership transfers: one that a client waits for, and those that a leader begins by itself.
//!
//! A leader whose disk is nearly full refuses writes that make the state larger, for the whole cluster.
//! So it transfers leadership to a voter that has reported free space.
//!
//! The disks of two nodes may fill and empty by turns. These nodes must not pass leadership back and
//! forth. So a leader waits a while before it begins a transfer, and as long again before it retries.

use super::Cluster;
use crate::answers::failure;
use crate::peers::Peers;
use crate::rebuild::lets_others_lead;
use crate::{DiskSpace, Origin};
use raftkv_kv::{Answer, FailureCode};
use raftkv_raft::{NodeId, Raft, Term, number};

/// How many of the longest election timeouts a leader waits before a transfer for lack of disk space.
const ELECTIONS_BETWEEN: u64 = 5;

/// The transfer that a client has asked for, until it is answered.
#[derive(Debug, Default)]
pub(super) struct RequestedTransfer(Option<Pending>);

#[derive(Debug)]
struct Pending {
    origin: Origin,
    term: Term,
    deadline_ticks: u64,
}

impl RequestedTransfer {
    /// Returns why the transfer is not possible.
    pub fn begin(
        &mut self,
        origin: Origin,
        to: Option<NodeId>,
        cluster: &mut Cluster<'_>,
    ) -> Result<(), String> {
        if self.0.is_some() {
            return Err("leadership is being handed over already".to_string());
        }
        let term = cluster.raft.term();
        let deadline_ticks = cluster.transfer_leadership(to).map_err(|error| error.to_string())?;
        self.0 = Some(Pending { origin, term, deadline_ticks });
        Ok(())
    }

    /// The answer for the client, once the transfer has succeeded or failed.
    pub fn poll(&mut self, raft: &Raft, now_ticks: u64) -> Option<(Origin, Answer)> {
        let transfer = self.0.as_ref()?;
        let failed = |code, what: &str| Answer::Failed(failure(code, what.to_string()));
        let answer = match raft.leader() {
            Some(leader) if raft.term() > transfer.term && leader != raft.id() => {
                Answer::Member { index: raft.commit_index(), leader: number(leader) }
            }
            Some(leader) if leader == raft.id() && !raft.is_handing_over() => {
                let what = "the successor did not take over in time, and nothing has changed";
                failed(FailureCode::NotPossible, what)
            }
            _ if now_ticks >= transfer.deadline_ticks => {
                let what = "the leader has stepped down, and no other one is known yet; ask for \
                    the status";
                failed(FailureCode::OutcomeUnknown, what)
            }
            _ => return None,
        };
        Some((self.abandon()?, answer))
    }

    /// Returns who has waited.
    pub fn abandon(&mut self) -> Option<Origin> {
        self.0.take().map(|transfer| transfer.origin)
    }
}

/// Transfers for lack of disk space.
#[derive(Debug, Default)]
pub(super) struct DiskTransfer {
    /// The term that this node led at the last check.
    term: Term,
    /// No transfer begins before this tick.
    not_before_ticks: u64,
    /// The successor that this node chose in that term.
    successor: Option<NodeId>,
}

impl DiskTransfer {
    /// The term of the last transfer, and the successor.
    pub fn last(&self) -> Option<(Term, NodeId)> {
        Some((self.term, self.successor?))
    }

    pub fn tick(&mut self, is_disk_low: bool, cluster: &mut Cluster<'_>) {
        if !cluster.raft.is_leader() {
            return;
        }
        let next = cluster.now_ticks + ELECTIONS_BETWEEN * cluster.election_ticks_max();
        let term = cluster.raft.term();
        if self.term != term {
            *self = DiskTransfer { term, not_before_ticks: next, successor: None };
        }
        let is_due = cluster.now_ticks >= self.not_before_ticks;
        if !is_disk_low || !is_due || cluster.raft.is_handing_over() {
            return;
        }
        if let Some(successor) = voter_with_disk_space(cluster.raft, cluster.peers)
            && cluster.transfer_leadership(Some(successor)).is_ok()
        {
            (self.not_before_ticks, self.successor) = (next, Some(successor));
        }
    }
}

/// Whether the node is a voter that answers, has free disk space, and would not decline.
pub(super) fn may_lead(id: NodeId, raft: &Raft, peers: &Peers) -> bool {
    raft.membership().is_voter(id)
        && raft.was_heard_lately(id)
        && !lets_others_lead(id, raft, peers)
        && peers.status(id).is_some_and(|status| status.disk == DiskSpace::Ok)
}

/// Among the voters with free disk space: one that reaches the others, and whose log lacks least.
pub(super) fn voter_with_disk_space(raft: &Raft, peers: &Peers) -> Option<NodeId> {
    let candidates = raft.match_indexes().into_iter().filter(|(id, _)| may_lead(*id, raft, peers));
    candidates.max_by_key(|(id, index)| (raft.reaches_same_voters(*id), *index)).map(|(id, _)| id)
}
