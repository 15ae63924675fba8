//! Follows the settings in the log, and ends those whose flag the operator has changed since. The
//! start of a single node ends all of them, as in Redis.

use super::Server;
use super::handlers::redis::held_pops::SETTLE_TICKET;
use super::handlers::redis::settings::{flag_of, warn_of_high_maxmemory};
use log::{info, warn};
use raftkv_kv::{ClusterSetting, Grant, Override, Request, SettingChange};
use raftkv_node::{Routing, Ticket};
use raftkv_raft::number;
use raftkv_wal::Disk;

/// The ticket of the node's own changes of settings and users. No client's request has it.
pub(super) const SETTINGS_TICKET: Ticket = SETTLE_TICKET - 1;

impl<D: Disk> Server<D> {
    /// Once a turn, after the events of its entries were passed on under the earlier settings.
    #[inline]
    pub(super) fn follow_settings(&mut self) {
        let (node, redis) = (self.replica.inputs(), &mut self.handlers.redis);
        if redis.logged_settings == *node.machine().settings() {
            return;
        }
        let before = redis.logged_settings.without_archive();
        redis.logged_settings = *node.machine().settings();
        node.follow_cache_settings(self.config.store_bytes_max, self.config.memory_limit);
        node.spread_commit();
        if before == redis.logged_settings.without_archive() {
            return;
        }
        info!(
            "after CONFIG SET, maxmemory is {}, maxmemory-policy is {} \
             and notify-keyspace-events is '{}'",
            node.maxmemory().unwrap_or(0),
            node.eviction_policy().name(),
            redis.notifications()
        );
        if before.get(ClusterSetting::MaxMemory)
            != redis.logged_settings.get(ClusterSetting::MaxMemory)
        {
            warn_of_high_maxmemory(node, &self.config);
        }
    }

    /// A restart of Redis ends every `CONFIG SET`, so the operator may expect that here too.
    #[cold]
    pub(super) fn warn_of_overrides(&self) {
        let node = self.replica.node();
        for it in node.machine().settings().overrides() {
            let name = match it.setting {
                ClusterSetting::MaxMemory => "maxmemory",
                ClusterSetting::Policy => "maxmemory-policy",
                ClusterSetting::ScriptTime => "busy-reply-threshold",
                ClusterSetting::Notifications => "notify-keyspace-events",
                ClusterSetting::Archive => continue,
            };
            // A changed flag is about to end the override.
            if it.value != it.flag && it.flag == flag_of(it.setting, &self.config, node) {
                warn!(
                    "an earlier CONFIG SET {name} outlasts restarts, and overrides this node's \
                     settings. If that is not meant, set the value back with CONFIG SET"
                );
            }
        }
    }

    /// Once a tick. The node does not serve until this write has its answer.
    pub(super) fn end_overrides_at_start(&mut self) {
        let node = self.replica.node();
        if !self.start_writes.ends_overrides || self.has_own_write || !node.has_caught_up_once() {
            return;
        }
        self.start_writes.ends_overrides = false;
        let settings = node.machine().settings().without_archive();
        let changes: Vec<_> = settings.overrides().map(SettingChange::Remove).collect();
        if !changes.is_empty() {
            info!("the restart ends the values of CONFIG SET, so the settings hold again");
            self.submit_own_write(SettingChange::to_entry(&changes));
        }
    }

    /// Once a tick. Nodes may have different flags, so only the node that took the command can tell a
    /// change, as long as it is a member.
    pub(super) fn end_outdated_overrides(&mut self) {
        let (node, config) = (self.replica.node(), &self.config);
        if self.has_own_write || !node.service().is_up_to_date() || !node.reaches_leader() {
            return;
        }
        let is_outdated = |it: &Override| {
            let mut members = node.raft().membership().members.keys();
            it.flag != flag_of(it.setting, config, node)
                && !members.any(|id| *id != node.raft().id() && number(*id) == it.node)
        };
        let outdated = node.machine().settings().overrides().filter(is_outdated);
        let changes: Vec<_> = outdated.map(SettingChange::Remove).collect();
        if changes.is_empty() {
            return;
        }
        info!("a flag has changed since CONFIG SET replaced its value, so the flag holds again");
        self.submit_own_write(SettingChange::to_entry(&changes));
    }

    pub(super) fn submit_own_write(&mut self, command: Vec<u8>) {
        self.has_own_write = true;
        let request = Request::Write { command: command.into() };
        let routing = Routing::Forward { client: 0, after: 0 };
        self.replica.inputs().request_as(
            Grant::UNCONDITIONAL.encode(),
            SETTINGS_TICKET,
            request,
            routing,
        );
    }
}
