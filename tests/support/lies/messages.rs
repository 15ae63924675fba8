//! What others say to the node: answers as it expects them, or lies. The numbers in a lie are mostly
//! near the node's own, because there its code has something to decide.

use super::{Victim, address, name, others, own_id};
use raftkv_kv::{Answer, Command, Failure, FailureCode, Machine, NEWEST_LEVEL, WriteOp};
use raftkv_node::Forward;
use raftkv_node::{Applicant, DiskSpace, NodeMessage, Standing};
use raftkv_protocol::binary::forward::of_fields;
use raftkv_raft::{AppendOutcome, Entry, Index, Member, Membership, Message, Payload, Term};

impl Victim<'_> {
    /// The receiver of the oldest message answers. If it has no answer, the next one does.
    pub(super) fn answer_as_asked(&mut self) {
        let is_denied = self.below(8) == 0;
        while !self.sent.is_empty() {
            let (from, message) = self.sent.remove(0);
            if let Some(answer) = expected_answer(&message, is_denied) {
                self.hear(from, &answer);
                return;
            }
        }
    }

    /// A number at which the node may do something special, or any other.
    fn near(&mut self, numbers: &[u64]) -> u64 {
        let byte = self.input.byte();
        let number = numbers[usize::from(byte) % numbers.len()];
        match byte / 8 {
            0 => 0,
            1 => i64::MAX as u64 - u64::from(self.input.byte() % 3),
            2 => number.saturating_add(u64::from(self.input.byte())),
            3 => number.saturating_add(1 << (self.input.byte() % 63)),
            4..8 => number + 1,
            8..10 => number.saturating_sub(1),
            _ => number,
        }
    }

    pub(super) fn term(&mut self) -> Term {
        let term = self.replica.node().raft().term();
        self.near(&[term, term, term + 1])
    }

    pub(super) fn index(&mut self) -> Index {
        let raft = self.replica.node().raft();
        let (log, commit) = (raft.log(), raft.commit_index());
        let snapshot = self.replica.wal().snapshots().last().map_or(0, |file| file.position.index);
        let numbers = [commit, log.last().index, log.before().index, log.evicted().index, snapshot];
        self.near(&numbers)
    }

    /// The place of a byte in a snapshot.
    pub(super) fn offset(&mut self) -> u64 {
        let bytes = self.replica.wal().snapshots().last().map_or(0, |file| file.payload_bytes);
        self.near(&[0, 0, 200, bytes])
    }

    fn round(&mut self) -> u64 {
        let sent = self.sent.iter().rev().find_map(|(_, message)| match message {
            NodeMessage::Raft(Message::AppendEntries { round, .. }) => Some(*round),
            _ => None,
        });
        self.near(&[sent.unwrap_or(0)])
    }

    pub(super) fn lie(&mut self) -> NodeMessage {
        match self.below(24) {
            kind @ 0..16 => NodeMessage::Raft(self.raft_lie(kind)),
            16 => NodeMessage::Forward(of_fields(self.index(), self.index(), self.request())),
            17 => {
                let answer = self.answer();
                NodeMessage::ForwardReply { id: self.forwarded(), answer }
            }
            18 => {
                let (index, digest) = (self.index() & !511, u64::from(self.input.byte() % 3));
                NodeMessage::DigestReport { index, digest }
            }
            19 => NodeMessage::Diverged { index: self.index() & !511, digest: 1 },
            20 => NodeMessage::Found(self.membership().into()),
            21 => {
                let id = self.other();
                NodeMessage::Applies(Applicant { id, name: name(id), address: address(id) })
            }
            22 => {
                let cluster_id = self.replica.node().raft().membership().cluster_id;
                let cluster_id = self.near(&[cluster_id]);
                let standing = match self.below(4) {
                    0 => Standing::Empty,
                    1 => Standing::Lost,
                    _ => Standing::Member { cluster_id },
                };
                NodeMessage::Standing { question: u64::from(self.input.byte() % 2), standing }
            }
            _ => match self.below(4) {
                0 => NodeMessage::NodeStatus {
                    disk: DiskSpace::Full,
                    http_port: 1,
                    stays_learner: false,
                },
                1 => NodeMessage::AskStanding { question: self.index() },
                _ => {
                    let (leader_term, index) = (self.term(), self.index());
                    NodeMessage::Acknowledged { leader_term, index, term: self.term_at(index) }
                }
            },
        }
    }

    fn raft_lie(&mut self, kind: usize) -> Message {
        let (term, index) = (self.term(), self.index());
        let index_term = self.term_at(index);
        match kind {
            0 => Message::RequestPreVote { term, last_log_index: index, last_log_term: index_term },
            1 => Message::PreVoteReply { term, granted: self.below(4) > 0 },
            2 => Message::RequestVote {
                term,
                last_log_index: index,
                last_log_term: index_term,
                by_leader: self.below(2) == 1,
            },
            3 => Message::VoteReply { term, granted: self.below(4) > 0 },
            4..9 => self.append(term, index, index_term),
            9 | 10 => {
                let round = self.round();
                Message::AppendReply { term, round, outcome: self.outcome(index) }
            }
            11..14 => self.snapshot(term, index, index_term),
            14 => Message::SnapshotReply {
                term,
                last_included_index: index,
                last_included_term: index_term,
                offset: self.offset(),
            },
            _ => Message::TimeoutNow { term },
        }
    }

    /// The term of this entry, or a wrong one.
    fn term_at(&mut self, index: Index) -> Term {
        let raft = self.replica.node().raft();
        let term = raft.log().term_at(index).unwrap_or(raft.term());
        self.near(&[term])
    }

    fn outcome(&mut self, index: Index) -> AppendOutcome {
        if self.below(2) == 1 {
            return AppendOutcome::Accepted { match_index: index };
        }
        let (hint_index, hint_term) = (self.index(), self.term());
        let lost_entries = self.below(2) == 1;
        AppendOutcome::Rejected { prev_log_index: index, hint_index, hint_term, lost_entries }
    }

    fn append(&mut self, term: Term, prev_log_index: Index, prev_log_term: Term) -> Message {
        let mut entries = Vec::new();
        let mut entry_term = prev_log_term.max(1);
        for index in (prev_log_index + 1..).take(self.below(5)) {
            if self.below(4) == 0 {
                entry_term = self.near(&[term]).max(entry_term);
            }
            entries.push(Entry { term: entry_term, index, payload: self.payload() });
        }
        let (leader_commit, round) = (self.index(), u64::from(self.input.byte()));
        Message::AppendEntries {
            term,
            prev_log_index,
            prev_log_term,
            leader_commit,
            round,
            entries,
        }
    }

    fn payload(&mut self) -> Payload {
        match self.below(8) {
            0 => Payload::Noop,
            1 => Payload::Members(self.membership().into()),
            2 => Payload::Command(self.input.blob().into()),
            _ => {
                let value = vec![8; 4 * usize::from(self.input.byte())];
                let op = WriteOp::Put { key: b"k1", value: &value };
                Payload::Command(Command::Write { request: None, op }.to_bytes().into())
            }
        }
    }

    /// The cluster may be another one. This node or all voters may be missing.
    fn membership(&mut self) -> Membership {
        let own = self.replica.node().raft().membership().cluster_id;
        let (ids, votes) = (self.input.byte(), self.input.byte());
        let known = [own_id()].into_iter().chain(others()).enumerate();
        let members = known.filter(|(at, _)| ids >> at & 1 == 1).map(|(at, id)| {
            let is_voter = votes >> at & 1 == 1;
            (id, Member { name: name(id), address: address(id), is_voter })
        });
        let members = members.collect();
        let removed = if ids >> 6 == 0 { [own_id()].into() } else { Default::default() };
        let level = if votes >> 6 == 0 { NEWEST_LEVEL } else { 0 };
        Membership { cluster_id: self.near(&[own, own, own.max(1)]), members, removed, level }
    }

    /// Whole or in part, sound or damaged, and perhaps of another index than it says.
    fn snapshot(&mut self, term: Term, index: Index, last_included_term: Term) -> Message {
        let at = self.near(&[index]).max(1);
        let mut machine = Machine::default();
        machine.begin_cluster(at, self.membership().into());
        machine.begin_snapshot();
        let (mut data, mut done) = machine.snapshot_piece(usize::MAX);
        let damage = self.input.byte();
        if damage & 3 == 1 {
            let place = self.below(data.len());
            data[place] ^= 1 << (damage >> 5);
        }
        let cut = if damage & 12 == 4 { self.below(data.len()) } else { 0 };
        let offset = match damage & 16 {
            0 => {
                data.truncate(data.len() - cut);
                done &= cut == 0;
                0
            }
            _ => {
                data.drain(..data.len() - cut);
                self.offset()
            }
        };
        Message::InstallSnapshot {
            term,
            last_included_index: if damage & 96 == 32 { index } else { at },
            last_included_term,
            offset,
            data: data.into(),
            done,
        }
    }

    /// The id of a request that the node has passed on, if there is one.
    fn forwarded(&mut self) -> u64 {
        let sent = self.sent.iter().find_map(|(_, message)| match message {
            NodeMessage::Forward(Forward { id, .. }) => Some(*id),
            _ => None,
        });
        sent.unwrap_or(1)
    }

    fn answer(&mut self) -> Answer {
        let index = self.index();
        match self.below(4) {
            0 => Answer::Value { value: None, index, leader: 2 },
            1 => Answer::Member { index, leader: 2 },
            2 => Answer::Digest { digest: 1, keys: 1, index, leader: 2 },
            _ => {
                let (code, message) = (FailureCode::NotLeader, "so it says".to_string());
                Answer::Failed(Failure { code, message, leader: None })
            }
        }
    }
}

