//! Who belongs to the cluster: how it begins ([`bootstrap`]), how nodes join ([`applicants`]), move
//! ([`addresses`]) and leave ([`departure`]), and how leadership moves on request ([`transfer`]).
//!
//! Each part keeps its own state, and sees the rest of the node only through a [`Cluster`].

mod addresses;
mod applicants;
mod bootstrap;
mod departure;
mod transfer;

pub use applicants::Applicant;
pub use raftkv_raft::Standing;

use super::answers::{failure, overloaded};
use super::peers::Peers;
use super::pipeline::LeaderWait;
use super::rebuild::lets_others_lead;
use super::submission::RequestIds;
use super::{DiskSpace, Node, NodeConfig, NodeMessage, Origin, Peer, PendingWrite};
use applicants::Applicants;
use bootstrap::Bootstrap;
use departure::Departure;
use raftkv_kv::{Answer, FailureCode, MemberRequest};
use raftkv_raft::{
    ChangeError, Distrust, HandoverError, Membership, MembershipChange, NodeId, Raft, Term, number,
};
use std::rc::Rc;
use transfer::{DiskTransfer, RequestedTransfer};

#[derive(Debug)]
pub(super) struct Members {
    bootstrap: Bootstrap,
    applicants: Applicants,
    transfer: RequestedTransfer,
    disk_transfer: DiskTransfer,
    departure: Departure,
    /// The process is about to exit, and refuses new requests.
    is_leaving: bool,
    /// The process will exit soon, and the node stays a member.
    is_stopping: bool,
}

impl Members {
    pub fn new(rng: fastrand::Rng) -> Self {
        Members {
            bootstrap: Bootstrap::new(rng),
            applicants: Applicants::default(),
            transfer: RequestedTransfer::default(),
            disk_transfer: DiskTransfer::default(),
            departure: Departure::default(),
            is_leaving: false,
            is_stopping: false,
        }
    }

    pub fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// Returns whether the leader has answered this node's own request for removal.
    pub fn take_answer(&mut self, id: u64, answer: &Answer) -> bool {
        self.departure.take_answer(id, answer)
    }

    /// Returns who has waited for a leadership transfer.
    pub fn abandon_transfer(&mut self) -> Option<Origin> {
        self.transfer.abandon()
    }
}

/// The rest of the node, as the parts of [`Members`] see it.
struct Cluster<'a> {
    raft: &'a mut Raft,
    peers: &'a mut Peers,
    config: &'a NodeConfig,
    now_ticks: u64,
    /// Ticks that were missed just before this one.
    missed_ticks: u64,
    ids: &'a mut RequestIds,
    leader_wait: &'a mut LeaderWait,
    messages: &'a mut Vec<(NodeId, NodeMessage)>,
}

impl Cluster<'_> {
    /// What may get lost is repeated as often as heartbeats are.
    fn is_heartbeat_due(&self) -> bool {
        self.now_ticks % u64::from(self.config.raft.heartbeat_ticks) <= self.missed_ticks
    }

    fn election_ticks_max(&self) -> u64 {
        u64::from(self.config.raft.election_ticks_max)
    }

    /// New requests wait meanwhile. Returns until which tick at most.
    fn transfer_leadership(&mut self, to: Option<NodeId>) -> Result<u64, HandoverError> {
        self.raft.hand_over(to)?;
        Ok(self.leader_wait.begin(self.now_ticks, self.config))
    }
}

impl Node {
    fn members_and_cluster(&mut self) -> (&mut Members, Cluster<'_>) {
        let (now_ticks, missed_ticks) = (self.now_ticks, self.missed_ticks.counted_lately);
        let Node { members, raft, peers, config, ids, leader_wait, messages, .. } = self;
        (
            members,
            Cluster { raft, peers, config, now_ticks, missed_ticks, ids, leader_wait, messages },
        )
    }

    // Inputs.

    pub(super) fn tick_members(&mut self) {
        self.update_candidacy();
        let (members, mut cluster) = self.members_and_cluster();
        members.bootstrap.tick(&mut cluster);
        members.applicants.tick(&mut cluster);
        // If the change cannot be made now, the next tick tries again.
        if let Some(change) = self.automatic_change() {
            self.raft.propose_change(&change).ok();
        }
        if let Some((origin, answer)) = self.members.transfer.poll(&self.raft, self.now_ticks) {
            self.answer(origin, answer);
        }
        let users = self.machine.users().version();
        let (members, mut cluster) = self.members_and_cluster();
        members.departure.tick(users, &mut cluster);
        addresses::record_moves(&mut cluster);
    }

