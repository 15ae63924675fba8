//! Reads: when each is carried out, and when its answer may leave.

mod commands;
mod conflicts;
mod floors;
mod indexes;
mod search_queue;
mod stale;

use super::answers::{failure, incomplete, no_memory_for_reply, overloaded};
use super::{Node, Origin, Routing, Submitted, in_order};
use crate::pipeline::{RequestKind, Trace};
use commands::{LongCommands, Unfinished};
pub use floors::BINARY_CLIENT;
pub(crate) use floors::ReadFloors;
pub(crate) use indexes::CLIENT_HAS_LEFT;
use raftkv_kv::etcd::Reply;
use raftkv_kv::redis::Listing;
use raftkv_kv::{Answer, Budget, Failure, FailureCode, LeaseRequest, ReadOp, Request};
use raftkv_kv::{AwaitedReply, EtcdError, LeaseId};
use raftkv_kv::{Found, RANGE_WORK_MAX};
use raftkv_raft::Term;
use raftkv_raft::{self as raft, Index, ReadId, number};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Steps that searches through keys may take per turn. Once they are used up, further searches wait for
/// the next turn. The last search may exceed the limit by its own cost.
const SEARCH_STEPS_PER_TURN: u64 = RANGE_WORK_MAX as u64 / 4;

/// The steps that a `KEYS` takes at once, so that a short one does not wait behind long ones.
const FIRST_STEPS: usize = 256 * 1024;

/// A `KEYS`, with the index of the state that it lists.
type Listed = (Origin, Index, Listing);

/// The reads that wait for a proof of leadership, for an entry, or for their turn.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    pending: in_order::InOrder<ReadId, PendingRead>,
    /// Those that wait until an entry is applied, by its index.
    early: BTreeSet<(Index, ReadId)>,
    /// Confirmed reads that look at many keys. They wait here, so that short reads can overtake them.
    searches: VecDeque<Search>,
    /// Those that need further turns.
    listings: VecDeque<Listed>,
    pub floors: ReadFloors,
    pub conflicts: conflicts::Conflicts,
    pub commands: LongCommands,
    pub indexes: indexes::IndexReads,
    /// Those whose replies wait for memory. They cause no turn, and each turn tries one again.
    pub starved: LongCommands,
    /// Replies that the caller has yet to take, together with their failures.
    pub streamed: BTreeMap<crate::Ticket, Box<raftkv_kv::redis::StreamedReply>>,
    /// The hits and misses of this node's clients' commands, until the caller takes them.
    pub lookups: std::cell::Cell<(u64, u64)>,
    /// Steps that all searches together have taken.
    search_steps: u64,
}

#[derive(Debug)]
struct PendingRead {
    origin: Origin,
    wanted: Wanted,
    /// It sees the state after this entry. A search may see a later one.
    index: Index,
    /// This node has proved that it still led after the read arrived.
    is_confirmed: bool,
    /// For a client of this node, whose read is repeated if this node is deposed.
    own: Option<OwnClient>,
}

#[derive(Debug)]
struct OwnClient {
    client: u64,
    /// The end of the log when the read arrived, and the term that this node led.
    last_index: Index,
    term: Term,
    /// `None` while it is still in [`PendingRead::wanted`].
    request: Option<Request>,
}

#[derive(Debug)]
pub(crate) enum Wanted {
    /// The answer was read already. It is valid if this node led at that time.
    Found(Answer),
    /// Like `Found`, but for a command that has begun its reply.
    Unfinished(Box<Unfinished>),
    Request(Request),
}

#[derive(Debug)]
struct Search {
    id: ReadId,
    origin: Origin,
    request: Request,
}

impl Reads {
    pub fn len(&self) -> usize {
        let commands = self.commands.len() + self.starved.len() + self.indexes.len();
        self.pending.len() + self.searches.len() + self.listings.len() + commands
    }

    pub fn remove(&mut self, id: ReadId) -> Option<Origin> {
        let read = self.pending.remove(&id)?;
        self.early.remove(&(read.index, id));
        Some(read.origin)
    }

    pub fn has_searches(&self) -> bool {
        !self.searches.is_empty() || !self.listings.is_empty() || !self.commands.is_empty()
    }

    pub fn search_steps(&self) -> u64 {
        self.search_steps
    }

