//! Clients that wait in `BLPOP`, `XREAD BLOCK` and their relatives, once they have found nothing.
//!
//! As in Redis, a waiter is served before the command that follows a push. Waiting costs no log entry.
//!
//! - `XREAD` changes nothing, so its own node executes it directly after the entry that has added to its
//!   stream.
//! - A pop is *registered* with the leader (`registered.rs`), which proposes it directly behind the push
//!   (`serving.rs`). Both share one commit, and the oldest waiter of all nodes comes first.
//! - Without a leader, a pop stays here. It is released when its key has elements.
//!
//! Each wait ends with one answer: the reply to its command, a failure, or a *release*. A release is a
//! null reply, with the index of a state that the caller looks at before it lets the client wait again.

mod deliveries;
mod registered;
mod serving;
mod wait_queues;

pub use wait_queues::WaitQueues;

use crate::{Node, Origin, Routing, Ticket};
use raftkv_kv::redis::waiting::{Awaited, NULL_REPLY, Supply};
use raftkv_kv::{Answer, Envelope, Executed, Outcome, QueuesChange, Request};
use raftkv_raft::{Index, Payload, Term};
use registered::Registrations;
use serving::ServedPops;
use std::collections::BTreeMap;
use std::rc::Rc;
use wait_queues::WaitQueue;

/// The work of waking waiters in one turn. Each queue and each key of a waiter is one step.
const WAKING_STEPS_PER_TURN: usize = 16 * 1024;
/// What a waiter costs besides its keys.
const WAITER_STEPS: usize = 7;

/// The caller chooses it. The oldest waiter has the lowest.
pub type WaiterId = u64;

/// A blocking command that has found nothing.
#[derive(Debug)]
pub struct ParkedCommand {
    pub awaited: Rc<Awaited>,
    /// The command as it is executed without waiting.
    pub request: Request,
    pub routing: Routing,
    /// What has allowed it (`node/users.rs`).
    pub users: raftkv_raft::Index,
    /// For how long its client has waited already. So it keeps its place after a release.
    pub waited_ms: u64,
}

#[derive(Debug)]
struct OwnWaiter {
    origin: Origin,
    command: ParkedCommand,
    place: Place,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Place {
    /// Only this node knows of it.
    Here,
    /// This node leads, and serves it under this id.
    Served(u64),
    /// Another node leads, and knows it by this id.
    Registered(u64),
}

#[derive(Debug, Default)]
pub(crate) struct Waiters {
    /// The waiters of this node's clients.
    own: BTreeMap<WaiterId, OwnWaiter>,
    queues: WaitQueues,
    /// How many of them are pops that only this node knows of.
    local_pops: usize,
    registrations: Registrations,
    /// At the leader: the pops of all nodes.
    served: ServedPops,
    /// What waking has cost in this turn, and the expected bytes of the replies to readers.
    steps: usize,
    reply_bytes: usize,
    /// Entries were applied whose events are unknown.
    has_missed_events: bool,
}

impl Waiters {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.own.is_empty() && self.served.is_empty()
    }

    fn has_steps(&self) -> bool {
        self.steps < WAKING_STEPS_PER_TURN
    }

    fn remove(&mut self, id: WaiterId) -> Option<OwnWaiter> {
        let waiter = self.own.remove(&id)?;
        self.queues.unpark(id, &waiter.command.awaited, None);
        if waiter.place == Place::Here && waiter.command.request.is_write() {
            self.local_pops -= 1;
        }
        Some(waiter)
    }

    /// Anything may have happened to the keys.
    pub fn miss_events(&mut self) {
        self.has_missed_events = !self.is_empty();
    }
}

/// The side of the caller.
impl Node {
    /// Whether entries must have their events kept ([`Node::take_events`]).
    #[inline]
    pub fn has_waiters(&self) -> bool {
        !self.waiters.is_empty()
    }

    /// What this node's clients wait for.
    pub fn wait_queues(&self) -> &WaitQueues {
        &self.waiters.queues
    }

    /// Whether the leader serves the pops that are parked now.
    pub fn registers_pops(&self) -> bool {
        self.present_leader().is_some()
    }

    /// The client waits until the answer with this ticket comes. This node must have applied the state
    /// in which the command has found nothing. Returns whether another node will pop for it.
    pub fn park(&mut self, id: WaiterId, ticket: Ticket, command: ParkedCommand) -> bool {
        let origin = Origin::Client { ticket, users: command.users, arrival: self.next_id() };
        let is_pop = command.request.is_write();
        let place = match self.present_leader().filter(|_| is_pop) {
            None => Place::Here,
            Some(leader) if leader.node == self.raft.id() => {
                Place::Served(self.serve_own(id, origin, &command))
            }
            Some(leader) => Place::Registered(self.register(id, origin, &command, leader)),
        };
        self.waiters.local_pops += usize::from(is_pop && place == Place::Here);
        self.waiters.queues.park(id, &command.awaited, None);
        if place == Place::Here {
            self.waiters.queues.list_supplied(&command.awaited, &self.machine);
        }
        self.waiters.own.insert(id, OwnWaiter { origin, command, place });
        matches!(place, Place::Registered(_))
    }

    /// Ends a wait. Its answer is a release, unless the command has been executed already. Returns
    /// whether that answer comes even without a leader.
    pub fn withdraw(&mut self, id: WaiterId) -> bool {
        match self.waiters.own.get(&id).map(|waiter| waiter.place) {
            Some(Place::Here) => self.release_own(id),
            Some(Place::Served(served)) => self.release_served(served),
            Some(Place::Registered(registration)) => {
                self.withdraw_registration(registration);
                return false;
            }
            None => {}
        }
        true
    }
}

