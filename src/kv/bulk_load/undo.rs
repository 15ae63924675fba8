//! The step with which `cltraft undo` puts lost values and elements back among the present ones. It
//! needs feature level 10.
//!
//! `cltraft` replays the log up to the entry `seen`, and makes a [`Patch`] for each key that still
//! lacks something. Apply decides each patch against the key as it is then. The state cannot show
//! everything that matters, such as a `DEL` of a missing key. So the leader also compares the step with
//! the entries after `seen`, and does not propose it if one of them [overtakes](Undo::is_overtaken_by)
//! it. Any other step of an undo does. So a step is applied at most once, and the log itself is the
//! record of how far each undo has come.
//!
//! ```text
//! step 16: seen 8, patches up to the end
//! patch: database 1, key, first and last index of the mistake 8 + 8, has a version? 1, version 8,
//!   type 1, flags 1, place 1, how long the key stays 8, number of elements 4, elements
//! element: name, value, is added? 1, when it expires 8 (0: never)
//! ```

use super::intents::{IntentKind, visit_intents};
use super::{LOADED_ITEMS_MAX, Load, LoadStep, Loads, read_items};
use crate::collections::{Collection, Layout, Type};
use crate::costs::units::{BYTES_PER_WORK, EXPIRY_BYTES, OP_WORK};
use crate::redis::{Db, add_floats, put_db, read_db};
use crate::{
    Data, EntryKind, EventClass, ITEM_BYTES, NEVER_MS, Outcome, Stay, Store, Stored, parse_integer,
};
use raftkv_raft::Index;
use raftkv_util::codec::{
    Malformed, Reader, put_blob, put_bool, put_list, put_option, put_u64, read_list,
};
use std::collections::BTreeMap;

/// The most elements of one step. Part of the log's format.
pub const UNDO_ELEMENTS_MAX: usize = 8192;
/// In a longer list, an element goes to the nearer end instead of its rank, because the hash of the
/// order reads all elements up to that rank. Part of the log's format.
const RANKED_ELEMENTS_MAX: usize = 1 << 17;
/// The memory of an element besides its name and value, at most.
const ELEMENT_BYTES: usize = 80;

const REPLACES: u8 = 1;
const SETS_STAY: u8 = 2;
const IS_FORCED: u8 = 4;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Undo<'a> {
    /// The last entry that the patches take into account.
    pub seen: Index,
    /// At most one for each key.
    pub patches: Vec<Patch<'a>>,
}

/// Where the elements of a list go, one after the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ListPlace {
    Left = 0,
    Right = 1,
    /// At the rank that is the element's name.
    Rank = 2,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Patch<'a> {
    pub db: Db,
    pub key: &'a [u8],
    /// The first and the last entry that have destroyed these elements. Only `cltraft` reads them.
    pub mistake: [Index; 2],
    /// The patch does nothing unless the key has this [`Patch::version_of`].
    pub version: Option<u64>,
    pub key_type: Type,
    /// What the key holds is removed first.
    pub replaces: bool,
    /// A key that exists gets `stay`, too. A new one always does.
    pub sets_stay: bool,
    /// It wins over clients that set the same key or field, so those do not overtake it.
    pub is_forced: bool,
    pub place: ListPlace,
    pub stay: Stay,
    pub elements: Vec<PatchElement<'a>>,
}

/// A field, a member, or an element of a stream as `collections/stream.rs` has it. The name of a list's
/// element is its former rank, and a string or a document has one element with an empty name. A score
/// has 8 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PatchElement<'a> {
    pub name: &'a [u8],
    pub value: &'a [u8],
    /// A number is added to the present one, and a list gets one more element. Otherwise the value
    /// replaces the present one.
    pub is_added: bool,
    /// Of a field, in milliseconds of Unix time; 0: never.
    pub expires_at: u64,
}

