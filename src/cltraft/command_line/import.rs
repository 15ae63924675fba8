//! The command line of `cltraft import`.

use super::backups::FileName;
use super::login::{CliUser, PasswordFrom};
use super::source_url::SourceUrl;
use clap::{Args, ValueEnum};
use raftkv_client::parse_address;
use raftkv_kv::DEFAULT_USER;
use raftkv_net::tls::Verification;
use std::path::PathBuf;
use std::{env, fmt};

const ETCD_PORT: u16 = 2379;
const USAGE: &str = "cltraft import [OPTIONS] --from-etcd ENDPOINTS
       cltraft import [OPTIONS] --from-redis ADDRESS
       cltraft import [OPTIONS] --from-rdb FILE";

#[derive(Debug, PartialEq, Eq)]
pub struct ImportPlan {
    pub source: Source,
    /// Remove the keys and leases that the cluster has.
    pub replaces: bool,
    /// Leave out what the cluster cannot take, instead of stopping.
    pub is_partial: bool,
    pub is_dry_run: bool,
    /// The dry run is about a takeover with this configuration file.
    pub redis_conf: Option<PathBuf>,
    /// Cut over, or replace the copy of another Redis, although that may lose data.
    pub is_forced: bool,
    /// Add to the keys that the cluster has.
    pub merge: Option<OnConflict>,
}

