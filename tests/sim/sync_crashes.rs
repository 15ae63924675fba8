//! Crashes at both ends of a sync in flight. Under `everysec`, only the tail has the acknowledged entries
//! then. That lasts too short a time for a kill at a random moment to meet it.

use super::faults::Fault;
use super::world::{CrashPoint, MS, Micros, Number, World};

/// The longest time for which the disk holds up a sync whose completion will end the process.
const STALL_MAX: Micros = 40 * MS;

impl World {
    pub fn plan_crash_at_sync(&mut self, id: Number) {
        let points = [CrashPoint::AtSubmission, CrashPoint::AtCompletion];
        let point = points[self.nemesis.usize(..points.len())];
        self.plan_crash(id, point);
    }

    /// Call this after a flush. `earlier` is the sync that was in flight before it. Returns whether the
    /// process has to end.
    pub fn crashes_at_submission(&mut self, id: Number, earlier: Option<u64>) -> bool {
        let process = self.process_ref(id).expect("it is its turn");
        if process.replica.sync_in_flight().is_none_or(|sync| Some(sync) == earlier) {
            return false;
        }
        // Further turns meanwhile begin the next batch.
        if process.crash_point == Some(CrashPoint::AtCompletion) && self.is_worth_a_crash(id) {
            let (now, lasts) = (self.now, self.nemesis.u64(0..=STALL_MAX));
            self.host(id).disk.device().stall(now, now + lasts);
        }
        let crashes = self.crashes_at(id, CrashPoint::AtSubmission, |_| true);
        if crashes {
            self.faults.add(Fault::CrashAtSubmission);
        }
        crashes
    }

    /// Whether a sync is in flight. Under `everysec` it has to be one beside which turns go on: most
    /// syncs are those of barriers, and would use up the crashes.
    fn is_worth_a_crash(&self, id: Number) -> bool {
        let replica = &self.process_ref(id).expect("it is its turn").replica;
        replica.sync_in_flight().is_some() && !(self.swarm.everysec && replica.is_persisting())
    }

    /// Call this before a turn. Returns whether the process has to end.
    pub fn crashes_at_completion(&mut self, id: Number) -> bool {
        let is_woken = self.host_ref(id).disk.device().wakes_at().is_some_and(|at| at <= self.now);
        let is_time = is_woken && self.is_worth_a_crash(id);
        let crashes = self.crashes_at(id, CrashPoint::AtCompletion, |_| is_time);
        if crashes {
            self.faults.add(Fault::CrashAtCompletion);
        }
        crashes
    }
}
