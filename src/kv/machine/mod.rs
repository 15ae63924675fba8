//! The replicated state machine: committed log entries in, outcomes out. The same entries give the same
//! state and outcomes on every node.

pub(super) mod execute;
pub(super) mod functions;
pub(super) mod recordings;
pub(super) mod resumed;
pub(super) mod session;
pub(super) mod settings;
pub(super) mod steps;

use super::bulk_load::following::{FollowState, FollowStep};
use super::bulk_load::{ExistingKeys, Load, LoadStep, Loads};
use super::costs::units::OP_WORK;
use super::entry::level::{check_members, members_count_versions};
use super::entry::op::{Op, Ops, Step};
use super::entry::transaction::Outline;
use super::etcd::Reply;
use super::history::{HistoryLimits, HistorySaver};
use super::indexes::Indexes;
use super::lifetime::shift::{Setback, TimeShift};
use super::machine::recordings::RecordedEntry;
use super::machine::resumed::{AwaitedReply, Resumable, Resumer};
use super::machine::session::{Executed, Seen, Sessions};
use super::machine::steps::Execution;
use super::redis::Run;
use super::store::{Creations, KeyEvent, Store};
use super::{
    COLLECTIONS_LEVEL, Command, EntryMoment, EtcdError, Eviction, FIRST_LEVEL, FeatureLevel,
    FreeBudget, Functions, FunctionsChange, HeldPop, History, LARGE_LEVEL, LEVEL_8, LeaseChange,
    LeaseRequest, Outcome, Queues, QueuesChange, ReadOp, Refusal, RemoveDue, Request, RequestId,
    SettingChange, Settings, Stamp, USERS_LEVEL, Users, WriteOp, snapshot,
};
use super::{EntryKind, Envelope};
use crate::rules::{
    CLAIMED_DELIVERIES, COMPACTED_SESSIONS, COUNTED_TRANSACTIONS, DELIVERIES,
    ETCD_PUT_SPARES_COLLECTIONS, FOLLOWED_IMPORTS, FOLLOWING_SUSPENDS_EXPIRY, LOGGED_SETTINGS,
    NOTED_COPIES, ORDERED_DIGEST, SAVED_CREATIONS, SAVED_HISTORY, SETBACKS_AND_EXCLUSIVE_LOADS,
};
use raftkv_raft::{Entry, Index, Membership, Payload, Position};
use raftkv_util::codec::Malformed;
use std::rc::Rc;

#[derive(Debug, Default)]
pub struct Machine {
    store: Store,
    sessions: Sessions,
    users: Users,
    pub(super) functions: Functions,
    pub(super) indexes: Indexes,
    pub(super) queues: Queues,
    pub(super) settings: Settings,
    applied: Index,
    /// The latest stamp that was applied, in milliseconds of Unix time: the time of the log. A new
    /// leader's clock may be behind its predecessor's. Its earlier stamps count as this one, so only a
    /// [`TimeShift`] sets the time back.
    clock_ms: u64,
    /// The members of the cluster as of `applied`.
    membership: Rc<Membership>,
    pub(super) loads: Loads,
    /// The head of the snapshot that is being taken, until the first piece has it.
    snapshot_head: Option<Vec<u8>>,
    /// The holds that follow that head.
    snapshot_holds: Vec<Rc<HeldPop>>,
    /// What follows the keys of that snapshot.
    snapshot_history: Option<HistorySaver>,
    resumer: Resumer,
    /// Of the transaction that is partly applied.
    outline: Option<Box<Outline>>,
}

/// How far an entry is applied.
pub enum Progress {
    /// The same entry has to be applied again.
    Partly,
    Whole(Option<Executed>),
}

impl Machine {
    /// Applies the next entry of the log. An error means that the entry is not a command, which every
    /// leader checks before it proposes one.
    pub fn apply(&mut self, entry: &Entry) -> Result<Option<Executed>, Malformed> {
        loop {
            if let Progress::Whole(executed) = self.apply_some(entry, true)? {
                return Ok(executed);
            }
        }
    }

    /// Applies only as much of the next entry as fits into a turn. Unless `is_answered`, nobody
    /// looks at the outcome, so it may lack its answer.
    #[inline]
    pub fn apply_some(&mut self, entry: &Entry, is_answered: bool) -> Result<Progress, Malformed> {
        match &entry.payload {
            Payload::Command(bytes) if bytes.len() > super::redis::COPIED_WORDS_BYTES_MAX => {
                self.store.long_entry = Some(bytes.clone());
                let progress = self.apply_slice(entry, is_answered);
                self.store.long_entry = None;
                progress
            }
            _ => self.apply_slice(entry, is_answered),
        }
    }

