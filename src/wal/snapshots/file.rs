//! One snapshot file: opaque bytes, the *payload*, with a checksum per block. So each part can be read
//! and verified on its own, and the whole payload is never in memory.
//!
//! ```text
//! header (64 bytes, written last)
//!     0   8  magic "RAFTKVSN"
//!     8   4  format version, 1
//!    12   4  salt: where the CRCs of this file's blocks begin, instead of at 0
//!    16   8  index of the last entry that the snapshot includes
//!    24   8  the term of that entry
//!    32   8  payload length in bytes
//!    40   4  CRC of the whole payload
//!    44  16  zero
//!    60   4  CRC of bytes 0..60
//! block, as many as the payload needs
//!     0   4  length in bytes: 65536, or in the last block what is left (never 0)
//!     4   .  that part of the payload
//!     .   4  CRC of the block's number (8 bytes, from 0), its length and its data, salted
//! ```
//!
//! Integers are big-endian, CRC is CRC32C. Nothing follows the last block. All blocks but the last are
//! equally long, so the block that holds a given byte is found by arithmetic. The header is written when
//! the payload is complete; until then its place is zero, and the file has a temporary name.

use crate::active::give_name;
use crate::jobs::{DiskQueue, Jobs};
use crate::{Disk, WalError};
use raftkv_raft::Position;
use raftkv_util::codec::{Malformed, Reader, put_u32, put_u64};

/// Bytes of payload in each block but the last.
pub const BLOCK_BYTES: usize = 64 << 10;

/// A sync begins when so many bytes of a snapshot are unsynced. Every sync waits for the file system's
/// journal, however little there is to write, so not every piece is synced.
pub const SYNC_BYTES: usize = 512 << 10;
/// The most bytes that gather behind a sync in flight. The log's next sync may have to wait for them.
const BACKLOG_BYTES_MAX: usize = 8 * SYNC_BYTES;

const HEADER_BYTES: usize = 64;
/// The length precedes a block's data, and the CRC follows it.
const FRAME_BYTES: usize = BLOCK_BYTES + 4 + 4;
const COVERED_BYTES: usize = HEADER_BYTES - 4;
const MAGIC: &[u8; 8] = b"RAFTKVSN";
pub const VERSION: u32 = 1;
/// Blocks per read when a whole file is checked.
const CHECK_BLOCKS: u64 = 4;

/// A finished snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotFile {
    /// The last entry that it includes.
    pub position: Position,
    pub payload_bytes: u64,
}

/// Why a file is not the snapshot that it should be.
pub enum SnapshotProblem {
    Bad {
        offset: u64,
        what: String,
    },
    /// An error of the disk, or a newer format version. It says nothing about the content.
    Error(WalError),
}

impl SnapshotProblem {
    fn bad(offset: u64, what: impl Into<String>) -> Self {
        SnapshotProblem::Bad { offset, what: what.into() }
    }
}

pub fn file_name(position: Position) -> String {
    format!("snapshot-{:016x}-{:016x}", position.index, position.term)
}

/// The position in a snapshot's name; `None` for every name that [`file_name`] does not make.
pub fn position_in(name: &str) -> Option<Position> {
    let (index, term) = name.strip_prefix("snapshot-")?.split_once('-')?;
    let hex = |digits| u64::from_str_radix(digits, 16).ok();
    let position = Position { index: hex(index)?, term: hex(term)? };
    (file_name(position) == name).then_some(position)
}

