//! `cltraft import --from-redis`: scans each database, and reads its keys with ordinary commands, which
//! hosted servers allow too. It holds the keys of one round trip in memory, or one large key.

use super::super::Target;
use super::budget::{Budget, STOP_EVICTION};
use super::connection::{RedisConnection, Reply, UNEXPECTED};
use super::info::{Changes, Info};
use super::key::{Contents, KeyReader, Round};
use super::libraries::{LIST_LIBRARIES, has_namesake, library_name, listed_libraries};
use super::session::Session;
use super::shards::Shard;
use super::snapshot::{self, Counts, Reading};
use super::{NOT_COPIED, Spool, deliver, dry_run};
use crate::backup::capacity::key_in_words;
use crate::command_line::import::{ImportPlan, RedisSource};
use crate::commands::{CliError, To, nothing_done};
use crate::{Exit, complain};
use raftkv_client::{Client, ClientConfig};
use raftkv_host::stamp::unix_ms;
use raftkv_kv::redis::DATABASES;
use raftkv_kv::{Data, Limits, SavedKey, SearchItem};
use raftkv_util::json::Object;
use std::collections::{HashSet, VecDeque};
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_128;

/// How many keys one `SCAN` asks for at most, and the bytes that it allows for the name of each.
const SCAN_KEYS_MAX: usize = 256;
const SCANNED_KEY_BYTES: usize = 1024;
/// How often the import checks that Redis has not begun to evict.
const EVICTION_CHECK_INTERVAL: Duration = Duration::from_millis(200);

const BE_IDLE: &str =
    "Redis should be idle during the copy: what its clients write now may be lost";
const IMPORT_AGAIN: &str = "Stop its clients, and import again with";
const NO_DEFINITION: &str = "no command of Redis returns a whole definition. Import with --follow or \
    --from-rdb, or first create the index and its aliases in the cluster";
const UNLISTED_INDEXES: &str =
    "the search indexes, which this user of Redis may not list: allow FT._LIST";
const LOST_MASTER: &str = "this replica has lost its master, so the copy may lack the master's later \
    writes. If the master runs, import from it with";

pub(in crate::import) fn import(
    client: &mut Client,
    config: &ClientConfig,
    (source, plan): (&RedisSource, &ImportPlan),
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let mut shards = Shard::all_of(source).map_err(nothing_done)?;
    let rounds: Vec<_> = shards.iter_mut().map(prepare).collect::<Result<_, _>>()?;
    let target = Target::for_redis(client, plan)?;
    if !plan.is_dry_run {
        let can_follow = plan.merge.is_none() && !shards[0].info.is_redis_cluster();
        complain(&[BE_IDLE, if can_follow { ", unless you add --follow" } else { "" }].concat());
    }
    let (spool, mut counts) = read_all(source, &mut shards, &rounds, &target)?;
    if counts.indexes.loss_count() > 0 {
        let (indexes, redis) = (&mut counts.indexes, &mut shards[0].redis);
        let compare = |leader: &mut RedisConnection| indexes.compare_with_cluster(redis, leader);
        Session::new(config).read(client, compare).map_err(nothing_done)?;
    }
    counts.plan_merge(client, config, &target)?;
    if plan.is_dry_run {
        let calls = Info::total_calls(shards.iter().map(|shard| &shard.info));
        return dry_run::report(&target, &counts, Some(&calls), to);
    }
    let is_complete = deliver(client, config, plan, &target, spool, &mut counts)?;
    let Counts { copied, refused, expired: gone, .. } = counts;
    let changes = changes(source, &mut shards);
    let counted = if let Changes::Counted(changes) = changes { changes } else { 0 };
    to.say(
        || format!("{copied} keys imported from Redis; {refused} refused, {gone} gone meanwhile\n"),
        || {
            let object = Object::default().with("keys", copied).with("refused", refused);
            object.with("gone_meanwhile", gone).with("changes_meanwhile", counted)
        },
    )?;
    complain(NOT_COPIED);
    if refused > 0 {
        complain(&format!("the copy lacks the {refused} keys that are named above"));
    }
    // After a merge, `--replace` would remove the keys of the other sources.
    let again = if plan.merge.is_some() { "--merge --on-conflict overwrite" } else { "--replace" };
    let is_stale = shards.iter().any(|shard| shard.info.has_lost_master());
    if is_stale {
        complain(&format!("{LOST_MASTER} {again}"));
    }
    match changes {
        Changes::Counted(0) if is_complete && !is_stale => {
            return Ok(Exit::Done);
        }
        Changes::Counted(0) => {}
        Changes::Counted(changes) => complain(&format!(
            "Redis has counted {changes} changes during the copy, which may lack them. \
             {IMPORT_AGAIN} {again}"
        )),
        Changes::Unknown(why) => {
            complain(&format!("{why}, so the copy may lack changes. {IMPORT_AGAIN} {again}"));
        }
    }
    Ok(Exit::No)
}

