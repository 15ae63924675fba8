//! When a node in the place of a Redis writes that server's files, and how the last attempts have ended.
//!
//! One save runs at a time, and requests that come meanwhile share the next one. With `appendonly yes`,
//! Redis would load only the append-only files, so `SAVE` and a stop renew those too. Their journal gets
//! the writes in between. As in Redis, `BGSAVE` and the save points leave them alone, because a job may
//! be copying them.

use super::running_save::{DataVersion, RunningSave, SaveTarget, Space};
use super::save_barrier::SaveBarrier;
use super::saves::SaveTimes;
use log::{info, warn};
use raftkv_host::stamp::unix_time;
use raftkv_net::ConnId;
use raftkv_node::Node;
use raftkv_raft::Index;
use raftkv_takeover::{
    DISPUTED_FILE, FileHashes, FileKinds, Journal, JournalSource, KnownFiles, NewestFiles,
    RedisFiles, SentFile, Syncs, UnlistedFiles, is_marked,
};
use std::io;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// After a failure, the save points wait so long, as in Redis.
const SAVE_RETRY_DELAY: Duration = Duration::from_secs(5);

pub struct FileSaves {
    target: SaveTarget,
    /// Redis's setting `save`: seconds, and the changes that make a save due after them.
    points: Vec<(u64, u64)>,
    /// `SHUTDOWN SAVE` or `SHUTDOWN NOSAVE`.
    pub saves_at_stop: Option<bool>,
    /// The same from Redis's settings `shutdown-on-sigint` and `shutdown-on-sigterm`.
    pub saves_at_sigint: Option<bool>,
    pub saves_at_sigterm: Option<bool>,
    /// The senders of `SHUTDOWN`, which take the end of their connections for the end of the save.
    pub(crate) awaiting_stop: Vec<ConnId>,
    wanted: FileKinds,
    /// The entry that the next save has to include.
    wanted_index: Index,
    pub(crate) barrier: SaveBarrier,
    /// The next request is for append-only files that Redis can load (`takeover/journal/increment.rs`).
    pub(super) next_lifts_mark: bool,
    running: Option<RunningSave>,
    journal: Journal,
    unlisted: UnlistedFiles,
    flushes: FlushWatch,
    /// What the data directory was last said to have.
    newest: Option<NewestFiles>,
    /// How many saves have begun.
    begun: u64,
    /// The number of the last save that has ended, well or not.
    ended: u64,
    ended_at: Instant,
    pub last_at_s: u64,
    pub count: u64,
    pub rdb: SavedKind,
    pub aof: SavedKind,
}

/// What the node knows about `dump.rdb`, or about the append-only files.
pub struct SavedKind {
    /// The digest of the data in the files. `None`: there are no files, or their data are unknown.
    digest: Option<u64>,
    /// The store's count of changes at the last save. Before the first save, it is the count at which
    /// the node has caught up, because a start applies old entries again.
    changes: Option<u64>,
    /// The store's [`DataVersion::expired_digest`] at the same moment.
    expired_digest: u64,
    /// The last save, or the start.
    at: Instant,
    pub error: Option<String>,
    pub times: SaveTimes,
}

impl SavedKind {
    fn at_start(path: &Path, known: &KnownFiles, now: Instant) -> Self {
        let digest = known.state_of(path).filter(|_| path.exists());
        let times = SaveTimes::default();
        SavedKind { digest, changes: None, expired_digest: 0, at: now, error: None, times }
    }

    /// As Redis counts them. What the store does not count, such as the writes before a crash or a new
    /// function, is one change.
    pub fn changes(&self, node: &Node) -> u64 {
        let present = node.machine().store().changes();
        match present.saturating_sub(self.changes.unwrap_or(present)) {
            0 => u64::from(DataVersion::of(node).digest != self.digest.unwrap_or(0)),
            changes => changes,
        }
    }

    fn note_caught_up(&mut self, node: &Node) {
        self.changes = Some(node.machine().store().changes());
        self.expired_digest = node.machine().store().expired_digest();
    }

    fn lacks_writes(&self, node: &Node) -> bool {
        let (changes, digest) = (self.changes.unwrap_or(0), self.digest.unwrap_or(0));
        node.machine().store().changes() > changes
            || DataVersion { changes, digest, expired_digest: self.expired_digest }
                .lacks_writes(node)
    }

    fn is_current(&self, path: &Path, node: &Node) -> bool {
        self.digest.is_some() && self.changes(node) == 0 && path.exists()
    }

    fn end(&mut self, saved: &Result<DataVersion, String>, now: Instant) {
        self.times.end(now);
        self.error = saved.as_ref().err().cloned();
        if let Ok(version) = saved {
            self.digest = Some(version.digest);
            self.changes = Some(version.changes);
            self.expired_digest = version.expired_digest;
            self.at = now;
        }
    }
}