/// The position that the first bytes of a file claim, if they are those of a snapshot.
pub(crate) fn position_in_header(front: &[u8]) -> Option<Position> {
    let mut reader = Reader::new(front.strip_prefix(MAGIC)?.get(8..)?);
    Some(Position { index: reader.u64("index").ok()?, term: reader.u64("term").ok()? })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SnapshotHeader {
    pub file: SnapshotFile,
    salt: u32,
    payload_crc: u32,
}

impl SnapshotHeader {
    pub fn file_name(&self) -> String {
        file_name(self.file.position)
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(HEADER_BYTES);
        out.extend_from_slice(MAGIC);
        put_u32(&mut out, VERSION);
        put_u32(&mut out, self.salt);
        put_u64(&mut out, self.file.position.index);
        put_u64(&mut out, self.file.position.term);
        put_u64(&mut out, self.file.payload_bytes);
        put_u32(&mut out, self.payload_crc);
        out.resize(COVERED_BYTES, 0);
        let crc = crc32c::crc32c(&out);
        put_u32(&mut out, crc);
        out
    }

    /// Checks the CRC before it trusts the version. The inner error is a newer format version.
    fn decode(bytes: &[u8]) -> Result<Result<SnapshotHeader, u32>, Malformed> {
        let mut reader = Reader::new(bytes);
        let covered = reader.take(COVERED_BYTES, "header: it is incomplete")?;
        let crc = reader.u32("header: it is incomplete")?;
        let mut reader = Reader::new(covered);
        if reader.take(MAGIC.len(), "magic")? != MAGIC {
            return Err(Malformed("header: it does not begin like a snapshot's"));
        }
        if crc32c::crc32c(covered) != crc {
            return Err(Malformed("header: its checksum is wrong"));
        }
        match reader.u32("version")? {
            VERSION => {}
            other => return Ok(Err(other)),
        }
        let salt = reader.u32("salt")?;
        let index = reader.u64("index")?;
        let term = reader.u64("term")?;
        let payload_bytes = reader.u64("payload length")?;
        let payload_crc = reader.u32("payload CRC")?;
        let file = SnapshotFile { position: Position { index, term }, payload_bytes };
        Ok(Ok(SnapshotHeader { file, salt, payload_crc }))
    }

    /// Reads the header of a snapshot by its name.
    pub fn read<D: Disk>(disk: &D, position: Position) -> Result<SnapshotHeader, SnapshotProblem> {
        SnapshotHeader::read_named(disk, file_name(position), position)
    }

    /// The same for a file that was renamed.
    pub(crate) fn read_named<D: Disk>(
        disk: &D,
        name: String,
        position: Position,
    ) -> Result<SnapshotHeader, SnapshotProblem> {
        let bytes = read_at(disk, &name, 0, HEADER_BYTES)?;
        let header = SnapshotHeader::decode(&bytes)
            .map_err(|malformed| SnapshotProblem::bad(0, malformed.to_string()))?
            .map_err(|version| {
                SnapshotProblem::Error(WalError::UnknownVersion { file: disk.path(&name), version })
            })?;
        if header.file.position != position {
            return Err(SnapshotProblem::bad(16, "it is a snapshot under the name of another"));
        }
        Ok(header)
    }

    fn blocks(&self) -> u64 {
        self.file.payload_bytes.div_ceil(BLOCK_BYTES as u64)
    }

    /// Payload bytes in a block.
    fn bytes_in(&self, block: u64) -> usize {
        let before = block * BLOCK_BYTES as u64;
        (self.file.payload_bytes - before).min(BLOCK_BYTES as u64) as usize
    }

    /// Visits the payload of `count` blocks from `first` on, each of them checked.
    fn read_blocks<D: Disk>(
        &self,
        disk: &D,
        name: &str,
        first: u64,
        count: u64,
        visit: &mut dyn FnMut(&[u8]),
    ) -> Result<(), SnapshotProblem> {
        let at = offset_of(first);
        let wanted = (first..first + count).map(|block| self.bytes_in(block) + 8).sum();
        let bytes = read_at(disk, name, at, wanted)?;
        for (block, frame) in (first..first + count).zip(bytes.chunks(FRAME_BYTES)) {
            let data =
                open_frame(frame, self.salt, block, self.bytes_in(block)).map_err(|malformed| {
                    SnapshotProblem::bad(offset_of(block), malformed.to_string())
                })?;
            visit(data);
        }
        if bytes.len() < wanted {
            return Err(SnapshotProblem::bad(
                at + bytes.len() as u64,
                "the file ends here, too early",
            ));
        }
        Ok(())
    }

    /// Payload bytes from `offset` on, at most `bytes_max`; fewer at the end.
    pub fn read_payload<D: Disk>(
        &self,
        disk: &D,
        offset: u64,
        bytes_max: usize,
    ) -> Result<Vec<u8>, SnapshotProblem> {
        self.read_payload_named(disk, &self.file_name(), offset, bytes_max)
    }

    pub(crate) fn read_payload_named<D: Disk>(
        &self,
        disk: &D,
        name: &str,
        offset: u64,
        bytes_max: usize,
    ) -> Result<Vec<u8>, SnapshotProblem> {
        let end = offset.saturating_add(bytes_max as u64).min(self.file.payload_bytes);
        if offset >= end {
            return Ok(Vec::new());
        }
        let first = offset / BLOCK_BYTES as u64;
        let count = end.div_ceil(BLOCK_BYTES as u64) - first;
        let mut payload = Vec::with_capacity(count as usize * BLOCK_BYTES);
        self.read_blocks(disk, name, first, count, &mut |data| payload.extend_from_slice(data))?;
        let skipped = (offset - first * BLOCK_BYTES as u64) as usize;
        payload.truncate(skipped + (end - offset) as usize);
        payload.drain(..skipped);
        Ok(payload)
    }

    /// Reads everything once.
    pub fn check<D: Disk>(&self, disk: &D) -> Result<(), SnapshotProblem> {
        let mut crc = 0;
        let mut block = 0;
        while block < self.blocks() {
            let count = CHECK_BLOCKS.min(self.blocks() - block);
            self.read_blocks(disk, &self.file_name(), block, count, &mut |data| {
                crc = crc32c::crc32c_append(crc, data);
            })?;
            block += count;
        }
        if crc != self.payload_crc {
            return Err(SnapshotProblem::bad(40, "the payload's checksum is wrong"));
        }
        let end = HEADER_BYTES as u64 + self.blocks() * 8 + self.file.payload_bytes;
        let more = read_at(disk, &file_name(self.file.position), end, 1)?;
        if more.is_empty() { Ok(()) } else { Err(SnapshotProblem::bad(end, "bytes after the end")) }
    }
}

fn read_at<D: Disk>(
    disk: &D,
    name: &str,
    offset: u64,
    bytes: usize,
) -> Result<Vec<u8>, SnapshotProblem> {
    disk.read_at(name, offset, bytes)
        .map_err(|e| SnapshotProblem::Error(WalError::io("read", disk.path(name), e)))
}

fn offset_of(block: u64) -> u64 {
    HEADER_BYTES as u64 + block * FRAME_BYTES as u64
}

fn block_crc(salt: u32, block: u64, length_and_data: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c_append(salt, &block.to_be_bytes()), length_and_data)
}

