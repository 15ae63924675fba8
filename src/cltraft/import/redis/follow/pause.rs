//! Pauses Redis's writers: for as long as this process asks for it, or for good.

use super::super::connection::{RedisConnection, Route, is_access_error};
use super::super::info::Info;
use super::cut_over::CHANNEL;
use crate::command_line::import::RedisSource;
use crate::complain;
use raftkv_kv::DEFAULT_USER;
use std::io::ErrorKind;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

/// A day, so that no forgotten client writes to Redis before somebody has stopped it.
const FINAL_PAUSE: &[&[u8]] = &[b"CLIENT", b"PAUSE", b"86400000", b"WRITE"];
/// Redis keeps the later end of two pauses, so this one never shortens the final one.
pub(super) const SHORT_PAUSE: &[&[u8]] = &[b"CLIENT", b"PAUSE", b"1500", b"WRITE"];
const UNPAUSE: &[&[u8]] = &[b"CLIENT", b"UNPAUSE"];
const PAUSE_RENEWAL_INTERVAL: Duration = Duration::from_millis(100);
/// Longer than a short pause, so that a write outlasts one.
const REDIS_REPLY_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection that does not wait long for a Redis that hangs.
pub(super) fn connect(source: &RedisSource) -> Result<RedisConnection, String> {
    RedisConnection::open_within(source, &Route::to(source), Some(REDIS_REPLY_TIMEOUT))
}

pub(super) fn execute(redis: &mut RedisConnection, words: &[&[u8]]) -> Result<(), String> {
    redis.ask(words)?.bytes().map(drop)
}

pub(super) fn pause_for_good(redis: &mut RedisConnection) -> Result<(), String> {
    execute(redis, FINAL_PAUSE)
}

/// Only for a caller who knows that the cluster stays read-only.
pub(super) fn unpause(source: &RedisSource) -> Result<(), String> {
    execute(&mut connect(source)?, UNPAUSE)
}

/// Redis does not report a pause. But it then defers a message, while it answers other clients.
pub(super) fn is_paused(source: &RedisSource) -> Result<bool, String> {
    let mut redis = connect(source)?;
    redis.send(&[b"PUBLISH", CHANNEL, b"probe"]);
    let sent = redis.flush().and_then(|()| redis.set_read_timeout(REDIS_REPLY_TIMEOUT / 2));
    sent.map_err(|error| error.to_string())?;
    // A Redis that was only busy replies in the second round.
    for _ in 0..2 {
        let error = redis.stream().fill_buf().err().map(|error| error.kind());
        if !matches!(error, Some(ErrorKind::WouldBlock | ErrorKind::TimedOut)) {
            return redis.receive()?.bytes().map(|_| false);
        }
        Info::of_replication(&mut connect(source)?)?;
    }
    Ok(true)
}

/// Tells long before the cut-over what a user lacks for it. Redis checks the permissions when it queues
/// a command, and discards the transaction with the connection.
pub(super) fn warn_of_permissions(source: &RedisSource) {
    if source.user.as_ref().is_none_or(|user| user.name == DEFAULT_USER) {
        return;
    }
    let commands = [&[&b"MULTI"[..]][..], SHORT_PAUSE, UNPAUSE];
    let queued = connect(source)
        .and_then(|mut redis| commands.iter().try_for_each(|words| execute(&mut redis, words)));
    if let Some(why) = queued.err().filter(|why| is_access_error(why)) {
        complain(&format!(
            "warning: give this user +multi +client|pause +client|unpause before the cut-over, which \
             may otherwise fail or leave Redis paused. {why}"
        ));
    }
}

/// Renews a short pause until `work` ends, so Redis goes on by itself if this process is killed. The
/// pause may lapse, and no result depends on it.
pub(super) fn while_paused<T>(redis: &mut RedisConnection, work: impl FnOnce() -> T) -> T {
    let (working, ended) = channel::<()>();
    thread::scope(|scope| {
        scope.spawn(move || {
            while execute(redis, SHORT_PAUSE).is_ok()
                && ended.recv_timeout(PAUSE_RENEWAL_INTERVAL) == Err(RecvTimeoutError::Timeout)
            {
            }
        });
        let _working = working;
        work()
    })
}