impl<'a> Patch<'a> {
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_db(out, self.db);
        put_blob(out, self.key);
        put_u64(out, self.mistake[0]);
        put_u64(out, self.mistake[1]);
        put_option(out, self.version, put_u64);
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        let flags = flag(self.replaces, REPLACES)
            | flag(self.sets_stay, SETS_STAY)
            | flag(self.is_forced, IS_FORCED);
        out.extend([self.key_type as u8, flags, self.place as u8]);
        self.stay.encode(out);
        put_list(out, &self.elements, |out, element| {
            put_blob(out, element.name);
            put_blob(out, element.value);
            put_bool(out, element.is_added);
            put_u64(out, element.expires_at);
        });
    }

    fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        const WHAT: &str = "patch of an undo";
        let (db, key) = (read_db(reader)?, reader.blob(WHAT)?);
        let mistake = [reader.u64(WHAT)?, reader.u64(WHAT)?];
        let version = reader.option(WHAT, |reader| reader.u64(WHAT))?;
        let key_type = *Type::ALL.get(usize::from(reader.u8(WHAT)?)).ok_or(Malformed(WHAT))?;
        let (flags, places) =
            (reader.u8(WHAT)?, [ListPlace::Left, ListPlace::Right, ListPlace::Rank]);
        let place = *places.get(usize::from(reader.u8(WHAT)?)).ok_or(Malformed(WHAT))?;
        let stay = Stay::read(reader)?;
        let elements = read_list(reader, |reader| {
            let (name, value) = (reader.blob(WHAT)?, reader.blob(WHAT)?);
            let (is_added, expires_at) = (reader.bool(WHAT)?, reader.u64(WHAT)?);
            Ok(PatchElement {
                name,
                value,
                is_added,
                expires_at: Stay::until(expires_at).expires_at(),
            })
        })?;
        let is_string = key_type == Type::String;
        if flags >= 2 * IS_FORCED
            || (stay.lease().is_some() && (db != 0 || !is_string))
            || (stay.lease().is_none() && stay != Stay::until(stay.expires_at()))
            || (key_type.is_text() && elements.len() > 1)
        {
            return Err(Malformed(WHAT));
        }
        let [replaces, sets_stay, is_forced] =
            [REPLACES, SETS_STAY, IS_FORCED].map(|flag| flags & flag != 0);
        Ok(Patch {
            db,
            key,
            mistake,
            version,
            key_type,
            replaces,
            sets_stay,
            is_forced,
            place,
            stay,
            elements,
        })
    }

    /// The revision of a key's last change, or 0 if it is missing. A stream gets new entries all the
    /// time, so there it is a hash of how far its groups have read.
    pub fn version_of(store: &Store, db: Db, key: &[u8]) -> u64 {
        match store.database(db).and_then(|it| it.record(key)) {
            Some(record) if record.key_type() == Type::Stream => record.collection().groups_hash(),
            record => record.map_or(0, |it| it.modified()),
        }
    }

    /// Whether apply executes it in this state.
    pub fn fits(&self, store: &Store) -> bool {
        let record = store.database(self.db).and_then(|it| it.record(self.key));
        let kept_type = record.filter(|_| !self.replaces).map(|it| it.key_type());
        kept_type.map_or(!self.elements.is_empty(), |it| it == self.key_type)
            && self.version.is_none_or(|it| it == Patch::version_of(store, self.db, self.key))
            && self.stay.lease().is_none_or(|id| store.check_lease(id, self.key).is_ok())
    }

    /// The key and the string that it stores. Only the length of a command limits an element.
    pub(super) fn key_and_string(&self) -> (&'a [u8], &'a [u8]) {
        let string = self.elements.first().filter(|_| self.key_type == Type::String);
        (self.key, string.map_or(b"", |it| it.value))
    }

    /// The most bytes that it adds to the store. Its encoding is shorter.
    pub fn growth_bytes(&self) -> usize {
        let bytes = |it: &PatchElement<'_>| {
            // A member of a sorted set has two elements, and a field that expires has three.
            let copies = if it.expires_at > 0 { 3 } else { 1 };
            let copies = copies + usize::from(self.key_type == Type::SortedSet);
            copies * (ELEMENT_BYTES + it.name.len()) + it.value.len()
        };
        ITEM_BYTES + EXPIRY_BYTES + self.key.len() + self.elements.iter().map(bytes).sum::<usize>()
    }
}

