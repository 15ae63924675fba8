//! Watches: their clients get each change of their keys, once and in order.
//!
//! A watch is a position in the history, and has no queue of events. Watches at the same position share
//! a [`Scan`]. Usually there is one, at the newest revision. A watch that begins in the past starts
//! another, which takes in those that it meets on its way.
//!
//! If a response is long, or its client has no room for it, the watch leaves its scan and waits in the
//! [`CallQueue`] of its call. Once the response is out, it goes on from where it was. It ends only if
//! the history no longer has what it needs; its client then reads the keys again.
//!
//! A progress notification says how far a watch is. It leaves only after all events up to there.

use super::CallId;
use super::watch_queue::CallQueue;
use super::watch_response::{LastEncoded, Piece};
use super::watch_scan::{Delivery, LOOK_WORK, MESSAGE_WORK, Scan, Span};
use crate::admission::memory::{Charge, Total};
use raftkv_kv::{ChangeId, Hold, Store};
use raftkv_net::ConnId;
use raftkv_protocol::etcd::answers::{NO_WATCH, WatchAnswer};
use raftkv_protocol::etcd::{Responder, put_header};
use raftkv_raft::Index;
use raftkv_util::sorting;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

pub use super::watch_ranges::{Wanted, WatchedKeys};

/// A call on a connection, and a watch of it.
pub(super) type CallPlace = (ConnId, CallId);
pub type WatchPlace = (ConnId, CallId, i64);

/// How often a client that wants it is told how far a watch is, if there are no changes.
pub(super) const MARK_PERIOD: Duration = Duration::from_secs(10);

/// By how much a scan may exceed its work to send what it has gathered.
const OVERDRAFT_WORK: usize = 1024 * 1024;

#[derive(Debug)]
pub struct Watch {
    pub wanted: Wanted,
    /// The first revision that it wants. Later: where it goes on after it has waited.
    pub next: Index,
    /// It wakes a call that waits in the node, and its events are not sent to the client.
    pub is_waking: bool,
    pub wants_progress: bool,
    pub takes_fragments: bool,
    /// When a response left.
    pub told_at: Instant,
    /// The memory that it takes.
    pub bytes: usize,
}

impl Watch {
    /// Wakes a call that waits in the node.
    pub fn waking(keys: WatchedKeys, next: Index, now: Instant) -> Self {
        let wanted = Wanted { keys, before_from: None, no_puts: false, no_deletes: false };
        Watch {
            wanted,
            next,
            is_waking: true,
            wants_progress: false,
            takes_fragments: false,
            told_at: now,
            bytes: 0,
        }
    }
}

type ScanId = u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WatchState {
    Scanning(ScanId),
    /// In the queue of its call, with these events. `None`: it is to be told that they are gone.
    Waiting(Option<Span>),
    /// Its response is being sent.
    Sending,
}

/// The calls that watches send to.
pub(super) trait Outlet {
    /// How many more bytes the call takes now. `None`: it has ended.
    fn room(&mut self, call: CallPlace) -> Option<usize>;
    /// Sends a `WatchResponse`.
    fn send(&mut self, call: CallPlace, message: Vec<u8>);
    /// Sends a part of one.
    fn send_piece(&mut self, call: CallPlace, piece: Piece);
    /// Ends a call whose message cannot be completed.
    fn abort(&mut self, call: CallPlace);
    /// A key that the call waits for has changed at this revision. 0: at one that is forgotten.
    fn wake(&mut self, call: CallPlace, revision: Index);
}

/// What a turn has for the watches.
pub(super) struct Feed<'a> {
    pub store: &'a Store,
    pub outlet: &'a mut dyn Outlet,
    pub responder: Responder,
    /// The newest revision that clients have heard of here. The store may not have reached it yet.
    pub told_revision: Index,
    pub now: Instant,
    pub work: usize,
}

impl Feed<'_> {
    pub fn send(
        &mut self,
        call: CallPlace,
        revision: Index,
        answer: WatchAnswer<'_>,
        events: &[u8],
    ) {
        let mut message = Vec::with_capacity(64 + events.len());
        put_header(&mut message, &self.responder, revision);
        answer.put(&mut message);
        message.extend_from_slice(events);
        self.work = self.work.saturating_sub(MESSAGE_WORK + message.len());
        self.outlet.send(call, message);
    }

    fn has_room(&mut self, call: CallPlace, bytes: usize) -> bool {
        self.work > 0 && self.outlet.room(call).is_some_and(|room| room > bytes)
    }
}

