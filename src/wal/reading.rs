//! Reads the snapshots and the log of a data folder without a lock, and changes nothing. Its node may
//! run.

use super::entries::{LogFiles, Places};
use super::replay::{Replay, Stop};
use super::snapshots::file::{self, SnapshotHeader, SnapshotProblem};
use super::undo::UndoFile;
use super::{BLOCK_BYTES, Disk, SnapshotFile, WalError};
use super::{committed_users, marker, segment, snapshots, tail};
use raftkv_raft::{Entry, Index, Position};
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// Bytes of entries that are read at once.
const READ_BYTES: usize = 4 << 20;
const LISTINGS_MAX: usize = 5;

#[derive(Debug, Clone)]
struct ReadOnlyDisk {
    /// A directory, or one file that stands for every name.
    root: PathBuf,
}

impl ReadOnlyDisk {
    /// The present names of the files that are kept for an undo, by their former names.
    fn undo_names(&self) -> BTreeMap<String, String> {
        let names = self.list().unwrap_or_default().into_iter();
        let mut files: Vec<_> = names.filter_map(|name| UndoFile::parse(&name)).collect();
        files.sort_unstable();
        files.into_iter().map(|file| (file.former_name.clone(), file.name())).collect()
    }
}

fn refused<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Disk for ReadOnlyDisk {
    type File = ();

    fn list(&self) -> io::Result<Vec<String>> {
        let name =
            |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
        fs::read_dir(&self.root)?.map(name).collect()
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        fs::read(self.path(name))
    }

    fn read_at(&self, name: &str, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let (mut file, mut read) = (File::open(self.path(name))?, Vec::new());
        file.seek(SeekFrom::Start(offset))?;
        file.take(bytes as u64).read_to_end(&mut read).map(|_| read)
    }

    fn create(&mut self, _: &str, _: u64) -> io::Result<()> {
        refused()
    }

    fn open(&mut self, _: &str, _: u64) -> io::Result<()> {
        refused()
    }

    fn write_at(&mut self, (): &mut (), _: u64, _: &[u8]) -> io::Result<()> {
        refused()
    }

    fn sync_data(&mut self, (): &mut ()) -> io::Result<()> {
        refused()
    }

    fn rename(&mut self, _: &str, _: &str) -> io::Result<()> {
        refused()
    }

    fn remove(&mut self, _: &str) -> io::Result<()> {
        refused()
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        refused()
    }

    /// A running node may rename a file at any time, so each use looks for it anew.
    fn path(&self, name: &str) -> PathBuf {
        let path = self.root.join(name);
        if self.root.is_file() {
            self.root.clone()
        } else if path.exists() {
            path
        } else {
            self.undo_names().get(name).map_or(path, |kept| self.root.join(kept))
        }
    }
}

#[derive(Debug)]
pub struct StoredSnapshot {
    disk: ReadOnlyDisk,
    header: SnapshotHeader,
}

impl StoredSnapshot {
    /// A file of any name. `None`: it does not begin like a snapshot.
    pub fn open(path: &Path) -> Result<Option<Self>, WalError> {
        let disk = ReadOnlyDisk { root: path.to_owned() };
        let front = disk
            .read_at("", 0, BLOCK_BYTES)
            .map_err(|e| WalError::io("read", path.to_owned(), e))?;
        file::position_in_header(&front)
            .map(|position| StoredSnapshot::at(disk, position))
            .transpose()
    }

    fn at(disk: ReadOnlyDisk, position: Position) -> Result<Self, WalError> {
        let header =
            SnapshotHeader::read(&disk, position).map_err(|it| error_of(it, &disk, position))?;
        Ok(StoredSnapshot { disk, header })
    }

    pub fn file(&self) -> SnapshotFile {
        self.header.file
    }

    /// The payload, block by block.
    pub fn pieces(&self) -> impl Iterator<Item = Result<Vec<u8>, WalError>> {
        let SnapshotFile { position, payload_bytes } = self.header.file;
        (0..payload_bytes).step_by(BLOCK_BYTES).map(move |offset| {
            let piece = self.header.read_payload(&self.disk, offset, BLOCK_BYTES);
            piece.map_err(|it| error_of(it, &self.disk, position))
        })
    }
}

fn error_of(problem: SnapshotProblem, disk: &ReadOnlyDisk, position: Position) -> WalError {
    match problem {
        SnapshotProblem::Error(error) => error,
        SnapshotProblem::Bad { offset, what } => {
            WalError::corrupt(disk.path(&file::file_name(position)), offset as usize, what)
        }
    }
}

/// The states of a directory from which its log leads to the present, and that log.
#[derive(Debug)]
pub struct StoredHistory {
    disk: ReadOnlyDisk,
    places: Places,
    /// The last entries, which only the tail has.
    unsynced: Vec<Entry>,
    /// Oldest first, and never empty. Index 0 is the empty state before the first entry.
    pub states: Vec<Position>,
    pub last_index: Index,
    /// Why the log ends early. A segment that is being written may look so, too.
    pub damage: Option<String>,
}

impl StoredHistory {
    pub fn is_in(folder: &Path) -> bool {
        let names = ReadOnlyDisk { root: folder.to_owned() }.list().unwrap_or_default();
        names.iter().any(|name| segment::is_wal_name(name))
    }

