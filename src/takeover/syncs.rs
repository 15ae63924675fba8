//! The disk's work for saves, which goes on while the node serves.

use raftkv_host::aio::{self, SyncKind};
use raftkv_wal::InFlight;
use std::fs::File;
use std::io;
use std::path::Path;
use std::rc::Rc;

/// The file system frees a smaller file quickly.
const LARGE_FILE_BYTES: u64 = 1 << 20;

type Submit = dyn Fn(&Rc<File>, SyncKind) -> Box<dyn InFlight>;

/// Syncs in flight. A step of a save begins only when those of the step before are complete.
pub struct Syncs {
    submit: Box<Submit>,
    in_flight: Vec<Box<dyn InFlight>>,
    error: Option<io::Error>,
}

impl Default for Syncs {
    fn default() -> Self {
        Syncs::through(|file, kind| Box::new(aio::sync(file, kind)))
    }
}

impl Syncs {
    /// Every sync of a save goes through `submit`, so a test knows what a power cut would leave.
    pub fn through(submit: impl Fn(&Rc<File>, SyncKind) -> Box<dyn InFlight> + 'static) -> Self {
        Syncs { submit: Box::new(submit), in_flight: Vec::new(), error: None }
    }

    pub(super) fn add(&mut self, file: &Rc<File>, kind: SyncKind) {
        self.in_flight.push((self.submit)(file, kind));
    }

    pub(super) fn add_directory(&mut self, path: &Path) -> io::Result<()> {
        File::open(path).map(|directory| self.add(&Rc::new(directory), SyncKind::All))
    }

    pub fn is_in_flight(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// `None` until all are complete. Then an error of any of them is returned once.
    pub fn poll(&mut self) -> Option<io::Result<()>> {
        while let Some(request) = self.in_flight.last_mut() {
            let synced = request.poll()?;
            self.in_flight.pop();
            self.error = synced.err().or(self.error.take());
        }
        Some(self.error.take().map_or(Ok(()), Err))
    }

    /// Blocks until [`Syncs::poll`] has a result.
    pub fn wait(&mut self) {
        for mut request in self.in_flight.drain(..) {
            self.error = request.wait().err().or(self.error.take());
        }
    }

    /// Blocks, and returns the result.
    pub(super) fn finish(&mut self) -> io::Result<()> {
        self.wait();
        self.error.take().map_or(Ok(()), Err)
    }
}

/// Runs a call that removes or replaces `path`. If the file is large, the kernel frees it afterwards.
pub(super) fn release(path: &Path, call: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
    let is_large = path.metadata().is_ok_and(|it| it.is_file() && it.len() >= LARGE_FILE_BYTES);
    let held = is_large.then(|| File::open(path).ok()).flatten();
    call()?;
    if let Some(file) = held {
        aio::close_in_background(file);
    }
    Ok(())
}
