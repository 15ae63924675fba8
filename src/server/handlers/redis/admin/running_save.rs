//! One save of Redis's files, a short step at a time.

use super::rdb::{NO_MEMORY, has_used_up_memory};
use crate::kv::RdbStream;
use crate::node::Node;
use crate::takeover::{FileHashes, FileKinds, FileSave, RedisFiles};
use std::io;
use std::path::PathBuf;

/// What all saves of a node share.
pub(super) struct SaveTarget {
    pub files: RedisFiles,
    pub data_dir: PathBuf,
    pub hashes: FileHashes,
    /// Redis's setting `rdbcompression`.
    pub is_compressed: bool,
    /// The disk space that the node needs for its own files.
    pub reserved_bytes: u64,
}

/// The state of the data at one moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct DataVersion {
    /// See [`crate::kv::Store::changes`].
    pub changes: u64,
    pub digest: u64,
}

impl DataVersion {
    pub fn of(node: &Node) -> Self {
        let machine = node.machine();
        DataVersion { changes: machine.store().changes(), digest: RdbStream::digest_of(machine) }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// A save that would replace a restore fails before it writes anything.
    FirstCheck,
    Writing,
    /// The restore may have come meanwhile.
    LastCheck,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Space {
    Enough,
    /// The node is asked to free some.
    Lacking,
    /// The node has freed all that it can.
    Exhausted,
}

pub(super) struct RunningSave {
    pub kinds: FileKinds,
    pub version: DataVersion,
    pub space: Space,
    stage: Stage,
    stream: RdbStream,
    /// Bytes of the stream that wait for disk space.
    piece: Vec<u8>,
    is_last_piece: bool,
    save: FileSave,
    /// When the stream began.
    free_memory_bytes: usize,
}

impl RunningSave {
    pub fn begin(kinds: FileKinds, target: &SaveTarget, node: &mut Node) -> io::Result<Self> {
        if node.machine().is_incomplete() {
            return Err(io::Error::other("a restore or an import has begun, so keys would lack"));
        }
        Ok(RunningSave {
            kinds,
            version: DataVersion::of(node),
            space: Space::Enough,
            stage: Stage::FirstCheck,
            save: FileSave::begin(&target.files, &target.data_dir, kinds)?,
            free_memory_bytes: node.free_memory_bytes(),
            stream: node.begin_rdb(true).with_compression(target.is_compressed),
            piece: Vec::new(),
            is_last_piece: false,
        })
    }

    /// `None`: the files have their names.
    pub fn go_on(mut self, target: &mut SaveTarget, node: &Node) -> io::Result<Option<Self>> {
        if has_used_up_memory(node, self.free_memory_bytes) {
            return Err(io::Error::other(NO_MEMORY));
        }
        let SaveTarget { files, data_dir, hashes, reserved_bytes, .. } = target;
        match self.stage {
            Stage::Writing => self.add_piece(*reserved_bytes, node)?,
            _ if !self.save.check(files, hashes)? => {}
            Stage::FirstCheck => self.stage = Stage::Writing,
            Stage::LastCheck => {
                return self
                    .save
                    .finish(self.version.digest, files, data_dir, hashes)
                    .map(|()| None);
            }
        }
        Ok(Some(self))
    }

    fn add_piece(&mut self, reserved_bytes: u64, node: &Node) -> io::Result<()> {
        if self.piece.is_empty() {
            self.is_last_piece = self.stream.go_on(node.machine().store(), &mut self.piece);
        }
        if !self.save.has_space(self.piece.len(), reserved_bytes)? {
            if self.space == Space::Exhausted {
                return Err(io::Error::other(
                    "the node needs the rest of the disk for its log, so give it more space",
                ));
            }
            self.space = Space::Lacking;
            return Ok(());
        }
        self.space = Space::Enough;
        self.save.write(&self.piece)?;
        self.piece.clear();
        if self.is_last_piece {
            self.stage = Stage::LastCheck;
            self.save.sync()?;
        }
        Ok(())
    }
}
