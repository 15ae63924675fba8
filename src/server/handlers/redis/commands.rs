//! The way of a Redis command: read its words, find its row in the command table, check the ACL rules,
//! run its handler, and execute the [`Action`] that the handler returns.

#![warn(clippy::wildcard_enum_match_arm)]

use super::RedisHandler;
use super::clients::CommandName;
use super::pending::Pending;
use super::subscriptions::ChannelKind::{Ordinary, Shard};
use super::transactions::effects::Conclusion;
use crate::admission::{Pause, Step};
use crate::handlers::context::{Context, Question};
use crate::handlers::unauthenticated::UNAUTHENTICATED_REQUEST_BYTES_MAX;
use crate::handlers::users::{NOT_LOGGED_IN, NotAllowed};
use raftkv_host::stamp::unix_time;
use raftkv_kv::following::READ_ONLY_REPLICA;
use raftkv_kv::redis::DB_OUT_OF_RANGE;
use raftkv_kv::redis::signature::Flag;
use raftkv_kv::{Answer, FailureCode, ReadOp, Request};
use raftkv_node::{Node, RequestKind, Service};
use raftkv_protocol::redis::resp::{self, ARGUMENTS_MAX, TextLimits, TextStep, Version};
use raftkv_protocol::redis::{
    self, Action, Call, ClientCommand, Format, Greeting, Local, RaftQuery, Row, Scope, Shape,
    TransactionCommand,
};

/// A command before it is parsed.
pub(super) struct Words<'a> {
    pub args: Vec<&'a [u8]>,
    /// Its length, in bytes.
    pub bytes: usize,
    /// It came as a line, and not as an array of RESP.
    pub is_line: bool,
}

/// What a word of a request counts besides its bytes. Its slice and its copies take four times as much.
const WORD_BYTES: usize = 32;
const SLICE_BYTES: usize = size_of::<&[u8]>();

const NO_MEMORY: &str = "OOM there is not enough free memory for a command of this size \
    (--memory-limit, --buffers-bytes-max); nothing was done, send less at a time";

pub const HELLO_WITHOUT_LOGIN: &str = "NOAUTH HELLO must be called with the client already \
    authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to \
    authenticate the client and select the RESP protocol version at the same time";

impl RedisHandler {
    /// Takes in the next command of a Redis client.
    pub fn receive(&mut self, context: &mut Context<'_>) -> Step {
        if self.conclusion.is_some() {
            return self.conclude(context);
        }
        if self.is_leaving() {
            return Err(Pause::NeedMore);
        }
        self.has_popped &= context.unsent > 0 || self.slots.len() > 0;
        self.skip_rest(context)?;
        // Not even the ACL rules are checked yet, because the request in flight may change them.
        if self.sequence.is_closed() {
            return Err(self.stall());
        }
        if context.is_full(self.owed()) && !self.may_subscribe_under_load(context) {
            return Err(Pause::Stalled);
        }
        if context.holds_too_much_for(&self.info.login, 0) {
            return context.last_words(self, NOT_LOGGED_IN);
        }
        if self.unbundled.is_some() {
            return self.take_unbundled(context);
        }
        if self.take_gets(context) {
            return Ok(());
        }
        self.take_command(context)
    }

