//! The end of every run: the liars are silent, and an honest leader brings the node up to date.
//!
//! Its log has all that the node knows to be committed, as every later leader's has (section 5.4.3).

use super::{Victim, address, name, others, own_id};
use raftkv_kv::{Answer, Command, Request, WriteOp};
use raftkv_node::{NodeMessage, Standing};
use raftkv_raft::{
    AppendOutcome, Entry, Index, Member, Membership, Message, NodeId, Payload, Position, Role,
    Waits,
};
use std::rc::Rc;

/// A turn applies more than any run has.
const TURNS_MAX: usize = 10;

impl Victim<'_> {
    pub(super) fn follow_honest_leader(&mut self) {
        let leader = others()[0];
        let cluster_id = self.replica.node().raft().membership().cluster_id;
        self.meet_as(leader, Standing::Member { cluster_id });
        let committed = self.kept.last;
        self.accept(leader, committed, Vec::new());
        let (index, digest) = self.kept.digest;
        if index == committed.index {
            let found = self.replica.node().machine().store().digest();
            assert_eq!(found, digest, "the state after entry {index}, which was committed");
        }
        let term = self.replica.node().raft().term();
        let payloads = [
            Payload::Noop,
            Payload::Members(Rc::new(both(leader, cluster_id.max(u64::from(self.voters == 0))))),
            put(b"honest", b"yes"),
        ];
        let entries: Vec<Entry> = payloads
            .into_iter()
            .zip(committed.index + 1..)
            .map(|(payload, index)| Entry { term, index, payload })
            .collect();
        self.accept(leader, committed, entries);
        let raft = self.replica.node().raft();
        assert!(!raft.is_damaged() && raft.role() == Role::Follower, "it votes again: {raft:?}");
        let read = Request::Get { key: b"honest"[..].into() };
        let answer = self.replica.inputs().read_locally(&read);
        assert!(matches!(answer, Answer::Value { value: Some(_), .. }), "{answer:?}");
    }

    /// The leader begins a new term, unless it leads already. The node takes these entries from it, and
    /// applies them.
    fn accept(&mut self, leader: NodeId, prev: Position, entries: Vec<Entry>) {
        let raft = self.replica.node().raft();
        let is_led = raft.leader() == Some(leader);
        let term = if is_led { raft.term() } else { raft.term() + 1 };
        let last = prev.index + entries.len() as Index;
        let message = Message::AppendEntries {
            term,
            prev_log_index: prev.index,
            prev_log_term: prev.term,
            leader_commit: last,
            round: 1,
            entries,
        };
        let heard = self.replica.inputs().receive(leader, NodeMessage::Raft(message));
        heard.unwrap_or_else(|why| panic!("it refuses an honest leader: {why}"));
        self.sent.clear();
        for _ in 0..TURNS_MAX {
            self.flush(Waits::default());
        }
        let outcome = AppendOutcome::Accepted { match_index: last };
        let accepted = NodeMessage::Raft(Message::AppendReply { term, round: 1, outcome });
        assert!(self.sent.contains(&(leader, accepted)), "it answers {:?}", self.sent);
        assert_eq!(self.replica.node().machine().applied(), last);
    }
}

fn put(key: &[u8], value: &[u8]) -> Payload {
    let op = WriteOp::Put { key, value };
    Payload::Command(Command::Write { request: None, op }.to_bytes().into())
}

/// Both nodes are voters.
fn both(leader: NodeId, cluster_id: u64) -> Membership {
    let member = |id| (id, Member { name: name(id), address: address(id), is_voter: true });
    let members = [own_id(), leader].map(member).into();
    Membership { cluster_id, members, ..Membership::default() }
}
