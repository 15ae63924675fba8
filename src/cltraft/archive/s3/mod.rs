//! An archive in S3 or a compatible store, configured as AWS's tools are.

mod connector;
mod credentials;
mod early_answers;
mod http;
mod no_proxy;
mod settings;
mod xml;

use super::format::ObjectName;
use super::target::{PutError, Target, VisitPage};
use credentials::{CredentialCache, Credentials};
use http::{CONCURRENCY, HttpAnswer, HttpClient, HttpRequest};
use md5::{Digest, Md5};
use raftkv_util::base64;
use rusty_s3::{Bucket, Method, UrlStyle, signing};
use settings::{Profile, amazon_endpoint, variable};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};
use url::{Host, Url};

/// How long a signature is valid. As for S3's signed headers, the clocks may differ by 15 minutes.
const SIGNED_FOR_SECONDS: u64 = 15 * 60;
const DEFAULT_REGION: &str = "us-east-1";
/// How often one request is signed again: for another region, another host or newer credentials.
const SIGNATURES_MAX: usize = 6;

const UNORDERED: &str = "does not list its objects in the order of their names, which an archive needs. \
    Use a bucket that does, or copy the objects into a directory";

pub(super) struct S3Target {
    name: String,
    /// Empty, or ending in a slash.
    prefix: String,
    /// `None`: Amazon's, for the region.
    endpoint: Option<String>,
    /// Whether the bucket's name is a part of the host's.
    has_own_host: bool,
    /// The headers with which a `PUT` asks for server-side encryption, sorted by name.
    encryption: Vec<(&'static str, String)>,
    /// An answer may correct it.
    region: Mutex<String>,
    /// A full page has shown that the store lists in the order of names. Until then each listing begins
    /// at the start, because `start-after` would hide objects of a store with another order.
    is_ordered: AtomicBool,
    credentials: CredentialCache,
    http: HttpClient,
}

struct S3Request<'a> {
    method: Method,
    /// Empty for the bucket itself.
    object: &'a str,
    /// Sorted by name, as are the headers.
    query: &'a [(&'a str, &'a str)],
    headers: &'a [(&'a str, &'a str)],
    body: &'a [u8],
}

impl<'a> S3Request<'a> {
    fn new(method: Method, object: &'a str) -> Self {
        S3Request { method, object, query: &[], headers: &[], body: &[] }
    }

    fn signed(&self, url: Url, credentials: &Credentials, region: &str) -> Url {
        let now = jiff::Timestamp::now();
        let Credentials { key, secret, token, .. } = credentials;
        let (query, headers) = (self.query.iter().copied(), self.headers.iter().copied());
        let (method, token, seconds) = (self.method, token.as_deref(), SIGNED_FOR_SECONDS);
        signing::sign(&now, method, url, key, secret, token, region, seconds, query, headers)
    }
}

/// The region that a refusal names. It becomes a part of a host's name.
fn region_in(answer: &HttpAnswer) -> Option<String> {
    let header = answer.header("x-amz-bucket-region").map(str::to_owned);
    let is_name =
        |it: &String| !it.is_empty() && it.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    header.or_else(|| xml::field(&answer.body, "Region")).filter(is_name)
}

/// Where an answer sends the request. That must not take it out of TLS.
fn redirection(answer: &HttpAnswer, from: &Url) -> Option<Url> {
    let location =
        answer.header("location").filter(|_| matches!(answer.status, 301 | 302 | 307 | 308));
    from.join(location?).ok().filter(|to| to.scheme() == "https" || to.scheme() == from.scheme())
}

fn has_own_host(profile: &Profile, bucket: &str) -> Result<bool, String> {
    match profile.setting(&["RAFTKV_S3_ADDRESSING_STYLE"], "s3.addressing_style").as_deref() {
        Some("virtual") => Ok(true),
        Some("path") => Ok(false),
        // AWS's certificates cover no bucket whose name has a dot.
        Some("auto") | None => Ok(profile.endpoint("s3").is_none() && !bucket.contains('.')),
        Some(other) => Err(format!("the addressing style is {other}, not virtual, path or auto")),
    }
}

