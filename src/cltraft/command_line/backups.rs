//! The command lines of `cltraft backup`, `archive`, `restore`, `rewind` and `export`.

use super::undo::{SINCE_HELP, since};
use super::values::{Bytes, bytes, number};
use super::{servers, times};
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use raftkv_kv::RdbFormat;
use raftkv_kv::redis::DATABASES;
use raftkv_raft::Index;
use raftkv_util::duration::parse_duration;
use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

/// As `srvraft --cluster`.
const DEFAULT_CLUSTER: &str = "raftkv";
/// The highest `--keep`.
const BACKUPS_MAX: u64 = 10_000;
const BEFORE_HELP: &str = "the index of an entry, or a time such as 14:05 or '5m ago'";
/// A number without `@` is no Unix time unless it is this near to the present: ten years.
const PLAUSIBLE_AGE_MS: u64 = 3653 * 24 * 3600 * 1000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FileName {
    /// Standard output or input.
    Standard,
    Path(PathBuf),
}

impl From<OsString> for FileName {
    fn from(word: OsString) -> Self {
        if word == "-" { FileName::Standard } else { FileName::Path(word.into()) }
    }
}

/// Where a backup goes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupTo {
    File {
        file: FileName,
        /// Replace an existing file.
        force: bool,
    },
    /// A new file in this folder, which then has `keep` of them at most.
    Folder { folder: PathBuf, keep: usize },
}

parsed_from!(BackupTo, BackupOptions);

#[derive(Args)]
#[command(override_usage = "cltraft backup FILE\n       cltraft backup --keep N DIR")]
struct BackupOptions {
    file: FileName,
    /// replace an existing file
    #[arg(long, conflicts_with = "keep")]
    force: bool,
    /// FILE is a directory: keep the N newest backups in it
    #[arg(long, value_name = "N", value_parser = number::<usize>(1..=BACKUPS_MAX))]
    keep: Option<usize>,
}

impl BackupOptions {
    fn plan(self) -> Result<BackupTo, String> {
        match (self.keep, self.file) {
            (None, file) => Ok(BackupTo::File { file, force: self.force }),
            (Some(_), FileName::Standard) => Err("--keep needs a directory, not '-'".to_owned()),
            (Some(keep), FileName::Path(folder)) => Ok(BackupTo::Folder { folder, keep }),
        }
    }
}

/// What to do with the keys that a cluster has before a restore.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OldKeys {
    /// There may be none.
    Refuse,
    /// They stay, except those that the backup has, too.
    Merge,
    Replace,
}

/// The data folder with which a new cluster begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstFolder {
    pub data_dir: PathBuf,
    /// The node whose folder it is.
    pub name: String,
    /// The name of the cluster.
    pub cluster: String,
    /// How long to wait for the answers of the other founders. `None`: for ever.
    pub patience: Option<Duration>,
    pub before: Option<Before>,
}

#[derive(Debug, PartialEq, Eq)]
pub enum RestoreCommand {
    ToCluster(FileName, OldKeys, RestoreOptions),
    ToFolder(FileName, FirstFolder),
    /// Ends an interrupted restore or import.
    Abort,
}

parsed_from!(RestoreCommand, RestoreArguments);

#[derive(Args)]
#[command(override_usage = "cltraft restore [OPTIONS] FILE\n       cltraft restore --abort")]
struct RestoreArguments {
    #[arg(required_unless_present = "abort")]
    file: Option<FileName>,
    /// remove all keys of the cluster first
    #[arg(long, group = "old_keys")]
    replace: bool,
    /// keep the cluster's keys, and overwrite only those that the backup has, too
    #[arg(long, group = "old_keys")]
    merge: bool,
    #[command(flatten)]
    options: RestoreOptions,
    /// end an interrupted restore or import: serve clients again, with the keys that have arrived
    #[arg(long, conflicts_with_all = ["file", "old_keys", "selection", "before", "with_users"])]
    #[arg(conflicts_with_all = ["data_dir", "name", "cluster"])]
    abort: bool,
    /// write this node's data directory, before a new cluster's first start
    #[arg(long, value_name = "DIR", requires = "name", group = "old_keys")]
    data_dir: Option<PathBuf>,
    /// with --data-dir: the node, such as raft-0
    #[arg(long, value_name = "NODE")]
    name: Option<String>,
    /// with --data-dir: as srvraft --cluster (raftkv)
    #[arg(long, value_name = "TEXT")]
    cluster: Option<String>,
    #[arg(from_global)]
    timeout: Option<Duration>,
}

