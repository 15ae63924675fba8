//! `cltraft archive`: asks the leader for its committed entries, and stores them as pieces of the log.
//!
//! All progress is in the archive's names, so a restart goes on where they end. If the leader no longer
//! has the next entry, the log goes on at the present, and a new snapshot makes that part usable.

use super::catalog::Catalog;
use super::format::{LogName, OBJECT_BYTES, StateName, entry_spans, read_entries};
use super::states::{CopiedState, copy_state, prune};
use super::target::{self, Target};
use crate::client::{Client, ClientConfig, ClientError, ErrorCause, is_about_access};
use crate::cltraft::command_line::backups::ArchivePlan;
use crate::cltraft::command_line::units::format_bytes;
use crate::cltraft::commands::{CliError, nothing_done};
use crate::cltraft::signals::Signals;
use crate::cltraft::{Exit, complain, until};
use crate::raft::{Entry, Index};
use crate::util::codec::Reader;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// The pause between two requests once the archiver has all entries, and after an error.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
const ERROR_PAUSE: Duration = Duration::from_secs(1);
/// Entries wait this long for others to share their object. S3 charges by the request.
const STORE_INTERVAL: Duration = Duration::from_secs(2);
/// A restore replays the log after one snapshot. The next snapshot is due after this many pieces, or
/// after these bytes if they are also twice the last snapshot.
const PIECES_PER_STATE: u64 = 10_000;
const BYTES_PER_STATE: u64 = 256 << 20;
/// The longest time between two prunings, and between two attempts to copy a snapshot.
const UPKEEP_INTERVAL_MAX: Duration = Duration::from_secs(600);

/// The leader's answer.
pub(super) struct Fetched {
    cluster: u64,
    pub time_ms: u64,
    applied: Index,
    entries: Vec<u8>,
}

/// `None`: the leader no longer has the entry `first`.
pub(super) fn fetch(
    client: &mut Client,
    first: Index,
    complete_ms: u64,
) -> Result<Option<Fetched>, String> {
    let piece = client.log_piece(first, complete_ms).map_err(|error| match &error {
        ClientError::NotDone { why: ErrorCause::Rejected(why), .. } if !is_about_access(why) => {
            format!("all nodes need version 0.5.0 or later ({why})")
        }
        _ => error.to_string(),
    })?;
    let Some(piece) = piece else { return Ok(None) };
    let mut reader = Reader::new(&piece.bytes);
    let cluster = reader.u64("cluster id").map_err(|it| it.to_string())?;
    let time_ms = reader.u64("time").map_err(|it| it.to_string())?;
    Ok(Some(Fetched { cluster, time_ms, applied: piece.applied, entries: reader.rest().to_vec() }))
}

enum Interruption {
    /// The next attempt may succeed.
    Passing(String),
    /// Going on would mix two histories in one archive.
    Final(String),
}

impl From<String> for Interruption {
    fn from(why: String) -> Self {
        Interruption::Passing(why)
    }
}

/// The fetched entries from `first` on, before `next`. The archive has the earlier ones.
#[derive(Default)]
struct Unstored {
    first: Index,
    next: Index,
    bytes: Vec<u8>,
    /// When the first one arrived.
    since: Option<Instant>,
}

/// The newest snapshot from which the archived log leads to the present, and the log since.
struct Base {
    state: StateName,
    state_bytes: u64,
    log_bytes: u64,
    pieces: u64,
}

/// The result of the second thread. It has no snapshot if it has only pruned.
type Upkeep = JoinHandle<Result<Option<CopiedState>, String>>;

