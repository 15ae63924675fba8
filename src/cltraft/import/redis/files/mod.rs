//! `cltraft import --from-rdb`: reads what Redis keeps on disk.
//!
//! `manifest.rs` finds the files, and `input.rs` opens them. A plain RDB file is read one key at a time
//! (`../snapshot.rs`). An append-only file is an optional RDB file and then commands (`commands.rs`),
//! which `replay.rs` executes in memory.

mod commands;
mod compressed;
mod input;
mod manifest;
mod replay;
mod scripts;
mod state;

pub(in crate::import) use manifest::listed_parts;
pub(in crate::import) use state::read_state;

use super::super::Target;
use super::super::spool::Spool;
use super::snapshot::{self, Counts, RdbSource, Reading};
use super::words::{borrowed, deletes_empty_roots, may_have_older_filters};
use super::{NOT_COPIED, deliver, dry_run};
use crate::backup::name_of;
use crate::command_line::backups::FileName;
use crate::command_line::import::ImportPlan;
use crate::commands::{CliError, To, nothing_done};
use crate::{Exit, complain};
use commands::{AofCommands, AofError};
use input::{FileFormat, InputFile};
use manifest::{Located, has_ending, is_named_as_part, locate};
use raftkv_client::{Client, ClientConfig};
use raftkv_host::stamp::unix_ms;
use raftkv_kv::redis::DATABASES;
use raftkv_kv::{RdbItem, RdbReader, RdbRole};
use raftkv_logging::clean;
use raftkv_node::check_data_fit;
use raftkv_util::json::Object;
use replay::{REWRITE_IF_REMOVED, Replay};
use std::io::{BufReader, Cursor, Read};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

const ONLY_A_PART: &str = "is only one part of an append-only directory, whose other files have the \
    other writes. Name the whole directory, with its manifest";

pub(in crate::import) fn import(
    client: &mut Client,
    config: &ClientConfig,
    file: &FileName,
    plan: &ImportPlan,
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let files = SourceFiles::open(file).map_err(nothing_done)?;
    let (name, target) = (files.name.clone(), Target::for_redis(client, plan)?);
    let (spool, mut counts) = files.read(&target, plan.is_partial).map_err(nothing_done)?;
    counts.plan_merge(client, config, &target)?;
    counts.indexes.note_refused_aliases(client, config).map_err(nothing_done)?;
    if plan.is_dry_run {
        return dry_run::report(&target, &counts, None, to);
    }
    let is_complete = deliver(client, config, plan, &target, spool, &mut counts)?;
    let Counts { copied, refused, expired, .. } = counts;
    to.say(
        || format!("{copied} keys imported from {name}; {refused} refused, {expired} expired\n"),
        || Object::default().with("keys", copied).with("refused", refused).with("expired", expired),
    )?;
    complain(NOT_COPIED);
    Ok(if is_complete { Exit::Done } else { Exit::No })
}

/// Only checks and counts what a takeover would find in the files.
pub(super) fn count(
    file: &FileName,
    target: &Target,
    is_partial: bool,
    accepts_torn_end: bool,
) -> Result<Counts, CliError> {
    let files = SourceFiles::open(file).map_err(nothing_done)?;
    // Redis may go on writing until the swap.
    let files = SourceFiles { versions: Vec::new(), accepts_torn_end, ..files };
    Ok(files.read(target, is_partial).map_err(nothing_done)?.1)
}

/// The length and the modification time of a regular file.
type FileVersion = Option<(u64, SystemTime)>;

fn version_of(path: &Path) -> FileVersion {
    let metadata = path.metadata().ok().filter(|it| it.is_file())?;
    Some((metadata.len(), metadata.modified().ok()?))
}

struct SourceFiles {
    name: String,
    /// All are opened at once, because a rewrite of a running Redis removes them.
    parts: Vec<InputFile>,
    has_manifest: bool,
    /// Why the files are not all that Redis has written, if their names show that.
    lack: Option<String>,
    versions: Vec<(PathBuf, FileVersion)>,
    /// See [`Replaying::accepts_torn_end`].
    accepts_torn_end: bool,
}