/// Notices `FLUSHALL`, after which Redis saves if it has save points.
#[derive(Default)]
struct FlushWatch {
    /// The last flush that has been looked at.
    seen: Index,
    /// A client has sent `FLUSHALL`. While the store has only the strings of database 0, its entry is
    /// that of `FLUSHDB`.
    is_announced: bool,
}

impl FlushWatch {
    /// Whether `FLUSHALL` has removed keys since the last call.
    fn take(&mut self, node: &Node) -> bool {
        let (seen, flushes) = (self.seen, node.machine().store().newest_flushes());
        self.seen = flushes.last().map_or(seen, |it| it.index);
        let is_flushed =
            flushes.iter().any(|it| it.index > seen && (it.db.is_none() || self.is_announced));
        self.is_announced &= !is_flushed;
        is_flushed
    }
}

impl FileSaves {
    pub(crate) const DEFAULT_POINTS: [(u64, u64); 3] = [(3600, 1), (300, 100), (60, 10_000)];

    pub(crate) fn new(files: RedisFiles, data_dir: PathBuf, now: Instant) -> Self {
        // If the list cannot be read, the first save reports that.
        let known = KnownFiles::read(&data_dir).ok().flatten().unwrap_or_default();
        FileSaves {
            rdb: SavedKind::at_start(&files.snapshot(), &known, now),
            aof: SavedKind::at_start(&files.append_only_entry(), &known, now),
            target: SaveTarget {
                files,
                data_dir,
                hashes: FileHashes::default(),
                syncs: Syncs::default(),
                is_compressed: true,
                reserved_bytes: 0,
            },
            points: Vec::new(),
            saves_at_stop: None,
            saves_at_sigint: None,
            saves_at_sigterm: None,
            awaiting_stop: Vec::new(),
            wanted: FileKinds::default(),
            wanted_index: 0,
            barrier: SaveBarrier::default(),
            next_lifts_mark: false,
            running: None,
            journal: Journal::new(now),
            unlisted: UnlistedFiles::default(),
            flushes: FlushWatch::default(),
            newest: None,
            begun: 0,
            ended: 0,
            ended_at: now,
            last_at_s: unix_time().as_secs(),
            count: 0,
        }
    }

    pub fn points(&self) -> &[(u64, u64)] {
        &self.points
    }

    /// Turning saves off also ends the problem of those that have failed.
    pub(crate) fn set_points(&mut self, points: Vec<(u64, u64)>) {
        if points.is_empty() {
            self.rdb.error = None;
        }
        self.points = points;
    }

    pub fn is_append_only(&self) -> bool {
        self.target.files.appendonly
    }

    /// As in Redis, turning the append-only files on writes them.
    pub(crate) fn set_append_only(&mut self, is_on: bool) {
        let was_on = std::mem::replace(&mut self.target.files.appendonly, is_on);
        if !is_on {
            self.wanted.aof &= !was_on;
            self.aof.error = None;
            self.journal.close(&self.target.place_of_journal());
        } else if !was_on {
            self.want(FileKinds { rdb: false, aof: true }, 0);
        }
    }

    pub fn is_compressed(&self) -> bool {
        self.target.is_compressed
    }

    pub(crate) fn set_compression(&mut self, is_on: bool) {
        self.target.is_compressed = is_on;
    }

    /// Why the last save of either kind has failed.
    pub fn failure(&self) -> Option<&String> {
        self.rdb.error.as_ref().or(self.aof.error.as_ref())
    }

    /// Why the append-only files get no writes.
    pub fn failure_to_append(&self) -> Option<&String> {
        self.journal.error.as_ref()
    }

    pub fn is_running(&self) -> bool {
        self.running.is_some()
    }

    /// Whether a further step can follow at once. The completion of a sync wakes the loop.
    pub(crate) fn has_work(&self) -> bool {
        let can_go_on = self.running.as_ref().is_some_and(|running| !running.awaits_node());
        ((can_go_on || !self.unlisted.is_empty()) && !self.target.syncs.is_in_flight())
            || self.journal.has_work()
    }

    /// The files that are being written, or wait for that.
    pub(crate) fn in_progress(&self) -> FileKinds {
        let running = self.running.as_ref().map(|it| it.kinds).unwrap_or_default();
        FileKinds { rdb: running.rdb || self.wanted.rdb, aof: running.aof || self.wanted.aof }
    }

    /// Returns the number of the save that will have this entry, for [`FileSaves::has_ended`].
    pub(super) fn want(&mut self, kinds: FileKinds, index: Index) -> u64 {
        let needs_base = std::mem::take(&mut self.next_lifts_mark) || !self.journal.is_kept();
        self.wanted.rdb |= kinds.rdb;
        self.wanted.aof |= kinds.aof || (self.is_append_only() && needs_base);
        self.wanted_index = self.wanted_index.max(index);
        self.begun + 1
    }

