//! At the leader: the entry that a client's reads wait for, because an earlier read of that client does.
//! A client must not see an older state after a newer one. Other clients need not wait, which matters
//! while that entry waits for a slow disk.
//!
//! At a follower: the highest index in the leader's answers to a client. No lease read may be behind it.

use crate::{Origin, Routing};
use raftkv_raft::Index;
use std::collections::BTreeMap;

/// Stands for all binary clients in a [`Routing`], and here also for peers and for readers without a
/// number. A binary client's reads have either routing. No Redis client has this number.
pub const BINARY_CLIENT: u64 = u64::MAX - 3;

#[derive(Debug, Default)]
pub(crate) struct ReadFloors {
    by_client: BTreeMap<u64, Index>,
    highest: Index,
}

fn client_of(origin: Origin, routing: Routing) -> u64 {
    match (origin, routing) {
        (Origin::Client { .. }, Routing::Forward { client, .. }) => client,
        _ => BINARY_CLIENT,
    }
}

impl ReadFloors {
    #[inline]
    pub fn of(&self, origin: Origin, routing: Routing) -> Index {
        self.of_client(client_of(origin, routing))
    }

    #[inline]
    pub fn of_client(&self, client: u64) -> Index {
        self.by_client.get(&client).copied().unwrap_or(0)
    }

    /// No client waits for a later entry.
    #[inline]
    pub fn highest(&self) -> Index {
        self.highest
    }

    pub fn raise(&mut self, origin: Origin, routing: Routing, index: Index) {
        self.raise_for_client(client_of(origin, routing), index);
    }

    pub fn raise_for_client(&mut self, client: u64, index: Index) {
        let floor = self.by_client.entry(client).or_default();
        *floor = index.max(*floor);
        self.highest = index.max(self.highest);
    }

    pub fn forget_upto(&mut self, applied: Index) {
        self.by_client.retain(|_, index| *index > applied);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_routings_of_a_binary_client_have_one_floor_and_others_their_own() {
        let (mut floors, origin) =
            (ReadFloors::default(), Origin::Client { ticket: 1, users: 0, arrival: 0 });
        let routing = |client| Routing::Forward { client, after: 0 };
        floors.raise(origin, routing(BINARY_CLIENT), 8);
        assert_eq!([Routing::Redirect, routing(7)].map(|it| floors.of(origin, it)), [8, 0]);
    }
}
