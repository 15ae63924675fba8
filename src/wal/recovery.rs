//! Turns whatever a crash or a failing disk left behind into a log that can be appended to.
//!
//! First it reads everything ([`Replay`], [`snapshots::find`]) and decides what to keep ([`judge`]), and
//! changes nothing. Then it changes the folder accordingly ([`repair`]). After each step of that,
//! another run would decide the same. So recovery can be interrupted anywhere and repeated.
//!
//! It marks what was lost before it changes anything else (see [`super::marker`]). Then it keeps the
//! newest run of segments that continues the snapshot. Without a snapshot, that is the newest run that
//! starts at the beginning of the log.
//!
//! If that run is the last one, and ends as a crash may leave it, nothing is lost. Runs before it hold
//! only what the snapshot holds too: a crash during a compaction leaves them.

use super::active::{self, Active, Reserve, UNFINISHED_RESERVE, UNFINISHED_SEGMENT};
use super::entries::Places;
use super::jobs::{Jobs, SharedFile};
use super::marker::{Marker, UNFINISHED_MARKER, one_line};
use super::newest::Newest;
use super::replay::{Replay, Segment, SegmentRun, Stop};
use super::sector::{self, DATA_BYTES, SECTOR_BYTES};
use super::segment::{self, FIRST_SECTOR, FIRST_SEGMENT, LogEnd};
use super::shape::{LogShape, raise};
use super::snapshots::{self, FoundSnapshots, SNAPSHOTS_KEPT, Snapshots};
use super::{Batch, Disk, Recovered, Wal, WalConfig, WalError};
use raftkv_raft::{Entry, Evicted, HardState, Position, Term};
use std::collections::VecDeque;

pub fn open<D: Disk>(
    mut disk: D,
    config: WalConfig,
    bytes_max: usize,
) -> Result<(Wal<D>, Recovered), WalError> {
    let names = disk.list().map_err(|e| WalError::io("list", disk.path(""), e))?;
    let marker = Marker::read(&disk, &names)?;
    let found = snapshots::find(&disk, &names)?;
    let replay = Replay::read(&disk, &names, bytes_max)?;
    let verdict = judge(&disk, replay, &found, marker)?;
    repair(&mut disk, &names, &found, &verdict)?;
    resume(Jobs::new(disk), config, &names, found, verdict)
}

/// What recovery keeps, and what it does with the rest.
struct Verdict {
    kept: Option<SegmentRun>,
    /// The position before the first entry that the caller gets: the snapshot's, or 0/0.
    base: Position,
    /// The log is void, and begins anew after `base`.
    is_void: bool,
    hard_state: HardState,
    /// What was lost and is not marked yet.
    new_marker: Option<Marker>,
    /// What was lost, now or earlier.
    damaged: Option<String>,
    lost_in_term: Term,
    notes: Vec<String>,
    /// The highest segment number in the folder, 0 if there is none.
    last_number: u64,
}

