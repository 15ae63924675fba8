//! One TCP connection: its socket, its two buffers and what is known about it.
//!
//! mio reports *changes*: once a socket was reported as readable, it is not reported again until more
//! arrives. So `may_read` remembers the report until a read finds nothing left.

use super::buffer::{Flushed, Inbox};
use super::sharing::SharingOutbox;
use super::tls::{FIRST_BYTE, TlsCredentials, TlsStream};
use super::transport::Transport;
use super::{ConnId, HTTP_SILENT_TIMEOUT};
use mio::{Interest, Registry};
use raftkv_host::sockets::TcpStream;
use socket2::TcpKeepalive;
use std::io::{self, ErrorKind, Read};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// Unanswered probes show within 4 s that a peer has vanished.
const PEER_KEEPALIVE: KeepAlive = KeepAlive { idle_s: 1, interval_s: 1, probes: 3 };
/// A vanished client only costs a slot, while frequent probes would end the connection of a sleeping
/// laptop.
pub(super) const CLIENT_KEEPALIVE: KeepAlive = KeepAlive { idle_s: 60, interval_s: 10, probes: 3 };

/// The most bytes for a client that the kernel accepts before it can send them. Without this limit, the
/// kernel would buffer megabytes for each client that does not read. Copying them would delay the other
/// clients.
pub(super) const CLIENT_UNSENT_IN_KERNEL: u32 = 128 * 1024;
/// The limit that the system is configured with.
const UNSENT_IN_KERNEL: u32 = 0;

/// A full TCP segment has at least so many bytes, so more may be on their way behind them.
pub(super) const BULK_BYTES_MIN: usize = 1024;

pub(super) struct KeepAlive {
    pub(super) idle_s: u64,
    pub(super) interval_s: u64,
    pub(super) probes: u32,
}

/// Where a connection is in its life.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Phase {
    /// Our dial is under way.
    Connecting,
    Open,
    /// The server has let go of the connection, and its last answers are being sent.
    Flushing,
    /// Everything is sent and our side is shut. If we closed now with unread bytes, the kernel would
    /// send a reset, which can destroy answers on their way. So these bytes are read and dropped.
    Lingering,
}

/// How reading ended.
#[derive(Debug)]
pub(super) enum ReadEnd {
    /// The other side sends no more.
    HalfClosed,
    Failed(io::Error),
}

/// The result of one turn of reading.
#[derive(Debug)]
pub(super) struct ReadResult {
    pub(super) bytes: usize,
    pub(super) end: Option<ReadEnd>,
}

pub(super) struct Connection {
    pub(super) id: ConnId,
    /// `None` once the connection is closed. The slot stays until the end of the turn, so that a late
    /// event cannot reach a new connection.
    transport: Option<Transport<TcpStream>>,
    /// Accepted, and nothing has come yet that tells whether the other side speaks TLS.
    pub(super) may_speak_tls: bool,
    pub(super) phase: Phase,
    pub(super) remote: SocketAddr,
    /// Accepted, not dialed.
    pub(super) inbound: bool,
    /// Accepted by the listener for HTTP.
    pub(super) is_http_only: bool,
    pub(super) port: super::Port,
    pub(super) entrance: super::Entrance,
    pub(super) peer: Option<u64>,
    pub(super) inbox: Inbox,
    pub(super) outbox: SharingOutbox,
    pub(super) outbox_max: usize,
    /// Bytes that were read from the socket.
    pub(super) received: u64,
    /// Bytes that the socket has taken.
    pub(super) taken: u64,
    /// For a client: its unsent bytes at the last count.
    pub(super) counted_unsent: usize,
    /// For a client: the bytes in its inbox at the last count.
    pub(super) counted_unserved: usize,
    /// The memory of its buffers at the last count, and how much of it was idle.
    pub(super) counted_held: usize,
    pub(super) counted_kept: usize,
    /// It may send no more at the moment, and waits for a grant.
    pub(super) withheld: bool,
    /// It has a grant: it may send more than others.
    pub(super) has_turn: bool,
    /// The server has set memory aside for what it sends, so it needs no grant here.
    pub(super) is_provided_for: bool,
    /// The socket may hold bytes, or its end.
    pub(super) may_read: bool,
    /// The poll has reported the end, so reading must go on until it finds that.
    pub(super) may_end: bool,
    /// The earliest time at which the end may have arrived, and when bytes were last read.
    pub(super) hung_up_at: Option<Instant>,
    pub(super) read_at: Instant,
    pub(super) paused: bool,
    /// It is read from although it is paused.
    pub(super) is_read_ahead: bool,
    pub(super) half_closed: bool,
    /// The server must hear of this connection even if no byte arrives, because it stopped in the
    /// middle.
    pub(super) announce: bool,
    /// In the list of connections to read from.
    pub(super) listed: bool,
    /// In the list of connections with bytes to send.
    pub(super) dirty: bool,
    /// In the list of connections that are not read from and have taken bytes.
    pub(super) drained: bool,
    /// The server wants to know when the socket has taken bytes.
    pub(super) is_awaited: bool,
    /// When its present phase times out.
    pub(super) deadline: Option<Instant>,
    /// Since when it is one of the [`newcomers`](super::newcomers), if it is.
    pub(super) newcomer_since: Option<Instant>,
    /// When bytes last came or went, or reading resumed.
    pub(super) active_at: Instant,
    /// When one turn last read [`BULK_BYTES_MIN`] or more.
    pub(super) bulk_read_at: Option<Instant>,
    /// Its outbox is only sent while more of its bytes are unread.
    pub(super) delays_replies: bool,
    registered: Option<Interest>,
}

