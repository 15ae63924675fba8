//! How nodes join, and how leadership is handed over. `founding.rs` is how a cluster begins.
//!
//! *Joining.* A node with an empty disk that finds a cluster applies to join. Any member passes the
//! application on to the leader. The leader admits the node as a learner, and makes it a voter once it
//! has caught up.
//!
//! If a member already has the name of the new node, that member has lost its disk. The log entry that
//! admits the new node also removes the old one. That is final, as nobody may vote twice. The leader
//! makes one change at a time.

use super::requests::failure;
use super::{DiskSpace, Node, Origin, PeerMessage, PendingWrite, Standing};
use crate::kv::{Answer, FailureCode, FeatureLevel, Limits, MemberRequest, NEWEST_LEVEL};
use crate::raft::{
    ChangeError, Distrust, HandoverError, Membership, MembershipChange, NodeId, Term, number,
};
use std::rc::Rc;

/// How many nodes may wait to be admitted. The leader ignores further applications until there is room.
const APPLICANTS_MAX: usize = 32;

/// Another node, as it introduces itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    pub id: NodeId,
    pub name: String,
    /// `host:port` where others reach it.
    pub address: String,
    pub standing: Standing,
    /// The longest keys and values that it accepts from clients. `None` if it did not say: a node of
    /// version 0.1.0 that dials does not.
    pub limits: Option<Limits>,
    /// The newest version of the protocol that both sides speak.
    pub version: FeatureLevel,
}

/// From this version on, nodes tell each other when their standing changes, answer questions about it,
/// and pass on what clients publish.
pub const STANDING_VERSION: FeatureLevel = 3;

impl Peer {
    pub fn tells_standing(&self) -> bool {
        self.version >= STANDING_VERSION
    }
}

/// A node that applies to join.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Applicant {
    pub id: NodeId,
    pub name: String,
    pub address: String,
}

/// An application to join. It comes again and again while the node is connected to a member.
#[derive(Debug)]
pub(super) struct Application {
    applicant: Applicant,
    first_ticks: u64,
    last_ticks: u64,
}

/// A peer with a working connection.
#[derive(Debug)]
pub(super) struct Connected {
    pub peer: Peer,
    /// Requests up to this id came before this connection.
    pub since_id: u64,
    /// This node has sent it the founding over this connection.
    pub is_told: bool,
    /// What this node has said of its own standing since it was connected.
    pub told: Option<Standing>,
    /// The room on its disk, as last reported. Version 0.1.0 does not report it.
    pub disk: Option<DiskSpace>,
    /// Its port for HTTP only; 0 if it has none or has not said.
    pub http_port: u16,
    /// It wants to stay a learner, as it has last reported.
    pub stays_learner: bool,
}

/// A transfer of leadership that a client waits for.
#[derive(Debug)]
pub(super) struct PendingTransfer {
    pub origin: Origin,
    pub term: Term,
    pub deadline_ticks: u64,
}

impl Node {
    /// Whether another node may take part in the consensus of this one's cluster. Members may, also
    /// while their removal or admission is not known to be committed. So may former members, which have
    /// yet to hear of it. Nodes that say they belong to the same cluster may too, as this node may be
    /// too far behind to know them.
    pub(super) fn check_sender(&self, from: NodeId) -> Result<(), Distrust> {
        // Nodes of version 0.1.0 do not say when they have joined. So removed ones look like strangers.
        if !self.raft.is_founded() || self.raft.membership().was_removed(from) {
            return Ok(());
        }
        let ours = self.raft.membership().cluster_id;
        match self.connected.get(&from).map(|connected| connected.peer.standing) {
            Some(Standing::Member { cluster_id }) if cluster_id == ours => Ok(()),
            Some(Standing::Member { .. }) => Err(Distrust::OtherCluster),
            _ if self.raft.knows_member(from) => Ok(()),
            _ => Err(Distrust::Stranger),
        }
    }

