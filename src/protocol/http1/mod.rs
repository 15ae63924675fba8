//! The part of HTTP/1.0 and 1.1 (RFC 9112) that a probe, a scraper or a browser needs: GET and HEAD.
//! POST is for clients of etcd. Anything else gets an error, and the connection is closed.
//!
//! `httparse` splits a head into its parts, once all of it is here, so slow bytes make no difference.
//! Whatever two readers could understand in different ways is refused: a body with two lengths, a header
//! that continues in the next line, a space before a colon, or two `Host` lines.

mod body;
pub mod exposition;
pub mod histogram;

pub use body::BodyReader;

use super::acl::{Credentials, PASSWORD_CHARS_MIN};
use raftkv_kv::DEFAULT_USER;
use raftkv_util::base64;
use std::borrow::Cow;
use std::fmt::Write;

/// The longest head of a request, from its first line to its empty one, in bytes.
pub const HEAD_BYTES_MAX: usize = 8 * 1024;

/// In upper case, as clients send them.
const METHODS: [&[u8]; 9] =
    [b"GET", b"HEAD", b"POST", b"PUT", b"DELETE", b"OPTIONS", b"PATCH", b"TRACE", b"CONNECT"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HttpStep {
    /// Call again once there are this many bytes in all; never more than twice [`HEAD_BYTES_MAX`].
    NeedMore { at_least: usize },
    /// Drop `consumed` bytes from the inbox, and answer.
    Request { request: HttpRequest, consumed: usize },
    /// Answer with this status, then close.
    Error(Status),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpRequest {
    pub path: String,
    /// What follows the question mark.
    pub query: String,
    /// The name and port that the client has asked for, as it wrote them. Every browser says them.
    pub host: Option<String>,
    /// The answer has no body.
    pub is_head: bool,
    /// `None`: it is no POST.
    pub body: Option<HttpBody>,
    pub connection: AfterAnswer,
    /// `Authorization`: a user and its password (`Basic`), or a password alone (`Bearer`).
    pub credentials: Option<Credentials>,
    /// `Authorization` without a scheme: a token, as etcd's clients send it.
    pub token: Option<String>,
}

/// A request with the headers that only calls of etcd's gateway use.
#[derive(Debug)]
pub struct RequestHead {
    pub request: HttpRequest,
    /// Its body comes in chunks, and has no length.
    pub is_chunked: bool,
    /// Its client can read an answer in chunks, which HTTP/1.0 does not have.
    pub reads_chunks: bool,
    pub grpc_timeout: Option<String>,
    /// `Grpc-Metadata-Hasleader`
    pub needs_leader: bool,
    /// The length of a body that nobody reads.
    skipped_bytes: usize,
}

/// The body that follows the head of a POST.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct HttpBody {
    /// Its length in bytes.
    pub bytes: usize,
    /// It is JSON, and no web page of another site has sent it. Such a page cannot say that it sends
    /// JSON without asking first. It can leave out the type, but every browser says where a POST
    /// comes from.
    pub is_json: bool,
    /// The client sends it only after `100 Continue` (RFC 9110, section 10.1.1).
    pub is_expected: bool,
}

/// What happens to the connection after the answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AfterAnswer {
    Close,
    /// The default of HTTP/1.1.
    Keep,
    /// HTTP/1.0 needs a header for this.
    KeepAlive,
}

