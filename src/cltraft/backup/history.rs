//! Rebuilds a past state from snapshots and the log after them, which a node's data directory or an
//! archive has.

use super::time_search::{Reached, TimeSearch};
use crate::archive::{Archive, is_place};
use crate::command_line::backups::{Before, FileName};
use crate::complain;
use crate::progress::ProgressLine;
use raftkv_host::stamp::{unix_ms, utc};
use raftkv_kv::{Envelope, FreeBudget, HistoryLimits, Loader, Machine, Outcome, rules};
use raftkv_raft::{Entry, Index, Position};
use raftkv_wal::StoredHistory;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

/// Without `--since`, a search reads at least so much of the end of the log.
const WINDOW_MS: u64 = 3600 * 1000;
/// The time of the log's end is sought among so many entries.
const LAST_ENTRIES: u64 = 64;

pub(crate) trait History {
    /// The indexes of the snapshots, oldest first. There is at least one.
    fn states(&self) -> Vec<Index>;
    fn load(&mut self, index: Index) -> Result<(Position, Machine), String>;
    /// Some entries from `first` on. There are none at a gap, and after the end.
    fn entries(&mut self, first: Index) -> Result<Vec<Entry>, String>;
    fn last_index(&self) -> Index;
    /// The newest index up to which all entries are no later than this time, as far as that is known
    /// without reading them.
    fn known_before(&self, _time_ms: u64) -> Option<Index> {
        None
    }
    /// The index after which the log's time is not set back below this time.
    fn known_after(&self, _time_ms: u64) -> Index {
        self.last_index()
    }
    /// Forgets the oldest snapshots if their writer has removed them meanwhile. Returns whether it has.
    fn forget_removed(&mut self) -> bool;
    /// Looks for older snapshots than the known ones. Returns whether it has found any.
    fn reach_further(&mut self) -> bool {
        false
    }
    /// Why the log ends early.
    fn damage(&self) -> Option<&str> {
        None
    }
}

impl History for StoredHistory {
    fn states(&self) -> Vec<Index> {
        self.states.iter().map(|it| it.index).collect()
    }

    fn load(&mut self, index: Index) -> Result<(Position, Machine), String> {
        let position = self.states.iter().copied().find(|it| it.index == index);
        let position = position.expect("the caller has this index from `states`");
        if index == 0 {
            return Ok((position, Machine::default()));
        }
        let mut loader = Loader::default();
        for piece in self.snapshot(position).map_err(|it| it.to_string())?.pieces() {
            loader.feed(&piece.map_err(|it| it.to_string())?).map_err(|it| it.to_string())?;
        }
        Ok((position, loader.finish().map_err(|it| it.to_string())?))
    }

    fn entries(&mut self, first: Index) -> Result<Vec<Entry>, String> {
        StoredHistory::entries(self, first).map_err(|it| it.to_string())
    }

    fn last_index(&self) -> Index {
        self.last_index
    }

    fn forget_removed(&mut self) -> bool {
        self.forget_removed_states()
    }

    fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }
}

/// A node and an archiver remove their oldest files while those are read. `read` then begins again with
/// what is left.
pub(crate) fn despite_removals<H: History + ?Sized, T>(
    history: &mut H,
    mut read: impl FnMut(&mut H) -> Result<T, String>,
) -> Result<T, String> {
    loop {
        match read(history) {
            Err(_) if history.forget_removed() => {}
            result => return result,
        }
    }
}

/// The place of a history, if that is what the name is instead of a backup file.
pub(super) fn place_of(file: &FileName) -> Option<&Path> {
    match file {
        FileName::Path(path) if is_place(path) => Some(path),
        _ => None,
    }
}

pub(crate) fn open(place: &Path) -> Result<Box<dyn History>, String> {
    open_at(place, None)
}

/// The moment chooses among the clusters of an archive that has followed a `recover`.
fn open_at(place: &Path, moment: Option<Before>) -> Result<Box<dyn History>, String> {
    if !StoredHistory::is_in(place) {
        return Ok(Box::new(Archive::open(place, moment)?));
    }
    let history = StoredHistory::read(place).map_err(|it| it.to_string())?;
    if let Some(damage) = &history.damage {
        complain(&format!("the log ends early: {damage}. If its node runs, try again"));
    }
    Ok(Box::new(history))
}

pub(crate) fn shown(time_ms: u64) -> String {
    if time_ms == 0 {
        "unknown".to_owned()
    } else {
        utc(UNIX_EPOCH + Duration::from_millis(time_ms))
    }
}

pub(crate) fn apply(machine: &mut Machine, entry: &Entry) -> Result<Option<Outcome>, String> {
    let executed = machine.apply(entry).map_err(|why| format!("entry {}: {why}", entry.index))?;
    // A node frees what an entry has removed over its next turns.
    machine.free_some(FreeBudget::of(usize::MAX, usize::MAX));
    Ok(executed.map(|it| it.outcome))
}

