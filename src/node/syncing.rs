//! `appendfsync everysec`: when entries may commit before they are synced, and what follows a loss.
//!
//! `raft/stretch.rs` has the rules of a cluster. A sole member needs no stretch: nobody can contradict
//! its log, so to lose the end of that log is the same as to have crashed earlier.
//!
//! Raft takes an unsynced entry for a durable one, and [`Node::synced_index`] says what outlasts a
//! power cut. A committed entry is safe once this node has synced it. So it syncs before anything
//! learns of the entry that would outlast a power cut of all voters:
//!
//! - A turn that changes the members syncs before it sends entries (`raft/outbox.rs`).
//! - A snapshot gets its name, and the log is read for an archive, only after a sync.
//! - An unsynced entry stays in memory, because the log on disk lacks it.
//!
//! One batch of unsynced entries may be in flight while the next grows. If the disk stalls, further
//! turns wait for their sync, which holds back writes but no reads.
//!
//! Clients may have seen the revisions of lost entries. So a leader that may lack some begins its term
//! with an entry that skips them.

use super::backups::Backups;
use super::memory::growth::Capacity;
use super::snapshot::log_in_memory_bytes;
use super::{Node, NodeConfig};
use raftkv_kv::{Envelope, Load, LoadStep, SKIPPED_REVISIONS, needs_disk};
use raftkv_raft::{Entry, Index, Payload, Raft, Ready, StretchRules};
use std::time::{Duration, Instant};

/// The most bytes of unsynced entries. It bounds what a start has to skip.
const UNSYNCED_BYTES_MAX: usize = 4 << 20;
/// A sync begins at this part of the limit, so that writes go on while it is in flight.
const BATCH_PART: usize = 4;
const _: () = assert!(UNSYNCED_BYTES_MAX / Entry::OVERHEAD_BYTES < SKIPPED_REVISIONS as usize);

/// A sync begins when its oldest entry has waited so long.
const SYNC_DELAY: Duration = Duration::from_secs(1);
/// Writes wait for the disk while an entry has been unsynced for so long.
const UNSYNCED_TIME_MAX: Duration = Duration::from_millis(1250);

/// A member of a cluster that has skipped no sync for so long marks its tail as idle, and so is sure
/// after a crash. The next write then waits for its own sync. A sole member keeps its tail in use,
/// because it waits for nobody when it is unsure.
const TAIL_IDLE: Duration = Duration::from_secs(3);

/// The marker is a fence of no node, so it changes no state. Its bytes are part of the protocol.
pub(super) fn stretch_rules() -> StretchRules {
    let marker = Envelope { node: 0, id: 1, reply: &[], command: &[] }.seal(0);
    let skip = Load { id: 1, step: LoadStep::SkipRevisions }.to_bytes();
    StretchRules {
        marker: Payload::Command(marker),
        needs_disk,
        after_loss: Payload::Command(skip.into()),
    }
}

/// The values of Redis's setting.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum AppendFsync {
    #[default]
    Always,
    EverySecond,
    /// It has the effect of `EverySecond`.
    No,
}

impl AppendFsync {
    pub fn name(self) -> &'static str {
        match self {
            AppendFsync::Always => "always",
            AppendFsync::EverySecond => "everysec",
            AppendFsync::No => "no",
        }
    }

    pub fn parse(text: &str) -> Result<Self, String> {
        let all = [AppendFsync::Always, AppendFsync::EverySecond, AppendFsync::No];
        let found = all.into_iter().find(|it| text.eq_ignore_ascii_case(it.name()));
        found.ok_or_else(|| "argument must be 'always', 'everysec' or 'no'".to_owned())
    }
}

/// When this node syncs the writes of Redis's clients, and why.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum SyncPolicy {
    EverySecond,
    EverySecondInCluster,
    #[default]
    Always,
    AlwaysForMembers,
    AlwaysOnFullDisk,
}

