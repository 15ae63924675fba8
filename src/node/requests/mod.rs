//! Requests and their answers: which the leader carries out, which are forwarded to it, and which wait
//! while leadership changes hands.

mod commands;
pub(in crate::node) mod in_order;
mod local_reads;
pub(in crate::node) mod long_outcomes;
mod lowering;
pub(in crate::node) mod outcomes;
pub(in crate::node) mod pending_writes;
pub(in crate::node) mod reads;
pub(in crate::node) mod scripts;
mod undo;
pub(in crate::node) mod waiters;

use crate::kv::{
    Answer, BackupRequest, Budget, Command, ENTRY_WORK_MAX, EntryKind, Envelope, Executed, Failure,
    FailureCode, FeatureLevel, FunctionsChange, LEVEL_8, LEVEL_9, LeaderHint, LeaseRequest, Load,
    MemberRequest, Needs, QueuesChange, ReadOp, Request, RequestId, STORE_IS_FULL, Seen,
    SettingChange, Stamp, USERS_HAVE_CHANGED, USERS_LEVEL, WriteOp,
};
use crate::node::growth::counted_bytes;
use crate::node::{
    Forward, ForwardBody, Node, NodeMessage, Origin, PendingWrite, REQUESTS_MAX, Routing,
    Submission, Submitted, TermTag,
};
use crate::raft::{
    self, Bytes, Index, NodeId, Payload, ProposeError, QUEUED_BYTES_MAX, ReadId, number,
};
use outcomes::Retry;
use pending_writes::PENDING_WORK_MAX;
use scripts::ScriptRequest;

/// A write of many short keys takes about so much in the store for each of its bytes. A greater estimate
/// comes from the keys that the write reads, and may be far too high.
const CERTAIN_GROWTH_PER_BYTE: usize = 16;

/// What the check of a request has found out. The check decodes the command, and nobody decodes it again
/// until it is applied.
#[derive(Debug, Clone, Copy, Default)]
pub(in crate::node) struct Checked {
    /// The approximate length of the answer in bytes, without the value of a [`Request::Get`].
    pub answer_bytes: usize,
    /// The work of a write that may cost more than its bytes tell.
    pub heavy_work: u64,
    /// See [`Command::level`].
    level: FeatureLevel,
    /// The id of a write in a session, which must be carried out only once.
    id: Option<RequestId>,
    needs: Needs,
    growth_bytes: usize,
    /// See [`PendingWrite::doubtful_bytes`].
    doubtful_bytes: usize,
    /// At the leader, for a write that has a stamp or loads keys: the earliest expiry time that it may
    /// set.
    earliest_expiry_ms: Option<u64>,
    /// The write has the effects of a script.
    is_of_script: bool,
}

/// Who learns the outcome of an entry from the log if this leader cannot answer (`outcomes.rs`).
#[derive(Debug, Clone, Copy)]
enum Caller<'a> {
    Untraced,
    Own {
        client: u64,
        script: Option<&'a ScriptRequest>,
    },
    /// `reply`: see [`Envelope::reply`].
    Peer {
        node: NodeId,
        id: u64,
        term: TermTag,
        reply: &'a [u8],
    },
}

impl Caller<'_> {
    #[inline]
    fn of(origin: Origin, routing: Routing) -> Self {
        match (origin, routing) {
            (Origin::Peer { node, id, term: Some(term), .. }, _) => {
                Caller::Peer { node, id, term, reply: &[] }
            }
            (Origin::Client { .. }, Routing::Forward { client, .. }) => {
                Caller::Own { client, script: None }
            }
            _ => Caller::Untraced,
        }
    }
}

/// Ids of forwarded requests and of reads. They start at a random number. So an answer to a request of
/// an earlier process of this node does not match one of this process.
#[derive(Debug, Clone, Copy)]
pub(in crate::node) struct RequestIds {
    last: u64,
}

impl RequestIds {
    pub fn new(rng: &mut fastrand::Rng) -> Self {
        RequestIds { last: rng.u64(..) / 2 }
    }

    pub fn last(&self) -> u64 {
        self.last
    }

    pub fn next(&mut self) -> u64 {
        self.last += 1;
        self.last
    }
}

impl Node {
    /// The work of the writes that this node has accepted from its clients, and that may cost more than
    /// their bytes tell. The sum wraps around.
    #[inline]
    pub(crate) fn checked_work(&self) -> u64 {
        self.checked_work
    }