#[derive(Debug, Default)]
pub struct Watches {
    pub(super) all: BTreeMap<WatchPlace, (Watch, WatchState)>,
    scans: BTreeMap<ScanId, Scan>,
    /// The scans by their positions. Those beyond the newest revision wait for it.
    positions: BTreeMap<ChangeId, ScanId>,
    last_scan: ScanId,
    /// The scans between the oldest and the newest take turns. The next one is after this position.
    served: ChangeId,
    /// What the oldest scan needs, and from which revision on.
    hold: Option<(Index, Hold)>,
    /// Of the calls that have one.
    pub(super) queues: BTreeMap<CallPlace, CallQueue>,
    /// Calls whose queues can go on, in turns.
    pub(super) ready: VecDeque<CallPlace>,
    /// Connections whose clients have read.
    pub(super) drained: BTreeSet<ConnId>,
    pub(super) encoded: LastEncoded,
    /// Calls that have asked for progress, each with the watch that was last found not to be ready.
    progress: BTreeMap<CallPlace, i64>,
    /// A client was told that everything before it is gone. This node may still have it for a moment.
    pub(super) compacted: Index,
    /// When all watches were last checked for what is due by time.
    checked_at: Option<Instant>,
    /// The next turn has something to do without further input.
    is_late: bool,
    pub(super) kept: Charge,
}

pub(super) fn watches_of((conn, call): CallPlace) -> RangeInclusive<WatchPlace> {
    (conn, call, i64::MIN)..=(conn, call, i64::MAX)
}

pub(super) fn calls_of(conn: ConnId) -> RangeInclusive<CallPlace> {
    (conn, 0)..=(conn, CallId::MAX)
}

impl Watches {
    pub fn new(all_kept: &Total) -> Self {
        Watches { kept: Charge::new(all_kept), ..Watches::default() }
    }

    pub fn len(&self) -> usize {
        self.all.len()
    }

    /// Whether a turn can leave the watches out.
    pub(super) fn are_none(&self) -> bool {
        self.all.is_empty() && self.queues.is_empty() && self.progress.is_empty()
    }

    /// Whether the next turn has something to do without further input.
    pub fn has_work(&self) -> bool {
        !self.are_none() && (self.is_late || !self.ready.is_empty() || !self.drained.is_empty())
    }

    pub fn contains(&self, place: WatchPlace) -> bool {
        self.all.contains_key(&place)
    }

    pub fn insert(&mut self, place: WatchPlace, watch: Watch, store: &Store) {
        self.remove(place);
        self.kept.add(watch.bytes);
        let next = watch.next;
        self.all.insert(place, (watch, WatchState::Sending));
        if next < store.compact_revision().max(self.compacted) {
            self.enqueue(place, None, store);
        } else {
            self.join_scan(place);
            self.is_late |= next <= store.revision();
            self.renew_hold(store);
        }
    }

    /// Returns whether there was such a watch.
    pub fn remove(&mut self, place: WatchPlace) -> bool {
        self.leave_scan(place);
        let Some((watch, state)) = self.all.remove(&place) else { return false };
        self.kept.take(watch.bytes);
        if let Some(queue) = self.queues.get_mut(&(place.0, place.1)) {
            queue.remove(place.2, state);
        }
        true
    }

    pub fn end_call(&mut self, call: CallPlace) {
        self.progress.remove(&call);
        self.drop_queue(call);
        while let Some((&place, _)) = self.all.range(watches_of(call)).next() {
            self.remove(place);
        }
    }

    pub fn forget(&mut self, conn: ConnId) {
        let watches = self.all.range((conn, 0, i64::MIN)..=(conn, CallId::MAX, i64::MAX));
        let mut calls: BTreeSet<CallPlace> =
            sorting::inserted(watches.map(|((_, call, _), _)| (conn, *call)));
        calls.extend(self.progress.range(calls_of(conn)).map(|(call, _)| call));
        calls.extend(self.queues.range(calls_of(conn)).map(|(call, _)| call));
        calls.into_iter().for_each(|call| self.end_call(call));
    }

    /// What the client of a connection watches, with the call of each watch.
    pub fn of(&self, conn: ConnId) -> impl Iterator<Item = (CallId, &WatchedKeys)> {
        let all = self.all.range((conn, 0, i64::MIN)..=(conn, CallId::MAX, i64::MAX));
        let told = all.filter(|(_, (watch, _))| !watch.is_waking);
        told.map(|((_, call, _), (watch, _))| (*call, &watch.wanted.keys))
    }

    pub fn request_progress(&mut self, call: CallPlace) {
        self.progress.entry(call).or_insert(NO_WATCH);
    }

