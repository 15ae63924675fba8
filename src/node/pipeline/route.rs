//! Where new requests go, and for how long they wait for a leader. They wait so that their clients
//! notice nothing of an election or a short outage.

use crate::{Node, NodeConfig};
use raftkv_raft::{NodeId, Term};

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Leadership {
    pub node: NodeId,
    pub term: Term,
}

#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) enum Route {
    /// Leadership is changing, and requests wait.
    #[default]
    Unsettled,
    /// There has been no leader for long, or its level is below the floor. Requests fail.
    Nowhere,
    /// This node leads.
    Here,
    Leader {
        to: Leadership,
        reads: ReadMode,
    },
}

/// Who executes the reads of a follower's clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadMode {
    /// The follower is far behind.
    AtLeader,
    /// The follower. It recognises the entries of its clients' writes, and can read between them.
    Placed,
}

impl Route {
    /// Whether a leader executes the reads. It may be this node.
    #[inline]
    pub fn takes_reads(self) -> bool {
        matches!(self, Route::Here | Route::Leader { reads: ReadMode::AtLeader, .. })
    }

    /// A client that knows no other node to ask waits out its timeout.
    #[inline]
    pub fn awaits_deadline(self, follows_redirects: bool) -> bool {
        self == Route::Nowhere && !follows_redirects
    }
}

#[derive(Debug, Default)]
pub(crate) struct LeaderWait {
    /// Requests wait for a leader until this tick.
    until_ticks: u64,
    /// Like `until_ticks`, but for those that this node would forward.
    forwarded_until_ticks: u64,
    /// The leader that has said that it has stepped down.
    former_leader: Option<Leadership>,
    /// Whether there was a leader when the route was last chosen.
    had_leader: bool,
}

impl LeaderWait {
    /// From now on, new requests wait for the next leader, but not for long. Returns until which tick.
    pub fn begin(&mut self, now_ticks: u64, config: &NodeConfig) -> u64 {
        self.until_ticks = now_ticks + 2 * u64::from(config.raft.election_ticks_max);
        self.begin_for_forwards(now_ticks, config);
        self.until_ticks
    }

    /// Only the requests that this node would forward wait, as they do after its start.
    pub fn begin_for_forwards(&mut self, now_ticks: u64, config: &NodeConfig) {
        self.forwarded_until_ticks = now_ticks + config.forward_timeout_ticks;
    }

    #[inline]
    pub(super) fn lasts(&self, now_ticks: u64) -> bool {
        now_ticks < self.until_ticks
    }
}

impl Node {
    /// The leader, unless it has just said that it has stepped down.
    #[inline]
    fn acting_leader(&self) -> Option<Leadership> {
        let leader = Leadership { node: self.raft.leader()?, term: self.raft.term() };
        let wait = &self.leader_wait;
        (!wait.lasts(self.now_ticks) || wait.former_leader != Some(leader)).then_some(leader)
    }

    /// The acting leader, if this node reaches it.
    #[inline]
    pub(crate) fn present_leader(&self) -> Option<Leadership> {
        self.acting_leader().filter(|it| it.node == self.raft.id() || self.peers.contains(it.node))
    }

    /// Whether requests wait for leadership to be settled: it is being transferred, or has just changed.
    #[inline]
    pub fn is_leadership_unsettled(&self) -> bool {
        let is_unsettled = self.leader_wait.lasts(self.now_ticks)
            || self.now_ticks < self.leader_wait.forwarded_until_ticks;
        self.raft.is_handing_over()
            || (is_unsettled && self.present_leader().is_none())
            || (self.raft.is_leader() && (!self.knows_users() || self.may_inherit_space()))
            || (self.raft.is_leader() && (self.may_inherit_guess() || self.is_below_floor()))
            // The scripts of a lost term return to their queues first, ahead of later requests.
            || self.has_lost_lanes()
    }

    #[inline]
    pub(super) fn choose_route(&self) -> Route {
        if self.is_leadership_unsettled() {
            return Route::Unsettled;
        }
        if self.raft.is_leader() {
            return Route::Here;
        }
        let Some(to) = self.present_leader().filter(|_| !self.is_below_floor()) else {
            return Route::Nowhere;
        };
        let is_behind =
            self.machine.applied() < self.read_indexes.behind_until || !self.has_state();
        Route::Leader { to, reads: if is_behind { ReadMode::AtLeader } else { ReadMode::Placed } }
    }

    /// Looks where new requests go now.
    #[inline]
    pub(super) fn follow_leader(&mut self) {
        let route = self.choose_route();
        if route != self.pipelines.route() || route == Route::Unsettled {
            self.change_route();
        }
    }

    #[cold]
    fn change_route(&mut self) {
        let has_leader = self.present_leader().is_some();
        if std::mem::replace(&mut self.leader_wait.had_leader, has_leader) && !has_leader {
            self.leader_wait.begin(self.now_ticks, &self.config);
        }
        let route = self.choose_route();
        if route != self.pipelines.route() {
            if route.takes_reads() {
                self.read_indexes.forget_questions();
            }
            self.pipelines.set_route(route);
        }
    }

    /// This leader has answered that it has stepped down. Requests wait until its successor says that it
    /// leads.
    pub(super) fn leader_has_left(&mut self, leader: Leadership) {
        if self.raft.leader() == Some(leader.node) && self.raft.term() == leader.term {
            self.leader_wait.former_leader = Some(leader);
            self.leader_wait.begin(self.now_ticks, &self.config);
        }
        self.follow_leader();
    }

    /// Whether a new request goes to a leader at once.
    pub fn reaches_leader(&self) -> bool {
        self.present_leader().is_some() && !self.is_leadership_unsettled()
    }

    /// Whether requests fail for lack of a leader.
    pub fn is_cut_off(&self) -> bool {
        self.present_leader().is_none() && !self.is_leadership_unsettled()
    }

    /// Whether requests wait for a leader, or may be repeated at the present one.
    #[inline]
    pub fn awaits_leader(&self) -> bool {
        let counts = self.pipelines.counts();
        let oldest = self.pipelines.oldest_id().and_then(|id| self.pipelines.in_flight(id));
        !self.reaches_leader()
            || counts.unsent + counts.in_doubt > 0
            || oldest.is_some_and(|(_, attempt)| Some(attempt.to) != self.present_leader())
    }
}
