//! Says which files of a data directory belong together, as Redis's manifest does. Unpacking a backup
//! over the directory removes nothing, so a start would otherwise go on with the later files.
//!
//! ```text
//! raftkv newest 1
//! SEGMENT SNAPSHOT USERS MEMBERS IDENTITY
//! ```
//!
//! These are the fields of [`NewestFiles`] and the identity of this file (`stamp.rs`), each with 16
//! hexadecimal digits.
//!
//! That is the file `newest`, which a backup overwrites. Its witness is an empty file with the same
//! numbers in its name, `newest-SEGMENT-...-IDENTITY`. So the witness outlasts a backup, and then
//! proves that there are later files. Those files themselves prove nothing, because 0.9.0, or a crash,
//! leaves them without a note. The witness also tells whether the part of the log that a backup has
//! overwritten had other users or members.
//!
//! A copy of a running node may have a note about files that came after its listing. It lacks that
//! note's witness too.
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
    /// Its index.
    pub snapshot: u64,
    /// The index of the entry that has last changed them.
    pub users: u64,
    /// Their number.
    pub members: u64,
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

/// A note, or its witness.
struct Note {
    path: PathBuf,
    files: NewestFiles,
    identity: u64,
}

impl Note {
    fn parse(path: PathBuf, text: &str, separator: char) -> Option<Self> {
        let numbers = text.split(separator).map(|word| u64::from_str_radix(word, 16).ok());
        let numbers: [u64; 5] = numbers.collect::<Option<Vec<_>>>()?.try_into().ok()?;
        let [segment, snapshot, users, members, identity] = numbers;
        Some(Note { path, files: NewestFiles { segment, snapshot, users, members }, identity })
    }

    fn read(data_dir: &Path) -> Option<Self> {
        let path = data_dir.join(NEWEST_FILE);
        let text = fs::read_to_string(&path).ok()?;
        Note::parse(path, text.strip_prefix(TITLE)?.trim_end(), ' ')
    }
}

fn witnesses(data_dir: &Path) -> impl Iterator<Item = Note> {
    fs::read_dir(data_dir).into_iter().flatten().flatten().filter_map(|entry| {
        Note::parse(entry.path(), entry.file_name().to_str()?.strip_prefix("newest-")?, '-')
    })
}

impl NewestFiles {
    /// What the note and each witness say.
    pub fn noted(data_dir: &Path) -> Vec<Self> {
        witnesses(data_dir).chain(Note::read(data_dir)).map(|it| it.files).collect()
    }

    /// After `srvraft recover`, the members of the note are no longer those of the node.
    #[cold]
    pub fn forget(data_dir: &Path) {
        for note in witnesses(data_dir).chain(Note::read(data_dir)) {
            // A note that stays only makes a start exit, and say what to remove.
            let _ = fs::remove_file(note.path);
        }
    }

    #[cold]
    pub fn note(self, data_dir: &Path) -> io::Result<()> {
        let NewestFiles { segment, snapshot, users, members } = self;
        // A new file has a new identity, so `cp -a` of an earlier note is recognized as a copy.
        let temporary = data_dir.join("newest.tmp");
        let mut file = private_files::create(&temporary)?;
        let identity = identity_of(&file)?;
        let numbers =
            format!("{segment:016x} {snapshot:016x} {users:016x} {members:016x} {identity:016x}");
        file.write_all(format!("{TITLE}{numbers}\n").as_bytes())?;
        // After a crash and a move, no former witness may seem later than the note.
        witnesses(data_dir).try_for_each(|it| fs::remove_file(it.path))?;
        fs::rename(temporary, data_dir.join(NEWEST_FILE))?;
        let witness = format!("newest-{}", numbers.replace(' ', "-"));
        private_files::create(&data_dir.join(witness)).map(drop)
    }
}

impl NoteOrigin {
    pub fn of(data_dir: &Path) -> Self {
        NoteOrigin::read(data_dir).unwrap_or(NoteOrigin::Missing)
    }

    fn read(data_dir: &Path) -> Option<Self> {
        let Note { path, files: NewestFiles { segment, snapshot, users, members }, identity } =
            Note::read(data_dir)?;
        if identity_of(&File::open(path).ok()?).ok()? == identity {
            return Some(NoteOrigin::Original);
        }
        let has_witness = witnesses(data_dir).any(|it| it.identity == identity);
        let is_later = |Note { files, .. }| {
            files.segment > segment
                || files.snapshot > snapshot
                || files.users > users
                || files.members > members
                || (!has_witness && (files.segment, files.snapshot) == (segment, snapshot))
        };
        let has_later = witnesses(data_dir).any(is_later);
        Some(if has_later { NoteOrigin::CopyOverLaterFiles } else { NoteOrigin::Copy })
    }
}
