//! Keeps the order of a pipeline: its commands have the effects and replies that they would have if each
//! were sent after the reply to the one before.
//!
//! By default a command waits until the earlier ones are answered, and until this node has applied the
//! connection's writes. There are two exceptions. Requests to the store wait only if
//! [`Sequence`](crate::node::Sequence) says so, and commands that concern nothing but their own
//! connection never wait.

use super::RedisHandler;
use super::logged_reads::LOGGED_READS_MAX;
use super::pending::Pending;
use crate::kv::{Answer, Request};
use crate::node::RequestKind;
use crate::protocol::redis::{Action, Call, ClientCommand, Local, TransactionCommand};
use crate::raft::Index;
use crate::server::admission::Pause;
use crate::server::handlers::context::Context;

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
    fn kind_of(&self, action: &Action) -> Option<RequestKind> {
        use TransactionCommand::{Discard, Exec, Multi, Unwatch, Watch};
        match action {
            Action::Transaction(Exec(_)) => Some(self.collected.kind_of_exec()),
            Action::Local(Local::Quit | Local::Reset) => Some(RequestKind::Alone),
            _ if self.collected.is_queueing() => None,
            Action::Store { request, .. } => Some(RequestKind::of(request)),
            Action::Scan { .. } => Some(RequestKind::Search),
            Action::Transaction(Watch(_)) => Some(RequestKind::Read),
            Action::Transaction(Multi | Discard | Unwatch) => None,
            Action::Local(local) if is_independent(local) => None,
            _ => Some(RequestKind::Alone),
        }
    }

    /// Stalls the connection unless the command may be executed now. Returns the result of
    /// [`RedisHandler::logged_read`] for a read that follows earlier writes through the log instead.
    #[inline]
    pub(super) fn keep_order(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        action: &Action,
        is_blocking: bool,
    ) -> Result<Option<(Request, Option<u64>)>, Pause> {
        let caught_up = self.caught_up.take();
        if !self.scripts.is_empty() {
            let may_follow = self.scripts.may_be_followed_by(action, context.node)
                && !self.may_lack_script(context, action);
            return if may_follow { Ok(None) } else { Err(self.stall()) };
        }
        let kind = if is_blocking { Some(RequestKind::Alone) } else { self.kind_of(action) };
        let Some(kind) = kind else { return Ok(None) };
        // With READONLY this node answers from its present state: after all earlier writes.
        let led_term = if self.info.read_only { None } else { context.node.term_in_charge() };
        if self.sequence.must_wait(kind, led_term) {
            let is_read = kind == RequestKind::Read;
            let logged = is_read.then(|| self.logged_read(context, call, action)).flatten();
            return logged.map(Some).ok_or_else(|| self.stall());
        }
        if kind == RequestKind::Write {
            self.loggable_reads = LOGGED_READS_MAX;
            return Ok(None);
        }
        if caught_up.is_none()
            && (self.must_catch_up(context, action) || self.may_lack_script(context, action))
        {
            self.catch_up(context);
            return Err(self.stall());
        }
        if matches!(action, Action::Transaction(TransactionCommand::Exec(_))) {
            self.collected.check_absent_keys(context.node.machine(), caught_up.unwrap_or(0));
        }
        Ok(None)
    }

    /// The connection goes on when all its requests are answered.
    pub(super) fn stall(&mut self) -> Pause {
        self.is_blocked = true;
        self.consumer.note_stall();
        Pause::Stalled
    }

    /// Whether the command depends on entries that this node may not have applied. A follower gets the
    /// answer to a write before it learns that the entry is committed.
    fn must_catch_up(&self, context: &Context<'_>, action: &Action) -> bool {
        let lacks_own_write = self.written > context.node.machine().applied();
        match action {
            Action::Transaction(TransactionCommand::Exec(_)) => {
                let may_lack_any = !context.node.has_applied_all_answered();
                (self.collected.watches_absent_keys() && may_lack_any)
                    || (self.collected.has_dependent_commands() && lacks_own_write)
            }
            Action::Store { request, .. } => {
                lacks_own_write && self.info.read_only && !request.is_write()
            }
            Action::Scan { .. } => lacks_own_write && self.info.read_only,
            Action::Edit(_) | Action::Script(_) | Action::Transaction(_) => false,
            Action::Local(_) => lacks_own_write,
        }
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
