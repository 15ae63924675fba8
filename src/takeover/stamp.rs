//! Tells a file from a copy of it. `chmod`, `chown`, a link and a rename keep a file's stamp.

use rustix::fs::{AtFlags, StatxFlags, XattrFlags, fsetxattr, getxattr, statx};
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64;

const ATTRIBUTE: &str = "user.raftkv.stamp";

/// A hash of the inode and of the time of birth.
pub(super) fn identity_of(file: &File) -> io::Result<u64> {
    // A new file often gets the inode of one that was just removed. Not every system knows the birth.
    let born = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::BTIME)
        .map_or([0, 0], |it| [it.stx_btime.tv_sec, it.stx_btime.tv_nsec.into()]);
    Ok(hash([file.metadata()?.ino() as i64, born[0], born[1]]))
}

/// A hash of the file's identity and of the time of its last write.
pub(super) fn stamp_of(file: &File) -> io::Result<u64> {
    let metadata = file.metadata()?;
    Ok(hash([identity_of(file)? as i64, metadata.mtime(), metadata.mtime_nsec()]))
}

fn hash(parts: [i64; 3]) -> u64 {
    xxh3_64(parts.map(i64::to_be_bytes).as_flattened())
}

pub(super) fn stamp_at(path: &Path) -> Option<u64> {
    stamp_of(&File::open(path).ok()?).ok()
}

/// Returns the stamp that the file has now. The file keeps it too, if it can have extended attributes.
pub(super) fn attach_stamp(file: &File) -> io::Result<u64> {
    let stamp = stamp_of(file)?;
    let _ = fsetxattr(file, ATTRIBUTE, &stamp.to_be_bytes(), XattrFlags::empty());
    Ok(stamp)
}

/// Whether a node has written this very file. That needs no list, which may have been replaced.
pub fn is_untouched(path: &Path) -> bool {
    let mut attached = [0; 8];
    getxattr(path, ATTRIBUTE, &mut attached).is_ok()
        && stamp_at(path) == Some(u64::from_be_bytes(attached))
}
