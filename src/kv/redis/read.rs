//! The reads that version 7 of the peer protocol has added: those that know databases and types.

use super::listing::has_expired;
use super::signature::Flag;
use super::{Db, Invocation, put_db, read_db};
use crate::collections::Type;
use crate::entry::opcode::ReadOpcode;
use crate::rules::PAGES_HIDE_DUE_KEYS;
use crate::{Budget, CollectionSize, Failure, Found, IndexRead, Limits, ReadOp, Store, Value};
use raftkv_util::codec::{Malformed, Reader, put_option, put_u8, put_u64};
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

const STRINGS: u8 = 0;
const KEYS: u8 = 1;
const COMMAND: u8 = 2;
const PAGE: u8 = 3;
const DIGESTS: u8 = 4;
const INDEX: u8 = 5;

/// What a reply takes for each element besides its bytes, roughly.
const ELEMENT_REPLY_BYTES: usize = 16;
/// A collection up to this size counts in full, which saves parsing the arguments twice.
const SMALL_COLLECTION_BYTES: usize = 1024;

/// A read of a Redis client in one of the databases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RedisRead {
    pub db: Db,
    pub what: Reading,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reading {
    /// A typed read, which is not a [`ReadOp::Redis`] again.
    Typed(ReadOp, Sees),
    /// An encoded [`Invocation`]. If the command would write, its reply is [`super::WOULD_WRITE`].
    Command(Vec<u8>),
    /// A read of a search index. It needs feature level 12, and the log never has it.
    Index(IndexRead),
}

/// Which keys a typed read sees.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sees {
    /// The read fails if it names a collection.
    Strings,
    /// The keys of all types. The length of a collection is its memory. A range finds only keys of this
    /// type, if there is one.
    Keys(Option<Type>),
    /// Like `Keys`, but for a range, whose result is the reply to `SCAN` with this cursor. Only nodes of
    /// version 8 know it, and the log never has it.
    Page(u64, Option<Type>),
    /// Like `Keys`, but in place of its version each key has a hash of its name, its contents and its
    /// lifetime. It needs feature level 10.
    Digests,
}

impl Reading {
    /// Decodes the bytes of a [`Reading::Command`].
    pub fn invocation(encoded: &[u8]) -> Invocation<'_> {
        Invocation::read(&mut Reader::new(encoded)).expect("it was encoded here, or checked")
    }
}

impl ReadOp {
    pub fn in_database(db: Db, what: Reading) -> ReadOp {
        ReadOp::Redis(Rc::new(RedisRead { db, what }))
    }

    pub fn of_command(db: Db, invocation: &Invocation<'_>) -> ReadOp {
        let mut bytes = Vec::with_capacity(size_of::<Invocation<'_>>() + invocation.words.len());
        invocation.encode(&mut bytes);
        ReadOp::in_database(db, Reading::Command(bytes))
    }

    /// The command in it, with its database.
    pub fn command(&self) -> Option<(Db, Invocation<'_>)> {
        let ReadOp::Redis(read) = self else { return None };
        let Reading::Command(bytes) = &read.what else { return None };
        Some((read.db, Reading::invocation(bytes)))
    }
}

fn read_typed(reader: &mut Reader<'_>) -> Result<ReadOp, Malformed> {
    // This check comes first, so that decoding never recurses further.
    if reader.rest().first() == Some(&(ReadOpcode::Redis as u8)) {
        return Err(Malformed("what to read in a database"));
    }
    Some(ReadOp::read(reader)?).filter(ReadOp::may_be_step).ok_or(Malformed("what to read"))
}

fn read_type(reader: &mut Reader<'_>) -> Result<Option<Type>, Malformed> {
    reader.option("type", |reader| {
        Type::ALL.get(usize::from(reader.u8("type")?)).copied().ok_or(Malformed("type"))
    })
}

impl RedisRead {
    pub(crate) fn typed(&self) -> Option<&ReadOp> {
        match &self.what {
            Reading::Typed(op, _) => Some(op),
            Reading::Command(_) | Reading::Index(_) => None,
        }
    }

