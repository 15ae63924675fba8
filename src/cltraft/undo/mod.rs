//! `cltraft undo` brings back what some entries have destroyed, and keeps all that was written since.
//!
//! It replays the log from a snapshot before the mistake (`source.rs`). `damage.rs` notes what the
//! mistake destroys, as a `loss/` for each key, and follows the later entries for those keys. The
//! losses wait in temporary files (`lost_keys.rs`), so memory holds only the replayed state.
//! `patches.rs` compares each loss with the present key, and `steps.rs` sends the patches, which
//! `kv/bulk_load/undo.rs` applies. `key_history.rs` is `cltraft history`.

pub(super) mod changes;
mod damage;
mod documents;
mod elements;
mod indexes;
mod key_history;
mod loss;
mod lost_keys;
mod patches;
pub(super) mod report;
mod source;
mod spill;
mod steps;

use super::backup::capacity::below_floor;
use super::backup::history::{self, History, shown};
use super::backup::mistakes;
use super::command_line::args::Output;
use super::command_line::backups::Before;
use super::command_line::import::OnConflict;
use super::command_line::undo::{HistoryPlan, UndoPlan, UndoRange};
use super::commands::{CliError, To, nothing_done};
use super::{Exit, complain};
use damage::{Damage, Mistake};
use indexes::IndexPlan;
use raftkv_client::Client;
use raftkv_kv::{FLOOR_LEVEL, HistoryLimits, Machine};
use raftkv_raft::Index;
use raftkv_util::json::Object;
use report::{Report, Verdict};
use source::ClusterHistory;
use std::path::Path;
use steps::Replayed;

/// For commands that only read. With a source they need no cluster.
fn open(client: Client, source: Option<&Path>) -> Result<Box<dyn History>, CliError> {
    let of_cluster = || ClusterHistory::open(client, None).map(|it| Box::new(it) as _);
    source.map_or_else(of_cluster, history::open).map_err(nothing_done)
}

pub(super) fn key_history(
    client: Client,
    plan: &HistoryPlan,
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    key_history::show(&mut *open(client, plan.source.as_deref())?, plan, to)
}

pub(super) fn undo(client: Client, plan: &UndoPlan, to: &mut To<'_>) -> Result<Exit, CliError> {
    let Some(range) = plan.range else {
        let source = plan.source.as_deref();
        return mistakes::list(&mut *open(client, source)?, source, plan.since, to);
    };
    let stored = plan.source.as_deref().map(history::open).transpose().map_err(nothing_done)?;
    let mut history = ClusterHistory::open(client, stored).map_err(nothing_done)?;
    let (machine, damage) =
        history::despite_removals(&mut history, |it| find_damage(it, range, plan))
            .map_err(nothing_done)?;
    if let Some(index) = damage.earlier_undo.filter(|_| range.to.is_none()) {
        return Err(nothing_done(format!(
            "entry {index} is a step of an undo, and a range up to the present would also revert what \
             clients have written since: add --to"
        )));
    }
    if !range.is_single {
        tell_range(&damage).map_err(nothing_done)?;
    }
    let has_indexes = !damage.indexes.is_empty();
    let has_losses = !damage.keys.is_empty() || !damage.left_out.is_empty() || has_indexes;
    let Some(entries) = damage.entries.filter(|_| has_losses) else {
        return nothing_lost(&damage, range, to);
    };
    let mut replayed = Replayed { history: &mut history, machine, damage, may_have_written: false };
    let report = replayed.plan(plan.is_dry_run).map_err(nothing_done)?;
    let indexes =
        replayed.damage.indexes.plan(replayed.machine.definitions(), plan.overrides.overwrites);
    let has_conflicts = report.keys(Verdict::Conflict) > 0 || indexes.has_conflicts();
    let refuses = plan.on_conflict == OnConflict::Refuse && has_conflicts;
    if plan.is_dry_run || refuses || !(report.needs_patches() || indexes.has_changes()) {
        let end = if plan.is_dry_run || refuses {
            "nothing was changed"
        } else {
            "nothing is left to undo"
        };
        let exit = tell((&report, &indexes), entries, end, None, plan, to)?;
        if report.needs_patches() && !refuses {
            replayed.check_fit().map_err(nothing_done)?;
        }
        return Ok(if refuses { Exit::NotDone } else { exit });
    }
    replayed.check_writable().map_err(nothing_done)?;
    if replayed.machine.membership().level < FLOOR_LEVEL {
        return Err(nothing_done(below_floor()));
    }
    // Without a question, the result follows at once, and has the same table.
    let shown_plan = (!plan.is_confirmed).then_some(&report);
    if shown_plan.is_some() {
        let shown = indexes.lines() + &report.table();
        complain(&format!("the plan for {}:\n{}", in_words(entries), shown.trim_end()));
    }
    replayed.check_fit().map_err(nothing_done)?;
    if !plan.is_confirmed && !is_confirmed() {
        return Err(nothing_done("the undo was not confirmed: answer y, or add --yes".to_owned()));
    }
    run(&mut replayed, (&report, &indexes), range, entries)
        .and_then(|it| tell((&it, &indexes), entries, "undone", shown_plan, plan, to))
}

