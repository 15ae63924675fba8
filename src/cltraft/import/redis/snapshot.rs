//! `cltraft import --from-rdb`, and the first step of `--follow`: reads an RDB file into a [`Spool`]. It
//! holds one key in memory at a time.

use super::super::Target;
use super::super::spool::Spool;
use super::{NOT_COPIED, check_complete, copy_libraries, dry_run};
use crate::client::{Client, ClientConfig};
use crate::cltraft::backup::capacity::{Footprint, KeyFootprint, key_in_words};
use crate::cltraft::backup::records::RecordSink;
use crate::cltraft::backup::{name_of, open};
use crate::cltraft::command_line::backups::FileName;
use crate::cltraft::command_line::import::ImportPlan;
use crate::cltraft::command_line::units::format_bytes;
use crate::cltraft::commands::{CliError, To, nothing_done};
use crate::cltraft::progress::ProgressLine;
use crate::cltraft::{Exit, complain};
use crate::json::Object;
use crate::kv::redis::DATABASES;
use crate::kv::{Data, RdbItem, RdbReader, SavedKey};
use crate::util::stamp::unix_ms;
use std::io::{ErrorKind, Read};

const READ_BYTES: usize = 256 * 1024;
/// So many of the keys that cannot be copied are named. A module may have millions.
const NAMED_REFUSALS_MAX: u64 = 100;

/// Where the bytes of a file come from.
pub(super) struct RdbSource<'a> {
    pub bytes: &'a mut dyn Read,
    /// For messages.
    pub name: &'a str,
    /// `None` if nobody knows it yet.
    pub length: Option<u64>,
    /// What has expired by then is left out.
    pub now_ms: u64,
}

/// What a file has.
#[derive(Default)]
pub(super) struct Counts {
    pub footprint: Footprint,
    pub copied: u64,
    pub refused: u64,
    pub expired: u64,
    /// The code of each library of functions.
    pub libraries: Vec<Vec<u8>>,
}

struct Reading<'a> {
    target: &'a Target,
    sink: RecordSink<'a>,
    progress: ProgressLine,
    now_ms: u64,
    counts: Counts,
}

pub(in crate::cltraft::import) fn import(
    client: &mut Client,
    config: &ClientConfig,
    (file, plan): (&FileName, &ImportPlan),
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let (name, (mut bytes, length)) = (name_of(file), open(file)?);
    let target = Target::for_redis(client, plan)?;
    let source = RdbSource { bytes: &mut bytes, name: &name, length, now_ms: unix_ms() };
    let (spool, counts) = read(source, &target).map_err(nothing_done)?;
    if plan.is_dry_run {
        return dry_run::report(&target, &counts, None, to);
    }
    let Counts { footprint, copied, refused, expired, libraries } = counts;
    if plan.replaces {
        check_complete(refused, plan)?;
    }
    target.begin(client, footprint, 0)?;
    target.loading.run(client, config, |send| spool.replay(send).map(|()| 0))?;
    let lacks_functions = copy_libraries(client, config, &libraries, plan.replaces)?;
    to.say(
        || format!("{copied} keys imported from {name}; {refused} refused, {expired} expired\n"),
        || Object::default().with("keys", copied).with("refused", refused).with("expired", expired),
    )?;
    complain(NOT_COPIED);
    Ok(if refused == 0 && !lacks_functions { Exit::Done } else { Exit::No })
}

pub(super) fn read(source: RdbSource<'_>, target: &Target) -> Result<(Spool, Counts), String> {
    let mut spool = target.spool();
    let keep = &mut |step: Vec<u8>| spool.add(&step);
    let mut reading = Reading {
        target,
        sink: RecordSink::open(target.loading, keep, target.capacity.limits, false)?,
        progress: ProgressLine::on_stderr(),
        now_ms: source.now_ms,
        counts: Counts::default(),
    };
    let read = reading.read_all(source);
    reading.progress.end();
    read.and_then(|()| reading.sink.flush())?;
    let counts = reading.counts;
    if counts.refused > NAMED_REFUSALS_MAX {
        complain(&format!("cannot copy {} more keys", counts.refused - NAMED_REFUSALS_MAX));
    }
    Ok((spool, counts))
}

impl Reading<'_> {
    fn read_all(&mut self, source: RdbSource<'_>) -> Result<(), String> {
        let RdbSource { bytes, name, length, now_ms } = source;
        let (mut reader, mut piece, mut done) = (RdbReader::new(now_ms), vec![0; READ_BYTES], 0);
        loop {
            let read = match bytes.read(&mut piece) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                read => read.map_err(|error| format!("cannot read {name}: {error}"))?,
            };
            done += read as u64;
            match length {
                Some(length) => self.progress.bar_or_log(done, length, format_bytes),
                None => self.progress.line_or_log(|| format!("{} read", format_bytes(done))),
            }
            reader.feed(&piece[..read]);
            while let Some(item) = reader.next_item().map_err(|why| format!("{name} {why}"))? {
                match item {
                    RdbItem::Key(key) => self.keep(key)?,
                    RdbItem::ModuleKey { db, key } => {
                        let key = key_in_words(db, &key);
                        self.refuse(&format!("cannot copy {key}: its type belongs to a module"));
                    }
                    RdbItem::Library(code) => self.counts.libraries.push(code),
                }
            }
            if read == 0 {
                return Ok(());
            }
        }
    }

    fn keep(&mut self, saved: SavedKey) -> Result<(), String> {
        let has_no_fields = matches!(&saved.data, Data::Collection(hash) if hash.is_empty());
        if has_no_fields || (1..=self.now_ms).contains(&saved.expires_at) {
            self.counts.expired += 1;
            return Ok(());
        }
        let checked = if saved.db >= DATABASES {
            let (key, last) = (key_in_words(saved.db, &saved.key), DATABASES - 1);
            Err(format!("cannot copy {key}: the last database is {last}"))
        } else {
            self.target.capacity.check_key(&saved)
        };
        if let Err(why) = checked {
            self.refuse(&why);
            return Ok(());
        }
        self.counts.copied += 1;
        self.counts.footprint.add(KeyFootprint::of(&saved));
        self.sink.add_key(&saved)
    }

    fn refuse(&mut self, why: &str) {
        self.counts.refused += 1;
        if self.counts.refused <= NAMED_REFUSALS_MAX {
            self.progress.end();
            complain(why);
        }
    }
}
