//! Reads an archive: for a restore, and for `cltraft check`.

use super::catalog::Catalog;
use super::format::PartName;
use super::target::{self, Target};
use crate::cltraft::backup::file::{self, Contents};
use crate::cltraft::backup::history::{History, despite_removals, shown};
use crate::cltraft::command_line::units::format_bytes;
use crate::cltraft::commands::{CliError, To, nothing_done};
use crate::cltraft::progress::ProgressLine;
use crate::cltraft::{Exit, complain};
use crate::json::Object;
use crate::kv::{Envelope, Machine, SnapshotSummary, check_members};
use crate::payload::take_level_mark;
use crate::raft::{Entry, Index, Membership, Position};
use std::io::{self, Cursor, Read};
use std::ops::RangeInclusive;
use std::path::Path;

pub(in crate::cltraft) struct Archive {
    target: Box<dyn Target>,
    catalog: Catalog,
}

/// Joins the parts of a snapshot.
struct PartReader<'a> {
    target: &'a mut dyn Target,
    last: PartName,
    unread: RangeInclusive<u64>,
    part: Cursor<Vec<u8>>,
}

impl Read for PartReader<'_> {
    fn read(&mut self, place: &mut [u8]) -> io::Result<usize> {
        loop {
            let bytes = self.part.read(place)?;
            let Some(number) =
                (bytes == 0 && !place.is_empty()).then(|| self.unread.next()).flatten()
            else {
                return Ok(bytes);
            };
            let name = PartName { number, is_last: number == self.last.number, ..self.last };
            self.part = Cursor::new(self.target.get(&name.to_string()).map_err(io::Error::other)?);
        }
    }
}

impl Archive {
    pub fn open(place: &Path) -> Result<Self, String> {
        let mut target = target::open(place)?;
        let catalog = Catalog::of(&target.list()?);
        let catalog = catalog.map_err(|what| format!("{} {what}", place.display()))?;
        if catalog.newest_state().is_none() {
            let place = place.display();
            return Err(format!(
                "{place} has neither the log of a node nor an archive with a whole snapshot"
            ));
        }
        Ok(Archive { target, catalog })
    }

    fn read_state<C: Contents>(&mut self, last: PartName) -> Result<(Position, C), String> {
        let (target, part) = (&mut *self.target, Cursor::default());
        let mut parts = PartReader { target, last, unread: 0..=last.number, part };
        let mut progress = ProgressLine::on_stderr();
        let read =
            file::read::<C>(&mut parts, &mut |done, total| progress.bar(done, total, format_bytes));
        progress.end();
        let (header, state) =
            read.map_err(|bad| format!("the snapshot that ends in {last} {bad}"))?;
        if (header.index, state.summary().cluster_id) != (last.state.index, last.state.cluster) {
            return Err(format!("{last} holds another snapshot than its name says"));
        }
        Ok((Position { index: header.index, term: header.term }, state))
    }
}

impl History for Archive {
    fn states(&self) -> Vec<Index> {
        self.catalog.states().map(|it| it.state.index).collect()
    }

    fn load(&mut self, index: Index) -> Result<(Position, Machine), String> {
        let last = self.catalog.states().rfind(|it| it.state.index == index);
        let last = last.expect("the caller has this index from `states`");
        let (position, mut machine) = self.read_state::<Machine>(last)?;
        // An older archiver was shown a lower level than the one at which the nodes applied the log.
        let mut members = Membership::clone(machine.membership());
        take_level_mark(&mut members);
        if members.level != machine.membership().level {
            check_members(&members).map_err(|why| format!("{last}: {why}"))?;
            machine.set_membership(machine.applied_revision(), members.into());
        }
        Ok((position, machine))
    }

    fn entries(&mut self, first: Index) -> Result<Vec<Entry>, String> {
        let Some(log) = self.catalog.log_with(first) else { return Ok(Vec::new()) };
        let mut entries = log.decode(&self.target.get(&log.to_string())?)?;
        entries.retain(|entry| entry.index >= first);
        Ok(entries)
    }

    fn forget_removed(&mut self) -> bool {
        let listed = self.target.list().and_then(|names| Catalog::of(&names));
        let oldest = |catalog: &Catalog| {
            let states = catalog.states().next().map(|it| it.state.index);
            states.map(|index| (index, catalog.logs.first().map_or(Index::MAX, |it| it.first)))
        };
        let pruned = listed.ok().filter(|listed| oldest(listed) > oldest(&self.catalog));
        pruned.map(|catalog| self.catalog = catalog).is_some()
    }

