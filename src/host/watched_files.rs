//! Small files that are read again when they change, so that a new secret or certificate needs no
//! restart.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// A look costs as much as opening the files.
const LOOK_EVERY: Duration = Duration::from_secs(10);
/// A longer file is neither a secret nor certificates.
const FILE_BYTES_MAX: u64 = 1024 * 1024;

pub struct WatchedFiles {
    paths: Vec<PathBuf>,
    /// What they held at the last look, or why one could not be read.
    seen: Result<Vec<Vec<u8>>, String>,
    next_look: Instant,
}

impl WatchedFiles {
    pub fn open(paths: Vec<PathBuf>, now: Instant) -> Self {
        let seen = read_all(&paths);
        WatchedFiles { paths, seen, next_look: now + LOOK_EVERY }
    }

    /// What the files held at the last look, in their order. The error names the file.
    pub fn contents(&self) -> Result<&[Vec<u8>], String> {
        self.seen.as_deref().map_err(Clone::clone)
    }

    /// Makes the next look report a change, so that the same contents are tried again.
    pub fn forget(&mut self) {
        self.seen = Err(String::new());
    }

    /// Looks at the files if it is time, and says whether anything has changed.
    pub fn have_changed(&mut self, now: Instant) -> bool {
        if now < self.next_look {
            return false;
        }
        self.next_look = now + LOOK_EVERY;
        let seen = read_all(&self.paths);
        let have_changed = seen != self.seen;
        self.seen = seen;
        have_changed
    }
}

fn read_all(paths: &[PathBuf]) -> Result<Vec<Vec<u8>>, String> {
    paths.iter().map(|path| read_file(path)).collect()
}

/// Reads a small file, such as a certificate. The error names it.
pub fn read_file(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map(|_| bytes).map_err(|error| format!("{}: {error}", shown_path(path)))
}

/// A variable such as `RAFTKV_TLS_KEY` is easily given a file's content instead of its path.
fn shown_path(path: &Path) -> String {
    /// `-----BEGIN` in base64, as a Secret of Kubernetes shows it.
    const ENCODED_PEM: &str = "LS0tLS1CRUdJT";
    /// As long as the shortest secret of a cluster.
    const SECRET_CHARS: usize = 32;
    let text = path.to_string_lossy();
    let is_content = ["\n", "-----BEGIN", ENCODED_PEM].iter().any(|sign| text.contains(sign))
        || (text.len() >= SECRET_CHARS && text.chars().all(|c| c.is_ascii_alphanumeric()));
    if is_content { "(not shown: it looks like a secret, not a path)".into() } else { text.into() }
}
