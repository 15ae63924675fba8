//! Says which files of a data directory belong together, as Redis's manifest does. Unpacking a backup
//! over the directory removes nothing, so a start would otherwise go on with the later files.
//!
//! ```text
//! raftkv newest 1
//! SEGMENT SNAPSHOT IDENTITY    the newest segment, the index of the newest snapshot, and the identity
//!                              of this file (`stamp.rs`), each with 16 hexadecimal digits
//! ```
//!
//! That is the file `newest`, which a backup overwrites. An empty file `newest-SEGMENT-SNAPSHOT` has the
//! same numbers in its name, so it outlasts a backup, and then proves that there are later files. Those
//! files themselves prove nothing, because 0.9.0, or a crash, leaves them without a note.
//!
//! Nothing here is synced. A note that a power cut has set back is no copy, and so proves nothing.

use super::stamp::identity_of;
use raftkv_host::private_files;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

pub const NEWEST_FILE: &str = "newest";
const TITLE: &str = "raftkv newest 1\n";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NewestFiles {
    pub segment: u64,
    pub snapshot: u64,
}

/// Where the file `newest` comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NoteOrigin {
    /// No node of this version has run in the directory.
    Missing,
    Original,
    Copy,
    /// The directory had later files when the copy came.
    CopyOverLaterFiles,
}

fn numbers_in<const N: usize>(text: &str, separator: char) -> Option<[u64; N]> {
    let numbers = text.split(separator).map(|word| u64::from_str_radix(word, 16).ok());
    numbers.collect::<Option<Vec<_>>>()?.try_into().ok()
}

/// The files that have the numbers in their names.
fn witnesses(data_dir: &Path) -> impl Iterator<Item = (PathBuf, NewestFiles)> {
    fs::read_dir(data_dir).into_iter().flatten().flatten().filter_map(|entry| {
        let [segment, snapshot] =
            numbers_in(entry.file_name().to_str()?.strip_prefix("newest-")?, '-')?;
        Some((entry.path(), NewestFiles { segment, snapshot }))
    })
}

impl NewestFiles {
    #[cold]
    pub fn note(self, data_dir: &Path) -> io::Result<()> {
        let NewestFiles { segment, snapshot } = self;
        // A new file has a new identity, so `cp -a` of an earlier note is recognized as a copy.
        let temporary = data_dir.join("newest.tmp");
        let mut file = private_files::create(&temporary)?;
        let text = format!("{TITLE}{segment:016x} {snapshot:016x} {:016x}\n", identity_of(&file)?);
        file.write_all(text.as_bytes())?;
        fs::rename(temporary, data_dir.join(NEWEST_FILE))?;
        private_files::create(&data_dir.join(format!("newest-{segment:016x}-{snapshot:016x}")))?;
        witnesses(data_dir).filter(|it| it.1 != self).try_for_each(|it| fs::remove_file(it.0))
    }
}

impl NoteOrigin {
    pub fn of(data_dir: &Path) -> Self {
        NoteOrigin::read(data_dir).unwrap_or(NoteOrigin::Missing)
    }

    fn read(data_dir: &Path) -> Option<Self> {
        let file = File::open(data_dir.join(NEWEST_FILE)).ok()?;
        let text = io::read_to_string(&file).ok()?;
        let [segment, snapshot, identity] = numbers_in(text.strip_prefix(TITLE)?.trim_end(), ' ')?;
        Some(if identity_of(&file).ok()? == identity {
            NoteOrigin::Original
        } else if witnesses(data_dir).any(|(_, it)| it.segment > segment || it.snapshot > snapshot)
        {
            NoteOrigin::CopyOverLaterFiles
        } else {
            NoteOrigin::Copy
        })
    }
}
