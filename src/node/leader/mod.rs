//! A request at the leader, from its own client or from a peer.
//!
//! A write becomes an entry (`proposals.rs`), and is answered when that is applied. A script goes to the
//! caller (`scripts.rs`). Both wait in one queue (`queue.rs`, `release.rs`) while the leader has too
//! much to do (`gate.rs`). A read waits for the proof that this node still leads (`node/reads/`).

pub(super) mod announcing;
pub(super) mod fences;
mod gate;
mod marking;
pub(super) mod pending_writes;
mod proposals;
pub(super) mod queue;
pub(super) mod release;
pub(super) mod scripts;
mod undo;
pub(super) mod write_runs;

use crate::answers::failure;
use crate::checks::{Accepted, Checked};
use crate::long_outcomes;
use crate::memory::indexes::IndexDebt;
use crate::{
    Forward, ForwardBody, Node, Origin, Routing, SCRIPT_STATE_BYTES, Submission, Submitted,
};
use raftkv_kv::{Answer, FailureCode, QueuesChange, ReadOp, Request};
use raftkv_raft::{NodeId, QUEUED_BYTES_MAX};

impl Node {
    /// Returns the length in bytes of the requested value, as far as it is known.
    #[inline]
    pub(crate) fn take_as_leader(&mut self, request: Submitted, accepted: &Accepted) -> usize {
        if let Accepted::Checked(checked) = accepted
            && !checked.builds
            && !self.queue.is_behind(&request)
            && !self.defers(&request.submission)
        {
            return self.execute_at_leader(request, checked);
        }
        let value_bytes = self.value_bytes_of(&request.submission);
        self.queue.push(request, self.raft.term());
        value_bytes
    }

    /// At the leader: whether the request would add an entry while it has to wait for the log.
    #[inline]
    fn defers(&self, submission: &Submission) -> bool {
        let Some(request) = submission.request() else { return self.is_gate_taken() };
        if !request.is_write() || matches!(request, Request::Member(_)) {
            return self.queue.defers_writes && self.due_keys_of(request).is_some();
        }
        self.queue.defers_writes || self.is_gate_taken()
    }

    /// Returns the length in bytes of the requested value, as far as it is known.
    #[inline]
    fn execute_at_leader(&mut self, request: Submitted, checked: &Checked) -> usize {
        let Submitted { origin, submission, routing } = request;
        match submission {
            _ if self.has_client_left(origin) => self.fail_abandoned(origin),
            _ if self.is_stalled() && !matches!(submission.request(), Some(Request::Member(_))) => {
                self.fail_stalled(origin)
            }
            _ if !self.is_allowed_still(origin, &submission) => {
                self.answer(origin, Answer::Failed(self.refusal_by_users(origin)));
            }
            Submission::Script(call) => self.accept_script(origin, call, routing),
            Submission::Store(request) => match request {
                Request::Write { .. } => self.take_write(origin, request, routing, checked),
                Request::Get { .. }
                | Request::Digest
                | Request::Read(_)
                | Request::Backup(_)
                | Request::Lease(_) => return self.take_read(origin, request, routing),
                Request::Member(request) => self.change_members(origin, request),
            },
        }
        0
    }

    /// The request would have no answer until this leader can write its log again.
    #[cold]
    fn fail_stalled(&mut self, origin: Origin) {
        let what = "the leader cannot write its log; nothing was done, make disk space";
        self.answer(origin, Answer::Failed(failure(FailureCode::NoLeader, what.to_owned())));
    }

