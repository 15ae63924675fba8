//! A node needs a proof unless a client at its address could do everything without a password: on this
//! machine, or with `--protected-mode no`. That also holds without a secret or certificates.
//!
//! There are two proofs ([`credentials`](raftkv_protocol::binary::credentials) has the messages):
//!
//! - **The address.** This node has dialled a member's address, and has found that process there
//!   ([`call_back`](super::call_back)). This needs no setting and no common state, so it holds for
//!   lost disks, and for members that have missed a change of passwords. Without TLS,
//!   whoever holds such an address receives the passwords of clients anyway.
//! - **An administrator's password.** A new node needs it, because nobody knows its address yet.
//!
//! A node with `--requirepass` also wants the password from a new data directory at a known address.
//!
//! Nodes exchange credentials while nobody must log in, too. So their connections can be proved later,
//! and need not be closed then. Passwords go only to a node that is proved.

use super::Peers;
use super::call_back::CALLING_BACK;
use super::handshake::{Met, put_hello, take_frame};
use super::link::{BRIEF, Evidence};
use crate::admission::Pause;
use raftkv_config::Password;
use raftkv_kv::{DEFAULT_USER, PasswordHash, User, Users};
use raftkv_net::{ConnId, Net};
use raftkv_node::{self as node, Node, Standing};
use raftkv_protocol::acl::is_administrator;
use raftkv_protocol::binary::credentials::{
    AwaitedProof, CREDENTIALS_BYTES_MAX, Exchange, ExchangeMessage, NodeCredentials, PublicKey,
};
use raftkv_protocol::binary::hello::{Refused, RefusedCode};
use raftkv_protocol::binary::proof::Greetings;
use raftkv_raft::{Index, number};
use std::time::Instant;

pub(super) const ALREADY_CONNECTED: &str = "the two nodes are connected already";

/// What the users and this node's flags mean for other nodes.
#[derive(Default)]
pub(super) struct Logins {
    /// Whether all nodes need one of the two proofs, because clients must log in.
    pub demand_proof: bool,
    /// Protected mode is on, so the nodes on other machines need one in any case.
    is_protected: bool,
    /// Those of `--requirepass`, and those of `--join-password-file`.
    required: Vec<Password>,
    for_joining: Vec<Password>,
    /// The cluster is about to get the password of `--requirepass`.
    awaits_required: bool,
    /// The version of the users from which the next three fields come.
    users_version: Index,
    are_required: bool,
    of_administrators: Vec<PasswordHash>,
    of_default: Vec<PasswordHash>,
    /// If not, these passwords may have been replaced long ago.
    are_current: bool,
    has_caught_up: bool,
    /// The version of the users at the end of the log with which this node started, if that was whole.
    logged_version: Option<Index>,
}

impl Logins {
    fn read(&mut self, users: &Users) {
        let default = users.get(DEFAULT_USER).expect("this user always exists");
        let administrators = users.iter().map(|(_, user)| user).filter(|it| is_administrator(it));
        self.users_version = users.version();
        self.are_required = !(default.needs_no_password() && is_administrator(default));
        self.of_administrators = administrators.flat_map(User::password_hashes).copied().collect();
        self.of_default = default.password_hashes().to_vec();
    }
}

impl Peers {
    /// These users count until the node has applied its log.
    pub(crate) fn set_logged_users(&mut self, users: &Users) {
        self.logins.read(users);
        self.logins.logged_version = Some(users.version());
        self.logins.demand_proof &= self.logins.are_required;
    }

    pub(crate) fn set_join_passwords(&mut self, passwords: &[Password]) {
        self.logins.for_joining = passwords.to_vec();
    }

    /// `is_awaited`: the user `default` has no password yet.
    pub(crate) fn set_required_passwords(&mut self, passwords: &[Password], is_awaited: bool) {
        if self.logins.required != passwords {
            self.logins.required = passwords.to_vec();
        }
        self.logins.awaits_required = is_awaited;
    }

    pub(crate) fn set_protected(&mut self, net: &mut Net, is_on: bool, now: Instant) {
        // A secret or a certificate is proof enough.
        let is_on = is_on && !self.demands_secret() && !self.demands_certificates();
        if std::mem::replace(&mut self.logins.is_protected, is_on) != is_on {
            self.check_links(net, now);
        }
    }

