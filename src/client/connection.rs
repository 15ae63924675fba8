//! One connection to one server: names resolved, hello exchanged, one request outstanding at a time.
//!
//! Every wait is cut into slices, so that the caller can stop it soon. And every wait has an end,
//! because a machine that is paused or gone never closes a connection.

use super::ClientConfig;
use super::login::UserPassword;
use super::patience::Patience;
use raftkv_net::address::parse_address;
use raftkv_net::tls::{HANDSHAKE_FAILED, TlsCredentials};
use raftkv_net::transport::{Transport, set_client_options};
use raftkv_net::{ResolverConfig, resolve_unless};
use raftkv_protocol::Limits;
use raftkv_protocol::binary::client::{ReplyBody, ReplyFrame, RequestBody, RequestFrame};
use raftkv_protocol::binary::frame::{FrameStep, MAGIC, SKIP_BYTES_MAX, next_frame, put_frame};
use raftkv_protocol::binary::hello::{HELLO_BYTES_MAX, VERSION_MAX, VERSION_MIN};
use raftkv_protocol::binary::hello::{Hello, HelloReply, RefusedCode, Speaker, Welcome};
use raftkv_raft::Standing;
use raftkv_util::codec::Malformed;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::{Duration, Instant};

/// The limit for the look-up of a name, per connection attempt. It leaves time for a name server that is
/// down, or that has to ask others.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(3);
const READ_BYTES: usize = 64 * 1024;
const HANDSHAKE_CLOSED: &str = "the server does not speak TLS, or refuses it";

/// An attempt that brought no answer.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Lost {
    pub reason: String,
    /// The whole request was handed to the network, so the server may carry it out.
    pub sent: bool,
    /// The attempt timed out, rather than failed.
    pub timed_out: bool,
    /// The server belongs to a cluster that knows no session of ours.
    pub is_other_cluster: bool,
    /// The server refuses the client's user, and so will every other one.
    pub is_refused: bool,
    /// The server is up, and its TLS settings do not fit the client's.
    pub is_tls_mismatch: bool,
}

impl Lost {
    pub(super) fn new(reason: impl Into<String>) -> Self {
        Lost { reason: reason.into(), ..Lost::default() }
    }

    fn tls_mismatch(reason: impl Into<String>) -> Self {
        Lost { is_tls_mismatch: true, ..Lost::new(reason) }
    }

    pub(super) fn timed_out(reason: impl Into<String>) -> Self {
        Lost { timed_out: true, ..Lost::new(reason) }
    }
}

/// How to open connections.
pub(super) struct Dial<'a> {
    pub resolver: &'a ResolverConfig,
    /// The limit for the TCP handshake with each address, for that of TLS, and for the hello.
    pub connect_timeout: Duration,
    pub tls: Option<&'a TlsCredentials>,
    /// The client's name, for the server's log.
    pub name: &'a str,
    pub user: Option<&'a UserPassword>,
    /// 0: any cluster.
    pub cluster_id: u64,
}

impl ClientConfig {
    /// For a server of any cluster.
    pub(super) fn dial(&self) -> Dial<'_> {
        Dial {
            resolver: &self.resolver,
            connect_timeout: self.connect_timeout,
            tls: self.tls.as_deref(),
            name: &self.name,
            user: self.user.as_ref(),
            cluster_id: 0,
        }
    }
}

pub(super) struct ServerConnection {
    link: ServerSocket,
    pub welcome: Welcome,
    pub limits: Limits,
    last_id: u64,
    /// No reply to the last request has come yet.
    is_asked: bool,
}

impl ServerConnection {
    pub fn open(server: &str, dial: &Dial<'_>, patience: &mut Patience<'_>) -> Result<Self, Lost> {
        let mut link = ServerSocket::open(server, dial, patience)?;
        let welcome = link.hello(dial, patience)?;
        let limits = Limits {
            key_bytes_max: welcome.key_bytes_max,
            value_bytes_max: welcome.value_bytes_max,
        };
        let mut connection =
            ServerConnection { link, welcome, limits, last_id: 0, is_asked: false };
        if let Some(user) = dial.user {
            connection.log_in(user, dial.connect_timeout, patience)?;
        }
        Ok(connection)
    }

