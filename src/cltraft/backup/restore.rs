//! `cltraft restore`: writes the keys of a backup into a running cluster, through its log. It does not
//! restore members, sessions and the cluster's id, because they belong to the old cluster.
//!
//! Keys keep their revisions and versions ([`super::load`]). They become new writes instead if they are
//! merged with the keys of a cluster, or if the cluster is too old for a load. Collections and
//! the keys of other databases have no revisions to keep ([`super::records`]).

use super::super::commands::{Trouble, nothing_done, unless_enough};
use super::super::progress::ProgressLine;
use super::super::table::cell;
use super::super::{Exit, complain};
use super::capacity::Capacity;
use super::checks::{check_fit, check_leases, check_users};
use super::functions::{check_functions, restore_functions};
use super::load::{KeySink, Loading, raise_revision, write};
use super::queues::{check_queues, restore_queues};
use super::records::{RecordSink, check_support};
use super::window::Window;
use super::{name_of, read};
use crate::client::{Client, ClientConfig, ClientError, Digest, ErrorCause, Written, is_denial};
use crate::cltraft::command_line::args::Output;
use crate::cltraft::command_line::backups::{FileName, OldKeys};
use crate::cltraft::command_line::units::format_bytes;
use crate::json::Object;
use crate::kv::{
    Blobs, DEFAULT_USER, Destination, ExistingKeys, Expiry, Lease, LeaseId, Limits, LoadedKey,
    LoadedLease, Machine, READ_KEYS_MAX, Range, Refusal, Stay, Store, Users,
};
use crate::raft::Index;
use crate::replica::INDEX_JUMP;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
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
/// Interval between two updates of the progress.
const LOOK: Duration = Duration::from_millis(50);

