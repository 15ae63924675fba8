//! The commands of a sentinel. The rows of the command table parse them, and all other rows are unknown
//! here.

use super::SentinelClient;
use crate::admission::{Pause, Step};
use crate::handlers::context::{Context, Question};
use crate::handlers::redis::clients::CommandName;
use crate::handlers::redis::commands::HELLO_WITHOUT_LOGIN;
use crate::handlers::users::{NO_PASSWORD, NOT_LOGGED_IN, WRONG_PASSWORD};
use raftkv_kv::{DEFAULT_USER, glob};
use raftkv_protocol::acl::{AclQuery, Credentials};
use raftkv_protocol::redis::resp::{self, Version};
use raftkv_protocol::redis::{
    self, Action, AllowedCommands, Call, CommandQuery, Flag, Greeting, Local, Row, Subscribe,
};

/// Those of Redis's sentinel, without `SHUTDOWN`, which would stop the node with its data.
const COMMANDS: [&str; 15] = [
    "acl",
    "auth",
    "client",
    "command",
    "hello",
    "info",
    "ping",
    "psubscribe",
    "publish",
    "punsubscribe",
    "quit",
    "role",
    "sentinel",
    "subscribe",
    "unsubscribe",
];

/// The reply to a command that has succeeded, and whether the connection ends after it.
#[derive(Default)]
pub(super) struct SentinelReply {
    pub bytes: Vec<u8>,
    pub is_last: bool,
}

impl SentinelClient {
    /// `words` has at least the name of the command.
    pub(super) fn dispatch(&mut self, context: &mut Context<'_>, words: &[&[u8]]) -> Step {
        let row = redis::find(words[0]).filter(|row| COMMANDS.contains(&row.name));
        context.shared.sentinel.commands += 1;
        context.is_silent = self.info.note_command(CommandName::new(row, words), 1, context.now);
        let mut reply = SentinelReply::default();
        let executed = match row {
            Some(row) => self.execute(context, row, words, &mut reply),
            None => Err(redis::unknown_command(words[0], &words[1..])),
        };
        self.kept.set(self.info.bytes() + self.subscriptions.kept_bytes());
        match executed {
            _ if context.is_silent => {}
            Ok(()) => context.out.append(&mut reply.bytes),
            Err(error) => resp::put_error(context.out, &error),
        }
        if reply.is_last { Err(Pause::CloseAfterFlush) } else { Ok(()) }
    }

    fn execute(
        &mut self,
        context: &mut Context<'_>,
        row: &'static Row,
        words: &[&[u8]],
        reply: &mut SentinelReply,
    ) -> Result<(), String> {
        if !self.is_authenticated && !row.has(Flag::NoAuth) {
            return Err(NOT_LOGGED_IN.to_owned());
        }
        if self.expects_only_messages() {
            AllowedCommands::SUBSCRIBED.check_row(row)?;
        }
        let (version, out) = (self.info.version, &mut reply.bytes);
        // This port has more subcommands than the row.
        if row.name == "sentinel" {
            return super::queries::answer(context, &words[1..], version, out);
        }
        let call = Call::new(words)?;
        if row.name == "publish" {
            return Err("ERR Only HELLO messages are accepted by Sentinel instances.".to_owned());
        }
        let Action::Local(local) = call.action(&context.config.limits) else {
            return Err(not_at_sentinel(&call));
        };
        match local {
            Local::Error(error) => return Err(error),
            Local::Ping(message) => self.put_pong(message, out),
            Local::Hello(greeting) => self.greet(context, greeting, out)?,
            Local::Auth(credentials) => {
                self.log_in(context, &credentials)?;
                resp::put_simple(out, "OK");
            }
            Local::Quit => {
                resp::put_simple(out, "OK");
                reply.is_last = true;
            }
            Local::Acl(AclQuery::WhoAmI) => resp::put_bulk(out, DEFAULT_USER.as_bytes()),
            Local::Client(command) => self.client_command(context, &call, command, reply)?,
            Local::Commands(query) => put_commands(query, &call, version, out),
            Local::Subcommands("command") => redis::put_subcommands(out, "command"),
            Local::Info { sections } => {
                let is_subscribed = self.is_subscribed();
                let question = Question::SentinelInfo { sections: &sections, is_subscribed };
                *out = context.answer_in(version, &question, None);
            }
            Local::Role => {
                *out = context.answer_in(version, &Question::Role { as_sentinel: true }, None);
            }
            Local::Subscribe(command) => self.subscribe(context, command, out)?,
            _ => return Err(not_at_sentinel(&call)),
        }
        Ok(())
    }

