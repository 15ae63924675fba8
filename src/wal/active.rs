//! The segment that receives batches, how a new one is made, and the reserve for a full disk.
//!
//! The reserve is an empty file as large as a segment. When the disk has no room for a new segment, the
//! reserve becomes one. So a node on a full disk can still write a vote, and the entries that lead to
//! the next snapshot, which frees room. The reserve is called `reserve-<bytes>`, its size in 16
//! hexadecimal digits.

use super::jobs::{Jobs, SharedFile};
use super::segment::{self, BATCHES_OFFSET, COPY_OFFSET, FIRST_SECTOR};
use super::segment::{LogEnd, SegmentHeader};
use super::{Aligned, Disk, WalConfig, WalError, sector};
use raftkv_raft::{HardState, Index};
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::LazyLock;

/// A file for a new segment: that of a removed segment, or one full of zeros. Its blocks are allocated
/// and written already, so a sync writes nothing but data. On ext4 that takes less than half the time.
/// The file is called `spare-<the segment's number>`, or `spare-0`. A restart removes it.
pub struct Spare {
    pub name: String,
    pub capacity: u64,
    /// All sectors with batches have this salt. `None`: all sectors are zero.
    pub salt: Option<u32>,
}

/// The number in the name of a spare that was no segment. Those of segments begin at 1.
pub const NEW_SPARE: u64 = 0;

pub fn spare_name(number: u64) -> String {
    format!("spare-{number:016x}")
}

pub fn is_spare(name: &str) -> bool {
    name.strip_prefix("spare-").is_some_and(|number| u64::from_str_radix(number, 16).is_ok())
}

/// The name of a segment until its header is durable. At most one exists. A crash may leave it behind.
pub const UNFINISHED_SEGMENT: &str = "segment.tmp";
pub const UNFINISHED_RESERVE: &str = "reserve.tmp";

/// The most zeros in one write, in bytes. Each write waits for the disk.
pub const ZEROS_BYTES_MAX: u64 = 256 << 10;

/// A longer batch takes several writes, so that its sectors are no second copy of it in memory.
const WRITE_SECTORS_MAX: usize = (3 << 20) / sector::SECTOR_BYTES;

/// A write covers whole blocks of the file system, because Linux would not queue any other.
const BLOCK_SECTORS: u64 = 8;
const BLOCK_BYTES: u64 = BLOCK_SECTORS * sector::SECTOR_BYTES as u64;

/// Where in the stream the block begins that has this byte.
pub fn block_start(offset: u64) -> u64 {
    let sector = FIRST_SECTOR + offset / sector::DATA_BYTES as u64;
    (sector / BLOCK_SECTORS * BLOCK_SECTORS).saturating_sub(FIRST_SECTOR)
        * sector::DATA_BYTES as u64
}

/// The zeros that complete the block of a write with this end, in a file of `capacity` bytes.
fn padding_bytes(end: u64, capacity: u64) -> usize {
    (end.next_multiple_of(BLOCK_BYTES).min(capacity) - end) as usize
}

/// The segment that receives batches.
pub struct Active<F> {
    pub header: SegmentHeader,
    pub file: F,
    /// Where the next batch goes, in bytes of the stream.
    pub end: u64,
    /// The end of the stream, from the start of the block that `end` lies in.
    pub recent: Vec<u8>,
    /// The highest index of an entry in it; 0 if there is none.
    pub last_index: Index,
    /// A batch that found no room may have left bytes behind. This is where they end, in bytes of the
    /// stream; 0 if there are none.
    pub remains_end: u64,
}

impl<F> Active<F> {
    fn new(header: SegmentHeader, file: F) -> Self {
        Active { header, file, end: 0, recent: Vec::new(), last_index: 0, remains_end: 0 }
    }

    pub fn has_room_for(&self, frame_bytes: u64) -> bool {
        self.end + frame_bytes <= segment::room(self.header.capacity)
    }

