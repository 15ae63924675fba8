//! A blocking connection to Redis that pipelines commands, in RESP2.

use super::super::socket::{Stream, connect, connect_unix, in_words};
use crate::command_line::import::{Endpoint, RedisAddress, RedisSource};
use crate::login;
use raftkv_kv::DEFAULT_USER;
use raftkv_net::tls::{StoreTls, TlsCredentials};
use raftkv_util::resp::{put_array, put_bulk};
use std::io::{self, BufRead, BufReader, ErrorKind, Read, Write};
use std::str::FromStr;
use std::time::Duration;

const READ_BYTES: usize = 256 * 1024;
/// The longest line of a reply, in bytes, and how deep its arrays may nest.
const LINE_BYTES_MAX: u64 = 64 * 1024;
const DEPTH_MAX: usize = 8;

const OTHER_CERTIFICATES: &str = "--redis-cacert names another CA, and ?ssl_check_hostname=false in the \
    URL accepts another name";
pub(super) const UNEXPECTED: &str = "Redis has sent an unexpected reply";
pub(super) const NEEDS_PASSWORD: &str =
    "Redis needs a password: in the URL, --redis-password-file, or REDISCLI_AUTH";
const REFUSED_LOGIN: &str = "Redis has refused the login";
const UNUSABLE_FILE: &str = "for Redis,";

/// Whether an error is about the credentials, and so gives no reason to think that Redis is lost.
pub(super) fn is_access_error(why: &str) -> bool {
    let parts = [NEEDS_PASSWORD, REFUSED_LOGIN, UNUSABLE_FILE, OTHER_CERTIFICATES, "NOPERM"];
    parts.iter().any(|part| why.contains(part))
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Null,
    /// A string or a number.
    Bytes(Vec<u8>),
    Array(Vec<Reply>),
    /// Escaped, so that it can be printed.
    Error(String),
}

impl Reply {
    fn unexpected(&self) -> String {
        match self {
            Reply::Error(error) => format!("Redis says: {error}"),
            _ => UNEXPECTED.to_owned(),
        }
    }

    pub fn bytes(&self) -> Result<&[u8], String> {
        if let Reply::Bytes(bytes) = self { Ok(bytes) } else { Err(self.unexpected()) }
    }

    pub fn items(&self) -> Result<&[Reply], String> {
        if let Reply::Array(items) = self { Ok(items) } else { Err(self.unexpected()) }
    }

    pub fn tuple<const N: usize>(&self) -> Result<&[Reply; N], String> {
        self.items()?.try_into().map_err(|_| self.unexpected())
    }

    pub fn pairs(&self) -> Result<&[[Reply; 2]], String> {
        let (pairs, rest) = self.items()?.as_chunks();
        if rest.is_empty() { Ok(pairs) } else { Err(self.unexpected()) }
    }

    pub fn number<T: FromStr>(&self) -> Result<T, String> {
        let text = str::from_utf8(self.bytes()?).ok();
        text.and_then(|text| text.parse().ok()).ok_or_else(|| self.unexpected())
    }

    /// A value of a map. One that is missing counts as null.
    pub fn field(&self, name: &str) -> Result<&Reply, String> {
        let is_wanted = |[key, _]: &&[Reply; 2]| key.bytes() == Ok(name.as_bytes());
        Ok(self.pairs()?.iter().find(is_wanted).map_or(&Reply::Null, |[_, value]| value))
    }
}

/// One way to a server of the source.
pub(super) struct Route {
    pub address: RedisAddress,
    /// The name in the server's certificate, if that is not its host.
    pub certified_name: Option<String>,
}

impl Route {
    pub fn to(source: &RedisSource) -> Self {
        Route { address: source.endpoint.clone(), certified_name: None }
    }
}

pub(super) struct RedisConnection {
    stream: BufReader<Box<dyn Stream>>,
    /// Who it is, and its address.
    server: String,
    outbox: Vec<u8>,
}

impl RedisConnection {
    pub fn open(source: &RedisSource) -> Result<Self, String> {
        RedisConnection::open_by(source, &Route::to(source))
    }