    pub fn add_search_steps(&mut self, steps: u64) {
        self.search_steps += steps;
    }

    pub fn add_search(&mut self, id: ReadId, origin: Origin, request: Request) {
        self.searches.push_back(Search { id, origin, request });
    }

    /// The leases that waiting requests want to renew.
    pub fn renewed_leases(&self) -> BTreeSet<LeaseId> {
        let ids = self.pending.values().flat_map(|read| match &read.wanted {
            Wanted::Request(Request::Lease(LeaseRequest::KeepAlive { ids })) => ids.as_slice(),
            _ => &[],
        });
        ids.copied().collect()
    }

    /// Everybody who waits for an answer.
    pub fn origins(&self) -> impl Iterator<Item = Origin> {
        let searches = self.searches.iter().map(|search| search.origin);
        let searches = searches.chain(self.listings.iter().map(|(origin, ..)| *origin));
        let commands = self.commands.iter().chain(&self.starved).map(|(origin, _)| *origin);
        let commands = commands.chain(self.indexes.origins());
        self.pending.values().map(|read| read.origin).chain(searches).chain(commands)
    }
}

impl Node {
    /// At the leader: begins a client's read, after the removal of the due keys that it would meet.
    /// Returns the length in bytes of the requested value.
    #[inline]
    pub(super) fn take_read(
        &mut self,
        origin: Origin,
        request: Request,
        routing: Routing,
    ) -> usize {
        let (after, client) = match routing {
            Routing::Forward { after, client } => (after, Some(client)),
            Routing::Redirect => (0, None),
        };
        let announced = self.announced_entry_for(&request, client);
        let floor = self.reads.floors.of(origin, routing).max(self.time_shift_index());
        let mut after = after.max(floor).max(announced);
        match self.due_keys_of_read(&request, after).map(|due| self.remove_due(due)) {
            Some(Ok(removal)) => {
                self.reads.floors.raise(origin, routing, removal);
                after = after.max(removal);
            }
            Some(Err(error)) => {
                self.fail_proposal(origin, error);
                return 0;
            }
            None => {}
        }
        self.begin_read(origin, request, after, client)
    }

    /// The entry that a read waits for because a follower may have acknowledged it. Peers and clients of
    /// the binary protocol see the index of an answer, so they wait whatever their keys are.
    #[inline]
    fn announced_entry_for(&mut self, request: &Request, client: Option<u64>) -> Index {
        let announced = self.raft.announced_index();
        if announced <= self.raft.commit_index() {
            return 0;
        }
        let Some(client) = client.filter(|_| self.raft.has_lease_reads()) else { return announced };
        if self.reads.conflicts.affect(request, announced, &self.raft, &self.machine) {
            self.reads.floors.raise_for_client(client, announced);
        }
        self.reads.floors.of_client(client)
    }

    /// Begins a read. It sees the state after the newest committed entry, and after the entry
    /// `after`. The node carries it out when exactly that much is applied, so it sees nothing that its
    /// client writes later. The answer waits until this node has proved that it still led after the read
    /// arrived, which a read lease does at once. Returns the length in bytes of the requested value.
    pub(crate) fn begin_read(
        &mut self,
        origin: Origin,
        request: Request,
        after: Index,
        client: Option<u64>,
    ) -> usize {
        if let Some(answer) = self.answer_for_follower(origin, &request) {
            self.answer(origin, answer);
            return 0;
        }
        let id = self.next_id();
        let Some(first_index) = self.raft.first_own_index() else {
            self.fail_not_leader(origin);
            return 0;
        };
        let has_lease = self.raft.has_read_lease() && self.divergence.is_none();
        self.tally.reads += 1;
        self.tally.lease_reads += u64::from(has_lease);
        let value_bytes = self.value_bytes(&request);
        // Writes that its client made under an earlier leader may be missing from this log.
        let last_index = self.raft.log().last().index;
        let index = first_index.max(self.raft.commit_index()).max(after.min(last_index));
        let is_applied = index == self.machine.applied();
        let found = if is_applied { self.carry_out_read(origin, &request, id) } else { None };
        let (wanted, request) = match found {
            Some(found) => (found, Some(request)),
            None => (Wanted::Request(request), None),
        };
        // It must not overtake earlier reads, which may yet fail and be repeated elsewhere.
        if has_lease && self.reads.pending.len() == 0 && matches!(wanted, Wanted::Found(_)) {
            self.answer_read(id, origin, wanted);
            return value_bytes;
        }
        self.raft.read_after(id, after);
        self.raft.confirm_reads_by_lease();
        let term = self.raft.term();
        let own = client.map(|client| OwnClient { client, last_index, term, request });
        self.reads
            .pending
            .insert(id, PendingRead { origin, wanted, index, is_confirmed: false, own });
        if !is_applied {
            self.reads.early.insert((index, id));
        }
        value_bytes
    }