    /// Writes a batch, from the start of the block that the log ends in. `image` is scratch
    /// space. It syncs nothing. Until [`Active::advance`], the next batch goes to the same place.
    pub fn write_batch<D: Disk<File = F>>(
        &mut self,
        disk: &mut D,
        batch: &[u8],
        hard_state: HardState,
        image: &mut Aligned,
    ) -> Result<(), WalError> {
        const SECTOR_BYTES: u64 = sector::SECTOR_BYTES as u64;
        self.remains_end = self.remains_end.max(self.end + batch.len() as u64);
        let (header, before) = (self.header, self.recent.len());
        assert!(self.has_room_for(batch.len() as u64), "a batch lies within its segment");
        assert_eq!(before as u64, self.end - block_start(self.end), "the last block is known");
        let first = self.first_sector() - (before / sector::DATA_BYTES) as u64;
        let shared_bytes = (sector::DATA_BYTES - self.partial_bytes()).min(batch.len());
        let (shared, rest) = batch.split_at(shared_bytes);
        let next = self.first_sector() + 1;
        // Further writes begin at a block.
        let further = next - next % BLOCK_SECTORS + WRITE_SECTORS_MAX as u64;
        let (rest, parts) =
            rest.split_at(rest.len().min((further - next) as usize * sector::DATA_BYTES));
        let sectors = image.begin(sector::encoded_bytes(rest) + 2 * BLOCK_BYTES as usize);
        let (start, mut offset) = (sectors.len(), first * SECTOR_BYTES);
        if first == FIRST_SECTOR {
            sectors.extend(header.encode());
            sectors.extend(segment::encode_copy(header.number, hard_state));
            offset = 0;
        }
        self.recent.extend_from_slice(shared);
        sector::encode(header.salt, first, &self.recent, sectors);
        self.recent.truncate(before);
        sector::encode(header.salt, next, rest, sectors);
        let end = offset + (sectors.len() - start) as u64;
        sectors.resize(sectors.len() + padding_bytes(end, header.capacity), 0);
        self.write(disk, offset, image.bytes())?;
        let parts = parts.chunks(WRITE_SECTORS_MAX * sector::DATA_BYTES);
        for (number, part) in (further..).step_by(WRITE_SECTORS_MAX).zip(parts) {
            let bytes = sector::encoded_bytes(part);
            let padding = padding_bytes(number * SECTOR_BYTES + bytes as u64, header.capacity);
            let sectors = image.begin(bytes + padding);
            sector::encode(header.salt, number, part, sectors);
            sectors.resize(sectors.len() + padding, 0);
            self.write(disk, number * SECTOR_BYTES, image.bytes())?;
        }
        Ok(())
    }

    /// The batch is on disk, or in flight.
    pub fn advance(&mut self, batch: &[u8]) {
        self.end += batch.len() as u64;
        self.remains_end = 0;
        let kept = (self.end - block_start(self.end)) as usize;
        if kept <= batch.len() {
            self.recent.clear();
        }
        self.recent.extend_from_slice(&batch[batch.len().saturating_sub(kept)..]);
    }

    /// The number of the sector that the log ends in.
    fn first_sector(&self) -> u64 {
        FIRST_SECTOR + self.end / sector::DATA_BYTES as u64
    }

    /// The bytes of the stream in that sector.
    fn partial_bytes(&self) -> usize {
        (self.end % sector::DATA_BYTES as u64) as usize
    }

    pub fn write_copy<D: Disk<File = F>>(
        &mut self,
        disk: &mut D,
        hard_state: HardState,
    ) -> Result<(), WalError> {
        let copy = segment::encode_copy(self.header.number, hard_state);
        self.write(disk, COPY_OFFSET, &copy)
    }

    pub fn write<D: Disk<File = F>>(
        &mut self,
        disk: &mut D,
        offset: u64,
        bytes: &[u8],
    ) -> Result<(), WalError> {
        disk.write_at(&mut self.file, offset, bytes)
            .map_err(|e| WalError::io("write", disk.path(&self.header.file_name()), e))
    }

    /// Ends the segment: it receives no more batches. Durably removes the remains of a batch that found
    /// no room, as they might pass for the last batch here. Also removes what the file held as an
    /// earlier segment, so that all sectors have one salt.
    pub fn close<D: Disk<File = F>>(&mut self, disk: &mut D) -> Result<(), WalError> {
        let was_used = self.header.old_salt.is_some();
        if !was_used && self.remains_end == 0 {
            return Ok(());
        }
        if self.remains_end > 0 && self.partial_bytes() > 0 {
            let (mut last, partial) = (Vec::new(), self.recent.len() - self.partial_bytes());
            sector::encode(
                self.header.salt,
                self.first_sector(),
                &self.recent[partial..],
                &mut last,
            );
            self.write(disk, self.first_sector() * sector::SECTOR_BYTES as u64, &last)?;
        }
        let sector_after = |end: u64| {
            (FIRST_SECTOR + end.div_ceil(sector::DATA_BYTES as u64)) * sector::SECTOR_BYTES as u64
        };
        let end = if was_used { self.header.capacity } else { sector_after(self.remains_end) };
        self.clear(disk, sector_after(self.end)..end)?;
        self.sync(disk)?;
        self.remains_end = 0;
        Ok(())
    }

    /// Writes zeros to a new segment, for the same reason as to a [`Spare`].
    pub fn fill<D: Disk<File = F>>(&mut self, disk: &mut D) -> Result<(), WalError> {
        match self.clear(disk, BATCHES_OFFSET..self.header.capacity) {
            Err(error) if error.is_full() => Ok(()),
            filled => filled,
        }
    }

