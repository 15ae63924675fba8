//! What the log needs from a disk, and the real disk.
//!
//! The trait is small, and says when a thing becomes durable, so that a simulated disk can forget, tear,
//! reorder or refuse everything that the real one is allowed to:
//!
//! - written bytes are durable once [`Disk::sync_data`] of that file returned; until then any of their
//!   sectors may survive a crash, in any combination;
//! - names (made, renamed, removed) are durable once [`Disk::sync_dir`] returned; until then each may or
//!   may not survive a crash, but a rename is never seen half done;
//! - after a write or a sync has failed, any part of its data may or may not be durable;
//! - a full disk may refuse any call that changes it, also a rename, a removal or a sync;
//! - a submitted request takes effect at any time before its completion, and a submitted sync covers
//!   only what was complete before;
//! - a durable write makes its own bytes durable, and no others.

use super::direct::OpenFile;
use super::identity::FILE as IDENTITY_NAME;
use super::{Aligned, WalError};
use raftkv_host::aio::{self, SyncKind};
use raftkv_host::private_files;
use rustix::fs::{FallocateFlags, fallocate, fstatvfs};
use rustix::io::{Errno, retry_on_intr};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;

const LOCK_NAME: &str = "LOCK";
/// How the names of the files begin that have values, or will have.
const DATA_PREFIXES: [&str; 5] = ["wal-", "snapshot", "undo-", "spare-", "reserve-"];

/// Bytes of a removed file that are freed at once. The kernel frees the cached pages of a file one by
/// one, which takes more than half a millisecond per MiB.
const FREED_BYTES: u64 = 2 << 20;
/// The most removed files that are held open until their room is freed.
const LEAVING_FILES_MAX: usize = 8;

/// Zeros written at once where there is no fallocate.
const ZEROS_BYTES: u64 = 64 << 10;

/// A call that can be in flight while the loop goes on.
pub enum DiskRequest<'a, F> {
    Write {
        file: &'a mut F,
        offset: u64,
        bytes: &'a Rc<Aligned>,
        /// The bytes are durable at the completion. See [`Disk::can_write_durably`].
        is_durable: bool,
    },
    SyncData(&'a mut F),
    /// Also syncs the file's times, for which a file system commits its journal.
    SyncAll(&'a mut F),
    SyncDir,
}

impl<F> DiskRequest<'_, F> {
    /// Makes the blocking call.
    pub fn carry_out<D: Disk<File = F> + ?Sized>(self, disk: &mut D) -> io::Result<()> {
        match self {
            DiskRequest::Write { file, offset, bytes, is_durable } => {
                disk.write_at(file, offset, bytes.bytes())?;
                if is_durable { disk.sync_data(file) } else { Ok(()) }
            }
            DiskRequest::SyncData(file) | DiskRequest::SyncAll(file) => disk.sync_data(file),
            DiskRequest::SyncDir => disk.sync_dir(),
        }
    }
}

/// A submitted request. Its result is taken once.
pub trait InFlight {
    /// `None`: the request is not complete. Its completion wakes the loop.
    fn poll(&mut self) -> Option<io::Result<()>>;

    fn wait(&mut self) -> io::Result<()>;
}

/// The result of a blocking call.
impl InFlight for Option<io::Result<()>> {
    fn poll(&mut self) -> Option<io::Result<()>> {
        self.take()
    }

    fn wait(&mut self) -> io::Result<()> {
        self.take().expect("the result of a request is taken once")
    }
}

impl InFlight for aio::Request {
    fn poll(&mut self) -> Option<io::Result<()>> {
        aio::Request::poll(self).map(|result| result.map(|_| ()))
    }

    fn wait(&mut self) -> io::Result<()> {
        aio::Request::wait(self).map(|_| ())
    }
}

/// One folder of files.
pub trait Disk {
    /// A file open for writing.
    type File;

    /// Names of all files in the folder, in any order.
    fn list(&self) -> io::Result<Vec<String>>;

    /// The whole content of a file.
    fn read(&self, name: &str) -> io::Result<Vec<u8>>;

