//! The leader serves the waiting pops of all nodes, the oldest first.
//!
//! When it proposes a write, the rows of its commands say how many elements those may add to which keys.
//! So many waiters get their entries directly behind it. A guess that is too high gives a pop a null
//! reply, and its node registers it again. One that is too low only costs a commit: after every entry,
//! the queues of the keys that it has changed compare the state with their waiters.
//!
//! The leader may pop for a node that has just failed. So a follower gets the answer only once it has
//! acknowledged the entry. If it falls silent first, the leader returns the elements, and appends a
//! fence that ends the other registrations of that node.

use super::wait_queues::{Claim, WaitQueue, WaitQueues};
use super::{ParkedCommand, WAITER_STEPS, WaiterId};
use crate::answers::{failure, overloaded};
use crate::checks::Writer;
use crate::long_outcomes::{self, LEFT_OUT};
use crate::{Node, Origin, Routing, TermTag};
use raftkv_kv::redis::waiting::{Awaited, Supply, visit_supplies};
use raftkv_kv::{Answer, Command, Envelope, Executed, FailureCode, QueuesChange, Request};
use raftkv_raft::{Index, NodeId, Payload};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

/// A peer, and the id of one of its registrations.
type PeerKey = (NodeId, u64);

#[derive(Debug)]
struct ServedPop {
    origin: Origin,
    routing: Routing,
    awaited: Rc<Awaited>,
    request: Request,
    /// When its client has begun to wait, by this node's clock.
    since_ms: u64,
    /// If its client is one of this node.
    own: Option<WaiterId>,
}

/// A pop that is committed, and that its node may never learn of.
#[derive(Debug)]
struct Unreceived {
    origin: Origin,
    executed: Executed,
}

#[derive(Debug, Default)]
pub(super) struct ServedPops {
    /// Ids rise in the order of arrival.
    parked: BTreeMap<u64, ServedPop>,
    by_peer: BTreeMap<PeerKey, u64>,
    pub queues: WaitQueues,
    /// The pops that are proposed and not applied.
    in_flight: BTreeMap<Index, (ServedPop, Claim)>,
    unreceived: BTreeMap<(NodeId, Index), Unreceived>,
    /// Nodes whose registrations were dropped, each with an id above those. They are owed a fence.
    dismissed: BTreeMap<NodeId, u64>,
    /// Elements that the proposed entries may add, and for which no pop is proposed yet.
    offers: VecDeque<(WaitQueue, usize)>,
    /// A pop is being proposed. What that adds to other keys has to wait for its turn.
    is_proposing: bool,
}

impl ServedPops {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.parked.is_empty()
            && self.in_flight.is_empty()
            && self.unreceived.is_empty()
            && self.dismissed.is_empty()
    }

    fn unpark(&mut self, id: u64) -> Option<ServedPop> {
        let pop = self.parked.remove(&id)?;
        self.queues.unpark(id, &pop.awaited, Some(pop.since_ms));
        if let Some(key) = peer_key(pop.origin) {
            self.by_peer.remove(&key);
        }
        Some(pop)
    }

    fn first_unreceived(&self, node: NodeId) -> Option<Index> {
        self.unreceived.range((node, 0)..=(node, Index::MAX)).next().map(|((_, index), _)| *index)
    }

    /// The lowest node from this id on for which something is kept here.
    fn node_from(&self, from: NodeId) -> Option<NodeId> {
        let parked = self.by_peer.range((from, 0)..).next().map(|((node, _), _)| *node);
        let unreceived = self.unreceived.range((from, 0)..).next().map(|((node, _), _)| *node);
        let dismissed = self.dismissed.range(from..).next().map(|(node, _)| *node);
        [parked, unreceived, dismissed].into_iter().flatten().min()
    }
}

fn peer_key(origin: Origin) -> Option<PeerKey> {
    if let Origin::Peer { node, id, .. } = origin { Some((node, id)) } else { None }
}

/// Registrations.
impl Node {
    pub(crate) fn withdraw_remote(&mut self, node: NodeId, registration: u64) {
        if let Some(&served) = self.waiters.served.by_peer.get(&(node, registration)) {
            self.release_served(served);
        }
    }

    fn refuse_registration(&mut self, origin: Origin) {
        let what = "this is no blocking pop; nothing was done".to_owned();
        self.answer(origin, Answer::Failed(failure(FailureCode::Malformed, what)));
    }

