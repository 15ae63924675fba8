//! Client requests that this node has forwarded to the leader, until they are answered.

use super::long_outcomes::{LEFT_OUT, LongOutcomes};
use super::outcomes::Trace;
use super::scripts::is_newer_call;
use crate::kv::{
    Answer, COLLECTIONS_LEVEL, Command, Executed, Failure, FailureCode, LEVEL_8, QueuesChange,
    Request, SettingChange,
};
use crate::node::requests::{OUTCOME_UNKNOWN_ADVICE, failure};
use crate::node::{Forward, HeldRequest, Node, NodeMessage, Origin, Routing, TermTag, Ticket};
use crate::raft::{Index, NodeId, Term, number};
use std::collections::BTreeMap;

#[derive(Debug)]
pub(in crate::node) struct Forwarded {
    pub(super) ticket: Ticket,
    pub client: u64,
    /// What has allowed it (`node/users.rs`).
    pub(super) users: Index,
    /// The leader that it was forwarded to, and the term.
    pub to: (NodeId, Term),
    pub request: Request,
    pub(super) deadline_ticks: u64,
    pub(super) trace: Trace,
    /// The leader may never answer, so only the log tells the outcome (`outcomes.rs`).
    pub(super) is_in_doubt: bool,
    /// False if it has taken effect, or could no longer take its place among its client's requests.
    pub(super) may_repeat: bool,
    /// The answer to a script, as the log has it. The leader's own answer is awaited while it may come,
    /// because it follows the messages that the script has published.
    pub(super) logged: Option<Box<Answer>>,
}

impl Forwarded {
    /// Whether this node can do without the leader's answer.
    pub(super) fn may_be_resolved(&self) -> bool {
        self.trace != Trace::None || !self.request.is_write()
    }
}

#[derive(Debug, Default)]
pub(in crate::node) struct Forwards {
    /// Ids rise with time, so the first is the oldest.
    pub(super) by_id: BTreeMap<u64, Forwarded>,
    /// The leader's answers to writes that this node has to apply first: the index of the entry,
    /// and the id of the forwarded request.
    early_answers: BTreeMap<(Index, u64), Answer>,
    long_outcomes: LongOutcomes,
    /// See [`Node::answer_when_applied`].
    answers_when_applied: bool,
}

impl Forwards {
    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    #[inline]
    pub fn contains(&self, id: u64) -> bool {
        self.by_id.contains_key(&id)
    }

    /// The ids of the requests that went to this peer, or to any.
    pub fn ids(&self, to: Option<NodeId>) -> Vec<u64> {
        let matching = self.by_id.iter().filter(|(_, it)| to.is_none_or(|peer| it.to.0 == peer));
        matching.map(|(id, _)| *id).collect()
    }

    /// This node has applied a command whose outcome the leader does not send.
    pub fn keep_long_outcome(&mut self, command: &[u8], executed: Executed) {
        let is_same = |request: &Request| match request {
            Request::Write { command: own } => Command::differs_only_in_stamp(own, command),
            _ => false,
        };
        if let Some((id, _)) = self.by_id.iter().rfind(|(_, it)| is_same(&it.request)) {
            self.long_outcomes.keep(*id, executed);
        }
    }

    pub fn postpone(&mut self, ticks: u64) {
        self.by_id.values_mut().for_each(|forwarded| forwarded.deadline_ticks += ticks);
    }

    fn first_expired(&self, now_ticks: u64) -> Option<u64> {
        let (id, forwarded) = self.by_id.first_key_value()?;
        (forwarded.deadline_ticks <= now_ticks).then_some(*id)
    }

    fn take_applied_answer(&mut self, applied: Index) -> Option<(u64, Answer)> {
        let first = self.early_answers.first_entry().filter(|it| it.key().0 <= applied)?;
        let ((_, id), answer) = first.remove_entry();
        Some((id, answer))
    }
}

