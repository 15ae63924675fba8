//! Executes operations on the store.

use super::collections::Type;
use super::integer::parse_integer;
use super::lifetime::timed::Fate;
use super::redis::{RedisOp, Writing};
use super::steps::Execution;
use super::store::EventClass;
use super::{
    Condition, EntryMoment, Expiry, Outcome, Refusal, Stay, Store, TimeCondition, TimedOp, WriteOp,
};
use crate::raft::Index;

const OF_STRING: EventClass = EventClass::Of(Type::String);

impl<'a> WriteOp<'a> {
    /// The key that must not hold a collection, because the operation uses its value or gives it a
    /// lease.
    fn needs_string(&self) -> Option<&'a [u8]> {
        match *self {
            WriteOp::CompareAndSet { key, .. }
            | WriteOp::Increment { key, .. }
            | WriteOp::Append { key, .. }
            | WriteOp::Set { key, get: true, .. }
            | WriteOp::Set { key, condition: Condition::Equals(_), .. }
            | WriteOp::Remove { key, get: true, .. }
            | WriteOp::Remove { key, expected: Some(_), .. }
            | WriteOp::Timed {
                op:
                    TimedOp::Set { key, get: true, .. }
                    | TimedOp::Set { key, condition: Condition::Equals(_), .. }
                    | TimedOp::Expire { key, get: true, .. }
                    | TimedOp::Expire { key, expiry: Expiry::Lease(_), .. },
                ..
            } => Some(key),
            WriteOp::Put { .. }
            | WriteOp::Delete { .. }
            | WriteOp::Set { .. }
            | WriteOp::Remove { .. }
            | WriteOp::PutMany { .. }
            | WriteOp::DeleteMany { .. }
            | WriteOp::Flush
            | WriteOp::Timed { .. } => None,
        }
    }
}

impl Store {
    pub fn apply(&mut self, op: WriteOp<'_>, at: EntryMoment) -> Outcome {
        if !self.collections().is_empty()
            && op.needs_string().is_some_and(|key| self.is_collection(key))
        {
            return Outcome::wrong_type();
        }
        match op {
            WriteOp::Put { key, value } => {
                self.set_string(key, value, Stay::FOREVER, at);
                Outcome::Put
            }
            WriteOp::Delete { key } => Outcome::Deleted(self.delete_key(key, at)),
            WriteOp::Set { key, value, condition, get } => {
                self.set(key, value, condition, get, Expiry::Never, at)
            }
            WriteOp::Remove { key, expected, get } => {
                let matches =
                    expected.is_none() || self.item(key).map(|item| &*item.value) == expected;
                let old = if get { self.get(key) } else { None };
                Outcome::Changed { done: matches && self.delete_key(key, at), old }
            }
            WriteOp::PutMany { pairs } => {
                pairs
                    .pairs()
                    .for_each(|(key, value)| self.set_string(key, value, Stay::FOREVER, at));
                Outcome::Put
            }
            WriteOp::DeleteMany { keys } => {
                let removed = keys.iter().filter(|key| self.delete_key(key, at)).count();
                Outcome::Counter(removed as i64)
            }
            WriteOp::Append { key, value, bytes_max } => self.append(key, value, bytes_max, at),
            WriteOp::CompareAndSet { key, expected, value } => {
                let matches = self.item(key).map(|item| &*item.value) == expected;
                if matches {
                    self.set_string(key, value, Stay::FOREVER, at);
                }
                Outcome::Swapped(matches)
            }
            WriteOp::Increment { key, delta } => self.increment(key, delta, at),
            WriteOp::Flush => {
                self.flush(at.index);
                Outcome::Put
            }
            WriteOp::Timed { op, .. } => self.apply_timed(op, at),
        }
    }

    fn apply_timed(&mut self, op: TimedOp<'_>, at: EntryMoment) -> Outcome {
        match op {
            TimedOp::Set { key, value, condition, get, expiry } => {
                self.set(key, value, condition, get, expiry, at)
            }
            TimedOp::Expire { key, expiry, condition, get } => {
                self.expire(key, expiry, condition, get, at)
            }
            TimedOp::RemoveExpired { keys_max } => {
                Outcome::Counter(self.remove_due(None, keys_max, at).0)
            }
            TimedOp::Transaction(_) | TimedOp::Redis(RedisOp { what: Writing::Command(_), .. }) => {
                let outcome = Execution::default().resume(self, (op, at), u64::MAX);
                outcome.expect("nothing pauses without a limit")
            }
            TimedOp::Redis(op @ RedisOp { db, what: Writing::Op(_) }) => {
                self.database_mut(db).apply(op.older().expect("decoding has checked it"), at)
            }
            TimedOp::Redis(RedisOp { db, what: Writing::Watch { key, version } }) => {
                Outcome::Swapped(
                    self.database(db).map_or(0, |store| store.modified(key)) == version,
                )
            }
            TimedOp::Redis(RedisOp { what: Writing::FlushAll, .. }) => {
                self.flush_all(at.index);
                Outcome::Put
            }
        }
    }

