//! `cltraft import --from-redis`: scans each database, and reads its keys with ordinary commands, which
//! hosted servers allow too. It holds the keys of one round trip in memory, or one large key.

mod budget;
mod connection;
mod dry_run;
pub(super) mod follow;
mod info;
mod key;
mod session;
pub(super) mod snapshot;

use super::super::backup::capacity::{Footprint, key_in_words};
use super::super::backup::records::RecordSink;
use super::super::commands::{CliError, To, nothing_done, unless_enough};
use super::super::progress::ProgressLine;
use super::super::{Exit, complain};
use super::Target;
use super::spool::Spool;
use crate::client::{Client, ClientConfig};
use crate::cltraft::command_line::args::Output;
use crate::cltraft::command_line::import::{ImportPlan, RedisSource};
use crate::json::Object;
use crate::kv::redis::{DATABASES, Db};
use crate::kv::{Destination, Limits};
use crate::util::stamp::unix_ms;
use budget::{Budget, STOP_EVICTION};
use connection::{RedisConnection, Reply, UNEXPECTED};
use info::{Changes, Info};
use key::{Contents, KeyReader, Round};
use std::collections::{HashSet, VecDeque};
use std::io::{self, Write};
use std::time::{Duration, Instant};
use xxhash_rust::xxh3::xxh3_128;

/// How many keys one `SCAN` asks for at most, and the bytes that it allows for the name of each.
const SCAN_KEYS_MAX: usize = 256;
const SCANNED_KEY_BYTES: usize = 1024;
/// How often the import checks that Redis has not begun to evict.
const EVICTION_CHECK_INTERVAL: Duration = Duration::from_millis(200);

const BE_IDLE: &str = "Redis should be idle during the copy: what its clients write now may be \
    lost, unless you add --follow";
const NOT_COPIED: &str = "not copied: Redis's users, settings and scripts";
const IMPORT_AGAIN: &str = "Stop its clients, and import again with --replace";
const LOST_MASTER: &str = "this replica has lost its master, so the copy may lack the master's later \
    writes. If the master runs, import from it with --replace";

struct Copying {
    redis: RedisConnection,
    /// From before the first key was read.
    info: Info,
    evictions_checked_at: Instant,
    may_have_evicted: bool,
    round: Round,
    progress: ProgressLine,
    footprint: Footprint,
    /// Redis's own count, at the beginning.
    total: u64,
    copied: u64,
    refused: u64,
    gone: u64,
}

pub(super) fn import(
    client: &mut Client,
    config: &ClientConfig,
    (source, plan): (&RedisSource, &ImportPlan),
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let mut copying = Copying::prepare(source)?;
    let target = Target::for_redis(client, plan)?;
    if !plan.is_dry_run {
        complain(BE_IDLE);
    }
    let spool = copying.read_all(&target).map_err(|why| match copying.may_have_evicted {
        true => cluster_unchanged(why),
        false => nothing_done(why),
    })?;
    let refused = copying.refused;
    if plan.is_dry_run {
        let Copying { footprint, copied, info, .. } = copying;
        let counts = snapshot::Counts { footprint, copied, refused, ..Default::default() };
        return dry_run::report(&target, &counts, Some(&info), to);
    }
    if plan.replaces {
        check_complete(refused, plan)?;
    }
    let libraries = copying.libraries().map_err(nothing_done)?;
    target.begin(client, std::mem::take(&mut copying.footprint), 0)?;
    target.loading.run(client, config, |send| spool.replay(send).map(|()| 0))?;
    let lacks_functions = copy_libraries(client, config, &libraries, plan.replaces)?;
    let changes = copying.changes(source);
    unless_enough(copying.report(&changes, to.output, to.out))?;
    complain(NOT_COPIED);
    if refused > 0 {
        complain(&format!("the copy lacks the {refused} keys that are named above"));
    }
    let is_stale = copying.info.has_lost_master();
    if is_stale {
        complain(LOST_MASTER);
    }
    match changes {
        Changes::Counted(0) if refused == 0 && !is_stale && !lacks_functions => {
            return Ok(Exit::Done);
        }
        Changes::Counted(0) => {}
        Changes::Counted(changes) => complain(&format!(
            "Redis has counted {changes} changes during the copy, which may lack them. {IMPORT_AGAIN}"
        )),
        Changes::Unknown(why) => {
            complain(&format!("{why}, so the copy may lack changes. {IMPORT_AGAIN}"));
        }
    }
    Ok(Exit::No)
}

/// Returns whether the cluster has refused any.
fn copy_libraries(
    client: &mut Client,
    config: &ClientConfig,
    libraries: &[Vec<u8>],
    replaces_all: bool,
) -> Result<bool, CliError> {
    let refused = session::Session::new(config).load_libraries(client, libraries, replaces_all);
    let in_doubt =
        |why| CliError::Unknown(format!("{why}\nThe keys are imported, but perhaps no functions"));
    Ok(refused.map_err(in_doubt)? > 0)
}

fn check_complete(refused: u64, plan: &ImportPlan) -> Result<(), CliError> {
    match refused > 0 && !plan.is_partial {
        true => Err(CliError::Input(format!(
            "the cluster cannot take the {refused} keys that are named above: nothing was done; \
             --partial copies the others"
        ))),
        false => Ok(()),
    }
}

/// Redis may have lost keys, so that "nothing was done" would be wrong.
fn cluster_unchanged(why: String) -> CliError {
    CliError::Input(format!("{why}; the import is not done, and the cluster is unchanged"))
}

