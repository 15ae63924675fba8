//! Gives an answer to the client or the peer that waits for it.

use crate::{Node, NodeMessage, Origin, Ticket};
use raftkv_kv::{Answer, Executed, Failure, FailureCode, LeaderHint, USERS_HAVE_CHANGED};
use raftkv_raft::{Index, number};

impl Node {
    pub(super) fn answer_written(&mut self, origin: Origin, executed: Executed) {
        let Executed { index, outcome } = executed;
        self.answer(origin, Answer::of_entry(outcome, index, number(self.raft.id())));
    }

    pub(super) fn answer_changed(&mut self, origin: Origin, index: Index) {
        self.answer(origin, Answer::Member { index, leader: number(self.raft.id()) });
    }

    pub(super) fn fail_not_leader(&mut self, origin: Origin) {
        let failure = match self.leader_hint() {
            Some(leader) => Failure {
                code: FailureCode::NotLeader,
                message: format!("node {} leads, at {}; ask there", leader.id, leader.address),
                leader: Some(leader),
            },
            None => failure(
                FailureCode::NoLeader,
                format!("no leader is known in term {}; try again", self.raft.term()),
            ),
        };
        self.answer(origin, Answer::Failed(failure));
    }

    /// Answers a request that this node has not taken.
    pub fn refuse_request(&mut self, ticket: Ticket, failure: Failure) {
        self.answers.push((ticket, Answer::Failed(failure)));
    }

    pub(super) fn leader_hint(&self) -> Option<LeaderHint> {
        let id = self.raft.leader().filter(|id| *id != self.raft.id())?;
        let address = self.raft.membership().members.get(&id)?.address.clone();
        Some(LeaderHint { id: number(id), address })
    }

    pub(super) fn answer(&mut self, origin: Origin, answer: Answer) {
        match origin {
            Origin::Client { ticket, .. } => self.answers.push((ticket, answer)),
            Origin::Peer { node, id, bytes, .. } => {
                // A script may be answered after this node has started over, and forgotten its bytes.
                let all = self.forwarded.get(&node);
                let left = all.map_or(0, |all| all.saturating_sub(bytes as usize));
                match left {
                    0 => drop(self.forwarded.remove(&node)),
                    left => drop(self.forwarded.insert(node, left)),
                }
                // The client's next read waits until its node has applied the write.
                if matches!(answer, Answer::Written { .. }) {
                    self.raft.tell_commit(node);
                }
                self.messages.push((node, NodeMessage::ForwardReply { id, answer }));
            }
        }
    }
}

pub(super) const OUTCOME_UNKNOWN_ADVICE: &str =
    "it may or may not take effect: read before trying again, or retry it in its session";

pub(super) fn failure(code: FailureCode, message: String) -> Failure {
    Failure { code, message, leader: None }
}

pub fn incomplete() -> Failure {
    let what =
        "a restore or an import is incomplete: wait for it, or run it again; nothing was done";
    failure(FailureCode::NotPossible, what.to_owned())
}

pub(super) fn users_have_changed() -> Failure {
    overloaded(format!("{USERS_HAVE_CHANGED}, and the request may not be allowed any more"))
}

pub fn overloaded(what: String) -> Failure {
    failure(FailureCode::Overloaded, format!("{what}; nothing was done, try again later"))
}

pub(super) fn no_memory_for_reply() -> Answer {
    Answer::Failed(overloaded("there is no memory for the reply now (--memory-limit)".to_owned()))
}
