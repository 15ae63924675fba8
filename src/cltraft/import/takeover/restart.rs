//! Decides between a node's own data and Redis's files. There is one rule: if anything was put back, a
//! single node serves what Redis would load. Where the files cannot tell, it exits, and a person chooses
//! with one `mv`.
//!
//! The evidence is in `takeover/`: `known_files.rs` for Redis's files, and `newest.rs` for the node's.

use super::receipt::{cannot, hash_of};
use super::{journal, set_aside, source};
use crate::backup::history::{self, History};
use crate::complain;
use crate::import::redis::files::listed_parts;
use raftkv_kv::{RdbStream, Users};
use raftkv_raft::{Index, Membership};
use raftkv_takeover::{
    DISPUTED_FILE, KnownFiles, NEWEST_FILE, NewestFiles, NoteOrigin, RedisFiles, TakeoverPlan,
    is_earlier_journal, is_marked, is_untouched,
};
use raftkv_wal::Salvage;
use std::cell::LazyCell;
use std::fs;
use std::os::unix::fs::MetadataExt;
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
    /// The same, but it has the contents that the node has left, and the node has run on beside it.
    Touched(PathBuf),
    CopiedOverLaterFiles,
    /// A copy has segments of two times, and does not say which came last.
    CopyWithGap,
    /// Such as the copy of a running node.
    IncompleteCopy,
}

