//! Connections that are not read for a while, because they have sent a wrong password. So nobody tries
//! many on one connection. Others are held until the node releases them, as during `CLIENT PAUSE`.

use crate::net::ConnId;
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

    /// Returns the connections that were held.
    pub fn release(&mut self) -> BTreeSet<ConnId> {
        self.paused.retain(|conn| !self.held.contains(conn));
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
        self.ends.front().filter(|(end, _)| *end <= now)?;
        let (_, conn) = self.ends.pop_front()?;
        self.paused.remove(&conn);
        Some(conn)
    }
}
