//! JSON documents as text: checking it, finding values in it by paths, and changing it. This module
//! knows no keys and no commands.
//!
//! A document is stored as *compact text* (`compact.rs`): no white space, each name once in its object,
//! members in their order of insertion, and one spelling for each string and number. So equal names have
//! equal bytes, and reading a value is a copy. That text, and the work that these functions count,
//! decide the results of entries. Both are part of the log's format.
//!
//! A restore brings stored text from outside. So only `compact.rs` checks anything, and no other code
//! relies on the form: a wrong text gives wrong replies, but no panic and no endless loop.
//!
//! Whatever takes time in proportion to a text is an `async fn` with a [`Pace`].

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

mod compact;
mod edit;
mod names;
mod number;
mod overlap;
mod pace;
mod path;
mod pick;
mod pretty;
mod scan;
mod select;
mod strings;
#[cfg(test)]
mod tests;

pub use compact::{Compact, DEPTH_MAX, TOO_DEEP, compact};
pub use edit::Edits;
pub use number::Number;
pub use pace::{Pace, Unpaced, append, finish};
pub use path::Path;
pub use pretty::Style;
pub use scan::{Kind, Value};
pub use select::{Location, PathRules};
pub use strings::{order_of_escaped, quoted};
