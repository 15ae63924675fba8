//! The first frame of each side: who it is, which versions it speaks, and whether the other side accepts
//! it.
//!
//! The dialer sends [`Hello`], and the other side answers with [`HelloReply`]. Every version must
//! understand these frames for ever, because they negotiate the version. So new fields only come at the
//! end, and a reader ignores fields that it does not know.

use super::MessageKind;
use super::proof::{NONCE_BYTES, Nonce};
use raftkv_kv::{FLOOR_LEVEL, FeatureLevel, Limits};
use raftkv_raft::Standing;
use raftkv_raft::payload::read_text;
pub use raftkv_raft::payload::{ADDRESS_BYTES_MAX, NAME_BYTES_MAX};
use raftkv_raft::{Membership, NUMBER_MAX, node_id, number};
use raftkv_util::characters::is_harmful;
use raftkv_util::codec::{
    Malformed, Reader, put_blob, put_option, put_u8, put_u16, put_u32, put_u64,
};
use std::collections::BTreeMap;
use std::fmt;

/// The oldest version of the messages that this program speaks.
pub const VERSION_MIN: u16 = 2;
/// The newest version of the messages that this program speaks.
pub const VERSION_MAX: u16 = 14;

/// The longest payload of a hello or of its reply, in bytes. The frame limit until a hello is accepted.
pub const HELLO_BYTES_MAX: usize = 1024;
/// The longest reason of a refusal, in bytes of UTF-8. A longer one is cut.
pub const REASON_BYTES_MAX: usize = 512;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    pub version_min: u16,
    pub version_max: u16,
    /// 0: a client that accepts any cluster.
    pub cluster_id: u64,
    pub speaker: Speaker,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Speaker {
    Peer {
        node: u64,
        /// Drawn when the node's data folder was made. Another incarnation is another node, whatever its
        /// name.
        incarnation: u64,
        name: String,
        /// What it says about its place in a cluster.
        standing: Standing,
        /// `host:port` where others find the node.
        address: String,
        /// The longest keys and values that it accepts. `srvraft recover` leaves them out.
        limits: Option<Limits>,
        /// It knows a secret of the cluster, and asks for a [proof](super::proof). Needs `limits`.
        nonce: Option<Nonce>,
    },
    /// The name is for logs only.
    Client { name: String },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HelloReply {
    Welcome(Welcome),
    /// The connection is then closed.
    Refused(Refused),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Welcome {
    /// The version that both sides speak from here on.
    pub version: u16,
    pub cluster_id: u64,
    pub node: u64,
    pub incarnation: u64,
    pub name: String,
    /// The longest payload that the dialer may send, in bytes.
    pub frame_bytes_max: u32,
    pub key_bytes_max: u32,
    pub value_bytes_max: u32,
    /// For nodes: as in a node's hello.
    pub standing: Standing,
    pub address: String,
    /// Only if the hello had one. The dialer now proves that it knows a secret, and then this node does.
    pub nonce: Option<Nonce>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    pub code: RefusedCode,
    /// What is wrong, and what to do.
    pub reason: String,
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let printable = |c: char| if is_harmful(c) { ' ' } else { c };
        let reason: String = self.reason.chars().map(printable).collect();
        write!(f, "{:?}: {reason}", self.code)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusedCode {
    /// No version that both speak.
    Version,
    /// The node belongs to another cluster.
    Cluster,
    /// No member has the peer's number.
    UnknownNode,
    /// The peer's number belongs to the answering node, or to another name.
    WrongNode,
    /// Number and name are right, but the data is not that of the member.
    Incarnation,
    /// Too many connections.
    Busy,
    /// The node is stopping.
    ShuttingDown,
    /// The peer was removed from the cluster.
    Removed,
    /// The cluster has a secret, and the peer has not said that it knows it.
    Secret,
    /// The node demands TLS, or another certificate.
    Tls,
    /// `srvraft recover` has made the node a new cluster, without the peer.
    Recovered,
    /// The peer claims a new cluster, but the one of which it is a member has a leader.
    HasLeader,
    /// A code of a later version.
    Other(u8),
}

impl RefusedCode {
    pub const KNOWN: [RefusedCode; 12] = [
        RefusedCode::Version,
        RefusedCode::Cluster,
        RefusedCode::UnknownNode,
        RefusedCode::WrongNode,
        RefusedCode::Incarnation,
        RefusedCode::Busy,
        RefusedCode::ShuttingDown,
        RefusedCode::Removed,
        RefusedCode::Secret,
        RefusedCode::Tls,
        RefusedCode::Recovered,
        RefusedCode::HasLeader,
    ];

    pub fn to_u8(self) -> u8 {
        match self {
            RefusedCode::Version => 1,
            RefusedCode::Cluster => 2,
            RefusedCode::UnknownNode => 3,
            RefusedCode::WrongNode => 4,
            RefusedCode::Incarnation => 5,
            RefusedCode::Busy => 6,
            RefusedCode::ShuttingDown => 7,
            RefusedCode::Removed => 8,
            RefusedCode::Secret => 9,
            RefusedCode::Tls => 10,
            RefusedCode::Recovered => 12,
            RefusedCode::HasLeader => 13,
            RefusedCode::Other(code) => code,
        }
    }

    pub fn from_u8(code: u8) -> Self {
        let known = Self::KNOWN.into_iter().find(|known| known.to_u8() == code);
        known.unwrap_or(RefusedCode::Other(code))
    }
}

const ROLE_PEER: u8 = 1;
const ROLE_CLIENT: u8 = 2;

impl Hello {
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_u8(out, MessageKind::Hello as u8);
        put_u16(out, self.version_min);
        put_u16(out, self.version_max);
        put_u64(out, self.cluster_id);
        match &self.speaker {
            Speaker::Peer { node, incarnation, name, standing, address, limits, nonce } => {
                put_u8(out, ROLE_PEER);
                put_u64(out, *node);
                put_u64(out, *incarnation);
                put_name(out, name);
                put_place(out, *standing, address);
                if let Some(limits) = limits {
                    put_u32(out, limits.key_bytes_max);
                    put_u32(out, limits.value_bytes_max);
                    put_nonce(out, nonce);
                }
            }
            Speaker::Client { name } => {
                put_u8(out, ROLE_CLIENT);
                put_name(out, name);
            }
        }
    }

    pub fn decode(payload: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(payload);
        if MessageKind::read(&mut reader)? != MessageKind::Hello {
            return Err(Malformed("hello: another message came first"));
        }
        let version_min = reader.u16("oldest version")?;
        let version_max = reader.u16("newest version")?;
        if version_min > version_max {
            return Err(Malformed("versions: the oldest is newer than the newest"));
        }
        let cluster_id = reader.u64("cluster id")?;
        let speaker = match reader.u8("role")? {
            ROLE_PEER => {
                let node = reader.u64("node number")?;
                let incarnation = reader.u64("incarnation")?;
                let name = read_name(&mut reader)?;
                let (standing, address) = read_place(&mut reader)?;
                let limits = read_limits(&mut reader)?;
                let nonce = read_nonce(&mut reader)?;
                Speaker::Peer { node, incarnation, name, standing, address, limits, nonce }
            }
            ROLE_CLIENT => Speaker::Client { name: read_name(&mut reader)? },
            _ => return Err(Malformed("role")),
        };
        Ok(Hello { version_min, version_max, cluster_id, speaker })
    }
}

impl HelloReply {
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            HelloReply::Welcome(welcome) => {
                put_u8(out, MessageKind::Welcome as u8);
                put_u16(out, welcome.version);
                put_u64(out, welcome.cluster_id);
                put_u64(out, welcome.node);
                put_u64(out, welcome.incarnation);
                put_name(out, &welcome.name);
                put_u32(out, welcome.frame_bytes_max);
                put_u32(out, welcome.key_bytes_max);
                put_u32(out, welcome.value_bytes_max);
                put_place(out, welcome.standing, &welcome.address);
                put_nonce(out, &welcome.nonce);
            }
            HelloReply::Refused(refused) => {
                put_u8(out, MessageKind::Refused as u8);
                put_u8(out, refused.code.to_u8());
                put_blob(out, cut(&refused.reason, REASON_BYTES_MAX).as_bytes());
            }
        }
    }

    pub fn decode(payload: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(payload);
        match MessageKind::read(&mut reader)? {
            MessageKind::Welcome => read_welcome(&mut reader).map(HelloReply::Welcome),
            MessageKind::Refused => Ok(HelloReply::Refused(Refused {
                code: RefusedCode::from_u8(reader.u8("reason code")?),
                reason: reader.text("reason")?.to_owned(),
            })),
            _ => Err(Malformed("reply to the hello: another message came first")),
        }
    }
}