impl SyncPolicy {
    /// The value of `appendfsync` that is in force.
    pub fn name(self) -> &'static str {
        if self.skips_syncs() { "everysec" } else { "always" }
    }

    #[inline]
    fn skips_syncs(self) -> bool {
        matches!(self, SyncPolicy::EverySecond | SyncPolicy::EverySecondInCluster)
    }

    /// The promise, for people.
    pub fn promise(self) -> &'static str {
        match self {
            SyncPolicy::EverySecond => {
                "writes are synced once a second (appendfsync everysec): a killed process loses none, \
                 and a power cut those of about the last second"
            }
            SyncPolicy::EverySecondInCluster => {
                "writes are synced once a second (appendfsync everysec): only a power cut of all voters \
                 at once loses any, those of about the last second"
            }
            SyncPolicy::Always => "every write is synced before it is acknowledged",
            SyncPolicy::AlwaysForMembers => {
                "every write is synced before it is acknowledged, until all members are voters that \
                 keep up and obey appendfsync everysec: then once a second"
            }
            SyncPolicy::AlwaysOnFullDisk => {
                "every write is synced before it is acknowledged, because the disk is nearly full"
            }
        }
    }
}

/// What the node needs of the log's tail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TailDemand {
    /// The tail has unsynced entries, or has to tell the next start that this node is unsure.
    Unchanged,
    /// The next write may skip its sync, so a tail that is in use stays so.
    Files,
    Idle,
    /// Every write is synced.
    Absent,
}

#[derive(Debug, Default)]
pub struct Syncing {
    /// `None` until the server sets it. Until then, the node sends no notices about stretches.
    setting: Option<AppendFsync>,
    in_flight: Option<Unsynced>,
    /// The entries after those.
    waiting: Option<Unsynced>,
    /// When entries could last be left unsynced.
    skipped_at_ticks: u64,
}

impl Syncing {
    pub fn with_empty_log(&self) -> Self {
        Syncing { setting: self.setting, ..Syncing::default() }
    }
}

/// A batch of entries that are only in the tail of the log.
#[derive(Debug)]
struct Unsynced {
    first: Index,
    bytes: usize,
    /// `None` until the end of the turn that has begun the batch.
    since: Option<Instant>,
    urgency: Urgency,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Urgency {
    Young,
    /// Its sync begins as soon as the disk is free.
    Due,
    /// No further entry stays unsynced.
    Awaited,
}

impl Syncing {
    /// Oldest first.
    #[inline]
    fn batches(&self) -> impl Iterator<Item = &Unsynced> {
        self.in_flight.iter().chain(&self.waiting)
    }

    fn urge(&mut self, urgency: Urgency) {
        for batch in self.in_flight.iter_mut().chain(&mut self.waiting) {
            batch.urgency = batch.urgency.max(urgency);
        }
    }

    pub(super) fn has_sync_setting(&self) -> bool {
        self.setting.is_some()
    }

    #[inline]
    pub fn has_unsynced(&self) -> bool {
        self.in_flight.is_some() || self.waiting.is_some()
    }

    /// Whether the batch in flight has unsynced entries, and whether the next one has.
    #[inline]
    pub fn unsynced_batches(&self) -> [bool; 2] {
        [self.in_flight.is_some(), self.waiting.is_some()]
    }

    #[inline]
    pub fn is_sync_due(&self) -> bool {
        self.waiting.as_ref().is_some_and(|batch| batch.urgency > Urgency::Young)
    }

    #[inline]
    pub fn set_appendfsync(&mut self, setting: AppendFsync) {
        self.setting = Some(setting);
    }

    /// The sync of the unsynced entries begins as soon as the disk is free.
    pub fn want_sync(&mut self) {
        self.urge(Urgency::Due);
    }

    /// Like [`Syncing::want_sync`], but writes wait meanwhile. So a turn will end with nothing unsynced.
    pub fn await_sync(&mut self) {
        self.urge(Urgency::Awaited);
    }

    /// Call this before and after each flush. Ticks would not do, because long turns miss some. Returns
    /// when the next sync becomes due.
    #[inline]
    pub fn time_syncs(&mut self, now: Instant) -> Option<Instant> {
        let Syncing { in_flight, waiting, .. } = self;
        for batch in in_flight.iter_mut().chain(waiting.iter_mut()) {
            let age = now.saturating_duration_since(*batch.since.get_or_insert(now));
            if age >= UNSYNCED_TIME_MAX {
                batch.urgency = Urgency::Awaited;
            } else if age >= SYNC_DELAY {
                batch.urgency = batch.urgency.max(Urgency::Due);
            }
        }
        let young = waiting.as_ref().filter(|batch| batch.urgency == Urgency::Young)?;
        young.since.map(|since| since + SYNC_DELAY)
    }