    pub(super) fn transfer_if_disk_is_low(&mut self) {
        let is_disk_low = self.capacity.is_disk_low();
        let (members, mut cluster) = self.members_and_cluster();
        members.disk_transfer.tick(is_disk_low, &mut cluster);
    }

    /// Begins a leadership transfer to this voter, if it could take over now. Returns whether it has
    /// begun.
    pub fn transfer_if_fit(&mut self, voter: NodeId) -> bool {
        !self.raft.is_handing_over()
            && self
                .raft
                .match_indexes()
                .into_iter()
                .any(|(id, index)| id == voter && index >= self.raft.commit_index())
            && transfer::may_lead(voter, &self.raft, &self.peers)
            && self.raft.reaches_same_voters(voter)
            && self.members_and_cluster().1.transfer_leadership(Some(voter)).is_ok()
    }

    /// At the leader: a follower has reported its `--leader-priority`.
    pub fn note_priority(&mut self, follower: NodeId, priority: u8) {
        self.raft.note_priority(follower, priority);
    }

    /// At the leader: a follower has reported its [`Node::unreached_voters`].
    pub fn note_unreached(&mut self, follower: NodeId, voters: &[NodeId]) {
        self.raft.note_unreached(follower, voters);
    }

    /// The other voters that do not answer this node. A connection that is open may carry nothing, or
    /// only in one direction, so it takes a round trip to tell.
    pub fn unreached_voters(&self) -> Vec<NodeId> {
        let is_reached = |id| self.peers.contains(id) && self.clocks.has_answered_lately(id);
        let others = self.raft.membership().voters().filter(|id| *id != self.raft.id());
        others.filter(|id| !is_reached(*id)).collect()
    }

    /// Whether this voter would take over within an election timeout, and cut nobody off. A distant one
    /// always lags.
    pub fn could_transfer_to(&self, voter: NodeId) -> bool {
        !self.raft.is_handing_over()
            && self.raft.has_caught_up(voter)
            && self.raft.reaches_same_voters(voter)
            && transfer::may_lead(voter, &self.raft, &self.peers)
    }

    pub(super) fn accept_first_entry(&mut self, first: Rc<Membership>) {
        bootstrap::accept_first_entry(first, &mut self.raft);
    }

    pub(super) fn add_applicant(&mut self, applicant: Applicant) {
        if self.keeps_nothing() {
            return;
        }
        self.members.applicants.add(applicant, &self.raft, self.now_ticks);
    }

    pub(super) fn send_standing(&mut self, to: NodeId, question: u64) {
        bootstrap::answer_question(to, question, &mut self.members_and_cluster().1);
    }

    pub(super) fn learn_standing(
        &mut self,
        from: NodeId,
        question: u64,
        standing: Standing,
    ) -> Result<(), Distrust> {
        let (members, mut cluster) = self.members_and_cluster();
        members.bootstrap.learn_standing(from, question, standing, &mut cluster)
    }

    /// Whether another node may take part in the consensus of this one's cluster. Members may, also
    /// while their removal or admission is not known to be committed. So may former members, which have
    /// yet to hear of it. Nodes that say they belong to the same cluster may too, as this node may be
    /// too far behind to know them.
    pub(super) fn check_sender(&self, from: NodeId) -> Result<(), Distrust> {
        if !self.raft.is_founded() || self.raft.membership().was_removed(from) {
            return Ok(());
        }
        let ours = self.raft.membership().cluster_id;
        match self.peers.get(from).map(|peer| peer.standing) {
            Some(Standing::Member { cluster_id }) if cluster_id == ours => Ok(()),
            Some(Standing::Member { .. }) => Err(Distrust::OtherCluster),
            _ if self.raft.knows_member(from) => Ok(()),
            _ => Err(Distrust::Stranger),
        }
    }

