//! From the fields of a request to its head (RFC 9113, sections 8.2 and 8.3).

use raftkv_util::codec::Malformed;

/// What a client asks for. Its fields have [`HEADERS_BYTES_MAX`](super::HEADERS_BYTES_MAX) together.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RequestHead {
    pub method: String,
    /// With the query. Not empty.
    pub path: String,
    /// The name and port that the client has asked for: `:authority`, or else `host`. Maybe empty.
    pub authority: String,
    /// Those that nodes read. Values have no control characters but tabs.
    headers: Vec<(&'static str, String)>,
}

/// The headers that nodes read.
const WANTED: [&str; 8] = [
    "authorization",
    "content-length",
    "content-type",
    "grpc-encoding",
    "grpc-timeout",
    "hasleader",
    "host",
    "token",
];

/// Headers of HTTP/1.1 that say something about a connection.
const ABOUT_CONNECTIONS: [&str; 5] =
    ["connection", "keep-alive", "proxy-connection", "transfer-encoding", "upgrade"];

impl RequestHead {
    /// The value of the first header with this name, in lower case. Only some are kept.
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| value.as_str())
    }
}

/// The fields of a request, as they come.
#[derive(Default)]
pub struct RequestFields {
    method: Option<String>,
    scheme: Option<String>,
    path: Option<String>,
    authority: Option<String>,
    headers: Vec<(&'static str, String)>,
    has_headers: bool,
    fault: Option<Malformed>,
    /// Trailers have none of those that begin with a colon.
    pub has_pseudo_headers: bool,
}

impl RequestFields {
    pub fn take(&mut self, name: &[u8], value: &[u8]) {
        self.has_pseudo_headers |= name.starts_with(b":");
        if let Err(fault) = self.try_take(name, value) {
            self.fault.get_or_insert(fault);
        }
    }

    fn try_take(&mut self, name: &[u8], value: &[u8]) -> Result<(), Malformed> {
        let (name, value) = (text(name)?, text(value)?);
        let place = match name {
            ":method" => &mut self.method,
            ":scheme" => &mut self.scheme,
            ":path" => &mut self.path,
            ":authority" => &mut self.authority,
            _ if is_header(name, value) => {
                self.has_headers = true;
                let wanted = WANTED.iter().find(|wanted| **wanted == name);
                self.headers.extend(wanted.map(|name| (*name, value.to_owned())));
                return Ok(());
            }
            _ => return Err(Malformed("header")),
        };
        match place.replace(value.to_owned()).is_some() || self.has_headers {
            true => Err(Malformed("pseudo-header")),
            false => Ok(()),
        }
    }

    /// All of them were there.
    pub fn head(self) -> Result<RequestHead, Malformed> {
        if let Some(fault) = self.fault {
            return Err(fault);
        }
        let (Some(method), Some(_), Some(path)) = (self.method, self.scheme, self.path) else {
            return Err(Malformed("request without method, scheme or path"));
        };
        if path.is_empty() {
            return Err(Malformed("path"));
        }
        let headers = self.headers;
        let mut head = RequestHead { method, path, authority: String::new(), headers };
        let host = || head.header("host").unwrap_or_default().to_owned();
        head.authority = self.authority.unwrap_or_else(host);
        Ok(head)
    }
}

fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    let text = str::from_utf8(bytes).map_err(|_| Malformed("header that is not UTF-8"))?;
    match text.bytes().any(|byte| byte.is_ascii_control() && byte != b'\t') {
        true => Err(Malformed("header with control characters")),
        false => Ok(text),
    }
}

fn is_header(name: &str, value: &str) -> bool {
    let is_lower = |byte: u8| byte.is_ascii_graphic() && byte != b':' && !byte.is_ascii_uppercase();
    !name.is_empty()
        && name.bytes().all(is_lower)
        && !ABOUT_CONNECTIONS.contains(&name)
        && (name != "te" || value == "trailers")
}
