//! Text commands: parsed, and answered here or by the node.

use super::TextClient;
use super::clients::CommandName;
use crate::kv::{Answer, Request};
use crate::node::RequestKind;
use crate::protocol::redis::resp::{self, TextLimits, TextStep, Version};
use crate::protocol::redis::{self, ClientCommand, Greeting, RaftQuery, Reply, Shape, TextCommand};
use crate::server::admission::{Pause, Step};
use crate::server::handlers::context::{Context, Question};
use crate::server::handlers::requests::ReplyTo;
use crate::util::stamp::unix_time;

/// What a word takes besides its bytes while it waits: a place in a list, and a piece of memory.
const WORD_BYTES: usize = 56;

/// A command before it is parsed.
pub struct Words<'a> {
    args: Vec<&'a [u8]>,
    /// Its length, in bytes.
    bytes: usize,
    /// It came as a line, and not as an array of RESP.
    is_line: bool,
}

impl Words<'_> {
    /// The memory in bytes that the command takes at most, as long as it waits.
    pub fn bytes_if_kept(&self) -> usize {
        self.args.iter().map(|word| WORD_BYTES + word.len()).sum()
    }
}

const HELLO_WITHOUT_LOGIN: &str = "NOAUTH HELLO must be called with the client already \
    authenticated, otherwise the HELLO <proto> AUTH <user> <pass> option can be used to \
    authenticate the client and select the RESP protocol version at the same time";