fn read_welcome(reader: &mut Reader<'_>) -> Result<Welcome, Malformed> {
    let version = reader.u16("version")?;
    let cluster_id = reader.u64("cluster id")?;
    let node = reader.u64("node number")?;
    let incarnation = reader.u64("incarnation")?;
    let name = read_name(reader)?;
    let frame_bytes_max = reader.u32("longest frame")?;
    let key_bytes_max = reader.u32("longest key")?;
    let value_bytes_max = reader.u32("longest value")?;
    let (standing, address) = read_place(reader)?;
    let nonce = read_nonce(reader)?;
    Ok(Welcome {
        version,
        cluster_id,
        node,
        incarnation,
        name,
        frame_bytes_max,
        key_bytes_max,
        value_bytes_max,
        standing,
        address,
        nonce,
    })
}

const STANDING_EMPTY: u8 = 0;
const STANDING_MEMBER: u8 = 1;
const STANDING_LOST: u8 = 2;
const STANDING_CONTACTED: u8 = 3;

fn put_place(out: &mut Vec<u8>, standing: Standing, address: &str) {
    put_standing(out, standing);
    put_blob(out, cut(address, ADDRESS_BYTES_MAX).as_bytes());
}

pub(super) fn put_standing(out: &mut Vec<u8>, standing: Standing) {
    let (code, founded) = match standing {
        Standing::Empty => (STANDING_EMPTY, 0),
        Standing::Contacted => (STANDING_CONTACTED, 0),
        Standing::Member { cluster_id } => (STANDING_MEMBER, cluster_id),
        Standing::Lost => (STANDING_LOST, 0),
    };
    put_u8(out, code);
    put_u64(out, founded);
}

