//! The archiver: asks the leader for its committed entries, and stores them as pieces of the log.
//!
//! All progress is in the archive's names, so a restart goes on where they end. If the leader no longer
//! has the next entry, the log goes on at the present, and a new snapshot makes that part usable.

use super::catalog::{Catalog, bytes_of};
use super::format::{LogName, OBJECT_BYTES, StateName, entry_spans, read_entries};
use super::keeper::Keeper;
use super::lineage;
use super::run::ClientSource;
use super::states::{CopiedState, Size, copy_state};
use super::target::{PutError, Stored};
use crate::command_line::backups::ArchivePlan;
use crate::command_line::units::format_bytes;
use crate::complain;
use raftkv_client::Client;
use raftkv_raft::{Entry, Index};
use raftkv_util::codec::Reader;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// The pause between two requests once the archiver has all entries, and after an error.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
pub(super) const ERROR_PAUSE: Duration = Duration::from_secs(1);
/// Entries wait this long for others to share their object. S3 charges by the request.
const STORE_INTERVAL: Duration = Duration::from_secs(2);
/// A restore replays the log after one snapshot. The next snapshot is due after this many pieces, or
/// after these bytes if they are also twice the last snapshot.
const PIECES_PER_STATE: u64 = 10_000;
const BYTES_PER_STATE: u64 = 256 << 20;
/// An archive that has a limit of size shrinks by about this fraction of it at a time.
const STEPS_PER_CAPACITY: u64 = 8;
/// The longest time between two prunings, and between two attempts to copy a snapshot.
const UPKEEP_INTERVAL_MAX: Duration = Duration::from_secs(600);
/// The longest time between two looks at whether the archive still has what was stored.
const AUDIT_INTERVAL_MAX: Duration = Duration::from_secs(30);
/// The longest time between two attempts to replace an archive that fills its volume.
const RENEWAL_PAUSE_MAX: Duration = Duration::from_secs(60);
const NO_STATE_FITS: &str = "no new snapshot fits: free some space, or make the volume larger";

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
    let piece = client.log_piece(first, complete_ms).map_err(|error| error.to_string())?;
    let Some(piece) = piece else { return Ok(None) };
    let mut reader = Reader::new(&piece.bytes);
    let cluster = reader.u64("cluster id").map_err(|it| it.to_string())?;
    let time_ms = reader.u64("time").map_err(|it| it.to_string())?;
    Ok(Some(Fetched { cluster, time_ms, applied: piece.applied, entries: reader.rest().to_vec() }))
}

pub(super) enum Interruption {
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

impl From<PutError> for Interruption {
    fn from(error: PutError) -> Self {
        Interruption::Passing(error.into())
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
    state_size: Size,
    log_size: Size,
    pieces: u64,
}

impl Base {
    fn new(state: StateName, state_size: Size) -> Self {
        Base { state, state_size, log_size: Size::default(), pieces: 0 }
    }

    /// Names tell only the stored bytes, so the plain ones are the least that they can be.
    fn of(catalog: &Catalog) -> Option<Self> {
        let last = catalog.states().next_back()?;
        let stored_bytes = bytes_of(catalog.parts_of(last.state));
        let plain_bytes = stored_bytes.max(last.number.saturating_mul(OBJECT_BYTES as u64));
        let logs = catalog.logs_from(last.state.index + 1);
        Some(Base {
            state: last.state,
            state_size: Size { plain_bytes, stored_bytes },
            log_size: Size { plain_bytes: bytes_of(logs), stored_bytes: bytes_of(logs) },
            pieces: logs.len() as u64,
        })
    }

    /// Whether the next snapshot is due, so that old moments can make space for new ones. It has to fit
    /// beside this one, and snapshots should not crowd out the log.
    fn outgrows(&self, capacity: u64) -> bool {
        let (step, state) = (capacity / STEPS_PER_CAPACITY, self.state_size.stored_bytes);
        let spare = capacity.saturating_sub(state.saturating_mul(2));
        self.log_size.stored_bytes > step.max(state).min(spare / 2).max(step / 2)
    }