impl Context<'_> {
    /// Takes in the next command of a text client.
    pub fn take_text(&mut self, client: &mut TextClient) -> Step {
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
    fn skip_rest(&mut self, client: &mut TextClient) -> Step {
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

    fn take_command(&mut self, client: &mut TextClient, words: &Words<'_>) -> Step {
        let found = redis::look_up(&words.args).and_then(|spec| {
            self.check_command(client, spec, &words.args)?;
            Ok(spec)
        });
        let spec = match found {
            Ok(spec) => spec,
            Err(error) => return self.refuse_command(client, words, &error),
        };
        // What goes into the log has to fit the limits of all members.
        let command = redis::parse_as(spec, &words.args, &self.node.cluster_limits().limits);
        let command = self.shared.cursors.resume_scan(command);
        let command = self.shorten_script(client, command);
        if !client.collected.is_queueing()
            && self.admission.is_late()
            && let Some(shape) = shape_of_answer(&command)
        {
            let reply = Reply { shape, version: client.version() };
            self.heard(client, words, Some(spec));
            let answer = self.admission.refuse_late();
            return self.answer_now(client, &answer, reply);
        }
        if let Some(kind) = client.collected.kind(&command) {
            // With READONLY this node answers from its present state: after all earlier writes.
            let led_term = if client.info.read_only { None } else { self.node.term_in_charge() };
            client.is_blocked = client.sequence.must_wait(kind, led_term);
            if client.is_blocked {
                return Err(Pause::Stalled);
            }
        }
        self.heard(client, words, Some(spec));
        let is_caching = matches!(command, TextCommand::Client(ClientCommand::Cache(_)));
        let step = self.carry_out(client, command, words);
        if !is_caching && !client.collected.is_queueing() {
            client.info.end_caching();
        }
        step
    }

    /// The command is used up, whether it succeeds or not.
    fn heard(
        &mut self,
        client: &mut TextClient,
        words: &Words<'_>,
        spec: Option<&'static redis::Spec>,
    ) {
        self.consume(words.bytes);
        self.shared.counts.requests += 1;
        self.is_silent = client.info.heard(CommandName::new(spec, &words.args), self.now);
    }

    fn refuse_command(&mut self, client: &mut TextClient, words: &Words<'_>, error: &str) -> Step {
        let is_first = words.is_line && client.is_new();
        self.heard(client, words, None);
        // Another protocol: from here on every reply would belong to the command before it.
        if let Some(error) = is_first.then(|| redis::other_protocol(&words.args)).flatten() {
            return self.last_words(client, &error);
        }
        client.collected.fail();
        self.say_error(client, error)
    }

    fn carry_out(
        &mut self,
        client: &mut TextClient,
        command: TextCommand,
        words: &Words<'_>,
    ) -> Step {
        let step = match self.collect(client, command, words) {
            Ok(step) => step,
            Err(TextCommand::Ask { request, shape }) => {
                if client.info.is_tracked() {
                    self.shared.tracking.track_read(self.conn, &request);
                }
                // Nothing is kept for it, so there is nothing to count.
                return self.ask_store(client, request, shape);
            }
            // The answer to a read says that this connection's earlier writes are committed.
            Err(TextCommand::Wait) => {
                let shape = Shape::Number(self.sure_replicas());
                return self.ask_store(client, Request::Digest, shape);
            }
            Err(TextCommand::Edit(edit)) => self.begin_edit(client, edit),
            Err(TextCommand::Script(call)) => self.begin_script(client, call),
            // As ZooKeeper answers: the text alone, then the end of the connection.
            Err(TextCommand::Word(word)) if words.is_line => {
                self.leave(client);
                self.say_about(client, &Question::RawWord(word))
            }
            Err(command) => self.answer_here(client, command),
        };
        client.recount();
        step
    }

    fn ask_store(&mut self, client: &mut TextClient, request: Request, shape: Shape) -> Step {
        let reply = Reply { shape, version: client.version() };
        self.shared.requests.work += shape.work() as u64;
        if client.info.read_only && !request.is_write() {
            let answer = self.node.read_locally(&request);
            self.shared.counts.read(&answer);
            self.shared.counts.local_reads += 1;
            let reply = self.shared.cursors.with_cursor(reply, &answer);
            return self.answer_now(client, &answer, reply);
        }
        if let Some(answer) = self.admission.refuse_session(&request, self.remote.ip(), self.now) {
            return self.answer_now(client, &answer, reply);
        }
        let (slot, kind) = (client.next_slot(), RequestKind::of(&request));
        self.ask_for(client, ReplyTo::Slot(slot, reply), kind, request);
        Ok(())
    }

    fn answer_now(&mut self, client: &mut TextClient, answer: &Answer, reply: Reply) -> Step {
        self.say(client, |out, _| redis::answer_to_resp(answer, reply, out))
    }

    /// Answers a command that does not need the store.
    pub fn answer_here(&mut self, client: &mut TextClient, command: TextCommand) -> Step {
        match command {
            TextCommand::Ask { .. }
            | TextCommand::Edit(_)
            | TextCommand::Script(_)
            | TextCommand::Scan { .. }
            | TextCommand::Multi
            | TextCommand::Exec(_)
            | TextCommand::Discard
            | TextCommand::Watch(_) => unreachable!("the store is asked, or it was collected"),
            // UNWATCH in a transaction comes too late to change anything.
            TextCommand::Unwatch | TextCommand::Ok => self.say_ok(client),
            TextCommand::Ping(message) => self.pong(client, message),
            TextCommand::Echo(message) => self.say(client, |out, _| resp::put_bulk(out, &message)),
            TextCommand::Wait => {
                let replicas = self.sure_replicas();
                self.say_number(client, i64::from(replicas))
            }
            TextCommand::Time => self.say(client, |out, _| put_time(out)),
            TextCommand::Help => {
                self.say(client, |out, version| resp::put_text(out, version, &redis::help()))
            }
            TextCommand::Commands(query) => {
                self.say(client, |out, version| query.put_reply(out, version))
            }
            TextCommand::Error(error) => self.say_error(client, &error),
            TextCommand::Hello(greeting) => self.greet(client, greeting),
            TextCommand::Auth(credentials) => self.authenticate(client, &credentials),
            TextCommand::Acl(query) => self.answer_acl(client, query),
            TextCommand::Client(command) => self.client_command(client, command),
            TextCommand::Scripts(query) => self.answer_about_scripts(client, query),
            TextCommand::ReadOnly(read_only) => {
                client.info.read_only = read_only;
                self.say_ok(client)
            }
            TextCommand::Reset => self.reset(client),
            TextCommand::Quit => {
                self.leave(client);
                self.say_ok(client)
            }
            TextCommand::Changes { prefix, from } => self.stream_to_text(client, prefix, from),
            TextCommand::Subscribe(command) => self.subscribe(client, command),
            TextCommand::Publish { channel, message } => self.publish(client, channel, message),
            TextCommand::PubSub(query) => self.ask_pubsub(client, &query),
            TextCommand::Raft(RaftQuery::Expect(id)) => self.expect_cluster(client, id),
            TextCommand::Raft(query) => self.say_about(client, &Question::Raft(query)),
            TextCommand::Info { sections } => {
                self.say_about(client, &Question::Info { sections: &sections })
            }
            TextCommand::Why => self.say_about(client, &Question::Why),
            TextCommand::Config(query) => self.say_about(client, &Question::Config(&query)),
            TextCommand::Word(word) => self.say_about(client, &Question::Word(word)),
            TextCommand::Sentinel(query) => self.say_about(client, &Question::Sentinel(&query)),
            TextCommand::Role => {
                let as_sentinel = client.info.asks_sentinel;
                self.say_about(client, &Question::Role { as_sentinel })
            }
        }
    }

    /// How many other nodes have everything that is committed: the rest of a majority.
    fn sure_replicas(&self) -> u32 {
        (self.node.raft().membership().voter_count() / 2) as u32
    }

    fn pong(&mut self, client: &mut TextClient, message: Option<Vec<u8>>) -> Step {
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

    fn reset(&mut self, client: &mut TextClient) -> Step {
        client.info.reset();
        client.collected.forget();
        self.stop_listening(client);
        self.shared.tracking.forget(self.conn);
        self.is_silent = false;
        self.say(client, |out, _| resp::put_simple(out, "RESET"))
    }

    /// `HELLO`: its reply is the first in the new version of RESP.
    fn greet(&mut self, client: &mut TextClient, greeting: Greeting) -> Step {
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
    /// has sent after this is carried out.
    fn expect_cluster(&mut self, client: &mut TextClient, wanted: u64) -> Step {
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

/// The form of the store's answer, if the store is asked.
fn shape_of_answer(command: &TextCommand) -> Option<Shape> {
    match command {
        TextCommand::Ask { shape, .. } => Some(*shape),
        TextCommand::Edit(_) | TextCommand::Script(_) => Some(Shape::Plain),
        _ => None,
    }
}

fn put_time(out: &mut Vec<u8>) {
    let time = unix_time();
    resp::put_array(out, 2);
    resp::put_bulk(out, time.as_secs().to_string().as_bytes());
    resp::put_bulk(out, time.subsec_micros().to_string().as_bytes());
}
