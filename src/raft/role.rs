//! The role of a node, with the data that only this role has, and the transitions between roles. They
//! are those of Figure 4 of the paper, with the pre-candidate of thesis 9.6 before the candidate.

use super::granted_leases::Grants;
use super::handover::Handover;
use super::progress::Progress;
use super::read::Reads;
use super::read_lease::ReadLease;
use super::{Entry, Index, NodeId, Raft, Term};
use raftkv_util::vec_map::VecMap;

/// The answers to a request for votes, by voter.
pub type Votes = VecMap<NodeId, bool>;

/// The role of a node, as others see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
    PreCandidate,
    Candidate,
    /// A member without a vote.
    Learner,
    /// It belongs to no cluster yet.
    Waiting,
    /// It has left its cluster.
    Removed,
}

#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a node has one, and a leader reads it for every request"
)]
pub enum RoleState {
    Follower { leader: Option<NodeId> },
    PreCandidate { votes: Votes },
    Candidate { votes: Votes },
    Leader(Leadership),
}

#[derive(Debug)]
pub struct Leadership {
    /// Every other member, and removed ones until their removal is committed.
    pub progress: VecMap<NodeId, Progress>,
    /// The no-op that the term began with. Until it is committed, the leader does not know what is.
    pub first_index: Index,
    pub reads: Reads,
    pub lease: ReadLease,
    pub grants: Grants,
    pub heartbeat_elapsed_ticks: u32,
    pub quorum_elapsed_ticks: u32,
    /// Payload and overhead of the entries that are proposed and not yet committed.
    pub uncommitted_bytes: usize,
    /// The commit index at the last quorum check. A learner that has the log up to there has caught up.
    pub catch_up_index: Index,
    /// A handover is under way. The leader accepts no proposals.
    pub handover: Option<Handover>,
}

impl Role {
    pub const ALL: [Role; 7] = [
        Role::Leader,
        Role::Follower,
        Role::Learner,
        Role::Candidate,
        Role::PreCandidate,
        Role::Waiting,
        Role::Removed,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Role::Leader => "leader",
            Role::Follower => "follower",
            Role::PreCandidate => "pre-candidate",
            Role::Candidate => "candidate",
            Role::Learner => "learner",
            Role::Waiting => "waiting",
            Role::Removed => "removed",
        }
    }
}

impl Raft {
    /// Section 5.1: "if one server's current term is smaller than the other's, then it updates its
    /// current term to the larger value"; candidates and leaders revert to followers.
    pub(super) fn become_follower(&mut self, term: Term, leader: Option<NodeId>) {
        assert!(term >= self.hard_state.term, "terms never decrease");
        if term > self.hard_state.term {
            self.set_term(term, None);
        }
        let is_news = leader.is_some() && self.leader() != leader;
        let was_leader = self.is_leader();
        if let RoleState::Leader(leadership) = &mut self.role {
            self.aborted_reads.extend(leadership.reads.take_all());
        }
        self.role = RoleState::Follower { leader };
        if leader.is_some() {
            self.hurried_attempts = 0;
            self.log_ends.reported.clear();
        }
        if was_leader {
            // Its own announcement says nothing about a second disk.
            self.announced = Default::default();
        }
        // A newer term alone does not restart the timer, or nodes that cannot win could hold back those
        // that can. Figure 2 restarts it only when a leader is heard or a vote is given. A leader had no
        // timer running, so it starts one now.
        if is_news || was_leader {
            self.restart_election_timer();
        }
    }

    pub(super) fn become_pre_candidate(&mut self) {
        self.role = RoleState::PreCandidate { votes: Votes::from_iter([(self.config.id, true)]) };
        self.restart_election_timer();
    }

    /// The vote for itself counts only once it is on disk: see `Raft::persisted`.
    pub(super) fn become_candidate(&mut self) {
        self.set_term(self.hard_state.term + 1, Some(self.config.id));
        self.role = RoleState::Candidate { votes: Votes::new() };
        self.restart_election_timer();
    }

    pub(super) fn become_leader(&mut self) {
        self.assert_may_take_office();
        self.elections.won += 1;
        self.log_ends.reported.clear();
        let next_index = self.log.last().index + 1;
        self.role = RoleState::Leader(Leadership {
            progress: self.other_members().map(|id| (id, Progress::new(next_index))).collect(),
            first_index: next_index,
            reads: Reads::default(),
            lease: ReadLease::default(),
            grants: Grants::default(),
            heartbeat_elapsed_ticks: 0,
            quorum_elapsed_ticks: 0,
            uncommitted_bytes: 0,
            catch_up_index: next_index,
            handover: None,
        });
        self.hurried_attempts = 0;
        // Section 8: "each leader commit[s] a blank no-op entry into the log at the start of its term".
        let (term, payload) = (self.hard_state.term, self.first_payload());
        self.append_entry(Entry { term, index: next_index, payload });
    }

    fn set_term(&mut self, term: Term, voted_for: Option<NodeId>) {
        self.announced = Default::default();
        self.held_lease = Default::default();
        self.stretches.begin_term();
        self.heard_commit = self.heard_commit.min(self.commit_index);
        self.hard_state.term = term;
        self.hard_state.voted_for = voted_for;
        self.hard_state_unwritten = true;
    }
}
