//! Files and directories that only their owner may read, whatever the umask. Logs, snapshots and backups
//! have all values, and the hashes of all passwords.

use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::Path;

const FILE_MODE: u32 = 0o600;
const DIRECTORY_MODE: u32 = 0o700;

/// A file that these options create is private. One that exists keeps its mode.
pub fn options() -> OpenOptions {
    let mut options = File::options();
    options.mode(FILE_MODE);
    options
}

/// Like [`File::create`].
pub fn create(path: &Path) -> io::Result<File> {
    let file = options().write(true).create(true).truncate(true).open(path)?;
    restrict(path);
    Ok(file)
}

pub fn create_dir(path: &Path) -> io::Result<()> {
    DirBuilder::new().mode(DIRECTORY_MODE).create(path)
}

/// Makes a file private that exists already.
pub fn restrict(path: &Path) {
    // Some file systems have no permissions, and only a file's owner may change them.
    let _ = fs::set_permissions(path, Permissions::from_mode(FILE_MODE));
}