/// What a merge does with a key that the cluster has with other contents.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum OnConflict {
    Refuse,
    Keep,
    Overwrite,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Source {
    Etcd(EtcdSource),
    Redis(RedisSource),
    Rdb(FileName),
    /// `--cut-over --force` needs no address.
    LostRedis,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RedisStep {
    Copy,
    Follow,
    CutOver,
}

#[derive(Debug, PartialEq, Eq)]
pub struct RedisSource {
    pub endpoint: RedisAddress,
    pub tls: Option<SourceTls>,
    pub user: Option<CliUser>,
    pub step: RedisStep,
}

#[derive(Debug, PartialEq, Eq)]
pub struct EtcdSource {
    pub endpoints: Vec<Endpoint>,
    pub tls: Option<SourceTls>,
    pub user: Option<CliUser>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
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

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RedisAddress {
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
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SourceTls {
    /// The file of `--redis-cacert` or `--etcd-cacert`, which replaces all other CAs.
    pub only_ca: Option<PathBuf>,
    /// These three come from a URL. As in redis-py, they add to the system's CAs.
    pub ca_file: Option<PathBuf>,
    pub ca_directory: Option<PathBuf>,
    pub ca_text: Option<String>,
    /// The client's certificate and its key.
    pub own: Option<(PathBuf, PathBuf)>,
    pub(crate) verification: Verification,
    /// The names of the URL's other options of TLS.
    pub ignored_options: Vec<String>,
}

parsed_from!(ImportPlan, ImportOptions);

// The addresses have no value parsers, whose errors would repeat a password in them.
#[derive(Args)]
#[command(override_usage = USAGE)]
struct ImportOptions {
    /// members of etcd, as for etcdctl --endpoints
    #[arg(long, value_name = "ENDPOINTS", group = "source")]
    from_etcd: Option<String>,
    #[command(flatten)]
    etcd: EtcdOptions,
    #[arg(long, value_name = "ADDRESS", group = "source")]
    #[arg(help = "HOST[:PORT], or a URL as for redis-py")]
    from_redis: Option<String>,
    /// act as a replica of Redis, and apply its writes until --cut-over
    #[arg(long, conflicts_with_all = ["from_etcd", "from_rdb", "cut_over"])]
    follow: bool,
    /// pause Redis's writers, and end the import that follows it
    #[arg(long, conflicts_with_all = ["from_etcd", "from_rdb", "dry_run"])]
    cut_over: bool,
    /// with --cut-over: even without Redis, or if jobs may be lost
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    redis: RedisOptions,
    /// dump.rdb or appendonlydir, also gzipped; '-' is standard input
    #[arg(long, value_name = "FILE", group = "source")]
    from_rdb: Option<FileName>,
    /// only say whether Redis's data fit, and what raftkv lacks
    #[arg(long, conflicts_with = "from_etcd")]
    dry_run: bool,
    /// with --dry-run: check this file, and ask no cluster
    #[arg(long, value_name = "FILE", requires = "dry_run")]
    #[arg(conflicts_with_all = ["from_etcd", "cut_over", "merge"])]
    redis_conf: Option<PathBuf>,
    /// leave out what cannot be copied, instead of stopping
    #[arg(long, conflicts_with = "from_etcd")]
    partial: bool,
    /// add to the keys that the cluster has
    #[arg(long, conflicts_with_all = ["replace", "cut_over"])]
    merge: bool,
    /// with --merge: for keys that differ (refuse)
    #[arg(long, value_name = "WHAT")]
    on_conflict: Option<OnConflict>,
    /// remove all keys of the cluster first
    #[arg(long)]
    replace: bool,
}

impl ImportOptions {
    fn plan(self) -> Result<ImportPlan, String> {
        let refuse = |why: &str| Err(why.to_owned());
        if self.force && !(self.cut_over || (self.follow && self.replace)) {
            return refuse("--force needs --cut-over, or --follow --replace");
        } else if self.on_conflict.is_some() && !self.merge {
            return refuse("--on-conflict needs --merge");
        } else if self.merge && (self.follow || self.from_etcd.is_some()) {
            return refuse(
                "--follow and --from-etcd are only for the first source: import that one, and then \
                 --merge the others",
            );
        }
        let step = match (self.follow, self.cut_over) {
            (true, _) => RedisStep::Follow,
            (_, true) => RedisStep::CutOver,
            _ => RedisStep::Copy,
        };
        let source = match (self.from_etcd, self.from_redis, self.from_rdb) {
            (Some(endpoints), ..) => Source::Etcd(self.etcd.source(&endpoints)?),
            (_, Some(address), _) => Source::Redis(self.redis.source(&address, step)?),
            (.., Some(file)) => Source::Rdb(file),
            _ if self.cut_over && self.force => Source::LostRedis,
            _ => {
                return refuse("an import needs a source: --from-etcd, --from-redis or --from-rdb");
            }
        };
        Ok(ImportPlan {
            source,
            replaces: self.replace,
            is_partial: self.partial,
            is_dry_run: self.dry_run,
            redis_conf: self.redis_conf,
            is_forced: self.force,
            merge: self.merge.then(|| self.on_conflict.unwrap_or(OnConflict::Refuse)),
        })
    }
}

#[derive(Args)]
#[group(conflicts_with_all = ["from_redis", "from_rdb", "cut_over"])]
struct EtcdOptions {
    /// speak TLS with etcd, whose certificates come from this CA
    #[arg(long, value_name = "FILE")]
    etcd_cacert: Option<PathBuf>,
    /// a client certificate for etcd
    #[arg(long, value_name = "FILE", requires = "etcd_key")]
    etcd_cert: Option<PathBuf>,
    /// its private key
    #[arg(long, value_name = "FILE", requires = "etcd_cert")]
    etcd_key: Option<PathBuf>,
    /// a user of etcd who may read all keys
    #[arg(long, value_name = "NAME")]
    etcd_user: Option<String>,
    /// a file with the password (else from ETCDCTL_PASSWORD)
    #[arg(long, value_name = "FILE", requires = "etcd_user")]
    etcd_password_file: Option<PathBuf>,
}

impl EtcdOptions {
    fn source(self, endpoints: &str) -> Result<EtcdSource, String> {
        let tls = tls(self.etcd_cacert, self.etcd_cert.zip(self.etcd_key));
        let password = password(self.etcd_password_file, env::var("ETCDCTL_PASSWORD").ok());
        if self.etcd_user.is_some() && password.is_none() {
            return Err("--etcd-user needs --etcd-password-file or ETCDCTL_PASSWORD".to_owned());
        }
        let user = self.etcd_user.zip(password).map(|(name, password)| CliUser { name, password });
        let endpoints = parse_endpoints(endpoints, tls.is_some())
            .map_err(|why| format!("cannot use --from-etcd: {why}"))?;
        let tls = tls.or_else(|| endpoints.iter().any(|it| it.has_tls).then(SourceTls::default));
        Ok(EtcdSource { endpoints, tls, user })
    }
}

#[derive(Args)]
#[group(requires = "from_redis", conflicts_with_all = ["from_etcd", "from_rdb"])]
struct RedisOptions {
    /// speak TLS with Redis, whose certificate comes from this CA
    #[arg(long, value_name = "FILE")]
    redis_cacert: Option<PathBuf>,
    /// a client certificate for Redis
    #[arg(long, value_name = "FILE", requires = "redis_key")]
    redis_cert: Option<PathBuf>,
    /// its private key
    #[arg(long, value_name = "FILE", requires = "redis_cert")]
    redis_key: Option<PathBuf>,
    /// a user of Redis who may read all keys, and run INFO
    #[arg(long, value_name = "NAME")]
    redis_user: Option<String>,
    /// a file with the password (else from REDISCLI_AUTH)
    #[arg(long, value_name = "FILE")]
    redis_password_file: Option<PathBuf>,
}

impl RedisOptions {
    fn source(self, address: &str, step: RedisStep) -> Result<RedisSource, String> {
        let tls = tls(self.redis_cacert, self.redis_cert.zip(self.redis_key));
        let url = SourceUrl::parse(address, tls)
            .map_err(|why| format!("cannot use --from-redis: {why}"))?;
        let name = self.redis_user.or(url.user);
        let variable = url.password.or_else(|| env::var("REDISCLI_AUTH").ok());
        let password = password(self.redis_password_file, variable);
        if name.is_some() && password.is_none() {
            return Err("--redis-user needs --redis-password-file or REDISCLI_AUTH".to_owned());
        }
        let name = name.unwrap_or_else(|| DEFAULT_USER.to_owned());
        let user = password.map(|password| CliUser { name, password });
        Ok(RedisSource { endpoint: url.address, tls: url.tls, user, step })
    }
}

fn tls(only_ca: Option<PathBuf>, own: Option<(PathBuf, PathBuf)>) -> Option<SourceTls> {
    (only_ca.is_some() || own.is_some()).then(|| SourceTls { only_ca, own, ..SourceTls::default() })
}

fn password(file: Option<PathBuf>, variable: Option<String>) -> Option<PasswordFrom> {
    let variable = variable.filter(|it| !it.is_empty()).map(PasswordFrom::Variable);
    file.map(PasswordFrom::File).or(variable)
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
