//! The members of the cluster, and how they change: one at a time (section 6; thesis 4.1 to 4.3).
//!
//! A membership is a log entry. A node uses the newest one in its log, committed or not (thesis 4.1: "a
//! server always uses the latest configuration in its log"). If that entry is truncated, the membership
//! before it is in force again.
//!
//! Two successive memberships differ in at most one voter, so their majorities overlap. For the same
//! reason a leader proposes a change only after it has committed an entry of its own term, and only
//! while no other change is uncommitted.
//!
//! A node is a member by its [`NodeId`], which was drawn when its data folder was made. A node that has
//! lost its disk comes back under the same name, but with a new id. No membership contains the new id,
//! so its votes do not count. Nobody expects it to keep the promises of the lost disk.

use super::progress::Progress;
use super::role::{Leadership, RoleState};
use super::{Entry, Index, NodeId, Payload, Position, Raft, Term, number};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::rc::Rc;

/// Members, learners included, of one cluster.
pub const MEMBERS_MAX: usize = 32;
/// How many removed nodes the cluster remembers, so that it can tell them. Nodes removed earlier are
/// treated as unknown.
pub const REMOVED_MAX: usize = 64;
/// Stands among the removed members while the level is held. The previous release takes it for a node
/// that it never meets, and so keeps it.
const HOLD_MARK: NodeId = 0xffff << 48 | 1 << 16;

/// The term of the founding entry. The first election begins the next term.
pub const FOUNDING_TERM: Term = 1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    /// Such as `raft-2`. Raft never looks at it.
    pub name: String,
    /// `host:port` as the node itself gave it: a hint.
    pub address: String,
    /// Counts for majorities; else it is a learner, which only follows.
    pub is_voter: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Membership {
    /// Drawn when the cluster was founded; 0: there is none.
    pub cluster_id: u64,
    pub members: BTreeMap<NodeId, Member>,
    /// Former members, oldest first.
    pub removed: VecDeque<NodeId>,
    /// What all members have agreed to understand, as a version of the protocol; 0: only what the first
    /// release does. Raft never looks at it.
    pub level: u16,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MembershipChange {
    /// Adds a node that follows, and that becomes a voter once it has caught up. The same entry removes
    /// `replaces`, whose place it takes.
    AddLearner {
        id: NodeId,
        name: String,
        address: String,
        replaces: Option<NodeId>,
    },
    /// A learner that has caught up becomes a voter.
    Promote {
        id: NodeId,
    },
    Remove {
        id: NodeId,
    },
    /// The members stay. See [`Membership::level`] and [`Membership::is_level_held`].
    Agree {
        level: u16,
        is_held: bool,
    },
}

/// Why a change is not made. Nothing was appended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeError {
    NotLeader,
    /// This leader has not yet committed an entry of its own term.
    TermNotBegun,
    /// Another change is not yet committed.
    UnderWay,
    /// The leader is handing over.
    HandingOver,
    AlreadyMember,
    /// A removed node cannot come back, because the others no longer count on what it acknowledged.
    WasRemoved,
    NotAMember,
    AlreadyVoter,
    /// The learner lacks too much of the log, or does not answer.
    NotCaughtUp,
    /// Too few of the voters that would be left were heard from lately.
    WouldLoseQuorum,
    TooMany,
}

impl fmt::Display for ChangeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ChangeError::NotLeader => "this node is not the leader",
            ChangeError::TermNotBegun => {
                "the leader has committed nothing in its term yet; try again"
            }
            ChangeError::UnderWay => "another change of the members is under way; try again",
            ChangeError::HandingOver => "the leader is handing over; try again",
            ChangeError::AlreadyMember => "it is a member already",
            ChangeError::WasRemoved => "it was removed; with an empty directory it can join again",
            ChangeError::NotAMember => "it is not a member",
            ChangeError::AlreadyVoter => "it is a voter already",
            ChangeError::NotCaughtUp => "it has not caught up with the log; try again later",
            ChangeError::WouldLoseQuorum => {
                "too few of the voters that would be left answer; start them first"
            }
            ChangeError::TooMany => "the cluster has as many members as it may have",
        })
    }
}

impl Membership {
    /// Voters without names or addresses, for callers that need none.
    pub fn of_voters(voters: impl IntoIterator<Item = NodeId>) -> Self {
        let voter = |id: NodeId| {
            let (name, address) = (id.to_string(), String::new());
            (id, Member { name, address, is_voter: true })
        };
        Membership { members: voters.into_iter().map(voter).collect(), ..Membership::default() }
    }

