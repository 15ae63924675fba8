//! The command lines of `cltraft undo` and `cltraft history`.

use super::backups::{Before, Selection};
use super::import::OnConflict;
use super::values::{Bytes, bytes};
use clap::{ArgGroup, Args};
use raftkv_host::stamp::unix_ms;
use raftkv_kv::redis::Db;
use raftkv_raft::Index;
use raftkv_util::duration::parse_duration;
use std::path::PathBuf;

pub(super) const SINCE_HELP: &str =
    "read the log from this index or time on, such as 24h (the last hour)";
const SOURCE_HELP: &str = "read the past from this archive or data directory, or s3://...";
const UNDO_USAGE: &str = "cltraft undo
       cltraft undo INDEX
       cltraft undo --from WHEN [--to WHEN]";

#[derive(Debug, PartialEq, Eq)]
pub struct UndoPlan {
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
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UndoRange {
    pub from: Before,
    /// `None`: the newest entry.
    pub to: Option<Before>,
    /// It was given as one index.
    pub is_single: bool,
    pub only_removals: bool,
}

/// Each of these brings back what an undo would leave out for one reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Overrides {
    /// The old value wins a conflict.
    pub overwrites: bool,
    pub with_deleted: bool,
    pub with_expired: bool,
    /// What a range has itself created counts as lost too.
    pub with_new: bool,
    /// A range also reverts pops, increments and appends.
    pub with_work: bool,
}

#[derive(Debug, PartialEq, Eq, Args)]
#[command(override_usage = "cltraft history KEY\n       cltraft history --match PATTERN")]
#[command(group = ArgGroup::new("keys").args(["key", "pattern"]).required(true))]
pub struct HistoryPlan {
    #[arg(value_parser = bytes())]
    key: Option<Bytes>,
    #[command(flatten)]
    selection: Selection,
    #[arg(long, value_name = "WHEN", value_parser = since, help = SINCE_HELP)]
    pub since: Option<Before>,
    #[arg(long, value_name = "DIR", help = SOURCE_HELP)]
    pub source: Option<PathBuf>,
}

impl HistoryPlan {
    pub fn has(&self, db: Db, key: &[u8]) -> bool {
        self.key.as_ref().is_none_or(|it| it == key) && self.selection.has(db.into(), key)
    }
}

/// A time that ends a range includes its whole minute or second.
fn range_end(text: &str) -> Result<Before, String> {
    let clock =
        text.split(|it: char| !it.is_ascii_digit() && it != ':').find(|it| it.contains(':'));
    let unit_ms = match clock.map(|it| it.matches(':').count()) {
        _ if text.contains('.') => 1,
        Some(1) => 60_000,
        Some(_) => 1000,
        None if text.starts_with('@') => 1000,
        None => 1,
    };
    Ok(match Before::parse(text)? {
        Before::Time(ms) if ms.is_multiple_of(1000) => Before::Time(ms.saturating_add(unit_ms - 1)),
        end => end,
    })
}

/// As `kubectl logs` does, it also takes a duration.
pub(super) fn since(text: &str) -> Result<Before, String> {
    match parse_duration(text).ok().filter(|_| text.ends_with(char::is_alphabetic)) {
        Some(age) => Ok(Before::Time(unix_ms().saturating_sub(age.as_millis() as u64))),
        None => Before::parse(text),
    }
}

fn index(text: &str) -> Result<Index, &'static str> {
    text.parse().map_err(|_| "it must be a number; a directory follows --source")
}

parsed_from!(UndoPlan, UndoOptions);

#[derive(Args)]
#[command(override_usage = UNDO_USAGE, group = ArgGroup::new("range").args(["index", "from"]))]
#[command(group = ArgGroup::new("of_range").multiple(true).requires("range")
    .args(["db", "pattern", "only_removals", "on_conflict", "dry_run", "yes"])
    .args(["with_deleted", "with_expired", "with_new", "with_work"]))]
struct UndoOptions {
    /// bring back what this entry has destroyed; without it, list the likely mistakes
    #[arg(value_parser = index)]
    index: Option<Index>,
    /// the first entry of a range: its index, or a time such as 14:05 or '5m ago'
    #[arg(long, value_name = "WHEN", value_parser = Before::parse)]
    from: Option<Before>,
    /// the last entry (the newest)
    #[arg(long, value_name = "WHEN", value_parser = range_end)]
    #[arg(requires = "from", conflicts_with_all = ["index", "since"])]
    to: Option<Before>,
    #[command(flatten)]
    selection: Selection,
    /// only the keys that were deleted, not what was overwritten
    #[arg(long)]
    only_removals: bool,
    /// also what the range has first created, and then destroyed
    #[arg(long)]
    with_new: bool,
    /// also the pops, increments and appends of the range
    #[arg(long)]
    with_work: bool,
    /// also what clients have deleted since
    #[arg(long)]
    with_deleted: bool,
    /// also keys whose time or lease has ended; they then never expire
    #[arg(long)]
    with_expired: bool,
    /// for keys that clients have written since
    #[arg(long, value_name = "WHAT", default_value = "keep")]
    on_conflict: OnConflict,
    /// only print the plan, with each key that would change
    #[arg(long)]
    dry_run: bool,
    /// do not ask
    #[arg(long)]
    yes: bool,
    #[arg(long, value_name = "WHEN", value_parser = since, help = SINCE_HELP)]
    #[arg(conflicts_with_all = ["range", "of_range"])]
    since: Option<Before>,
    #[arg(long, value_name = "DIR", help = SOURCE_HELP)]
    source: Option<PathBuf>,
}

impl UndoOptions {
    fn plan(self) -> Result<UndoPlan, String> {
        let UndoOptions { only_removals, on_conflict, since, .. } = self;
        let UndoOptions { with_deleted, with_expired, with_new, with_work, .. } = self;
        let single = self.index.map(Before::Index);
        let (to, is_single) = (single.or(self.to), single.is_some());
        let overwrites = on_conflict == OnConflict::Overwrite;
        Ok(UndoPlan {
            range: single.or(self.from).map(|from| UndoRange {
                from,
                to,
                is_single,
                only_removals,
            }),
            since,
            source: self.source,
            selection: self.selection,
            on_conflict,
            overrides: Overrides { overwrites, with_deleted, with_expired, with_new, with_work },
            is_dry_run: self.dry_run,
            is_confirmed: self.yes,
        })
    }
}
