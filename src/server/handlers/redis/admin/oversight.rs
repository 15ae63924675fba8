//! All that looks at each command before it is executed: the audit, `MONITOR` and `CLIENT PAUSE`.

use super::monitor::Monitors;
use super::pause::ClientPause;
use crate::admission::{Pause, Step};
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use raftkv_net::ConnId;
use raftkv_protocol::acl;
use raftkv_protocol::binary::message::PauseOrder;
use raftkv_protocol::redis::{Action, Admin, Call, Flag, Local, PauseScope, TransactionCommand};
use std::time::Instant;

#[derive(Debug)]
pub struct Oversight {
    /// Whether any of the fields below wants to see commands.
    is_active: bool,
    is_audited: bool,
    pub monitors: Monitors,
    pub(crate) pause: ClientPause,
}

impl Oversight {
    pub fn new(is_audited: bool) -> Self {
        let (monitors, pause) = Default::default();
        Oversight { is_active: is_audited, is_audited, monitors, pause }
    }

    #[inline]
    pub fn is_active(&self) -> bool {
        self.is_active
    }

    pub fn has_pause(&self) -> bool {
        self.pause.scope().is_some()
    }

    /// The audit leaves out reads.
    pub fn sees_reads(&self) -> bool {
        !self.monitors.is_empty() || self.has_pause()
    }

    pub(super) fn update(&mut self) {
        self.is_active = self.is_audited || self.sees_reads();
    }

    /// See [`ClientPause::obey`].
    pub(crate) fn obey_pause(&mut self, order: PauseOrder, now: Instant) -> bool {
        let is_obeyed = self.pause.obey(order, now);
        self.update();
        is_obeyed
    }

    /// Returns whether a pause has just ended.
    pub(super) fn end_pause_if_due(&mut self, now: Instant) -> bool {
        let has_ended = self.pause.end_if_due(now);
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
    pub(in crate::handlers::redis) fn oversee(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        action: &Action,
    ) -> Step {
        // A command with surveys has been here before its first query. A pause may have begun since,
        // also by that command, and only a write must not pass it.
        let is_back = self.surveys.is_some();
        let scope = context.shared.redis.oversight.pause.scope();
        let scope = scope.map(|scope| if is_back { PauseScope::Writes } else { scope });
        if scope.is_some_and(|scope| self.is_paused(context, scope, call, action)) {
            context.shared.access.penalties.hold(context.conn);
            return Err(Pause::Stalled);
        }
        if is_back {
            return Ok(());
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
            // Leases go on expiring, so their holders must be able to renew them.
            _ if call.row.name == "lease|keepalive" => false,
            _ => {
                acl::audited_call(call).is_some_and(|it| !it.is_admin)
                    || call.row.categories.contains("write")
            }
        }
    }
}
