//! The addresses of the cluster, and the address of the demo client, from the command line or the
//! environment. Pure.

use super::url::RedisUrl;
use raftkv_client::parse_address;
use raftkv_net::address::parse_socket_address;
use std::net::SocketAddr;

/// Three nodes on this machine, as `./run.sh` starts them.
const DEFAULT_SERVERS: &str = "127.0.0.1:6000,127.0.0.1:6001,127.0.0.1:6002";
/// The port of nodes in Kubernetes, and of addresses without one.
const CLUSTER_PORT: u16 = 6000;
const REPLICAS_MAX: u64 = 99;
/// The address of the demo client in Kubernetes.
const DEFAULT_LISTEN: &str = "0.0.0.0:7000";

/// The addresses of the nodes: from the option, from the environment, or three on this machine.
pub fn servers(
    option: Option<&str>,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<Vec<String>, String> {
    let set = |name: &str| env(name).filter(|value| !value.is_empty());
    if let Some(list) = option {
        return address_list("--servers", list);
    }
    if let Some(list) = set("RAFTKV_SERVERS") {
        return address_list("RAFTKV_SERVERS", &list);
    }
    let Some(domain) = set("MISUBDOMINIODNS") else {
        return address_list("the default", DEFAULT_SERVERS);
    };
    let prefix = set("RAFTKV_PREFIX").unwrap_or("raft".to_owned());
    let replicas = set("RAFTKV_REPLICAS").unwrap_or("3".to_owned());
    let count = replicas.parse().ok().filter(|count| (1..=REPLICAS_MAX).contains(count));
    let count: u64 = count.ok_or(format!(
        "RAFTKV_REPLICAS is '{replicas}': it must be a number from 1 to {REPLICAS_MAX}"
    ))?;
    Ok((0..count).map(|number| format!("{prefix}-{number}.{domain}:{CLUSTER_PORT}")).collect())
}

/// Whether [`servers`] returns the three addresses on this machine, because nothing names others.
pub(super) fn are_guessed(option: Option<&str>, env: &dyn Fn(&str) -> Option<String>) -> bool {
    let is_set = |name| env(name).is_some_and(|value: String| !value.is_empty());
    option.is_none() && !["RAFTKV_SERVERS", "MISUBDOMINIODNS"].into_iter().any(is_set)
}

/// The URLs among the addresses, once [`servers`] has accepted them.
pub(super) fn urls(option: Option<&str>, env: &dyn Fn(&str) -> Option<String>) -> Vec<RedisUrl> {
    let list = option.map(str::to_owned).or_else(|| env("RAFTKV_SERVERS")).unwrap_or_default();
    list.split(',').filter_map(|item| RedisUrl::parse(item.trim()).ok()?).collect()
}

fn address_list(source: &str, list: &str) -> Result<Vec<String>, String> {
    let mut servers = Vec::new();
    for item in list.split(',').map(str::trim).filter(|item| !item.is_empty()) {
        let wrong = |what| format!("{source}: {what}");
        let (host, port) = match RedisUrl::parse(item).map_err(wrong)? {
            Some(url) => (url.host, url.port),
            None => parse_address(item, Some(CLUSTER_PORT)).map_err(wrong)?,
        };
        let address =
            if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") };
        if !servers.contains(&address) {
            servers.push(address);
        }
    }
    if servers.is_empty() {
        return Err(format!("{source} names no server: write host:port,host:port,..."));
    }
    Ok(servers)
}

/// Where the demo client answers probes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Listen {
    pub address: SocketAddr,
    /// The user has asked for it, so a failure is an error.
    pub is_asked_for: bool,
}

/// From the option or the environment. Otherwise only in Kubernetes.
pub fn listen(
    option: Option<&str>,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<Listen>, String> {
    let set = |name: &str| env(name).filter(|value| !value.is_empty());
    let (source, text) = match (option, set("RAFTKV_CLIENT_LISTEN")) {
        (Some(text), _) => ("--listen", text.to_owned()),
        (None, Some(text)) => ("RAFTKV_CLIENT_LISTEN", text),
        (None, None) if set("MISUBDOMINIODNS").is_some() => ("", DEFAULT_LISTEN.to_owned()),
        (None, None) => return Ok(None),
    };
    if text == "off" {
        return Ok(None);
    }
    let address = parse_socket_address(&text).ok_or_else(|| {
        format!("{source} {text}: write an address and a port, such as 0.0.0.0:7000, or off")
    })?;
    Ok(Some(Listen { address, is_asked_for: !source.is_empty() }))
}