    /// The founding id of the server's cluster, if it belonged to one when the connection was made.
    pub fn founded(&self) -> Option<u64> {
        match self.welcome.standing {
            Standing::Member { cluster_id } => Some(cluster_id),
            Standing::Empty | Standing::Contacted | Standing::Lost => None,
        }
    }

    /// Whether the idle connection can still be used: the server has neither closed it nor sent anything
    /// unexpected.
    pub fn is_usable(&self) -> bool {
        self.link.is_silent()
    }

    /// Sends `body` and waits for its answer, until no byte has moved for `timeout`. Do not use the
    /// connection again after an error, as a late answer would look like that to the next request.
    pub fn ask(
        &mut self,
        body: &RequestBody,
        timeout: Duration,
        patience: &mut Patience<'_>,
    ) -> Result<ReplyBody, Lost> {
        let id = self.send(body, timeout, patience)?;
        let sent = |lost| Lost { sent: true, ..lost };
        let reply = self.receive(timeout, patience).map_err(sent)?;
        if reply.id != id {
            let reason = format!("answered request {} instead of {id}", reply.id);
            return Err(sent(Lost::new(reason)));
        }
        Ok(reply.body)
    }

    /// Sends `body`, and returns the id that its replies will have.
    pub fn send(
        &mut self,
        body: &RequestBody,
        timeout: Duration,
        patience: &mut Patience<'_>,
    ) -> Result<u64, Lost> {
        self.last_id += 1;
        let id = self.last_id;
        let mut bytes = Vec::new();
        put_frame(&mut bytes, |out| RequestFrame { id, body: body.clone() }.encode(out));
        self.link.send(&bytes, timeout, patience)?;
        self.is_asked = true;
        Ok(id)
    }

    /// Receives the next reply, whatever its request. The connection stays usable after a timeout.
    pub fn receive(
        &mut self,
        timeout: Duration,
        patience: &mut Patience<'_>,
    ) -> Result<ReplyFrame, Lost> {
        // A stored value may be longer than the server accepts today.
        let reply = self.link.receive(SKIP_BYTES_MAX, ReplyFrame::decode, timeout, patience)?;
        self.is_asked &= reply.id != self.last_id;
        Ok(reply)
    }

    /// Whether no reply to the last request has come yet.
    pub fn is_asked(&self) -> bool {
        self.is_asked
    }

    /// The limits on keys and values that the server has announced.
    pub fn limits(&self) -> &Limits {
        &self.limits
    }
}

/// A socket and what has arrived on it.
pub(super) struct ServerSocket {
    transport: Transport<TcpStream>,
    /// How long a system call may wait.
    waits: Duration,
    inbox: Vec<u8>,
}

impl ServerSocket {
    pub fn open(server: &str, dial: &Dial<'_>, patience: &mut Patience<'_>) -> Result<Self, Lost> {
        let (host, port) = parse_address(server, None).map_err(Lost::new)?;
        let resolve_until = patience.until(RESOLVE_TIMEOUT);
        let found = resolve_unless(patience.stop, &host, port, dial.resolver, resolve_until);
        let addresses = found.map_err(|reason| {
            // The caller names the server anyway, and names are long in Kubernetes.
            let rest = reason.strip_prefix(&*host).and_then(|rest| rest.strip_prefix(": "));
            let timed_out = Instant::now() >= resolve_until;
            Lost { timed_out, ..Lost::new(rest.unwrap_or(&reason)) }
        })?;
        match ServerSocket::connect(&addresses, &host, dial, patience) {
            // A server that exits, or a proxy without one, also closes the connection. A hello without
            // TLS tells them from a server that has no certificate. It has no password and no data.
            Err(lost) if lost.reason == HANDSHAKE_CLOSED => {
                let plain = Dial { tls: None, ..*dial };
                let socket = ServerSocket::connect(&addresses, &host, &plain, patience);
                match socket.and_then(|mut socket| socket.hello(&plain, patience)) {
                    Ok(_) => Err(Lost::tls_mismatch("the server does not speak TLS")),
                    Err(_) => Err(lost),
                }
            }
            socket => socket,
        }
    }

