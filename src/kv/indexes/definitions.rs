//! The definitions of search indexes, as a part of the state. Every change is an entry of the log, so
//! all nodes have the same definitions, and snapshots and backups have them too.
//!
//! A definition is the canonical arguments of its `FT.CREATE`. Apply looks only at the name, so the
//! parser of definitions is no part of the log's format.
//!
//! ```text
//! entry: opcode 1, kind 1; kinds 0 and 1: a definition; 2: a name (length 4, bytes); 3: a name, index 8
//!   from level 13 on, kind 4: digest 8, a definition; 5 and 6: an alias; 7: a name
//! definition: number of words 4; for each: length 4, bytes. The first word is the name
//! alias: the same, with two words: its name, and that of its index
//! snapshot: the definitions, and from level 13 on the aliases
//! ```

use super::aliases::{Alias, Aliases};
use crate::entry::opcode::Opcode;
use crate::{Blobs, EntryKind, FeatureLevel, LEVEL_12, LEVEL_13};
use raftkv_raft::Index;
#[cfg(feature = "server")]
use raftkv_search::Definition;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_u8, put_u64};
use std::collections::BTreeMap;
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

/// All definitions and aliases. A snapshot has them in one piece. Part of the log's format.
pub(crate) const INDEXES_BYTES_MAX: usize = 4 * 1024 * 1024;
/// Each change sorts the prefixes of all indexes anew. There may be as many aliases. Part of the log's
/// format.
pub(crate) const INDEXES_MAX: usize = 10_000;

const CREATE: u8 = 0;
const REPLACE: u8 = 1;
const DROP: u8 = 2;
const DROP_EMPTIED: u8 = 3;
const ALTER: u8 = 4;
const ADD_ALIAS: u8 = 5;
const UPDATE_ALIAS: u8 = 6;
const DROP_ALIAS: u8 = 7;

/// An encoded definition. A clone shares it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SavedIndex(Rc<[u8]>);

/// An entry that changes the definitions. Its outcome is the reply in RESP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum IndexChange {
    Create(SavedIndex),
    /// Like `Create`, but an index of the same name gives way. So a restore may repeat it. Aliases stay.
    Replace(SavedIndex),
    /// The aliases of the index go with it.
    Drop(Vec<u8>),
    /// Like `Drop`, after `DD` has deleted keys from this entry on.
    DropEmptied {
        name: Vec<u8>,
        first_deletion: Index,
    },
    /// Like `Replace`, but only in place of the definition with this digest.
    Alter {
        old_digest: u64,
        new: SavedIndex,
    },
    AddAlias(Alias),
    /// Like `AddAlias`, but an alias of the same name gives way.
    UpdateAlias(Alias),
    DropAlias(Vec<u8>),
}

/// A clone costs nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Definitions {
    by_name: Rc<BTreeMap<Vec<u8>, SavedIndex>>,
    /// The sums over the definitions.
    digest: u64,
    bytes: usize,
    aliases: Aliases,
}

/// The error of `FT.INFO` and `FT.DROPINDEX`. Clients match its end.
pub(crate) fn no_such_index(name: &[u8]) -> String {
    format!("{}: no such index", shown_name(name))
}

pub(super) fn shown_name(name: &[u8]) -> String {
    use crate::redis::args::{SHOWN_BYTES_MAX, start_of};
    start_of(name, SHOWN_BYTES_MAX).to_string()
}

impl SavedIndex {
    #[cfg(feature = "server")]
    pub fn of(definition: &Definition) -> Self {
        SavedIndex(Blobs::to_bytes(definition.words().iter().map(Vec::as_slice)).into())
    }

    /// There is at least the name.
    pub fn of_words(words: &[&[u8]]) -> Self {
        SavedIndex(Blobs::to_bytes(words.iter().copied()).into())
    }

    pub fn digest(&self) -> u64 {
        xxh3_64(&self.0)
    }

