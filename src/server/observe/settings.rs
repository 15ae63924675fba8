//! `CONFIG GET`: settings under the names of Redis, so that its tools find them.

use super::View;
use crate::kv::redis::DATABASES;
use crate::kv::{ClusterSetting, DEFAULT_USER, glob};
use crate::protocol::redis::resp::{Version, put_bulk, put_map};
use crate::protocol::redis::{ConfigQuery, Setting};

/// The longest pattern, in bytes.
const CONFIG_PATTERN_BYTES_MAX: usize = 256;

impl View<'_> {
    pub(super) fn put_settings(&self, query: &ConfigQuery, version: Version, out: &mut Vec<u8>) {
        let settings = self.settings(query);
        put_map(out, version, settings.len());
        for (name, value) in settings {
            put_bulk(out, name.as_bytes());
            put_bulk(out, value.as_bytes());
        }
    }

    fn settings(&self, query: &ConfigQuery) -> Vec<(&'static str, String)> {
        let ConfigQuery::Get(patterns) = query;
        let is_wanted = |name: &str| {
            let matches = |pattern: &Vec<u8>| {
                // Longer than every name, so only stars could make it fit; nobody asks like that.
                pattern.len() <= CONFIG_PATTERN_BYTES_MAX
                    && glob::matches(&pattern.to_ascii_lowercase(), name.as_bytes())
            };
            patterns.iter().any(matches)
        };
        let redis = &self.handlers.redis;
        // Only the hash of a password is known, so the setting is left out if there is one.
        let default = self.node.users().get(DEFAULT_USER);
        let is_open = default.is_some_and(|user| user.needs_no_password());
        // A client that has set 0 expects to read 0, and not the limit that follows from it.
        let maxmemory = self.node.configured(ClusterSetting::MaxMemory).map(|it| it as usize);
        let stats = &self.handlers.counts.commands;
        let percentiles: Vec<String> = stats.percentiles.iter().map(f64::to_string).collect();
        let script_ms = self.node.configured(ClusterSetting::ScriptTime);
        let script_ms =
            script_ms.unwrap_or(redis.script_runner().time_max(self.node).as_millis() as u64);
        let mut settings: Vec<_> = [
            (Setting::DENIALS_MAX, self.handlers.access.denials.entries_max().to_string()),
            (Setting::TRACKS_LATENCY, if stats.tracks_latency { "yes" } else { "no" }.to_owned()),
            (Setting::PERCENTILES, percentiles.join(" ")),
            (
                "cluster-enabled",
                if redis.is_cluster_at(self.port) { "yes" } else { "no" }.to_string(),
            ),
            ("databases", DATABASES.to_string()),
            (Setting::LATENCY_THRESHOLD, redis.latency.threshold_ms.to_string()),
            ("maxclients", self.config.connections_max.to_string()),
            (Setting::MAX_MEMORY, maxmemory.or(self.node.maxmemory()).unwrap_or(0).to_string()),
            (Setting::POLICY, self.node.eviction_policy().name().to_owned()),
            (Setting::NOTIFICATIONS, redis.notifications().to_string()),
            ("port", self.port.address(self.net.local_addr()).port().to_string()),
            ("proto-max-bulk-len", self.config.limits.value_bytes_max.to_string()),
            (Setting::SLOWER_THAN, redis.slow_log().slower_than().to_string()),
            (Setting::SLOW_ENTRIES_MAX, redis.slow_log().entries_max().to_string()),
            (Setting::IDLE_TIMEOUT, redis.idle_timeout.as_secs_f64().ceil().to_string()),
        ]
        .into_iter()
        .chain(Setting::SCRIPT_TIME.map(|name| (name, script_ms.to_string())))
        .chain(Setting::CONSTANT.map(|(name, value)| (name, value.to_owned())))
        .chain(self.standalone_settings().iter().map(|(name, value)| (*name, (*value).to_owned())))
        .chain(is_open.then(|| (Setting::PASSWORD, String::new())))
        .filter(|(name, _)| is_wanted(name))
        .collect();
        settings.sort();
        settings
    }
}