fn read_place(reader: &mut Reader<'_>) -> Result<(Standing, String), Malformed> {
    let standing = read_standing(reader)?;
    Ok((standing, read_harmless(reader, "address", ADDRESS_BYTES_MAX)?))
}

pub(super) fn read_standing(reader: &mut Reader<'_>) -> Result<Standing, Malformed> {
    let code = reader.u8("standing")?;
    let founded = reader.u64("id of the founded cluster")?;
    match (code, founded) {
        (STANDING_EMPTY, 0) => Ok(Standing::Empty),
        (STANDING_CONTACTED, 0) => Ok(Standing::Contacted),
        (STANDING_LOST, 0) => Ok(Standing::Lost),
        (STANDING_MEMBER, cluster_id) if cluster_id != 0 => Ok(Standing::Member { cluster_id }),
        _ => Err(Malformed("standing")),
    }
}

/// The question of `srvraft recover` ends before the limits.
fn read_limits(reader: &mut Reader<'_>) -> Result<Option<Limits>, Malformed> {
    if reader.rest().is_empty() {
        return Ok(None);
    }
    let key_bytes_max = reader.u32("longest key")?;
    let value_bytes_max = reader.u32("longest value")?;
    Ok(Some(Limits { key_bytes_max, value_bytes_max }))
}

fn put_nonce(out: &mut Vec<u8>, nonce: &Option<Nonce>) {
    put_option(out, nonce.as_ref(), |out, nonce| out.extend_from_slice(nonce));
}

/// A hello without limits also has no nonce.
fn read_nonce(reader: &mut Reader<'_>) -> Result<Option<Nonce>, Malformed> {
    if reader.rest().is_empty() {
        return Ok(None);
    }
    reader.option("nonce", |reader| {
        let nonce = reader.take(NONCE_BYTES, "nonce")?;
        Ok(nonce.try_into().expect("it has this length"))
    })
}

fn put_name(out: &mut Vec<u8>, name: &str) {
    put_blob(out, cut(name, NAME_BYTES_MAX).as_bytes());
}

fn read_name(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    read_harmless(reader, "name", NAME_BYTES_MAX)
}

/// People have to see it as it is. The log may have other names from before this was checked.
fn read_harmless(
    reader: &mut Reader<'_>,
    what: &'static str,
    bytes_max: usize,
) -> Result<String, Malformed> {
    let text = read_text(reader, what, bytes_max)?;
    if text.contains(is_harmful) { Err(Malformed(what)) } else { Ok(text) }
}

/// At most `bytes_max` bytes of `text`, without splitting a character.
fn cut(text: &str, bytes_max: usize) -> &str {
    let mut end = text.len().min(bytes_max);
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}

/// The node that answers a hello, and the nodes that it knows.
#[derive(Debug, Clone, Copy)]
pub struct WelcomingNode<'a> {
    pub cluster_id: u64,
    pub node: u64,
    pub incarnation: u64,
    pub name: &'a str,
    pub standing: Standing,
    /// The oldest version that other nodes have to speak, because of what is in the log.
    pub level: FeatureLevel,
    /// The newest members that this node knows.
    pub membership: &'a Membership,
    /// The newest committed members. The cluster may still need a node that only a later entry removes.
    pub committed: &'a Membership,
    /// Numbers and names of other nodes.
    pub peers: &'a BTreeMap<u64, String>,
}

impl WelcomingNode<'_> {
    /// The oldest version that another node has to speak.
    pub fn version_min(&self) -> u16 {
        self.level.max(FLOOR_LEVEL)
    }
}

/// What an operator does about a program that speaks no newer version than this one.
fn upgrade_step(version: u16) -> &'static str {
    match version < FLOOR_LEVEL {
        true => {
            "upgrade all nodes to 0.9.0 first, or stop all nodes and start them with this release"
        }
        false => "bring the older side up to date",
    }
}

