//! The disk of a simulated machine: a `MemDisk` with faults. An operation may fail, the process may end
//! at it, and a power cut may lose what is not synced.
//!
//! A request in the queue takes effect, or fails, at the last moment: when the process fetches its
//! result. If the process ends before that, any part of the request may take effect.

use crate::device::{Device, RequestId};
use crate::support::mem_disk::{Counts, Files, MemDisk, SECTOR_BYTES, SyncScope, Unsynced};
use raftkv_wal::{Disk, DiskRequest, IDLE_TAIL_MARK, InFlight, SET_ASIDE};
use std::cell::{RefCell, RefMut};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

/// Room on a disk that is not full.
const FREE_BYTES: u64 = 1 << 40;

/// What an armed disk will do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failure {
    /// The process ends before the operation does.
    Crash,
    /// A write is refused.
    Write,
    /// A sync is refused. From then on, the kernel treats the unsynced data as written.
    Sync,
}

/// Operations that change the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Create,
    Open,
    Write,
    Sync,
    Name,
    SyncDir,
}

/// What a request in the queue does.
pub enum Work {
    Write { file: usize, offset: u64, bytes: Vec<u8>, is_durable: bool },
    Sync(SyncScope),
}

struct Submitted {
    disk: SimDisk,
    id: RequestId,
}

#[derive(Debug, Default)]
struct State {
    /// If not, the process makes blocking calls, as under a kernel that refuses AIO.
    has_queue: bool,
    /// The file system takes durable writes, as ext4 does.
    has_durable_writes: bool,
    /// The armed failure has struck a request in the queue.
    has_fired_late: bool,
    late_refusals: u64,
    armed: Option<(Failure, u32)>,
    /// The armed failure, once it has happened. Until the next process, every operation fails.
    fired: Option<(Failure, Operation)>,
    /// Nothing more fits.
    is_full: bool,
    /// Overwriting needs new room, as on btrfs.
    copies_on_write: bool,
    operations: u64,
    segments_removed: u64,
    snapshots_refused: u64,
    snapshots_set_aside: u64,
    incoming_given_up: u64,
    hash: u64,
    rng: fastrand::Rng,
}

/// Clones share one disk: the process has one, and the world has another.
#[derive(Clone)]
pub struct SimDisk {
    mem: MemDisk,
    state: Rc<RefCell<State>>,
    device: Rc<RefCell<Device<Work>>>,
}

/// What a power cut did to unsynced data.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct PowerCut {
    pub kept: usize,
    pub lost: usize,
    /// The disk kept a later write, and lost an earlier one.
    pub is_reordered: bool,
}

impl SimDisk {
    pub fn new(seed: u64) -> Self {
        let mut rng = fastrand::Rng::with_seed(seed);
        let copies_on_write = rng.u32(0..3) == 0;
        let device = Rc::new(RefCell::new(Device::new(rng.fork())));
        let has_durable_writes = seed % 4 != 3;
        let state =
            State { rng, copies_on_write, has_durable_writes, has_queue: true, ..State::default() };
        SimDisk { mem: MemDisk::default(), state: Rc::new(RefCell::new(state)), device }
    }

