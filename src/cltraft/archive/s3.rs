//! An archive in S3 or a compatible store, configured by the variables of AWS's tools.

use super::http::HttpClient;
use super::target::Target;
use crate::cltraft::command_line::import::Endpoint;
use rusty_s3::actions::ListObjectsV2;
use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use std::time::Duration;

/// How long a signature is valid. As for S3's signed headers, the clocks may differ by 15 minutes.
const SIGNED_FOR: Duration = Duration::from_secs(15 * 60);
const DEFAULT_REGION: &str = "us-east-1";

pub(super) struct S3Target {
    bucket: Bucket,
    credentials: Credentials,
    /// Empty, or ending in a slash.
    prefix: String,
    http: HttpClient,
}

/// A Secret that was made with `echo` ends in a line break.
fn variable(names: &[&str]) -> Option<String> {
    let values = names.iter().filter_map(|name| std::env::var(name).ok());
    values.map(|value| value.trim().to_owned()).find(|value| !value.is_empty())
}

impl S3Target {
    pub fn open(url: &str) -> Result<Self, String> {
        let place = url.strip_prefix("s3://").unwrap_or(url);
        let (name, prefix) = place.split_once('/').unwrap_or((place, ""));
        if name.is_empty() {
            return Err(format!("{url} names no bucket"));
        }
        let prefix =
            prefix.split('/').filter(|it| !it.is_empty()).flat_map(|it| [it, "/"]).collect();
        let keys = variable(&["AWS_ACCESS_KEY_ID"]).zip(variable(&["AWS_SECRET_ACCESS_KEY"]));
        let (key, secret) = keys.ok_or("S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY")?;
        let credentials = match variable(&["AWS_SESSION_TOKEN"]) {
            Some(token) => Credentials::new_with_token(key, secret, token),
            None => Credentials::new(key, secret),
        };
        let region = variable(&["AWS_REGION", "AWS_DEFAULT_REGION"]);
        let region = region.unwrap_or_else(|| DEFAULT_REGION.to_owned());
        let given = variable(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"]);
        // AWS's certificates cover no bucket whose name has a dot.
        let has_own_host = given.is_none() && !name.contains('.');
        let style = if has_own_host { UrlStyle::VirtualHost } else { UrlStyle::Path };
        let endpoint = given.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
        let bad = |why: &dyn std::fmt::Display| {
            format!(
                "cannot use {url} at {endpoint}: {why}; AWS_ENDPOINT_URL needs http:// or https://"
            )
        };
        let parsed = endpoint.parse().map_err(|why| bad(&why))?;
        let bucket =
            Bucket::new(parsed, style, name.to_owned(), region).map_err(|why| bad(&why))?;
        let base = bucket.base_url();
        let http = HttpClient::new(
            Endpoint {
                host: base.host_str().unwrap_or_default().trim_matches(['[', ']']).to_owned(),
                port: base.port_or_known_default().unwrap_or_default(),
                has_tls: base.scheme() == "https",
            },
            variable(&["AWS_CA_BUNDLE"]).as_deref(),
        )?;
        Ok(S3Target { bucket, credentials, prefix, http })
    }

    /// `object` is only for the message, which must not have the signature.
    fn call(
        &mut self,
        method: &str,
        url: &str,
        object: &str,
        body: &[u8],
    ) -> Result<Vec<u8>, String> {
        let why = match self.http.call(method, url, body) {
            Ok((200..300, answer)) => return Ok(answer),
            Ok((404, _)) if method == "DELETE" => return Ok(Vec::new()),
            Ok((status, answer)) => {
                let answer = String::from_utf8_lossy(&answer);
                let [code, message] = ["<Code>", "<Message>"].map(|tag| {
                    answer.split_once(tag).and_then(|it| it.1.split('<').next()).unwrap_or_default()
                });
                format!("status {status} {code}: {message}")
            }
            Err(why) => why,
        };
        Err(format!("{method} s3://{}/{object}: {why}", self.bucket.name()))
    }
}

impl Target for S3Target {
    fn list(&mut self) -> Result<Vec<String>, String> {
        let (prefix, mut names, mut token) = (self.prefix.clone(), Vec::new(), None::<String>);
        loop {
            let mut action = self.bucket.list_objects_v2(Some(&self.credentials));
            action.with_prefix(prefix.as_str());
            action.with_delimiter("/");
            if let Some(token) = token {
                action.with_continuation_token(token);
            }
            let url = action.sign(SIGNED_FOR);
            let answer = self.call("GET", url.as_str(), &prefix, &[])?;
            let page = ListObjectsV2::parse_response(&String::from_utf8_lossy(&answer))
                .map_err(|why| format!("the listing of the bucket cannot be read: {why}"))?;
            let keys = page.contents.iter().filter_map(|it| it.key.strip_prefix(&prefix));
            names.extend(keys.map(str::to_owned));
            token = page.next_continuation_token;
            if token.is_none() {
                return Ok(names);
            }
        }
    }

    fn get(&mut self, name: &str) -> Result<Vec<u8>, String> {
        let object = format!("{}{name}", self.prefix);
        let url = self.bucket.get_object(Some(&self.credentials), &object).sign(SIGNED_FOR);
        self.call("GET", url.as_str(), &object, &[])
    }

    fn put(&mut self, name: &str, bytes: &[u8]) -> Result<(), String> {
        let object = format!("{}{name}", self.prefix);
        let url = self.bucket.put_object(Some(&self.credentials), &object).sign(SIGNED_FOR);
        self.call("PUT", url.as_str(), &object, bytes).map(drop)
    }

    fn remove(&mut self, name: &str) -> Result<(), String> {
        let object = format!("{}{name}", self.prefix);
        let url = self.bucket.delete_object(Some(&self.credentials), &object).sign(SIGNED_FOR);
        self.call("DELETE", url.as_str(), &object, &[]).map(drop)
    }
}