impl SourceFiles {
    fn open(file: &FileName) -> Result<Self, String> {
        let mut files = SourceFiles {
            name: name_of(file),
            parts: Vec::new(),
            has_manifest: false,
            lack: None,
            versions: Vec::new(),
            accepts_torn_end: false,
        };
        let FileName::Path(path) = file else {
            files.parts.push(InputFile::open(file)?);
            return Ok(files);
        };
        let paths = match locate(path)? {
            Located::File(path) => {
                files.name = path.display().to_string();
                files.lack =
                    is_named_as_part(&path).then(|| format!("{} {ONLY_A_PART}", files.name));
                vec![path]
            }
            Located::Manifest(manifest) => {
                files.name = manifest.path.display().to_string();
                files.has_manifest = true;
                files.lack = manifest.unlisted_increment().map(|path| {
                    format!(
                        "{} does not list {}. Copy the directory again",
                        files.name,
                        path.display()
                    )
                });
                files.versions.push((manifest.path.clone(), version_of(&manifest.path)));
                manifest.parts
            }
        };
        for path in paths {
            files.versions.push((path.clone(), version_of(&path)));
            let part = InputFile::open(&FileName::Path(path.clone()))?;
            if has_ending(&path, ".rdb") && part.format()? == FileFormat::Empty {
                return Err(format!("{} is no RDB file: it is empty", part.name));
            }
            files.parts.push(part);
        }
        Ok(files)
    }

    fn read(mut self, target: &Target, is_partial: bool) -> Result<(Spool, Counts), String> {
        let (format, now_ms) = (self.parts[0].format()?, unix_ms());
        let is_alone = !self.has_manifest;
        if is_alone && self.lack.is_none() && format == FileFormat::Rdb(RdbRole::Snapshot) {
            let InputFile { name, bytes, length, .. } = &mut self.parts[0];
            return snapshot::read(RdbSource { bytes, name, length: *length, now_ms }, target);
        }
        snapshot::collect(target, now_ms, |reading| {
            let mut replay = Replay::new(now_ms);
            let accepts_torn_end = self.accepts_torn_end;
            let commands = Replaying { accepts_torn_end, ..Replaying::new(reading, &mut replay) }
                .read_parts(self.parts)?;
            match format {
                _ if !is_alone || commands > 0 => {}
                FileFormat::Rdb(RdbRole::Base) => {
                    self.lack = Some(format!("{} {ONLY_A_PART}", self.name))
                }
                FileFormat::Rdb(_) => {}
                FileFormat::Commands | FileFormat::Empty => {
                    return Err(format!("{} is no RDB file, and has no commands", self.name));
                }
            }
            match self.lack {
                Some(why) if is_partial => reading.note_gap(&why),
                Some(why) => return Err(format!("{why}, or accept the loss with --partial")),
                None => {}
            }
            if self.versions.iter().any(|(path, version)| version_of(path) != *version) {
                reading.note_gap("the files have changed during the import: stop Redis first");
            }
            reading.counts.libraries = replay.libraries;
            reading.counts.indexes = replay.indexes;
            replay.store.keys().try_for_each(|key| reading.keep(key))
        })
    }
}

struct Replaying<'a, 'b> {
    reading: &'a mut Reading<'b>,
    replay: &'a mut Replay,
    commands: u64,
    /// A last write that is cut short is no gap, as with Redis's `aof-load-truncated yes`.
    accepts_torn_end: bool,
    memory_limit_bytes: usize,
}

/// Ends a replay with a message before the kernel ends it without one.
fn check_memory(counts: &mut Counts, replay: &Replay, limit_bytes: usize) -> Result<(), String> {
    let bytes = replay.store.bytes();
    counts.peak_bytes = counts.peak_bytes.max(bytes);
    check_data_fit(bytes, bytes, limit_bytes)
}

