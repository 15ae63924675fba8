//! Linearizable reads without a log entry: ReadIndex (thesis 6.4).
//!
//! The leader answers a read from the state at the read index at which its round began. First a
//! majority must answer a message that was sent *after* the read arrived. That proves that no other
//! leader had committed anything newer before the read arrived.
//!
//! Every AppendEntries carries the number of the newest round, and every reply repeats it. So one
//! exchange confirms all reads of a round, and those of the rounds before it. A number is never used for
//! two rounds, so a late reply confirms nothing that began after it.
//!
//! Reads that arrive while a round is in flight share the next. That begins when the earlier ones have
//! ended, or with new entries, whose messages carry it at no cost, or when the caller lets rounds
//! overlap because the followers are far away.
//!
//! Asking one more node costs as much as several reads. So while nothing is being replicated, the leader
//! asks only the nodes that answered first when it last asked all, just enough for a majority. With
//! every tick it asks all again: another node may be faster by now, or one of the few may have stopped
//! answering.

use super::progress::Progress;
use super::role::{Leadership, RoleState};
use super::{Index, NodeId, Raft, Round, Waits};
use std::collections::VecDeque;

/// Rounds of reads that a node has in flight. At the limit, further reads wait for one to end.
pub const READ_ROUNDS_MAX: usize = 64;

/// Identifies a read. The caller chooses the number.
pub type ReadId = u64;

/// A read that may be answered once the state machine has applied `index`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConfirmedRead {
    pub id: ReadId,
    pub index: Index,
}

/// How far a node is with its rounds of reads, for a caller that times them. Later rounds have higher
/// numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ReadProgress {
    /// The newest round that has begun, and the newest that was confirmed.
    pub begun: u64,
    pub confirmed: u64,
    /// There are reads that belong to no round yet.
    pub has_waiting: bool,
}

#[derive(Debug, Default)]
pub struct Reads {
    /// The newest round begun in this term.
    round: Round,
    /// The newest round that was confirmed.
    confirmed: Round,
    /// Oldest first.
    in_flight: VecDeque<ReadRound>,
    waiting: Vec<ReadId>,
    /// None of the waiting reads can be answered before this entry is committed.
    waiting_for: Index,
    /// The end of the log at the last turn that did not defer sending.
    released: Index,
    /// See [`Raft::overlap_read_rounds`].
    may_overlap: bool,
    /// The nodes whose answers confirmed the last round that asked all. Empty: the next round asks all.
    prompt: Vec<NodeId>,
}

#[derive(Debug)]
struct ReadRound {
    number: Round,
    index: Index,
    ids: Vec<ReadId>,
    asked: AskedNodes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AskedNodes {
    /// Only the prompt nodes.
    Few,
    /// First the prompt nodes, later the others too.
    Rest,
    All,
}

impl Reads {
    pub fn round(&self) -> Round {
        self.round
    }

    /// Begins a round without reads. Every message from the next turn on belongs to it.
    pub fn next_round(&mut self) -> Round {
        self.round += 1;
        self.round
    }

    pub fn take_all(&mut self) -> Vec<ReadId> {
        let mut ids: Vec<ReadId> = self.in_flight.drain(..).flat_map(|round| round.ids).collect();
        ids.append(&mut self.waiting);
        ids
    }
}

impl Leadership {
    pub fn reads_may_begin(&self, commit_index: Index, last_index: Index, waits: Waits) -> bool {
        let Reads { in_flight, waiting, waiting_for, released, may_overlap, .. } = &self.reads;
        let is_time = match (last_index > *released, waits.sending) {
            (true, false) => true,
            // The reads wait for deferred entries anyway, so they share the messages of those.
            (true, true) if waiting_for > released => false,
            _ => in_flight.is_empty() || *may_overlap,
        };
        !waiting.is_empty()
            && is_time
            && in_flight.len() < READ_ROUNDS_MAX
            && self.knows_commit(commit_index)
    }

    fn knows_commit(&self, commit_index: Index) -> bool {
        commit_index >= self.first_index
    }
}

impl Raft {
    /// Asks for a linearizable read. `take_reads` returns it once it is confirmed, or
    /// `take_aborted_reads` if this leader steps down first. Returns whether this node is the leader.
    pub fn read(&mut self, id: ReadId) -> bool {
        self.read_after(id, 0)
    }

    /// Like `read`, but for a read that the caller answers only when the entry at `after` is committed.
    pub fn read_after(&mut self, id: ReadId, after: Index) -> bool {
        let RoleState::Leader(Leadership { reads, .. }) = &mut self.role else { return false };
        let after = after.min(self.log.last().index);
        reads.waiting_for =
            if reads.waiting.is_empty() { after } else { after.min(reads.waiting_for) };
        reads.waiting.push(id);
        true
    }

    /// Whether this leader begins a round for waiting reads although others are in flight. That saves
    /// them up to a round trip, and costs messages. It changes no answer.
    pub fn overlap_read_rounds(&mut self, may_overlap: bool) {
        if let RoleState::Leader(leadership) = &mut self.role {
            leadership.reads.may_overlap = may_overlap;
        }
    }

    /// `None` if this node does not lead.
    pub fn read_progress(&self) -> Option<ReadProgress> {
        let RoleState::Leader(Leadership { reads, .. }) = &self.role else { return None };
        Some(ReadProgress {
            begun: reads.in_flight.back().map_or(reads.confirmed, |round| round.number),
            confirmed: reads.confirmed,
            has_waiting: !reads.waiting.is_empty(),
        })
    }