    pub(crate) fn serve_remote(&mut self, origin: Origin, request: Request, waited_ms: u64) {
        let Origin::Peer { node, id, term: Some(term), .. } = origin else {
            return self.refuse_registration(origin);
        };
        let awaited = request.invocation().and_then(|(db, pop, _)| Awaited::of(db, &pop));
        let is_new = !self.waiters.served.by_peer.contains_key(&(node, id));
        let Some(awaited) = awaited.filter(|it| it.takes_elements() && is_new) else {
            return self.refuse_registration(origin);
        };
        let is_member = self.raft.membership().contains(node);
        if !self.raft.is_leader() || !is_member || !self.may_append_for(node, id, term) {
            return self.fail_not_leader(origin);
        }
        if !self.reserve_memory(awaited.memory_bytes()) {
            let what = "the leader has no memory for more waiting clients (--memory-limit)";
            return self.answer(origin, Answer::Failed(overloaded(what.to_owned())));
        }
        let (awaited, routing) = (Rc::new(awaited), Routing::Redirect);
        let since_ms = self.waiting_since_ms(waited_ms);
        self.park_pop(ServedPop { origin, routing, awaited, request, since_ms, own: None });
    }

    /// Returns the id under which it is served.
    pub(super) fn serve_own(&mut self, id: WaiterId, origin: Origin, pop: &ParkedCommand) -> u64 {
        self.park_pop(ServedPop {
            origin,
            routing: pop.routing,
            awaited: pop.awaited.clone(),
            request: pop.request.clone(),
            since_ms: self.waiting_since_ms(pop.waited_ms),
            own: Some(id),
        })
    }

    /// On the steady clock, so that a jump of the time reorders nobody. A client may have waited since
    /// before this machine started.
    fn waiting_since_ms(&self, waited_ms: u64) -> u64 {
        (u64::MAX / 2 + self.steady_ms()).saturating_sub(waited_ms)
    }

    fn park_pop(&mut self, pop: ServedPop) -> u64 {
        let (id, served) = (self.next_id(), &mut self.waiters.served);
        served.queues.park(id, &pop.awaited, Some(pop.since_ms));
        served.queues.list_supplied(&pop.awaited, &self.machine);
        served.by_peer.extend(peer_key(pop.origin).map(|key| (key, id)));
        served.parked.insert(id, pop);
        id
    }

    fn unpark_pop(&mut self, id: u64) -> Option<ServedPop> {
        let pop = self.waiters.served.unpark(id)?;
        if let Some(own) = pop.own {
            self.waiters.remove(own);
        }
        Some(pop)
    }

    pub(super) fn release_served(&mut self, id: u64) {
        if let Some(pop) = self.unpark_pop(id) {
            // Its node looks at the state of this moment before it registers the pop again.
            if let Some((node, _)) = peer_key(pop.origin) {
                self.raft.tell_commit(node);
            }
            self.answer(pop.origin, self.release_answer());
        }
    }

    /// This node no longer leads. The other nodes learn from their logs what has become of their pops.
    pub(crate) fn stop_serving_pops(&mut self) {
        let served = std::mem::take(&mut self.waiters.served);
        for own in served.parked.into_values().filter_map(|pop| pop.own) {
            self.release_own(own);
        }
    }
}

/// Proposals.
impl Node {
    /// This command has just been proposed.
    #[inline]
    pub(crate) fn serve_pops_behind(&mut self, index: Index) {
        if !self.waiters.served.parked.is_empty() {
            self.offer_elements_of(index);
        }
    }

    fn offer_elements_of(&mut self, index: Index) {
        let ServedPops { queues, offers, is_proposing, .. } = &mut self.waiters.served;
        let Some(entry) = self.raft.log().get(index) else { return };
        visit_supplies(Envelope::command_in(&entry.payload), |db, supplied| {
            let wanted = queues.of_key(db, supplied.key).filter(|it| it.is_for(supplied.key_type));
            offers.extend(wanted.map(|queue| (queue.clone(), supplied.elements)));
        });
        if !*is_proposing {
            self.serve_offers();
        }
    }

    fn serve_offers(&mut self) {
        self.waiters.served.is_proposing = true;
        while let Some((queue, mut elements)) = self.waiters.served.offers.pop_front() {
            while elements > 0
                && let Some((id, _)) = self.waiters.served.queues.first(&queue)
            {
                if !self.waiters.has_steps() {
                    self.waiters.served.queues.list(queue);
                    break;
                }
                elements -= self.propose_pop(id, &queue, elements);
            }
        }
        self.waiters.served.is_proposing = false;
    }

