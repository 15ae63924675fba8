//! Loads keys and leases into a running cluster, with their revisions. `restore` and `import` share
//! this, and `kv/load.rs` describes the entries.

use super::super::commands::Trouble;
use super::records::RecordSink;
use crate::client::{Client, ClientConfig, ClientError, ErrorCause, Loaded};
use crate::kv::{ExistingKeys, LOADED_ITEMS_MAX, Load, LoadStep, LoadedKey, LoadedLease};
use crate::raft::Index;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;

/// The size of one entry, in bytes. A longer key goes alone. Every server accepts commands of this size.
const BATCH_BYTES_MAX: usize = 64 * 1024;
/// The bytes of a key in an entry besides the key and its value.
const KEY_OVERHEAD_BYTES: usize = 48;
/// Entries in flight.
const WRITERS: usize = 8;

const TAKEN_OVER: &str = "another restore or import has begun, or somebody has removed all keys";
const RAISE_LIMITS: &str = "Start all nodes with a higher --key-bytes-max or --value-bytes-max";

/// A load that has begun. The cluster is marked as incomplete until [`Loading::run`] has succeeded.
pub(in crate::cltraft) struct Loading {
    id: u64,
}

impl Loading {
    /// Revisions go on above `above`. `None`: the cluster has keys, and nothing was done.
    pub fn begin(
        client: &mut Client,
        above: Index,
        existing: ExistingKeys,
    ) -> Result<Option<Self>, ClientError> {
        let id = fastrand::u64(1..);
        let begun =
            client.load(Load { id, step: LoadStep::Begin { above, existing } }.to_bytes())?;
        Ok((begun == Loaded::Accepted).then_some(Loading { id }))
    }

    /// `fill` passes everything to the sink, and returns the newest revision of its source.
    pub fn run(
        self,
        client: &mut Client,
        config: &ClientConfig,
        fill: impl FnOnce(&mut Sink<'_>) -> Result<Index, String>,
    ) -> Result<(), Trouble> {
        let above = self.write_all(client, config, fill).map_err(incomplete)?;
        match client.load(Load { id: self.id, step: LoadStep::Finish { above } }.to_bytes()) {
            // The caller compares the keys with those of the source.
            Ok(Loaded::Accepted | Loaded::RefusedAgain) => Ok(()),
            Ok(Loaded::Refused) => Err(incomplete(TAKEN_OVER.to_owned())),
            Err(error) => Err(incomplete(error.to_string())),
        }
    }

    fn write_all(
        &self,
        client: &mut Client,
        config: &ClientConfig,
        fill: impl FnOnce(&mut Sink<'_>) -> Result<Index, String>,
    ) -> Result<Index, String> {
        let (sender, receiver) = sync_channel(WRITERS);
        let receiver = Arc::new(Mutex::new(receiver));
        thread::scope(|scope| {
            let spawn = |receiver: Arc<_>| scope.spawn(move || write_batches(config, &receiver));
            let writers: Vec<_> = std::iter::repeat_n(receiver, WRITERS).map(spawn).collect();
            let (leases, batch) = (Vec::new(), Vec::new());
            let has_failed = &|| writers.iter().any(|writer| writer.is_finished());
            let mut sink = Sink { id: self.id, client, sender, has_failed, leases, batch, keys: 0 };
            let filled = fill(&mut sink).and_then(|above| sink.flush().map(|()| above));
            drop(sink);
            let joined = writers.into_iter().map(|it| it.join().expect("writers do not panic"));
            // A writer's error is the reason for that of the sink.
            joined.collect::<Result<(), String>>().and(filled)
        })
    }
}

/// Later writes get revisions above this one.
pub(super) fn raise_revision(client: &mut Client, above: Index) -> Result<(), ClientError> {
    client
        .load(Load { id: fastrand::u64(1..), step: LoadStep::Raise { above } }.to_bytes())
        .map(drop)
}

fn incomplete(why: String) -> Trouble {
    Trouble::Unknown(format!(
        "{why}\nThe cluster may hold a part of the keys, and is marked as incomplete until you run the \
         command again, or remove all keys (FLUSHALL)"
    ))
}

fn write_batches(config: &ClientConfig, batches: &Mutex<Receiver<Vec<u8>>>) -> Result<(), String> {
    let mut client = Client::new(ClientConfig { seed: fastrand::u64(..), ..config.clone() });
    let next = || batches.lock().ok()?.recv().ok();
    std::iter::from_fn(next).try_for_each(|command| write(&mut client, command))
}

pub(super) fn write(client: &mut Client, command: Vec<u8>) -> Result<(), String> {
    let in_words = |error: ClientError| match &error {
        ClientError::NotDone { why: ErrorCause::Rejected(why), .. }
            if why.contains("too large") =>
        {
            format!("{error}\n{RAISE_LIMITS}")
        }
        _ => error.to_string(),
    };
    match client.load(command).map_err(in_words)? {
        Loaded::Accepted => Ok(()),
        Loaded::Refused | Loaded::RefusedAgain => Err(TAKEN_OVER.to_owned()),
    }
}

/// Collects keys and leases into entries. A lease must come before its keys.
pub(in crate::cltraft) struct Sink<'a> {
    id: u64,
    client: &'a mut Client,
    sender: SyncSender<Vec<u8>>,
    has_failed: &'a dyn Fn() -> bool,
    leases: Vec<LoadedLease>,
    /// The next command, and the number of keys in it.
    batch: Vec<u8>,
    keys: usize,
}

impl Sink<'_> {
    /// For keys of every type and database. They get new revisions, and existing keys stay.
    pub fn records(&mut self) -> Result<RecordSink<'_>, String> {
        self.flush()?;
        RecordSink::open(self.client, self.id, false)
    }

    pub fn add_lease(&mut self, lease: LoadedLease) -> Result<(), String> {
        self.leases.push(lease);
        if self.leases.len() == LOADED_ITEMS_MAX { self.flush_leases() } else { Ok(()) }
    }

    pub fn add_key(&mut self, key: &LoadedKey<'_>) -> Result<(), String> {
        let bytes = KEY_OVERHEAD_BYTES + key.key.len() + key.value.len();
        if self.keys == LOADED_ITEMS_MAX || self.batch.len() + bytes > BATCH_BYTES_MAX {
            self.flush()?;
        }
        if self.keys == 0 {
            self.batch = Load { id: self.id, step: LoadStep::Keys(Vec::new()) }.to_bytes();
        }
        key.encode(&mut self.batch);
        self.keys += 1;
        Ok(())
    }

    /// Waits for the answer, so that no key overtakes its lease.
    fn flush_leases(&mut self) -> Result<(), String> {
        if self.leases.is_empty() {
            return Ok(());
        }
        let step = LoadStep::Leases(std::mem::take(&mut self.leases));
        write(self.client, Load { id: self.id, step }.to_bytes())
    }

    fn flush(&mut self) -> Result<(), String> {
        self.flush_leases()?;
        if std::mem::take(&mut self.keys) == 0 {
            return Ok(());
        }
        match (self.has_failed)() || self.sender.send(std::mem::take(&mut self.batch)).is_err() {
            true => Err("a write has failed".to_owned()),
            false => Ok(()),
        }
    }
}
