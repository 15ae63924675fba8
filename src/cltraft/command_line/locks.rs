//! The arguments of `lock`, `elect` and `lease`.

use super::values::{Bytes, bytes};
use clap::{Args, Subcommand};
use raftkv_kv::LeaseId;
use raftkv_util::duration::parse_duration;
use std::ffi::OsString;
use std::time::Duration;

/// A shorter one may end while the cluster elects a leader.
const TTL_MIN: Duration = Duration::from_secs(1);

#[derive(Debug, PartialEq, Eq, Args)]
#[command(override_usage = "cltraft lock [OPTIONS] NAME -- COMMAND [ARG ...]")]
pub struct LockPlan {
    #[arg(value_parser = bytes())]
    pub name: Bytes,
    /// how long it lasts if this process crashes
    #[arg(long, value_name = "TIME", value_parser = ttl_of_lock, default_value = "10s")]
    pub ttl: Duration,
    /// give up if others have it for so long (else it waits)
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub wait: Option<Duration>,
    #[arg(required = true)]
    pub command: Vec<OsString>,
}

#[derive(Debug, PartialEq, Eq, Args)]
pub struct ElectPlan {
    #[arg(value_parser = bytes())]
    pub name: Bytes,
    #[arg(value_parser = bytes())]
    pub value: Bytes,
    /// how long it lasts if this process crashes
    #[arg(long, value_name = "TIME", value_parser = ttl_of_lock, default_value = "10s")]
    pub ttl: Duration,
}

#[derive(Debug, PartialEq, Eq, Subcommand)]
pub enum LeaseCommand {
    /// make a lease, and print its id
    Grant {
        #[arg(value_name = "TIME", value_parser = ttl_of_lease)]
        ttl: Duration,
    },
    /// renew the lease once
    #[command(name = "keepalive")]
    KeepAlive {
        #[arg(value_parser = lease_id)]
        id: LeaseId,
    },
    /// end the lease, and remove its keys
    Revoke {
        #[arg(value_parser = lease_id)]
        id: LeaseId,
    },
    /// its remaining time, and its keys
    Ttl {
        #[arg(value_parser = lease_id)]
        id: LeaseId,
    },
    /// the ids of all leases
    List,
}

fn ttl_of_lock(text: &str) -> Result<Duration, String> {
    let ttl = Some(parse_duration(text)?).filter(|ttl| *ttl >= TTL_MIN);
    ttl.ok_or("it must be 1s or more, because an election takes as long".to_owned())
}

fn ttl_of_lease(text: &str) -> Result<Duration, &'static str> {
    parse_duration(text).ok().filter(|ttl| !ttl.is_zero()).ok_or("write a time, such as 30s")
}

pub(super) fn lease_id(text: &str) -> Result<LeaseId, &'static str> {
    let id = text.parse().ok().filter(|id: &i64| *id != 0).map(|id| id as LeaseId);
    id.ok_or("write the id of a lease, a number")
}
