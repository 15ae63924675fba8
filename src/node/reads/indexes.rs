//! Gives search indexes and their reads a share of each turn (`kv/indexes/`).
//!
//! A confirmed read waits until its index has every applied write. Other commands do not wait for a
//! build. But entries must not outrun the indexes for ever, so apply pauses while too many keys are
//! stale, and while a read waits for stale keys.

use super::super::answers::{failure, no_memory_for_reply, overloaded};
use crate::kv::{
    Answer, Failure, FailureCode, Found, IndexBudget, Limits, Machine, ReadOp, ReadStep,
    RunningSearch,
};
use crate::node::memory::growth::Capacity;
use crate::node::{Node, Origin};
use crate::raft::{Index, number};
use std::collections::VecDeque;

/// The work ([`crate::kv::Needs`]) per turn for each of these: stale keys, builds, freeing, new reads,
/// and searches that have paused.
const INDEX_WORK_PER_TURN: u64 = 2_000_000;
/// The work of one search before the next one goes on.
const SEARCH_SLICE_WORK: u64 = 250_000;
/// How many long searches go on at the same time. That bounds their memory.
const INTERLEAVED_SEARCHES: usize = 4;
/// No entry is applied while more is stale. That bounds the delay of a search, and the memory that the
/// indexes have yet to take.
const INDEX_BACKLOG_BYTES_MAX: usize = 2 * 1024 * 1024;

const NO_MEMORY_FOR_INDEX: &str = "this node lacks the memory to build the index (--memory-limit); \
    nothing was done, delete keys, drop an index without DD, or give the node more memory";

#[derive(Debug, Default)]
pub(in crate::node) struct IndexReads {
    /// The reads that have not begun, oldest first.
    waiting: VecDeque<(Origin, ReadOp)>,
    /// One of them waits for stale keys, or for its share of a turn.
    awaits_update: bool,
    /// Each with the index of the state that it reads.
    running: VecDeque<(Origin, Index, Box<RunningSearch>)>,
}

impl IndexReads {
    pub fn add(&mut self, origin: Origin, op: ReadOp) {
        self.waiting.push_back((origin, op));
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.waiting.len() + self.running.len()
    }

    pub fn origins(&self) -> impl Iterator<Item = Origin> {
        self.waiting.iter().map(|it| it.0).chain(self.running.iter().map(|it| it.0))
    }
}

/// The share of one turn that the reads of indexes get.
struct Searcher<'a> {
    reads: &'a mut IndexReads,
    machine: &'a mut Machine,
    capacity: &'a Capacity,
    limits: Limits,
    /// The memory that the indexes may still take.
    room_bytes: usize,
    is_reclaiming_memory: bool,
    /// The number of this node, as answers name it.
    leader: u64,
    answers: Vec<(Origin, Answer)>,
}

