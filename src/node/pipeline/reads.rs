//! Linearizable reads at a node that does not lead (Raft thesis, section 6.4).
//!
//! The node reads its own state. First it asks the leader which entry it must have applied, for all
//! reads that wait. Each question costs the leader as much as several reads. So the node asks one at a
//! time, and under load it waits a moment for the clients that were just answered, unless the caller
//! lets questions overlap because the leader is far away. An answer counts for all reads that had come
//! before its question.
//!
//! The answer counts only if this node is still in the term in which it asked. So it has not voted for
//! another leader meanwhile. If the leader and this node are a majority, that is the whole proof, and
//! the leader needs to ask nobody ([`Raft::read_index_for`](raftkv_raft::Raft::read_index_for)).
//!
//! With a read lease, the node asks only for the reads whose keys an unapplied entry may change, and
//! for those of a client that the leader has shown a later index than the applied one.
//!
//! In an ordered queue, the writes go to the leader at once. A read must see the earlier ones and none
//! of the later ones. So it waits until the earlier writes are applied, and is then executed at the
//! first of two moments:
//!
//! - The node has applied the index that the leader has named for it.
//! - The node is about to apply a later write of the client, which it knows by its envelope. That write
//!   left after the read arrived, so this state has every write that was acknowledged by then.
//!
//! Directly after the earlier write would be too early, because another client's write may have been
//! acknowledged since.
//!
//! Only the leader removes a due key (`node/expiry.rs`). If a read meets one, the node asks once more,
//! with a read of that key. A later write leaves no time for that, so the node *announces* the keys of
//! the reads before a write to the leader, in one message per client and turn.

use super::not_read;
use super::queue::{Freshness, ReadProof, Slot, State};
use super::route::{Leadership, ReadMode, Route};
use super::table::Overdue;
use crate::answers::overloaded;
use crate::expiry::{ASKED_NAMES_BYTES_MAX, LOG_TIME_KEY};
use crate::reads::{ReadFloors, Wanted};
use crate::snapshot::entry_at;
use crate::submission::RequestIds;
use crate::{DueKeys, ForwardBody, Node, NodeMessage, Origin, Submission, Submitted};
use raftkv_kv::{Answer, Failure, FailureCode, READ_KEYS_MAX, ReadOp, Request, UsedKey};
use raftkv_raft::{Index, NodeId, READ_ROUNDS_MAX, ReadProgress};
use raftkv_util::vec_map::VecMap;
use std::collections::{BTreeSet, VecDeque};

/// With fewer, a question for each costs the leader little.
const MANY_READS: usize = 8;

/// A follower's questions for read indexes. The reads themselves are in their clients' queues.
#[derive(Debug, Default)]
pub(crate) struct ReadIndexes {
    /// The id and the client of reads that need an index, oldest first. One stands for all that its
    /// client has sent in a row.
    stale: VecDeque<(u64, u64)>,
    /// By the id of the message to the leader. Each is about the reads with lower ids.
    questions: VecMap<u64, Leadership>,
    /// Reads below this id may see the state after this entry.
    answered: VecDeque<(u64, Index)>,
    /// See [`Freshness::fresh_below`].
    pub(super) fresh_below: u64,
    /// Until this node has applied this entry, the leader executes its reads.
    pub(super) behind_until: Index,
    /// The highest index in the leader's answers to each client, until this node has applied it.
    pub shown: ReadFloors,
    /// The clients whose reads have met due keys.
    with_due_keys: BTreeSet<u64>,
    /// How often the leader's answer has let reads be executed, and how many reads there were then, with
    /// those that came too late for it.
    rounds: u64,
    of_round: usize,
    /// The caller waits for more reads ([`Node::gather_reads`]).
    is_gathering: bool,
    /// See [`Node::overlap_read_rounds`].
    may_overlap: bool,
    /// The id of the newest question, and the highest that the leader has answered.
    asked_end: u64,
    answered_end: u64,
    announcement: Announcement,
}

impl ReadIndexes {
    #[inline]
    fn note_read(&mut self, id: u64, client: u64) {
        if self.stale.back().is_none_or(|last| last.1 != client || last.0 < self.asked_end) {
            self.stale.push_back((id, client));
        }
    }

