//! The connection on which Redis sends a replica its snapshot, and then its writes.
//!
//! Redis numbers the bytes of that stream within one history, which has an id. After a lost connection
//! the link asks for the next byte, so it receives each one once.

use super::super::connection::{RedisConnection, Reply, UNEXPECTED};
use super::backlog::{Backlog, StreamEnd};
use crate::command_line::import::RedisSource;
use crate::complain;
use crate::import::socket::in_words;
use std::io::{self, BufRead, ErrorKind, Read};
use std::thread;
use std::time::{Duration, Instant};

/// How soon Redis hears what is applied. The cut-over waits for that.
const ACK_DELAY: Duration = Duration::from_millis(20);
/// Redis drops a replica from which it hears nothing.
const ACK_INTERVAL: Duration = Duration::from_secs(1);
/// By default, Redis sends a `PING` every 10 s.
const STREAM_SILENCE_MAX: Duration = Duration::from_secs(30);
const RECONNECT_PAUSE: Duration = Duration::from_millis(200);

pub(super) const OTHER_HISTORY: &str =
    "Redis has restarted, or is another one now, and may have lost writes that the cluster has";

pub(super) struct Link<'a> {
    source: &'a RedisSource,
    name: String,
    redis: RedisConnection,
    history: String,
    /// That of the last byte that has arrived.
    offset: u64,
}

/// Returns the words of the reply to `PSYNC`.
fn ask_for_stream(
    source: &RedisSource,
    name: &str,
    (history, offset): (&str, &str),
) -> Result<(RedisConnection, Vec<String>), String> {
    let mut redis = RedisConnection::open(source)?;
    // Without it, Valkey ends the snapshot at a field that expires or at a path hash, and names
    // neither. Redis answers with an error.
    redis.ask(&[b"REPLCONF", b"version", b"9.2.0"])?;
    let mut ask =
        |line: String| match redis.ask(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())? {
            Reply::Error(error) => Err(format!(
                "Redis accepts no replica, which --follow needs. Without --follow, the import only \
                 reads keys. Redis says: {error}"
            )),
            reply => Ok(String::from_utf8_lossy(reply.bytes()?).into_owned()),
        };
    // It names no port, so no Sentinel can take it for a candidate.
    ask(format!("REPLCONF ip-address {name} capa eof capa psync2"))?;
    let words = ask(format!("PSYNC {history} {offset}"))?.split(' ').map(str::to_owned).collect();
    Ok((redis, words))
}

impl<'a> Link<'a> {
    /// Asks for a snapshot.
    pub fn open(source: &'a RedisSource, name: &str) -> Result<Self, String> {
        let (redis, words) = ask_for_stream(source, name, ("?", "-1"))?;
        let [_, history, offset] = words.try_into().map_err(|_| UNEXPECTED)?;
        let offset = offset.parse().map_err(|_| UNEXPECTED)?;
        Ok(Link { source, name: name.to_owned(), redis, history, offset })
    }

    pub fn history(&self) -> &str {
        &self.history
    }

    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The bytes of the snapshot, and their number if Redis has saved it first.
    pub fn snapshot(&mut self) -> Result<(SnapshotBytes<'_>, Option<u64>), String> {
        let line = self.redis.line()?;
        let (left, mark) = match (line.strip_prefix("$EOF:"), line.strip_prefix('$')) {
            (Some(mark), _) if !mark.is_empty() => (None, mark.into()),
            (_, Some(length)) => (Some(length.parse().map_err(|_| UNEXPECTED)?), Vec::new()),
            _ => return Err(format!("Redis sends no snapshot: {}", line.escape_debug())),
        };
        Ok((
            SnapshotBytes {
                stream: self.redis.stream(),
                left,
                mark,
                tail: Vec::new(),
                is_cut: false,
            },
            left,
        ))
    }

