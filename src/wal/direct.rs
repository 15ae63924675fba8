//! Writing past the page cache.
//!
//! A segment is read again only after a restart, or for a follower that lags. Through the page cache,
//! the kernel would first copy each write, and then write whole pages for a part of one. A direct write
//! of whole sectors goes straight from memory to the disk. And a restart reads what the disk has, not
//! what the kernel remembers of a write that failed.
//!
//! A direct write can also be durable by itself, which saves the sync and its wake-up. That is left to
//! ext4 and XFS. Other file systems may drop the flag, as FUSE can, or block the submission until the
//! disk is done.

use super::InFlight;
use super::sector::SECTOR_BYTES;
use raftkv_host::aio;
use raftkv_host::aligned::{Aligned, is_aligned};
use rustix::fs::{AtFlags, FsWord, OFlags, StatxFlags, fcntl_getfl, fcntl_setfl, fstatfs, statx};
use std::cell::Cell;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::rc::Rc;

/// The most bytes in one direct write. Longer ones are split.
const DIRECT_BYTES_MAX: usize = 1 << 20;
/// What `statfs` calls ext4 and XFS.
const DURABLE_FILE_SYSTEMS: [FsWord; 2] = [0xEF53, 0x5846_5342];

/// A file open for writing.
pub struct OpenFile {
    pub file: Rc<File>,
    /// Its writes go past the page cache. A submitted write may end that.
    is_direct: Rc<Cell<bool>>,
    has_durable_writes: bool,
}

impl OpenFile {
    /// A file of `bytes` bytes. If its length is a multiple of a sector, the caller should write whole
    /// sectors.
    pub fn new(file: File, bytes: u64) -> OpenFile {
        let has_sectors = bytes > 0 && bytes.is_multiple_of(SECTOR_BYTES as u64);
        // Some file systems have no direct writes. Then it is a file like any other.
        let is_direct = has_sectors && set_direct(&file, true).is_ok();
        let has_durable_writes = is_direct && queues_durable_writes(&file);
        OpenFile { file: Rc::new(file), is_direct: Rc::new(is_direct.into()), has_durable_writes }
    }

    pub(super) fn can_write_durably(&self) -> bool {
        self.has_durable_writes && self.is_direct.get() && aio::has_durable_writes()
    }

    /// Writes all of `bytes`. `memory` is scratch space that the caller should reuse.
    pub fn write_at(
        &mut self,
        memory: &mut Aligned,
        mut offset: u64,
        bytes: &[u8],
    ) -> io::Result<()> {
        for part in bytes.chunks(DIRECT_BYTES_MAX) {
            self.write_part(memory, offset, part)?;
            offset += part.len() as u64;
        }
        Ok(())
    }

    pub(super) fn submit_write(
        &self,
        offset: u64,
        bytes: &Rc<Aligned>,
        is_durable: bool,
    ) -> SubmittedWrite {
        let submit = if is_durable { aio::write_durably } else { aio::write };
        SubmittedWrite {
            request: submit(&self.file, offset, bytes),
            file: Rc::clone(&self.file),
            is_direct: Rc::clone(&self.is_direct),
            offset,
            bytes: Rc::clone(bytes),
            is_durable,
        }
    }

    fn write_part(&mut self, memory: &mut Aligned, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if self.is_direct.get() {
            let bytes = if is_aligned(bytes) { bytes } else { memory.copy(bytes) };
            match self.file.write_all_at(bytes, offset) {
                // This disk has larger sectors, or these were not whole ones. The kernel refused before
                // it wrote anything.
                Err(e) if e.kind() == io::ErrorKind::InvalidInput => {
                    set_direct(&self.file, false)?;
                    self.is_direct.set(false);
                }
                written => return written,
            }
        }
        self.file.write_all_at(bytes, offset)
    }
}

pub(super) struct SubmittedWrite {
    request: aio::Request,
    file: Rc<File>,
    is_direct: Rc<Cell<bool>>,
    offset: u64,
    bytes: Rc<Aligned>,
    is_durable: bool,
}

impl SubmittedWrite {
    /// Writes what the kernel has left out. After a short write, that call finds the error.
    fn complete(&self, written: io::Result<usize>) -> io::Result<()> {
        let written = match written {
            // See `OpenFile::write_part`.
            Err(e) if e.kind() == io::ErrorKind::InvalidInput => {
                set_direct(&self.file, false)?;
                self.is_direct.set(false);
                0
            }
            written => written?,
        };
        let rest = &self.bytes.bytes()[written..];
        self.file.write_all_at(rest, self.offset + written as u64)?;
        if self.is_durable && !rest.is_empty() { self.file.sync_data() } else { Ok(()) }
    }
}

impl InFlight for SubmittedWrite {
    fn poll(&mut self) -> Option<io::Result<()>> {
        self.request.poll().map(|written| self.complete(written))
    }

    fn wait(&mut self) -> io::Result<()> {
        let written = self.request.wait();
        self.complete(written)
    }
}

