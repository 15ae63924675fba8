//! The subcommands of `CONFIG` and `SLOWLOG`.

use super::prelude::*;
use super::server::ConfigQuery;
use crate::kv::{ClusterSetting, DEFAULT_USER, EvictionPolicy, parse_integer};
use crate::protocol::acl::{PASSWORD_CHARS_MIN, hash_password, require_password};
use crate::protocol::redis::Notifications;

/// A higher `busy-reply-threshold` counts as this one. All other requests wait for a script.
const SCRIPT_TIME_MS_MAX: u64 = 60_000;
const PERCENTILES_MAX: usize = 32;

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
        .doc("CONFIG REWRITE", "always an error, because there is no file of settings"),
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
#[derive(Debug, Clone)]
pub(crate) enum Setting {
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
    /// A setting that only a flag changes. The error is the reply, unless it has this value already.
    Fixed {
        name: Vec<u8>,
        value: Vec<u8>,
        error: String,
    },
}

impl Setting {
    pub const NOTIFICATIONS: &str = "notify-keyspace-events";
    pub const SLOWER_THAN: &str = "slowlog-log-slower-than";
    pub const SLOW_ENTRIES_MAX: &str = "slowlog-max-len";
    pub const LATENCY_THRESHOLD: &str = "latency-monitor-threshold";
    /// It is no [`Setting`] of this node, but a change of the user `default`.
    pub const PASSWORD: &str = "requirepass";
    pub const IDLE_TIMEOUT: &str = "timeout";
    pub const MAX_MEMORY: &str = "maxmemory";
    pub const POLICY: &str = "maxmemory-policy";
    /// Redis has two names for it.
    pub const SCRIPT_TIME: [&str; 2] = ["busy-reply-threshold", "lua-time-limit"];
    pub const DENIALS_MAX: &str = "acllog-max-len";
    pub const TRACKS_LATENCY: &str = "latency-tracking";
    pub const PERCENTILES: &str = "latency-tracking-info-percentiles";
    /// The settings that are the same at every node. `CONFIG SET` accepts only this value.
    pub const CONSTANT: [(&str, &str); 8] = [
        ("appendfsync", "always"),
        ("appendonly", "yes"),
        ("daemonize", "no"),
        ("hash-max-listpack-entries", "128"),
        ("save", ""),
        ("set-max-listpack-entries", "128"),
        ("stream-node-max-bytes", "4096"),
        ("stream-node-max-entries", "100"),
    ];
    /// The settings that `CONFIG SET` cannot change, each with the flag that takes its place.
    const OF_FLAGS: [(&str, &str); 4] = [
        ("cluster-enabled", "--cluster-enabled"),
        ("maxclients", "--connections-max"),
        ("port", "--port"),
        ("proto-max-bulk-len", "--value-bytes-max"),
    ];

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
            | Setting::Fixed { .. } => None,
        }
    }

    /// The name in lower case, if it is one of these.
    pub fn known_name(word: &[u8]) -> Option<&'static str> {
        let names = [
            Self::NOTIFICATIONS,
            Self::SLOWER_THAN,
            Self::SLOW_ENTRIES_MAX,
            Self::LATENCY_THRESHOLD,
            Self::IDLE_TIMEOUT,
            Self::MAX_MEMORY,
            Self::POLICY,
            Self::SCRIPT_TIME[0],
            Self::SCRIPT_TIME[1],
            Self::DENIALS_MAX,
            Self::TRACKS_LATENCY,
            Self::PERCENTILES,
        ];
        names.into_iter().find(|name| word.eq_ignore_ascii_case(name.as_bytes()))
    }

    fn parse(name: &str, value: &[u8]) -> Result<Setting, String> {
        let at_least = |min: i64| match parse_integer(value) {
            Some(number) if number >= min => Ok(number),
            Some(_) => Err(format!("argument must be between {min} and {} inclusive", i64::MAX)),
            None => Err("argument couldn't be parsed into an integer".to_owned()),
        };
        match name {
            Self::NOTIFICATIONS => Notifications::parse(value).map(Setting::Notifications),
            Self::SLOWER_THAN => at_least(-1).map(Setting::SlowerThan),
            Self::LATENCY_THRESHOLD => at_least(0).map(|ms| Setting::LatencyThreshold(ms as u64)),
            Self::IDLE_TIMEOUT => at_least(0).map(|seconds| Setting::IdleTimeout(seconds as u64)),
            Self::MAX_MEMORY => memory_value(value)
                .map(Setting::MaxMemory)
                .ok_or_else(|| "argument must be a memory value".to_owned()),
            Self::POLICY => {
                EvictionPolicy::parse(&String::from_utf8_lossy(value)).map(Setting::Policy)
            }
            Self::SLOW_ENTRIES_MAX => at_least(0).map(|max| Setting::SlowEntriesMax(max as usize)),
            Self::DENIALS_MAX => at_least(0).map(|max| Setting::DenialsMax(max as usize)),
            Self::TRACKS_LATENCY => match &*Keyword::new(value) {
                b"yes" => Ok(Setting::TracksLatency(true)),
                b"no" => Ok(Setting::TracksLatency(false)),
                _ => Err("argument must be 'yes' or 'no'".to_owned()),
            },
            Self::PERCENTILES => percentiles(value).map(Setting::Percentiles),
            _ => at_least(0).map(|ms| Setting::ScriptTime((ms as u64).min(SCRIPT_TIME_MS_MAX))),
        }
    }
}

