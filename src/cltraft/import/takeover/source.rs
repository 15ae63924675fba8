//! Which files a Redis has left, and which of them it would load.

use crate::kv::RdbRole;
use crate::takeover::RedisFiles;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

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
    if is_overwritten_through_link(files) {
        return Err(format!(
            "{} and {} are links to one file, so a copy has overwritten the one with the other. \
             Remove both, and copy them again",
            files.snapshot().display(),
            files.part("1.base.rdb").display()
        ));
    }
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

/// A save links `dump.rdb` and the base of the append-only files. `cp` writes through links, so after a
/// copy of all of a Redis's files, both names have the file that was copied last. The increment of the
/// copy must not be replayed on its `dump.rdb`, and its base may be much older than its `dump.rdb`.
fn is_overwritten_through_link(files: &RedisFiles) -> bool {
    /// Redis and Valkey begin each file with properties, and raftkv writes none.
    const PROPERTY: u8 = 250;
    const HEAD_BYTES: u64 = 4096;
    let identity = |path: PathBuf| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    let mut head = Vec::new();
    let is_linked_file_of_redis = identity(files.snapshot()) == identity(files.part("1.base.rdb"))
        && File::open(files.snapshot())
            .and_then(|it| it.take(HEAD_BYTES).read_to_end(&mut head))
            .is_ok()
        && head.get(9) == Some(&PROPERTY);
    is_linked_file_of_redis
        && (RdbRole::of(&head) == RdbRole::Base) != files.appendonly
        && files.part("1.incr.aof").metadata().is_ok_and(|increment| increment.len() > 0)
}
