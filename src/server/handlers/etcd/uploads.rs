//! Request messages that have arrived in part.
//!
//! A short message is always read. A long one waits for a grant from the budget of all connections
//! (`admission::uploads`). Over HTTP/2 it waits because the window of its stream is not renewed, so the
//! other calls of its connection go on. Over HTTP/1 it waits in the socket.

use super::EtcdCalls;
use super::wire::CallWire;
use super::{CallId, EtcdClient};
use crate::admission::Admission;
use crate::admission::memory::Charge;
use crate::handlers::context::Context;
use raftkv_net::Net;
use raftkv_protocol::etcd::{Code, RpcStatus};
use raftkv_protocol::http2::STREAM_WINDOW_BYTES;
use raftkv_util::vec_map::VecMap;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A message of at most this many bytes needs no grant.
pub const SHORT_MESSAGE_BYTES: usize = STREAM_WINDOW_BYTES as usize;
/// A client that has sent more than this of a message without a grant ignores flow control. Before it
/// has received the node's settings, it may send 64 KiB.
const OVERRUN_BYTES: usize = 64 * 1024;
/// While other messages wait, one with a grant has to grow by `UPLOAD_STEP_BYTES` within this time.
const UPLOAD_STEP_TIMEOUT: Duration = Duration::from_secs(5);
const UPLOAD_STEP_BYTES: usize = 64 * 1024;

pub const TOO_SLOW: RpcStatus = RpcStatus {
    code: Code::Unavailable,
    message: Cow::Borrowed("the rest of the request did not arrive while others waited: not done"),
};

/// The incomplete messages of one connection. A call has at most one.
#[derive(Debug)]
pub struct Uploads {
    parts: BTreeMap<CallId, Vec<u8>>,
    /// The capacity of `parts`.
    allocated_bytes: usize,
    /// The lengths of the messages that wait for a grant. Ids rise, so the oldest call is the first.
    waiting: BTreeMap<CallId, usize>,
    granted: VecMap<CallId, Grant>,
    /// The sum of `granted`.
    account: Charge,
    /// The connection is in the budget's queue.
    is_queued: bool,
    /// A waiting call whose bytes no window holds back.
    overrun: Option<CallId>,
}

#[derive(Debug)]
struct Grant {
    bytes: usize,
    /// The length that the message had to reach, and by when.
    next_step: (usize, Instant),
}

impl Uploads {
    pub fn new(admission: &Admission) -> Self {
        Uploads {
            parts: BTreeMap::new(),
            allocated_bytes: 0,
            waiting: BTreeMap::new(),
            granted: VecMap::new(),
            account: admission.uploads.account(),
            is_queued: false,
            overrun: None,
        }
    }

    pub fn allocated_bytes(&self) -> usize {
        self.allocated_bytes
    }

    /// How much of the call's next message is here.
    pub fn len_of(&self, id: CallId) -> usize {
        self.parts.get(&id).map_or(0, Vec::len)
    }

    /// Takes out what the call has of its next message.
    pub fn take(&mut self, id: CallId) -> Vec<u8> {
        let part = self.parts.remove(&id).unwrap_or_default();
        self.allocated_bytes -= part.capacity();
        part
    }

    /// Keeps the beginning of the call's next message.
    pub fn keep(&mut self, id: CallId, mut part: Vec<u8>, now: Instant) {
        if part.is_empty() {
            return;
        }
        if let Some(grant) = self.granted.get_mut(&id) {
            part.reserve_exact(grant.bytes.saturating_sub(part.len()));
            if part.len() >= grant.next_step.0 {
                grant.next_step = (part.len() + UPLOAD_STEP_BYTES, now + UPLOAD_STEP_TIMEOUT);
            }
        } else if part.len() > OVERRUN_BYTES {
            self.overrun = Some(id);
        }
        self.allocated_bytes += part.capacity();
        self.parts.insert(id, part);
    }

    pub fn is_granted(&self, id: CallId) -> bool {
        self.granted.contains_key(&id)
    }

    pub fn has_grants(&self) -> bool {
        !self.granted.is_empty()
    }

    /// The call's message is complete, or will never be.
    pub fn release(&mut self, id: CallId) {
        self.waiting.remove(&id);
        if let Some(grant) = self.granted.remove(&id) {
            self.account.take(grant.bytes);
        }
    }