fn judge<D: Disk>(
    disk: &D,
    mut replay: Replay,
    found: &FoundSnapshots,
    marker: Option<Marker>,
) -> Result<Verdict, WalError> {
    let has_snapshots = !(found.finished.is_empty() && found.damaged.is_empty());
    if replay.numbers.is_empty() && marker.is_none() && has_snapshots {
        let what = "holds snapshots, but no log".to_owned();
        return Err(WalError::Foreign { folder: disk.path(""), what });
    }
    let snapshot = found.finished.last().map(|header| header.file.position);
    let base = snapshot.unwrap_or(Position { index: 0, term: 0 });
    let connected = replay.runs.iter().rposition(|run| run.connects_to(base));
    let is_last = connected.is_some_and(|at| at + 1 == replay.runs.len());
    let is_whole = replay.numbers.is_empty()
        || (is_last && replay.runs.last().is_some_and(|run| run.hole.is_none()));
    let lost = (!is_whole).then(|| what_is_lost(&replay, connected, base, snapshot.is_some()));
    if let Some(what) = &lost
        && !replay.is_hard_state_certain
    {
        let last = replay.numbers.last().copied().unwrap_or(FIRST_SEGMENT);
        let what = format!("the newest term and vote can no longer be read ({what})");
        return Err(WalError::corrupt(disk.path(&segment::file_name(last)), 0, what));
    }

    let mut notes: Vec<String> = found.damaged.iter().map(|(_, what)| what.clone()).collect();
    if is_whole {
        // The snapshot covers these holes.
        let damaged = replay.holes.iter().filter(|hole| !hole.is_missing);
        notes.extend(damaged.map(|hole| hole.what.clone()));
        notes.extend(replay.runs.last().and_then(SegmentRun::damage_to_copy));
    }
    let kept = match connected {
        Some(at) => Some(replay.runs.swap_remove(at)),
        None => replay.runs.pop(),
    };
    let agrees = |run: &SegmentRun| run.shape.term_at(base.index) == Some(base.term);
    let is_void = match &kept {
        Some(run) => connected.is_none() || !agrees(run),
        None => base.index > 0,
    };
    let mut hard_state = replay.hard_state;
    // A leader's snapshot gets its name before the log records that leader's term. The node cannot have
    // voted in that term, because the vote would be in the log.
    raise(&mut hard_state, HardState { term: base.term, voted_for: None });
    if let Some(marker) = &marker {
        raise(&mut hard_state, marker.hard_state);
    }
    let marked_in_term = marker.as_ref().map_or(0, |marker| marker.hard_state.term);
    let (new_marker, damaged) = account(marker, lost, hard_state);
    let lost_in_term = new_marker.as_ref().map_or(marked_in_term, |new| new.hard_state.term);
    let last_number = replay.numbers.last().copied().unwrap_or(0);
    Ok(Verdict {
        kept,
        base,
        is_void,
        hard_state,
        new_marker,
        damaged,
        lost_in_term,
        notes,
        last_number,
    })
}

/// The first place where the log that could be kept breaks off.
fn what_is_lost(
    replay: &Replay,
    connected: Option<usize>,
    base: Position,
    has_snapshot: bool,
) -> String {
    if let Some(hole) = connected.and_then(|at| replay.runs[at].hole.clone()) {
        return hole;
    }
    let after = if has_snapshot {
        format!("after entry {}, where the newest valid snapshot ends", base.index)
    } else {
        "after the beginning, without a snapshot".to_owned()
    };
    match (replay.holes.first(), replay.runs.last()) {
        (Some(hole), _) => hole.what.clone(),
        (None, Some(run)) => {
            let file = segment::file_name(run.newest.header.number);
            format!("the log that ends in {file} does not continue {after}")
        }
        (None, None) => format!("nothing is left of the log {after}"),
    }
}

/// The marker to write, if it is new, and the loss to report to the owner.
#[cold]
fn account(
    marker: Option<Marker>,
    lost: Option<String>,
    hard_state: HardState,
) -> (Option<Marker>, Option<String>) {
    let lost = lost.map(|what| one_line(&what));
    match (marker, lost) {
        (None, None) => (None, None),
        (Some(marker), None) => (None, Some(marker.what)),
        (None, Some(what)) => (Some(Marker { what: what.clone(), hard_state }), Some(what)),
        (Some(marker), Some(what)) => {
            let known = marker.what.contains(&what) && marker.hard_state == hard_state;
            let new = Marker { hard_state, ..marker.and(&what) };
            let told = new.what.clone();
            ((!known).then_some(new), Some(told))
        }
    }
}

/// Marks what was lost, then removes every file that is not needed.
fn repair<D: Disk>(
    disk: &mut D,
    names: &[String],
    found: &FoundSnapshots,
    verdict: &Verdict,
) -> Result<(), WalError> {
    let unfinished = [UNFINISHED_SEGMENT, UNFINISHED_RESERVE, UNFINISHED_MARKER];
    for name in names {
        let is_unfinished = unfinished.contains(&name.as_str());
        if is_unfinished || active::is_spare(name) || snapshots::is_temporary(name) {
            remove(disk, name)?;
        }
    }
    if let Some(marker) = &verdict.new_marker {
        marker.write(disk)?;
    }
    // An earlier process may have ended before it synced new names. Those of snapshots must be durable
    // before the log begins after them.
    disk.sync_dir().map_err(|e| WalError::io("sync", disk.path(""), e))?;
    for (name, _) in &found.damaged {
        snapshots::set_aside(disk, name)?;
    }
    remove_segments(disk, names, verdict)?;
    let extra = found.finished.len().saturating_sub(SNAPSHOTS_KEPT);
    for header in &found.finished[..extra] {
        remove(disk, &header.file_name())?;
    }
    disk.sync_dir().map_err(|e| WalError::io("sync", disk.path(""), e))
}

