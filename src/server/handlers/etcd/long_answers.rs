//! Answers that may be long: ranges, transactions, and the keys of a lease.
//!
//! This node reads them from its own state, also as a follower. A call goes through these stages:
//!
//! 1. It waits for the node, which says what entry must be applied here first. For a write, that is the
//!    write itself, and the leader's answer is enough if it is short.
//! 2. Its [`Reply`] is measured, because a message begins with its length.
//! 3. The reply is written as far as the client has room for it, so unread answers take no memory.
//!
//! `RangeStream` repeats stages 2 and 3 for each of its messages, which all show the same state.
//!
//! Stages 2 and 3 run in slices. Calls take turns, and new ones come first, as most are short. The state
//! of a call is in its [`super::EtcdCall`], so its work stops when it is cancelled.

use super::EtcdCalls;
use super::answers::answer_of;
use super::pending::PendingCall;
use super::wire::CallWire;
use super::{CallId, DispatchResult, Dispatched, EtcdClient, filled_to, responder};
use crate::admission::memory::{Charge, Total};
use crate::handlers::context::Context;
use raftkv_kv::etcd::{Chunk, Halt, Reply, Slice};
use raftkv_kv::{
    Answer, AwaitedReply, EtcdError, Failure, FailureCode, Found, LeaseRequest, Outcome, Refusal,
    Request, SHORT_ANSWER_BYTES_MAX, versions_not_counted,
};
use raftkv_net::{ConnId, Net};
use raftkv_node::{Node, incomplete, request_bytes};
use raftkv_protocol::etcd::{Code, Method, RpcStatus, put_header, status_of, status_of_failure};
use raftkv_raft::Index;
use raftkv_util::protobuf::put_message_head;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::{Duration, Instant};

/// The work on all long answers per turn ([`raftkv_kv::Needs`]), some milliseconds.
const LONG_ANSWERS_WORK_PER_TURN: u64 = 4_000_000;
/// The work on one call before the next one has its turn: at first, and later.
const FIRST_SLICE_WORK: u64 = 128 * 1024;
const SLICE_WORK: u64 = 512 * 1024;
/// The work of looking at a call at all.
const CALL_WORK: u64 = 2000;
/// How many times as much work a byte is as JSON.
const JSON_WORK_TIMES: u64 = 8;

/// The memory of all sorted reads together. Each takes up to half of what is left.
const SORTING_BYTES_MAX: usize = 24 * 1024 * 1024;
/// If that is less than this, and less than it wants, it waits. Small batches would need so many passes
/// that concurrent reads took much longer than the same reads in turn.
const SORTING_BYTES_MIN: usize = 2 * 1024 * 1024;
/// While one waits, calls whose clients do not read give up their memory this often.
const RECLAIM_PERIOD: Duration = Duration::from_millis(100);
/// An answer of at most this many bytes is sent whatever the client's windows say, as all short ones
/// are.
const UNASKED_BYTES_MAX: usize = 4 * 1024;
/// A message of `RangeStream` ends with the key that reaches this length. With etcd's longest value, it
/// stays below the 4 MiB that clients of gRPC accept by default.
const CHUNK_BYTES: u64 = 512 * 1024;

/// How long a call waits for this node to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
/// While views keep more than `VIEW_BYTES_MAX`, a call ends if its client reads nothing for this long.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(5);
/// How often both are checked.
const CHECK_PERIOD: Duration = Duration::from_secs(1);

type Place = (ConnId, CallId);

/// What a call wants to know.
pub(super) enum Wanted {
    /// A range, a transaction that only reads, or the keys of a lease.
    Read(Request),
    /// The result of a transaction that this node has passed on.
    Written(AwaitedReply),
}

pub(super) struct LongAnswer {
    wanted: Wanted,
    /// What has to be applied here first. 0: nothing, as the read is serializable.
    after: Index,
    /// The fields that precede the reply. Empty: only a header with the reply's revision.
    head: Vec<u8>,
    reply: Option<Reply>,
    sending: Sending,
    /// The leader was asked to remove the due keys that it would meet.
    has_asked_for_removal: bool,
    /// When it began, or when its client last took some of it.
    moved_at: Instant,
    /// Its memory, as a part of that of all calls, and of its connection's.
    kept: [Charge; 2],
    /// The part of it that is for sorting.
    sorting: Charge,
}

/// How much of its answer a client has been sent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sending {
    Nothing,
    Message { is_last: bool },
    BetweenMessages,
}

