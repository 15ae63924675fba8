//! The public view of the commands that earlier releases had, derived from the command table.
//!
//! Programs match on these enums, so they are frozen, and the server does not use them. A new command
//! needs no change here: it has no [`Spec`], and [`parse`] knows it only if [`TextCommand`] can
//! express it.

use crate::kv::redis::key_specs::reported_range;
use crate::kv::redis::signature::Signature;
use crate::kv::{Answer, Key, KeyAccess, Limits, Range, Request, RequestId, User};
use crate::protocol::acl::{self, AclQuery, Audited, Credentials, Denial};
use crate::protocol::redis::resp::{Version, leading_gets};
use crate::protocol::redis::{
    Action, AllowedCommands, Call, ClientCommand, CommandQuery, ConfigQuery, Edit, ExecPart, Flag,
    Format, FourLetterWord, FunctionCommand, Greeting, Local, PasswordChange, PubSubQuery,
    RaftQuery, Reply, Row, ScriptCall, ScriptQuery, SentinelQuery, Shape, Subscribe,
    TransactionCommand, exec_to_resp, find, unknown_command,
};
use crate::raft::Index;
use std::rc::Rc;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verb {
    Set,
    SetNx,
    SetEx,
    PSetEx,
    GetSet,
    GetDel,
    GetEx,
    Expire,
    PExpire,
    ExpireAt,
    PExpireAt,
    Ttl,
    PTtl,
    ExpireTime,
    PExpireTime,
    Stat,
    Persist,
    Lease,
    FlushAll,
    Function,
    Eval,
    EvalSha,
    EvalRo,
    EvalShaRo,
    Script,
    Multi,
    Exec,
    Discard,
    Watch,
    Unwatch,
    Session,
    Get,
    MGet,
    MSet,
    MSetNx,
    StrLen,
    Append,
    GetRange,
    SetRange,
    GetBit,
    SetBit,
    BitCount,
    Lcs,
    IncrByFloat,
    Rename,
    RenameNx,
    Copy,
    Touch,
    Object,
    Memory,
    Exists,
    Type,
    Keys,
    Scan,
    RandomKey,
    Range,
    Del,
    DelIfEq,
    Cas,
    Incr,
    Decr,
    IncrBy,
    DecrBy,
    DbSize,
    Digest,
    Info,
    Why,
    Raft,
    Wait,
    Time,
    Config,
    Command,
    Help,
    Ping,
    Echo,
    Hello,
    Auth,
    Acl,
    Select,
    Client,
    ReadOnly,
    ReadWrite,
    Reset,
    Quit,
    Changes,
    Subscribe,
    PSubscribe,
    Unsubscribe,
    PUnsubscribe,
    Publish,
    PubSub,
    Role,
    Sentinel,
    Word(Word),
}

/// The four-letter words of ZooKeeper's tools.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Word {
    Ruok,
    Srvr,
    Mntr,
    Isro,
}

#[derive(Debug)]
pub struct Spec {
    pub verb: Verb,
    /// In lower case.
    pub name: &'static str,
    pub usage: &'static str,
    pub summary: &'static str,
    /// The least and the most arguments after the name.
    pub arguments: (usize, usize),
    row: &'static Row,
    /// The places of the first and the last key, and the distance between two keys. All 0: there is no
    /// key.
    pub keys: (i64, i64, i64),
}