/// The side of the turn.
impl Node {
    fn release_answer(&self) -> Answer {
        self.replied(NULL_REPLY.to_vec(), self.machine.applied())
    }

    fn release_own(&mut self, id: WaiterId) {
        if let Some(waiter) = self.waiters.remove(id) {
            self.answer(waiter.origin, self.release_answer());
        }
    }

    /// A pop that was proposed behind a write may meet a key of another type. Its client goes on waiting
    /// then, as in Redis.
    fn as_waiter_sees(&self, awaited: &Awaited, mut executed: Executed) -> Executed {
        let is_error = executed.outcome.as_reply().is_some_and(|reply| reply.starts_with(b"-"));
        if is_error && awaited.supply(self.machine.store()).is_none() {
            executed.outcome = Outcome::reply(NULL_REPLY.to_vec());
        }
        executed
    }

    /// An entry has just been applied, and is not answered yet.
    pub(crate) fn note_entry_for_waiters(
        &mut self,
        (index, term): (Index, Term),
        payload: &Payload,
        executed: Option<&Executed>,
    ) {
        self.trace_registrations(term, payload, executed);
        self.end_served_pop(index, executed);
        let returned = QueuesChange::returned_deliveries(Envelope::command_in(payload));
        if !returned.is_empty() {
            self.release_returned_registrations(&returned);
            self.release_returned_pops(&returned);
        }
        let Waiters { queues, served, has_missed_events, .. } = &mut self.waiters;
        *has_missed_events |= !self.machine.store().visit_events_of(index, |event| {
            queues.note_event(event);
            served.queues.note_event(event);
        });
        self.serve_readers();
    }

    #[inline]
    pub(crate) fn has_waiters_to_wake(&self) -> bool {
        !self.waiters.is_empty()
            && (self.waiters.has_missed_events
                || self.waiters.queues.has_listed()
                || self.has_pops_to_serve())
    }

    /// Once per turn, after the entries are applied. Each queue compares the present state with its
    /// waiters, so no wake-up is lost.
    pub(crate) fn wake_waiters(&mut self) {
        if std::mem::take(&mut self.waiters.has_missed_events) {
            self.waiters.queues.list_all();
            self.waiters.served.queues.list_all();
        }
        self.answer_received_pops();
        if !self.machine.is_applying() {
            self.serve_readers();
            self.release_local_pops();
            self.serve_listed_pops();
        }
        self.waiters.steps = 0;
        self.waiters.reply_bytes = 0;
    }

    pub(crate) fn tick_waiters(&mut self) {
        if self.waiters.is_empty() {
            return;
        }
        // A pop that was released may have left its element, because its client has gone.
        if self.now_ticks.is_multiple_of(self.config.raft.election_ticks_min.into()) {
            self.waiters.queues.list_postponed();
        }
        self.dismiss_silent_nodes();
        if self.raft.is_removed() {
            self.release_registrations();
        }
    }

    fn serve_readers(&mut self) {
        while self.waiters.has_steps()
            && let Some(queue) = self.waiters.queues.next_listed_stream()
        {
            self.waiters.steps += 1;
            let Supply::Entries(last) = queue.supply(self.machine.store()) else { continue };
            while let Some((id, _)) = self.waiters.queues.first(&queue).filter(|it| it.1 < last) {
                if !self.waiters.has_steps() {
                    return self.waiters.queues.list(queue);
                }
                self.serve_reader(id);
            }
        }
    }

    fn serve_reader(&mut self, id: WaiterId) {
        let OwnWaiter { origin, command, .. } = self.waiters.remove(id).expect("it is in a queue");
        self.waiters.steps += WAITER_STEPS + command.awaited.keys.len();
        self.waiters.reply_bytes += self.answer_bytes(&command.request);
        if !self.is_allowed_still(origin, &command.request) {
            return self.answer(origin, Answer::Failed(self.refusal_by_users(origin)));
        }
        // The caller repeats it as an ordinary read, which waits until there is memory.
        if self.waiters.reply_bytes > self.free_memory_bytes() / 16 {
            return self.answer(origin, self.release_answer());
        }
        let read_id = self.next_id();
        let found = self.carry_out_read(origin, &command.request, read_id);
        self.answer_read(read_id, origin, found.expect("a command is read at once"));
    }

    fn release_local_pops(&mut self) {
        while self.waiters.has_steps()
            && let Some(queue) = self.waiters.queues.next_listed()
        {
            self.waiters.steps += 1;
            if self.waiters.local_pops > 0 {
                self.release_for(queue);
            }
        }
    }

    fn release_for(&mut self, queue: WaitQueue) {
        let waiters = match queue.supply(self.machine.store()) {
            Supply::Elements(0) | Supply::Entries(_) => return,
            Supply::Elements(elements) => elements,
            Supply::Error => usize::MAX,
        };
        let Waiters { own, queues, .. } = &self.waiters;
        let local = queues.all_in(&queue).filter(|id| own[id].place == Place::Here);
        for id in local.take(waiters).collect::<Vec<_>>() {
            if !self.waiters.has_steps() {
                return self.waiters.queues.list(queue);
            }
            self.waiters.steps += WAITER_STEPS + self.waiters.own[&id].command.awaited.keys.len();
            self.release_own(id);
        }
        self.waiters.queues.postpone(queue);
    }

    /// This node has dropped its state.
    pub(crate) fn give_up_waiters(&mut self) {
        self.stop_serving_pops();
        self.lose_registrations();
        self.resolve_registrations(|_, _| true);
        while let Some(&id) = self.waiters.own.keys().next() {
            self.release_own(id);
        }
    }
}
