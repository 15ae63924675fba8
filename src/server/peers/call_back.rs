//! The proof by address ([`logins`](super::logins)). Anybody can dial this node under a member's name.
//! So this node refuses a caller that it does not know, and dials the member's address instead. That
//! connection serves both. The key that it finds there proves later calls of the same process.
//!
//! An address counts if it comes from the configuration, from the log, or from a member that is proved.
//! It never counts because the caller names it.

use super::Peers;
use super::twins::STRANGERS_MAX;
use raftkv_config::{Config, PORT, parse_host_port, split_name};
use raftkv_net::{Net, PeerAddress};
use raftkv_node as node;
use raftkv_protocol::binary::credentials::PublicKey;
use raftkv_protocol::binary::hello::{Refused, RefusedCode};
use raftkv_protocol::binary::message::Message;
use raftkv_raft::{Membership, NodeId, number};
use raftkv_util::sorting;
use raftkv_util::vec_map::VecMap;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

/// A refusal that is a step of every start, so that neither side reports it.
pub(super) const CALLING_BACK: RefusedCode = RefusedCode::Other(11);
/// A caller that is still not proved after this time is reported.
const REPORTED_AFTER: Duration = Duration::from_secs(2);
/// A refused node dials again within half a second. After this time, it has given up.
const CALLER_TIMEOUT: Duration = Duration::from_secs(5);
const UNPROVED: &str = "nodes need a proof now, and it has not proved who it is";

pub(super) struct CallBacks {
    /// The addresses of `--peers`, by number.
    configured: BTreeMap<u64, String>,
    /// The domain in which every node has its name, as in a StatefulSet.
    subdomain: Option<String>,
    /// The process that answered last at the address of each number.
    found: VecMap<u64, (NodeId, PublicKey)>,
    /// By the number that they claim.
    pub callers: VecMap<u64, UnprovedCaller>,
}

pub(super) struct UnprovedCaller {
    name: String,
    first_at: Instant,
    last_at: Instant,
    calls: usize,
}

impl CallBacks {
    pub fn new(config: &Config) -> Self {
        let configured =
            sorting::inserted(config.members.iter().map(|(at, it)| (*at, it.address())));
        CallBacks { configured, subdomain: None, found: VecMap::new(), callers: VecMap::new() }
    }
}

impl Peers {
    pub(crate) fn set_subdomain(&mut self, subdomain: Option<String>) {
        self.call_backs.subdomain = subdomain;
    }

    /// The addresses at which this node would believe a node of this name, the usual one first.
    fn addresses(&self, at: u64, name: &str) -> Vec<String> {
        let proved = self.peers.values().filter(|it| it.conn.is_some() && it.evidence.is_proved);
        // A leader knows all members, and others may still name removed ones.
        let of_others = proved.filter(|_| !self.leads).filter_map(|it| it.known_members.as_deref());
        let recorded = [&*self.membership].into_iter().chain(of_others).filter_map(|membership| {
            let id = membership.numbered(at).filter(|id| !self.committed.was_removed(*id))?;
            membership.members.get(&id).filter(|it| it.name == name).map(|it| it.address.clone())
        });
        let is_of_set =
            split_name(&self.identity.name).is_ok_and(|it| name == format!("{}-{at}", it.0));
        let subdomain = self.call_backs.subdomain.as_ref().filter(|_| is_of_set);
        let by_name = subdomain.map(|subdomain| format!("{name}.{subdomain}:{PORT}"));
        let configured = self.call_backs.configured.get(&at).cloned();
        configured.into_iter().chain(recorded).chain(by_name).collect()
    }

    /// Whether this process has answered at an address that still counts.
    pub(super) fn was_found(&self, peer: &node::Peer, key: PublicKey) -> bool {
        self.call_backs.found.get(&number(peer.id)) == Some(&(peer.id, key))
            && !self.addresses(number(peer.id), &peer.name).is_empty()
    }

    /// This process has answered a call. Returns whether it is connected already. That connection is
    /// proved then.
    pub(super) fn note_found(&mut self, net: &mut Net, id: NodeId, key: PublicKey) -> bool {
        self.call_backs.found.insert(number(id), (id, key));
        let link = self.peers.get_mut(&number(id)).filter(|link| link.leads_to(id, key));
        let Some(link) = link else { return false };
        link.evidence.is_proved = true;
        self.resume_link(net, number(id));
        true
    }

    /// Refuses a caller, and dials the node that it claims to be.
    pub(super) fn refuse_unproved(
        &mut self,
        net: &mut Net,
        peer: &node::Peer,
        now: Instant,
    ) -> Refused {
        let (at, name, own) = (number(peer.id), &peer.name, &self.identity.name);
        let (addresses, link) = (self.addresses(at, name), self.peers.get(&at));
        let callers = &mut self.call_backs.callers;
        if link.is_some() || callers.contains_key(&at) || callers.len() < STRANGERS_MAX {
            let new = UnprovedCaller { name: name.clone(), first_at: now, last_at: now, calls: 0 };
            let caller = callers.entry(at).or_insert(new);
            caller.last_at = now;
            caller.calls += 1;
            // If `--peers` and the log differ, either may be the one that leads to the node.
            let named = addresses.iter().find(|it| **it == peer.address);
            let address = named.filter(|_| caller.calls.is_multiple_of(2)).or(addresses.first());
            let is_wanted = !self.is_removed && link.is_none_or(|link| link.conn.is_none());
            if is_wanted && set_address(net, at, name, address) {
                net.call_back(at, now);
            }
            if now < caller.first_at + REPORTED_AFTER {
                let reason = format!("{own} checks first who {name} is; nothing needs to be done");
                return Refused { code: CALLING_BACK, reason };
            }
        }
        let problem = match addresses.first() {
            Some(address) => format!("does not find this {name} at {address}"),
            None => format!("knows no address of {name}"),
        };
        let proof = match self.logins.demand_proof {
            true => format!(
                "give {name} the current password with --requirepass, or an administrator's with \
                 --join-password-file"
            ),
            false => "give all nodes the same --requirepass or --cluster-secret-file".to_owned(),
        };
        let reason = format!(
            "{own} demands proof of nodes, and {problem}: {proof}, or write the address of {name} into \
             --peers of {own}"
        );
        Refused { code: RefusedCode::Secret, reason }
    }

