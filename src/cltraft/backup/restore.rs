//! `cltraft restore`: writes the keys of a backup into a running cluster, through its log. It does not
//! restore members, sessions and the cluster's id, because they belong to the old cluster.
//!
//! Keys keep their revisions and versions, and the cluster holds its clients meanwhile
//! ([`super::load`]). Keys become new writes instead if they are merged with the keys of a cluster, or
//! if the user may not load ([`super::merge`]). Collections and the keys of other databases
//! have no revisions to keep ([`super::records`]).
//!
//! It holds one key of the backup in memory at a time ([`super::source`]).

use super::super::commands::{CliError, nothing_done, unless_enough};
use super::super::table::cell;
use super::super::{Exit, complain};
use super::capacity::Capacity;
use super::checks::{check_fit, check_leases};
use super::functions::{check_functions, restore_functions};
use super::indexes::restore_indexes;
use super::load::{KeySink, Loading, SendStep, incomplete, raise_revision, write_all};
use super::merge::{Merge, cluster_time_ms};
use super::name_of;
use super::queues::{check_queues, restore_queues};
use super::records::{RecordSink, check_permission, is_record};
use super::source::VerifiedBackup;
use super::users::BackupUsers;
use crate::command_line::args::Output;
use crate::command_line::backups::{FileName, OldKeys, RestoreOptions};
use raftkv_client::{Client, ClientConfig, ClientError, Digest, ErrorCause, is_denial};
use raftkv_kv::{
    AddPolicy, Cause, Data, ExistingKeys, KeyStat, Lease, LeaseId, Leases, Limits, LoadedKey,
    LoadedLease, OnExisting, READ_KEYS_MAX, Range, Refusal, SavedKey, SavedState,
};
use raftkv_raft::Index;
use raftkv_replica::INDEX_JUMP;
use raftkv_util::json::Object;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io::{self, Write};
use std::time::Duration;

/// Keys that a message names.
const TOLD_KEYS_MAX: usize = 5;

pub fn restore(
    client: &mut Client,
    config: &ClientConfig,
    file: &FileName,
    old: OldKeys,
    options: &RestoreOptions,
    output: Output,
    out: &mut dyn Write,
) -> Result<Exit, CliError> {
    if options.is_partial() {
        return super::partial::restore(client, file, options, output, out);
    }
    let (mut first_due_ms, mut has_records) = (u64::MAX, false);
    let (mut backup, state) = VerifiedBackup::open(file, options, &mut |saved| {
        first_due_ms = first_due_ms.min(first_due_ms_of(&saved));
        has_records |= is_record(&saved);
        Ok(())
    })?;
    let SavedState { keys, digests, ref users, ref leases, .. } = state;
    let mut before = client.digest()?.keys;
    if has_records {
        check_permission(client)?;
    }
    let mut capacity = Capacity::of(client)?;
    let mut merge = Merge::new(&capacity, false);
    if old == OldKeys::Merge && before > 0 && !capacity.may_be_incomplete() {
        capacity = capacity.with_eviction();
        merge.survey(client, &mut backup)?;
    }
    check_fit(client, &capacity, (&mut backup, leases), old)?;
    let users = BackupUsers { users, replace_logins: options.with_users };
    users.check(client)?;
    check_completion(client, &state, &capacity)?;
    let (origin, after) = if let Some(loading) = begin(client, &state, old, before)? {
        before = 0;
        backup.narrow_to(None);
        let record_limits = has_records.then_some(capacity.limits);
        let source = (&mut backup, leases);
        write_all(client, config, |send| fill(loading, send, source, record_limits).map(|()| 0))
            .map_err(incomplete)?;
        // Clients are still held, so they neither change the digest nor miss a function.
        let after = complete(client, &state, old);
        loading.finish(client, 0)?;
        (
            if old != OldKeys::Merge { Origin::OnlyBackup } else { Origin::UpTo(state.revision) },
            after?,
        )
    } else {
        before = if old == OldKeys::Replace { 0 } else { before };
        prepare_writes(client, leases, old)?;
        let takes_records = has_records || check_permission(client).is_ok();
        let again = if old == OldKeys::Replace { "--replace" } else { "--merge" };
        merge.write(client, &mut backup, takes_records, again)?;
        (Origin::Entries(merge.indexes), complete(client, &state, old)?)
    };
    let digest = digests.new;
    // This comes before the users of the backup, with which this one may lose its permissions.
    let verdict = match before {
        _ if after.digest == digest => Ok(Exit::Done),
        0 => explain(client, &origin, first_due_ms),
        _ => {
            complain("the cluster held keys before, so another digest is to be expected");
            Ok(Exit::Done)
        }
    };
    users.restore(client, config).map_err(perhaps_done)?;
    let is_well = matches!(verdict, Ok(Exit::Done));
    unless_enough(report(file, (keys, digest), &after, is_well, output, out))?;
    verdict
}