    fn apply_slice(&mut self, entry: &Entry, is_answered: bool) -> Result<Progress, Malformed> {
        assert_eq!(entry.index, self.applied + 1, "entries are applied in order, each once");
        let revision = self.revision_of(entry.index);
        self.store.note_events_of(entry.index);
        if !self.is_applying() {
            self.store.history_mut().begin(revision);
            let position = Position { index: entry.index, term: entry.term };
            self.resumer.recordings.begin_entry(position, &mut self.store);
        }
        let bytes = Envelope::command_in(&entry.payload);
        let executed = match (&entry.payload, EntryKind::of(bytes)) {
            (Payload::Noop, _) => None,
            (Payload::Members(membership), _) => {
                check_members(membership)?;
                self.set_membership(revision, Rc::clone(membership));
                None
            }
            // A fence is an envelope without a command.
            (Payload::Command(sealed), _) if bytes.is_empty() && !sealed.is_empty() => None,
            (_, EntryKind::Envelope) => return Err(Malformed("command kind")),
            (_, EntryKind::Load) => {
                let outcome = self.load(&Load::decode(bytes)?, entry.index)?;
                Some(Executed { index: entry.index, outcome })
            }
            (_, EntryKind::RemoveDue | EntryKind::TimeShift) => {
                match self.pass_time(bytes, entry.index)? {
                    Progress::Partly => return Ok(Progress::Partly),
                    Progress::Whole(executed) => executed,
                }
            }
            (_, EntryKind::Eviction) if self.is_following() => None,
            (_, EntryKind::Eviction) => {
                let keys = Eviction::decode(bytes)?.apply(&mut self.store, revision);
                Some(Executed { index: entry.index, outcome: Outcome::Counter(keys) })
            }
            (_, EntryKind::Functions) => {
                let outcome = self.change_functions(bytes, !self.is_following())?;
                Some(Executed { index: entry.index, outcome })
            }
            (_, EntryKind::Index) => Some(self.change_index(bytes, entry.index)?),
            (_, EntryKind::Settings) => Some(self.configure(bytes, entry.index)?),
            (_, EntryKind::Queues) => {
                let at = EntryMoment { index: revision, now_ms: self.clock_ms };
                let outcome = self.queues.apply(QueuesChange::decode(bytes)?, &mut self.store, at);
                self.count_holds();
                Some(Executed { index: entry.index, outcome })
            }
            (_, EntryKind::Command) => {
                let outline = self.outline.take();
                let command = match &outline {
                    Some(outline) => outline.command(bytes),
                    None => Command::decode(bytes)?,
                };
                match self.execute(entry.index, command, is_answered) {
                    None => {
                        self.outline = outline.or_else(|| Outline::of(&command, bytes));
                        return Ok(Progress::Partly);
                    }
                    executed if self.loads.is_incomplete() => {
                        self.loads.note_command(bytes, &self.store);
                        executed
                    }
                    executed => executed,
                }
            }
        };
        self.end_entry(entry.index);
        Ok(Progress::Whole(executed))
    }

    #[inline]
    fn end_entry(&mut self, index: Index) {
        // The digest of the older levels is asked for after each entry.
        if self.membership.level < ORDERED_DIGEST {
            self.store.settle_hashes();
        }
        if self.store.is_flushed {
            self.store.is_flushed = false;
            self.indexes.define(Default::default());
        }
        self.store.settle_creations(index);
        self.applied = index;
    }

    /// Applies a [`RemoveDue`] or a [`TimeShift`].
    fn pass_time(&mut self, command: &[u8], index: Index) -> Result<Progress, Malformed> {
        if EntryKind::of(command) == EntryKind::TimeShift {
            return Ok(self.shift_time(TimeShift::decode(command)?, index));
        }
        if self.is_expiry_suspended() {
            return Ok(Progress::Whole(None));
        }
        let RemoveDue { stamp, key } = RemoveDue::decode(command)?;
        self.clock_ms = self.clock_ms.max(stamp);
        let outcome = self.resume(index, Resumable::RemoveDue(Some(key), self.clock_ms), true);
        Ok(outcome
            .map_or(Progress::Partly, |outcome| Progress::Whole(Some(Executed { index, outcome }))))
    }

    fn shift_time(&mut self, shift: TimeShift, index: Index) -> Progress {
        // The keys of an import have their times from the clock of its source.
        if !self.is_expiry_suspended() {
            if self.resume(index, Resumable::ShiftTime(shift), false).is_none() {
                return Progress::Partly;
            }
            self.loads.setback = Setback::after(self.loads.setback, shift);
        }
        self.clock_ms =
            if shift.goes_back() { shift.to_ms } else { self.clock_ms.max(shift.to_ms) };
        Progress::Whole(None)
    }

