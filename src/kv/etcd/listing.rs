//! The keys in an answer: those of a range, those that a write has replaced, or those of a lease.
//!
//! A message begins with its length. So a first pass counts and measures the keys, and a second one
//! writes them. Both read the same state, and neither keeps the answer. A stream has several messages,
//! so a further pass measures each [`Chunk`] just before it is written.

use super::request::{KeyRange, RangeRequest, SortTarget};
use super::scan::{Cursor, Halt, ITEM_WORK, Passed, Slice, Source};
use super::sorting::Sorter;
use super::{EtcdError, KeyValue};
use crate::costs::units::BYTES_PER_WORK;
use crate::{Key, LeaseId, Store, Value};
use raftkv_util::protobuf::{
    message_bytes, number_bytes, put_bytes, put_message, put_message_head, put_number,
};

/// The work of encoding a key, besides its bytes.
const ENCODED_WORK: u64 = 128;

/// How the keys stand in their message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    /// `kvs`, `more` and `count` of a `RangeResponse`.
    Range,
    /// `prev_kv` or `prev_kvs`, which has this field number.
    Replaced(u64),
    /// `keys` of a `LeaseTimeToLiveResponse`: only the names, and only those with this lease.
    Leased(LeaseId),
}

/// Which keys are listed, and how.
struct Selection {
    source: Source,
    key: Key,
    range_end: Key,
    /// Without its keys.
    options: RangeRequest<'static>,
    form: Form,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Counting,
    /// Only if a limit cuts sorted keys short. Otherwise counting has measured them.
    Measuring,
    Measured,
}

/// The keys in one message of a stream.
#[derive(Debug, Clone, Copy)]
pub struct Chunk {
    pub bytes: u64,
    /// It ends with `more` and `count`.
    pub is_last: bool,
}

pub(super) struct Listing {
    selection: Selection,
    stage: Stage,
    is_descending: bool,
    cursor: Cursor,
    /// `None`: the keys stay in their own order.
    sorter: Option<Box<Sorter>>,
    /// The keys in the range, and those that pass the filters, as far as anybody needs to know.
    count: u64,
    admitted: usize,
    /// The length of the listed keys, and how many of them the present pass has yet to reach.
    bytes: u64,
    left: usize,
    /// The listed keys that follow the present chunk. They do not count as `left`.
    later: usize,
    /// A value that did not fit, how much of it is written, and the lease that follows it.
    cut: Option<(Value, usize, LeaseId)>,
}

/// The length of a `mvccpb.KeyValue`.
fn pair_bytes(pair: &KeyValue<'_>) -> u64 {
    let bytes = |bytes: &[u8]| if bytes.is_empty() { 0 } else { message_bytes(bytes.len() as u64) };
    let numbers = [pair.create_revision, pair.mod_revision, pair.version, pair.lease];
    bytes(pair.key) + bytes(pair.value) + numbers.into_iter().map(number_bytes).sum::<u64>()
}

impl Selection {
    fn keys(&self) -> KeyRange<'_> {
        KeyRange { key: &self.key, range_end: &self.range_end }
    }

    fn admits(&self, pair: &KeyValue<'_>) -> bool {
        match self.form {
            Form::Leased(id) => pair.lease == id,
            Form::Range | Form::Replaced(_) => self.options.admits(pair),
        }
    }

    fn shown<'a>(&self, pair: KeyValue<'a>) -> KeyValue<'a> {
        if self.options.keys_only { KeyValue { value: b"", ..pair } } else { pair }
    }

    fn listed_bytes(&self, pair: KeyValue<'_>) -> u64 {
        message_bytes(match self.form {
            Form::Leased(_) => pair.key.len() as u64,
            Form::Range | Form::Replaced(_) => pair_bytes(&self.shown(pair)),
        })
    }

    /// Appends a key up to the bytes of its value. Returns what is left: those bytes, and the lease.
    fn put_head<'a>(&self, pair: KeyValue<'a>, out: &mut Vec<u8>) -> (&'a [u8], LeaseId) {
        let field = match self.form {
            Form::Range => 2,
            Form::Replaced(field) => field,
            Form::Leased(_) => {
                put_message(out, 5, pair.key);
                return (b"", 0);
            }
        };
        let pair = self.shown(pair);
        put_message_head(out, field, pair_bytes(&pair));
        put_bytes(out, 1, pair.key);
        put_number(out, 2, pair.create_revision);
        put_number(out, 3, pair.mod_revision);
        put_number(out, 4, pair.version);
        if !pair.value.is_empty() {
            put_message_head(out, 5, pair.value.len() as u64);
        }
        (pair.value, pair.lease)
    }
}

