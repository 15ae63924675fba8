//! Puts an RDB file where Redis would load it: under `dbfilename`, as the base of the append-only files,
//! or both. Both are links to one file, where the file system has links.
//!
//! Each file is written under a temporary name, so a save that fails leaves the earlier files. The names
//! of the append-only files never change, and their increment is empty, so a copy of their directory is
//! whole even during a save. A replaced file is never shortened, because a job may still be reading it.
//! A file that the node has not left is a restore, and makes the save fail.

use super::known_files::KnownFile;
use super::{FileHashes, KnownFiles, RedisFiles};
use rustix::fs::{Advice, fadvise, fstatvfs};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::Xxh3;

/// What the first save adds to the names of Redis's own files.
const ORIGINAL_EXTENSION: &str = "before-raftkv";
/// A file is synced whenever it has so many new bytes, so that no sync holds up clients for long.
const SAVE_UNSYNCED_BYTES_MAX: usize = 4 << 20;

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FileKinds {
    pub rdb: bool,
    pub aof: bool,
}

/// Dropping it abandons the save.
pub(crate) struct FileSave {
    /// The files that get the RDB file's bytes.
    copies: Vec<NewFile>,
    has_manifest: bool,
    known: KnownFiles,
    /// The file system of the node's log.
    log_device: u64,
}

struct NewFile {
    file: File,
    temporary: PathBuf,
    path: PathBuf,
    /// The file is a second name of another one, through which it gets its bytes.
    is_link: bool,
    hash: Xxh3,
    unsynced_bytes: usize,
}

impl NewFile {
    /// The new file is a link to `same`, if possible.
    fn create(
        path: PathBuf,
        same: Option<&NewFile>,
        files: &RedisFiles,
        data_dir: &Path,
    ) -> io::Result<Self> {
        // Servers that share the directory have data directories of different names.
        let [owner, name] =
            [data_dir, &path].map(|it| it.file_name().unwrap_or_default().display());
        let temporary = files.dir.join(format!("temp-{owner}-{name}.tmp"));
        // A crash may have left this name as a link to a finished file.
        let _ = fs::remove_file(&temporary);
        let is_link = same.is_some_and(|same| fs::hard_link(&same.temporary, &temporary).is_ok());
        let file = File::options().read(true).write(true).create_new(!is_link).open(&temporary)?;
        Ok(NewFile { file, temporary, path, is_link, hash: Xxh3::new(), unsynced_bytes: 0 })
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.hash.update(bytes);
        if self.is_link || bytes.is_empty() {
            return Ok(());
        }
        self.file.write_all(bytes)?;
        self.unsynced_bytes += bytes.len();
        if self.unsynced_bytes >= SAVE_UNSYNCED_BYTES_MAX {
            self.unsynced_bytes = 0;
            self.file.sync_data()?;
        }
        // The kernel starts writing, and drops the written pages, which would make the next rename slow.
        let _ = fadvise(&self.file, 0, None, Advice::DontNeed);
        Ok(())
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        // The name is gone if the save has succeeded.
        let _ = fs::remove_file(&self.temporary);
    }
}

impl FileSave {
    pub fn begin(files: &RedisFiles, data_dir: &Path, kinds: FileKinds) -> io::Result<Self> {
        let is_single = files.has_single_append_only_file();
        let base = if is_single { files.append_only_file() } else { files.part("1.base.rdb") };
        let mut copies = Vec::new();
        for (is_wanted, path) in [(kinds.aof, base), (kinds.rdb, files.snapshot())] {
            if is_wanted {
                copies.push(NewFile::create(path, copies.first(), files, data_dir)?);
            }
        }
        Ok(FileSave {
            copies,
            has_manifest: kinds.aof && !is_single,
            known: KnownFiles::read(data_dir)?.unwrap_or_default(),
            log_device: data_dir.metadata()?.dev(),
        })
    }

    /// Fails if the save would replace a restore. Returns false until it has read enough to tell.
    pub fn check(&self, files: &RedisFiles, hashes: &mut FileHashes) -> io::Result<bool> {
        let mut replaced: Vec<_> = self.copies.iter().map(|copy| copy.path.clone()).collect();
        if self.has_manifest {
            replaced.extend(parts(files)?);
        }
        for path in replaced.iter().filter(|path| path.is_file()) {
            let Some(hash) = hashes.of(path)? else { return Ok(false) };
            if !self.known.has(path, hash) {
                return Err(io::Error::other(format!(
                    "this node has not written {}, so it may be a restore. Restart the node to learn \
                     how to load it, or move it away",
                    path.display()
                )));
            }
        }
        Ok(true)
    }

