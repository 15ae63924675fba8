//! Carries out the requests of each client in sequence, even while the leader changes.
//!
//! Requests that are forwarded to one leader keep their order without help. But some may still be with a
//! node that has stepped down. If it has not accepted them, they go to the present leader. Until that is
//! known, later requests of the same client wait. Requests of other clients do not. So a leader that
//! hangs delays only the clients that have sent it requests.
//!
//! Reads change their place, too. While this node is far behind, the leader carries them out. Once this
//! node reads itself again, the next reads of a client wait for those that the leader still has.

use crate::node::HeldRequest;
use crate::node::requests::forwards::Forwarded;
use crate::node::requests::own_reads::may_be_read_here;
use crate::raft::{NodeId, Term};
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(in crate::node) struct RequestOrder {
    /// The leader that gets new requests now, and its term.
    leader: Option<(NodeId, Term)>,
    /// Whether this node carries out reads itself.
    reads_here: bool,
    /// Requests have come into doubt since they were counted.
    is_unsettled: bool,
    /// Clients that have requests elsewhere.
    clients: BTreeMap<u64, Behind>,
    /// Rises whenever requests may leave the way on which they came.
    pub epoch: u64,
    waiting: usize,
}

#[derive(Debug, Default)]
struct Behind {
    /// How many of its requests are where new ones of their kind no longer go.
    elsewhere: usize,
    /// Later requests that wait for those, by id.
    waiting: BTreeMap<u64, HeldRequest>,
}

impl RequestOrder {
    /// Requests that wait for earlier ones of their client.
    pub fn waiting(&self) -> usize {
        self.waiting
    }

    pub fn reads_here(&self) -> bool {
        self.reads_here
    }

    #[inline]
    pub fn is_settled(&self, leader: Option<(NodeId, Term)>, reads_here: bool) -> bool {
        (self.leader, self.reads_here) == (leader, reads_here) && !self.is_unsettled
    }

    pub fn has_leader(&self) -> bool {
        self.leader.is_some()
    }

    /// [`RequestOrder::follow`] has to count again, and nothing is released before that.
    pub fn unsettle(&mut self) {
        self.is_unsettled = true;
        self.epoch += 1;
    }

    fn is_elsewhere(&self, forwarded: &Forwarded) -> bool {
        let is_read_here = self.reads_here && may_be_read_here(&forwarded.request);
        self.leader != Some(forwarded.to) || is_read_here || forwarded.is_in_doubt
    }

    /// New requests go elsewhere from now on. Returns requests that need not wait any more, because a
    /// former leader leads again. `pipelines` are the clients with placed reads, and their leaders.
    pub fn follow<'a>(
        &mut self,
        leader: Option<(NodeId, Term)>,
        reads_here: bool,
        forwards: impl Iterator<Item = &'a Forwarded>,
        pipelines: impl Iterator<Item = (u64, (NodeId, Term))>,
    ) -> Vec<HeldRequest> {
        (self.leader, self.reads_here, self.is_unsettled) = (leader, reads_here, false);
        self.clients.values_mut().for_each(|client| client.elsewhere = 0);
        for forwarded in forwards {
            if self.is_elsewhere(forwarded) {
                self.clients.entry(forwarded.client).or_default().elsewhere += 1;
            }
        }
        for (client, _) in pipelines.filter(|(_, to)| Some(*to) != leader) {
            self.clients.entry(client).or_default().elsewhere += 1;
        }
        self.epoch += 1;
        let is_level = |(_, client): &(&u64, &Behind)| client.elsewhere == 0;
        let level: Vec<u64> = self.clients.iter().filter(is_level).map(|(id, _)| *id).collect();
        level.into_iter().flat_map(|client| self.release(client)).collect()
    }

    /// Whether the next request of this client has to wait.
    pub fn is_behind(&self, client: u64) -> bool {
        !self.clients.is_empty() && self.clients.contains_key(&client)
    }

    /// Ids say which request of a client comes first.
    pub fn wait(&mut self, client: u64, id: u64, held: HeldRequest) {
        self.waiting += 1;
        self.epoch += 1;
        self.clients.entry(client).or_default().waiting.insert(id, held);
    }

    /// A forwarded request of this client has ended. Returns the requests that its client may send now.
    pub fn ended(&mut self, forwarded: &Forwarded) -> Vec<HeldRequest> {
        if self.is_unsettled {
            return Vec::new();
        }
        let was_elsewhere = self.is_elsewhere(forwarded);
        let Some(behind) = self.clients.get_mut(&forwarded.client) else { return Vec::new() };
        behind.elsewhere -= usize::from(was_elsewhere);
        if behind.elsewhere > 0 { Vec::new() } else { self.release(forwarded.client) }
    }

    /// A request may have been carried out, so earlier ones of the same client are too late. Returns
    /// these.
    pub fn overtaken(&mut self, client: u64, id: u64) -> Vec<HeldRequest> {
        let Some(client) = self.clients.get_mut(&client) else { return Vec::new() };
        let later = client.waiting.split_off(&id);
        let overtaken = std::mem::replace(&mut client.waiting, later);
        self.waiting -= overtaken.len();
        overtaken.into_values().collect()
    }

    pub fn into_waiting(self) -> impl Iterator<Item = HeldRequest> {
        self.clients.into_values().flat_map(|client| client.waiting.into_values())
    }

    fn release(&mut self, client: u64) -> Vec<HeldRequest> {
        let Some(client) = self.clients.remove(&client) else { return Vec::new() };
        self.waiting -= client.waiting.len();
        client.waiting.into_values().collect()
    }
}
