//! Connects the search engine (`src/search/`) to the store.
//!
//! Only the definitions of indexes are replicated (`definitions.rs`). They belong to database 0, and a
//! flush of that database removes them. Each node derives the contents from its own keys (`derived/`),
//! between entries. So apply never asks an index, and a restart, a snapshot from the leader, a rollback
//! and an undo need no code of their own.
//!
//! A search is a read (`read.rs`). It begins at a moment when its index has every applied write, and
//! sees the keys of that moment however long it takes. Like `KEYS`, it follows the removal of all due
//! keys through the log, so no clock decides what it finds.
//!
//! The client library only needs the formats, and builds this module without the engine.

mod aliases;
#[cfg(feature = "server")]
mod answering;
#[cfg(feature = "server")]
mod content;
#[cfg(feature = "server")]
mod cursors;
mod definitions;
#[cfg(feature = "server")]
mod derived;
mod drop_mark;
mod read;
#[cfg(feature = "server")]
mod summary;
#[cfg(test)]
mod tests;
#[cfg(feature = "server")]
mod upkeep;

pub use aliases::Alias;
pub use definitions::{Definitions, IndexChange, SavedIndex};
pub use drop_mark::DropMark;
pub use read::{IndexQuestion, IndexRead};
#[cfg(feature = "server")]
pub use {
    answering::{IndexAnswer, ReadStep, RunningSearch},
    summary::IndexSummary,
    upkeep::IndexBudget,
};

use super::{Machine, Outcome};
use raftkv_util::codec::Malformed;
use raftkv_util::resp::error_reply;
use std::fmt;

#[derive(Default)]
pub(super) struct Indexes {
    definitions: Definitions,
    /// `None` while there is no index, and nothing of one to free.
    #[cfg(feature = "server")]
    derived: Option<Box<derived::Derived>>,
    #[cfg(feature = "server")]
    cursors: cursors::Cursors,
}

impl Indexes {
    pub fn change(&mut self, entry: &[u8]) -> Result<Outcome, Malformed> {
        let changed = self.definitions.apply(IndexChange::decode(entry)?);
        #[cfg(feature = "server")]
        self.note_definitions();
        Ok(Outcome::reply(
            changed.map_or_else(|error| error_reply(&error), |()| b"+OK\r\n".to_vec()),
        ))
    }

    #[cold]
    pub fn define(&mut self, definitions: Definitions) {
        self.definitions = definitions;
        #[cfg(feature = "server")]
        self.note_definitions();
    }
}

/// Shows only the definitions, so equal states look alike.
impl fmt::Debug for Indexes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.definitions.fmt(f)
    }
}

impl Machine {
    #[inline]
    pub fn definitions(&self) -> &Definitions {
        &self.indexes.definitions
    }
}
