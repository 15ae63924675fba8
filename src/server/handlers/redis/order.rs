//! Keeps the order of a pipeline: its commands have the effects and replies that they would have if each
//! were sent after the reply to the one before.
//!
//! By default a command waits until the earlier ones are answered, and until this node has applied the
//! connection's writes. There are two exceptions. Requests to the store, with scripts and messages, wait
//! only if [`Sequence`](raftkv_node::Sequence) says so. Commands that concern nothing but their own
//! connection never wait.

use super::RedisHandler;
use super::pending::Pending;
use crate::admission::Pause;
use crate::handlers::context::Context;
use raftkv_kv::{Answer, Request};
use raftkv_node::RequestKind;
use raftkv_protocol::redis::{Action, Call, ClientCommand, Local, TransactionCommand};
use raftkv_raft::{Index, Raft};

/// Whether no earlier request can change its reply, and it cannot change the result of one.
pub(super) fn is_independent(local: &Local) -> bool {
    matches!(
        local,
        Local::Ok
            | Local::Error(_)
            | Local::Ping(_)
            | Local::Echo(_)
            | Local::Select(_)
            | Local::Client(ClientCommand::Cache(_) | ClientCommand::Replies(_))
    )
}

impl RedisHandler {
    /// `None`: the command never waits.
    #[inline]
    fn kind_of(&self, action: &Action, context: &Context<'_>) -> Option<RequestKind> {
        use TransactionCommand::{Discard, Exec, Multi, Unwatch, Watch};
        match action {
            Action::Transaction(Exec(id)) => Some(
                self.collected.kind_of_exec(self.scripts.kind_of_next(*id), context.node.machine()),
            ),
            Action::Local(Local::Quit | Local::Reset) => Some(RequestKind::Alone),
            _ if self.collected.is_queueing() => None,
            Action::Store { request, .. } => Some(RequestKind::of(request)),
            Action::Script(call) => Some(self.scripts.kind_of_next(call.request)),
            Action::Local(Local::Subscribe(it) | Local::ShardSubscribe(it))
                if it.wanted && self.may_subscribe_early(context) =>
            {
                None
            }
            Action::Scan { .. } | Action::Local(Local::Subscribe(_) | Local::ShardSubscribe(_)) => {
                Some(RequestKind::Search)
            }
            Action::Local(local) if self.follows_messages(local, context) => {
                Some(RequestKind::Search)
            }
            Action::Local(Local::Publish { .. }) if context.shared.redis.logs_messages() => {
                Some(RequestKind::Write)
            }
            Action::Transaction(Watch(_)) => Some(RequestKind::Read),
            Action::Transaction(Multi | Discard | Unwatch) => None,
            Action::Local(local) if is_independent(local) => None,
            _ => Some(RequestKind::Alone),
        }
    }

    /// Stalls the connection unless the command, which has so many bytes, may be executed now.
    #[inline]
    pub(super) fn keep_order(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        action: &Action,
        bytes: usize,
        is_blocking: bool,
    ) -> Result<(), Pause> {
        let caught_up = self.caught_up.take();
        let Some(mut kind) = self.kind_of(action, context) else { return Ok(()) };
        if is_blocking || (kind == RequestKind::Write && self.may_lack_script(context, action)) {
            kind = RequestKind::Alone;
        }
        // With READONLY this node answers from its present state: after all earlier writes.
        let token = if self.info.read_only { None } else { context.node.order_token() };
        if self.sequence.must_wait(kind, token) {
            return Err(self.stall());
        }
        let barrier = std::mem::take(&mut self.message_barrier);
        if kind == RequestKind::Write {
            return Ok(());
        }
        if let Action::Local(local) = action
            && self.follows_messages(local, context)
        {
            return self.await_messages(context, bytes, barrier);
        }
        // A barrier brings scripts only from another leader, and would delay the survey for them.
        let needs_barrier = |raft: &Raft| {
            raft.leader().is_some() && (!raft.is_leader() || matches!(action, Action::Local(_)))
        };
        if caught_up.is_none()
            && (self.must_catch_up(context, action)
                || (self.may_lack_script(context, action) && needs_barrier(context.node.raft())))
        {
            self.catch_up(context);
            return Err(self.stall());
        }
        if self.info.read_only && matches!(action, Action::Store { .. } | Action::Scan { .. }) {
            // The command needs no second barrier after this wait.
            self.await_received_entries(context).inspect_err(|_| self.caught_up = caught_up)?;
        }
        if kind == RequestKind::Alone
            && (self.info.port.is_standalone() || matches!(action, Action::Local(Local::Admin(_))))
            && let Err(pause) = self.await_surveys(context, call, action)
        {
            // The command needs no second barrier after its surveys.
            self.caught_up = caught_up;
            return Err(pause);
        }
        if matches!(action, Action::Transaction(TransactionCommand::Exec(_))) {
            self.collected.check_absent_keys(context.node.machine(), caught_up.unwrap_or(0));
        }
        Ok(())
    }