impl AfterAnswer {
    /// The end of a head.
    fn last_lines(self) -> &'static str {
        match self {
            AfterAnswer::Close => "Connection: close\r\n\r\n",
            AfterAnswer::Keep => "\r\n",
            AfterAnswer::KeepAlive => "Connection: keep-alive\r\n\r\n",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    Ok,
    BadRequest,
    Unauthorized,
    Forbidden,
    NotFound,
    MethodNotAllowed,
    UriTooLong,
    ContentTooLarge,
    UnsupportedMediaType,
    /// The request is for a name that is not the server's (RFC 9110, section 15.5.20).
    Misdirected,
    HeadTooLarge,
    Unavailable,
    /// The request came without TLS.
    UpgradeRequired,
}

impl Status {
    fn line(self) -> &'static str {
        match self {
            Status::Ok => "200 OK",
            Status::BadRequest => "400 Bad Request",
            Status::Unauthorized => "401 Unauthorized",
            Status::Forbidden => "403 Forbidden",
            Status::NotFound => "404 Not Found",
            Status::MethodNotAllowed => "405 Method Not Allowed",
            Status::ContentTooLarge => "413 Content Too Large",
            Status::UriTooLong => "414 URI Too Long",
            Status::UnsupportedMediaType => {
                "415 Unsupported Media Type: add the header Content-Type: application/json"
            }
            Status::Misdirected => "421 Misdirected Request",
            Status::HeadTooLarge => "431 Request Header Fields Too Large",
            Status::Unavailable => "503 Service Unavailable",
            Status::UpgradeRequired => "426 Upgrade Required: this port speaks TLS (https)",
        }
    }
}

pub struct Response<'a> {
    pub status: Status,
    pub content_type: &'a str,
    /// What a browser may do with the page: `Content-Security-Policy`.
    pub policy: Option<&'a str>,
    pub body: &'a [u8],
}

pub const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

impl Response<'_> {
    /// The answer to a request. The answer to `HEAD` is the same without its body.
    pub fn encode(&self, is_head: bool, connection: AfterAnswer, out: &mut Vec<u8>) {
        let mut head = format!("HTTP/1.1 {}\r\n", self.status.line());
        let length = self.body.len();
        let _ = write!(head, "Content-Type: {}\r\nContent-Length: {length}\r\n", self.content_type);
        head.push_str("Cache-Control: no-store\r\nX-Content-Type-Options: nosniff\r\n");
        if let Some(policy) = self.policy {
            let _ = write!(
                head,
                "Content-Security-Policy: {policy}\r\nReferrer-Policy: no-referrer\r\n"
            );
        }
        head.push_str(match self.status {
            Status::MethodNotAllowed => "Allow: GET, HEAD\r\n",
            // A browser asks for a name and a password.
            Status::Unauthorized => {
                "WWW-Authenticate: Basic realm=\"raftkv\", charset=\"UTF-8\"\r\n\
                 WWW-Authenticate: Bearer\r\n"
            }
            _ => "",
        });
        head.push_str(connection.last_lines());
        out.extend_from_slice(head.as_bytes());
        if !is_head {
            out.extend_from_slice(self.body);
        }
    }
}

impl HttpRequest {
    /// A request that has come in another way than in HTTP/1.
    pub fn new(path: &str, host: &str, is_head: bool) -> Self {
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        HttpRequest {
            path: path.to_owned(),
            query: query.to_owned(),
            host: Some(host.to_owned()).filter(|host| !host.is_empty()),
            is_head,
            body: None,
            connection: AfterAnswer::Keep,
            credentials: None,
            token: None,
        }
    }

    /// Probes have no password, and may use any name for the node. They learn little.
    pub fn is_probe(&self) -> bool {
        matches!(self.path.as_str(), "/livez" | "/readyz" | "/leader" | "/health" | "/version")
    }
}

/// The answer to a call of etcd's JSON gateway. `length`: of its body in bytes; `None`: it comes in
/// chunks.
pub fn put_json_head(
    status: u16,
    length: Option<usize>,
    connection: AfterAnswer,
    out: &mut Vec<u8>,
) {
    let length = match length {
        Some(length) => format!("Content-Length: {length}"),
        None => "Transfer-Encoding: chunked".to_owned(),
    };
    let head = format!(
        "HTTP/1.1 {status} \r\nContent-Type: application/json\r\n{length}\r\n\
         X-Content-Type-Options: nosniff\r\n{}",
        connection.last_lines()
    );
    out.extend_from_slice(head.as_bytes());
}

/// A part of a body (section 7.1). An empty one is its end.
pub fn put_chunk(bytes: &[u8], out: &mut Vec<u8>) {
    out.extend_from_slice(format!("{:x}\r\n", bytes.len()).as_bytes());
    out.extend_from_slice(bytes);
    out.extend_from_slice(b"\r\n");
}