    /// Whether the next snapshot is due and still fits, but may not after so many more bytes of log.
    fn is_crowded_out_by(&self, bytes: u64, capacity: u64) -> bool {
        let state = self.state_size.stored_bytes;
        let free = capacity.saturating_sub(state + self.log_size.stored_bytes);
        self.outgrows(capacity) && (state..state + state / 8 + bytes).contains(&free)
    }
}

/// The result of the second thread. It has no snapshot if it has only pruned.
type Upkeep = JoinHandle<Result<Option<CopiedState>, String>>;

pub(super) struct Archiver<'a> {
    plan: &'a ArchivePlan,
    clients: &'a ClientSource<'a>,
    client: Client,
    keeper: Arc<Keeper>,
    cluster: Option<u64>,
    /// Another cluster has answered, which may have been recovered from the archive's.
    successor: Option<u64>,
    /// The cluster's time in the last answer; 0 before the first.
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
    /// The same for a snapshot that has to replace all else, for which the log is waiting.
    next_renewal: Instant,
    next_audit: Instant,
    /// Why a restore would not find this cluster. The log is still stored, but counts for nothing.
    pub fault: Option<String>,
}

impl<'a> Archiver<'a> {
    pub fn open(
        plan: &'a ArchivePlan,
        keeper: Arc<Keeper>,
        clients: &'a ClientSource<'a>,
    ) -> Result<Self, String> {
        let newest_cluster = keeper.take_over()?.catalogs.pop();
        let cluster = newest_cluster.as_ref().map(|it| it.cluster);
        let mut catalog = newest_cluster.unwrap_or_default();
        keeper.note_cluster(catalog.cluster);
        catalog.list_newest(&*keeper.target)?;
        let reach = catalog.newest_state().map(|it| catalog.reach_from(it.index));
        let newest = match reach.and_then(|index| catalog.log_with(index)) {
            Some(log) => {
                let object = keeper.target.get(&log.to_string())?;
                log.decode(&object).map_err(|why| {
                    format!("{why}; remove it, and the archiver fetches its entries again")
                })?
            }
            None => Vec::new(),
        };
        let (next, now) = (reach.map_or(0, |index| index + 1), Instant::now());
        let newest = newest.into_iter().find(|entry| entry.index + 1 == next);
        let stored_ms = catalog.ends().filter(|(index, _)| *index < next).map(|(_, ms)| ms).max();
        Ok(Archiver {
            plan,
            client: clients.client(),
            clients,
            keeper,
            cluster,
            successor: None,
            time_ms: 0,
            caught_up_ms: 0,
            // An archive that never gets its first snapshot must count as late, too.
            complete_ms: stored_ms.unwrap_or_else(raftkv_host::stamp::unix_ms),
            unstored: Unstored { first: next, next, ..Unstored::default() },
            newest,
            is_in_doubt: true,
            unbroken_from: 0,
            base: Base::of(&catalog),
            upkeep: None,
            copied: None,
            next_pruning: now,
            next_copy: now,
            next_renewal: now,
            next_audit: now,
            fault: None,
            copy_pause: ERROR_PAUSE,
        })
    }

    /// How far the archive was behind at the last answer. `None`: it cannot be restored.
    pub fn lag(&self) -> Option<Duration> {
        self.base.as_ref().filter(|_| self.fault.is_none())?;
        Some(Duration::from_millis(self.time_ms.saturating_sub(self.complete_ms)))
    }

    /// Returns the pause before the next step.
    pub fn step(&mut self) -> Result<Duration, Interruption> {
        let mut step = self.advance();
        if let Some(successor) = self.successor.take() {
            step = self.follow_successor(successor).map(|()| Duration::ZERO);
        }
        if step.is_err() {
            self.is_in_doubt = true;
            self.client = self.clients.client();
        }
        step
    }

    fn follow_successor(&mut self, successor: u64) -> Result<(), Interruption> {
        // The lost nodes may have been the only others that had these entries.
        self.store()?;
        self.await_upkeep();
        self.finish_state()?;
        if !lineage::link(&self.keeper, &mut self.client)? {
            let cluster = self.cluster.unwrap_or_default();
            let why = format!("is the archive of the cluster {cluster:016x}, not {successor:016x}");
            return Err(Interruption::Final(why));
        }
        complain(&format!(
            "the cluster was recovered as {successor:016x}, and the archive follows it"
        ));
        *self = Archiver::open(self.plan, Arc::clone(&self.keeper), self.clients)?;
        Ok(())
    }

