//! `cltraft rewind`: replays the log of a data directory, to find a mistake and to write a backup of the
//! state before it.

use super::file::BackupWriter;
use super::{LACKS_KEYS, refuse_existing, tell, write_whole};
use crate::cltraft::command_line::backups::{Before, RewindPlan, RewindTarget};
use crate::cltraft::command_line::units::format_bytes;
use crate::cltraft::commands::{CliError, To};
use crate::cltraft::progress::ProgressLine;
use crate::cltraft::{Exit, complain, table};
use crate::json::Object;
use crate::kv::op::Op;
use crate::kv::{
    Command, Envelope, Eviction, FreeBudget, Load, Loader, Machine, RemoveDue, SnapshotSummary,
};
use crate::node::SNAPSHOT_PIECE_BYTES;
use crate::protocol::binary::backup::BackupHeader;
use crate::raft::{Entry, Index, Position};
use crate::util::stamp::{unix_time, utc};
use crate::wal::{SnapshotFile, StoredHistory, StoredSnapshot};
use std::fmt::Display;
use std::io::Write;
use std::time::{Duration, UNIX_EPOCH};

/// An entry that removes so many keys, or so many bytes, is listed whatever its command is.
const LISTED_KEYS_MIN: usize = 100;
const LISTED_BYTES_MIN: usize = 64 * 1024;

/// The state after an entry.
#[derive(Debug, Clone, Copy)]
struct Figures {
    keys: usize,
    bytes: usize,
    clock_ms: u64,
}

impl Figures {
    fn of(machine: &Machine) -> Self {
        let store = machine.store();
        Figures {
            keys: store.total_keys(),
            bytes: store.total_bytes(),
            clock_ms: machine.clock_ms(),
        }
    }
}

fn not_done(why: impl Display) -> CliError {
    CliError::Input(format!("{why}; nothing was done"))
}

fn shown(clock_ms: u64) -> String {
    if clock_ms == 0 {
        "unknown".to_owned()
    } else {
        utc(UNIX_EPOCH + Duration::from_millis(clock_ms))
    }
}

pub(crate) fn rewind(plan: &RewindPlan, to: &mut To<'_>) -> Result<Exit, CliError> {
    if let Some(target) = &plan.target {
        refuse_existing(&target.file, target.force)?;
    }
    let history = StoredHistory::read(&plan.data_dir).map_err(not_done)?;
    if let Some(damage) = &history.damage {
        complain(&format!("the log ends early: {damage}. If its node runs, try again"));
    }
    match &plan.target {
        Some(target) => write_backup(&history, target, to).map(|()| Exit::Done),
        None => list(&history, to)
            .map(|()| if history.damage.is_some() { Exit::No } else { Exit::Done }),
    }
}

/// Returns the state before the entry `end`. `visit` gets each entry, and the figures before and after
/// it.
fn replay(
    history: &StoredHistory,
    end: Index,
    mut visit: impl FnMut(&Entry, Figures, Figures),
) -> Result<Machine, CliError> {
    let mut machine = Machine::default();
    if let Some(snapshot) = &history.snapshot {
        let mut loader = Loader::default();
        for piece in snapshot.pieces() {
            loader.feed(&piece.map_err(not_done)?).map_err(not_done)?;
        }
        machine = loader.finish().map_err(not_done)?;
    }
    let count = history.entries.partition_point(|entry| entry.index < end);
    let (mut progress, mut before) = (ProgressLine::on_stderr(), Figures::of(&machine));
    let replayed = (1..).zip(history.entries.range(..count)).try_for_each(|(done, entry)| {
        machine.apply(entry).map_err(|why| not_done(format!("entry {}: {why}", entry.index)))?;
        // A node frees what an entry has removed over its next turns.
        machine.free_some(FreeBudget::of(usize::MAX, usize::MAX));
        let after = Figures::of(&machine);
        visit(entry, std::mem::replace(&mut before, after), after);
        if done % 1024 == 0 {
            progress.bar(done, count as u64, |entries| entries.to_string());
        }
        Ok(())
    });
    progress.end();
    replayed.map(|()| machine)
}

/// What to call an entry, if it may be a mistake.
fn destruction(entry: &Entry, keys: usize, bytes: usize) -> Option<&'static str> {
    let command = Envelope::command_in(&entry.payload);
    let mut flush = None;
    if let Ok(Command::Write { op, .. }) = Command::decode(command) {
        op.ops().for_each_step(|step| match step.op {
            Op::FlushAll => flush = Some("FLUSHALL"),
            Op::Flush => flush = flush.or(Some("FLUSHDB")),
            Op::Command(it) if it.row.signature.name == "swapdb" => {
                flush = flush.or(Some("SWAPDB"))
            }
            _ => {}
        });
    }
    let is_routine = Command::removes_expired(command)
        || RemoveDue::is_one(command)
        || Eviction::is_one(command);
    let is_large = (keys >= LISTED_KEYS_MIN || bytes >= LISTED_BYTES_MIN) && !is_routine;
    flush.or(is_large.then_some(if Load::is_one(command) {
        "restore or import"
    } else {
        "removal"
    }))
}