struct Archiver<'a> {
    plan: &'a ArchivePlan,
    config: ClientConfig,
    client: Client,
    target: Box<dyn Target>,
    cluster: Option<u64>,
    /// The cluster's time in the last answer.
    time_ms: u64,
    /// The time of the last answer that left nothing to fetch.
    caught_up_ms: u64,
    /// The time up to which a restore is possible.
    complete_ms: u64,
    unstored: Unstored,
    /// The newest entry, and whether the cluster has to show it again. A cluster whose disks were put
    /// back to an older copy keeps its id, but gives the same indexes to other entries.
    newest: Option<Entry>,
    is_in_doubt: bool,
    /// The first entry after the last gap.
    unbroken_from: Index,
    base: Option<Base>,
    upkeep: Option<Upkeep>,
    copied: Option<CopiedState>,
    next_pruning: Instant,
    /// No snapshot is copied before this. The pause doubles with each failure, because each attempt
    /// makes the leader take a snapshot.
    next_copy: Instant,
    copy_pause: Duration,
}

pub(in crate::cltraft) fn run(
    plan: &ArchivePlan,
    config: ClientConfig,
    signals: &Arc<Signals>,
) -> Result<Exit, CliError> {
    let client = until(signals, Client::new(config.clone()));
    let mut archiver = Archiver::open(plan, config, client).map_err(nothing_done)?;
    let mut told = None;
    loop {
        let step = archiver.step();
        let pause = match step {
            Err(Interruption::Final(why)) => {
                let place = plan.target.display();
                return Err(nothing_done(format!(
                    "{place} {why}: archive to a new directory or prefix"
                )));
            }
            _ if signals.wait(Duration::ZERO).is_break() => break,
            Ok(pause) => {
                if told.take().is_some() {
                    complain("archiving goes on");
                }
                pause
            }
            Err(Interruption::Passing(why)) => {
                if told.as_ref() != Some(&why) {
                    complain(&format!("{why}; it is tried again"));
                }
                told = Some(why);
                archiver.is_in_doubt = true;
                ERROR_PAUSE
            }
        };
        if signals.wait(pause).is_break() {
            break;
        }
    }
    archiver
        .store()
        .map_err(|why| CliError::Input(format!("{why}; the last entries are not archived")))?;
    Ok(Exit::Done)
}

impl<'a> Archiver<'a> {
    fn open(plan: &'a ArchivePlan, config: ClientConfig, client: Client) -> Result<Self, String> {
        let mut target = target::create(&plan.target)?;
        let catalog = Catalog::of(&target.list()?);
        let catalog = catalog.map_err(|what| format!("{} {what}", plan.target.display()))?;
        let last = catalog.states().next_back();
        let reach = last.map(|it| catalog.reach_from(it.state.index));
        let newest = match reach.and_then(|index| catalog.log_with(index)) {
            Some(log) => log.decode(&target.get(&log.to_string())?).map_err(|why| {
                format!("{why}; remove it, and the archiver fetches its entries again")
            })?,
            None => Vec::new(),
        };
        let base = last.map(|last| Base {
            state: last.state,
            state_bytes: last.number * OBJECT_BYTES as u64,
            log_bytes: 0,
            pieces: catalog.logs.iter().filter(|it| it.last > last.state.index).count() as u64,
        });
        let (next, now) = (reach.map_or(0, |index| index + 1), Instant::now());
        let newest = newest.into_iter().find(|entry| entry.index + 1 == next);
        let stored_ms = catalog.ends().filter(|(index, _)| *index < next).map(|(_, ms)| ms).max();
        Ok(Archiver {
            plan,
            config,
            client,
            target,
            cluster: catalog.cluster(),
            time_ms: 0,
            caught_up_ms: 0,
            // An archive that never gets its first snapshot must count as late, too.
            complete_ms: stored_ms.unwrap_or_else(crate::util::stamp::unix_ms),
            unstored: Unstored { first: next, next, ..Unstored::default() },
            newest,
            is_in_doubt: true,
            unbroken_from: 0,
            base,
            upkeep: None,
            copied: None,
            next_pruning: now,
            next_copy: now,
            copy_pause: ERROR_PAUSE,
        })
    }

