//! A disk in memory that only keeps the promises of `Disk`. Any combination of unsynced sectors and
//! names may survive a power cut, and any operation can be made to fail.

#![allow(dead_code, reason = "`core`, `sim` and `wal` each use a part")]

use raftkv_wal::Disk;
use std::cell::{RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::Rc;

pub const SECTOR_BYTES: usize = 512;
const PAGE_BYTES: usize = 4096;

pub const DISK_FAILS: &str = "the disk fails";
pub const DISK_IS_FULL: &str = "the disk is full";

/// All files with their contents.
pub type Files = BTreeMap<String, Vec<u8>>;

/// Clones share one disk.
#[derive(Clone, Default)]
pub struct MemDisk(Rc<RefCell<State>>);

#[derive(Default)]
struct State {
    files: Vec<FileState>,
    /// The names that a process sees, and the names on the disk.
    names: BTreeMap<String, usize>,
    durable_names: BTreeMap<String, usize>,
    unsynced_names: Vec<NameChange>,
    /// Changes of names before those.
    synced_names: usize,
    counts: Counts,
    /// After this many changing operations, all of them fail.
    left: Option<usize>,
    /// Operations that need room fail.
    full: bool,
    /// After this many changing operations, the disk is full.
    left_until_full: Option<usize>,
    /// Overwriting needs room too, as on btrfs. Decides which sectors of a refused write reach the disk.
    copies_on_write: Option<fastrand::Rng>,
    /// A full disk also refuses renames, removals and syncs of the directory, where this says so.
    refuses_names: Option<fastrand::Rng>,
    /// Bytes that `read_at` has returned.
    read_bytes: usize,
    /// Writes from memory that a direct write would have to copy first.
    unaligned_writes: usize,
}

#[derive(Default)]
struct FileState {
    /// Copies of the disk share these bytes until one of them changes.
    written: Rc<Vec<u8>>,
    durable: Rc<Vec<u8>>,
    /// Sectors that the next sync will write.
    dirty: BTreeSet<usize>,
    /// The file has no room of its own yet.
    grows: bool,
    /// Syncs that have begun, and the number of the newest one that has ended.
    syncs_begun: u64,
    newest_sync: u64,
}

/// What a sync makes durable: the state at its beginning.
pub enum SyncScope {
    Data {
        file: usize,
        number: u64,
        written: Rc<Vec<u8>>,
        dirty: BTreeSet<usize>,
    },
    /// So many changes of names, counted from the first.
    Names(usize),
}

enum NameChange {
    Create(String, usize),
    /// The number is that of the renamed file. It counts even if none of its earlier names survive.
    Rename(String, String, usize),
    Remove(String),
}

/// What a power cut may lose.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unsynced {
    Name,
    SectorOf(usize),
}

/// Operations so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    pub creates: usize,
    pub writes: usize,
    pub syncs: usize,
    pub dir_syncs: usize,
    pub other: usize,
}

impl Counts {
    pub fn total(&self) -> usize {
        self.creates + self.writes + self.syncs + self.dir_syncs + self.other
    }
}

impl MemDisk {
    /// A disk on which these files are synced.
    pub fn holding(files: &Files) -> MemDisk {
        MemDisk::of(files.iter().map(|(name, bytes)| (name.clone(), Rc::new(bytes.clone()))))
    }

    fn of(files: impl IntoIterator<Item = (String, Rc<Vec<u8>>)>) -> MemDisk {
        let mut state = State::default();
        for (name, written) in files {
            state.names.insert(name, state.files.len());
            let durable = Rc::clone(&written);
            state.files.push(FileState { written, durable, ..FileState::default() });
        }
        state.durable_names = state.names.clone();
        MemDisk(Rc::new(RefCell::new(state)))
    }

    pub fn files(&self) -> Files {
        let state = self.0.borrow();
        state
            .names
            .iter()
            .map(|(name, &id)| (name.clone(), state.files[id].written.to_vec()))
            .collect()
    }

    /// Whether the name survives a power cut for certain.
    pub fn has_durably(&self, name: &str) -> bool {
        let state = self.0.borrow();
        state.names.get(name).is_some_and(|id| state.durable_names.get(name) == Some(id))
    }

    pub fn counts(&self) -> Counts {
        self.0.borrow().counts
    }

    /// Bytes of parts of files that were read so far.
    pub fn read_bytes(&self) -> usize {
        self.0.borrow().read_bytes
    }