/// Only checks and counts what Redis has. Also returns the calls of its commands.
pub(super) fn count(source: &RedisSource, target: &Target) -> Result<(Counts, Info), CliError> {
    let mut shards = Shard::all_of(source).map_err(nothing_done)?;
    let rounds: Vec<_> = shards.iter_mut().map(prepare).collect::<Result<_, _>>()?;
    let (_, counts) = read_all(source, &mut shards, &rounds, target)?;
    Ok((counts, Info::total_calls(shards.iter().map(|shard| &shard.info))))
}

/// Redis may have lost keys, so that "nothing was done" would be wrong.
fn cluster_unchanged(why: String) -> CliError {
    CliError::Input(format!("{why}; the import is not done, and the cluster is unchanged"))
}

/// Also fails if Redis refuses to be read, which an empty one would not show later.
fn has_field_expiry(redis: &mut RedisConnection) -> Result<bool, String> {
    redis.ask(&[b"SCAN", b"0", b"COUNT", b"1"])?.items()?;
    has_command(redis, b"HPEXPIRETIME")
}

fn has_command(redis: &mut RedisConnection, name: &[u8]) -> Result<bool, String> {
    let reply = redis.ask(&[name])?;
    Ok(!matches!(reply, Reply::Error(error) if error.starts_with("ERR unknown command")))
}

fn prepare(Shard { redis, info, .. }: &mut Shard) -> Result<Round, CliError> {
    info.check_shard((7, 0)).map_err(nothing_done)?;
    let budget = Budget::of(redis, info).map_err(cluster_unchanged)?;
    let has_field_expiry = has_field_expiry(redis).map_err(nothing_done)?;
    let has_member_expiry = info.has_expiring_elements()
        && has_command(redis, b"SPEXPIRETIME").map_err(nothing_done)?;
    Ok(Round { limits: Limits::default(), budget, has_field_expiry, has_member_expiry, now_ms: 0 })
}

fn read_all(
    source: &RedisSource,
    shards: &mut [Shard],
    rounds: &[Round],
    target: &Target,
) -> Result<(Spool, Counts), CliError> {
    let databases = shards.iter().flat_map(|shard| shard.info.databases());
    let total = databases.map(|(_, keys)| keys).fold(0, u64::saturating_add);
    let mut may_have_evicted = rounds.iter().any(|round| round.budget.evicts());
    // Redis's clock decides which keys have expired.
    let read = snapshot::collect(target, 0, |reading| {
        for (shard, round) in shards.iter_mut().zip(rounds) {
            shard.present_info(source)?;
            let mut copying = Copying {
                shard,
                reading,
                round: Round { limits: target.capacity.limits, ..*round },
                total,
                evictions_checked_at: Instant::now(),
                may_have_evicted: &mut may_have_evicted,
            };
            copying.copy_shard()?;
        }
        // A slot may have moved to a shard that was read before.
        shards.iter_mut().try_for_each(|shard| shard.present_info(source).map(drop))
    });
    read.map_err(if may_have_evicted { cluster_unchanged } else { nothing_done })
}

fn changes(source: &RedisSource, shards: &mut [Shard]) -> Changes {
    let mut total = 0_u64;
    for shard in shards {
        match shard.present_info(source).map(|info| info.changes_since(&shard.info)) {
            Ok(Changes::Counted(changes)) => total = total.saturating_add(changes),
            Ok(Changes::Unknown(why)) | Err(why) => return Changes::Unknown(why),
        }
    }
    Changes::Counted(total)
}

struct Copying<'a, 'b> {
    shard: &'a mut Shard,
    reading: &'a mut Reading<'b>,
    round: Round,
    /// The keys that all shards have counted at the beginning.
    total: u64,
    evictions_checked_at: Instant,
    may_have_evicted: &'a mut bool,
}

impl Copying<'_, '_> {
    fn copy_shard(&mut self) -> Result<(), String> {
        for (db, keys) in self.shard.info.databases().collect::<Vec<_>>() {
            self.copy_database(db, keys)?;
        }
        if self.shard.info.number("blessed_keys") > 0 {
            self.reading.note_blessings();
        }
        self.copy_libraries()?;
        self.name_indexes()?;
        self.check_evictions()
    }

    /// A server without the module answers an error.
    fn name_indexes(&mut self) -> Result<(), String> {
        let names = self.shard.redis.ask(&[b"FT._LIST"])?;
        let indexes = &mut self.reading.counts.indexes;
        if matches!(&names, Reply::Error(error) if error.starts_with("NOPERM"))
            && Info::of_search(&mut self.shard.redis)?.get("search_number_of_indexes") != "0"
        {
            indexes.take(SearchItem::Lack { index: None, what: UNLISTED_INDEXES.to_owned() });
        }
        for name in names.items().unwrap_or_default() {
            indexes.take(SearchItem::lack(name.bytes()?, "", NO_DEFINITION));
        }
        Ok(())
    }