    /// Once a turn: watches get what is new, as far as their clients read and the work allows.
    pub(super) fn feed(&mut self, feed: &mut Feed<'_>) {
        // Each part has a share that the others cannot use up, and leaves them what it does not need.
        let (share, mut left) = (feed.work.div_ceil(4), 0);
        let mut with_share = |watches: &mut Watches, part: fn(&mut Watches, &mut Feed<'_>)| {
            feed.work = left + share;
            part(watches, feed);
            left = feed.work;
        };
        with_share(self, |watches, feed| watches.run_scans(feed, Watches::oldest_scan));
        with_share(self, |watches, feed| watches.run_scans(feed, Watches::next_scan));
        with_share(self, |watches, feed| watches.run_scans(feed, Watches::newest_scan));
        with_share(self, Watches::serve_queues);
        feed.work += share;
        self.send_progress(feed);
        self.is_late = self.newest_scan(feed.store).is_some() || feed.work == 0;
        self.renew_hold(feed.store);
        if self.queues.is_empty() {
            self.encoded = LastEncoded::default();
        }
    }
}

// Scans.

impl Watches {
    /// The positions of the scans that have events ahead, from `from` on.
    fn due(&self, from: ChangeId, store: &Store) -> impl DoubleEndedIterator<Item = ChangeId> {
        let end = ChangeId::first_of(store.revision() + 1);
        self.positions.range(from.min(end)..end).map(|(at, _)| *at)
    }

    /// Like `due`, but without the newest one.
    fn behind(&self, from: ChangeId, store: &Store) -> Option<ChangeId> {
        let mut due = self.due(from, store);
        due.next_back();
        due.next()
    }

    /// It takes in all others on its way, so the history is read once for all of them.
    fn oldest_scan(&mut self, store: &Store) -> Option<ChangeId> {
        self.behind(ChangeId::default(), store)
    }

    fn next_scan(&mut self, store: &Store) -> Option<ChangeId> {
        let next = self.behind(self.served.next(), store);
        self.served = next.or_else(|| self.oldest_scan(store))?;
        Some(self.served)
    }

    /// It has the watches that keep up.
    fn newest_scan(&mut self, store: &Store) -> Option<ChangeId> {
        self.due(ChangeId::default(), store).next_back()
    }

    fn run_scans(&mut self, feed: &mut Feed<'_>, pick: fn(&mut Self, &Store) -> Option<ChangeId>) {
        while feed.work > 0
            && let Some(at) = pick(self, feed.store)
        {
            self.run_scan(at, feed);
        }
    }

    /// Lets a scan go on, at most up to the next one.
    fn run_scan(&mut self, at: ChangeId, feed: &mut Feed<'_>) {
        let ahead = self.due(ChangeId::first_of(at.index + 1), feed.store).next();
        let stop = ahead.map_or(feed.store.revision() + 1, |ahead| ahead.index);
        let id = self.positions[&at];
        let scan = self.scans.get_mut(&id).expect("every position has its scan");
        let Ok(deliveries) = scan.advance(feed.store, stop, &mut feed.work) else {
            for place in scan.places().collect::<Vec<_>>() {
                self.enqueue(place, None, feed.store);
            }
            return;
        };
        let next = scan.at;
        self.positions.remove(&at);
        self.place_scan(id, next);
        // The last revision may exceed the scan's share. A little of that is cheaper than to queue it.
        feed.work += OVERDRAFT_WORK;
        for delivery in deliveries {
            delivery
                .places
                .iter()
                .for_each(|place| self.deliver(*place, &delivery, next.index, feed));
        }
        feed.work = feed.work.saturating_sub(OVERDRAFT_WORK);
    }

    /// A scan has reached `at`. If another one is there, the larger takes in the smaller.
    fn place_scan(&mut self, id: ScanId, at: ChangeId) {
        let Some(other) = self.positions.insert(at, id) else { return };
        let is_larger = self.scans[&id].watches() >= self.scans[&other].watches();
        let (larger, smaller) = if is_larger { (id, other) } else { (other, id) };
        self.positions.insert(at, larger);
        let smaller = self.scans.remove(&smaller).expect("every position has its scan");
        for place in smaller.places() {
            self.all.get_mut(&place).expect("it is in a scan").1 = WatchState::Scanning(larger);
        }
        self.scans.get_mut(&larger).expect("every position has its scan").absorb(smaller);
    }

    /// Sends a response, or lets the watch wait with it and go on at `next` afterwards.
    fn deliver(
        &mut self,
        place: WatchPlace,
        delivery: &Delivery,
        next: Index,
        feed: &mut Feed<'_>,
    ) {
        let (conn, call, watch_id) = place;
        let (watch, _) = self.all.get_mut(&place).expect("it is in a scan");
        if watch.is_waking {
            feed.outlet.wake((conn, call), delivery.span.first.index);
            self.remove(place);
            return;
        }
        match &delivery.events {
            Some(events)
                if !self.queues.contains_key(&(conn, call))
                    && feed.has_room((conn, call), events.len()) =>
            {
                watch.told_at = feed.now;
                let answer = WatchAnswer { watch_id, ..Default::default() };
                feed.send((conn, call), delivery.span.last.index, answer, events);
            }
            _ => {
                watch.next = next;
                self.enqueue(place, Some(delivery.span), feed.store);
            }
        }
    }

