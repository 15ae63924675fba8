//! Watches: their clients get each change of their keys, once and in order.
//!
//! Most watches are *level*: they have everything that was told. Each change is handed to those that
//! want it. Watches that want the same are a group, and get the same bytes. The others are *behind*:
//! they began in the past, or their client has not read. Each goes through the history by itself, as far
//! as a turn goes, until it is level. If the history no longer has what a watch needs, the watch ends,
//! and its client reads the keys again.
//!
//! A mark says how far a watch is. It leaves only after all changes up to there.

use super::CallId;
use super::locks::WAKING_WATCHES;
use crate::kv::{Store, etcd::Event};
use crate::net::ConnId;
use crate::protocol::etcd::answers::put_event;
use crate::raft::Index;
use crate::server::admission::memory::{Charge, Total};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// A call on a connection, and a watch of it.
type CallPlace = (ConnId, CallId);
pub type WatchPlace = (ConnId, CallId, i64);

/// What all watches may cost per turn, in bytes that are copied.
pub(super) const WORK_PER_TURN: usize = 4 * 1024 * 1024;
/// The work of looking at a change that nobody wants, and of a message.
const LOOK_WORK: usize = 16;
const MESSAGE_WORK: usize = 256;
/// A response with so many bytes of changes is sent, unless more changes have the same revision.
const RESPONSE_BYTES: usize = 256 * 1024;
/// How often a client that wants it is told how far a watch is, if there are no changes.
pub(super) const MARK_PERIOD: Duration = Duration::from_secs(10);

/// One key, or those from `start` on and before `end`. Single keys come first.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum WatchedKeys {
    One(Box<[u8]>),
    /// An empty `end`: all keys from `start` on.
    Range {
        start: Box<[u8]>,
        end: Box<[u8]>,
    },
}

impl WatchedKeys {
    pub fn new(key: &[u8], range_end: &[u8]) -> Self {
        match range_end {
            [] => WatchedKeys::One(key.into()),
            // A single 0 stands for the end of all keys, and as a key for the first one.
            end => {
                let end = if end == [0] { &[] } else { end };
                WatchedKeys::Range { start: key.into(), end: end.into() }
            }
        }
    }

    pub fn start(&self) -> &[u8] {
        match self {
            WatchedKeys::One(start) | WatchedKeys::Range { start, .. } => start,
        }
    }

    /// `None`: there is no end.
    pub fn end(&self) -> Option<Vec<u8>> {
        match self {
            WatchedKeys::One(key) => Some([key, &[0][..]].concat()),
            WatchedKeys::Range { end, .. } => (!end.is_empty()).then(|| end.to_vec()),
        }
    }

    /// Whether the range ends before it begins.
    pub fn are_none(&self) -> bool {
        matches!(self, WatchedKeys::Range { start, end } if !end.is_empty() && end <= start)
    }

    pub fn contain(&self, key: &[u8]) -> bool {
        match self {
            WatchedKeys::One(one) => **one == *key,
            WatchedKeys::Range { start, end } => {
                **start <= *key && (end.is_empty() || *key < **end)
            }
        }
    }
}

/// Which changes a watch wants, and how.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Wanted {
    pub keys: WatchedKeys,
    pub with_before: bool,
    pub no_puts: bool,
    pub no_deletes: bool,
}

#[derive(Debug)]
pub struct Watch {
    pub wanted: Wanted,
    /// It has everything before this revision.
    pub next: Index,
    pub wants_marks: bool,
    /// Its client takes a long response in parts.
    pub takes_parts: bool,
    /// When a response left.
    pub told_at: Instant,
    /// What it takes.
    pub bytes: usize,
}

impl Watch {
    /// Wakes a call that waits in the node.
    pub fn waking(keys: WatchedKeys, next: Index, now: Instant) -> Self {
        let wanted = Wanted::all_of(keys);
        Watch { wanted, next, wants_marks: false, takes_parts: false, told_at: now, bytes: 0 }
    }
}

impl Wanted {
    /// Every change of these keys. In a map, it comes before all others for the same keys.
    fn all_of(keys: WatchedKeys) -> Self {
        Wanted { keys, with_before: false, no_puts: false, no_deletes: false }
    }

    fn has(&self, event: &Event<'_>) -> bool {
        let is_filtered = if event.put.is_some() { self.no_puts } else { self.no_deletes };
        !is_filtered && self.keys.contain(event.key)
    }
}

