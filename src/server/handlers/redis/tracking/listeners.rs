//! `REDIRECT` between nodes. The reader's node tracks the keys, and sends each invalidation to the node
//! of the listener.
//!
//! Invalidations may be lost when one of these nodes loses the other. The reader's node then closes
//! the reader, and the listener's node invalidates all keys. It does so twice, because the reader may
//! fill the cache until its own node notices the loss.

use super::{Old, Target, Tracking, tell_broken, tell_listener};
use crate::net::{ConnId, Net};
use crate::protocol::binary::message::ListenerEvent;
use crate::raft::NodeId;
use crate::server::handlers::table::RedisClients;
use std::collections::BTreeMap;
use std::time::Instant;

/// The clients of this node to which the readers at one member redirect.
#[derive(Debug)]
pub(super) struct Listeners {
    member: NodeId,
    by_id: BTreeMap<u64, ConnId>,
    invalidates_again_at: Option<Instant>,
}

#[derive(Debug)]
pub(crate) struct OutboundEvent {
    pub to: NodeId,
    pub listener: u64,
    pub event: ListenerEvent,
}

impl Listeners {
    fn invalidate_all(&self, clients: &mut RedisClients<'_>, net: &mut Net) {
        for conn in self.by_id.values() {
            tell_listener(clients, *conn, &Old::Everything, net);
        }
    }
}

impl Tracking {
    pub(crate) fn add_listener(&mut self, member: NodeId, id: u64, conn: ConnId) {
        let place = self.listeners.iter().position(|it| it.member == member).unwrap_or_else(|| {
            self.listeners.push(Listeners {
                member,
                by_id: BTreeMap::new(),
                invalidates_again_at: None,
            });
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

    /// The member is disconnected or silent. It will have noticed the same by `noticed_by`.
    #[cold]
    pub(crate) fn lose_member(
        &mut self,
        member: NodeId,
        noticed_by: Instant,
        clients: &mut RedisClients<'_>,
        net: &mut Net,
    ) {
        if let Some(listeners) = self.listeners.iter_mut().find(|it| it.member == member) {
            listeners.invalidate_all(clients, net);
            listeners.invalidates_again_at = Some(noticed_by);
        }
        for (conn, redirect) in &mut self.clients {
            if let Some(redirect) = redirect.as_mut().filter(|it| it.target == Target::At(member)) {
                redirect.target = Target::Gone;
                tell_broken(clients, *conn, redirect.id, net);
                clients.close(*conn, "the node of its REDIRECT is lost");
                // A member that was only frozen notices no loss.
                let event = ListenerEvent::InvalidateAll;
                self.outbound.push(OutboundEvent { to: member, listener: redirect.id, event });
            }
        }
    }

    pub(crate) fn tick(&mut self, clients: &mut RedisClients<'_>, net: &mut Net, now: Instant) {
        for listeners in &mut self.listeners {
            if listeners.invalidates_again_at.take_if(|at| *at <= now).is_some() {
                listeners.invalidate_all(clients, net);
            }
        }
    }
}
