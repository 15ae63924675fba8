//! `cltraft import --from-redis --follow`: acts as a replica of Redis until `--cut-over`.
//!
//! It loads Redis's snapshot like a file, and then applies the stream of writes:
//!
//! ```text
//! Redis -> link.rs, in a thread -> backlog.rs -> writes.rs -> ../session.rs -> the cluster
//! ```
//!
//! All of that is one load, during which nothing expires in the cluster (`kv/load.rs`). `cut_over.rs`
//! pauses Redis's writers and puts a message into the stream. The load ends at that message.

mod backlog;
mod cut_over;
mod link;
mod workers;
pub(super) mod writes;

pub(in crate::cltraft::import) use cut_over::cut_over;

use super::super::Target;
use super::connection::RedisConnection;
use super::info::Info;
use super::session::Session;
use super::snapshot::{self, Counts, RdbSource};
use super::{NOT_COPIED, check_complete, dry_run};
use crate::client::{Client, ClientConfig};
use crate::cltraft::backup::load::{Loading, incomplete, write_all};
use crate::cltraft::command_line::import::{ImportPlan, RedisSource};
use crate::cltraft::command_line::units::format_bytes;
use crate::cltraft::commands::{CliError, To, nothing_done};
use crate::cltraft::progress::ProgressLine;
use crate::cltraft::{Exit, complain};
use crate::json::Object;
use crate::kv::{ExistingKeys, LEVEL_8};
use backlog::{Backlog, Lag, StreamEnd};
use link::Link;
use std::thread;
use std::time::{Duration, Instant};
use writes::Writes;

/// How often the import checks that nobody has taken over its load.
const OWNER_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The import has caught up if no write has waited for longer.
const CAUGHT_UP_LAG: Duration = Duration::from_millis(500);
/// Redis forks for each snapshot, so it is not asked without end.
const SNAPSHOT_ATTEMPTS: u32 = 3;
/// A cache is always full, and may give this part of its `maxmemory` to the backlog.
const TOLERATED_BACKLOG_PART: u64 = 20;

const CAUGHT_UP: &str = "the cluster has caught up with Redis. To end the import, run this command \
    with --cut-over in place of --follow";
const COPY_AGAIN: &str = "Redis no longer has the writes that the import has missed, so the copy begins \
    again. A larger repl-backlog-size avoids that";

/// What Redis calls the import among its replicas, and the message that ends it.
fn replica_name(client: &Client) -> String {
    format!("raftkv-import-{:016x}", client.founded_as().unwrap_or_default())
}

/// The report of a master.
fn master_info(redis: &mut RedisConnection) -> Result<Info, String> {
    let info = Info::of(redis)?;
    info.check((6, 2))?;
    match info.is_replica() {
        true => {
            Err("this Redis is a replica, which cannot pause the writers: name its master".into())
        }
        false => Ok(info),
    }
}

/// The first replica makes Redis fill its backlog, which counts towards `maxmemory`.
fn check_backlog(info: &Info) -> Result<(), String> {
    let limit = info.number("maxmemory");
    let free = limit.saturating_sub(info.number("used_memory"));
    let growth =
        info.number("repl_backlog_size").saturating_sub(info.number("repl_backlog_histlen"));
    if limit == 0 || growth <= free.max(limit / TOLERATED_BACKLOG_PART) {
        return Ok(());
    }
    let (growth, free) = (format_bytes(growth), format_bytes(free));
    Err(format!(
        "Redis's backlog would grow by {growth}, and only {free} of its maxmemory are free, so it \
         would evict keys or refuse writes. Lower repl-backlog-size, or raise maxmemory"
    ))
}

struct Following<'a> {
    source: &'a RedisSource,
    plan: &'a ImportPlan,
    /// It waits for a leader for as long as that takes.
    client: Client,
    config: ClientConfig,
    name: String,
    /// Redis's report from before the import.
    first_info: &'a Info,
    target: Target,
    progress: ProgressLine,
    /// Keys of the snapshot, and writes, that the cluster lacks.
    left_out: u64,
    applied_writes: u64,
}

