//! The room that the log takes on the disk. When a snapshot covers the oldest segments, they are
//! removed, and some of their files are kept for new segments. When the disk is full, a reserve provides
//! one more segment.

use super::active::{self, NEW_SPARE, NoSegment, Spare, ZEROS_BYTES_MAX};
use super::jobs::DiskQueue;
use super::{Disk, Wal, WalError, segment};
use raftkv_raft::Index;

/// The most files of removed segments that are kept for new ones: more than a snapshot frees with the
/// default sizes, which is 8 or 9. So a busy node writes no zeros.
pub const SPARES_MAX: usize = 12;

/// A new spare, while zeros are written to it.
pub struct Preparing<F> {
    file: F,
    /// In bytes.
    written: u64,
}

impl<D: Disk> Wal<D> {
    /// Removes the oldest segments, as long as they hold no entry above `upto`. The active segment
    /// always stays.
    ///
    /// # Errors
    ///
    /// As [`Wal::compact_some`].
    pub fn compact(&mut self, upto: Index) -> Result<(), WalError> {
        self.compact_some(upto, usize::MAX).map(|_| ())
    }

    /// Like `compact`, but for at most `segments_max` of them. Returns whether no more can be removed.
    ///
    /// # Errors
    ///
    /// An error of the disk, which is final.
    ///
    /// # Panics
    ///
    /// If no finished snapshot reaches `upto`, because the log then has the only copy of the entries.
    pub fn compact_some(&mut self, upto: Index, segments_max: usize) -> Result<bool, WalError> {
        self.check_running()?;
        let snapshot = self.snapshots().last().map_or(0, |file| file.position.index);
        assert!(upto <= snapshot, "compacted up to {upto}, but the snapshot ends at {snapshot}");
        let useless = self.closed.iter().take_while(|closed| closed.last_index <= upto).count();
        let useless = useless.min(self.closed.len() - usize::from(self.is_beginning_segment()));
        if useless == 0 {
            return Ok(true);
        }
        let compacted = self.remove_oldest(useless.min(segments_max));
        self.or_stop(compacted)?;
        if useless <= segments_max {
            self.shape.forget_before(upto);
        }
        self.fill_reserve()?;
        Ok(useless <= segments_max)
    }

    /// Removes the files that are kept for new segments, when the disk is short of room.
    ///
    /// # Errors
    ///
    /// An error of the disk, which is final.
    pub fn drop_spares(&mut self) -> Result<(), WalError> {
        self.check_running()?;
        self.cancel_queue(DiskQueue::Spare, &active::spare_name(NEW_SPARE))?;
        let mut names: Vec<_> = self.spares.drain(..).map(|spare| spare.name).collect();
        names.extend(self.preparing.take().map(|_| active::spare_name(NEW_SPARE)));
        for name in names {
            let removed = self.disk.discard(&name);
            self.or_stop(removed)?;
        }
        Ok(())
    }

    /// Without a spare, prepares one while the active segment fills. Call this in every turn: it writes
    /// a small part at most, and mostly nothing. `may_begin`: the disk has room for another file.
    ///
    /// # Errors
    ///
    /// An error of the disk, except that it is full. It is final.
    pub fn prepare_spare(&mut self, may_begin: bool) -> Result<(), WalError> {
        self.prepare_spare_for(self.active.end, may_begin)
    }