    fn load(&mut self, load: &Load<'_>, index: Index) -> Result<Outcome, Malformed> {
        let (begins_alone, replaces) = match load.step {
            LoadStep::Begin { existing, is_exclusive, .. } => {
                (is_exclusive, existing == ExistingKeys::Replace)
            }
            LoadStep::Follow(FollowStep::Begin { .. }) => (true, true),
            _ => (false, false),
        };
        // A job that a worker holds is data, although its queue may be empty.
        let has_jobs = || {
            self.queues.holds().next().is_some() || self.queues.deliveries().open().next().is_some()
        };
        if begins_alone && !replaces && has_jobs() {
            return Ok(Outcome::Swapped(false));
        }
        let outcome = self.loads.apply(load, index, &mut self.store, &mut self.sessions);
        let is_accepted = outcome == Outcome::Swapped(true);
        if let Some(change) = load.functions_change() {
            return self.change_functions(change, is_accepted);
        }
        // A job that was popped before must not return into the copy.
        if is_accepted && begins_alone {
            self.queues.drop_all_holds(self.store.agreed_level());
            self.count_holds();
        }
        Ok(outcome)
    }

    fn configure(&mut self, entry: &[u8], index: Index) -> Result<Executed, Malformed> {
        self.settings.apply(&SettingChange::of_entry(entry)?);
        Ok(Executed { index, outcome: Outcome::Put })
    }

    fn change_index(&mut self, entry: &[u8], index: Index) -> Result<Executed, Malformed> {
        Ok(Executed { index, outcome: self.indexes.change(entry)? })
    }

    pub(super) fn indexes_and_store(&mut self) -> (&mut Indexes, &mut Store) {
        (&mut self.indexes, &mut self.store)
    }

    fn change_functions(&mut self, change: &[u8], may_write: bool) -> Result<Outcome, Malformed> {
        if !may_write {
            return Ok(Outcome::read_only());
        }
        let outcome = self.functions.apply(FunctionsChange::decode(change)?);
        self.store.add_work(OP_WORK * self.functions.count() as u64);
        Ok(outcome)
    }

    /// Whether the entry after [`Machine::applied`] is partly applied. Then nobody may read the keys,
    /// open a view, or begin a snapshot.
    pub fn is_applying(&self) -> bool {
        self.resumer.digest_before().is_some()
    }

    /// Whether an entry is partly applied that may leave gaps in the heap all over a collection.
    #[inline]
    pub fn is_adding_elements(&self) -> bool {
        self.resumer.is_adding_elements()
    }

    /// Saves work when the entry at this position is applied, and changes no result.
    pub fn add_recording(&mut self, at: Position, it: Box<RecordedEntry>, bytes_max: usize) {
        self.resumer.recordings.add(at, it, bytes_max);
    }

    /// Sets how much work a turn spends on one large entry.
    pub fn limit_entry_work(&mut self, work_per_turn: u64) {
        self.resumer.work_per_turn = work_per_turn;
    }

    /// Lowers that amount while the node has little memory.
    #[inline]
    pub fn set_affordable_work(&mut self, work: u64) {
        self.resumer.affordable_work = work;
    }

    /// Sets how many bytes of old items running reads may keep beyond the size of the store.
    pub fn limit_views(&mut self, bytes_max: usize) {
        self.store.limit_views(bytes_max);
    }

    /// Asks for the reply to the transaction with this tag, in case it is too long for its outcome.
    pub fn await_reply(&mut self, tag: u64) -> AwaitedReply {
        self.resumer.await_reply(tag)
    }

    /// Begins to answer a range of etcd's, a transaction that only reads, or a request for the keys of a
    /// lease, from the present state.
    pub fn begin_reply(&mut self, request: &Request) -> Result<Reply, EtcdError> {
        assert!(!self.is_applying(), "no reader sees a part of an entry");
        let store = &mut self.store;
        match request {
            Request::Read(ReadOp::Etcd(range)) => Reply::to_range(store, range),
            Request::Lease(LeaseRequest::Find { id, .. }) => Reply::to_lease(store, *id),
            Request::Write { command } => match Command::decode(command)? {
                Command::Txn(txn) => Reply::to_txn(store, txn.request),
                _ => Err(EtcdError::Malformed),
            },
            _ => Err(EtcdError::Malformed),
        }
    }