fn queues_durable_writes(file: &File) -> bool {
    // With `data=journal` or encryption, ext4 accepts `O_DIRECT` and uses the page cache all the same.
    // Linux says so since 6.1.
    let is_cached = statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).is_ok_and(|it| {
        it.stx_mask & StatxFlags::DIOALIGN.bits() != 0 && it.stx_dio_offset_align == 0
    });
    !is_cached && fstatfs(file).is_ok_and(|it| DURABLE_FILE_SYSTEMS.contains(&it.f_type))
}

fn set_direct(file: &File, is_direct: bool) -> io::Result<()> {
    let mut flags = fcntl_getfl(file)?;
    flags.set(OFlags::DIRECT, is_direct);
    Ok(fcntl_setfl(file, flags)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftkv_host::aligned::ALIGNMENT;
    use std::fs;

    const SECTOR: u64 = SECTOR_BYTES as u64;

    /// What a file of `bytes` bytes holds after writes at these places.
    fn written(test: &str, bytes: u64, writes: &[(u64, &[u8])]) -> Vec<u8> {
        let name = format!("raftkv-direct-{test}-{}", std::process::id());
        let path = std::env::temp_dir().join(name);
        let file = File::create(&path).unwrap();
        file.set_len(bytes).unwrap();
        let mut file = OpenFile::new(file, bytes);
        let mut memory = Aligned::default();
        for (offset, part) in writes {
            file.write_at(&mut memory, *offset, part).unwrap();
        }
        let content = fs::read(&path).unwrap();
        fs::remove_file(&path).unwrap();
        content
    }

    #[test]
    fn whole_sectors_of_any_number_are_where_they_were_written() {
        let long: Vec<u8> = (0..DIRECT_BYTES_MAX + 3 * SECTOR_BYTES).map(|n| n as u8 | 1).collect();
        let short = [7; 2 * SECTOR_BYTES];
        let bytes = long.len() as u64 + 4 * SECTOR;
        let content = written("whole", bytes, &[(2 * SECTOR, &long), (SECTOR, &short)]);
        assert_eq!(content.len() as u64, bytes);
        let (front, rest) = content.split_at(SECTOR_BYTES);
        let (twos, rest) = rest.split_at(short.len());
        let (longs, end) = rest.split_at(long.len() - SECTOR_BYTES);
        assert!(front.iter().chain(end).all(|&byte| byte == 0));
        assert_eq!((twos, longs), (&short[..], &long[SECTOR_BYTES..]));
    }

    #[test]
    fn what_is_begun_lies_right_however_much_it_becomes() {
        for length in [1, SECTOR_BYTES, 3 * ALIGNMENT, DIRECT_BYTES_MAX + SECTOR_BYTES] {
            let mut image = Aligned::default();
            image.begin(length).resize(ALIGNMENT, 1);
            image.begin(length).extend(std::iter::repeat_n(2, length));
            assert_eq!(image.bytes(), vec![2; length]);
            assert!(image.bytes().chunks(DIRECT_BYTES_MAX).all(is_aligned), "{length} bytes");
        }
    }

    #[test]
    fn what_cannot_go_past_the_page_cache_goes_through_it() {
        let parts: [(u64, &[u8]); 3] =
            [(0, &[1; SECTOR_BYTES]), (SECTOR - 2, &[2; 5]), (2 * SECTOR, &[3; SECTOR_BYTES])];
        let content = written("parts", 3 * SECTOR, &parts);
        let (first, rest) = content.split_at(SECTOR_BYTES - 2);
        let (part, rest) = rest.split_at(5);
        let (between, last) = rest.split_at(SECTOR_BYTES - 3);
        assert_eq!((first, part), (&[1; SECTOR_BYTES - 2][..], &[2; 5][..]));
        assert_eq!((between, last), (&[0; SECTOR_BYTES - 3][..], &[3; SECTOR_BYTES][..]));
    }

    /// A second attempt through the page cache would hide the error of the disk.
    #[test]
    fn a_direct_write_that_fails_is_not_tried_in_another_way() {
        let mut file = OpenFile::new(File::open("/dev/null").unwrap(), 0);
        file.is_direct.set(true);
        assert!(file.write_at(&mut Aligned::default(), 0, &[1; SECTOR_BYTES]).is_err());
        assert!(file.is_direct.get());
    }

    /// This device takes every write, and refuses every sync.
    #[test]
    fn what_a_durable_write_has_left_out_is_written_and_synced() {
        let file = OpenFile::new(File::options().write(true).open("/dev/null").unwrap(), 0);
        let mut bytes = Aligned::default();
        bytes.fill(2 * SECTOR_BYTES);
        let bytes = Rc::new(bytes);
        let is_synced = |is_durable, written| {
            file.submit_write(0, &bytes, is_durable).complete(written).is_err()
        };
        assert!(is_synced(true, Ok(0)) && is_synced(true, Ok(SECTOR_BYTES)));
        assert!(is_synced(true, Err(io::ErrorKind::InvalidInput.into())));
        assert!(!is_synced(true, Ok(2 * SECTOR_BYTES)) && !is_synced(false, Ok(SECTOR_BYTES)));
    }
}
