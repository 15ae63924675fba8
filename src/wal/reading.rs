//! Reads the snapshots and the log of a data folder without a lock, and changes nothing. Its node may
//! run.

use super::replay::{Replay, Stop};
use super::snapshots::file::{self, SnapshotHeader, SnapshotProblem};
use super::{BLOCK_BYTES, Disk, SnapshotFile, WalError};
use crate::raft::{Entry, Position};
use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

/// A folder, or one file that stands for every name.
#[derive(Debug, Clone)]
struct ReadOnlyDisk(PathBuf);

fn refused<T>() -> io::Result<T> {
    Err(io::ErrorKind::ReadOnlyFilesystem.into())
}

impl Disk for ReadOnlyDisk {
    type File = ();

    fn list(&self) -> io::Result<Vec<String>> {
        let name =
            |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into_owned());
        fs::read_dir(&self.0)?.map(name).collect()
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

    fn path(&self, name: &str) -> PathBuf {
        if self.0.is_file() { self.0.clone() } else { self.0.join(name) }
    }
}

#[derive(Debug)]
pub(crate) struct StoredSnapshot {
    disk: ReadOnlyDisk,
    header: SnapshotHeader,
}

impl StoredSnapshot {
    /// A file of any name. `None`: it does not begin like a snapshot.
    pub fn open(path: &Path) -> Result<Option<Self>, WalError> {
        let disk = ReadOnlyDisk(path.to_owned());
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

/// The oldest state of a folder from which its log leads to the present, and the entries after it.
#[derive(Debug)]
pub(crate) struct StoredHistory {
    /// `None`: the log has all entries, from the first one on.
    pub snapshot: Option<StoredSnapshot>,
    pub base: Position,
    pub entries: VecDeque<Entry>,
    /// Why the log ends early. A segment that is being written may look so, too.
    pub damage: Option<String>,
}

impl StoredHistory {
    pub fn read(folder: &Path) -> Result<Self, WalError> {
        let disk = ReadOnlyDisk(folder.to_owned());
        let foreign =
            |what: &str| WalError::Foreign { folder: folder.to_owned(), what: what.to_owned() };
        let names = disk.list().map_err(|e| WalError::io("list", folder.to_owned(), e))?;
        let run = Replay::read(&disk, &names, usize::MAX)?.runs.pop();
        let run = run.ok_or_else(|| foreign("holds no node's log"))?;
        let beginning = Position { index: 0, term: 0 };
        let bases = names.iter().filter_map(|name| file::position_in(name)).chain([beginning]);
        let base = bases.filter(|it| run.shape.term_at(it.index) == Some(it.term)).min();
        let base = base.ok_or_else(|| foreign("has no snapshot that its log continues"))?;
        let snapshot = (base != beginning).then(|| StoredSnapshot::at(disk, base)).transpose()?;
        let damage = run.hole.filter(|_| matches!(run.newest.stop, Stop::Damaged { .. }));
        let mut entries = run.entries.entries;
        entries.retain(|entry| entry.index > base.index);
        Ok(StoredHistory { snapshot, base, entries, damage })
    }
}
