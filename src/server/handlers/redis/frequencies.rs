//! `OBJECT FREQ`. The counters of the LFU policies are no part of the state, so the node answers itself.

use super::RedisHandler;
use crate::admission::Step;
use crate::handlers::context::Context;
use raftkv_kv::redis::Db;
use raftkv_node::Node;
use raftkv_protocol::redis::resp::{put_error, put_integer, put_null};

/// Redis's counter of a new key. Ours begins at 0, and then rises alike.
const NEW_KEY_FREQUENCY: u8 = 5;

/// The reply for a key that exists.
pub(crate) fn frequency_reply(node: &Node, db: Db, key: &[u8]) -> Vec<u8> {
    let mut reply = Vec::new();
    match node.frequency(db, key) {
        Some(counter) => put_integer(&mut reply, counter.saturating_add(NEW_KEY_FREQUENCY).into()),
        None => put_error(
            &mut reply,
            "ERR An LFU maxmemory policy is not selected, so frequencies are not counted: \
             set maxmemory-policy to allkeys-lfu or volatile-lfu",
        ),
    }
    reply
}

impl RedisHandler {
    #[cold]
    pub(super) fn tell_frequency(&mut self, context: &mut Context<'_>, db: Db, key: &[u8]) -> Step {
        if !context.node.has_key(db, key) {
            return context.say(self, put_null);
        }
        let reply = frequency_reply(context.node, db, key);
        context.said(self, reply)
    }
}
