//! Executes typed writes on the store. What they do is part of the log's format.

use crate::collections::Type;
use crate::entry::op::{Op, Report, Step};
use crate::lifetime::timed::ResolvedExpiry;
use crate::store::EventClass;
use crate::{Condition, EntryMoment, Expiry, Outcome, Refusal, Stay, Store, TimeCondition, Value};
use raftkv_raft::Index;
use raftkv_util::resp::Digits;

const OF_STRING: EventClass = EventClass::Of(Type::String);

impl<'a> Op<'a> {
    /// The key that must not hold a collection, because the operation uses its value or gives it a
    /// lease.
    #[inline]
    fn needs_string(&self) -> Option<&'a [u8]> {
        match *self {
            Op::Increment { key, .. }
            | Op::Append { key, .. }
            | Op::Expire { key, expiry: Expiry::Lease(_), .. } => Some(key),
            Op::Set { key, .. } | Op::Remove { key, .. } | Op::Expire { key, .. } => {
                self.sees_value().then_some(key)
            }
            _ => None,
        }
    }
}

impl Report {
    fn outcome(self, done: bool, old: Option<Value>) -> Outcome {
        match self {
            Report::Put => Outcome::Put,
            Report::Deleted => Outcome::Deleted(done),
            Report::Swapped => Outcome::Swapped(done),
            Report::Changed | Report::OldValue => Outcome::Changed { done, old },
        }
    }
}

impl Store {
    /// Executes a typed write. Commands and reads have a budget, so `steps.rs` runs those.
    pub(crate) fn execute(&mut self, step: &Step<'_>, at: EntryMoment) -> Outcome {
        // A watch must not create its database, and `FlushAll` begins at the first one.
        let stays_here = step.db == 0 || matches!(step.op, Op::Watch { .. } | Op::FlushAll);
        let store = if stays_here { &mut *self } else { self.database_mut(step.db) };
        if !store.collections().is_empty()
            && step.op.needs_string().is_some_and(|key| store.is_collection(key))
        {
            return Outcome::wrong_type();
        }
        match step.op {
            // The most frequent write has nothing to decide.
            Op::Set { key, value, report: Report::Put, .. } => {
                store.set_string(key, value, Stay::FOREVER, at);
                Outcome::Put
            }
            Op::Set { key, value, condition, expiry, report } => {
                store.set(key, value, condition, expiry, report, at)
            }
            Op::Remove { key, expected, report } => {
                let matches = expected.is_none() || store.get(key).as_deref() == expected;
                let old = if report == Report::OldValue { store.get(key) } else { None };
                report.outcome(matches && store.delete_key(key, at), old)
            }
            Op::SetMany(pairs) => {
                pairs
                    .pairs()
                    .for_each(|(key, value)| store.set_string(key, value, Stay::FOREVER, at));
                Outcome::Put
            }
            Op::RemoveMany(keys) => {
                Outcome::Counter(keys.iter().filter(|key| store.delete_key(key, at)).count() as i64)
            }
            Op::Increment { key, delta } => store.increment(key, delta, at),
            Op::Append { key, value, bytes_max } => store.append(key, value, bytes_max, at),
            Op::Expire { key, expiry, condition, get } => {
                store.expire(key, expiry, condition, get, at)
            }
            Op::RemoveExpired { keys_max } => {
                Outcome::Counter(store.remove_due(None, keys_max, at).0)
            }
            Op::Flush => {
                self.note_flush(Some(step.db));
                self.is_flushed |= step.db == 0;
                self.database_mut(step.db).flush(at.index);
                Outcome::Put
            }
            Op::FlushAll => {
                store.note_flush(None);
                store.is_flushed = true;
                store.flush_all(at.index);
                Outcome::Put
            }
            Op::Publish { channel, message } => {
                store.note_message(channel, message);
                Outcome::Put
            }
            Op::Watch { key, version } => {
                Outcome::Swapped(store.is_unchanged(step.db, key, version))
            }
            Op::Command(_) | Op::ReadCommand(_) | Op::Read(..) => {
                unreachable!("it is no typed write")
            }
        }
    }

