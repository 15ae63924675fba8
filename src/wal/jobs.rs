//! Lets the log go on while its disk works.
//!
//! Within [`Jobs::record`], the log's writes, syncs and renames only become the steps of a job. Each
//! queue does its steps one after another, so a crash finds no state that blocking calls could not have
//! left. Queues concern different files, and do not wait for each other. All other calls take effect at
//! once. Without the kernel's AIO the steps are the same, and each is complete when it is submitted.

use super::discarded::Discarded;
use super::disk::{Disk, DiskRequest, InFlight};
use super::error::is_full;
use super::{Aligned, Wal, WalError};
use std::cell::RefCell;
use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskQueue {
    /// A batch, and the segment that it needs.
    Log,
    OwnSnapshot,
    IncomingSnapshot,
    /// Zeros for the next segment.
    Spare,
    /// The mark of an idle tail, and its end.
    Tail,
    /// Syncs after files were made or removed.
    Directory,
}

const QUEUES: usize = DiskQueue::Directory as usize + 1;

/// A job may outlast the log's own use of a file.
pub(super) type SharedFile<D> = Rc<RefCell<<D as Disk>::File>>;

enum DiskStep<F> {
    Write { file: F, offset: u64, bytes: Rc<Aligned>, is_durable: bool },
    SyncData(F),
    SyncAll(F),
    Rename { from: String, to: String },
    SyncDir,
}

struct Job<F> {
    /// Writes stay until their sync is complete, because a failed sync may have dropped them.
    steps: VecDeque<DiskStep<F>>,
    /// The step that is in flight, or else the next one.
    at: usize,
    in_flight: Option<Box<dyn InFlight>>,
}

/// A disk with its queues.
pub(super) struct Jobs<D: Disk> {
    disk: D,
    queues: [Job<SharedFile<D>>; QUEUES],
    recording: Option<DiskQueue>,
    discarded: Discarded,
    /// A sync of the directory has found the disk full. It is tried again with [`Wal::free_some`],
    /// because each attempt wakes the loop.
    is_directory_refused: bool,
}

/// A step has failed. Its job stays, and the next attempt begins after the last complete sync.
pub(super) struct StepError {
    operation: &'static str,
    source: io::Error,
}

impl StepError {
    pub fn of(self, path: PathBuf) -> WalError {
        WalError::io(self.operation, path, self.source)
    }
}

impl<D: Disk> Jobs<D> {
    pub fn new(disk: D) -> Self {
        let idle = |_| Job { steps: VecDeque::new(), at: 0, in_flight: None };
        Jobs {
            disk,
            queues: std::array::from_fn(idle),
            recording: None,
            discarded: Discarded::default(),
            is_directory_refused: false,
        }
    }

    pub fn into_disk(self) -> D {
        self.disk
    }

    /// Until [`Jobs::stop_recording`], calls become steps of this queue.
    pub fn start_recording(&mut self, queue: DiskQueue) {
        assert!(self.recording.is_none(), "one job is recorded at a time");
        self.recording = Some(queue);
    }

    pub fn stop_recording(&mut self) {
        self.recording = None;
    }

    /// Nothing of it begins before the next [`Jobs::poll`].
    pub fn record<T>(&mut self, queue: DiskQueue, calls: impl FnOnce(&mut Self) -> T) -> T {
        self.start_recording(queue);
        let result = calls(self);
        self.stop_recording();
        result
    }

    /// Removes a file, or does so later if the disk is too full even for that.
    pub fn discard(&mut self, name: &str) -> Result<(), WalError> {
        let removed = self.discarded.add(&mut self.disk, name);
        removed.map_err(|e| WalError::io("remove", self.path(name), e))
    }

