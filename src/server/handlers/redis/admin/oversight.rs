//! All that looks at each command before it is executed: the audit, `MONITOR` and `CLIENT PAUSE`.

use super::monitor::Monitors;
use crate::net::ConnId;
use crate::protocol::acl;
use crate::protocol::redis::{Action, Admin, Call, Flag, Local, PauseScope, TransactionCommand};
use crate::server::admission::{Pause, Step};
use crate::server::handlers::context::Context;
use crate::server::handlers::redis::RedisHandler;
use std::time::Instant;

#[derive(Debug)]
pub struct Oversight {
    /// Whether any of the fields below wants to see commands.
    is_active: bool,
    is_audited: bool,
    pub monitors: Monitors,
    pause: Option<(Instant, PauseScope)>,
}

impl Oversight {
    pub fn new(is_audited: bool) -> Self {
        Oversight { is_active: is_audited, is_audited, monitors: Monitors::default(), pause: None }
    }

    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_active
    }

    pub fn has_pause(&self) -> bool {
        self.pause.is_some()
    }

    /// The audit leaves out reads.
    pub fn sees_reads(&self) -> bool {
        !self.monitors.is_empty() || self.pause.is_some()
    }

    pub(super) fn update(&mut self) {
        self.is_active = self.is_audited || self.sees_reads();
    }

    /// As in Redis, a further pause can only make the present one longer or stricter.
    pub(super) fn pause(&mut self, until: Instant, scope: PauseScope) {
        let (old_until, old_scope) = self.pause.unwrap_or((until, scope));
        self.pause = Some((until.max(old_until), scope.max(old_scope)));
        self.update();
    }

    pub(super) fn end_pause_at(&mut self, now: Instant) {
        self.pause = self.pause.map(|_| (now, PauseScope::Writes));
    }

    /// Returns whether a pause has just ended.
    pub(super) fn end_pause_if_due(&mut self, now: Instant) -> bool {
        let has_ended = self.pause.take_if(|(until, _)| *until <= now).is_some();
        self.update();
        has_ended
    }

    pub fn forget(&mut self, conn: ConnId) {
        self.monitors.remove(conn);
        self.update();
    }
}

impl RedisHandler {
    /// The command is about to be executed. During a pause it stays unread instead.
    #[cold]
    pub(in crate::server::handlers::redis) fn oversee(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        action: &Action,
    ) -> Step {
        // A command with surveys has been here before its first query.
        if self.surveys.is_some() {
            return Ok(());
        }
        let pause = context.shared.redis.oversight.pause;
        if pause.is_some_and(|(_, scope)| self.is_paused(context, scope, call, action)) {
            context.shared.access.penalties.hold(context.conn);
            return Err(Pause::Stalled);
        }
        context.audit(self.info.login.name(), || acl::audited_call(call));
        context.shared.redis.oversight.monitors.note(call, self.info.db, &self.info.remote);
        Ok(())
    }

    fn is_paused(
        &self,
        context: &Context<'_>,
        scope: PauseScope,
        call: &Call<'_>,
        action: &Action,
    ) -> bool {
        match (scope, action) {
            // Unlike in Redis, an operator can always log in and end a pause.
            (_, Action::Local(Local::Admin(Admin::Unpause))) => false,
            (PauseScope::All, _) => !call.row.has(Flag::NoAuth),
            (_, Action::Local(Local::Publish { .. })) => true,
            (_, Action::Transaction(TransactionCommand::Exec(_))) => {
                self.collected.may_write()
                    || self.collected.scripts().any(|script| !self.only_reads(context, script))
            }
            (_, Action::Script(script)) => !self.only_reads(context, script),
            _ => {
                acl::audited_call(call).is_some_and(|it| !it.is_admin)
                    || call.row.categories.contains("write")
            }
        }
    }
}
