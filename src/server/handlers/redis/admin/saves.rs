//! Snapshots on request, and the clients that wait for this node's disk in `SAVE` or `WAITAOF`.

use super::FileSaves;
use super::shared_saves::SharedSaves;
use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use crate::handlers::redis::commands::sure_replicas;
use crate::handlers::redis::pending::Pending;
use crate::handlers::redis::slots::SlotId;
use crate::handlers::table::RedisClients;
use raftkv_host::stamp::unix_time;
use raftkv_net::{ConnId, Net};
use raftkv_node::{Node, RequestKind};
use raftkv_protocol::redis::NeededDisks;
use raftkv_protocol::redis::resp::{put_array, put_error, put_integer, put_simple};
use raftkv_raft::Index;
use raftkv_takeover::FileKinds;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const NO_SPACE: &str =
    "ERR the disk has no space for a snapshot; it is not done yet, and follows when there is some";

/// The snapshots on this node's disk.
#[derive(Debug, Clone, Copy)]
pub struct Snapshots {
    /// The last entry of the newest one, or 0.
    pub newest: Index,
    /// The next one waits for disk space.
    pub lack_space: bool,
    /// The disk space that the next one and the log need.
    pub needed_bytes: u64,
}

/// How long saves take, for `INFO`.
#[derive(Debug, Default, Clone, Copy)]
pub struct SaveTimes {
    began: Option<Instant>,
    last: Option<Duration>,
}

impl SaveTimes {
    pub(super) fn begin(&mut self, now: Instant) {
        self.began = Some(now);
    }

    pub(super) fn end(&mut self, now: Instant) {
        self.last = self.began.take().map(|began| now - began);
    }

    /// -1: no save has ended.
    pub fn last_s(self) -> i64 {
        self.last.map_or(-1, |time| time.as_secs() as i64)
    }

    /// -1: no save runs.
    pub fn current_s(self, now: Instant) -> i64 {
        self.began.map_or(-1, |began| (now - began).as_secs() as i64)
    }
}

pub struct Saves {
    /// The entry that the next snapshot has to include.
    wanted: Option<Index>,
    /// The last entry of the newest snapshot. `None` before the first tick.
    newest: Option<Index>,
    last_at_s: u64,
    count: u64,
    /// Of the snapshots that clients have asked for.
    times: SaveTimes,
    waiters: BTreeMap<ConnId, Waiter>,
    /// `None`: the node has replaced no Redis, so a save is only a snapshot.
    pub files: Option<Box<FileSaves>>,
    pub shared: SharedSaves,
}

#[derive(Debug)]
struct Waiter {
    slot: SlotId,
    is_silent: bool,
    awaited: Awaited,
}

#[derive(Debug)]
enum Awaited {
    /// The entry that the snapshot includes, and the save of Redis's files.
    Snapshot(Index, AwaitedFiles),
    Log(AwaitedEntry),
    /// The last entry that this node had when it was told to sync every write.
    EarlierWrites(Index),
}

#[derive(Debug)]
enum AwaitedFiles {
    /// The number of this node's save.
    Own(u64),
    /// The number of an order to all members, and the reply if it has not reached some.
    All(u64, Option<String>),
}

#[derive(Debug, Clone, Copy)]
struct AwaitedEntry {
    index: Index,
    needed: NeededDisks,
    until: Option<Instant>,
}

impl Default for Saves {
    fn default() -> Self {
        let last_at_s = unix_time().as_secs();
        Saves {
            wanted: None,
            newest: None,
            last_at_s,
            count: 0,
            times: SaveTimes::default(),
            waiters: BTreeMap::new(),
            files: None,
            shared: SharedSaves::default(),
        }
    }
}

impl Saves {
    pub fn has_work(&self) -> bool {
        self.files.as_ref().is_some_and(|files| files.has_work())
    }

    /// In seconds of Unix time. A request counts even if the newest snapshot lacked nothing, because
    /// scripts wait for this time to change.
    pub fn last_at_s(&self, is_standalone: bool) -> u64 {
        let own = self.files.as_ref().map_or(self.last_at_s, |files| files.last_at_s);
        self.of_all(is_standalone).map_or(own, |all| all.ledger.last_at_s)
    }

