//! The handler of a connection that sends Redis commands, as RESP or as lines. It executes and answers
//! them in the order in which they came.
//!
//! Each command has a slot for its reply. The filled slots at the front are written to the connection.

pub mod blocking;
pub mod clients;
pub mod commands;
pub mod edits;
mod get_runs;
mod key_events;
mod logged_reads;
mod order;
mod replies;
pub mod scan_cursors;
pub mod scripts;
mod settings;
mod slow_log;
mod state;
pub mod subscriptions;
pub mod tracking;
pub mod transactions;

pub use state::RedisState;
pub(crate) use subscriptions::pubsub::Outbound;

use super::change_streams::ChangeStream;
use crate::node::Sequence;
use crate::protocol::redis;
use crate::protocol::redis::resp::{Arrived, SkipCommand, Version};
use crate::raft::Index;
use crate::server::admission::Owed;
use crate::server::admission::memory::{Charge, Total};
use clients::ClientInfo;
use edits::Editing;
use scripts::RunningScripts;
use slow_log::Unanswered;
use std::collections::VecDeque;
use subscriptions::Subscriptions;
use transactions::queue::Collected;

/// What a waiting reply takes besides its bytes.
const SLOT_BYTES: usize = 64;
/// Capacity that an empty list of slots keeps.
const KEPT_SLOTS: usize = 16;
/// From this length on, a reply is moved into the outbox.
const MOVED_REPLY_BYTES_MIN: usize = 1024 * 1024;

#[derive(Debug)]
pub struct RedisHandler {
    slots: VecDeque<Option<Vec<u8>>>,
    /// The number of the slot at the front.
    first_slot: u64,
    /// Commands that the node has not answered.
    pub sequence: Sequence,
    /// The next command has to wait for them.
    pub is_blocked: bool,
    /// The log index of its newest answered write.
    written: Index,
    /// How many more reads may follow its last write through the log.
    loggable_reads: u8,
    /// The requests of empty slots, with their expected answers, in bytes.
    pub awaited_bytes: usize,
    /// Bytes in filled slots behind an empty one.
    held: Charge,
    /// What else this node keeps for it: transactions, subscriptions, names.
    kept: Charge,
    /// The rest of a command that is too long.
    pub skip: Option<SkipCommand>,
    /// How much of a command with many arguments is there.
    arrived: Option<Arrived>,
    /// After QUIT, a four-letter word or a protocol error nothing more is read.
    is_leaving: bool,
    pub info: ClientInfo,
    /// What belongs to the next transaction.
    pub collected: Box<Collected>,
    /// A command that takes several requests, and is in flight.
    pub editing: Option<Box<Editing>>,
    pub running: Option<Box<RunningScripts>>,
    /// Its blocking command. Later commands wait behind it.
    pub waiting: Option<blocking::Waiting>,
    /// Replies that become parts of another reply are collected here.
    pub aside: Option<Vec<u8>>,
    pub stream: Option<ChangeStream>,
    pub subscriptions: Subscriptions,
    unanswered: Unanswered,
    /// The newest command, unless it was refused. Its errors count as its failures.
    pub(crate) command: Option<&'static redis::Row>,
}

impl RedisHandler {
    /// `all_held`: bytes of the waiting replies of all clients. `all_kept`: what else is kept for them.
    pub fn new(info: ClientInfo, all_held: &Total, all_kept: &Total) -> Self {
        RedisHandler {
            slots: VecDeque::new(),
            first_slot: 0,
            sequence: Sequence::default(),
            is_blocked: false,
            written: 0,
            loggable_reads: 0,
            awaited_bytes: 0,
            held: Charge::new(all_held),
            kept: Charge::new(all_kept),
            skip: None,
            arrived: None,
            is_leaving: false,
            info,
            collected: Box::default(),
            editing: None,
            running: None,
            waiting: None,
            aside: None,
            stream: None,
            subscriptions: Subscriptions::default(),
            unanswered: Unanswered::default(),
            command: None,
        }
    }

    pub fn version(&self) -> Version {
        self.info.version
    }

    pub fn kept_bytes(&self) -> usize {
        self.kept.bytes()
    }

    /// What is kept for it may have changed.
    pub fn recount(&mut self) {
        let stream = self.stream.as_ref().map_or(0, ChangeStream::kept_bytes);
        let editing = self.editing.as_ref().map_or(0, |editing| editing.bytes());
        let others = self.info.bytes() + stream + self.subscriptions.kept_bytes() + editing;
        let waiting = self.waiting.map_or(0, |waiting| waiting.bytes);
        self.kept.set(self.collected.kept_bytes() + waiting + others);
    }

    /// Bytes of replies that wait for an earlier one.
    pub fn held_bytes(&self) -> usize {
        self.held.bytes()
    }

    pub fn owed(&self) -> Owed {
        Owed { answers: self.slots.len(), bytes: self.awaited_bytes + self.held.bytes() }
    }

    pub fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// Nothing more is read. The connection closes once the client has its answers, so it gets no
    /// more messages that it does not ask for: they would delay that for ever.
    pub fn leave(&mut self) {
        self.is_leaving = true;
        self.stop_listening();
    }

