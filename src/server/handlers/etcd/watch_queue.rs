//! The watches of a call that wait with a response.
//!
//! One response is sent at a time, and nothing comes between its fragments: etcd's Go client would lose
//! them. A waiting watch holds no events, so a client that does not read costs no memory for them.

use super::watch_response::{LongResponse, Step};
use super::watch_scan::Span;
use super::watches::{CallPlace, Feed, WatchPlace, WatchState, Watches, calls_of};
use raftkv_kv::{Hold, Store};
use raftkv_net::ConnId;
use raftkv_protocol::etcd::answers::WatchAnswer;
use raftkv_raft::Index;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// A client that reads nothing for so long no longer keeps compaction and age from freeing its events.
const STALLED_WATCH_TIME: Duration = Duration::from_secs(30);
/// The memory of a deferred answer besides its bytes.
pub(super) const DEFERRED_ANSWER_BYTES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct CallQueue {
    /// Watches by the revision of their first event; 0 for those whose events are gone.
    waiting: BTreeSet<(Index, i64)>,
    response: Option<LongResponse>,
    /// The watch of that response was cancelled. Only the message that has begun is completed.
    is_cancelled: bool,
    /// Answers to the client's requests that follow that response.
    deferred: Vec<Vec<u8>>,
    /// It is in [`Watches::ready`].
    is_ready: bool,
    /// What the watches need, and from which revision on.
    hold: Option<(Index, Hold)>,
    /// Since when the client has had no room.
    full_since: Option<Instant>,
}

fn order(span: Option<Span>) -> Index {
    span.map_or(0, |span| span.first.index)
}

impl CallQueue {
    pub fn remove(&mut self, watch_id: i64, state: WatchState) {
        match state {
            WatchState::Waiting(span) => drop(self.waiting.remove(&(order(span), watch_id))),
            WatchState::Sending => self.is_cancelled = true,
            WatchState::Scanning(_) => {}
        }
    }

    fn renew_hold(&mut self, store: &Store) {
        let waiting = self.waiting.range((1, i64::MIN)..).next().map(|(first, _)| *first);
        let oldest =
            waiting.into_iter().chain(self.response.as_ref().map(|it| it.first().index)).min();
        if oldest != self.hold.as_ref().map(|(from, _)| *from) {
            self.hold = oldest.map(|from| (from, store.hold(from - 1)));
        }
    }

    fn deferred_bytes(&self) -> usize {
        self.deferred.iter().map(|message| DEFERRED_ANSWER_BYTES + message.len()).sum()
    }
}

impl Watches {
    /// The client of this connection has read something.
    pub fn has_room(&mut self, conn: ConnId) {
        if self.queues.range(calls_of(conn)).next().is_some() {
            self.drained.insert(conn);
        }
    }

    /// Whether the call is in the middle of a response, so that no other message can be sent on it.
    pub(super) fn is_responding(&self, call: CallPlace) -> bool {
        self.queues.get(&call).is_some_and(|queue| queue.response.is_some())
    }

    /// Sends a message after that response.
    pub(super) fn defer(&mut self, call: CallPlace, message: Vec<u8>) {
        self.kept.add(DEFERRED_ANSWER_BYTES + message.len());
        self.queues.get_mut(&call).expect("the call is responding").deferred.push(message);
    }

    /// The watch waits with these events. `None`: they are gone.
    pub(super) fn enqueue(&mut self, place: WatchPlace, span: Option<Span>, store: &Store) {
        self.leave_scan(place);
        self.all.get_mut(&place).expect("the watch exists").1 = WatchState::Waiting(span);
        let call = (place.0, place.1);
        let queue = self.queues.entry(call).or_default();
        queue.waiting.insert((order(span), place.2));
        if queue.full_since.is_none() {
            queue.renew_hold(store);
        }
        self.make_ready(call);
    }

    fn make_ready(&mut self, call: CallPlace) {
        if self
            .queues
            .get_mut(&call)
            .is_some_and(|queue| !std::mem::replace(&mut queue.is_ready, true))
        {
            self.ready.push_back(call);
        }
    }

    pub(super) fn drop_queue(&mut self, call: CallPlace) {
        self.kept.take(self.queues.remove(&call).map_or(0, |queue| queue.deferred_bytes()));
    }

