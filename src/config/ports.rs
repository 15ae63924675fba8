//! Where a node listens: Redis's `port`, `bind` and `unixsocket`, and the optional ports.
//!
//! `port` and `bind` are the parts of `--listen`. Only a node with Redis's defaults may have both:
//! `--listen` is then its main port, and `port` one more for Redis clients.

use super::flags::Raw;
use super::logins::passwords_of_flags;
use super::parse::parse_known_listen;
use super::redis::{RedisValues, parse_file_mode};
use super::{Password, UsageError, tls};
use raftkv_net::tls::TlsPort;
use raftkv_net::{ResolverConfig, UnixSocket, resolve_blocking};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::PathBuf;
use std::time::{Duration, Instant};

const REDIS_PORT: u16 = 6379;
const REDIS_BIND: &str = "* -::*";
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BindAddress {
    pub ip: IpAddr,
    /// The node also starts if the machine lacks this address.
    pub is_optional: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RedisPorts {
    /// The addresses of all these ports. Empty: that of the main port.
    pub binds: Vec<BindAddress>,
    /// Redis's `port`. This one or `tls` may be the main port.
    pub plain: Option<u16>,
    pub tls: Option<TlsPort>,
    pub is_main_standalone: bool,
    pub unix: Option<UnixSocket>,
    pub standalone: Option<u16>,
    pub sentinel: Option<u16>,
    /// From `--sentinel-requirepass`, or from `sentinel_password_file`. Empty: the sentinel needs none.
    pub sentinel_passwords: Vec<Password>,
    pub sentinel_password_file: Option<PathBuf>,
}

/// As in Redis, 0 turns a port off. So a flag can override a variable.
pub fn parse_optional_port(text: &str) -> Result<Option<u16>, String> {
    let port: u16 = text.parse().map_err(|_| "not a number from 1 to 65535, or 0 for none")?;
    Ok((port != 0).then_some(port))
}

/// As in Redis, a name stands for one address, and IPv4 comes first.
fn address_of(host: &str) -> Result<IpAddr, String> {
    let all =
        resolve_blocking(host, 0, &ResolverConfig::default(), Instant::now() + LOOKUP_TIMEOUT)?;
    Ok(all.iter().find(|it| it.is_ipv4()).unwrap_or(&all[0]).ip())
}

fn is_host_name(word: &str) -> bool {
    word.bytes().any(|byte| byte.is_ascii_alphabetic())
        && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

impl BindAddress {
    pub(super) fn parse_all(text: &str) -> Result<Vec<BindAddress>, String> {
        const ERROR: &str = "not IP addresses or host names, such as 127.0.0.1 -::1; * means all";
        let mut all = Vec::new();
        for word in text.split_whitespace() {
            let is_optional = word.starts_with('-');
            let ip = match word.strip_prefix('-').unwrap_or(word) {
                "*" => Ipv4Addr::UNSPECIFIED.into(),
                "::*" => Ipv6Addr::UNSPECIFIED.into(),
                "localhost" => Ipv4Addr::LOCALHOST.into(),
                host if is_host_name(host) => match address_of(host) {
                    Err(_) if is_optional => continue,
                    found => found?,
                },
                address => address.parse().map_err(|_| ERROR)?,
            };
            let address = BindAddress { ip, is_optional };
            if !all.contains(&address) {
                all.push(address);
            }
        }
        if all.is_empty() { Err(ERROR.to_owned()) } else { Ok(all) }
    }
}

pub fn set_listen(raw: &mut Raw, text: &str) -> Result<(), String> {
    raw.listen = Some(parse_known_listen(text)?);
    if !raw.redis.has_its_defaults {
        raw.redis.binds.clear();
        raw.redis.forget("bind");
        raw.redis.forget("port");
    }
    Ok(())
}

/// Sets the main address. Its port is 0 if the node has nothing but a Unix socket.
#[cold]
pub fn complete(raw: &mut Raw, is_single: bool) -> Result<(), String> {
    let (has_listen, redis) = (raw.given.contains("listen"), &mut raw.redis);
    let listen = raw.listen.as_mut().expect("the flag has a default");
    if !has_listen && redis.binds.is_empty() {
        if redis.has_its_defaults {
            redis.binds = BindAddress::parse_all(REDIS_BIND)?;
            redis.keep("bind", REDIS_BIND.to_owned());
        } else if is_single {
            listen.set_ip(Ipv4Addr::LOCALHOST.into());
        }
    }
    let default = if redis.has_its_defaults { REDIS_PORT } else { listen.port() };
    let ports = [redis.port("port").unwrap_or(default), redis.port("tls-port").unwrap_or(0)];
    if ports[0] == ports[1] && ports[0] != 0 {
        return Err(format!(
            "port and tls-port are both {}: turn the first off with port 0",
            ports[0]
        ));
    }
    if redis.has_its_defaults || !redis.binds.is_empty() {
        redis.plain_port = Some(ports[0]).filter(|port| *port != 0);
    }
    if redis.has_its_defaults && has_listen && !ports.contains(&listen.port()) {
        return Ok(());
    }
    // The main socket at `[::]` would take IPv4 too, which another address of the list may need.
    let rank = |it: &&BindAddress| (it.ip == Ipv6Addr::UNSPECIFIED, it.is_optional);
    if let Some(main) = redis.binds.iter().min_by_key(rank) {
        listen.set_ip(main.ip);
    }
    match ports {
        [0, _] if !is_single => {
            return Err("port 0 leaves other nodes no port: add --listen".to_owned());
        }
        [0, 0] if redis.get("unixsocket").is_none() => {
            return Err("port 0 turns TCP off, so the node needs unixsocket or tls-port".to_owned());
        }
        [0, 0] => *listen = (Ipv4Addr::LOCALHOST, 0).into(),
        [0, port] | [port, _] => listen.set_port(port),
    }
    Ok(())
}

fn unix_socket(redis: &RedisValues) -> Result<Option<UnixSocket>, String> {
    let Some(path) = redis.path("unixsocket") else { return Ok(None) };
    let mode = redis.get("unixsocketperm").map_or(Ok(0), parse_file_mode)?;
    let group = redis.get("unixsocketgroup").map(group_id).transpose()?;
    Ok(Some(UnixSocket { path, mode, group }))
}

/// A static program has no name service, so only the file counts.
fn group_id(name: &str) -> Result<u32, String> {
    let groups = std::fs::read_to_string("/etc/group").unwrap_or_default();
    let fields = groups.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let id = fields.and_then(|fields| fields.split(':').nth(1)).unwrap_or(name);
    id.parse().map_err(|_| format!("unixsocketgroup '{name}': not a number, and not in /etc/group"))
}

impl RedisPorts {
    /// Whether this is Redis's `port` or its `tls-port`.
    pub fn has_port(&self, port: u16) -> bool {
        self.plain == Some(port) || self.tls.as_ref().is_some_and(|tls| tls.port == port)
    }

    #[cold]
    pub(super) fn check(raw: &Raw) -> Result<RedisPorts, UsageError> {
        let (redis, sentinel) = (&raw.redis, raw.sentinel_port);
        let is_main_standalone = redis.has_its_defaults && !raw.is_cluster_mode;
        let is_redundant = |port: &u16| is_main_standalone && redis.plain_port == Some(*port);
        let standalone = raw.standalone_port.filter(|port| !is_redundant(port));
        let ports = [
            ("--standalone-port", standalone),
            ("--sentinel-port", sentinel),
            ("--listen", raw.listen.map(|address| address.port())),
        ];
        for (at, (flag, port)) in ports.iter().enumerate() {
            if let Some((other, Some(port))) = ports[at + 1..].iter().find(|it| it.1 == *port) {
                return Err(UsageError(format!(
                    "{flag} and {other} both have the port {port}: give each its own"
                )));
            }
        }
        let file = raw.sentinel_password_file.clone();
        let (flag, password) = ("--sentinel-requirepass", raw.sentinel_password.as_ref());
        let sentinel_passwords = passwords_of_flags(flag, password, file.as_deref())?;
        if sentinel.is_none() && !sentinel_passwords.is_empty() {
            return Err(UsageError(format!(
                "{flag} protects only --sentinel-port, which is off; --requirepass protects the data"
            )));
        }
        Ok(RedisPorts {
            binds: redis.binds.clone(),
            plain: redis.plain_port,
            tls: tls::check_port(raw).map_err(UsageError)?,
            is_main_standalone,
            unix: unix_socket(redis).map_err(UsageError)?,
            standalone,
            sentinel,
            sentinel_passwords,
            sentinel_password_file: file,
        })
    }
}