impl Listing {
    pub fn new(range: &RangeRequest<'_>, source: Source, form: Form) -> Result<Self, EtcdError> {
        let order @ (target, is_descending) = range.order()?;
        let (key, range_end) = (range.keys.key.into(), range.keys.range_end.into());
        let options = range.with_keys(KeyRange::default());
        Ok(Listing {
            selection: Selection { source, key, range_end, options, form },
            stage: Stage::Counting,
            is_descending,
            cursor: Cursor::new(is_descending),
            sorter: (target != SortTarget::Key).then(|| Box::new(Sorter::new(order))),
            count: 0,
            admitted: 0,
            bytes: 0,
            left: 0,
            later: 0,
            cut: None,
        })
    }

    /// The memory that it takes, in bytes.
    pub fn held_bytes(&self) -> usize {
        let Selection { source, key, range_end, .. } = &self.selection;
        let copied = self.cut.as_ref().filter(|_| matches!(source, Source::Past { .. }));
        size_of::<Listing>()
            + key.len()
            + range_end.len()
            + copied.map_or(0, |(value, ..)| value.len())
            + self.batch_bytes()
    }

    /// The part of it that is for sorting.
    pub fn batch_bytes(&self) -> usize {
        self.sorter.as_ref().map_or(0, |sorter| sorter.bytes())
    }

    /// Frees that part, at the price of another pass.
    pub fn drop_batch(&mut self) {
        self.sorter.iter_mut().for_each(|sorter| sorter.drop_batch());
    }

    /// Returns the length of all that [`Listing::write`] writes.
    pub fn measure(&mut self, store: &Store, slice: &mut Slice) -> Result<u64, Halt> {
        if self.stage == Stage::Counting {
            slice.check()?;
            self.count_keys(store, slice)?;
            self.rewind();
            self.stage = Stage::Measured;
            if self.sorter.is_some() && self.has_more() {
                (self.stage, self.bytes) = (Stage::Measuring, 0);
            }
        }
        if self.stage == Stage::Measuring {
            let mut bytes = self.bytes;
            let walked = self.walk(store, slice, |selection, pair, _, _| {
                bytes += selection.listed_bytes(pair);
                true
            });
            self.bytes = bytes;
            walked?;
            self.rewind();
            self.stage = Stage::Measured;
        }
        Ok(self.bytes + self.last_numbers().into_iter().map(number_bytes).sum::<u64>())
    }

    /// Limits [`Listing::write`] to the next keys, which must be in their own order. The chunk ends with
    /// the key that reaches `bytes_max`, or with the slice. It is empty only if the whole answer is:
    /// Kubernetes takes `more` without a key for an error.
    pub fn next_chunk(
        &mut self,
        store: &Store,
        slice: &mut Slice,
        bytes_max: u64,
    ) -> Result<Chunk, Halt> {
        self.measure(store, slice)?;
        self.left += std::mem::take(&mut self.later);
        let (start, keys, mut bytes) = (self.cursor.clone(), self.left, 0);
        let walked = self.walk(store, slice, |selection, pair, _, _| {
            bytes += selection.listed_bytes(pair);
            bytes < bytes_max
        });
        if bytes == 0 || walked != Err(Halt::Paused) {
            walked?;
        }
        if bytes == 0 && keys > 0 {
            // As in `walk`, this cannot happen.
            return Err(Halt::Lost);
        }
        self.cursor = start;
        self.later = self.left;
        self.left = keys - self.later;
        bytes += self.last_numbers().into_iter().map(number_bytes).sum::<u64>();
        Ok(Chunk { bytes, is_last: self.later == 0 })
    }

    fn count_keys(&mut self, store: &Store, slice: &mut Slice) -> Result<(), Halt> {
        let Listing { selection, cursor, count, admitted, bytes, sorter, .. } = self;
        let limit = if sorter.is_some() { usize::MAX } else { selection.options.limit_or_max() };
        // One more than the limit tells that there are more.
        let wanted = if selection.options.count_only { 0 } else { limit.saturating_add(1) };
        let state = (store, &selection.source);
        cursor.walk(state, selection.keys().bounds(), slice, |passed, slice| {
            *count += 1;
            if *admitted < wanted {
                slice.spend(ITEM_WORK);
                let pair = passed.pair();
                if selection.admits(&pair) {
                    *admitted += 1;
                    sorter.iter_mut().for_each(|sorter| sorter.expect(passed));
                    *bytes += if *admitted <= limit { selection.listed_bytes(pair) } else { 0 };
                }
            }
            true
        })
    }