    /// Returns the pause before the next step.
    fn step(&mut self) -> Result<Duration, Interruption> {
        let Unstored { bytes, since, .. } = &self.unstored;
        let is_due =
            bytes.len() >= OBJECT_BYTES || since.is_some_and(|it| it.elapsed() >= STORE_INTERVAL);
        let stored = if is_due { self.store() } else { Ok(()) };
        if let Err(why) = stored.and_then(|()| self.finish_state()) {
            // The target may be full, and pruning needs the cluster's time.
            self.ask(0)?;
            self.do_upkeep(false);
            return Err(why.into());
        }
        if self.is_in_doubt {
            self.compare_newest()?;
        }
        let is_behind = self.fetch_more().or_else(|interruption| match interruption {
            // What the cluster has said must not wait for a cluster that may never return.
            Interruption::Passing(_) => self.store().map_err(Into::into).and(Err(interruption)),
            Interruption::Final(_) => Err(interruption),
        })?;
        if self.unstored.bytes.is_empty() {
            self.note_complete();
        }
        self.do_upkeep(true);
        Ok(if is_behind { Duration::ZERO } else { POLL_INTERVAL })
    }

    fn ask(&mut self, first: Index) -> Result<Option<Fetched>, Interruption> {
        let Some(fetched) = fetch(&mut self.client, first, self.complete_ms)? else {
            return Ok(None);
        };
        let cluster = *self.cluster.get_or_insert(fetched.cluster);
        if cluster != fetched.cluster {
            let why = format!(
                "is the archive of the cluster {cluster:016x}, not {:016x}",
                fetched.cluster
            );
            return Err(Interruption::Final(why));
        }
        if fetched.applied + 1 < self.unstored.next {
            let (applied, last) = (fetched.applied, self.unstored.next - 1);
            return Err(
                format!("the leader's log ends at {applied}, before the archive's {last}").into()
            );
        }
        self.time_ms = fetched.time_ms;
        Ok(Some(fetched))
    }

    fn compare_newest(&mut self) -> Result<(), Interruption> {
        if let Some(newest) = self.newest.clone()
            && let Some(fetched) = self.ask(newest.index)?
        {
            let entries =
                read_entries(newest.index, &fetched.entries).map_err(|it| it.to_string())?;
            if entries.first() != Some(&newest) {
                let why = format!("has another entry {} than the cluster", newest.index);
                return Err(Interruption::Final(why));
            }
        }
        self.is_in_doubt = false;
        Ok(())
    }

    /// Returns whether the leader has more.
    fn fetch_more(&mut self) -> Result<bool, Interruption> {
        let next = self.unstored.next;
        let fetched = if next == 0 { None } else { self.ask(next)? };
        let Some(Fetched { entries, applied, time_ms, .. }) = fetched else {
            self.begin_at_present()?;
            return Ok(true);
        };
        let spans = entry_spans(&entries).map_err(|it| it.to_string())?;
        if let Some(last) = spans.last() {
            let index = next + spans.len() as u64 - 1;
            let newest =
                read_entries(index, &entries[last.clone()]).map_err(|it| it.to_string())?;
            self.newest = newest.into_iter().next();
            self.unstored.next = index + 1;
            self.unstored.bytes.extend_from_slice(&entries);
            self.unstored.since.get_or_insert_with(Instant::now);
        }
        let is_behind = self.unstored.next <= applied;
        if !is_behind {
            self.caught_up_ms = time_ms;
        }
        Ok(is_behind)
    }

    /// Every snapshot that begins after this reaches the entries that follow.
    fn begin_at_present(&mut self) -> Result<(), Interruption> {
        self.store()?;
        let applied =
            self.ask(0)?.ok_or_else(|| "the leader does not tell its index".to_owned())?.applied;
        if let missing @ 1.. = self.unstored.next {
            complain(&format!(
                "the leader no longer has entry {missing}: the archive has a gap up to its next snapshot"
            ));
        }
        self.unstored = Unstored { first: applied + 1, next: applied + 1, ..Unstored::default() };
        self.unbroken_from = applied + 1;
        self.newest = None;
        self.base = None;
        Ok(())
    }

