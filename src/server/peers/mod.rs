//! The connections to other nodes: which nodes are dialled, which have said hello, and what is lost
//! when a connection ends.
//!
//! Of two members the one with the higher number dials, so that they never dial each other at once.
//! When the other side should dial again after an end, this side checks once whether anybody
//! listens there. "Refused" means that the process has ended, which is worth knowing before any
//! timeout.

mod call_back;
mod certificates;
mod durability;
pub mod forward_queue;
pub mod handshake;
mod held_forwards;
mod link;
mod logins;
pub mod long_turns;
mod reach;
mod refusals;
mod secret;
mod sending;
mod subscribers;
mod superseded;
mod surveys;
mod traffic;
mod twins;

use call_back::CallBacks;
use certificates::Certificates;
use link::{BRIEF, Link};
use log::{error, info};
use logins::Logins;
use raftkv_config::{Config, parse_host_port};
use raftkv_kv::{FLOOR_LEVEL, FeatureLevel};
use raftkv_net::{ConnId, Net, PeerAddress};
use raftkv_node::{self as node, Node, Standing};
use raftkv_protocol::binary::credentials::ProcessKey;
use raftkv_protocol::binary::hello::{VERSION_MAX, Welcome};
use raftkv_protocol::binary::{client_frame_bytes_max, peer_frame_bytes_max};
use raftkv_raft::{Distrust, Membership, NodeId, node_id, number};
use raftkv_util::sorting;
use raftkv_util::vec_map::VecMap;
use raftkv_wal::Identity;
use refusals::Refusals;
use secret::SecretFile;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};
use superseded::Superseded;

pub use link::Evidence;
pub use reach::Reach;
pub use traffic::Traffic;

/// A peer that has taken nothing for this long, although something waits for it, hangs. Its
/// connection is closed. Nothing else that it does or does not read closes it.
const HANGS: Duration = Duration::from_secs(5);
/// The part of the memory for connections that Raft's messages may take while peers hang or are slow.
const RAFT_PART: usize = 8;
/// A connected member is silent after so many of the longest election timeouts ...
const SILENT_ELECTIONS: u32 = 2;
/// ... and at least this long, which a busy machine may need.
const SILENT_MIN: Duration = Duration::from_secs(2);
/// A node that should dial this one has this time to do so. Then this one dials it, and so learns
/// what is wrong there.
const OVERDUE: Duration = Duration::from_secs(1);

