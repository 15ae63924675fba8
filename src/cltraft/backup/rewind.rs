//! `cltraft rewind`: finds a mistake in the log of a data directory or an archive, and writes a backup
//! of the state before it.

use super::file::BackupWriter;
use super::{
    LACKS_KEYS, history, mistakes, refuse_existing, tell, to_standard_output, write_whole,
};
use crate::Exit;
use crate::command_line::backups::{FileName, RewindPlan};
use crate::commands::{CliError, To};
use raftkv_host::stamp::unix_time;
use raftkv_kv::{Machine, SnapshotSummary};
use raftkv_node::SNAPSHOT_PIECE_BYTES;
use raftkv_protocol::binary::backup::BackupHeader;
use raftkv_raft::Position;
use raftkv_wal::{SnapshotFile, StoredSnapshot};
use std::fmt::Display;
use std::io::Write;

fn not_done(why: impl Display) -> CliError {
    CliError::Input(format!("{why}; nothing was done"))
}

pub(crate) fn rewind(plan: &RewindPlan, to: &mut To<'_>) -> Result<Exit, CliError> {
    let Some(target) = &plan.target else {
        return mistakes::list(
            &mut *history::open(&plan.source).map_err(not_done)?,
            Some(&plan.source),
            plan.since,
            to,
        );
    };
    let state = || history::state_before(&plan.source, Some(target.before)).map_err(not_done);
    let FileName::Path(path) = &target.file else {
        let (position, mut machine) = state()?;
        return to_standard_output(to.out, |out| write_state(out, position, &mut machine));
    };
    refuse_existing(path, target.force)?;
    let (position, mut machine) = state()?;
    let (header, summary) =
        write_whole(path, "no backup was made", |out, _| write_state(out, position, &mut machine))?;
    tell(to.output, &path.display().to_string(), &header, &summary, to.out)?;
    Ok(Exit::Done)
}

/// Writes a state as a backup. Its header has its length, so it is encoded twice.
pub(super) fn write_state(
    out: impl Write,
    position: Position,
    machine: &mut Machine,
) -> Result<(BackupHeader, SnapshotSummary), CliError> {
    let payload_bytes = pieces_of(machine).map(|piece| piece.len() as u64).sum();
    let header =
        header_of(SnapshotFile { position, payload_bytes }, machine.membership().cluster_id);
    let summary = write_pieces(out, &header, pieces_of(machine).map(Ok))?;
    Ok((header, summary))
}

fn pieces_of(machine: &mut Machine) -> impl Iterator<Item = Vec<u8>> {
    machine.begin_snapshot();
    let mut is_whole = false;
    std::iter::from_fn(move || {
        let (piece, is_last) = (!is_whole).then(|| machine.snapshot_piece(SNAPSHOT_PIECE_BYTES))?;
        is_whole = is_last;
        Some(piece)
    })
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
