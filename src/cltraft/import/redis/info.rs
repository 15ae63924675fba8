//! What Redis says of itself, and whether two of its reports show that its keys have changed between
//! them.

use super::connection::{NEEDS_PASSWORD, RedisConnection, Reply};
use raftkv_protocol::redis::find;
use std::collections::BTreeMap;

/// Commands that change no key, and that raftkv's table of commands may lack.
const HARMLESS: [&str; 25] = [
    "acl",
    "bgrewriteaof",
    "bgsave",
    "client",
    "command",
    "commandlog",
    "config",
    "function",
    "lastsave",
    "latency",
    "lolwut",
    "memory",
    "module",
    "monitor",
    "object",
    "pfcount",
    "psync",
    "replconf",
    "role",
    "save",
    "script",
    "slowlog",
    "spexpiretime",
    "sync",
    "waitaof",
];

/// The fields of `INFO`.
pub(super) struct Info(BTreeMap<String, String>);

/// What has happened to the keys, besides their expiry.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Changes {
    /// A lower bound. With 0, there were none.
    Counted(u64),
    /// Why nobody can tell.
    Unknown(String),
}

/// The commands that a script runs are counted on their own, so the script itself does not count.
fn may_write(command: &str) -> bool {
    let (name, subcommand) = command.split_once('|').unwrap_or((command, ""));
    let row = find(name.as_bytes()).and_then(|row| match subcommand {
        "" => Some(row),
        _ => row.subcommand(subcommand.as_bytes()),
    });
    !HARMLESS.contains(&name) && row.is_none_or(|row| row.categories.contains("write"))
}

/// The first number of a field such as `calls=3,usec=9`.
fn first_number(value: &str, name: &str) -> Option<u64> {
    value.strip_prefix(name)?.strip_prefix('=')?.split(',').next()?.parse().ok()
}

impl Info {
    pub fn of(redis: &mut RedisConnection) -> Result<Self, String> {
        Info::of_section(redis, b"all")
    }

    pub fn of_replication(redis: &mut RedisConnection) -> Result<Self, String> {
        Info::of_section(redis, b"replication")
    }

    pub fn of_search(redis: &mut RedisConnection) -> Result<Self, String> {
        Info::of_section(redis, b"search")
    }

    fn of_section(redis: &mut RedisConnection, section: &[u8]) -> Result<Self, String> {
        let reply = redis.ask(&[b"INFO", section])?;
        if matches!(&reply, Reply::Error(error) if error.starts_with("NOAUTH")) {
            return Err(NEEDS_PASSWORD.to_owned());
        }
        Ok(Info::parse(&String::from_utf8_lossy(reply.bytes()?)))
    }

