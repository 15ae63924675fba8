//! What a Redis client gets from a node that cannot serve, or that may not know its user yet.
//!
//! Such a node answers questions about itself, and stale reads. Any other command stays unread until
//! the node has started, for at most `--request-timeout`. `LOADING` ends the connection: libraries
//! repeat a whole pipeline after that error, so no later command of it may run.
//!
//! During a restore, the same happens only to the commands that use keys.

use super::RedisHandler;
use super::commands::Words;
use super::subscriptions::pubsub::concerns_log;
use crate::admission::{Pause, Step};
use crate::handlers::context::Context;
use raftkv_kv::{FailureCode, following, is_pop};
use raftkv_node::{BELOW_FLOOR, Node, Service};
use raftkv_protocol::acl::{AclQuery, Credentials};
use raftkv_protocol::redis::{Action, Admin, ClientCommand, Local, TransactionCommand};
use std::time::Instant;

const LOADING: &str = "LOADING this node is catching up with the cluster; nothing was done, \
    try again or ask another node";
const DISK_IS_FULL: &str = "LOADING this node has no disk space for its log; nothing was done, \
    make space or ask another node";

fn credentials_of(action: &Action) -> Option<&Credentials> {
    match action {
        Action::Local(Local::Auth(credentials)) => Some(credentials),
        Action::Local(Local::Hello(greeting)) => greeting.credentials.as_ref(),
        _ => None,
    }
}

fn subscribes_to_log(action: &Action) -> bool {
    let Action::Local(Local::Subscribe(it) | Local::ShardSubscribe(it)) = action else {
        return false;
    };
    it.wanted && concerns_log(it)
}

/// Whether the command should wait for the start, although a starting node can answer it.
fn is_taken_for_readiness(action: &Action, node: &Node) -> bool {
    // A library waits for the reply to its name. So its `SUBSCRIBE` arrives once it can take effect.
    if matches!(action, Action::Local(Local::Client(ClientCommand::SetLibraryName(_)))) {
        return !node.is_cut_off();
    }
    // Scripts wait for a login. No operator has to ask why if the start depends on no other node.
    let is_alone = node.config().initial.len() == 1 && node.raft().membership().members.len() <= 1;
    credentials_of(action).is_some() && (is_alone || node.has_caught_up_once())
}

/// No message or notification that this node has applied while it started is later.
fn last_message_ms(context: &Context<'_>) -> u64 {
    let notifies = context.shared.redis.notifications().is_on();
    let of_notifications = if notifies { context.node.machine().clock_ms() } else { 0 };
    context.node.start_published_ms().max(of_notifications)
}

/// Whether the command only asks about this node, or only concerns its own connection.
fn is_about_node(local: &Local) -> bool {
    match local {
        Local::Ok
        | Local::Error(_)
        | Local::Echo(_)
        | Local::Info { .. }
        | Local::Help { .. }
        | Local::Subcommands(_)
        | Local::Select(_)
        | Local::Quit
        | Local::Reset
        | Local::Hello(_)
        | Local::Auth(_)
        | Local::ReadOnly(_)
        | Local::Time
        | Local::Commands(_)
        | Local::KeyFlags(_)
        | Local::Word(_)
        | Local::Why
        | Local::Raft(_)
        | Local::Sentinel(_)
        | Local::Role
        | Local::Cluster(_) => true,
        Local::Acl(query) => matches!(query, AclQuery::WhoAmI | AclQuery::Help),
        Local::Admin(command) => {
            matches!(
                command,
                Admin::LastSave | Admin::Latency(_) | Admin::MemoryStats | Admin::Modules
            )
        }
        Local::Client(command) => !matches!(
            command,
            ClientCommand::Kill(_) | ClientCommand::KillAt(_) | ClientCommand::Tracking(Some(_))
        ),
        Local::Subscribe(it) | Local::ShardSubscribe(it) => !it.wanted || !concerns_log(it),
        _ => false,
    }
}

impl RedisHandler {
    /// `None`: the command goes on as usual.
    #[cold]
    pub(super) fn pass_gate(
        &mut self,
        context: &mut Context<'_>,
        words: &Words<'_>,
        name: &str,
        action: &Action,
    ) -> Option<Step> {
        if credentials_of(action)
            .is_some_and(|it| self.info.login.clone().log_in(context.node.users(), it).is_err())
        {
            return self.await_users(context, words).err().map(Err);
        }
        let service = context.node.service();
        if service == Service::Starting && is_taken_for_readiness(action, context.node) {
            return self.hold(context, words).err().map(Err);
        }
        if service == Service::Restoring && self.waits_for_restore(name, action) {
            let held = self.hold(context, words);
            return Some(held.and_then(|()| context.last_words(self, following::LOADING)));
        }
        if service.is_up_to_date() || self.needs_no_service(action, context.node) {
            self.end_hold(context, words)?;
            // The turns of a start are long, so the command may have lain in its socket all this time.
            let waited = context.now - context.shared.redis.opened_at;
            let arrived_ms = context.node.now_ms().saturating_sub(waited.as_millis() as u64);
            // The client may rely on the messages that were published while it was held.
            let is_late = subscribes_to_log(action) && last_message_ms(context) > arrived_ms;
            return is_late.then(|| context.last_words(self, LOADING));
        }
        if service == Service::Starting
            && let Err(pause) = self.hold(context, words)
        {
            return Some(Err(pause));
        }
        context.shared.redis.held_pops.note_failed_client();
        if context.node.awaits_disk_space() {
            return Some(context.last_words(self, DISK_IS_FULL));
        }
        let raft = context.node.raft();
        if raft.leader().is_some() && context.node.is_below_floor() {
            return Some(
                context.last_words(self, &format!("LOADING {BELOW_FLOOR}; nothing was done")),
            );
        }
        if raft.leader().is_some() || subscribes_to_log(action) {
            return Some(context.last_words(self, LOADING));
        }
        // Its queue may be protected by an entry that this node has not applied.
        self.consumer.is_worker |= is_pop(name);
        self.note_no_majority(FailureCode::NoLeader, &mut context.shared.redis.held_pops);
        self.leave_after(FailureCode::NoLeader);
        if self.consumer.is_cut_off {
            return Some(Err(Pause::NeedMore));
        }
        if matches!(action, Action::Transaction(TransactionCommand::Watch(_))) {
            self.collected.fail_watch();
        }
        let error = format!(
            "CLUSTERDOWN no leader is known in term {}; nothing was done, try again",
            raft.term()
        );
        Some(self.refuse_command(context, words, &error))
    }