    /// Whether the connection must not be read from until it gets a grant. One that has a grant is
    /// always read from, because the rest of that message may lie behind the bytes that have to wait.
    pub fn blocks_reading(&self) -> bool {
        self.overrun.is_some_and(|id| self.waiting.contains_key(&id)) && !self.has_grants()
    }

    /// Calls that have a grant and have not used it in time.
    pub fn too_slow(&self, now: Instant) -> Vec<CallId> {
        let late = self.granted.iter().filter(|(_, grant)| grant.next_step.1 <= now);
        late.map(|(id, _)| *id).collect()
    }

    /// The node has not read from the connection, so the delay is not the client's.
    pub fn excuse_delay(&mut self, now: Instant) {
        for grant in self.granted.values_mut() {
            grant.next_step.1 = now + UPLOAD_STEP_TIMEOUT;
        }
    }
}

impl EtcdClient {
    pub fn has_grants(&self) -> bool {
        self.uploads.has_grants()
    }

    /// Lets the client send the rest of a message of `bytes` bytes.
    fn grant(&mut self, id: CallId, bytes: usize, out: &mut Vec<u8>, now: Instant) {
        let uploads = &mut self.uploads;
        uploads.waiting.remove(&id);
        uploads.account.add(bytes);
        let next_step = (uploads.len_of(id) + UPLOAD_STEP_BYTES, now + UPLOAD_STEP_TIMEOUT);
        uploads.granted.insert(id, Grant { bytes, next_step });
        if let CallWire::Grpc(http2) = &mut self.wire {
            http2.widen_window(id, bytes, out);
        }
    }
}

impl EtcdClient {
    /// The next message of a call has at most `bytes` bytes, and is not short. It gets a grant now or
    /// in a later turn, unless the call lacks a login.
    pub(super) fn ask_for_grant(&mut self, context: &mut Context<'_>, id: CallId, bytes: usize) {
        if self.uploads.is_granted(id) || self.uploads.waiting.contains_key(&id) {
            return;
        }
        if context.is_unauthenticated(self.login_of(id)) {
            return self.take_message(context, id, Err(RpcStatus::NO_USER));
        }
        let budget = &context.admission.uploads;
        if budget.waiting.is_empty()
            && budget.is_within_part(&self.uploads.account, bytes)
            && context.admission.may_grant(bytes)
        {
            self.grant(id, bytes, context.out, context.now);
            return context.shared.etcd.call_timers.schedule(context.conn, self, context.now);
        }
        if !context.admission.memory.has_room_for_waiting_calls() {
            return self.end(id, &RpcStatus::TOO_MANY_REQUESTS, context.out);
        }
        self.uploads.waiting.insert(id, bytes);
        match &mut self.wire {
            CallWire::Grpc(http2) => http2.hold_window(id),
            CallWire::Json(_) => self.uploads.overrun = Some(id),
        }
        if !std::mem::replace(&mut self.uploads.is_queued, true) {
            context.admission.uploads.waiting.push_back(context.conn);
        }
    }
}

impl EtcdCalls<'_> {
    /// Once a turn: waiting messages get grants while the budget lasts, one per connection at a time.
    pub fn grant_uploads(&mut self, net: &mut Net, admission: &mut Admission, now: Instant) {
        // Connections in a row that had their part already.
        let mut skipped = 0;
        while skipped < admission.uploads.waiting.len()
            && let Some(conn) = admission.uploads.waiting.pop_front()
        {
            let Some(client) = self.clients.get_mut(conn) else { continue };
            let Some((&id, &bytes)) = client.uploads.waiting.first_key_value() else {
                client.uploads.is_queued = false;
                continue;
            };
            if !admission.uploads.is_within_part(&client.uploads.account, bytes) {
                skipped += 1;
            } else if !admission.may_grant(bytes) {
                return admission.uploads.waiting.push_front(conn);
            } else {
                let Some(outbox) = net.outbox(conn) else { continue };
                client.grant(id, bytes, outbox, now);
                self.etcd.call_timers.schedule(conn, client, now);
                net.set_provided_for(conn, true);
                admission.note(conn);
                skipped = 0;
            }
            admission.uploads.waiting.push_back(conn);
        }
    }
}