    pub fn device(&self) -> RefMut<'_, Device<Work>> {
        self.device.borrow_mut()
    }

    /// Call this before a process starts.
    pub fn set_queue(&self, has_queue: bool) {
        self.state.borrow_mut().has_queue = has_queue;
    }

    pub fn has_fired_late(&self) -> bool {
        self.state.borrow().has_fired_late
    }

    /// Requests in the queue that found no disk space so far.
    pub fn late_refusals(&self) -> u64 {
        self.state.borrow().late_refusals
    }

    /// Lets one operation fail: of those that the failure can affect, the one after the next `left`.
    pub fn arm(&self, failure: Failure, left: u32) {
        self.state.borrow_mut().armed = Some((failure, left));
    }

    pub fn disarm(&self) {
        self.state.borrow_mut().armed = None;
    }

    pub fn fired(&self) -> Option<(Failure, Operation)> {
        self.state.borrow().fired
    }

    /// Fills the disk, or empties it.
    pub fn set_full(&self, is_full: bool) {
        self.state.borrow_mut().is_full = is_full;
        if is_full {
            self.fill();
        } else {
            self.mem.heal();
        }
    }

    /// From now on, overwriting needs no room.
    pub fn write_in_place(&self) {
        self.state.borrow_mut().copies_on_write = false;
    }

    fn fill(&self) {
        let mut state = self.state.borrow_mut();
        if state.copies_on_write {
            self.mem.copy_on_write(state.rng.u64(..));
        }
        self.mem.make_full();
    }

    pub fn is_full(&self) -> bool {
        self.state.borrow().is_full
    }

    /// Files of the log that were removed so far.
    pub fn segments_removed(&self) -> u64 {
        self.state.borrow().segments_removed
    }

    /// Snapshots that found no room so far.
    pub fn snapshots_refused(&self) -> u64 {
        self.state.borrow().snapshots_refused
    }

    /// Damaged snapshots that the node has set aside so far.
    pub fn snapshots_set_aside(&self) -> u64 {
        self.state.borrow().snapshots_set_aside
    }

    /// Incomplete snapshots from leaders that the node removed because the disk was full.
    pub fn incoming_given_up(&self) -> u64 {
        self.state.borrow().incoming_given_up
    }

    /// Flips a bit while the file may be in use.
    pub fn corrupt(&self, name: &str, at: usize) {
        self.mem.corrupt(name, at);
    }

    /// Whether the snapshot survives a power cut for certain. A missing one was replaced by a newer one.
    pub fn has_snapshot(&self, name: &str) -> bool {
        let names = self.mem.list().expect("a list always works");
        let mut newer = names.iter().filter(|other| {
            other.len() == name.len() && other.starts_with("snapshot-") && other.as_str() >= name
        });
        newer.any(|name| self.mem.has_durably(name))
    }

    /// Operations that changed the disk so far.
    pub fn operations(&self) -> u64 {
        self.state.borrow().operations
    }

    pub fn counts(&self) -> Counts {
        self.mem.counts()
    }

    /// A hash of every operation so far.
    pub fn hash(&self) -> u64 {
        self.state.borrow().hash
    }

    /// The process has ended, but the machine still runs. All writes can be read, even unsynced ones.
    pub fn process_ended(&mut self) {
        let abandoned = self.device().abandon();
        for work in abandoned {
            self.do_any_part(&work);
        }
        let mut state = self.state.borrow_mut();
        state.armed = None;
        state.fired = None;
        state.has_fired_late = false;
    }

    fn do_any_part(&mut self, work: &Work) {
        let share = [0.0, 0.5, 1.0, 1.0][self.part_of(3)];
        let is_done = || self.state.borrow_mut().rng.f64() < share;
        match work {
            Work::Sync(scope) if is_done() => self.mem.end_sync(scope),
            Work::Sync(_) => {}
            Work::Write { file, offset, bytes, .. } => {
                let sectors = (*offset..).step_by(SECTOR_BYTES).zip(bytes.chunks(SECTOR_BYTES));
                for (offset, sector) in sectors.filter(|_| is_done()) {
                    // A full disk may refuse it, and nobody is left to hear that.
                    let _ = self.mem.clone().write_at(&mut { *file }, offset, sector);
                }
            }
        }
    }

    fn complete(&mut self, work: &Work) -> io::Result<()> {
        let had_fired = self.fired().is_some();
        let result = match work {
            Work::Write { file, offset, bytes, is_durable } => {
                let written = self.write(*file, *offset, bytes);
                let syncs = *is_durable && written.is_ok();
                if syncs { self.sync_range(*file, *offset, bytes.len()) } else { written }
            }
            Work::Sync(scope) => self.sync_late(scope),
        };
        let mut state = self.state.borrow_mut();
        state.has_fired_late |= !had_fired && state.fired.is_some();
        let is_refused = result.as_ref().is_err_and(|it| it.kind() == io::ErrorKind::StorageFull);
        state.late_refusals += u64::from(is_refused);
        result
    }

    fn write(&mut self, mut file: usize, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let result = self.begin(Operation::Write, bytes);
        let written =
            if result.is_ok() { bytes.len() } else { self.sectors_of(offset, bytes.len()) };
        // The first error counts, even if the disk is full as well.
        result.and(self.mem.write_at(&mut file, offset, &bytes[..written]))
    }

    /// The second half of a durable write, which fails in the ways of a sync.
    fn sync_range(&mut self, file: usize, offset: u64, bytes: usize) -> io::Result<()> {
        let scope = self.mem.begin_sync_range(file, offset, bytes);
        self.sync_late(&scope)
    }

    fn sync_late(&mut self, scope: &SyncScope) -> io::Result<()> {
        let is_of_data = matches!(scope, SyncScope::Data { .. });
        let result = self.begin(if is_of_data { Operation::Sync } else { Operation::SyncDir }, &[]);
        let needs_space = self.is_full() && self.state.borrow().copies_on_write;
        if result.is_ok() && needs_space && self.part_of(1) == 1 {
            self.mem.forget_scope(scope);
            return Err(io::ErrorKind::StorageFull.into());
        }
        if result.is_ok() || self.is_done_all_the_same() {
            self.mem.end_sync(scope);
        } else if let Some((Failure::Sync, _)) = self.fired() {
            self.mem.forget_scope(scope);
        }
        result
    }

    /// The machine has lost power. Any part of the unsynced data may survive.
    pub fn power_cut(&mut self) -> PowerCut {
        self.process_ended();
        let mut state = self.state.borrow_mut();
        let survival = match state.rng.u32(0..5) {
            0 => 0.0,
            1 => 1.0,
            _ => state.rng.f64(),
        };
        let mut cut = PowerCut::default();
        let mut lost_of: Option<Unsynced> = None;
        self.mem = self.mem.after_power_cut_of(|part| {
            let survives = state.rng.f64() < survival;
            if survives {
                cut.kept += 1;
                cut.is_reordered |= lost_of == Some(part);
            } else {
                cut.lost += 1;
                lost_of = Some(part);
            }
            survives
        });
        drop(state);
        if self.is_full() {
            self.fill();
        }
        cut
    }

    /// A copy with only the data that survives a power cut for certain.
    pub fn durable_image(&self) -> MemDisk {
        self.mem.after_power_cut(|| false)
    }

    /// A copy of the disk as a process sees it now.
    pub fn copy(&self) -> MemDisk {
        self.mem.copy()
    }

    pub fn files(&self) -> Files {
        self.mem.files()
    }

    /// Replaces the files of a disk that nobody uses.
    pub fn replace(&mut self, files: &Files) {
        self.mem = MemDisk::holding(files);
        if self.is_full() {
            self.fill();
        }
    }

    /// Whether to carry out the operation.
    fn begin(&self, operation: Operation, bytes: &[u8]) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        state.operations += 1;
        let seed = state.hash ^ operation as u64;
        state.hash = xxhash_rust::xxh3::xxh3_64_with_seed(bytes, seed);
        match state.fired {
            None => {}
            Some((Failure::Crash, _)) => return Err(io::Error::other("the process has ended")),
            Some((failure, of)) => {
                panic!("a failed {of:?} ({failure:?}) ends the process: {operation:?}")
            }
        }
        let Some((failure, left)) = &mut state.armed else { return Ok(()) };
        let concerns = match failure {
            Failure::Crash => true,
            Failure::Write => matches!(operation, Operation::Create | Operation::Write),
            Failure::Sync => matches!(operation, Operation::Sync | Operation::SyncDir),
        };
        if !concerns {
            return Ok(());
        }
        if *left > 0 {
            *left -= 1;
            return Ok(());
        }
        state.fired = Some((*failure, operation));
        state.armed = None;
        Err(io::Error::other("a fault of the simulation"))
    }

    /// Any full disk may refuse a new name. One that copies on write may also refuse a removal, or a
    /// sync of the directory.
    fn find_room_for_names(&self, is_new_name: bool) -> io::Result<()> {
        let mut state = self.state.borrow_mut();
        let is_refused =
            state.is_full && (is_new_name || state.copies_on_write) && state.rng.bool();
        if is_refused { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }

    /// Any number from 0 to `bytes`.
    fn part_of(&self, bytes: usize) -> usize {
        self.state.borrow_mut().rng.usize(0..=bytes)
    }

    /// The length of the part of a write that reaches the disk: up to the end of a sector, or all.
    fn sectors_of(&self, offset: u64, bytes: usize) -> usize {
        let part = self.part_of(bytes);
        let end = (offset + part as u64) / SECTOR_BYTES as u64 * SECTOR_BYTES as u64;
        if part == bytes { bytes } else { end.saturating_sub(offset) as usize }
    }

    /// Half of the operations still take effect when a crash ends them.
    fn is_done_all_the_same(&self) -> bool {
        let mut state = self.state.borrow_mut();
        matches!(state.fired, Some((Failure::Crash, _))) && state.rng.bool()
    }
}

