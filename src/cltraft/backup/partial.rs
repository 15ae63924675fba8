//! Restores keys among those that a cluster has: only some of the backup's, or only those that the
//! cluster lacks. The cluster decides the latter as it applies each key, so no newer write is lost.

use super::capacity::Capacity;
use super::checks::check_fit;
use super::load::{Loading, write};
use super::name_of;
use super::records::{RecordSink, check_support};
use super::source::VerifiedBackup;
use crate::client::Client;
use crate::cltraft::command_line::args::Options;
use crate::cltraft::command_line::backups::{FileName, OldKeys};
use crate::cltraft::commands::{CliError, To, nothing_done};
use crate::cltraft::{Exit, complain};
use crate::json::Object;
use crate::kv::{LEVEL_9, Leases, Limits, OnExisting, SavedKey};
use std::io::Write;

pub(super) fn restore(
    client: &mut Client,
    file: &FileName,
    options: &Options,
    out: &mut dyn Write,
) -> Result<Exit, CliError> {
    // Without its lease, a lock would never end.
    let is_restored = |saved: &SavedKey| saved.lease_ms.is_none();
    let (mut keys, mut leased) = (0_u64, 0_u64);
    let (mut backup, _) = VerifiedBackup::open(file, &options.restoring, &mut |saved| {
        *(if is_restored(&saved) { &mut keys } else { &mut leased }) += 1;
        Ok(())
    })?;
    let name = name_of(file);
    if leased > 0 {
        complain(&format!("{leased} keys belong to leases, and are left out"));
    }
    if keys == 0 {
        return Err(nothing_done(format!("{name} has no such keys")));
    }
    check_support(client, "this restores a part of a backup")?;
    let capacity = Capacity::of(client)?;
    if options.restoring.keeps_existing && capacity.feature_level().is_some_and(|it| it < LEVEL_9) {
        return Err(nothing_done("--keep-existing needs feature level 9".to_owned()));
    }
    check_fit(client, &capacity, (&mut backup, &Leases::default()), OldKeys::Merge)?;
    let keeps = options.restoring.keeps_existing;
    let on_existing = if keeps { OnExisting::Skip } else { OnExisting::Overwrite };
    let before = client.digest()?.keys;
    merge_records(client, &mut backup, capacity.limits, on_existing, &is_restored)?;
    let after = client.digest().map_err(super::restore::perhaps_done)?.keys;
    let except = if keeps { ", except those that exist" } else { "" };
    let text = || {
        format!(
            "{name}: {keys} keys restored{except}; the cluster had {before} keys, and has {after}\n"
        )
    };
    let json = || {
        let object = Object::default().with("keys", keys).with("keys_of_leases", leased);
        object.with("keys_of_the_cluster_before", before).with("keys_of_the_cluster", after)
    };
    To { output: options.output, out }.say(text, json)?;
    Ok(if leased > 0 { Exit::No } else { Exit::Done })
}

/// The cluster is not marked as incomplete meanwhile, and each key appears in one moment.
pub(super) fn merge_records(
    client: &mut Client,
    backup: &mut VerifiedBackup,
    limits: Limits,
    on_existing: OnExisting,
    is_wanted: &dyn Fn(&SavedKey) -> bool,
) -> Result<(), CliError> {
    let send = &mut |command| write(client, command);
    let merged =
        RecordSink::open(Loading::new(), send, limits, on_existing).and_then(|mut sink| {
            let add = &mut |saved| if is_wanted(&saved) { sink.add_key(&saved) } else { Ok(()) };
            let filled = backup.for_each_key(add).and_then(|()| sink.flush());
            filled.and(sink.close())
        });
    let again = if on_existing == OnExisting::Skip { "--keep-existing" } else { "--merge" };
    merged.map_err(|why| {
        CliError::Unknown(format!("{why}\nSome keys may be restored; run it again with {again}"))
    })
}