    #[inline]
    fn set_string(&mut self, key: &[u8], value: &[u8], stay: Stay, at: EntryMoment) {
        self.put(key, value, stay, at.index);
        self.note_event(OF_STRING, "set", key);
    }

    /// A put of etcd's API. Without a value, only the lease changes.
    pub(crate) fn put_for_etcd(&mut self, key: &[u8], value: Option<&[u8]>, stay: Stay, at: Index) {
        match value {
            Some(value) => self.put(key, value, stay, at),
            None => self.reschedule(key, stay, at),
        }
        self.note_event(OF_STRING, "set", key);
    }

    /// Deletes a string, for etcd's API or with its lease. Returns whether it existed.
    pub(crate) fn delete_string(&mut self, key: &[u8], has_expired: bool, at: Index) -> bool {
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

    fn lifetime(&self, key: &[u8]) -> Stay {
        self.stay_of(key).unwrap_or(Stay::FOREVER)
    }

    fn set(
        &mut self,
        key: &[u8],
        value: &[u8],
        condition: Condition<'_>,
        expiry: Expiry,
        report: Report,
        at: EntryMoment,
    ) -> Outcome {
        if let Expiry::Lease(id) = expiry
            && let Err(refusal) = self.check_lease(id, key)
        {
            return Outcome::Refused(refusal);
        }
        let done = match condition {
            Condition::Always => true,
            Condition::Absent | Condition::Present => {
                condition.holds(self.record(key).map(|_| &[][..]))
            }
            _ => condition.holds(
                self.get(key).as_deref().or_else(|| self.is_collection(key).then_some(&[][..])),
            ),
        };
        let old = if report == Report::OldValue { self.get(key) } else { None };
        if done {
            let kept = if expiry == Expiry::Keep { self.lifetime(key) } else { Stay::FOREVER };
            match expiry.resolve(kept, at.now_ms) {
                ResolvedExpiry::Lives(stay) => {
                    self.set_string(key, value, stay, at);
                    if matches!(expiry, Expiry::After(_) | Expiry::At(_)) {
                        self.note_event(EventClass::Generic, "expire", key);
                    }
                }
                // As if the value had been written and had expired at once.
                ResolvedExpiry::Expired => {
                    self.delete_key(key, at);
                }
            }
        }
        report.outcome(done, old)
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
        let resolved = expiry.resolve(current, at.now_ms);
        // Nothing changes if the key had no expiry before either.
        let forever = (Stay::FOREVER, ResolvedExpiry::Lives(Stay::FOREVER));
        let done = condition.holds(current, resolved) && (current, resolved) != forever;
        if done {
            match resolved {
                ResolvedExpiry::Lives(stay) => {
                    self.set_stay(key, stay, at.index);
                    let name = if stay == Stay::FOREVER { "persist" } else { "expire" };
                    self.note_event(EventClass::Generic, name, key);
                }
                ResolvedExpiry::Expired => {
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
            Some(_) => self.append_to(key, value, at.index),
            None => self.put(key, value, Stay::FOREVER, at.index),
        }
        self.note_event(OF_STRING, "append", key);
        Outcome::Counter(length as i64)
    }

    fn increment(&mut self, key: &[u8], delta: i64, at: EntryMoment) -> Outcome {
        let (current, stay) =
            self.string(key).map_or((Some(0), Stay::FOREVER), |it| (it.integer(), it.stay()));
        let Some(current) = current else { return Outcome::Refused(Refusal::NotAnInteger) };
        let Some(sum) = current.checked_add(delta) else {
            return Outcome::Refused(Refusal::Overflow);
        };
        self.put(key, &Digits::signed(sum), stay, at.index);
        self.note_event(OF_STRING, "incrby", key);
        Outcome::Counter(sum)
    }
}
