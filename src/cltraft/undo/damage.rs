//! Follows the log from a mistake to the present, and keeps what is still lost.
//!
//! That depends only on the log, which also has the steps of every earlier undo. So each run, whenever
//! it begins and whichever part of the mistake it names, finds only what no other one has brought back.

use super::changes::{DbKey, EntryChange, KeyChange, keys_in, stored};
use super::elements::{Element, collection_of, value_in};
use super::indexes::LostIndexes;
use super::loss::{Loss, Scope};
use super::lost_keys::{LostKey, LostKeys, put_key, read_key};
use super::report::{Report, Verdict};
use super::spill::SpillFile;
use crate::command_line::backups::{Before, Selection};
use crate::command_line::undo::Overrides;
use raftkv_kv::collections::{Collection, Type};
use raftkv_kv::intents::{IntentKind, visit_intents};
use raftkv_kv::redis::Db;
use raftkv_kv::undo::Undo;
use raftkv_kv::{Data, DropMark, Envelope, IndexChange, Machine, Stay, Store, Stored, TimeShift};
use raftkv_raft::{Entry, Index};
use std::cell::Cell;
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
    pub only_removals: bool,
    pub overrides: Overrides,
    /// The newest entry when the undo began.
    pub last_max: Index,
}

impl Mistake {
    /// Whether pops, increments and appends are taken for the application's.
    fn spares_work(&self) -> bool {
        !self.is_single && !self.overrides.with_work
    }

    fn has(&self, index: Index, time_ms: u64) -> bool {
        let compare = |end| match end {
            Before::Index(end) | Before::IndexOrTime { index: end, .. } => index.cmp(&end),
            Before::Time(end_ms) => time_ms.cmp(&end_ms),
        };
        compare(self.from).is_ge() && compare(self.to).is_le() && index <= self.last_max
    }
}

pub(super) struct Damage {
    pub mistake: Mistake,
    selection: Selection,
    pub keys: LostKeys,
    pub indexes: LostIndexes,
    /// The first and the last entry of the mistake, once they were met.
    pub entries: Option<[Index; 2]>,
    /// The times of those two.
    pub times_ms: [u64; 2],
    /// The elements that undos have brought back since. A patch without any counts as one.
    pub patched: u64,
    /// The first step of an undo among the entries of the mistake.
    pub earlier_undo: Option<Index>,
    /// The keys that the mistake has changed in a way that does not count as a loss.
    pub left_out: BTreeMap<DbKey, (Verdict, Stay)>,
    time_ms: u64,
    /// The named entry has begun this `FT.DROPINDEX DD`, whose further steps belong to the mistake.
    dropping: Option<DropMark>,
    /// What the keys that the mistake has written held before it. A string lacks its value.
    originals: BTreeMap<DbKey, Option<Data>>,
    /// The lists and sorted sets into which workers move their jobs.
    processing: BTreeSet<DbKey>,
}

fn length(stored: &Option<Stored>) -> usize {
    collection_of(stored.as_ref().map(|it| &it.data)).map_or(0, |it| it.len())
}

impl Damage {
    pub fn new(mistake: Mistake, selection: Selection) -> Self {
        Damage {
            mistake,
            selection,
            keys: LostKeys::default(),
            indexes: LostIndexes::default(),
            entries: None,
            times_ms: [0; 2],
            patched: 0,
            earlier_undo: None,
            left_out: BTreeMap::new(),
            time_ms: 0,
            dropping: None,
            originals: BTreeMap::new(),
            processing: BTreeSet::new(),
        }
    }