    /// The check of a request that does not count as pending yet.
    #[inline]
    pub(in crate::node) fn check_new(&self, request: &mut Submitted) -> Result<Checked, Failure> {
        if self.requests_pending() >= REQUESTS_MAX {
            return Err(overloaded(format!("{REQUESTS_MAX} requests are unanswered")));
        }
        self.check_or_lower(request)
    }

    /// The limits may have fallen since the request was made.
    #[inline]
    pub(in crate::node) fn check_or_lower(
        &self,
        request: &mut Submitted,
    ) -> Result<Checked, Failure> {
        // A peer finds an untraced write in the log by its bytes.
        let is_fixed = request.is_of_binary_client()
            || matches!(request.origin, Origin::Peer { term: None, .. });
        let Submission::Store(store_request) = &mut request.submission else {
            return self.check_script(request.submission.bytes());
        };
        let checked = self.check(store_request);
        if checked.is_err() && !is_fixed && self.lower_limits(store_request) {
            return self.check(store_request);
        }
        checked
    }

    fn check_script(&self, bytes: usize) -> Result<Checked, Failure> {
        if !self.scripts.is_enabled {
            let what = "this node runs no scripts; nothing was done".to_owned();
            return Err(failure(FailureCode::Malformed, what));
        }
        self.check_memory_for_call(bytes)?;
        self.check_membership().map(|()| Checked::default())
    }

    #[inline]
    fn check_membership(&self) -> Result<(), Failure> {
        if self.raft.is_removed() {
            let message = format!("{} was removed from the cluster; ask another", self.config.name);
            return Err(failure(FailureCode::ShuttingDown, message));
        }
        Ok(())
    }

    /// Returns the length in bytes of the requested value, as far as it is known.
    #[inline]
    pub(in crate::node) fn take_as_leader(
        &mut self,
        request: Submitted,
        checked: &Checked,
    ) -> usize {
        if self.scripts.is_behind(&request) {
            return self.queue_in_lane(request);
        }
        if request.submission.request().is_some_and(|it| self.defers(it)) {
            self.defer_writes();
            return self.queue_in_lane(request);
        }
        self.execute_at_leader(request, checked)
    }

    /// At the leader: whether the request would add an entry while the log has to be applied.
    #[inline]
    fn defers(&self, request: &Request) -> bool {
        if !request.is_write() || matches!(request, Request::Member(_)) {
            return self.scripts.defers_writes && self.due_keys_of(request).is_some();
        }
        self.scripts.defers_writes || self.is_space_in_doubt()
    }

    /// Returns the length in bytes of the requested value, as far as it is known.
    #[inline]
    fn execute_at_leader(&mut self, request: Submitted, checked: &Checked) -> usize {
        let Submitted { origin, submission, routing } = request;
        match submission {
            _ if self.has_client_left(origin) => self.fail_abandoned(origin),
            _ if self.is_stalled() && !matches!(submission.request(), Some(Request::Member(_))) => {
                self.fail_stalled(origin)
            }
            _ if !self.is_allowed_still(origin, &submission) => {
                self.answer(origin, Answer::Failed(self.refusal_by_users(origin)));
            }
            Submission::Script(call) => self.accept_script(origin, call, routing),
            Submission::Store(request) => match request {
                Request::Write { .. } => self.take_write(origin, request, routing, checked),
                Request::Get { .. }
                | Request::Digest
                | Request::Read(_)
                | Request::Backup(_)
                | Request::Lease(_) => return self.take_read(origin, request, routing),
                Request::Member(request) => self.change_members(origin, request),
            },
        }
        0
    }

    /// The request would have no answer until this leader can write its log again.
    #[cold]
    fn fail_stalled(&mut self, origin: Origin) {
        let what = "the leader cannot write its log; nothing was done, make disk space";
        self.answer(origin, Answer::Failed(failure(FailureCode::NoLeader, what.to_owned())));
    }

