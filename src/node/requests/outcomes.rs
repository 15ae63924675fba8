//! What has become of a request whose leader will not answer. From feature level 8 on, the node of the
//! client finds that out from its own log, so the client notices only a delay.
//!
//! - A forwarded write names a term, and the leader appends it only in that term, in an
//!   [`Envelope`] that names the request. The node answers when it applies that entry, unless the
//!   leader's answer has come first.
//! - A deposed leader knows its own clients' entries by their index and term.
//! - Once the node applies an entry of a later term, a request that it has not met can never commit. It
//!   goes to the new leader, in its connection's order (`order.rs`).
//! - If only the connection was lost, the term goes on. Then the node has the leader append a *fence*,
//!   after which the leader appends none of its earlier requests. The fence serves as the later term.
//!
//! The outcome remains unknown if no majority is reached in time, or a snapshot covers the entry.

use super::forwards::Forwarded;
use super::{OUTCOME_UNKNOWN_ADVICE, failure};
use crate::kv::{Answer, Envelope, Executed, FailureCode, LEVEL_8, Outcome, Request};
use crate::node::{Feature, ForwardBody, Node, NodeMessage, Origin, TermTag, Ticket};
use crate::raft::{Bytes, Index, NodeId, Payload, Term, number};
use std::collections::BTreeSet;

/// Ids further below a fence are those of another process, which begins at a random id.
const FENCED_IDS: u64 = 1 << 32;

/// Whether a fence concerns this request. One of an earlier process may be applied after a restart.
pub(super) fn is_behind_fence(id: u64, fence: u64) -> bool {
    id < fence && fence - id < FENCED_IDS
}

/// How a node learns the outcome of a request without the leader's answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Trace {
    /// Not at all. A read needs none, because it can be repeated.
    None,
    Envelope,
    /// This node has appended it as the leader.
    OwnWrite,
    /// Like `OwnWrite`, but for the effects of a script. The runner waits for the entry, and this is the
    /// ticket of the script's client, with the version of the users that allowed it.
    OwnScript(Ticket, Index),
    /// This node has begun it as the leader. It counts if an entry that came after it commits: no other
    /// leader can have acknowledged a write before that.
    OwnRead,
}

/// What a leader keeps of its own client's request, in case it is deposed.
#[derive(Debug)]
pub(in crate::node) struct Retry {
    pub id: u64,
    pub client: u64,
    /// For the effects of a script, this is its call, and `caller` has the ticket of its client.
    pub command: Bytes,
    pub caller: Option<(Ticket, Index)>,
}

#[derive(Debug, Default)]
pub(in crate::node) struct Outcomes {
    /// The term of the last applied entry.
    applied_term: Term,
    /// The entries that decide requests of this node's time as the leader, with the ids of those.
    positions: BTreeSet<(Index, u64)>,
    /// No further fence is sent before this tick.
    next_fence_ticks: u64,
    /// At the leader: the id of the newest fence of each process of a peer.
    fences: BTreeSet<(NodeId, u64)>,
}

impl Outcomes {
    /// Whether this entry decides a request of this node's time as the leader.
    pub fn awaits(&self, index: Index) -> bool {
        self.positions.range((index, 0)..).next().is_some_and(|(at, _)| *at == index)
    }

    /// Whether an entry of a later term is applied.
    pub(super) fn has_left(&self, term: Term) -> bool {
        self.applied_term > term
    }
}

/// The side of the leader.
impl Node {
    #[inline]
    pub(crate) fn traces_requests(&self) -> bool {
        self.has(Feature::Envelopes)
    }

    /// Whether the peer can still take this leader's entry for the outcome of its request.
    pub(super) fn may_append_for(&self, peer: NodeId, id: u64, term: TermTag) -> bool {
        let mut later =
            self.outcomes.fences.range((peer, id)..=(peer, id.saturating_add(FENCED_IDS)));
        term == TermTag::of(self.raft.term())
            && self.traces_requests()
            && !later.any(|(_, fence)| is_behind_fence(id, *fence))
    }

    /// A fence gets no answer. If it does not reach the log, the peer sends another.
    pub(super) fn append_fence(&mut self, node: NodeId, id: u64, term: TermTag) {
        if self.raft.is_leader() && self.may_append_for(node, id, term) {
            self.outcomes.fences.retain(|it| it.0 != node || !is_behind_fence(it.1, id));
            self.outcomes.fences.insert((node, id));
            let fence = Envelope { node, id, reply: &[], command: &[] }.seal(0);
            if let Ok(position) = self.raft.propose(Payload::Command(fence)) {
                self.newer.proposed(position.index, LEVEL_8);
            }
            self.fence_pops(node, id);
        }
    }

