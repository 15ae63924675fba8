//! Requests of clients that the node has not answered yet.

use super::context::Context;
use super::etcd::CallId;
use super::redis::blocking::WaiterId;
use super::redis::slots::SlotId;
use super::users::Login;
use super::users::leases::DeferredRequest;
use crate::admission::Admission;
use crate::admission::in_flight::{InFlight, Lane};
use crate::admission::memory::Charge;
use raftkv_kv::{Request, UsedKey};
use raftkv_net::ConnId;
use raftkv_node::{
    Node, RequestKind, Routing, SCRIPT_STATE_BYTES, Sequence, Submission, Ticket, overloaded,
    write_bytes,
};
use raftkv_protocol::redis::{self, Flag};
use slab::Slab;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Instant;

/// A write whose work is more than this pays for its work, others for their bytes alone.
const HEAVY_WORK: u64 = 64 * 1024;
/// What an answer takes besides a value.
const ANSWER_BYTES: usize = 64;
/// What a node keeps for a request besides its bytes, rounded up: its ticket, its slots and its entry.
const REQUEST_STATE_BYTES: u16 = 1024;

const PAUSED: &str = "an operator has paused all writes (CLIENT PAUSE)";

/// Who waits for the answer to a request. A command that takes several requests has the same for each.
#[derive(Debug, Clone, Copy)]
pub struct Recipient {
    pub conn: ConnId,
    pub reply: ReplyTo,
    /// When the command arrived.
    pub arrived: Instant,
    /// The client wants no reply.
    pub is_silent: bool,
    /// The Redis command that the request belongs to, unless that is a blocking one.
    pub(crate) command: Option<&'static redis::Row>,
}

impl Recipient {
    pub fn new(conn: ConnId, reply: ReplyTo, arrived: Instant) -> Self {
        Recipient { conn, reply, arrived, is_silent: false, command: None }
    }
}

/// A request that the node has not answered.
#[derive(Debug, Clone, Copy)]
pub struct Asked {
    pub recipient: Recipient,
    pub is_write: bool,
    answer_bytes: usize,
    request_bytes: usize,
    state_bytes: u16,
    lane: Lane,
}

/// The place of the answer on its connection.
#[derive(Debug, Clone, Copy)]
pub enum ReplyTo {
    /// The id of a binary request.
    Request(u64),
    /// The slot of a Redis command, which says what becomes of the answer.
    Slot(SlotId),
    /// The call of a client of etcd, and what its answer is about.
    Call(CallId, u64),
    /// Nobody: the node removes the key of a Lock or Campaign call that has ended.
    Withdrawal(usize),
    /// Nobody: the node sets the password of `--requirepass`.
    RequiredPassword,
    /// Nobody: the connection waits until this node has the newest users.
    UserBarrier,
    /// A blocking command.
    Waiter(WaiterId),
    /// A blocking command while it waits in the node. Its answer matters even if its connection has
    /// ended.
    Parked(WaiterId),
    /// Nobody: the node puts back what it has popped for a client that has left.
    ReturnedPop,
    /// The blocking commands whose replies wait for this entry.
    Claims,
}

impl Asked {
    /// The request with its expected answer.
    pub fn bytes(&self) -> usize {
        self.request_bytes + self.answer_bytes
    }
}

#[derive(Debug)]
pub struct Requests {
    /// By ticket.
    asked: Slab<Asked>,
    /// The requests among them that the node does not have yet.
    deferred: BTreeMap<Ticket, DeferredRequest>,
    /// Expected bytes of all answers.
    pub awaited_bytes: usize,
    in_flight: Rc<InFlight>,
    /// See [`Admission::request_state`].
    state: Charge,
    /// Work of all commands that cost more than their bytes. It only grows.
    pub work: u64,
    /// The end of `CLIENT PAUSE`. Redis clients wait until then, and the writes of others are refused:
    /// a connection of etcd's API carries other calls too, which must go on.
    pub paused_until: Option<Instant>,
}

impl Requests {
    pub fn new(admission: &Admission) -> Self {
        let (asked, deferred) = (Slab::new(), BTreeMap::new());
        let (in_flight, state) =
            (admission.in_flight.clone(), Charge::new(&admission.request_state));
        Requests {
            asked,
            deferred,
            awaited_bytes: 0,
            in_flight,
            state,
            work: 0,
            paused_until: None,
        }
    }

