//! `appendfsync everysec`: when entries may commit before they are synced, and what follows a loss.
//!
//! `raft/stretch.rs` has the rules of a cluster. A sole member needs no stretch: nobody can contradict
//! its log, so to lose the end of that log is the same as to have crashed earlier.
//!
//! Raft takes an unsynced entry for a durable one, and [`Node::synced_index`] says what outlasts a
//! power cut. A committed entry is safe once this node has synced it. So it syncs before anything
//! learns of the entry that would outlast a power cut of all voters:
//!
//! - A turn that changes the members syncs before it sends entries.
//! - A snapshot begins, and the log is read for an archive, only after a sync.
//! - An unsynced entry stays in memory, because the log on disk lacks it.
//!
//! Clients may have seen the revisions of lost entries. So a leader that may lack some begins its term
//! with an entry that skips them.

use super::snapshot::log_in_memory_bytes;
use super::{Feature, Node};
use crate::kv::{Envelope, Load, LoadStep, SKIPPED_REVISIONS, needs_disk};
use crate::raft::{Entry, Index, NodeId, Payload, Ready, StretchRules};
use std::time::Duration;

/// The most bytes of unsynced entries. It bounds the time of one sync, and what a start has to skip.
const UNSYNCED_BYTES_MAX: usize = 1 << 20;
const _: () = assert!(UNSYNCED_BYTES_MAX / Entry::OVERHEAD_BYTES < SKIPPED_REVISIONS as usize);

/// A node that has skipped no sync for so long removes its tail, and so is sure after a crash. The next
/// write then waits for one sync of the directory.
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
pub(crate) enum AppendFsync {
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
pub(crate) enum SyncPolicy {
    EverySecond,
    EverySecondInCluster,
    #[default]
    Always,
    AlwaysForMembers,
    AlwaysAtOlderLevel,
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
            SyncPolicy::AlwaysAtOlderLevel => {
                "every write is synced before it is acknowledged, because appendfsync needs feature \
                 level 11 (cltraft member level 11)"
            }
            SyncPolicy::AlwaysOnFullDisk => {
                "every write is synced before it is acknowledged, because the disk is nearly full"
            }
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Syncing {
    /// `None` in a program that drives a node through the released functions, which know no notices.
    setting: Option<AppendFsync>,
    unsynced: Option<Unsynced>,
    /// When entries were last left unsynced.
    skipped_at_ticks: u64,
}

impl Syncing {
    pub fn with_empty_log(&self) -> Self {
        Syncing { setting: self.setting, ..Syncing::default() }
    }
}

/// The entries that are only in the tail of the log.
#[derive(Debug)]
struct Unsynced {
    first: Index,
    bytes: usize,
    /// Somebody waits for their sync.
    is_awaited: bool,
}

impl Node {
    #[inline]
    pub(crate) fn set_appendfsync(&mut self, setting: AppendFsync) {
        self.syncing.setting = Some(setting);
    }

