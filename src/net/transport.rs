//! A socket, plain or with TLS. Both are read and written in the same way.

use super::buffer::Flushed;
use super::sharing::SharingOutbox;
use super::tls::{TlsCredentials, TlsStream};
use socket2::SockRef;
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;

/// How much of a request the kernel takes before the network does, in bytes.
const REQUEST_UNSENT_BYTES: u32 = 64 * 1024;

/// For a client's socket. Small messages leave at once, and a write that proceeds shows that the link
/// does.
pub fn set_client_options(socket: &TcpStream) -> io::Result<()> {
    socket.set_nodelay(true)?;
    SockRef::from(socket).set_tcp_notsent_lowat(REQUEST_UNSENT_BYTES)
}

pub enum Transport<S> {
    Plain(S),
    Tls(Box<TlsStream<S>>),
}

impl<S: Read + Write> Transport<S> {
    /// For a socket that was dialled. Without credentials it stays plain. With them, the other side must
    /// have a certificate for `name`.
    ///
    /// # Errors
    ///
    /// No certificate can have this name.
    pub fn dialled(
        socket: S,
        credentials: Option<&TlsCredentials>,
        name: &str,
    ) -> Result<Self, String> {
        let Some(credentials) = credentials else { return Ok(Transport::Plain(socket)) };
        Ok(Transport::Tls(Box::new(TlsStream::connect(socket, credentials, name)?)))
    }

    pub fn socket(&self) -> &S {
        match self {
            Transport::Plain(socket) => socket,
            Transport::Tls(stream) => stream.socket(),
        }
    }

    pub fn socket_mut(&mut self) -> &mut S {
        match self {
            Transport::Plain(socket) => socket,
            Transport::Tls(stream) => stream.socket_mut(),
        }
    }

    pub(super) fn tls(&self) -> Option<&TlsStream<S>> {
        match self {
            Transport::Plain(_) => None,
            Transport::Tls(stream) => Some(stream),
        }
    }

    /// After a read that has not filled its place: whether the socket is empty.
    pub(super) fn is_drained(&self) -> bool {
        self.tls().is_none_or(TlsStream::is_drained)
    }

    /// Sends as much as the socket takes. `is_last`: no more will come.
    pub(super) fn send(
        &mut self,
        outbox: &mut SharingOutbox,
        is_last: bool,
    ) -> io::Result<Flushed> {
        if outbox.flush(self)? == Flushed::Part {
            return Ok(Flushed::Part);
        }
        if let (Transport::Tls(stream), true) = (&mut *self, is_last) {
            stream.close();
        }
        match self.flush() {
            Ok(()) => Ok(Flushed::Everything),
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(Flushed::Part),
            Err(error) => Err(error),
        }
    }

    /// Encrypted bytes that the socket has not taken.
    pub(super) fn unsent(&self) -> usize {
        self.tls().map_or(0, TlsStream::unsent)
    }

    /// The memory that it takes besides the buffers of its connection, in bytes.
    pub(super) fn held(&self) -> usize {
        self.tls().map_or(0, TlsStream::held)
    }
}

impl<S: Read + Write> Read for Transport<S> {
    fn read(&mut self, place: &mut [u8]) -> io::Result<usize> {
        match self {
            Transport::Plain(socket) => socket.read(place),
            Transport::Tls(stream) => stream.read(place),
        }
    }
}

impl<S: Read + Write> Write for Transport<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Transport::Plain(socket) => socket.write(bytes),
            Transport::Tls(stream) => stream.write(bytes),
        }
    }

    fn write_vectored(&mut self, parts: &[io::IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Transport::Plain(socket) => socket.write_vectored(parts),
            Transport::Tls(stream) => stream.write_vectored(parts),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Transport::Plain(socket) => socket.flush(),
            Transport::Tls(stream) => stream.flush(),
        }
    }
}
