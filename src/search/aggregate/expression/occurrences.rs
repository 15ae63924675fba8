//! The function `contains`. It pauses, because a byte costs it much more than it costs a copy.

use super::functions::text;
use crate::aggregate::value::Value;
use crate::meter::Meter;

/// So many bytes are read between two chances to pause.
const PART_BYTES: usize = 1024;
const BYTE_WORK: usize = 4;

pub(super) async fn contains(args: &[Value], meter: &Meter) -> Result<Value, String> {
    let (whole, part) = (text(args, 0, "contains")?, text(args, 1, "contains")?);
    if part.is_empty() || part.len() > whole.len() {
        return Ok(Value::Number(if part.is_empty() { whole.len() + 1 } else { 0 } as f64));
    }
    let border_bytes = part.len() * size_of::<u32>();
    meter.hold(border_bytes);
    let mut search = Search { part, borders: Vec::with_capacity(part.len()), matched: 0, count: 0 };
    search.borders.push(0);
    // The part is searched in itself, which gives each border before it is needed.
    for (mut rest, is_part) in [(&part[1..], true), (whole, false)] {
        search.matched = 0;
        while !rest.is_empty() {
            search.read_some(&mut rest, is_part);
            meter.spend(BYTE_WORK * PART_BYTES.min(whole.len())).await;
        }
    }
    meter.release(border_bytes);
    Ok(Value::Number(search.count.into()))
}

/// Counts the occurrences, which may overlap, by the method of Knuth, Morris and Pratt.
struct Search<'a> {
    part: &'a [u8],
    /// For each beginning of the part, the length of the longest shorter one with which it ends.
    borders: Vec<u32>,
    matched: usize,
    count: u32,
}

impl Search<'_> {
    /// A step reads a byte or falls back to a border. One byte may take many steps.
    fn read_some(&mut self, rest: &mut &[u8], is_part: bool) {
        for _ in 0..PART_BYTES {
            let Some((byte, later)) = rest.split_first() else { return };
            let is_next = self.part.get(self.matched) == Some(byte);
            if !is_next && self.matched > 0 {
                self.matched = self.borders[self.matched - 1] as usize;
                continue;
            }
            (self.matched, *rest) = (self.matched + usize::from(is_next), later);
            self.borders.extend(is_part.then_some(self.matched as u32));
            self.count += u32::from(self.matched == self.part.len());
        }
    }
}