    pub fn open_by(source: &RedisSource, route: &Route) -> Result<Self, String> {
        RedisConnection::open_within(source, route, None)
    }

    /// The `timeout` applies to each reply, from that of the login on.
    pub fn open_within(
        source: &RedisSource,
        route: &Route,
        timeout: Option<Duration>,
    ) -> Result<Self, String> {
        let of_redis = |why| format!("{UNUSABLE_FILE} {why}");
        let tls = source.tls.as_ref().map(|tls| tls.load(&[]));
        let tls = tls.transpose().map_err(of_redis)?;
        let user = source.user.as_ref().map(login).transpose().map_err(of_redis)?;
        let stream = match &route.address {
            RedisAddress::Tcp(endpoint) => {
                connect(endpoint, tls.as_ref(), route.certified_name.as_deref())
            }
            RedisAddress::Unix(path) => connect_unix(path),
        };
        let is_untrusted =
            stream.as_ref().is_err_and(|error| error.kind() == ErrorKind::InvalidData);
        let mut redis = RedisConnection::over(stream, format!("Redis at {}", route.address))
            .map_err(
                |why| if is_untrusted { format!("{why} ({OTHER_CERTIFICATES})") } else { why },
            )?;
        if let Some(timeout) = timeout {
            redis.set_read_timeout(timeout).map_err(|error| redis.failed(&error))?;
        }
        if let Some((name, password)) = user {
            let name = (name != DEFAULT_USER).then_some(name.as_bytes());
            let words = [Some(&b"AUTH"[..]), name, Some(password.as_bytes())];
            match redis.ask(&words.into_iter().flatten().collect::<Vec<_>>())? {
                Reply::Error(error) => return Err(auth_error_in_words(&error)),
                reply => _ = reply.bytes()?,
            }
        }
        Ok(redis)
    }

    pub fn to(
        who: &str,
        endpoint: &Endpoint,
        tls: Option<&TlsCredentials>,
    ) -> Result<Self, String> {
        let stream = connect(endpoint, tls.map(StoreTls::from).as_ref(), None);
        RedisConnection::over(stream, format!("{who} at {endpoint}"))
    }

    fn over(stream: io::Result<Box<dyn Stream>>, server: String) -> Result<Self, String> {
        let stream =
            stream.map_err(|error| format!("cannot reach {server}: {}", in_words(&error)))?;
        let stream = BufReader::with_capacity(READ_BYTES, stream);
        Ok(RedisConnection { stream, server, outbox: Vec::new() })
    }

    pub fn set_read_timeout(&mut self, timeout: Duration) -> io::Result<()> {
        self.stream.get_ref().limit_silence(timeout)
    }

    /// For what a master sends its replica, which is no reply.
    pub fn stream(&mut self) -> &mut dyn BufRead {
        &mut self.stream
    }

    /// The next line that is not empty.
    pub fn line(&mut self) -> Result<String, String> {
        let line = read_line(&mut self.stream).map_err(|error| self.failed(&error))?;
        Ok(String::from_utf8_lossy(line.trim_ascii_end()).into_owned())
    }

    fn failed(&self, error: &io::Error) -> String {
        format!("{}: {}", self.server, in_words(error))
    }

    /// Queues commands that are in RESP already.
    pub fn send_encoded(&mut self, commands: &[u8]) {
        self.outbox.extend_from_slice(commands);
    }

    /// Queues a command. The next [`RedisConnection::receive`] sends it.
    pub fn send(&mut self, words: &[&[u8]]) {
        put_array(&mut self.outbox, words.len());
        words.iter().for_each(|word| put_bulk(&mut self.outbox, word));
    }

    pub fn flush(&mut self) -> io::Result<()> {
        let (outbox, socket) = (std::mem::take(&mut self.outbox), self.stream.get_mut());
        socket.write_all(&outbox).and_then(|()| socket.flush())
    }

    pub fn receive(&mut self) -> Result<Reply, String> {
        let reply = self.flush().and_then(|()| read_reply(&mut self.stream, DEPTH_MAX));
        reply.map_err(|error| self.failed(&error))
    }

