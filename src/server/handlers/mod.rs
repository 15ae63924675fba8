//! The handler on one connection: bytes in, requests to the node, replies out.
//!
//! [`Handler::take_in`] takes in one message at a time. It sees the rest of the server only
//! through a [`Context`]: the unread bytes, the node, what all handlers share, and a buffer
//! for replies. So a test can run a handler without a socket.
//!
//! An incomplete message is left where it is, and tried again when more bytes have come. A wrong
//! one ends its connection, with a reason, and nothing more.
//!
//! The node answers later. [`Handlers::answer`] brings its answers to the clients.

mod answers;
pub mod binary;
pub mod by_connection;
pub mod change_streams;
pub mod context;
pub mod counts;
pub mod etcd;
pub mod http1;
pub mod redis;
pub mod requests;
#[cfg(test)]
mod tests;
pub mod users;

use crate::config::Config;
use crate::net::ConnId;
use crate::node::{self, PeerMessage};
use crate::protocol::binary::frame::MAGIC;
use crate::protocol::binary::proof::Greetings;
use crate::protocol::http1::{Status, put_error};
use crate::protocol::sniff::{Sniffed, sniff};
use crate::raft::{Index, NodeId};
use crate::script::Scripts;
use crate::server::admission::{Admission, Load, Owed, Pause, Step};
use binary::BinaryClient;
use by_connection::ByConnection;
use change_streams::queue::StreamQueue;
use context::Context;
use counts::ClientCounts;
use etcd::snapshots::SnapshotCall;
use etcd::watches::Watches;
use etcd::{CallId, EtcdClient, Leaderless, Pings};
use redis::RedisHandler;
use redis::clients::ClientInfo;
use redis::scan_cursors::ScanCursors;
use redis::scripts::runner::ScriptRunner;
use redis::subscriptions::pubsub::{self, PubSub};
use redis::tracking::Tracking;
use requests::Requests;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Instant;
use users::audit_trail::AuditTrail;
use users::denials::Denials;
use users::penalties::Penalties;

/// What both sides have agreed on so far.
#[derive(Debug)]
pub enum Handler {
    /// Nothing has come yet that tells the protocol.
    Undecided,
    /// The other side has dialled, and its hello comes first.
    AwaitingHello,
    /// This node has dialled and said hello.
    AwaitingWelcome {
        peer: u64,
        magic_seen: bool,
        /// The payload of its hello.
        hello: Box<[u8]>,
    },
    /// Both have said hello. The other side has not yet proved that it knows the cluster's secret.
    AwaitingProof {
        peer: Box<node::Peer>,
        greetings: Box<Greetings>,
    },
    Peer {
        peer: NodeId,
    },
    Binary(Box<BinaryClient>),
    Text(Box<RedisHandler>),
    Http,
    Etcd(Box<EtcdClient>),
}

/// All handlers of a node, and what they share.
pub struct Handlers {
    pub all: ByConnection<Handler>,
    pub requests: Requests,
    pub cursors: ScanCursors,
    pub streams: StreamQueue,
    pub watches: Watches,
    /// Calls of etcd's clients that have waited for a lock, and may have it now.
    woken: Vec<(ConnId, CallId)>,
    /// Those that could not find out, and ask again when there is a leader.
    leaderless_claims: BTreeSet<(ConnId, CallId)>,
    pub long_answers: etcd::LongAnswers,
    pub withdrawals: etcd::Withdrawals,
    /// Clients of etcd with requests that wait until they have read.
    readers: BTreeSet<ConnId>,
    /// Calls of etcd's clients that fetch a snapshot.
    snapshots: BTreeMap<(ConnId, CallId), SnapshotCall>,
    pub hashes: etcd::hashes::Hashes,
    leaderless: Leaderless,
    pings: Pings,
    call_timers: etcd::CallTimers,
    /// The newest revision in an answer to a client of etcd.
    told_revision: Index,
    pub pubsub: PubSub,
    pub tracking: Tracking,
    pub counts: ClientCounts,
    pub denials: Denials,
    /// `None`: nobody wants one.
    pub audit: Option<AuditTrail>,
    /// The version of the users that open connections were checked against.
    users_version: Index,
    pub penalties: Penalties,
    pub scripts: Scripts,
    pub script_runner: ScriptRunner,
    /// The address that clients dial.
    local_address: SocketAddr,
    /// The most unread bytes of a client that gets messages without asking.
    pushed_bytes_max: usize,
    /// Text connections since the start.
    text_clients: u64,
    /// Messages for all other members.
    published: Vec<PeerMessage>,
    /// Connections to close, and why.
    unwanted: Vec<(ConnId, &'static str)>,
    /// An empty buffer for the next replies.
    pub scratch: Vec<u8>,
}

impl Handler {
    /// Takes in the next message of a client.
    pub fn take_in(&mut self, context: &mut Context<'_>) -> Step {
        if context.shared.penalties.holds(context.conn) {
            return Err(Pause::Stalled);
        }
        match self {
            Handler::Undecided => self.decide(context),
            Handler::Binary(client) => context.take_binary(client),
            Handler::Text(client) => context.take_text(client),
            Handler::Http if etcd::is_call(context) => {
                *self = Handler::Etcd(Box::new(context.new_gateway_client()));
                Ok(())
            }
            Handler::Http => context.take_http(),
            Handler::Etcd(client) => context.take_etcd(client),
            Handler::AwaitingHello
            | Handler::AwaitingWelcome { .. }
            | Handler::AwaitingProof { .. }
            | Handler::Peer { .. } => unreachable!("nodes talk to the room `peers`"),
        }
    }