    pub(super) fn needs_proof(&self, net: &Net, conn: ConnId) -> bool {
        self.logins.demand_proof || (self.logins.is_protected && !net.is_local(conn))
    }

    pub(super) fn follow_logins(&mut self, net: &mut Net, node: &Node, now: Instant) {
        if self.demands_secret() || self.demands_certificates() {
            return;
        }
        let (logins, users) = (&mut self.logins, node.machine().users());
        let has_log = logins.logged_version.is_some();
        if logins.users_version != users.version() && !(has_log && node.may_lack_users()) {
            logins.read(users);
        }
        let is_first_catch_up = node.has_caught_up_once() && !logins.has_caught_up;
        logins.has_caught_up |= is_first_catch_up;
        logins.are_current = node.has_caught_up_once() && node.has_state();
        // A node that replays its log, or has dropped its state, passes through older users.
        let may_lack_users = !has_log && node.may_lack_users();
        let is_unsure = !logins.are_current && (logins.demand_proof || may_lack_users);
        let demand_proof = logins.are_required || logins.awaits_required || is_unsure;
        let has_changed = std::mem::replace(&mut logins.demand_proof, demand_proof) != demand_proof;
        let may_have_misjudged = match logins.logged_version {
            Some(version) => version != users.version(),
            None => !logins.required.is_empty(),
        };
        if is_first_catch_up && may_have_misjudged {
            self.doubt_callers();
        }
        if has_changed || is_first_catch_up {
            self.check_links(net, now);
        }
    }

    /// `is_proved`: the other side is. Anybody else could test guesses against the passwords.
    pub(super) fn send_credentials(
        &self,
        net: &mut Net,
        conn: ConnId,
        greetings: &Greetings,
        is_proved: bool,
    ) {
        let passwords = self.logins.required.iter().chain(&self.logins.for_joining);
        let passwords = passwords.filter(|_| is_proved).map(Password::as_bytes);
        let credentials = NodeCredentials::new(greetings, &self.key, passwords);
        put_hello(net, conn, |out| ExchangeMessage::Credentials(credentials).encode(out));
    }

    /// Takes the next message of a handshake after the hellos. `None`: another one follows.
    pub(crate) fn take_proof(
        &mut self,
        net: &mut Net,
        conn: ConnId,
        peer: &node::Peer,
        exchange: &mut Exchange,
        now: Instant,
    ) -> Result<Option<Met>, Pause> {
        let (greetings, has_dialled) = (&exchange.greetings, exchange.greetings.has_dialled);
        if let AwaitedProof::Secret = exchange.awaits {
            self.take_proof_of_secret(net, conn, peer, greetings, now)?;
            let evidence = Evidence { key: None, is_proved: true, has_dialled };
            return Ok(Some(Met::Peer(peer.clone(), evidence)));
        }
        let message = take_frame(net, conn, CREDENTIALS_BYTES_MAX, ExchangeMessage::decode)?;
        let (key, is_proved) = match (exchange.awaits, message) {
            (AwaitedProof::Credentials { key }, ExchangeMessage::Credentials(credentials)) => {
                if !credentials.is_signed_by(greetings, &key) {
                    return Err(Pause::Close("the signature of its hello is wrong".into()));
                }
                let shown = Shown { greetings, credentials: &credentials, key };
                let judged = self.judge_login(net, conn, peer, has_dialled, shown, now);
                let is_proved = judged.map_err(|it| self.refuse(net, conn, peer, it, now))?;
                if !has_dialled {
                    self.send_credentials(net, conn, greetings, is_proved);
                    exchange.awaits = AwaitedProof::Acceptance { key, is_proved };
                    return Ok(None);
                }
                (key, is_proved)
            }
            (AwaitedProof::Acceptance { key, is_proved }, ExchangeMessage::Accepted)
                if is_proved || !self.needs_proof(net, conn) =>
            {
                (key, is_proved)
            }
            (awaited, ExchangeMessage::Refused(refused)) => {
                let is_proved = matches!(awaited, AwaitedProof::Acceptance { is_proved: true, .. });
                if has_dialled && refused.code == CALLING_BACK {
                    net.await_call_back(number(peer.id));
                } else if has_dialled || is_proved {
                    self.note_refusal(number(peer.id), &format!("it refuses this node: {refused}"));
                }
                return Err(Pause::Close(refused.to_string()));
            }
            _ => return Err(Pause::Close("it has not proved who it is".into())),
        };
        if self.is_second_connection(peer, key, has_dialled, now) {
            return Err(Pause::Close(ALREADY_CONNECTED.into()));
        }
        // Another node may have taken its place meanwhile.
        if let Err(refused) = self.judge_place(number(peer.id), peer.id, peer.standing, now) {
            return Err(Pause::Close(refused.to_string()));
        }
        if has_dialled {
            put_hello(net, conn, |out| ExchangeMessage::Accepted.encode(out));
        }
        net.mark_spoken(conn);
        Ok(Some(Met::Peer(peer.clone(), Evidence { key: Some(key), is_proved, has_dialled })))
    }