    pub fn has_later_chunks(&self) -> bool {
        self.later > 0
    }

    fn has_more(&self) -> bool {
        self.admitted > self.selection.options.limit_or_max()
    }

    /// `more` and `count`.
    fn last_numbers(&self) -> [u64; 2] {
        match self.selection.form {
            Form::Range if self.later == 0 => [u64::from(self.has_more()), self.count],
            Form::Range | Form::Replaced(_) | Form::Leased(_) => [0, 0],
        }
    }

    fn rewind(&mut self) {
        self.left = self.admitted.min(self.selection.options.limit_or_max());
        self.cursor = Cursor::new(self.is_descending);
        self.sorter.iter_mut().for_each(|sorter| sorter.rewind());
    }

    /// Shows the remaining listed keys in their order, until `visit` returns false. It also gets the
    /// value in a form that it can keep without a copy, if there is one.
    fn walk(
        &mut self,
        store: &Store,
        slice: &mut Slice,
        mut visit: impl FnMut(&Selection, KeyValue<'_>, Option<&Value>, &mut Slice) -> bool,
    ) -> Result<(), Halt> {
        let Listing { selection, cursor, sorter, left, .. } = self;
        let (state, bounds) = ((store, &selection.source), selection.keys().bounds());
        if *left == 0 {
            return Ok(());
        }
        let Some(sorter) = sorter else {
            return cursor.walk(state, bounds, slice, |passed, slice| {
                slice.spend(ITEM_WORK);
                let pair = passed.pair();
                if !selection.admits(&pair) {
                    return true;
                }
                *left -= 1;
                let shared = match passed {
                    Passed::Stored(_, record, _) => record.shared_value().ok(),
                    Passed::Remembered(_) => None,
                };
                visit(selection, pair, shared, slice) && *left > 0
            });
        };
        loop {
            if let Some(mut pass) = sorter.pass.take() {
                let passed = pass.walk(state, bounds, slice, |passed, slice| {
                    slice.spend(2 * ITEM_WORK);
                    if selection.admits(&passed.pair()) {
                        sorter.offer(passed, slice);
                    }
                    true
                });
                passed.inspect_err(|_| sorter.pass = Some(pass))?;
                if sorter.is_empty() {
                    // All passes read the same state, so this cannot happen. It must not loop if it
                    // does.
                    return Err(Halt::Lost);
                }
            }
            let Some(next) = sorter.take(slice) else {
                sorter.begin_pass(*left, slice)?;
                continue;
            };
            *left -= 1;
            if !visit(selection, next.pair(), Some(&next.value), slice) || *left == 0 {
                return Ok(());
            }
            slice.check()?;
        }
    }

    /// Appends the next bytes, until `out` is about `end` bytes long. Returns whether that was all.
    pub fn write(
        &mut self,
        store: &Store,
        slice: &mut Slice,
        (out, end): (&mut Vec<u8>, usize),
    ) -> Result<bool, Halt> {
        loop {
            if let Some((value, written, lease)) = &mut self.cut {
                let upto = value.len().min(written.saturating_add(end.saturating_sub(out.len())));
                out.extend_from_slice(&value[*written..upto]);
                slice.spend((upto - *written) as u64 / BYTES_PER_WORK);
                *written = upto;
                if upto < value.len() {
                    return Ok(false);
                }
                put_number(out, 6, *lease);
                self.cut = None;
            }
            if self.left == 0 {
                let [more, count] = self.last_numbers();
                put_number(out, 3, more);
                put_number(out, 4, count);
                return Ok(true);
            }
            if out.len() >= end {
                return Ok(false);
            }
            let (mut cut, left) = (None, self.left);
            self.walk(store, slice, |selection, pair, shared, slice| {
                let (value, lease) = selection.put_head(pair, out);
                slice.spend(ENCODED_WORK + pair.key.len() as u64 / BYTES_PER_WORK);
                if !value.is_empty() && out.len() + value.len() > end {
                    cut = Some((shared.cloned().unwrap_or_else(|| value.into()), 0, lease));
                    return false;
                }
                slice.spend(value.len() as u64 / BYTES_PER_WORK);
                out.extend_from_slice(value);
                put_number(out, 6, lease);
                out.len() < end
            })?;
            if self.left == left {
                // As in `walk`, this cannot happen.
                return Err(Halt::Lost);
            }
            self.cut = cut;
        }
    }
}
