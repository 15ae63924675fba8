//! The body of a sparse sketch, which has runs of registers:
//!
//! | bits | run |
//! |---|---|
//! | `00xxxxxx` | x + 1 zeros |
//! | `01xxxxxx xxxxxxxx` | x + 1 zeros |
//! | `1vvvvvxx` | x + 1 times the value v + 1 |
//!
//! What an entry writes is *canonical*: each run is as long as it can be, and takes the fewest bytes. A
//! body from Redis may not be.

use super::sketch::REGISTERS;
use std::ops::Range;

const SHORT_ZEROS_MAX: usize = 64;
const VALUES_MAX: usize = 4;

/// A body of which some adjacent runs, or all, are decoded.
pub struct Runs<'a> {
    /// The decoded registers that are not 0, in order, each with its value.
    pub registers: Vec<(u16, u8)>,
    /// The indexes of all decoded registers.
    window: Range<usize>,
    before: &'a [u8],
    after: &'a [u8],
}

/// Takes the first run of a body, and returns its length and its value.
#[inline(always)]
fn take_run(body: &mut &[u8]) -> Option<(usize, u8)> {
    let byte = *body.split_off_first()?;
    let low = usize::from(byte & 0x3f);
    Some(match byte >> 6 {
        0 => (low + 1, 0),
        1 => ((low << 8 | usize::from(*body.split_off_first()?)) + 1, 0),
        _ => (low % VALUES_MAX + 1, (byte >> 2 & 0x1f) + 1),
    })
}

fn write_zeros(out: &mut Vec<u8>, count: usize) {
    match count {
        0 => {}
        1..=SHORT_ZEROS_MAX => out.push(count as u8 - 1),
        _ => out.extend((0x4000 | (count as u16 - 1)).to_be_bytes()),
    }
}

impl<'a> Runs<'a> {
    pub const EMPTY: Self =
        Runs { registers: Vec::new(), window: 0..REGISTERS, before: &[], after: &[] };

    /// `None`: the runs do not add up to all registers.
    pub fn read(body: &'a [u8]) -> Option<Self> {
        Runs::decode(body, 0..body.len(), 0..REGISTERS)
    }

    /// Decodes only from the last zeros before this register to the first zeros after it. No change of
    /// the register alters other runs. `None`: the body is not canonical, does not add up, or has
    /// `filled_limit` or more registers above 0.
    pub fn read_around(body: &'a [u8], index: usize, filled_limit: usize) -> Option<Self> {
        // Each is an offset in the body, and the index of the register there.
        let (mut start, mut end) = ((0, 0), None);
        let (mut rest, mut next, mut filled, mut extensible_value) = (body, 0, 0, None);
        while !rest.is_empty() {
            let offset = body.len() - rest.len();
            let (run, value) = take_run(&mut rest)?;
            let end_offset = body.len() - rest.len();
            if extensible_value == Some(value)
                || (end_offset - offset > 1) != (run > SHORT_ZEROS_MAX)
            {
                return None;
            }
            extensible_value = (value == 0 || run < VALUES_MAX).then_some(value);
            if value > 0 {
                filled += run;
            } else if end.is_none() {
                if next < index {
                    start = (offset, next);
                }
                end = (next + run > index + 1).then_some((end_offset, next + run));
            }
            next += run;
        }
        if next != REGISTERS || filled >= filled_limit {
            return None;
        }
        let end = end.unwrap_or((body.len(), REGISTERS));
        Runs::decode(body, start.0..end.0, start.1..end.1)
    }

    /// `None`: the runs in these bytes do not add up to the window.
    fn decode(body: &'a [u8], bytes: Range<usize>, window: Range<usize>) -> Option<Self> {
        let (before, after) = (&body[..bytes.start], &body[bytes.end..]);
        let (mut rest, mut next) = (&body[bytes], window.start);
        let mut registers = Vec::with_capacity(rest.len().min(REGISTERS) / 2 + 1);
        while !rest.is_empty() {
            let (run, value) = take_run(&mut rest)?;
            let end = Some(next + run).filter(|end| *end <= window.end)?;
            if value > 0 {
                registers.extend((next..end).map(|index| (index as u16, value)));
            }
            next = end;
        }
        (next == window.end).then_some(Runs { registers, window, before, after })
    }

    pub fn write(&self, out: &mut Vec<u8>) {
        out.reserve(self.before.len() + 3 * self.registers.len() + 2 + self.after.len());
        out.extend_from_slice(self.before);
        let runs = self.registers.chunk_by(|one, other| (one.0 + 1, one.1) == *other);
        let mut next = self.window.start;
        for run in runs.flat_map(|run| run.chunks(VALUES_MAX)) {
            let (first, value) = (usize::from(run[0].0), run[0].1);
            write_zeros(out, first - next);
            out.push(0x80 | (value - 1) << 2 | (run.len() as u8 - 1));
            next = first + run.len();
        }
        write_zeros(out, self.window.end - next);
        out.extend_from_slice(self.after);
    }
}