    /// The read index for a follower, if this node need not ask others.
    fn answer_for_follower(&mut self, origin: Origin, request: &Request) -> Option<Answer> {
        let Origin::Peer { node, .. } = origin else { return None };
        if !request.is_barrier() {
            return None;
        }
        let index = self.raft.read_index_for(node)?;
        let leader = number(self.raft.id());
        Some(Answer::Found { found: Found::Versions(Vec::new()), index, leader })
    }

    /// `None` if the read must wait until this node has proved that it leads: it looks at many keys,
    /// begins a backup, or renews a lease.
    pub(crate) fn carry_out_read(
        &self,
        origin: Origin,
        request: &Request,
        id: ReadId,
    ) -> Option<Wanted> {
        if self.is_hidden_by_load(request) {
            return Some(Wanted::Found(Answer::Failed(Failure::loading())));
        }
        if let Request::Read(op) = request
            && let Some(command) = op.command()
        {
            return Some(self.begin_command(origin, command, id));
        }
        match request {
            Request::Backup(_) | Request::Lease(_) => None,
            Request::Read(op) if op.is_search() => None,
            request => Some(Wanted::Found(self.read_answer(request, id, usize::MAX).0)),
        }
    }

    /// Whether the request would see a part of an exclusive load. etcd's ranges have their own error.
    #[inline]
    fn is_hidden_by_load(&self, request: &Request) -> bool {
        self.machine.is_loading_exclusively()
            && matches!(request, Request::Get { .. } | Request::Read(_))
            && !matches!(request, Request::Read(ReadOp::Etcd(_)))
            && !request.is_barrier()
    }

    /// The entry at this index has just been applied.
    pub(crate) fn carry_out_reads(&mut self, index: Index) {
        while let Some(&(_, id)) = self.reads.early.first().filter(|read| read.0 <= index) {
            self.reads.early.pop_first();
            let found = self.reads.pending.get(&id).and_then(|read| match &read.wanted {
                Wanted::Request(request) => self.carry_out_read(read.origin, request, id),
                Wanted::Found(_) | Wanted::Unfinished(_) => None,
            });
            let Some(read) = self.reads.pending.get_mut(&id) else { continue };
            if let Some(found) = found
                && let Wanted::Request(request) = std::mem::replace(&mut read.wanted, found)
                && let Some(own) = &mut read.own
            {
                own.request = Some(request);
            }
            if read.is_confirmed {
                self.confirm_read(id);
            }
        }
    }

    /// Fails the reads that wait for an entry which this node will not apply.
    pub(crate) fn abort_early_reads(&mut self, is_lost: impl Fn(&Node, Index) -> bool) {
        let lost = self.reads.early.iter().filter(|(index, _)| is_lost(self, *index));
        for (_, id) in lost.copied().collect::<Vec<_>>() {
            self.abort_read(id);
        }
    }

    /// This node may not lead any more. The read fails, unless it waits for the log
    /// (`pipeline/recovery.rs`).
    pub(crate) fn abort_read(&mut self, id: ReadId) {
        if self.pipelines.is_in_flight(id) || self.trace_read(id) {
            return;
        }
        if let Some(origin) = self.reads.remove(id) {
            self.fail_not_leader(origin);
        }
    }

