//! The command line of `cltraft import`.

use super::backups::{FileName, file_of};
use super::login::{CliUser, PasswordFrom};
use super::source_url::SourceUrl;
use super::typed::Given;
use crate::client::parse_address;
use crate::kv::DEFAULT_USER;
use crate::net::tls::Verification;
use std::fmt;
use std::path::PathBuf;

const ETCD_PORT: u16 = 2379;
/// Each store has these options, after its name.
const SOURCE_OPTIONS: [&str; 5] = ["cacert", "cert", "key", "user", "password-file"];

#[derive(Debug)]
pub(crate) struct ImportPlan {
    pub source: Source,
    /// Remove the keys and leases that the cluster has.
    pub replaces: bool,
    /// Leave out what the cluster cannot take, instead of refusing `--replace` or `--follow`.
    pub is_partial: bool,
    pub is_dry_run: bool,
    /// Cut over, or replace the copy of another Redis, although that may lose data.
    pub is_forced: bool,
    /// Add to the keys that the cluster has.
    pub merge: Option<OnConflict>,
}

/// What a merge does with a key that the cluster has with other contents.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnConflict {
    Refuse,
    Keep,
    Overwrite,
}

#[derive(Debug)]
pub(crate) enum Source {
    Etcd(EtcdSource),
    Redis(RedisSource),
    Rdb(FileName),
    /// `--cut-over --force` needs no address.
    LostRedis,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RedisStep {
    Copy,
    Follow,
    CutOver,
}

#[derive(Debug)]
pub(crate) struct RedisSource {
    pub endpoint: RedisAddress,
    pub tls: Option<SourceTls>,
    pub user: Option<CliUser>,
    pub step: RedisStep,
}

#[derive(Debug)]
pub(crate) struct EtcdSource {
    pub endpoints: Vec<Endpoint>,
    pub tls: Option<SourceTls>,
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

#[derive(Debug, Clone)]
pub(crate) enum RedisAddress {
    Tcp(Endpoint),
    Unix(PathBuf),
}

impl fmt::Display for RedisAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RedisAddress::Tcp(endpoint) => endpoint.fmt(f),
            RedisAddress::Unix(path) => path.display().fmt(f),
        }
    }
}

/// TLS towards the source. The default trusts the system's CAs.
#[derive(Debug, Default)]
pub(crate) struct SourceTls {
    /// The file of `--redis-cacert` or `--etcd-cacert`, which replaces all other CAs.
    pub only_ca: Option<PathBuf>,
    /// These three come from a URL. As in redis-py, they add to the system's CAs.
    pub ca_file: Option<PathBuf>,
    pub ca_directory: Option<PathBuf>,
    pub ca_text: Option<String>,
    /// The client's certificate and its key.
    pub own: Option<(PathBuf, PathBuf)>,
    pub verification: Verification,
    /// The names of the URL's other options of TLS.
    pub ignored_options: Vec<String>,
}