    pub fn ask(&mut self, words: &[&[u8]]) -> Result<Reply, String> {
        self.send(words);
        self.receive()
    }
}

/// An error may repeat the arguments of `AUTH`, whole or in part. So none of its text is passed on.
fn auth_error_in_words(error: &str) -> String {
    const KNOWN: [(&str, &str); 6] = [
        ("WRONGPASS", "WRONGPASS, the user or the password is wrong, or the user is disabled"),
        ("ERR unknown command", "it has no command AUTH"),
        ("ERR AUTH <password> called without", "its default user needs no password"),
        ("ERR wrong number of arguments", "it has no users, so leave out --redis-user"),
        ("ERR max number of clients", "it has too many clients"),
        ("DENIED", "it is in protected mode"),
    ];
    let known = KNOWN.iter().find(|(start, _)| error.starts_with(start));
    let why = known.map_or("its error is not shown, because it may repeat the password", |it| it.1);
    format!("{REFUSED_LOGIN}: {why}")
}

fn closed() -> io::Error {
    io::Error::new(ErrorKind::UnexpectedEof, "it has closed the connection")
}

/// A master sends bare newlines while it prepares a snapshot.
fn read_line(stream: &mut impl BufRead) -> io::Result<Vec<u8>> {
    loop {
        let mut line = Vec::new();
        match stream.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? {
            0 => return Err(closed()),
            _ if line == b"\n" => {}
            _ => return Ok(line),
        }
    }
}

/// Memory grows only with the bytes that arrive, whatever lengths they announce.
fn read_reply(stream: &mut impl BufRead, depth: usize) -> io::Result<Reply> {
    let not_resp = || io::Error::new(ErrorKind::InvalidData, "its answer is not RESP");
    let line = read_line(stream)?;
    let [kind, text @ .., b'\r', b'\n'] = &line[..] else { return Err(not_resp()) };
    let length =
        || str::from_utf8(text).ok().and_then(|it| it.parse::<u32>().ok()).ok_or_else(not_resp);
    Ok(match kind {
        b'+' | b':' => Reply::Bytes(text.to_vec()),
        b'-' => Reply::Error(String::from_utf8_lossy(text).replace(char::is_control, " ")),
        b'$' | b'*' if text == b"-1" => Reply::Null,
        b'$' => {
            let (length, mut bytes) = (length()? as usize, Vec::new());
            if stream.by_ref().take(length as u64 + 2).read_to_end(&mut bytes)? < length + 2 {
                return Err(closed());
            }
            bytes.truncate(length);
            Reply::Bytes(bytes)
        }
        b'*' if depth > 0 => {
            let items = (0..length()?).map(|_| read_reply(stream, depth - 1));
            Reply::Array(items.collect::<io::Result<_>>()?)
        }
        _ => return Err(not_resp()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_that_is_cut_short_or_not_resp_is_an_error() {
        let read = |mut bytes: &[u8]| read_reply(&mut bytes, DEPTH_MAX).ok();
        let whole = b"*3\r\n$2\r\n\r\n\r\n$-1\r\n:7\r\n";
        let items = vec![Reply::Bytes(b"\r\n".to_vec()), Reply::Null, Reply::Bytes(b"7".to_vec())];
        assert_eq!(read(whole), Some(Reply::Array(items)));
        assert!((0..whole.len()).all(|end| read(&whole[..end]).is_none()));
        for wrong in
            ["HTTP/1.1 400\r\n", "$4000000000\r\n", "*4000000000\r\n", &"*1\r\n".repeat(99)]
        {
            assert_eq!(read(wrong.as_bytes()), None, "{wrong}");
        }
    }

    #[test]
    fn no_error_to_a_login_repeats_the_password() {
        for start in ["ERR unknown command 'AUTH', with args beginning with:", "WRONGPASS", ""] {
            assert!(!auth_error_in_words(&format!("{start} 'hunter2'")).contains("hunter"));
        }
    }
}
