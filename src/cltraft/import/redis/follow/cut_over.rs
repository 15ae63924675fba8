//! `cltraft import --from-redis --cut-over`: ends an import that follows, from any machine.
//!
//! Two stores cannot switch in one step. So the order leaves one of them taking writes, whichever
//! process is lost:
//!
//! 1. This command measures the lag with messages, so that nobody is paused for an import that is far
//!    behind.
//! 2. In one transaction it publishes a numbered request, and begins a short pause, which it renews.
//! 3. The import (`commit.rs`) gets the request after the last write. It pauses Redis for good, checks
//!    that the stream has nothing more, and commits the cut-over in the cluster.
//!
//! Either process ends the final pause only after the cluster has cancelled that number. Without the
//! cluster, a later message in the stream cancels the request, because step 3 would see it.

use super::super::connection::RedisConnection;
use super::super::info::Info;
use super::pause::{SHORT_PAUSE, connect, execute, is_paused, unpause, while_paused};
use super::promote::Promotion;
use super::state::{ImportPhase, ImportState, identify, propose};
use super::workers::check_workers;
use super::{CAUGHT_UP_LAG, master_info, replica_name};
use crate::command_line::import::{ImportPlan, RedisSource};
use crate::commands::{CliError, To, nothing_done};
use crate::signals::Signals;
use crate::{Exit, complain, until};
use raftkv_client::{Client, ClientConfig};
use raftkv_kv::following::FollowStep;
use raftkv_util::json::Object;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A message is the import's name, a space, and the number of an attempt or [`CANCEL`].
pub(super) const CHANNEL: &[u8] = b"raftkv:cut-over";
const CANCEL: &str = "cancel";
const POLL_INTERVAL: Duration = Duration::from_millis(10);

pub(super) const STILL_PAUSED: &str = "Redis answers no write for 24 hours. Point its clients to the \
    cluster now, and then stop Redis";
const HAS_SENTINEL: &str = "Sentinel would replace the paused master with a replica, whose writes the \
    cluster would lack. Stop Redis's replicas first. --force cuts over regardless";
const IN_DOUBT: &str = "Redis's writers may be paused. The import completes the cut-over or unpauses \
    Redis as soon as it reaches the cluster. If the import has ended, run this command with --force";
const IF_LOST: &str =
    "If Redis is lost for good, --force makes the cluster writable with what it has";
const OLDER_IMPORT: &str = "cltraft 0.4.0 has begun this import: cut over with that release. If Redis \
    is lost, --force --partial keeps what the cluster has";

struct CutOver<'a> {
    /// For the steps that must be done after a signal too.
    client: &'a mut Client,
    interruptible: Client,
    source: &'a RedisSource,
    /// As it was before the pause.
    import: ImportState,
    config: &'a ClientConfig,
    signals: Arc<Signals>,
    name: String,
}

pub(in crate::import) fn cut_over(
    client: &mut Client,
    config: &ClientConfig,
    (source, plan): (&RedisSource, &ImportPlan),
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let import = ImportState::read(client)?;
    // A command that was killed may have left the import to complete the cut-over.
    if import.phase == ImportPhase::CutOver
        && reach_followed_redis(source, &import).is_ok()
        && is_paused(source) == Ok(true)
    {
        to.say(
            || "the cluster has all writes of Redis, since an earlier cut-over\n".to_owned(),
            || Object::default().with("milliseconds", 0_u64),
        )?;
        complain(STILL_PAUSED);
        return Ok(Exit::Done);
    }
    check_running(&import, plan).map_err(|why| nothing_done(why.to_owned()))?;
    let signals = Signals::install().map_err(|error| format!("cannot handle signals: {error}"));
    let signals = Arc::new(signals.map_err(nothing_done)?);
    let interruptible = until(&signals, Client::new(config.clone()));
    let name = replica_name(client);
    let mut cut_over = CutOver { client, interruptible, source, import, config, signals, name };
    let redis = match reach_master(source) {
        Ok(_) if import.id == 0 => Err("cltraft 0.4.0 has begun the import".to_owned()),
        reached => reached,
    };
    let paused_for = match redis.map(|(redis, info)| cut_over.with_import(redis, &info, plan)) {
        Err(why) if plan.is_forced => return cut_over.promote(Err(why), plan.is_partial, to),
        Err(why) => return Err(nothing_done(format!("{why}. {IF_LOST}"))),
        Ok(Err(CliError::Input(why))) if plan.is_forced && cut_over.wait().is_ok() => {
            complain(&format!("{why}\n--force goes on without the import"));
            return cut_over.promote(reach_followed_redis(source, &import), plan.is_partial, to);
        }
        Ok(done) => done?,
    };
    let ms = paused_for.as_millis() as u64;
    to.say(
        || format!("the cluster has all writes of Redis, {ms} ms after the pause began\n"),
        || Object::default().with("milliseconds", ms),
    )?;
    complain(STILL_PAUSED);
    Ok(Exit::Done)
}

