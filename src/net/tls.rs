//! TLS below all protocols, on the same port. Nodes dial with TLS 1.3, and accept TLS 1.2 too.
//!
//! A [`TlsStream`] reads and writes plain bytes, as its socket would. It never waits. It says
//! `WouldBlock` when the socket has no more, or takes no more. rustls does the cryptography and keeps
//! nothing for long. What it has encrypted goes into a buffer of ours, which is counted.

mod client_port;
mod credentials;
mod der;
mod expiry;
#[cfg(feature = "server")]
mod issued;
mod names;
#[cfg(feature = "server")]
mod other_stores;
#[cfg(feature = "server")]
mod p521;
mod pem_files;

pub(crate) use client_port::PortCredentials;
pub use client_port::TlsPort;
pub use credentials::{Pem, TlsCredentials};
pub use expiry::ChainEnd;
#[cfg(feature = "server")]
pub use issued::IssuedCertificate;
#[cfg(feature = "server")]
pub use other_stores::{StoreTls, StoreTrust, Verification};
pub use pem_files::{PemFile, tidy_pem};

use super::buffer::{Flushed, Outbox};
use super::connection::Connection;
use super::{ConnId, Entrance, Net};
use credentials::{in_words, server_name};
use rustls::pki_types::CertificateDer;
use rustls::{ClientConnection, ServerConnection};
use std::io::{self, ErrorKind, Read, Write};
use std::sync::Arc;

/// Whether connections have to speak TLS.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsMode {
    Off,
    /// Both are accepted. A node that dials tries TLS first, and then the other way in turn, until the
    /// peer says something.
    Optional,
    Required,
}

/// The first byte of a client that speaks TLS. No other protocol of a node begins with it.
pub(super) const FIRST_BYTE: u8 = 0x16;

/// So begins the reason for the end of a connection whose two sides do not accept each other.
pub const HANDSHAKE_FAILED: &str = "TLS: ";

/// What a connection takes in rustls, besides the bytes that wait to be sent.
pub(super) const SESSION_BYTES: usize = 12 * 1024;
/// Plain bytes that are encrypted at once: more wait until the socket has taken them.
const SEALED_AT_ONCE: usize = 64 * 1024;

impl Net {
    /// Uses TLS on connections that begin from now on. `peers`: whether those that this node dials
    /// speak it.
    pub fn use_tls(&mut self, credentials: Arc<TlsCredentials>, peers: TlsMode) {
        self.tls = Some((credentials, peers));
    }

    pub fn use_at_tls_port(&mut self, credentials: PortCredentials) {
        self.tls_port = Some(credentials);
    }

    pub fn is_encrypted(&self, conn: ConnId) -> bool {
        self.tls_of(conn).is_some()
    }

    /// Whether the socket is closed. What has arrived before can still be read in this turn.
    pub fn is_closed(&self, conn: ConnId) -> bool {
        self.known(conn).is_none_or(Connection::is_closed)
    }

    /// Open connections that speak TLS.
    pub fn encrypted(&self) -> usize {
        self.connections.iter().filter(|(_, connection)| connection.tls().is_some()).count()
    }

    /// Plain connections of clients at the ports for which `--tls-clients` holds.
    pub fn unencrypted_clients(&self) -> usize {
        let is_counted = |it: &Connection| {
            let is_client = it.is_open() && it.peer.is_none() && !it.is_http_only;
            is_client && it.entrance == Entrance::Tcp && it.tls().is_none() && !it.may_speak_tls
        };
        self.connections.iter().filter(|(_, connection)| is_counted(connection)).count()
    }

    /// Whether the other side has shown the certificate of the node with this name.
    pub fn judge_node(&self, conn: ConnId, name: &str) -> Result<(), String> {
        let stream = self.tls_of(conn).ok_or("it does not speak TLS")?;
        let (credentials, _) = self.tls.as_ref().ok_or("this node has no CA")?;
        credentials.judge_node(stream.certificates(), name)
    }

    /// Whether the other side's certificate says what it is for. Without the extension it passes for a
    /// server's and for a client's.
    pub fn has_extended_key_usage(&self, conn: ConnId) -> bool {
        self.tls_of(conn).is_some_and(|tls| credentials::has_extended_key_usage(tls.certificates()))
    }

    /// Begins TLS on a connection that this node has dialled, if the peer is to speak it.
    pub(super) fn begin_tls(&mut self, conn: ConnId, peer: u64) -> io::Result<()> {
        let Some((credentials, mode)) = self.tls.clone() else { return Ok(()) };
        if !self.dialer.speaks_tls(peer, mode) {
            return Ok(());
        }
        let name = self.dialer.name(peer).to_owned();
        let connection = self.get(conn).ok_or(ErrorKind::NotConnected)?;
        connection.begin_tls(&credentials, &name)
    }

    /// Whether this node's own certificate is for this host name, also by a wildcard.
    pub fn has_certificate_for(&self, name: &str) -> bool {
        let own = self.tls.as_ref().and_then(|(credentials, _)| credentials.own.first());
        own.is_some_and(|certificate| names::is_for(certificate, name))
    }

    /// Whom the certificate of a client names, if it has shown one.
    pub fn user_of(&self, conn: ConnId) -> Option<String> {
        let certificate = self.tls_of(conn)?.certificates().first()?;
        let names_users =
            self.entrance_of(conn) != Entrance::Tls || self.tls_port.as_ref()?.names_users;
        names::user_of(certificate).filter(|_| names_users)
    }

    #[cold]
    pub fn is_named_at_tls_port(&self, conn: ConnId) -> bool {
        self.entrance_of(conn) == Entrance::Tls && self.user_of(conn).is_some()
    }

