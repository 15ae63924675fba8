//! Finds credentials where AWS's tools do, and finds new ones before they end.

use super::http::{HttpAnswer, HttpClient, HttpRequest};
use super::settings::{Profile, amazon_endpoint, variable};
use super::xml;
use jiff::Timestamp;
use raftkv_host::watched_files::read_file;
use raftkv_util::json::Json;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};
use url::form_urlencoded;

/// Credentials without an end are looked up again after this time, because their file may have changed.
const LOOKUP_INTERVAL: Duration = Duration::from_secs(60);
const NEEDS_LOGIN: &str = "the profile needs a login that only the program aws can do: use a profile \
    with credential_process = aws configure export-credentials --profile NAME";

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Credentials {
    pub key: String,
    pub secret: String,
    pub token: Option<String>,
    expires: Option<Timestamp>,
}

impl Credentials {
    /// `field` has the names of STS, of a container's agent and of a `credential_process`.
    fn of(field: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let keys = field("AccessKeyId").zip(field("SecretAccessKey"));
        let (key, secret) = keys.ok_or("its answer has no credentials")?;
        let token = field("SessionToken").or_else(|| field("Token"));
        Ok(Credentials {
            key,
            secret,
            token,
            expires: field("Expiration").and_then(|it| it.parse().ok()),
        })
    }

    fn of_json(text: &[u8]) -> Result<Self, String> {
        let text = String::from_utf8_lossy(text);
        Credentials::of(|name| Some(Json::new(&text).get(name)?.string().ok()?.into_owned()))
    }

    /// `setting` has the lower-case names of the files.
    fn of_keys(setting: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let (key, secret) = setting("aws_access_key_id").zip(setting("aws_secret_access_key"))?;
        Some(Credentials { key, secret, token: setting("aws_session_token"), expires: None })
    }

    fn time_left(&self) -> Option<Duration> {
        self.expires.map(|end| end.duration_since(Timestamp::now()).try_into().unwrap_or_default())
    }
}

/// The present credentials, and when to look for others.
#[derive(Default)]
pub(super) struct CredentialCache(Mutex<Option<(Credentials, Instant)>>);

impl CredentialCache {
    /// `refused` are credentials that the store has not accepted, so that it is worth looking again.
    pub fn get(
        &self,
        http: &HttpClient,
        region: &str,
        refused: Option<&Credentials>,
    ) -> Result<Credentials, String> {
        let mut cached = self.0.lock().expect("no holder panics");
        let usable = cached.clone().filter(|(it, _)| Some(it) != refused);
        if let Some((credentials, _)) = usable.as_ref().filter(|(_, due)| Instant::now() < *due) {
            return Ok(credentials.clone());
        }
        // Their source may be away for a while, but the old ones still have half of their time.
        let old = usable.map(|(it, _)| it).filter(|it| it.time_left() != Some(Duration::ZERO));
        let credentials = look_up(http, region).or_else(|why| old.ok_or(why))?;
        let lasts = credentials.time_left().map_or(LOOKUP_INTERVAL, |left| left / 2);
        *cached = Some((credentials.clone(), Instant::now() + lasts));
        Ok(credentials)
    }
}

fn look_up(http: &HttpClient, region: &str) -> Result<Credentials, String> {
    if let Some(keys) = Credentials::of_keys(|name| variable(&[&name.to_uppercase()])) {
        return Ok(keys);
    }
    let profile = Profile::read()?;
    let role = profile.setting(&["AWS_ROLE_ARN"], "role_arn");
    let token_file = profile.setting(&["AWS_WEB_IDENTITY_TOKEN_FILE"], "web_identity_token_file");
    if let Some((role, token_file)) = role.zip(token_file) {
        let assumed = assume_role(http, &profile, region, &role, &token_file);
        return assumed.map_err(|why| format!("cannot assume the role {role}: {why}"));
    }
    // The keys beside a role are not that role's.
    if profile.get("role_arn").is_some() {
        return Err(NEEDS_LOGIN.to_owned());
    }
    if let Some(keys) = Credentials::of_keys(|name| profile.get(name)) {
        return Ok(keys);
    }
    if let Some(command) = profile.get("credential_process") {
        return run_process(&command).map_err(|why| format!("the credential_process: {why}"));
    }
    // Helpers for SSO put its keys, or a process that gets them, into the same profile.
    if profile.get("sso_account_id").is_some() {
        return Err(NEEDS_LOGIN.to_owned());
    }
    if let Some(url) = variable(&["AWS_CONTAINER_CREDENTIALS_FULL_URI"]) {
        return ask_agent(http, &url).map_err(|why| format!("no credentials from {url}: {why}"));
    }
    Err("S3 needs AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a profile in ~/.aws, or the role of a \
        service account"
        .to_owned())
}

/// Kubernetes replaces a token's file before the token ends.
fn read_token(file: &str) -> Result<String, String> {
    Ok(String::from_utf8_lossy(&read_file(file.as_ref())?).trim().to_owned())
}

fn body_of(answer: HttpAnswer) -> Result<Vec<u8>, String> {
    if answer.is_success() { Ok(answer.body) } else { Err(answer.in_words()) }
}

fn assume_role(
    http: &HttpClient,
    profile: &Profile,
    region: &str,
    role: &str,
    token_file: &str,
) -> Result<Credentials, String> {
    let session = profile.setting(&["AWS_ROLE_SESSION_NAME"], "role_session_name");
    let form = form_urlencoded::Serializer::new(String::new())
        .append_pair("Action", "AssumeRoleWithWebIdentity")
        .append_pair("Version", "2011-06-15")
        .append_pair("RoleArn", role)
        .append_pair("RoleSessionName", session.as_deref().unwrap_or("cltraft"))
        .append_pair("WebIdentityToken", &read_token(token_file)?)
        .finish();
    let given = profile.endpoint("sts");
    let url = &given.unwrap_or_else(|| amazon_endpoint("sts", region));
    let headers = &[("content-type", "application/x-www-form-urlencoded")];
    let body = body_of(http.call(&HttpRequest {
        method: "POST",
        url,
        headers,
        body: form.as_bytes(),
    })?)?;
    Credentials::of(|name| xml::field(&body, name))
}

/// As EKS Pod Identity provides them.
fn ask_agent(http: &HttpClient, url: &str) -> Result<Credentials, String> {
    let token = match variable(&["AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"]) {
        Some(file) => Some(read_token(&file)?),
        None => variable(&["AWS_CONTAINER_AUTHORIZATION_TOKEN"]),
    };
    let header = token.as_deref().map(|token| ("authorization", token));
    let request = HttpRequest { method: "GET", url, headers: header.as_slice(), body: &[] };
    Credentials::of_json(&body_of(http.call_without_proxy(&request)?)?)
}

fn run_process(command: &str) -> Result<Credentials, String> {
    let output = Command::new("/bin/sh").args(["-c", command]).stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| error.to_string())?;
    if !output.status.success() {
        return Err(output.status.to_string());
    }
    Credentials::of_json(&output.stdout)
}