    /// Receives until the backlog ends.
    pub fn receive(mut self, backlog: &Backlog) {
        while let Err(error) = self.receive_until_lost(backlog) {
            backlog.note_connected(false);
            let mut told = format!("Redis is lost: {}", in_words(&error));
            complain(&format!("{told}; trying again"));
            while let Err(why) = self.reconnect(backlog) {
                if why != told {
                    complain(&format!("{why}; trying again"));
                    told = why;
                }
                thread::sleep(RECONNECT_PAUSE);
            }
            backlog.note_connected(true);
        }
    }

    fn receive_until_lost(&mut self, backlog: &Backlog) -> io::Result<()> {
        let (mut heard_at, mut acked) = (Instant::now(), None);
        self.redis.set_read_timeout(ACK_DELAY)?;
        while !backlog.has_ended() {
            // A Redis that has streamed its snapshot sends nothing more before the first one.
            let applied = backlog.applied();
            let is_due = |(offset, at): (u64, Instant)| {
                at.elapsed() >= if offset == applied { ACK_INTERVAL } else { ACK_DELAY }
            };
            if acked.is_none_or(is_due) {
                self.redis.send(&[b"REPLCONF", b"ACK", applied.to_string().as_bytes()]);
                self.redis.flush()?;
                acked = Some((applied, Instant::now()));
            }
            match self.redis.stream().fill_buf() {
                Ok([]) => return Err(io::Error::other("it has closed the connection")),
                Ok(bytes) => {
                    let length = bytes.len();
                    backlog.add(bytes);
                    self.redis.stream().consume(length);
                    (self.offset, heard_at) = (self.offset + length as u64, Instant::now());
                }
                Err(error) => match error.kind() {
                    ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted
                        if heard_at.elapsed() < STREAM_SILENCE_MAX => {}
                    _ => return Err(error),
                },
            }
        }
        Ok(())
    }

    /// Succeeds also if the backlog has ended, or ends now because Redis cannot go on.
    fn reconnect(&mut self, backlog: &Backlog) -> Result<(), String> {
        if backlog.has_ended() {
            return Ok(());
        }
        let next = (self.offset + 1).to_string();
        let (redis, words) = ask_for_stream(self.source, &self.name, (&self.history, &next))?;
        match &words[..] {
            [word, history @ ..] if word == "CONTINUE" => {
                // After a failover of Redis, the same history goes on under a new id.
                history.iter().take(1).for_each(|history| self.history.clone_from(history));
                self.redis = redis;
                complain("Redis goes on where it was lost");
            }
            [_, history, _] if *history == self.history => {
                backlog.end(StreamEnd::Gap { history: history.clone() })
            }
            _ => backlog.end(StreamEnd::Failed(OTHER_HISTORY.to_owned())),
        }
        Ok(())
    }
}

/// Ends after its length, or after the mark that Redis has announced in place of a length.
pub(super) struct SnapshotBytes<'a> {
    stream: &'a mut dyn BufRead,
    left: Option<u64>,
    mark: Vec<u8>,
    /// The last bytes, as many as the mark has.
    tail: Vec<u8>,
    /// The connection has broken before the end.
    pub is_cut: bool,
}

impl Read for SnapshotBytes<'_> {
    fn read(&mut self, place: &mut [u8]) -> io::Result<usize> {
        let read = (&mut *self.stream).take(self.left.unwrap_or(u64::MAX)).read(place);
        self.is_cut = self.left != Some(0) && !matches!(read, Ok(1..));
        let read = read.map_err(|error| io::Error::new(error.kind(), in_words(&error)))?;
        self.tail.extend_from_slice(&place[read.saturating_sub(self.mark.len())..read]);
        self.tail.drain(..self.tail.len().saturating_sub(self.mark.len()));
        self.left = match self.left {
            Some(0) => return Ok(0),
            _ if read == 0 => return Err(io::Error::other("Redis has closed the connection")),
            Some(left) => Some(left - read as u64),
            None => (self.tail == self.mark).then_some(0),
        };
        Ok(read)
    }
}
