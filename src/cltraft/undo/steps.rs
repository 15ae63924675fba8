//! Sends the steps of an undo, and reads the log after each one.
//!
//! No answer is relied on. The log shows which patches were applied, and [`Damage`] then forgets their
//! elements. So a lost answer, a new leader and a second `cltraft` need no case of their own.

use super::changes::DbKey;
use super::damage::Damage;
use super::lost_keys::{put_key, read_key};
use super::patches::{Budget, Present};
use super::report::{Report, Verdict};
use super::source::ClusterHistory;
use super::spill::SpillFile;
use crate::backup::capacity::Capacity;
use crate::backup::history::History;
use crate::command_line::units::format_bytes;
use crate::progress::ProgressLine;
use raftkv_client::{ClientError, Loaded};
use raftkv_kv::collections::Type;
use raftkv_kv::redis::Db;
use raftkv_kv::undo::{UNDO_ELEMENTS_MAX, Undo};
use raftkv_kv::{Data, ITEM_BYTES, LOADED_ITEMS_MAX, Load, LoadStep, Machine, SavedKey, Stay};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// The size of one step, unless the limits of the cluster are lower. A longer element goes alone.
const STEP_BYTES_MAX: usize = 256 * 1024;
/// Each step that clients overtake halves the next one, down to one key with so many elements.
const STEP_ELEMENTS_MIN: usize = 128;
/// The undo gives up if the log shows none of its patches for so long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause after a smallest step was refused. What has overtaken it may not be committed yet.
const OVERTAKEN_PAUSE: Duration = Duration::from_millis(2);

/// The cluster's state as `cltraft` has replayed it, and what that still lacks.
pub(super) struct Replayed<'a> {
    pub history: &'a mut ClusterHistory,
    pub machine: Machine,
    pub damage: Damage,
    pub may_have_written: bool,
}

