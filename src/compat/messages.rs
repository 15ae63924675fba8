//! The released form of a node's messages.

use crate::kv::{Answer, Request};
use crate::node::{Applicant, DiskSpace, NodeMessage, Standing};
use crate::protocol::binary::{forward, peer};
use crate::raft::{Index, Membership, Message, Term};
use crate::util::codec::Malformed;
use std::rc::Rc;
use std::time::Duration;

/// The messages between nodes. `node/message.rs` explains each. A forward in this form names no client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerMessage {
    Raft(Message),
    Forward { id: u64, request: Request, users: Index },
    ForwardReply { id: u64, answer: Answer },
    DigestReport { index: Index, digest: u64 },
    Diverged { index: Index, digest: u64 },
    Found(Rc<Membership>),
    Applies(Applicant),
    AskStanding { question: u64 },
    Standing { question: u64, standing: Standing },
    Acknowledged { leader_term: Term, index: Index, term: Term },
    Published { channel: Rc<[u8]>, message: Rc<[u8]> },
    NodeStatus { disk: DiskSpace, http_port: u16, stays_learner: bool },
    RequestPromise { term: Term, asked_at: Duration },
    Promise { term: Term, asked_at: Duration, length: Duration },
}

/// Converts the variants that both forms share, and forwards by the given arm.
macro_rules! convert {
    ($message:ident, $from:ident, $forward:pat => $converted:expr) => {
        match $message {
            $forward => $converted,
            $from::Raft(message) => Self::Raft(message),
            $from::ForwardReply { id, answer } => Self::ForwardReply { id, answer },
            $from::DigestReport { index, digest } => Self::DigestReport { index, digest },
            $from::Diverged { index, digest } => Self::Diverged { index, digest },
            $from::Found(membership) => Self::Found(membership),
            $from::Applies(applicant) => Self::Applies(applicant),
            $from::AskStanding { question } => Self::AskStanding { question },
            $from::Standing { question, standing } => Self::Standing { question, standing },
            $from::Acknowledged { leader_term, index, term } => {
                Self::Acknowledged { leader_term, index, term }
            }
            $from::Published { channel, message } => Self::Published { channel, message },
            $from::NodeStatus { disk, http_port, stays_learner } => {
                Self::NodeStatus { disk, http_port, stays_learner }
            }
            $from::RequestPromise { term, asked_at } => Self::RequestPromise { term, asked_at },
            $from::Promise { term, asked_at, length } => Self::Promise { term, asked_at, length },
        }
    };
}

impl From<PeerMessage> for NodeMessage {
    fn from(message: PeerMessage) -> Self {
        convert!(message, PeerMessage, PeerMessage::Forward { id, request, users } => {
            Self::Forward(forward::of_fields(id, users, request))
        })
    }
}

impl From<NodeMessage> for PeerMessage {
    fn from(message: NodeMessage) -> Self {
        convert!(message, NodeMessage, NodeMessage::Forward(it) => Self::Forward {
            id: it.id,
            request: forward::request_field(&it.body).into_owned(),
            users: forward::users_field(&it),
        })
    }
}

/// Appends a message as the payload of a frame.
pub fn encode(message: &PeerMessage, out: &mut Vec<u8>) {
    peer::put_message(&message.clone().into(), out);
}

/// Reads the payload of a frame.
pub fn decode(payload: &[u8]) -> Result<PeerMessage, Malformed> {
    peer::read_message(payload).map(PeerMessage::from)
}
