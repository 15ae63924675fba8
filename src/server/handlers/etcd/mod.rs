//! Clients of etcd: calls over gRPC, or as JSON over HTTP/1 ([`wire`]).
//!
//! A call brings a message, or several. Each becomes a request to the node ([`requests`]), or is
//! answered at once. Calls do not wait for each other. [`watches`] last as long as their call.
//!
//! Messages stay the bytes that they were: the store understands them, and so does every other member.

mod answers;
mod auth;
pub mod call_metrics;
mod deferred;
mod gateway;
mod grpc;
pub mod hashes;
mod health;
mod leaderless;
mod locks;
mod long_answers;
mod maintenance;
mod parked;
mod pending;
mod pieces;
mod pings;
mod requests;
pub mod snapshots;
mod state;
mod sync_gate;
mod timers;
mod uploads;
mod watch_calls;
mod watch_feed;
mod watch_queue;
mod watch_ranges;
mod watch_response;
mod watch_scan;
#[cfg(test)]
mod watch_tests;
pub mod watches;
mod wire;
mod withdrawals;

use super::context::Context;
use super::users::Login;
use crate::admission::memory::{Charge, Total};
use crate::admission::{Owed, Pause, Step};
use call_metrics::CallMeter;
use gateway::OpenBody;
use health::HealthCalls;
use maintenance::MemberUrls;
use parked::ParkedRequest;
use pending::PendingCall;
use raftkv_host as host;
use raftkv_kv::{Request, User, Users};
use raftkv_net::{ConnId, Net};
use raftkv_node::{Node, request_bytes};
use raftkv_protocol::acl::{self, Credentials};
use raftkv_protocol::etcd::{Method, Responder, RpcStatus, timeout};
use raftkv_protocol::http2::StreamId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::net::SocketAddr;
use std::time::Instant;
use sync_gate::GatedOutput;
use uploads::Uploads;
use watches::Watches;
use wire::{AnswerPlace, CallWire};

pub use leaderless::{ELECTIONS_WITHOUT_LEADER, Leaderless};
pub use long_answers::LongAnswers;
pub use maintenance::{ETCD_CLUSTER_VERSION, ETCD_VERSION};
pub use pings::Pings;
pub use state::{EtcdCalls, EtcdState};
pub use timers::CallTimers;
pub use withdrawals::Withdrawals;

/// The stream of HTTP/2. HTTP/1 has one call at a time.
pub type CallId = StreamId;

/// What a call takes besides its bytes, with its places in the maps of its connection.
const CALL_BYTES: usize = size_of::<EtcdCall>() + 128;
/// A call that outlives its message may keep this many copies of it: the name of a lock, for example, is
/// also in its key and in the range that it watches.
const MESSAGE_COPIES: usize = 4;

/// How far answers fill the outbox of a connection, if it may have as much.
const OUTBOX_BYTES: usize = 256 * 1024;

pub struct EtcdClient {
    wire: CallWire,
    output: GatedOutput,
    /// Boxed, as most clients have one at a time, and the map makes room for several.
    calls: BTreeMap<CallId, Box<EtcdCall>>,
    health: HealthCalls,
    /// Requests that wait until it has read more, with their calls.
    deferred: VecDeque<(CallId, Request)>,
    parked: Vec<ParkedRequest>,
    /// As the connection says. A call may have a token of another user.
    login: Login,
    /// One of its requests has had a valid token or password.
    has_logged_in: bool,
    /// Requests without an answer, and their bytes with those of the expected answers.
    owed: Owed,
    uploads: Uploads,
    /// Over HTTP/1, while a request has not ended.
    body: Option<OpenBody>,
    /// Over HTTP/1, the newest call. Each has its own id, because queues may still name one that has
    /// timed out.
    json_call: CallId,
    /// Of the calls that have one.
    deadlines: BTreeSet<(Instant, CallId)>,
    /// When [`CallTimers`] looks at this connection next.
    timer: Option<Instant>,
    /// When HTTP/2 was last told that time has passed.
    clock: Instant,
    /// Calls that fetch a snapshot or a hash ([`outlives_request`]).
    snapshot_calls: usize,
    /// The sum of `kept_bytes` of all calls.
    calls_bytes: usize,
    /// The memory of its long answers.
    long_bytes: Total,
    /// All memory of this connection but its answers.
    kept: Charge,
    /// Answers that wait for the client's windows.
    held: Charge,
    /// Tells it apart from other clients that have requests forwarded.
    number: u64,
    /// It closes once its answers are out.
    is_leaving: bool,
    urls: MemberUrls,
    remote: SocketAddr,
}