/// Removes the segments that are not kept, oldest first. The newest one knows the hard state. Before it
/// goes, the segment that is kept must know the hard state too.
fn remove_segments<D: Disk>(
    disk: &mut D,
    names: &[String],
    verdict: &Verdict,
) -> Result<(), WalError> {
    let is_kept = |number: &u64| verdict.kept.as_ref().is_some_and(|run| run.has_number(*number));
    let mut numbers: Vec<u64> =
        names.iter().filter_map(|name| segment::number_in(name)).filter(|n| !is_kept(n)).collect();
    numbers.sort_unstable();
    if let (Some(run), false) = (&verdict.kept, numbers.is_empty()) {
        let mut newest = reopen(disk, &run.newest)?;
        newest.write_copy(disk, verdict.hard_state)?;
        newest.sync(disk)?;
    }
    for number in numbers {
        remove(disk, &segment::file_name(number))?;
    }
    Ok(())
}

/// Removes all segments. The newest goes last, because it knows the hard state.
pub fn remove_log<D: Disk>(disk: &mut D) -> Result<(), WalError> {
    let names = disk.list().map_err(|e| WalError::io("list", disk.path(""), e))?;
    let mut numbers: Vec<u64> = names.iter().filter_map(|name| segment::number_in(name)).collect();
    numbers.sort_unstable();
    for number in numbers {
        remove(disk, &segment::file_name(number))?;
        disk.sync_dir().map_err(|e| WalError::io("sync", disk.path(""), e))?;
    }
    Ok(())
}

fn remove<D: Disk>(disk: &mut D, name: &str) -> Result<(), WalError> {
    disk.remove(name).map_err(|e| WalError::io("remove", disk.path(name), e))
}

/// Opens the log for new batches, as the verdict says, after making its last batch durable.
#[cold]
fn resume<D: Disk>(
    mut disk: Jobs<D>,
    config: WalConfig,
    names: &[String],
    found: FoundSnapshots,
    verdict: Verdict,
) -> Result<(Wal<D>, Recovered), WalError> {
    let mut reserve = names.iter().find_map(|name| active::reserve_in(name));
    let Verdict { kept, base, is_void, hard_state, .. } = verdict;
    let log_end = kept.as_ref().map_or(base.index, |run| run.shape.last().index);
    let mut torn_bytes = 0;
    let (mut entries, mut evicted, mut places) = <(Vec<_>, Evicted, Places)>::default();
    let (active, standing, shape, closed) = match kept {
        Some(run) => {
            let is_torn = run.newest.stop == Stop::Torn;
            torn_bytes = if is_torn { run.newest.torn_bytes() } else { 0 };
            let active = mend(&mut disk, &run.newest, hard_state, verdict.damaged.is_some())?;
            if !is_void {
                (evicted, entries) = after(run.entries, &run.shape, base);
            }
            places = run.places;
            (active, run.standing, run.shape, run.closed)
        }
        None => {
            let start = LogEnd { hard_state, ..LogEnd::START };
            let number = verdict.last_number + 1;
            let made = first_segment(&mut disk, &config, number, start, &mut reserve)?;
            (made, start, LogShape::starting_after(start.last, hard_state), VecDeque::new())
        }
    };
    let snapshot = found.finished.last().map(|header| header.file);
    let first_kept = found.finished.len().saturating_sub(SNAPSHOTS_KEPT);
    let tail = super::tail::Tail::find(&disk, names)?;
    let mut wal = Wal {
        disk,
        config,
        active,
        closed,
        standing,
        flight: None,
        shape,
        batch: Batch::new(),
        tail,
        image: Default::default(),
        snapshots: Snapshots::new(found.finished[first_kept..].to_vec()),
        places,
        spares: VecDeque::new(),
        preparing: None,
        undo: super::undo::UndoFiles::among(names),
        reserve,
        damaged: verdict.damaged.clone(),
        skipped_entries: base.index.saturating_sub(log_end),
        failed: None,
    };
    entries.extend(write_first_batch(&mut wal, hard_state, is_void.then_some(base))?);
    wal.fill_reserve()?;
    let recovered = Recovered {
        hard_state,
        snapshot,
        base,
        evicted,
        entries,
        torn_bytes,
        damaged: verdict.damaged,
        lost_in_term: verdict.lost_in_term,
        notes: verdict.notes,
    };
    Ok((wal, recovered))
}

