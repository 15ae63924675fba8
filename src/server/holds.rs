//! Brings what the peers tell about failures to the holds of jobs (`handlers/redis/held_pops/`).

use super::Server;
use raftkv_wal::Disk;
use std::time::{Duration, Instant};

/// A member that sends nothing for so long hangs. This is well within the time for which a hold lasts,
/// whatever the election timeout is.
const SILENCE_MAX: Duration = Duration::from_secs(4);

impl<D: Disk> Server<D> {
    /// Once per tick.
    pub(super) fn look_at_holds(&mut self, now: Instant) {
        let Server { handlers, replica, net, peers, .. } = self;
        let held_pops = &mut handlers.redis.held_pops;
        if !held_pops.is_look_due(now) {
            return;
        }
        let heard = peers.members_heard_within(SILENCE_MAX, now);
        if held_pops.note_members(&heard, now) {
            peers.report_failed_client(net);
        }
        for conn in held_pops.look(&mut handlers.all.redis(), replica.inputs(), net, now) {
            self.close_if_done(conn);
        }
    }
}