/// Tells a client to send the body of its request.
pub const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";

/// Status, headers and body of a response that this node has written, for HTTP/2. Lines about the
/// connection have no meaning there (RFC 9113, section 8.2.2), and names are in lower case.
pub fn parts_of_response(response: &[u8]) -> (u16, Vec<(String, String)>, &[u8]) {
    let end = head_end(response).unwrap_or(response.len());
    let mut fields = room_for_fields(&response[..end]);
    let mut head = httparse::Response::new(&mut fields);
    if !head.parse(&response[..end]).is_ok_and(|parsed| parsed.is_complete()) {
        return (500, Vec::new(), &response[end..]);
    }
    let fields = head.headers.iter().map(|field| {
        (field.name.to_ascii_lowercase(), String::from_utf8_lossy(field.value).into_owned())
    });
    let fields = fields.filter(|(name, _)| name != "connection").collect();
    (head.code.unwrap_or(500), fields, &response[end..])
}

/// One place for each line of a head.
fn room_for_fields<'a>(head: &[u8]) -> Vec<httparse::Header<'a>> {
    vec![httparse::EMPTY_HEADER; head.iter().filter(|byte| **byte == b'\n').count()]
}

/// An answer that consists of its status.
fn put_status(status: Status, is_head: bool, connection: AfterAnswer, out: &mut Vec<u8>) {
    let body = format!("{}\n", status.line());
    let response =
        Response { status, content_type: PLAIN_TEXT, policy: None, body: body.as_bytes() };
    response.encode(is_head, connection, out);
}

/// The last answer on a connection. What follows cannot be read.
pub fn put_error(status: Status, out: &mut Vec<u8>) {
    put_status(status, false, AfterAnswer::Close, out);
}

/// Refuses this request. The next one can still be read.
pub fn put_refusal(status: Status, request: &HttpRequest, out: &mut Vec<u8>) {
    put_status(status, request.is_head, request.connection, out);
}

/// Whether the first line of a connection is an HTTP request. `None`: more bytes must decide.
///
/// `GET key` is a text command, so the end of the line counts. A page of another site may send any
/// method (DNS rebinding), and `SET /key HTTP/1.1` must not store anything. A line that is longer than
/// `line_bytes_max` is no request.
pub fn is_request(first_bytes: &[u8], line_bytes_max: usize) -> Option<bool> {
    let window = &first_bytes[..first_bytes.len().min(line_bytes_max + 1)];
    let Some(end) = window.iter().position(|byte| *byte == b'\n') else {
        return (window.len() > line_bytes_max).then_some(false);
    };
    let line = trim_line(&window[..end]);
    let method = line.split(|byte| *byte == b' ').next().unwrap_or_default();
    let is_request = match line.iter().filter(|byte| **byte == b' ').count() {
        // A key may be named like a version.
        0 | 1 => false,
        2 => is_token(method),
        // A target with a space gets an error.
        _ => METHODS.contains(&method),
    };
    Some(is_request && version(line).is_some())
}

