//! `CLIENT`: what a Redis client has said of itself, how it wants to be answered, and how others
//! close it. `observe/client_list.rs` shows all clients.

use super::RedisHandler;
use crate::admission::Step;
use crate::handlers::Handlers;
use crate::handlers::context::{Context, Question};
use crate::handlers::users::Login;
use raftkv_kv::redis::Db;
use raftkv_net::Port;
use raftkv_protocol::redis::resp::{self, Version};
use raftkv_protocol::redis::{
    CLIENT_HELP, Caching, ClientCommand, ClientKind, Clients, Replies, Row,
};
use std::fmt::{self, Display, Formatter};
use std::net::SocketAddr;
use std::time::Instant;

/// Bytes of a subcommand that are remembered.
const SUBCOMMAND_BYTES_MAX: usize = 24;

/// What this node knows about a Redis client.
#[derive(Debug)]
pub struct ClientInfo {
    /// Rises with every Redis client of this process.
    pub id: u64,
    pub remote: SocketAddr,
    /// The address of its port. `None`: the client speaks another protocol.
    pub local: Option<SocketAddr>,
    pub port: Port,
    pub since: Instant,
    pub last_command_at: Instant,
    pub command: CommandName,
    /// How many commands it has sent.
    pub commands: u64,
    pub version: Version,
    pub db: Db,
    pub name: String,
    pub library_name: String,
    pub library_version: String,
    /// `READONLY`: this node answers reads from its own state.
    pub read_only: bool,
    /// The first command came as a line of text, as from `nc`.
    pub sends_lines: bool,
    pub no_evict: bool,
    pub no_touch: bool,
    pub login: Login,
    /// It takes this node for a sentinel.
    pub asks_sentinel: bool,
    /// Whether it is told when keys change that it has read.
    pub caching: Option<Caching>,
    /// `BCAST`: it is told by prefixes instead.
    pub is_broadcast: bool,
    /// `NOLOOP`.
    pub skips_own_writes: bool,
    pub replies: Replies,
    /// `CLIENT CACHING` was said for the next command.
    pub(super) caching_differs: bool,
}

/// Displayed in lower case, as `CLIENT LIST` shows it: `client|list`.
#[derive(Debug, Default)]
pub struct CommandName {
    /// `None`: there is no such command.
    row: Option<&'static Row>,
    subcommand: Option<Box<str>>,
}

impl CommandName {
    /// `args` begins with the name.
    pub fn new(row: Option<&'static Row>, args: &[&[u8]]) -> Self {
        let has_subcommand = row.is_some_and(|row| !row.subcommands.is_empty());
        let subcommand = args.get(1).filter(|_| has_subcommand).map(|word| {
            let start = &word[..word.len().min(SUBCOMMAND_BYTES_MAX)];
            String::from_utf8_lossy(start).to_ascii_lowercase().into()
        });
        CommandName { row, subcommand }
    }
}

impl Display for CommandName {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        // Redis writes the same when a client has sent nothing.
        f.write_str(self.row.map_or("NULL", |row| row.name))?;
        match &self.subcommand {
            Some(subcommand) => write!(f, "|{subcommand}"),
            None => Ok(()),
        }
    }
}

impl ClientInfo {
    pub fn new(id: u64, remote: SocketAddr, now: Instant) -> Self {
        ClientInfo {
            id,
            remote,
            local: None,
            port: Port::Main,
            since: now,
            last_command_at: now,
            command: CommandName::default(),
            commands: 0,
            version: Version::default(),
            db: 0,
            name: String::new(),
            library_name: String::new(),
            library_version: String::new(),
            read_only: false,
            sends_lines: false,
            no_evict: false,
            no_touch: false,
            login: Login::default(),
            asks_sentinel: false,
            caching: None,
            is_broadcast: false,
            skips_own_writes: false,
            replies: Replies::On,
            caching_differs: false,
        }
    }