/// What a load does besides the keys, as ordinary writes.
fn prepare_writes(client: &mut Client, leases: &Leases, old: OldKeys) -> Result<(), ClientError> {
    if old == OldKeys::Replace {
        remove_all(client)?;
    }
    leases.iter().try_for_each(|(id, lease)| restore_lease(client, id, lease))
}

/// Fails if the cluster would refuse what [`complete`] restores.
fn check_completion(
    client: &mut Client,
    backup: &SavedState,
    capacity: &Capacity,
) -> Result<(), CliError> {
    check_functions(client, &backup.functions, &capacity.limits)?;
    check_queues(client, &backup.protected)
}

/// Restores the queues, the functions and the indexes, and returns the digest of the keys.
fn complete(client: &mut Client, backup: &SavedState, old: OldKeys) -> Result<Digest, CliError> {
    let after = client.digest().map_err(perhaps_done)?;
    restore_queues(client, backup.protected.clone())?;
    // A library of another name may have a function of the same name.
    let policy = if old == OldKeys::Replace { AddPolicy::Flush } else { AddPolicy::Replace };
    restore_functions(client, &backup.functions, policy)?;
    restore_indexes(client, &backup.definitions)?;
    Ok(after)
}

fn report(
    file: &FileName,
    (keys, digest): (u64, u64),
    after: &Digest,
    is_well: bool,
    output: Output,
    out: &mut dyn Write,
) -> io::Result<()> {
    let is_same = after.digest == digest;
    match output {
        Output::Table => {
            let verdict = match (is_same, is_well) {
                (true, _) => "the same",
                (false, true) => "which differs as expected: all is well",
                (false, false) => "not that of the backup",
            };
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

/// When the key or the first of its fields expires. `u64::MAX`: never.
fn first_due_ms_of(saved: &SavedKey) -> u64 {
    let of_key = if saved.expires_at > 0 { saved.expires_at } else { u64::MAX };
    match &saved.data {
        Data::Collection(it) => it.first_due().map_or(of_key, |(due_ms, _)| due_ms.min(of_key)),
        Data::String(_) => of_key,
    }
}

/// The revisions that restored keys have.
enum Origin {
    /// No client has written before the digest was taken.
    OnlyBackup,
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
        let what =
            if keys > 0 { format!("{keys} keys") } else { "new keys or held jobs".to_owned() };
        CliError::Input(format!(
            "the cluster has {what}: nothing was done; --replace removes them first; --merge \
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
            if Cause::ReadOnly.is_quoted_in(&why) {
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
                "the keys get new revisions and versions, and fencing tokens may go back, because {why}"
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
fn explain(client: &mut Client, origin: &Origin, first_due_ms: u64) -> Result<Exit, CliError> {
    let (mut count, mut some) = (0, Vec::new());
    let mut next = (!matches!(origin, Origin::OnlyBackup)).then(Vec::new);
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
            Origin::OnlyBackup => false,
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
    } else if first_due_ms <= cluster_time_ms(client).map_err(perhaps_done)? {
        complain("keys or fields have expired since the backup, which changes the digest");
        return Ok(Exit::Done);
    } else {
        complain("the keys are not those of the backup: have clients written meanwhile?");
    }
    if !matches!(origin, Origin::OnlyBackup) {
        complain("run it again with --merge or --replace");
    }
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

/// Some keys were written, so "not done" would be wrong.
pub(super) fn perhaps_done(error: ClientError) -> ClientError {
    match error {
        ClientError::NotDone { why, servers } | ClientError::OutcomeUnknown { why, servers } => {
            ClientError::OutcomeUnknown { why, servers }
        }
    }
}