    #[inline]
    fn take_command(&mut self, context: &mut Context<'_>) -> Step {
        let is_line = context.unread.first() != Some(&b'*');
        let mut words = Vec::new();
        let mut limits = TextLimits::new(&context.config.limits);
        let (configured, affordable) = (limits.command_bytes_max, context.request_bytes_max());
        limits.command_bytes_max = configured.min(affordable);
        if context.limits_request_of(&self.info.login) {
            limits.command_bytes_max = UNAUTHENTICATED_REQUEST_BYTES_MAX;
        }
        limits.arguments_max = affordable / SLICE_BYTES;
        if self.arrived.as_mut().is_some_and(|it| it.is_incomplete(context.unread, &limits)) {
            return Err(Pause::NeedMore);
        }
        (self.arrived, self.command) = (None, None);
        match resp::next_command(context.unread, &mut words, &limits) {
            TextStep::NeedMore { at_least } => {
                if let Some(error) = context.refuse_head(&self.info.login, at_least) {
                    return context.last_words(self, error);
                }
                self.arrived = resp::Arrived::of(context.unread);
                Err(Pause::NeedMore)
            }
            TextStep::Empty { consumed } => {
                context.consume(consumed);
                Ok(())
            }
            TextStep::Oversized { error, consumed, skip } => {
                if let Some(error) = context.refuse_head(&self.info.login, usize::MAX) {
                    return context.last_words(self, error);
                }
                context.consume(consumed);
                let lacks_memory = skip.excess == resp::Excess::Arguments
                    || (affordable < configured && skip.excess == resp::Excess::CommandBytes);
                self.skip = Some(skip);
                self.collected.fail();
                context.say_error(self, if lacks_memory { NO_MEMORY } else { &error })
            }
            TextStep::Error(resp::ProtocolError(error)) => context.last_words(self, &error),
            TextStep::CrossProtocol => {
                Err(Pause::Close("an HTTP request: this port takes no POST and no Host".into()))
            }
            TextStep::Command { args, consumed }
                if args.len() > ARGUMENTS_MAX
                    && consumed + args.len() * WORD_BYTES > affordable =>
            {
                self.take_many_words(context, &Words { args, bytes: consumed, is_line })
            }
            TextStep::Command { args, consumed } => {
                self.dispatch(context, &Words { args, bytes: consumed, is_line })
            }
        }
    }

    /// Takes a command whose words do not fit into an allocation each. A removal needs none: it goes
    /// into its entry as it is, which is there twice for a moment.
    #[cold]
    fn take_many_words(&mut self, context: &mut Context<'_>, words: &Words<'_>) -> Step {
        let is_removal = Call::new(&words.args).is_ok_and(|call| {
            let has_one_key = call.is_only_logged() && call.keys().take(2).count() == 1;
            (has_one_key || matches!(call.row.name, "del" | "unlink"))
                && call.row.has(Flag::Write)
                && !call.row.has(Flag::DenyOom)
                && !call.row.has(Flag::Blocking)
        });
        let needed_bytes = 2 * words.bytes + words.args.len() * SLICE_BYTES;
        if is_removal && context.node.script_memory_bytes().is_none_or(|free| needed_bytes <= free)
        {
            self.collected.keep_no_words();
            return self.dispatch(context, words);
        }
        context.consume(words.bytes);
        self.collected.fail();
        context.say_error(self, NO_MEMORY)
    }

    /// What the next command may have to work through, besides the bytes in the inbox. `EXEC` takes all
    /// that is queued, and `UNSUBSCRIBE` without names ends all subscriptions.
    #[inline]
    pub fn pending_bytes(&self) -> usize {
        let words = self.arrived.map_or(0, |it| it.arguments);
        self.collected.bytes() + words * WORD_BYTES + self.subscriptions.kept_bytes()
    }

    /// Drops what has come of a command that is too long.
    fn skip_rest(&mut self, context: &mut Context<'_>) -> Step {
        let Some(skip) = &mut self.skip else { return Ok(()) };
        let dropped = skip.advance(context.unread);
        let is_done = skip.is_done();
        match dropped {
            Ok(dropped) => context.consume(dropped),
            Err(resp::ProtocolError(error)) => return context.last_words(self, &error),
        }
        if !is_done {
            return Err(Pause::NeedMore);
        }
        self.skip = None;
        Ok(())
    }

    #[inline]
    pub(super) fn note_flush(&self, context: &mut Context<'_>, name: &str) {
        if matches!(name, "flushall" | "flushdb") {
            self.announce_flush(context, name);
        }
    }

