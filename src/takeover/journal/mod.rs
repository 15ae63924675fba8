//! Keeps the append-only files current between saves.
//!
//! Entries of the log are no commands of Redis, and replay only on the node's own state. So the file
//! `appendonly.aof.raftkv`, the journal, has a copy of the newest snapshot and of the applied entries
//! after it. A node that takes over a copy of the directory loads that file, and Redis refuses the copy
//! (`increment.rs`).
//!
//! The journal is one file that only grows, so every copy of it is a state that has existed. After each
//! snapshot of the node, the next journal is written under a temporary name, and replaces the present
//! one once it has caught up. A journal that cannot be kept current is removed. No call waits for a
//! sync.

mod applied;
mod format;
mod increment;
mod synced;
#[cfg(test)]
mod tests;
mod writer;

pub use format::{JournalReader, JournalRecord};
pub use increment::is_marked;
pub(crate) use increment::{MARK, is_part_of_mark};
pub use synced::is_earlier_journal;

pub use applied::JournalSource;

use super::RedisFiles;
use super::saving::{dispute, remove, retire_originals, temporary_path};
use super::syncs::release;
use raftkv_raft::Index;
use raftkv_wal::SnapshotFile;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::{Duration, Instant};
use writer::{Progress, Writer};

/// The entries of this time share one write. The increment is checked as often.
const APPEND_INTERVAL: Duration = Duration::from_millis(200);
/// So much newly applied log is appended in the same turn. The next turn may drop it from memory.
const APPEND_BYTES: u64 = 512 << 10;
/// While a journal is missing or being written, its steps and syncs follow each other at this pace.
const RENEWAL_INTERVAL: Duration = Duration::from_millis(5);
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_secs(5);

pub struct JournalPlace<'a> {
    pub files: &'a RedisFiles,
    pub data_dir: &'a Path,
    /// The disk space that the node needs for its own files.
    pub reserved_bytes: u64,
}

pub struct Journal {
    present: Option<Writer>,
    next: Option<Writer>,
    /// The entry at which the next journal has first caught up. That part is synced or on its way.
    next_sealed_at: Option<Index>,
    /// The last entry that the sync in flight covers.
    syncing: Option<Index>,
    sync_at: Instant,
    /// The entry at which the increment was last found to be right.
    checked: Option<Index>,
    /// The increment has its mark, and needs no check before this time.
    marked_until: Option<Instant>,
    due_at: Instant,
    /// The applied bytes and the newest snapshot at the last step, unless that has failed.
    seen: Option<(u64, Option<SnapshotFile>)>,
    has_backlog: bool,
    /// The append-only files are not the node's own, so there is no journal until the next save.
    awaits_save: bool,
    /// The data have changed, and only a save can make the append-only files the node's own.
    pub needs_save: bool,
    pub error: Option<String>,
}

fn no_space() -> io::Error {
    io::Error::other("the node needs the rest of the disk for its log, so give it more space")
}

impl Journal {
    pub fn new(now: Instant) -> Self {
        Journal {
            present: None,
            next: None,
            next_sealed_at: None,
            syncing: None,
            sync_at: now,
            checked: None,
            marked_until: None,
            due_at: now,
            seen: None,
            has_backlog: false,
            awaits_save: false,
            needs_save: false,
            error: None,
        }
    }

    /// Whether the append-only files stay current without a save.
    pub fn is_kept(&self) -> bool {
        self.present.is_some()
    }

    /// Whether a further step can follow at once.
    pub fn has_work(&self) -> bool {
        self.has_backlog
    }

    /// A new snapshot does not wait either, because the node is about to drop the log before it.
    #[inline]
    pub fn is_due(&self, source: &dyn JournalSource, now: Instant) -> bool {
        let is_outdated = |(bytes, snapshot)| {
            source.applied_bytes() >= bytes + APPEND_BYTES || source.newest_snapshot() != snapshot
        };
        self.has_backlog || now >= self.due_at || self.seen.is_some_and(is_outdated)
    }

    /// A save has ended, so the files may be new.
    pub fn note_save(&mut self) {
        (self.checked, self.marked_until) = (None, None);
        (self.awaits_save, self.needs_save) = (false, false);
    }

