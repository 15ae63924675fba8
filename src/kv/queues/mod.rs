//! Protected queues. A pop from one keeps its elements in a *hold* until they are known to be safe.
//! Otherwise they return to the end that they left. Patterns name such queues, and the jobs of the known
//! libraries need none (`libraries.rs`).
//!
//! A hold ends when the log shows the library's own record of its job (`records.rs`), or the next pop of
//! its connection. Each node decides about the other holds of its own connections, and the leader about
//! those of silent nodes (`server/handlers/redis/held_pops/`).
//!
//! The pop of a waiting client is held whatever its key is, until its reply is sent (`deliveries/`).

mod change;
mod deliveries;
mod hold;
mod jobs;
mod level_13;
mod libraries;
mod marks;
mod parking;
mod records;
mod rules;
#[cfg(test)]
mod tests;

pub use change::QueuesChange;
pub use hold::{HeldPop, Holder, is_pop};
pub use libraries::{
    CELERY_BINDINGS, KNOWN_QUEUE_PREFIXES, has_known_jobs, marks_of_pop, marks_of_schedule,
    may_be_known_schedule, may_pop_known_job,
};
pub use marks::Marks;
pub use parking::{PARKED_PREFIX, parked_elements, parked_queues};
pub use rules::{Confirmation, Protected};

use super::entry::op::{Op, Ops, Report, Step};
use super::redis::{Db, Invocation, row_named};
use super::{EntryMoment, FeatureLevel, Outcome, Store, glob, parse_integer};
use crate::rules::{CELERY_IN_ANY_LIST, KNOWN_JOBS, MARKED_JOBS, NOTED_COPIES, RECORDED_JOBS};
use deliveries::{Deliveries, key_hash};
use jobs::{JobId, Recorder};
use raftkv_raft::{Index, NodeId};
use raftkv_util::codec::{Malformed, Reader, put_list, put_sized, put_u8, put_u64, read_list};
use raftkv_util::resp::{error_reply, put_integer};
use raftkv_util::sorting;
use raftkv_util::vec_map::VecMap;
use records::WaitingCopy;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

/// Each pop compares its keys with all patterns.
pub const PROTECTED_PATTERNS_MAX: usize = 256;
/// An element that returns for this many times is parked instead, because it may be what ends its
/// workers.
const RETURNS_MAX: u8 = 10;
/// Returned elements whose count is remembered until they are popped again. Some never are.
const COUNTED_ELEMENTS_MAX: usize = 10_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Queues {
    patterns: VecMap<Vec<u8>, Confirmation>,
    holds: BTreeMap<Holder, Rc<HeldPop>>,
    /// The same, by [`key_hash`].
    holds_by_key: BTreeSet<(u64, Holder)>,
    /// The holds whose jobs will be recorded.
    jobs: BTreeSet<(JobId, Holder)>,
    /// Such jobs that have returned, and have not been popped again.
    copies: BTreeMap<JobId, WaitingCopy>,
    /// How often elements have returned, by [`HeldPop::fingerprint`].
    returns: BTreeMap<u64, u8>,
    /// Since the first queue was protected.
    returned_elements: u64,
    /// The sums over the patterns, and over the holds.
    patterns_digest: u64,
    holds_digest: u64,
    held_elements: usize,
    held_bytes: usize,
    pub(super) deliveries: Deliveries,
}

/// What the state tells.
impl Queues {
    /// Then a snapshot has no queues.
    pub fn is_empty(&self) -> bool {
        self.is_idle() && self.returned_elements == 0 && self.deliveries.newest_revoked == 0
    }

    /// Whether nothing is named by a pattern, or held.
    #[inline]
    pub fn is_idle(&self) -> bool {
        !self.is_protecting() && self.deliveries.is_empty()
    }

    /// Whether a write without a holder may concern the queues.
    #[inline]
    pub(super) fn follow_writes(&self) -> bool {
        !self.is_idle() || !self.copies.is_empty()
    }

    #[inline]
    pub fn has_patterns(&self) -> bool {
        !self.patterns.is_empty()
    }

    /// Whether any queue is protected, or still has holds.
    #[inline]
    pub fn is_protecting(&self) -> bool {
        self.has_patterns() || !self.holds.is_empty()
    }

