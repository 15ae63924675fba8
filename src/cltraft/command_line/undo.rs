//! The command lines of `cltraft undo` and `cltraft history`.

use super::backups::{Before, RestoreOptions, Selection};
use super::import::OnConflict;
use super::typed::Given;
use crate::kv::redis::Db;
use crate::util::duration::parse_duration;
use crate::util::stamp::unix_ms;
use std::path::PathBuf;

#[derive(Debug)]
pub(crate) struct UndoPlan {
    /// `None`: the likely mistakes are listed, from `since` on.
    pub range: Option<UndoRange>,
    pub since: Option<Before>,
    /// An archive or a data directory. `None`: the cluster's own files.
    pub source: Option<PathBuf>,
    pub selection: Selection,
    pub on_conflict: OnConflict,
    pub overrides: Overrides,
    pub is_dry_run: bool,
    pub is_confirmed: bool,
}

/// Both ends belong to it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UndoRange {
    pub from: Before,
    /// `None`: the newest entry.
    pub to: Option<Before>,
    /// It was given as one index.
    pub is_single: bool,
    pub only_removals: bool,
}

/// Each of these brings back what an undo would leave out for one reason.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Overrides {
    /// The old value wins a conflict.
    pub overwrites: bool,
    pub with_deleted: bool,
    pub with_expired: bool,
    /// What a range has itself created counts as lost too.
    pub with_new: bool,
    /// A range also reverts pops, increments and appends.
    pub with_work: bool,
}

#[derive(Debug)]
pub(crate) struct HistoryPlan {
    key: Option<Vec<u8>>,
    selection: Selection,
    pub since: Option<Before>,
    pub source: Option<PathBuf>,
}

impl HistoryPlan {
    pub fn has(&self, db: Db, key: &[u8]) -> bool {
        self.key.as_ref().is_none_or(|it| it == key) && self.selection.has(db.into(), key)
    }
}

fn moment(given: &Given, option: &str) -> Result<Option<Before>, String> {
    let parse = |text| Before::parse(text).map_err(|why| format!("cannot use --{option} {why}"));
    given.text(option).map(parse).transpose()
}

/// A time that ends a range includes its whole minute or second.
fn range_end(given: &Given) -> Result<Option<Before>, String> {
    let text = given.text("to").unwrap_or_default();
    let clock =
        text.split(|it: char| !it.is_ascii_digit() && it != ':').find(|it| it.contains(':'));
    let unit_ms = match clock.map(|it| it.matches(':').count()) {
        _ if text.contains('.') => 1,
        Some(1) => 60_000,
        Some(_) => 1000,
        None if text.starts_with('@') => 1000,
        None => 1,
    };
    Ok(moment(given, "to")?.map(|end| match end {
        Before::Time(ms) if ms.is_multiple_of(1000) => Before::Time(ms.saturating_add(unit_ms - 1)),
        end => end,
    }))
}

/// As `kubectl logs` does, it also takes a duration.
pub(super) fn since(given: &Given) -> Result<Option<Before>, String> {
    let text = given.text("since").filter(|it| it.ends_with(char::is_alphabetic));
    match text.and_then(|it| parse_duration(it).ok()) {
        Some(age) => Ok(Some(Before::Time(unix_ms().saturating_sub(age.as_millis() as u64)))),
        None => moment(given, "since"),
    }
}

pub(super) fn undo(words: &[Vec<u8>], given: &Given) -> Result<UndoPlan, String> {
    let only_removals = given.has("only-removals");
    let range = |from, to, is_single| UndoRange { from, to, is_single, only_removals };
    let range = match (words, moment(given, "from")?, range_end(given)?) {
        ([], None, None) => None,
        ([], Some(from), to) => Some(range(from, to, false)),
        ([], None, Some(_)) => return Err("needs --from with --to".to_owned()),
        ([word], None, None) => {
            let index = std::str::from_utf8(word).ok().and_then(|it| it.parse().ok());
            let index = Before::Index(
                index.ok_or("needs a number as INDEX; a directory follows --source")?,
            );
            Some(range(index, Some(index), true))
        }
        _ => return Err("takes one INDEX, or --from and --to".to_owned()),
    };
    let of_undo = ["db", "match", "only-removals", "on-conflict", "dry-run", "yes"]
        .into_iter()
        .chain(["with-deleted", "with-expired", "with-new", "with-work"])
        .find(|it| given.has(it));
    match (range, of_undo) {
        (None, Some(option)) => return Err(format!("needs INDEX or --from with --{option}")),
        (Some(_), _) if given.has("since") => {
            return Err("takes --since only for its list".to_owned());
        }
        _ => {}
    }
    Ok(UndoPlan {
        range,
        since: since(given)?,
        source: given.text("source").map(PathBuf::from),
        selection: RestoreOptions::read(given)?.selection,
        on_conflict: match given.text("on-conflict") {
            None | Some("keep") => OnConflict::Keep,
            Some("refuse") => OnConflict::Refuse,
            Some("overwrite") => OnConflict::Overwrite,
            Some(_) => return Err("takes keep, overwrite or refuse after --on-conflict".to_owned()),
        },
        overrides: Overrides {
            overwrites: given.text("on-conflict") == Some("overwrite"),
            with_deleted: given.has("with-deleted"),
            with_expired: given.has("with-expired"),
            with_new: given.has("with-new"),
            with_work: given.has("with-work"),
        },
        is_dry_run: given.has("dry-run"),
        is_confirmed: given.has("yes"),
    })
}

pub(super) fn history(words: &[Vec<u8>], given: &Given) -> Result<HistoryPlan, String> {
    let key = match (words, given.has("match")) {
        ([key], false) => Some(key.clone()),
        ([], true) => None,
        _ => return Err("needs one KEY, or --match".to_owned()),
    };
    let (selection, source) = (RestoreOptions::read(given)?.selection, given.text("source"));
    Ok(HistoryPlan { key, selection, since: since(given)?, source: source.map(PathBuf::from) })
}