    /// A peer forwards a client's request. If this node does not lead either, it says so and does not
    /// forward again. So no request goes in circles.
    pub fn take_forward(&mut self, from: NodeId, forward: Forward) {
        let Forward { id, client, users, term, body } = forward;
        let origin = Origin::Peer { node: from, id, client, bytes: 0, users, term };
        let submission = match body {
            ForwardBody::Submission(submission) => submission,
            ForwardBody::ReadIndex => Request::barrier().into(),
            ForwardBody::Fence => return term.map_or((), |term| self.append_fence(from, id, term)),
            ForwardBody::RegisterPop { waited_ms, pop } => {
                return self.serve_remote(origin, Request::Write { command: pop }, waited_ms);
            }
            ForwardBody::WithdrawPop { registration } => {
                self.end_withdrawn_search(from, registration);
                return self.withdraw_remote(from, registration);
            }
        };
        // A leader that has removed itself has a successor, at which the peer repeats the request.
        if self.raft.is_removed() {
            return self.fail_not_leader(origin);
        }
        // A node that has just been removed still reports the replies that it has sent.
        let settles = || match submission.request() {
            Some(Request::Write { command }) => QueuesChange::settles_deliveries(command),
            _ => false,
        };
        if self.raft.is_leader() && !self.raft.membership().contains(from) && !settles() {
            let what = "the node that passed this on is no member; nothing was done, ask another";
            let stranger = failure(FailureCode::ShuttingDown, what.to_string());
            return self.answer(origin, Answer::Failed(stranger));
        }
        self.advance_pipelines();
        let mut request = Submitted { origin, submission, routing: Routing::Redirect };
        let accepted = match self.check_or_lower(&mut request) {
            Ok(accepted) => accepted,
            Err(failure) => return self.answer(origin, Answer::Failed(failure)),
        };
        let answer_bytes = request.submission.request().map_or(SCRIPT_STATE_BYTES.into(), |it| {
            long_outcomes::sent_bytes(it, accepted.answer_bytes()) + self.value_bytes(it)
        });
        let bytes = (request.submission.bytes() + answer_bytes).min(QUEUED_BYTES_MAX) as u32;
        request.origin = Origin::Peer { node: from, id, client, bytes, users, term };
        *self.forwarded.entry(from).or_default() += bytes as usize;
        self.enqueue(request, &accepted);
    }

    /// Whether only one client of the peer would notice if this had to wait. The peer's own messages
    /// concern all its clients and have short answers, so they pass the requests that wait.
    pub fn may_delay(&self, forward: &Forward) -> bool {
        let ForwardBody::Submission(submission) = &forward.body else { return false };
        let names_due_keys = forward.client == 0
            && matches!(
                submission.request(),
                Some(Request::Read(ReadOp::Versions(_) | ReadOp::RandomKey))
            );
        !names_due_keys
    }

    /// The approximate bytes of the unanswered requests that this peer has forwarded, and of their
    /// answers.
    pub fn forwarded_bytes(&self, peer: NodeId) -> usize {
        self.forwarded.get(&peer).copied().unwrap_or(0)
    }

    /// Like `forwarded_bytes`, but for all peers together.
    pub fn forwarded_bytes_of_all(&self) -> usize {
        self.forwarded.values().sum()
    }

    pub(crate) fn notice_lost_leadership(&mut self) {
        let leads = self.raft.is_leader().then(|| self.raft.term());
        let led_term = std::mem::replace(&mut self.led_term, leads);
        if led_term == leads {
            return;
        }
        self.count_leases_anew();
        self.track_expiry_anew();
        self.reads.floors = Default::default();
        self.announcing = Default::default();
        self.queue.gate = queue::Gate::Clear;
        self.queue.defers_writes = false;
        let first_index = self.raft.first_own_index().filter(|_| self.machine.uses_indexes());
        self.writes.index_debt = IndexDebt::inherited(first_index.map(|first| first - 1));
        if leads.is_some() {
            self.look_for_users();
        }
        self.give_up_writes();
        self.stop_serving_pops();
        let commit_index = self.raft.commit_index();
        // Raft aborts only the reads that it has not confirmed.
        self.abort_early_reads(|node, index| {
            index > commit_index || node.raft.log().term_at(index) != led_term
        });
        self.abort_reads();
        self.pipelines.merge_returned_writes();
    }
}
