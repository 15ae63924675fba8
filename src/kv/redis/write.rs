//! The operations that feature level 7 has added to the log, and their encoding.

use super::{BUILT_BYTES_MAX, DATABASES, Db};
use crate::kv::opcode::Opcode;
use crate::kv::{
    Blobs, ITEM_BYTES, Limits, Store, TimedOp, TransactionStep, WriteOp, parse_integer,
};
use crate::raft::Index;
use crate::util::codec::{Malformed, Reader, put_blob, put_u8, put_u32, put_u64};
use crate::util::resp::Version;

const COMMAND: u8 = 0;
const OP: u8 = 1;
const WATCH: u8 = 2;
const FLUSH_ALL: u8 = 3;

/// How many sources of a command count for the estimate of its result.
const SOURCES_MAX: usize = 64;

const RESP3: u8 = 1;
const GROWS: u8 = 2;
const IS_SLOW: u8 = 4;
const HAS_MOMENT: u8 = 8;

/// An operation of a Redis client in one of the databases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RedisOp<'a> {
    pub(crate) db: Db,
    pub(crate) what: Writing<'a>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Writing<'a> {
    Command(Invocation<'a>),
    /// An older operation, encoded as a step of a transaction.
    Op(&'a [u8]),
    /// A step without an outcome. Its transaction does nothing unless this entry was the last to change
    /// the key.
    Watch {
        key: &'a [u8],
        version: Index,
    },
    /// Empties all databases.
    FlushAll,
}

/// A command, with everything besides the state that its result depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Invocation<'a> {
    pub version: Version,
    /// It can make the state larger, so a full store refuses it.
    pub grows: bool,
    /// Its reply may be as long as its collection.
    pub is_slow: bool,
    /// The longest string that it may make, in bytes.
    pub value_bytes_max: u32,
    /// The time in milliseconds and the random seed with which a script has run it. Otherwise both come
    /// from the entry.
    pub moment: Option<(u64, u64)>,
    /// The name in lower case and the arguments, as [`Blobs`]. Only the command itself decodes them.
    pub words: &'a [u8],
}

impl<'a> Invocation<'a> {
    pub fn encode(&self, out: &mut Vec<u8>) {
        let flags = [
            (self.version == Version::Resp3, RESP3),
            (self.grows, GROWS),
            (self.is_slow, IS_SLOW),
            (self.moment.is_some(), HAS_MOMENT),
        ];
        put_u8(out, flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).sum());
        put_u32(out, self.value_bytes_max);
        if let Some((now_ms, seed)) = self.moment {
            put_u64(out, now_ms);
            put_u64(out, seed);
        }
        put_blob(out, self.words);
    }

    pub fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let flags = reader.u8("flags of a command")?;
        if flags >= 2 * HAS_MOMENT {
            return Err(Malformed("flags of a command"));
        }
        let value_bytes_max = reader.u32("longest value")?;
        let mut moment = || Ok((reader.u64("time of a command")?, reader.u64("seed")?));
        Ok(Invocation {
            version: if flags & RESP3 != 0 { Version::Resp3 } else { Version::Resp2 },
            grows: flags & GROWS != 0,
            is_slow: flags & IS_SLOW != 0,
            value_bytes_max,
            moment: (flags & HAS_MOMENT != 0).then(&mut moment).transpose()?,
            words: reader.blob("words of a command")?,
        })
    }

    /// The first argument, which for most commands is the key, and how many arguments there are.
    pub fn first_argument(&self) -> Option<(&'a [u8], usize)> {
        let mut reader = Reader::new(self.words);
        let count = reader.u32("number of words").ok()? as usize;
        reader.blob("name").ok()?;
        Some((reader.blob("argument").ok()?, count.saturating_sub(1)))
    }

    /// Whether its reply, or what it builds, may exceed the bounds after it has begun to change a key.
    /// Then it needs a way back. The others write only what is in their request, or only at their end.
    pub fn may_be_given_up(&self) -> bool {
        let Ok(words) = Blobs::new(self.words) else { return false };
        match words.iter().next().unwrap_or_default() {
            b"lpop" | b"rpop" | b"spop" | b"zpopmin" | b"zpopmax" => words.count() > 2,
            b"lmpop" | b"blmpop" | b"zmpop" | b"bzmpop" => true,
            b"xreadgroup" | b"xclaim" | b"xautoclaim" => true,
            _ => false,
        }
    }

    /// An estimate of what it adds to the store, in bytes.
    fn growth_bytes(&self, store: Option<&Store>) -> usize {
        let Ok(blobs) = Blobs::new(self.words) else { return 0 };
        let mut words = blobs.iter();
        let bytes_of =
            |key| store.and_then(|store| store.stored(key)).map_or(0, |it| it.data.bytes());
        let offset =
            |word: Option<&[u8]>| word.and_then(parse_integer).unwrap_or(0).max(0) as usize;
        let made = match words.next().unwrap_or_default() {
            b"setrange" => offset(words.nth(1)).min(self.value_bytes_max as usize),
            b"setbit" => (offset(words.nth(1)) / 8).min(self.value_bytes_max as usize),
            b"restore" => words.nth(2).map_or(0, super::commands::restored_bytes),
            b"copy" | b"sort" => words.take(1).map(bytes_of).sum(),
            name if name.ends_with(b"store") => words.skip(1).take(SOURCES_MAX).map(bytes_of).sum(),
            _ => 0,
        };
        ITEM_BYTES + self.words.len() + made.min(BUILT_BYTES_MAX)
    }

    pub fn encode_words<'b>(name: &'b str, args: &[&'b [u8]]) -> Vec<u8> {
        let bytes = args.iter().map(|arg| size_of::<u32>() + arg.len()).sum::<usize>();
        let words = std::iter::once(name.as_bytes()).chain(args.iter().copied());
        Blobs::to_bytes_within(2 * size_of::<u32>() + name.len() + bytes, words)
    }
}

