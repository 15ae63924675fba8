//! A single node that has nothing to do wakes only once per heartbeat, and then runs the ticks that it
//! has slept through. Members of a cluster cannot rest, because they measure each other's silence.

use raftkv_raft::Index;
use raftkv_replica::Replica;
use raftkv_wal::Disk;
use std::time::{Duration, Instant};

/// A rest lasts so many ticks longer than an ordinary wait.
const SLEPT_TICKS_MAX: u32 = 4;
/// The node rests when nothing has happened for so long.
const QUIET_TIME: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Rest {
    active_at: Instant,
    last_index: Index,
    slept_ticks_max: u32,
}

impl Rest {
    pub fn new(now: Instant) -> Self {
        Rest { active_at: now, last_index: 0, slept_ticks_max: 0 }
    }

    /// The ticks that the present wait may leave out.
    pub fn slept_ticks_max(&self) -> u32 {
        self.slept_ticks_max
    }

    /// A turn has ended.
    #[inline]
    pub fn look<D: Disk>(&mut self, had_input: bool, replica: &Replica<D>, now: Instant) {
        let (node, last_index) = (replica.node(), replica.node().raft().log().last().index);
        if std::mem::replace(&mut self.last_index, last_index) != last_index || had_input {
            self.active_at = now;
        }
        let rests = now >= self.active_at + QUIET_TIME
            && node.raft().is_leader()
            && node.raft().membership().members.len() == 1
            && !node.is_defragmenting()
            && !replica.storage().is_taking_snapshot
            && !replica.wal().is_freeing();
        self.slept_ticks_max = if rests { SLEPT_TICKS_MAX } else { 0 };
    }
}