    pub fn apply(&mut self, entry: &Entry, machine: &mut Machine) -> Result<(), String> {
        let (before, command) =
            (machine.definitions().clone(), Envelope::command_in(&entry.payload));
        self.note_time(entry, command);
        let is_within = self.is_within(entry.index, command);
        self.apply_entry(entry, is_within, machine)?;
        let after = machine.definitions();
        if before.digest() != after.digest() {
            let is_named_drop =
                self.mistake.is_single && IndexChange::dropped_by(command).is_some();
            self.indexes.note(
                [&before, after],
                is_within.then_some(&self.selection),
                is_named_drop,
            );
            self.dropping
                .take_if(|mark| after.iter().all(|it| DropMark::of_index(it.name()) != *mark));
        }
        self.keys.trim();
        self.keys.check()
    }

    fn is_within(&mut self, index: Index, command: &[u8]) -> bool {
        if self.mistake.has(index, self.time_ms) {
            self.dropping = self.mistake.is_single.then(|| DropMark::of_step(command)).flatten();
            return true;
        }
        let dropped = || IndexChange::dropped_by(command).map(|name| DropMark::of_index(&name));
        self.dropping.is_some()
            && index <= self.mistake.last_max
            && DropMark::of_step(command).or_else(dropped) == self.dropping
    }

    fn apply_entry(
        &mut self,
        entry: &Entry,
        is_within: bool,
        machine: &mut Machine,
    ) -> Result<(), String> {
        let command = Envelope::command_in(&entry.payload);
        if is_within {
            self.times_ms = [self.entries.map_or(self.time_ms, |_| self.times_ms[0]), self.time_ms];
            self.entries = Some([self.entries.map_or(entry.index, |it| it[0]), entry.index]);
        }
        if let Some(undo) = Undo::of(command) {
            self.earlier_undo = self.earlier_undo.or(is_within.then_some(entry.index));
            return self.apply_undo(&undo, entry, machine);
        }
        let is_watching = self.mistake.spares_work() && (is_within || self.entries.is_none());
        let is_workers = is_watching && self.is_workers(command, machine.store());
        let mut change = EntryChange::before(entry, machine.store(), &|it| {
            (is_within && self.selection.has(it.db.into(), it.key))
                || (!self.keys.is_empty() && self.keys.contains(&(it.db, it.key.into())))
        });
        let flushed = is_within.then(|| self.save_flushed(&change, machine.store(), entry.index));
        if !change.apply(entry, machine)? {
            return Ok(());
        }
        for &db in change.flushed.keys() {
            self.note_flush(db, machine.store());
        }
        if let Some(flushed) = flushed {
            self.add_flushed(&flushed, machine.store())?;
        }
        for (key, of_key) in change.keys {
            if is_within && change.flushed.contains_key(&key.0) {
                let loss =
                    Loss::of(&of_key, &Scope::Whole, entry.index, &|_| true, &self.keys.values);
                if let Some(loss) = loss {
                    self.add_flushed_key(&key, loss);
                }
            } else if is_within {
                self.note_mistake(key, &of_key, is_workers, entry.index);
            } else {
                self.note_write(&key, &of_key, None, None, entry.index);
            }
        }
        Ok(())
    }

