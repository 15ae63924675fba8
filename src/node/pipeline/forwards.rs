//! Sends a client's request to the leader, and takes the leader's answer.

use super::queue::{Attempt, State, Trace};
use super::{Leadership, not_read};
use crate::answers::{OUTCOME_UNKNOWN_ADVICE, failure};
use crate::long_outcomes::LEFT_OUT;
use crate::{Forward, ForwardBody, Node, NodeMessage, Submission, Submitted, TermTag};
use raftkv_kv::{Answer, Command, EntryKind, Failure, FailureCode, QueuesChange, Request};
use raftkv_raft::{Index, NodeId};
use std::collections::BTreeMap;

/// Answers to forwarded writes that this node's own entries have to complete.
#[derive(Debug, Default)]
pub(crate) struct ForwardedAnswers {
    /// Those of the leader, by the index that this node has to apply first, and the id of the request.
    early: BTreeMap<(Index, u64), Answer>,
    /// See [`Node::answer_when_applied`].
    all_await_apply: bool,
    /// Kept only while `all_await_apply` holds.
    applied_first: Vec<AppliedFirst>,
}

/// The entry of a forwarded request that this node has applied before it could answer the request.
#[derive(Debug, Clone, Copy)]
pub struct AppliedFirst {
    /// As in [`crate::Routing::Forward`].
    pub client: u64,
    pub index: Index,
}

impl ForwardedAnswers {
    pub fn note_applied_first(&mut self, client: u64, index: Index) {
        if self.all_await_apply {
            self.applied_first.push(AppliedFirst { client, index });
        }
    }
}

fn is_left_out(answer: &Answer) -> bool {
    matches!(answer, Answer::Written { outcome, .. } if *outcome == LEFT_OUT)
}

fn is_search(submission: &Submission) -> bool {
    matches!(submission.request(), Some(Request::Read(op)) if op.is_index_search())
}

/// A client hears of a change of users, leases or settings once its node has applied that too. So what
/// it does next sees the change, and so does the revision in the header of an answer of etcd's. An
/// outcome that the leader has left out is made by apply.
fn awaits_apply(submission: &Submission, answer: &Answer) -> bool {
    let Submission::Store(request @ Request::Write { command }) = submission else {
        return is_left_out(answer);
    };
    (is_left_out(answer) && (request.needs_collections() || !Command::needs_versions(command)))
        || Command::changes_users(command)
        || Command::changes_leases(command)
        || EntryKind::of(command) == EntryKind::Settings
        || QueuesChange::changes_patterns(command)
}

impl Node {
    pub(super) fn forward(&mut self, client: u64, request: Submitted, to: Leadership) {
        let Submitted { origin, ref submission, .. } = request;
        let is_traced =
            matches!(submission, Submission::Store(Request::Write { .. }) | Submission::Script(_));
        self.announce_keys_before(client, origin, to.node);
        let body = ForwardBody::Submission(submission.clone());
        let trace = if is_traced { Trace::Envelope } else { Trace::None };
        let slot = self.slot_for(request, State::Sent(Attempt { to, trace, logged: None }));
        let (id, term) = (slot.id, is_traced.then(|| TermTag::of(to.term)));
        if is_search(&slot.submission) {
            self.reads.indexes.forwarded.push(id);
        }
        self.pipelines.put(client, slot);
        self.tally.forwards += 1;
        let forward = Forward { id, client, users: origin.users(), term, body };
        self.messages.push((to.node, NodeMessage::Forward(forward)));
    }

    /// A leader has answered. If it has stepped down, it has done nothing, and the request goes to the
    /// next leader.
    pub(crate) fn forward_answered(&mut self, from: NodeId, id: u64, answer: Answer) {
        let Some((slot, attempt)) =
            self.pipelines.in_flight(id).filter(|(_, it)| it.to.node == from)
        else {
            if !self.members.take_answer(id, &answer)
                && let Some(answer) = self.registration_answered(Some(from), id, answer)
            {
                self.read_index_answered(from, id, answer);
            }
            return;
        };
        match &answer {
            Answer::Written { index, .. }
                if *index > self.machine.applied()
                    && (self.forwarded_answers.all_await_apply
                        || awaits_apply(&slot.submission, &answer)) =>
            {
                self.forwarded_answers.early.insert((*index, id), answer);
            }
            // A client's barrier is a read index, and needs the same proof (`reads.rs`).
            Answer::Found { .. }
                if attempt.to.term != self.raft.term() && slot.submission.is_barrier() =>
            {
                self.repeat(id);
            }
            Answer::Failed(failure)
                if attempt.trace == Trace::Envelope
                    && (slot.is_in_doubt() || failure.code.outcome_is_unknown()) =>
            {
                self.pipelines.doubt(id);
            }
            Answer::Failed(Failure {
                code: FailureCode::NotLeader | FailureCode::NoLeader,
                ..
            }) => {
                self.leader_has_left(attempt.to);
                self.repeat(id);
            }
            _ => self.end_forward(id, answer),
        }
    }