/// Applies the entries before `end`, or up to a gap. `visit` gets each one, and the state after it.
fn replay(
    history: &mut dyn History,
    machine: &mut Machine,
    end: Index,
    visit: &mut dyn FnMut(&Entry, &Machine),
) -> Result<(), String> {
    replay_with(history, machine, end, &mut |entry, machine| {
        apply(machine, entry).map(|_| visit(entry, machine))
    })
}

/// Like [`replay`], but the caller applies each entry.
pub(crate) fn replay_with(
    history: &mut dyn History,
    machine: &mut Machine,
    end: Index,
    apply: &mut dyn FnMut(&Entry, &mut Machine) -> Result<(), String>,
) -> Result<(), String> {
    let (mut progress, first) = (ProgressLine::on_stderr(), machine.applied() + 1);
    let total = end.min(history.last_index() + 1).saturating_sub(first);
    let mut apply_all = || {
        while machine.applied() + 1 < end {
            let entries = history.entries(machine.applied() + 1)?;
            if entries.is_empty() {
                break;
            }
            for entry in entries.iter().take_while(|entry| entry.index < end) {
                apply(entry, machine)?;
            }
            progress.bar_or_log(machine.applied() + 1 - first, total, |it| format!("{it} entries"));
        }
        Ok(())
    };
    let applied = apply_all();
    progress.end();
    applied
}

/// The first time that the log has after this entry.
fn time_after(history: &mut dyn History, index: Index) -> Result<Option<u64>, String> {
    let mut next = index + 1;
    while next <= history.last_index() {
        let entries = history.entries(next)?;
        let time_ms = entries.iter().find_map(|it| Envelope::time_of(&it.payload));
        match entries.last() {
            Some(last) if time_ms.is_none() => next = last.index + 1,
            _ => return Ok(time_ms),
        }
    }
    Ok(None)
}

/// The newest snapshot after which the log has all entries from this moment on.
pub(crate) fn state_preceding(
    history: &mut dyn History,
    moment: Before,
) -> Result<Option<Index>, String> {
    loop {
        let known = match moment {
            Before::Index(index) | Before::IndexOrTime { index, .. } => {
                Some(index.saturating_sub(1))
            }
            Before::Time(time_ms) => history.known_before(time_ms.saturating_sub(1)),
        };
        for state in history.states().into_iter().rev() {
            let precedes = match (known, moment) {
                (None, Before::Time(time_ms)) if state > 0 => {
                    time_after(history, state)?.is_some_and(|it| it < time_ms)
                }
                _ => state <= known.unwrap_or(0),
            };
            if precedes {
                return Ok(Some(state));
            }
        }
        if !history.reach_further() {
            return Ok(None);
        }
    }
}

/// The entries that a search has read.
#[derive(Debug, Default)]
pub(crate) struct Window {
    pub first: Index,
    pub last: Index,
    pub first_ms: u64,
    pub last_ms: u64,
    pub has_gap: bool,
}

/// Applies an entry with this time.
type ApplyDated<'a> = &'a mut dyn FnMut(&Entry, u64, &mut Machine) -> Result<(), String>;

/// Gives `apply_wanted` the entries from `since` on. Without that, it begins at the newest snapshot that
/// is an hour older than the end of the log, so a long history is as quick as a short one.
pub(crate) fn replay_window(
    history: &mut dyn History,
    since: Option<Before>,
    apply_wanted: ApplyDated<'_>,
) -> Result<Window, String> {
    let last = history.last_index();
    let since = since.map(|it| it.among(1..=last));
    let start = since.unwrap_or_else(|| {
        let near_end = last.saturating_sub(LAST_ENTRIES).max(history.states()[0]);
        let end_ms = time_after(history, near_end).ok().flatten().unwrap_or(u64::MAX);
        Before::Time(end_ms.min(unix_ms()).saturating_sub(WINDOW_MS))
    });
    let base = state_preceding(history, start)?.unwrap_or(history.states()[0]);
    let (mut window, mut reached) = (Window { first: base + 1, last, ..Window::default() }, None);
    for state in history.states().into_iter().filter(|it| *it >= base) {
        if reached.is_some_and(|index| state <= index || index >= last) {
            continue;
        }
        // A node that has taken over Redis's files has no entry before its first snapshot.
        if reached == Some(0) {
            window.first = state + 1;
        }
        let (_, mut machine) = history.load(state)?;
        machine.set_history_limits(HistoryLimits::fixed(0));
        replay_with(history, &mut machine, last + 1, &mut |entry, machine| {
            window.last_ms = Envelope::time_of(&entry.payload).unwrap_or(window.last_ms);
            let is_early = match since {
                Some(Before::Index(index)) => entry.index < index,
                Some(Before::Time(time_ms)) => window.last_ms < time_ms,
                Some(Before::IndexOrTime { .. }) | None => false,
            };
            if is_early && window.first == entry.index {
                window.first += 1;
                return apply(machine, entry).map(drop);
            }
            if window.first_ms == 0 {
                window.first_ms = window.last_ms;
            }
            apply_wanted(entry, window.last_ms, machine)
        })?;
        reached = Some(machine.applied());
        if machine.applied() < last && (machine.applied() > 0 || history.states().len() == 1) {
            complain(&format!("the log has a gap after entry {}", machine.applied()));
            window.has_gap = true;
        }
    }
    Ok(window)
}