    /// Ends the active segment before it is full, so that a snapshot can replace it. The next one has
    /// nothing of an earlier segment, and neither has any spare. With `wants_zeros`, this returns false
    /// until it has prepared a spare. No sync may be in flight.
    pub fn end_segment(&mut self, wants_zeros: bool) -> Result<bool, WalError> {
        self.check_running()?;
        assert!(!self.is_syncing(), "the batch in flight belongs to the active segment");
        while let Some(at) = self.spares.iter().position(|spare| spare.salt.is_some()) {
            let used = self.spares.remove(at).expect("it was just found");
            self.remove_if_there(&used.name)?;
        }
        if self.active.end == 0 || self.is_low() {
            return Ok(true);
        }
        if wants_zeros && self.spares.is_empty() {
            return self.prepare_spare_for(self.segment_bytes(), true).map(|()| false);
        }
        match self.begin_segment() {
            // The file will be removed, because a spare would keep its values.
            Ok(()) => self.closed.back_mut().expect("it was just closed").salt = None,
            Err(NoSegment::Full(_)) => {}
            Err(NoSegment::Failed(error)) => return self.or_stop(Err(error)),
        }
        Ok(true)
    }

    pub fn active_segment(&self) -> u64 {
        self.active.header.number
    }

    /// Goes on with the spare as if the active segment had `used_bytes`.
    #[inline]
    fn prepare_spare_for(&mut self, used_bytes: u64, may_begin: bool) -> Result<(), WalError> {
        self.check_running()?;
        let capacity = self.segment_bytes();
        let written = self.preparing.as_ref().map_or(0, |new| new.written);
        let next = (written + ZEROS_BYTES_MAX).min(capacity);
        // It is done when half of the active segment is left, and begins late enough that an idle node
        // needs no memory for zeros.
        let is_due = next <= 2 * used_bytes;
        let begins = may_begin && !self.is_beginning_segment();
        let writes = is_due
            && (begins || self.preparing.is_some())
            && written < capacity
            && self.spares.is_empty()
            && !self.is_low()
            && !self.disk.is_busy(DiskQueue::Spare);
        if !writes && !self.disk.is_busy(DiskQueue::Spare) {
            return Ok(());
        }
        let (name, preparing) = (active::spare_name(NEW_SPARE), &mut self.preparing);
        let is_idle = active::or_remove(&mut self.disk, &name, |disk| {
            if writes {
                disk.record(DiskQueue::Spare, |disk| prepare_part(disk, preparing, capacity))?;
            }
            disk.poll(DiskQueue::Spare).map_err(|error| error.of(disk.path(&name)))
        });
        match is_idle {
            Ok(is_idle) => {
                if self.preparing.take_if(|new| is_idle && new.written == capacity).is_some() {
                    self.spares.push_back(Spare { name, capacity, salt: None });
                }
                Ok(())
            }
            // Then the next segment is made without it.
            Err(NoSegment::Full(_)) => {
                self.preparing = None;
                self.cancel_queue(DiskQueue::Spare, &name)
            }
            Err(NoSegment::Failed(error)) => self.or_stop(Err(error)),
        }
    }

    /// Bytes that a new segment needs.
    pub fn segment_bytes(&self) -> u64 {
        segment::capacity_for(&self.config, 0)
    }

    /// Whether the reserve is used up: the disk was full, and the next new segment may not be possible.
    pub fn is_low(&self) -> bool {
        self.reserve.is_none()
    }

    /// Free room on the disk in bytes, including files that are being removed or only kept for an
    /// undo. `None` if it is unknown.
    ///
    /// # Errors
    ///
    /// An error of the disk; nothing has happened.
    pub fn free_bytes(&self) -> Result<Option<u64>, WalError> {
        let free = self.disk.free_bytes();
        let free =
            free.map_err(|e| WalError::io("ask for the free space on", self.disk.path(""), e))?;
        Ok(free.map(|bytes| {
            bytes.saturating_add(self.disk.leaving_bytes()).saturating_add(self.undo.bytes)
        }))
    }

    /// Makes the reserve again, if it is used up and the disk has room for it. This is cheap if there is
    /// no room, so call it now and then while [`Wal::is_low`].
    ///
    /// # Errors
    ///
    /// An error of the disk, except that it is full. It is final.
    pub fn fill_reserve(&mut self) -> Result<(), WalError> {
        self.check_running()?;
        if self.is_beginning_segment() {
            return Ok(());
        }
        let filled = active::fill_reserve(&mut self.disk, &self.config, &mut self.reserve);
        self.or_stop(filled)
    }

