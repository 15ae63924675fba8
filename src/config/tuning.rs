//! The flags that are newer than [`super::Config`]. Programs may name all its fields, so it gets no
//! more.

use super::typed::{self, Typed};
use super::{Password, RedisPorts, UsageError, node_flags, unknown_flag};
use crate::kv::{Evictable, EvictionPolicy, Protected};
use crate::util::watched_files::read_file;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tuning {
    pub(crate) script_timeout: Duration,
    pub(crate) evictable: Evictable,
    pub(crate) eviction_policy: EvictionPolicy,
    pub(crate) stop_delay: Duration,
    pub(crate) undo_time: Duration,
    pub(crate) protected_queues: Vec<Protected>,
    /// From `--requirepass`, or from `password_file`.
    pub(crate) passwords: Vec<Password>,
    pub(crate) password_file: Option<PathBuf>,
    pub(crate) join_passwords: Vec<Password>,
    /// The domain in which nodes find each other by their names, if there is no `--peers`.
    pub(crate) subdomain: Option<String>,
    pub(crate) is_cluster_mode: bool,
    pub(crate) redis_ports: RedisPorts,
    pub(crate) has_direct_messages: bool,
    /// Whether `--advertise` or `--peers` was given. A single node's `Config` has defaults for both.
    pub(crate) has_address: bool,
    /// The same for `--http`.
    pub(crate) has_http: bool,
}

fn read_passwords(flag: &str, path: Option<&Path>) -> Result<Vec<Password>, UsageError> {
    let Some(path) = path else { return Ok(Vec::new()) };
    let passwords = read_file(path).and_then(|bytes| Password::all_in(&bytes));
    passwords.map_err(|what| UsageError(format!("{flag}: {what}")))
}

/// The passwords of `flag`, or of its counterpart that names a file.
pub(super) fn passwords_of_flags(
    flag: &str,
    password: Option<&Password>,
    file: Option<&Path>,
) -> Result<Vec<Password>, UsageError> {
    match (password, file) {
        (Some(_), Some(_)) => {
            Err(UsageError(format!("give either {flag} or {flag}-file, not both")))
        }
        (Some(password), None) => Ok(vec![password.clone()]),
        (None, path) => read_passwords(&format!("{flag}-file"), path),
    }
}

impl Tuning {
    /// From the same command line and environment as [`super::Config::from_args`]. Reads the files
    /// with passwords.
    #[cold]
    pub fn from_args(
        args: impl IntoIterator<Item = OsString>,
        env: impl Fn(&str) -> Option<String>,
    ) -> Result<Tuning, UsageError> {
        let flags = node_flags();
        match typed::read(&flags, args.into_iter().collect::<Vec<_>>(), &env, unknown_flag)? {
            Typed::Values(raw, _) => Ok(Tuning {
                redis_ports: RedisPorts::check(&raw)?,
                passwords: passwords_of_flags(
                    "--requirepass",
                    raw.password.as_ref(),
                    raw.password_file.as_deref(),
                )?,
                password_file: raw.password_file,
                join_passwords: read_passwords(
                    "--join-password-file",
                    raw.join_password_file.as_deref(),
                )?,
                subdomain: env("MISUBDOMINIODNS")
                    .filter(|it| !it.is_empty() && raw.peers.is_none()),
                script_timeout: raw.script_timeout,
                evictable: raw.evictable,
                eviction_policy: raw.eviction_policy,
                stop_delay: raw.stop_delay,
                undo_time: raw.undo_time,
                protected_queues: raw.protect_queues,
                is_cluster_mode: raw.is_cluster_mode,
                has_direct_messages: raw.has_direct_messages,
                has_address: raw.advertise.is_some() || raw.peers.is_some(),
                has_http: raw.http.is_some(),
            }),
            Typed::Help | Typed::Version => Ok(Tuning::default()),
        }
    }
}

impl Default for Tuning {
    fn default() -> Self {
        Tuning::from_args([], |_| None).expect("the defaults of the flags are valid")
    }
}
