//! The flags that are newer than [`super::Config`]. Programs may name all its fields, so it gets no
//! more.

use super::by_node::{ByNode, LeaseReads};
use super::flags::Raw;
use super::typed::{Dialect, Typed};
use super::{DeclaredUser, Password, ProcessSettings, RedisPorts, UsageError, read_node, users};
use crate::kv::{Evictable, EvictionPolicy, Protected};
use crate::protocol::redis::DisabledCommands;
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
    pub(crate) lease_reads: ByNode<LeaseReads>,
    pub(crate) leader_priority: ByNode<u8>,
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
    pub(super) has_segment_bytes: bool,
    pub(super) has_snapshot_log_bytes: bool,
    /// The size from which a cache evicts, so that its log and snapshots fit on the disk.
    pub(crate) disk_cache_bytes: Option<usize>,
    pub(crate) disabled_commands: DisabledCommands,
    /// What is doubtful about Redis's settings.
    pub(crate) warnings: Vec<String>,
    pub(crate) is_protected: bool,
    pub(crate) trusted_hosts: Vec<String>,
    /// With these settings, releases up to 0.8.0 have served other machines without a password.
    pub(crate) was_open_by_default: bool,
    pub(crate) has_redis_defaults: bool,
    pub(crate) users: Vec<DeclaredUser>,
    /// Those of Redis's settings that no flag holds, by name.
    pub(crate) redis_settings: Vec<(&'static str, String)>,
    process: ProcessSettings,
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

fn was_open_by_default(raw: &Raw) -> bool {
    let binds = raw.redis.binds.iter().map(|it| it.ip);
    let is_public = binds.chain(raw.listen.map(|it| it.ip())).any(|ip| !ip.is_loopback());
    is_public && !raw.redis.has_its_defaults && !raw.given.contains("protected-mode")
}

impl Tuning {
    /// From the same command line and environment as [`super::Config::from_args`]. Reads the files
    /// with passwords.
    #[cold]
    pub fn from_args(
        args: impl IntoIterator<Item = OsString>,
        env: impl Fn(&str) -> Option<String>,
    ) -> Result<Tuning, UsageError> {
        match read_node(args.into_iter().collect(), Dialect::Node, &env)? {
            Typed::Values(raw, _) => Tuning::check(&raw, &env),
            Typed::Help | Typed::Version => Ok(Tuning::default()),
        }
    }

    #[cold]
    pub(super) fn check(
        raw: &Raw,
        env: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Tuning, UsageError> {
        let passwords = passwords_of_flags(
            "--requirepass",
            raw.password.as_ref(),
            raw.password_file.as_deref(),
        )?;
        let mut join_passwords =
            read_passwords("--join-password-file", raw.join_password_file.as_deref())?;
        if join_passwords.is_empty() {
            join_passwords.extend(raw.redis.join_password.clone());
        }
        Ok(Tuning {
            redis_ports: RedisPorts::check(raw)?,
            users: users::check(&raw.redis, &passwords).map_err(UsageError)?,
            passwords,
            password_file: raw.password_file.clone(),
            join_passwords,
            subdomain: env("MISUBDOMINIODNS").filter(|it| !it.is_empty() && raw.peers.is_none()),
            script_timeout: raw.script_timeout,
            evictable: raw.evictable.clone(),
            eviction_policy: raw.eviction_policy,
            stop_delay: raw.stop_delay,
            lease_reads: raw.lease_reads.clone(),
            leader_priority: raw.leader_priority.clone(),
            undo_time: raw.undo_time,
            protected_queues: raw.protect_queues.clone(),
            is_cluster_mode: raw.is_cluster_mode,
            has_direct_messages: raw.has_direct_messages,
            has_address: raw.given.contains("advertise") || raw.given.contains("peers"),
            has_http: raw.given.contains("http"),
            has_segment_bytes: raw.given.contains("segment-bytes"),
            has_snapshot_log_bytes: raw.given.contains("snapshot-log-bytes"),
            disk_cache_bytes: None,
            disabled_commands: raw.redis.disabled_commands.clone(),
            warnings: raw.redis.warnings.clone(),
            is_protected: raw.is_protected,
            trusted_hosts: raw.trusted_hosts.clone(),
            was_open_by_default: was_open_by_default(raw),
            has_redis_defaults: raw.redis.has_its_defaults,
            redis_settings: raw.redis.given.clone(),
            process: ProcessSettings::of(&raw.redis, env),
        })
    }

    pub fn process(&self) -> &ProcessSettings {
        &self.process
    }
}

impl Default for Tuning {
    fn default() -> Self {
        Tuning::from_args([], |_| None).expect("the defaults of the flags are valid")
    }
}
