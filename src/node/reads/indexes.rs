//! Gives search indexes and their reads their time (`kv/indexes/`).
//!
//! The flush of a turn indexes the stale keys, and begins the confirmed reads whose index has every
//! applied write. Entries must not outrun the indexes for ever, so apply pauses while too many keys are
//! stale, and while a read waits for stale keys.
//!
//! Nobody else waits for builds and long searches. They go on in short *steps*, which the caller takes
//! when the replies of a turn have left ([`Node::step_indexes`]).

use super::super::answers::{failure, no_memory_for_reply, overloaded};
use super::search_queue::{Paused, SearchQueue};
use crate::{Node, Origin, Ticket};
use raftkv_kv::{Answer, Failure, FailureCode, Found, IndexBudget, ReadOp, ReadStep};
use raftkv_raft::{Index, NodeId, ReadId, number};
use std::collections::VecDeque;
use std::mem::{replace, take};

/// The work ([`raftkv_kv::Needs`]) per turn for stale keys, and for builds that lack their forecast.
const INDEX_WORK_PER_TURN: u64 = 2_000_000;
/// The work per turn for new reads, and for each of them.
const NEW_READS_WORK: u64 = 256_000;
const FIRST_SLICE_WORK: u64 = 64_000;
/// The work of a step, which is less than a request costs its client.
const STEP_WORK: u64 = 16_000;
/// No entry is applied while more is stale. That bounds the delay of a search.
const INDEX_BACKLOG_BYTES_MAX: usize = 2 * 1024 * 1024;

const NO_MEMORY_FOR_INDEX: &str = "this node lacks the memory to build the index (--memory-limit); \
    nothing was done, delete keys, drop an index without DD, or give the node more memory";
pub(crate) const CLIENT_HAS_LEFT: &str = "the client has left while its search ran";

#[derive(Debug)]
struct Unbegun {
    id: ReadId,
    origin: Origin,
    op: ReadOp,
}

#[derive(Debug, Default)]
pub(crate) struct IndexReads {
    /// Oldest first.
    waiting: VecDeque<Unbegun>,
    /// One of them waits for stale keys, or for its share of a turn.
    awaits_update: bool,
    /// Those that wait for a build. They try again when all builds have ended, and in each tick.
    blocked: VecDeque<Unbegun>,
    tried_at_tick: u64,
    running: SearchQueue,
    /// The digest of the definitions when each running search was last seen to have its index.
    definitions: u64,
    /// Searches and builds take turns.
    has_search_stepped: bool,
    /// The ids of the searches that this node has sent to a leader. Some have their answers.
    pub forwarded: Vec<u64>,
}

impl IndexReads {
    pub fn add(&mut self, id: ReadId, origin: Origin, op: ReadOp) {
        self.waiting.push_back(Unbegun { id, origin, op });
    }

    #[inline]
    pub fn len(&self) -> usize {
        self.waiting.len() + self.blocked.len() + self.running.len()
    }

    pub fn origins(&self) -> impl Iterator<Item = Origin> {
        let unbegun = self.waiting.iter().chain(&self.blocked).map(|it| it.origin);
        unbegun.chain(self.running.iter().map(|it| it.origin))
    }

    fn unblock(&mut self) {
        self.blocked.append(&mut self.waiting);
        self.waiting = take(&mut self.blocked);
    }
}

/// The indexes.
impl Node {
    /// A node that replays its log indexes nothing yet, so that its start stays short.
    #[inline]
    fn follows_indexes(&self) -> bool {
        self.machine.uses_indexes() && self.has_caught_up_once()
    }

    /// Whether the flush has any.
    #[inline]
    pub(crate) fn has_index_work(&self) -> bool {
        let reads = &self.reads.indexes;
        !reads.waiting.is_empty()
            || (!reads.blocked.is_empty() && reads.tried_at_tick != self.now_ticks)
            || (self.follows_indexes()
                && (self.machine.has_stale_keys() || self.has_forecast_work()))
            || (self.writes.index_debt.has_upto(self.machine.applied())
                && self.has_caught_up_once())
    }

    /// Writes wait for it.
    fn has_forecast_work(&self) -> bool {
        (!self.machine.knows_index_sizes() || self.awaits_survey()) && self.may_build()
    }

