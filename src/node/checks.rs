//! Refuses the requests that a node can judge without any other, and finds out what the rest will cost.

use crate::answers::{failure, incomplete};
use crate::{Node, Origin, Submission, Submitted};
use raftkv_kv::entry::op::Op;
use raftkv_kv::{
    BackupRequest, Command, Counts, EntryKind, Failure, FailureCode, FunctionsChange, LeaseRequest,
    NEVER_MS, Needs, NeedsSum, Request, RequestId, STORE_IS_FULL, SettingChange,
};

/// The copies of a shorter request fit into what is left beside its allowance.
const SHORT_BYTES_MAX: usize = 512 * 1024;

/// What the check of a request has found out. The check decodes the command, and nobody decodes it again
/// until it is applied.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Checked {
    /// The approximate length of the answer in bytes, without the value of a [`Request::Get`].
    pub answer_bytes: usize,
    /// The work of a write that may cost more than its bytes tell.
    pub heavy_work: u64,
    /// The id of a write in a session, which must be carried out only once.
    pub id: Option<RequestId>,
    pub needs: Needs,
    pub growth_bytes: usize,
    /// At the leader: the most that it costs the search indexes, and whether it gives them a new
    /// definition.
    pub index_bytes: usize,
    pub defines_index: bool,
    /// A step makes a value out of whole keys.
    pub builds: bool,
    /// A step is a pop that may take from a protected queue.
    pub has_holder: bool,
    /// The most that the words of a long step take while it runs.
    pub running_bytes: usize,
    /// At the leader, for a write that has a stamp or loads keys: the earliest expiry time that it may
    /// set.
    pub earliest_expiry_ms: Option<u64>,
    /// The write has the effects of a script.
    pub is_of_script: bool,
}

/// A request that is not refused.
#[derive(Debug, Clone, Copy)]
pub(super) enum Accepted {
    Checked(Checked),
    /// The check has failed for lack of space, which may yet come (`leader/gate.rs`).
    AwaitsSpace,
}

impl Accepted {
    #[inline]
    pub fn checked(&self) -> Option<&Checked> {
        match self {
            Accepted::Checked(checked) => Some(checked),
            Accepted::AwaitsSpace => None,
        }
    }

    #[inline]
    pub fn answer_bytes(&self) -> usize {
        self.checked().map_or(0, |checked| checked.answer_bytes)
    }
}

/// Where a write comes from, as far as its check depends on that.
#[derive(Debug, Clone, Copy)]
pub(super) enum Writer {
    Client,
    /// A pop that has waited for its element, and has no lane in which it could wait for space.
    WaitingPop,
    /// A script that has run. [`Node::check_script_growth`] has judged its measured growth.
    Script {
        growth_bytes: usize,
    },
}

impl Node {
    /// The work of the writes that this node has accepted from its clients, and that may cost more than
    /// their bytes tell. The sum wraps around.
    #[inline]
    pub fn checked_work(&self) -> u64 {
        self.checked_work
    }

    /// The check of a request that is about to take its route.
    #[inline]
    pub(super) fn check_or_lower(&self, request: &mut Submitted) -> Result<Accepted, Failure> {
        match self.check_limits(request) {
            Err(failure) if self.may_get_space(&failure) => Ok(Accepted::AwaitsSpace),
            checked => checked.map(Accepted::Checked),
        }
    }

    /// The limits may have fallen since the request was made.
    #[inline]
    pub(super) fn check_limits(&self, request: &mut Submitted) -> Result<Checked, Failure> {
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
        self.check_memory_for_call(bytes)?;
        self.check_membership().map(|()| Checked::default())
    }

    #[inline]
    pub(super) fn check_membership(&self) -> Result<(), Failure> {
        if self.raft.is_removed() {
            let message = format!("{} was removed from the cluster; ask another", self.config.name);
            return Err(failure(FailureCode::ShuttingDown, message));
        }
        Ok(())
    }

