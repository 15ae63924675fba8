//! What a restore to a point in time needs of a node: a time for every entry, and its committed log for
//! `cltraft archive`.
//!
//! Many commands have a stamp. Of the others, the leader dates one per [`DATE_INTERVAL_MS`]. So a
//! client's write is less than that much later than the last time before it in the log.
//!
//! The archiver pulls, and the node keeps nothing for it. An archiver that falls behind the log on disk
//! takes a snapshot instead, so a slow one costs the cluster no memory and no disk space.

use super::requests::overloaded;
use super::{BackupTicket, Node, Origin};
use crate::kv::{Answer, BackupPart, Command, LEVEL_9};
use crate::payload::put_payload;
use crate::raft::{Entry, Index, Term, number};
use crate::util::codec::{put_sized, put_u64};
use std::ops::RangeInclusive;

/// In a request for a piece of a backup, this term names the log. No snapshot has it.
pub(crate) const LOG_TERM: Term = 0;
/// An answer has entries up to about this many bytes, and at least one.
pub(crate) const LOG_PIECE_BYTES: usize = 1 << 20;
const DATE_INTERVAL_MS: u64 = 100;

#[derive(Debug, Default)]
pub(super) struct Archiving {
    /// The time from which the next entry is dated. `None`: none is.
    next_date_ms: Option<u64>,
    /// The time up to which an archiver last said that it has stored everything.
    complete_ms: u64,
    /// Requests for entries that were gone.
    gaps: u64,
}

impl Node {
    #[cfg(feature = "server")]
    pub(crate) fn date_entries(&mut self) {
        self.archiving.next_date_ms = Some(0);
    }

    /// 0 if no archiver has asked this process.
    #[cfg(feature = "server")]
    pub(crate) fn archive_complete_ms(&self) -> u64 {
        self.archiving.complete_ms
    }

    #[cfg(feature = "server")]
    pub(crate) fn archive_gaps(&self) -> u64 {
        self.archiving.gaps
    }

    /// The time that the envelope of this command has to carry, if any.
    #[inline]
    pub(super) fn date_for(&mut self, command: &[u8], now_ms: u64) -> Option<u64> {
        // The time may have been set back since the last date.
        let is_due =
            |next_ms: &&mut u64| !(1..=DATE_INTERVAL_MS).contains(&next_ms.wrapping_sub(now_ms));
        let next_ms = self.archiving.next_date_ms.as_mut().filter(is_due)?;
        if self.raft.membership().level < LEVEL_9 || Command::stamp_in(command).is_some() {
            return None;
        }
        *next_ms = now_ms + DATE_INTERVAL_MS;
        Some(now_ms)
    }

    /// Answers a request for the log, unless that has to read the disk. Only a leader that has caught up
    /// answers, because an archiver takes an answer without entries for proof that it lacks none.
    pub(super) fn answer_archiver(
        &mut self,
        origin: Origin,
        first: Index,
        complete_ms: u64,
    ) -> bool {
        if !self.raft.is_leader() {
            self.fail_not_leader(origin);
            return true;
        }
        if self.raft.log().term_at(self.machine.applied()) != Some(self.raft.term()) {
            let what = "the leader has not applied its log yet".to_owned();
            self.answer(origin, Answer::Failed(overloaded(what)));
            return true;
        }
        // A later time is from before the cluster's time was set back.
        let times = [self.archiving.complete_ms, complete_ms].into_iter();
        self.archiving.complete_ms =
            times.filter(|ms| *ms <= self.now_ms()).max().unwrap_or(self.now_ms());
        let wanted = if first == 0 { 0..0 } else { first..self.machine.applied() + 1 };
        if !wanted.is_empty() && self.raft.log().get(first).is_none() {
            return false;
        }
        let answer = self.log_piece(wanted.map_while(|index| self.raft.log().get(index)));
        self.answer(origin, answer);
        true
    }

    /// The entries to read from the disk for an archiver.
    pub(crate) fn applied_from(&self, first: Index) -> RangeInclusive<Index> {
        first..=self.machine.applied()
    }

    /// Answers an archiver with what the disk had. "Begun" tells it to begin with a snapshot.
    pub(crate) fn log_read_for_archiver(&mut self, ticket: BackupTicket, entries: &[Entry]) {
        let answer = if entries.is_empty() {
            self.archiving.gaps += 1;
            let (index, leader) = (self.machine.applied(), number(self.raft.id()));
            Answer::Backup { part: BackupPart::Begun, index, leader }
        } else {
            self.log_piece(entries.iter())
        };
        self.answer(ticket.0, answer);
    }

    /// The cluster's id and its time, and then the term and the payload of each entry.
    fn log_piece<'a>(&self, entries: impl Iterator<Item = &'a Entry>) -> Answer {
        let mut bytes = Vec::new();
        put_u64(&mut bytes, self.machine.membership().cluster_id);
        put_u64(&mut bytes, self.now_ms());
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
}