impl InFlight for Submitted {
    fn poll(&mut self) -> Option<io::Result<()>> {
        let work = self.disk.device().take_if_complete(self.id)?;
        Some(self.disk.complete(&work))
    }

    fn wait(&mut self) -> io::Result<()> {
        self.disk.device().wait_for(self.id);
        self.poll().expect("the request is complete")
    }
}

/// Whether the file has a copy of the entries that wait for their sync.
pub fn is_tail(name: &str) -> bool {
    name.starts_with("wal-tail")
}

/// Whether a start with these files cannot tell if unsynced entries are lost.
pub fn has_tail_in_use(files: &Files) -> bool {
    let is_idle = files.get("wal-tail").is_some_and(|it| it.starts_with(IDLE_TAIL_MARK));
    !is_idle && files.keys().any(|name| is_tail(name))
}

pub fn is_segment(name: &str) -> bool {
    name.starts_with("wal-") && !is_tail(name)
}

impl Disk for SimDisk {
    type File = usize;

    fn submit(&mut self, request: DiskRequest<'_, usize>) -> Box<dyn InFlight> {
        if !self.state.borrow().has_queue {
            return Box::new(Some(request.carry_out(self)));
        }
        if let Some((failure, of)) = self.fired() {
            assert_eq!(failure, Failure::Crash, "a failed {of:?} ends the process");
        }
        self.state.borrow_mut().operations += 1;
        let work = match request {
            DiskRequest::Write { file, offset, bytes, is_durable } => {
                Work::Write { file: *file, offset, bytes: bytes.bytes().to_vec(), is_durable }
            }
            DiskRequest::SyncData(file) | DiskRequest::SyncAll(file) => {
                Work::Sync(self.mem.begin_sync_data(*file))
            }
            DiskRequest::SyncDir => Work::Sync(self.mem.begin_sync_dir()),
        };
        let is_sync = !matches!(work, Work::Write { is_durable: false, .. });
        let id = self.device().submit(work, is_sync);
        Box::new(Submitted { disk: self.clone(), id })
    }