    /// An entry of the mistake has named this key.
    fn note_mistake(&mut self, key: DbKey, change: &KeyChange, is_workers: bool, index: Index) {
        use IntentKind::*;
        if !self.mistake.overrides.with_new && !self.originals.contains_key(&key) {
            let original = change.before.as_ref().map(|it| match &it.data {
                Data::String(_) => Data::String([].into()),
                it if it.key_type() == Type::Json => Data::Collection(Collection::of_document(b"")),
                collection => collection.clone(),
            });
            self.originals.insert(key.clone(), original);
        }
        let counts = !self.mistake.only_removals || change.after.is_none();
        let scope = self.scope_of(change).filter(|_| counts);
        let has_grown = length(&change.after) > length(&change.before);
        let is_work = |kind| matches!(kind, Take | Increment) || (kind == Extend && !has_grown);
        let is_spared = (is_workers && scope.is_some())
            || (self.mistake.spares_work() && change.intents.iter().any(|it| is_work(it.kind)));
        let (scope, lacks_new) = (scope.filter(|_| !is_workers), Cell::new(false));
        let next = scope.as_ref().and_then(|it| self.new_loss(&key, change, it, index, &lacks_new));
        self.note_write(&key, change, scope.as_ref(), next, index);
        let last = self.keys.get_mut(&key).and_then(|it| it.losses.last());
        let (is_lost, is_whole) = (last.is_some(), last.is_some_and(|it| it.is_whole));
        if is_whole && change.after.is_none() {
            self.originals.remove(&key);
        }
        if is_lost && self.left_out.get(&key).is_some_and(|it| it.0 == Verdict::Added) {
            self.left_out.remove(&key);
        }
        match &change.before {
            _ if !counts || !change.is_changed || self.mistake.is_single => {}
            Some(before) if is_spared => {
                self.left_out.insert(key, (Verdict::OfWorker, before.stay));
            }
            Some(before) if lacks_new.get() && !is_whole => {
                self.left_out.insert(key, (Verdict::New, before.stay));
            }
            _ if is_lost => {}
            _ => {
                self.left_out.entry(key).or_insert((Verdict::Added, Stay::FOREVER));
            }
        }
    }

