//! What this node knows about another one, and about the connection to it.

use super::forward_queue::{ForwardQueue, IN_OUTBOX_BYTES};
use super::traffic::Traffic;
use log::{debug, info};
use raftkv_net::{ConnId, Net};
use raftkv_node::Standing;
use raftkv_protocol::binary::credentials::PublicKey;
use raftkv_protocol::binary::frame;
use raftkv_protocol::binary::message::Message;
use raftkv_raft::{Membership, NodeId};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// A connection that ends sooner, without a message, was not wanted by the other side.
pub const BRIEF: Duration = Duration::from_secs(1);

/// What a handshake has shown of the other node.
#[derive(Clone, Copy, Default)]
pub struct Evidence {
    /// That of its process. `None`: the two have not exchanged credentials.
    pub key: Option<PublicKey>,
    /// By the secret, a certificate, a password or its address.
    pub is_proved: bool,
    /// This node has made the connection.
    pub has_dialled: bool,
}

pub struct Link {
    pub name: String,
    /// It is in the configuration, so it is dialled whether or not it is a member.
    pub is_initial: bool,
    /// The connection on which both sides have said hello.
    pub conn: Option<ConnId>,
    /// The node at its other end, or at that of the last one.
    pub id: Option<NodeId>,
    /// Its place in a cluster, as it said.
    pub standing: Standing,
    pub evidence: Evidence,
    /// Since when the connection is not read, because it waits for its proof.
    pub checked_since: Option<Instant>,
    /// The members that it has named on this connection, and those that this node has named.
    pub known_members: Option<Rc<Membership>>,
    pub sent_members: Option<Rc<Membership>>,
    /// The other side closed the last connection: its process may have ended.
    pub may_have_ended: bool,
    /// The last refusal or failure. A new one is logged only if it differs.
    pub last_trouble: String,
    /// Why the handshake of this node's own connection failed last. If both nodes dial and refuse each
    /// other, `last_trouble` alternates, so it cannot tell what has been logged.
    pub last_refusal: String,
    /// Its last answer came from a cluster that goes on at the other side of a recovery.
    pub has_other_leader: bool,
    pub attached_at: Instant,
    /// When the last connection ended, or was first wanted.
    pub lost_at: Instant,
    pub heard_at: Instant,
    /// Until then its silence means nothing, because it has announced a long turn.
    pub excused_until: Instant,
    /// After so many further ticks without long work, this node takes back its own announcement.
    pub long_turn_ticks: u8,
    /// A message has come on this connection.
    pub heard: bool,
    /// The last connection was brief. The next ones are not logged until one lasts.
    pub brief: bool,
    /// Messages for clients that wait to be sent there.
    pub forward_queue: ForwardQueue,
    /// Bytes that it had taken at the last tick, and for how many ticks it has taken none although
    /// some waited. Ticks do not count while this node is paused.
    pub taken: u64,
    pub idle_ticks: u64,
    pub traffic: Traffic,
}

impl Link {
    pub fn new(name: String, is_initial: bool, now: Instant) -> Link {
        Link {
            name,
            is_initial,
            conn: None,
            id: None,
            standing: Standing::Empty,
            evidence: Evidence::default(),
            checked_since: None,
            known_members: None,
            sent_members: None,
            may_have_ended: false,
            last_trouble: String::new(),
            last_refusal: String::new(),
            has_other_leader: false,
            attached_at: now,
            lost_at: now,
            heard_at: now,
            excused_until: now,
            long_turn_ticks: 0,
            heard: false,
            brief: false,
            forward_queue: ForwardQueue::default(),
            taken: 0,
            idle_ticks: 0,
            traffic: Traffic::new(now),
        }
    }

    pub fn is_member(&self, members: &Membership) -> bool {
        self.id.is_some_and(|id| members.contains(id))
    }

    /// Since when a connected peer has been silent although it had to speak.
    pub fn silent_since(&self) -> Instant {
        self.heard_at.max(self.excused_until)
    }

    /// Whether the peer is connected, and little waits in its outbox.
    pub fn keeps_up(&self, net: &Net) -> bool {
        self.conn.is_some_and(|conn| net.outbox_len(conn) < IN_OUTBOX_BYTES)
    }

    /// Puts a message into the outbox, ahead of the forward queue. Returns false if the peer is not
    /// connected.
    pub fn send(&mut self, net: &mut Net, message: &Message) -> bool {
        let Some(outbox) = self.conn.and_then(|conn| net.outbox(conn)) else { return false };
        let before = outbox.len();
        frame::put_frame(outbox, |out| message.encode(out));
        self.traffic.sent_bytes += (outbox.len() - before) as u64;
        true
    }

    /// Whether this process is connected.
    pub fn leads_to(&self, id: NodeId, key: PublicKey) -> bool {
        self.conn.is_some() && self.id == Some(id) && self.evidence.key == Some(key)
    }

    /// Whether the node is a member, or expected as one.
    pub fn belongs_to(&self, members: &Membership) -> bool {
        self.is_initial || self.is_member(members)
    }

    /// Logs that it is connected, and returns the line.
    pub fn connected(&mut self, members: &Membership) -> Option<String> {
        self.brief = false;
        self.last_trouble.clear();
        self.last_refusal.clear();
        self.tell(members, format!("{} is connected", self.name))
    }

    /// Anybody can claim to be a node, as often as he likes. So strangers get no lines.
    fn tell(&self, members: &Membership, what: String) -> Option<String> {
        if !self.belongs_to(members) {
            debug!("{what}");
            return None;
        }
        info!("{what}");
        Some(what)
    }

    pub fn disconnected(
        &mut self,
        members: &Membership,
        reason: &str,
        now: Instant,
    ) -> Option<String> {
        let was_brief = self.brief;
        self.brief = !self.heard && now < self.attached_at + BRIEF;
        self.lost_at = now;
        let what = match (was_brief, self.brief) {
            (true, true) => {
                debug!("{} is disconnected again: {reason}", self.name);
                return None;
            }
            (false, true) => {
                self.last_trouble = format!("{reason} at once; its own log may say why");
                format!("{} is disconnected: {}", self.name, self.last_trouble)
            }
            (_, false) => format!("{} is disconnected: {reason}", self.name),
        };
        self.tell(members, what)
    }
}