    /// A peer forwards a client's request. If this node does not lead either, it says so and does not
    /// forward again. So no request goes in circles.
    pub(in crate::node) fn take_forward(&mut self, from: NodeId, forward: Forward) {
        let Forward { id, client, users, term, body } = forward;
        let origin = Origin::Peer { node: from, id, client, bytes: 0, users, term };
        let submission = match body {
            ForwardBody::Submission(submission) => submission,
            ForwardBody::ReadIndex => Request::barrier().into(),
            ForwardBody::Fence => return term.map_or((), |term| self.append_fence(from, id, term)),
            ForwardBody::RegisterPop { waited_ms, pop } => {
                return self.serve_remote(origin, Request::Write { command: pop }, waited_ms);
            }
            ForwardBody::WithdrawPop { registration } => {
                return self.withdraw_remote(from, registration);
            }
        };
        // A leader that has removed itself has a successor, at which the peer repeats the request.
        if self.raft.is_removed() {
            return self.fail_not_leader(origin);
        }
        // A node that has just been removed still reports the replies that it has sent.
        let settles = || match submission.request() {
            Some(Request::Write { command }) => QueuesChange::settles_deliveries(command),
            _ => false,
        };
        if self.raft.is_leader() && !self.raft.membership().contains(from) && !settles() {
            let what = "the node that passed this on is no member; nothing was done, ask another";
            let stranger = failure(FailureCode::ShuttingDown, what.to_string());
            return self.answer(origin, Answer::Failed(stranger));
        }
        self.advance_pipelines();
        let mut request = Submitted { origin, submission, routing: Routing::Redirect };
        let checked = match self.check_new(&mut request) {
            Ok(checked) => checked,
            Err(failure) => return self.answer(origin, Answer::Failed(failure)),
        };
        let answer_bytes = request.submission.request().map_or(0, |it| {
            long_outcomes::sent_bytes(it, checked.answer_bytes) + self.value_bytes(it)
        });
        let bytes = (request.submission.bytes() + answer_bytes).min(QUEUED_BYTES_MAX) as u32;
        request.origin = Origin::Peer { node: from, id, client, bytes, users, term };
        *self.forwarded.entry(from).or_default() += bytes as usize;
        self.enqueue(request, &checked);
    }

    /// The approximate bytes of the unanswered requests that this peer has forwarded, and of their
    /// answers.
    pub fn forwarded_bytes(&self, peer: NodeId) -> usize {
        self.forwarded.get(&peer).copied().unwrap_or(0)
    }

    /// Like `forwarded_bytes`, but for all peers together.
    pub fn forwarded_bytes_of_all(&self) -> usize {
        self.forwarded.values().sum()
    }

    /// The approximate length of the answer to a read, in bytes. A thousand small requests for a large
    /// value are a thousand large answers, so a value counts before it is copied. The estimate uses the
    /// present value at this node. It is wrong only if the value changes meanwhile.
    fn answer_bytes(&self, request: &Request) -> usize {
        let (store, limits) = (self.machine.store(), &self.config.limits);
        match request {
            Request::Read(op) => {
                op.answer_bytes(store, &limits.ordinary()).min(op.answer_bytes_max(limits))
            }
            Request::Backup(BackupRequest::Piece { .. })
            | Request::Lease(LeaseRequest::Find { with_keys: true, .. } | LeaseRequest::List) => {
                limits.ordinary().answer_bytes_max()
            }
            _ => 0,
        }
    }

    /// What [`Node::request`] would return for a request other than [`Request::Get`].
    pub(crate) fn expected_answer_bytes(&self, request: &Request) -> usize {
        self.check(request).map_or(0, |checked| checked.answer_bytes)
    }

    /// The length in bytes of the requested key's value, at this node and now.
    fn value_bytes(&self, request: &Request) -> usize {
        match request {
            Request::Get { key } => self.machine.store().value_bytes(key).unwrap_or(0),
            _ => 0,
        }
    }

    #[inline]
    pub(in crate::node) fn value_bytes_of(&self, submission: &Submission) -> usize {
        submission.request().map_or(0, |request| self.value_bytes(request))
    }

    /// Refuses requests that can be judged without any other node.
    pub(in crate::node) fn check(&self, request: &Request) -> Result<Checked, Failure> {
        self.check_membership()?;
        match request {
            Request::Write { command } => return self.check_write(command),
            Request::Read(op) => self.check_agreed_level(op.redis_level())?,
            Request::Lease(request) => self.check_level(request.level())?,
            Request::Member(MemberRequest::Level { .. }) => self.check_level(USERS_LEVEL)?,
            Request::Backup(BackupRequest::Begin) => self.check_complete()?,
            _ => {}
        }
        if let Request::Read(ReadOp::Stat(_) | ReadOp::Etcd(_)) = request {
            self.check_versions()?;
        }
        self.config.limits.check_with(request, self.counts())?;
        Ok(Checked { answer_bytes: self.answer_bytes(request), ..Checked::default() })
    }