    /// Adds the keys that the undo does not touch. Nobody has to decide about a lock that has ended.
    pub fn report_left_out(&self, report: &mut Report, store: &Store, now_ms: u64) {
        for (key, (verdict, stay)) in &self.left_out {
            let has_ended = stay.is_over(now_ms) && stored(store, key).is_none();
            report.add(if has_ended { Verdict::Expired } else { *verdict }, key, 0);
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
        let (mut names, mut unnamed) = (None::<Vec<_>>, None);
        for intent in &change.intents {
            match (intent.kind, &intent.element) {
                (Remove | Replace | RemoveRange, None) => return Some(Scope::Whole),
                (Expire, None) if change.after.is_none() => return Some(Scope::Whole),
                (Take | Extend | Increment, _) if self.mistake.spares_work() => {}
                (PushLeft | PushRight | Flush, _) => {}
                (Trim, _) if change.intents.len() == 1 => {
                    unnamed = Some(length(&change.before).saturating_sub(length(&change.after)));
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
        self.keys.for_each(|key, lost| {
            let exists = store.database(db).is_some_and(|it| it.record(&key.1).is_some());
            let mut is_changed = false;
            for loss in lost.losses.iter_mut().filter(|_| key.0 == db) {
                is_changed |= loss.doomed.take().is_some() || exists;
                loss.is_replaced |= exists;
            }
            is_changed
        });
    }

    /// The losses of the keys that an entry is about to flush without naming them. They wait in a file,
    /// because the entry may be refused.
    fn save_flushed(&self, change: &EntryChange, store: &Store, index: Index) -> SpillFile {
        let saved = SpillFile::default();
        for &db in change.flushed.keys() {
            let keys = keys_in(store, db).filter(|key| self.selection.has(db.into(), key));
            for key in keys.map(|key| (db, key.into())).filter(|key| !change.keys.contains_key(key))
            {
                let (before, mut bytes) = (stored(store, &key).expect("it was listed"), Vec::new());
                put_key(&mut bytes, &key);
                Loss::whole(&before, index, &self.keys.values).encode(&mut bytes);
                saved.append(&bytes);
            }
        }
        saved
    }

    fn add_flushed(&mut self, saved: &SpillFile, store: &Store) -> Result<(), String> {
        let mut next = 0;
        while next < saved.end()
            && let Some((key, mut loss)) =
                saved.read(&mut next, |it| Ok((read_key(it)?, Loss::read(it, &self.keys.values)?)))
        {
            loss.is_replaced = stored(store, &key).is_some();
            self.add_flushed_key(&key, loss);
            self.keys.trim();
        }
        saved.check()
    }

    fn add_flushed_key(&mut self, key: &DbKey, mut loss: Loss) {
        if self.left_out.get(key).is_some_and(|it| it.0 == Verdict::Added) {
            self.left_out.remove(key);
        }
        let losses = &mut self.keys.get_for(key, &loss).losses;
        losses.reserve_exact(1);
        loss.is_flush = true;
        losses.push(loss);
    }

    /// What the mistake has itself created is no loss, unless it may be jobs. Sets `lacks_new` if the
    /// entry has destroyed some of that.
    fn new_loss(
        &self,
        key: &DbKey,
        change: &KeyChange,
        scope: &Scope,
        index: Index,
        lacks_new: &Cell<bool>,
    ) -> Option<Loss> {
        let before = &change.before.as_ref().filter(|_| change.is_changed)?.data;
        let key_type = before.key_type();
        let original = self.originals.get(key).map_or(Some(before), Option::as_ref);
        let original = original.filter(|it| it.key_type() == key_type);
        let has_jobs = matches!(key_type, Type::List | Type::Stream);
        let is_whole = matches!(scope, Scope::Whole);
        if original.is_none() && is_whole && !has_jobs && key_type != Type::SortedSet {
            lacks_new.set(true);
            return None;
        }
        let counts = |it: &Element| {
            let counts = has_jobs || value_in(original, &it.name).is_some();
            lacks_new.set(lacks_new.get() || !counts);
            counts
        };
        let loss = Loss::of(change, scope, index, &counts, &self.keys.values)?;
        let counts = original.is_some() || loss.has_elements();
        lacks_new.set(lacks_new.get() || !counts);
        counts.then_some(loss)
    }

    /// `scope`: what the entry may have destroyed, if it belongs to the mistake. `next`: what it has.
    fn note_write(
        &mut self,
        key: &DbKey,
        change: &KeyChange,
        scope: Option<&Scope>,
        mut next: Option<Loss>,
        index: Index,
    ) {
        use IntentKind::*;
        let lost = match &next {
            Some(next) => Some(self.keys.get_for(key, next)),
            None => self.keys.get_mut(key),
        };
        let Some(LostKey { losses, pushes }) = lost else { return };
        for intent in change.intents.iter().filter(|_| change.is_changed && !losses.is_empty()) {
            pushes.left += u64::from(intent.kind == PushLeft);
            pushes.right += u64::from(intent.kind == PushRight);
        }
        // A capped list has a loss for each trim, and nearly no entry concerns the older ones.
        let is_of_elements = |kind| matches!(kind, PushLeft | PushRight | Take | Trim);
        let only_last =
            change.intents.iter().all(|it| is_of_elements(it.kind) && it.command != "lset")
                && losses.first().is_some_and(|it| it.left_stay.is_none() && it.usurper.is_none());
        let last = losses.len().saturating_sub(1);
        for (at, loss) in losses.iter_mut().enumerate().skip(if only_last { last } else { 0 }) {
            loss.note_presence(change.before.is_some());
            let continued = scope.filter(|_| at == last && loss.is_open());
            // Each entry that takes from a list is a loss of its own, and the mistake continues all.
            let is_own_list = scope.is_some() && !loss.is_flush && loss.key_type == Type::List;
            if is_own_list && change.is_changed {
                loss.note_usurper(change);
                loss.carry_lifetime(change);
            }
            for intent in &change.intents {
                let is_mistaken = match intent.kind {
                    // Only a key that a flush has removed can be missing without the mistake knowing it.
                    Remove | RemoveEqual(_) | RemoveRange => {
                        scope.is_some() && (!loss.is_flush || change.is_changed)
                    }
                    Set | Replace | Expire => continued.is_some() || is_own_list,
                    Trim => scope.is_some() && intent.command == "lset",
                    _ => false,
                };
                if !is_mistaken {
                    loss.follow(intent, change, self.mistake.overrides.with_deleted);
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
                if patch.sets_stay {
                    loss.carry_lifetime(&change);
                }
                loss.note_lifetime(&change);
            }
        }
        Ok(())
    }
}
