//! raftkv's own protocol: a magic, then frames with a length and a checksum ([`frame`]).
//!
//! The first frame of each side is a hello ([`hello`]). Nodes may then have to prove that they know a
//! secret ([`proof`]). After that, the connection carries requests of a client and their replies
//! ([`client`], [`changes`], [`backup`]), or messages between nodes (`message/`).

pub mod backup;
pub mod changes;
pub mod client;
#[cfg(feature = "server")]
pub mod credentials;
#[cfg(feature = "server")]
pub mod forward;
pub mod frame;
pub mod hello;
mod limits;
#[cfg(feature = "server")]
pub mod message;
#[cfg(feature = "server")]
mod notice;
#[cfg(feature = "server")]
pub mod peer;
pub mod proof;
#[cfg(feature = "server")]
pub mod scripts;

pub use limits::{
    PEER_BATCH_BYTES_MAX, PEER_FRAME_BYTES_MAX, client_frame_bytes_max, frame_too_large,
    peer_frame_bytes_max, validate_limits,
};

use raftkv_util::codec::Malformed;

/// The type of a message: the first byte of its payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum MessageKind {
    Hello = 0x01,
    Welcome = 0x02,
    Refused = 0x03,
    // Requests of clients ...
    Get = 0x10,
    Write = 0x11,
    Digest = 0x12,
    Status = 0x13,
    Member = 0x14,
    Read = 0x15,
    Changes = 0x16,
    Backup = 0x17,
    LogIn = 0x18,
    Lease = 0x19,
    // ... and their replies: the number of the request plus 0x10. That of `Lease` is `FoundReply`.
    Value = 0x20,
    Written = 0x21,
    StateDigest = 0x22,
    StatusReply = 0x23,
    MemberReply = 0x24,
    FoundReply = 0x25,
    ChangesReply = 0x26,
    BackupReply = 0x27,
    LoggedIn = 0x28,
    Failed = 0x2f,
    // Between nodes.
    RequestPreVote = 0x40,
    PreVoteReply = 0x41,
    RequestVote = 0x42,
    VoteReply = 0x43,
    AppendEntries = 0x44,
    AppendReply = 0x45,
    InstallSnapshot = 0x46,
    SnapshotReply = 0x47,
    TimeoutNow = 0x48,
    Forward = 0x50,
    ForwardReply = 0x51,
    DigestReport = 0x52,
    Diverged = 0x53,
    Found = 0x54,
    Applies = 0x55,
    AskStanding = 0x56,
    Standing = 0x57,
    Acknowledged = 0x58,
    NodeStatus = 0x5a,
    Proof = 0x5b,
    ForwardAllowed = 0x5c,
    RequestPromise = 0x5d,
    Promise = 0x5e,
    ForwardNamed = 0x5f,
    Notice = 0x60,
}

impl MessageKind {
    pub const ALL: [MessageKind; 48] = [
        MessageKind::Hello,
        MessageKind::Welcome,
        MessageKind::Refused,
        MessageKind::Get,
        MessageKind::Write,
        MessageKind::Digest,
        MessageKind::Status,
        MessageKind::Member,
        MessageKind::Read,
        MessageKind::Changes,
        MessageKind::Backup,
        MessageKind::LogIn,
        MessageKind::Lease,
        MessageKind::Value,
        MessageKind::Written,
        MessageKind::StateDigest,
        MessageKind::StatusReply,
        MessageKind::MemberReply,
        MessageKind::FoundReply,
        MessageKind::ChangesReply,
        MessageKind::BackupReply,
        MessageKind::LoggedIn,
        MessageKind::Failed,
        MessageKind::RequestPreVote,
        MessageKind::PreVoteReply,
        MessageKind::RequestVote,
        MessageKind::VoteReply,
        MessageKind::AppendEntries,
        MessageKind::AppendReply,
        MessageKind::InstallSnapshot,
        MessageKind::SnapshotReply,
        MessageKind::TimeoutNow,
        MessageKind::Forward,
        MessageKind::ForwardReply,
        MessageKind::DigestReport,
        MessageKind::Diverged,
        MessageKind::Found,
        MessageKind::Applies,
        MessageKind::AskStanding,
        MessageKind::Standing,
        MessageKind::Acknowledged,
        MessageKind::NodeStatus,
        MessageKind::Proof,
        MessageKind::ForwardAllowed,
        MessageKind::RequestPromise,
        MessageKind::Promise,
        MessageKind::ForwardNamed,
        MessageKind::Notice,
    ];

    pub fn from_u8(byte: u8) -> Option<Self> {
        static BY_BYTE: [Option<MessageKind>; 256] = {
            let (mut kinds, mut at) = ([None; 256], 0);
            while at < MessageKind::ALL.len() {
                kinds[MessageKind::ALL[at] as usize] = Some(MessageKind::ALL[at]);
                at += 1;
            }
            kinds
        };
        BY_BYTE[usize::from(byte)]
    }

    fn read(reader: &mut raftkv_util::codec::Reader<'_>) -> Result<Self, Malformed> {
        MessageKind::from_u8(reader.u8("message type")?).ok_or(Malformed("message type"))
    }
}
