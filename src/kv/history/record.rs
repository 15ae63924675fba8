//! The form of a change in the history: the new state of a key, and the one that it replaced.

use crate::{BUFFER_BYTES_MIN, KeyRecord, KeyStat, Stay, Value};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_u8, put_u32, put_u64};

/// The short history shares a value of at least this many bytes with the store. It copies a shorter one,
/// which lies in its record.
pub(super) const SHARED_BYTES_MIN: usize = BUFFER_BYTES_MIN;
/// Like `SHARED_BYTES_MIN`, but for the long history, where memory matters more.
pub(super) const LONG_SHARED_BYTES_MIN: usize = 64;

/// The memory of a shared value besides its bytes: its allocation, and its place in a page.
const SHARING_BYTES: usize = 32;

/// The most bytes of a record besides its key and its copies of values.
const RECORD_BYTES: usize = 112;

/// A change with what it replaced.
#[derive(Clone, Copy)]
pub(crate) struct KeptChange<'a> {
    pub key: &'a [u8],
    /// `None`: the key is new, or the change is of all keys.
    pub before: Option<KeptItem<'a>>,
    pub effect: Effect<'a>,
}

#[derive(Clone, Copy)]
pub(crate) enum Effect<'a> {
    Set {
        stay: Stay,
        value: KeptValue<'a>,
    },
    Deleted,
    /// All keys were removed.
    Flushed,
    /// Only the key's lifetime has changed. Streams of changes do not show it.
    Rescheduled {
        stay: Stay,
    },
}

/// A key as it was before a change.
#[derive(Clone, Copy)]
pub(crate) struct KeptItem<'a> {
    pub stat: KeyStat,
    pub value: KeptValue<'a>,
}

#[derive(Clone, Copy)]
pub(crate) enum KeptValue<'a> {
    Copied(&'a [u8]),
    /// The first `length` bytes of a value.
    Shared {
        value: &'a Value,
        length: usize,
    },
    /// The beginning of the new value, which was appended to this one.
    Beginning,
}

const SET: u8 = 0;
const DELETED: u8 = 1;
const FLUSHED: u8 = 2;
const RESCHEDULED: u8 = 3;

const COPIED: u8 = 0;
const SHARED: u8 = 1;
const BEGINNING: u8 = 2;

fn put_shared(out: &mut Vec<u8>, place: usize, length: usize) {
    put_u8(out, SHARED);
    put_u32(out, place as u32);
    put_u32(out, length as u32);
}

impl<'a> KeptValue<'a> {
    pub fn of(value: &'a Value) -> Self {
        KeptValue::Shared { value, length: value.len() }
    }

    pub fn len(self) -> usize {
        match self {
            KeptValue::Copied(value) => value.len(),
            KeptValue::Shared { length, .. } => length,
            KeptValue::Beginning => 0,
        }
    }

    #[inline]
    pub fn rope(self) -> Option<&'a Value> {
        if let KeptValue::Shared { value, .. } = self {
            value.is_rope().then_some(value)
        } else {
            None
        }
    }

    #[inline]
    pub fn copying_below(self, bytes: usize) -> Self {
        match self {
            KeptValue::Shared { value, length } if length < bytes => {
                KeptValue::Copied(&value[..length])
            }
            other => other,
        }
    }

    fn copied_bytes(&self) -> usize {
        if let KeptValue::Copied(value) = self { value.len() } else { 0 }
    }

    /// Versions of a rope share most of their bytes, so [`KeptChange::rope_bytes`] counts those.
    fn shared_bytes(&self) -> usize {
        match self {
            KeptValue::Shared { value, length } if !value.is_rope() => *length,
            _ => 0,
        }
    }

    /// Shared values go to `shared`, and the record only has their places there.
    fn encode(&self, out: &mut Vec<u8>, shared: &mut Vec<Value>) {
        match *self {
            KeptValue::Copied(value) => {
                let length = (value.len() as u32).to_be_bytes();
                out.extend_from_slice(&[COPIED, length[0], length[1], length[2], length[3]]);
                out.extend_from_slice(value);
            }
            KeptValue::Shared { value, length } => {
                put_shared(out, shared.len(), length);
                shared.push(value.clone());
            }
            KeptValue::Beginning => put_u8(out, BEGINNING),
        }
    }

    fn read(reader: &mut Reader<'a>, shared: &'a [Value]) -> Result<Self, Malformed> {
        Ok(match reader.u8("kind of a value")? {
            COPIED => KeptValue::Copied(reader.blob("value")?),
            SHARED => {
                let value = shared.get(reader.u32("place of a value")? as usize);
                let value = value.ok_or(Malformed("place of a value"))?;
                KeptValue::Shared { value, length: reader.u32("length")? as usize }
            }
            _ => KeptValue::Beginning,
        })
    }
}

