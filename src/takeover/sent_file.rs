//! An RDB file that the node sends to a client. Backup jobs run `redis-cli --rdb dump.rdb` in the node's
//! own directory. That file is no restore, because the node has written each of its bytes.

use super::known_files::KnownFile;
use super::stamp::stamp_at;
use super::{KnownFiles, RedisFiles, Syncs};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use xxhash_rust::xxh3::Xxh3;

#[derive(Default)]
pub struct SentFile {
    hash: Xxh3,
    bytes: u64,
    /// The last piece ends with the file's checksum.
    checksum: [u8; 8],
}

impl SentFile {
    pub fn add(&mut self, piece: &[u8]) {
        self.hash.update(piece);
        self.bytes += piece.len() as u64;
        self.checksum = piece.last_chunk().copied().unwrap_or_default();
    }

    /// Reads only the end. The next save or start compares all of the file with the listed hash.
    fn seems_to_be_at(&self, path: &Path) -> io::Result<bool> {
        if path.metadata()?.len() != self.bytes {
            return Ok(false);
        }
        let mut end = [0; 8];
        let offset = self.bytes.saturating_sub(end.len() as u64);
        File::open(path)?.read_exact_at(&mut end, offset)?;
        Ok(end == self.checksum)
    }
}

/// The sent files that are on their way into the list of known files. No save runs meanwhile.
#[derive(Default)]
pub struct UnlistedFiles {
    files: Vec<KnownFile>,
    /// The next list is written, and waits for its name.
    is_written: bool,
}

impl UnlistedFiles {
    /// Takes the file for the node's own under each name that has it when its client leaves. A copy that
    /// comes later is a restore. Returns whether any name has it.
    pub fn add(&mut self, sent: &SentFile, files: &RedisFiles) -> bool {
        // 0.9.0 has linked the two, so a client that writes to `dump.rdb` may write to the base too.
        let mut paths = vec![files.snapshot(), files.part("1.base.rdb")];
        paths.retain(|path| sent.seems_to_be_at(path).unwrap_or(false));
        for path in &paths {
            self.files.push(KnownFile::own(path, sent.hash.digest(), None, stamp_at(path)));
        }
        !paths.is_empty()
    }

    pub fn is_empty(&self) -> bool {
        self.files.is_empty() && !self.is_written
    }

    /// Takes the next step. `synced` is the result of the syncs before it.
    pub fn go_on(
        &mut self,
        synced: io::Result<()>,
        data_dir: &Path,
        syncs: &mut Syncs,
    ) -> io::Result<()> {
        if std::mem::take(&mut self.is_written) {
            return synced.and_then(|()| KnownFiles::name_next(data_dir, syncs));
        }
        let files = std::mem::take(&mut self.files);
        let mut known = KnownFiles::read(data_dir)?.unwrap_or_default();
        for file in &files {
            known.replace(file);
        }
        known.write_next(&[], data_dir, syncs)?;
        self.is_written = true;
        Ok(())
    }
}