    /// Returns how many of these elements it is expected to take.
    fn propose_pop(&mut self, id: u64, queue: &WaitQueue, elements: usize) -> usize {
        let pop = self.unpark_pop(id).expect("it is in a queue");
        self.waiters.steps += WAITER_STEPS + pop.awaited.keys.len();
        let before = self.raft.log().last().index;
        let node = peer_key(pop.origin).map_or(self.raft.id(), |(node, _)| node);
        let request = self.as_delivery(&pop.request, node).unwrap_or_else(|| pop.request.clone());
        let Request::Write { command } = &request else { unreachable!("a pop is a write") };
        match self.check_membership().and_then(|()| self.check_command(command, Writer::WaitingPop))
        {
            Ok(_) if !self.is_allowed_still(pop.origin, &pop.request) => {
                self.answer(pop.origin, Answer::Failed(self.refusal_by_users(pop.origin)));
            }
            Ok(checked) => self.take_write(pop.origin, request, pop.routing, &checked),
            Err(failure) => self.answer(pop.origin, Answer::Failed(failure)),
        }
        let index = self.raft.log().last().index;
        if index == before || !self.writes.contains(index) {
            return 0;
        }
        let (served, taken) = (&mut self.waiters.served, elements.min(pop.awaited.count));
        let claim = served.queues.claim(queue.clone(), taken.min(u32::MAX as usize));
        served.in_flight.insert(index, (pop, claim));
        // A number that is not known is not used up.
        if elements == usize::MAX { 0 } else { taken }
    }

    fn may_serve_listed(&self) -> bool {
        self.waiters.served.queues.has_listed()
            && !self.is_leadership_unsettled()
            && !self.queue.defers_writes()
            && !self.machine.is_loading_exclusively()
    }

    pub(super) fn has_pops_to_serve(&self) -> bool {
        self.may_serve_listed() || self.next_received().is_some()
    }

    /// Proposes pops for the elements that the state has, and that no proposed pop is to take.
    pub(crate) fn serve_listed_pops(&mut self) {
        while self.may_serve_listed()
            && self.waiters.has_steps()
            && let Some(queue) = self.waiters.served.queues.next_listed()
        {
            self.waiters.steps += 1;
            match queue.supply(self.machine.store()) {
                Supply::Elements(elements) => {
                    let served = &mut self.waiters.served;
                    let spare = elements.saturating_sub(served.queues.claimed(&queue));
                    served.offers.push_back((queue, spare));
                    self.serve_offers();
                }
                // Their nodes find the error by a read, which needs no entry.
                Supply::Error | Supply::Entries(_) => {
                    while let Some((id, _)) = self.waiters.served.queues.first(&queue) {
                        self.release_served(id);
                    }
                }
            }
        }
    }
}

/// Answers, and nodes that cannot get them.
impl Node {
    /// An entry was applied. If it is the pop of a waiter, it is answered from here.
    pub(super) fn end_served_pop(&mut self, index: Index, executed: Option<&Executed>) {
        let Some((pop, claim)) = self.waiters.served.in_flight.remove(&index) else { return };
        self.waiters.served.queues.release(claim);
        let Some((executed, _)) = executed.zip(self.writes.remove(index)) else { return };
        let (origin, mut executed) =
            (pop.origin, self.as_waiter_sees(&pop.awaited, executed.clone()));
        let (Origin::Peer { node, id, term: Some(term), .. }, Request::Write { command }) =
            (origin, &pop.request)
        else {
            return self.answer_written(origin, executed);
        };
        // After a fence, the node takes the outcome from its log.
        let may_return = self.raft.match_index(node) < index && self.may_append_for(node, id, term);
        let is_held = may_return && self.machine.queues().deliveries().is_open(index);
        if long_outcomes::is_long(command, &executed.outcome) {
            executed.outcome = LEFT_OUT;
        }
        if is_held {
            self.waiters.served.unreceived.insert((node, index), Unreceived { origin, executed });
        } else {
            self.answer_written(origin, executed);
        }
    }

    /// A pop whose node has acknowledged its entry by now.
    fn next_received(&self) -> Option<(NodeId, Index)> {
        let served = &self.waiters.served;
        let members = self.raft.membership().members.keys();
        members.take_while(|_| !served.unreceived.is_empty()).find_map(|node| {
            let index = served.first_unreceived(*node)?;
            (index <= self.raft.match_index(*node)).then_some((*node, index))
        })
    }