    #[cold]
    fn announce_flush(&self, context: &mut Context<'_>, name: &str) {
        if let Some(files) =
            context.shared.redis.saves.files.as_mut().filter(|_| name == "flushall")
        {
            files.note_flushall();
        }
        let (user, name) = (self.info.login.name(), name.to_ascii_uppercase());
        log::info!(
            "the user '{user}' at {} sends {name} in database {}",
            self.info.remote,
            self.info.db
        );
    }

    pub(super) fn dispatch(&mut self, context: &mut Context<'_>, words: &Words<'_>) -> Step {
        if let Err(error) = context.shared.redis.node_settings.disabled_commands.check(&words.args)
        {
            return self.refuse_command(context, words, &error);
        }
        let call = match Call::new(&words.args) {
            Ok(call) => call,
            Err(error) => return self.refuse_command(context, words, &error),
        };
        if self.take_writes(context, &call, words)
            || self.take_reads(context, &call, words.bytes)
            || self.take_scripts(context, &call, words)
        {
            return Ok(());
        }
        self.take_call(context, words, call)
    }

    #[inline]
    fn error_of_database(&self, context: &Context<'_>, call: &Call<'_>) -> Option<String> {
        let databases = &context.shared.redis.node_settings.databases;
        let is_beyond = call.names_database_from(|| databases.reachable(context.node));
        is_beyond.then(|| DB_OUT_OF_RANGE.to_owned())
    }

    /// The way of a command that is no part of a run.
    #[inline(never)]
    fn take_call(&mut self, context: &mut Context<'_>, words: &Words<'_>, call: Call<'_>) -> Step {
        let allowed = self.check_user(context, &call);
        if matches!(allowed, Err(NotAllowed::Denied(_))) {
            self.await_users(context, words)?;
        }
        if let Err(error) = self.check_command(context, &call, allowed) {
            return self.refuse_command(context, words, &error);
        }
        let mut action = call.action_in(self.scope(), &context.node.cluster_limits().limits);
        if let Some(error) = self.error_of_database(context, &call) {
            self.await_start(context, words)?;
            action = Action::Local(Local::Error(error));
        }
        let is_gated = context.node.service() != Service::Serving || self.held_since.is_some();
        if (is_gated || call.command.has(redis::Flag::NoAuth))
            && let Some(step) = self.pass_gate(context, words, call.row.name, &action)
        {
            return step;
        }
        // The commands of a transaction that is executed apart have been accepted already.
        if context.shared.redis.successor.is_some()
            && self.unbundled.is_none()
            && let Some(moved) = self.redirect(&context.shared.redis, call.keys().next())
        {
            return self.refuse_command(context, words, &moved);
        }
        if context.node.machine().is_following() && self.is_refused_by_replica(context, &call)? {
            return self.refuse_command(context, words, READ_ONLY_REPLICA);
        }
        if self.collected.is_queueing()
            && let Some(step) = self.dispatch_in_transaction(context, words, &call, &action)
        {
            return step;
        }
        if self.hold_pops(context, &call, &mut action) {
            context.leave(self);
            return Err(Pause::NeedMore);
        }
        let blocking = self.blocking_command(&call, &action);
        self.keep_order(context, &call, &action, words.bytes, blocking.is_some())?;
        if context.shared.redis.oversight.is_active() {
            self.oversee(context, &call, &action)?;
        }
        if self.collected.has_effects()
            && matches!(action, Action::Transaction(TransactionCommand::Exec(_)))
        {
            self.begin_conclusion(context, words, call.command);
        } else {
            self.consume_command(context, words, Some(call.command));
        }
        context.shared.counts.commands.of(call.row).calls += u64::from(self.unbundled.is_none());
        self.command = Some(call.row);
        if context.node.is_eviction_on() {
            self.touch_keys(context, &call);
        }
        let is_caching = matches!(action, Action::Local(Local::Client(ClientCommand::Cache(_))));
        let slot = self.slots.next_id();
        let step = match blocking {
            Some(command) => self.begin_blocking(context, command, words.is_line),
            None => self.execute(context, &call, action, words.is_line),
        };
        self.time_command(context, &call, slot);
        if step.is_ok() && !self.collected.is_queueing() {
            self.note_flush(context, call.row.name);
        }
        if !is_caching && !self.collected.is_queueing() && self.unbundled.is_none() {
            self.info.end_caching();
        }
        step
    }