    /// This state becomes the beginning of another cluster, whose log goes on after `index`.
    /// Sessions stay valid.
    pub fn begin_cluster(&mut self, index: Index, membership: Rc<Membership>) {
        assert!(index > self.applied_revision(), "what has an index or a revision keeps it");
        self.loads.revision_offset = 0;
        self.settings = self.settings.without_archive();
        self.set_membership(index, membership);
        self.store.begin_revisions(index);
        self.store.creations.replace(Creations::unknown_upto(index));
        self.applied = index;
        // A watch can begin at the first revision, which has no events.
        let has_revisions = self.counts_versions();
        self.store.history_mut().start_after(index - u64::from(has_revisions));
    }

    pub fn set_membership(&mut self, revision: Index, membership: Rc<Membership>) {
        self.store.set_agreed_level(membership.level);
        if membership.level < NOTED_COPIES {
            self.queues.forget_copies();
        }
        if membership.level < CLAIMED_DELIVERIES {
            self.queues.deliveries.forget_claims();
        }
        if membership.level < DELIVERIES {
            self.queues.drop_deliveries(membership.level);
        }
        self.queues.forget_copies_above(membership.level);
        self.queues.forget_if_unused(membership.level);
        if membership.level < SETBACKS_AND_EXCLUSIVE_LOADS {
            self.loads.setback = None;
            self.loads.is_exclusive = false;
            self.store.set_exchanged_at(0);
        }
        // Older nodes could not read how the last import has ended.
        if membership.level < FOLLOWED_IMPORTS && !self.is_following() {
            self.forget_import();
        }
        if membership.level < LOGGED_SETTINGS {
            self.settings = Settings::default();
        }
        // Up to here, each node has known only the creations since its own snapshot.
        if self.membership.level < SAVED_CREATIONS && membership.level >= SAVED_CREATIONS {
            self.store.creations.replace(Creations::unknown_upto(self.applied));
        }
        self.membership = membership;
        let counts = members_count_versions(&self.membership);
        if counts != self.counts_versions() {
            self.store.count_versions_since(counts.then_some(revision));
        }
    }

    /// Whether all nodes count the versions of keys.
    pub fn counts_versions(&self) -> bool {
        self.store.counts_versions()
    }

    /// Sets the most memory for the history of changes, in bytes.
    pub fn limit_history(&mut self, bytes_max: usize) {
        self.set_history_limits(HistoryLimits::fixed(bytes_max));
    }

    /// Sets that limit, and another one for the time while etcd's API is in use.
    pub fn set_history_limits(&mut self, limits: HistoryLimits) {
        self.store.history_mut().limit(limits);
    }

    /// The changes of this entry and earlier ones are too old for the long history.
    pub fn shorten_history(&mut self, upto: Index) {
        self.store.history_mut().shorten_upto(upto);
    }

    /// The newest entry that has changed keys, as far as this node remembers.
    pub fn newest_change(&self) -> Index {
        match self.store.revision() {
            0 => self.history().newest(),
            revision => revision,
        }
    }

    /// Forgets the changes of this entry and earlier ones. Nodes may remember different ones.
    pub fn forget_changes(&mut self, upto: Index) {
        let newest =
            if self.counts_versions() { self.store.revision() } else { self.applied_revision() };
        self.store.history_mut().forget_upto(upto.min(newest));
    }

    /// Prefetches the keys that are read or written next, all at the same time. This only saves time.
    /// Returns how many keys it has taken, at most [`super::LOOK_AHEAD_KEYS`].
    pub fn look_ahead(&self, keys: &mut dyn Iterator<Item = &[u8]>) -> usize {
        self.store.look_ahead(keys)
    }

    /// `None`: the command continues in the next turn.
    fn execute(
        &mut self,
        index: Index,
        command: Command<'_>,
        is_answered: bool,
    ) -> Option<Executed> {
        if let Some(outcome) = self.refusal_by_load(&command) {
            return Some(Executed { index, outcome });
        }
        let resumable = match command {
            // A transaction makes no collection, so this holds before its first slice or never.
            Command::Txn(txn)
                if self.membership.level >= ETCD_PUT_SPARES_COLLECTIONS
                    && txn.puts_compared_collection(&self.store) =>
            {
                return Some(Executed { index, outcome: Outcome::wrong_type() });
            }
            Command::Txn(txn) if txn.is_unlimited() => {
                self.store.history_mut().note_etcd_write();
                Resumable::Txn(txn)
            }
            Command::Lease(LeaseChange::End(ended)) if self.store.has_large_leases() => {
                Resumable::EndLeases(ended)
            }
            Command::Write { request, op } => return self.execute_once(index, request, op),
            command => return Some(self.execute_at_once(index, command)),
        };
        self.resume(index, resumable, is_answered).map(|outcome| Executed { index, outcome })
    }