impl Replayed<'_> {
    /// The verdicts if the undo were done in this moment.
    pub fn plan(&mut self, names_changes: bool) -> Result<Report, String> {
        let (mut report, store, now_ms) =
            (Report::new(names_changes), self.machine.store(), self.history.time_ms);
        let overrides = self.damage.mistake.overrides;
        self.damage.keys.for_each(|key, lost| {
            let present = Present { key, store, now_ms, pushes: lost.pushes, overrides };
            for loss in &mut lost.losses {
                let verdict = loss.judge(&present);
                report.add(verdict, key, loss.count());
                if loss.deleted > 0 {
                    report.add(Verdict::Deleted, key, loss.deleted);
                }
            }
            false
        });
        self.damage.report_left_out(&mut report, store, now_ms);
        self.damage.keys.check().map(|()| report)
    }

    /// An undo that filled the store would end halfway, and the application would get `OOM`. Evictable
    /// keys give way, so they do not count. The leader still decides about each step.
    pub fn check_fit(&mut self) -> Result<(), String> {
        let capacity = Capacity::of(&mut self.history.client).map_err(|it| it.to_string())?;
        let Some(bytes_max) = capacity.store_bytes_max() else { return Ok(()) };
        let (capacity, store, now_ms) =
            (capacity.with_eviction(), self.machine.store(), self.history.time_ms);
        let is_lasting = |db: Db, key: &[u8], stay: Stay| {
            let saved =
                SavedKey::new(db.into(), key.into(), Data::String([].into()), stay.expires_at());
            stay.lease().is_some() || capacity.lasting_footprint(&saved).store_bytes > 0
        };
        let mut bytes = store.stored_bytes();
        let overrides = self.damage.mistake.overrides;
        self.damage.keys.for_each(|key, lost| {
            let present = Present { key, store, now_ms, pushes: lost.pushes, overrides };
            for loss in lost.losses.iter_mut().filter(|it| is_lasting(key.0, &key.1, it.stay)) {
                bytes += match loss.judge(&present) {
                    Verdict::Missing => ITEM_BYTES + key.1.len() + loss.growth_bytes(),
                    verdict if verdict.needs_patch() => loss.growth_bytes(),
                    _ => 0,
                };
            }
            false
        });
        for (db, database) in store.databases() {
            let all = [database.strings(), database.collections()].map(|it| it.between(b"", None));
            for record in all.into_iter().flatten() {
                if (bytes as u64) < bytes_max {
                    return Ok(());
                }
                if !is_lasting(db, record.key, record.stay()) {
                    bytes = bytes.saturating_sub(record.stored_bytes());
                }
            }
        }
        if (bytes as u64) < bytes_max {
            return Ok(());
        }
        let (needed, limit) = (format_bytes(bytes as u64), format_bytes(bytes_max));
        Err(format!(
            "the store would have about {needed}, and may have {limit}: raise the limit, delete keys, \
             or undo a part with --match or --db"
        ))
    }

    /// Reads on until it has all that the leader had applied at its last answer.
    fn catch_up(&mut self) -> Result<(), String> {
        loop {
            let next = self.machine.applied() + 1;
            let entries = self.history.entries(next)?;
            for entry in &entries {
                self.damage.apply(entry, &mut self.machine)?;
            }
            if self.machine.applied() >= self.history.last_index() {
                return self.check_writable();
            }
            if entries.is_empty() {
                return Err(format!("the cluster no longer has entry {next}"));
            }
        }
    }

    pub fn check_writable(&self) -> Result<(), String> {
        if self.machine.is_incomplete() || self.machine.is_following() {
            return Err("a restore or an import has not ended: finish it first".to_owned());
        }
        Ok(())
    }

    /// Lists and sorted sets come last. They often hold the ids of jobs whose data are in other keys.
    pub fn run(&mut self, plan: &Report) -> Result<Report, String> {
        let [others, queues] = [SpillFile::default(), SpillFile::default()];
        self.damage.keys.for_each(|key, lost| {
            let is_queue =
                lost.losses.iter().any(|it| matches!(it.key_type, Type::List | Type::SortedSet));
            let (list, mut bytes) = (if is_queue { &queues } else { &others }, Vec::new());
            put_key(&mut bytes, key);
            list.append(&bytes);
            false
        });
        others.check().and(queues.check()).and(self.damage.keys.check())?;
        let (mut report, mut progress) = (Report::default(), ProgressLine::on_stderr());
        let (total, before) = (plan.patched_elements() as u64, self.damage.patched);
        let sent = [others, queues].into_iter().try_for_each(|listed| {
            self.send_all(&listed, &mut report, &mut |patched| {
                let done = total.min(patched - before);
                progress.bar_or_log(done, total, |it| format!("{it} elements"));
            })
        });
        progress.end();
        self.damage.report_left_out(&mut report, self.machine.store(), self.history.time_ms);
        sent.map(|()| report)
    }

    fn send_all(
        &mut self,
        listed: &SpillFile,
        report: &mut Report,
        show: &mut dyn FnMut(u64),
    ) -> Result<(), String> {
        let (mut scale, mut progress) = (UNDO_ELEMENTS_MAX, (self.damage.patched, Instant::now()));
        let (mut keys, mut next) = (VecDeque::new(), 0);
        while !keys.is_empty() || next < listed.end() {
            while keys.len() < 2 * LOADED_ITEMS_MAX && next < listed.end() {
                keys.extend(listed.read(&mut next, read_key));
                listed.check()?;
            }
            self.catch_up()?;
            if self.damage.patched != progress.0 {
                progress = (self.damage.patched, Instant::now());
            } else if progress.1.elapsed() > STALL_TIMEOUT {
                return Err(
                    "clients keep changing the next keys faster than cltraft reads the log"
                        .to_owned(),
                );
            }
            let (waiting, step) = (keys.len(), self.next_step(&mut keys, scale, report));
            self.damage.keys.check()?;
            if keys.len() < waiting {
                progress.1 = Instant::now();
            }
            let Some(step) = step else { continue };
            show(self.damage.patched);
            let loaded = self.history.client.load(step);
            self.may_have_written |=
                !matches!(loaded, Ok(Loaded::Refused) | Err(ClientError::NotDone { .. }));
            match loaded.map_err(|it| it.to_string())? {
                Loaded::Accepted => scale = (2 * scale).min(UNDO_ELEMENTS_MAX),
                Loaded::Refused | Loaded::RefusedAgain if scale > 1 => scale /= 2,
                Loaded::Refused | Loaded::RefusedAgain => std::thread::sleep(OVERTAKEN_PAUSE),
            }
        }
        Ok(())
    }

    /// Moves the keys that need no further patch from the front of `keys` into the report. The newest
    /// loss of a key comes first, as if the mistake ran backwards.
    fn next_step(
        &mut self,
        keys: &mut VecDeque<DbKey>,
        scale: usize,
        report: &mut Report,
    ) -> Option<Vec<u8>> {
        let undo = Undo { seen: self.machine.applied(), patches: Vec::new() };
        let mut step = Load { id: 1, step: LoadStep::Undo(undo) }.to_bytes();
        let bytes = STEP_BYTES_MAX.min(self.history.client.leader_limits().command_bytes_max())
            - step.len();
        let mut budget = Budget { bytes, elements: scale.max(STEP_ELEMENTS_MIN), is_first: true };
        let patches_max = (scale * LOADED_ITEMS_MAX).div_ceil(UNDO_ELEMENTS_MAX);
        let (store, now_ms, mut patched) = (self.machine.store(), self.history.time_ms, Vec::new());
        let (mut is_full, mut finished) = (false, 0);
        // The log goes on meanwhile, so a step does not wait for many keys that need nothing.
        while !is_full
            && finished < UNDO_ELEMENTS_MAX
            && let Some(key) = keys.pop_front()
        {
            let Some(lost) = self.damage.keys.get_mut(&key) else { continue };
            let present = Present {
                key: &key,
                store,
                now_ms,
                pushes: lost.pushes,
                overrides: self.damage.mistake.overrides,
            };
            while let Some(loss) = lost.losses.last_mut() {
                let verdict = loss.judge(&present);
                if verdict.needs_patch() {
                    if loss.begun.is_none() || loss.planned.is_none() {
                        loss.planned = Some((verdict, loss.count()));
                    }
                    is_full = !loss.add_patch(&present, verdict, &mut budget, &mut step);
                    break;
                }
                let (verdict, elements) = loss
                    .planned
                    .filter(|_| verdict == Verdict::Present)
                    .unwrap_or((verdict, loss.count()));
                report.add(verdict, &key, elements);
                if loss.deleted > 0 {
                    report.add(Verdict::Deleted, &key, loss.deleted);
                }
                lost.losses.pop();
            }
            if lost.losses.is_empty() {
                self.damage.keys.remove(&key);
                finished += 1;
            } else {
                patched.push(key);
                is_full |= patched.len() == patches_max;
            }
        }
        patched.into_iter().rev().for_each(|key| keys.push_front(key));
        (!budget.is_first).then_some(step)
    }
}
