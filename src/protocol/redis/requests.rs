//! What a connection asks of its node, for the simulator and the fuzzers, which have no connections.

use super::{Action, Call, Scope};
use raftkv_kv::redis::{RedisOp, Writing};
use raftkv_kv::{Limits, Request, TransactionStep};
use raftkv_raft::Index;

/// The request of a command in RESP2, in a database below 16. `None`: the command is refused, or is
/// not a single request to the store.
pub fn store_request(db: u8, words: &[&[u8]]) -> Option<Request> {
    let scope = Scope { db: db.into(), ..Scope::default() };
    match Call::new(words).ok()?.action_in(scope, &Limits::default()) {
        Action::Store { request, .. } => Some(request),
        _ => None,
    }
}

/// The step that ends its transaction unless the entry `version` was the last to change the key.
pub fn watch_step(db: u8, key: &[u8], version: Index) -> TransactionStep<'_> {
    let db = db.into();
    RedisOp::to_write(db, Writing::Watch { key, version }).into()
}
