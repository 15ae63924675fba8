//! Connections that are not read for a while, because they have sent a wrong password. So nobody tries
//! many on one connection.

use crate::net::ConnId;
use std::collections::{BTreeSet, VecDeque};
use std::time::{Duration, Instant};

const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct Penalties {
    paused: BTreeSet<ConnId>,
    /// When each pause ends, the next one first. Some connections have gone meanwhile.
    ends: VecDeque<(Instant, ConnId)>,
}

impl Penalties {
    pub fn begin(&mut self, conn: ConnId, now: Instant) {
        if self.paused.insert(conn) {
            self.ends.push_back((now + PAUSE, conn));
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