    pub fn peer_connected(&mut self, peer: Peer) {
        self.raft.peer_connected(peer.id);
        self.note_limits(&peer);
        self.connected.insert(
            peer.id,
            Connected {
                peer,
                since_id: self.last_id,
                is_told: false,
                told: None,
                disk: None,
                http_port: 0,
                stays_learner: false,
            },
        );
    }

    /// Voters that came back with an empty disk: a node with the same number and another id is
    /// connected.
    pub fn voters_with_empty_disks(&self) -> Vec<&str> {
        let came_back_empty = |id: NodeId| {
            let is_empty =
                |peer: &Peer| matches!(peer.standing, Standing::Empty | Standing::Contacted);
            self.connected_as(number(id)).is_some_and(|peer| peer.id != id && is_empty(peer))
        };
        let members = self.raft.membership().members.iter();
        let lost = members.filter(|(id, member)| member.is_voter && came_back_empty(**id));
        lost.map(|(_, member)| member.name.as_str()).collect()
    }

    /// The port at which another node serves HTTP only, if it is connected and has said so.
    pub fn http_port_of(&self, id: NodeId) -> Option<u16> {
        self.connected.get(&id).map(|connected| connected.http_port).filter(|port| *port > 0)
    }

    pub(super) fn connected_as(&self, at: u64) -> Option<&Peer> {
        self.connected.values().map(|connected| &connected.peer).find(|peer| number(peer.id) == at)
    }

    /// A connected node at this address that is no member.
    pub fn waiting_at(&self, address: &str) -> Option<&Peer> {
        let mut peers = self.connected.values().map(|connected| &connected.peer);
        peers.find(|peer| peer.address == address && !self.raft.membership().contains(peer.id))
    }

    pub(super) fn tick_members(&mut self) {
        self.found_if_all_are_empty();
        self.tell_standing();
        self.spread_founding();
        if self.raft.is_founded()
            && self.now_ticks.is_multiple_of(u64::from(self.config.raft.heartbeat_ticks))
        {
            self.pass_on_applications();
        }
        let membership = Rc::clone(self.raft.membership());
        let is_over = |id: NodeId| membership.contains(id) || membership.was_removed(id);
        let expired =
            self.now_ticks.checked_sub(2 * u64::from(self.config.raft.election_ticks_max));
        self.applicants.retain(|id, application| {
            expired.is_none_or(|expired| application.last_ticks > expired) && !is_over(*id)
        });
        if self.config.auto_members {
            self.admit();
        }
        self.tick_transfer();
        self.go_on_leaving();
    }

    /// Tells the leader, again and again, which connected nodes want to join. These are empty nodes,
    /// and nodes that have a part of this cluster's log but are no members. A leader admitted the
    /// latter and could not commit that.
    fn pass_on_applications(&mut self) {
        let membership = Rc::clone(self.raft.membership());
        let may_apply = |standing: Standing| match standing {
            Standing::Empty | Standing::Contacted => true,
            Standing::Member { cluster_id } => cluster_id == membership.cluster_id,
            Standing::Lost => false,
        };
        let applicants: Vec<Applicant> = self
            .connected
            .values()
            .map(|connected| &connected.peer)
            .filter(|peer| may_apply(peer.standing))
            .filter(|peer| !membership.contains(peer.id) && !membership.was_removed(peer.id))
            .map(|Peer { id, name, address, .. }| Applicant {
                id: *id,
                name: name.clone(),
                address: address.clone(),
            })
            .collect();
        for applicant in applicants {
            match self.raft.leader() {
                Some(leader) if leader == self.raft.id() => self.note_applicant(applicant),
                Some(leader) => self.messages.push((leader, PeerMessage::Applies(applicant))),
                None => {}
            }
        }
    }

