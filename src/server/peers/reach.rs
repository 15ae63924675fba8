//! How this node reaches the others, for people and for whatever decides on it.

use super::Peers;
use super::link::Link;
use raftkv_net::{ConnId, Net, seconds};
use raftkv_raft::NodeId;
use std::time::{Duration, Instant};

/// How this node reaches another one.
pub struct Reach<'a> {
    pub number: u64,
    pub name: &'a str,
    pub is_connected: bool,
    /// Connected, but silent for too long.
    pub is_silent: bool,
    /// For how long it has been silent, or not connected.
    pub since: Duration,
    /// Why it is not connected.
    pub trouble: String,
}

impl Reach<'_> {
    pub fn is_answering(&self) -> bool {
        self.is_connected && !self.is_silent
    }
}

impl Peers {
    /// Whether a connected member has been silent for too long.
    fn is_silent(&self, number: u64, link: &Link, now: Instant) -> bool {
        let member = self.membership.numbered(number);
        let silence = now.saturating_duration_since(link.silent_since());
        link.conn.is_some() && member.is_some() && silence >= self.silent_after
    }

    /// Number, name and state of every other node, in words.
    pub fn peer_states(&self, net: &Net, now: Instant) -> Vec<(u64, String, String)> {
        let state = |id: u64, link: &Link| {
            let dialled_state = net.peer_state(id);
            match (link.conn, link.last_trouble.is_empty()) {
                (Some(_), _) if self.is_silent(id, link, now) => {
                    let silence = now.saturating_duration_since(link.silent_since());
                    format!("silent for {}", seconds(silence))
                }
                (Some(_), _) => "connected".to_string(),
                (None, true) if id > self.identity.node => "waiting for its connection".to_string(),
                (None, true) => dialled_state,
                (None, false) => format!("disconnected: {}", link.last_trouble),
            }
        };
        self.peers
            .iter()
            .map(|(number, link)| (*number, link.name.clone(), state(*number, link)))
            .collect()
    }

    /// How this node reaches every other one.
    pub fn reaches<'a>(&'a self, net: &'a Net, now: Instant) -> impl Iterator<Item = Reach<'a>> {
        self.peers.iter().map(move |(number, link)| {
            let is_connected = link.conn.is_some();
            let begun = if is_connected { link.silent_since() } else { link.lost_at };
            let trouble = match is_connected {
                true => String::new(),
                false if !link.last_trouble.is_empty() => link.last_trouble.clone(),
                false if *number > self.identity.node => {
                    let address = &self.welcome.address;
                    format!("it has not dialled this node at {address}; its own log may say why")
                }
                false => net.peer_state(*number),
            };
            Reach {
                number: *number,
                name: &link.name,
                is_connected,
                is_silent: self.is_silent(*number, link, now),
                since: now.saturating_duration_since(begun),
                trouble,
            }
        })
    }

    /// The numbers of the nodes that are connected and not silent.
    pub fn answering(&self, now: Instant) -> impl Iterator<Item = u64> {
        let answers = move |(number, link): &(&u64, &Link)| {
            link.conn.is_some() && !self.is_silent(**number, link, now)
        };
        self.peers.iter().filter(answers).map(|(number, _)| *number)
    }

    /// The same nodes by their ids, which also name their data directories.
    pub(crate) fn answering_ids(&self, now: Instant) -> impl Iterator<Item = NodeId> {
        self.answering(now).filter_map(|number| self.peers.get(&number)?.id)
    }

    /// The connections of the members that have sent something within this time.
    pub(crate) fn members_heard_within(&self, time: Duration, now: Instant) -> Vec<ConnId> {
        let members = self.peers.values().filter(|link| link.is_member(&self.membership));
        members.filter(|link| now < link.heard_at + time).filter_map(|link| link.conn).collect()
    }

    /// Every other node, and whether it is connected.
    pub fn peers(&self) -> impl Iterator<Item = (&str, bool)> {
        self.peers.values().map(|link| (link.name.as_str(), link.conn.is_some()))
    }

    pub fn peers_connected(&self) -> usize {
        self.peers.values().filter(|link| link.conn.is_some()).count()
    }

    /// Nodes that were recently refused, and why.
    pub fn refused_nodes(&self, now: Instant) -> impl Iterator<Item = &str> {
        self.refusals.of_nodes(now)
    }
}