    /// The connection goes on when all its requests are answered.
    pub(super) fn stall(&mut self) -> Pause {
        self.is_blocked = true;
        self.has_stalled = true;
        Pause::Stalled
    }

    /// Whether the command depends on entries that this node may not have applied. A follower gets the
    /// answer to a write before it learns that the entry is committed.
    fn must_catch_up(&self, context: &mut Context<'_>, action: &Action) -> bool {
        let lacks_own_write = self.written > context.node.machine().applied();
        match action {
            Action::Transaction(TransactionCommand::Exec(_)) => {
                (self.collected.must_check_absent_keys(context.node.machine())
                    && !context.node.has_applied_all_for(&self.collected.read_of_watched()))
                    || (self.collected.has_dependent_commands() && lacks_own_write)
            }
            Action::Store { request, .. } => {
                lacks_own_write && self.info.read_only && !request.is_write()
            }
            Action::Scan { .. } => lacks_own_write && self.info.read_only,
            Action::Script(_) | Action::Index(_) | Action::Transaction(_) => false,
            // A subscription begins after the writes that this node has answered, applied or not.
            Action::Local(Local::Subscribe(_) | Local::ShardSubscribe(_)) => false,
            Action::Local(Local::PubSub(_) | Local::ShardPubSub(_)) => {
                lacks_own_write || context.shared.redis.counts_lag(context.node)
            }
            Action::Local(_) => lacks_own_write,
        }
    }

    /// Whether this node's state may decide that a transaction fails. A delete may have been
    /// acknowledged elsewhere, so the connection first stalls for a barrier.
    pub(super) fn knows_state(&mut self, context: &mut Context<'_>) -> Result<bool, Pause> {
        if let Some(index) = self.caught_up.take() {
            return Ok(index <= context.node.machine().applied());
        }
        if self.collected.has_failed() {
            return Ok(true);
        }
        if self.sequence.is_empty() {
            if context.node.has_applied_all_answered() {
                return Ok(true);
            }
            self.catch_up(context);
        }
        Err(self.stall())
    }

    /// Sends a barrier, which has no reply. If it fails, the command goes on all the same, so that
    /// a node without a leader still answers.
    pub(super) fn catch_up(&mut self, context: &mut Context<'_>) {
        self.written_earlier = self.written_earlier.max(std::mem::take(&mut self.written));
        self.submit(context, Pending::CatchUp, RequestKind::Alone, Request::barrier());
    }

    /// Takes the answer to the barrier of [`RedisHandler::catch_up`].
    pub(super) fn note_caught_up(&mut self, answer: &Answer) {
        let index = if let Answer::Found { index, .. } = answer { *index } else { Index::MAX };
        self.caught_up = Some(index);
    }

    #[inline]
    pub(super) fn note_written(&mut self, answer: &Answer) {
        if let Answer::Written { index, .. } = answer {
            self.written = self.written.max(*index);
        }
    }
}
