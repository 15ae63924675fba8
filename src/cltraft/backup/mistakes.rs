//! Lists the entries of a log that may be mistakes, by what they are and by what they remove.

use super::history::{self, History, Window, shown};
use crate::command_line::backups::Before;
use crate::command_line::units::format_bytes;
use crate::commands::{CliError, To, nothing_done};
use crate::undo::changes::{DbKey, EntryChange, KeyChange, keys_in};
use crate::undo::report::{key_objects, shown_examples, shown_key};
use crate::{Exit, table};
use raftkv_kv::intents::IntentKind;
use raftkv_kv::redis::Db;
use raftkv_kv::undo::Undo;
use raftkv_kv::{
    AddPolicy, Definitions, DropMark, EntryKind, Envelope, FunctionsChange, IndexChange, Machine,
    Stored,
};
use raftkv_raft::{Entry, Index};
use raftkv_util::json::Object;
use raftkv_util::sorting;
use std::collections::BTreeMap;
use std::path::Path;

/// An entry that removes so many keys, or so many bytes, is listed whatever its command is. So is a
/// series that removes so many keys.
const LISTED_KEYS_MIN: usize = 100;
const LISTED_BYTES_MIN: usize = 64 * 1024;
/// A series ends when it has removed no further key for this long.
const SERIES_PAUSE_MS: u64 = 2000;
/// Removals of keys with different prefixes are one series only if their mean interval is below this.
const MIXED_INTERVAL_MS_MAX: u64 = 100;
/// A key that is removed within so many entries after its last write was a temporary one.
const TEMPORARY_ENTRIES_MAX: u64 = 2;
const EXAMPLES: usize = 3;
const FUNCTION_FLUSH: &str = "FUNCTION FLUSH";
const DROP_INDEX: &str = "FT.DROPINDEX";
const REMOVAL: &str = "removal";
const SERIES: &str = "series of removals";

/// An entry or a series of entries, and what that has removed.
#[derive(Debug, Default)]
struct Destruction {
    index: Index,
    last_index: Index,
    time_ms: u64,
    what: &'static str,
    keys: usize,
    bytes: usize,
    examples: Vec<DbKey>,
    /// All keys of a series have this database and this prefix.
    group: Option<Group>,
    /// The name of the search index that it drops.
    search_index: Option<Vec<u8>>,
    /// The last entry that has brought back some of its keys.
    undone_at: Option<Index>,
}

type Group = (Db, String);

/// Small removals that follow each other, as those of `redis-cli --scan | xargs redis-cli del`.
#[derive(Debug)]
struct Series {
    removed: Destruction,
    last_ms: u64,
    /// Keys that were written after this revision do not count: the application makes and removes those.
    first_revision: Index,
    /// A large removal of such keys adjoins it, so it may be another batch of the same deletion.
    adjoins_large: bool,
}

#[derive(Debug, Default)]
struct Search {
    found: Vec<Destruction>,
    /// One for each prefix, so that the application's own removals of other keys stay out of it.
    open: BTreeMap<Group, Series>,
    /// The commands `FT.DROPINDEX DD` that have not dropped their index yet.
    dropping: BTreeMap<DropMark, Destruction>,
    /// The series that were too short by themselves.
    short: Vec<Series>,
    /// The time of the last large removal of such keys.
    large_ms: BTreeMap<Group, u64>,
    swept_ms: u64,
    /// For entries whose losses an undo has brought back, the last step that has done so.
    undone: BTreeMap<Index, Index>,
}

fn is_plain(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"_.-".contains(&byte)
}

/// Up to the first `:` or `/`. It is empty unless a pattern and a shell take it literally.
fn prefix_of(key: &[u8]) -> String {
    let start = usize::from(key.first() == Some(&b'/'));
    let end = start + key[start..].iter().take_while(|byte| is_plain(**byte)).count();
    let has_prefix = matches!(key.get(end), Some(b':' | b'/'));
    if has_prefix { String::from_utf8_lossy(&key[..=end]).into_owned() } else { String::new() }
}

impl Destruction {
    fn add_examples(&mut self, keys: impl Iterator<Item = DbKey>) {
        self.examples.extend(keys.take(EXAMPLES - self.examples.len()));
    }

