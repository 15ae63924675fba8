//! What a call does with the next answer of the node.

use super::locks::Waiter;
use super::long_answers::LongAnswer;
use super::snapshots::SnapshotCall;
use raftkv_raft::Index;

#[derive(Default)]
pub(super) enum PendingCall {
    /// It encodes the answer for its client.
    #[default]
    Answer,
    /// It continues an answer that may be long.
    Long(Box<LongAnswer>),
    /// It takes the next step towards a lock, or in an election.
    Waiter(Box<Waiter>),
    /// It executes its request, because the node now knows every earlier write.
    Deferred(DeferredRequest),
    /// It sends the next piece of a snapshot.
    Snapshot(Box<SnapshotCall>),
}

pub(super) struct DeferredRequest {
    /// The version of the users when the call arrived.
    pub users_version: Index,
    /// What this node had applied when it sent the call's barrier.
    pub applied: Index,
    pub message: Box<[u8]>,
}

impl PendingCall {
    pub fn waiter(&mut self) -> Option<&mut Waiter> {
        match self {
            PendingCall::Waiter(waiter) => Some(waiter),
            _ => None,
        }
    }

    pub fn snapshot(&mut self) -> Option<&mut SnapshotCall> {
        match self {
            PendingCall::Snapshot(snapshot) => Some(snapshot),
            _ => None,
        }
    }
}
