//! Loads keys and leases into a running cluster, with their revisions. `restore` and `import` share
//! this, and `kv/bulk_load/mod.rs` describes the entries.

use super::super::Exit;
use super::super::commands::{CliError, To};
use super::window::Window;
use raftkv_client::{Client, ClientConfig, ClientError, ErrorCause, Loaded};
use raftkv_kv::{ExistingKeys, LOADED_ITEMS_MAX, Load, LoadStep, LoadedKey, LoadedLease};
use raftkv_raft::Index;
use raftkv_util::json::Object;
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread;

/// The size of one entry, in bytes. A longer key goes alone. Every server accepts commands of this size.
const BATCH_BYTES_MAX: usize = 64 * 1024;
/// The bytes of a key in an entry besides the key and its value.
const KEY_OVERHEAD_BYTES: usize = 48;
/// Entries in flight, as far as the [`Window`] allows.
const WRITERS: usize = 8;

pub(super) const TAKEN_OVER: &str =
    "another restore or import has begun, or somebody has ended this one or removed all keys";
const RAISE_LIMITS: &str = "Start all nodes with a higher --key-bytes-max or --value-bytes-max";

/// Takes the next step of a load, as a command.
pub(crate) type SendStep<'a> = &'a mut dyn FnMut(Vec<u8>) -> Result<(), String>;

/// The cluster is marked as incomplete from [`Loading::begin`] until [`Loading::run`] has succeeded.
#[derive(Clone, Copy)]
pub(crate) struct Loading {
    pub id: u64,
}

impl Loading {
    pub fn new() -> Self {
        Loading { id: fastrand::u64(1..) }
    }

    /// Revisions go on above `above`. The cluster holds its clients until the end. Returns false if
    /// the cluster has keys, and nothing was done.
    pub fn begin(
        self,
        client: &mut Client,
        above: Index,
        existing: ExistingKeys,
    ) -> Result<bool, ClientError> {
        let step = LoadStep::Begin { above, existing, is_exclusive: true };
        Ok(client.load(Load { id: self.id, step }.to_bytes())? == Loaded::Accepted)
    }