/// Which calls have a long answer, by what they wait for.
pub struct LongAnswers {
    /// For this entry to be applied.
    behind: BTreeSet<(Index, Place)>,
    /// For their first slice, and for another one.
    fresh: VecDeque<Place>,
    ready: VecDeque<Place>,
    /// For their client to read.
    blocked: BTreeMap<ConnId, Vec<CallId>>,
    /// For memory to sort in.
    unsorted: VecDeque<Place>,
    checked_at: Option<Instant>,
    reclaimed_at: Option<Instant>,
    kept: Total,
    sorting: Total,
}

/// What a call waits for after its slice.
enum Next {
    Slice,
    Entry(Index),
    Client,
    Memory,
    /// The node, whose answer to this read says what it must have applied.
    Barrier(Request),
    Nothing,
}

/// What a slice works with.
struct Turn<'a> {
    node: &'a mut Node,
    outbox: &'a mut Vec<u8>,
    /// What the outbox takes.
    room: usize,
    slice: Slice,
    now: Instant,
}

impl LongAnswers {
    pub fn new(kept: &Total) -> Self {
        LongAnswers {
            behind: BTreeSet::new(),
            fresh: VecDeque::new(),
            ready: VecDeque::new(),
            blocked: BTreeMap::new(),
            unsorted: VecDeque::new(),
            checked_at: None,
            reclaimed_at: None,
            kept: kept.clone(),
            sorting: Total::default(),
        }
    }

    pub fn has_work(&self) -> bool {
        !self.fresh.is_empty()
            || !self.ready.is_empty()
            || (!self.unsorted.is_empty() && self.may_sort())
    }

    fn sort_bytes_free(&self) -> usize {
        SORTING_BYTES_MAX.saturating_sub(self.sorting.get())
    }

    /// Whether there is memory for the next batch of any sorted read.
    fn may_sort(&self) -> bool {
        self.sort_bytes_free() / 2 >= SORTING_BYTES_MIN
    }

    /// The client may have room for more.
    pub fn wake(&mut self, conn: ConnId) {
        let calls = self.blocked.remove(&conn).into_iter().flatten();
        self.ready.extend(calls.map(|id| (conn, id)));
    }

    fn begin(&self, client_bytes: &Total, wanted: Wanted, now: Instant) -> Box<LongAnswer> {
        let kept = [&self.kept, client_bytes].map(Charge::new);
        let (head, reply, sorting) = (Vec::new(), None, Charge::new(&self.sorting));
        let mut long = LongAnswer {
            wanted,
            after: 0,
            head,
            reply,
            sending: Sending::Nothing,
            has_asked_for_removal: false,
            moved_at: now,
            kept,
            sorting,
        };
        long.recount();
        Box::new(long)
    }

    /// Queues the calls that need not wait any more. Now and then it queues all, for their timeouts.
    fn release(&mut self, node: &Node, now: Instant) {
        let machine = node.machine();
        while !machine.is_applying()
            && let Some(&(_, place)) = self.behind.first().filter(|it| it.0 <= machine.applied())
        {
            self.behind.pop_first();
            self.fresh.push_back(place);
        }
        if now >= *self.checked_at.get_or_insert(now) + CHECK_PERIOD {
            self.checked_at = Some(now);
            self.ready.extend(std::mem::take(&mut self.behind).into_iter().map(|(_, place)| place));
            while let Some(conn) = self.blocked.keys().next().copied() {
                self.wake(conn);
            }
        }
    }

    /// The next call and its slice. New calls get the first half of a turn, and what others leave.
    fn next(&mut self, spent: u64) -> Option<(Place, Slice)> {
        let is_fresh = !self.fresh.is_empty()
            && (spent < LONG_ANSWERS_WORK_PER_TURN / 2 || self.ready.is_empty());
        let has_memory = !self.unsorted.is_empty() && self.may_sort();
        let sort_bytes_free = self.sort_bytes_free();
        let (queue, work) = match is_fresh {
            _ if has_memory => (&mut self.unsorted, FIRST_SLICE_WORK),
            true => (&mut self.fresh, FIRST_SLICE_WORK),
            false => (&mut self.ready, SLICE_WORK),
        };
        let mut slice = Slice::of(work);
        (slice.sort_bytes_free, slice.sort_bytes_min) = (sort_bytes_free, SORTING_BYTES_MIN);
        Some((queue.pop_front()?, slice))
    }
}