    fn title(&self) -> String {
        let name = self.search_index.as_deref().map(shown_key);
        let name = name.map_or(String::new(), |name| format!(" {name:.60}"));
        let undone = self.undone_at.map_or(String::new(), |at| format!(" (undo at entry {at})"));
        format!("{}{name}{undone}", self.what)
    }

    /// The arguments of `cltraft undo` for it. Functions are no keys, so only a restore has them. A swap
    /// is undone by another one.
    fn undo(&self) -> Option<String> {
        let Destruction { index, last_index, .. } = self;
        let range = format!("--from {index} --to {last_index} --only-removals");
        Some(match &self.group {
            _ if [FUNCTION_FLUSH, "SWAPDB"].contains(&self.what) => return None,
            _ if index == last_index || self.what == DROP_INDEX => format!("cltraft undo {index}"),
            Some((0, prefix)) if !prefix.is_empty() => {
                format!("cltraft undo {range} --match '{prefix}*'")
            }
            Some((db, prefix)) if !prefix.is_empty() => {
                format!("cltraft undo {range} --db {db} --match '{prefix}*'")
            }
            _ => format!("cltraft undo {range}"),
        })
    }
}

impl Search {
    fn apply(&mut self, entry: &Entry, time_ms: u64, machine: &mut Machine) -> Result<(), String> {
        use IntentKind::*;
        if time_ms.abs_diff(self.swept_ms) >= SERIES_PAUSE_MS / 4 {
            self.end_series(|it| time_ms.abs_diff(it.last_ms) > SERIES_PAUSE_MS);
            self.large_ms.retain(|_, ms| time_ms.abs_diff(*ms) <= SERIES_PAUSE_MS);
            self.swept_ms = time_ms;
        }
        let (store, index) = (machine.store(), entry.index);
        let mut change = EntryChange::before(entry, store, &|it| {
            !matches!(it.kind, Increment | PushLeft | PushRight | Set)
        });
        let mut removed =
            Destruction { index, last_index: index, time_ms, ..Destruction::default() };
        for &db in change.flushed.keys() {
            removed.add_examples(keys_in(store, db).map(|key| (db, key.into())));
        }
        let (keys_before, bytes_before) = (store.total_keys(), store.total_bytes());
        let definitions = machine.definitions().clone();
        change.apply(entry, machine)?;
        let (store, command) = (machine.store(), Envelope::command_in(&entry.payload));
        for patch in Undo::of(command).iter().flat_map(|undo| &undo.patches) {
            self.undone.extend(patch.mistake.map(|mistake| (mistake, index)));
        }
        let gone =
            || change.keys.iter().filter(|(_, it)| it.before.is_some() && it.after.is_none());
        if change.flushed.is_empty() {
            removed.keys = gone().count();
            removed.add_examples(gone().map(|(key, _)| key.clone()));
        } else {
            removed.keys = keys_before.saturating_sub(store.total_keys());
        }
        // Expiry and eviction name no keys.
        if !change.keys.is_empty() || !change.flushed.is_empty() {
            removed.bytes = bytes_before.saturating_sub(store.total_bytes());
        }
        let search_index =
            IndexChange::dropped_by(command).filter(|it| definitions.get(it).is_some());
        if let Some(mark) =
            DropMark::of_step(command).or(search_index.as_deref().map(DropMark::of_index))
        {
            self.add_to_drop(mark, Destruction { search_index, ..removed }, &definitions);
        } else if let Some(what) = name_of(command, &change, &removed) {
            if definitions.digest() != machine.definitions().digest() {
                self.found.extend(std::mem::take(&mut self.dropping).into_values());
            }
            for group in gone().map(|(key, _)| (key.0, prefix_of(&key.1))) {
                if let Some(series) = self.open.get_mut(&group) {
                    series.adjoins_large = true;
                }
                self.large_ms.insert(group, time_ms);
            }
            if removed.examples.is_empty() {
                removed.add_examples(
                    change.keys.into_iter().filter(|(_, it)| it.is_changed).map(|it| it.0),
                );
            }
            self.found.push(Destruction { what, ..removed });
        } else if !change.keys.values().flat_map(|it| &it.intents).any(|it| it.kind == Take) {
            for (key, of_key) in gone() {
                self.add_to_series(key, of_key, &removed, machine.revision_of(index));
            }
        }
        Ok(())
    }