    pub fn count(&self) -> u64 {
        self.files.as_ref().map_or(self.count, |files| files.count)
    }

    pub fn times(&self) -> SaveTimes {
        self.files.as_ref().map_or(self.times, |files| files.rdb.times)
    }

    pub fn is_wanted(&self) -> bool {
        self.wanted.is_some()
    }

    pub fn forget(&mut self, conn: ConnId) {
        self.waiters.remove(&conn);
    }

    /// Returns the number of the save. `None`: the node keeps no files of Redis.
    pub(super) fn want_files(
        &mut self,
        kinds: FileKinds,
        lifts_mark: bool,
        written: Index,
    ) -> Option<u64> {
        let files = self.files.as_mut()?;
        files.next_lifts_mark |= lifts_mark;
        files.barrier.is_needed = true;
        Some(files.want(kinds, written))
    }

    fn look(&mut self, newest: Index, now: Instant) {
        let is_new = self.newest.replace(newest).is_some_and(|before| before != newest);
        let is_done = self.wanted.take_if(|wanted| *wanted <= newest).is_some();
        if is_done {
            self.times.end(now);
        }
        if is_done || is_new {
            (self.last_at_s, self.count) = (unix_time().as_secs(), self.count + 1);
        }
    }
}

impl Awaited {
    /// `None`: the client goes on waiting.
    fn reply(
        &self,
        node: &Node,
        snapshots: Snapshots,
        saves: &Saves,
        now: Instant,
    ) -> Option<Vec<u8>> {
        let mut reply = Vec::new();
        match *self {
            Awaited::Snapshot(index, ref files) => match files.result(saves, node)? {
                Err(error) => put_error(&mut reply, &error),
                Ok(()) if index <= snapshots.newest => put_simple(&mut reply, "OK"),
                Ok(()) if snapshots.lack_space => put_error(&mut reply, NO_SPACE),
                Ok(()) => return None,
            },
            Awaited::EarlierWrites(index)
                if node.sync_rules().may_show_unsynced() && node.synced_index() < index =>
            {
                return None;
            }
            Awaited::EarlierWrites(_) => put_simple(&mut reply, "OK"),
            Awaited::Log(entry) => return entry.reply(node, now),
        }
        Some(reply)
    }
}

impl AwaitedFiles {
    /// `None`: the save has not ended.
    fn result(&self, saves: &Saves, node: &Node) -> Option<Result<(), String>> {
        let files = saves.files.as_deref();
        let elsewhere = match *self {
            AwaitedFiles::Own(save) if files.is_some_and(|it| !it.has_ended(save)) => return None,
            AwaitedFiles::Own(_) => None,
            AwaitedFiles::All(order, _) if saves.shared.awaits(order) => return None,
            AwaitedFiles::All(order, ref unreached) => {
                unreached.clone().or_else(|| saves.shared.error_of_save(node, order))
            }
        };
        let own = files.and_then(|it| it.rdb.error.as_ref()).map(|what| format!("ERR {what}"));
        Some(own.or(elsewhere).map_or(Ok(()), Err))
    }
}

impl AwaitedEntry {
    fn reply(self, node: &Node, now: Instant) -> Option<Vec<u8>> {
        let AwaitedEntry { index, needed, until } = self;
        // Until an entry is applied, the disk may have another one in its place.
        let is_synced = index <= node.synced_index().min(node.machine().applied());
        let is_replicated = !node.raft().awaits_barrier(index);
        let is_done = (is_synced || !needed.own) && (is_replicated || !needed.replicas);
        (is_done || until.is_some_and(|until| until <= now)).then(|| {
            let mut reply = Vec::new();
            put_array(&mut reply, 2);
            put_integer(&mut reply, (is_synced && !node.keeps_nothing()).into());
            put_integer(&mut reply, if is_replicated { sure_replicas(node).into() } else { 0 });
            reply
        })
    }
}

/// Returns the entry that the snapshot will include.
pub(super) fn begin_snapshot(context: &mut Context<'_>) -> Index {
    let saves = &mut context.shared.redis.saves;
    if saves.wanted.is_none() {
        saves.times.begin(context.now);
    }
    *saves.wanted.insert(context.node.want_snapshot())
}

