//! Long work that other clients do not wait for: saves, transfers of RDB files, searches, and builds of
//! search indexes.
//!
//! It gets a slice at the end of each turn, when its replies have left: a third as long as the turn, so
//! that it ends under any load, and then for as long as the node would sleep. So a lone request waits
//! for one short step at most.

use super::{Server, ServerError};
use raftkv_host as host;
use raftkv_net::Net;
use raftkv_wal::Disk;
use std::time::{Duration, Instant};

/// One long turn must not cause another, and an idle node has to keep turning.
const SLICE_MAX: Duration = Duration::from_millis(2);

impl<D: Disk> Server<D> {
    /// Ends the turn that began at `now`.
    #[inline]
    pub(super) fn use_spare_time(&mut self, now: Instant) -> Result<(), ServerError> {
        let has_transfers = !self.handlers.redis.rdb_transfers.is_empty();
        let began = host::now();
        if self.step_long_work(now)? {
            let (share, sleeps_until) = ((began - now) / 3, self.deadline(began));
            let may_go_on = |net: &Net, at: Instant| {
                at - began < SLICE_MAX
                    && (at - began < share || (at < sleeps_until && !net.has_input()))
            };
            while may_go_on(&self.net, host::now()) && self.step_long_work(now)? {}
        }
        if has_transfers {
            self.do_what_clients_want(now);
            self.push();
        }
        Ok(())
    }

    /// Whether any can go on without further input.
    #[inline]
    pub(super) fn has_long_work(&self) -> bool {
        self.saves_have_work() || self.replica.node().has_index_steps()
    }

    /// Takes one step of each kind. Returns whether another can follow at once.
    #[inline]
    fn step_long_work(&mut self, now: Instant) -> Result<bool, ServerError> {
        let may_save_more = self.step_saves(now)?;
        Ok(match self.replica.node().has_index_steps() {
            true => self.replica.inputs().step_indexes(),
            false => may_save_more,
        })
    }
}
