//! Replies that are too long for the free memory. Each keeps its slot, and is written as fast as its
//! client reads, once the replies before it are written.
//!
//! A long value for which there is memory is sent from the store, without a copy.

use super::RedisHandler;
use super::pending::Pending;
use super::slots::{SlotId, append_reply};
use super::transactions::long_reply::LongReply;
use crate::handlers::requests::Asked;
use crate::handlers::table::RedisClients;
use raftkv_kv::redis::StreamedReply;
use raftkv_kv::{Answer, Found, Value};
use raftkv_net::{ConnId, Net};
use raftkv_node::Node;
use raftkv_protocol::redis::Shape;
use raftkv_protocol::redis::resp::CRLF;
use std::collections::VecDeque;
use std::ops::Range;
use std::time::{Duration, Instant};

/// The next piece waits while a client has more than this to read.
const UNREAD_BYTES: usize = 64 * 1024;
const VALUE_PIECE_BYTES: usize = 128 * 1024;
/// Copying a shorter value costs less than sharing it.
const SHARED_BYTES_MIN: usize = 16 * 1024;
/// For all replies together.
const PIECES_PER_TURN: usize = 64;
/// A reply keeps an old version of its keys, so its client has to take a piece within this time.
const STREAMED_SILENT_TIMEOUT: Duration = Duration::from_secs(60);
/// The same while the log or the other clients wait for that client, because no memory is free
/// (`node/memory/throttling.rs`, `admission/memory.rs`).
pub const AWAITED_SILENT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct StreamedReplies {
    /// They take turns.
    running: VecDeque<Running>,
    /// The last turn has written a piece.
    has_moved: bool,
}

struct Running {
    conn: ConnId,
    slot: SlotId,
    reply: Pieces,
    /// Its client had too much to read in the last turn.
    is_stalled: bool,
    /// It is the next reply of a connection that is owed what its writes have removed.
    owes_removed: bool,
    /// Since when it has waited for its client.
    waits_since: Option<Instant>,
}

impl Running {
    /// A read can be repeated, so it gives way as soon as no memory is free. A removal cannot.
    fn is_given_up(&self, has_popped: bool, node: &Node, now: Instant) -> bool {
        let waited = self.waits_since.map_or(Duration::ZERO, |since| now - since);
        let is_used_up = node.free_memory_bytes() == 0;
        if !has_popped {
            waited > STREAMED_SILENT_TIMEOUT || (self.is_stalled && is_used_up)
        } else if is_used_up {
            waited > AWAITED_SILENT_TIMEOUT
        } else {
            node.is_short_of_memory() && waited > STREAMED_SILENT_TIMEOUT
        }
    }
}

/// Where the pieces of a reply come from.
pub enum Pieces {
    Command(Box<StreamedReply>),
    /// It may have the only copy of what its transaction has removed.
    Transaction(LongReply),
    /// A bulk string with these bytes of a value, after what is left of its head.
    Value {
        head: Vec<u8>,
        value: Value,
        rest: Range<usize>,
    },
}

impl Pieces {
    /// The next piece, and whether it is the last.
    fn next_piece(&mut self) -> (Vec<u8>, bool) {
        match self {
            Pieces::Command(reply) => reply.next_piece(),
            Pieces::Transaction(reply) => reply.next_piece(),
            Pieces::Value { head, value, rest } => {
                let part = &value[rest.start..][..rest.len().min(VALUE_PIECE_BYTES)];
                rest.start += part.len();
                let is_last = rest.start == rest.end;
                (
                    [&std::mem::take(head)[..], part, if is_last { CRLF } else { b"" }].concat(),
                    is_last,
                )
            }
        }
    }

    fn discard(self, node: &mut Node) {
        if let Pieces::Command(reply) = self {
            node.discard_streamed_reply(*reply);
        }
    }
}

