//! The arguments of `cltraft demo`.

use super::args::DEFAULT_INTERVAL;
use super::typed::Given;
use crate::config::{HTTP_PORT_OFFSET, PORT, split_name};
use std::path::PathBuf;
use std::time::Duration;

/// The nodes that begin the cluster, and all that may be a part of it.
pub(crate) const INITIAL_NODES: u16 = 3;
pub(crate) const ALL_NODES: u16 = 7;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct DemoPlan {
    pub data_dir: PathBuf,
    /// That of raft-0. The others follow.
    pub port: u16,
    pub tls: bool,
    /// Run only the node with this number.
    pub node: Option<u16>,
    pub interval: Duration,
    pub count: Option<u64>,
}

/// The outer error is about an option, and the inner one about the arguments.
pub(super) fn demo(words: &[Vec<u8>], given: &Given) -> Result<Result<DemoPlan, String>, String> {
    let port_max = u16::MAX - HTTP_PORT_OFFSET - ALL_NODES;
    let node = match words {
        [] => None,
        [word, name] if word == b"node" => match number_of(name) {
            Some(number) => Some(number),
            None => return Ok(Err(format!("has the nodes raft-0 to raft-{}", ALL_NODES - 1))),
        },
        _ => return Ok(Err("has no such form".to_owned())),
    };
    Ok(Ok(DemoPlan {
        data_dir: given.text("data-dir").unwrap_or("raftkv-demo").into(),
        port: given.number("port", 1..=port_max.into())?.map_or(PORT, |port| port as u16),
        tls: given.has("tls"),
        node,
        interval: given.duration("interval")?.unwrap_or(DEFAULT_INTERVAL),
        count: given.number("count", 1..=u64::MAX)?,
    }))
}

fn number_of(name: &[u8]) -> Option<u16> {
    let (prefix, number) = split_name(std::str::from_utf8(name).ok()?).ok()?;
    u16::try_from(number).ok().filter(|number| prefix == "raft" && *number < ALL_NODES)
}
