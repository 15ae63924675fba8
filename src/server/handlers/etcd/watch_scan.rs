//! One pass through the history for all watches that are at the same place in it.
//!
//! A scan encodes the events of ordinary revisions as it goes, once for all watches that want the same.
//! Of a large revision it only notes where the events of each begin and end, over as many turns as that
//! takes. They are encoded when the client has room for them ([`super::watch_response`]).

use super::watch_ranges::{RangeMap, Wanted};
use super::watches::WatchPlace;
use raftkv_kv::etcd::Event;
use raftkv_kv::{ChangeId, Compacted, Store};
use raftkv_protocol::etcd::answers::put_event;
use raftkv_raft::Index;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

/// What all watches may cost per turn, in bytes that are copied.
pub(super) const WORK_PER_TURN: usize = 4 * 1024 * 1024;
/// The work of looking at an event or at a watch, and of a message.
pub(super) const LOOK_WORK: usize = 64;
pub(super) const MESSAGE_WORK: usize = 512;
/// The most bytes of events in a response with several revisions.
pub(super) const MERGED_EVENTS_BYTES_MAX: usize = 256 * 1024;
/// A revision that takes more work than this to gather is large.
const REVISION_WORK: usize = WORK_PER_TURN / 4;
/// After this many unwanted events for each range, a scan asks the history's index how far it can skip.
const IDLE_EVENTS_PER_RANGE: usize = 256;

/// The first and the last event of a response.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Span {
    pub first: ChangeId,
    pub last: ChangeId,
}

/// A response that some watches are due.
pub(super) struct Delivery {
    pub places: Vec<WatchPlace>,
    pub span: Span,
    /// As fields of a `WatchResponse`, unless the revision is large.
    pub events: Option<Vec<u8>>,
}

type Places = BTreeSet<WatchPlace>;

#[derive(Debug, Default)]
pub(super) struct Scan {
    /// The next event. It is the first of its revision, unless that revision is large.
    pub at: ChangeId,
    groups: RangeMap<Places>,
    watches: usize,
    /// What the large revision has for each group so far.
    spans: BTreeMap<Wanted, Span>,
    /// Events in a row that nobody has wanted.
    idle: usize,
}

impl Scan {
    pub fn new(at: ChangeId) -> Self {
        Scan { at, ..Scan::default() }
    }

    pub fn watches(&self) -> usize {
        self.watches
    }

    pub fn places(&self) -> impl Iterator<Item = WatchPlace> {
        self.groups.iter().flat_map(|(_, places)| places).copied()
    }

    pub fn add(&mut self, wanted: &Wanted, place: WatchPlace) {
        self.watches += 1;
        match self.groups.get_mut(wanted) {
            Some(places) => drop(places.insert(place)),
            None => self.groups.insert(wanted.clone(), Places::from([place])),
        }
    }

    pub fn remove(&mut self, wanted: &Wanted, place: WatchPlace) {
        self.watches -= 1;
        let places = self.groups.get_mut(wanted).expect("the watch was added");
        places.remove(&place);
        if places.is_empty() {
            self.groups.remove(wanted);
            self.spans.remove(wanted);
        }
    }

    /// Takes over the watches of a scan that is at the same place.
    pub fn absorb(&mut self, other: Scan) {
        for (wanted, places) in other.groups.iter() {
            places.iter().for_each(|place| self.add(wanted, *place));
        }
        self.spans.extend(other.spans);
    }

    /// Goes on by at least one event, and at most up to the revision `stop`. If there are deliveries,
    /// the scan has ended with a whole revision.
    pub fn advance(
        &mut self,
        store: &Store,
        stop: Index,
        work: &mut usize,
    ) -> Result<Vec<Delivery>, Compacted> {
        let from = self.at;
        // Finding the place in the history is not free.
        *work = work.saturating_sub(4 * MESSAGE_WORK);
        if from.nth == 0 {
            let deliveries = self.gather(store, stop, work)?;
            if self.at != from {
                self.skip_idle(store, stop);
                return Ok(deliveries);
            }
        }
        self.pass_large(store, work)
    }