    /// Whether so many more bytes would leave `reserved_bytes` to the node's log and snapshots.
    pub fn has_space(&self, bytes: usize, reserved_bytes: u64) -> io::Result<bool> {
        let Some(NewFile { file, .. }) = self.copies.first().filter(|_| bytes > 0) else {
            return Ok(true);
        };
        let needed = (bytes * self.copies.iter().filter(|copy| !copy.is_link).count()) as u64;
        let disk = fstatvfs(file)?;
        Ok(disk.f_bavail.saturating_mul(disk.f_frsize) >= reserved_bytes + needed
            || file.metadata()?.dev() != self.log_device)
    }

    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.copies.iter_mut().try_for_each(|copy| copy.write(bytes))
    }

    /// Comes before the last [`FileSave::check`], so that little time passes between that and the
    /// renames.
    pub fn sync(&self) -> io::Result<()> {
        self.copies.iter().try_for_each(|copy| copy.file.sync_all())
    }

    /// The files are durable when this returns. `state` is the digest of their data.
    pub fn finish(
        self,
        state: u64,
        files: &RedisFiles,
        data_dir: &Path,
        hashes: &mut FileHashes,
    ) -> io::Result<()> {
        let FileSave { copies: mut new, has_manifest, mut known, .. } = self;
        if has_manifest {
            fs::create_dir_all(files.append_only_dir())?;
            let increment = NewFile::create(files.part("1.incr.aof"), None, files, data_dir)?;
            let mut manifest = NewFile::create(files.part("manifest"), None, files, data_dir)?;
            manifest.write(manifest_text(&files.appendfilename).as_bytes())?;
            increment.file.sync_all()?;
            manifest.file.sync_all()?;
            // The increment goes first, because one of Redis must never follow the new base.
            new.insert(0, increment);
            new.push(manifest);
        }
        let mut listed = Vec::new();
        for NewFile { file, path, hash, .. } in &new {
            hashes.add(file, hash.digest())?;
            listed.push(KnownFile::own(path, hash.digest(), Some(state)));
        }
        known.write(&listed, data_dir)?;
        let mut rename_all = || -> io::Result<()> {
            if has_manifest {
                clear_parts(files, &known, &new)?;
            }
            for (NewFile { temporary, path, .. }, listed) in new.iter().zip(&listed) {
                let original = path.with_added_extension(ORIGINAL_EXTENSION);
                let is_part = path.starts_with(files.append_only_dir());
                if !is_part && !known.is_replaced(path) && path.is_file() && !original.exists() {
                    keep_until_replaced(path, &original)?;
                }
                fs::rename(temporary, path)?;
                known.replace(listed);
            }
            Ok(())
        };
        let renamed = rename_all();
        if has_manifest {
            File::open(files.append_only_dir())?.sync_all()?;
        }
        File::open(&files.dir)?.sync_all()?;
        known.write(&[], data_dir)?;
        let others = [files.snapshot(), files.append_only_file()];
        hashes.keep_only(
            parts(files).unwrap_or_default().iter().chain(&others).map(PathBuf::as_path),
        );
        renamed
    }
}

/// Where the file system has links, a crash leaves the file under its first name too.
fn keep_until_replaced(path: &Path, kept: &Path) -> io::Result<()> {
    fs::hard_link(path, kept).or_else(|_| fs::rename(path, kept))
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

/// Moves Redis's append-only files aside, or removes them if earlier ones are kept there already.
fn clear_parts(files: &RedisFiles, known: &KnownFiles, new: &[NewFile]) -> io::Result<()> {
    let manifest = files.part("manifest");
    let originals = files.append_only_dir().with_added_extension(ORIGINAL_EXTENSION);
    let kept_as = |part: &Path| originals.join(part.file_name().unwrap_or_default());
    let keeps = !kept_as(&manifest).exists();
    // The manifest stays until it is replaced. So after a crash, Redis fails instead of starting empty.
    for part in parts(files)? {
        if keeps && !known.is_replaced(&part) {
            fs::create_dir_all(&originals)?;
            if part == manifest {
                keep_until_replaced(&part, &kept_as(&part))?;
            } else {
                fs::rename(&part, kept_as(&part))?;
            }
        } else if new.iter().all(|it| it.path != part) {
            fs::remove_file(part)?;
        }
    }
    Ok(())
}

fn manifest_text(name: &str) -> String {
    let escaped = name.as_bytes().escape_ascii().to_string();
    let quote = if escaped.contains([' ', '\\']) { "\"" } else { "" };
    format!(
        "file {quote}{escaped}.1.base.rdb{quote} seq 1 type b\n\
         file {quote}{escaped}.1.incr.aof{quote} seq 1 type i\n"
    )
}
