//! What a restore to a point in time needs of a node: a time for every entry, and its committed log for
//! `cltraft archive`.
//!
//! Many commands have a stamp. Of the others, the leader dates one per [`DATE_INTERVAL_MS`]. So a
//! client's write is less than that much later than the last time before it in the log.
//!
//! The archiver pulls, and the node keeps nothing for it. An archiver that falls behind the log on disk
//! takes a snapshot instead, so a slow one costs the cluster no memory and no disk space.
//!
//! Each request reports up to when the archive is complete, and the leader watches those reports. It
//! writes into the log only that an archive begins, stops, advances again or ends. So every node shows a
//! stopped archive, and every later leader expects the reports.

use super::answers::overloaded;
use super::{BackupTicket, Node, Origin};
use raftkv_kv::ARCHIVE_ENDED;
use raftkv_kv::{Answer, BackupPart, ClusterSetting, Command, Machine, Override, SettingChange};
use raftkv_raft::payload::put_payload;
use raftkv_raft::{Entry, Index, Payload, Raft, number};
use raftkv_util::codec::{put_sized, put_u64};
use std::ops::RangeInclusive;
use std::time::Duration;

/// An answer has entries up to about this many bytes, and at least one.
pub const LOG_PIECE_BYTES: usize = 1 << 20;
const DATE_INTERVAL_MS: u64 = 100;
/// An archive that lacks the writes of this long has stopped. A restart of its archiver takes less.
pub const ARCHIVE_LAG_MAX: Duration = Duration::from_secs(45);

#[derive(Debug, Default)]
pub(super) struct Archiving {
    /// The time from which the next entry is dated. `None`: none is.
    next_date_ms: Option<u64>,
    /// The time up to which an archiver last said that it has stored everything.
    complete_ms: u64,
    /// Requests for entries that were gone.
    gaps: u64,
    /// Only at a leader that expects reports.
    watch: Option<ArchiveWatch>,
    /// This leader's last entry about the archive.
    proposed: Index,
}

#[derive(Debug, Clone, Copy)]
struct ArchiveWatch {
    /// Earlier reports went to another leader.
    since_ms: u64,
}

impl Archiving {
    /// The time that the envelope of this command has to carry, if any.
    #[inline]
    pub(super) fn date_for(&mut self, command: &[u8], now_ms: u64) -> Option<u64> {
        // The time may have been set back since the last date.
        let is_due =
            |next_ms: &&mut u64| !(1..=DATE_INTERVAL_MS).contains(&next_ms.wrapping_sub(now_ms));
        let next_ms = self.next_date_ms.as_mut().filter(is_due)?;
        if Command::stamp_in(command).is_some() {
            return None;
        }
        *next_ms = now_ms + DATE_INTERVAL_MS;
        Some(now_ms)
    }
}

/// What this node knows of the archive.
pub struct ArchiveStatus<'a> {
    archiving: &'a Archiving,
    machine: &'a Machine,
    now_ms: u64,
}

impl ArchiveStatus<'_> {
    /// 0 if no archiver has asked this process.
    pub fn complete_ms(&self) -> u64 {
        self.archiving.complete_ms
    }

    pub fn gaps(&self) -> u64 {
        self.archiving.gaps
    }

    /// Whether an archive has begun, and advances.
    pub fn is_archived(&self) -> bool {
        self.logged().is_some() && self.stopped_ms().is_none()
    }

    fn logged(&self) -> Option<u64> {
        self.machine.settings().get(ClusterSetting::Archive)
    }

    /// If the archive has stopped: it lacks at least the writes from this time on.
    pub fn stopped_ms(&self) -> Option<u64> {
        match self.logged() {
            Some(0) | None => self.late_ms(),
            stopped => stopped,
        }
    }

    fn late_ms(&self) -> Option<u64> {
        let known_ms = self.archiving.complete_ms.max(self.archiving.watch?.since_ms);
        (self.now_ms.saturating_sub(known_ms) > ARCHIVE_LAG_MAX.as_millis() as u64)
            .then_some(known_ms)
    }
}

/// Takes the archiver's reports, and writes what follows from them into the log.
pub(super) struct ArchiveKeeper<'a> {
    archiving: &'a mut Archiving,
    raft: &'a mut Raft,
    machine: &'a Machine,
    now_ms: u64,
    is_below_floor: bool,
    has_unsynced: bool,
}