    /// Fails while another file is in the journal's place.
    pub fn check(&self, place: &JournalPlace<'_>) -> io::Result<()> {
        let path = place.files.journal();
        match self.present.as_ref().map(|writer| writer.is_at(&path)) {
            Some(Ok(false)) => Err(dispute(&path, place.data_dir)),
            _ => Ok(()),
        }
    }

    /// Takes one step, in proportion to the new log. `is_changed` tells whether the base lacks anything.
    pub fn go_on(
        &mut self,
        place: &JournalPlace<'_>,
        source: &dyn JournalSource,
        is_changed: &dyn Fn() -> bool,
        now: Instant,
    ) {
        self.has_backlog = false;
        if let Err(error) = self.step(place, source, is_changed, now) {
            return self.fail(place, &error, now);
        }
        let is_steady = self.present.is_some() && self.next.is_none();
        self.due_at = now + if is_steady { APPEND_INTERVAL } else { RENEWAL_INTERVAL };
        self.seen = Some((source.applied_bytes(), source.newest_snapshot()));
    }

    fn step(
        &mut self,
        place: &JournalPlace<'_>,
        source: &dyn JournalSource,
        is_changed: &dyn Fn() -> bool,
        now: Instant,
    ) -> io::Result<()> {
        let path = place.files.journal();
        match self.present.as_ref().map(|writer| writer.is_at(&path)) {
            Some(Ok(false)) => return Err(dispute(&path, place.data_dir)),
            Some(Err(error)) if error.kind() == ErrorKind::NotFound => self.begin_anew(place),
            _ => {}
        }
        if self.marked_until.is_none_or(|until| now >= until) {
            self.mark(place, source.applied(), is_changed, now)?;
        }
        self.append(place, source, now)?;
        self.renew(place, source)
    }

    fn newly_applied_bytes(&self, source: &dyn JournalSource) -> u64 {
        self.seen.map_or(0, |(bytes, _)| source.applied_bytes() - bytes)
    }

    /// The journal is gone, or cannot go on.
    fn begin_anew(&mut self, place: &JournalPlace<'_>) {
        self.remove(place);
        (self.checked, self.marked_until) = (None, None);
    }

    /// Frees the journal's disk space for a save. Returns whether it had any.
    pub fn give_way(&mut self, place: &JournalPlace<'_>, now: Instant) -> bool {
        let has_files = self.present.is_some() || self.next.is_some();
        let gives_way = has_files && self.check(place).is_ok();
        if gives_way {
            self.fail(place, &no_space(), now);
        }
        gives_way
    }

    fn fail(&mut self, place: &JournalPlace<'_>, error: &io::Error, now: Instant) {
        self.remove(place);
        (self.due_at, self.seen, self.has_backlog) = (now + RETRY_DELAY, None, false);
        self.error = Some(format!(
            "appending to the files in {} is not done: {error}. The node's log has every write",
            place.files.append_only_dir().display()
        ));
    }

    /// Removes the journal, unless another file is in its place.
    pub fn remove(&mut self, place: &JournalPlace<'_>) {
        let is_own = self.check(place).is_ok();
        if self.present.take_if(|_| is_own).is_some() {
            let _ = synced::forget(place.data_dir);
            let _ = remove(&place.files.journal());
        }
        self.abandon_next(place);
    }

    /// Leaves the files as they are, as Redis does when `appendonly` is turned off.
    pub fn close(&mut self, place: &JournalPlace<'_>) {
        self.abandon_next(place);
        *self = Journal::new(self.due_at);
    }

    fn abandon_next(&mut self, place: &JournalPlace<'_>) {
        if self.next.take().is_some() {
            let _ = remove(&temporary_path(&place.files.journal(), place.files, place.data_dir));
        }
    }

    fn mark(
        &mut self,
        JournalPlace { files, data_dir, .. }: &JournalPlace<'_>,
        applied: Index,
        is_changed: &dyn Fn() -> bool,
        now: Instant,
    ) -> io::Result<()> {
        if self.checked != Some(applied) && !self.needs_save && is_changed() {
            let is_marked = is_marked(files);
            if self.present.is_none() || !is_marked {
                self.needs_save = !increment::has_own_manifest(files, data_dir)?;
            }
            if self.needs_save {
                retire_originals(files, data_dir)?;
            } else if !is_marked {
                increment::mark(files)?;
            }
            self.marked_until = Some(now + APPEND_INTERVAL);
        }
        self.checked = Some(applied);
        Ok(())
    }

