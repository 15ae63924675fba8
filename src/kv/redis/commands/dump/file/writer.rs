//! Writes an RDB file, one key at a time, and a large key in several steps.

use super::super::output::Output;
use super::super::{
    STREAM_2, STREAM_3, STREAM_5, STRING, VALKEY_HASH, crc64, dump_members, streams,
};
use super::*;
use crate::collections::{Collection, Type};
use crate::{Data, Definitions, SavedKey};
use std::pin::Pin;
use std::rc::Rc;

/// The work of one step. It writes about as many bytes at most.
const STEP_WORK: u64 = 2 * 1024;

/// The oldest server that is to load a file. Redis and Valkey have parted after Redis 7.2.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RdbFormat {
    /// Every Valkey loads it too.
    Redis70,
    /// It has expiry times for the fields of hashes.
    Redis74,
    /// It has pending entries without an owner.
    Redis88,
    /// It has its own form of expiry times for fields.
    Valkey9,
}

impl RdbFormat {
    /// The oldest format of Redis that holds this collection.
    pub(super) fn needed_for(collection: &Collection) -> Self {
        if collection.key_type() == Type::Stream && collection.has_unowned() {
            RdbFormat::Redis88
        } else if collection.first_due().is_some() {
            RdbFormat::Redis74
        } else {
            RdbFormat::Redis70
        }
    }

    fn check(self, collection: &Collection) -> Result<(), &'static str> {
        match RdbFormat::needed_for(collection) {
            RdbFormat::Redis88 if self != RdbFormat::Redis88 => {
                Err("pending entries without an owner, which need --for redis-8.8")
            }
            RdbFormat::Redis74 if self == RdbFormat::Redis70 => {
                Err("fields that expire, which need --for redis-7.4 or --for valkey-9")
            }
            _ => Ok(()),
        }
    }
}

pub struct RdbWriter {
    cx: Rc<Context>,
    format: RdbFormat,
    is_compressed: bool,
    crc: u64,
    db: Option<usize>,
    /// The key that is being written.
    unfinished: Option<Pin<Box<dyn Future<Output = ()>>>>,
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
        let cx = Rc::new(detached_context(0));
        RdbWriter {
            cx,
            format,
            is_compressed: false,
            crc: crc64(0, name),
            db: None,
            unfinished: None,
        }
    }

    /// As Redis's setting `rdbcompression`.
    pub fn with_compression(self, is_compressed: bool) -> Self {
        RdbWriter { is_compressed, ..self }
    }

    /// The work so far. Each byte that was compressed counts as one unit.
    pub fn work(&self) -> u64 {
        self.cx.all_work()
    }

    /// The error says what the key has that the format lacks.
    pub fn add(&mut self, saved: SavedKey, out: &mut Vec<u8>) -> Result<(), &'static str> {
        self.begin_key(saved)?;
        while !self.go_on(out) {}
        Ok(())
    }

    /// Like `add`, but in steps: [`RdbWriter::go_on`] writes the key.
    pub fn begin_key(&mut self, saved: SavedKey) -> Result<(), &'static str> {
        match &saved.data {
            Data::String(_) => {}
            // The fields of a hash have expired, or a stream was restored from wrong elements.
            Data::Collection(collection) if collection.is_empty() => return Ok(()),
            Data::Collection(collection) => self.format.check(collection)?,
        }
        let (cx, format, is_compressed) = (self.cx.clone(), self.format, self.is_compressed);
        let selects = self.db.replace(saved.db) != Some(saved.db);
        self.unfinished = Some(Box::pin(async move {
            let out = &mut Output::in_file(&cx, &saved.key);
            out.is_compressed = is_compressed;
            if selects {
                out.bytes(&[DATABASE]).length(saved.db as u64);
            }
            if saved.expires_at > 0 {
                out.bytes(&[EXPIRY_MS]).bytes(&saved.expires_at.min(i64::MAX as u64).to_le_bytes());
            }
            match &saved.data {
                Data::String(value) => out.kind(STRING).long_string(value).await,
                Data::Collection(collection) => put_collection(&cx, out, collection, format).await,
            }
        }));
        Ok(())
    }

    /// Takes one step. Returns whether the key is whole.
    pub fn go_on(&mut self, out: &mut Vec<u8>) -> bool {
        self.cx.allow_work(STEP_WORK);
        let waker = &mut task::Context::from_waker(Waker::noop());
        self.unfinished.take_if(|key| key.as_mut().poll(waker).is_ready());
        self.pass_on(out);
        self.unfinished.is_none()
    }

    fn pass_on(&mut self, out: &mut Vec<u8>) {
        let mut written = self.cx.reply.borrow_mut();
        self.crc = crc64(self.crc, &written);
        out.append(&mut written);
    }

    pub fn add_library(&mut self, code: &[u8], out: &mut Vec<u8>) {
        Output::in_file(&self.cx, b"").bytes(&[FUNCTIONS]).string(code);
        self.pass_on(out);
    }

    /// Before the first key. Only a server with the search module loads a file that has indexes.
    pub fn add_indexes(&mut self, definitions: &Definitions, out: &mut Vec<u8>) {
        if let Some(record) = indexes::record_of(definitions) {
            record.write(Output::in_file(&self.cx, b"").bytes(&[MODULE_STATE]));
            self.pass_on(out);
        }
    }

    pub fn end(&self, out: &mut Vec<u8>) {
        out.push(END);
        out.extend_from_slice(&crc64(self.crc, &[END]).to_le_bytes());
    }
}

async fn put_collection(cx: &Context, out: &mut Output<'_>, it: &Collection, format: RdbFormat) {
    if it.key_type() == Type::Stream {
        let usual = if format == RdbFormat::Redis70 { STREAM_2 } else { STREAM_3 };
        streams::dump(cx, out, it, if it.has_unowned() { STREAM_5 } else { usual }).await;
    } else if format == RdbFormat::Valkey9 && it.first_due().is_some() {
        out.kind(VALKEY_HASH).length(it.cardinality() as u64);
        for (field, value) in it.fields(0..it.cardinality()) {
            let at_ms = it.field_deadline(&field).map_or(-1, |at_ms| at_ms as i64);
            out.string(&field).string(value).bytes(&at_ms.to_le_bytes());
        }
    } else if out.is_compressed && it.key_type() == Type::List {
        listpacks::put_list(cx, out, it).await;
    } else if !(out.is_compressed && listpacks::put_small(out, it).await) {
        dump_members(cx, out, it).await;
    }
}
