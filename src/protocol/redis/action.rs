//! What the handler of a command asks the node to do. `server/handlers/redis/` executes it for clients,
//! and `script/commands.rs` for scripts.

use super::reply::Format;
use super::{
    Admin, ClientCommand, ClusterQuery, CommandQuery, ConfigQuery, FunctionCommand, Greeting,
    IndexCommand, PubSubQuery, RaftQuery, ScriptCall, ScriptQuery, SentinelQuery, Setting, Shape,
    SlowLogQuery, Subscribe, TrackingOptions,
};
use crate::acl::{AclQuery, Credentials};
use raftkv_kv::collections::Type;
use raftkv_kv::redis::Db;
use raftkv_kv::{Command, Range, ReadOp, Request, RequestId, TimedOp, WriteOp};
use raftkv_raft::Index;
use std::rc::Rc;

/// What a handler returns. An error is the reply, and begins with its code.
pub(crate) type Parsed = Result<Action, String>;

#[derive(Debug, PartialEq)]
pub enum Action {
    /// One request to the store. Most commands are this.
    Store {
        request: Request,
        format: Format,
    },
    Script(ScriptCall),
    /// A page of keys.
    Scan {
        cursor: u64,
        range: Range,
        only: Option<Type>,
    },
    /// A read of a search index, or its removal.
    Index(IndexCommand),
    Transaction(TransactionCommand),
    /// The client's node answers without the store.
    Local(Local),
}

#[derive(Debug, PartialEq)]
pub enum TransactionCommand {
    Multi,
    /// With a request id if the command was sent in a session.
    Exec(Option<RequestId>),
    Discard,
    Watch(Vec<Rc<[u8]>>),
    Unwatch,
}

#[derive(Debug, PartialEq)]
pub enum Local {
    /// `+OK`, without any effect.
    Ok,
    /// An error reply, with its code.
    Error(String),
    /// `+PONG`, or the message as a bulk string.
    Ping(Option<Vec<u8>>),
    Echo(Vec<u8>),
    /// Sections in lower case. Empty: all of them.
    Info {
        sections: Vec<String>,
    },
    /// Names of commands and groups. Empty: all commands.
    Help {
        topics: Vec<Vec<u8>>,
    },
    /// The usage of the subcommands of this command.
    Subcommands(&'static str),
    /// `COMMAND GETKEYSANDFLAGS`
    KeyFlags(super::key_flags::KeyFlags),
    Select(Db),
    Quit,
    Reset,
    Hello(Greeting),
    Auth(Credentials),
    Acl(AclQuery),
    Admin(Admin),
    SetPassword(PasswordChange),
    Client(ClientCommand),
    /// `CLIENT TRACKING ON` with `BCAST` or `REDIRECT`.
    Tracking(TrackingOptions),
    /// `CLIENT UNBLOCK`
    Unblock {
        client: i64,
        is_error: bool,
    },
    Scripts(ScriptQuery),
    Functions(FunctionCommand),
    /// `QUEUES LIST`
    Queues,
    /// Whether this node may answer reads from its own state.
    ReadOnly(bool),
    /// How many other nodes have all earlier writes of this connection.
    Wait {
        replicas: i64,
        /// `None`: for ever.
        timeout: Option<std::time::Duration>,
    },
    Time,
    Config(ConfigQuery),
    Configure(Vec<Setting>),
    /// `OBJECT FREQ` of this key.
    Frequency(Db, Vec<u8>),
    ResetStats,
    SlowLog(SlowLogQuery),
    Commands(CommandQuery),
    Word(FourLetterWord),
    Why,
    Raft(RaftQuery),
    /// A stream of the changes of keys with this prefix. Without `from`, it begins now.
    Changes {
        prefix: Vec<u8>,
        from: Option<Index>,
    },
    Subscribe(Subscribe),
    Publish {
        channel: Rc<[u8]>,
        message: Rc<[u8]>,
    },
    PubSub(PubSubQuery),
    /// Like `Subscribe`, but for shard channels. The names are those that clients use.
    ShardSubscribe(Subscribe),
    ShardPubSub(PubSubQuery),
    Sentinel(SentinelQuery),
    Role,
    Cluster(ClusterQuery),
}

/// A change of a user about which this node has more to do than to pass it on.
#[derive(Debug, PartialEq)]
pub struct PasswordChange {
    pub request: Request,
    /// The user, if its password is short enough for a warning.
    pub short_for: Option<String>,
    /// The passwords of a `CONFIG SET requirepass`: one, or none. `None`: it is another command.
    pub required: Option<Vec<raftkv_kv::PasswordHash>>,
}

/// The commands that ZooKeeper's tools send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FourLetterWord {
    Ruok,
    Srvr,
    Mntr,
    Isro,
    Conf,
}

/// The initial capacity of an encoded command. Most need no more.
const COMMAND_CAPACITY_BYTES: usize = 512;

#[inline]
pub(super) fn ask(request: Request, format: impl Into<Format>) -> Parsed {
    Ok(Action::Store { request, format: format.into() })
}

pub(super) fn read(op: ReadOp, format: impl Into<Format>) -> Parsed {
    ask(Request::Read(op), format)
}

/// Without `SESSION`, a command belongs to no session. The node proposes it only once.
#[inline]
pub(super) fn write(op: WriteOp<'_>, format: impl Into<Format>) -> Parsed {
    ask(write_request(&Command::Write { request: None, op }), format)
}

/// A write that depends on the time. The leader fills in the timestamp.
pub(super) fn write_timed(op: TimedOp<'_>, format: impl Into<Format>) -> Parsed {
    write(WriteOp::Timed { stamp: 0, op }, format)
}

/// A log entry that is not an operation on keys.
pub(super) fn propose(command: &Command<'_>) -> Parsed {
    ask(write_request(command), Shape::Plain)
}

pub(super) fn local(local: Local) -> Parsed {
    Ok(Action::Local(local))
}

pub(super) fn write_request(command: &Command<'_>) -> Request {
    let mut bytes = Vec::with_capacity(COMMAND_CAPACITY_BYTES);
    command.encode(&mut bytes);
    Request::Write { command: bytes.into() }
}