pub(in crate::cltraft::import) fn follow(
    client: &mut Client,
    config: &ClientConfig,
    (source, plan): (&RedisSource, &ImportPlan),
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let info = RedisConnection::open(source).and_then(|mut redis| master_info(&mut redis));
    let (info, mut target) = (info.map_err(nothing_done)?, Target::for_redis(client, plan)?);
    if target.capacity.feature_level().is_none_or(|level| level < LEVEL_8) {
        let why =
            "--follow needs feature level 8 (cltraft member level 8), and a user who may run INFO";
        return Err(nothing_done(why.to_owned()));
    }
    check_backlog(&info).map_err(nothing_done)?;
    target.loading = Loading::following();
    let config = ClientConfig { total_timeout: None, seed: fastrand::u64(..), ..config.clone() };
    let mut following = Following {
        source,
        plan,
        client: Client::new(config.clone()),
        config,
        name: replica_name(client),
        first_info: &info,
        target,
        progress: ProgressLine::on_stderr(),
        left_out: 0,
        applied_writes: 0,
    };
    let mut copy = following.copy().map_err(nothing_done)?;
    if plan.is_dry_run {
        return dry_run::report(&following.target, &copy.counts, Some(&info), to);
    }
    check_complete(copy.counts.refused, plan)?;
    following.target.begin(client, copy.counts.footprint.clone(), 0)?;
    let keys = loop {
        let followed = following.load_and_apply(copy);
        following.progress.end();
        match followed.map_err(incomplete)? {
            Some(keys) => break keys,
            None => copy = following.begin_again().map_err(incomplete)?,
        }
    };
    let Following { target, left_out, applied_writes: writes, mut client, .. } = following;
    target.loading.finish(&mut client, 0)?;
    to.say(
        || format!("cut over with {keys} keys, after {writes} writes; {left_out} left out\n"),
        || Object::default().with("keys", keys).with("writes", writes).with("refused", left_out),
    )?;
    complain(NOT_COPIED);
    Ok(if left_out == 0 { Exit::Done } else { Exit::No })
}

/// A snapshot of Redis, and the link on which the later writes come.
struct SnapshotCopy<'a> {
    link: Link<'a>,
    spool: super::Spool,
    counts: Counts,
}

