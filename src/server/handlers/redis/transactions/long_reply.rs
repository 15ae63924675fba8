//! A long reply to `EXEC`. It is written from the outcomes of the steps as its client reads, so it is in
//! memory only once, and each outcome is freed when it has been sent.

use raftkv_kv::{Found, StepOutcome, Value};
use raftkv_protocol::redis::resp::{Version, put_array};
use raftkv_protocol::redis::{ExecPart, Format, Shape};
use std::vec::IntoIter;

const PIECE_BYTES: usize = 128 * 1024;

pub struct LongReply {
    parts: IntoIter<ExecPart>,
    steps: IntoIter<StepOutcome>,
    version: Version,
    /// The bytes of the present part, and how many of them are written.
    bytes: Vec<u8>,
    written: usize,
    /// What follows them if that part is an `MGET`.
    values: IntoIter<Option<Value>>,
}

impl LongReply {
    /// There must be a step for each [`ExecPart::Step`].
    pub fn new(parts: Vec<ExecPart>, steps: Vec<StepOutcome>, version: Version) -> Self {
        let mut bytes = Vec::new();
        put_array(&mut bytes, parts.len());
        let (parts, steps) = (parts.into_iter(), steps.into_iter());
        LongReply { parts, steps, version, bytes, written: 0, values: IntoIter::default() }
    }

    /// The next piece, and whether it is the last.
    pub fn next_piece(&mut self) -> (Vec<u8>, bool) {
        let mut piece = Vec::with_capacity(PIECE_BYTES);
        while piece.len() < PIECE_BYTES {
            if self.written == self.bytes.len() {
                let Some(bytes) = self.next_bytes() else { return (piece, true) };
                self.bytes = bytes;
                self.written = 0;
            }
            let length = (self.bytes.len() - self.written).min(PIECE_BYTES - piece.len());
            piece.extend_from_slice(&self.bytes[self.written..][..length]);
            self.written += length;
        }
        (piece, false)
    }

    fn next_bytes(&mut self) -> Option<Vec<u8>> {
        let mut out = Vec::new();
        if let Some(value) = self.values.next() {
            let step = StepOutcome::Found(Found::Values(vec![value]));
            Format::Shape(Shape::First).put_step(&step, self.version, &mut out);
            return Some(out);
        }
        let format = match self.parts.next()? {
            ExecPart::Ready(reply) => return Some(reply),
            ExecPart::Step(format) => format,
        };
        let is_plain = matches!(format, Format::Shape(Shape::Plain));
        let mut step = self.steps.next().expect("the steps were counted");
        if is_plain && let Some(reply) = step.take_reply() {
            out = reply;
        } else if is_plain && let StepOutcome::Found(Found::Values(values)) = step {
            put_array(&mut out, values.len());
            self.values = values.into_iter();
        } else {
            format.put_step(&step, self.version, &mut out);
        }
        Some(out)
    }
}
