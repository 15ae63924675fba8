//! Nodes whose state differs from that of a majority: how nodes report their digests, and how a node
//! that differs discards its state and fetches it again. `audit.rs` compares the digests.

use super::answers::{OUTCOME_UNKNOWN_ADVICE, failure};
use super::audit::Point;
use super::process_state::ProcessState;
use super::{Node, NodeMessage, PresumedUntil, TurnOutput};
use raftkv_kv::{Answer, FailureCode, Machine};
use raftkv_raft::{Index, NodeId, Position, Restored};
use std::fmt;

/// Why a node discards its log and state. It fetches them again, as after damage to the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Divergence {
    /// A majority has another state at this index.
    State { index: Index },
    /// The node has acknowledged its log up to this index, but lacks those entries. Somebody has put an
    /// older copy into its data folder.
    Log { index: Index },
}

impl fmt::Display for Divergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Divergence::State { index } => {
                write!(f, "the state at index {index} differs from that of a majority")
            }
            Divergence::Log { index } => write!(
                f,
                "this node has acknowledged its log up to index {index}, and has lost the end of \
                 it: was an older copy put into its data directory?"
            ),
        }
    }
}

impl Node {
    /// Tells the leader this node's digest at a point of comparison.
    pub(super) fn report(&mut self, point: Point) {
        let Point { index, digest } = point;
        match self.raft.leader() {
            Some(leader) if leader == self.raft.id() => self.compare(leader, point),
            Some(leader) => {
                self.messages.push((leader, NodeMessage::DigestReport { index, digest }));
            }
            None => {}
        }
    }

    /// At the leader: compares a voter's digest at a point.
    pub(super) fn compare(&mut self, from: NodeId, point: Point) {
        let membership = self.raft.membership();
        let is_known = point.is_one() && point.index <= self.raft.log().last().index;
        if !self.raft.is_leader() || !membership.is_voter(from) || !is_known {
            return;
        }
        let voters = membership.voter_count();
        let Some((agreed, differing)) = self.audit.report(from, point, voters) else {
            return;
        };
        for node in differing {
            if node == self.raft.id() {
                self.learn_majority_state(agreed);
            } else {
                let Point { index, digest } = agreed;
                self.messages.push((node, NodeMessage::Diverged { index, digest }));
            }
        }
    }

    pub(super) fn learn_majority_state(&mut self, agreed: Point) {
        if self.audit.contradicts(agreed) {
            self.divergence = Some(Divergence::State { index: agreed.index });
        }
    }

    /// The leader says what this node has acknowledged in its term. A node never drops such entries in
    /// the same term.
    pub(super) fn compare_log(&mut self, acknowledged: Position) {
        let Position { index, term } = acknowledged;
        let held = self.raft.log().term_at(index);
        let has_it =
            index <= self.raft.commit_index() || held.is_some_and(|held| held == term || term == 0);
        if !has_it && !self.raft.is_damaged() {
            self.divergence = Some(Divergence::Log { index });
        }
    }

    /// At the leader: tells followers that lack entries which they have acknowledged in its term.
    /// Returns their names, and the last such index of each.
    pub fn take_forgetful(&mut self) -> Vec<(String, Index)> {
        let leader_term = self.raft.term();
        let mut found = Vec::new();
        for (id, Position { index, term }) in self.raft.take_forgetful() {
            if self.peers.contains(id) {
                let message = NodeMessage::Acknowledged { leader_term, index, term };
                self.messages.push((id, message));
            }
            let member = self.raft.membership().members.get(&id);
            found.push((member.map_or_else(String::new, |member| member.name.clone()), index));
        }
        found
    }

    /// Why the state of this node must not be served any more.
    pub fn divergence(&self) -> Option<Divergence> {
        self.divergence
    }

    /// Points at which all voters' states were compared under this leader.
    pub fn digests_compared(&self) -> u64 {
        self.audit.compared()
    }

    /// This node has emptied its disk and keeps only its term and vote. Answers every waiting request:
    /// it was not done, or its outcome is unknown.
    pub fn discard_state(&mut self) -> TurnOutput {
        let restored = Restored {
            hard_state: self.raft.hard_state(),
            lost_in_term: self.raft.term(),
            ..Restored::default()
        };
        let (users, mut machine) = (self.users().clone(), Machine::default());
        machine.free_slowly(std::mem::take(&mut self.machine));
        let rng = fastrand::Rng::with_seed(self.config.raft.seed);
        let process = ProcessState::take_from(self);
        let mut fresh = Node::in_process(process, self.config.clone(), restored, machine, rng);
        fresh.raft.keep_promises_of(&self.raft);
        fresh.presume_users(users, PresumedUntil::CaughtUp);
        std::mem::replace(self, fresh).give_up()
    }

    fn give_up(mut self) -> TurnOutput {
        self.abandon_backups();
        self.give_up_waiters();
        self.give_up_pipelines();
        for waiting in self.queue.take_all() {
            let what = "this node has dropped its state; ask another".to_string();
            self.answer(waiting.origin, Answer::Failed(failure(FailureCode::ShuttingDown, what)));
        }
        for origin in std::mem::take(&mut self.writes).origins() {
            let what = format!("this node has dropped its state; {OUTCOME_UNKNOWN_ADVICE}");
            self.answer(origin, Answer::Failed(failure(FailureCode::OutcomeUnknown, what)));
        }
        if let Some(origin) = self.members.abandon_transfer() {
            let what = "this node has dropped its state; ask for the status".to_string();
            self.answer(origin, Answer::Failed(failure(FailureCode::OutcomeUnknown, what)));
        }
        for origin in std::mem::take(&mut self.reads).origins() {
            let what = "this node has dropped its state; ask another".to_string();
            self.answer(origin, Answer::Failed(failure(FailureCode::ShuttingDown, what)));
        }
        // Other nodes wait for the answers to what they have forwarded.
        self.messages.retain(|(_, message)| matches!(message, NodeMessage::ForwardReply { .. }));
        TurnOutput { messages: self.messages, answers: self.answers }
    }
}
