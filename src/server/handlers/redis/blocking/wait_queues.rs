//! Who waits for which key, in which order, and which queues have to be looked at.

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
pub struct WaitQueue {
    db: Db,
    key: Rc<[u8]>,
    source: Source,
}

impl WaitQueue {
    /// The queues of a command, each with the id after which it reads.
    pub fn all_of(command: &BlockingCommand) -> impl Iterator<Item = (WaitQueue, EntryId)> {
        let BlockingCommand { db, source, keys, .. } = command;
        keys.iter().map(|(key, after)| {
            (WaitQueue { db: *db, key: key.clone(), source: source.clone() }, *after)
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
    queue: WaitQueue,
    elements: usize,
}

#[derive(Debug, Default)]
pub struct WaitQueues {
    /// Readers of a stream are ordered by the id after which they read. For all others it is 0.
    parked: BTreeMap<WaitQueue, BTreeSet<(EntryId, WaiterId)>>,
    /// How many of those queues each key has, by database.
    places: [BTreeMap<Rc<[u8]>, usize>; DATABASES],
    /// Like `places`, but for the queues of consumer groups alone.
    group_places: [BTreeMap<Rc<[u8]>, usize>; DATABASES],
    claimed: BTreeMap<WaitQueue, usize>,
    /// The queues to look at, in order and as a set.
    order: VecDeque<WaitQueue>,
    listed: BTreeSet<WaitQueue>,
    /// The queues to look at after the next tick.
    postponed: BTreeSet<WaitQueue>,
}

impl WaitQueues {
    pub fn keys(&self) -> usize {
        self.places.iter().map(BTreeMap::len).sum()
    }

    pub fn group_keys(&self) -> usize {
        self.group_places.iter().map(BTreeMap::len).sum()
    }

    /// The key of each queue, in order.
    pub fn waited_keys(&self) -> impl Iterator<Item = (Db, &[u8], &Source)> {
        self.parked.keys().map(|queue| (queue.db, &*queue.key, &queue.source))
    }

    /// The queues of one key, each with the number of its waiters.
    pub fn waiters_of(&self, db: Db, key: &[u8]) -> impl Iterator<Item = (&Source, usize)> {
        let waited_for = self.places[usize::from(db)].get_key_value(key);
        let queues = waited_for.into_iter().flat_map(move |(key, _)| {
            // `List` is the lowest source.
            let later =
                self.parked.range(WaitQueue { db, key: key.clone(), source: Source::List }..);
            later.take_while(move |(queue, _)| (queue.db, &queue.key) == (db, key))
        });
        queues.map(|(queue, waiters)| (&queue.source, waiters.len()))
    }

    /// Events that came before this call are in `store`.
    pub fn park(&mut self, id: WaiterId, command: &BlockingCommand, store: &Store) {
        for (queue, after) in WaitQueue::all_of(command) {
            if !matches!(queue.supply(store), Supply::Elements(0)) {
                self.list(queue.clone());
            }
            let key = queue.key.clone();
            let waiters = self.parked.entry(queue).or_default();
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
        for (queue, after) in WaitQueue::all_of(command) {
            // A command may name a key twice.
            let Some(waiters) = self.parked.get_mut(&queue) else { continue };
            waiters.remove(&(after, id));
            if waiters.is_empty() {
                self.parked.remove(&queue);
                if matches!(command.source, Source::Group(_)) {
                    count_down(&mut self.group_places[usize::from(command.db)], &queue.key, 1);
                }
                count_down(&mut self.places[usize::from(command.db)], &queue.key, 1);
            }
        }
    }

    /// The waiter at the front of a queue, and the id after which it reads.
    pub fn first(&self, queue: &WaitQueue) -> Option<(WaiterId, EntryId)> {
        self.parked.get(queue)?.first().map(|(after, id)| (*id, *after))
    }

    pub fn claimed(&self, queue: &WaitQueue) -> usize {
        self.claimed.get(queue).copied().unwrap_or(0)
    }

    pub fn claim(&mut self, queue: WaitQueue, elements: usize) -> Claim {
        *self.claimed.entry(queue.clone()).or_default() += elements;
        Claim { queue, elements }
    }

    /// The elements may still be there, for the next waiter.
    pub fn release(&mut self, Claim { queue, elements }: Claim) {
        count_down(&mut self.claimed, &queue, elements);
        if self.first(&queue).is_some() {
            self.list(queue);
        }
    }

    pub fn list(&mut self, queue: WaitQueue) {
        if self.listed.insert(queue.clone()) {
            self.order.push_back(queue);
        }
    }

    pub fn has_listed(&self) -> bool {
        !self.order.is_empty()
    }

    pub fn next_listed(&mut self) -> Option<WaitQueue> {
        let queue = self.order.pop_front()?;
        self.listed.remove(&queue);
        Some(queue)
    }

    pub fn postpone(&mut self, queue: WaitQueue) {
        self.postponed.insert(queue);
    }

    pub fn list_postponed(&mut self) {
        std::mem::take(&mut self.postponed).into_iter().for_each(|queue| self.list(queue));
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
            self.list_all(|queue| matches!(queue.source, Source::Group(_)));
        }
    }

    fn list_all(&mut self, is_meant: fn(&WaitQueue) -> bool) {
        let queues: Vec<WaitQueue> =
            self.parked.keys().filter(|queue| is_meant(queue)).cloned().collect();
        queues.into_iter().for_each(|queue| self.list(queue));
    }

    fn list_key(&mut self, db: Db, key: Rc<[u8]>) {
        // `List` is the lowest source.
        let later = self.parked.range(WaitQueue { db, key: key.clone(), source: Source::List }..);
        let queues =
            later.map(|(queue, _)| queue).take_while(|queue| (queue.db, &queue.key) == (db, &key));
        queues.cloned().collect::<Vec<_>>().into_iter().for_each(|queue| self.list(queue));
    }
}

fn count_down<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K, by: usize) {
    let count = counts.get_mut(key).expect("it was counted");
    *count -= by;
    if *count == 0 {
        counts.remove(key);
    }
}
