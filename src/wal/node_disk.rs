//! The disk of a server: its data folder, or none. Both are one type, because a second one would add a
//! copy of the log's code to the binary.

use super::direct::OpenFile;
use super::{Disk, DiskRequest, FileDisk, InFlight};
use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::path::PathBuf;

pub enum NodeDisk {
    Folder(FileDisk),
    /// Keeps the names of files, and drops their bytes. Keeping those in memory would take several times
    /// the size of the data. So every read fails, and the node must never need one.
    Nowhere(BTreeSet<String>),
}

fn not_kept() -> io::Error {
    io::Error::new(ErrorKind::NotFound, "this node keeps nothing on disk")
}

impl NodeDisk {
    fn folder(&self) -> io::Result<&FileDisk> {
        if let NodeDisk::Folder(disk) = self { Ok(disk) } else { Err(not_kept()) }
    }

    fn if_folder(&mut self, call: impl FnOnce(&mut FileDisk) -> io::Result<()>) -> io::Result<()> {
        if let NodeDisk::Folder(disk) = self { call(disk) } else { Ok(()) }
    }
}

impl Disk for NodeDisk {
    /// `None` at [`NodeDisk::Nowhere`].
    type File = Option<OpenFile>;

    fn list(&self) -> io::Result<Vec<String>> {
        match self {
            NodeDisk::Folder(disk) => disk.list(),
            NodeDisk::Nowhere(names) => Ok(names.iter().cloned().collect()),
        }
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.folder()?.read(name)
    }

    fn read_at(&self, name: &str, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        self.folder()?.read_at(name, offset, bytes)
    }

    fn create(&mut self, name: &str, bytes: u64) -> io::Result<Self::File> {
        match self {
            NodeDisk::Folder(disk) => disk.create(name, bytes).map(Some),
            NodeDisk::Nowhere(names) => {
                names.insert(name.to_owned()).then_some(None).ok_or(ErrorKind::AlreadyExists.into())
            }
        }
    }

    fn open(&mut self, name: &str, bytes: u64) -> io::Result<Self::File> {
        match self {
            NodeDisk::Folder(disk) => disk.open(name, bytes).map(Some),
            NodeDisk::Nowhere(names) => names.contains(name).then_some(None).ok_or_else(not_kept),
        }
    }

    fn write_at(&mut self, file: &mut Self::File, offset: u64, bytes: &[u8]) -> io::Result<()> {
        file.as_mut()
            .map_or(Ok(()), |file| self.if_folder(|disk| disk.write_at(file, offset, bytes)))
    }

    fn sync_data(&mut self, file: &mut Self::File) -> io::Result<()> {
        file.as_mut().map_or(Ok(()), |file| self.if_folder(|disk| disk.sync_data(file)))
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        match self {
            NodeDisk::Folder(disk) => disk.rename(from, to),
            NodeDisk::Nowhere(names) => {
                names.take(from).ok_or_else(not_kept)?;
                names.insert(to.to_owned());
                Ok(())
            }
        }
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        match self {
            NodeDisk::Folder(disk) => disk.remove(name),
            NodeDisk::Nowhere(names) => names.take(name).map(drop).ok_or_else(not_kept),
        }
    }

    fn free_some(&mut self) -> io::Result<()> {
        self.if_folder(FileDisk::free_some)
    }

    fn leaving_bytes(&self) -> u64 {
        if let NodeDisk::Folder(disk) = self { disk.leaving_bytes() } else { 0 }
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        self.if_folder(FileDisk::sync_dir)
    }

    fn submit(&mut self, request: DiskRequest<'_, Self::File>) -> Box<dyn InFlight> {
        let request = match request {
            DiskRequest::Write { file, offset, bytes, is_durable } => {
                file.as_mut().map(|file| DiskRequest::Write { file, offset, bytes, is_durable })
            }
            DiskRequest::SyncData(file) => file.as_mut().map(DiskRequest::SyncData),
            DiskRequest::SyncAll(file) => file.as_mut().map(DiskRequest::SyncAll),
            DiskRequest::SyncDir => Some(DiskRequest::SyncDir),
        };
        match (self, request) {
            (NodeDisk::Folder(disk), Some(request)) => disk.submit(request),
            _ => Box::new(Some(Ok(()))),
        }
    }

    fn can_write_durably(&self, file: &Self::File) -> bool {
        file.as_ref().is_some_and(OpenFile::can_write_durably)
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        if let NodeDisk::Folder(disk) = self { disk.free_bytes() } else { Ok(None) }
    }

    fn path(&self, name: &str) -> PathBuf {
        if let NodeDisk::Folder(disk) = self { disk.path(name) } else { name.into() }
    }
}
