//! Rebuilds the state from the journal among the append-only files of a node (`takeover/journal/`).

use super::receipt::{cannot, hash_of};
use super::source::has_own_form;
use crate::backup::history;
use raftkv_kv::{HistoryLimits, Loader, Machine, Users};
use raftkv_node::check_data_fit;
use raftkv_takeover::{
    COMMENT_START, JournalReader, JournalRecord, RedisFiles, comment_on_base, is_marked,
};
use std::io;
use std::path::Path;

/// Whether the journal has the data of a node's append-only files. Fails if the base may be meant too:
/// somebody has put it there, or the directory was copied during a save.
pub(super) fn has_data(files: &RedisFiles, source: &Path) -> Result<bool, String> {
    if source != files.manifest() || !has_own_form(files) {
        return Ok(false);
    }
    let (path, base) = (files.journal(), files.part("1.base.rdb"));
    let manifest = std::fs::read_to_string(files.manifest()).unwrap_or_default();
    let is_base_whole = files.increment().metadata().is_ok_and(|it| it.len() == 0);
    let is_beside_base = is_base_whole && path.exists() && manifest.contains(COMMENT_START);
    if !is_marked(files) && !is_beside_base {
        return Ok(false);
    }
    if hash_of(&base).is_ok_and(|hash| !manifest.contains(&comment_on_base(hash))) {
        let (base, path) = (base.display(), path.display());
        return Err(format!(
            "{base} does not belong to the files beside it. To load it, empty {} and remove {path}. \
             To load {path}, remove {base}",
            files.increment().display(),
        ));
    }
    Ok(is_marked(files) || !base.exists())
}

/// Like every file of Redis, the journal brings no users.
pub(super) fn read_state(files: &RedisFiles, memory_limit_bytes: usize) -> Result<Machine, String> {
    let (path, base) = (files.journal(), files.part("1.base.rdb"));
    let replayed = JournalReader::open(&path).and_then(|it| replay(it, memory_limit_bytes));
    let mut machine = replayed.map_err(|error| {
        if error.kind() == io::ErrorKind::OutOfMemory {
            return error.to_string();
        }
        format!(
            "{}. To do without the writes since the last save, use {} as {}",
            cannot("load", &path, &error),
            base.display(),
            files.dbfilename
        )
    })?;
    machine.replace_users(Users::default());
    Ok(machine)
}

fn replay(mut reader: JournalReader, memory_limit_bytes: usize) -> io::Result<Machine> {
    // The new cluster begins without a history of changes.
    let no_history = HistoryLimits::fixed(0);
    let (mut loader, mut machine) = (Loader::with_history(no_history), Machine::default());
    machine.set_history_limits(no_history);
    let damaged = |what: &dyn ToString| io::Error::other(what.to_string());
    while let Some(record) = reader.next_record()? {
        match record {
            JournalRecord::Piece(piece) => loader.feed(&piece).map_err(|it| damaged(&it))?,
            JournalRecord::EndOfSnapshot(0) => {}
            JournalRecord::EndOfSnapshot(index) => {
                machine = std::mem::take(&mut loader).finish().map_err(|it| damaged(&it))?;
                if machine.applied() != index {
                    return Err(damaged(&"its entries do not follow its snapshot"));
                }
            }
            JournalRecord::Entries(entries) => {
                for entry in &entries {
                    history::apply(&mut machine, entry).map_err(|it| damaged(&it))?;
                }
            }
        }
        let bytes = loader.stored_bytes() + machine.store().stored_bytes();
        check_data_fit(bytes, bytes, memory_limit_bytes)
            .map_err(|why| io::Error::new(io::ErrorKind::OutOfMemory, why))?;
    }
    if machine.membership().is_empty() {
        return Err(damaged(&"it is cut short"));
    }
    if machine.is_incomplete() {
        return Err(damaged(&"a restore or an import had begun, so keys would lack"));
    }
    Ok(machine)
}
