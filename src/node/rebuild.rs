//! A node that has started, or has received a snapshot, *rebuilds* the search indexes that the others
//! have already. Searches wait meanwhile, so the node stands back: it is unready, and lets others lead.
//!
//! Standing back helps only if another voter can search. A node that is *needed*, because none can or
//! because it leads, serves its keys during the rest of its rebuild. So a cluster that starts as a whole
//! is ready at once, and stays so. All nodes build a new index at the same time, so that is no rebuild.

use super::Node;
use super::peers::Peers;
use raftkv_raft::{NodeId, Raft};

/// What a node tells its peers. One that has told nothing counts as `Able`: it has no indexes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SearchState {
    #[default]
    Able = 0,
    /// It starts, stops, or rebuilds while it is needed.
    Unable = 1,
    StandsBack = 2,
}

impl SearchState {
    pub const ALL: [SearchState; 3] = [Self::Able, Self::Unable, Self::StandsBack];
}

#[derive(Debug, Default)]
pub(super) struct Rebuild {
    /// The names of the indexes that it still waits for. `None` until the node has caught up.
    awaited: Option<Vec<Vec<u8>>>,
    is_needed: bool,
}

/// The other voters that are connected and can search.
fn able_voters<'a>(raft: &'a Raft, peers: &'a Peers) -> impl Iterator<Item = NodeId> + 'a {
    raft.membership().voters().filter(|id| peers.search_state(*id) == Some(SearchState::Able))
}

/// Whether a voter other than the leader can search, so that none that stands back has to lead.
fn has_able_follower(raft: &Raft, peers: &Peers) -> bool {
    able_voters(raft, peers).any(|id| Some(id) != raft.leader())
}

/// Whether this peer would decline a leadership transfer.
pub(super) fn lets_others_lead(id: NodeId, raft: &Raft, peers: &Peers) -> bool {
    peers.search_state(id) == Some(SearchState::StandsBack) && has_able_follower(raft, peers)
}

impl Node {
    pub fn is_rebuilding(&self) -> bool {
        match &self.service.rebuild.awaited {
            Some(names) => !names.is_empty(),
            None => self.has_caught_up_once() && !self.machine.definitions().is_empty(),
        }
    }

    pub fn stands_back(&self) -> bool {
        self.is_rebuilding() && !self.service.rebuild.is_needed
    }

    /// That begins while it catches up, because its rebuild follows.
    pub(super) fn lets_others_lead(&self) -> bool {
        let will_rebuild = !self.has_caught_up_once() && !self.machine.definitions().is_empty();
        (will_rebuild || self.stands_back()) && has_able_follower(&self.raft, &self.peers)
    }

    pub fn peer_stands_back(&self, id: NodeId) -> bool {
        self.peers.search_state(id) == Some(SearchState::StandsBack)
    }

    /// Whether an index that is not built waits for more memory.
    pub fn has_stuck_builds(&self) -> bool {
        self.has_caught_up_once()
            && !self.machine.has_index_work(self.index_room_bytes())
            && !self.is_reclaiming_memory()
    }

    pub fn note_search_state(&mut self, from: NodeId, state: SearchState) {
        self.peers.set_search_state(from, state);
    }

    /// This node's state, and the peers that do not know it yet. The caller sends it to them. A message
    /// may get lost, so a node with indexes tells it `again` from time to time.
    pub fn take_search_news(
        &mut self,
        is_stopping: bool,
        again: bool,
    ) -> (SearchState, Vec<NodeId>) {
        let has_indexes = !self.machine.definitions().is_empty();
        let is_unable = is_stopping || self.is_rebuilding() || !self.has_caught_up_once();
        let state = if self.stands_back() {
            SearchState::StandsBack
        } else if is_unable && has_indexes {
            SearchState::Unable
        } else {
            SearchState::Able
        };
        (state, self.peers.take_unaware_of_search(state, again && has_indexes))
    }

    /// Once per turn.
    #[inline]
    pub(super) fn follow_rebuild(&mut self) {
        if !self.service.rebuild.awaited.as_ref().is_some_and(Vec::is_empty) {
            self.advance_rebuild();
        }
    }

    #[cold]
    fn advance_rebuild(&mut self) {
        if !self.has_caught_up_once() {
            return;
        }
        // An index that does not fit may never be built, and is a problem of its own.
        let is_stuck = self.has_stuck_builds();
        let Node { service, machine, raft, peers, .. } = self;
        let all = || machine.definitions().iter().map(|it| it.name().to_vec()).collect();
        let awaited = service.rebuild.awaited.get_or_insert_with(all);
        let is_over = |name: &mut Vec<u8>| {
            is_stuck || machine.index_summary(name).is_none_or(|it| it.is_built())
        };
        while awaited.pop_if(is_over).is_some() {}
        // A node that is cut off does not know whether others can search.
        let is_in_touch = raft.leader().is_some_and(|leader| peers.contains(leader));
        service.rebuild.is_needed |=
            raft.is_leader() || (is_in_touch && able_voters(raft, peers).next().is_none());
    }
}
