//! A disk of a fixed size.

use crate::support::mem_disk::MemDisk;
use raftkv_wal::Disk;
use std::cell::Cell;
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

/// What becomes free at a time, of a disk that frees slowly.
const FREED_BYTES: u64 = 1 << 10;

/// A disk of a fixed size that knows how much room is left.
#[derive(Clone)]
pub struct SmallDisk {
    pub mem: MemDisk,
    pub bytes: Rc<Cell<u64>>,
    /// The room of removed files becomes free little by little, if this is so.
    pub frees_slowly: bool,
    /// Bytes of them that are not free yet.
    pub leaving: Rc<Cell<u64>>,
    /// How often a part of them became free.
    pub times_freed: Rc<Cell<usize>>,
}

impl SmallDisk {
    pub fn of(bytes: u64) -> Self {
        SmallDisk {
            mem: MemDisk::default(),
            bytes: Rc::new(Cell::new(bytes)),
            frees_slowly: false,
            leaving: Rc::default(),
            times_freed: Rc::default(),
        }
    }

    /// Another program takes room or frees some, until so much is left.
    pub fn leave_room(&self, bytes: u64) {
        self.bytes.set(self.bytes.get() - self.room() + bytes);
    }

    pub fn room(&self) -> u64 {
        let used: usize = self.mem.files().values().map(Vec::len).sum();
        self.bytes.get().saturating_sub(used as u64 + self.leaving.get())
    }

    fn take(&self, bytes: u64) -> io::Result<()> {
        if bytes > self.room() { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

impl Disk for SmallDisk {
    /// The file, and its length.
    type File = (usize, u64);

    fn list(&self) -> io::Result<Vec<String>> {
        self.mem.list()
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        self.mem.read(name)
    }

    fn read_at(&self, name: &str, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        self.mem.read_at(name, offset, bytes)
    }

    fn create(&mut self, name: &str, bytes: u64) -> io::Result<Self::File> {
        self.take(bytes)?;
        Ok((self.mem.create(name, bytes)?, bytes))
    }

    fn open(&mut self, name: &str, bytes: u64) -> io::Result<Self::File> {
        let length = self.mem.read(name)?.len() as u64;
        self.take(bytes.saturating_sub(length))?;
        Ok((self.mem.open(name, bytes)?, length.max(bytes)))
    }

    fn write_at(&mut self, file: &mut Self::File, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let end = offset + bytes.len() as u64;
        self.take(end.saturating_sub(file.1))?;
        file.1 = file.1.max(end);
        self.mem.write_at(&mut file.0, offset, bytes)
    }

    fn sync_data(&mut self, file: &mut Self::File) -> io::Result<()> {
        self.mem.sync_data(&mut file.0)
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.mem.rename(from, to)
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        if self.frees_slowly {
            self.leaving.set(self.leaving.get() + self.mem.read(name)?.len() as u64);
        }
        self.mem.remove(name)
    }

    fn free_some(&mut self) -> io::Result<()> {
        if self.leaving.get() > 0 {
            self.leaving.set(self.leaving.get().saturating_sub(FREED_BYTES));
            self.times_freed.set(self.times_freed.get() + 1);
        }
        Ok(())
    }

    fn leaving_bytes(&self) -> u64 {
        self.leaving.get()
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        self.mem.sync_dir()
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        Ok(Some(self.room()))
    }

    fn path(&self, name: &str) -> PathBuf {
        self.mem.path(name)
    }
}