    /// Returns whether it is the read of a client of this node.
    fn trace_read(&mut self, id: ReadId) -> bool {
        let Some(PendingRead { origin, own: Some(own), wanted, is_confirmed, .. }) =
            self.reads.pending.get_mut(&id)
        else {
            return false;
        };
        let request = match wanted {
            Wanted::Request(request) => request.clone(),
            _ => own.request.take().expect("it has left `wanted`"),
        };
        *is_confirmed = false;
        let (origin, term) = (*origin, own.term);
        let routing = Routing::Forward { client: own.client, after: 0 };
        // Only a leader can answer a search, and no write of its client follows one.
        let next = (RequestKind::of(&request) == RequestKind::Read).then_some(own.last_index + 1);
        match next.filter(|next| *next <= self.machine.applied()) {
            Some(next) if self.raft.log().term_at(next) == Some(term) => self.confirm_read(id),
            Some(_) => return false,
            None if self.recovery.has_left(term) => return false,
            None => {
                let request = Submitted { origin, submission: request.into(), routing };
                self.put_back_in_doubt(id, request, Trace::OwnRead, term, next);
            }
        }
        true
    }

    /// This node has proved that it still led after that read arrived.
    pub(crate) fn confirm_read(&mut self, id: ReadId) {
        let Some(read) = self.reads.pending.get_mut(&id) else { return };
        read.is_confirmed = true;
        if let Some(PendingRead { wanted: Wanted::Request(Request::Lease(request)), .. }) =
            self.reads.pending.get(&id)
            && let Some(index) = self.lease_settled_at(request).or(self.keys_settled_at(request))
        {
            self.reads.early.insert((index, id));
            return;
        }
        let Some(read) = self.reads.pending.get(&id) else { return };
        if read.index <= self.machine.applied()
            && let Some(read) = self.reads.pending.remove(&id)
        {
            self.answer_read(id, read.origin, read.wanted);
        }
    }

    /// The entry that is partly applied, if the request would see its keys.
    fn keys_settled_at(&self, request: &LeaseRequest) -> Option<Index> {
        let sees_keys = matches!(request, LeaseRequest::Find { with_keys: true, .. });
        (sees_keys && self.machine.is_applying()).then(|| self.machine.applied() + 1)
    }

    /// See [`raftkv_kv::Machine::begin_reply`]. The caller has made sure that enough is applied.
    pub fn begin_reply(&mut self, request: &Request) -> Result<Reply, EtcdError> {
        self.machine.begin_reply(request)
    }

    /// A tag for a transaction, and the place where its reply will be if this node applies it.
    pub fn await_reply(&mut self) -> (u64, AwaitedReply) {
        let tag = self.next_id();
        (tag, self.machine.await_reply(tag))
    }

    /// Carries out some of the searches. The others wait for the next turn, so that turns stay short and
    /// other reads are not delayed.
    pub(crate) fn search(&mut self) {
        let upto = self.reads.search_steps + SEARCH_STEPS_PER_TURN;
        while self.reads.search_steps < upto
            && let Some(Search { id, origin, request }) = self.reads.searches.pop_front()
        {
            // Nothing else reaches the other node while a long answer is on its way.
            let bytes_max = match origin {
                Origin::Peer { .. } => self.config.limits.answer_bytes_max(),
                Origin::Client { .. } => usize::MAX,
            };
            if let Request::Read(op) = &request
                && let Some(range) = op.listed_range()
                && !self.is_hidden_by_load(&request)
            {
                let bytes_max = bytes_max.min(self.capacity.bounds_of_read().reply_bytes);
                let listing = self.machine.begin_listing(range, bytes_max);
                let unfinished = self.list((origin, self.machine.applied(), listing), FIRST_STEPS);
                self.reads.listings.extend(unfinished);
                continue;
            }
            let (answer, steps) = self.read_answer(&request, id, bytes_max);
            self.reads.search_steps += steps;
            self.answer(origin, answer);
        }
        // Only the oldest goes on, so that the others take little memory meanwhile.
        if let Some(oldest) = self.reads.listings.pop_front()
            && let Some(unfinished) = self.list(oldest, SEARCH_STEPS_PER_TURN as usize)
        {
            self.reads.listings.push_front(unfinished);
        }
    }

    /// Goes on with a `KEYS` for about so many steps. Returns it unless it is answered.
    fn list(&mut self, (origin, index, mut listing): Listed, steps_max: usize) -> Option<Listed> {
        let mut steps = 0;
        let resumed = listing.resume(self.machine.store(), &mut steps, steps_max);
        self.reads.search_steps += steps as u64;
        match resumed {
            Ok(None) => return Some((origin, index, listing)),
            Ok(Some(reply)) => self.answer(origin, self.replied(reply, index)),
            Err(failure) => self.answer(origin, Answer::Failed(failure)),
        }
        None
    }