fn encryption_headers() -> Vec<(&'static str, String)> {
    let key = variable(&["RAFTKV_S3_SSE_KMS_KEY_ID"]);
    let method = variable(&["RAFTKV_S3_SSE"]).or(key.as_ref().map(|_| "aws:kms".to_owned()));
    let method = method.map(|it| ("x-amz-server-side-encryption", it));
    let key = key.map(|it| ("x-amz-server-side-encryption-aws-kms-key-id", it));
    method.into_iter().chain(key).collect()
}

impl S3Target {
    pub fn open(url: &str) -> Result<Self, String> {
        let place = url.strip_prefix("s3://").unwrap_or(url);
        let (name, prefix) = place.split_once('/').unwrap_or((place, ""));
        if name.is_empty() {
            return Err(format!("{url} names no bucket"));
        }
        let profile = Profile::read()?;
        let region = profile.setting(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region");
        Ok(S3Target {
            name: name.to_owned(),
            prefix: prefix
                .split('/')
                .filter(|it| !it.is_empty())
                .flat_map(|it| [it, "/"])
                .collect(),
            is_ordered: AtomicBool::new(false),
            endpoint: profile.endpoint("s3"),
            has_own_host: has_own_host(&profile, name)?,
            encryption: encryption_headers(),
            region: Mutex::new(region.unwrap_or_else(|| DEFAULT_REGION.to_owned())),
            credentials: CredentialCache::default(),
            http: HttpClient::new(profile.setting(&["AWS_CA_BUNDLE"], "ca_bundle")),
        })
    }

    fn region(&self) -> MutexGuard<'_, String> {
        self.region.lock().expect("no holder panics")
    }