    #[inline]
    fn check_write(&self, command: &[u8]) -> Result<Checked, Failure> {
        let mut checked = Checked::default();
        match EntryKind::of(command) {
            EntryKind::Load => checked = self.check_load(command)?,
            EntryKind::Functions => self.check_functions(command)?,
            EntryKind::Queues => {
                self.check_agreed_level(Command::level(command))?;
                self.config.limits.check_queues(command)?;
                // A key that a delivery brings back may be due at once.
                checked.earliest_expiry_ms = Command::may_set_times(command).then_some(0);
            }
            EntryKind::Settings => {
                self.check_agreed_level(Command::level(command))?;
                SettingChange::of_entry(command).map_err(|it| {
                    failure(FailureCode::Malformed, format!("{it}; nothing was done"))
                })?;
            }
            // Only a leader makes the other kinds, and decoding refuses them.
            EntryKind::Command
            | EntryKind::Envelope
            | EntryKind::Eviction
            | EntryKind::RemoveDue
            | EntryKind::TimeShift => return self.check_command(command),
        }
        let heavy_work = if Command::may_be_heavy(command) { checked.needs.work } else { 0 };
        Ok(Checked { level: Command::level(command), heavy_work, ..checked })
    }

    /// Refuses a write that needs space if this node's store is beyond its configured limit.
    #[inline]
    pub(crate) fn check_maxmemory(&self, request: &Request) -> Result<(), Failure> {
        let is_full =
            self.maxmemory().is_some_and(|max| counted_bytes(self.machine.store()) >= max);
        match request {
            Request::Write { command } if is_full && !self.is_eviction_on() => {
                Command::decode(command)
                    .map_or(Ok(()), |command| self.capacity.check(&command, &self.machine, 0))
            }
            _ => Ok(()),
        }
    }

    fn check_functions(&self, command: &[u8]) -> Result<(), Failure> {
        self.check_agreed_level(Command::level(command))?;
        self.cluster_limits().limits.check_functions(command)?;
        let adds = || match FunctionsChange::decode(command) {
            Ok(FunctionsChange::Add(_, libraries)) => !libraries.is_empty(),
            change => matches!(change, Ok(FunctionsChange::Load { .. })),
        };
        if self.judges_space() && adds() { self.check_space_for_library() } else { Ok(()) }
    }

    /// Libraries are small, so only the configured limit counts, which a follower can check too.
    pub(crate) fn check_space_for_library(&self) -> Result<(), Failure> {
        let is_full =
            self.maxmemory().is_some_and(|max| counted_bytes(self.machine.store()) >= max);
        if is_full && !self.is_eviction_on() {
            let what = format!("{STORE_IS_FULL}; nothing was done, delete keys");
            return Err(failure(FailureCode::Overloaded, what));
        }
        Ok(())
    }

    fn check_command(&self, bytes: &[u8]) -> Result<Checked, Failure> {
        self.check_measured_command(bytes, None)
    }

