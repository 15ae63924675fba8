//! Finds the workers that would lose a job in a cut-over. A job that Sidekiq runs is in no queue. If it
//! fails or its process stops, Sidekiq writes it back, which a paused Redis never answers.
//!
//! Each process of Sidekiq reports its state in a hash every few seconds. The cluster has a copy of
//! that, so Redis's user needs no right to read keys.

use super::super::connection::{RedisConnection, Reply};
use super::super::session::Session;
use raftkv_client::{Client, ClientConfig};
use raftkv_host::stamp::unix_time;
use raftkv_kv::redis::{DATABASES, DB_OUT_OF_RANGE};

/// The most members of a set `processes` that are looked at. The set may belong to something else.
const LOOKED_AT: &[u8] = b"1000";
/// A report expires after this time, but Redis may remove it much later.
const REPORT_SECONDS: f64 = 60.0;

pub(super) fn check_workers(client: &mut Client, config: &ClientConfig) -> Result<(), String> {
    let working = Session::new(config).read(client, working_processes)?;
    let Some(name) = working.first() else { return Ok(()) };
    let (name, count) = (name.escape_ascii().to_string(), working.len());
    Err(format!(
        "Sidekiq would lose the jobs that it runs. Processes that still take or run jobs: {count}, \
         such as {name:.100}. Send them SIGTSTP, and try again when their jobs have ended. A \
         process reports that within 10 s, and a killed one counts for 60 s. --force cuts over \
         regardless"
    ))
}

fn working_processes(leader: &mut RedisConnection) -> Result<Vec<Vec<u8>>, String> {
    let mut working = Vec::new();
    for db in 0..DATABASES {
        match ask(leader, &[b"SELECT", db.to_string().as_bytes()]) {
            Err(error) if error == DB_OUT_OF_RANGE => break,
            selected => selected?,
        };
        for process in ask(leader, &[b"SRANDMEMBER", b"processes", LOOKED_AT])? {
            let name = process.bytes()?;
            if let [Reply::Bytes(quiet), Reply::Bytes(busy), beat] =
                &ask(leader, &[b"HMGET", name, b"quiet", b"busy", b"beat"])?[..]
                && (quiet == b"false" || busy != b"0")
                && !beat
                    .number::<f64>()
                    .is_ok_and(|at| at + REPORT_SECONDS < unix_time().as_secs_f64())
            {
                working.push(name.to_vec());
            }
        }
    }
    Ok(working)
}

/// The items of the reply. A key of another type has none.
fn ask(leader: &mut RedisConnection, words: &[&[u8]]) -> Result<Vec<Reply>, String> {
    match leader.ask(words)? {
        Reply::Array(items) => Ok(items),
        Reply::Error(error) if !error.starts_with("WRONGTYPE") => Err(error),
        _ => Ok(Vec::new()),
    }
}