    /// Frees at once all that the log can do without, even the reserve.
    pub(super) fn free_all_spare_room(&mut self) -> Result<(), WalError> {
        self.drop_undo()?;
        self.drop_spares()?;
        if let Some(bytes) = self.reserve.take() {
            self.remove_if_there(&active::reserve_name(bytes))?;
        }
        match self.disk.finish(DiskQueue::Directory).map_err(|error| error.of(self.disk.path(""))) {
            Err(error) if error.is_full() => return Ok(()),
            synced => self.or_stop(synced)?,
        }
        while self.is_freeing() && !self.disk.is_busy(DiskQueue::Directory) {
            self.free_some()?;
        }
        Ok(())
    }

    /// Bytes allocated on disk for all segments.
    pub fn bytes_on_disk(&self) -> u64 {
        let closed: u64 = self.closed.iter().map(|closed| closed.bytes).sum();
        closed + self.active.header.capacity
    }

    pub fn segments(&self) -> usize {
        self.closed.len() + 1
    }

    /// Removes the oldest first, so that a crash usually leaves a log that only begins later. Recovery
    /// accepts it with any of them missing. Some of the files are kept for new segments, while the disk
    /// has room.
    fn remove_oldest(&mut self, count: usize) -> Result<(), WalError> {
        for closed in self.closed.drain(..count).collect::<Vec<_>>() {
            let segment = closed.salt.map(|salt| (closed.number, salt));
            self.retire(segment::file_name(closed.number), closed.bytes, segment)?;
        }
        let first = self.first_segment();
        self.places.forget_before(first.saturating_sub(self.undo.readable_segments()));
        self.sync_dir_soon()
    }
}

/// Writes some more zeros, and syncs the file after the last ones.
fn prepare_part<D: Disk>(
    disk: &mut D,
    preparing: &mut Option<Preparing<D::File>>,
    capacity: u64,
) -> Result<(), WalError> {
    let name = active::spare_name(NEW_SPARE);
    let path = disk.path(&name);
    let new = match preparing {
        Some(new) => new,
        None => {
            let file = disk.create(&name, capacity);
            let file = file.map_err(|e| WalError::io("create", path.clone(), e))?;
            preparing.insert(Preparing { file, written: 0 })
        }
    };
    let upto = (new.written + ZEROS_BYTES_MAX).min(capacity);
    active::clear(disk, &mut new.file, &name, new.written..upto)?;
    new.written = upto;
    if upto < capacity {
        return Ok(());
    }
    disk.sync_data(&mut new.file).map_err(|e| WalError::io("sync", path, e))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{FileDisk, SnapshotKind, WalConfig};
    use raftkv_raft::{Entry, Payload, Position};

    /// Otherwise each election would take memory until the next start.
    #[test]
    fn the_terms_of_removed_segments_are_forgotten() {
        let path = std::env::temp_dir().join(format!("raftkv-room-{}", std::process::id()));
        let config = WalConfig { segment_bytes: 2048, salt_seed: 7 };
        let (mut wal, _) = Wal::open(FileDisk::open(&path).unwrap(), config).unwrap();
        for index in 1..=4 {
            let payload = Payload::Command(vec![7; 900].into());
            wal.append_entries(&[Entry { term: index, index, payload }]);
            wal.sync().unwrap();
        }
        wal.begin_snapshot(SnapshotKind::Own, Position { index: 3, term: 3 }).unwrap();
        wal.finish_snapshot(SnapshotKind::Own).unwrap();
        assert!(wal.compact_some(3, 3).unwrap());
        assert_eq!([2, 3, 4].map(|index| wal.shape.term_at(index)), [None, Some(3), Some(4)]);
        std::fs::remove_dir_all(&path).unwrap();
    }
}
