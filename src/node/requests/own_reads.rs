//! Linearizable reads at a node that does not lead (Raft thesis, section 6.4).
//!
//! The node reads its own state. First it asks the leader which entry it must have applied, for all
//! reads that wait. Each question costs the leader as much as several reads. So the node asks one at a
//! time, and under load it waits a moment for the clients that were just answered, unless the caller
//! lets questions overlap because the leader is far away. The question is a read of no keys
//! (`Request::barrier`), whose answer names an index.
//!
//! The answer counts only if this node is still in the term in which it asked. So it has not voted for
//! another leader meanwhile. If the leader and this node are a majority, that is the whole proof, and
//! the leader needs to ask nobody ([`Raft::read_index_for`](crate::raft::Raft::read_index_for)).
//!
//! Reads are carried out in the order in which they came. An answer counts for all reads that had come
//! before its question. A read among pipelined writes waits with those instead (`placed_reads.rs`).
//!
//! If a read meets a key that is due by this node's clock, the node asks once more, with a read of that
//! key. The leader removes the key first if its own clock agrees (`node/expiry.rs`).

use crate::kv::{Answer, Failure, FailureCode, Found, Request};
use crate::node::requests::placed_reads::PlacedReads;
use crate::node::requests::{failure, overloaded};
use crate::node::{DueKeys, HeldRequest, Node, NodeMessage, Origin, Routing, Ticket};
use crate::raft::{Index, NodeId, READ_ROUNDS_MAX, ReadProgress, Term, number};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

/// With fewer, a question for each costs the leader little.
const MANY_READS: usize = 8;

#[derive(Debug, Default)]
pub(in crate::node) struct OwnReads {
    /// Oldest first, so their ids rise.
    waiting: VecDeque<OwnRead>,
    pub placed: PlacedReads,
    /// By the id of the message to the leader. Each is about the reads with lower ids.
    questions: BTreeMap<u64, (NodeId, Term)>,
    /// Reads below this id may see the state after this entry.
    answered: VecDeque<(u64, Index)>,
    /// Until this node has applied this entry, the leader carries out its reads.
    behind_until: Index,
    /// How often the leader's answer has let reads be carried out, and how many reads there were then,
    /// with those that came too late for it.
    rounds: u64,
    of_round: usize,
    /// The caller waits for more reads ([`Node::gather_reads`]).
    is_gathering: bool,
    /// See [`Node::overlap_read_rounds`].
    may_overlap: bool,
    /// The id of the newest question, and the highest that the leader has answered.
    asked_end: u64,
    answered_end: u64,
    /// Reads below this id were checked for due keys, and every question since has named those.
    checked_end: u64,
}

#[derive(Debug)]
pub(in crate::node) struct OwnRead {
    pub id: u64,
    pub ticket: Ticket,
    /// What has allowed it (`node/users.rs`).
    users: Index,
    pub client: u64,
    pub request: Request,
    pub came_at_ticks: u64,
}

impl OwnRead {
    pub fn into_held(self) -> HeldRequest {
        let OwnRead { ticket, users, client, request, .. } = self;
        let routing = Routing::Forward { client, after: 0 };
        HeldRequest { origin: Origin::Client { ticket, users }, request, routing }
    }
}

/// Whether a node that does not lead can answer such a request from its own state.
pub(in crate::node) fn may_be_read_here(request: &Request) -> bool {
    matches!(request, Request::Get { .. } | Request::Read(_) | Request::Digest | Request::Backup(_))
}

impl OwnReads {
    pub fn postpone(&mut self, ticks: u64) {
        self.waiting.iter_mut().for_each(|read| read.came_at_ticks += ticks);
        self.placed.postpone(ticks);
    }

    pub fn len(&self) -> usize {
        self.waiting.len() + self.placed.len()
    }

    /// Whether there are reads that no question is about, and this leader may be sent another.
    fn may_ask(&self, leader: NodeId) -> bool {
        let in_flight = self.questions.values().filter(|to| to.0 == leader).count();
        let in_flight_max = if self.may_overlap { READ_ROUNDS_MAX } else { 1 };
        in_flight < in_flight_max && self.has_unasked()
    }