    /// Whether there are reads that no question is about, and this leader may be sent another.
    fn may_ask(&self, leader: NodeId) -> bool {
        let in_flight = self.questions.values().filter(|to| to.node == leader).count();
        let in_flight_max = if self.may_overlap { READ_ROUNDS_MAX } else { 1 };
        in_flight < in_flight_max && self.has_unasked()
    }

    fn has_unasked(&self) -> bool {
        let answered = self.answered.iter().map(|(end, _)| end);
        let asked = self.questions.keys().chain(answered).max();
        self.stale.back().map(|(id, _)| id) > asked
    }

    /// Answers from this node will not come.
    pub(super) fn forget_questions_to(&mut self, peer: NodeId) {
        self.questions.retain(|_, to| to.node != peer);
    }

    pub(super) fn forget_questions(&mut self) {
        self.questions.clear();
        self.answered.clear();
    }
}

/// The newest message that names keys of reads. It takes more of them until it has left.
#[derive(Debug, Default)]
struct Announcement {
    id: u64,
    /// Its place among the node's outgoing messages.
    position: usize,
    names_bytes: usize,
}

impl Announcement {
    /// `to` is the leader, and `client` the name under which that leader gets the following write.
    fn add(
        &mut self,
        name: &[u8],
        to: NodeId,
        client: u64,
        ids: &mut RequestIds,
        messages: &mut Vec<(NodeId, NodeMessage)>,
    ) {
        self.names_bytes += name.len();
        if let Some((leader, NodeMessage::Forward(open))) = messages.get_mut(self.position)
            && (*leader, open.id, open.client) == (to, self.id, client)
            && let ForwardBody::Submission(Submission::Store(request)) = &mut open.body
            && let Request::Read(ReadOp::Versions(names)) = request
            && names.len() < READ_KEYS_MAX
            && self.names_bytes <= ASKED_NAMES_BYTES_MAX
        {
            return names.push(name.into());
        }
        *self = Announcement { id: ids.next(), position: messages.len(), names_bytes: name.len() };
        let read = Request::Read(ReadOp::Versions(vec![name.into()]));
        messages.push((to, NodeMessage::internal_read(self.id, client, read.into())));
    }
}

/// The questions.
impl Node {
    #[inline]
    pub(super) fn begin_local_read(&mut self, client: u64, request: Submitted) {
        // A barrier also follows what the leader has sent beside its log, such as loaded scripts.
        if self.read_indexes.shown.of_client(client) <= self.machine.applied()
            && request
                .submission
                .request()
                .is_some_and(|it| !it.is_barrier() && self.admit_lease_read(it))
        {
            let slot = self.slot_for(request, State::AwaitsIndex(ReadProof::Lease));
            return self.pipelines.put_ready(client, slot);
        }
        let slot = self.slot_for(request, State::AwaitsIndex(ReadProof::Question));
        self.read_indexes.note_read(slot.id, client);
        self.pipelines.put(client, slot);
    }

    #[inline]
    fn local_reads(&self) -> usize {
        self.pipelines.counts().local_reads as usize
    }

    /// The leader to ask for the reads that no question is about.
    #[inline]
    pub(super) fn leader_to_ask(&self) -> Option<Leadership> {
        let Route::Leader { to, .. } = self.pipelines.route() else { return None };
        let indexes = &self.read_indexes;
        (self.local_reads() > 0 && !indexes.is_gathering && indexes.may_ask(to.node)).then_some(to)
    }

    /// Asks the leader how far this node has to be. The caller has advanced the queues.
    pub(crate) fn ask_for_read_index(&mut self) {
        let Some(to) = self.leader_to_ask() else { return };
        let id = self.next_id();
        self.read_indexes.questions.insert(id, to);
        self.read_indexes.asked_end = id;
        self.tally.forwards += 1;
        let body =
            self.due_keys_to_name().map_or(ForwardBody::ReadIndex, |due| due.into_read().into());
        self.messages.push((to.node, NodeMessage::internal_read(id, 0, body)));
    }

    fn due_keys_to_name(&mut self) -> Option<DueKeys> {
        self.read_indexes.with_due_keys.first()?;
        let mut reads = Vec::new();
        self.read_indexes.with_due_keys.retain(|client| {
            let (before, slots) =
                (reads.len(), self.pipelines.of(*client).map(|queue| queue.slots()));
            let has_met = |it: &&Slot| matches!(it.state, State::AwaitsIndex(ReadProof::Removal));
            reads.extend(
                slots
                    .into_iter()
                    .flatten()
                    .filter(has_met)
                    .filter_map(|it| it.submission.request()),
            );
            reads.len() > before
        });
        self.find_due_keys(reads)
    }

