//! Leadership transfer (thesis 3.10), for a leader that shuts down or is told to hand over. It waits
//! until another voter has its whole log, and then tells that voter to begin an election at once.
//! Meanwhile it accepts no proposals, so that the successor can catch up. If the handover does not
//! succeed within the longest election timeout, the leader goes on as before.
//!
//! A voter that has lost entries may not begin an election, and its answers do not show when it may
//! again. But it keeps answering the leader, which a candidate does not. So the leader tells it a second
//! time, as the voter may have become whole meanwhile. Then it tells the next voter.

use super::role::{Leadership, RoleState};
use super::{Message, NodeId, Raft, Round};
use std::fmt;

/// How often the leader tells one successor before it tries another.
const TOLD_MAX: u32 = 2;
/// The priority of a node that reports none.
pub const DEFAULT_PRIORITY: u8 = 1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Handover {
    to: NodeId,
    /// The operator chose it: the leader does not try another.
    is_chosen: bool,
    elapsed_ticks: u32,
    /// The successor was told to begin its election before this round. If it answers a message of this
    /// round, it has not begun.
    told: Option<Round>,
    told_times: u32,
    /// Voters that were told, and have not begun.
    passed_over: Vec<NodeId>,
}

/// Why leadership is not handed over.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HandoverError {
    NotLeader,
    /// It is under way already, to another node.
    UnderWay,
    /// The successor has to be a voter other than the leader.
    NotAVoter,
    /// The leader has not heard from that voter lately, or from any.
    Silent,
}

impl fmt::Display for HandoverError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            HandoverError::NotLeader => "this node is not the leader",
            HandoverError::UnderWay => "leadership is being handed over already; try again",
            HandoverError::NotAVoter => "only another voter can become the leader",
            HandoverError::Silent => "no voter that could take over was heard from lately",
        })
    }
}

impl Raft {
    /// Whether the successor has the whole log on disk, and was not yet told to begin its election. That
    /// election ignores the promises on which the read leases of followers rest.
    #[inline]
    pub(super) fn may_tell_successor(&self) -> bool {
        let RoleState::Leader(Leadership { handover: Some(handover), .. }) = &self.role else {
            return false;
        };
        handover.told.is_none()
            && self.match_index(handover.to) == self.log.last().index
            && self.lease_holders().next().is_none()
    }

    /// Hands over to this voter, or to the one whose log lacks least. Returns the successor. The
    /// handover has succeeded once that node leads.
    pub fn hand_over(&mut self, to: Option<NodeId>) -> Result<NodeId, HandoverError> {
        let RoleState::Leader(leadership) = &self.role else {
            return Err(HandoverError::NotLeader);
        };
        if let Some(handover) = &leadership.handover {
            let is_same = to.is_none_or(|to| to == handover.to);
            return if is_same { Ok(handover.to) } else { Err(HandoverError::UnderWay) };
        }
        let to = match to {
            Some(to) if !self.other_voters().any(|id| id == to) => {
                return Err(HandoverError::NotAVoter);
            }
            Some(to) if !self.was_heard_lately(to) => return Err(HandoverError::Silent),
            Some(_) => to,
            None => None,
        };
        let is_chosen = to.is_some();
        let to = to.or_else(|| self.best_successor(&[])).ok_or(HandoverError::Silent)?;
        if let RoleState::Leader(leadership) = &mut self.role {
            let (elapsed_ticks, told, told_times, passed_over) = (0, None, 0, Vec::new());
            let handover = Handover { to, is_chosen, elapsed_ticks, told, told_times, passed_over };
            leadership.handover = Some(handover);
        }
        self.recall_leases();
        Ok(to)
    }

    /// Whether a handover is under way.
    pub fn is_handing_over(&self) -> bool {
        matches!(&self.role, RoleState::Leader(leadership) if leadership.handover.is_some())
    }

    pub fn note_priority(&mut self, follower: NodeId, priority: u8) {
        if let RoleState::Leader(leadership) = &mut self.role {
            leadership.progress.entry(follower).and_modify(|peer| peer.priority = priority);
        }
    }

    pub fn note_unreached(&mut self, follower: NodeId, reported: &[NodeId]) {
        let voters = self.other_voters().filter(|id| reported.contains(id)).collect();
        if let RoleState::Leader(leadership) = &mut self.role {
            leadership.progress.entry(follower).and_modify(|peer| peer.unreached = voters);
        }
    }