/// Brings the log in line with the verdict, and moves the tail into it. The tail belongs to this very
/// batch, so no other one may come first. Returns the entries of the tail.
fn write_first_batch<D: Disk>(
    wal: &mut Wal<D>,
    hard_state: HardState,
    new_base: Option<Position>,
) -> Result<Vec<Entry>, WalError> {
    if hard_state != wal.standing.hard_state {
        wal.append_hard_state(hard_state);
    }
    let mut unsynced = Vec::new();
    if let Some(base) = new_base {
        wal.reset(base);
    } else if wal.damaged.is_none() {
        unsynced = wal.read_tail()?;
        wal.append_entries(&unsynced);
    }
    wal.sync()?;
    Ok(unsynced)
}

/// The part of a log after `base`, which the log contains or directly follows: what stays only on disk,
/// and the entries after that.
fn after(newest: Newest, shape: &LogShape, base: Position) -> (Evicted, Vec<Entry>) {
    let Newest { mut entries, mut members, .. } = newest;
    let before = entries.partition_point(|entry| entry.index <= base.index);
    entries.drain(..before);
    let last = entries.front().map_or(shape.last().index, |first| first.index - 1);
    if last <= base.index {
        return (Evicted::default(), entries.into());
    }
    members.retain(|entry| (base.index + 1..=last).contains(&entry.index));
    let term = shape.term_at(last).expect("the log has no gaps");
    let terms = shape.terms_begun(base.index, last);
    (Evicted { last: Position { index: last, term }, terms, members }, entries.into())
}

/// The segment of a log that has none.
fn first_segment<D: Disk>(
    disk: &mut Jobs<D>,
    config: &WalConfig,
    number: u64,
    start: LogEnd,
    reserve: &mut Reserve,
) -> Result<Active<SharedFile<D>>, WalError> {
    let from = (&mut VecDeque::new(), reserve);
    let made = active::create_segment(disk, config, number, start, 0, from);
    let mut made = made.map_err(|e| e.into_error())?;
    made.fill(disk)?;
    Ok(made)
}

/// Opens a segment for writing at the end of its last valid batch.
fn reopen<D: Disk>(disk: &mut D, segment: &Segment) -> Result<Active<D::File>, WalError> {
    let header = segment.header;
    let name = header.file_name();
    let file =
        disk.open(&name, header.capacity).map_err(|e| WalError::io("open", disk.path(&name), e))?;
    let block_at = active::block_start(segment.end as u64) as usize;
    Ok(Active {
        header,
        file,
        end: segment.end as u64,
        recent: segment.sectors.data[block_at..segment.end].to_vec(),
        last_index: segment.last_index,
        remains_end: 0,
    })
}

/// Opens the last segment of the log, makes its valid part durable, and durably removes the rest.
///
/// Recovery may have read the last batch from the page cache only. Its writer may have ended before the
/// sync, or the sync failed and left the pages marked clean. Writing the batch again makes sure that it
/// reaches the disk. The same holds for the zeros over rotten sectors, so while there is a marker,
/// everything not in use is zeroed again.
fn mend<D: Disk>(
    disk: &mut D,
    segment: &Segment,
    hard_state: HardState,
    is_marked: bool,
) -> Result<Active<D::File>, WalError> {
    let header = segment.header;
    let mut active = reopen(disk, segment)?;
    if segment.end == 0 {
        active.write(disk, 0, &header.encode())?;
    }
    active.write_copy(disk, hard_state)?;
    let first = segment.last_batch / DATA_BYTES;
    let number = FIRST_SECTOR + first as u64;
    let mut image = Vec::new();
    let valid = &segment.sectors.data[first * DATA_BYTES..segment.end];
    sector::encode(header.salt, number, valid, &mut image);
    let valid_at = number * SECTOR_BYTES as u64;
    if !image.is_empty() {
        active.write(disk, valid_at, &image)?;
    }
    // The rest: sectors that hold something, rotten or torn.
    let used_sectors = FIRST_SECTOR + (segment.sectors.used() / DATA_BYTES) as u64;
    let used_bytes = if is_marked { header.capacity } else { used_sectors * SECTOR_BYTES as u64 };
    active.clear(disk, valid_at + image.len() as u64..used_bytes)?;
    active.sync(disk)?;
    Ok(active)
}
