//! The leader's part in finding the outcome of a request without its answer (`pipeline/recovery.rs`).

use crate::answers::{OUTCOME_UNKNOWN_ADVICE, failure};
use crate::pipeline::Trace;
use crate::{Node, Origin, Routing, Submission, Submitted, TermTag};
use raftkv_kv::{Answer, Envelope, FailureCode, Request};
use raftkv_raft::{Bytes, NodeId, Payload};

/// Ids further below a fence are those of another process, which begins at a random id.
const FENCED_IDS: u64 = 1 << 32;

/// Whether a fence concerns this request. One of an earlier process may be applied after a restart.
pub(crate) fn is_behind_fence(id: u64, fence: u64) -> bool {
    id < fence && fence - id < FENCED_IDS
}

/// What a leader keeps of its own client's write, in case it is deposed.
#[derive(Debug)]
pub(crate) struct Retry {
    pub client: u64,
    /// For the effects of a script, this is its call.
    pub command: Bytes,
    /// The origin of that call.
    pub script: Option<Origin>,
}

impl Node {
    /// Whether the peer can still take this leader's entry for the outcome of its request.
    pub(crate) fn may_append_for(&self, peer: NodeId, id: u64, term: TermTag) -> bool {
        let mut later = self.fences.range((peer, id)..=(peer, id.saturating_add(FENCED_IDS)));
        term == TermTag::of(self.raft.term())
            && !self.is_below_floor()
            && !later.any(|(_, fence)| is_behind_fence(id, *fence))
    }

    /// A fence gets no answer. If it does not reach the log, the peer sends another.
    pub(crate) fn append_fence(&mut self, node: NodeId, id: u64, term: TermTag) {
        if self.raft.is_leader() && self.may_append_for(node, id, term) {
            self.fences.retain(|it| it.0 != node || !is_behind_fence(it.1, id));
            self.fences.insert((node, id));
            let fence = Envelope { node, id, reply: &[], command: &[] }.seal(0);
            self.raft.propose(Payload::Command(fence)).ok();
            self.fence_pops(node, id);
        }
    }

    /// This node no longer leads. Its own clients' writes wait for the log, and the others' writes are
    /// answered as soon as it is certain that this node will not apply them in its term.
    pub(crate) fn give_up_writes(&mut self) {
        let (log, commit_index) = (self.raft.log(), self.raft.commit_index());
        // Committed writes will still be applied here, and are answered then. But the new leader's first
        // message may have replaced entries and committed the new ones. So the terms must match too.
        let given_up = self.writes.extract(|index, write| {
            write.retry.is_some()
                || *index > commit_index
                || log.term_at(*index) != Some(write.term)
        });
        for (index, write) in given_up {
            if let Origin::Client { ticket, .. } = write.origin
                && let Some(Retry { client, command, script }) = write.retry
            {
                let (origin, submission, trace) = match script {
                    Some(origin) => (origin, Submission::Script(command), Trace::OwnScript(ticket)),
                    None => (write.origin, Request::Write { command }.into(), Trace::OwnWrite),
                };
                let (id, routing) = (self.next_id(), Routing::Forward { client, after: 0 });
                let request = Submitted { origin, submission, routing };
                self.put_back_in_doubt(id, request, trace, write.term, Some(index));
                continue;
            }
            let what = "leadership was lost before the write was committed";
            let what = format!("{what}; {OUTCOME_UNKNOWN_ADVICE}");
            let mut failure = failure(FailureCode::OutcomeUnknown, what);
            failure.leader = self.leader_hint();
            self.answer(write.origin, Answer::Failed(failure));
        }
    }
}
