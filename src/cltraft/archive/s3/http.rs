//! Idempotent HTTP requests, through the proxy that the environment names, and repeated while the server
//! asks for that.

use super::connector::{self, TlsConnector};
use super::no_proxy;
use super::settings::variable;
use super::xml;
use std::io::Read;
use std::time::{Duration, Instant};
use ureq::http::{HeaderMap, Request, Uri};
use ureq::{Agent, Proxy};

/// Requests at the same time. A store's delay, not its throughput, limits the reading of a log.
pub(super) const CONCURRENCY: usize = 32;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// A slow link may take any time, as long as bytes move.
const SILENCE_MAX: Duration = Duration::from_secs(30);
/// Stores close idle connections, and fail now and then as a part of their normal work. A request is
/// given up once it has failed this often and for this long, which outlasts the restart of a gateway.
const FAILURES_MAX: u32 = 4;
const FAILING_MAX: Duration = Duration::from_secs(10);
/// The errors with status 400 or 409 that S3 and STS document as passing.
const PASSING_CODES: [&str; 5] = [
    "IDPCommunicationError",
    "OperationAborted",
    "RequestTimeout",
    "Throttling",
    "ThrottlingException",
];
/// A longer body waits for `100 Continue`, so that a refusal or a redirection costs no upload.
const UNANNOUNCED_BYTES_MAX: usize = 1 << 20;
/// How long a request is repeated while the store asks for fewer of them.
const THROTTLED_MAX: Duration = Duration::from_secs(60);
/// The pause before a repetition doubles between these two.
const PAUSE_MIN: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(5);

pub(super) struct HttpRequest<'a> {
    pub method: &'a str,
    pub url: &'a str,
    pub headers: &'a [(&'a str, &'a str)],
    pub body: &'a [u8],
}

pub(super) struct HttpAnswer {
    pub status: u16,
    headers: HeaderMap,
    pub body: Vec<u8>,
}

impl HttpAnswer {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    pub fn in_words(&self) -> String {
        let [code, message] = ["Code", "Message"].map(|name| xml::field(&self.body, name));
        format!(
            "status {} {}: {}",
            self.status,
            code.unwrap_or_default(),
            message.unwrap_or_default()
        )
    }

    fn is_failure(&self) -> bool {
        let is_passing = |code: String| PASSING_CODES.contains(&code.as_str());
        match self.status {
            400 | 409 => xml::field(&self.body, "Code").is_some_and(is_passing),
            status => matches!(status, 408 | 500 | 502 | 504),
        }
    }
}

pub(super) struct HttpClient {
    direct: Agent,
    /// For `http://` and for `https://`. A proxy of another kind is an error only where it is needed.
    proxied: [Option<Result<Agent, String>>; 2],
    /// The list in `NO_PROXY`.
    exceptions: String,
}

impl HttpClient {
    pub fn new(ca_file: Option<String>) -> Self {
        let tls = TlsConnector::new(ca_file);
        let agent = |proxy| {
            let config = Agent::config_builder()
                .proxy(proxy)
                .http_status_as_error(false)
                // A redirected request needs a new signature.
                .max_redirects(0)
                .user_agent(concat!("cltraft/", env!("CARGO_PKG_VERSION")))
                .max_idle_connections(CONCURRENCY)
                .max_idle_connections_per_host(CONCURRENCY)
                .timeout_connect(Some(CONNECT_TIMEOUT))
                .timeout_per_read(Some(SILENCE_MAX))
                .timeout_per_write(Some(SILENCE_MAX));
            connector::agent(config.build(), tls.clone())
        };
        let proxied = |names: [&str; 2]| {
            let url = variable(&[names[0], names[1], "all_proxy", "ALL_PROXY"])?;
            // The URL may have a password, so the message leaves it out.
            let proxy = Proxy::new(&url).ok().filter(|_| !url.starts_with("socks"));
            let bad = format!("{} or ALL_PROXY names no HTTP proxy", names[1]);
            Some(proxy.map(|it| agent(Some(it))).ok_or(bad))
        };
        let proxied =
            [proxied(["http_proxy", "HTTP_PROXY"]), proxied(["https_proxy", "HTTPS_PROXY"])];
        let exceptions = variable(&["no_proxy", "NO_PROXY"]).unwrap_or_default();
        HttpClient { direct: agent(None), proxied, exceptions }
    }

    pub fn call(&self, request: &HttpRequest<'_>) -> Result<HttpAnswer, String> {
        let uri = uri_of(request)?;
        let is_excepted = no_proxy::covers(&self.exceptions, &uri);
        let proxied = self.proxied[usize::from(uri.scheme_str() == Some("https"))].as_ref();
        match proxied.filter(|_| !is_excepted) {
            Some(Err(why)) => Err(why.clone()),
            Some(Ok(agent)) => {
                repeat(agent, &uri, request).map_err(|why| why + ", through a proxy")
            }
            None => repeat(&self.direct, &uri, request),
        }
    }

    pub fn call_without_proxy(&self, request: &HttpRequest<'_>) -> Result<HttpAnswer, String> {
        repeat(&self.direct, &uri_of(request)?, request)
    }
}

fn uri_of(request: &HttpRequest<'_>) -> Result<Uri, String> {
    request.url.parse().map_err(|why| format!("an address is no URL: {why}"))
}

fn repeat(agent: &Agent, uri: &Uri, request: &HttpRequest<'_>) -> Result<HttpAnswer, String> {
    let (begun, mut failures, mut pause) = (Instant::now(), 0, PAUSE_MIN);
    loop {
        let answer = exchange(agent, uri, request);
        let is_over = match &answer {
            Ok(HttpAnswer { status: 429 | 503, .. }) => begun.elapsed() >= THROTTLED_MAX,
            Ok(answer) if !answer.is_failure() => true,
            _ => {
                failures += 1;
                failures >= FAILURES_MAX && begun.elapsed() >= FAILING_MAX
            }
        };
        if is_over {
            // The rest of the URL has the signature.
            let server = uri.authority().map_or("", |it| it.as_str());
            return answer.map_err(|why| format!("{server}: {why}"));
        }
        let asked = answer.ok().and_then(|it| it.header("retry-after")?.parse().ok());
        let asked = Duration::from_secs(asked.unwrap_or(0)).min(THROTTLED_MAX);
        // Requests that were refused together must not return together.
        std::thread::sleep(asked + pause.mul_f64(0.5 + fastrand::f64() / 2.0));
        pause = (2 * pause).min(PAUSE_MAX);
    }
}

fn exchange(
    agent: &Agent,
    uri: &Uri,
    request: &HttpRequest<'_>,
) -> Result<HttpAnswer, ureq::Error> {
    let mut head = Request::builder().method(request.method).uri(uri);
    for (name, value) in request.headers {
        head = head.header(*name, *value);
    }
    if request.body.len() > UNANNOUNCED_BYTES_MAX {
        head = head.header("expect", "100-continue");
    }
    let response = match request.method {
        "PUT" | "POST" => agent.run(head.body(request.body)?)?,
        _ => agent.run(head.body(())?)?,
    };
    let ((head, reader), mut body) = (response.into_parts(), Vec::new());
    reader.into_reader().read_to_end(&mut body)?;
    Ok(HttpAnswer { status: head.status.as_u16(), headers: head.headers, body })
}
