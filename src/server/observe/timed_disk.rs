//! A disk whose syncs are timed, for the metrics and for slow turns.

use crate::observe::page::Times;
use crate::observe::request_times::RequestTimes;
use crate::observe::slow_syncs::SlowSyncs;
use raftkv_host as host;
use raftkv_protocol::http1::exposition::Decimal;
use raftkv_protocol::http1::histogram::{ETCD_DISK_SECONDS, Histogram, SECONDS};
use raftkv_wal::{Disk, DiskRequest, InFlight};
use std::cell::{Cell, RefCell};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// How long syncs took.
pub type Syncs = Rc<RefCell<SyncTimes>>;

#[derive(Debug)]
pub struct SyncTimes {
    /// All of them, in seconds.
    pub all: Histogram,
    /// Those of snapshot files, and those of the log and its marker files, in etcd's buckets.
    pub(super) of_snapshots: Histogram,
    pub(super) of_log: Histogram,
    /// Those since the last sample.
    pub lately: Times,
    /// What the disk has taken since the present turn began.
    turn: DiskTime,
    /// What of it went to writes that no sync has followed.
    writes: Duration,
    /// The longest sync that has ended in the present turn, whether or not the loop has waited for it.
    pub(super) longest_of_turn: Duration,
    pub(super) requests: RequestTimes,
    pub(super) slow_syncs: SlowSyncs,
}

/// A submitted request. Unless the loop waits for it, its time is no part of a turn.
struct TimedRequest {
    request: Box<dyn InFlight>,
    /// In [`SyncTimes::requests`].
    key: usize,
    kind: RequestKind,
    syncs: Syncs,
}

enum RequestKind {
    /// Its time is added to [`TimedFile::writes`].
    Write(Rc<Cell<Duration>>),
    /// With the time of the writes that it is for.
    Sync(SyncOf, Duration),
}

#[derive(Debug, Clone, Copy)]
enum SyncOf {
    Log,
    Snapshot,
    Directory,
}

impl TimedRequest {
    fn ended(&self, syncs: &mut SyncTimes, now: Instant) {
        let took = syncs.requests.time_of(self.key, now);
        match &self.kind {
            RequestKind::Write(writes) => writes.set(writes.get() + took),
            RequestKind::Sync(of, writes) => syncs.observe(*of, *writes + took),
        }
    }
}

impl InFlight for TimedRequest {
    fn poll(&mut self) -> Option<io::Result<()>> {
        let (result, syncs) = (self.request.poll(), &mut *self.syncs.borrow_mut());
        if result.is_some() {
            self.ended(syncs, host::now());
        } else {
            syncs.requests.note_in_flight(self.key, host::now());
        }
        result
    }

    fn wait(&mut self) -> io::Result<()> {
        if let Some(result) = self.poll() {
            return result;
        }
        let begun = host::now();
        let result = self.request.wait();
        let (now, syncs) = (host::now(), &mut *self.syncs.borrow_mut());
        syncs.turn.syncs += now - begun;
        syncs.requests.note_in_flight(self.key, now);
        self.ended(syncs, now);
        result
    }
}

impl Drop for TimedRequest {
    fn drop(&mut self) {
        self.syncs.borrow_mut().requests.remove(self.key);
    }
}

/// Time that a turn waits for the disk.
#[derive(Debug, Clone, Copy, Default)]
pub struct DiskTime {
    /// A sync has the writes with it that it is for: past the page cache, they wait for the disk as
    /// well.
    pub syncs: Duration,
    /// What else there is of writing, reading, making and removing files.
    pub files: Duration,
}

impl DiskTime {
    pub(super) fn total(self) -> Duration {
        self.syncs + self.files
    }
}

impl SyncTimes {
    fn new() -> Self {
        SyncTimes {
            all: Histogram::new(&SECONDS),
            of_snapshots: Histogram::with_bounds(&ETCD_DISK_SECONDS),
            of_log: Histogram::with_bounds(&ETCD_DISK_SECONDS),
            lately: Times::default(),
            turn: DiskTime::default(),
            writes: Duration::ZERO,
            longest_of_turn: Duration::ZERO,
            requests: RequestTimes::default(),
            slow_syncs: SlowSyncs::default(),
        }
    }

    /// What the disk has taken since the present turn began.
    pub(super) fn of_turn(&self) -> DiskTime {
        self.turn
    }

    /// Ends a turn: the next one begins with nothing.
    pub fn take_turn(&mut self) -> DiskTime {
        self.writes = Duration::ZERO;
        self.longest_of_turn = Duration::ZERO;
        std::mem::take(&mut self.turn)
    }

    /// The loop has waited for a sync.
    fn synced(&mut self, of: SyncOf, sync: Duration) {
        let writes = std::mem::take(&mut self.writes);
        self.observe(of, writes + sync);
        self.turn.syncs += writes + sync;
        self.turn.files -= writes;
    }

    fn observe(&mut self, of: SyncOf, took: Duration) {
        self.all.observe(Decimal::seconds(took));
        self.lately.observe(took);
        self.longest_of_turn = self.longest_of_turn.max(took);
        match of {
            SyncOf::Log => {
                self.of_log.observe(Decimal::seconds(took));
                self.slow_syncs.observe(took);
            }
            SyncOf::Snapshot => self.of_snapshots.observe(Decimal::seconds(took)),
            SyncOf::Directory => {}
        }
    }

    fn written(&mut self, write: Duration) {
        self.writes += write;
        self.turn.files += write;
    }
}

