//! What has become of a request whose leader will not answer. The node of the client finds that out
//! from its own log, so the client notices only a delay.
//!
//! - A forwarded write names a term, and the leader appends it only in that term, in an
//!   [`Envelope`] that names the request. The node answers when it applies that entry, unless the
//!   leader's answer has come first.
//! - A deposed leader knows its own clients' entries by their index and term.
//! - Once the node applies an entry of a later term, a request that it has not met can never commit. It
//!   becomes unsent, and goes to the new leader in its queue's order.
//! - If only the connection was lost, the term goes on. Then the node has the leader append a *fence*,
//!   after which the leader appends none of its earlier requests. The fence serves as the later term.
//!
//! The outcome remains unknown if no majority is reached in time, or a snapshot covers the entry.

use super::queue::{Attempt, Slot, State, Trace};
use super::{Leadership, client_of, not_read};
use crate::leader::fences::is_behind_fence;
use crate::{ForwardBody, Node, NodeMessage, Submitted};
use raftkv_kv::{Answer, Envelope, Executed, Outcome};
use raftkv_raft::{Index, NodeId, Payload, Term, number};
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(crate) struct Recovery {
    /// The term of the last applied entry.
    applied_term: Term,
    /// The entries that decide requests of this node's time as the leader, with the ids of those.
    positions: BTreeSet<(Index, u64)>,
    /// No further fence is sent before this tick.
    next_fence_ticks: u64,
    /// The tickets of entries that were lost, and whose scripts this node has routed again.
    pub repeated_scripts: Vec<crate::Ticket>,
}

impl Recovery {
    /// Whether this entry decides a request of this node's time as the leader.
    pub fn awaits(&self, index: Index) -> bool {
        self.positions.range((index, 0)..).next().is_some_and(|(at, _)| *at == index)
    }

    /// Whether an entry of a later term is applied.
    pub fn has_left(&self, term: Term) -> bool {
        self.applied_term > term
    }
}

impl Node {
    /// This node has begun its client's request while it led `term`. The request returns to its queue
    /// under `id`, and the entry at `index` decides it. Without one, it is repeated in the next term.
    pub(crate) fn put_back_in_doubt(
        &mut self,
        id: u64,
        request: Submitted,
        trace: Trace,
        term: Term,
        index: Option<Index>,
    ) {
        let (client, to) = (client_of(request.routing), Leadership { node: self.raft.id(), term });
        let mut slot = self.slot_for(request, State::InDoubt(Attempt { to, trace, logged: None }));
        slot.id = id;
        // The request has waited for about an election timeout already.
        let waited_ticks = u64::from(self.config.raft.election_ticks_min);
        slot.deadline_ticks -= waited_ticks.min(self.config.forward_timeout_ticks.div_ceil(2));
        self.recovery.positions.extend(index.map(|index| (index, id)));
        if trace == Trace::OwnRead {
            self.pipelines.put_back(client, slot);
        } else {
            self.pipelines.returned_writes.push((client, slot));
        }
    }

    /// Whether a client of this node waits for the outcome of this entry.
    #[inline]
    pub(crate) fn awaits_entry(&self, index: Index, payload: &Payload) -> bool {
        self.writes.contains(index)
            || (self.pipelines.has_in_flight()
                && (self.recovery.awaits(index) || self.own_envelope(payload).is_some()))
    }