impl<'a> Following<'a> {
    fn copy(&self) -> Result<SnapshotCopy<'a>, String> {
        complain("waiting for Redis's snapshot");
        let mut attempts = 0;
        loop {
            attempts += 1;
            let mut link = Link::open(self.source, &self.name)?;
            let (mut bytes, length) = link.snapshot()?;
            // The stream has the removal of every key that expires, and may have a later time for it.
            let source =
                RdbSource { bytes: &mut bytes, name: "Redis's snapshot", length, now_ms: 0 };
            match snapshot::read(source, &self.target) {
                Ok((spool, counts)) => return Ok(SnapshotCopy { link, spool, counts }),
                Err(why) if bytes.is_cut && attempts < SNAPSHOT_ATTEMPTS => {
                    complain(&format!("{why}; trying again"))
                }
                Err(why) => return Err(why),
            }
        }
    }

    fn begin_again(&mut self) -> Result<SnapshotCopy<'a>, String> {
        complain(COPY_AGAIN);
        let earlier = std::mem::replace(&mut self.target.loading, Loading::following());
        let copy = self.copy()?;
        if copy.counts.refused > 0 && !self.plan.is_partial {
            return Err("the cluster cannot take the keys that are named above".to_owned());
        }
        self.target.capacity.check(&copy.counts.footprint)?;
        earlier.check_owner(&mut self.client)?;
        let begun = self.target.loading.begin(&mut self.client, 0, ExistingKeys::Replace);
        begun.map(|_| copy).map_err(|error| error.to_string())
    }

    /// Returns the number of keys at the cut-over, or `None` if the stream has a gap.
    fn load_and_apply(&mut self, copy: SnapshotCopy<'_>) -> Result<Option<u64>, String> {
        let SnapshotCopy { link, spool, counts } = copy;
        let (offset, backlog) = (link.offset(), &Backlog::new(link.offset()));
        self.left_out = counts.refused;
        thread::scope(|scope| {
            // Redis drops a replica that leaves too much unread, so this begins before the load.
            scope.spawn(move || link.receive(backlog));
            let loaded =
                write_all(&mut self.client, &self.config, |send| spool.replay(send).map(|()| 0));
            let applied = loaded.and_then(|_| {
                complain(&format!("{} keys loaded; following Redis's writes", counts.copied));
                self.apply(backlog, offset, &counts.libraries)
            });
            backlog.end(StreamEnd::Unwanted);
            applied
        })
    }

    fn apply(
        &mut self,
        backlog: &Backlog,
        offset: u64,
        libraries: &[Vec<u8>],
    ) -> Result<Option<u64>, String> {
        let (limits, is_partial) = (&self.target.capacity.limits, self.plan.is_partial);
        let mut writes = Writes::new(offset, &self.name, limits, is_partial);
        let mut session = Session::new(&self.config);
        for _ in 0..session.load_libraries(&mut self.client, libraries, self.plan.replaces)? {
            writes.leave_out("the library that is named above is missing".to_owned())?;
        }
        let (mut checked_at, mut has_caught_up) = (Instant::now(), false);
        loop {
            let batch = writes.take_batch()?;
            if batch.writes > 0 {
                let errors = session.execute(&mut self.client, &batch)?;
                self.applied_writes += batch.writes.saturating_sub(errors.len() as u64);
                errors.into_iter().try_for_each(|error| writes.leave_out(error))?;
            }
            for change in &batch.function_changes {
                let words: Vec<_> = change.iter().map(Vec::as_slice).collect();
                let refusal = session.change_functions(&mut self.client, &words)?;
                refusal.into_iter().try_for_each(|why| writes.leave_out(why))?;
            }
            backlog.note_applied(batch.end_offset);
            if writes.is_at_cut_over()
                && let Some(keys) = self.compare(backlog, writes.left_out())?
            {
                self.left_out += writes.left_out();
                return Ok(Some(keys));
            }
            if checked_at.elapsed() > OWNER_CHECK_INTERVAL {
                self.target.loading.check_owner(&mut self.client)?;
                checked_at = Instant::now();
            }
            self.show(&backlog.lag(), &mut has_caught_up);
            if writes.needs_bytes() {
                match backlog.take(writes.unread()) {
                    Ok(()) => {}
                    Err(StreamEnd::Failed(why)) => return Err(why),
                    Err(StreamEnd::Gap | StreamEnd::Unwanted) => return Ok(None),
                }
            }
        }
    }

    fn show(&mut self, Lag { bytes, age, is_connected }: &Lag, has_caught_up: &mut bool) {
        if *is_connected && *age < CAUGHT_UP_LAG && !std::mem::replace(has_caught_up, true) {
            self.progress.end();
            complain(CAUGHT_UP);
        }
        let writes = self.applied_writes;
        self.progress.line_or_log(|| match is_connected {
            true => {
                let (bytes, seconds) = (format_bytes(*bytes), age.as_secs_f64());
                format!("lag {seconds:.1} s ({bytes}); {writes} writes applied")
            }
            false => format!("lag unknown, because Redis is lost; {writes} writes applied"),
        });
    }

    /// At the message of a cut-over: the number of keys, unless Redis has sent more since. Neither store
    /// removes expired keys now, so both must have equally many.
    fn compare(&mut self, backlog: &Backlog, left_out: u64) -> Result<Option<u64>, String> {
        let keys = self.client.digest().map_err(|error| error.to_string())?.keys;
        // A Redis that has gone since the pause has no later writes either.
        let Ok(info) = RedisConnection::open(self.source).and_then(|mut it| Info::of(&mut it))
        else {
            return Ok((backlog.lag().bytes == 0).then_some(keys));
        };
        let theirs: u64 = info.databases().map(|(_, keys)| keys).sum();
        if info.number("master_repl_offset") > backlog.applied() {
            Ok(None)
        } else if theirs == keys || self.left_out + left_out > 0 {
            if let evicted @ 1.. = info.since(self.first_info, "evicted_keys") {
                complain(&format!(
                    "Redis has evicted {evicted} keys meanwhile, so both stores lack them"
                ));
            }
            Ok(Some(keys))
        } else {
            Err(format!(
                "Redis has {theirs} keys, and the cluster has {keys}: has a client written to the \
                 cluster? CLIENT UNPAUSE lets Redis's writers go on"
            ))
        }
    }
}