    fn connect(
        addresses: &[SocketAddr],
        host: &str,
        dial: &Dial<'_>,
        patience: &mut Patience<'_>,
    ) -> Result<Self, Lost> {
        let timeout = dial.connect_timeout;
        let mut last = Lost::new("the name has no address");
        for address in addresses {
            let left = patience.until(timeout).saturating_duration_since(Instant::now());
            if left.is_zero() {
                if *address == addresses[0] {
                    last = Lost::new("no time was left to connect");
                }
                break;
            }
            match TcpStream::connect_timeout(address, left) {
                Ok(stream) => {
                    set_client_options(&stream).map_err(|error| Lost::new(io_text(&error)))?;
                    let transport =
                        Transport::dialled(stream, dial.tls, host).map_err(Lost::new)?;
                    let waits = Duration::ZERO;
                    let mut link = ServerSocket { transport, waits, inbox: Vec::new() };
                    link.shake_hands(timeout, patience)?;
                    return Ok(link);
                }
                Err(error) if error.kind() == ErrorKind::TimedOut => {
                    last = Lost::timed_out(format!("{address} does not accept within {left:.0?}"));
                }
                Err(error) => last = Lost::new(io_text(&error)),
            }
        }
        Err(last)
    }

    /// With TLS, both sides agree on keys first.
    fn shake_hands(&mut self, timeout: Duration, patience: &mut Patience<'_>) -> Result<(), Lost> {
        let mut until = patience.until(timeout);
        loop {
            self.wait_at_most(patience.slice(&mut until, timeout)?)?;
            let Transport::Tls(stream) = &mut self.transport else { return Ok(()) };
            match stream.shake_hands() {
                Ok(()) => return Ok(()),
                Err(error)
                    if matches!(
                        error.kind(),
                        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset
                    ) =>
                {
                    return Err(Lost::new(HANDSHAKE_CLOSED));
                }
                Err(error) => wait_on(&error, patience)?,
            }
        }
    }

    /// Limits the next system calls.
    fn wait_at_most(&mut self, slice: Duration) -> Result<(), Lost> {
        if std::mem::replace(&mut self.waits, slice) == slice {
            return Ok(());
        }
        let socket = self.transport.socket();
        let limited = socket.set_read_timeout(Some(slice));
        let limited = limited.and_then(|()| socket.set_write_timeout(Some(slice)));
        limited.map_err(|error| Lost::new(io_text(&error)))
    }

    pub fn hello(&mut self, dial: &Dial<'_>, patience: &mut Patience<'_>) -> Result<Welcome, Lost> {
        let hello = Hello {
            version_min: VERSION_MIN,
            version_max: VERSION_MAX,
            cluster_id: dial.cluster_id,
            speaker: Speaker::Client { name: dial.name.to_owned() },
        };
        let mut bytes = MAGIC.to_vec();
        put_frame(&mut bytes, |out| hello.encode(out));
        self.send(&bytes, dial.connect_timeout, patience)?;
        while self.inbox.len() < MAGIC.len() {
            self.fill(dial.connect_timeout, patience)?;
        }
        if self.inbox[..MAGIC.len()] != MAGIC {
            return Err(Lost::new(
                "this is no raftkv server: its first bytes are of something else",
            ));
        }
        self.inbox.drain(..MAGIC.len());
        let timeout = dial.connect_timeout;
        match self.receive(HELLO_BYTES_MAX, HelloReply::decode, timeout, patience)? {
            HelloReply::Welcome(welcome) => accept(welcome),
            HelloReply::Refused(refused) => {
                let is_tls_mismatch = refused.code == RefusedCode::Tls;
                Err(Lost { is_tls_mismatch, ..Lost::new(format!("refused: {refused}")) })
            }
        }
    }

    pub fn send(
        &mut self,
        mut bytes: &[u8],
        timeout: Duration,
        patience: &mut Patience<'_>,
    ) -> Result<(), Lost> {
        let mut until = patience.until(timeout);
        while !bytes.is_empty() {
            self.wait_at_most(patience.slice(&mut until, timeout)?)?;
            match self.transport.write(bytes) {
                Ok(0) => return Err(Lost::new("the connection was closed")),
                Ok(count) => {
                    bytes = &bytes[count..];
                    patience.note_sent(count);
                    until = patience.until(timeout);
                }
                Err(error) => wait_on(&error, patience)?,
            }
        }
        // TLS may have taken bytes that the socket has not.
        while let Err(error) = self.transport.flush() {
            wait_on(&error, patience)?;
            self.wait_at_most(patience.slice(&mut until, timeout)?)?;
        }
        Ok(())
    }

