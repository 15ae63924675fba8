//! Keeps the steps of a load until the whole source is read and known to fit. So a source that fails or
//! has too much leaves the cluster as it was, and a slow cluster does not keep the source waiting.

use super::super::backup::load::SendStep;
use super::super::complain;
use super::super::progress::ProgressLine;
use crate::command_line::units::format_bytes;
use std::fs::{self, File};
use std::io::{self, Cursor, Read, Seek, Write};
use std::os::unix::fs::OpenOptionsExt;

pub(crate) trait Storage: Read + Write + Seek + Send {}
impl<S: Read + Write + Seek + Send> Storage for S {}

/// Each step follows its length.
pub(super) struct Spool {
    storage: Box<dyn Storage>,
    bytes: u64,
}

/// A file without a name, so that nobody else can open it, and it goes however the process ends.
fn temporary_file() -> io::Result<File> {
    let path = std::env::temp_dir().join(format!("cltraft-import-{:x}", fastrand::u64(..)));
    let file = File::options().read(true).write(true).create_new(true).mode(0o600).open(&path)?;
    fs::remove_file(path).map(|()| file)
}

pub(crate) fn in_words(error: io::Error) -> String {
    let directory = std::env::temp_dir();
    format!("cannot keep the copy in {} (set TMPDIR): {error}", directory.display())
}

pub(crate) fn temporary_storage() -> Box<dyn Storage> {
    match temporary_file() {
        Ok(file) => Box::new(file),
        // A container may have no directory to write to.
        Err(error) => {
            complain(&format!("{}; it is kept in memory", in_words(error)));
            Box::new(Cursor::new(Vec::new()))
        }
    }
}

impl Spool {
    pub fn new() -> Self {
        Spool { storage: temporary_storage(), bytes: 0 }
    }

    /// For a dry run, which replays nothing.
    pub fn discarding() -> Self {
        Spool { storage: Box::new(io::empty()), bytes: 0 }
    }

    pub fn add(&mut self, step: &[u8]) -> Result<(), String> {
        self.bytes += step.len() as u64;
        let length = step.len().to_le_bytes();
        self.storage
            .write_all(&length)
            .and_then(|()| self.storage.write_all(step))
            .map_err(in_words)
    }

    /// Sends all steps in their order.
    pub fn replay(mut self, send: SendStep<'_>) -> Result<(), String> {
        self.storage.rewind().map_err(in_words)?;
        let (mut progress, mut sent) = (ProgressLine::on_stderr(), 0);
        let mut replayed = Ok(());
        while sent < self.bytes && replayed.is_ok() {
            progress.bar_or_log(sent, self.bytes, format_bytes);
            replayed = self.next().map_err(in_words).and_then(|step| {
                sent += step.len() as u64;
                send(step)
            });
        }
        progress.end();
        replayed
    }

    fn next(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; size_of::<usize>()];
        self.storage.read_exact(&mut length)?;
        let mut step = vec![0; usize::from_le_bytes(length)];
        self.storage.read_exact(&mut step).map(|()| step)
    }
}