    /// `bytes` bytes of a file from `offset` on; fewer if the file ends before that.
    fn read_at(&self, name: &str, offset: u64, bytes: usize) -> io::Result<Vec<u8>>;

    /// Creates a file of `bytes` zero bytes and reserves room for them. Fails if the name is taken. A
    /// file created with 0 bytes grows when something is written at its end.
    fn create(&mut self, name: &str, bytes: u64) -> io::Result<Self::File>;

    /// Opens an existing file, and lengthens it with zeros to at least `bytes`.
    fn open(&mut self, name: &str, bytes: u64) -> io::Result<Self::File>;

    /// Writes all of `bytes`, `offset` bytes from the start of the file. Even after a crash or an error,
    /// each sector of 512 bytes holds either its old or its new content, never a mixture.
    fn write_at(&mut self, file: &mut Self::File, offset: u64, bytes: &[u8]) -> io::Result<()>;

    fn sync_data(&mut self, file: &mut Self::File) -> io::Result<()>;

    /// Replaces `to` if it exists.
    fn rename(&mut self, from: &str, to: &str) -> io::Result<()>;

    /// Removes the name at once. The room of a large file may come back only with [`Disk::free_some`].
    fn remove(&mut self, name: &str) -> io::Result<()>;

    /// Frees a part of the room of removed files, because freeing a large file at once would take too
    /// long. A disk that frees files quickly need not implement this.
    fn free_some(&mut self) -> io::Result<()> {
        Ok(())
    }

    /// Room of removed files that is not freed yet, in bytes.
    fn leaving_bytes(&self) -> u64 {
        0
    }

    fn sync_dir(&mut self) -> io::Result<()>;

    /// A disk without a queue makes the blocking call, and the request is complete at once.
    fn submit(&mut self, request: DiskRequest<'_, Self::File>) -> Box<dyn InFlight> {
        Box::new(Some(request.carry_out(self)))
    }

    /// Whether a durable write to this file is one request that does not block. It has to lie within the
    /// durable length of the file.
    fn can_write_durably(&self, _file: &Self::File) -> bool {
        false
    }

    /// Free room in bytes; `None` if it is unknown.
    fn free_bytes(&self) -> io::Result<Option<u64>> {
        Ok(None)
    }

    /// The path of a file, for messages. An empty name means the folder.
    fn path(&self, name: &str) -> PathBuf;
}

/// A folder of the file system, locked against other processes for as long as this lives.
pub struct FileDisk {
    folder: PathBuf,
    handle: Rc<File>,
    /// Removed files that are still open, and how many bytes each still has. The end of the process
    /// frees them too.
    leaving: Vec<(File, u64)>,
    memory: Aligned,
    _lock: File,
}

impl FileDisk {
    /// Opens the data folder of a node that has run before.
    ///
    /// # Errors
    ///
    /// [`WalError::Foreign`] if it is no such folder; then nothing is created. Else as
    /// [`FileDisk::open`].
    pub fn open_existing(dir: &Path) -> Result<FileDisk, WalError> {
        if !dir.join(IDENTITY_NAME).is_file() {
            let what = "holds no node's data".to_owned();
            return Err(WalError::Foreign { folder: dir.to_path_buf(), what });
        }
        FileDisk::open(dir)
    }

    /// Opens the data folder. Creates it and its parents if they do not exist.
    ///
    /// # Errors
    ///
    /// [`WalError::InUse`] if another process holds the folder, [`WalError::Io`] otherwise.
    pub fn open(dir: &Path) -> Result<FileDisk, WalError> {
        let fail = |operation, path: &Path| {
            let path = path.to_path_buf();
            move |e| WalError::io(operation, path, e)
        };
        create_folder(dir)?;
        let handle = Rc::new(File::open(dir).map_err(fail("open", dir))?);
        let lock_path = dir.join(LOCK_NAME);
        let lock = private_files::options()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&lock_path)
            .map_err(fail("open", &lock_path))?;
        match lock.try_lock() {
            Ok(()) => {
                restrict_data_files(dir);
                let (folder, leaving) = (dir.to_path_buf(), Vec::new());
                Ok(FileDisk { folder, handle, leaving, memory: Aligned::default(), _lock: lock })
            }
            Err(TryLockError::WouldBlock) => Err(WalError::InUse { folder: dir.to_path_buf() }),
            Err(TryLockError::Error(e)) => Err(fail("lock", &lock_path)(e)),
        }
    }
}