    pub(super) fn read_index_answered(&mut self, from: NodeId, id: u64, answer: Answer) {
        let indexes = &mut self.read_indexes;
        let Some(&to) = indexes.questions.get(&id).filter(|to| to.node == from) else { return };
        indexes.questions.remove(&id);
        match answer {
            Answer::Found { .. } if self.raft.term() != to.term => {}
            Answer::Found { index, .. } => {
                indexes.answered.push_back((id, index));
                indexes.answered_end = indexes.answered_end.max(id);
                // It also answers the earlier questions, whose own answers may have been lost.
                indexes.questions.retain(|other, _| *other > id);
            }
            // The next leader is asked.
            Answer::Failed(Failure {
                code: FailureCode::NotLeader | FailureCode::NoLeader,
                ..
            }) => {
                self.leader_has_left(to);
            }
            Answer::Failed(failure) => self.fail_stale_reads(id, &failure),
            _ => self.fail_stale_reads(id, &not_read("the leader has answered something else")),
        }
    }

    pub(super) fn read_index_not_sent(&mut self, id: u64, failure: &Failure) {
        if self.read_indexes.questions.remove(&id).is_some() {
            self.fail_stale_reads(id, failure);
        }
    }

    /// Answers the reads below this id that lack their index.
    fn fail_stale_reads(&mut self, end: u64, failure: &Failure) {
        let fresh_below = self.read_indexes.fresh_below;
        self.read_indexes.stale.retain(|(id, _)| *id >= end);
        let reads = self.pipelines.extract(&|slot| slot.lacks_index(fresh_below) && slot.id < end);
        self.fail_all(reads, failure);
    }

    /// If this node is far behind, the leader executes the reads. If there is none for too long, they
    /// fail.
    pub(super) fn expire_local_reads(&mut self, overdue: &Overdue) {
        if self.local_reads() == 0 {
            self.read_indexes.stale.clear();
        }
        let election_ticks = self.config.raft.election_ticks_min.into();
        let spare_ticks = self.config.forward_timeout_ticks.saturating_sub(election_ticks);
        let now_ticks = self.request_ticks();
        if overdue.stale_read_deadline_ticks.is_some_and(|it| it <= now_ticks + spare_ticks)
            && let Route::Leader { reads, .. } = self.pipelines.route()
            && reads != ReadMode::AtLeader
        {
            let wanted = self.read_indexes.answered.back().map_or(0, |(_, index)| *index);
            self.read_indexes.behind_until = wanted.max(self.machine.applied() + 1);
        } else if overdue.has_reads {
            let late =
                self.pipelines.extract(&|it| it.is_local_read() && it.deadline_ticks <= now_ticks);
            self.fail_all(late, &not_read("no leader has answered in time"));
        }
    }

    /// How often reads were executed here, and whether fewer wait now than there were the last time.
    /// Then the clients that were just answered may ask again soon, and one question is enough for all.
    pub fn read_rounds(&self) -> (u64, bool) {
        let ReadIndexes { rounds, of_round, .. } = self.read_indexes;
        (rounds, of_round >= MANY_READS && self.local_reads() < of_round)
    }

    /// Whether the leader is not asked yet. This node knows only ticks, so the caller says for how long.
    pub fn gather_reads(&mut self, is_gathering: bool) {
        self.read_indexes.is_gathering = is_gathering;
    }

    /// Whether waiting reads get a round or a question of their own although others are in flight. This
    /// node knows only ticks, so the caller decides, by how long rounds take.
    pub fn overlap_read_rounds(&mut self, may_overlap: bool) {
        self.read_indexes.may_overlap = may_overlap;
        self.raft.overlap_read_rounds(may_overlap);
    }

    /// A leader's rounds, or the questions of another node.
    pub fn read_progress(&self) -> ReadProgress {
        let reads = &self.read_indexes;
        self.raft.read_progress().unwrap_or_else(|| ReadProgress {
            begun: reads.asked_end,
            confirmed: reads.answered_end,
            has_waiting: self.local_reads() > 0 && reads.has_unasked(),
        })
    }

