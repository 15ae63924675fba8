//! A node that starts in the directory of a Redis takes over its data, and keeps its files current.
//!
//! The server only notices Redis's files. It then runs the `cltraft` beside it, which has the readers
//! and makes all decisions (`cltraft/import/takeover/`). That happens before the node opens its data
//! directory or any port, so no client sees a part of the data.

mod file_hashes;
mod journal;
mod known_files;
mod newest;
mod other_stores;
mod plan;
mod redis_files;
mod saving;
mod sent_file;
mod stamp;
mod syncs;

pub use file_hashes::FileHashes;
pub use journal::{
    Journal, JournalPlace, JournalReader, JournalRecord, JournalSource, is_earlier_journal,
    is_marked,
};
pub use known_files::{KnownFiles, SAVED_FILES};
pub use newest::{NEWEST_FILE, NewestFiles, NoteOrigin};
pub use plan::TakeoverPlan;
pub use redis_files::RedisFiles;
pub use saving::{COMMENT_START, DISPUTED_FILE, FileKinds, FileSave, comment_on_base};
pub use sent_file::{SentFile, UnlistedFiles};
pub use stamp::is_untouched;
pub use syncs::Syncs;

use nix::spawn::{PosixSpawnAttr, PosixSpawnFileActions, posix_spawnp};
use raftkv_config::Config;
use raftkv_wal::{Disk, FileDisk, holds_snapshot};
use rustix::process::{Pid, WaitOptions, waitpid};
use std::ffi::CStr;
use std::io;
use std::path::Path;

/// The file in the data directory that lists what was taken over. It is written before the data.
pub const RECEIPT_FILE: &str = "takeover";
/// The status with which `cltraft` forbids the start, after it has printed the cause.
pub const EXIT_REFUSED: u8 = 3;

/// Only a new single node goes without a disk. Data that exist are used, whatever the settings say.
#[cold]
pub fn decide_on_disk(config: &mut Config) {
    if !config.redis.keeps_nothing || config.members.len() > 1 || config.subdomain.is_some() {
        config.redis.keeps_nothing = false;
        return;
    }
    let (own, files) = (&config.data_dir, RedisFiles::of(config));
    let found =
        own.symlink_metadata().is_ok().then(|| own.clone()).or_else(|| files.any_existing());
    config.redis.keeps_nothing = found.is_none();
    match found {
        Some(path) => log::info!(
            "{} exists, so the node keeps its data on disk in spite of save \"\"",
            path.display()
        ),
        None => log::info!(
            "with save \"\" and appendonly no, the node keeps nothing on disk, and no other can join it"
        ),
    }
}

/// Returns once the node may start.
///
/// # Errors
///
/// The node would serve other data than Redis's files have.
#[cold]
pub fn run(config: &Config) -> Result<(), String> {
    let files = RedisFiles::of(config);
    other_stores::check_sole_save(config, &files)?;
    other_stores::check_defaults(config, &files.dir)?;
    other_stores::check(&files.dir, &config.data_dir)?;
    let is_mixed = NoteOrigin::of(&config.data_dir) == NoteOrigin::CopyOverLaterFiles;
    let Some(found) = files.any_existing().or(is_mixed.then(|| files.snapshot())) else {
        return Ok(());
    };
    let program = std::env::current_exe().unwrap_or_default().with_file_name("cltraft");
    let why = match execute(&plan::command_line(&program, config, &files, config.redis.databases()))
    {
        Ok(Some(0)) => return Ok(()),
        Ok(Some(status)) if status == i32::from(EXIT_REFUSED) => {
            let dir = files.dir.display();
            return Err(format!("Redis's files in {dir} are not taken over: the cause is above"));
        }
        // It may have been loading a restore, so the node's own data will not do.
        Ok(None) => {
            return Err(format!(
                "Redis's {} is not read: {} was killed, perhaps for lack of memory",
                found.display(),
                program.display()
            ));
        }
        Ok(_) => "has failed, and may be of another version".into(),
        Err(error) => format!("cannot be run: {error}"),
    };
    let what = format!("Redis's {} is not read: {} {why}", found.display(), program.display());
    if is_mixed || !has_own_data(&config.data_dir) {
        return Err(format!("{what}. To start without Redis's data, move its files away"));
    }
    log::warn!("{what}. The node starts with its own data");
    Ok(())
}

/// The files that backup jobs expect to be current. `None`: the node has replaced no Redis.
#[cold]
pub fn files_to_save(config: &Config) -> Option<RedisFiles> {
    let files = RedisFiles::of(config);
    let has_taken_over = || config.data_dir.join(RECEIPT_FILE).exists();
    (config.redis.has_its_defaults || (has_taken_over() && files.any_existing().is_some()))
        .then_some(files)
}

/// Returns the exit status, unless a signal has ended the program. The program gets no environment.
fn execute(mut command_line: &[u8]) -> io::Result<Option<i32>> {
    let mut words = Vec::new();
    while let Ok(word) = CStr::from_bytes_until_nul(command_line) {
        command_line = &command_line[word.count_bytes() + 1..];
        words.push(word);
    }
    let (actions, attributes) = (PosixSpawnFileActions::init()?, PosixSpawnAttr::init()?);
    let child = posix_spawnp::<_, &CStr>(words[0], &actions, &attributes, &words, &[])?;
    let ended = waitpid(Pid::from_raw(child.as_raw()), WaitOptions::empty())?;
    Ok(ended.and_then(|(_, status)| status.exit_status()))
}

/// A takeover that was interrupted leaves its receipt, but no snapshot.
fn has_own_data(data_dir: &Path) -> bool {
    let names = FileDisk::open_existing(data_dir).ok().and_then(|disk| disk.list().ok());
    names.is_some_and(|names| holds_snapshot(&names) || !names.iter().any(|it| it == RECEIPT_FILE))
}