    pub fn parse(text: &str) -> Self {
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        Info(fields.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    pub fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// A field that is missing counts as 0.
    pub fn number(&self, name: &str) -> u64 {
        self.get(name).parse().unwrap_or(0)
    }

    pub fn is_redis_cluster(&self) -> bool {
        let modes = [self.get("redis_mode"), self.get("server_mode")];
        !self.is_raftkv() && (modes.contains(&"cluster") || self.get("cluster_enabled") == "1")
    }

    fn is_raftkv(&self) -> bool {
        self.0.contains_key("raft_snapshot_index")
    }

    /// Why this server cannot be the whole source.
    pub fn check(&self, oldest: (u32, u32)) -> Result<(), String> {
        if self.is_redis_cluster() {
            return Err(
                "this Redis is in cluster mode, which --follow cannot read: stop its clients, \
                and import without --follow"
                    .to_owned(),
            );
        }
        self.check_shard(oldest)
    }

    /// Why this server cannot be read. `oldest` is the major and the minor version that will do.
    pub fn check_shard(&self, oldest: (u32, u32)) -> Result<(), String> {
        let mut numbers = self.get("redis_version").split('.').map_while(|it| it.parse().ok());
        self.check_state()?;
        match numbers.next().zip(numbers.next()).is_some_and(|version| version >= oldest) {
            true => Ok(()),
            false => Err(
                "the source must be Redis 7.0 or later, or Valkey; --follow and --from-rdb also \
                read Redis 6.2"
                    .to_owned(),
            ),
        }
    }

    fn check_state(&self) -> Result<(), &'static str> {
        let modes = [self.get("redis_mode"), self.get("server_mode")];
        if self.is_raftkv() {
            Err("--from-redis names a node of raftkv: use cltraft backup and cltraft restore")
        } else if modes.contains(&"sentinel") {
            Err("--from-redis names a Sentinel: name its master")
        } else if self.get("loading") == "1" {
            Err("Redis is still loading its keys")
        } else if self.get("master_sync_in_progress") == "1" {
            Err("this replica is still synchronising with its master: wait, or name the master")
        } else if self.has_lost_master() && self.get("master_link_down_since_seconds") == "-1" {
            Err("this replica has never synchronised with its master: wait, or name the master")
        } else {
            Ok(())
        }
    }

    pub fn is_replica(&self) -> bool {
        self.get("role") == "slave"
    }

    /// How much of the stream the replica with this announced address has acknowledged.
    pub fn replica_offset(&self, address: &str) -> Option<u64> {
        let start = format!("ip={address},");
        let offset = |line: &String| line.split(',').find_map(|it| first_number(it, "offset"));
        self.0.values().filter(|line| line.starts_with(&start)).filter_map(offset).max()
    }

    pub fn has_lost_master(&self) -> bool {
        self.is_replica() && self.get("master_link_status") != "up"
    }

    pub fn has_expiring_keys(&self) -> bool {
        let has_none = |db| self.get(&format!("db{db}")).split(',').any(|it| it == "expires=0");
        !self.databases().all(|(db, _)| has_none(db))
    }

    /// Whether a hash or a set has an element with an expiry time of its own.
    pub fn has_expiring_elements(&self) -> bool {
        let has_some = |db| {
            let mut counts = self.get(&format!("db{db}")).split(',');
            counts.any(|it| first_number(it, "subexpiry") > Some(0))
        };
        self.databases().any(|(db, _)| has_some(db))
    }

    /// Each database that has keys, with their number.
    pub fn databases(&self) -> impl Iterator<Item = (usize, u64)> {
        self.0.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix("db")?.parse().ok()?, first_number(value, "keys")?))
        })
    }

    /// How often each command has run.
    pub fn calls(&self) -> impl Iterator<Item = (&str, u64)> {
        self.0.iter().filter_map(|(name, value)| {
            Some((name.strip_prefix("cmdstat_")?, first_number(value, "calls")?))
        })
    }

    /// A report that has only the calls of all these servers together.
    pub fn total_calls<'a>(all: impl Iterator<Item = &'a Info>) -> Info {
        let mut total = Info(BTreeMap::new());
        for (command, calls) in all.flat_map(Info::calls) {
            let calls = calls.saturating_add(total.calls_of(command));
            total.0.insert(format!("cmdstat_{command}"), format!("calls={calls}"));
        }
        total
    }

    fn calls_of(&self, command: &str) -> u64 {
        first_number(self.get(&format!("cmdstat_{command}")), "calls").unwrap_or(0)
    }

    /// By how much a counter has grown.
    pub fn since(&self, before: &Info, name: &str) -> u64 {
        self.number(name).saturating_sub(before.number(name))
    }

    /// Redis counts changes exactly, but anew whenever it saves. Then the calls of commands that write
    /// are the evidence, although some of them may have changed nothing.
    pub fn changes_since(&self, before: &Info) -> Changes {
        const CHANGES: &str = "rdb_changes_since_last_save";
        let differs = |name: &str| self.get(name) != before.get(name);
        let has_fallen = |name: &str| self.number(name) < before.number(name);
        let unknown = |why: &str| Changes::Unknown(why.to_owned());
        if differs("run_id") {
            return unknown("Redis has restarted");
        }
        let is_replica = self.is_replica() || before.is_replica();
        let link = ["role", "master_replid", "master_link_status", "master_sync_in_progress"];
        if is_replica && link.into_iter().any(differs) {
            return unknown("Redis has lost or changed its master");
        }
        if differs("cmdstat_config|resetstat")
            || ["total_commands_processed", "total_connections_received"]
                .into_iter()
                .any(has_fallen)
            || before.calls().any(|(command, calls)| self.calls_of(command) < calls)
        {
            return unknown("Redis's statistics were reset");
        }
        let has_saved = ["rdb_last_save_time", "rdb_saves"].into_iter().any(differs)
            || before.get("rdb_bgsave_in_progress") == "1"
            || has_fallen(CHANGES);
        let written = match has_saved {
            false => self.since(before, CHANGES),
            true if self.calls().next().is_none() => {
                return unknown("Redis has saved, and does not count its commands");
            }
            true => (self.calls().filter(|(command, _)| may_write(command)))
                .map(|(command, calls)| calls.saturating_sub(before.calls_of(command)))
                .sum(),
        };
        Changes::Counted(written + self.since(before, "evicted_keys"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BEFORE: &str = "run_id:a role:master rdb_changes_since_last_save:40 rdb_saves:3 \
        evicted_keys:2 expired_keys:0 total_commands_processed:90 cmdstat_set:calls=40,usec=9";
    const SAVED: &str = "rdb_changes_since_last_save:0 rdb_saves:4 cmdstat_save:calls=1,usec=9";

    /// A later field replaces an earlier one.
    fn after(fields: &str) -> Changes {
        let info = |text: &str| Info::parse(&text.replace(' ', "\n"));
        info(&format!("{BEFORE} {fields}")).changes_since(&info(BEFORE))
    }

    #[test]
    fn expiry_reads_and_saves_are_no_changes() {
        let reads = "cmdstat_get:calls=9 cmdstat_config|get:calls=1 cmdstat_evalsha:calls=1";
        for fields in
            ["expired_keys:7", "cmdstat_brpop:calls=5", SAVED, &format!("{SAVED} {reads}")]
        {
            assert_eq!(after(fields), Changes::Counted(0), "{fields}");
        }
    }

    #[test]
    fn no_save_hides_a_write() {
        assert_eq!(after("rdb_changes_since_last_save:43"), Changes::Counted(3));
        assert_eq!(after("evicted_keys:4"), Changes::Counted(2));
        assert_eq!(after(&format!("{SAVED} cmdstat_set:calls=41")), Changes::Counted(1));
        for command in
            ["flushall", "swapdb", "lpop", "xreadgroup", "xgroup|create", "json.set", "debug"]
        {
            let changes = after(&format!("{SAVED} cmdstat_{command}:calls=1"));
            assert_eq!(changes, Changes::Counted(1), "{command}");
        }
    }

    #[test]
    fn a_restart_or_a_reset_leaves_it_unknown() {
        for fields in
            ["run_id:b", "role:slave", "cmdstat_set:calls=1", "cmdstat_config|resetstat:calls=1"]
        {
            assert!(matches!(after(fields), Changes::Unknown(_)), "{fields}");
        }
    }
}