impl ArchiveKeeper<'_> {
    fn status(&self) -> ArchiveStatus<'_> {
        ArchiveStatus { archiving: self.archiving, machine: self.machine, now_ms: self.now_ms }
    }

    /// Once a tick.
    pub(super) fn watch(&mut self) {
        if !self.raft.is_leader() {
            self.archiving.watch = None;
            self.archiving.proposed = 0;
            return;
        }
        let (logged, now_ms) = (self.status().logged(), self.now_ms);
        if !self.has_applied_all() || (logged.is_none() && self.archiving.watch.is_none()) {
            return;
        }
        let watch = self.archiving.watch.get_or_insert(ArchiveWatch { since_ms: now_ms });
        // The time may have been set back.
        watch.since_ms = watch.since_ms.min(now_ms);
        // With half of the limit, an archive that is just at the limit causes no series of entries.
        let advances =
            now_ms.abs_diff(self.archiving.complete_ms) < ARCHIVE_LAG_MAX.as_millis() as u64 / 2;
        let value = self.status().stopped_ms().filter(|_| !advances).unwrap_or(0);
        if logged != Some(value) {
            self.propose(SettingChange::Set, value);
        }
    }

    /// Whether the state has every entry about the archive.
    fn has_applied_all(&self) -> bool {
        let applied = self.machine.applied();
        applied >= self.archiving.proposed
            && self.raft.log().term_at(applied) == Some(self.raft.term())
    }

    /// If the entry cannot be proposed now, its cause remains, and leads here again.
    fn propose(&mut self, change: fn(Override) -> SettingChange, value: u64) {
        let change = change(Override { setting: ClusterSetting::Archive, value, node: 0, flag: 0 });
        if !self.is_below_floor
            && let Ok(position) =
                self.raft.propose(Payload::Command(SettingChange::to_entry(&[change]).into()))
        {
            self.archiving.proposed = position.index;
        }
    }

    fn note_report(&mut self, complete_ms: u64) {
        let now_ms = self.now_ms;
        if complete_ms == 0 {
            return;
        }
        // A later time is from before the cluster's time was set back.
        let times = [self.archiving.complete_ms, complete_ms].into_iter();
        self.archiving.complete_ms = times.filter(|ms| *ms <= now_ms).max().unwrap_or(now_ms);
        self.archiving.watch.get_or_insert(ArchiveWatch { since_ms: now_ms });
    }

    /// Returns whether the end is committed. Until then the client asks again.
    fn end(&mut self) -> bool {
        self.archiving.watch = None;
        let (logged, is_applied) = (self.status().logged(), self.has_applied_all());
        if let Some(value) = logged.filter(|_| is_applied) {
            self.propose(SettingChange::Remove, value);
        }
        is_applied && logged.is_none()
    }

    /// The cluster's id and its time, and then the term and the payload of each entry.
    fn log_piece<'a>(&self, entries: impl Iterator<Item = &'a Entry>) -> Answer {
        let mut bytes = Vec::new();
        put_u64(&mut bytes, self.machine.membership().cluster_id);
        put_u64(&mut bytes, self.now_ms);
        for entry in entries {
            put_u64(&mut bytes, entry.term);
            put_sized(&mut bytes, |out| put_payload(out, &entry.payload));
            if bytes.len() >= LOG_PIECE_BYTES {
                break;
            }
        }
        let (index, leader) = (self.machine.applied(), number(self.raft.id()));
        Answer::Backup { part: BackupPart::Piece(bytes.into()), index, leader }
    }

    /// At the leader. `None`: the entries have to be read from the disk. Only a leader that has caught
    /// up answers, because an archiver takes an answer without entries for proof that it lacks none.
    fn answer(&mut self, first: Index, report: u64) -> Option<Answer> {
        let later = |what: &str| Some(Answer::Failed(overloaded(what.to_owned())));
        if self.raft.log().term_at(self.machine.applied()) != Some(self.raft.term()) {
            return later("the leader has not applied its log yet");
        }
        if report != ARCHIVE_ENDED {
            self.note_report(report);
        } else if !self.end() {
            return later("the end of the archive is not committed yet");
        }
        let wanted = if first == 0 { 0..0 } else { first..self.machine.applied() + 1 };
        // What a power cut could take from the log must not reach the archive.
        if !wanted.is_empty() && (self.raft.log().get(first).is_none() || self.has_unsynced) {
            return None;
        }
        Some(self.log_piece(wanted.map_while(|index| self.raft.log().get(index))))
    }
}