    /// Takes back the proof of connected callers that this node has not found at their addresses.
    pub(super) fn doubt_callers(&mut self) {
        for (at, link) in &mut self.peers {
            if let Some(process) = link.id.zip(link.evidence.key) {
                link.evidence.is_proved &= self.call_backs.found.get(at) == Some(&process);
            }
        }
    }

    /// Proves the connections from the time when none needed a proof, or closes them. They are not read
    /// meanwhile. To close them all would interrupt the requests that followers have forwarded.
    pub(super) fn check_links(&mut self, net: &mut Net, now: Instant) {
        let unproved = self.peers.iter().filter(|(_, link)| !link.evidence.is_proved);
        let unproved: Vec<_> = unproved.filter_map(|(at, link)| Some((*at, link.conn?))).collect();
        for (at, conn) in unproved {
            if !self.needs_proof(net, conn) {
                self.resume_link(net, at);
                continue;
            }
            let addresses = self.addresses(at, &self.peers[&at].name);
            let link = self.peers.get_mut(&at).expect("it was just there");
            link.checked_since = Some(now);
            net.pause_reading(conn, true);
            if link.evidence.key.is_some() && set_address(net, at, &link.name, addresses.first()) {
                net.call_back(at, now);
            } else {
                self.fail_check(at);
            }
        }
    }

    fn resume_link(&mut self, net: &mut Net, at: u64) {
        let Some(link) = self.peers.get_mut(&at) else { return };
        let Some((conn, _)) = link.conn.zip(link.checked_since.take()) else { return };
        net.attach_peer(conn, at);
        net.pause_reading(conn, false);
        if at > self.identity.node {
            net.leave_peer(at);
        }
    }

    /// Closes the connection with this number, if it waits for its proof.
    pub(super) fn fail_check(&mut self, at: u64) {
        let link = self.peers.get(&at).filter(|link| link.checked_since.is_some());
        self.unwanted.extend(link.and_then(|link| link.conn).map(|conn| (conn, UNPROVED)));
    }

    pub(super) fn tick_call_backs(&mut self, net: &mut Net, now: Instant) {
        for link in self.peers.values() {
            if link.checked_since.is_some_and(|since| now >= since + REPORTED_AFTER) {
                self.unwanted.extend(link.conn.map(|conn| (conn, UNPROVED)));
            }
        }
        let mut callers = std::mem::take(&mut self.call_backs.callers);
        callers.retain(|at, it| {
            now < it.last_at + CALLER_TIMEOUT || !self.end_call(net, *at, &it.name)
        });
        self.call_backs.callers = callers;
        self.send_known_members(net);
    }

    /// Undoes what a caller has made the dialer do. Returns false while an attempt is still in flight.
    fn end_call(&self, net: &mut Net, at: u64, name: &str) -> bool {
        let link = self.peers.get(&at);
        if !net.has_address(at) || link.is_some_and(|link| link.conn.is_some()) {
            return true;
        }
        if link.is_none() {
            net.leave_peer(at);
            net.forget_peer(at);
            return !net.has_address(at);
        }
        set_address(net, at, name, self.addresses(at, name).first());
        if at > self.identity.node && self.membership.numbered(at).is_none() {
            net.leave_peer(at);
        }
        true
    }

    /// A node whose log is behind may not know the leader's address, and would refuse it for ever. It
    /// may demand proof although this one does not: its log is damaged, or it has `--requirepass` first.
    fn send_known_members(&mut self, net: &mut Net) {
        for link in self.peers.values_mut() {
            let has_them =
                link.sent_members.as_ref().is_some_and(|it| Rc::ptr_eq(it, &self.membership));
            let may_know_them = link.evidence.is_proved || !self.logins.demand_proof;
            let takes_them = may_know_them && link.evidence.key.is_some();
            if has_them || !takes_them || self.membership.members.is_empty() {
                continue;
            }
            link.send(net, &Message::KnownMembers(Rc::clone(&self.membership)));
            link.sent_members = Some(Rc::clone(&self.membership));
        }
    }

    pub(crate) fn note_known_members(&mut self, from: NodeId, members: Rc<Membership>) {
        if let Some(link) = self.peers.get_mut(&number(from)) {
            link.known_members = Some(members);
        }
    }
}

/// Returns whether there is an address that can be dialled.
fn set_address(net: &mut Net, id: u64, name: &str, address: Option<&String>) -> bool {
    let Some(Ok((host, port))) = address.map(|it| parse_host_port(it)) else { return false };
    net.know_peer(PeerAddress { id, name: name.to_owned(), host, port });
    true
}
