//! A small S3 on loopback. It checks no signature; `tests/interop/s3.rs` has a store that does.

use crate::support::processes::archiver::Archive;
use raftkv_net::tls::{TlsCredentials, TlsStream};
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::Bound;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

const PAGE_KEYS: usize = 1000;

#[derive(Debug)]
pub struct Request {
    pub method: String,
    /// As in the request's first line.
    pub target: String,
    /// What follows the bucket `backups`, or its host `backups.store.test`.
    pub key: String,
    /// The query, and the headers with names in lower case.
    fields: BTreeMap<String, String>,
    pub body: Vec<u8>,
}

impl Request {
    pub fn field(&self, name: &str) -> &str {
        self.fields.get(name).map_or("", String::as_str)
    }

    fn read_head(stream: &mut impl BufRead) -> Option<Request> {
        let lines = stream.lines().map_while(Result::ok);
        let lines: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let mut words = lines.first()?.split(' ').map(str::to_owned);
        let (method, target) = (words.next()?, words.next()?);
        let (path, query) = target.split_once('?').unwrap_or((&target, ""));
        let key = path.split_once("/backups/").or(path.split_once("//backups.store.test/"));
        let key = key.unwrap_or_default().1.to_owned();
        let headers = lines.iter().filter_map(|line| line.split_once(": "));
        let headers = headers.map(|(name, value)| (name.to_lowercase(), value.to_owned()));
        let fields: BTreeMap<_, _> =
            url::form_urlencoded::parse(query.as_bytes()).into_owned().chain(headers).collect();
        Some(Request { method, target, key, fields, body: Vec::new() })
    }
}

pub struct Answer {
    pub status: u16,
    /// Each ends in a line break.
    pub headers: String,
    pub body: Vec<u8>,
}

impl Answer {
    pub fn of(body: impl Into<Vec<u8>>) -> Self {
        Answer { status: 200, headers: String::new(), body: body.into() }
    }

    pub fn error(status: u16, code: &str) -> Self {
        Answer { status, ..Answer::of(format!("<Error><Code>{code}</Code></Error>")) }
    }

    fn bytes(&self) -> Vec<u8> {
        let Answer { status, headers, body } = self;
        let head =
            format!("HTTP/1.1 {status} -\r\n{headers}Content-Length: {}\r\n\r\n", body.len());
        [head.as_bytes(), body].concat()
    }

    pub fn with(self, name: &str, value: &str) -> Self {
        Answer { headers: format!("{}{name}: {value}\r\n", self.headers), ..self }
    }
}

/// It sees each request first, and may answer in place of the bucket.
type Rule = Box<dyn Fn(&Request) -> Option<Answer> + Send + Sync>;

pub struct Bucket {
    pub url: String,
    pub objects: Mutex<BTreeMap<String, Vec<u8>>>,
    /// A longer body is refused unread, and its connection is closed.
    pub body_bytes_max: AtomicUsize,
    rule: Rule,
    /// With these, it is also a proxy whose tunnels end at itself.
    tls: Option<Arc<TlsCredentials>>,
}

impl Bucket {
    pub fn start(
        tls: Option<Arc<TlsCredentials>>,
        rule: impl Fn(&Request) -> Option<Answer> + Send + Sync + 'static,
    ) -> Arc<Bucket> {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let (objects, body_bytes_max) = (Mutex::default(), usize::MAX.into());
        let bucket = Arc::new(Bucket { url, objects, body_bytes_max, rule: Box::new(rule), tls });
        let served = Arc::downgrade(&bucket);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let Some(bucket) = served.upgrade() else { break };
                std::thread::spawn(move || bucket.accept(stream));
            }
        });
        bucket
    }

    /// It names every endpoint, so that no request can go to Amazon. It has no credentials.
    pub fn archive(&self, variables: &[(&'static str, &str)]) -> Archive {
        let endpoints = ["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_STS"].map(|it| (it, &self.url[..]));
        let variables = endpoints.iter().chain(variables).map(|it| (it.0, it.1.to_owned()));
        Archive { place: "s3://backups/raftkv".to_owned(), variables: variables.collect() }
    }

    fn accept(&self, mut stream: TcpStream) -> io::Result<()> {
        stream.set_nodelay(true)?;
        let Some(tls) = &self.tls else { return self.serve(stream) };
        let request = Request::read_head(&mut BufReader::new(&stream));
        assert_eq!(request.map(|it| it.method).as_deref(), Some("CONNECT"));
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        let mut stream = TlsStream::accept(stream, tls);
        stream.shake_hands()?;
        self.serve(stream)
    }

    fn serve(&self, stream: impl Read + Write) -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        while let Some(mut request) = Request::read_head(&mut stream) {
            if request.field("expect") == "100-continue" {
                stream.get_mut().write_all(b"HTTP/1.1 100 Continue\r\n\r\n")?;
            }
            let length = request.field("content-length").parse().unwrap_or(0);
            if length > self.body_bytes_max.load(SeqCst) {
                return stream.get_mut().write_all(&Answer::error(400, "EntityTooLarge").bytes());
            }
            request.body.resize(length, 0);
            stream.read_exact(&mut request.body)?;
            let answer = (self.rule)(&request).unwrap_or_else(|| self.answer(request));
            stream.get_mut().write_all(&answer.bytes())?;
        }
        Ok(())
    }

    fn answer(&self, request: Request) -> Answer {
        let mut objects = self.objects.lock().unwrap();
        match &request.method[..] {
            "PUT" => drop(objects.insert(request.key, request.body)),
            "DELETE" => drop(objects.remove(&request.key)),
            _ if request.key.is_empty() => return Answer::of(listing(&objects, &request)),
            _ => {
                let object = objects.get(&request.key).cloned();
                return object.map_or_else(|| Answer::error(404, "NoSuchKey"), Answer::of);
            }
        }
        Answer::of("")
    }
}

/// In the namespace of Google Cloud Storage.
fn listing(objects: &BTreeMap<String, Vec<u8>>, request: &Request) -> String {
    let after = request.field("start-after").max(request.field("continuation-token"));
    let later = objects.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
    let mut later = later.filter(|(key, _)| key.starts_with(request.field("prefix")));
    let page: Vec<_> = later.by_ref().take(PAGE_KEYS).collect();
    let mut text = "<ListBucketResult xmlns='http://doc.s3.amazonaws.com/2006-03-01'>".to_owned();
    for (key, object) in &page {
        text += &format!("<Contents><Key>{key}</Key><Size>{}</Size></Contents>", object.len());
    }
    if later.next().is_some() {
        let token = page[PAGE_KEYS - 1].0;
        text += &format!("<NextContinuationToken>{token}</NextContinuationToken>");
        text += "<IsTruncated>true</IsTruncated>";
    }
    text + "</ListBucketResult>"
}