    /// Has the leader remove what is due of the keys of the reads that this write follows. Nothing waits
    /// for its answer. The announcement goes under the write's name, so that neither passes the other.
    #[inline]
    pub(super) fn announce_keys_before(&mut self, client: u64, write: Origin, leader: NodeId) {
        let queue = if self.local_reads() > 0 { self.pipelines.of(client) } else { None };
        let (Some(queue), Origin::Client { arrival, .. }) = (queue, write) else { return };
        let name_bytes_max = self.config.limits.key_bytes_max as usize;
        let (open, ids, messages) =
            (&mut self.read_indexes.announcement, &mut self.ids, &mut self.messages);
        for read in
            queue.reads_directly_before(arrival).filter_map(|slot| slot.submission.request())
        {
            let is_page = matches!(read, Request::Read(op) if op.is_page());
            read.visit_keys(&mut |key| match key {
                UsedKey::Named(name) if name.len() > name_bytes_max => {}
                UsedKey::Named(name) => open.add(name, leader, client, ids, messages),
                UsedKey::Any if is_page => open.add(LOG_TIME_KEY, leader, client, ids, messages),
                UsedKey::Values(..) | UsedKey::Any => {
                    let search = Request::Read(ReadOp::RandomKey);
                    messages.push((
                        leader,
                        NodeMessage::internal_read(ids.next(), client, search.into()),
                    ));
                }
            });
        }
    }
}

/// The execution.
impl Node {
    /// Entries were applied. Executes the reads for which that is enough.
    pub(crate) fn execute_local_reads(&mut self) {
        let indexes = &mut self.read_indexes;
        while let Some(&(end, index)) = indexes.answered.front()
            && index <= self.machine.applied()
        {
            indexes.answered.pop_front();
            indexes.fresh_below = end.max(indexes.fresh_below);
        }
        self.pipelines.wake_readers();
        let before = self.local_reads();
        if before > 0 {
            self.follow_leader();
        }
        while let Some(&(id, client)) = self.read_indexes.stale.front()
            && id < self.read_indexes.fresh_below
        {
            self.read_indexes.stale.pop_front();
            if self.local_reads() > 0 {
                self.advance_pipeline(client);
            }
        }
        if self.local_reads() < before {
            self.read_indexes.rounds += 1;
            self.read_indexes.of_round = before;
        }
    }

    /// What the reads of this client may see now. If the next one meets a due key that no question has
    /// named, it waits for another question.
    #[inline]
    pub(super) fn freshness_for(&mut self, client: u64) -> Option<Freshness> {
        if self.machine.is_applying() {
            return None;
        }
        let state = Freshness {
            applied: self.machine.applied(),
            fresh_below: self.read_indexes.fresh_below,
        };
        if self.has_due_keys()
            && let Some(queue) = self.pipelines.of(client)
            && queue.counts().local_reads > 0
            && let Some(read) = queue.next_readable(0, state).map(|at| &queue.slots()[at])
            && !matches!(read.state, State::AwaitsIndex(ReadProof::Removal))
            && self.find_due_keys(read.submission.request()).is_some()
        {
            let id = self.next_id();
            self.pipelines.of_mut(client)?.await_removals(id, state);
            self.read_indexes.note_read(id, client);
            self.read_indexes.with_due_keys.insert(client);
        }
        Some(state)
    }

    /// The entry with this index is about to be applied. If it is a write of this node's client, the
    /// reads that came before it are executed first.
    #[inline]
    pub(crate) fn read_before_entry(&mut self, index: Index) {
        if self.local_reads() == 0
            || self.pipelines.oldest_id().is_none()
            || self.machine.is_applying()
        {
            return;
        }
        let entry = entry_at(&self.raft, &self.reread, index);
        let envelope = entry.and_then(|it| self.own_envelope(&it.payload));
        // A fence of the leader's own making may have the id of any request.
        let Some(id) = envelope.filter(|it| !it.command.is_empty()).map(|it| it.id) else { return };
        while let Some(read) = self.pipelines.take_read_before(id) {
            self.execute_local_read(read);
        }
    }

    pub(super) fn execute_local_read(&mut self, read: Slot) {
        let Slot { origin, submission: Submission::Store(request), .. } = read else {
            unreachable!("a script is no read")
        };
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
        self.answer_read(id, origin, found.unwrap_or(Wanted::Request(request)));
    }
}
