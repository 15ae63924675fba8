//! The pops that a follower has registered with its leader.
//!
//! The leader proposes such a pop at most once, in an [`Envelope`] with the id of its registration. So
//! it is traced like a forwarded write (`pipeline/recovery.rs`), with two differences:
//!
//! - It has no deadline. Its answer may come after its client has left, and the caller returns the
//!   elements then.
//! - An entry alone does not complete it, because the leader returns the elements if this node has not
//!   acknowledged that entry (`serving.rs`). It takes the leader's answer, a fence, or a later term.
//!   A later leader may return a delivery too, so that takes a fence in its term.

use super::{ParkedCommand, WaiterId};
use crate::answers::{OUTCOME_UNKNOWN_ADVICE, failure};
use crate::leader::fences::is_behind_fence;
use crate::long_outcomes::LEFT_OUT;
use crate::pipeline::Leadership;
use crate::{ForwardBody, Node, NodeMessage, Origin, Routing};
use raftkv_kv::{Answer, EntryKind, Executed, FailureCode, Request};
use raftkv_raft::{Index, NodeId, Payload, Term, number};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(super) struct Registration {
    waiter: WaiterId,
    to: Leadership,
    log: Logged,
    /// The leader has answered without the outcome, which is too long.
    is_confirmed: bool,
    /// Its place in [`Registrations::overdue`].
    overdue_ticks: Option<u64>,
}

/// What this node's log says of a registered pop.
#[derive(Debug)]
enum Logged {
    Nothing,
    Outcome(Box<Executed>),
    /// A snapshot has replaced entries since it was registered.
    Unknown,
}

impl Logged {
    fn index(&self) -> Option<Index> {
        if let Logged::Outcome(executed) = self { Some(executed.index) } else { None }
    }
}

#[derive(Debug, Default)]
pub(super) struct Registrations {
    by_id: BTreeMap<u64, Registration>,
    /// Those whose answer is expected, by the tick from which on it counts as lost.
    overdue: BTreeSet<(u64, u64)>,
}

impl Registrations {
    /// The entries of the pops that are applied and not answered. `None`: a snapshot hides some.
    pub fn applied_pops(&self) -> Option<BTreeSet<Index>> {
        let logs = || self.by_id.values().map(|it| &it.log);
        let are_known = !logs().any(|log| matches!(log, Logged::Unknown));
        are_known.then(|| logs().filter_map(Logged::index).collect())
    }

    fn expect_answer(&mut self, id: u64, by_ticks: u64) {
        if let Some(it) = self.by_id.get_mut(&id)
            && it.overdue_ticks.is_none_or(|ticks| by_ticks < ticks)
        {
            if let Some(ticks) = it.overdue_ticks.replace(by_ticks) {
                self.overdue.remove(&(ticks, id));
            }
            self.overdue.insert((by_ticks, id));
        }
    }

    fn remove(&mut self, id: u64) -> Option<Registration> {
        let registration = self.by_id.remove(&id)?;
        if let Some(ticks) = registration.overdue_ticks {
            self.overdue.remove(&(ticks, id));
        }
        Some(registration)
    }

    fn ids(&self, is_meant: impl Fn(u64, &Registration) -> bool) -> Vec<u64> {
        self.by_id.iter().filter(|(id, it)| is_meant(**id, it)).map(|(id, _)| *id).collect()
    }
}

impl Node {
    /// Returns the id of the registration.
    pub(super) fn register(
        &mut self,
        waiter: WaiterId,
        origin: Origin,
        command: &ParkedCommand,
        to: Leadership,
    ) -> u64 {
        let Request::Write { command: pop } = &command.request else { unreachable!("it is a pop") };
        let body = ForwardBody::RegisterPop { waited_ms: command.waited_ms, pop: pop.clone() };
        let (id, users) = (self.next_id(), origin.users());
        self.messages.push((to.node, NodeMessage::in_term(to.term, id, users, body)));
        let log = Logged::Nothing;
        let registration =
            Registration { waiter, to, log, is_confirmed: false, overdue_ticks: None };
        self.waiters.registrations.by_id.insert(id, registration);
        id
    }

    /// The withdrawal has no answer of its own: the leader answers the registration.
    pub(super) fn withdraw_registration(&mut self, registration: u64) {
        let it = &self.waiters.registrations.by_id[&registration];
        if it.overdue_ticks.is_some() {
            return;
        }
        let Leadership { node: leader, term } = it.to;
        let (id, body) = (self.next_id(), ForwardBody::WithdrawPop { registration });
        self.messages.push((leader, NodeMessage::in_term(term, id, 0, body)));
        self.expect_answer_soon(registration);
    }

    fn expect_answer_soon(&mut self, id: u64) {
        let by_ticks = self.now_ticks + u64::from(self.config.raft.election_ticks_max);
        self.waiters.registrations.expect_answer(id, by_ticks);
    }

    /// Whether only a fence can tell what has become of a registration.
    pub(crate) fn has_registration_in_doubt(&self, leader: Leadership) -> bool {
        let Registrations { by_id, overdue } = &self.waiters.registrations;
        let mut lost = overdue.iter().take_while(|(ticks, _)| *ticks <= self.now_ticks);
        lost.any(|(_, id)| by_id[id].to == leader)
    }