    fn waits_for_restore(&self, name: &str, action: &Action) -> bool {
        match action {
            Action::Local(local) => matches!(local, Local::Functions(_)),
            Action::Transaction(command) => {
                matches!(command, TransactionCommand::Exec(_) | TransactionCommand::Watch(_))
            }
            // `FLUSHALL` ends a restore.
            _ if matches!(name, "flushall" | "publish" | "spublish") => {
                self.collected.is_queueing()
            }
            _ => true,
        }
    }

    fn needs_no_service(&self, action: &Action, node: &Node) -> bool {
        use TransactionCommand::{Discard, Multi, Unwatch};
        let is_trusted = node.has_caught_up_once() || self.info.login.is_authenticated();
        let reads_stale = self.info.read_only && node.has_state() && !self.collected.is_queueing();
        match action {
            Action::Store { request, .. } => reads_stale && !request.is_write(),
            Action::Scan { .. } => reads_stale,
            Action::Local(Local::Changes { from: Some(_), .. }) => {
                node.has_state() && node.service() == Service::Starting
            }
            Action::Local(Local::Admin(Admin::Shutdown { .. })) => is_trusted,
            // The cluster may have got a password meanwhile, but monitoring must go on without a leader.
            Action::Local(
                Local::Config(_) | Local::SlowLog(_) | Local::Client(ClientCommand::List(_)),
            ) => is_trusted || (node.is_cut_off() && !node.raft().membership().is_empty()),
            // Balancers check a node so.
            Action::Local(Local::Ping(_)) => reads_stale || !node.is_loading(),
            Action::Local(local) => is_about_node(local),
            // After a refused `MULTI`, the rest of its pipeline would run outside the transaction.
            Action::Transaction(command) => matches!(command, Multi | Discard | Unwatch),
            Action::Script(_) | Action::Index(_) => false,
        }
    }

    /// Clients take a refused password or permission for final. So this node first makes sure that it
    /// has every acknowledged change of users, if it can.
    #[cold]
    pub(super) fn await_users(&mut self, context: &mut Context<'_>, words: &Words<'_>) -> Step {
        let node = &*context.node;
        let caught_up = self.caught_up.take();
        self.may_lack_users =
            caught_up.map_or(node.is_cut_off(), |index| index > node.machine().applied());
        if !node.is_cut_off() || node.raft().membership().is_empty() {
            if !context.shared.access.knows_passwords(node) {
                return self.hold(context, words);
            }
            if caught_up.is_none() && node.may_lag() {
                if self.sequence.is_empty() {
                    self.catch_up(context);
                }
                return Err(self.stall());
            }
        }
        self.end_hold(context, words);
        Ok(())
    }

    /// Comes before the refusal of a database, in which the rest of the log may have keys.
    #[cold]
    pub(super) fn await_start(&mut self, context: &mut Context<'_>, words: &Words<'_>) -> Step {
        if context.node.service() == Service::Starting { self.hold(context, words) } else { Ok(()) }
    }

    /// Leaves the command unread, unless its time is over.
    fn hold(&mut self, context: &mut Context<'_>, words: &Words<'_>) -> Step {
        let deadline = *self.held_since.get_or_insert(context.now) + context.config.request_timeout;
        if context.now < deadline {
            self.has_stalled = true;
            context.shared.access.penalties.hold_until(context.conn, deadline);
            return Err(Pause::Stalled);
        }
        self.end_hold(context, words);
        Ok(())
    }

    /// Returns since when the command was held. The rest of its pipeline has waited just as long.
    fn end_hold(&mut self, context: &Context<'_>, words: &Words<'_>) -> Option<Instant> {
        if words.bytes < context.unread.len() { self.held_since } else { self.held_since.take() }
    }

    /// A command has failed. The connection ends after `CLUSTERDOWN`, because only that makes a client
    /// with one shared connection look for another node. A client that has asked for stale reads stays,
    /// and so does a person at `nc`.
    pub(super) fn leave_after(&mut self, code: FailureCode) {
        if code == FailureCode::NoLeader && !self.info.read_only && !self.info.sends_lines {
            self.leave();
        }
    }

    /// This node has stalled. Returns whether to close the connection at once. Otherwise it closes after
    /// its replies, unless its client has asked for stale reads.
    pub fn leave_stalled_node(&mut self, is_tracking: bool) -> bool {
        let is_blocked = self.slots.waiter().is_some();
        if !self.info.read_only
            || is_blocked
            || is_tracking
            || self.listens()
            || self.stream.is_some()
        {
            self.leave();
        }
        is_blocked || (self.is_leaving() && self.slots.len() == 0)
    }
}