struct EtcdCall {
    method: Method,
    meter: CallMeter,
    /// The memory that it is charged for.
    kept_bytes: usize,
    /// Its client has named a compression, so a message may say that it is compressed.
    has_encoding: bool,
    /// The user of its token.
    login: Option<Login>,
    /// It ends if this node loses its leader.
    needs_leader: bool,
    /// When its client stops waiting, if it has said so.
    deadline: Option<Instant>,
    /// A message has come.
    is_heard: bool,
    /// Requests that the node has not answered.
    asked: usize,
    /// The client sends no more messages.
    is_said: bool,
    /// A message of the answer is out.
    has_begun: bool,
    /// The id of its next watch.
    next_watch: i64,
    pending: PendingCall,
    /// The message that is being sent in pieces, if it is sent as JSON.
    json_pieces: Option<Box<pieces::JsonPieces>>,
}

/// What the headers of a call say, in either protocol.
struct CallOptions<'a> {
    token: Option<&'a str>,
    credentials: Option<&'a Credentials>,
    /// The value of `grpc-timeout`.
    timeout: Option<&'a str>,
    needs_leader: bool,
}

impl fmt::Debug for EtcdClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EtcdClient").field("owed", &self.owed).finish_non_exhaustive()
    }
}

/// What becomes of a message.
enum Dispatched {
    /// The node, or something that happens later, answers.
    Waits,
    Answered(Vec<u8>),
}

type DispatchResult = Result<Dispatched, RpcStatus>;

impl EtcdClient {
    /// Over HTTP/2, long answers do not keep other requests waiting ([`deferred`]).
    pub fn owed(&self) -> Owed {
        match self.wire {
            CallWire::Grpc(_) => Owed { bytes: 0, ..self.owed },
            CallWire::Json(_) => Owed { bytes: self.owed.bytes + self.wire.unsent(), ..self.owed },
        }
    }

    /// Over HTTP/1, the next request waits for the answer to the one before. In both protocols, a long
    /// message may have to wait for memory.
    pub fn is_blocked(&self) -> bool {
        let is_between_requests = matches!(self.wire, CallWire::Json(_)) && self.body.is_none();
        let is_answered =
            self.calls.is_empty() && self.owed.answers == 0 && self.wire.unsent() == 0;
        !self.has_parked()
            && ((is_between_requests && !is_answered) || self.uploads.blocks_reading())
    }

    /// Whether a request over HTTP/1 has not ended, and is no stream that may stay open.
    pub fn awaits_body(&self) -> bool {
        self.body.is_some() && self.calls.values().all(|call| !call.method.hears_many())
    }

    pub fn has_call(&self, id: CallId) -> bool {
        self.calls.contains_key(&id)
    }

    /// Whether it waits for nothing.
    pub fn is_idle(&self) -> bool {
        self.calls.is_empty() && self.health.is_empty() && !self.has_parked()
    }

    /// Whether its users may still see what its watches tell.
    pub fn may_go_on(&self, conn: ConnId, watches: &Watches, users: &Users) -> bool {
        watches.of(conn).all(|(call, keys)| {
            let named = self.calls.get(&call).and_then(|call| call.login.as_ref());
            let user = named.unwrap_or(&self.login).user(users);
            let check = |user: &User| acl::check_watch(user, keys.start(), keys.end());
            user.is_some_and(|user| acl::check_sets(user, check).is_ok())
        })
    }

    /// Whether the user of a call may ask that, now that some time has passed.
    fn may_still(&self, id: CallId, request: &Request, users: &Users) -> bool {
        let named = self.calls.get(&id).and_then(|call| call.login.as_ref());
        let user = named.unwrap_or(&self.login).user(users);
        let check = |user: &User| acl::admit_request(user, request);
        user.is_some_and(|user| acl::check_sets(user, check).is_ok())
    }

