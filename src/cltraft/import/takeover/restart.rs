//! Decides between a node's own data and Redis's files. There is one rule: if anything was put back, a
//! single node serves what Redis would load. Where the files cannot tell, it exits, and a person chooses
//! with one `mv`.
//!
//! The evidence is in `takeover/`: `known_files.rs` for Redis's files, and `newest.rs` for the node's.

use super::receipt::{cannot, hash_of};
use super::{set_aside, source};
use crate::backup::history::{self, History};
use crate::complain;
use raftkv_kv::{RdbStream, Users};
use raftkv_raft::Index;
use raftkv_takeover::{
    DISPUTED_FILE, KnownFiles, NEWEST_FILE, NoteOrigin, RedisFiles, TakeoverPlan,
    is_earlier_journal, is_marked, is_untouched,
};
use raftkv_wal::Salvage;
use std::cell::LazyCell;
use std::fs;
use std::path::{Path, PathBuf};

pub(super) struct Restore {
    pub cause: String,
    /// What Redis would load.
    pub source: PathBuf,
    pub own: OwnData,
}

/// A file of Redis, and the hash of its contents.
type Found = (PathBuf, u64);

/// Why the node cannot simply go on with its own data.
enum Sign {
    /// The node has not left this file, and Redis would load it.
    Replaced(PathBuf),
    CopiedOverLaterFiles,
    /// A copy has segments of two times, and does not say which came last.
    CopyWithGap,
    /// Such as the copy of a running node.
    IncompleteCopy,
}

/// `None`: the node goes on with its own data.
pub(super) fn check(plan: &TakeoverPlan) -> Result<Option<Restore>, String> {
    let TakeoverPlan { files, data_dir, .. } = plan;
    let known = read_known(data_dir)?;
    // Such a directory was never Redis's, and earlier releases start in it.
    if known.is_none() && files.dir == *data_dir {
        for name in source::all_files(files)?.iter().map(|path| path.display()) {
            complain(&format!("warning: {name} is not loaded, because the node has data already"));
        }
        return Ok(None);
    }
    let mut known = known.unwrap_or_default();
    let own = LazyCell::new(|| OwnData::read(data_dir));
    // Loading a copy of the present data would change nothing.
    let is_present = |path: &Path, hash| {
        let entry = if path == files.snapshot() { path.into() } else { files.append_only_entry() };
        let state = known.state_in(path, hash).or(known.state_of(&entry));
        known.has_contents(path, hash)
            && (path == files.snapshot() || !is_marked(files))
            && own.as_ref().is_ok_and(|it| state == Some(it.state))
    };
    let (left, replaced): (Vec<_>, Vec<_>) = find(files)?
        .into_iter()
        .partition(|(path, hash)| known.has(path, *hash) || is_present(path, *hash));
    let mut replaced: Vec<_> = replaced.into_iter().map(|(path, _)| path).collect();
    replaced.extend(Some(files.journal()).filter(|path| is_earlier_journal(path, data_dir)));
    let sign = match replaced.iter().find(|path| (**path == files.snapshot()) != files.appendonly) {
        Some(path) => Some(Sign::Replaced(path.clone())),
        None if plan.is_single => sign_in(data_dir, &known),
        None => None,
    };
    let is_member = || !plan.is_single || own.as_ref().is_ok_and(|it| it.members > 1);
    match (sign, replaced.first()) {
        (Some(sign), _) if !is_member() => {
            return prove(plan, &sign, &known, &replaced, own.clone()).map(Some);
        }
        (_, Some(path)) if is_member() => complain(&format!(
            "warning: {} is not loaded, because {} is a member of a cluster. To load it into the \
             cluster, use cltraft import --from-rdb. Saves fail until you move it away",
            path.display(),
            plan.name
        )),
        (_, Some(path)) => ignore(files, path)?,
        (_, None) => {}
    }
    // This erases the evidence, so it comes last.
    let _ = fs::remove_file(data_dir.join(DISPUTED_FILE));
    stamp(&mut known, &left, data_dir);
    Ok(None)
}

/// The node has left the files that it has just taken over.
pub(super) fn note_stamps(
    TakeoverPlan { files, data_dir, .. }: &TakeoverPlan,
) -> Result<(), String> {
    stamp(&mut read_known(data_dir)?.unwrap_or_default(), &find(files)?, data_dir);
    Ok(())
}

fn read_known(data_dir: &Path) -> Result<Option<KnownFiles>, String> {
    KnownFiles::read(data_dir).map_err(|error| cannot("read", data_dir, &error))
}

fn stamp(known: &mut KnownFiles, left: &[Found], data_dir: &Path) {
    // A full disk must not keep the node from starting.
    if let Err(error) = known.stamp(left, data_dir) {
        complain(&format!("warning: {}", cannot("write to", data_dir, &error)));
    }
}

fn find(files: &RedisFiles) -> Result<Vec<Found>, String> {
    // Such as a copy that a job has compressed in place.
    let is_stray = |path: &Path| {
        path.starts_with(files.append_only_dir())
            && !path.extension().is_some_and(|it| it == "manifest" || it == "rdb" || it == "aof")
    };
    let with_hash = |path: PathBuf| match hash_of(&path) {
        Ok(hash) => Ok((path, hash)),
        Err(error) => Err(cannot("read", &path, &error)),
    };
    let paths = source::all_files(files)?.into_iter();
    paths.filter(|path| !path.is_dir() && !is_stray(path)).map(with_hash).collect()
}

