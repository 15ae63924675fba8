//! A member that lies. Its process is sound. But some of its messages are lost, and lies arrive in their
//! place: wrong numbers, entries that nobody can have, answers that nobody has asked for.
//!
//! The judge knows nothing of it. So all promises hold beside a member that lies like this. They cannot
//! hold if it also claims to lead, votes twice, or acknowledges what it does not have, because Raft
//! believes its members in that (docs/reference/reliability.md). Those lies are told to single nodes, in
//! `tests/support/lies/`.

use super::faults::Fault;
use super::world::{Input, Number, World};
use raftkv_kv::Request;
use raftkv_node::{DiskSpace, NodeMessage, Standing};
use raftkv_protocol::binary::forward::of_fields;
use raftkv_protocol::binary::peer;
use raftkv_raft::{
    AppendOutcome, Entry, INDEX_JUMP_MAX, Index, Message, NodeId, Payload, Raft, TERM_MAX, Term,
    number,
};

/// How far a liar raises the others' terms at once, at most.
const TERMS_AHEAD_MAX: Term = 5;
/// The longest piece of nonsense, in bytes.
const GARBAGE_BYTES_MAX: usize = 40;

/// The liar of a run, and how often it lies.
#[derive(Debug, Clone, Copy)]
pub struct Liar {
    pub number: Number,
    pub seed: u64,
    /// For each of its messages.
    pub chance: f64,
}

impl Liar {
    /// One run out of six has a liar.
    pub fn draw(rng: &mut fastrand::Rng, nodes: u64) -> Option<Liar> {
        let liar = Liar { number: rng.u64(1..=nodes), seed: rng.u64(..), chance: 0.5 * rng.f64() };
        (nodes > 1 && rng.u32(0..6) == 0).then_some(liar)
    }
}

/// What a liar sees of the one to whom it lies.
struct Target {
    term: Term,
    commit: Index,
    commit_term: Term,
    last: Index,
    last_term: Term,
    cluster_id: u64,
}

impl Target {
    fn of(raft: &Raft) -> Target {
        let (commit, last) = (raft.commit_index(), raft.log().last());
        Target {
            term: raft.term(),
            commit,
            commit_term: raft.log().term_at(commit).expect("what is committed is in the log"),
            last: last.index,
            last_term: last.term,
            cluster_id: raft.membership().cluster_id,
        }
    }
}

impl World {
    /// A message of Raft that a liar has sent is lost, and the node reads this in its place. The node
    /// may know more by now than when the message left, so the lie is made only now.
    pub fn lie_in_place_of(&mut self, id: Number, input: &mut Input) {
        let Input::Peer { from, to, bytes, .. } = input else { return };
        let is_raft = || matches!(peer::read_message(bytes), Ok(NodeMessage::Raft(_)));
        let liar = self.swarm.liar.filter(|liar| liar.number == number(*from));
        if self.is_healed || !liar.is_some_and(|liar| self.liar.f64() < liar.chance) || !is_raft() {
            return;
        }
        let raft = self.process_ref(id).expect("it is its turn").replica.node().raft();
        // Before a node belongs to a cluster, it believes the first node that names one.
        if raft.id() != *to || !raft.is_founded() {
            return;
        }
        let target = Target::of(raft);
        let mut lie = Vec::new();
        match self.lie(&target) {
            Some(message) => peer::put_message(&message, &mut lie),
            None => lie.extend((0..GARBAGE_BYTES_MAX).map(|_| self.liar.u8(..))),
        }
        self.trace.bytes(&lie);
        self.faults.add(Fault::Lied);
        *bytes = lie.into();
    }

    /// A node has refused a message, and closes the connection. The sender's next hello counts.
    pub fn refuse(&mut self, id: Number, from: NodeId, why: &str) {
        self.trace.tell(self.now, || format!("{id} refuses a message of {from:x}: {why}"));
        if self.is_liar(from) {
            self.faults.add(Fault::LieRefused);
        }
        if let Some(conn) = self.network.conn_with(id, from) {
            self.close_later(self.now, id, number(from), conn, false);
        }
    }

    pub fn is_liar(&self, id: NodeId) -> bool {
        self.swarm.liar.is_some_and(|liar| liar.number == number(id))
    }