    pub fn deliveries(&self) -> &Deliveries {
        &self.deliveries
    }

    pub fn patterns(&self) -> impl ExactSizeIterator<Item = Protected> {
        self.patterns
            .iter()
            .map(|(pattern, rule)| Protected { pattern: pattern.clone(), rule: *rule })
    }

    pub fn has(&self, protected: &Protected) -> bool {
        self.patterns.get(&protected.pattern) == Some(&protected.rule)
    }

    /// The strictest rule among the patterns that match.
    pub fn rule_of(&self, key: &[u8]) -> Option<Confirmation> {
        let matching = self.patterns.iter().filter(|(pattern, _)| glob::matches(pattern, key));
        matching.map(|(_, rule)| *rule).max()
    }

    /// Whether Celery's tasks are held in any list. Its queues have no names of their own.
    pub fn covers_celery(&self, level: FeatureLevel) -> bool {
        level >= CELERY_IN_ANY_LIST && self.patterns.contains_key(rules::CELERY_PRIORITIES)
    }

    /// Whether the jobs of the known libraries are protected without a pattern.
    fn knows_jobs(level: FeatureLevel) -> bool {
        level >= KNOWN_JOBS
    }

    /// Whether a pop with a holder and these marks keeps these elements.
    pub fn protects(&self, taken: &HeldPop, marks: Marks<'_>, store: &Store) -> bool {
        let level = store.agreed_level();
        self.rule_of(&taken.key).is_some()
            || (self.covers_celery(level) && taken.is_celery_task())
            || taken.all_have(marks)
            || ((KNOWN_JOBS..MARKED_JOBS).contains(&level) && taken.has_only_known_jobs(store))
    }

    /// Whether a library is expected to record the job of a hold. Messages like Celery's also serve
    /// programs that record nothing, for which there is the rule `delivered`.
    pub fn awaits_record(&self, hold: &HeldPop) -> bool {
        hold.recorder().is_some_and(|recorder| match recorder {
            Recorder::Celery => self.rule_of(&hold.key) != Some(Confirmation::Delivered),
            Recorder::SidekiqWorker => false,
            Recorder::Rq | Recorder::SidekiqScheduler | Recorder::HueyScheduler => true,
        })
    }

    pub fn holds(&self) -> impl Iterator<Item = &Rc<HeldPop>> {
        self.holds.values()
    }

    pub fn holds_of(&self, node: NodeId) -> impl Iterator<Item = &Rc<HeldPop>> {
        let from = self.holds.range(Holder { node, ..Holder::default() }..);
        from.map(|(_, hold)| hold).take_while(move |hold| hold.holder.node == node)
    }

