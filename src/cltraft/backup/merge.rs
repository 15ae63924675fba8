//! Writes the keys of a backup among those of a cluster that goes on serving. Every restore that is no
//! load takes this path: `--merge`, `--keep-existing`, `--db` and `--match`.
//!
//! A survey first finds out which keys the cluster needs. Only those go through the log, so the cost
//! follows the damage. They become new writes, and each appears in one moment. With `--keep-existing`
//! the cluster decides again as it applies a key, so no newer write is lost.

use super::capacity::{Capacity, key_in_words};
use super::load::{Loading, TAKEN_OVER, try_write, write};
use super::records::{RecordSink, is_record};
use super::source::VerifiedBackup;
use super::strings::{StringOutcome, StringSink};
use super::take;
use crate::client::{Client, ClientError};
use crate::cltraft::commands::{CliError, nothing_done};
use crate::cltraft::complain;
use crate::kv::redis::Db;
use crate::kv::{LEVEL_10, Limits, Load, LoadStep, OnExisting, READ_KEYS_MAX, Record, SavedKey};
use crate::raft::Index;
use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap};
use std::io::{self, IsTerminal};
use xxhash_rust::xxh3::xxh3_128_with_seed;

/// The names in one read, in bytes. A longer name goes alone. Every server accepts frames of this size.
const ASKED_BYTES_MAX: usize = 32 * 1024;
/// So many keys are named on a terminal. A file or a pipe gets all of them.
const NAMED_KEYS_MAX: u64 = 100;

/// The keys that were not written, by reason.
#[derive(Default)]
pub(super) struct LeftOut {
    /// The cluster has them just as the backup does.
    pub unchanged: u64,
    pub expired: u64,
    /// The cluster keeps its own.
    pub existing: u64,
    pub of_ended_leases: u64,
}

impl LeftOut {
    pub fn all(&self) -> u64 {
        self.unchanged + self.expired + self.existing + self.of_ended_leases
    }

    fn note_existing(&mut self, db: Db, key: &[u8]) {
        self.existing += 1;
        self.name(db, key, "the cluster keeps its own");
    }

    fn name(&self, db: Db, key: &[u8], why: &str) {
        let named = self.existing + self.of_ended_leases;
        if named <= NAMED_KEYS_MAX || !io::stderr().is_terminal() {
            complain(&format!("left out {}: {why}", key_in_words(db.into(), key)));
        } else if named == NAMED_KEYS_MAX + 1 {
            complain("more keys are left out: 2>FILE gets all of their names");
        }
    }
}

/// What the survey remembers of a key until it has asked the cluster.
struct SurveyedKey {
    db: Db,
    key: Vec<u8>,
    digest: u64,
    has_expired: bool,
}

pub(super) struct Merge {
    /// `--keep-existing`
    keeps_existing: bool,
    /// The cluster tells this user the digests of single keys.
    reads_digests: bool,
    limits: Limits,
    pub left_out: LeftOut,
    /// Of the ordinary writes.
    pub indexes: BTreeSet<Index>,
}

impl Merge {
    pub fn new(capacity: &Capacity, keeps_existing: bool) -> Self {
        let (left_out, indexes) = Default::default();
        Merge { keeps_existing, reads_digests: false, limits: capacity.limits, left_out, indexes }
    }