/// The indexes come last, so that no search finds only a part of their keys.
fn run(
    replayed: &mut Replayed<'_>,
    (plan, indexes): (&Report, &IndexPlan),
    range: UndoRange,
    entries: [Index; 2],
) -> Result<Report, CliError> {
    let done = replayed.run(plan).and_then(|report| {
        replayed.may_have_written |= indexes.has_changes();
        indexes.carry_out(&mut replayed.history.client).map(|()| report)
    });
    done.map_err(|why| {
        if !replayed.may_have_written {
            return nothing_done(why);
        }
        let [first, last] = entries;
        let ends = if range.is_single {
            String::new()
        } else {
            format!(" with --from {first} --to {last}")
        };
        CliError::Unknown(format!(
            "{why}\nA part may be undone. The same command{ends} goes on from there"
        ))
    })
}

fn is_confirmed() -> bool {
    complain("undo this? [y/N]");
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).is_ok()
        && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

fn in_words([first, last]: [Index; 2]) -> String {
    if first == last { format!("entry {first}") } else { format!("the entries {first} to {last}") }
}

fn end_in_words(end: Before) -> String {
    match end {
        Before::Time(ms) => shown(ms),
        Before::Index(index) | Before::IndexOrTime { index, .. } => format!("entry {index}"),
    }
}

/// A time without a zone is local, so people see how it was read. An empty range is most likely wrong.
fn tell_range(damage: &Damage) -> Result<(), String> {
    let [from, to] = [damage.mistake.from, damage.mistake.to].map(end_in_words);
    let Some(entries) = damage.entries else {
        return Err(format!(
            "the log has no entry from {from} to {to}; `cltraft undo --since 1` shows what it covers"
        ));
    };
    let ([first, last], entries) = (damage.times_ms.map(shown), in_words(entries));
    complain(&format!(
        "the range from {from} to {to} has {entries}, written from {first} to {last}"
    ));
    Ok(())
}