    fn resume(
        &mut self,
        index: Index,
        command: Resumable<'_>,
        is_answered: bool,
    ) -> Option<Outcome> {
        let (digest, revision) = (self.digest(), self.revision_of(index));
        self.resumer.resume(&mut self.store, (command, revision), is_answered, digest)
    }

    fn execute_at_once(&mut self, index: Index, command: Command<'_>) -> Executed {
        let revision = self.revision_of(index);
        match command {
            Command::OpenSession => {
                self.sessions.open(index);
                Executed { index, outcome: Outcome::SessionOpened { session: index } }
            }
            Command::Users(change) => {
                Executed { index, outcome: self.users.carry_out(change, index) }
            }
            Command::Lease(change) => {
                let change = self.store.leases().with_id(change, &self.membership, revision);
                Executed { index, outcome: self.store.change_leases(change, revision) }
            }
            Command::Txn(txn) => {
                self.store.history_mut().note_etcd_write();
                Executed { index, outcome: Outcome::Etcd(self.store.etcd_txn(txn, revision)) }
            }
            Command::Compact { revision } => {
                let result = self.store.compact(revision);
                if result.is_ok() && self.membership.level >= COMPACTED_SESSIONS {
                    self.sessions
                        .forget_values(revision.saturating_sub(self.loads.revision_offset));
                }
                Executed { index, outcome: Outcome::Etcd(result) }
            }
            Command::Write { .. } => unreachable!("a write may take several turns"),
        }
    }

    /// A session remembers a request only when it has ended. So it is still new in a later slice.
    #[inline]
    fn execute_once(
        &mut self,
        index: Index,
        request: Option<RequestId>,
        op: WriteOp<'_>,
    ) -> Option<Executed> {
        let Some(request) = request else {
            return self
                .execute_write(index, &op, false)
                .map(|outcome| Executed { index, outcome });
        };
        let refused = |refusal| Executed { index, outcome: Outcome::Refused(refusal) };
        Some(match self.sessions.seen(request) {
            Seen::Before(executed) => executed,
            Seen::Stale => refused(Refusal::StaleSequence),
            Seen::UnknownSession => refused(Refusal::UnknownSession),
            Seen::New => {
                let executed = Executed { index, outcome: self.execute_write(index, &op, true)? };
                if !op.is_tried_again(&executed.outcome) {
                    self.sessions.executed(request, executed.clone());
                }
                executed
            }
        })
    }

    #[inline]
    fn execute_write(
        &mut self,
        index: Index,
        op: &WriteOp<'_>,
        is_remembered: bool,
    ) -> Option<Outcome> {
        let delivery = op.delivery();
        if let Some((db, pop)) = delivery.filter(|_| !self.is_applying()) {
            self.queues.deliveries.begin_pop(db, pop, &self.store);
        }
        if !self.queues.deliveries.is_empty() && !self.is_applying() {
            self.queues.deliveries.begin_write(&op.ops(), &self.store);
        }
        let outcome = self.execute_on_keys(index, op, is_remembered);
        if let Some(outcome) =
            outcome.as_ref().filter(|it| self.queues.follow_writes() || op.may_be_held(it))
        {
            let at = EntryMoment { index: self.revision_of(index), now_ms: self.clock_ms };
            self.queues.note_write(&op.ops(), outcome, index, &mut self.store, at);
            self.count_holds();
        }
        outcome
    }

    /// The holds may have changed. They count in the size of the store.
    pub(super) fn count_holds(&mut self) {
        self.store.set_held_bytes(self.queues.held_bytes());
    }

