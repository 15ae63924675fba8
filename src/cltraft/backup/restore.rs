//! `cltraft restore`: writes the keys of a backup into a running cluster, through its log. It does not
//! restore members, sessions and the cluster's id, because they belong to the old cluster.
//!
//! Keys keep their revisions and versions ([`super::load`]). They become new writes instead if they are
//! merged with the keys of a cluster, or if the cluster is too old for a load. Collections and
//! the keys of other databases have no revisions to keep ([`super::records`]).
//!
//! It holds one key of the backup in memory at a time ([`super::source`]).

use super::super::commands::{CliError, nothing_done, unless_enough};
use super::super::table::cell;
use super::super::{Exit, complain};
use super::capacity::Capacity;
use super::checks::{check_fit, check_leases};
use super::functions::{check_functions, restore_functions};
use super::load::{KeySink, Loading, SendStep, raise_revision};
use super::name_of;
use super::partial::merge_records;
use super::queues::{check_queues, restore_queues};
use super::records::{RecordSink, check_support, is_record};
use super::source::VerifiedBackup;
use super::users::BackupUsers;
use super::window::Window;
use crate::client::{Client, ClientConfig, ClientError, Digest, ErrorCause, Written, is_denial};
use crate::cltraft::command_line::args::{Options, Output};
use crate::cltraft::command_line::backups::{FileName, OldKeys};
use crate::cltraft::command_line::units::format_bytes;
use crate::json::Object;
use crate::kv::following::READ_ONLY_REPLICA;
use crate::kv::{
    AddPolicy, Blobs, Data, ExistingKeys, Expiry, KeyStat, LEVEL_9, Lease, LeaseId, Leases, Limits,
    LoadedKey, LoadedLease, OnExisting, READ_KEYS_MAX, Range, Refusal, SavedKey, SavedState, Stay,
};
use crate::raft::Index;
use crate::replica::INDEX_JUMP;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::mpsc::sync_channel;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::Duration;

/// Keys and values in one write, in bytes. A longer pair goes alone. Every server accepts frames of this
/// size.
const BATCH_BYTES_MAX: usize = 32 * 1024;
const BATCH_KEYS_MAX: usize = 1024;
/// Writes under way. Each has its own session, so every write happens once, however often it is sent.
const WRITERS: usize = 4;
/// Keys that a message names.
const TOLD_KEYS_MAX: usize = 5;

pub fn restore(
    client: &mut Client,
    config: &ClientConfig,
    file: &FileName,
    old: OldKeys,
    options: &Options,
    out: &mut dyn Write,
) -> Result<Exit, CliError> {
    if options.restoring.is_partial() {
        return super::partial::restore(client, file, options, out);
    }
    let (mut expiring, mut has_records) = (0, false);
    let (mut backup, state) = VerifiedBackup::open(file, &options.restoring, &mut |saved| {
        expiring += usize::from(expires(&saved));
        has_records |= is_record(&saved);
        Ok(())
    })?;
    let SavedState { keys, digests, ref users, ref leases, ref functions, .. } = state;
    let mut before = client.digest()?.keys;
    if has_records {
        check_support(client, "the backup has collections, or keys outside database 0")?;
    }
    let capacity = Capacity::of(client)?;
    check_fit(client, &capacity, (&mut backup, leases), old)?;
    let users = BackupUsers { users, replace_logins: options.restoring.with_users };
    users.check(client)?;
    check_functions(client, functions, &capacity.limits)?;
    check_queues(client, &state.protected)?;
    let record_limits = has_records.then_some(capacity.limits);
    let origin = match begin(client, &state, old, before)? {
        Some(loading) => {
            before = 0;
            loading.run(client, config, |send| {
                fill(loading, send, (&mut backup, leases), record_limits).map(|()| 0)
            })?;
            Origin::UpTo(state.revision)
        }
        None => {
            if old == OldKeys::Replace {
                remove_all(client)?;
                before = 0;
            }
            for (id, lease) in leases.iter() {
                restore_lease(client, id, lease)?;
            }
            if let Some(limits) = record_limits {
                merge_records(client, &mut backup, limits, OnExisting::Overwrite, &is_record)?;
            }
            Origin::Entries(write_all(config, &mut backup, old)?)
        }
    };
    let after = client.digest().map_err(perhaps_done)?;
    restore_queues(client, state.protected)?;
    // A library of another name may have a function of the same name.
    let policy = if old == OldKeys::Replace { AddPolicy::Flush } else { AddPolicy::Replace };
    restore_functions(client, functions, policy)?;
    users.restore(client, config).map_err(perhaps_done)?;
    // Only from level 9 on does the digest of the cluster cover the order of lists.
    let digest = if after.digest == digests.old { after.digest } else { digests.at(LEVEL_9) };
    unless_enough(report(file, (keys, digest), &after, options.output, out))?;
    if after.digest == digest {
        return Ok(Exit::Done);
    }
    if before > 0 {
        complain("the cluster held keys before, so that this is to be expected");
        return Ok(Exit::Done);
    }
    explain(client, &origin, expiring, after.keys < keys)
}

