//! Puts an RDB file where Redis would load it: under `dbfilename`, as the base of the append-only files,
//! or both. Those are two files, because `cp` would write through a link, and replace both.
//!
//! Each file is written under a temporary name, so a save that fails leaves the earlier files. The names
//! of the append-only files never change, and their increment has no writes, so a copy of their
//! directory is whole even during a save. A replaced file is never shortened, because a job may be
//! reading it. A file that the node has not left is a restore, and makes the save fail.
//!
//! No method waits for a sync. Each adds its syncs to [`Syncs`], and the caller lets those complete
//! before the next one. Abandoning a save between two methods leaves what a crash would.

use super::journal::MARK;
use super::known_files::KnownFile;
use super::stamp::attach_stamp;
use super::syncs::release;
use super::{FileHashes, KnownFiles, RedisFiles, Syncs};
use raftkv_host::aio::SyncKind;
use raftkv_host::private_files;
use rustix::fs::{Advice, fadvise, fstatvfs};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::DirBuilderExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use xxhash_rust::xxh3::Xxh3;

/// An empty file in the data directory: the node has run on beside a file that it has not left. Redis
/// would have overwritten that file, so a start cannot tell whether it is a restore.
pub const DISPUTED_FILE: &str = "disputed";
/// What the first save adds to the names of Redis's own files.
const ORIGINAL_EXTENSION: &str = "before-raftkv";
/// A file is synced whenever it has so many new bytes, so that the syncs of the log never queue behind
/// more.
const SAVE_UNSYNCED_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct FileKinds {
    pub rdb: bool,
    pub aof: bool,
}

/// Dropping it abandons the save.
pub struct FileSave {
    /// The files that get the RDB file's bytes. [`FileSave::seal`] adds the others, in the order of
    /// their renames.
    new: Vec<NewFile>,
    /// What the list of known files says about each of them, once they are sealed.
    listed: Vec<KnownFile>,
    has_manifest: bool,
    known: KnownFiles,
    /// The file system of the node's log.
    log_device: u64,
}

struct NewFile {
    file: Rc<File>,
    temporary: PathBuf,
    path: PathBuf,
    hash: Xxh3,
    unsynced_bytes: usize,
}

impl NewFile {
    fn create(path: PathBuf, files: &RedisFiles, data_dir: &Path) -> io::Result<Self> {
        let temporary = temporary_path(&path, files, data_dir);
        // A crash may have left this name.
        let _ = remove(&temporary);
        let file = Rc::new(File::create_new(&temporary)?);
        Ok(NewFile { file, temporary, path, hash: Xxh3::new(), unsynced_bytes: 0 })
    }

    fn write(&mut self, bytes: &[u8], syncs: &mut Syncs) -> io::Result<()> {
        self.hash.update(bytes);
        if self.unsynced_bytes == 0 {
            // This drops the synced pages. With dirty ones, the call could wait for the disk.
            let _ = fadvise(&*self.file, 0, None, Advice::DontNeed);
        }
        (&*self.file).write_all(bytes)?;
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes >= SAVE_UNSYNCED_BYTES_MAX {
            self.unsynced_bytes = 0;
            syncs.add(&self.file, SyncKind::Data);
        }
        Ok(())
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        // The name is gone if the save has succeeded.
        let _ = remove(&self.temporary);
    }
}

impl FileSave {
    pub fn begin(files: &RedisFiles, data_dir: &Path, kinds: FileKinds) -> io::Result<Self> {
        // A node that keeps nothing on disk has no directory for the list yet.
        fs::DirBuilder::new().recursive(true).mode(0o700).create(data_dir)?;
        let mut copies = Vec::new();
        for (is_wanted, path) in
            [(kinds.aof, files.part("1.base.rdb")), (kinds.rdb, files.snapshot())]
        {
            if is_wanted {
                copies.push(NewFile::create(path, files, data_dir)?);
            }
        }
        Ok(FileSave {
            new: copies,
            listed: Vec::new(),
            has_manifest: kinds.aof,
            known: KnownFiles::read(data_dir)?.unwrap_or_default(),
            log_device: data_dir.metadata()?.dev(),
        })
    }

    /// Fails if the save would replace a restore. Returns false until it has read enough to tell.
    pub fn check(
        &self,
        files: &RedisFiles,
        data_dir: &Path,
        hashes: &mut FileHashes,
    ) -> io::Result<bool> {
        let mut replaced: Vec<_> = self.new.iter().map(|copy| copy.path.clone()).collect();
        if self.has_manifest {
            replaced.extend(parts(files)?);
            replaced.push(files.append_only_file());
        }
        for path in replaced.iter().filter(|path| path.is_file()) {
            let Some(hash) = hashes.of(path)? else { return Ok(false) };
            if !self.known.has(path, hash) {
                return Err(dispute(path, data_dir));
            }
        }
        Ok(true)
    }