fn list(history: &StoredHistory, to: &mut To<'_>) -> Result<(), CliError> {
    let (mut found, mut first_ms) = (Vec::new(), 0);
    let machine = replay(history, Index::MAX, |entry, before, after| {
        first_ms = if first_ms == 0 { after.clock_ms } else { first_ms };
        let (keys, bytes) =
            (before.keys.saturating_sub(after.keys), before.bytes.saturating_sub(after.bytes));
        found.extend(
            destruction(entry, keys, bytes)
                .map(|what| (entry.index, after.clock_ms, what, keys, bytes)),
        );
    })?;
    let (first, last) = (history.base.index + 1, machine.applied());
    let (from, until) = (shown(first_ms), shown(machine.clock_ms()));
    let text = || {
        let head = ["INDEX", "TIME", "ENTRY", "KEYS", "BYTES"].map(str::to_owned).to_vec();
        let rows = found.iter().map(|(index, ms, what, keys, bytes)| {
            vec![
                index.to_string(),
                shown(*ms),
                what.to_string(),
                keys.to_string(),
                format_bytes(*bytes as u64),
            ]
        });
        let rows: Vec<_> = [head].into_iter().chain(rows).collect();
        let listed = if found.is_empty() {
            "none of them is destructive\n".to_owned()
        } else {
            table::aligned(&rows)
        };
        format!("the directory has the entries {first} to {last}, from {from} to {until}\n{listed}")
    };
    let json = || {
        let entries = found.iter().map(|(index, ms, what, keys, bytes)| {
            let entry = Object::default().with("index", *index).with("time", &shown(*ms));
            entry.with("entry", *what).with("keys", *keys).with("bytes", *bytes)
        });
        let object = Object::default().with("first_index", first).with("last_index", last);
        object.with("from", &from).with("until", &until).with_all("destructive", entries)
    };
    to.say(text, json)?;
    Ok(())
}

/// The first entry of this time or a later one. Some entries have no time, such as a plain `SET`.
fn index_at(history: &StoredHistory, time_ms: u64) -> Result<Index, CliError> {
    let (mut earlier, mut later) = (None, None);
    let machine = replay(history, Index::MAX, |entry, before, after| {
        if after.clock_ms >= time_ms {
            later = later.or(Some((entry.index, before.clock_ms, after.clock_ms)));
        } else if after.clock_ms > before.clock_ms {
            earlier = Some(entry.index);
        }
    })?;
    let Some((index, before_ms, after_ms)) = later.filter(|(_, before_ms, _)| *before_ms < time_ms)
    else {
        let covered = format!("its newest time is {}", shown(machine.clock_ms()));
        let why = if later.is_some() { "it begins later" } else { &covered };
        return Err(not_done(format!("the log does not cover {}: {why}", shown(time_ms))));
    };
    let untimed = index - 1 - earlier.unwrap_or(history.base.index);
    if untimed > 0 {
        complain(&format!(
            "the backup includes {untimed} entries that may be newer: they lie between {} and {}",
            shown(before_ms),
            shown(after_ms)
        ));
    }
    Ok(index)
}

fn write_backup(
    history: &StoredHistory,
    target: &RewindTarget,
    to: &mut To<'_>,
) -> Result<(), CliError> {
    let end = match target.before {
        Before::Index(index) => index,
        Before::Time(ms) => index_at(history, ms)?,
    };
    let (base, last) = (history.base.index, history.base.index + history.entries.len() as u64);
    if !(base + 1..=last + 1).contains(&end) {
        return Err(not_done(format!(
            "the directory has the entries {} to {last}, and not {end}",
            base + 1
        )));
    }
    let mut position = history.base;
    let mut machine = replay(history, end, |entry, _, _| {
        position = Position { index: entry.index, term: entry.term }
    })?;
    if machine.membership().is_empty() {
        return Err(not_done(format!("there was no cluster before entry {end}")));
    }
    machine.begin_snapshot();
    let (mut pieces, mut is_whole) = (Vec::new(), false);
    while !is_whole {
        let (piece, is_last) = machine.snapshot_piece(SNAPSHOT_PIECE_BYTES);
        is_whole = is_last;
        pieces.push(piece);
    }
    let file =
        SnapshotFile { position, payload_bytes: pieces.iter().map(|it| it.len() as u64).sum() };
    let header = header_of(file, machine.membership().cluster_id);
    let summary = write_whole(&target.file, "no backup was made", |out, _| {
        write_pieces(out, &header, pieces.into_iter().map(Ok))
    })?;
    Ok(tell(to.output, &target.file.display().to_string(), &header, &summary, to.out)?)
}

fn header_of(
    SnapshotFile { position, payload_bytes }: SnapshotFile,
    cluster_id: u64,
) -> BackupHeader {
    let Position { index, term } = position;
    BackupHeader { cluster_id, index, term, taken_at: unix_time().as_secs(), bytes: payload_bytes }
}

fn write_pieces(
    out: impl Write,
    header: &BackupHeader,
    pieces: impl Iterator<Item = Result<Vec<u8>, CliError>>,
) -> Result<SnapshotSummary, CliError> {
    let mut writer = BackupWriter::begin(out, header)?;
    for piece in pieces {
        writer.add(&piece?)?.map_err(not_done)?;
    }
    let summary = writer.end()?.map_err(not_done)?;
    if summary.is_incomplete {
        Err(not_done(format!("this state {LACKS_KEYS}")))
    } else {
        Ok(summary)
    }
}

/// Writes a node's own snapshot as a backup. The first pass finds the id of its cluster.
pub(super) fn convert_snapshot(snapshot: &StoredSnapshot, out: impl Write) -> Result<(), CliError> {
    let pieces = || snapshot.pieces().map(|piece| piece.map_err(not_done));
    let summary = write_pieces(std::io::sink(), &header_of(snapshot.file(), 0), pieces())?;
    write_pieces(out, &header_of(snapshot.file(), summary.cluster_id), pieces()).map(drop)
}
