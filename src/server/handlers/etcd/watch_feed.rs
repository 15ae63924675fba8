//! Once a turn, watches get what is new.

use super::locks::WAKING_WATCHES;
use super::watches::{MARK_PERIOD, WORK_PER_TURN, Watch, WatchBatch, WatchPlace};
use super::{Handlers, UNREAD_ANSWERS_BYTES_MAX, responder};
use crate::kv::Store;
use crate::net::Net;
use crate::node::Node;
use crate::protocol::etcd::answers::{NO_WATCH, WatchAnswer, split_events};
use crate::protocol::etcd::{Responder, put_header};
use crate::raft::Index;
use std::time::Instant;

/// The most bytes of events in one part of a response, as in etcd. A longer event is a part by itself.
const PART_BYTES_MAX: usize = 2 * 1024 * 1024;

/// What a turn needs to send responses.
struct Sending<'a> {
    net: &'a mut Net,
    responder: Responder,
    outbox_max: usize,
    now: Instant,
}

impl Handlers {
    /// Once a turn: watches get what is new, as far as their clients read and the turn goes.
    pub fn feed_watches(&mut self, node: &Node, net: &mut Net, outbox_max: usize, now: Instant) {
        if self.watches.len() == 0 && self.watches.marks.is_empty() {
            return;
        }
        let store = node.machine().store();
        let sending = &mut Sending { net, responder: responder(node), outbox_max, now };
        let mut work = WORK_PER_TURN;
        for (places, batch) in self.watches.batches(store, &mut work) {
            places.into_iter().for_each(|place| self.tell_changes(place, &batch, sending));
        }
        for place in self.watches.in_turn() {
            if work == 0 {
                break;
            }
            self.watches.served_last = Some(place);
            if !self.has_room(place) {
                self.watches.behind.remove(&place);
                self.watches.full.insert(place);
                continue;
            }
            match self.watches.catch_up(place, store, &mut work) {
                Some(batch) if batch.events.is_empty() => {}
                Some(batch) => self.tell_changes(place, &batch, sending),
                None => self.end_watch(place, store, sending),
            }
        }
        self.send_marks(store, sending);
    }

    fn tell_changes(&mut self, place: WatchPlace, batch: &WatchBatch, sending: &mut Sending<'_>) {
        if self.wakes(place) {
            return;
        }
        let revision = batch.revision;
        let takes_parts = self.watches.all.get(&place).is_some_and(|watch| watch.takes_parts);
        let parts_max = if takes_parts { PART_BYTES_MAX } else { usize::MAX };
        let mut parts = split_events(&batch.events, parts_max).peekable();
        while let Some(events) = parts.next() {
            let answer = WatchAnswer { is_fragment: parts.peek().is_some(), ..Default::default() };
            self.tell(place, revision, answer, events, sending);
        }
        // It read nothing for so long that it has to catch up by itself.
        if !self.has_room(place) {
            self.watches.fall_behind(place, revision + 1);
        }
    }

    /// Whether the client of a watch reads what it is told.
    fn has_room(&mut self, (conn, call, _): WatchPlace) -> bool {
        let client = self.etcd_client(conn);
        client.is_some_and(|client| client.wire.unsent_of(call) <= UNREAD_ANSWERS_BYTES_MAX)
    }

    /// If the watch is there to wake its call: the call goes on, and the watch ends.
    fn wakes(&mut self, place: WatchPlace) -> bool {
        let (conn, call, watch_id) = place;
        let wakes = WAKING_WATCHES.contains(&watch_id);
        if wakes {
            self.watches.remove(place);
            self.woken.push((conn, call));
        }
        wakes
    }

    /// The history does not have the changes that it needs.
    fn end_watch(&mut self, place: WatchPlace, store: &Store, sending: &mut Sending<'_>) {
        if self.wakes(place) {
            return;
        }
        let compact_revision = store.compact_revision().max(self.watches.compacted);
        let answer = WatchAnswer { compact_revision, is_canceled: true, ..Default::default() };
        self.tell(place, store.revision(), answer, &[], sending);
        self.watches.remove(place);
    }

    fn send_marks(&mut self, store: &Store, sending: &mut Sending<'_>) {
        let revision = self.watches.told(store);
        let mark = WatchAnswer::default();
        let is_told = self.watches.seen >= store.revision().max(self.told_revision);
        for (conn, call) in self.watches.marks.clone() {
            if is_told && self.watches.is_level((conn, call)) {
                self.watches.marks.remove(&(conn, call));
                self.tell((conn, call, NO_WATCH), revision, mark, &[], sending);
            }
        }
        let now = sending.now;
        if self.watches.looked_at.is_some_and(|at| now < at + MARK_PERIOD / 10) {
            return;
        }
        self.watches.looked_at = Some(now);
        let is_due = |(place, watch): &(&WatchPlace, &Watch)| {
            watch.wants_marks
                && now >= watch.told_at + MARK_PERIOD
                && !self.watches.behind.contains(place)
                && !self.watches.full.contains(place)
        };
        let due: Vec<WatchPlace> =
            self.watches.all.iter().filter(is_due).map(|(place, _)| *place).collect();
        due.into_iter().for_each(|place| self.tell(place, revision, mark, &[], sending));
    }

    fn tell(
        &mut self,
        place: WatchPlace,
        revision: Index,
        answer: WatchAnswer<'_>,
        events: &[u8],
        to: &mut Sending<'_>,
    ) {
        let (conn, call, watch_id) = place;
        if let Some(watch) = self.watches.all.get_mut(&place) {
            watch.told_at = to.now;
        }
        let mut message = Vec::new();
        put_header(&mut message, &to.responder, revision);
        WatchAnswer { watch_id, ..answer }.put(&mut message);
        message.extend_from_slice(events);
        let Some(client) = self.etcd_client(conn) else { return };
        if let Some(outbox) = to.net.outbox(conn) {
            client.say(call, message, outbox);
        }
        client.push(conn, to.net, to.outbox_max);
    }
}
