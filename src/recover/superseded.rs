//! A node that has met a recovered member of its cluster must not be recovered too. That would make two
//! clusters for the same clients. The node remembers the meeting in a file, because `srvraft recover`
//! usually runs while the node is stopped.

use std::fs;
use std::path::Path;

/// Has the name of the recovered member.
const FILE: &str = "recover.superseded";

/// The recovered member that the node of this directory has met.
pub(crate) fn read(data_dir: &Path) -> Option<String> {
    let bytes = fs::read(data_dir.join(FILE)).ok()?;
    let name = String::from_utf8_lossy(&bytes).trim().to_owned();
    // A crash may have left the file empty.
    Some(if name.is_empty() { "another member".to_owned() } else { name })
}

pub(crate) fn write(data_dir: &Path, recovered: &str) -> std::io::Result<()> {
    fs::write(data_dir.join(FILE), recovered)?;
    fs::File::open(data_dir.join(FILE))?.sync_all()?;
    fs::File::open(data_dir)?.sync_all()
}

/// # Errors
///
/// Why this directory must not be recovered.
pub fn check(data_dir: &Path) -> Result<(), String> {
    let Some(recovered) = read(data_dir) else { return Ok(()) };
    Err(format!(
        "{recovered} belongs to a recovered cluster, and a second recovery would make a second one. \
         Stop this node, keep a copy, empty this directory, and start it: it then joins {recovered}. \
         Only if that cluster is lost too, delete {}; nothing was changed",
        data_dir.join(FILE).display()
    ))
}
