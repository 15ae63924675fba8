//! The increment of the append-only files says which file has the data. While it is empty, the base has
//! them all. Otherwise it has one command that no Redis knows, so that none loads the base alone, and
//! the data are in the journal.
//!
//! Expiry sets no mark, because the base has the time at which each key expires.

use crate::{KnownFiles, RedisFiles};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64;

pub(crate) const MARK: &[u8] = b"*1\r\n$39\r\nonly-raftkv-can-load-the-latest-changes\r\n";

pub fn is_marked(files: &RedisFiles) -> bool {
    let path = files.increment();
    path.metadata().is_ok_and(|it| it.len() == MARK.len() as u64)
        && fs::read(path).is_ok_and(|bytes| bytes == MARK)
}

/// Whether an increment with this hash has the mark, or what a power cut leaves of it. The mark gets no
/// sync, because the log has the writes.
pub(crate) fn is_part_of_mark(hash: u64) -> bool {
    let zeros = [0; MARK.len()];
    (0..=MARK.len()).any(|end| hash == xxh3_64(&MARK[..end]) || hash == xxh3_64(&zeros[..end]))
}

/// Whether a save of this node has written the manifest. The node adds nothing to other files.
pub(super) fn has_own_manifest(files: &RedisFiles, data_dir: &Path) -> io::Result<bool> {
    let (known, path) = (KnownFiles::read(data_dir)?.unwrap_or_default(), files.manifest());
    Ok(known.is_replaced(&path) && fs::read(&path).is_ok_and(|it| known.has(&path, xxh3_64(&it))))
}

pub(super) fn mark(files: &RedisFiles) -> io::Result<()> {
    let path = files.increment();
    let file = File::options().write(true).open(&path)?;
    if file.metadata()?.len() > MARK.len() as u64 || !is_part_of_mark(xxh3_64(&fs::read(path)?)) {
        return Err(io::Error::other("somebody else has written to the increment"));
    }
    file.write_all_at(MARK, 0)
}
