//! Tells the node's journal from an earlier copy of it, which may differ in nothing but its length.
//!
//! The file `journal-synced` in the data directory has an entry that the journal holds durably (8
//! bytes), and its own identity (8 bytes). It is never synced, because a lower index or none is true as
//! well. A copy of a running node's volume may have a newer note than its journal, so a copied note is
//! void.

use super::format::JournalReader;
use crate::stamp::identity_of;
use raftkv_raft::Index;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

const FILE: &str = "journal-synced";

pub(super) fn note(index: Index, data_dir: &Path) -> io::Result<()> {
    let mut options = File::options();
    let file =
        options.write(true).create(true).truncate(false).mode(0o600).open(data_dir.join(FILE))?;
    file.write_all_at([index, identity_of(&file)?].map(u64::to_be_bytes).as_flattened(), 0)
}

pub(super) fn forget(data_dir: &Path) -> io::Result<()> {
    match fs::remove_file(data_dir.join(FILE)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn noted(data_dir: &Path) -> Option<Index> {
    let (mut file, mut numbers) = (File::open(data_dir.join(FILE)).ok()?, [[0; 8]; 2]);
    file.read_exact(numbers.as_flattened_mut()).ok()?;
    let [index, identity] = numbers.map(u64::from_be_bytes);
    (identity_of(&file).ok()? == identity).then_some(index)
}

/// Whether the journal at `path` lacks entries that the node has synced to its own.
pub fn is_earlier_journal(path: &Path, data_dir: &Path) -> bool {
    let Some((index, mut reader)) = noted(data_dir).zip(JournalReader::open(path).ok()) else {
        return false;
    };
    while reader.last_index < Some(index) && matches!(reader.next_record(), Ok(Some(_))) {}
    reader.last_index < Some(index)
}