/// The limits of a new connection's buffers, in bytes.
#[derive(Debug, Clone, Copy)]
pub(super) struct BufferLimits {
    pub(super) inbox_max: usize,
    pub(super) outbox_max: usize,
}

impl Connection {
    pub(super) fn new(
        id: ConnId,
        socket: TcpStream,
        remote: SocketAddr,
        phase: Phase,
        limits: BufferLimits,
        now: Instant,
    ) -> Connection {
        Connection {
            id,
            transport: Some(Transport::Plain(socket)),
            may_speak_tls: false,
            phase,
            remote,
            inbound: phase == Phase::Open,
            is_http_only: false,
            port: super::Port::Main,
            entrance: super::Entrance::Tcp,
            peer: None,
            inbox: Inbox::new(limits.inbox_max),
            outbox: SharingOutbox::default(),
            outbox_max: limits.outbox_max,
            received: 0,
            taken: 0,
            counted_unsent: 0,
            counted_unserved: 0,
            counted_held: 0,
            counted_kept: 0,
            withheld: false,
            has_turn: false,
            is_provided_for: false,
            may_read: false,
            may_end: false,
            hung_up_at: None,
            read_at: now,
            paused: false,
            is_read_ahead: false,
            half_closed: false,
            announce: false,
            listed: false,
            dirty: false,
            drained: false,
            is_awaited: false,
            deadline: None,
            newcomer_since: None,
            active_at: now,
            bulk_read_at: None,
            delays_replies: false,
            registered: None,
        }
    }

    /// The connection turned out to be this peer's.
    pub(super) fn be_peer(&mut self, peer: u64, limits: BufferLimits) {
        self.peer = Some(peer);
        self.outbox_max = limits.outbox_max;
        self.inbox.keep_for_peer(limits.inbox_max);
        self.outbox.keep_for_peer();
    }

    /// How long it may take for its first message, and how long it may take at its end to accept the
    /// last answers.
    pub(super) fn silent_timeout(&self, silent_timeout: Duration) -> Duration {
        if self.is_http_only { silent_timeout.min(HTTP_SILENT_TIMEOUT) } else { silent_timeout }
    }

    pub(super) fn is_closed(&self) -> bool {
        self.transport.is_none()
    }

    pub(super) fn socket(&self) -> Option<&TcpStream> {
        self.transport.as_ref().map(Transport::socket)
    }

    /// Its TLS, if it has any.
    pub(super) fn tls(&self) -> Option<&TlsStream<TcpStream>> {
        self.transport.as_ref().and_then(Transport::tls)
    }

    pub(super) fn is_handshaking(&self) -> bool {
        self.tls().is_some_and(TlsStream::is_handshaking)
    }

    /// Finds out whether the other side speaks TLS, once it has said something.
    pub(super) fn decide_transport(&mut self, credentials: &TlsCredentials) {
        let Some(socket) = self.socket().filter(|_| self.may_speak_tls) else { return };
        let mut first = [0];
        let peeked = socket.peek(&mut first);
        if matches!(&peeked, Err(error) if error.kind() == ErrorKind::WouldBlock) {
            // What comes later is reported again. Reading now might take its first byte.
            self.may_read = false;
            return;
        }
        self.may_speak_tls = false;
        // Reading will find the same error, or the same end.
        if peeked.is_ok_and(|n| n == 1 && first[0] == FIRST_BYTE)
            && let Some(Transport::Plain(socket)) = self.transport.take()
        {
            let stream = TlsStream::accept(socket, credentials);
            self.transport = Some(Transport::Tls(Box::new(stream)));
        }
    }

