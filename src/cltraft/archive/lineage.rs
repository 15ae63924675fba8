//! Tells a cluster that `srvraft recover` has made out of the archive's from any other cluster.
//!
//! Only the former may continue the archive. A cluster that has lost all its disks begins empty, and its
//! state must never become the archive's newest. A node's id is drawn for its data directory, and a
//! recovered cluster knows the ids of its survivor and of the lost members.

use super::catalog::Catalog;
use super::format::{LinkName, PartName};
use super::holdings::{Depth, Holdings};
use super::keeper::Keeper;
use super::read_ahead::ReadAhead;
use super::reading::PartReader;
use crate::backup::file::BackupReader;
use raftkv_client::Client;
use raftkv_kv::members_of_snapshot;
use raftkv_raft::Membership;
use std::io::Read;
use std::sync::Arc;

/// Reads a snapshot up to its members. `next` gets the number of bytes so far, and returns more.
fn read_members(
    mut next: impl FnMut(u64) -> Result<Vec<u8>, String>,
) -> Result<Membership, String> {
    let mut head = Vec::new();
    loop {
        let piece = next(head.len() as u64)?;
        head.extend_from_slice(&piece);
        match members_of_snapshot(&head).map_err(|why| why.to_string())? {
            Some(members) => return Ok(members),
            None if piece.is_empty() => return Err("a snapshot ends early".to_owned()),
            None => {}
        }
    }
}

/// `backup` need not go on after the members. `part` names it in errors.
fn members_of_backup(backup: &mut dyn Read, part: PartName) -> Result<Membership, String> {
    let bad = |bad| format!("the snapshot that ends in {part} {bad}");
    let mut reader = BackupReader::begin(backup).map_err(bad)?;
    read_members(|_| Ok(reader.next_piece().map_err(bad)?.unwrap_or_default()))
}

fn archived_members(keeper: &Keeper, catalogs: &[Catalog]) -> Result<Option<Membership>, String> {
    let mut states = catalogs.iter().filter_map(|it| Some((it, it.states().next_back()?)));
    let Some((catalog, last)) = states.next_back() else { return Ok(None) };
    let mut objects = ReadAhead::new(Arc::clone(&keeper.target));
    let mut parts = PartReader::new(&mut objects, catalog, last);
    members_of_backup(&mut parts, last).map(Some)
}

/// Lets the client's cluster continue the archive if it was recovered from the archive's cluster.
/// Returns whether it was.
pub(super) fn link(keeper: &Keeper, client: &mut Client) -> Result<bool, String> {
    let catalogs = Holdings::list(&*keeper.target, Depth::Snapshots)?.catalogs;
    let (Some(earlier), Some(newest)) = (archived_members(keeper, &catalogs)?, catalogs.last())
    else {
        return Ok(false);
    };
    let source = client.begin_backup().map_err(|error| error.to_string())?;
    let present =
        read_members(|offset| client.backup_piece(&source, offset).map_err(|it| it.to_string()))?;
    // An earlier attempt may have written the link without learning so.
    if present.cluster_id == newest.cluster {
        return Ok(true);
    }
    let is_known = |id: &_| present.contains(*id) || present.was_removed(*id);
    let is_new = catalogs.iter().all(|it| it.cluster != present.cluster_id);
    if !is_new || !earlier.members.keys().any(is_known) {
        return Ok(false);
    }
    let link = LinkName { cluster: present.cluster_id, earlier: newest.cluster };
    keeper.put(&link.to_string(), &[])?;
    Ok(true)
}