    fn execute_on_keys(
        &mut self,
        index: Index,
        op: &WriteOp<'_>,
        is_remembered: bool,
    ) -> Option<Outcome> {
        let stamp = if let WriteOp::Timed { stamp, .. } = op { *stamp } else { 0 };
        let stamp = Stamp::decode(stamp, self.store.agreed_level());
        self.clock_ms = self.clock_ms.max(stamp.now_ms);
        let ops = op.ops();
        let at = EntryMoment { index: self.revision_of(index), now_ms: self.clock_ms };
        if let Some(recorded) = self.resumer.recordings.take() {
            let execution = Execution::of_entry(stamp, &self.store, is_remembered);
            if let outcome @ Some(_) = execution.install(recorded, &mut self.store, (&ops, at)) {
                return outcome;
            }
        }
        if let Ops::One(Step { db, op: Op::Command(invocation), .. }) = &ops
            && !self.is_applying()
            && let Some(reply) = self.store.write_plainly((*db, invocation), at)
        {
            return Some(Outcome::reply(reply));
        }
        match ops {
            _ if Execution::may_pause(&ops) => {
                let stamp = Stamp { now_ms: self.clock_ms, ..stamp };
                return self.resume(index, Resumable::Redis(&ops, stamp, is_remembered), true);
            }
            Ops::Transaction(_) if self.store.agreed_level() >= COUNTED_TRANSACTIONS => {
                let mut execution = Execution::of_entry(stamp, &self.store, is_remembered);
                return execution.resume(&mut self.store, (&ops, at), u64::MAX);
            }
            // A new leader may have proposed it before it had applied the beginning of the load.
            Ops::One(Step { op: Op::RemoveExpired { .. }, .. }) if self.is_expiry_suspended() => {
                return Some(Outcome::Counter(0));
            }
            Ops::One(Step { op: Op::RemoveExpired { keys_max: u32::MAX }, .. }) => {
                return self.resume(index, Resumable::RemoveDue(None, self.clock_ms), true);
            }
            // A flush ends an incomplete load if it leaves nothing of it.
            Ops::One(Step { op: Op::Flush, names_db: false, .. })
                if self.store.total_keys() == self.store.key_count() =>
            {
                self.loads.abandon(&mut self.store);
            }
            Ops::One(Step { op: Op::FlushAll, .. }) => self.loads.abandon(&mut self.store),
            Ops::One(_) | Ops::Transaction(_) => {}
        }
        Some(self.store.apply_ops(&ops, at))
    }

    /// See [`Store::take_events`]. Those of an entry that is partly applied wait for its end.
    pub fn take_events(&mut self, keeps_listening: bool) -> Option<Vec<KeyEvent>> {
        let must_wait = self.is_applying() && self.store.keeps_events();
        if must_wait { Some(Vec::new()) } else { self.store.take_events(keeps_listening) }
    }

    /// See [`Store::take_messages`].
    pub fn take_messages(&mut self, keeps_listening: bool) -> Option<Vec<super::LoggedMessage>> {
        let must_wait = self.is_applying() && self.store.keeps_messages();
        if must_wait { Some(Vec::new()) } else { self.store.take_messages(keeps_listening) }
    }

    /// Whether an entry has published something, or changed a stream, since the last call.
    pub fn take_has_published(&mut self) -> bool {
        self.store.take_has_published()
    }

    /// Ends a read of Redis, and frees what it has held over the next turns.
    pub fn discard_run(&mut self, run: Run) {
        self.store.discard_run(run);
    }

    /// See [`Store::evacuate`].
    pub fn evacuate(&mut self, budget_bytes: &mut usize) -> bool {
        // The history shares all values of an unfinished entry, and moving would copy them.
        self.store.evacuate(budget_bytes, !self.is_applying())
    }

    /// Begins a `KEYS` on the present state.
    pub fn begin_listing(
        &mut self,
        range: (super::redis::Db, &super::Range),
        bytes_max: usize,
    ) -> super::redis::Listing {
        let revision = self.applied_revision();
        super::redis::Listing::new(&mut self.store, range, revision, bytes_max)
    }

    /// Frees a collection over the next turns, unless somebody shares it.
    pub fn discard_collection(&mut self, collection: super::collections::Collection) {
        self.store.discard_collection(collection);
    }

    pub(super) fn restored(
        mut store: Store,
        sessions: Sessions,
        users: Users,
        applied: Index,
        clock_ms: u64,
        membership: Rc<Membership>,
        mut loads: Loads,
    ) -> Self {
        store.set_exchanged_at(loads.exchanged_at.take().unwrap_or(0));
        let last = applied + loads.revision_offset;
        let newest = if store.counts_versions() { store.revision().min(last) } else { last };
        // An entry that begins the revisions has no events to forget, unless it has loaded keys.
        let is_first = store.revisions().oldest == last && !loads.is_incomplete();
        store.history_mut().start_after(newest.saturating_sub(is_first.into()));
        store.set_agreed_level(membership.level);
        store.creations.replace(Creations::unknown_upto(applied));
        let machine = Machine {
            store,
            sessions,
            users,
            applied,
            clock_ms,
            membership,
            loads,
            ..Machine::default()
        };
        machine.without_changes_of_collections()
    }

    /// No snapshot says which collections have changed before it.
    fn without_changes_of_collections(mut self) -> Self {
        if self.level() >= COLLECTIONS_LEVEL {
            let applied = self.applied_revision();
            self.store.history_mut().lack_collections_upto(applied);
        }
        self
    }

