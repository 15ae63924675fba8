//! The bytes of Redis's stream that have arrived and are not applied yet. They wait in a temporary file,
//! so a slow cluster costs neither Redis nor this program any memory.

use crate::import::spool::{Storage, in_words, temporary_storage};
use std::collections::VecDeque;
use std::io::{self, SeekFrom};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

const TAKEN_BYTES_MAX: u64 = 1024 * 1024;
/// How long [`Backlog::take`] waits, and the precision of the lag.
const TICK: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(super) enum StreamEnd {
    /// Redis cannot go on where the connection was lost, although it still has this history.
    Gap {
        history: String,
    },
    Failed(String),
    Unwanted,
}

pub(super) struct Lag {
    pub bytes: u64,
    /// How long ago the oldest of them has arrived.
    pub age: Duration,
    pub is_connected: bool,
}

pub(super) struct Backlog {
    state: Mutex<BacklogState>,
    has_changed: Condvar,
}

struct BacklogState {
    storage: Box<dyn Storage>,
    /// Places in the storage.
    taken: u64,
    stored: u64,
    /// Offsets in Redis's stream. Until the snapshot is loaded, nothing is applied.
    received: u64,
    applied: u64,
    /// When the bytes up to each offset began to arrive.
    arrivals: VecDeque<(u64, Instant)>,
    is_connected: bool,
    end: Option<StreamEnd>,
}

impl Backlog {
    pub fn new(offset: u64) -> Self {
        let state = BacklogState {
            storage: temporary_storage(),
            taken: 0,
            stored: 0,
            received: offset,
            applied: 0,
            arrivals: VecDeque::new(),
            is_connected: true,
            end: None,
        };
        Backlog { state: Mutex::new(state), has_changed: Condvar::new() }
    }

    fn state(&self) -> MutexGuard<'_, BacklogState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn add(&self, bytes: &[u8]) {
        let added = self.state().add(bytes);
        match added {
            Ok(()) => self.has_changed.notify_all(),
            Err(error) => self.end(StreamEnd::Failed(in_words(error))),
        }
    }

    /// Appends some bytes to `out`, unless none arrive for a moment.
    pub fn take(&self, out: &mut Vec<u8>) -> Result<(), StreamEnd> {
        let is_empty = |it: &mut BacklogState| it.taken == it.stored && it.end.is_none();
        let waited = self.has_changed.wait_timeout_while(self.state(), TICK, is_empty);
        let (mut state, _) = waited.unwrap_or_else(PoisonError::into_inner);
        match &state.end {
            Some(end) if state.taken == state.stored => Err(end.clone()),
            _ => state.take(out).map_err(|error| StreamEnd::Failed(in_words(error))),
        }
    }

    /// The first reason counts.
    pub fn end(&self, end: StreamEnd) {
        self.state().end.get_or_insert(end);
        self.has_changed.notify_all();
    }

    pub fn has_ended(&self) -> bool {
        self.state().end.is_some()
    }

    pub fn note_connected(&self, is_connected: bool) {
        self.state().is_connected = is_connected;
    }

    pub fn note_applied(&self, offset: u64) {
        let mut state = self.state();
        state.applied = offset;
        while state.arrivals.front().is_some_and(|(end, _)| *end <= offset) {
            state.arrivals.pop_front();
        }
    }

    pub fn applied(&self) -> u64 {
        self.state().applied
    }

    pub fn lag(&self) -> Lag {
        let state = self.state();
        let age = state.arrivals.front().map_or(Duration::ZERO, |(_, at)| at.elapsed());
        Lag { bytes: state.received - state.applied, age, is_connected: state.is_connected }
    }
}

impl BacklogState {
    fn add(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.storage.seek(SeekFrom::Start(self.stored))?;
        self.storage.write_all(bytes)?;
        self.stored += bytes.len() as u64;
        self.received += bytes.len() as u64;
        match self.arrivals.back_mut() {
            Some((end, at)) if at.elapsed() < TICK => *end = self.received,
            _ => self.arrivals.push_back((self.received, Instant::now())),
        }
        Ok(())
    }

    fn take(&mut self, out: &mut Vec<u8>) -> io::Result<()> {
        let (before, bytes) = (out.len(), TAKEN_BYTES_MAX.min(self.stored - self.taken));
        out.resize(before + bytes as usize, 0);
        self.storage.seek(SeekFrom::Start(self.taken))?;
        self.storage.read_exact(&mut out[before..])?;
        self.taken += bytes;
        // So the file grows only while the cluster is behind.
        if self.taken == self.stored {
            (self.taken, self.stored) = (0, 0);
        }
        Ok(())
    }
}
