//! The handler of one connection: bytes in, requests to the node, replies out.
//!
//! Each protocol has a directory, and takes the same steps:
//!
//! 1. `receive` cuts the next message out of the unread bytes. An incomplete one is left where it is.
//!    A malformed one ends its connection, with a reason, and nothing more.
//! 2. `dispatch` finds out what the message asks for, and whether its user may do that. It answers at
//!    once, or makes a request for the node.
//! 3. `submit` passes the request to the node, under a ticket ([`requests`]).
//! 4. [`Handlers::answer`] brings the node's answer back to the handler, which encodes it.
//!
//! A handler sees the rest of the server only through a [`Context`]: the unread bytes, the node, what
//! all handlers share, and a buffer for replies. So a test can run a handler without a socket.

mod answers;
pub mod binary;
pub mod by_connection;
pub mod change_streams;
mod client_ids;
pub(crate) mod command_stats;
pub mod context;
pub mod counts;
pub mod etcd;
pub mod http1;
mod latencies;
pub(crate) mod protected_mode;
pub mod redis;
pub mod requests;
pub mod script_runner;
pub mod sentinel;
mod table;
#[cfg(test)]
mod tests;
mod unauthenticated;
pub mod users;

use crate::admission::{Admission, Load, Owed, Pause, Step};
use binary::BinaryClient;
use change_streams::queue::StreamQueue;
use client_ids::ClientIds;
use context::Context;
use counts::ClientCounts;
use etcd::{EtcdCalls, EtcdClient, EtcdState};
use protected_mode::{DENIED, Trusted};
use raftkv_config::Config;
use raftkv_net::{ConnId, Net, Port};
use raftkv_node as node;
use raftkv_protocol::binary::credentials::Exchange;
use raftkv_protocol::binary::frame::MAGIC;
use raftkv_protocol::http1::{Status, put_error};
use raftkv_protocol::redis::resp;
use raftkv_protocol::sniff::{Sniffed, sniff};
use raftkv_raft::NodeId;
use redis::clients::ClientInfo;
use redis::{RedisHandler, RedisState};
use requests::Requests;
use script_runner::ScriptRunner;
use sentinel::{SentinelClient, SentinelState};
use std::net::{IpAddr, SocketAddr};
use std::time::Instant;
use table::HandlerTable;
use users::Access;

/// For a new client at the port that a stopping node keeps open for a missing voter. Libraries connect
/// again after `LOADING`.
const NODE_STOPS: &str = "LOADING this node stops; nothing was done, ask another node";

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
    /// Both have said hello. The other side has not yet proved who it is.
    AwaitingProof {
        peer: Box<node::Peer>,
        exchange: Box<Exchange>,
    },
    Peer {
        peer: NodeId,
    },
    Binary(Box<BinaryClient>),
    Redis(Box<RedisHandler>),
    Sentinel(Box<SentinelClient>),
    Http,
    Etcd(Box<EtcdClient>),
}

/// All handlers of a node, and what they share. Each part has its own methods, which get the other parts
/// that they need. Only answers and changes of users concern all of them.
pub struct Handlers {
    pub all: HandlerTable,
    pub requests: Requests,
    pub streams: StreamQueue,
    pub redis: RedisState,
    pub script_runner: ScriptRunner,
    pub sentinel: SentinelState,
    pub etcd: EtcdState,
    pub access: Access,
    pub(crate) trusted: Trusted,
    /// The main port stands in for Redis, even if it shows a cluster.
    pub is_main_port_of_redis: bool,
    pub counts: ClientCounts,
    /// The address that clients dial.
    local_address: SocketAddr,
    /// The node listens on every address, and nobody has said which one is its own.
    pub is_address_guessed: bool,
    /// A balancer has found this node cut off, and wants the connections from its address closed.
    pub closing_balancer: Option<IpAddr>,
    client_ids: ClientIds,
    /// An empty buffer for the next replies.
    pub scratch: Vec<u8>,
}

