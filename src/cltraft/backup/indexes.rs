//! Gives a cluster the definitions of search indexes, for a restore, an import and an undo.

use super::super::commands::CliError;
use raftkv_client::Client;
use raftkv_kv::{Alias, Definitions, IndexChange, SavedIndex};

fn in_words(what: &str, name: &[u8]) -> String {
    format!("the search {what} \"{:.200}\"", name.escape_ascii().to_string())
}

pub(crate) fn index_in_words(index: &SavedIndex) -> String {
    in_words("index", index.name())
}

/// The index or the alias that is changed.
pub(crate) fn change_in_words(change: &IndexChange) -> String {
    match change {
        IndexChange::Create(index)
        | IndexChange::Replace(index)
        | IndexChange::Alter { new: index, .. } => index_in_words(index),
        IndexChange::Drop(name) | IndexChange::DropEmptied { name, .. } => in_words("index", name),
        IndexChange::AddAlias(Alias { name, .. })
        | IndexChange::UpdateAlias(Alias { name, .. })
        | IndexChange::DropAlias(name) => in_words("alias", name),
    }
}

/// An index or an alias replaces one of the same name, and others stay. An equal index stays built.
pub(super) fn restore_indexes(client: &mut Client, all: &Definitions) -> Result<(), CliError> {
    for change in all.changes() {
        let why = match client.change_state(change.to_bytes()) {
            Ok(None) => continue,
            Ok(Some(refusal)) => refusal,
            Err(error) => error.to_string(),
        };
        return Err(CliError::Unknown(format!(
            "cannot restore {}: {why}\nThe keys are restored, but perhaps not all indexes and no \
             users; run it again with --merge",
            change_in_words(&change)
        )));
    }
    Ok(())
}