    #[inline]
    pub fn note_sync_begun(&mut self) {
        assert!(self.in_flight.is_none(), "one batch is in flight at a time");
        self.in_flight = self.waiting.take();
    }

    #[inline]
    pub fn note_sync_ended(&mut self) {
        self.in_flight = None;
    }

    /// A blocking sync has covered both batches.
    pub fn note_synced(&mut self) {
        self.in_flight = None;
        self.waiting = None;
    }
}

/// The decisions about syncs, which depend on the rest of the node.
pub struct SyncRules<'a> {
    syncing: &'a Syncing,
    raft: &'a Raft,
    config: &'a NodeConfig,
    capacity: &'a Capacity,
    backups: &'a Backups,
    now_ticks: u64,
    is_below_floor: bool,
    /// A full disk has refused the turn.
    awaits_disk: bool,
}

impl SyncRules<'_> {
    #[inline]
    pub fn sync_policy(&self) -> SyncPolicy {
        match self.own_sync_policy() {
            SyncPolicy::EverySecond if self.raft.is_in_stretch() => {
                SyncPolicy::EverySecondInCluster
            }
            SyncPolicy::EverySecond if !self.is_sole_member() => SyncPolicy::AlwaysForMembers,
            own => own,
        }
    }

    /// What this node would do without other members.
    #[inline]
    pub fn own_sync_policy(&self) -> SyncPolicy {
        if matches!(self.syncing.setting, None | Some(AppendFsync::Always)) || self.is_below_floor {
            SyncPolicy::Always
        } else if self.capacity.is_disk_low() {
            SyncPolicy::AlwaysOnFullDisk
        } else {
            SyncPolicy::EverySecond
        }
    }

    #[inline]
    pub fn commits_from_memory(&self) -> bool {
        self.sync_policy().skips_syncs()
    }

    /// Whether a write that is proposed now is on the disks of a majority once it has committed.
    pub fn syncs_commits(&self) -> bool {
        !self.own_sync_policy().skips_syncs() && !self.raft.is_in_stretch()
    }

    fn is_sole_member(&self) -> bool {
        self.raft.membership().members.keys().eq([&self.raft.id()])
    }

    /// Whether an answer may show an entry that this node has not synced. If a full disk refuses the
    /// turn, the log syncs its tail instead.
    #[inline]
    pub fn may_show_unsynced(&self) -> bool {
        self.syncing.has_unsynced() && !self.awaits_disk
    }

    /// A sync in flight wakes the loop by itself.
    #[inline]
    pub(super) fn has_sync_to_begin(&self) -> bool {
        self.syncing.has_unsynced()
            && !self.raft.is_persisting()
            && self.syncing.in_flight.is_none()
            && (self.syncing.is_sync_due() || self.backups.has_log_reads())
    }

    /// Whether this turn, whose entries have so many `bytes`, may end without a sync.
    #[inline]
    pub fn may_skip_sync(&self, ready: &Ready, bytes: usize) -> bool {
        if !self.commits_from_memory() {
            return false;
        }
        let bytes_max = self.unsynced_bytes_max();
        let unsynced_bytes: usize = self.syncing.batches().map(|batch| batch.bytes).sum();
        (self.raft.is_in_stretch() || (self.raft.is_leader() && ready.messages.is_empty()))
            && self.raft.is_sure()
            && self.syncing.batches().all(|batch| batch.urgency < Urgency::Awaited)
            && !self.backups.has_log_reads()
            // A large turn fills a batch by itself, so its copy in the tail would gain nothing.
            && bytes <= bytes_max / BATCH_PART
            && unsynced_bytes + bytes <= bytes_max
            // The entries that a lagging leader has left for later may end the stretch.
            && (ready.entries.is_empty() || !self.raft.log().has_unwritten())
            && !ready.entries.iter().any(|entry| needs_disk(&entry.payload))
    }

    /// Unsynced entries stay in memory.
    #[inline]
    fn unsynced_bytes_max(&self) -> usize {
        UNSYNCED_BYTES_MAX.min(self.capacity.log_in_memory_bytes(log_in_memory_bytes(self.config)))
    }

    #[inline]
    pub fn tail_demand(&self) -> TailDemand {
        if self.syncing.has_unsynced() || !self.raft.is_sure() {
            return TailDemand::Unchanged;
        }
        let idle_ticks = u128::from(self.now_ticks - self.syncing.skipped_at_ticks);
        match self.sync_policy() {
            SyncPolicy::EverySecond => TailDemand::Files,
            SyncPolicy::EverySecondInCluster
                if self.config.tick.as_nanos() * idle_ticks < TAIL_IDLE.as_nanos() =>
            {
                TailDemand::Files
            }
            SyncPolicy::EverySecondInCluster | SyncPolicy::AlwaysForMembers => TailDemand::Idle,
            SyncPolicy::Always | SyncPolicy::AlwaysOnFullDisk => TailDemand::Absent,
        }
    }

    /// Whether acknowledged writes may have been lost before this process started.
    #[inline]
    pub fn may_have_lost_writes(&self) -> bool {
        self.raft.has_won_unsure() || (!self.raft.is_sure() && self.is_sole_member())
    }
}