    /// `FT.DROPINDEX` is one mistake with all its steps, also those of an attempt that was interrupted.
    fn add_to_drop(&mut self, mark: DropMark, step: Destruction, definitions: &Definitions) {
        let mut whole = self.dropping.remove(&mark).unwrap_or_else(|| {
            let mut names = definitions.iter().map(|it| it.name());
            let search_index = names.find(|it| DropMark::of_index(it) == mark).map(<[u8]>::to_vec);
            let Destruction { index, time_ms, .. } = step;
            Destruction { index, time_ms, what: DROP_INDEX, search_index, ..Destruction::default() }
        });
        whole.last_index = step.index;
        whole.keys += step.keys;
        whole.bytes += step.bytes;
        whole.add_examples(step.examples.into_iter());
        if step.search_index.is_some() {
            self.found.push(whole);
        } else {
            self.dropping.insert(mark, whole);
        }
    }

    fn add_to_series(
        &mut self,
        key: &DbKey,
        change: &KeyChange,
        entry: &Destruction,
        revision: Index,
    ) {
        let (group, index, time_ms) = ((key.0, prefix_of(&key.1)), entry.index, entry.time_ms);
        let series = self.open.get_mut(&group);
        let is_temporary = match &series {
            Some(series) => change.modified_before > series.first_revision,
            None => revision.saturating_sub(change.modified_before) <= TEMPORARY_ENTRIES_MAX,
        };
        if is_temporary {
            return series.into_iter().for_each(|it| it.removed.last_index = index);
        }
        let series = self.open.entry(group).or_insert_with_key(|group| {
            let adjoins_large = self.large_ms.contains_key(group);
            let (what, group) = (SERIES, Some(group.clone()));
            let removed = Destruction { index, time_ms, what, group, ..Destruction::default() };
            Series { removed, last_ms: time_ms, first_revision: revision, adjoins_large }
        });
        let bytes = |it: &Stored| key.1.len() + it.data.bytes(raftkv_kv::FLOOR_LEVEL);
        series.last_ms = time_ms;
        series.removed.last_index = index;
        series.removed.keys += 1;
        series.removed.bytes += change.before.as_ref().map_or(0, bytes);
        series.removed.add_examples([key.clone()].into_iter());
    }

    fn end_series(&mut self, has_ended: impl Fn(&Series) -> bool) {
        for (_, series) in self.open.extract_if(.., |_, it| has_ended(it)) {
            if series.removed.keys >= LISTED_KEYS_MIN || series.adjoins_large {
                self.found.push(series.removed);
            } else {
                self.short.push(series);
            }
        }
    }

    /// Joins short series that follow each other quickly, as when a script removes keys of all kinds.
    fn finish(mut self) -> Vec<Destruction> {
        self.end_series(|_| true);
        self.found.extend(self.dropping.into_values());
        self.short.sort_by_key(|it| it.removed.index);
        let mut joined: Vec<Series> = Vec::new();
        for Series { removed, last_ms, first_revision, adjoins_large } in self.short {
            let is_quick = |it: &&mut Series| {
                let allowed_ms = (it.removed.keys as u64 + 1) * MIXED_INTERVAL_MS_MAX;
                removed.time_ms
                    <= (it.last_ms + SERIES_PAUSE_MS).min(it.removed.time_ms + allowed_ms)
            };
            let Some(series) = joined.last_mut().filter(is_quick) else {
                joined.push(Series {
                    removed: Destruction { group: None, ..removed },
                    last_ms,
                    first_revision,
                    adjoins_large,
                });
                continue;
            };
            series.last_ms = series.last_ms.max(last_ms);
            series.removed.last_index = series.removed.last_index.max(removed.last_index);
            series.removed.keys += removed.keys;
            series.removed.bytes += removed.bytes;
            series.removed.add_examples(removed.examples.into_iter());
        }
        self.found.extend(
            joined.into_iter().map(|it| it.removed).filter(|it| it.keys >= LISTED_KEYS_MIN),
        );
        // A series may span other mistakes, so those take their undos first.
        sorting::sort_by_key(&mut self.found, |it| it.last_index - it.index);
        for found in &mut self.found {
            let steps = self.undone.extract_if(found.index..=found.last_index, |_, _| true);
            found.undone_at = steps.map(|(_, step)| step).max();
        }
        sorting::sort_by_key(&mut self.found, |it| it.index);
        self.found
    }
}

