//! `CONFIG SET`. The settings of notifications, eviction and scripts are an entry of the log, and the
//! others stay at this node.

use super::pending::Pending;
use super::{FileSaves, RedisHandler, RedisState};
use crate::admission::Step;
use crate::handlers::context::{Context, Question};
use crate::handlers::counts::ClientCounts;
use crate::handlers::users::Access;
use crate::handlers::{Handler, Handlers};
use log::warn;
use raftkv_config::Config;
use raftkv_kv::redis::USUAL_DATABASES;
use raftkv_kv::{ClusterSetting, Override, Request, SettingChange};
use raftkv_node::{AppendFsync, LfuSettings, Node, RequestKind, store_share};
use raftkv_protocol::acl::short_password_warning;
use raftkv_protocol::redis::known_settings::{self, is_secret};
use raftkv_protocol::redis::resp::{Version, put_array, put_bulk};
use raftkv_protocol::redis::stock_settings::is_stock_line;
use raftkv_protocol::redis::{
    ConfigQuery, DisabledCommands, Notifications, PasswordChange, Setting, Shape,
};
use raftkv_raft::number;
use std::cell::Cell;
use std::time::Duration;

const NO_LOG_TO_APPEND: &str = "ERR CONFIG SET failed (possibly related to argument 'appendonly') - \
    this node keeps no log: run SAVE, restart it, and send the command again";
const NAMES_PER_LINE: usize = 16;
/// Tools expect `CONFIG GET` to have these settings even if nobody has given them.
const REDIS_DEFAULTS: [(&str, &str); 6] = [
    ("appenddirname", "appendonlydir"),
    ("appendfilename", "appendonly.aof"),
    ("dbfilename", "dump.rdb"),
    ("hz", "10"),
    ("tcp-keepalive", "300"),
    ("unixsocket", ""),
];

/// The settings of this node that no other part of the handlers holds.
#[derive(Default)]
pub(crate) struct NodeSettings {
    pub is_protected: bool,
    pub appendfsync: AppendFsync,
    /// The settings or `CONFIG SET` have named it.
    pub is_appendfsync_given: bool,
    pub lfu: LfuSettings,
    pub disabled_commands: DisabledCommands,
    pub databases: DatabaseCount,
    /// The values that `CONFIG GET` only repeats.
    pub shown: Vec<(&'static str, String)>,
    /// The settings without effect that the log has named.
    named: Vec<&'static str>,
}

/// The setting `databases`.
pub(crate) struct DatabaseCount {
    pub setting: usize,
    /// It never falls, or a queue would lose its database whenever it is empty.
    reachable: Cell<usize>,
}

impl DatabaseCount {
    fn new(setting: usize) -> Self {
        DatabaseCount { setting, reachable: Cell::new(setting) }
    }

    /// How many databases clients may name. A lowered setting or a restore must hide no keys.
    pub fn reachable(&self, node: &Node) -> usize {
        let filled = node.machine().store().saved_databases().count();
        // A start passes through earlier states.
        if filled > self.reachable.get() && node.has_caught_up_once() {
            warn!(
                "database {} has keys, so it stays reachable for now: set databases {filled}",
                filled - 1
            );
            self.reachable.set(filled);
        }
        self.reachable.get()
    }
}

impl Default for DatabaseCount {
    fn default() -> Self {
        DatabaseCount::new(USUAL_DATABASES)
    }
}

impl NodeSettings {
    pub fn default_dialect(&self) -> Option<&str> {
        let given = self.shown.iter().find(|(name, _)| *name == known_settings::DEFAULT_DIALECT);
        given.map(|(_, dialect)| dialect.as_str())
    }

    /// `files` is `None` at a node that has replaced no Redis, and has only its log.
    fn configure_saves(&mut self, setting: Setting, files: Option<&mut FileSaves>) {
        match (setting, files) {
            (Setting::SavePoints(points), Some(files)) => files.set_points(points),
            (Setting::AppendOnly(is_on), Some(files)) => files.set_append_only(is_on),
            (Setting::RdbCompression(is_on), Some(files)) => files.set_compression(is_on),
            (Setting::SavesAtSigint(saves), Some(files)) => files.saves_at_sigint = saves,
            (Setting::SavesAtSigterm(saves), Some(files)) => files.saves_at_sigterm = saves,
            (Setting::SavePoints(points), None) if !points.is_empty() => {
                self.note_without_effect("save", None);
            }
            (Setting::AppendOnly(false), None) => self.note_without_effect("appendonly", None),
            _ => {}
        }
    }

