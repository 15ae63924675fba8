//! Checks and counts the keys of a source on their way into a [`Spool`], and reads them from an RDB
//! file, one key at a time.

use super::super::Target;
use super::super::spool::Spool;
use super::indexes::SourceIndexes;
use super::merge::MergePlan;
use super::new_writes::expand_bitmap;
use crate::backup::capacity::{Footprint, KeyFootprint, key_in_words};
use crate::backup::records::RecordSink;
use crate::command_line::units::format_bytes;
use crate::complain;
use crate::progress::ProgressLine;
use raftkv_kv::redis::DATABASES;
use raftkv_kv::{Data, RdbItem, RdbReader, SavedKey};
use std::collections::BTreeSet;
use std::io::{ErrorKind, Read};

const READ_BYTES: usize = 256 * 1024;
/// So many of the keys that cannot be copied are named. A module may have millions.
const NAMED_REFUSALS_MAX: u64 = 100;

const BLESSINGS: &str = "cannot copy the protection from eviction that BLESS has given to keys. \
    BLESS SCAN lists those keys, and BLESS CLEAR removes it";
const INNER_WRITES: &str = "the file has writes between its keys, because a replica of Valkey has \
    received it from a master that does not fork. Run SAVE in Valkey, and take the new file";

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

/// What a source has.
#[derive(Default)]
pub(super) struct Counts {
    pub footprint: Footprint,
    /// The largest size of the store during a replay.
    pub peak_bytes: usize,
    pub copied: u64,
    pub refused: u64,
    pub expired: u64,
    /// Writes of an append-only file that are left out, and other losses that only `--partial` accepts.
    pub gaps: u64,
    pub merge: MergePlan,
    /// The code of each library of functions.
    pub libraries: Vec<Vec<u8>>,
    pub indexes: SourceIndexes,
}

pub(super) struct Reading<'a> {
    target: &'a Target,
    sink: RecordSink<'a>,
    pub progress: ProgressLine,
    now_ms: u64,
    pub counts: Counts,
    named_refusals: u64,
    unnamed_keys: u64,
    has_blessings: bool,
    /// What [`Reading::leave_out`] has named.
    left_out: BTreeSet<String>,
}

pub(super) fn read(source: RdbSource<'_>, target: &Target) -> Result<(Spool, Counts), String> {
    let reader = &mut RdbReader::new(source.now_ms);
    collect(target, source.now_ms, |reading| reading.read_rdb(source, reader, Reading::take))
}