impl Node {
    pub(in crate::node) fn forward(
        &mut self,
        (ticket, users): (Ticket, Index),
        client: u64,
        leader: NodeId,
        request: Request,
    ) {
        if !self.peers.contains(leader) {
            let what = format!(
                "node {} leads, and there is no connection to it; try again",
                number(leader)
            );
            let failure = failure(FailureCode::NoLeader, what);
            return self.answers.push((ticket, Answer::Failed(failure)));
        }
        let version = match &request {
            Request::Read(op) if op.is_page() => LEVEL_8,
            _ if request.needs_collections() || is_newer_call(&request) => COLLECTIONS_LEVEL,
            _ => 0,
        };
        if self.peers.get(leader).is_some_and(|it| it.version < version) {
            let what = "the leader has an older version, which cannot do this; nothing was done";
            let failure = failure(FailureCode::NoLeader, what.to_owned());
            return self.answers.push((ticket, Answer::Failed(failure)));
        }
        let is_traced = matches!(request, Request::Write { .. })
            && self.traces_requests()
            && self.peers.get(leader).is_some_and(|it| it.version >= LEVEL_8);
        let id = self.next_id();
        let forwarded = Forwarded {
            trace: if is_traced { Trace::Envelope } else { Trace::None },
            is_in_doubt: false,
            may_repeat: true,
            logged: None,
            ticket,
            client,
            users,
            to: (leader, self.raft.term()),
            request: request.clone(),
            deadline_ticks: self.now_ticks + self.config.forward_timeout_ticks,
        };
        self.forwards.by_id.insert(id, forwarded);
        self.own_reads.placed.note_write(client, id);
        self.tally.forwards += 1;
        let users = self.users_for(leader, users, &request);
        let term = is_traced.then(|| TermTag::of(self.raft.term()));
        let forward = Forward { id, client: 0, users, term, body: request.into() };
        self.messages.push((leader, NodeMessage::Forward(forward)));
    }

    /// The leader has answered. If it has handed over meanwhile, it has done nothing, and the request
    /// goes to the next leader.
    pub(in crate::node) fn forward_answered(&mut self, from: NodeId, id: u64, answer: Answer) {
        if self.members.take_answer(id, &answer) {
            return;
        }
        let Some(answer) = self.registration_answered(Some(from), id, answer) else { return };
        let Some(answer) = self.own_reads_answered(from, id, answer) else { return };
        let Some(forwarded) = self.forwards.by_id.get(&id).filter(|it| it.to.0 == from) else {
            return;
        };
        let to = forwarded.to;
        // A client may ask the same question, and its answer needs the same proof (`own_reads.rs`).
        if to.1 != self.raft.term()
            && forwarded.request.is_barrier()
            && matches!(answer, Answer::Found { .. })
        {
            return match self.traces_requests() {
                true => self.repeat(id),
                false => self.fail_forward(id, "another leader may have been elected"),
            };
        }
        if let Answer::Failed(failure) = &answer
            && forwarded.trace == Trace::Envelope
            && (forwarded.is_in_doubt || failure.code.outcome_is_unknown())
        {
            self.forwards.by_id.entry(id).and_modify(|it| it.is_in_doubt = true);
            self.order.unsettle();
            return self.follow_leader();
        }
        let is_not_leader = matches!(
            &answer,
            Answer::Failed(Failure { code: FailureCode::NotLeader | FailureCode::NoLeader, .. })
        );
        if !is_not_leader {
            return self.end_when_applied(id, answer);
        }
        self.leader_has_left(to);
        self.repeat(id);
    }

    /// The request has had no effect, and never will. It goes to the present leader, or to the next.
    pub(super) fn repeat(&mut self, id: u64) {
        self.follow_leader();
        if self.forwards.by_id.get(&id).is_some_and(|it| !it.may_repeat) {
            return self.end_forward(id, overtaken());
        }
        let Some(forwarded) = self.take_forward_back(id) else { return };
        let Forwarded { ticket, client, users, ref request, .. } = forwarded;
        let origin = match forwarded.trace {
            Trace::OwnScript(caller, users) => {
                self.scripts.repeated.push(ticket);
                self.answers.push((ticket, overtaken()));
                Origin::Client { ticket: caller, users }
            }
            _ => Origin::Client { ticket, users },
        };
        let request = request.clone();
        let routing = Routing::Forward { client, after: 0 };
        self.order.wait(client, id, HeldRequest { origin, request, routing });
        self.repeat_reads_after(client, id);
        self.release_behind(&forwarded);
    }

