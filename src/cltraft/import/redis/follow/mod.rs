//! `cltraft import --from-redis --follow`: acts as a replica of Redis until `--cut-over`.
//!
//! It loads Redis's snapshot like a file, and then applies the stream of writes:
//!
//! ```text
//! Redis -> link.rs, in a thread -> backlog.rs -> writes.rs -> ../session.rs -> the cluster
//! ```
//!
//! Meanwhile the cluster is read-only for all others, and nothing expires in it
//! (`kv/bulk_load/following.rs`). That outlasts this process. `cut_over.rs` ends it with all writes of
//! Redis, and `promote.rs` with those that have arrived.

mod backlog;
mod commit;
mod cut_over;
mod link;
mod pause;
mod promote;
mod state;
mod workers;
pub(super) mod writes;

pub(in crate::import) use cut_over::{cut_over, cut_over_without_redis};

use super::super::Target;
use super::connection::RedisConnection;
use super::indexes;
use super::info::Info;
use super::session::Session;
use super::snapshot::{self, Counts, RdbSource};
use super::words::{deletes_empty_roots, may_have_older_filters};
use super::{NOT_COPIED, check_complete, check_gaps, dry_run};
use crate::backup::load::{Loading, write_all};
use crate::command_line::import::{ImportPlan, RedisSource};
use crate::command_line::units::format_bytes;
use crate::commands::{CliError, To, nothing_done};
use crate::progress::ProgressLine;
use crate::{Exit, complain};
use backlog::{Backlog, Lag, StreamEnd};
use link::{Link, OTHER_HISTORY};
use raftkv_client::{Client, ClientConfig};
use raftkv_kv::following::FollowStep;
use raftkv_kv::{Load, LoadStep};
use raftkv_util::json::Object;
use state::{ImportPhase, ImportState, identify, propose};
use std::thread;
use std::time::{Duration, Instant};
use writes::Writes;

/// How often the import checks that the cluster still follows it.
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
const HAS_MOVED: &str = "the move from this Redis has ended, and the cluster has the only copy of the \
    writes since then. `cltraft help import` says how to start over";
const NOT_FOLLOWED: &str = "the cluster no longer follows this import";
const HAS_WHOLE_COPY: &str = "The move is not done. The cluster keeps its copy, and stays read-only. If \
    Redis still has its data, run this command again. Otherwise make the copy writable, with \
    --cut-over --force in place of --follow";
const HAS_PART: &str = "The move is not done. The cluster has only a part of the keys, and stays \
    read-only. If Redis still has its data, run this command again. Otherwise keep that part, with \
    --cut-over --force --partial in place of --follow";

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
    /// The cut-over for which this process may have paused Redis for good.
    open_attempt: Option<u64>,
}

pub(in crate::import) fn follow(
    client: &mut Client,
    config: &ClientConfig,
    (source, plan): (&RedisSource, &ImportPlan),
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let info = RedisConnection::open(source).and_then(|mut redis| master_info(&mut redis));
    let (info, target) = (info.map_err(nothing_done)?, Target::for_redis(client, plan)?);
    if !target.capacity.has_status() {
        return Err(nothing_done("--follow needs a user who may run INFO".to_owned()));
    }
    check_backlog(&info).map_err(nothing_done)?;
    pause::warn_of_permissions(source);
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
        open_attempt: None,
    };
    let mut copy = following.copy().map_err(nothing_done)?;
    copy.counts.indexes.note_refused_aliases(client, &following.config).map_err(nothing_done)?;
    if plan.is_dry_run {
        return dry_run::report(&following.target, &copy.counts, Some(&info), to);
    }
    copy.counts.indexes.check(plan.is_partial).map_err(nothing_done)?;
    check_complete(copy.counts.refused, plan)?;
    check_gaps(copy.counts.gaps, plan).map_err(nothing_done)?;
    let session = following.begin(client, &copy)?;
    let keys = match following.run(copy, session) {
        Ok(keys) => keys,
        Err(why) => return following.explain_end(client, &why),
    };
    let Following { left_out, applied_writes: writes, .. } = following;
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

impl<'a> SnapshotCopy<'a> {
    fn read(source: &'a RedisSource, name: &str, target: &Target) -> Result<Self, String> {
        complain("waiting for Redis's snapshot");
        let mut attempts = 0;
        loop {
            attempts += 1;
            let mut link = Link::open(source, name)?;
            let (mut bytes, length) = link.snapshot()?;
            // The stream has the removal of every key that expires, and may have a later time for it.
            let source =
                RdbSource { bytes: &mut bytes, name: "Redis's snapshot", length, now_ms: 0 };
            match snapshot::read(source, target) {
                Ok((spool, counts)) => return Ok(SnapshotCopy { link, spool, counts }),
                Err(why) if bytes.is_cut && attempts < SNAPSHOT_ATTEMPTS => {
                    complain(&format!("{why}; trying again"))
                }
                Err(why) => return Err(why),
            }
        }
    }
}