    /// The effects of a script come with their `measured_growth`, and nobody waits for their answer.
    fn check_measured_command(
        &self,
        bytes: &[u8],
        measured_growth: Option<usize>,
    ) -> Result<Checked, Failure> {
        let (store, limits) = (self.machine.store(), &self.config.limits);
        let command = limits.decode_with(bytes, self.counts())?;
        // Apply would refuse it too. A node that is behind may have missed the cut-over.
        if let Some(refusal) = self.machine.refusal_by_load(&command)
            && let Some(failure) = Failure::of_refusal(&refusal)
            && self.has_applied_all_answered()
        {
            return Err(failure);
        }
        self.check_memory_for(&command, bytes.len(), measured_growth.is_some())?;
        self.limits.smallest().check(&command, bytes.len(), limits)?;
        if self.judges_space() && !self.scripts.is_exempt {
            self.capacity.check(&command, &self.machine, self.writes.growth_bytes())?;
        }
        let level = Command::level(bytes);
        let of_entry = self.level_of_entry(bytes, level);
        self.check_agreed_level(of_entry)?;
        self.check_level(of_entry)?;
        if Command::needs_versions(bytes) {
            self.check_versions()?;
            self.check_complete()?;
        }
        // A follower needs them only to charge the client for its work.
        let is_heavy = Command::may_be_heavy(bytes);
        let needs =
            if is_heavy || self.raft.is_leader() { command.needs(store) } else { Needs::default() };
        let growth_bytes = measured_growth.unwrap_or_else(|| self.growth_of(&command, bytes));
        let heavy_work = if is_heavy { needs.work } else { 0 };
        let checked = Checked { level, needs, heavy_work, growth_bytes, ..Checked::default() };
        Ok(match command {
            Command::Write { request: id, op } => {
                let answer_bytes = measured_growth
                    .map_or_else(|| op.answer_bytes(store, &limits.ordinary()), |_| 0);
                let is_timed = self.raft.is_leader() && matches!(op, WriteOp::Timed { .. });
                let earliest_expiry_ms = is_timed.then(|| op.earliest_expiry(self.times()));
                // Only a caller that runs scripts releases deferred writes.
                let doubtful_bytes = match measured_growth {
                    None if self.scripts.is_enabled => {
                        growth_bytes.saturating_sub(bytes.len() * CERTAIN_GROWTH_PER_BYTE)
                    }
                    _ => 0,
                };
                let is_of_script = measured_growth.is_some();
                Checked {
                    answer_bytes,
                    id,
                    doubtful_bytes,
                    earliest_expiry_ms,
                    is_of_script,
                    ..checked
                }
            }
            Command::Txn(txn) => Checked { answer_bytes: txn.answer_bytes(store), ..checked },
            Command::OpenSession
            | Command::Users(_)
            | Command::Lease(_)
            | Command::Compact { .. } => checked,
        })
    }

    fn check_load(&self, bytes: &[u8]) -> Result<Checked, Failure> {
        let load = self.config.limits.decode_load(bytes)?;
        if let Some(put) = load.longest_put() {
            self.limits.smallest().check(&put, bytes.len(), &self.config.limits)?;
            if self.judges_space() {
                // A full store is one command beyond its limit, and its backup must fit in any order.
                let beyond = self.config.limits.ordinary().command_bytes_max().max(bytes.len());
                let pending = self.writes.growth_bytes();
                self.capacity.check_within(beyond, &put, &self.machine, pending)?;
            }
        }
        if let Some(change) = load.functions_change() {
            self.cluster_limits().limits.check_functions(change)?;
        }
        self.check_agreed_level(Command::level(bytes))?;
        self.check_level(Command::level(bytes))?;
        self.check_versions()?;
        let (needs, growth_bytes) = (load.needs(), load.growth_bytes());
        let earliest_expiry_ms = Some(load.earliest_expiry());
        Ok(Checked { needs, growth_bytes, earliest_expiry_ms, ..Checked::default() })
    }

    /// Refuses what would take a part of a restore for the whole. A node that is behind cannot tell.
    fn check_complete(&self) -> Result<(), Failure> {
        match self.machine.is_incomplete() && self.has_applied_all_answered() {
            true => Err(incomplete()),
            false => Ok(()),
        }
    }

    /// At the leader: proposes a write, after the removal of the due keys that it would meet.
    #[inline]
    fn take_write(
        &mut self,
        origin: Origin,
        request: Request,
        routing: Routing,
        checked: &Checked,
    ) {
        let removed = self.due_keys_of(&request).map(|due| self.remove_due(due));
        match (removed, request) {
            (Some(Err(error)), _) => self.fail_proposal(origin, error),
            (_, Request::Write { command }) => {
                self.propose(origin, command, checked, Caller::of(origin, routing));
            }
            (_, _) => unreachable!("it is a write"),
        }
    }

