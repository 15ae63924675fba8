//! Gives a cluster the definitions of search indexes, for a restore, an import and an undo.

use super::super::commands::CliError;
use crate::client::Client;
use crate::kv::{Definitions, IndexChange, SavedIndex};

pub(in crate::cltraft) fn index_in_words(index: &SavedIndex) -> String {
    format!("the search index \"{:.200}\"", index.name().escape_ascii().to_string())
}

/// An index replaces one of the same name, and stays built if the two are equal. Other indexes stay.
pub(super) fn restore_indexes(client: &mut Client, all: &Definitions) -> Result<(), CliError> {
    for index in all.iter() {
        let why = match client.change_state(IndexChange::Replace(index.clone()).to_bytes()) {
            Ok(None) => continue,
            Ok(Some(refusal)) => refusal,
            Err(error) => error.to_string(),
        };
        return Err(CliError::Unknown(format!(
            "cannot restore {}: {why}\nThe keys are restored, but perhaps not all indexes and no \
             users; run it again with --merge",
            index_in_words(index)
        )));
    }
    Ok(())
}
