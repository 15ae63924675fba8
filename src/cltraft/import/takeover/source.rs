//! Which files a Redis has left, and which of them it would load.

use crate::takeover::RedisFiles;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::{Path, PathBuf};

/// A link whose target is missing counts, so that the attempt to read it fails.
fn existing(path: PathBuf) -> Option<PathBuf> {
    path.symlink_metadata().is_ok().then_some(path)
}

/// Several servers may share the directory, each with its own `appendfilename`.
fn append_only_parts(files: &RedisFiles) -> Result<Vec<PathBuf>, String> {
    let dir = files.append_only_dir();
    let entries = match fs::read_dir(&dir).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Err(error) if error.kind() == ErrorKind::NotFound && !dir.is_symlink() => Vec::new(),
        listed => listed.map_err(|error| format!("cannot list {}: {error}", dir.display()))?,
    };
    let own = entries
        .iter()
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(&files.appendfilename));
    Ok(own.map(fs::DirEntry::path).collect())
}

pub(super) fn all_files(files: &RedisFiles) -> Result<Vec<PathBuf>, String> {
    let mut paths = append_only_parts(files)?;
    paths.extend(existing(files.snapshot()));
    paths.extend(existing(files.append_only_file()));
    paths.sort();
    Ok(paths)
}

/// The file or the manifest that Redis would load. Where Redis would start empty beside files of the
/// other kind, this fails: a node takes over only once, so it could not make up for a wrong setting.
pub(super) fn choose(files: &RedisFiles) -> Result<Option<PathBuf>, String> {
    let manifest = files.part("manifest");
    let has_parts = !append_only_parts(files)?.is_empty();
    let log = if has_parts { Some(manifest) } else { existing(files.append_only_file()) };
    let snapshot = existing(files.snapshot());
    let (wanted, other) = if files.appendonly { (log, snapshot) } else { (snapshot, log) };
    match (wanted, other) {
        (None, Some(other)) => Err(format!(
            "with these settings, Redis would ignore {} and start empty. To take over those data, \
             start once with --appendonly {}. To start empty, move Redis's files away",
            other.display(),
            if files.appendonly { "no" } else { "yes" }
        )),
        (wanted, _) => Ok(wanted),
    }
}

/// Whether raftkv has written this file, as for a backup with `redis-cli --rdb`. Redis and Valkey begin
/// each file with properties, and raftkv writes none. An export under the name of the append-only file
/// has no later commands: each Redis that can load it first moves it into `appenddirname`.
pub(super) fn is_export(files: &RedisFiles, path: &Path) -> bool {
    const PROPERTY: u8 = 250;
    let mut head = [0; 10];
    (path == files.snapshot() || path == files.append_only_file())
        && File::open(path).and_then(|mut file| file.read_exact(&mut head)).is_ok()
        && (head.starts_with(b"REDIS001") || head.starts_with(b"VALKEY"))
        && head[9] != PROPERTY
}