    /// At the leader: the raise, promotion or admission that is due.
    fn automatic_change(&self) -> Option<MembershipChange> {
        let (raft, membership) = (&self.raft, self.raft.membership());
        if !raft.is_leader() || !raft.membership_is_committed() {
            return None;
        }
        let raise = self.automatic_raise();
        if raise.is_some() || !self.config.auto_members {
            return raise;
        }
        let mut members = membership.members.iter();
        if let Some((&id, _)) = members.find(|(id, member)| !member.is_voter && self.may_vote(**id))
        {
            return Some(MembershipChange::Promote { id });
        }
        let applicant = self.members.applicants.next_to_admit(
            raft,
            self.config.raft.election_ticks_max,
            |id| self.peers.contains(id),
            |id| self.can_apply_log(id),
        );
        applicant.map(|applicant| applicant.addition(membership))
    }

    /// Whether a learner may become a voter without being asked. A node says whether it wants that.
    fn may_vote(&self, id: NodeId) -> bool {
        self.raft.has_caught_up(id) && self.peers.status(id).is_some_and(|it| !it.stays_learner)
    }

    // What operators ask for.

    pub(super) fn change_members(&mut self, origin: Origin, request: MemberRequest) {
        let membership = Rc::clone(self.raft.membership());
        let named = |name: &str| membership.named(name).ok_or(ChangeError::NotAMember);
        let change = match &request {
            MemberRequest::Transfer { to } => return self.begin_transfer(origin, to.as_deref()),
            MemberRequest::Add { name } if membership.named(name).is_some() => {
                Err(ChangeError::AlreadyMember)
            }
            MemberRequest::Add { name } => {
                let applicant = self.applicants().find(|applicant| applicant.name == *name);
                let Some(applicant) = applicant else {
                    let what = format!("{name} does not wait to join: start it first");
                    return self.not_possible(origin, what);
                };
                Ok(applicant.addition(&membership))
            }
            MemberRequest::Promote { name } => {
                named(name).map(|id| MembershipChange::Promote { id })
            }
            MemberRequest::Remove { name } => named(name).map(|id| MembershipChange::Remove { id }),
            MemberRequest::Level { level } => match self.chosen_level(*level) {
                Ok(change) => Ok(change),
                Err(failure) => return self.answer(origin, Answer::Failed(failure)),
            },
        };
        match change.and_then(|change| self.raft.propose_change(&change)) {
            Ok(position) => {
                let write = PendingWrite {
                    term: position.term,
                    origin,
                    work: 0,
                    growth_bytes: 0,
                    retry: None,
                };
                self.writes.insert(position.index, write);
            }
            Err(ChangeError::NotLeader) => self.fail_not_leader(origin),
            // One sync or round trip ends this state, so clients repeat the request by themselves.
            Err(ChangeError::TermNotBegun) => {
                let what = "the leader has committed nothing in its term yet";
                let failure = overloaded(format!("{}: {what}", called(&request)));
                self.answer(origin, Answer::Failed(failure));
            }
            Err(error) => self.not_possible(origin, format!("{}: {error}", called(&request))),
        }
    }

    fn not_possible(&mut self, origin: Origin, what: String) {
        let failure = failure(FailureCode::NotPossible, format!("{what}; nothing was done"));
        self.answer(origin, Answer::Failed(failure));
    }

    fn begin_transfer(&mut self, origin: Origin, to: Option<&str>) {
        let to = match to.map(|name| (name, self.raft.membership().named(name))) {
            Some((name, None)) => {
                return self.not_possible(origin, format!("{name} is not a member"));
            }
            Some((_, Some(id))) if id == self.raft.id() => {
                return self.answer_changed(origin, self.raft.commit_index());
            }
            Some((name, Some(id))) if lets_others_lead(id, &self.raft, &self.peers) => {
                return self.not_possible(origin, format!("{name} rebuilds its search indexes"));
            }
            Some((_, Some(id))) => Some(id),
            None => None,
        };
        let (members, mut cluster) = self.members_and_cluster();
        if let Err(why) = members.transfer.begin(origin, to, &mut cluster) {
            self.not_possible(origin, why);
        }
    }

    /// Begins a leadership transfer. New requests wait meanwhile. Returns until which tick at most.
    pub fn hand_over(&mut self, to: Option<NodeId>) -> Result<u64, HandoverError> {
        self.members_and_cluster().1.transfer_leadership(to)
    }

    /// The process will exit soon, so this node leads only if no other can win.
    pub fn avoid_leadership(&mut self) {
        self.set_stopping(true);
    }

