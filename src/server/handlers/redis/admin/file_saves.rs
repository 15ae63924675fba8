//! When a node in the place of a Redis writes that server's files, and how the last attempts have ended.
//!
//! One save runs at a time, and each turn adds one piece to it, as for `redis-cli --rdb`. Requests that
//! come meanwhile share the next save. With `appendonly yes`, Redis would load only the append-only
//! files, so every save renews those too.

use crate::kv::RdbStream;
use crate::net::ConnId;
use crate::node::Node;
use crate::raft::Index;
use crate::takeover::{FileKinds, FileSave, RedisFiles};
use crate::util::stamp::unix_time;
use log::{info, warn};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// After a failure, the save points wait so long, as in Redis.
const SAVE_RETRY_DELAY: Duration = Duration::from_secs(5);
/// A save begins anew if a client empties a database meanwhile. The limit ends the wait of `SAVE`.
const SAVE_RESTARTS_MAX: u8 = 3;

pub struct FileSaves {
    files: RedisFiles,
    data_dir: PathBuf,
    /// Redis's setting `save`: seconds, and the changes that make a save due after them.
    pub points: Vec<(u64, u64)>,
    /// `SHUTDOWN SAVE` or `SHUTDOWN NOSAVE`.
    pub saves_at_stop: Option<bool>,
    /// The senders of `SHUTDOWN`, which take the end of their connections for the end of the save.
    pub(crate) awaiting_stop: Vec<ConnId>,
    /// The disk space that the node needs for its own files.
    reserved_bytes: u64,
    wanted: FileKinds,
    /// The entry that the next save has to include.
    wanted_index: Index,
    running: Option<RunningSave>,
    /// Of the present save.
    restarts: u8,
    /// How many saves have begun. A restart counts, and takes over the clients that wait.
    begun: u64,
    /// The number of the last save that has ended, well or not.
    ended: u64,
    ended_at: Instant,
    /// Of the last RDB file, or of the start.
    saved_index: Index,
    saved_at: Instant,
    pub last_at_s: u64,
    pub count: u64,
    pub rdb_error: Option<String>,
    pub has_aof_failed: bool,
    /// Like `saved_index` and `saved_at`, for the append-only files.
    aof_saved: (Index, Instant),
}

struct RunningSave {
    kinds: FileKinds,
    index: Index,
    stream: RdbStream,
    save: FileSave,
    /// When the stream began.
    free_memory_bytes: usize,
}

impl FileSaves {
    pub(crate) const DEFAULT_POINTS: [(u64, u64); 3] = [(3600, 1), (300, 100), (60, 10_000)];

    pub(crate) fn new(files: RedisFiles, data_dir: PathBuf, node: &Node, now: Instant) -> Self {
        FileSaves {
            files,
            data_dir,
            points: Vec::new(),
            saves_at_stop: None,
            awaiting_stop: Vec::new(),
            reserved_bytes: 0,
            wanted: FileKinds::default(),
            wanted_index: 0,
            running: None,
            restarts: 0,
            begun: 0,
            ended: 0,
            ended_at: now,
            saved_index: node.machine().applied(),
            saved_at: now,
            last_at_s: unix_time().as_secs(),
            count: 0,
            rdb_error: None,
            has_aof_failed: false,
            aof_saved: (node.machine().applied(), now),
        }
    }

    /// In entries of the log.
    pub fn changes(&self, node: &Node) -> u64 {
        node.machine().applied().saturating_sub(self.saved_index)
    }

    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// The files that are being written, or wait for that.
    pub(crate) fn in_progress(&self) -> FileKinds {
        let running = self.running.as_ref().map(|it| it.kinds).unwrap_or_default();
        FileKinds { rdb: running.rdb || self.wanted.rdb, aof: running.aof || self.wanted.aof }
    }

    /// Returns the number of the save that will have this entry, for [`FileSaves::has_ended`].
    pub(super) fn want(&mut self, kinds: FileKinds, index: Index) -> u64 {
        self.wanted.rdb |= kinds.rdb;
        self.wanted.aof |= kinds.aof || self.files.appendonly;
        self.wanted_index = self.wanted_index.max(index);
        self.begun + 1
    }

    pub(super) fn has_ended(&self, number: u64) -> bool {
        self.ended >= number
    }

    /// Follows the save points. Redis keeps its append-only files current without any, so those then
    /// follow the default points.
    pub(super) fn tick(&mut self, node: &Node, reserved_bytes: u64, now: Instant) {
        self.reserved_bytes = reserved_bytes;
        let rdb = !self.points.is_empty() || !self.files.appendonly;
        let (points, (index, at), has_failed) = if rdb {
            (&self.points[..], (self.saved_index, self.saved_at), self.rdb_error.is_some())
        } else {
            (&Self::DEFAULT_POINTS[..], self.aof_saved, self.has_aof_failed)
        };
        let changes = node.machine().applied().saturating_sub(index);
        let is_due =
            points.iter().any(|point| (now - at).as_secs() >= point.0 && changes >= point.1);
        let may_retry = !has_failed || now >= self.ended_at + SAVE_RETRY_DELAY;
        if is_due && may_retry && !self.is_running() && has_whole_state(node) {
            self.want(FileKinds { rdb, aof: false }, 0);
        }
    }