    /// Like [`Jobs::discard`]. Returns whether there was such a file.
    pub fn discard_if_there(&mut self, name: &str) -> Result<bool, WalError> {
        match self.discard(name) {
            Err(WalError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {
                Ok(false)
            }
            discarded => discarded.map(|()| true),
        }
    }

    /// Blocks until all discarded files are durably gone.
    pub fn finish_discarding(&mut self) -> Result<(), WalError> {
        let finished = self.discarded.retry(&mut self.disk).and_then(|_| {
            if self.discarded.is_empty() {
                self.disk.sync_dir()
            } else {
                Err(io::ErrorKind::StorageFull.into())
            }
        });
        finished.map_err(|e| WalError::io("remove files of", self.path(""), e))
    }

    /// Makes the sync that was recorded last a [`DiskRequest::SyncAll`].
    pub fn sync_times_too(&mut self, queue: DiskQueue) {
        if let Some(step) = self.queues[queue as usize].steps.back_mut()
            && let DiskStep::SyncData(file) = step
        {
            *step = DiskStep::SyncAll(Rc::clone(file));
        }
    }

    /// If the job is one write and its sync, makes them one request where the disk can. That request
    /// covers no earlier write, so nothing else in the file may wait for a sync.
    pub fn merge_sync(&mut self, queue: DiskQueue) {
        let steps = &mut self.queues[queue as usize].steps;
        if let [DiskStep::Write { file, is_durable, .. }, DiskStep::SyncData(synced)] =
            steps.make_contiguous()
            && Rc::ptr_eq(file, synced)
            && self.disk.can_write_durably(&file.borrow())
        {
            *is_durable = true;
            steps.pop_back();
        }
    }

    #[inline]
    pub fn is_busy(&self, queue: DiskQueue) -> bool {
        !self.queues[queue as usize].steps.is_empty()
    }

    /// Does what needs no waiting. Returns whether the queue is idle.
    #[inline]
    pub fn poll(&mut self, queue: DiskQueue) -> Result<bool, StepError> {
        if self.is_busy(queue) { self.advance(queue, false) } else { Ok(true) }
    }

    /// Blocks until the queue is idle.
    pub fn finish(&mut self, queue: DiskQueue) -> Result<(), StepError> {
        self.advance(queue, true).map(|_| ())
    }

    /// Drops the steps that have not begun, and waits for the one in flight.
    pub fn cancel(&mut self, queue: DiskQueue) -> Result<(), StepError> {
        let job = &mut self.queues[queue as usize];
        job.steps.truncate(if job.in_flight.is_some() { job.at + 1 } else { 0 });
        job.at = job.at.min(job.steps.len());
        let finished = self.finish(queue);
        self.queues[queue as usize].steps.clear();
        finished
    }

    fn advance(&mut self, queue: DiskQueue, waits: bool) -> Result<bool, StepError> {
        assert!(self.recording != Some(queue), "a job begins when all of it is recorded");
        let job = &mut self.queues[queue as usize];
        while let Some(step) = job.steps.get(job.at) {
            let request = job.in_flight.get_or_insert_with(|| step.submit(&mut self.disk));
            let result = if waits { Some(request.wait()) } else { request.poll() };
            let Some(result) = result else { return Ok(false) };
            job.in_flight = None;
            if let Err(source) = result {
                job.at = 0;
                return Err(StepError { operation: step.operation(), source });
            }
            job.at += 1;
            if !matches!(step, DiskStep::Write { .. }) {
                job.steps.drain(..std::mem::take(&mut job.at));
            }
        }
        job.steps.clear();
        job.at = 0;
        Ok(true)
    }

    fn add(&mut self, queue: DiskQueue, step: DiskStep<SharedFile<D>>) -> io::Result<()> {
        self.queues[queue as usize].steps.push_back(step);
        Ok(())
    }
}

impl<F> DiskStep<Rc<RefCell<F>>> {
    fn submit<D: Disk<File = F>>(&self, disk: &mut D) -> Box<dyn InFlight> {
        match self {
            DiskStep::Write { file, offset, bytes, is_durable } => {
                disk.submit(DiskRequest::Write {
                    file: &mut file.borrow_mut(),
                    offset: *offset,
                    bytes,
                    is_durable: *is_durable,
                })
            }
            DiskStep::SyncData(file) => disk.submit(DiskRequest::SyncData(&mut file.borrow_mut())),
            DiskStep::SyncAll(file) => disk.submit(DiskRequest::SyncAll(&mut file.borrow_mut())),
            DiskStep::Rename { from, to } => Box::new(Some(disk.rename(from, to))),
            DiskStep::SyncDir => disk.submit(DiskRequest::SyncDir),
        }
    }

    fn operation(&self) -> &'static str {
        match self {
            DiskStep::Write { .. } => "write",
            DiskStep::SyncData(_) | DiskStep::SyncAll(_) => "sync",
            DiskStep::Rename { .. } => "name",
            DiskStep::SyncDir => "sync the directory of",
        }
    }
}

impl<D: Disk> Disk for Jobs<D> {
    type File = SharedFile<D>;

