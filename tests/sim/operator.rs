//! An operator who changes members and transfers leadership by hand, at any moment. The judge compares
//! the answers with the log, as for every client.

use super::clients::Ticket;
use super::faults::{Fault, Strike};
use super::turn::name;
use super::world::{Event, Heard, Input, MS, Number, World};
use raftkv_kv::{Answer, MemberRequest, Request};
use raftkv_node::Routing;
use raftkv_raft::{Index, Membership, number};
use std::collections::{BTreeMap, BTreeSet};

/// The lowest byte of an operator's ticket. Clients have their number there.
const MARK: u64 = 0xff;
const ATTEMPTS_MAX: u32 = 5;

#[derive(Debug, Clone)]
struct Errand {
    request: MemberRequest,
    /// The node that the change is about, if there is one.
    about: Number,
    attempts: u32,
    /// The node to ask next, if an answer named one.
    hint: Option<Number>,
}

#[derive(Default)]
pub struct Operator {
    last_ticket: u64,
    errands: BTreeMap<Ticket, Errand>,
    /// Nodes whose removal was asked for, with an unknown outcome.
    leaving: BTreeSet<Number>,
}

pub fn is_operators(ticket: Ticket) -> bool {
    ticket & 0xff == MARK
}

impl Operator {
    pub fn may_remove(&self, id: Number) -> bool {
        self.leaving.contains(&id)
    }

    /// The removal is committed, and nobody asks for another one.
    pub fn is_removed(&mut self, id: Number) {
        self.leaving.remove(&id);
    }

    fn take_up(&mut self, errand: Errand) -> Ticket {
        self.last_ticket += 1;
        let ticket = self.last_ticket << 8 | MARK;
        self.errands.insert(ticket, errand);
        ticket
    }
}

impl World {
    /// Asks for a change of members, mostly around this node.
    pub fn ask_for_change(&mut self, id: Number) {
        let kinds = if self.swarm.auto_members { 4 } else { 9 };
        let kind = self.nemesis.u32(0..kinds);
        let about = if kind < 2 { id } else { self.nemesis.u64(self.ids()) };
        let name = name(about);
        match kind {
            0 | 1 => self.ask_for_removal(about),
            2 | 4 | 5 => {
                self.faults.add(Fault::PromotionAsked);
                self.begin_errand(MemberRequest::Promote { name }, about);
            }
            _ => {
                self.faults.add(Fault::AdditionAsked);
                self.begin_errand(MemberRequest::Add { name }, about);
            }
        }
    }

    /// The next step of an operator who replaces the disks of all nodes while the cluster works.
    pub fn move_on(&mut self) {
        let Some(membership) = self.judge.committed_membership().cloned() else { return };
        let leader = self.ids().find(|id| self.leads(*id));
        let learner = membership.members.iter().find(|(_, member)| !member.is_voter);
        if let Some(about) = learner.map(|(id, _)| number(*id)) {
            let request = MemberRequest::Promote { name: name(about) };
            return self.begin_errand_at(request, about, leader);
        }
        let is_member = |at: &Number| self.node_of(*at).is_some_and(|id| membership.contains(id));
        let (members, waiting): (Vec<Number>, Vec<Number>) = self.ids().partition(is_member);
        if let Some(left) = waiting.iter().find(|at| self.was_removed(**at)) {
            return self.wipe_if_it_may_be(*left);
        }
        if !waiting.is_empty() && (members.len() <= 1 || self.nemesis.bool()) {
            let about = waiting[self.nemesis.usize(0..waiting.len())];
            self.begin_errand_at(MemberRequest::Add { name: name(about) }, about, leader);
        } else if members.len() > 1 {
            let about = members[self.nemesis.usize(0..members.len())];
            self.ask_for_removal(about);
        }
    }

    fn was_removed(&self, at: Number) -> bool {
        let membership = self.judge.committed_membership();
        let id = self.node_of(at);
        id.is_some_and(|id| membership.is_some_and(|membership| membership.was_removed(id)))
    }

    /// Whether somebody may ask for the removal of this node: it is a member, nobody has asked yet, and
    /// the others can continue without it. From now on, it may go at any moment.
    pub fn may_ask_for_removal(&mut self, id: Number) -> bool {
        let is_member = self.judge.committed_membership().is_some_and(|membership| {
            self.node_of(id).is_some_and(|node| membership.contains(node))
        });
        if !is_member || !self.operator.leaving.insert(id) {
            return false;
        }
        let is_enough = self.is_enough(|_| true);
        if !is_enough {
            self.operator.leaving.remove(&id);
        }
        is_enough
    }

