//! What a handler may see and touch while it takes in one message.

use super::Handlers;
use super::redis::RedisHandler;
use super::users::Login;
use crate::admission::{Admission, Load, Owed};
use raftkv_config::Config;
use raftkv_kv::User;
use raftkv_net::{ConnId, Port, SocketUsage};
use raftkv_node::Node;
use raftkv_protocol::binary::hello::{Refused, RefusedCode};
use raftkv_protocol::binary::message::Counters;
use raftkv_protocol::http1;
use raftkv_protocol::redis::resp::Version;
use raftkv_protocol::redis::{
    Clients, ClusterQuery, ConfigQuery, FourLetterWord, RaftQuery, SentinelQuery,
};
use raftkv_raft::NodeId;
use raftkv_script::Pulse;
use std::net::SocketAddr;
use std::time::Instant;

/// What a client asks about this node. [`About`] knows the answers.
#[derive(Debug)]
pub enum Question<'a> {
    Info {
        sections: &'a [String],
    },
    /// `INFO` with the sums of all nodes.
    InfoOfAll {
        sections: &'a [String],
        totals: &'a Counters,
    },
    /// `INFO` at the sentinel port. `is_subscribed` is about the client that asks.
    SentinelInfo {
        sections: &'a [String],
        is_subscribed: bool,
    },
    Why,
    MemoryStats,
    Raft(RaftQuery),
    Config(&'a ConfigQuery),
    /// One of ZooKeeper's four-letter words, as a reply in RESP or as the text alone.
    Word(FourLetterWord),
    RawWord(FourLetterWord),
    Sentinel(&'a SentinelQuery),
    Cluster(&'a ClusterQuery),
    /// `ROLE`, also of a client that takes this node for a sentinel.
    Role {
        as_sentinel: bool,
    },
    /// `CLIENT LIST`, with the lines that other members have sent.
    Clients {
        filter: &'a Clients,
        elsewhere: &'a [(NodeId, String)],
    },
    /// `CLIENT INFO`
    Client,
    /// The status request of binary clients, with its id.
    Status(u64),
    /// The answer names only the queues and indexes that `user` may read.
    Http {
        request: &'a http1::HttpRequest,
        user: Option<&'a User>,
    },
    /// Whether a request over HTTP is for another name than this node's. The answer is empty if it is
    /// not.
    IsForeign(&'a http1::HttpRequest),
    /// Whether `/health` fails. The answer is empty if it does not.
    IsUnhealthy,
    /// The address at which this client finds the node again, as plain text.
    OwnAddress,
}

/// The state at the moment of a question.
pub struct Moment<'a> {
    pub conn: ConnId,
    pub node: &'a Node,
    pub handlers: &'a Handlers,
    pub admission: &'a Admission,
    /// The client that asks, if it speaks text. It is not among the handlers meanwhile.
    pub asking: Option<(ConnId, &'a RedisHandler)>,
    /// Its unread bytes.
    pub unread: usize,
    pub now: Instant,
}

/// Answers questions about this node as a whole. So handlers do not depend on all that it shows.
pub trait About {
    /// Appends the answer: RESP for text commands, a frame or a response for others.
    fn answer(
        &self,
        question: &Question<'_>,
        moment: &Moment<'_>,
        version: Version,
        out: &mut Vec<u8>,
    );

    fn socket_of(&self, conn: ConnId) -> SocketUsage;
}

/// The rest of the server, as one handler sees it.
pub struct Context<'a> {
    pub conn: ConnId,
    pub remote: SocketAddr,
    /// Bytes that have arrived and wait.
    pub unread: &'a [u8],
    /// How many of them the handler has used.
    pub consumed: usize,
    /// Bytes for the other side.
    pub out: &'a mut Vec<u8>,
    /// Bytes that wait in its outbox already.
    pub unsent: usize,
    /// It has come to the listener for HTTP.
    pub is_http_only: bool,
    pub port: Port,
    /// There are too many clients.
    pub is_crowded: bool,
    pub is_encrypted: bool,
    /// Whether clients may talk on this connection, plain or encrypted as it is.
    pub encryption: Result<(), Refused>,
    /// Who it is as long as it does not say so.
    pub login: Login,
    /// The other side has said something valid, so it counts as a client from now on.
    pub has_spoken: bool,
    /// More waits for it than its outbox takes.
    pub has_more: bool,
    /// The client wants no reply to the present command.
    pub is_silent: bool,
    pub config: &'a Config,
    pub node: &'a mut Node,
    pub shared: &'a mut Handlers,
    pub admission: &'a mut Admission,
    pub about: &'a dyn About,
    /// For compiling, which may take longer than an election timeout.
    pub pulse: Pulse<'a>,
    pub now: Instant,
}

impl Context<'_> {
    #[inline]
    pub fn consume(&mut self, bytes: usize) {
        self.unread = &self.unread[bytes..];
        self.consumed += bytes;
    }

    pub fn new_redis_client(&mut self) -> RedisHandler {
        self.has_spoken = true;
        let mut info = self.shared.new_client_info(self.remote, self.port, self.now);
        info.sends_lines = self.unread.first() != Some(&b'*');
        info.login = match self.config.local_admin && self.config.is_local(self.remote.ip()) {
            true => Login::of_operator(),
            false => std::mem::take(&mut self.login),
        };
        let Admission { backlog, memory, .. } = &*self.admission;
        RedisHandler::new(info, &backlog.held, &memory.kept)
    }

    pub fn socket(&self) -> SocketUsage {
        SocketUsage { inbox_bytes: self.unread.len(), ..self.about.socket_of(self.conn) }
    }

    /// Why a new client that speaks text has to go.
    pub fn refusal(&self) -> Option<Refused> {
        let reason = "max number of clients reached".to_owned();
        let crowd = self.is_crowded.then_some(Refused { code: RefusedCode::Busy, reason });
        self.encryption.clone().err().or(crowd)
    }

    /// Whether to take in nothing more from a client for now.
    #[inline]
    pub fn is_full(&self, owed: Owed) -> bool {
        self.admission.is_full(&self.load(owed))
    }

    #[inline]
    pub(super) fn load(&self, owed: Owed) -> Load {
        let (unsent, unread) = (self.unsent + self.out.len(), self.unread.len());
        Load { owed, unsent, unread, is_blocked: false }
    }

    /// The longest request for which this node has memory now. It is copied three times before
    /// its inbox is freed.
    #[inline]
    pub fn request_bytes_max(&self) -> usize {
        let ordinary = self.config.limits.ordinary().command_bytes_max();
        ((self.admission.spare_bytes() + self.unread.len()) / 4).max(ordinary)
    }

    /// The answer to a question about this node. `client`: a Redis client that asks.
    pub fn answer_about(&self, question: &Question<'_>, client: Option<&RedisHandler>) -> Vec<u8> {
        self.answer_in(client.map_or(Version::Resp2, RedisHandler::version), question, client)
    }

    /// Like `answer_about`, but in this version of RESP.
    pub fn answer_in(
        &self,
        version: Version,
        question: &Question<'_>,
        client: Option<&RedisHandler>,
    ) -> Vec<u8> {
        let moment = Moment {
            conn: self.conn,
            node: self.node,
            handlers: self.shared,
            admission: self.admission,
            asking: client.map(|client| (self.conn, client)),
            unread: self.unread.len(),
            now: self.now,
        };
        let mut answer = Vec::new();
        self.about.answer(question, &moment, version, &mut answer);
        answer
    }
}
