//! Reads and writes the file of a backup. `protocol/binary/backup.rs` has its format.

use raftkv_kv::{KeyStream, Loader, Machine, SavedKey, SavedState, SnapshotSummary};
use raftkv_protocol::binary::backup::{
    BackupFile, BackupHeader, END, MAGIC, PLAIN, SEALED, SNAPSHOT, Seal, read_end,
};
use raftkv_protocol::binary::frame::{FrameStep, next_frame};
use raftkv_util::codec::Malformed;
use std::io::{self, Read, Write};
use xxhash_rust::xxh3::Xxh3;

/// The longest block. The pieces of this version are shorter, but later versions may have larger ones.
const BLOCK_BYTES_MAX: usize = 4 * 1024 * 1024;
const READ_BYTES: usize = 256 * 1024;

/// Why a file is no complete backup.
#[derive(Debug)]
pub enum BadFile {
    Io(io::Error),
    /// What it is instead, and what to do with it.
    Other(&'static str),
    /// What is wrong, and at which byte of the file.
    Damaged {
        offset: u64,
        what: String,
    },
}

impl std::fmt::Display for BadFile {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            BadFile::Io(error) => write!(f, "cannot be read: {error}"),
            BadFile::Other(what) => write!(f, "is {what}"),
            BadFile::Damaged { offset, what } => write!(f, "is damaged at byte {offset}: {what}"),
        }
    }
}

/// What is kept of a snapshot: all of it, or a summary, which takes little memory.
pub trait Contents: Sized {
    type Loader: Default;
    fn feed(loader: &mut Self::Loader, piece: &[u8]) -> Result<(), Malformed>;
    fn finish(loader: Self::Loader) -> Result<Self, Malformed>;
    fn summary(&self) -> SnapshotSummary;
}

impl Contents for Machine {
    type Loader = Loader;

    fn feed(loader: &mut Loader, piece: &[u8]) -> Result<(), Malformed> {
        loader.feed(piece)
    }

    fn finish(loader: Loader) -> Result<Self, Malformed> {
        loader.finish()
    }

    fn summary(&self) -> SnapshotSummary {
        SnapshotSummary {
            keys: self.store().total_keys() as u64,
            digest: self.store().digest(),
            applied: self.applied(),
            cluster_id: self.membership().cluster_id,
            is_incomplete: self.is_incomplete(),
        }
    }
}

impl Contents for SnapshotSummary {
    type Loader = KeyStream;

    fn feed(keys: &mut KeyStream, piece: &[u8]) -> Result<(), Malformed> {
        keys.feed(piece).map(drop)
    }

    fn finish(keys: KeyStream) -> Result<Self, Malformed> {
        keys.finish().map(|state| state.summary)
    }

    fn summary(&self) -> SnapshotSummary {
        *self
    }
}

/// Writes a backup. It also reads the snapshot, so every backup was read once.
pub struct BackupWriter<W> {
    out: W,
    keys: KeyStream,
    file: BackupFile,
}

impl<W: Write> BackupWriter<W> {
    pub fn begin(mut out: W, header: &BackupHeader) -> io::Result<Self> {
        let mut bytes = Vec::new();
        let file = BackupFile::begin(PLAIN, header, &mut bytes);
        out.write_all(&bytes)?;
        Ok(BackupWriter { out, keys: KeyStream::default(), file })
    }

    /// Adds the next bytes of the snapshot, and returns the keys that end in them. The inner error means
    /// that the bytes make no sense.
    pub fn add(&mut self, piece: &[u8]) -> io::Result<Result<Vec<SavedKey>, Malformed>> {
        // A piece that was encoded here has whole values, however long they are.
        for part in piece.chunks(READ_BYTES) {
            let mut block = Vec::new();
            self.file.add(part, &mut block);
            self.out.write_all(&block)?;
        }
        Ok(self.keys.feed(piece))
    }

    /// Those of search indexes, once the head of the snapshot is added.
    pub fn definitions(&self) -> raftkv_kv::Definitions {
        self.keys.definitions().cloned().unwrap_or_default()
    }

    pub fn end(mut self) -> io::Result<Result<SnapshotSummary, Malformed>> {
        let mut block = Vec::new();
        self.file.end(&mut block);
        self.out.write_all(&block)?;
        Ok(SnapshotSummary::finish(self.keys))
    }
}

/// Reads a whole file. Returns its contents only if all of it is valid. `progress` gets the bytes that
/// were read and the total.
pub fn read<C: Contents>(
    source: &mut dyn Read,
    progress: &mut dyn FnMut(u64, u64),
) -> Result<(BackupHeader, C), BadFile> {
    let (mut reader, mut loader) = (BackupReader::begin(source)?, C::Loader::default());
    while let Some(piece) = reader.next_piece()? {
        C::feed(&mut loader, &piece).map_err(|malformed| reader.damaged(malformed))?;
        progress(reader.bytes, reader.header.bytes);
    }
    let contents = C::finish(loader).map_err(|malformed| reader.damaged(malformed))?;
    reader.check_index(&contents.summary())?;
    Ok((reader.header, contents))
}

/// Takes the snapshot out of a file, piece by piece.
pub struct BackupReader<'a> {
    blocks: Blocks<'a>,
    pub header: BackupHeader,
    hash: Xxh3,
    /// How much of the snapshot was read.
    pub bytes: u64,
}