/// The line without its end, which may be a line feed alone (section 2.2).
fn trim_line(line: &[u8]) -> &[u8] {
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// The digit after ` HTTP/1.` at the end of a request line.
fn version(line: &[u8]) -> Option<u8> {
    let (before, digit) = line.split_at_checked(line.len().checked_sub(1)?)?;
    (before.ends_with(b" HTTP/1.") && digit[0].is_ascii_digit()).then(|| digit[0] - b'0')
}

/// Looks for one request at the front of `inbox`. Its body must have a length.
pub fn next_request(inbox: &[u8]) -> HttpStep {
    let (head, head_bytes) = match next_head(inbox) {
        Ok(Some(found)) => found,
        Ok(None) => return HttpStep::NeedMore { at_least: inbox.len() + 1 },
        Err(status) => return HttpStep::Error(status),
    };
    // Some clients send a body with GET. It means nothing (RFC 9110, section 9.3.1).
    match head.skipped_bytes {
        _ if head.is_chunked => HttpStep::Error(Status::BadRequest),
        body if body > HEAD_BYTES_MAX => HttpStep::Error(Status::ContentTooLarge),
        body if inbox.len() < head_bytes + body => {
            HttpStep::NeedMore { at_least: head_bytes + body }
        }
        body => HttpStep::Request { request: head.request, consumed: head_bytes + body },
    }
}

/// The head at the front of `inbox`, and its length. `None`: more bytes have to come.
pub fn next_head(inbox: &[u8]) -> Result<Option<(RequestHead, usize)>, Status> {
    let window = &inbox[..inbox.len().min(HEAD_BYTES_MAX)];
    let Some(end) = head_end(window) else {
        let line = window.trim_ascii_start();
        return match window.len() == HEAD_BYTES_MAX {
            false => Ok(None),
            true if line.is_empty() || line.contains(&b'\n') => Err(Status::HeadTooLarge),
            true => Err(Status::UriTooLong),
        };
    };
    Ok(Some((parse_head(&window[..end])?, end)))
}

/// The end of the head, after its empty line. Skips empty lines before the request (section 2.2).
fn head_end(bytes: &[u8]) -> Option<usize> {
    let (mut at, mut has_begun) = (0, false);
    while let Some(length) = bytes[at..].iter().position(|byte| *byte == b'\n') {
        let is_empty = trim_line(&bytes[at..at + length]).is_empty();
        at += length + 1;
        if is_empty && has_begun {
            return Some(at);
        }
        has_begun |= !is_empty;
    }
    None
}

/// `httparse` knows only 1.0 and 1.1. A later minor version counts as 1.1 (RFC 9110, section 2.5).
fn with_known_version(head: &[u8]) -> Cow<'_, [u8]> {
    let start = head.len() - head.trim_ascii_start().len();
    let line = trim_line(head[start..].split(|byte| *byte == b'\n').next().unwrap_or_default());
    let mut head = Cow::Borrowed(head);
    if version(line) > Some(1) {
        head.to_mut()[start + line.len() - 1] = b'1';
    }
    head
}

fn parse_head(head: &[u8]) -> Result<RequestHead, Status> {
    let head = with_known_version(head);
    let mut fields = room_for_fields(&head);
    let mut parsed = httparse::Request::new(&mut fields);
    let (Ok(httparse::Status::Complete(_)), Some(method), Some(target), Some(minor)) =
        (parsed.parse(&head), parsed.method, parsed.path, parsed.version)
    else {
        return Err(Status::BadRequest);
    };
    if !matches!(method, "GET" | "HEAD" | "POST") {
        return Err(Status::MethodNotAllowed);
    }
    let target = path_and_query(target).ok_or(Status::BadRequest)?;
    let fields = parsed.headers.iter().try_fold(HttpFields::default(), HttpFields::add)?;
    // Section 6.1: HTTP/1.0 has no chunks.
    if fields.is_chunked && (minor == 0 || fields.lengths > 0) {
        return Err(Status::BadRequest);
    }
    // Section 3.2: HTTP/1.1 needs exactly one, and no version allows two.
    if fields.hosts > 1 || (fields.hosts == 0 && minor > 0) {
        return Err(Status::BadRequest);
    }
    let connection = match minor {
        _ if fields.close => AfterAnswer::Close,
        0 if fields.keep_alive => AfterAnswer::KeepAlive,
        0 => AfterAnswer::Close,
        _ => AfterAnswer::Keep,
    };
    let HttpFields { host, mut body, credentials, token, is_chunked, grpc_timeout, .. } = fields;
    body.is_json = fields.is_json.unwrap_or(!fields.has_origin);
    let is_post = method == "POST";
    let request = HttpRequest::new(&target, &host.unwrap_or_default(), method == "HEAD");
    let request =
        HttpRequest { body: is_post.then_some(body), connection, credentials, token, ..request };
    let (needs_leader, skipped_bytes) = (fields.needs_leader, if is_post { 0 } else { body.bytes });
    let reads_chunks = minor > 0;
    Ok(RequestHead { request, is_chunked, reads_chunks, grpc_timeout, needs_leader, skipped_bytes })
}

