//! Whether a node has caught up since its start.
//!
//! It begins with the state of its snapshot, which is older than what it has shown before.

use super::Node;
use crate::raft::Index;

/// What a node has to apply after its start.
#[derive(Debug)]
pub(super) struct StartBacklog {
    /// The end of its own log.
    log_end: Index,
    /// The first commit index that it has learned; 0 until then.
    commit: Index,
}

impl StartBacklog {
    pub fn new(log_end: Index) -> Self {
        StartBacklog { log_end, commit: 0 }
    }
}

impl Node {
    /// Whether this node has applied all that was committed before it started. It may lag again later.
    pub(crate) fn has_caught_up_once(&self) -> bool {
        self.start_backlog.is_none()
    }

    pub(super) fn note_catch_up(&mut self) {
        let Some(StartBacklog { log_end, commit }) = &mut self.start_backlog else { return };
        // A new leader may replace the end of the log, and the word of an old one no longer counts.
        let known = self.raft.known_commit();
        *log_end = self.raft.log().last().index.min(*log_end);
        *commit = if *commit == 0 { known } else { known.min(*commit) };
        if *commit > 0 && self.machine.applied() >= (*commit).max(*log_end) {
            self.start_backlog = None;
        }
    }
}