impl RestoreArguments {
    fn plan(self) -> Result<RestoreCommand, String> {
        let (Some(file), options) = (self.file, self.options) else {
            return Ok(RestoreCommand::Abort);
        };
        let old = match self.merge || options.keeps_existing {
            true => OldKeys::Merge,
            false if options.is_partial() => {
                return Err("--db and --match need --keep-existing or --merge".to_owned());
            }
            false if self.replace => OldKeys::Replace,
            false => OldKeys::Refuse,
        };
        match (self.data_dir, self.name, self.cluster) {
            (None, None, None) => Ok(RestoreCommand::ToCluster(file, old, options)),
            (Some(data_dir), Some(name), cluster) => {
                let cluster = cluster.or_else(|| std::env::var("RAFTKV_CLUSTER").ok());
                let cluster = cluster.unwrap_or_else(|| DEFAULT_CLUSTER.to_owned());
                let (patience, before) = (self.timeout.filter(|it| !it.is_zero()), options.before);
                let folder = FirstFolder { data_dir, name, cluster, patience, before };
                Ok(RestoreCommand::ToFolder(file, folder))
            }
            _ => Err("--name and --cluster belong to --data-dir".to_owned()),
        }
    }
}

#[derive(Debug, PartialEq, Eq, Args)]
pub struct RestoreOptions {
    /// restore only the keys that the cluster lacks
    #[arg(long = "keep-existing", group = "old_keys")]
    pub keeps_existing: bool,
    #[command(flatten)]
    pub selection: Selection,
    #[arg(long, value_name = "WHEN", value_parser = Before::parse, help = BEFORE_HELP)]
    pub before: Option<Before>,
    /// restore users and passwords, even if the cluster has its own
    #[arg(long, conflicts_with_all = ["keeps_existing", "selection"])]
    pub with_users: bool,
}

impl RestoreOptions {
    pub fn is_partial(&self) -> bool {
        self.keeps_existing || self.selection.db.is_some() || self.selection.pattern.is_some()
    }
}

#[derive(Debug, PartialEq, Eq, Args)]
pub struct ExportPlan {
    /// the file; '-' is standard output
    #[arg(long = "rdb")]
    pub file: FileName,
    /// the oldest server that is to load it; Valkey loads redis-7.0 too
    #[arg(long = "for", value_name = "SERVER", value_parser = format(), default_value = "redis-7.0")]
    pub(crate) format: RdbFormat,
    /// replace FILE if it exists
    #[arg(long)]
    pub force: bool,
}

fn format() -> impl TypedValueParser<Value = RdbFormat> {
    let names = PossibleValuesParser::new(["redis-7.0", "redis-7.4", "redis-8.8", "valkey-9"]);
    names.map(|name| match &*name {
        "redis-7.4" => RdbFormat::Redis74,
        "redis-8.8" => RdbFormat::Redis88,
        "valkey-9" => RdbFormat::Valkey9,
        _ => RdbFormat::Redis70,
    })
}

#[derive(Debug, PartialEq, Eq)]
pub struct RewindPlan {
    /// A data directory or an archive.
    pub source: PathBuf,
    /// `None`: the destructive entries are listed.
    pub target: Option<RewindTarget>,
    /// Where that list begins.
    pub since: Option<Before>,
}

#[derive(Debug, PartialEq, Eq)]
pub struct RewindTarget {
    pub before: Before,
    pub file: FileName,
    /// Replace an existing file.
    pub force: bool,
}

parsed_from!(RewindPlan, RewindOptions);

#[derive(Args)]
#[command(override_usage = "cltraft rewind DIR\n       cltraft rewind DIR FILE --before WHEN")]
struct RewindOptions {
    dir: PathBuf,
    #[arg(requires = "before")]
    file: Option<FileName>,
    #[arg(long, value_name = "WHEN", value_parser = Before::parse, help = BEFORE_HELP)]
    #[arg(requires = "file")]
    before: Option<Before>,
    /// replace FILE if it exists
    #[arg(long)]
    force: bool,
    #[arg(long, value_name = "WHEN", value_parser = since, help = SINCE_HELP)]
    #[arg(conflicts_with_all = ["file", "before"])]
    since: Option<Before>,
}

impl RewindOptions {
    fn plan(self) -> Result<RewindPlan, String> {
        let RewindOptions { dir, file, before, force, since } = self;
        let target = file.zip(before).map(|(file, before)| RewindTarget { before, file, force });
        Ok(RewindPlan { source: dir, target, since })
    }
}

/// A place in a log, as it was typed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Before {
    Index(Index),
    /// Milliseconds of Unix time.
    Time(u64),
    /// A number that may be either. [`Before::among`] decides.
    IndexOrTime {
        index: Index,
        time_ms: u64,
    },
}

