//! The operations that feature level 7 has added to the log, and their encoding.

use super::{DATABASES, Db, Invocation};
use crate::kv::opcode::Opcode;
use crate::kv::{ITEM_BYTES, Limits, Store, TimedOp, TransactionStep, WriteOp};
use crate::raft::Index;
use crate::util::codec::{Malformed, Reader, put_blob, put_u8, put_u64};

const COMMAND: u8 = 0;
const OP: u8 = 1;
const WATCH: u8 = 2;
const FLUSH_ALL: u8 = 3;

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