    /// Writes zeros.
    pub fn clear<D: Disk<File = F>>(
        &mut self,
        disk: &mut D,
        bytes: Range<u64>,
    ) -> Result<(), WalError> {
        clear(disk, &mut self.file, &self.header.file_name(), bytes)
    }

    pub fn sync<D: Disk<File = F>>(&mut self, disk: &mut D) -> Result<(), WalError> {
        disk.sync_data(&mut self.file)
            .map_err(|e| WalError::io("sync", disk.path(&self.header.file_name()), e))
    }
}

/// Why there is no new segment.
pub enum NoSegment {
    /// The disk has no room. Nothing has changed.
    Full(WalError),
    Failed(WalError),
}

impl From<WalError> for NoSegment {
    fn from(error: WalError) -> Self {
        if error.is_full() { NoSegment::Full(error) } else { NoSegment::Failed(error) }
    }
}

impl NoSegment {
    pub fn into_error(self) -> WalError {
        match self {
            NoSegment::Full(error) | NoSegment::Failed(error) => error,
        }
    }
}

/// The reserve's size in bytes, if there is a reserve.
pub type Reserve = Option<u64>;

/// Makes a segment, and then its name, durable. Only after that may a batch go into it. Uses a spare
/// file if one fits. On a full disk it uses the reserve, if that is large enough.
pub fn create_segment<D: Disk>(
    disk: &mut Jobs<D>,
    config: &WalConfig,
    number: u64,
    start: LogEnd,
    frame_bytes: u64,
    (spares, reserve): (&mut VecDeque<Spare>, &mut Reserve),
) -> Result<Active<SharedFile<D>>, NoSegment> {
    let capacity = segment::capacity_for(config, frame_bytes);
    let header = SegmentHeader::new(number, capacity, config, start);
    let fits = |spare: &Spare| spare.capacity == capacity && spare.salt != Some(header.salt);
    if spares.front().is_some_and(fits)
        && let Some(spare) = spares.pop_front()
    {
        let header = SegmentHeader { old_salt: spare.salt, ..header };
        match or_remove(disk, &spare.name, |disk| from_spare(disk, &spare, header)) {
            Err(NoSegment::Full(_)) => {}
            made => return made,
        }
    }
    let made = or_remove(disk, UNFINISHED_SEGMENT, |disk| {
        let file = create_prepared(disk, UNFINISHED_SEGMENT, capacity, &front(&header))?;
        name_segment(disk, UNFINISHED_SEGMENT, header, file)
    });
    let error = match made {
        Err(NoSegment::Full(error)) => error,
        made => return made,
    };
    match *reserve {
        Some(capacity) if segment::room(capacity) >= frame_bytes => {
            let name = reserve_name(capacity);
            let header = SegmentHeader::new(number, capacity, config, start);
            let file = prepare_reserve(disk, &name, capacity, &front(&header))?;
            rename(disk, &name, &header.file_name())?;
            *reserve = None;
            sync_new_name(disk, &header.file_name())?;
            Ok(Active::new(header, file))
        }
        _ => Err(NoSegment::Full(error)),
    }
}

/// The first write of a segment.
fn front(header: &SegmentHeader) -> Vec<u8> {
    let mut front = header.front();
    front.resize(front.len() + padding_bytes(BATCHES_OFFSET, header.capacity), 0);
    front
}

/// Makes a file. If the disk has no room for it, removes what is there.
pub fn or_remove<D: Disk, T>(
    disk: &mut Jobs<D>,
    name: &str,
    make: impl FnOnce(&mut Jobs<D>) -> Result<T, WalError>,
) -> Result<T, NoSegment> {
    let made = make(disk).map_err(NoSegment::from);
    if let Err(NoSegment::Full(_)) = &made {
        disk.discard_if_there(name).map_err(NoSegment::Failed)?;
    }
    made
}

/// This may fail for lack of room: on some file systems even overwriting needs room.
fn from_spare<D: Disk>(
    disk: &mut Jobs<D>,
    spare: &Spare,
    header: SegmentHeader,
) -> Result<Active<SharedFile<D>>, WalError> {
    let opened = disk.open(&spare.name, spare.capacity);
    let mut file = opened.map_err(|e| WalError::io("open", disk.path(&spare.name), e))?;
    write_front(disk, &mut file, &spare.name, &front(&header))?;
    name_segment(disk, &spare.name, header, file)
}

/// A file of `bytes` that begins with `front`. Its content is durable, its name is not yet.
fn create_prepared<D: Disk>(
    disk: &mut D,
    name: &str,
    bytes: u64,
    front: &[u8],
) -> Result<D::File, WalError> {
    let created = disk.create(name, bytes);
    let mut file = created.map_err(|e| WalError::io("create", disk.path(name), e))?;
    write_front(disk, &mut file, name, front)?;
    Ok(file)
}

