//! The network under the loop: sockets, bytes and names. It knows neither frames nor Raft.
//!
//! Everything happens on the caller's thread. [`Net::wait`] blocks until something happens or a
//! deadline comes, reads what has arrived into *inboxes* and reports it as [`NetEvent`]s. The
//! caller takes bytes off the inboxes, appends its answers to *outboxes*, and [`Net::push`] sends
//! them. Nothing else blocks.
//!
//! Rules that hold everywhere here:
//! - A [`ConnId`], slot and generation, identifies a connection. So a late event of a closed connection
//!   reaches nobody. Slots become free only between waits, so within one turn no slot has two owners.
//! - What the kernel reports about a socket is a hint. Only reading and writing show the truth.
//! - The end of a client's bytes does not end the connection: `echo GET a | nc` wants its answer.
//! - The caller passes the time to `wait`, `dial` and `probe`. Between two waits it stands still.
//! - Every buffer has a limit. Nothing is read into a full inbox until the caller consumes something. An
//!   outbox that grows to twice its limit closes its connection; the caller should prevent that.

#![cfg_attr(not(feature = "server"), allow(dead_code, unused_imports))]

pub mod address;
mod buffer;
mod connection;
mod counts;
mod dialer;
pub mod dns;
mod grants;
mod host_lookup;
mod intake;
mod listener;
mod newcomers;
pub mod notify;
mod peers;
mod ports;
mod resolve_blocking;
mod resolver;
mod sharing;
mod signals;
pub mod tls;
pub mod transport;
mod turn;
mod unix;

pub use counts::SocketUsage;
pub use dialer::seconds;
pub use host_lookup::HostLookup;
pub use ports::{Entrance, Port};
pub use resolve_blocking::{resolve_blocking, resolve_unless};
pub use resolver::ResolverConfig;
pub use signals::{
    Asks, Terminal, ask_this_process_to_stop, asks, catch_early_signals, signal_name,
};
pub use unix::UnixSocket;

use connection::{BufferLimits, Connection, Phase};
use dialer::Dialer;
use intake::Intake;
use listener::Acceptor;
use mio::{Interest, Poll, Token};
use raftkv_logging::system_error;
use signal_hook_mio::v1_0::Signals;
use slab::Slab;
use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tls::{TlsCredentials, TlsMode};

/// Socket events taken from the kernel at once. The next wait gets the rest.
const EVENTS_PER_POLL: usize = 1024;
/// Bytes that one read call asks for at most.
const READ_CHUNK: usize = 64 * 1024;

/// Memory of a connection besides its buffers.
#[cfg(any(test, feature = "simulation"))]
pub const CONNECTION_BYTES: usize = size_of::<Connection>();

const LISTENER_TOKEN: Token = Token(usize::MAX);
const SIGNAL_TOKEN: Token = Token(usize::MAX - 1);
const DNS_TOKEN: Token = Token(usize::MAX - 2);
const HTTP_LISTENER_TOKEN: Token = Token(usize::MAX - 3);
/// The optional ports for clients share a token. An attempt to accept shows which of them is ready.
const CLIENT_LISTENERS_TOKEN: Token = Token(usize::MAX - 4);
const WAKE_TOKEN: Token = Token(usize::MAX - 5);

/// Connections to the listener for HTTP. One more closes the connection that has been silent longest, so
/// that nobody can lock out a health probe.
pub const HTTP_CONNECTIONS_MAX: usize = 64;
/// How long such a connection may take for a request that it has begun.
const HTTP_SILENT_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection: the slot it uses, and which of the slot's connections it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnId {
    slot: u32,
    generation: u32,
}

impl ConnId {
    /// For a request that a node makes by itself.
    pub const NONE: ConnId = ConnId { slot: u32::MAX, generation: 0 };

    fn token(self) -> Token {
        const { assert!(usize::BITS >= 64, "a token holds slot and generation") };
        Token((self.generation as usize) << 32 | self.slot as usize)
    }

    /// The number of the slot. It is less than the most connections that were open at once, and is used
    /// again.
    pub fn slot(self) -> usize {
        self.slot as usize
    }

    #[cfg(any(test, feature = "simulation"))]
    pub fn for_test(slot: u32) -> ConnId {
        ConnId { slot, generation: 0 }
    }

    #[cfg(any(test, feature = "simulation"))]
    pub fn with_next_generation(self) -> ConnId {
        ConnId { generation: self.generation + 1, ..self }
    }

    fn from_token(token: Token) -> ConnId {
        ConnId { slot: token.0 as u32, generation: (token.0 >> 32) as u32 }
    }
}

