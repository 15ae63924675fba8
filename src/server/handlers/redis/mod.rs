//! The handler of a connection that sends Redis commands, as RESP or as lines. It executes and answers
//! them in the order in which they came.
//!
//! [`commands`] reads and dispatches a command, and [`order`] says when it may begin. Each command gets
//! one of the connection's [`slots`] for its reply. While it waits for the node, that slot holds all
//! that is needed to turn the answer into the reply ([`pending`]).

pub(super) mod admin;
pub mod blocking;
pub mod client_line;
pub mod clients;
pub mod commands;
pub(crate) mod frequencies;
mod gate;
mod get_runs;
pub mod held_pops;
mod index_edits;
mod indexes;
mod key_events;
mod order;
mod ordinary;
pub mod pending;
mod redirects;
mod replica_reads;
mod replica_waits;
mod replies;
pub mod scripts;
pub(crate) mod settings;
pub mod slots;
mod slow_log;
mod state;
pub mod streamed_replies;
pub mod subscriptions;
pub(crate) mod surveys;
pub mod tracking;
pub mod transactions;
mod write_runs;

pub(crate) use admin::SAVE_TICKET;
pub(crate) use admin::UnconfirmedPause;
pub use admin::{FileSaves, Snapshots};
pub use state::RedisState;
pub(crate) use subscriptions::Outbound;
pub(crate) use write_runs::AnsweredRun;

use super::change_streams::ChangeStream;
use crate::admission::Owed;
use crate::admission::memory::{Charge, Total};
use clients::ClientInfo;
use raftkv_node::Sequence;
use raftkv_protocol::redis;
use raftkv_protocol::redis::resp::{Arrived, SkipCommand, Version};
use raftkv_raft::Index;
use scripts::pipeline::ScriptPipeline;
use slots::Slots;
use slow_log::Unanswered;
use subscriptions::Subscriptions;
use transactions::queue::Collected;

#[derive(Debug)]
pub struct RedisHandler {
    slots: Slots,
    /// Commands that the node has not answered.
    sequence: Sequence,
    /// The next command has to wait for them.
    pub is_blocked: bool,
    /// A command has had to wait since the last blocking command that ended a pipeline.
    has_stalled: bool,
    /// A reply that it may not have received has data from a write, which the store may have no more.
    pub has_popped: bool,
    pub consumer: held_pops::Consumer,
    /// The log index of its newest answered write.
    written: Index,
    /// The log index of its newest answered write before the last barrier, which resets `written`.
    written_earlier: Index,
    /// This node has just learned that all acknowledged writes are in the log up to this index.
    /// `Index::MAX`: it has asked in vain.
    caught_up: Option<Index>,
    /// Before its last denial, the node could not make sure that it has the newest users.
    pub(super) may_lack_users: bool,
    message_barrier: subscriptions::MessageBarrier,
    shared_wait: replica_reads::SharedWait,
    /// Since when the unread commands have waited for the node to start.
    held_since: Option<std::time::Instant>,
    scripts: ScriptPipeline,
    /// What the next command asks the other members, from its first query until it is executed.
    surveys: Option<Box<surveys::commands::CommandSurveys>>,
    /// The requests of pending slots, with their expected answers, in bytes.
    awaited_bytes: usize,
    /// What this node keeps for it besides its slots: transactions, subscriptions, names.
    kept: Charge,
    /// The rest of a command that is too long.
    skip: Option<SkipCommand>,
    /// How much of a command with many arguments is there.
    arrived: Option<Arrived>,
    /// After QUIT, a four-letter word or a protocol error nothing more is read.
    is_leaving: bool,
    pub info: ClientInfo,
    /// What belongs to the next transaction.
    pub collected: Box<Collected>,
    unbundled: Option<Box<transactions::apart::Unbundled>>,
    conclusion: Option<Box<transactions::effects::Conclusion>>,
    /// Replies that become parts of another reply are collected here.
    aside: Option<Vec<u8>>,
    pub stream: Option<ChangeStream>,
    pub subscriptions: Subscriptions,
    pub is_monitor: bool,
    rdb_options: admin::RdbOptions,
    /// The id of the import that the connection claims to belong to.
    import: Option<u64>,
    unanswered: Unanswered,
    /// The newest command, unless it was refused. Its errors count as its failures.
    pub(crate) command: Option<&'static redis::Row>,
}

