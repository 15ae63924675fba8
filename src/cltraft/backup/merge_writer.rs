//! Writes records among the keys of a cluster that goes on serving. The merges of `restore` and of
//! `import` share this.
//!
//! The records go to the cluster outside a load, and each key appears in one moment. Unless a merge
//! overwrites, the cluster decides as it applies a key whether it has one of that name. So no write of a
//! client is lost, however old the merge's survey is.

use super::load::{Loading, TAKEN_OVER, try_write, write};
use raftkv_client::Client;
use raftkv_kv::redis::Db;
use raftkv_kv::{Load, LoadStep, OnExisting, READ_KEYS_MAX, Record};

/// The names in one read, in bytes. A longer name goes alone. Every server accepts frames of this size.
const ASKED_BYTES_MAX: usize = 32 * 1024;

pub(crate) struct MergeWriter<'a> {
    pub client: &'a mut Client,
    id: u64,
    on_existing: OnExisting,
    /// Of the last step that was accepted. One step of a sink may become several, or none.
    sequence: u64,
}

impl<'a> MergeWriter<'a> {
    pub fn new(client: &'a mut Client, Loading { id }: Loading, overwrites: bool) -> Self {
        let on_existing = if overwrites { OnExisting::Overwrite } else { OnExisting::Yield };
        MergeWriter { client, id, on_existing, sequence: 0 }
    }

    /// Sends a step of a `RecordSink`. `keeps` gets each key that stays as a client has made it.
    pub fn send(
        &mut self,
        step: LoadStep<'_>,
        keeps: &mut dyn FnMut(Db, &[u8]),
    ) -> Result<(), String> {
        let LoadStep::Records { mut records, .. } = step else {
            return write(self.client, Load { id: self.id, step }.to_bytes());
        };
        // The cluster refuses the whole step for one such key. The step is then repeated without these
        // keys, so that each of them can be named.
        while !records.is_empty() && !self.is_accepted(&records, self.on_existing)? {
            if self.on_existing == OnExisting::Overwrite {
                return Err(TAKEN_OVER.to_owned());
            }
            records = self.missing(&records, keeps)?;
        }
        Ok(())
    }

    /// The records of the keys that the cluster lacks.
    fn missing<'r>(
        &mut self,
        records: &[Record<'r>],
        keeps: &mut dyn FnMut(Db, &[u8]),
    ) -> Result<Vec<Record<'r>>, String> {
        let by_key: Vec<_> = records.split_inclusive(|it| key_of(&[*it]).is_some()).collect();
        let keys: Vec<_> = by_key.iter().filter_map(|it| key_of(it)).collect();
        let mut found = look_up(self.client, &keys)?.into_iter();
        let (mut missing, mut unwanted_end) = (Vec::new(), &[][..]);
        for of_key in by_key {
            match key_of(of_key).filter(|_| found.next() != Some(0)) {
                None => missing.extend_from_slice(of_key),
                Some((db, key)) => {
                    keeps(db, key);
                    if !matches!(of_key[0], Record::Begin(_) | Record::String(..)) {
                        unwanted_end = of_key;
                    }
                }
            }
        }
        // This drops a collection that an earlier step has begun. Only a takeover refuses it.
        match self.is_accepted(unwanted_end, OnExisting::Skip)? {
            true => Ok(missing),
            false => Err(TAKEN_OVER.to_owned()),
        }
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
}

/// For each key its digest, or 0 if the cluster lacks it.
pub(super) fn look_up(client: &mut Client, mut keys: &[(Db, &[u8])]) -> Result<Vec<u64>, String> {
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