impl<'a> KeptItem<'a> {
    #[inline(always)]
    pub fn of(record: KeyRecord<'a>, counted_since: Option<Index>) -> Self {
        let value = record.shared_value().map_or_else(KeptValue::Copied, KeptValue::of);
        KeptItem { stat: record.stat(counted_since), value }
    }

    fn encode(&self, out: &mut Vec<u8>, shared: &mut Vec<Value>) {
        let KeyStat { create_revision, mod_revision, version, stay, value_bytes } = self.stat;
        let mut stat = [0; 28];
        stat[..8].copy_from_slice(&create_revision.to_be_bytes());
        stat[8..16].copy_from_slice(&mod_revision.to_be_bytes());
        stat[16..24].copy_from_slice(&version.to_be_bytes());
        stat[24..].copy_from_slice(&value_bytes.to_be_bytes());
        out.extend_from_slice(&stat);
        stay.encode(out);
        self.value.encode(out, shared);
    }

    fn read(reader: &mut Reader<'a>, shared: &'a [Value]) -> Result<Self, Malformed> {
        let stat = KeyStat {
            create_revision: reader.u64("index that made a key")?,
            mod_revision: reader.u64("index of a key")?,
            version: reader.u64("version of a key")?,
            value_bytes: reader.u32("length of a value")?,
            stay: Stay::read(reader)?,
        };
        Ok(KeptItem { stat, value: KeptValue::read(reader, shared)? })
    }
}

impl<'a> KeptChange<'a> {
    /// Whether streams of changes show it.
    pub fn is_streamed(&self) -> bool {
        !matches!(self.effect, Effect::Rescheduled { .. })
    }

    fn values(&self) -> [Option<KeptValue<'a>>; 2] {
        let new = if let Effect::Set { value, .. } = self.effect { Some(value) } else { None };
        [new, self.before.map(|before| before.value)]
    }

    /// The same change with copies of the values that are shorter than `bytes`.
    pub fn copying_below(mut self, bytes: usize) -> Self {
        if let Some(before) = &mut self.before {
            before.value = before.value.copying_below(bytes);
        }
        if let Effect::Set { value, .. } = &mut self.effect {
            *value = value.copying_below(bytes);
        }
        self
    }

    /// The memory that the change keeps alive, and the length of the value that it only borrows. A value
    /// counts once, with the change that removes it from the store.
    pub fn owned_and_borrowed_bytes(&self) -> (usize, usize) {
        let [new, old] = self.values().map(|value| value.map_or(0, |value| value.shared_bytes()));
        let overhead = SHARING_BYTES * (usize::from(new > 0) + usize::from(old > 0));
        let (owned, borrowed) = match (self.before, self.effect) {
            (_, Effect::Rescheduled { .. }) => (0, old),
            // An append to a rope leaves nothing behind. Any other append has made a copy.
            (Some(KeptItem { stat, value: KeptValue::Beginning }), Effect::Set { value, .. }) => {
                (if value.rope().is_some() { 0 } else { stat.value_bytes as usize }, new)
            }
            _ => (old, new),
        };
        (owned + overhead, borrowed)
    }

