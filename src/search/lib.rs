//! Indexes of hashes and JSON documents, `FT.SEARCH`, and what `aggregate/` makes of its hits. This
//! module knows no store: it reads keys through `source.rs`.
//!
//! Only a [`Definition`] is replicated. An [`SearchIndex`] is derived from the keys, so how words are
//! split and ranked is no part of the log's format. An index has two copy-on-write structures:
//!
//! - `documents.rs` has a *record* for each key, with its words, tags, numbers and vectors.
//! - `postings/` leads from each of those values to the numbers of the documents that have it.
//!
//! A [`Search`] clones both, and then goes through four stages, which pause whenever a slice is used up:
//!
//! 1. `candidates.rs` takes the postings of the query's most selective part.
//! 2. `matching.rs` decides and scores the whole query from the postings, for 2,048 numbers at a time.
//! 3. `ranking.rs` keeps the best hits. It reads no record of a hit that cannot be among them. Scores
//!    show that, or the order of the postings of a numeric field, or the bounds of `sketches.rs`.
//! 4. `reply.rs` reads their content from the store.
//!
//! Nodes number their documents differently. No result depends on those numbers: hits that are otherwise
//! equal come in the order of their last change, and then of their names, shorter ones first.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

mod aggregate;
mod arguments;
mod candidates;
mod cost;
mod create;
mod definition;
mod distances;
mod documents;
mod extraction;
mod gathering;
mod geo;
mod highlight;
mod index;
mod info;
mod long_text;
mod matching;
mod meter;
mod numbers;
mod operand;
mod options;
mod patterns;
mod positions;
mod postings;
mod query;
mod ranking;
mod record;
mod records;
mod reply;
mod run;
mod sandbox;
mod scoring;
mod sets;
mod sketches;
mod source;
mod stems;
mod summary;
#[cfg(test)]
mod tests;
mod text;
mod values;
mod vectors;

pub use aggregate::{CursorOptions, Rows, set_execution_time};
pub use cost::{Cost, Rates};
pub use definition::{
    Algorithm, Definition, ElementType, Field, FieldKind, KeyType, Metric, VectorField,
};
pub use documents::FIRST_PAGE_BYTES;
pub use extraction::INDEXED_BYTES_MAX;
pub use index::{Remains, SearchIndex};
pub use run::Search;
pub use sandbox::replay_searches;
#[cfg(feature = "simulation")]
pub use sandbox::rows_of_keys;
pub use source::{Content, KeyState, Keys};
pub use text::Language;
