//! Follows the log from a mistake to the present, and keeps what is still lost.
//!
//! That depends only on the log, which also has the steps of every earlier undo. So each run, whenever
//! it begins and whichever part of the mistake it names, finds only what no other one has brought back.

use super::changes::{DbKey, EntryChange, KeyChange, keys_in};
use super::elements::{Element, collection_of, value_in};
use super::loss::{Loss, Scope};
use super::patches::Pushes;
use super::report::{Report, Verdict};
use crate::cltraft::command_line::backups::{Before, Selection};
use crate::kv::collections::Type;
use crate::kv::intents::{IntentKind, visit_intents};
use crate::kv::redis::Db;
use crate::kv::undo::Undo;
use crate::kv::{Envelope, Machine, Stay, Store, Stored, TimeShift};
use crate::raft::{Entry, Index};
use std::collections::{BTreeMap, BTreeSet};

/// A member whose score is a time no further back than this is a job that a scheduler takes.
const DUE_JOB_AGE_MS: f64 = 3_600_000.0;

/// The entries to undo. Both ends belong to them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Mistake {
    pub from: Before,
    pub to: Before,
    /// One entry was named, so whatever it has taken away counts, even a pop.
    pub is_single: bool,
    /// These two are as in the command line.
    pub only_removals: bool,
    pub with_new: bool,
    /// The newest entry when the undo began.
    pub last_max: Index,
}

impl Mistake {
    fn has(&self, index: Index, time_ms: u64) -> bool {
        let compare = |end| match end {
            Before::Index(end) | Before::IndexOrTime { index: end, .. } => index.cmp(&end),
            Before::Time(end_ms) => time_ms.cmp(&end_ms),
        };
        compare(self.from).is_ge() && compare(self.to).is_le() && index <= self.last_max
    }
}

#[derive(Debug, Default)]
pub(super) struct LostKey {
    /// Oldest first.
    pub losses: Vec<Loss>,
    pub pushes: Pushes,
}

pub(super) struct Damage {
    mistake: Mistake,
    selection: Selection,
    pub keys: BTreeMap<DbKey, LostKey>,
    /// The first and the last entry of the mistake, once they were met.
    pub entries: Option<[Index; 2]>,
    /// The elements that undos have brought back since. A patch without any counts as one.
    pub patched: u64,
    /// The first step of an undo among the entries of the mistake.
    pub earlier_undo: Option<Index>,
    /// The keys that the mistake has deleted or replaced, and that do not count as lost.
    pub left_out: BTreeMap<DbKey, (Verdict, Stay)>,
    time_ms: u64,
    /// What the keys that the mistake has written held before it.
    originals: BTreeMap<DbKey, Option<Stored>>,
    /// The lists and sorted sets into which workers move their jobs.
    processing: BTreeSet<DbKey>,
}

impl Damage {
    pub fn new(mistake: Mistake, selection: Selection) -> Self {
        Damage {
            mistake,
            selection,
            keys: BTreeMap::new(),
            entries: None,
            patched: 0,
            earlier_undo: None,
            left_out: BTreeMap::new(),
            time_ms: 0,
            originals: BTreeMap::new(),
            processing: BTreeSet::new(),
        }
    }