impl fmt::Display for ConnId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "c{}.{}", self.slot, self.generation)
    }
}

/// A peer and its address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerAddress {
    pub id: u64,
    pub name: String,
    /// An address or a name; a name is looked up anew for every dial.
    pub host: String,
    pub port: u16,
}

/// The settings and limits of the network.
#[derive(Debug, Clone)]
pub struct NetConfig {
    /// Address and port, not a name: `0.0.0.0:6000` or `[::]:6000` (which takes IPv4 as well).
    pub listen: String,
    pub peers: Vec<PeerAddress>,
    /// Accepted connections, clients and peers together; one more replaces a connection that has
    /// sent no valid message, or else is closed at once.
    pub connections_max: usize,
    /// The most unconsumed bytes of one connection. The longest message must fit.
    pub inbox_bytes_max: usize,
    /// The most unconsumed bytes of all clients together. From half of this on, long messages take
    /// turns. Clients with few bytes are always read.
    pub unserved_bytes_max: usize,
    /// The most idle memory in the buffers of all clients, kept for their next messages, in bytes.
    pub kept_bytes_max: usize,
    /// The most bytes that wait to be sent to one client.
    pub outbox_bytes_max: usize,
    /// The most unconsumed bytes of one peer, whose messages may be longer.
    pub peer_inbox_bytes_max: usize,
    /// The most bytes that wait to be sent to one peer.
    pub peer_outbox_bytes_max: usize,
    /// How long one address may take to accept a dial. 1 s is a good value.
    pub connect_timeout: Duration,
    /// The longest pause between two attempts to reach a peer. 500 ms is a good value.
    pub redial_max: Duration,
    /// How long bytes sent to a peer may stay unacknowledged. 3 s is a good value.
    pub user_timeout: Duration,
    /// How long a connection may take for its first message, once that has begun. Also how long a
    /// closing one may take to accept its last answers, and how long a message may take while others
    /// wait. 10 s is a good value.
    pub silent_timeout: Duration,
    pub resolver: ResolverConfig,
    /// For jitter and DNS query ids. It must differ for each start of the process.
    pub seed: u64,
}

impl NetConfig {
    fn peer_limits(&self) -> BufferLimits {
        let (inbox_max, outbox_max) = (self.peer_inbox_bytes_max, self.peer_outbox_bytes_max);
        BufferLimits { inbox_max, outbox_max }
    }
}

/// What has happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NetEvent {
    /// There are bytes in the inbox, or the other side has half-closed ([`Net::half_closed`]). This
    /// event comes again while the socket has more, after `consume` has made room, and when reading
    /// resumes.
    Readable(ConnId),
    /// A peer that is kept connected has accepted a dial.
    Dialed { conn: ConnId, peer: u64 },
    /// An attempt to reach a peer has failed. If the peer is kept connected, more will follow.
    /// `refused`: nobody listens at any of its addresses.
    DialFailed { peer: u64, refused: bool, reason: String },
    /// The connection is gone. This is its last event, and it never comes for a connection that the
    /// caller closed. The inbox can be read until the next wait. `by_other_side`: the other side shut
    /// down or reset the connection, rather than a limit or a time-out.
    Closed { conn: ConnId, peer: Option<u64>, by_other_side: bool, reason: String },
    /// A signal arrived; [`asks`] says what it asks for.
    Signal(i32),
}

/// The sockets of one node.
pub struct Net {
    config: NetConfig,
    poll: Poll,
    ready: mio::Events,
    signals: Signals,
    local_addr: SocketAddr,
    acceptor: Acceptor,
    /// The second listener, for HTTP only, if there is one.
    http_acceptor: Option<Acceptor>,
    /// The listeners of the optional [`ports`] for clients.
    client_acceptors: Vec<Acceptor>,
    socket_file: Option<std::path::PathBuf>,
    tls_port: Option<tls::PortCredentials>,
    dialer: Dialer,
    intake: Intake,
    grants: grants::Grants,
    /// `None`: this node has no certificate.
    tls: Option<(Arc<TlsCredentials>, TlsMode)>,
    connections: Slab<Connection>,
    next_generation: u32,
    /// Accepted connections that are not closed.
    inbound: usize,
    accepted_ever: u64,
    /// The open connections of the HTTP listener. `inbound` does not include them.
    http_inbound: usize,
    /// The [`newcomers`] among `inbound`, by the time since which they wait.
    newcomers: BTreeSet<(Instant, ConnId)>,
    /// Connections to read from or to announce. The kernel will not report them again.
    readable: Vec<ConnId>,
    /// The list that the present turn works through; empty between turns.
    reading: Vec<ConnId>,
    /// Connections that have bytes to send, or that close once these are sent.
    dirty: Vec<ConnId>,
    /// Paused connections whose sockets have taken some bytes.
    drained: Vec<ConnId>,
    /// Slots of closed connections, free from the next wait on.
    closed: Vec<usize>,
    /// Events for the caller.
    queued: Vec<NetEvent>,
    scratch: Box<[u8]>,
    received_bytes: u64,
    sent_bytes: u64,
    /// Bytes that waited to be sent to all clients after the last push.
    clients_unsent: usize,
    /// The memory of all buffers: of clients, of peers, and the idle part of that of clients.
    clients_held: usize,
    peers_held: usize,
    kept_bytes: usize,
    /// When the last wait was over and its reading began.
    woke: Instant,
    /// The time as of the last call that passed it.
    now: Instant,
    /// When to look for connections that have timed out.
    sweep_at: Option<Instant>,
}