impl Node {
    #[inline]
    pub fn syncing(&self) -> &Syncing {
        &self.syncing
    }

    #[inline]
    pub fn syncing_mut(&mut self) -> &mut Syncing {
        &mut self.syncing
    }

    /// What `WAITAOF` may claim in a transaction or a script.
    pub fn syncs_commits(&self) -> bool {
        self.sync_rules().syncs_commits() && !self.keeps_nothing()
    }

    #[inline(always)]
    pub fn sync_rules(&self) -> SyncRules<'_> {
        SyncRules {
            syncing: &self.syncing,
            raft: &self.raft,
            config: &self.config,
            capacity: &self.capacity,
            backups: &self.backups,
            now_ticks: self.now_ticks,
            is_below_floor: self.is_below_floor(),
            awaits_disk: self.service.awaits_disk,
        }
    }

    /// The newest entry that outlasts a power cut of this node.
    #[inline]
    pub fn synced_index(&self) -> Index {
        let durable = self.raft.log().durable_index();
        self.syncing.batches().next().map_or(durable, |oldest| durable.min(oldest.first - 1))
    }

    /// Like [`Syncing::want_sync`], but a majority syncs too.
    pub fn want_sync_of_all(&mut self) {
        self.syncing.want_sync();
        self.raft.want_barrier();
    }

    /// The turn may end without a sync, once the log has a tail.
    #[inline]
    pub fn keep_tail_for(&mut self, ready: &Ready) {
        if !ready.entries.is_empty() {
            self.syncing.skipped_at_ticks = self.now_ticks;
        }
    }

    /// The turn has ended without a sync.
    #[inline]
    pub fn note_unsynced(&mut self, ready: &Ready, bytes: usize) {
        if let Some((entry, last)) = ready.entries.first().zip(ready.entries.last()) {
            self.raft.assert_may_stay_unsynced(entry.index, last.index);
            let batch_bytes = self.sync_rules().unsynced_bytes_max() / BATCH_PART;
            let empty =
                Unsynced { first: entry.index, bytes: 0, since: None, urgency: Urgency::Young };
            let batch = self.syncing.waiting.get_or_insert(empty);
            batch.bytes += bytes;
            if batch.bytes >= batch_bytes {
                batch.urgency = batch.urgency.max(Urgency::Due);
            }
        }
    }

    /// `has_tail`: the last process has ended while it was allowed to skip syncs.
    #[cold]
    pub fn note_start(&mut self, has_tail: bool) {
        // A membership that allows no stretch was synced, with all before it.
        let members = self.raft.membership();
        let all_vote = members.voter_count() == members.members.len();
        if has_tail && all_vote {
            self.raft.become_unsure();
        }
    }

    /// An empty directory has another id, so it gets no request for a vote that it could answer.
    #[inline]
    pub(super) fn excuse_empty_voters(&mut self) {
        if self.raft.awaits_all_voters() {
            for id in self.empty_voters().collect::<Vec<_>>() {
                self.raft.note_voter_without_data(id);
            }
        }
    }
}

