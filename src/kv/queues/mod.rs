//! Protected queues. A pop from one keeps its elements in a *hold* until its client's node confirms the
//! delivery. If the connection or the node ends first, they return to the end that they left.
//!
//! The state machine only keeps the books. Each node decides about the holds of its own connections, and
//! the leader about those of silent nodes (`server/handlers/redis/held_pops/`).

mod change;
mod hold;
mod rules;
#[cfg(test)]
mod tests;

pub(crate) use change::QueuesChange;
pub(crate) use hold::{HeldPop, Holder, is_pop};
pub(crate) use rules::{Confirmation, Protected};

use super::op::{Op, Ops, Report};
use super::redis::{Db, Invocation};
use super::{EntryMoment, Outcome, Store, glob};
use crate::raft::{Index, NodeId};
use crate::util::codec::{Malformed, Reader, put_list, put_sized, put_u8, put_u64, read_list};
use crate::util::resp::{error_reply, put_integer};
use std::collections::BTreeMap;
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

/// Each pop compares its keys with all patterns.
pub(crate) const PROTECTED_PATTERNS_MAX: usize = 256;
/// An element that returns for this many times is parked instead, because it may be what ends its
/// workers.
const RETURNS_MAX: u8 = 10;
/// Returned elements whose count is remembered until they are popped again. Some never are.
const COUNTED_ELEMENTS_MAX: usize = 10_000;
/// The parked elements of a queue are in the key with this prefix, in the same database.
pub(crate) const PARKED_PREFIX: &[u8] = b"raftkv:parked:";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Queues {
    patterns: BTreeMap<Vec<u8>, Confirmation>,
    holds: BTreeMap<Holder, Rc<HeldPop>>,
    /// How often elements have returned, by [`HeldPop::fingerprint`].
    returns: BTreeMap<u64, u8>,
    /// Since the first queue was protected.
    returned_elements: u64,
    /// The sums over the patterns, and over the holds.
    patterns_digest: u64,
    holds_digest: u64,
    held_elements: usize,
    held_bytes: usize,
}

/// What the state tells.
impl Queues {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.patterns.is_empty() && self.holds.is_empty()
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

    pub fn returned_elements(&self) -> u64 {
        self.returned_elements
    }

    /// 0 while no queue is protected, so that older nodes have the same digest.
    #[inline]
    pub(super) fn digest(&self) -> u64 {
        self.patterns_digest.wrapping_add(self.holds_digest)
    }

    /// Never less than it takes in a snapshot.
    pub(super) fn bytes(&self) -> usize {
        let patterns: usize = self.patterns.keys().map(|pattern| pattern.len() + 5).sum();
        64 + patterns + 9 * self.returns.len() + self.held_bytes
    }
}

/// The elements in all keys with [`PARKED_PREFIX`].
pub(crate) fn parked_elements(store: &Store) -> usize {
    let of_database = |store: &Store| -> usize {
        let keys = store.keys_of_all_types(PARKED_PREFIX, None).map(|(key, _)| key);
        let parked = keys.take_while(|key| key.starts_with(PARKED_PREFIX));
        parked.filter_map(|key| Some(store.collection(key)?.collection.cardinality())).sum()
    };
    store.databases().map(|(_, store)| of_database(store)).sum()
}

/// What entries do.
impl Queues {
    /// A write has ended with this outcome.
    pub(super) fn note_write(&mut self, ops: &Ops<'_>, outcome: &Outcome, index: Index) {
        if matches!(outcome, Outcome::Refused(_) | Outcome::Transaction(None)) {
            return;
        }
        let reply = match outcome {
            // A script that has written anything else may have stored what it has taken.
            Outcome::Transaction(Some(steps)) if steps.len() == 1 => steps[0].as_reply(),
            outcome => outcome.as_reply(),
        };
        ops.for_each_step(|step| match step.op {
            Op::Command(pop @ Invocation { holder: Some(_), .. }) => {
                self.note_pop((step.db, &pop), reply.unwrap_or_default(), index);
            }
            // `GETDEL` removes only strings.
            Op::Remove { report: Report::OldValue, .. } => {}
            Op::Remove { key, expected: None, .. } => self.drop_holds_of(step.db, key),
            Op::RemoveMany(keys) => keys.iter().for_each(|key| self.drop_holds_of(step.db, key)),
            Op::Flush => self.drop_holds(|hold| hold.db == step.db),
            Op::FlushAll => self.drop_holds(|_| true),
            _ => {}
        });
        self.forget_if_unused();
    }

