//! `cltraft history`: the entries that have changed some keys.

use super::changes::{DbKey, EntryChange, keys_in, stored};
use super::report::shown_key;
use crate::backup::history::{self, History, shown};
use crate::command_line::undo::HistoryPlan;
use crate::commands::{CliError, To, nothing_done};
use crate::{Exit, complain};
use raftkv_kv::undo::Undo;
use raftkv_kv::{Envelope, EventClass, Machine};
use raftkv_raft::{Entry, Index};
use raftkv_util::json::Object;
use std::collections::BTreeMap;

/// Applies the entry. Returns the wanted keys that it has changed, each with the commands for that.
fn changed_keys(
    plan: &HistoryPlan,
    entry: &Entry,
    machine: &mut Machine,
) -> Result<BTreeMap<DbKey, Vec<&'static str>>, String> {
    let mut change = EntryChange::before(entry, machine.store(), &|it| plan.has(it.db, it.key));
    let flushed = |change: &EntryChange, machine: &Machine| {
        let mut keys = Vec::new();
        for (&db, &command) in &change.flushed {
            let wanted = keys_in(machine.store(), db).filter(|key| plan.has(db, key));
            keys.extend(wanted.map(|key| ((db, key.into()), vec![command])));
        }
        keys
    };
    let before = flushed(&change, machine);
    machine.take_events(true);
    machine.store().lend_to_events(usize::MAX, usize::MAX);
    if !change.apply(entry, machine)? {
        return Ok(BTreeMap::new());
    }
    let mut changed: BTreeMap<DbKey, _> =
        before.into_iter().chain(flushed(&change, machine)).collect();
    for (key, change) in change.keys.into_iter().filter(|(_, it)| it.is_changed) {
        let commands = changed.entry(key).or_default();
        for intent in change.intents {
            if !commands.contains(&intent.command) {
                commands.push(intent.command);
            }
        }
    }
    // No client names the keys that expire, are evicted, end with a lease, or get a job back.
    let is_undo = Undo::of(Envelope::command_in(&entry.payload)).is_some();
    for event in machine.take_events(true).unwrap_or_default() {
        if !matches!(event.class, EventClass::Flushed | EventClass::New)
            && plan.has(event.db, &event.key)
        {
            let commands = changed.entry((event.db, event.key)).or_default();
            if commands.is_empty() {
                commands.push(if is_undo { "undo" } else { event.name });
            }
        }
    }
    Ok(changed)
}

/// One line for each change, as soon as it is found.
pub(super) fn show(
    history: &mut (dyn History + 'static),
    plan: &HistoryPlan,
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let (mut shown_upto, mut lines, mut written) = (0, 0_u64, Ok(()));
    let window = history::despite_removals(history, |history| {
        history::replay_window(history, plan.since, &mut |entry, time_ms, machine| {
            let changed = changed_keys(plan, entry, machine)?;
            for (key, commands) in changed.iter().filter(|_| entry.index > shown_upto) {
                let line = Line { index: entry.index, time_ms, key, commands };
                if written.is_ok() {
                    written = line.write(machine, lines == 0, to);
                }
                lines += 1;
            }
            shown_upto = shown_upto.max(entry.index);
            Ok(())
        })
    });
    let window = window.map_err(nothing_done)?;
    written?;
    if lines == 0 {
        let (from, until) = (shown(window.first_ms), shown(window.last_ms));
        complain(&format!("no entry from {from} to {until} has changed such a key"));
    }
    Ok(if window.has_gap { Exit::No } else { Exit::Done })
}

struct Line<'a> {
    index: Index,
    time_ms: u64,
    key: &'a DbKey,
    commands: &'a [&'static str],
}

impl Line<'_> {
    fn write(&self, machine: &Machine, is_first: bool, to: &mut To<'_>) -> std::io::Result<()> {
        let (index, (db, key), time) = (self.index, self.key, shown(self.time_ms));
        let exists = stored(machine.store(), self.key).is_some();
        let (command, effect) =
            (self.commands.join(",").to_uppercase(), if exists { "written" } else { "removed" });
        let text = || {
            let row = |cells: [&str; 6]| {
                let [index, time, db, command, effect, key] = cells;
                format!("{index:<13}  {time:<24}  {db:<2}  {command:<17}  {effect:<7}  {key}\n")
            };
            let head = is_first.then(|| row(["INDEX", "TIME", "DB", "COMMAND", "EFFECT", "KEY"]));
            head.unwrap_or_default()
                + &row([
                    &index.to_string(),
                    &time,
                    &db.to_string(),
                    &command,
                    effect,
                    &shown_key(key),
                ])
        };
        to.say(text, || {
            let object = Object::default()
                .with("index", index)
                .with("time", &time)
                .with("db", u32::from(*db));
            object.bytes("key", key).with("command", &command).with("effect", effect)
        })
    }
}
