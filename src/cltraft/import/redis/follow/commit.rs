//! The import's part of a cut-over, which `cut_over.rs` describes.

use super::super::info::Info;
use super::Following;
use super::pause::{connect, pause_for_good, unpause};
use super::state::propose;
use super::writes::Writes;
use crate::complain;
use raftkv_kv::following::FollowStep;

impl Following<'_> {
    /// Called after each batch, which has ended at the offset `applied`. Returns the number of keys once
    /// the cluster takes writes.
    pub(super) fn commit(
        &mut self,
        writes: &mut Writes,
        applied: u64,
    ) -> Result<Option<u64>, String> {
        if self.open_attempt != writes.cut_over_attempt() {
            self.cancel_open_attempt();
        }
        let Some(attempt) = writes.cut_over_attempt() else { return Ok(None) };
        // This waits for a leader, so Redis is not paused for a cluster that is down.
        let keys = self.client.digest().map_err(|error| error.to_string())?.keys;
        let info = match self.pause_at(applied, attempt) {
            Ok(Some(info)) => info,
            Ok(None) => return Ok(None),
            Err(why) => {
                complain(&format!("the cut-over has failed, and the import goes on: {why}"));
                self.open_attempt = Some(attempt);
                writes.forget_cut_over();
                return Ok(None);
            }
        };
        // Neither store removes expired keys now, so both must have equally many.
        let theirs: u64 = info.databases().map(|(_, keys)| keys).sum();
        if theirs != keys && self.left_out + writes.left_out() == 0 {
            return Err(format!("Redis has {theirs} keys, and the cluster has {keys}"));
        }
        if !self.propose(FollowStep::CutOver { attempt })? {
            writes.forget_cut_over();
            return Ok(None);
        }
        self.open_attempt = None;
        if let evicted @ 1.. = info.since(self.first_info, "evicted_keys") {
            complain(&format!(
                "Redis has evicted {evicted} keys meanwhile, so both stores lack them"
            ));
        }
        Ok(Some(keys))
    }

    /// The report of a Redis that is paused for good, and whose stream ends at `applied`. `None`:
    /// the stream has more, which may be only a `PING`.
    fn pause_at(&mut self, applied: u64, attempt: u64) -> Result<Option<Info>, String> {
        let has_more = |info: &Info| match info.replica_offset(&self.name) {
            Some(_) if !info.is_replica() => Ok(info.number("master_repl_offset") > applied),
            _ => Err("Redis is no longer the master of this import"),
        };
        let mut redis = connect(self.source)?;
        if has_more(&Info::of_replication(&mut redis)?)? {
            return Ok(None);
        }
        self.open_attempt = Some(attempt);
        pause_for_good(&mut redis)?;
        let info = Info::of(&mut redis)?;
        Ok((!has_more(&info)?).then_some(info))
    }

    /// Lets Redis's writers go on, unless the cluster takes writes.
    pub(super) fn cancel_open_attempt(&mut self) {
        let Some(attempt) = self.open_attempt.take() else { return };
        let cancelled = self.propose(FollowStep::Cancel { attempt });
        let unpaused = cancelled.and_then(|it| if it { unpause(self.source) } else { Ok(()) });
        if let Err(why) = unpaused {
            complain(&format!("Redis's writers may still be paused: {why}"));
        }
    }

    pub(super) fn propose(&mut self, step: FollowStep<'_>) -> Result<bool, String> {
        propose(&mut self.client, self.target.loading.id, step).map_err(|error| error.to_string())
    }
}
