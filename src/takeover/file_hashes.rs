//! The hashes of the files that a save is about to replace, read one short piece at a time.
//!
//! Reading the previous file at every save would double its cost. So a hash is kept while the file has
//! the same [`Fingerprint`]. A new fingerprint only causes a read, and the contents decide.

use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use xxhash_rust::xxh3::Xxh3;

const HASHED_PIECE_BYTES: u64 = 64 * 1024;

#[derive(Clone, Copy, PartialEq, Eq)]
struct Fingerprint {
    inode: u64,
    bytes: u64,
    /// In seconds and nanoseconds.
    modified: (i64, i64),
    /// An RDB file ends with its checksum, which also shows a write that has kept the file's time.
    end: [u8; 8],
}

impl Fingerprint {
    fn of(file: &File) -> io::Result<Self> {
        let (metadata, mut end) = (file.metadata()?, [0; 8]);
        let bytes = metadata.len();
        if let Some(offset) = bytes.checked_sub(end.len() as u64) {
            file.read_exact_at(&mut end, offset)?;
        }
        let modified = (metadata.mtime(), metadata.mtime_nsec());
        Ok(Fingerprint { inode: metadata.ino(), bytes, modified, end })
    }
}

struct Reading {
    file: File,
    fingerprint: Fingerprint,
    hash: Xxh3,
}

#[derive(Default)]
pub struct FileHashes {
    known: Vec<(Fingerprint, u64)>,
    reading: Option<Reading>,
}

impl FileHashes {
    /// `None`: call again, because only a part of the file is read.
    pub(super) fn of(&mut self, path: &Path) -> io::Result<Option<u64>> {
        let file = File::open(path)?;
        let fingerprint = Fingerprint::of(&file)?;
        if let Some((_, hash)) = self.known.iter().find(|it| it.0 == fingerprint) {
            return Ok(Some(*hash));
        }
        let begun = self.reading.take().filter(|it| it.fingerprint == fingerprint);
        let mut reading = begun.unwrap_or_else(|| Reading { file, fingerprint, hash: Xxh3::new() });
        let mut piece = Vec::new();
        (&reading.file).take(HASHED_PIECE_BYTES).read_to_end(&mut piece)?;
        reading.hash.update(&piece);
        if piece.is_empty() {
            self.note(fingerprint, reading.hash.digest());
        } else {
            self.reading = Some(reading);
        }
        Ok(None)
    }

    /// The node has just written this file.
    pub(super) fn add(&mut self, file: &File, hash: u64) -> io::Result<()> {
        Fingerprint::of(file).map(|fingerprint| self.note(fingerprint, hash))
    }

    /// Forgets the files that are gone.
    pub(super) fn keep_only<'a>(&mut self, paths: impl Iterator<Item = &'a Path>) {
        let inodes: Vec<_> = paths.filter_map(|path| Some(path.metadata().ok()?.ino())).collect();
        self.known.retain(|(fingerprint, _)| inodes.contains(&fingerprint.inode));
    }

    fn note(&mut self, fingerprint: Fingerprint, hash: u64) {
        self.known.retain(|(known, _)| known.inode != fingerprint.inode);
        self.known.push((fingerprint, hash));
    }
}
