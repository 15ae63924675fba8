//! `--cut-over --force` without Redis or without the import: the cluster keeps what it has, as a
//! replica does after `REPLICAOF NO ONE`.

use super::super::connection::{RedisConnection, is_access_error};
use super::cut_over::STILL_PAUSED;
use super::pause::{pause_for_good, unpause, while_paused};
use super::state::{ImportPhase, ImportState, propose};
use crate::command_line::import::RedisSource;
use crate::commands::{CliError, To, nothing_done};
use crate::{Exit, complain};
use raftkv_client::{Client, ClientError};
use raftkv_kv::following::FollowStep;
use raftkv_util::json::Object;
use std::thread;
use std::time::{Duration, Instant};

/// An import has ended, or has nothing left, if so many polls in a row find the same keys. Counting
/// polls leaves out the time in which the cluster has no leader.
const QUIET_POLLS: u32 = 40;
const QUIET_POLL_INTERVAL: Duration = Duration::from_millis(50);

const INCOMPLETE: &str = "the first copy has not ended, so the cluster may lack any key. Wait for the \
    import, or run it again. If Redis is lost, add --partial to keep the keys that have arrived";
const STILL_APPLYING: &str = "the import still applies writes, which the cluster would lose. Try again \
    later or with a longer --timeout, or stop the import first";
const MAY_BE_RUNNING: &str = "Redis may still take writes, so correct that. To make the cluster \
    writable regardless, run `cltraft import --cut-over --force` without --from-redis";
const HAS_MORE: &str = "the cluster has only a part of its keys";

pub(super) struct Promotion<'a> {
    /// For the steps that must be done after a signal too.
    pub client: &'a mut Client,
    pub interruptible: Client,
    pub timeout: Option<Duration>,
}

impl Promotion<'_> {
    /// An error in `redis` says why Redis cannot be paused.
    pub fn run(
        &mut self,
        mut redis: Result<(RedisConnection, &RedisSource), String>,
        keeps_incomplete: bool,
        to: &mut To<'_>,
    ) -> Result<Exit, CliError> {
        check_access(&redis)?;
        // Whoever gives up a move during the first copy goes on using Redis.
        if redis.is_ok() && !self.check_whole(keeps_incomplete)? {
            redis = Err(HAS_MORE.to_owned());
        }
        let keys = match &mut redis {
            Ok((redis, _)) => while_paused(redis, || self.await_last_write())?,
            Err(_) => self.await_last_write()?,
        };
        let is_whole = self.check_whole(keeps_incomplete)?;
        let paused =
            redis.and_then(|(mut redis, source)| pause_for_good(&mut redis).map(|()| source));
        check_access(&paused)?;
        let step = FollowStep::Promote { keeps_incomplete };
        let refusal = match propose(self.client, FollowStep::ANY_IMPORT, step) {
            Ok(true) => None,
            Ok(false) => Some(nothing_done(INCOMPLETE.to_owned())),
            Err(error @ ClientError::NotDone { .. }) => Some(error.into()),
            Err(error) => {
                let advice = "Redis's writers may be paused. Run this command again";
                return Err(CliError::Unknown(format!("{error}\n{advice}")));
            }
        };
        if let Some(refusal) = refusal {
            if let Ok(source) = paused
                && let Err(why) = unpause(source)
            {
                complain(&format!(
                    "Redis's writers are still paused. Send it CLIENT UNPAUSE: {why}"
                ));
            }
            return Err(refusal);
        }
        let lacks = if is_whole { "the last writes" } else { "any part" };
        to.say(
            || {
                format!(
                    "the cluster takes writes now, with {keys} keys; it may lack {lacks} of Redis\n"
                )
            },
            || Object::default().with("keys", keys).with("redis_paused", paused.is_ok()),
        )?;
        match paused {
            Ok(_) => complain(STILL_PAUSED),
            Err(why) => {
                complain(&format!("Redis is not paused, so let clients use only one store: {why}"))
            }
        }
        Ok(Exit::No)
    }

    /// Returns whether the first copy has ended.
    fn check_whole(&mut self, keeps_incomplete: bool) -> Result<bool, CliError> {
        match ImportState::read(&mut self.interruptible)?.phase {
            ImportPhase::Copying if !keeps_incomplete => Err(nothing_done(INCOMPLETE.to_owned())),
            phase => Ok(phase != ImportPhase::Copying),
        }
    }

    /// An import that has lost Redis may hold the only copy of many writes. Returns the number of keys.
    fn await_last_write(&mut self) -> Result<u64, CliError> {
        let began = Instant::now();
        let mut last = self.interruptible.digest()?;
        let mut quiet_polls = 0;
        while quiet_polls < QUIET_POLLS {
            thread::sleep(QUIET_POLL_INTERVAL);
            let now = self.interruptible.digest()?;
            quiet_polls = if now.digest == last.digest { quiet_polls + 1 } else { 0 };
            if quiet_polls == 0 && self.timeout.is_some_and(|it| began.elapsed() > it) {
                return Err(nothing_done(STILL_APPLYING.to_owned()));
            }
            last = now;
        }
        Ok(last.keys)
    }
}

/// A forgotten password must not leave two stores that take writes.
fn check_access<T>(at_redis: &Result<T, String>) -> Result<(), CliError> {
    match at_redis {
        Err(why) if is_access_error(why) => Err(nothing_done(format!("{why}. {MAY_BE_RUNNING}"))),
        _ => Ok(()),
    }
}
