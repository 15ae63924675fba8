//! Pings of HTTP/2. Clients of gRPC measure how fast a connection is: after an answer they send a ping,
//! and the next one only when that has its own answer. If it came at once, each call would cost one more
//! packet in each direction. So it waits for a while, unless the client's window is full.

use super::wire::CallWire;
use crate::handlers::table::EtcdClients;
use raftkv_net::{ConnId, Net};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// How long a ping may wait for its answer. Clients that look for dead connections wait for seconds.
const PING_DELAY: Duration = Duration::from_millis(100);

/// Connections with a ping, one entry each, and when they get its answer.
#[derive(Debug, Default)]
pub struct Pings(VecDeque<(Instant, ConnId)>);

impl Pings {
    pub fn note(&mut self, conn: ConnId, now: Instant) {
        self.0.push_back((now + PING_DELAY, conn));
    }
}

impl Pings {
    pub fn answer_due(&mut self, clients: &mut EtcdClients<'_>, net: &mut Net, now: Instant) {
        while let Some((due, conn)) = self.0.front().copied()
            && due <= now
        {
            self.0.pop_front();
            if let Some(client) = clients.get_mut(conn)
                && let CallWire::Grpc(http2) = &mut client.wire
                && let Some(outbox) = net.outbox(conn)
            {
                http2.answer_ping(outbox);
            }
        }
    }
}