    /// In RESP2, a subscriber cannot tell a reply from a message.
    fn expects_only_messages(&self) -> bool {
        self.info.version == Version::Resp2 && self.is_subscribed()
    }

    fn put_pong(&self, message: Option<Vec<u8>>, out: &mut Vec<u8>) {
        match message {
            message if self.expects_only_messages() => {
                resp::put_array(out, 2);
                resp::put_bulk(out, b"pong");
                resp::put_bulk(out, &message.unwrap_or_default());
            }
            None => resp::put_simple(out, "PONG"),
            Some(message) => resp::put_bulk(out, &message),
        }
    }

    fn log_in(&mut self, context: &mut Context<'_>, wanted: &Credentials) -> Result<(), String> {
        let password = &context.shared.sentinel.password;
        if wanted.name.is_none() && !password.is_required() {
            return Err(NO_PASSWORD.to_owned());
        }
        if !password.accepts(wanted) {
            let line = self.line(context.conn, context);
            context
                .note_wrong_password(wanted.name.as_deref().unwrap_or(DEFAULT_USER), Some(&line));
            return Err(WRONG_PASSWORD.to_owned());
        }
        self.is_authenticated = true;
        Ok(())
    }

    /// `HELLO`.
    fn greet(
        &mut self,
        context: &mut Context<'_>,
        greeting: Greeting,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        if let Some(credentials) = &greeting.credentials {
            self.log_in(context, credentials)?;
        }
        if !self.is_authenticated {
            return Err(HELLO_WITHOUT_LOGIN.to_owned());
        }
        if let Some(name) = greeting.name {
            self.info.name = name;
        }
        let version = greeting.version.unwrap_or(self.info.version);
        self.info.version = version;
        redis::put_hello(out, version, self.info.id, "sentinel", None);
        Ok(())
    }

    fn subscribe(
        &mut self,
        context: &mut Context<'_>,
        command: Subscribe,
        out: &mut Vec<u8>,
    ) -> Result<(), String> {
        if command.wanted {
            let bytes = command.names.iter().map(Vec::len).sum();
            context.admission.may_keep(bytes).map_err(|it| format!("OOM {}", it.message))?;
        }
        // The confirmation is a message, so a client that wants no replies gets it as well.
        context.is_silent = false;
        self.subscriptions.change(command, self.info.version, out)
    }
}

/// For a subcommand that concerns the data, its users or its clients.
pub(super) fn not_at_sentinel(call: &Call<'_>) -> String {
    format!("ERR '{}' is not available at the sentinel port; nothing was done", call.row.name)
}

/// `COMMAND`, which knows only the commands of a sentinel.
fn put_commands(query: CommandQuery, call: &Call<'_>, version: Version, out: &mut Vec<u8>) {
    let is_own = |name: &[u8]| {
        let command = name.split(|byte| *byte == b'|').next();
        COMMANDS.iter().any(|own| Some(own.as_bytes()) == command)
    };
    let own = match query {
        CommandQuery::Count => return resp::put_integer(out, COMMANDS.len() as i64),
        // Only commands that are unknown here have keys.
        _ if call.row.name == "command|getkeys" => {
            return resp::put_error(out, "ERR Invalid command specified");
        }
        CommandQuery::List(pattern) => {
            let rows = redis::rows().filter(|row| COMMANDS.contains(&row.name));
            let rows = rows.flat_map(|row| [row].into_iter().chain(row.subcommands));
            let matches = |name: &&[u8]| pattern.as_ref().is_none_or(|it| glob::matches(it, name));
            let names = rows.map(|row| row.name.as_bytes()).filter(matches);
            CommandQuery::Strings(names.map(<[u8]>::to_vec).collect())
        }
        CommandQuery::Info(_) if call.args.is_empty() => {
            CommandQuery::Info(COMMANDS.map(Some).into())
        }
        CommandQuery::Info(names) => {
            let own = names.into_iter().map(|name| name.filter(|name| is_own(name.as_bytes())));
            CommandQuery::Info(own.collect())
        }
        CommandQuery::Docs(mut names) => {
            names.retain(|name| is_own(name.as_bytes()));
            CommandQuery::Docs(names)
        }
        CommandQuery::Strings(mut names) => {
            names.retain(|name| is_own(name));
            CommandQuery::Strings(names)
        }
    };
    own.put_reply(out, version);
}