    fn append(
        &mut self,
        place: &JournalPlace<'_>,
        source: &dyn JournalSource,
        now: Instant,
    ) -> io::Result<()> {
        let applied_bytes = self.newly_applied_bytes(source);
        let Some(writer) = &mut self.present else { return Ok(()) };
        let progress = writer.go_on(source, applied_bytes, place.reserved_bytes)?;
        if progress == Progress::Gap {
            self.begin_anew(place);
            return Ok(());
        }
        self.has_backlog = progress == Progress::Behind;
        let Some(result) = writer.syncs.poll() else { return Ok(()) };
        result?;
        if let Some(index) = self.syncing.take() {
            // A power cut may leave this note beside the next journal.
            let sealed = self.next.as_ref().and(self.next_sealed_at);
            synced::note(index.min(sealed.unwrap_or(index)), place.data_dir)?;
        }
        if writer.has_much_unsynced() || (writer.has_unsynced() && now >= self.sync_at) {
            (self.syncing, self.sync_at) = (Some(writer.last_index), now + SYNC_INTERVAL);
            writer.sync();
        }
        Ok(())
    }

    fn renew(&mut self, place: &JournalPlace<'_>, source: &dyn JournalSource) -> io::Result<()> {
        let applied_bytes = self.newly_applied_bytes(source);
        let Some(writer) = &mut self.next else { return self.begin_next(place, source) };
        let Some(result) = writer.syncs.poll() else { return Ok(()) };
        result?;
        match writer.go_on(source, applied_bytes, place.reserved_bytes)? {
            Progress::Gap if self.present.is_some() => self.abandon_next(place),
            Progress::Gap => {
                return Err(io::Error::other("the node's snapshots have overtaken it"));
            }
            Progress::CaughtUp if self.next_sealed_at.is_some() => return self.name_next(place),
            Progress::CaughtUp => {
                self.next_sealed_at = Some(writer.last_index);
                writer.sync();
            }
            Progress::Behind if writer.has_much_unsynced() => writer.sync(),
            Progress::Behind => self.has_backlog = true,
        }
        Ok(())
    }

    fn begin_next(
        &mut self,
        place: &JournalPlace<'_>,
        source: &dyn JournalSource,
    ) -> io::Result<()> {
        let (JournalPlace { files, data_dir, .. }, newest) = (place, source.newest_snapshot());
        let is_needed = self.present.as_ref().is_none_or(|writer| writer.snapshot != newest);
        if !is_needed || self.awaits_save {
            return Ok(());
        }
        self.awaits_save = !increment::has_own_manifest(files, data_dir)?;
        if self.awaits_save {
            return Ok(());
        }
        if self.present.is_none() {
            // A journal of an earlier run would pass for a current one.
            synced::forget(data_dir)?;
            let _ = remove(&files.journal());
        }
        let temporary = temporary_path(&files.journal(), files, data_dir);
        let _ = remove(&temporary);
        self.next = Some(Writer::create(&temporary, newest, data_dir)?);
        (self.next_sealed_at, self.has_backlog) = (None, true);
        Ok(())
    }

    fn name_next(
        &mut self,
        JournalPlace { files, data_dir, .. }: &JournalPlace<'_>,
    ) -> io::Result<()> {
        let path = files.journal();
        if !increment::has_own_manifest(files, data_dir)? {
            return Err(dispute(&files.manifest(), data_dir));
        }
        synced::forget(data_dir)?;
        let temporary = temporary_path(&path, files, data_dir);
        release(&path, || {
            std::fs::rename(temporary, &path)?;
            // The former file is closed while `release` holds it, because the last close frees it.
            self.present = self.next.take();
            Ok(())
        })?;
        (self.syncing, self.error) = (self.next_sealed_at, None);
        let directory = files.append_only_dir();
        self.present.as_mut().map_or(Ok(()), |writer| writer.syncs.add_directory(&directory))
    }
}
