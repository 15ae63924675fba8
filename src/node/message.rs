//! The messages that a node sends to other nodes. Only `protocol/binary/` knows their bytes.

use super::answers::{OUTCOME_UNKNOWN_ADVICE, failure};
use super::{Applicant, DiskSpace, Standing, Submission, Ticket};
use raftkv_kv::{Answer, FailureCode, Grant, Request};
use raftkv_raft::{self as raft, Bytes, Index, Membership, NodeId, Term};
use std::rc::Rc;
use std::time::Duration;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NodeMessage {
    Raft(raft::Message),
    Notice {
        term: Term,
        notice: raft::Notice,
    },
    Forward(Forward),
    ForwardReply {
        id: u64,
        answer: Answer,
    },
    /// From a follower to its leader: the digest of its state after an index at which all nodes compare.
    DigestReport {
        index: Index,
        digest: u64,
    },
    /// From the leader to a node whose digest differs: the digest of a majority at that index.
    Diverged {
        index: Index,
        digest: u64,
    },
    /// The first entry of the log, for a member that does not know it yet.
    Found(Rc<Membership>),
    /// To the leader: a node applies to join.
    Applies(Applicant),
    /// From a founder: are you empty now?
    AskStanding {
        question: u64,
    },
    /// The sender's standing. `question` is the number of the question that it answers, or 0 if the
    /// standing has changed.
    Standing {
        question: u64,
        standing: Standing,
    },
    /// From a leader: in its term, the receiver has acknowledged its log up to this entry, but its later
    /// answers contradict that. `term` is 0 if the leader no longer knows it.
    Acknowledged {
        leader_term: Term,
        index: Index,
        term: Term,
    },
    /// The state of the sender. Each node sends this to every connected node at regular intervals. A
    /// node that stays silent hangs.
    NodeStatus {
        disk: DiskSpace,
        /// Its port for HTTP only; 0 if it has none.
        http_port: u16,
        /// Nobody shall make it a voter without being asked.
        stays_learner: bool,
    },
    /// From a leader that wants a read lease: vote for nobody for a while. `asked_at` is by its clock.
    RequestPromise {
        term: Term,
        asked_at: Duration,
    },
    /// The answer, which repeats the request. The sender votes for nobody for `length`, by its clock.
    Promise {
        term: Term,
        asked_at: Duration,
        length: Duration,
    },
}

/// A request of a node to its leader.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Forward {
    pub id: u64,
    /// The leader keeps the order of each client's requests. 0: the request is the node's own.
    pub client: u64,
    /// The grant, or the version of the users, that has allowed the request (`users.rs`).
    pub users: Index,
    /// The request may enter the log only in this term, and in an envelope.
    pub term: Option<TermTag>,
    pub body: ForwardBody,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ForwardBody {
    Submission(Submission),
    /// Asks which entry the sender must have applied to know every acknowledged write.
    ReadIndex,
    /// The leader appends none of the sender's earlier requests any more, and says so in the log.
    Fence,
    /// A client has waited so long in a blocking pop. The leader proposes it behind the next push.
    RegisterPop {
        waited_ms: u64,
        pop: Bytes,
    },
    /// Nobody waits any more for the registered pop, or the search, with this id.
    WithdrawPop {
        registration: u64,
    },
}

impl From<Request> for ForwardBody {
    fn from(request: Request) -> Self {
        ForwardBody::Submission(request.into())
    }
}

impl NodeMessage {
    /// A read that the node makes for itself, and that no change of users forbids.
    pub(super) fn internal_read(id: u64, client: u64, body: ForwardBody) -> Self {
        let users = Grant::UNCONDITIONAL.encode();
        NodeMessage::Forward(Forward { id, client, users, term: None, body })
    }

    /// A request that holds only in one term, and waits behind no other.
    pub(super) fn in_term(term: Term, id: u64, users: Index, body: ForwardBody) -> Self {
        NodeMessage::Forward(Forward { id, client: 0, users, term: Some(TermTag::of(term)), body })
    }
}

/// A term in 12 bits, which is enough because no request outlives thousands of elections. Never 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TermTag(pub u16);

impl TermTag {
    pub fn of(term: Term) -> Self {
        TermTag((term % 4095) as u16 + 1)
    }
}

/// What leaves a node at the end of a turn.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct TurnOutput {
    pub messages: Vec<(NodeId, NodeMessage)>,
    pub answers: Vec<(Ticket, Answer)>,
}

impl TurnOutput {
    /// The state behind these answers has turned out to be wrong. Replaces them with failures before
    /// they leave.
    pub fn doubt(&mut self) {
        let answers = self.answers.iter_mut().map(|(_, answer)| answer);
        let passed_on = self.messages.iter_mut().filter_map(|(_, message)| match message {
            NodeMessage::ForwardReply { answer, .. } => Some(answer),
            _ => None,
        });
        for answer in answers.chain(passed_on) {
            let (code, advice) = match answer {
                Answer::Value { .. }
                | Answer::Found { .. }
                | Answer::Digest { .. }
                | Answer::Backup { .. } => {
                    (FailureCode::ShuttingDown, "nothing was read, ask another")
                }
                Answer::Written { .. } => (FailureCode::OutcomeUnknown, OUTCOME_UNKNOWN_ADVICE),
                Answer::Member { .. } | Answer::Failed(_) => continue,
            };
            let what = format!("the state of this node is not that of the others; {advice}");
            *answer = Answer::Failed(failure(code, what));
        }
    }
}