    /// Whether it still gets something after its last byte. Watches end with it.
    pub fn owes_answers(&self) -> bool {
        let streams = self.snapshot_calls > 0 || self.long_bytes.get() > 0;
        self.owed.answers > 0 || self.wire.unsent() > 0 || streams
    }

    /// Whether the connection ends once all answers are out. A watch keeps it open.
    pub fn is_leaving(&self) -> bool {
        self.is_leaving && self.calls.is_empty()
    }

    pub fn held_and_kept_bytes(&self) -> (usize, usize) {
        (self.held.bytes(), self.kept.bytes() + self.long_bytes.get())
    }

    fn recount(&mut self) {
        let wire = match &self.wire {
            CallWire::Grpc(http2) => http2.allocated_bytes(),
            CallWire::Json(_) => 0,
        };
        let calls = self.calls_bytes + self.health.allocated_bytes();
        let own = wire + calls + self.uploads.allocated_bytes();
        let deferred = self.deferred.iter().map(|(_, request)| request_bytes(request));
        let parked: usize = self.parked.iter().map(ParkedRequest::bytes).sum();
        self.kept.set(own + parked + deferred.sum::<usize>());
        self.held.set(self.wire.unsent());
    }

    fn place(&self, id: CallId) -> Option<AnswerPlace> {
        let call = self.calls.get(&id)?;
        Some(AnswerPlace { call: id, method: call.method, is_first: !call.has_begun })
    }

    /// A message for the client. It is the whole answer, unless the method has many.
    fn say(&mut self, id: CallId, message: Vec<u8>, out: &mut Vec<u8>) {
        let Some(place) = self.place(id) else { return };
        if let Some(call) = self.calls.get_mut(&id) {
            call.has_begun = true;
            call.meter.sent(message.len());
        }
        self.output.note_message();
        self.wire.say(place, message, out);
        if !place.method.answers_many() {
            self.end(id, &RpcStatus::OK, out);
        }
    }

    fn end(&mut self, id: CallId, status: &RpcStatus, out: &mut Vec<u8>) {
        let Some(place) = self.place(id) else { return };
        self.wire.end(place, status, out);
        if let Some(call) = self.calls.get_mut(&id) {
            call.meter.finish(status.code);
        }
        self.remove_call(id);
    }

    /// Every call leaves `calls` here.
    fn remove_call(&mut self, id: CallId) {
        let Some(call) = self.calls.remove(&id) else { return };
        self.calls_bytes -= call.kept_bytes;
        // HTTP/1 can only break off a message by closing the connection.
        self.is_leaving |= call.json_pieces.is_some();
        self.snapshot_calls -= usize::from(outlives_request(call.method) && call.is_heard);
        if let Some(deadline) = call.deadline {
            self.deadlines.remove(&(deadline, id));
        }
        self.uploads.take(id);
        self.uploads.release(id);
    }

    /// Ends a call whose client has said all, and has all answers. If a call has one request, the answer
    /// ends it, and that may come much later: a lock waits for others.
    fn end_if_done(&mut self, id: CallId, out: &mut Vec<u8>) {
        if let Some(call) = self.calls.get(&id)
            && call.is_said
            && call.asked == 0
            && (call.method == Method::LeaseKeepAlive || !call.is_heard)
            && self.deferred.iter().all(|(waiting, _)| *waiting != id)
        {
            self.end(id, &RpcStatus::OK, out);
        }
    }

    fn heard(&mut self, id: CallId, heard: DispatchResult, out: &mut Vec<u8>) {
        match heard {
            Ok(Dispatched::Waits) => {}
            Ok(Dispatched::Answered(message)) => self.say(id, message, out),
            Err(status) => self.end(id, &status, out),
        }
    }

    /// Sends what the client has room for.
    fn push(&mut self, conn: ConnId, net: &mut Net, outbox_max: usize) {
        let room = filled_to(outbox_max).saturating_sub(net.outbox_len(conn));
        if let Some(outbox) = net.outbox(conn) {
            self.push_into(outbox, room);
        }
        if self.awaits_reader() || net.outbox_len(conn) >= outbox_max {
            net.tell_when_drained(conn);
        }
        self.recount();
    }