    /// The connection to this peer is gone.
    pub(crate) fn doubt_registrations_with(&mut self, peer: NodeId) {
        let registrations = &mut self.waiters.registrations;
        for id in registrations.ids(|_, it| it.to.node == peer) {
            registrations.expect_answer(id, 0);
        }
    }

    /// A snapshot has replaced entries that this node has not applied.
    pub(crate) fn lose_registrations(&mut self) {
        let registrations = &mut self.waiters.registrations;
        registrations.by_id.values_mut().for_each(|it| it.log = Logged::Unknown);
        for id in registrations.ids(|_, _| true) {
            registrations.expect_answer(id, 0);
        }
    }

    /// Returns the answer if it is for another request. `from` is `None` if the request was never sent.
    #[inline]
    pub(crate) fn registration_answered(
        &mut self,
        from: Option<NodeId>,
        id: u64,
        answer: Answer,
    ) -> Option<Answer> {
        let registration = self.waiters.registrations.by_id.get_mut(&id);
        let Some(it) = registration.filter(|it| from.is_none_or(|from| from == it.to.node)) else {
            return Some(answer);
        };
        match answer {
            Answer::Failed(failure) if failure.code.outcome_is_unknown() => {
                self.waiters.registrations.expect_answer(id, 0);
            }
            Answer::Written { outcome, .. } if outcome == LEFT_OUT => {
                it.is_confirmed = true;
                if !matches!(it.log, Logged::Nothing) {
                    self.resolve_registration(id);
                }
            }
            answer => self.end_registration(id, answer),
        }
        None
    }

    fn end_registration(&mut self, id: u64, answer: Answer) {
        let registration = self.waiters.registrations.remove(id);
        if let Some(waiter) = registration.and_then(|it| self.waiters.remove(it.waiter)) {
            self.answer(waiter.origin, answer);
        }
    }

    /// An entry was applied.
    pub(super) fn trace_registrations(
        &mut self,
        term: Term,
        payload: &Payload,
        executed: Option<&Executed>,
    ) {
        let Some(envelope) = self.own_envelope(payload) else { return };
        let id = envelope.id;
        if envelope.command.is_empty() {
            return self
                .resolve_registrations(|other, to| is_behind_fence(other, id) && to == term);
        }
        let registration =
            self.waiters.registrations.by_id.get(&id).filter(|it| it.to.term == term);
        let (Some(it), Some(executed)) = (registration, executed) else { return };
        if EntryKind::of(envelope.command) == EntryKind::Queues {
            return self.end_registration(id, self.release_answer());
        }
        let ParkedCommand { awaited, routing, .. } = &self.waiters.own[&it.waiter].command;
        if let Routing::Forward { client, .. } = *routing {
            self.forwarded_answers.note_applied_first(client, executed.index);
        }
        let is_confirmed = it.is_confirmed;
        let log = Logged::Outcome(Box::new(self.as_waiter_sees(awaited, executed.clone())));
        self.waiters.registrations.by_id.entry(id).and_modify(|it| it.log = log);
        if is_confirmed { self.resolve_registration(id) } else { self.expect_answer_soon(id) }
    }

    /// The elements of these pops have returned, so their clients go on waiting.
    pub(super) fn release_returned_registrations(&mut self, pops: &[Index]) {
        let is_returned =
            |_, it: &Registration| it.log.index().is_some_and(|it| pops.contains(&it));
        for id in self.waiters.registrations.ids(is_returned) {
            self.end_registration(id, self.release_answer());
        }
    }

    /// This node was removed, so it gets no more entries. The leader returns what it has popped.
    pub(super) fn release_registrations(&mut self) {
        for id in self.waiters.registrations.ids(|_, _| true) {
            self.end_registration(id, self.release_answer());
        }
    }

    /// The first entry of this term was applied.
    pub(crate) fn resolve_registrations_before(&mut self, term: Term) {
        if let Some(leader) = self.raft.leader().filter(|id| *id != self.raft.id()) {
            let (registrations, queues) = (&mut self.waiters.registrations, self.machine.queues());
            let may_return = |index| queues.deliveries().is_open(index);
            for id in registrations
                .ids(|_, it| it.to.term < term && it.log.index().is_some_and(may_return))
            {
                registrations
                    .by_id
                    .entry(id)
                    .and_modify(|it| it.to = Leadership { node: leader, term: self.raft.term() });
                registrations.expect_answer(id, 0);
            }
        }
        self.resolve_registrations(|_, registered_in| registered_in < term);
    }

    /// No further entry can concern the registrations with these ids and terms.
    pub(crate) fn resolve_registrations(&mut self, is_meant: impl Fn(u64, Term) -> bool) {
        for id in self.waiters.registrations.ids(|id, it| is_meant(id, it.to.term)) {
            self.resolve_registration(id);
        }
    }

    fn resolve_registration(&mut self, id: u64) {
        let Some(it) = self.waiters.registrations.by_id.get_mut(&id) else { return };
        let leader = number(it.to.node);
        let answer = match std::mem::replace(&mut it.log, Logged::Nothing) {
            Logged::Nothing => self.release_answer(),
            Logged::Outcome(executed) => Answer::of_entry(executed.outcome, executed.index, leader),
            Logged::Unknown => {
                let what = format!("this node has skipped entries; {OUTCOME_UNKNOWN_ADVICE}");
                Answer::Failed(failure(FailureCode::OutcomeUnknown, what))
            }
        };
        self.end_registration(id, answer);
    }
}
