//! What a starting server asks of `cltraft` when it finds files of Redis (`takeover/`).
//!
//! A new single node gets Redis's keys as the first snapshot of its cluster. That snapshot gets its
//! name in one step, so after a crash the node has all keys or is still new. A node that has data keeps
//! them, but does not start if Redis has written since (`receipt.rs`). Redis's files are only read.

mod receipt;
mod source;

use super::redis::files::read_state;
use crate::cltraft::backup::new_directory::NewDirectory;
use crate::cltraft::commands::CliError;
use crate::cltraft::{Exit, complain, exit_of};
use crate::takeover::{EXIT_REFUSED, RECEIPT_FILE, TakeoverPlan};
use crate::wal::{Disk, FileDisk, holds_log, holds_snapshot};
use receipt::Receipt;
use rustix::process::{Signal, set_parent_process_death_signal};
use std::process::ExitCode;

/// `None`: no server has started this process.
pub(in crate::cltraft) fn main() -> Option<ExitCode> {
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
        let receipt = has_receipt.then(|| Receipt::read(data_dir)).transpose();
        return receipt.and_then(|it| check_restart(plan, it)).map_err(CliError::Input);
    }
    let Some(source) = source::choose(files).map_err(CliError::Input)? else { return Ok(()) };
    let name = source.display();
    if !plan.is_single {
        // The others may have a cluster already, whose data are newer than these files.
        return Err(CliError::Input(format!(
            "only a single node takes over {name}, and {} has peers. For a new cluster, start it \
             alone first. To join an existing cluster, move Redis's files away",
            plan.name
        )));
    }
    complain(&format!("taking over Redis's data from {name}"));
    let receipt = Receipt::of(files).map_err(CliError::Input)?;
    let mut machine = read_state(&source, plan).map_err(CliError::Input)?;
    if Receipt::of(files).map_err(CliError::Input)? != receipt {
        return Err(CliError::Input(format!("{name} has changed meanwhile: stop Redis first")));
    }
    receipt.write(data_dir).map_err(CliError::Input)?;
    let Some(directory) = NewDirectory::open(disk, &plan.cluster, &plan.name)? else {
        // After an interrupted takeover, the node has run while Redis's files were elsewhere.
        let removed = Receipt::remove(data_dir);
        return removed.and_then(|()| check_restart(plan, None)).map_err(CliError::Input);
    };
    directory.begin_cluster(&mut machine, &plan.address)?;
    complain(&format!(
        "{} keys taken over from {name}. Redis's files stay as they are, and get no later writes",
        machine.store().total_keys()
    ));
    Ok(())
}

/// If both the node and Redis have written, only a person can choose between their data.
fn check_restart(plan: &TakeoverPlan, receipt: Option<Receipt>) -> Result<(), String> {
    let TakeoverPlan { files, data_dir, .. } = plan;
    // Such a directory was never Redis's, and earlier releases start in it.
    let is_own_directory = receipt.is_none() && files.dir == *data_dir;
    let receipt = receipt.unwrap_or_default();
    for path in source::all_files(files)? {
        let name = path.display();
        if !is_own_directory && receipt.covers(&path)? {
            continue;
        }
        if !is_own_directory && !source::is_export(files, &path) {
            return Err(format!(
                "{name} is new or has changed since this node got its data, so each may have writes \
                 that the other lacks. To take over Redis's data, move the node's files in {} away. \
                 To keep the node's data, move Redis's files away",
                data_dir.display()
            ));
        }
        complain(&format!("warning: {name} is not loaded, because the node has data already"));
    }
    Ok(())
}
