//! The subcommands of `CONFIG` and `SLOWLOG`.

use super::prelude::*;
use super::server::ConfigQuery;
use crate::acl::{PASSWORD_CHARS_MIN, hash_password, require_password};
use crate::redis::Notifications;
use crate::redis::known_settings::{self, Meaning, StartSetting};
use raftkv_kv::{ClusterSetting, DEFAULT_USER, EvictionPolicy, parse_integer};

/// A node keeps the values of settings without effect, for `CONFIG GET`.
const SETTING_BYTES_MAX: usize = 4096;

#[rustfmt::skip]
pub(super) const CONFIG: &[Row] = &[
    command("config|get", at_least(1), NoScript, "@admin @slow @dangerous", &[],
        |args| local(Local::Config(ConfigQuery::Get(owned(args.rest())))))
        .doc("CONFIG GET pattern [pattern ...]", "the settings that match"),
    command("config|help", exactly(0), Anywhere, "@slow", &[], |_| local(Local::Subcommands("config")))
        .doc("CONFIG HELP", "this list"),
    command("config|resetstat", exactly(0), NoScript, "@admin @slow @dangerous", &[],
        |_| local(Local::ResetStats))
        .doc("CONFIG RESETSTAT", "count commands, errors, hits and misses in INFO from 0"),
    command("config|rewrite", exactly(0), NoScript, "@admin @slow @dangerous", &[], rewrite)
        .doc("CONFIG REWRITE", "always an error, because a node never changes its file"),
    command("config|set", at_least(2), NoScript, "@admin @slow @dangerous", &[], set)
        .doc("CONFIG SET name value [name value ...]", "change some settings"),
];

#[rustfmt::skip]
pub(super) const SLOWLOG: &[Row] = &[
    command("slowlog|get", between(0, 1), Anywhere, "@admin @slow @dangerous", &[], get)
        .doc("SLOWLOG GET [count]", "the newest 10 entries, or so many, or all for -1"),
    command("slowlog|help", exactly(0), Anywhere, "@slow", &[], |_| local(Local::Subcommands("slowlog")))
        .doc("SLOWLOG HELP", "this list"),
    command("slowlog|len", exactly(0), Anywhere, "@admin @slow @dangerous", &[],
        |_| local(Local::SlowLog(SlowLogQuery::Len)))
        .doc("SLOWLOG LEN", "the number of entries"),
    command("slowlog|reset", exactly(0), Anywhere, "@admin @slow @dangerous", &[],
        |_| local(Local::SlowLog(SlowLogQuery::Reset)))
        .doc("SLOWLOG RESET", "remove all entries"),
];

/// What `CONFIG SET` can change.
#[derive(Debug, Clone, PartialEq)]
pub enum Setting {
    Notifications(Notifications),
    /// In microseconds; -1: no command is logged.
    SlowerThan(i64),
    SlowEntriesMax(usize),
    /// In milliseconds; 0: `LATENCY` records nothing.
    LatencyThreshold(u64),
    /// In seconds; 0: idle clients stay.
    IdleTimeout(u64),
    /// In bytes; 0: the store's limit follows from the memory limit.
    MaxMemory(usize),
    Policy(EvictionPolicy),
    /// In milliseconds. It can only give scripts more time than `--script-timeout`.
    ScriptTime(u64),
    DenialsMax(usize),
    TracksLatency(bool),
    Percentiles(Vec<f64>),
    LogLevel(log::LevelFilter),
    ProtectedMode(bool),
    AppendFsync(raftkv_node::AppendFsync),
    /// Seconds, and the changes that make a save of Redis's files due after them.
    SavePoints(Vec<(u64, u64)>),
    AppendOnly(bool),
    RdbCompression(bool),
    /// Whether a stop by that signal saves `dump.rdb`. `None`: that depends on the save points.
    SavesAtSigint(Option<bool>),
    SavesAtSigterm(Option<bool>),
    LfuLogFactor(u64),
    /// In minutes; 0: frequencies never fall.
    LfuDecayTime(u64),
    /// The value describes what a node does in any case.
    AlreadySo,
    /// The log names the setting once. `CONFIG GET` then has the `shown` value, if there is one.
    WithoutEffect {
        name: &'static str,
        shown: Option<String>,
    },
    /// A setting that only a flag changes. The error is the reply, unless it has this value already.
    Fixed {
        name: Vec<u8>,
        value: Vec<u8>,
        error: String,
    },
}

impl Setting {
    /// It is no [`Setting`] of this node, but a change of the user `default`.
    pub const PASSWORD: &str = "requirepass";