/// Replays the log from the newest snapshot before the mistake up to the present.
fn find_damage(
    history: &mut ClusterHistory,
    range: UndoRange,
    plan: &UndoPlan,
) -> Result<(Machine, Damage), String> {
    let last_max = history.last_index();
    let resolve = |end: Before| end.among(1..=last_max);
    let (from, to) = (resolve(range.from), range.to.map_or(Before::Index(last_max), resolve));
    let ends = [from, to];
    match (from, to) {
        (Before::Index(index), _) if !(1..=last_max).contains(&index) => {
            return Err(format!("the log has no entry {index}: it ends at {last_max}"));
        }
        (Before::Time(ms), _) if ms > history.time_ms => {
            return Err(format!("{} has not come yet", shown(ms)));
        }
        (Before::Index(from), Before::Index(to)) | (Before::Time(from), Before::Time(to))
            if from > to =>
        {
            let [from, to] = ends.map(end_in_words);
            return Err(format!("--from is after --to: {from} and {to}"));
        }
        _ => {}
    }
    let Some(base) = history::state_preceding(history, from)? else {
        let first = history.states()[0] + 1;
        let advice = if plan.source.is_some() { "" } else { ": name an archive with --source" };
        return Err(format!(
            "the log does not reach back to {}, only to entry {first}{advice}",
            end_in_words(from)
        ));
    };
    let (_, mut machine) = history::load_base(history, base + 1)?;
    // No entry's effect depends on the history of changes, and nobody watches this copy.
    machine.set_history_limits(HistoryLimits::fixed(0));
    let (UndoRange { is_single, only_removals, .. }, overrides) = (range, plan.overrides);
    let mistake = Mistake { from, to, is_single, only_removals, overrides, last_max };
    let (mut damage, cluster) = (Damage::new(mistake, plan.selection.clone()), history.cluster);
    let check_cluster = |machine: &Machine| match machine.membership().cluster_id {
        own if own == 0 || own == cluster => Ok(()),
        own => Err(format!(
            "the source is of the cluster {own:016x}, not {cluster:016x}: use `cltraft restore`"
        )),
    };
    check_cluster(&machine)?;
    history::replay_with(history, &mut machine, last_max + 1, &mut |entry, machine| {
        damage.apply(entry, machine).and_then(|()| check_cluster(machine))
    })?;
    if machine.applied() < last_max {
        let missing = machine.applied() + 1;
        return Err(format!(
            "the log has a gap at entry {missing}, and an undo needs all of it up to the present: use \
             `cltraft restore --before`"
        ));
    }
    Ok((machine, damage))
}

/// One entry without a loss is most likely a wrong index. A range may well be harmless.
fn nothing_lost(damage: &Damage, range: UndoRange, to: &mut To<'_>) -> Result<Exit, CliError> {
    let entries = damage.entries.map_or_else(String::new, in_words);
    let why = format!("no such key has lost anything by {entries}");
    if range.is_single {
        return Err(nothing_done(format!("{why}; `cltraft undo` lists the likely mistakes")));
    }
    to.say(
        || format!("{why}\n"),
        || json_of((&Report::default(), &IndexPlan::default()), damage.entries, false),
    )?;
    Ok(Exit::Done)
}

fn json_of(
    (report, indexes): (&Report, &IndexPlan),
    entries: Option<[Index; 2]>,
    is_dry_run: bool,
) -> Object {
    let object = Object::default().with("first_index", entries.map(|it| it[0]));
    let object = object.with("last_index", entries.map(|it| it[1])).with("dry_run", is_dry_run);
    object.with_all("verdicts", report.json()).with_all("indexes", indexes.json())
}

/// `shown_plan` is not repeated.
fn tell(
    (report, indexes): (&Report, &IndexPlan),
    entries: [Index; 2],
    end: &str,
    shown_plan: Option<&Report>,
    plan: &UndoPlan,
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let text = || {
        let is_known = shown_plan.is_some_and(|it| it.has_same_counts(report));
        let table = (!is_known).then(|| indexes.lines() + &report.table());
        format!(
            "{}{}{}: {end}\n",
            report.named_keys(),
            table.unwrap_or_default(),
            in_words(entries)
        )
    };
    to.say(text, || json_of((report, indexes), Some(entries), plan.is_dry_run))?;
    if report.keys(Verdict::Counter) > 0 && to.output == Output::Table {
        complain(
            "a counter that makes ids may have given out some of them twice since the mistake",
        );
    }
    let conflicts = report.keys(Verdict::Conflict);
    if conflicts > 0 {
        complain(&format!(
            "{conflicts} keys have a conflict, and stay as they are; --on-conflict overwrite gives \
             them back what they have lost"
        ));
    }
    let (new, worked) = (report.keys(Verdict::New), report.keys(Verdict::OfWorker));
    if new > 0 {
        complain(&format!(
            "{new} keys lack what the range has created and destroyed: locks, or the data of jobs \
             whose ids come back; --with-new includes that"
        ));
    }
    if worked > 0 {
        complain(&format!(
            "{worked} keys keep changes that look like the application's work; --with-work reverts those"
        ));
    }
    Ok(if conflicts + new + worked > 0 || indexes.has_conflicts() { Exit::No } else { Exit::Done })
}