    fn ask_for_removal(&mut self, id: Number) {
        if !self.may_ask_for_removal(id) {
            return;
        }
        let is_leader = self.leads(id);
        self.faults.add(if is_leader { Fault::RemovalOfLeaderAsked } else { Fault::RemovalAsked });
        self.begin_errand(MemberRequest::Remove { name: name(id) }, id);
    }

    pub fn ask_for_transfer(&mut self) {
        let about = self.nemesis.u64(self.ids());
        let to = self.nemesis.bool().then(|| name(about));
        self.faults.add(Fault::TransferAsked);
        self.begin_errand(MemberRequest::Transfer { to }, about);
    }

    /// Asks this leader to choose a successor.
    pub fn ask_for_transfer_at(&mut self, leader: Number) {
        self.begin_errand_at(MemberRequest::Transfer { to: None }, leader, Some(leader));
    }

    fn begin_errand(&mut self, request: MemberRequest, about: Number) {
        self.begin_errand_at(request, about, None);
    }

    fn begin_errand_at(&mut self, request: MemberRequest, about: Number, hint: Option<Number>) {
        let errand = Errand { request, about, attempts: 0, hint };
        let ticket = self.operator.take_up(errand);
        self.operator_acts(ticket);
    }

    pub fn operator_acts(&mut self, ticket: Ticket) {
        let any = self.nemesis.u64(self.ids());
        let errand = self.operator.errands.get_mut(&ticket).expect("it is about to be asked");
        errand.attempts += 1;
        let node = errand.hint.take().unwrap_or(any);
        let request = errand.request.clone();
        self.trace.event(self.now, &[14, ticket, node], || {
            format!("the operator asks {node}, #{ticket}: {request:?}")
        });
        let patience = self.nemesis.u64(200 * MS..=1500 * MS);
        self.schedule(self.now + patience, Event::ClientHears(ticket, Heard::Nothing));
        let forward = Routing::Forward { client: ticket, after: 0 };
        let routing = if self.nemesis.bool() { Routing::Redirect } else { forward };
        let (least, most) = self.swarm.latency;
        let at = self.now + self.nemesis.u64(least..=most);
        let request = Request::Member(request);
        self.schedule(at, Event::Arrive(node, Input::Request { ticket, request, routing }));
    }

    pub fn operator_hears(&mut self, ticket: Ticket, heard: Heard) {
        let Some(mut errand) = self.operator.errands.remove(&ticket) else { return };
        self.trace
            .event(self.now, &[15, ticket], || format!("the operator hears {heard:?}, #{ticket}"));
        match heard {
            Heard::Answer(Answer::Failed(failure)) if failure.code.outcome_is_unknown() => {}
            Heard::Nothing => {}
            Heard::Answer(Answer::Failed(failure)) => {
                errand.hint = failure.leader.map(|leader| leader.id);
                self.was_not_done(errand);
            }
            Heard::Refused => self.was_not_done(errand),
            Heard::Answer(Answer::Member { index, leader }) => {
                self.was_done(&errand, index, leader);
            }
            Heard::Answer(other) => panic!("the operator asked {errand:?} and was told {other:?}"),
        }
    }

    fn was_not_done(&mut self, errand: Errand) {
        if errand.attempts < ATTEMPTS_MAX && !self.is_healed {
            let at = self.now + self.nemesis.u64(MS..=40 * MS);
            let ticket = self.operator.take_up(errand);
            self.schedule(at, Event::OperatorActs(ticket));
        } else if let MemberRequest::Remove { .. } = errand.request {
            self.operator.leaving.remove(&errand.about);
        }
    }

    /// Checks that the log has the change at this index.
    fn was_done(&mut self, errand: &Errand, index: Index, leader: Number) {
        let about = errand.about;
        if let MemberRequest::Transfer { .. } = errand.request {
            assert!(self.judge.has_led(leader), "{leader} has never led: {errand:?}");
            return self.faults.add(Fault::TransferDone);
        }
        let membership = self.judge.membership_committed_at(index);
        let membership: &Membership = membership
            .unwrap_or_else(|| panic!("{errand:?} is said to be done at {index}, which it is not"));
        let member = membership.members.iter().find(|(id, _)| number(**id) == about);
        let is_so = match errand.request {
            MemberRequest::Add { .. } => member.is_some_and(|(_, member)| !member.is_voter),
            MemberRequest::Promote { .. } => member.is_some_and(|(_, member)| member.is_voter),
            _ => member.is_none(),
        };
        assert!(is_so, "{errand:?} is said to be done at {index}, with {membership:x?}");
        if let MemberRequest::Remove { .. } = errand.request {
            self.operator.leaving.remove(&about);
            // The node may return as a new one.
            let moves = self.swarm.strikes.iter().any(|(strike, _)| *strike == Strike::Move);
            if (moves || self.nemesis.bool()) && !self.is_healed {
                self.wipe_if_it_may_be(about);
            }
        }
    }
}