/// What to call an entry that has removed this much, if it may be a mistake by itself.
fn name_of(command: &[u8], change: &EntryChange, removed: &Destruction) -> Option<&'static str> {
    let flushes = [("flushall", "FLUSHALL"), ("flushdb", "FLUSHDB"), ("swapdb", "SWAPDB")];
    let flush = flushes.into_iter().find(|(name, _)| change.flushed.values().any(|it| it == name));
    let mut intents = change.keys.values().flat_map(|it| &it.intents);
    let is_of_etcd = removed.keys > 1 && intents.any(|it| it.command == "etcd delete");
    let flushes_functions = EntryKind::of(command) == EntryKind::Functions
        && matches!(
            FunctionsChange::decode(command),
            Ok(FunctionsChange::Add(AddPolicy::Flush, _))
        );
    let is_large = removed.keys >= LISTED_KEYS_MIN || removed.bytes >= LISTED_BYTES_MIN;
    let large =
        if EntryKind::of(command) == EntryKind::Load { "restore or import" } else { REMOVAL };
    flush
        .map(|(_, shown)| shown)
        .or(is_of_etcd.then_some("etcd delete"))
        .or(flushes_functions.then_some(FUNCTION_FLUSH))
        .or(is_large.then_some(large))
}

/// The option for the listed commands, as a shell takes it. The nodes may no longer have these entries.
fn source_option(source: &Path) -> String {
    format!(" --source '{}'", source.display().to_string().replace('\'', r"'\''"))
}

/// Without `since`, it reads at least the last hour of the log. `source` is where `history` comes from.
pub(crate) fn list(
    history: &mut (dyn History + 'static),
    source: Option<&Path>,
    since: Option<Before>,
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let searched = history::despite_removals(history, |history| {
        let mut search = Search::default();
        let apply = &mut |entry: &Entry, time_ms, machine: &mut Machine| {
            search.apply(entry, time_ms, machine)
        };
        Ok((history::replay_window(history, since, apply)?, search.finish()))
    });
    let (Window { first, last, first_ms, last_ms, has_gap }, found) =
        searched.map_err(nothing_done)?;
    let (from, until) = (shown(first_ms), shown(last_ms));
    let option = source.map(source_option).unwrap_or_default();
    let text = || {
        let head =
            ["INDEX", "TIME", "ENTRY", "KEYS", "BYTES", "UNDO", "EXAMPLES"].map(str::to_owned);
        let rows = found.iter().map(|it| {
            let (index, keys, bytes) = (it.index.to_string(), it.keys.to_string(), it.bytes as u64);
            let undo = it.undo().map_or_else(|| table::MISSING.to_owned(), |undo| undo + &option);
            let examples = shown_examples(&it.examples);
            vec![index, shown(it.time_ms), it.title(), keys, format_bytes(bytes), undo, examples]
        });
        let rows: Vec<_> = [head.to_vec()].into_iter().chain(rows).collect();
        let listed = if found.is_empty() {
            format!(
                "none of them is destructive\nthis list leaves out overwritten values, and removals of \
                 fewer than {LISTED_KEYS_MIN} keys: see `cltraft history`\n"
            )
        } else {
            table::aligned(&rows)
        };
        let older = if first > history.states()[0] + 1 { "; --since reads older ones" } else { "" };
        format!(
            "the log has the entries {first} to {last}, from {from} to {until}{older}\n{listed}"
        )
    };
    let json = || {
        let entries = found.iter().map(|it| {
            let entry = Object::default().with("index", it.index).with("time", &shown(it.time_ms));
            let entry = entry.with("entry", it.what).with("keys", it.keys).with("bytes", it.bytes);
            let entry = entry.with("last_index", it.last_index).with("undo", it.undo().as_ref());
            let name = it.search_index.as_deref().map(shown_key);
            entry
                .with("undone_at", it.undone_at)
                .with("search_index", name.as_ref())
                .with_all("examples", key_objects(&it.examples))
        });
        let object = Object::default().with("first_index", first).with("last_index", last);
        object.with("from", &from).with("until", &until).with_all("destructive", entries)
    };
    to.say(text, json)?;
    Ok(if has_gap || history.damage().is_some() { Exit::No } else { Exit::Done })
}