    /// This node has led `term`, and its client's request now waits for the entry at `index`.
    pub(super) fn await_position(
        &mut self,
        (index, term): (Option<Index>, Term),
        (ticket, users): (Ticket, Index),
        (id, client): (u64, u64),
        (request, trace): (Request, Trace),
    ) {
        // The request has waited for about an election timeout already.
        let waited = u64::from(self.config.raft.election_ticks_min);
        let timeout = self.config.forward_timeout_ticks;
        let forwarded = Forwarded {
            ticket,
            client,
            users,
            to: (self.raft.id(), term),
            may_repeat: true,
            logged: None,
            request,
            deadline_ticks: self.now_ticks + timeout.saturating_sub(waited).max(timeout / 2),
            trace,
            is_in_doubt: true,
        };
        self.outcomes.positions.extend(index.map(|index| (index, id)));
        self.forwards.by_id.insert(id, forwarded);
        self.order.unsettle();
    }

    /// This node no longer leads. Its own clients' writes wait for the log, and the others' writes are
    /// answered as soon as it is certain that this node will not apply them in its term.
    pub(super) fn give_up_writes(&mut self) {
        let (log, commit_index) = (self.raft.log(), self.raft.commit_index());
        let traces = self.traces_requests();
        // Committed writes will still be applied here, and are answered then. But the new leader's first
        // message may have replaced entries and committed the new ones. So the terms must match too.
        let given_up = self.writes.extract(|index, write| {
            (traces && write.retry.is_some())
                || *index > commit_index
                || log.term_at(*index) != Some(write.term)
        });
        for (index, write) in given_up {
            if let (Origin::Client { ticket, users }, Some(retry), true) =
                (write.origin, write.retry, traces)
            {
                let request = Request::Write { command: retry.command };
                let trace = retry.caller.map_or(Trace::OwnWrite, |it| Trace::OwnScript(it.0, it.1));
                let (position, ids) = ((Some(index), write.term), (retry.id, retry.client));
                self.await_position(position, (ticket, users), ids, (request, trace));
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

/// The side of the client's node.
impl Node {
    /// Whether a client of this node waits for the outcome of this entry.
    #[inline]
    pub(in crate::node) fn awaits_entry(&self, index: Index, payload: &Payload) -> bool {
        self.writes.contains(index)
            || (self.forwards.len() > 0
                && (self.outcomes.awaits(index) || self.own_envelope(payload).is_some()))
    }

    pub(super) fn own_envelope<'a>(&self, payload: &'a Payload) -> Option<Envelope<'a>> {
        let Payload::Command(bytes) = payload else { return None };
        Envelope::of(bytes).filter(|envelope| envelope.node == self.raft.id())
    }

    /// An entry was applied.
    pub(in crate::node) fn trace_entry(
        &mut self,
        (index, term): (Index, Term),
        payload: &Payload,
        mut executed: Option<Executed>,
    ) {
        while let Some(&(_, id)) = self.outcomes.positions.first().filter(|it| it.0 <= index) {
            self.outcomes.positions.pop_first();
            match self.forwards.by_id.get(&id).filter(|it| it.to.1 == term).map(|it| it.trace) {
                Some(Trace::OwnRead) => self.complete_own_read(id),
                Some(_) => self.complete_write(id, executed.take()),
                None => {}
            }
        }
        let Some(envelope) = self.own_envelope(payload) else { return };
        if envelope.command.is_empty() {
            return self.repeat_lost(|id, it| {
                is_behind_fence(id, envelope.id)
                    && it.to.1 == term
                    && it.trace == Trace::Envelope
                    && it.is_in_doubt
            });
        }
        let is_awaited = |it: &Forwarded| it.to.1 == term && it.trace == Trace::Envelope;
        if !self.forwards.by_id.get(&envelope.id).is_some_and(is_awaited) {
            return;
        }
        if envelope.reply.is_empty() {
            return self.complete_write(envelope.id, executed);
        }
        // With any other outcome the script has had no effect, and its leader may run it again.
        if let Some(Executed { outcome: Outcome::Transaction(Some(_)), index }) = executed
            && let Ok(outcome) = envelope.script_outcome()
            && let Some(script) = self.forwards.by_id.get_mut(&envelope.id)
        {
            let answer = Answer::Written { outcome, index, leader: number(script.to.0) };
            (script.logged, script.may_repeat) = (Some(Box::new(answer)), false);
        }
    }

    fn complete_write(&mut self, id: u64, executed: Option<Executed>) {
        if let Some((Executed { index, outcome }, it)) = executed.zip(self.forwards.by_id.get(&id))
        {
            self.end_forward(id, Answer::of_entry(outcome, index, number(it.to.0)));
        }
    }

    fn complete_own_read(&mut self, id: u64) {
        let Some(forwarded) = self.forwards.by_id.remove(&id) else { return };
        self.confirm_read(id);
        self.release_behind(&forwarded);
    }

    /// An entry of this term was applied. The requests of earlier terms that are still here are not in
    /// the log.
    #[inline]
    pub(in crate::node) fn trace_term(&mut self, term: Term) {
        if std::mem::replace(&mut self.outcomes.applied_term, term) != term {
            let (traces, has_pipelines) =
                (self.traces_requests(), !self.own_reads.placed.is_empty());
            self.repeat_reads_before(term);
            self.resolve_registrations_before(term);
            self.repeat_lost(|_, it| {
                (traces || it.trace != Trace::None) && it.to.1 < term && it.may_be_resolved()
            });
            if has_pipelines {
                self.follow_leader();
            }
        }
    }

    fn repeat_lost(&mut self, is_lost: impl Fn(u64, &Forwarded) -> bool) {
        let lost: Vec<_> =
            self.forwards.by_id.iter().filter(|(id, it)| is_lost(**id, it)).collect();
        let writes = lost
            .iter()
            .filter(|(_, it)| matches!(it.trace, Trace::OwnWrite | Trace::OwnScript(..)));
        let writers: BTreeSet<u64> = writes.map(|(_, it)| it.client).collect();
        for (_, read) in lost.iter().filter(|(_, it)| it.trace == Trace::OwnRead) {
            if writers.contains(&read.client) {
                self.mixed.expect(read.client);
            }
        }
        for id in lost.into_iter().map(|(id, _)| *id).collect::<Vec<_>>() {
            self.repeat(id);
        }
    }

    /// The connection to this peer is gone.
    pub(in crate::node) fn doubt_forwards_to(&mut self, peer: NodeId) {
        self.follow_leader();
        let traces = self.traces_requests();
        for id in self.forwards.ids(Some(peer)) {
            match self.forwards.by_id.get_mut(&id) {
                Some(it) if it.trace == Trace::Envelope => it.is_in_doubt = true,
                Some(it) if traces && it.may_be_resolved() => self.repeat(id),
                _ => self.fail_forward(id, "the connection to the leader was lost"),
            }
        }
        self.outcomes.next_fence_ticks = 0;
    }

    /// Sends a fence if requests are in doubt although their leader still leads.
    pub(in crate::node) fn send_fence(&mut self) {
        let Some(to) = self.present_leader() else { return };
        let is_covered = |it: &Forwarded| it.to == to && it.trace == Trace::Envelope;
        if self.now_ticks < self.outcomes.next_fence_ticks
            || !(self.forwards.by_id.values().any(|it| is_covered(it) && it.is_in_doubt)
                || self.has_registration_in_doubt(to))
        {
            return;
        }
        for forwarded in self.forwards.by_id.values_mut().filter(|it| is_covered(it)) {
            forwarded.is_in_doubt = true;
        }
        self.order.unsettle();
        self.outcomes.next_fence_ticks =
            self.now_ticks + u64::from(self.config.raft.election_ticks_max);
        let fence = NodeMessage::in_term(to.1, self.next_id(), 0, ForwardBody::Fence);
        self.messages.push((to.0, fence));
    }

    /// A snapshot has replaced entries that this node has not applied.
    pub(in crate::node) fn lose_traces(&mut self) {
        self.outcomes.positions.clear();
        self.note_skipped_messages();
        self.lose_placed_reads();
        self.lose_registrations();
        self.waiters.miss_events();
        for id in self.forwards.ids(None) {
            match self.forwards.by_id.get_mut(&id) {
                Some(it) if it.is_in_doubt => {
                    self.fail_forward(id, "the entry may be in a snapshot")
                }
                Some(it) => it.trace = Trace::None,
                None => {}
            }
        }
    }
}
