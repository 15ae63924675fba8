//! Tells the files that a node has written or taken over from those that somebody has put in their
//! place. The list is the file `saved-files`, and until the first save the receipt of the takeover.
//!
//! ```text
//! raftkv saved-files 1
//! HASH NAME                               a file of Redis that was taken over
//! HASH NAME <tab> MODIFIED LOCK_MODIFIED  a file of the node, with times in milliseconds
//! ```
//!
//! A save lists each file before the file gets its name, and forgets the former one afterwards. So the
//! list has whichever of the two a crash leaves.

use super::RECEIPT_FILE;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

pub(crate) const SAVED_FILES: &str = "saved-files";
const TITLE: &str = "raftkv saved-files 1\n";

#[derive(Default)]
pub(crate) struct KnownFiles {
    lines: Vec<String>,
}

fn name_of(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Returns the hash, the name and the times, which are empty for a file of Redis.
fn fields(line: &str) -> (&str, &str, &str) {
    let (hash, rest) = line.split_once(' ').unwrap_or_default();
    let (name, times) = rest.rsplit_once('\t').unwrap_or((rest, ""));
    (hash, name, times)
}

/// 0 if the file is missing.
pub(crate) fn modified_ms(path: &Path) -> i64 {
    path.metadata().map_or(0, |it| it.mtime().saturating_mul(1000) + it.mtime_nsec() / 1_000_000)
}

/// Tools that copy a file can keep the time of its modification, but not this one.
pub(crate) fn arrived_ms(path: &Path) -> i64 {
    path.metadata().map_or(i64::MAX, |it| it.ctime() * 1000 + it.ctime_nsec() / 1_000_000)
}

/// Nothing writes to the lock file, so its time changes only if the volume is copied.
fn lock_modified_ms(data_dir: &Path) -> i64 {
    modified_ms(&data_dir.join("LOCK"))
}

impl KnownFiles {
    /// `None`: the node has neither taken over nor saved.
    pub fn read(data_dir: &Path) -> io::Result<Option<Self>> {
        for name in [SAVED_FILES, RECEIPT_FILE] {
            let text = match fs::read_to_string(data_dir.join(name)) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                text => text?,
            };
            let lines = text.trim_start_matches(TITLE).lines().map(str::to_owned).collect();
            return Ok(Some(KnownFiles { lines }));
        }
        Ok(None)
    }

    /// Whether the node has left this file. A copy of the last save is a restore too, if it was put
    /// there later, and the log has been written since that save.
    pub fn has(&self, path: &Path, hash: u64, data_dir: &Path, log_modified_ms: i64) -> bool {
        let is_put_back = |times: &str| {
            let (saved_ms, lock_ms) = times.split_once(' ').unwrap_or_default();
            // A new owner for the whole volume makes every file look as if it had just arrived.
            let is_last_arrival = |saved_ms| {
                arrived_ms(&data_dir.join("LOCK")) <= saved_ms
                    && (saved_ms + 1..arrived_ms(path)).contains(&log_modified_ms)
            };
            let is_outdated = |saved_ms| {
                (modified_ms(path) > saved_ms && log_modified_ms >= saved_ms)
                    || is_last_arrival(saved_ms)
            };
            lock_ms.parse() == Ok(lock_modified_ms(data_dir))
                && saved_ms.parse::<i64>().is_ok_and(is_outdated)
        };
        let (hash, name) = (format!("{hash:016x}"), name_of(path));
        let mut all = self.lines.iter().map(|line| fields(line));
        all.any(|(known, of, times)| known == hash && of == name && !is_put_back(times))
    }

    /// Whether a save has replaced the file that had this name at first.
    pub(super) fn is_replaced(&self, path: &Path) -> bool {
        let name = name_of(path);
        let first = self.lines.iter().map(|line| fields(line)).find(|it| it.1 == name);
        first.is_some_and(|(_, _, times)| !times.is_empty())
    }

    /// The line of a finished file that is about to be renamed to `path`.
    pub(super) fn line_of(temporary: &Path, path: &Path, hash: u64, data_dir: &Path) -> String {
        let (saved_ms, lock_ms) = (modified_ms(temporary), lock_modified_ms(data_dir));
        format!("{hash:016x} {}\t{saved_ms} {lock_ms}", name_of(path))
    }

    /// Forgets the other lines with the same name.
    pub(super) fn replace(&mut self, line: &str) {
        self.lines.retain(|known| fields(known).1 != fields(line).1);
        self.lines.push(line.to_owned());
    }

    /// Writes the list and some further lines. They are durable when this returns.
    pub(super) fn write(&self, further: &[String], data_dir: &Path) -> io::Result<()> {
        let mut text = TITLE.to_owned();
        for line in self.lines.iter().chain(further) {
            text.extend([line.as_str(), "\n"]);
        }
        let temporary = data_dir.join("saved-files.tmp");
        let mut file = File::create(&temporary)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(temporary, data_dir.join(SAVED_FILES))?;
        File::open(data_dir)?.sync_all()
    }
}
