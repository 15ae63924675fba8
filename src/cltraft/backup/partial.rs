//! `cltraft restore` with `--keep-existing`, `--db` or `--match`: only some keys of a backup.

use super::capacity::Capacity;
use super::checks::check_fit;
use super::merge::{LeftOut, Merge};
use super::name_of;
use super::records::check_permission;
use super::source::VerifiedBackup;
use crate::Exit;
use crate::command_line::args::Output;
use crate::command_line::backups::{FileName, OldKeys, RestoreOptions};
use crate::commands::{CliError, To, nothing_done};
use raftkv_client::Client;
use raftkv_kv::Leases;
use raftkv_util::json::Object;
use std::io::Write;

pub(super) fn restore(
    client: &mut Client,
    file: &FileName,
    options: &RestoreOptions,
    output: Output,
    out: &mut dyn Write,
) -> Result<Exit, CliError> {
    let mut keys = 0_u64;
    let (mut backup, _) = VerifiedBackup::open(file, options, &mut |_| {
        keys += 1;
        Ok(())
    })?;
    let (name, keeps) = (name_of(file), options.keeps_existing);
    if keys == 0 {
        return Err(nothing_done(format!("{name} has no such keys")));
    }
    check_permission(client)?;
    let capacity = Capacity::of(client)?.with_eviction();
    let mut merge = Merge::new(&capacity, keeps);
    merge.survey(client, &mut backup)?;
    check_fit(client, &capacity, (&mut backup, &Leases::default()), OldKeys::Merge)?;
    let before = client.digest()?.keys;
    merge.write(client, &mut backup, true, if keeps { "--keep-existing" } else { "--merge" })?;
    let after = client.digest().map_err(super::restore::perhaps_done)?.keys;
    let LeftOut { unchanged, expired, existing, of_ended_leases } = merge.left_out;
    let written = keys - merge.left_out.all();
    let text = || {
        let others = [
            (unchanged, "unchanged"),
            (expired, "expired"),
            (existing, "left out because they exist"),
            (of_ended_leases, "left out because their leases are gone"),
        ];
        let others = others.iter().filter(|it| it.0 > 0).map(|(n, what)| format!(", {n} {what}"));
        let others: String = others.collect();
        format!(
            "{name}: {written} keys restored{others}; the cluster had {before} keys, and has {after}\n"
        )
    };
    let json = || {
        Object::default()
            .with("keys", keys - of_ended_leases)
            .with("keys_written", written)
            .with("keys_unchanged", unchanged)
            .with("keys_expired", expired)
            .with("keys_existing", existing)
            .with("keys_of_leases", of_ended_leases)
            .with("keys_of_the_cluster_before", before)
            .with("keys_of_the_cluster", after)
    };
    To { output, out }.say(text, json)?;
    Ok(if of_ended_leases > 0 { Exit::No } else { Exit::Done })
}