fn put_frame(out: &mut Vec<u8>, salt: u32, block: u64, data: &[u8]) {
    let start = out.len();
    put_u32(out, data.len() as u32);
    out.extend_from_slice(data);
    let crc = block_crc(salt, block, &out[start..]);
    put_u32(out, crc);
}

/// The data in a block of that number and of `expected` bytes.
fn open_frame(frame: &[u8], salt: u32, block: u64, expected: usize) -> Result<&[u8], Malformed> {
    let mut reader = Reader::new(frame);
    let covered = reader.take(4 + expected, "block: the file ends in it")?;
    if reader.u32("block: the file ends in it")? != block_crc(salt, block, covered) {
        return Err(Malformed("block: its checksum is wrong"));
    }
    let mut reader = Reader::new(covered);
    if reader.u32("block length")? as usize != expected {
        return Err(Malformed("block: it is not as long as the header says"));
    }
    Ok(reader.rest())
}

/// A snapshot that is being written, under a temporary name.
pub struct SnapshotWriter<F> {
    name: &'static str,
    queue: DiskQueue,
    file: F,
    position: Position,
    salt: u32,
    crc: u32,
    payload_bytes: u64,
    /// Whole blocks that were written.
    blocks: u64,
    /// The start of the next block.
    rest: Vec<u8>,
    /// Written since the last sync began.
    unsynced_bytes: usize,
    /// The file is whole, and gets its name when the queue is idle.
    pub sealed: Option<SnapshotHeader>,
}

