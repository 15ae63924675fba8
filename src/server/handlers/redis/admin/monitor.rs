//! `MONITOR`: a line for each command, in Redis's format. Lines are collected, and sent once per tick.

use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use crate::handlers::redis::slow_log::public_words;
use crate::handlers::table::RedisClients;
use raftkv_host::stamp::unix_time;
use raftkv_kv::redis::Db;
use raftkv_net::{ConnId, Net};
use raftkv_protocol::redis::Call;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::io::Write;

/// Each monitor gets a copy of all lines in one turn.
const MONITORS_MAX: usize = 16;
/// The words of a command are cut where its line has this length.
const MONITOR_LINE_BYTES_MAX: usize = 16 * 1024;
/// If more comes within one tick, the monitors are closed, because their lines would have a gap.
const MONITOR_BYTES_PER_TICK: usize = 8 * 1024 * 1024;

#[derive(Debug, Default)]
pub struct Monitors {
    /// Each with the place in `lines` at which it has begun.
    clients: BTreeMap<ConnId, usize>,
    lines: Vec<u8>,
}

impl Monitors {
    pub fn is_empty(&self) -> bool {
        self.clients.is_empty()
    }

    pub fn remove(&mut self, conn: ConnId) {
        self.clients.remove(&conn);
    }

    /// `source` is the client's address, or `lua`.
    pub fn note(&mut self, call: &Call<'_>, db: Db, source: &dyn Display) {
        if self.takes_lines() {
            put_monitor_line(&mut self.lines, call, db, source);
        }
    }

    /// The leader has made these of the commands of a script.
    pub fn add_lines(&mut self, lines: &[u8]) {
        if self.takes_lines() {
            self.lines.extend_from_slice(lines);
        }
    }

    /// For [`Monitors::take_back`].
    pub fn mark(&self) -> usize {
        self.lines.len()
    }

    /// Forgets the lines of a script that has just run, and will run again.
    pub fn take_back(&mut self, mark: usize) {
        self.lines.truncate(mark);
    }

    fn takes_lines(&self) -> bool {
        !self.is_empty() && self.lines.len() <= MONITOR_BYTES_PER_TICK
    }
}

/// As in Redis, administrative commands are left out.
pub(crate) fn put_monitor_line(out: &mut Vec<u8>, call: &Call<'_>, db: Db, source: &dyn Display) {
    if call.row.categories.contains("admin") && !is_write(call) {
        return;
    }
    let time = unix_time();
    let (seconds, micros) = (time.as_secs(), time.subsec_micros());
    let end = out.len() + MONITOR_LINE_BYTES_MAX;
    let _ = write!(out, "+{seconds}.{micros:06} [{db} {source}]");
    let public = public_words(call);
    for (place, word) in call.words.iter().enumerate() {
        if out.len() >= end {
            let _ = write!(out, " \"... ({} more arguments)\"", call.words.len() - place);
            break;
        }
        put_quoted(out, if place < public { word } else { b"(redacted)" }, end);
    }
    out.extend_from_slice(b"\r\n");
}

/// `FLUSHALL` and its relatives are `@admin` only here, and Redis shows them.
fn is_write(call: &Call<'_>) -> bool {
    call.row.categories.contains("write")
}

/// Appends a space and the word, as far as `out` stays shorter than `end`.
fn put_quoted(out: &mut Vec<u8>, word: &[u8], end: usize) {
    out.extend_from_slice(b" \"");
    for (place, byte) in word.iter().enumerate() {
        if out.len() >= end {
            let _ = write!(out, "... ({} more bytes)", word.len() - place);
            break;
        }
        match byte {
            b'\'' => out.push(*byte),
            0x07 => out.extend_from_slice(b"\\a"),
            0x08 => out.extend_from_slice(b"\\b"),
            _ => out.extend(byte.escape_ascii()),
        }
    }
    out.push(b'"');
}

impl RedisHandler {
    pub(super) fn begin_monitor(&mut self, context: &mut Context<'_>) -> Step {
        let oversight = &mut context.shared.redis.oversight;
        let Monitors { clients, lines } = &mut oversight.monitors;
        if clients.len() >= MONITORS_MAX && !self.is_monitor {
            let error =
                format!("ERR this node has {MONITORS_MAX} monitors already; nothing was done");
            return context.say_error(self, &error);
        }
        clients.entry(context.conn).or_insert(lines.len());
        oversight.update();
        self.is_monitor = true;
        context.say_ok(self)
    }
}

impl Monitors {
    pub(super) fn feed(&mut self, clients: &mut RedisClients<'_>, net: &mut Net) {
        let lines = std::mem::take(&mut self.lines);
        let take = |(conn, begin): (&ConnId, &mut usize)| (*conn, std::mem::take(begin));
        for (conn, begin) in self.clients.iter_mut().map(take) {
            if lines.len() > MONITOR_BYTES_PER_TICK {
                clients.close(conn, "more commands come than a monitor can be sent");
            } else if begin < lines.len() {
                clients.push(conn, lines[begin..].to_vec(), net);
            }
        }
    }
}