/// What a node would answer that agrees to everything, or to nothing.
fn expected_answer(message: &NodeMessage, is_denied: bool) -> Option<NodeMessage> {
    let granted = !is_denied;
    Some(NodeMessage::Raft(match message {
        NodeMessage::AskStanding { question } => {
            let standing = if is_denied { Standing::Contacted } else { Standing::Empty };
            return Some(NodeMessage::Standing { question: *question, standing });
        }
        NodeMessage::Raft(message) => match message {
            Message::RequestPreVote { term, .. } => Message::PreVoteReply { term: *term, granted },
            Message::RequestVote { term, .. } => Message::VoteReply { term: *term, granted },
            Message::AppendEntries { term, round, prev_log_index, entries, .. } => {
                let prev_log_index = *prev_log_index;
                let outcome = match is_denied {
                    true => AppendOutcome::Rejected {
                        prev_log_index,
                        hint_index: 0,
                        hint_term: 0,
                        lost_entries: false,
                    },
                    false => AppendOutcome::Accepted {
                        match_index: prev_log_index + entries.len() as Index,
                    },
                };
                Message::AppendReply { term: *term, round: *round, outcome }
            }
            Message::InstallSnapshot {
                term,
                last_included_index,
                last_included_term,
                offset,
                data,
                done,
            } => match *done && granted {
                true => {
                    let outcome = AppendOutcome::Accepted { match_index: *last_included_index };
                    Message::AppendReply { term: *term, round: 0, outcome }
                }
                false => Message::SnapshotReply {
                    term: *term,
                    last_included_index: *last_included_index,
                    last_included_term: *last_included_term,
                    offset: if granted { offset + data.len() as u64 } else { 0 },
                },
            },
            _ => return None,
        },
        _ => return None,
    }))
}