    /// Ends its change stream and its subscriptions.
    pub fn stop_listening(&mut self) {
        self.stream = None;
        self.subscriptions = Subscriptions::default();
    }

    /// Which commands are allowed, if not all are.
    pub fn context(&self) -> Option<redis::AllowedCommands> {
        if self.stream.is_some() {
            return Some(redis::AllowedCommands::STREAMING);
        }
        let is_mixed = self.version() == Version::Resp2 && !self.subscriptions.is_empty();
        is_mixed.then_some(redis::AllowedCommands::SUBSCRIBED)
    }

    /// Whether the next command is its first.
    pub fn is_new(&self) -> bool {
        self.first_slot == 0 && self.slots.is_empty()
    }

    /// The place of the next answer.
    pub fn next_slot(&mut self) -> u64 {
        self.slots.push_back(None);
        self.first_slot + self.slots.len() as u64 - 1
    }

    /// The node has answered. Writes the reply, and those that waited for it, unless an earlier one
    /// is missing.
    pub fn answered(
        &mut self,
        slot: u64,
        awaited_bytes: usize,
        outbox: &mut Vec<u8>,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        self.sequence.answered();
        self.is_blocked &= !self.sequence.is_empty();
        self.awaited_bytes -= awaited_bytes;
        if slot == self.first_slot {
            self.pop_slot();
            write(outbox);
            return self.write_ready(outbox);
        }
        let mut reply = Vec::new();
        write(&mut reply);
        self.fill(slot, reply);
    }

    /// Counts bytes that wait for an answer of which they will be a part.
    pub fn hold_bytes(&mut self, bytes: usize) {
        self.held.add(bytes);
    }

    pub fn release(&mut self, bytes: usize) {
        self.held.take(bytes);
    }

    /// A reply that does not need the node, or a message that answers nothing.
    pub fn answer_at_once(&mut self, reply: Vec<u8>) {
        if let Some(aside) = &mut self.aside {
            return aside.extend(reply);
        }
        let slot = self.next_slot();
        self.fill(slot, reply);
    }

    fn fill(&mut self, slot: u64, reply: Vec<u8>) {
        let at = usize::try_from(slot - self.first_slot).expect("slots are few");
        self.held.add(SLOT_BYTES + reply.capacity());
        self.slots[at] = Some(reply);
    }

    /// Writes the replies that wait for no earlier one.
    pub fn write_ready(&mut self, outbox: &mut Vec<u8>) {
        while let Some(reply) = self.slots.front_mut().and_then(Option::take) {
            self.held.take(SLOT_BYTES + reply.capacity());
            append_reply(outbox, reply);
            self.pop_slot();
        }
    }

    #[inline]
    fn pop_slot(&mut self) {
        self.slots.pop_front();
        self.first_slot += 1;
        if self.slots.is_empty() && self.slots.capacity() > KEPT_SLOTS {
            self.slots = VecDeque::new();
        }
    }
}

/// Copying a long reply into new memory would take a page fault for every 4 KiB, all in one turn.
pub(super) fn append_reply(out: &mut Vec<u8>, mut reply: Vec<u8>) {
    if reply.len() < MOVED_REPLY_BYTES_MIN.max(out.len()) {
        return out.extend_from_slice(&reply);
    }
    reply.splice(..0, out.iter().copied());
    reply.shrink_to_fit();
    *out = reply;
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;
    use std::time::Instant;

    fn info(id: u64) -> ClientInfo {
        ClientInfo::new(id, SocketAddr::from(([127, 0, 0, 1], 1)), Instant::now())
    }

    #[test]
    fn a_long_reply_follows_what_was_there_and_keeps_its_memory() {
        let (mut out, long) = (Vec::new(), vec![7; MOVED_REPLY_BYTES_MIN]);
        let moved = long.clone();
        let address = moved.as_ptr();
        append_reply(&mut out, moved);
        assert_eq!(out.as_ptr(), address);
        out = b"before".to_vec();
        append_reply(&mut out, long.clone());
        append_reply(&mut out, b"after".to_vec());
        assert!(out == [b"before", &long[..], b"after"].concat());
    }

    #[test]
    fn waiting_replies_are_counted_until_they_are_written_or_their_client_has_gone() {
        let (all, kept) = (Total::default(), Total::default());
        let held_bytes = |bytes| SLOT_BYTES + bytes;
        let mut held = RedisHandler::new(info(1), &all, &kept);
        held.next_slot();
        held.answer_at_once(vec![0; 100]);
        let mut free = RedisHandler::new(info(2), &all, &kept);
        free.answer_at_once(vec![0; 10]);
        let mut outbox = Vec::new();
        held.write_ready(&mut outbox);
        let both = held_bytes(100) + held_bytes(10);
        assert_eq!((outbox.len(), held.held_bytes(), all.get()), (0, held_bytes(100), both));
        free.write_ready(&mut outbox);
        assert_eq!((outbox.len(), free.held_bytes(), all.get()), (10, 0, held_bytes(100)));
        drop(held);
        assert_eq!(all.get(), 0);
    }
}