impl LongAnswer {
    fn recount(&mut self) {
        let request =
            if let Wanted::Read(request) = &self.wanted { request_bytes(request) } else { 0 };
        let reply = self.reply.as_ref().map_or(0, Reply::held_bytes);
        let bytes = size_of::<LongAnswer>() + request + reply;
        self.kept.iter_mut().for_each(|charge| charge.set(bytes));
        self.sorting.set(self.reply.as_ref().map_or(0, Reply::batch_bytes));
    }

    fn drop_batches(&mut self) {
        self.reply.iter_mut().for_each(Reply::drop_batches);
        self.recount();
    }

    /// The status of a call whose state the store no longer has.
    fn lost(&self) -> RpcStatus {
        let message = match self.wanted {
            Wanted::Read(_) => {
                "the keys have changed too much while the answer was read: ask again"
            }
            Wanted::Written(_) => return RpcStatus::TIMED_OUT,
        };
        RpcStatus { code: Code::Unavailable, message: message.into() }
    }

    /// One slice of the call's work.
    fn resume(
        &mut self,
        client: &mut EtcdClient,
        (id, method): (CallId, Method),
        turn: &mut Turn<'_>,
    ) -> Result<Next, RpcStatus> {
        if self.reply.is_none() {
            let machine = turn.node.machine();
            if machine.is_applying() || machine.applied() < self.after {
                let is_late =
                    !machine.is_applying() && turn.now >= self.moved_at + CATCH_UP_TIMEOUT;
                return if is_late {
                    Err(RpcStatus::TIMED_OUT)
                } else {
                    Ok(Next::Entry(self.after))
                };
            }
            self.check_access(client, id, turn.node)?;
            if let (Wanted::Read(request), false) = (&self.wanted, self.has_asked_for_removal)
                && let Some(due) = turn.node.due_keys_of_local_read(request)
            {
                self.has_asked_for_removal = true;
                return Ok(Next::Barrier(due.into_read()));
            }
        }
        let is_read = matches!(self.wanted, Wanted::Read(_));
        match self.open(method, turn.node).and_then(|()| self.send(client, (id, method), turn)) {
            Ok(Next::Client)
                if turn.now >= self.moved_at + UNREAD_TIMEOUT
                    && turn.node.machine().store().views_keep_much() =>
            {
                Err(self.lost())
            }
            Ok(next) => Ok(next),
            Err(Halt::Paused) if turn.slice.lacks_memory => {
                // Otherwise transactions with several ranges could wait for each other.
                self.drop_batches();
                Ok(Next::Memory)
            }
            Err(Halt::Paused) => Ok(Next::Slice),
            // The client has seen nothing yet, so a later state is as good.
            Err(Halt::Lost) if is_read && self.sending == Sending::Nothing => {
                self.reply = None;
                Ok(Next::Slice)
            }
            Err(Halt::Lost) => Err(self.lost()),
            // The write is done, so no error may say that it was refused.
            Err(Halt::Refused(_)) if !is_read => Err(self.lost()),
            // Another node may have told the client of that revision.
            Err(Halt::Refused(EtcdError::FutureRevision))
                if self.after == 0 && turn.node.raft().leader().is_some() =>
            {
                self.reply = None;
                Ok(Next::Barrier(Request::barrier()))
            }
            Err(Halt::Refused(EtcdError::NoVersions)) => {
                Err(status_of_failure(&versions_not_counted()))
            }
            Err(Halt::Refused(error)) => Err(status_of(error)),
        }
    }

    /// Whether the present state may be read. The users may have changed since the call came.
    fn check_access(&self, client: &EtcdClient, id: CallId, node: &Node) -> Result<(), RpcStatus> {
        match &self.wanted {
            Wanted::Read(_) if !node.has_state() => Err(RpcStatus::NO_LEADER),
            Wanted::Read(_) if node.machine().is_incomplete() => {
                Err(status_of_failure(&incomplete()))
            }
            Wanted::Read(request) if !client.may_still(id, request, node.users()) => {
                Err(RpcStatus::PERMISSION_DENIED)
            }
            Wanted::Read(_) | Wanted::Written(_) => Ok(()),
        }
    }

    fn open(&mut self, method: Method, node: &mut Node) -> Result<(), Halt> {
        if self.reply.is_none() {
            let mut reply = match &self.wanted {
                Wanted::Read(request) => node.begin_reply(request)?,
                // Without a reply, this node has got the entry in a snapshot.
                Wanted::Written(awaited) => awaited.take().ok_or(Halt::Lost)?,
            };
            if matches!(method, Method::Put | Method::DeleteRange) {
                reply.unwrap_operation();
            }
            self.reply = Some(reply);
        }
        Ok(())
    }