pub const SPECS: &[Spec] = &[
    spec(Verb::Set, "set"),
    spec(Verb::SetEx, "setex"),
    spec(Verb::PSetEx, "psetex"),
    spec(Verb::SetNx, "setnx"),
    spec(Verb::GetSet, "getset"),
    spec(Verb::GetDel, "getdel"),
    spec(Verb::GetEx, "getex"),
    spec(Verb::Get, "get"),
    spec(Verb::MGet, "mget"),
    spec(Verb::MSet, "mset"),
    spec(Verb::MSetNx, "msetnx"),
    spec(Verb::StrLen, "strlen"),
    spec(Verb::Append, "append"),
    spec(Verb::GetRange, "getrange"),
    spec(Verb::GetRange, "substr"),
    spec(Verb::SetRange, "setrange"),
    spec(Verb::GetBit, "getbit"),
    spec(Verb::SetBit, "setbit"),
    spec(Verb::BitCount, "bitcount"),
    spec(Verb::Lcs, "lcs"),
    spec(Verb::Exists, "exists"),
    spec(Verb::Type, "type"),
    spec(Verb::Keys, "keys"),
    spec(Verb::Scan, "scan"),
    spec(Verb::RandomKey, "randomkey"),
    spec(Verb::Range, "range"),
    spec(Verb::Del, "del"),
    spec(Verb::Del, "unlink"),
    spec(Verb::DelIfEq, "delifeq"),
    spec(Verb::Cas, "cas"),
    spec(Verb::Incr, "incr"),
    spec(Verb::Decr, "decr"),
    spec(Verb::IncrBy, "incrby"),
    spec(Verb::DecrBy, "decrby"),
    spec(Verb::IncrByFloat, "incrbyfloat"),
    spec(Verb::Rename, "rename"),
    spec(Verb::RenameNx, "renamenx"),
    spec(Verb::Copy, "copy"),
    spec(Verb::Touch, "touch"),
    spec(Verb::Object, "object"),
    spec(Verb::Memory, "memory"),
    spec(Verb::Expire, "expire"),
    spec(Verb::PExpire, "pexpire"),
    spec(Verb::ExpireAt, "expireat"),
    spec(Verb::PExpireAt, "pexpireat"),
    spec(Verb::Persist, "persist"),
    spec(Verb::Ttl, "ttl"),
    spec(Verb::PTtl, "pttl"),
    spec(Verb::ExpireTime, "expiretime"),
    spec(Verb::PExpireTime, "pexpiretime"),
    spec(Verb::Stat, "stat"),
    spec(Verb::Lease, "lease"),
    spec(Verb::FlushAll, "flushall"),
    spec(Verb::FlushAll, "flushdb"),
    spec(Verb::Function, "function"),
    spec(Verb::Eval, "eval"),
    spec(Verb::EvalSha, "evalsha"),
    spec(Verb::EvalRo, "eval_ro"),
    spec(Verb::EvalShaRo, "evalsha_ro"),
    spec(Verb::Script, "script"),
    spec(Verb::Multi, "multi"),
    spec(Verb::Exec, "exec"),
    spec(Verb::Discard, "discard"),
    spec(Verb::Watch, "watch"),
    spec(Verb::Unwatch, "unwatch"),
    spec(Verb::Session, "session"),
    spec(Verb::DbSize, "dbsize"),
    spec(Verb::Digest, "digest"),
    spec(Verb::Info, "info"),
    spec(Verb::Why, "why"),
    spec(Verb::Raft, "raft"),
    spec(Verb::Wait, "wait"),
    spec(Verb::Time, "time"),
    spec(Verb::Config, "config"),
    spec(Verb::Command, "command"),
    spec(Verb::Help, "help"),
    spec(Verb::Ping, "ping"),
    spec(Verb::Echo, "echo"),
    spec(Verb::Hello, "hello"),
    spec(Verb::Auth, "auth"),
    spec(Verb::Acl, "acl"),
    spec(Verb::Select, "select"),
    spec(Verb::Client, "client"),
    spec(Verb::ReadOnly, "readonly"),
    spec(Verb::ReadWrite, "readwrite"),
    spec(Verb::Reset, "reset"),
    spec(Verb::Quit, "quit"),
    spec(Verb::Changes, "changes"),
    spec(Verb::Subscribe, "subscribe"),
    spec(Verb::PSubscribe, "psubscribe"),
    spec(Verb::Unsubscribe, "unsubscribe"),
    spec(Verb::PUnsubscribe, "punsubscribe"),
    spec(Verb::Publish, "publish"),
    spec(Verb::PubSub, "pubsub"),
    spec(Verb::Role, "role"),
    spec(Verb::Sentinel, "sentinel"),
    spec(Verb::Word(Word::Ruok), "ruok"),
    spec(Verb::Word(Word::Srvr), "srvr"),
    spec(Verb::Word(Word::Mntr), "mntr"),
    spec(Verb::Word(Word::Isro), "isro"),
];

/// The names of all [`SPECS`], in lower case.
pub fn names() -> impl Iterator<Item = &'static str> {
    SPECS.iter().map(|spec| spec.name)
}

const fn spec(verb: Verb, name: &'static str) -> Spec {
    let row = find(name.as_bytes()).expect("a released command stays in the table");
    let Signature { arity, keys, usage, summary, .. } = row.signature;
    let (arguments, keys) = ((arity.min, arity.max), reported_range(keys));
    Spec { verb, name, usage, summary, arguments, row, keys }
}