    /// A running node may remove a file between the listing and its reading.
    pub fn read(folder: &Path) -> Result<Self, WalError> {
        let attempts = (1..LISTINGS_MAX).map(|_| StoredHistory::read_listed(folder));
        attempts.flatten().next().map_or_else(|| StoredHistory::read_listed(folder), Ok)
    }

    fn read_listed(folder: &Path) -> Result<Self, WalError> {
        let disk = ReadOnlyDisk { root: folder.to_owned() };
        let foreign =
            |what: &str| WalError::Foreign { folder: folder.to_owned(), what: what.to_owned() };
        let mut names = disk.list().map_err(|e| WalError::io("list", folder.to_owned(), e))?;
        // A recovery numbers the segments from 1 again, so later numbers are those of a former log.
        let first = names.iter().filter_map(|name| segment::number_in(name)).min();
        let is_earlier = |name: &String| segment::number_in(name).is_none_or(|it| Some(it) < first);
        names.extend(disk.undo_names().into_keys().filter(is_earlier));
        let run = Replay::read(&disk, &names, 0)?.runs.pop();
        let run = run.ok_or_else(|| foreign("holds no node's log"))?;
        let beginning = Position { index: 0, term: 0 };
        let states = names.iter().filter_map(|name| file::position_in(name)).chain([beginning]);
        let mut states: Vec<_> =
            states.filter(|it| run.shape.term_at(it.index) == Some(it.term)).collect();
        states.sort_unstable();
        states.dedup();
        if states.is_empty() {
            return Err(foreign("has no snapshot that its log continues"));
        }
        let damage = run.hole.filter(|_| matches!(run.newest.stop, Stop::Damaged { .. }));
        let unsynced =
            if damage.is_none() { tail::read_unsynced(&disk, &run.standing)? } else { Vec::new() };
        let last_index = run.shape.last().index + unsynced.len() as Index;
        Ok(StoredHistory { disk, places: run.places, unsynced, states, last_index, damage })
    }

    /// A node removes a snapshot before the log after it. Returns whether any state has gone.
    pub fn forget_removed_states(&mut self) -> bool {
        let exists = |state: &Position| {
            let name = match state.index {
                0 => segment::file_name(segment::FIRST_SEGMENT),
                _ => file::file_name(*state),
            };
            self.disk.path(&name).exists()
        };
        let gone = self.states.iter().position(exists).unwrap_or(0);
        self.states.drain(..gone);
        gone > 0
    }

    pub fn snapshot(&self, position: Position) -> Result<StoredSnapshot, WalError> {
        StoredSnapshot::at(self.disk.clone(), position)
    }

    /// Some entries from `first` on. None if the log ends before it.
    pub fn entries(&self, first: Index) -> Result<Vec<Entry>, WalError> {
        let synced = self.last_index - self.unsynced.len() as Index;
        if first > synced {
            return Ok(self
                .unsynced
                .iter()
                .filter(|entry| entry.index >= first)
                .cloned()
                .collect());
        }
        LogFiles { disk: &self.disk, places: &self.places, name_of: &segment::file_name }
            .read(first..=synced, READ_BYTES)
    }
}

/// The newest state of a directory whose files may be of different times, or incomplete.
#[derive(Debug)]
pub struct Salvage {
    /// The newest whole snapshot, and the entries that continue it.
    pub history: StoredHistory,
    /// That is the end of the log, and nothing is marked as lost.
    pub is_whole: bool,
    /// Some segments do not lead to the newest one.
    pub has_gap: bool,
    /// A later entry has changed the users.
    pub lacks_users: bool,
}

impl Salvage {
    /// The node must not run.
    pub fn read(folder: &Path) -> Result<Self, WalError> {
        let disk = ReadOnlyDisk { root: folder.to_owned() };
        let names = disk.list().map_err(|e| WalError::io("list", folder.to_owned(), e))?;
        let snapshot = snapshots::find(&disk, &names)?.finished.pop();
        let base = snapshot.map_or(Position { index: 0, term: 0 }, |it| it.file.position);
        let mut runs = Replay::read(&disk, &names, 0)?.runs;
        let has_gap = runs.len() > 1;
        let connected = runs.iter().rposition(|it| it.shape.term_at(base.index) == Some(base.term));
        let is_whole = connected.is_some_and(|at| at + 1 == runs.len() && runs[at].hole.is_none())
            && !names.iter().any(|name| name == marker::FILE);
        let (mut places, mut unsynced, mut last_index) =
            (Places::default(), Vec::new(), base.index);
        if let Some(run) = connected.map(|at| runs.swap_remove(at)) {
            if is_whole {
                unsynced = tail::read_unsynced(&disk, &run.standing)?;
            }
            last_index = run.shape.last().index + unsynced.len() as Index;
            places = run.places;
        }
        let lacks_users = committed_users::entry_in(&disk).is_some_and(|it| it.index > last_index);
        let states = vec![base];
        let history = StoredHistory { disk, places, unsynced, states, last_index, damage: None };
        Ok(Salvage { history, is_whole, has_gap, lacks_users })
    }
}
