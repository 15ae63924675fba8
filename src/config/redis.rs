//! Takes the values of Redis's settings at the start. `protocol/redis/known_settings.rs` is their table.

use super::Password;
use super::file;
use super::flags::{FLAGS, Raw};
use super::parse::parse_limit;
use super::ports::{BindAddress, parse_optional_port};
use super::typed::only_value;
use super::users::DeclaredUser;
use raftkv_kv::redis::DATABASES;
use raftkv_protocol::redis::known_settings::{
    Meaning, StartSetting, is_secret, memory_value, save_points,
};
use raftkv_protocol::redis::{DisabledCommands, Setting};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A node keeps its files in this subdirectory of `dir`, apart from those of Redis.
pub const DATA_SUBDIRECTORY: &str = "raftkv";

/// The values that no flag of ours holds.
#[derive(Debug, Default)]
pub struct RedisValues {
    /// The node takes the place of a Redis: it has that program's name, or a configuration file.
    pub has_its_defaults: bool,
    /// Where relative paths in Redis's settings begin. Empty: in the working directory.
    pub dir: PathBuf,
    pub binds: Vec<BindAddress>,
    /// `port` or its default, if that needs more than the main listener as it is.
    pub plain_port: Option<u16>,
    pub users: Vec<DeclaredUser>,
    /// The words of these users, whose meaning a later `acl-pubsub-default` changes.
    pub user_lines: Vec<Vec<String>>,
    pub join_password: Option<Password>,
    pub disabled_commands: DisabledCommands,
    /// For the log, which has not begun yet.
    pub warnings: Vec<String>,
    /// The last value of each setting that was given, unless it is a secret.
    pub given: Vec<(&'static str, String)>,
    pub standard_input: Vec<u8>,
    pub include_depth: usize,
}

impl RedisValues {
    /// An empty value counts as none.
    pub fn get(&self, name: &str) -> Option<&str> {
        let found = self.given.iter().find(|(known, value)| *known == name && !value.is_empty());
        found.map(|(_, value)| value.as_str())
    }

    pub fn is(&self, name: &str, value: &str) -> bool {
        self.get(name).is_some_and(|given| given.eq_ignore_ascii_case(value))
    }

    /// Whether Redis would write `dump.rdb` or the append-only files by itself.
    pub fn asks_for_files(&self) -> bool {
        let points = self.given.iter().find(|(name, _)| *name == "save");
        points.is_none_or(|(_, points)| points.contains(|c: char| c.is_ascii_digit()))
            || self.is("appendonly", "yes")
    }

    pub fn path(&self, name: &str) -> Option<PathBuf> {
        self.get(name).map(|path| self.dir.join(path))
    }

    pub fn port(&self, name: &str) -> Option<u16> {
        self.get(name)?.parse().ok()
    }

    pub fn directory(&self) -> &Path {
        if self.dir.as_os_str().is_empty() { Path::new(".") } else { &self.dir }
    }

    pub fn forget(&mut self, name: &str) {
        self.given.retain(|(known, _)| *known != name);
    }

