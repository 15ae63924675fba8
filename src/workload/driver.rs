//! The loop that drives all connections.

use super::connection::{LoadConnection, SentRequest};
use super::schedule::Schedule;
use super::{Measured, Recent, Timed, Watcher, Wire, Work, microseconds};
use mio::{Events, Poll, Token};
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// How long connections may take to be ready, and a server may stand still while it is filled.
const PATIENCE: Duration = Duration::from_secs(30);
/// Pause before a broken connection is opened again.
const RETRY: Duration = Duration::from_millis(50);
/// The watcher is asked at least this often.
const SLICE: Duration = Duration::from_millis(50);
const READ_BYTES: usize = 64 * 1024;
const EVENTS_PER_POLL: usize = 1024;
/// Connections that are opened at once. This is no test of a storm of them.
const OPENED_AT_ONCE: usize = 64;
/// Values under way while a server is filled, in bytes.
const FILL_BYTES_MAX: usize = 16 << 20;

/// Chooses the next request.
enum Source {
    Mix(fastrand::Rng),
    /// Each key once, from this one on.
    Fill(u64),
}

struct Driver<'a> {
    work: &'a Work,
    servers: &'a [SocketAddr],
    new_wire: &'a dyn Fn() -> Box<dyn Wire>,
    poll: Poll,
    connections: Vec<LoadConnection>,
    source: Source,
    value: Vec<u8>,
    buffer: Vec<u8>,
    /// Requests that are due earlier do not count.
    counts_from: Option<Instant>,
    /// The connection that comes first in an open loop.
    first: usize,
    measured: Measured,
    recent: Recent,
    last_answer: Instant,
    last_error: Option<String>,
}

/// Sends the load to the first of `servers`, and after a lost connection to the next one.
pub fn drive(
    servers: &[SocketAddr],
    new_wire: &dyn Fn() -> Box<dyn Wire>,
    work: &Work,
    watcher: &mut dyn Watcher,
) -> Result<Measured, String> {
    let source = Source::Mix(fastrand::Rng::with_seed(work.seed));
    let mut driver = Driver::new(servers, new_wire, work, source)?;
    if !driver.open_all(watcher)? {
        return Ok(driver.measured);
    }
    let begun = Instant::now();
    let (begin, end) = (begun + work.warmup, begun + work.warmup + work.duration);
    let mut schedule = Schedule::new(work.rate, begun, end);
    let is_stopped = loop {
        let now = Instant::now();
        if driver.counts_from.is_none() && now >= begin {
            watcher.measuring_begins();
            driver.counts_from = Some(begin);
            driver.last_answer = Instant::now();
        }
        if !watcher.goes_on(&mut driver.recent) {
            break true;
        }
        if now >= end {
            break false;
        }
        driver.ask(&mut schedule, now);
        let until = if driver.counts_from.is_none() { begin } else { end };
        driver.turn(schedule.quiet_until(until).min(now + SLICE))?;
    };
    watcher.measuring_ends();
    driver.measured.longest_gap = driver.measured.longest_gap.max(driver.last_answer.elapsed());
    driver.measured.seconds = begin.elapsed().as_secs_f64();
    // If the user has stopped it, the requests that are left have not failed.
    if is_stopped {
        return Ok(driver.measured);
    }
    if !work.drain.is_zero() {
        // The last wait may have ended late, with no request in flight.
        schedule.advance(end);
        driver.drain(&mut schedule, end + work.drain, watcher)?;
    }
    driver.measured.unsent = schedule.waiting.iter().filter(|due| **due >= begin).count() as u64;
    Ok(driver.measured)
}

/// Writes all keys, and returns how many in a second. The number of requests under way suits every
/// server.
pub fn fill(
    servers: &[SocketAddr],
    new_wire: &dyn Fn() -> Box<dyn Wire>,
    work: &Work,
) -> Result<f64, String> {
    let under_way = (FILL_BYTES_MAX / work.value_bytes.max(1)).max(1);
    let (clients, pipeline) = (under_way.min(64), (under_way / 64).clamp(1, 8));
    let work = Work { clients, pipeline, rate: None, ..work.clone() };
    let mut driver = Driver::new(servers, new_wire, &work, Source::Fill(0))?;
    driver.open_all(&mut Nobody)?;
    let begun = Instant::now();
    driver.counts_from = Some(begun);
    driver.last_answer = begun;
    let mut schedule = Schedule::new(None, begun, begun);
    while driver.measured.operations < work.keys {
        driver.ask(&mut schedule, Instant::now());
        driver.turn(Instant::now() + SLICE)?;
        if let Some(error) = &driver.last_error {
            return Err(format!("filling failed: {error}"));
        }
        if driver.last_answer.elapsed() > PATIENCE {
            return Err(format!("filling stands still at {}", driver.measured.operations));
        }
    }
    Ok(work.keys as f64 / begun.elapsed().as_secs_f64())
}

