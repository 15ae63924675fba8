//! The way of a Redis command: read its words, find its row in the command table, check the ACL rules,
//! run its handler, and execute the [`Action`] that the handler returns.

#![warn(clippy::wildcard_enum_match_arm)]

use super::RedisHandler;
use super::clients::CommandName;
use crate::kv::{Answer, Request};
use crate::node::RequestKind;
use crate::protocol::redis::resp::{self, TextLimits, TextStep, Version};
use crate::protocol::redis::{
    self, Action, Call, ClientCommand, Format, Greeting, Local, RaftQuery, Reply, Row, Shape,
};
use crate::server::admission::{Pause, Step};
use crate::server::handlers::context::{Context, Question};
use crate::server::handlers::requests::ReplyTo;
use crate::util::stamp::unix_time;

/// A command before it is parsed.
struct Words<'a> {
    args: Vec<&'a [u8]>,
    /// Its length, in bytes.
    bytes: usize,
    /// It came as a line, and not as an array of RESP.
    is_line: bool,
}

const HELLO_WITHOUT_LOGIN: &str = "NOAUTH HELLO must be called with the client already \
    authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to \
    authenticate the client and select the RESP protocol version at the same time";

impl Context<'_> {
    /// Takes in the next command of a text client.
    pub fn take_text(&mut self, client: &mut RedisHandler) -> Step {
        if client.is_leaving() {
            return Err(Pause::NeedMore);
        }
        self.skip_rest(client)?;
        // Commands that need no store wait too: a script may publish, and is remembered for `EVALSHA`.
        if client.running.is_some() {
            client.is_blocked = true;
            return Err(Pause::Stalled);
        }
        if self.is_full(client.owed()) {
            return Err(Pause::Stalled);
        }
        let is_line = self.unread.first() != Some(&b'*');
        let mut words = Vec::new();
        match resp::next_command(self.unread, &mut words, &TextLimits::new(&self.config.limits)) {
            TextStep::NeedMore { .. } => Err(Pause::NeedMore),
            TextStep::Empty { consumed } => {
                self.consume(consumed);
                Ok(())
            }
            TextStep::Oversized { error, consumed, skip } => {
                self.consume(consumed);
                client.skip = Some(skip);
                client.collected.fail();
                self.say_error(client, &error)
            }
            TextStep::Error(resp::ProtocolError(error)) => self.last_words(client, &error),
            TextStep::CrossProtocol => {
                Err(Pause::Close("an HTTP request: this port takes no POST and no Host".into()))
            }
            TextStep::Command { args, consumed } => {
                self.take_command(client, &Words { args, bytes: consumed, is_line })
            }
        }
    }

    /// Drops what has come of a command that is too long.
    fn skip_rest(&mut self, client: &mut RedisHandler) -> Step {
        let Some(skip) = &mut client.skip else { return Ok(()) };
        let dropped = skip.advance(self.unread);
        let is_done = skip.is_done();
        match dropped {
            Ok(dropped) => self.consume(dropped),
            Err(resp::ProtocolError(error)) => return self.last_words(client, &error),
        }
        if !is_done {
            return Err(Pause::NeedMore);
        }
        client.skip = None;
        Ok(())
    }

    fn take_command(&mut self, client: &mut RedisHandler, words: &Words<'_>) -> Step {
        let checked = Call::new(&words.args).and_then(|call| {
            self.check_command(client, &call)?;
            Ok(call)
        });
        let call = match checked {
            Ok(call) => call,
            Err(error) => return self.refuse_command(client, words, &error),
        };
        let mut action = call.action(&self.node.cluster_limits().limits);
        if let Action::Script(script) = action {
            action = self.shorten_script(client, script);
        }
        if !client.collected.is_queueing() && self.admission.is_late() && may_be_shed(&action) {
            self.consume_command(client, words, Some(call.command));
            let answer = self.admission.refuse_late();
            return self.answer_now(client, &answer, &Shape::Plain.into());
        }
        if let Some(kind) = client.collected.kind(&action) {
            // With READONLY this node answers from its present state: after all earlier writes.
            let led_term = if client.info.read_only { None } else { self.node.term_in_charge() };
            client.is_blocked = client.sequence.must_wait(kind, led_term);
            if client.is_blocked {
                return Err(Pause::Stalled);
            }
        }
        self.consume_command(client, words, Some(call.command));
        let is_caching = matches!(action, Action::Local(Local::Client(ClientCommand::Cache(_))));
        let step = self.execute(client, &call, action, words.is_line);
        if !is_caching && !client.collected.is_queueing() {
            client.info.end_caching();
        }
        step
    }

    /// The command is used up, whether it succeeds or not.
    fn consume_command(
        &mut self,
        client: &mut RedisHandler,
        words: &Words<'_>,
        row: Option<&'static Row>,
    ) {
        self.consume(words.bytes);
        self.shared.counts.requests += 1;
        self.is_silent = client.info.note_command(CommandName::new(row, &words.args), self.now);
    }

    fn refuse_command(
        &mut self,
        client: &mut RedisHandler,
        words: &Words<'_>,
        error: &str,
    ) -> Step {
        let is_first = words.is_line && client.is_new();
        self.consume_command(client, words, None);
        // Another protocol: from here on every reply would belong to the command before it.
        if let Some(error) = is_first.then(|| redis::other_protocol(&words.args)).flatten() {
            return self.last_words(client, &error);
        }
        client.collected.fail();
        self.say_error(client, error)
    }

    fn execute(
        &mut self,
        client: &mut RedisHandler,
        call: &Call<'_>,
        action: Action,
        is_line: bool,
    ) -> Step {
        let step = match action {
            Action::Transaction(command) => self.transaction_command(client, call, command),
            // As in Redis, these also take effect after `MULTI`.
            Action::Local(local @ (Local::Quit | Local::Reset)) => {
                self.answer_locally(client, local)
            }
            action if client.collected.is_queueing() => self.queue(client, call, action),
            Action::Store { request, format } => {
                if client.info.is_tracked() && !request.is_write() {
                    self.shared.tracking.track_read(self.conn, call.keys());
                }
                // `ask_store` counts what it keeps, so the most common path skips the recount.
                return self.ask_store(client, request, format);
            }
            Action::Scan { cursor, range } => {
                match self.shared.cursors.resume_scan(cursor, range) {
                    Ok(request) => self.ask_store(client, request, Shape::Scan.into()),
                    Err(error) => self.say_error(client, error),
                }
            }
            Action::Edit(edit) => self.begin_edit(client, edit),
            Action::Script(script) => self.begin_script(client, script),
            // The answer to a read proves that this connection's earlier writes are committed.
            Action::Local(Local::Wait) => {
                let replicas = i64::from(self.sure_replicas());
                let format = Format::with(move |_, _, out| resp::put_integer(out, replicas));
                self.ask_store(client, Request::Digest, format)
            }
            // As ZooKeeper answers: the text alone, then the end of the connection.
            Action::Local(Local::Word(word)) if is_line => {
                self.leave(client);
                self.say_about(client, &Question::RawWord(word))
            }
            Action::Local(local) => self.answer_locally(client, local),
        };
        client.recount();
        step
    }

    fn ask_store(
        &mut self,
        client: &mut RedisHandler,
        request: Request,
        mut format: Format,
    ) -> Step {
        let version = client.version();
        self.shared.requests.work += format.work() as u64;
        if client.info.read_only && !request.is_write() && !self.node.machine().is_applying() {
            let answer = self.node.read_locally(&request);
            self.shared.counts.read(&answer);
            self.shared.counts.local_reads += 1;
            if let Format::Shape(shape) = &mut format {
                *shape = self
                    .shared
                    .cursors
                    .with_cursor(Reply { shape: *shape, version }, &answer)
                    .shape;
            }
            return self.answer_now(client, &answer, &format);
        }
        if let Some(answer) = self.admission.refuse_session(&request, self.remote.ip(), self.now) {
            return self.answer_now(client, &answer, &format);
        }
        let (slot, kind) = (client.next_slot(), RequestKind::of(&request));
        let shape = match format {
            Format::Shape(shape) => shape,
            Format::Custom(formatter) => {
                client.collected.format_with(slot, formatter);
                client.recount();
                Shape::Plain
            }
        };
        self.ask_for(client, ReplyTo::Slot(slot, Reply { shape, version }), kind, request);
        Ok(())
    }

    fn answer_now(&mut self, client: &mut RedisHandler, answer: &Answer, format: &Format) -> Step {
        self.say(client, |out, version| format.put_answer(answer, version, out))
    }

    /// Answers a command that does not need the store.
    pub fn answer_locally(&mut self, client: &mut RedisHandler, local: Local) -> Step {
        match local {
            Local::Ok => self.say_ok(client),
            Local::Ping(message) => self.pong(client, message),
            Local::Echo(message) => self.say(client, |out, _| resp::put_bulk(out, &message)),
            Local::Wait => {
                let replicas = self.sure_replicas();
                self.say_number(client, i64::from(replicas))
            }
            Local::Time => self.say(client, |out, _| put_time(out)),
            Local::Help { topics } => match redis::help_on(&topics) {
                Ok(text) => self.say(client, |out, version| resp::put_text(out, version, &text)),
                Err(error) => self.say_error(client, &error),
            },
            Local::Commands(query) => {
                self.say(client, |out, version| query.put_reply(out, version))
            }
            Local::Error(error) => self.say_error(client, &error),
            Local::Hello(greeting) => self.greet(client, greeting),
            Local::Auth(credentials) => self.authenticate(client, &credentials),
            Local::Acl(query) => self.answer_acl(client, query),
            Local::Client(command) => self.client_command(client, command),
            Local::Scripts(query) => self.answer_about_scripts(client, query),
            Local::ReadOnly(read_only) => {
                client.info.read_only = read_only;
                self.say_ok(client)
            }
            Local::Reset => self.reset(client),
            Local::Quit => {
                self.leave(client);
                self.say_ok(client)
            }
            Local::Changes { prefix, from } => self.stream_to_text(client, prefix, from),
            Local::Subscribe(command) => self.subscribe(client, command),
            Local::Publish { channel, message } => self.publish(client, channel, message),
            Local::PubSub(query) => self.ask_pubsub(client, &query),
            Local::Raft(RaftQuery::Expect(id)) => self.expect_cluster(client, id),
            Local::Raft(query) => self.say_about(client, &Question::Raft(query)),
            Local::Info { sections } => {
                self.say_about(client, &Question::Info { sections: &sections })
            }
            Local::Why => self.say_about(client, &Question::Why),
            Local::Config(query) => self.say_about(client, &Question::Config(&query)),
            Local::Word(word) => self.say_about(client, &Question::Word(word)),
            Local::Sentinel(query) => self.say_about(client, &Question::Sentinel(&query)),
            Local::Role => {
                let as_sentinel = client.info.asks_sentinel;
                self.say_about(client, &Question::Role { as_sentinel })
            }
        }
    }

    /// How many other nodes have everything that is committed: the rest of a majority.
    fn sure_replicas(&self) -> u32 {
        (self.node.raft().membership().voter_count() / 2) as u32
    }

    fn pong(&mut self, client: &mut RedisHandler, message: Option<Vec<u8>>) -> Step {
        // Among pushed messages of RESP2 the reply has to look like one.
        let is_among_pushes = client.version() == Version::Resp2 && client.context().is_some();
        self.say(client, |out, _| match message {
            message if is_among_pushes => {
                resp::put_array(out, 2);
                resp::put_bulk(out, b"pong");
                resp::put_bulk(out, &message.unwrap_or_default());
            }
            None => resp::put_simple(out, "PONG"),
            Some(message) => resp::put_bulk(out, &message),
        })
    }

    fn reset(&mut self, client: &mut RedisHandler) -> Step {
        client.info.reset();
        client.collected.forget();
        self.stop_listening(client);
        self.shared.tracking.forget(self.conn);
        self.is_silent = false;
        self.say(client, |out, _| resp::put_simple(out, "RESET"))
    }

    /// `HELLO`: its reply is the first in the new version of RESP.
    fn greet(&mut self, client: &mut RedisHandler, greeting: Greeting) -> Step {
        let Greeting { version, name, credentials } = greeting;
        if let Some(credentials) = credentials
            && let Err(error) = self.log_in(client, &credentials)
        {
            return self.say_error(client, error);
        }
        if !client.info.login.is_known(self.node.machine().users()) {
            return self.say_error(client, HELLO_WITHOUT_LOGIN);
        }
        let info = &mut client.info;
        info.version = version.unwrap_or(info.version);
        info.name = name.unwrap_or_else(|| std::mem::take(&mut info.name));
        let id = info.id as i64;
        let leads = self.node.raft().is_leader();
        self.say(client, |out, version| {
            resp::put_map(out, version, 7);
            let mut field = |name: &str, value: &str| {
                resp::put_bulk(out, name.as_bytes());
                resp::put_bulk(out, value.as_bytes());
            };
            field("server", "raftkv");
            // Some libraries decide by its first number what they may send.
            field("version", redis::REDIS_VERSION);
            field("mode", "standalone");
            field("role", if leads { "master" } else { "replica" });
            resp::put_bulk(out, b"proto");
            resp::put_integer(out, if version == Version::Resp3 { 3 } else { 2 });
            resp::put_bulk(out, b"id");
            resp::put_integer(out, id);
            resp::put_bulk(out, b"modules");
            resp::put_array(out, 0);
        })
    }

    /// `RAFT CLUSTER id`. Sessions, changes and versions of keys are named by log indexes, which
    /// mean nothing in another cluster. So a client of another one is refused, and nothing that it
    /// has sent after this is executed.
    fn expect_cluster(&mut self, client: &mut RedisHandler, wanted: u64) -> Step {
        let ours = self.node.raft().membership().cluster_id;
        if ours == wanted {
            return self.say_ok(client);
        }
        let name = &self.config.name;
        let error = match ours {
            0 => {
                format!("WRONGCLUSTER {name} belongs to no cluster yet; ask another node, or later")
            }
            _ => format!(
                "WRONGCLUSTER this cluster was founded as {ours:016x}, not as {wanted:016x}: read \
                 the keys again and open new sessions"
            ),
        };
        self.last_words(client, &error)
    }
}

/// Whether an overloaded node may refuse it. What costs the store nothing is always answered.
fn may_be_shed(action: &Action) -> bool {
    match action {
        Action::Store { .. } | Action::Edit(_) | Action::Script(_) | Action::Scan { .. } => true,
        Action::Transaction(_) | Action::Local(_) => false,
    }
}

fn put_time(out: &mut Vec<u8>) {
    let time = unix_time();
    resp::put_array(out, 2);
    resp::put_bulk(out, time.as_secs().to_string().as_bytes());
    resp::put_bulk(out, time.subsec_micros().to_string().as_bytes());
}