    pub fn keep(&mut self, name: &'static str, value: String) {
        self.forget(name);
        self.given.push((name, if is_secret(name) { String::new() } else { value }));
    }
}

#[cold]
pub fn apply(
    raw: &mut Raw,
    name: &'static str,
    meaning: Meaning,
    values: &[String],
) -> Result<(), String> {
    let mut text = values.join(" ");
    match meaning {
        Meaning::Refused { why, .. } if values.is_empty() => return Err(why.to_owned()),
        _ if values.is_empty() && name != "save" => return Err("it needs a value".to_owned()),
        Meaning::Flag(flag) => return give_flag(raw, flag, only_value(values)?),
        Meaning::Start(setting) => apply_at_start(raw, setting, values)?,
        // Each line adds its points, and an empty one removes all.
        _ if name == "save" && save_points(&text)?.is_empty() => text.clear(),
        _ if name == "save" => text = format!("{} {text}", raw.redis.get(name).unwrap_or("")),
        // As a flag of srvraft, it has our units, in which 1g is 1GiB.
        _ if name == "maxmemory" && !raw.redis.has_its_defaults && memory_value(&text) != Ok(0) => {
            return parse_limit(&text).map(|max| raw.store_bytes_max = max);
        }
        _ => {
            if meaning.parse(name, &text)?.is_some_and(|setting| replace_flag(raw, &setting)) {
                return Ok(());
            }
        }
    }
    raw.redis.keep(name, text);
    Ok(())
}

fn give_flag(raw: &mut Raw, name: &str, value: &str) -> Result<(), String> {
    FLAGS.iter().find(|flag| flag.name == name).expect("the table names a flag").give(raw, value)
}

/// Returns false if no flag of ours means the same. The server then takes the setting as it takes one
/// from `CONFIG SET`.
fn replace_flag(raw: &mut Raw, setting: &Setting) -> bool {
    match *setting {
        Setting::MaxMemory(bytes) => raw.store_bytes_max = (bytes > 0).then_some(bytes),
        Setting::IdleTimeout(seconds) => raw.client_idle_timeout = Duration::from_secs(seconds),
        Setting::LogLevel(level) => raw.log_level = Some(level),
        // Redis lets a script go on after this time, so a low value must not end any.
        Setting::ScriptTime(ms) => {
            raw.script_timeout = raw.script_timeout.max(Duration::from_millis(ms));
        }
        _ => return false,
    }
    true
}

fn apply_at_start(raw: &mut Raw, setting: StartSetting, values: &[String]) -> Result<(), String> {
    let (value, redis) = (only_value(values), &mut raw.redis);
    match setting {
        StartSetting::Include => file::include(raw, value?)?,
        StartSetting::Bind => redis.binds = BindAddress::parse_all(&values.join(" "))?,
        StartSetting::User => {
            let words: Vec<&[u8]> = values.iter().map(String::as_bytes).collect();
            DeclaredUser::add(&mut redis.users, &words, false)?;
            redis.user_lines.push(values.to_vec());
        }
        StartSetting::Dir if redis.has_its_defaults => redis.dir.push(value?),
        StartSetting::Dir => raw.data_dir = Some(value?.into()),
        StartSetting::Databases => {
            if !value?.parse().is_ok_and(|count: usize| (1..=DATABASES).contains(&count)) {
                return Err(format!("not a number from 1 to {DATABASES}"));
            }
        }
        // Redis's default is more than a small node can hold, so the setting only lowers the limit.
        StartSetting::BulkBytesMax => {
            let bytes = memory_value(value?)?;
            if bytes < raw.value_bytes_max as usize {
                give_flag(raw, "value-bytes-max", &bytes.to_string())?;
            }
        }
        StartSetting::JoinPassword => redis.join_password = Password::of(value?),
        StartSetting::RenameCommand => disable_command(redis, values)?,
        StartSetting::LoadModule => check_module(values)?,
        StartSetting::Port => drop(parse_optional_port(value?)?),
        StartSetting::FileMode => drop(parse_file_mode(value?)?),
        StartSetting::Text => drop(value?),
        StartSetting::OneOf(words) => {
            let value = value?;
            if !words.split(' ').any(|word| word.eq_ignore_ascii_case(value)) {
                return Err(format!("not one of: {words}"));
            }
        }
    }
    Ok(())
}

/// Accepts the modules whose commands are built in. Their arguments could change results.
fn check_module(values: &[String]) -> Result<(), String> {
    let file = values.first().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
    if !matches!(file.trim_start_matches("lib"), "rejson.so" | "redisearch.so") {
        return Err(
            "there are no modules but rejson.so and redisearch.so, which are built in".into()
        );
    }
    if values.len() > 1 {
        return Err(
            "remove the module's arguments. For DEFAULT_DIALECT, set search-default-dialect".into(),
        );
    }
    Ok(())
}

fn disable_command(redis: &mut RedisValues, values: &[String]) -> Result<(), String> {
    let [command, new_name] = values else {
        return Err("it takes a command, and \"\" to disable it".to_owned());
    };
    // Without a shell, the quotes reach the program.
    if !matches!(new_name.as_str(), "" | "\"\"" | "''") {
        return Err(
            "commands keep their names. Disable the command with \"\", or take it from the \
            user, as in: user default on >PASSWORD ~* &* +@all -config"
                .to_owned(),
        );
    }
    // Redis has commands that a node lacks, such as `DEBUG`.
    if !redis.disabled_commands.add(command) {
        redis.warnings.push(format!("rename-command: there is no command {command:?} to disable"));
    }
    Ok(())
}

pub fn parse_file_mode(text: &str) -> Result<u32, String> {
    let mode = u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o777);
    Ok(mode.ok_or("not an octal mode, such as 770")?)
}

/// Several servers may share `dir`, and only the names of their files tell their data apart.
fn data_subdirectory(redis: &RedisValues) -> String {
    let unusual = |name, default| redis.get(name).filter(|file| *file != default);
    match unusual("dbfilename", "dump.rdb").or(unusual("appendfilename", "appendonly.aof")) {
        Some(file) => format!("{DATA_SUBDIRECTORY}-{file}"),
        None => DATA_SUBDIRECTORY.to_owned(),
    }
}

/// Sets Redis's defaults, apart from those of the ports.
pub fn complete(raw: &mut Raw) -> Result<(), String> {
    if !raw.redis.has_its_defaults {
        return Ok(());
    }
    // As in Redis, a mistyped directory or a missing volume must not give an empty store.
    let dir = raw.redis.directory();
    let dir = dir.canonicalize().map_err(|error| format!("dir '{}': {error}", dir.display()))?;
    raw.data_dir.get_or_insert(dir.join(data_subdirectory(&raw.redis)));
    raw.redis.keep("dir", dir.to_string_lossy().into_owned());
    Ok(())
}