impl Net {
    /// Ends a wait whenever this file becomes readable anew.
    #[cfg(feature = "server")]
    pub fn wake_for(&self, file: std::os::fd::RawFd) -> io::Result<()> {
        let mut source = mio::unix::SourceFd(&file);
        self.poll.registry().register(&mut source, WAKE_TOKEN, Interest::READABLE)
    }

    /// Listens, and handles the signals that a node answers. The error says what has failed and why.
    pub fn new(config: NetConfig, now: Instant) -> io::Result<Net> {
        let poll = Poll::new()?;
        let mut listener = listener::listen(&config.listen)?;
        let local_addr = listener.local_addr()?;
        let mut signals = signals::install()?;
        listener.watch(poll.registry(), LISTENER_TOKEN)?;
        poll.registry().register(&mut signals, SIGNAL_TOKEN, Interest::READABLE)?;
        Ok(Net {
            poll,
            ready: mio::Events::with_capacity(EVENTS_PER_POLL),
            signals,
            local_addr,
            acceptor: Acceptor::new(listener, config.connections_max),
            http_acceptor: None,
            client_acceptors: Vec::new(),
            socket_file: None,
            tls_port: None,
            dialer: Dialer::new(&config),
            intake: Intake::new(config.unserved_bytes_max, config.inbox_bytes_max),
            grants: grants::Grants::default(),
            tls: None,
            connections: Slab::new(),
            next_generation: 0,
            inbound: 0,
            accepted_ever: 0,
            http_inbound: 0,
            newcomers: BTreeSet::new(),
            readable: Vec::new(),
            reading: Vec::new(),
            dirty: Vec::new(),
            drained: Vec::new(),
            closed: Vec::new(),
            queued: Vec::new(),
            scratch: vec![0; READ_CHUNK].into_boxed_slice(),
            received_bytes: 0,
            sent_bytes: 0,
            clients_unsent: 0,
            clients_held: 0,
            peers_held: 0,
            kept_bytes: 0,
            woke: now,
            now,
            sweep_at: None,
            config,
        })
    }

    /// Listens on a second address, for HTTP only. Its connections have a limit of their own
    /// ([`HTTP_CONNECTIONS_MAX`]), and do not count among the others.
    pub fn listen_for_http(&mut self, address: SocketAddr) -> io::Result<SocketAddr> {
        let mut listener = listener::listen(&address.to_string())?;
        let local_addr = listener.local_addr()?;
        listener.watch(self.poll.registry(), HTTP_LISTENER_TOKEN)?;
        self.http_acceptor = Some(Acceptor::new(listener, usize::MAX));
        Ok(local_addr)
    }

    /// A connection, open or closed in this turn.
    fn known(&self, conn: ConnId) -> Option<&Connection> {
        self.connections.get(conn.slot as usize).filter(|known| known.id == conn)
    }

    /// Whether the connection came to the listener for HTTP.
    pub fn is_http_only(&self, conn: ConnId) -> bool {
        self.known(conn).is_some_and(|known| known.is_http_only)
    }

    /// The address that this node listens on. If the configured port was 0, it has the chosen one.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Bytes that arrived and were not consumed; `None` once the connection is closed and a wait
    /// has passed, or if the caller has closed it.
    #[inline]
    pub fn inbox(&self, conn: ConnId) -> Option<&[u8]> {
        let connection = self.known(conn)?;
        (connection.phase == Phase::Open).then(|| connection.inbox.bytes())
    }