    fn propose(
        &mut self,
        origin: Origin,
        mut command: Bytes,
        checked: &Checked,
        caller: Caller<'_>,
    ) {
        let Checked { id, needs, growth_bytes, doubtful_bytes, earliest_expiry_ms, .. } = *checked;
        // A retry of a write that is already applied needs no second entry. The check at apply stays.
        if let Some(id) = id
            && let Seen::Before(executed) = self.machine.sessions().seen(id)
        {
            return self.answer_written(origin, executed);
        }
        if crate::kv::undo::Undo::of(&command).is_some_and(|undo| self.is_overtaken(&undo)) {
            let (index, outcome) = (self.machine.applied(), crate::kv::Outcome::Swapped(false));
            return self.answer_written(origin, Executed { index, outcome });
        }
        let mut level = checked.level;
        if let Some(lowered) = self.lowered(&command, level) {
            return match self.check_command(&lowered) {
                Ok(checked) => self.propose(origin, lowered.into(), &checked, caller),
                Err(failure) => self.answer(origin, Answer::Failed(failure)),
            };
        }
        if let Err(failure) = self.check_needs(needs) {
            return self.answer(origin, Answer::Failed(failure));
        }
        let allowance_bytes = if checked.is_of_script {
            self.script_allowance_bytes()
        } else {
            self.allowance_bytes()
        };
        let stamp = Stamp { now_ms: self.now_ms(), allowance_bytes };
        if let Caller::Peer { node, id, term, .. } = caller
            && !self.may_append_for(node, id, term)
        {
            return self.fail_not_leader(origin);
        }
        let length = command.len();
        level = level.max(self.seal(&mut command, stamp, origin, &caller));
        let retry = match caller {
            Caller::Own { client, script } => {
                let command = script.map_or_else(|| command.suffix(length), |it| it.call.clone());
                Some(Retry { client, command, script: script.map(ScriptRequest::caller) })
            }
            Caller::Peer { .. } | Caller::Untraced => None,
        };
        let bytes = command.len();
        match self.raft.propose(Payload::Command(command)) {
            Ok(position) => {
                self.note_entry(position.index, bytes);
                let (term, work) = (position.term, needs.work.min(ENTRY_WORK_MAX));
                let write =
                    PendingWrite { term, origin, work, growth_bytes, doubtful_bytes, retry };
                self.writes.insert(position.index, write);
                self.newer.proposed(position.index, level);
                if let Some(earliest_expiry_ms) = earliest_expiry_ms {
                    self.note_times(position.index, self.now_ms(), earliest_expiry_ms);
                }
                self.tally.proposals += 1;
                self.serve_pops_behind(position.index);
            }
            Err(error) => self.fail_proposal(origin, error),
        }
    }

    /// Gives a command its stamp, and an envelope if it needs one. Returns the level of that envelope.
    #[inline]
    fn seal(
        &mut self,
        command: &mut Bytes,
        stamp: Stamp,
        origin: Origin,
        caller: &Caller<'_>,
    ) -> FeatureLevel {
        // A peer finds an untraced write in the log by its bytes, so that one gets no date.
        let takes_date =
            matches!(caller, Caller::Peer { .. }) || matches!(origin, Origin::Client { .. });
        let date_ms = if takes_date { self.date_for(command, stamp.now_ms) } else { None };
        let envelope = match *caller {
            Caller::Peer { node, id, reply, .. } => Envelope { node, id, reply, command },
            _ if date_ms.is_some() => Envelope::anonymous(command),
            _ => {
                Command::stamp(command, stamp.encode());
                return 0;
            }
        };
        *command = envelope.seal_dated(stamp.encode(), date_ms);
        if date_ms.is_some() { LEVEL_9 } else { LEVEL_8 }
    }

    fn fail_proposal(&mut self, origin: Origin, error: ProposeError) {
        match error {
            ProposeError::NotLeader | ProposeError::HandingOver => self.fail_not_leader(origin),
            ProposeError::Overloaded => {
                let limit = self.config.raft.uncommitted_bytes_max;
                let what = format!("{limit} bytes of writes are not yet committed");
                self.answer(origin, Answer::Failed(overloaded(what)));
            }
        }
    }

    /// Whether an entry with these needs may be proposed.
    fn check_needs(&self, needs: Needs) -> Result<(), Failure> {
        if needs.work > ENTRY_WORK_MAX && !self.allows_large_requests() {
            let message = "the command would keep all others waiting for too long: nothing was done, \
                           send smaller ones";
            return Err(failure(FailureCode::TooLarge, message.to_string()));
        }
        if self.writes.work() + needs.work.min(ENTRY_WORK_MAX) > PENDING_WORK_MAX {
            let what = "the writes before this one take too long already";
            return Err(overloaded(what.to_string()));
        }
        Ok(())
    }

