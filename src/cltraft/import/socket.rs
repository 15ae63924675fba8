//! A blocking connection to the source of an import, with or without TLS.

use crate::command_line::import::Endpoint;
use raftkv_net::tls::{StoreTls, TlsStream};
use raftkv_net::{ResolverConfig, resolve_blocking};
use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::{Duration, Instant};

/// How long to wait for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the source may be silent during a call. etcd reads a whole page from its disk before it
/// sends any.
const SILENCE_MAX: Duration = Duration::from_secs(60);

pub(crate) trait Stream: Read + Write + Send {
    fn limit_silence(&self, timeout: Duration) -> io::Result<()>;
}

impl Stream for TcpStream {
    fn limit_silence(&self, timeout: Duration) -> io::Result<()> {
        self.set_read_timeout(Some(timeout))
    }
}

impl Stream for UnixStream {
    fn limit_silence(&self, timeout: Duration) -> io::Result<()> {
        self.set_read_timeout(Some(timeout))
    }
}

impl Stream for TlsStream<TcpStream> {
    fn limit_silence(&self, timeout: Duration) -> io::Result<()> {
        self.socket().set_read_timeout(Some(timeout))
    }
}

pub(super) fn connect_unix(path: &Path) -> io::Result<Box<dyn Stream>> {
    let socket = UnixStream::connect(path)?;
    socket.set_read_timeout(Some(SILENCE_MAX))?;
    socket.set_write_timeout(Some(SILENCE_MAX))?;
    Ok(Box::new(socket))
}

/// The certificate must be for `certified_name`, or else for the endpoint's host.
pub(crate) fn connect(
    endpoint: &Endpoint,
    tls: Option<&StoreTls>,
    certified_name: Option<&str>,
) -> io::Result<Box<dyn Stream>> {
    let (Endpoint { host, port, .. }, until) = (endpoint, Instant::now() + CONNECT_TIMEOUT);
    let addresses = resolve_blocking(host, *port, &ResolverConfig::default(), until);
    let mut socket = Err(ErrorKind::AddrNotAvailable.into());
    for address in addresses.map_err(io::Error::other)? {
        socket = socket.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_TIMEOUT));
    }
    let socket = socket?;
    socket.set_nodelay(true)?;
    socket.set_read_timeout(Some(SILENCE_MAX))?;
    socket.set_write_timeout(Some(SILENCE_MAX))?;
    let Some(tls) = tls.filter(|_| endpoint.has_tls) else { return Ok(Box::new(socket)) };
    let mut stream =
        tls.connect(socket, certified_name.unwrap_or(host)).map_err(io::Error::other)?;
    stream.shake_hands()?;
    Ok(Box::new(stream))
}

pub(crate) fn in_words(error: &io::Error) -> String {
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => "it does not answer".to_owned(),
        _ => error.to_string(),
    }
}