    /// Writes so far whose bytes did not begin at a page of memory.
    pub fn unaligned_writes(&self) -> usize {
        self.0.borrow().unaligned_writes
    }

    /// All changing operations fail after the next `left` ones.
    pub fn fail_after(&self, left: usize) {
        self.0.borrow_mut().left = Some(left);
    }

    /// After the next `left` changing operations, the disk is full.
    pub fn full_after(&self, left: usize) {
        self.0.borrow_mut().left_until_full = Some(left);
    }

    /// From now on, operations that need room fail.
    pub fn make_full(&self) {
        self.0.borrow_mut().full = true;
    }

    /// A file system that never overwrites a block in place. When it is full, it refuses every write.
    pub fn copy_on_write(&self, seed: u64) {
        self.0.borrow_mut().copies_on_write = Some(fastrand::Rng::with_seed(seed));
    }

    /// When the disk is full, it refuses half of the renames, removals and syncs of the directory.
    pub fn refuse_names(&self, seed: u64) {
        self.0.borrow_mut().refuses_names = Some(fastrand::Rng::with_seed(seed));
    }

    /// A copy with what processes see of this disk.
    pub fn copy(&self) -> MemDisk {
        let state = self.0.borrow();
        let share =
            |(name, &id): (&String, &usize)| (name.clone(), state.files[id].written.clone());
        MemDisk::of(state.names.iter().map(share))
    }

    pub fn heal(&self) {
        let mut state = self.0.borrow_mut();
        state.left = None;
        state.full = false;
        state.left_until_full = None;
    }

    /// What Linux does when a sync fails: it marks the data as written. So no later sync will write it,
    /// but reads still return it.
    pub fn forget_to_sync(&self) {
        for file in &mut self.0.borrow_mut().files {
            file.dirty.clear();
        }
    }

    /// Like `forget_to_sync`, but only for the file of this sync.
    pub fn forget_scope(&self, scope: &SyncScope) {
        if let SyncScope::Data { file, .. } = scope {
            self.0.borrow_mut().files[*file].dirty.clear();
        }
    }

    /// Whether writes to the file go through the page cache.
    pub fn is_cached(&self, file: usize) -> bool {
        self.0.borrow().files[file].grows
    }

    pub fn begin_sync_data(&self, file: usize) -> SyncScope {
        let FileState { written, dirty, syncs_begun, .. } = &mut self.0.borrow_mut().files[file];
        *syncs_begun += 1;
        let (written, dirty) = (Rc::clone(written), dirty.clone());
        SyncScope::Data { file, number: *syncs_begun, written, dirty }
    }

    /// The sync of a durable write, which covers only the sectors of that write.
    pub fn begin_sync_range(&self, file: usize, offset: u64, bytes: usize) -> SyncScope {
        let (start, end) = (offset as usize, offset as usize + bytes);
        let durable_bytes = self.0.borrow().files[file].durable.len();
        assert!(end <= durable_bytes, "a durable write lies within the durable length");
        let mut scope = self.begin_sync_data(file);
        if let SyncScope::Data { dirty, .. } = &mut scope {
            dirty.retain(|sector| sectors(start, end).contains(sector));
        }
        scope
    }

    pub fn begin_sync_dir(&self) -> SyncScope {
        let state = self.0.borrow();
        SyncScope::Names(state.synced_names + state.unsynced_names.len())
    }

    /// Syncs may end in any order.
    pub fn end_sync(&self, scope: &SyncScope) {
        let state = &mut *self.0.borrow_mut();
        match scope {
            SyncScope::Data { file, number, written, dirty } => {
                let file = &mut state.files[*file];
                if file.newest_sync > *number {
                    return;
                }
                file.newest_sync = *number;
                for &sector in dirty {
                    FileState::keep(Rc::make_mut(&mut file.durable), written, sector);
                    if sector_of(written, sector) == sector_of(&file.written, sector) {
                        file.dirty.remove(&sector);
                    }
                }
            }
            SyncScope::Names(count) => {
                let new = count.saturating_sub(state.synced_names);
                state.synced_names += new;
                for change in state.unsynced_names.drain(..new) {
                    apply(&mut state.durable_names, &change);
                }
            }
        }
    }