    /// The first bytes tell the protocol.
    fn decide(&mut self, context: &mut Context<'_>) -> Step {
        match sniff(context.unread) {
            _ if context.is_http_only => *self = Handler::Http,
            Sniffed::NeedMore => return Err(Pause::NeedMore),
            Sniffed::Refused(reason) => return Err(Pause::Close(reason.to_string())),
            Sniffed::Text => {
                if let Some(refused) = context.refusal() {
                    return Err(Pause::Refused(refused));
                }
                *self = Handler::Text(Box::new(context.new_text_client()));
            }
            Sniffed::Http if context.encryption.is_err() => {
                put_error(Status::UpgradeRequired, context.out);
                return Err(Pause::CloseAfterFlush);
            }
            // It is not heard yet: each request has to come in time, the first as well.
            Sniffed::Http => *self = Handler::Http,
            Sniffed::Http2 => {
                if let Some(refused) = context.refusal() {
                    return Err(Pause::Close(refused.reason));
                }
                *self = Handler::Etcd(Box::new(context.new_grpc_client()));
            }
            Sniffed::Binary => {
                context.consume(MAGIC.len());
                *self = Handler::AwaitingHello;
            }
        }
        Ok(())
    }

    pub fn owed(&self) -> Owed {
        match self {
            Handler::Binary(client) => client.owed(),
            Handler::Text(client) => client.owed(),
            Handler::Etcd(client) => client.owed(),
            _ => Owed::default(),
        }
    }

    /// Whether the client still listens after its last request: `echo GET a | nc` and `echo CHANGES
    /// | nc` do. A subscriber does not, as in Redis: messages are so rare that nobody would notice
    /// that it has gone.
    pub fn owes_answers(&self) -> bool {
        matches!(self, Handler::Etcd(client) if client.owes_answers())
            || self.owed().answers > 0
            || self.has_stream()
    }

    pub fn has_stream(&self) -> bool {
        match self {
            Handler::Binary(client) => client.stream.is_some(),
            Handler::Text(client) => client.stream.is_some(),
            _ => false,
        }
    }

    /// Whether it is with a client that has all its answers.
    pub fn has_answered(&self) -> bool {
        match self {
            Handler::Binary(_) | Handler::Text(_) => self.owed().answers == 0,
            Handler::Etcd(client) => client.is_idle(),
            _ => false,
        }
    }

    /// Whether the client waits for changes or messages.
    pub fn has_listener(&self) -> bool {
        let subscribes = matches!(self, Handler::Text(client) if !client.subscriptions.is_empty());
        subscribes || self.has_stream()
    }

    /// Whether the next command would overtake an earlier one.
    fn is_blocked(&self) -> bool {
        match self {
            Handler::Text(client) => client.is_blocked,
            Handler::Etcd(client) => client.is_blocked(),
            _ => false,
        }
    }

    pub fn is_leaving(&self) -> bool {
        match self {
            Handler::Text(client) => client.is_leaving(),
            Handler::Etcd(client) => client.is_leaving(),
            _ => false,
        }
    }

    /// Bytes of replies that wait for an earlier one, and of what else is kept for the client.
    pub fn held_and_kept_bytes(&self) -> (usize, usize) {
        match self {
            Handler::Text(client) => (client.held_bytes(), client.kept_bytes()),
            Handler::Binary(client) => (0, client.kept_bytes()),
            Handler::Etcd(client) => client.held_and_kept_bytes(),
            _ => (0, 0),
        }
    }

