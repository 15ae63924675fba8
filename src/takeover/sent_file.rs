//! An RDB file that the node sends to a client. Backup jobs run `redis-cli --rdb dump.rdb` in the node's
//! own directory. That file is no restore, because the node has written each of its bytes.

use super::known_files::KnownFile;
use super::{KnownFiles, RedisFiles};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use xxhash_rust::xxh3::Xxh3;

#[derive(Default)]
pub(crate) struct SentFile {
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

    /// Lists the file as the node's own under each name that has it when its client leaves. A copy that
    /// comes later is a restore. Returns whether the list has changed.
    pub fn list_where_stored(&self, files: &RedisFiles, data_dir: &Path) -> io::Result<bool> {
        // A client that writes to `dump.rdb` also writes to the file's other name.
        let mut paths = vec![files.snapshot(), files.part("1.base.rdb"), files.append_only_file()];
        paths.retain(|path| self.seems_to_be_at(path).unwrap_or(false));
        if paths.is_empty() {
            return Ok(false);
        }
        let mut known = KnownFiles::read(data_dir)?.unwrap_or_default();
        for path in &paths {
            known.replace(&KnownFile::own(path, self.hash.digest(), None));
        }
        known.write(&[], data_dir).map(|()| true)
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
