//! What Redis's files held when the node took them over: a line with the hash and the name of each.

use super::source::all_files;
use raftkv_host::private_files;
use raftkv_takeover::{KnownFiles, RECEIPT_FILE, RedisFiles, SAVED_FILES};
use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use xxhash_rust::xxh3::Xxh3;

const READ_BYTES: usize = 256 * 1024;

#[derive(PartialEq, Eq)]
pub(super) struct Receipt(String);

impl Receipt {
    pub fn of(files: &RedisFiles) -> Result<Self, String> {
        all_files(files)?.iter().map(|path| line_of(path)).collect::<Result<_, _>>().map(Receipt)
    }

    /// Notes the digest of the data in `source`, so that the node saves only once they have changed.
    pub fn with_state(self, source: &Path, state: u64) -> Self {
        Receipt(self.0 + &KnownFiles::line_of_loaded(source, state))
    }

    /// The receipt counts only once there is a snapshot, so a crash may tear it.
    pub fn write(&self, data_dir: &Path) -> Result<(), String> {
        // The list of an earlier store in this directory would hide the receipt.
        let saved = data_dir.join(SAVED_FILES);
        if saved.exists() {
            fs::remove_file(&saved).map_err(|error| cannot("remove", &saved, &error))?;
        }
        let path = data_dir.join(RECEIPT_FILE);
        let written = private_files::create(&path).and_then(|mut file| {
            file.write_all(self.0.as_bytes())?;
            file.sync_all()?;
            File::open(data_dir)?.sync_all()
        });
        written.map_err(|error| cannot("write", &path, &error))
    }

    pub fn remove(data_dir: &Path) -> Result<(), String> {
        let path = data_dir.join(RECEIPT_FILE);
        fs::remove_file(&path).map_err(|error| cannot("remove", &path, &error))
    }
}

pub(super) fn cannot(action: &str, path: &Path, error: &io::Error) -> String {
    format!("cannot {action} {}: {error}", path.display())
}

fn line_of(path: &Path) -> Result<String, String> {
    let hash = hash_of(path).map_err(|error| cannot("read", path, &error))?;
    Ok(format!("{hash:016x} {}\n", path.file_name().unwrap_or_default().display()))
}

pub(super) fn hash_of(path: &Path) -> io::Result<u64> {
    let mut file = BufReader::with_capacity(READ_BYTES, File::open(path)?);
    let mut hash = Xxh3::new();
    while !file.fill_buf()?.is_empty() {
        hash.update(file.buffer());
        file.consume(file.buffer().len());
    }
    Ok(hash.digest())
}
