//! Writes an RDB file, one key at a time.

use super::super::output::Output;
use super::super::{
    STREAM_2, STREAM_3, STREAM_5, STRING, VALKEY_HASH, crc64, dump_members, streams,
};
use super::*;
use crate::kv::collections::{Collection, Type};
use crate::kv::{Data, SavedKey};

/// The oldest server that is to load a file. Redis and Valkey have parted after Redis 7.2.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RdbFormat {
    /// Every Valkey loads it too.
    Redis70,
    /// It has expiry times for the fields of hashes.
    Redis74,
    /// It has pending entries without an owner.
    Redis88,
    /// It has its own form of expiry times for fields.
    Valkey9,
}

pub(crate) struct RdbWriter {
    cx: Context,
    format: RdbFormat,
    crc: u64,
    db: Option<usize>,
}

impl RdbWriter {
    pub fn begin(format: RdbFormat, out: &mut Vec<u8>) -> Self {
        let name = match format {
            RdbFormat::Redis70 => b"REDIS0010",
            RdbFormat::Redis74 => b"REDIS0012",
            RdbFormat::Redis88 => b"REDIS0014",
            RdbFormat::Valkey9 => b"VALKEY080",
        };
        out.extend_from_slice(name);
        RdbWriter { cx: detached_context(0), format, crc: crc64(0, name), db: None }
    }

    /// The error says what the key has that the format lacks.
    pub fn add(&mut self, saved: &SavedKey, out: &mut Vec<u8>) -> Result<(), &'static str> {
        let cx = &self.cx;
        match &saved.data {
            Data::String(value) => _ = Output::new(cx).bytes(&[STRING]).string(value),
            // The fields of a hash have expired, or a stream was restored from wrong elements.
            Data::Collection(collection) if collection.is_empty() => return Ok(()),
            Data::Collection(collection) => self.put_collection(collection)?,
        }
        // A payload has its type before its value, and a file has the key between them.
        let (payload, head) = (cx.reply.take(), &mut Output::new(cx));
        if self.db.replace(saved.db) != Some(saved.db) {
            head.bytes(&[DATABASE]).length(saved.db as u64);
        }
        if saved.expires_at > 0 {
            head.bytes(&[EXPIRY_MS]).bytes(&saved.expires_at.min(i64::MAX as u64).to_le_bytes());
        }
        head.bytes(&payload[..1]).string(&saved.key);
        for part in [&cx.reply.take(), &payload[1..]] {
            self.crc = crc64(self.crc, part);
            out.extend_from_slice(part);
        }
        Ok(())
    }

    fn put_collection(&self, collection: &Collection) -> Result<(), &'static str> {
        let (cx, out) = (&self.cx, &mut Output::new(&self.cx));
        let is_stream = collection.key_type() == Type::Stream;
        match self.format {
            RdbFormat::Redis88 if is_stream && collection.has_unowned() => {
                complete(streams::dump(cx, out, collection, STREAM_5));
            }
            _ if is_stream && collection.has_unowned() => {
                return Err("pending entries without an owner, which need --for redis-8.8");
            }
            RdbFormat::Redis70 if is_stream => {
                _ = complete(streams::dump(cx, out, collection, STREAM_2))
            }
            _ if is_stream => _ = complete(streams::dump(cx, out, collection, STREAM_3)),
            RdbFormat::Redis70 if collection.first_due().is_some() => {
                return Err("fields that expire, which need --for redis-7.4 or --for valkey-9");
            }
            RdbFormat::Valkey9 if collection.first_due().is_some() => {
                out.bytes(&[VALKEY_HASH]).length(collection.cardinality() as u64);
                for (field, value) in collection.fields(0..collection.cardinality()) {
                    let at_ms = collection.field_deadline(field).map_or(-1, |at_ms| at_ms as i64);
                    out.string(field).string(value).bytes(&at_ms.to_le_bytes());
                }
            }
            _ => _ = complete(dump_members(cx, out, collection)),
        }
        Ok(())
    }

    pub fn add_library(&mut self, code: &[u8], out: &mut Vec<u8>) {
        Output::new(&self.cx).bytes(&[FUNCTIONS]).string(code);
        let record = self.cx.reply.take();
        self.crc = crc64(self.crc, &record);
        out.extend(record);
    }

    pub fn end(self, out: &mut Vec<u8>) {
        out.push(END);
        out.extend_from_slice(&crc64(self.crc, &[END]).to_le_bytes());
    }
}