    pub(crate) fn own_envelope<'a>(&self, payload: &'a Payload) -> Option<Envelope<'a>> {
        let Payload::Command(bytes) = payload else { return None };
        Envelope::of(bytes).filter(|envelope| envelope.node == self.raft.id())
    }

    /// The trace and the leader of a request that is in flight in this term.
    #[inline]
    fn trace_in(&self, term: Term, id: u64) -> Option<(Trace, NodeId)> {
        let (_, attempt) = self.pipelines.in_flight(id)?;
        (attempt.to.term == term).then_some((attempt.trace, number(attempt.to.node)))
    }

    /// An entry was applied.
    pub(crate) fn trace_entry(
        &mut self,
        index: Index,
        term: Term,
        payload: &Payload,
        mut executed: Option<Executed>,
    ) {
        while let Some(&(_, id)) = self.recovery.positions.first().filter(|it| it.0 <= index) {
            self.recovery.positions.pop_first();
            match self.trace_in(term, id) {
                Some((Trace::OwnRead, _)) => {
                    self.pipelines.end(id, None);
                    self.confirm_read(id);
                }
                Some((_, leader)) => self.complete_write(id, leader, executed.take()),
                None => {}
            }
        }
        let Some(envelope) = self.own_envelope(payload) else { return };
        if envelope.command.is_empty() {
            return self.repeat_lost(&|slot, attempt| {
                is_behind_fence(slot.id, envelope.id)
                    && attempt.to.term == term
                    && attempt.trace == Trace::Envelope
                    && slot.is_in_doubt()
            });
        }
        let Some((Trace::Envelope, leader)) = self.trace_in(term, envelope.id) else { return };
        if envelope.reply.is_empty() {
            return self.complete_write(envelope.id, leader, executed);
        }
        // With any other outcome the script has had no effect, and its leader may run it again.
        if let Some(Executed { outcome: Outcome::Transaction(Some(_)), index }) = executed
            && let Ok(outcome) = envelope.script_outcome()
            && let Some(attempt) = self.pipelines.attempt_mut(envelope.id)
        {
            let answer = Answer::Written { outcome, index, leader };
            // The leader announces no script whose messages it has yet to send.
            if index <= self.raft.announced_index() {
                self.end_forward(envelope.id, answer);
            } else {
                attempt.logged = Some(Box::new(answer));
                let client = self.pipelines.client_of(envelope.id);
                self.forwarded_answers.note_applied_first(client, index);
            }
        }
    }

    fn complete_write(&mut self, id: u64, leader: NodeId, executed: Option<Executed>) {
        if let Some(Executed { index, outcome }) = executed {
            self.end_forward(id, Answer::of_entry(outcome, index, leader));
        }
    }

    /// An entry of this term was applied. The requests of earlier terms that are still in flight are not
    /// in the log.
    #[inline]
    pub(crate) fn trace_term(&mut self, term: Term) {
        if std::mem::replace(&mut self.recovery.applied_term, term) != term {
            self.resolve_registrations_before(term);
            self.repeat_lost(&|slot, attempt| {
                attempt.to.term < term
                    && (attempt.trace != Trace::None || !slot.submission.is_write())
            });
            self.pipelines.change_all(&mut |queue, totals| queue.forget_answered(term, totals));
        }
    }

    fn repeat_lost(&mut self, is_lost: &dyn Fn(&Slot, &Attempt) -> bool) {
        for id in self.pipelines.ids(is_lost) {
            self.repeat(id);
        }
    }

    /// The connection to this peer is gone.
    pub(crate) fn doubt_forwards_to(&mut self, peer: NodeId) {
        self.follow_leader();
        self.read_indexes.forget_questions_to(peer);
        for id in self.pipelines.ids(&|_, attempt| attempt.to.node == peer) {
            match self.pipelines.in_flight(id) {
                Some((_, attempt)) if attempt.trace == Trace::Envelope => self.pipelines.doubt(id),
                Some((slot, _)) if !slot.submission.is_write() => self.repeat(id),
                _ => self.fail_forward(id, "the connection to the leader was lost"),
            }
        }
        self.recovery.next_fence_ticks = 0;
    }

    /// Sends a fence if requests are in doubt although their leader still leads.
    pub(crate) fn send_fence(&mut self) {
        let Some(to) = self.present_leader() else { return };
        let is_covered = |_: &Slot, it: &Attempt| it.to == to && it.trace == Trace::Envelope;
        let has_write_in_doubt = || {
            self.pipelines.counts().in_doubt > 0
                && !self
                    .pipelines
                    .ids(&|slot, it| is_covered(slot, it) && slot.is_in_doubt())
                    .is_empty()
        };
        if self.now_ticks < self.recovery.next_fence_ticks
            || !(has_write_in_doubt() || self.has_registration_in_doubt(to))
        {
            return;
        }
        for id in self.pipelines.ids(&is_covered) {
            self.pipelines.doubt(id);
        }
        self.recovery.next_fence_ticks =
            self.now_ticks + u64::from(self.config.raft.election_ticks_max);
        let fence = NodeMessage::in_term(to.term, self.next_id(), 0, ForwardBody::Fence);
        self.messages.push((to.node, fence));
    }

    /// A snapshot has replaced entries that this node has not applied.
    pub(crate) fn lose_traces(&mut self) {
        self.recovery.positions.clear();
        self.note_skipped_messages();
        // The snapshot may have writes that came after these reads.
        let mut pinned = Vec::new();
        self.pipelines.change_all(&mut |queue, totals| {
            pinned.append(&mut queue.extract(queue.pinned_end(), &Slot::is_local_read, totals));
        });
        self.fail_all(pinned, &not_read("this node has skipped entries"));
        self.lose_registrations();
        self.waiters.miss_events();
        for id in self.pipelines.ids(&|slot, _| slot.is_in_doubt()) {
            self.fail_forward(id, "the entry may be in a snapshot");
        }
        for id in self.pipelines.ids(&|_, _| true) {
            if let Some(attempt) = self.pipelines.attempt_mut(id) {
                attempt.trace = Trace::None;
            }
        }
    }
}
