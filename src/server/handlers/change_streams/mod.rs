//! Change streams: clients that ask for changes get them as soon as this node has applied them.
//!
//! A stream is a position in the state machine's history. It has no queue of its own, so a client
//! that does not read costs no memory beyond a small outbox. When the history forgets what such a
//! client has not read, it is told so, and its stream ends.
//!
//! The changes of one log entry go out as a whole. So a client that has seen an index can continue
//! at the next one, here or at any other node.
//!
//! Redis clients are also told which collections have changed. The binary protocol has no form for that.

mod form;
pub mod queue;

use crate::admission::Step;
use crate::handlers::Handler;
use crate::handlers::binary::BinaryClient;
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use crate::handlers::table::HandlerTable;
use form::{put_frame, put_index};
use queue::WaitsFor;
use raftkv_config::Config;
use raftkv_kv::{
    Answer, ChangeRef, CollectionChange, CollectionEffect, Compacted, EntryChanges, Failure,
    FailureCode, Machine,
};
use raftkv_net::{ConnId, Net};
use raftkv_node::Node;
use raftkv_protocol::binary::changes::Streamed;
use raftkv_protocol::binary::client::{ReplyBody, ReplyFrame};
use raftkv_protocol::binary::client_frame_bytes_max;
use raftkv_protocol::binary::frame;
use raftkv_protocol::redis;
use raftkv_protocol::redis::resp::{self, Version};
use raftkv_raft::Index;
use std::time::{Duration, Instant};

/// The most unread bytes of one stream. More waits in the history. The changes of one entry may go
/// beyond it.
const STREAM_OUTBOX_BYTES: usize = 256 * 1024;
/// The work that one turn does for all streams together, in bytes written to sockets. It takes some
/// milliseconds.
const STREAMS_WORK_PER_TURN: usize = 2 * 1024 * 1024;
/// The price of other work, in the same unit. Such work is a look at a stream, a change that it does
/// not want, and the system call that sends.
const LOOK_WORK: usize = 128;
const PASSED_CHANGE_WORK: usize = 128;
const SEND_WORK: usize = 8 * 1024;
/// The most changes of one entry that a stream passes in a turn.
const PASSED_CHANGES_PER_TURN: usize = 32 * 1024;
/// How often a client is told how far the log is, if no change tells it.
const PROGRESS_PERIOD: Duration = Duration::from_secs(1);
/// Like `PROGRESS_PERIOD`, but for a client that sends no more. Nothing else would find out that it has
/// gone.
const HALF_CLOSED_PERIOD: Duration = Duration::from_secs(10);
/// The most bytes of changes in one frame. The next frame has the rest of an index.
const FRAME_CHANGES_BYTES: usize = 256 * 1024;

/// What a stream takes besides its prefix.
const STREAM_BYTES: usize = 128;

/// A place in the log, and what is wanted from there on.
#[derive(Debug)]
pub struct ChangeStream {
    prefix: Vec<u8>,
    form: Form,
    /// The index of the next change to send.
    next: Index,
    /// What the client has been told of last, and when.
    told: Index,
    told_at: Instant,
    /// Its client says no more, and is told at once how far the log is.
    is_mark_wanted: bool,
    measured: Measured,
}

/// What a stream wants of one entry, as far as it has passed it. A large delete takes several turns.
#[derive(Debug, Default)]
struct Measured {
    index: Index,
    /// The numbers of the next change, and of the first one that is wanted.
    next: u32,
    first: Option<u32>,
    count: usize,
    bytes: usize,
}

impl Measured {
    /// Goes on through the entry. Returns whether it has reached its end.
    fn advance(&mut self, batch: &EntryChanges<'_>, prefix: &[u8], work: &mut usize) -> bool {
        if self.index != batch.index {
            *self = Measured { index: batch.index, ..Measured::default() };
        }
        for (passed, (nth, change, lacked_bytes)) in
            batch.with_lengths(self.next, |_| false).enumerate()
        {
            if passed == PASSED_CHANGES_PER_TURN {
                self.next = nth;
                return false;
            }
            *work += PASSED_CHANGE_WORK;
            if change.concerns(prefix) {
                self.first.get_or_insert(nth);
                self.count += 1;
                self.bytes += change.cost_bytes() + lacked_bytes;
            }
        }
        true
    }
}

#[derive(Debug, Clone, Copy)]
enum Form {
    Resp(Version),
    /// The id of a binary request, and the most changes of one frame, in bytes.
    Frames(u64, usize),
}