    /// Once a turn.
    pub(super) fn go_on(&mut self, node: &mut Node, now: Instant) {
        if let Some(running) = self.running.take() {
            let (kinds, index) = (running.kinds, running.index);
            match self.add_piece(running, node) {
                Ok(None) => self.end(kinds, Ok(index), now),
                Ok(running) => self.running = running,
                Err(error)
                    if error.kind() == ErrorKind::Interrupted
                        && self.restarts < SAVE_RESTARTS_MAX =>
                {
                    self.restarts += 1;
                    self.want(kinds, index);
                }
                Err(error) => self.end(kinds, Err(error), now),
            }
        } else if self.wanted != FileKinds::default()
            && has_whole_state(node)
            && node.machine().applied() >= self.wanted_index
        {
            let kinds = std::mem::take(&mut self.wanted);
            self.begun += 1;
            match self.begin(kinds, node) {
                Ok(running) => self.running = Some(running),
                Err(error) => self.end(kinds, Err(error), now),
            }
        }
    }

    /// The node has stopped serving, so this takes all pieces at once.
    pub fn save_at_stop(&mut self, node: &mut Node) -> Result<(), String> {
        self.running = None;
        let rdb = self.saves_at_stop.unwrap_or(!self.points.is_empty());
        let kinds = FileKinds { rdb, aof: self.files.appendonly };
        if kinds == FileKinds::default() {
            return Ok(());
        }
        let dir = self.files.dir.display();
        if !has_whole_state(node) {
            warn!("Redis's files in {dir} are not renewed, because the node has not caught up");
            return Ok(());
        }
        let mut save_all = || -> io::Result<()> {
            let mut unfinished = Some(self.begin(kinds, node)?);
            while let Some(running) = unfinished {
                unfinished = self.add_piece(running, node)?;
            }
            Ok(())
        };
        save_all().map_err(|error| self.describe(&error))?;
        info!("Redis's files in {dir} are saved");
        Ok(())
    }

    fn begin(&self, kinds: FileKinds, node: &mut Node) -> io::Result<RunningSave> {
        if node.machine().is_incomplete() {
            return Err(io::Error::other("a restore or an import has begun, so keys would lack"));
        }
        Ok(RunningSave {
            kinds,
            index: node.machine().applied(),
            save: FileSave::begin(&self.files, &self.data_dir, kinds)?,
            free_memory_bytes: node.free_memory_bytes(),
            stream: node.begin_rdb(true),
        })
    }

    /// `None`: the files have their names.
    fn add_piece(&self, mut running: RunningSave, node: &Node) -> io::Result<Option<RunningSave>> {
        if super::rdb::has_used_up_memory(node, running.free_memory_bytes) {
            return Err(io::Error::other(super::rdb::NO_MEMORY));
        }
        let mut piece = Vec::new();
        let is_whole = running.stream.go_on(node.machine().store(), &mut piece);
        let is_whole = is_whole
            .map_err(|_| io::Error::new(ErrorKind::Interrupted, super::rdb::MOMENT_IS_LOST))?;
        running.save.write(&piece, self.reserved_bytes)?;
        if !is_whole {
            return Ok(Some(running));
        }
        running.save.finish(&self.files, &self.data_dir).map(|()| None)
    }

    fn describe(&self, error: &io::Error) -> String {
        let dir = self.files.dir.display();
        format!(
            "saving Redis's files in {dir} is not done: {error}. The node's log has every write"
        )
    }

    fn end(&mut self, kinds: FileKinds, saved: io::Result<Index>, now: Instant) {
        (self.ended, self.restarts) = (self.begun, 0);
        self.ended_at = now;
        let error = saved.as_ref().err().map(|error| self.describe(error));
        let is_repeated = if kinds.rdb { error == self.rdb_error } else { self.has_aof_failed };
        if let Some(what) = error.as_ref().filter(|_| !is_repeated) {
            warn!("{what}");
        }
        if kinds.aof {
            self.has_aof_failed = error.is_some();
            if let Ok(index) = saved {
                self.aof_saved = (index, now);
            }
        }
        if kinds.rdb {
            self.rdb_error = error;
            if let Ok(index) = saved {
                self.saved_index = index;
                self.saved_at = now;
                self.last_at_s = unix_time().as_secs();
                self.count += 1;
            }
        }
    }
}

/// The state of a node that has not caught up may be older than the files that it would replace.
fn has_whole_state(node: &Node) -> bool {
    node.has_caught_up_once() && !node.raft().is_damaged() && !node.machine().is_applying()
}
