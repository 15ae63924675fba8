//! `CONFIG SET`. The settings of the slow log stay at this node, and those of notifications,
//! eviction and scripts are shared with all members ([`SharedSetting`], [`CacheSettings`]).

use super::{RedisHandler, RedisState};
use crate::config::Config;
use crate::node::{CacheSettings, Configured, Node};
use crate::protocol::acl::short_password_warning;
use crate::protocol::binary::setting::SharedSetting;
use crate::protocol::redis::resp::{Version, put_array, put_bulk};
use crate::protocol::redis::{ConfigQuery, PasswordChange, Setting, Shape};
use crate::server::admission::Step;
use crate::server::handlers::Handlers;
use crate::server::handlers::context::{Context, Question};
use crate::util::stamp::unix_ms;
use log::{info, warn};
use std::time::Duration;

impl RedisHandler {
    pub(super) fn set_password(
        &mut self,
        context: &mut Context<'_>,
        change: PasswordChange,
    ) -> Step {
        if let Some(user) = &change.short_for {
            warn!("{}", short_password_warning(user));
        }
        if change.keeps_login {
            self.info.login.keep(context.node.users());
        }
        self.ask_store(context, change.request, Shape::Plain.into())
    }

    pub fn configure(&mut self, context: &mut Context<'_>, settings: &[Setting]) -> Step {
        for setting in settings {
            if let Setting::Fixed { name, value, error } = setting
                && !self.has_setting(context, name, value)
            {
                return context.say_error(self, error);
            }
        }
        let Handlers { redis: state, counts, access, .. } = &mut *context.shared;
        let mut cache = context.node.cache_settings();
        for setting in settings {
            match setting.clone() {
                Setting::Notifications(notifications) => {
                    // It replaces the present one, even if that came from a clock that is ahead.
                    let set_at_ms = unix_ms().max(state.setting.set_at_ms.saturating_add(1));
                    state.adopt_setting(SharedSetting { set_at_ms, notifications });
                }
                Setting::MaxMemory(bytes) => {
                    cache.maxmemory = Some(Configured::after(cache.maxmemory, bytes, unix_ms()));
                }
                Setting::Policy(policy) => {
                    cache.policy = Some(Configured::after(cache.policy, policy, unix_ms()));
                }
                Setting::SlowerThan(micros) => state.slow_log.set_slower_than(micros),
                Setting::SlowEntriesMax(entries) => state.slow_log.set_entries_max(entries),
                Setting::LatencyThreshold(ms) => state.latency.threshold_ms = ms,
                Setting::IdleTimeout(seconds) => state.idle_timeout = Duration::from_secs(seconds),
                Setting::ScriptTime(ms) => {
                    cache.script_time_ms =
                        Some(Configured::after(cache.script_time_ms, ms, unix_ms()));
                }
                Setting::DenialsMax(entries) => access.denials.set_entries_max(entries),
                Setting::TracksLatency(is_on) => counts.commands.tracks_latency = is_on,
                Setting::Percentiles(percentiles) => counts.commands.percentiles = percentiles,
                Setting::Fixed { .. } => {}
            }
        }
        adopt_cache_settings(context.node, cache, context.config);
        context.say_ok(self)
    }

    /// Whether `CONFIG GET` gives this value.
    fn has_setting(&self, context: &Context<'_>, name: &[u8], value: &[u8]) -> bool {
        let mut expected = Vec::new();
        put_array(&mut expected, 2);
        put_bulk(&mut expected, name);
        put_bulk(&mut expected, value);
        let query = ConfigQuery::Get(vec![name.to_vec()]);
        context.answer_in(Version::Resp2, &Question::Config(&query), Some(self)) == expected
    }
}

/// Takes the settings of a client or a member, and logs a change.
pub(crate) fn adopt_cache_settings(node: &mut Node, settings: CacheSettings, config: &Config) {
    let before = (node.maxmemory(), node.eviction_policy());
    node.adopt_cache_settings(settings, config.memory_limit);
    if before != (node.maxmemory(), node.eviction_policy()) {
        info!(
            "after CONFIG SET, maxmemory is {} and maxmemory-policy is {}. That holds until all nodes \
             are down at once; the flags of the same names make it permanent",
            node.maxmemory().unwrap_or(0),
            node.eviction_policy().name()
        );
    }
}

impl RedisState {
    pub fn setting(&self) -> SharedSetting {
        self.setting
    }

    /// Takes this setting, unless a newer one is known.
    pub fn adopt_setting(&mut self, setting: SharedSetting) {
        if setting <= self.setting {
            return;
        }
        if setting.notifications != self.setting.notifications {
            info!(
                "a client has set notify-keyspace-events to '{}'. That holds until all nodes are down \
                 at once; --notify-keyspace-events makes it permanent",
                setting.notifications
            );
        }
        self.setting = setting;
    }
}