    #[inline]
    pub(crate) fn sync_policy(&self) -> SyncPolicy {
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
    pub(crate) fn own_sync_policy(&self) -> SyncPolicy {
        if matches!(self.syncing.setting, None | Some(AppendFsync::Always)) {
            SyncPolicy::Always
        } else if !self.has(Feature::MemoryCommits) {
            SyncPolicy::AlwaysAtOlderLevel
        } else if self.capacity.is_disk_low() {
            SyncPolicy::AlwaysOnFullDisk
        } else {
            SyncPolicy::EverySecond
        }
    }

    #[inline]
    pub(crate) fn commits_from_memory(&self) -> bool {
        self.sync_policy().skips_syncs()
    }

    /// Whether a write that is proposed now is on the disks of a majority once it has committed.
    pub(crate) fn syncs_commits(&self) -> bool {
        !self.own_sync_policy().skips_syncs() && !self.raft.is_in_stretch()
    }

    pub(super) fn may_send_stretch_notices(&self, peer: NodeId) -> bool {
        self.syncing.setting.is_some() && self.peer_has(peer, Feature::MemoryCommits)
    }

    fn is_sole_member(&self) -> bool {
        self.raft.membership().members.keys().eq([&self.raft.id()])
    }

    /// The newest entry that outlasts a power cut of this node.
    #[inline]
    pub fn synced_index(&self) -> Index {
        let durable = self.raft.log().durable_index();
        self.syncing.unsynced.as_ref().map_or(durable, |unsynced| unsynced.first - 1)
    }

    #[inline]
    pub(crate) fn has_unsynced(&self) -> bool {
        self.syncing.unsynced.is_some()
    }

    /// Whether an answer may show an entry that this node has not synced. If a full disk refuses the
    /// turn, the log syncs its tail instead.
    #[inline]
    pub(crate) fn may_show_unsynced(&self) -> bool {
        self.has_unsynced() && !self.service.awaits_disk
    }

    /// The next flush syncs the unsynced entries.
    pub(crate) fn want_sync(&mut self) {
        if let Some(unsynced) = &mut self.syncing.unsynced {
            unsynced.is_awaited = true;
        }
    }

    /// Whether [`Node::want_sync_of_all`] has anything to do.
    #[inline]
    pub(crate) fn owes_sync(&self) -> bool {
        self.has_unsynced() || self.raft.owes_barrier()
    }

    /// Like [`Node::want_sync`], but a leader makes its followers sync too.
    pub(crate) fn want_sync_of_all(&mut self) {
        self.want_sync();
        self.raft.append_barrier();
    }

    #[inline]
    pub(super) fn is_sync_awaited(&self) -> bool {
        self.syncing.unsynced.as_ref().is_some_and(|unsynced| unsynced.is_awaited)
    }

    /// Entries and the commit index must not reach a node that is no voter while all voters could forget
    /// them. Such a node is new, or has just been removed by the sole member.
    #[inline]
    pub(super) fn defer_early_messages(&self, ready: &mut Ready) {
        if (self.has_unsynced() && !self.raft.membership_is_committed())
            || self.sync_policy() == SyncPolicy::EverySecond
        {
            ready.messages.append(&mut ready.early);
        }
    }

    /// Whether this turn, whose entries have so many `bytes`, may end without a sync.
    #[inline]
    pub(crate) fn may_skip_sync(&self, ready: &Ready, bytes: usize) -> bool {
        if !self.commits_from_memory() {
            return false;
        }
        let in_memory_bytes = self.capacity.log_in_memory_bytes(log_in_memory_bytes(&self.config));
        let unsynced_bytes = self.syncing.unsynced.as_ref().map_or(0, |unsynced| unsynced.bytes);
        (self.raft.is_in_stretch() || (self.raft.is_leader() && ready.messages.is_empty()))
            && self.raft.is_sure()
            && !self.is_sync_awaited()
            && !self.has_log_reads()
            && unsynced_bytes + bytes <= UNSYNCED_BYTES_MAX.min(in_memory_bytes)
            && !ready.entries.iter().any(|entry| needs_disk(&entry.payload))
    }

    /// The turn has ended without a sync.
    #[inline]
    pub(crate) fn note_unsynced(&mut self, ready: &Ready, bytes: usize) {
        if let Some((entry, last)) = ready.entries.first().zip(ready.entries.last()) {
            self.raft.assert_may_stay_unsynced(entry.index, last.index);
            let none = Unsynced { first: entry.index, bytes: 0, is_awaited: false };
            self.syncing.unsynced.get_or_insert(none).bytes += bytes;
            self.syncing.skipped_at_ticks = self.now_ticks;
        }
    }

    #[inline]
    pub(crate) fn note_synced(&mut self) {
        self.syncing.unsynced = None;
    }

    /// Whether the log needs its tail: now, soon, or to tell the next start that this node is unsure.
    #[inline]
    pub(crate) fn needs_tail(&self) -> bool {
        let idle_ticks = self.now_ticks - self.syncing.skipped_at_ticks;
        self.has_unsynced()
            || !self.raft.is_sure()
            || (self.commits_from_memory()
                && self.config.tick.as_nanos() * u128::from(idle_ticks) < TAIL_IDLE.as_nanos())
    }

    /// `has_tail`: the last process has ended while it was allowed to skip syncs.
    #[cold]
    pub(crate) fn note_start(&mut self, has_tail: bool) {
        // A membership that allows no stretch was synced, with all before it.
        let members = self.raft.membership();
        let all_vote = members.voter_count() == members.members.len();
        if has_tail && all_vote && self.has(Feature::MemoryCommits) {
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

    /// Whether acknowledged writes may have been lost before this process started.
    #[inline]
    pub(crate) fn may_have_lost_writes(&self) -> bool {
        self.raft.has_won_unsure() || (!self.raft.is_sure() && self.is_sole_member())
    }
}

/// What a server does with `appendfsync`, for simulators that have no server. Their models count
/// revisions as indexes, and allow no loss, so no revisions are skipped.
#[cfg(feature = "simulation")]
impl Node {
    pub fn simulate_appendfsync(&mut self, is_everysec: bool) {
        self.raft.set_stretch_rules(StretchRules { after_loss: Payload::Noop, ..stretch_rules() });
        self.set_appendfsync(if is_everysec {
            AppendFsync::EverySecond
        } else {
            AppendFsync::Always
        });
    }

    pub fn simulate_second(&mut self) {
        self.want_sync_of_all();
    }

    /// As if all members had kept up for long enough.
    pub fn simulate_steady_members(&mut self) {
        self.raft.open_stretch();
    }
}

#[cfg(test)]
mod tests {
    use super::super::{LOG_TERM, Routing, testing};
    use super::*;
    use crate::kv::{BackupRequest, Command, Machine, Request, WriteOp};
    use crate::raft::{MembershipChange, RaftConfig, Restored, Waits};

    /// A single node that has not synced its last entry.
    fn unsynced() -> Node {
        let mut config = testing::config(RaftConfig::new(1, [], 1));
        config.initial = [(0, config.name.clone())].into();
        let mut node = Node::new(config, Restored::default(), Machine::default());
        for _ in 0..300 {
            node.tick();
            testing::turn(&mut node);
        }
        node.set_appendfsync(AppendFsync::EverySecond);
        let put = Command::Write { request: None, op: WriteOp::Put { key: b"a", value: b"1" } };
        node.request(1, Request::Write { command: put.to_bytes().into() }, Routing::Redirect);
        let (ready, _) = node.begin_flush(Waits::default());
        assert!(
            node.may_skip_sync(&ready, 100) && !node.may_skip_sync(&ready, UNSYNCED_BYTES_MAX + 1)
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
        assert!(!node.may_skip_sync(&ready, 0));
        node.note_synced();
        assert_eq!(node.take_backup_reads().len(), 1);
    }

    #[test]
    fn a_new_member_hears_nothing_before_the_sync() {
        let mut node = unsynced();
        let (name, address) = ("raft-2".to_owned(), "host:2".to_owned());
        let change = MembershipChange::AddLearner { id: 2, name, address, replaces: None };
        node.raft.propose_change(&change).unwrap();
        let (ready, early) = node.begin_flush(Waits::default());
        assert!(early.is_empty() && !ready.messages.is_empty() && !node.may_skip_sync(&ready, 0));
    }
}
