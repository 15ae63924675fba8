//! What the arguments of text commands mean, and their replies in RESP.
//!
//! Names, arguments, replies and error texts are those of Redis, where Redis has the command.
//! `COMMANDS.md` lists the differences. The codes of errors also say whether a command was carried out.
//! Client libraries repeat a command by themselves after `CLUSTERDOWN` and `TRYAGAIN`. So these mean
//! that it was certainly not carried out. If that is unknown, the code is `INDETERMINATE`, which no
//! library repeats.

mod catalogue;
#[path = "commands/client.rs"]
mod client;
#[path = "commands/cluster.rs"]
mod cluster;
#[path = "commands/introspection.rs"]
mod command_query;
#[path = "commands/connection.rs"]
mod connection;
mod edits;
mod lcs;
#[path = "commands/leases.rs"]
mod leases;
mod parts;
#[path = "commands/ranges.rs"]
mod ranges;
mod reply;
pub mod resp;
#[path = "commands/scripting.rs"]
mod scripts;
#[path = "commands/pubsub.rs"]
mod streams;
#[path = "commands/strings.rs"]
mod strings;
#[path = "commands/expiry.rs"]
mod times;

pub use catalogue::{SPECS, Spec, Verb, Word, help, names};
pub use client::{CLIENT_HELP, Caching, ClientCommand, ClientKind, Clients, Replies};
pub use cluster::{RaftQuery, raft_help};
pub use command_query::CommandQuery;
pub use connection::{ConfigQuery, Greeting};
pub use edits::{Edit, Edited, transaction, transaction_once};
pub use leases::LeaseReply;
pub use reply::{Planned, Reply, Shape, answer_to_resp, transaction_to_resp};
pub use scripts::{ScriptCall, ScriptName, ScriptQuery};
pub use streams::{
    CHANNEL_BYTES_MAX, PUBSUB_HELP, PubSubQuery, Published, SENTINEL_CHANNELS, SentinelQuery,
    Subscribe,
};
pub use times::Time;

use super::acl::{self, AclQuery, Credentials};
use super::redis::resp::ARGUMENTS_MAX;
use crate::kv::{Command, Limits, Range, ReadOp, Request, RequestId, WriteOp, parse_integer};
use crate::raft::Index;
use std::rc::Rc;

/// The version of Redis that this server is compatible with: the first one with all subcommands of
/// `CLIENT` that exist here.
pub const REDIS_VERSION: &str = "7.2.0";

#[derive(Debug, Clone, PartialEq)]
pub enum TextCommand {
    /// Needs the store. [`answer_to_resp`] writes the reply.
    Ask {
        request: Request,
        shape: Shape,
    },
    /// Needs the store, in several steps.
    Edit(Edit),
    /// Needs the store, and the interpreter of the server.
    Script(ScriptCall),
    /// What scripts this node knows.
    Scripts(ScriptQuery),
    /// A page of keys. The server knows the cursor, and makes an `Ask` of it.
    Scan {
        cursor: u64,
        range: Range,
    },
    /// `+PONG`, or the message as a bulk string.
    Ping(Option<Vec<u8>>),
    /// The message as a bulk string.
    Echo(Vec<u8>),
    /// Sections in lower case. Empty: all of them.
    Info {
        sections: Vec<String>,
    },
    /// [`help`], a text.
    Help,
    /// `+OK`, without any effect.
    Ok,
    /// `+OK`, then close.
    Quit,
    /// `+RESET`. The connection is then as at its start.
    Reset,
    Hello(Greeting),
    Auth(Credentials),
    /// What this node knows about users.
    Acl(AclQuery),
    Client(ClientCommand),
    /// Whether this node may answer reads from its own state.
    ReadOnly(bool),
    /// How many other nodes have all earlier writes of this connection.
    Wait,
    /// Seconds and microseconds.
    Time,
    Config(ConfigQuery),
    Commands(CommandQuery),
    Word(Word),
    Multi,
    /// With a request id if the command was sent in a session.
    Exec(Option<RequestId>),
    Discard,
    Watch(Vec<Rc<[u8]>>),
    Unwatch,
    /// What is wrong, as text.
    Why,
    Raft(RaftQuery),
    /// A stream of the changes of keys with this prefix.
    Changes {
        prefix: Vec<u8>,
        /// `None`: from now on.
        from: Option<Index>,
    },
    Subscribe(Subscribe),
    Publish {
        channel: Rc<[u8]>,
        message: Rc<[u8]>,
    },
    PubSub(PubSubQuery),
    Sentinel(SentinelQuery),
    /// Whether this node leads, and which other nodes exist.
    Role,
    /// For [`super::redis::resp::put_error`], with its code.
    Error(String),
}

