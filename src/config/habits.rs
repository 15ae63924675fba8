//! What people type who know redis-server or etcd. A flag that means the same here works, and the
//! others get an error that names their counterpart. docs/reference/redis-settings.md has the table.

use super::UsageError;
use super::flags::Flag;
use super::parse::{parse_known_listen, parse_limit, parse_some_path};
use std::net::{IpAddr, Ipv4Addr};

/// Other spellings of our own flags. They have no variables, and `--help` does not list them.
pub const ALIASES: &[Flag] = &[
    alias("port", |raw, text| {
        let port: u16 = text.parse().map_err(|_| "not a number from 1 to 65535")?;
        let ip = raw.listen.map_or(Ipv4Addr::UNSPECIFIED.into(), |listen| listen.ip());
        raw.listen = Some((ip, parse_known_listen(&port.to_string())?.port()).into());
        Ok(())
    }),
    alias("bind", |raw, text| {
        let port = raw.listen.map_or(super::PORT, |listen| listen.port());
        raw.listen = Some((parse_bind(text)?, port).into());
        Ok(())
    }),
    alias("dir", |raw, text| parse_some_path(text).map(|dir| raw.data_dir = dir)),
    // As in Redis, it limits the data and not the process.
    alias("maxmemory", |raw, text| {
        parse_limit(if text == "0" { "none" } else { text }).map(|max| raw.store_bytes_max = max)
    }),
];

const fn alias(name: &'static str, set: fn(&mut super::Raw, &str) -> Result<(), String>) -> Flag {
    Flag { name, value: "", default: "", help: "", set }
}

fn parse_bind(text: &str) -> Result<IpAddr, String> {
    match text {
        "*" => Ok(Ipv4Addr::UNSPECIFIED.into()),
        "localhost" => Ok(Ipv4Addr::LOCALHOST.into()),
        _ => text.parse().map_err(|_| "not one IP address; 0.0.0.0 or :: means all".to_owned()),
    }
}

const NO_FILE: &str = "srvraft reads no file of settings: give each as a --flag, or as a variable \
    such as RAFTKV_LISTEN. docs/reference/redis-settings.md has the counterparts of Redis's settings";

/// What to do instead of a flag of redis-server or etcd.
pub fn counterpart(flag: &str) -> Option<&'static str> {
    Some(match flag {
        "config" | "config-file" | "include" => NO_FILE,
        "appendonly" | "appendfsync" | "save" | "dbfilename" => {
            "every write is on disk before it is acknowledged; cltraft backup writes a copy"
        }
        "daemonize" | "pidfile" | "supervised" => "a node stays in the foreground; use a service",
        "logfile" => "the log goes to standard error",
        "loglevel" => "use --log-level",
        "maxclients" => "use --connections-max",
        "timeout" => "use --client-idle-timeout, with a unit such as 300s",
        "databases" => "there are always 16",
        "protected-mode" => "a single node listens on loopback, until --bind says otherwise",
        "aclfile" => "users are stored in the cluster; see cltraft help user",
        "replicaof" | "slaveof" | "initial-cluster" => {
            "name all nodes in --peers NAME=HOST:PORT,..."
        }
        "tls-port" => "with --tls-cert, --tls-key and --tls-ca, the main port speaks TLS",
        "tls-cert-file" | "cert-file" => "use --tls-cert",
        "tls-key-file" | "key-file" => "use --tls-key",
        "tls-ca-cert-file" | "trusted-ca-file" => "use --tls-ca",
        "name" => "the name comes first and has no flag, as in srvraft raft-0",
        "listen-client-urls" | "listen-peer-urls" => {
            "use --listen ADDR:PORT, for clients and peers"
        }
        "advertise-client-urls" | "initial-advertise-peer-urls" => "use --advertise HOST:PORT",
        "initial-cluster-token" => "use --cluster",
        "quota-backend-bytes" => "use --store-bytes-max",
        _ => return None,
    })
}

/// Refuses a word that stands for the node's name, but looks like a file of settings.
pub fn refuse_file(words: &[String]) -> Result<(), UsageError> {
    let is_file = |word: &&String| {
        [".conf", ".yaml", ".yml", ".toml"].iter().any(|extension| word.ends_with(extension))
    };
    words
        .iter()
        .find(is_file)
        .map_or(Ok(()), |file| Err(UsageError(format!("'{file}': {NO_FILE}"))))
}