    /// Whether so many more bytes would leave `reserved_bytes` to the node's log and snapshots.
    pub fn has_space(&self, bytes: usize, reserved_bytes: u64) -> io::Result<bool> {
        let Some(NewFile { file, .. }) = self.new.first().filter(|_| bytes > 0) else {
            return Ok(true);
        };
        let needed = (bytes * self.new.len()) as u64;
        let disk = fstatvfs(file)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize) >= reserved_bytes + needed
            || file.metadata()?.dev() != self.log_device)
    }

    pub fn write(&mut self, bytes: &[u8], syncs: &mut Syncs) -> io::Result<()> {
        self.new.iter_mut().try_for_each(|copy| copy.write(bytes, syncs))
    }

    /// Completes the files, and writes the next list of known files, which has both them and those that
    /// they replace. `state` is the digest of their data. `is_outdated`: the journal has later writes.
    pub fn seal(
        &mut self,
        (state, is_outdated): (u64, bool),
        files: &RedisFiles,
        data_dir: &Path,
        hashes: &mut FileHashes,
        syncs: &mut Syncs,
    ) -> io::Result<()> {
        if self.has_manifest {
            let mut increment = NewFile::create(files.increment(), files, data_dir)?;
            increment.write(if is_outdated { MARK } else { b"" }, syncs)?;
            let mut manifest = NewFile::create(files.part("manifest"), files, data_dir)?;
            let text = manifest_text(&files.appendfilename, self.new[0].hash.digest());
            manifest.write(text.as_bytes(), syncs)?;
            self.new.insert(1, manifest);
            // The increment goes first, because one of Redis must never follow the new base.
            self.new.insert(0, increment);
        }
        for NewFile { file, path, hash, .. } in &self.new {
            syncs.add(file, SyncKind::All);
            hashes.add(file, hash.digest())?;
            self.listed.push(KnownFile::own(
                path,
                hash.digest(),
                Some(state),
                Some(attach_stamp(file)?),
            ));
        }
        self.known.write_next(&self.listed, data_dir, syncs)
    }

    /// Gives the files their names, once the list has them durably. Then writes the next list, which
    /// lacks the replaced files. The inner result is that of the renames, some of which may be done.
    pub fn rename(
        &mut self,
        files: &RedisFiles,
        data_dir: &Path,
        hashes: &mut FileHashes,
        syncs: &mut Syncs,
    ) -> io::Result<io::Result<()>> {
        if self.has_manifest {
            fs::create_dir_all(files.append_only_dir())?;
        }
        let renamed = self.rename_each(files);
        if self.has_manifest {
            syncs.add_directory(&files.append_only_dir())?;
        }
        syncs.add_directory(&files.dir)?;
        self.known.write_next(&[], data_dir, syncs)?;
        let others = [files.snapshot(), files.append_only_file()];
        hashes.keep_only(
            parts(files).unwrap_or_default().iter().chain(&others).map(PathBuf::as_path),
        );
        Ok(renamed)
    }

    fn rename_each(&mut self, files: &RedisFiles) -> io::Result<()> {
        let FileSave { new, listed, known, .. } = self;
        if self.has_manifest {
            clear_parts(files, known, &|part| new.iter().any(|it| it.path == part))?;
        }
        for (NewFile { temporary, path, .. }, listed) in new.iter().zip(listed) {
            let original = path.with_added_extension(ORIGINAL_EXTENSION);
            let is_part = path.starts_with(files.append_only_dir());
            if !is_part && !known.is_replaced(path) && path.is_file() && !original.exists() {
                keep_until_replaced(path, &original)?;
            }
            release(path, || fs::rename(temporary, path))?;
            known.replace(listed);
        }
        if self.has_manifest { clear_single_file(files) } else { Ok(()) }
    }
}

/// Moves the append-only files that were taken over aside ahead of the first save, because they lack a
/// write now. Their manifest stays, so every server refuses a copy until that save has succeeded.
pub(super) fn retire_originals(files: &RedisFiles, data_dir: &Path) -> io::Result<()> {
    let (known, mut found) = (KnownFiles::read(data_dir)?.unwrap_or_default(), parts(files)?);
    found.extend(Some(files.append_only_file()).filter(|path| path.is_file()));
    if found.is_empty() || !found.iter().all(|path| known.is_original(path)) {
        return Ok(());
    }
    fs::create_dir_all(files.append_only_dir())?;
    clear_parts(files, &known, &|part| part == files.manifest())?;
    // The single file has no manifest. Without one a server starts empty, but it refuses an empty one.
    File::options().append(true).create(true).open(files.manifest())?;
    clear_single_file(files)
}

