//! A backup that a restore reads several times, one key at a time: to verify it, to see whether its keys
//! fit, and to send them. A pipe can be read only once, so its bytes go into a temporary file first.
//! So do those of a node's own snapshot and of a past state, which become a backup on the way.

use super::super::commands::CliError;
use super::super::import::spool::{in_words, temporary_storage};
use super::super::progress::ProgressLine;
use super::file::{BackupReader, BadFile};
use super::rewind::{convert_snapshot, write_state};
use super::{LACKS_KEYS, name_of, open, past_state};
use crate::command_line::backups::{FileName, RestoreOptions, Selection};
use crate::command_line::units::format_bytes;
use raftkv_kv::{KeyStream, SavedKey, SavedState};
use raftkv_protocol::binary::backup::BackupHeader;
use raftkv_wal::StoredSnapshot;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek, Write};

const COPIED_BYTES: usize = 256 * 1024;

trait Rereadable: Read + Seek {}
impl<R: Read + Seek> Rereadable for R {}

pub(super) struct VerifiedBackup {
    /// It stays open, so it does not matter what happens to its name.
    file: Box<dyn Rereadable>,
    name: String,
    header: Option<BackupHeader>,
    /// Visitors see only these keys.
    selection: Selection,
    /// For each of those, in their order: whether visitors still see it.
    narrowed: Option<Vec<bool>>,
}

pub(super) type Visit<'a> = &'a mut dyn FnMut(SavedKey) -> Result<(), String>;

impl VerifiedBackup {
    /// Reads all of the file. Jobs that protected queues held are back in their queues.
    pub fn open(
        file: &FileName,
        options: &RestoreOptions,
        visit: Visit<'_>,
    ) -> Result<(Self, SavedState), CliError> {
        let not_done = |why| CliError::Input(format!("{why}; nothing was done"));
        let name = name_of(file);
        let converted = |convert: &mut dyn FnMut(&mut dyn Write) -> Result<(), CliError>| {
            let mut copy = temporary_storage();
            match convert(&mut copy) {
                Err(CliError::Output(error)) => Err(not_done(in_words(error))),
                other => other.map(|()| Box::new(copy) as Box<dyn Rereadable>),
            }
        };
        let regular = match file {
            FileName::Path(path) if path.is_file() => File::open(path).ok().map(|it| (it, path)),
            _ => None,
        };
        let file = match (past_state(file, options.before)?, regular) {
            (Some((position, mut machine)), _) => {
                converted(&mut |out| write_state(out, position, &mut machine).map(drop))?
            }
            (None, Some((file, path))) => {
                match StoredSnapshot::open(path).map_err(|it| not_done(it.to_string()))? {
                    Some(snapshot) => converted(&mut |out| convert_snapshot(&snapshot, out))?,
                    None => Box::new(file),
                }
            }
            (None, None) => copy_of(&mut open(file)?.0, &name).map_err(not_done)?,
        };
        let selection = options.selection.clone();
        let mut backup = VerifiedBackup { file, name, header: None, selection, narrowed: None };
        let state = backup.read(visit).map_err(not_done)?;
        match state.summary.is_incomplete {
            true => Err(not_done(format!("{} {LACKS_KEYS}", backup.name))),
            false => Ok((backup, state)),
        }
    }

    /// Reads the file again, and shows the progress.
    pub fn for_each_key(&mut self, visit: Visit<'_>) -> Result<(), String> {
        self.read(visit).map(drop)
    }

    /// Hides some of the selected keys from later visitors. `None` shows all of them again.
    pub fn narrow_to(&mut self, keys: Option<Vec<bool>>) {
        self.narrowed = keys;
    }

    fn read(&mut self, visit: Visit<'_>) -> Result<SavedState, String> {
        let mut progress = ProgressLine::on_stderr();
        let state = self.read_with(&mut progress, visit);
        progress.end();
        state
    }

    fn read_with(
        &mut self,
        progress: &mut ProgressLine,
        visit: Visit<'_>,
    ) -> Result<SavedState, String> {
        let bad = |bad: BadFile| format!("{} {bad}", self.name);
        self.file.rewind().map_err(BadFile::Io).map_err(bad)?;
        let mut reader = BackupReader::begin(&mut self.file).map_err(bad)?;
        if *self.header.get_or_insert_with(|| reader.header.clone()) != reader.header {
            return Err(format!("{} was overwritten during the restore", self.name));
        }
        let mut keys = KeyStream::returning_jobs();
        let mut is_shown = self.narrowed.iter().flatten();
        while let Some(piece) = reader.next_piece().map_err(bad)? {
            let ended = keys.feed(&piece).map_err(|malformed| bad(reader.damaged(malformed)))?;
            ended
                .into_iter()
                .filter(|it| self.selection.has(it.db, &it.key))
                .filter(|_| is_shown.next() != Some(&false))
                .try_for_each(&mut *visit)?;
            progress.bar(reader.bytes, reader.header.bytes, format_bytes);
        }
        reader.finish(keys).map_err(bad)
    }
}

fn copy_of(pipe: &mut dyn Read, name: &str) -> Result<Box<dyn Rereadable>, String> {
    let (mut copy, mut piece) = (temporary_storage(), vec![0; COPIED_BYTES]);
    let (mut progress, mut bytes) = (ProgressLine::on_stderr(), 0);
    let copied = loop {
        let written: io::Result<()> = match pipe.read(&mut piece) {
            Ok(0) => break Ok(()),
            Ok(read) => {
                bytes += read as u64;
                copy.write_all(&piece[..read])
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => continue,
            Err(error) => break Err(format!("{name} {}", BadFile::Io(error))),
        };
        if let Err(error) = written {
            break Err(in_words(error));
        }
        progress.line_or_log(|| format!("{} read", format_bytes(bytes)));
    };
    progress.end();
    copied.map(|()| Box::new(copy) as _)
}
