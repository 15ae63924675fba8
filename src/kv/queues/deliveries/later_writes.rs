//! A write that removes a key, changes its expiry time, or removes an element by name also does that to
//! the elements that deliveries hold. One that removes a range does not, because its client has chosen
//! the range by the elements that it could see.

use super::{Deliveries, Delivery, Taken};
use crate::kv::collections::Type;
use crate::kv::lifetime::timed::ResolvedExpiry;
use crate::kv::op::{Op, Report, Step};
use crate::kv::redis::{Db, Invocation};
use crate::kv::{Stay, parse_integer};

impl Deliveries {
    /// This step has been executed. The reply is empty if it is not known.
    pub(in crate::kv::queues) fn note_step(&mut self, step: &Step<'_>, reply: &[u8], now_ms: u64) {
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
            Op::FlushAll => *self = Deliveries::default(),
            Op::Command(command) if !reply.starts_with(b"-") => {
                self.note_command(db, &command, reply)
            }
            _ => {}
        }
    }

    fn note_command(&mut self, db: Db, command: &Invocation<'_>, reply: &[u8]) {
        let name @ ("lrem" | "zrem" | "ltrim") = command.row.signature.name else { return };
        match (name, &*command.arguments().collect::<Vec<_>>()) {
            ("zrem", [key, members @ ..]) => {
                let mut members = members.to_vec();
                members.sort_unstable();
                let is_named = &mut |it: &[u8]| members.binary_search(&it).is_ok();
                self.remove_elements(db, key, Type::SortedSet, is_named);
            }
            ("lrem", [key, count, element]) => {
                let removed =
                    reply.strip_prefix(b":").and_then(|it| parse_integer(it.trim_ascii()));
                let mut left = match (parse_integer(count), removed) {
                    (Some(0), _) => u64::MAX,
                    (Some(count), Some(removed)) => {
                        count.unsigned_abs().saturating_sub(removed as u64)
                    }
                    _ => return,
                };
                self.remove_elements(db, key, Type::List, &mut |it| {
                    let is_removed = left > 0 && it == *element;
                    left -= u64::from(is_removed);
                    is_removed
                });
            }
            // Such a range is empty in a list of any length.
            ("ltrim", [key, first, last]) => {
                let range = parse_integer(first).zip(parse_integer(last));
                if range.is_some_and(|(first, last)| first > last && (first < 0) == (last < 0)) {
                    self.remove_elements(db, key, Type::List, &mut |_| true);
                }
            }
            _ => {}
        }
    }

    fn remove_elements(
        &mut self,
        db: Db,
        key: &[u8],
        key_type: Type,
        is_removed: &mut dyn FnMut(&[u8]) -> bool,
    ) {
        self.retain(db, key, &mut |delivery| match &mut delivery.taken {
            Taken::Elements(hold)
                if hold.key_type() == key_type && delivery.returned_before.is_none() =>
            {
                hold.remove_elements(is_removed);
                hold.elements() > 0
            }
            _ => true,
        });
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
