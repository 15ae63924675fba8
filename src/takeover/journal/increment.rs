//! The increment of the append-only files says which file has the data. While it is empty, the base has
//! them all. Otherwise it has one command that no Redis knows, so that none loads the base alone, and
//! the data are in the journal.
//!
//! Expiry sets no mark, because the base has the time at which each key expires.

use crate::{KnownFiles, RedisFiles};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64;

pub(crate) const MARK: &[u8] = b"*1\r\n$39\r\nonly-raftkv-can-load-the-latest-changes\r\n";

pub fn is_marked(files: &RedisFiles) -> bool {
    let path = files.increment();
    path.metadata().is_ok_and(|it| it.len() == MARK.len() as u64)
        && fs::read(path).is_ok_and(|bytes| bytes == MARK)
}

/// Whether a save of this node has written the manifest. The node adds nothing to other files.
pub(super) fn has_own_manifest(files: &RedisFiles, data_dir: &Path) -> io::Result<bool> {
    let (known, path) = (KnownFiles::read(data_dir)?.unwrap_or_default(), files.manifest());
    Ok(known.is_replaced(&path) && fs::read(&path).is_ok_and(|it| known.has(&path, xxh3_64(&it))))
}

pub(super) fn mark(files: &RedisFiles) -> io::Result<()> {
    let mut file = File::options().append(true).open(files.increment())?;
    if file.metadata()?.len() > 0 {
        return Err(io::Error::other("somebody else has written to the increment"));
    }
    file.write_all(MARK)
}