    /// A build without room waits for the memory that is about to become free.
    fn may_build(&self) -> bool {
        let room_bytes = self.index_room_bytes();
        self.machine.has_index_builds(room_bytes)
            && (room_bytes > 0 || !self.is_reclaiming_memory())
    }

    fn build_indexes(&mut self, work: u64) {
        self.machine.build_indexes(IndexBudget { work, room_bytes: self.index_room_bytes() });
        if !self.reads.indexes.blocked.is_empty() && !self.may_build() {
            self.reads.indexes.unblock();
        }
    }

    /// Whether the next entry waits for the indexes. They cannot go on within an entry.
    #[inline]
    pub(crate) fn awaits_indexes(&self) -> bool {
        self.has_index_backlog() || (self.reads.indexes.awaits_update && self.has_backlog_above(0))
    }

    /// Whether it waits because too many keys are stale.
    #[inline]
    pub(crate) fn has_index_backlog(&self) -> bool {
        self.has_backlog_above(INDEX_BACKLOG_BYTES_MAX)
    }

    #[inline]
    fn has_backlog_above(&self, bytes_max: usize) -> bool {
        self.machine.uses_indexes()
            && self.machine.index_backlog_bytes() > bytes_max
            && !self.machine.is_applying()
    }

    /// Once per turn, unless an entry is partly applied.
    #[inline]
    pub(crate) fn serve_indexes(&mut self) {
        if self.follows_indexes() {
            let work = INDEX_WORK_PER_TURN.min(self.affordable_work());
            self.machine.update_indexes(IndexBudget { work, room_bytes: self.update_room_bytes() });
            if self.has_forecast_work() {
                self.build_indexes(work);
            }
        }
        let applied = self.machine.applied();
        if self.writes.index_debt.has_upto(applied) && !self.machine.has_stale_keys() {
            self.writes.index_debt.settle(applied);
        }
        if self.reads.indexes.len() > 0 {
            self.end_searches_without_index();
            self.begin_index_reads();
        }
    }

    fn has_background_work(&self) -> bool {
        self.follows_indexes() && (self.machine.is_freeing_indexes() || self.may_build())
    }

    /// Whether [`Node::step_indexes`] would do anything.
    #[inline]
    pub fn has_index_steps(&self) -> bool {
        (self.reads.indexes.running.len() > 0
            || (self.machine.uses_indexes() && self.has_background_work()))
            && !self.machine.is_applying()
    }

    /// Takes one step of a search, of a build, or of freeing. Returns whether another may follow
    /// before the next flush.
    #[inline]
    pub fn step_indexes(&mut self) -> bool {
        if !self.has_index_steps() {
            return false;
        }
        let reads = &self.reads.indexes;
        let is_search =
            reads.running.len() > 0 && !(reads.has_search_stepped && self.has_background_work());
        self.reads.indexes.has_search_stepped = is_search;
        if is_search {
            self.continue_search();
        } else {
            let mut work = STEP_WORK;
            self.machine.free_indexes(&mut work);
            if work > 0 && self.may_build() {
                self.build_indexes(work);
            }
        }
        self.answers.is_empty() && self.messages.is_empty() && self.reads.indexes.waiting.is_empty()
    }
}