impl Spec {
    /// Whether its second word is a part of its name, as in `client|list`.
    pub fn has_subcommands(&self) -> bool {
        !self.row.subcommands.is_empty()
    }

    /// The keys among the arguments after the name, of which there are enough.
    pub fn keys_in<'a, 'b>(
        &self,
        args: &'b [&'a [u8]],
    ) -> impl Iterator<Item = &'a [u8]> + use<'a, 'b> {
        let (first, last, step) = self.keys;
        let count = match last {
            _ if first == 0 => 0,
            ..0 => args.len(),
            _ => args.len().min(last as usize),
        };
        let skipped = (first as usize).saturating_sub(1);
        args[..count].iter().copied().skip(skipped).step_by((step as usize).max(1))
    }

    pub fn put_info(&self, out: &mut Vec<u8>) {
        self.row.put_info(out);
    }

    pub fn put_docs(&self, out: &mut Vec<u8>, version: Version) {
        self.row.put_docs(out, version);
    }
}

impl AllowedCommands {
    pub fn check(&self, spec: &Spec) -> Result<(), String> {
        self.check_row(spec.row)
    }
}

/// Whether the user may run the command. `args` begins with its name.
pub fn check_command(user: &User, spec: &'static Spec, args: &[&[u8]]) -> Result<(), Denial> {
    acl::check_call(user, &spec.row.call(args), 0)
}

/// `None`: the command neither administrates nor writes. `args` begins with its name.
pub fn audited_command(spec: &'static Spec, args: &[&[u8]]) -> Option<Audited> {
    acl::audited_call(&spec.row.call(args))
}

/// Whether a client may send the command before it has authenticated.
pub fn is_free(spec: &Spec) -> bool {
    spec.row.has(Flag::NoAuth)
}

#[derive(Debug, Clone, PartialEq)]
pub enum TextCommand {
    /// Needs the store. `answer_to_resp` writes the reply.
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
    /// `help()`, a text.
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
    /// For `resp::put_error`, with its code.
    Error(String),
}

/// Fails for an unknown command, or for a wrong number of arguments.
pub fn look_up(args: &[&[u8]]) -> Result<&'static Spec, String> {
    let name = Call::new(args)?.command.name;
    let spec = SPECS.iter().find(|spec| spec.name == name);
    spec.ok_or_else(|| unknown_command(args[0], &args[1..]))
}

/// Parses a command. `args` begins with its name. [`Limits::check`] checks its keys and values later.
pub fn parse(args: &[&[u8]], limits: &Limits) -> TextCommand {
    Call::new(args).map_or_else(TextCommand::Error, |call| text_command(&call, limits))
}

/// Like `parse`, but if its name was [looked up](look_up) already.
pub fn parse_as(spec: &Spec, args: &[&[u8]], limits: &Limits) -> TextCommand {
    text_command(&spec.row.call(args), limits)
}