    fn take_forward_back(&mut self, id: u64) -> Option<Forwarded> {
        let forwarded = self.forwards.by_id.remove(&id)?;
        if forwarded.trace == Trace::OwnRead {
            self.reads.remove(id);
        }
        Some(forwarded)
    }

    /// A request has ended, so later ones of its client may go on.
    pub(super) fn release_behind(&mut self, ended: &Forwarded) {
        let next = self.order.ended(ended);
        self.take_up(next);
    }

    /// A request could not be sent to the leader, and never will be.
    pub fn forward_not_sent(&mut self, id: u64) {
        let to = self.forwards.by_id.get(&id).map(|it| it.to.0);
        if self.traces_requests() && to.is_some_and(|leader| !self.peers.contains(leader)) {
            return self.repeat(id);
        }
        let what = "the leader was not reached; nothing was done, try again".to_string();
        let failure = Answer::Failed(failure(FailureCode::NoLeader, what));
        if let Some(failure) = self.registration_answered(None, id, failure)
            && let Some(failure) = self.own_reads_not_sent(id, failure)
        {
            self.end_forward(id, failure);
        }
    }

    /// The leader has answered a forwarded request. Its client hears of a change of users or leases once
    /// this node has applied it too. So what the client does next sees it, and so does the revision in
    /// the header of an answer to a client of etcd. An outcome that was left out is made here, too.
    fn end_when_applied(&mut self, id: u64, answer: Answer) {
        let is_left_out =
            matches!(&answer, Answer::Written { outcome, .. } if *outcome == LEFT_OUT);
        let must_wait = self.forwards.by_id.get(&id).is_some_and(|forwarded| {
            self.forwards.answers_when_applied
                || (is_left_out && forwarded.request.needs_collections())
                || matches!(&forwarded.request, Request::Write { command }
                if Command::changes_users(command)
                    || (is_left_out && !Command::needs_versions(command))
                    || Command::changes_leases(command)
                    || SettingChange::is_entry(command)
                    || QueuesChange::changes_patterns(command))
        });
        match answer {
            Answer::Written { index, .. } if must_wait && index > self.machine.applied() => {
                self.forwards.early_answers.insert((index, id), answer);
            }
            answer => self.end_forward(id, answer),
        }
    }

    /// Whether every write is answered only once this node has applied it. Its clients that cache keys
    /// are then told of the change before the writer can tell them.
    pub(crate) fn answer_when_applied(&mut self, is_wanted: bool) {
        self.forwards.answers_when_applied = is_wanted;
    }

    pub(in crate::node) fn release_early_answers(&mut self) {
        while let Some((id, answer)) = self.forwards.take_applied_answer(self.machine.applied()) {
            self.end_forward(id, answer);
        }
    }

    /// The leader of this term has answered that it has stepped down. Requests wait until its successor
    /// says that it leads.
    pub(in crate::node) fn leader_has_left(&mut self, leader: (NodeId, Term)) {
        if self.known_leader() == Some(leader) {
            self.held.set_former_leader(leader);
            self.held.wait_for_leader(self.now_ticks, &self.config);
        }
        self.follow_leader();
    }

