//! `HashKV`: a hash of all keys as they were at one revision, equal on all members.
//!
//! It reads the whole store, so it goes on over many turns while writes continue. One call is served at
//! a time, for a bounded amount of work per turn.

use super::{CallId, DispatchResult, Dispatched, responder};
use crate::handlers::table::EtcdClients;
use raftkv_kv::{EtcdError, Hold, Store};
use raftkv_net::{ConnId, Net};
use raftkv_node::Node;
use raftkv_protocol::etcd::{RpcStatus, answers, put_header, status_of};
use raftkv_raft::Index;
use std::collections::VecDeque;
use std::ops::Bound;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Calls of `HashKV` that have no answer yet.
const HASH_CALLS_MAX: usize = 64;
/// Bytes that are hashed in one turn.
const HASH_TURN_BYTES: usize = 4 * 1024 * 1024;
/// What it costs to find a key, expressed in hashed bytes.
const KEY_COST_BYTES: usize = 1024;

/// The 32 bits that etcd's answers have room for.
pub(super) fn folded(hash: u64) -> u32 {
    hash as u32 ^ (hash >> 32) as u32
}

/// The hash of the keys up to a cursor.
#[derive(Default)]
struct PartialHash {
    hash: u64,
    /// The last key that it includes.
    cursor: Option<Vec<u8>>,
    /// Keeps the history from forgetting the revision.
    hold: Option<Hold>,
}

impl PartialHash {
    /// Includes the next keys. Returns whether that was all of them.
    fn advance(&mut self, store: &Store, revision: Index) -> Result<bool, EtcdError> {
        if self.hold.is_none() {
            store.check_revision(revision)?;
            self.hold = Some(store.hold(revision));
        }
        if store.search_work(revision).is_none() {
            return Ok(false);
        }
        let cursor = self.cursor.take();
        let bounds =
            (cursor.as_deref().map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let mut work = 0;
        for (key, pair) in
            store.keys_at(revision, bounds, false).map_err(|_| EtcdError::Compacted)?
        {
            work += KEY_COST_BYTES + key.len();
            if let Some(pair) = pair {
                let numbers = [pair.create_revision, pair.mod_revision, pair.version, pair.lease];
                for part in [key, pair.value, numbers.map(u64::to_be_bytes).as_flattened()] {
                    self.hash = xxh3_64_with_seed(part, self.hash);
                }
                work += pair.value.len();
            }
            if work >= HASH_TURN_BYTES {
                self.cursor = Some(key.to_vec());
                return Ok(false);
            }
        }
        Ok(true)
    }
}

struct HashCall {
    conn: ConnId,
    id: CallId,
    revision: Index,
    partial: PartialHash,
}

impl HashCall {
    /// Whether the revision is in the log and not applied yet. A client may know it from the leader.
    fn is_early(&self, node: &Node) -> bool {
        let (raft, machine) = (node.raft(), node.machine());
        let newest = machine.revision_of(raft.log().last().index);
        let is_coming = raft.leader().is_some() && self.revision <= newest;
        is_coming && self.revision > machine.applied_revision()
    }

    fn advance(&mut self, node: &Node) -> DispatchResult {
        let store = node.machine().store();
        if !self.partial.advance(store, self.revision).map_err(status_of)? {
            return Ok(Dispatched::Waits);
        }
        let mut answer = Vec::new();
        put_header(&mut answer, &responder(node), store.revision());
        let oldest = store.compact_revision().min(self.revision);
        answers::put_hash(&mut answer, folded(self.partial.hash), oldest, self.revision);
        Ok(Dispatched::Answered(answer))
    }
}

/// The calls, in the order of their arrival.
#[derive(Default)]
pub struct Hashes(VecDeque<HashCall>);

impl Hashes {
    pub(super) fn begin(&mut self, conn: ConnId, id: CallId, revision: Index) -> DispatchResult {
        if self.0.len() >= HASH_CALLS_MAX {
            return Err(RpcStatus::TOO_MANY_REQUESTS);
        }
        self.0.push_back(HashCall { conn, id, revision, partial: PartialHash::default() });
        Ok(Dispatched::Waits)
    }

    pub fn has_work(&self, node: &Node) -> bool {
        self.0.iter().any(|call| !call.is_early(node))
    }
}

impl Hashes {
    /// Once a turn. Returns the connection that has got an answer.
    pub fn advance(
        &mut self,
        clients: &mut EtcdClients<'_>,
        node: &Node,
        net: &mut Net,
        outbox_max: usize,
    ) -> Option<ConnId> {
        let at = self.0.iter().position(|call| !call.is_early(node))?;
        let mut call = self.0.remove(at)?;
        let client = clients.get_mut(call.conn).filter(|it| it.calls.contains_key(&call.id))?;
        let heard = call.advance(node);
        if matches!(heard, Ok(Dispatched::Waits)) {
            self.0.push_front(call);
            return None;
        }
        client.heard(call.id, heard, net.outbox(call.conn)?);
        client.push(call.conn, net, outbox_max);
        Some(call.conn)
    }
}