#[derive(Debug, Clone, Copy)]
pub(crate) enum SlowLogQuery {
    /// At most so many entries, the newest first.
    Get(usize),
    Len,
    Reset,
}

fn percentiles(text: &[u8]) -> Result<Vec<f64>, String> {
    let parse = |word: &str| word.parse().ok().filter(|percent| (0.0..=100.0).contains(percent));
    let all: Option<Vec<f64>> =
        String::from_utf8_lossy(text).split_whitespace().map(parse).collect();
    all.filter(|all| all.len() <= PERCENTILES_MAX).ok_or_else(|| {
        format!("argument must be up to {PERCENTILES_MAX} numbers between 0 and 100")
    })
}

/// A number of bytes with one of Redis's units.
fn memory_value(text: &[u8]) -> Option<usize> {
    let (number, unit) = text.split_at(text.iter().take_while(|it| it.is_ascii_digit()).count());
    let factor = match &*Keyword::new(unit) {
        _ if unit.is_empty() => 1,
        b"b" => 1,
        b"k" => 1000,
        b"kb" => 1 << 10,
        b"m" => 1_000_000,
        b"mb" => 1 << 20,
        b"g" => 1_000_000_000,
        b"gb" => 1 << 30,
        _ => return None,
    };
    parse_integer(number)?.checked_mul(factor)?.try_into().ok()
}

fn set_failed(name: &str, why: &str) -> String {
    format!("ERR CONFIG SET failed (possibly related to argument '{name}') - {why}")
}

fn cannot_set(name: &[u8]) -> String {
    const IMMUTABLE: &str = "can't set immutable config";
    let name = start_of(name, SHOWN_BYTES_MAX);
    let is_named = |(known, _): &(&str, &str)| name.eq_ignore_ascii_case(known);
    if let Some((_, flag)) = Setting::OF_FLAGS.into_iter().find(is_named) {
        set_failed(&name, &format!("{IMMUTABLE}: restart one node at a time with {flag}"))
    } else if Setting::CONSTANT.iter().any(is_named) || name.eq_ignore_ascii_case("databases") {
        set_failed(&name, IMMUTABLE)
    } else {
        format!("ERR Unknown option or number of arguments for CONFIG SET - '{name}'")
    }
}

fn rewrite(_: &mut Args<'_>) -> Parsed {
    Err("ERR The server is running without a config file: change its flags or variables".to_owned())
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
    for pair in words.chunks_exact(2) {
        let Some(name) = Setting::known_name(pair[0]) else {
            let (name, value) = (pair[0].to_ascii_lowercase(), pair[1].to_ascii_lowercase());
            settings.push(Setting::Fixed { name, value, error: cannot_set(pair[0]) });
            continue;
        };
        let setting = match names.contains(&name) {
            true => Err("duplicate parameter".to_owned()),
            false => Setting::parse(name, pair[1]),
        };
        settings.push(setting.map_err(|why| set_failed(name, &why))?);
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
    local(Local::SetPassword(PasswordChange { request, short_for, keeps_login: hash.is_some() }))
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
