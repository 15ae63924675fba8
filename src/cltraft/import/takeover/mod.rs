//! What a starting server asks of `cltraft` when it finds files of Redis (`takeover/`).
//!
//! A new single node gets Redis's keys as the first snapshot of its cluster. That snapshot gets its
//! name in one step, so after a crash the node has all keys or is still new. A node that has data keeps
//! them, unless the files prove a restore (`restart.rs`). Then a new directory takes the place of its
//! own (`set_aside.rs`).

mod journal;
mod receipt;
mod restart;
mod set_aside;
mod source;

use super::redis::files::read_state;
use crate::backup::new_directory::NewDirectory;
use crate::commands::CliError;
use crate::{Exit, complain, exit_of};
use raftkv_kv::{Machine, RdbStream};
use raftkv_takeover::{EXIT_REFUSED, RECEIPT_FILE, SAVED_FILES, TakeoverPlan};
use raftkv_wal::{Disk, FileDisk, holds_log, holds_snapshot};
use receipt::Receipt;
use restart::Restore;
use rustix::process::{Signal, set_parent_process_death_signal};
use std::path::Path;
use std::process::ExitCode;

/// `None`: no server has started this process.
pub(crate) fn main() -> Option<ExitCode> {
    let plan = TakeoverPlan::from_arguments(&mut std::env::args_os().skip(1))?;
    // An orphan would keep the directory locked against the next start.
    let _ = set_parent_process_death_signal(Some(Signal::KILL));
    let exit = exit_of(run(&plan).map(|()| Exit::Done), true);
    Some(if exit == Exit::Done { ExitCode::SUCCESS } else { EXIT_REFUSED.into() })
}

fn lock(dir: &Path) -> Result<FileDisk, CliError> {
    FileDisk::open(dir).map_err(|error| CliError::Input(error.to_string()))
}

fn run(plan: &TakeoverPlan) -> Result<(), CliError> {
    let TakeoverPlan { files, data_dir, .. } = plan;
    set_aside::complete_interrupted(data_dir).map_err(CliError::Input)?;
    let disk = lock(data_dir)?;
    let names = disk
        .list()
        .map_err(|error| CliError::Input(format!("cannot list {}: {error}", data_dir.display())))?;
    let has = |file| names.iter().any(|name| name == file);
    // A member that has left its cluster has emptied only its data directory.
    let has_left = !plan.is_single && has(SAVED_FILES);
    if holds_snapshot(&names) || (holds_log(&names) && !has(RECEIPT_FILE)) || has_left {
        let restore = restart::check(plan).map_err(CliError::Input)?;
        return restore.map_or(Ok(()), |restore| replace_store(plan, restore));
    }
    let Some(source) = source::choose(files).map_err(CliError::Input)? else { return Ok(()) };
    if !plan.is_single {
        // The others may have a cluster already, whose data are newer than these files.
        return Err(CliError::Input(format!(
            "only a single node takes over {}, and {} has peers. For a new cluster, start it alone \
             first. To join an existing cluster, move Redis's files away",
            source.display(),
            plan.name
        )));
    }
    let (mut machine, receipt) = load(plan, &source).map_err(CliError::Input)?;
    receipt.write(data_dir).map_err(CliError::Input)?;
    let Some(directory) = NewDirectory::open(disk, &plan.cluster, &plan.name)? else {
        // After an interrupted takeover, the node has run while Redis's files were elsewhere.
        Receipt::remove(data_dir).map_err(CliError::Input)?;
        drop(machine);
        return run(plan);
    };
    directory.begin_cluster(&mut machine, &plan.address)?;
    end_takeover(plan, &machine, &source)
}

/// The node's directory stays as it is until the new one is complete.
fn replace_store(plan: &TakeoverPlan, restore: Restore) -> Result<(), CliError> {
    let (Restore { cause, source, own }, data_dir) = (restore, &plan.data_dir);
    complain(&format!("warning: {cause}, so Redis's files replace the node's data"));
    let next = set_aside::next_directory(data_dir);
    let build = || {
        set_aside::discard(&next).map_err(CliError::Input)?;
        let (mut machine, receipt) = load(plan, &source).map_err(CliError::Input)?;
        // A restore must not open a node that `ACL SETUSER` has closed.
        machine.replace_users(own.users);
        let disk = lock(&next)?;
        receipt.write(&next).map_err(CliError::Input)?;
        let directory = NewDirectory::open(disk, &plan.cluster, &plan.name)?;
        let mut directory = directory.expect("the directory was just made");
        directory.succeed(data_dir, own.revision, own.membership)?;
        directory.begin_cluster(&mut machine, &plan.address).map(|()| machine)
    };
    let machine = build().inspect_err(|_| {
        let _ = set_aside::discard(&next);
        let own = data_dir.display();
        complain(&format!("{own} is unchanged. To go on with its data, move Redis's files away"));
    })?;
    set_aside::exchange(data_dir).map_err(CliError::Input)?;
    end_takeover(plan, &machine, &source)
}

/// The state in Redis's files, and their receipt.
fn load(plan: &TakeoverPlan, source: &Path) -> Result<(Machine, Receipt), String> {
    let (files, name) = (&plan.files, source.display());
    complain(&format!("taking over Redis's data from {name}"));
    let receipt = Receipt::of(files)?;
    let machine = if journal::has_data(files, source)? {
        journal::read_state(files, plan.memory_limit_bytes)?
    } else {
        read_state(source, plan)?
    };
    let filled = machine.store().databases().filter(|(_, store)| store.key_count() > 0);
    if let Some((db, _)) = filled.last().filter(|(db, _)| usize::from(*db) >= plan.databases) {
        return Err(format!("{name} has keys in database {db}: set databases {}", db + 1));
    }
    if Receipt::of(files)? != receipt {
        return Err(format!("{name} has changed meanwhile: stop Redis first"));
    }
    let receipt = receipt.with_state(source, RdbStream::digest_of(&machine));
    Ok((machine, receipt))
}

fn end_takeover(plan: &TakeoverPlan, machine: &Machine, source: &Path) -> Result<(), CliError> {
    complain(&format!(
        "{} keys taken over from {}",
        machine.store().total_keys(),
        source.display()
    ));
    restart::note_stamps(plan).map_err(CliError::Input)
}