impl Node {
    pub fn archive(&self) -> ArchiveStatus<'_> {
        ArchiveStatus { archiving: &self.archiving, machine: &self.machine, now_ms: self.now_ms() }
    }

    pub(super) fn archive_keeper(&mut self) -> ArchiveKeeper<'_> {
        ArchiveKeeper {
            now_ms: self.now_ms(),
            is_below_floor: self.is_below_floor(),
            has_unsynced: self.syncing.has_unsynced(),
            archiving: &mut self.archiving,
            raft: &mut self.raft,
            machine: &self.machine,
        }
    }

    /// Answers a request for the log. Returns false if that has to read the disk.
    pub(super) fn answer_archiver(&mut self, origin: Origin, first: Index, report: u64) -> bool {
        if !self.raft.is_leader() {
            self.fail_not_leader(origin);
            return true;
        }
        let Some(answer) = self.archive_keeper().answer(first, report) else { return false };
        self.answer(origin, answer);
        true
    }

    pub fn date_entries(&mut self) {
        self.archiving.next_date_ms = Some(0);
    }

    /// The entries to read from the disk for an archiver.
    pub fn applied_from(&self, first: Index) -> RangeInclusive<Index> {
        first..=self.machine.applied()
    }

    /// The archiver asks again after a pause, in which the node serves its clients.
    pub fn defer_archiver(&mut self, ticket: BackupTicket) {
        let what = "the leader is searching the log from before its start".to_owned();
        self.answer(ticket.0, Answer::Failed(overloaded(what)));
    }

    /// Answers an archiver with what the disk had. "Begun" tells it to begin with a snapshot.
    pub fn log_read_for_archiver(&mut self, ticket: BackupTicket, report: u64, entries: &[Entry]) {
        let answer = if entries.is_empty() {
            self.archiving.gaps += u64::from(report != 0);
            let (index, leader) = (self.machine.applied(), number(self.raft.id()));
            Answer::Backup { part: BackupPart::Begun, index, leader }
        } else {
            self.archive_keeper().log_piece(entries.iter())
        };
        self.answer(ticket.0, answer);
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Routing, testing};
    use super::*;
    use raftkv_kv::LOG_TERM;
    use raftkv_kv::{BackupRequest, Request};
    use raftkv_raft::{RaftConfig, Restored};

    const BEGIN_MS: u64 = 1_800_000_000_000;
    const LATE_MS: u64 = ARCHIVE_LAG_MAX.as_millis() as u64 + 1000;

    fn pass_to(node: &mut Node, time_ms: u64) {
        node.set_time(time_ms);
        for _ in 0..3 {
            node.tick();
            testing::turn(node);
        }
    }

    fn report(node: &mut Node, offset: u64) {
        let request = Request::Backup(BackupRequest::Piece { index: 0, term: LOG_TERM, offset });
        node.request(1, request, Routing::Redirect);
        pass_to(node, node.now_ms());
    }

    fn leader() -> Node {
        // It bootstraps its cluster, which so has the newest level.
        let mut config = testing::config(RaftConfig::new(1, [], 1));
        config.initial = [(0, config.name.clone())].into();
        let mut node = Node::new(config, Restored::default(), Machine::default());
        (0..300).for_each(|_| pass_to(&mut node, BEGIN_MS));
        assert!(node.raft().is_leader());
        node
    }

    #[test]
    fn a_stopped_archive_is_in_the_state_until_it_advances_or_is_ended() {
        let mut node = leader();
        report(&mut node, BEGIN_MS);
        assert_eq!((node.archive().logged(), node.archive().stopped_ms()), (Some(0), None));
        // A new leader has only the state.
        node.archiving = Archiving::default();
        pass_to(&mut node, BEGIN_MS + 1);
        pass_to(&mut node, BEGIN_MS + LATE_MS);
        node.archiving = Archiving::default();
        assert_eq!(node.archive().stopped_ms(), Some(BEGIN_MS + 1));
        // An archiver that asks and stores nothing does not help.
        report(&mut node, BEGIN_MS);
        assert_eq!(node.archive().stopped_ms(), Some(BEGIN_MS + 1));
        report(&mut node, BEGIN_MS + LATE_MS);
        assert_eq!(node.archive().stopped_ms(), None);
        pass_to(&mut node, BEGIN_MS + 2 * LATE_MS);
        assert_eq!(node.archive().logged(), Some(BEGIN_MS + LATE_MS));
        assert!(!node.archive_keeper().end());
        pass_to(&mut node, BEGIN_MS + 2 * LATE_MS);
        report(&mut node, ARCHIVE_ENDED);
        pass_to(&mut node, BEGIN_MS + 4 * LATE_MS);
        assert_eq!((node.archive().logged(), node.archive().stopped_ms()), (None, None));
    }

    #[test]
    fn another_reader_is_no_archiver() {
        let mut node = leader();
        report(&mut node, 0);
        pass_to(&mut node, BEGIN_MS + LATE_MS);
        assert_eq!(node.archive().stopped_ms(), None);
    }
}
