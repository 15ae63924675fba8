//! The command line of `cltraft import`.

use super::login::{CliUser, PasswordFrom};
use super::tls::TlsFiles;
use super::typed::Given;
use crate::client::parse_address;
use crate::kv::DEFAULT_USER;
use std::fmt;
use std::path::PathBuf;

const ETCD_PORT: u16 = 2379;
const REDIS_PORT: u16 = 6379;
/// Each store has these options, after its name.
const SOURCE_OPTIONS: [&str; 5] = ["cacert", "cert", "key", "user", "password-file"];

#[derive(Debug)]
pub(crate) struct ImportPlan {
    pub source: Source,
    /// Remove the keys and leases that the cluster has.
    pub replaces: bool,
}

#[derive(Debug)]
pub(crate) enum Source {
    Etcd(EtcdSource),
    Redis(RedisSource),
}

#[derive(Debug)]
pub(crate) struct RedisSource {
    pub endpoint: Endpoint,
    pub tls: Option<TlsFiles>,
    pub user: Option<CliUser>,
    /// Leave out the keys that the cluster cannot take, instead of refusing `--replace`.
    pub is_partial: bool,
}

#[derive(Debug)]
pub(crate) struct EtcdSource {
    pub endpoints: Vec<Endpoint>,
    pub tls: Option<TlsFiles>,
    pub user: Option<CliUser>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub host: String,
    pub port: u16,
    pub has_tls: bool,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

pub(super) fn import(
    given: &Given,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<ImportPlan, String> {
    let source = match (given.text("from-etcd"), given.text("from-redis")) {
        (Some(_), None) if given.has("partial") => {
            return Err("takes --partial only with --from-redis".to_owned());
        }
        (Some(endpoints), None) => Source::Etcd(etcd_source(endpoints, given, env)?),
        (None, Some(address)) => Source::Redis(redis_source(address, given, env)?),
        (None, None) => return Err("needs a source".to_owned()),
        (Some(_), Some(_)) => return Err("takes only one source".to_owned()),
    };
    let other = if matches!(source, Source::Etcd(_)) { "redis" } else { "etcd" };
    let mut options = SOURCE_OPTIONS.iter().map(|option| format!("{other}-{option}"));
    match options.find(|option| given.has(option)) {
        Some(option) => Err(format!("takes --{option} only with --from-{other}")),
        None => Ok(ImportPlan { source, replaces: given.has("replace") }),
    }
}

/// `store` is the first word of the options.
fn tls_files(given: &Given, store: &str) -> Result<Option<TlsFiles>, String> {
    let file = |option| given.text(&format!("{store}-{option}")).map(PathBuf::from);
    match (file("cacert"), file("cert"), file("key")) {
        (None, None, None) => Ok(None),
        (Some(ca), None, None) => Ok(Some(TlsFiles { ca, own: None })),
        (Some(ca), Some(certificate), Some(key)) => {
            Ok(Some(TlsFiles { ca, own: Some((certificate, key)) }))
        }
        _ => Err(format!("needs --{store}-cacert, --{store}-cert and --{store}-key together")),
    }
}

fn password(file: Option<&str>, variable: Option<String>) -> Option<PasswordFrom> {
    let variable = variable.filter(|it| !it.is_empty()).map(PasswordFrom::Variable);
    file.map(|file| PasswordFrom::File(file.into())).or(variable)
}

fn etcd_source(
    endpoints: &str,
    given: &Given,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<EtcdSource, String> {
    let tls = tls_files(given, "etcd")?;
    let password = password(given.text("etcd-password-file"), env("ETCDCTL_PASSWORD"));
    let user = match (given.text("etcd-user"), password) {
        (Some(name), Some(password)) => Some(CliUser { name: name.to_owned(), password }),
        (Some(_), None) => {
            return Err(
                "needs --etcd-password-file or ETCDCTL_PASSWORD with --etcd-user".to_owned()
            );
        }
        (None, Some(PasswordFrom::File(_))) => {
            return Err("needs --etcd-user with --etcd-password-file".to_owned());
        }
        (None, _) => None,
    };
    let endpoints = parse_endpoints(endpoints, tls.is_some())
        .map_err(|why| format!("cannot use --from-etcd: {why}"))?;
    Ok(EtcdSource { endpoints, tls, user })
}

fn redis_source(
    address: &str,
    given: &Given,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<RedisSource, String> {
    let (tls, name) = (tls_files(given, "redis")?, given.text("redis-user"));
    let password = password(given.text("redis-password-file"), env("REDISCLI_AUTH"));
    if name.is_some() && password.is_none() {
        return Err("needs --redis-password-file or REDISCLI_AUTH with --redis-user".to_owned());
    }
    let name = name.unwrap_or(DEFAULT_USER).to_owned();
    let endpoint = parse_redis_address(address, tls.is_some())
        .map_err(|why| format!("cannot use --from-redis: {why}"))?;
    let user = password.map(|password| CliUser { name, password });
    Ok(RedisSource { endpoint, tls, user, is_partial: given.has("partial") })
}

/// An error never repeats a password in the address.
fn parse_redis_address(text: &str, has_ca: bool) -> Result<Endpoint, String> {
    if text.contains('@') {
        return Err("the user and the password belong in --redis-user and REDISCLI_AUTH".to_owned());
    }
    let (has_tls, address) = match text.split_once("://") {
        None => (has_ca, text),
        Some(("redis" | "valkey", _)) if has_ca => {
            return Err("with --redis-cacert, a URL begins with rediss://".to_owned());
        }
        Some(("redis" | "valkey", address)) => (false, address),
        Some(("rediss" | "valkeys", address)) if has_ca => (true, address),
        Some(("rediss" | "valkeys", _)) => return Err("TLS needs --redis-cacert".to_owned()),
        Some(_) => return Err("a URL begins with redis:// or rediss://".to_owned()),
    };
    let address = address.trim_end_matches('/');
    if address.contains(['/', '?']) {
        return Err("all databases are copied, so the address ends with its port".to_owned());
    }
    let (host, port) = parse_address(address, Some(REDIS_PORT))?;
    Ok(Endpoint { host, port, has_tls })
}

/// Endpoints as `etcdctl` takes them. One without a scheme has TLS if there is a CA. An error never
/// repeats a password in them.
fn parse_endpoints(list: &str, has_ca: bool) -> Result<Vec<Endpoint>, String> {
    if list.contains(['@', '?']) {
        return Err(
            "the user and the password belong in --etcd-user and ETCDCTL_PASSWORD".to_owned()
        );
    }
    let parse = |text: &str| {
        let (has_tls, address) = match text.split_once("://") {
            None => (has_ca, text),
            Some(("http", address)) => (false, address),
            Some(("https", address)) if has_ca => (true, address),
            Some(("https", _)) => return Err(format!("{text} needs --etcd-cacert")),
            Some(_) => return Err(format!("{text}: an endpoint begins with http:// or https://")),
        };
        let (host, port) = parse_address(address.trim_end_matches('/'), Some(ETCD_PORT))?;
        Ok(Endpoint { host, port, has_tls })
    };
    list.split(',').map(str::trim).map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_of_redis_has_neither_a_password_nor_a_database() {
        let parsed =
            |text, has_ca| parse_redis_address(text, has_ca).map(|it| (it.to_string(), it.has_tls));
        assert_eq!(parsed("redis://a/", false), Ok(("a:6379".to_owned(), false)));
        assert_eq!(parsed("[::1]:1", true), Ok(("[::1]:1".to_owned(), true)));
        for wrong in
            ["rediss://a", "redis://a/3", "redis://:secret@a", "a?password=secret", "http://a"]
        {
            assert!(!parsed(wrong, false).unwrap_err().contains("secret"), "{wrong}");
        }
        assert!(parsed("redis://a", true).is_err());
    }

    #[test]
    fn endpoints_are_written_as_for_etcdctl() {
        let parsed = parse_endpoints("https://[::1]:1/, http://a, b:2", true).unwrap();
        let shown: Vec<_> = parsed.iter().map(|it| (it.to_string(), it.has_tls)).collect();
        let expected = [("[::1]:1", true), ("a:2379", false), ("b:2", true)];
        assert_eq!(shown, expected.map(|(address, has_tls)| (address.to_owned(), has_tls)));
        assert!(parse_endpoints("https://a", false).unwrap_err().contains("--etcd-cacert"));
        assert!(parse_endpoints("unix://a", false).is_err() && parse_endpoints("", false).is_err());
    }

    #[test]
    fn no_error_repeats_a_password_in_an_endpoint() {
        for wrong in ["https://root:hunter2@a", "a,root:hunter2,x@b:1", "ftp://a?password=hunter2"]
        {
            for has_ca in [false, true] {
                assert!(!parse_endpoints(wrong, has_ca).unwrap_err().contains("hunter"), "{wrong}");
            }
        }
    }
}