impl RedisHandler {
    /// `all_held`: bytes of the waiting replies of all clients. `all_kept`: what else is kept for them.
    pub fn new(info: ClientInfo, all_held: &Total, all_kept: &Total) -> Self {
        RedisHandler {
            slots: Slots::new(all_held, all_kept),
            sequence: Sequence::default(),
            is_blocked: false,
            has_stalled: false,
            has_popped: false,
            consumer: held_pops::Consumer::default(),
            written: 0,
            written_earlier: 0,
            caught_up: None,
            may_lack_users: false,
            message_barrier: subscriptions::MessageBarrier::default(),
            shared_wait: replica_reads::SharedWait::default(),
            held_since: None,
            scripts: ScriptPipeline::default(),
            surveys: None,
            awaited_bytes: 0,
            kept: Charge::new(all_kept),
            skip: None,
            arrived: None,
            is_leaving: false,
            info,
            collected: Box::default(),
            unbundled: None,
            conclusion: None,
            aside: None,
            stream: None,
            subscriptions: Subscriptions::default(),
            is_monitor: false,
            rdb_options: admin::RdbOptions::default(),
            import: None,
            unanswered: Unanswered::default(),
            command: None,
        }
    }

    pub fn version(&self) -> Version {
        self.info.version
    }

    pub fn kept_bytes(&self) -> usize {
        self.kept.bytes() + self.slots.kept_bytes()
    }

    /// What is kept for it may have changed.
    pub fn recount(&mut self) {
        let stream = self.stream.as_ref().map_or(0, ChangeStream::kept_bytes);
        let others = self.info.bytes() + stream + self.subscriptions.kept_bytes();
        let concluding = self.conclusion.as_ref().map_or(0, |it| it.kept_bytes());
        self.kept.set(self.collected.kept_bytes() + concluding + others);
    }

    /// Bytes of replies that wait for an earlier one.
    pub fn held_bytes(&self) -> usize {
        self.slots.held_bytes() + self.conclusion.as_ref().map_or(0, |it| it.held_bytes())
    }

    pub fn owed(&self) -> Owed {
        Owed {
            answers: self.slots.len(),
            bytes: self.awaited_bytes + self.slots.held_bytes(),
            queued_bytes: self.collected.bytes(),
            has_scripts: !self.scripts.is_empty(),
        }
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

    /// Like `leave`, but a subscriber keeps its connection and its messages until `stop_listening`.
    pub fn stop_reading(&mut self) {
        self.is_leaving = true;
    }

    /// Ends its change stream, its subscriptions and `MONITOR`.
    pub fn stop_listening(&mut self) {
        (self.stream, self.is_monitor) = (None, false);
        self.subscriptions = Subscriptions::default();
    }

    /// Whether it gets messages that do not follow from its own reads.
    pub fn listens(&self) -> bool {
        self.is_monitor || self.info.is_broadcast || !self.subscriptions.is_empty()
    }

    /// Which commands are allowed, if not all are.
    pub fn context(&self) -> Option<redis::AllowedCommands> {
        if self.stream.is_some() {
            return Some(redis::AllowedCommands::STREAMING);
        }
        let is_mixed = self.version() == Version::Resp2 && !self.subscriptions.is_empty();
        // As in Redis, the rest of a transaction runs after its `SUBSCRIBE`.
        (is_mixed && self.unbundled.is_none()).then_some(redis::AllowedCommands::SUBSCRIBED)
    }

    /// Whether the next command is its first.
    pub fn is_new(&self) -> bool {
        self.slots.next_id() == 0
    }

    /// Writes a reply that does not need the node, after those of earlier commands.
    fn reply_in_order(&mut self, reply: Vec<u8>, outbox: &mut Vec<u8>) {
        match &mut self.aside {
            Some(aside) => aside.extend(reply),
            None => self.slots.push_ready(reply),
        }
        self.slots.write_ready(outbox);
    }

    /// Writes a message that answers no command. It waits behind the replies to earlier commands, except
    /// that of a blocking command, which may never come.
    pub(super) fn push_message(&mut self, message: Vec<u8>, outbox: &mut Vec<u8>) {
        if let Some(transaction) = &mut self.unbundled {
            return transaction.messages.extend(message);
        }
        if let Some(messages) = self.conclusion.as_mut().and_then(|it| it.messages()) {
            return messages.extend(message);
        }
        match self.slots.len() == 1 && self.slots.waiter().is_some() {
            true => outbox.extend_from_slice(&message),
            false => self.reply_in_order(message, outbox),
        }
    }
}
