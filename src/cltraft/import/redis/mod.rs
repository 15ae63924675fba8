//! `cltraft import --from-redis`: scans each database, and reads its keys with ordinary commands, which
//! hosted servers allow too. It holds a batch of small keys in memory, or one large key.

mod connection;
mod key;

use super::super::backup::load::Loading;
use super::super::backup::records::{RecordSink, check_support};
use super::super::commands::{Trouble, unless_enough};
use super::super::progress::ProgressLine;
use super::super::{Exit, complain};
use crate::client::{Client, ClientConfig};
use crate::cltraft::command_line::args::Output;
use crate::cltraft::command_line::import::RedisSource;
use crate::json::Object;
use crate::kv::redis::{DATABASES, Db};
use crate::kv::{Destination, ExistingKeys};
use crate::util::stamp::unix_time;
use connection::{RedisConnection, Reply, UNEXPECTED};
use key::{Contents, KeyReader, Round};
use std::collections::{BTreeMap, HashSet};
use std::io::{self, Write};
use xxhash_rust::xxh3::xxh3_128;

/// How many keys are read together, and for how many round trips. A small key needs no more, and the
/// others go on alone.
const BATCH_KEYS: usize = 256;
const SHARED_ROUNDS: usize = 3;
/// How much of a key's name a message shows, in bytes.
const SHOWN_KEY_BYTES: usize = 200;

const BE_IDLE: &str =
    "Redis should be idle during the copy: what its clients write now may be lost";
const NOT_COPIED: &str = "not copied: Redis's users, settings, scripts and functions";

/// The fields of `INFO`.
struct Info(BTreeMap<String, String>);

struct Copying {
    redis: RedisConnection,
    has_field_expiry: bool,
    progress: ProgressLine,
    /// Redis's own count, at the beginning.
    total: u64,
    copied: u64,
    refused: u64,
    gone: u64,
}

pub(super) fn import(
    client: &mut Client,
    config: &ClientConfig,
    (source, existing): (&RedisSource, ExistingKeys),
    output: Output,
    out: &mut dyn Write,
) -> Result<Exit, Trouble> {
    let not_done = |why: String| Trouble::Input(format!("{why}; nothing was done"));
    let (mut copying, info) = Copying::prepare(source).map_err(not_done)?;
    let before = client.digest()?.keys;
    check_support(client, "Redis has collections and databases")?;
    let Some(loading) = Loading::begin(client, 0, existing)? else {
        return Err(super::has_keys(before));
    };
    complain(BE_IDLE);
    let mut changes = 0;
    loading.run(client, config, |sink| {
        let mut sink = sink.records()?;
        let copied = info.databases().try_for_each(|it| copying.copy_database(it, &mut sink));
        copying.progress.end();
        copied?;
        changes = Info::of(&mut copying.redis)?.changes_since(&info);
        sink.flush().map(|()| 0)
    })?;
    unless_enough(copying.report(changes, output, out))?;
    complain(NOT_COPIED);
    if copying.refused > 0 {
        complain(&format!("the copy lacks the {} keys that are named above", copying.refused));
    }
    if changes > 0 {
        complain(&format!(
            "Redis has counted {changes} changes during the copy, which may lack them. Stop its \
             clients, and import again with --replace"
        ));
    }
    Ok(if copying.refused + changes > 0 { Exit::No } else { Exit::Done })
}

impl Info {
    fn of(redis: &mut RedisConnection) -> Result<Self, String> {
        let reply = redis.ask(&[b"INFO"])?;
        if matches!(&reply, Reply::Error(error) if error.starts_with("NOAUTH")) {
            return Err(
                "Redis needs a password: --redis-password-file, or REDISCLI_AUTH".to_owned()
            );
        }
        let text = String::from_utf8_lossy(reply.bytes()?);
        let fields = text.lines().filter_map(|line| line.split_once(':'));
        Ok(Info(fields.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()))
    }

    fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Why this server cannot be a source.
    fn check(&self) -> Result<(), &'static str> {
        let modes = [self.get("redis_mode"), self.get("server_mode")];
        let major =
            self.get("redis_version").split('.').next().and_then(|it| it.parse::<u32>().ok());
        if self.0.contains_key("raft_snapshot_index") {
            Err("--from-redis names a node of raftkv: use cltraft backup and cltraft restore")
        } else if modes.contains(&"cluster") || self.get("cluster_enabled") == "1" {
            Err(
                "this Redis is in cluster mode, and has only a part of the keys: that is not supported",
            )
        } else if modes.contains(&"sentinel") {
            Err("--from-redis names a Sentinel: name its master")
        } else if major.is_none_or(|major| major < 7) {
            Err("the source must be Redis 7.0 or later, or Valkey")
        } else {
            Ok(())
        }
    }

    /// Each database that has keys, with their number.
    fn databases(&self) -> impl Iterator<Item = (usize, u64)> {
        self.0.iter().filter_map(|(name, value)| {
            let keys = value.strip_prefix("keys=")?.split(',').next()?;
            Some((name.strip_prefix("db")?.parse().ok()?, keys.parse().ok()?))
        })
    }

    /// A lower bound, because Redis counts anew whenever it saves.
    fn changes_since(&self, before: &Info) -> u64 {
        let changes =
            |info: &Info| info.get("rdb_changes_since_last_save").parse().unwrap_or(0_u64);
        match self.get("rdb_last_save_time") == before.get("rdb_last_save_time") {
            true => changes(self).saturating_sub(changes(before)),
            false => changes(self),
        }
    }
}

