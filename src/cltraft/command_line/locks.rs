//! The arguments of `lock`, `elect` and `lease`.

use super::typed::Given;
use crate::kv::LeaseId;
use crate::util::duration::parse_duration;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

const DEFAULT_TTL: Duration = Duration::from_secs(10);
/// A shorter one may end while the cluster elects a leader.
const TTL_MIN: Duration = Duration::from_secs(1);

#[derive(Debug, PartialEq, Eq)]
pub struct LockPlan {
    pub name: Vec<u8>,
    pub ttl: Duration,
    /// `None`: for ever.
    pub wait: Option<Duration>,
    /// At least one word.
    pub command: Vec<OsString>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct ElectPlan {
    pub name: Vec<u8>,
    pub value: Vec<u8>,
    pub ttl: Duration,
}

#[derive(Debug, PartialEq, Eq)]
pub enum LeaseCommand {
    Grant { ttl: Duration },
    KeepAlive { id: LeaseId },
    Revoke { id: LeaseId },
    Ttl { id: LeaseId },
    List,
}

pub(super) fn lock(name: &[u8], command: &[Vec<u8>], given: &Given) -> Result<LockPlan, String> {
    Ok(LockPlan {
        name: name.to_vec(),
        ttl: ttl(given)?,
        wait: given.duration("wait")?,
        command: command.iter().cloned().map(OsString::from_vec).collect(),
    })
}

pub(super) fn elect(name: &[u8], value: &[u8], given: &Given) -> Result<ElectPlan, String> {
    Ok(ElectPlan { name: name.to_vec(), value: value.to_vec(), ttl: ttl(given)? })
}

fn ttl(given: &Given) -> Result<Duration, String> {
    match given.duration("ttl")? {
        None => Ok(DEFAULT_TTL),
        Some(ttl) if ttl < TTL_MIN => {
            Err("--ttl: it must be 1s or more, because an election takes as long".to_owned())
        }
        Some(ttl) => Ok(ttl),
    }
}

pub(super) fn lease(words: &[Vec<u8>]) -> Result<LeaseCommand, String> {
    let text = |word: &[u8]| String::from_utf8_lossy(word).into_owned();
    let words: Vec<String> = words.iter().map(|word| text(word)).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    Ok(match words[..] {
        ["list"] => LeaseCommand::List,
        ["grant", time] => {
            let ttl = parse_duration(time).ok().filter(|ttl| !ttl.is_zero());
            LeaseCommand::Grant { ttl: ttl.ok_or("needs a time, such as 30s")? }
        }
        ["keepalive", id] => LeaseCommand::KeepAlive { id: lease_id(id)? },
        ["revoke", id] => LeaseCommand::Revoke { id: lease_id(id)? },
        ["ttl", id] => LeaseCommand::Ttl { id: lease_id(id)? },
        _ => return Err("does not fit".to_owned()),
    })
}

pub(super) fn lease_id(text: &str) -> Result<LeaseId, String> {
    let id = text.parse().ok().filter(|id: &i64| *id != 0).map(|id| id as LeaseId);
    id.ok_or_else(|| "needs the id of a lease, a number".to_owned())
}