    pub(super) fn note_applicant(&mut self, applicant: Applicant) {
        let known = self.applicants.get(&applicant.id);
        // Operators name members, so no two may have one name.
        let namesake = self.raft.membership().named(&applicant.name);
        let is_free = namesake.is_none_or(|id| number(id) == number(applicant.id));
        let has_room = known.is_some() || self.applicants.len() < APPLICANTS_MAX;
        if self.raft.is_leader() && is_free && has_room {
            let last_ticks = self.now_ticks;
            let first_ticks = known.map_or(last_ticks, |application| application.first_ticks);
            let application = Application { applicant, first_ticks, last_ticks };
            self.applicants.insert(application.applicant.id, application);
        }
    }

    /// At the leader: the nodes that wait to be admitted.
    pub fn applicants(&self) -> impl Iterator<Item = &Applicant> {
        self.applicants.values().map(|application| &application.applicant)
    }

    /// The leader makes the next automatic change, if one is due.
    fn admit(&mut self) {
        if !self.raft.is_leader() || !self.raft.membership_is_committed() {
            return;
        }
        let membership = Rc::clone(self.raft.membership());
        let learner = membership
            .members
            .iter()
            .find(|(id, member)| !member.is_voter && self.may_vote(**id))
            .map(|(id, _)| *id);
        let change = match learner {
            Some(id) => Some(MembershipChange::Promote { id }),
            None => self
                .applicants
                .values()
                .find(|application| self.may_come_in(&membership, application))
                .map(|application| addition(&membership, &application.applicant)),
        };
        // If it cannot be made now, the next tick tries again.
        if let Some(change) = change {
            self.raft.propose_change(&change).ok();
        }
    }

    /// Whether a learner may become a voter without being asked. A node says whether it wants that,
    /// except those of version 0.1.0.
    fn may_vote(&self, id: NodeId) -> bool {
        let wants = |known: &Connected| {
            (known.disk.is_some() || !known.peer.tells_standing()) && !known.stays_learner
        };
        self.raft.has_caught_up(id) && self.connected.get(&id).is_some_and(wants)
    }

    /// Whether a node may join now. It has to stay connected for an election timeout, so a port scanner
    /// becomes no member. If a member has the same name, the node must wait until that member is surely
    /// gone. Two processes may run under one name, and then the member stays.
    fn may_come_in(&self, membership: &Membership, application: &Application) -> bool {
        let Application { applicant, first_ticks, last_ticks } = application;
        let lost = membership.numbered(number(applicant.id));
        last_ticks - first_ticks >= u64::from(self.config.raft.election_ticks_max)
            && self.can_apply_log(applicant.id)
            && !membership.contains(applicant.id)
            && !membership.was_removed(applicant.id)
            && lost.is_none_or(|lost| {
                let patience = 2 * self.config.raft.election_ticks_max;
                lost != self.raft.id()
                    && !self.connected.contains_key(&lost)
                    && self.raft.silent_ticks(lost).is_some_and(|silent| silent >= patience)
            })
    }

    // By hand.

    pub(super) fn change_members(&mut self, origin: Origin, request: MemberRequest) {
        let membership = Rc::clone(self.raft.membership());
        let named = |name: &str| membership.named(name).ok_or(ChangeError::NotAMember);
        let change = match &request {
            MemberRequest::Transfer { to } => return self.transfer(origin, to.as_deref()),
            MemberRequest::Add { name } if membership.named(name).is_some() => {
                Err(ChangeError::AlreadyMember)
            }
            MemberRequest::Add { name } => {
                let applicant = self.applicants().find(|applicant| applicant.name == *name);
                let Some(applicant) = applicant else {
                    let what = format!("{name} does not wait to join: start it first");
                    return self.not_possible(origin, what);
                };
                Ok(addition(&membership, applicant))
            }
            MemberRequest::Promote { name } => {
                named(name).map(|id| MembershipChange::Promote { id })
            }
            MemberRequest::Remove { name } => named(name).map(|id| MembershipChange::Remove { id }),
            MemberRequest::Level { level } => match self.check_new_level(*level) {
                Ok(level) => Ok(MembershipChange::Agree { level }),
                Err(failure) => return self.answer(origin, Answer::Failed(failure)),
            },
        };
        match change.and_then(|change| self.raft.propose_change(&change)) {
            Ok(position) => {
                if let MemberRequest::Level { .. } = request {
                    self.newer.proposed(position.index, NEWEST_LEVEL);
                }
                let write = PendingWrite { term: position.term, origin, work: 0, growth_bytes: 0 };
                self.writes.insert(position.index, write);
            }
            Err(ChangeError::NotLeader) => self.fail_not_leader(origin),
            Err(error) => self.not_possible(origin, format!("{}: {error}", called(&request))),
        }
    }

