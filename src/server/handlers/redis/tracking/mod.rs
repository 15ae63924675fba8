//! `CLIENT TRACKING`, for clients that cache what they read. Each is told once when such a key
//! changes, and reads it again when it needs it.
//!
//! The node notes a key when a client asks for it. News of a change waits behind the answers to
//! everything that the client has asked before. So a client never caches a value after it was told
//! that the value is old. That holds with `REDIRECT` too, although the news takes another connection.

mod commands;
mod listeners;
mod prefixes;

pub(crate) use listeners::OutboundEvent;

use super::blocking::Blocking;
use super::slots::SlotId;
use crate::admission::memory::{Charge, Total};
use crate::handlers::table::RedisClients;
use prefixes::{Prefix, Prefixes};
use raftkv_kv::{ChangeRef, EventClass, KeyEvent, Machine};
use raftkv_net::{ConnId, Net};
use raftkv_node::Node;
use raftkv_protocol::binary::message::ListenerEvent;
use raftkv_protocol::binary::scripts::KeyRead;
use raftkv_protocol::redis::resp::{self, Version};
use raftkv_raft::{Index, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::rc::Rc;

/// The tracked keys of all clients may have a quarter of the spare memory, and always so many bytes.
/// Beyond that, a new key evicts others, whose readers are told as if those had changed.
const TRACKED_BYTES_MIN: usize = 8 * 1024 * 1024;
/// After more changes in one turn, all clients are told that everything is old.
const TRACKED_CHANGES_PER_TURN: usize = 64 * 1024;
/// Like `TRACKED_CHANGES_PER_TURN`, but after so many bytes of keys for `BCAST` in one turn. Each
/// look-up counts as a reader.
const BROADCAST_BYTES_PER_TURN: usize = 8 * 1024 * 1024;
/// What a key takes besides its bytes, and for each client.
const KEY_BYTES: usize = 96;
const READER_BYTES: usize = 32;

/// The channel on which a client gets the news in RESP2.
pub(super) const INVALIDATION_CHANNEL: &[u8] = b"__redis__:invalidate";

/// The client that is told in place of another one.
#[derive(Debug, Clone, Copy)]
struct Redirect {
    id: u64,
    target: Target,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Target {
    Here(ConnId),
    /// The client is at this other member.
    At(NodeId),
    /// The client was at another member.
    Gone,
}

#[derive(Debug, Default)]
pub struct Tracking {
    /// The clients that want to be told.
    clients: BTreeMap<ConnId, Option<Redirect>>,
    pub prefixes: Prefixes,
    /// News for clients with `REDIRECT`. Each waits for its client's replies before a slot.
    delayed: Vec<(ConnId, SlotId, Old)>,
    /// The clients that have read each key since it changed.
    readers: BTreeMap<Rc<[u8]>, BTreeSet<ConnId>>,
    kept: Charge,
    /// Changes up to this index are told.
    told: Index,
    /// The clients with `NOLOOP`, by their ids.
    skipping_own: BTreeMap<u64, ConnId>,
    /// The entries of those clients, until their events are known.
    own_writes: BTreeMap<Index, ConnId>,
    /// The ids of the clients whose entries this turn has applied before their answers.
    unanswered: Vec<u64>,
    /// As in Redis, the reply to a waiting pop comes before the news of what that pop has changed.
    after_pop: Vec<(ConnId, Old)>,
    /// What connections may still take, as of the last turn.
    pub spare_bytes: usize,
    /// Any key may have changed.
    is_overflown: bool,
    /// This node has given up waiting for a leader, so keys may change without its knowledge.
    is_cut_off: bool,
    /// Keys that events have made old, for each client. The history has only the strings of database 0.
    /// As in Redis, each prefix of `BCAST` has a message of its own.
    old: BTreeMap<(ConnId, Option<Prefix>), Vec<Vec<u8>>>,
    /// How many readers all keys have together.
    items: usize,
    listeners: Vec<listeners::Listeners>,
    /// The server sends these to other members at the end of the turn.
    pub(crate) outbound: Vec<OutboundEvent>,
}

impl Tracking {
    pub fn new(all_kept: &Total) -> Self {
        Tracking { kept: Charge::new(all_kept), ..Tracking::default() }
    }

    pub fn clients(&self) -> usize {
        self.clients.len()
    }

    pub fn keys(&self) -> usize {
        self.readers.len()
    }

    pub fn items(&self) -> usize {
        self.items
    }

    fn redirect(&self, conn: ConnId) -> Option<Redirect> {
        *self.clients.get(&conn)?
    }

    /// The id of the client that is told in its place. 0: it is told itself; -1: it tracks nothing.
    pub fn redirect_id(&self, conn: ConnId) -> i64 {
        self.clients.get(&conn).map_or(-1, |redirect| redirect.map_or(0, |it| it.id as i64))
    }

    /// `applied`: the newest change, of which nobody is told.
    fn insert(&mut self, conn: ConnId, redirect: Option<Redirect>, applied: Index) {
        if self.clients.is_empty() {
            self.told = applied;
        }
        self.clients.insert(conn, redirect);
    }

    /// Its keys stay until they change.
    pub fn forget(&mut self, conn: ConnId) {
        if self.clients.remove(&conn).is_some() {
            self.prefixes.forget(conn);
            self.skipping_own.retain(|_, client| *client != conn);
            self.delayed.retain(|(client, ..)| *client != conn);
            self.after_pop.retain(|(client, _)| *client != conn);
        }
        if self.clients.is_empty() {
            self.forget_keys();
            (self.old, self.own_writes) = Default::default();
        }
    }

    fn forget_keys(&mut self) {
        self.readers = BTreeMap::new();
        self.items = 0;
        self.kept.set(0);
    }

    /// Whether clients have to be told something.
    pub fn has_work(&self) -> bool {
        !self.old.is_empty() && !self.clients.is_empty()
    }

    /// A client with `NOLOOP` has written this entry.
    pub fn note_own_write(&mut self, conn: ConnId, index: Index) {
        self.own_writes.insert(index, conn);
    }

    /// The client with this id has written this entry, and has no answer yet.
    pub fn note_write_of(&mut self, id: u64, index: Index) {
        self.unanswered.push(id);
        if let Some(&conn) = self.skipping_own.get(&id) {
            self.note_own_write(conn, index);
        }
    }

    /// Has the readers of a key told, and forgets them. Its writer goes on tracking it, because a
    /// pipelined read may have come after the write.
    fn expire(&mut self, key: &[u8], writer: Option<ConnId>) {
        let Some(readers) = self.readers.remove(key) else { return };
        self.kept.take(KEY_BYTES + key.len() + READER_BYTES * readers.len());
        self.items -= readers.len();
        for conn in readers {
            if Some(conn) == writer {
                self.note(conn, key);
            // A client that has gone over to `BCAST` has forgotten what it had read.
            } else if self.prefixes.of(conn).next().is_none() {
                self.old.entry((conn, None)).or_default().push(key.to_vec());
            }
        }
    }

    fn note(&mut self, conn: ConnId, key: &[u8]) {
        let key_bytes = if self.readers.contains_key(key) { 0 } else { KEY_BYTES + key.len() };
        if self.readers.entry(key.into()).or_default().insert(conn) {
            self.kept.add(key_bytes + READER_BYTES);
            self.items += 1;
        }
    }

    /// A client that caches values has read these keys.
    pub fn track_read<'a>(&mut self, conn: ConnId, keys: impl Iterator<Item = &'a [u8]>) {
        let bytes_max = TRACKED_BYTES_MIN.max(self.spare_bytes / 4);
        for key in keys {
            // Two for one, so that a lowered limit is reached without one long turn.
            for _ in 0..2 {
                if self.kept.bytes() > bytes_max
                    && let Some(evicted) = self.next_after(key)
                {
                    self.expire(&evicted, None);
                }
            }
            self.note(conn, key);
        }
    }

    /// A script of this client has read a key, which had this version then. It may have changed since.
    /// The client wants no news of the entry `own_write`.
    pub fn track_earlier_read(
        &mut self,
        conn: ConnId,
        read: &KeyRead,
        own_write: Option<Index>,
        machine: &Machine,
    ) {
        let now = machine.store().database(read.db).map_or(0, |store| store.modified(&read.key));
        let is_deleted = now == 0 && (1..=machine.applied_revision()).contains(&read.version);
        let is_changed =
            now > read.version && own_write.map(|it| machine.revision_of(it)) != Some(now);
        if machine.is_applying() || is_changed || is_deleted {
            self.old.entry((conn, None)).or_default().push(read.key.clone());
        } else if self.clients.contains_key(&conn) {
            self.track_read(conn, std::iter::once(&*read.key));
        }
    }

    /// The neighbour of a new key, so that evictions spread as the reads do.
    fn next_after(&self, key: &[u8]) -> Option<Rc<[u8]>> {
        let later = self.readers.range::<[u8], _>((Bound::Excluded(key), Bound::Unbounded));
        later.chain(&self.readers).next().map(|(key, _)| Rc::clone(key))
    }

    /// The client with `NOLOOP` that has caused the event. As in Redis, nobody causes an expiry.
    fn writer_of(&self, event: &KeyEvent) -> Option<ConnId> {
        let is_written = !matches!(event.class, EventClass::Expired | EventClass::Evicted);
        self.own_writes.get(&event.index).copied().filter(|_| is_written)
    }

    /// As in Redis, a change in any database makes the key old in all.
    /// `None`: nobody knows what the entries up to `applied` have done.
    pub fn note_events(&mut self, events: Option<&[KeyEvent]>, applied: Index) {
        if self.readers.is_empty() && self.prefixes.count() == 0 {
            // As in Redis, a flush is also news to clients that have read nothing.
            self.is_overflown |= events.into_iter().flatten().any(|it| it.name == "flushdb");
            return;
        }
        let Some(events) = events.filter(|events| events.len() <= TRACKED_CHANGES_PER_TURN) else {
            self.is_overflown |= events.is_some() || applied != self.told;
            return;
        };
        for event in events {
            self.is_overflown |= event.class == EventClass::Flushed;
            self.expire(&event.key, self.writer_of(event));
        }
        if self.prefixes.count() > 0 {
            self.broadcast(events);
        }
    }

    fn broadcast(&mut self, events: &[KeyEvent]) {
        let mut bytes = 0;
        // Each key with its writer, if it has only one.
        let mut changed: BTreeMap<&[u8], Option<ConnId>> = BTreeMap::new();
        for (event, writer) in events.iter().map(|event| (event, self.writer_of(event))) {
            changed.entry(&event.key).or_insert(writer).take_if(|only| Some(*only) != writer);
        }
        for (key, writer) in changed {
            bytes += self.prefixes.lookups() * READER_BYTES;
            let mut clients =
                self.prefixes.clients_for(key).filter(|(conn, _)| Some(*conn) != writer);
            while bytes <= BROADCAST_BYTES_PER_TURN
                && let Some((conn, prefix)) = clients.next()
            {
                bytes += KEY_BYTES + key.len();
                self.old.entry((conn, Some(prefix))).or_default().push(key.to_vec());
            }
        }
        self.is_overflown |= bytes > BROADCAST_BYTES_PER_TURN;
    }

    /// What has become old since the last call, for each client.
    fn take_old(&mut self, machine: &Machine) -> Vec<(ConnId, Old)> {
        let applied = machine.applied_revision();
        let from = std::mem::replace(&mut self.told, applied) + 1;
        let is_known = !std::mem::take(&mut self.is_overflown)
            && (self.readers.is_empty() || from > applied || self.expire_changed(machine, from));
        // The events of earlier entries wait for the end of one that is partly applied.
        if !machine.is_applying() {
            self.own_writes = self.own_writes.split_off(&(machine.applied() + 1));
        }
        let old = std::mem::take(&mut self.old).into_iter();
        if is_known {
            old.map(|((conn, _), keys)| (conn, Old::Keys(keys))).collect()
        } else {
            self.everything()
        }
    }

    /// Goes through the history from this revision on. Returns false if any key may have changed.
    fn expire_changed(&mut self, machine: &Machine, from: Index) -> bool {
        let Ok(batches) = machine.store().changes_since(from) else { return false };
        let mut passed = 0;
        for batch in batches {
            let index = batch.index.saturating_sub(machine.revision_of(0));
            let writer = self.own_writes.get(&index).copied();
            for (_, change) in batch.numbered_from(0, |_| false) {
                passed += 1;
                match change {
                    _ if passed > TRACKED_CHANGES_PER_TURN => return false,
                    ChangeRef::Set { key, .. } | ChangeRef::Deleted { key } => {
                        self.expire(key, writer)
                    }
                    ChangeRef::Flushed => return false,
                }
            }
        }
        true
    }

    fn everything(&mut self) -> Vec<(ConnId, Old)> {
        self.forget_keys();
        self.clients.keys().map(|conn| (*conn, Old::Everything)).collect()
    }
}

/// What a client has cached in vain.
#[derive(Debug, PartialEq, Eq)]
enum Old {
    Keys(Vec<Vec<u8>>),
    Everything,
}

impl Old {
    fn message(&self, version: Version) -> Vec<u8> {
        let mut message = Vec::new();
        let head: &[&[u8]] = if version == Version::Resp3 {
            &[b"invalidate"]
        } else {
            &[b"message", INVALIDATION_CHANNEL]
        };
        resp::put_push(&mut message, version, head.len() + 1);
        head.iter().for_each(|word| resp::put_bulk(&mut message, word));
        match self {
            Old::Everything => resp::put_null(&mut message, version),
            Old::Keys(keys) => {
                resp::put_array(&mut message, keys.len());
                keys.iter().for_each(|key| resp::put_bulk(&mut message, key));
            }
        }
        message
    }
}

impl Tracking {
    /// Once a turn: tells clients which of their cached keys have changed.
    pub fn invalidate(
        &mut self,
        clients: &mut RedisClients<'_>,
        blocking: &Blocking,
        node: &Node,
        net: &mut Net,
    ) {
        let unanswered = std::mem::take(&mut self.unanswered);
        if self.clients.is_empty() {
            return;
        }
        let is_cut_off = node.is_cut_off();
        let was_cut_off = std::mem::replace(&mut self.is_cut_off, is_cut_off);
        self.is_overflown |= is_cut_off && !was_cut_off;
        for (conn, old) in self.take_old(node.machine()) {
            let Some(&redirect) = self.clients.get(&conn) else { continue };
            let Some(client) = clients.get_mut(conn) else { continue };
            if redirect.is_some() {
                let slot = client.slots.next_id();
                self.delayed.push((conn, slot, old));
            } else if client.version() == Version::Resp3 {
                if unanswered.contains(&client.info.id) || blocking.is_claiming(client) {
                    self.after_pop.push((conn, old));
                } else {
                    clients.push(conn, old.message(Version::Resp3), net);
                }
            }
        }
        for (conn, old) in std::mem::take(&mut self.after_pop) {
            let awaits_reply = clients.get_mut(conn).is_some_and(|it| {
                blocking.is_claiming(it)
                    || (it.slots.waiter().is_some() && node.has_unanswered_pops())
            });
            if awaits_reply {
                self.after_pop.push((conn, old));
            } else {
                clients.push(conn, old.message(Version::Resp3), net);
            }
        }
        for (conn, slot, old) in std::mem::take(&mut self.delayed) {
            let Some(client) = clients.get_mut(conn) else { continue };
            // The reply to a blocking command may never come.
            match client.slots.first_id() >= slot || client.slots.waiter().is_some() {
                true => self.tell_redirected(clients, conn, old, net),
                false => self.delayed.push((conn, slot, old)),
            }
        }
    }

    fn tell_redirected(
        &mut self,
        clients: &mut RedisClients<'_>,
        conn: ConnId,
        old: Old,
        net: &mut Net,
    ) {
        let redirect = self.redirect(conn);
        // The client may have ended the redirection since.
        let Redirect { id, target } =
            redirect.unwrap_or(Redirect { id: 0, target: Target::Here(conn) });
        match target {
            Target::Here(listener) if clients.get_mut(listener).is_some() => {
                tell_listener(clients, listener, &old, net)
            }
            Target::Here(_) | Target::Gone => tell_broken(clients, conn, id, net),
            Target::At(to) => {
                let event = match old {
                    Old::Keys(keys) => ListenerEvent::Invalidate(keys),
                    Old::Everything => ListenerEvent::InvalidateAll,
                };
                self.outbound.push(OutboundEvent { to, listener: id, event });
            }
        }
    }
}

fn tell_listener(clients: &mut RedisClients<'_>, listener: ConnId, old: &Old, net: &mut Net) {
    let Some(client) = clients.get_mut(listener) else { return };
    let version = client.version();
    if version == Version::Resp3 || !client.subscriptions.is_empty() {
        clients.push(listener, old.message(version), net);
    }
}

fn tell_broken(clients: &mut RedisClients<'_>, reader: ConnId, listener: u64, net: &mut Net) {
    if clients.get_mut(reader).is_some_and(|it| it.version() == Version::Resp3) {
        let mut message = Vec::new();
        resp::put_push(&mut message, Version::Resp3, 2);
        resp::put_bulk(&mut message, b"tracking-redir-broken");
        resp::put_integer(&mut message, listener as i64);
        clients.push(reader, message, net);
    }
}
