//! The cursors of `SCAN`. Redis's libraries know only numbers, so a node remembers for each number
//! the key at which the scan goes on. So a scan returns every key that exists all the time,
//! whatever happens to others.

use crate::kv::{Answer, Found, Range, ReadOp};
use crate::protocol::redis::{Reply, Shape};
use crate::server::admission::memory::{Charge, Total};
use crate::util::stamp::unix_time;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Cursors that a node remembers, and what their keys take, in bytes; the oldest are forgotten
/// for a new one.
const CURSORS_MAX: usize = 4096;
const CURSORS_BYTES_MAX: usize = 4 * 1024 * 1024;
/// What a cursor takes besides its key.
const CURSOR_BYTES: usize = 48;

#[derive(Debug)]
pub struct ScanCursors {
    next_keys: BTreeMap<u64, Rc<[u8]>>,
    last: u64,
    kept: Charge,
}

impl Default for ScanCursors {
    /// Begins with the time, so that a cursor of an earlier process is unknown to this one.
    fn default() -> Self {
        let last = unix_time().as_micros() as u64;
        ScanCursors { next_keys: BTreeMap::default(), last, kept: Charge::default() }
    }
}

impl ScanCursors {
    pub fn new(all_kept: &Total) -> Self {
        ScanCursors { kept: Charge::new(all_kept), ..ScanCursors::default() }
    }

    fn remember(&mut self, next: Rc<[u8]>) -> u64 {
        self.kept.add(CURSOR_BYTES + next.len());
        while self.next_keys.len() >= CURSORS_MAX || self.kept.bytes() > CURSORS_BYTES_MAX {
            let Some((_, oldest)) = self.next_keys.pop_first() else { break };
            self.kept.take(CURSOR_BYTES + oldest.len());
        }
        self.last += 1;
        self.next_keys.insert(self.last, next);
        self.last
    }

    /// The read for the page of a `SCAN` that begins at the cursor.
    pub fn resume_scan(&self, cursor: u64, mut range: Range) -> Result<ReadOp, &'static str> {
        if cursor != 0 {
            let error = "ERR invalid cursor: it is too old, or another node's; start again at 0";
            range.start = range.start.max(self.next_keys.get(&cursor).ok_or(error)?.clone());
        }
        Ok(ReadOp::Range(range))
    }

    /// Gives a page a cursor, unless it is the last one.
    pub fn with_cursor(&mut self, reply: Reply, answer: &Answer) -> Reply {
        match (reply.shape, answer) {
            (Shape::Scan, Answer::Found { found: Found::Keys { next, .. }, .. }) => {
                let cursor = next.clone().map_or(0, |next| self.remember(next));
                Reply { shape: Shape::Page(cursor), ..reply }
            }
            _ => reply,
        }
    }
}