    /// The watch goes on at its next revision.
    pub(super) fn join_scan(&mut self, place: WatchPlace) {
        let (watch, state) = self.all.get_mut(&place).expect("the watch exists");
        let at = ChangeId::first_of(watch.next);
        let id = *self.positions.entry(at).or_insert_with(|| {
            self.last_scan += 1;
            self.last_scan
        });
        self.scans.entry(id).or_insert_with(|| Scan::new(at)).add(&watch.wanted, place);
        *state = WatchState::Scanning(id);
    }

    pub(super) fn leave_scan(&mut self, place: WatchPlace) {
        let Some((watch, WatchState::Scanning(id))) = self.all.get(&place) else { return };
        let scan = self.scans.get_mut(id).expect("a scan lasts as long as its watches");
        scan.remove(&watch.wanted, place);
        if scan.watches() == 0 {
            self.positions.remove(&scan.at);
            self.scans.remove(id);
        }
        if self.scans.is_empty() {
            self.hold = None;
        }
    }

    /// Protects what the scans need until the next turn, whatever is applied before it.
    fn renew_hold(&mut self, store: &Store) {
        let oldest = self.positions.first_key_value().map(|(at, _)| at.index);
        if oldest != self.hold.as_ref().map(|(from, _)| *from) {
            self.hold = oldest.map(|from| (from, store.hold(from.saturating_sub(1))));
        }
    }
}

// Progress.

impl Watches {
    /// Whether the watch has had every event up to `revision`, and wants those right after it. Its
    /// client would resume there.
    fn is_at(&self, state: WatchState, revision: Index) -> bool {
        let next = ChangeId::first_of(revision + 1);
        matches!(state, WatchState::Scanning(id) if self.positions.get(&next) == Some(&id))
    }

    /// A watch of the call that is not at `revision`. `suspect` is checked first.
    fn not_at(&self, call: CallPlace, suspect: i64, feed: &mut Feed<'_>) -> Option<i64> {
        let revision = feed.store.revision();
        if self.positions.keys().all(|at| *at == ChangeId::first_of(revision + 1)) {
            return None;
        }
        let suspect = self.all.get_key_value(&(call.0, call.1, suspect));
        let mut watches = suspect.into_iter().chain(self.all.range(watches_of(call)));
        let found = watches.find(|(_, (_, state))| {
            feed.work = feed.work.saturating_sub(LOOK_WORK / 4);
            !self.is_at(*state, revision)
        });
        found.map(|(place, _)| place.2)
    }

    fn send_progress(&mut self, feed: &mut Feed<'_>) {
        let revision = feed.store.revision();
        let mut progress = std::mem::take(&mut self.progress);
        progress.retain(|call, suspect| {
            if revision < feed.told_revision || self.queues.contains_key(call) {
                return true;
            }
            let late = self.not_at(*call, *suspect, feed);
            *suspect = late.unwrap_or(NO_WATCH);
            let is_due = late.is_none() && feed.has_room(*call, 0);
            if is_due {
                feed.send(
                    *call,
                    revision,
                    WatchAnswer { watch_id: NO_WATCH, ..Default::default() },
                    &[],
                );
            }
            !is_due
        });
        self.progress = progress;
        if self.checked_at.is_some_and(|at| feed.now < at + MARK_PERIOD / 10) {
            return;
        }
        self.checked_at = Some(feed.now);
        self.release_stalled(feed.now);
        let is_due = |(place, (watch, state)): (&WatchPlace, &(Watch, WatchState))| {
            let is_due = watch.wants_progress && feed.now >= watch.told_at + MARK_PERIOD;
            (is_due && self.is_at(*state, revision)).then_some(*place)
        };
        for place in self.all.iter().filter_map(is_due).collect::<Vec<_>>() {
            let (call, watch_id) = ((place.0, place.1), place.2);
            if !self.queues.contains_key(&call) && feed.has_room(call, 0) {
                self.all.entry(place).and_modify(|(watch, _)| watch.told_at = feed.now);
                feed.send(call, revision, WatchAnswer { watch_id, ..Default::default() }, &[]);
            }
        }
        if feed.work == 0 {
            // The others follow in the next turn.
            self.checked_at = None;
        }
    }
}
