//! The definitions of search indexes, as a part of the state. Every change is an entry of the log, so
//! all nodes have the same definitions, and snapshots and backups have them too.
//!
//! A definition is the canonical arguments of its `FT.CREATE`. Apply looks only at the name, so the
//! parser of definitions is no part of the log's format.
//!
//! ```text
//! entry: opcode 1, kind 1; kinds 0 and 1: a definition; 2: a name (length 4, bytes); 3: a name, index 8
//! definition: number of words 4; for each: length 4, bytes. The first word is the name
//! ```

use crate::kv::entry::opcode::Opcode;
use crate::kv::search::Definition;
use crate::kv::{Blobs, EntryKind};
use crate::raft::Index;
use crate::util::codec::{Malformed, Reader, put_blob, put_u8, put_u64};
use std::collections::BTreeMap;
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

/// The definitions of all indexes. A snapshot has them in one piece. Part of the log's format.
pub(crate) const INDEXES_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Each change sorts the prefixes of all indexes anew. Part of the log's format.
pub(crate) const INDEXES_MAX: usize = 10_000;

const CREATE: u8 = 0;
const REPLACE: u8 = 1;
const DROP: u8 = 2;
const DROP_EMPTIED: u8 = 3;

/// An encoded definition. A clone shares it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct SavedIndex(Rc<[u8]>);

/// An entry that changes the definitions. Its outcome is the reply in RESP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum IndexChange {
    Create(SavedIndex),
    /// Like `Create`, but an index of the same name gives way. So a restore may repeat it.
    Replace(SavedIndex),
    Drop(Vec<u8>),
    /// Like `Drop`, after `DD` has deleted keys from this entry on.
    DropEmptied {
        name: Vec<u8>,
        first_deletion: Index,
    },
}

/// A clone costs nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Definitions {
    by_name: Rc<BTreeMap<Vec<u8>, SavedIndex>>,
    /// The sums over the definitions.
    digest: u64,
    bytes: usize,
}

/// The error of `FT.INFO` and `FT.DROPINDEX`. Clients match its end.
pub(crate) fn no_such_index(name: &[u8]) -> String {
    format!("{}: no such index", shown_name(name))
}

pub(super) fn shown_name(name: &[u8]) -> String {
    use crate::kv::redis::args::{SHOWN_BYTES_MAX, start_of};
    start_of(name, SHOWN_BYTES_MAX).to_string()
}

impl SavedIndex {
    pub fn of(definition: &Definition) -> Self {
        SavedIndex(Blobs::to_bytes(definition.words().iter().map(Vec::as_slice)).into())
    }

    /// The arguments of `FT.CREATE`.
    pub fn words(&self) -> Vec<&[u8]> {
        Blobs::new(&self.0).expect("it was encoded here, or checked").to_vec()
    }

    pub fn name(&self) -> &[u8] {
        Reader::new(&self.0[size_of::<u32>()..]).blob("name").expect("it has a first word")
    }

    pub fn bytes(&self) -> usize {
        self.0.len()
    }

    /// A node checks this before it proposes a definition.
    pub fn parse(&self) -> Result<Definition, String> {
        Definition::parse(&self.words())
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let whole = reader.rest();
        Blobs::read(reader)?;
        Ok(SavedIndex(whole[..whole.len() - reader.rest().len()].into()))
    }
}

