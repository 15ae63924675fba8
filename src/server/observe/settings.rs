//! `CONFIG GET`: settings under the names of Redis, so that its tools find them.

use super::View;
use raftkv_kv::{ClusterSetting, DEFAULT_USER, glob};
use raftkv_protocol::redis::known_settings::{self, LOG_LEVELS, Meaning};
use raftkv_protocol::redis::resp::{Version, put_bulk, put_map};
use raftkv_protocol::redis::{ConfigQuery, Setting};
use raftkv_util::sorting;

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
        let wanted = known_settings::all().filter(|(name, _)| is_wanted(name));
        let mut settings: Vec<_> = wanted
            .filter_map(|(name, meaning)| Some((name, self.setting(name, meaning)?)))
            .collect();
        sorting::sort_by(&mut settings, Ord::cmp);
        settings
    }

    /// `None`: the setting has no value here.
    #[cold]
    fn setting(&self, name: &str, meaning: Meaning) -> Option<String> {
        let (redis, stats) = (&self.handlers.redis, &self.handlers.counts.commands);
        let switch = |is_on: bool| if is_on { "yes" } else { "no" };
        let files = redis.saves.files.as_deref();
        let shown =
            redis.node_settings.shown.iter().find(|it| it.0 == name).map(|it| it.1.as_str());
        let text = match (name, meaning) {
            (_, Meaning::Constant(value)) => value,
            ("acl-pubsub-default", _) => shown.unwrap_or("resetchannels"),
            ("appendfsync", _) => redis.node_settings.appendfsync.name(),
            ("appendonly", _) => switch(files.is_none_or(|it| it.is_append_only())),
            ("cluster-enabled", _) => switch(redis.is_cluster_at(self.port)),
            ("daemonize", _) => shown.unwrap_or("no"),
            ("latency-tracking", _) => switch(stats.tracks_latency),
            ("latency-tracking-info-percentiles", _) => {
                &stats.percentiles.iter().map(f64::to_string).collect::<Vec<_>>().join(" ")
            }
            ("loglevel", _) => LOG_LEVELS.iter().rfind(|it| it.1 >= log::max_level())?.0,
            ("maxmemory-policy", _) => self.node.eviction_policy().name(),
            ("notify-keyspace-events", _) => &redis.notifications().to_string(),
            ("port", _) if shown == Some("0") => "0",
            ("protected-mode", _) => switch(redis.node_settings.is_protected),
            ("rdbcompression", _) => switch(files.is_none_or(|it| it.is_compressed())),
            ("shutdown-on-sigint", _) => shutdown_option(files.and_then(|it| it.saves_at_sigint)),
            ("shutdown-on-sigterm", _) => shutdown_option(files.and_then(|it| it.saves_at_sigterm)),
            ("save", _) => {
                let points = files.iter().flat_map(|files| files.points());
                &points.map(|it| format!("{} {}", it.0, it.1)).collect::<Vec<_>>().join(" ")
            }
            // Only the hash of a password is known, so the setting is left out if there is one.
            (Setting::PASSWORD, _) => {
                self.node.users().get(DEFAULT_USER)?.needs_no_password().then_some("")?
            }
            _ => match self.numeric_setting(name) {
                Some(number) => &number.to_string(),
                None => shown.or(self.standalone_setting(name))?,
            },
        };
        Some(text.to_owned())
    }

    fn numeric_setting(&self, name: &str) -> Option<i64> {
        let (redis, node) = (&self.handlers.redis, self.node);
        Some(match name {
            "acllog-max-len" => self.handlers.access.denials.entries_max() as i64,
            "busy-reply-threshold" | "lua-time-limit" => {
                let of_flag = self.handlers.script_runner.time_max(node).as_millis() as u64;
                node.configured(ClusterSetting::ScriptTime).unwrap_or(of_flag) as i64
            }
            "databases" => redis.node_settings.databases.setting as i64,
            "latency-monitor-threshold" => redis.latency.threshold_ms as i64,
            "lfu-decay-time" => redis.node_settings.lfu.decay_minutes as i64,
            "lfu-log-factor" => redis.node_settings.lfu.log_factor as i64,
            "maxclients" => self.config.connections_max as i64,
            // A client that has set 0 expects to read 0, and not the limit that follows from it.
            "maxmemory" => {
                let of_flag = node.maxmemory().unwrap_or(0) as u64;
                node.configured(ClusterSetting::MaxMemory).unwrap_or(of_flag) as i64
            }
            "port" => self.port.address(self.net.local_addr()).port().into(),
            "proto-max-bulk-len" => self.config.limits.value_bytes_max.into(),
            "slowlog-log-slower-than" | "commandlog-execution-slower-than" => {
                redis.slow_log().slower_than()
            }
            "slowlog-max-len" | "commandlog-slow-execution-max-len" => {
                redis.slow_log().entries_max() as i64
            }
            "timeout" => redis.idle_timeout.as_secs_f64().ceil() as i64,
            _ => return None,
        })
    }
}

fn shutdown_option(saves: Option<bool>) -> &'static str {
    match saves {
        None => "default",
        Some(true) => "save",
        Some(false) => "nosave",
    }
}
