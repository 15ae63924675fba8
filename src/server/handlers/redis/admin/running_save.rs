//! One save of Redis's files, a short step at a time.

use super::rdb::{NO_MEMORY, PIECE_BYTES, has_used_up_memory};
use raftkv_kv::RdbStream;
use raftkv_node::Node;
use raftkv_raft::Index;
use raftkv_takeover::{
    FileHashes, FileKinds, FileSave, JournalPlace, KnownFiles, RedisFiles, Syncs,
};
use std::io;
use std::path::PathBuf;

/// What all saves of a node share.
pub(super) struct SaveTarget {
    pub files: RedisFiles,
    pub data_dir: PathBuf,
    pub hashes: FileHashes,
    pub syncs: Syncs,
    /// Redis's setting `rdbcompression`.
    pub is_compressed: bool,
    /// The disk space that the node needs for its own files.
    pub reserved_bytes: u64,
}

impl SaveTarget {
    pub fn place_of_journal(&self) -> JournalPlace<'_> {
        // The journal gives way before the node would refuse writes.
        let reserved_bytes = self.reserved_bytes + self.reserved_bytes / 2;
        JournalPlace { files: &self.files, data_dir: &self.data_dir, reserved_bytes }
    }
}

/// The state of the data at one moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct DataVersion {
    /// See [`raftkv_kv::Store::changes`].
    pub changes: u64,
    pub digest: u64,
    /// See [`raftkv_kv::Store::expired_digest`].
    pub expired_digest: u64,
}

impl DataVersion {
    pub fn of(node: &Node) -> Self {
        let machine = node.machine();
        DataVersion {
            changes: machine.store().changes(),
            digest: RdbStream::digest_of(machine),
            expired_digest: machine.store().expired_digest(),
        }
    }

    /// Whether the data have changed since this version, other than by expiry.
    pub fn lacks_writes(self, node: &Node) -> bool {
        let with_expired = |it: DataVersion| it.digest.wrapping_add(it.expired_digest);
        with_expired(self) != with_expired(DataVersion::of(node))
    }
}

/// Each stage begins when the syncs of the one before are complete.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SaveStage {
    /// A save that would replace a restore fails before it writes anything.
    FirstCheck,
    Writing,
    /// The files are durable, and the list that has them gets its name.
    Listing,
    Listed,
    /// After a power cut, the node starts from its log, which must not lack what a client had saved.
    AwaitingLog,
    /// The restore may have come meanwhile. The renames follow in the step that ends the check.
    LastCheck,
    /// The names are durable, and the list without the replaced files gets its name.
    Forgetting,
    Done,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Space {
    Enough,
    /// The node is asked to free some.
    Lacking,
    /// The end of the node's snapshot will free some.
    Awaited,
    /// The node has freed all that it can.
    Exhausted,
}

pub(super) struct RunningSave {
    pub kinds: FileKinds,
    pub version: DataVersion,
    pub space: Space,
    stage: SaveStage,
    /// The entry that the node's log has to have synced.
    wanted_index: Index,
    stream: RdbStream,
    /// Bytes of the stream that are not written yet.
    piece: Vec<u8>,
    is_last_piece: bool,
    save: FileSave,
    /// The list has to follow the renames even if one of them has failed.
    renamed: io::Result<()>,
    /// When the stream began.
    free_memory_bytes: usize,
}

impl RunningSave {
    pub fn begin(
        kinds: FileKinds,
        wanted_index: Index,
        target: &SaveTarget,
        node: &mut Node,
    ) -> io::Result<Self> {
        if node.machine().is_incomplete() {
            return Err(io::Error::other("a restore or an import has begun, so keys would lack"));
        }
        if node.synced_index() < wanted_index {
            node.syncing_mut().want_sync();
        }
        Ok(RunningSave {
            kinds,
            version: DataVersion::of(node),
            space: Space::Enough,
            stage: SaveStage::FirstCheck,
            wanted_index,
            renamed: Ok(()),
            save: FileSave::begin(&target.files, &target.data_dir, kinds)?,
            free_memory_bytes: node.free_memory_bytes(),
            stream: node.begin_rdb(true).with_compression(target.is_compressed),
            piece: Vec::new(),
            is_last_piece: false,
        })
    }

    /// Whether only the node's log or snapshot can let the save go on.
    pub fn awaits_node(&self) -> bool {
        self.space == Space::Awaited || self.stage == SaveStage::AwaitingLog
    }

    /// The data in the new append-only files, once those have their names.
    pub fn version_of_named_base(&self) -> Option<DataVersion> {
        let is_named = matches!(self.stage, SaveStage::Forgetting | SaveStage::Done);
        (is_named && self.kinds.aof && self.renamed.is_ok()).then_some(self.version)
    }

    /// Takes one step, after the syncs of the last one. Returns whether the files are durable under
    /// their names.
    pub fn go_on(&mut self, target: &mut SaveTarget, node: &Node) -> io::Result<bool> {
        let keeps_old_values = matches!(self.stage, SaveStage::FirstCheck | SaveStage::Writing);
        if keeps_old_values && has_used_up_memory(node, self.free_memory_bytes) {
            return Err(io::Error::other(NO_MEMORY));
        }
        let SaveTarget { files, data_dir, hashes, syncs, .. } = target;
        match self.stage {
            SaveStage::FirstCheck | SaveStage::LastCheck
                if !self.save.check(files, data_dir, hashes)? => {}
            SaveStage::FirstCheck => self.stage = SaveStage::Writing,
            SaveStage::Writing => self.add_to_piece(target, node)?,
            SaveStage::Listing => {
                KnownFiles::name_next(data_dir, syncs)?;
                self.stage = SaveStage::Listed;
            }
            SaveStage::Listed | SaveStage::AwaitingLog => {
                let is_synced = node.synced_index() >= self.wanted_index;
                self.stage = if is_synced { SaveStage::LastCheck } else { SaveStage::AwaitingLog };
            }
            SaveStage::LastCheck => {
                self.renamed = self.save.rename(files, data_dir, hashes, syncs)?;
                self.stage = SaveStage::Forgetting;
            }
            SaveStage::Forgetting => {
                KnownFiles::name_next(data_dir, syncs)?;
                self.stage = SaveStage::Done;
            }
            SaveStage::Done => return std::mem::replace(&mut self.renamed, Ok(())).map(|()| true),
        }
        Ok(false)
    }

    fn add_to_piece(&mut self, target: &mut SaveTarget, node: &Node) -> io::Result<()> {
        if !self.is_last_piece && self.piece.len() < PIECE_BYTES {
            self.is_last_piece = self.stream.go_on(node.machine().store(), &mut self.piece);
            return Ok(());
        }
        let SaveTarget { files, data_dir, hashes, syncs, reserved_bytes, .. } = target;
        if !self.save.has_space(self.piece.len(), *reserved_bytes)? {
            if self.space == Space::Exhausted {
                return Err(io::Error::other(
                    "the node needs the rest of the disk for its log, so give it more space",
                ));
            }
            self.space = Space::Lacking;
            return Ok(());
        }
        self.space = Space::Enough;
        self.save.write(&self.piece, syncs)?;
        self.piece.clear();
        if self.is_last_piece {
            let is_outdated = files.appendonly && self.version.lacks_writes(node);
            self.save.seal((self.version.digest, is_outdated), files, data_dir, hashes, syncs)?;
            self.stage = SaveStage::Listing;
        }
        Ok(())
    }
}