    /// Whether there is no cluster: nobody has founded one with this node, or admitted it to one.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub fn voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.iter().filter(|(_, member)| member.is_voter).map(|(id, _)| *id)
    }

    pub fn voter_count(&self) -> usize {
        self.voters().count()
    }

    pub fn is_voter(&self, id: NodeId) -> bool {
        self.members.get(&id).is_some_and(|member| member.is_voter)
    }

    pub fn contains(&self, id: NodeId) -> bool {
        self.members.contains_key(&id)
    }

    pub fn was_removed(&self, id: NodeId) -> bool {
        self.removed.contains(&id)
    }

    /// Whether an operator has chosen the level, which then does not rise by itself.
    pub fn is_level_held(&self) -> bool {
        self.removed.contains(&HOLD_MARK)
    }

    /// Its approximate size in the log, in bytes.
    #[cold]
    pub fn cost_bytes(&self) -> usize {
        let members = self.members.values();
        members.map(|member| member.name.len() + member.address.len() + 16).sum::<usize>()
            + self.removed.len() * 8
    }

    /// The member with that number. No two members share one.
    pub fn numbered(&self, at: u64) -> Option<NodeId> {
        self.members.keys().copied().find(|id| number(*id) == at)
    }

    /// The member of that name, if one has it.
    pub fn named(&self, name: &str) -> Option<NodeId> {
        self.members.iter().find(|(_, member)| member.name == name).map(|(id, _)| *id)
    }

    fn changed(&self, change: &MembershipChange) -> Result<Membership, ChangeError> {
        let (mut after, mut stays_held) = (self.clone(), self.is_level_held());
        after.removed.retain(|id| *id != HOLD_MARK);
        match change {
            MembershipChange::AddLearner { id, name, address, replaces } => {
                if self.contains(*id) {
                    return Err(ChangeError::AlreadyMember);
                }
                if self.was_removed(*id) {
                    return Err(ChangeError::WasRemoved);
                }
                if let Some(replaced) = replaces {
                    after.remove(*replaced)?;
                }
                if after.members.len() >= MEMBERS_MAX {
                    return Err(ChangeError::TooMany);
                }
                let (name, address) = (name.clone(), address.clone());
                after.members.insert(*id, Member { name, address, is_voter: false });
            }
            MembershipChange::Promote { id } => {
                let member = after.members.get_mut(id).ok_or(ChangeError::NotAMember)?;
                if std::mem::replace(&mut member.is_voter, true) {
                    return Err(ChangeError::AlreadyVoter);
                }
            }
            MembershipChange::Remove { id } => after.remove(*id)?,
            MembershipChange::Agree { level, is_held } => {
                (after.level, stays_held) = (*level, *is_held)
            }
        }
        after.removed.extend(stays_held.then_some(HOLD_MARK));
        if after.voter_count() == 0 {
            return Err(ChangeError::WouldLoseQuorum);
        }
        // In an entry, the level takes the place of a removed node. The leader keeps what others read.
        let room = REMOVED_MAX - usize::from(after.level != 0);
        after.removed.drain(..after.removed.len().saturating_sub(room));
        Ok(after)
    }

    fn remove(&mut self, id: NodeId) -> Result<(), ChangeError> {
        self.members.remove(&id).ok_or(ChangeError::NotAMember)?;
        self.removed.push_back(id);
        Ok(())
    }
}

/// The memberships in a node's log, oldest first, beginning with the last committed one. If the log has
/// none, the first comes from the state before the log.
#[derive(Debug)]
pub struct Memberships {
    /// Index of the entry, and what it says.
    known: Vec<(Index, Rc<Membership>)>,
}

impl Memberships {
    /// `first` is in force at `base`, before `entries`.
    pub fn new<'a>(
        base: Index,
        first: Rc<Membership>,
        entries: impl Iterator<Item = &'a Entry>,
    ) -> Self {
        let mut memberships = Memberships { known: vec![(base, first)] };
        entries.filter(|entry| entry.index > base).for_each(|entry| memberships.appended(entry));
        memberships
    }

    /// A snapshot has replaced the state up to `base`, where `first` is in force. The log after `base`
    /// stays, unless it is void.
    pub fn installed(&mut self, base: Index, first: Rc<Membership>, is_void: bool) {
        self.known.retain(|(at, _)| !is_void && *at > base);
        self.known.insert(0, (base, first));
    }

    pub fn newest(&self) -> &Rc<Membership> {
        &self.known.last().expect("there is always one").1
    }

    /// The newest committed membership, as far as this node knows.
    pub fn committed_one(&self) -> &Rc<Membership> {
        &self.known.first().expect("there is always one").1
    }

    /// The membership before the newest one, while the newest may still be truncated. After a restart a
    /// node does not know what is committed, but only the newest can be uncommitted.
    pub fn one_before(&self) -> Option<&Rc<Membership>> {
        let [.., (_, before), _] = &self.known[..] else { return None };
        Some(before)
    }

    pub fn newest_index(&self) -> Index {
        self.known.last().expect("there is always one").0
    }

    #[inline]
    pub fn appended(&mut self, entry: &Entry) {
        if let Payload::Members(membership) = &entry.payload {
            self.known.push((entry.index, Rc::clone(membership)));
        }
    }

    pub fn truncated_from(&mut self, index: Index) {
        let first_gone = self.known.partition_point(|(at, _)| *at < index).max(1);
        self.known.truncate(first_gone);
    }

    /// Memberships before the newest committed one can never be in force again.
    pub fn committed(&mut self, index: Index) {
        let newest = self.known.partition_point(|(at, _)| *at <= index).saturating_sub(1);
        self.known.drain(..newest);
    }
}