struct Nobody;

impl Watcher for Nobody {}

impl<'a> Driver<'a> {
    fn new(
        servers: &'a [SocketAddr],
        new_wire: &'a dyn Fn() -> Box<dyn Wire>,
        work: &'a Work,
        source: Source,
    ) -> Result<Self, String> {
        let now = Instant::now();
        let mut value = vec![0; work.value_bytes];
        fastrand::Rng::with_seed(work.seed).fill(&mut value);
        Ok(Driver {
            work,
            servers,
            new_wire,
            poll: Poll::new().map_err(|error| format!("cannot wait for sockets: {error}"))?,
            connections: (0..work.clients).map(|_| LoadConnection::new(new_wire(), now)).collect(),
            source,
            value,
            buffer: vec![0; READ_BYTES],
            counts_from: None,
            first: 0,
            measured: Measured::new(),
            recent: Recent::default(),
            last_answer: now,
            last_error: None,
        })
    }

    /// Waits until all connections are ready. Returns false if the watcher ends it.
    fn open_all(&mut self, watcher: &mut dyn Watcher) -> Result<bool, String> {
        let begun = Instant::now();
        while !self.connections.iter().all(LoadConnection::is_ready) {
            if !watcher.goes_on(&mut self.recent) {
                return Ok(false);
            }
            if begun.elapsed() > self.work.timeout.unwrap_or(PATIENCE).min(PATIENCE) {
                let error = self.last_error.as_deref().unwrap_or("no answer");
                return Err(format!("not all connections were ready in time: {error}"));
            }
            self.reopen(Instant::now());
            self.turn(Instant::now() + SLICE)?;
        }
        Ok(true)
    }

    /// Opens connections that are broken or new.
    fn reopen(&mut self, now: Instant) {
        let mut opened = 0;
        for at in 0..self.connections.len() {
            let connection = &mut self.connections[at];
            if connection.is_open() || connection.retry_at > now || opened == OPENED_AT_ONCE {
                continue;
            }
            opened += 1;
            let server = connection.server % self.servers.len();
            let tls = self.work.tls.as_ref().map(|tls| (&*tls.credentials, &*tls.names[server]));
            let (target, wire) = (self.servers[server], (self.new_wire)());
            let registry = self.poll.registry();
            if let Err(error) = connection.open(target, tls, Token(at), registry, wire) {
                self.broken(at, &error);
            }
        }
    }

    /// Sends the requests that can leave now.
    fn ask(&mut self, schedule: &mut Schedule, now: Instant) {
        self.reopen(now);
        self.end_silent(now);
        schedule.advance(now);
        // Requests that became due together are spread over all connections. Each sends its part with
        // one system call.
        let share = schedule.waiting.len().div_ceil(self.connections.len());
        for step in 0..self.connections.len() {
            // Another connection comes first each time.
            let at = (step + self.first) % self.connections.len();
            let connection = &self.connections[at];
            if !connection.is_ready() {
                continue;
            }
            let under_way = connection.under_way.len();
            if self.work.rate.is_some() {
                let free = self.work.pipeline.saturating_sub(under_way);
                let taken = share.min(free).min(schedule.waiting.len());
                schedule.waiting.drain(..taken).for_each(|due| self.ask_one(at, due, now));
            } else if under_way == 0 {
                (0..self.work.pipeline).for_each(|_| self.ask_one(at, now, now));
            }
            if let Err(error) = self.connections[at].send() {
                self.broken(at, &error);
            }
        }
        self.first += usize::from(self.work.rate.is_some());
    }