    pub fn len(&self) -> usize {
        self.asked.len()
    }

    /// How many of them are writes.
    pub fn writes(&self) -> usize {
        self.writers().filter(|(_, it)| !matches!(it.reply, ReplyTo::Parked(_))).count()
    }

    /// Whether a command that had arrived at that time may still write. Some begin with a read.
    pub fn has_writes_of(&self, time: Instant) -> bool {
        self.asked.iter().any(|(_, Asked { recipient, is_write, .. })| {
            recipient.arrived <= time
                && (*is_write || recipient.command.is_some_and(|row| row.has(Flag::Write)))
        })
    }

    /// Whether `CLIENT PAUSE` holds this request of a blocked client.
    pub fn holds_waiter(&self, request: &Request, now: Instant) -> bool {
        self.paused_until.is_some_and(|until| now < until) && request.is_write()
    }

    #[inline]
    fn is_paused(&self, recipient: &Recipient) -> bool {
        self.paused_until.is_some_and(|until| recipient.arrived < until)
            && matches!(recipient.reply, ReplyTo::Request(_) | ReplyTo::Call(..))
    }

    /// Who waits for each write.
    pub fn writers(&self) -> impl Iterator<Item = (Ticket, Recipient)> {
        let writes = self.asked.iter().filter(|(_, asked)| asked.is_write);
        writes.map(|(ticket, asked)| (ticket as Ticket, asked.recipient))
    }

    pub fn get(&self, ticket: Ticket) -> Asked {
        self.asked[ticket as usize]
    }

    /// `None`: the ticket is not that of a client's request.
    #[inline]
    pub fn find(&self, ticket: Ticket) -> Option<&Asked> {
        self.asked.get(usize::try_from(ticket).ok()?)
    }

    /// Tickets of all requests, and whether each is a write.
    pub fn tickets(&self) -> Vec<(Ticket, bool)> {
        self.asked.iter().map(|(ticket, asked)| (ticket as Ticket, asked.is_write)).collect()
    }

    /// Passes a request on to the node. Returns the bytes that it has in flight. Its command and its
    /// keys were checked before. The leases that it uses are checked here, for all protocols.
    #[inline]
    pub fn submit(
        &mut self,
        node: &mut Node,
        login: &mut Login,
        recipient: Recipient,
        request: impl Into<Submission>,
        routing: Routing,
    ) -> usize {
        let submission: Submission = request.into();
        let (request_bytes, is_write) = (submission.bytes(), submission.is_write());
        let checked_work = node.checked_work();
        if node.is_eviction_on()
            && !is_write
            && let Some(read) = submission.request()
        {
            touch_keys(node, recipient.reply, read);
        }
        let state_bytes = match submission {
            Submission::Store(_) => REQUEST_STATE_BYTES,
            Submission::Script(_) => SCRIPT_STATE_BYTES,
        };
        self.state.add(state_bytes.into());
        let ticket = self.asked.insert(Asked {
            recipient,
            is_write,
            answer_bytes: 0,
            request_bytes,
            state_bytes,
            lane: Lane::InTurn,
        });
        let answer_bytes = ANSWER_BYTES
            + match submission {
                Submission::Store(Request::Write { .. }) if self.is_paused(&recipient) => {
                    node.refuse_request(ticket as Ticket, overloaded(PAUSED.to_owned()));
                    0
                }
                Submission::Store(request) if login.must_defer(&request, node, &mut self.work) => {
                    self.defer(node, ticket as Ticket, login.clone(), request, routing)
                }
                _ => node.request_as(login.authority(node), ticket as Ticket, submission, routing),
            };
        let work = node.checked_work().wrapping_sub(checked_work);
        self.work += if work > HEAVY_WORK { work } else { 0 };
        let asked = &mut self.asked[ticket];
        asked.answer_bytes = answer_bytes;
        asked.lane = self.in_flight.add(request_bytes + answer_bytes);
        self.awaited_bytes += answer_bytes;
        request_bytes + answer_bytes
    }

