//! The arguments of `cltraft demo`, and of the demo client.

use super::args::Env;
use super::servers::{self, Listen};
use super::values::{above_zero, number};
use clap::{Args, Subcommand};
use raftkv_config::{HTTP_PORT_OFFSET, PORT, split_name};
use raftkv_util::duration::parse_duration;
use std::path::PathBuf;
use std::time::Duration;

/// Goes before the keys of the demo client, so that a `SET a 1` by hand disturbs nothing.
pub const DEMO_PREFIX: &str = "demo/";
/// The nodes that begin the cluster, and all that may be a part of it.
pub(crate) const INITIAL_NODES: u16 = 3;
pub(crate) const ALL_NODES: u16 = 7;
const PORT_MAX: u64 = (u16::MAX - HTTP_PORT_OFFSET - ALL_NODES) as u64;

#[derive(Debug, PartialEq, Eq, Args)]
pub struct DemoPlan {
    /// for the data and the logs of the nodes
    #[arg(long, global = true, value_name = "DIR", default_value = "raftkv-demo")]
    pub data_dir: PathBuf,
    /// port of raft-0; the others follow, and pages are 100 above
    #[arg(long, global = true, value_parser = number::<u16>(1..=PORT_MAX), default_value_t = PORT)]
    pub port: u16,
    /// nodes and client speak TLS, with new certificates
    #[arg(long, global = true)]
    pub tls: bool,
    /// pause between a read and the next write (0: none)
    #[arg(long, global = true, value_name = "TIME", value_parser = parse_duration)]
    #[arg(default_value = "2s")]
    pub interval: Duration,
    /// end after N writes and reads
    #[arg(long, global = true, value_name = "N", value_parser = above_zero)]
    pub count: Option<u64>,
    #[command(subcommand)]
    pub part: Option<DemoPart>,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
pub enum DemoPart {
    /// run one node of the demo: one that was killed, or one that joins
    Node {
        #[arg(value_name = "NODE", value_parser = number_of)]
        number: u16,
    },
}

fn number_of(name: &str) -> Result<u16, String> {
    match split_name(name).map(|(prefix, number)| (prefix == "raft", u16::try_from(number))) {
        Ok((true, Ok(number))) if number < ALL_NODES => Ok(number),
        _ => Err(format!("the demo has the nodes raft-0 to raft-{}", ALL_NODES - 1)),
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct DemoClientPlan {
    pub interval: Duration,
    /// `None`: no end.
    pub count: Option<u64>,
    pub prefix: String,
    /// The port for probes and people.
    pub listen: Option<Listen>,
}

#[derive(Args)]
pub(super) struct DemoClientOptions {
    /// pause between a read and the next write (0: none)
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "2s")]
    interval: Duration,
    /// end after N writes and reads
    #[arg(long, value_name = "N", value_parser = above_zero)]
    count: Option<u64>,
    /// goes before each key, so that clients do not collide
    #[arg(long, value_name = "TEXT", default_value = DEMO_PREFIX)]
    prefix: String,
    /// answer probes at this address and port (0.0.0.0:7000 if MISUBDOMINIODNS is set, else off; also
    /// RAFTKV_CLIENT_LISTEN)
    #[arg(long, value_name = "ADDR")]
    listen: Option<String>,
}

impl DemoClientOptions {
    pub fn plan(self, env: Env<'_>) -> Result<DemoClientPlan, String> {
        let DemoClientOptions { interval, count, prefix, listen } = self;
        let listen = servers::listen(listen.as_deref(), env)?;
        Ok(DemoClientPlan { interval, count, prefix, listen })
    }
}