    /// A forwarded request has its final answer.
    pub(in crate::node) fn end_forward(&mut self, id: u64, mut answer: Answer) {
        let Some(mut forwarded) = self.take_forward_back(id) else { return };
        let is_left_out =
            matches!(&answer, Answer::Written { outcome, .. } if *outcome == LEFT_OUT);
        if let Some(logged) = forwarded.logged.take()
            && (is_left_out || matches!(answer, Answer::Failed(_)))
        {
            answer = *logged;
        }
        self.own_reads.placed.note_answer(id, &answer);
        let Forwards { by_id, long_outcomes, .. } = &mut self.forwards;
        long_outcomes.complete(&mut answer);
        long_outcomes.forget_before(by_id.first_key_value().map_or(u64::MAX, |(id, _)| *id));
        let is_not_done =
            matches!(&answer, Answer::Failed(failure) if !failure.code.outcome_is_unknown());
        self.answers.push((forwarded.ticket, answer));
        if !is_not_done {
            let earlier = self.forwards.by_id.range_mut(..id).map(|(_, it)| it);
            earlier.filter(|it| it.client == forwarded.client).for_each(|it| it.may_repeat = false);
            for earlier in self.order.overtaken(forwarded.client, id) {
                self.answer(earlier.origin, overtaken());
            }
        }
        self.release_behind(&forwarded);
    }

    pub(super) fn take_up(&mut self, held: Vec<HeldRequest>) {
        for HeldRequest { origin, request, routing } in held {
            self.handle_request(origin, request, routing);
        }
    }

    fn known_leader(&self) -> Option<(NodeId, Term)> {
        self.raft.leader().map(|leader| (leader, self.raft.term()))
    }

    /// The leader, if this node reaches it, and unless it has just said that it has stepped down.
    #[inline]
    pub(in crate::node) fn present_leader(&self) -> Option<(NodeId, Term)> {
        let is_there = |id| id == self.raft.id() || self.peers.contains(id);
        let known = self.known_leader();
        known.filter(|leader| !self.held.has_left(*leader, self.now_ticks) && is_there(leader.0))
    }

    /// Looks who carries out new requests now.
    pub(in crate::node) fn follow_leader(&mut self) {
        let leader = self.present_leader();
        let reads_here = self.may_read_under(leader);
        if !self.order.is_settled(leader, reads_here) {
            match leader {
                None if self.order.has_leader() => {
                    self.held.wait_for_leader(self.now_ticks, &self.config);
                }
                None => {}
                Some((leader, _)) if !reads_here => self.pass_on_own_reads(leader),
                Some(_) => {}
            }
            let (forwards, pipelines) =
                (self.forwards.by_id.values(), self.own_reads.placed.clients());
            let next = self.order.follow(leader, reads_here, forwards, pipelines);
            self.queue_held_behind();
            self.take_up(next);
        }
    }

    /// Requests that were held must not overtake those of their clients that are now elsewhere.
    pub(super) fn queue_held_behind(&mut self) {
        let is_behind = |held: &HeldRequest| match held.routing {
            Routing::Forward { client, .. } => self.order.is_behind(client),
            Routing::Redirect => false,
        };
        for held in self.held.take_if(is_behind) {
            if let Routing::Forward { client, .. } = held.routing {
                let id = self.next_id();
                self.order.wait(client, id, held);
            }
        }
    }

    pub(in crate::node) fn expire_forwards(&mut self) {
        while let Some(id) = self.forwards.first_expired(self.now_ticks) {
            self.fail_forward(id, "the leader did not answer in time");
        }
        self.send_fence();
    }

    pub(in crate::node) fn fail_forward(&mut self, id: u64, what: &str) {
        let Some(forwarded) = self.forwards.by_id.get(&id) else { return };
        let failure = if forwarded.request.is_write() {
            failure(FailureCode::OutcomeUnknown, format!("{what}; {OUTCOME_UNKNOWN_ADVICE}"))
        } else {
            failure(FailureCode::NoLeader, format!("{what}; nothing was read, try again"))
        };
        self.end_forward(id, Answer::Failed(failure));
    }
}

fn overtaken() -> Answer {
    let what = "leadership has changed, and the request has lost its place in the order; \
                nothing was done, try again";
    Answer::Failed(failure(FailureCode::NoLeader, what.to_string()))
}
