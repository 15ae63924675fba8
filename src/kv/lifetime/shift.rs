//! The entry that corrects the log's time, and what it does to keys (`node/log_time.rs` says when).
//!
//! A key does not tell by which clock its expiry time was set. So the length of the shift decides:
//! whatever would expire within that length keeps its remaining time, and all else keeps its date. A
//! lock thus ends on time, and no key lives more than twice as long as it was meant to. Idle times in
//! streams are treated alike. Ids of stream entries stay, and later ones are still higher.
//!
//! The shift of a *guess* goes only forward, and moves all times. So no key lives too short.

use super::Stay;
use crate::collections::Type;
use crate::costs::units::OP_WORK;
use crate::entry::opcode::Opcode;
use crate::store::{Data, Store, Stored};
use crate::{EntryKind, Key, Machine};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_u8, put_u64};
use std::ops::RangeInclusive;

/// The keys or elements that one step looks at.
const ITEMS_PER_STEP: usize = 256;
/// The shift of a guess moves no time beyond this one, the latest that a field may have. Part of the
/// log's format.
const MOVED_MS_MAX: u64 = (1 << 46) - 1;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeShift {
    pub from_ms: u64,
    pub to_ms: u64,
    /// Only keys that have changed after this revision are shifted.
    pub after: Index,
    /// No later expiry time moves.
    pub until_ms: u64,
    /// For the shift of a guess: by how much the new time may still be behind.
    pub doubt_ms: Option<u64>,
}

impl TimeShift {
    /// The shift that a command of the log makes, if any.
    pub fn of(command: &[u8]) -> Option<Self> {
        (EntryKind::of(command) == EntryKind::TimeShift).then(|| TimeShift::decode(command).ok())?
    }

    pub fn to_bytes(self) -> Vec<u8> {
        let mut out = Vec::new();
        let opcode = if self.is_of_guess() { Opcode::ShiftGuess } else { Opcode::ShiftTime };
        put_u8(&mut out, opcode as u8);
        let numbers = [self.from_ms, self.to_ms, self.after, self.until_ms];
        for number in numbers.into_iter().chain(self.doubt_ms) {
            put_u64(&mut out, number);
        }
        out
    }

    pub fn decode(command: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(command);
        let is_of_guess = reader.u8("command kind")? == Opcode::ShiftGuess as u8;
        let (from_ms, to_ms) = (reader.u64("old time")?, reader.u64("new time")?);
        if from_ms.max(to_ms) > u64::MAX / 8 || (is_of_guess && to_ms < from_ms) {
            return Err(Malformed("time of a shift"));
        }
        let (after, until_ms) = (reader.u64("revision")?, reader.u64("last expiry time")?);
        if until_ms <= from_ms {
            return Err(Malformed("last expiry time of a shift"));
        }
        let doubt_ms = is_of_guess.then(|| reader.u64("doubt")).transpose()?;
        let shift = TimeShift { from_ms, to_ms, after, until_ms, doubt_ms };
        reader.finish("command: bytes after its end").map(|()| shift)
    }

    pub fn goes_back(self) -> bool {
        self.to_ms < self.from_ms
    }

    fn is_of_guess(self) -> bool {
        self.doubt_ms.is_some()
    }

    fn length_ms(self) -> u64 {
        self.from_ms.abs_diff(self.to_ms)
    }

    /// The expiry times that move. Except for a guess, they leave this range, so none moves twice.
    fn expiry_times(self) -> RangeInclusive<u64> {
        let last_ms = if self.is_of_guess() {
            MOVED_MS_MAX.saturating_sub(self.length_ms())
        } else {
            self.from_ms + self.length_ms()
        };
        self.from_ms + 1..=self.until_ms.min(last_ms)
    }

    /// The times of past events that move. 0 means "never", and stays.
    fn past_times(self) -> RangeInclusive<u64> {
        let age_ms_max = if self.is_of_guess() { self.from_ms } else { self.length_ms() };
        self.from_ms.saturating_sub(age_ms_max) + 1..=self.from_ms
    }

    fn moved(self, time_ms: u64) -> u64 {
        (time_ms + self.to_ms).saturating_sub(self.from_ms).max(1)
    }
}

/// By how much the log's time was set back, and which time it had reached before. A guess counts as set
/// back by its doubt, from the end of time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Setback {
    pub by_ms: u64,
    pub reached_ms: u64,
}

impl Setback {
    pub const ENCODED_BYTES: usize = 16;

    pub fn after(before: Option<Self>, shift: TimeShift) -> Option<Self> {
        if let Some(by_ms) = shift.doubt_ms {
            return (by_ms > 0).then_some(Setback { by_ms, reached_ms: u64::MAX });
        }
        let Setback { by_ms, reached_ms } = before
            .filter(|it| shift.from_ms < it.reached_ms)
            .unwrap_or(Setback { by_ms: 0, reached_ms: shift.from_ms });
        let by_ms = by_ms.saturating_add(shift.from_ms).saturating_sub(shift.to_ms);
        (by_ms > 0).then_some(Setback { by_ms, reached_ms })
    }