/// Parses a command. `args` begins with its name. The command gets the `limits` that it needs, but
/// [`Limits::check`] checks its keys and values later.
pub fn parse(args: &[&[u8]], limits: &Limits) -> TextCommand {
    match look_up(args) {
        Ok(spec) => parse_as(spec, args, limits),
        Err(error) => TextCommand::Error(error),
    }
}

/// The same if its name was [looked up](look_up) already.
pub fn parse_as(spec: &Spec, args: &[&[u8]], limits: &Limits) -> TextCommand {
    command(spec, &args[1..], limits).unwrap_or_else(TextCommand::Error)
}

/// Fails for an unknown command, or for a wrong number of arguments. Such an error aborts a transaction
/// at once. As in Redis, other errors appear only when the command is carried out.
pub fn look_up(args: &[&[u8]]) -> Result<&'static Spec, String> {
    if args.len() > ARGUMENTS_MAX {
        return Err(format!("ERR {} arguments, the limit is {ARGUMENTS_MAX}", args.len()));
    }
    let Some((name, args)) = args.split_first() else {
        return Err("ERR empty command".to_owned());
    };
    let Some(spec) = catalogue::find(name) else { return Err(unknown_command(name, args)) };
    let (fewest, most) = spec.arguments;
    if !(fewest..=most).contains(&args.len()) {
        return Err(wrong_number(spec.name));
    }
    Ok(spec)
}

/// A command of the catalogue, by its name in lower case.
pub(super) fn look_up_name(name: &str) -> Option<&'static Spec> {
    catalogue::find(name.as_bytes())
}

/// The few commands that a connection may send while it receives messages.
#[derive(Debug)]
pub struct AllowedCommands {
    allowed: &'static [Verb],
    in_words: &'static str,
}

impl AllowedCommands {
    pub fn check(&self, spec: &Spec) -> Result<(), String> {
        if self.allowed.contains(&spec.verb) {
            return Ok(());
        }
        let (name, allowed) = (spec.name, self.in_words);
        Err(format!("ERR Can't execute '{name}': only {allowed} are allowed in this context"))
    }

    /// In RESP2. Libraries know this text from Redis.
    pub const SUBSCRIBED: AllowedCommands = AllowedCommands {
        allowed: &[
            Verb::Subscribe,
            Verb::PSubscribe,
            Verb::Unsubscribe,
            Verb::PUnsubscribe,
            Verb::Ping,
            Verb::Quit,
            Verb::Reset,
        ],
        in_words: "(P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET",
    };
    /// While changes are streamed.
    pub const STREAMING: AllowedCommands = AllowedCommands {
        allowed: &[Verb::Ping, Verb::Quit, Verb::Reset],
        in_words: "PING / QUIT / RESET",
    };
}