    fn copy_libraries(&mut self) -> Result<(), String> {
        let reply = self.shard.redis.ask(LIST_LIBRARIES)?;
        if let Reply::Error(error) = reply {
            self.reading.progress.end();
            complain(&format!("not copied: Redis's functions, if it has any: {error}"));
            return Ok(());
        }
        let known = &mut self.reading.counts.libraries;
        for code in listed_libraries(&reply)? {
            if has_namesake(&code, known) {
                let name = library_name(&code).escape_ascii();
                return Err(format!(
                    "the shards differ in the library {name}: load one version into all"
                ));
            } else if !known.contains(&code) {
                known.push(code);
            }
        }
        Ok(())
    }

    /// Whatever has filled Redis, more reading would cost more keys.
    fn check_evictions(&mut self) -> Result<(), String> {
        let evicted = Info::of(&mut self.shard.redis)?.since(&self.shard.info, "evicted_keys");
        self.evictions_checked_at = Instant::now();
        *self.may_have_evicted |= evicted > 0;
        match evicted {
            0 => Ok(()),
            _ => Err(format!("Redis has evicted {evicted} keys during the copy. {STOP_EVICTION}")),
        }
    }

    fn copy_database(&mut self, db: usize, keys: u64) -> Result<(), String> {
        if db >= DATABASES {
            let why = format!("the last database is {}", DATABASES - 1);
            self.refuse(&format!("the {keys} keys of database {db}"), &why, keys);
            return Ok(());
        }
        self.shard.redis.ask(&[b"SELECT", db.to_string().as_bytes()])?.bytes()?;
        let count = (self.round.budget.round_bytes / SCANNED_KEY_BYTES).clamp(1, SCAN_KEYS_MAX);
        // A scan may return a key twice.
        let (mut cursor, mut seen, count) = (b"0".to_vec(), HashSet::new(), count.to_string());
        loop {
            let page = self.shard.redis.ask(&[b"SCAN", &cursor, b"COUNT", count.as_bytes()])?;
            let [next, keys] = page.tuple()?;
            let mut readers = VecDeque::new();
            for key in keys.items()? {
                if seen.insert(xxh3_128(key.bytes()?)) {
                    readers.push_back(KeyReader::new(key.bytes()?.to_vec(), &self.round.limits));
                }
            }
            while !readers.is_empty() {
                self.round_trip(readers.make_contiguous())?;
                while readers.front().is_some_and(KeyReader::is_done) {
                    self.keep(db, readers.pop_front().expect("it was just looked at"))?;
                }
            }
            cursor = next.bytes()?.to_vec();
            if cursor == b"0" {
                return Ok(());
            }
        }
    }

    /// Asks about as many keys as the budget allows, beginning with the first.
    fn round_trip(&mut self, keys: &mut [KeyReader]) -> Result<(), String> {
        let Counts { copied, refused, expired, .. } = self.reading.counts;
        let done = copied + refused + expired;
        self.reading.progress.bar_or_log(done, self.total, |keys| format!("{keys} keys"));
        if self.evictions_checked_at.elapsed() > EVICTION_CHECK_INTERVAL {
            self.check_evictions()?;
        }
        let round = Round { now_ms: unix_ms(), ..self.round };
        let mut asked_bytes = 0;
        let last = keys
            .iter_mut()
            .position(|key| !key.send(&mut self.shard.redis, &round, &mut asked_bytes));
        let asked = last.map_or(keys.len(), |last| last + 1);
        keys[..asked].iter_mut().try_for_each(|key| key.receive(&mut self.shard.redis, &round))
    }

    fn keep(&mut self, db: usize, reader: KeyReader) -> Result<(), String> {
        let KeyReader { key, expires_at, contents, .. } = reader;
        let saved = |data| SavedKey::new(db, key[..].into(), data, expires_at);
        match contents {
            Contents::String(value) => self.reading.keep(saved(Data::String(value[..].into())))?,
            Contents::Collection(collection) => {
                self.reading.keep(saved(Data::Collection(collection)))?
            }
            Contents::Gone => self.reading.counts.expired += 1,
            Contents::Refused(why) => self.refuse(&key_in_words(db, &key), &why, 1),
            Contents::Unknown | Contents::Bitmap => return Err(UNEXPECTED.to_owned()),
        }
        Ok(())
    }

    fn refuse(&mut self, what: &str, why: &str, keys: u64) {
        self.reading.refuse(&format!("cannot copy {what}: {why}"), keys);
    }
}