    /// Flips a bit on the disk, even if a process has the file open.
    pub fn corrupt(&self, name: &str, at: usize) {
        let mut state = self.0.borrow_mut();
        let id = state.names[name];
        let FileState { written, durable, .. } = &mut state.files[id];
        Rc::make_mut(written)[at] ^= 1;
        if let Some(byte) = Rc::make_mut(durable).get_mut(at) {
            *byte ^= 1;
        }
    }

    /// The disk after a power cut. `survives` decides for each unsynced sector and name.
    pub fn after_power_cut(&self, mut survives: impl FnMut() -> bool) -> MemDisk {
        self.after_power_cut_of(|_| survives())
    }

    /// The same, but `survives` learns what it decides about. It hears of all names first, and then of
    /// each file's sectors, as a log writes them.
    pub fn after_power_cut_of(&self, mut survives: impl FnMut(Unsynced) -> bool) -> MemDisk {
        let state = self.0.borrow();
        let mut names = state.durable_names.clone();
        for change in &state.unsynced_names {
            if survives(Unsynced::Name) {
                apply(&mut names, change);
            }
        }
        MemDisk::of(names.into_iter().map(|(name, id)| {
            (name, state.files[id].after_power_cut(|| survives(Unsynced::SectorOf(id))))
        }))
    }

    /// Counts a changing operation, and decides whether it fails.
    fn begin(&self, count: fn(&mut Counts) -> &mut usize) -> (RefMut<'_, State>, io::Result<()>) {
        let mut state = self.0.borrow_mut();
        *count(&mut state.counts) += 1;
        let mut result = match &mut state.left {
            Some(0) => Err(io::Error::other(DISK_FAILS)),
            Some(left) => {
                *left -= 1;
                Ok(())
            }
            None => Ok(()),
        };
        match &mut state.left_until_full {
            Some(0) => {
                state.left_until_full = None;
                state.full = true;
                result = Err(full());
            }
            Some(left) => *left -= 1,
            None => {}
        }
        (state, result)
    }

    fn change_name(&self, change: NameChange) -> io::Result<()> {
        let (mut state, result) = self.begin(|counts| &mut counts.other);
        result?;
        state.find_room_for_name()?;
        apply(&mut state.names, &change);
        state.unsynced_names.push(change);
        Ok(())
    }
}

impl State {
    fn find_room_for_name(&mut self) -> io::Result<()> {
        let is_refused = self.full && self.refuses_names.as_mut().is_some_and(fastrand::Rng::bool);
        if is_refused { Err(full()) } else { Ok(()) }
    }
}

fn full() -> io::Error {
    io::Error::new(io::ErrorKind::StorageFull, DISK_IS_FULL)
}

fn apply(names: &mut BTreeMap<String, usize>, change: &NameChange) {
    match change {
        NameChange::Create(name, id) => {
            names.insert(name.clone(), *id);
        }
        NameChange::Rename(from, to, id) => {
            names.remove(from);
            names.insert(to.clone(), *id);
        }
        NameChange::Remove(name) => {
            names.remove(name);
        }
    }
}

fn sectors(start: usize, end: usize) -> std::ops::Range<usize> {
    start / SECTOR_BYTES..end.div_ceil(SECTOR_BYTES)
}

fn sector_of(bytes: &[u8], sector: usize) -> &[u8] {
    &bytes[sector * SECTOR_BYTES..((sector + 1) * SECTOR_BYTES).min(bytes.len())]
}

impl FileState {
    fn lengthen(&mut self, bytes: usize) {
        let old = self.written.len();
        if bytes > old {
            Rc::make_mut(&mut self.written).resize(bytes, 0);
            self.dirty.extend(sectors(old, bytes));
        }
    }

    /// Makes one sector durable. The file then ends with its last durable sector.
    fn keep(durable: &mut Vec<u8>, written: &[u8], sector: usize) {
        let start = sector * SECTOR_BYTES;
        let end = (start + SECTOR_BYTES).min(written.len());
        if durable.len() < end {
            durable.resize(end, 0);
        }
        durable[start..end].copy_from_slice(&written[start..end]);
    }

    fn after_power_cut(&self, mut survives: impl FnMut() -> bool) -> Rc<Vec<u8>> {
        let mut bytes = self.durable.clone();
        for &sector in &self.dirty {
            if survives() {
                FileState::keep(Rc::make_mut(&mut bytes), &self.written, sector);
            }
        }
        bytes
    }
}