    fn note_without_effect(&mut self, name: &'static str, shown: Option<String>) {
        if let Some(value) = shown {
            self.shown.retain(|(known, _)| *known != name);
            self.shown.push((name, value));
        }
        if !self.named.contains(&name) {
            self.named.push(name);
        }
    }
}

fn warn_if_partly_obeyed(name: &str, value: &str) {
    if name == "acl-pubsub-default" && value.eq_ignore_ascii_case("allchannels") {
        warn!("{name} covers only declared users: add the rule allchannels to ACL SETUSER");
    }
}

impl Handlers {
    /// Takes Redis's settings from the command line and the configuration file, which are valid.
    #[cold]
    pub(crate) fn configure_at_start(&mut self, config: &Config) {
        for warning in &config.redis.warnings {
            warn!("{warning}");
        }
        self.redis.node_settings.disabled_commands = config.redis.disabled_commands.clone();
        self.redis.node_settings.databases = DatabaseCount::new(config.redis.databases());
        let given = &config.redis.settings;
        for (name, value) in REDIS_DEFAULTS {
            if config.redis.has_its_defaults && given.iter().all(|it| it.0 != name) {
                self.redis.node_settings.shown.push((name, value.to_owned()));
            }
        }
        let mut settings = Vec::new();
        if config.redis.has_its_defaults {
            settings.push(Setting::SavePoints(FileSaves::DEFAULT_POINTS.to_vec()));
        }
        for (name, value) in given {
            warn_if_partly_obeyed(name, value);
            let Some((name, meaning)) = known_settings::find(name.as_bytes()) else { continue };
            match meaning.parse(name, value) {
                Ok(Some(Setting::WithoutEffect { shown, .. })) if is_stock_line(name, value) => {
                    self.redis.node_settings.shown.extend(shown.map(|value| (name, value)));
                }
                Ok(Some(setting)) => settings.push(setting),
                _ if is_secret(name) => {}
                _ => self.redis.node_settings.shown.push((name, value.clone())),
            }
        }
        self.redis.configure_node(&settings, &mut self.access, &mut self.counts);
    }
}

impl RedisHandler {
    pub(super) fn set_password(
        &mut self,
        context: &mut Context<'_>,
        change: PasswordChange,
    ) -> Step {
        if let Some(user) = &change.short_for {
            warn!("{}", short_password_warning(user));
        }
        if let Some(tried) = &change.required {
            context.shared.access.note_tried_password(context.node, tried);
        }
        // A connection that is `default` without a password stays logged in.
        if change.required.is_some_and(|passwords| !passwords.is_empty()) {
            self.info.login.keep(context.node.users());
            keep_other_logins(context);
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
            if matches!(setting, Setting::AppendOnly(true)) && context.node.keeps_nothing() {
                return context.say_error(self, NO_LOG_TO_APPEND);
            }
        }
        if let Some(request) = entry_of(settings, context) {
            self.submit(context, Pending::Configure(settings.into()), RequestKind::Alone, request);
            return Ok(());
        }
        let Handlers { redis, counts, access, .. } = &mut *context.shared;
        redis.configure_node(settings, access, counts);
        let is_always = |it: &Setting| matches!(it, Setting::AppendFsync(AppendFsync::Always));
        if settings.iter().any(is_always) && context.node.syncing().has_unsynced() {
            return self.say_ok_after_sync(context);
        }
        context.say_ok(self)
    }