/// Also fails if Redis refuses to be read, which an empty one would not show later.
fn has_field_expiry(redis: &mut RedisConnection) -> Result<bool, String> {
    redis.ask(&[b"SCAN", b"0", b"COUNT", b"1"])?.items()?;
    let reply = redis.ask(&[b"HPEXPIRETIME"])?;
    Ok(!matches!(reply, Reply::Error(error) if error.starts_with("ERR unknown command")))
}

impl Copying {
    fn prepare(source: &RedisSource) -> Result<Self, CliError> {
        let mut redis = RedisConnection::open(source).map_err(nothing_done)?;
        let info = Info::of(&mut redis).map_err(nothing_done)?;
        info.check((7, 0)).map_err(nothing_done)?;
        let budget = Budget::of(&mut redis, &info).map_err(cluster_unchanged)?;
        let has_field_expiry = has_field_expiry(&mut redis).map_err(nothing_done)?;
        Ok(Copying {
            redis,
            total: info.databases().map(|(_, keys)| keys).fold(0, u64::saturating_add),
            info,
            evictions_checked_at: Instant::now(),
            may_have_evicted: budget.evicts(),
            round: Round { limits: Limits::default(), budget, has_field_expiry, now_ms: 0 },
            progress: ProgressLine::on_stderr(),
            footprint: Footprint::default(),
            copied: 0,
            refused: 0,
            gone: 0,
        })
    }

    fn read_all(&mut self, target: &Target) -> Result<Spool, String> {
        self.round.limits = target.capacity.limits;
        let mut spool = target.spool();
        let keep = &mut |step: Vec<u8>| spool.add(&step);
        let mut sink = RecordSink::open(target.loading, keep, self.round.limits, false)?;
        let databases: Vec<_> = self.info.databases().collect();
        let copied = databases.into_iter().try_for_each(|it| self.copy_database(it, &mut sink));
        self.progress.end();
        copied.and_then(|()| self.check_evictions()).and_then(|()| sink.flush())?;
        Ok(spool)
    }

    /// The code of each library of functions, if Redis shows them.
    fn libraries(&mut self) -> Result<Vec<Vec<u8>>, String> {
        let reply = self.redis.ask(&[b"FUNCTION", b"LIST", b"WITHCODE"])?;
        if let Reply::Error(error) = reply {
            complain(&format!("not copied: Redis's functions, if it has any: {error}"));
            return Ok(Vec::new());
        }
        reply.items()?.iter().map(|it| Ok(it.field("library_code")?.bytes()?.to_vec())).collect()
    }

    /// Whatever has filled Redis, more reading would cost more keys.
    fn check_evictions(&mut self) -> Result<(), String> {
        let evicted = Info::of(&mut self.redis)?.since(&self.info, "evicted_keys");
        self.evictions_checked_at = Instant::now();
        self.may_have_evicted |= evicted > 0;
        match evicted {
            0 => Ok(()),
            _ => Err(format!("Redis has evicted {evicted} keys during the copy. {STOP_EVICTION}")),
        }
    }

    /// Redis may have closed the connection, which was idle while the cluster took the copy.
    fn changes(&mut self, source: &RedisSource) -> Changes {
        let anew = |_| Info::of(&mut RedisConnection::open(source)?);
        let info = Info::of(&mut self.redis).or_else(anew);
        info.map_or_else(Changes::Unknown, |info| info.changes_since(&self.info))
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
        let count = (self.round.budget.round_bytes / SCANNED_KEY_BYTES).clamp(1, SCAN_KEYS_MAX);
        // A scan may return a key twice.
        let (mut cursor, mut seen, count) = (b"0".to_vec(), HashSet::new(), count.to_string());
        loop {
            let page = self.redis.ask(&[b"SCAN", &cursor, b"COUNT", count.as_bytes()])?;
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
                    self.keep(db as Db, readers.pop_front().expect("it was just looked at"), sink)?;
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
        let done = self.copied + self.refused + self.gone;
        self.progress.bar_or_log(done, self.total, |keys| format!("{keys} keys"));
        if self.evictions_checked_at.elapsed() > EVICTION_CHECK_INTERVAL {
            self.check_evictions()?;
        }
        let round = Round { now_ms: unix_ms(), ..self.round };
        let mut asked_bytes = 0;
        let last =
            keys.iter_mut().position(|key| !key.send(&mut self.redis, &round, &mut asked_bytes));
        let asked = last.map_or(keys.len(), |last| last + 1);
        keys[..asked].iter_mut().try_for_each(|key| key.receive(&mut self.redis, &round))
    }

    fn keep(&mut self, db: Db, reader: KeyReader, sink: &mut RecordSink<'_>) -> Result<(), String> {
        let destination = Destination { db, key: &reader.key, expires_at: reader.expires_at };
        match &reader.contents {
            Contents::String(value) => {
                self.footprint.add_string(&reader.key, value);
                sink.add_string(destination, value)?;
                self.copied += 1;
            }
            Contents::Collection(collection) if !collection.is_empty() => {
                self.footprint.add_collection(&reader.key, collection);
                sink.add_collection(destination, collection)?;
                self.copied += 1;
            }
            Contents::Collection(_) | Contents::Gone => self.gone += 1,
            Contents::Refused(why) => self.refuse(&key_in_words(db.into(), &reader.key), why, 1),
            Contents::Unknown => return Err(UNEXPECTED.to_owned()),
        }
        Ok(())
    }

    fn refuse(&mut self, what: &str, why: &str, keys: u64) {
        self.progress.end();
        complain(&format!("cannot copy {what}: {why}"));
        self.refused += keys;
    }

    fn report(&self, changes: &Changes, output: Output, out: &mut dyn Write) -> io::Result<()> {
        let Copying { copied, refused, gone, .. } = *self;
        let changes = if let Changes::Counted(changes) = changes { *changes } else { 0 };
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