/// A disk whose syncs are timed. The log itself knows no clock.
pub struct TimedDisk<D> {
    disk: D,
    syncs: Syncs,
}

/// An open file of a [`TimedDisk`].
#[derive(Debug)]
pub struct TimedFile<F> {
    file: F,
    kind: SyncOf,
    /// The time of the submitted writes that no sync has followed.
    writes: Rc<Cell<Duration>>,
}

impl<F> TimedFile<F> {
    fn new(name: &str, file: F) -> Self {
        let kind = if name.starts_with("snapshot") { SyncOf::Snapshot } else { SyncOf::Log };
        TimedFile { file, kind, writes: Rc::default() }
    }
}

impl<D: Disk> TimedDisk<D> {
    pub fn new(disk: D) -> (Self, Syncs) {
        let syncs = Rc::new(RefCell::new(SyncTimes::new()));
        (TimedDisk { disk, syncs: Rc::clone(&syncs) }, syncs)
    }

    fn timed<T>(&mut self, of: SyncOf, sync: impl FnOnce(&mut D) -> T) -> T {
        let begun = host::now();
        let result = sync(&mut self.disk);
        self.syncs.borrow_mut().synced(of, host::now().duration_since(begun));
        result
    }

    /// What is no sync.
    fn worked<T>(&mut self, work: impl FnOnce(&mut D) -> T) -> T {
        let begun = host::now();
        let result = work(&mut self.disk);
        self.worked_since(begun);
        result
    }

    fn worked_since(&self, begun: Instant) {
        self.syncs.borrow_mut().turn.files += host::now().duration_since(begun);
    }
}

impl<D: Disk> Disk for TimedDisk<D> {
    type File = TimedFile<D::File>;

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.disk.read(name)
    }

    fn read_at(&self, name: &str, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let begun = host::now();
        let result = self.disk.read_at(name, offset, bytes);
        self.worked_since(begun);
        result
    }

    fn create(&mut self, name: &str, bytes: u64) -> io::Result<Self::File> {
        self.worked(|disk| disk.create(name, bytes)).map(|file| TimedFile::new(name, file))
    }

    fn open(&mut self, name: &str, bytes: u64) -> io::Result<Self::File> {
        self.worked(|disk| disk.open(name, bytes)).map(|file| TimedFile::new(name, file))
    }

    fn write_at(&mut self, file: &mut Self::File, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let begun = host::now();
        let result = self.disk.write_at(&mut file.file, offset, bytes);
        self.syncs.borrow_mut().written(host::now().duration_since(begun));
        result
    }

    fn sync_data(&mut self, file: &mut Self::File) -> io::Result<()> {
        self.timed(file.kind, |disk| disk.sync_data(&mut file.file))
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.worked(|disk| disk.rename(from, to))
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.worked(|disk| disk.remove(name))
    }

    fn free_some(&mut self) -> io::Result<()> {
        self.worked(Disk::free_some)
    }

    fn leaving_bytes(&self) -> u64 {
        self.disk.leaving_bytes()
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        self.timed(SyncOf::Directory, Disk::sync_dir)
    }

    fn submit(&mut self, request: DiskRequest<'_, Self::File>) -> Box<dyn InFlight> {
        let (request, kind) = match request {
            DiskRequest::Write { file: timed, offset, bytes, is_durable } => {
                let kind = match is_durable {
                    true => RequestKind::Sync(timed.kind, Duration::ZERO),
                    false => RequestKind::Write(Rc::clone(&timed.writes)),
                };
                (DiskRequest::Write { file: &mut timed.file, offset, bytes, is_durable }, kind)
            }
            DiskRequest::SyncData(TimedFile { file, kind, writes }) => {
                (DiskRequest::SyncData(file), RequestKind::Sync(*kind, writes.take()))
            }
            DiskRequest::SyncAll(TimedFile { file, kind, writes }) => {
                (DiskRequest::SyncAll(file), RequestKind::Sync(*kind, writes.take()))
            }
            DiskRequest::SyncDir => {
                (DiskRequest::SyncDir, RequestKind::Sync(SyncOf::Directory, Duration::ZERO))
            }
        };
        let begun = host::now();
        let request = self.disk.submit(request);
        let (now, syncs) = (host::now(), &mut *self.syncs.borrow_mut());
        // A request that the kernel refuses is a blocking call.
        match kind {
            RequestKind::Write(_) => syncs.turn.files += now - begun,
            RequestKind::Sync(..) => syncs.turn.syncs += now - begun,
        }
        let key = syncs.requests.insert(begun, now);
        Box::new(TimedRequest { request, key, kind, syncs: Rc::clone(&self.syncs) })
    }

    fn can_write_durably(&self, file: &Self::File) -> bool {
        self.disk.can_write_durably(&file.file)
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        self.disk.free_bytes()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.disk.path(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_has_the_writes_of_its_turn_with_it() {
        let ms = Duration::from_millis;
        let mut times = SyncTimes::new();
        times.written(ms(1));
        times.written(ms(2));
        times.synced(SyncOf::Log, ms(4));
        times.synced(SyncOf::Log, ms(8));
        times.written(ms(16));
        let DiskTime { syncs, files } = times.take_turn();
        assert_eq!((syncs, files), (ms(15), ms(16)));
        times.synced(SyncOf::Log, ms(32));
        let DiskTime { syncs, files } = times.take_turn();
        assert_eq!((syncs, files), (ms(32), Duration::ZERO), "that write was told already");
        let all = times.all.buckets();
        assert_eq!((all.count, all.sum), (3, Decimal::seconds(ms(47))));
    }
}