impl RedisHandler {
    pub(super) fn save(&mut self, context: &mut Context<'_>) -> Step {
        let index = begin_snapshot(context);
        let save = self.begin_file_save(context, FileKinds { rdb: true, aof: false }, true);
        self.wait_for(context, Awaited::Snapshot(index, AwaitedFiles::Own(save)))
    }

    /// `SAVE`, after its survey. It waits for the members that save, even if others are `unreached`.
    pub(crate) fn save_at_all(
        &mut self,
        context: &mut Context<'_>,
        unreached: Option<String>,
    ) -> Step {
        let index = begin_snapshot(context);
        let order = context.shared.redis.saves.shared.ledger.order.number;
        self.wait_for(context, Awaited::Snapshot(index, AwaitedFiles::All(order, unreached)))
    }

    /// Returns the number of the save.
    pub(super) fn begin_file_save(
        &self,
        context: &mut Context<'_>,
        kinds: FileKinds,
        lifts_mark: bool,
    ) -> u64 {
        // A follower answers a write before it has applied it.
        let written =
            self.written.max(self.written_earlier).max(context.node.raft().known_commit());
        context.shared.redis.saves.want_files(kinds, lifts_mark, written).unwrap_or(0)
    }

    pub(super) fn wait_for_disk(
        &mut self,
        context: &mut Context<'_>,
        needed: NeededDisks,
        timeout: Option<Duration>,
    ) -> Step {
        // A sync takes all that is held, also the pops and scripts that others have run for this client.
        let (node, applied) = (&context.node, context.node.machine().applied());
        let is_held = node.syncing().has_unsynced() || node.raft().awaits_barrier(applied);
        let index = self.written.max(self.written_earlier).max(if is_held { applied } else { 0 });
        let until = timeout.and_then(|timeout| context.now.checked_add(timeout));
        let entry = AwaitedEntry { index, needed, until };
        match entry.reply(context.node, context.now) {
            Some(reply) => context.said(self, reply),
            None => {
                context.node.want_sync_of_all();
                self.wait_for(context, Awaited::Log(entry))
            }
        }
    }

    /// As in Redis, the reply to `CONFIG SET appendfsync always` follows the sync of earlier writes.
    pub(crate) fn say_ok_after_sync(&mut self, context: &mut Context<'_>) -> Step {
        context.node.syncing_mut().want_sync();
        let index = context.node.raft().log().durable_index();
        self.wait_for(context, Awaited::EarlierWrites(index))
    }

    fn wait_for(&mut self, context: &mut Context<'_>, awaited: Awaited) -> Step {
        let slot = self.slots.push(Pending::Disk);
        self.sequence.asked(RequestKind::Alone, None, 0);
        let waiter = Waiter { slot, is_silent: context.is_silent, awaited };
        context.shared.redis.saves.waiters.insert(context.conn, waiter);
        Ok(())
    }
}

impl Saves {
    /// Whether a client waits for the log, as in `WAITAOF`.
    #[inline]
    pub(crate) fn has_log_waiters(&self) -> bool {
        self.waiters.values().any(|waiter| !matches!(waiter.awaited, Awaited::Snapshot(..)))
    }

    /// Returns the connections that have got their replies.
    pub(super) fn answer_waiters(
        &mut self,
        clients: &mut RedisClients<'_>,
        node: &Node,
        snapshots: Snapshots,
        net: &mut Net,
        now: Instant,
    ) -> Vec<ConnId> {
        self.look(snapshots.newest, now);
        if let Some(files) = &mut self.files {
            files.tick(node, snapshots.needed_bytes, now);
        }
        let mut answered = Vec::new();
        for (conn, waiter) in std::mem::take(&mut self.waiters) {
            let Some(reply) = waiter.awaited.reply(node, snapshots, self, now) else {
                self.waiters.insert(conn, waiter);
                continue;
            };
            if let Some((client, outbox)) = clients.get_mut(conn).zip(net.outbox(conn)) {
                let reply = if waiter.is_silent { &[][..] } else { &reply };
                client.slots.take(waiter.slot);
                client.complete(waiter.slot, outbox, |out| out.extend_from_slice(reply));
                answered.push(conn);
            }
        }
        answered
    }
}
