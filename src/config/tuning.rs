//! The flags that are newer than [`super::Config`]. Programs may name all its fields, so it gets no
//! more.

use super::typed::{self, Typed};
use super::{UsageError, node_flags, unknown_flag};
use crate::kv::{Evictable, PasswordHash, Protected};
use crate::protocol::acl::{PASSWORD_CHARS_MIN, hash_password};
use std::ffi::OsString;
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tuning {
    pub(crate) script_timeout: Duration,
    pub(crate) evictable: Evictable,
    pub(crate) stop_delay: Duration,
    pub(crate) protected_queues: Vec<Protected>,
    pub(crate) password: Option<Password>,
    pub(crate) is_cluster_mode: bool,
}

/// What is kept of `--requirepass`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Password {
    pub hash: PasswordHash,
    pub is_short: bool,
}

impl Password {
    /// As in Redis, an empty one is none.
    pub(super) fn of(text: &str) -> Option<Password> {
        let (hash, is_short) = (hash_password(text.as_bytes()), text.len() < PASSWORD_CHARS_MIN);
        (!text.is_empty()).then_some(Password { hash, is_short })
    }
}

impl Tuning {
    /// From the same command line and environment as [`super::Config::from_args`].
    pub fn from_args(
        args: impl IntoIterator<Item = OsString>,
        env: impl Fn(&str) -> Option<String>,
    ) -> Result<Tuning, UsageError> {
        let flags = node_flags();
        match typed::read(&flags, args.into_iter().collect::<Vec<_>>(), &env, unknown_flag)? {
            Typed::Values(raw, _) => Ok(Tuning {
                script_timeout: raw.script_timeout,
                evictable: raw.evictable,
                stop_delay: raw.stop_delay,
                protected_queues: raw.protect_queues,
                password: raw.password,
                is_cluster_mode: raw.is_cluster_mode,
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
