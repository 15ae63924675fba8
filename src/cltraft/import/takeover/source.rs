//! Which files a Redis has left, and which of them it would load.

use super::receipt::hash_of;
use raftkv_kv::RdbRole;
use raftkv_takeover::{COMMENT_START, RedisFiles, comment_on_base};
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::MetadataExt;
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
    if is_overwritten_through_link(files) {
        let has_increment = files.part("1.incr.aof").metadata().is_ok_and(|it| it.len() > 0);
        let way_out = match (files.appendonly, has_increment) {
            (false, _) => {
                "To load the append-only files as they are, start once with --appendonly yes"
            }
            (true, false) => "To load the file as it is, start once with --appendonly no",
            (true, true) => "With --appendonly no, the writes of the increment would be missing",
        };
        return Err(format!(
            "{} and {} are links to one file, so a copy may have overwritten the one with the other. \
             Remove both, and copy them again. {way_out}",
            files.snapshot().display(),
            files.part("1.base.rdb").display(),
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
             start once with --appendonly {}. To do without them, move Redis's files away",
            other.display(),
            if files.appendonly { "no" } else { "yes" }
        )),
        (wanted, _) => Ok(wanted),
    }
}

/// Whether the manifest lists the files that a node writes. After a rewrite, those of Redis have higher
/// numbers.
pub(super) fn has_own_form(files: &RedisFiles) -> bool {
    fs::read_to_string(files.manifest()).is_ok_and(|text| text.contains(".1.incr.aof"))
}

/// Up to 0.9.0, a save has linked `dump.rdb` and the base of the append-only files. `cp` writes through
/// links, so after a restore both names have the file that was copied last, which may be of another time
/// than the other. So the shared file is loaded only as what it says that it is. A base of Redis says so
/// itself, and one of raftkv is named by its manifest, unless Redis has written that anew since. Any
/// other file is a `dump.rdb`.
fn is_overwritten_through_link(files: &RedisFiles) -> bool {
    const HEAD_BYTES: u64 = 4096;
    /// Redis and Valkey begin each file with properties, and raftkv writes none.
    const PROPERTY: u8 = 250;
    let (snapshot, base) = (files.snapshot(), files.part("1.base.rdb"));
    let identity = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    // A manifest of Redis usually names a base with a higher number, whose copy touches no link.
    let manifest = fs::read_to_string(files.part("manifest")).unwrap_or_default();
    if identity(&base).is_none_or(|it| Some(it) != identity(&snapshot))
        || !manifest.contains(".1.base.rdb")
    {
        return false;
    }
    // A file that cannot be read is reported when it is loaded.
    let mut head = Vec::new();
    let _ = File::open(&base).and_then(|it| it.take(HEAD_BYTES).read_to_end(&mut head));
    let is_base = RdbRole::of(&head) == RdbRole::Base
        || (head.get(9) != Some(&PROPERTY) && !manifest.contains(COMMENT_START))
        || hash_of(&base).is_ok_and(|hash| manifest.contains(&comment_on_base(hash)));
    is_base != files.appendonly
}