impl IndexChange {
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = vec![Opcode::ChangeIndex as u8];
        match self {
            IndexChange::Create(index) | IndexChange::Replace(index) => {
                put_u8(
                    &mut out,
                    if matches!(self, IndexChange::Create(_)) { CREATE } else { REPLACE },
                );
                out.extend_from_slice(&index.0);
            }
            IndexChange::Drop(name) => {
                put_u8(&mut out, DROP);
                put_blob(&mut out, name);
            }
            IndexChange::DropEmptied { name, first_deletion } => {
                put_u8(&mut out, DROP_EMPTIED);
                put_blob(&mut out, name);
                put_u64(&mut out, *first_deletion);
            }
        }
        out
    }

    pub fn decode(command: &[u8]) -> Result<Self, Malformed> {
        const WHAT: &str = "kind of a change of an index";
        let mut reader = Reader::new(command);
        reader.u8("command kind")?;
        let change = match reader.u8(WHAT)? {
            CREATE => IndexChange::Create(SavedIndex::read(&mut reader)?),
            REPLACE => IndexChange::Replace(SavedIndex::read(&mut reader)?),
            DROP => IndexChange::Drop(reader.blob("name of an index")?.to_vec()),
            DROP_EMPTIED => IndexChange::DropEmptied {
                name: reader.blob("name of an index")?.to_vec(),
                first_deletion: reader.u64("first deletion")?,
            },
            _ => return Err(Malformed(WHAT)),
        };
        reader.finish("command: bytes after its end").map(|()| change)
    }

    /// The name of the index that a command drops.
    pub fn dropped_by(command: &[u8]) -> Option<Vec<u8>> {
        match (EntryKind::of(command) == EntryKind::Index).then(|| IndexChange::decode(command))? {
            Ok(IndexChange::Drop(name) | IndexChange::DropEmptied { name, .. }) => Some(name),
            _ => None,
        }
    }

    pub fn added(&self) -> Option<&SavedIndex> {
        match self {
            IndexChange::Create(index) | IndexChange::Replace(index) => Some(index),
            IndexChange::Drop(_) | IndexChange::DropEmptied { .. } => None,
        }
    }
}

impl Definitions {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.bytes == 0
    }

    /// In the order of their names.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = &SavedIndex> {
        self.by_name.values()
    }

    pub fn get(&self, name: &[u8]) -> Option<&SavedIndex> {
        self.by_name.get(name)
    }

    /// 0 while there are none, so that older nodes have the same digest.
    #[inline]
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// The encoded length of all definitions.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The error is the reply.
    pub fn apply(&mut self, change: IndexChange) -> Result<(), String> {
        match change {
            IndexChange::Create(index) => self.create(index),
            IndexChange::Replace(index) => self.insert(index),
            IndexChange::Drop(name) | IndexChange::DropEmptied { name, .. } => {
                self.remove(&name).ok_or_else(|| no_such_index(&name))
            }
        }
    }

    pub fn create(&mut self, index: SavedIndex) -> Result<(), String> {
        if self.get(index.name()).is_some() {
            return Err("Index already exists".to_owned());
        }
        self.insert(index)
    }

    fn insert(&mut self, index: SavedIndex) -> Result<(), String> {
        let replaced = self.get(index.name());
        let bytes = self.bytes - replaced.map_or(0, |it| it.0.len()) + index.0.len();
        if bytes > INDEXES_BYTES_MAX || (replaced.is_none() && self.by_name.len() == INDEXES_MAX) {
            return Err(format!(
                "ERR there may be {INDEXES_MAX} indexes, with definitions of {INDEXES_BYTES_MAX} \
                 bytes together; nothing was done"
            ));
        }
        self.remove(index.name());
        self.digest = self.digest.wrapping_add(xxh3_64(&index.0));
        self.bytes = bytes;
        Rc::make_mut(&mut self.by_name).insert(index.name().to_vec(), index);
        Ok(())
    }

    /// `None`: there is no such index.
    fn remove(&mut self, name: &[u8]) -> Option<()> {
        self.get(name)?;
        let index = Rc::make_mut(&mut self.by_name).remove(name)?;
        self.digest = self.digest.wrapping_sub(xxh3_64(&index.0));
        self.bytes -= index.0.len();
        Some(())
    }

    pub(in crate::kv) fn encode(&self, out: &mut Vec<u8>) {
        for index in self.iter() {
            out.extend_from_slice(&index.0);
        }
    }

    pub(in crate::kv) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let (mut reader, mut all) = (Reader::new(bytes), Definitions::default());
        while !reader.is_empty() {
            let index = SavedIndex::read(&mut reader)?;
            all.create(index).map_err(|_| Malformed("definitions of indexes"))?;
        }
        Ok(all)
    }
}