    /// `RESET`: as at the start of the connection. Its library stays the same.
    pub fn reset(&mut self) {
        self.login.reset();
        *self = ClientInfo {
            login: std::mem::take(&mut self.login),
            local: self.local,
            port: self.port,
            commands: self.commands,
            last_command_at: self.last_command_at,
            library_name: std::mem::take(&mut self.library_name),
            library_version: std::mem::take(&mut self.library_version),
            ..ClientInfo::new(self.id, self.remote, self.since)
        };
    }

    /// The memory of its names.
    pub fn bytes(&self) -> usize {
        let names = [&self.name, &self.library_name, &self.library_version];
        names.iter().map(|name| name.capacity()).sum::<usize>() + self.login.bytes()
    }

    /// Takes note of `count` commands, and of the last one's name. Returns whether the client wants no
    /// reply.
    pub fn note_command(&mut self, command: CommandName, count: usize, now: Instant) -> bool {
        self.commands += count as u64;
        (self.last_command_at, self.command) = (now, command);
        let is_silent = self.replies != Replies::On;
        if self.replies == Replies::SkipNext {
            self.replies = Replies::On;
        }
        is_silent
    }

    pub fn wants_replies(&self) -> bool {
        self.replies == Replies::On
    }

    /// Whether the keys of its present command are tracked.
    pub fn is_tracked(&self) -> bool {
        match self.caching {
            None => false,
            Some(Caching::All) => !self.is_broadcast,
            Some(Caching::OptIn) => self.caching_differs,
            Some(Caching::OptOut) => !self.caching_differs,
        }
    }

    pub fn end_tracking(&mut self) {
        self.skips_own_writes = false;
        (self.caching, self.caching_differs, self.is_broadcast) = (None, false, false);
    }

    /// `CLIENT CACHING` is valid for one command, or one transaction.
    pub fn end_caching(&mut self) {
        self.caching_differs = false;
    }
}

impl ClientInfo {
    /// Whether it is one of those that `CLIENT LIST` or `CLIENT KILL` name.
    pub fn is_one_of(&self, clients: &Clients, is_subscribed: bool, now: Instant) -> bool {
        let Clients { ids, address, local_address, kind, user, age_min, not_me: _ } = clients;
        let kind_of = if is_subscribed { ClientKind::PubSub } else { ClientKind::Normal };
        let age = (now - self.since).as_secs();
        let is = |wanted: &Option<String>, address: Option<SocketAddr>| {
            wanted.is_none() || *wanted == address.map(|it| it.to_string())
        };
        (ids.is_empty() || ids.contains(&self.id))
            && kind.is_none_or(|kind| kind == kind_of)
            && user.as_ref().is_none_or(|wanted| wanted == self.login.name())
            && age_min.is_none_or(|least| age >= least)
            && is(address, Some(self.remote))
            && is(local_address, self.local)
    }
}

impl RedisHandler {
    pub fn is_one_of(&self, clients: &Clients, now: Instant) -> bool {
        self.info.is_one_of(clients, !self.subscriptions.is_empty(), now)
    }
}