/// Level watches that want the same.
type Groups = BTreeMap<Wanted, BTreeSet<WatchPlace>>;

/// The groups that want this event.
fn takers<'a>(
    level: &'a Groups,
    event: &Event<'_>,
) -> impl Iterator<Item = (&'a Wanted, &'a BTreeSet<WatchPlace>)> {
    let key = WatchedKeys::new(event.key, b"");
    let of_key = level.range(Wanted::all_of(key.clone())..);
    let of_key = of_key.take_while(move |(wanted, _)| wanted.keys == key);
    let of_ranges = level.range(Wanted::all_of(WatchedKeys::new(b"", b"\0"))..);
    of_key.chain(of_ranges).filter(|(wanted, _)| wanted.has(event))
}

#[derive(Debug, Default)]
pub struct Watches {
    pub(super) all: BTreeMap<WatchPlace, Watch>,
    level: Groups,
    /// Those that begin at a revision which is still to come.
    future: BTreeSet<(Index, WatchPlace)>,
    /// Those that go through the history in this turn, and those whose client has to read first.
    pub(super) behind: BTreeSet<WatchPlace>,
    pub(super) full: BTreeSet<WatchPlace>,
    /// Calls that want a mark as soon as all their watches are level.
    pub(super) marks: BTreeSet<CallPlace>,
    /// The level ones have everything up to this index.
    pub(super) seen: Index,
    /// There is more for them.
    is_late: bool,
    /// A client was told that everything before it is gone. This node may still have it for a moment.
    pub(super) compacted: Index,
    /// The watch that went through the history last. The next one comes after it.
    pub(super) served_last: Option<WatchPlace>,
    /// What the last one has read there, in this turn.
    past: Option<Past>,
    /// When it was last looked who wants a mark.
    pub(super) looked_at: Option<Instant>,
    kept: Charge,
}

/// A part of the history, for one watch after the other: those of a client fall behind together.
#[derive(Debug)]
struct Past {
    wanted: Wanted,
    from: Index,
    batch: Rc<WatchBatch>,
    /// What comes after it.
    next: Index,
}

impl Past {
    /// Changes up to `seen`, as many as fit into a response and a turn.
    fn read(
        wanted: Wanted,
        from: Index,
        seen: Index,
        store: &Store,
        work: &mut usize,
    ) -> Option<Past> {
        let (mut batch, mut passed, mut looked) = (WatchBatch::default(), from, 0);
        let mut next = from.max(seen + 1);
        for event in store.events_since(from).ok()? {
            let is_enough = looked >= *work || batch.events.len() >= RESPONSE_BYTES;
            if event.revision > seen || (event.revision != passed && is_enough) {
                next = event.revision;
                break;
            }
            passed = event.revision;
            if wanted.has(&event) {
                batch.go_on_to(event.revision);
                encode_event(&event, wanted.with_before, &mut batch.events);
            }
            looked += LOOK_WORK;
        }
        *work = work.saturating_sub(looked);
        Some(Past { wanted, from, batch: batch.into(), next })
    }
}

/// What groups get of a turn.
#[derive(Default)]
struct Gathered<'a> {
    batches: BTreeMap<&'a Wanted, WatchBatch>,
    /// Groups that the turn cannot serve, and what they need next.
    late: BTreeMap<&'a Wanted, Index>,
}

impl<'a> Gathered<'a> {
    fn add(&mut self, event: &Event<'_>, level: &'a Groups, work: &mut usize) {
        let mut encoded = [const { Vec::new() }; 2];
        for (wanted, places) in takers(level, event) {
            let bytes = &mut encoded[usize::from(wanted.with_before)];
            if bytes.is_empty() {
                encode_event(event, wanted.with_before, bytes);
            }
            let batch = self.batches.entry(wanted).or_default();
            let message = if batch.events.is_empty() { MESSAGE_WORK } else { 0 };
            let needed = (message + bytes.len()) * places.len();
            if *work == 0 || needed > WORK_PER_TURN {
                batch.take_back(event.revision);
                self.late.entry(wanted).or_insert(event.revision);
            } else if !self.late.contains_key(wanted) {
                batch.go_on_to(event.revision);
                batch.events.extend_from_slice(bytes);
                *work = work.saturating_sub(needed);
            }
        }
    }
}