    /// `None`: the command is queued or executed as usual.
    fn dispatch_in_transaction(
        &mut self,
        context: &mut Context<'_>,
        words: &Words<'_>,
        call: &Call<'_>,
        action: &Action,
    ) -> Option<Step> {
        if let Some(error) = call.subcommand_error(action) {
            return Some(self.refuse_command(context, words, error));
        }
        // As in Redis, the client learns of a full store before `EXEC`, if this node knows of it.
        let space = if let Action::Store { request, .. } = action {
            context.node.check_maxmemory(request)
        } else if call.row.has(Flag::DenyOom)
            && matches!(action, Action::Local(Local::Functions(_)))
        {
            context.node.check_space_for_library()
        } else {
            Ok(())
        };
        if let Err(failure) = space {
            match self.knows_state(context) {
                Err(pause) => return Some(Err(pause)),
                Ok(false) => {}
                Ok(true) => {
                    self.consume_command(context, words, Some(call.command));
                    self.collected.fail();
                    self.note_failure(&failure, &mut context.shared.redis.held_pops);
                    return Some(context.say_failed(self, failure));
                }
            }
        }
        let is_exec = matches!(action, Action::Transaction(TransactionCommand::Exec(None)));
        (is_exec && self.unbundle(context, words.bytes)).then(|| {
            context.shared.counts.commands.of(call.row).calls += 1;
            Ok(())
        })
    }

    /// Tells eviction which keys the command uses. The store itself knows when a key was written.
    #[inline(never)]
    pub(super) fn touch_keys(&self, context: &mut Context<'_>, call: &Call<'_>) {
        if self.info.no_touch || call.row.has(redis::Flag::NoTouch) {
            return;
        }
        let db = self.collected.queued_db().unwrap_or(self.info.db);
        for (key, access) in call.keys_with_access() {
            if access.is_some_and(|it| it.reads || !it.writes) {
                context.node.touch(db, key);
            } else if access.is_some() {
                context.node.count_write(db, key);
            }
        }
    }

    #[inline]
    pub fn scope(&self) -> Scope {
        let db = self.collected.queued_db().unwrap_or(self.info.db);
        Scope { db, version: self.version(), is_queued: self.collected.is_queueing() }
    }

    /// The command is used up, whether it succeeds or not.
    fn consume_command(
        &mut self,
        context: &mut Context<'_>,
        words: &Words<'_>,
        row: Option<&'static Row>,
    ) {
        context.consume(words.bytes);
        self.shared_wait.note_command(words.bytes);
        context.shared.counts.requests += 1;
        context.is_silent =
            self.info.note_command(CommandName::new(row, &words.args), 1, context.now);
    }

    /// Like `consume_command`, for an `EXEC` that stays in the inbox until its reply ends.
    #[cold]
    fn begin_conclusion(
        &mut self,
        context: &mut Context<'_>,
        words: &Words<'_>,
        row: &'static Row,
    ) {
        self.consume_command(context, &Words { args: Vec::new(), bytes: 0, ..*words }, Some(row));
        self.conclusion = Some(Box::new(Conclusion::new(words.bytes, context.is_silent)));
    }

    pub(super) fn refuse_command(
        &mut self,
        context: &mut Context<'_>,
        words: &Words<'_>,
        error: &str,
    ) -> Step {
        self.surveys = None;
        let is_first = words.is_line && self.is_new();
        self.consume_command(context, words, None);
        if let Some(command) = words.args.first().and_then(|name| redis::find(name)) {
            context.shared.counts.commands.of(command.call(&words.args).row).rejected += 1;
        }
        // Another protocol: from here on every reply would belong to the command before it.
        if let Some(error) = is_first.then(|| redis::other_protocol(&words.args)).flatten() {
            return context.last_words(self, &error);
        }
        // As in Redis, a refused `EXEC` ends the transaction. Otherwise later commands would be queued.
        if words.args.first().is_some_and(|name| name.eq_ignore_ascii_case(b"exec")) {
            self.collected.forget();
            let why = error.strip_prefix("ERR ").unwrap_or(error);
            let error = format!("EXECABORT Transaction discarded because of: {why}");
            return context.say_error(self, &error);
        }
        self.collected.fail();
        context.say_error(self, error)
    }