    /// Takes the inbox away, so that the caller can read it and meanwhile send on other connections.
    /// Nothing is sent on this one until [`Net::return_inbox`], which must come before the next wait.
    #[inline]
    pub fn lend_inbox(&mut self, conn: ConnId) -> buffer::Inbox {
        self.inbox_mut(conn).map_or_else(|| buffer::Inbox::new(0), buffer::Inbox::lend)
    }

    #[inline]
    pub fn return_inbox(&mut self, conn: ConnId, inbox: buffer::Inbox) {
        if let Some(place) = self.inbox_mut(conn) {
            *place = inbox;
        }
    }

    #[inline]
    fn inbox_mut(&mut self, conn: ConnId) -> Option<&mut buffer::Inbox> {
        let connection = self.connections.get_mut(conn.slot as usize)?;
        (connection.id == conn && connection.phase == Phase::Open).then_some(&mut connection.inbox)
    }

    /// Removes `n` bytes from the front of the inbox.
    ///
    /// # Panics
    /// If there are fewer.
    pub fn consume(&mut self, conn: ConnId, n: usize) {
        let Some(connection) = self.connections.get_mut(conn.slot as usize) else { return };
        if connection.id == conn && connection.phase == Phase::Open {
            connection.inbox.consume(n);
            connection.has_turn &= n == 0;
            connection.count_unserved(&mut self.intake.bytes);
            // The memory of an inbox changes only when it becomes empty.
            if connection.inbox.bytes().is_empty() {
                self.count_held(conn);
            }
            self.list_readable(conn);
        }
    }

    /// The outbox, to append bytes for the other side. Do nothing else with it. [`Net::push`] sends the
    /// bytes.
    #[inline]
    pub fn outbox(&mut self, conn: ConnId) -> Option<&mut Vec<u8>> {
        let known = self.connections.get_mut(conn.slot as usize);
        let connection = known.filter(|known| known.id == conn && known.is_open())?;
        if !std::mem::replace(&mut connection.dirty, true) {
            self.dirty.push(conn);
        }
        Some(connection.outbox.filling())
    }

    /// Appends bytes to the outbox without copying them.
    pub fn share(&mut self, conn: ConnId, piece: sharing::SharedBytes) {
        if self.outbox(conn).is_some() {
            self.connections[conn.slot as usize].outbox.share(piece);
        }
    }

    /// Bytes that wait to be sent.
    #[inline]
    pub fn outbox_len(&self, conn: ConnId) -> usize {
        self.known(conn).map_or(0, Connection::unsent)
    }

    /// Bytes that its socket has taken since the connection began.
    pub fn taken(&self, conn: ConnId) -> u64 {
        self.known(conn).map_or(0, |known| known.taken)
    }

    /// Connections whose sockets have taken bytes since the last call. Includes only paused ones, and
    /// those passed to [`Net::tell_when_drained`].
    pub fn take_drained(&mut self) -> Vec<ConnId> {
        let drained = std::mem::take(&mut self.drained);
        for conn in &drained {
            if let Some(connection) = self.get(*conn) {
                (connection.drained, connection.is_awaited) = (false, false);
            }
        }
        drained
    }

    /// [`Net::take_drained`] will return this connection once, when its socket has taken some bytes,
    /// even if reading is not paused.
    pub fn tell_when_drained(&mut self, conn: ConnId) {
        if let Some(connection) = self.open(conn) {
            connection.is_awaited = true;
        }
    }

    /// When the last wait ended and work began.
    pub fn woke(&self) -> Instant {
        self.woke
    }

    /// Sends everything that was appended since the last push, as far as the sockets accept it. The next
    /// waits send the rest.
    pub fn push(&mut self) {
        self.push_except(&|_, _| false);
    }

    /// Like [`Net::push`], but leaves the bytes of these connections for the next push. `is_deferred`
    /// also gets their number.
    pub fn push_except(&mut self, is_deferred: &dyn Fn(ConnId, usize) -> bool) {
        let mut dirty = std::mem::take(&mut self.dirty);
        dirty.retain(|conn| {
            let Some(connection) = self.get(*conn) else { return false };
            connection.dirty =
                connection.inbox.is_lent() || is_deferred(*conn, connection.unsent());
            if connection.dirty {
                return true;
            }
            self.flush(*conn);
            false
        });
        // Keeps the allocation. Flushing makes no connection dirty.
        self.dirty = dirty;
    }

    /// Stops or resumes reading from a connection. This is backpressure for a client that does not read
    /// its answers.
    pub fn pause_reading(&mut self, conn: ConnId, paused: bool) {
        let now = self.now;
        let Some(connection) = self.open(conn) else { return };
        connection.has_turn &= !paused;
        connection.is_read_ahead = false;
        if std::mem::replace(&mut connection.paused, paused) && !paused {
            connection.active_at = now;
            connection.announce = true;
            self.list_readable(conn);
        }
    }