    fn not_possible(&mut self, origin: Origin, what: String) {
        let failure = failure(FailureCode::NotPossible, format!("{what}; nothing was done"));
        self.answer(origin, Answer::Failed(failure));
    }

    fn transfer(&mut self, origin: Origin, to: Option<&str>) {
        let membership = Rc::clone(self.raft.membership());
        let to = match to.map(|name| (name, membership.named(name))) {
            Some((name, None)) => {
                return self.not_possible(origin, format!("{name} is not a member"));
            }
            Some((_, Some(id))) if id == self.raft.id() => {
                let (index, leader) = (self.raft.commit_index(), number(id));
                return self.answer(origin, Answer::Member { index, leader });
            }
            Some((_, Some(id))) => Some(id),
            None => None,
        };
        if self.transfer.is_some() {
            return self
                .not_possible(origin, "leadership is being handed over already".to_string());
        }
        let term = self.raft.term();
        match self.hand_over(to) {
            Ok(deadline_ticks) => {
                self.transfer = Some(PendingTransfer { origin, term, deadline_ticks });
            }
            Err(error) => self.not_possible(origin, error.to_string()),
        }
    }

    /// New requests wait meanwhile. Returns until which tick at most.
    pub fn hand_over(&mut self, to: Option<NodeId>) -> Result<u64, HandoverError> {
        self.raft.hand_over(to)?;
        self.wait_for_leader();
        Ok(self.held_until_ticks)
    }

    /// The process is about to end. A leader hands over, and new requests are refused, so that clients
    /// go to another node. Returns whether it hands over.
    pub fn leave(&mut self) -> bool {
        self.is_leaving = true;
        self.hand_over(None).is_ok()
    }

    fn tick_transfer(&mut self) {
        let Some(transfer) = &self.transfer else { return };
        let (term, own) = (self.raft.term(), self.raft.id());
        let outcome = match self.raft.leader() {
            Some(leader) if term > transfer.term && leader != own => {
                Ok((self.raft.commit_index(), number(leader)))
            }
            Some(leader) if leader == own && !self.raft.is_handing_over() => {
                let what = "the successor did not take over in time, and nothing has changed";
                Err(failure(FailureCode::NotPossible, what.to_string()))
            }
            _ if self.now_ticks >= transfer.deadline_ticks => {
                let what = "the leader has stepped down, and no other one is known yet; ask for \
                    the status";
                Err(failure(FailureCode::OutcomeUnknown, what.to_string()))
            }
            _ => return,
        };
        let transfer = self.transfer.take().expect("it was just there");
        let answer = match outcome {
            Ok((index, leader)) => Answer::Member { index, leader },
            Err(failure) => Answer::Failed(failure),
        };
        self.answer(transfer.origin, answer);
    }
}

fn addition(membership: &Membership, applicant: &Applicant) -> MembershipChange {
    let Applicant { id, name, address } = applicant.clone();
    let replaces = membership.numbered(number(id));
    MembershipChange::AddLearner { id, name, address, replaces }
}

fn called(request: &MemberRequest) -> &str {
    match request {
        MemberRequest::Add { name }
        | MemberRequest::Promote { name }
        | MemberRequest::Remove { name } => name,
        MemberRequest::Transfer { to } => to.as_deref().unwrap_or("the leader"),
        MemberRequest::Level { .. } => "the level",
    }
}
