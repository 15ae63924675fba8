//! Finds the entry at which the log has reached a time.
//!
//! After clocks that were ahead, the log's time is set back, and reaches some times twice. The second
//! pass counts, unless a shift forward shows that the step back was the mistake.

use raftkv_kv::{Envelope, TimeShift};
use raftkv_raft::{Entry, Index};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reached {
    At(Index),
    /// The log begins later, at this time.
    BeforeLog {
        first_ms: u64,
    },
}

pub(super) struct TimeSearch {
    time_ms: u64,
    /// Whether an entry is known to be of an earlier time.
    pub is_covered: bool,
    pub reached: Option<Reached>,
    /// Where the log had reached the time before it was set back.
    pub first_pass: Option<Reached>,
}

impl TimeSearch {
    pub fn new(time_ms: u64, is_covered: bool) -> Self {
        TimeSearch { time_ms, is_covered, reached: None, first_pass: None }
    }

    pub fn note(&mut self, entry: &Entry) {
        let command = Envelope::command_in(&entry.payload);
        let shift = TimeShift::of(command);
        let Some(ms) = shift.map(|it| it.to_ms).or(Envelope::time_of(&entry.payload)) else {
            return;
        };
        let goes_back = shift.map(TimeShift::goes_back);
        if ms < self.time_ms {
            self.is_covered = true;
            if goes_back == Some(true) {
                self.first_pass = self.reached.take().or(self.first_pass);
            }
        } else if self.reached.is_none() {
            let here = if self.is_covered {
                Reached::At(entry.index)
            } else {
                Reached::BeforeLog { first_ms: ms }
            };
            self.reached = self.first_pass.take_if(|_| goes_back == Some(false)).or(Some(here));
        }
    }
}