    pub(in crate::node) fn next_id(&mut self) -> u64 {
        self.ids.next()
    }

    /// Whether the store of this new leader is full, but entries of its predecessors may still empty it.
    #[inline]
    pub(in crate::node) fn may_inherit_space(&self) -> bool {
        self.raft.first_own_index() > Some(self.machine.applied() + 1) && self.is_store_full()
    }

    /// Other nodes leave it to their leader whether there is space. A held request is checked again.
    #[inline]
    fn judges_space(&self) -> bool {
        self.raft.is_leader() && !self.may_inherit_space()
    }

    pub(in crate::node) fn notice_lost_leadership(&mut self) {
        let leads = self.raft.is_leader().then(|| self.raft.term());
        let led_term = std::mem::replace(&mut self.led_term, leads);
        if led_term == leads {
            return;
        }
        self.count_leases_anew();
        self.track_expiry_anew();
        self.reads.floor = 0;
        self.scripts.defers_writes = false;
        if leads.is_some() {
            self.look_for_users();
        }
        self.give_up_writes();
        self.stop_serving_pops();
        let commit_index = self.raft.commit_index();
        // Raft aborts only the reads that it has not confirmed.
        self.abort_early_reads(|node, index| {
            index > commit_index || node.raft.log().term_at(index) != led_term
        });
        self.abort_reads();
    }

    pub(in crate::node) fn answer_written(&mut self, origin: Origin, executed: Executed) {
        let Executed { index, outcome } = executed;
        self.answer(origin, Answer::of_entry(outcome, index, number(self.raft.id())));
    }

    pub(in crate::node) fn answer_changed(&mut self, origin: Origin, index: Index) {
        self.answer(origin, Answer::Member { index, leader: number(self.raft.id()) });
    }

    pub(in crate::node) fn fail_not_leader(&mut self, origin: Origin) {
        let failure = match self.leader_hint() {
            Some(leader) => Failure {
                code: FailureCode::NotLeader,
                message: format!("node {} leads, at {}; ask there", leader.id, leader.address),
                leader: Some(leader),
            },
            None => failure(
                FailureCode::NoLeader,
                format!("no leader is known in term {}; try again", self.raft.term()),
            ),
        };
        self.answer(origin, Answer::Failed(failure));
    }

    pub(in crate::node) fn leader_hint(&self) -> Option<LeaderHint> {
        let id = self.raft.leader().filter(|id| *id != self.raft.id())?;
        let address = self.raft.membership().members.get(&id)?.address.clone();
        Some(LeaderHint { id: number(id), address })
    }

    pub(in crate::node) fn answer(&mut self, origin: Origin, answer: Answer) {
        match origin {
            Origin::Client { ticket, .. } => self.answers.push((ticket, answer)),
            Origin::Peer { node, id, bytes, .. } => {
                // A script may be answered after this node has started over, and forgotten its bytes.
                let all = self.forwarded.get(&node);
                let left = all.map_or(0, |all| all.saturating_sub(bytes as usize));
                match left {
                    0 => drop(self.forwarded.remove(&node)),
                    left => drop(self.forwarded.insert(node, left)),
                }
                // The client's next read waits until its node has applied the write.
                if matches!(answer, Answer::Written { .. }) {
                    self.raft.tell_commit(node);
                }
                self.messages.push((node, NodeMessage::ForwardReply { id, answer }));
            }
        }
    }
}

pub(in crate::node) const OUTCOME_UNKNOWN_ADVICE: &str =
    "it may or may not take effect: read before trying again, or retry it in its session";

pub(in crate::node) fn failure(code: FailureCode, message: String) -> Failure {
    Failure { code, message, leader: None }
}

pub(crate) fn incomplete() -> Failure {
    let what =
        "a restore or an import is incomplete: wait for it, or run it again; nothing was done";
    failure(FailureCode::NotPossible, what.to_owned())
}

pub(in crate::node) fn users_have_changed() -> Failure {
    overloaded(format!("{USERS_HAVE_CHANGED}, and the request may not be allowed any more"))
}

pub(in crate::node) fn overloaded(what: String) -> Failure {
    failure(FailureCode::Overloaded, format!("{what}; nothing was done, try again later"))
}

fn no_memory_for_reply() -> Answer {
    Answer::Failed(overloaded("there is no memory for the reply now (--memory-limit)".to_owned()))
}
