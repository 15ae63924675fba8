//! Writes the keys of a backup among those of a cluster that goes on serving. Every restore that is no
//! load takes this path: `--merge`, `--keep-existing`, `--db` and `--match`.
//!
//! A survey first finds out which keys the cluster needs. Only those go through the log, so the cost
//! follows the damage. They become new writes ([`super::merge_writer`]).

use super::capacity::{Capacity, key_in_words};
use super::load::Loading;
use super::merge_writer::{MergeWriter, look_up};
use super::records::{RecordSink, is_record};
use super::source::VerifiedBackup;
use super::strings::{StringOutcome, StringSink};
use crate::commands::{CliError, nothing_done};
use crate::complain;
use raftkv_client::{Client, ClientError};
use raftkv_kv::redis::Db;
use raftkv_kv::{Limits, Load, OnExisting, READ_KEYS_MAX, SavedKey};
use raftkv_raft::Index;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, IsTerminal};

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
    limits: Limits,
    pub left_out: LeftOut,
    /// Of the ordinary writes.
    pub indexes: BTreeSet<Index>,
}

impl Merge {
    pub fn new(capacity: &Capacity, keeps_existing: bool) -> Self {
        let (left_out, indexes) = Default::default();
        Merge { keeps_existing, limits: capacity.limits, left_out, indexes }
    }

    /// Narrows the backup down to the keys that have to be written. It changes nothing in the cluster.
    pub fn survey(
        &mut self,
        client: &mut Client,
        backup: &mut VerifiedBackup,
    ) -> Result<(), CliError> {
        match client.digests_of(0, Vec::new()) {
            Ok(_) => {}
            Err(error) if self.keeps_existing => return Err(error.into()),
            // A user who may not read the digests can still overwrite all keys.
            Err(_) => return Ok(()),
        }
        let now_ms = cluster_time_ms(client)?;
        let (mut keys, mut needed) = (Vec::new(), Vec::new());
        let mut decide = |keys: &mut Vec<SurveyedKey>| {
            let names: Vec<_> = keys.iter().map(|it| (it.db, &it.key[..])).collect();
            let found = look_up(client, &names)?;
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

    /// Records have no leases, and not every user may send them. Such keys become ordinary writes.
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
        let mut strings = StringSink::new(self.keeps_existing);
        let writer = MergeWriter::new(client, loading, !self.keeps_existing);
        let shared = RefCell::new((self, writer));
        let send = &mut |step: Vec<u8>| {
            let (merge, writer) = &mut *shared.borrow_mut();
            let step = Load::decode(&step).map_err(|it| it.to_string())?.step;
            writer.send(step, &mut |db, key| merge.left_out.note_existing(db, key))
        };
        let mut add_string = |saved| {
            let (merge, writer) = &mut *shared.borrow_mut();
            merge.add_string(writer.client, &mut strings, saved)
        };
        let records =
            takes_records.then(|| RecordSink::open(loading, send, limits, OnExisting::Yield));
        let mut records = records.transpose()?;
        let mut filled = backup.for_each_key(&mut |saved| match &mut records {
            Some(records) if saved.lease_ms.is_none() => records.add_key(&saved),
            _ if is_record(&saved) => Err("the backup has changed during the restore".to_owned()),
            _ => add_string(Some(saved)),
        });
        if let Some(mut records) = records {
            filled = filled.and_then(|()| records.flush());
            filled = filled.and(records.close());
        }
        filled.and_then(|()| add_string(None))
    }

    /// `None` sends the strings that are left.
    fn add_string(
        &mut self,
        client: &mut Client,
        sink: &mut StringSink,
        saved: Option<SavedKey>,
    ) -> Result<(), String> {
        if saved.as_ref().is_none_or(|it| !sink.has_space_for(it)) {
            let Merge { left_out, indexes, .. } = self;
            let index = sink.flush(client, &mut |key, outcome| match outcome {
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

/// The cluster's time decides which keys have expired, and this machine's clock may be wrong.
pub(super) fn cluster_time_ms(client: &mut Client) -> Result<u64, ClientError> {
    Ok(client.expiry(&fastrand::u64(..).to_be_bytes())?.now)
}
