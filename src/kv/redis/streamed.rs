//! The reply of a read that is too long for the free memory, in pieces.
//!
//! Some commands learn the length of an aggregate only after its elements, and any may fail late.
//! So the read runs twice on the same version of its keys. The first run drops its output, and keeps the
//! heads that came too late for their piece. The second run pauses at the same places, and is sent.

use super::context::LateHead;
use super::{ReadOnly, Run};
use raftkv_util::sorting;

/// The work for one piece, which then has up to about 128 KiB. Each client that does not read keeps one.
const PIECE_WORK: u64 = 32 * 1024;

#[derive(Debug)]
pub struct StreamedReply {
    rehearsal: Run,
    run: Run,
    /// `None` during the rehearsal. The next one is the last.
    heads: Option<Vec<LateHead>>,
    /// The output of `run` so far, in bytes.
    passed_bytes: usize,
}

impl StreamedReply {
    /// Both runs are of the same read, and have paused after they have taken their keys.
    pub fn new([rehearsal, run]: [Run; 2]) -> Self {
        StreamedReply { rehearsal, run, heads: None, passed_bytes: 0 }
    }

    /// The next piece, which may be empty, and whether it is the last.
    pub fn next_piece(&mut self) -> (Vec<u8>, bool) {
        let Some(heads) = &mut self.heads else {
            match self.rehearsal.resume(&mut ReadOnly(None), PIECE_WORK) {
                Some(error) if self.rehearsal.traces.has_failed => return (error, true),
                // Of two heads at one place, the later one is that of the outer aggregate.
                Some(_) => {
                    let heads = self.heads.insert(self.rehearsal.take_late_heads());
                    sorting::sort_by_key(heads, |head| std::cmp::Reverse(head.mark));
                }
                None => drop(self.rehearsal.take_piece()),
            }
            return (Vec::new(), false);
        };
        let end = self.run.resume(&mut ReadOnly(None), PIECE_WORK);
        let is_last = end.is_some();
        let mut piece = end.unwrap_or_else(|| self.run.take_piece());
        self.passed_bytes += piece.len();
        while let Some(LateHead { mark, bytes }) = heads.pop_if(|it| it.mark < self.passed_bytes) {
            let at = piece.len() - (self.passed_bytes - mark);
            piece.splice(at..at, bytes);
        }
        (piece, is_last)
    }

    pub fn into_runs(self) -> [Run; 2] {
        [self.rehearsal, self.run]
    }
}
