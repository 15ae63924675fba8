//! The command line of `srvraft recover NAME --accept-loss-of NAME,...`. It also accepts the flags of a
//! node that say which directory it is, and how to look up the other members.

use super::flags::{ACCEPT_LOSS_OF, FLAGS, Flag};
use super::typed::{self, Dialect, Typed};
use super::{
    Invocation, SEGMENT_BYTES_MIN, UsageError, cluster_id, name_of, split_name, unknown_flag,
};
use raftkv_net::ResolverConfig;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::path::PathBuf;

/// The first argument, in the place of a node's name.
pub const COMMAND: &str = "recover";
/// Flags that mean the same as for a node.
const SHARED: [&str; 5] = ["data-dir", "cluster", "segment-bytes", "resolv-conf", "hosts"];

/// The directory that becomes a cluster of its own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoverRequest {
    pub name: String,
    pub number: u64,
    /// The hash of the cluster's name, as in hellos.
    pub cluster_id: u64,
    pub data_dir: PathBuf,
    pub segment_bytes: u64,
    pub resolver: ResolverConfig,
    /// Members whose data the user gives up. Empty: the user has named none.
    pub accept_loss_of: BTreeSet<String>,
}

pub fn flags() -> Vec<&'static Flag> {
    FLAGS.iter().filter(|flag| SHARED.contains(&flag.name)).chain([&ACCEPT_LOSS_OF]).collect()
}

pub fn parse(
    args: Vec<OsString>,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<Invocation, UsageError> {
    let (raw, words) = match typed::read(&flags(), Dialect::FlagsOnly, args, env, not_here)? {
        Typed::Help => return Ok(Invocation::Help),
        Typed::Version => return Ok(Invocation::Version),
        Typed::Values(raw, words) => (raw, words),
    };
    if let [_, other, ..] = &words[..] {
        return Err(UsageError(format!("'{other}': one NAME is recovered at a time")));
    }
    let name = name_of(words, env, "srvraft recover raft-0 --accept-loss-of ...")?;
    let (_, number) = split_name(&name).map_err(UsageError)?;
    Ok(Invocation::Recover(RecoverRequest {
        number,
        cluster_id: cluster_id(&raw.cluster),
        data_dir: raw.data_dir.unwrap_or_else(|| PathBuf::from("data").join(&name)),
        segment_bytes: raw.segment_bytes.max(SEGMENT_BYTES_MIN),
        resolver: ResolverConfig { resolv_conf: raw.resolv_conf, hosts: raw.hosts },
        name,
        accept_loss_of: raw.accept_loss_of,
    }))
}

fn not_here(flag: &str) -> UsageError {
    let bare = flag.trim_start_matches('-');
    if FLAGS.iter().any(|known| known.name == bare) {
        return UsageError(format!("{flag} does not belong to '{COMMAND}'"));
    }
    if bare.starts_with("accept") {
        let known = ACCEPT_LOSS_OF.name;
        return UsageError(format!("there is no {flag} (did you mean --{known}?)"));
    }
    unknown_flag(flag)
}
