//! The network: everything that was ever sent. A message may arrive at any time, again and again, or
//! never. So messages are lost, repeated, delayed and reordered without events of their own.

use super::rules::View;
use raftkv_node::{NodeMessage, Peer};
use raftkv_raft::{Index, Message, NodeId, Term};
use std::collections::HashMap;
use std::rc::Rc;

pub type MessageId = u32;
/// A set of messages to one node. Equal sets have equal ids.
pub type SetId = u32;

#[derive(Debug, Clone)]
pub struct Letter {
    pub from: NodeId,
    pub to: NodeId,
    pub content: Content,
}

#[derive(Debug, Clone)]
pub enum Content {
    /// A new connection, and who is at its other end.
    Hello(Peer),
    Message(NodeMessage),
}

impl Letter {
    fn is_of_a_vote(&self, are_notices_votes: bool) -> bool {
        match &self.content {
            Content::Message(NodeMessage::Raft(message)) => {
                matches!(message, Message::RequestVote { .. } | Message::VoteReply { .. })
            }
            Content::Message(_) => are_notices_votes,
            Content::Hello(_) => false,
        }
    }

    /// Whether a message that changes nothing now will never do so. Its term is over at the node, or
    /// the node knows all that it says. After a restart, a leader's next heartbeat says the same
    /// again.
    pub fn is_over(&self, view: &View) -> bool {
        let Content::Message(NodeMessage::Raft(message)) = &self.content else { return false };
        let term_at = |index: Index| match index.checked_sub(1) {
            None => Some(0),
            Some(place) => view.log.get(place as usize).map(|(term, _)| *term),
        };
        match message {
            Message::RequestPreVote { term, .. }
            | Message::PreVoteReply { term, granted: true } => *term <= view.term,
            _ if message.term() != view.term => message.term() < view.term,
            Message::AppendEntries { prev_log_index, prev_log_term, .. } => {
                term_at(*prev_log_index) == Some(*prev_log_term)
            }
            Message::AppendReply { .. }
            | Message::PreVoteReply { .. }
            | Message::VoteReply { .. } => true,
            Message::RequestVote { .. } => view.disk.voted_for.is_some(),
            _ => false,
        }
    }
}

/// The bits say which messages are in the set.
type Set = Rc<[u64]>;

pub struct Mail {
    letters: Vec<Letter>,
    by_text: HashMap<String, MessageId>,
    sets: Vec<Set>,
    by_set: HashMap<Set, SetId>,
    unions: HashMap<(SetId, SetId), SetId>,
    /// The messages of votes in a set, and the others.
    parts: HashMap<SetId, [SetId; 2]>,
    /// Of the notices, only the marks of sure votes matter.
    are_notices_votes: bool,
}

impl Mail {
    /// The set of id 0 is empty.
    pub fn new(are_notices_votes: bool) -> Mail {
        let empty: Set = [].into();
        Mail {
            letters: Vec::new(),
            by_text: HashMap::new(),
            sets: vec![empty.clone()],
            by_set: HashMap::from([(empty, 0)]),
            unions: HashMap::new(),
            parts: HashMap::new(),
            are_notices_votes,
        }
    }

    pub fn letter(&self, id: MessageId) -> &Letter {
        &self.letters[id as usize]
    }

    pub fn id_of(&mut self, letter: Letter) -> MessageId {
        let next = self.letters.len() as MessageId;
        let id = *self.by_text.entry(format!("{letter:?}")).or_insert(next);
        if id == next {
            self.letters.push(letter);
        }
        id
    }

    pub fn set_of(&mut self, messages: impl Iterator<Item = MessageId>) -> SetId {
        let mut bits = Vec::new();
        for id in messages {
            let word = id as usize / 64;
            bits.resize(bits.len().max(word + 1), 0);
            bits[word] |= 1 << (id % 64);
        }
        self.set(bits)
    }

    fn set(&mut self, bits: Vec<u64>) -> SetId {
        let (set, next): (Set, SetId) = (bits.into(), self.sets.len() as SetId);
        let id = *self.by_set.entry(Rc::clone(&set)).or_insert(next);
        if id == next {
            self.sets.push(set);
        }
        id
    }

    pub fn union(&mut self, one: SetId, other: SetId) -> SetId {
        if other == 0 || one == other {
            return one;
        }
        if let Some(known) = self.unions.get(&(one, other)) {
            return *known;
        }
        let [mut longer, mut shorter] = [one, other].map(|id| Rc::clone(&self.sets[id as usize]));
        if longer.len() < shorter.len() {
            std::mem::swap(&mut longer, &mut shorter);
        }
        let mut bits = longer.to_vec();
        bits.iter_mut().zip(&*shorter).for_each(|(bits, more)| *bits |= more);
        let union = self.set(bits);
        self.unions.insert((one, other), union);
        union
    }

    /// All answers to this node that were given in terms before this one.
    pub fn answers_before(&self, term: Term, to: NodeId) -> Vec<MessageId> {
        let is_old_answer = |letter: &Letter| match &letter.content {
            Content::Message(NodeMessage::Raft(
                message @ (Message::VoteReply { .. } | Message::AppendReply { .. }),
            )) => letter.to == to && message.term() < term,
            _ => false,
        };
        (0..)
            .zip(&self.letters)
            .filter(|(_, letter)| is_old_answer(letter))
            .map(|(id, _)| id)
            .collect()
    }

    /// Requests for votes and their answers, or all other messages.
    pub fn part(&mut self, set: SetId, are_votes: bool) -> SetId {
        if let Some(known) = self.parts.get(&set) {
            return known[usize::from(!are_votes)];
        }
        let (votes, others): (Vec<_>, Vec<_>) = self
            .messages(set)
            .into_iter()
            .partition(|id| self.letter(*id).is_of_a_vote(self.are_notices_votes));
        let parts = [votes, others].map(|ids| self.set_of(ids.into_iter()));
        self.parts.insert(set, parts);
        parts[usize::from(!are_votes)]
    }

    pub fn messages(&self, set: SetId) -> Vec<MessageId> {
        let bits = &self.sets[set as usize];
        let all = 0..64 * bits.len() as MessageId;
        all.filter(|id| bits[*id as usize / 64] & 1 << (id % 64) != 0).collect()
    }

    /// Whether all messages of `part` are in `whole`.
    pub fn is_within(&self, part: SetId, whole: SetId) -> bool {
        let [part_bits, whole_bits] = [part, whole].map(|id| &self.sets[id as usize]);
        part == whole
            || part_bits.len() <= whole_bits.len()
                && part_bits.iter().zip(&**whole_bits).all(|(part, whole)| part & !whole == 0)
    }
}
