//! `dbfilename` and `appendfilename` name the node's directory, because several servers may share `dir`.
//! So a changed setting looks like a second server, unless the first one runs.

use raftkv_config::DATA_SUBDIRECTORY;
use raftkv_wal::{FileDisk, WalError};
use std::fs;
use std::path::Path;

/// Fails if a new store would begin in `dir` beside one that no server uses.
#[cold]
pub(super) fn check(dir: &Path, data_dir: &Path) -> Result<(), String> {
    if data_dir.exists() || data_dir.parent() != Some(dir) {
        return Ok(());
    }
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let names: Vec<_> = entries.filter_map(|entry| entry.file_name().into_string().ok()).collect();
    // For a restore, the store is moved to such a name.
    let moved = format!("{}.", data_dir.file_name().unwrap_or_default().display());
    let is_store = |name: &&String| {
        let rest = name.strip_prefix(DATA_SUBDIRECTORY);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
            && !name.starts_with(&moved)
    };
    for other in names.iter().filter(is_store).map(|name| dir.join(name)) {
        let opened = FileDisk::open_existing(&other);
        if !matches!(opened, Err(WalError::InUse { .. } | WalError::Foreign { .. })) {
            let (own, other) = (data_dir.display(), other.display());
            return Err(format!(
                "{other} has the data of a server with another dbfilename or appendfilename. To go on \
                 with them, run: mv {other} {own}. To begin a second store, run: mkdir {own}"
            ));
        }
    }
    Ok(())
}
