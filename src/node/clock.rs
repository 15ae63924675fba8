//! Time that passes while a turn lasts longer than a tick, as on a slow disk.
//!
//! The caller gives a node one tick per turn, and reports the missed ones before the turn's input.
//!
//! | duration | missed ticks count |
//! |---|---|
//! | leases, the age of changes, the interval of heartbeats, announced long turns | fully |
//! | timeouts of requests, and delays before a retry | up to an election timeout per turn, because the answer may be unread |
//! | the silence of other members | not at all, so that a node never takes its own disk for their failure |

use super::Node;

#[derive(Debug, Default)]
pub(super) struct MissedTicks {
    /// Those that [`Node::now_ticks`] has counted since the last tick.
    pub counted_lately: u64,
    /// All that [`Node::now_ticks`] has not counted.
    uncounted: u64,
}

impl Node {
    /// A tick is due, and so many before it were missed. The caller has read its clock after its
    /// sockets.
    pub fn miss_ticks(&mut self, missed: u64) {
        let counted = missed.min(self.config.raft.election_ticks_min.into());
        self.now_ticks += counted;
        self.missed_ticks.counted_lately = counted;
        self.missed_ticks.uncounted += missed - counted;
        self.excuse_busy_leader(counted);
        self.raft.miss_ticks(missed);
        self.lease_timers.miss_ticks(missed, self.elapsed_ticks(), counted);
    }

    /// The time since this process started, with all missed ticks.
    pub fn elapsed_ticks(&self) -> u64 {
        self.now_ticks + self.missed_ticks.uncounted
    }
}
