//! What a node that has data does about a file that it has not left itself.
//!
//! The file may be a restore, or the work of a Redis that ran in between. Either way the node may have
//! writes that the file lacks, so only a person can choose. The choice is one `mv`, after which the node
//! is new, and takes over the file as at its first start.

use super::receipt::{cannot, hash_of};
use super::source;
use crate::backup::history;
use crate::complain;
use raftkv_kv::RdbStream;
use raftkv_takeover::{KnownFiles, TakeoverPlan, is_earlier_journal, is_marked};
use std::cell::LazyCell;
use std::path::Path;

pub(super) fn check(plan: &TakeoverPlan) -> Result<(), String> {
    let TakeoverPlan { files, data_dir, .. } = plan;
    let known = KnownFiles::read(data_dir).map_err(|error| cannot("read", data_dir, &error))?;
    // Such as a copy that a job has compressed in place.
    let is_stray = |path: &Path| {
        path.starts_with(files.append_only_dir())
            && !path.extension().is_some_and(|it| it == "manifest" || it == "rdb" || it == "aof")
    };
    let mut paths = source::all_files(files)?;
    paths.retain(|path| !path.is_dir() && !is_stray(path));
    // Such a directory was never Redis's, and earlier releases start in it.
    if known.is_none() && files.dir == *data_dir {
        for name in paths.iter().map(|path| path.display()) {
            complain(&format!("warning: {name} is not loaded, because the node has data already"));
        }
        return Ok(());
    }
    let (mut known, mut found) = (known.unwrap_or_default(), Vec::new());
    for path in paths {
        let hash = hash_of(&path).map_err(|error| cannot("read", &path, &error))?;
        found.push((path, hash));
    }
    let own_data = LazyCell::new(|| OwnData::read(data_dir).ok());
    // Loading a copy of the present data would change nothing.
    let is_present = |path: &Path, hash| {
        let entry = if path == files.snapshot() { path.into() } else { files.append_only_entry() };
        let state = known.state_in(path, hash).or(known.state_of(&entry));
        known.has_contents(path, hash)
            && (path == files.snapshot() || !is_marked(files))
            && own_data.as_ref().is_some_and(|it| state == Some(it.state))
    };
    let (left, replaced): (Vec<_>, Vec<_>) = found
        .into_iter()
        .partition(|(path, hash)| known.has(path, *hash) || is_present(path, *hash));
    // A full disk must not keep the node from starting.
    if let Err(error) = known.stamp(&left, data_dir) {
        complain(&format!("warning: {}", cannot("write to", data_dir, &error)));
    }
    let mut replaced: Vec<_> = replaced.into_iter().map(|(path, _)| path).collect();
    replaced.extend(Some(files.journal()).filter(|path| is_earlier_journal(path, data_dir)));
    let is_loaded = |path: &Path| (path == files.snapshot()) != files.appendonly;
    let Some(path) = replaced.iter().find(|path| is_loaded(path)).or(replaced.first()) else {
        return Ok(());
    };
    let (name, own) = (path.display(), data_dir.display());
    if !plan.is_single || own_data.as_ref().is_some_and(|it| it.members > 1) {
        complain(&format!(
            "warning: {name} is not loaded, because {} is a member of a cluster. To load it into \
             the cluster, use cltraft import --from-rdb. Saves fail until you move it away",
            plan.name
        ));
        return Ok(());
    }
    let setting = match (is_loaded(path), files.appendonly) {
        (true, _) => "",
        (false, true) => ", move the append-only files away, and start once with --appendonly no",
        (false, false) => ", and start with --appendonly yes",
    };
    Err(format!(
        "{name} is new or has changed since this node last ran, so each may have writes that the other \
         lacks. To load Redis's files, run: mv {own} {own}.old{setting}. To keep the node's data, move \
         Redis's files away"
    ))
}

struct OwnData {
    /// Others may have joined a node whose flags name no peers.
    members: usize,
    /// See [`RdbStream::digest_of`].
    state: u64,
}

impl OwnData {
    fn read(data_dir: &Path) -> Result<Self, String> {
        let mut stored = history::open(data_dir)?;
        let (newest, end) = (stored.states().pop().unwrap_or(0), stored.last_index() + 1);
        let (_, mut machine) = stored.load(newest)?;
        history::replay_with(&mut *stored, &mut machine, end, &mut |entry, machine| {
            history::apply(machine, entry).map(drop)
        })?;
        let members = machine.membership().members.len();
        Ok(OwnData { members, state: RdbStream::digest_of(&machine) })
    }
}