impl<'a> Undo<'a> {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_u64(out, self.seen);
        for patch in &self.patches {
            patch.encode(out);
        }
    }

    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let seen = reader.u64("index that an undo has seen")?;
        let patches = read_items(reader, LOADED_ITEMS_MAX, Patch::read)?;
        if patches.iter().map(|it| it.elements.len()).sum::<usize>() > UNDO_ELEMENTS_MAX {
            return Err(Malformed("number of elements of an undo"));
        }
        Ok(Undo { seen, patches })
    }

    /// The step that a command is, if it is one.
    #[inline]
    pub fn of(command: &'a [u8]) -> Option<Self> {
        let is_one = EntryKind::of(command) == EntryKind::Load
            && command.get(1 + size_of::<u64>()) == Some(&super::UNDO);
        match is_one.then(|| Load::decode(command)) {
            Some(Ok(Load { step: LoadStep::Undo(undo), .. })) => Some(undo),
            _ => None,
        }
    }

    /// No key or field that it brings back is due before the result.
    pub(crate) fn earliest_expiry(&self) -> u64 {
        let of_fields = self.patches.iter().flat_map(|it| &it.elements).map(|it| it.expires_at);
        let times = self.patches.iter().map(|it| it.stay.expires_at()).chain(of_fields);
        times.filter(|at| *at > 0).min().unwrap_or(NEVER_MS)
    }

    /// Whether the patches might have been different if their author had seen one of these commands.
    /// Pushes, pops, increments and writes of other elements are no reason, so a busy key gets its turn.
    pub fn is_overtaken_by(&self, commands: &[&[u8]]) -> bool {
        use IntentKind::*;
        // The values say whether the patch is forced, and whether it replaces a number or a lifetime.
        let mut named = BTreeMap::new();
        for patch in &self.patches {
            named.insert((patch.db, patch.key, None), (patch.is_forced, patch.sets_stay));
            for element in &patch.elements {
                let name = if patch.key_type == Type::List { element.value } else { element.name };
                named.insert(
                    (patch.db, patch.key, Some(name)),
                    (patch.is_forced, !element.is_added),
                );
            }
        }
        commands.iter().any(|command| {
            let mut overtakes = Undo::of(command).is_some();
            visit_intents(command, &mut |intent| {
                let found = named.get(&(intent.db, intent.key, intent.element)).copied();
                overtakes |= match (intent.kind, found) {
                    (Flush, _) | (Remove | RemoveEqual(_), Some(_)) => true,
                    (Set | Replace, Some((is_forced, _))) => !is_forced,
                    (Increment | Expire, Some((is_forced, replaces))) => replaces && !is_forced,
                    // Only a string has an element with the empty name for sure.
                    (Extend, Some((false, _))) => {
                        named.contains_key(&(intent.db, intent.key, Some(&b""[..])))
                    }
                    _ => false,
                };
            });
            overtakes
        })
    }
}

impl Loads {
    pub(super) fn apply_undo(&self, undo: &Undo<'_>, index: Index, store: &mut Store) -> Outcome {
        if self.is_incomplete() || self.active_import().is_some() {
            return Outcome::Swapped(false);
        }
        for patch in &undo.patches {
            let items = 1 + patch.elements.len() as u64;
            store.add_work(items * OP_WORK + patch.growth_bytes() as u64 / BYTES_PER_WORK);
            if patch.fits(store) {
                store.database_mut(patch.db).apply_patch(patch, index + self.revision_offset);
            }
        }
        Outcome::Swapped(true)
    }
}

/// The sum of two numbers as `INCRBY` or `INCRBYFLOAT` gives it, or of two scores.
pub fn sum_of(key_type: Type, one: &[u8], other: &[u8]) -> Option<Vec<u8>> {
    if key_type == Type::SortedSet {
        let sum = score_of(one) + score_of(other);
        return (!sum.is_nan()).then(|| sum.to_be_bytes().to_vec());
    }
    match parse_integer(one).zip(parse_integer(other)) {
        Some((one, other)) => one.checked_add(other).map(|sum| sum.to_string().into_bytes()),
        None => add_floats(one, other).map(String::into_bytes),
    }
}

pub fn score_of(value: &[u8]) -> f64 {
    value.try_into().map(f64::from_be_bytes).ok().filter(|it| !it.is_nan()).unwrap_or(0.0)
}