impl Raft {
    /// The members as of the newest entry that says so, committed or not.
    pub fn membership(&self) -> &Rc<Membership> {
        self.memberships.newest()
    }

    /// The members as of the newest committed entry that says so, as far as this node knows.
    pub fn committed_membership(&self) -> &Rc<Membership> {
        self.memberships.committed_one()
    }

    /// Whether the newest membership of this log contains the node, or the one before it, or the
    /// committed one.
    pub fn knows_member(&self, id: NodeId) -> bool {
        self.membership().contains(id)
            || self.committed_membership().contains(id)
            || self.memberships.one_before().is_some_and(|before| before.contains(id))
    }

    /// Whether this node belongs to a cluster. If not, its disk is new or has lost everything.
    pub fn is_founded(&self) -> bool {
        !self.membership().is_empty()
    }

    /// Whether a leader of this cluster can have sent these members. There is always a voter, and nobody
    /// changes the id. A node that belonged to a cluster without an id could not tell others of it.
    pub fn can_become(&self, membership: &Rc<Membership>) -> bool {
        let members = self.config.or_voters(Rc::clone(membership));
        let is_ours = match self.is_founded() {
            true => members.cluster_id == self.membership().cluster_id,
            false => members.cluster_id != 0,
        };
        is_ours && members.voter_count() > 0
    }

    /// Whether this node was removed for good. Only a committed removal counts: one that is not
    /// committed may be truncated, and until then the cluster may need this node.
    #[inline]
    pub fn is_removed(&self) -> bool {
        self.committed_membership().was_removed(self.config.id)
    }

    /// Index of the log entry that holds the newest membership.
    pub fn membership_index(&self) -> Index {
        self.memberships.newest_index()
    }

    /// Whether the newest membership is committed, as far as this node knows.
    pub fn membership_is_committed(&self) -> bool {
        self.memberships.newest_index() <= self.commit_index
    }

    /// Founds the cluster, with this node as one of its voters. The founding is the first entry of every
    /// member's log, and is the same on all. The log of this node must be empty. It may already have a
    /// term and a vote, as a crash can cut off the log and leave the vote.
    pub fn found(&mut self, membership: Rc<Membership>) {
        assert!(!self.is_founded() && self.log.last() == Position::default(), "the log is empty");
        assert!(membership.is_voter(self.config.id), "it is one of the voters");
        self.hard_state.term = self.hard_state.term.max(FOUNDING_TERM);
        self.hard_state_unwritten = true;
        let payload = Payload::Members(membership);
        self.append_entry(Entry { term: FOUNDING_TERM, index: 1, payload });
        self.restart_election_timer();
        // Nobody leads yet, so the first voter need not wait a full election timeout. It leaves the
        // others time to learn of the founding.
        if self.membership().voters().next() == Some(self.config.id) {
            self.election_timeout_ticks = 2 * self.config.heartbeat_ticks;
        }
    }

    /// At the leader: applies the change to the newest membership, and proposes the result.
    pub fn propose_change(&mut self, change: &MembershipChange) -> Result<Position, ChangeError> {
        self.check_ready_for_change()?;
        let after = self.membership().changed(change)?;
        if let MembershipChange::Promote { id } = change
            && !self.has_caught_up(*id)
        {
            return Err(ChangeError::NotCaughtUp);
        }
        self.propose_membership(after)
    }

    /// At the leader: proposes the same members, of which these have new addresses.
    pub fn propose_addresses(
        &mut self,
        moved: Vec<(NodeId, String)>,
    ) -> Result<Position, ChangeError> {
        self.check_ready_for_change()?;
        let mut after = Membership::clone(self.membership());
        for (id, address) in moved {
            after.members.get_mut(&id).ok_or(ChangeError::NotAMember)?.address = address;
        }
        self.propose_membership(after)
    }