    pub(super) fn release_stalled(&mut self, now: Instant) {
        for queue in self.queues.values_mut() {
            if queue.full_since.is_some_and(|since| now >= since + STALLED_WATCH_TIME) {
                queue.hold = None;
            }
        }
    }

    /// The calls take turns, a step each, while their clients have room.
    pub(super) fn serve_queues(&mut self, feed: &mut Feed<'_>) {
        for conn in std::mem::take(&mut self.drained) {
            let calls: Vec<_> = self.queues.range(calls_of(conn)).map(|(call, _)| *call).collect();
            calls.into_iter().for_each(|call| self.make_ready(call));
        }
        while feed.work > 0
            && let Some(call) = self.ready.pop_front()
        {
            let Some(queue) = self.queues.get_mut(&call) else { continue };
            queue.is_ready = false;
            match feed.outlet.room(call) {
                None => self.end_call(call),
                Some(0) => drop(queue.full_since.get_or_insert(feed.now)),
                Some(room) => {
                    queue.full_since = None;
                    self.begin_response(call, feed);
                    self.continue_response(call, room, feed);
                    self.after_step(call, feed.store);
                }
            }
        }
    }

    fn after_step(&mut self, call: CallPlace, store: &Store) {
        let Some(queue) = self.queues.get_mut(&call) else { return };
        if queue.response.is_none() && queue.waiting.is_empty() {
            return self.drop_queue(call);
        }
        queue.renew_hold(store);
        self.make_ready(call);
    }

    /// If the call is free, the watch that is furthest behind has it next.
    fn begin_response(&mut self, call: CallPlace, feed: &mut Feed<'_>) {
        let queue = self.queues.get_mut(&call).filter(|queue| queue.response.is_none());
        let Some(queue) = queue else { return };
        let Some((_, watch_id)) = queue.waiting.pop_first() else { return };
        let place = (call.0, call.1, watch_id);
        let (watch, state) = self.all.get_mut(&place).expect("a removed watch leaves its queue");
        let WatchState::Waiting(Some(span)) = std::mem::replace(state, WatchState::Sending) else {
            return self.end_compacted(place, feed);
        };
        let (wanted, fragments) = (watch.wanted.clone(), watch.takes_fragments);
        queue.response = Some(LongResponse::new(watch_id, wanted, span, fragments));
        queue.is_cancelled = false;
    }

    fn continue_response(&mut self, call: CallPlace, room: usize, feed: &mut Feed<'_>) {
        let Some(queue) = self.queues.get_mut(&call) else { return };
        let Some(response) = &mut queue.response else { return };
        let place = (call.0, call.1, response.watch_id);
        let mut is_lost = false;
        if response.is_within_message() || !queue.is_cancelled {
            let Feed { store, responder, work, .. } = feed;
            let step = &mut Step { store, responder, encoded: &mut self.encoded, work, room };
            match response.step(step) {
                Ok(piece) => {
                    feed.work = feed.work.saturating_sub(piece.bytes.len());
                    feed.outlet.send_piece(call, piece);
                    if !response.is_done() {
                        return;
                    }
                }
                Err(_) if response.is_within_message() => {
                    feed.outlet.abort(call);
                    return self.end_call(call);
                }
                Err(_) => is_lost = true,
            }
        }
        queue.response = None;
        self.kept.take(queue.deferred_bytes());
        std::mem::take(&mut queue.deferred).into_iter().for_each(|it| feed.outlet.send(call, it));
        match (queue.is_cancelled, is_lost) {
            (true, _) => {}
            (false, true) => self.end_compacted(place, feed),
            (false, false) => {
                self.all.entry(place).and_modify(|(watch, _)| watch.told_at = feed.now);
                self.join_scan(place);
            }
        }
    }

    /// The history does not have the events that the watch needs.
    fn end_compacted(&mut self, place: WatchPlace, feed: &mut Feed<'_>) {
        let (call, watch_id) = ((place.0, place.1), place.2);
        let is_waking = self.all.get(&place).is_some_and(|(watch, _)| watch.is_waking);
        self.remove(place);
        if is_waking {
            return feed.outlet.wake(call, 0);
        }
        let compact_revision = feed.store.compact_revision().max(self.compacted);
        let answer =
            WatchAnswer { watch_id, compact_revision, is_canceled: true, ..Default::default() };
        feed.send(call, feed.store.revision(), answer, &[]);
    }
}
