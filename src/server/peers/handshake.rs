//! Both sides of a connection say hello first: who they are, and which versions they speak.

use super::call_back::CALLING_BACK;
use super::logins::ALREADY_CONNECTED;
use super::secret::new_nonce;
use super::{Evidence, Peers};
use crate::admission::{Pause, Step};
use log::{debug, warn};
use raftkv_kv::Limits;
use raftkv_net::{ConnId, Net};
use raftkv_node::{self as node, Standing};
use raftkv_protocol::binary::credentials::{AwaitedProof, Exchange, PublicKey, appended_key};
use raftkv_protocol::binary::frame::{self, FrameStep};
use raftkv_protocol::binary::hello::{
    self, HELLO_BYTES_MAX, Hello, HelloReply, Refused, RefusedCode, Speaker, VERSION_MAX, Welcome,
};
use raftkv_protocol::binary::proof::Greetings;
use raftkv_protocol::sniff::{Sniffed, sniff};
use raftkv_raft::node_id;
use std::time::Instant;

/// The other side of a connection.
pub(crate) enum Met {
    /// With the version of the protocol that both speak.
    Client {
        version: u16,
    },
    Peer(node::Peer, Evidence),
    /// It still has to prove who it is.
    Unproved(Box<node::Peer>, Box<Exchange>),
}

/// The magic bytes come before the first frame.
pub fn take_magic(net: &mut Net, conn: ConnId) -> Step {
    match sniff(net.inbox(conn).unwrap_or_default()) {
        Sniffed::NeedMore => Err(Pause::NeedMore),
        Sniffed::Binary => {
            net.consume(conn, frame::MAGIC.len());
            Ok(())
        }
        Sniffed::Text | Sniffed::Http | Sniffed::Http2 => {
            Err(Pause::Close("the dialled port speaks another protocol".into()))
        }
        Sniffed::Refused(reason) => Err(Pause::Close(reason.to_string())),
    }
}

/// Takes one whole frame out of the inbox.
pub fn take_frame<T, E: ToString>(
    net: &mut Net,
    conn: ConnId,
    bytes_max: usize,
    decode: impl FnOnce(&[u8]) -> Result<T, E>,
) -> Result<T, Pause> {
    let inbox = net.inbox(conn).unwrap_or_default();
    let (decoded, consumed) = match frame::next_frame(inbox, bytes_max) {
        Ok(FrameStep::NeedMore { .. }) => return Err(Pause::NeedMore),
        Ok(FrameStep::Frame { payload, consumed }) => (decode(payload), consumed),
        Ok(FrameStep::Oversized { payload_bytes, .. }) => {
            let reason = format!("a frame of {payload_bytes} bytes, the limit is {bytes_max}");
            return Err(Pause::Close(reason));
        }
        Err(error) => return Err(Pause::Close(error.to_string())),
    };
    net.consume(conn, consumed);
    decoded.map_err(|error| Pause::Close(error.to_string()))
}

/// Sends a frame of the handshake, and returns its payload.
pub(super) fn put_hello(net: &mut Net, conn: ConnId, encode: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut payload = Vec::new();
    encode(&mut payload);
    if let Some(outbox) = net.outbox(conn) {
        frame::put_frame(outbox, |out| out.extend_from_slice(&payload));
    }
    payload
}

fn put_magic(net: &mut Net, conn: ConnId) {
    if let Some(outbox) = net.outbox(conn) {
        outbox.extend_from_slice(&frame::MAGIC);
    }
}

impl Peers {
    /// The first message on a connection that this node has dialled. Returns its payload.
    pub fn say_hello(&mut self, net: &mut Net, conn: ConnId) -> Vec<u8> {
        let hello = Hello {
            version_min: self.level,
            version_max: VERSION_MAX,
            cluster_id: self.identity.cluster_id,
            speaker: Speaker::Peer {
                node: self.identity.node,
                incarnation: self.identity.incarnation,
                name: self.identity.name.clone(),
                standing: self.welcome.standing,
                address: self.welcome.address.clone(),
                limits: Some(Limits {
                    key_bytes_max: self.welcome.key_bytes_max,
                    value_bytes_max: self.welcome.value_bytes_max,
                }),
                nonce: self.nonce(),
            },
        };
        put_magic(net, conn);
        put_hello(net, conn, |out| {
            hello.encode(out);
            self.key.append(out, &new_nonce());
        })
    }

