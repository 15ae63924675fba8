//! `cltraft import --from-redis --cut-over`: ends an import that follows, from any machine.
//!
//! One transaction pauses Redis's writers and publishes a message. Redis sends that to its replicas
//! after the last write, so the import ends exactly there. Before that, other messages measure the lag,
//! so that nobody is paused for an import that is far behind.

use super::super::connection::{RedisConnection, Reply};
use super::super::info::Info;
use super::workers::check_workers;
use super::{CAUGHT_UP_LAG, master_info, replica_name};
use crate::client::{Client, ClientConfig};
use crate::cltraft::command_line::import::RedisSource;
use crate::cltraft::commands::{CliError, To, nothing_done};
use crate::cltraft::{Exit, complain};
use crate::json::Object;
use std::thread;
use std::time::{Duration, Instant};

pub(super) const CHANNEL: &[u8] = b"raftkv:cut-over";
/// A day, so that no forgotten client writes to Redis before somebody has stopped it.
const PAUSE_MS: &[u8] = b"86400000";
const POLL_INTERVAL: Duration = Duration::from_millis(10);

const STILL_PAUSED: &str = "Redis answers no write for 24 hours. Point its clients to the cluster now, \
    and then stop Redis";
const HAS_SENTINEL: &str = "Sentinel would replace the paused master with a replica, whose writes the \
    cluster would lack. Stop Redis's replicas first. --force cuts over regardless";
const IN_DOUBT: &str = "Redis's writers may be paused. The cut-over is done if the import that follows \
    exits with 0. To stay with Redis, stop that import first, and then send CLIENT UNPAUSE to Redis";

pub(in crate::cltraft::import) fn cut_over(
    client: &mut Client,
    config: &ClientConfig,
    (source, is_forced): (&RedisSource, bool),
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let is_over = |since: Instant| config.total_timeout.is_some_and(|it| since.elapsed() > it);
    if is_complete(client)? {
        return Err(nothing_done("no import into this cluster is running".to_owned()));
    }
    let (name, began) = (replica_name(client), Instant::now());
    let mut redis = RedisConnection::open(source).map_err(nothing_done)?;
    await_short_lag(&mut redis, &name, &|| is_over(began)).map_err(nothing_done)?;
    if !is_forced {
        check_sentinels(&mut redis).map_err(nothing_done)?;
        check_workers(client, config).map_err(nothing_done)?;
    }
    let paused_at = Instant::now();
    pause(&mut redis, &name)?;
    while !is_complete(client).map_err(|error| in_doubt(&error.to_string()))? {
        if is_over(paused_at) {
            return Err(in_doubt("the import has not ended in time"));
        }
        thread::sleep(POLL_INTERVAL);
    }
    let ms = paused_at.elapsed().as_millis() as u64;
    to.say(
        || format!("the cluster has all writes of Redis, {ms} ms after the pause began\n"),
        || Object::default().with("milliseconds", ms),
    )?;
    complain(STILL_PAUSED);
    Ok(Exit::Done)
}

fn in_doubt(why: &str) -> CliError {
    CliError::Unknown(format!("{why}; outcome unknown\n{IN_DOUBT}"))
}

fn is_complete(client: &mut Client) -> Result<bool, crate::client::ClientError> {
    let status = client.leader_status()?;
    Ok(status.iter().any(|(name, value)| name == "restore_unfinished" && value == "0"))
}

fn applied_offset(info: &Info, name: &str) -> Result<u64, String> {
    let missing = "no import into this cluster follows this Redis: start one with --follow";
    info.replica_offset(name).ok_or_else(|| missing.to_owned())
}

fn await_short_lag(
    redis: &mut RedisConnection,
    name: &str,
    is_over: &dyn Fn() -> bool,
) -> Result<(), String> {
    applied_offset(&master_info(redis)?, name)?;
    loop {
        let sent_at = Instant::now();
        redis.ask(&[b"PUBLISH", CHANNEL, b"probe"])?.bytes()?;
        let offset = Info::of_replication(redis)?.number("master_repl_offset");
        loop {
            if is_over() {
                return Err(
                    "the import has not caught up: try later, or with a longer --timeout".into()
                );
            } else if applied_offset(&Info::of_replication(redis)?, name)? >= offset {
                break;
            }
            thread::sleep(POLL_INTERVAL);
        }
        if sent_at.elapsed() < CAUGHT_UP_LAG {
            return Ok(());
        }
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

fn pause(redis: &mut RedisConnection, name: &str) -> Result<(), CliError> {
    let mut queue = |words: &[&[u8]]| redis.ask(words)?.bytes().map(drop);
    queue(&[b"MULTI"])
        .and_then(|()| queue(&[b"PUBLISH", CHANNEL, name.as_bytes()]))
        .and_then(|()| queue(&[b"CLIENT", b"PAUSE", PAUSE_MS, b"WRITE"]))
        .map_err(|why| nothing_done(format!("cannot pause Redis's writers: {why}")))?;
    let paused =
        redis.ask(&[b"EXEC"]).and_then(|reply: Reply| reply.tuple::<2>()?[1].bytes().map(drop));
    paused.map_err(|why| in_doubt(&why))
}
