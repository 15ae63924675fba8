//! Puts a new data directory in the place of the node's own, which gets the name `NAME.replaced-N`.

use super::receipt::cannot;
use crate::complain;
use raftkv_takeover::TakeoverPlan;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// A service that is seeded before each start would otherwise fill its disk.
const REPLACED_DIRECTORIES_MAX: usize = 2;

fn parent_of(data_dir: &Path) -> &Path {
    data_dir.parent().filter(|it| *it != Path::new("")).unwrap_or(Path::new("."))
}

/// Whether the data directory is an ordinary one beside Redis's files, and so a part of their volume.
pub(super) fn is_possible(TakeoverPlan { files, data_dir, .. }: &TakeoverPlan) -> bool {
    let found = (data_dir.symlink_metadata(), parent_of(data_dir).metadata(), files.dir.metadata());
    let (Ok(own), Ok(parent), Ok(dir)) = found else { return false };
    own.is_dir()
        && own.dev() == dir.dev()
        && own.ino() != dir.ino()
        && (parent.dev(), parent.ino()) == (dir.dev(), dir.ino())
}

/// Where the new directory is made.
pub(super) fn next_directory(data_dir: &Path) -> PathBuf {
    data_dir.with_added_extension("unfinished-takeover")
}

fn replaced_directory(data_dir: &Path, number: u64) -> PathBuf {
    data_dir.with_added_extension(format!("replaced-{number}"))
}

/// Rising. A directory that somebody has renamed is not among them.
fn replaced_numbers(data_dir: &Path) -> Vec<u64> {
    let number_of = |entry: fs::DirEntry| {
        let name = entry.file_name();
        let number: u32 = name.to_str()?.rsplit_once('-')?.1.parse().ok()?;
        let path = replaced_directory(data_dir, number.into());
        (path.file_name()? == name).then_some(u64::from(number))
    };
    let entries = fs::read_dir(parent_of(data_dir)).into_iter().flatten().flatten();
    let mut numbers: Vec<_> = entries.filter_map(number_of).collect();
    numbers.sort_unstable();
    numbers
}

pub(super) fn discard(dir: &Path) -> Result<(), String> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(cannot("remove", dir, &error)),
        _ => Ok(()),
    }
}

fn rename(from: &Path, to: &Path) -> Result<(), String> {
    let renamed = fs::rename(from, to).and_then(|()| File::open(parent_of(to))?.sync_all());
    renamed.map_err(|error| cannot("rename", from, &error))
}

/// The next directory must be complete.
pub(super) fn exchange(data_dir: &Path) -> Result<(), String> {
    let numbers = replaced_numbers(data_dir);
    let kept = replaced_directory(data_dir, numbers.last().map_or(1, |last| last + 1));
    rename(data_dir, &kept)?;
    let (dir, kept) = (data_dir.display(), kept.display());
    complain(&format!(
        "warning: the node's earlier data are now in {kept}. To go back to them, stop the node, move \
         {dir} and Redis's files away, and run: mv {kept} {dir}"
    ));
    rename(&next_directory(data_dir), data_dir)?;
    for number in numbers.into_iter().rev().skip(REPLACED_DIRECTORIES_MAX - 1) {
        let oldest = replaced_directory(data_dir, number);
        match discard(&oldest) {
            Ok(()) => complain(&format!("{} is removed", oldest.display())),
            Err(why) => complain(&format!("warning: {why}")),
        }
    }
    Ok(())
}

/// A crash between the two renames of [`exchange`] leaves no data directory. A new one would lack the
/// users.
pub(super) fn complete_interrupted(data_dir: &Path) -> Result<(), String> {
    let next = next_directory(data_dir);
    if data_dir.symlink_metadata().is_err() && next.is_dir() {
        rename(&next, data_dir)?;
    }
    Ok(())
}
