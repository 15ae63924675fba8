//! `Watch`: its client begins and cancels watches, and asks how far they are.

use super::watch_queue::DEFERRED_ANSWER_BYTES;
use super::watches::{Wanted, Watch, WatchedKeys};
use super::{CallId, EtcdClient, Heard, HeardResult};
use crate::kv::{EtcdError, USERS_LEVEL};
use crate::protocol::acl;
use crate::protocol::etcd::answers::{NO_WATCH, WatchAnswer};
use crate::protocol::etcd::requests::{WatchCreate, WatchRequest};
use crate::protocol::etcd::{RpcStatus, status_of, status_of_failure};
use crate::server::handlers::context::Context;

/// The memory of a watch besides its keys.
const WATCH_BYTES: usize = 512;

impl Context<'_> {
    pub(super) fn hear_watch(
        &mut self,
        client: &mut EtcdClient,
        id: CallId,
        message: &[u8],
    ) -> HeardResult {
        let call = (self.conn, id);
        match self.take_watch_request(client, id, message)? {
            Heard::Answered(answer) if self.shared.watches.is_responding(call) => {
                let kept = self.admission.may_keep(DEFERRED_ANSWER_BYTES + answer.len());
                kept.map_err(|failure| status_of_failure(&failure))?;
                self.shared.watches.defer(call, answer);
                Ok(Heard::Waits)
            }
            heard => Ok(heard),
        }
    }

    fn take_watch_request(
        &mut self,
        client: &mut EtcdClient,
        id: CallId,
        message: &[u8],
    ) -> HeardResult {
        match WatchRequest::read(message)? {
            WatchRequest::Create(wanted) => self.create_watch(client, id, &wanted),
            WatchRequest::Cancel { watch_id } => {
                if self.shared.watches.remove((self.conn, id, watch_id)) {
                    let answer = WatchAnswer { watch_id, is_canceled: true, ..Default::default() };
                    return Ok(Heard::Answered(self.about_watch(&answer)));
                }
                Ok(Heard::Waits)
            }
            WatchRequest::Progress => {
                self.shared.watches.request_progress((self.conn, id));
                Ok(Heard::Waits)
            }
            WatchRequest::Unknown => Ok(Heard::Waits),
        }
    }

    fn about_watch(&self, answer: &WatchAnswer<'_>) -> Vec<u8> {
        let mut message = self.header_only();
        answer.put(&mut message);
        message
    }

    fn refuse_watch(&self, cancel_reason: &str) -> HeardResult {
        let answer = WatchAnswer {
            watch_id: NO_WATCH,
            is_created: true,
            is_canceled: true,
            cancel_reason,
            ..Default::default()
        };
        Ok(Heard::Answered(self.about_watch(&answer)))
    }

    fn create_watch(
        &mut self,
        client: &mut EtcdClient,
        id: CallId,
        wanted: &WatchCreate<'_>,
    ) -> HeardResult {
        if !self.node.has_state() {
            return Err(RpcStatus::NO_LEADER);
        }
        let has_applied = self.node.machine().applied() > 0;
        if has_applied && self.node.raft().membership().level < USERS_LEVEL {
            // The store has no revisions, so the watch would stay silent.
            return Err(status_of(EtcdError::NoVersions));
        }
        if wanted.start_revision < 0 {
            return self.refuse_watch(&RpcStatus::COMPACTED.message);
        }
        let keys = WatchedKeys::new(wanted.key, wanted.range_end);
        let allowed =
            self.check_user(client, id, |user, _| acl::check_watch(user, keys.start(), keys.end()));
        let bytes = WATCH_BYTES + keys.start().len() + keys.end().map_or(0, <[u8]>::len);
        let kept = self.admission.may_keep(bytes).map_err(|failure| status_of_failure(&failure));
        if let Err(status) = allowed.and(kept) {
            // The other watches of the call go on. Clients compare the text.
            return self.refuse_watch(&status.to_string());
        }
        let Some(call) = client.calls.get_mut(&id) else { return Ok(Heard::Waits) };
        let place = |watch_id| (self.conn, id, watch_id);
        let mut watch_id = wanted.watch_id;
        if keys.are_none() {
            return self.refuse_watch("mvcc: watcher range is empty");
        }
        if watch_id == 0 {
            while self.shared.watches.contains(place(call.next_watch)) {
                call.next_watch += 1;
            }
            watch_id = call.next_watch;
            call.next_watch += 1;
        } else if self.shared.watches.contains(place(watch_id)) {
            return self.refuse_watch("mvcc: duplicate watch ID provided on the WatchStream");
        }
        let store = self.node.machine().store();
        let next = match u64::try_from(wanted.start_revision) {
            Ok(revision @ 1..) => revision,
            _ => self.newest_revision() + 1,
        };
        let watch = Watch {
            wanted: Wanted {
                keys,
                with_before: wanted.prev_kv,
                no_puts: wanted.without_puts,
                no_deletes: wanted.without_deletes,
            },
            next,
            wants_progress: wanted.progress_notify,
            takes_fragments: wanted.fragment,
            told_at: self.now,
            bytes,
        };
        self.shared.watches.insert(place(watch_id), watch, store);
        let answer = WatchAnswer { watch_id, is_created: true, ..Default::default() };
        Ok(Heard::Answered(self.about_watch(&answer)))
    }

    /// The client has ended the call.
    pub(super) fn forget_call(&mut self, client: &mut EtcdClient, id: CallId) {
        self.shared.watches.end_call((self.conn, id));
        self.shared.leaderless_claims.remove(&(self.conn, id));
        client.remove_call(id);
    }
}