    fn check_ready_for_change(&self) -> Result<(), ChangeError> {
        let RoleState::Leader(leadership) = &self.role else { return Err(ChangeError::NotLeader) };
        if leadership.handover.is_some() {
            return Err(ChangeError::HandingOver);
        }
        if self.commit_index < leadership.first_index {
            return Err(ChangeError::TermNotBegun);
        }
        if !self.membership_is_committed() {
            return Err(ChangeError::UnderWay);
        }
        Ok(())
    }

    fn propose_membership(&mut self, after: Membership) -> Result<Position, ChangeError> {
        let answering = after.voters().filter(|id| self.was_heard_lately(*id)).count();
        if answering < super::quorum::majority(after.voter_count()) {
            return Err(ChangeError::WouldLoseQuorum);
        }
        let position = Position { index: self.log.last().index + 1, term: self.hard_state.term };
        let payload = Payload::Members(Rc::new(after));
        let entry = Entry { term: position.term, index: position.index, payload };
        if let RoleState::Leader(leadership) = &mut self.role {
            leadership.uncommitted_bytes += entry.cost_bytes();
        }
        self.append_entry(entry);
        Ok(position)
    }

    /// Whether a learner could become a voter without delaying commits. By its last answer, it must have
    /// all that was committed an election timeout ago (thesis 4.2.1: it can catch up in a round of that
    /// length).
    pub fn has_caught_up(&self, id: NodeId) -> bool {
        match &self.role {
            RoleState::Leader(leadership) => leadership.progress.get(&id).is_some_and(|progress| {
                let target = leadership.catch_up_index.max(leadership.first_index);
                self.was_heard_lately(id) && progress.match_index >= target
            }),
            _ => false,
        }
    }

    /// At the leader: whether this node has answered within the shortest election timeout.
    pub fn was_heard_lately(&self, id: NodeId) -> bool {
        match &self.role {
            RoleState::Leader(_) if id == self.config.id => true,
            RoleState::Leader(leadership) => leadership.progress.get(&id).is_some_and(|peer| {
                peer.has_answered && peer.silent_ticks < self.config.election_ticks_min
            }),
            _ => false,
        }
    }

    /// At the leader: ticks since another member has answered, or since this leader began to ask it.
    pub fn silent_ticks(&self, id: NodeId) -> Option<u32> {
        match &self.role {
            RoleState::Leader(leadership) => {
                leadership.progress.get(&id).map(|peer| peer.silent_ticks)
            }
            _ => None,
        }
    }

    /// Every append goes through here, so that a membership is in force as soon as it is in the log.
    pub(super) fn append_entry(&mut self, entry: Entry) {
        let says_members = matches!(entry.payload, Payload::Members(_));
        self.memberships.appended(&entry);
        self.stretches.appended(&entry, entry.term == self.hard_state.term);
        self.log.append(entry);
        if says_members {
            self.members_changed();
        }
    }

    pub(super) fn truncate_log(&mut self, index: Index) {
        self.log.truncate_from(index);
        self.memberships.truncated_from(index);
        self.stretches.truncated_from(index);
    }

    /// A leader begins to send to new members. It keeps sending to removed members until their removal
    /// is committed, so that they learn of it.
    fn members_changed(&mut self) {
        let next_index = self.log.last().index;
        let others: Vec<NodeId> = self.other_members().collect();
        if let RoleState::Leader(leadership) = &mut self.role {
            for id in others {
                leadership.progress.entry(id).or_insert_with(|| Progress::new(next_index));
            }
        }
    }

    pub(super) fn other_members(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.membership().members.keys().copied().filter(|id| *id != self.config.id)
    }

    pub(super) fn other_voters(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.membership().voters().filter(|id| *id != self.config.id)
    }

    /// Counts the voters for which `holds`, and says whether they are a majority.
    pub(super) fn is_majority(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        let membership = self.membership();
        let count = membership.voters().filter(|id| holds(*id)).count();
        count >= super::quorum::majority(membership.voter_count())
    }

    /// The commit index has grown. If a removal is committed now, the leader tells the removed nodes
    /// with one last message. If the leader itself is no voter, it steps down (thesis 4.2.2).
    pub(super) fn membership_committed(&mut self) {
        self.memberships.committed(self.commit_index);
        if !self.membership_is_committed() {
            return;
        }
        let membership = Rc::clone(self.membership());
        let RoleState::Leader(Leadership { progress, .. }) = &mut self.role else { return };
        let leaving: Vec<NodeId> =
            progress.keys().copied().filter(|id| !membership.contains(*id)).collect();
        for id in leaving {
            self.send_last_append(id);
            let RoleState::Leader(Leadership { progress, .. }) = &mut self.role else { return };
            progress.remove(&id);
        }
        if !membership.is_voter(self.config.id) {
            self.leave_office();
        }
    }
}