    /// `fill` sends all steps, and returns the newest revision of its source.
    pub fn run(
        self,
        client: &mut Client,
        config: &ClientConfig,
        fill: impl FnOnce(SendStep<'_>) -> Result<Index, String>,
    ) -> Result<(), CliError> {
        let above = write_all(client, config, fill).map_err(incomplete)?;
        self.finish(client, above)
    }

    pub fn finish(self, client: &mut Client, above: Index) -> Result<(), CliError> {
        match client.load(Load { id: self.id, step: LoadStep::Finish { above } }.to_bytes()) {
            // The caller compares the keys with those of the source.
            Ok(Loaded::Accepted | Loaded::RefusedAgain) => Ok(()),
            Ok(Loaded::Refused) => Err(incomplete(TAKEN_OVER.to_owned())),
            Err(error) => Err(incomplete(error.to_string())),
        }
    }
}

/// `cltraft restore --abort`
pub(crate) fn abort(client: &mut Client, to: &mut To<'_>) -> Result<Exit, CliError> {
    let step = Load { id: fastrand::u64(1..), step: LoadStep::Abort };
    let was_incomplete = client.load(step.to_bytes())? != Loaded::Refused;
    let keys = client.digest().map_err(super::restore::perhaps_done)?.keys;
    let text = || match was_incomplete {
        true => format!(
            "the restore or import has ended, and the cluster serves the {keys} keys that have arrived; \
             restore --keep-existing adds the others\n"
        ),
        false => "no restore or import is incomplete\n".to_owned(),
    };
    to.say(text, || Object::default().with("aborted", was_incomplete).with("keys", keys))?;
    Ok(Exit::Done)
}

/// Steps with keys go to the writers. For all others the answer is awaited, so that no key overtakes its
/// lease, and records keep their order.
pub(crate) fn write_all(
    client: &mut Client,
    config: &ClientConfig,
    fill: impl FnOnce(SendStep<'_>) -> Result<Index, String>,
) -> Result<Index, String> {
    let (sender, receiver) = sync_channel(0);
    let (receiver, window) = (Arc::new(Mutex::new(receiver)), &Window::default());
    thread::scope(|scope| {
        let spawn = |batches: Arc<_>| scope.spawn(move || write_batches(config, &batches, window));
        let writers: Vec<_> = std::iter::repeat_n(receiver, WRITERS).map(spawn).collect();
        let filled = fill(&mut |command| {
            if !Load::is_unordered(&command) {
                return window.admit(command.len(), || write(client, command));
            }
            match writers.iter().any(|it| it.is_finished()) || sender.send(command).is_err() {
                true => Err("a write has failed".to_owned()),
                false => Ok(()),
            }
        });
        drop(sender);
        let joined = writers.into_iter().map(|it| it.join().expect("writers do not panic"));
        // `fill` fails when a writer has failed, so the writer's error comes first.
        joined.collect::<Result<(), String>>().and(filled)
    })
}

/// Later writes get revisions above this one.
pub(super) fn raise_revision(client: &mut Client, above: Index) -> Result<(), ClientError> {
    client
        .load(Load { id: fastrand::u64(1..), step: LoadStep::Raise { above } }.to_bytes())
        .map(drop)
}

pub(crate) fn incomplete(why: String) -> CliError {
    CliError::Unknown(format!(
        "{why}\nThe cluster may hold a part of the keys, and is marked as incomplete. Run the command \
         again, keep that part with `cltraft restore --abort`, or remove all keys (FLUSHALL)"
    ))
}

fn write_batches(
    config: &ClientConfig,
    batches: &Mutex<Receiver<Vec<u8>>>,
    window: &Window,
) -> Result<(), String> {
    let mut client = Client::new(ClientConfig { seed: fastrand::u64(..), ..config.clone() });
    let next = || batches.lock().ok()?.recv().ok();
    std::iter::from_fn(next)
        .try_for_each(|command| window.admit(command.len(), || write(&mut client, command)))
}

pub(super) fn write(client: &mut Client, command: Vec<u8>) -> Result<(), String> {
    if try_write(client, command)? { Ok(()) } else { Err(TAKEN_OVER.to_owned()) }
}

/// Returns whether the step is accepted.
pub(super) fn try_write(client: &mut Client, command: Vec<u8>) -> Result<bool, String> {
    let in_words = |error: ClientError| match &error {
        ClientError::NotDone { why: ErrorCause::Rejected(why), .. }
            if why.contains("too large") =>
        {
            format!("{error}\n{RAISE_LIMITS}")
        }
        _ => error.to_string(),
    };
    Ok(client.load(command).map_err(in_words)? == Loaded::Accepted)
}

/// Collects keys and leases into entries. A lease must come before its keys.
pub(crate) struct KeySink<'a> {
    id: u64,
    send: SendStep<'a>,
    leases: Vec<LoadedLease>,
    /// The next command, and the number of keys in it.
    batch: Vec<u8>,
    keys: usize,
}

impl<'a> KeySink<'a> {
    pub fn new(loading: Loading, send: SendStep<'a>) -> Self {
        KeySink { id: loading.id, send, leases: Vec::new(), batch: Vec::new(), keys: 0 }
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

    fn flush_leases(&mut self) -> Result<(), String> {
        if self.leases.is_empty() {
            return Ok(());
        }
        let step = LoadStep::Leases(std::mem::take(&mut self.leases));
        (self.send)(Load { id: self.id, step }.to_bytes())
    }

    /// Sends all that was added.
    pub fn flush(&mut self) -> Result<(), String> {
        self.flush_leases()?;
        match std::mem::take(&mut self.keys) {
            0 => Ok(()),
            _ => (self.send)(std::mem::take(&mut self.batch)),
        }
    }
}