    pub(super) fn has_ended(&self, number: u64) -> bool {
        self.ended >= number
    }

    /// The client of `redis-cli --rdb` has left, and may have stored its file in the place of a save.
    #[cold]
    pub(crate) fn note_sent(&mut self, sent: &SentFile) {
        if self.unlisted.add(sent, &self.target.files) {
            // A running save has the former list, so it begins anew.
            self.wanted = self.in_progress();
            self.running = None;
        }
    }

    pub(crate) fn note_flushall(&mut self) {
        self.flushes.is_announced = true;
    }

    /// Follows the save points.
    pub(super) fn tick(&mut self, node: &Node, reserved_bytes: u64, now: Instant) {
        self.target.reserved_bytes = reserved_bytes;
        let may_retry = self.failure().is_none() || now >= self.ended_at + SAVE_RETRY_DELAY;
        if !may_retry
            || self.is_running()
            || self.rdb.changes.is_none()
            || !has_whole_state(node)
            || node.machine().is_incomplete()
        {
            return;
        }
        let is_flushed = self.flushes.take(node);
        let rdb = self.points.iter().any(|&(seconds, changes)| {
            is_flushed
                || ((now - self.rdb.at).as_secs() >= seconds
                    && self.rdb.changes(node) >= changes.max(1))
        });
        let aof = self.is_append_only() && (self.aof.error.is_some() || self.journal.needs_save);
        if rdb || aof {
            self.want(FileKinds { rdb, aof }, 0);
        }
    }

    /// Takes one short step of the journal, if one is due.
    #[inline]
    pub(crate) fn append(&mut self, source: &dyn JournalSource, node: &Node, now: Instant) {
        if self.is_append_only() && self.journal.is_due(source, now) && self.aof.changes.is_some() {
            let is_changed =
                || match self.running.as_ref().and_then(RunningSave::version_of_named_base) {
                    Some(version) => version.lacks_writes(node),
                    None => self.aof.lacks_writes(node),
                };
            self.journal.go_on(&self.target.place_of_journal(), source, &is_changed, now);
        }
    }

    #[inline]
    pub(crate) fn note_newest(&mut self, newest: NewestFiles, node: &Node) {
        if self.newest.replace(newest) != Some(newest)
            && !node.keeps_nothing()
            && let Err(error) = newest.note(&self.target.data_dir)
        {
            let dir = self.target.data_dir.display();
            warn!("cannot write to {dir}: {error}. Empty it before you unpack a backup there");
        }
    }

    #[cold]
    fn note_caught_up(&mut self, node: &Node) {
        self.rdb.note_caught_up(node);
        self.aof.note_caught_up(node);
        // A start applies old entries again.
        self.flushes.take(node);
    }

    /// Takes one short step. Each turn has at least one.
    pub(crate) fn go_on(&mut self, node: &mut Node, now: Instant) {
        if self.rdb.changes.is_none() && has_whole_state(node) {
            self.note_caught_up(node);
        }
        let Some(synced) = self.target.syncs.poll() else { return };
        if !self.unlisted.is_empty() {
            let SaveTarget { data_dir, syncs, .. } = &mut self.target;
            if let Err(error) = self.unlisted.go_on(synced, data_dir, syncs) {
                warn!("the file of redis-cli --rdb will count as a restore: {error}");
            }
        } else if let Some(running) = &mut self.running {
            let (kinds, version) = (running.kinds, running.version);
            let is_done = synced.and_then(|()| running.go_on(&mut self.target, node));
            if !matches!(is_done, Ok(false)) {
                self.running = None;
                self.end(kinds, is_done.map(|_| version), node, now);
            }
        } else if self.wanted != FileKinds::default() {
            // A failed sync before this concerns only a list, which this save writes anew.
            self.begin_wanted(node, now);
        }
    }

    fn begin_wanted(&mut self, node: &mut Node, now: Instant) {
        match self.barrier.poll(node) {
            None => {}
            Some(Ok(index)) => {
                self.wanted_index = self.wanted_index.max(index);
                if has_whole_state(node) && node.machine().applied() >= self.wanted_index {
                    let kinds = std::mem::take(&mut self.wanted);
                    self.begin(kinds, node, now);
                }
            }
            Some(Err(why)) => {
                let kinds = std::mem::take(&mut self.wanted);
                self.begun += 1;
                self.end(kinds, Err(io::Error::other(why)), node, now);
                // A retry must not report success for the same old state.
                self.barrier.is_needed = true;
            }
        }
    }

    /// Whether the running save waits until the node has freed disk space.
    #[inline]
    pub(crate) fn lacks_space(&self) -> bool {
        self.running.as_ref().is_some_and(|running| running.space == Space::Lacking)
    }

