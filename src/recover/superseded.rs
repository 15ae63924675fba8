//! What a node has learned of a recovery of its cluster (`server/peers/superseded.rs` has the rule). The
//! record is a file, so that it outlasts restarts, and so that `srvraft recover` can refuse to make yet
//! another cluster while the node is stopped.
//!
//! The file has one member's name per line. Its own name says whether the cluster has gone on, so one
//! rename records that.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

const SUPERSEDED: &str = "recover.superseded";
const DIVERGED: &str = "recover.diverged";
const UNFINISHED: &str = "recover.superseded.tmp";
/// Stands for the name in an empty file, which a crash of release 0.8.0 may have left.
pub const UNKNOWN_MEMBER: &str = "another member";

#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Record {
    /// The members at whose addresses a recovered cluster has answered. Empty: there is no file.
    pub recovered: BTreeSet<String>,
    /// The node's own cluster has committed an entry since.
    pub has_gone_on: bool,
}

impl Record {
    pub fn read(data_dir: &Path) -> Record {
        let read = |has_gone_on| {
            let bytes = fs::read(file(data_dir, has_gone_on)).ok()?;
            let text = String::from_utf8_lossy(&bytes);
            let mut recovered = BTreeSet::new();
            recovered.extend(text.trim().lines().map(str::to_owned));
            if recovered.is_empty() {
                recovered.insert(UNKNOWN_MEMBER.to_owned());
            }
            Some(Record { recovered, has_gone_on })
        };
        read(false).or_else(|| read(true)).unwrap_or_default()
    }

    /// The record is durable when this returns.
    pub fn write(&self, data_dir: &Path) -> io::Result<()> {
        let path = self.path(data_dir);
        unless_missing(fs::rename(file(data_dir, !self.has_gone_on), &path))?;
        if self.recovered.is_empty() {
            unless_missing(fs::remove_file(path))?;
        } else {
            let unfinished = data_dir.join(UNFINISHED);
            fs::write(&unfinished, self.names("\n"))?;
            File::open(&unfinished)?.sync_all()?;
            fs::rename(unfinished, path)?;
        }
        File::open(data_dir)?.sync_all()
    }

    pub fn path(&self, data_dir: &Path) -> PathBuf {
        file(data_dir, self.has_gone_on)
    }

    pub fn names(&self, separator: &str) -> String {
        self.recovered.iter().map(String::as_str).collect::<Vec<_>>().join(separator)
    }
}

fn file(data_dir: &Path, has_gone_on: bool) -> PathBuf {
    data_dir.join(if has_gone_on { DIVERGED } else { SUPERSEDED })
}

fn unless_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// # Errors
///
/// Why this directory must not be recovered.
pub fn check(data_dir: &Path) -> Result<(), String> {
    let record = Record::read(data_dir);
    if record.recovered.is_empty() {
        return Ok(());
    }
    Err(format!(
        "this node has met the recovered cluster of {}, and a second recovery would make a second one. \
         To join that cluster, stop this node, move this directory aside, and start the node. Keep the \
         directory: it may have writes that the recovered cluster lacks. If that cluster is gone for \
         good, delete {}; nothing was changed",
        record.names(", "),
        record.path(data_dir).display()
    ))
}
