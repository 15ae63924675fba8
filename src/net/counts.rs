//! How many connections there are, and what has come and gone over them.

use super::connection::{Connection, Phase};
use super::{ConnId, Entrance, Net};
use std::os::fd::{AsRawFd, RawFd};

/// The socket and the buffers of one connection.
#[derive(Debug, Clone, Copy, Default)]
pub struct SocketUsage {
    pub descriptor: Option<RawFd>,
    pub is_unix: bool,
    pub inbox_bytes: usize,
    pub inbox_capacity_bytes: usize,
    pub outbox_bytes: usize,
    pub outbox_capacity_bytes: usize,
    /// Since the connection began.
    pub received_bytes: u64,
    pub sent_bytes: u64,
}

impl Net {
    pub fn usage_of(&self, conn: ConnId) -> SocketUsage {
        self.known(conn).map_or_else(SocketUsage::default, |it| SocketUsage {
            descriptor: it.socket().and_then(|it| it.options()).map(|it| it.as_raw_fd()),
            is_unix: it.entrance == Entrance::Unix,
            inbox_bytes: it.inbox.bytes().len(),
            inbox_capacity_bytes: it.inbox.held(),
            outbox_bytes: it.unsent(),
            outbox_capacity_bytes: it.outbox.held(),
            received_bytes: it.received,
            sent_bytes: it.taken,
        })
    }

    /// Open connections, accepted and dialed.
    pub fn connections(&self) -> usize {
        let connected = |connection: &&Connection| {
            !connection.is_closed() && connection.phase != Phase::Connecting
        };
        self.connections.iter().map(|(_, connection)| connection).filter(connected).count()
    }

    /// Open connections that are no peer's, as far as this node knows.
    pub fn clients(&self) -> usize {
        let is_client =
            |connection: &Connection| connection.peer.is_none() && !connection.is_closed();
        self.connections.iter().filter(|(_, connection)| is_client(connection)).count()
    }

    /// All connections, including those that are being dialled or closed.
    pub fn connections_known(&self) -> usize {
        self.connections.len()
    }

    /// Open connections that this node accepted.
    pub fn accepted(&self) -> usize {
        self.inbound
    }

    /// All connections that this node has accepted since it started.
    pub fn accepted_ever(&self) -> u64 {
        self.accepted_ever
    }

    /// Bytes read from all sockets.
    pub fn received_bytes(&self) -> u64 {
        self.received_bytes
    }

    /// Bytes that sockets have taken.
    pub fn sent_bytes(&self) -> u64 {
        self.sent_bytes
    }
}