    /// For a new connection at a port that speaks nothing but TLS.
    pub(super) fn demand_tls(&mut self, credentials: &super::tls::PortCredentials) {
        self.may_speak_tls = false;
        if let Some(Transport::Plain(socket)) = self.transport.take() {
            let stream = TlsStream::accept_with(socket, credentials.server.clone());
            self.transport = Some(Transport::Tls(Box::new(stream)));
        }
    }

    /// The client's last part of a handshake has no answer, so the kernel would wait 40 ms before it
    /// acknowledges it. And many clients send nothing more until then (Nagle's algorithm).
    pub(super) fn acknowledge_handshake(&self) {
        if let Some(socket) =
            self.socket().filter(|_| !self.is_handshaking()).and_then(TcpStream::options)
        {
            // A socket that cannot do this has ended, and the next read tells.
            let _ = socket.set_tcp_quickack(true);
        }
    }

    /// Begins TLS on a socket that this node has dialled. The other side must be `name`.
    pub(super) fn begin_tls(&mut self, credentials: &TlsCredentials, name: &str) -> io::Result<()> {
        if let Some(Transport::Plain(socket)) = self.transport.take() {
            let transport = Transport::dialled(socket, Some(credentials), name);
            let wrong = |why| io::Error::new(ErrorKind::InvalidInput, why);
            self.transport = Some(transport.map_err(wrong)?);
        }
        Ok(())
    }

    /// Whether the server still uses this connection.
    pub(super) fn is_open(&self) -> bool {
        !self.is_closed() && self.phase == Phase::Open
    }

    /// Closes the socket. The inbox stays, so that what arrived before can still be read in this turn.
    pub(super) fn close(&mut self) {
        self.transport = None;
        self.outbox = SharingOutbox::default();
    }

    #[inline]
    pub(super) fn wants_reading(&self) -> bool {
        let wanted = match self.phase {
            Phase::Connecting => false,
            Phase::Open => {
                (!self.paused || self.is_read_ahead) && !self.withheld && self.inbox.room() > 0
            }
            Phase::Flushing | Phase::Lingering => true,
        };
        wanted && self.may_read && !self.half_closed && !self.is_closed()
    }

    /// Reads until the socket is empty, the inbox is full or `budget` bytes have been read. Once
    /// the server has let go of the connection, bytes are dropped.
    pub(super) fn read(&mut self, scratch: &mut [u8], budget: usize) -> ReadResult {
        let mut bytes = 0;
        while bytes < budget && self.wants_reading() {
            let keep = self.phase == Phase::Open;
            let most = if keep { self.inbox.room() } else { scratch.len() };
            let most = most.min(scratch.len()).min(budget - bytes);
            let Some(transport) = &mut self.transport else { break };
            // A peer's messages are large, so the rest of one is read directly into the inbox.
            let in_place = keep && self.peer.is_some() && !self.inbox.bytes().is_empty();
            // Most clients close without TLS's alert. But then a last line may have been cut short.
            let may_end_here = transport.tls().is_some_and(|it| !it.is_handshaking())
                && self.inbox.bytes().last().is_none_or(|byte| *byte == b'\n');
            let place = if in_place { self.inbox.spare(most) } else { &mut scratch[..most] };
            let read = transport.read(place).or_else(|error| match error.kind() {
                ErrorKind::UnexpectedEof if may_end_here => Ok(0),
                _ => Err(error),
            });
            match read {
                Ok(0) => {
                    self.half_closed = true;
                    self.may_read = false;
                    return ReadResult { bytes, end: Some(ReadEnd::HalfClosed) };
                }
                Ok(n) => {
                    match keep {
                        true if in_place => self.inbox.arrived(n),
                        true => self.inbox.append(&scratch[..n]),
                        false => {}
                    }
                    bytes += n;
                    // The socket is empty, and what comes later is reported again (epoll(7),
                    // question 9). Asking once more would be a system call for every request.
                    if n < most && transport.is_drained() && !self.may_end {
                        self.may_read = false;
                    }
                }
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.may_read = false,
                Err(error) => return ReadResult { bytes, end: Some(ReadEnd::Failed(error)) },
            }
        }
        ReadResult { bytes, end: None }
    }

    /// Sends as much as the socket accepts.
    pub(super) fn flush(&mut self) -> io::Result<Flushed> {
        let is_last = self.phase == Phase::Flushing;
        match &mut self.transport {
            Some(transport) => transport.send(&mut self.outbox, is_last),
            None => Ok(Flushed::Everything),
        }
    }

    /// Whether bytes have arrived that are not consumed, even if they are still in the socket.
    pub(super) fn has_unread(&self) -> bool {
        self.is_open() && (!self.inbox.bytes().is_empty() || (self.may_read && !self.half_closed))
    }

    /// Bytes that wait to be sent.
    pub(super) fn unsent(&self) -> usize {
        self.outbox.len() + self.transport.as_ref().map_or(0, Transport::unsent)
    }

