//! `cltraft backup`, `check`, `restore`, `rewind` and `export`.

pub(super) mod capacity;
mod checks;
mod export;
pub(super) mod file;
mod first_folder;
mod functions;
pub(super) mod history;
pub(super) mod indexes;
pub(super) mod load;
mod merge;
pub(super) mod merge_writer;
pub(super) mod mistakes;
pub(super) mod new_directory;
mod partial;
mod queues;
pub(super) mod records;
mod restore;
mod rewind;
mod rotation;
mod source;
mod strings;
mod time_search;
mod users;
mod window;

use super::commands::{CliError, nothing_done};
use super::progress::ProgressLine;
use super::{Exit, complain, streams};
use crate::command_line::args::Output;
use crate::command_line::backups::{Before, FileName};
use crate::command_line::units::format_bytes;
use file::{BackupWriter, Contents};
use raftkv_client::{BackupSource, Client};
use raftkv_host::private_files;
use raftkv_host::stamp::unix_time;
use raftkv_kv::{Machine, SavedKey, SnapshotSummary};
use raftkv_protocol::binary::backup::BackupHeader;
use raftkv_raft::Position;
use raftkv_util::json::Object;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

pub use export::export;
pub use first_folder::restore_first_folder;
pub(crate) use load::abort;
pub use restore::restore;
pub(crate) use rewind::rewind;
pub use rotation::backup_and_keep;

const LACKS_KEYS: &str = "was made during a restore or an import, and lacks keys";

/// Takes a backup while the cluster serves.
pub fn backup(
    client: &mut Client,
    file: &FileName,
    force: bool,
    output: Output,
    out: &mut dyn Write,
) -> Result<Exit, CliError> {
    match file {
        FileName::Standard => to_standard_output(out, |out| take(client, out, drop)),
        FileName::Path(path) => {
            refuse_existing(path, force)?;
            let (header, summary) = to_file(client, path, false)?;
            tell(output, &path.display().to_string(), &header, &summary, out)?;
            Ok(Exit::Done)
        }
    }
}

fn to_standard_output(
    out: &mut dyn Write,
    write: impl FnOnce(&mut dyn Write) -> Result<(BackupHeader, SnapshotSummary), CliError>,
) -> Result<Exit, CliError> {
    // This includes a reader that has exited, because half a backup is an error.
    let trouble = |error: io::Error| {
        CliError::Input(format!("cannot write standard output: {error}; no backup was made"))
    };
    let (header, summary) = write(out).map_err(|error| match error {
        CliError::Output(error) => trouble(error),
        other => other,
    })?;
    out.flush().and_then(|()| streams::await_reader_of_stdout()).map_err(trouble)?;
    // Standard output has the backup.
    complain(&described("standard output", &header, &summary));
    Ok(Exit::Done)
}

fn refuse_existing(path: &Path, force: bool) -> Result<(), CliError> {
    match path.exists() && !force {
        true => Err(CliError::Input(format!(
            "{} is there already: nothing was done; --force replaces it",
            path.display()
        ))),
        false => Ok(()),
    }
}

/// The file gets its name only when all of it is on disk. So a file with that name is complete. `write`
/// also gets its temporary name, and `failure` ends the message of an error.
pub(super) fn write_whole<T>(
    path: &Path,
    failure: &str,
    write: impl FnOnce(&File, &Path) -> Result<T, CliError>,
) -> Result<T, CliError> {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    let temporary = PathBuf::from(name);
    let write_and_rename = || {
        let file = private_files::create(&temporary)?;
        // Only for `rotation`. Some file systems have no locks.
        let _ = file.try_lock();
        let written = write(&file, &temporary)?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        File::open(parent.unwrap_or(Path::new(".")))?.sync_all()?;
        Ok(written)
    };
    write_and_rename().map_err(|trouble| {
        // The file may not exist.
        let _ = fs::remove_file(&temporary);
        match trouble {
            CliError::Output(error) => {
                CliError::Input(format!("cannot write {}: {error}; {failure}", path.display()))
            }
            other => other,
        }
    })
}

fn to_file(
    client: &mut Client,
    path: &Path,
    read_again: bool,
) -> Result<(BackupHeader, SnapshotSummary), CliError> {
    write_whole(path, "no backup was made", |file, temporary| {
        let (header, summary) = take(client, file, drop)?;
        if !read_again {
            return Ok((header, summary));
        }
        file.sync_all()?;
        read(&FileName::Path(temporary.to_owned()))
    })
}

fn nonsense(source: &BackupSource, what: &str) -> CliError {
    CliError::Input(format!("{} sent no sensible snapshot: {what}", source.server))
}

/// Passes the pieces of a snapshot to `take`, in their order.
fn fetch(
    client: &mut Client,
    source: &BackupSource,
    mut take: impl FnMut(&[u8]) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let (mut progress, mut offset, mut fetched) = (ProgressLine::on_stderr(), 0, Ok(()));
    while offset < source.bytes && fetched.is_ok() {
        fetched = client.backup_piece(source, offset).map_err(CliError::from).and_then(|piece| {
            offset += piece.len() as u64;
            match piece.is_empty() || offset > source.bytes {
                true => Err(nonsense(source, "a piece of it is too short or too long")),
                false => take(&piece),
            }
        });
        progress.bar(offset, source.bytes, format_bytes);
    }
    progress.end();
    fetched
}

