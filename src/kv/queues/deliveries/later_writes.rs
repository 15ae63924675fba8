//! A write that empties a key, or changes its expiry time, also does that to the elements that
//! deliveries hold. Other removals do not: their clients may be taking the elements that they can see,
//! as with `LREM`, or with `LRANGE` and `DEL` in a transaction.
//!
//! A worker that has left may be cleaned up: its consumer is deleted, or the list to which it moves its
//! jobs. What it was never sent still returns.

use super::super::hold::WORD_BYTES;
use super::{Deliveries, Delivery, Taken, WAS_MOVED, key_hash};
use crate::collections::Type;
use crate::entry::op::{Op, Ops, Report, Step};
use crate::lifetime::timed::ResolvedExpiry;
use crate::redis::{Db, Invocation};
use crate::rules::MOVED_DELIVERIES;
use crate::{Stay, Store, parse_integer};
use std::collections::BTreeSet;

/// A moved element is looked for among so many at each end of its list. Part of the log's format.
const SEARCHED_ELEMENTS: usize = 64;

impl Deliveries {
    /// This write is about to be executed. If it deletes a list that still has a moved element, that
    /// element no longer has to be there in order to return.
    pub(crate) fn begin_write(&mut self, ops: &Ops<'_>, store: &Store) {
        let Ops::One(Step { db, op, .. }) = ops else { return };
        if !matches!(op, Op::Remove { expected: None, .. } | Op::RemoveMany(_))
            || op.returned_key().is_some()
        {
            return;
        }
        let mut deleted = BTreeSet::new();
        op.for_each_key(|used| deleted.extend([key_hash(*db, used.key)]));
        for delivery in self.all.values_mut() {
            let Taken::Elements(hold) = &mut delivery.taken else { continue };
            let element = &hold.words[0];
            let list = hold.moved_to.take_if(|list| {
                deleted.contains(&key_hash(hold.db, list))
                    && store.database(*db).is_some_and(|it| has_near_end(it, list, element))
            });
            if list.is_some() && store.agreed_level() >= MOVED_DELIVERIES {
                hold.returns = WAS_MOVED;
            }
            self.bytes -= list.map_or(0, |list| WORD_BYTES + list.len());
        }
    }

    /// This write has been executed.
    pub(in crate::queues) fn note_write(&mut self, ops: &Ops<'_>, now_ms: u64) {
        ops.for_each_step(|step| {
            if let Op::Command(command) = step.op
                && command.row.signature.name == "xgroup|delconsumer"
            {
                self.note_deleted_consumer(step.db, &command);
            }
            let may_take =
                matches!(step.op, Op::Remove { .. } | Op::RemoveMany(_) | Op::Command(_));
            if !may_take || matches!(ops, Ops::One(_)) {
                self.note_step(step, now_ms);
            }
        });
    }

    fn note_step(&mut self, step: &Step<'_>, now_ms: u64) {
        let db = step.db;
        match step.op {
            // `GETDEL` and `GETEX` concern only strings.
            Op::Remove { report: Report::OldValue, .. } | Op::Expire { get: true, .. } => {}
            Op::Remove { key, expected: None, .. } => self.retain(db, key, &mut |_| false),
            Op::RemoveMany(keys) => {
                keys.iter().for_each(|key| self.retain(db, key, &mut |_| false))
            }
            Op::Expire { key, expiry, condition, .. } => self.retain(db, key, &mut |delivery| {
                let current = Stay::until(delivery.expires_at);
                match expiry.resolve(current, now_ms) {
                    resolved if !condition.holds(current, resolved) => {}
                    ResolvedExpiry::Lives(stay) => delivery.expires_at = stay.expires_at(),
                    ResolvedExpiry::Expired => return false,
                }
                true
            }),
            Op::Flush => {
                let flushed = self.all.iter().filter(|(_, it)| it.key().0 == db);
                for id in flushed.map(|(id, _)| *id).collect::<Vec<_>>() {
                    self.remove(id);
                }
            }
            Op::FlushAll => self.clear(),
            Op::Command(command) if command.row.signature.name == "ltrim" => {
                self.note_trim(db, &command)
            }
            _ => {}
        }
    }

    fn note_deleted_consumer(&mut self, db: Db, command: &Invocation<'_>) {
        let [key, group, consumer] = command.arguments().collect::<Vec<_>>()[..] else { return };
        self.retain(db, key, &mut |delivery| {
            if let Taken::Entries(entries) = &mut delivery.taken {
                entries.forget_consumer(group, consumer);
            }
            true
        });
    }

    fn note_trim(&mut self, db: Db, command: &Invocation<'_>) {
        let [key, first, last] = command.arguments().collect::<Vec<_>>()[..] else { return };
        let range = parse_integer(first).zip(parse_integer(last));
        // Such a range is empty in a list of any length.
        if range.is_some_and(|(first, last)| first > last && (first < 0) == (last < 0)) {
            self.retain(db, key, &mut |delivery| {
                !matches!(&delivery.taken, Taken::Elements(hold) if hold.key_type() == Type::List)
            });
        }
    }

    /// Changes the deliveries of a key, and drops those for which `stays` returns false.
    fn retain(&mut self, db: Db, key: &[u8], stays: &mut dyn FnMut(&mut Delivery) -> bool) {
        for id in self.of_key(db, key) {
            let mut delivery = self.remove(id).expect("it was just listed");
            if stays(&mut delivery) {
                self.insert(id, delivery);
            }
        }
        self.forget_returned(db, key);
    }
}

fn has_near_end(store: &Store, key: &[u8], element: &[u8]) -> bool {
    let list = store.collection(key).map(|slot| slot.collection);
    list.filter(|it| it.key_type() == Type::List).is_some_and(|list| {
        let count = list.len().min(SEARCHED_ELEMENTS);
        let ends = [0..count, list.len() - count..list.len()];
        ends.into_iter().any(|ranks| list.iter(ranks).any(|(_, found)| *found == *element))
    })
}