impl RedisHandler {
    pub fn client_command(&mut self, context: &mut Context<'_>, command: ClientCommand) -> Step {
        let info = &mut self.info;
        match command {
            ClientCommand::Id => {
                let id = info.id as i64;
                return context.say_number(self, id);
            }
            ClientCommand::Info => return context.say_about(self, &Question::Client),
            ClientCommand::List(clients) => {
                return context
                    .say_about(self, &Question::Clients { filter: &clients, elsewhere: &[] });
            }
            ClientCommand::Kill(clients) => return self.kill_matching(context, &clients, 0),
            ClientCommand::KillAt(address) => return self.kill_at(context, &address, 0),
            ClientCommand::GetName => {
                let name = info.name.clone();
                return context.say(self, |out, version| match name.as_str() {
                    "" => resp::put_null(out, version),
                    name => resp::put_bulk(out, name.as_bytes()),
                });
            }
            ClientCommand::Help => {
                return context.say(self, |out, _| resp::put_lines(out, CLIENT_HELP));
            }
            ClientCommand::SetName(name) => info.name = name,
            ClientCommand::SetLibraryName(name) => info.library_name = name,
            ClientCommand::SetLibraryVersion(version) => info.library_version = version,
            ClientCommand::NoEvict(is_on) => info.no_evict = is_on,
            ClientCommand::NoTouch(is_on) => info.no_touch = is_on,
            ClientCommand::Replies(replies) => {
                info.replies = replies;
                // Only ON is answered.
                context.is_silent = replies != Replies::On;
            }
            ClientCommand::Tracking(wanted) => {
                return self.set_tracking(context, wanted.map(Into::into));
            }
            ClientCommand::Cache(is_cached) => return self.set_caching(context, is_cached),
            ClientCommand::TrackingInfo => return self.describe_tracking(context),
            ClientCommand::GetRedirection => {
                let id = context.shared.redis.tracking.redirect_id(context.conn);
                return context.say_number(self, id);
            }
        }
        context.say_ok(self)
    }

    fn set_caching(&mut self, context: &mut Context<'_>, is_cached: bool) -> Step {
        let error = match (is_cached, self.info.caching) {
            (true, Some(Caching::OptIn)) | (false, Some(Caching::OptOut)) => {
                self.info.caching_differs = true;
                return context.say_ok(self);
            }
            (true, Some(Caching::OptOut)) => {
                "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode."
            }
            (false, Some(Caching::OptIn)) => {
                "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode."
            }
            _ => {
                "ERR CLIENT CACHING can be called only when the client is in tracking mode with \
                 OPTIN or OPTOUT mode enabled"
            }
        };
        context.say_error(self, error)
    }

    /// `CLIENT KILL` with filters. Other members have closed so many connections `elsewhere`.
    pub(super) fn kill_matching(
        &mut self,
        context: &mut Context<'_>,
        clients: &Clients,
        elsewhere: u64,
    ) -> Step {
        let users = context.node.users();
        if let Some(name) = clients.user.as_ref().filter(|name| users.get(name).is_none())
            && elsewhere == 0
        {
            return context.say_error(self, &format!("ERR No such user '{name}'"));
        }
        let closed = self.kill(context, clients).saturating_add(elsewhere);
        context.say_number(self, closed as i64)
    }

    /// Like `kill_matching`, but for the form with only an address.
    pub(super) fn kill_at(
        &mut self,
        context: &mut Context<'_>,
        address: &str,
        elsewhere: u64,
    ) -> Step {
        let clients = Clients { address: Some(address.to_owned()), ..Clients::default() };
        if self.kill(context, &clients) == 0 && elsewhere == 0 {
            return context.say_error(self, "ERR No such client");
        }
        context.say_ok(self)
    }

    /// Closes the connections that are meant. Returns how many they are.
    fn kill(&mut self, context: &mut Context<'_>, clients: &Clients) -> u64 {
        let is_me = !clients.not_me && self.is_one_of(clients, context.now);
        if is_me {
            context.leave(self);
        }
        context.shared.kill_clients(clients, context.now) + u64::from(is_me)
    }
}

impl Handlers {
    /// Closes these clients, except one that is being read. Returns how many they are.
    pub(crate) fn kill_clients(&mut self, clients: &Clients, now: Instant) -> u64 {
        let matching = self.redis_clients().filter(|(_, it)| it.is_one_of(clients, now));
        let matching: Vec<_> = matching.map(|(conn, _)| conn).collect();
        for conn in &matching {
            self.all.close(*conn, "a client has said CLIENT KILL");
            // It may have been about to record a job that another connection has popped.
            self.redis.held_pops.note_failed_client();
        }
        matching.len() as u64
    }
}
