//! How a node behaves as a Redis, from its flags and from Redis's own settings.

use super::flags::Raw;
use super::{ProcessSettings, RedisPorts, UsageError};
use raftkv_kv::{Evictable, EvictionPolicy, Protected};
use raftkv_protocol::redis::DisabledCommands;
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RedisConfig {
    pub ports: RedisPorts,
    pub script_timeout: Duration,
    pub evictable: Evictable,
    pub eviction_policy: EvictionPolicy,
    pub protected_queues: Vec<Protected>,
    pub is_cluster_mode: bool,
    pub has_direct_messages: bool,
    pub disabled_commands: DisabledCommands,
    /// What is doubtful about Redis's settings.
    pub warnings: Vec<String>,
    /// Whether a setting that is not given has Redis's default.
    pub has_its_defaults: bool,
    /// Those of Redis's settings that no flag holds, by name.
    pub settings: Vec<(&'static str, String)>,
    /// Redis would write its files by itself.
    pub(super) saves_files: bool,
    /// The settings ask for no persistence. The start turns this off if it finds data.
    pub keeps_nothing: bool,
    pub process: ProcessSettings,
}

impl RedisConfig {
    /// Redis's setting of that name.
    pub fn databases(&self) -> usize {
        let given = self.settings.iter().find(|it| it.0 == "databases");
        given.and_then(|it| it.1.parse().ok()).unwrap_or(raftkv_kv::redis::USUAL_DATABASES)
    }

    #[cold]
    pub(super) fn check(
        raw: &Raw,
        env: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Self, UsageError> {
        Ok(RedisConfig {
            ports: RedisPorts::check(raw)?,
            script_timeout: raw.script_timeout,
            evictable: raw.evictable.clone(),
            eviction_policy: raw.eviction_policy,
            protected_queues: raw.protect_queues.clone(),
            is_cluster_mode: raw.is_cluster_mode,
            has_direct_messages: raw.has_direct_messages,
            disabled_commands: raw.redis.disabled_commands.clone(),
            warnings: raw.redis.warnings.clone(),
            has_its_defaults: raw.redis.has_its_defaults,
            settings: raw.redis.given.clone(),
            saves_files: raw.redis.has_its_defaults && raw.redis.asks_for_files(),
            keeps_nothing: raw.redis.has_its_defaults
                && !raw.redis.asks_for_files()
                && ["data-dir", "advertise", "peers"].iter().all(|it| !raw.given.contains(it)),
            process: ProcessSettings::of(&raw.redis, env),
        })
    }
}