    fn advance(&mut self) -> Result<Duration, Interruption> {
        let Unstored { bytes, since, .. } = &self.unstored;
        let step_bytes = self.keeper.capacity().map_or(u64::MAX, |it| it / STEPS_PER_CAPACITY);
        let is_due = bytes.len() as u64 > step_bytes.min(OBJECT_BYTES as u64)
            || since.is_some_and(|it| it.elapsed() >= STORE_INTERVAL);
        let stored = if is_due { self.store_or_renew() } else { Ok(()) };
        if let Err(error) = stored.and_then(|()| self.finish_state()) {
            // The cluster learns that the archive is late, and pruning needs the cluster's time.
            self.ask(0)?;
            let PutError::Full(why) = error else {
                self.do_upkeep(false);
                return Err(error.into());
            };
            self.begin_anew().map_err(|also| {
                let also = if also.contains(&why) { NO_STATE_FITS } else { &also };
                format!("{why}, and {also}")
            })?;
        }
        if self.is_in_doubt {
            self.compare_newest()?;
        }
        let is_behind = self.fetch_more().or_else(|interruption| match interruption {
            // What the cluster has said must not wait for a cluster that may never return.
            Interruption::Passing(_) => self.store().map_err(Into::into).and(Err(interruption)),
            Interruption::Final(_) => Err(interruption),
        })?;
        self.audit();
        if self.unstored.bytes.is_empty() {
            self.note_complete();
        }
        self.do_upkeep(true);
        Ok(if is_behind { Duration::ZERO } else { POLL_INTERVAL })
    }

    /// People and the rules of buckets remove objects, and a recovered copy may take the archive over.
    fn audit(&mut self) {
        let Some(cluster) = self.cluster.filter(|_| Instant::now() >= self.next_audit) else {
            return;
        };
        let reaches = self.keeper.reaches(cluster, self.unstored.first);
        self.next_audit = Instant::now() + (self.plan.keep_for / 4).min(AUDIT_INTERVAL_MAX);
        if reaches == Ok(false) && self.base.take().is_some() {
            complain("the archive has lost its snapshot or log after it: a new snapshot is copied");
            self.unbroken_from = self.unstored.first;
        }
        let fault = reaches.err();
        match &fault {
            _ if fault == self.fault => {}
            Some(why) => complain(&format!("the archive counts as stopped: {why}")),
            None => complain("the archive can be read again"),
        }
        self.fault = fault;
    }

    fn ask(&mut self, first: Index) -> Result<Option<Fetched>, Interruption> {
        // A cluster expects an archive from the first report on, so another cluster must get none.
        let complete_ms = if self.time_ms == 0 { 0 } else { self.complete_ms };
        let Some(fetched) = fetch(&mut self.client, first, complete_ms)? else {
            return Ok(None);
        };
        if *self.cluster.get_or_insert(fetched.cluster) != fetched.cluster {
            self.successor = Some(fetched.cluster);
            return Err("another cluster answers".to_owned().into());
        }
        self.keeper.note_cluster(fetched.cluster);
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
        self.ask(0)?;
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
        self.continue_at(applied + 1);
        Ok(())
    }

    /// A burst of log can outrun the snapshot that is due. If it took that snapshot's space too, nothing
    /// could ever be removed again.
    fn store_or_renew(&mut self) -> Result<(), PutError> {
        if let Some((base, capacity)) = self.base.as_ref().zip(self.keeper.volume_capacity())
            && base.is_crowded_out_by(self.unstored.bytes.len() as u64, capacity)
            && self.begin_anew().is_ok()
        {
            return Ok(());
        }
        // The pause between renewals ends as soon as there is space again.
        self.store().inspect(|()| self.next_renewal = Instant::now())
    }

    pub fn store(&mut self) -> Result<(), PutError> {
        let Unstored { first, next, ref bytes, .. } = self.unstored;
        let Some(cluster) = self.cluster.filter(|_| first < next) else { return Ok(()) };
        let name = LogName { first, last: next - 1, time_ms: self.time_ms, cluster };
        let object = name.encode(bytes);
        self.keeper.put(&name.to_string(), &object)?;
        if let Some(base) = &mut self.base {
            base.log_size.plain_bytes += bytes.len() as u64;
            base.log_size.stored_bytes += object.len() as u64;
            base.pieces += 1;
        }
        self.unstored = Unstored { first: next, next, ..Unstored::default() };
        self.note_complete();
        Ok(())
    }

    /// A snapshot gets its last part only after the log before it, so that it never begins a gap.
    fn finish_state(&mut self) -> Result<(), PutError> {
        if self.copied.as_ref().is_none_or(|it| it.last.state.index >= self.unstored.next) {
            return Ok(());
        }
        self.store()?;
        match self.put_last_part() {
            // The log may still fit, and goes on as long as it does.
            Err(PutError::Full(why)) => {
                self.copied = None;
                self.note_failed_copy(&why);
                self.keeper.drop_unfinished().map_err(PutError::Other)
            }
            result => result,
        }
    }

