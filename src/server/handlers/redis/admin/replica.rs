//! Refuses writes as early as a replica of Redis does, while the cluster follows an import
//! (`kv/bulk_load/following.rs`): before `MULTI` queues them, and before a pop blocks.
//!
//! Only apply protects the keys. So it does no harm if this node is behind, or if a client falsely
//! claims to be the import.

use crate::admission::Pause;
use crate::handlers::context::Context;
use crate::handlers::redis::RedisHandler;
use raftkv_node::RequestKind;
use raftkv_protocol::redis::{Call, Flag};

impl RedisHandler {
    /// Called while this node's state follows an import. A follower first catches up, because it must
    /// not refuse a write that comes just after the cut-over.
    #[cold]
    pub(in crate::handlers::redis) fn is_refused_by_replica(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
    ) -> Result<bool, Pause> {
        if self.import.is_some() || !call.row.has(Flag::Write) {
            return Ok(false);
        }
        // An earlier command of the pipeline may be `REPLICAOF NO ONE`.
        if self.sequence.must_wait(RequestKind::Alone, None) {
            return Err(self.stall());
        }
        if self.caught_up.take().is_none() && !context.node.has_applied_all_answered() {
            self.catch_up(context);
            return Err(self.stall());
        }
        Ok(true)
    }
}
