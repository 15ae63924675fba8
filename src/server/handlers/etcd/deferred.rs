//! Requests with long answers wait until their client has read earlier ones. One connection may carry
//! the calls of a whole program, so its other calls do not wait for that.

use super::{CallId, EtcdClient, Heard, HeardResult};
use crate::kv::{Command, Request};
use crate::net::Net;
use crate::node::Node;
use crate::protocol::etcd::RpcStatus;
use crate::server::handlers::Handlers;
use crate::server::handlers::context::Context;
use std::time::Instant;

/// An answer of at most this many bytes never waits.
const SHORT_BYTES: usize = 64 * 1024;

impl EtcdClient {
    /// Whether it may have a long answer: twice as much may be under way as its socket may be owed.
    fn may_have_more(&self, outbox_max: usize) -> bool {
        self.wire.unsent() + self.owed.bytes <= 2 * outbox_max
    }
}

impl Context<'_> {
    /// As `ask_node`, now or later.
    pub(super) fn ask_when_read(
        &mut self,
        client: &mut EtcdClient,
        id: CallId,
        request: Request,
    ) -> HeardResult {
        self.may(client, id, &request)?;
        let may_have_more = client.may_have_more(self.admission.unread_bytes_max());
        if (may_have_more && client.put_off.is_empty())
            || self.answer_bytes(&request) <= SHORT_BYTES
        {
            return self.pass_on(client, id, 0, request);
        }
        client.put_off.push_back((id, request));
        self.shared.readers.insert(self.conn);
        Ok(Heard::Waits)
    }

    /// About how long the answer will be.
    fn answer_bytes(&self, request: &Request) -> usize {
        let store = self.node.machine().store();
        match request {
            Request::Read(op) => op.answer_bytes(store, &self.config.limits),
            Request::Write { command } => match Command::decode(command) {
                Ok(Command::Txn(txn)) => txn.answer_bytes(store),
                _ => 0,
            },
            _ => 0,
        }
    }
}

impl Handlers {
    /// Once a turn: asks for what was put off, as far as its clients have read.
    pub fn go_on_with_put_off(
        &mut self,
        node: &mut Node,
        net: &mut Net,
        outbox_max: usize,
        now: Instant,
    ) {
        for conn in self.readers.clone() {
            while let Some(client) = self.etcd_client(conn)
                && client.may_have_more(outbox_max)
                && let Some((id, request)) = client.put_off.pop_front()
            {
                if client.may_still(id, &request, node.machine().users()) {
                    self.ask_for_call((conn, id), request, node, now);
                } else if let Some(outbox) = net.outbox(conn) {
                    client.end(id, &RpcStatus::PERMISSION_DENIED, outbox);
                    client.push(conn, net, outbox_max);
                }
            }
            if self.etcd_client(conn).is_none_or(|client| client.put_off.is_empty()) {
                self.readers.remove(&conn);
            }
        }
    }
}