    fn has_unasked(&self) -> bool {
        let answered = self.answered.iter().map(|(end, _)| end);
        let asked = self.questions.keys().chain(answered).max().copied();
        self.waiting.back().map(|read| read.id).max(self.placed.newest_stale()) > asked
    }

    /// The waiting reads below [`OwnReads::checked_end`].
    fn checked(&self) -> impl Iterator<Item = &OwnRead> {
        self.waiting.iter().take_while(|read| read.id < self.checked_end)
    }

    /// Answers from this node will not come.
    pub fn forget_questions_to(&mut self, peer: NodeId) {
        self.questions.retain(|_, to| to.0 != peer);
        self.placed.forget_removals();
    }

    fn take_below(&mut self, end: u64) -> Vec<OwnRead> {
        let count = self.waiting.partition_point(|read| read.id < end);
        self.waiting.drain(..count).collect()
    }

    /// The waiting reads of a client, none of which has an id below `first_id`.
    pub(super) fn take_reads_of(&mut self, client: u64, first_id: u64) -> Vec<OwnRead> {
        let older = self.waiting.partition_point(|read| read.id < first_id);
        let (own, others): (_, Vec<_>) =
            self.waiting.drain(older..).partition(|read| read.client == client);
        self.waiting.extend(others);
        own
    }
}

impl Node {
    /// Whether this node can read its own state, once it has asked this leader.
    #[inline]
    pub(in crate::node) fn may_read_under(&self, leader: Option<(NodeId, Term)>) -> bool {
        let is_another = leader.is_some_and(|(leader, _)| leader != self.raft.id());
        is_another && self.machine.applied() >= self.own_reads.behind_until && self.has_state()
    }

    pub(in crate::node) fn begin_own_read(
        &mut self,
        (ticket, users): (Ticket, Index),
        client: u64,
        request: Request,
    ) {
        let (id, came_at_ticks) = (self.next_id(), self.now_ticks);
        let read = OwnRead { id, ticket, users, client, request, came_at_ticks };
        if self.own_reads.placed.contains(client) {
            self.place_read(read);
        } else {
            self.own_reads.waiting.push_back(read);
        }
    }

    /// The node to ask for the reads that no question is about. It may be this one.
    pub(in crate::node) fn leader_to_ask(&self) -> Option<(NodeId, Term)> {
        let reads = &self.own_reads;
        if reads.len() == 0 {
            return None;
        }
        let to @ (leader, _) = self.present_leader()?;
        if leader == self.raft.id() {
            return (!reads.waiting.is_empty()).then_some(to);
        }
        (!reads.is_gathering && reads.may_ask(leader)).then_some(to)
    }

    /// The leader carries out the reads that wait. It may be this node.
    pub(in crate::node) fn pass_on_own_reads(&mut self, leader: NodeId) {
        self.own_reads.questions.clear();
        self.own_reads.answered.clear();
        let reads = self.own_reads.take_below(u64::MAX);
        if leader != self.raft.id() {
            for OwnRead { ticket, users, client, request, .. } in reads {
                self.forward((ticket, users), client, leader, request);
            }
            return;
        }
        // They came before those that wait for a leader.
        self.held.prepend(reads.into_iter().map(OwnRead::into_held));
    }

    /// Asks the leader how far this node has to be.
    pub(in crate::node) fn ask_for_own_reads(&mut self) {
        self.follow_leader();
        let Some(to @ (leader, _)) = self.leader_to_ask() else { return };
        let id = self.next_id();
        self.own_reads.questions.insert(id, to);
        self.own_reads.asked_end = id;
        self.tally.forwards += 1;
        let unremoved = self.own_reads.checked().map(|read| &read.request);
        let request =
            self.find_due_keys(unremoved).map_or_else(Request::barrier, DueKeys::into_read);
        self.messages.push((leader, NodeMessage::own_read(id, request.into())));
    }