/// What remains of `/path?query`, or of `http://host/path?query` (section 3.2.2), without the host.
fn path_and_query(target: &str) -> Option<String> {
    if !target.bytes().all(|byte| byte.is_ascii_graphic()) {
        return None;
    }
    let whole = match target.strip_prefix("http://") {
        Some(after) => after.find(['/', '?']).map_or("/", |at| &after[at..]),
        None if target.starts_with('/') => target,
        None => return None,
    };
    Some(if whole.starts_with('/') { whole.to_owned() } else { format!("/{whole}") })
}

/// The headers that matter here.
#[derive(Debug, Default)]
struct HttpFields {
    hosts: usize,
    host: Option<String>,
    close: bool,
    keep_alive: bool,
    body: HttpBody,
    lengths: usize,
    is_chunked: bool,
    grpc_timeout: Option<String>,
    needs_leader: bool,
    /// `None`: the client does not name a type.
    is_json: Option<bool>,
    has_origin: bool,
    credentials: Option<Credentials>,
    token: Option<String>,
}

impl HttpFields {
    fn add(mut self, field: &httparse::Header<'_>) -> Result<Self, Status> {
        let value = field.value;
        match field.name.to_ascii_lowercase().as_bytes() {
            b"host" => {
                self.hosts += 1;
                self.host = Some(String::from_utf8_lossy(value).into_owned());
            }
            b"connection" => {
                let says = |option: &[u8]| {
                    let mut options = value.split(|byte| *byte == b',');
                    options.any(|one| one.trim_ascii().eq_ignore_ascii_case(option))
                };
                self.close |= says(b"close");
                self.keep_alive |= says(b"keep-alive");
            }
            b"authorization" if value.contains(&b' ') => self.credentials = authorization(value),
            b"authorization" => self.token = String::from_utf8(value.to_vec()).ok(),
            b"transfer-encoding" if self.is_chunked || !value.eq_ignore_ascii_case(b"chunked") => {
                return Err(Status::BadRequest);
            }
            b"transfer-encoding" => self.is_chunked = true,
            b"grpc-timeout" => self.grpc_timeout = Some(String::from_utf8_lossy(value).into()),
            b"grpc-metadata-hasleader" => self.needs_leader = value == b"true",
            b"content-length" => {
                let digits = std::str::from_utf8(value).ok().filter(|_| self.lengths == 0);
                let digits = digits.filter(|text| text.bytes().all(|byte| byte.is_ascii_digit()));
                let length = digits.and_then(|text| text.parse().ok());
                self.body.bytes = length.ok_or(Status::BadRequest)?;
                self.lengths += 1;
            }
            b"content-type" => {
                let kind = value.split(|byte| *byte == b';').next().unwrap_or_default();
                self.is_json = Some(kind.trim_ascii().eq_ignore_ascii_case(b"application/json"));
            }
            b"origin" => self.has_origin = true,
            b"expect" => self.body.is_expected = value.eq_ignore_ascii_case(b"100-continue"),
            _ => {}
        }
        Ok(self)
    }
}

/// The value of `Authorization`. `None`: a scheme that is unknown here, or no base64.
pub fn authorization(value: &[u8]) -> Option<Credentials> {
    let space = value.iter().position(|byte| *byte == b' ')?;
    let (scheme, rest) = (&value[..space], value[space..].trim_ascii());
    if scheme.eq_ignore_ascii_case(b"bearer") {
        // Otherwise each guess of a short password would be tried for all users at once.
        let name = (rest.len() < PASSWORD_CHARS_MIN).then_some(DEFAULT_USER.as_bytes());
        return Some(Credentials::new(name, rest));
    }
    let pair = base64::decode(rest).filter(|_| scheme.eq_ignore_ascii_case(b"basic"))?;
    let colon = pair.iter().position(|byte| *byte == b':')?;
    Some(Credentials::new(Some(&pair[..colon]), &pair[colon + 1..]))
}

/// A method (RFC 9110, section 5.6.2).
fn is_token(bytes: &[u8]) -> bool {
    let is_of_token = |byte: &u8| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(byte);
    !bytes.is_empty() && bytes.iter().all(is_of_token)
}
