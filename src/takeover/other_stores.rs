//! A second store never begins in silence beside a first.
//!
//! `dbfilename` and `appendfilename` name the node's directory, because several servers may share `dir`.
//! So a changed setting looks like a second server, unless the first one runs. And `srvraft` has another
//! default directory than `redis-server`.

use super::{RedisFiles, SAVED_FILES};
use raftkv_config::{Config, DATA_SUBDIRECTORY};
use raftkv_wal::{
    Disk, FileDisk, PASSWORDS_FILE, TRIED_PASSWORD_FILE, WalError, holds_log, holds_snapshot,
};
use std::ffi::OsString;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The directories in `dir` that a node in the place of a Redis may have made.
fn subdirectories_in(dir: &Path) -> impl Iterator<Item = PathBuf> {
    let is_store = |entry: &fs::DirEntry| {
        let name = entry.file_name();
        let rest = name.to_str().and_then(|it| it.strip_prefix(DATA_SUBDIRECTORY));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
    };
    fs::read_dir(dir).into_iter().flatten().flatten().filter(is_store).map(|entry| entry.path())
}

/// The two images run as different users, so a directory that cannot be read counts.
fn has_unused_data(path: &Path) -> bool {
    if fs::read_dir(path).is_err_and(|error| error.kind() == ErrorKind::PermissionDenied) {
        return true;
    }
    let names = FileDisk::open_existing(path).ok().and_then(|disk| disk.list().ok());
    names.is_some_and(|names| holds_log(&names) || holds_snapshot(&names))
}

/// Fails if a new cluster would begin beside the save of a node without persistence. The directory of
/// that node has only the list of its saves, while a member that has left its cluster keeps its lock.
#[cold]
pub(super) fn check_sole_save(config: &Config, files: &RedisFiles) -> Result<(), String> {
    let entries = fs::read_dir(&config.data_dir).into_iter().flatten().flatten();
    // A password that was set after the save has left these files.
    let is_of_logins = |name: &OsString| name == PASSWORDS_FILE || name == TRIED_PASSWORD_FILE;
    let has_only_list =
        entries.map(|it| it.file_name()).filter(|it| !is_of_logins(it)).eq([SAVED_FILES]);
    let is_single = config.members.keys().eq([&config.number]);
    let Some(save) = files.any_existing().filter(|_| has_only_list && !is_single) else {
        return Ok(());
    };
    Err(format!(
        "only a single node loads {}. For a new cluster, start {} once without peers. To join an \
         existing cluster, move Redis's files away",
        save.display(),
        config.name
    ))
}

/// Fails if a new store would begin in the default directory of one program, while that of the other
/// has data. In an image, `data` is the volume, in which `redis-server` works.
#[cold]
pub(super) fn check_defaults(config: &Config, dir: &Path) -> Result<(), String> {
    let own = &config.data_dir;
    let of_srvraft = Path::new("data").join(&config.name);
    let others: Vec<PathBuf> = if own.exists() {
        Vec::new()
    } else if *own == of_srvraft {
        let is_of_member = |path: &Path| config.members.values().any(|it| path.ends_with(&it.name));
        let found = [".", "data"].into_iter().flat_map(|it| subdirectories_in(Path::new(it)));
        found.filter(|path| !is_of_member(path)).collect()
    } else if own.parent() == Some(dir) {
        vec![dir.join(of_srvraft), dir.join(&config.name)]
    } else {
        Vec::new()
    };
    let Some(other) = others.iter().find(|it| has_unused_data(it)) else { return Ok(()) };
    let (own, other) = (own.display(), other.display());
    Err(format!(
        "{other} has the data of a node. To go on with them, add --data-dir {other}. To begin a second \
         store, run: mkdir -p {own}"
    ))
}

/// Fails if a new store would begin in `dir` beside one that no server uses.
#[cold]
pub(super) fn check(dir: &Path, data_dir: &Path) -> Result<(), String> {
    if data_dir.exists() || data_dir.parent() != Some(dir) {
        return Ok(());
    }
    // For a restore, the store is moved to such a name.
    let moved = format!("{}.", data_dir.file_name().unwrap_or_default().display());
    let is_moved =
        |path: &Path| path.file_name().is_some_and(|it| it.to_string_lossy().starts_with(&moved));
    for other in subdirectories_in(dir).filter(|path| !is_moved(path)) {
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