/// Redis 7 also moves the single file of Redis 6 away, so a job that copies it fails.
fn clear_single_file(files: &RedisFiles) -> io::Result<()> {
    let single = files.append_only_file();
    let original = single.with_added_extension(ORIGINAL_EXTENSION);
    match (single.is_file(), original.exists()) {
        (false, _) => Ok(()),
        (true, true) => remove(&single),
        (true, false) => fs::rename(&single, original),
    }
}

pub(super) fn temporary_path(path: &Path, files: &RedisFiles, data_dir: &Path) -> PathBuf {
    // Servers that share the directory have data directories of different names.
    let [owner, name] = [data_dir, path].map(|it| it.file_name().unwrap_or_default().display());
    files.dir.join(format!("temp-{owner}-{name}.tmp"))
}

pub(super) fn dispute(path: &Path, data_dir: &Path) -> io::Error {
    let _ = private_files::create(&data_dir.join(DISPUTED_FILE));
    io::Error::other(format!(
        "this node has not written {}, so it may be a restore. Restart the node to learn how to load \
         it, or move it away",
        path.display()
    ))
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    release(path, || fs::remove_file(path))
}

/// Where the file system has links, a crash leaves the file under its first name too.
fn keep_until_replaced(path: &Path, kept: &Path) -> io::Result<()> {
    match fs::hard_link(path, kept) {
        // On a full disk, the rename that fills the gap might fail too.
        Err(error) if !raftkv_wal::is_full(&error) => fs::rename(path, kept),
        linked => linked,
    }
}

/// The append-only files in their directory. The manifest comes last.
fn parts(files: &RedisFiles) -> io::Result<Vec<PathBuf>> {
    let (dir, manifest) = (files.append_only_dir(), files.part("manifest"));
    let entries = match fs::read_dir(&dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let mut parts = Vec::new();
    for entry in entries {
        let name = entry?.file_name();
        let rest = name.to_str().and_then(|it| it.strip_prefix(&files.appendfilename));
        let numbered = rest.and_then(|it| it.strip_prefix('.')?.split_once('.'));
        if let Some((number, "base.rdb" | "base.aof" | "incr.aof")) = numbered
            && number.parse::<u64>().is_ok()
        {
            parts.push(dir.join(name));
        }
    }
    parts.extend(manifest.exists().then_some(manifest));
    Ok(parts)
}

/// Moves Redis's append-only files aside, or removes them if earlier ones are kept there already. A file
/// that `awaits_rename` is not removed.
fn clear_parts(
    files: &RedisFiles,
    known: &KnownFiles,
    awaits_rename: &dyn Fn(&Path) -> bool,
) -> io::Result<()> {
    let manifest = files.part("manifest");
    let originals = files.append_only_dir().with_added_extension(ORIGINAL_EXTENSION);
    let kept_as = |part: &Path| originals.join(part.file_name().unwrap_or_default());
    let is_placeholder = manifest.metadata().is_ok_and(|it| it.len() == 0);
    let keeps = !is_placeholder && !kept_as(&manifest).exists();
    let mut parts = parts(files)?;
    // The journal of a node that was taken over belongs to its files.
    if !known.is_replaced(&manifest) && manifest.exists() && files.journal().exists() {
        parts.insert(0, files.journal());
    }
    // The manifest stays until it is replaced. So after a crash, Redis fails instead of starting empty.
    for part in parts {
        if keeps && !known.is_replaced(&part) {
            fs::create_dir_all(&originals)?;
            if part == manifest {
                keep_until_replaced(&part, &kept_as(&part))?;
            } else {
                fs::rename(&part, kept_as(&part))?;
            }
        } else if !awaits_rename(&part) {
            remove(&part)?;
        }
    }
    Ok(())
}

pub const COMMENT_START: &str = "# raftkv:";

/// The line with which a manifest names its base. It tells that file from a `dump.rdb` that was copied
/// over it.
pub fn comment_on_base(hash: u64) -> String {
    format!("{COMMENT_START} the base has the hash {hash:016x}\n")
}

fn manifest_text(name: &str, base_hash: u64) -> String {
    let escaped = name.as_bytes().escape_ascii().to_string();
    let quote = if escaped.contains([' ', '\\']) { "\"" } else { "" };
    format!(
        "file {quote}{escaped}.1.base.rdb{quote} seq 1 type b\n\
         file {quote}{escaped}.1.incr.aof{quote} seq 1 type i\n{}",
        comment_on_base(base_hash)
    )
}