impl RedisHandler {
    /// `CHANGES` of a Redis client.
    pub fn stream_to_text(
        &mut self,
        context: &mut Context<'_>,
        prefix: Vec<u8>,
        from: Option<Index>,
    ) -> Step {
        match begin_stream(context, prefix, from, Form::Resp(self.version())) {
            Ok(stream) => {
                context.say(self, |out, _| stream.put_begun(out))?;
                self.stream = Some(stream);
                context.shared.streams.insert(context.conn);
                Ok(())
            }
            Err(failure) => context.say_failed(self, failure),
        }
    }
}

impl BinaryClient {
    /// Begins the change stream of a binary client.
    pub fn stream_to_binary(
        &mut self,
        context: &mut Context<'_>,
        id: u64,
        prefix: Vec<u8>,
        from: Option<Index>,
    ) -> Step {
        let frame_bytes = FRAME_CHANGES_BYTES.min(client_frame_bytes_max(&context.config.limits));
        let form = Form::Frames(id, frame_bytes);
        let begun = match &self.stream {
            Some(_) => Err(second_stream()),
            None => begin_stream(context, prefix, from, form),
        };
        match begun {
            Ok(stream) => {
                stream.put_begun(context.out);
                self.kept.set(stream.kept_bytes());
                self.stream = Some(stream);
                context.shared.streams.insert(context.conn);
            }
            Err(failure) => form.put_end(context.out, failure),
        }
        Ok(())
    }
}

fn begin_stream(
    context: &mut Context<'_>,
    prefix: Vec<u8>,
    from: Option<Index>,
    form: Form,
) -> Result<ChangeStream, Failure> {
    can_stream(context.node, context.config)?;
    context.admission.may_keep(STREAM_BYTES + prefix.len())?;
    let max = context.config.limits.key_bytes_max;
    if prefix.len() > max as usize {
        let message = format!("prefix of {} bytes, keys have up to {max}", prefix.len());
        return Err(failure(FailureCode::TooLarge, message));
    }
    let machine = context.node.machine();
    let next = from.map_or(machine.applied_revision() + 1, |from| from.max(1));
    let first = form.first_index(machine);
    if next < first {
        return Err(compacted(Compacted { first }, machine));
    }
    let (told, told_at) = (next - 1, context.now);
    let measured = Measured::default();
    Ok(ChangeStream { prefix, form, next, told, told_at, is_mark_wanted: false, measured })
}

/// Whether this node may show what it has applied.
fn can_stream(node: &Node, config: &Config) -> Result<(), Failure> {
    if node.has_state() && node.service() != raftkv_node::Service::Stalled {
        return Ok(());
    }
    let message = format!("{} has no state to read from; ask another", config.name);
    Err(failure(FailureCode::NoLeader, message))
}

impl Handler {
    fn stream(&mut self) -> Option<&mut ChangeStream> {
        match self {
            Handler::Redis(client) => client.stream.as_mut(),
            Handler::Binary(client) => client.stream.as_mut(),
            _ => None,
        }
    }

    /// The prefix of the keys whose changes the client gets, if it does.
    pub fn stream_prefix(&self) -> Option<&[u8]> {
        let stream = match self {
            Handler::Redis(client) => client.stream.as_ref(),
            Handler::Binary(client) => client.stream.as_ref(),
            _ => None,
        };
        stream.map(|stream| &*stream.prefix)
    }

    fn take_stream(&mut self) -> Option<ChangeStream> {
        match self {
            Handler::Redis(client) => {
                let stream = client.stream.take();
                client.recount();
                stream
            }
            Handler::Binary(client) => {
                client.kept.set(0);
                client.stream.take()
            }
            _ => None,
        }
    }
}

impl queue::StreamQueue {
    /// The client of a stream sends no more. It listens, as `echo CHANGES | nc` does, or it has
    /// gone. The next message to it tells which.
    pub fn note_half_closed(&mut self, all: &mut HandlerTable, conn: ConnId) {
        if let Some(stream) = all.get_mut(&conn).and_then(Handler::stream) {
            stream.is_mark_wanted = true;
            self.note(conn);
        }
    }