    fn set_stopping(&mut self, is_stopping: bool) {
        self.members.is_stopping = is_stopping;
        self.update_candidacy();
    }

    fn update_candidacy(&mut self) {
        self.raft.avoid_leadership(self.members.is_stopping || self.lets_others_lead());
    }

    /// The process is about to exit. A leader transfers leadership. Clients that follow redirects are
    /// sent to another node, and the others are served on. Returns whether a transfer has begun.
    pub fn leave(&mut self) -> bool {
        self.members.is_leaving = true;
        self.set_stopping(!self.members.departure.is_wanted);
        self.hand_over(None).is_ok()
    }

    /// As [`Node::leave`], and the node also leaves the cluster for good. It may lead meanwhile, because
    /// several nodes may leave at once, and it transfers leadership again.
    pub fn leave_for_good(&mut self) {
        self.set_stopping(false);
        self.members.is_leaving = true;
        self.members.departure.begin();
    }

    // What a node reports.

    /// This node's join state.
    pub fn standing(&self) -> Standing {
        bootstrap::join_state(&self.raft)
    }

    /// Like `standing`, but an empty node that is connected to a member of a cluster says that it knows
    /// one.
    pub fn standing_to_tell(&self) -> Standing {
        bootstrap::join_state_to_tell(&self.raft, &self.peers)
    }

    /// The initial members that a bootstrap waits for: name and reason.
    pub fn founding_waits_for(&self) -> Vec<(String, &'static str)> {
        bootstrap::waits_for(&self.config, &self.peers)
    }

    /// Whether a connected node belongs to a cluster.
    pub fn meets_a_cluster(&self) -> bool {
        bootstrap::meets_a_cluster(&self.peers)
    }

    /// At the leader: the nodes that wait to be admitted.
    pub fn applicants(&self) -> impl Iterator<Item = &Applicant> {
        self.members.applicants.iter()
    }

    /// Voters that came back with an empty disk: a node with the same number and another id is
    /// connected.
    pub fn voters_with_empty_disks(&self) -> Vec<&str> {
        let members = &self.raft.membership().members;
        self.empty_voters().map(|id| members[&id].name.as_str()).collect()
    }

    pub fn empty_voters(&self) -> impl Iterator<Item = NodeId> {
        let came_back_empty = move |id: NodeId| {
            let namesake = self.peers.numbered(number(id));
            namesake.is_some_and(|peer| peer.id != id && bootstrap::has_no_data(peer.standing))
        };
        self.raft.membership().voters().filter(move |id| came_back_empty(*id))
    }

    /// A connected node at this address that is no member.
    pub fn waiting_at(&self, address: &str) -> Option<&Peer> {
        let mut peers = self.peers.iter();
        peers.find(|peer| peer.address == address && !self.raft.membership().contains(peer.id))
    }

    /// The port at which another node serves HTTP only, if it is connected and has said so.
    pub fn http_port_of(&self, id: NodeId) -> Option<u16> {
        self.peers.status(id).map(|status| status.http_port).filter(|port| *port > 0)
    }

    /// The disk space of another node, if it is connected and has reported it.
    pub fn disk_of(&self, id: NodeId) -> Option<DiskSpace> {
        self.peers.status(id).map(|status| status.disk)
    }

    /// The term in which this node last transferred leadership for lack of disk space, and the
    /// successor.
    pub fn gave_way_to(&self) -> Option<(Term, NodeId)> {
        self.members.disk_transfer.last()
    }

    /// The voter with free disk space whose log lacks least.
    pub fn voter_with_room(&self) -> Option<NodeId> {
        transfer::voter_with_disk_space(&self.raft, &self.peers)
    }

    /// Whether this node was removed as it wished, and that is committed.
    pub fn has_left(&self) -> bool {
        self.members.departure.is_complete(&self.raft)
    }

    /// Why this node is still a member.
    pub fn why_not_removed(&self) -> &str {
        match self.is_last_voter() {
            true => "it is the last voter",
            false => self.members.departure.refusal().unwrap_or("no leader has answered"),
        }
    }

    /// Whether this node is the only voter. Then nobody can go on without it.
    pub fn is_last_voter(&self) -> bool {
        self.raft.membership().voters().eq([self.raft.id()])
    }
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