    /// What the next client hears of this node's standing.
    pub fn tell_clients(&mut self, standing: Standing) {
        self.standing_for_clients = standing;
    }

    /// Takes the hello of the other side and answers it. `crowd`: why clients are refused, if they are.
    pub fn take_hello(
        &mut self,
        net: &mut Net,
        conn: ConnId,
        crowd: Option<Refused>,
        now: Instant,
    ) -> Result<Met, Pause> {
        let (hello, payload) = take_frame(net, conn, HELLO_BYTES_MAX, |payload| {
            Hello::decode(payload).map(|hello| (hello, payload.to_vec()))
        })?;
        put_magic(net, conn);
        self.answer_hello(net, conn, &hello, payload, crowd, now).map_err(|refused| {
            let claimed = match hello.speaker {
                Speaker::Peer { node, .. } => Some(node),
                Speaker::Client { .. } => None,
            };
            // `srvraft recover` only asks, and has made no second cluster.
            use RefusedCode::{Busy, Cluster, HasLeader, Recovered};
            let is_question = matches!(refused.code, Busy | Cluster | HasLeader | Recovered)
                && matches!(hello.speaker, Speaker::Peer { limits: None, .. });
            if !is_question {
                self.note_refused(net, conn, claimed, &refused, now);
            }
            put_hello(net, conn, |out| HelloReply::Refused(refused).encode(out));
            Pause::CloseAfterFlush
        })
    }

    /// Takes the answer to this node's `hello`.
    pub fn take_welcome(
        &mut self,
        net: &mut Net,
        conn: ConnId,
        peer: u64,
        hello: &[u8],
        now: Instant,
    ) -> Result<Met, Pause> {
        let (reply, payload) = take_frame(net, conn, HELLO_BYTES_MAX, |payload| {
            HelloReply::decode(payload).map(|reply| (reply, payload.to_vec()))
        })?;
        let key = appended_key(&payload, |out| reply.encode(out));
        let welcome = match reply {
            HelloReply::Welcome(welcome) => welcome,
            HelloReply::Refused(refused) => {
                if refused.code == RefusedCode::Removed {
                    self.was_told_of_removal(net);
                }
                self.learn_of_recovery(peer, refused.code);
                self.note_refusal(peer, &format!("it refuses this node: {refused}"));
                return Err(Pause::Close(refused.to_string()));
            }
        };
        let claimed = (node_id(peer, welcome.incarnation), &*welcome.name);
        let judged = self.judge_welcome(peer, &welcome, now);
        if let Err(refused) = judged.and_then(|()| self.judge_certificate(net, conn, claimed)) {
            self.note_refusal(peer, &format!("its welcome is refused: {refused}"));
            return Err(Pause::Close(refused.to_string()));
        }
        let greetings = Greetings { hello: hello.to_vec(), welcome: payload, has_dialled: true };
        let awaits = self.awaited_proof(welcome.nonce.is_some(), key);
        let awaits = awaits.ok_or_else(|| Pause::Close("its welcome has no key".into()))?;
        let version = welcome.version;
        let Welcome { name, address, standing, key_bytes_max, value_bytes_max, .. } = welcome;
        let limits = Some(Limits { key_bytes_max, value_bytes_max });
        let peer = node::Peer {
            id: node_id(peer, welcome.incarnation),
            name,
            address,
            standing,
            limits,
            version,
        };
        match awaits {
            AwaitedProof::Credentials { key } => {
                if self.note_found(net, peer.id, key) {
                    net.mark_spoken(conn);
                    return Err(Pause::Close(ALREADY_CONNECTED.into()));
                }
                self.send_credentials(net, conn, &greetings, true);
            }
            _ => self.send_proof_of_secret(net, conn, &greetings),
        }
        Ok(Met::Unproved(Box::new(peer), Box::new(Exchange { greetings, awaits })))
    }

