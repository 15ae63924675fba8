//! The commands that the state machine executes. Each file has its rows first (`../row.rs`), and then
//! their functions. A function that serves several types has a row in the file of each type.
//!
//! Each command checks its arguments and its keys in Redis's order, so that it gives the same error. A
//! blocking command does here what it does inside `MULTI`: if there is nothing, its reply is null.

mod algebra;
mod bitmaps;
mod claims;
mod conditions;
mod counters;
mod dump;
mod geo;
mod groups;
mod hash_expiry;
mod hashes;
mod hyperloglog;
mod json;
mod keys;
mod lists;
mod pops;
mod random;
mod references;
mod scan;
mod score_ranges;
mod sets;
mod sort;
mod sorted_sets;
mod stream_ids;
mod stream_info;
mod stream_reads;
mod streams;
mod strings;
mod substrings;
mod swap;

#[cfg(feature = "server")]
pub(crate) use dump::file as rdb;
pub(crate) use dump::restored_text_bytes;
pub use hash_expiry::TimeForm;
pub(crate) use score_ranges::count_by_score;

use super::args::Args;
use super::context::{Context, Done};
use super::plain::{FEW_WORDS, decode_words};
use super::row::Body;
use super::{NameIndex, Row};
use raftkv_raft::Bytes;
use std::rc::Rc;

/// What rows and commands are written with.
mod prelude {
    pub(super) use crate::collections::{Collection, Layout, Type};
    pub(super) use crate::redis::args::*;
    pub(super) use crate::redis::context::{Built, Context, Done, Edit, Replied};
    pub(super) use crate::redis::for_each::{Effect, ForEach, Reply};
    pub(super) use crate::redis::key_specs::{Access::*, *};
    pub(super) use crate::redis::numbers::*;
    pub(super) use crate::redis::plain::{Keys, PlainDone, Stop};
    pub(super) use crate::redis::plain_context::PlainContext;
    pub(super) use crate::redis::row::{Body, Growth, NewExpiry, Row, Undo, command, plain, run};
    pub(super) use crate::redis::signature::{at_least, exactly};
    pub(super) use crate::redis::{Invocation, extent, waiting};
    pub(super) use crate::store::{Data, ShortEdit, Stored};
    pub(super) use crate::{COLLECTIONS_LEVEL as LEVEL_7, LEVEL_8, LEVEL_11, LEVEL_12};
}

/// The rows of each file, after Redis's name for their group in `COMMAND DOCS`.
pub const FAMILIES: &[(&str, &[Row])] = &[
    ("string", strings::ROWS),
    ("string", conditions::ROWS),
    ("string", counters::ROWS),
    ("string", substrings::ROWS),
    ("bitmap", bitmaps::ROWS),
    ("hyperloglog", hyperloglog::ROWS),
    ("hash", hashes::ROWS),
    ("hash", hash_expiry::ROWS),
    ("list", lists::ROWS),
    ("list", pops::LIST_ROWS),
    ("set", sets::ROWS),
    ("set", algebra::SET_ROWS),
    ("sorted-set", sorted_sets::ROWS),
    ("sorted-set", score_ranges::ROWS),
    ("sorted-set", pops::SORTED_SET_ROWS),
    ("sorted-set", algebra::SORTED_SET_ROWS),
    ("geo", geo::ROWS),
    ("stream", streams::ROWS),
    ("stream", stream_reads::ROWS),
    ("stream", claims::ROWS),
    ("stream", references::ROWS),
    ("stream", groups::ROWS),
    ("stream", stream_info::ROWS),
    ("json", json::ROWS),
    ("generic", keys::ROWS),
    ("generic", dump::ROWS),
    ("generic", sort::ROWS),
    ("server", swap::ROWS),
];

static INDEX: NameIndex<Row> = {
    let (mut index, mut families) = (NameIndex::EMPTY, FAMILIES);
    while let [(_, rows), other_families @ ..] = families {
        let mut rows = *rows;
        while let [row, other_rows @ ..] = rows {
            index.insert(row.signature.name, row);
            rows = other_rows;
        }
        families = other_families;
    }
    index
};

pub(super) use algebra::ENTRY_SEARCHED_SETS_MAX;
#[cfg(test)]
pub(super) use dump::{crc64, restored_bytes};
pub use dump::{dump_libraries, dumped_libraries};
pub(super) use json::may_match_several;

/// The row of a name in the log.
#[inline]
pub(super) fn find(name: &[u8]) -> Option<&'static Row> {
    INDEX.find_exact(name)
}

/// For a name in the source. In a constant, an unknown one does not compile.
pub const fn row_named(name: &str) -> &'static Row {
    INDEX.find(name.as_bytes()).expect("the state machine has no such command")
}

/// `words` are those of an [`super::Invocation`].
pub(super) async fn execute(context: Rc<Context>, row: &'static Row, words: Bytes) -> Done {
    let (few, many) = (&mut [&[][..]; FEW_WORDS], &mut Vec::new());
    let args = Args::new(row.signature.name, &decode_words(&words, few, many)?[1..]);
    match row.body {
        Body::Long(function) | Body::PlainOrLong(_, function) => function(&context, args).await,
        Body::ForEach(each) => Box::pin(each.with_pauses(&context, args)).await,
        Body::Plain(_) => unreachable!("only a plain function with a future says that it is long"),
    }
}
