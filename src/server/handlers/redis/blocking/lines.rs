//! Who waits for which key, in which order, and which lines have to be looked at.

use super::WaiterId;
use crate::kv::collections::EntryId;
use crate::kv::redis::waiting::{Source, Supply};
use crate::kv::redis::{DATABASES, Db};
use crate::kv::{EventClass, KeyEvent, Store};
use crate::protocol::redis::BlockingCommand;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

/// The waiters that want the same from one key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Line {
    db: Db,
    key: Rc<[u8]>,
    source: Source,
}

impl Line {
    /// The lines of a command, each with the id after which it reads.
    pub fn all_of(command: &BlockingCommand) -> impl Iterator<Item = (Line, EntryId)> {
        let BlockingCommand { db, source, keys, .. } = command;
        keys.iter().map(|(key, after)| {
            (Line { db: *db, key: key.clone(), source: source.clone() }, *after)
        })
    }

    pub fn supply(&self, store: &Store) -> Supply {
        self.source.supply(store, self.db, &self.key)
    }

    pub fn fingerprint(&self) -> u64 {
        self.source.fingerprint(self.db, &self.key)
    }
}

/// Elements that a request is expected to take, so that nobody else is woken for them.
#[derive(Debug)]
pub struct Claim {
    line: Line,
    elements: usize,
}

#[derive(Debug, Default)]
pub struct Lines {
    /// Readers of a stream are ordered by the id after which they read. For all others it is 0.
    parked: BTreeMap<Line, BTreeSet<(EntryId, WaiterId)>>,
    /// How many of those lines each key has, by database.
    places: [BTreeMap<Rc<[u8]>, usize>; DATABASES],
    /// The same for the lines of consumer groups alone.
    group_places: [BTreeMap<Rc<[u8]>, usize>; DATABASES],
    claimed: BTreeMap<Line, usize>,
    /// The lines to look at, in order and as a set.
    queue: VecDeque<Line>,
    listed: BTreeSet<Line>,
    /// The lines to look at after the next tick.
    postponed: BTreeSet<Line>,
}

impl Lines {
    pub fn keys(&self) -> usize {
        self.places.iter().map(BTreeMap::len).sum()
    }

    pub fn group_keys(&self) -> usize {
        self.group_places.iter().map(BTreeMap::len).sum()
    }

    /// The key of each line, in order.
    pub fn waited_keys(&self) -> impl Iterator<Item = (Db, &[u8], &Source)> {
        self.parked.keys().map(|line| (line.db, &*line.key, &line.source))
    }

    /// The lines of one key, each with the number of its waiters.
    pub fn waiters_of(&self, db: Db, key: &[u8]) -> impl Iterator<Item = (&Source, usize)> {
        let waited_for = self.places[usize::from(db)].get_key_value(key);
        let lines = waited_for.into_iter().flat_map(move |(key, _)| {
            // `List` is the lowest source.
            let later = self.parked.range(Line { db, key: key.clone(), source: Source::List }..);
            later.take_while(move |(line, _)| (line.db, &line.key) == (db, key))
        });
        lines.map(|(line, waiters)| (&line.source, waiters.len()))
    }

    /// Events that came before this call are in `store`.
    pub fn park(&mut self, id: WaiterId, command: &BlockingCommand, store: &Store) {
        for (line, after) in Line::all_of(command) {
            if !matches!(line.supply(store), Supply::Elements(0)) {
                self.list(line.clone());
            }
            let key = line.key.clone();
            let waiters = self.parked.entry(line).or_default();
            if waiters.is_empty() {
                if matches!(command.source, Source::Group(_)) {
                    *self.group_places[usize::from(command.db)].entry(key.clone()).or_default() +=
                        1;
                }
                *self.places[usize::from(command.db)].entry(key).or_default() += 1;
            }
            waiters.insert((after, id));
        }
    }

    pub fn unpark(&mut self, id: WaiterId, command: &BlockingCommand) {
        for (line, after) in Line::all_of(command) {
            // A command may name a key twice.
            let Some(waiters) = self.parked.get_mut(&line) else { continue };
            waiters.remove(&(after, id));
            if waiters.is_empty() {
                self.parked.remove(&line);
                if matches!(command.source, Source::Group(_)) {
                    count_down(&mut self.group_places[usize::from(command.db)], &line.key, 1);
                }
                count_down(&mut self.places[usize::from(command.db)], &line.key, 1);
            }
        }
    }

    /// The waiter at the front of a line, and the id after which it reads.
    pub fn first(&self, line: &Line) -> Option<(WaiterId, EntryId)> {
        self.parked.get(line)?.first().map(|(after, id)| (*id, *after))
    }

    pub fn claimed(&self, line: &Line) -> usize {
        self.claimed.get(line).copied().unwrap_or(0)
    }

    pub fn claim(&mut self, line: Line, elements: usize) -> Claim {
        *self.claimed.entry(line.clone()).or_default() += elements;
        Claim { line, elements }
    }

    /// The elements may still be there, for the next waiter.
    pub fn release(&mut self, Claim { line, elements }: Claim) {
        count_down(&mut self.claimed, &line, elements);
        if self.first(&line).is_some() {
            self.list(line);
        }
    }

    pub fn list(&mut self, line: Line) {
        if self.listed.insert(line.clone()) {
            self.queue.push_back(line);
        }
    }

    pub fn has_listed(&self) -> bool {
        !self.queue.is_empty()
    }

    pub fn next_listed(&mut self) -> Option<Line> {
        let line = self.queue.pop_front()?;
        self.listed.remove(&line);
        Some(line)
    }

    pub fn postpone(&mut self, line: Line) {
        self.postponed.insert(line);
    }

    pub fn list_postponed(&mut self) {
        std::mem::take(&mut self.postponed).into_iter().for_each(|line| self.list(line));
    }

    /// `None`: anything may have happened.
    pub fn note_events(&mut self, events: Option<&[KeyEvent]>) {
        let Some(events) = events else { return self.list_all(|_| true) };
        let mut changed = BTreeSet::new();
        for event in events {
            let waited_for = self.places[usize::from(event.db)].get_key_value(&*event.key);
            changed.extend(waited_for.map(|(key, _)| (event.db, key.clone())));
        }
        changed.into_iter().for_each(|(db, key)| self.list_key(db, key));
        if events.iter().any(|event| event.class == EventClass::Flushed) {
            self.list_all(|line| matches!(line.source, Source::Group(_)));
        }
    }

    fn list_all(&mut self, is_meant: fn(&Line) -> bool) {
        let lines: Vec<Line> = self.parked.keys().filter(|line| is_meant(line)).cloned().collect();
        lines.into_iter().for_each(|line| self.list(line));
    }

    fn list_key(&mut self, db: Db, key: Rc<[u8]>) {
        // `List` is the lowest source.
        let later = self.parked.range(Line { db, key: key.clone(), source: Source::List }..);
        let lines =
            later.map(|(line, _)| line).take_while(|line| (line.db, &line.key) == (db, &key));
        lines.cloned().collect::<Vec<_>>().into_iter().for_each(|line| self.list(line));
    }
}

fn count_down<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K, by: usize) {
    let count = counts.get_mut(key).expect("it was counted");
    *count -= by;
    if *count == 0 {
        counts.remove(key);
    }
}