pub(super) fn import(
    given: &Given,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<ImportPlan, String> {
    let sources = (given.text("from-etcd"), given.text("from-redis"), given.bytes("from-rdb"));
    let source = match sources {
        (Some(endpoints), None, None) => Source::Etcd(etcd_source(endpoints, given, env)?),
        (None, Some(address), None) => Source::Redis(redis_source(address, given, env)?),
        (None, None, Some(file)) => Source::Rdb(file_of(file)),
        (None, None, None) if given.has("cut-over") && given.has("force") => {
            if given.has("dry-run") {
                return Err("takes --cut-over without --dry-run".to_owned());
            }
            Source::LostRedis
        }
        (None, None, None) => return Err("needs a source".to_owned()),
        _ => return Err("takes only one source".to_owned()),
    };
    let of_store = |store| SOURCE_OPTIONS.iter().map(move |it| (format!("{store}-{it}"), store));
    let cut_over = (!matches!(source, Source::LostRedis)).then_some("cut-over");
    let steps = ["follow"].into_iter().chain(cut_over).map(|option| (option.to_owned(), "redis"));
    for (option, store) in of_store("etcd").chain(of_store("redis")).chain(steps) {
        if given.has(&option) && !given.has(&format!("from-{store}")) {
            return Err(format!("takes --{option} only with --from-{store}"));
        }
    }
    let may_force = given.has("cut-over") || (given.has("follow") && given.has("replace"));
    if given.has("force") && !may_force {
        return Err("takes --force only with --cut-over, or with --follow --replace".to_owned());
    }
    let of_redis = ["partial", "dry-run"].into_iter().find(|option| given.has(option));
    if let Some(option) = of_redis.filter(|_| given.has("from-etcd")) {
        return Err(format!("takes --{option} only with --from-redis or --from-rdb"));
    }
    let (is_partial, is_dry_run) = (given.has("partial"), given.has("dry-run"));
    let merge = merge_policy(given)?;
    let is_forced = given.has("force");
    Ok(ImportPlan {
        source,
        replaces: given.has("replace"),
        is_partial,
        is_dry_run,
        is_forced,
        merge,
    })
}

fn merge_policy(given: &Given) -> Result<Option<OnConflict>, String> {
    let policy = match given.text("on-conflict") {
        None if !given.has("merge") => return Ok(None),
        _ if !given.has("merge") => return Err("takes --on-conflict only with --merge".to_owned()),
        None | Some("refuse") => OnConflict::Refuse,
        Some("keep") => OnConflict::Keep,
        Some("overwrite") => OnConflict::Overwrite,
        Some(_) => return Err("takes refuse, keep or overwrite after --on-conflict".to_owned()),
    };
    match ["replace", "cut-over", "follow", "from-etcd"].into_iter().find(|it| given.has(it)) {
        None => Ok(Some(policy)),
        Some(first @ ("follow" | "from-etcd")) => Err(format!(
            "takes --{first} only for the first source: import that one, and then --merge the others"
        )),
        Some(other) => Err(format!("takes --merge without --{other}")),
    }
}

/// `store` is the first word of the options.
fn tls_files(given: &Given, store: &str) -> Result<Option<SourceTls>, String> {
    let file = |option| given.text(&format!("{store}-{option}")).map(PathBuf::from);
    match (file("cacert"), file("cert"), file("key")) {
        (None, None, None) => Ok(None),
        (only_ca, certificate, key) if certificate.is_some() == key.is_some() => {
            Ok(Some(SourceTls { only_ca, own: certificate.zip(key), ..SourceTls::default() }))
        }
        _ => Err(format!("needs --{store}-cert and --{store}-key together")),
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
    let tls = tls.or_else(|| endpoints.iter().any(|it| it.has_tls).then(SourceTls::default));
    Ok(EtcdSource { endpoints, tls, user })
}

fn redis_source(
    address: &str,
    given: &Given,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<RedisSource, String> {
    let url = SourceUrl::parse(address, tls_files(given, "redis")?)
        .map_err(|why| format!("cannot use --from-redis: {why}"))?;
    let name = given.text("redis-user").or(url.user.as_deref());
    let password =
        password(given.text("redis-password-file"), url.password.or_else(|| env("REDISCLI_AUTH")));
    if name.is_some() && password.is_none() {
        return Err("needs --redis-password-file or REDISCLI_AUTH with --redis-user".to_owned());
    }
    let name = name.unwrap_or(DEFAULT_USER).to_owned();
    let step = match (given.has("follow"), given.has("cut-over")) {
        (false, false) => RedisStep::Copy,
        (true, false) => RedisStep::Follow,
        (false, true) if !given.has("dry-run") => RedisStep::CutOver,
        _ => return Err("takes --cut-over without --follow and --dry-run".to_owned()),
    };
    Ok(RedisSource {
        endpoint: url.address,
        tls: url.tls,
        user: password.map(|password| CliUser { name, password }),
        step,
    })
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
            Some(("https", address)) => (true, address),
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
    fn endpoints_are_written_as_for_etcdctl() {
        let parsed = parse_endpoints("https://[::1]:1/, http://a, b:2", true).unwrap();
        let shown: Vec<_> = parsed.iter().map(|it| (it.to_string(), it.has_tls)).collect();
        let expected = [("[::1]:1", true), ("a:2379", false), ("b:2", true)];
        assert_eq!(shown, expected.map(|(address, has_tls)| (address.to_owned(), has_tls)));
        assert!(parse_endpoints("https://a", false).unwrap()[0].has_tls);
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