    /// This state has replaced `old`. [`Machine::free_some`] frees the memory of `old`.
    pub fn free_slowly(&mut self, old: Machine) {
        self.store.free_slowly(old.store);
        self.resumer.take_over(old.resumer);
        #[cfg(feature = "server")]
        self.indexes.take_over(old.indexes);
    }

    /// Frees some memory of items that were flushed, replaced or deleted. Freeing all at once would take
    /// too long.
    pub fn free_some(&mut self, budget: FreeBudget) {
        self.store.free_some(budget);
    }

    /// Begins a snapshot of the state as it is now; one that is being taken is abandoned.
    pub fn begin_snapshot(&mut self) {
        self.begin_snapshot_within(usize::MAX);
    }

    /// Begins a snapshot with about `history_bytes_max` of the long history at most.
    pub fn begin_snapshot_within(&mut self, history_bytes_max: usize) {
        assert!(!self.is_applying(), "no snapshot has a part of an entry");
        self.snapshot_history =
            HistorySaver::new(&self.store, self.membership.level, history_bytes_max)
                .filter(|_| self.saves_history());
        let mut head = Vec::new();
        self.store.settle_hashes();
        snapshot::put_head(&mut head, self);
        self.snapshot_head = Some(head);
        self.snapshot_holds = self.queues.saved_holds();
        self.store.freeze(self.applied_revision());
    }

    /// The next piece of the snapshot, of about `bytes_max`, and whether it is the last. The first piece
    /// holds all sessions, and the last key of a piece is whole.
    pub fn snapshot_piece(&mut self, bytes_max: usize) -> (Vec<u8>, bool) {
        let mut piece = self.snapshot_head.take().unwrap_or_default();
        while let Some(hold) = self.snapshot_holds.pop() {
            hold.encode(&mut piece);
            if piece.len() >= bytes_max {
                return (piece, false);
            }
        }
        let mut is_last = self.store.take_frozen(&mut piece, bytes_max);
        if is_last && let Some(mut history) = self.snapshot_history.take() {
            is_last = history.save(&self.store, &mut piece, bytes_max);
            self.snapshot_history = (!is_last).then_some(history);
        }
        (piece, is_last)
    }

    /// Whether a snapshot would have the history. Nodes below level 6 could not read it.
    pub fn saves_history(&self) -> bool {
        self.history().is_long() && self.membership.level >= SAVED_HISTORY
    }

    /// The state is that of a snapshot, which has brought this history.
    pub(super) fn with_history(mut self, history: History) -> Self {
        *self.store.history_mut() = history;
        self.without_changes_of_collections()
    }

    /// The approximate size of a snapshot of the present state, in bytes, without the history.
    pub fn snapshot_bytes(&self) -> usize {
        snapshot::size(self)
    }

    pub fn is_taking_snapshot(&self) -> bool {
        self.store.is_frozen()
    }

    pub fn abandon_snapshot(&mut self) {
        (self.snapshot_head, self.snapshot_history) = (None, None);
        self.snapshot_holds.clear();
        self.store.thaw();
    }

    pub fn store(&self) -> &Store {
        &self.store
    }

    /// The newest changes of the store, by log index.
    pub fn history(&self) -> &History {
        self.store.history()
    }

    pub fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    /// The oldest version of the protocol whose nodes can read this state.
    pub fn level(&self) -> FeatureLevel {
        if self.membership.level < super::LEVEL_12
            && (self.store.has_documents() || !self.definitions().is_empty())
        {
            return super::LEVEL_12;
        }
        if self.membership.level < super::LEVEL_11 && self.users.have_database_rules() {
            return super::LEVEL_11;
        }
        if self.loads.import.is_some() {
            return super::LEVEL_9.max(self.membership.level);
        }
        if !self.functions.is_empty() || !self.queues.is_empty() || self.users.have_selectors() {
            return LEVEL_8.max(self.membership.level);
        }
        if self.membership.level >= COLLECTIONS_LEVEL || self.store.has_redis_data() {
            return COLLECTIONS_LEVEL.max(self.membership.level);
        }
        if self.loads != Loads::default() || self.store.leases().has_negative_ids() {
            return LARGE_LEVEL;
        }
        let has_only_keys = self.users.are_initial() && self.store.leases().is_empty();
        let level = if has_only_keys { FIRST_LEVEL } else { USERS_LEVEL };
        level.max(self.membership.level)
    }

    pub fn users(&self) -> &Users {
        &self.users
    }

    #[inline]
    pub fn queues(&self) -> &Queues {
        &self.queues
    }