    /// Sends the welcome, unless the hello is refused.
    fn answer_hello(
        &mut self,
        net: &mut Net,
        conn: ConnId,
        hello: &Hello,
        payload: Vec<u8>,
        crowd: Option<Refused>,
        now: Instant,
    ) -> Result<Met, Refused> {
        let version = match crowd {
            Some(refused) if matches!(hello.speaker, Speaker::Client { .. }) => Err(refused),
            _ => hello::judge(hello, &self.us())
                .map_err(|refused| self.refuse_other_cluster(net, hello, refused, now)),
        }?;
        let mut welcome = Welcome { version, ..self.welcome.clone() };
        let (peer, nonce) = match hello.speaker.clone() {
            Speaker::Client { name } => {
                self.judge_encryption(net, conn)?;
                welcome.standing = self.standing_for_clients;
                put_hello(net, conn, |out| HelloReply::Welcome(welcome).encode(out));
                net.mark_spoken(conn);
                debug!("{conn}: client {name}");
                return Ok(Met::Client { version });
            }
            Speaker::Peer { node, incarnation, name, standing, address, limits, nonce } => {
                let id = node_id(node, incarnation);
                self.judge_secret(nonce.as_ref())?;
                self.judge_certificate(net, conn, (id, &name))?;
                self.judge_place(node, incarnation, standing, now)?;
                (node::Peer { id, name, address, standing, limits, version }, nonce)
            }
        };
        let key = appended_key(&payload, |out| hello.encode(out));
        // Only the question of `srvraft recover` has no key.
        let awaits = self.awaited_proof(nonce.is_some(), key).ok_or_else(|| Refused {
            code: RefusedCode::Busy,
            reason: "a node's hello needs a key".to_owned(),
        })?;
        welcome.nonce = nonce.and_then(|_| self.nonce());
        let welcome = put_hello(net, conn, |out| {
            HelloReply::Welcome(welcome).encode(out);
            self.key.append(out, &new_nonce());
        });
        let greetings = Greetings { hello: payload, welcome, has_dialled: false };
        Ok(Met::Unproved(Box::new(peer), Box::new(Exchange { greetings, awaits })))
    }

    /// What follows the hellos, by what the other side has.
    fn awaited_proof(&self, has_secret: bool, key: Option<PublicKey>) -> Option<AwaitedProof> {
        if has_secret && self.secret.is_some() {
            return Some(AwaitedProof::Secret);
        }
        key.map(|key| AwaitedProof::Credentials { key })
    }

    /// Whether the node that answered is the one that was dialled.
    fn judge_welcome(&self, peer: u64, welcome: &Welcome, now: Instant) -> Result<(), Refused> {
        hello::judge_welcome(welcome, &self.us(), peer)?;
        self.judge_secret(welcome.nonce.as_ref())?;
        self.judge_twin(peer, welcome.incarnation, welcome.standing, now)
    }

    fn us(&self) -> hello::WelcomingNode<'_> {
        hello::WelcomingNode {
            cluster_id: self.identity.cluster_id,
            node: self.identity.node,
            incarnation: self.identity.incarnation,
            name: &self.identity.name,
            standing: self.welcome.standing,
            level: self.level,
            membership: &self.membership,
            committed: &self.committed,
            peers: &self.names,
        }
    }

    /// A dialled member refuses this node, or is another node than expected. Logged once per reason.
    pub fn note_refusal(&mut self, peer: u64, reason: &str) {
        let Some(link) = self.peers.get_mut(&peer) else { return };
        if link.last_refusal != reason {
            warn!("{}: {reason}", link.name);
            link.last_refusal = reason.to_string();
        }
        link.last_trouble = reason.to_string();
    }

    /// A member says that this node was removed.
    pub fn was_told_of_removal(&mut self, net: &mut Net) {
        if !self.is_removed {
            warn!(
                "{} was removed from the cluster: stop it, or start it with an empty directory to \
                 come in anew",
                self.identity.name
            );
        }
        self.stay_quiet(net);
    }

    /// This node has refused a connection. `claimed`: the number of the node that the other side
    /// claims to be.
    pub fn note_refused(
        &mut self,
        net: &Net,
        conn: ConnId,
        claimed: Option<u64>,
        refused: &Refused,
        now: Instant,
    ) {
        if refused.code == CALLING_BACK {
            return;
        }
        let from = net.remote_addr(conn).map_or("?".to_string(), |at| at.ip().to_string());
        let what = format!("a connection from {from} is refused: {refused}");
        if self.refusals.is_news(&what, claimed.is_some(), now) {
            warn!("{what}");
        }
        // A connected node is not the one that was refused.
        if let Some(link) = claimed.and_then(|id| self.peers.get_mut(&id))
            && link.conn.is_none()
        {
            link.last_trouble = what;
        }
    }
}
