//! `Watch`: its client begins and cancels watches, and asks how far they are.

use super::watch_queue::DEFERRED_ANSWER_BYTES;
use super::watches::{Wanted, Watch, WatchedKeys};
use super::{CallId, DispatchResult, Dispatched, EtcdClient};
use crate::handlers::context::Context;
use raftkv_protocol::acl;
use raftkv_protocol::etcd::answers::{NO_WATCH, WatchAnswer};
use raftkv_protocol::etcd::requests::{WatchCreate, WatchRequest};
use raftkv_protocol::etcd::{RpcStatus, status_of_failure};

/// The memory of a watch besides its keys.
const WATCH_BYTES: usize = 512;

impl EtcdClient {
    pub(super) fn dispatch_watch(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        message: &[u8],
    ) -> DispatchResult {
        let call = (context.conn, id);
        match self.take_watch_request(context, id, message)? {
            Dispatched::Answered(answer) if context.shared.etcd.watches.is_responding(call) => {
                let kept = context.admission.may_keep(DEFERRED_ANSWER_BYTES + answer.len());
                kept.map_err(|failure| status_of_failure(&failure))?;
                context.shared.etcd.watches.defer(call, answer);
                Ok(Dispatched::Waits)
            }
            heard => Ok(heard),
        }
    }

    fn take_watch_request(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        message: &[u8],
    ) -> DispatchResult {
        match WatchRequest::read(message)? {
            WatchRequest::Create(wanted) => self.create_watch(context, id, &wanted),
            WatchRequest::Cancel { watch_id } => {
                if context.shared.etcd.watches.remove((context.conn, id, watch_id)) {
                    let answer = WatchAnswer { watch_id, is_canceled: true, ..Default::default() };
                    return Ok(Dispatched::Answered(about_watch(context, &answer)));
                }
                Ok(Dispatched::Waits)
            }
            WatchRequest::Progress => {
                context.shared.etcd.watches.request_progress((context.conn, id));
                Ok(Dispatched::Waits)
            }
            WatchRequest::Unknown => Ok(Dispatched::Waits),
        }
    }

    fn create_watch(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        wanted: &WatchCreate<'_>,
    ) -> DispatchResult {
        // At an old state, a watch from now on would get changes from before its creation.
        let knows_present = context.node.has_caught_up_once()
            || context.newest_revision() > context.node.machine().store().revision();
        if !context.node.has_state() || (wanted.start_revision == 0 && !knows_present) {
            return Err(RpcStatus::CATCHING_UP);
        }
        if wanted.start_revision < 0 {
            return refuse_watch(context, &RpcStatus::COMPACTED.message);
        }
        let keys = WatchedKeys::new(wanted.key, wanted.range_end);
        let allowed = self
            .check_user(context, id, |user, _| acl::check_watch(user, keys.start(), keys.end()));
        let bytes = WATCH_BYTES + keys.start().len() + keys.end().map_or(0, <[u8]>::len);
        let kept = context.admission.may_keep(bytes).map_err(|failure| status_of_failure(&failure));
        if let Err(status) = allowed.and(kept) {
            if context.is_awaiting_users() {
                return Err(status);
            }
            // The other watches of the call go on. Clients compare the text.
            return refuse_watch(context, &status.to_string());
        }
        let Some(call) = self.calls.get_mut(&id) else { return Ok(Dispatched::Waits) };
        let place = |watch_id| (context.conn, id, watch_id);
        let mut watch_id = wanted.watch_id;
        if keys.are_none() {
            return refuse_watch(context, "mvcc: watcher range is empty");
        }
        if watch_id == 0 {
            while context.shared.etcd.watches.contains(place(call.next_watch)) {
                call.next_watch += 1;
            }
            watch_id = call.next_watch;
            call.next_watch += 1;
        } else if context.shared.etcd.watches.contains(place(watch_id)) {
            return refuse_watch(context, "mvcc: duplicate watch ID provided on the WatchStream");
        }
        let store = context.node.machine().store();
        let next = match u64::try_from(wanted.start_revision) {
            Ok(revision @ 1..) => revision,
            _ => context.newest_revision() + 1,
        };
        let watch = Watch {
            wanted: Wanted {
                keys,
                before_from: wanted.prev_kv.then(|| store.old_values_from(next)),
                no_puts: wanted.without_puts,
                no_deletes: wanted.without_deletes,
            },
            next,
            is_waking: false,
            wants_progress: wanted.progress_notify,
            takes_fragments: wanted.fragment,
            told_at: context.now,
            bytes,
        };
        context.shared.etcd.watches.insert(place(watch_id), watch, store);
        let answer = WatchAnswer { watch_id, is_created: true, ..Default::default() };
        Ok(Dispatched::Answered(about_watch(context, &answer)))
    }

    /// The client has ended the call.
    pub(super) fn forget_call(&mut self, context: &mut Context<'_>, id: CallId) {
        context.shared.etcd.watches.end_call((context.conn, id));
        context.shared.etcd.leaderless_waiters.remove(&(context.conn, id));
        self.health.remove(id);
        self.remove_call(id);
    }
}

fn about_watch(context: &Context<'_>, answer: &WatchAnswer<'_>) -> Vec<u8> {
    let mut message = context.header_only();
    answer.put(&mut message);
    message
}

fn refuse_watch(context: &Context<'_>, cancel_reason: &str) -> DispatchResult {
    let answer = WatchAnswer {
        watch_id: NO_WATCH,
        is_created: true,
        is_canceled: true,
        cancel_reason,
        ..Default::default()
    };
    Ok(Dispatched::Answered(about_watch(context, &answer)))
}