    /// Once a turn: streams get what they lack, as far as their clients read and the turn goes.
    /// Returns the connections whose streams have ended.
    pub fn feed(
        &mut self,
        all: &mut HandlerTable,
        node: &Node,
        net: &mut Net,
        config: &Config,
        now: Instant,
    ) -> Vec<ConnId> {
        let mut ended = Vec::new();
        if self.len() == 0 {
            return ended;
        }
        let machine = node.machine();
        self.look(machine.applied_revision(), machine.history().first(), now);
        let state = can_stream(node, config);
        if state.is_err() {
            self.look_at_all();
        }
        let mut left = STREAMS_WORK_PER_TURN;
        for _ in 0..self.ready_len() {
            if left == 0 {
                break;
            }
            let Some(conn) = self.next() else { break };
            let fed = match &state {
                Ok(()) => {
                    self.feed_stream((conn, all.get_mut(&conn)), machine, net, config, left, now)
                }
                Err(failure) => Fed { ended: Some(failure.clone()), ..Fed::default() },
            };
            left = left.saturating_sub(LOOK_WORK + fed.work);
            if let Some(failure) = fed.ended {
                left = left.saturating_sub(SEND_WORK);
                self.end_stream(all, conn, failure, net);
                ended.push(conn);
            }
        }
        ended
    }

    fn feed_stream(
        &mut self,
        (conn, handler): (ConnId, Option<&mut Handler>),
        machine: &Machine,
        net: &mut Net,
        config: &Config,
        work_max: usize,
        now: Instant,
    ) -> Fed {
        let outbox_max = config.client_outbox_bytes_max;
        if let Some(Handler::Redis(client)) = &handler
            && client.owed().answers > 0
        {
            // What came before the stream is answered first.
            self.put_back(conn, WaitsFor::Answers, None);
            return Fed::default();
        }
        let Some(stream) = handler.and_then(Handler::stream) else {
            self.forget(conn);
            return Fed::default();
        };
        let unread_max = STREAM_OUTBOX_BYTES.min(outbox_max / 2);
        let room = unread_max.saturating_sub(net.outbox_len(conn));
        let half_closed = net.half_closed(conn);
        let first = stream.form.first_index(machine);
        if stream.next < first {
            return Fed { ended: Some(compacted(Compacted { first }, machine)), ..Fed::default() };
        }
        let mut fed = Fed::default();
        if room > 0
            && stream.is_due(machine.applied_revision(), half_closed, now)
            && let Some(outbox) = net.outbox(conn)
        {
            let before = outbox.len();
            let batch_bytes_max = outbox_max + client_frame_bytes_max(&config.limits);
            let limits =
                FeedLimits { room, work: work_max.min(STREAM_OUTBOX_BYTES), batch_bytes_max };
            fed = stream.feed(machine, outbox, limits, half_closed, now);
            let written = outbox.len() - before;
            fed.work += written + if written > 0 { SEND_WORK } else { 0 };
        }
        let is_full = net.outbox_len(conn) >= unread_max;
        let waits_for = match stream.is_due(machine.applied_revision(), half_closed, now) {
            true if is_full => WaitsFor::Room(stream.next),
            true => WaitsFor::Turn,
            false => WaitsFor::Entries,
        };
        if let WaitsFor::Room(_) = waits_for {
            net.tell_when_drained(conn);
        }
        self.put_back(conn, waits_for, stream.mark_at(half_closed));
        fed
    }

    fn end_stream(
        &mut self,
        all: &mut HandlerTable,
        conn: ConnId,
        failure: Failure,
        net: &mut Net,
    ) {
        self.forget(conn);
        let stream = all.get_mut(&conn).and_then(Handler::take_stream);
        if let (Some(stream), Some(outbox)) = (stream, net.outbox(conn)) {
            stream.form.put_end(outbox, failure);
        }
    }
}

/// What became of an attempt to feed a stream.
#[derive(Default)]
struct Fed {
    /// In bytes that are written to sockets.
    work: usize,
    ended: Option<Failure>,
}

/// In bytes.
struct FeedLimits {
    /// What its client may have unread.
    room: usize,
    /// For changes that are passed, also those that nobody asked for.
    work: usize,
    batch_bytes_max: usize,
}

impl ChangeStream {
    /// What it takes.
    pub fn kept_bytes(&self) -> usize {
        STREAM_BYTES + self.prefix.capacity()
    }

    fn is_due(&self, applied: Index, half_closed: bool, now: Instant) -> bool {
        self.next <= applied || self.is_worth_a_mark(half_closed, now)
    }

    /// Everything before `next` is out.
    fn is_worth_a_mark(&self, half_closed: bool, now: Instant) -> bool {
        self.is_mark_wanted || self.mark_at(half_closed).is_some_and(|at| now >= at)
    }