    /// The approximate length of the answer to a read, in bytes. A thousand small requests for a large
    /// value are a thousand large answers, so a value counts before it is copied. The estimate uses the
    /// present value at this node. It is wrong only if the value changes meanwhile.
    pub(super) fn answer_bytes(&self, request: &Request) -> usize {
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
    pub fn expected_answer_bytes(&self, request: &Request) -> usize {
        self.check(request).map_or(0, |checked| checked.answer_bytes)
    }

    /// The length in bytes of the requested key's value, at this node and now.
    pub(super) fn value_bytes(&self, request: &Request) -> usize {
        match request {
            Request::Get { key } => self.machine.store().value_bytes(key).unwrap_or(0),
            _ => 0,
        }
    }

    #[inline]
    pub(super) fn value_bytes_of(&self, submission: &Submission) -> usize {
        submission.request().map_or(0, |request| self.value_bytes(request))
    }

    /// Refuses requests that can be judged without any other node.
    pub(super) fn check(&self, request: &Request) -> Result<Checked, Failure> {
        self.check_membership()?;
        match request {
            Request::Write { command } => return self.check_write(command),
            Request::Read(op) => self.check_agreed_level(op.redis_level())?,
            Request::Backup(BackupRequest::Begin) => self.check_complete()?,
            _ => {}
        }
        self.config.limits.check_with(request, Counts::Unlimited)?;
        Ok(Checked { answer_bytes: self.answer_bytes(request), ..Checked::default() })
    }

    #[inline]
    fn check_write(&self, command: &[u8]) -> Result<Checked, Failure> {
        let mut checked = Checked::default();
        match EntryKind::of(command) {
            EntryKind::Load => checked = self.check_load(command)?,
            EntryKind::Functions => self.check_functions(command)?,
            EntryKind::Index => checked.defines_index = self.check_index_change(command)?,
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
            | EntryKind::TimeShift => return self.check_command(command, Writer::Client),
        }
        let heavy_work = if Command::may_be_heavy(command) { checked.needs.work } else { 0 };
        Ok(Checked { heavy_work, ..checked })
    }

    #[inline]
    fn is_at_maxmemory(&self) -> bool {
        let store = self.machine.store();
        let bytes = || store.stored_bytes() + self.capacity.known_reserved_bytes(store);
        self.maxmemory().is_some_and(|max| bytes().max(1) >= max)
    }

    /// Refuses a write that needs space if this node's store is beyond its configured limit.
    #[inline]
    pub fn check_maxmemory(&self, request: &Request) -> Result<(), Failure> {
        let is_full = self.is_at_maxmemory();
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

    /// Returns whether it may begin a build.
    fn check_index_change(&self, command: &[u8]) -> Result<bool, Failure> {
        self.check_agreed_level(Command::level(command))?;
        let change = self.cluster_limits().limits.decode_index_change(command)?;
        let Some(added) = change.added() else { return Ok(false) };
        if self.judges_space() {
            self.check_space_for_library()?;
        }
        // Programs repeat their `FT.CREATE` at each start. A pending write may drop the index.
        Ok(self.writes.len() > 0 || self.machine.definitions().get(added.name()) != Some(added))
    }

    /// Libraries are small, so only the configured limit counts, which a follower can check too.
    pub fn check_space_for_library(&self) -> Result<(), Failure> {
        let is_full = self.is_at_maxmemory();
        if is_full && !self.is_eviction_on() {
            let what = format!("{STORE_IS_FULL}; nothing was done, delete keys");
            return Err(failure(FailureCode::Overloaded, what));
        }
        Ok(())
    }

    pub(super) fn check_command(&self, bytes: &[u8], writer: Writer) -> Result<Checked, Failure> {
        let measured_growth = match writer {
            Writer::Script { growth_bytes } => Some(growth_bytes),
            Writer::Client | Writer::WaitingPop => None,
        };
        let (store, limits) = (self.machine.store(), &self.config.limits);
        let times = (self.raft.is_leader() && Command::may_set_times(bytes)).then(|| self.times());
        let (mut of_steps, mut earliest_ms) = (NeedsSum::default(), NEVER_MS);
        let (mut builds, mut has_holder, mut running_bytes) = (false, false, 0);
        let command = limits.decode_visiting(bytes, Counts::Unlimited, |step| {
            of_steps.add(step, store);
            if let Op::Command(command) = &step.op {
                builds |= command.grows && command.builds_from_keys();
                has_holder |= command.holder.is_some();
                if command.words.len() > SHORT_BYTES_MAX {
                    running_bytes = command.running_bytes().max(running_bytes);
                }
            }
            if let Some(times) = times {
                earliest_ms = earliest_ms.min(step.op.earliest_expiry(times));
            }
        })?;
        self.check_admission(&command, bytes, writer)?;
        // A follower needs them only to charge the client for its work.
        let is_heavy = Command::may_be_heavy(bytes);
        let needs = match command {
            Command::Write { .. } => of_steps.total(),
            _ if is_heavy || self.raft.is_leader() => command.needs(store),
            _ => Needs::default(),
        };
        let growth_bytes = measured_growth.unwrap_or_else(|| self.growth_of(&command, bytes));
        let heavy_work = if is_heavy { needs.work } else { 0 };
        let index_bytes = self.check_index_cost_of(&command, bytes, measured_growth.is_some())?;
        let checked =
            Checked { needs, heavy_work, growth_bytes, index_bytes, ..Checked::default() };
        Ok(match command {
            Command::Write { request: id, op } => {
                // Nobody waits for the answer to the effects of a script.
                let answer_bytes = measured_growth
                    .map_or_else(|| op.answer_bytes(store, &limits.ordinary()), |_| 0);
                Checked {
                    answer_bytes,
                    id,
                    builds: builds && measured_growth.is_none(),
                    has_holder,
                    running_bytes,
                    earliest_expiry_ms: times.map(|_| earliest_ms),
                    is_of_script: measured_growth.is_some(),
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

    /// Refuses a command for the present state, memory or members.
    #[inline]
    fn check_admission(
        &self,
        command: &Command<'_>,
        bytes: &[u8],
        writer: Writer,
    ) -> Result<(), Failure> {
        // Apply would refuse it too. A node that is behind may have missed the cut-over.
        if let Some(refusal) = self.machine.refusal_by_load(command)
            && let Some(failure) = Failure::of_refusal(&refusal)
            && self.has_applied_all_answered()
        {
            return Err(failure);
        }
        self.check_memory_for(command, bytes.len(), matches!(writer, Writer::Script { .. }))?;
        self.limits.smallest().check(command, bytes.len(), &self.config.limits)?;
        let may_pass_limit = match writer {
            Writer::Client => false,
            // The pop only moves an element.
            Writer::WaitingPop => self.is_eviction_on() || self.is_space_in_doubt(),
            Writer::Script { .. } => true,
        };
        if self.judges_space() && (!may_pass_limit || self.capacity.is_disk_low()) {
            self.capacity.check(command, &self.machine, self.writes.growth_bytes())?;
        }
        self.check_agreed_level(Command::level(bytes))?;
        if Command::needs_versions(bytes) { self.check_complete() } else { Ok(()) }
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
        let (needs, growth_bytes) = (load.needs(), load.growth_bytes());
        let earliest_expiry_ms = Some(load.earliest_expiry());
        let index_bytes = self.check_index_cost_of_load(&load)?;
        Ok(Checked { needs, growth_bytes, index_bytes, earliest_expiry_ms, ..Checked::default() })
    }

    /// Refuses what would take a part of a restore for the whole. A node that is behind cannot tell.
    fn check_complete(&self) -> Result<(), Failure> {
        match self.machine.is_incomplete() && self.has_applied_all_answered() {
            true => Err(incomplete()),
            false => Ok(()),
        }
    }

    /// Whether the store of this new leader is full, but entries of its predecessors may still empty it.
    #[inline]
    pub(super) fn may_inherit_space(&self) -> bool {
        self.raft.first_own_index() > Some(self.machine.applied() + 1) && self.is_store_full()
    }

    /// Other nodes leave it to their leader whether there is space. A waiting request is checked again.
    #[inline]
    pub(super) fn judges_space(&self) -> bool {
        self.raft.is_leader() && !self.may_inherit_space()
    }
}