    /// Whether this follower reaches every voter that the leader reaches. Either end of a link may
    /// report that it is broken, because older releases report nothing.
    pub fn reaches_same_voters(&self, follower: NodeId) -> bool {
        let RoleState::Leader(leadership) = &self.role else { return false };
        let misses =
            |from, to| leadership.progress.get(&from).is_some_and(|it| it.unreached.contains(&to));
        let mut reached = self.other_voters().filter(|id| self.was_heard_lately(*id));
        reached.all(|id| !misses(follower, id) && !misses(id, follower))
    }

    /// Among the voters heard from lately: one that reaches the others, then the one with the highest
    /// priority, then the one whose log lacks least.
    fn best_successor(&self, passed_over: &[NodeId]) -> Option<NodeId> {
        let RoleState::Leader(leadership) = &self.role else { return None };
        self.other_voters()
            .filter(|id| self.was_heard_lately(*id) && !passed_over.contains(id))
            .max_by_key(|id| {
                let peer = leadership.progress.get(id)?;
                let merit = (self.reaches_same_voters(*id), peer.priority);
                Some((self.has_caught_up(*id).then_some(merit), peer.match_index))
            })
    }

    pub(super) fn tick_handover(&mut self) {
        let RoleState::Leader(leadership) = &mut self.role else { return };
        leadership.handover.take_if(|handover| {
            handover.elapsed_ticks += 1;
            handover.elapsed_ticks >= self.config.election_ticks_max
        });
        // A failed transfer has ended the read lease for this term, so the leader succeeds itself.
        if leadership.lease.is_given_up
            && leadership.handover.is_none()
            && self.has_lease_reads()
            && self.is_majority(|id| self.was_heard_lately(id))
            && self.may_campaign()
        {
            self.become_follower(self.hard_state.term, None);
            self.campaign(true);
        }
    }

    /// Tells the successor to begin its election, as soon as it has the whole log on disk.
    pub(super) fn hand_over_if_level(&mut self) {
        let term = self.hard_state.term;
        if self.may_tell_successor()
            && let RoleState::Leader(leadership) = &mut self.role
            && let Some(handover) = &mut leadership.handover
        {
            // Every message of this round leaves after this one.
            handover.told = Some(leadership.reads.next_round());
            handover.told_times += 1;
            leadership.progress.values_mut().for_each(|peer| peer.owes_message = true);
            let to = handover.to;
            leadership.lease.give_up();
            self.send(to, Message::TimeoutNow { term });
        }
    }

    /// This follower has answered a message of that round. If the leader had told it to take over
    /// before, it has not done so.
    pub(super) fn notice_declined_handover(&mut self, from: NodeId, round: Round) {
        let RoleState::Leader(leadership) = &mut self.role else { return };
        let is_declined = |handover: &Handover| {
            handover.to == from && handover.told.is_some_and(|told| round >= told)
        };
        let Some(mut handover) = leadership.handover.take_if(|handover| is_declined(handover))
        else {
            return;
        };
        handover.told = None;
        if handover.told_times < TOLD_MAX {
            leadership.handover = Some(handover);
        } else {
            self.pass_over_successor(handover);
        }
    }

    /// The connection to this follower is gone. If it was the successor, the leader stops waiting for
    /// it.
    pub(super) fn notice_lost_successor(&mut self, peer: NodeId) {
        let RoleState::Leader(leadership) = &mut self.role else { return };
        if let Some(handover) = leadership.handover.take_if(|handover| handover.to == peer) {
            self.pass_over_successor(handover);
        }
    }

    /// Chooses the next successor, unless the operator chose this one. If there is none, this node goes
    /// on as the leader.
    fn pass_over_successor(&mut self, mut handover: Handover) {
        handover.passed_over.push(handover.to);
        (handover.told, handover.told_times) = (None, 0);
        let next = self.best_successor(&handover.passed_over).filter(|_| !handover.is_chosen);
        if let (Some(next), RoleState::Leader(leadership)) = (next, &mut self.role) {
            leadership.handover = Some(Handover { to: next, ..handover });
        }
    }

    /// A leader that is no voter steps down, and tells a successor to begin an election at once.
    pub(super) fn leave_office(&mut self) {
        if let Some(successor) = self.best_successor(&[]) {
            self.send(successor, Message::TimeoutNow { term: self.hard_state.term });
        }
        self.become_follower(self.hard_state.term, None);
    }

    /// No pre-vote: the leader itself wants the election.
    pub(super) fn handle_timeout_now(&mut self, from: NodeId) {
        let is_led = match self.role {
            RoleState::Follower { leader } => leader.is_none_or(|id| id == from),
            _ => false,
        };
        if is_led && self.may_campaign() && !self.avoids_leadership {
            self.campaign(true);
        }
    }
}