    /// The setting and its value in the log, if it concerns all nodes.
    pub fn of_cluster(&self) -> Option<(ClusterSetting, u64)> {
        match *self {
            Setting::MaxMemory(bytes) => Some((ClusterSetting::MaxMemory, bytes as u64)),
            Setting::Policy(policy) => Some((ClusterSetting::Policy, policy as u64)),
            Setting::ScriptTime(ms) => Some((ClusterSetting::ScriptTime, ms)),
            Setting::Notifications(it) => Some((ClusterSetting::Notifications, it.0.into())),
            Setting::SlowerThan(_)
            | Setting::SlowEntriesMax(_)
            | Setting::LatencyThreshold(_)
            | Setting::IdleTimeout(_)
            | Setting::DenialsMax(_)
            | Setting::TracksLatency(_)
            | Setting::Percentiles(_)
            | Setting::LogLevel(_)
            | Setting::ProtectedMode(_)
            | Setting::AppendFsync(_)
            | Setting::SavePoints(_)
            | Setting::AppendOnly(_)
            | Setting::RdbCompression(_)
            | Setting::SavesAtSigint(_)
            | Setting::SavesAtSigterm(_)
            | Setting::LfuLogFactor(_)
            | Setting::LfuDecayTime(_)
            | Setting::AlreadySo
            | Setting::WithoutEffect { .. }
            | Setting::Fixed { .. } => None,
        }
    }

    /// Whether `CONFIG SET` changes the setting with this name. None of those has a secret value.
    pub fn is_live(name: &[u8]) -> bool {
        matches!(known_settings::find(name), Some((_, Meaning::Live(_))))
    }
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum SlowLogQuery {
    /// At most so many entries, the newest first.
    Get(usize),
    Len,
    Reset,
}

fn set_failed(name: &str, why: &str) -> String {
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")
}

fn fixed(name: &str, meaning: Meaning, value: &[u8]) -> Setting {
    let flag = match meaning {
        Meaning::Flag(flag) => flag,
        Meaning::Start(StartSetting::BulkBytesMax) => "value-bytes-max",
        Meaning::Live(_)
        | Meaning::Start(_)
        | Meaning::Constant(_)
        | Meaning::NoEffect
        | Meaning::Refused { .. } => name,
    };
    let why = format!("can't set immutable config: restart one node at a time with --{flag}");
    Setting::Fixed { name: name.into(), value: value.to_vec(), error: set_failed(name, &why) }
}

fn rewrite(_: &mut Args<'_>) -> Parsed {
    Err("ERR The server is running without a config file that it may change: to keep a value, write \
         it into the file or the flags yourself"
        .to_owned())
}

/// As in Redis, either all settings are changed or none.
fn set(args: &mut Args<'_>) -> Parsed {
    let words = args.rest();
    if !words.len().is_multiple_of(2) {
        return Err(syntax_error());
    }
    if words.iter().step_by(2).any(|name| name.eq_ignore_ascii_case(Setting::PASSWORD.as_bytes())) {
        return match words {
            [_, password] if !args.scope.is_queued => set_password(password),
            _ => Err(set_failed(Setting::PASSWORD, "set it alone, and outside of MULTI")),
        };
    }
    let (mut names, mut settings) = (Vec::new(), Vec::new());
    for pair in words.as_chunks::<2>().0 {
        let Some((name, meaning)) = known_settings::find(pair[0]) else {
            let name = start_of(pair[0], SHOWN_BYTES_MAX);
            return Err(format!(
                "ERR Unknown option or number of arguments for CONFIG SET - '{name}'"
            ));
        };
        let setting = if names.contains(&name) {
            Err("duplicate parameter".to_owned())
        } else if pair[1].len() > SETTING_BYTES_MAX {
            Err("argument is too long".to_owned())
        } else {
            meaning.parse(name, &String::from_utf8_lossy(pair[1]))
        };
        let setting = setting.map_err(|why| set_failed(name, &why))?;
        settings.push(setting.unwrap_or_else(|| fixed(name, meaning, pair[1])));
        names.push(name);
    }
    local(Local::Configure(settings))
}

/// An empty password opens the cluster to everybody, as in Redis.
fn set_password(password: &[u8]) -> Parsed {
    let hash = (!password.is_empty()).then(|| hash_password(password));
    let is_short = (1..PASSWORD_CHARS_MIN).contains(&password.len());
    let short_for = is_short.then(|| DEFAULT_USER.to_owned());
    let request = require_password(hash.as_ref());
    local(Local::SetPassword(PasswordChange {
        request,
        short_for,
        required: Some(Vec::from_iter(hash)),
    }))
}

fn get(args: &mut Args<'_>) -> Parsed {
    let count = match args.rest().first().map(|word| parse_integer(word)) {
        None => 10,
        Some(Some(-1)) => usize::MAX,
        Some(Some(count @ 0..)) => count as usize,
        Some(_) => return Err("ERR count should be greater than or equal to -1".to_owned()),
    };
    local(Local::SlowLog(SlowLogQuery::Get(count)))
}