    fn push_into(&mut self, out: &mut Vec<u8>, room: usize) {
        if !self.output.is_waiting() {
            self.wire.push(out, room);
        }
    }

    /// Whether more is sent once the client has read.
    fn awaits_reader(&self) -> bool {
        self.wire.unsent() > 0 && !self.output.is_waiting()
    }
}

/// Whether this node works on the call by itself over several turns, so that a client that has closed
/// its side of the connection is still owed the answer.
fn outlives_request(method: Method) -> bool {
    matches!(method, Method::Snapshot | Method::HashKv)
}

/// How far answers fill an outbox, in bytes. What is there already can no longer take turns.
fn filled_to(outbox_max: usize) -> usize {
    OUTBOX_BYTES.min(outbox_max / 2)
}

/// Whether the next request over HTTP/1 is a call, on a port that has them.
pub fn is_call(context: &Context<'_>) -> bool {
    !context.is_http_only && gateway::is_call(context.unread)
}

impl Context<'_> {
    fn new_etcd_client(&mut self, wire: CallWire) -> EtcdClient {
        self.has_spoken = true;
        let number = self.shared.client_ids.issue();
        EtcdClient {
            wire,
            output: GatedOutput::new(&self.shared.etcd.sync_gate, self.conn),
            calls: BTreeMap::new(),
            health: HealthCalls::default(),
            deferred: VecDeque::new(),
            parked: Vec::new(),
            login: std::mem::take(&mut self.login).for_etcd(),
            has_logged_in: false,
            owed: Owed::default(),
            uploads: Uploads::new(self.admission),
            body: None,
            json_call: 0,
            deadlines: BTreeSet::new(),
            timer: None,
            clock: self.now,
            snapshot_calls: 0,
            calls_bytes: 0,
            long_bytes: Total::default(),
            kept: Charge::new(&self.admission.memory.calls),
            held: Charge::new(&self.admission.backlog.held),
            number,
            is_leaving: false,
            urls: MemberUrls::of(self),
            remote: self.remote,
        }
    }

    pub fn new_grpc_client(&mut self) -> EtcdClient {
        self.new_etcd_client(CallWire::Grpc(Box::default()))
    }

    pub fn new_gateway_client(&mut self) -> EtcdClient {
        self.new_etcd_client(CallWire::json())
    }
}

impl EtcdClient {
    /// Takes in the next frame or request.
    pub fn receive(&mut self, context: &mut Context<'_>) -> Step {
        if self.is_blocked() || context.is_full(self.owed()) {
            return Err(Pause::Stalled);
        }
        let kept_bytes = self.held.bytes() + self.kept.bytes();
        if !self.has_logged_in && context.holds_too_much_for(&self.login, kept_bytes) {
            return Err(Pause::CloseAfterFlush);
        }
        let step = match &self.wire {
            _ if self.has_parked() => {
                self.resume_parked(context);
                Ok(())
            }
            CallWire::Grpc(_) => self.receive_grpc(context),
            CallWire::Json(_) => self.receive_json(context),
        };
        // The frame may have opened a window.
        context.shared.etcd.watches.has_room(context.conn);
        let outbox_max = filled_to(context.admission.unread_bytes_max());
        let room = outbox_max.saturating_sub(context.unsent + context.out.len());
        self.push_into(context.out, room);
        context.shared.etcd.long_answers.wake(context.conn);
        self.recount();
        context.has_more = self.awaits_reader() || context.out.len() >= room;
        match step {
            Ok(()) if self.is_leaving() && !self.owes_answers() => Err(Pause::CloseAfterFlush),
            step => step,
        }
    }

