//! What `cltraft restore` finds out before it changes anything: whether the cluster can take the backup,
//! and whether the user may restore all of it.

use super::super::commands::{CliError, nothing_done};
use super::capacity::{Capacity, Footprint, KeyFootprint, MergePeaks};
use super::records::is_record;
use super::source::VerifiedBackup;
use super::take;
use crate::command_line::backups::OldKeys;
use raftkv_client::Client;
use raftkv_host::stamp::unix_ms;
use raftkv_kv::{Leases, SavedKey};
use std::io;
use xxhash_rust::xxh3::xxh3_64_with_seed;

pub(super) fn check_fit(
    client: &mut Client,
    capacity: &Capacity,
    (backup, leases): (&mut VerifiedBackup, &Leases),
    old: OldKeys,
) -> Result<(), CliError> {
    let (mut data, now_ms) = (Footprint::default(), unix_ms());
    let counted = backup.for_each_key(&mut |saved| {
        if lasts(&saved, now_ms) {
            data.add(capacity.lasting_footprint(&saved));
        }
        capacity.check_key(&saved)
    });
    counted.map_err(nothing_done)?;
    data.leases.extend(leases.iter().map(|(id, _)| id));
    if old != OldKeys::Replace {
        capacity.add_present_leases(client, &mut data)?;
    }
    capacity.check(&data).map_err(nothing_done)?;
    if old != OldKeys::Merge || capacity.fits_any_merge(&data) {
        return Ok(());
    }
    // It depends on which keys the backup overwrites, and a backup of the cluster shows that.
    let mut present = match present_keys(client, capacity, now_ms) {
        Ok(present) => present,
        // An interrupted restore allows no backup. Most keys are then those of this one.
        Err(_) if capacity.may_be_incomplete() => return Ok(()),
        Err(error) => return Err(error),
    };
    let peaks = follow_merge(&mut present, backup, capacity, now_ms).map_err(nothing_done)?;
    present.iter().filter(|it| it.stays).for_each(|it| data.add(it.footprint));
    capacity.check(&data).map_err(nothing_done)?;
    capacity.check_merge(peaks).map_err(|why| {
        nothing_done(format!(
            "{why}. A merge holds a key until its replacement is whole: raise the limit, delete large \
             keys that the backup overwrites, or use --replace"
        ))
    })
}

/// Keys whose time has passed take no space for long.
fn lasts(saved: &SavedKey, now_ms: u64) -> bool {
    !(1..=now_ms).contains(&saved.expires_at)
}

/// A key of the cluster, in 48 bytes. Two names with one hash would only blur the estimate.
struct PresentKey {
    hash: u64,
    footprint: KeyFootprint,
    /// It has not expired, and the backup does not overwrite it.
    stays: bool,
}

fn hash_of(saved: &SavedKey) -> u64 {
    xxh3_64_with_seed(&saved.key, saved.db as u64)
}

/// In the order of their hashes.
fn present_keys(
    client: &mut Client,
    capacity: &Capacity,
    now_ms: u64,
) -> Result<Vec<PresentKey>, CliError> {
    let mut present = Vec::new();
    take(client, io::sink(), |saved| {
        let (footprint, stays) = (capacity.lasting_footprint(&saved), lasts(&saved, now_ms));
        present.push(PresentKey { hash: hash_of(&saved), footprint, stays });
    })?;
    present.sort_unstable_by_key(|it| it.hash);
    Ok(present)
}

/// Follows a merge in its order. The strings of database 0 come last, and may be ordinary writes.
fn follow_merge(
    present: &mut [PresentKey],
    backup: &mut VerifiedBackup,
    capacity: &Capacity,
    now_ms: u64,
) -> Result<MergePeaks, String> {
    let mut bytes: u64 = present.iter().map(|it| it.footprint.store_bytes).sum();
    let mut peaks = MergePeaks::default();
    let mut after_records = bytes;
    backup.for_each_key(&mut |saved| {
        let found = present.binary_search_by_key(&hash_of(&saved), |it| it.hash);
        let old = found.ok().map(|at| {
            present[at].stays = false;
            present[at].footprint
        });
        let new_bytes = capacity.lasting_footprint(&saved).store_bytes;
        if is_record(&saved) {
            peaks.loading_bytes = peaks.loading_bytes.max(bytes + new_bytes);
        }
        bytes += if lasts(&saved, now_ms) { new_bytes } else { 0 };
        bytes = bytes.saturating_sub(old.map_or(0, |old| old.store_bytes));
        if is_record(&saved) {
            after_records = bytes;
        } else if old.is_none_or(|old| !old.is_string || new_bytes > old.store_bytes) {
            // A full store refuses a write with a longer value even if its other values are shorter.
            peaks.writing_bytes = peaks.writing_bytes.max(bytes).max(after_records);
        }
        Ok(())
    })?;
    Ok(peaks)
}

/// Before a restore as ordinary writes. Ending a lease that does not exist needs the same permission as
/// granting it, and has no effect.
pub(super) fn check_leases(client: &mut Client, leases: &Leases) -> Result<(), CliError> {
    if leases.is_empty() {
        return Ok(());
    }
    let ended = client.end_lease(fastrand::u64(1..1 << 62));
    ended
        .map(drop)
        .map_err(|error| nothing_done(format!("the backup has leases, and {}", error.why())))
}