    pub fn encode(self, out: &mut Vec<u8>) {
        put_u64(out, self.by_ms);
        put_u64(out, self.reached_ms);
    }

    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Setback { by_ms: reader.u64("setback")?, reached_ms: reader.u64("time before it")? })
    }
}

impl Machine {
    /// `None` once all keys that were shifted have expired.
    pub fn setback(&self, now_ms: u64) -> Option<Setback> {
        self.loads.setback.filter(|it| now_ms < it.reached_ms)
    }

    /// By how much the log's time may be behind, because it is a guess.
    #[inline]
    pub fn doubt_ms(&self) -> u64 {
        self.loads.setback.filter(|it| it.reached_ms == u64::MAX).map_or(0, |it| it.by_ms)
    }
}

/// How far a shift has come. It adds and removes no key, so ranks stay valid.
#[derive(Debug, Default)]
pub(crate) struct ShiftCursor {
    /// Each database has two: its strings, and its collections.
    table: usize,
    key: usize,
    element: usize,
    /// The old time of the field that a guess has moved last in this key. The latest moves first.
    field_ms: Option<u64>,
}

impl ShiftCursor {
    /// Goes on until the store's work has reached `work_max`. Returns whether the shift has ended.
    pub fn resume(
        &mut self,
        store: &mut Store,
        shift: TimeShift,
        at: Index,
        work_max: u64,
    ) -> bool {
        let moves_nothing = shift.is_of_guess() && shift.length_ms() == 0;
        while !moves_nothing && self.table < 2 * store.databases().count() {
            self.step(store.database_mut((self.table / 2) as crate::redis::Db), shift, at);
            if store.work() >= work_max {
                return false;
            }
        }
        true
    }

    fn step(&mut self, store: &mut Store, shift: TimeShift, at: Index) {
        let table = [store.strings(), store.collections()][self.table % 2];
        if self.key >= table.len() {
            *self = ShiftCursor { table: self.table + 1, ..ShiftCursor::default() };
            return;
        }
        let found = table.iter(self.key..self.key + ITEMS_PER_STEP).enumerate().find(|(_, it)| {
            let expires_soon = it.due_at().is_some_and(|ms| ms <= *shift.expiry_times().end());
            it.modified() > shift.after && (expires_soon || it.key_type() == Type::Stream)
        });
        let Some((skipped, record)) = found else {
            self.key += ITEMS_PER_STEP;
            return store.add_work(ITEMS_PER_STEP as u64 * OP_WORK / 16);
        };
        let (key, key_type) = (Key::from(record.key), record.key_type());
        let expires_at = record.stay().expires_at();
        self.key += skipped;
        store.add_work(OP_WORK + skipped as u64 * OP_WORK / 16);
        let has_moved = shift.is_of_guess() && self.element > 0;
        if shift.expiry_times().contains(&expires_at) && !has_moved {
            store.set_stay(&key, Stay::until(shift.moved(expires_at)), at);
        }
        if matches!(key_type, Type::Hash | Type::Stream)
            && self.shift_elements(store, &key, key_type, shift, at)
        {
            self.element += ITEMS_PER_STEP;
        } else {
            *self = ShiftCursor { table: self.table, key: self.key + 1, ..ShiftCursor::default() };
        }
    }

    /// Returns whether the collection may have more elements to shift.
    fn shift_elements(
        &mut self,
        store: &mut Store,
        key: &[u8],
        key_type: Type,
        shift: TimeShift,
        at: Index,
    ) -> bool {
        let Some(Stored { data: Data::Collection(mut collection), stay }) =
            store.lend(key, key_type)
        else {
            unreachable!("the key has this type")
        };
        let mut count = 0;
        while count < ITEMS_PER_STEP {
            if key_type == Type::Hash {
                let times = shift.expiry_times();
                let next = if shift.is_of_guess() {
                    let last_ms = self.field_ms.unwrap_or(*times.end());
                    collection.last_field_due_in(*times.start()..=last_ms)
                } else {
                    collection.field_due_in(times)
                };
                let Some((field, ms)) = next else { break };
                self.field_ms = Some(ms);
                collection.expire_field(&field, shift.moved(ms));
            } else {
                let moved =
                    |ms| if shift.past_times().contains(&ms) { shift.moved(ms) } else { ms };
                if !collection.change_times(self.element + count, moved) {
                    break;
                }
            }
            count += 1;
        }
        store.add_work(count as u64 * OP_WORK);
        if count == 0 {
            store.take_back(key, collection);
        } else {
            store.set_stored(key, Stored { data: Data::Collection(collection), stay }, at);
        }
        count == ITEMS_PER_STEP
    }
}
