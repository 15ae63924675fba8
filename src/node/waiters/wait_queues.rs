//! Who waits for which key, in which order, and which queues have to be looked at.

use raftkv_kv::collections::{EntryId, Type};
use raftkv_kv::redis::waiting::{Awaited, Source, Supply};
use raftkv_kv::redis::{ByDb, Db};
use raftkv_kv::{EventClass, KeyEvent, Machine, Store};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

/// The waiters that want the same from one key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct WaitQueue {
    db: Db,
    key: Rc<[u8]>,
    source: Source,
}

impl WaitQueue {
    /// The queues of a command, each with the id after which it reads.
    fn all_of(awaited: &Awaited) -> impl Iterator<Item = (WaitQueue, EntryId)> {
        let Awaited { db, source, keys, .. } = awaited;
        keys.iter().map(|(key, after)| {
            (WaitQueue { db: *db, key: key.clone(), source: source.clone() }, *after)
        })
    }

    pub fn supply(&self, store: &Store) -> Supply {
        self.source.supply(store, self.db, &self.key)
    }

    /// Whether its waiters want the elements of a key with this type, which may be unknown.
    pub fn is_for(&self, key_type: Option<Type>) -> bool {
        key_type.is_none_or(|it| it == self.source.key_type())
    }
}

/// Elements that a request is expected to take, so that nobody else is woken for them.
#[derive(Debug)]
pub(super) struct Claim {
    queue: WaitQueue,
    elements: usize,
}

#[derive(Debug, Default)]
pub struct WaitQueues {
    /// Readers of a stream are ordered by the id after which they read, and the leader's pops by the
    /// time at which they began to wait. Then come the ids of the waiters.
    parked: BTreeMap<WaitQueue, BTreeSet<(EntryId, u64)>>,
    /// How many of those queues each key has, by database.
    places: ByDb<BTreeMap<Rc<[u8]>, usize>>,
    /// Like `places`, but for the queues of consumer groups alone.
    group_places: ByDb<BTreeMap<Rc<[u8]>, usize>>,
    claimed: BTreeMap<WaitQueue, usize>,
    /// The queues to look at, as a set, and in order: those of `XREAD` and the others.
    listed: BTreeSet<WaitQueue>,
    stream_order: VecDeque<WaitQueue>,
    order: VecDeque<WaitQueue>,
    /// The queues to look at again later.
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
        self.of_key(db, key).map(|queue| (&queue.source, self.parked[queue].len()))
    }

    pub(super) fn of_key(&self, db: Db, key: &[u8]) -> impl Iterator<Item = &WaitQueue> + use<'_> {
        let waited_for = self.places.get(db).and_then(|places| places.get_key_value(key));
        waited_for.into_iter().flat_map(move |(key, _)| {
            // `List` is the lowest source.
            let later =
                self.parked.range(WaitQueue { db, key: key.clone(), source: Source::List }..);
            later.map(|(queue, _)| queue).take_while(move |it| (it.db, &it.key) == (db, key))
        })
    }

    pub(super) fn park(&mut self, id: u64, awaited: &Awaited, since_ms: Option<u64>) {
        let db = awaited.db;
        for (queue, after) in WaitQueue::all_of(awaited) {
            let key = queue.key.clone();
            let waiters = self.parked.entry(queue).or_default();
            if waiters.is_empty() {
                if matches!(awaited.source, Source::Group(_)) {
                    *self.group_places.of(db).entry(key.clone()).or_default() += 1;
                }
                *self.places.of(db).entry(key).or_default() += 1;
            }
            waiters.insert((rank(after, since_ms), id));
        }
    }

    /// Lists the queues of a waiter whose keys may have something for it already.
    pub(super) fn list_supplied(&mut self, awaited: &Awaited, machine: &Machine) {
        for (queue, _) in WaitQueue::all_of(awaited) {
            if machine.is_applying()
                || !matches!(queue.supply(machine.store()), Supply::Elements(0))
            {
                self.list(queue);
            }
        }
    }

    pub(super) fn unpark(&mut self, id: u64, awaited: &Awaited, since_ms: Option<u64>) {
        let db = awaited.db;
        for (queue, after) in WaitQueue::all_of(awaited) {
            // A command may name a key twice.
            let Some(waiters) = self.parked.get_mut(&queue) else { continue };
            waiters.remove(&(rank(after, since_ms), id));
            if waiters.is_empty() {
                self.parked.remove(&queue);
                if matches!(awaited.source, Source::Group(_)) {
                    count_down(self.group_places.of(db), &queue.key, 1);
                }
                count_down(self.places.of(db), &queue.key, 1);
            }
        }
    }

    /// The waiter at the front of a queue, and the id after which it reads.
    pub(super) fn first(&self, queue: &WaitQueue) -> Option<(u64, EntryId)> {
        self.parked.get(queue)?.first().map(|(after, id)| (*id, *after))
    }

    pub(super) fn all_in(&self, queue: &WaitQueue) -> impl Iterator<Item = u64> + use<'_> {
        self.parked.get(queue).into_iter().flatten().map(|(_, id)| *id)
    }

    pub(super) fn claimed(&self, queue: &WaitQueue) -> usize {
        self.claimed.get(queue).copied().unwrap_or(0)
    }

    pub(super) fn claim(&mut self, queue: WaitQueue, elements: usize) -> Claim {
        *self.claimed.entry(queue.clone()).or_default() += elements;
        Claim { queue, elements }
    }

    /// The elements may still be there, for the next waiter.
    pub(super) fn release(&mut self, Claim { queue, elements }: Claim) {
        count_down(&mut self.claimed, &queue, elements);
        if self.first(&queue).is_some() {
            self.list(queue);
        }
    }

    pub(super) fn list(&mut self, queue: WaitQueue) {
        if self.listed.insert(queue.clone()) {
            let is_stream = queue.source == Source::Stream;
            if is_stream { &mut self.stream_order } else { &mut self.order }.push_back(queue);
        }
    }

    #[inline]
    pub(super) fn has_listed(&self) -> bool {
        !self.listed.is_empty()
    }

    pub(super) fn next_listed(&mut self) -> Option<WaitQueue> {
        self.listed.take(&self.order.pop_front()?)
    }

    pub(super) fn next_listed_stream(&mut self) -> Option<WaitQueue> {
        self.listed.take(&self.stream_order.pop_front()?)
    }

    pub(super) fn postpone(&mut self, queue: WaitQueue) {
        if self.parked.contains_key(&queue) {
            self.postponed.insert(queue);
        }
    }

    pub(super) fn list_postponed(&mut self) {
        for queue in std::mem::take(&mut self.postponed) {
            self.list(queue);
        }
    }

    pub(super) fn note_event(&mut self, event: &KeyEvent) {
        if event.class == EventClass::Flushed {
            return self.list_all();
        }
        for queue in self.of_key(event.db, &event.key).cloned().collect::<Vec<_>>() {
            self.list(queue);
        }
    }

    pub(super) fn list_all(&mut self) {
        for queue in self.parked.keys().cloned().collect::<Vec<_>>() {
            self.list(queue);
        }
    }
}

fn rank(after: EntryId, since_ms: Option<u64>) -> EntryId {
    since_ms.map_or(after, |ms| EntryId::new(ms, 0))
}

fn count_down<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K, by: usize) {
    let count = counts.get_mut(key).expect("it was counted");
    *count -= by;
    if *count == 0 {
        counts.remove(key);
    }
}
