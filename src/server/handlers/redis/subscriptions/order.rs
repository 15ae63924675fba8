//! Where a subscriber's commands stand among the messages.
//!
//! `SUBSCRIBE` takes effect when it arrives, because many libraries do not wait for its reply. So at a
//! follower it may hear a message that another node has just acknowledged. It also passes the reads and
//! writes of its own pipeline, and does not hear what those writes publish.
//!
//! `PING`, `UNSUBSCRIBE`, `RESET` and `QUIT` follow every message that was acknowledged before them, for
//! which a follower needs a barrier. That wait ends early when a `SUBSCRIBE` arrives behind them.

use super::losses::is_own_channel;
use crate::admission::{Pause, Step};
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use crate::handlers::redis::pending::Pending;
use crate::handlers::redis::slots::SlotId;
use raftkv_config::Config;
use raftkv_kv::Request;
use raftkv_node::{Node, RequestKind};
use raftkv_protocol::redis::Local;
use raftkv_protocol::redis::resp::{self, TextLimits, TextStep};
use raftkv_raft::Index;

/// So many of a waiting subscriber's bytes are read, and searched for a `SUBSCRIBE`.
const LOOK_AHEAD_BYTES: usize = 64 * 1024;
/// Enough for a library's greeting and some channels, and too little to take other clients' shares.
const URGENT_BYTES_MAX: usize = 1024;

/// The state of a connection's newest barrier.
#[derive(Debug, Default, Clone, Copy)]
pub(in crate::handlers::redis) struct MessageBarrier {
    /// The commands in so many of the unread bytes need no further barrier.
    covered_bytes: usize,
    is_awaited: bool,
}

/// Where a subscription begins.
#[derive(Debug, Clone, Copy, Default)]
pub struct Since {
    /// The last entry that it is not told of.
    pub index: Index,
    /// Neither is it told of the writes that its connection has sent before this slot.
    pub slot: SlotId,
}

impl RedisHandler {
    /// Whether a `SUBSCRIBE` passes the connection's unanswered reads and writes. The answer to a script
    /// does not say whether an entry is its own.
    pub(in crate::handlers::redis) fn may_subscribe_early(&self, context: &Context<'_>) -> bool {
        self.sequence.must_wait(RequestKind::Search, None)
            && self.scripts.is_empty()
            && context.shared.redis.logs_messages()
    }

    /// Whether the next command is a `SUBSCRIBE` that passes what other clients have in flight.
    #[cold]
    pub(in crate::handlers::redis) fn may_subscribe_under_load(
        &self,
        context: &Context<'_>,
    ) -> bool {
        context.admission.takes_urgent(&context.load(self.owed()))
            && context.unread.len() <= URGENT_BYTES_MAX
            && bytes_before_subscription(context.unread, context.config) == Some(0)
    }

    /// How the barrier of a subscription joins the unanswered requests. `None`: it would have to wait.
    pub(super) fn kind_of_barrier(&self, node: &Node) -> Option<RequestKind> {
        let token = node.order_token().filter(|_| self.sequence.last_write() != Index::MAX);
        [RequestKind::Search, RequestKind::Read]
            .into_iter()
            .find(|kind| !self.sequence.must_wait(*kind, token))
    }

    /// Whether the command must follow every message that was acknowledged before it.
    pub(in crate::handlers::redis) fn follows_messages(
        &self,
        local: &Local,
        context: &Context<'_>,
    ) -> bool {
        let redis = &context.shared.redis;
        let follows = match local {
            Local::Subscribe(it) | Local::ShardSubscribe(it) => !it.wanted,
            _ => matches!(local, Local::Ping(_) | Local::Quit | Local::Reset),
        };
        follows
            && !self.subscriptions.is_empty()
            && redis.logs_messages()
            && redis.pubsub.names(context.conn).any(|it| it.1 || !is_own_channel(it.0))
    }

    /// Stalls such a command, of this length, until this node has applied those messages. One barrier
    /// serves all such commands that have arrived behind each other.
    pub(in crate::handlers::redis) fn await_messages(
        &mut self,
        context: &mut Context<'_>,
        bytes: usize,
        barrier: MessageBarrier,
    ) -> Step {
        let mut covered_bytes = barrier.covered_bytes;
        let is_waiting = barrier.is_awaited && !self.sequence.is_empty();
        let may_lag = !context.node.has_applied_all_answered() && !context.node.is_cut_off();
        if may_lag && (is_waiting || bytes.max(1) > covered_bytes) {
            let Some(before) = bytes_before_subscription(context.unread, context.config) else {
                if !is_waiting {
                    covered_bytes = context.unread.len();
                    let no_reply = Pending::Shared(Vec::new());
                    self.submit(context, no_reply, RequestKind::Search, Request::barrier());
                }
                self.message_barrier = MessageBarrier { covered_bytes, is_awaited: true };
                let stalled = self.stall();
                let looks_ahead = context.unread.len() < LOOK_AHEAD_BYTES;
                return Err(if looks_ahead { Pause::StalledUntilInput } else { stalled });
            };
            covered_bytes = before;
        }
        self.message_barrier.covered_bytes = covered_bytes.saturating_sub(bytes);
        Ok(())
    }
}

/// Whether a client's input must not wait for a later turn. By then, a follower would have applied the
/// messages that have arrived together with its `SUBSCRIBE`.
#[cold]
pub(crate) fn is_urgent_subscription(unread: &[u8], config: &Config) -> bool {
    unread.len() <= URGENT_BYTES_MAX && bytes_before_subscription(unread, config).is_some()
}

/// Where the first unread command begins that subscribes to something.
fn bytes_before_subscription(unread: &[u8], config: &Config) -> Option<usize> {
    let unread = &unread[..unread.len().min(LOOK_AHEAD_BYTES)];
    let (limits, mut start) = (TextLimits::new(&config.limits), 0);
    let subscribes = |name: &[u8]| {
        ["subscribe", "psubscribe", "ssubscribe"]
            .iter()
            .any(|it| name.eq_ignore_ascii_case(it.as_bytes()))
    };
    while start < unread.len() {
        match resp::next_command(&unread[start..], &mut Vec::new(), &limits) {
            TextStep::Command { args, .. } if args.first().is_some_and(|it| subscribes(it)) => {
                return Some(start);
            }
            TextStep::Command { consumed, .. } | TextStep::Empty { consumed } => start += consumed,
            _ => break,
        }
    }
    None
}
