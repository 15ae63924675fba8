//! The command line of `srvraft leave-if-scaled-down`. Name and directory come from the same places
//! as those of the node.

use super::flags::{FLAGS, Flag};
use super::typed::{self, Dialect, Typed};
use super::{Invocation, UsageError, name_of, split_name, unknown_flag};
use std::ffi::OsString;
use std::path::PathBuf;

/// The first argument, in the place of a node's name.
pub const COMMAND: &str = "leave-if-scaled-down";

/// The pod whose node may have to leave.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaveRequest {
    /// The name of the StatefulSet.
    pub set: String,
    pub ordinal: u64,
    pub data_dir: PathBuf,
}

pub fn flags() -> Vec<&'static Flag> {
    FLAGS.iter().filter(|flag| flag.name == "data-dir").collect()
}

pub fn parse(
    args: Vec<OsString>,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<Invocation, UsageError> {
    let (raw, words) = match typed::read(&flags(), Dialect::FlagsOnly, args, env, unknown_flag)? {
        Typed::Help => return Ok(Invocation::Help),
        Typed::Version => return Ok(Invocation::Version),
        Typed::Values(raw, words) => (raw, words),
    };
    let name = name_of(words, env, "the pod's name, such as raft-3")?;
    let (set, ordinal) = split_name(&name).map_err(UsageError)?;
    Ok(Invocation::Leave(LeaveRequest {
        set: set.to_owned(),
        ordinal,
        data_dir: raw.data_dir.unwrap_or_else(|| PathBuf::from("data").join(&name)),
    }))
}