    fn last_index(&self) -> Index {
        self.catalog.ends().map(|(index, _)| index).max().unwrap_or(0)
    }

    fn known_before(&self, time_ms: u64) -> Option<Index> {
        // If a later piece has an earlier time, the time was set back, and only the entries can tell.
        let logs = || self.catalog.logs.iter();
        let last_early = logs().filter(|it| it.time_ms <= time_ms).map(|it| it.last).max();
        let first_late = logs().filter(|it| it.time_ms > time_ms).map(|it| it.last).min();
        let end = first_late.filter(|it| Some(*it) < last_early).unwrap_or(Index::MAX);
        let early = self.catalog.ends().filter(|(index, ms)| *ms <= time_ms && *index < end);
        early.map(|(index, _)| index).max()
    }

    fn known_after(&self, time_ms: u64) -> Index {
        let logs = || self.catalog.logs.iter();
        let last_early = logs().filter(|it| it.time_ms <= time_ms).map(|it| it.last).max();
        logs().map(|it| it.last).filter(|last| Some(*last) > last_early).min().unwrap_or(Index::MAX)
    }
}

/// States that follow each other without a gap, as their first and last index and time.
struct Span {
    indexes: RangeInclusive<Index>,
    from: String,
    until: String,
}

/// The last entry of each piece of the log, and the time of its last write. The time in a piece's name
/// is that of its archiving, which may be much later.
type LastWrites = Vec<(Index, u64)>;

fn spans_of(catalog: &Catalog, writes: &LastWrites) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    for PartName { state, .. } in catalog.states() {
        if spans.last().is_none_or(|span| !span.indexes.contains(&state.index)) {
            let indexes = state.index..=catalog.reach_from(state.index);
            let writes = writes.iter().filter(|(index, _)| indexes.contains(index));
            let until = shown(writes.map(|(_, ms)| *ms).fold(state.time_ms, u64::max));
            spans.push(Span { indexes, from: shown(state.time_ms), until });
        }
    }
    spans
}

fn read_all(archive: &mut Archive) -> Result<LastWrites, String> {
    for last in archive.catalog.states().collect::<Vec<_>>() {
        archive.read_state::<SnapshotSummary>(last)?;
    }
    let (mut progress, pieces) = (ProgressLine::on_stderr(), archive.catalog.logs.len());
    let read = (0..).zip(&archive.catalog.logs).map(|(done, log)| {
        progress.bar_or_log(done, pieces as u64, |count| format!("{count} pieces"));
        let entries = log.decode(&archive.target.get(&log.to_string())?)?;
        let times = entries.iter().filter_map(|entry| Envelope::time_of(&entry.payload));
        Ok((log.last, times.max().unwrap_or(0)))
    });
    let writes = read.collect();
    progress.end();
    writes
}

/// Reads every object, with the memory of one. A gap makes the status 1.
pub(in crate::cltraft) fn check(place: &Path, to: &mut To<'_>) -> Result<Exit, CliError> {
    let mut archive = Archive::open(place).map_err(nothing_done)?;
    let writes = despite_removals(&mut archive, read_all).map_err(nothing_done)?;
    let (states, pieces) =
        (archive.catalog.states().collect::<Vec<_>>(), archive.catalog.logs.len());
    let (spans, cluster) =
        (spans_of(&archive.catalog, &writes), format!("{:016x}", states[0].state.cluster));
    let text = || {
        let head = format!(
            "{}: cluster {cluster}, {} snapshots, {pieces} pieces of log\n",
            place.display(),
            states.len()
        );
        spans.iter().fold(head, |text, Span { indexes, from, until }| {
            let (first, last) = (indexes.start(), indexes.end());
            format!("{text}restores to the indexes {first} to {last}, from {from} to {until}\n")
        })
    };
    let json = || {
        let spans = spans.iter().map(|Span { indexes, from, until }| {
            let span = Object::default().with("first_index", *indexes.start());
            span.with("last_index", *indexes.end()).with("from", from).with("until", until)
        });
        let object = Object::default().with("cluster", &cluster).with("snapshots", states.len());
        object.with("pieces", pieces).with_all("spans", spans)
    };
    to.say(text, json)?;
    let gaps = spans.iter().filter(|span| *span.indexes.end() < archive.last_index());
    let gaps = gaps.inspect(|span| {
        complain(&format!("the archive has a gap after entry {}", span.indexes.end()))
    });
    Ok(if gaps.count() > 0 { Exit::No } else { Exit::Done })
}