    /// At the leader: the answer to such a question, if this node need not ask others.
    pub(in crate::node) fn answer_for_follower(
        &mut self,
        origin: Origin,
        request: &Request,
    ) -> Option<Answer> {
        let Origin::Peer { node, .. } = origin else { return None };
        if !request.is_barrier() {
            return None;
        }
        let index = self.raft.read_index_for(node)?;
        let leader = number(self.raft.id());
        Some(Answer::Found { found: Found::Versions(Vec::new()), index, leader })
    }

    /// Returns the answer if it is not one to such a question.
    pub(in crate::node) fn own_reads_answered(
        &mut self,
        from: NodeId,
        id: u64,
        answer: Answer,
    ) -> Option<Answer> {
        let to = match self.own_reads.questions.entry(id) {
            Entry::Occupied(question) if question.get().0 == from => question.remove(),
            _ => {
                // A write counts only once it has its final answer.
                if !self.forwards.contains(id) {
                    self.own_reads.placed.note_answer(id, &answer);
                }
                return Some(answer);
            }
        };
        match answer {
            Answer::Found { .. } if self.raft.term() != to.1 => {}
            Answer::Found { index, .. } => {
                let reads = &mut self.own_reads;
                reads.answered.push_back((id, index));
                reads.answered_end = reads.answered_end.max(id);
                // It also answers the earlier questions, whose own answers may have been lost.
                reads.questions.retain(|other, _| *other > id);
            }
            // The next leader is asked.
            Answer::Failed(Failure {
                code: FailureCode::NotLeader | FailureCode::NoLeader,
                ..
            }) => self.leader_has_left(to),
            Answer::Failed(failure) => self.fail_own_reads(id, &failure),
            _ => {
                let what = "the leader has answered something else; nothing was read".to_string();
                self.fail_own_reads(id, &failure(FailureCode::NoLeader, what));
            }
        }
        None
    }

    /// A question never reaches the leader. Returns the answer if it is about another request.
    pub(in crate::node) fn own_reads_not_sent(
        &mut self,
        id: u64,
        answer: Answer,
    ) -> Option<Answer> {
        if self.own_reads.questions.remove(&id).is_none() {
            self.own_reads.placed.note_answer(id, &answer);
            return Some(answer);
        }
        if let Answer::Failed(failure) = answer {
            self.fail_own_reads(id, &failure);
        }
        None
    }

    /// Answers the reads below this id that wait for the leader.
    pub(in crate::node) fn fail_own_reads(&mut self, end: u64, failure: &Failure) {
        for OwnRead { ticket, .. } in self.own_reads.take_below(end) {
            self.answers.push((ticket, Answer::Failed(failure.clone())));
        }
        let stale = self.own_reads.placed.fresh_below..end;
        self.fail_placed_reads(|read| stale.contains(&read.id), failure);
    }

    /// If this node is far behind, the leader carries out the reads. If there is none for too long,
    /// they fail.
    pub(in crate::node) fn expire_own_reads(&mut self) {
        let OwnReads { waiting, placed, .. } = &self.own_reads;
        let oldest_reads = || waiting.front().into_iter().chain(placed.first_reads());
        let waited = |read: &OwnRead| self.now_ticks.saturating_sub(read.came_at_ticks);
        let Some(waited_ticks) = oldest_reads().map(waited).max() else { return };
        let stale = placed.first_reads().filter(|read| read.id >= placed.fresh_below);
        let stale_ticks = stale.chain(waiting.front()).map(waited).max().unwrap_or(0);
        let timeout_ticks = self.config.forward_timeout_ticks;
        let patience_ticks = timeout_ticks.min(self.config.raft.election_ticks_min.into());
        self.follow_leader();
        if self.order.reads_here() && stale_ticks >= patience_ticks {
            let wanted = self.own_reads.answered.back().map_or(0, |(_, index)| *index);
            self.own_reads.behind_until = wanted.max(self.machine.applied() + 1);
            self.follow_leader();
        } else if waited_ticks >= timeout_ticks {
            let what = "no leader has answered in time; nothing was read, try again".to_string();
            let (failure, came_by) =
                (failure(FailureCode::NoLeader, what), self.now_ticks - timeout_ticks);
            let is_late = |read: &OwnRead| read.came_at_ticks <= came_by;
            while let Some(read) = self.own_reads.waiting.pop_front() {
                if !is_late(&read) {
                    self.own_reads.waiting.push_front(read);
                    break;
                }
                self.answers.push((read.ticket, Answer::Failed(failure.clone())));
            }
            self.fail_placed_reads(is_late, &failure);
        }
    }