    pub fn apply(&mut self, entry: &Entry, machine: &mut Machine) -> Result<(), String> {
        let command = Envelope::command_in(&entry.payload);
        self.note_time(entry, command);
        let is_within = self.mistake.has(entry.index, self.time_ms);
        if is_within {
            self.entries = Some([self.entries.map_or(entry.index, |it| it[0]), entry.index]);
        }
        if let Some(undo) = Undo::of(command) {
            self.earlier_undo = self.earlier_undo.or(is_within.then_some(entry.index));
            return self.apply_undo(&undo, entry, machine);
        }
        let is_watching = !self.mistake.is_single && (is_within || self.entries.is_none());
        let is_workers = is_watching && self.is_workers(command, machine.store());
        let mut change = EntryChange::before(entry, machine.store(), &|it| {
            (is_within && self.selection.has(it.db.into(), it.key))
                || (!self.keys.is_empty() && self.keys.contains_key(&(it.db, it.key.into())))
        });
        let mut flushed = Vec::new();
        for &db in change.flushed.keys().filter(|_| is_within) {
            let keys =
                keys_in(machine.store(), db).filter(|key| self.selection.has(db.into(), key));
            let unnamed =
                keys.map(|key| (db, key.into())).filter(|key| !change.keys.contains_key(key));
            flushed
                .extend(unnamed.map(|key| (KeyChange::before_entry(machine.store(), &key), key)));
        }
        if !change.apply(entry, machine)? {
            return Ok(());
        }
        for &db in change.flushed.keys() {
            self.note_flush(db, machine.store());
        }
        for (mut of_key, key) in flushed {
            of_key.end_entry(machine.store(), &key);
            self.note_flushed_key(key, &of_key, entry.index);
        }
        for (key, of_key) in change.keys {
            if is_within && change.flushed.contains_key(&key.0) {
                self.note_flushed_key(key, &of_key, entry.index);
            } else if is_within {
                self.note_mistake(key, &of_key, is_workers, entry.index);
            } else {
                self.note_write(key, &of_key, None, entry.index);
            }
        }
        Ok(())
    }

    /// An entry of the mistake has named this key.
    fn note_mistake(&mut self, key: DbKey, change: &KeyChange, is_workers: bool, index: Index) {
        if self.mistake.with_new || !self.originals.contains_key(&key) {
            self.originals.insert(key.clone(), change.before.clone());
        }
        let counts = !self.mistake.only_removals || change.after.is_none();
        let scope = self.scope_of(change).filter(|_| counts);
        let replaced = change
            .before
            .as_ref()
            .filter(|_| change.is_changed && matches!(scope, Some(Scope::Whole)));
        if let Some(before) = replaced.filter(|_| is_workers || self.originals[&key].is_none()) {
            let verdict = if is_workers { Verdict::OfWorker } else { Verdict::New };
            self.left_out.insert(key.clone(), (verdict, before.stay));
        }
        self.note_write(key, change, scope.as_ref().filter(|_| !is_workers), index);
    }

    /// Adds the keys that the undo does not touch. A lock that has ended anyway is not worth a word.
    pub fn report_left_out(&self, report: &mut Report, now_ms: u64) {
        for (key, (verdict, stay)) in &self.left_out {
            if !stay.is_over(now_ms) && !self.keys.contains_key(key) {
                report.add(*verdict, key, 0);
            }
        }
    }

    /// After clocks that were ahead, the log reaches some times twice, and the second pass counts.
    fn note_time(&mut self, entry: &Entry, command: &[u8]) {
        let shift = TimeShift::of(command);
        self.time_ms = match shift {
            Some(shift) => shift.to_ms,
            None => Envelope::time_of(&entry.payload).unwrap_or(0).max(self.time_ms),
        };
        if shift.is_some() && matches!(self.mistake.from, Before::Time(ms) if self.time_ms < ms) {
            *self = Damage {
                time_ms: self.time_ms,
                ..Damage::new(self.mistake, self.selection.clone())
            };
        }
    }

