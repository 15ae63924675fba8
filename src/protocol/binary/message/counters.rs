//! Named numbers for `INFO`, as members exchange them.

use raftkv_util::codec::{Malformed, Reader, put_blob, put_list, put_u8, put_u16, put_u64};

/// Scripts choose the codes of their errors, so the names need a limit. Further counters are left out.
const COUNTERS_MAX: usize = 32 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum CounterKind {
    /// A field of `INFO` that is a plain number.
    Field = 0,
    /// A field that `INFO` shows in seconds. As in Redis, it outlasts `CONFIG RESETSTAT`.
    CpuMicros = 1,
    /// A field that `INFO` shows in KiB.
    BytesPerSecond = 2,
    /// The calls, microseconds, rejections and failures of a command, and then its latency buckets.
    Command = 3,
    Error = 4,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Counter {
    pub kind: CounterKind,
    pub name: String,
    /// The number of the node that has counted. It is 0 in a sum.
    pub node: u16,
    /// At most 255 values. Those that are missing at the end are 0.
    pub values: Vec<u64>,
}

impl Counter {
    pub fn value(&self, place: usize) -> u64 {
        self.values.get(place).copied().unwrap_or(0)
    }
}

/// Sorted by kind, name and node.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counters(Vec<Counter>);

impl Counters {
    pub fn iter(&self) -> std::slice::Iter<'_, Counter> {
        self.0.iter()
    }

    pub fn only(&self, is_kept: &dyn Fn(CounterKind) -> bool) -> Counters {
        Counters(self.iter().filter(|it| is_kept(it.kind)).cloned().collect())
    }

    /// At least `count` values of a counter, or none if there are too many counters.
    #[inline(never)]
    pub fn values(&mut self, kind: CounterKind, name: &str, node: u16, count: usize) -> &mut [u64] {
        let key = (kind, name, node);
        let place = match self.0.binary_search_by(|it| (it.kind, &*it.name, it.node).cmp(&key)) {
            Ok(place) => place,
            Err(_) if self.0.len() >= COUNTERS_MAX => return &mut [],
            Err(place) => {
                self.0.insert(place, Counter { kind, name: name.into(), node, values: Vec::new() });
                place
            }
        };
        let values = &mut self.0[place].values;
        values.resize(count.max(values.len()), 0);
        values
    }

    #[inline(never)]
    pub fn add(&mut self, kind: CounterKind, name: &str, values: &[u64]) {
        for (sum, value) in self.values(kind, name, 0, values.len()).iter_mut().zip(values) {
            *sum = sum.saturating_add(*value);
        }
    }

    /// Adds up the counters of all nodes in `other`.
    pub fn add_all(&mut self, other: &Counters) {
        for counter in other.iter() {
            self.add(counter.kind, &counter.name, &counter.values);
        }
    }

    pub fn bytes(&self) -> usize {
        let bytes = |it: &Counter| size_of::<Counter>() + it.name.len() + size_of_val(&*it.values);
        self.iter().map(bytes).sum()
    }

    #[cold]
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_list(out, &self.0, |out, counter| {
            put_u8(out, counter.kind as u8);
            put_blob(out, counter.name.as_bytes());
            put_u16(out, counter.node);
            // Most latency buckets are empty.
            let filled = (0..u8::MAX).zip(&counter.values).filter(|(_, value)| **value > 0);
            put_u8(out, filled.clone().count() as u8);
            for (place, value) in filled {
                put_u8(out, place);
                put_u64(out, *value);
            }
        });
    }

    #[cold]
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        use CounterKind::{BytesPerSecond, Command, CpuMicros, Error, Field};
        let mut counters: Vec<Counter> = Vec::new();
        for _ in 0..reader.u32("number of counters")? {
            let kind = *[Field, CpuMicros, BytesPerSecond, Command, Error]
                .get(usize::from(reader.u8("kind of a counter")?))
                .ok_or(Malformed("kind of a counter"))?;
            let (name, node) = (reader.text("name of a counter")?, reader.u16("node")?);
            let is_before = |it: &Counter| (it.kind, &*it.name, it.node) < (kind, name, node);
            if counters.len() == COUNTERS_MAX || !counters.last().is_none_or(is_before) {
                return Err(Malformed("counters: too many, or out of order"));
            }
            let mut values = Vec::new();
            for _ in 0..reader.u8("number of values")? {
                let (place, value) = (reader.u8("place of a value")?, reader.u64("value")?);
                if usize::from(place) < values.len() || place == u8::MAX || value == 0 {
                    return Err(Malformed("value of a counter"));
                }
                values.resize(place.into(), 0);
                values.push(value);
            }
            counters.push(Counter { kind, name: name.into(), node, values });
        }
        Ok(Counters(counters))
    }
}