impl<'a, 'b> Replaying<'a, 'b> {
    fn new(reading: &'a mut Reading<'b>, replay: &'a mut Replay) -> Self {
        Replaying {
            reading,
            replay,
            commands: 0,
            accepts_torn_end: false,
            memory_limit_bytes: usize::MAX,
        }
    }

    /// Returns the number of their commands.
    fn read_parts(&mut self, parts: Vec<InputFile>) -> Result<u64, String> {
        let count = parts.len();
        for (number, part) in (1..).zip(parts) {
            self.read_part(part, number == count)?;
        }
        if self.commands > 0 && self.replay.indexes.loss_count() > 0 {
            self.reading.progress.end();
            complain(&format!(
                "the files have data of search that raftkv lacks. {REWRITE_IF_REMOVED}"
            ));
        }
        Ok(self.commands)
    }

    fn read_part(&mut self, mut part: InputFile, is_last: bool) -> Result<(), String> {
        let mut preamble = RdbReader::of_preamble();
        if let FileFormat::Rdb(_) = part.format()? {
            let InputFile { name, bytes, length, .. } = &mut part;
            let source = RdbSource { bytes, name, length: *length, now_ms: 0 };
            self.reading.read_rdb(source, &mut preamble, |reading, item| {
                match item {
                    RdbItem::Key(key) if key.db < DATABASES => self.replay.store.insert(key),
                    RdbItem::Library(code) => self.replay.add_library(code),
                    RdbItem::Search(item) => _ = self.replay.indexes.take(item),
                    RdbItem::Write { db, words } => {
                        self.replay.db = db;
                        execute(reading, self.replay, &words);
                    }
                    refused => reading.take(refused)?,
                }
                check_memory(&mut reading.counts, self.replay, self.memory_limit_bytes)
            })?;
            self.replay.deletes_empty_roots = deletes_empty_roots(preamble.redis_version());
            self.replay.may_have_older_filters = may_have_older_filters(preamble.redis_version());
        }
        let InputFile { name, bytes, length, .. } = part;
        let bytes = BufReader::new(Cursor::new(preamble.unread()).chain(bytes));
        let mut commands = AofCommands { bytes, offset: preamble.offset() };
        self.replay.db = 0;
        loop {
            let at = commands.offset;
            self.reading.show_progress(at, length);
            let why = match commands.next_transaction() {
                Ok(Some(transaction)) => {
                    self.commands += transaction.len() as u64;
                    transaction.iter().for_each(|words| execute(self.reading, self.replay, words));
                    check_memory(&mut self.reading.counts, self.replay, self.memory_limit_bytes)?;
                    continue;
                }
                Ok(None) => return Ok(()),
                Err(AofError::Truncated) if is_last && self.accepts_torn_end => {
                    complain(&format!(
                        "warning: {name} ends within the write at byte {at}, which is left out"
                    ));
                    return Ok(());
                }
                Err(AofError::Truncated) if is_last => {
                    self.reading.note_gap(&format!(
                        "{name} ends within the write at byte {at}, which is left out. After a crash, \
                         Redis would do the same. Otherwise the file was not copied whole"
                    ));
                    return Ok(());
                }
                Err(AofError::Truncated) => "it ends too early",
                Err(AofError::Damaged) => "the write that begins there makes no sense",
                Err(AofError::Unreadable(error)) => {
                    return Err(format!("cannot read {name}: {error}"));
                }
            };
            return Err(format!("{name} is damaged at byte {at}: {why}"));
        }
    }
}

fn execute(reading: &mut Reading<'_>, replay: &mut Replay, words: &[Vec<u8>]) {
    if let Err(why) = replay.execute(&borrowed(words)) {
        let command = words[..words.len().min(2)].join(&b' ').escape_ascii().to_string();
        let (db, why) = (replay.db, clean(&why));
        reading.note_gap(&format!("cannot replay {command:.200} in database {db}: {why}"));
    }
    for what in replay.left_out.drain(..) {
        reading.leave_out(what);
    }
}