impl Sign {
    fn cause(&self, data_dir: &Path) -> String {
        let dir = data_dir.display();
        match self {
            Sign::Replaced(path) | Sign::Touched(path) => {
                format!("{} is new or has changed since this node last ran", path.display())
            }
            Sign::CopiedOverLaterFiles => {
                format!("a backup has been copied over later files in {dir}")
            }
            Sign::CopyWithGap => format!("{dir} is a copy whose files are of different times"),
            Sign::IncompleteCopy => format!("{dir} is an incomplete copy"),
        }
    }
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
    let touched: Vec<_> = replaced
        .iter()
        .filter(|(path, hash)| {
            known.has_contents(path, *hash) && precedes_last_write(path, data_dir)
        })
        .map(|(path, _)| path.clone())
        .collect();
    let mut replaced = without_unlisted(files, replaced);
    replaced.extend(Some(files.journal()).filter(|path| is_earlier_journal(path, data_dir)));
    let loaded = replaced.iter().filter(|path| (**path == files.snapshot()) != files.appendonly);
    let sign = match loaded.min_by_key(|path| touched.contains(path)) {
        Some(path) if touched.contains(path) => Some(Sign::Touched(path.clone())),
        Some(path) => Some(Sign::Replaced(path.clone())),
        None if plan.is_single => sign_in(data_dir, &known),
        None => None,
    };
    let is_member = || !plan.is_single || own.as_ref().is_ok_and(OwnData::is_member);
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

/// Redis loads no other append-only files than those of the manifest, so a stray one is no sign.
fn without_unlisted(files: &RedisFiles, replaced: Vec<Found>) -> Vec<PathBuf> {
    let mut paths: Vec<_> = replaced.into_iter().map(|(path, _)| path).collect();
    if let Ok(mut loaded) = listed_parts(&files.manifest()) {
        loaded.extend([files.manifest(), files.snapshot()]);
        for path in paths.extract_if(.., |path| !loaded.contains(path)) {
            let name = path.display();
            complain(&format!("warning: the manifest does not list {name}, so it is not loaded"));
        }
    }
    paths
}

/// The segments and the tails.
fn log_files(data_dir: &Path) -> impl Iterator<Item = (String, fs::DirEntry)> {
    let entries = fs::read_dir(data_dir).into_iter().flatten().flatten();
    entries.filter_map(|it| Some((it.file_name().to_str()?.strip_prefix("wal-")?.to_owned(), it)))
}

/// Whether the node has written to its log since anything last happened to this file.
fn precedes_last_write(path: &Path, data_dir: &Path) -> bool {
    let modified = |it: &fs::Metadata| (it.mtime(), it.mtime_nsec());
    let changed = |it: &fs::Metadata| (it.ctime(), it.ctime_nsec());
    let logs = log_files(data_dir).filter_map(|(_, entry)| entry.metadata().ok());
    let (Ok(file), Some(log)) = (path.metadata(), logs.max_by_key(modified)) else { return false };
    // A `chown -R` hides when the file was last renamed. It shows at a file that the node never changes.
    let identity = data_dir.join("identity").metadata();
    let is_chowned = identity.is_ok_and(|it| changed(&it) > modified(&log));
    let is_older = || file.created().is_ok_and(|born| log.modified().is_ok_and(|it| born < it));
    changed(&file) < modified(&log)
        || (is_chowned && modified(&file) < modified(&log) && is_older())
}

/// Whether the notes tell of the whole log, including any part that is lost.
fn covers_log(noted: &[NewestFiles], data_dir: &Path) -> bool {
    let number_in = |name: &str| u64::from_str_radix(name.strip_suffix(".log")?, 16).ok();
    let newest = log_files(data_dir).filter_map(|(name, _)| number_in(&name)).max();
    noted.iter().any(|it| Some(it.segment) >= newest)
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
    let noted = NewestFiles::noted(data_dir);
    match (Salvage::read(data_dir), note) {
        // A backup of 0.9.0 has brought no note.
        (Ok(Salvage { has_gap: true, .. }), NoteOrigin::Original) => {
            Some(Sign::CopiedOverLaterFiles)
        }
        (Ok(Salvage { is_whole: false, .. }) | Err(_), _) => Some(Sign::IncompleteCopy),
        (Ok(Salvage { has_gap: true, .. }), NoteOrigin::Missing) => Some(Sign::CopyWithGap),
        // The backup has overwritten the later entries, and left no other trace of them.
        (Ok(Salvage { history, .. }), NoteOrigin::Copy | NoteOrigin::Original)
            if noted.iter().any(|it| it.users > history.last_index || it.members > 1) =>
        {
            Some(Sign::CopiedOverLaterFiles)
        }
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
    let cause = sign.cause(data_dir);
    let noted = NewestFiles::noted(data_dir);
    let is_mixed =
        note == NoteOrigin::CopyOverLaterFiles || matches!(sign, Sign::CopiedOverLaterFiles);
    if noted.iter().any(|it| it.members > 1) {
        return Err(format!(
            "{cause}, and the node has been a member of a cluster. To join it again, move {dir} and \
             Redis's files away, and name its peers. If the others have left, remove \
             {dir}/{NEWEST_FILE}*. If they are lost, move only {dir} away, which drops the node's users"
        ));
    }
    let refusal = |why: &str| {
        let also =
            if is_mixed { format!(", and remove {dir}/{NEWEST_FILE}*") } else { String::new() };
        format!(
            "{cause}, and {why}. To load Redis's files, run: mv {dir} {dir}.old. That drops the node's \
             users, so only its settings protect it. To keep the node's data, move Redis's files \
             away{also}"
        )
    };
    let source = source::choose(&plan.files)?.ok_or_else(|| refusal("Redis has no files here"))?;
    // 0.9.0 notes no dispute.
    let may_be_disputed = note == NoteOrigin::Missing && !known.is_copy;
    let journal = plan.files.journal();
    let why = if !set_aside::is_possible(plan) {
        "the node replaces only a directory beside Redis's files"
    } else if data_dir.join(DISPUTED_FILE).exists()
        || may_be_disputed
        || matches!(sign, Sign::Touched(_))
    {
        "the node may have had writes since"
    } else if matches!(sign, Sign::CopyWithGap) {
        "either may be meant"
    } else if known.is_copy && replaced.contains(&source) && is_untouched(&source) {
        "only the node's directory has been put back"
    } else if is_untouched(&journal)
        && !replaced.contains(&journal)
        && journal::has_data(&plan.files, &source) == Ok(true)
    {
        return Err(format!(
            "{cause}, but {} is still the node's own, and has the later writes. Put the backup's in its \
             place, or move Redis's files away to keep the node's data",
            journal.display()
        ));
    } else {
        let own = own.map_err(|why| refusal(&format!("its users cannot be read: {why}")))?;
        if own.lacks_users || noted.iter().any(|it| it.users > own.last_index) {
            "the last change of its users is lost"
        } else if own.is_salvaged && !covers_log(&noted, data_dir) {
            "the lost part of its log may have changed its users or members"
        } else {
            return Ok(Restore { cause, source, own });
        }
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
    pub membership: Membership,
    /// See [`RdbStream::digest_of`].
    state: u64,
    pub users: Users,
    lacks_users: bool,
    /// The log has had further entries.
    is_salvaged: bool,
    last_index: Index,
    pub revision: Index,
}

impl OwnData {
    /// Others may have joined a node whose flags name no peers.
    fn is_member(&self) -> bool {
        self.membership.members.len() > 1
    }

    fn read(data_dir: &Path) -> Result<Self, String> {
        let Salvage { history: mut stored, lacks_users, is_whole, .. } =
            Salvage::read(data_dir).map_err(|error| error.to_string())?;
        let (snapshot, end) = (stored.states[0].index, stored.last_index + 1);
        let (_, mut machine) = stored.load(snapshot)?;
        history::replay_with(&mut stored, &mut machine, end, &mut |entry, machine| {
            history::apply(machine, entry).map(drop)
        })?;
        Ok(OwnData {
            membership: Membership::clone(machine.membership()),
            state: RdbStream::digest_of(&machine),
            users: machine.users().clone(),
            lacks_users,
            is_salvaged: !is_whole,
            last_index: end - 1,
            revision: machine.applied_revision().max(machine.applied()),
        })
    }
}
