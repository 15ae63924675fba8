//! The port of the client's pod (7000): `/livez`, `/readyz` and `/metrics` over HTTP. Anything else that
//! connects, such as `nc client 7000`, gets one line of text.
//!
//! The demo client blocks, so this part has its own threads: one that accepts connections, and one for
//! each of them. They share only [`Health`] with the job.

use super::health::Health;
use raftkv_protocol::http1::exposition;
use raftkv_protocol::http1::{
    self, AfterAnswer, HEAD_BYTES_MAX, HttpStep, PLAIN_TEXT, Response, Status, put_error,
};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Connections at the same time. The next one is closed at once.
const CONNECTIONS_MAX: usize = 32;
/// A client that is silent for this long gets the line of text.
const SILENCE: Duration = Duration::from_millis(300);
/// For a whole request, and again for its answer.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after a failed accept, for example without free descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// A longer first line is not HTTP. Up to here, the answer says that the line is too long.
const LINE_BYTES_MAX: usize = 2 * HEAD_BYTES_MAX;
const READ_BYTES: usize = 1024;

/// What a program answers to probes.
pub(crate) trait Probed: Send + Sync {
    fn line(&self, now: Instant) -> String;
    /// Why it should be restarted.
    fn stuck(&self, now: Instant) -> Option<String>;
    /// Why it is not ready.
    fn stale(&self, now: Instant) -> Option<String>;
    fn metrics(&self, _now: Instant) -> Vec<u8> {
        Vec::new()
    }
}

impl Probed for Health {
    fn line(&self, now: Instant) -> String {
        self.line(now)
    }

    fn stuck(&self, now: Instant) -> Option<String> {
        self.stuck(now)
    }

    fn stale(&self, now: Instant) -> Option<String> {
        self.stale(now)
    }

    fn metrics(&self, now: Instant) -> Vec<u8> {
        self.metrics(now)
    }
}

/// Listens and answers until the process ends. Returns the address.
pub fn start(address: SocketAddr, health: Arc<Health>) -> io::Result<SocketAddr> {
    answer_for(address, health)
}

pub(crate) fn answer_for(address: SocketAddr, health: Arc<dyn Probed>) -> io::Result<SocketAddr> {
    let listener = TcpListener::bind(address)?;
    let local = listener.local_addr()?;
    thread::Builder::new().name("probe".to_owned()).spawn(move || accept(&listener, &health))?;
    Ok(local)
}

fn accept(listener: &TcpListener, health: &Arc<dyn Probed>) {
    let open = Arc::new(AtomicUsize::new(0));
    loop {
        let stream = match listener.accept() {
            Ok((stream, _)) => stream,
            Err(error) if error.kind() == ErrorKind::ConnectionAborted => continue,
            Err(_) => {
                thread::sleep(ACCEPT_PAUSE);
                continue;
            }
        };
        if open.fetch_add(1, Ordering::Relaxed) >= CONNECTIONS_MAX {
            open.fetch_sub(1, Ordering::Relaxed);
            continue;
        }
        let (health, serving) = (Arc::clone(health), Arc::clone(&open));
        let serve = move || {
            // A client that has gone needs no answer.
            let _ = serve(stream, &*health);
            serving.fetch_sub(1, Ordering::Relaxed);
        };
        if thread::Builder::new().name("probe connection".to_owned()).spawn(serve).is_err() {
            open.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

fn serve(mut stream: TcpStream, health: &dyn Probed) -> io::Result<()> {
    let answer = match listen_to(&mut stream)? {
        ProbeRequest::Http(request) => respond(&request, health),
        ProbeRequest::Wrong(status) => {
            let mut out = Vec::new();
            put_error(status, &mut out);
            out
        }
        ProbeRequest::Line => health.line(Instant::now()).into_bytes(),
    };
    stream.set_write_timeout(Some(REQUEST_TIMEOUT))?;
    stream.write_all(&answer)?;
    // If bytes are still unread, closing would reset the connection, and the client could lose the
    // answer.
    stream.shutdown(Shutdown::Write)?;
    drain(&mut stream)
}

enum ProbeRequest {
    Http(http1::HttpRequest),
    Wrong(Status),
    Line,
}

/// Reads until it is clear what the client wants. Each connection has one request, which is enough for
/// probes.
fn listen_to(stream: &mut TcpStream) -> io::Result<ProbeRequest> {
    let until = Instant::now() + REQUEST_TIMEOUT;
    let mut inbox = Vec::new();
    stream.set_read_timeout(Some(SILENCE))?;
    loop {
        let mut chunk = [0; READ_BYTES];
        let count = match stream.read(&mut chunk) {
            Ok(count) => count,
            Err(error) if is_timeout(&error) && inbox.is_empty() => return Ok(ProbeRequest::Line),
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        inbox.extend_from_slice(&chunk[..count]);
        let is_over = count == 0 || inbox.contains(&b'\n');
        match http1::is_request(&inbox, LINE_BYTES_MAX) {
            Some(false) if is_over || inbox.len() > LINE_BYTES_MAX => {
                return Ok(ProbeRequest::Line);
            }
            None if count == 0 => return Ok(ProbeRequest::Line),
            Some(false) | None => {}
            Some(true) => match http1::next_request(&inbox) {
                HttpStep::Request { request, .. } => return Ok(ProbeRequest::Http(request)),
                HttpStep::Error(status) => return Ok(ProbeRequest::Wrong(status)),
                HttpStep::NeedMore { .. } if count == 0 => {
                    return Ok(ProbeRequest::Wrong(Status::BadRequest));
                }
                HttpStep::NeedMore { .. } => {}
            },
        }
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err(ErrorKind::TimedOut.into());
        }
        stream.set_read_timeout(Some(left))?;
    }
}

fn is_timeout(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut)
}

fn respond(request: &http1::HttpRequest, health: &dyn Probed) -> Vec<u8> {
    let now = Instant::now();
    let judged = |problem: Option<String>, well: &str| match problem {
        None => (Status::Ok, PLAIN_TEXT, format!("{well}\n").into_bytes()),
        Some(why) => (Status::Unavailable, PLAIN_TEXT, format!("{why}\n").into_bytes()),
    };
    let (status, content_type, body) = match request.path.as_str() {
        "/" => (Status::Ok, PLAIN_TEXT, health.line(now).into_bytes()),
        "/livez" => judged(health.stuck(now), "alive"),
        "/readyz" => judged(health.stale(now), "ready"),
        "/metrics" => (Status::Ok, exposition::CONTENT_TYPE, health.metrics(now)),
        _ => {
            let text = "404 Not Found: there is /livez, /readyz and /metrics\n";
            (Status::NotFound, PLAIN_TEXT, text.into())
        }
    };
    let mut out = Vec::new();
    let response = Response { status, content_type, policy: None, body: &body };
    response.encode(request.is_head, AfterAnswer::Close, &mut out);
    out
}

/// Reads and ignores the rest, until the other side closes or the time is over.
fn drain(stream: &mut TcpStream) -> io::Result<()> {
    let until = Instant::now() + REQUEST_TIMEOUT;
    let mut chunk = [0; READ_BYTES];
    loop {
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Ok(());
        }
        stream.set_read_timeout(Some(left))?;
        match stream.read(&mut chunk) {
            Ok(0) => return Ok(()),
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
