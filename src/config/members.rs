//! The members that bootstrap the cluster, and the address at which others find this node.

use super::{Config, PORT, UsageError};
use raftkv_raft as raft;
use raftkv_raft::payload::{ADDRESS_BYTES_MAX, NAME_BYTES_MAX};
use raftkv_util::characters::is_harmful;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

/// A member as the configuration names it. Other nodes may know another address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InitialMember {
    pub name: String,
    pub host: String,
    pub port: u16,
}

impl InitialMember {
    /// `host:port`, with brackets around an IPv6 address.
    pub fn address(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }
}

impl Config {
    /// A warning if the address that others dial for this node is not one that it listens on. It is no
    /// error, because a proxy or a container's published port may lie between the two.
    pub fn unreachable_warning(&self) -> Option<String> {
        let own = self.members.get(&self.number)?;
        let localhost = (own.host == "localhost").then_some(IpAddr::from(Ipv4Addr::LOCALHOST));
        let (ip, listen) = (own.host.parse().ok().or(localhost), self.listen);
        let is_other_host = match (ip, listen.ip()) {
            // What a name stands for is not known here.
            (None, _) => false,
            (Some(ip), listen) if listen.is_unspecified() => ip.is_ipv6() && listen.is_ipv4(),
            (Some(_), listen) if localhost.is_some() => !listen.is_loopback(),
            (Some(ip), listen) => ip != listen,
        };
        let fitting = SocketAddr::new(ip.unwrap_or(Ipv4Addr::UNSPECIFIED.into()), own.port);
        (is_other_host || own.port != listen.port()).then(|| {
            format!(
                "others dial {} at {}, but it listens on {listen}. Unless something forwards the \
                 connections, add --listen {fitting} or correct --peers",
                own.name,
                own.address()
            )
        })
    }
}

/// What flags and variables say about it.
pub(super) struct NodePlace<'a> {
    pub peers: Option<Vec<(String, String, u16)>>,
    pub replicas: u64,
    pub subdomain: Option<&'a str>,
    pub advertise: Option<(String, u16)>,
    pub listen: SocketAddr,
}

impl NodePlace<'_> {
    /// The initial members by number, and the address of this node.
    #[cold]
    pub fn of(
        self,
        name: &str,
        is_learner: bool,
    ) -> Result<(BTreeMap<u64, InitialMember>, String), UsageError> {
        let (prefix, id) = split_name(name).map_err(UsageError)?;
        let members = match self.peers {
            Some(peers) => members_given(peers)?,
            None => members_by_name(prefix, self.replicas, self.subdomain)?,
        };
        if let Some(member) = members.get(&id).filter(|member| member.name != name) {
            return Err(UsageError(format!(
                "{name} and {} have the same number; numbers tell members apart",
                member.name
            )));
        }
        if is_learner && members.contains_key(&id) {
            return Err(UsageError(format!(
                "--learner: {name} is one of the nodes that found the cluster, which all vote"
            )));
        }
        let advertise = match self.advertise {
            Some((host, port)) => InitialMember { name: name.to_owned(), host, port }.address(),
            None => own_address(&members, name, self.subdomain, self.listen)?,
        };
        for name in members.values().map(|member| member.name.as_str()).chain([name]) {
            check_text("a node's name", name, NAME_BYTES_MAX)?;
        }
        check_text("the address of this node", &advertise, ADDRESS_BYTES_MAX)?;
        Ok((members, advertise))
    }
}

/// The address of a node if neither a flag nor a variable gives one.
fn own_address(
    members: &BTreeMap<u64, InitialMember>,
    name: &str,
    subdomain: Option<&str>,
    listen: SocketAddr,
) -> Result<String, UsageError> {
    if let Some(own) = members.values().find(|member| member.name == name) {
        return Ok(own.address());
    }
    match subdomain {
        Some(subdomain) => Ok(format!("{name}.{subdomain}:{PORT}")),
        None if !listen.ip().is_unspecified() => Ok(listen.to_string()),
        None => Err(UsageError(format!(
            "{name} is not among --peers, so the others would not find it: say where it is with \
             --advertise HOST:PORT"
        ))),
    }
}

/// A cluster with more members could be founded, but no node could read its log again.
fn check_count(flag: &str, count: u64) -> Result<(), UsageError> {
    if count <= raft::MEMBERS_MAX as u64 {
        return Ok(());
    }
    let max = raft::MEMBERS_MAX;
    Err(UsageError(format!(
        "{flag}: a cluster begins with at most {max} members, not with {count}"
    )))
}

/// Other nodes refuse longer names, and characters that may harm a reader. So does the node's own log
/// after a restart, if they are control characters.
fn check_text(what: &str, text: &str, bytes_max: usize) -> Result<(), UsageError> {
    let wrong = match text.contains(is_harmful) {
        true => "has a control character, or one that nobody sees".to_string(),
        false if text.len() <= bytes_max => return Ok(()),
        false => format!("has {} bytes, the limit is {bytes_max}", text.len()),
    };
    Err(UsageError(format!("{what} {wrong}: {text:?}")))
}

fn members_given(
    peers: Vec<(String, String, u16)>,
) -> Result<BTreeMap<u64, InitialMember>, UsageError> {
    check_count("--peers", peers.len() as u64)?;
    let mut members = BTreeMap::new();
    for (name, host, port) in peers {
        let (_, id) = split_name(&name).map_err(UsageError)?;
        let member = InitialMember { name: name.clone(), host, port };
        if let Some(other) = members.insert(id, member) {
            return Err(UsageError(format!(
                "--peers names number {id} twice, {} and {name}; numbers tell members apart",
                other.name
            )));
        }
    }
    Ok(members)
}

fn members_by_name(
    prefix: &str,
    replicas: u64,
    subdomain: Option<&str>,
) -> Result<BTreeMap<u64, InitialMember>, UsageError> {
    let Some(subdomain) = subdomain else {
        return Err(UsageError(format!(
            "the other members are unknown: give --peers {prefix}-0=HOST:PORT,..., or set \
             MISUBDOMINIODNS (in Kubernetes: the service's domain). For a single node, leave out NAME"
        )));
    };
    check_count("--replicas", replicas)?;
    let member = |id: u64| {
        let name = format!("{prefix}-{id}");
        let host = format!("{name}.{subdomain}");
        (id, InitialMember { name, host, port: PORT })
    };
    Ok((0..replicas).map(member).collect())
}

/// `raft-2` -> (`raft`, 2).
pub fn split_name(name: &str) -> Result<(&str, u64), String> {
    let parts = name.rsplit_once('-');
    let digits_only = |number: &str| number.bytes().all(|byte| byte.is_ascii_digit());
    match parts {
        Some((prefix, number)) if !prefix.is_empty() && digits_only(number) => {
            match number.parse() {
                Ok(number) if number <= raft::NUMBER_MAX => Ok((prefix, number)),
                _ => Err(format!("the number of '{name}' is above {}", raft::NUMBER_MAX)),
            }
        }
        _ => Err(format!("'{name}' does not end in a hyphen and a number, as raft-0 does")),
    }
}