    /// What only the history keeps alive of a rope that the change has replaced.
    #[inline]
    pub fn rope_bytes(&self) -> usize {
        let Some(old) = self.before.and_then(|before| before.value.rope()) else { return 0 };
        match self.effect {
            Effect::Rescheduled { .. } => SHARING_BYTES,
            Effect::Set { value: KeptValue::Shared { value, .. }, .. } => old.bytes_beside(value),
            _ => old.heap_bytes(),
        }
    }

    #[inline]
    pub fn has_ropes(&self) -> bool {
        self.values().iter().flatten().any(|value| value.rope().is_some())
    }

    /// The same change with an empty old value, unless the new one is read from that.
    pub fn without_old_value(mut self) -> Self {
        if let Some(before) =
            self.before.as_mut().filter(|_| !matches!(self.effect, Effect::Rescheduled { .. }))
        {
            before.value = KeptValue::Copied(b"");
        }
        self
    }

    /// The same change with empty values, which costs nothing to read.
    pub fn without_values(mut self) -> Self {
        if let Some(before) = &mut self.before {
            before.value = KeptValue::Copied(b"");
        }
        if let Effect::Set { value, .. } = &mut self.effect {
            *value = KeptValue::Copied(b"");
        }
        self
    }

    /// The most bytes of its record.
    pub fn record_bytes(&self) -> usize {
        let copied = self.values().iter().flatten().map(KeptValue::copied_bytes).sum::<usize>();
        RECORD_BYTES + self.key.len() + copied
    }

    /// The length of the values that it shares with the store.
    pub fn shared_bytes(&self) -> usize {
        self.values().iter().flatten().map(KeptValue::shared_bytes).sum()
    }

    /// Every write comes here, so the fields of fixed length go to `out` together.
    pub fn encode(&self, index: Index, out: &mut Vec<u8>, shared: &mut Vec<Value>) {
        let (kind, stay) = match self.effect {
            Effect::Set { stay, .. } => (SET, stay),
            Effect::Deleted => (DELETED, Stay::FOREVER),
            Effect::Flushed => (FLUSHED, Stay::FOREVER),
            Effect::Rescheduled { stay } => (RESCHEDULED, stay),
        };
        put_u64(out, index);
        stay.encode(out);
        let mut head = [kind, u8::from(self.before.is_some()), 0, 0, 0, 0];
        head[2..].copy_from_slice(&(self.key.len() as u32).to_be_bytes());
        out.extend_from_slice(&head);
        out.extend_from_slice(self.key);
        if let Some(before) = &self.before {
            before.encode(out, shared);
        }
        if let Effect::Set { value, .. } = &self.effect {
            // Appends to a rope share one place; see `History::lengthen`.
            let is_append =
                |_: &_| matches!(self.before, Some(KeptItem { value: KeptValue::Beginning, .. }));
            let place_of = |rope| shared.iter().rposition(|other| other.is_same_rope(rope));
            match value.rope().filter(is_append).and_then(place_of) {
                Some(place) => put_shared(out, place, value.len()),
                None => value.encode(out, shared),
            }
        }
    }

    /// The change, and its index.
    pub fn read(reader: &mut Reader<'a>, shared: &'a [Value]) -> Result<(Index, Self), Malformed> {
        let index = reader.u64("index of a change")?;
        let stay = Stay::read(reader)?;
        let kind = reader.u8("kind of a change")?;
        let has_before = reader.bool("whether there was something before")?;
        let key = reader.blob("key")?;
        let before = has_before.then(|| KeptItem::read(reader, shared)).transpose()?;
        let effect = match kind {
            SET => Effect::Set { stay, value: KeptValue::read(reader, shared)? },
            DELETED => Effect::Deleted,
            FLUSHED => Effect::Flushed,
            _ => Effect::Rescheduled { stay },
        };
        Ok((index, KeptChange { key, before, effect }))
    }
}