    /// Narrows the backup down to the keys that have to be written. It changes nothing in the cluster.
    pub fn survey(
        &mut self,
        client: &mut Client,
        capacity: &Capacity,
        backup: &mut VerifiedBackup,
    ) -> Result<(), CliError> {
        self.reads_digests =
            capacity.feature_level() >= Some(LEVEL_10) && client.digests_of(0, Vec::new()).is_ok();
        // Otherwise only a backup of the cluster tells which keys it has.
        let mut present = HashMap::new();
        match (self.reads_digests, self.keeps_existing) {
            (true, _) => {}
            (false, false) => return Ok(()),
            (false, true) => {
                take(client, io::sink(), |it| {
                    present.insert(name_hash(it.db as Db, &it.key), it.digest());
                })?;
            }
        }
        let now_ms = cluster_time_ms(client)?;
        let (mut keys, mut needed) = (Vec::new(), Vec::new());
        let mut decide = |keys: &mut Vec<SurveyedKey>| {
            let names: Vec<_> = keys.iter().map(|it| (it.db, &it.key[..])).collect();
            let in_backup = |&(db, key): &_| present.get(&name_hash(db, key)).map_or(0, |it| *it);
            let found = match self.reads_digests {
                true => look_up(client, &names)?,
                false => names.iter().map(in_backup).collect(),
            };
            needed.extend(keys.drain(..).zip(found).map(|(key, it)| self.needs(&key, it)));
            Ok(())
        };
        let surveyed = backup.for_each_key(&mut |saved| {
            let has_expired = (1..=now_ms).contains(&saved.expires_at);
            let (db, key, digest) = (saved.db as Db, saved.key.to_vec(), saved.digest());
            keys.push(SurveyedKey { db, key, digest, has_expired });
            if keys.len() == READ_KEYS_MAX { decide(&mut keys) } else { Ok(()) }
        });
        surveyed.and_then(|()| decide(&mut keys)).map_err(nothing_done)?;
        backup.narrow_to(Some(needed));
        Ok(())
    }

    /// `found` is the digest of the cluster's key, or 0 if it has none.
    fn needs(&mut self, key: &SurveyedKey, found: u64) -> bool {
        if found == key.digest {
            self.left_out.unchanged += 1;
        } else if key.has_expired && (found == 0 || self.keeps_existing) {
            self.left_out.expired += 1;
        } else if found != 0 && self.keeps_existing {
            self.left_out.note_existing(key.db, &key.key);
        } else {
            return true;
        }
        false
    }

    /// Records have no leases, and not every cluster takes them. Such keys become ordinary writes.
    /// `again` is the option with which the command can be repeated.
    pub fn write(
        &mut self,
        client: &mut Client,
        backup: &mut VerifiedBackup,
        takes_records: bool,
        again: &str,
    ) -> Result<(), CliError> {
        self.write_keys(client, backup, takes_records).map_err(|why| {
            CliError::Unknown(format!(
                "{why}\nSome keys may be restored; run it again with {again}"
            ))
        })
    }

    fn write_keys(
        &mut self,
        client: &mut Client,
        backup: &mut VerifiedBackup,
        takes_records: bool,
    ) -> Result<(), String> {
        let (loading, limits) = (Loading::new(), self.limits);
        let on_existing = match (self.keeps_existing, self.reads_digests) {
            (true, true) => OnExisting::Yield,
            (true, false) => OnExisting::Skip,
            (false, _) => OnExisting::Overwrite,
        };
        let mut strings = StringSink::new(self.keeps_existing);
        let writer = RefCell::new(Writer { client, merge: self, id: loading.id, sequence: 0 });
        let send = &mut |step| writer.borrow_mut().send(step);
        let records = takes_records.then(|| RecordSink::open(loading, send, limits, on_existing));
        let mut records = records.transpose()?;
        let mut filled = backup.for_each_key(&mut |saved| match &mut records {
            Some(records) if saved.lease_ms.is_none() => records.add_key(&saved),
            _ if is_record(&saved) => Err("the backup has changed during the restore".to_owned()),
            _ => writer.borrow_mut().add_string(&mut strings, Some(saved)),
        });
        if let Some(mut records) = records {
            filled = filled.and_then(|()| records.flush());
            filled = filled.and(records.close());
        }
        filled.and_then(|()| writer.borrow_mut().add_string(&mut strings, None))
    }
}

/// The cluster's time decides which keys have expired, and this machine's clock may be wrong.
pub(super) fn cluster_time_ms(client: &mut Client) -> Result<u64, ClientError> {
    Ok(client.expiry(&fastrand::u64(..).to_be_bytes())?.now)
}

fn name_hash(db: Db, key: &[u8]) -> u128 {
    xxh3_128_with_seed(key, db.into())
}