    fn send(
        &mut self,
        client: &mut EtcdClient,
        (id, method): (CallId, Method),
        turn: &mut Turn<'_>,
    ) -> Result<Next, Halt> {
        let Turn { node, outbox, room, slice, now } = turn;
        let (store, reply) = (node.machine().store(), self.reply.as_mut().expect("it was opened"));
        let window = client.wire.room_of(id);
        let mut piece = Vec::new();
        if !matches!(self.sending, Sending::Message { .. }) {
            let is_stream = method == Method::RangeStream;
            let Chunk { bytes, is_last } = if is_stream {
                reply.next_chunk(store, slice, CHUNK_BYTES)?
            } else {
                Chunk { bytes: reply.measure(store, slice)?, is_last: true }
            };
            piece.clone_from(&self.head);
            if piece.is_empty() && is_last {
                put_header(&mut piece, &responder(node), reply.revision);
            }
            if is_stream {
                // A `RangeStreamResponse` has the `RangeResponse` as its only field.
                let header = std::mem::take(&mut piece);
                put_message_head(&mut piece, 1, bytes + header.len() as u64);
                piece.extend(header);
            }
            let bytes =
                u32::try_from(bytes + piece.len() as u64).map_err(|_| EtcdError::TooLarge)?;
            let whole_max = window.min(*room).clamp(UNASKED_BYTES_MAX, SHORT_ANSWER_BYTES_MAX);
            self.moved_at = *now;
            // A few keys may lie far apart, so even a short answer may take several slices.
            if !is_stream
                && bytes as usize <= whole_max
                && reply.write(store, slice, &mut piece, usize::MAX) == Ok(true)
            {
                client.say(id, piece, outbox);
                return Ok(Next::Nothing);
            }
            client.begin_message(id, bytes, outbox);
            self.sending = Sending::Message { is_last };
        }
        let bytes_max = window.min(*room).saturating_sub(piece.len());
        let written = match bytes_max {
            0 => Ok(false),
            _ => reply.write(store, slice, &mut piece, bytes_max),
        };
        if !piece.is_empty() {
            self.moved_at = *now;
            client.send_piece(id, piece);
        }
        if written? {
            client.end_message(id);
            if self.sending == (Sending::Message { is_last: true }) {
                client.end(id, &RpcStatus::OK, outbox);
                return Ok(Next::Nothing);
            }
            self.sending = Sending::BetweenMessages;
        }
        Ok(if bytes_max == 0 { Next::Client } else { Next::Slice })
    }
}

impl EtcdClient {
    /// Begins a call that only reads. `is_local`: this node's state will do, however old it is.
    pub(super) fn read_long(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        request: Request,
        is_local: bool,
    ) -> DispatchResult {
        self.may(context, id, &request)?;
        self.expect_long(context, id, Wanted::Read(request));
        if !is_local && !context.node.admit_lease_read(&Request::barrier()) {
            return self.submit(context, id, 0, Request::barrier());
        }
        context.shared.etcd.long_answers.fresh.push_back((context.conn, id));
        Ok(Dispatched::Waits)
    }

    pub(super) fn expect_long(&mut self, context: &mut Context<'_>, id: CallId, wanted: Wanted) {
        if let Some(call) = self.calls.get_mut(&id) {
            let long =
                context.shared.etcd.long_answers.begin(&self.long_bytes, wanted, context.now);
            call.pending = PendingCall::Long(long);
        }
    }
}