    /// Something that no correct member says, or that is wrong. `None`: bytes that mean nothing.
    fn lie(&mut self, target: &Target) -> Option<NodeMessage> {
        let any = self.liar.u64(..1000);
        let index = self.liar.u64(..target.last + 5);
        Some(match self.liar.u32(0..12) {
            0 => return None,
            1..6 => NodeMessage::Raft(self.lie_of_raft(target, index)),
            6 => NodeMessage::Raft(self.entries_that_cannot_be(target)),
            7 => NodeMessage::Forward(of_fields(any, any, Request::Get { key: b"k"[..].into() })),
            8 => {
                let standing = match self.liar.u32(0..3) {
                    0 => Standing::Empty,
                    1 => Standing::Lost,
                    _ => Standing::Member { cluster_id: target.cluster_id ^ 1 },
                };
                NodeMessage::Standing { question: any, standing }
            }
            // A later report of the truth replaces it.
            9 => NodeMessage::DigestReport { index: (target.last + any) & !511, digest: any },
            10 => NodeMessage::Acknowledged { leader_term: TERM_MAX, index, term: 1 },
            _ => NodeMessage::NodeStatus {
                disk: DiskSpace::Full,
                http_port: 1,
                stays_learner: false,
            },
        })
    }

    /// Terms, votes and answers. A node that believes them holds an election too many, or sends
    /// something twice.
    fn lie_of_raft(&mut self, target: &Target, index: Index) -> Message {
        let term = target.term + self.liar.u64(0..=TERMS_AHEAD_MAX);
        match self.liar.u32(0..9) {
            0 => Message::RequestPreVote {
                term,
                last_log_index: INDEX_JUMP_MAX,
                last_log_term: term,
            },
            1 => Message::PreVoteReply { term, granted: self.liar.bool() },
            // Its log is empty, so that nobody votes for it.
            2 => {
                let by_leader = self.liar.bool();
                Message::RequestVote { term, last_log_index: 0, last_log_term: 0, by_leader }
            }
            3 => Message::VoteReply { term, granted: false },
            4 => Message::TimeoutNow { term },
            5 => {
                let outcome = AppendOutcome::Rejected {
                    prev_log_index: index,
                    hint_index: self.liar.u64(..=index),
                    hint_term: self.liar.u64(..=term),
                    lost_entries: self.liar.bool(),
                };
                Message::AppendReply { term, round: 0, outcome }
            }
            // More than any leader has sent.
            6 => {
                let (match_index, round) = (target.last + 1_000_000, self.liar.u64(..3));
                let outcome = AppendOutcome::Accepted { match_index };
                Message::AppendReply { term: target.term, round, outcome }
            }
            7 => Message::SnapshotReply {
                term,
                last_included_index: target.commit.max(1),
                last_included_term: target.commit_term.max(1),
                offset: self.liar.u64(..2000),
            },
            _ => Message::VoteReply { term: TERM_MAX, granted: true },
        }
    }

    /// They contradict what is committed, come from a leader that is gone, or mean nothing.
    fn entries_that_cannot_be(&mut self, target: &Target) -> Message {
        let command = |bytes: &'static [u8]| Payload::Command(bytes.into());
        let (term, prev, payload) = match self.liar.u32(0..4) {
            0 if target.term > 1 => (target.term - 1, (0, 0), Payload::Noop),
            1 if target.commit > 0 => {
                let prev = (target.commit, target.commit_term + 1);
                (target.term + 2, prev, Payload::Noop)
            }
            2 => {
                let (index, term) = (target.last + INDEX_JUMP_MAX + 1_000_000, target.term + 1);
                return Message::InstallSnapshot {
                    term,
                    last_included_index: index,
                    last_included_term: term,
                    offset: 0,
                    data: b"a state"[..].into(),
                    done: true,
                };
            }
            _ => (target.term + 1, (target.last, target.last_term), command(b"?")),
        };
        let entry = Entry { term, index: prev.0 + 1, payload };
        Message::AppendEntries {
            term,
            prev_log_index: prev.0,
            prev_log_term: prev.1,
            leader_commit: INDEX_JUMP_MAX,
            round: 1,
            entries: vec![entry],
        }
    }
}