    fn store(&mut self) -> Result<(), String> {
        let Unstored { first, next, ref bytes, .. } = self.unstored;
        let Some(cluster) = self.cluster.filter(|_| first < next) else { return Ok(()) };
        let name = LogName { first, last: next - 1, time_ms: self.time_ms, cluster };
        self.target.put(&name.to_string(), &name.encode(bytes))?;
        if let Some(base) = &mut self.base {
            base.log_bytes += bytes.len() as u64;
            base.pieces += 1;
        }
        self.unstored = Unstored { first: next, next, ..Unstored::default() };
        self.note_complete();
        Ok(())
    }

    /// A snapshot gets its last part only after the log before it, so that it never begins a gap.
    fn finish_state(&mut self) -> Result<(), String> {
        if self.copied.as_ref().is_none_or(|it| it.last.state.index >= self.unstored.next) {
            return Ok(());
        }
        self.store()?;
        let Some(CopiedState { last, ref last_bytes, state_bytes }) = self.copied else {
            return Ok(());
        };
        self.target.put(&last.to_string(), last_bytes)?;
        let (state, size) = (last.state, format_bytes(state_bytes));
        complain(&format!("archived a snapshot of {size} at index {}", state.index));
        self.copied = None;
        self.copy_pause = ERROR_PAUSE;
        if state.index + 1 >= self.unbroken_from {
            self.base = Some(Base { state, state_bytes, log_bytes: 0, pieces: 0 });
        }
        Ok(())
    }

    fn note_complete(&mut self) {
        if self.base.is_some() {
            // The cluster's time may have been set back.
            let is_void = self.caught_up_ms > 0 && self.complete_ms > self.time_ms;
            self.complete_ms = self.caught_up_ms.max(if is_void { 0 } else { self.complete_ms });
        }
    }

    fn needs_state(&self) -> bool {
        let Some(base) = &self.base else { return true };
        // Deleted data leave the archive only when a later snapshot is old enough.
        let age = Duration::from_millis(self.time_ms.abs_diff(base.state.time_ms));
        let is_old = age >= self.plan.keep_for / 2 && self.unstored.next > base.state.index + 1;
        let is_long = base.log_bytes >= BYTES_PER_STATE.max(2 * base.state_bytes);
        is_old || is_long || base.pieces >= PIECES_PER_STATE
    }

    fn do_upkeep(&mut self, may_copy: bool) {
        if let Some(finished) = self.upkeep.take_if(|thread| thread.is_finished()) {
            self.end_upkeep(finished);
        }
        let now = Instant::now();
        let copies =
            may_copy && self.copied.is_none() && self.needs_state() && now >= self.next_copy;
        let is_due = self.upkeep.is_none() && (copies || now >= self.next_pruning);
        let Some(cluster) = self.cluster.filter(|_| is_due) else { return };
        if !copies {
            self.next_pruning = now + (self.plan.keep_for / 4).min(UPKEEP_INTERVAL_MAX);
        }
        let (place, config) = (self.plan.target.clone(), self.config.clone());
        let since_ms = self.time_ms.saturating_sub(self.plan.keep_for.as_millis() as u64);
        self.upkeep = Some(thread::spawn(move || {
            let mut target = target::open(&place)?;
            if copies {
                copy_state(&mut Client::new(config), &mut *target, cluster).map(Some)
            } else {
                if let Err(why) = prune(&mut *target, since_ms) {
                    complain(&format!("old pieces stay for now: {why}"));
                }
                Ok(None)
            }
        }));
    }

    fn end_upkeep(&mut self, finished: Upkeep) {
        match finished.join().unwrap_or_else(|_| Err("its thread has failed".to_owned())) {
            Ok(None) => {}
            Ok(copied) => self.copied = copied,
            Err(why) => {
                complain(&format!("no snapshot was archived: {why}; it is tried again"));
                self.next_copy = Instant::now() + self.copy_pause;
                self.copy_pause = (2 * self.copy_pause).min(UPKEEP_INTERVAL_MAX);
            }
        }
    }
}
