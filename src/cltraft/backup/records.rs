//! Sends keys of every type and database to a running cluster, as the records that
//! `kv/bulk_load/intake.rs` describes. One entry is in flight at a time, because their order matters.

use super::super::commands::CliError;
use super::load::{Loading, SendStep};
use raftkv_client::Client;
use raftkv_kv::collections::{Collection, Pair};
use raftkv_kv::redis::Db;
use raftkv_kv::{
    Data, Destination, LOADED_RECORDS_MAX, Limits, Load, LoadStep, OnExisting, Record, SavedKey,
};

/// The size of one entry, in bytes, unless the limits of the cluster are lower. A longer record goes
/// alone.
const BATCH_BYTES_MAX: usize = 256 * 1024;
/// A value is cut into parts of the longest value that the cluster accepts, but into none below this, in
/// bytes. So the values of small hashes are never cut.
const PART_BYTES_MIN: usize = 32 * 1024;

/// Fails, before anything has changed, if the user may not send records.
pub(crate) fn check_permission(client: &mut Client) -> Result<(), CliError> {
    let closed = client.load(Load { id: fastrand::u64(1..), step: LoadStep::Close }.to_bytes());
    closed.map(drop).map_err(|error| CliError::Input(format!("{error}; nothing was done")))
}

/// Only the strings of database 0 have revisions to keep, and other ways into a cluster.
pub(super) fn is_record(saved: &SavedKey) -> bool {
    saved.db > 0 || matches!(saved.data, Data::Collection(_))
}

fn part_bytes(limits: &Limits) -> usize {
    PART_BYTES_MIN.max(limits.value_bytes_max as usize)
}

/// The longest entry that an element needs, in bytes. Unlike its value, its key is never cut.
pub(super) fn longest_record(collection: &Collection, limits: &Limits) -> usize {
    let bytes = |(key, value): Pair<'_>| {
        Record::Element(&key, &value[..value.len().min(part_bytes(limits))]).growth_bytes()
    };
    collection.iter(0..collection.len()).map(bytes).max().unwrap_or(0)
}

pub(crate) struct RecordSink<'a> {
    send: SendStep<'a>,
    id: u64,
    on_existing: OnExisting,
    limits: Limits,
    sequence: u64,
    /// The next command, and the number of records in it.
    batch: Vec<u8>,
    records: usize,
}

impl<'a> RecordSink<'a> {
    /// The keys get new revisions.
    pub fn open(
        Loading { id }: Loading,
        send: SendStep<'a>,
        limits: Limits,
        on_existing: OnExisting,
    ) -> Result<Self, String> {
        send(Load { id, step: LoadStep::Open }.to_bytes())?;
        Ok(RecordSink { send, id, on_existing, limits, sequence: 0, batch: Vec::new(), records: 0 })
    }

    pub fn add_key(&mut self, saved: &SavedKey) -> Result<(), String> {
        let destination =
            Destination { db: saved.db as Db, key: &saved.key, expires_at: saved.expires_at };
        match &saved.data {
            Data::String(value) => self.add_string(destination, value),
            Data::Collection(collection) => self.add_collection(destination, collection),
        }
    }

    pub fn add_string(&mut self, destination: Destination<'_>, value: &[u8]) -> Result<(), String> {
        self.add(Record::String(destination, value))
    }

    pub fn add_collection(
        &mut self,
        destination: Destination<'_>,
        collection: &Collection,
    ) -> Result<(), String> {
        let part_bytes = part_bytes(&self.limits);
        self.add(Record::Begin(collection.layout()))?;
        for (key, value) in collection.iter(0..collection.len()) {
            let mut parts = value.chunks(part_bytes);
            self.add(Record::Element(&key, parts.next().unwrap_or_default()))?;
            parts.try_for_each(|part| self.add(Record::More(part)))?;
        }
        self.add(Record::End(destination))
    }

    fn add(&mut self, record: Record<'_>) -> Result<(), String> {
        let bytes_max = BATCH_BYTES_MAX.min(self.limits.command_bytes_max());
        if self.records == LOADED_RECORDS_MAX
            || self.batch.len() + record.growth_bytes() > bytes_max
        {
            self.flush()?;
        }
        if self.records == 0 {
            self.sequence += 1;
            let (sequence, on_existing) = (self.sequence, self.on_existing);
            let step = LoadStep::Records { sequence, on_existing, records: Vec::new() };
            self.batch = Load { id: self.id, step }.to_bytes();
        }
        record.encode(&mut self.batch);
        self.records += 1;
        Ok(())
    }

    /// Sends all that was added.
    pub fn flush(&mut self) -> Result<(), String> {
        match std::mem::take(&mut self.records) {
            0 => Ok(()),
            _ => (self.send)(std::mem::take(&mut self.batch)),
        }
    }

    /// Only needed outside a load. The cluster drops a collection that is not whole.
    pub(super) fn close(self) -> Result<(), String> {
        (self.send)(Load { id: self.id, step: LoadStep::Close }.to_bytes())
    }
}