/// What a server does with `appendfsync`, for simulators that have no server. Their models count
/// revisions as indexes, and allow no loss, so no revisions are skipped.
#[cfg(feature = "simulation")]
impl Node {
    pub fn simulate_appendfsync(&mut self, is_everysec: bool) {
        self.raft.set_stretch_rules(StretchRules { after_loss: Payload::Noop, ..stretch_rules() });
        self.syncing.set_appendfsync(if is_everysec {
            AppendFsync::EverySecond
        } else {
            AppendFsync::Always
        });
    }

    pub fn simulate_second(&mut self) {
        self.syncing.want_sync();
    }

    /// What a client in `WAITAOF` causes.
    pub fn simulate_waiting_client(&mut self) {
        self.want_sync_of_all();
    }

    /// As if all members had kept up for long enough.
    pub fn simulate_steady_members(&mut self) {
        self.raft.open_stretch();
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Routing, testing};
    use super::*;
    use raftkv_kv::LOG_TERM;
    use raftkv_kv::{BackupRequest, Command, Machine, Request, WriteOp};
    use raftkv_raft::{MembershipChange, RaftConfig, Restored, Waits};

    /// A single node that has not synced its last entry.
    fn unsynced() -> Node {
        let mut config = testing::config(RaftConfig::new(1, [], 1));
        config.initial = [(0, config.name.clone())].into();
        let mut node = Node::new(config, Restored::default(), Machine::default());
        for _ in 0..300 {
            node.tick();
            testing::turn(&mut node);
        }
        node.syncing.set_appendfsync(AppendFsync::EverySecond);
        let put = Command::Write { request: None, op: WriteOp::Put { key: b"a", value: b"1" } };
        node.request(1, Request::Write { command: put.to_bytes().into() }, Routing::Redirect);
        let (ready, _) = node.begin_flush(Waits::default());
        assert!(
            node.sync_rules().may_skip_sync(&ready, 100)
                && !node.sync_rules().may_skip_sync(&ready, UNSYNCED_BYTES_MAX + 1)
        );
        node.note_unsynced(&ready, 100);
        node.note_persisted(ready);
        assert_eq!(node.end_flush().unwrap().answers.len(), 1);
        node
    }

    #[test]
    fn an_archiver_gets_no_entry_before_its_sync() {
        let mut node = unsynced();
        let piece =
            BackupRequest::Piece { index: node.machine.applied(), term: LOG_TERM, offset: 0 };
        node.request(2, Request::Backup(piece), Routing::Redirect);
        let (ready, _) = node.begin_flush(Waits::default());
        assert!(node.answers.is_empty() && node.take_backup_reads().is_empty());
        assert!(!node.sync_rules().may_skip_sync(&ready, 0));
        node.syncing.note_sync_begun();
        assert!(node.take_backup_reads().is_empty());
        node.syncing.note_sync_ended();
        assert_eq!(node.take_backup_reads().len(), 1);
    }

    #[test]
    fn a_stalled_sync_holds_writes_soon_after_its_second() {
        let (mut node, start) = (unsynced(), Instant::now());
        assert_eq!(node.syncing.time_syncs(start), Some(start + SYNC_DELAY));
        assert!(!node.syncing.is_sync_due());
        assert_eq!(node.syncing.time_syncs(start + SYNC_DELAY), None);
        assert!(node.syncing.is_sync_due());
        node.syncing.note_sync_begun();
        let (ready, _) = node.begin_flush(Waits::default());
        assert!(node.sync_rules().may_skip_sync(&ready, 0) && !node.syncing.is_sync_due());
        node.syncing.time_syncs(start + UNSYNCED_TIME_MAX);
        assert!(!node.sync_rules().may_skip_sync(&ready, 0));
        node.syncing.note_sync_ended();
        assert!(node.sync_rules().may_skip_sync(&ready, 0));
    }

    #[test]
    fn a_new_member_hears_nothing_before_the_sync() {
        let mut node = unsynced();
        let (name, address) = ("raft-2".to_owned(), "host:2".to_owned());
        let change = MembershipChange::AddLearner { id: 2, name, address, replaces: None };
        node.raft.propose_change(&change).unwrap();
        let (ready, early) = node.begin_flush(Waits::default());
        assert!(
            early.is_empty()
                && !ready.messages.is_empty()
                && !node.sync_rules().may_skip_sync(&ready, 0)
        );
    }
}