    /// Bytes that wait to be sent to a client; 0 for a peer.
    pub(super) fn client_unsent(&self) -> usize {
        if self.peer.is_none() { self.unsent() } else { 0 }
    }

    /// Updates `all`, the unconsumed bytes of all clients.
    #[inline]
    pub(super) fn count_unserved(&mut self, all: &mut usize) {
        let is_client = self.peer.is_none() && !self.is_closed();
        let unserved = if is_client { self.inbox.bytes().len() } else { 0 };
        *all = *all - self.counted_unserved + unserved;
        self.counted_unserved = unserved;
    }

    /// Memory of its buffers, and how much of it is idle. A peer's memory never counts as idle, because
    /// the peer needs it again at once.
    pub(super) fn held(&self) -> (usize, usize) {
        // The log has a peer's shared bytes, but the store may drop those of a client at any time.
        let shared = if self.peer.is_none() { self.outbox.shared() } else { 0 };
        let buffers = self.inbox.held() + self.outbox.held() + shared;
        let is_idle =
            self.peer.is_none() && self.inbox.bytes().is_empty() && self.outbox.is_empty();
        let held = buffers + self.transport.as_ref().map_or(0, Transport::held);
        (held, if is_idle { buffers } else { 0 })
    }

    /// The events that the kernel should report. They depend only on the state.
    fn interest(&self) -> Interest {
        match self.phase {
            Phase::Connecting => Interest::WRITABLE,
            _ if self.unsent() == 0 => Interest::READABLE,
            // The bytes wait for a push, and not for the socket.
            Phase::Open if self.dirty && !self.is_handshaking() => {
                self.registered.unwrap_or(Interest::READABLE)
            }
            _ => Interest::READABLE | Interest::WRITABLE,
        }
    }

    /// Tells the kernel if they have changed.
    pub(super) fn update_interest(&mut self, registry: &Registry) -> io::Result<()> {
        let wanted = self.interest();
        let Some(transport) = &mut self.transport else { return Ok(()) };
        let socket = transport.socket_mut();
        match self.registered {
            Some(interest) if interest == wanted => return Ok(()),
            Some(_) => registry.reregister(socket, self.id.token(), wanted)?,
            None => registry.register(socket, self.id.token(), wanted)?,
        }
        self.registered = Some(wanted);
        Ok(())
    }

    /// The error that the kernel keeps for this socket, if any.
    pub(super) fn pending_error(&self) -> Option<io::Error> {
        self.socket()?.take_error().unwrap_or_else(Some)
    }

    /// The result of the dial; `None` while it goes on.
    pub(super) fn connected(&self) -> Option<io::Result<()>> {
        let socket = self.socket()?;
        if let Some(error) = self.pending_error() {
            return Some(Err(error));
        }
        match (socket.peer_addr(), socket.local_addr()) {
            // Dialing a port of this machine that nobody listens on can, by chance, pick the same
            // port as its source and connect to itself.
            (Ok(peer), Ok(local)) if peer == local => {
                Some(Err(ErrorKind::ConnectionRefused.into()))
            }
            (Ok(_), _) => Some(Ok(())),
            (Err(error), _) if error.kind() == ErrorKind::NotConnected => None,
            (Err(error), _) => Some(Err(error)),
        }
    }

    /// Tells the other side that no more will come.
    pub(super) fn shut_our_side(&self) -> io::Result<()> {
        self.socket().map_or(Ok(()), TcpStream::shut_sending)
    }

    /// The kernel ends the connection if sent bytes stay unacknowledged for so long.
    pub(super) fn set_user_timeout(&self, timeout: Duration) -> io::Result<()> {
        self.socket().map_or(Ok(()), |it| it.set_user_timeout(timeout))
    }

    /// Small messages leave at once, and a vanished peer is noticed soon: probes find an idle one, and
    /// `user_timeout` one that owes acknowledgements.
    pub(super) fn set_peer_options(&self, user_timeout: Duration) -> io::Result<()> {
        self.set_user_timeout(user_timeout)?;
        let Some(socket) = self.socket().and_then(TcpStream::options) else { return Ok(()) };
        socket.set_tcp_nodelay(true)?;
        socket.set_tcp_notsent_lowat(UNSENT_IN_KERNEL)?;
        socket.set_tcp_keepalive(&PEER_KEEPALIVE.params())
    }
}

impl KeepAlive {
    pub(super) fn params(&self) -> TcpKeepalive {
        TcpKeepalive::new()
            .with_time(Duration::from_secs(self.idle_s))
            .with_interval(Duration::from_secs(self.interval_s))
            .with_retries(self.probes)
    }
}