/// Writes the header while the file still has the reserve's name: it stays a reserve until it is
/// renamed. Fills the rest with zeros again, because sectors that have rotted since must not pass for a
/// damaged log.
fn prepare_reserve<D: Disk>(
    disk: &mut D,
    name: &str,
    capacity: u64,
    front: &[u8],
) -> Result<D::File, WalError> {
    let opened = disk.open(name, capacity);
    let mut file = opened.map_err(|e| WalError::io("open", disk.path(name), e))?;
    clear(disk, &mut file, name, front.len() as u64..capacity)?;
    write_front(disk, &mut file, name, front)?;
    Ok(file)
}

pub fn clear<D: Disk>(
    disk: &mut D,
    file: &mut D::File,
    name: &str,
    bytes: Range<u64>,
) -> Result<(), WalError> {
    static ZEROS: LazyLock<Aligned> = LazyLock::new(|| {
        let mut zeros = Aligned::default();
        zeros.fill(ZEROS_BYTES_MAX as usize);
        zeros
    });
    for at in bytes.clone().step_by(ZEROS_BYTES_MAX as usize) {
        let part = (bytes.end - at).min(ZEROS_BYTES_MAX) as usize;
        disk.write_at(file, at, &ZEROS.bytes()[..part])
            .map_err(|e| WalError::io("write", disk.path(name), e))?;
    }
    Ok(())
}

fn write_front<D: Disk>(
    disk: &mut D,
    file: &mut D::File,
    name: &str,
    front: &[u8],
) -> Result<(), WalError> {
    if !front.is_empty() {
        disk.write_at(file, 0, front).map_err(|e| WalError::io("write", disk.path(name), e))?;
    }
    disk.sync_data(file).map_err(|e| WalError::io("sync", disk.path(name), e))
}

fn name_segment<D: Disk>(
    disk: &mut Jobs<D>,
    from: &str,
    header: SegmentHeader,
    file: SharedFile<D>,
) -> Result<Active<SharedFile<D>>, WalError> {
    rename(disk, from, &header.file_name())?;
    sync_new_name(disk, &header.file_name())?;
    Ok(Active::new(header, file))
}

/// If the disk is too full for this sync, the file goes, so that the next attempt has its space.
fn sync_new_name<D: Disk>(disk: &mut Jobs<D>, name: &str) -> Result<(), WalError> {
    or_remove(disk, name, sync_dir).map_err(NoSegment::into_error)
}

pub fn give_name<D: Disk>(disk: &mut D, from: &str, to: &str) -> Result<(), WalError> {
    rename(disk, from, to)?;
    sync_dir(disk)
}

fn rename<D: Disk>(disk: &mut D, from: &str, to: &str) -> Result<(), WalError> {
    disk.rename(from, to).map_err(|e| WalError::io("rename", disk.path(from), e))
}

fn sync_dir<D: Disk>(disk: &mut D) -> Result<(), WalError> {
    disk.sync_dir().map_err(|e| WalError::io("sync", disk.path(""), e))
}

/// Makes the reserve if there is none and if there is room for it.
pub fn fill_reserve<D: Disk>(
    disk: &mut Jobs<D>,
    config: &WalConfig,
    reserve: &mut Reserve,
) -> Result<(), WalError> {
    if reserve.is_some() {
        return Ok(());
    }
    let bytes = segment::capacity_for(config, 0);
    let made = or_remove(disk, UNFINISHED_RESERVE, |disk| {
        create_prepared(disk, UNFINISHED_RESERVE, bytes, &[])?;
        rename(disk, UNFINISHED_RESERVE, &reserve_name(bytes))?;
        sync_new_name(disk, &reserve_name(bytes))
    });
    match made {
        Ok(()) => *reserve = Some(bytes),
        Err(NoSegment::Full(_)) => {}
        Err(NoSegment::Failed(error)) => return Err(error),
    }
    Ok(())
}

pub fn reserve_name(bytes: u64) -> String {
    format!("reserve-{bytes:016x}")
}

/// The size in a reserve's name; `None` for every name that [`reserve_name`] does not make.
pub fn reserve_in(name: &str) -> Option<u64> {
    let bytes = u64::from_str_radix(name.strip_prefix("reserve-")?, 16).ok()?;
    let is_possible = bytes.is_multiple_of(sector::SECTOR_BYTES as u64)
        && (BATCHES_OFFSET..=super::MAX_SEGMENT_BYTES).contains(&bytes);
    (is_possible && reserve_name(bytes) == name).then_some(bytes)
}