fn sign_in(data_dir: &Path, known: &KnownFiles) -> Option<Sign> {
    let note = NoteOrigin::of(data_dir);
    if note == NoteOrigin::CopyOverLaterFiles {
        return Some(Sign::CopiedOverLaterFiles);
    }
    // The server reports damage in the original.
    if !known.is_copy {
        return None;
    }
    match (Salvage::read(data_dir), note) {
        // A backup of 0.9.0 has brought no note.
        (Ok(Salvage { has_gap: true, .. }), NoteOrigin::Original) => {
            Some(Sign::CopiedOverLaterFiles)
        }
        (Ok(Salvage { is_whole: false, .. }) | Err(_), _) => Some(Sign::IncompleteCopy),
        (Ok(Salvage { has_gap: true, .. }), NoteOrigin::Missing) => Some(Sign::CopyWithGap),
        (Ok(_), _) => None,
    }
}

/// Fails unless the sign proves a restore, and the node can act on it.
fn prove(
    plan: &TakeoverPlan,
    sign: &Sign,
    known: &KnownFiles,
    replaced: &[PathBuf],
    own: Result<OwnData, String>,
) -> Result<Restore, String> {
    let (data_dir, dir) = (&plan.data_dir, plan.data_dir.display());
    let note = NoteOrigin::of(data_dir);
    let cause = match sign {
        Sign::Replaced(path) => {
            format!("{} is new or has changed since this node last ran", path.display())
        }
        Sign::CopiedOverLaterFiles => format!("a backup has been copied over later files in {dir}"),
        Sign::CopyWithGap => format!("{dir} is a copy whose files are of different times"),
        Sign::IncompleteCopy => format!("{dir} is an incomplete copy"),
    };
    let refusal = |why: &str| {
        let also = match note {
            NoteOrigin::CopyOverLaterFiles => format!(", and remove {dir}/{NEWEST_FILE}"),
            _ => String::new(),
        };
        format!(
            "{cause}, and {why}. To load Redis's files, run: mv {dir} {dir}.old. To keep the node's \
             data, move Redis's files away{also}"
        )
    };
    let source = source::choose(&plan.files)?.ok_or_else(|| refusal("Redis has no files here"))?;
    // 0.9.0 notes no dispute.
    let may_be_disputed = note == NoteOrigin::Missing && !known.is_copy;
    let why = if !set_aside::is_possible(plan) {
        "the node replaces only a directory beside Redis's files"
    } else if data_dir.join(DISPUTED_FILE).exists() || may_be_disputed {
        "the node may have had writes since"
    } else if matches!(sign, Sign::CopyWithGap) {
        "either may be meant"
    } else if known.is_copy && replaced.contains(&source) && is_untouched(&source) {
        "only the node's directory has been put back"
    } else {
        let own = own.map_err(|why| refusal(&format!("its users cannot be read: {why}")))?;
        if own.lacks_users {
            return Err(refusal("the last change of its users is lost"));
        }
        return Ok(Restore { cause, source, own });
    };
    Err(refusal(why))
}

/// With these settings, Redis would not load the file either. It would overwrite a `dump.rdb`.
fn ignore(files: &RedisFiles, path: &Path) -> Result<(), String> {
    // This fails if there is nothing else to load.
    source::choose(files)?;
    let (name, kept) = (path.display(), path.with_added_extension("not-loaded"));
    if !files.appendonly {
        complain(&format!(
            "warning: {name} is not loaded. To load it, start with --appendonly yes"
        ));
    } else if let Err(error) = fs::rename(path, &kept) {
        complain(&format!("warning: {}. It is not loaded", cannot("rename", path, &error)));
    } else {
        complain(&format!(
            "warning: as in Redis, {name} is not loaded with appendonly yes. It is now {}. To load \
             it, put it back, and start once with --appendonly no",
            kept.display()
        ));
    }
    Ok(())
}

/// Of the newest whole state in the node's directory.
#[derive(Clone)]
pub(super) struct OwnData {
    /// Others may have joined a node whose flags name no peers.
    members: usize,
    /// See [`RdbStream::digest_of`].
    state: u64,
    pub users: Users,
    lacks_users: bool,
    pub revision: Index,
}

impl OwnData {
    fn read(data_dir: &Path) -> Result<Self, String> {
        let Salvage { history: mut stored, lacks_users, .. } =
            Salvage::read(data_dir).map_err(|error| error.to_string())?;
        let (snapshot, end) = (stored.states[0].index, stored.last_index + 1);
        let (_, mut machine) = stored.load(snapshot)?;
        history::replay_with(&mut stored, &mut machine, end, &mut |entry, machine| {
            history::apply(machine, entry).map(drop)
        })?;
        Ok(OwnData {
            members: machine.membership().members.len(),
            state: RdbStream::digest_of(&machine),
            users: machine.users().clone(),
            lacks_users,
            revision: machine.applied_revision().max(machine.applied()),
        })
    }
}