/// The snapshots before the entry `wanted` are of no help: they have been tried.
fn gap(history: &dyn History, missing: Index, wanted: Index) -> String {
    let next = history.states().into_iter().find(|index| *index >= wanted);
    let after = next.map_or(String::new(), |it| format!(", and so does --before {}", it + 1));
    format!("the log has a gap at entry {missing}: --before {missing} works{after}")
}

/// The first entry that is known to be of this time or a later one.
fn index_at(history: &mut dyn History, time_ms: u64) -> Result<Index, String> {
    let oldest = history.states()[0];
    let known = history.known_before(time_ms).filter(|index| *index >= oldest);
    let mut next = known.unwrap_or(oldest) + 1;
    let mut search = TimeSearch::new(time_ms, known.is_some());
    let settled = history.known_after(time_ms);
    let uncovered = |why: &str| format!("the log does not cover {}: {why}", shown(time_ms));
    while next <= history.last_index() && (search.reached.is_none() || next <= settled) {
        let entries = history.entries(next);
        // Damage after the wanted time does not matter.
        if search.reached.is_some() && !entries.as_ref().is_ok_and(|it| !it.is_empty()) {
            break;
        }
        let entries = entries?;
        next = entries.last().ok_or_else(|| uncovered(&gap(history, next, next)))?.index + 1;
        entries.iter().for_each(|entry| search.note(entry));
    }
    if let Some(Reached::At(index)) = search.first_pass {
        complain(&format!(
            "the clocks were set back: by the earlier ones, that time is --before {index}"
        ));
    }
    match search.reached {
        Some(Reached::At(index)) => return Ok(index),
        Some(Reached::BeforeLog { first_ms }) => {
            return Err(uncovered(&format!("its first time is {}", shown(first_ms))));
        }
        None => {}
    }
    if time_ms > unix_ms() {
        return Err(uncovered("that time has not come yet"));
    }
    // A log that nobody has written to looks just like one whose node or archiver has stopped.
    Err(uncovered(&format!("it ends before that time. --before {next} gives its newest state")))
}

/// The newest snapshot before the entry `end` that can be read.
pub(crate) fn load_base(
    history: &mut dyn History,
    end: Index,
) -> Result<(Position, Machine), String> {
    let (states, last) = (history.states(), history.last_index());
    let mut bases = states.iter().rev().filter(|index| **index < end && end <= last + 1).peekable();
    while let Some(base) = bases.next() {
        match history.load(*base) {
            Err(why) if bases.peek().is_some() => {
                complain(&format!("{why}; an older snapshot is tried"))
            }
            loaded => return loaded,
        }
    }
    Err(format!("the log has the entries {} to {last}, and not {end}", states[0] + 1))
}

/// Without `before`, the newest state.
pub(super) fn state_before(
    place: &Path,
    before: Option<Before>,
) -> Result<(Position, Machine), String> {
    despite_removals(&mut *open_at(place, before)?, |history| rebuild(history, before))
}

fn rebuild(
    history: &mut dyn History,
    before: Option<Before>,
) -> Result<(Position, Machine), String> {
    let after_last = history.last_index() + 1;
    let before = before.map(|it| it.among(history.states()[0] + 1..=after_last));
    let end = match before {
        Some(Before::Index(index) | Before::IndexOrTime { index, .. }) => index,
        Some(Before::Time(time_ms)) => index_at(history, time_ms)?,
        None if history.damage().is_some() => {
            return Err(format!(
                "the newest state is unknown: --before {after_last} gives the last one"
            ));
        }
        None => after_last,
    };
    let (mut position, mut machine) = load_base(history, end)?;
    let (mut time_ms, mut whole) = (None, (!machine.is_incomplete()).then_some(position.index));
    replay(history, &mut machine, end, &mut |entry, machine| {
        position = Position { index: entry.index, term: entry.term };
        time_ms = Envelope::time_of(&entry.payload).or(time_ms);
        if !machine.is_incomplete() {
            whole = Some(entry.index);
        }
    })?;
    if position.index + 1 < end {
        return Err(gap(history, position.index + 1, end));
    }
    if machine.membership().is_empty() {
        return Err(format!("there was no cluster before entry {end}"));
    }
    if machine.is_incomplete() {
        let hint = whole.map_or(String::new(), |it| format!(": --before {} precedes that", it + 1));
        return Err(format!("the state before entry {end} {}{hint}", super::LACKS_KEYS));
    }
    if matches!(before, Some(Before::Time(_))) && machine.membership().level < rules::DATED_ENTRIES
    {
        complain(
            "below feature level 9 a plain SET has no time, so the state may include later ones",
        );
    }
    let written =
        time_ms.map_or(String::new(), |ms| format!(", and was last written at {}", shown(ms)));
    if let Some(Before::Time(time_ms)) = before {
        complain(&format!("{} is just before entry {end}", shown(time_ms)));
    }
    complain(&format!(
        "the state before entry {end} has {} keys{written}",
        machine.store().total_keys()
    ));
    Ok((position, machine))
}
