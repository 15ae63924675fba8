//! What a starting server asks of `cltraft` when it finds files of Redis (`takeover/`).
//!
//! A new single node gets Redis's keys as the first snapshot of its cluster. That snapshot gets its
//! name in one step, so after a crash the node has all keys or is still new. A node that has data keeps
//! them, but does not start if Redis's files were replaced since (`restart.rs`). Those are only read.

mod journal;
mod receipt;
mod restart;
mod source;

use super::redis::files::read_state;
use crate::backup::new_directory::NewDirectory;
use crate::commands::CliError;
use crate::{Exit, complain, exit_of};
use raftkv_kv::RdbStream;
use raftkv_takeover::{EXIT_REFUSED, RECEIPT_FILE, SAVED_FILES, TakeoverPlan};
use raftkv_wal::{Disk, FileDisk, holds_log, holds_snapshot};
use receipt::Receipt;
use rustix::process::{Signal, set_parent_process_death_signal};
use std::process::ExitCode;

/// `None`: no server has started this process.
pub(crate) fn main() -> Option<ExitCode> {
    let plan = TakeoverPlan::from_arguments(&mut std::env::args_os().skip(1))?;
    // An orphan would keep the directory locked against the next start.
    let _ = set_parent_process_death_signal(Some(Signal::KILL));
    let exit = exit_of(run(&plan).map(|()| Exit::Done), true);
    Some(if exit == Exit::Done { ExitCode::SUCCESS } else { EXIT_REFUSED.into() })
}

fn run(plan: &TakeoverPlan) -> Result<(), CliError> {
    let TakeoverPlan { files, data_dir, .. } = plan;
    let disk = FileDisk::open(data_dir).map_err(|error| CliError::Input(error.to_string()))?;
    let names = disk
        .list()
        .map_err(|error| CliError::Input(format!("cannot list {}: {error}", data_dir.display())))?;
    let has_receipt = names.iter().any(|name| name == RECEIPT_FILE);
    if holds_snapshot(&names) || (holds_log(&names) && !has_receipt) {
        return restart::check(plan).map_err(CliError::Input);
    }
    let Some(source) = source::choose(files).map_err(CliError::Input)? else { return Ok(()) };
    let name = source.display();
    if !plan.is_single {
        // A member that has left its cluster has emptied only its data directory.
        if names.iter().any(|name| name == SAVED_FILES) {
            return restart::check(plan).map_err(CliError::Input);
        }
        // The others may have a cluster already, whose data are newer than these files.
        return Err(CliError::Input(format!(
            "only a single node takes over {name}, and {} has peers. For a new cluster, start it \
             alone first. To join an existing cluster, move Redis's files away",
            plan.name
        )));
    }
    complain(&format!("taking over Redis's data from {name}"));
    let receipt = Receipt::of(files).map_err(CliError::Input)?;
    let has_journal = source == files.manifest()
        && source::has_own_form(files)
        && journal::has_data(files).map_err(CliError::Input)?;
    let machine = if has_journal {
        journal::read_state(files, plan.memory_limit_bytes)
    } else {
        read_state(&source, plan)
    };
    let mut machine = machine.map_err(CliError::Input)?;
    let filled = machine.store().databases().filter(|(_, store)| store.key_count() > 0);
    if let Some((db, _)) = filled.last().filter(|(db, _)| usize::from(*db) >= plan.databases) {
        let needed = db + 1;
        return Err(CliError::Input(format!(
            "{name} has keys in database {db}: set databases {needed}"
        )));
    }
    if Receipt::of(files).map_err(CliError::Input)? != receipt {
        return Err(CliError::Input(format!("{name} has changed meanwhile: stop Redis first")));
    }
    let receipt = receipt.with_state(&source, RdbStream::digest_of(&machine));
    receipt.write(data_dir).map_err(CliError::Input)?;
    let Some(directory) = NewDirectory::open(disk, &plan.cluster, &plan.name)? else {
        // After an interrupted takeover, the node has run while Redis's files were elsewhere.
        let removed = Receipt::remove(data_dir);
        return removed.and_then(|()| restart::check(plan)).map_err(CliError::Input);
    };
    directory.begin_cluster(&mut machine, &plan.address)?;
    complain(&format!("{} keys taken over from {name}", machine.store().total_keys()));
    // The node has left these files from now on, so their stamps are noted.
    restart::check(plan).map_err(CliError::Input)
}
