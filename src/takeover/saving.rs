//! Puts an RDB file where Redis would load it: under `dbfilename`, as the base of the append-only files,
//! or both.
//!
//! Each file is written under a temporary name, so a save that fails leaves the earlier files. The names
//! of the append-only files never change, and their increment is empty, so a copy of their directory is
//! whole even during a save. A replaced file is never shortened, because a job may still be reading it.

use super::{KnownFiles, RedisFiles};
use rustix::fs::{Advice, fadvise, fstatvfs};
use std::fs::{self, File};
use std::io::{self, Write};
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
    /// The file system of the node's log.
    log_device: u64,
}

struct NewFile {
    file: File,
    temporary: PathBuf,
    path: PathBuf,
    hash: Xxh3,
    unsynced_bytes: usize,
}

impl NewFile {
    fn create(path: PathBuf, files: &RedisFiles, data_dir: &Path) -> io::Result<Self> {
        // Servers that share the directory have data directories of different names.
        let [owner, name] =
            [data_dir, &path].map(|it| it.file_name().unwrap_or_default().display());
        let temporary = files.dir.join(format!("temp-{owner}-{name}.tmp"));
        let file = File::create(&temporary)?;
        Ok(NewFile { file, temporary, path, hash: Xxh3::new(), unsynced_bytes: 0 })
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.hash.update(bytes);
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
        // A job from the time of Redis 6 copies the single file, which later versions load too.
        let is_single = files.append_only_file().is_file() && !files.part("manifest").exists();
        let base = if is_single { files.append_only_file() } else { files.part("1.base.rdb") };
        let mut copies = Vec::new();
        for (is_wanted, path) in [(kinds.aof, base), (kinds.rdb, files.snapshot())] {
            if is_wanted {
                copies.push(NewFile::create(path, files, data_dir)?);
            }
        }
        let log_device = data_dir.metadata()?.dev();
        Ok(FileSave { copies, has_manifest: kinds.aof && !is_single, log_device })
    }

    /// Fails rather than leave less than `reserved_bytes` to the node's log and snapshots.
    pub fn write(&mut self, bytes: &[u8], reserved_bytes: u64) -> io::Result<()> {
        for copy in self.copies.iter_mut().filter(|_| !bytes.is_empty()) {
            let disk = fstatvfs(&copy.file)?;
            if disk.f_bavail.saturating_mul(disk.f_frsize) < reserved_bytes + bytes.len() as u64
                && copy.file.metadata()?.dev() == self.log_device
            {
                return Err(io::Error::other("the node needs the rest of the disk for its log"));
            }
            copy.write(bytes)?;
        }
        Ok(())
    }

    /// The files are durable when this returns.
    pub fn finish(self, files: &RedisFiles, data_dir: &Path) -> io::Result<()> {
        let mut new = self.copies;
        if self.has_manifest {
            fs::create_dir_all(files.append_only_dir())?;
            // The increment goes first, because one of Redis must never follow the new base.
            new.insert(0, NewFile::create(files.part("1.incr.aof"), files, data_dir)?);
            let mut manifest = NewFile::create(files.part("manifest"), files, data_dir)?;
            manifest.write(manifest_text(&files.appendfilename).as_bytes())?;
            new.push(manifest);
        }
        let mut lines = Vec::new();
        for NewFile { file, temporary, path, hash, .. } in &new {
            file.sync_all()?;
            lines.push(KnownFiles::line_of(temporary, path, hash.digest(), data_dir));
        }
        let mut known = KnownFiles::read(data_dir)?.unwrap_or_default();
        known.write(&lines, data_dir)?;
        let mut rename_all = || -> io::Result<()> {
            if self.has_manifest {
                clear_parts(files, &known, &new)?;
            }
            for (NewFile { temporary, path, .. }, line) in new.iter().zip(&lines) {
                let original = path.with_added_extension(ORIGINAL_EXTENSION);
                let is_part = path.starts_with(files.append_only_dir());
                if !is_part && !known.is_replaced(path) && path.is_file() && !original.exists() {
                    keep_until_replaced(path, &original)?;
                }
                fs::rename(temporary, path)?;
                known.replace(line);
            }
            Ok(())
        };
        let renamed = rename_all();
        if self.has_manifest {
            File::open(files.append_only_dir())?.sync_all()?;
        }
        File::open(&files.dir)?.sync_all()?;
        known.write(&[], data_dir)?;
        renamed
    }
}

/// Where the file system has links, a crash leaves the file under its first name too.
fn keep_until_replaced(path: &Path, kept: &Path) -> io::Result<()> {
    fs::hard_link(path, kept).or_else(|_| fs::rename(path, kept))
}

/// Moves Redis's append-only files aside, or removes them if earlier ones are kept there already.
fn clear_parts(files: &RedisFiles, known: &KnownFiles, new: &[NewFile]) -> io::Result<()> {
    let (dir, manifest) = (files.append_only_dir(), files.part("manifest"));
    let originals = dir.with_added_extension(ORIGINAL_EXTENSION);
    let kept_as = |part: &Path| originals.join(part.file_name().unwrap_or_default());
    let keeps = !kept_as(&manifest).exists();
    let mut parts = Vec::new();
    for entry in fs::read_dir(&dir)? {
        let name = entry?.file_name();
        let rest = name.to_str().and_then(|it| it.strip_prefix(&files.appendfilename));
        let numbered = rest.and_then(|it| it.strip_prefix('.')?.split_once('.'));
        if let Some((number, "base.rdb" | "base.aof" | "incr.aof")) = numbered
            && number.parse::<u64>().is_ok()
        {
            parts.push(dir.join(name));
        }
    }
    // The manifest comes last, and stays until it is replaced. So after a crash, Redis fails instead of
    // starting empty.
    parts.extend(manifest.exists().then(|| manifest.clone()));
    for part in parts {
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