    fn can_write_durably(&self, file: &usize) -> bool {
        let state = self.state.borrow();
        state.has_queue && state.has_durable_writes && !self.mem.is_cached(*file)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.mem.list()
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.mem.read(name)
    }

    fn read_at(&self, name: &str, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        self.mem.read_at(name, offset, bytes)
    }

    fn create(&mut self, name: &str, bytes: u64) -> io::Result<usize> {
        let result = self.begin(Operation::Create, name.as_bytes());
        if let Err(error) = result {
            // The full disk keeps the name, but has no room.
            if self.part_of(1) == 1 {
                let _ = self.mem.create(name, 0);
            }
            return Err(error);
        }
        if self.is_full() && name.starts_with("snapshot-") {
            self.state.borrow_mut().snapshots_refused += 1;
        }
        // A full disk may not even have room for a name.
        if self.is_full() && self.part_of(1) == 1 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.mem.create(name, bytes)
    }

    fn open(&mut self, name: &str, bytes: u64) -> io::Result<usize> {
        self.begin(Operation::Open, name.as_bytes())?;
        self.mem.open(name, bytes)
    }

    fn write_at(&mut self, file: &mut usize, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if !self.mem.is_cached(*file) {
            self.device().block(false);
        }
        self.write(*file, offset, bytes)
    }

    fn sync_data(&mut self, file: &mut usize) -> io::Result<()> {
        self.device().block(true);
        let result = self.begin(Operation::Sync, &[]);
        if result.is_ok() || self.is_done_all_the_same() {
            self.mem.sync_data(file)?;
        } else if let Some((Failure::Sync, _)) = self.fired() {
            self.mem.forget_to_sync();
        }
        result
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let result = self
            .begin(Operation::Name, to.as_bytes())
            .and_then(|()| self.find_room_for_names(true));
        if result.is_ok() || self.is_done_all_the_same() {
            self.mem.rename(from, to)?;
            self.state.borrow_mut().snapshots_set_aside += u64::from(to == SET_ASIDE);
        }
        result
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        let result = self.begin(Operation::Name, name.as_bytes());
        if result.is_ok() && self.mem.list()?.iter().any(|it| it == name) {
            self.find_room_for_names(false)?;
        }
        if result.is_ok() || self.is_done_all_the_same() {
            self.mem.remove(name)?;
            let mut state = self.state.borrow_mut();
            state.segments_removed += u64::from(is_segment(name));
            let is_given_up = state.is_full && name.starts_with("snapshot-incoming");
            state.incoming_given_up += u64::from(is_given_up);
        }
        result
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        self.device().block(true);
        let result =
            self.begin(Operation::SyncDir, &[]).and_then(|()| self.find_room_for_names(false));
        if result.is_ok() || self.is_done_all_the_same() {
            self.mem.sync_dir()?;
        }
        result
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        Ok(Some(if self.is_full() { 0 } else { FREE_BYTES }))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.mem.path(name)
    }
}