    fn execute(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        action: Action,
        is_line: bool,
    ) -> Step {
        let step = match action {
            Action::Transaction(command) => self.transaction_command(context, call, command),
            // As in Redis, these also take effect after `MULTI`.
            Action::Local(local @ (Local::Quit | Local::Reset)) => {
                self.answer_locally(context, local)
            }
            action if self.collected.is_queueing() => self.queue(context, call, action),
            Action::Store { request, format } => {
                // `SORT_RO` with patterns is an entry.
                if self.info.is_tracked() && (!request.is_write() || call.row.has(Flag::ReadOnly)) {
                    context.shared.redis.tracking.track_read(context.conn, call.keys());
                }
                // The slots count what they keep, so the most common path skips the recount.
                return self.ask_store(context, request, format);
            }
            Action::Scan { cursor, range, only } => {
                let request = Request::Read(ReadOp::page(self.info.db, cursor, range, only));
                self.ask_store(context, request, Shape::Plain.into())
            }
            Action::Index(command) => self.index_command(context, command),
            Action::Script(script) => self.begin_script(context, script),
            Action::Local(Local::Wait { replicas, timeout }) => {
                self.wait_for_replicas(context, replicas, timeout)
            }
            // As ZooKeeper answers: the text alone, then the end of the connection.
            Action::Local(Local::Word(word)) if is_line => {
                context.leave(self);
                context.say_about(self, &Question::RawWord(word))
            }
            Action::Local(local) => self.answer_locally(context, local),
        };
        self.surveys = None;
        self.recount();
        step
    }

    pub(super) fn ask_store(
        &mut self,
        context: &mut Context<'_>,
        request: Request,
        format: Format,
    ) -> Step {
        context.shared.requests.work += format.work() as u64;
        // Cluster clients send `READONLY` to a master too, and expect no stale reply from it.
        if self.info.read_only
            && !context.node.misses_announced(&request)
            && let Some(answer) = read_locally(context, &request)
        {
            context.shared.counts.read(&answer);
            context.shared.counts.local_reads += 1;
            return self.answer_now(context, &answer, &format);
        }
        if let Some(answer) =
            context.admission.refuse_session(&request, context.remote.ip(), context.now)
        {
            return self.answer_now(context, &answer, &format);
        }
        let pending = match format {
            Format::Shape(shape) => Pending::Shape(shape),
            Format::Custom(formatter) => Pending::Format(formatter),
        };
        self.submit(context, pending, RequestKind::of(&request), request);
        Ok(())
    }

    fn answer_now(&mut self, context: &mut Context<'_>, answer: &Answer, format: &Format) -> Step {
        context.say(self, |out, version| format.put_answer(answer, version, out))
    }

    /// Answers a command that does not need the store.
    pub fn answer_locally(&mut self, context: &mut Context<'_>, local: Local) -> Step {
        if self.surveys.is_some()
            && let Some(step) = self.answer_for_all(context, &local)
        {
            return step;
        }
        self.answer_for_node(context, local)
    }