/// For each key its digest, or 0 if the cluster lacks it.
fn look_up(client: &mut Client, mut keys: &[(Db, &[u8])]) -> Result<Vec<u64>, String> {
    let mut found = Vec::new();
    while let Some(&(db, _)) = keys.first() {
        let (mut names, mut bytes) = (Vec::new(), 0);
        for (_, key) in keys.iter().take(READ_KEYS_MAX).take_while(|it| it.0 == db) {
            bytes += key.len();
            if bytes > ASKED_BYTES_MAX && !names.is_empty() {
                break;
            }
            names.push((*key).into());
        }
        keys = &keys[names.len()..];
        found.extend(client.digests_of(db, names).map_err(|it| it.to_string())?);
    }
    Ok(found)
}

/// The key that appears with the last of these records.
fn key_of<'a>(records: &[Record<'a>]) -> Option<(Db, &'a [u8])> {
    match records.last()? {
        Record::String(to, _) | Record::End(to) => Some((to.db, to.key)),
        Record::Begin(_) | Record::Element(..) | Record::More(_) => None,
    }
}

struct Writer<'a> {
    client: &'a mut Client,
    merge: &'a mut Merge,
    id: u64,
    /// Of the last step that was accepted. One step of the sink may become several.
    sequence: u64,
}

impl Writer<'_> {
    fn send(&mut self, step: Vec<u8>) -> Result<(), String> {
        match Load::decode(&step).map_err(|it| it.to_string())?.step {
            LoadStep::Records { on_existing: OnExisting::Yield, records, .. } => {
                self.send_missing(records)
            }
            _ => write(self.client, step),
        }
    }

    /// The cluster refuses a step if a client has made one of its keys since the survey. The step is
    /// then repeated without these keys, so that each of them can be named.
    fn send_missing(&mut self, mut records: Vec<Record<'_>>) -> Result<(), String> {
        while !self.is_accepted(&records, OnExisting::Yield)? {
            let by_key: Vec<_> = records.split_inclusive(|it| key_of(&[*it]).is_some()).collect();
            let keys: Vec<_> = by_key.iter().filter_map(|it| key_of(it)).collect();
            let mut found = look_up(self.client, &keys)?.into_iter();
            let (mut missing, mut unwanted_end) = (Vec::new(), &[][..]);
            for of_key in by_key {
                match key_of(of_key).filter(|_| found.next() != Some(0)) {
                    None => missing.extend_from_slice(of_key),
                    Some((db, key)) => {
                        self.merge.left_out.note_existing(db, key);
                        if !matches!(of_key[0], Record::Begin(_) | Record::String(..)) {
                            unwanted_end = of_key;
                        }
                    }
                }
            }
            // This drops a collection that an earlier step has begun. Only a takeover refuses it.
            if !self.is_accepted(unwanted_end, OnExisting::Skip)? {
                return Err(TAKEN_OVER.to_owned());
            }
            records = missing;
        }
        Ok(())
    }

    fn is_accepted(
        &mut self,
        records: &[Record<'_>],
        on_existing: OnExisting,
    ) -> Result<bool, String> {
        let (sequence, records) = (self.sequence + 1, records.to_vec());
        let step = LoadStep::Records { sequence, on_existing, records };
        let is_accepted = try_write(self.client, Load { id: self.id, step }.to_bytes())?;
        self.sequence += u64::from(is_accepted);
        Ok(is_accepted)
    }

    /// `None` sends the strings that are left.
    fn add_string(&mut self, sink: &mut StringSink, saved: Option<SavedKey>) -> Result<(), String> {
        if saved.as_ref().is_none_or(|it| !sink.has_space_for(it)) {
            let Merge { left_out, indexes, .. } = self.merge;
            let index = sink.flush(self.client, &mut |key, outcome| match outcome {
                StringOutcome::Exists => left_out.note_existing(0, key),
                StringOutcome::LeaseHasEnded => {
                    left_out.of_ended_leases += 1;
                    left_out.name(0, key, "the cluster does not have its lease");
                }
            })?;
            indexes.extend(index);
        }
        if let Some(saved) = saved {
            sink.add(saved);
        }
        Ok(())
    }
}