impl Disk for MemDisk {
    type File = usize;

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.0.borrow().names.keys().cloned().collect())
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        let state = self.0.borrow();
        let id = *state.names.get(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(state.files[id].written.to_vec())
    }

    fn read_at(&self, name: &str, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let mut state = self.0.borrow_mut();
        let id = *state.names.get(name).ok_or(io::ErrorKind::NotFound)?;
        let written = &state.files[id].written;
        let start = written.len().min(offset as usize);
        let part = written[start..written.len().min(start.saturating_add(bytes))].to_vec();
        state.read_bytes += part.len();
        Ok(part)
    }

    fn create(&mut self, name: &str, bytes: u64) -> io::Result<usize> {
        let (mut state, result) = self.begin(|counts| &mut counts.creates);
        if state.names.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let id = state.files.len();
        state.files.push(FileState { grows: bytes == 0, ..FileState::default() });
        let change = NameChange::Create(name.to_owned(), id);
        apply(&mut state.names, &change);
        state.unsynced_names.push(change);
        // The full disk keeps the name, but has no room.
        result?;
        if state.full && bytes > 0 {
            return Err(full());
        }
        state.files[id].lengthen(bytes as usize);
        Ok(id)
    }

    fn open(&mut self, name: &str, bytes: u64) -> io::Result<usize> {
        let (mut state, result) = self.begin(|counts| &mut counts.other);
        result?;
        let id = *state.names.get(name).ok_or(io::ErrorKind::NotFound)?;
        if state.full && state.files[id].written.len() < bytes as usize {
            return Err(full());
        }
        state.files[id].grows = false;
        state.files[id].lengthen(bytes as usize);
        Ok(id)
    }

    fn write_at(&mut self, file: &mut usize, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let (mut state, result) = self.begin(|counts| &mut counts.writes);
        state.unaligned_writes += usize::from(bytes.as_ptr().align_offset(PAGE_BYTES) != 0);
        let State { files, full: is_full, copies_on_write, .. } = &mut *state;
        let is_full = *is_full;
        let copies_on_write = copies_on_write.as_mut().filter(|_| is_full);
        let file = &mut files[*file];
        let start = offset as usize;
        let end = start + bytes.len();
        let length = file.written.len();
        if is_full && end > length {
            return Err(full());
        }
        assert!(end <= length || (file.grows && start <= length), "a write beyond a file's end");
        if let Some(rng) = copies_on_write {
            for sector in sectors(start, end).filter(|_| rng.bool()) {
                let part =
                    (sector * SECTOR_BYTES).max(start)..((sector + 1) * SECTOR_BYTES).min(end);
                Rc::make_mut(&mut file.written)[part.clone()]
                    .copy_from_slice(&bytes[part.start - start..part.end - start]);
                file.dirty.insert(sector);
            }
            return Err(full());
        }
        file.lengthen(end);
        // A write that fails may still have written something.
        Rc::make_mut(&mut file.written)[start..end].copy_from_slice(bytes);
        file.dirty.extend(sectors(start, end));
        result
    }

    fn sync_data(&mut self, file: &mut usize) -> io::Result<()> {
        let (mut state, result) = self.begin(|counts| &mut counts.syncs);
        if let Err(error) = result {
            if error.kind() == io::ErrorKind::StorageFull {
                // The kernel now takes the data for written. Only a new write would reach the disk.
                state.files[*file].dirty.clear();
            }
            return Err(error);
        }
        drop(state);
        self.end_sync(&self.begin_sync_data(*file));
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let file = self.0.borrow().names.get(from).copied();
        let Some(id) = file else { return Err(io::ErrorKind::NotFound.into()) };
        self.change_name(NameChange::Rename(from.to_owned(), to.to_owned(), id))
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        if !self.0.borrow().names.contains_key(name) {
            return Err(io::ErrorKind::NotFound.into());
        }
        self.change_name(NameChange::Remove(name.to_owned()))
    }

    /// There is never anything to free. It fails like everything else.
    fn free_some(&mut self) -> io::Result<()> {
        let state = self.0.borrow();
        match state.left {
            Some(0) => Err(io::Error::other(DISK_FAILS)),
            _ if state.full => Err(full()),
            _ => Ok(()),
        }
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        self.begin(|counts| &mut counts.dir_syncs).1?;
        self.0.borrow_mut().find_room_for_name()?;
        self.end_sync(&self.begin_sync_dir());
        Ok(())
    }

    fn path(&self, name: &str) -> PathBuf {
        Path::new("mem").join(name)
    }
}
