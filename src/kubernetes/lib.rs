//! What a node and a client need of Kubernetes: a client of its API, for programs in a pod.
//!
//! It makes one request for each connection, and waits for the answer. Requests are HTTP/1.0: then the
//! answer comes in one piece and ends with the connection. The pod's service account is the identity.

mod leader;
mod leave;

pub use leader::leader_according_to;
pub use leave::leave_if_scaled_down;

use raftkv_host::text_file::plain_string;
use raftkv_host::watched_files::read_file;
use raftkv_net::tls::{Pem, TlsCredentials, TlsStream};
use raftkv_net::{ResolverConfig, resolve_blocking};
use raftkv_util::json::Json;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Where a pod finds its token, the CA of the API, and its namespace.
const ACCOUNT_FOLDER: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// The name of the API for pods that were not told its address.
const USUAL_HOST: &str = "kubernetes.default.svc";
const USUAL_PORT: u16 = 443;
/// A whole request may take this long.
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);
const ANSWER_BYTES_MAX: usize = 1024 * 1024;

/// Where the API is, and who asks.
#[derive(Debug, Clone)]
pub struct Api {
    pub host: String,
    pub port: u16,
    pub account: PathBuf,
}

impl Api {
    /// As Kubernetes tells every pod.
    pub fn of_pod(env: &dyn Fn(&str) -> Option<String>) -> Self {
        let given = |name| env(name).filter(|value| !value.is_empty());
        let port = given("KUBERNETES_SERVICE_PORT").and_then(|port| port.parse().ok());
        Api {
            host: given("KUBERNETES_SERVICE_HOST").unwrap_or_else(|| USUAL_HOST.to_owned()),
            port: port.unwrap_or(USUAL_PORT),
            account: ACCOUNT_FOLDER.into(),
        }
    }

    /// The namespace of this pod.
    ///
    /// # Errors
    ///
    /// The pod has no service account.
    pub fn namespace(&self) -> Result<String, String> {
        self.file("namespace")
    }

    /// # Errors
    ///
    /// Says why there is no such object, or no answer.
    pub fn get(&self, path: &str) -> Result<String, String> {
        self.ask("GET", path, "")
    }

    /// Changes the fields that `change` names (RFC 7396).
    ///
    /// # Errors
    ///
    /// As [`Api::get`]. The change may have been made.
    pub fn merge(&self, path: &str, change: &str) -> Result<String, String> {
        self.ask("PATCH", path, change)
    }

    /// The files change while the pod runs.
    fn file(&self, name: &str) -> Result<String, String> {
        let bytes = read_file(&self.account.join(name))?;
        Ok(plain_string(&bytes).trim().to_owned())
    }

    fn ask(&self, method: &str, path: &str, body: &str) -> Result<String, String> {
        let until = Instant::now() + ANSWERED_WITHIN;
        let (token, ca) = (self.file("token")?, self.file("ca.crt")?);
        let credentials = TlsCredentials::new(&Pem { ca: ca.as_bytes(), own: None })?;
        let Api { host, port, .. } = self;
        let server = match host.contains(':') {
            true => format!("[{host}]:{port}"),
            false => format!("{host}:{port}"),
        };
        let addresses = resolve_blocking(host, *port, &ResolverConfig::default(), until)?;
        let request = format!(
            "{method} {path} HTTP/1.0\r\nHost: {server}\r\nAuthorization: Bearer {token}\r\n\
             Accept: application/json\r\nContent-Type: application/merge-patch+json\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let answer = connect(&addresses, until)
            .and_then(|socket| {
                let socket = Bounded { socket, until };
                let stream = TlsStream::connect(socket, &credentials, host);
                exchange(stream.map_err(io::Error::other)?, request.as_bytes())
            })
            .map_err(|error| match error.kind() {
                ErrorKind::WouldBlock | ErrorKind::TimedOut => {
                    format!("{server} has not answered within {ANSWERED_WITHIN:?}")
                }
                _ => format!("{server}: {error}"),
            })?;
        body_of(&String::from_utf8_lossy(&answer))
            .map_err(|what| format!("{method} {path}: {what}"))
    }
}

fn connect(addresses: &[SocketAddr], until: Instant) -> io::Result<TcpStream> {
    let mut last = ErrorKind::AddrNotAvailable.into();
    for address in addresses {
        match TcpStream::connect_timeout(address, left(until)?) {
            Ok(socket) => return Ok(socket),
            Err(error) => last = error,
        }
    }
    Err(last)
}

fn exchange(mut stream: TlsStream<Bounded>, request: &[u8]) -> io::Result<Vec<u8>> {
    stream.shake_hands()?;
    stream.write_all(request)?;
    stream.flush()?;
    let mut answer = Vec::new();
    stream.take(ANSWER_BYTES_MAX as u64 + 1).read_to_end(&mut answer)?;
    match answer.len() > ANSWER_BYTES_MAX {
        true => Err(io::Error::other(format!("its answer has more than {ANSWER_BYTES_MAX} bytes"))),
        false => Ok(answer),
    }
}

/// The body of a good answer. Of another one, the reason that it gives.
fn body_of(answer: &str) -> Result<String, String> {
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("the answer is not HTTP")?;
    let status = head.lines().next().unwrap_or_default();
    if status.split(' ').nth(1).is_some_and(|code| code.starts_with('2')) {
        return Ok(body.to_owned());
    }
    let why = Json::new(body).get("message").and_then(|mut why| why.skip().ok());
    let why = why.map_or(String::new(), |why| format!(": {why}"));
    Err(format!("{status}{why}"))
}

fn left(until: Instant) -> io::Result<Duration> {
    let left = until.saturating_duration_since(Instant::now());
    if left.is_zero() { Err(ErrorKind::TimedOut.into()) } else { Ok(left) }
}

/// A socket on which all waits together have an end.
struct Bounded {
    socket: TcpStream,
    until: Instant,
}

impl Read for Bounded {
    fn read(&mut self, place: &mut [u8]) -> io::Result<usize> {
        self.socket.set_read_timeout(Some(left(self.until)?))?;
        self.socket.read(place)
    }
}

impl Write for Bounded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.socket.set_write_timeout(Some(left(self.until)?))?;
        self.socket.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
