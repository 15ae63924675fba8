//! Connections that are not read for a while, because they have sent a wrong password. So nobody tries
//! many on one connection. Others are held until the node releases them, as during `CLIENT PAUSE`
//! or its start.

use raftkv_net::ConnId;
use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct Penalties {
    paused: BTreeSet<ConnId>,
    /// When each pause ends, the next one first. Some connections have gone meanwhile.
    ends: VecDeque<(Instant, ConnId)>,
    /// The paused connections that wait for [`Penalties::release`].
    held: BTreeSet<ConnId>,
    /// When some of those go on at the latest.
    deadlines: BTreeSet<(Instant, ConnId)>,
}

impl Penalties {
    pub fn begin(&mut self, conn: ConnId, now: Instant) {
        if self.paused.insert(conn) {
            self.ends.push_back((now + PAUSE, conn));
        }
    }

    pub fn hold(&mut self, conn: ConnId) {
        if self.paused.insert(conn) {
            self.held.insert(conn);
        }
    }

    pub fn hold_until(&mut self, conn: ConnId, deadline: Instant) {
        self.hold(conn);
        self.deadlines.insert((deadline, conn));
    }

    /// Whether connections wait for the node to start.
    #[inline]
    pub fn has_deadlines(&self) -> bool {
        !self.deadlines.is_empty()
    }

    /// Returns the connections that were held.
    pub fn release(&mut self) -> BTreeSet<ConnId> {
        self.paused.retain(|conn| !self.held.contains(conn));
        self.deadlines.clear();
        std::mem::take(&mut self.held)
    }

    pub fn forget(&mut self, conn: ConnId) {
        if self.held.remove(&conn) {
            self.paused.remove(&conn);
        }
    }

    pub fn holds(&self, conn: ConnId) -> bool {
        self.paused.contains(&conn)
    }

    /// The next connection whose pause is over.
    pub fn next_ended(&mut self, now: Instant) -> Option<ConnId> {
        if self.deadlines.first().is_some_and(|(deadline, _)| *deadline <= now) {
            let (_, conn) = self.deadlines.pop_first()?;
            self.forget(conn);
            return Some(conn);
        }
        self.ends.front().filter(|(end, _)| *end <= now)?;
        let (_, conn) = self.ends.pop_front()?;
        self.paused.remove(&conn);
        Some(conn)
    }
}