/// Releases before 0.9.0 left the modes to the umask, and a node reuses their files. The folder itself
/// keeps its mode, because it may have other uses.
fn restrict_data_files(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = entry.file_name();
        let is_ours =
            DATA_PREFIXES.iter().any(|it| name.as_encoded_bytes().starts_with(it.as_bytes()));
        if is_ours && entry.file_type().is_ok_and(|kind| kind.is_file()) {
            private_files::restrict(&entry.path());
        }
    }
}

/// Creates the data folder and its parents, and makes their names durable. The lock file is created
/// afterwards, so a folder that has one is already safe.
fn create_folder(dir: &Path) -> Result<(), WalError> {
    if dir.join(LOCK_NAME).exists() {
        return Ok(());
    }
    let parent = match dir.parent() {
        Some(parent) if parent != Path::new("") => parent,
        _ => Path::new("."),
    };
    let existed = dir.is_dir();
    if !existed {
        if !parent.is_dir() {
            create_folder(parent)?;
        }
        match private_files::create_dir(dir) {
            // Nodes that start together share a parent, such as `data`.
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists && dir.is_dir() => {}
            created => created.map_err(|e| WalError::io("create", dir.to_path_buf(), e))?,
        }
    }
    match File::open(parent).and_then(|folder| folder.sync_all()) {
        // This process may not read the parent. Then somebody else made the folder, and is responsible
        // for its name being durable.
        Err(e) if existed && e.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        synced => synced.map_err(|e| WalError::io("sync", parent.to_path_buf(), e)),
    }
}

impl Disk for FileDisk {
    type File = OpenFile;

    fn list(&self) -> io::Result<Vec<String>> {
        fs::read_dir(&self.folder)?
            .map(|item| Ok(item?.file_name().to_string_lossy().into_owned()))
            .collect()
    }

    fn read(&self, name: &str) -> io::Result<Vec<u8>> {
        fs::read(self.path(name))
    }