/// Whether a hello is accepted by `us`: the version to speak, or why not.
pub fn judge(hello: &Hello, us: &WelcomingNode<'_>) -> Result<u16, Refused> {
    let is_client = matches!(hello.speaker, Speaker::Client { .. });
    let version = judge_version(hello, if is_client { VERSION_MIN } else { us.version_min() })?;
    let any_cluster = is_client && hello.cluster_id == 0;
    if !any_cluster && hello.cluster_id != us.cluster_id {
        return refuse(RefusedCode::Cluster, other_cluster(us.name));
    }
    if let Speaker::Peer { node, incarnation, name, standing, .. } = &hello.speaker {
        judge_peer(us, *node, *incarnation, name, *standing)?;
    }
    Ok(version)
}

/// Whether the node that answered is the one that was dialled. A client accepts any node.
pub fn judge_welcome(
    welcome: &Welcome,
    us: &WelcomingNode<'_>,
    dialled: u64,
) -> Result<(), Refused> {
    if !(us.version_min()..=VERSION_MAX).contains(&welcome.version) {
        let (name, version) = (&welcome.name, welcome.version);
        let reason = format!("{name} chose version {version}: {}", upgrade_step(version));
        return refuse(RefusedCode::Version, reason);
    }
    if welcome.cluster_id != us.cluster_id {
        return refuse(RefusedCode::Cluster, other_cluster(us.name));
    }
    if welcome.node != dialled {
        let name = us.peers.get(&dialled).map_or("a node", String::as_str);
        let reason = format!(
            "dialled {name} (number {dialled}) and reached {} (number {}): an old or wrong address",
            welcome.name, welcome.node
        );
        return refuse(RefusedCode::WrongNode, reason);
    }
    judge_peer(us, welcome.node, welcome.incarnation, &welcome.name, welcome.standing)
}

fn judge_version(hello: &Hello, oldest: FeatureLevel) -> Result<u16, Refused> {
    let version = hello.version_max.min(VERSION_MAX);
    if version >= hello.version_min.max(oldest) {
        return Ok(version);
    }
    let Hello { version_min, version_max, .. } = hello;
    let reason = format!(
        "versions {oldest} to {VERSION_MAX} are spoken here, not {version_min} to {version_max}: {}",
        upgrade_step(*version_max)
    );
    refuse(RefusedCode::Version, reason)
}

fn judge_peer(
    us: &WelcomingNode<'_>,
    node: u64,
    incarnation: u64,
    name: &str,
    standing: Standing,
) -> Result<(), Refused> {
    if node == us.node {
        let reason = if incarnation == us.incarnation {
            format!("{} has dialled itself: check the peers' addresses", us.name)
        } else {
            format!("number {node} is {} itself: two nodes run under one name", us.name)
        };
        return refuse(RefusedCode::WrongNode, reason);
    }
    if node > NUMBER_MAX {
        let reason = format!("the number of {name} is above {NUMBER_MAX}");
        return refuse(RefusedCode::WrongNode, reason);
    }
    if let Some(known) = us.peers.get(&node).filter(|known| *known != name) {
        let reason = format!("number {node} is {known} to {}, not {name}", us.name);
        return refuse(RefusedCode::WrongNode, reason);
    }
    let id = node_id(node, incarnation);
    let was_removed = us.committed.was_removed(id);
    if let (Standing::Member { cluster_id: ours }, Standing::Member { cluster_id: theirs }) =
        (us.standing, standing)
        && ours != theirs
    {
        let reason = format!(
            "{name} holds data of the cluster founded as {theirs:016x}, {} of {ours:016x}: each may \
             have writes that the other lacks. To make one of them join the other, move its directory \
             aside",
            us.name
        );
        // Only a recovery leaves a new cluster that knows the members of another one. The caller may
        // have got a new disk since the survivor last heard of it.
        let is_former = us.membership.numbered(node).is_none()
            && us.committed.removed.iter().any(|id| number(*id) == node);
        let code =
            if was_removed || is_former { RefusedCode::Recovered } else { RefusedCode::Cluster };
        return refuse(code, reason);
    }
    if was_removed {
        let reason = format!(
            "{name} was removed from the cluster; with an empty directory it can join again"
        );
        return refuse(RefusedCode::Removed, reason);
    }
    let is_stranger = matches!(us.standing, Standing::Member { .. }) && !us.membership.contains(id);
    if is_stranger && standing == Standing::Lost {
        let reason = format!(
            "{name} is no member and its directory is damaged; with an empty directory it can join again"
        );
        return refuse(RefusedCode::UnknownNode, reason);
    }
    Ok(())
}

fn other_cluster(name: &str) -> String {
    format!("{name} belongs to a cluster with another name: all nodes need the same --cluster")
}

fn refuse<T>(code: RefusedCode, reason: String) -> Result<T, Refused> {
    Err(Refused { code, reason })
}