/// The wildcard is deliberate: the frozen enum does not learn new actions.
fn text_command(call: &Call<'_>, limits: &Limits) -> TextCommand {
    match call.action(limits) {
        Action::Store { request, format: Format::Shape(shape) } => {
            TextCommand::Ask { request, shape }
        }
        Action::Edit(edit) => TextCommand::Edit(edit),
        Action::Script(call) => TextCommand::Script(call),
        Action::Scan { cursor, range, .. } => TextCommand::Scan { cursor, range },
        Action::Transaction(TransactionCommand::Multi) => TextCommand::Multi,
        Action::Transaction(TransactionCommand::Exec(id)) => TextCommand::Exec(id),
        Action::Transaction(TransactionCommand::Discard) => TextCommand::Discard,
        Action::Transaction(TransactionCommand::Watch(keys)) => TextCommand::Watch(keys),
        Action::Transaction(TransactionCommand::Unwatch) => TextCommand::Unwatch,
        Action::Local(Local::Ok | Local::Select(0) | Local::Functions(FunctionCommand::Flush)) => {
            TextCommand::Ok
        }
        Action::Local(Local::Error(error)) => TextCommand::Error(error),
        Action::Local(Local::Ping(message)) => TextCommand::Ping(message),
        Action::Local(Local::Echo(message)) => TextCommand::Echo(message),
        Action::Local(Local::Info { sections }) => TextCommand::Info { sections },
        Action::Local(Local::Quit) => TextCommand::Quit,
        Action::Local(Local::Reset) => TextCommand::Reset,
        Action::Local(Local::Hello(greeting)) => TextCommand::Hello(greeting),
        Action::Local(Local::Auth(credentials)) => TextCommand::Auth(credentials),
        Action::Local(Local::SetPassword(PasswordChange { request, .. })) => {
            TextCommand::Ask { request, shape: Shape::Plain }
        }
        Action::Local(Local::Acl(query)) => TextCommand::Acl(query),
        Action::Local(Local::Client(command)) => TextCommand::Client(command),
        // The released form has no place for `NOLOOP`.
        Action::Local(Local::Tracking(it)) if it.prefixes.is_empty() && it.redirect.is_none() => {
            TextCommand::Client(ClientCommand::Tracking(Some(it.caching)))
        }
        Action::Local(Local::Unblock { .. }) => TextCommand::Client(ClientCommand::Unblock),
        Action::Local(Local::Scripts(query)) => TextCommand::Scripts(query),
        Action::Local(Local::ReadOnly(is_on)) => TextCommand::ReadOnly(is_on),
        Action::Local(Local::Wait { .. }) => TextCommand::Wait,
        Action::Local(Local::Time) => TextCommand::Time,
        Action::Local(Local::Config(query)) => TextCommand::Config(query),
        Action::Local(Local::Commands(query)) => TextCommand::Commands(query),
        Action::Local(Local::Why) => TextCommand::Why,
        Action::Local(Local::Raft(query)) => TextCommand::Raft(query),
        Action::Local(Local::Changes { prefix, from }) => TextCommand::Changes { prefix, from },
        Action::Local(Local::Subscribe(command)) => TextCommand::Subscribe(command),
        Action::Local(Local::Publish { channel, message }) => {
            TextCommand::Publish { channel, message }
        }
        Action::Local(Local::PubSub(query)) => TextCommand::PubSub(query),
        Action::Local(Local::Sentinel(query)) => TextCommand::Sentinel(query),
        Action::Local(Local::Role) => TextCommand::Role,
        Action::Local(Local::Select(_)) => {
            TextCommand::Error("ERR DB index is out of range".into())
        }
        Action::Local(Local::Help { .. } | Local::Subcommands(_)) => TextCommand::Help,
        Action::Local(Local::Word(FourLetterWord::Ruok)) => TextCommand::Word(Word::Ruok),
        Action::Local(Local::Word(FourLetterWord::Srvr)) => TextCommand::Word(Word::Srvr),
        Action::Local(Local::Word(FourLetterWord::Mntr)) => TextCommand::Word(Word::Mntr),
        Action::Local(Local::Word(FourLetterWord::Isro)) => TextCommand::Word(Word::Isro),
        _ => TextCommand::Error(format!("ERR only a server can parse '{}'", call.row.name)),
    }
}

/// One part of the reply to a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Planned {
    /// Known before the transaction.
    Ready(Vec<u8>),
    /// The outcome of the next step.
    Step(Shape),
}

impl Planned {
    pub fn put_ready(&self, out: &mut Vec<u8>) {
        if let Planned::Ready(reply) = self {
            out.extend_from_slice(reply);
        }
    }
}

/// Appends the reply to `EXEC`.
pub fn transaction_to_resp(answer: &Answer, planned: &[Planned], reply: Reply, out: &mut Vec<u8>) {
    let part = |planned: &Planned| match planned {
        Planned::Ready(reply) => ExecPart::Ready(reply.clone()),
        Planned::Step(shape) => ExecPart::Step(Format::Shape(*shape)),
    };
    exec_to_resp(answer, &planned.iter().map(part).collect::<Vec<_>>(), reply, out);
}

/// The keys of the `GET`s at the front of `inbox`, if they have arrived and are written as libraries
/// write them.
pub fn keys_to_get(inbox: &[u8]) -> impl Iterator<Item = &[u8]> {
    leading_gets(inbox).take_while(|(get, _)| get.field.is_none()).map(|(get, _)| get.key)
}

/// The end of a lease removes these keys.
pub fn check_lease_end(user: &User, keys: &[Key]) -> Result<(), Denial> {
    acl::check_subcommand(user, "lease", "revoke")?;
    acl::check_leased(user, keys, KeyAccess::WRITE)
}