impl RedisHandler {
    /// The value that is the whole reply to `GET` or `GETRANGE`, if it is long.
    #[inline]
    pub fn long_value<'a>(&self, slot: SlotId, answer: &'a Answer) -> Option<&'a Value> {
        let value = match answer {
            Answer::Value { value, .. } => value,
            Answer::Found { found: Found::Values(values), .. } => values.first()?,
            _ => return None,
        };
        let value = value
            .as_ref()
            .filter(|it| it.len() >= SHARED_BYTES_MIN && !self.consumer.is_cut_off)?;
        match (self.slots.get(slot)?, answer) {
            (Pending::Shape(Shape::Plain), Answer::Value { .. })
            | (Pending::Shape(Shape::First), _) => Some(value),
            _ => None,
        }
    }
}

impl StreamedReplies {
    /// Replies with a [`RedisHandler::long_value`]. Returns false if that has to be copied.
    pub fn send_value(
        &mut self,
        client: &mut RedisHandler,
        (slot, asked): (SlotId, &Asked),
        value: &Value,
        node: &Node,
        net: &mut Net,
    ) -> bool {
        let (conn, is_streamed) = (asked.recipient.conn, node.prefers_pieces(value.len()));
        if !is_streamed && (value.is_rope() || client.slots.first_id() != slot) {
            return false;
        }
        client.begin_streamed_reply(slot, asked);
        let (head, value) = (format!("${}\r\n", value.len()).into_bytes(), value.clone());
        if is_streamed {
            self.add(conn, slot, Pieces::Value { head, rest: 0..value.len(), value });
        } else if let Some(outbox) = net.outbox(conn) {
            outbox.extend_from_slice(&head);
            net.share(conn, Box::new(value));
            let outbox = net.outbox(conn).expect("it was just used");
            client.complete(slot, outbox, |out| out.extend_from_slice(CRLF));
        }
        true
    }

    pub fn add(&mut self, conn: ConnId, slot: SlotId, reply: Pieces) {
        let owes_removed = matches!(reply, Pieces::Transaction(_));
        self.running.push_back(Running {
            conn,
            slot,
            reply,
            is_stalled: false,
            owes_removed,
            waits_since: None,
        });
    }

    /// Whether removed data are on their way to a client, which frees memory without any further entry.
    pub fn sends_removed(&self) -> bool {
        self.running.iter().any(|it| it.owes_removed)
    }

    pub fn has_work(&self, net: &Net) -> bool {
        let has_read = |it: &Running| it.is_stalled && net.outbox_len(it.conn) <= UNREAD_BYTES;
        self.has_moved || self.running.iter().any(has_read)
    }

    /// Once a turn. Returns the connections that have got all of a reply.
    pub fn send(
        &mut self,
        clients: &mut RedisClients<'_>,
        node: &mut Node,
        net: &mut Net,
        now: Instant,
    ) -> Vec<ConnId> {
        let (running, mut pieces, mut answered) = (&mut self.running, 0, Vec::new());
        for _ in 0..running.len() {
            let Some(mut it) = running.pop_front() else { break };
            let is_stalled = net.outbox_len(it.conn) > UNREAD_BYTES;
            let (Some(client), Some(outbox)) = (clients.get_mut(it.conn), net.outbox(it.conn))
            else {
                it.reply.discard(node);
                continue;
            };
            let is_next = client.slots.first_id() == it.slot;
            let moves = is_next && !is_stalled;
            it.is_stalled = is_stalled;
            it.owes_removed = is_next && client.has_popped;
            it.waits_since = it.waits_since.or(Some(now)).filter(|_| is_next && !moves);
            if it.is_given_up(client.has_popped, node, now) {
                clients.close(it.conn, "it does not read a long reply, or no memory is free");
            } else if moves {
                let (piece, is_last) = it.reply.next_piece();
                append_reply(outbox, piece);
                pieces += 1;
                if is_last {
                    client.complete(it.slot, outbox, |_| {});
                    answered.push(it.conn);
                    it.reply.discard(node);
                    continue;
                }
            }
            running.push_back(it);
            if pieces >= PIECES_PER_TURN {
                break;
            }
        }
        self.has_moved = pieces > 0;
        answered
    }
}