    fn tls_of(&self, conn: ConnId) -> Option<&TlsStream<raftkv_host::sockets::TcpStream>> {
        self.known(conn).and_then(Connection::tls)
    }
}

pub struct TlsStream<S> {
    socket: Noting<S>,
    session: rustls::Connection,
    /// Encrypted bytes that the socket has not taken.
    sealed: Outbox,
    /// The other side has ended, which only the next read tells.
    has_ended: bool,
}

/// Notes whether the last read has emptied the socket, which saves one system call for each message.
struct Noting<S> {
    socket: S,
    is_drained: bool,
}

impl<S: Read> Read for Noting<S> {
    fn read(&mut self, place: &mut [u8]) -> io::Result<usize> {
        let read = self.socket.read(place);
        self.is_drained = !matches!(&read, Ok(n) if *n == place.len());
        read
    }
}

/// Reads like a socket on which nothing has arrived.
struct NothingYet;

impl Read for NothingYet {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(ErrorKind::WouldBlock.into())
    }
}

impl<S: Read + Write> TlsStream<S> {
    /// For a socket that was accepted.
    ///
    /// # Panics
    /// If the credentials have no certificate.
    pub fn accept(socket: S, credentials: &TlsCredentials) -> Self {
        let config = credentials.server.clone().expect("who accepts has a certificate");
        Self::accept_with(socket, config)
    }

    pub(super) fn accept_with(socket: S, config: Arc<rustls::ServerConfig>) -> Self {
        let session = ServerConnection::new(config).expect("the configuration was checked");
        Self::new(socket, session.into())
    }

    /// For a socket that was dialled. The other side's certificate must be for `name`.
    ///
    /// # Errors
    ///
    /// No certificate can have this name.
    pub fn connect(socket: S, credentials: &TlsCredentials, name: &str) -> Result<Self, String> {
        let session = ClientConnection::new(credentials.client.clone(), server_name(name)?);
        Ok(Self::new(socket, session.map_err(in_words)?.into()))
    }

    fn new(socket: S, session: rustls::Connection) -> Self {
        let socket = Noting { socket, is_drained: false };
        let mut stream = TlsStream { socket, session, sealed: Outbox::default(), has_ended: false };
        stream.seal();
        stream
    }

    pub fn socket(&self) -> &S {
        &self.socket.socket
    }

    pub fn socket_mut(&mut self) -> &mut S {
        &mut self.socket.socket
    }

    pub fn is_handshaking(&self) -> bool {
        self.session.is_handshaking()
    }

    /// Goes on with the handshake, until it is done or the socket would block.
    pub fn shake_hands(&mut self) -> io::Result<()> {
        self.flush()?;
        while self.session.is_handshaking() {
            self.receive()?;
            self.flush()?;
        }
        Ok(())
    }

    /// Bytes that are encrypted and not sent.
    pub fn unsent(&self) -> usize {
        self.sealed.len()
    }

    /// The memory of this connection besides its fixed part, in bytes.
    pub fn held(&self) -> usize {
        self.sealed.held() + SESSION_BYTES
    }

    /// After a read that has not filled its place: whether that read has emptied the socket.
    pub fn is_drained(&self) -> bool {
        self.socket.is_drained && !self.has_ended
    }

    /// Says that no more will come. The other side can tell this from a connection that was cut.
    pub fn close(&mut self) {
        self.session.send_close_notify();
        self.seal();
    }

    /// The certificate of the other side, and those between it and the CA.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        self.session.peer_certificates().unwrap_or_default()
    }

    /// Reads from the socket, and decrypts whatever is complete.
    fn receive(&mut self) -> io::Result<()> {
        let read = self.session.read_tls(&mut self.socket)?;
        let processed = self.session.process_new_packets();
        // The next part of a handshake, or the reason why there will be none.
        self.seal();
        match processed {
            Ok(state) => self.has_ended = read == 0 || state.peer_has_closed(),
            Err(error) => {
                // The connection ends, so nobody would flush this later.
                let _ = self.flush();
                let what = format!("{HANDSHAKE_FAILED}{}", in_words(error));
                return Err(io::Error::new(ErrorKind::InvalidData, what));
            }
        }
        if read == 0 && self.session.is_handshaking() {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        Ok(())
    }

    /// Takes over what rustls has encrypted.
    fn seal(&mut self) {
        while self.session.wants_write() {
            self.session.write_tls(self.sealed.filling()).expect("a vector takes everything");
        }
    }
}

impl<S: Read + Write> Read for TlsStream<S> {
    /// 0 bytes: the other side has said that it sends no more.
    fn read(&mut self, place: &mut [u8]) -> io::Result<usize> {
        // rustls may serve this read from the rest of a record. That says nothing about the socket, to
        // which bytes may have come since an earlier read.
        self.socket.is_drained = false;
        loop {
            match self.session.reader().read(place) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.receive()?,
                Ok(bytes) if bytes < place.len() => {
                    // rustls shrinks the buffer of a long record only before a read, and an idle
                    // connection has none. So it gets one that finds nothing.
                    let _ = self.session.read_tls(&mut NothingYet);
                    return Ok(bytes);
                }
                read => return read,
            }
        }
    }
}

impl<S: Read + Write> Write for TlsStream<S> {
    /// Encrypts some bytes if the socket has taken all earlier ones.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.flush()?;
        if self.session.is_handshaking() {
            return Err(ErrorKind::WouldBlock.into());
        }
        let taken = self.session.writer().write(&bytes[..bytes.len().min(SEALED_AT_ONCE)])?;
        self.seal();
        match self.flush() {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(taken),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        let flushed = self.sealed.flush(&mut self.socket.socket)?;
        if flushed == Flushed::Part {
            return Err(ErrorKind::WouldBlock.into());
        }
        self.sealed.give_back();
        Ok(())
    }
}