    /// Two nodes may dial each other at once. If both handshakes end, both nodes keep the connection
    /// that the one with the higher number has made.
    fn is_second_connection(
        &self,
        peer: &node::Peer,
        key: PublicKey,
        has_dialled: bool,
        now: Instant,
    ) -> bool {
        let Some(link) = self.peers.get(&number(peer.id)) else { return false };
        let is_preferred = link.evidence.has_dialled
            && self.identity.node > number(peer.id)
            && now < link.attached_at + BRIEF;
        link.leads_to(peer.id, key) && (has_dialled || is_preferred)
    }

    fn refuse(
        &mut self,
        net: &mut Net,
        conn: ConnId,
        peer: &node::Peer,
        refused: Refused,
        now: Instant,
    ) -> Pause {
        self.note_refused(net, conn, Some(number(peer.id)), &refused, now);
        put_hello(net, conn, |out| ExchangeMessage::Refused(refused).encode(out));
        Pause::CloseAfterFlush
    }

    /// An empty node has to hear of a cluster that lives on in members whose addresses it lacks, or it
    /// would bootstrap a second one. It can judge them only by its own flag, which may be outdated. So
    /// [`Peers::doubt_callers`] follows when it has caught up.
    fn may_introduce_cluster(&self, peer: &node::Peer, shown: Shown<'_>) -> bool {
        let hashes: Vec<_> = self.logins.required.iter().map(|password| password.hash).collect();
        self.membership.members.is_empty()
            && matches!(peer.standing, Standing::Member { .. })
            && shown.credentials.has_password(shown.greetings, &hashes)
    }

    /// Returns whether the other node is proved, and refuses it if it has to be.
    fn judge_login(
        &mut self,
        net: &mut Net,
        conn: ConnId,
        peer: &node::Peer,
        has_dialled: bool,
        shown: Shown<'_>,
        now: Instant,
    ) -> Result<bool, Refused> {
        let logins = &self.logins;
        let has_certificate =
            || net.has_extended_key_usage(conn) && net.judge_node(conn, &peer.name).is_ok();
        let has_password =
            || shown.credentials.has_password(shown.greetings, &logins.of_administrators);
        // A node cannot catch up without its leader, which may be at a new address. So it judges members
        // by the passwords that it knew before its start, as it would if it had only been cut off.
        let is_resuming = logins.logged_version.is_some() && !logins.has_caught_up;
        let knows_passwords =
            logins.are_current || (is_resuming && self.belongs(peer.id, peer.standing));
        if (knows_passwords && has_password()) || has_certificate() {
            return Ok(true);
        }
        let is_at_address = has_dialled || self.was_found(peer, shown.key);
        if !self.needs_proof(net, conn) {
            return Ok(is_at_address);
        }
        if !is_at_address && !self.may_introduce_cluster(peer, shown) {
            return Err(self.refuse_unproved(net, peer, now));
        }
        let wants_password = logins.demand_proof && !logins.required.is_empty();
        if !wants_password || self.belongs(peer.id, peer.standing) {
            return Ok(true);
        }
        let mut hashes = [&logins.of_default[..], &logins.of_administrators].concat();
        hashes.extend(logins.required.iter().map(|password| password.hash));
        if shown.credentials.has_hash(shown.greetings, &hashes) {
            return Ok(true);
        }
        let reason = format!(
            "{} lacks the password of {}: give every node the same --requirepass",
            peer.name, self.identity.name
        );
        Err(Refused { code: RefusedCode::Secret, reason })
    }
}

/// The credentials of another node, whose signature fits its key.
#[derive(Clone, Copy)]
struct Shown<'a> {
    greetings: &'a Greetings,
    credentials: &'a NodeCredentials,
    key: PublicKey,
}