/// Writes a backup to `out`, and shows each of its keys to `visit`.
pub(super) fn take(
    client: &mut Client,
    out: impl Write,
    visit: impl FnMut(SavedKey),
) -> Result<(BackupHeader, SnapshotSummary), CliError> {
    let source = client.begin_backup()?;
    take_from(client, &source, out, visit)
}

pub(super) fn take_from(
    client: &mut Client,
    source: &BackupSource,
    out: impl Write,
    visit: impl FnMut(SavedKey),
) -> Result<(BackupHeader, SnapshotSummary), CliError> {
    take_with_indexes(client, source, out, visit).map(|(header, summary, _)| (header, summary))
}

pub(super) fn take_with_indexes(
    client: &mut Client,
    source: &BackupSource,
    out: impl Write,
    mut visit: impl FnMut(SavedKey),
) -> Result<(BackupHeader, SnapshotSummary, raftkv_kv::Definitions), CliError> {
    let taken_at = unix_time().as_secs();
    let BackupSource { cluster_id, index, term, bytes, .. } = *source;
    let header = BackupHeader { cluster_id, index, term, taken_at, bytes };
    let mut writer = BackupWriter::begin(out, &header)?;
    fetch(client, source, |piece| {
        let keys = writer.add(piece)?.map_err(|wrong| nonsense(source, wrong.0))?;
        keys.into_iter().for_each(&mut visit);
        Ok(())
    })?;
    let definitions = writer.definitions();
    let summary = writer.end()?.map_err(|malformed| nonsense(source, malformed.0))?;
    if summary.applied != index {
        return Err(nonsense(source, "it is of another index"));
    }
    if summary.is_incomplete {
        return Err(CliError::Input(
            "a restore or an import has begun: no backup was made".to_owned(),
        ));
    }
    Ok((header, summary, definitions))
}

/// The bytes of a file, and their number unless it is a pipe.
pub(super) fn open(file: &FileName) -> Result<(Box<dyn Read>, Option<u64>), CliError> {
    let FileName::Path(path) = file else { return Ok((Box::new(io::stdin().lock()), None)) };
    let failed = |error| CliError::Input(format!("cannot open {}: {error}", path.display()));
    let file = File::open(path).map_err(failed)?;
    let length = file.metadata().ok().filter(|it| it.is_file()).map(|it| it.len());
    Ok((Box::new(file), length))
}

/// Reads a backup from its beginning to its end.
fn read<C: Contents>(file: &FileName) -> Result<(BackupHeader, C), CliError> {
    let mut progress = ProgressLine::on_stderr();
    let mut told = |done, total| progress.bar(done, total, format_bytes);
    let name = name_of(file);
    let result = file::read::<C>(&mut open(file)?.0, &mut told);
    progress.end();
    let not_done = |what: &dyn Display| CliError::Input(format!("{name} {what}; nothing was done"));
    match result {
        Ok((_, contents)) if contents.summary().is_incomplete => Err(not_done(&LACKS_KEYS)),
        result => result.map_err(|bad| not_done(&bad)),
    }
}

/// The state that `restore` takes from a data directory or an archive. `None`: `file` is neither.
fn past_state(
    file: &FileName,
    before: Option<Before>,
) -> Result<Option<(Position, Machine)>, CliError> {
    match (history::place_of(file), before) {
        (Some(place), _) => history::state_before(place, before).map(Some).map_err(nothing_done),
        (None, None) => Ok(None),
        (None, Some(_)) => {
            let name = name_of(file);
            Err(nothing_done(format!("--before needs a data directory or an archive, not {name}")))
        }
    }
}

pub(super) fn name_of(file: &FileName) -> String {
    match file {
        FileName::Standard => "standard input".to_owned(),
        FileName::Path(path) => path.display().to_string(),
    }
}

/// Whether a file is a whole backup, or a directory or a URL a whole archive.
pub fn check(file: &FileName, output: Output, out: &mut dyn Write) -> Result<Exit, CliError> {
    if let Some(place) = history::place_of(file) {
        if raftkv_wal::StoredHistory::is_in(place) {
            let place = place.display();
            return Err(nothing_done(format!(
                "{place} is a data directory: cltraft rewind reads it"
            )));
        }
        return super::archive::check(place, &mut super::commands::To { output, out });
    }
    let (header, summary) = read(file)?;
    tell(output, &name_of(file), &header, &summary, out)?;
    Ok(Exit::Done)
}

fn tell(
    output: Output,
    name: &str,
    header: &BackupHeader,
    summary: &SnapshotSummary,
    out: &mut dyn Write,
) -> io::Result<()> {
    match output {
        Output::Table => writeln!(out, "{}", described(name, header, summary))?,
        Output::Json => writeln!(out, "{}", json(name, header, summary).finish())?,
    }
    out.flush()
}

fn described(name: &str, header: &BackupHeader, summary: &SnapshotSummary) -> String {
    format!(
        "{name}: {} keys, {}, digest {:016x}, index {}, cluster {:016x}",
        summary.keys,
        format_bytes(header.bytes),
        summary.digest,
        header.index,
        summary.cluster_id
    )
}

fn json(name: &str, header: &BackupHeader, summary: &SnapshotSummary) -> Object {
    Object::default()
        .with("file", name)
        .with("keys", summary.keys)
        .with("bytes", header.bytes)
        .with("digest", &format!("{:016x}", summary.digest))
        .with("index", header.index)
        .with("term", header.term)
        .with("cluster", &format!("{:016x}", summary.cluster_id))
        .with("taken_at", header.taken_at)
}