    #[inline]
    fn set_string(&mut self, key: &[u8], value: &[u8], stay: Stay, at: EntryMoment) {
        self.put(key, value, stay, at.index);
        self.note_event(OF_STRING, "set", key);
    }

    /// A put of etcd's API. Without a value, only the lease changes.
    pub(super) fn put_for_etcd(&mut self, key: &[u8], value: Option<&[u8]>, stay: Stay, at: Index) {
        match value {
            Some(value) => self.put(key, value, stay, at),
            None => self.reschedule(key, stay, at),
        }
        self.note_event(OF_STRING, "set", key);
    }

    /// Deletes a string, for etcd's API or with its lease. Returns whether it existed.
    pub(super) fn delete_string(&mut self, key: &[u8], has_expired: bool, at: Index) -> bool {
        let existed = self.delete(key, at);
        match (existed, has_expired) {
            (true, true) => self.note_event(EventClass::Expired, "expired", key),
            (true, false) => self.note_event(EventClass::Generic, "del", key),
            (false, _) => {}
        }
        existed
    }

    fn delete_key(&mut self, key: &[u8], at: EntryMoment) -> bool {
        let existed = self.remove_key(key, at.index);
        if existed {
            self.note_event(EventClass::Generic, "del", key);
        }
        existed
    }

    fn stay(&self, key: &[u8]) -> Stay {
        self.stay_of(key).unwrap_or(Stay::FOREVER)
    }

    fn set(
        &mut self,
        key: &[u8],
        value: &[u8],
        condition: Condition<'_>,
        get: bool,
        expiry: Expiry,
        at: EntryMoment,
    ) -> Outcome {
        if let Expiry::Lease(id) = expiry
            && let Err(refusal) = self.check_lease(id, key)
        {
            return Outcome::Refused(refusal);
        }
        let current = self.item(key).map(|item| &*item.value);
        let done = condition.holds(current.or_else(|| self.collection(key).map(|_| &[][..])));
        let old = if get { self.get(key) } else { None };
        if done {
            match expiry.fate(self.stay(key), at.now_ms) {
                Fate::Stays(stay) => {
                    self.set_string(key, value, stay, at);
                    if matches!(expiry, Expiry::After(_) | Expiry::At(_)) {
                        self.note_event(EventClass::Generic, "expire", key);
                    }
                }
                // As if the value had been written and had expired at once.
                Fate::Gone => {
                    self.delete_key(key, at);
                }
            }
        }
        Outcome::Changed { done, old }
    }

    fn expire(
        &mut self,
        key: &[u8],
        expiry: Expiry,
        condition: TimeCondition,
        get: bool,
        at: EntryMoment,
    ) -> Outcome {
        let Some(current) = self.stay_of(key) else {
            return Outcome::Changed { done: false, old: None };
        };
        if let Expiry::Lease(id) = expiry
            && let Err(refusal) = self.check_lease(id, key)
        {
            return Outcome::Refused(refusal);
        }
        let old = if get { self.get(key) } else { None };
        let fate = expiry.fate(current, at.now_ms);
        // Nothing changes if the key has stayed for ever before, too.
        let forever = (Stay::FOREVER, Fate::Stays(Stay::FOREVER));
        let done = condition.holds(current, fate) && (current, fate) != forever;
        if done {
            match fate {
                Fate::Stays(stay) => {
                    self.set_stay(key, stay, at.index);
                    let name = if stay == Stay::FOREVER { "persist" } else { "expire" };
                    self.note_event(EventClass::Generic, name, key);
                }
                Fate::Gone => {
                    self.delete_key(key, at);
                }
            }
        }
        Outcome::Changed { done, old }
    }

    fn append(&mut self, key: &[u8], value: &[u8], bytes_max: u32, at: EntryMoment) -> Outcome {
        let current = self.value_bytes(key);
        let length = current.unwrap_or(0) + value.len();
        if length > bytes_max as usize {
            return Outcome::Refused(Refusal::TooLong);
        }
        match current {
            Some(_) => drop(self.append_to(key, value, at.index)),
            None => self.put(key, value, Stay::FOREVER, at.index),
        }
        self.note_event(OF_STRING, "append", key);
        Outcome::Counter(length as i64)
    }

    fn increment(&mut self, key: &[u8], delta: i64, at: EntryMoment) -> Outcome {
        let current = match self.item(key) {
            Some(item) => parse_integer(&item.value),
            None => Some(0),
        };
        let Some(current) = current else { return Outcome::Refused(Refusal::NotAnInteger) };
        let Some(sum) = current.checked_add(delta) else {
            return Outcome::Refused(Refusal::Overflow);
        };
        self.put(key, sum.to_string().as_bytes(), self.stay(key), at.index);
        self.note_event(OF_STRING, "incrby", key);
        Outcome::Counter(sum)
    }
}
