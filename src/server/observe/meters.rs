//! What a node measures for its metrics. Measuring costs a turn a few additions.

use super::info::Lately;
use super::timed_disk::Syncs;
use raftkv_host::stamp::unix_time;
use raftkv_protocol::http1::exposition::Decimal;
use raftkv_protocol::http1::histogram::{BYTES, ENTRIES, Histogram, SECONDS};
use raftkv_raft::{NodeId, Term};
use std::time::Duration;

#[derive(Debug)]
pub struct Meters {
    /// From a request to its answer.
    pub requests: Histogram,
    pub lately: Lately,
    pub syncs: Syncs,
    pub batch_entries: Histogram,
    pub batch_bytes: Histogram,
    leader: Option<(Term, NodeId)>,
    pub leader_changes: u64,
    /// When the process started, since the Unix epoch.
    pub started_at: Duration,
}

impl Meters {
    pub fn new(syncs: Syncs) -> Self {
        Meters {
            requests: Histogram::new(&SECONDS),
            lately: Lately::default(),
            syncs,
            batch_entries: Histogram::new(&ENTRIES),
            batch_bytes: Histogram::new(&BYTES),
            leader: None,
            leader_changes: 0,
            // A wrong clock does no harm: it is only shown.
            started_at: unix_time(),
        }
    }

    pub fn answered(&mut self, took: Duration, count: u32) {
        self.requests.observe_times(Decimal::seconds(took), count);
    }

    /// What one sync wrote to the log.
    pub fn wrote_batch(&mut self, entries: usize, bytes: usize) {
        if entries > 0 {
            self.batch_entries.observe(Decimal::whole(entries as u64));
            self.batch_bytes.observe(Decimal::whole(bytes as u64));
        }
    }

    pub fn look_at_leader(&mut self, term: Term, leader: Option<NodeId>) {
        let Some(leader) = leader else { return };
        if self.leader != Some((term, leader)) {
            self.leader = Some((term, leader));
            self.leader_changes += 1;
        }
    }
}
