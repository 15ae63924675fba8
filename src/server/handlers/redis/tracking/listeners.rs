//! `REDIRECT` between nodes. The reader's node tracks the keys, and sends each invalidation to the node
//! of the listener.
//!
//! Invalidations may be lost when one of these nodes loses the other. Each node then closes its
//! connection, as a restart of Redis would. That makes a client empty its cache and track anew.

use super::{Old, Target, Tracking, tell_broken, tell_listener};
use crate::handlers::table::RedisClients;
use raftkv_net::{ConnId, Net};
use raftkv_protocol::binary::message::ListenerEvent;
use raftkv_raft::NodeId;
use std::collections::BTreeMap;

/// The clients of this node to which the readers at one member redirect.
#[derive(Debug)]
pub(super) struct Listeners {
    member: NodeId,
    by_id: BTreeMap<u64, ConnId>,
}

#[derive(Debug)]
pub(crate) struct OutboundEvent {
    pub to: NodeId,
    pub listener: u64,
    pub event: ListenerEvent,
}

fn close_listener(conn: ConnId, clients: &mut RedisClients<'_>, net: &mut Net) {
    tell_listener(clients, conn, &Old::Everything, net);
    clients.close(conn, "a node that redirects invalidations to it is lost");
}

impl Tracking {
    pub(crate) fn add_listener(&mut self, member: NodeId, id: u64, conn: ConnId) {
        let place = self.listeners.iter().position(|it| it.member == member).unwrap_or_else(|| {
            self.listeners.push(Listeners { member, by_id: BTreeMap::new() });
            self.listeners.len() - 1
        });
        self.listeners[place].by_id.insert(id, conn);
    }

    /// The client with this id has closed.
    pub(crate) fn forget_listener(&mut self, listener: u64) {
        self.listeners.retain_mut(|it| {
            if it.by_id.remove(&listener).is_some() {
                let event = ListenerEvent::Closed;
                self.outbound.push(OutboundEvent { to: it.member, listener, event });
            }
            !it.by_id.is_empty()
        });
    }

    pub(crate) fn receive_event(
        &mut self,
        from: NodeId,
        listener: u64,
        event: ListenerEvent,
        clients: &mut RedisClients<'_>,
        net: &mut Net,
    ) {
        let old = match event {
            ListenerEvent::Invalidate(keys) => Old::Keys(keys),
            ListenerEvent::InvalidateAll => Old::Everything,
            ListenerEvent::ReaderLost => {
                if let Some(conn) = self.listeners.iter().find_map(|it| it.by_id.get(&listener)) {
                    close_listener(*conn, clients, net);
                }
                return;
            }
            ListenerEvent::Closed | ListenerEvent::Missed => {
                for (conn, redirect) in &mut self.clients {
                    let Some(redirect) = redirect.as_mut().filter(|it| it.id == listener) else {
                        continue;
                    };
                    redirect.target = Target::Gone;
                    if matches!(event, ListenerEvent::Missed) {
                        tell_broken(clients, *conn, listener, net);
                    }
                }
                return;
            }
        };
        match self.listeners.iter().find_map(|it| it.by_id.get(&listener)) {
            Some(conn) => tell_listener(clients, *conn, &old, net),
            None => self.outbound.push(OutboundEvent {
                to: from,
                listener,
                event: ListenerEvent::Missed,
            }),
        }
    }

    /// The member is disconnected or silent.
    #[cold]
    pub(crate) fn lose_member(
        &mut self,
        member: NodeId,
        clients: &mut RedisClients<'_>,
        net: &mut Net,
    ) {
        if let Some(listeners) = self.listeners.iter().find(|it| it.member == member) {
            listeners.by_id.values().for_each(|conn| close_listener(*conn, clients, net));
        }
        for (conn, redirect) in &mut self.clients {
            if let Some(redirect) = redirect.as_mut().filter(|it| it.target == Target::At(member)) {
                redirect.target = Target::Gone;
                tell_broken(clients, *conn, redirect.id, net);
                clients.close(*conn, "the node of its REDIRECT is lost");
                // A member that was only frozen notices no loss.
                let event = ListenerEvent::ReaderLost;
                self.outbound.push(OutboundEvent { to: member, listener: redirect.id, event });
            }
        }
    }
}
