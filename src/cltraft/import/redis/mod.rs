//! Imports from Redis. `scan.rs` reads a running server, `files/` what it keeps on disk, and `follow/`
//! acts as its replica. All three pass the keys to `snapshot.rs`, which checks and spools them.

mod budget;
mod connection;
mod dry_run;
pub(super) mod files;
pub(super) mod follow;
mod indexes;
mod info;
mod key;
mod libraries;
mod merge;
mod new_writes;
mod scan;
mod session;
pub(super) mod settings;
mod shards;
mod snapshot;
pub(super) mod takeover_check;
mod words;

pub(super) use scan::import;

use super::super::commands::{CliError, nothing_done};
use super::super::complain;
use super::Target;
use super::spool::Spool;
use crate::command_line::import::{ImportPlan, OnConflict};
use raftkv_client::{Client, ClientConfig};
use snapshot::Counts;

const NOT_COPIED: &str = "not copied: Redis's users, settings and scripts";

/// Makes the last checks, and changes the cluster. Returns whether the cluster has all of the source.
fn deliver(
    client: &mut Client,
    config: &ClientConfig,
    plan: &ImportPlan,
    target: &Target,
    spool: Spool,
    counts: &mut Counts,
) -> Result<bool, CliError> {
    counts.indexes.check(plan.is_partial).map_err(nothing_done)?;
    let (refused, gaps) = (counts.refused, counts.gaps + counts.indexes.loss_count());
    let Counts { footprint, copied, merge, libraries, indexes, .. } = counts;
    if plan.replaces || plan.merge == Some(OnConflict::Overwrite) {
        check_complete(refused, plan)?;
        check_gaps(gaps, plan).map_err(nothing_done)?;
    }
    if let Some(policy) = plan.merge {
        if merge.conflicts > 0 && policy == OnConflict::Refuse {
            return Err(nothing_done(merge.conflicts_in_words(policy)));
        }
        target.capacity.check(footprint).map_err(nothing_done)?;
        if merge.conflicts > 0 {
            complain(&merge.conflicts_in_words(policy));
        }
        let created = merge.run(client, target, spool)?;
        if created > 0 {
            complain(&format!(
                "the cluster keeps {created} keys that clients have created meanwhile"
            ));
        }
        *copied -= created;
    } else {
        target.begin(client, footprint.clone(), 0)?;
        target.loading.run(client, config, |send| spool.replay(send).map(|()| 0))?;
    }
    let lacks_functions = copy_libraries(client, config, libraries, plan.replaces)?;
    let refused_indexes = indexes::copy_indexes(client, indexes).map_err(|why| {
        CliError::Unknown(format!(
            "{why}\nThe keys are imported, but perhaps not all search indexes"
        ))
    })?;
    Ok(refused + gaps + refused_indexes == 0 && merge.takes_all(target) && !lacks_functions)
}

/// Returns whether the cluster has refused any.
fn copy_libraries(
    client: &mut Client,
    config: &ClientConfig,
    libraries: &[Vec<u8>],
    replaces_all: bool,
) -> Result<bool, CliError> {
    let refused = session::Session::new(config).load_libraries(client, libraries, replaces_all);
    let in_doubt =
        |why| CliError::Unknown(format!("{why}\nThe keys are imported, but perhaps no functions"));
    Ok(refused.map_err(in_doubt)? > 0)
}

fn check_gaps(gaps: u64, plan: &ImportPlan) -> Result<(), String> {
    if gaps > 0 && !plan.is_partial {
        return Err("the copy would lack what is named above, which --partial accepts".to_owned());
    }
    Ok(())
}

fn check_complete(refused: u64, plan: &ImportPlan) -> Result<(), CliError> {
    match refused > 0 && !plan.is_partial {
        true => Err(CliError::Input(format!(
            "the cluster cannot take the {refused} keys that are named above: nothing was done; \
             --partial copies the others"
        ))),
        false => Ok(()),
    }
}
