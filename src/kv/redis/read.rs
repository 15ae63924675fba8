//! The reads that version 7 of the peer protocol has added: those that know databases and types.

use super::write::read_db;
use super::{Db, Invocation};
use crate::kv::collections::Type;
use crate::kv::opcode::ReadOpcode;
use crate::kv::{Budget, Failure, Found, Limits, ReadOp, Store, Value};
use crate::util::codec::{Malformed, Reader, put_option, put_u8};
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

const STRINGS: u8 = 0;
const KEYS: u8 = 1;
const COMMAND: u8 = 2;

/// What a reply takes for each element besides its bytes, roughly.
const ELEMENT_REPLY_BYTES: usize = 16;

/// A read of a Redis client in one of the databases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RedisRead {
    pub(crate) db: Db,
    pub(crate) what: Reading,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Reading {
    /// An older read. It fails if it names a collection.
    Strings(ReadOp),
    /// An older read that sees the keys of all types. The length of a collection is its
    /// memory. A range finds only keys of this type, if there is one.
    Keys(ReadOp, Option<Type>),
    /// An encoded [`Invocation`]. If the command would write, its reply is [`super::WOULD_WRITE`].
    Command(Vec<u8>),
}

impl ReadOp {
    pub(crate) fn in_database(db: Db, what: Reading) -> ReadOp {
        ReadOp::Redis(Rc::new(RedisRead { db, what }))
    }

    pub(crate) fn of_command(db: Db, invocation: &Invocation<'_>) -> ReadOp {
        let mut bytes = Vec::with_capacity(size_of::<Invocation<'_>>() + invocation.words.len());
        invocation.encode(&mut bytes);
        ReadOp::in_database(db, Reading::Command(bytes))
    }

    /// The command in it, with its database.
    pub(crate) fn command(&self) -> Option<(Db, Invocation<'_>)> {
        let ReadOp::Redis(read) = self else { return None };
        let Reading::Command(bytes) = &read.what else { return None };
        Some((read.db, Invocation::read(&mut Reader::new(bytes)).ok()?))
    }
}

fn read_older(reader: &mut Reader<'_>) -> Result<ReadOp, Malformed> {
    // This check comes first, so that decoding never recurses further.
    if reader.rest().first() == Some(&(ReadOpcode::Redis as u8)) {
        return Err(Malformed("what to read in a database"));
    }
    Some(ReadOp::read(reader)?).filter(ReadOp::may_be_step).ok_or(Malformed("what to read"))
}

impl RedisRead {
    pub(crate) fn older(&self) -> Option<&ReadOp> {
        match &self.what {
            Reading::Strings(op) | Reading::Keys(op, _) => Some(op),
            Reading::Command(_) => None,
        }
    }

    /// Its approximate memory, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        match &self.what {
            Reading::Strings(op) | Reading::Keys(op, _) => op.keys().max(3) * op.key_bytes(),
            Reading::Command(bytes) => bytes.len(),
        }
    }

    pub(in crate::kv) fn encode(&self, out: &mut Vec<u8>) {
        put_u8(out, self.db);
        match &self.what {
            Reading::Strings(op) => {
                put_u8(out, STRINGS);
                op.encode(out);
            }
            Reading::Keys(op, only) => {
                put_u8(out, KEYS);
                put_option(out, *only, |out, only| put_u8(out, only as u8));
                op.encode(out);
            }
            Reading::Command(bytes) => {
                put_u8(out, COMMAND);
                out.extend_from_slice(bytes);
            }
        }
    }

    pub(in crate::kv) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let db = read_db(reader)?;
        let what = match reader.u8("what to read in a database")? {
            STRINGS => Reading::Strings(read_older(reader)?),
            KEYS => {
                let only = reader.option("type", |reader| {
                    Type::ALL.get(usize::from(reader.u8("type")?)).copied().ok_or(Malformed("type"))
                })?;
                Reading::Keys(read_older(reader)?, only)
            }
            COMMAND => {
                let whole = reader.rest();
                Invocation::read(reader)?;
                Reading::Command(whole[..whole.len() - reader.rest().len()].to_vec())
            }
            _ => return Err(Malformed("what to read in a database")),
        };
        Ok(RedisRead { db, what })
    }

    /// Executes an older read. `store` has the database.
    pub(in crate::kv) fn carry_out_older(
        &self,
        store: &Store,
        budget: &mut Budget,
        (number, now): (u64, u64),
    ) -> Result<Found, Failure> {
        let length = |bytes: usize| u32::try_from(bytes).unwrap_or(u32::MAX);
        match &self.what {
            Reading::Keys(ReadOp::Lengths(keys), _) => {
                let of_collection =
                    |key| store.collection(key).map(|it| it.collection.loaded_bytes());
                let lengths =
                    keys.iter().map(|key| store.value_bytes(key).or_else(|| of_collection(key)));
                Ok(Found::Lengths(lengths.map(|bytes| bytes.map(length)).collect()))
            }
            Reading::Keys(ReadOp::Range(range), only) if !range.with_values && !range.reverse => {
                let keys = store.keys_of_all_types(&range.start, range.end.as_deref());
                let is_wanted = |key_type| only.is_none_or(|only| only == key_type);
                range.collect(keys.map(|(key, key_type)| (key, is_wanted(key_type), None)), budget)
            }
            Reading::Keys(ReadOp::RandomKey, _) => {
                let rank = xxh3_64(&(!number).to_be_bytes()) as usize % store.key_count().max(1);
                let of_collection = store.collections().iter(rank..rank + 1).next();
                let of_string = || store.key_at(rank - store.collections().len());
                let key = of_collection.map(|slot| &slot.key).or_else(of_string);
                Ok(Found::Values(vec![key.map(|key| Value::from(key.share()))]))
            }
            Reading::Strings(op) | Reading::Keys(op, _) => op.carry_out(store, budget, number, now),
            Reading::Command(_) => unreachable!("a command has a run of its own"),
        }
    }
}

impl Invocation<'_> {
    /// An estimate of the length of its reply, in bytes, so that a client's pipeline pauses in time.
    pub(in crate::kv) fn reply_bytes(&self, store: Option<&Store>, limits: &Limits) -> usize {
        let Some((key, arguments)) = self.first_argument() else { return 0 };
        let Some(slot) = store.and_then(|store| store.collection(key)) else {
            let of_string = store.and_then(|store| store.value_bytes(key)).unwrap_or(0);
            return (arguments * (of_string + ELEMENT_REPLY_BYTES)).min(limits.answer_bytes_max());
        };
        let all = slot.collection.memory_bytes();
        let mean = all / slot.collection.len().max(1) + ELEMENT_REPLY_BYTES;
        let bytes = if self.is_slow && !self.grows { all } else { mean * arguments };
        bytes.min(limits.answer_bytes_max())
    }
}
