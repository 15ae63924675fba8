//! A read after `READONLY` waits until this node has applied the entries that it has received.
//!
//! A follower has a write in its log about when the leader acknowledges it, but learns of the commit
//! only with the leader's next message. Without the wait, a client that writes at the master and then
//! reads at a replica would nearly always miss its own write. Nothing is asked of the leader, so the
//! read may still be stale. Without a leader it does not wait.

use super::RedisHandler;
use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::table::RedisClients;
use raftkv_net::ConnId;
use raftkv_node::{Node, Service};
use raftkv_raft::Index;

/// The connections that wait, each with the index that it waits for.
#[derive(Debug, Default)]
pub struct ReplicaReads(Vec<(ConnId, Index)>);

/// The commands that had arrived when a wait began share that wait. Otherwise each read of a pipeline
/// would wait for newer entries.
#[derive(Debug, Default)]
pub(super) struct SharedWait {
    index: Index,
    /// Bytes of those commands that are not executed yet.
    left_bytes: usize,
}

impl SharedWait {
    #[inline]
    pub fn note_command(&mut self, bytes: usize) {
        self.left_bytes = self.left_bytes.saturating_sub(bytes);
    }
}

/// Whether the node lacks this entry in its state, and can expect to apply it soon.
fn will_apply(node: &Node, index: Index) -> bool {
    let raft = node.raft();
    node.machine().applied() < index.min(raft.log().last().index)
        && !raft.is_leader()
        && node.reaches_leader()
        && node.service() == Service::Serving
        && !node.awaits_disk_space()
}

impl RedisHandler {
    pub(super) fn await_received_entries(&mut self, context: &mut Context<'_>) -> Step {
        if self.shared_wait.left_bytes == 0 {
            let index = context.node.raft().log().last().index;
            self.shared_wait = SharedWait { index, left_bytes: context.unread.len() };
        }
        if !will_apply(context.node, self.shared_wait.index) {
            return Ok(());
        }
        context.shared.redis.replica_reads.0.push((context.conn, self.shared_wait.index));
        Err(self.stall())
    }
}

impl ReplicaReads {
    /// Once a turn. Returns the connections that may go on.
    #[inline]
    pub fn release(&mut self, clients: &mut RedisClients<'_>, node: &Node) -> Vec<ConnId> {
        let ended = self.0.extract_if(.., |(_, index)| !will_apply(node, *index));
        let released = ended.filter_map(|(conn, _)| {
            clients.get_mut(conn)?.is_blocked = false;
            Some(conn)
        });
        released.collect()
    }
}