impl Handler {
    /// Takes in the next message of a client.
    pub fn receive(&mut self, context: &mut Context<'_>) -> Step {
        if context.shared.access.penalties.holds(context.conn) {
            return Err(Pause::Stalled);
        }
        match self {
            Handler::Undecided => self.decide(context),
            Handler::Binary(client) => context.with_user_barrier(|it| client.receive(it)),
            Handler::Redis(client) => client.receive(context),
            Handler::Sentinel(client) => client.receive(context),
            Handler::Http if etcd::is_call(context) => {
                // It would stay, in a place that is kept for members.
                if context.is_crowded {
                    context.shared.counts.rejected += 1;
                    put_error(Status::Unavailable, context.out);
                    return Err(Pause::CloseAfterFlush);
                }
                *self = Handler::Etcd(Box::new(context.new_gateway_client()));
                context.hold_until_password_is_set();
                Ok(())
            }
            Handler::Http => context.with_user_barrier(Context::receive_http),
            Handler::Etcd(client) => context.with_user_barrier(|it| client.receive(it)),
            Handler::AwaitingHello
            | Handler::AwaitingWelcome { .. }
            | Handler::AwaitingProof { .. }
            | Handler::Peer { .. } => unreachable!("nodes talk to the module `peers`"),
        }
    }

    /// The first bytes tell the protocol.
    fn decide(&mut self, context: &mut Context<'_>) -> Step {
        if context.shared.trusted.waiting.contains(&context.conn) {
            return Err(Pause::Stalled);
        }
        if context.port.is_sentinel() {
            *self = Handler::Sentinel(Box::new(SentinelClient::admit(context)?));
            return Ok(());
        }
        match sniff(context.unread) {
            _ if context.is_http_only => *self = Handler::Http,
            Sniffed::NeedMore => return Err(Pause::NeedMore),
            Sniffed::Refused(reason) => return Err(Pause::Close(reason.to_string())),
            // The other protocols are denied later, so that health checks and nodes get through.
            Sniffed::Text if context.is_denied() => {
                context.shared.counts.rejected += 1;
                resp::put_error(context.out, DENIED);
                return Err(Pause::CloseAfterFlush);
            }
            Sniffed::Text if context.shared.redis.is_closed => {
                resp::put_error(context.out, NODE_STOPS);
                return Err(Pause::CloseAfterFlush);
            }
            Sniffed::Text => {
                if let Some(refused) = context.refusal() {
                    return Err(Pause::Refused(refused));
                }
                *self = Handler::Redis(Box::new(context.new_redis_client()));
            }
            Sniffed::Http if context.encryption.is_err() => return context.receive_only_probe(),
            // It does not count as a client, so probes are answered however many there are.
            Sniffed::Http => *self = Handler::Http,
            Sniffed::Http2 if context.shared.etcd.is_closed => return Err(Pause::CloseAfterFlush),
            Sniffed::Http2 => {
                if let Some(refused) = context.refusal() {
                    return Err(Pause::Close(refused.reason));
                }
                *self = Handler::Etcd(Box::new(context.new_grpc_client()));
                context.hold_until_password_is_set();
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
            Handler::Redis(client) => client.owed(),
            Handler::Etcd(client) => client.owed(),
            _ => Owed::default(),
        }
    }

    pub(crate) fn has_request_in_flight(&self) -> bool {
        match self {
            Handler::Redis(client) => client.owed().bytes > client.held_bytes(),
            _ => self.owed().answers > 0,
        }
    }

    /// Whether the client still listens after its last request: `echo GET a | nc` and `echo CHANGES
    /// | nc` do. A subscriber does not, as in Redis: messages are so rare that nobody would notice
    /// that it has gone.
    pub fn owes_answers(&self) -> bool {
        matches!(self, Handler::Etcd(client) if client.owes_answers())
            || matches!(self, Handler::Redis(client) if client.consumer.awaits_acknowledgement)
            || self.owed().answers > 0
            || self.has_stream()
    }

    pub fn has_stream(&self) -> bool {
        match self {
            Handler::Binary(client) => client.stream.is_some(),
            Handler::Redis(client) => client.stream.is_some(),
            _ => false,
        }
    }

    /// Whether it is with a client that has all its answers.
    pub fn has_answered(&self) -> bool {
        match self {
            Handler::Binary(_) | Handler::Redis(_) => self.owed().answers == 0,
            Handler::Sentinel(_) => true,
            Handler::Etcd(client) => client.is_idle(),
            _ => false,
        }
    }

    /// Whether the client waits for changes or messages.
    pub fn has_listener(&self) -> bool {
        matches!(self, Handler::Redis(client) if client.listens())
            || matches!(self, Handler::Sentinel(client) if client.is_subscribed())
            || self.has_stream()
    }

    /// Whether the next command would overtake an earlier one.
    fn is_blocked(&self) -> bool {
        match self {
            Handler::Binary(client) => client.is_blocked,
            Handler::Redis(client) => client.is_blocked,
            Handler::Etcd(client) => client.is_blocked(),
            _ => false,
        }
    }

    /// Whether the connection ends after the answers that it owes.
    pub fn is_leaving(&self) -> bool {
        match self {
            Handler::Redis(client) => client.is_leaving() && client.subscriptions.is_empty(),
            Handler::Etcd(client) => client.is_leaving(),
            _ => false,
        }
    }

    /// Bytes of replies that wait for an earlier one, and of what else is kept for the client.
    pub fn held_and_kept_bytes(&self) -> (usize, usize) {
        match self {
            Handler::Redis(client) => (client.held_bytes(), client.kept_bytes()),
            Handler::Binary(client) => (0, client.kept_bytes()),
            Handler::Sentinel(client) => (0, client.kept_bytes()),
            Handler::Etcd(client) => client.held_and_kept_bytes(),
            _ => (0, 0),
        }
    }

    /// The work that a Redis client has built up for its next command, in bytes.
    #[inline]
    pub fn pending_bytes(&self) -> usize {
        if let Handler::Redis(client) = self { client.pending_bytes() } else { 0 }
    }

    /// Whether the other side is a node, or was dialled as one.
    pub fn is_with_node(&self) -> bool {
        matches!(self, Handler::Peer { .. } | Handler::AwaitingWelcome { .. })
    }
}

impl Handlers {
    pub fn new(config: &Config, admission: &Admission, local_address: SocketAddr) -> Self {
        Handlers {
            all: HandlerTable::new(config),
            requests: Requests::new(admission),
            streams: StreamQueue::default(),
            redis: RedisState::new(config, &admission.memory.kept),
            script_runner: ScriptRunner::new(config),
            sentinel: SentinelState::default(),
            etcd: EtcdState::new(admission),
            access: Access::default(),
            trusted: Trusted::default(),
            is_main_port_of_redis: false,
            counts: ClientCounts::default(),
            local_address,
            is_address_guessed: false,
            closing_balancer: None,
            client_ids: ClientIds::new(config.number),
            scratch: Vec::new(),
        }
    }