    /// How often reads were carried out here, and whether fewer wait now than there were the last time.
    /// Then the clients that were just answered may ask again soon, and one question is enough for all.
    pub fn read_rounds(&self) -> (u64, bool) {
        let OwnReads { rounds, of_round, .. } = self.own_reads;
        (rounds, of_round >= MANY_READS && self.own_reads.len() < of_round)
    }

    /// Whether the leader is not asked yet. This node knows only ticks, so the caller says for how long.
    pub fn gather_reads(&mut self, is_gathering: bool) {
        self.own_reads.is_gathering = is_gathering;
    }

    /// Whether waiting reads get a round or a question of their own although others are in flight. This
    /// node knows only ticks, so the caller decides, by how long rounds take.
    pub fn overlap_read_rounds(&mut self, may_overlap: bool) {
        self.own_reads.may_overlap = may_overlap;
        self.raft.overlap_read_rounds(may_overlap);
    }

    /// A leader's rounds, or the questions of another node.
    pub(crate) fn read_progress(&self) -> ReadProgress {
        let reads = &self.own_reads;
        self.raft.read_progress().unwrap_or_else(|| ReadProgress {
            begun: reads.asked_end,
            confirmed: reads.answered_end,
            has_waiting: reads.has_unasked(),
        })
    }

    /// Carries out the reads for which enough is applied.
    pub(in crate::node) fn carry_out_own_reads(&mut self) {
        let before = self.own_reads.waiting.len();
        while let Some(&(end, index)) = self.own_reads.answered.front()
            && index <= self.machine.applied()
        {
            self.own_reads.answered.pop_front();
            self.own_reads.placed.fresh_below = end.max(self.own_reads.placed.fresh_below);
            let blocked = self.first_read_of_due_key(end);
            for read in self.own_reads.take_below(blocked.unwrap_or(end)) {
                self.carry_out_own_read(read);
            }
            if blocked.is_some() {
                // Later reads may be the same client's, so all of them wait for the next question.
                let reads = &mut self.own_reads;
                reads.checked_end = end;
                reads.questions.clear();
                reads.answered.clear();
                reads.answered_end = reads.asked_end;
            }
        }
        if self.own_reads.waiting.len() < before {
            (self.own_reads.rounds, self.own_reads.of_round) = (self.own_reads.rounds + 1, before);
        }
        if !self.own_reads.placed.is_empty() {
            self.advance_pipelines();
        }
    }

    /// The id of the first read below `end` that meets a due key which no question has named.
    fn first_read_of_due_key(&self, end: u64) -> Option<u64> {
        let OwnReads { waiting, checked_end, .. } = &self.own_reads;
        let ids = waiting.iter().take_while(|read| read.id < end);
        let mut unchecked =
            self.has_due_keys().then(|| ids.skip_while(|it| it.id < *checked_end))?;
        unchecked.find(|read| self.due_keys_of(&read.request).is_some()).map(|read| read.id)
    }

    pub(super) fn carry_out_own_read(&mut self, read: OwnRead) {
        let OwnRead { ticket, users, request, .. } = read;
        let origin = Origin::Client { ticket, users };
        if !self.is_allowed_still(origin, &request) {
            return self.answer(origin, Answer::Failed(self.refusal_by_users(origin)));
        }
        if !self.has_state() {
            let what = "the state has changed meanwhile".to_string();
            return self.answer(origin, Answer::Failed(overloaded(what)));
        }
        if let Request::Backup(_) = request {
            let answer = self.begin_backup();
            return self.answer(origin, answer);
        }
        let id = self.next_id();
        let found = self.carry_out_read(origin, &request, id);
        self.answer_read(id, origin, found.unwrap_or(super::reads::Wanted::Request(request)));
    }
}