    fn ask_one(&mut self, at: usize, due: Instant, now: Instant) {
        let Driver { work, source, value, .. } = self;
        let LoadConnection { wire, outbox, under_way, .. } = &mut self.connections[at];
        let mut is_read = false;
        match source {
            Source::Mix(rng) => {
                let key = (work.key)(rng.u64(..work.keys));
                is_read = rng.u64(..100) < work.reads_percent;
                match is_read {
                    true => wire.get(&key, outbox),
                    false => wire.put(&key, value, outbox),
                }
            }
            Source::Fill(next) if *next < work.keys => {
                wire.put(&(work.key)(*next), value, outbox);
                *next += 1;
            }
            Source::Fill(_) => return,
        }
        under_way.push_back(SentRequest { due, sent: now, is_read });
    }

    fn turn(&mut self, until: Instant) -> Result<(), String> {
        let mut events = Events::with_capacity(EVENTS_PER_POLL);
        let timeout = until.saturating_duration_since(Instant::now());
        match self.poll.poll(&mut events, Some(timeout)) {
            Err(error) if error.kind() != io::ErrorKind::Interrupted => {
                return Err(format!("cannot wait for sockets: {error}"));
            }
            _ => {}
        }
        for event in &events {
            let at = event.token().0;
            let mut result = Ok(());
            if event.is_writable() {
                result = self.connections[at].writable();
            }
            if event.is_readable() && result.is_ok() {
                result = self.receive(at);
            }
            if let Err(error) = result {
                self.broken(at, &error);
            }
        }
        Ok(())
    }

    fn receive(&mut self, at: usize) -> Result<(), String> {
        let mut answers = Vec::new();
        let mut buffer = std::mem::take(&mut self.buffer);
        let result = self.connections[at]
            .receive(&mut buffer, &mut |request, result| answers.push((request, result)));
        self.buffer = buffer;
        let now = Instant::now();
        for (request, answer) in answers {
            match answer {
                Ok(()) => self.answered(request, now),
                Err(error) => self.failed(request, &error),
            }
        }
        result
    }

    fn answered(&mut self, request: SentRequest, now: Instant) {
        let took = now.saturating_duration_since(request.due);
        self.recent.latency.saturating_record(microseconds(took));
        let Some(from) = self.counts_from else { return };
        let measured = &mut self.measured;
        let is_in_time = measured.seconds == 0.0;
        if is_in_time {
            measured.longest_gap = measured.longest_gap.max(now - self.last_answer);
            self.last_answer = now;
            measured.operations += 1;
        }
        if request.due < from {
            return;
        }
        if self.work.rate.is_some() {
            measured.each.push(Timed { begun: request.due, took });
        }
        let latency = if request.is_read { &mut measured.reads } else { &mut measured.writes };
        latency.saturating_record(microseconds(took));
    }

    fn failed(&mut self, request: SentRequest, error: &str) {
        self.recent.errors += 1;
        self.last_error = Some(error.to_owned());
        if self.counts_from.is_some_and(|from| request.due >= from) {
            self.measured.error(error);
        }
    }

    fn broken(&mut self, at: usize, reason: &str) {
        let now = Instant::now();
        let what = format!("connection lost: {reason}");
        let under_way = self.connections[at].close(now + RETRY);
        self.connections[at].server += 1;
        self.last_error = Some(what.clone());
        under_way.into_iter().for_each(|request| self.failed(request, &what));
    }

    /// A server that hangs closes no connection.
    fn end_silent(&mut self, now: Instant) {
        let Some(timeout) = self.work.timeout else { return };
        for at in 0..self.connections.len() {
            let oldest = self.connections[at].under_way.front();
            if oldest.is_some_and(|oldest| now.saturating_duration_since(oldest.sent) > timeout) {
                self.broken(at, &format!("no answer within {timeout:?}"));
            }
        }
    }

    /// Sends what was due, and waits for the last answers.
    fn drain(
        &mut self,
        schedule: &mut Schedule,
        until: Instant,
        watcher: &mut dyn Watcher,
    ) -> Result<(), String> {
        let is_busy = |driver: &Self| {
            driver.connections.iter().any(|connection| !connection.under_way.is_empty())
        };
        while (is_busy(self) || !schedule.waiting.is_empty()) && Instant::now() < until {
            if !watcher.goes_on(&mut self.recent) {
                return Ok(());
            }
            if self.work.rate.is_some() {
                self.ask(schedule, Instant::now());
            }
            self.turn(Instant::now() + SLICE)?;
        }
        let now = Instant::now();
        for at in 0..self.connections.len() {
            let late = self.connections[at].close(now);
            late.into_iter().for_each(|request| self.failed(request, "no answer"));
        }
        Ok(())
    }
}
