//! Idempotent HTTP requests to one server, over a connection that stays open. HTTP libraries resolve
//! names with `getaddrinfo`, which a static program cannot call.

use crate::cltraft::command_line::import::Endpoint;
use crate::cltraft::import::socket::{self, Stream};
use crate::net::tls::{StoreTls, StoreTrust, Verification};
use crate::protocol::http1::BodyReader;
use crate::util::watched_files::read_file;
use std::io::{self, ErrorKind};
use std::time::Duration;

const HEADERS_MAX: usize = 100;
const READ_BYTES: usize = 64 * 1024;
/// The pause before a request is repeated that the server could not serve for now, and how often it is.
const BUSY_PAUSE: Duration = Duration::from_millis(300);
const ATTEMPTS: u32 = 4;

pub(super) struct HttpClient {
    endpoint: Endpoint,
    tls: Option<StoreTls>,
    idle: Option<Box<dyn Stream>>,
}

impl HttpClient {
    /// It trusts the CAs in `ca_file`, or else those of the system and the public ones.
    pub fn new(endpoint: Endpoint, ca_file: Option<&str>) -> Result<Self, String> {
        let tls = endpoint.has_tls.then(|| {
            let mut trust =
                StoreTrust { cas: Vec::new(), verification: Verification::ChainAndName };
            if let Some(file) = ca_file {
                trust.add_pem(&read_file(file.as_ref())?)?;
            } else {
                trust.cas.extend(rustls_native_certs::load_native_certs().certs);
                trust.cas.extend_from_slice(webpki_root_certs::TLS_SERVER_ROOT_CERTS);
            }
            StoreTls::new(trust, None, &[])
        });
        Ok(HttpClient { endpoint, tls: tls.transpose()?, idle: None })
    }

    /// Returns the status and the body. S3 closes idle connections, and answers 500 or 503 now and then
    /// as a part of its normal work. Its manual asks clients to repeat such requests.
    pub fn call(&mut self, method: &str, url: &str, body: &[u8]) -> Result<(u16, Vec<u8>), String> {
        let mut attempt = 0;
        loop {
            let was_idle = self.idle.is_some();
            attempt += 1;
            match self.exchange(method, url, body) {
                Err(_) if was_idle && attempt < ATTEMPTS => {}
                Ok((500 | 502..=504, _)) if attempt < ATTEMPTS => {
                    std::thread::sleep(BUSY_PAUSE * attempt)
                }
                answer => {
                    return answer
                        .map_err(|it| format!("{}: {}", self.endpoint, socket::in_words(&it)));
                }
            }
        }
    }

    fn exchange(&mut self, method: &str, url: &str, body: &[u8]) -> io::Result<(u16, Vec<u8>)> {
        let mut stream = match self.idle.take() {
            Some(stream) => stream,
            None => socket::connect(&self.endpoint, self.tls.as_ref(), None)?,
        };
        let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
        let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
        let length = body.len();
        let head = format!(
            "{method} /{path} HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n\r\n"
        );
        let sent = stream.write_all(head.as_bytes()).and_then(|()| stream.write_all(body));
        let sent = sent.and_then(|()| stream.flush());
        // A server that refuses a request may say why, and close before it has the body.
        let answer = read_answer(&mut *stream).map_err(|error| sent.err().unwrap_or(error))?;
        self.idle = Some(stream);
        Ok(answer)
    }
}

fn read_answer(stream: &mut dyn Stream) -> io::Result<(u16, Vec<u8>)> {
    let malformed = |_| io::Error::other("its answer is not HTTP");
    let mut inbox = Vec::new();
    let (status, mut reader) = loop {
        let mut headers = [httparse::EMPTY_HEADER; HEADERS_MAX];
        let mut head = httparse::Response::new(&mut headers);
        if let httparse::Status::Complete(length) = head.parse(&inbox).map_err(malformed)? {
            let found = (head.code.unwrap_or_default(), body_reader(head.headers));
            inbox.drain(..length);
            break found;
        }
        receive(stream, &mut inbox)?;
    };
    let mut body = Vec::new();
    while !reader.is_done() {
        let data = reader.data(&inbox);
        body.extend_from_slice(data);
        reader.advance(data.len());
        let used = match data.len() {
            0 if inbox.is_empty() => None,
            0 => {
                reader.skip_framing(&inbox).map_err(|_| io::Error::other("a chunk is malformed"))?
            }
            bytes => Some(bytes),
        };
        match used {
            Some(bytes) => drop(inbox.drain(..bytes)),
            None => receive(stream, &mut inbox)?,
        }
    }
    Ok((status, body))
}

fn body_reader(headers: &[httparse::Header<'_>]) -> BodyReader {
    let value =
        |name| headers.iter().find(|it| it.name.eq_ignore_ascii_case(name)).map(|it| it.value);
    let length = value("content-length").and_then(|it| std::str::from_utf8(it).ok()?.parse().ok());
    match value("transfer-encoding") {
        Some(_) => BodyReader::ChunkSize,
        None => BodyReader::Rest(length.unwrap_or(0)),
    }
}

fn receive(stream: &mut dyn Stream, inbox: &mut Vec<u8>) -> io::Result<()> {
    let mut piece = vec![0; READ_BYTES];
    match stream.read(&mut piece) {
        Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
        Ok(bytes) => inbox.extend_from_slice(&piece[..bytes]),
        Err(error) if error.kind() == ErrorKind::Interrupted => {}
        Err(error) => return Err(error),
    }
    Ok(())
}
