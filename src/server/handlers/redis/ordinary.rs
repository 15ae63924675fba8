//! Whether a connection may take the short ways of `get_runs.rs`, `write_runs.rs` and `scripts/runs.rs`,
//! which leave out every step that only some connections need.
//!
//! The patterns here name every field. So new state of a connection does not compile until somebody has
//! decided whether a run may ignore it. A flag that features clear could be forgotten.

use super::RedisHandler;
use super::clients::ClientInfo;
use raftkv_protocol::redis::Replies;

/// What a run consists of.
#[derive(Debug, Clone, Copy)]
pub(super) enum RunOf {
    Reads,
    Writes,
    /// The replies to writes, which the connection may have sent in another state.
    Replies,
}

impl RedisHandler {
    /// Whether nothing in the state of this connection concerns such a run. The caller checks the node,
    /// and the rights of the user.
    #[inline(always)]
    pub(super) fn is_ordinary(&self, run: RunOf) -> bool {
        let RedisHandler {
            info,
            collected,
            unbundled,
            held_since,
            consumer,
            subscriptions,
            slots: _,
            sequence: _,
            is_blocked: _,
            has_stalled: _,
            has_popped: _,
            written: _,
            written_earlier: _,
            caught_up: _,
            may_lack_users: _,
            message_barrier: _,
            shared_wait: _,
            scripts: _,
            surveys: _,
            awaited_bytes: _,
            kept: _,
            skip: _,
            arrived: _,
            is_leaving: _,
            conclusion: _,
            aside: _,
            stream: _,
            is_monitor: _,
            rdb_options: _,
            import: _,
            unanswered: _,
            command: _,
        } = self;
        info.is_ordinary(run)
            && !collected.is_queueing()
            && unbundled.is_none()
            && self.context().is_none()
            && match run {
                RunOf::Reads => true,
                RunOf::Writes => held_since.is_none(),
                RunOf::Replies => subscriptions.is_empty() && !consumer.is_cut_off,
            }
    }
}

impl ClientInfo {
    #[inline(always)]
    fn is_ordinary(&self, run: RunOf) -> bool {
        let ClientInfo {
            replies,
            read_only,
            db,
            caching,
            skips_own_writes,
            id: _,
            remote: _,
            local: _,
            port: _,
            since: _,
            last_command_at: _,
            command: _,
            commands: _,
            version: _,
            name: _,
            library_name: _,
            library_version: _,
            sends_lines: _,
            no_evict: _,
            no_touch: _,
            login: _,
            asks_sentinel: _,
            is_broadcast: _,
            caching_differs: _,
        } = self;
        *replies == Replies::On
            && !read_only
            && match run {
                RunOf::Reads => *db == 0 && caching.is_none(),
                RunOf::Writes => true,
                RunOf::Replies => !skips_own_writes,
            }
    }
}