    /// Answers a confirmed read. A search joins the queue instead.
    pub(crate) fn answer_read(&mut self, id: ReadId, origin: Origin, wanted: Wanted) {
        // The follower may wait until it has applied as much as this read has seen.
        if let Origin::Peer { node, .. } = origin {
            self.raft.tell_commit(node);
        }
        let answer = match wanted {
            Wanted::Found(answer) if matches!(origin, Origin::Peer { .. }) => {
                self.reserve_for_value(answer)
            }
            Wanted::Found(answer) => answer,
            Wanted::Unfinished(command) => return self.reads.commands.push_back((origin, command)),
            Wanted::Request(Request::Backup(_)) => self.begin_backup(),
            Wanted::Request(Request::Lease(request)) => {
                return self.answer_about_leases(origin, &request);
            }
            Wanted::Request(Request::Read(op)) if op.index_read().is_some() => {
                return self.reads.indexes.add(id, origin, op);
            }
            Wanted::Request(request) => return self.reads.add_search(id, origin, request),
        };
        self.answer(origin, answer);
    }

    /// Reads this node's present state. It may be out of date.
    pub fn read_locally(&mut self, request: &Request) -> Answer {
        if let Err(failure) = self.check(request) {
            return Answer::Failed(failure);
        }
        if !self.has_state() {
            let what = format!("{} has no state to read from; ask another", self.config.name);
            return Answer::Failed(failure(FailureCode::NoLeader, what));
        }
        if self.machine.is_applying() {
            return Answer::Failed(overloaded("a large write is being applied".to_owned()));
        }
        let number = self.next_id();
        let (answer, steps) = self.read_answer(request, number, usize::MAX);
        self.reads.search_steps += steps;
        self.reserve_for_value(answer)
    }

    /// For a caller that copies the whole value of this answer into a reply. Returns a failure if there
    /// is no memory for that.
    #[inline]
    pub fn reserve_for_value(&self, answer: Answer) -> Answer {
        match answer {
            Answer::Value { value: Some(value), .. } if !self.reserve_for_reply(value.len()) => {
                no_memory_for_reply()
            }
            answer => answer,
        }
    }

    /// The answer from the present state, of at most `bytes_max`, and how many steps it took. `number`
    /// must differ for each call.
    fn read_answer(&self, request: &Request, number: u64, bytes_max: usize) -> (Answer, u64) {
        let (index, leader) = (self.machine.applied(), raft::number(self.raft.id()));
        let (store, mut steps) = (self.machine.store(), 0);
        let answer = match request {
            _ if self.is_hidden_by_load(request) => Answer::Failed(Failure::loading()),
            Request::Get { key } => match store.get(key) {
                None if store.is_collection(key) => Answer::Failed(Failure::wrong_type()),
                value => Answer::Value { value, index, leader },
            },
            Request::Digest => Answer::Digest {
                digest: store.digest(),
                keys: store.total_keys() as u64,
                index,
                leader,
            },
            Request::Backup(_) => {
                let what = "a backup needs a leader that knows it leads; ask without READONLY";
                Answer::Failed(failure(FailureCode::NotPossible, what.to_string()))
            }
            Request::Lease(_) => {
                let what = "only a leader knows how long leases stay; ask without READONLY";
                Answer::Failed(failure(FailureCode::NotPossible, what.to_string()))
            }
            Request::Read(ReadOp::Etcd(_)) if self.machine.is_incomplete() => {
                Answer::Failed(incomplete())
            }
            Request::Read(op) => {
                let answer_bytes = self.answer_bytes_max(op).min(bytes_max);
                let mut budget = Budget::of(answer_bytes);
                let found = op.carry_out(store, &mut budget, number, self.time_of_read(op));
                steps = budget.worked() as u64;
                match found {
                    Ok(found) => Answer::Found { found, index, leader },
                    Err(failure) => Answer::Failed(failure),
                }
            }
            Request::Write { .. } | Request::Member(_) => unreachable!("writes are not read"),
        };
        (answer, steps)
    }
}
