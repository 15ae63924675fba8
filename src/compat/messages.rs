//! The released form of a node's messages.

use crate::kv::{Answer, Request};
use crate::node::{Applicant, DiskSpace, NodeMessage, Standing};
use crate::protocol::binary::{forward, message, peer};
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

/// The released form has no notices, and no released function makes a node send one. For a simulator
/// that enables them, their bytes are the value in the reply with this id, which no request has.
const NOTICE_ID: u64 = u64::MAX;

impl PeerMessage {
    fn of_notice(notice: &NodeMessage) -> Self {
        let mut bytes = Vec::new();
        peer::put_message(notice, &mut bytes);
        let answer = Answer::Value { value: Some(bytes.into()), index: 0, leader: 0 };
        PeerMessage::ForwardReply { id: NOTICE_ID, answer }
    }

    fn notice(&self) -> Option<NodeMessage> {
        let PeerMessage::ForwardReply { id: NOTICE_ID, answer: Answer::Value { value, .. } } = self
        else {
            return None;
        };
        match message::Message::decode(value.as_deref()?) {
            Ok(message::Message::Node(notice @ NodeMessage::Notice { .. })) => Some(notice),
            _ => None,
        }
    }

    /// Whether the message may be lost, repeated and reordered.
    #[cfg(feature = "simulation")]
    pub fn is_of_raft(&self) -> bool {
        matches!(self, PeerMessage::Raft(_)) || self.notice().is_some()
    }

    /// What a node takes this message for.
    pub(super) fn received(self) -> NodeMessage {
        self.notice().unwrap_or_else(|| self.into())
    }
}

/// Converts the variants that both forms share, and the others by the given arms.
macro_rules! convert {
    ($message:ident, $from:ident, $($other:pat => $converted:expr),+) => {
        match $message {
            $($other => $converted,)+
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
        }, NodeMessage::Notice { .. } => Self::of_notice(&message))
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
