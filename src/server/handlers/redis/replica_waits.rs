//! Clients that wait in `WAIT` for more followers than a majority has.
//!
//! Their node asks the other members directly (`server/peers/durability.rs`), so it need not lead.

use super::RedisHandler;
use super::commands::sure_replicas;
use super::pending::Pending;
use super::slots::SlotId;
use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::table::RedisClients;
use raftkv_kv::Request;
use raftkv_net::{ConnId, Net};
use raftkv_node::RequestKind;
use raftkv_protocol::redis::Format;
use raftkv_protocol::redis::resp::put_integer;
use raftkv_raft::Index;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

#[derive(Debug, Default)]
pub struct ReplicaWaits(BTreeMap<ConnId, Waiter>);

#[derive(Debug)]
struct Waiter {
    slot: SlotId,
    is_silent: bool,
    /// The connection's last write.
    index: Index,
    replicas: i64,
    /// So many have that write because it is committed.
    sure: i64,
    until: Option<Instant>,
}

impl RedisHandler {
    pub(super) fn wait_for_replicas(
        &mut self,
        context: &mut Context<'_>,
        replicas: i64,
        timeout: Option<Duration>,
    ) -> Step {
        let sure = i64::from(sure_replicas(context.node));
        if replicas <= sure {
            // The answer to a read proves that this connection's earlier writes are committed.
            let format = Format::with(move |_, _, out| put_integer(out, sure));
            return self.ask_store(context, Request::Digest, format);
        }
        let (slot, index) =
            (self.slots.push(Pending::Disk), self.written.max(self.written_earlier));
        self.sequence.asked(RequestKind::Alone, None, 0);
        context.node.spread_commit();
        let until = timeout.and_then(|timeout| context.now.checked_add(timeout));
        let sure = if index > 0 { sure } else { 0 };
        let waiter = Waiter { slot, is_silent: context.is_silent, index, replicas, sure, until };
        context.shared.redis.replica_waits.0.insert(context.conn, waiter);
        Ok(())
    }
}

impl ReplicaWaits {
    /// The newest entry that a client waits for.
    #[inline]
    pub fn awaited(&self) -> Option<Index> {
        self.0.values().map(|waiter| waiter.index).max()
    }

    pub fn forget(&mut self, conn: ConnId) {
        self.0.remove(&conn);
    }

    /// `holders`: how many members have an entry, with the leader. Returns the connections that have got
    /// their replies.
    pub fn answer(
        &mut self,
        clients: &mut RedisClients<'_>,
        holders: impl Fn(Index) -> usize,
        is_stopping: bool,
        net: &mut Net,
        now: Instant,
    ) -> Vec<ConnId> {
        let mut answered = Vec::new();
        self.0.retain(|conn, waiter| {
            let count = waiter.sure.max(holders(waiter.index) as i64 - 1);
            let is_over = is_stopping || waiter.until.is_some_and(|until| until <= now);
            if count < waiter.replicas && !is_over {
                return true;
            }
            if let Some((client, outbox)) = clients.get_mut(*conn).zip(net.outbox(*conn)) {
                client.slots.take(waiter.slot);
                client.complete(waiter.slot, outbox, |out| {
                    if !waiter.is_silent {
                        put_integer(out, count);
                    }
                });
                answered.push(*conn);
            }
            false
        });
        answered
    }
}
