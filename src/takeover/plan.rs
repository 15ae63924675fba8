//! The command line with which the server runs `cltraft`. It is private to the two programs, and names
//! their version, because a newer `cltraft` would write data that the server cannot read.

use super::RedisFiles;
use raftkv_config::Config;
use raftkv_kv::Limits;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::str::FromStr;

const FLAG: &str = concat!("--take-over-for-", env!("CARGO_PKG_VERSION"));

pub struct TakeoverPlan {
    pub files: RedisFiles,
    pub data_dir: PathBuf,
    pub name: String,
    pub cluster: String,
    pub address: String,
    /// The node is the only initial member of its cluster.
    pub is_single: bool,
    pub limits: Limits,
    pub memory_limit_bytes: usize,
    pub databases: usize,
}

/// Each word ends in a zero byte. [`TakeoverPlan::from_arguments`] reads them in the same order.
pub(super) fn command_line(
    program: &Path,
    config: &Config,
    files: &RedisFiles,
    databases: usize,
) -> Vec<u8> {
    let text = format!(
        "{}\0{}\0{}\0{}\0{}\0{}\0{}\0{}\0{}\0{}\0{}\0{}\0{databases}\0",
        files.dbfilename,
        files.appendonly,
        files.appendfilename,
        files.appenddirname,
        files.aof_load_truncated,
        config.name,
        config.cluster,
        config.advertise,
        config.members.len() == 1 && config.members.contains_key(&config.number),
        config.limits.key_bytes_max,
        config.limits.value_bytes_max,
        config.memory_limit.unwrap_or(usize::MAX),
    );
    let [program, dir, data_dir] =
        [program, &files.dir, &config.data_dir].map(|path| path.as_os_str().as_encoded_bytes());
    [program, FLAG.as_bytes(), dir, data_dir, text.as_bytes()].join(&0)
}

impl TakeoverPlan {
    /// `None`: the arguments are not those of a server of this version.
    pub fn from_arguments(words: &mut dyn Iterator<Item = OsString>) -> Option<Self> {
        words.next().filter(|word| word == FLAG)?;
        let dir = words.next()?.into();
        Some(TakeoverPlan {
            data_dir: words.next()?.into(),
            files: RedisFiles {
                dir,
                dbfilename: parse_next(words)?,
                appendonly: parse_next(words)?,
                appendfilename: parse_next(words)?,
                appenddirname: parse_next(words)?,
                aof_load_truncated: parse_next(words)?,
            },
            name: parse_next(words)?,
            cluster: parse_next(words)?,
            address: parse_next(words)?,
            is_single: parse_next(words)?,
            limits: Limits {
                key_bytes_max: parse_next(words)?,
                value_bytes_max: parse_next(words)?,
            },
            memory_limit_bytes: parse_next(words)?,
            databases: parse_next(words)?,
        })
    }
}

fn parse_next<T: FromStr>(words: &mut dyn Iterator<Item = OsString>) -> Option<T> {
    words.next()?.to_str()?.parse().ok()
}