/// `fill` passes on all keys. What has expired by `now_ms` is left out.
pub(super) fn collect(
    target: &Target,
    now_ms: u64,
    fill: impl FnOnce(&mut Reading<'_>) -> Result<(), String>,
) -> Result<(Spool, Counts), String> {
    let mut spool = target.spool();
    let keep = &mut |step: Vec<u8>| spool.add(&step);
    let mut reading = Reading {
        target,
        sink: RecordSink::open(
            target.loading,
            keep,
            target.capacity.limits,
            raftkv_kv::OnExisting::Yield,
        )?,
        progress: ProgressLine::on_stderr(),
        now_ms,
        counts: Counts::default(),
        named_refusals: 0,
        unnamed_keys: 0,
        has_blessings: false,
        left_out: BTreeSet::new(),
    };
    let read = fill(&mut reading);
    reading.progress.end();
    read.and_then(|()| reading.sink.flush())?;
    let Reading { counts, unnamed_keys, .. } = reading;
    if unnamed_keys > 0 {
        complain(&format!("cannot copy {unnamed_keys} more keys"));
    }
    if counts.gaps > NAMED_REFUSALS_MAX {
        complain(&format!("{} more writes are left out", counts.gaps - NAMED_REFUSALS_MAX));
    }
    Ok((spool, counts))
}

impl Reading<'_> {
    pub fn read_rdb(
        &mut self,
        RdbSource { bytes, name, length, .. }: RdbSource<'_>,
        reader: &mut RdbReader,
        mut visit: impl FnMut(&mut Self, RdbItem) -> Result<(), String>,
    ) -> Result<(), String> {
        let (mut piece, mut done) = (vec![0; READ_BYTES], 0);
        loop {
            let read = match bytes.read(&mut piece) {
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                read => read.map_err(|error| format!("cannot read {name}: {error}"))?,
            };
            done += read as u64;
            self.show_progress(done, length);
            reader.feed(&piece[..read]);
            while let Some(item) = reader.next_item().map_err(|why| format!("{name} {why}"))? {
                let item = self.with_plain_bitmap(item);
                visit(self, item)?;
            }
            if read == 0 || reader.is_at_commands() {
                return Ok(());
            }
        }
    }

    fn with_plain_bitmap(&self, item: RdbItem) -> RdbItem {
        let RdbItem::Bitmap { db, key, bitmap, expires_at } = item else { return item };
        match expand_bitmap(&bitmap, &self.target.capacity.limits) {
            Ok(it) => RdbItem::Key(SavedKey::new(db, key, Data::String(it[..].into()), expires_at)),
            Err(why) => RdbItem::RefusedKey { db, key, why },
        }
    }

    pub fn show_progress(&mut self, done_bytes: u64, length: Option<u64>) {
        match length {
            Some(length) => self.progress.bar_or_log(done_bytes.min(length), length, format_bytes),
            None => self.progress.line_or_log(|| format!("{} read", format_bytes(done_bytes))),
        }
    }

    pub fn take(&mut self, item: RdbItem) -> Result<(), String> {
        match item {
            RdbItem::Key(key) => self.keep(key)?,
            RdbItem::RefusedKey { db, key, why } => {
                let key = key_in_words(db, &key);
                self.refuse(&format!("cannot copy {key}: {why}"), 1);
            }
            RdbItem::Bitmap { .. } => unreachable!("`read_rdb` expands it"),
            RdbItem::Blessing => self.note_blessings(),
            RdbItem::Write { .. } => return Err(INNER_WRITES.to_owned()),
            RdbItem::Library(code) => self.counts.libraries.push(code),
            RdbItem::Search(item) => _ = self.counts.indexes.take(item),
            RdbItem::LeftOut(what) => self.leave_out(what),
        }
        Ok(())
    }

    pub fn keep(&mut self, mut saved: SavedKey) -> Result<(), String> {
        if let Data::Collection(hash) = &mut saved.data {
            while hash.remove_due_field(self.now_ms) {}
        }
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
            self.refuse(&why, 1);
            return Ok(());
        }
        self.counts.copied += 1;
        let footprint = KeyFootprint::of(&saved);
        self.counts.footprint.add(footprint);
        if self.target.merge.is_some() {
            self.counts.merge.add(&saved, footprint);
        }
        self.sink.add_key(&saved)
    }

    pub fn refuse(&mut self, why: &str, keys: u64) {
        self.counts.refused += keys;
        if self.named_refusals < NAMED_REFUSALS_MAX {
            self.named_refusals += 1;
            self.progress.end();
            complain(why);
        } else {
            self.unnamed_keys += keys;
        }
    }

    /// Names a loss that leaves all keys whole, once.
    pub fn leave_out(&mut self, what: String) {
        if !self.left_out.contains(&what) {
            self.progress.end();
            complain(&format!("warning: not copied: {what}"));
            self.left_out.insert(what);
        }
    }

    pub fn note_blessings(&mut self) {
        if !std::mem::replace(&mut self.has_blessings, true) {
            self.note_gap(BLESSINGS);
        }
    }

    pub fn note_gap(&mut self, why: &str) {
        self.counts.gaps += 1;
        if self.counts.gaps <= NAMED_REFUSALS_MAX {
            self.progress.end();
            complain(why);
        }
    }
}