    fn answer_for_node(&mut self, context: &mut Context<'_>, local: Local) -> Step {
        match local {
            Local::Ok => context.say_ok(self),
            Local::Select(db) => {
                self.info.db = db;
                context.say_ok(self)
            }
            Local::Subcommands(name) => {
                context.say(self, |out, _| redis::put_subcommands(out, name))
            }
            Local::Ping(message) => self.pong(context, message),
            Local::Echo(message) => context.say(self, |out, _| resp::put_bulk(out, &message)),
            Local::Wait { .. } => context.say_number(self, sure_replicas(context.node).into()),
            Local::Time => {
                let correction_ms = context.node.clock_correction_ms();
                context.say(self, |out, _| put_time(out, correction_ms))
            }
            Local::Help { topics } => self.help(context, &topics),
            Local::KeyFlags(keys) => context.say(self, |out, version| keys.put(out, version)),
            Local::Commands(query) => {
                context.say(self, |out, version| query.put_reply(out, version))
            }
            Local::Error(error) => context.say_error(self, &error),
            Local::Hello(greeting) => self.greet(context, greeting),
            Local::Auth(credentials) => self.authenticate(context, &credentials),
            Local::Acl(query) => self.answer_acl(context, query),
            Local::Admin(command) => self.administer(context, command),
            Local::SetPassword(change) => self.set_password(context, change),
            Local::Client(command) => self.client_command(context, command),
            Local::Tracking(options) => self.set_tracking(context, Some(options)),
            Local::Unblock { client, is_error } => self.unblock(context, client, is_error),
            Local::Scripts(query) => self.answer_about_scripts(context, query),
            Local::Queues => self.list_queues(context),
            Local::Functions(command) => self.function_command(context, command),
            Local::ReadOnly(read_only) => {
                // A master has no stale values to offer.
                self.info.read_only = read_only && !self.info.port.is_standalone();
                context.say_ok(self)
            }
            Local::Reset => self.reset(context),
            Local::Quit => self.quit(context),
            Local::Changes { prefix, from } => self.stream_to_text(context, prefix, from),
            Local::Subscribe(command) => self.subscribe(context, Ordinary, command),
            Local::ShardSubscribe(command) => self.subscribe(context, Shard, command),
            Local::Publish { channel, message } => self.publish(context, channel, message),
            Local::PubSub(query) => self.ask_pubsub(context, Ordinary, &query),
            Local::ShardPubSub(query) => self.ask_pubsub(context, Shard, &query),
            Local::Raft(RaftQuery::Expect(id)) => self.expect_cluster(context, id),
            Local::Raft(query) => context.say_about(self, &Question::Raft(query)),
            Local::Info { sections } => {
                context.say_about(self, &Question::Info { sections: &sections })
            }
            Local::Why => context.say_about(self, &Question::Why),
            Local::Config(query) => context.say_about(self, &Question::Config(&query)),
            Local::Configure(settings) => self.configure(context, &settings),
            Local::Frequency(db, key) => self.tell_frequency(context, db, &key),
            Local::ResetStats => {
                context.shared.reset_own_stats();
                context.say_ok(self)
            }
            Local::SlowLog(query) => self.ask_slow_log(context, query),
            Local::Word(word) => context.say_about(self, &Question::Word(word)),
            Local::Sentinel(query) => context.say_about(self, &Question::Sentinel(&query)),
            Local::Cluster(query) => context.say_about(self, &Question::Cluster(&query)),
            Local::Role => {
                let as_sentinel = self.info.asks_sentinel;
                context.say_about(self, &Question::Role { as_sentinel })
            }
        }
    }

    fn list_queues(&mut self, context: &mut Context<'_>) -> Step {
        let mut reply = Vec::new();
        redis::put_queues(context.node.machine().queues(), &mut reply, self.version());
        context.said(self, reply)
    }

    fn help(&mut self, context: &mut Context<'_>, topics: &[Vec<u8>]) -> Step {
        match redis::help_on(topics) {
            Ok(text) => context.say(self, |out, version| resp::put_text(out, version, &text)),
            Err(error) => context.say_error(self, &error),
        }
    }