impl Searcher<'_> {
    /// If not, an index that is not built has to wait for more memory.
    fn may_build_index(&self) -> bool {
        self.machine.has_index_work(self.room_bytes) || self.is_reclaiming_memory
    }

    fn begin_reads(&mut self) {
        let (mut waiting, mut work) =
            (std::mem::take(&mut self.reads.waiting), INDEX_WORK_PER_TURN);
        let index = self.machine.applied();
        while work > 0
            && let Some((origin, op)) = waiting.pop_front()
        {
            if self.machine.is_loading_exclusively() {
                self.answers.push((origin, Answer::Failed(Failure::loading())));
                continue;
            }
            let mut bytes_max = self.capacity.bounds_of_read().reply_bytes;
            // The answer has to fit into a frame between nodes.
            if let Origin::Peer { .. } = origin {
                bytes_max = bytes_max.min(self.limits.answer_bytes_max());
            }
            let (read, mut slice) = (op.index_read().expect("it reads one"), SEARCH_SLICE_WORK);
            let step = self.machine.begin_index_read(read, bytes_max, &mut slice);
            work = work.saturating_sub(SEARCH_SLICE_WORK - slice);
            match step {
                ReadStep::AwaitsUpdate => {
                    waiting.push_front((origin, op));
                    break;
                }
                ReadStep::AwaitsBuild if self.may_build_index() => self.reads.add(origin, op),
                step => self.take_step(origin, index, step, usize::MAX),
            }
        }
        self.reads.awaits_update = !waiting.is_empty();
        self.reads.waiting.append(&mut waiting);
    }

    fn continue_searches(&mut self) {
        let mut work = INDEX_WORK_PER_TURN;
        while work > 0
            && let Some((origin, index, search)) = self.reads.running.pop_front()
        {
            if search.memory_bytes() > self.capacity.bounds_of_read().built_bytes {
                self.machine.discard_search(*search);
                self.answers.push((origin, no_memory_for_reply()));
                continue;
            }
            let mut slice = SEARCH_SLICE_WORK;
            let step = self.machine.resume_search(search, &mut slice);
            work = work.saturating_sub((SEARCH_SLICE_WORK - slice).max(1));
            self.take_step(origin, index, step, INTERLEAVED_SEARCHES - 1);
        }
    }

    /// A search that has paused goes on after at most `others_max` other searches.
    fn take_step(&mut self, origin: Origin, index: Index, step: ReadStep, others_max: usize) {
        let answer = match step {
            ReadStep::Running(search) => {
                let running = &mut self.reads.running;
                return running.insert(running.len().min(others_max), (origin, index, search));
            }
            ReadStep::Done(answer) => {
                Answer::Found { found: Found::reply(answer), index, leader: self.leader }
            }
            ReadStep::AwaitsUpdate | ReadStep::AwaitsBuild => {
                Answer::Failed(failure(FailureCode::NotPossible, NO_MEMORY_FOR_INDEX.to_owned()))
            }
            ReadStep::Lost => {
                Answer::Failed(overloaded("the node has dropped its state".to_owned()))
            }
        };
        self.answers.push((origin, answer));
    }
}

impl Node {
    /// A node that replays its log indexes nothing yet, so that its start stays short.
    #[inline]
    fn follows_indexes(&self) -> bool {
        self.machine.uses_indexes() && self.has_caught_up_once()
    }

    #[inline]
    pub(in crate::node) fn has_index_work(&self) -> bool {
        self.reads.indexes.len() > 0
            || (self.follows_indexes() && self.machine.has_index_work(self.index_room_bytes()))
    }

    /// Whether the next entry waits for the indexes. They cannot go on within an entry.
    #[inline]
    pub(in crate::node) fn awaits_indexes(&self) -> bool {
        let bytes_max =
            || if self.reads.indexes.awaits_update { 0 } else { INDEX_BACKLOG_BYTES_MAX };
        self.machine.uses_indexes()
            && self.machine.index_backlog_bytes() > bytes_max()
            && !self.machine.is_applying()
    }

    /// Once per turn, unless an entry is partly applied.
    #[inline]
    pub(in crate::node) fn serve_indexes(&mut self) {
        if self.follows_indexes() {
            let work = INDEX_WORK_PER_TURN.min(self.affordable_work());
            self.machine.update_indexes(IndexBudget { work, room_bytes: self.index_room_bytes() });
        }
        if self.reads.indexes.len() > 0 {
            self.serve_index_reads();
        }
    }

    #[inline(never)]
    fn serve_index_reads(&mut self) {
        let mut searcher = Searcher {
            room_bytes: self.index_room_bytes(),
            is_reclaiming_memory: self.is_reclaiming_memory(),
            leader: number(self.raft.id()),
            limits: self.config.limits,
            reads: &mut self.reads.indexes,
            machine: &mut self.machine,
            capacity: &self.capacity,
            answers: Vec::new(),
        };
        searcher.continue_searches();
        searcher.begin_reads();
        for (origin, answer) in searcher.answers {
            self.answer(origin, answer);
        }
    }
}