    /// Whether the other side is a node, or was dialled as one.
    pub fn is_with_node(&self) -> bool {
        matches!(self, Handler::Peer { .. } | Handler::AwaitingWelcome { .. })
    }
}

impl Handlers {
    pub fn new(config: &Config, admission: &Admission, local_address: SocketAddr) -> Self {
        let kept = &admission.memory.kept;
        Handlers {
            all: ByConnection::default(),
            requests: Requests::new(&admission.under_way),
            cursors: ScanCursors::new(kept),
            streams: StreamQueue::default(),
            watches: Watches::new(kept),
            woken: Vec::new(),
            leaderless_claims: BTreeSet::new(),
            withdrawals: etcd::Withdrawals::new(kept),
            readers: BTreeSet::new(),
            long_answers: etcd::LongAnswers::new(&admission.memory.calls),
            snapshots: BTreeMap::new(),
            hashes: Default::default(),
            leaderless: Leaderless::default(),
            pings: Pings::default(),
            call_timers: etcd::CallTimers::default(),
            told_revision: 0,
            pubsub: PubSub::new(kept),
            tracking: Tracking::new(kept),
            counts: ClientCounts::default(),
            denials: Denials::default(),
            audit: None,
            users_version: 0,
            penalties: Penalties::default(),
            scripts: Scripts::default(),
            script_runner: ScriptRunner::new(config),
            local_address,
            pushed_bytes_max: pubsub::UNREAD_OUTBOXES * config.client_outbox_bytes_max,
            text_clients: 0,
            published: Vec::new(),
            unwanted: Vec::new(),
            scratch: Vec::new(),
        }
    }

    /// What a client has this node keep. `unsent`, `unread`: bytes in its outbox and inbox.
    pub fn load(&self, conn: ConnId, unsent: usize, unread: usize) -> Load {
        let Some(handler) = self.all.get(&conn) else { return Load::default() };
        let is_blocked = handler.is_blocked() || self.penalties.holds(conn);
        Load { owed: handler.owed(), unsent, unread, is_blocked }
    }

    pub fn text_clients(&self) -> impl Iterator<Item = (ConnId, &RedisHandler)> {
        self.all.iter().filter_map(|(conn, handler)| match handler {
            Handler::Text(client) => Some((conn, &**client)),
            _ => None,
        })
    }

    fn text_client(&mut self, conn: ConnId) -> Option<&mut RedisHandler> {
        match self.all.get_mut(&conn)? {
            Handler::Text(client) => Some(client),
            _ => None,
        }
    }

    fn new_client_info(&mut self, remote: SocketAddr, now: Instant) -> ClientInfo {
        self.text_clients += 1;
        ClientInfo::new(self.text_clients, remote, now)
    }

    /// Whether there is nothing to publish and no connection to close.
    pub fn want_nothing(&self) -> bool {
        self.published.is_empty() && self.unwanted.is_empty()
    }

    /// Messages for all other members since the last call.
    pub fn take_published(&mut self) -> Vec<PeerMessage> {
        std::mem::take(&mut self.published)
    }

    /// Connections to close since the last call, and why.
    pub fn take_unwanted(&mut self) -> Vec<(ConnId, &'static str)> {
        std::mem::take(&mut self.unwanted)
    }

    /// The connection has ended. All fields are named, so that the compiler asks the author of a
    /// new one whether it keeps something for a connection.
    pub fn forget(&mut self, conn: ConnId) {
        let Handlers {
            all,
            streams,
            watches,
            pubsub,
            tracking,
            // By ticket. The node's answer removes it, and finds nobody.
            requests: _,
            // They outlive their connections.
            withdrawals: _,
            // They find nobody.
            woken: _,
            leaderless_claims: _,
            readers: _,
            long_answers: _,
            snapshots: _,
            hashes: _,
            leaderless: _,
            pings: _,
            call_timers: _,
            told_revision: _,
            // Valid on any connection.
            cursors: _,
            counts: _,
            denials: _,
            audit: _,
            users_version: _,
            scripts: _,
            script_runner: _,
            // Each has an end, and finds nobody then.
            penalties: _,
            local_address: _,
            pushed_bytes_max: _,
            text_clients: _,
            published: _,
            unwanted: _,
            scratch: _,
        } = self;
        all.remove(&conn);
        streams.forget(conn);
        watches.forget(conn);
        pubsub.forget(conn);
        tracking.forget(conn);
    }
}