impl Copying {
    /// Finds what would make the copy fail at once, before the cluster is emptied.
    fn prepare(source: &RedisSource) -> Result<(Self, Info), String> {
        let mut redis = RedisConnection::open(source)?;
        let info = Info::of(&mut redis)?;
        info.check()?;
        redis.ask(&[b"SCAN", b"0", b"COUNT", b"1"])?.items()?;
        let has_field_expiry = !matches!(
            redis.ask(&[b"HPEXPIRETIME"])?,
            Reply::Error(error) if error.starts_with("ERR unknown command")
        );
        let total = info.databases().map(|(_, keys)| keys).fold(0, u64::saturating_add);
        let progress = ProgressLine::on_stderr();
        Ok((
            Copying { redis, has_field_expiry, progress, total, copied: 0, refused: 0, gone: 0 },
            info,
        ))
    }

    fn copy_database(
        &mut self,
        (db, keys): (usize, u64),
        sink: &mut RecordSink<'_>,
    ) -> Result<(), String> {
        if db >= DATABASES {
            let why = format!("the last database is {}", DATABASES - 1);
            self.refuse(&format!("the {keys} keys of database {db}"), &why, keys);
            return Ok(());
        }
        self.redis.ask(&[b"SELECT", db.to_string().as_bytes()])?.bytes()?;
        // A scan may return a key twice.
        let (mut cursor, mut seen, count) = (b"0".to_vec(), HashSet::new(), BATCH_KEYS.to_string());
        loop {
            let page = self.redis.ask(&[b"SCAN", &cursor, b"COUNT", count.as_bytes()])?;
            let [next, keys] = page.tuple()?;
            let mut batch = Vec::new();
            for key in keys.items()? {
                if seen.insert(xxh3_128(key.bytes()?)) {
                    batch.push(KeyReader::new(key.bytes()?.to_vec(), &sink.limits));
                }
            }
            self.copy_batch(db as Db, batch, sink)?;
            cursor = next.bytes()?.to_vec();
            if cursor == b"0" {
                return Ok(());
            }
        }
    }

    fn copy_batch(
        &mut self,
        db: Db,
        mut batch: Vec<KeyReader>,
        sink: &mut RecordSink<'_>,
    ) -> Result<(), String> {
        (0..SHARED_ROUNDS).try_for_each(|_| self.round_trip(&mut batch, sink))?;
        for mut reader in batch {
            while !reader.is_done() {
                self.round_trip(std::slice::from_mut(&mut reader), sink)?;
            }
            let destination = Destination { db, key: &reader.key, expires_at: reader.expires_at };
            match &reader.contents {
                Contents::String(value) => {
                    sink.add_string(destination, value)?;
                    self.copied += 1;
                }
                Contents::Collection(collection) if !collection.is_empty() => {
                    sink.add_collection(destination, collection)?;
                    self.copied += 1;
                }
                Contents::Collection(_) | Contents::Gone => self.gone += 1,
                Contents::Refused(why) => {
                    let name = reader.key[..reader.key.len().min(SHOWN_KEY_BYTES)].escape_ascii();
                    self.refuse(&format!("\"{name}\" in database {db}"), why, 1);
                }
                Contents::Unknown => return Err(UNEXPECTED.to_owned()),
            }
        }
        Ok(())
    }

    fn round_trip(&mut self, keys: &mut [KeyReader], sink: &RecordSink<'_>) -> Result<(), String> {
        let done = self.copied + self.refused + self.gone;
        self.progress.bar_or_log(done, self.total, |keys| format!("{keys} keys"));
        let now_ms = unix_time().as_millis() as u64;
        let round = Round { limits: sink.limits, has_field_expiry: self.has_field_expiry, now_ms };
        keys.iter().for_each(|key| key.send(&mut self.redis));
        keys.iter_mut().try_for_each(|key| key.receive(&mut self.redis, round))
    }

    fn refuse(&mut self, what: &str, why: &str, keys: u64) {
        self.progress.end();
        complain(&format!("cannot copy {what}: {why}"));
        self.refused += keys;
    }

    fn report(&self, changes: u64, output: Output, out: &mut dyn Write) -> io::Result<()> {
        let Copying { copied, refused, gone, .. } = *self;
        match output {
            Output::Table => writeln!(
                out,
                "{copied} keys imported from Redis; {refused} refused, {gone} gone meanwhile"
            )?,
            Output::Json => {
                let object = Object::default()
                    .with("keys", copied)
                    .with("refused", refused)
                    .with("gone_meanwhile", gone)
                    .with("changes_meanwhile", changes);
                writeln!(out, "{}", object.finish())?;
            }
        }
        out.flush()
    }
}