fn command(spec: &Spec, args: &[&[u8]], limits: &Limits) -> Result<TextCommand, String> {
    Ok(match spec.verb {
        Verb::Digest => ask(Request::Digest, Shape::Plain),
        Verb::DbSize => ask(Request::Digest, Shape::KeyCount),
        Verb::Info => TextCommand::Info {
            sections: args
                .iter()
                .map(|section| String::from_utf8_lossy(section).to_ascii_lowercase())
                .collect(),
        },
        Verb::Ping => TextCommand::Ping(args.first().map(|message| message.to_vec())),
        Verb::Echo => TextCommand::Echo(args[0].to_vec()),
        Verb::Help => TextCommand::Help,
        Verb::Quit => TextCommand::Quit,
        Verb::Reset => TextCommand::Reset,
        Verb::Hello => connection::hello(args)?,
        Verb::Auth => TextCommand::Auth(acl::credentials(args)?),
        Verb::Acl => acl::parse(args)?,
        Verb::Select => connection::select(args[0])?,
        Verb::Client => TextCommand::Client(client::client(args)?),
        Verb::Config => TextCommand::Config(connection::config(args)?),
        Verb::ReadOnly => TextCommand::ReadOnly(true),
        Verb::ReadWrite => TextCommand::ReadOnly(false),
        Verb::Wait => connection::wait(args)?,
        Verb::Time => TextCommand::Time,
        Verb::Command => TextCommand::Commands(command_query::query(args)?),
        Verb::Keys => ranges::keys(args[0]),
        Verb::Scan => ranges::scan(args)?,
        Verb::Range => ranges::range(args)?,
        Verb::RandomKey => ask(Request::Read(ReadOp::RandomKey), Shape::First),
        Verb::Word(word) => TextCommand::Word(word),
        Verb::Expire
        | Verb::PExpire
        | Verb::ExpireAt
        | Verb::PExpireAt
        | Verb::Ttl
        | Verb::PTtl
        | Verb::ExpireTime
        | Verb::PExpireTime
        | Verb::Persist
        | Verb::GetEx => times::command(spec, args)?,
        Verb::Stat => ask(Request::Read(ReadOp::Stat(args[0].into())), Shape::Plain),
        Verb::Lease => leases::lease(args)?,
        Verb::FlushAll => flush(args)?,
        Verb::Function => function(args)?,
        Verb::Eval => scripts::call(args, false, true)?,
        Verb::EvalSha => scripts::call(args, true, true)?,
        Verb::EvalRo => scripts::call(args, false, false)?,
        Verb::EvalShaRo => scripts::call(args, true, false)?,
        Verb::Script => TextCommand::Scripts(scripts::query(args)?),
        Verb::Multi => TextCommand::Multi,
        Verb::Exec => TextCommand::Exec(None),
        Verb::Discard => TextCommand::Discard,
        Verb::Watch => TextCommand::Watch(args.iter().map(|key| (*key).into()).collect()),
        Verb::Unwatch => TextCommand::Unwatch,
        Verb::Session => session(args, limits)?,
        Verb::Why => TextCommand::Why,
        Verb::Raft => cluster::raft(args)?,
        Verb::Changes => streams::changes(args, limits)?,
        Verb::Subscribe => streams::subscribe(args, false, true)?,
        Verb::PSubscribe => streams::subscribe(args, true, true)?,
        Verb::Unsubscribe => streams::subscribe(args, false, false)?,
        Verb::PUnsubscribe => streams::subscribe(args, true, false)?,
        Verb::Publish => streams::publish(args[0], args[1])?,
        Verb::PubSub => TextCommand::PubSub(streams::pubsub(args)?),
        Verb::Sentinel => streams::sentinel(args)?,
        Verb::Role => TextCommand::Role,
        _ => strings::command(spec, args, limits)?,
    })
}

/// Room for a command while it is built. Most need no more.
const ROOM_FOR_COMMAND: usize = 512;

/// Without `SESSION`, a text command belongs to no session. The node proposes it only once.
fn write(op: WriteOp<'_>, shape: Shape) -> TextCommand {
    ask_for_write(&Command::Write { request: None, op }, shape)
}

/// The same for a command that is no operation of the store.
pub(super) fn write_command(command: &Command<'_>) -> TextCommand {
    ask_for_write(command, Shape::Plain)
}

fn ask_for_write(command: &Command<'_>, shape: Shape) -> TextCommand {
    let mut bytes = Vec::with_capacity(ROOM_FOR_COMMAND);
    command.encode(&mut bytes);
    ask(Request::Write { command: bytes.into() }, shape)
}

/// `ASYNC` and `SYNC` make no difference, because everything is gone at once.
fn flush(args: &[&[u8]]) -> Result<TextCommand, String> {
    match args {
        [] => {}
        [how] if is_flush_mode(how) => {}
        _ => return Err(SYNTAX_ERROR.to_owned()),
    }
    Ok(write(WriteOp::Flush, Shape::Plain))
}

/// There are no functions. Clients that use functions begin with this command.
fn function(args: &[&[u8]]) -> Result<TextCommand, String> {
    let (name, args) = args.split_first().expect("its row asks for an argument");
    if !name.eq_ignore_ascii_case(b"flush") {
        return Err(unknown_subcommand("FUNCTION", name));
    }
    match args {
        [] => Ok(TextCommand::Ok),
        [how] if is_flush_mode(how) => Ok(TextCommand::Ok),
        _ => Err("ERR FUNCTION FLUSH only supports SYNC|ASYNC option".to_owned()),
    }
}