    fn write_at(&mut self, file: &mut Self::File, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let Some(queue) = self.recording else {
            return self.disk.write_at(&mut file.borrow_mut(), offset, bytes);
        };
        let mut copy = Aligned::default();
        copy.copy(bytes);
        let (file, bytes) = (Rc::clone(file), Rc::new(copy));
        self.add(queue, DiskStep::Write { file, offset, bytes, is_durable: false })
    }

    fn sync_data(&mut self, file: &mut Self::File) -> io::Result<()> {
        match self.recording {
            Some(queue) => self.add(queue, DiskStep::SyncData(Rc::clone(file))),
            None => self.disk.sync_data(&mut file.borrow_mut()),
        }
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.discarded.vacate(&mut self.disk, to)?;
        match self.recording {
            Some(queue) => {
                self.add(queue, DiskStep::Rename { from: from.to_owned(), to: to.to_owned() })
            }
            None => self.disk.rename(from, to),
        }
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        match self.recording {
            Some(queue) => self.add(queue, DiskStep::SyncDir),
            None => self.disk.sync_dir(),
        }
    }

    /// A crash should not bring back the name of a file that is partly freed, because a start would
    /// report its damage. But the sync of the directory may need that very space.
    fn free_some(&mut self) -> io::Result<()> {
        let waits = self.is_busy(DiskQueue::Directory) && !self.is_directory_refused;
        if waits { Ok(()) } else { self.disk.free_some() }
    }

    fn create(&mut self, name: &str, bytes: u64) -> io::Result<Self::File> {
        self.discarded.vacate(&mut self.disk, name)?;
        self.disk.create(name, bytes).map(|file| Rc::new(RefCell::new(file)))
    }

    fn open(&mut self, name: &str, bytes: u64) -> io::Result<Self::File> {
        self.disk.open(name, bytes).map(|file| Rc::new(RefCell::new(file)))
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.disk.read(name)
    }

    fn read_at(&self, name: &str, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        self.disk.read_at(name, offset, bytes)
    }

    fn leaving_bytes(&self) -> u64 {
        self.disk.leaving_bytes()
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        self.disk.free_bytes()
    }

    fn path(&self, name: &str) -> PathBuf {
        self.disk.path(name)
    }
}

impl<D: Disk> Wal<D> {
    /// Begins to make the present names durable.
    pub(super) fn sync_dir_soon(&mut self) -> Result<(), WalError> {
        let job = &mut self.disk.queues[DiskQueue::Directory as usize];
        // A sync that has not begun will cover these names too.
        if job.steps.len() == usize::from(job.in_flight.is_some()) {
            job.steps.push_back(DiskStep::SyncDir);
        }
        self.poll_directory().map(|_| ())
    }

    /// Returns whether every [`Wal::sync_dir_soon`] is complete. Call this in every turn.
    #[inline]
    pub fn poll_directory(&mut self) -> Result<bool, WalError> {
        if self.disk.is_directory_refused {
            return Ok(false);
        }
        match self.disk.poll(DiskQueue::Directory) {
            Ok(is_idle) => Ok(is_idle),
            Err(error) if is_full(&error.source) => {
                self.disk.is_directory_refused = true;
                Ok(false)
            }
            Err(error) => self.or_stop(Err(WalError::io("sync", self.disk.path(""), error.source))),
        }
    }

    /// Tries again the removals and the sync of the directory that a full disk has refused.
    pub(super) fn retry_directory(&mut self) -> Result<(), WalError> {
        self.disk.is_directory_refused = false;
        let removed = self.disk.discarded.retry(&mut self.disk.disk);
        if self
            .or_stop(removed.map_err(|e| WalError::io("remove files of", self.disk.path(""), e)))?
        {
            self.sync_dir_soon()?;
        }
        self.poll_directory().map(|_| ())
    }

    /// Gives up the job for this file, which may have found the disk full.
    pub(super) fn cancel_queue(&mut self, queue: DiskQueue, name: &str) -> Result<(), WalError> {
        match self.disk.cancel(queue).map_err(|error| error.of(self.disk.path(name))) {
            Err(error) if error.is_full() => Ok(()),
            cancelled => self.or_stop(cancelled),
        }
    }

    /// Waits for what is in flight, and drops the other steps. The log is about to be given up.
    pub(super) fn cancel_jobs(&mut self) {
        use DiskQueue::*;
        for queue in [Log, OwnSnapshot, IncomingSnapshot, Spare, Tail, Directory] {
            // Nobody needs these files any more.
            let _ = self.disk.cancel(queue);
        }
    }
}