    /// The first state that may answer a read that arrives now is the one after this entry (thesis 6.4,
    /// step 2). Nothing after it is committed, unless another node leads; the round of the read will
    /// show that. A follower may have committed what was announced. `None`: this node does not lead.
    pub fn read_index(&self) -> Option<Index> {
        Some(self.commit_index.max(self.first_own_index()?).max(self.announced.index))
    }

    /// At a leader: the first entry of its term.
    #[inline]
    pub fn first_own_index(&self) -> Option<Index> {
        let RoleState::Leader(leadership) = &self.role else { return None };
        Some(leadership.first_index)
    }

    /// Like `read_index`, but at once, for reads that wait at a follower. It and this node have to be a
    /// majority: then nobody leads a later term before one of them has heard of it. So the follower must
    /// still be in the term of its question when it gets this answer. If it does not know yet that so
    /// much is committed, it hears that in the same turn. A read lease does instead of the majority.
    pub fn read_index_for(&mut self, asker: NodeId) -> Option<Index> {
        let suffice = self.is_majority_with(asker) || self.has_read_lease();
        let RoleState::Leader(leadership) = &self.role else { return None };
        if !suffice || !leadership.knows_commit(self.commit_index) {
            return None;
        }
        self.tell_commit(asker);
        self.read_index()
    }

    /// The next turn sends the commit index to this follower, unless it has been told already.
    pub fn tell_commit(&mut self, follower: NodeId) {
        if let RoleState::Leader(leadership) = &mut self.role
            && let Some(peer) = leadership.progress.get_mut(&follower)
        {
            peer.owe_commit(self.commit_index);
        }
    }

    /// As [`Raft::tell_commit`], for every follower.
    pub fn tell_commit_to_all(&mut self) {
        if let RoleState::Leader(leadership) = &mut self.role {
            leadership.progress.values_mut().for_each(|peer| peer.owe_commit(self.commit_index));
        }
    }

    /// Begins a round for the waiting reads, if it is time. A leader must first have committed an entry
    /// of its term, as it does not know the newest commit index before (section 8).
    pub(super) fn begin_read_round(&mut self, waits: Waits) {
        let (Some(index), last_index) = (self.read_index(), self.log.last().index) else { return };
        let RoleState::Leader(leadership) = &mut self.role else { return };
        let may_begin = leadership.reads_may_begin(self.commit_index, last_index, waits);
        if !waits.sending {
            leadership.reads.released = last_index;
        }
        if !may_begin {
            return;
        }
        let asked = self.whom_to_ask();
        let RoleState::Leader(Leadership { reads, progress, .. }) = &mut self.role else { return };
        reads.round += 1;
        let ids = std::mem::take(&mut reads.waiting);
        reads.in_flight.push_back(ReadRound { number: reads.round, index, ids, asked });
        for (id, peer) in progress {
            peer.owes_message |= asked == AskedNodes::All || reads.prompt.contains(id);
        }
        self.confirm_read_round();
    }

    /// The prompt nodes suffice if they are a majority together with this node, have the whole log, and
    /// keep up. If any follower does not yet know the commit index, the leader asks all.
    fn whom_to_ask(&self) -> AskedNodes {
        let RoleState::Leader(Leadership { reads, progress, .. }) = &self.role else {
            return AskedNodes::All;
        };
        let last_index = self.log.last().index;
        let is_level = |id: &NodeId| {
            let is_level =
                |peer: &Progress| peer.match_index == last_index && peer.keeps_up(&self.config);
            progress.get(id).is_some_and(is_level)
        };
        let suffice = !reads.prompt.is_empty()
            && reads.prompt.iter().all(is_level)
            && progress.values().all(|peer| peer.told_commit == self.commit_index)
            && self.is_majority(|id| id == self.config.id || reads.prompt.contains(&id));
        if suffice { AskedNodes::Few } else { AskedNodes::All }
    }

    /// Time has passed, or a follower is gone. Asks the nodes that the rounds in flight left out, and
    /// all nodes in the next round.
    pub(super) fn ask_all(&mut self) {
        let RoleState::Leader(Leadership { reads, progress, .. }) = &mut self.role else { return };
        reads.prompt.clear();
        for round in reads.in_flight.iter_mut().filter(|round| round.asked == AskedNodes::Few) {
            round.asked = AskedNodes::Rest;
            progress.values_mut().for_each(|peer| peer.owes_message |= peer.round < round.number);
        }
    }

    /// Confirms the rounds in flight that a majority, this leader included, has answered.
    pub(super) fn confirm_read_round(&mut self) {
        while self.confirm_oldest_round() {}
    }

    fn confirm_oldest_round(&mut self) -> bool {
        let RoleState::Leader(Leadership { reads, progress, .. }) = &self.role else {
            return false;
        };
        let Some(oldest) = reads.in_flight.front() else { return false };
        let has_answered = |id: NodeId| match progress.get(&id) {
            Some(peer) => peer.round >= oldest.number,
            None => true,
        };
        if !self.is_majority(has_answered) {
            return false;
        }
        let others = self.membership().voters().filter(|id| *id != self.config.id);
        let answered: Vec<NodeId> = others.filter(|id| has_answered(*id)).collect();
        let RoleState::Leader(Leadership { reads, .. }) = &mut self.role else { return false };
        let round = reads.in_flight.pop_front().expect("a round is in flight");
        reads.confirmed = round.number;
        if round.asked == AskedNodes::All {
            reads.prompt = answered;
        }
        let confirmed = round.ids.into_iter().map(|id| ConfirmedRead { id, index: round.index });
        self.confirmed_reads.extend(confirmed);
        true
    }
}
