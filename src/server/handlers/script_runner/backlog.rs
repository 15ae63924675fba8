//! The scripts that wait to run. If they take longer than a heartbeat, their nodes alternate, and so do
//! the clients of each node. So one pipeline keeps no other client waiting.

use super::{Job, ScriptRunner};
use raftkv_node::{RequestSource, ScriptSite};
use raftkv_util::sorting;
use std::collections::BTreeMap;
use std::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// When the queue was last empty, or interleaved.
    since: Option<Instant>,
    /// The queue may not be in the order of arrival.
    is_interleaved: bool,
}

impl ScriptRunner {
    /// Once per turn, before new scripts are queued.
    pub(super) fn share_time(&mut self, now: Instant) {
        if !self.queue.is_empty() && matches!(self.site, ScriptSite::Leader(_)) {
            if self.backlog.since.is_some_and(|it| now < it + self.heartbeat) {
                return;
            }
            self.interleave(|job| job.request.source());
            self.interleave(|job| (job.request.peer(), 0));
        }
        self.backlog.since = Some(now);
    }

    /// The first script of each group comes before the second of any.
    #[cold]
    fn interleave(&mut self, group_of: fn(&Job) -> RequestSource) {
        let mut counts = BTreeMap::<RequestSource, usize>::new();
        for job in &mut self.queue {
            let count = counts.entry(group_of(job)).or_default();
            *count += 1;
            job.round = *count;
        }
        sorting::sort_by_key(self.queue.make_contiguous(), |job| job.round);
        self.backlog.is_interleaved = true;
    }

    /// Queues a script again, before all that have arrived after it.
    pub(super) fn requeue(&mut self, job: Job) {
        if std::mem::take(&mut self.backlog.is_interleaved) {
            sorting::sort_by_key(self.queue.make_contiguous(), |job| job.request.id());
        }
        let at = self.queue.partition_point(|other| other.request.id() < job.request.id());
        self.queue.insert(at, job);
    }
}