    /// A request could not be sent to the leader, and never will be.
    pub fn forward_not_sent(&mut self, id: u64) {
        let leader = self.pipelines.in_flight(id).map(|(_, attempt)| attempt.to.node);
        if leader.is_some_and(|leader| !self.peers.contains(leader)) {
            return self.repeat(id);
        }
        let what = "the leader was not reached; nothing was done, try again".to_string();
        let failure = failure(FailureCode::NoLeader, what);
        self.read_index_not_sent(id, &failure);
        if let Some(answer) = self.registration_answered(None, id, Answer::Failed(failure)) {
            self.end_forward(id, answer);
        }
    }

    /// Whether every write is answered only once this node has applied it. Its clients that cache keys
    /// are then told of the change before the writer can tell them.
    pub fn answer_when_applied(&mut self, is_wanted: bool) {
        self.forwarded_answers.all_await_apply = is_wanted;
    }

    /// Scripts and registered pops wait for the leader's answer, which may come turns after their entry.
    /// Returns those since the last call, so that their events can be attributed to their clients.
    pub fn take_applied_first(&mut self) -> Vec<AppliedFirst> {
        std::mem::take(&mut self.forwarded_answers.applied_first)
    }

    pub(crate) fn release_early_answers(&mut self) {
        while let Some(first) = self.forwarded_answers.early.first_entry()
            && first.key().0 <= self.machine.applied()
        {
            let ((_, id), answer) = first.remove_entry();
            self.end_forward(id, answer);
        }
    }

    /// The leader can do nothing more with the request. It becomes unsent, unless it is in the log, or
    /// has lost its place.
    pub(super) fn repeat(&mut self, id: u64) {
        let Some((_, &Attempt { trace, ref logged, .. })) = self.pipelines.in_flight(id) else {
            return;
        };
        if logged.is_some() || !self.pipelines.repeat(id, self.deadline_ticks()) {
            return self.end_forward(id, Answer::Failed(overtaken()));
        }
        match trace {
            Trace::OwnRead => drop(self.reads.remove(id)),
            Trace::OwnScript(runner) => {
                self.recovery.repeated_scripts.push(runner);
                self.answers.push((runner, Answer::Failed(overtaken())));
            }
            Trace::None | Trace::Envelope | Trace::OwnWrite => {}
        }
    }

    /// A request in flight has its final answer.
    pub(super) fn end_forward(&mut self, id: u64, mut answer: Answer) {
        let Some((slot, attempt)) = self.pipelines.in_flight(id) else { return };
        let (origin, trace) = (slot.origin, attempt.trace);
        if attempt.logged.is_some()
            && (is_left_out(&answer) || matches!(answer, Answer::Failed(_)))
            && let Some(logged) = self.pipelines.attempt_mut(id).and_then(|it| it.logged.take())
        {
            answer = *logged;
        }
        let done_at = match &answer {
            Answer::Written { index, .. } => Some(*index),
            Answer::Failed(failure) if !failure.code.outcome_is_unknown() => None,
            _ => Some(0),
        };
        if let Answer::Written { index, .. }
        | Answer::Value { index, .. }
        | Answer::Found { index, .. } = answer
            && index > self.machine.applied()
        {
            self.read_indexes.shown.raise_for_client(self.pipelines.client_of(id), index);
        }
        let passed = self.pipelines.end(id, done_at);
        if trace == Trace::OwnRead {
            self.reads.remove(id);
        }
        match trace {
            Trace::OwnScript(runner) => self.answers.push((runner, answer)),
            _ => self.answer(origin, answer),
        }
        if !passed.is_empty() {
            self.fail_all(passed, &overtaken());
        }
    }

    pub(super) fn fail_forward(&mut self, id: u64, cause: &str) {
        let withdrawal_id = self.next_id();
        let Some((slot, &Attempt { to, .. })) = self.pipelines.in_flight(id) else { return };
        if is_search(&slot.submission) {
            let body = ForwardBody::WithdrawPop { registration: id };
            self.messages.push((to.node, NodeMessage::in_term(to.term, withdrawal_id, 0, body)));
        }
        let failure = if slot.submission.is_write() {
            failure(FailureCode::OutcomeUnknown, format!("{cause}; {OUTCOME_UNKNOWN_ADVICE}"))
        } else {
            not_read(cause)
        };
        self.end_forward(id, Answer::Failed(failure));
    }
}

fn overtaken() -> Failure {
    let what = "leadership has changed, and the request has lost its place in the order; \
                nothing was done, try again";
    failure(FailureCode::NoLeader, what.to_string())
}