    pub(super) fn answer_received_pops(&mut self) {
        while let Some(key) = self.next_received() {
            let pop = self.waiters.served.unreceived.remove(&key).expect("it was just seen");
            self.answer_written(pop.origin, pop.executed);
        }
    }

    /// The elements of these pops have returned, so no node must get their replies any more.
    pub(super) fn release_returned_pops(&mut self, pops: &[Index]) {
        let unreceived = &mut self.waiters.served.unreceived;
        let returned: Vec<_> = unreceived.extract_if(.., |key, _| pops.contains(&key.1)).collect();
        for (_, pop) in returned {
            self.answer(pop.origin, self.release_answer());
        }
    }

    /// This node has appended a fence for a peer, whose log now decides its earlier registrations.
    pub(crate) fn fence_pops(&mut self, node: NodeId, fence: u64) {
        self.release_pops_of(node, fence);
        let served = &mut self.waiters.served;
        let is_fenced = |pop: &Unreceived| peer_key(pop.origin).is_some_and(|it| it.1 < fence);
        let of_node = (node, 0)..=(node, Index::MAX);
        let fenced: Vec<_> =
            served.unreceived.extract_if(of_node, |_, pop| is_fenced(pop)).collect();
        for (_, pop) in fenced {
            self.answer_written(pop.origin, pop.executed);
        }
    }

    /// Releases the registrations of a node below an id. Returns the highest of their ids.
    fn release_pops_of(&mut self, node: NodeId, below: u64) -> Option<u64> {
        let of_node = self.waiters.served.by_peer.range((node, 0)..(node, below));
        let released: Vec<(u64, u64)> = of_node.map(|((_, id), served)| (*id, *served)).collect();
        for (_, served) in &released {
            self.release_served(*served);
        }
        released.last().map(|(id, _)| *id)
    }

    /// Nothing more is popped for this node. It may miss the releases, so it is owed a fence.
    pub(crate) fn dismiss_pops_of(&mut self, node: NodeId) {
        if let Some(highest) = self.release_pops_of(node, u64::MAX) {
            self.waiters.served.dismissed.insert(node, highest + 1);
        }
    }

    pub(super) fn dismiss_silent_nodes(&mut self) {
        let is_silent = |node| !self.raft.was_heard_lately(node) || !self.peers.contains(node);
        let served = &self.waiters.served;
        let mut silent = Vec::new();
        let mut from = Some(0);
        while let Some(node) = from.and_then(|from| served.node_from(from)) {
            silent.extend(
                Some(node).filter(|it| is_silent(*it) || served.dismissed.contains_key(it)),
            );
            from = node.checked_add(1);
        }
        for node in silent {
            self.dismiss_pops_of(node);
            let is_its =
                |(pop, _): &(ServedPop, _)| peer_key(pop.origin).is_some_and(|it| it.0 == node);
            if !self.waiters.served.in_flight.values().any(is_its) && self.return_pops_of(node) {
                self.fence_dismissed(node);
            }
        }
    }

    /// The newest goes back first, so the key has its old order. Returns whether all are proposed.
    pub fn return_pops_of(&mut self, node: NodeId) -> bool {
        let all = (node, 0)..=(node, Index::MAX);
        while let Some((&key, pop)) = self.waiters.served.unreceived.range(all.clone()).next_back()
        {
            let is_held = self.machine.queues().deliveries().is_open(key.1);
            if let Some((_, id)) = peer_key(pop.origin).filter(|_| is_held) {
                let undo =
                    QueuesChange::SettleDeliveries { sent: Vec::new(), returned: vec![key.1] };
                let command = &undo.to_bytes();
                let entry = Envelope { node, id, reply: &[], command }.seal(0);
                let bytes = entry.len();
                let Ok(position) = self.raft.propose(Payload::Command(entry)) else { return false };
                self.note_entry(position.index, bytes);
                if Command::may_set_times(command) {
                    self.note_times(position.index, self.now_ms(), 0);
                }
            }
            self.waiters.served.unreceived.remove(&key);
        }
        true
    }

    fn fence_dismissed(&mut self, node: NodeId) {
        let Some(&id) = self.waiters.served.dismissed.get(&node) else { return };
        let (term, before) = (TermTag::of(self.raft.term()), self.raft.log().last());
        let is_fenced = !self.may_append_for(node, id, term);
        self.append_fence(node, id, term);
        if is_fenced || self.raft.log().last() != before {
            self.waiters.served.dismissed.remove(&node);
        }
    }
}
