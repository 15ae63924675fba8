//! The settings of a source on which an application may depend. No import copies them, so the dry run
//! names each one that differs from Redis's default, with its counterpart. It never shows a password or
//! a hash.

use super::budget::setting;
use super::connection::RedisConnection;
use super::info::Info;
use crate::command_line::import::{RedisSource, Source};
use raftkv_kv::DEFAULT_USER;
use raftkv_kv::redis::USUAL_DATABASES;
use raftkv_logging::clean;
use raftkv_util::json::Object;

const EVICTION: &str = "set --maxmemory-policy, or --evictable for a part of the keys";
const NOTIFICATIONS: &str = "set --notify-keyspace-events";
const USERS: &str = "create them with ACL SETUSER";

/// The name, Redis's default, and what to do in raftkv.
const SETTINGS: [(&str, &str, &str); 17] = [
    ("maxmemory-policy", "noeviction", EVICTION),
    ("maxmemory", "0", "set --maxmemory or --memory-limit"),
    ("notify-keyspace-events", "", NOTIFICATIONS),
    ("timeout", "0", "set --client-idle-timeout"),
    ("maxclients", "10000", "set --connections-max"),
    ("databases", "16", "set --databases at each node"),
    ("proto-max-bulk-len", "536870912", "set --value-bytes-max"),
    ("lua-time-limit", "5000", "set --script-timeout"),
    ("slowlog-log-slower-than", "10000", "use CONFIG SET at each node"),
    ("tls-port", "0", "set --tls-cert, --tls-key and --tls-ca"),
    ("unixsocket", "", "raftkv listens only on TCP"),
    ("cluster-enabled", "no", "cluster clients need --cluster-enabled"),
    ("search-default-dialect", "1", "set --search-default-dialect at each node"),
    ("search-default-scorer", "BM25STD", "give each search its SCORER"),
    ("search-min-prefix", "2", "a prefix needs 2 bytes"),
    ("search-min-stem-len", "4", "words have a stem from 4 bytes on"),
    ("search-multi-text-slop", "100", "the texts of an array are 100 words apart"),
];
/// These settings are named even if the source does not tell them.
const VITAL: [(&str, &str); 3] =
    [("maxmemory-policy", EVICTION), ("notify-keyspace-events", NOTIFICATIONS), ("users", USERS)];
/// The rules of a default user whom nobody has restricted.
const OPEN_RULES: [&str; 7] = ["on", "nopass", "sanitize-payload", "~*", "&*", "alldbs", "+@all"];

pub(in crate::import) struct UncopiedSetting {
    name: &'static str,
    /// `None`: the source does not tell it.
    value: Option<String>,
    advice: &'static str,
}

impl UncopiedSetting {
    pub fn all_of(source: &Source) -> Result<Vec<Self>, String> {
        match source {
            Source::Redis(source) => of_server(source),
            _ => Ok(VITAL.map(|(name, advice)| Self { name, value: None, advice }).into()),
        }
    }

    pub fn in_words(&self) -> String {
        let UncopiedSetting { name, advice, .. } = self;
        match &self.value {
            Some(value) => format!("not copied: {name} {}; {advice}", clean(value)),
            None => format!("not copied: {name}, which the source does not show; {advice}"),
        }
    }

    pub fn to_json(&self) -> Object {
        let object = Object::default().with("name", self.name).with("value", self.value.as_deref());
        object.with("advice", self.advice)
    }
}

fn of_server(source: &RedisSource) -> Result<Vec<UncopiedSetting>, String> {
    let mut redis = RedisConnection::open(source)?;
    let (info, mut found) = (Info::of(&mut redis)?, Vec::new());
    for (name, default, advice) in SETTINGS {
        // Hosted services refuse `CONFIG`, but `INFO` has some settings too.
        let value = setting(&mut redis, name)?.or_else(|| match name {
            "cluster-enabled" => info.is_redis_cluster().then(|| "yes".to_owned()),
            _ => Some(info.get(&name.replace('-', "_")).to_owned()).filter(|it| !it.is_empty()),
        });
        let matters = |value: &String| match name {
            "databases" => value.parse().is_ok_and(|count: usize| count > USUAL_DATABASES),
            _ => value != default,
        };
        if value.as_ref().map_or(VITAL.contains(&(name, advice)), matters) {
            found.push(UncopiedSetting { name, value, advice });
        }
    }
    let (reply, mut users) = (redis.ask(&[b"ACL", b"LIST"])?, Vec::new());
    let mut has_password = source.user.as_ref().is_some_and(|user| user.name == DEFAULT_USER);
    for line in reply.items().unwrap_or_default() {
        let line = String::from_utf8_lossy(line.bytes()?);
        let mut words = line.split(' ').skip(1);
        let name = words.next().unwrap_or_default();
        has_password |= name == DEFAULT_USER && words.clone().any(|rule| rule.starts_with('#'));
        if name != DEFAULT_USER || words.any(|it| !it.starts_with('#') && !OPEN_RULES.contains(&it))
        {
            users.push(name.to_owned());
        }
    }
    let value = reply.items().is_ok().then(|| users.join(", "));
    if value.as_deref() != Some("") {
        found.push(UncopiedSetting { name: "users", value, advice: USERS });
    }
    if has_password {
        let value = Some("(hidden)".to_owned());
        found.push(UncopiedSetting { name: "requirepass", value, advice: "set --requirepass" });
    }
    Ok(found)
}
