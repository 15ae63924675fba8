//! `CONFIG SET`. The settings of the slow log stay at this node, and that of notifications is shared
//! with all members ([`SharedSetting`]).

use super::{RedisHandler, RedisState};
use crate::protocol::acl::short_password_warning;
use crate::protocol::binary::setting::SharedSetting;
use crate::protocol::redis::{PasswordChange, Setting, Shape};
use crate::server::admission::Step;
use crate::server::handlers::context::Context;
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
            self.info.login.keep(context.node.machine().users());
        }
        self.ask_store(context, change.request, Shape::Plain.into())
    }

    pub fn configure(&mut self, context: &mut Context<'_>, settings: &[Setting]) -> Step {
        let state = &mut context.shared.redis;
        for setting in settings {
            match *setting {
                Setting::Notifications(notifications) => {
                    // It replaces the present one, even if that came from a clock that is ahead.
                    let set_at_ms = unix_ms().max(state.setting.set_at_ms.saturating_add(1));
                    state.adopt_setting(SharedSetting { set_at_ms, notifications });
                }
                Setting::SlowerThan(micros) => state.slow_log.set_slower_than(micros),
                Setting::SlowEntriesMax(entries) => state.slow_log.set_entries_max(entries),
                Setting::LatencyThreshold(ms) => state.latency.threshold_ms = ms,
                Setting::IdleTimeout(seconds) => state.idle_timeout = Duration::from_secs(seconds),
            }
        }
        context.say_ok(self)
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