pub(in crate::import) fn cut_over_without_redis(
    client: &mut Client,
    config: &ClientConfig,
    plan: &ImportPlan,
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    check_running(&ImportState::read(client)?, plan).map_err(|why| nothing_done(why.to_owned()))?;
    // There is no pause to undo, so a signal may end the process.
    let interruptible = Client::new(config.clone());
    let mut promotion = Promotion { client, interruptible, timeout: config.total_timeout };
    promotion.run(Err("the command has no --from-redis".to_owned()), plan.is_partial, to)
}

/// A mistyped address must not pause some other Redis for a day.
fn reach_followed_redis(
    source: &RedisSource,
    import: &ImportState,
) -> Result<RedisConnection, String> {
    let mut redis = connect(source)?;
    let found = identify(source, Info::of_replication(&mut redis)?.get("master_replid"));
    if found.history != import.redis.history && found.address != import.redis.address {
        return Err("the cluster has followed another Redis".to_owned());
    }
    Ok(redis)
}

fn check_running(import: &ImportState, plan: &ImportPlan) -> Result<(), &'static str> {
    match import.phase {
        ImportPhase::None => Err("no import into this cluster is running"),
        ImportPhase::CutOver => {
            Err("no import is running: the last one has cut over, and the cluster takes writes")
        }
        ImportPhase::Promoted => Err(
            "no import is running: the last one was ended by force, and the cluster takes writes",
        ),
        _ if import.id == 0 && !(plan.is_forced && plan.is_partial) => Err(OLDER_IMPORT),
        ImportPhase::Copying | ImportPhase::Following => Ok(()),
    }
}

fn reach_master(source: &RedisSource) -> Result<(RedisConnection, Info), String> {
    let mut redis = connect(source)?;
    let info = master_info(&mut redis)?;
    Ok((redis, info))
}

