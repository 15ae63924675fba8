//! Once a turn, watches get what is new. This connects them to their clients.

use super::EtcdCalls;
use super::watch_response::Piece;
use super::watch_scan::WORK_PER_TURN;
use super::watches::{CallPlace, Feed, Outlet};
use super::{EtcdClient, responder};
use crate::admission::Admission;
use raftkv_net::{ConnId, Net};
use raftkv_node::Node;
use raftkv_protocol::etcd::{Code, RpcStatus};
use raftkv_raft::Index;
use std::time::Instant;

/// The watches of a call wait while it has this many unsent bytes. Other calls of the connection go on.
const WATCH_UNSENT_BYTES_MAX: usize = 1024 * 1024;
/// The most bytes that a call gets at once. Most clients of gRPC accept no longer message.
const WATCH_PIECE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// While all clients together have much unread, a call gets only what its windows take, up to this many
/// bytes. So clients that do not read are not closed for their memory.
const SCARCE_PIECE_BYTES_MAX: usize = 32 * 1024;

struct Clients<'a, 'b> {
    calls: &'a mut EtcdCalls<'b>,
    net: &'a mut Net,
    admission: &'a Admission,
    /// Connections that may have to be closed.
    aborted: Vec<ConnId>,
}

impl EtcdCalls<'_> {
    /// Watches get what is new, as far as their clients read and the turn goes. Returns the connections
    /// on which it has ended calls.
    pub fn feed_watches(
        &mut self,
        node: &Node,
        net: &mut Net,
        admission: &Admission,
        now: Instant,
    ) -> Vec<ConnId> {
        if self.etcd.watches.are_none() {
            return Vec::new();
        }
        let (mut watches, told_revision) =
            (std::mem::take(&mut self.etcd.watches), self.etcd.told_revision);
        let mut clients = Clients { calls: self, net, admission, aborted: Vec::new() };
        let (store, responder) = (node.machine().store(), responder(node));
        let outlet = &mut clients;
        watches.feed(&mut Feed {
            store,
            outlet,
            responder,
            told_revision,
            now,
            work: WORK_PER_TURN,
        });
        clients.calls.etcd.watches = watches;
        clients.aborted
    }
}

impl Clients<'_, '_> {
    fn write(&mut self, conn: ConnId, write: impl FnOnce(&mut EtcdClient, &mut Vec<u8>)) {
        let Some(client) = self.calls.clients.get_mut(conn) else { return };
        if let Some(outbox) = self.net.outbox(conn) {
            write(client, outbox);
        }
        client.push(conn, self.net, self.admission.unread_bytes_max());
    }
}

impl Outlet for Clients<'_, '_> {
    fn room(&mut self, (conn, call): CallPlace) -> Option<usize> {
        let client = self.calls.clients.get_mut(conn).filter(|it| it.calls.contains_key(&call))?;
        let (unsent, spare) = (client.wire.unsent_of(call), self.admission.spare_unread_bytes());
        let room = match unsent {
            WATCH_UNSENT_BYTES_MAX.. => 0,
            _ if spare > SCARCE_PIECE_BYTES_MAX => spare.min(WATCH_PIECE_BYTES_MAX),
            1.. => 0,
            _ => client.wire.room_of(call).min(SCARCE_PIECE_BYTES_MAX),
        };
        Some(room)
    }

    fn send(&mut self, (conn, call): CallPlace, message: Vec<u8>) {
        self.write(conn, |client, out| client.say(call, message, out));
    }

    fn send_piece(&mut self, (conn, call): CallPlace, Piece { bytes, begins, ends }: Piece) {
        self.write(conn, |client, out| {
            if begins.is_some() && ends {
                return client.say(call, bytes, out);
            }
            if let Some(length) = begins {
                client.begin_message(call, length as u32, out);
            }
            if !bytes.is_empty() {
                client.send_piece(call, bytes);
            }
            if ends {
                client.end_message(call);
            }
        });
    }

    fn abort(&mut self, (conn, call): CallPlace) {
        self.write(conn, |client, out| client.end(call, &WATCH_TOO_SLOW, out));
        self.aborted.push(conn);
    }

    fn wake(&mut self, call: CallPlace, revision: Index) {
        self.calls.wake_claim(call, revision);
    }
}

/// Clients resume after this code, and are then told that their revision is compacted.
const WATCH_TOO_SLOW: RpcStatus = RpcStatus {
    code: Code::Unavailable,
    message: std::borrow::Cow::Borrowed("raftkv: the events of a half-read response are compacted"),
};