    fn pong(&mut self, context: &mut Context<'_>, message: Option<Vec<u8>>) -> Step {
        // Among pushed messages of RESP2 the reply has to look like one.
        let is_among_pushes = self.version() == Version::Resp2 && self.context().is_some();
        context.say(self, |out, _| match message {
            message if is_among_pushes => {
                resp::put_array(out, 2);
                resp::put_bulk(out, b"pong");
                resp::put_bulk(out, &message.unwrap_or_default());
            }
            None => resp::put_simple(out, "PONG"),
            Some(message) => resp::put_bulk(out, &message),
        })
    }

    fn quit(&mut self, context: &mut Context<'_>) -> Step {
        context.leave(self);
        context.say_ok(self)
    }

    fn reset(&mut self, context: &mut Context<'_>) -> Step {
        self.info.reset();
        self.import = None;
        self.collected.forget();
        context.stop_listening(self);
        context.shared.redis.tracking.forget(context.conn);
        context.is_silent = false;
        context.say(self, |out, _| resp::put_simple(out, "RESET"))
    }

    /// `HELLO`: its reply is the first in the new version of RESP.
    fn greet(&mut self, context: &mut Context<'_>, greeting: Greeting) -> Step {
        let Greeting { version, name, credentials } = greeting;
        if let Some(credentials) = credentials
            && let Err(error) = self.log_in(context, &credentials)
        {
            return context.say_error(self, error);
        }
        if !self.info.login.is_known(context.node.users()) {
            return context.say_error(self, HELLO_WITHOUT_LOGIN);
        }
        let info = &mut self.info;
        info.version = version.unwrap_or(info.version);
        info.name = name.unwrap_or_else(|| std::mem::take(&mut info.name));
        let id = info.id;
        let mode = context.shared.redis.mode(info.port);
        let leads = context.node.raft().is_leader() || info.port.is_standalone();
        let role = if leads { "master" } else { "replica" };
        context.say(self, |out, version| redis::put_hello(out, version, id, mode, Some(role)))
    }

    /// `RAFT CLUSTER id`. Sessions, changes and versions of keys are named by log indexes, which
    /// mean nothing in another cluster. So a client of another one is refused, and nothing that it
    /// has sent after this is executed.
    fn expect_cluster(&mut self, context: &mut Context<'_>, wanted: u64) -> Step {
        let ours = context.node.raft().membership().cluster_id;
        if ours == wanted {
            return context.say_ok(self);
        }
        let name = &context.config.name;
        let error = match ours {
            0 => {
                format!("WRONGCLUSTER {name} belongs to no cluster yet; ask another node, or later")
            }
            _ => format!(
                "WRONGCLUSTER this cluster was founded as {ours:016x}, not as {wanted:016x}: read \
                 the keys again and open new sessions"
            ),
        };
        context.last_words(self, &error)
    }
}

/// The answer from this node's present state. `None`: the request has to go the usual way.
fn read_locally(context: &mut Context<'_>, request: &Request) -> Option<Answer> {
    if context.node.due_keys_of_local_read(request).is_some() {
        return None;
    }
    if let Request::Read(op) = request
        && let Some(command) = op.command()
    {
        return context.node.read_command_locally(request, command);
    }
    let is_possible = !request.is_write() && !context.node.machine().is_applying();
    // A `KEYS` that is too long for one turn goes the usual way, which takes several.
    let is_listing = matches!(request, Request::Read(op) if op.listed_range().is_some());
    is_possible.then(|| context.node.read_locally(request)).filter(|answer| {
        !(is_listing && matches!(answer, Answer::Failed(it) if it.code == FailureCode::TooLarge))
    })
}

/// How many other nodes have everything that is committed: the rest of a majority.
pub(crate) fn sure_replicas(node: &Node) -> u32 {
    (node.raft().membership().voter_count() / 2) as u32
}

fn put_time(out: &mut Vec<u8>, correction_ms: i64) {
    let micros = (unix_time().as_micros() as u64).saturating_add_signed(1000 * correction_ms);
    resp::put_array(out, 2);
    resp::put_bulk(out, (micros / 1_000_000).to_string().as_bytes());
    resp::put_bulk(out, (micros % 1_000_000).to_string().as_bytes());
}