    /// The next frame, decoded.
    fn receive<T>(
        &mut self,
        limit: usize,
        decode: impl Fn(&[u8]) -> Result<T, Malformed>,
        timeout: Duration,
        patience: &mut Patience<'_>,
    ) -> Result<T, Lost> {
        loop {
            match next_frame(&self.inbox, limit).map_err(|error| Lost::new(error.to_string()))? {
                FrameStep::NeedMore { .. } => {}
                FrameStep::Frame { payload, consumed } => {
                    let message = decode(payload).map_err(|error| Lost::new(error.to_string()))?;
                    self.inbox.drain(..consumed);
                    return Ok(message);
                }
                FrameStep::Oversized { payload_bytes, .. } => {
                    return Err(Lost::new(format!(
                        "answered with {payload_bytes} bytes, the limit is {limit}"
                    )));
                }
            }
            self.fill(timeout, patience)?;
        }
    }

    /// The next line of a text protocol, without its end.
    pub fn receive_line(
        &mut self,
        timeout: Duration,
        patience: &mut Patience<'_>,
    ) -> Result<String, Lost> {
        loop {
            if let Some(end) = self.inbox.windows(2).position(|pair| pair == b"\r\n") {
                let line = String::from_utf8_lossy(&self.inbox[..end]).into_owned();
                self.inbox.drain(..end + 2);
                return Ok(line);
            }
            if self.inbox.len() > READ_BYTES {
                return Err(Lost::new("answered with a line that does not end"));
            }
            self.fill(timeout, patience)?;
        }
    }

    /// Waits for some bytes.
    fn fill(&mut self, timeout: Duration, patience: &mut Patience<'_>) -> Result<(), Lost> {
        let mut until = patience.until(timeout);
        let mut chunk = [0; READ_BYTES];
        loop {
            self.wait_at_most(patience.slice(&mut until, timeout)?)?;
            match self.transport.read(&mut chunk) {
                Ok(0) => return Err(Lost::new("the connection was closed before the answer")),
                Ok(count) => {
                    self.inbox.extend_from_slice(&chunk[..count]);
                    patience.note_moved(count);
                    return Ok(());
                }
                Err(error) => wait_on(&error, patience)?,
            }
        }
    }

    /// Whether the other side has neither closed nor sent anything.
    fn is_silent(&self) -> bool {
        let peek = |stream: &TcpStream| -> io::Result<usize> {
            stream.set_nonblocking(true)?;
            let result = stream.peek(&mut [0]);
            stream.set_nonblocking(false)?;
            result
        };
        let quiet =
            peek(self.transport.socket()).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        quiet && self.inbox.is_empty()
    }
}

fn accept(welcome: Welcome) -> Result<Welcome, Lost> {
    if (VERSION_MIN..=VERSION_MAX).contains(&welcome.version) {
        return Ok(welcome);
    }
    Err(Lost::new(format!(
        "chose protocol version {}, this client speaks {VERSION_MIN} to {VERSION_MAX}",
        welcome.version
    )))
}

/// After a failed system call: `Ok` if the caller should repeat it.
fn wait_on(error: &io::Error, patience: &mut Patience<'_>) -> Result<(), Lost> {
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted => {
            if (patience.stop)() { Err(Lost::new("interrupted")) } else { Ok(()) }
        }
        ErrorKind::InvalidData if error.to_string().starts_with(HANDSHAKE_FAILED) => {
            Err(Lost::tls_mismatch(error.to_string()))
        }
        _ => Err(Lost::new(io_text(error))),
    }
}

/// The text of an error, without the number of the operating system.
fn io_text(error: &io::Error) -> String {
    match error.kind() {
        ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
            "the connection was closed by the server".to_owned()
        }
        ErrorKind::HostUnreachable => "host unreachable".to_owned(),
        ErrorKind::NetworkUnreachable => "network unreachable".to_owned(),
        _ => error.to_string(),
    }
}
