//! Requests with long answers wait until their client has read earlier ones. One connection may carry
//! the calls of a whole program, so its other calls do not wait for that.

use super::EtcdCalls;
use super::{CallId, DispatchResult, Dispatched, EtcdClient};
use crate::handlers::context::Context;
use raftkv_kv::{Command, Request};
use raftkv_net::Net;
use raftkv_node::Node;
use raftkv_protocol::etcd::RpcStatus;
use std::time::Instant;

/// An answer of at most this many bytes never waits.
const SHORT_BYTES: usize = 64 * 1024;

impl EtcdClient {
    /// Whether it may have a long answer: twice as much may be under way as its socket may be owed.
    fn may_have_more(&self, outbox_max: usize) -> bool {
        self.wire.unsent() + self.owed.bytes <= 2 * outbox_max
    }
}

impl EtcdClient {
    /// As `ask_node`, now or later.
    pub(super) fn ask_when_read(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        request: Request,
    ) -> DispatchResult {
        self.may(context, id, &request)?;
        let may_have_more = self.may_have_more(context.admission.unread_bytes_max());
        if (may_have_more && self.deferred.is_empty())
            || answer_bytes(context, &request) <= SHORT_BYTES
        {
            return self.submit(context, id, 0, request);
        }
        self.deferred.push_back((id, request));
        context.shared.etcd.readers.insert(context.conn);
        Ok(Dispatched::Waits)
    }
}

/// About how long the answer will be.
fn answer_bytes(context: &Context<'_>, request: &Request) -> usize {
    let store = context.node.machine().store();
    match request {
        Request::Read(op) => op.answer_bytes(store, &context.config.limits),
        Request::Write { command } => match Command::decode(command) {
            Ok(Command::Txn(txn)) => txn.answer_bytes(store),
            _ => 0,
        },
        _ => 0,
    }
}

impl EtcdCalls<'_> {
    /// Once a turn: asks for what was put off, as far as its clients have read.
    pub fn submit_deferred(
        &mut self,
        node: &mut Node,
        net: &mut Net,
        outbox_max: usize,
        now: Instant,
    ) {
        for conn in self.etcd.readers.clone() {
            while let Some(client) = self.clients.get_mut(conn)
                && client.may_have_more(outbox_max)
                && let Some((id, request)) = client.deferred.pop_front()
            {
                if client.may_still(id, &request, node.users()) {
                    self.submit_for_call((conn, id), request, node, now);
                } else if let Some(outbox) = net.outbox(conn) {
                    client.end(id, &RpcStatus::PERMISSION_DENIED, outbox);
                    client.push(conn, net, outbox_max);
                }
            }
            if self.clients.get_mut(conn).is_none_or(|client| client.deferred.is_empty()) {
                self.etcd.readers.remove(&conn);
            }
        }
    }
}
