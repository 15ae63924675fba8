//! `cltraft backup --keep N FOLDER`: a new backup under a name with its time, and no more than N.
//!
//! An old backup goes only after the new one is on disk and was read again. So the last good one always
//! stays. On a full volume the new one fails, and leaves nothing.

use super::super::Exit;
use super::super::commands::CliError;
use super::super::complain;
use super::{tell, to_file};
use crate::command_line::args::Output;
use raftkv_client::Client;
use raftkv_host::stamp::utc;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;
use std::time::SystemTime;

const PREFIX: &str = "raftkv-";
const SUFFIX: &str = ".backup";
/// A name as this command gives it, with a `0` for each digit.
const SHAPE: &str = "raftkv-00000000T000000Z.backup";

pub fn backup_and_keep(
    client: &mut Client,
    folder: &Path,
    keep: usize,
    output: Output,
    out: &mut dyn Write,
) -> Result<Exit, CliError> {
    let trouble = |error: io::Error| {
        CliError::Input(format!("cannot read {}: {error}; no backup was made", folder.display()))
    };
    remove_unfinished(folder).map_err(trouble)?;
    let name = name_at(SystemTime::now());
    let path = folder.join(&name);
    if path.exists() {
        let path = path.display();
        return Err(CliError::Input(format!("{path} is there already: nothing was done")));
    }
    let (header, summary) = to_file(client, &path, true)?;
    tell(output, &path.display().to_string(), &header, &summary, out)?;
    match remove_oldest(folder, &name, keep) {
        Ok(()) => Ok(Exit::Done),
        Err(error) => {
            complain(&format!("{name} is whole, but an older one cannot be removed: {error}"));
            Ok(Exit::No)
        }
    }
}

/// Such as `raftkv-20260701T090500Z.backup`, in UTC.
fn name_at(time: SystemTime) -> String {
    let text = utc(time);
    let seconds = text.split('.').next().expect("a split has a first part");
    let digits: String = seconds.chars().filter(|c| !"-:".contains(*c)).collect();
    format!("{PREFIX}{digits}Z{SUFFIX}")
}

fn is_own(name: &str) -> bool {
    let shape: String = name.chars().map(|c| if c.is_ascii_digit() { '0' } else { c }).collect();
    shape == SHAPE
}

/// Names that end in `end` after one of ours.
fn own_names(folder: &Path, end: &str) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(folder)? {
        let name = entry?.file_name();
        let is_wanted = |name: &&str| name.strip_suffix(end).is_some_and(is_own);
        names.extend(name.to_str().filter(is_wanted).map(str::to_owned));
    }
    names.sort_unstable();
    Ok(names)
}

/// The names sort by time. The new backup stays even if a clock was ahead when others were made.
fn remove_oldest(folder: &Path, new: &str, keep: usize) -> io::Result<()> {
    let mut names = own_names(folder, "")?;
    names.retain(|name| name != new);
    names.truncate((names.len() + 1).saturating_sub(keep));
    names.iter().try_for_each(|name| fs::remove_file(folder.join(name)))
}

/// A killed process leaves its file, and the volume would fill with them. Another process that still
/// writes one has locked it.
fn remove_unfinished(folder: &Path) -> io::Result<()> {
    for name in own_names(folder, ".tmp")? {
        let path = folder.join(name);
        if File::open(&path).is_ok_and(|file| file.try_lock().is_ok()) {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, UNIX_EPOCH};

    #[test]
    fn a_name_tells_the_time_and_only_such_names_are_ours() {
        let name = name_at(UNIX_EPOCH + Duration::from_millis(1_704_067_199_007));
        assert_eq!(name, "raftkv-20231231T235959Z.backup");
        assert!(is_own(&name));
        for other in ["raftkv-2023.backup", "monday.backup", "raftkv-20231231T235959Z.backup.tmp"] {
            assert!(!is_own(other), "{other}");
        }
    }
}