    /// Begins a call. A full budget never refuses one: short calls such as `Status` must go on, and a
    /// connection whose calls take too much memory is closed like any other.
    fn begin_call(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        method: Method,
        options: &CallOptions<'_>,
    ) -> Result<(), RpcStatus> {
        let malformed = || RpcStatus::against_protocol("malformed grpc-timeout");
        let wait = options.timeout.map(|text| timeout(text).ok_or_else(malformed)).transpose()?;
        if options.needs_leader && context.shared.etcd.leaderless.is_long {
            return Err(leaderless::status_without_leader(method, context.node));
        }
        let awaits_changes =
            matches!(method, Method::Watch | Method::Lock | Method::Campaign | Method::Observe);
        if awaits_changes && context.node.service() == raftkv_node::Service::Stalled {
            return Err(if method.answers_many() {
                RpcStatus::CATCHING_UP
            } else {
                RpcStatus::NOT_DONE
            });
        }
        let login = Self::caller(context, options.token, options.credentials)?;
        let caller =
            (method != Method::Authenticate).then(|| login.as_ref().unwrap_or(&self.login));
        if let Some(reason) = context.refusal_of_call(caller) {
            return Err(RpcStatus::forbidden(reason));
        }
        self.has_logged_in |= login.is_some();
        let deadline = wait.and_then(|wait| context.now.checked_add(wait));
        if let Some(deadline) = deadline {
            self.deadlines.insert((deadline, id));
            context.shared.etcd.call_timers.schedule(context.conn, self, context.now);
        }
        self.calls_bytes += CALL_BYTES;
        let call = EtcdCall {
            method,
            meter: context.shared.counts.calls.start(method, context.now),
            kept_bytes: CALL_BYTES,
            has_encoding: false,
            login,
            needs_leader: options.needs_leader,
            deadline,
            is_heard: false,
            asked: 0,
            is_said: false,
            has_begun: false,
            next_watch: 0,
            pending: PendingCall::Answer,
            json_pieces: None,
        };
        self.calls.insert(id, Box::new(call));
        Ok(())
    }

    /// Takes in a whole message of a call, or ends the call because its next message cannot be read.
    fn take_message(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        message: Result<&[u8], RpcStatus>,
    ) {
        self.uploads.release(id);
        let Some(call) = self.calls.get_mut(&id) else { return };
        let method = call.method;
        let heard = match message {
            Err(status) => Err(status),
            // Nobody would receive the answer, so a write is better not done.
            Ok(_) if call.deadline.is_some_and(|deadline| deadline <= host::now()) => {
                Err(RpcStatus::DEADLINE_EXCEEDED)
            }
            Ok(message) => {
                if method.is_about_users()
                    || matches!(method, Method::Lock | Method::Campaign | Method::Observe)
                {
                    call.kept_bytes += MESSAGE_COPIES * message.len();
                    self.calls_bytes += MESSAGE_COPIES * message.len();
                }
                self.snapshot_calls += usize::from(outlives_request(method));
                call.is_heard = true;
                call.meter.received(message.len());
                return self.dispatch_or_park(context, id, message);
            }
        };
        self.finish_message(context, id, heard);
    }

    fn finish_message(&mut self, context: &mut Context<'_>, id: CallId, heard: DispatchResult) {
        if heard.is_err() {
            context.shared.etcd.watches.end_call((context.conn, id));
        }
        self.heard(id, heard, context.out);
    }
}

/// What this node says of itself in each answer.
fn responder(node: &Node) -> Responder {
    let raft = node.raft();
    let cluster_id = raft.membership().cluster_id;
    Responder { cluster_id, member_id: raft.id(), raft_term: raft.term() }
}

impl EtcdCalls<'_> {
    pub(super) fn has_call(&mut self, conn: ConnId, id: CallId) -> bool {
        self.clients.get_mut(conn).is_some_and(|client| client.calls.contains_key(&id))
    }

    /// The node stops: clients over HTTP/2 make their next calls at another one.
    pub fn go_away(&mut self, net: &mut Net) {
        self.etcd.is_closed = true;
        for conn in self.clients.connections() {
            if let Some(client) = self.clients.get_mut(conn)
                && let CallWire::Grpc(http2) = &mut client.wire
                && let Some(outbox) = net.outbox(conn)
            {
                http2.go_away(outbox);
            }
        }
    }

    /// The socket of this connection has taken some bytes.
    pub fn send_more(&mut self, conn: ConnId, net: &mut Net, outbox_max: usize) {
        let Some(client) = self.clients.get_mut(conn) else { return };
        client.push(conn, net, outbox_max);
        self.etcd.watches.has_room(conn);
        self.etcd.long_answers.wake(conn);
    }
}