pub fn restore(
    client: &mut Client,
    config: &ClientConfig,
    (file, old): (&FileName, OldKeys),
    output: Output,
    out: &mut dyn Write,
) -> Result<Exit, Trouble> {
    let (_, mut machine) = read::<Machine>(file)?;
    machine.give_back_all_holds();
    let queues: Vec<_> = machine.queues().patterns().collect();
    let mut before = client.digest()?.keys;
    let (keys, digest) = (machine.store().total_keys() as u64, machine.store().digest());
    let (expiring, users) = (expiring_keys(machine.store()), machine.users().clone());
    let has_redis_data = keys > machine.store().len() as u64;
    if has_redis_data {
        check_support(client, "the backup has collections, or keys outside database 0")?;
    }
    let capacity = Capacity::of(client)?;
    check_fit(client, &capacity, machine.store(), old)?;
    check_users(client, &users)?;
    let functions = machine.functions().clone();
    check_functions(client, &functions, &capacity.limits)?;
    check_queues(client, &queues)?;
    let origin = match begin(client, &machine, old, before)? {
        Some(loading) => {
            before = 0;
            loading.run(client, config, |send| {
                fill(&mut KeySink::new(loading, send), &machine)?;
                if has_redis_data {
                    let mut sink = RecordSink::open(loading, send, capacity.limits, false)?;
                    fill_records(&mut sink, machine.store())?;
                }
                Ok(0)
            })?;
            Origin::UpTo(machine.applied_revision())
        }
        None => {
            if old == OldKeys::Replace {
                remove_all(client)?;
                before = 0;
            }
            let batches = batches(machine.store());
            for (id, lease) in machine.store().leases().iter() {
                restore_lease(client, id, lease)?;
            }
            if has_redis_data {
                merge_records(client, machine.store(), capacity.limits)?;
            }
            drop(machine);
            Origin::Entries(write_all(config, &batches, old)?)
        }
    };
    let after = client.digest().map_err(perhaps_done)?;
    restore_queues(client, queues)?;
    restore_functions(client, &functions)?;
    restore_users(client, config, &users)?;
    unless_enough(report(file, (keys, digest), &after, output, out))?;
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

/// How many keys expire, or have a field that does.
fn expiring_keys(store: &Store) -> usize {
    store.databases().map(|(_, it)| it.expiring() + it.collections().due_keys()).sum()
}

/// The revisions that restored keys have.
enum Origin {
    UpTo(Index),
    Entries(BTreeSet<Index>),
}

/// `None`: the keys become new writes. `keys`: how many the cluster has.
fn begin(
    client: &mut Client,
    backup: &Machine,
    old: OldKeys,
    keys: u64,
) -> Result<Option<Loading>, Trouble> {
    // Another cluster may have gone on after its backup, and handed out higher fencing tokens.
    let is_same_cluster = client.founded_as() == Some(backup.membership().cluster_id);
    let above = backup.applied_revision() + if is_same_cluster { 0 } else { INDEX_JUMP };
    let existing = match old {
        OldKeys::Refuse => ExistingKeys::Refuse,
        OldKeys::Merge => ExistingKeys::Resume,
        OldKeys::Replace => ExistingKeys::Replace,
    };
    let has_keys = || {
        Trouble::Input(format!(
            "the cluster has {keys} keys: nothing was done; --replace removes them first; --merge \
         overwrites those of the same name, and leaves the others"
        ))
    };
    let loading = Loading::new();
    match loading.begin(client, above, existing) {
        Ok(true) => return Ok(Some(loading)),
        Ok(false) if old == OldKeys::Refuse => return Err(has_keys()),
        Ok(false) => raise_revision(client, above)?,
        Err(ClientError::NotDone { why: ErrorCause::Rejected(why), .. }) => {
            if keys > 0 && old == OldKeys::Refuse {
                return Err(has_keys());
            }
            // Such a user might be allowed to remove the keys, but not to write the new ones.
            if is_denial(&why) && old == OldKeys::Replace {
                return Err(nothing_done(why));
            }
            check_leases(client, backup.store())?;
            complain(&format!(
                "the keys get new revisions and versions, and fencing tokens may go back. Keeping them \
                 needs feature level 6, and {why}"
            ));
        }
        Err(error) => return Err(error.into()),
    }
    Ok(None)
}

/// Each lease gets its whole time.
fn fill(sink: &mut KeySink<'_>, backup: &Machine) -> Result<(), String> {
    let store = backup.store();
    for (id, Lease { ttl_ms, .. }) in store.leases().iter() {
        sink.add_lease(LoadedLease { id, ttl_ms, left_ms: ttl_ms })?;
    }
    let (mut progress, mut bytes) = (ProgressLine::on_stderr(), 0);
    let filled = store.range(b"", None).try_for_each(|(key, value)| {
        let stat = store.stat(key).expect("the key exists");
        let (created, modified) = (stat.create_revision, stat.mod_revision);
        bytes += (key.len() + value.len()) as u64;
        progress.bar(bytes, store.bytes() as u64, format_bytes);
        sink.add_key(&LoadedKey {
            key,
            value,
            created,
            modified,
            version: stat.version,
            stay: stat.stay,
        })
    });
    progress.end();
    filled.and_then(|()| sink.flush())
}

/// Everything besides the strings of database 0.
fn fill_records(sink: &mut RecordSink<'_>, backup: &Store) -> Result<(), String> {
    let (mut progress, mut done) = (ProgressLine::on_stderr(), 0);
    let total = (backup.total_keys() - backup.len()) as u64;
    let mut count = || {
        done += 1;
        progress.bar(done, total, |keys| format!("{keys} keys"));
    };
    let filled = backup.databases().try_for_each(|(db, store)| {
        for slot in store.collections().iter(0..usize::MAX) {
            count();
            let destination = Destination { db, key: &slot.key, expires_at: slot.expires_at };
            sink.add_collection(destination, &slot.collection)?;
        }
        store.range(b"", None).take_while(|_| db > 0).try_for_each(|(key, value)| {
            count();
            let expires_at = store.item(key).map_or(0, |item| item.stay.expires_at());
            sink.add_string(Destination { db, key, expires_at }, value)
        })
    });
    progress.end();
    filled.and_then(|()| sink.flush())
}

/// The cluster is not marked as incomplete meanwhile, and each key is replaced in one moment.
fn merge_records(client: &mut Client, backup: &Store, limits: Limits) -> Result<(), Trouble> {
    let send = &mut |command| write(client, command);
    let merged = RecordSink::open(Loading::new(), send, limits, true).and_then(|mut sink| {
        let filled = fill_records(&mut sink, backup);
        filled.and(sink.close())
    });
    merged.map_err(|why| {
        Trouble::Unknown(format!("{why}\nSome keys may be restored; run it again with --merge"))
    })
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
) -> Result<Exit, Trouble> {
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

/// Users and roles of the same name are replaced. This client's own user comes last, because it may
/// lose its permission.
fn restore_users(
    client: &mut Client,
    config: &ClientConfig,
    users: &Users,
) -> Result<(), ClientError> {
    if users.are_initial() {
        return Ok(());
    }
    for (name, role) in users.roles() {
        client.set_role(name, role).map_err(perhaps_done)?;
    }
    let own = config.user.as_ref().map_or(DEFAULT_USER, |(name, _)| name);
    let (last, others): (Vec<_>, Vec<_>) = users.iter().partition(|(name, _)| *name == own);
    for (name, user) in others.into_iter().chain(last) {
        client.set_user(name, &user.rules()).map_err(perhaps_done)?;
    }
    Ok(())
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

fn batches(store: &Store) -> Vec<KeyBatch> {
    let mut batches = Vec::new();
    let mut items: Vec<&[u8]> = Vec::new();
    let mut bytes = 0;
    let close = |items: &mut Vec<&[u8]>, bytes: &mut usize| {
        let write = OneWrite::Many(Blobs::to_bytes(items.drain(..)));
        KeyBatch { write, bytes: std::mem::take(bytes) }
    };
    for (key, value) in store.range(b"", None) {
        let pair = key.len() + value.len();
        let stay = store.item(key).map_or(Stay::FOREVER, |item| item.stay);
        if stay != Stay::FOREVER {
            let (key, value) = (key.to_vec(), value.to_vec());
            batches.push(KeyBatch { write: OneWrite::Until { key, value, stay }, bytes: pair });
            continue;
        }
        let is_full = bytes + pair > BATCH_BYTES_MAX || items.len() >= 2 * BATCH_KEYS_MAX;
        if is_full && !items.is_empty() {
            batches.push(close(&mut items, &mut bytes));
        }
        items.extend([&key[..], &value[..]]);
        bytes += pair;
    }
    if !items.is_empty() {
        batches.push(close(&mut items, &mut bytes));
    }
    batches
}

/// Returns the log indexes of the writes.
fn write_all(
    config: &ClientConfig,
    batches: &[KeyBatch],
    old: OldKeys,
) -> Result<BTreeSet<Index>, ClientError> {
    let total: u64 = batches.iter().map(|batch| batch.bytes as u64).sum();
    let (next, done, failed) = (AtomicUsize::new(0), AtomicU64::new(0), AtomicBool::new(false));
    let (error, written) = (Mutex::new(None), Mutex::new(BTreeSet::new()));
    let window = Window::default();
    thread::scope(|scope| {
        let writers: Vec<_> = (0..WRITERS.min(batches.len()))
            .map(|_| {
                scope.spawn(|| {
                    let config = ClientConfig { seed: fastrand::u64(..), ..config.clone() };
                    let mut client = Client::new(config);
                    while !failed.load(Ordering::Relaxed)
                        && let Some(batch) = batches.get(next.fetch_add(1, Ordering::Relaxed))
                    {
                        match window.admit(batch.bytes, || batch.carry_out(&mut client)) {
                            Err(trouble) => {
                                unlocked(&error).get_or_insert(trouble);
                                failed.store(true, Ordering::Relaxed);
                            }
                            Ok(done_at) => {
                                unlocked(&written).insert(done_at.index);
                                done.fetch_add(batch.bytes as u64, Ordering::Relaxed);
                            }
                        }
                    }
                })
            })
            .collect();
        let mut progress = ProgressLine::on_stderr();
        while writers.iter().any(|writer| !writer.is_finished()) {
            progress.bar(done.load(Ordering::Relaxed), total, format_bytes);
            thread::sleep(LOOK);
        }
        progress.end();
    });
    if let Some(error) = unlocked(&error).take() {
        let done = format_bytes(done.load(Ordering::Relaxed));
        let again = if old == OldKeys::Replace { "--replace" } else { "--merge" };
        complain(&format!("{done} were restored before it failed; run it again with {again}"));
        return Err(perhaps_done(error));
    }
    let written = std::mem::take(&mut *unlocked(&written));
    Ok(written)
}

fn unlocked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Some keys were written, so "not done" would be wrong.
fn perhaps_done(error: ClientError) -> ClientError {
    match error {
        ClientError::NotDone { why, servers } | ClientError::OutcomeUnknown { why, servers } => {
            ClientError::OutcomeUnknown { why, servers }
        }
    }
}