    fn put_last_part(&mut self) -> Result<(), PutError> {
        let Some(CopiedState { last, ref last_object, size }) = self.copied else { return Ok(()) };
        if !self.keeper.has_parts_before(last).map_err(PutError::Other)? {
            self.copied = None;
            return Err(PutError::Other("parts of the new snapshot were removed".to_owned()));
        }
        self.keeper.put(&last.to_string(), last_object)?;
        self.keeper.note_new_state();
        let (plain, stored) = (format_bytes(size.plain_bytes), format_bytes(size.stored_bytes));
        let index = last.state.index;
        complain(&format!("archived a snapshot of {plain} at index {index}, in {stored}"));
        self.copied = None;
        self.copy_pause = ERROR_PAUSE;
        if index + 1 >= self.unbroken_from {
            self.base = Some(Base::new(last.state, size));
        }
        Ok(())
    }

    /// The only snapshot and its log fill the volume, so a new snapshot replaces them both. They go
    /// only once it is whole: if it does not fit beside them, the archive stops.
    fn begin_anew(&mut self) -> Result<(), String> {
        self.await_upkeep();
        let Some(cluster) = self.cluster.filter(|_| Instant::now() >= self.next_renewal) else {
            return Err(NO_STATE_FITS.to_owned());
        };
        self.delay_next_copy();
        self.next_renewal = Instant::now() + self.copy_pause.min(RENEWAL_PAUSE_MAX);
        let index = self.put_whole_state(cluster).inspect_err(|_| {
            self.copied = None;
            // If this fails too, the next attempt removes the parts.
            let _ = self.keeper.drop_unfinished();
        })?;
        let base = self.base.take();
        self.continue_at(index + 1);
        self.base = base;
        self.next_copy = Instant::now();
        self.next_renewal = self.next_copy;
        complain("for lack of space, the archive now begins at that snapshot");
        self.keeper.prune(u64::MAX)
    }

    /// Returns the snapshot's index.
    fn put_whole_state(&mut self, cluster: u64) -> Result<Index, String> {
        let copied = match self.copied.take() {
            Some(copied) => copied,
            None => {
                self.keeper.drop_unfinished()?;
                let mut put = |name: &str, object: &[u8]| Ok(self.keeper.put(name, object)?);
                copy_state(&mut self.client, cluster, &mut put)?
            }
        };
        let index = self.copied.insert(copied).last.state.index;
        self.put_last_part()?;
        Ok(index)
    }

    /// Gives up the fetched entries, so the log needs a new snapshot.
    fn continue_at(&mut self, next: Index) {
        self.unstored = Unstored { first: next, next, ..Unstored::default() };
        self.unbroken_from = next;
        self.newest = None;
        self.base = None;
    }

    fn note_complete(&mut self) {
        if self.base.is_some() && self.fault.is_none() {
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
        let is_long =
            base.log_size.plain_bytes >= BYTES_PER_STATE.max(2 * base.state_size.plain_bytes);
        let is_large = self.keeper.capacity().is_some_and(|it| base.outgrows(it));
        is_old || is_long || is_large || base.pieces >= PIECES_PER_STATE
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
        let (keeper, config) = (Arc::clone(&self.keeper), self.clients.config());
        let since_ms = self.time_ms.saturating_sub(self.plan.keep_for.as_millis() as u64);
        self.upkeep = Some(thread::spawn(move || {
            if !copies {
                if let Err(why) = keeper.prune(since_ms) {
                    complain(&format!("old pieces stay for now: {why}"));
                }
                return Ok(None);
            }
            let mut parts = Vec::new();
            let mut put = |name: &str, object: &[u8]| {
                parts.push(Stored { name: name.to_owned(), bytes: object.len() as u64 });
                Ok(keeper.put(name, object)?)
            };
            let copied = copy_state(&mut Client::new(config), cluster, &mut put);
            copied.map(Some).inspect_err(|_| {
                // The log needs the space. If this fails too, a later pruning removes the parts.
                let _ = keeper.drop_parts(&parts);
            })
        }));
    }

    fn await_upkeep(&mut self) {
        if let Some(running) = self.upkeep.take() {
            self.end_upkeep(running);
        }
    }

    fn delay_next_copy(&mut self) {
        self.next_copy = Instant::now() + self.copy_pause;
        self.copy_pause = (2 * self.copy_pause).min(UPKEEP_INTERVAL_MAX);
    }

    fn end_upkeep(&mut self, finished: Upkeep) {
        match finished.join().unwrap_or_else(|_| Err("its thread has failed".to_owned())) {
            Ok(None) => {}
            Ok(copied) => self.copied = copied,
            Err(why) => self.note_failed_copy(&why),
        }
    }

    fn note_failed_copy(&mut self, why: &str) {
        complain(&format!("no snapshot was archived: {why}; it is tried again"));
        self.delay_next_copy();
    }
}