    /// Whether `CONFIG GET` gives this value.
    pub(super) fn has_setting(&self, context: &Context<'_>, name: &[u8], value: &[u8]) -> bool {
        let mut expected = Vec::new();
        put_array(&mut expected, 2);
        put_bulk(&mut expected, name);
        put_bulk(&mut expected, value);
        let query = ConfigQuery::Get(vec![name.to_vec()]);
        context
            .answer_in(Version::Resp2, &Question::Config(&query), Some(self))
            .eq_ignore_ascii_case(&expected)
    }
}

/// As in Redis, open connections need no login after `CONFIG SET requirepass`. That is safe only at a
/// single node: a member that lags or is cut off admits clients after the cluster has got its password.
fn keep_other_logins(context: &mut Context<'_>) {
    let node = &*context.node;
    if node.raft().membership().members.len() > 1 || !node.service().is_up_to_date() {
        return;
    }
    for conn in context.shared.all.keys() {
        if let Some(Handler::Redis(client)) = context.shared.all.get_mut(&conn) {
            client.info.login.keep(node.users());
        }
    }
}

/// The smaller of `maxmemory` and what the memory limit leaves to the data.
pub(crate) fn maxmemory_in_force(node: &Node, config: &Config) -> Option<usize> {
    let share = config.memory_limit.map_or(usize::MAX, store_share);
    node.maxmemory().map(|maxmemory| maxmemory.min(share))
}

#[cold]
pub(crate) fn warn_of_high_maxmemory(node: &Node, config: &Config) {
    if let Some((given, in_force)) = node.maxmemory().zip(maxmemory_in_force(node, config))
        && given > in_force
    {
        let [given, in_force] = [given, in_force].map(|bytes| bytes >> 20);
        warn!(
            "maxmemory is {given} MiB, but the memory limit leaves only {in_force} MiB to the data, \
             so eviction or OOM begins there. Raise the limit, or lower maxmemory"
        );
    }
}

/// The value that this node's flags give the setting.
pub(crate) fn flag_of(setting: ClusterSetting, config: &Config, node: &Node) -> u64 {
    match setting {
        ClusterSetting::MaxMemory
            if config.store_bytes_max == config.memory_limit.map(store_share) =>
        {
            0
        }
        ClusterSetting::MaxMemory => config.store_bytes_max.unwrap_or(0) as u64,
        ClusterSetting::Policy => node.policy_of_flag() as u64,
        // A longer `--script-timeout` holds in any case.
        ClusterSetting::ScriptTime => 0,
        ClusterSetting::Archive => 0,
        ClusterSetting::Notifications => config.notify_keyspace_events.0.into(),
    }
}

/// `None`: all of the settings stay at this node.
fn entry_of(settings: &[Setting], context: &Context<'_>) -> Option<Request> {
    let node = number(context.node.raft().id());
    let change = |(setting, value)| {
        SettingChange::Set(Override {
            setting,
            value,
            node,
            flag: flag_of(setting, context.config, context.node),
        })
    };
    let changes: Vec<_> = settings.iter().filter_map(Setting::of_cluster).map(change).collect();
    (!changes.is_empty())
        .then(|| Request::Write { command: SettingChange::to_entry(&changes).into() })
}

impl RedisState {
    /// Takes those of the settings that stay at this node.
    pub(super) fn configure_node(
        &mut self,
        settings: &[Setting],
        access: &mut Access,
        counts: &mut ClientCounts,
    ) {
        let own = &mut self.node_settings;
        let named_before = own.named.len();
        for setting in settings {
            match setting.clone() {
                Setting::LogLevel(level) => log::set_max_level(level),
                Setting::ProtectedMode(is_on) => own.is_protected = is_on,
                Setting::AppendFsync(setting) => {
                    own.appendfsync = setting;
                    own.is_appendfsync_given = true;
                }
                Setting::LfuLogFactor(factor) => own.lfu.log_factor = factor,
                Setting::LfuDecayTime(minutes) => own.lfu.decay_minutes = minutes,
                Setting::WithoutEffect { name, shown } => own.note_without_effect(name, shown),
                setting @ (Setting::SavePoints(_)
                | Setting::AppendOnly(_)
                | Setting::RdbCompression(_)
                | Setting::SavesAtSigint(_)
                | Setting::SavesAtSigterm(_)) => {
                    own.configure_saves(setting, self.saves.files.as_deref_mut());
                }
                Setting::SlowerThan(micros) => self.slow_log.set_slower_than(micros),
                Setting::SlowEntriesMax(entries) => self.slow_log.set_entries_max(entries),
                Setting::LatencyThreshold(ms) => self.latency.threshold_ms = ms,
                Setting::IdleTimeout(seconds) => self.idle_timeout = Duration::from_secs(seconds),
                Setting::DenialsMax(entries) => access.denials.set_entries_max(entries),
                Setting::TracksLatency(is_on) => counts.commands.tracks_latency = is_on,
                Setting::Percentiles(percentiles) => counts.commands.percentiles = percentiles,
                Setting::Notifications(_)
                | Setting::MaxMemory(_)
                | Setting::Policy(_)
                | Setting::ScriptTime(_)
                | Setting::AlreadySo
                | Setting::Fixed { .. } => {}
            }
        }
        // A file may have more of them than fit into one line of the log.
        for names in own.named[named_before..].chunks(NAMES_PER_LINE) {
            warn!("these settings of Redis have no effect here: {}", names.join(", "));
        }
    }

    pub(crate) fn notifications(&self) -> Notifications {
        let logged = self.logged_settings.get(ClusterSetting::Notifications);
        logged.map_or(self.notifications_of_flag, |bits| Notifications(bits as u16))
    }
}