    /// The node cannot free any space now. Unless `is_coming`, the journal goes, and then the running
    /// save fails if it still lacks some.
    pub(crate) fn note_no_more_space(&mut self, is_coming: bool, now: Instant) {
        let is_coming = is_coming || self.journal.give_way(&self.target.place_of_journal(), now);
        if let Some(running) = &mut self.running {
            running.space = if is_coming { Space::Awaited } else { Space::Exhausted };
        }
    }

    /// Begins the last save, if the files lack anything. `by_signal` is the setting of the signal that
    /// has stopped the node. Returns whether [`FileSaves::result_at_stop`] has to follow.
    pub(crate) fn begin_at_stop(
        &mut self,
        by_signal: Option<bool>,
        node: &mut Node,
        now: Instant,
    ) -> bool {
        self.running = None;
        self.wanted = FileKinds::default();
        self.finish_list(node, now);
        let ordered = if self.awaiting_stop.is_empty() { by_signal } else { self.saves_at_stop };
        let files = &self.target.files;
        let kinds =
            FileKinds { rdb: ordered.unwrap_or(!self.points.is_empty()), aof: files.appendonly };
        if kinds == FileKinds::default() {
            return false;
        }
        if !has_whole_state(node) {
            let dir = files.dir.display();
            warn!("Redis's files in {dir} are not renewed, because the node has not caught up");
            return false;
        }
        let is_needed = self.saves_at_stop == Some(true)
            || (kinds.rdb && !self.rdb.is_current(&files.snapshot(), node))
            || (kinds.aof && !self.aof.is_current(&files.append_only_entry(), node))
            || (kinds.aof && is_marked(files));
        if is_needed {
            self.rdb.error = None;
            self.aof.error = None;
            // The exit has synced all of the log that it can.
            self.wanted_index = 0;
            self.begin(kinds, node, now);
        }
        is_needed
    }

    /// Lets the list get the sent files, and the syncs of an abandoned save end.
    fn finish_list(&mut self, node: &mut Node, now: Instant) {
        while !self.unlisted.is_empty() || self.target.syncs.is_in_flight() {
            self.wait_for_disk();
            self.go_on(node, now);
        }
    }

    /// Blocks, so it is only for a node that has stopped serving.
    pub(crate) fn wait_for_disk(&mut self) {
        self.target.syncs.wait();
    }

    /// The journal is needless once the base has every write.
    pub(crate) fn close_journal(&mut self) {
        let place = self.target.place_of_journal();
        if !is_marked(place.files) {
            self.journal.remove(&place);
        }
        self.journal.close(&place);
    }

    pub(crate) fn result_at_stop(&self) -> Result<(), String> {
        if let Some(error) = self.failure() {
            return Err(error.clone());
        }
        info!("Redis's files in {} are saved", self.target.files.dir.display());
        Ok(())
    }

    fn saved_kinds(&mut self, kinds: FileKinds) -> impl Iterator<Item = &mut SavedKind> {
        kinds.rdb.then_some(&mut self.rdb).into_iter().chain(kinds.aof.then_some(&mut self.aof))
    }

    fn begin(&mut self, kinds: FileKinds, node: &mut Node, now: Instant) {
        self.begun += 1;
        self.saved_kinds(kinds).for_each(|kind| kind.times.begin(now));
        let place = self.target.place_of_journal();
        let checked = if kinds.aof { self.journal.check(&place) } else { Ok(()) };
        match checked
            .and_then(|()| RunningSave::begin(kinds, self.wanted_index, &self.target, node))
        {
            Ok(running) => self.running = Some(running),
            Err(error) => self.end(kinds, Err(error), node, now),
        }
    }

    /// The log has the failure as a problem (`observe/alarms.rs`).
    fn end(&mut self, kinds: FileKinds, saved: io::Result<DataVersion>, node: &Node, now: Instant) {
        self.ended = self.begun;
        self.ended_at = now;
        self.journal.note_save();
        let dir = self.target.files.dir.display();
        let rest = match node.keeps_nothing() {
            true => "The node has its data only in memory",
            false => "The node's log has every write",
        };
        let saved = saved
            .map_err(|error| format!("saving Redis's files in {dir} is not done: {error}. {rest}"));
        self.saved_kinds(kinds).for_each(|kind| kind.end(&saved, now));
        if self.failure().or(self.failure_to_append()).is_none() {
            let _ = std::fs::remove_file(self.target.data_dir.join(DISPUTED_FILE));
        }
        if kinds.rdb && saved.is_ok() {
            self.last_at_s = unix_time().as_secs();
            self.count += 1;
        }
    }
}

/// The state of a node that has not caught up may be older than the files that it would replace.
fn has_whole_state(node: &Node) -> bool {
    node.has_caught_up_once() && !node.raft().is_damaged() && !node.machine().is_applying()
}