    pub fn held_elements(&self) -> usize {
        self.held_elements
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    pub fn returned_elements(&self) -> u64 {
        self.returned_elements
    }

    /// 0 while nothing is protected or held, so that older nodes have the same digest.
    #[inline]
    pub(super) fn digest(&self) -> u64 {
        let deliveries = self.deliveries.digest.wrapping_add(self.deliveries.newest_revoked);
        self.patterns_digest.wrapping_add(self.holds_digest).wrapping_add(deliveries)
    }

    /// Never less than it takes in a snapshot.
    pub(super) fn bytes(&self) -> usize {
        let patterns: usize = self.patterns.keys().map(|pattern| pattern.len() + 5).sum();
        64 + patterns
            + 9 * self.returns.len()
            + WaitingCopy::BYTES_MAX * self.copies.len()
            + self.held_bytes
            + self.deliveries.bytes
            + if self.deliveries.newest_revoked > 0 { 96 } else { 0 }
    }
}

/// Returns the command's reply if that is a number, 0 for another reply, and `None` if it fails.
fn execute(
    db: Db,
    name: &str,
    arguments: &[&[u8]],
    store: &mut Store,
    at: EntryMoment,
) -> Option<i64> {
    let words = &Invocation::encode_words(name, arguments);
    let op = Op::Command(Invocation::new(row_named(name), words, u32::MAX));
    let outcome = store.apply_ops(&Ops::One(Step { db, op, names_db: true }), at);
    let reply = outcome.as_reply().filter(|reply| !reply.starts_with(b"-"))?;
    Some(reply.strip_prefix(b":").and_then(|it| parse_integer(it.trim_ascii_end())).unwrap_or(0))
}

/// What entries do.
impl Queues {
    /// The write of this entry has ended with this outcome.
    pub(super) fn note_write(
        &mut self,
        ops: &Ops<'_>,
        outcome: &Outcome,
        index: Index,
        store: &mut Store,
        at: EntryMoment,
    ) {
        if matches!(outcome, Outcome::Refused(_) | Outcome::Transaction(None)) {
            return;
        }
        let reply = match outcome {
            // A script that has written anything else may have stored what it has taken.
            Outcome::Transaction(Some(steps)) if steps.len() == 1 => steps[0].as_reply(),
            outcome => outcome.as_reply(),
        };
        let (reply, level) = (reply.unwrap_or_default(), store.agreed_level());
        if !self.deliveries.is_empty() {
            self.deliveries.note_write(ops, at.now_ms);
        }
        ops.for_each_step(|step| match step.op {
            Op::Command(pop @ Invocation { holder: Some(_), .. }) => {
                let is_held = self.note_pop((step.db, &pop), reply, index, store);
                if pop.is_delivery && matches!(ops, Ops::One(_)) {
                    self.deliveries.end_pop(
                        step.db,
                        &pop,
                        index,
                        if is_held { &[] } else { reply },
                    );
                }
            }
            Op::Command(command) if level >= RECORDED_JOBS && !reply.starts_with(b"-") => {
                self.note_records(step.db, &command, store, at);
            }
            // `GETDEL` removes only strings.
            Op::Remove { report: Report::OldValue, .. } => {}
            Op::Remove { key, expected: None, .. } => self.drop_holds_of(step.db, key, level),
            Op::RemoveMany(keys) => {
                keys.iter().for_each(|key| self.drop_holds_of(step.db, key, level))
            }
            Op::Flush => self.drop_holds(|hold| hold.db == step.db),
            Op::FlushAll => self.drop_holds(|_| true),
            _ => {}
        });
        self.forget_if_unused(level);
    }

    pub(super) fn drop_all_holds(&mut self, level: FeatureLevel) {
        self.drop_holds(|_| true);
        self.drop_deliveries(level);
    }

    pub(super) fn drop_deliveries(&mut self, level: FeatureLevel) {
        self.deliveries.clear();
        self.forget_if_unused(level);
    }