    /// A ticket for a write of a run, which the caller gives to the node itself. Also returns the bytes
    /// that it has in flight.
    #[inline]
    pub fn enter_write(
        &mut self,
        recipient: Recipient,
        command_bytes: usize,
        answer_bytes: usize,
    ) -> (Ticket, usize) {
        let (request_bytes, answer_bytes) =
            (write_bytes(command_bytes), ANSWER_BYTES + answer_bytes);
        let (state_bytes, lane) =
            (REQUEST_STATE_BYTES, self.in_flight.add(request_bytes + answer_bytes));
        self.state.add(state_bytes.into());
        self.awaited_bytes += answer_bytes;
        let asked =
            Asked { recipient, is_write: true, answer_bytes, request_bytes, state_bytes, lane };
        (self.asked.insert(asked) as Ticket, asked.bytes())
    }

    /// A ticket for a request that the caller gives to the node itself. It does not count as in flight.
    pub fn enter(&mut self, recipient: Recipient, request: &Request) -> Ticket {
        let is_write = request.is_write();
        self.asked.insert(Asked {
            recipient,
            is_write,
            answer_bytes: 0,
            request_bytes: 0,
            state_bytes: 0,
            lane: Lane::InTurn,
        }) as Ticket
    }

    /// Returns the expected length of the answer, in bytes.
    fn defer(
        &mut self,
        node: &mut Node,
        ticket: Ticket,
        mut login: Login,
        request: Request,
        routing: Routing,
    ) -> usize {
        let answer_bytes = node.expected_answer_bytes(&request);
        let authority = login.authority(node);
        self.deferred.insert(ticket, DeferredRequest { request, routing, login, authority });
        node.request(ticket, Request::barrier(), routing);
        answer_bytes
    }

    /// The request with this ticket, if it was deferred. It stays unanswered.
    #[inline]
    pub fn take_deferred(&mut self, ticket: Ticket) -> Option<(Recipient, DeferredRequest)> {
        let deferred = self.deferred.remove(&ticket)?;
        Some((self.asked[ticket as usize].recipient, deferred))
    }

    /// The node has answered.
    #[inline]
    pub fn take(&mut self, ticket: Ticket) -> Asked {
        let asked = self.asked.remove(usize::try_from(ticket).expect("tickets are slab keys"));
        self.awaited_bytes -= asked.answer_bytes;
        self.in_flight.remove(asked.lane, asked.bytes());
        self.state.take(asked.state_bytes.into());
        asked
    }
}

/// Tells eviction which keys a binary or an etcd client reads. Redis's commands name their keys earlier.
#[inline(never)]
fn touch_keys(node: &mut Node, reply: ReplyTo, read: &Request) {
    if matches!(reply, ReplyTo::Request(_) | ReplyTo::Call(..)) {
        read.visit_keys(&mut |key| {
            if let UsedKey::Named(key) = key {
                node.touch(0, key);
            }
        });
    }
}

impl Context<'_> {
    /// The present command of this connection, as the recipient of an answer.
    #[inline]
    pub fn recipient(&self, reply: ReplyTo) -> Recipient {
        Recipient { is_silent: self.is_silent, ..Recipient::new(self.conn, reply, self.now) }
    }

    /// As [`Requests::submit`], and notes the request in the sequence of its connection.
    #[inline]
    pub fn submit_in(
        &mut self,
        sequence: &mut Sequence,
        kind: RequestKind,
        login: &mut Login,
        recipient: Recipient,
        request: Submission,
        routing: Routing,
    ) -> usize {
        let requests = &mut self.shared.requests;
        let (led_term, client) = match (recipient.reply, routing) {
            (ReplyTo::Slot(_), Routing::Forward { client, .. }) => {
                (self.node.prepare_order(sequence, kind, client), client)
            }
            _ => (self.node.term_in_charge(), 0),
        };
        let deferred = requests.deferred.len();
        let bytes = requests.submit(self.node, login, recipient, request, routing);
        let last_index = self.node.last_write_of(client);
        match requests.deferred.len() > deferred {
            // Later requests must not overtake it.
            true => sequence.asked(RequestKind::Alone, None, last_index),
            false => sequence.asked(kind, led_term, last_index),
        }
        bytes
    }
}