    fn url_of(&self, object: &str, region: &str) -> Result<Url, String> {
        let endpoint = self.endpoint.clone().unwrap_or_else(|| amazon_endpoint("s3", region));
        let bad = |why: &dyn std::fmt::Display| {
            format!("cannot use {endpoint}: {why}; AWS_ENDPOINT_URL needs http:// or https://")
        };
        let parsed: Url = endpoint.parse().map_err(|why| bad(&why))?;
        // No name can stand before an IP address.
        let has_own_host = self.has_own_host && matches!(parsed.host(), Some(Host::Domain(_)));
        let style = if has_own_host { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let bucket = Bucket::new(parsed, style, self.name.clone(), region.to_owned());
        Ok(bucket.map_err(|why| bad(&why))?.object_url(object))
    }

    /// Returns the first answer that no other signature would change.
    fn exchange(&self, request: &S3Request<'_>) -> Result<HttpAnswer, String> {
        let mut region = self.region().clone();
        let mut url = self.url_of(request.object, &region)?;
        let mut credentials = self.credentials.get(&self.http, &region, None)?;
        let mut is_renewed = false;
        for _ in 0..SIGNATURES_MAX {
            let signed = request.signed(url.clone(), &credentials, &region);
            let (method, headers, body) = (request.method.to_str(), request.headers, request.body);
            let answer =
                self.http.call(&HttpRequest { method, url: signed.as_str(), headers, body })?;
            if answer.is_success() {
                return Ok(answer);
            }
            let other_region = region_in(&answer).filter(|it| *it != region);
            if let Some(other) = &other_region {
                region.clone_from(other);
                self.region().clone_from(other);
            }
            if let Some(elsewhere) = redirection(&answer, &url) {
                url = elsewhere;
            } else if other_region.is_some() {
                url = self.url_of(request.object, &region)?;
            } else if matches!(answer.status, 400 | 401 | 403) && !is_renewed {
                let renewed = self.credentials.get(&self.http, &region, Some(&credentials))?;
                if renewed == credentials {
                    return Ok(answer);
                }
                credentials = renewed;
                is_renewed = true;
            } else {
                return Ok(answer);
            }
        }
        Err("the store redirects the request again and again".to_owned())
    }

    fn call(&self, request: &S3Request<'_>) -> Result<Vec<u8>, String> {
        let why = match self.exchange(request) {
            Ok(answer) if answer.is_success() => return Ok(answer.body),
            Ok(answer) if answer.status == 404 && request.method == Method::Delete => {
                return Ok(Vec::new());
            }
            Ok(answer) => answer.in_words(),
            Err(why) => why,
        };
        let object = if request.object.is_empty() { &self.prefix } else { request.object };
        Err(format!("{} s3://{}/{object}: {why}", request.method.to_str(), self.name))
    }
}

impl Target for S3Target {
    fn list(&self, after: &str, visit: VisitPage<'_>) -> Result<(), String> {
        let prefix = self.prefix.as_str();
        let (mut last_key, mut token) = (format!("{prefix}{after}"), None::<String>);
        let mut listed = String::new();
        loop {
            let skips = token.is_none() && last_key != prefix && self.is_ordered.load(Relaxed);
            let query = [
                ("continuation-token", token.as_deref().unwrap_or_default()),
                ("delimiter", "/"),
                ("list-type", "2"),
                ("prefix", prefix),
                ("start-after", if skips { &last_key } else { "" }),
            ];
            let query: Vec<_> = query.into_iter().filter(|(_, value)| !value.is_empty()).collect();
            let answer =
                self.call(&S3Request { query: &query, ..S3Request::new(Method::Get, "") })?;
            let unreadable = |why: &str| format!("the listing of the bucket cannot be read: {why}");
            let mut page = xml::page(&answer).map_err(|why| unreadable(&why))?;
            let names = page.objects.iter().filter_map(|it| it.name.strip_prefix(prefix));
            let mut own = names.filter(|name| ObjectName::parse(name).is_some());
            let earlier = token.is_some().then_some(listed.as_str());
            if !earlier.into_iter().chain(own.clone()).is_sorted() {
                return Err(format!("s3://{} {UNORDERED}", self.name));
            }
            if let Some(name) = own.next_back() {
                listed = name.to_owned();
            }
            self.is_ordered.fetch_or(page.is_truncated, Relaxed);
            // Some stores ignore where a listing should begin.
            page.objects.retain(|it| it.name > last_key && it.name.starts_with(prefix));
            match page.objects.iter().map(|it| &it.name).max() {
                Some(key) => last_key.clone_from(key),
                None if page.is_truncated && (page.token.is_none() || page.token == token) => {
                    return Err(unreadable("it does not advance"));
                }
                None => {}
            }
            for object in &mut page.objects {
                object.name.drain(..prefix.len());
            }
            if visit(page.objects).is_break() || !page.is_truncated {
                return Ok(());
            }
            token = page.token;
        }
    }

    fn get(&self, name: &str) -> Result<Vec<u8>, String> {
        self.call(&S3Request::new(Method::Get, &format!("{}{name}", self.prefix)))
    }

    /// A bucket with Object Lock takes no object without a checksum.
    fn put(&self, name: &str, body: &[u8]) -> Result<(), PutError> {
        let (object, checksum) =
            (format!("{}{name}", self.prefix), base64::encode(&Md5::digest(body)));
        let mut headers = vec![("content-md5", checksum.as_str())];
        headers.extend(self.encryption.iter().map(|(name, value)| (*name, value.as_str())));
        let request = S3Request { headers: &headers, body, ..S3Request::new(Method::Put, &object) };
        // A quota is never "full": in a bucket with versions, a removal would free nothing.
        self.call(&request).map(drop).map_err(PutError::Other)
    }

    fn remove(&self, name: &str) -> Result<(), String> {
        self.call(&S3Request::new(Method::Delete, &format!("{}{name}", self.prefix))).map(drop)
    }

    fn concurrency(&self) -> usize {
        CONCURRENCY
    }

    fn free_bytes(&self) -> Option<u64> {
        None
    }
}
