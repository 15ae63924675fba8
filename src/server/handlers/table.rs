//! The handler of each connection. Work that no message begins, such as waking a blocked client, gets a
//! view of this table with only the clients of its own protocol.

use super::Handler;
use super::by_connection::ByConnection;
use super::etcd::EtcdClient;
use super::redis::RedisHandler;
use super::redis::subscriptions::pubsub::UNREAD_OUTBOXES;
use raftkv_config::Config;
use raftkv_net::{ConnId, Net};
use std::ops::{Deref, DerefMut};

pub struct HandlerTable {
    handlers: ByConnection<Handler>,
    /// Connections to close, and why.
    unwanted: Vec<(ConnId, &'static str)>,
    /// The most unread bytes of a client that gets messages without asking.
    pushed_bytes_max: usize,
}

pub struct RedisClients<'a>(&'a mut HandlerTable);

pub struct EtcdClients<'a>(&'a mut ByConnection<Handler>);

impl HandlerTable {
    pub fn new(config: &Config) -> Self {
        let pushed_bytes_max =
            (UNREAD_OUTBOXES * config.client_outbox_bytes_max).max(config.lag_bytes_min());
        HandlerTable { handlers: ByConnection::default(), unwanted: Vec::new(), pushed_bytes_max }
    }

    pub fn redis(&mut self) -> RedisClients<'_> {
        RedisClients(self)
    }

    pub fn etcd(&mut self) -> EtcdClients<'_> {
        EtcdClients(&mut self.handlers)
    }

    /// The server closes the connection later in this turn.
    pub fn close(&mut self, conn: ConnId, why: &'static str) {
        self.unwanted.push((conn, why));
    }

    pub fn has_unwanted(&self) -> bool {
        !self.unwanted.is_empty()
    }

    /// Connections to close since the last call, and why.
    pub fn take_unwanted(&mut self) -> Vec<(ConnId, &'static str)> {
        std::mem::take(&mut self.unwanted)
    }
}

impl Deref for HandlerTable {
    type Target = ByConnection<Handler>;

    fn deref(&self) -> &Self::Target {
        &self.handlers
    }
}

impl DerefMut for HandlerTable {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.handlers
    }
}

impl RedisClients<'_> {
    #[inline]
    pub fn get_mut(&mut self, conn: ConnId) -> Option<&mut RedisHandler> {
        if let Handler::Redis(client) = self.0.get_mut(&conn)? { Some(client) } else { None }
    }

    pub fn close(&mut self, conn: ConnId, why: &'static str) {
        self.0.close(conn, why);
    }

    /// Sends a message that answers no command, and closes a client that has too much to read.
    pub fn push(&mut self, conn: ConnId, message: Vec<u8>, net: &mut Net) {
        // One long message does not show that the client is slow.
        let pushed_max = self.0.pushed_bytes_max + message.len();
        let Some(client) = self.get_mut(conn) else { return };
        if let Some(outbox) = net.outbox(conn) {
            client.push_message(message, outbox);
        }
        if net.outbox_len(conn) + client.held_bytes() > pushed_max {
            self.close(conn, "it does not read what it is told");
        }
    }
}

impl EtcdClients<'_> {
    #[inline]
    pub fn get_mut(&mut self, conn: ConnId) -> Option<&mut EtcdClient> {
        if let Handler::Etcd(client) = self.0.get_mut(&conn)? { Some(client) } else { None }
    }

    pub fn connections(&self) -> Vec<ConnId> {
        let clients = self.0.iter().filter(|(_, handler)| matches!(handler, Handler::Etcd(_)));
        clients.map(|(conn, _)| conn).collect()
    }
}