impl PatchElement<'_> {
    /// `None`: the present value stays, because the two have no sum.
    fn merged(&self, key_type: Type, present: Option<&[u8]>) -> Option<Vec<u8>> {
        match present.filter(|_| self.is_added) {
            Some(present) => sum_of(key_type, present, self.value),
            None => Some(self.value.to_vec()),
        }
    }

    fn put_into(&self, collection: &mut Collection) -> Option<()> {
        let PatchElement { name, value, .. } = *self;
        match collection.key_type() {
            Type::Hash => {
                let present = collection.field(name);
                let keeps_time = present.is_some() && self.is_added;
                collection.set_field(name, &self.merged(Type::Hash, present)?);
                match self.expires_at {
                    _ if keeps_time => {}
                    0 => drop(collection.persist_field(name)),
                    at_ms => collection.expire_field(name, at_ms),
                }
            }
            Type::Set => drop(collection.set_field(name, b"")),
            Type::SortedSet => {
                let present = collection.score(name);
                let bytes = present.map(f64::to_be_bytes);
                let score = self.merged(Type::SortedSet, bytes.as_ref().map(|it| &it[..]))?;
                collection.set_score(name, score_of(&score));
            }
            Type::Stream => collection.merge_element(name, value),
            Type::Json => drop(collection.put(b"", value)),
            Type::String | Type::List => unreachable!("their elements have no names"),
        }
        Some(())
    }
}

fn put_into_list(list: &mut Collection, patch: &Patch<'_>) {
    let mut rank = 0;
    for element in &patch.elements {
        let len = list.len();
        let former = element.name.try_into().map_or(0, u64::from_be_bytes).min(len as u64) as usize;
        rank = match patch.place {
            ListPlace::Left => 0,
            ListPlace::Right => len,
            // Ranks only rise, so all elements together cost one pass over the list.
            ListPlace::Rank if len <= RANKED_ELEMENTS_MAX || !element.is_added => former.max(rank),
            ListPlace::Rank if former < len / 2 && former < RANKED_ELEMENTS_MAX => former.max(rank),
            ListPlace::Rank => len,
        };
        if element.is_added || rank == len {
            list.insert_at(rank, b"", element.value);
        } else {
            list.replace_at(rank, b"", element.value);
        }
    }
}

impl Store {
    fn apply_patch(&mut self, patch: &Patch<'_>, at: Index) {
        let Patch { key, key_type, .. } = *patch;
        let present = if patch.replaces { None } else { self.lend(key, key_type) };
        let stay = present.as_ref().filter(|_| !patch.sets_stay).map_or(patch.stay, |it| it.stay);
        let data = match (present.map(|it| it.data), key_type) {
            (Some(Data::String(value)), _) => {
                let merged =
                    patch.elements.first().and_then(|it| it.merged(key_type, Some(&value)));
                Data::String(merged.map_or(value, Into::into))
            }
            (_, Type::String) => Data::String(patch.key_and_string().1.into()),
            (present, _) => {
                let mut collection = match present {
                    Some(Data::Collection(collection)) => collection,
                    _ => empty_collection(key_type),
                };
                if key_type == Type::List {
                    put_into_list(&mut collection, patch);
                } else {
                    for element in &patch.elements {
                        element.put_into(&mut collection);
                    }
                }
                Data::Collection(collection)
            }
        };
        self.set_stored(key, Stored { data, stay }, at);
        // The class of streams wakes their readers at followers.
        let is_stream = key_type == Type::Stream;
        let class = if is_stream { EventClass::Of(key_type) } else { EventClass::Generic };
        self.note_event(class, "restore", key);
    }
}

fn empty_collection(key_type: Type) -> Collection {
    let mut collection = Collection::new(match key_type {
        Type::Hash => Layout::SmallHash,
        Type::Set => Layout::SmallSet,
        Type::SortedSet => Layout::SortedSet,
        Type::Stream => Layout::Stream,
        Type::Json => Layout::Json,
        Type::List | Type::String => Layout::List,
    });
    if key_type == Type::Stream {
        collection.set_top(Default::default());
    }
    collection
}