    /// Whether an entry takes or acknowledges a job. Whatever else it removes belongs to that job.
    fn is_workers(&mut self, command: &[u8], store: &Store) -> bool {
        let (mut takes, mut acknowledges, mut intents, mut members) = (false, false, 0, Vec::new());
        let (mut unschedules, mut pushes) = (false, false);
        visit_intents(command, &mut |intent| {
            let key = || (intent.db, intent.key.into());
            intents += 1;
            unschedules |= intent.command.starts_with("zrem");
            pushes |= matches!(intent.kind, IntentKind::PushLeft | IntentKind::PushRight);
            match intent.kind {
                IntentKind::Take => takes = true,
                IntentKind::PushLeft | IntentKind::PushRight if takes => {
                    self.processing.insert(key());
                }
                // Laravel keeps the jobs that run in a sorted set.
                IntentKind::Set if takes && intent.command == "zadd" => {
                    self.processing.insert(key());
                }
                IntentKind::Remove
                    if intent.command == "zrem" && self.processing.contains(&key()) =>
                {
                    takes = true;
                }
                IntentKind::RemoveEqual(_) => {
                    acknowledges = true;
                    takes |= self.processing.contains(&key());
                }
                IntentKind::Remove if intent.command == "zrem" && members.len() < 2 => {
                    let set = store.database(intent.db).and_then(|it| it.stored(intent.key));
                    let set = collection_of(set.as_ref().map(|it| &it.data));
                    let set = set.filter(|it| it.key_type() == Type::SortedSet);
                    members
                        .push(set.zip(intent.element).and_then(|(set, member)| set.score(member)));
                }
                _ => {}
            }
        });
        // Libraries write their times in seconds or in milliseconds.
        let is_due = |ms: f64| (-1000.0..DUE_JOB_AGE_MS).contains(&(self.time_ms as f64 - ms));
        let is_due = |score: f64| self.time_ms > 0 && (is_due(score) || is_due(score * 1000.0));
        let schedules = matches!(members[..], [Some(score)] if is_due(score));
        takes || schedules || (unschedules && pushes) || (acknowledges && intents > 1)
    }

    /// `None`: the entry only adds to the key.
    fn scope_of(&self, change: &KeyChange) -> Option<Scope> {
        use IntentKind::*;
        let len = |stored: &Option<Stored>| {
            collection_of(stored.as_ref().map(|it| &it.data)).map_or(0, |it| it.len())
        };
        let (mut names, mut unnamed) = (None::<Vec<_>>, None);
        for intent in &change.intents {
            match (intent.kind, &intent.element) {
                (Remove | Replace | RemoveRange, None) => return Some(Scope::Whole),
                (Expire, None) if change.after.is_none() => return Some(Scope::Whole),
                (Take | Extend | Increment, _) if !self.mistake.is_single => {}
                (PushLeft | PushRight | Flush, _) => {}
                (Trim, _) if change.intents.len() == 1 => {
                    unnamed = Some(len(&change.before).saturating_sub(len(&change.after)));
                }
                _ if intent.command == "xgroup|destroy" => unnamed = Some(usize::MAX),
                (Trim | Take | Extend | RemoveEqual(_), _) => unnamed = Some(usize::MAX),
                (_, name) => {
                    let is_typed = |it: &Stored| intent.is_for(it.data.key_type());
                    let name = name.iter().filter(|_| change.before.as_ref().is_none_or(is_typed));
                    names.get_or_insert_default().extend(name.cloned());
                }
            }
        }
        unnamed.map(Scope::Unnamed).or(names.map(Scope::Named))
    }

    /// A key that survives a flush has come from another database, or from the same transaction.
    fn note_flush(&mut self, db: Db, store: &Store) {
        self.originals.retain(|key, _| key.0 != db);
        let of_db = self.keys.range_mut((db, b""[..].into())..).take_while(|(key, _)| key.0 == db);
        for ((_, key), lost) in of_db {
            let exists = store.database(db).is_some_and(|it| it.record(key).is_some());
            for loss in &mut lost.losses {
                loss.doomed = None;
                loss.is_replaced |= exists;
            }
        }
    }

    fn note_flushed_key(&mut self, key: DbKey, change: &KeyChange, index: Index) {
        if let Some(mut loss) = Loss::of(change, &Scope::Whole, index, &|_| true) {
            let losses = &mut self.keys.entry(key).or_default().losses;
            losses.reserve_exact(1);
            loss.is_flush = true;
            losses.push(loss);
        }
    }