impl CutOver<'_> {
    fn promote(
        self,
        redis: Result<RedisConnection, String>,
        keeps_incomplete: bool,
        to: &mut To<'_>,
    ) -> Result<Exit, CliError> {
        let CutOver { client, interruptible, source, config, .. } = self;
        let mut promotion = Promotion { client, interruptible, timeout: config.total_timeout };
        promotion.run(redis.map(|redis| (redis, source)), keeps_incomplete, to)
    }

    fn is_over(&self, since: Instant) -> bool {
        self.config.total_timeout.is_some_and(|it| since.elapsed() > it)
    }

    /// Waits until the next poll.
    fn wait(&self) -> Result<(), String> {
        self.signals.wait(POLL_INTERVAL).continue_value().ok_or_else(|| "interrupted".to_owned())
    }

    /// Returns how long it has taken since the pause began.
    fn with_import(
        &mut self,
        mut redis: RedisConnection,
        info: &Info,
        plan: &ImportPlan,
    ) -> Result<Duration, CliError> {
        self.applied_offset(info).map_err(nothing_done)?;
        self.await_short_lag(&mut redis).map_err(nothing_done)?;
        if !plan.is_forced {
            check_sentinels(&mut redis).map_err(nothing_done)?;
            check_workers(&mut self.interruptible, self.config).map_err(nothing_done)?;
        }
        // The import may have begun a new copy meanwhile.
        self.import = ImportState::read(&mut self.interruptible)?;
        let mut renewing = connect(self.source).map_err(nothing_done)?;
        let request = format!("{} {}", self.name, self.import.attempt);
        for words in [&[&b"MULTI"[..]][..], &[b"PUBLISH", CHANNEL, request.as_bytes()], SHORT_PAUSE]
        {
            execute(&mut redis, words)
                .map_err(|why| nothing_done(format!("cannot pause Redis's writers: {why}")))?;
        }
        let paused_at = Instant::now();
        let paused = redis.ask(&[b"EXEC"]).and_then(|it| it.tuple::<2>()?[1].bytes().map(drop));
        let committed = paused.and_then(|()| {
            while_paused(&mut renewing, || self.await_commit(&mut redis, paused_at))
        });
        // Redis must not execute a transaction that it has deferred.
        drop(redis);
        if let Err(why) = committed {
            self.cancel(&why, info)?;
        }
        Ok(paused_at.elapsed())
    }

    fn applied_offset(&self, info: &Info) -> Result<u64, String> {
        let missing = "no import into this cluster follows this Redis: start one with --follow";
        info.replica_offset(&self.name).ok_or_else(|| missing.to_owned())
    }

    fn await_short_lag(&self, redis: &mut RedisConnection) -> Result<(), String> {
        let began = Instant::now();
        loop {
            let sent_at = Instant::now();
            execute(redis, &[b"PUBLISH", CHANNEL, b"probe"])?;
            let offset = Info::of_replication(redis)?.number("master_repl_offset");
            loop {
                if self.is_over(began) {
                    return Err(
                        "the import has not caught up: try later, or with a longer --timeout"
                            .into(),
                    );
                } else if self.applied_offset(&Info::of_replication(redis)?)? >= offset {
                    break;
                }
                self.wait()?;
            }
            if sent_at.elapsed() < CAUGHT_UP_LAG {
                return Ok(());
            }
        }
    }

    fn await_commit(&mut self, redis: &mut RedisConnection, since: Instant) -> Result<(), String> {
        loop {
            let now =
                ImportState::read(&mut self.interruptible).map_err(|it| it.why().to_string())?;
            if self.is_done(&now) {
                return Ok(());
            } else if !now.is_active()
                || (now.id, now.attempt) != (self.import.id, self.import.attempt)
            {
                return Err("the import has not cut over, and its output says why".to_owned());
            } else if self.is_over(since) {
                return Err("the import has not ended in time".to_owned());
            }
            self.applied_offset(&Info::of_replication(redis)?)?;
            self.wait()?;
        }
    }

    fn is_done(&self, now: &ImportState) -> bool {
        now.phase == ImportPhase::CutOver && now.id == self.import.id
    }

    /// Succeeds if it comes too late, because the cut-over is done. `before` is Redis's first report.
    fn cancel(&mut self, why: &str, before: &Info) -> Result<(), CliError> {
        let in_doubt = || CliError::Unknown(format!("{why}; outcome unknown\n{IN_DOUBT}"));
        let step = FollowStep::Cancel { attempt: self.import.attempt };
        let cancelled = propose(self.client, FollowStep::ANY_IMPORT, step);
        if cancelled == Ok(false) {
            let now = ImportState::read(self.client).map_err(|_| in_doubt())?;
            let ended = "somebody else has ended the following, so both stores may take writes now; \
                outcome unknown";
            return if self.is_done(&now) { Ok(()) } else { Err(CliError::Unknown(ended.into())) };
        }
        if cancelled.is_ok() {
            // A short pause ends without this, and the message below shows whether any is left.
            let _ = unpause(self.source);
        }
        let not_done = format!("{why}; the cut-over is not done, and the cluster stays read-only");
        Err(match self.publish_cancel(before) {
            Ok(()) => CliError::Input(format!("{not_done}. Redis takes writes")),
            Err(error) if cancelled.is_ok() => CliError::Input(format!(
                "{not_done}\nRedis may take no writes ({error}). If it is paused, send it \
                 CLIENT UNPAUSE. {IF_LOST}"
            )),
            Err(_) => in_doubt(),
        })
    }

    /// A paused Redis defers a message like a write. So success proves that the import has not paused it
    /// for good, and will see this message if it does.
    fn publish_cancel(&self, before: &Info) -> Result<(), String> {
        let (mut redis, info) = reach_master(self.source)?;
        if info.get("run_id") != before.get("run_id") {
            return Err("it has restarted".to_owned());
        }
        execute(&mut redis, &[b"PUBLISH", CHANNEL, format!("{} {CANCEL}", self.name).as_bytes()])
    }
}

/// Sentinel takes a paused master for dead. A replica that it promotes would accept writes again.
fn check_sentinels(redis: &mut RedisConnection) -> Result<(), String> {
    // The import is one of the replicas, and cannot be promoted.
    if Info::of_replication(redis)?.number("connected_slaves") <= 1 {
        return Ok(());
    }
    let reply = redis.ask(&[b"PUBSUB", b"NUMSUB", b"__sentinel__:hello"])?;
    match reply.tuple::<2>()?[1].number::<u64>()? {
        0 => Ok(()),
        _ => Err(HAS_SENTINEL.to_owned()),
    }
}