    /// Closes the connection now, even after [`Net::close_after_flush`]. Unsent bytes are lost.
    pub fn close(&mut self, conn: ConnId) {
        self.discard(conn);
    }

    /// Closes the connection as soon as everything in its outbox is sent, at the latest after the silent
    /// timeout. Takes effect with the next [`Net::push`].
    pub fn close_after_flush(&mut self, conn: ConnId) {
        self.start_silent_timeout(conn);
        let Some(connection) = self.open(conn) else { return };
        connection.phase = Phase::Flushing;
        connection.inbox.consume(connection.inbox.bytes().len());
        self.count_buffers(conn);
        self.mark_dirty(conn);
        self.list_readable(conn);
    }

    /// Whether the other side will send no more. It may still wait for answers.
    pub fn half_closed(&self, conn: ConnId) -> bool {
        self.known(conn).is_some_and(|known| known.half_closed)
    }

    /// Whether the other side has closed the connection or its sending half, even if bytes before that
    /// are unread.
    pub fn has_hung_up(&self, conn: ConnId) -> bool {
        self.known(conn).is_none_or(|known| !known.is_open() || known.half_closed || known.may_end)
    }

    /// Like `has_hung_up`, but also asks the socket. The poll has not yet reported on a new connection.
    pub fn has_hung_up_by_now(&self, conn: ConnId) -> bool {
        let peeked = self.known(conn).and_then(Connection::socket).map(|it| it.peek(&mut [0]));
        self.has_hung_up(conn) || matches!(peeked, Some(Ok(0)))
    }

    /// Whether the other side, which has hung up, did so with its last bytes, and not after waiting.
    pub fn has_hung_up_at_once(&self, conn: ConnId) -> bool {
        const AT_ONCE: Duration = Duration::from_millis(50);
        self.known(conn).is_some_and(|it| it.hung_up_at.is_none_or(|at| at < it.read_at + AT_ONCE))
    }

    /// `None`: the connection has failed.
    #[cfg(feature = "server")]
    pub fn send_progress(&self, conn: ConnId) -> Option<SendProgress> {
        let known = self.known(conn)?;
        let lacking = known.unsent() + known.socket()?.unacknowledged_bytes()?;
        let written = known.taken + known.outbox.len() as u64;
        Some(SendProgress { written, acknowledged: written.saturating_sub(lacking as u64) })
    }

    #[cfg(feature = "server")]
    pub fn is_retransmitting(&self, conn: ConnId) -> bool {
        self.known(conn).and_then(Connection::socket).is_some_and(|it| it.is_retransmitting())
    }

    /// Has the kernel end the connection if sent bytes stay unacknowledged for so long. Returns whether
    /// it does.
    pub fn limit_unacknowledged(&mut self, conn: ConnId, timeout: Duration) -> bool {
        self.get(conn).is_some_and(|connection| connection.set_user_timeout(timeout).is_ok())
    }

    /// The address of the other side.
    pub fn remote_addr(&self, conn: ConnId) -> Option<SocketAddr> {
        self.known(conn).map(|known| known.remote)
    }

    /// Whether the other side is on this machine.
    pub fn is_local(&self, conn: ConnId) -> bool {
        self.remote_addr(conn).is_some_and(|it| address::is_local(it.ip(), self.local_addr))
    }

    /// This node's end of a connection.
    pub fn reached_addr(&self, conn: ConnId) -> Option<SocketAddr> {
        self.known(conn)?.socket()?.local_addr().ok()
    }
}

/// Bytes that were put into a connection's outbox since it began.
#[cfg(feature = "server")]
pub struct SendProgress {
    pub written: u64,
    /// The other side's kernel has at least these.
    pub acknowledged: u64,
}

/// What happened to a connection, in words, because error numbers mean nothing to most people.
fn in_words(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::TimedOut => {
            "its machine does not answer: it is off, or the network is cut".to_string()
        }
        // The end of the bytes, without that of TLS: a process that was killed, or somebody between.
        io::ErrorKind::UnexpectedEof => CLOSED_BY_OTHER_SIDE.to_string(),
        // In the words of `tls`.
        io::ErrorKind::InvalidData => error.to_string(),
        _ => system_error(error).to_lowercase(),
    }
}

/// The reason for an ordinary end.
const CLOSED_BY_OTHER_SIDE: &str = "closed by the other side";