impl EtcdCalls<'_> {
    /// Returns the answer, unless it says that a lease has too many keys for one answer of the leader.
    /// Then the leader only says how long the lease lasts, and this node lists the keys.
    pub(super) fn list_keys_of_lease(
        &mut self,
        place @ (conn, id): Place,
        lease: u64,
        answer: Answer,
        node: &mut Node,
        now: Instant,
    ) -> Option<Answer> {
        if !matches!(answer, Answer::Failed(Failure { code: FailureCode::TooLarge, .. })) {
            return Some(answer);
        }
        let Some(client) = self.clients.get_mut(conn) else { return Some(answer) };
        let call = client.calls.get_mut(&id).filter(|it| it.method == Method::LeaseTimeToLive);
        let Some(call) = call else { return Some(answer) };
        let find = |with_keys| Request::Lease(LeaseRequest::Find { id: lease, with_keys });
        let long = self.etcd.long_answers.begin(&client.long_bytes, Wanted::Read(find(true)), now);
        call.pending = PendingCall::Long(long);
        self.submit_for_call(place, find(false), node, now);
        None
    }

    /// The node has answered a call whose answer may be long. Returns the answer if it is complete.
    pub(super) fn long_answered(
        &mut self,
        place @ (conn, id): Place,
        mut long: Box<LongAnswer>,
        answer: Answer,
        node: &Node,
    ) -> Option<Answer> {
        let Some(client) = self.clients.get_mut(conn) else { return Some(answer) };
        let Some(call) = client.calls.get_mut(&id) else { return Some(answer) };
        long.after = match (&long.wanted, &answer) {
            (
                Wanted::Read(Request::Lease(LeaseRequest::Find { id, .. })),
                Answer::Found { found: Found::Lease(lease), index, .. },
            ) => {
                let (is_there, index) = (lease.is_some(), *index);
                long.head =
                    answer_of(call.method, *id, answer, node, &client.urls).unwrap_or_default();
                if !is_there {
                    long.reply = Some(Reply::default());
                }
                index
            }
            (Wanted::Read(_), Answer::Found { index, .. }) => *index,
            (
                _,
                Answer::Written {
                    outcome: Outcome::Refused(Refusal::AnswerForgotten), index, ..
                },
            ) => *index,
            _ => return Some(answer),
        };
        self.etcd.long_answers.behind.insert((long.after, place));
        call.pending = PendingCall::Long(long);
        None
    }

    /// Once a turn: gives slices to the calls that can go on. Returns the connections of those that have
    /// ended.
    pub fn resume_long_answers(
        &mut self,
        node: &mut Node,
        net: &mut Net,
        outbox_max: usize,
        now: Instant,
    ) -> Vec<ConnId> {
        self.reclaim_sort_memory(now);
        self.etcd.long_answers.release(node, now);
        let (mut spent, mut ended) = (0, Vec::new());
        while spent < LONG_ANSWERS_WORK_PER_TURN
            && let Some((place @ (conn, id), slice)) = self.etcd.long_answers.next(spent)
        {
            spent += CALL_WORK;
            let room = filled_to(outbox_max).saturating_sub(net.outbox_len(conn));
            let (Some(client), Some(outbox)) = (self.clients.get_mut(conn), net.outbox(conn))
            else {
                continue;
            };
            let is_json = matches!(client.wire, CallWire::Json(_));
            let mut turn = Turn { node, outbox, room, slice, now };
            let next = client.resume_long_answer(id, &mut turn);
            spent += turn.slice.spent() * if is_json { JSON_WORK_TIMES } else { 1 };
            client.push(conn, net, outbox_max);
            match next {
                Next::Slice => self.etcd.long_answers.ready.push_back(place),
                Next::Entry(index) => drop(self.etcd.long_answers.behind.insert((index, place))),
                Next::Client => {
                    self.etcd.long_answers.blocked.entry(conn).or_default().push(id);
                    net.tell_when_drained(conn);
                }
                Next::Memory => self.etcd.long_answers.unsorted.push_back(place),
                Next::Barrier(read) => self.submit_for_call(place, read, node, now),
                Next::Nothing => ended.push(conn),
            }
        }
        ended
    }

    /// Takes memory from calls that wait for their clients, until there is enough for the next sort.
    fn reclaim_sort_memory(&mut self, now: Instant) {
        let answers = &mut self.etcd.long_answers;
        if answers.unsorted.is_empty()
            || answers.reclaimed_at.is_some_and(|at| now < at + RECLAIM_PERIOD)
        {
            return;
        }
        answers.reclaimed_at = Some(now);
        for (conn, ids) in &answers.blocked {
            let Some(client) = self.clients.get_mut(*conn) else { continue };
            for id in ids {
                if answers.may_sort() {
                    return;
                }
                let pending = client.calls.get_mut(id).map(|call| &mut call.pending);
                if let Some(PendingCall::Long(long)) = pending {
                    long.drop_batches();
                }
            }
        }
    }
}

impl EtcdClient {
    fn resume_long_answer(&mut self, id: CallId, turn: &mut Turn<'_>) -> Next {
        let Some(call) = self.calls.get_mut(&id) else { return Next::Nothing };
        let (mut long, method) = match std::mem::take(&mut call.pending) {
            PendingCall::Long(long) => (long, call.method),
            other => {
                call.pending = other;
                return Next::Nothing;
            }
        };
        let next = long.resume(self, (id, method), turn).unwrap_or_else(|status| {
            self.end(id, &status, turn.outbox);
            Next::Nothing
        });
        if let Some(call) = self.calls.get_mut(&id) {
            long.recount();
            call.pending = PendingCall::Long(long);
        }
        next
    }
}