    fn note_pop(&mut self, (db, pop): (Db, &Invocation<'_>), reply: &[u8], index: Index) {
        let Some((holder, confirmed)) = pop.holder.map(Holder::from_bytes) else { return };
        let earlier = Holder { pop: 0, ..holder }..=Holder { pop: confirmed, ..holder };
        while let Some((&holder, _)) = self.holds.range(earlier.clone()).next() {
            self.remove(holder);
        }
        let hold = HeldPop::of_reply((holder, index), (db, pop), reply);
        if let Some(mut hold) = hold.filter(|hold| self.rule_of(&hold.key).is_some()) {
            if !self.returns.is_empty() {
                hold.returns = self.returns.remove(&hold.fingerprint()).unwrap_or(0);
            }
            self.insert(hold);
        }
    }

    fn drop_holds_of(&mut self, db: Db, key: &[u8]) {
        if !self.holds.is_empty() && self.rule_of(key).is_some() {
            self.drop_holds(|hold| hold.db == db && *hold.key == *key);
        }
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
        self.holds.insert(hold.holder, Rc::new(hold));
    }

    fn remove(&mut self, holder: Holder) -> Option<Rc<HeldPop>> {
        let hold = self.holds.remove(&holder)?;
        self.holds_digest = self.holds_digest.wrapping_sub(hold.digest());
        self.held_elements -= hold.elements();
        self.held_bytes -= hold.bytes();
        Some(hold)
    }

    /// A snapshot has no queues then, so a node that loads one must have the same state.
    fn forget_if_unused(&mut self) {
        if self.is_empty() {
            *self = Queues::default();
        }
    }

    /// The outcome is the reply: how many patterns or holds have changed.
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
            QueuesChange::Return(mut taken) => {
                let parked = [PARKED_PREFIX, &taken.key].concat();
                let is_back = taken.take_back(store, at)
                    && (taken.push_to(&taken.key, store, at) || taken.push_to(&parked, store, at));
                usize::from(is_back)
            }
        };
        self.forget_if_unused();
        let mut reply = Vec::new();
        put_integer(&mut reply, changed as i64);
        Outcome::reply(reply)
    }

    fn set_patterns(&mut self, patterns: BTreeMap<Vec<u8>, Confirmation>) {
        let digests = patterns.iter().map(|(pattern, rule)| xxh3_64(pattern) ^ *rule as u64);
        self.patterns_digest = digests.fold(0, u64::wrapping_add);
        self.patterns = patterns;
    }

    /// The newest goes back first, so the queue has its old order. Returns how many holds have ended.
    pub(super) fn give_back(
        &mut self,
        holders: &[Holder],
        store: &mut Store,
        at: EntryMoment,
    ) -> usize {
        let mut holds: Vec<_> = holders.iter().filter_map(|it| self.remove(*it)).collect();
        holds.sort_by_key(|hold| std::cmp::Reverse(hold.index));
        let mut ended = 0;
        for mut hold in holds.into_iter().map(Rc::unwrap_or_clone) {
            let returns = hold.returns.saturating_add(1);
            if !hold.take_back(store, at) {
                // Removing it was as good as a confirmation.
            } else if returns < RETURNS_MAX && hold.push_to(&hold.key, store, at) {
                self.returned_elements += hold.elements() as u64;
                if self.returns.len() >= COUNTED_ELEMENTS_MAX {
                    self.returns.pop_first();
                }
                self.returns.insert(hold.fingerprint(), returns);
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
            put_u64(out, self.holds.len() as u64);
        });
    }

    /// Also returns how many holds follow.
    pub(super) fn decode_head(bytes: &[u8]) -> Result<(Self, u64), Malformed> {
        let (mut reader, mut queues) = (Reader::new(bytes), Queues::default());
        let patterns = read_list(&mut reader, Protected::read)?;
        queues.set_patterns(patterns.into_iter().map(|it| (it.pattern, it.rule)).collect());
        let returns = read_list(&mut reader, |it| Ok((it.u64("element")?, it.u8("returns")?)))?;
        queues.returns = returns.into_iter().collect();
        queues.returned_elements = reader.u64("returned elements")?;
        let holds = reader.u64("number of holds")?;
        reader.finish("queues: bytes after their end").map(|()| (queues, holds))
    }

    pub(super) fn load_hold(&mut self, bytes: &[u8]) -> Result<(), Malformed> {
        HeldPop::decode(bytes).map(|hold| self.insert(hold))
    }
}