    /// Returns whether the elements are held.
    fn note_pop(
        &mut self,
        (db, pop): (Db, &Invocation<'_>),
        reply: &[u8],
        index: Index,
        store: &Store,
    ) -> bool {
        let level = store.agreed_level();
        let Some((holder, confirmed, marks)) = pop.holder.map(Holder::from_bytes) else {
            return false;
        };
        // The leader has named only the node, so no connection would confirm a hold.
        if pop.is_delivery && holder.pop == 0 {
            return false;
        }
        let earlier = Holder { pop: 0, ..holder }..=Holder { pop: confirmed, ..holder };
        while let Some((&holder, _)) = self.holds.range(earlier.clone()).next() {
            self.remove(holder);
        }
        let taken = HeldPop::of_reply((holder, index), (db, pop), reply);
        let Some(taken) = taken.filter(|it| self.protects(it, marks, store)) else { return false };
        for mut hold in if level >= RECORDED_JOBS { taken.into_parts() } else { vec![taken] } {
            if !self.returns.is_empty() {
                hold.returns = self.returns.remove(&hold.fingerprint()).unwrap_or(0);
            }
            if let Some(job) = hold.job {
                self.copies.remove(&job.id);
            }
            self.insert(hold);
        }
        true
    }

    fn drop_holds_of(&mut self, db: Db, key: &[u8], level: FeatureLevel) {
        let is_covered = || Queues::knows_jobs(level) || self.covers_celery(level);
        if self.holds.is_empty() || !(is_covered() || self.rule_of(key).is_some()) {
            return;
        }
        let hash = key_hash(db, key);
        let later = self.holds_by_key.range((hash, Holder::default())..);
        let holders = later.take_while(|it| it.0 == hash).map(|it| it.1);
        let dropped = holders.filter(|it| self.holds[it].db == db && *self.holds[it].key == *key);
        dropped.collect::<Vec<_>>().into_iter().for_each(|holder| drop(self.remove(holder)));
    }

    fn drop_holds(&mut self, is_dropped: impl Fn(&HeldPop) -> bool) {
        let dropped = self.holds().filter(|hold| is_dropped(hold)).map(|hold| hold.holder);
        dropped.collect::<Vec<_>>().into_iter().for_each(|holder| drop(self.remove(holder)));
    }

    fn insert(&mut self, hold: HeldPop) {
        self.remove(hold.holder);
        self.holds_digest = self.holds_digest.wrapping_add(hold.digest());
        self.held_elements += hold.elements();
        self.held_bytes += hold.bytes();
        self.holds_by_key.insert((key_hash(hold.db, &hold.key), hold.holder));
        self.jobs.extend(hold.job.map(|job| (job.id, hold.holder)));
        self.holds.insert(hold.holder, Rc::new(hold));
    }

    fn remove(&mut self, holder: Holder) -> Option<Rc<HeldPop>> {
        let hold = self.holds.remove(&holder)?;
        self.holds_digest = self.holds_digest.wrapping_sub(hold.digest());
        self.held_elements -= hold.elements();
        self.held_bytes -= hold.bytes();
        self.holds_by_key.remove(&(key_hash(hold.db, &hold.key), holder));
        if let Some(job) = hold.job {
            self.jobs.remove(&(job.id, holder));
        }
        Some(hold)
    }

    /// A snapshot has no queues then, so a node that loads one must have the same state. The known
    /// libraries have no patterns, so what has returned is remembered while nothing is held.
    pub(super) fn forget_if_unused(&mut self, level: FeatureLevel) {
        if self.is_empty() || (self.is_idle() && !Queues::knows_jobs(level)) {
            *self = Queues::default();
        }
    }

    /// The outcome is the reply: how many patterns or holds have changed, or which deliveries have
    /// returned or may be sent.
    pub(super) fn apply(
        &mut self,
        change: QueuesChange,
        store: &mut Store,
        at: EntryMoment,
    ) -> Outcome {
        let changed = match change {
            QueuesChange::Protect(added) => {
                let mut patterns = self.patterns.clone();
                let is_new =
                    |it: &Protected| patterns.insert(it.pattern.clone(), it.rule) != Some(it.rule);
                let changed = added.into_iter().filter(is_new).count();
                if patterns.len() > PROTECTED_PATTERNS_MAX {
                    return Outcome::reply(error_reply(&format!(
                        "ERR at most {PROTECTED_PATTERNS_MAX} patterns can be protected; \
                         nothing was done"
                    )));
                }
                self.set_patterns(patterns);
                changed
            }
            QueuesChange::Unprotect(removed) => {
                let mut patterns = self.patterns.clone();
                let changed = removed.iter().filter_map(|it| patterns.remove(&it.pattern)).count();
                self.set_patterns(patterns);
                changed
            }
            QueuesChange::Settle { confirmed, returned } => {
                let confirmed = confirmed.into_iter().filter_map(|it| self.remove(it)).count();
                confirmed + self.give_back(&returned, store, at)
            }
            QueuesChange::SettleDeliveries { sent, returned } => {
                let back = self.deliveries.settle(&sent, &returned, store, at);
                self.forget_if_unused(store.agreed_level());
                return QueuesChange::reply_with_pops(&back);
            }
            QueuesChange::ClaimDeliveries(pops) => {
                return QueuesChange::reply_with_pops(&self.deliveries.claim(&pops));
            }
            QueuesChange::RevokeDeliveries(pops) => {
                return QueuesChange::reply_with_pops(&self.deliveries.revoke(&pops, store, at));
            }
            QueuesChange::Release(holders) => self.end_holds(&holders, 0, store, at),
            QueuesChange::Unpark(pattern) => match parking::unpark(&pattern, store, at) {
                Ok(elements) => elements,
                Err(error) => return Outcome::reply(error_reply(&error)),
            },
            QueuesChange::Return(mut taken) => {
                let parked = [PARKED_PREFIX, &taken.key].concat();
                let is_back = taken.take_back(store, at)
                    && (taken.push_to(&taken.key, store, at) || taken.push_to(&parked, store, at));
                usize::from(is_back)
            }
        };
        self.forget_if_unused(store.agreed_level());
        let mut reply = Vec::new();
        put_integer(&mut reply, changed as i64);
        Outcome::reply(reply)
    }

    fn set_patterns(&mut self, patterns: VecMap<Vec<u8>, Confirmation>) {
        let digests = patterns.iter().map(|(pattern, rule)| xxh3_64(pattern) ^ *rule as u64);
        self.patterns_digest = digests.fold(0, u64::wrapping_add);
        self.patterns = patterns;
    }

    /// Returns how many holds have ended.
    pub(super) fn give_back(
        &mut self,
        holders: &[Holder],
        store: &mut Store,
        at: EntryMoment,
    ) -> usize {
        self.end_holds(holders, 1, store, at)
    }

    /// The newest goes back first, so the queue has its old order. Each counts as so many returns.
    fn end_holds(
        &mut self,
        holders: &[Holder],
        counted: u8,
        store: &mut Store,
        at: EntryMoment,
    ) -> usize {
        let mut holds: Vec<_> = holders.iter().filter_map(|it| self.remove(*it)).collect();
        sorting::sort_by_key(&mut holds, |hold| std::cmp::Reverse(hold.index));
        let mut ended = 0;
        for mut hold in holds.into_iter().map(Rc::unwrap_or_clone) {
            let returns = hold.returns.saturating_add(counted);
            if !hold.take_back(store, at) {
                // Removing it was as good as a confirmation.
            } else if returns < RETURNS_MAX && hold.push_to(&hold.key, store, at) {
                self.returned_elements += hold.elements() as u64;
                if self.returns.len() >= COUNTED_ELEMENTS_MAX {
                    self.returns.pop_first();
                }
                self.returns.insert(hold.fingerprint(), returns);
                if store.agreed_level() >= NOTED_COPIES {
                    self.note_copy(&hold);
                }
            } else if !hold.push_to(&[PARKED_PREFIX, &hold.key].concat(), store, at) {
                // Both keys have another type now. The hold stays, because it must not be lost.
                self.insert(hold);
                continue;
            }
            ended += 1;
        }
        ended
    }
}

/// In a snapshot, the head has all but the holds, which may be large. They follow it one by one.
impl Queues {
    pub(super) fn encode_head(&self, out: &mut Vec<u8>) {
        put_sized(out, |out| {
            put_list(out, &self.patterns().collect::<Vec<_>>(), |out, it| it.encode(out));
            put_list(out, &self.returns.iter().collect::<Vec<_>>(), |out, (element, count)| {
                put_u64(out, **element);
                put_u8(out, **count);
            });
            put_u64(out, self.returned_elements);
            put_u64(out, (self.holds.len() + self.deliveries.saved_count()) as u64);
            self.copies.iter().for_each(|(id, copy)| copy.encode(*id, out));
        });
    }

