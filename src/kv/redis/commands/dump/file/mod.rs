//! Redis's RDB files, for `cltraft import`, `cltraft export` and `SYNC`. Their values are those of
//! `DUMP`.
//!
//! A file is a name with a version (9 bytes), records, the byte [`END`], and a CRC-64 of all that. A
//! record begins with one of the opcodes below, or it is the type of a value, a key and the value. The
//! expiry time of a key is a record before it.

mod indexes;
mod listpacks;
mod module_state;
mod new_types;
mod old_types;
mod reader;
mod store;
mod stream;
mod writer;

pub use indexes::SearchItem;
pub use new_types::{CompressedBitmap, EXPIRING_MEMBERS, NewValue};
pub use reader::{PRODUCERS, RdbItem, RdbReader, RdbRole};
pub use store::DetachedStore;
pub use stream::RdbStream;
pub use writer::{RdbFormat, RdbWriter};

use crate::LEVEL_8;
use crate::redis::context::Context;
use crate::redis::plain_context::PlainContext;
use crate::redis::{Invocation, ReadOnly, row_named};
use std::pin::pin;
use std::task::{self, Poll, Waker};

/// Redis and Valkey each have their own meaning for these three.
const NO_EVICTION: u8 = 241;
const TEMPLATE: u8 = 242;
const KEY_METADATA: u8 = 243;
const VALKEY_WRITE: u8 = 242;
const VALKEY_SLOT_IMPORT: u8 = 243;

const SLOT_SIZES: u8 = 244;
const FUNCTIONS: u8 = 245;
const MODULE_STATE: u8 = 247;
const IDLE_TIME: u8 = 248;
const FREQUENCY: u8 = 249;
const PROPERTY: u8 = 250;
const DATABASE_SIZES: u8 = 251;
const EXPIRY_MS: u8 = 252;
const EXPIRY_SECONDS: u8 = 253;
const DATABASE: u8 = 254;
const END: u8 = 255;

/// The longest string that Redis takes by default.
const RDB_STRING_BYTES_MAX: usize = 512 * 1024 * 1024;

/// For the code of `DUMP` and `RESTORE` outside a node, where it never has to pause.
fn detached_context(now_ms: u64) -> Context {
    let restore = Invocation::new(row_named("restore"), &[], RDB_STRING_BYTES_MAX as u32);
    let mut plain = PlainContext::new((0, &restore), (now_ms, 0), &ReadOnly(None));
    (plain.is_read, plain.agreed_level, plain.level) = (false, LEVEL_8, LEVEL_8);
    let context = Context::new(plain, &restore);
    context.allow_work(u64::MAX);
    context
}

fn complete<T>(work: impl Future<Output = T>) -> T {
    match pin!(work).poll(&mut task::Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("it looks at no key, and has no limit on its work"),
    }
}

/// Reads a file in pieces of this length, and writes the keys that it has understood into a new one. The
/// fuzzer enters here.
pub fn rewrite_rdb(file: &[u8], piece_bytes: usize) -> Result<Vec<u8>, String> {
    let (mut reader, mut out) = (RdbReader::new(0), Vec::new());
    let mut writer = RdbWriter::begin(RdbFormat::Redis88, &mut out);
    for piece in file.chunks(piece_bytes).chain([&[][..]]) {
        reader.feed(piece);
        while let Some(item) = reader.next_item()? {
            match item {
                RdbItem::Key(key) => {
                    writer.add(key, &mut out).expect("this format holds every key")
                }
                RdbItem::Library(code) => writer.add_library(&code, &mut out),
                RdbItem::Search(SearchItem::Change(crate::IndexChange::Create(index))) => {
                    let mut one = crate::Definitions::default();
                    one.create(index)?;
                    writer.add_indexes(&one, &mut out);
                }
                _ => {}
            }
        }
    }
    writer.end(&mut out);
    Ok(out)
}
