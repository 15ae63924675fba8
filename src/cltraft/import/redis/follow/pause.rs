//! Pauses Redis's writers: for as long as this process asks for it, or for good.

use super::super::connection::{RedisConnection, Route};
use crate::cltraft::command_line::import::RedisSource;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

/// A day, so that no forgotten client writes to Redis before somebody has stopped it.
const FINAL_PAUSE: &[&[u8]] = &[b"CLIENT", b"PAUSE", b"86400000", b"WRITE"];
/// Redis keeps the later end of two pauses, so this one never shortens the final one.
pub(super) const SHORT_PAUSE: &[&[u8]] = &[b"CLIENT", b"PAUSE", b"1500", b"WRITE"];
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
    execute(&mut connect(source)?, &[b"CLIENT", b"UNPAUSE"])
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