    /// Encodes whole revisions, up to one that does not fit.
    fn gather(
        &mut self,
        store: &Store,
        stop: Index,
        work: &mut usize,
    ) -> Result<Vec<Delivery>, Compacted> {
        let (mut gathered, mut next) = (Gathered::default(), stop);
        let idle_max = IDLE_EVENTS_PER_RANGE * self.groups.len();
        let wants = |event: &Event<'_>| {
            let mut with_before = None;
            let _ = self.groups.containing(event.key, &mut |wanted, _| {
                with_before = with_before.max(wanted.has(event).then(|| wanted.with_before(event)));
                ControlFlow::Continue(())
            });
            with_before
        };
        for (id, event) in store.events_at(self.at, wants)?.take_while(|(id, _)| id.index < stop) {
            if id.index != gathered.revision {
                let is_enough = gathered.work >= *work || self.idle >= idle_max;
                if is_enough && gathered.revision != 0 {
                    next = id.index;
                    break;
                }
                (gathered.revision, gathered.work_before) = (id.index, gathered.work);
            }
            match gathered.add(id, &event, &self.groups) {
                ControlFlow::Continue(is_wanted) => {
                    self.idle = if is_wanted { 0 } else { self.idle + 1 }
                }
                ControlFlow::Break(()) => {
                    gathered.take_back_revision();
                    next = id.index;
                    break;
                }
            }
        }
        *work = work.saturating_sub(gathered.work - gathered.sending_work);
        self.at = ChangeId::first_of(next);
        let delivery = |batch: Batch<'_>| Delivery {
            places: batch.places.iter().copied().collect(),
            span: batch.span,
            events: Some(batch.events),
        };
        Ok(gathered.batches.into_values().map(delivery).collect())
    }

    /// Jumps over events that nobody wants, if there have been many.
    fn skip_idle(&mut self, store: &Store, stop: Index) {
        if self.idle < IDLE_EVENTS_PER_RANGE * self.groups.len() {
            return;
        }
        self.idle = 0;
        let from = self.at.index;
        let next = self.groups.iter().try_fold(stop, |next, (wanted, _)| {
            Some(next.min(store.next_change(from, wanted.keys.bounds())?))
        });
        self.at = next.map_or(self.at, ChangeId::first_of);
    }

    /// Goes on through a large revision.
    fn pass_large(&mut self, store: &Store, work: &mut usize) -> Result<Vec<Delivery>, Compacted> {
        let Scan { at, groups, spans, .. } = self;
        let (from, revision) = (*at, at.index);
        for (id, event) in
            store.events_at(from, |_| None)?.take_while(|(id, _)| id.index == revision)
        {
            if *work == 0 && *at != from {
                return Ok(Vec::new());
            }
            let mut looked = 1;
            let _ = groups.containing(event.key, &mut |wanted, _| {
                looked += 1;
                match spans.get_mut(wanted) {
                    _ if !wanted.has(&event) => {}
                    Some(span) => span.last = id,
                    None => drop(spans.insert(wanted.clone(), Span { first: id, last: id })),
                }
                ControlFlow::Continue(())
            });
            *work = work.saturating_sub(2 * LOOK_WORK * looked);
            *at = id.next();
        }
        *at = ChangeId::first_of(revision + 1);
        let delivery = |(wanted, span)| {
            let places = groups.get_mut(&wanted)?.iter().copied().collect();
            Some(Delivery { places, span, events: None })
        };
        Ok(std::mem::take(spans).into_iter().filter_map(delivery).collect())
    }
}

/// What the groups get of a part of the history.
#[derive(Default)]
struct Gathered<'a> {
    batches: BTreeMap<&'a Wanted, Batch<'a>>,
    /// The revision that is being gathered.
    revision: Index,
    /// The work so far, and before that revision. It includes `sending_work`, which is spent later.
    work: usize,
    work_before: usize,
    sending_work: usize,
}

/// The response for one group.
struct Batch<'a> {
    places: &'a Places,
    events: Vec<u8>,
    span: Span,
    /// The length of `events` and the last event before its newest revision.
    before: Option<(usize, ChangeId)>,
}

impl<'a> Gathered<'a> {
    /// Tells whether anybody wants the event. Breaks if its revision does not fit.
    fn add(
        &mut self,
        id: ChangeId,
        event: &Event<'_>,
        groups: &'a RangeMap<Places>,
    ) -> ControlFlow<(), bool> {
        let mut encoded = [const { Vec::new() }; 2];
        self.spend(2 * LOOK_WORK)?;
        groups.containing(event.key, &mut |wanted, places| {
            self.spend(LOOK_WORK)?;
            if !wanted.has(event) {
                return ControlFlow::Continue(());
            }
            let bytes_max = event.bytes_max_with(wanted.with_before(event));
            let has_bytes = self.batches.get(wanted).map_or(0, |batch| batch.events.len());
            if has_bytes + bytes_max > MERGED_EVENTS_BYTES_MAX {
                return ControlFlow::Break(());
            }
            let bytes = &mut encoded[usize::from(wanted.with_before(event))];
            if bytes.is_empty() {
                encode_event(event, wanted.with_before(event), bytes);
            }
            self.spend(bytes.len())?;
            // Many watches do not make a revision large, but they end the gathering sooner.
            let sending =
                (bytes.len() + if has_bytes == 0 { MESSAGE_WORK } else { 0 }) * places.len();
            self.work += sending;
            self.work_before += sending;
            self.sending_work += sending;
            let span = Span { first: id, last: id };
            let new = || Batch { places, events: Vec::new(), span, before: None };
            let batch = self.batches.entry(wanted).or_insert_with(new);
            if batch.span.last.index != id.index {
                batch.before = Some((batch.events.len(), batch.span.last));
            }
            batch.span.last = id;
            batch.events.extend_from_slice(bytes);
            ControlFlow::Continue(())
        })?;
        ControlFlow::Continue(encoded.iter().any(|bytes| !bytes.is_empty()))
    }

    fn spend(&mut self, work: usize) -> ControlFlow<()> {
        self.work += work;
        match self.work - self.work_before > REVISION_WORK {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }

    /// A response never has a part of a revision.
    fn take_back_revision(&mut self) {
        self.batches.retain(|_, batch| match batch.before {
            _ if batch.span.last.index != self.revision => true,
            Some((length, last)) => {
                batch.events.truncate(length);
                batch.span.last = last;
                true
            }
            None => false,
        });
    }
}

/// As a field of a `WatchResponse`.
pub(super) fn encode_event(event: &Event<'_>, with_before: bool, out: &mut Vec<u8>) {
    out.reserve(event.bytes_max_with(with_before));
    put_event(out, |out| event.encode(with_before, out));
}