    pub(super) fn to_bytes(&self) -> Vec<u8> {
        self.0.to_vec()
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

    /// A language other than English needs level 13.
    pub fn level(&self) -> FeatureLevel {
        if self.words().get(1).is_some_and(|it| it == b"LANGUAGE") { LEVEL_13 } else { LEVEL_12 }
    }

    /// A node checks this before it proposes a definition.
    #[cfg(feature = "server")]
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
    pub const ALTERED_MEANWHILE: &str = "ERR the index has changed meanwhile; nothing was done";

    /// `line` has the arguments of `FT.CREATE`.
    #[cfg(any(test, feature = "simulation"))]
    pub fn creating(line: &str) -> IndexChange {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        IndexChange::Create(SavedIndex::of(&Definition::parse(&words).unwrap()))
    }

    /// The change of an `FT.ALTER`. `old` and `fields` are encoded words, and `old` is empty if there is
    /// no index of this name.
    #[cfg(feature = "server")]
    pub fn adding_fields(name: &[u8], old: &[u8], fields: &[u8]) -> Result<Self, String> {
        let old = SavedIndex::read(&mut Reader::new(old)).map_err(|_| no_such_index(name))?;
        let mut definition = old.parse()?;
        definition
            .add_fields(&Blobs::new(fields).expect("the caller has encoded them").to_vec())?;
        Ok(IndexChange::Alter { old_digest: old.digest(), new: SavedIndex::of(&definition) })
    }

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
            IndexChange::Alter { old_digest, new } => {
                put_u8(&mut out, ALTER);
                put_u64(&mut out, *old_digest);
                out.extend_from_slice(&new.0);
            }
            IndexChange::AddAlias(alias) | IndexChange::UpdateAlias(alias) => {
                let is_new = matches!(self, IndexChange::AddAlias(_));
                put_u8(&mut out, if is_new { ADD_ALIAS } else { UPDATE_ALIAS });
                out.extend(alias.to_bytes());
            }
            IndexChange::DropAlias(name) => {
                put_u8(&mut out, DROP_ALIAS);
                put_blob(&mut out, name);
            }
        }
        out
    }

    /// The feature level of an encoded change.
    pub fn level(command: &[u8]) -> FeatureLevel {
        if command.get(1).is_some_and(|kind| *kind >= ALTER) {
            return LEVEL_13;
        }
        let change = IndexChange::decode(command).ok();
        change.as_ref().and_then(IndexChange::added).map_or(LEVEL_12, SavedIndex::level)
    }

    pub fn decode(command: &[u8]) -> Result<Self, Malformed> {
        const WHAT: &str = "kind of a change of an index";
        let mut reader = Reader::new(command);
        reader.u8("command kind")?;
        let alias = |reader: &mut Reader<'_>| {
            Alias::of_words(&Blobs::read(reader)?.to_vec()).ok_or(Malformed("alias of an index"))
        };
        let change = match reader.u8(WHAT)? {
            CREATE => IndexChange::Create(SavedIndex::read(&mut reader)?),
            REPLACE => IndexChange::Replace(SavedIndex::read(&mut reader)?),
            DROP => IndexChange::Drop(reader.blob("name of an index")?.to_vec()),
            DROP_EMPTIED => IndexChange::DropEmptied {
                name: reader.blob("name of an index")?.to_vec(),
                first_deletion: reader.u64("first deletion")?,
            },
            ALTER => IndexChange::Alter {
                old_digest: reader.u64("digest of a definition")?,
                new: SavedIndex::read(&mut reader)?,
            },
            ADD_ALIAS => IndexChange::AddAlias(alias(&mut reader)?),
            UPDATE_ALIAS => IndexChange::UpdateAlias(alias(&mut reader)?),
            DROP_ALIAS => IndexChange::DropAlias(reader.blob("name of an alias")?.to_vec()),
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
            IndexChange::Create(index)
            | IndexChange::Replace(index)
            | IndexChange::Alter { new: index, .. } => Some(index),
            _ => None,
        }
    }

    /// The name of the command that makes such a change.
    pub fn command(&self) -> &'static str {
        match self {
            IndexChange::Create(_) | IndexChange::Replace(_) => "ft.create",
            IndexChange::Drop(_) | IndexChange::DropEmptied { .. } => "ft.dropindex",
            IndexChange::Alter { .. } => "ft.alter",
            IndexChange::AddAlias(_) => "ft.aliasadd",
            IndexChange::UpdateAlias(_) => "ft.aliasupdate",
            IndexChange::DropAlias(_) => "ft.aliasdel",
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

    /// By its name or by an alias. As in Redis, an index hides an older alias of its name.
    pub fn resolve(&self, name: &[u8]) -> Option<&SavedIndex> {
        self.get(name).or_else(|| self.get(self.aliases.index_of(name)?))
    }

    pub fn aliases(&self) -> &Aliases {
        &self.aliases
    }

    /// What gives another cluster all of them. Each change may be repeated.
    pub fn changes(&self) -> impl Iterator<Item = IndexChange> {
        let indexes = self.iter().cloned().map(IndexChange::Replace);
        indexes.chain(self.aliases.iter().map(IndexChange::UpdateAlias))
    }

    /// 0 while there are none, so that older nodes have the same digest.
    #[inline]
    pub fn digest(&self) -> u64 {
        self.digest.wrapping_add(self.aliases.digest)
    }

    /// The encoded length of all definitions and aliases.
    pub fn bytes(&self) -> usize {
        self.bytes + self.aliases.bytes
    }

    /// The error is the reply.
    pub fn apply(&mut self, change: IndexChange) -> Result<(), String> {
        match change {
            IndexChange::Create(index) => self.create(index),
            IndexChange::Replace(index) => self.insert(index),
            IndexChange::Drop(name) | IndexChange::DropEmptied { name, .. } => {
                self.aliases.remove_all_of(&name);
                self.remove(&name).ok_or_else(|| no_such_index(&name))
            }
            IndexChange::Alter { old_digest, new } => match self.get(new.name()) {
                Some(old) if old.digest() == old_digest => self.insert(new),
                _ => Err(IndexChange::ALTERED_MEANWHILE.to_owned()),
            },
            IndexChange::AddAlias(alias) => self.put_alias(alias, false),
            IndexChange::UpdateAlias(alias) => self.put_alias(alias, true),
            IndexChange::DropAlias(name) => {
                self.aliases.remove(&name).ok_or_else(|| "Alias does not exist".to_owned())
            }
        }
    }

    fn put_alias(&mut self, alias: Alias, replaces: bool) -> Result<(), String> {
        let old = self.aliases.index_of(&alias.name);
        let old_bytes = old.map_or(0, |index| Alias::new(&alias.name, index).to_bytes().len());
        if self.get(&alias.index).is_none() {
            return Err("Unknown index name (or name is an alias itself)".to_owned());
        } else if self.get(&alias.name).is_some() {
            return Err("Alias conflicts with an existing index name".to_owned());
        } else if old.is_some() && !replaces {
            return Err("Alias already exists".to_owned());
        } else if self.bytes() - old_bytes + alias.to_bytes().len() > INDEXES_BYTES_MAX
            || (old.is_none() && self.aliases.iter().len() == INDEXES_MAX)
        {
            return Err(format!(
                "ERR there may be {INDEXES_MAX} aliases, with {INDEXES_BYTES_MAX} bytes together with \
                 the definitions of indexes; nothing was done"
            ));
        }
        self.aliases.insert(alias);
        Ok(())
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
        if bytes + self.aliases.bytes > INDEXES_BYTES_MAX
            || (replaced.is_none() && self.by_name.len() == INDEXES_MAX)
        {
            return Err(format!(
                "ERR there may be {INDEXES_MAX} indexes, with definitions of {INDEXES_BYTES_MAX} \
                 bytes together; nothing was done"
            ));
        }
        self.remove(index.name());
        self.digest = self.digest.wrapping_add(index.digest());
        self.bytes = bytes;
        Rc::make_mut(&mut self.by_name).insert(index.name().to_vec(), index);
        Ok(())
    }

    /// `None`: there is no such index.
    fn remove(&mut self, name: &[u8]) -> Option<()> {
        self.get(name)?;
        let index = Rc::make_mut(&mut self.by_name).remove(name)?;
        self.digest = self.digest.wrapping_sub(index.digest());
        self.bytes -= index.0.len();
        Some(())
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for index in self.iter() {
            out.extend_from_slice(&index.0);
        }
        for alias in self.aliases.iter() {
            out.extend(alias.to_bytes());
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let (mut reader, mut all) = (Reader::new(bytes), Definitions::default());
        while !reader.is_empty() {
            let index = SavedIndex::read(&mut reader)?;
            match Alias::of_words(&index.words()) {
                Some(alias) if all.get(&alias.index).is_some() => all.aliases.insert(alias),
                Some(_) => return Err(Malformed("alias without an index")),
                None => all.create(index).map_err(|_| Malformed("definitions of indexes"))?,
            }
        }
        Ok(all)
    }
}
