//! The operations of Redis clients that feature levels 7 and 9 have added to the log, and their
//! encoding.

use super::{Db, Invocation, put_db, read_db};
use crate::entry::opcode::Opcode;
use crate::{TimedOp, TransactionStep, WriteOp};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_u8, put_u64};

const COMMAND: u8 = 0;
const OP: u8 = 1;
const WATCH: u8 = 2;
const FLUSH_ALL: u8 = 3;
pub(crate) const PUBLISH: u8 = 4;

/// An operation of a Redis client in one of the databases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RedisOp<'a> {
    pub db: Db,
    pub what: Writing<'a>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writing<'a> {
    Command(Invocation<'a>),
    /// A typed operation, encoded as a step of a transaction.
    Op(&'a [u8]),
    /// A step without an outcome. Its transaction does nothing unless this entry was the last to change
    /// the key.
    Watch {
        key: &'a [u8],
        version: Index,
    },
    /// Empties all databases.
    FlushAll,
    /// Changes nothing. Each node tells its subscribers when it applies this.
    Publish {
        channel: &'a [u8],
        message: &'a [u8],
    },
}

/// Empties all databases.
pub fn flush_all() -> WriteOp<'static> {
    RedisOp::to_write(0, Writing::FlushAll)
}

impl<'a> RedisOp<'a> {
    /// The leader fills in the timestamp.
    pub fn to_write(db: Db, what: Writing<'a>) -> WriteOp<'a> {
        WriteOp::Timed { stamp: 0, op: TimedOp::Redis(RedisOp { db, what }) }
    }

    pub fn to_publish(channel: &'a [u8], message: &'a [u8]) -> WriteOp<'a> {
        RedisOp::to_write(0, Writing::Publish { channel, message })
    }

    /// Decodes the bytes of a [`Writing::Op`]. They cannot be a [`RedisOp`] again, so decoding never
    /// recurses further.
    pub(crate) fn read_typed(bytes: &'a [u8]) -> Result<WriteOp<'a>, Malformed> {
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

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_db(out, self.db);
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
            Writing::Publish { channel, message } => {
                put_u8(out, PUBLISH);
                put_blob(out, channel);
                put_blob(out, message);
            }
        }
    }

    #[inline(always)]
    pub(crate) fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let db = read_db(reader)?;
        let what = match reader.u8("kind of an operation in a database")? {
            COMMAND => Writing::Command(Invocation::read(reader)?),
            OP => {
                let bytes = reader.blob("operation")?;
                RedisOp::read_typed(bytes)?;
                Writing::Op(bytes)
            }
            WATCH => Writing::Watch { key: reader.blob("key")?, version: reader.u64("index")? },
            FLUSH_ALL => Writing::FlushAll,
            PUBLISH if db == 0 => Writing::Publish {
                channel: reader.blob("channel")?,
                message: reader.blob("message")?,
            },
            _ => return Err(Malformed("kind of an operation in a database")),
        };
        Ok(RedisOp { db, what })
    }
}
