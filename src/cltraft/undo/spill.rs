//! A temporary file of blocks, which keeps the lost data out of memory. Each block follows its length.
//!
//! The first error is remembered, and reads then return empty blocks. So whoever acts on what was read
//! calls [`SpillFile::check`] first.

use crate::import::spool::{Storage, in_words, temporary_storage};
use raftkv_util::codec::{Malformed, Reader, put_u64};
use std::cell::{Cell, OnceCell, RefCell};
use std::io::{self, SeekFrom};

/// The file is written in pieces of this size, so a small undo needs none.
const TAIL_BYTES_MAX: usize = 256 * 1024;
const READ_AHEAD_BYTES: usize = 4096;
const LENGTH_BYTES: usize = size_of::<u64>();

#[derive(Default)]
pub(super) struct SpillFile {
    bytes: RefCell<Bytes>,
    error: OnceCell<String>,
    /// The bytes of the blocks that were read since somebody took this figure.
    pub read_bytes: Cell<usize>,
}

#[derive(Default)]
struct Bytes {
    storage: Option<Box<dyn Storage>>,
    stored: u64,
    /// Whole blocks that follow the `stored` bytes.
    tail: Vec<u8>,
    /// A copy of the stored bytes from `window_at` on.
    window: Vec<u8>,
    window_at: u64,
}

impl Bytes {
    fn seek(&mut self, offset: u64) -> io::Result<&mut Box<dyn Storage>> {
        let storage = self.storage.get_or_insert_with(temporary_storage);
        storage.seek(SeekFrom::Start(offset))?;
        Ok(storage)
    }

    fn store_tail(&mut self) -> io::Result<()> {
        let (tail, offset) = (std::mem::take(&mut self.tail), self.stored);
        self.stored += tail.len() as u64;
        self.seek(offset)?.write_all(&tail)
    }

    fn get(&mut self, offset: u64, len: usize) -> io::Result<&mut [u8]> {
        if let Some(start) = offset.checked_sub(self.stored) {
            return Ok(&mut self.tail[start as usize..][..len]);
        }
        let window_end = self.window_at + self.window.len() as u64;
        if offset < self.window_at || offset + len as u64 > window_end {
            let mut window =
                vec![0; READ_AHEAD_BYTES.min((self.stored - offset) as usize).max(len)];
            self.seek(offset)?.read_exact(&mut window)?;
            (self.window, self.window_at) = (window, offset);
        }
        Ok(&mut self.window[(offset - self.window_at) as usize..][..len])
    }
}

impl SpillFile {
    fn attempt<T: Default>(&self, action: impl FnOnce(&mut Bytes) -> io::Result<T>) -> T {
        if self.error.get().is_some() {
            return T::default();
        }
        action(&mut self.bytes.borrow_mut()).unwrap_or_else(|error| {
            self.error.get_or_init(|| in_words(error));
            T::default()
        })
    }

    pub fn check(&self) -> Result<(), String> {
        self.error.get().cloned().map_or(Ok(()), Err)
    }

    /// The offset of the next block.
    pub fn end(&self) -> u64 {
        let bytes = self.bytes.borrow();
        bytes.stored + bytes.tail.len() as u64
    }

    /// Returns the offset of the block.
    pub fn append(&self, block: &[u8]) -> u64 {
        let offset = self.end();
        self.attempt(|bytes| {
            put_u64(&mut bytes.tail, block.len() as u64);
            bytes.tail.extend_from_slice(block);
            if bytes.tail.len() < TAIL_BYTES_MAX { Ok(()) } else { bytes.store_tail() }
        });
        offset
    }

    /// Decodes the block at `offset`, and moves that to the next block. `None`: the file has failed.
    pub fn read<T>(
        &self,
        offset: &mut u64,
        decode: impl FnOnce(&mut Reader<'_>) -> Result<T, Malformed>,
    ) -> Option<T> {
        let block = self.attempt(|bytes| {
            let length = Reader::new(bytes.get(*offset, LENGTH_BYTES)?).u64("length of a block");
            let length = length.expect("it has eight bytes") as usize;
            Ok(bytes.get(*offset, LENGTH_BYTES + length)?[LENGTH_BYTES..].to_vec())
        });
        *offset += (LENGTH_BYTES + block.len()) as u64;
        self.read_bytes.set(self.read_bytes.get() + block.len());
        let decoded = decode(&mut Reader::new(&block));
        if let Err(why) = &decoded {
            self.error.get_or_init(|| format!("the temporary file is damaged: {why}"));
        }
        decoded.ok()
    }

    pub fn clear_first_byte(&self, block_offset: u64) {
        self.attempt(|bytes| {
            let offset = block_offset + LENGTH_BYTES as u64;
            bytes.get(offset, 1)?[0] = 0;
            if offset < bytes.stored { bytes.seek(offset)?.write_all(&[0]) } else { Ok(()) }
        });
    }
}