/// Their reads.
impl Node {
    #[inline(never)]
    fn begin_index_reads(&mut self) {
        if replace(&mut self.reads.indexes.tried_at_tick, self.now_ticks) != self.now_ticks {
            self.reads.indexes.unblock();
        }
        let (mut work, index) = (NEW_READS_WORK, self.machine.applied());
        while work > 0
            && let Some(Unbegun { id, origin, op }) = self.reads.indexes.waiting.pop_front()
        {
            if self.machine.is_loading_exclusively() {
                self.answer(origin, Answer::Failed(Failure::loading()));
                continue;
            }
            let mut bytes_max = self.capacity.bounds_of_read().reply_bytes;
            // The answer has to fit into a frame between nodes.
            if let Origin::Peer { .. } = origin {
                bytes_max = bytes_max.min(self.config.limits.answer_bytes_max());
            }
            let (read, mut left) = (op.index_read().expect("it reads one"), FIRST_SLICE_WORK);
            let step = self.machine.begin_index_read(read, bytes_max, &mut left);
            work = work.saturating_sub(FIRST_SLICE_WORK - left);
            match step {
                ReadStep::AwaitsUpdate => {
                    self.reads.indexes.waiting.push_front(Unbegun { id, origin, op });
                    break;
                }
                // If none of this holds, the index has to wait for more memory.
                ReadStep::AwaitsBuild
                    if self.machine.has_index_work(self.index_room_bytes())
                        || self.is_reclaiming_memory() =>
                {
                    self.reads.indexes.blocked.push_back(Unbegun { id, origin, op });
                }
                ReadStep::Running(search) => {
                    let paused = Paused { id, origin, index, search, work: FIRST_SLICE_WORK };
                    self.reads.indexes.running.put(paused, None);
                }
                step => self.answer_index_read(origin, index, step),
            }
        }
        self.reads.indexes.awaits_update = !self.reads.indexes.waiting.is_empty();
    }

    fn continue_search(&mut self) {
        let bytes_max = self.capacity.bounds_of_read().built_bytes;
        let Some(paused) = self.reads.indexes.running.take_next(bytes_max) else { return };
        let Paused { id, origin, index, search, work } = paused;
        if search.memory_bytes() > bytes_max {
            self.machine.discard_search(*search);
            return self.answer(origin, no_memory_for_reply());
        }
        match self.machine.resume_search(search, &mut { STEP_WORK }) {
            ReadStep::Running(search) => {
                let paused = Paused { id, origin, index, search, work: work + STEP_WORK };
                self.reads.indexes.running.put(paused, Some(work));
            }
            step => self.answer_index_read(origin, index, step),
        }
    }

    /// The read has ended with this `step`.
    fn answer_index_read(&mut self, origin: Origin, index: Index, step: ReadStep) {
        let answer = match step {
            ReadStep::Done(answer) => {
                Answer::Found { found: Found::reply(answer), index, leader: number(self.raft.id()) }
            }
            ReadStep::AwaitsUpdate | ReadStep::AwaitsBuild => {
                Answer::Failed(failure(FailureCode::NotPossible, NO_MEMORY_FOR_INDEX.to_owned()))
            }
            ReadStep::Lost => {
                Answer::Failed(overloaded("the node has dropped its state".to_owned()))
            }
            ReadStep::Running(_) => unreachable!("it has ended"),
        };
        self.answer(origin, answer);
    }

    /// They get the answer of a search that begins now.
    fn end_searches_without_index(&mut self) {
        let (reads, machine) = (&mut self.reads.indexes, &self.machine);
        let digest = machine.definitions().digest();
        if replace(&mut reads.definitions, digest) == digest {
            return;
        }
        for paused in reads.running.extract(&|it| !machine.has_index_of(&it.search)) {
            let step = self.machine.end_without_index(*paused.search);
            self.answer_index_read(paused.origin, self.machine.applied(), step);
        }
    }

    /// Whether [`Node::end_abandoned_searches`] has any to look at.
    #[inline]
    pub fn has_index_reads(&self) -> bool {
        self.reads.indexes.len() > 0 || !self.reads.indexes.forwarded.is_empty()
    }

    /// Ends the searches whose clients have left, also at the leader, and those of lost peers.
    pub fn end_abandoned_searches(&mut self, has_left: &dyn Fn(Ticket) -> bool) {
        self.withdraw_abandoned_searches(has_left);
        self.end_searches(&|node, id, origin| match origin {
            Origin::Client { ticket, .. } => has_left(ticket),
            Origin::Peer { node: peer, .. } => !node.peers.is_connected_since(peer, id),
        });
    }

    /// A peer no longer waits for the answer to its request.
    pub(crate) fn end_withdrawn_search(&mut self, peer: NodeId, request: u64) {
        self.end_searches(&|_, _, origin| {
            matches!(origin, Origin::Peer { node, id, .. } if (node, id) == (peer, request))
        });
    }

