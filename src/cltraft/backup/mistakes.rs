//! Finds the entries of a log that may be mistakes, by what they are and by what they remove.

use super::history::{self, History};
use crate::cltraft::complain;
use crate::kv::op::Op;
use crate::kv::{
    AddPolicy, Command, Envelope, Eviction, FunctionsChange, Load, Machine, RemoveDue,
};
use crate::raft::{Entry, Index};

/// An entry that removes so many keys, or so many bytes, is listed whatever its command is. So is a
/// series that removes so many keys more than it creates.
const LISTED_KEYS_MIN: usize = 100;
const LISTED_BYTES_MIN: usize = 64 * 1024;
/// A series ends when it has removed no further key for this long.
const SERIES_PAUSE_MS: u64 = 2000;

/// An entry, or the first of a series, and what that has removed.
pub(super) struct Destruction {
    pub index: Index,
    pub time_ms: u64,
    pub what: &'static str,
    pub keys: usize,
    pub bytes: usize,
}

#[derive(Default)]
pub(super) struct Listing {
    pub found: Vec<Destruction>,
    pub first_ms: u64,
    pub last_ms: u64,
    pub has_gap: bool,
}

#[derive(Clone, Copy)]
struct StoreSize {
    keys: usize,
    bytes: usize,
}

impl StoreSize {
    fn of(machine: &Machine) -> Self {
        StoreSize { keys: machine.store().total_keys(), bytes: machine.store().total_bytes() }
    }
}

/// Small removals that follow each other, as those of `redis-cli --scan | xargs redis-cli del`.
struct Series {
    /// At its deepest point.
    removed: Destruction,
    deepest_ms: u64,
    /// The keys that it has removed, less those that were created meanwhile.
    missing_keys: usize,
}

impl Listing {
    fn add(
        &mut self,
        entry: &Entry,
        before: StoreSize,
        after: StoreSize,
        series: &mut Option<Series>,
    ) {
        self.last_ms = Envelope::time_of(&entry.payload).unwrap_or(self.last_ms);
        if self.first_ms == 0 {
            self.first_ms = self.last_ms;
        }
        let (command, index, time_ms) =
            (Envelope::command_in(&entry.payload), entry.index, self.last_ms);
        if Command::removes_expired(command)
            || RemoveDue::is_one(command)
            || Eviction::is_one(command)
        {
            return;
        }
        let (keys, bytes) =
            (before.keys.saturating_sub(after.keys), before.bytes.saturating_sub(after.bytes));
        let what = name_of(command, keys, bytes);
        self.end(series.take_if(|it| {
            what.is_some() || it.missing_keys == 0 || time_ms > it.deepest_ms + SERIES_PAUSE_MS
        }));
        if let Some(what) = what {
            return self.found.push(Destruction { index, time_ms, what, keys, bytes });
        }
        if keys > 0 && series.is_none() {
            let removed =
                Destruction { index, time_ms, what: "series of removals", keys: 0, bytes: 0 };
            *series = Some(Series { removed, deepest_ms: time_ms, missing_keys: 0 });
        }
        let Some(series) = series else { return };
        series.missing_keys = (series.missing_keys + before.keys).saturating_sub(after.keys);
        if series.missing_keys > series.removed.keys {
            series.removed.keys = series.missing_keys;
            series.removed.bytes += bytes;
            series.deepest_ms = time_ms;
        }
    }

    fn end(&mut self, series: Option<Series>) {
        self.found.extend(series.map(|it| it.removed).filter(|it| it.keys >= LISTED_KEYS_MIN));
    }
}

/// What to call an entry that has removed this much, if it may be a mistake by itself.
fn name_of(command: &[u8], keys: usize, bytes: usize) -> Option<&'static str> {
    let mut name = None;
    match Command::decode(command) {
        Ok(Command::Write { op, .. }) => op.ops().for_each_step(|step| match step.op {
            Op::FlushAll => name = Some("FLUSHALL"),
            Op::Flush => name = name.or(Some("FLUSHDB")),
            Op::Command(it) if it.row.signature.name == "swapdb" => name = name.or(Some("SWAPDB")),
            _ => {}
        }),
        Ok(Command::Txn(_)) if keys > 1 => name = Some("etcd delete"),
        _ => {}
    }
    let flushes_functions = FunctionsChange::is_one(command)
        && matches!(
            FunctionsChange::decode(command),
            Ok(FunctionsChange::Add(AddPolicy::Flush, _))
        );
    let large = if Load::is_one(command) { "restore or import" } else { "removal" };
    name.or(flushes_functions.then_some("FUNCTION FLUSH"))
        .or((keys >= LISTED_KEYS_MIN || bytes >= LISTED_BYTES_MIN).then_some(large))
}

pub(super) fn search(history: &mut (dyn History + 'static)) -> Result<Listing, String> {
    let (mut listing, mut reached) = (Listing::default(), None);
    for state in history.states() {
        if reached.is_some_and(|index| state <= index) {
            continue;
        }
        let (_, mut machine) = history.load(state)?;
        let (mut size, mut series) = (StoreSize::of(&machine), None);
        history::replay(history, &mut machine, Index::MAX, &mut |entry, machine| {
            let before = std::mem::replace(&mut size, StoreSize::of(machine));
            listing.add(entry, before, size, &mut series);
        })?;
        listing.end(series);
        reached = Some(machine.applied());
        if machine.applied() < history.last_index() {
            complain(&format!("the log has a gap after entry {}", machine.applied()));
            listing.has_gap = true;
        }
    }
    Ok(listing)
}
