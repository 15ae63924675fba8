//! Requests of clients that the node has not answered yet.

use super::context::Context;
use super::etcd::CallId;
use super::text_client::TextClient;
use crate::kv::{Command, Request};
use crate::net::ConnId;
use crate::node::{self, Node, RequestKind, Routing, Ticket};
use crate::protocol::text;
use crate::server::admission::memory::Total;
use slab::Slab;
use std::time::Instant;

/// A write whose work is more than this pays for its work, others for their bytes alone.
const HEAVY_WORK: u64 = 64 * 1024;
/// What an answer takes besides a value.
const ANSWER_BYTES: usize = 64;

/// A request, and who waits for its answer.
#[derive(Debug, Clone, Copy)]
pub struct Asked {
    pub conn: ConnId,
    pub reply: ReplyTo,
    pub is_write: bool,
    /// The client wants no reply.
    pub is_silent: bool,
    /// When it arrived.
    pub arrived: Instant,
    answer_bytes: usize,
    request_bytes: usize,
}

/// The place of the answer on its connection.
#[derive(Debug, Clone, Copy)]
pub enum ReplyTo {
    /// The id of a binary request.
    Request(u64),
    /// The slot of a text command, and the form of its reply.
    Slot(u64, text::Reply),
    /// The call of a client of etcd, and what its answer is about.
    Call(CallId, u64),
    /// Nobody: the node removes the key of a Lock or Campaign call that has ended.
    Withdrawal(usize),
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
    /// Expected bytes of all answers.
    pub awaited_bytes: usize,
    /// The same with the requests.
    under_way: Total,
    /// Work of all commands that cost more than their bytes. It only grows.
    pub work: u64,
}

impl Requests {
    pub fn new(under_way: &Total) -> Self {
        Requests { asked: Slab::new(), awaited_bytes: 0, under_way: under_way.clone(), work: 0 }
    }

    pub fn len(&self) -> usize {
        self.asked.len()
    }

    /// Tickets of all requests, and whether each is a write.
    pub fn tickets(&self) -> Vec<(Ticket, bool)> {
        self.asked.iter().map(|(ticket, asked)| (ticket as Ticket, asked.is_write)).collect()
    }

    /// Passes a request on to the node. Returns the bytes that it has under way.
    #[inline]
    pub fn ask(
        &mut self,
        node: &mut Node,
        (conn, reply): (ConnId, ReplyTo),
        request: Request,
        routing: Routing,
        (arrived, is_silent): (Instant, bool),
    ) -> usize {
        let request_bytes = node::request_bytes(&request);
        self.work += heavy_work(&request, node);
        let is_write = request.is_write();
        let asked =
            Asked { conn, reply, is_write, is_silent, arrived, answer_bytes: 0, request_bytes };
        let ticket = self.asked.insert(asked);
        let answer_bytes = ANSWER_BYTES + node.request(ticket as Ticket, request, routing);
        self.asked[ticket].answer_bytes = answer_bytes;
        self.awaited_bytes += answer_bytes;
        self.under_way.set(self.under_way.get() + request_bytes + answer_bytes);
        request_bytes + answer_bytes
    }

    /// The node has answered.
    pub fn take(&mut self, ticket: Ticket) -> Asked {
        let asked = self.asked.remove(usize::try_from(ticket).expect("tickets are slab keys"));
        self.awaited_bytes -= asked.answer_bytes;
        self.under_way.set(self.under_way.get() - asked.bytes());
        asked
    }
}

/// The work of a write, if it is much more than its bytes tell. It depends on the present state of
/// this node.
fn heavy_work(request: &Request, node: &Node) -> u64 {
    let Request::Write { command } = request else { return 0 };
    if !Command::may_be_heavy(command) {
        return 0;
    }
    let Ok(command) = Command::decode(command) else { return 0 };
    let work = command.needs(node.machine().store()).work;
    if work > HEAVY_WORK { work } else { 0 }
}

impl Context<'_> {
    /// Passes a request of a text client on to the node, after its earlier ones.
    pub fn ask_for(
        &mut self,
        client: &mut TextClient,
        reply: ReplyTo,
        kind: RequestKind,
        request: Request,
    ) {
        let led_term = self.node.term_in_charge();
        let routing = client.sequence.routing(client.info.id);
        client.awaited_bytes += self.ask(reply, request, routing);
        let last_index = self.node.raft().log().last().index;
        client.sequence.asked(kind, led_term, last_index);
    }

    /// Passes a request on to the node. Returns the bytes that it has under way.
    #[inline]
    pub fn ask(&mut self, reply: ReplyTo, request: Request, routing: Routing) -> usize {
        let (place, origin) = ((self.conn, reply), (self.now, self.is_silent));
        self.shared.requests.ask(self.node, place, request, routing, origin)
    }
}