    pub(super) fn saved_holds(&self) -> Vec<Rc<HeldPop>> {
        self.holds().cloned().chain(self.deliveries.saved().map(Rc::new)).collect()
    }

    /// Also returns how many holds follow.
    pub(super) fn decode_head(bytes: &[u8]) -> Result<(Self, u64), Malformed> {
        let (mut reader, mut queues) = (Reader::new(bytes), Queues::default());
        let patterns = read_list(&mut reader, Protected::read)?;
        queues.set_patterns(patterns.into_iter().map(|it| (it.pattern, it.rule)).collect());
        let returns = read_list(&mut reader, |it| Ok((it.u64("element")?, it.u8("returns")?)))?;
        queues.returns = sorting::inserted(returns);
        queues.returned_elements = reader.u64("returned elements")?;
        let holds = reader.u64("number of holds")?;
        while !reader.is_empty() {
            queues.copies.extend([WaitingCopy::read(&mut reader)?]);
        }
        Ok((queues, holds))
    }

    pub(super) fn load_hold(&mut self, bytes: &[u8]) -> Result<(), Malformed> {
        let hold = HeldPop::decode(bytes)?;
        if hold.is_saved_delivery() {
            return self.deliveries.load(&hold);
        }
        self.insert(hold);
        Ok(())
    }
}