pub struct Peers {
    identity: Identity,
    /// By number.
    peers: VecMap<u64, Link>,
    /// Names of the peers, by number.
    names: BTreeMap<u64, String>,
    membership: Rc<Membership>,
    committed: Rc<Membership>,
    /// What other nodes have to speak at least ([`Node::level`]).
    level: FeatureLevel,
    leads: bool,
    /// The leader that this node knows, and since when.
    leader: (Option<NodeId>, Instant),
    /// Others say that this node was removed.
    is_removed: bool,
    is_damaged: bool,
    pub(crate) superseded: Superseded,
    /// When the others are told again how it is with this node.
    next_status: Instant,
    /// Where this node serves HTTP only; 0: nowhere.
    http_port: u16,
    /// Nobody shall make this node a voter without being asked.
    stays_learner: bool,
    silent_after: Duration,
    /// Connections to be closed, and why.
    unwanted: Vec<(ConnId, &'static str)>,
    refusals: Refusals,
    /// Messages of nodes that no correct node sends, since the start.
    pub rejected: u64,
    /// Connections to members that came or went in this turn, in words.
    news: Vec<String>,
    welcome: Welcome,
    /// The standing that clients hear, as of this moment.
    standing_for_clients: Standing,
    /// `None`: the cluster has no secret.
    secret: Option<SecretFile>,
    /// `None`: this node does not speak TLS.
    certificates: Option<Certificates>,
    key: ProcessKey,
    logins: Logins,
    call_backs: CallBacks,
    /// What waits for a peer of Raft's messages, and for all peers. More of them are lost, as on a
    /// network that loses messages.
    raft_bytes_max: usize,
    raft_bytes_of_all_max: usize,
    /// A request that has waited this long is not forwarded any more.
    pass_on_within: Duration,
    /// Ticks after which a peer that takes nothing hangs.
    hangs_ticks: u64,
    /// Requests that were to be passed on, and never will be.
    not_sent: Vec<u64>,
    pub(crate) held: held_forwards::HeldForwards,
    /// A [`forward_queue`] may have something.
    has_queued: bool,
    /// A member has not been told all changed numbers of subscribers.
    owes_subscribers: bool,
    owes_durability: bool,
    /// The end of the newest long turn that this node has announced.
    announced_until: Instant,
}

impl Peers {
    /// `http_port`: where this node serves HTTP only. 0: nowhere.
    ///
    /// # Errors
    ///
    /// The files with the cluster's secret or the node's certificate cannot be used.
    #[cold]
    pub fn new(
        config: &Config,
        identity: Identity,
        standing: Standing,
        http_port: u16,
        net: &mut Net,
        now: Instant,
    ) -> Result<Self, String> {
        let is_member = matches!(standing, Standing::Member { .. });
        let secret = SecretFile::open(config, now)?;
        let certificates = Certificates::open(config, is_member, net, now)?;
        let others = || config.members.iter().filter(|(number, _)| **number != config.number);
        for (number, member) in others() {
            net.know_peer(PeerAddress {
                id: *number,
                name: member.name.clone(),
                host: member.host.clone(),
                port: member.port,
            });
            if *number < config.number {
                net.dial(*number, now);
            }
        }
        let link = |name: &String| Link::new(name.clone(), true, now);
        let peers = others().map(|(number, member)| (*number, link(&member.name))).collect();
        let names =
            sorting::inserted(others().map(|(number, member)| (*number, member.name.clone())));
        let welcome = welcome(config, &identity);
        Ok(Peers {
            identity,
            peers,
            names,
            standing_for_clients: Standing::Empty,
            membership: Rc::default(),
            committed: Rc::default(),
            level: FLOOR_LEVEL,
            leads: false,
            leader: (None, now),
            is_removed: false,
            is_damaged: false,
            superseded: Superseded::open(&config.data_dir),
            next_status: now,
            http_port,
            stays_learner: config.learner,
            silent_after: (config.election * 2 * SILENT_ELECTIONS).max(SILENT_MIN),
            unwanted: Vec::new(),
            refusals: Refusals::default(),
            rejected: 0,
            news: Vec::new(),
            welcome,
            secret,
            certificates,
            key: ProcessKey::from_seed(&secret::new_nonce()),
            logins: Logins::default(),
            call_backs: CallBacks::new(config),
            raft_bytes_max: raft_bytes_max(config),
            raft_bytes_of_all_max: config.buffers_bytes_max / RAFT_PART,
            pass_on_within: config.request_timeout * 3 / 4,
            held: held_forwards::HeldForwards::default(),
            hangs_ticks: config.ticks(HANGS),
            not_sent: Vec::new(),
            has_queued: false,
            owes_subscribers: false,
            owes_durability: false,
            announced_until: now,
        })
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Whether this node knows it as a member.
    pub fn is_member(&self, id: NodeId) -> bool {
        self.membership.contains(id)
    }

    /// Other nodes that this one knows of.
    pub fn known(&self) -> usize {
        self.peers.len()
    }

    /// Whether this node was removed, as its own log or others say.
    pub fn is_removed(&self) -> bool {
        self.is_removed
    }

    /// Takes over what the node knows of members and users.
    pub fn follow(&mut self, net: &mut Net, node: &Node, now: Instant) {
        self.follow_members(net, node, now);
        self.follow_logins(net, node, now);
    }

    /// Takes over who belongs to the cluster. Of two members the one with the higher number dials
    /// the other. A leader also dials its learners, which may not know it yet.
    fn follow_members(&mut self, net: &mut Net, node: &Node, now: Instant) {
        let raft = node.raft();
        let standing = node.standing();
        if std::mem::replace(&mut self.welcome.standing, standing) != standing {
            self.leave_other_clusters();
        }
        self.committed = Rc::clone(raft.committed_membership());
        self.level = node.level();
        self.is_damaged = raft.is_damaged();
        self.superseded.follow(raft);
        if raft.is_removed() {
            self.stay_quiet(net);
        }
        if raft.leader() != self.leader.0 {
            self.leader = (raft.leader(), now);
        }
        let leads = raft.is_leader();
        let is_same = Rc::ptr_eq(raft.membership(), &self.membership) && leads == self.leads;
        if is_same {
            return;
        }
        self.leads = leads;
        self.membership = Rc::clone(raft.membership());
        let own = self.identity.node;
        let membership = Rc::clone(&self.membership);
        for (id, member) in membership.members.iter().filter(|(id, _)| number(**id) != own) {
            let number = number(*id);
            let new = || Link::new(member.name.clone(), false, now);
            let is_initial = self.peers.entry(number).or_insert_with(new).is_initial;
            self.names.insert(number, member.name.clone());
            if let Ok((host, port)) = parse_host_port(&member.address)
                && !is_initial
            {
                net.know_peer(PeerAddress { id: number, name: member.name.clone(), host, port });
            }
            let is_known = is_initial || parse_host_port(&member.address).is_ok();
            if is_known && !self.is_removed && (number < own || (leads && !member.is_voter)) {
                net.dial(number, now);
            }
        }
        let is_member = |number: u64| membership.numbered(number).is_some();
        let gone: Vec<u64> = self
            .peers
            .iter()
            .filter(|(number, link)| {
                !link.is_initial && link.conn.is_none() && !is_member(**number)
            })
            .map(|(number, _)| *number)
            .collect();
        gone.into_iter().for_each(|number| self.forget(net, number));
    }

    /// A removed node stops dialling, so that it disturbs nobody.
    fn stay_quiet(&mut self, net: &mut Net) {
        if !std::mem::replace(&mut self.is_removed, true) {
            self.peers.keys().for_each(|number| net.leave_peer(*number));
        }
    }

    /// A node that is no member has gone.
    fn forget(&mut self, net: &mut Net, number: u64) {
        net.leave_peer(number);
        net.forget_peer(number);
        self.peers.remove(&number);
        self.names.remove(&number);
    }

    /// Closes connections to nodes of other clusters. They were accepted while this node belonged
    /// to none.
    fn leave_other_clusters(&mut self) {
        let Standing::Member { cluster_id: ours } = self.welcome.standing else { return };
        let is_of_another = |link: &&Link| match link.standing {
            Standing::Member { cluster_id } => cluster_id != ours,
            Standing::Empty | Standing::Contacted | Standing::Lost => false,
        };
        let others = self.peers.values().filter(is_of_another).filter_map(|link| link.conn);
        self.unwanted.extend(others.map(|conn| (conn, "it belongs to another cluster")));
    }

    /// Connected nodes that are no members, and the bytes that wait to be sent to each for clients.
    pub fn strangers(&self) -> impl Iterator<Item = (ConnId, usize)> {
        let strangers = self.peers.values().filter(|link| !link.belongs_to(&self.membership));
        strangers.filter_map(|link| Some((link.conn?, link.forward_queue.bytes())))
    }

    /// Both sides have said hello. Returns the connection that this one replaces, and its node.
    pub fn attach(
        &mut self,
        net: &mut Net,
        conn: ConnId,
        peer: &node::Peer,
        evidence: Evidence,
        now: Instant,
    ) -> Option<(ConnId, NodeId)> {
        let number = number(peer.id);
        if !self.peers.contains_key(&number) {
            net.know_peer(PeerAddress {
                id: number,
                name: peer.name.clone(),
                host: String::new(),
                port: 0,
            });
            self.names.insert(number, peer.name.clone());
            self.peers.insert(number, Link::new(peer.name.clone(), false, now));
        }
        net.attach_peer(conn, number);
        // Its name may be gone as soon as its process is, and not be there yet when it is back.
        if let Some(address) = net.remote_addr(conn) {
            net.remember_address(number, address.ip());
        }
        let link = self.peers.get_mut(&number).expect("it was just there");
        self.superseded.note_connected(peer);
        link.has_other_leader = false;
        link.standing = peer.standing;
        link.evidence = evidence;
        link.checked_since = None;
        link.known_members = None;
        link.sent_members = None;
        self.call_backs.callers.remove(&number);
        link.traffic.attach(peer.version, now);
        link.may_have_ended = false;
        link.attached_at = now;
        link.heard_at = now;
        link.heard = false;
        link.forward_queue.clear(&mut self.not_sent);
        (link.taken, link.idle_ticks) = (0, 0);
        let before = link.id.replace(peer.id);
        if !link.brief {
            self.news.extend(link.connected(&self.membership));
        }
        let replaced = link.conn.replace(conn).zip(before);
        let is_learner = self.membership.contains(peer.id) && !self.membership.is_voter(peer.id);
        if number > self.identity.node && !is_learner {
            // The next connection is again its own to make.
            net.leave_peer(number);
        }
        replaced
    }

    /// The connection has ended. Returns the peer at its other end.
    pub fn detach(
        &mut self,
        net: &mut Net,
        conn: ConnId,
        by_other_side: bool,
        reason: &str,
        now: Instant,
    ) -> Option<NodeId> {
        let (number, link) = self.peers.iter_mut().find(|(_, link)| link.conn == Some(conn))?;
        link.conn = None;
        self.call_backs.callers.remove(number);
        link.forward_queue.clear(&mut self.not_sent);
        link.may_have_ended = by_other_side;
        self.news.extend(link.disconnected(&self.membership, reason, now));
        let (number, id, is_initial) = (*number, link.id, link.is_initial);
        let dials_itself = number > self.identity.node;
        if by_other_side && dials_itself && net.has_address(number) {
            net.probe(number, now);
        }
        if !is_initial && self.membership.numbered(number).is_none() {
            self.forget(net, number);
        }
        id
    }

    /// Dials nodes that should have dialled this one long ago: they may have started while no name
    /// server answered. A member that has just started does not wait for that, because it has to learn
    /// of a recovery before its first election.
    fn dial_overdue(&mut self, net: &mut Net, now: Instant) {
        let belongs_here = |number: u64, link: &Link| match self.membership.members.is_empty() {
            true => link.is_initial,
            false => self.membership.numbered(number).is_some(),
        };
        let is_unmet = |link: &Link| link.id.is_none() && self.leader.0.is_none();
        let is_member =
            self.membership.contains(node_id(self.identity.node, self.identity.incarnation));
        let is_overdue = |(number, link): &(&u64, &Link)| {
            **number > self.identity.node
                && link.conn.is_none()
                && (now >= link.lost_at + OVERDUE || (is_member && is_unmet(link)))
                && belongs_here(**number, link)
        };
        if self.is_removed {
            return;
        }
        for (number, _) in self.peers.iter().filter(is_overdue) {
            if net.has_address(*number) {
                net.dial(*number, now);
            }
        }
    }

    /// Returns the node whose process has ended, if the failure tells that.
    pub fn dial_failed(&mut self, peer: u64, refused: bool, reason: &str) -> Option<NodeId> {
        self.fail_check(peer);
        let link = self.peers.get_mut(&peer)?;
        link.has_other_leader = false;
        if link.last_trouble != reason {
            info!("{} cannot be reached: {reason}", link.name);
            link.last_trouble = reason.to_string();
        }
        link.id.filter(|_| refused && std::mem::take(&mut link.may_have_ended))
    }

    /// A message of this many bytes has come from a peer.
    pub fn heard(&mut self, peer: NodeId, bytes: usize, now: Instant) {
        let Some(link) = self.peers.get_mut(&number(peer)) else { return };
        link.traffic.received_bytes += bytes as u64;
        link.heard = true;
        link.heard_at = now;
        if link.brief {
            self.news.extend(link.connected(&self.membership));
        }
    }

    pub fn tick(&mut self, net: &mut Net, now: Instant) {
        self.dial_overdue(net, now);
        self.tick_call_backs(net, now);
        self.secret.iter_mut().for_each(|secret| secret.look(now));
        self.certificates.iter_mut().for_each(|certificates| certificates.look(net, now));
        for link in self.peers.values_mut() {
            if link.brief && link.conn.is_some() && now >= link.attached_at + BRIEF {
                self.news.extend(link.connected(&self.membership));
            }
            if let Some(before) = now.checked_sub(self.pass_on_within) {
                link.forward_queue.give_up(before, &mut self.not_sent);
            }
            let Some(conn) = link.conn else { continue };
            let taken = net.taken(conn);
            let is_idle =
                net.outbox_len(conn) > 0 && taken == link.taken && now >= link.excused_until;
            link.idle_ticks = if is_idle { link.idle_ticks + 1 } else { 0 };
            link.taken = taken;
            if link.idle_ticks == self.hangs_ticks {
                self.unwanted.push((conn, "it takes nothing of what it is sent"));
            }
        }
    }

    /// This node did not run for a while, so silence of the others means nothing.
    pub fn was_paused(&mut self, now: Instant) {
        self.peers.values_mut().for_each(|link| link.heard_at = now);
    }

    /// The connection of a node is closed because of its message. Logged once per reason.
    pub fn note_distrust(&mut self, from: NodeId, distrust: &Distrust, now: Instant) {
        self.rejected += 1;
        let link = self.peers.get(&number(from));
        let conn = link.and_then(|link| link.conn);
        self.unwanted.extend(conn.map(|conn| (conn, "its message was rejected")));
        let name = link.map_or("a node", |link| &link.name);
        let what = format!("{name}: {distrust}");
        if self.refusals.is_news(&what, true, now) {
            error!("{what}; its connection is closed");
        }
    }

    /// Connections to be closed, and why.
    pub fn take_unwanted(&mut self) -> Vec<(ConnId, &'static str)> {
        std::mem::take(&mut self.unwanted)
    }

    /// Connections to members that began or ended since the last call, in words.
    pub fn take_news(&mut self) -> Vec<String> {
        std::mem::take(&mut self.news)
    }
}

fn welcome(config: &Config, identity: &Identity) -> Welcome {
    let frame_bytes_max = client_frame_bytes_max(&config.limits);
    Welcome {
        version: VERSION_MAX,
        cluster_id: identity.cluster_id,
        node: identity.node,
        incarnation: identity.incarnation,
        name: identity.name.clone(),
        frame_bytes_max: u32::try_from(frame_bytes_max).expect("checked limits"),
        key_bytes_max: config.limits.key_bytes_max,
        value_bytes_max: config.limits.value_bytes_max,
        standing: Standing::Empty,
        address: config.advertise.clone(),
        nonce: None,
    }
}

/// The most of Raft's messages that wait for one peer, in bytes: the window of AppendEntries and
/// two long messages. A peer with more unread takes nothing at the moment.
pub fn raft_bytes_max(config: &Config) -> usize {
    config.inflight_bytes_max + 2 * peer_frame_bytes_max(&config.limits.ordinary())
}