/// Only checks and counts what Redis's snapshot has. Also returns Redis's report.
pub(super) fn count(source: &RedisSource, target: &Target) -> Result<(Counts, Info), CliError> {
    let info = RedisConnection::open(source).and_then(|mut redis| master_info(&mut redis));
    let info = info.map_err(nothing_done)?;
    check_backlog(&info).map_err(nothing_done)?;
    let copy = SnapshotCopy::read(source, "raftkv-dry-run", target).map_err(nothing_done)?;
    Ok((copy.counts, info))
}

enum StreamOutcome {
    CutOver {
        keys: u64,
    },
    /// See [`StreamEnd::Gap`].
    Gap {
        history: String,
    },
}

impl<'a> Following<'a> {
    fn copy(&self) -> Result<SnapshotCopy<'a>, String> {
        SnapshotCopy::read(self.source, &self.name, &self.target)
    }

    /// Empties the cluster for the first copy. Returns the only session that may write from then on.
    fn begin(&mut self, client: &mut Client, copy: &SnapshotCopy<'_>) -> Result<Session, CliError> {
        let redis = identify(self.source, copy.link.history());
        let last = ImportState::read(client)?;
        let earlier = Some(last).filter(ImportState::is_active);
        // A Redis with the same history has every write that the earlier import has copied.
        let is_rerun = earlier.is_some_and(|it| it.redis.history == redis.history);
        if last.phase != ImportPhase::None && last.redis.history != redis.history {
            self.check_only_copy(&last, client.digest()?.keys, copy.counts.copied)?;
        } else if !self.plan.is_forced && client.digest()?.keys > 0 && self.has_moved(&last) {
            return Err(nothing_done(HAS_MOVED.to_owned()));
        }
        let replaces = self.plan.replaces || is_rerun;
        let mut footprint = copy.counts.footprint.clone();
        if !replaces {
            self.target.capacity.add_present_leases(client, &mut footprint)?;
        }
        self.target.capacity.check(&footprint).map_err(nothing_done)?;
        let id = self.target.loading.id;
        let mut writer = Session::of_import(&self.config, id);
        let session = writer.open(client).map_err(nothing_done)?;
        let successor_of = earlier.map_or(0, |it| it.id);
        if !propose(client, id, FollowStep::Begin { session, redis, replaces, successor_of })? {
            return Err(self.target.has_keys());
        }
        Ok(writer)
    }

    /// Whether the application may use the cluster by now. A supervisor restarts an import that has
    /// ended, with the `--replace` of its first run. After a rehearsal, somebody has unpaused Redis.
    fn has_moved(&self, last: &ImportState) -> bool {
        match last.phase {
            ImportPhase::Promoted => true,
            ImportPhase::CutOver => pause::is_paused(self.source) != Ok(false),
            ImportPhase::None | ImportPhase::Copying | ImportPhase::Following => false,
        }
    }

    /// The cluster has `ours` keys from another history of Redis. Even `--replace` may only be left over
    /// from the first run, so it does not replace them with fewer.
    fn check_only_copy(&self, last: &ImportState, ours: u64, theirs: u64) -> Result<(), CliError> {
        if ours == 0 || (self.plan.replaces && (theirs >= ours || self.plan.is_forced)) {
            return Ok(());
        }
        let advice = if last.is_active() {
            "To keep them, run this command with --cut-over --force in place of --follow"
        } else {
            "The cluster takes writes already"
        };
        Err(nothing_done(format!(
            "{OTHER_HISTORY}. Redis has {theirs} keys, and the {ours} keys of the cluster may be the \
             only copy. {advice}. `cltraft help import` says how to start over"
        )))
    }

    /// Returns the number of keys at the cut-over.
    fn run(&mut self, mut copy: SnapshotCopy<'a>, mut session: Session) -> Result<u64, String> {
        loop {
            let followed = self.load_and_apply(copy, session);
            self.progress.end();
            match followed? {
                StreamOutcome::CutOver { keys } => return Ok(keys),
                StreamOutcome::Gap { history } => (copy, session) = self.begin_again(&history)?,
            }
        }
    }

    /// Says in which state an import that cannot go on leaves the cluster.
    fn explain_end(&self, client: &mut Client, why: &str) -> Result<Exit, CliError> {
        let state = ImportState::read(client).map(|state| state.phase);
        Err(CliError::Unknown(match state {
            Ok(ImportPhase::Promoted) => {
                complain(&format!(
                    "{NOT_FOLLOWED}: it was made writable, and lacks Redis's later writes"
                ));
                return Ok(Exit::No);
            }
            _ if why == NOT_FOLLOWED => format!("{why}: another restore or import has begun"),
            Ok(ImportPhase::Following) => format!("{why}\n{HAS_WHOLE_COPY}"),
            Ok(ImportPhase::Copying) => format!("{why}\n{HAS_PART}"),
            _ => format!(
                "{why}; outcome unknown. `cltraft why` says whether the cluster still follows"
            ),
        }))
    }

    /// The cluster keeps its copy until the whole new snapshot is here.
    fn begin_again(&mut self, history: &str) -> Result<(SnapshotCopy<'a>, Session), String> {
        complain(COPY_AGAIN);
        let successor_of = std::mem::replace(&mut self.target.loading, Loading::new()).id;
        let copy = self.copy()?;
        if copy.link.history() != history {
            return Err(OTHER_HISTORY.to_owned());
        }
        if copy.counts.refused > 0 && !self.plan.is_partial {
            return Err("the cluster cannot take the keys that are named above".to_owned());
        }
        check_gaps(copy.counts.gaps, self.plan)?;
        copy.counts.indexes.check(self.plan.is_partial)?;
        self.target.capacity.check(&copy.counts.footprint)?;
        let mut writer = Session::of_import(&self.config, self.target.loading.id);
        let (session, redis) = (writer.open(&mut self.client)?, identify(self.source, history));
        if !self.propose(FollowStep::Begin { session, redis, replaces: true, successor_of })? {
            return Err(NOT_FOLLOWED.to_owned());
        }
        Ok((copy, writer))
    }

    fn check_followed(&mut self) -> Result<(), String> {
        if self.propose(FollowStep::KeepAlive)? { Ok(()) } else { Err(NOT_FOLLOWED.to_owned()) }
    }

    fn load_and_apply(
        &mut self,
        copy: SnapshotCopy<'_>,
        session: Session,
    ) -> Result<StreamOutcome, String> {
        let SnapshotCopy { link, spool, counts } = copy;
        let (offset, backlog) = (link.offset(), &Backlog::new(link.offset()));
        self.left_out = counts.refused + counts.gaps + counts.indexes.loss_count();
        thread::scope(|scope| {
            // Redis drops a replica that leaves too much unread, so this begins before the load.
            scope.spawn(move || link.receive(backlog));
            let loaded =
                write_all(&mut self.client, &self.config, |send| spool.replay(send).map(|()| 0));
            let applied = loaded.and_then(|_| self.apply(session, backlog, offset, &counts));
            backlog.end(StreamEnd::Unwanted);
            self.cancel_open_attempt();
            // The cluster refuses an import that it no longer follows in many ways.
            applied.or_else(|why| self.check_followed().and(Err(why)))
        })
    }

    fn apply(
        &mut self,
        mut session: Session,
        backlog: &Backlog,
        offset: u64,
        counts: &Counts,
    ) -> Result<StreamOutcome, String> {
        let (limits, is_partial) = (&self.target.capacity.limits, self.plan.is_partial);
        let mut writes = Writes::new(offset, &self.name, limits, is_partial);
        let version = self.first_info.get("redis_version");
        writes.deletes_empty_roots = deletes_empty_roots(version);
        writes.may_have_older_filters = may_have_older_filters(version);
        writes.indexes = counts.indexes.clone();
        for _ in
            0..session.load_libraries(&mut self.client, &counts.libraries, self.plan.replaces)?
        {
            writes.leave_out("the library that is named above is missing".to_owned())?;
        }
        for _ in 0..indexes::copy_indexes(&mut self.client, &counts.indexes)? {
            writes.leave_out("the search index that is named above is missing".to_owned())?;
        }
        let finish = Load { id: self.target.loading.id, step: LoadStep::Finish { above: 0 } };
        self.client.load(finish.to_bytes()).map_err(|error| error.to_string())?;
        self.check_followed()?;
        complain(&format!("{} keys loaded; following Redis's writes", counts.copied));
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
            for change in &batch.index_changes {
                let refusal = indexes::change_index(&mut self.client, change.clone())?;
                refusal.into_iter().try_for_each(|why| writes.leave_out(why))?;
            }
            backlog.note_applied(batch.end_offset);
            if let Some(keys) = self.commit(&mut writes, batch.end_offset)? {
                self.left_out += writes.left_out();
                return Ok(StreamOutcome::CutOver { keys });
            }
            if checked_at.elapsed() > OWNER_CHECK_INTERVAL {
                self.check_followed()?;
                checked_at = Instant::now();
            }
            self.show(&backlog.lag(), &mut has_caught_up);
            if writes.needs_bytes() {
                match backlog.take(writes.unread()) {
                    Ok(()) => {}
                    Err(StreamEnd::Failed(why)) => return Err(why),
                    Err(StreamEnd::Gap { history }) => return Ok(StreamOutcome::Gap { history }),
                    Err(StreamEnd::Unwanted) => unreachable!("only this thread ends the stream so"),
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
}