fn report(
    file: &FileName,
    (keys, digest): (u64, u64),
    after: &Digest,
    output: Output,
    out: &mut dyn Write,
) -> io::Result<()> {
    let is_same = after.digest == digest;
    match output {
        Output::Table => {
            let verdict = if is_same { "the same" } else { "not that of the backup" };
            let (name, now) = (name_of(file), after.digest);
            writeln!(
                out,
                "{name}: {keys} keys restored; the cluster's digest is {now:016x}, {verdict}"
            )
        }
        Output::Json => {
            let object = Object::default()
                .with("keys", keys)
                .with("digest", &format!("{digest:016x}"))
                .with("keys_of_the_cluster", after.keys)
                .with("digest_of_the_cluster", &format!("{:016x}", after.digest))
                .with("same", is_same);
            writeln!(out, "{}", object.finish())
        }
    }?;
    out.flush()
}

/// Whether the key expires, or has a field that does.
fn expires(saved: &SavedKey) -> bool {
    saved.expires_at > 0 || matches!(&saved.data, Data::Collection(it) if it.first_due().is_some())
}

/// The revisions that restored keys have.
enum Origin {
    UpTo(Index),
    Entries(BTreeSet<Index>),
}

/// `None`: the keys become new writes. `keys`: how many the cluster has.
fn begin(
    client: &mut Client,
    backup: &SavedState,
    old: OldKeys,
    keys: u64,
) -> Result<Option<Loading>, CliError> {
    // Another cluster may have gone on after its backup, and handed out higher fencing tokens.
    let is_same_cluster = client.founded_as() == Some(backup.summary.cluster_id);
    let above = backup.revision + if is_same_cluster { 0 } else { INDEX_JUMP };
    let existing = match old {
        OldKeys::Refuse => ExistingKeys::Refuse,
        OldKeys::Merge => ExistingKeys::Resume,
        OldKeys::Replace => ExistingKeys::Replace,
    };
    let has_keys = || {
        CliError::Input(format!(
            "the cluster has {keys} keys: nothing was done; --replace removes them first; --merge \
         overwrites those of the same name, and leaves the others; --keep-existing restores only the \
             missing ones"
        ))
    };
    let loading = Loading::new();
    match loading.begin(client, above, existing) {
        Ok(true) => return Ok(Some(loading)),
        Ok(false) if old == OldKeys::Refuse => return Err(has_keys()),
        Ok(false) => raise_revision(client, above)?,
        Err(ClientError::NotDone { why: ErrorCause::Rejected(why), .. }) => {
            // The keys may be the only copy of a Redis, so no message suggests removing them.
            if why.contains(READ_ONLY_REPLICA) {
                return Err(CliError::Input(why));
            }
            if keys > 0 && old == OldKeys::Refuse {
                return Err(has_keys());
            }
            // Such a user might be allowed to remove the keys, but not to write the new ones.
            if is_denial(&why) && old == OldKeys::Replace {
                return Err(nothing_done(why));
            }
            check_leases(client, &backup.leases)?;
            complain(&format!(
                "the keys get new revisions and versions, and fencing tokens may go back. Keeping them \
                 needs feature level 6, and {why}"
            ));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(None)
}

/// Each lease gets its whole time. `record_limits` are there if the backup has records.
fn fill(
    loading: Loading,
    send: SendStep<'_>,
    (backup, leases): (&mut VerifiedBackup, &Leases),
    record_limits: Option<Limits>,
) -> Result<(), String> {
    let send = &RefCell::new(send);
    let [send_strings, send_records] = &mut [|step| send.borrow_mut()(step); 2];
    let mut strings = KeySink::new(loading, send_strings);
    for (id, Lease { ttl_ms, .. }) in leases.iter() {
        strings.add_lease(LoadedLease { id, ttl_ms, left_ms: ttl_ms })?;
    }
    strings.flush()?;
    let mut records = match record_limits {
        Some(limits) => Some(RecordSink::open(loading, send_records, limits, OnExisting::Yield)?),
        None => None,
    };
    backup.for_each_key(&mut |saved| match (plain_string(&saved), &mut records) {
        (Some((value, stat)), _) => strings.add_key(&LoadedKey {
            key: &saved.key,
            value,
            created: stat.create_revision,
            modified: stat.mod_revision,
            version: stat.version,
            stay: stat.stay,
        }),
        (None, Some(records)) => records.add_key(&saved),
        (None, None) => Err("the backup has changed during the restore".to_owned()),
    })?;
    strings.flush()?;
    records.map_or(Ok(()), |mut records| records.flush())
}

/// The value and the revisions of a key that is no record.
fn plain_string(saved: &SavedKey) -> Option<(&[u8], &KeyStat)> {
    match (&saved.data, &saved.stat) {
        (Data::String(value), Some(stat)) if !is_record(saved) => Some((value, stat)),
        _ => None,
    }
}

/// Keys and leases that are there now. What clients write from now on stays.
fn remove_all(client: &mut Client) -> Result<(), ClientError> {
    let leases = client.leases()?;
    client.remove_all()?;
    for id in leases {
        client.end_lease(id).map_err(perhaps_done)?;
    }
    Ok(())
}

/// Why a cluster that was empty has other contents than the backup. Each key knows the log entry that
/// wrote it last, so it is certain which keys clients have written meanwhile.
fn explain(
    client: &mut Client,
    origin: &Origin,
    expiring: usize,
    has_fewer_keys: bool,
) -> Result<Exit, CliError> {
    let (mut count, mut some) = (0, Vec::new());
    let mut next = Some(Vec::new());
    while let Some(start) = next {
        let page = client
            .range(Range {
                start: start.as_slice().into(),
                end: None,
                reverse: false,
                pattern: None,
                with_values: false,
                keys_max: READ_KEYS_MAX as u32,
                partial: true,
            })
            .map_err(perhaps_done)?;
        let keys: Vec<Vec<u8>> = page.pairs.into_iter().map(|(key, _)| key).collect();
        let versions = client.versions(&keys).map_err(perhaps_done)?;
        let is_theirs = |at: &Index| match origin {
            Origin::UpTo(newest) => at > newest,
            Origin::Entries(written) => *at != 0 && !written.contains(at),
        };
        for (key, _) in keys.iter().zip(versions).filter(|(_, at)| is_theirs(at)) {
            count += 1;
            if some.len() < TOLD_KEYS_MAX {
                some.push(cell(&String::from_utf8_lossy(key)));
            }
        }
        next = page.next;
    }
    if count > 0 {
        let some = some.join(", ");
        complain(&format!(
            "clients have written meanwhile, and {count} keys are as they wrote them: {some}{}",
            if count > TOLD_KEYS_MAX { " and others" } else { "" }
        ));
        return Ok(Exit::Done);
    }
    if expiring > 0 {
        complain(&format!(
            "{expiring} of the keys go by themselves; the time of some may have come"
        ));
        return Ok(Exit::Done);
    }
    if !has_fewer_keys {
        complain("have clients written to collections or other databases meanwhile?");
        return Ok(Exit::Done);
    }
    complain("keys of the backup are missing: has somebody deleted them meanwhile?");
    Ok(Exit::No)
}

/// The lease gets its whole time. With `--merge`, there may be one already.
fn restore_lease(client: &mut Client, id: LeaseId, lease: Lease) -> Result<(), ClientError> {
    let granted = client.grant_lease_as(id, Duration::from_millis(lease.ttl_ms));
    match granted {
        Err(ClientError::NotDone { why: ErrorCause::Refused(Refusal::LeaseExists), .. }) => Ok(()),
        granted => granted.map_err(perhaps_done),
    }
}

struct KeyBatch {
    write: OneWrite,
    bytes: usize,
}

enum OneWrite {
    /// Keys and values, encoded.
    Many(Vec<u8>),
    /// A key that does not stay for ever.
    Until { key: Vec<u8>, value: Vec<u8>, stay: Stay },
}

impl KeyBatch {
    fn carry_out(&self, client: &mut Client) -> Result<Written, ClientError> {
        match &self.write {
            OneWrite::Many(encoded) => {
                client.put_many(Blobs::new(encoded).expect("it was just encoded"))
            }
            OneWrite::Until { key, value, stay } => {
                client.put_until(key, value, Expiry::from(*stay))
            }
        }
    }
}

/// Passes on the strings of database 0 as writes.
fn for_each_batch(
    backup: &mut VerifiedBackup,
    send: &mut dyn FnMut(KeyBatch) -> Result<(), String>,
) -> Result<(), String> {
    let (mut items, mut bytes) = (Vec::<Vec<u8>>::new(), 0);
    let close = |items: &mut Vec<Vec<u8>>, bytes: &mut usize| {
        let write =
            OneWrite::Many(Blobs::to_bytes(std::mem::take(items).iter().map(Vec::as_slice)));
        KeyBatch { write, bytes: std::mem::take(bytes) }
    };
    backup.for_each_key(&mut |saved| {
        let Some((value, &KeyStat { stay, .. })) = plain_string(&saved) else { return Ok(()) };
        let (key, value) = (saved.key.to_vec(), value.to_vec());
        let pair = key.len() + value.len();
        if stay != Stay::FOREVER {
            return send(KeyBatch { write: OneWrite::Until { key, value, stay }, bytes: pair });
        }
        let is_full = bytes + pair > BATCH_BYTES_MAX || items.len() >= 2 * BATCH_KEYS_MAX;
        if is_full && !items.is_empty() {
            send(close(&mut items, &mut bytes))?;
        }
        items.extend([key, value]);
        bytes += pair;
        Ok(())
    })?;
    if items.is_empty() { Ok(()) } else { send(close(&mut items, &mut bytes)) }
}

/// What the writers have achieved.
#[derive(Default)]
struct Writes {
    indexes: BTreeSet<Index>,
    bytes: u64,
    error: Option<ClientError>,
}

/// Returns the log indexes of the writes.
fn write_all(
    config: &ClientConfig,
    backup: &mut VerifiedBackup,
    old: OldKeys,
) -> Result<BTreeSet<Index>, CliError> {
    let (sender, receiver) = sync_channel::<KeyBatch>(0);
    let (receiver, writes) = (Mutex::new(receiver), Mutex::new(Writes::default()));
    let (window, has_failed) = (Window::default(), || unlocked(&writes).error.is_some());
    // After a failure, the writers only take what is sent, so that the sender never waits in vain.
    let write_batches = || {
        let mut client = Client::new(ClientConfig { seed: fastrand::u64(..), ..config.clone() });
        let next = || unlocked(&receiver).recv().ok();
        for batch in std::iter::from_fn(next).filter(|_| !has_failed()) {
            let written = window.admit(batch.bytes, || batch.carry_out(&mut client));
            let mut writes = unlocked(&writes);
            match written {
                Ok(written) => {
                    writes.indexes.insert(written.index);
                    writes.bytes += batch.bytes as u64;
                }
                Err(error) => _ = writes.error.get_or_insert(error),
            }
        }
    };
    let read = thread::scope(|scope| {
        (0..WRITERS).for_each(|_| drop(scope.spawn(write_batches)));
        let sender = sender;
        for_each_batch(backup, &mut |batch| match has_failed() || sender.send(batch).is_err() {
            true => Err("a write has failed".to_owned()),
            false => Ok(()),
        })
    });
    let Writes { indexes, bytes, error } = std::mem::take(&mut *unlocked(&writes));
    let trouble = match (error, read) {
        (None, Ok(())) => return Ok(indexes),
        (Some(error), _) => perhaps_done(error).into(),
        (None, Err(why)) => CliError::Unknown(why),
    };
    let again = if old == OldKeys::Replace { "--replace" } else { "--merge" };
    let done = format_bytes(bytes);
    complain(&format!("{done} were restored before it failed; run it again with {again}"));
    Err(trouble)
}

fn unlocked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Some keys were written, so "not done" would be wrong.
pub(super) fn perhaps_done(error: ClientError) -> ClientError {
    match error {
        ClientError::NotDone { why, servers } | ClientError::OutcomeUnknown { why, servers } => {
            ClientError::OutcomeUnknown { why, servers }
        }
    }
}