/// `OPEN`, or the number of a request and its command.
fn session(args: &[&[u8]], limits: &Limits) -> Result<TextCommand, String> {
    if let [word] = args
        && word.eq_ignore_ascii_case(b"open")
    {
        return Ok(ask_for_write(&Command::OpenSession, Shape::Plain));
    }
    let [session, sequence, command @ ..] = args else { return Err(wrong_number("session")) };
    if command.is_empty() {
        return Err(wrong_number("session"));
    }
    let number = |bytes: &[u8]| {
        let number = parse_integer(bytes).and_then(|number| u64::try_from(number).ok());
        number.filter(|number| *number > 0).ok_or_else(|| NOT_AN_INTEGER.to_owned())
    };
    let id = RequestId { session: number(session)?, sequence: number(sequence)? };
    match parse(command, limits) {
        TextCommand::Ask { request: Request::Write { command }, shape } => {
            match Command::decode(&command) {
                Ok(Command::Write { request: None, op }) => {
                    Ok(ask_for_write(&Command::Write { request: Some(id), op }, shape))
                }
                _ => Err(NOT_IN_A_SESSION.to_owned()),
            }
        }
        TextCommand::Exec(None) => Ok(TextCommand::Exec(Some(id))),
        TextCommand::Script(call) => {
            Ok(TextCommand::Script(ScriptCall { request: Some(id), ..call }))
        }
        TextCommand::Error(error) => Err(error),
        _ => Err(NOT_IN_A_SESSION.to_owned()),
    }
}

const NOT_IN_A_SESSION: &str = "ERR SESSION takes a command that writes, EXEC or a script";

fn is_flush_mode(word: &[u8]) -> bool {
    word.eq_ignore_ascii_case(b"async") || word.eq_ignore_ascii_case(b"sync")
}

fn ask(request: Request, shape: Shape) -> TextCommand {
    TextCommand::Ask { request, shape }
}

pub(super) fn owned(args: &[&[u8]]) -> Vec<Vec<u8>> {
    args.iter().map(|arg| arg.to_vec()).collect()
}

pub(super) fn integer(bytes: &[u8]) -> Result<i64, String> {
    parse_integer(bytes).ok_or_else(|| NOT_AN_INTEGER.to_owned())
}

const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";
pub(super) const SYNTAX_ERROR: &str = "ERR syntax error";

pub(super) fn wrong_number(name: &str) -> String {
    format!("ERR wrong number of arguments for '{name}' command")
}

fn unknown_subcommand(command: &str, subcommand: &[u8]) -> String {
    let subcommand = start_of(subcommand, SHOWN_BYTES_MAX);
    let advice = match command {
        "CLIENT" | "PUBSUB" | "RAFT" => format!("Try {command} HELP"),
        _ => {
            let spec = catalogue::find(command.as_bytes()).expect("the command was just found");
            format!("There is only: {}", spec.usage)
        }
    };
    format!("ERR unknown subcommand '{subcommand}'. {advice}.")
}

/// How other protocols begin whose clients send the first line, in upper case.
const OTHER_PROTOCOLS: [(&[u8], &str); 6] = [
    (b"PROXY", "a PROXY header: turn it off where it is added, at the load balancer"),
    (b"PRI", "HTTP/2 without TLS: use HTTP/1.1"),
    (b"EHLO", "SMTP"),
    (b"HELO", "SMTP"),
    (b"USER", "FTP or POP3"),
    (b"NICK", "IRC"),
];

/// If the first line of a connection belongs to another protocol, returns an error that names it. Names
/// of commands only have letters. So `SSH-2.0-OpenSSH` is another protocol, but the typo `GTE a` is not.
pub fn other_protocol(args: &[&[u8]]) -> Option<String> {
    let name = args.first()?;
    let is_name = |known: &&(&[u8], &str)| name.eq_ignore_ascii_case(known.0);
    let what = match OTHER_PROTOCOLS.iter().find(is_name) {
        _ if catalogue::find(name).is_some() => return None,
        Some((_, what)) => what,
        None if name.iter().all(u8::is_ascii_alphabetic) => return None,
        None => "no command begins so",
    };
    Some(format!("ERR Protocol error: this is another protocol ({what}); the connection is closed"))
}

/// How much of an unknown command the error repeats, in bytes (as in Redis).
const SHOWN_BYTES_MAX: usize = 128;

fn unknown_command(name: &[u8], args: &[&[u8]]) -> String {
    let mut shown = String::new();
    for argument in args {
        let Some(room) = SHOWN_BYTES_MAX.checked_sub(shown.len()).filter(|room| *room > 0) else {
            break;
        };
        shown.push_str(&format!("'{}' ", start_of(argument, room)));
    }
    let name = start_of(name, SHOWN_BYTES_MAX);
    format!("ERR unknown command '{name}', with args beginning with: {shown}")
}

fn start_of(bytes: &[u8], bytes_max: usize) -> std::borrow::Cow<'_, str> {
    String::from_utf8_lossy(&bytes[..bytes.len().min(bytes_max)])
}
