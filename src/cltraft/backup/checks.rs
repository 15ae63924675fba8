//! What `cltraft restore` finds out before it changes anything: whether the cluster can take the backup,
//! and whether the user may restore all of it.

use super::super::commands::{Trouble, nothing_done};
use super::capacity::{
    Capacity, Footprint, MergePeaks, stored_collection_bytes, stored_string_bytes,
};
use super::take;
use crate::client::{Client, ClientError, ErrorCause};
use crate::cltraft::command_line::backups::OldKeys;
use crate::kv::redis::Db;
use crate::kv::{AuthAction, AuthChange, Store, Users};
use crate::util::stamp::unix_ms;
use std::io;

pub(super) fn check_fit(
    client: &mut Client,
    capacity: &Capacity,
    backup: &Store,
    old: OldKeys,
) -> Result<(), Trouble> {
    check_lengths(capacity, backup).map_err(nothing_done)?;
    let mut data = Footprint::default();
    count(&mut data, backup, |_, _| true);
    data.leases.extend(backup.leases().iter().map(|(id, _)| id));
    if old != OldKeys::Replace {
        capacity.add_present_leases(client, &mut data)?;
    }
    capacity.check(&data).map_err(nothing_done)?;
    if old != OldKeys::Merge || capacity.fits_any_merge(&data) {
        return Ok(());
    }
    // It depends on which keys the backup overwrites, and a backup of the cluster shows that.
    let present = match take::<crate::kv::Machine, _>(client, io::sink()) {
        Ok((_, present, _)) => present,
        // An interrupted restore allows no backup. Most keys are then those of this one.
        Err(_) if capacity.may_be_incomplete() => return Ok(()),
        Err(error) => return Err(error),
    };
    let stays = |db, key: &[u8]| backup.database(db).is_none_or(|it| it.stay_of(key).is_none());
    count(&mut data, present.store(), stays);
    capacity.check(&data).map_err(nothing_done)?;
    capacity.check_merge(merge_peaks(present.store(), backup)).map_err(|why| {
        nothing_done(format!(
            "{why}. A merge holds a key until its replacement is whole: raise the limit, delete large \
             keys that the backup overwrites, or use --replace"
        ))
    })
}

/// Follows a merge in its order: the records first, and then the strings of database 0.
fn merge_peaks(present: &Store, backup: &Store) -> MergePeaks {
    let old_bytes = |db, key: &[u8]| {
        let Some(store) = present.database(db) else { return 0 };
        let of_collection =
            || Some(stored_collection_bytes(key, &store.collection(key)?.collection));
        let of_string = store.value_bytes(key).map(|bytes| stored_string_bytes(key, bytes));
        of_string.or_else(of_collection).unwrap_or(0)
    };
    let (mut bytes, mut peaks) = (present.stored_bytes() as u64, MergePeaks::default());
    let expired = 1..=unix_ms();
    let lasts = |store: &Store, key: &[u8]| {
        store.stay_of(key).is_some_and(|stay| !expired.contains(&stay.expires_at()))
    };
    for (db, store) in backup.databases() {
        let mut load = |key: &[u8], new_bytes: u64| {
            peaks.loading_bytes = peaks.loading_bytes.max(bytes + new_bytes);
            bytes += if lasts(store, key) { new_bytes } else { 0 };
            bytes = bytes.saturating_sub(old_bytes(db, key));
        };
        for slot in store.collections().iter(0..usize::MAX) {
            load(&slot.key, stored_collection_bytes(&slot.key, &slot.collection));
        }
        for (key, value) in store.range(b"", None).take_while(|_| db > 0) {
            load(key, stored_string_bytes(key, value.len()));
        }
    }
    // A full store refuses a write with a longer value even if its other values are shorter.
    let after_records = bytes;
    for (key, value) in backup.range(b"", None) {
        bytes += if lasts(backup, key) { stored_string_bytes(key, value.len()) } else { 0 };
        bytes = bytes.saturating_sub(old_bytes(0, key));
        if present.value_bytes(key).is_none_or(|old| value.len() > old) {
            peaks.writing_bytes = peaks.writing_bytes.max(bytes).max(after_records);
        }
    }
    peaks
}

fn check_lengths(capacity: &Capacity, backup: &Store) -> Result<(), String> {
    for (db, store) in backup.databases() {
        for (key, value) in store.range(b"", None) {
            capacity.check_string(db.into(), key, value)?;
        }
        for slot in store.collections().iter(0..usize::MAX) {
            capacity.check_collection(db.into(), &slot.key, &slot.collection)?;
        }
    }
    Ok(())
}

/// Keys whose time has passed take no space for long.
fn count(data: &mut Footprint, state: &Store, is_counted: impl Fn(Db, &[u8]) -> bool) {
    let expired = 1..=unix_ms();
    for (db, store) in state.databases() {
        let counts = |key: &[u8]| {
            store.stay_of(key).is_some_and(|stay| !expired.contains(&stay.expires_at()))
                && is_counted(db, key)
        };
        for (key, value) in store.range(b"", None).filter(|(key, _)| counts(key)) {
            data.add_string(key, value);
        }
        for slot in store.collections().iter(0..usize::MAX).filter(|slot| counts(&slot.key)) {
            data.add_collection(&slot.key, &slot.collection);
        }
    }
}

/// Users are restored last. A change of a user who does not exist needs the same permission and the same
/// feature level, and has no effect.
pub(super) fn check_users(client: &mut Client, users: &Users) -> Result<(), Trouble> {
    if users.are_initial() {
        return Ok(());
    }
    let name = &format!("nobody-{:x}", fastrand::u128(..));
    match client.change_user(AuthChange { action: AuthAction::ChangeUser, name, value: b"off" }) {
        Ok(_) | Err(ClientError::NotDone { why: ErrorCause::Refused(_), .. }) => Ok(()),
        // A denial would have come at once.
        Err(error) if *error.why() == ErrorCause::NotRepeated => Ok(()),
        Err(error) => Err(nothing_done(format!("the backup has users, and {}", error.why()))),
    }
}

/// Before a restore as ordinary writes. Ending a lease that does not exist needs the same feature level
/// as granting it, and has no effect.
pub(super) fn check_leases(client: &mut Client, backup: &Store) -> Result<(), Trouble> {
    // Ids with the highest bit need a higher level.
    let Some(highest) = backup.leases().iter().map(|(id, _)| id).max() else { return Ok(()) };
    let unused = highest ^ fastrand::u64(1..1 << 62);
    let ended = client.end_lease(unused);
    ended
        .map(drop)
        .map_err(|error| nothing_done(format!("the backup has leases, and {}", error.why())))
}