    /// What the mistake has itself created is no loss, unless it may be jobs.
    fn new_loss(
        &self,
        key: &DbKey,
        change: &KeyChange,
        scope: &Scope,
        index: Index,
    ) -> Option<Loss> {
        let key_type = change.before.as_ref().filter(|_| change.is_changed)?.data.key_type();
        let original = self.originals.get(key)?.as_ref().map(|it| &it.data);
        let original = original.filter(|it| it.key_type() == key_type);
        let has_jobs = matches!(key_type, Type::List | Type::Stream);
        let is_whole = matches!(scope, Scope::Whole);
        if original.is_none() && !has_jobs && !(key_type == Type::SortedSet && is_whole) {
            return None;
        }
        let counts = |it: &Element| has_jobs || value_in(original, &it.name).is_some();
        let loss = Loss::of(change, scope, index, &counts)?;
        (original.is_some() || loss.has_elements()).then_some(loss)
    }

    /// `scope`: what the entry may have destroyed, if it belongs to the mistake.
    fn note_write(&mut self, key: DbKey, change: &KeyChange, scope: Option<&Scope>, index: Index) {
        use IntentKind::*;
        let mut next = scope.and_then(|scope| self.new_loss(&key, change, scope, index));
        if next.is_none() && !self.keys.contains_key(&key) {
            return;
        }
        let LostKey { losses, pushes } = self.keys.entry(key).or_default();
        for intent in change.intents.iter().filter(|_| change.is_changed && !losses.is_empty()) {
            pushes.left += u64::from(intent.kind == PushLeft);
            pushes.right += u64::from(intent.kind == PushRight);
        }
        // A capped list has a loss for each trim, and nearly no entry concerns the older ones.
        let is_of_elements = |kind| matches!(kind, PushLeft | PushRight | Take | Trim);
        let only_last = change.intents.iter().all(|it| is_of_elements(it.kind))
            && losses.first().is_some_and(|it| it.left_stay.is_none() && it.usurper.is_none());
        let last = losses.len().saturating_sub(1);
        for (at, loss) in losses.iter_mut().enumerate().skip(if only_last { last } else { 0 }) {
            loss.note_presence(change.before.is_some());
            let continued = scope.filter(|_| at == last && loss.is_open());
            // Each entry that takes from a list is a loss of its own, and the mistake continues all.
            let is_own_list = scope.is_some() && !loss.is_flush && loss.key_type == Type::List;
            if is_own_list && change.is_changed {
                loss.note_usurper(change);
            }
            for intent in &change.intents {
                let is_mistaken = match intent.kind {
                    // Only a key that a flush has removed can be missing without the mistake knowing it.
                    Remove | RemoveEqual(_) | RemoveRange => {
                        scope.is_some() && (!loss.is_flush || change.is_changed)
                    }
                    Set | Replace | Expire => continued.is_some() || is_own_list,
                    _ => false,
                };
                if !is_mistaken {
                    loss.follow(intent, change);
                }
            }
            if let Some(scope) = continued.filter(|_| change.is_changed) {
                let is_apart = |it: &Loss| it.key_type == Type::List && loss.key_type == Type::List;
                if !next.as_ref().is_some_and(is_apart) {
                    loss.continue_with(next.take(), change, scope, index);
                }
            }
            loss.note_lifetime(change);
        }
        losses.extend(next);
    }

    fn apply_undo(
        &mut self,
        undo: &Undo<'_>,
        entry: &Entry,
        machine: &mut Machine,
    ) -> Result<(), String> {
        let fitting = undo.patches.iter().filter(|patch| patch.fits(machine.store()));
        let keyed = fitting.map(|patch| (patch, (patch.db, patch.key.into())));
        let patches: Vec<_> = keyed
            .map(|(patch, key)| (patch, KeyChange::before_entry(machine.store(), &key), key))
            .collect();
        if !EntryChange::default().apply(entry, machine)? {
            return Ok(());
        }
        for (patch, mut change, key) in patches {
            self.patched += patch.elements.len().max(1) as u64;
            self.originals.remove(&key);
            change.end_entry(machine.store(), &key);
            for loss in self.keys.get_mut(&key).into_iter().flat_map(|it| &mut it.losses) {
                loss.note_presence(change.before.is_some());
                loss.note_patch(patch);
                loss.note_lifetime(&change);
            }
        }
        Ok(())
    }
}
