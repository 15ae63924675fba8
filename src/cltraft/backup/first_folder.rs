//! `cltraft restore --data-dir`: a new cluster begins with a backup. This writes the data folder of its
//! first founder, before the node's first start. The node then is a cluster of one member, as after
//! `srvraft recover`. The other founders have empty folders, and join.
//!
//! The same command may run before every start of the node, for years. In that time the disk may be
//! lost while the cluster goes on in the other nodes. There must never be two clusters then. So the
//! command asks the other founders, and goes on only if there is no cluster:
//!
//! 1. *All founders were empty at one moment.* Each is asked twice, the second time after all have
//!    answered once. If a folder is still empty then, and has the same id, it was empty between the two
//!    rounds. So was the folder of this node: its lock is held from before the first question to the
//!    end.
//!
//! 2. *The cluster does not live on in later members.* If an empty node is connected to a member of a
//!    cluster, it says so.
//!
//! 3. *Nobody founds a cluster between the answers and the start.* Only the founder with the lowest
//!    number does that (`node/members/bootstrap.rs`). This is that node, and it cannot start while the
//!    lock is held. The others wait for it.
//!
//! The cluster exists once its first snapshot has its name. After a crash before that, the folder is
//! empty, and the command begins again.

use super::super::commands::{CliError, unless_enough};
use super::super::{Exit, complain};
use super::new_directory::{NewDirectory, not_done};
use super::{name_of, past_state, read};
use crate::command_line::args::{Options, Output};
use crate::command_line::backups::{FileName, FirstFolder};
use raftkv_client::Client;
use raftkv_config::split_name;
use raftkv_node::Standing;
use raftkv_util::json::Object;
use raftkv_wal::{Disk, FileDisk, holds_snapshot};
use std::io::Write;
use std::thread;
use std::time::{Duration, Instant};

/// The pause between two questions to all founders.
const ASK_PAUSE: Duration = Duration::from_millis(500);

/// The servers of `options` are the founders, the lowest number first.
pub fn restore_first_folder(
    client: &mut Client,
    file: &FileName,
    plan: &FirstFolder,
    options: &Options,
    out: &mut dyn Write,
) -> Result<Exit, CliError> {
    let restored = begin_cluster(client, file, plan, options)?;
    let told = match (options.output, &restored) {
        (Output::Table, Ok(keys)) => {
            let (file, name) = (name_of(file), &plan.name);
            writeln!(out, "{file}: {name} begins a new cluster with its {keys} keys")
        }
        (Output::Table, Err(why)) => writeln!(out, "nothing was done: {why}"),
        (Output::Json, restored) => {
            let object = Object::default().with("restored", restored.is_ok());
            let object = match restored {
                Ok(keys) => object.with("keys", *keys),
                Err(why) => object.with("why", why),
            };
            writeln!(out, "{}", object.finish())
        }
    };
    unless_enough(told.and_then(|()| out.flush()))?;
    Ok(Exit::Done)
}

/// Returns the number of keys, or why there was nothing to do.
fn begin_cluster(
    client: &mut Client,
    file: &FileName,
    plan: &FirstFolder,
    options: &Options,
) -> Result<Result<u64, String>, CliError> {
    let founders = &options.servers;
    let FirstFolder { data_dir, name, cluster, .. } = plan;
    let (prefix, number) = split_name(name).map_err(CliError::Input)?;
    if number != 0 {
        return Ok(Err(format!("only {prefix}-0 begins with the backup, and {name} joins it")));
    }
    let disk = FileDisk::open(data_dir).map_err(not_done)?;
    let names = disk.list().map_err(|error| {
        CliError::Input(format!(
            "cannot list {}: {error}; no cluster was begun",
            data_dir.display()
        ))
    })?;
    let has_data = || Ok(Err(format!("{} has data already", data_dir.display())));
    if holds_snapshot(&names) {
        return has_data();
    }
    let Some(directory) = NewDirectory::open(disk, cluster, name)? else { return has_data() };
    if let Some(why) = find_cluster(client, prefix, founders, plan.patience)? {
        return Ok(Err(why));
    }
    let mut machine = match past_state(file, plan.before)? {
        Some((_, machine)) => machine,
        None => read::<raftkv_kv::Machine>(file)?.1,
    };
    directory.begin_cluster(&mut machine, &founders[0])?;
    Ok(Ok(machine.store().total_keys() as u64))
}

/// Waits until all founders have answered. Returns who knows a cluster, if anybody does.
fn find_cluster(
    client: &mut Client,
    prefix: &str,
    founders: &[String],
    patience: Option<Duration>,
) -> Result<Option<String>, CliError> {
    let began = Instant::now();
    let (mut before, mut told) = (None, Vec::new());
    loop {
        let (mut folders, mut silent, mut reasons) = (Vec::new(), Vec::new(), Vec::new());
        for (number, server) in founders.iter().enumerate() {
            let name = format!("{prefix}-{number}");
            let place = match client.place(server) {
                Ok(place) => place,
                // The node itself does not run.
                Err(_) if number == 0 => continue,
                Err(reason) => {
                    reasons.push(format!("{name}: {reason}"));
                    silent.push(name);
                    continue;
                }
            };
            if place.name != name {
                return Err(CliError::Input(format!(
                    "{server} is {}, not {name}: --servers has to name all founders, the \
                     lowest number first; nothing was done",
                    place.name
                )));
            }
            let what = match place.standing {
                Standing::Empty if number > 0 => {
                    folders.push(place.incarnation);
                    continue;
                }
                Standing::Empty => "runs already, with another directory",
                Standing::Contacted => "knows a cluster already",
                Standing::Lost => "has lost the data of a cluster",
                Standing::Member { .. } => "belongs to a cluster already",
            };
            return Ok(Some(format!("{name} {what}")));
        }
        if silent.is_empty() && (founders.len() == 1 || before.as_ref() == Some(&folders)) {
            return Ok(None);
        }
        if patience.is_some_and(|patience| began.elapsed() >= patience) {
            let reasons = reasons.join("; ");
            return Err(CliError::Input(format!("no answer: {reasons}; nothing was done")));
        }
        if silent != told && !silent.is_empty() {
            complain(&format!("waits for all founders to answer: {}", reasons.join("; ")));
            told.clone_from(&silent);
        }
        before = silent.is_empty().then_some(folders);
        thread::sleep(ASK_PAUSE);
    }
}