impl<F> SnapshotWriter<F> {
    pub fn create<D: Disk<File = F>>(
        disk: &mut D,
        name: &'static str,
        queue: DiskQueue,
        position: Position,
        salt: u32,
    ) -> Result<Self, WalError> {
        let path = disk.path(name);
        let mut file = disk.create(name, 0).map_err(|e| WalError::io("create", path.clone(), e))?;
        disk.write_at(&mut file, 0, &[0; HEADER_BYTES])
            .map_err(|e| WalError::io("write", path, e))?;
        Ok(SnapshotWriter {
            name,
            queue,
            file,
            position,
            salt,
            crc: 0,
            payload_bytes: 0,
            blocks: 0,
            rest: Vec::with_capacity(BLOCK_BYTES),
            unsynced_bytes: HEADER_BYTES,
            sealed: None,
        })
    }

    pub fn position(&self) -> Position {
        self.position
    }

    pub fn payload_bytes(&self) -> u64 {
        self.payload_bytes
    }

    /// Whether [`SnapshotWriter::append`] would wait for a sync in flight.
    pub fn has_backlog(&self) -> bool {
        self.unsynced_bytes > BACKLOG_BYTES_MAX
    }

    /// Goes on with the syncs. Returns whether none is left.
    pub fn poll<D: Disk>(&self, disk: &mut Jobs<D>, waits: bool) -> Result<bool, WalError> {
        let is_idle =
            if waits { disk.finish(self.queue).map(|()| true) } else { disk.poll(self.queue) };
        is_idle.map_err(|error| error.of(disk.path(self.name)))
    }

    /// Writes every full block, and keeps the rest in memory. Begins a sync of the earlier blocks first
    /// if more than [`SYNC_BYTES`] would be unsynced.
    pub fn append<D>(&mut self, disk: &mut Jobs<D>, mut bytes: &[u8]) -> Result<(), WalError>
    where
        D: Disk,
        Jobs<D>: Disk<File = F>,
    {
        assert!(self.sealed.is_none(), "a sealed snapshot does not change");
        self.crc = crc32c::crc32c_append(self.crc, bytes);
        self.payload_bytes += bytes.len() as u64;
        let first = self.blocks;
        let mut frames = Vec::new();
        while self.rest.len() + bytes.len() >= BLOCK_BYTES {
            let (now, later) = bytes.split_at(BLOCK_BYTES - self.rest.len());
            self.rest.extend_from_slice(now);
            put_frame(&mut frames, self.salt, self.blocks, &self.rest);
            self.rest.clear();
            self.blocks += 1;
            bytes = later;
        }
        self.rest.extend_from_slice(bytes);
        if frames.is_empty() {
            return Ok(());
        }
        let offset = offset_of(first);
        if self.unsynced_bytes + frames.len() > SYNC_BYTES && self.poll(disk, self.has_backlog())? {
            disk.record(self.queue, |disk| self.sync(disk))?;
            self.poll(disk, false)?;
        }
        self.write(disk, offset, &frames)
    }

    /// Writes the last block and the header, and begins to give the file its name.
    pub fn seal<D>(&mut self, disk: &mut Jobs<D>) -> Result<(), WalError>
    where
        D: Disk,
        Jobs<D>: Disk<File = F>,
    {
        if !self.rest.is_empty() {
            let mut frame = Vec::with_capacity(self.rest.len() + 8);
            put_frame(&mut frame, self.salt, self.blocks, &self.rest);
            self.write(disk, offset_of(self.blocks), &frame)?;
        }
        let file = SnapshotFile { position: self.position, payload_bytes: self.payload_bytes };
        let header = SnapshotHeader { file, salt: self.salt, payload_crc: self.crc };
        self.write(disk, 0, &header.encode())?;
        self.sealed = Some(header);
        disk.record(self.queue, |disk| {
            self.sync(disk)?;
            give_name(disk, self.name, &header.file_name())
        })
    }

    fn write<D: Disk<File = F>>(
        &mut self,
        disk: &mut D,
        offset: u64,
        bytes: &[u8],
    ) -> Result<(), WalError> {
        disk.write_at(&mut self.file, offset, bytes)
            .map_err(|e| WalError::io("write", disk.path(self.name), e))?;
        self.unsynced_bytes += bytes.len();
        Ok(())
    }

    fn sync<D: Disk<File = F>>(&mut self, disk: &mut D) -> Result<(), WalError> {
        disk.sync_data(&mut self.file)
            .map_err(|e| WalError::io("sync", disk.path(self.name), e))?;
        self.unsynced_bytes = 0;
        Ok(())
    }
}