impl Before {
    /// Reads the value of an option such as `--before`.
    pub fn parse(text: &str) -> Result<Self, String> {
        let now = times::now();
        let time_ms = times::parse(text, &now).map_err(|why| format!("it {why}"));
        let Ok(index) = text.parse() else { return time_ms.map(Before::Time) };
        let now_ms = now.timestamp().as_millisecond() as u64;
        Ok(match time_ms {
            Ok(time_ms) if time_ms.abs_diff(now_ms) < PLAUSIBLE_AGE_MS => {
                Before::IndexOrTime { index, time_ms }
            }
            _ => Before::Index(index),
        })
    }

    /// A number is an index if the log has that entry, and only otherwise a Unix time. The result is
    /// never [`Before::IndexOrTime`].
    pub fn among(self, indexes: RangeInclusive<Index>) -> Self {
        match self {
            Before::IndexOrTime { index, .. } if indexes.contains(&index) => Before::Index(index),
            Before::IndexOrTime { time_ms, .. } => Before::Time(time_ms),
            certain => certain,
        }
    }
}

#[derive(Debug, PartialEq, Eq)]
pub enum ArchiveCommand {
    Follow(ArchivePlan),
    /// Tells the cluster that its archive has ended on purpose.
    End,
}

#[derive(Debug, PartialEq, Eq)]
pub struct ArchivePlan {
    /// A directory or a URL.
    pub target: PathBuf,
    /// How far back a restore can go.
    pub keep_for: Duration,
    pub bytes_max: Option<u64>,
    /// Where it answers probes.
    pub listen: Option<std::net::SocketAddr>,
}

parsed_from!(ArchiveCommand, ArchiveOptions);

#[derive(Args)]
#[command(override_usage = "cltraft archive [OPTIONS] TARGET\n       cltraft archive --ended")]
struct ArchiveOptions {
    /// a directory, or s3://BUCKET/PREFIX
    #[arg(required_unless_present = "ended")]
    target: Option<PathBuf>,
    /// how far back a restore can go
    #[arg(long, value_name = "TIME", value_parser = parse_duration, default_value = "168h")]
    keep_for: Duration,
    /// the oldest moments go beyond this size (the volume's)
    #[arg(long, value_name = "SIZE", value_parser = raftkv_config::parse_size)]
    max_size: Option<usize>,
    /// answer /readyz at this address and port
    #[arg(long, value_name = "ADDR")]
    listen: Option<String>,
    /// tell the cluster that its archive has ended on purpose
    #[arg(long, conflicts_with_all = ["target", "keep_for", "max_size", "listen"])]
    ended: bool,
}

impl ArchiveOptions {
    fn plan(self) -> Result<ArchiveCommand, String> {
        let Some(target) = self.target else { return Ok(ArchiveCommand::End) };
        let (keep_for, bytes_max) = (self.keep_for, self.max_size.map(|it| it as u64));
        if bytes_max.is_some_and(|it| it < 1 << 20) {
            return Err("--max-size must be at least 1MiB".to_owned());
        } else if keep_for < Duration::from_secs(1) {
            return Err("--keep-for must be at least 1s".to_owned());
        }
        let listen = servers::listen(self.listen.as_deref(), &|_| None)?.map(|it| it.address);
        Ok(ArchiveCommand::Follow(ArchivePlan { target, keep_for, bytes_max, listen }))
    }
}

/// Some keys of a backup or a log.
#[derive(Debug, Clone, PartialEq, Eq, Args)]
#[group(id = "selection")]
pub struct Selection {
    /// only this database
    #[arg(long, value_name = "N", value_parser = number::<usize>(0..=DATABASES as u64 - 1))]
    db: Option<usize>,
    /// only the keys that fit this pattern, as in KEYS
    #[arg(long = "match", value_parser = bytes())]
    pattern: Option<Bytes>,
}

impl Selection {
    pub fn has(&self, db: usize, key: &[u8]) -> bool {
        let fits = |pattern: &Vec<u8>| raftkv_kv::glob::matches(pattern, key);
        self.has_database(db) && self.pattern.as_ref().is_none_or(fits)
    }

    pub fn has_database(&self, db: usize) -> bool {
        self.db.is_none_or(|it| it == db)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_number_is_a_time_only_if_the_log_has_no_such_entry() {
        let now = raftkv_host::stamp::unix_time().as_secs();
        let among = |text: String, indexes| Before::parse(&text).unwrap().among(indexes);
        assert_eq!(among("4711".to_owned(), 1..=9), Before::Index(4711));
        assert_eq!(among("1000000000005".to_owned(), 1..=9), Before::Index(1_000_000_000_005));
        assert_eq!(among(format!("{now}"), 1..=9), Before::Time(now * 1000));
        assert_eq!(among(format!("{now}007"), 1..=9), Before::Time(now * 1000 + 7));
        assert_eq!(among(format!("{now}"), 1..=now), Before::Index(now));
        assert_eq!(among(format!("@{now}"), 1..=now), Before::Time(now * 1000));
    }
}