    /// When a mark is due, if nothing else is told until then.
    fn mark_at(&self, half_closed: bool) -> Option<Instant> {
        if self.next - 1 > self.told {
            return Some(self.told_at + PROGRESS_PERIOD);
        }
        half_closed.then_some(self.told_at + HALF_CLOSED_PERIOD)
    }

    fn feed(
        &mut self,
        machine: &Machine,
        out: &mut Vec<u8>,
        limits: FeedLimits,
        half_closed: bool,
        now: Instant,
    ) -> Fed {
        let (mut fed, begin) = (Fed::default(), out.len());
        let mut batches = match machine.store().changes_since(self.next) {
            Ok(batches) => batches.peekable(),
            Err(forgotten) => {
                return Fed { ended: Some(compacted(forgotten, machine)), ..fed };
            }
        };
        loop {
            let of_collections = self.form.collection_changes(machine, self.next);
            let next = of_collections.clone().next().map(|change| change.index);
            let Some(index) = batches.peek().map(|batch| batch.index).into_iter().chain(next).min()
            else {
                break;
            };
            if out.len() - begin >= limits.room || fed.work >= limits.work {
                return fed;
            }
            let batch = batches.next_if(|batch| batch.index == index);
            if batch
                .as_ref()
                .is_some_and(|it| !self.measured.advance(it, &self.prefix, &mut fed.work))
            {
                return fed;
            }
            let of_collections = of_collections.take_while(|change| change.index == index);
            let of_collections = of_collections.inspect(|_| fed.work += PASSED_CHANGE_WORK);
            let wanted: Vec<_> = of_collections.filter(|it| it.concerns(&self.prefix)).collect();
            match self.put_entry(out, (index, batch), &wanted, limits.batch_bytes_max) {
                Ok(true) => (self.told, self.told_at) = (index, now),
                Ok(false) => {}
                Err(failure) => return Fed { ended: Some(failure), ..fed },
            }
            self.next = index + 1;
        }
        self.next = self.next.max(machine.applied_revision() + 1);
        if self.is_worth_a_mark(half_closed, now) {
            (self.told, self.told_at) = (self.next - 1, now);
            self.is_mark_wanted = false;
            self.form.put_progress(out, self.told);
        }
        fed
    }

    /// Writes what is wanted of an entry whose strings are measured. Returns whether there was anything.
    fn put_entry(
        &mut self,
        out: &mut Vec<u8>,
        (index, batch): (Index, Option<EntryChanges<'_>>),
        of_collections: &[&CollectionChange],
        bytes_max: usize,
    ) -> Result<bool, Failure> {
        let Measured { first, count, bytes, .. } = std::mem::take(&mut self.measured);
        let bytes = bytes + of_collections.iter().map(|it| it.cost_bytes()).sum::<usize>();
        let all = count + of_collections.len();
        if all > 1 && bytes > bytes_max {
            let advice = advice(index + 1);
            let message = format!("changes of index {index} are too long for one answer; {advice}");
            return Err(failure(FailureCode::Compacted, message));
        }
        if all > 0 {
            let changes = batch.zip(first).map(|(batch, first)| {
                batch.numbered_from(first, |key| key.starts_with(&self.prefix))
            });
            let wanted = changes.into_iter().flatten().filter(|(_, it)| it.concerns(&self.prefix));
            self.form.put_batch(out, (index, all), wanted.take(count), of_collections);
        }
        Ok(all > 0)
    }

    fn put_begun(&self, out: &mut Vec<u8>) {
        match self.form {
            Form::Resp(version) => {
                resp::put_push(out, version, 2);
                resp::put_bulk(out, b"changes");
                put_index(out, self.next);
            }
            Form::Frames(id, _) => put_frame(out, id, Streamed::Begun { from: self.next }),
        }
    }
}

fn compacted(forgotten: Compacted, machine: &Machine) -> Failure {
    let message = format!(
        "changes up to index {} are forgotten; {}",
        forgotten.first - 1,
        advice(machine.applied_revision() + 1)
    );
    failure(FailureCode::Compacted, message)
}

/// What is read after this answer has every change before `from`; what it has of later ones comes twice,
/// which changes nothing.
fn advice(from: Index) -> String {
    format!("read the keys again and go on from {from}")
}

fn second_stream() -> Failure {
    let message = "this connection has a change stream already, and takes one; open another \
                   connection, nothing was done";
    failure(FailureCode::Overloaded, message.to_string())
}

fn failure(code: FailureCode, message: String) -> Failure {
    Failure { code, message, leader: None }
}