/// What a watch gets of a turn.
#[derive(Debug, Default)]
pub(super) struct WatchBatch {
    pub events: Vec<u8>,
    /// The revision of the last event, and where its events begin.
    pub revision: Index,
    begin: usize,
    /// The revision before that.
    before: Index,
}

impl WatchBatch {
    /// The next events belong to this revision.
    fn go_on_to(&mut self, revision: Index) {
        if revision != self.revision {
            (self.before, self.revision) = (self.revision, revision);
            self.begin = self.events.len();
        }
    }

    /// Takes back what belongs to this revision. A response never has a part of one.
    fn take_back(&mut self, revision: Index) {
        if self.revision == revision {
            self.events.truncate(self.begin);
            self.revision = self.before;
        }
    }
}

impl Watches {
    pub fn new(all_kept: &Total) -> Self {
        Watches { kept: Charge::new(all_kept), ..Watches::default() }
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Whether the next turn has something to do without further input.
    pub fn has_work(&self) -> bool {
        self.is_late || !self.behind.is_empty()
    }

    /// The revision up to which level watches have everything.
    pub fn told(&self, store: &Store) -> Index {
        if self.all.is_empty() { store.revision() } else { self.seen.min(store.revision()) }
    }

    pub fn contains(&self, place: WatchPlace) -> bool {
        self.all.contains_key(&place)
    }

    pub fn insert(&mut self, place: WatchPlace, watch: Watch, store: &Store) {
        if self.all.is_empty() {
            self.seen = store.revision();
        }
        self.kept.add(watch.bytes);
        let is_behind = watch.next <= self.seen;
        self.all.insert(place, watch);
        if is_behind {
            self.behind.insert(place);
        } else {
            self.be_level(place);
        }
    }

    fn be_level(&mut self, place: WatchPlace) {
        let Some(watch) = self.all.get(&place) else { return };
        if watch.next > self.seen + 1 {
            self.future.insert((watch.next, place));
        } else if let Some(places) = self.level.get_mut(&watch.wanted) {
            places.insert(place);
        } else {
            self.level.insert(watch.wanted.clone(), BTreeSet::from([place]));
        }
    }

    /// It is no longer level, or has gone.
    fn take_out(&mut self, place: WatchPlace) {
        let Some(watch) = self.all.get(&place) else { return };
        if self.behind.remove(&place)
            || self.full.remove(&place)
            || self.future.remove(&(watch.next, place))
        {
            return;
        }
        if let Some(places) = self.level.get_mut(&watch.wanted) {
            places.remove(&place);
            if places.is_empty() {
                self.level.remove(&watch.wanted);
            }
        }
    }

    /// Returns whether there was such a watch.
    pub fn remove(&mut self, place: WatchPlace) -> bool {
        self.take_out(place);
        let removed = self.all.remove(&place);
        self.kept.take(removed.as_ref().map_or(0, |watch| watch.bytes));
        removed.is_some()
    }

    pub fn end_call(&mut self, (conn, call): CallPlace) {
        self.marks.remove(&(conn, call));
        for place in places_in(&self.all, (conn, call, i64::MIN), (conn, call, i64::MAX)) {
            self.remove(place);
        }
    }

    pub fn forget(&mut self, conn: ConnId) {
        self.marks.retain(|(of, _)| *of != conn);
        for place in places_in(&self.all, (conn, 0, i64::MIN), (conn, CallId::MAX, i64::MAX)) {
            self.remove(place);
        }
    }

    /// What the client of a connection watches, with the call of each watch.
    pub fn of(&self, conn: ConnId) -> impl Iterator<Item = (CallId, &WatchedKeys)> {
        let all = self.all.range((conn, 0, i64::MIN)..=(conn, CallId::MAX, i64::MAX));
        let told = all.filter(|((_, _, watch_id), _)| !WAKING_WATCHES.contains(watch_id));
        told.map(|((_, call, _), watch)| (*call, &watch.wanted.keys))
    }

    /// Its client has read.
    pub fn has_room(&mut self, conn: ConnId) {
        if !self.full.is_empty() {
            let (from, to) = ((conn, 0, i64::MIN), (conn, CallId::MAX, i64::MAX));
            let waited: Vec<WatchPlace> = self.full.range(from..=to).copied().collect();
            for place in waited {
                self.full.remove(&place);
                self.behind.insert(place);
            }
        }
    }

    pub fn want_mark(&mut self, call: CallPlace) {
        self.marks.insert(call);
    }

    /// From now on it goes through the history by itself.
    pub(super) fn fall_behind(&mut self, place: WatchPlace, next: Index) {
        self.take_out(place);
        if let Some(watch) = self.all.get_mut(&place) {
            watch.next = watch.next.max(next);
            self.behind.insert(place);
        }
    }

    /// New changes for the level ones, as far as the turn goes: for each group what all of it gets.
    pub(super) fn batches(
        &mut self,
        store: &Store,
        work: &mut usize,
    ) -> Vec<(Vec<WatchPlace>, WatchBatch)> {
        self.past = None;
        let Watches { level, seen, is_late, .. } = self;
        let mut gathered = Gathered::default();
        *is_late = false;
        match store.events_since(*seen + 1) {
            Err(_) => gathered.late.extend(level.keys().map(|wanted| (wanted, *seen + 1))),
            Ok(events) => {
                for event in events {
                    *is_late = event.revision != *seen && *work == 0;
                    if *is_late {
                        break;
                    }
                    *seen = event.revision;
                    *work = work.saturating_sub(LOOK_WORK);
                    gathered.add(&event, level, work);
                }
            }
        }
        if !*is_late {
            *seen = (*seen).max(store.revision());
        }
        let Gathered { batches, late } = gathered;
        let places = |wanted| level[wanted].iter().copied().collect::<Vec<_>>();
        let late: Vec<_> = late.into_iter().map(|(wanted, next)| (places(wanted), next)).collect();
        let batches = batches.into_iter().filter(|(_, batch)| !batch.events.is_empty());
        let batches = batches.map(|(wanted, batch)| (places(wanted), batch)).collect();
        for (places, next) in late {
            places.into_iter().for_each(|place| self.fall_behind(place, next));
        }
        self.reach_future();
        batches
    }

    /// Those that began in the future, which is now, go on like the others.
    fn reach_future(&mut self) {
        while let Some((next, place)) = self.future.first().copied()
            && next <= self.seen
        {
            self.future.pop_first();
            self.behind.insert(place);
        }
    }

    /// The next changes of a watch that is behind. `None`: the history does not have them any more.
    pub(super) fn catch_up(
        &mut self,
        place: WatchPlace,
        store: &Store,
        work: &mut usize,
    ) -> Option<Rc<WatchBatch>> {
        let compacted = self.compacted;
        let watch = self.all.get_mut(&place).filter(|watch| watch.next >= compacted)?;
        let is_same = |past: &Past| past.from == watch.next && past.wanted == watch.wanted;
        if self.past.as_ref().is_some_and(is_same) {
            *work = work.saturating_sub(LOOK_WORK);
        } else {
            let (wanted, from) = (watch.wanted.clone(), watch.next);
            self.past = Some(Past::read(wanted, from, self.seen, store, work)?);
        }
        let past = self.past.as_ref()?;
        let batch = Rc::clone(&past.batch);
        *work = work.saturating_sub(batch.events.len());
        watch.next = past.next.min(self.seen + 1);
        if past.next > self.seen {
            self.behind.remove(&place);
            self.be_level(place);
        }
        Some(batch)
    }

    /// Those that are behind, beginning after the one that was served last.
    pub(super) fn in_turn(&self) -> Vec<WatchPlace> {
        let after = self.served_last.map_or(Bound::Unbounded, Bound::Excluded);
        let had_their_turn =
            self.behind.iter().take_while(|place| Some(**place) <= self.served_last);
        self.behind.range((after, Bound::Unbounded)).chain(had_their_turn).copied().collect()
    }

    /// Whether all watches of a call have everything up to `seen`.
    pub(super) fn is_level(&self, (conn, call): CallPlace) -> bool {
        let range = (conn, call, i64::MIN)..=(conn, call, i64::MAX);
        self.behind.range(range.clone()).next().is_none() && self.full.range(range).next().is_none()
    }
}

/// As a field of a `WatchResponse`.
fn encode_event(event: &Event<'_>, with_before: bool, out: &mut Vec<u8>) {
    out.reserve(event.bytes_max());
    put_event(out, |out| event.encode(with_before, out));
}

fn places_in(
    all: &BTreeMap<WatchPlace, Watch>,
    from: WatchPlace,
    to: WatchPlace,
) -> Vec<WatchPlace> {
    all.range((Bound::Included(from), Bound::Included(to))).map(|(place, _)| *place).collect()
}