    /// Whether the reply to a pop has not been settled yet.
    #[cfg(feature = "simulation")]
    pub fn has_open_deliveries(&self) -> bool {
        !self.queues.deliveries().is_empty()
    }

    /// The keys of the pops whose replies may leave, and are not settled yet.
    #[cfg(feature = "simulation")]
    pub fn claimed_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.queues.deliveries().claimed_keys()
    }

    /// For readers that keep an old version of the keys.
    #[cfg(feature = "server")]
    pub(super) fn store_to_read(&mut self) -> &mut Store {
        &mut self.store
    }

    /// What `snapshot/returns.rs` does with a copy.
    #[cfg(test)]
    pub(crate) fn give_back_all_holds(&mut self) {
        let holders: Vec<_> = self.queues.holds().map(|hold| hold.holder).collect();
        let at = EntryMoment { index: self.applied_revision(), now_ms: self.clock_ms };
        self.queues.give_back(&holders, &mut self.store, at);
    }

    #[inline]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    pub fn functions(&self) -> &Functions {
        &self.functions
    }

    /// A hash of what all nodes must have alike: keys and values, leases, functions, the definitions of
    /// indexes, and users if somebody has changed them. A node that knows only keys has the same hash
    /// while there is no more.
    pub fn digest(&self) -> u64 {
        if let Some(digest) = self.resumer.digest_before() {
            return digest;
        }
        self.store.digest().wrapping_add(self.digest_without_keys())
    }

    /// [`Store::digest`] as of [`Machine::applied`]. Users and leases do not change while an entry is
    /// partly applied.
    pub fn keys_digest(&self) -> u64 {
        self.digest().wrapping_sub(self.digest_without_keys())
    }

    fn digest_without_keys(&self) -> u64 {
        self.users
            .digest()
            .wrapping_add(self.store.leases().digest())
            .wrapping_add(self.functions.digest())
            .wrapping_add(self.definitions().digest())
            .wrapping_add(self.queues.digest())
    }

    /// The members of the cluster as of the newest applied entry.
    pub fn membership(&self) -> &Rc<Membership> {
        &self.membership
    }

    /// [`Store::next_expiry`] as of [`Machine::applied`].
    #[inline]
    pub fn next_expiry(&self) -> Option<u64> {
        self.resumer.next_expiry(&self.store)
    }

    /// The time of the log, in milliseconds of Unix time.
    pub fn clock_ms(&self) -> u64 {
        self.clock_ms
    }

    /// The number by which the store, its history and all clients know the entry with this log index.
    /// The two differ only after a restore or an import (`load.rs`).
    #[inline]
    pub fn revision_of(&self, index: Index) -> Index {
        index + self.loads.revision_offset
    }

    /// The revision of the newest entry that was applied, whether it has changed a key or not.
    #[inline]
    pub fn applied_revision(&self) -> Index {
        self.revision_of(self.applied)
    }

    /// Whether a restore or an import has begun and not finished.
    pub fn is_incomplete(&self) -> bool {
        self.loads.is_incomplete()
    }

    /// Whether nothing expires, because an import follows its source (`load.rs`).
    #[inline]
    pub fn is_expiry_suspended(&self) -> bool {
        self.is_following()
            || (self.loads.has_following_tag()
                && self.store.agreed_level() >= FOLLOWING_SUSPENDS_EXPIRY)
    }

    /// Whether the cluster is a read-only replica of a Redis (`bulk_load/following.rs`).
    #[inline]
    pub fn is_following(&self) -> bool {
        self.loads.active_import().is_some()
    }

    /// Whether an exclusive load keeps clients away from the keys (`load.rs`).
    #[inline]
    pub fn is_loading_exclusively(&self) -> bool {
        self.loads.is_exclusive
    }

    /// Whether apply refuses the writes of clients, because of such a load or an import that follows.
    #[inline]
    pub fn has_one_writer(&self) -> bool {
        self.loads.has_one_writer()
    }

    #[inline]
    pub fn refusal_by_load(&self, command: &Command<'_>) -> Option<Outcome> {
        if self.has_one_writer() { self.loads.refusal_of(command) } else { None }
    }

    pub fn last_import(&self) -> Option<&FollowState> {
        self.loads.import.as_ref()
    }

    /// For a state that begins another cluster.
    pub fn replace_users(&mut self, users: Users) {
        self.users = users;
    }

    /// Also ends the following, for a backup that begins another cluster.
    pub fn forget_import(&mut self) {
        self.loads.forget_import(&mut self.sessions);
    }

    /// The index of the newest entry that was applied.
    pub fn applied(&self) -> Index {
        self.applied
    }
}