    /// What a client has this node keep. `unsent`, `unread`: bytes in its outbox and inbox.
    pub fn load(&self, conn: ConnId, unsent: usize, unread: usize) -> Load {
        let Some(handler) = self.all.get(&conn) else { return Load::default() };
        let is_blocked = handler.is_blocked()
            || self.access.penalties.holds(conn)
            || self.access.barriers.holds(conn)
            || self.trusted.waiting.contains(&conn);
        Load { owed: handler.owed(), unsent, unread, is_blocked }
    }

    pub fn redis_clients(&self) -> impl Iterator<Item = (ConnId, &RedisHandler)> {
        self.all.iter().filter_map(|(conn, handler)| match handler {
            Handler::Redis(client) => Some((conn, &**client)),
            _ => None,
        })
    }

    pub(crate) fn redis_client(&self, id: u64) -> Option<(ConnId, &RedisHandler)> {
        self.redis_clients().find(|(_, client)| client.info.id == id)
    }

    pub fn etcd_calls(&mut self) -> EtcdCalls<'_> {
        EtcdCalls::of(self)
    }

    /// The work that all commands so far have caused outside the node.
    pub fn work(&self) -> u64 {
        self.requests.work + self.redis.publishing_work
    }

    fn new_client_info(&mut self, remote: SocketAddr, port: Port, now: Instant) -> ClientInfo {
        let mut info = ClientInfo::new(self.client_ids.issue(), remote, now);
        info.local = Some(port.address(self.local_address));
        info.port = port;
        info
    }

    /// Whether there is nothing to publish and no connection to close.
    pub fn want_nothing(&self) -> bool {
        !self.redis.has_published() && !self.all.has_unwanted()
    }

    /// The connection has ended. Its requests stay until the node answers them.
    pub fn forget(&mut self, conn: ConnId, net: &Net) {
        if let Some(Handler::Redis(mut client)) = self.all.remove(&conn) {
            self.redis.held_pops.end(&mut client, net);
            self.redis.tracking.forget_listener(client.info.id);
        }
        self.streams.forget(conn);
        self.etcd.forget(conn);
        self.redis.forget(conn);
        self.access.penalties.forget(conn);
        self.access.barriers.forget(conn);
        self.trusted.waiting.remove(&conn);
    }
}
