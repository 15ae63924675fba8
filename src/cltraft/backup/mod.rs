//! `cltraft backup`, `check` and `restore`.

pub(super) mod capacity;
mod checks;
mod file;
mod first_folder;
mod functions;
pub(super) mod load;
pub(super) mod records;
mod restore;
mod rotation;
mod window;

use super::commands::Trouble;
use super::progress::ProgressLine;
use super::{Exit, complain, streams};
use crate::client::{BackupSource, Client};
use crate::cltraft::command_line::args::Output;
use crate::cltraft::command_line::backups::FileName;
use crate::cltraft::command_line::units::format_bytes;
use crate::json::Object;
use crate::kv::Machine;
use crate::protocol::binary::backup::BackupHeader;
use crate::util::stamp::unix_time;
use file::BackupWriter;
use std::fmt::Display;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

pub use first_folder::restore_first_folder;
pub use restore::restore;
pub use rotation::backup_and_keep;

/// Takes a backup while the cluster serves.
pub fn backup(
    client: &mut Client,
    file: &FileName,
    force: bool,
    output: Output,
    out: &mut dyn Write,
) -> Result<Exit, Trouble> {
    match file {
        FileName::Standard => {
            // This includes a reader that has exited, because half a backup is an error.
            let trouble = |error: io::Error| {
                Trouble::Input(format!("cannot write standard output: {error}; no backup was made"))
            };
            let (header, machine, _) = take(client, &mut *out).map_err(|error| match error {
                Trouble::Output(error) => trouble(error),
                other => other,
            })?;
            out.flush().and_then(|()| streams::await_reader_of_stdout()).map_err(trouble)?;
            // Standard output has the backup.
            complain(&described("standard output", &header, &machine));
            Ok(Exit::Done)
        }
        FileName::Path(path) => {
            if path.exists() && !force {
                let path = path.display();
                let what =
                    format!("{path} is there already: nothing was done; --force replaces it");
                return Err(Trouble::Input(what));
            }
            let (header, machine) = to_file(client, path, false)?;
            tell(output, &path.display().to_string(), &header, &machine, out)?;
            Ok(Exit::Done)
        }
    }
}

/// The file gets its name only when all of it is on disk. So a file with that name is complete.
/// `read_again`: and was read again.
fn to_file(
    client: &mut Client,
    path: &Path,
    read_again: bool,
) -> Result<(BackupHeader, Machine), Trouble> {
    let mut name = path.as_os_str().to_owned();
    name.push(".tmp");
    let temporary = PathBuf::from(name);
    let trouble = |error: io::Error| {
        Trouble::Input(format!("cannot write {}: {error}; no backup was made", path.display()))
    };
    let write = |client: &mut Client| {
        let file = File::create(&temporary).map_err(trouble)?;
        // Only for `rotation`. Some file systems have no locks.
        let _ = file.try_lock();
        let (header, mut machine, file) = take(client, file).map_err(|error| match error {
            Trouble::Output(error) => trouble(error),
            other => other,
        })?;
        file.sync_all().map_err(trouble)?;
        if read_again {
            // There is not room for both in memory.
            drop(machine);
            machine = read(&FileName::Path(temporary.clone()))?.1;
        }
        fs::rename(&temporary, path).map_err(trouble)?;
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let folder = File::open(parent.unwrap_or(Path::new("."))).map_err(trouble)?;
        folder.sync_all().map_err(trouble)?;
        Ok((header, machine))
    };
    let result = write(client);
    if result.is_err() {
        // The file may not exist.
        let _ = fs::remove_file(&temporary);
    }
    result
}

fn take<W: Write>(client: &mut Client, out: W) -> Result<(BackupHeader, Machine, W), Trouble> {
    let source: BackupSource = client.begin_backup()?;
    let taken_at = unix_time().as_secs();
    let BackupSource { cluster_id, index, term, bytes, .. } = source;
    let header = BackupHeader { cluster_id, index, term, taken_at, bytes };
    let mut writer = BackupWriter::begin(out, &header)?;
    let mut progress = ProgressLine::on_stderr();
    let mut offset = 0;
    let nonsense =
        |what: &str| Trouble::Input(format!("{} sent no sensible snapshot: {what}", source.server));
    while offset < bytes {
        let piece = client.backup_piece(&source, offset)?;
        offset += piece.len() as u64;
        if piece.is_empty() || offset > bytes {
            return Err(nonsense("a piece of it is too short or too long"));
        }
        writer.add(&piece)?.map_err(|malformed| nonsense(malformed.0))?;
        progress.bar(offset, bytes, format_bytes);
    }
    progress.end();
    let (out, machine) = writer.end()?;
    let machine = machine.map_err(|malformed| nonsense(malformed.0))?;
    if machine.applied() != index {
        return Err(nonsense("it is of another index"));
    }
    if machine.is_incomplete() {
        return Err(Trouble::Input(
            "a restore or an import has begun: no backup was made".to_owned(),
        ));
    }
    Ok((header, machine, out))
}

/// Reads a backup from its beginning to its end.
fn read(file: &FileName) -> Result<(BackupHeader, Machine), Trouble> {
    let mut progress = ProgressLine::on_stderr();
    let mut told = |done, total| progress.bar(done, total, format_bytes);
    let name = name_of(file);
    let result = match file {
        FileName::Standard => file::read(&mut io::stdin().lock(), &mut told),
        FileName::Path(path) => {
            let open = File::open(path);
            let mut source =
                open.map_err(|error| Trouble::Input(format!("cannot open {name}: {error}")))?;
            file::read(&mut source, &mut told)
        }
    };
    progress.end();
    let not_done = |what: &dyn Display| Trouble::Input(format!("{name} {what}; nothing was done"));
    match result {
        Ok((_, machine)) if machine.is_incomplete() => {
            Err(not_done(&"was made during a restore or an import, and lacks keys"))
        }
        result => result.map_err(|bad| not_done(&bad)),
    }
}

fn name_of(file: &FileName) -> String {
    match file {
        FileName::Standard => "standard input".to_owned(),
        FileName::Path(path) => path.display().to_string(),
    }
}

/// Whether a file is a whole backup.
pub fn check(file: &FileName, output: Output, out: &mut dyn Write) -> Result<Exit, Trouble> {
    let (header, machine) = read(file)?;
    tell(output, &name_of(file), &header, &machine, out)?;
    Ok(Exit::Done)
}

fn tell(
    output: Output,
    name: &str,
    header: &BackupHeader,
    machine: &Machine,
    out: &mut dyn Write,
) -> io::Result<()> {
    match output {
        Output::Table => writeln!(out, "{}", described(name, header, machine))?,
        Output::Json => writeln!(out, "{}", json(name, header, machine).finish())?,
    }
    out.flush()
}

fn described(name: &str, header: &BackupHeader, machine: &Machine) -> String {
    let store = machine.store();
    format!(
        "{name}: {} keys, {}, digest {:016x}, index {}, cluster {:016x}",
        store.total_keys(),
        format_bytes(header.bytes),
        store.digest(),
        header.index,
        machine.membership().cluster_id
    )
}

fn json(name: &str, header: &BackupHeader, machine: &Machine) -> Object {
    let store = machine.store();
    Object::default()
        .with("file", name)
        .with("keys", store.total_keys() as u64)
        .with("bytes", header.bytes)
        .with("digest", &format!("{:016x}", store.digest()))
        .with("index", header.index)
        .with("term", header.term)
        .with("cluster", &format!("{:016x}", machine.membership().cluster_id))
        .with("taken_at", header.taken_at)
}