    /// Its approximate memory, in bytes.
    pub fn bytes(&self) -> usize {
        match &self.what {
            Reading::Typed(op, _) => op.keys().max(3) * op.key_bytes(),
            Reading::Command(bytes) => bytes.len(),
            Reading::Index(read) => read.bytes(),
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_db(out, self.db);
        match &self.what {
            Reading::Typed(op, Sees::Strings) => {
                put_u8(out, STRINGS);
                op.encode(out);
            }
            Reading::Typed(op, Sees::Keys(only)) => {
                put_u8(out, KEYS);
                put_option(out, *only, |out, only| put_u8(out, only as u8));
                op.encode(out);
            }
            Reading::Typed(op, Sees::Page(cursor, only)) => {
                put_u8(out, PAGE);
                put_u64(out, *cursor);
                put_option(out, *only, |out, only| put_u8(out, only as u8));
                op.encode(out);
            }
            Reading::Typed(op, Sees::Digests) => {
                put_u8(out, DIGESTS);
                op.encode(out);
            }
            Reading::Command(bytes) => {
                put_u8(out, COMMAND);
                out.extend_from_slice(bytes);
            }
            Reading::Index(read) => {
                put_u8(out, INDEX);
                read.encode(out);
            }
        }
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let db = read_db(reader)?;
        let what = match reader.u8("what to read in a database")? {
            STRINGS => Reading::Typed(read_typed(reader)?, Sees::Strings),
            KEYS => {
                let only = read_type(reader)?;
                Reading::Typed(read_typed(reader)?, Sees::Keys(only))
            }
            PAGE => {
                let sees = Sees::Page(reader.u64("cursor")?, read_type(reader)?);
                let range = Some(read_typed(reader)?).filter(|op| matches!(op, ReadOp::Range(_)));
                Reading::Typed(range.ok_or(Malformed("what to scan"))?, sees)
            }
            DIGESTS => {
                let keys = Some(read_typed(reader)?).filter(|op| matches!(op, ReadOp::Versions(_)));
                Reading::Typed(keys.ok_or(Malformed("keys to hash"))?, Sees::Digests)
            }
            INDEX => Reading::Index(IndexRead::read(reader)?),
            COMMAND => {
                let whole = reader.rest();
                Invocation::read(reader)?;
                Reading::Command(whole[..whole.len() - reader.rest().len()].to_vec())
            }
            _ => return Err(Malformed("what to read in a database")),
        };
        Ok(RedisRead { db, what })
    }
}

impl ReadOp {
    /// Executes a typed read in one of the databases. The other arguments are those of
    /// [`ReadOp::carry_out`].
    pub fn execute_in(
        &self,
        store: &Store,
        (db, sees): (Db, Sees),
        budget: &mut Budget,
        (number, now): (u64, u64),
    ) -> Result<Found, Failure> {
        let level = store.agreed_level();
        let Some(store) = store.database(db) else {
            return self.execute_in(&Store::scratch(), (0, sees), budget, (number, now));
        };
        if let (ReadOp::Range(range), Sees::Page(cursor, only)) = (self, sees) {
            let hides_keys = level >= PAGES_HIDE_DUE_KEYS
                && store.next_expiry().is_some_and(|at_ms| at_ms <= now);
            let is_gone = |key: &[u8]| hides_keys && has_expired(store, key, now);
            return range.page(store.scan(cursor, range), only, is_gone, budget).map(Found::reply);
        }
        if let (ReadOp::Versions(keys), Sees::Digests) = (self, sees) {
            let digest =
                |key| store.strings().digest_of(key).or(store.collections().digest_of(key));
            return Ok(Found::Versions(keys.iter().map(|key| digest(key).unwrap_or(0)).collect()));
        }
        let Sees::Keys(only) = sees else { return self.carry_out(store, budget, number, now) };
        match self {
            ReadOp::Lengths(keys) => Ok(store.lengths(0, keys, CollectionSize::at(level))),
            ReadOp::Range(range) if !range.with_values && !range.reverse => {
                let keys = store.keys_of_all_types(&range.start, range.end.as_deref());
                let is_wanted = |key_type| only.is_none_or(|only| only == key_type);
                range.collect(keys.map(|(key, key_type)| (key, is_wanted(key_type), None)), budget)
            }
            ReadOp::RandomKey => {
                let rank = xxh3_64(&(!number).to_be_bytes()) as usize % store.key_count().max(1);
                Ok(Found::Values(vec![store.key_at(rank).map(Value::from)]))
            }
            op => op.carry_out(store, budget, number, now),
        }
    }
}

impl Invocation<'_> {
    /// An estimate of the length of its reply, in bytes, so that a client's pipeline pauses in time.
    pub(crate) fn reply_bytes(&self, store: Option<&Store>, limits: &Limits) -> usize {
        let Some((mut key, arguments)) = self.first_argument() else { return 0 };
        let numbers_bytes = arguments * ELEMENT_REPLY_BYTES;
        let extent = |length| self.row.extent.and_then(|extent| extent(self, length));
        if self.row.signature.has(Flag::ShortReply) {
            return numbers_bytes;
        }
        if self.row.signature.name == "sinter" {
            let bytes_of = |key: &&[u8]| store?.record(key).map(|it| it.value_bytes());
            key = self.arguments().min_by_key(bytes_of).unwrap_or(key);
        }
        let record = store.and_then(|store| store.record(key));
        let Some(record) = record.filter(|it| it.key_type() != Type::String) else {
            let of_string = record.map_or(0, |it| it.value_bytes());
            let bytes =
                extent(of_string).unwrap_or(arguments * of_string).saturating_add(numbers_bytes);
            return bytes.min(limits.answer_bytes_max());
        };
        let (collection, all) = (record.collection(), record.value_bytes());
        let mean = all / collection.len().max(1) + ELEMENT_REPLY_BYTES;
        let bytes = if mean > SMALL_COLLECTION_BYTES
            && matches!(self.row.signature.name, "hget" | "hmget")
        {
            // A hash may have one long field beside short ones.
            let values = self.arguments().skip(1).filter_map(|field| record.field(field));
            values.map(<[u8]>::len).sum::<usize>() + numbers_bytes
        } else if all > SMALL_COLLECTION_BYTES
            && let length = collection.cardinality()
            && let Some(count) = extent(length)
        {
            (all / length.max(1) + ELEMENT_REPLY_BYTES).saturating_mul(count).max(numbers_bytes)
        } else if !self.is_slow || self.grows {
            mean * arguments
        } else {
            all
        };
        // Few elements of many may be asked for, but one of them counts in full.
        bytes.min(limits.answer_bytes_max().max(mean))
    }
}