    fn read_at(&self, name: &str, offset: u64, bytes: usize) -> io::Result<Vec<u8>> {
        let file = File::open(self.path(name))?;
        let mut out = vec![0; bytes];
        let mut filled = 0;
        while filled < bytes {
            match file.read_at(&mut out[filled..], offset + filled as u64) {
                Ok(0) => break,
                Ok(count) => filled += count,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        out.truncate(filled);
        Ok(out)
    }

    fn create(&mut self, name: &str, bytes: u64) -> io::Result<OpenFile> {
        let file = private_files::options().write(true).create_new(true).open(self.path(name))?;
        allocate(&file, 0, bytes)?;
        Ok(OpenFile::new(file, bytes))
    }

    fn open(&mut self, name: &str, bytes: u64) -> io::Result<OpenFile> {
        let file = OpenOptions::new().write(true).open(self.path(name))?;
        let length = file.metadata()?.len();
        allocate(&file, length, bytes)?;
        Ok(OpenFile::new(file, bytes))
    }

    fn write_at(&mut self, file: &mut OpenFile, offset: u64, bytes: &[u8]) -> io::Result<()> {
        file.write_at(&mut self.memory, offset, bytes)
    }

    fn sync_data(&mut self, file: &mut OpenFile) -> io::Result<()> {
        file.file.sync_data()
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.path(from), self.path(to))
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        let path = self.path(name);
        let bytes = fs::metadata(&path)?.len();
        let is_held = bytes > FREED_BYTES && self.leaving.len() < LEAVING_FILES_MAX;
        // A file that cannot be opened is freed at once.
        let file = is_held.then(|| OpenOptions::new().write(true).open(&path).ok()).flatten();
        fs::remove_file(path)?;
        self.leaving.extend(file.map(|file| (file, bytes)));
        Ok(())
    }

    fn free_some(&mut self) -> io::Result<()> {
        let Some((file, bytes)) = self.leaving.last_mut() else { return Ok(()) };
        *bytes = bytes.saturating_sub(FREED_BYTES);
        let shortened = file.set_len(*bytes);
        // Closing frees a file also on a disk that is too full to shorten it.
        self.leaving.pop_if(|(_, bytes)| *bytes == 0 || shortened.is_err());
        shortened
    }

    fn leaving_bytes(&self) -> u64 {
        self.leaving.iter().map(|(_, bytes)| bytes).sum()
    }

    fn sync_dir(&mut self) -> io::Result<()> {
        self.handle.sync_all()
    }

    fn submit(&mut self, request: DiskRequest<'_, OpenFile>) -> Box<dyn InFlight> {
        match request {
            DiskRequest::Write { file, offset, bytes, is_durable } => {
                Box::new(file.submit_write(offset, bytes, is_durable))
            }
            DiskRequest::SyncData(file) => Box::new(aio::sync(&file.file, SyncKind::Data)),
            DiskRequest::SyncAll(file) => Box::new(aio::sync(&file.file, SyncKind::All)),
            DiskRequest::SyncDir => Box::new(aio::sync(&self.handle, SyncKind::All)),
        }
    }

    fn can_write_durably(&self, file: &OpenFile) -> bool {
        file.can_write_durably()
    }

    fn free_bytes(&self) -> io::Result<Option<u64>> {
        let room = fstatvfs(&self.handle)?;
        Ok(Some(room.f_bavail.saturating_mul(room.f_frsize)))
    }

    fn path(&self, name: &str) -> PathBuf {
        if name.is_empty() { self.folder.clone() } else { self.folder.join(name) }
    }
}

/// Lengthens a file from `length` to `bytes` and reserves the room. So a later write does not change the
/// file's size, which would make a sync slower, and cannot find the disk full.
fn allocate(file: &File, length: u64, bytes: u64) -> io::Result<()> {
    if length >= bytes {
        return Ok(());
    }
    let room = bytes - length;
    match retry_on_intr(|| fallocate(file, FallocateFlags::empty(), length, room)) {
        Err(Errno::OPNOTSUPP) => write_zeros(file, length, bytes),
        result => Ok(result?),
    }
}

/// For file systems without fallocate.
fn write_zeros(file: &File, mut from: u64, to: u64) -> io::Result<()> {
    let zeros = vec![0; ZEROS_BYTES as usize];
    while from < to {
        let part = (to - from).min(ZEROS_BYTES);
        file.write_all_at(&zeros[..part as usize], from)?;
        from += part;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn temporary(test: &str) -> PathBuf {
        std::env::temp_dir().join(format!("raftkv-disk-{test}-{}", std::process::id()))
    }

    #[test]
    fn without_fallocate_zeros_lengthen_a_file_and_its_beginning_stays() {
        let path = temporary("zeros");
        for (from, length) in [(0, 100), (3, 3), (3, ZEROS_BYTES + 3), (3, 3 * ZEROS_BYTES)] {
            let mut expected = vec![7; from as usize];
            fs::write(&path, &expected).unwrap();
            write_zeros(&OpenOptions::new().write(true).open(&path).unwrap(), from, length)
                .unwrap();
            expected.resize(length as usize, 0);
            assert!(fs::read(&path).unwrap() == expected, "{length} bytes");
        }
        fs::remove_file(&path).unwrap();
    }

    #[test]
    fn a_folder_that_the_kernel_cannot_sync_is_an_error() {
        let path = temporary("sync");
        let mut disk = FileDisk::open(&path).unwrap();
        disk.sync_dir().unwrap();
        disk.handle = Rc::new(File::open("/dev/null").unwrap());
        assert!(disk.sync_dir().is_err());
        fs::remove_dir_all(&path).unwrap();
    }
}