    /// Other reads go on, because `FT.DROPINDEX DD` has to reach its end.
    fn end_searches(&mut self, is_meant: &dyn Fn(&Node, ReadId, Origin) -> bool) {
        let (mut reads, mut origins) = (take(&mut self.reads.indexes), Vec::new());
        for unbegun in [&mut reads.waiting, &mut reads.blocked] {
            unbegun.retain(|Unbegun { id, origin, op }| {
                let ends = op.is_index_search() && is_meant(self, *id, *origin);
                origins.extend(ends.then_some(*origin));
                !ends
            });
        }
        reads.awaits_update &= !reads.waiting.is_empty();
        for paused in reads.running.extract(&|it| is_meant(self, it.id, it.origin)) {
            self.machine.discard_search(*paused.search);
            origins.push(paused.origin);
        }
        self.reads.indexes = reads;
        for origin in origins {
            self.answer(origin, Answer::Failed(overloaded(CLIENT_HAS_LEFT.to_owned())));
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::testing::{create_index, finish, leader, send_many};
    use crate::{Forward, ForwardBody, Node, Routing, Ticket};
    use raftkv_kv::{Answer, IndexChange, IndexQuestion, IndexRead, Request};
    use raftkv_raft::Waits;
    use raftkv_util::resp::Version;

    fn with_items() -> Node {
        let mut node = leader();
        send_many(&mut node, 2000, |it| format!("hset item:{it} id x{it}"));
        create_index(&mut node, "items SCHEMA id TAG");
        finish(&mut node);
        node
    }

    /// Its work grows with the number of terms.
    fn search(terms: usize) -> Request {
        let query = Vec::from_iter((0..terms).map(|it| format!("-@id:{{y{it}}}"))).join(" ");
        let words = ["items", &query, "NOCONTENT", "DIALECT", "2"].map(str::as_bytes);
        Request::Read(IndexRead::new(IndexQuestion::Search, &words, Version::Resp2).into_op())
    }

    fn turn(node: &mut Node) -> Vec<(Ticket, Answer)> {
        let (ready, _) = node.begin_flush(Waits::default());
        node.note_persisted(ready);
        let answers = node.end_flush().unwrap().answers;
        node.step_indexes();
        answers
    }

    fn turns_of_short_search(node: &mut Node) -> usize {
        node.request(99, search(60), Routing::Redirect);
        (1..).find(|_| turn(node).iter().any(|(ticket, _)| *ticket == 99)).unwrap()
    }

    #[test]
    fn a_short_search_passes_long_ones() {
        let node = &mut with_items();
        let alone = turns_of_short_search(node);
        (0..6).for_each(|ticket| _ = node.request(ticket, search(2000), Routing::Redirect));
        (0..2000).for_each(|_| _ = turn(node));
        let beside = turns_of_short_search(node);
        assert!(alone > 10 && beside <= 4 * alone, "{beside} turns instead of {alone}");
        assert_eq!(node.requests_pending(), 6);
    }

    #[test]
    fn a_search_ends_with_its_client_its_withdrawal_or_its_index() {
        let node = &mut with_items();
        (1..3).for_each(|ticket| _ = node.request(ticket, search(2000), Routing::Redirect));
        let forward = |id, body| Forward { id, client: 7, users: 0, term: None, body };
        let (own_id, users) = (node.raft().id(), node.machine().users().version());
        node.take_forward(own_id, Forward { users, ..forward(5, search(2000).into()) });
        (0..5).for_each(|_| assert!(turn(node).is_empty()));
        assert_eq!(node.requests_pending(), 3);
        node.take_forward(own_id, forward(6, ForwardBody::WithdrawPop { registration: 5 }));
        assert_eq!((node.requests_pending(), node.forwarded_bytes_of_all()), (2, 0));
        node.end_abandoned_searches(&|ticket| ticket == 1);
        assert!(matches!(turn(node)[..], [(1, Answer::Failed(_))]));
        let command = IndexChange::Drop(b"items".to_vec()).to_bytes().into();
        node.request(3, Request::Write { command }, Routing::Redirect);
        let (ticket, mut answer) = turn(node).pop().unwrap();
        assert!(ticket == 2 && answer.take_reply().unwrap().0.starts_with(b"-No such index items"));
        finish(node);
        assert!(node.requests_pending() == 0 && !node.machine().uses_indexes());
    }
}