impl<'a> BackupReader<'a> {
    pub fn begin(source: &'a mut dyn Read) -> Result<Self, BadFile> {
        let mut blocks = Blocks { source, inbox: Vec::new(), read: 0, offset: 0, seal: None };
        blocks.magic()?;
        let first = blocks.next()?;
        let header = BackupHeader::read(&first).map_err(|wrong| blocks.damaged(wrong.0))?;
        Ok(BackupReader { blocks, header, hash: Xxh3::new(), bytes: 0 })
    }

    /// `None`: the file has ended, and all its checksums are right.
    pub fn next_piece(&mut self) -> Result<Option<Vec<u8>>, BadFile> {
        let BackupReader { blocks, header, hash, bytes } = self;
        match blocks.next()?.split_first() {
            Some((&SNAPSHOT, piece)) => {
                *bytes += piece.len() as u64;
                if *bytes > header.bytes {
                    return Err(blocks.damaged("the snapshot is longer than its header says"));
                }
                hash.update(piece);
                Ok(Some(piece.to_vec()))
            }
            Some((&END, end)) => {
                if read_end(end) != Ok((*bytes, hash.digest())) || *bytes != header.bytes {
                    return Err(blocks.damaged("the snapshot is not the one that was written"));
                }
                blocks.check_seal()?;
                blocks.nothing_more().map(|()| None)
            }
            _ => Err(blocks.damaged("a block of an unknown kind")),
        }
    }

    pub fn damaged(&self, malformed: Malformed) -> BadFile {
        self.blocks.damaged(malformed.0)
    }

    /// After the last piece has gone to `keys`.
    pub fn finish(&self, keys: KeyStream) -> Result<SavedState, BadFile> {
        let state = keys.finish().map_err(|malformed| self.damaged(malformed))?;
        self.check_index(&state.summary).map(|()| state)
    }

    fn check_index(&self, summary: &SnapshotSummary) -> Result<(), BadFile> {
        match summary.applied == self.header.index {
            true => Ok(()),
            false => {
                Err(self.blocks.damaged("the snapshot is of another index than its header says"))
            }
        }
    }
}

struct Blocks<'a> {
    source: &'a mut dyn Read,
    inbox: Vec<u8>,
    /// How much of the inbox was used.
    read: usize,
    /// The place in the file where the unused part of the inbox begins.
    offset: u64,
    /// If the file ends with a hash of everything.
    seal: Option<Seal>,
}

impl Blocks<'_> {
    fn damaged(&self, what: impl Into<String>) -> BadFile {
        BadFile::Damaged { offset: self.offset, what: what.into() }
    }

    /// Returns false at the end of the file.
    fn fill(&mut self) -> Result<bool, BadFile> {
        self.inbox.drain(..std::mem::take(&mut self.read));
        let before = self.inbox.len();
        let limit = READ_BYTES as u64;
        (&mut *self.source).take(limit).read_to_end(&mut self.inbox).map_err(BadFile::Io)?;
        Ok(self.inbox.len() > before)
    }

    fn magic(&mut self) -> Result<(), BadFile> {
        self.fill()?;
        match self.inbox.strip_prefix(&MAGIC).and_then(|rest| rest.first()) {
            Some(&PLAIN) => {}
            Some(&SEALED) => self.seal = Some(Seal::default()),
            Some(_) => {
                return Err(self.damaged("a version of the format that this program does not know"));
            }
            None if ["REDIS0", "VALKEY0", "VCS"]
                .iter()
                .any(|it| self.inbox.starts_with(it.as_bytes())) =>
            {
                return Err(BadFile::Other("an RDB file, which cltraft import --from-rdb reads"));
            }
            None if self.inbox.starts_with(b"\x1f\x8b") => {
                return Err(BadFile::Other("compressed: unpack it first"));
            }
            None => return Err(self.damaged("this is no backup of raftkv")),
        }
        self.used(MAGIC.len() + 1);
        Ok(())
    }

    fn used(&mut self, bytes: usize) {
        if let Some(seal) = &mut self.seal {
            seal.add(&self.inbox[self.read..self.read + bytes]);
        }
        self.read += bytes;
        self.offset += bytes as u64;
    }

    /// What follows the last block, if the version has that.
    fn check_seal(&mut self) -> Result<(), BadFile> {
        let Some(mut seal) = self.seal.take() else { return Ok(()) };
        let zeros = vec![0; seal.missing_bytes()];
        seal.add(&zeros);
        let wanted = [zeros, seal.hash()].concat();
        while self.inbox.len() - self.read < wanted.len() {
            if !self.fill()? {
                return Err(self.damaged("it ends too early"));
            }
        }
        if !self.inbox[self.read..].starts_with(&wanted) {
            return Err(self.damaged("its SHA-256 is another"));
        }
        self.used(wanted.len());
        Ok(())
    }

    fn next(&mut self) -> Result<Vec<u8>, BadFile> {
        loop {
            match next_frame(&self.inbox[self.read..], BLOCK_BYTES_MAX) {
                Ok(FrameStep::Frame { payload, consumed }) => {
                    let block = payload.to_vec();
                    self.used(consumed);
                    return Ok(block);
                }
                Ok(FrameStep::NeedMore { .. }) => {
                    if !self.fill()? {
                        return Err(self.damaged("it ends too early"));
                    }
                }
                Ok(FrameStep::Oversized { payload_bytes, .. }) => {
                    return Err(self.damaged(format!("a block of {payload_bytes} bytes")));
                }
                Err(error) => return Err(self.damaged(error.to_string())),
            }
        }
    }

    fn nothing_more(&mut self) -> Result<(), BadFile> {
        if self.read < self.inbox.len() || self.fill()? {
            return Err(self.damaged("there are bytes after its end"));
        }
        Ok(())
    }
}