pub(crate) fn read_db(reader: &mut Reader<'_>) -> Result<Db, Malformed> {
    Some(reader.u8("database")?)
        .filter(|db| usize::from(*db) < DATABASES)
        .ok_or(Malformed("database"))
}

/// It cannot be a [`RedisOp`] again, so decoding never recurses further.
fn read_older(bytes: &[u8]) -> Result<WriteOp<'_>, Malformed> {
    const REFUSED: Malformed = Malformed("kind of an operation in a database");
    if bytes
        .first()
        .and_then(|first| Opcode::from_byte(*first))
        .is_none_or(|it| it == Opcode::Redis)
    {
        return Err(REFUSED);
    }
    let mut reader = Reader::new(bytes);
    let step = TransactionStep::read(&mut reader)?;
    reader.finish("operation: bytes after its end")?;
    match step {
        TransactionStep::Write(op) => Ok(op),
        TransactionStep::Timed(op) => Ok(WriteOp::Timed { stamp: 0, op }),
        TransactionStep::Read(_) => Err(REFUSED),
    }
}

impl<'a> RedisOp<'a> {
    /// The leader fills in the timestamp.
    pub(crate) fn to_write(db: Db, what: Writing<'a>) -> WriteOp<'a> {
        WriteOp::Timed { stamp: 0, op: TimedOp::Redis(RedisOp { db, what }) }
    }

    /// The operation in a [`Writing::Op`].
    pub(crate) fn older(&self) -> Option<WriteOp<'a>> {
        let Writing::Op(bytes) = self.what else { return None };
        read_older(bytes).ok()
    }

    pub(in crate::kv) fn encode(&self, out: &mut Vec<u8>) {
        put_u8(out, self.db);
        match self.what {
            Writing::Command(invocation) => {
                put_u8(out, COMMAND);
                invocation.encode(out);
            }
            Writing::Op(bytes) => {
                put_u8(out, OP);
                put_blob(out, bytes);
            }
            Writing::Watch { key, version } => {
                put_u8(out, WATCH);
                put_blob(out, key);
                put_u64(out, version);
            }
            Writing::FlushAll => put_u8(out, FLUSH_ALL),
        }
    }

    pub(in crate::kv) fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let db = read_db(reader)?;
        let what = match reader.u8("kind of an operation in a database")? {
            COMMAND => Writing::Command(Invocation::read(reader)?),
            OP => {
                let bytes = reader.blob("operation")?;
                read_older(bytes)?;
                Writing::Op(bytes)
            }
            WATCH => Writing::Watch { key: reader.blob("key")?, version: reader.u64("index")? },
            FLUSH_ALL => Writing::FlushAll,
            _ => return Err(Malformed("kind of an operation in a database")),
        };
        Ok(RedisOp { db, what })
    }

    /// The client's node has checked the keys of a command.
    pub(in crate::kv) fn key_bytes(&self) -> usize {
        match self.what {
            Writing::Watch { key, .. } => key.len(),
            Writing::Command(_) | Writing::Op(_) | Writing::FlushAll => {
                self.older().map_or(0, |op| op.key_bytes())
            }
        }
    }

    pub(in crate::kv) fn value_bytes(&self) -> usize {
        self.older().map_or(0, |op| op.value_bytes())
    }

    /// An estimate of the length of its answer, in bytes.
    pub(in crate::kv) fn answer_bytes(&self, store: &Store, limits: &Limits) -> usize {
        match (self.what, store.database(self.db)) {
            (Writing::Command(invocation), _) if invocation.grows && !invocation.is_slow => 0,
            (Writing::Command(invocation), store) => {
                Invocation { is_slow: false, ..invocation }.reply_bytes(store, limits)
            }
            (_, store) => self.older().zip(store).map_or(0, |(op, it)| op.answer_bytes(it, limits)),
        }
    }

    /// An estimate of what it adds to the store, in bytes.
    pub(in crate::kv) fn growth_bytes(&self, store: &Store) -> usize {
        let store = store.database(self.db);
        match (self.what, self.older().zip(store)) {
            (_, Some((op, store))) => op.growth_bytes(store),
            (Writing::Command(invocation), _) if self.grows() => invocation.growth_bytes(store),
            (Writing::Op(bytes), None) if self.grows() => ITEM_BYTES + bytes.len(),
            _ => 0,
        }
    }

    pub(in crate::kv) fn grows(&self) -> bool {
        match self.what {
            Writing::Command(invocation) => invocation.grows,
            Writing::Op(_) | Writing::Watch { .. } | Writing::FlushAll => {
                self.older().is_some_and(|op| op.grows())
            }
        }
    }
}
